"""`group history` says who caused a rebalance: on our server, and on Kafka from records and from polls."""

import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness import wire, wire_consumer
from harness.beside import Brokers, asks_for_passwords
from harness.cli import Cli
from harness.member import settle
from harness.patience import wait_until
from harness.server import free_port
from harness.tools import Shell

pytestmark = pytest.mark.own_binary

QUICK = {
    "group.initial.rebalance.delay.ms": "0",
    "group.min.session.timeout.ms": "1000",
    "group.consumer.min.session.timeout.ms": "1000",
    "group.consumer.session.timeout.ms": "10000",
    "group.consumer.min.heartbeat.interval.ms": "100",
    "group.consumer.heartbeat.interval.ms": "200",
}
PROTOCOLS = ["classic", "consumer"]
DEPLOYMENT = [("joined", "old"), ("joined", "new"), ("left", "old"), ("left", "new")]

# The default table shortens a row that is too wide.
WHOLE = ("--format", "wide", "--rebalances")


def steps(cli, group, *flags):
    found = cli.run("group", "history", group, "--rebalances", "--format", "json", *flags).json()
    return [step for series in found["rebalances"] for step in series["steps"]]


def changes(found):
    return [change for step in found for change in step["changes"] if change["action"] != "rejoined"]


def has_settled(cli, group, members, *flags):
    found = steps(cli, group, *flags)
    return found and found[-1]["member_count"] == members and found[-1]["duration"] != "unfinished"


def deploy(clients, server, protocol, after_step):
    """A new consumer replaces an old one, and later crashes. The group has the name of its protocol."""
    old = clients.start("java", server, protocol, client_id="old", group_protocol=protocol)
    new = clients.start("librdkafka", server, protocol, client_id="new", group_protocol=protocol)
    old.subscribe("t")
    settle([old], 2)
    after_step(protocol, 1)
    new.subscribe("t")
    settle([old, new], 1)
    after_step(protocol, 2)
    old.close()
    settle([new], 2)
    after_step(protocol, 1)
    new.kill()
    after_step(protocol, 0)


def rebalance_lines(cli, group, *flags):
    return [line for line in cli.run("group", "history", group, *flags).ok().splitlines() if "rebalance" in line]


def check_deployment(cli, group, durations, *flags):
    found = steps(cli, group, *flags)
    assert [(change["action"], change["client_id"]) for change in changes(found)] == DEPLOYMENT, found
    assert {change["host"] for change in changes(found)} == {"127.0.0.1"}
    assert {step["duration"] for step in found} == {durations}, found
    [short_line] = rebalance_lines(cli, group, *flags)
    assert len(short_line) <= 120 and " on 127.0.0.1" in short_line
    [line] = rebalance_lines(cli, group, *flags, *WHOLE)
    assert "new on 127.0.0.1, old on 127.0.0.1 joined" in line and line.endswith("then 0 members")
    return changes(found)


@pytest.fixture
def ours(pytestconfig, new_server):
    server = new_server(settings=QUICK).start()
    cli = Cli(pytestconfig.getoption("--cli"), server)
    cli.run("topic", "create", "t", "--partitions", "2").ok()
    yield server, cli
    cli.end()
    server.end()


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_our_server_says_who_left_and_why(ours, clients, protocol):
    server, cli = ours
    deploy(clients, server, protocol, lambda group, count: wait_until(lambda: has_settled(cli, group, count), pause_seconds=0.5))
    server.kill()
    server.start()

    *_, closed, crashed = check_deployment(cli, protocol, "exact")
    assert (closed["reason"], crashed["reason"]) == ("requested", "session-timeout")
    assert closed["client_reason"] == ("the consumer is being closed" if protocol == "classic" else None)

    for flags in [("--format", "csv"), ("--columns", "what"), ("--no-headers",)]:
        assert rebalance_lines(cli, protocol, *flags) == []
        assert len(rebalance_lines(cli, protocol, *flags, "--rebalances")) == 1
    assert cli.run("group", "history", protocol, "--format", "json").json()["rebalances"] == []


def test_a_member_that_does_not_rejoin_is_named_after_a_restart(ours):
    server, cli = ours
    # This is also the session timeout, within which the first heartbeat must follow the restart.
    timeout_ms = 30_000
    with server.connect(client_id="slow") as slow:
        wire.find_coordinator(slow, "g")
        member, generation = wire.joined_member(slow, "g", timeout_ms)
    server.stop()
    server.start()

    with server.connect(client_id="slow") as slow, server.connect(client_id="new") as new, ThreadPoolExecutor() as pool:
        # A heartbeat also succeeds while the coordinator loads.
        wire.find_coordinator(new, "g")
        assert wire.heartbeat(slow, "g", member, generation) == wire.NO_ERROR
        began = time.monotonic()
        joining = pool.submit(wire.joined_member, new, "g", timeout_ms)
        wait_until(lambda: wire.heartbeat(slow, "g", member, generation) != wire.NO_ERROR and joining.done())
        joining.result()
        waited_ms = (time.monotonic() - began) * 1000

    assert timeout_ms <= steps(cli, "g")[1]["duration_ms"] <= waited_ms
    assert "slow on 127.0.0.1 left (did not rejoin in time)" in rebalance_lines(cli, "g", *WHOLE)[0]


