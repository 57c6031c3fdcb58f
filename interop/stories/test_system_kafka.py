"""Kafka's own adapter passes the suite of all systems."""

import contextlib

from confluent_kafka import Consumer

from harness.patience import PATIENCE_SECONDS, wait_until
from harness.systems.conformance import MovableRig, conform


class KafkaRig(MovableRig):
    system = "kafka"
    is_polled = False

    def __init__(self, cli, bootstrap, name):
        self.cli, self.bootstrap, self.name, self.count = cli, bootstrap, name, 0
        self.parent = f"kafka://{bootstrap}"
        self.address, self.absent = f"{self.parent}/{name}", f"{self.parent}/absent"
        cli.run("topic", "create", name, "--partitions", "1").ok()

    def produce(self, count):
        self.cli.run("produce", self.name, stdin="".join(f"{self.count + number + 1}\n" for number in range(count))).ok()
        self.count += count

    @contextlib.contextmanager
    def member(self):
        settings = {"group.id": self.name, "auto.offset.reset": "earliest", "enable.auto.commit": False}
        with contextlib.closing(Consumer({"bootstrap.servers": self.bootstrap, **settings})) as consumer:
            consumer.subscribe([self.name])
            yield consumer

    def consume(self, count):
        with self.member() as consumer:
            records = consumer.consume(count, PATIENCE_SECONDS)
            consumer.commit(records[-1], asynchronous=False)
        return [int(record.value()) for record in records]

    @contextlib.contextmanager
    def reading(self):
        with self.member() as consumer:
            wait_until(lambda: consumer.poll(0.1))
            yield

    def unreachable(self, port):
        return f"kafka://127.0.0.1:{port}/{self.name}"

    def lag(self):
        return 6, "offsets"

    def target(self, record):
        return str(record - 1)

    def beyond_end(self):
        return "11"


def test_kafka_conforms(cli, own_server, name):
    cli.environment["MILEPOST_BOOTSTRAP"] = own_server.bootstrap
    conform(cli, KafkaRig(cli, own_server.bootstrap, name))
