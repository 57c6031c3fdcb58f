"""Gives Kafka groups members and offsets, without milepost's command line and without the delays of a client."""

import contextlib
from collections.abc import Iterator, Sequence

from harness import wire
from harness.server import Server

# Longer than any story, so the member needs no heartbeats.
SESSION_MS = 1_800_000


@contextlib.contextmanager
def member_at(server: Server, group: str, topic: str, offsets: Sequence[int], metadata: str = "") -> Iterator[None]:
    """The only member of a group, which has committed an offset for each partition."""
    subscription = wire.i16(0) + wire.array([wire.text(topic)]) + wire.i32(-1)
    partitions = wire.array([wire.i32(partition) for partition in range(len(offsets))])
    assignment = wire.i16(0) + wire.array([wire.text(topic) + partitions]) + wire.i32(-1)
    commits = {(topic, partition): (offset, metadata) for partition, offset in enumerate(offsets)}
    with server.connect() as connection:
        member, generation = wire.joined_member(connection, group, SESSION_MS, ("consumer", "range", subscription), assignment)
        epoch = wire.leader_epoch(connection, topic)
        assert set(wire.commit(connection, group, commits, member, generation, epoch=epoch).values()) == {wire.NO_ERROR}
        yield
        assert wire.leave_group(connection, group, member) == wire.NO_ERROR


def stop_at(server: Server, group: str, topic: str, offsets: Sequence[int], metadata: str = "") -> None:
    """A member joins, commits and leaves."""
    with member_at(server, group, topic, offsets, metadata):
        pass


def move_from_outside(server: Server, group: str, topic: str, offset: int) -> None:
    """Moves partition 0, as another tool would."""
    with server.connect() as connection:
        assert set(wire.commit(connection, group, {(topic, 0): (offset, "")}).values()) == {wire.NO_ERROR}
