"""The special cases of `topic alter --init-offsets`. `test_added_partitions.py` has the usual one."""

import contextlib
import itertools
import json
import pathlib
import re
import shlex
import signal

import pytest
from confluent_kafka import Consumer

from harness import wire, wire_admin
from harness.cli import Cli
from harness.patience import sleep_at_least, wait_until
from harness.team import commit
from harness.tested import ControlledServer
from stories.test_live import group, quick  # noqa: F401

STREAMS_METADATA = "Af//////////"


def edit_operation(cli, pattern, replacement):
    [path] = pathlib.Path(cli.folder.name).glob("milepost/snapshots/init-offsets-*.operation")
    text, count = re.subn(pattern, replacement, path.read_text())
    assert count
    path.write_text(text)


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
        assert ran.code == 6 and "FAILED for 1 group" in ran.out and "run the same command again" in ran.err, ran
        assert self.offsets() == [None, 0]

    def join(self, name):
        """Gives the group a member that never comes back after its removal. Returns its id."""
        subscription = wire.i16(0) + wire.array([wire.text("t")]) + wire.i32(-1)
        return self.ask(wire.joined_member, name, 300_000, ("consumer", "range", subscription), b"")[0]

    def start_slowly(self, delay_ms=3000):
        """Returns a command that has added the partition, and waits for its first commit."""
        self.server.fault("delay-commits", group="a", ms=delay_ms)
        running = self.cli.start("topic", "alter", "t", "-p", "2", "--init-offsets", "--yes")
        wait_until(lambda: self.count() == 2, pause_seconds=0.02)
        return running

    def follow_fixes(self, ran):
        for fix in re.findall(r"milepost (group reset [^`\n]*)", ran.err):
            self.cli.run(*shlex.split(fix), "--yes").ok()

    def age_operation(self, hours):
        edit_operation(self.cli, r'("time_ms": ?)(\d+)', lambda found: found[1] + str(int(found[2]) - hours * 3_600_000))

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
    scene.alter("--yes").ok()
    scene.server.produce(5, 1)
    assert scene.cli.run("group", "undo", "a", "--yes").code == 1
    assert scene.offsets() == [0, 0]


def test_a_repeat_rewinds_only_the_failed_group_even_after_further_growth(scene):
    scene.fail_for_a()
    scene.read_to(9)
    scene.ask(wire_admin.delete_records, "t", 1, 2)
    assert "use --partitions 2" in scene.alter("--yes", count=3).err
    assert (scene.count(), scene.offsets()) == (3, [9, 9])

    assert "did not finish for a" in scene.alter("--yes", "--exclude-group", "a", count=3).err
    repeat = scene.alter("--yes")
    assert "replays up to 7 " in repeat.ok() and "deleted already, and a may have skipped" in repeat.err, repeat
    assert "could only skip records" in scene.cli.run("group", "undo", "a", "--yes").err
    assert scene.offsets() == [2, 9]
    assert scene.alter("--yes", count=3).ok() == "t already has 3 partitions\n"


def test_each_failed_addition_is_finished_by_its_own_command(scene):
    scene.fail_for_a()
    scene.server.produce(3, 1)
    scene.server.fault("refuse-commits", group="a", error="GROUP_AUTHORIZATION_FAILED")
    assert scene.alter("--yes", count=3).code == 6
    for count in (2, 3):
        [started] = scene.alter("--yes", "--format", "json", count=count).json()["groups"]
        assert [moved["partition"] for moved in started["partitions"]] == [count - 1]


def test_a_retry_without_the_log_moves_nothing_and_warns(scene, tmp_path):
    scene.server.fault("refuse-commits", group="a", error="GROUP_AUTHORIZATION_FAILED")
    assert scene.alter("--yes", "--snapshots", str(tmp_path), count=3).code == 6
    retry = scene.alter("--yes", count=3)
    assert retry.code == 1 and "no unfinished operation" in retry.err and "a has no offset" in retry.err, retry
    assert scene.offsets() == [None, 0]
    scene.follow_fixes(retry)
    assert scene.offsets() == [0, 0]
    scene.alter("--yes", count=3).ok()


