"""On a busy cluster, moves give a real consumer the right records. Each story changes another group."""

import contextlib

import pytest
from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource

from harness import batches, wire
from harness.busy import Meter, busy_cluster
from harness.live import PER_PARTITION, LiveGroup
from harness.patience import PATIENCE_SECONDS
from harness.record_check import RecordCheck, said

# The groups with an incident have read each partition of this topic up to STOP_OFFSET.
TOPIC = "invoices"
PARTITIONS = 20
STOP_OFFSET = 100

pytestmark = pytest.mark.own_binary


@pytest.fixture(scope="module")
def shared_cluster(pytestconfig):
    with busy_cluster(pytestconfig) as started:
        yield started


@pytest.fixture
def cluster(shared_cluster):
    yield shared_cluster
    shared_cluster.end_users()


@pytest.fixture(params=["near", "far-twelve"])
def route(request):
    return request.param


@pytest.fixture
def group(cluster, route, name):
    """Only milepost takes the route."""
    started = LiveGroup(cluster.direct, cluster.new_user(route), name)
    yield started
    started.stop()


def read_10_of_30(group):
    group.write(10)
    group.consume()
    group.reach(10)
    group.stop()
    group.write(20)


def test_a_reset_and_its_undo_by_another_user(cluster, route, group):
    read_10_of_30(group)
    ran = group.run("reset", "25", "--topic", group.name, "--yes")
    skipped = said("SKIPS", (ran.ok() + ran.err).replace("unread ", ""))
    group.consume()
    group.reach(30)
    group.judge(skips=skipped)
    assert group.check.skipped() == list(range(10, 25))
    group.stop()

    # The other user has no log of operations, and so depends on the very end of the partition.
    meter = Meter(cluster, route)
    cluster.new_user(route).run("group", "undo", group.name, "--yes").ok()
    group.consume()
    group.judge(replays=group.numbers(range(25, 31)))
    meter.check_one_partition_was_fetched_once()


def test_a_live_skip_passes_one_record(group):
    group.blocked |= group.numbers([10])
    group.write(30)
    group.consume()
    group.reach(10)
    group.run("skip", "--topic", f"{group.name}:0", "--offset=10", "--yes").ok()
    group.judge(skips=group.numbers([10]))


@pytest.mark.parametrize("name", ["reset-5", "expired-5"])
def test_an_undo_from_the_middle_of_the_log_brings_back_the_unread_records(cluster, name):
    meter = Meter(cluster, "far")
    cluster.new_user("far").run("group", "undo", name, "--yes").ok()

    check = RecordCheck()
    settings = {"bootstrap.servers": cluster.direct.bootstrap, "group.id": name, "auto.offset.reset": "earliest"}
    with contextlib.closing(Consumer(settings)) as consumer, cluster.direct.connect() as connection:
        ends = [consumer.get_watermark_offsets(TopicPartition(TOPIC, index), PATIENCE_SECONDS)[1] for index in range(PARTITIONS)]
        check.wrote(index * PER_PARTITION + offset for index, end in enumerate(ends) for offset in range(STOP_OFFSET, end))

        def read_on():
            last_numbers = [index * PER_PARTITION + end for index, end in enumerate(ends)]
            for index, number in enumerate(last_numbers):
                assert wire.produce(connection, TOPIC, index, batches.batch([str(number).encode()]))[0] == wire.NO_ERROR
            check.wrote(last_numbers)
            consumer.subscribe([TOPIC])
            while not all(check.deliveries[number] for number in last_numbers):
                check.processed([int(consumer.poll(PATIENCE_SECONDS).value())])

        check.judge(read_on)
    meter.check_one_partition_was_fetched_once()


def test_a_reset_from_far_keeps_the_offsets_of_a_group_near_expiry(cluster):
    # Otherwise the age of the records would need consent.
    admin = AdminClient({"bootstrap.servers": cluster.direct.bootstrap})
    forever = ConfigEntry("retention.ms", "-1", incremental_operation=AlterConfigOpType.SET)
    [altered] = admin.incremental_alter_configs([ConfigResource("topic", TOPIC, incremental_configs=[forever])]).values()
    altered.result(PATIENCE_SECONDS)

    moved = cluster.new_user("far").run("group", "reset", "expiring-0", "5", "--topic", TOPIC, "--yes")
    assert "asked for a year's offset retention" in moved.ok(), moved
