"""MirrorMaker 2, and numbered records for it. The number is a header, which fingerprints leave out, so records can be equal."""

import contextlib
import dataclasses
import pathlib
import subprocess
import time
from collections.abc import Iterable, Iterator

from confluent_kafka import Consumer, Producer, TopicPartition

from harness import wire
from harness.asked import BESIDE
from harness.patience import PATIENCE_SECONDS
from harness.server import Server
from harness.systems import install

BEGIN_MS = int(time.time() * 1000) - 3_600_000


@dataclasses.dataclass(frozen=True)
class Record:
    """By default, its number is also its key, its value, and its time after `BEGIN_MS`."""

    number: int
    after_ms: int | None = None
    key: str | None = None
    value: str | None = None


def write(server: Server, topic: str, records: Iterable[Record], producer: Producer | None = None) -> list[int]:
    if producer is None:
        producer = Producer({"bootstrap.servers": server.bootstrap, **BESIDE})
    numbers, errors = [], []
    for one in records:
        numbers.append(one.number)
        producer.produce(
            topic,
            one.value or str(one.number),
            one.key or str(one.number),
            partition=0,
            timestamp=BEGIN_MS + (one.number if one.after_ms is None else one.after_ms),
            headers={"number": str(one.number)},
            on_delivery=lambda error, _: errors.append(error),
        )
    producer.flush(PATIENCE_SECONDS)
    assert errors == [None] * len(numbers)
    return numbers


def read(server: Server, group: str, topic: str, last: int) -> list[int]:
    """Reads from the group's position up to the record `last`, and commits."""
    settings = {"group.id": group, "enable.auto.commit": False, "auto.offset.reset": "earliest", "fetch.wait.max.ms": 20}
    numbers: list[int] = []
    with server.connect() as connection:
        # A new Kafka broker has no coordinator yet, which a consumer without membership reports as an error.
        wire.find_coordinator(connection, group)
    with contextlib.closing(Consumer({"bootstrap.servers": server.bootstrap, **settings, **BESIDE})) as consumer:
        consumer.assign([TopicPartition(topic, 0)])
        while numbers[-1:] != [last]:
            record = consumer.poll(PATIENCE_SECONDS)
            assert record is not None, (topic, numbers[-5:])
            assert record.error() is None, record.error()
            numbers.append(int(dict(record.headers() or [])["number"] or b""))
        consumer.commit(asynchronous=False)
    return numbers


@contextlib.contextmanager
def run_mirror_maker(folder: pathlib.Path, lines: list[str]) -> Iterator[None]:
    """Runs it with these lines of settings, and kills it at the end. Its log is `mirror.log` in the folder."""
    settings = folder / "mirror.properties"
    settings.write_text("\n".join(lines))
    command = [*install.JAVA, "-Xmx512m", "-cp", install.class_path("mirror"), "org.apache.kafka.connect.mirror.MirrorMaker", str(settings)]
    with open(folder / "mirror.log", "ab") as log, subprocess.Popen(command, stdout=log, stderr=log) as process:
        try:
            yield
        finally:
            process.kill()