@pytest.mark.parametrize("repair", ["here", "elsewhere", "acknowledged"])
def test_a_repeat_moves_nothing_after_a_repair(scene, tmp_path, repair):
    scene.fail_for_a()
    scene.server.produce(9, 1)
    settings = {"bootstrap.servers": scene.server.bootstrap, "group.id": "a", "auto.offset.reset": "latest"}
    with contextlib.closing(Consumer(settings)) as consumer:
        consumer.subscribe(["t"])

        def gets_a_new_record():
            scene.server.produce(1, 1)
            return consumer.poll(0.5) is not None

        wait_until(gets_a_new_record)
    reset = ["group", "reset", "a", "earliest", "--topic", "t:1", "--yes"]
    if repair == "here":
        scene.cli.run(*reset).ok()
    elif repair == "elsewhere":
        scene.age_operation(hours=1)
        assert scene.alter("--dry-run", "--format", "json").json()["groups"]
        scene.cli.run(*reset, "--snapshots", str(tmp_path)).ok()
    else:
        scene.cli.run("group", "acknowledge", "a", "--topic", "t:1", "--reason", "not needed").ok()
    scene.read_to(500)
    scene.alter("--yes").ok()
    assert scene.offsets() == [500, 500]


def test_after_a_day_a_repeat_only_names_the_reset(scene):
    scene.fail_for_a()
    scene.read_to(9)
    scene.age_operation(hours=25)
    repeat = scene.alter("--yes")
    assert repeat.code == 1 and scene.offsets() == [9, 9], repeat
    scene.follow_fixes(repeat)
    assert scene.offsets() == [0, 9]
    scene.alter("--yes").ok()


def test_a_live_move_with_a_missing_member_stays_unfinished(scene):
    scene.fail_for_a()
    scene.join("a")
    moved = scene.alter("--yes", "--live", "--wait-for-members", "1s")
    assert moved.code == 6 and "has not come back" in moved.err, moved
    scene.read_to(9)
    scene.alter("--yes").ok()
    assert scene.offsets() == [0, 9]


def test_an_overwritten_live_move_stays_unfinished(group):  # noqa: F811
    group.run("create", "earliest", "--topic", group.name, "--yes").ok()
    command = ["topic", "alter", group.name, "-p", "2", "--init-offsets", "--live", "--yes"]
    group.cli.run(*command).ok()
    edit_operation(group.cli, '"done"', '"started"')
    group.ends.append(0)
    group.consume(keeps_offsets=True)
    group.judge()
    moved = group.cli.run(*command)
    assert moved.code == 6 and "FAILED for 1 group" in moved.out, moved
    group.stop()
    group.cli.run(*command).ok()
    assert group.offsets() == [1, 0]


def test_ctrl_c_after_the_addition_lets_the_commits_finish(scene):
    scene.start_slowly().stop()
    assert scene.offsets() == [0, 0]


def test_a_group_that_appears_during_the_change_gets_a_warning(scene):
    running = scene.start_slowly(15_000)
    running.process.send_signal(signal.SIGSTOP)
    scene.ask(commit, "c", {("t", 0): 0})
    running.process.send_signal(signal.SIGCONT)
    scene.follow_fixes(running.rest())
    assert scene.ask(wire.committed, "c", "t", 1) == 0


def test_a_failed_lookup_interrupts_no_other_group(scene):
    scene.join("a")
    member = scene.join("b")
    before = scene.ask(wire.describe_group, "a")
    screen = scene.cli.screen("topic", "alter", "t", "-p", "2", "--init-offsets", "--live")
    screen.until("Type yes")
    scene.cli.run("group", "remove-members", "b", member, "--yes").ok()
    scene.ask(wire.joined_member, "b", 300_000, ("consumer", "own-assignor", b""))
    screen.type("yes\r")
    screen.until("does not interrupt")
    assert (scene.count(), scene.ask(wire.describe_group, "a")) == (1, before)


