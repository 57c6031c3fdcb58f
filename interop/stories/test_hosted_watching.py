"""Watching a cluster that bills traffic, hides the settings of topics, or has offsets without records."""

import json
import pathlib
import re
import time
import urllib.request

import pytest

from harness import batches, wire, wire_admin
from harness.cli import Cli
from harness.metered import Metered
from harness.patience import PATIENCE_SECONDS, sleep_at_least, wait_until

TOPIC, OFFSETS = "orders", "__consumer_offsets"
SETTINGS = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found": "true",
    "offsets.topic.num.partitions": "1",
}
BACKLOG_SECONDS, BATCH_SECONDS = 7200, 20


class Scene:
    def __init__(self, proxy, cli, connection):
        self.proxy = proxy
        self.cli = cli
        self.connection = connection
        self.partitions = range(0)
        self.metrics_url = ""

    def create(self, partitions, retention_seconds=86_400):
        self.partitions = range(partitions)
        setting = f"retention.ms={retention_seconds * 1000}"
        self.cli.run("topic", "create", TOPIC, "--partitions", str(partitions), "--config", setting).ok()
        wire.find_coordinator(self.connection, "billing")

    def write(self, count, at):
        batch = wire.blob(batches.batch([b"x" * 50] * count, timestamp=int(at * 1000)))
        topic = wire.text(TOPIC) + wire.array([wire.i32(index) + batch for index in self.partitions])
        self.connection.ask(wire.PRODUCE, 5, wire.text(None) + wire.i16(-1) + wire.i32(30_000) + wire.array([topic]))

    def write_backlog(self):
        """Each partition gets a record for each second of the last two hours."""
        begin = time.time() - BACKLOG_SECONDS
        for second in range(0, BACKLOG_SECONDS, BATCH_SECONDS):
            self.write(BATCH_SECONDS, begin + second)
        assert wire.end_offset(self.connection, TOPIC) == BACKLOG_SECONDS

    def commit(self, group, offset):
        errors = wire.commit(self.connection, group, {(TOPIC, index): (offset, "") for index in self.partitions})
        assert set(errors.values()) == {wire.NO_ERROR}

    def hide_settings(self):
        for operation in ("Read", "Write", "Delete"):
            self.cli.run("acl", "create", "--allow", "ANONYMOUS", "--topic", TOPIC, "--operation", operation, "--yes").ok()

    def state(self, line):
        path = pathlib.Path(self.cli.folder.name, "milepost", "config.toml")
        path.parent.mkdir(exist_ok=True)
        path.write_text(f'[profiles.prod]\nbootstrap.servers = "{self.proxy.bootstrap}"\n{line}\n')

    def watch(self, command, *flags):
        """Starts the page or the exporter, and returns the addresses in its first line."""
        metrics = ["--metrics", "127.0.0.1:0"] if command == "ui" else []
        line = self.cli.start(command, "--listen", "127.0.0.1:0", *metrics, *flags).line()
        addresses = dict(re.findall(r"(\w+)=(?:http://)?([\d.:]+)", line))
        self.metrics_url = f"http://{addresses['metrics' if metrics else 'listen']}/metrics"
        return addresses

    def findings(self):
        pattern = r'^milepost_finding\{.*reader="(\w+)".*rule="([\w-]+)".*severity="(warning|critical)"'
        return sorted(re.findall(pattern, get(self.metrics_url), re.MULTILINE))

    def wait_for_polls(self, count):
        until = self.proxy.listings + count
        wait_until(lambda: self.proxy.listings >= until)


def get(url):
    with urllib.request.urlopen(url, timeout=PATIENCE_SECONDS) as response:
        return response.read().decode()


def near_losses(document):
    return [finding for finding in json.loads(document)["findings"] if finding["rule"] == "near-loss"]


@pytest.fixture
def scene(new_server, pytestconfig, against_kafka):
    if against_kafka:
        pytest.skip("the imitation needs the settings of our server")
    with Metered(new_server, SETTINGS) as proxy, proxy.real.connect() as connection:
        cli = Cli(pytestconfig.getoption("--cli"), proxy)
        yield Scene(proxy, cli, connection)
        cli.end()


def test_a_stated_retention_counts_only_where_the_cluster_hides_its_own(scene):
    scene.create(1)
    scene.write(10, time.time() - 3000)
    scene.commit("billing", 2)
    scene.state('topic_retentions = ["ord*=1h"]')
    doctor = ("doctor", "--format", "json")
    assert near_losses(scene.cli.run(*doctor, "--profile", "prod").out) == []

    scene.hide_settings()
    assert near_losses(scene.cli.run(*doctor).out) == []
    [finding] = near_losses(scene.cli.run(*doctor, "--profile", "prod").out)
    assert finding["severity"] == "critical"
    assert "the profile's retention of 1h" in json.dumps(finding)
    assert "is from the profile" in scene.cli.run("group", "forecast", "billing", "--profile", "prod").err

    scene.state('topic_retentions = ["orders=3"]')
    refused = scene.cli.run("doctor", "--profile", "prod")
    assert refused.code == 2
    assert '"3" is no time' in refused.err


def test_produce_judges_an_old_timestamp_by_the_stated_retention(scene):
    scene.create(1)
    scene.state('topic_retentions = ["orders=1h"]')
    line = json.dumps({"value": "old", "timestamp": int((time.time() - 7200) * 1000)})
    produce = ("produce", TOPIC, "--format", "json")
    assert "WARNING" not in scene.cli.run(*produce, "--profile", "prod", stdin=line).err

    scene.hide_settings()
    assert "cannot check" in scene.cli.run(*produce, stdin=line).err
    assert "would delete the record at once" in scene.cli.run(*produce, "--profile", "prod", stdin=line).err
    assert wire.end_offset(scene.connection, TOPIC) == 2


