"""Lets a released program write the data that released_decisions.rs and released_page.rs in crates/cli/tests/commands open.

    PYTHONPATH=interop python tests/released/make_team_data.py PROGRAM FOLDER

It needs confluent-kafka, and a program of 0.2.0 or later.
"""

import contextlib
import http.server
import json
import os
import re
import subprocess
import sys
import tempfile
import threading
import time
import urllib.parse
import urllib.request
from collections.abc import Callable, Iterable
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition
from make_data import SETTINGS, TIME_MS, Server, pack, write

from harness import wire
from harness.patience import PATIENCE_SECONDS, wait_until

#: Runs a command of the released program against a server, and returns its output.
Run = Callable[..., str]

#: The user whom the operations and acknowledgements name.
USER = "ann"
#: With this setting, a server deletes no record while the data is written.
WITHOUT_RETENTION = ["log.retention.check.interval.ms=86400000"]
PAGE_URL = "https://milepost.example.com"


def commit_as_tool(address: str, group: str, topic: str, partition: int, offset: int) -> None:
    with wire.Connection(address) as connection:
        wire.find_coordinator(connection, group)
        assert wire.commit(connection, group, {(topic, partition): (offset, "")}) == {(topic, partition): wire.NO_ERROR}


def consume_one(address: str, group: str, topic: str, partition: int, offset: int) -> None:
    """A member of the group reads the record at this offset, and commits."""
    settings = {"bootstrap.servers": address, "group.id": group, "client.id": group, "enable.auto.commit": False}
    with contextlib.closing(Consumer(settings)) as consumer:
        consumer.subscribe([topic], on_assign=lambda member, _: member.assign([TopicPartition(topic, partition, offset)]))
        message = consumer.poll(PATIENCE_SECONDS)
        assert message and message.offset() == offset
        consumer.commit(message=message, asynchronous=False)


def fill(address: str, topic: str, partition: int, numbers: Iterable[int], step_ms: int = 0) -> None:
    """Writes each record as a batch of its own, so that a fetch or a segment can begin with it."""
    producer = Producer({"bootstrap.servers": address})
    for number in numbers:
        write(producer, topic, partition, [("k", f"{topic.removeprefix('old.')}-{partition}-{number}")], TIME_MS + number * step_ms)


def event_kinds(run: Run, group: str) -> list[str]:
    """The command waits until the server's history has all commits so far."""
    return [event["kind"] for event in json.loads(run("group", "history", group, "--format", "json"))["events"]]


def protect(run: Run, address: str) -> None:
    """The topic `held` has five segments, and a retention of no bytes. The protected group `audit` has read two of them."""
    run("topic", "create", "held", "--partitions", "1", "--config", "retention.bytes=0", "--config", "segment.ms=1000")
    fill(address, "held", 0, range(5), step_ms=60_000)
    run("group", "create", "audit", "2", "--topic", "held", "--yes")
    run("group", "protect", "audit", "--max-bytes", "5000000", "--yes")


def jump(run: Run, address: str) -> None:
    """A consumer of the group `shipping` seeks over the offsets 1 to 3, which the server has never given to it."""
    run("topic", "create", "parcels", "--partitions", "1")
    fill(address, "parcels", 0, range(1))
    consume_one(address, "shipping", "parcels", 0, 0)
    fill(address, "parcels", 0, range(1, 5))
    consume_one(address, "shipping", "parcels", 0, 4)
    assert event_kinds(run, "shipping") == ["start", "jump"]


def skip(run: Run, address: str, recorded: Path | None = None) -> None:
    """The group `payroll` skips the offsets 1 and 2 in three partitions: acknowledged in 0, confirmed in 1, and still open in 2."""
    run("topic", "create", "wages", "--partitions", "3")
    for partition in range(3):
        fill(address, "wages", partition, range(1))
        consume_one(address, "payroll", "wages", partition, 0)
        fill(address, "wages", partition, range(1, 4))
    recorder_flags = ["--recorded", str(recorded)] if recorded else []

    commit_as_tool(address, "payroll", "wages", 0, 3)
    run("group", "acknowledge", "payroll", "--reason", "paid by hand")
    if recorded:
        run("group", "acknowledge", "payroll", "--reason", "paid in cash", *recorder_flags)
    run("group", "reset", "payroll", "3", "--topic", "wages:1", "--reason", "test records", "--yes", *recorder_flags)
    commit_as_tool(address, "payroll", "wages", 2, 3)
    assert event_kinds(run, "payroll").count("reset") == 3


