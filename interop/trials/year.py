"""A year in an hour: everything comes and goes within a few "days", so every figure must level off. Two quiet topics keep all."""

import os
import time
from collections import deque

from faults.load import Client
from harness import batches, pairs, wire, wire_admin
from harness import wire_transactions as txn
from harness.patience import sleep_at_least
from trials.subject import MB, Subject, commit, folder_size, memory_mb, scrape, show

DAYS = 365
STEPS_PER_DAY = 10
# How long topics live.
WEEK_DAYS = 7
SHOWN_EVERY_DAYS = 15
# For 15 minutes after a start, nothing expires by age. So one process lives for most of the year, and its memory can show a leak.
KILL_DAYS = (15, 30, 345, 360)
PARTITIONS = 8
BULK_BYTES = 20_000
KEYS = 200
QUIET_TOPICS = ("audit", "orders")
QUIET_PARTITIONS = 10
# This many of the last steps are read again after each kill. Nothing of them has expired by then.
CHECKED_STEPS = 10

MINUTE_MS = 60_000
SETTINGS = {
    **dict.fromkeys(["log.segment.bytes", "offsets.topic.segment.bytes", "transaction.state.log.segment.bytes"], 1 << 20),
    **dict.fromkeys(["log.retention.ms", "log.roll.ms", "log.cleaner.delete.retention.ms"], MINUTE_MS),
    **dict.fromkeys(["producer.id.expiration.ms", "transactional.id.expiration.ms"], MINUTE_MS),
    **dict.fromkeys(["log.retention.check.interval.ms", "offsets.retention.check.interval.ms", "log.cleaner.backoff.ms"], 2_000),
    **dict.fromkeys(["offsets.topic.num.partitions", "transaction.state.log.num.partitions"], 2),
    "transaction.remove.expired.transaction.cleanup.interval.ms": 2_000,
    "offsets.retention.minutes": 1,
    "milepost.history.sample.interval.ms": 2_000,
    # The retention of the history cannot be shorter than days.
    "milepost.history.max.bytes": 1 << 20,
    "log.retention.bytes": 4 << 20,
    "milepost.checkpoint.journal.bytes": 1 << 20,
    "milepost.store.cache.bytes": 16 << 20,
    "milepost.store.garbage.ms": 10 * MINUTE_MS,
}


