"""The start on Kafka and the guides to lag and repairs: each story stages the reader's situation, and follows the page."""

import contextlib
import pathlib
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from confluent_kafka import Consumer, KafkaException, TopicPartition

from harness import batches, wire
from harness.asked import BESIDE
from harness.cli import Cli
from harness.groups import move_from_outside, stop_at
from harness.live import MODES, QUICK_SERVER
from harness.page import DOCS, Reader
from harness.patience import sleep_at_least, wait_until

pytestmark = pytest.mark.own_binary

GUIDES = DOCS / "guides"
MINUTE_MS = 60_000
HOUR_MS = 60 * MINUTE_MS
# The pages show what a reader with Apache Kafka sees, which keeps no history.
LIKE_KAFKA = {**QUICK_SERVER, "milepost.history.enable": "false", "offsets.retention.check.interval.ms": "100"}


@pytest.fixture
def reader(new_server: Any, pytestconfig: pytest.Config, tmp_path: pathlib.Path) -> Iterator[Reader]:
    server = new_server(settings=LIKE_KAFKA).start()
    yield Reader(pytestconfig.getoption("--cli"), server, tmp_path)
    server.end()


def orders(first: int, end: int) -> list[str]:
    return [f"order {number}" for number in range(first, end)]


def create(reader: Reader, partitions: int = 1) -> None:
    with reader.server.connect() as connection:
        wire.create_topic(connection, "orders", partitions)
        wire.wait_for_leaders(connection, "orders", partitions)
        wire.find_coordinator(connection, "billing")


def write(reader: Reader, values: list[str], age_ms: int = 0, partition: int = 0) -> None:
    batch = batches.batch([value.encode() for value in values], timestamp=int(time.time() * 1000) - age_ms)
    with reader.server.connect() as connection:
        assert wire.produce(connection, "orders", partition, batch)[0] == wire.NO_ERROR


def billing_has_read_ten_of_a_hundred(reader: Reader) -> None:
    create(reader)
    write(reader, orders(0, 100))
    stop_at(reader.server, "billing", "orders", [10])


def committed(reader: Reader) -> int | None:
    with reader.server.connect() as connection:
        offset: int | None = wire.committed(connection, "billing", "orders")
    return offset


def next_records(reader: Reader) -> list[str]:
    """All that a consumer of the group gets."""
    lines = reader.shell("milepost consume orders --group billing --until-end").splitlines()
    return [line for line in lines if not line.startswith("milepost: ")]


def exits_with(reader: Reader, code: int, command: str) -> dict[str, Callable[[], str]]:
    """For `Reader.follow`, which expects 0 of every other command."""
    return {command: lambda: reader.shell(f"code=0; {command} || code=$?; [[ $code == {code} ]]")}


def section(reader: Reader, page: pathlib.Path, heading: str) -> pathlib.Path:
    """One section as a page, for a guide with several situations."""
    [text] = [part for part in page.read_text().split("\n## ") if part.startswith(f"{heading}\n")]
    part = pathlib.Path(reader.home, page.name)
    part.write_text(text)
    return part


@contextlib.contextmanager
def running_consumer(reader: Reader) -> Iterator[list[str]]:
    """A consumer that commits each order, and tries any other record again and again. Yields what it has processed."""
    processed: list[str] = []
    stopped = threading.Event()
    settings = {"bootstrap.servers": reader.server.bootstrap, "group.id": "billing", **BESIDE, **MODES["eager"]}
    settings |= {"enable.auto.commit": False, "fetch.wait.max.ms": 100, "log_level": 2}

    def loop() -> None:
        with contextlib.closing(Consumer(settings)) as consumer:
            consumer.subscribe(["orders"])
            while not stopped.is_set():
                message: Any = consumer.poll(0.1)
                if message is None or message.error():
                    continue
                # A removed member may neither commit nor seek.
                with contextlib.suppress(KafkaException):
                    if message.value().startswith(b"order "):
                        processed.append(message.value().decode())
                        consumer.commit(message, asynchronous=False)
                    else:
                        consumer.seek(TopicPartition("orders", 0, message.offset()))
                        sleep_at_least(0.1, "the consumer backs off before a retry", unless=stopped)

    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(loop)
        try:
            yield processed
        finally:
            stopped.set()
            running.result()


def test_the_start_on_kafka(reader: Reader) -> None:
    billing_has_read_ten_of_a_hundred(reader)
    # The story has the program and the address already; `str` stands in with no output.
    done = {"cargo run -- --version": str, "export MILEPOST_BOOTSTRAP=kafka-1:9092": str}
    assert reader.follow(DOCS / "start-kafka.md", done) == 4
    assert next_records(reader) == orders(10, 100)


