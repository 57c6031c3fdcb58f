"""What renewals and lost offsets look like, without waiting for an expiry. `test_expiry.py` waits."""

import contextlib
import json
import socket
import socketserver
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness import wire, wire_admin
from harness.cli import Cli
from harness.patience import wait_until
from harness.redpanda import forward
from harness.service import KINDS, Service
from harness.team import Ui

OFFSET_COMMIT = 8
WEEK_MS = 7 * 86_400_000


class Interfering(socketserver.BaseRequestHandler):
    def handle(self):
        def request(frame):
            if int.from_bytes(frame[:2], "big") == OFFSET_COMMIT and self.server.before_commit:
                self.server.before_commit.pop()()
            return frame.replace(b"__consumer_offsets", b"__consumer_offsetz") if self.server.hides_log else frame

        def answer(frame):
            return frame.replace(b"__consumer_offsetz", b"__consumer_offsets")

        with socket.create_connection(("127.0.0.1", self.server.real.port)) as upstream:
            threading.Thread(target=forward, args=(upstream, self.request, answer), daemon=True).start()
            forward(self.request, upstream, request)


@pytest.fixture
def proxy(new_server, pytestconfig, against_kafka):
    """Our server behind a proxy that can act just before a commit, and can hide the log."""
    if against_kafka:
        pytest.skip("only milepost guarantees this")
    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Interfering) as proxy:
        proxy.daemon_threads, proxy.before_commit, proxy.hides_log = True, [], False
        proxy.bootstrap = f"127.0.0.1:{proxy.server_address[1]}"
        settings = {"advertised.listeners": f"PLAINTEXT://{proxy.bootstrap}", "group.initial.rebalance.delay.ms": "0"}
        proxy.real = new_server(settings=settings | {"offsets.retention.minutes": "10080"}).start()
        proxy.connect = proxy.real.connect
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        proxy.cli = Cli(pytestconfig.getoption("--cli"), proxy)
        yield proxy
        proxy.cli.end()
        proxy.real.end()
        proxy.shutdown()


def stopped(proxy, name="g", kind="classic"):
    service = Service(proxy, proxy.cli, name, kind)
    service.stop_with_backlog()
    return service


def renew(service, *flags):
    return service.cli.run("group", "reset", service.name, "+0", "--all-topics", "--keep-metadata", "--renew", "--yes", *flags)


@pytest.mark.parametrize("kind", KINDS)
def test_a_renewal_keeps_the_leader_epoch_where_it_can_and_is_no_move_to_undo(proxy, kind):
    service = stopped(proxy, kind=kind)
    service.cli.run("group", "reset", "g", "7", "--all-topics", "--yes").ok()
    began_ms = time.time() * 1000
    [group] = renew(service, "--format", "json").json()["groups"]
    assert group["is_expiry_verified"] and group["expires_ms"] >= began_ms + WEEK_MS - 1
    [epochs, _] = service.ask(wire.fetch_offsets_with_epochs, [("g", 0)])
    assert (epochs[("g", 0)][1] == -1) == (kind == "classic")
    service.cli.run("group", "undo", "g", "--yes").ok()
    service.check.judge(service.run)


def test_a_rewind_that_a_renewal_overwrites_is_critical_until_its_fix(proxy):
    service = stopped(proxy)
    proxy.before_commit.append(lambda: service.ask(wire.commit, {("g", 0): (2, "")}))
    ran = renew(service)
    assert ran.code == 6 and "overwritten somebody's move to 2" in ran.err, ran
    [finding] = service.findings("overwritten-move")
    assert finding["severity"] == "critical"
    service.apply(finding["fix"])
    assert service.findings("overwritten-move") == []
    service.check.judge(service.run, replays=3)


def test_a_deletion_that_a_renewal_overwrites_is_reported_until_it_is_accepted(proxy):
    service = stopped(proxy)
    proxy.before_commit.append(lambda: service.ask(wire_admin.delete_group))
    assert "overwritten somebody's deletion" in renew(service).err
    assert len(service.findings("overwritten-move")) == 2
    service.cli.run("group", "acknowledge", "g", "--reason", "still needed").ok()
    assert service.findings("overwritten-move") == []


def test_without_the_log_a_renewal_says_what_it_assumes_and_the_process_keeps_nothing(proxy):
    service = stopped(proxy)
    proxy.hides_log = True
    ran = renew(service)
    assert "assumed to be kept until" in ran.ok() and "verified" not in ran.out, ran
    assert "keeps the offsets for ever" in service.cli.run("group", "reset", "g", "3", "--all-topics", "--dry-run").err

    ui = Ui(service.cli, "--listen=0", "--metrics=0", "--interval=0.2", "--keep-offsets=g")
    wait_until(lambda: any('rule="renewal-failed"' in series for series in ui.metrics()))
    assert "keeps no offsets" in ui.log() and "--record --risk-overwriting-moves" in ui.log()
    assert "--keep-offsets" not in service.cli.run("group", "operations", "g").ok()


