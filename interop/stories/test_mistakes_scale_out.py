"""The manual's repair of mistake 9 gets every record when a second member takes some of the partitions."""

import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness import batches, wire
from harness.patience import wait_until
from mistakes import consumers

PARTITIONS = range(4)
RECORDS = 10
PROTOCOLS = {
    "cooperative": {"partition.assignment.strategy": "cooperative-sticky", "heartbeat.interval.ms": 100},
    "kip-848": {"group.protocol": "consumer"},
}
SETTINGS = {
    "group.initial.rebalance.delay.ms": "0",
    "group.consumer.min.heartbeat.interval.ms": "100",
    "group.consumer.heartbeat.interval.ms": "100",
}


def clear_all(_consumer, buffer, _revoked):
    buffer.clear()


@pytest.mark.parametrize("protocol", PROTOCOLS)
@pytest.mark.parametrize(("on_revoke", "loses"), [(consumers.drop, False), (clear_all, True)], ids=["repair", "clear-all"])
def test_a_scale_out_with_buffered_records(new_server, protocol, on_revoke, loses):
    server = new_server(settings=dict(SETTINGS)).start()

    def write(count):
        with server.connect() as connection:
            for partition in PARTITIONS:
                assert wire.produce(connection, "orders", partition, batches.batch([b"order"] * count))[0] == wire.NO_ERROR

    with server.connect() as connection:
        wire.create_topic(connection, "orders", len(PARTITIONS))
    write(RECORDS)
    processed, has_revoked, stop = set(), threading.Event(), threading.Event()

    def work(partition, offset):
        processed.add((partition, offset))
        # The buffer must still be full when the second member arrives.
        if not has_revoked.is_set():
            time.sleep(1)

    def revoke(*arguments):
        on_revoke(*arguments)
        has_revoked.set()

    test = consumers.Test({"bootstrap.servers": server.bootstrap, **PROTOCOLS[protocol]}, work, stop.is_set)
    with ThreadPoolExecutor(2) as pool:
        members = [pool.submit(consumers.buffered, test, revoke)]
        try:
            wait_until(lambda: processed)
            members.append(pool.submit(consumers.buffered, test, revoke))
            wait_until(has_revoked.is_set)
            write(1)
            last_records = {(partition, RECORDS) for partition in PARTITIONS}
            wait_until(lambda: last_records <= processed or any(member.done() for member in members))
        finally:
            stop.set()
    for member in members:
        member.result()

    lost = {(partition, offset) for partition in PARTITIONS for offset in range(RECORDS + 1)} - processed
    assert bool(lost) == loses, lost
