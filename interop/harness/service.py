"""A service that is off for a while: a librdkafka consumer that starts at the end wherever its group has no offset."""

import contextlib
import json
import shlex
from collections.abc import Callable, Iterator
from typing import Any

from confluent_kafka import Consumer, TopicPartition

from harness import batches, wire
from harness.cli import Cli
from harness.patience import wait_until
from harness.record_check import RecordCheck

KINDS = ("classic", "kip-848", "assign")
PARTITIONS = (0, 1)


class Service:
    """Its group and its topic have its name. `kind` is one of `KINDS`."""

    def __init__(self, server: Any, cli: Cli, name: str, kind: str = "classic") -> None:
        self.server, self.cli, self.name, self.kind = server, cli, name, kind
        self.check = RecordCheck()
        self.ask(wire.create_topic, len(PARTITIONS))

    def ask(self, request: Callable[..., Any], *arguments: Any) -> Any:
        with self.server.connect() as connection:
            return request(connection, self.name, *arguments)

    def write(self, count: int, partitions: tuple[int, ...] = PARTITIONS) -> None:
        for partition in partitions:
            numbers = range(len(self.check.written), len(self.check.written) + count)
            assert self.ask(wire.produce, partition, batches.batch([str(number).encode() for number in numbers]))[0] == wire.NO_ERROR
            self.check.wrote(numbers)

    def offsets(self) -> list[int | None]:
        self.ask(wire.find_coordinator)
        committed = [self.ask(wire.committed, self.name, partition) for partition in PARTITIONS]
        return [None if offset == -1 else offset for offset in committed]

    @contextlib.contextmanager
    def running(self, policy: str = "latest") -> Iterator[Callable[[], None]]:
        """Runs a consumer that has reached the ends. Gives a function that processes and commits the next records."""
        settings = {"bootstrap.servers": self.server.bootstrap, "group.id": self.name, "client.id": self.name, "fetch.wait.max.ms": 100}
        settings |= {"auto.offset.reset": policy, "enable.auto.commit": False, "enable.partition.eof": True, "log_level": 2}
        if self.kind == "kip-848":
            settings["group.protocol"] = "consumer"
        ended: set[int] = set()

        def step() -> None:
            done = {}
            for message in consumer.consume(1000, 0.1):
                partition = message.partition()
                if message.error():
                    ended.add(partition)
                    continue
                self.check.processed([int(message.value())])
                done[partition] = TopicPartition(self.name, partition, message.offset() + 1, leader_epoch=message.leader_epoch())
            if done:
                consumer.commit(offsets=list(done.values()), asynchronous=False)

        def has_reached_ends() -> bool:
            step()
            return len(ended) == len(PARTITIONS)

        with contextlib.closing(Consumer(settings)) as consumer:
            if self.kind == "assign":
                consumer.assign([TopicPartition(self.name, partition) for partition in PARTITIONS])
            else:
                consumer.subscribe([self.name])
            wait_until(has_reached_ends)
            yield step

    def read_on(self, step: Callable[[], None], partitions: tuple[int, ...] = PARTITIONS) -> None:
        """Writes a record to these partitions, and lets the running consumer process them."""
        self.write(1, partitions)

        def has_all() -> bool:
            step()
            return all(self.check.deliveries[record] for record in self.check.written[-len(partitions) :])

        wait_until(has_all)

    def run(self, policy: str = "latest") -> None:
        with self.running(policy) as step:
            self.read_on(step)

    def stop_with_backlog(self) -> None:
        """The group commits 5 in each partition and stops. Then 10 more records arrive in each."""
        self.write(4)
        self.run("earliest")
        self.write(10)

    def findings(self, rule: str) -> list[dict[str, Any]]:
        """Those of a `doctor` that is not told the name of the group."""
        found = json.loads(self.cli.run("doctor", "--format", "json").out)["findings"]
        return [finding for finding in found if (finding["rule"], finding["group"]) == (rule, self.name)]

    def apply(self, fix: str) -> None:
        self.cli.run_after_outside_commits(*shlex.split(fix)[1:], "--yes").ok()
