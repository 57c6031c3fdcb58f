"""Moves of share groups on Kafka, judged by the records that the share consumers of librdkafka and Java get."""

import contextlib
import json
import shlex

import pytest
from confluent_kafka import AcknowledgeType, Producer, ShareConsumer
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource

from harness import tools, wire, wire_admin
from harness.cli import Cli, unwrapped
from harness.patience import PATIENCE_SECONDS, wait_until
from harness.record_check import RecordCheck, UpTo, said

SETTINGS = {
    "offsets.topic.num.partitions": "1",
    "share.coordinator.state.topic.num.partitions": "1",
    "group.share.heartbeat.interval.ms": "500",
    "group.share.min.heartbeat.interval.ms": "500",
}


class Queue:
    """A share group and its topic of two partitions."""

    def __init__(self, cli, kafka, name):
        self.cli, self.name, self.check = cli, name, RecordCheck()
        self.client = {"bootstrap.servers": kafka.bootstrap}
        with kafka.connect() as connection:
            wire.create_topic(connection, name, 2)
        admin = AdminClient(self.client)
        earliest = ConfigEntry("share.auto.offset.reset", "earliest", incremental_operation=AlterConfigOpType.SET)
        [changed] = admin.incremental_alter_configs([ConfigResource("group", name, incremental_configs=[earliest])]).values()
        changed.result(PATIENCE_SECONDS)

    def write(self, count, partition=0):
        """The records are one batch."""
        numbers, errors = range(len(self.check.written), len(self.check.written) + count), []
        producer = Producer({**self.client, "linger.ms": 10_000, "enable.idempotence": True})
        for number in numbers:
            producer.produce(self.name, str(number), partition=partition, on_delivery=lambda error, _: errors.append(error))
        producer.flush(PATIENCE_SECONDS)
        assert errors == [None] * count
        self.check.wrote(numbers)
        return numbers[-1]

    def read(self, *until, leave=()):
        """Acknowledges all records but those in `leave`, until it has got those in `until`."""
        consumer, seen = ShareConsumer({**self.client, "group.id": self.name, "share.acknowledgement.mode": "explicit"}), set()

        def has_all():
            for message in consumer.poll(0.2):
                seen.add(number := int(message.value()))
                consumer.acknowledge(message, AcknowledgeType.RELEASE if number in leave else AcknowledgeType.ACCEPT)
                self.check.processed({number} - set(leave))
            assert not any(consumer.commit_sync(PATIENCE_SECONDS).values())
            return seen >= set(until)

        with contextlib.closing(consumer):
            consumer.subscribe([self.name])
            wait_until(has_all)
        wait_until(lambda: self.state()["state"] == "Empty")

    def state(self):
        return self.cli.run("group", "state", self.name, "--format", "json").json()["groups"][0]

    def starts(self):
        [group] = self.cli.run("group", "describe", self.name, "--format", "json").json()["groups"]
        return [one["share_start_offset"] for one in group["partitions"]]

    def run(self, verb, *arguments):
        return self.cli.run("group", verb, self.name, *arguments, "--yes")

    def judge(self, **claims):
        self.check.judge(lambda: self.read(self.write(1, 1), self.write(1)), **claims)


def a_reset_skips_only_what_is_open(queue):
    queue.read(queue.write(10), leave={3})
    queue.write(5)
    queue.write(2, partition=1)
    ran = queue.run("reset", "latest", "--topic", f"{queue.name}:0")
    assert said("skips", ran.ok()) == UpTo(6) and "forgets what this share group has acknowledged" in ran.err, ran
    queue.judge(skips=frozenset({3, *range(10, 15)}), replays=said("replays", ran.out))


def a_reset_to_the_start_offset_replays(queue):
    queue.read(queue.write(10), leave={0})
    ran = queue.run("reset", "earliest", "--all-topics")
    assert said("replays", ran.ok()) == UpTo(9), ran
    assert "nothing to change" in queue.run("reset", "earliest", "--all-topics").err
    queue.judge(replays=9)


def an_undo_brings_the_skipped_records_back(queue):
    queue.read(queue.write(4))
    queue.read(queue.write(6), leave={4})
    queue.write(5)
    queue.write(2, partition=1)
    assert "has logged no change" in queue.run("undo").err
    assert (before := queue.starts()) == [4, None]
    ran = queue.run("reset", "latest", "--all-topics")
    assert ran.code == 0 and said("finished", ran.err) == UpTo(5), ran
    queue.read(last := queue.write(1))
    assert queue.run("undo", "--event", "0123abcd").code == 2
    queue.run("undo", "--accept=unsafe-start").ok()
    again = queue.run("undo")
    assert again.code == 1 and "--accept repeats-change,skips-records" in again.err and queue.starts() == before, again
    queue.judge(replays=frozenset({5, 6, 7, 8, 9, last}))


