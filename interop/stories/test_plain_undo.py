"""`doctor` finds the common accidents on Kafka, and a plain `group undo --yes` repairs them. The records of a consumer judge.

Each scene runs with librdkafka, which commits leader epochs, and with aiokafka, which commits none. It runs for an administrator, whose
recorder follows `__consumer_offsets`, and with only a consumer's permissions, with which the recorder polls at its default interval.
"""

import asyncio
import contextlib
import itertools
import json
import signal
import subprocess
import sys
from functools import partial

import pytest
from aiokafka import AIOKafkaConsumer

from harness import wire, wire_admin
from harness.application import guarded_kafka
from harness.cli import Cli
from harness.member import OUTLASTS_THE_STORY_MS
from harness.patience import wait_until
from harness.service import PARTITIONS, Service
from stories.test_expiry import SETTINGS, play, wait_for_expiry
from stories.test_skips import Scene, own  # noqa: F401

pytestmark = pytest.mark.own_binary


class AiokafkaService(Service):
    @contextlib.contextmanager
    def running(self, policy="latest"):
        async def start():
            settings = {"bootstrap_servers": self.server.bootstrap, "group_id": self.name, "auto_offset_reset": policy}
            # The consumer sends heartbeats only during a step.
            consumer = AIOKafkaConsumer(self.name, enable_auto_commit=False, session_timeout_ms=OUTLASTS_THE_STORY_MS, **settings)
            await consumer.start()
            return consumer

        async def step():
            fetched = await consumer.getmany(timeout_ms=100)
            if self.check.processed(int(record.value) for records in fetched.values() for record in records):
                await consumer.commit()

        async def has_reached_ends():
            await step()
            ends = await consumer.end_offsets(consumer.assignment())
            return len(ends) == len(PARTITIONS) and all([await consumer.position(partition) == end for partition, end in ends.items()])

        with asyncio.Runner() as runner:
            consumer = runner.run(start())
            try:
                wait_until(lambda: runner.run(has_reached_ends()))
                yield lambda: runner.run(step())
            finally:
                runner.run(consumer.stop())


CLIENTS = {"librdkafka": Service, "aiokafka": AiokafkaService}


def wait_for_recorded_members(service, count):
    def is_recorded():
        ran = service.cli.run("group", "history", service.name, "--rebalances", "--format", "json")
        series = json.loads(ran.out)["rebalances"] if ran.code == 0 else []
        return series and series[-1]["steps"][-1]["member_count"] == count

    wait_until(is_recorded, f"the recorder did not see {count} members of {service.name}", pause_seconds=2)


def run_and_stop(service, policy="latest"):
    """A consumer reads to the ends, and then a new record in each partition. The recorder sees it run, and then sees it stop."""
    with service.running(policy) as step:
        wait_for_recorded_members(service, 1)
        service.read_on(step)
    wait_for_recorded_members(service, 0)


def stop_with_backlog(service):
    """The group stops at 5 of 15 records in each partition."""
    service.write(4)
    run_and_stop(service, "earliest")
    service.write(10)


def undo_and_judge(service, replays=0):
    service.cli.run("group", "undo", service.name, "--yes").ok()
    service.check.judge(service.run, replays=replays)


def reset(service):
    commits = {(service.name, partition): (15, "") for partition in PARTITIONS}
    assert set(service.ask(wire.commit, commits).values()) == {wire.NO_ERROR}


def delete(service):
    assert service.ask(wire_admin.delete_group) == wire.NO_ERROR


def wait_for_finding(service, rule):
    wait_until(lambda: service.findings(rule), f"{service.name} did not get {rule}", pause_seconds=3)


def found_while_stopped(accident, rule, service):
    stop_with_backlog(service)
    accident(service)
    wait_for_finding(service, rule)
    undo_and_judge(service)


def found_after_a_return(accident, rule, service):
    stop_with_backlog(service)
    accident(service)
    wait_for_finding(service, rule)
    if rule == "lost-offsets":
        # Polls may record no rebalance of a group without offsets. Its members do not matter for its first commits.
        service.run()
    else:
        run_and_stop(service)
    assert len(service.check.skipped()) == 20
    wait_for_finding(service, "skipped-records")
    undo_and_judge(service, replays=frozenset(service.check.written[-2:]))


def change(service, verb, *words):
    service.cli.run("group", verb, service.name, *words, "--yes").ok()


def own_change(words, service):
    """The undo follows at once, whether or not a poll has seen the change."""
    stop_with_backlog(service)
    change(service, *words)
    undo_and_judge(service)