def mirror(server: Server, target: Path) -> None:
    """The group `search` is at 20 in `events`. The mirror `old.events` lacks the first five records. Timestamps rise by 1 ms."""
    for topic, numbers in [("events", range(30)), ("old.events", range(5, 30))]:
        server.run("topic", "create", topic, "--partitions", "1")
        fill(server.address, topic, 0, numbers, step_ms=1)
    commit_as_tool(server.address, "search", "events", 0, 20)
    (target / "export-fingerprints.jsonl").write_text(server.run("group", "export", "search", "--fingerprints"))


def decisions(program: str, target: Path, work: Path) -> None:
    folder, recorded, operations = work / "folder-level-5", work / "recorded-acknowledged", work / "operations"
    os.environ["MILEPOST_SNAPSHOTS"] = str(operations)
    server = Server(program, folder, SETTINGS + WITHOUT_RETENTION)
    command = [program, "record", "--bootstrap", server.address, "--recorded", str(recorded), "--sample-interval", "1s"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as recorder:
        assert recorder.stdout
        try:
            protect(server.run, server.address)
            jump(server.run, server.address)
            skip(server.run, server.address, recorded)
            next(line for line in recorder.stdout if "payroll reset: wages:2" in line)
        finally:
            recorder.terminate()

    mirror(server, target)
    server.run("group", "reset", "search", "10", "--topic", "events", "--reason", "build the index again", "--yes")
    server.run("group", "undo", "search", "--yes")
    server.stop()
    for written in (folder, recorded, operations):
        pack(written, target)


def delete_user(run: Run) -> None:
    """The user `alice` stays, and `bob` is deleted."""
    with tempfile.NamedTemporaryFile("w") as password:
        password.write("secret")
        password.flush()
        for user in ("alice", "bob"):
            run("user", "create", user, "--password-file", password.name, "--yes")
    run("user", "delete", "bob", "--yes")


def level_8(program: str, target: Path, work: Path) -> None:
    """The server is started with a retention of 90 days, and a user is deleted."""
    folder = work / "folder-level-8"
    server = Server(program, folder, [*SETTINGS, "log.retention.ms=7776000000"])
    try:
        delete_user(server.run)
    finally:
        server.stop()
    pack(folder, target)


class Webhook(http.server.HTTPServer):
    """A receiver on loopback that keeps the bodies of its messages."""

    class Handler(http.server.BaseHTTPRequestHandler):
        server: Webhook

        def do_POST(self) -> None:
            self.server.bodies.append(self.rfile.read(int(self.headers["Content-Length"])).decode())
            self.send_response(204)
            self.end_headers()

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), self.Handler)
        self.bodies: list[str] = []
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def wait_for(self, reader: str, rule: str, status: str) -> None:
        def has_arrived() -> bool:
            alerts = [alert for body in self.bodies for alert in json.loads(body)["alerts"]]
            return any((alert["reader"], alert["rule"], alert["status"]) == (reader, rule, status) for alert in alerts)

        wait_until(has_arrived, f"no message says that {rule} of {reader} {status}")


def ask_page(url: str, path: str, form: bytes | None = None) -> str:
    request = urllib.request.Request(url + path, form, {"Origin": url, "X-User": USER})
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request) as response:
        return str(response.read().decode())


def acknowledge_on_page(url: str, reader: str, rule: str) -> None:
    path = f"/acknowledge?name={reader}&rule={rule}"
    [seen] = re.findall(r'name="seen" value="(\d+)"', ask_page(url, path))
    ask_page(url, path, urllib.parse.urlencode({"seen": seen, "reason": "known to the team"}).encode())


def create_topic_near_loss(server: Server) -> None:
    """The topic `orders` has two records, which retention deletes in half an hour, after two and a half."""
    server.run("topic", "create", "orders", "--partitions", "1", "--config", "retention.ms=9000000")
    write(Producer(server.client), "orders", 0, [("k", "first"), ("k", "second")], time_ms=int(time.time() * 1000) - 7_200_000)


