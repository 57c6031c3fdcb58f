"""A producer, a group consumer and a transactional copy of librdkafka.

harness/steady.py describes the arguments and the output.
"""

import os
import sys
import threading
import time
import traceback
from collections.abc import Callable

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    KafkaError,
    KafkaException,
    Message,
    Producer,
    TopicPartition,
)

PAUSE_SECONDS = 0.05
SETTINGS = dict(setting.split("=") for setting in sys.argv[1:-2])
# Otherwise send_offsets_to_transaction can hang for ever after a failover (librdkafka#5511).
TRANSACTION_SETTINGS = {**SETTINGS, "metadata.recovery.strategy": "none"}


def say(event: str, detail: object) -> None:
    os.write(sys.stdout.fileno(), f"{event} {detail}\n".encode())


def value(message: Message) -> str:
    return (message.value() or b"").decode()


def produce(bootstrap: str, topic: str) -> None:
    def report(error: KafkaError | None, message: Message) -> None:
        if error:
            say("failed", error)
        else:
            say("produced", value(message))

    producer = Producer({"bootstrap.servers": bootstrap, **SETTINGS})
    while True:
        producer.produce(topic, str(time.time_ns() // 1_000_000), on_delivery=report)
        time.sleep(PAUSE_SECONDS)
        producer.poll(0)


def subscribed(bootstrap: str, topic: str, group: str, settings: dict[str, str]) -> Consumer:
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": group, "auto.offset.reset": "earliest", **SETTINGS, **settings})
    consumer.subscribe([topic], on_revoke=lambda _, partitions: say("revoked", partitions))
    return consumer


def poll(consumer: Consumer) -> list[str]:
    values = []
    for message in consumer.consume(1000, PAUSE_SECONDS):
        if message.error():
            print(message.error(), file=sys.stderr)
        else:
            values.append(value(message))
    return values


def consume(bootstrap: str, topic: str) -> None:
    consumer = subscribed(bootstrap, topic, topic, {})
    while True:
        for one in poll(consumer):
            say("consumed", one)


def insist(call: Callable[[], object]) -> None:
    """Repeats a call for as long as librdkafka asks for that."""
    while True:
        try:
            call()
        except KafkaException as error:
            if not error.args[0].retriable():
                raise
        else:
            return


class Copy:
    """Copies a topic exactly once."""

    def __init__(self, bootstrap: str, topic: str) -> None:
        self.target = f"{topic}-copy"
        self.consumer = subscribed(bootstrap, topic, self.target, {"enable.auto.commit": "false"})
        self.producer = Producer({"bootstrap.servers": bootstrap, "transactional.id": self.target, **TRANSACTION_SETTINGS})
        insist(self.producer.init_transactions)

    def transact(self, values: list[str]) -> None:
        producer = self.producer
        producer.begin_transaction()
        for one in values:
            producer.produce(self.target, one)
        positions, group = self.consumer.position(self.consumer.assignment()), self.consumer.consumer_group_metadata()
        insist(lambda: producer.send_offsets_to_transaction(positions, group))
        insist(producer.commit_transaction)

    def rewind(self) -> None:
        def once() -> None:
            for one in self.consumer.committed(self.consumer.assignment()):
                self.consumer.seek(TopicPartition(one.topic, one.partition, one.offset if one.offset >= 0 else OFFSET_BEGINNING))

        insist(once)

    def run(self) -> None:
        while True:
            if not (values := poll(self.consumer)):
                continue
            try:
                self.transact(values)
            except KafkaException as error:
                if not error.args[0].txn_requires_abort():
                    raise
                say("aborted", error)
                insist(self.producer.abort_transaction)
                self.rewind()
            else:
                for one in values:
                    say("copied", one)


def end_program(failure: threading.ExceptHookArgs) -> None:
    traceback.print_exception(failure.exc_value)
    os._exit(1)


def main() -> None:
    threading.excepthook = end_program
    for work in (produce, consume, lambda bootstrap, topic: Copy(bootstrap, topic).run()):
        threading.Thread(target=work, args=sys.argv[-2:]).start()


if __name__ == "__main__":
    main()
