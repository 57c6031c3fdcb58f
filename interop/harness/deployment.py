"""Takes a consumer's program through the life of a service on a real Kafka, and notes the records that it gets.

The program reads the topic `orders` in the group `billing`, and reports each record as it would to a sweep. Here the reports go to the
record check, and nothing of milepost runs.
"""

import contextlib
import http.server
import json
import os
import pathlib
import signal
import subprocess
import threading
import time
from collections.abc import Iterator

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

from harness import batches, wire
from harness.patience import PATIENCE_SECONDS, sleep_at_least, wait_until
from harness.record_check import RecordCheck
from harness.server import Server

PARTITIONS = range(3)
# Short timeouts, as the programs ask for them in a sweep.
SETTINGS = {
    "group.initial.rebalance.delay.ms": "0",
    "group.min.session.timeout.ms": "1000",
    "group.consumer.min.session.timeout.ms": "1000",
    "group.consumer.session.timeout.ms": "4000",
    "group.consumer.min.heartbeat.interval.ms": "100",
    "group.consumer.heartbeat.interval.ms": "100",
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
}
# Each burst is a transaction with this many records in each partition. Its marker leaves a gap.
BURST_RECORDS = 7
# The producer writes more while fewer records wait, so that the consumers always have work.
BACKLOG_RECORDS = 30
WRITE_SECONDS_MAX = 10
# Longer than the programs' intervals of automatic commits, and shorter than their max.poll.interval.ms.
COMMIT_SECONDS = 1.2
# This many bursts wait at a restart of the broker, because a stalled client may still get a poll through now and then.
WAITING_BURSTS = 10
# A consumer that has not caught up this long after a restart of the broker has stalled.
STALL_SECONDS = 60
# How long a truncated log stays short after the consumer is back at work in the other partitions.
SHORT_LOG_SECONDS = 8


def number(partition: int, offset: int) -> int:
    return offset * len(PARTITIONS) + partition


def cut_log(kafka: Server, topic: str, offset: int) -> None:
    """Removes the batches from this offset on from partition 0 of a stopped Kafka. Its next start rebuilds the other files."""
    data = pathlib.Path(kafka.data)
    (segment,) = data.rglob(f"{topic}-0/*.log")
    segment.write_bytes(b"".join(whole for base, _, _, whole in batches.headers(segment.read_bytes()) if base < offset))
    for path in [*segment.parent.glob("*index"), *segment.parent.glob("*.snapshot")]:
        path.unlink()


class Copy:
    """One process of the program, with a port of its own for its reports. It starts again if it ends by itself."""

    def __init__(self, deployment: Deployment) -> None:
        self.deployment = deployment
        self.reports = 0
        # While it is set, the next report gets no answer, and does not count: its record is in work until the process is killed.
        self.hangs = False
        self.has_hung = threading.Event()
        self.has_ended = threading.Event()
        copy = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
                status = copy.take(body if isinstance(body, list) else [body])
                # The process may have ended meanwhile.
                with contextlib.suppress(ConnectionError):
                    self.send_response(status)
                    self.send_header("Content-Length", "2")
                    self.end_headers()
                    self.wfile.write(b"{}")

            def log_message(self, *_: object) -> None:
                pass

        self.control = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        threading.Thread(target=self.control.serve_forever, daemon=True).start()
        self.process = self.spawn()

    def spawn(self) -> subprocess.Popen[bytes]:
        environment = {
            **self.deployment.environment,
            "KAFKA_BOOTSTRAP_SERVERS": self.deployment.kafka.bootstrap,
            "SPRING_KAFKA_BOOTSTRAP_SERVERS": self.deployment.kafka.bootstrap,
            "MILEPOST_CONTROL": f"http://127.0.0.1:{self.control.server_port}",
        }
        command = ["sh", "-c", f"exec {self.deployment.command}"]
        return subprocess.Popen(command, cwd=self.deployment.folder, env=environment, stdout=subprocess.DEVNULL)

    def take(self, reports: list[dict[str, int]]) -> int:
        """Returns the HTTP status of the answer."""
        with self.deployment.lock:
            is_hanging, self.hangs = self.hangs, False
        if is_hanging:
            self.has_hung.set()
            self.has_ended.wait(PATIENCE_SECONDS)
            return 500
        if not self.deployment.note([(report["partition"], report["offset"]) for report in reports]):
            return 500
        self.reports += len(reports)
        return 200

    def end(self, how: signal.Signals) -> None:
        self.deployment.copies.remove(self)
        self.process.send_signal(how)
        self.process.wait(PATIENCE_SECONDS)
        self.has_ended.set()
        self.control.shutdown()
        self.control.server_close()


