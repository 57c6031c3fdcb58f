"""Kafka's own classes judge a table of values (`java/JudgeSettings.java`). What they accept, the server accepts."""

import itertools
import pathlib
import re
import subprocess
from collections.abc import Callable
from typing import NamedTuple

import pytest

from harness import wire, wire_admin
from harness.patience import PATIENCE_SECONDS
from harness.server import Server

pytestmark = pytest.mark.own_binary

JUDGE = pathlib.Path(__file__).parents[1] / "java" / "JudgeSettings.java"
# As in the judge.
BROKER = {"listeners": "PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093", "controller.listener.names": "CONTROLLER"}
# Settings that the server reads, and that `serve --settings` does not list.
INDIRECT = [
    "broker.id",
    "compression.type",
    "log.cleaner.enable",
    "log.retention.hours",
    "log.retention.minutes",
    "log.roll.hours",
    "min.insync.replicas",
    "process.roles",
    "remote.log.storage.system.enable",
    "transaction.state.log.load.buffer.size",
    "unclean.leader.election.enable",
]
MORE = [
    "advertised.listeners=PLAINTEXT://:9092",
    "advertised.listeners=plaintext://localhost:9092, CONTROLLER://localhost:9093",
    "group.consumer.assignors=org.apache.kafka.coordinator.group.assignor.RangeAssignor",
    "group.coordinator.rebalance.protocols=classic, consumer, share",
    "listener.name.controller.plain.sasl.jaas.config=a.B required;",
    "listener.name.controller.sasl.enabled.mechanisms=PLAIN",
    "listener.name.controller.ssl.client.auth=required",
    "listeners=PLAINTEXT://:9092, CONTROLLER://:9093",
    "log.cleanup.policy=compact, delete",
    "max.connections.per.ip.overrides=localhost:100,127.0.0.2:5",
    "sasl.enabled.mechanisms=GSSAPI,PLAIN",
    "ssl.enabled.protocols=TLSv1.2,TLSv1.1,TLSv1",
]
# What Kafka accepts and the server refuses, as patterns for NAME=VALUE.
REFUSED = {
    "tiered storage promises another copy": r"remote\.log\.storage\.system\.enable=True",
    "a class would decide who gets in": (
        r"(sasl\.server\.callback\.handler|sasl\.oauthbearer\.jwt\.validator|ssl\.engine\.factory)\.class=java.*"
    ),
    "a class would decide what a client may do": r"((alter\.config|create\.topic)\.policy\.class\.name|principal\.builder\.class)=java.*",
    "no topic could be created": r"default\.replication\.factor=(0|-.)",
    "no member could join: the minimum would exceed the maximum": (
        r"group\.(max\.session\.timeout\.ms=-?.|min\.session\.timeout\.ms=2147483647)"
    ),
}
# The server refuses the first of these settings of topics, and accepts the others because its releases do.
OTHER_VERDICTS = {"remote.storage.enable=True", "compression.gzip.level=0", "max.decompressed.message.bytes=2147483647"}
OTHER_DEFAULTS = {
    "group.coordinator.rebalance.protocols",
    "listener.security.protocol.map",
    "listeners",
    "offsets.load.buffer.size",
    "offsets.topic.replication.factor",
    "queued.max.request.bytes",
    "sasl.enabled.mechanisms",
    "ssl.keystore.type",
    "ssl.truststore.type",
    "transaction.state.log.min.isr",
    "transaction.state.log.replication.factor",
}


class Row(NamedTuple):
    scope: str
    verdict: str
    name: str
    value: str


def run(*command: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=10 * PATIENCE_SECONDS, check=False)


@pytest.fixture(scope="module")
def defaults(pytestconfig: pytest.Config) -> dict[str, str]:
    """The settings that the server lists."""
    found = {}
    for entry in run(pytestconfig.getoption("--milepost"), "serve", "--settings").stdout.split("\n\n")[1:]:
        default = re.search(r"\[default:\s+(\S+)\]$", entry.strip())
        found[entry.split()[0]] = default[1] if default else ""
    return found


@pytest.fixture(scope="module")
def table(pytestconfig: pytest.Config, defaults: dict[str, str]) -> list[Row]:
    class_path = pytestconfig.getoption("--tools-class-path")
    if not class_path:
        pytest.skip("no JDK with Maven on this machine")
    java = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Dorg.slf4j.simpleLogger.defaultLogLevel=off"]
    judged = run(*java, "-cp", class_path, str(JUDGE), stdin="\n".join([*defaults, *INDIRECT, *MORE]))
    assert judged.returncode == 0, judged.stderr
    return [Row(*line.split("\t")) for line in judged.stdout.splitlines() if "\t" in line]


def complaints(program: str, settings: dict[str, str]) -> list[str]:
    """What a server of a cluster says against the settings. One more, which is wrong, keeps it from starting."""
    flags = [f"--set={name}={value}" for name, value in {"never": "start", **BROKER, **settings}.items()]
    ended = run(program, "serve", "--store", "none://", "--node", "a", *flags)
    assert ended.returncode == 2 and '"never"' in ended.stderr, ended.stderr
    return [line for line in ended.stderr.splitlines()[1:] if '"never"' not in line]


def refused_values(program: str, rows: list[Row]) -> dict[str, list[str]]:
    """Tries one value of each setting at once, and then those alone that a complaint names, and timeouts, which limit each other."""
    by_name = [list(group) for _, group in itertools.groupby(sorted(rows, key=lambda row: row.name), lambda row: row.name)]
    refused = {}
    for layer in itertools.zip_longest(*by_name):
        together = {row.name: row.value for row in layer if row}
        said = "\n".join(complaints(program, together))
        for name, value in together.items():
            is_suspect = name in said or re.fullmatch(r"group\.(consumer\.)?m..\.session\.timeout\.ms", name)
            if is_suspect and (alone := complaints(program, {name: value})):
                refused[f"{name}={value}"] = alone
    return refused


def test_the_server_starts_with_what_kafka_starts_with(
    pytestconfig: pytest.Config, table: list[Row], defaults: dict[str, str], new_server: Callable[..., Server]
) -> None:
    """One story for brokers and topics, so that only one worker starts the judge."""
    valid = [row for row in table if row[:2] == ("broker", "valid")]
    assert len(valid) > 500 and {f"{row.name}={row.value}" for row in valid} >= set(MORE)
    refused = refused_values(pytestconfig.getoption("--milepost"), valid)
    unexplained = {pair: why for pair, why in refused.items() if not any(re.fullmatch(known, pair) for known in REFUSED.values())}
    of_kafka = {row.name: row.value for row in table if row[:2] == ("broker", "default")}
    other_defaults = {name for name, value in defaults.items() if of_kafka.get(name, value) != value}

    server = new_server(settings={"connections.max.idle.ms": "-1"})
    server.start()
    disagreements = []
    with server.connect() as connection:
        assert wire.create_topic(connection, "t") == wire.NO_ERROR
        for row in (row for row in table if row.scope == "topic" and row.verdict != "default"):
            ((error, _),) = wire_admin.alter_configs(connection, [(wire_admin.TOPIC, "t", {row.name: row.value})]).values()
            if (error == wire.NO_ERROR) != ((row.verdict == "valid") != (f"{row.name}={row.value}" in OTHER_VERDICTS)):
                disagreements.append(row)
            elif error == wire.NO_ERROR and row.value == "True":
                assert wire_admin.own_settings(connection, "t") == {row.name: "true"}
    faults = [*unexplained.items(), *(other_defaults - OTHER_DEFAULTS), *disagreements]
    assert not faults, "\n".join(map(str, faults))
