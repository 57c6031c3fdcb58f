"""Compares what a live move, a pause and a skip claim with what the handlers of real programs did.

The handler of each program is a request to the story. So the story knows who worked on which record and when, and it can keep a
handler at one record, with the rest of its batch in hand, for as long as it needs.
"""

import contextlib
import dataclasses
import http.server
import json
import math
import os
import pathlib
import signal
import subprocess
import sys
import threading
import time
import urllib.request

import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition

from harness import wire
from harness.asked import BESIDE
from harness.cli import Cli, Ran
from harness.live import PATIENT, QUICK_SERVER, LiveGroup
from harness.patience import PATIENCE_SECONDS, sleep_at_least, wait_until
from harness.programs import NEEDED_OPTIONS
from harness.record_check import UpTo
from harness.server import free_port
from harness.systems import install

BACKLOG, BATCH = 400, 50
HANDLER_SECONDS = 0.01
# These join again only between two batches.
BLOCKING = ["spring", "connect", "transactions"]
# These join again while the handler works. The last one commits after each batch, even without the partition.
BACKGROUND = ["aiokafka", "franz-go", "franz-go-manual"]
ONE_REPLICA = {"transaction.state.log.num.partitions": "1", "transaction.state.log.replication.factor": "1"}


@dataclasses.dataclass
class Call:
    member: str
    number: int
    begun: float
    ended: float = math.inf


