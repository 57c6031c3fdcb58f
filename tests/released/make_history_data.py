"""Lets a released program write the histories and operations that released_history.rs in crates/cli/tests/commands opens.

    PYTHONPATH=interop python tests/released/make_history_data.py PROGRAM FOLDER

It needs confluent-kafka, and a program of 0.1.6 or later.

Each scene has a group and a topic of its name. A scene runs while the recorder is frozen, and each `yield` lets the recorder poll.
"""

import contextlib
import os
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path

from confluent_kafka import Consumer
from make_data import SETTINGS, Server, pack
from make_team_data import USER, WITHOUT_RETENTION

from harness import batches, wire, wire_admin
from harness.groups import SESSION_MS
from harness.patience import wait_until

NO_EPOCH = -1
#: The recorder polls every second, so it polls more than once in this time.
POLLING_SECONDS = 3

Scene = Iterator[None]


class Group:
    """A group with at most one member, which is assigned both partitions of the topic."""

    def __init__(self, server: Server, name: str, recorded: Path) -> None:
        self.server = server
        self.name = name
        self.recorded = recorded
        self.connection = wire.Connection(server.address)
        self.connection.client_id = name
        self.member = ("", -1)
        self.positions = [0, 0]
        wire.create_topic(self.connection, name, 2)
        wire.find_coordinator(self.connection, name)
        self.epoch = wire.leader_epoch(self.connection, name)

    def write(self, count: int) -> None:
        for partition in range(2):
            assert wire.produce(self.connection, self.name, partition, batches.batch([b"record"] * count))[0] == wire.NO_ERROR

    def join(self) -> None:
        subscription = wire.i16(0) + wire.array([wire.text(self.name)]) + wire.i32(-1)
        assignment = wire.i16(0) + wire.array([wire.text(self.name) + wire.array([wire.i32(0), wire.i32(1)])]) + wire.i32(-1)
        self.member = wire.joined_member(self.connection, self.name, SESSION_MS, ("consumer", "range", subscription), assignment)

    def leave(self) -> None:
        assert wire.leave_group(self.connection, self.name, self.member[0]) == wire.NO_ERROR
        self.member = ("", -1)

    def read_to(self, offset: int, partitions: tuple[int, ...] = (0, 1)) -> None:
        """The consumer fetches at its positions, and commits this offset."""
        for partition in partitions:
            assert wire.fetch(self.connection, self.name, partition, self.positions[partition], 0)[0] == wire.NO_ERROR
            self.positions[partition] = offset
        commits = {(self.name, partition): (offset, "") for partition in partitions}
        assert set(wire.commit(self.connection, self.name, commits, *self.member, epoch=self.epoch).values()) == {wire.NO_ERROR}

    def reset(self, offset: int, epoch: int = NO_EPOCH, partitions: tuple[int, ...] = (0, 1)) -> None:
        """Another tool moves the group."""
        commits = {(self.name, partition): (offset, "") for partition in partitions}
        with wire.Connection(self.server.address) as connection:
            assert set(wire.commit(connection, self.name, commits, epoch=epoch).values()) == {wire.NO_ERROR}
        for partition in partitions:
            self.positions[partition] = offset

    def delete(self) -> None:
        assert wire_admin.delete_group(self.connection, self.name) == wire.NO_ERROR

    def run(self, *words: str) -> None:
        self.server.run("group", *words, "--yes", "--recorded", str(self.recorded))


def read_20(group: Group) -> Scene:
    group.join()
    for offset in (10, 20):
        group.write(10)
        group.read_to(offset)
        yield


def stop_at_20_of_100(group: Group) -> Scene:
    yield from read_20(group)
    group.leave()
    group.write(80)
    yield


def return_and_read_to(group: Group, offset: int) -> Scene:
    group.join()
    yield
    group.read_to(offset)
    yield
    group.leave()
    yield


def reset_without_epochs(group: Group) -> Scene:
    yield from stop_at_20_of_100(group)
    group.reset(60)
    yield
    yield from return_and_read_to(group, 70)


def reset_with_epochs(group: Group) -> Scene:
    yield from stop_at_20_of_100(group)
    group.reset(60, group.epoch)
    yield
    yield from return_and_read_to(group, 70)


def consumer_without_epochs(group: Group) -> Scene:
    group.epoch = NO_EPOCH
    yield from reset_without_epochs(group)


def two_resets(group: Group) -> Scene:
    yield from stop_at_20_of_100(group)
    group.reset(40)
    yield
    group.reset(90, partitions=(1,))
    yield


def jump(group: Group) -> Scene:
    """The stop, the reset and the restart all happen between two polls."""
    yield from read_20(group)
    group.leave()
    group.write(80)
    group.reset(60)
    group.join()
    yield
    group.read_to(70)
    group.leave()
    yield


def restarts(group: Group) -> Scene:
    """The offsets advance around a restart, around a stop, and in a run that no poll sees."""
    yield from read_20(group)
    group.write(80)
    group.leave()
    group.join()
    group.read_to(30)
    yield
    group.read_to(90)
    group.leave()
    yield
    group.join()
    group.read_to(100)
    group.leave()
    yield


