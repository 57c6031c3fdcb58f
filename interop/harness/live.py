"""A group whose consumers keep running while a story changes it."""

import contextlib
import threading
from collections.abc import Callable, Iterable
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any

from confluent_kafka import Consumer, KafkaException, TopicPartition

from harness import batches, wire
from harness.asked import BESIDE
from harness.cli import Cli, Ran, Running
from harness.patience import PATIENCE_SECONDS, sleep_at_least, wait_until
from harness.record_check import Claim, RecordCheck

# The number of a record is its offset, plus this for each partition before its own.
PER_PARTITION = 1_000_000
# The limit of a command's wait for something that must come. It ends before the story's own wait for the command.
PATIENT = f"{PATIENCE_SECONDS * 2 // 3}s"
QUICK_SERVER = {
    "group.initial.rebalance.delay.ms": "0",
    "group.consumer.heartbeat.interval.ms": "300",
    "group.consumer.min.heartbeat.interval.ms": "300",
    "offsets.topic.num.partitions": "1",
}
MODES: dict[str, dict[str, Any]] = {
    "eager": {"heartbeat.interval.ms": 300},
    "cooperative": {"heartbeat.interval.ms": 300, "partition.assignment.strategy": "cooperative-sticky"},
    "static": {"heartbeat.interval.ms": 300},
    "consumer": {"group.protocol": "consumer"},
}


class LiveGroup:
    """A group on a topic of its name."""

    def __init__(self, server: Any, cli: Cli, name: str, partitions: int = 1) -> None:
        self.server, self.cli, self.name = server, cli, name
        self.check, self.ends = RecordCheck(), [0] * partitions
        # A consumer tries these records again and again, and commits none of them.
        self.blocked: set[int] = set()
        self.stopped, self.pool = threading.Event(), ThreadPoolExecutor(16)
        self.loops: list[Future[None]] = []
        self.ask(wire.create_topic, partitions)
        self.ask(wire.wait_for_leaders, partitions)
        self.ask(wire.find_coordinator)

    def ask(self, request: Callable[..., Any], *arguments: Any) -> Any:
        with self.server.connect() as connection:
            return request(connection, self.name, *arguments)

    def numbers(self, offsets: Iterable[int]) -> frozenset[int]:
        """The records at these offsets of all partitions."""
        return frozenset(index * PER_PARTITION + offset for offset in offsets for index in range(len(self.ends)))

    def write(self, count: int) -> None:
        for index, end in enumerate(self.ends):
            numbers = [index * PER_PARTITION + offset for offset in range(end, end + count)]
            assert self.ask(wire.produce, index, batches.batch([str(one).encode() for one in numbers]))[0] == wire.NO_ERROR
            self.check.wrote(numbers)
            self.ends[index] += count

    def offsets(self) -> list[int]:
        return [self.ask(wire.committed, self.name, index) for index in range(len(self.ends))]

    def reach(self, offset: int) -> None:
        """Waits until the group has committed this offset everywhere."""

        def is_there() -> bool:
            for loop in self.loops:
                assert not loop.done() or loop.exception() is None, loop.exception()
            return set(self.offsets()) == {offset}

        wait_until(is_there, f"the group did not commit {offset}", 0.2)

    def consume(self, mode: str = "eager", *, policy: str = "earliest", keeps_offsets: bool = False) -> None:
        """Starts a consumer that commits each record. One that keeps offsets commits all of them after every poll."""
        settings = {"bootstrap.servers": self.server.bootstrap, "group.id": self.name, **BESIDE, **MODES[mode]}
        settings |= {"auto.offset.reset": policy, "enable.auto.commit": False, "fetch.wait.max.ms": 100, "log_level": 2}
        if mode == "static":
            settings["group.instance.id"] = f"instance-{len(self.loops)}"
        self.loops.append(self.pool.submit(self.loop, settings, keeps_offsets))

    def loop(self, settings: dict[str, Any], keeps_offsets: bool) -> None:
        done: dict[int, TopicPartition] = {}
        with contextlib.closing(Consumer(settings)) as consumer:
            consumer.subscribe([self.name])
            while not self.stopped.is_set():
                message: Any = consumer.poll(0.1)
                # A removed member may neither commit nor seek.
                with contextlib.suppress(KafkaException):
                    done = done if keeps_offsets else {}
                    if message is not None and not message.error():
                        index, offset, number = message.partition(), message.offset(), int(message.value())
                        if number in self.blocked:
                            consumer.seek(TopicPartition(self.name, index, offset))
                            sleep_at_least(0.1, "the consumer backs off before a retry")
                        else:
                            self.check.processed([number])
                            done[index] = TopicPartition(self.name, index, offset + 1, leader_epoch=message.leader_epoch())
                    if done:
                        consumer.commit(offsets=list(done.values()), asynchronous=False)

    def members(self) -> list[Any]:
        ran = self.run("members", "--format", "json")
        return list(ran.json()["groups"][0]["members"]) if ran.code == 0 else []

    def run(self, verb: str, *words: str) -> Ran:
        ran: Ran = self.cli.run("group", verb, self.name, *words)
        return ran

    def move(self, verb: str, *words: str) -> Ran:
        return self.run(verb, *words, "--live", "--watch", "1s", "--yes")

    def pause(self) -> Running:
        running: Running = self.cli.start("group", "pause", self.name, "--for", "1h", "--yes")
        wait_for_note(running, "paused for")
        return running

    def judge(self, skips: Claim = 0, replays: Claim = 0) -> None:
        def read_on() -> None:
            self.write(1)
            self.reach(self.ends[0])
            wait_until(lambda: all(self.check.deliveries[one] for one in self.numbers([self.ends[0] - 1])))

        self.check.judge(read_on, skips, replays)

    def stop(self) -> None:
        self.stopped.set()
        for loop in self.loops:
            loop.result()
        self.stopped.clear()


def wait_for_note(running: Running, words: str) -> None:
    lines = []
    for line in running.process.stderr:
        if words in line:
            return
        lines.append(line)
    raise AssertionError(f"the command ended without {words!r}: {lines}")
