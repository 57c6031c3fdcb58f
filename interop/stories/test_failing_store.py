"""A store that is full, refuses large objects or is down: the owner stays, and every tool names the store."""

import contextlib
import os
import pathlib
import random
import resource
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.request

import pytest
from confluent_kafka import Producer

from harness import database, wire
from harness.cluster import Cluster, Operator
from harness.failovers import Databases, Failovers, query
from harness.patience import PATIENCE_SECONDS, wait_until
from harness.server import free_port
from harness.steady import Steady
from stories.test_client_settings import COPYING, SESSION_SECONDS, go_on, judge
from stories.test_default_clients import JAVA, LIBRDKAFKA, has_topic, stored
from stories.test_full_disk import fill

pytestmark = [pytest.mark.own_binary, pytest.mark.timeout(900)]

UNREACHABLE, CRITICAL = 4, 12
NO_OWNER = "no server that answers owns the journal, for "
# An owner that cannot write gives up after about 6 s, if it does.
REFUSAL_SECONDS = 20
OBJECT_BYTES_MAX = 200_000


@pytest.fixture
def stack():
    with contextlib.ExitStack() as stack:
        yield stack


def open_folder(stack):
    """A folder that PostgreSQL's user can enter."""
    folder = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="story-")))
    folder.chmod(0o755)
    return folder


@pytest.fixture
def start(pytestconfig, new_server, stack):
    """Starts the database, and three servers with a port for `/readyz` each."""
    if not database.programs():
        pytest.skip("no PostgreSQL on this machine")

    def start_cluster(databases, settings=lambda _name: {}):
        def new_monitored_server(flags, wrapper):
            port = free_port()
            server = new_server(settings=settings(flags[-1]), flags=(*flags, "--metrics", str(port)), wrapper=wrapper)
            server.ready_url = f"http://127.0.0.1:{port}/readyz"
            return server

        stack.callback(databases.end)
        databases.primary.start()
        cluster = Failovers(new_monitored_server, pytestconfig.getoption("--cli"), databases, random.Random(1))
        stack.callback(cluster.end)
        return cluster

    return start_cluster


def readiness(server):
    try:
        with urllib.request.urlopen(server.ready_url, timeout=PATIENCE_SECONDS) as answer:
            return answer.read().decode().strip()
    except urllib.error.HTTPError as refusal:
        return refusal.read().decode().strip()


def create_topics(cluster, *topics):
    for topic in topics:
        wait_until(lambda topic=topic: has_topic(cluster, topic), "the topic was not created")


def check_that_tools_say(cli, group, words):
    """`doctor` has one finding and checks no group, which would take minutes. Commands that fail end with the cause."""
    doctor = cli.run("doctor", "-v")
    assert doctor.code == CRITICAL and doctor.out.startswith("critical: stalled-task\n") and words in doctor.out, doctor
    assert doctor.err.splitlines() == [
        "milepost: not checked: the groups, because the store fails",
        "milepost: 0 groups; cluster: 1 critical, but not everything could be checked",
    ], doctor

    commands = [("group", "list"), ("group", "history", group), ("group", "describe", group), ("topic", "create", "late")]
    for running in [cli.start(*command, "--timeout", "4s") for command in commands]:
        failed = running.rest()
        assert failed.code != 0 and words in failed.err.splitlines()[-1] and "milepost record" not in failed.err, failed


def has_waited(program, seconds):
    """Whether the last acknowledgement that the producer has got is that old."""
    return time.monotonic() - program.events["produced"][-1].at > seconds


