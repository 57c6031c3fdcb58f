"""A quiet topic keeps everything, beside a busy one that keeps little. The store must follow what they keep."""

import os
from functools import partial

from harness import batches, pairs, wire_admin
from harness.failovers import query
from harness.patience import wait_until
from trials.subject import MB, Subject, scrape, show

PARTITIONS = 4
SPARE_BYTES = 16 << 20
SETTINGS = {
    **dict.fromkeys(["log.segment.bytes", "log.retention.bytes", "milepost.checkpoint.journal.bytes"], 1 << 20),
    "log.retention.check.interval.ms": 200,
    "milepost.store.cache.bytes": 4 << 20,
}


def parts_bytes(subject: Subject) -> int:
    assert subject.database, "this trial needs PostgreSQL"
    return int(query(subject.database, "select sum(octet_length(content)) from milepost_objects where key like 'segment/%'"))


def has_shrunk(subject: Subject) -> bool:
    metrics = scrape(subject.owner())
    stored_bytes = parts_bytes(subject)
    if metrics.get("milepost_store_stored_bytes") != stored_bytes:
        return False
    return stored_bytes <= 2 * metrics["milepost_store_live_bytes"] + SPARE_BYTES


def run(subject: Subject, megabytes: int, old_binary: str | None = None) -> None:
    """With `old_binary`, that program fills the store, stays a standby during the collection, and reads the result."""
    first, second = subject.servers
    first.launch[0] = old_binary or first.launch[0]
    subject.start()
    client = subject.client()
    for topic in ("busy", "quiet"):
        pairs.create_topic(client, topic, PARTITIONS)
    client.insist(lambda line: wire_admin.change_topic(line, "quiet", ("retention.bytes", wire_admin.SET, "-1")))
    producer = pairs.new_producer(client)
    bulk = batches.batch([os.urandom(int(MB) // PARTITIONS)])
    values = [b"%200d" % number for number in range(megabytes)]
    for sequence, value in enumerate(values):
        for topic, batch in [("busy", bulk), ("quiet", batches.batch([value], producer, sequence))]:
            client.insist(partial(pairs.produce_to_all, topic=topic, partitions=PARTITIONS, batch=batch))
    show({"produced_mb": megabytes, "parts_mb": parts_bytes(subject) / MB})

    assert first.stop() == 0, first.log_tail()
    first.join()
    wait_until(lambda: has_shrunk(subject), "the store does not shrink", pause_seconds=1)
    show({"parts_mb": parts_bytes(subject) / MB, "live_mb": scrape(subject.owner())["milepost_store_live_bytes"] / MB})

    second.kill()
    for partition in range(PARTITIONS):
        assert pairs.read_values(client, "quiet", partition, 0, len(values)) == values