def own_skip_and_a_return(service):
    stop_with_backlog(service)
    change(service, "reset", "latest", "--all-topics")
    run_and_stop(service)
    undo_and_judge(service, replays=frozenset(service.check.written[-2:]))


def own_change_after_a_short_run(service):
    """No poll may have seen the consumer, so its commits can look like a reset."""
    stop_with_backlog(service)
    service.run()
    service.write(10)
    change(service, "reset", "latest", "--all-topics")
    undo_and_judge(service)


def play_with_each_client_and_user(kafka, scenes, scenes_of_administrator):
    administrator = Cli(kafka.binary, kafka.server)
    kafka.machines.append(administrator)
    administrator.start("record")
    application = kafka.machine()
    recorder = application.start("record")
    wait_until(lambda: "polls" in recorder.process.stderr.readline())

    plays = {}
    for user, cli, its_scenes in [("admin", administrator, scenes | scenes_of_administrator), ("consumer", application, scenes)]:
        for client, scene in itertools.product(CLIENTS, its_scenes):
            service = CLIENTS[client](kafka.server, cli, f"app-{user}-{client}-{scene}")
            plays[service.name] = partial(its_scenes[scene], service)
    play(plays)


def test_a_reset_a_deletion_and_ones_own_change_are_undone_without_a_question(pytestconfig, tmp_path):
    scenes = {
        "reset": partial(found_while_stopped, reset, "skipped-records"),
        "reset-and-return": partial(found_after_a_return, reset, "skipped-records"),
        "deletion": partial(found_while_stopped, delete, "lost-offsets"),
        "deletion-and-return": partial(found_after_a_return, delete, "lost-offsets"),
        "own-skip": partial(own_change, ("reset", "latest", "--all-topics")),
        "own-rewind": partial(own_change, ("reset", "2", "--all-topics")),
        "own-skip-and-return": own_skip_and_a_return,
        "own-skip-after-run": own_change_after_a_short_run,
    }
    with guarded_kafka(pytestconfig, tmp_path, {}) as kafka:
        # A consumer's permissions allow no deletion.
        play_with_each_client_and_user(kafka, scenes, {"own-deletion": partial(own_change, ("delete",))})


def test_an_expiry_is_undone_without_a_question(pytestconfig, tmp_path):
    """This broker keeps offsets for only a minute, which would disturb the other scenes."""
    scenes = {
        "expiry": partial(found_while_stopped, wait_for_expiry, "lost-offsets"),
        "expiry-and-return": partial(found_after_a_return, wait_for_expiry, "lost-offsets"),
    }
    with guarded_kafka(pytestconfig, tmp_path, SETTINGS) as kafka:
        play_with_each_client_and_user(kafka, scenes, {})


# A consumer with aiokafka's defaults. It freezes itself between record 29 and its next automatic commit.
PAUSING_CONSUMER = """
import asyncio, os, signal, sys
from aiokafka import AIOKafkaConsumer

async def consume(bootstrap, name):
    async with AIOKafkaConsumer(name, bootstrap_servers=bootstrap, group_id=name, auto_offset_reset="earliest") as consumer:
        async for record in consumer:
            print(int(record.value), flush=True)
            if record.offset == 29:
                os.kill(os.getpid(), signal.SIGSTOP)

asyncio.run(consume(*sys.argv[1:]))
"""


def test_a_paused_consumer_that_commits_without_its_membership_gets_no_finding_on_our_server(own):  # noqa: F811
    scene = Scene(*own, "paused")
    command = [sys.executable, "-c", PAUSING_CONSUMER, scene.server.bootstrap, scene.name]

    def read(count):
        scene.write(count)
        scene.check.processed(int(consumer.stdout.readline()) for _ in range(count))

    def wait_for_state(state):
        wait_until(lambda: state in scene.cli.run("group", "state", scene.name).ok(), f"the group is not {state}", pause_seconds=0.5)

    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as consumer:
        try:
            read(10)
            wait_until(lambda: scene.ask(wire.committed, scene.name) == 10)
            read(20)
            wait_for_state("Empty")
            consumer.send_signal(signal.SIGCONT)
            wait_until(lambda: scene.ask(wire.committed, scene.name) == 30)
            wait_for_state("Stable")

            assert [finding for finding in scene.doctor()["findings"] if finding["severity"] != "notice"] == []
            assert scene.verdict() == "-"
            assert scene.cli.run("group", "undo", scene.name, "--dry-run").code == 1
            scene.check.judge(lambda: read(1))
        finally:
            consumer.kill()
