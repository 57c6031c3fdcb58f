"""The clock, the log and the threads of the trial, and the truth about what was written and handled."""

import json
import pathlib
import threading
import time
import traceback
from collections import defaultdict
from collections.abc import Callable, Iterator
from typing import Any

from confluent_kafka.admin import AdminClient

from harness.patience import PATIENCE_SECONDS, sleep_at_least
from trials.on_call import plan

TICKS_PER_MINUTE = 12

Partition = tuple[str, int]


class World:
    def __init__(self, bootstrap: str, folder: pathlib.Path, seconds_per_minute: float) -> None:
        self.bootstrap = bootstrap
        self.folder = folder
        self.seconds_per_minute = seconds_per_minute
        self.client_settings = {"bootstrap.servers": bootstrap, "log_level": 2, "enable.metrics.push": False}
        self.admin = AdminClient(self.client_settings)
        self.origin_seconds = time.time() - plan.FIRST_MINUTE * seconds_per_minute
        self.ended = threading.Event()
        self.threads: list[threading.Thread] = []
        self.failures: list[str] = []
        # The minute in which each acknowledged offset was written.
        self.written: dict[Partition, dict[int, float]] = defaultdict(dict)
        # For each group, the offset after the last record that it has handled.
        self.handled: dict[str, dict[Partition, int]] = defaultdict(dict)

    def minute_at(self, time_seconds: float) -> float:
        return (time_seconds - self.origin_seconds) / self.seconds_per_minute

    def minute(self) -> float:
        return self.minute_at(time.time())

    def sleep_until(self, minute: float) -> None:
        sleep_at_least((minute - self.minute()) * self.seconds_per_minute, "the trial follows its timetable", unless=self.ended)

    def ticks(self) -> Iterator[float]:
        """Yields the minute every five seconds. All actors wake together, so that the brokers replicate in few requests."""
        while True:
            minute = (self.minute() * TICKS_PER_MINUTE // 1 + 1) / TICKS_PER_MINUTE
            self.sleep_until(minute)
            if self.ended.is_set():
                return
            yield minute

    def log(self, file: str, **fields: Any) -> None:
        with (self.folder / f"{file}.jsonl").open("a") as out:
            out.write(json.dumps({"minute": round(self.minute(), 2), **fields}) + "\n")

    def attempt(self, name: str, action: Callable[..., object], *arguments: Any) -> None:
        """A failure does not end the long run, but fails the trial at its end."""
        try:
            action(*arguments)
        except Exception:
            self.failures.append(name)
            self.log("failures", name=name, error=traceback.format_exc())

    def spawn(self, name: str, action: Callable[..., object], *arguments: Any) -> None:
        thread = threading.Thread(target=self.attempt, args=(name, action, *arguments), daemon=True)
        self.threads.append(thread)
        thread.start()

    def unhandled(self, group: str) -> list[float]:
        """The minutes in which the records after the group's last handled ones were written."""
        topics = {topic for reader in plan.GROUPS[group] for topic in reader.topics.split()}
        minutes = []
        for partition, records in self.written.copy().items():
            if partition[0] in topics:
                position = self.handled[group].get(partition, 0)
                minutes += [minute for offset, minute in records.copy().items() if offset >= position]
        return minutes

    def log_truth(self) -> None:
        now = self.minute()
        groups = {}
        for group in plan.GROUPS:
            minutes = self.unhandled(group)
            groups[group] = {"records": len(minutes), "wait_minutes": round(now - min(minutes, default=now), 1)}
        self.log("truth", groups=groups)

    def close(self) -> None:
        self.ended.set()
        deadline = time.monotonic() + PATIENCE_SECONDS
        for thread in self.threads:
            thread.join(max(0, deadline - time.monotonic()))
