"""Three groups lose their positions in silence. After compaction, `doctor` still names each skip, and `undo` takes it back."""

import json

import pytest

from harness import batches, wire
from harness.cli import Cli
from harness.member import settle
from harness.patience import wait_until
from harness.tools import Shell

READ, WAITING, LATER = 20, 37, 5
EPOCH = 0
SEGMENT_BYTES = 1 << 20
SETTINGS = {
    "offsets.topic.num.partitions": "1",
    "offsets.topic.segment.bytes": str(SEGMENT_BYTES),
    "offsets.retention.minutes": "1",
    "offsets.retention.check.interval.ms": "500",
    "log.cleaner.backoff.ms": "100",
    "log.cleaner.min.cleanable.ratio": "0.01",
    "group.initial.rebalance.delay.ms": "0",
}


@pytest.fixture(params=["milepost", "kafka"])
def cluster(request, new_server, pytestconfig, against_kafka):
    """A server whose offsets expire after a minute, the command line, and whether a recorder keeps the history."""
    is_kafka = request.param == "kafka" or against_kafka
    if is_kafka and not against_kafka:
        server = request.getfixturevalue("kafka_server")(settings=dict(SETTINGS))
    else:
        server = new_server(settings=dict(SETTINGS)).start()
    cli = Cli(pytestconfig.getoption("--cli"), server)
    yield server, cli, is_kafka
    cli.end()
    server.end()


def produce(server, topic, count):
    with server.connect() as connection:
        assert wire.produce(connection, topic, 0, batches.batch([b"0"] * count))[0] == wire.NO_ERROR


def position(server, group):
    """Offset, leader epoch and metadata of a group in the topic of its name."""
    with server.connect() as connection:
        wire.find_coordinator(connection, group)
        return wire.fetch_offsets_with_epochs(connection, group, [(group, 0)])[0][(group, 0)]


def events(cli, group):
    ran = cli.run("group", "history", group, "--format", "json")
    return json.loads(ran.out)["events"] if ran.code == 0 else []


def skips(cli):
    document = json.loads(cli.run("doctor", "--format", "json").out)
    return {one["group"]: one["says"] for one in document["findings"] if one["rule"] == "skipped-records"}


def compact(server, cli, groups):
    """Commits until `__consumer_offsets` has only the last commit of each group."""

    def is_compacted():
        with server.connect() as connection:
            wire.find_coordinator(connection, "filler")
            for _ in range(SEGMENT_BYTES // 4000):
                wire.commit(connection, "filler", {(groups[0], 0): (0, "x" * 4000)})
        left = [cli.run("offsets", "history", group, "--format", "json").json()["events"] for group in groups]
        return all(len(commits) == 1 for commits in left)

    wait_until(is_compacted, "the log of offsets was not compacted", pause_seconds=0.5)


def test_a_reset_a_deletion_and_an_expiry_are_named_and_undone_after_compaction(cluster, clients, tools):
    server, cli, is_kafka = cluster
    shell = Shell(tools, server)
    groups, stopped_at = ["expired", "deleted", "reset"], {}

    def consumer(group, start):
        member = clients.start("librdkafka", server, group=group, auto_offset_reset=start, enable_auto_commit="false")
        member.subscribe(group)
        return member

    def read_and_stop(group):
        shell.create(group, 1)
        produce(server, group, READ)
        member = consumer(group, "earliest")
        assert len(member.poll(READ)) == READ
        member.commit(metadata=f"state of {group}", epoch=EPOCH)
        offset, epoch, metadata = stopped_at[group] = position(server, group)
        assert (offset, epoch) == (READ, EPOCH) and group in metadata
        member.close()
        produce(server, group, WAITING)

    if is_kafka:
        recorder = cli.start("record")
    read_and_stop("expired")
    wait_until(lambda: [one["kind"] for one in events(cli, "expired")][-1:] == ["expiry"], pause_seconds=2)
    # The other groups must not expire, however slow the machine is.
    server.stop()
    server.settings["offsets.retention.minutes"] = "10080"
    server.start()
    read_and_stop("deleted")
    read_and_stop("reset")
    shell("kafka-consumer-groups", "--delete", "--group", "deleted")
    shell("kafka-consumer-groups", "--reset-offsets", "--to-latest", "--execute", "--group", "reset", "--all-topics")

    for group in groups:
        member = consumer(group, "latest")
        settle([member], 1)
        # The consumer has its position once it gets a record.
        first = wait_until(lambda member=member, group=group: produce(server, group, 1) or member.poll(1, seconds=2))
        member.commit()
        member.close()
        assert first[0][1] >= READ + WAITING
    resumed = {group: position(server, group)[0] for group in groups}
    if is_kafka:
        while not recorder.line().split(" ", 1)[1].startswith("reset reset"):
            pass
        wait_until(lambda: len(skips(cli)) == len(groups))
    compact(server, cli, groups)

    found = skips(cli)
    assert sorted(found) == sorted(groups), found
    assert f"skipped {WAITING} records" in found["reset"] and "may have" not in found["reset"], found
    for group in ("expired", "deleted"):
        # Only our server sees where a consumer begins.
        words = f"may have skipped up to {resumed[group] - READ}" if is_kafka else f"skipped {resumed[group] - 1 - READ}"
        assert f"{words} records" in found[group] and ("may have" in found[group]) == is_kafka, found
    assert [events(cli, group)[-1]["kind"] for group in groups] == ["expiry", "deletion", "reset"]
    assert is_kafka or events(cli, "deleted")[-1]["actor"]["client_id"].startswith("adminclient")

    for group in groups:
        cli.run("group", "undo", group, "--yes").ok()
        assert position(server, group) == stopped_at[group]
        produce(server, group, LATER)
        with server.connect() as connection:
            end = wire.end_offset(connection, group)
        member = consumer(group, "latest")
        assert [offset for _, offset, _ in member.poll(end - READ)] == list(range(READ, end))
        member.close()
    assert skips(cli) == {}