def test_without_the_log_a_reset_keeps_offsets_without_epochs_for_a_year_and_a_copy_does_not(proxy):
    service = stopped(proxy)
    service.ask(wire.commit, {("g", partition): (5, "") for partition in (0, 1)})
    proxy.hides_log = True
    assert "hides __consumer_offsets" in proxy.cli.run("group", "describe", "g", "--commit-times").err
    assert "asked for a year's offset retention" in proxy.cli.run("group", "reset", "g", "3", "--all-topics", "--yes").ok()
    proxy.cli.run("group", "copy", "g", "copy", "--yes").ok()
    proxy.hides_log = False
    for name, weeks in (("g", 52), ("copy", 1)):
        [group] = proxy.cli.run("group", "describe", name, "--commit-times", "--format", "json").json()["groups"]
        assert {(row["expires_at_ms"] - row["committed_at_ms"]) // WEEK_MS for row in group["partitions"]} == {weeks}


def test_where_the_log_is_hidden_the_process_renews_with_the_further_flag(proxy):
    proxy.hides_log = True
    flags = ("--listen=0", "--keep-offsets=g", "--risk-overwriting-moves")
    refused = proxy.cli.run("ui", *flags)
    assert refused.code == 2 and "--record" in refused.err, refused

    # Before the first group, a hidden topic looks like one that is not created yet.
    ui = Ui(proxy.cli, *flags, "--record")
    service = stopped(proxy)
    wait_until(lambda: "g: renewed its offsets" in ui.log(), pause_seconds=1)
    proxy.hides_log = False
    [group] = proxy.cli.run("group", "describe", "g", "--commit-times", "--format", "json").json()["groups"]
    assert min(partition["expires_at_ms"] for partition in group["partitions"]) > time.time() * 1000 + 52 * WEEK_MS
    service.check.judge(service.run)


def test_a_kept_group_without_an_offset_in_some_partition_is_a_warning(proxy):
    for name in ("kept", "other"):
        service = Service(proxy, proxy.cli, name)
        service.write(3)
        service.ask(wire.commit, {(name, 0): (0, "")})
    ui = Ui(proxy.cli, "--listen=0", "--metrics=0", "--interval=0.2", "--keep-offsets=kept")
    warning = 'rule="partly-committed",severity="warning"'
    [series] = wait_until(lambda: [series for series in ui.metrics() if series.startswith("milepost_finding{") and warning in series])
    assert 'reader="kept"' in series


def test_a_deletion_is_critical_only_when_a_consumer_is_back(proxy):
    service = stopped(proxy)
    service.ask(wire_admin.delete_group)
    assert [finding["severity"] for finding in service.findings("lost-offsets")] == ["warning"]
    with service.running() as step, stepping(step):
        [finding] = service.findings("lost-offsets")
        assert finding["severity"] == "critical" and "up to 20 records; a consumer is back" in finding["says"]
        assert service.findings("never-committed") == []
        service.apply(finding["fix"] + " --watch 1s")
        wait_until(lambda: not service.check.skipped())
    assert service.findings("lost-offsets") == []
    service.check.judge(service.run)


def test_a_restart_without_a_commit_is_a_skip_at_once(proxy):
    service = Service(proxy, proxy.cli, "g")
    with service.running() as step:
        service.read_on(step, (0,))
    service.write(10, (1,))
    with service.running() as step, stepping(step):
        [finding] = service.findings("skipped-records")
        assert finding["severity"] == "critical" and "skipped 10 records of g:1" in finding["says"]
    service.apply(finding["fix"])
    assert service.findings("skipped-records") == []
    service.check.judge(service.run)


def test_a_consumer_that_reads_all_after_its_restart_is_not_accused(proxy):
    service = Service(proxy, proxy.cli, "g")
    for _ in range(2):
        with service.running("earliest") as step:
            service.read_on(step, (0,))
        service.write(10, (1,))
    assert service.findings("skipped-records") == []


def test_doctor_names_the_groups_that_share_a_client_id_in_one_line(proxy):
    first, second, alone = (stopped(proxy, name) for name in ("first", "second", "alone"))
    with proxy.real.connect(client_id="first") as connection:
        wire.committed(connection, second.name, first.name)
    first.run()
    alone.run()
    unseen = json.dumps(json.loads(proxy.cli.run("doctor", "--format", "json").out)["unseen"])
    assert "skips of first, because" in unseen and "a client.id of their own" in unseen


@contextlib.contextmanager
def stepping(step):
    """Lets a consumer go on in the background."""
    is_over = threading.Event()

    def run():
        while not is_over.is_set():
            step()

    thread = ThreadPoolExecutor(1).submit(run)
    try:
        yield
    finally:
        is_over.set()
        thread.result()
