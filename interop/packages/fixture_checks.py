"""What the examples of the Python package do not show. `stories/test_packages.py` runs it with the installed wheel."""

import multiprocessing
import signal
import subprocess
from contextlib import ExitStack

import milepost
import pytest


def command(server, *words):
    words = [milepost.program(), *words, "--bootstrap", server.bootstrap_servers, "--timeout", "180s"]
    return subprocess.run(words, stdout=subprocess.PIPE, text=True, check=True).stdout


def test_a_reset_removes_the_data_and_keeps_the_settings(milepost_server):
    for topic in ("before", "after"):
        milepost_server.reset()
        command(milepost_server, "topic", "create", topic)
        assert command(milepost_server, "topic", "list", "--no-headers").split() == [topic, "3"]


def test_a_refusal_has_its_reason(milepost_server):
    with pytest.raises(milepost.Refused, match="absent"):
        milepost_server.fault("rebalance", group="absent")
    with pytest.raises(RuntimeError, match="did not start"):
        milepost.Server({"num.partitions": "many"})


def test_a_failed_verdict_is_false():
    with milepost.Server() as server:
        assert not server.verdict()


def test_a_sweep_has_the_settings_and_reports_the_exception_of_a_test(milepost_each_fault):
    def fail(server):
        command(server, "topic", "create", "t")
        raise ValueError(command(server, "topic", "list", "--no-headers"))

    report = milepost_each_fault(fail)
    assert not report and "ValueError: t  3" in report.text
    assert report.runs[0]["repeat"].startswith("MILEPOST_SCENARIO=no-fault pytest test_fixture.py::test_a_sweep")
    with pytest.raises(RuntimeError, match="did not run"):
        milepost_each_fault(fail, scenario=["none"])


def test_a_sweep_without_reports_fails_and_shows_them_in_python(milepost_each_fault):
    def consume(server):
        command(server, "topic", "create", "t")
        subprocess.run([milepost.program(), "produce", "t", "--bootstrap", server.bootstrap_servers], input=b"order", check=True)
        command(server, "consume", "t", "--group", "billing", "--from", "earliest", "--count", "1")

    report = milepost_each_fault(consume)
    assert not report and '\n    server.processed("billing", topic, partition, offset)\n' in report.text
    assert milepost_each_fault(consume, allow=["no_reports"], scenario=["no-fault"])
    assert milepost_each_fault(consume, consumer="exec sleep 600").text.endswith('pass allow=["no_reports"].')


def test_a_forked_child_does_not_keep_the_server():
    with milepost.Server():
        child = multiprocessing.get_context("fork").Process(target=signal.pause, daemon=True)
        child.start()
    child.kill()


def test_a_hundred_servers_run_at_once_each_with_its_own_data():
    with ExitStack() as stack:
        servers = {f"topic-{number}": stack.enter_context(milepost.Server()) for number in range(100)}
        for topic, server in servers.items():
            command(server, "topic", "create", topic)
        for topic, server in servers.items():
            assert command(server, "topic", "list", "--no-headers").split() == [topic, "1"]