@pytest.mark.skipif(os.geteuid() != 0, reason="mounting needs root")
def test_a_full_database_keeps_its_owner_and_its_groups_and_loses_no_record(start, stack, pytestconfig, tmp_path):
    if not (java := pytestconfig.getoption("--java-class-path")):
        pytest.skip("no JDK with Maven on this machine")
    disk = open_folder(stack)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=160m", "milepost-story", disk], check=True)
    stack.callback(subprocess.run, ["umount", "--lazy", disk], check=True)
    databases = Databases(disk)
    databases.primary.log_path = str(tmp_path / "store.log")
    # Without room for its write-ahead log, PostgreSQL ends. The store would then be down, and not full.
    log, moved_log = pathlib.Path(databases.primary.folder, "pg_wal"), open_folder(stack) / "pg_wal"
    subprocess.run(["mv", log, moved_log], check=True)
    log.symlink_to(moved_log)

    cluster = start(databases)
    operator = cluster.operator
    create_topics(cluster, "java", "librdkafka", "librdkafka-copy")
    programs = [
        Steady("java", [*JAVA, java, "Steady"], ("produced", "consumed"), operator.everywhere.bootstrap, tmp_path),
        Steady("librdkafka", [sys.executable, str(LIBRDKAFKA)], COPYING, operator.everywhere.bootstrap, tmp_path),
    ]
    for program in programs:
        stack.callback(program.end)
    go_on(programs)
    begin, epoch = time.monotonic(), operator.status()["epoch"]

    filler = fill(disk, leave_bytes=0)
    wait_until(lambda: "No space left on device" in (operator.status()["store_error"] or ""), "the store did not fail")
    first_line = operator.run("status").lines()[0]
    assert "the store fails: " in first_line and "No space left on device" in first_line
    check_that_tools_say(operator.cli, "java", "No space left on device")
    wait_until(lambda: has_waited(programs[0], SESSION_SECONDS), "the store went on to take records")
    for server in cluster.servers.values():
        assert readiness(server) == "ready"
        with server.connect() as connection:
            error, _, records = wire.fetch(connection, "java", 0, 0)
        assert error == wire.NO_ERROR and programs[0].details("produced")[0].encode() in records

    os.remove(filler)
    judge(cluster, programs, begin)
    assert operator.status()["epoch"] == epoch


def test_an_s3_server_that_refuses_large_objects_costs_no_owner_and_no_record(pytestconfig, new_server, stack, tmp_path, name):
    if not (program := pytestconfig.getoption("--store-server")):
        pytest.skip("no server compatible with S3 on this machine")
    cluster = Cluster(new_server, program, str(tmp_path))
    stack.callback(cluster.end)
    cluster.operator = operator = Operator(pytestconfig.getoption("--cli"), cluster)
    stack.callback(operator.cli.end)
    cluster.create_topic(name)
    operator.wait_for_warm()
    producer, results = Producer({"bootstrap.servers": operator.everywhere.bootstrap}), []

    def produce(value):
        producer.produce(name, value, on_delivery=lambda error, _: results.append(error))

    # The S3 server keeps each object in a file.
    resource.prlimit(cluster.store.process.pid, resource.RLIMIT_FSIZE, (OBJECT_BYTES_MAX, resource.RLIM_INFINITY))
    values = ["small", "L" * 2 * OBJECT_BYTES_MAX, "behind the large one"]
    produce(values[0])
    assert producer.flush(PATIENCE_SECONDS) == 0
    epoch = operator.status()["epoch"]
    produce(values[1])
    produce(values[2])
    assert producer.flush(REFUSAL_SECONDS) > 0

    assert "InternalError" in wait_until(lambda: operator.status()["store_error"], "the store did not fail")
    check_that_tools_say(operator.cli, name, "InternalError")
    hand_over = operator.run("hand-over")
    assert hand_over.code != 0 and "no successor could write to the store" in hand_over.err, hand_over

    # Without standbys, the owner must not take itself for cut off.
    owner = operator.status()["owner"]
    for standby in set(cluster.servers) - {owner}:
        cluster.servers[standby].kill()
    assert producer.flush(REFUSAL_SECONDS) > 0

    resource.prlimit(cluster.store.process.pid, resource.RLIMIT_FSIZE, (resource.RLIM_INFINITY, resource.RLIM_INFINITY))
    assert producer.flush(PATIENCE_SECONDS) == 0 and results == [None] * len(values)
    # The producer is not idempotent by default, so each of its attempts may have been stored.
    assert set(stored(cluster, name)) == set(values)
    assert operator.status()["epoch"] == epoch


