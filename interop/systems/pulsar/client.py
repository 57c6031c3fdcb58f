"""A real Pulsar client. It answers each line of JSON on its input with one line.

It runs in a virtual environment of its own, because the library is large. The arguments are the URL and a token.
"""

import datetime
import json
import sys
from typing import Any

import pulsar

TIMEOUT_MS = 120_000


class Client:
    def __init__(self, url: str, token: str) -> None:
        self.client = pulsar.Client(
            url,
            authentication=pulsar.AuthenticationToken(token),
            operation_timeout_seconds=TIMEOUT_MS // 1000,
            logger=pulsar.FileLogger(pulsar.LoggerLevel.Error, "/dev/stderr"),
        )
        self.consumer: Any = None

    def produce(self, topic: str, numbers: list[int], batch: int = 1) -> list[str]:
        """Returns the place of each message. With batches, it returns nothing."""
        producer = self.client.create_producer(
            topic, batching_enabled=batch > 1, batching_max_messages=max(batch, 2), batching_max_publish_delay_ms=TIMEOUT_MS
        )
        places = []
        for number in numbers:
            if batch > 1:
                producer.send_async(str(number).encode(), lambda *_: None)
            else:
                sent = producer.send(str(number).encode())
                places.append(f"{sent.ledger_id()}:{sent.entry_id()}")
        producer.flush()
        producer.close()
        return places

    def produce_labelled(self, topic: str, numbers: list[int]) -> None:
        """One compressed entry, whose messages have a key and a property."""
        producer = self.client.create_producer(
            topic, batching_enabled=len(numbers) > 1, batching_max_publish_delay_ms=TIMEOUT_MS, compression_type=pulsar.CompressionType.LZ4
        )
        for number in numbers:
            producer.send_async(str(number).encode(), lambda *_: None, partition_key=f"ü{number}", properties={"Trace": f"é{number}"})
        producer.flush()
        producer.close()

    def produce_with(self, topic: str, number: int, options: dict[str, Any], padding: int = 0) -> str:
        """One message with these options of `send`. A large padding makes chunks of it. Returns its place."""
        producer = self.client.create_producer(topic, chunking_enabled=True)
        sent = producer.send(str(number).encode() + b" " * padding, **options)
        producer.close()
        return f"{sent.ledger_id()}:{sent.entry_id()}"

    def read_compacted(self, topic: str, subscription: str, count: int) -> list[int]:
        """Reads from the start of the compacted topic, and acknowledges nothing."""
        self.consumer = self.client.subscribe(topic, subscription, is_read_compacted=True, initial_position=pulsar.InitialPosition.Earliest)
        numbers = [int(self.consumer.receive(TIMEOUT_MS).data()) for _ in range(count)]
        self.close()
        return numbers

    def delay(self, topic: str, hours: int) -> None:
        producer = self.client.create_producer(topic)
        producer.send(b"0", deliver_after=datetime.timedelta(hours=hours))
        producer.close()

    def schedule(self, topic: str, numbers: list[int], seconds: int) -> None:
        producer = self.client.create_producer(topic)
        for number in numbers:
            producer.send(str(number).encode(), deliver_after=datetime.timedelta(seconds=seconds))
        producer.close()

    def subscribe(self, topic: str, subscription: str) -> None:
        self.consumer = self.client.subscribe(
            topic, subscription, consumer_type=pulsar.ConsumerType.Shared, initial_position=pulsar.InitialPosition.Earliest
        )

    def receive(self, count: int, leave: list[int]) -> list[int]:
        """Acknowledges all but the numbers in `leave`."""
        numbers = []
        for _ in range(count):
            message = self.consumer.receive(TIMEOUT_MS)
            numbers.append(int(message.data()))
            if numbers[-1] not in leave:
                self.consumer.acknowledge(message)
        return numbers

    def receive_labelled(self, count: int) -> list[tuple[int, str, dict[str, str]]]:
        """Returns the number, the key and the properties of each message."""
        messages = [self.consumer.receive(TIMEOUT_MS) for _ in range(count)]
        for message in messages:
            self.consumer.acknowledge(message)
        return [(int(message.data()), message.partition_key(), message.properties()) for message in messages]

    def drain(self, topic: str, subscription: str, count: int) -> list[int]:
        """Reads as the only consumer of the subscription."""
        self.consumer = self.client.subscribe(topic, subscription, consumer_type=pulsar.ConsumerType.Exclusive)
        numbers = self.receive(count, [])
        self.close()
        return numbers

    def close(self) -> None:
        self.consumer.close()


def main() -> None:
    client = Client(sys.argv[1], sys.argv[2])
    for line in sys.stdin:
        name, arguments = json.loads(line)
        print(json.dumps(getattr(client, name)(*arguments)), flush=True)
    client.client.close()


if __name__ == "__main__":
    main()