class Handlers(http.server.ThreadingHTTPServer):
    """Answers `GET /MEMBER/NUMBER` when the work on that record is done."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Request)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.seconds = HANDLER_SECONDS
        self.calls: list[Call] = []
        self.gates: list[threading.Event] = []
        self.waiting: dict[int, threading.Event] = {}
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def keep_at(self, number):
        """The next handler that gets this record works on it until the returned event is set."""
        self.gates.append(gate := threading.Event())
        self.waiting[number] = gate
        return gate

    def work(self, member, number):
        gate = self.waiting.pop(number, None)
        self.calls.append(call := Call(member, number, time.monotonic()))
        if gate:
            gate.wait()
        sleep_at_least(self.seconds, "the handler works")
        call.ended = time.monotonic()

    def got(self, since=0.0):
        return [call.number for call in self.calls if call.begun >= since]

    def overlaps(self):
        """The records that a handler began while another one was at work. The topic has one partition."""
        return [one.number for one in self.calls if any(other.begun < one.begun < other.ended for other in self.calls)]

    def end(self):
        for gate in self.gates:
            gate.set()
        self.shutdown()
        self.server_close()


class Request(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        _, member, number = self.path.split("/")
        self.server.work(member, int(number))
        # The program may have been killed meanwhile.
        with contextlib.suppress(OSError):
            self.send_response(204)
            self.end_headers()

    def log_message(self, *_):
        pass


class Command:
    """A command of milepost whose messages can be read while it runs."""

    def __init__(self, application, verb, *words):
        self.out, self.err = (application.folder / f"{verb}-{len(application.processes)}.{kind}" for kind in ("out", "err"))
        command = [application.cli.binary, "group", verb, application.name, *words, "--yes"]
        print(*command[1:])
        with self.out.open("w") as out, self.err.open("w") as err:
            self.process = subprocess.Popen(command, env=application.cli.environment, stdin=subprocess.DEVNULL, stdout=out, stderr=err)
        application.processes.append(self.process)

    def said(self):
        return self.err.read_text()

    def wait_for(self, words):
        wait_until(lambda: self.process.poll() is not None or words in self.said(), f"the command did not say {words!r}")
        assert words in self.said(), self.end()

    def end(self):
        ran = Ran(self.process.wait(PATIENCE_SECONDS), self.out.read_text(), self.said())
        print(ran)
        return ran


class Application(LiveGroup):
    """The members of one program, on a topic with one partition."""

    def __init__(self, server, config, name, kind, folder):
        super().__init__(server, Cli(config.getoption("--cli"), server), name)
        self.config, self.kind, self.folder = config, kind, folder
        self.handlers, self.processes = Handlers(), []
        self.commits_each_record = False
        self.rest_url = f"http://127.0.0.1:{free_port()}"
        with server.connect() as connection:
            wire.create_topic(connection, f"{name}-out")

    def start(self, member):
        arguments = [self.kind, self.server.bootstrap, self.name, member, self.handlers.url, str(BATCH)]
        if self.kind == "aiokafka":
            interval = 1 if self.commits_each_record else BATCH
            command = [sys.executable, install.INTEROP / "python/aiokafka_busy.py", *arguments, str(interval)]
        elif self.kind in BACKGROUND:
            command = [pathlib.Path(self.config.getoption("--go"), "busy"), *arguments]
        elif self.kind == "connect":
            command = self.worker(member)
        else:
            command = [*install.JAVA, "-cp", install.class_path("busy"), "Busy", *arguments]
        with open(self.folder / f"{member}.log", "ab") as log:
            self.processes.append(subprocess.Popen(command, stdout=log, stderr=log))
        return self.processes[-1]

    def worker(self, member):
        files = {
            "worker.properties": {
                "bootstrap.servers": self.server.bootstrap,
                "listeners": self.rest_url,
                "key.converter": "org.apache.kafka.connect.storage.StringConverter",
                "value.converter": "org.apache.kafka.connect.json.JsonConverter",
                "value.converter.schemas.enable": "false",
                "offset.storage.file.filename": self.folder / "offsets",
                "offset.flush.interval.ms": 200,
                "plugin.discovery": "service_load",
            },
            "sink.properties": {
                "name": "sink",
                "connector.class": "Busy$Sink",
                "topics": self.name,
                "handler": f"{self.handlers.url}/{member}",
                "consumer.override.group.id": self.name,
                "consumer.override.client.id": member,
                "consumer.override.max.poll.records": BATCH,
                "consumer.override.heartbeat.interval.ms": 500,
                "consumer.override.isolation.level": "read_committed",
            },
        }
        for name, settings in files.items():
            (self.folder / name).write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
        services = self.folder / "META-INF/services"
        services.mkdir(parents=True)
        (services / "org.apache.kafka.connect.sink.SinkConnector").write_text("Busy$Sink\n")
        java = [*install.JAVA, "-Xmx512m", "-cp", f"{install.class_path('busy')}:{self.folder}"]
        return [*java, "org.apache.kafka.connect.cli.ConnectStandalone", *(self.folder / name for name in files)]

    def ask_worker(self, method, path):
        request = urllib.request.Request(f"{self.rest_url}/connectors/sink/tasks/0/{path}", method=method)
        with contextlib.suppress(OSError), urllib.request.urlopen(request, timeout=PATIENCE_SECONDS) as answer:
            return answer.read().decode()
        return ""

    def busy_at(self, number, has_idle_member=False):
        """A member works on this record, and has committed the batches before it. Returns the event that lets it go on."""
        gate = self.handlers.keep_at(number)
        self.start("first")
        if has_idle_member:
            wait_until(lambda: [one for one in self.members() if one["assigned"]], pause_seconds=0.5)
            # Its name sorts first, so an assignor that has forgotten the owner prefers it.
            self.start("another")
            wait_until(lambda: self.ask(wire.describe_group)[0] == "Stable" and len(self.members()) == 2, pause_seconds=0.5)
        self.write(BACKLOG)
        wait_until(lambda: number in self.handlers.got(), f"no handler got record {number}")
        self.reach(number - number % BATCH)
        return gate

    def busy_member(self):
        return self.handlers.calls[-1].member

    def reset(self, target, *words):
        return Command(self, "reset", str(target), "--topic", self.name, "--live", "--format", "json", *words)

    def delivered(self):
        """The work of a transactional loop counts only if it is committed."""
        if self.kind != "transactions":
            return self.handlers.got()
        settings = {"bootstrap.servers": self.server.bootstrap, "group.id": "unused", "enable.auto.commit": False, **BESIDE}
        numbers = []
        with contextlib.closing(Consumer(settings | {"isolation.level": "read_committed", "enable.partition.eof": True})) as consumer:
            consumer.assign([TopicPartition(f"{self.name}-out", 0, OFFSET_BEGINNING)])
            while not (message := wait_until(lambda: consumer.consume(1, 0.1))[0]).error():
                numbers.append(int(message.value()))
        assert message.error().code() == KafkaError._PARTITION_EOF
        return numbers

    def judge(self, skips=0, replays=0):
        def read_on():
            self.write(1)
            wait_until(lambda: self.check.written[-1] in self.delivered(), "the last record did not arrive")
            self.check.processed(self.delivered())

        self.check.judge(read_on, skips, replays)

    def skip_findings(self):
        findings = json.loads(self.cli.run("doctor", self.name, "--format", "json").out)["findings"]
        return [one for one in findings if one["rule"] == "skipped-records"]

    def end(self):
        for process in self.processes:
            process.kill()
            process.wait()
        self.handlers.end()
        self.cli.end()


@pytest.fixture(scope="module")
def quick(new_server):
    server = new_server(settings=QUICK_SERVER | ONE_REPLICA).start()
    yield server
    server.end()


@pytest.fixture
def app(quick, pytestconfig, name, request, tmp_path):
    if request.param != "aiokafka":
        option, absent = NEEDED_OPTIONS["java" if request.param in BLOCKING else "go"]
        if not pytestconfig.getoption(option):
            pytest.skip(absent)
    one = Application(quick, pytestconfig, name, request.param, tmp_path)
    yield one
    one.end()


def programs(*kinds):
    return pytest.mark.parametrize("app", kinds, indirect=True)


def partition(ran):
    [one] = json.loads(ran.out)["groups"][0]["partitions"]
    return one


@programs("spring")
def test_no_other_member_works_beside_a_busy_one(app):
    gate = app.busy_at(70, has_idle_member=True)
    member = app.busy_member()
    moved = app.reset(47).end()
    assert moved.code == 1 and "nothing was changed: " in moved.err and f"member {member} on" in moved.err, moved
    assert app.offsets() == [50]
    gate.set()
    app.judge(replays=frozenset(range(50, 100)))


@programs("aiokafka")
@pytest.mark.parametrize(("seconds", "watch", "code"), [(2, "10s", 6), (0.3, PATIENT, 0)])
def test_a_rewind_has_not_held_while_a_member_commits_each_record_of_its_old_batch(app, seconds, watch, code):
    app.commits_each_record = True
    app.write(40)
    app.start("first")
    app.reach(40)
    app.handlers.seconds = seconds
    app.write(BATCH)
    wait_until(lambda: 41 in app.handlers.got())

    moved = app.reset(0, "--watch", watch).end()
    app.handlers.seconds = HANDLER_SECONDS
    assert moved.code == code and ("late-commit" in moved.out) == bool(code), moved
    # Only after a success does the rewind survive a restart.
    if code == 0:
        app.processes[0].terminate()
        app.start("restarted")
    app.judge(replays=UpTo(40 + 2 * BATCH))
    assert set(range(40)) <= set(app.check.replayed())


@programs("aiokafka")
@pytest.mark.parametrize("commits_each_record", [False, True])
def test_the_watch_goes_on_after_an_old_batch_at_the_end_of_the_log(app, commits_each_record):
    app.commits_each_record = commits_each_record
    app.write(2 * BATCH)
    app.start("first")
    app.reach(2 * BATCH)
    app.handlers.seconds = 0.4
    app.write(BATCH)
    wait_until(lambda: 2 * BATCH + 1 in app.handlers.got())

    moved = app.reset(10).end()
    app.handlers.seconds = HANDLER_SECONDS
    assert moved.code == 0 and partition(moved)["held"], moved
    app.processes[0].terminate()
    app.start("restarted")
    app.judge(replays=UpTo(4 * BATCH))
    assert set(range(10, 2 * BATCH)) <= set(app.check.replayed())


@programs(*BLOCKING)
def test_a_move_that_waits_for_a_busy_member_holds_without_an_overlap(app):
    gate = app.busy_at(70, has_idle_member=app.kind == "spring")
    member = app.busy_member()
    move = app.reset(300, "--wait-for-members", "2m")
    move.wait_for(f"for member {member} on")
    sleep_at_least(1, "the move gets time to write, which it must not do")
    assert app.offsets() == [50] and app.handlers.got()[-1] == 70
    gate.set()
    moved = move.end()
    assert moved.code == 0 and partition(moved)["held"], moved
    assert set(range(300, partition(moved)["seen_offset"])) <= set(app.handlers.got())
    app.judge(skips=frozenset(range(50 if app.kind == "transactions" else 100, 300)))
    assert not app.handlers.overlaps()


@programs("spring")
def test_a_move_that_waits_in_vain_writes_nothing(app):
    gate = app.busy_at(70)
    moved = app.reset(300, "--wait-for-members", "3s").end()
    assert moved.code == 1 and "nothing was changed: " in moved.err and "member first on" in moved.err, moved
    assert app.offsets() == [50]
    gate.set()
    app.judge(replays=frozenset(range(50, 100)))
    assert not app.skip_findings()


@programs("aiokafka", "franz-go")
def test_a_move_says_that_a_member_which_is_back_finishes_its_batch(app):
    gate = app.busy_at(70, has_idle_member=True)
    # These clients join again in the background, so no wait keeps the idle member from the partition of the busy one.
    moved = app.reset(300, "--wait-for-members", PATIENT, "--watch", "5s").end()
    gate.set()
    assert "they finish the records that they have polled" in moved.err, moved


@programs(*BACKGROUND)
def test_a_move_has_not_held_while_the_handler_is_in_its_old_batch(app):
    gate = app.busy_at(70)
    moved = app.reset(300, "--watch", "3s").end()
    assert app.handlers.got()[-1] == 70
    assert (moved.code, partition(moved)["held"], partition(moved)["seen"]) == (0, False, "assigned"), moved
    gate.set()
    app.judge(skips=frozenset(range(100, 300)))


@programs(*BACKGROUND)
@pytest.mark.parametrize(("busy", "target"), [(270, 50), (70, 300)], ids=["back", "forward"])
def test_a_late_commit_neither_proves_nor_fails_a_move(app, busy, target):
    gate = app.busy_at(busy)
    batch_end, at_target = busy - busy % BATCH + BATCH, app.handlers.keep_at(target)
    began = time.monotonic()
    move = app.reset(target, "--watch", PATIENT)
    move.wait_for("watching for a commit")
    wait_until(lambda: [one for one in app.members() if one["assigned"]], pause_seconds=0.2)
    sleep_at_least(1, "the client gets time to fetch its new position")
    gate.set()
    wait_until(lambda: target in app.handlers.got(began), "no handler got the target")
    # Only the loops that commit by hand are sure to commit their old batch.
    assert app.kind == "franz-go" or app.offsets() == [batch_end]
    sleep_at_least(2, "the move gets time to end, which it must not do")
    assert move.process.poll() is None, move.end()

    at_target.set()
    moved = move.end()
    assert moved.code == 0 and partition(moved)["seen"] in ("held", "passed"), moved
    assert set(range(target, partition(moved)["seen_offset"])) <= set(app.handlers.got(began)), moved
    app.judge(skips=frozenset(range(batch_end, target)), replays=frozenset(range(target, batch_end)))
    assert not app.skip_findings()


@programs("franz-go-manual")
def test_a_commit_while_a_move_waits_is_no_skip(app):
    gate = app.busy_at(270, has_idle_member=True)
    idle = app.processes[1 if app.busy_member() == "first" else 0]
    idle.send_signal(signal.SIGSTOP)
    move = app.reset(50, "--wait-for-members", "2m")
    move.wait_for("waiting up to")
    gate.set()
    app.reach(300)
    idle.send_signal(signal.SIGCONT)
    moved = move.end()
    assert (moved.code, partition(moved)["held"], partition(moved)["records"]) == (0, True, 250), moved
    app.judge(replays=frozenset(range(50, 300)))
    assert not app.skip_findings()


@programs("franz-go-manual")
def test_a_commit_right_after_the_write_fails_a_rewind_only_if_it_is_lost(app):
    gate = app.busy_at(299)
    began = time.monotonic()
    move = app.reset(50, "--watch", "10s")
    wait_until(lambda: app.offsets() == [50])
    gate.set()
    moved = move.end()
    app.judge(replays=frozenset(range(50, 300)) if moved.code == 0 else 0)
    assert 50 in app.handlers.got(began) or not partition(moved)["held"], moved
    assert not app.skip_findings()


@programs("aiokafka", "franz-go-manual")
def test_a_late_commit_does_not_prove_a_move_into_the_batch_in_hand(app):
    gate = app.busy_at(70)
    began = time.monotonic()
    move = app.reset(60, "--watch", "5s")
    move.wait_for("watching for a commit")
    wait_until(lambda: [one for one in app.members() if one["assigned"]], pause_seconds=0.2)
    # The handler finishes the old batch, commits it, and stays at the first record of the next one.
    app.handlers.keep_at(60)
    app.handlers.keep_at(100)
    gate.set()
    moved = move.end()
    finished = [call.number for call in app.handlers.calls if call.begun > began and call.ended < math.inf]
    assert moved.code == 0 and (60 in finished or not partition(moved)["held"]), moved


@programs("aiokafka")
def test_a_rewind_that_a_late_commit_and_a_restart_lose_has_not_held(app):
    gate = app.busy_at(270)
    [program], at_target = app.processes, app.handlers.keep_at(50)
    began = time.monotonic()
    move = app.reset(50, "--watch", "15s")
    move.wait_for("watching for a commit")
    wait_until(lambda: [one for one in app.members() if one["assigned"]], pause_seconds=0.2)
    gate.set()
    app.reach(300)
    wait_until(lambda: 50 in app.handlers.got(began))
    program.kill()
    at_target.set()
    app.start("restarted")
    moved = move.end()
    assert not partition(moved)["held"], moved
    # The commits look like those of a rewind that was read, but the plan's other records never come again.
    app.judge(replays=frozenset([50]))


@programs(*BLOCKING)
def test_a_pause_is_none_until_the_busy_member_is_back(app):
    gate = app.busy_at(70)
    pause = Command(app, "pause", "--for", "1h", "--wait-for-members", "2m")
    pause.wait_for("member first on")
    sleep_at_least(3, "the pause gets time to claim success, which it must not do")
    assert "paused" not in pause.said()
    gate.set()
    pause.wait_for("paused for")
    paused = time.monotonic()
    sleep_at_least(3, "the handler gets time for new records, which must not come")
    assert app.handlers.got()[-1] == 99 and not app.handlers.got(paused)
    pause.process.terminate()
    pause.end().ok()
    app.judge(replays=0 if app.kind == "transactions" else UpTo(BATCH))
    assert not app.skip_findings()


@programs(*BACKGROUND)
def test_a_pause_lets_only_the_polled_records_run_and_their_commit_is_no_skip(app):
    gate = app.busy_at(70)
    pause = Command(app, "pause", "--for", "1h")
    pause.wait_for("paused for")
    assert "still finish the records that they have polled" in pause.said()
    paused = time.monotonic()
    gate.set()
    wait_until(lambda: 99 in app.handlers.got())
    if app.kind == "franz-go-manual":
        app.reach(100)
    sleep_at_least(3, "the handler gets time for new records, which must not come")
    assert app.handlers.got(paused) == list(range(71, 100))
    pause.process.terminate()
    pause.end().ok()
    app.judge(replays=0 if app.kind == "franz-go-manual" else UpTo(BATCH))
    assert not app.skip_findings()


@programs("connect", "transactions")
def test_the_command_of_a_skip_resends_exactly_the_good_committed_records(app):
    producer = Producer({"bootstrap.servers": app.server.bootstrap, "transactional.id": app.name, **BESIDE})
    producer.init_transactions()
    app.write(60)
    # Offsets 60 to 64 are aborted, 66 to 75 are committed, and 65 and 76 are the markers.
    for numbers, end in [(range(1000, 1005), producer.abort_transaction), (range(2000, 2010), producer.commit_transaction)]:
        producer.begin_transaction()
        for number in numbers:
            producer.produce(app.name, str(number))
        producer.flush()
        end()
    app.check.wrote(range(2000, 2010))
    wait_until(lambda: app.ask(wire.list_offsets, 0)[1] == 77, "the marker was not written")
    app.cli.run("produce", app.name, stdin="{broken\n").ok()
    app.ends = [78]
    app.write(BACKLOG)
    app.start("first")
    if app.kind == "connect":
        wait_until(lambda: "FAILED" in app.ask_worker("GET", "status"), "the task did not fail", 0.2)
    else:
        wait_until(lambda: app.handlers.got().count(2009) > 1, "the loop did not try again")
    assert app.offsets() == [50] and app.delivered() == list(range(50))

    began = time.monotonic()
    skipped = Command(app, "skip", "--topic", f"{app.name}:0", "--offset", "77", "--accept=skips-records", "--format", "json").end()
    if app.kind == "connect":
        assert not partition(skipped).get("held"), skipped
        app.ask_worker("POST", "restart")
    else:
        assert partition(skipped)["seen"] in ("held", "passed") and 78 in app.handlers.got(began), skipped
    wait_until(lambda: app.check.written[-1] in app.delivered())
    good = [*range(50, 60), *range(2000, 2010)]
    assert sorted(set(app.check.written) - set(app.delivered())) == good

    (app.folder / "milepost").symlink_to(pathlib.Path(app.cli.binary).resolve())
    environment = app.cli.environment | {"PATH": f"{app.folder}:{os.environ['PATH']}"}
    subprocess.run(skipped.json()["resend"].replace("TOPIC", app.name), shell=True, env=environment, check=True)
    app.judge()
    assert app.delivered()[-21:-1] == good
