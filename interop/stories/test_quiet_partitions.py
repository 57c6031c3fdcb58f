"""Repairs cover the partitions in which a group has no offset. The records that real consumers get judge, on a Kafka with ACLs."""

import contextlib
import functools
import json
import pathlib
import shlex
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness import batches, wire, wire_admin
from harness.beside import Brokers, asks_for_passwords
from harness.cli import Cli
from harness.patience import PATIENCE_SECONDS, wait_until
from harness.record_check import RecordCheck, UpTo, said
from harness.server import free_port
from stories.test_expiry import RETENTION_SECONDS, SETTINGS, play
from stories.test_quiet import LOGIN

pytestmark = pytest.mark.own_binary

CLIENTS = ("librdkafka", "kafkajs", "java")
# An administrator reads `__consumer_offsets`. The other two have only Read on groups and on the service's topics, and their history
# comes from a polling `milepost record`, or from earlier runs of `doctor`.
USERS = ("admin", "recorder", "looks")
SKIP_RULES = {"skipped-records", "lost-offsets", "below-log-start", "partly-committed"}


class Scene:
    """A service with two topics, and the person who looks after it."""

    def __init__(self, server, cli, clients, group, user):
        self.server, self.cli, self.clients, self.group, self.user = server, cli, clients, group, user
        self.orders, self.retries = f"shop-{group}-orders", f"shop-{group}-retries"
        self.places = []
        self.check = RecordCheck()

    def ask(self, request, *arguments):
        with self.server.connect() as connection:
            return request(connection, *arguments)

    def create(self, topic, count):
        assert self.ask(wire.create_topic, topic, count) == wire.NO_ERROR
        self.places += [(topic, partition) for partition in range(count)]

    def grow(self, topic, count):
        assert self.ask(wire_admin.create_partitions, topic, count) == wire.NO_ERROR
        self.ask(wire.wait_for_leaders, topic, count)
        self.places = sorted({*self.places, *((topic, partition) for partition in range(count))})

    def write(self, count, places):
        """Writes to each of the places, and returns the numbers of the records."""
        first = len(self.check.written)
        for place in places:
            numbers = range(len(self.check.written), len(self.check.written) + count)
            assert self.ask(wire.produce, *place, batches.batch([str(number).encode() for number in numbers]))[0] == wire.NO_ERROR
            self.check.wrote(numbers)
        return self.check.written[first:]

    def offsets(self):
        found, error = self.ask(wire.fetch_offsets, self.group, None)
        assert error == wire.NO_ERROR
        return {place: offset for place, (offset, _) in found.items()}

    def start(self, client, policy):
        """Starts a consumer that commits automatically. Java then commits all its partitions, and the others only where they have read."""
        member = self.clients.start(client, self.server, self.group, auto_offset_reset=policy, auto_commit_interval_ms=500)
        member.subscribe(",".join(sorted({topic for topic, _ in self.places})))
        return member

    def poll(self, member, *limits):
        self.check.processed(int(value) for _, _, value in member.poll(*limits))

    @contextlib.contextmanager
    def running(self, member):
        """Lets a consumer poll, and closes it afterwards."""
        stopped = threading.Event()

        def consume():
            while not stopped.is_set():
                self.poll(member, 1000, 1)

        with ThreadPoolExecutor(1) as pool:
            loop = pool.submit(consume)
            try:
                yield
            finally:
                stopped.set()
                loop.result()
                member.close()

    def has_got(self, records):
        return all(self.check.deliveries[record] for record in records)

    def wait_for_commits(self, places):
        ends = {place: self.ask(wire.end_offset, *place) for place in places}
        wait_until(lambda: ends.items() <= self.offsets().items(), "the consumer did not commit", 0.5)

    def read_on(self, places):
        """Writes until the consumer gets a record in each place, because nothing else tells that it has chosen where to start."""
        rounds = []

        def gets_new_records():
            if any(self.has_got(records) for records in rounds):
                return True
            rounds.append(self.write(1, places))
            return False

        wait_until(gets_new_records, "the consumer got no new records", 2)
        self.wait_for_commits(places)

    def read_all(self):
        records = self.write(1, self.places)
        wait_until(lambda: self.has_got(records), "the consumer did not reach the ends", 0.5)
        self.wait_for_commits(self.places)

    def run(self, *arguments):
        ran = self.cli.run(*arguments)
        print(f"--- {self.group}: milepost {shlex.join(arguments)}\n{ran}", flush=True)
        return ran

    def skip_findings(self):
        """The findings about a skip, from a `doctor` that is not told the name of the group."""
        ran = self.cli.run("doctor", "--format=json")
        assert ran.out, ran
        findings = [finding for finding in json.loads(ran.out)["findings"] if finding["group"] == self.group]
        lines = [f"{finding['severity']} {finding['rule']}: {finding['says']}\n  {finding['fix']}" for finding in findings]
        print("\n".join([f"--- {self.group}: milepost doctor", *lines, ran.err]), flush=True)
        return [finding for finding in findings if finding["rule"] in SKIP_RULES]

    def follow_doctor(self):
        fixes = {finding["fix"] for finding in self.skip_findings()}
        assert len(fixes) == 1, f"expected one fix, got {fixes}"
        self.run(*shlex.split(fixes.pop())[1:], "--yes").ok()

    def wait_for_event(self, *kinds):
        def is_recorded():
            ran = self.cli.run("group", "history", self.group, "--format=json")
            return ran.code == 0 and any(event["kind"] in kinds for event in ran.json()["events"])

        wait_until(is_recorded, f"the recorder saw none of {kinds}", 1)

    def run_first(self, client):
        """The service reads some records in its first partition, and stops."""
        self.write(5, self.places[:1])
        with self.running(self.start(client, "earliest")):
            self.wait_for_commits(self.places[:1])
            if self.user == "recorder":
                self.wait_for_event("start")
            if self.user == "looks":
                assert not self.skip_findings()


