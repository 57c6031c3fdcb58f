"""A producer writes into new partitions at once, while groups with `auto.offset.reset=latest` read the topic.

`GROW_RUNS=10` makes ten plain additions and ten killed ones. `-s` prints what each group has missed and repeated.
"""

import json
import os
import pathlib
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness import batches, wire, wire_admin
from harness.cli import Cli
from harness.live import PER_PARTITION, QUICK_SERVER
from harness.member import Refused
from harness.patience import sleep_at_least, wait_until
from harness.record_check import RecordCheck
from harness.server import NO_STARTS
from harness.tools import Shell

RUNS = int(os.environ.get("GROW_RUNS", "1"))
KILLS = ["logged", "paused", "added", "committed", "rewound"]
STAGES = RUNS * [None] + (RUNS * KILLS)[: max(RUNS, len(KILLS))]
# A killed command pauses a group until its session ends.
SETTINGS = QUICK_SERVER | {"group.consumer.session.timeout.ms": "10000", "group.consumer.min.session.timeout.ms": "10000"}
CLASSIC = ["java-classic", "kafkajs-classic", "librdkafka-classic"]
RUNNING = [*CLASSIC, "java-consumer", "librdkafka-consumer"]
STOPPED = ["java-stopped", "kafkajs-stopped", "librdkafka-stopped"]
WRITE_INTERVAL_SECONDS = 0.1


