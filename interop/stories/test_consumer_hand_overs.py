"""The crate `milepost-consumer` through restarts, kills and changes of its offsets, judged by the records that it processed."""

import os
import pathlib
import random
import re
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager

import pytest
from confluent_kafka import Producer

from harness import wire
from harness.cli import Cli
from harness.patience import PATIENCE_SECONDS, sleep_at_least, wait_until
from harness.record_check import RecordCheck, UpTo
from harness.server import Server

ORDERS = ("key", "any", "partition")
# The text of the crate's own test: `billing` has finished 101, 102 and 105 to 164 of `orders-0`.
MAP = "milepost:done=1:100:1700000000000:bcc2i:d6100a3e"
MAP_TIME_MS = 1_700_000_000_000
IN_MAP = frozenset([101, 102, *range(105, 165)])


class Group:
    """Workers of the example `consumer_load`. The number of a record is its offset times the partitions, plus its partition."""

    def __init__(self, program: pathlib.Path, server: Server, folder: pathlib.Path, partitions: int) -> None:
        self.program, self.server, self.folder, self.partitions = program, server, folder, partitions
        self.producer = Producer({"bootstrap.servers": server.bootstrap, "enable.idempotence": True})
        self.check, self.started = RecordCheck(), 0
        self.workers: list[subprocess.Popen[bytes]] = []
        with server.connect() as connection:
            assert wire.create_topic(connection, "orders", partitions) == wire.NO_ERROR
            wire.find_coordinator(connection, "billing")

    def write(self, count: int, size_bytes: int = 10, time_ms: int = 0) -> None:
        """A fifth of the records have one key, so that the others overtake them."""
        numbers, errors = range(len(self.check.written), len(self.check.written) + count), []
        for number in numbers:
            key, partition = str(number if number % 5 else 0), number % self.partitions
            self.producer.produce("orders", bytes(size_bytes), key, partition, lambda error, _: errors.append(error), timestamp=time_ms)
        assert self.producer.flush(PATIENCE_SECONDS) == 0 and errors == [None] * count
        self.check.wrote(numbers)

    def start(self, *settings: str, order: str = "any", concurrency: int = 16, max_bytes: int = 64 << 20) -> pathlib.Path:
        self.started += 1
        path = self.folder / f"{self.started}.records"
        environment = {**os.environ, "KAFKA_BOOTSTRAP_SERVERS": self.server.bootstrap}
        environment |= {"ORDER": order, "CONCURRENCY": str(concurrency), "MAX_BYTES": str(max_bytes)}
        with open(path, "wb") as output:
            self.workers.append(subprocess.Popen([self.program, *settings], env=environment, stdout=output))
        return path

    def keep_busy_until_it_works(self, output: pathlib.Path) -> None:
        def works() -> bool:
            assert all(worker.poll() is None for worker in self.workers)
            if sum(self.lags()) < 2000:
                self.write(1000)
            return output.stat().st_size > 0

        wait_until(works, "the new worker got no record", pause_seconds=0.2)

    def stop_oldest(self) -> None:
        self.workers[0].terminate()
        assert self.workers[0].wait(PATIENCE_SECONDS) == 0
        del self.workers[0]

    def lags(self) -> list[int]:
        with self.server.connect() as connection:
            offsets = [max(wire.committed(connection, "billing", "orders", index) or 0, 0) for index in range(self.partitions)]
        return [len(range(index, len(self.check.written), self.partitions)) - offset for index, offset in enumerate(offsets)]

    def catch_up(self) -> None:
        wait_until(lambda: not any(self.lags()), "the group did not reach the end", pause_seconds=0.3)

    def read_on(self) -> None:
        self.write(self.partitions)
        self.catch_up()
        while self.workers:
            self.stop_oldest()
        lines = (line.split() for path in self.folder.glob("*.records") for line in path.read_text().splitlines())
        self.check.processed(int(offset) * self.partitions + int(partition) for partition, offset in lines)
        print(f"{len(self.check.written)} records, {len(self.check.skipped())} skipped, {len(self.check.replayed())} repeated")


@contextmanager
def billing(request: pytest.FixtureRequest, server: Server, partitions: int) -> Iterator[Group]:
    program = request.getfixturevalue("examples") / "consumer_load"
    group = Group(program, server, request.getfixturevalue("tmp_path"), partitions)
    try:
        yield group
    finally:
        for worker in group.workers:
            worker.kill()
            worker.wait()