def test_groups_that_will_not_read_the_new_partition_are_left_out(scene):
    scene.alter("--yes").ok()
    scene.server.produce(5, 1)
    scene.server.produce(10, 0)
    # One commit may be an import for a subscriber, but a series shows a consumer with assign().
    scene.ask(commit, "imported", {("t", 0): 0})
    for offset in range(10):
        scene.ask(commit, "only-0", {("t", 0): offset})
        sleep_at_least(0.01, "each commit needs a time of its own")
    done = scene.alter("--yes", "--format", "json", count=3).json()
    assert [left["group"] for left in done["left_out"]] == ["only-0"]
    assert [scene.ask(wire.committed, name, "t", 2) for name in ("a", "b", "imported", "only-0")] == [0, 0, 0, None]


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_a_group_gets_offsets_while_only_its_consumer_of_another_topic_runs(scene, protocol):
    scene.cli.run("topic", "create", "other").ok()
    settings = {"bootstrap.servers": scene.server.bootstrap, "group.id": "a", "group.protocol": protocol}
    with contextlib.closing(Consumer(settings)) as consumer:
        consumer.subscribe(["other"])
        wait_until(lambda: consumer.poll(0.1) is None and consumer.assignment())
        running = scene.cli.start("topic", "alter", "t", "-p", "2", "--init-offsets", "--live", "--watch", "1s", "--yes")
        wait_until(lambda: consumer.poll(0.1) is None and running.process.poll() is not None)
        running.rest().ok()
    assert scene.offsets() == [0, 0]


def test_the_plan_warns_that_a_group_without_commits_may_replay(scene):
    scene.join("cache")
    planned = scene.alter("--dry-run", "--live")
    assert "replays the new partitions" in planned.err, planned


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
    assert scene.alter("--yes").code == 1
    assert scene.count() == 1
    assert "a gets no offsets" in scene.alter("--yes", "--accept", "uninitialised").err
    assert scene.offsets() == [None, 0]


def test_a_consumer_without_membership_gets_the_offset_and_a_warning(scene):
    scene.server.produce(1000)
    offsets = itertools.count(1)

    def is_suspected():
        scene.ask(commit, "a", {("t", 0): next(offsets)})
        return "a: a consumer without membership" in scene.alter("--dry-run").err

    wait_until(is_suspected, pause_seconds=1)
    assert scene.alter("--yes").code == 1
    scene.alter("--yes", "--accept", "uninitialised").ok()
    assert scene.offsets() == [0, 0]


def test_a_group_that_cannot_be_paused_must_be_excluded(scene):
    scene.ask(wire.joined_member, "a", 300_000, ("consumer", "own-assignor", b""))
    refused = scene.alter("--yes", "--live")
    assert refused.code == 1 and "--exclude-group a" in refused.err and scene.count() == 1, refused

    scene.alter("--yes", "--exclude-group", "a", "--exclude-group", "b").ok()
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
        assert refused.code == 1 and "--yes --live" in refused.err, refused
    screen = group.cli.screen(*command, "--live", "--watch", "1s")
    screen.until("Type yes")
    if change == "stops":
        group.stop()
        group.run("remove-members", "--all", "--yes").ok()
    else:
        start("static")
    screen.type("yes\r")
    screen.until("offsets verified for 1 group" if change == "stops" else "live move written for 1 group")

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

        flags = ["--init-offsets", "--live", "--watch", "1s", "--yes", "--format", "json"]
        running = scene.cli.start("topic", "alter", "t", "-p", "2", *flags)
        wait_until(lambda: poll() and scene.count() == 2)
        scene.server.produce(1, 1)
        wait_until(lambda: poll() and running.process.poll() is not None)
        methods = [started["method"] for started in json.loads(running.rest().ok())["groups"]]
        assert [methods.count(method) for method in ("commit", "pause", "live-move")] == [2, 32, 3]
        wait_until(lambda: poll() and len(got) == len(consumers))
