"""docs/rights.md against a Kafka broker: with the rights on the page each command works, and with any one of them missing it
does not."""

import json
import re

import pytest

from harness import wire_admin
from harness.beside import Brokers, asks_for_passwords
from harness.cli import Cli
from harness.page import DOCS
from harness.patience import PATIENCE_SECONDS, wait_until
from harness.server import free_port
from harness.tools import Shell

ROW = re.compile(r"^\| `([^`]+)` \| ([^|]+) \| ([^|]+) \| ([^|]+) \|$", re.MULTILINE)
ELSEWHERE = re.compile(r"(\w+) on the (?:topic `(\w+)`|cluster)")

# Every user has a group of the same name and the same topics, whose names begin with this.
PREFIX = "rights-"
ORDERS, AUDIT = f"{PREFIX}orders", f"{PREFIX}audit"

TOPIC = ("--topic", PREFIX, "--resource-pattern-type", "prefixed")
GROUP = ("--group", "*")
CLUSTER = ("--cluster",)


def rights():
    """{command: [(resource, operation)]}, as the page has them."""
    found = {}
    for command, group, topic, other in ROW.findall((DOCS / "rights.md").read_text()):
        needed = [(GROUP, operation) for operation in re.findall(r"\w+", group)]
        needed += [(TOPIC, operation) for operation in re.findall(r"\w+", topic)]
        for operation, name in ELSEWHERE.findall(other):
            needed.append((("--topic", name) if name else CLUSTER, operation))
        found[command] = needed
    return found


def group_of(ran):
    """The one group of a JSON document, or an empty one."""
    return next(iter(json.loads(ran.out)["groups"]), {}) if ran.out else {}


def has_lag(ran):
    return group_of(ran).get("totals", {}).get("lag") == 3


def field_is_known(field):
    return lambda ran: any(one[field] is not None for one in group_of(ran).get("partitions", []))


def names(text):
    return lambda ran: text in ran.out


def succeeds(ran):
    return ran.code == 0


# The arguments of each command, with {user} for the user and its group, and what shows that it worked. A second command shows
# the result of the first.
COMMANDS = {
    "group list": ("group list --match ^{user}$ --format json", lambda ran: "group" in group_of(ran)),
    "group list --lag": ("group list --match ^{user}$ --lag --format json", has_lag),
    "group list --topic": (f"group list --match ^{{user}}$ --topic {ORDERS} --format json", lambda ran: "group" in group_of(ran)),
    "group describe": ("group describe {user} --format json", has_lag),
    "group describe --time-lag": ("group describe {user} --time-lag --format json", field_is_known("time_lag_ms")),
    "group describe --commit-times": ("group describe {user} --commit-times --format json", field_is_known("committed_at_ms")),
    "group members": ("group members {user}", succeeds),
    "group state": ("group state {user}", succeeds),
    "group watch": ("group watch {user} --format json --count 1", has_lag),
    "group peek": ("group peek {user}", names("next")),
    "trace": (f"trace {ORDERS}:0 2 --group {{user}}", names("waiting")),
    "group reset": ("group reset {user} earliest --all-topics --yes", succeeds),
    "group create": (f"group create {{user}}-new earliest --topic {ORDERS} --yes", succeeds),
    "group copy": ("group copy {user} {user}-new --yes", succeeds),
    "group delete": ("group delete {user} --yes --accept hidden-offsets --format json", lambda ran: group_of(ran).get("offsets") == 2),
    "group delete-offsets": (f"group delete-offsets {{user}} --topic {ORDERS} --yes", succeeds),
    "group delete-offsets --rebuild": (f"group delete-offsets {{user}} --topic {ORDERS} --rebuild --yes --accept hidden-offsets", succeeds),
    "group undelete": ("group undelete {user} --yes", succeeds),
    "group snapshot create": (
        "group snapshot create {user} --name {user}",
        names(ORDERS),
        "group snapshot show {user} --format json",
    ),
    "group snapshot restore": ("group snapshot restore before {user} --begin-at earliest --yes", succeeds),
    "group export": ("group export {user}", names(ORDERS)),
    "group import": ("group import - --yes", succeeds),
    "offsets dump": ("offsets dump --group {user}", names(ORDERS)),
    "offsets history": ("offsets history {user}", names(ORDERS)),
    "doctor": ("doctor {user} --format json", lambda ran: json.loads(ran.out)["unseen"] == [] and re.search(r'"lag": \d', ran.out) is not None),
    "topic create": (f"topic create {PREFIX}{{user}}-new", succeeds),
    "topic list": ("topic list", names(ORDERS)),
    "topic describe": (f"topic describe {ORDERS}", succeeds),
    "topic alter --no-init-offsets": (f"topic alter {PREFIX}{{user}} --partitions 2 --no-init-offsets --yes", succeeds),
    "topic alter": (f"topic alter {PREFIX}{{user}} --partitions 2 --yes", names("verified for 1 group")),
    "topic delete": (f"topic delete {PREFIX}{{user}} --yes", succeeds),
    "produce": (f"produce {PREFIX}{{user}}", succeeds),
    "consume": (f"consume {ORDERS} --count 1", succeeds),
    "consume --group": (f"consume {ORDERS} --group {{user}}-new --count 1", succeeds),
    "group config": ("group config {user}", succeeds),
    "group config --set": ("group config {user} --set consumer.session.timeout.ms=50000 --yes", succeeds),
    "topic config": (f"topic config {ORDERS}", succeeds),
    "topic config --set": (f"topic config {AUDIT} --set retention.ms=-1 --yes", succeeds),
    "user list": ("user list", succeeds),
    "user create": ("user create {user}-new --yes", succeeds),
    "acl list": ("acl list", succeeds),
    "acl create": ("acl create --allow {user}-new --operation Read --topic unused --yes", succeeds),
    "cluster brokers": ("cluster brokers", names("localhost")),
}