def test_a_database_that_is_set_read_only_gets_no_record_until_that_ends(start, stack, name):
    cluster = start(Databases(open_folder(stack)))
    operator, store = cluster.operator, cluster.databases.primary
    create_topics(cluster, name)
    producer, results = Producer({"bootstrap.servers": operator.everywhere.bootstrap, "enable.idempotence": True}), []

    def produce(value):
        producer.produce(name, value, on_delivery=lambda error, _: results.append(error))

    def set_read_only(value):
        query(store, f"alter system set default_transaction_read_only = {value}", "select pg_reload_conf()")

    produce("before")
    assert producer.flush(PATIENCE_SECONDS) == 0
    set_read_only("on")
    wait_until(lambda: query(store, "show default_transaction_read_only") == "on")
    produce("meanwhile")
    error = wait_until(lambda: operator.status()["store_error"], "the store did not fail")
    # The first is the error of the write, and the second that of the next connection.
    assert "read-only" in error or "does not allow writes" in error
    assert producer.flush(0) == 1

    set_read_only("off")
    assert producer.flush(PATIENCE_SECONDS) == 0 and results == [None, None]
    assert stored(cluster, name) == ["before", "meanwhile"]


def test_every_server_says_why_the_cluster_has_no_owner(start, stack, name):
    cluster = start(Databases(open_folder(stack)))
    cli, store = cluster.operator.cli, cluster.databases.primary
    create_topics(cluster, name)
    cli.run("produce", name, stdin="before\n").ok()
    owner, *standbys = cluster.line()

    # The first command begins before the owner has noticed anything.
    store.end()
    check_that_tools_say(cli, name, "the store fails: ")

    owner.kill()
    for standby in standbys:
        wait_until(lambda standby=standby: readiness(standby).startswith(f"not ready: {NO_OWNER}"), "/readyz gave no reason")
        assert "the store fails: " in readiness(standby) and str(store.port) in readiness(standby)
        status = cli.run("cluster", "status", "--bootstrap", standby.bootstrap)
        assert status.code == UNREACHABLE and NO_OWNER in status.err and str(store.port) in status.err, status
    check_that_tools_say(cli, name, NO_OWNER)

    store.start()
    wait_until(lambda: all(readiness(standby) == "ready" for standby in standbys), "no server took over")
    assert stored(cluster, name) == ["before"]
    doctor = cli.run("doctor")
    assert "store-without-standby" in doctor.out and "stalled-task" not in doctor.out, doctor


def test_a_server_that_cannot_check_rights_keeps_the_error_of_the_store_to_itself(start, stack):
    settings = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS"}
    cluster = start(Databases(open_folder(stack)), lambda _name: settings)
    store = cluster.databases.primary
    owner, standby, _ = cluster.line()
    store.end()
    owner.kill()
    wait_until(lambda: str(store.port) in readiness(standby), "/readyz gave no reason")
    status = cluster.operator.run("status")
    assert status.code == UNREACHABLE and NO_OWNER in status.err and "the store fails: " in status.err, status
    assert str(store.port) not in status.err, status


def test_kafkajs_outlasts_an_outage_without_a_crash_only_with_more_retries(start, stack, pytestconfig, tmp_path):
    if not (folder := pytestconfig.getoption("--javascript")):
        pytest.skip("no Node with npm on this machine")
    cluster = start(Databases(open_folder(stack)))
    programs = []
    for topic, settings in (("default", []), ("patient", ["retries=200", "maxRetryTime=3000"])):
        create_topics(cluster, topic)
        command = ["node", os.path.join(folder, "kafkajs_steady.js"), *settings]
        programs.append(Steady(topic, command, ("produced", "consumed"), cluster.operator.everywhere.bootstrap, tmp_path))
        stack.callback(programs[-1].end)
    default, patient = programs
    go_on(programs)
    assert not default.details("crashed")

    cluster.databases.primary.end()
    wait_until(lambda: default.details("crashed"), "the consumer with the default settings did not crash")
    wait_until(lambda: has_waited(patient, SESSION_SECONDS))
    cluster.databases.primary.start()
    go_on([patient])
    acknowledged = set(patient.details("produced"))
    go_on([patient])
    assert not patient.details("crashed") and not patient.details("failed")
    # KafkaJS rejoins its group after a refused fetch whatever its settings, and may then repeat records.
    assert acknowledged <= set(patient.details("consumed"))
