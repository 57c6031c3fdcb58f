"""A Kafka broker with ACLs, and logins that have only Read on their groups and topics, or little more."""

import contextlib
import pathlib
from collections.abc import Iterator
from typing import Any

import pytest
from confluent_kafka.admin import AclBinding, AclBindingFilter, AdminClient

from harness import wire, wire_admin
from harness.beside import Brokers, asks_for_passwords
from harness.cli import Cli
from harness.live import QUICK_SERVER
from harness.patience import PATIENCE_SECONDS, wait_until
from harness.server import free_port

# Each right is an operation, a kind of resource, and the prefix of its name.
CONSUMER = [
    *(("READ", "GROUP", prefix) for prefix in ("app-", "audit", "billing", "monthly-report", "shipping")),
    *(("READ", "TOPIC", prefix) for prefix in ("app-", "orders", "refunds")),
]
READ_LOG = ("READ", "TOPIC", "__consumer_offsets")
RIGHTS = {
    "application": CONSUMER,
    "logreader": [*CONSUMER, READ_LOG],
    "cleaner": [*CONSUMER, READ_LOG, ("DELETE", "GROUP", "billing")],
    "recorder": [*CONSUMER, *((operation, "TOPIC", "__milepost_history") for operation in ("CREATE", "READ", "WRITE", "DELETE"))],
}


class GuardedKafka:
    """The stories stage their situations through `server`, whose plain listener allows everything."""

    def __init__(self, brokers: Brokers, binary: str, settings: dict[str, str]) -> None:
        self.binary = binary
        self.address = f"127.0.0.1:{free_port()}"
        self.server: Any = brokers.start(asks_for_passwords(RIGHTS) | QUICK_SERVER | settings, f",USERS://{self.address}")
        self.admin: Any = AdminClient({"bootstrap.servers": self.server.bootstrap, "log_level": 2})
        self.machines: list[Cli] = []

        rules: list[Any] = []
        for user, rights in RIGHTS.items():
            rules += [(kind, prefix, "PREFIXED", f"User:{user}", "*", operation, "ALLOW") for operation, kind, prefix in rights]
        for created in self.admin.create_acls([AclBinding(*rule) for rule in rules]).values():
            created.result()
        wait_until(lambda: self.admin.describe_acls(AclBindingFilter(*rules[-1])).result())
        with self.server.connect() as connection:
            wire.find_coordinator(connection, "any")

    def log_in(self, environment: dict[str, str], user: str = "application", profile: str = "work", more: str = "") -> None:
        """Makes the commands with this environment use a login. `more` has further lines of its profile."""
        config = pathlib.Path(environment["XDG_CONFIG_HOME"], "milepost", "config.toml")
        config.parent.mkdir(parents=True, exist_ok=True)
        config.touch(0o600)
        config.write_text(
            f'[profiles.{profile}]\nbootstrap.servers = "{self.address}"\nsecurity.protocol = "SASL_PLAINTEXT"\n'
            f'sasl.mechanism = "PLAIN"\nsasl.username = "{user}"\nsasl.password = "secret"\n{more}\n'
        )
        environment.pop("MILEPOST_BOOTSTRAP", None)
        environment["MILEPOST_PROFILE"] = profile

    def machine(self, user: str = "application", more: str = "") -> Cli:
        """The command line of a person who shares no files with the others."""
        cli = Cli(self.binary, self.server)
        cli.environment["HOME"] = cli.folder.name
        self.log_in(cli.environment, user, more=more)
        self.machines.append(cli)
        return cli

    def end_machines(self) -> None:
        while self.machines:
            self.machines.pop().end()

    def clear(self) -> None:
        """Deletes all groups and topics, because the guides use fixed names."""
        self.end_machines()

        def topics() -> set[str]:
            return set(self.admin.list_topics(timeout=PATIENCE_SECONDS).topics) - {"__consumer_offsets"}

        with self.server.connect() as connection:
            for group in self.admin.list_consumer_groups().result().valid:
                wire_admin.delete_group(connection, group.group_id)
            for topic in topics():
                wire_admin.delete_topic(connection, topic)
        wait_until(lambda: not topics() and not self.admin.list_consumer_groups().result().valid)


@contextlib.contextmanager
def guarded_kafka(config: pytest.Config, folder: pathlib.Path, settings: dict[str, str]) -> Iterator[GuardedKafka]:
    with contextlib.ExitStack() as stack:
        brokers = Brokers(config, str(folder))
        stack.callback(brokers.end)
        kafka = GuardedKafka(brokers, config.getoption("--cli"), settings)
        stack.callback(kafka.end_machines)
        yield kafka
