"""Idempotent producers that each write to every partition of a topic, so that a server has the state of many pairs of the two."""

import struct
from dataclasses import dataclass

from faults.load import Client
from harness import batches, wire

# A server remembers this many batches of a producer in a partition.
BATCHES = 5
TOPIC_ALREADY_EXISTS = 36
# A partition in the answer: its index, error code, base offset, time and log start.
ANSWERED = struct.Struct(">ihqqq")


def create_topic(client: Client, topic: str, partitions: int) -> None:
    client.insist(lambda line: wire.ask_for_topic(line, topic, partitions), accepted=[TOPIC_ALREADY_EXISTS])


def new_producer(client: Client) -> tuple[int, int]:
    """Its id and its epoch."""

    def ask(line: wire.Connection) -> tuple[int, int, int]:
        reader = line.ask(wire.INIT_PRODUCER_ID, 0, wire.text(None) + wire.i32(60_000))
        reader.i32()
        return reader.i16(), reader.i64(), reader.i16()

    return client.insist(ask)[1:]


def produce_to_all(line: wire.Connection, topic: str, partitions: int, batch: bytes) -> tuple[int, list[int]]:
    """Writes one batch to each partition. Returns the highest error code, and the base offsets."""
    entry = wire.blob(batch)
    data = wire.array([wire.text(topic) + wire.array([wire.i32(index) + entry for index in range(partitions)])])
    reader = line.ask(wire.PRODUCE, 5, wire.text(None) + wire.i16(-1) + wire.i32(wire.DISK_WAIT_MS) + data)
    assert (reader.i32(), reader.text(), reader.i32()) == (1, topic, partitions)
    answers = sorted(ANSWERED.iter_unpack(reader.take(partitions * ANSWERED.size)))
    return max(answer[1] for answer in answers), [answer[2] for answer in answers]


def read_values(client: Client, topic: str, partition: int, first: int, end: int) -> list[bytes]:
    """The values that a consumer gets at these offsets."""
    values: list[bytes] = []
    while (offset := first + len(values)) < end:
        _, high_watermark, data = client.insist(lambda line, offset=offset: wire.fetch(line, topic, partition, offset))
        assert high_watermark >= end, f"{topic}-{partition} ends at {high_watermark}, before {end}"
        values += [value for at, _, value in batches.records(data) if offset <= at < end]
    return values


@dataclass
class Pairs:
    """A topic in which all partitions have the same records."""

    topic: str
    partitions: int
    producers: int = 0
    produced_bytes: int = 0
    # The first batch of the first producer.
    oldest_batch: bytes = b""

    def add_producers(self, client: Client, count: int) -> None:
        create_topic(client, self.topic, self.partitions)
        for _ in range(count):
            producer = new_producer(client)
            for sequence in range(BATCHES):
                batch = batches.batch([b"%d" % (self.producers * BATCHES + sequence)], producer, sequence)
                self.write(client, batch)
                self.oldest_batch = self.oldest_batch or batch
                self.produced_bytes += len(batch) * self.partitions
            self.producers += 1

    def write(self, client: Client, batch: bytes) -> list[int]:
        return client.insist(lambda line: produce_to_all(line, self.topic, self.partitions, batch))[1]

    def check(self, client: Client, every: int = 1) -> None:
        """Every partition recognises a repeated batch and has the right end. Some, or all, are read whole."""
        assert self.write(client, self.oldest_batch) == [0] * self.partitions, "a repeated batch was not recognised"
        end = self.producers * BATCHES
        for partition in range(self.partitions):
            assert client.insist(lambda line, partition=partition: wire.list_offsets(line, self.topic, partition))[1] == end
        for partition in range(0, self.partitions, every):
            assert read_values(client, self.topic, partition, 0, end) == [b"%d" % offset for offset in range(end)]