def expiry(scene, client):
    """The offsets expire, and the service returns with `latest`."""
    orders, retries = scene.orders, scene.retries
    scene.create(orders, 3)
    scene.create(retries, 2)
    if scene.user == "recorder":
        scene.cli.start("record", "--poll-interval=2")
    scene.run_first(client)
    assert set(scene.offsets()) == set(scene.places if client == "java" else [(orders, 0)])

    scene.grow(orders, 5)
    backlog = scene.write(10, scene.places)
    wait_until(lambda: not scene.offsets(), "the offsets did not expire", 1, RETENTION_SECONDS + PATIENCE_SECONDS)
    if scene.user == "recorder":
        scene.wait_for_event("expiry", "removal")
    if scene.user == "looks":
        assert "lost-offsets" in {finding["rule"] for finding in scene.skip_findings()}

    with scene.running(scene.start(client, "latest")):
        # Of the quiet partitions, the added ones and those of the quiet topic, one each gets records, and one stays silent.
        scene.read_on([(orders, 0), (orders, 1), (orders, 3), (retries, 0)])
        assert set(backlog) <= set(scene.check.skipped())
        read_since_return = [record for record in scene.check.deliveries if record > backlog[-1]]

        scene.follow_doctor()
        scene.check.judge(scene.read_all, replays=frozenset(read_since_return))
        assert not scene.skip_findings()


def live_reset(scene):
    """A slow consumer is moved to the end before it has reached its second partition."""
    scene.create(scene.orders, 2)
    scene.write(200, scene.places)
    member = scene.start("kafkajs", "earliest")
    scene.poll(member, 40)
    wait_until(lambda: list(scene.offsets().values()) == [40], "the consumer did not commit in just one partition", 0.5)

    reset = scene.run("group", "reset", scene.group, "latest", "--topic", scene.orders, "--live", "--yes")
    assert said("skips", reset.ok() + reset.err) == UpTo(360)
    with scene.running(member):
        scene.read_on(scene.places)
        assert len(scene.check.skipped()) == 360
        read_since_reset = scene.check.written[400:]

        scene.run("group", "undo", scene.group, "--live", "--yes").ok()
        scene.check.judge(scene.read_all, replays=frozenset(read_since_reset))
        assert not scene.skip_findings()


