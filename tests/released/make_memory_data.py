"""Lets a released program write the subscriptions and the memory that crates/cli/tests/commands/released_memory.rs opens.

    PYTHONPATH=interop python tests/released/make_memory_data.py PROGRAM FOLDER

It needs confluent-kafka, and a program of 0.2.0 or later.
"""

import contextlib
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from confluent_kafka import Consumer, TopicPartition, admin
from make_data import SETTINGS, Server, done, pack, set_config
from make_team_data import WITHOUT_RETENTION, consume_one, fill

from harness.patience import PATIENCE_SECONDS

#: The exit code of `doctor` for a critical finding, and for a warning.
FOUND = (12, 11)
#: A stop of less than a minute counts as a restart.
LONG_STOP_SECONDS = 61


def read_three_orders(server: Server) -> None:
    """A member of `billing` subscribes to `orders` and the empty topic `quiet`, and commits only offset 3 of `orders`."""
    for topic in ("orders", "quiet"):
        server.run("topic", "create", topic, "--partitions", "1")
    fill(server.address, "orders", 0, range(5))
    settings = {**server.client, "group.id": "billing", "enable.auto.commit": False, "auto.offset.reset": "earliest"}
    with contextlib.closing(Consumer(settings)) as consumer:
        consumer.subscribe(["orders", "quiet"])
        assert len(consumer.consume(3, PATIENCE_SECONDS)) == 3
        consumer.commit(offsets=[TopicPartition("orders", 0, 3)], asynchronous=False)
        server.run("group", "describe", "billing")


def delete_and_fill_quiet_topic(server: Server) -> None:
    done(server.admin.delete_consumer_groups(["billing"]))
    fill(server.address, "quiet", 0, range(2))


def outlast_retention(server: Server) -> None:
    """The group `lake` stops at offset 2 of `readings` for longer than the retention, and returns to a log that starts at 5."""
    server.run("topic", "create", "readings", "--partitions", "1", "--config", "retention.ms=1000")
    fill(server.address, "readings", 0, range(8))
    consume_one(server.address, "lake", "readings", 0, 1)
    time.sleep(LONG_STOP_SECONDS)
    done(server.admin.delete_records([TopicPartition("readings", 0, 5)]))
    consume_one(server.address, "lake", "readings", 0, 7)


def subscriptions(program: str, target: Path, work: Path) -> None:
    """The server and a recorder see the subscription and the deletion."""
    folder = work / "folder-subscribed"
    recorded = work / "recorded-subscribed"
    os.environ["XDG_DATA_HOME"] = str(work / "unused")
    server = Server(program, folder, SETTINGS + WITHOUT_RETENTION)
    command = [program, "record", "--bootstrap", server.address, "--recorded", str(recorded), "--sample-interval", "1s"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as recorder:
        assert recorder.stdout
        try:
            read_three_orders(server)
            delete_and_fill_quiet_topic(server)
            next(line for line in recorder.stdout if "billing deletion" in line)
            assert "deletion" in server.run("group", "history", "billing")
        finally:
            recorder.terminate()
            recorder.wait()
            server.stop()
    pack(folder, target)
    pack(recorded, target)


def memory(program: str, target: Path, work: Path) -> None:
    """The server keeps no history. `group describe` keeps a poll before the deletion, and `doctor` the events and the long stop."""
    folder = work / "folder-remembered"
    os.environ["XDG_DATA_HOME"] = str(work / "home")
    server = Server(program, folder, [*SETTINGS, *WITHOUT_RETENTION, "milepost.history.enable=false"])
    try:
        read_three_orders(server)
        delete_and_fill_quiet_topic(server)
        outlast_retention(server)
        assert subprocess.run([program, "doctor", "--bootstrap", server.address], check=False).returncode in FOUND
        # From now on, only the memory shows the loss.
        set_config(server, admin.ResourceType.TOPIC, "readings", "retention.ms", "-1")
    finally:
        server.stop()
    pack(folder, target)
    pack((work / "home" / "milepost").rename(work / "memory"), target)


def main(program: str, target: Path) -> None:
    with tempfile.TemporaryDirectory() as work:
        os.environ["XDG_CACHE_HOME"] = work
        subscriptions(program, target, Path(work))
        memory(program, target, Path(work))


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]))