class Deployment:
    def __init__(self, kafka: Server, command: str, folder: pathlib.Path, environment: dict[str, str] | None = None) -> None:
        self.kafka = kafka
        self.command = command
        self.folder = folder
        self.environment = environment or dict(os.environ)
        self.lock = threading.Lock()
        self.check = RecordCheck()
        self.copies: list[Copy] = []
        # The records that came again although the group had committed past them, or had had the time to.
        self.needless: list[int] = []
        # For each partition, the offset below which no record may come again.
        self.settled = dict.fromkeys(PARTITIONS, 0)
        self.written: dict[int, list[int]] = {partition: [] for partition in PARTITIONS}
        self.highest = dict.fromkeys(PARTITIONS, -1)
        self.to_fail: set[int] = set()
        self.last_write = time.monotonic()

        with kafka.connect() as connection:
            wire.create_topic(connection, "orders", len(PARTITIONS))
            # A new Kafka creates the log of the offsets on the first request.
            wire.find_coordinator(connection, "billing")
        self.connect_producer()
        self.observer = Consumer({"bootstrap.servers": kafka.bootstrap, "group.id": "billing"})

    def connect_producer(self) -> None:
        self.producer = Producer({"bootstrap.servers": self.kafka.bootstrap, "transactional.id": "orders", "linger.ms": 20})
        self.producer.init_transactions(PATIENCE_SECONDS)

    def note(self, records: list[tuple[int, int]]) -> bool:
        """Returns whether the work on these records succeeds."""
        with self.lock:
            if failing := self.to_fail & {number(*record) for record in records}:
                self.to_fail -= failing
                return False
            for partition, offset in records:
                if self.check.deliveries[number(partition, offset)] and offset < self.settled[partition]:
                    self.needless.append(number(partition, offset))
                self.check.processed([number(partition, offset)])
                self.highest[partition] = max(self.highest[partition], offset)
        return True

    def write(self, partitions: range = PARTITIONS) -> None:
        self.last_write = time.monotonic()
        stored: list[tuple[int, int]] = []
        self.producer.begin_transaction()
        for partition in partitions:
            for index in range(BURST_RECORDS):
                order = f"order {len(self.check.written)} {partition} {index}"
                self.producer.produce(
                    "orders", order, order, partition, on_delivery=lambda _, sent: stored.append((sent.partition(), sent.offset()))
                )
        self.producer.commit_transaction(PATIENCE_SECONDS)
        assert len(stored) == len(partitions) * BURST_RECORDS
        for partition, offset in stored:
            self.written[partition].append(offset)
            self.check.wrote([number(partition, offset)])

    def backlog(self) -> int:
        return sum(offset > self.highest[partition] for partition in PARTITIONS for offset in self.written[partition])

    def look_after(self) -> None:
        for copy in self.copies:
            if copy.process.poll() is not None:
                copy.process = copy.spawn()
        # The coordinator may still be loading. The next look then gets the offsets.
        with contextlib.suppress(KafkaException):
            asked = [TopicPartition("orders", partition) for partition in PARTITIONS]
            for stored in self.observer.committed(asked, PATIENCE_SECONDS):
                self.settled[stored.partition] = max(self.settled[stored.partition], stored.offset)

    def work_until(self, copy: Copy, reports: int) -> None:
        """Keeps records flowing until the copy has processed this many more."""
        goal = copy.reports + reports

        def is_reached() -> bool:
            self.look_after()
            # Records that a consumer has dropped look like a backlog until later ones come.
            if self.backlog() < BACKLOG_RECORDS or time.monotonic() > self.last_write + WRITE_SECONDS_MAX:
                self.write()
            return copy.reports >= goal

        wait_until(is_reached, "the consumer did not go on")

    def catch_up(self) -> None:
        """Waits until the consumers have processed the last record of each partition. One that drops records gets further ones."""
        last_progress = time.monotonic()
        deliveries = self.check.deliveries.total()

        def has_caught_up() -> bool:
            nonlocal last_progress, deliveries
            self.look_after()
            if self.check.deliveries.total() > deliveries:
                last_progress = time.monotonic()
                deliveries = self.check.deliveries.total()
            if self.backlog() > 0 and time.monotonic() > last_progress + 10:
                self.write()
                last_progress = time.monotonic()
            return self.backlog() == 0 and time.monotonic() > last_progress + COMMIT_SECONDS

        wait_until(has_caught_up, "the consumer did not catch up")

    def start(self) -> Copy:
        self.copies.append(Copy(self))
        return self.copies[-1]

    def run(self) -> None:
        """A scale-out, a scale-in, a kill, some failures of the handler, and a restart."""
        first = self.start()
        self.work_until(first, 30)

        second = self.start()
        self.work_until(second, 20)
        second.end(signal.SIGTERM)
        self.catch_up()

        self.work_until(first, 10)
        first.hangs = True
        wait_until(first.has_hung.is_set)
        sleep_at_least(COMMIT_SECONDS, "a timer may commit the record at which the consumer hangs")
        first.end(signal.SIGKILL)
        third = self.start()
        self.catch_up()

        # A poll that has the last of these records of one partition goes on with another.
        with self.lock:
            self.write()
            self.to_fail = {number(partition, offset) for partition in PARTITIONS for offset in self.written[partition][-2:]}
        self.catch_up()

        third.end(signal.SIGTERM)
        self.settled = {partition: self.highest[partition] + 1 for partition in PARTITIONS}
        self.start()
        self.write()
        self.catch_up()

    def reads_to_the_end(self) -> bool:
        """Unlike `catch_up`, this writes nothing, and gives up on a consumer that stalls."""
        deadline = time.monotonic() + STALL_SECONDS

        def has_finished_or_stalled() -> bool:
            if self.backlog() == 0 or time.monotonic() >= deadline:
                return True
            self.look_after()
            return False

        wait_until(has_finished_or_stalled, pause_seconds=0.2)
        sleep_at_least(COMMIT_SECONDS, "a timer may commit the last records")
        return self.backlog() == 0

    def restart_broker(self) -> None:
        """Raises the leader epoch while records wait."""
        for copy in list(self.copies):
            copy.end(signal.SIGTERM)
        for _ in range(WAITING_BURSTS):
            self.write()
        self.kafka.stop()
        self.kafka.start()
        self.connect_producer()
        self.start()
        self.reads_to_the_end()

    def truncate(self) -> None:
        """The first partition loses its last burst, and gets two new ones. As in the sweep, the consumer is back before them."""
        self.write()
        assert self.reads_to_the_end()
        lost = self.written[0][-BURST_RECORDS:]
        self.kafka.stop()
        cut_log(self.kafka, "orders", lost[0])
        with self.lock:
            del self.written[0][-BURST_RECORDS:]
            self.highest[0] = self.written[0][-1]
            for offset in lost:
                self.check.written.remove(number(0, offset))
                del self.check.deliveries[number(0, offset)]
        needless_before = len(self.needless)

        self.kafka.start()
        self.connect_producer()
        self.write(PARTITIONS[1:])
        self.reads_to_the_end()
        sleep_at_least(SHORT_LOG_SECONDS, "the consumer gets time to notice the shorter log")
        self.write()
        self.write()
        assert self.written[0][-2 * BURST_RECORDS] == lost[0], "the new records must get the lost offsets"
        self.reads_to_the_end()
        # A client that does not know where the logs diverge is right to read everything again.
        del self.needless[needless_before:]


@contextlib.contextmanager
def deployed(kafka: Server, command: str, folder: pathlib.Path, environment: dict[str, str] | None = None) -> Iterator[Deployment]:
    deployment = Deployment(kafka, command, folder, environment)
    try:
        yield deployment
    finally:
        for copy in list(deployment.copies):
            copy.end(signal.SIGKILL)
        deployment.observer.close()