@pytest.fixture
def kafka(kafka_server) -> Server:
    quick = {f"group.consumer.{bound}heartbeat.interval.ms": "500" for bound in ("", "min.")}
    return kafka_server(settings=quick)


@pytest.mark.parametrize("assignor", ["range", "roundrobin", "cooperative-sticky", "consumer"])
def test_rolling_restarts_lose_and_repeat_nothing(assignor: str, kafka: Server, request: pytest.FixtureRequest) -> None:
    classic = (f"partition.assignment.strategy={assignor}", "heartbeat.interval.ms=500")
    settings = ("group.protocol=consumer",) if assignor == "consumer" else classic
    with billing(request, kafka, 4) as group:
        for number in range(2 + 30):
            output = group.start(*settings, order=ORDERS[number % 3])
            # Each fourth stop falls into the rebalance that the start has caused.
            if number % 4 == 3:
                sleep_at_least(random.Random(number).uniform(0.1, 1), "the stop comes at a random moment")
            else:
                group.keep_busy_until_it_works(output)
            if number >= 2:
                group.stop_oldest()
        group.check.judge(group.read_on)


def test_kills_lose_nothing(kafka: Server, request: pytest.FixtureRequest) -> None:
    choices, with_map = random.Random(47), 0
    with billing(request, kafka, 4) as group, kafka.connect() as connection:
        for number in range(2 + 100):
            if number >= 2:
                sleep_at_least(choices.uniform(0, 1), "the kill strikes at a random moment")
                group.workers[0].kill()
                group.workers.pop(0).wait()
                with_map += "milepost:done" in str(wire.fetch_offsets(connection, "billing", [("orders", index) for index in range(4)]))
            # A static member takes its partitions back without waiting for the end of a session.
            group.keep_busy_until_it_works(group.start(f"group.instance.id={number % 2}", order=ORDERS[number % 3]))
        print(f"{with_map} kills with finished records in the metadata")
        assert with_map
        # A kill repeats the work since the last commit, so only losses count.
        group.check.judge(group.read_on, replays=UpTo(len(group.check.written) * 100))


@pytest.mark.parametrize("partitions", [1, 12])
def test_large_records_take_little_more_memory_than_the_limit(partitions: int, kafka: Server, request: pytest.FixtureRequest) -> None:
    limit_mib = 64
    with billing(request, kafka, partitions) as group:
        for _ in range(12):
            group.write(100, size_bytes=500_000)
        group.start(concurrency=1, max_bytes=limit_mib << 20)
        group.catch_up()
        [peak_kib] = re.findall(r"VmHWM:\s*(\d+)", pathlib.Path(f"/proc/{group.workers[0].pid}/status").read_text())
        print(f"{partitions} partitions: {int(peak_kib) >> 10} MiB")
        # The program itself, and the queues of the client.
        assert int(peak_kib) >> 10 < limit_mib + 24 + 3 * partitions
        group.check.judge(group.read_on)


@pytest.mark.parametrize("change", ["none", "reset", "undo", "import", "copy", "shorter log", "newer records"])
def test_finished_records_come_again_after_any_change(change: str, own_server: Server, request: pytest.FixtureRequest) -> None:
    cli = Cli(request.config.getoption("--cli"), own_server)
    with billing(request, own_server, 1) as group, own_server.connect() as connection:
        cli.run("topic", "config", "orders", "--set", "retention.ms=-1", "--yes").ok()
        group.write(150 if change == "shorter log" else 170, time_ms=MAP_TIME_MS + (change == "newer records"))
        for name in ("billing", "other"):
            wire.commit(connection, name, {("orders", 0): (100, MAP)})
        [partition] = cli.run("group", "describe", "billing", "--format", "json").json()["groups"][0]["partitions"]
        assert partition["metadata_decoded"]["done_ranges"] == [[101, 102], [105, 164]]
        if change == "reset":
            said = cli.run("group", "reset", "billing", "100", "--topic", "orders", "--keep-metadata", "--yes")
            assert said.ok() and "also repeats up to 62 records" in said.err
        elif change == "undo":
            cli.run("group", "reset", "billing", "latest", "--topic", "orders", "--yes").ok()
            cli.run("group", "undo", "billing", "--yes").ok()
        elif change == "import":
            (group.folder / "export").write_text(cli.run("group", "export", "billing").ok())
            cli.run("group", "import", str(group.folder / "export"), "--yes").ok()
        elif change == "copy":
            cli.run("group", "copy", "other", "billing", "--yes").ok()
        group.start()
        group.check.judge(group.read_on, skips=frozenset(range(100)) | (IN_MAP if change == "none" else frozenset()))
