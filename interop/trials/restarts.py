"""A rolling restart of three servers, while librdkafka consumers read many partitions from their start."""

import multiprocessing
import os
import time
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from functools import partial

from confluent_kafka import Consumer, TopicPartition

from faults.load import Client
from harness import batches, pairs, wire
from harness.patience import PATIENCE_SECONDS, wait_until
from trials.subject import MB, Commits, Subject, commit, scrape, show

TOPIC = "old"
OPEN_FILES = 1024
RECORD_BYTES = 4_000
COMMIT_PAUSE_SECONDS = 0.005
P99_RATIO_MAX = 3
SETTINGS = {"milepost.checkpoint.journal.bytes": 1 << 20}


class Reader:
    """A consumer of all partitions, which checks that it gets each record once and in order."""

    def __init__(self, bootstrap: str, partitions: int) -> None:
        # With a short queue, the consumer fetches only little more than it was asked for.
        queue = {"queued.max.messages.kbytes": 4_000, "fetch.queue.backoff.ms": 10}
        own = {"group.id": "reader", "enable.auto.commit": False, "auto.offset.reset": "error", "check.crcs": True, "log_level": 0}
        self.consumer = Consumer({"bootstrap.servers": bootstrap, **own, **queue})
        self.consumer.assign([TopicPartition(TOPIC, partition, 0) for partition in range(partitions)])
        self.positions = [0] * partitions

    def read_until(self, total: int) -> None:
        deadline = time.monotonic() + PATIENCE_SECONDS
        while (unread := total - sum(self.positions)) > 0:
            assert time.monotonic() < deadline, f"{unread} records do not arrive"
            for record in self.consumer.consume(min(unread, 500), 0.1):
                assert record.error() is None, record.error()
                assert record.offset() == int(record.value()[:8]) == self.positions[record.partition()]
                self.positions[record.partition()] += 1
                deadline = time.monotonic() + PATIENCE_SECONDS


def read_all(bootstrap: str, partitions: int, records: int) -> None:
    reader = Reader(bootstrap, partitions)
    reader.read_until(partitions * records)
    reader.consumer.close()


def fill(client: Client, partitions: int, records: int) -> int:
    """Writes records to each partition, one second apart. Returns the time of the first one, in seconds."""
    pairs.create_topic(client, TOPIC, partitions)
    producer = pairs.new_producer(client)
    first_second = int(time.time()) - records
    for offset in range(records):
        batch = batches.batch([b"%8d" % offset + os.urandom(RECORD_BYTES)], producer, offset, (first_second + offset) * 1000)
        client.timeout_seconds = PATIENCE_SECONDS
        client.insist(partial(pairs.produce_to_all, topic=TOPIC, partitions=partitions, batch=batch))
    assert client.insist(lambda line: wire.list_offsets(line, TOPIC, partitions - 1))[1] == records
    return first_second


def takeovers(subject: Subject) -> int:
    return sum(server.whole_log().count("took the journal over") for server in subject.servers)


def run(subject: Subject, partitions: int, megabytes: float, old_binary: str | None = None) -> None:
    ratios = restart_all(subject, partitions, megabytes, old_binary)
    assert max(ratios) <= P99_RATIO_MAX, f"a cold reading raises the p99 of commits by the factors {ratios}"


def restart_all(subject: Subject, partitions: int, megabytes: float, old_binary: str | None = None) -> list[float]:
    """Returns the p99 of commits beside a cold reading, divided by that beside a warm one, for each takeover by the tried program.

    With `old_binary`, the servers begin with that program, and each restart updates one of them.
    """
    binary = subject.servers[0].launch[0]
    for server in subject.servers:
        server.wrapper += ["prlimit", f"--nofile={OPEN_FILES}"]
        server.launch[0] = old_binary or binary
    subject.start()
    records = max(1, round(megabytes * MB / RECORD_BYTES / partitions))
    fill(subject.client(), partitions, records)
    commit(subject.client(), "measured", 0)
    wait_until(lambda: scrape(subject.owner())['milepost_task_backlog{task="checkpoint"}'] == 0, "the checkpoint did not end")
    takeovers_before = takeovers(subject)
    restarted: set[int] = set()
    ratios: list[float] = []

    # One consumer lives through all restarts. The measured ones run in another process, so that they cannot delay the commits here.
    lagging = Reader(subject.bootstrap, partitions)
    with ThreadPoolExecutor(1) as thread, ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as process:
        for restarts in range(1, len(subject.servers) + 1):
            owner = subject.owner()
            lagging_read = thread.submit(lagging.read_until, partitions * records * restarts // 4)
            assert owner.stop() == 0, owner.log_tail()
            commit(subject.client(), "measured", 0)

            figures: dict[str, float] = {"stopped_server": subject.servers.index(owner)}
            for cache in ("cold", "warm"):
                began = time.monotonic()
                with Commits(subject, COMMIT_PAUSE_SECONDS) as commits:
                    process.submit(read_all, subject.bootstrap, partitions, records).result()
                figures[f"{cache}_seconds"] = time.monotonic() - began
                figures |= {f"{cache}_{name}": value for name, value in commits.figures().items()}
            ratio = figures["cold_commit_p99_ms"] / figures["warm_commit_p99_ms"]
            show({**figures, "p99_ratio": ratio})
            if subject.owner().launch[0] == binary:
                ratios.append(ratio)

            lagging_read.result()
            owner.launch[0] = binary
            owner.join()
            restarted.add(subject.servers.index(owner))
            assert all(server.running() for server in subject.servers), "a server has exited"
            assert takeovers(subject) == takeovers_before + restarts, "a server has handed over by itself"
    lagging.read_until(partitions * records)
    lagging.consumer.close()
    assert len(restarted) == len(subject.servers), f"only the servers {sorted(restarted)} were replaced"
    return ratios