class User:
    """Runs one command, with all rights that the page lists for it or all but one."""

    def __init__(self, number, command, rights, lacks=None):
        self.name = f"user{number}"
        self.command = command
        self.rights = [right for right in rights if right is not lacks]
        self.lacks = lacks

    def stdin(self):
        return rows([self], ORDERS, 0) if self.command == "group import" else "one\n"


def rows(users, topic, offset):
    """Offsets of the users' groups, as Kafka's CSV."""
    return "".join(f"{user.name},{topic},0,{offset}\n" for user in users)


@pytest.fixture
def users():
    made = []
    for command, needed in rights().items():
        for lacks in (None, *needed):
            made.append(User(len(made), command, needed, lacks))
    return made


@pytest.fixture
def login(pytestconfig, tools, tmp_path, users):
    """Runs a command as a user of a broker that checks rights."""
    port = free_port()
    brokers = Brokers(pytestconfig, str(tmp_path))
    server = brokers.start(asks_for_passwords([user.name for user in users]), f",USERS://localhost:{port}")
    cli = Cli(pytestconfig.getoption("--cli"), server)
    prepare(cli, server, users)
    shell = Shell(tools, server)
    given = {}
    for user in users:
        for resource, operation in user.rights:
            given.setdefault((resource, operation), []).extend(["--allow-principal", f"User:{user.name}"])
    for (resource, operation), principals in given.items():
        shell("kafka-acls", "--add", "--operation", operation, *resource, *principals)
    # The broker learns of them a moment later, in their order.
    last = principals[-1]
    wait_until(lambda: last in shell("kafka-acls", "--list", "--principal", last).out)

    def run(user, arguments):
        flags = ["--bootstrap", f"localhost:{port}", "--timeout", str(PATIENCE_SECONDS)]
        file = tmp_path / "client.properties"
        file.write_text(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n"
            f"sasl.username={user.name}\nsasl.password=secret\n"
        )
        words = arguments.format(user=user.name).split()
        of_cluster = [] if "show" in words else ["--client-config", str(file), *flags]
        return cli.run(*words, *of_cluster, stdin=user.stdin())

    yield run
    cli.end()
    brokers.end()


def prepare(cli, server, users):
    """Two topics, and for each user a group that has committed for both. A snapshot has an earlier state of them."""
    for topic in (ORDERS, AUDIT):
        cli.run("topic", "create", topic).ok()
        cli.run("produce", topic, stdin="one\ntwo\nthree\n").ok()
    for user in users:
        if user.command in ("topic alter", "topic alter --no-init-offsets", "topic delete", "produce"):
            cli.run("topic", "create", f"{PREFIX}{user.name}").ok()
    write = lambda *offsets: cli.run("group", "import", "-", "--yes", "--no-snapshot", "--accept", "skips-records", stdin="".join(offsets)).ok()
    write(rows(users, ORDERS, 1))
    cli.run("group", "snapshot", "create", "--all", "--name", "before").ok()
    write(rows(users, ORDERS, 2), rows(users, AUDIT, 1))
    write(*(rows([user], f"{PREFIX}{user.name}", 0) for user in users if user.command == "topic alter"))
    deleted = [user.name for user in users if user.command == "group undelete"]
    # Another tool deletes them, because milepost finds its own deletions without `__consumer_offsets`.
    with server.connect() as connection:
        for group in deleted:
            wire_admin.delete_group(connection, group)


def test_cve_2026_41115_the_page_lists_what_each_command_needs(users, login):
    assert rights().keys() == COMMANDS.keys()
    wrong = []
    for user in users:
        arguments, works, *shown = COMMANDS[user.command]
        ran = login(user, arguments)
        for arguments in shown:
            ran = login(user, arguments)
        # Without Read on the group, the user does not see it. Any other lack must be found before the partitions are added.
        assert not (ran.code and "now has" in ran.out), ran
        if works(ran) != (user.lacks is None):
            wrong.append(f"{user.command}, without {user.lacks}: {ran}")
    assert not wrong, "\n".join(wrong)
