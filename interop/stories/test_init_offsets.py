"""The special cases of `topic alter --init-offsets`. `test_added_partitions.py` has the usual one."""

import contextlib
import itertools
import json

import pytest
from confluent_kafka import Consumer

from harness import wire, wire_admin
from harness.cli import Cli
from harness.patience import wait_until
from harness.team import commit
from harness.tested import ControlledServer
from stories.test_live import group, quick  # noqa: F401

STREAMS_METADATA = "Af//////////"


class Scene:
    """The topic `t` has one partition, and the stopped groups `a` and `b`."""

    def __init__(self, server, cli):
        self.server, self.cli = server, cli
        self.create()

    def create(self, partitions=1):
        self.server.create_topic(partitions)
        for name in "ab":
            self.ask(commit, name, {("t", 0): 0})

    def ask(self, request, *arguments):
        with self.server.connect() as connection:
            return request(connection, *arguments)

    def alter(self, *flags, count=2):
        return self.cli.run("topic", "alter", "t", "-p", str(count), "--init-offsets", *flags)

    def count(self):
        return self.ask(wire_admin.partition_count, "t")[1]

    def offsets(self):
        return [self.ask(wire.committed, name, "t", 1) for name in "ab"]

    def fail_for_a(self):
        self.server.fault("refuse-commits", group="a", error="GROUP_AUTHORIZATION_FAILED")
        ran = self.alter("--yes")
        assert ran.code == 1 and "FAILED for 1 group" in ran.out and "run the same command again" in ran.err, ran
        assert self.offsets() == [None, 0]

    def read_to(self, offset):
        self.server.produce(offset, 1)
        for name in "ab":
            self.ask(commit, name, {("t", 1): offset})


@pytest.fixture
def scene(pytestconfig):
    with ControlledServer(pytestconfig.getoption("--cli")) as server:
        cli = Cli(pytestconfig.getoption("--cli"), server)
        yield Scene(server, cli)
        cli.end()


def test_the_commit_waits_for_a_late_coordinator_and_has_no_undo(scene):
    scene.server.fault("refuse-commits", group="a", count=3, error="UNKNOWN_TOPIC_OR_PARTITION")
    scene.alter("--yes", "--strict").ok()
    scene.server.produce(5, 1)
    assert scene.cli.run("group", "undo", "a", "--yes").code == 1
    assert scene.offsets() == [0, 0]


def test_a_repeat_rewinds_only_the_failed_group_even_after_further_growth(scene):
    scene.fail_for_a()
    scene.read_to(9)
    scene.ask(wire_admin.delete_records, "t", 1, 2)
    assert "use --partitions 2" in scene.alter("--yes", count=3).err
    assert (scene.count(), scene.offsets()) == (3, [9, 9])

    assert "replays up to 7 " in scene.alter("--yes").ok()
    assert "could only skip records" in scene.cli.run("group", "undo", "a", "--yes").err
    assert scene.offsets() == [2, 9]
    assert scene.alter("--yes", count=3).ok() == "t already has 3 partitions\n"


def test_a_repeat_moves_nothing_in_a_recreated_topic(scene):
    scene.fail_for_a()
    scene.ask(wire_admin.delete_topic, "t")
    scene.create(2)
    scene.read_to(9)
    scene.alter("--yes").ok()
    assert scene.offsets() == [9, 9]


def test_streams_is_named_and_left_alone(scene):
    scene.ask(wire.commit, "a", {("t", 0): (0, STREAMS_METADATA)})
    [left_out] = scene.alter("--dry-run", "--format", "json").json()["left_out"]
    assert left_out["group"] == "a" and "Kafka Streams" in left_out["reason"]
    assert scene.alter("--yes", "--strict").code == 1
    assert scene.count() == 1
    assert "a gets no offsets" in scene.alter("--yes").err
    assert scene.offsets() == [None, 0]


