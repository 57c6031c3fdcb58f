"""Clients with the settings of docs/clusters.md go through restarts, a frozen owner and kills. `-s` prints their pauses."""

import contextlib
import os
import pathlib
import random
import signal
import sys
import tempfile
import time

import pytest

from harness import database
from harness.failovers import Databases, Failovers
from harness.patience import wait_until
from harness.steady import Steady
from stories.test_default_clients import JAVA, LIBRDKAFKA, check_records, has_topic

pytestmark = [pytest.mark.own_binary, pytest.mark.timeout(900)]

# The default session timeout of all these clients, and the time to notice its end.
SESSION_SECONDS = 45 + 5
IDLE_MEMBERS = 200
COPYING = ("produced", "consumed", "copied")


@pytest.fixture
def cluster(pytestconfig, new_server):
    if not (pytestconfig.getoption("--java-class-path") and pytestconfig.getoption("--go") and database.programs()):
        pytest.skip("no JDK with Maven, no Go or no PostgreSQL on this machine")
    with contextlib.ExitStack() as stack:
        folder = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="story-")))
        folder.chmod(0o755)
        databases = Databases(folder)
        stack.callback(databases.end)
        databases.primary.start()
        servers = Failovers(new_server, pytestconfig.getoption("--cli"), databases, random.Random(1))
        stack.callback(servers.end)
        yield servers


@pytest.fixture
def start(cluster, tmp_path):
    with contextlib.ExitStack() as stack:

        def start_program(name, command, successes=("produced", "consumed")):
            for topic in (name, f"{name}-copy", f"{name}-idle"):
                wait_until(lambda topic=topic: has_topic(cluster, topic), "the topic was not created")
            program = Steady(name, command, successes, cluster.operator.everywhere.bootstrap, tmp_path)
            stack.callback(program.end)
            return program

        yield start_program


def go_on(programs, seconds=0):
    """Waits until every client has handled a record that is written this long from now."""
    since = time.time() + seconds
    for program in programs:
        wait_until(lambda program=program: not program.behind(since), f"{program.name} did not go on")


def judge(cluster, programs, begin):
    acknowledged = [set(program.details("produced")) for program in programs]
    go_on(programs)
    for program in programs:
        print(program.name, {event: round(program.pause(event, begin, time.monotonic()), 1) for event in program.successes})
    for program, values in zip(programs, acknowledged, strict=True):
        assert not program.details("revoked"), f"{program.name} lost partitions:\n{program.log_tail()}"
        check_records(cluster, program, values)


@pytest.mark.parametrize("network_threads", ["0", "2"], indirect=True)
@pytest.mark.usefixtures("network_threads")
def test_no_transaction_of_librdkafka_hangs_in_two_rolling_restarts(cluster, start):
    programs = [start(f"librdkafka-{number}", [sys.executable, str(LIBRDKAFKA)], COPYING) for number in range(6)]
    go_on(programs)
    begin = time.monotonic()
    for name in [*cluster.servers] * 2:
        cluster.operator.restart(name)
        go_on(programs)
    judge(cluster, programs, begin)


def test_consumers_with_short_timeouts_keep_their_partitions_when_the_owner_freezes(cluster, start, pytestconfig):
    programs = [
        start("librdkafka", [sys.executable, str(LIBRDKAFKA), "socket.timeout.ms=10000"], COPYING),
        start("java", [*JAVA, pytestconfig.getoption("--java-class-path"), "Steady", "request.timeout.ms=10000"]),
    ]
    go_on(programs)
    begin = time.monotonic()
    owner = cluster.line()[0]
    owner.process.send_signal(signal.SIGSTOP)
    try:
        go_on(programs, SESSION_SECONDS)
    finally:
        owner.kill()
    judge(cluster, programs, begin)


def test_consumers_of_franz_go_with_the_new_protocol_keep_their_partitions_through_kills(cluster, start, pytestconfig):
    steady = os.path.join(pytestconfig.getoption("--go"), "steady")
    program = start("franz-go", [steady, f"-idle-members={IDLE_MEMBERS}", "-server-side-balancer", "-always-retry-eof"])
    wait_until(lambda: len(set(program.details("assigned"))) == IDLE_MEMBERS, "the members did not join")
    go_on([program])
    begin = time.monotonic()
    for _ in range(3):
        with cluster.kill():
            # Each member has a heartbeat due while the server is away.
            go_on([program], 10)
    judge(cluster, [program], begin)
