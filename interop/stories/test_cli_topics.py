"""Our command line creates, shows, alters and deletes topics, on our server and on a Kafka broker."""

import time

import pytest

from harness import batches, wire, wire_admin
from harness.cli import Cli
from harness.team import commit, fill

HOUR_MS = 3_600_000


@pytest.fixture(params=["kafka", "milepost"])
def any_cli(request, pytestconfig):
    is_kafka = request.param == "kafka"
    server = request.getfixturevalue("shared_kafka")({}) if is_kafka else request.getfixturevalue("server")
    cli = Cli(pytestconfig.getoption("--cli"), server)
    yield cli, server
    cli.end()


def groups_at_risk(ran):
    """The members, the lag and the loss in each row of the plan, by the end of the group's name."""
    rows = [line.split() for line in ran.err.splitlines() if line.startswith("story-")]
    return {row[0].rsplit("-", 1)[1]: row[2:] for row in rows}


def test_the_groups_with_unread_records_are_listed_before_records_are_destroyed(any_cli, name):
    cli, server = any_cli
    with server.connect() as connection:
        fill(connection, name, 1, 60, age_ms=3 * HOUR_MS)
        new_records = batches.batch([b"new"] * 40, timestamp=int(time.time() * 1000))
        assert wire.produce(connection, name, 0, new_records)[0] == wire.NO_ERROR
        for group, offset in {"far": 10, "near": 95, "done": 100}.items():
            wire.find_coordinator(connection, f"{name}-{group}")
            commit(connection, f"{name}-{group}", {(name, 0): offset})
        wire.find_coordinator(connection, f"{name}-new")
        subscription = wire.i16(0) + wire.array([wire.text(name)]) + wire.i32(-1)
        wire.joined_member(connection, f"{name}-new", 300_000, ("consumer", "range", subscription), b"")

        def lower(setting):
            return cli.run("topic", "config", name, "--set", setting, "--dry-run")

        everything = {"new": ["1", "-", "100"], "far": ["0", "90", "90"], "near": ["0", "5", "5"]}
        assert groups_at_risk(lower(f"retention.ms={HOUR_MS}")) == {"new": ["1", "-", "60"], "far": ["0", "90", "50"]}
        assert "no group that you may describe loses" in lower(f"retention.ms={4 * HOUR_MS}").err
        assert groups_at_risk(lower("retention.bytes=1")) == everything
        assert "group" not in lower("retention.ms=-1").err

        planned = cli.run("topic", "delete", name, "--dry-run")
        assert planned.ok() == f"would delete {name}\n" and groups_at_risk(planned) == everything
        unconfirmed = cli.run("topic", "delete", name)
        assert unconfirmed.code == 2 and f"{name}-new may lose unread records. Delete" in unconfirmed.err, unconfirmed
        assert wire_admin.partition_count(connection, name)[1] == 1
        deleted = cli.run("topic", "delete", name, "--yes")
        assert deleted.ok() == f"deleted {name}\n" and groups_at_risk(deleted) == everything


def test_topics_come_and_go(cli, name):
    made = cli.run("topic", "create", name, "-p", "3", "-c", "retention.ms=123456", "--format", "json").json()
    assert made["name"] == name and len(made["id"]) == 22

    listed = {topic["name"]: topic for topic in cli.run("topic", "list", "--format", "json").json()}
    assert listed[name] == {"name": name, "id": made["id"], "partitions": 3, "internal": False}

    assert cli.run("produce", name, "-p", "1", stdin="a\nb\n").ok() == "acknowledged 2\n"
    [topic] = cli.run("topic", "describe", name, "--format", "json").json()
    assert topic["configs"] == {"retention.ms": "123456"}, "what holds by default is left out"
    assert [one["partition"] for one in topic["partitions"]] == [0, 1, 2]
    assert [(one["start_offset"], one["end_offset"]) for one in topic["partitions"]] == [(0, 0), (0, 2), (0, 0)]
    assert all(one["replicas"] == one["in_sync"] == [one["leader"]] for one in topic["partitions"])

    assert cli.run("topic", "delete", name, "--yes").ok() == f"deleted {name}\n"
    assert name not in [topic["name"] for topic in cli.run("topic", "list", "--format", "json").json()]


def test_partitions_are_added_and_never_removed(cli, name):
    cli.run("topic", "create", name, "-p", "2").ok()
    alter = lambda count, flag: cli.run("topic", "alter", name, "-p", str(count), flag)
    partitions = lambda: len(cli.run("topic", "describe", name, "--format", "json").json()[0]["partitions"])
    assert alter(6, "--dry-run").lines()[-1] == f"{name} would have 6 partitions (now: 2)"
    assert partitions() == 2
    assert alter(6, "--yes").lines()[-1] == f"{name} now has 6 partitions (before: 2)"
    assert partitions() == 6
    assert cli.run("produce", name, "-p", "5", stdin="a\n").ok() == "acknowledged 1\n"
    refused = alter(4, "--yes")
    assert refused.code == 1 and "INVALID_PARTITIONS" in refused.err


def test_refusals_have_kafkas_names_and_exit_code_1(cli, name):
    cli.run("topic", "create", name).ok()
    refused = {
        ("topic", "create", name): "TOPIC_ALREADY_EXISTS",
        ("topic", "create", "no/name"): "INVALID_TOPIC_EXCEPTION",
        ("topic", "create", f"{name}-2", "-c", "no.such.setting=1"): "INVALID_CONFIG",
        ("topic", "create", f"{name}-2", "--replicas", "3"): "INVALID_REPLICATION_FACTOR",
        ("topic", "describe", f"{name}-2"): "UNKNOWN_TOPIC_OR_PARTITION",
        ("topic", "delete", f"{name}-2", "--yes"): "UNKNOWN_TOPIC_OR_PARTITION",
        ("produce", f"{name}-2"): "UNKNOWN_TOPIC_OR_PARTITION",
        ("consume", f"{name}-2"): "UNKNOWN_TOPIC_OR_PARTITION",
    }
    for arguments, code in refused.items():
        ran = cli.run(*arguments)
        assert ran.code == 1 and code in ran.err, (arguments, ran)
    assert f"{name}-2" not in [topic["name"] for topic in cli.run("topic", "list", "--format", "json").json()]
