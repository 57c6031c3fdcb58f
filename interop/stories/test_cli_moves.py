"""Moves of Kafka groups, judged by the records that a consumer gets afterwards."""

import json
import os
import subprocess
import time
from collections.abc import Iterable

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from harness import wire
from harness.asked import BESIDE
from harness.cli import Cli, Ran
from harness.patience import PATIENCE_SECONDS, sleep_at_least
from harness.record_check import RecordCheck, said
from harness.server import Server

BEGIN_MS = int(time.time() * 1000) - 3_600_000
# A group that has offsets elsewhere needs this for a first offset after the start of a mirror.
ACCEPT_SKIPS = "--accept=skips-records"
ACCEPT_UNCERTAIN = "--accept=uncertain-copy"
ACCEPT_BOTH = "--accept=uncertain-copy,skips-records"


def write(server: Server, topic: str, numbers: Iterable[int], producer: Producer | None = None) -> list[int]:
    """Record N has the same timestamp in every topic."""
    if producer is None:
        producer = Producer({"bootstrap.servers": server.bootstrap, **BESIDE})
    written = list(numbers)
    errors = []
    for number in written:
        producer.produce(
            topic, str(number), partition=0, timestamp=BEGIN_MS + number, on_delivery=lambda e, _: errors.append(e)
        )
    producer.flush(PATIENCE_SECONDS)
    assert errors == [None] * len(written)
    return written


def consumer_of(server: Server, group: str, topic: str) -> Consumer:
    """A consumer without membership."""
    settings = {"group.id": group, "enable.auto.commit": False, "auto.offset.reset": "earliest", "fetch.wait.max.ms": 20}
    consumer = Consumer({"bootstrap.servers": server.bootstrap, **settings, **BESIDE})
    consumer.assign([TopicPartition(topic, 0)])
    return consumer


def read_until(consumer: Consumer, last: int) -> list[int]:
    numbers: list[int] = []
    while last not in numbers:
        record = consumer.poll(PATIENCE_SECONDS)
        assert record is not None, numbers
        numbers.append(int(record.value() or b""))
    consumer.commit(asynchronous=False)
    return numbers


def read(server: Server, group: str, topic: str, last: int) -> list[int]:
    consumer = consumer_of(server, group, topic)
    try:
        return read_until(consumer, last)
    finally:
        consumer.close()


def judge(check: RecordCheck, server: Server, group: str, topic: str, skips: int = 0, replays: int = 0) -> None:
    def read_on() -> None:
        check.wrote(write(server, topic, [9999]))
        check.processed(read(server, group, topic, 9999))

    check.judge(read_on, skips=skips, replays=replays)


def committed(server: Server, group: str, topic: str) -> int | None:
    with server.connect() as connection:
        offset: int | None = wire.committed(connection, group, topic)
    return offset


def mirrored(cli: Cli, server: Server, name: str, last_read: int) -> RecordCheck:
    """The topic has the records 0 to 99, its mirror 40 to 149. The group has read a part of the topic."""
    for topic in (name, f"{name}-mirror"):
        cli.run("topic", "create", topic, "-p", "1").ok()
    check = RecordCheck()
    write(server, name, range(100))
    write(server, f"{name}-mirror", range(40, 150))
    check.wrote(range(150))
    check.processed(read(server, name, name, last_read))
    return check


def by_time(cli: Cli, name: str, *command: str, stdin: str = "") -> Ran:
    ran: Ran = cli.run("group", *command, "--map-topic", f"{name}={name}-mirror", "--by-time", "--yes", stdin=stdin)
    return ran


@pytest.mark.parametrize(("way", "last_read"), [("copy", 99), ("copy", 49), ("export", 99), ("array", 99)])
def test_a_move_by_time_skips_no_record(cli, server, name, way, last_read):
    check = mirrored(cli, server, name, last_read)
    if way == "copy":
        by_time(cli, name, "copy", name, name, ACCEPT_SKIPS).ok()
    else:
        export = cli.run("group", "export", name)
        text = json.dumps(export.json_lines(), indent=2) if way == "array" else export.ok()
        by_time(cli, name, "import", "-", ACCEPT_SKIPS, stdin=text).ok()
    judge(check, server, name, f"{name}-mirror")