def test_the_guide_to_lag(reader: Reader) -> None:
    create(reader, 3)
    for partition, age_ms in enumerate([0, 27 * HOUR_MS, 0]):
        write(reader, orders(100 * partition, 100 * partition + 100), age_ms, partition)
    stop_at(reader.server, "billing", "orders", [100, 10, 100])
    stop_at(reader.server, "shipping", "orders", [100, 100, 100])
    assert reader.follow(GUIDES / "lag.md", exits_with(reader, 11, "milepost doctor billing --lag-limit 'billing=30m'")) == 2
    assert next_records(reader) == orders(110, 200)


def test_the_guide_to_a_stuck_consumer(reader: Reader) -> None:
    create(reader)
    write(reader, [*orders(0, 10), "<html>502 Bad Gateway</html>", *orders(11, 100)])
    stop_at(reader.server, "billing", "orders", [0])
    page = GUIDES / "unblock.md"
    with running_consumer(reader) as processed:
        wait_until(lambda: committed(reader) == 10)
        assert reader.follow(section(reader, page, "Find the record"))
        assert reader.follow(section(reader, page, "Skip the record"))
        wait_until(lambda: committed(reader) == 100)
        assert reader.follow(section(reader, page, "Check the result"))
    assert processed == orders(0, 10) + orders(11, 100)


def test_the_guide_to_a_replay(reader: Reader) -> None:
    create(reader)
    write(reader, orders(0, 70), 3 * HOUR_MS)
    write(reader, orders(70, 100), 20 * MINUTE_MS)
    stop_at(reader.server, "billing", "orders", [100])
    assert reader.follow(GUIDES / "replay.md") == 3
    assert next_records(reader) == orders(70, 100)


def test_the_undo_of_a_reset(reader: Reader) -> None:
    billing_has_read_ten_of_a_hundred(reader)
    move_from_outside(reader.server, "billing", "orders", 100)
    write(reader, orders(100, 105))
    stop_at(reader.server, "billing", "orders", [105])
    history = "milepost group history billing --columns what,details,id"

    def with_one_progress_row() -> str:
        # The clock decides into how many rows the history divides the progress.
        lines = reader.shell(history).splitlines()
        progress = [line for line in lines if line.startswith("progress ")]
        return "\n".join([*(line for line in lines if line not in progress), progress[-1]])

    assert reader.follow(section(reader, GUIDES / "undo.md", "Undo a reset"), {history: with_one_progress_row}) == 2
    assert next_records(reader) == orders(10, 105)


def test_the_undo_of_a_deletion(reader: Reader) -> None:
    billing_has_read_ten_of_a_hundred(reader)
    reader.shell("milepost group delete billing --yes --no-snapshot")
    check = exits_with(reader, 1, "milepost group describe billing")
    assert reader.follow(section(reader, GUIDES / "undo.md", "Bring back a deleted group"), check) == 1
    assert next_records(reader) == orders(10, 100)


def test_the_undo_of_an_expiry(reader: Reader) -> None:
    billing_has_read_ten_of_a_hundred(reader)
    # Version 2 of OffsetCommit has a retention of its own, here 1 ms. That of the server is at least a minute.
    offsets = wire.array([wire.text("orders") + wire.array([wire.i32(0) + wire.i64(10) + wire.text("")])])
    with reader.server.connect() as connection:
        connection.ask(wire.OFFSET_COMMIT, 2, wire.text("billing") + wire.i32(-1) + wire.text("") + wire.i64(1) + offsets)
    wait_until(lambda: committed(reader) is None)
    doctor = exits_with(reader, 12, "milepost doctor")
    assert reader.follow(section(reader, GUIDES / "undo.md", "Restore expired offsets"), doctor) == 1
    assert next_records(reader) == orders(10, 100)


def test_the_guide_to_the_recorder(reader: Reader, pytestconfig: pytest.Config) -> None:
    billing_has_read_ten_of_a_hundred(reader)
    with contextlib.ExitStack() as stack:
        cli = Cli(pytestconfig.getoption("--cli"), reader.server)
        stack.callback(cli.end)

        def record() -> str:
            recorder = cli.start("record", "--recorded", "topic:")
            return str(recorder.process.stderr.readline() + recorder.line())

        assert reader.follow(GUIDES / "recorder.md", {"milepost record --recorded topic:": record}) == 1
        move_from_outside(reader.server, "billing", "orders", 100)
        assert "billing reset: orders:0 10 -> 100" in cli.running[0].line()
        reader.shell("milepost group undo billing --yes")
    assert next_records(reader) == orders(10, 100)
