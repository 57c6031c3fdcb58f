"""Runs a program that produces and consumes without end, and measures its pauses.

The program gets the bootstrap addresses and a topic, which also names its group. Its clients have their default settings, except that
a new group begins at the earliest record. Each 50 ms it produces a record whose value is the time in milliseconds since 1970. It prints:

    produced VALUE   the record was acknowledged
    consumed VALUE   the member of the group has read it
    copied VALUE     a transaction has copied it to TOPIC-copy
    failed WHY       a record expired or was refused
    revoked WHAT     a member lost its partitions
    aborted WHY      a transaction had to be repeated
    assigned GROUP   an idle member of franz-go got its partitions
    crashed GROUP    a consumer of KafkaJS has run out of retries

Further settings may come before the two arguments: NAME=VALUE for Java, librdkafka and the `retry` of KafkaJS, and flags for
franz-go. The transactional producer of librdkafka always has the setting that docs/clusters.md demands.
"""

import itertools
import pathlib
import subprocess
import threading
import time
from collections import defaultdict
from collections.abc import Sequence
from typing import NamedTuple


class Event(NamedTuple):
    # By time.monotonic().
    at: float
    detail: str


class Steady:
    """A running program. `successes` are the events that it must report again and again."""

    def __init__(self, name: str, command: Sequence[str], successes: Sequence[str], bootstrap: str, folder: pathlib.Path) -> None:
        self.name, self.successes = name, successes
        self.events: defaultdict[str, list[Event]] = defaultdict(list)
        self.log_path = folder / f"{name}.log"
        with self.log_path.open("ab") as log:
            self.process = subprocess.Popen(
                [*command, bootstrap, name], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=log, text=True
            )
        self.reader = threading.Thread(target=self.read, daemon=True)
        self.reader.start()

    def read(self) -> None:
        assert self.process.stdout
        with self.process.stdout as lines:
            for line in lines:
                event, _, detail = line.rstrip("\n").partition(" ")
                self.events[event].append(Event(time.monotonic(), detail))

    def details(self, event: str) -> list[str]:
        return [one.detail for one in self.events[event]]

    def behind(self, wall_seconds: float) -> list[str]:
        """The successes that it has not yet had with a record from after this time."""
        assert self.process.poll() is None, f"{self.name} has ended:\n{self.log_tail()}"
        newest = {event: int(self.events[event][-1].detail) if self.events[event] else 0 for event in self.successes}
        return [f"{self.name} {event}" for event, value in newest.items() if value <= wall_seconds * 1000]

    def pause(self, event: str, begin: float, end: float) -> float:
        """The longest time without this event within a period, in seconds."""
        times = [begin, *(one.at for one in self.events[event] if begin < one.at < end), end]
        return max(later - earlier for earlier, later in itertools.pairwise(times))

    def log_tail(self) -> str:
        return "\n".join(self.log_path.read_text(errors="replace").splitlines()[-20:])

    def end(self) -> None:
        self.process.kill()
        self.process.wait()
        self.reader.join()