@pytest.mark.parametrize("way", ["copy", "import", "reset"])
def test_an_offset_from_another_log_is_not_verified(cli, server, name, way, tmp_path):
    check, mirror = mirrored(cli, server, name, 49), f"{name}-mirror"
    header, row = cli.run("group", "export", name).json_lines()
    export = tmp_path / "export.jsonl"
    export.write_text(f"{json.dumps({**header, 'cluster_id': 'other'})}\n{json.dumps({**row, 'topic': mirror})}\n")
    words = {
        "copy": (name, name, "--map-topic", f"{name}={mirror}"),
        "import": (str(export),),
        "reset": (name, f"file:{export}", "--topic", mirror),
    }[way]
    assert cli.run("group", way, *words, "--dry-run", "--format", "json").json()["groups"][0]["may_skip"]
    ran = cli.run("group", way, *words, "--yes", ACCEPT_BOTH)
    assert "verified" not in ran.ok() and "from another topic or cluster" in ran.err, ran
    judge(check, server, name, mirror, skips=40)


def test_a_position_without_a_time_is_left_out(cli, server, name):
    check = mirrored(cli, server, name, 99)
    header, row = cli.run("group", "export", name).json_lines()
    row.pop("previous_record_time_ms", None)
    for text in (f"{json.dumps(header)}\n{json.dumps(row)}\n", f"{name},{name},0,100\n"):
        ran = by_time(cli, name, "import", "-", stdin=text)
        assert ran.code == 1, ran
        assert f"{name}-mirror:0: cannot find the position by time" in ran.err, ran
        assert committed(server, name, f"{name}-mirror") is None
    judge(check, server, name, f"{name}-mirror", replays=60)


def test_an_aborted_record_does_not_date_a_position(cli, server, name):
    """The producer repeats an aborted transaction after the move, with the same timestamps."""
    check, mirror = RecordCheck(), f"{name}-mirror"
    for topic in (name, mirror):
        cli.run("topic", "create", topic, "-p", "1").ok()
    producer = Producer({"bootstrap.servers": server.bootstrap, "transactional.id": name, **BESIDE})
    producer.init_transactions(PATIENCE_SECONDS)
    for numbers, end in ((range(5), producer.commit_transaction), (range(5, 10), producer.abort_transaction)):
        producer.begin_transaction()
        write(server, name, numbers, producer)
        end(PATIENCE_SECONDS)
    # This returns only when the markers of the last transaction are written.
    Producer({"bootstrap.servers": server.bootstrap, "transactional.id": name, **BESIDE}).init_transactions(PATIENCE_SECONDS)
    check.processed(read(server, name, name, 4))
    cli.run("group", "reset", name, "latest", "--topic", name, "--yes").ok()
    check.wrote(write(server, mirror, range(10)))
    by_time(cli, name, "copy", name, name, ACCEPT_SKIPS).ok()
    judge(check, server, name, mirror)


@pytest.mark.parametrize("way", ["copy", "import"])
def test_an_aborted_next_record_with_a_later_time_skips_nothing(cli, server, name, way):
    check, mirror = RecordCheck(), f"{name}-mirror"
    for topic in (name, mirror):
        cli.run("topic", "create", topic, "-p", "1").ok()
    write(server, name, range(5))
    check.processed(read(server, name, name, 4))
    producer = Producer({"bootstrap.servers": server.bootstrap, "transactional.id": name, **BESIDE})
    producer.init_transactions(PATIENCE_SECONDS)
    producer.begin_transaction()
    write(server, name, [8], producer)
    producer.abort_transaction(PATIENCE_SECONDS)
    write(server, name, range(5, 10))
    check.wrote(write(server, mirror, range(10)))
    command = ["copy", name, name] if way == "copy" else ["import", "-"]
    by_time(cli, name, *command, ACCEPT_SKIPS, stdin=cli.run("group", "export", name).ok()).ok()
    judge(check, server, name, mirror)


