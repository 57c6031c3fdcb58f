"""Applications that work for a while on a real Kafka, and then each get into one kind of trouble."""

import dataclasses
import os
import struct
import threading
import time
from collections.abc import Callable
from typing import Any

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

from harness import wire
from harness.patience import PATIENCE_SECONDS, sleep_at_least

ALTER_CLIENT_QUOTAS = 49
TICK_SECONDS = 0.2


def limit_reads(connection: wire.Connection, names: dict[str, str | None], bytes_per_second: float) -> None:
    """`names` has the `user`, the `client-id` or both. `None` stands for the default."""
    entity = wire.array([wire.text(kind) + wire.text(name) for kind, name in names.items()])
    change = wire.array([wire.text("consumer_byte_rate") + struct.pack(">d", bytes_per_second) + wire.i8(0)])
    reader = connection.ask(ALTER_CLIENT_QUOTAS, 0, wire.array([entity + change]) + wire.i8(0))
    reader.i32()
    assert (reader.i32(), reader.i16()) == (1, wire.NO_ERROR)


@dataclasses.dataclass
class Load:
    """The records per second for each partition of a topic."""

    topic: str
    rates: list[int]
    size: int = 20


class Crash(Exception):
    """Ends a member, which then starts again."""


class Retry(Exception):
    """Makes a member go back to the record, as Spring's error handler does."""


class Stage:
    """Producers and consumers on threads. `trouble` is set when the incidents begin."""

    def __init__(self, bootstrap: str) -> None:
        self.bootstrap = bootstrap
        self.trouble = threading.Event()
        self.ended = threading.Event()
        self.loads: dict[str, Load] = {}
        self.threads: list[threading.Thread] = []
        self.producer: Any = Producer({"bootstrap.servers": bootstrap, "log_level": 0})

    def spawn(self, work: Callable[[], None]) -> None:
        self.threads.append(threading.Thread(target=work, daemon=True))
        self.threads[-1].start()

    def add_load(self, connection: wire.Connection, topic: str, rates: list[int], size: int = 20) -> None:
        wire.create_topic(connection, topic, len(rates))
        self.loads[topic] = Load(topic, rates, size)

    def produce(self) -> None:
        second = time.monotonic()
        while sleep_at_least(second - time.monotonic(), "the rates are per second", unless=self.ended):
            second += 1
            for load in list(self.loads.values()):
                for partition, rate in enumerate(load.rates):
                    for _ in range(rate):
                        self.producer.produce(load.topic, os.urandom(load.size), partition=partition)
            self.producer.flush(PATIENCE_SECONDS)

    def member(
        self,
        group: str,
        topics: list[str],
        in_trouble: Callable[[Any], object] = lambda _: None,
        settings: dict[str, Any] | None = None,
        ends_in_trouble: bool = False,
        on_error: Callable[[str], object] = lambda _: None,
    ) -> None:
        """Starts a consumer. Once the trouble has begun, it calls `in_trouble` for each record."""
        common = {"bootstrap.servers": self.bootstrap, "group.id": group, "auto.offset.reset": "earliest", "log_level": 0}
        commits = {"enable.auto.offset.store": False, "auto.commit.interval.ms": 2000}

        def is_over() -> bool:
            return self.ended.is_set() or (ends_in_trouble and self.trouble.is_set())

        def live(consumer: Any) -> None:
            while not is_over():
                record = consumer.poll(TICK_SECONDS)
                if record is None:
                    continue
                if record.error():
                    on_error(record.error().name())
                    continue
                try:
                    if self.trouble.is_set():
                        in_trouble(record)
                    consumer.store_offsets(record)
                except Retry:
                    consumer.seek(TopicPartition(record.topic(), record.partition(), record.offset()))
                    sleep_at_least(1, "the application backs off before a retry", unless=self.ended)
                except KafkaException:
                    # The member has lost the partition, and its next owner gets the record again.
                    continue

        def run() -> None:
            while not is_over():
                consumer = Consumer({**common, **commits, "client.id": group, **(settings or {})})
                consumer.subscribe(topics)
                try:
                    live(consumer)
                except Crash:
                    sleep_at_least(3, "a crashed application takes time to end", unless=self.ended)
                consumer.close()
                sleep_at_least(5, "a supervisor backs off before a restart", unless=self.ended)

        self.spawn(run)

    def end(self) -> None:
        self.ended.set()
        for thread in self.threads:
            thread.join(PATIENCE_SECONDS)