class Life:
    """What clients do. Each step has a new producer, a new transactional id and a new group."""

    def __init__(self, client: Client) -> None:
        self.client = client
        self.steps = 0
        self.bulk = b""
        # The size of the large batches since the last start of the servers.
        self.produced_bytes = 0
        # The values in each quiet partition, by their offsets.
        self.quiet: dict[tuple[str, int], dict[int, bytes]] = {}
        # The last steps, each with the offset of its record.
        self.recent: deque[tuple[int, int]] = deque(maxlen=CHECKED_STEPS)
        for topic, partitions in [("events", PARTITIONS), ("ledger", 1), ("state", 1)]:
            pairs.create_topic(client, topic, partitions)
        client.insist(lambda line: wire_admin.change_topic(line, "state", ("cleanup.policy", wire_admin.SET, "compact")))
        keep = [(name, wire_admin.SET, "-1") for name in ("retention.ms", "retention.bytes")]
        keep.append(("segment.ms", wire_admin.SET, str(24 * 60 * MINUTE_MS)))
        for topic in QUIET_TOPICS:
            pairs.create_topic(client, topic, QUIET_PARTITIONS)
            client.insist(lambda line, topic=topic: wire_admin.change_topic(line, topic, *keep))
        client.insist(lambda line: txn.find_coordinator(line, "first") or wire.NO_ERROR)

    def begin_day(self, day: int) -> None:
        self.bulk = batches.batch([os.urandom(BULK_BYTES)])
        pairs.create_topic(self.client, f"day-{day}", 3)
        self.client.insist(lambda line: pairs.produce_to_all(line, f"day-{day}", 3, self.bulk))
        self.produced_bytes += 3 * len(self.bulk)
        old = f"day-{day - WEEK_DAYS}"
        self.client.insist(lambda line: wire_admin.delete_topic(line, old), accepted=[wire.UNKNOWN_TOPIC_OR_PARTITION])

    def step(self) -> None:
        self.steps += 1
        insist, value = self.client.insist, b"%d" % self.steps
        insist(lambda line: pairs.produce_to_all(line, "events", PARTITIONS, self.bulk))
        own = batches.batch([value], pairs.new_producer(self.client), 0)
        _, offsets = insist(lambda line: pairs.produce_to_all(line, "events", PARTITIONS, own))
        keyed = batches.batch([value * 500], keys=[b"%d" % (self.steps % KEYS)])
        insist(lambda line: wire.produce(line, "state", 0, keyed))
        self.produced_bytes += PARTITIONS * len(self.bulk) + len(keyed)
        partition = self.steps % QUIET_PARTITIONS
        for topic in QUIET_TOPICS:
            offset = insist(lambda line, topic=topic: wire.produce(line, topic, partition, batches.batch([value])))[1]
            self.quiet.setdefault((topic, partition), {})[offset] = value

        _, producer = insist(lambda line: txn.ask(line, txn.init(f"transaction-{self.steps}"))[0])
        ending = txn.end(producer, "abort" if self.steps % 5 == 0 else "commit", 3)
        for request in [txn.add_partition(producer, "ledger"), txn.produce(producer, "ledger", value, 9), ending]:
            insist(lambda line, request=request: txn.ask(line, request)[0])
        commit(self.client, f"group-{self.steps}", self.steps)
        self.recent.append((self.steps, offsets[0]))

    def check(self) -> None:
        for (topic, partition), values in self.quiet.items():
            kept = pairs.read_values(self.client, topic, partition, 0, max(values) + 1)
            assert all(kept[offset] == value for offset, value in values.items()), f"{topic}-{partition} has other records"
        for step, offset in self.recent:
            assert pairs.read_values(self.client, "events", 0, offset, offset + 1) == [b"%d" % step]
            _, found = self.client.insist(lambda line, step=step: wire.fetch_offsets(line, f"group-{step}", None)[::-1])
            assert found == {("positions", 0): (step, "")}, f"group-{step} has {found}"


def figures(subject: Subject, produced_bytes: int) -> dict[str, float]:
    owner = subject.owner()
    metrics = scrape(owner)
    files, disk_bytes = folder_size(owner.data)
    found = {
        "memory_mb": memory_mb(owner),
        "state_mb": sum(value for name, value in metrics.items() if name.startswith("milepost_memory_state_bytes")) / MB,
        "descriptors": len(os.listdir(f"/proc/{owner.process.pid}/fd")),
        "files": files,
        "disk_mb": disk_bytes / MB,
        "checkpoint_kb": metrics["milepost_checkpoint_size_bytes"] / 1000,
        "copy_start_seconds": subject.start_copy(),
        "stalled_tasks": sum(value for name, value in metrics.items() if name.startswith("milepost_task_stalled")),
    }
    if subject.database:
        objects, store_bytes = subject.store_size()
        standby = next(server for server in subject.servers if server is not owner)
        found |= {"objects": objects, "store_mb": store_bytes / MB, "standby_memory_mb": memory_mb(standby)}
        found |= {f"{name}_mb": metrics[f"milepost_store_{name}_bytes"] / MB for name in ("live", "stored")}
        found["copied_per_byte"] = metrics["milepost_store_copied_bytes_total"] / produced_bytes
    return found


def run(subject: Subject, minutes: float) -> None:
    subject.start()
    life, began = Life(subject.client()), time.monotonic()
    for day in range(1, DAYS + 1):
        life.begin_day(day)
        for _ in range(STEPS_PER_DAY):
            life.step()
            sleep_at_least(began + life.steps * minutes * 60 / (DAYS * STEPS_PER_DAY) - time.monotonic(), "the year keeps its pace")
        if day % SHOWN_EVERY_DAYS == 0:
            found = {"day": day, "minute": (time.monotonic() - began) / 60, **figures(subject, life.produced_bytes)}
            if day in KILL_DAYS:
                found["start_seconds"] = subject.restart_cold()
                life.produced_bytes = 0
                life.check()
            show(found)
    life.check()