def test_deletions_that_agree_give_a_warning_before_the_loss(scene):
    retention_seconds = 70
    scene.create(1)
    scene.hide_settings()
    begin = time.time() - retention_seconds
    for second in range(0, 300, 5):
        scene.write(5, begin + second)
    scene.commit("billing", 30)
    page = scene.watch("ui", "--interval", "0.5")["ui"]

    def delete_and_look():
        start = int(time.time() - retention_seconds - begin) // 5 * 5
        scene.commit("billing", max(30, start + 10))
        wire_admin.delete_records(scene.connection, TOPIC, 0, start)
        return near_losses(get(f"http://{page}/api/findings"))

    [finding] = wait_until(delete_and_look, pause_seconds=1)
    assert finding["severity"] == "warning"
    assert "assumed from earlier deletions" in json.dumps(finding)


def test_commits_in_a_backlog_cause_no_reads_and_each_is_fetched_once(scene):
    scene.create(4)
    scene.write_backlog()
    scene.commit("billing", 0)
    scene.watch("ui", "--interval", "0.2")
    commits = 40
    for offset in range(1, commits + 1):
        scene.wait_for_polls(2)
        scene.commit("billing", offset)
    last_commit = (OFFSETS, 0, wire.end_offset(scene.connection, OFFSETS) - len(scene.partitions))
    reads = scene.proxy.reads[TOPIC]

    assert 0 < reads <= commits * len(scene.partitions) / 10
    wait_until(lambda: scene.proxy.fetched[last_commit])
    assert scene.proxy.fetched[OFFSETS, 0, 0] == 1


def test_the_old_events_of_a_history_in_a_topic_are_not_fetched_again(scene):
    scene.create(1)
    scene.write(10, time.time())
    recorder = scene.cli.start("record", "--recorded", "topic:past")
    for group in ("billing", "search", "audit"):
        scene.commit(group, 10)
        assert f"{group} start" in recorder.line()
    recorder.stop()
    last_event = ("past", 0, wire.end_offset(scene.connection, "past") - 1)
    assert last_event[2] > 0

    scene.watch("exporter", "--interval", "0.2", "--recorded", "topic:past")
    wait_until(lambda: scene.proxy.fetched[last_event] >= 12)
    # The polls and the checks each have a connection.
    assert 1 <= scene.proxy.fetched["past", 0, 0] <= 2


def test_an_undo_ends_although_the_last_offsets_of_the_commits_have_no_record(scene):
    scene.create(1)
    scene.write(10, time.time())
    scene.commit("billing", 3)
    assert wire_admin.delete_group(scene.connection, "billing") == wire.NO_ERROR
    scene.proxy.hidden_from[OFFSETS] = wire.end_offset(scene.connection, OFFSETS)
    scene.commit("other", 1)

    assert "billing" in scene.cli.run("offsets", "dump").ok()
    scene.cli.run("group", "history", "billing").ok()
    assert "not read" not in scene.cli.run("doctor").err
    scene.cli.run("group", "undo", "billing", "--yes").ok()
    assert len(scene.cli.run("consume", TOPIC, "--group", "billing", "--until-end").lines()) == 7


@pytest.mark.parametrize(
    "command",
    [
        "consume orders --until-end",
        "consume orders --group billing --until-end",
        "group peek billing",
        "group skip billing --topic orders:0 --offset 5 --yes",
    ],
)
def test_records_that_never_come_are_an_error_and_are_not_passed_over(scene, command):
    scene.create(1)
    scene.write(5, time.time())
    scene.write(5, time.time())
    scene.commit("billing", 5)
    scene.proxy.hidden_from[TOPIC] = 5

    ran = scene.cli.run(*command.split(), "--timeout", "5")
    assert ran.code == 1, ran
    assert "lacks the records of orders:0" in ran.err
    assert wire.committed(scene.connection, "billing", TOPIC) == 5


@pytest.mark.parametrize(("command", "load"), [("ui", "backlog"), ("ui", "near-loss"), ("exporter", "healthy")])
def test_the_bill_of_six_minutes(scene, command, load):
    """Two groups commit in 48 partitions every five seconds. Prints the bytes and the reads of each minute."""
    scene.create(48, 9000 if load == "near-loss" else 86_400)
    scene.write_backlog()
    end = BACKLOG_SECONDS
    step = 500 if load == "healthy" else 5
    positions = {"billing": end - 300, "search": end - 200} if load == "healthy" else {"billing": 0, "search": 3600}
    for group, offset in positions.items():
        scene.commit(group, offset)
    scene.watch(command)

    begin = time.monotonic()
    minutes = []
    for tick in range(1, 73):
        sleep_at_least(begin + 5 * tick - time.monotonic(), "the load keeps its rate")
        scene.write(step, time.time())
        for group, offset in positions.items():
            scene.commit(group, offset + tick * (4 if load == "near-loss" else step))
        if tick % 12 == 0:
            minutes.append((scene.proxy.bytes, scene.proxy.reads.pop(TOPIC, 0)))
            scene.proxy.bytes = 0
    print(command, load, minutes, scene.findings())

    assert scene.findings() == ([("billing", "near-loss", "critical")] if load == "near-loss" else [])
    assert sum(size for size, _ in minutes[1:]) / 5 < 2_300_000
    assert sum(reads for _, reads in minutes[1:]) / 5 < 90