def test_a_consumer_without_membership_gets_the_offset_and_a_warning(scene):
    scene.server.produce(1000)
    offsets = itertools.count(1)

    def is_suspected():
        scene.ask(commit, "a", {("t", 0): next(offsets)})
        return "a: a consumer without membership" in scene.alter("--dry-run").err

    wait_until(is_suspected, pause_seconds=1)
    scene.alter("--yes").ok()
    assert scene.offsets() == [0, 0]


def test_a_group_that_cannot_be_paused_must_be_excluded(scene):
    scene.ask(wire.joined_member, "a", 300_000, ("consumer", "own-assignor", b""))
    refused = scene.alter("--yes", "--live")
    assert refused.code == 1 and "--exclude-group a" in refused.err and scene.count() == 1, refused

    scene.alter("--yes", "--strict", "--exclude-group", "a", "--exclude-group", "b").ok()
    assert (scene.count(), scene.offsets()) == (2, [None, None])
    [operation] = scene.cli.run("group", "operations", "--format", "json").json()["operations"]
    assert (operation["kind"], operation["state"], operation["topic"]["old_partitions"]) == ("init-offsets", "done", 1)


def test_nothing_is_added_without_the_operation_log(scene, tmp_path):
    (tmp_path / "link").symlink_to(tmp_path / "missing")
    assert scene.alter("--yes", "--snapshots", str(tmp_path / "link")).code == 1
    assert scene.count() == 1


def test_a_group_that_appears_after_the_plan_stops_the_change(scene):
    screen = scene.cli.screen("topic", "alter", "t", "-p", "2", "--init-offsets")
    screen.until("Type yes")
    scene.ask(commit, "c", {("t", 0): 0})
    screen.type("yes\r")
    screen.until("c has started since the plan")
    assert scene.count() == 1


@pytest.mark.parametrize("change", ["starts", "stops"])
def test_a_static_member_that_comes_or_goes_after_the_plan_misses_nothing(group, change):  # noqa: F811
    def start(mode):
        group.consume(mode, policy="latest")
        group.judge()

    group.run("create", "earliest", "--topic", group.name, "--yes").ok()
    command = ["topic", "alter", group.name, "-p", "2", "--init-offsets"]
    if change == "stops":
        start("static")
        refused = group.cli.run(*command, "--yes")
        assert refused.code == 1 and "add --live" in refused.err, refused
    screen = group.cli.screen(*command, "--live")
    screen.until("Type yes")
    if change == "stops":
        group.stop()
        group.run("remove-members", "--all", "--yes").ok()
    else:
        start("static")
    screen.type("yes\r")
    screen.until("offsets verified for 1 group")

    group.ends.append(0)
    group.write(3)
    group.consume(policy="latest")
    wait_until(lambda: not group.check.skipped())


def test_more_running_groups_than_one_pause_takes_with_patterns_and_without_commits(scene):
    settings = {"bootstrap.servers": scene.server.bootstrap, "enable.auto.commit": False, "log_level": 2}
    settings |= {"auto.offset.reset": "latest", "topic.metadata.refresh.interval.ms": 3000}
    protocols = 34 * ["classic"] + ["consumer"]
    got = set()

    def poll():
        for number, consumer in enumerate(consumers):
            if (message := consumer.poll(0)) is not None and not message.error():
                got.add(number)
        return True

    with contextlib.ExitStack() as stack:
        consumers = [Consumer({**settings, "group.id": f"g{number}", "group.protocol": kind}) for number, kind in enumerate(protocols)]
        for consumer in consumers:
            stack.callback(consumer.close)
            consumer.subscribe(["^t.*"])
        wait_until(lambda: poll() and all(consumer.assignment() for consumer in consumers))

        running = scene.cli.start("topic", "alter", "t", "-p", "2", "--init-offsets", "--live", "--yes", "--format", "json")
        wait_until(lambda: poll() and scene.count() == 2)
        scene.server.produce(1, 1)
        wait_until(lambda: poll() and running.process.poll() is not None)
        methods = [started["method"] for started in json.loads(running.rest().ok())["groups"]]
        assert [methods.count(method) for method in ("commit", "pause", "live-move")] == [2, 32, 3]
        wait_until(lambda: poll() and len(got) == len(consumers))
