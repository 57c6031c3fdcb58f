"""`group skip` and `group peek` in NATS JetStream, judged by the messages that the consumer gets."""

import base64
import json
import pathlib
import re
import shlex

import pytest

from harness.patience import PATIENCE_SECONDS, wait_until
from harness.record_check import RecordCheck, said
from harness.systems.nats import OLD, SECOND_NS, Client, Consumer, Server, cluster, current

pytestmark = pytest.mark.own_binary

LONG_WAIT_NS = PATIENCE_SECONDS * SECOND_NS


class Stuck:
    """A consumer that has got 8 of 10 messages, and has finished all but the open ones."""

    def __init__(self, cli, js, left_open=(3, 6), ack_policy="explicit", **stream):
        js.stream("ORDERS", **stream)
        self.cli, self.check, self.ack_policy = cli, RecordCheck(), ack_policy
        self.consumer = Consumer(js, "ORDERS", ack_wait=LONG_WAIT_NS, ack_policy=ack_policy)
        self.check.wrote(self.consumer.publish(10))
        while self.consumer.info()["delivered"]["stream_seq"] < 8:
            self.check.processed(set(self.consumer.consume(1, left_open)) - set(left_open))

    def let_expire(self):
        """The open messages are due again, and the consumer no longer counts as working on them."""
        self.consumer.declare(ack_wait=SECOND_NS // 10, ack_policy=self.ack_policy)
        wait_until(lambda: "seems-idle" in self.run("describe").out)

    def run(self, verb, *arguments):
        return self.cli.run("group", verb, self.consumer.address, *arguments)

    def skip(self, seq, *flags):
        return self.run("skip", "--offset", str(seq), "--yes", *flags)

    def judge(self, **claims):
        def read_on():
            self.let_expire()
            self.check.wrote(self.consumer.publish(1))
            while (floor := self.consumer.info()["ack_floor"]["stream_seq"]) < self.check.written[-1]:
                # A new message can overtake a redelivery. Its cumulative acknowledgement would finish the open ones too.
                too_early = range(floor + 2, self.check.written[-1] + 1) if self.ack_policy == "all" else ()
                self.check.processed(set(self.consumer.consume(1, too_early)) - set(too_early))

        self.check.judge(read_on, **claims)


@pytest.fixture
def js(tmp_path):
    with Server(current(), tmp_path) as server, Client(server) as client:
        yield client


@pytest.mark.parametrize("size", [1, 3])
@pytest.mark.parametrize("retention", ["limits", "interest", "workqueue"])
def test_the_first_open_message_is_skipped_while_a_client_waits(cli, tmp_path, retention, size):
    with cluster(tmp_path, size) as (_, js):
        stuck, flags = Stuck(cli, js, retention=retention, num_replicas=size), []
        if retention == "workqueue":
            assert "a work queue deletes the message" in stuck.skip(3).err
            flags = ["--irreversible"]
        with stuck.consumer.reading():
            assert "stop it first" in stuck.skip(6, *flags).err
            assert said("skips", stuck.skip(3, *flags).ok()) == 1
        assert "is not open" in stuck.skip(3, *flags).err
        stuck.judge(skips=frozenset({3}))


def test_a_later_open_message_is_skipped_and_no_other(cli, js):
    stuck = Stuck(cli, js)
    stuck.let_expire()
    for seq, code, words in [(2, 1, "is not open"), (5, 1, "was not open"), (9, 1, "not been delivered"), ("3:1", 2, "the sequence")]:
        ran = stuck.skip(seq)
        assert ran.code == code and words in ran.err, ran
    assert stuck.run("skip", "--yes").code == 2
    stuck.let_expire()
    stuck.skip(6).ok()
    stuck.judge(skips=frozenset({6}))


@pytest.mark.parametrize(("retention", "seq"), [("limits", 6), ("interest", 3), ("interest", 6)])
def test_the_undo_brings_a_skipped_message_back(cli, js, retention, seq):
    stuck = Stuck(cli, js, retention=retention)
    # A skip makes no keeper, so an interest stream keeps the message only for another consumer.
    Consumer(js, "ORDERS", "audit")
    stuck.let_expire()
    plan = stuck.skip(seq).ok()
    stuck.let_expire()
    [undo] = re.findall(r"^undo: milepost (.*)", plan, re.MULTILINE)
    cli.run(*shlex.split(undo), "--yes").ok()
    stuck.judge(replays=said("brings back", plan))


def test_with_cumulative_acknowledgements_only_the_first_is_skipped(cli, js):
    stuck = Stuck(cli, js, left_open=(6, 7, 8), ack_policy="all")
    assert "would skip all earlier ones" in stuck.skip(7).err
    stuck.skip(6).ok()
    stuck.judge(skips=frozenset({6}))


@pytest.mark.skipif(OLD is None, reason="no nats-server on this machine")
def test_a_server_without_resets_skips_too(cli, tmp_path):
    with Server(OLD, tmp_path) as server, Client(server) as js:
        stuck = Stuck(cli, js)
        assert "it needs --recreate" in stuck.skip(3).ok()
        stuck.judge(skips=frozenset({3}))


def test_the_message_is_shown_and_saved_first(cli, js, tmp_path):
    js.stream("ORDERS")
    consumer = Consumer(js, "ORDERS", filter_subject="ORDERS.a")
    consumer.publish(1, "b")
    js.run(js.connection.request("ORDERS.a", b"\xff\x1b[2Jbad", PATIENCE_SECONDS, headers={"trace": "a: ü"}))
    consumer.publish(2, "ba")
    skip = ("group", "skip", consumer.address)
    plan = cli.run(*skip, "--dry-run").ok()
    assert re.search(r"ORDERS +2 +next .* ORDERS.a +0xff1b5b324a626164", plan) and "\x1b" not in plan, plan
    (tmp_path / "file").touch()
    unsaved = cli.run(*skip, "--offset", "2", "--yes", "--no-snapshot", "--irreversible", "--snapshots", str(tmp_path / "file/below"))
    assert "cannot save the records" in unsaved.err and consumer.info()["num_pending"] == 2, unsaved
    file = pathlib.Path(cli.run(*skip, "--offset", "2", "--yes", "--format", "json").json()["records_file"])
    saved = json.loads(file.read_text())
    assert base64.b64decode(saved["value_base64"]) == b"\xff\x1b[2Jbad" and saved["headers"] == [{"key": "trace", "value": "a: ü"}]
    assert file.stat().st_mode & 0o777 == 0o600 and consumer.consume(1) == [4]
    assert "none to skip" in cli.run(*skip, "--dry-run").err


def test_a_peek_delivers_nothing(cli, js):
    stuck = Stuck(cli, js, left_open=(6, 8))
    before = stuck.consumer.info() | {"ts": None}
    rows = stuck.run("peek", "--after", "4", "--format", "csv", "--columns", "offset,place").lines()
    assert rows[1:] == ["4,before", "5,before", "6,next", "7,delivered", "8,delivered", "9,ahead"]
    assert len(stuck.run("peek", "--before", "100", "--after", "0", "--format", "json").json()["records"]) == 5
    assert stuck.consumer.info() | {"ts": None} == before and cli.run("group", "peek", stuck.consumer.absent).code == 1
    stuck.judge()