def a_snapshot_restores_a_deleted_group(queue, folder):
    cli, name = queue.cli, queue.name
    queue.read(queue.write(4))
    queue.run("reset", "latest", "--all-topics").ok()
    cli.run("group", "snapshot", "create", name, "--name", "saved").ok()
    queue.read(queue.write(3))
    undo = queue.run("delete", "--format", "json").json()["undo"]
    queue.run("undo").ok()
    assert queue.state()["type"] == "share"

    # Releases up to 0.1.3 saved such a group without partitions.
    [file] = folder.glob("saved.*")
    header, row, _ = map(json.loads, file.read_text().splitlines())
    old = [header | {"version": 1, "name": "old", "rows": None}, row | {"topic": None, "partition": None, "offset": None}]
    file.with_stem("old").write_text("\n".join(map(json.dumps, old)))
    assert "has no start offsets" in cli.run("group", "snapshot", "restore", "old", "--yes").err and None not in queue.starts()

    queue.run("delete").ok()
    assert "no offsets to import" in cli.run("group", "import", str(file), "--yes").err
    queue.run("create", "latest", "--topic", name).ok()
    assert "now of another kind" in cli.run(*shlex.split(undo)[1:]).err
    queue.run("delete").ok()
    cli.run("group", "snapshot", "restore", "saved", "--yes").ok()
    assert queue.starts() == [4, 0]
    queue.judge(replays=frozenset({4, 5, 6}))


@pytest.fixture
def new_queue(pytestconfig, kafka, tmp_path):
    cli = Cli(pytestconfig.getoption("--cli"), kafka)
    cli.environment["MILEPOST_SNAPSHOTS"] = str(tmp_path)
    yield lambda name: Queue(cli, kafka, name)
    cli.end()


@pytest.fixture
def kafka(kafka_server):
    return kafka_server(settings=SETTINGS)


def test_share_groups_are_reset_saved_and_restored(new_queue, tmp_path):
    a_reset_skips_only_what_is_open(new_queue("forward"))
    a_reset_to_the_start_offset_replays(new_queue("back"))
    an_undo_brings_the_skipped_records_back(new_queue("undone"))
    a_snapshot_restores_a_deleted_group(new_queue("deleted"), tmp_path)


def test_the_java_consumer_follows_a_reset_and_its_undo(pytestconfig, kafka, new_queue):
    queue = new_queue("java")

    def read_on():
        last = queue.write(5)
        with contextlib.closing(tools.ShareConsumer(pytestconfig.getoption("--tools-class-path"), kafka, "java", "java")) as member:
            while not queue.check.deliveries[last]:
                queue.check.processed([int(member.line())])
        wait_until(lambda: queue.state()["state"] == "Empty")

    read_on()
    queue.write(5)
    queue.run("reset", "latest", "--all-topics").ok()
    queue.check.judge(read_on, skips=frozenset(range(5, 10)))
    queue.check.judge(read_on, replays=said("replays", queue.run("undo", "--accept=unsafe-start").ok()))


def test_a_share_group_is_judged_by_its_lag(new_queue):
    queue = new_queue("judged")
    queue.read(queue.write(4))
    doctor = ("doctor", "-v", "judged", "--lag-limit=*=1s")
    waiting = queue.write(5)
    wait_until(lambda: "its lag is 5 records" in unwrapped(queue.cli.run(*doctor).out))
    assert "judged: the group has no members" in queue.cli.run(*doctor).out
    queue.read(waiting)
    wait_until(lambda: "behind-limit" not in queue.cli.run(*doctor).out)


def test_a_share_group_is_warned_only_of_deleted_records_that_it_has_not_finished(kafka, new_queue):
    def delete_before(offset):
        with kafka.connect() as connection:
            wire_admin.delete_records(connection, "lossy", 0, offset)
        return queue.cli.run("doctor", "-v", "lossy", "--history", "0"), queue.cli.run("group", "describe", "lossy").ok()

    queue = new_queue("lossy")
    queue.read(queue.write(10))
    queue.write(100)
    doctor, described = delete_before(10)
    assert queue.starts()[0] == 0, "Kafka leaves the start offset at the last batch"
    assert "below-log-start" not in doctor.out and "below start" not in described, (doctor, described)

    doctor, described = delete_before(100)
    assert doctor.code == 12 and "below-log-start" in doctor.out and "below start" in described, (doctor, described)
    assert "about 90 unread records" in unwrapped(doctor.out), doctor
