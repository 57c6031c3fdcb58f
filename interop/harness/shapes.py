"""Fills a cluster with stopped groups that have lag, in the sizes for which round trips are counted."""

import dataclasses
import time
from collections.abc import Callable

from harness import batches, wire
from harness.cli import Cli
from harness.patience import wait_until
from harness.server import Server

RECORDS = 20
COMMITTED = 12
# The records are so old that every command treats them as waiting.
RECORD_AGE_MS = 600_000
PARTITIONS_PER_REQUEST = 1000


@dataclasses.dataclass(frozen=True)
class Shape:
    """Every group reads every topic."""

    groups: int = 1
    topics: int = 1
    partitions: int = 10

    @property
    def group_names(self) -> list[str]:
        return [f"group-{number}" for number in range(self.groups)]

    @property
    def topic_names(self) -> list[str]:
        return [f"topic-{number}" for number in range(self.topics)]

    @property
    def all_partitions(self) -> list[tuple[str, int]]:
        return [(topic, partition) for topic in self.topic_names for partition in range(self.partitions)]


def fill(cli: Cli, brokers: list[Server], shape: Shape, values: list[bytes] | None = None) -> None:
    """Each partition gets one batch. Each group has had a member, and is at `COMMITTED` or just before."""
    with brokers[0].connect() as connection:
        for topic in shape.topic_names:
            assert wire.ask_for_topic(connection, topic, shape.partitions) == wire.NO_ERROR
    values = values or [f"record {number}".encode() for number in range(RECORDS)]
    batch = batches.batch(values, timestamp=int(time.time() * 1000) - RECORD_AGE_MS)
    for topic in shape.topic_names:
        for first in range(0, shape.partitions, PARTITIONS_PER_REQUEST):
            produce(brokers, topic, set(range(first, min(first + PARTITIONS_PER_REQUEST, shape.partitions))), batch)

    # Only the coordinator takes a commit, and the command line knows how to wait for it.
    cli.run("group", "create", "first", "earliest", "--topic", f"{shape.topic_names[0]}:0", "--yes", "--no-snapshot").ok()
    cli.run("group", "delete", "first", "--yes", "--no-snapshot").ok()
    pending = list(enumerate(shape.group_names))

    def commit_pending(connection: wire.Connection) -> bool:
        pending[:] = [(number, group) for number, group in pending if not commit(connection, shape, group, COMMITTED - number % 3)]
        return not pending

    ask_brokers_until_done(brokers, commit_pending)


def ask_brokers_until_done(brokers: list[Server], ask: Callable[[wire.Connection], bool]) -> None:
    """Goes round the brokers until `ask` says that nothing is left."""

    def is_done_at(broker: Server) -> bool:
        with broker.connect() as connection:
            return ask(connection)

    wait_until(lambda: any(is_done_at(broker) for broker in brokers), "no broker took the request", 0.1)


def produce(brokers: list[Server], topic: str, pending: set[int], batch: bytes) -> None:
    def produce_pending(connection: wire.Connection) -> bool:
        data = wire.text(topic) + wire.array([wire.i32(partition) + wire.blob(batch) for partition in sorted(pending)])
        reader = connection.ask(wire.PRODUCE, 5, wire.text(None) + wire.i16(-1) + wire.i32(wire.DISK_WAIT_MS) + wire.array([data]))
        reader.i32()
        reader.text()
        for _ in range(reader.i32()):
            partition = reader.i32()
            if reader.i16() == wire.NO_ERROR:
                pending.remove(partition)
            reader.take(24)
        return not pending

    ask_brokers_until_done(brokers, produce_pending)


def commit(connection: wire.Connection, shape: Shape, group: str, offset: int) -> bool:
    """Commits as a member that then leaves. Returns whether this broker is the coordinator."""
    topics = wire.array([wire.text(topic) for topic in shape.topic_names])
    speaks = ("consumer", "range", wire.i16(0) + topics + wire.blob(b""))
    error, _, member = wire.join_group(connection, group, speaks=speaks)
    if error != wire.MEMBER_ID_REQUIRED:
        return False
    error, generation, member = wire.join_group(connection, group, member, 60_000, speaks=speaks)
    assert error == wire.NO_ERROR
    assert wire.sync_group(connection, group, member, generation, wire.i16(0) + wire.array([]) + wire.blob(b"")) == wire.NO_ERROR

    partitions = shape.all_partitions
    for first in range(0, len(partitions), PARTITIONS_PER_REQUEST):
        offsets = dict.fromkeys(partitions[first : first + PARTITIONS_PER_REQUEST], (offset, ""))
        assert set(wire.commit(connection, group, offsets, member, generation, epoch=0).values()) == {wire.NO_ERROR}
    assert wire.leave_group(connection, group, member) == wire.NO_ERROR
    return True
