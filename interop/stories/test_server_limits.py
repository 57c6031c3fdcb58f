"""A single server at the limits of its descriptors and its memory."""

import contextlib
import os

import pytest

from faults.load import Client
from harness import batches, pairs, wire, wire_admin
from harness.cli import Cli
from harness.patience import wait_until

pytestmark = pytest.mark.own_binary


def test_idle_connections_leave_descriptors_for_the_storage(new_server):
    limited = ("sh", "-c", 'ulimit -n 256 && exec "$@"', "sh")
    server = new_server(settings={"milepost.checkpoint.journal.bytes": 1 << 20}, wrapper=limited).start()
    client, value = Client([server]), os.urandom(1_000)
    pairs.create_topic(client, "wide", 100)
    with contextlib.ExitStack() as stack:
        idle = [stack.enter_context(server.connect()) for _ in range(300)]
        assert idle[-1].closed_by_server()
        batch = batches.batch([value])
        for offset in range(200):
            assert pairs.produce_to_all(client.connection, "wide", 100, batch) == (wire.NO_ERROR, [offset] * 100)
    assert "raise it with ulimit -n" in server.whole_log()
    server.kill()
    server.start()
    assert pairs.read_values(client, "wide", 99, 0, 200) == [value] * 200
    server.kill()


def test_doctor_reports_a_full_memory(new_server, pytestconfig):
    server = new_server(settings={"milepost.memory.max.bytes": 64 << 20}).start()
    client, cli = Client([server]), Cli(pytestconfig.getoption("--cli"), server)

    def is_refused():
        batch = batches.batch([b"x"], pairs.new_producer(client), 0)
        return pairs.produce_to_all(client.connection, "wide", 500, batch)[0] == wire_admin.POLICY_VIOLATION

    pairs.create_topic(client, "wide", 500)
    assert "server-memory-full" not in cli.run("doctor").out
    wait_until(is_refused, "the memory did not become full", pause_seconds=0)
    report = cli.run("doctor")
    assert report.code == 12 and "server-memory-full" in report.out, report
    cli.end()
    server.kill()