def rewind_by_tool(group: Group) -> Scene:
    yield from stop_at_20_of_100(group)
    group.reset(5)
    yield
    yield from return_and_read_to(group, 12)


def rewind_by_consumer(group: Group) -> Scene:
    """The replay ends in partition 0, and still runs in partition 1."""
    yield from read_20(group)
    group.positions = [0, 0]
    group.read_to(5)
    yield
    group.write(10)
    group.read_to(30, partitions=(0,))
    yield
    group.leave()
    yield


def deletion(group: Group) -> Scene:
    yield from stop_at_20_of_100(group)
    group.delete()
    yield


def deletion_and_latest(group: Group) -> Scene:
    yield from deletion(group)
    group.positions = [100, 100]
    group.write(10)
    yield from return_and_read_to(group, 110)


def deletion_and_earliest(group: Group) -> Scene:
    yield from deletion(group)
    group.positions = [0, 0]
    yield from return_and_read_to(group, 10)


def beyond_the_end(group: Group) -> Scene:
    yield from stop_at_20_of_100(group)
    group.reset(5000)
    yield
    group.reset(100)
    yield


def own_changes(group: Group) -> Scene:
    yield from stop_at_20_of_100(group)
    group.run("reset", group.name, "60", "--all-topics")
    yield
    group.run("undo", group.name)
    yield
    yield from return_and_read_to(group, 30)


def job(group: Group) -> Scene:
    """The consumer uses `assign()`."""
    for offset in (10, 20):
        group.write(10)
        group.read_to(offset)
        yield
    group.write(80)
    group.reset(60)
    yield
    group.read_to(70)
    yield


SCENES: list[Callable[[Group], Scene]] = [
    reset_without_epochs, reset_with_epochs, consumer_without_epochs, two_resets, jump, restarts, rewind_by_tool, rewind_by_consumer,
    deletion, deletion_and_latest, deletion_and_earliest, beyond_the_end, own_changes, job,
]


def member_of_new_protocol(server: Server) -> Scene:
    """The client `modern-1` joins the group `modern` with the consumer protocol, and leaves."""
    server.run("topic", "create", "modern", "--partitions", "1")
    server.run("group", "create", "modern", "0", "--topic", "modern", "--yes")
    yield
    settings = {**server.client, "group.id": "modern", "client.id": "modern-1", "group.protocol": "consumer"}
    with contextlib.closing(Consumer(settings)) as consumer:
        consumer.subscribe(["modern"])
        wait_until(lambda: consumer.poll(0.1) or consumer.assignment(), "the member has got no partition")
        yield
    yield


def play(scenes: list[Scene], recorder: subprocess.Popen[bytes]) -> None:
    ended = object()
    while scenes:
        recorder.send_signal(signal.SIGSTOP)
        try:
            scenes = [scene for scene in scenes if next(scene, ended) is not ended]
        finally:
            recorder.send_signal(signal.SIGCONT)
        time.sleep(POLLING_SECONDS)


def polled_history(program: str, target: Path, work: Path) -> None:
    folder, recorded, operations = work / "folder-polled", work / "recorded-polled", work / "operations-polled"
    os.environ["MILEPOST_SNAPSHOTS"] = str(operations)
    server = Server(program, folder, SETTINGS + WITHOUT_RETENTION + ["milepost.history.sample.interval.ms=1000"])
    try:
        scenes = [scene(Group(server, scene.__name__.replace("_", "-"), recorded)) for scene in SCENES]
        flags = ["--recorded", str(recorded), "--poll", "--poll-interval", "1s", "--sample-interval", "1s"]
        with subprocess.Popen([program, "record", "--bootstrap", server.address, *flags]) as recorder:
            try:
                time.sleep(POLLING_SECONDS)
                play([*scenes, member_of_new_protocol(server)], recorder)
            finally:
                recorder.terminate()
    finally:
        server.stop()
    for written in (folder, recorded, operations):
        pack(written, target)


def growth(program: str, target: Path, work: Path) -> None:
    """The topic `orders` grows from one partition to three, and `billing` gets offsets in the new ones."""
    operations = work / "operations-growth"
    server = Server(program, work / "grown", SETTINGS)
    try:
        server.run("topic", "create", "orders", "--partitions", "1")
        server.run("group", "create", "billing", "0", "--topic", "orders", "--yes")
        os.environ["MILEPOST_SNAPSHOTS"] = str(operations)
        server.run("topic", "alter", "orders", "--partitions", "3", "--init-offsets", "--yes")
    finally:
        server.stop()
    pack(operations, target)


def main(program: str, target: Path) -> None:
    with tempfile.TemporaryDirectory() as work:
        os.environ.update(XDG_DATA_HOME=work, XDG_CACHE_HOME=work, SUDO_USER=USER)
        polled_history(program, target, Path(work))
        growth(program, target, Path(work))


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]))
