"""Compressed batches without a largest timestamp in their header, as sarama wrote them until 2025, and unreadable batches."""

import time

import pytest

from harness import batches, wire, wire_admin
from harness.patience import sleep_at_least, wait_until

UNKNOWN_SERVER_ERROR, INVALID_TIMESTAMP, INVALID_RECORD = -1, 32, 87
EARLIEST, LARGEST_TIMESTAMP = -2, -3
MINUTE_MS = 60_000


def now_ms():
    return int(time.time() * 1000)


def test_searches_by_time_find_the_records(server, name):
    then = now_ms() - MINUTE_MS
    with server.connect() as connection:
        assert wire.create_topic(connection, name) == wire.NO_ERROR
        for minute in range(2):
            batch = batches.gzipped([b"a", b"b", b"c"], timestamp=then + minute * MINUTE_MS)
            assert wire.produce(connection, name, 0, batch) == (wire.NO_ERROR, 3 * minute)
        found = [wire_admin.list_offset(connection, name, 0, at)[:3] for at in (then, then + 1, LARGEST_TIMESTAMP)]
    assert found == [(0, then, 0), (0, then + MINUTE_MS, 3), (0, then + MINUTE_MS, 3)]


def test_the_records_are_kept_for_their_time(new_server, against_kafka, name):
    settings = {"log.retention.check.interval.ms": "100"}
    if against_kafka:
        settings["log.initial.task.delay.ms"] = "100"
    server = new_server(settings=settings)
    server.start()
    old, new = f"{name}-old", f"{name}-new"
    with server.connect() as connection:
        for topic in (old, new):
            assert wire.create_topic(connection, topic) == wire.NO_ERROR
            assert wire_admin.change_topic(connection, topic, ("retention.ms", wire_admin.SET, "500")) == wire.NO_ERROR
        # Ten minutes from now on the clock of a machine that runs fast.
        young = batches.gzipped([b"young"], timestamp=now_ms() + 10 * MINUTE_MS)
        assert wire.produce(connection, new, 0, young) == (wire.NO_ERROR, 0)
        aged = batches.batch([b"aged"], timestamp=now_ms() - MINUTE_MS)
        assert wire.produce(connection, old, 0, aged) == (wire.NO_ERROR, 0)
        # Both segments are past half a second when the old one has gone.
        wait_until(lambda: wire_admin.list_offset(connection, old, 0, EARLIEST)[2] > 0, "the old records stay")
        sleep_at_least(1, "retention gets time to delete the young record, which must stay")
        assert wire_admin.list_offset(connection, new, 0, EARLIEST)[2] == 0
    server.end()


def cut(batch):
    covered = batch[21:-12]
    return batches.sealed(covered)


def one_record_too_many(batch):
    covered = bytearray(batch[21:])
    covered[5] += 1
    covered[39] += 1
    return batches.sealed(bytes(covered))


@pytest.mark.parametrize(
    ("spoil", "error"),
    [(cut, UNKNOWN_SERVER_ERROR), (one_record_too_many, INVALID_RECORD)],
    ids=["cut", "one-record-too-many"],
)
def test_a_batch_that_no_consumer_could_read_is_refused(server, name, spoil, error):
    good = batches.gzipped([b"a", b"b"], largest_timestamp=now_ms())
    with server.connect() as connection:
        assert wire.create_topic(connection, name) == wire.NO_ERROR
        assert wire.produce(connection, name, 0, spoil(good))[0] == error
        assert wire.produce(connection, name, 0, good) == (wire.NO_ERROR, 0)


def test_a_timestamp_that_the_header_hides_is_out_of_range_too(server, name):
    late = batches.gzipped([b"late"], timestamp=now_ms() + 30 * 24 * 60 * MINUTE_MS)
    with server.connect() as connection:
        assert wire.create_topic(connection, name) == wire.NO_ERROR
        assert wire.produce(connection, name, 0, late)[0] == INVALID_TIMESTAMP