def precautions(scene):
    """Neither a longer retention nor a copy protects the records that wait in a quiet topic."""
    scene.create(scene.orders, 1)
    scene.create(scene.retries, 1)
    scene.run_first("librdkafka")
    scene.write(20, scene.places)

    copy = f"{scene.group}-copy"
    refused = scene.run("group", "copy", scene.group, copy, "--yes")
    assert refused.code != 0 and scene.retries in refused.err, refused
    if scene.user == "admin":
        warnings = scene.run("group", "retention", scene.group, "1d", "--dry-run", "--format=json").json()["warnings"]
        assert [scene.retries in warning["message"] for warning in warnings if warning["code"] == "no-offset"] == [True]

    scene.follow_doctor()
    scene.run("group", "copy", scene.group, copy, "--yes").ok()
    scene.group = copy
    with scene.running(scene.start("librdkafka", "latest")):
        scene.check.judge(scene.read_all)


def overtaken(scene):
    """Retention passes a stopped group, which then skips the remaining records too, and commits."""
    scene.create(scene.orders, 1)
    scene.run_first("librdkafka")
    deleted = scene.write(20, scene.places)
    remaining = scene.write(60, scene.places)
    assert scene.ask(wire_admin.delete_records, scene.orders, 0, remaining[0])[0] == wire.NO_ERROR
    assert "critical" in {finding["severity"] for finding in scene.skip_findings()}

    with scene.running(scene.start("librdkafka", "latest")):
        scene.read_on(scene.places)
        assert set(remaining) <= set(scene.check.skipped())
        read_since_return = [record for record in scene.check.deliveries if record > remaining[-1]]

        scene.follow_doctor()
        scene.check.judge(scene.read_all, skips=frozenset(deleted), replays=frozenset(read_since_return))


@pytest.fixture
def new_scene(pytestconfig, tmp_path, clients, request):
    """Its parameter has further settings of the broker."""
    if not all(clients.has(client) for client in CLIENTS):
        pytest.skip("needs a JDK with Maven, and Node with npm")
    port = free_port()
    with contextlib.ExitStack() as stack:
        brokers = Brokers(pytestconfig, str(tmp_path))
        stack.callback(brokers.end)
        server = brokers.start(asks_for_passwords(["app"]) | SETTINGS | getattr(request, "param", {}), f",USERS://127.0.0.1:{port}")
        with server.connect() as connection:
            wire.find_coordinator(connection, "any")

        def make(name, user):
            cli = Cli(pytestconfig.getoption("--cli"), server)
            stack.callback(cli.end)
            scene = Scene(server, cli, clients, f"{name}-{user}", user)
            if user != "admin":
                resources = ["--group", "*", "--topic", scene.orders, "--topic", scene.retries]
                cli.run("acl", "create", "--allow", "app", "--operation", "Read", *resources, "--yes").ok()
                config = pathlib.Path(cli.folder.name, "milepost", "config.toml")
                config.parent.mkdir(exist_ok=True)
                config.write_text(f'[profiles.prod]\nbootstrap.servers = "127.0.0.1:{port}"\n{LOGIN}')
                del cli.environment["MILEPOST_BOOTSTRAP"]
                cli.environment["MILEPOST_PROFILE"] = "prod"
            return scene

        yield make


def test_no_record_is_missing_after_the_printed_fix_of_an_expiry(new_scene):
    scenes = {}
    for client in CLIENTS:
        for user in USERS:
            scenes[f"expiry {client} {user}"] = functools.partial(expiry, new_scene(client, user), client)
    play(scenes)


@pytest.mark.parametrize("new_scene", [{"offsets.retention.minutes": "60"}], indirect=True, ids=["kafka"])
def test_no_record_is_missing_after_other_printed_fixes(new_scene):
    scenes = {}
    for story in (live_reset, precautions, overtaken):
        for user in ("admin", "looks"):
            scenes[f"{story.__name__} {user}"] = functools.partial(story, new_scene(story.__name__, user))
    play(scenes)
