"""Lets a released program write the silences, baselines and kept groups that crates/cli/tests/commands/released_monitor.rs opens.

    PYTHONPATH=interop python tests/released/make_monitor_data.py PROGRAM FOLDER

It needs confluent-kafka, and a program of 0.2.0 or later.
"""

import contextlib
import json
import os
import subprocess
import sys
import tempfile
import time
import urllib.parse
from pathlib import Path

from confluent_kafka import Consumer, Producer
from make_data import SETTINGS, Server, pack, write
from make_team_data import PAGE_URL, WITHOUT_RETENTION, ask_page, commit_as_tool, create_topic_near_loss, event_kinds, fill

from harness.patience import PATIENCE_SECONDS

#: A baseline is known after this many commits.
COMMITS = 10
COMMITS_MAX = 200


def has_saved_baseline(clusters: Path) -> bool:
    for file in clusters.glob("*/*.behaviour"):
        topics = json.loads(file.read_text())["content"].get("billing", {}).get("clocks", {}).get("topics", {})
        if "bills" in topics and topics["bills"]["commits"] == COMMITS:
            return True
    return False


def teach_baseline(server: Server, clusters: Path) -> None:
    """A member of `billing` commits three records of `bills` every second, until the page has saved that baseline."""
    producer = Producer(server.client)
    settings = {**server.client, "group.id": "billing", "enable.auto.commit": False, "auto.offset.reset": "earliest"}
    with contextlib.closing(Consumer(settings)) as consumer:
        consumer.subscribe(["bills"])
        for _ in range(COMMITS_MAX):
            write(producer, "bills", 0, [("k", "bill")] * 3, time_ms=int(time.time() * 1000))
            assert len(consumer.consume(3, PATIENCE_SECONDS)) == 3
            time.sleep(1)
            consumer.commit(asynchronous=False)
            if has_saved_baseline(clusters):
                return
    raise AssertionError("the page has saved no baseline")


def let_offsets_expire(program: str, folder: Path) -> None:
    settings = ["offsets.retention.minutes=1", "offsets.retention.check.interval.ms=1000"]
    server = Server(program, folder, SETTINGS + WITHOUT_RETENTION + settings)
    try:
        # A server expires nothing in the first 15 minutes after a restart.
        while "expiry" not in event_kinds(server.run, "kept"):
            time.sleep(5)
    finally:
        server.stop()


def main(program: str, target: Path, work: Path) -> None:
    """`slow` is near a loss, three groups are beyond the end and two of them silenced, and `kept` is at offset 3 of `parcels`."""
    os.environ.update(XDG_DATA_HOME=str(work), MILEPOST_SNAPSHOTS=str(work / "snapshots"))
    folder = work / "folder-monitored"
    state = work / "snapshots" / "page"
    clusters = work / "milepost" / "clusters"
    server = Server(program, folder, SETTINGS + WITHOUT_RETENTION)
    try:
        create_topic_near_loss(server)
        for topic in ("bills", "parcels"):
            server.run("topic", "create", topic, "--partitions", "1")
        fill(server.address, "parcels", 0, range(5))
        commit_as_tool(server.address, "slow", "orders", 0, 0)
        for group, offset in [("kept", 3), ("ahead", 99), ("payments.eu", 99), ("search", 99)]:
            commit_as_tool(server.address, group, "parcels", 0, offset)

        command = [program, "ui", "--bootstrap", server.address, "--listen", "0", "--metrics", "0", "--interval", "0.2"]
        command += ["--allow-changes", "--behind-proxy", PAGE_URL, "--trusted-proxy", "127.0.0.1", "--user-header", "X-User"]
        with subprocess.Popen([*command, "--keep-offsets", "kept"], stdout=subprocess.PIPE, text=True) as page:
            assert page.stdout
            try:
                url = page.stdout.readline().split("ui=")[1].split()[0]
                for readers, rule in [("refunds, payments.*", ""), ("search", "beyond-log-end"), ("ahead", "stuck")]:
                    form = {"readers": readers, "rule": rule, "duration": "7d", "reason": "planned work"}
                    ask_page(url, "/silence", urllib.parse.urlencode(form).encode())
                teach_baseline(server, clusters)
            finally:
                page.terminate()
    finally:
        server.stop()

    assert list(state.glob("*.kept")), "the page has saved no topics of kept groups"
    pack(folder, target)
    pack(state.rename(work / "monitor"), target)
    pack(clusters.rename(work / "clusters-monitored"), target)

    expired = folder.rename(work / "folder-expired")
    let_offsets_expire(program, expired)
    pack(expired, target)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary:
        main(sys.argv[1], Path(sys.argv[2]), Path(temporary))