def page(program: str, target: Path, work: Path) -> None:
    """A webhook hears of four groups. `accepted` is then acknowledged, `retired` is deleted, and `ahead` and `slow` stay open."""
    os.environ["MILEPOST_SNAPSHOTS"] = str(work / "snapshots")
    server = Server(program, work / "watched", SETTINGS)
    create_topic_near_loss(server)
    commit_as_tool(server.address, "slow", "orders", 0, 0)
    for group in ("accepted", "ahead", "retired"):
        commit_as_tool(server.address, group, "orders", 0, 99)

    webhook, settings = Webhook(), work / "notify.toml"
    delays = "begin_after_seconds = 0\nend_after_seconds = 0"
    settings.write_text(f'{delays}\n[webhooks.team]\nurl = "http://127.0.0.1:{webhook.server_port}"\n')
    command = [program, "ui", f"shop=kafka://{server.address}", "--listen", "0", "--interval", "0.2", "--notify", str(settings)]
    command += ["--allow-changes", "--behind-proxy", PAGE_URL, "--trusted-proxy", "127.0.0.1", "--user-header", "X-User"]
    subprocess.run([*command, "--notify-test"], check=True)
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout
        try:
            url = process.stdout.readline().split("ui=")[1].split()[0]
            webhook.wait_for("slow", "near-loss", "begins")
            webhook.wait_for("accepted", "beyond-log-end", "begins")
            acknowledge_on_page(url, "accepted", "beyond-log-end")
            webhook.wait_for("accepted", "beyond-log-end", "acknowledged")
            server.run("group", "delete", "retired", "--yes")
            webhook.wait_for("retired", "beyond-log-end", "ends")
        finally:
            process.terminate()
    server.stop()
    (target / "webhook.jsonl").write_text("".join(f"{body}\n" for body in webhook.bodies))
    pack(work / "snapshots" / "page", target)


def apply_on_page(url: str, query: str, reason: str) -> None:
    plan = ask_page(url, f"/plan?{query}")
    [plan_id] = re.findall(r'name="plan" value="(\w+)"', plan)
    boxes = [("accept", code) for code in re.findall(r'name="accept" value="([\w-]+)"', plan)]
    ask_page(url, f"/apply?{query}", urllib.parse.urlencode([("plan", plan_id), ("reason", reason), *boxes]).encode())
    wait_until(lambda: "The plan was applied" in ask_page(url, f"/operation?id={plan_id}"), f"the page has not applied {query}")


def results(program: str, target: Path, work: Path) -> None:
    """Three groups are at offset 4 of `orders`. The page moves `billing` back to 1 and `search` to the end, and deletes `retired`."""
    folder = work / "folder-changed"
    snapshots = work / "results"
    os.environ["MILEPOST_SNAPSHOTS"] = str(snapshots)
    server = Server(program, folder, SETTINGS)
    try:
        server.run("topic", "create", "orders", "--partitions", "1")
        fill(server.address, "orders", 0, range(6))
        for group in ("billing", "search", "retired"):
            consume_one(server.address, group, "orders", 0, 3)

        command = [program, "ui", f"shop=kafka://{server.address}", "--listen", "0", "--allow-changes"]
        command += ["--behind-proxy", PAGE_URL, "--trusted-proxy", "127.0.0.1", "--user-header", "X-User"]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
            assert process.stdout
            try:
                url = process.stdout.readline().split("ui=")[1].split()[0]
                apply_on_page(url, "name=billing&to=1", "bill again")
                apply_on_page(url, "name=search&to=latest", "test records")
                apply_on_page(url, "name=retired&delete=group", "not needed")
            finally:
                process.terminate()
    finally:
        server.stop()
    pack(folder, target)
    pack(snapshots, target)


def main(program: str, target: Path) -> None:
    with tempfile.TemporaryDirectory() as work:
        os.environ.update(XDG_DATA_HOME=work, SUDO_USER=USER)
        decisions(program, target, Path(work))
        level_8(program, target, Path(work))
        page(program, target, Path(work))
        results(program, target, Path(work))


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]))
