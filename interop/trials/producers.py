"""The latency of a librdkafka producer that spreads few records over many partitions, at the write interval of object storage."""

import statistics
import time

from confluent_kafka import Producer

from harness import pairs
from harness.patience import PATIENCE_SECONDS, sleep_at_least
from trials.subject import Subject, scrape, show

RECORDS_PER_SECOND = 300
SECONDS = 10
IDEMPOTENT: dict[str, int] = {"enable.idempotence": True}
# Each case has the write interval of the server, the number of partitions, and the settings of the producer.
CASES: list[tuple[int, int, dict[str, int]]] = [
    (50, 200, {}),
    (50, 200, {"max.in.flight": 5}),
    (50, 200, IDEMPOTENT),
    (50, 200, {**IDEMPOTENT, "linger.ms": 500}),
    (50, 20, IDEMPOTENT),
    (50, 4, IDEMPOTENT),
    (10, 200, IDEMPOTENT),
    (0, 200, IDEMPOTENT),
]


def produce_requests(subject: Subject) -> float:
    return scrape(subject.owner())['milepost_request_duration_seconds_count{api="Produce"}']


def measure(subject: Subject, partitions: int, settings: dict[str, int]) -> dict[str, float]:
    topic = f"spread-{partitions}"
    pairs.create_topic(subject.client(), topic, partitions)
    producer = Producer({"bootstrap.servers": subject.bootstrap, **settings})
    producer.produce(topic, b"first")
    assert producer.flush(PATIENCE_SECONDS) == 0

    delivered = []
    requests_before = produce_requests(subject)
    began = time.monotonic()
    for number in range(RECORDS_PER_SECOND * SECONDS):
        producer.produce(topic, b"x" * 100, partition=number % partitions, on_delivery=lambda _, record: delivered.append(record))
        producer.poll(0)
        sleep_at_least(began + number / RECORDS_PER_SECOND - time.monotonic(), "the producer keeps its rate")
    assert producer.flush(PATIENCE_SECONDS) == 0
    assert not any(record.error() for record in delivered)

    rate = (produce_requests(subject) - requests_before) / (time.monotonic() - began)
    percentiles = statistics.quantiles([record.latency() * 1000 for record in delivered], n=100)
    return {"p50_ms": percentiles[49], "p99_ms": percentiles[98], "requests_per_second": rate}


def run(subject: Subject) -> None:
    for interval_ms, partitions, settings in CASES:
        subject.servers[0].settings["milepost.store.write.interval.ms"] = interval_ms
        subject.start()
        show({"interval_ms": interval_ms, "partitions": partitions, **settings, **measure(subject, partitions, settings)})
        assert subject.servers[0].stop() == 0