class Topic:
    """A topic with its producer and its groups. The producer writes into the first and the newest partition."""

    def __init__(self, server, clients, cli, name):
        self.server, self.clients, self.cli, self.name = server, clients, cli, name
        self.connection = server.connect()
        self.written = []
        self.checks = {group: RecordCheck(self.written) for group in RUNNING + STOPPED}
        self.pool, self.ended, self.loops = ThreadPoolExecutor(16), threading.Event(), []
        wire.create_topic(self.connection, name)
        wire.wait_for_leaders(self.connection, name, 1)
        wire.find_coordinator(self.connection, name)

    def begin(self):
        for group in self.checks:
            self.cli.run("group", "create", f"{self.name}-{group}", "earliest", "--topic", self.name, "--yes").ok()
        for group in RUNNING:
            self.consume(group)
        self.loops.append(self.pool.submit(self.produce))
        self.read_on(RUNNING)

    def produce(self):
        ends = {}
        with self.server.connect() as connection:
            while sleep_at_least(WRITE_INTERVAL_SECONDS, "the consumers must keep up", unless=self.ended):
                for partition in {0, wire_admin.partition_count(connection, self.name)[1] - 1}:
                    number = ends.get(partition, partition * PER_PARTITION)
                    if wire.produce(connection, self.name, partition, batches.batch([str(number).encode()]))[0] == wire.NO_ERROR:
                        self.written.append(number)
                        ends[partition] = number + 1

    def consume(self, group):
        program, mode = group.split("-")
        settings = {"auto_offset_reset": "latest", "enable_auto_commit": "true", "auto_commit_interval_ms": 1000}
        # The default is five minutes.
        settings["topic_metadata_refresh_interval_ms" if program == "librdkafka" else "metadata_max_age_ms"] = 5000
        if mode == "consumer":
            settings["group_protocol"] = "consumer"
        member = self.clients.start(program, self.server, group=f"{self.name}-{group}", **settings)
        member.subscribe(self.name)
        # A client program that gathers several polls drops their records if the last one fails. That of KafkaJS instead
        # fetches again all that it was not asked for.
        records = 5000 if program == "kafkajs" else 1
        self.loops.append(self.pool.submit(self.poll, member, records, self.checks[group]))

    def poll(self, member, records, check):
        while not self.ended.is_set():
            try:
                check.processed(int(value) for _, _, value in member.poll(records, seconds=0.3))
            except Refused as error:
                print(error)

    def count(self):
        return wire_admin.partition_count(self.connection, self.name)[1]

    def offset(self, group, partition):
        return wire.committed(self.connection, f"{self.name}-{group}", self.name, partition)

    def read_on(self, groups):
        """Waits until these groups get new records from the first and the newest partition."""
        before, partitions = len(self.written), {0, self.count() - 1}

        def reads(group):
            for loop in self.loops:
                assert not loop.done(), loop.exception()
            return partitions <= {number // PER_PARTITION for number in self.written[before:] if self.checks[group].deliveries[number]}

        for group in groups:
            wait_until(lambda group=group: reads(group), f"{group} did not read on", 0.2)

    def missed(self, groups):
        """By group, the number of records so far that it has not got, although it has got later ones."""
        self.read_on(groups)
        written = list(self.written)
        self.read_on(groups)
        return {group: sum(not self.checks[group].deliveries[number] for number in written) for group in groups}

    def expect_all_records(self, groups):
        self.read_on(groups)
        written = list(self.written)
        for group in groups:
            got = self.checks[group].deliveries
            wait_until(lambda got=got: all(got[number] for number in written), f"{group} did not get all records", 0.2)

    def end(self):
        self.ended.set()
        for loop in self.loops:
            loop.result()


@pytest.fixture(params=["kafka", "milepost"])
def topic(request, shared_kafka, new_server, clients, pytestconfig, name):
    if request.param == "kafka":
        server = shared_kafka(SETTINGS)
    else:
        server = new_server(settings=SETTINGS if request.param == "with-starts" else SETTINGS | NO_STARTS).start()
        request.addfinalizer(server.end)
    made = Topic(server, clients, Cli(pytestconfig.getoption("--cli"), server), name)
    request.addfinalizer(made.cli.end)
    request.addfinalizer(made.end)
    made.begin()
    return made


@pytest.mark.parametrize("topic", ["kafka"], indirect=True)
def test_groups_miss_records_after_kafkas_tool(topic, tools):
    Shell(tools, topic.server)("kafka-topics", "--alter", "--topic", topic.name, "--partitions", 2)
    wait_until(lambda: PER_PARTITION in topic.written)
    topic.read_on([group for group in RUNNING if group != "kafkajs-classic"])
    # A second member makes KafkaJS look for partitions before its five minutes are over.
    for group in ["kafkajs-classic", *STOPPED]:
        topic.consume(group)

    missed = topic.missed(RUNNING + STOPPED)
    print("missed:", missed)
    # Any other group may happen to find the partition before its first record.
    assert all(missed[group] for group in ["kafkajs-classic", *STOPPED]), missed


@pytest.mark.parametrize("topic", ["with-starts"], indirect=True)
def test_no_running_group_misses_a_record_of_our_server_after_kafkas_tool(topic, tools):
    Shell(tools, topic.server)("kafka-topics", "--alter", "--topic", topic.name, "--partitions", 2)
    wait_until(lambda: PER_PARTITION in topic.written)
    topic.consume("kafkajs-classic")
    topic.expect_all_records(RUNNING)


def kill_at(topic, stage, command):
    new = topic.count()
    folder = pathlib.Path(topic.cli.folder.name) / "milepost/snapshots"
    logged = set(folder.glob("init-offsets-*.operation"))

    def is_paused():
        _, members = wire.describe_group(topic.connection, f"{topic.name}-{CLASSIC[-1]}")
        return any(client.startswith("milepost") for _, _, client in members)

    is_reached = {
        "logged": lambda: set(folder.glob("init-offsets-*.operation")) != logged,
        "paused": is_paused,
        "added": lambda: topic.count() > new,
        "committed": lambda: topic.offset(CLASSIC[0], new) == 0,
        "rewound": lambda: topic.offset("java-consumer", new) == 0,
    }[stage]
    running = topic.cli.start(*command)
    wait_until(lambda: is_reached() or running.process.poll() is not None, pause_seconds=0.01)
    running.process.kill()
    ran = running.rest()
    assert ran.code <= 0, ran


def finish(topic, command):
    def attempt():
        ran = topic.cli.run(*command)
        return None if "pauses the group" in ran.err else ran

    return wait_until(attempt, pause_seconds=1).json()


@pytest.mark.timeout(150 * len(STAGES))
def test_no_group_misses_a_record_even_if_the_command_is_killed(topic):
    for stage in STAGES:
        new = topic.count()
        command = ["topic", "alter", topic.name, "-p", str(new + 1), "--init-offsets", "--live", "--yes", "--format", "json"]
        if new > 1:
            # Only the first addition takes the time for the default watch.
            command += ["--watch", "1s"]
        if stage:
            kill_at(topic, stage, command)
            killed = time.monotonic()
            missed = topic.missed(RUNNING)
            print(f"killed when {stage}: all read after {time.monotonic() - killed:.0f} s, and lack {sum(missed.values())} records")

        done = finish(topic, command)
        topic.expect_all_records(RUNNING)
        print(f"{stage}: finished {len(done['groups'])} groups", flush=True)
        if not stage:
            methods = {(group["group"].split("-")[-1], group["method"]) for group in done["groups"]}
            assert methods == {("classic", "pause"), ("consumer", "live-move"), ("stopped", "commit")}
            assert [topic.checks[group].deliveries[new * PER_PARTITION] for group in CLASSIC] == [1, 1, 1]
        assert topic.cli.run(*command).json()["groups"] == []

    for group in STOPPED:
        topic.consume(group)
    topic.expect_all_records(RUNNING + STOPPED)
    topic.end()
    print(len(topic.written), "records; repeated:", json.dumps({group: len(check.replayed()) for group, check in topic.checks.items()}))