@pytest.mark.parametrize("later", [[9], []])
def test_a_match_by_time_with_another_record_is_not_verified(cli, server, name, later):
    check, mirror = RecordCheck(), f"{name}-mirror"
    for topic in (name, mirror):
        cli.run("topic", "create", topic, "-p", "1").ok()
    write(server, name, [1, 8, 5, *later])
    check.processed(read(server, name, name, 1))
    check.wrote(write(server, mirror, [1, 5, *later]))
    refused = by_time(cli, name, "copy", name, f"{name}-json")
    assert refused.code == 1 and "--accept uncertain-copy" in refused.err, refused
    assert committed(server, f"{name}-json", mirror) is None
    assert by_time(cli, name, "copy", name, f"{name}-json", ACCEPT_UNCERTAIN, "--format", "json").json()["groups"][0]["may_skip"]
    ran = by_time(cli, name, "copy", name, name, ACCEPT_BOTH)
    assert "the group may skip records" in ran.err and "verified" not in ran.ok(), ran
    judge(check, server, name, mirror, skips=1)


def test_a_mirror_that_begins_after_the_position_is_not_verified(cli, server, name):
    for topic in (name, f"{name}-mirror"):
        cli.run("topic", "create", topic, "-p", "1").ok()
    write(server, name, [1, 2, 3])
    assert list(read(server, name, name, 1)) == [1]
    write(server, f"{name}-mirror", [3])
    ran = by_time(cli, name, "copy", name, name, ACCEPT_UNCERTAIN)
    assert "the group may skip records" in ran.err and "verified" not in ran.ok(), ran
    assert list(read(server, name, f"{name}-mirror", 3)) == [3]


def test_a_copy_leaves_the_target_an_offset_that_the_source_lacks(cli, server, name):
    cli.run("topic", "create", name, "-p", "2").ok()
    check = RecordCheck()
    check.wrote(write(server, name, range(5)))
    cli.run("group", "create", name, "0", "--topic", f"{name}:1", "--yes").ok()
    cli.run("group", "create", f"{name}-copy", "3", "--topic", f"{name}:0", "--yes").ok()
    cli.run("group", "copy", name, f"{name}-copy", "--yes").ok()
    judge(check, server, f"{name}-copy", name, skips=3)


def unread(cli: Cli, *arguments: str) -> Ran:
    """Runs a command whose standard output is a pipe without a reader."""
    reader, writer = os.pipe()
    os.close(reader)
    with os.fdopen(writer, "w") as output:
        ended = subprocess.run(
            [cli.binary, *arguments],
            env=cli.environment,
            stdout=output,
            stderr=subprocess.PIPE,
            text=True,
            timeout=PATIENCE_SECONDS,
            check=False,
        )
    return Ran(ended.returncode, "", ended.stderr)


def test_a_closed_output_stops_no_change_and_hides_no_exit_code(cli, server, name):
    check, copy = RecordCheck(), f"{name}-copy"
    unread(cli, "topic", "create", name, "-p", "1").ok()
    check.wrote(write(server, name, range(100)))
    check.processed(read(server, name, name, 9))
    unread(cli, "group", "reset", name, "50", "--topic", name, "--yes").ok()
    assert committed(server, name, name) == 50
    unread(cli, "group", "reset", f"kafka://{server.bootstrap}/{name}", "30", "--all-topics", "--yes").ok()
    unread(cli, "group", "copy", name, copy, "--yes").ok()
    assert committed(server, copy, name) == 30
    with server.connect() as connection:
        wire.commit(connection, copy, {(name, 0): (500, "")})
    assert unread(cli, "doctor", copy).code == cli.run("doctor", copy).code >= 10
    assert unread(cli, "group", "describe", name, f"{name}-absent").code == 1
    unread(cli, "group", "delete", copy, "--yes").ok()
    assert committed(server, copy, name) is None
    # A stream ends, and commits nothing that it could not write.
    unread(cli, "consume", name, "--group", name).ok()
    unread(cli, "group", "watch", name, "--format", "json").ok()
    judge(check, server, name, name, skips=20)