def test_a_member_that_keeps_its_partitions_is_named(ours):
    server, cli = ours
    with server.connect(client_id="slow") as slow, server.connect(client_id="new") as new:
        wire.find_coordinator(slow, "g")
        _, epoch, owned = wire_consumer.heartbeat(slow, "g", "slow", 0, topics=["t"], rebalance_ms=500)
        wire_consumer.heartbeat(new, "g", "new", 0, topics=["t"])
        wait_until(lambda: wire_consumer.heartbeat(slow, "g", "slow", epoch, owns=owned)[0] != wire.NO_ERROR)
    assert "slow on 127.0.0.1 left (did not give up its partitions in time)" in rebalance_lines(cli, "g", *WHOLE)[0]


def test_the_texts_of_a_client_are_cut_and_escaped(ours):
    server, cli = ours
    reason = '");\n\x1b[2J' + "é" * 5000
    with server.connect(client_id="a\n\x1b[2J") as connection:
        wire.find_coordinator(connection, "g")
        member, _ = wire.joined_member(connection, "g")
        _, generation, _ = wire.join_group(connection, "g", member)
        assert wire.sync_group(connection, "g", member, generation) == wire.NO_ERROR
        text, no_tags = wire_consumer.text, wire_consumer.NO_TAGS
        members = wire_consumer.array([text(member) + text(None) + text(reason) + no_tags])
        connection.ask(wire.LEAVE_GROUP, 5, no_tags + text("g") + members + no_tags)

    wait_until(lambda: len(steps(cli, "g")) == 3)
    _, [rejoined], [left] = (step["changes"] for step in steps(cli, "g"))
    assert rejoined["action"] == "rejoined"
    assert left["client_reason"] == reason.encode()[:255].decode(errors="ignore")
    [line] = rebalance_lines(cli, "g", *WHOLE)
    assert "\x1b" not in line and line.endswith("then 0 members") and '\\");' in line


@pytest.fixture
def kafka(pytestconfig, tools, tmp_path):
    """A broker, its command line, and the flag for a user who may only describe groups and topics."""
    brokers, port = Brokers(pytestconfig, str(tmp_path)), free_port()
    server = brokers.start({**asks_for_passwords(["alice"]), **QUICK}, f",USERS://localhost:{port}")
    cli, shell = Cli(pytestconfig.getoption("--cli"), server), Shell(tools, server)
    shell("kafka-acls", "--add", "--allow-principal", "User:alice", "--operation", "Describe", "--group", "*", "--topic", "*")
    shell.create("t", 2)
    login = tmp_path / "alice.properties"
    login.write_text(
        f"bootstrap.servers=localhost:{port}\nsecurity.protocol=SASL_PLAINTEXT\n"
        "sasl.mechanism=PLAIN\nsasl.username=alice\nsasl.password=secret\n"
    )
    yield server, cli, f"--client-config={login}"
    cli.end()
    brokers.end()


def test_kafka_shows_who_but_never_why(kafka, clients, tmp_path):
    server, cli, as_alice = kafka
    followed, polled = (f"--recorded={tmp_path / name}" for name in ["followed", "polled"])
    cli.run("group", "create", "other", "0", "--topic", "t", "--yes").ok()
    recorders = [cli.start("record", followed), cli.start("record", polled, as_alice, "--poll-interval", "0.5")]
    assert all(recorder.line() for recorder in recorders)

    def after_step(group, count):
        wait_until(lambda: all(has_settled(cli, group, count, place, as_alice) for place in [followed, polled]), pause_seconds=0.5)
        if count == 2:
            recorders[0].stop().ok()
            recorders[0] = cli.start("record", followed)

    for protocol, from_records in zip(PROTOCOLS, ["unknown", "exact"], strict=True):
        deploy(clients, server, protocol, after_step)
        # The log alone, a recorder and the log, that recorder alone, and polls alone.
        sources = {(): from_records, (followed,): from_records, (followed, as_alice): from_records, (polled, as_alice): "at-most"}
        for flags, durations in sources.items():
            assert {change["reason"] for change in check_deployment(cli, protocol, durations, *flags)} == {None}
        assert len(changes(steps(cli, protocol, polled))) == len(DEPLOYMENT)
