"""Live moves on three Kafka brokers with ACLs, while coordinators change and the command is killed. LIVE_MOVES sets their number."""

import collections
import itertools
import json
import os
import random
import statistics
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from harness.beside import Brokers, asks_for_passwords
from harness.cli import Cli
from harness.live import MODES
from harness.patience import sleep_at_least, wait_until
from harness.server import free_port

GROUPS, PARTITIONS, RECORDS = 20, 2, 50_000
# Consumers read five records a second, so they never cover this distance during a move.
STEP = 1_000
SETTINGS = {
    **asks_for_passwords(["ops"]),
    "offsets.topic.replication.factor": "3",
    "offsets.topic.num.partitions": "6",
    "default.replication.factor": "3",
    "min.insync.replicas": "2",
    "leader.imbalance.check.interval.seconds": "5",
}
CONSUMER_PROGRAM = """
import json, sys, time
from confluent_kafka import Consumer
consumer = Consumer(json.loads(sys.argv[1]))
consumer.subscribe(["orders"])
while True:
    message = consumer.poll(1)
    print("" if message is None or message.error() else f"{message.partition()} {message.offset()}", flush=True)
    time.sleep(0.2)
"""


class Group:
    """Two consumers with default timeouts, which note every record."""

    def __init__(self, cli, bootstrap, index):
        self.cli, self.bootstrap, self.name, self.mode = cli, bootstrap, f"group-{index}", list(MODES)[index % len(MODES)]
        self.read = [[] for _ in range(PARTITIONS)]
        self.targets, self.results, self.pauses = set(), collections.Counter(), []
        self.random = random.Random(index)

    def consume(self, number, stopped):
        settings = {"bootstrap.servers": self.bootstrap, "group.id": self.name, "auto.offset.reset": "earliest", "log_level": 0}
        settings |= {key: value for key, value in MODES[self.mode].items() if key != "heartbeat.interval.ms"}
        settings |= {"group.instance.id": f"instance-{number}"} if self.mode == "static" else {}
        settings |= {"queued.min.messages": 100, "max.partition.fetch.bytes": 1}
        while not stopped.is_set():
            with subprocess.Popen([sys.executable, "-c", CONSUMER_PROGRAM, json.dumps(settings)], stdout=subprocess.PIPE) as process:
                for line in process.stdout:
                    if stopped.is_set():
                        process.kill()
                    elif words := line.split():
                        self.read[int(words[0])].append((time.monotonic(), int(words[1])))
            if not stopped.is_set():
                print(f"a consumer ({self.mode}) ended with {process.returncode}, and starts again")

    def reads_on(self):
        def is_free():
            ran = self.cli.run("group", "members", self.name)
            return ran.code == 0 and "milepost-guest" not in ran.out

        wait_until(is_free, f"{self.name} stayed paused", 2)
        now = time.monotonic()
        wait_until(lambda: all(one and one[-1][0] > now for one in self.read), f"{self.name} is stuck", 0.5)

    def move(self, count):
        self.reads_on()
        for target in self.random.sample(range(STEP, RECORDS - STEP, STEP), count):
            self.targets.add(target)
            marks = [len(one) - 1 for one in self.read]
            command = self.cli.start("group", "reset", self.name, str(target), "-t", "orders", "--live", "--yes", "--format", "json")
            if self.random.random() < 0.3:
                sleep_at_least(self.random.uniform(0, 10), "the kill strikes at a random moment")
                command.process.kill()
            ran = command.rest()
            self.reads_on()
            if ran.code != 0:
                self.results["killed" if ran.code < 0 else f"failed: {ran.err.splitlines()[-1].replace(self.name, '')}"] += 1
                continue
            self.results["held" if all(one.get("held") for one in json.loads(ran.out)["groups"][0]["partitions"]) else "unknown"] += 1
            for one, mark in zip(self.read, marks, strict=True):
                offsets = [offset for _, offset in one[mark:]]
                first = offsets.index(target)
                assert all(target <= offset < target + STEP for offset in offsets[first:]), (ran, offsets)
                self.pauses.append(one[mark + first][0] - one[mark + first - 1][0])

    def unplanned_jumps(self):
        """Records that follow neither a record that was read, nor are the target of a move."""
        for one in self.read:
            allowed = {0, *self.targets}
            for _, offset in one:
                if offset not in allowed:
                    yield offset
                allowed.add(offset + 1)


def disturb(brokers, stopped):
    """Restarts the brokers beside the controller in turn. Each then gets its groups back."""
    count = 0
    for broker in itertools.cycle(brokers[1:]):
        if not sleep_at_least(30, "the cluster recovers between two restarts", unless=stopped):
            break
        count += 1
        (broker.stop if count % 3 else broker.kill)()
        broker.start()
    return count


def test_each_move_holds_or_fails_and_no_group_stays_paused(pytestconfig, tmp_path, request):
    cluster, ports = Brokers(pytestconfig, tmp_path), [free_port() for _ in range(3)]
    request.addfinalizer(cluster.end)
    brokers = [cluster.start(SETTINGS, f",USERS://127.0.0.1:{port}") for port in ports]
    cli = Cli(pytestconfig.getoption("--cli"), brokers[0])
    request.addfinalizer(cli.end)
    cli.run("topic", "create", "orders", "--partitions", str(PARTITIONS)).ok()
    for partition in range(PARTITIONS):
        cli.run("produce", "orders", "--partition", str(partition), stdin="x\n" * RECORDS).ok()
    cli.run("acl", "create", "--allow", "ops", "--operation", "Read", "--group", "*", "--topic", "orders", "--yes").ok()
    login = tmp_path / "ops.properties"
    login.write_text("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=ops\nsasl.password=secret\n")
    start = cli.start
    cli.start = lambda *words: start(*words, "--client-config", str(login), "--bootstrap", f"127.0.0.1:{ports[0]}")

    groups, stopped = [Group(cli, brokers[0].bootstrap, index) for index in range(GROUPS)], threading.Event()
    with ThreadPoolExecutor(3 * GROUPS + 1) as pool:
        try:
            consumers = [pool.submit(group.consume, number, stopped) for group in groups for number in range(2)]
            groups[-1].reads_on()
            restarts = pool.submit(disturb, brokers, stopped)
            list(pool.map(lambda group: group.move(int(os.environ.get("LIVE_MOVES", "40")) // GROUPS), groups))
        finally:
            stopped.set()
    results = sum((group.results for group in groups), collections.Counter())
    print(f"{restarts.result()} restarts of brokers; {results}")
    for mode in MODES:
        pauses = [pause for group in groups if group.mode == mode for pause in group.pauses]
        print(f"{mode}: a partition paused for {statistics.median(pauses):.1f} s (median), at most {max(pauses):.1f} s")
    assert not any(one.exception() for one in consumers) and results["held"] > results.total() / 3
    assert not [(group.name, offset) for group in groups for offset in group.unplanned_jumps()]