def test_a_move_under_a_committing_consumer_is_not_verified(cli, server, name):
    check = RecordCheck()
    cli.run("topic", "create", name, "-p", "1").ok()
    check.wrote(write(server, name, range(20)))
    consumer = consumer_of(server, name, name)

    def commit() -> None:
        sleep_at_least(0.02, "each commit needs a time of its own")
        consumer.commit(offsets=[TopicPartition(name, 0, 20)], asynchronous=False)

    check.processed(read_until(consumer, 19))
    for _ in range(4):
        commit()
    reset = ("group", "reset", name, "earliest", "--topic", name)
    warning = "a consumer without membership seems to be committing"
    planned = cli.run(*reset, "--dry-run", "--format", "json")
    assert warning in planned.err, planned
    assert planned.json()["groups"][0]["outside_commit_ms"] > BEGIN_MS
    commit()
    assert warning in cli.run("group", "reset", f"kafka://{server.bootstrap}/{name}", "earliest", "--all-topics", "--dry-run").err
    commit()
    ran = cli.run(*reset, "--yes", "--accept", "may-be-overwritten")
    assert warning in ran.err, ran
    assert "verified" not in ran.ok(), ran
    commit()
    consumer.close()
    judge(check, server, name, name)


@pytest.mark.own_binary
@pytest.mark.parametrize("had_members", [False, True])
def test_a_plan_tells_if_commits_from_outside_cannot_be_seen(new_server, pytestconfig, had_members):
    authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
    server = new_server(settings={"authorizer.class.name": authorizer, "allow.everyone.if.no.acl.found": "true"}).start()
    cli, check = Cli(pytestconfig.getoption("--cli"), server), RecordCheck()
    cli.run("topic", "create", "orders", "-p", "1").ok()
    check.wrote(write(server, "orders", range(20)))
    if had_members:
        settings = {"group.id": "billing", "enable.auto.commit": False, "auto.offset.reset": "earliest"}
        member = Consumer({"bootstrap.servers": server.bootstrap, **settings, **BESIDE})
        member.subscribe(["orders"])
        check.processed(read_until(member, 4))
        member.close()
    consumer = consumer_of(server, "billing", "orders")
    check.processed(read_until(consumer, 19))
    cli.run("acl", "create", "--allow", "other", "--topic", "__consumer_offsets", "--operation", "All", "--yes").ok()
    reset = ("group", "reset", "billing", "earliest", "--topic", "orders")
    plan = cli.run(*reset, "--dry-run", "--format", "json").json()
    assert plan["groups"][0]["outside_commit_unknown"] and "commits-unknown" in [warning["code"] for warning in plan["warnings"]]
    ran = cli.run(*reset, "--yes")
    assert ("cannot check whether a consumer without membership is committing" in ran.err) == (not had_members), ran
    assert "verified" in ran.ok() and "AUTHORIZATION" not in ran.err, ran
    consumer.commit(offsets=[TopicPartition("orders", 0, 20)], asynchronous=False)
    consumer.close()
    judge(check, server, "billing", "orders")
    cli.end()


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_a_move_after_the_members_have_left_is_verified(cli, server, name, protocol):
    check = RecordCheck()
    cli.run("topic", "create", name, "-p", "1").ok()
    check.wrote(write(server, name, range(20)))
    settings = {"group.id": name, "group.protocol": protocol, "enable.auto.commit": False, "auto.offset.reset": "earliest"}
    member = Consumer({"bootstrap.servers": server.bootstrap, **settings, **BESIDE})
    member.subscribe([name])
    for last in range(3, 20, 4):
        check.processed(read_until(member, last))
        sleep_at_least(0.02, "each commit needs a time of its own")
    member.close()
    ran = cli.run("group", "reset", name, "15", "--topic", name, "--yes")
    assert "15, verified" in ran.ok(), ran
    assert "without membership" not in ran.err, ran
    assert said("replays", ran.out) == 5
    judge(check, server, name, name, replays=5)
