"""Bills the orders of each partition in parallel, and commits only up to the first unfinished order."""

import json
import logging
import os
import signal
import threading
import time
from collections import deque
from concurrent.futures import Future, ThreadPoolExecutor
from urllib.request import urlopen

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, TopicPartition

TOPIC = "orders"
WORKERS = 8  # For each partition.
PENDING_MAX = 100  # How far a partition may run ahead of its first unfinished order.
RETRY_SECONDS = 0.5


def bill(order: Message) -> None:
    """Stands for your own work, and reports it to the test server. A rebalance waits for it, so give it a timeout."""
    time.sleep(0.08)
    report = {"group": "billing", "topic": order.topic(), "partition": order.partition(), "offset": order.offset()}
    urlopen(os.environ["MILEPOST_CONTROL"] + "/processed", json.dumps(report).encode(), timeout=30).close()


class Partition:
    """The work on one assigned partition. Only `bill_until_done` runs outside the thread that polls."""

    def __init__(self, consumer: Consumer, number: int) -> None:
        self.consumer = consumer
        self.topic_partition = TopicPartition(TOPIC, number)
        self.workers = ThreadPoolExecutor(WORKERS)
        self.stopping = threading.Event()
        self.is_paused = False
        self.waiting: deque[Message] = deque()
        # Offsets have gaps, so the order of arrival decides which order is next.
        self.pending: deque[tuple[Message, Future[bool]]] = deque()

    def start_waiting(self) -> None:
        while self.waiting and len(self.pending) < PENDING_MAX:
            order = self.waiting.popleft()
            self.pending.append((order, self.workers.submit(self.bill_until_done, order)))

    def bill_until_done(self, order: Message) -> bool:
        while not self.stopping.is_set():
            try:
                bill(order)
                return True
            except Exception:
                logging.exception("order %s of partition %s failed", order.offset(), order.partition())
                self.stopping.wait(RETRY_SECONDS)
        return False

    def store_finished(self) -> None:
        """The client commits the stored offset: periodically, after a revocation, and when it closes."""
        while self.pending:
            order, billed = self.pending[0]
            if not (billed.done() and billed.result()):
                break
            self.consumer.store_offsets(order)
            self.pending.popleft()

    def pause_or_resume(self) -> None:
        has_enough = len(self.waiting) >= PENDING_MAX
        if has_enough and not self.is_paused:
            self.consumer.pause([self.topic_partition])
        elif self.is_paused and not has_enough:
            self.consumer.resume([self.topic_partition])
        self.is_paused = has_enough


partitions: dict[int | None, Partition] = {}


def on_assign(consumer: Consumer, assigned: list[TopicPartition]) -> None:
    for topic_partition in assigned:
        partitions[topic_partition.partition] = Partition(consumer, topic_partition.partition)


def stop_work(consumer: Consumer, gone: list[TopicPartition]) -> list[Partition]:
    """Waits for the running orders, and leaves the others to the next owner."""
    stopped = [partitions.pop(topic_partition.partition) for topic_partition in gone]
    for partition in stopped:
        partition.stopping.set()
    for partition in stopped:
        partition.workers.shutdown()
    # The client would otherwise keep a partition paused when it gets the partition back.
    consumer.resume(gone)
    return stopped


def on_revoke(consumer: Consumer, revoked: list[TopicPartition]) -> None:
    for partition in stop_work(consumer, revoked):
        partition.store_finished()


def on_lost(consumer: Consumer, lost: list[TopicPartition]) -> None:
    # Another member may own these partitions already, so their offsets are not stored.
    stop_work(consumer, lost)


def on_commit(error: KafkaError | None, offsets: list[TopicPartition]) -> None:
    """The client itself logs no refused commit."""
    errors = [error, *(topic_partition.error for topic_partition in offsets)]
    # `_NO_OFFSET` only says that there was nothing to commit.
    refusals = [refusal for refusal in errors if refusal and refusal.code() != KafkaError._NO_OFFSET]
    if refusals:
        logging.error("not committed: %s", refusals[0])


def receive(message: Message) -> None:
    error = message.error()
    if error is None:
        partitions[message.partition()].waiting.append(message)
    elif error.code() == KafkaError._FATAL:  # `fatal()` is false for a polled error.
        raise KafkaException(error)
    else:
        logging.warning("not fetched: %s", error)


def main() -> None:
    stopping = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stopping.set())
    consumer = Consumer({
        "bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"], "group.id": "billing",
        "auto.offset.reset": "earliest", "enable.auto.offset.store": False, "on_commit": on_commit,
        # The client fetches only when its queue is empty, so that a pause has no fetch to discard.
        "queued.min.messages": 1, "fetch.queue.backoff.ms": 100,
        # These short times only make a sweep quick. Remove them in production.
        "max.poll.interval.ms": 6000, "session.timeout.ms": 6000, "heartbeat.interval.ms": 100, "auto.commit.interval.ms": 200,
    })
    consumer.subscribe([TOPIC], on_assign=on_assign, on_revoke=on_revoke, on_lost=on_lost)
    try:
        while not stopping.is_set():
            # A pause discards what the client has queued, and that would be downloaded again. So take all of it first.
            message = consumer.poll(0.1)
            while message is not None:
                receive(message)
                message = consumer.poll(0)
            for partition in partitions.values():
                partition.store_finished()
                partition.start_waiting()
                partition.pause_or_resume()
    finally:
        # After a fatal error, closing may revoke nothing, and a retrying worker would keep the process alive.
        for partition in partitions.values():
            partition.stopping.set()
        # Closing revokes all partitions, and makes the final commit.
        consumer.close()


if __name__ == "__main__":
    main()
