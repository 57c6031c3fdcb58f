"""A cluster with old data: reading it back harms nobody, and what has expired leaves the store."""

import contextlib
import datetime
import pathlib
import tempfile
import time

import pytest

from harness import database, pairs, wire
from harness.cli import Cli
from harness.proxy import Proxy
from trials import garbage, restarts, sizes
from trials.subject import Subject

pytestmark = pytest.mark.own_binary


@pytest.fixture
def new_subject(pytestconfig):
    def new(settings, nodes=1, store="postgres"):
        s3_program = pytestconfig.getoption("--store-server") if store == "s3" else None
        if not (s3_program if store == "s3" else database.programs()):
            pytest.skip("this store is not installed")
        folder = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="story-")))
        folder.chmod(0o755)
        return stack.enter_context(Subject(pytestconfig.getoption("--cli"), folder, settings, nodes, s3_program))

    with contextlib.ExitStack() as stack:
        yield new


@pytest.mark.parametrize("store", ["postgres", "s3"])
def test_consumers_of_many_partitions_get_every_record_through_a_rolling_restart(new_subject, store):
    restarts.restart_all(new_subject(restarts.SETTINGS, 3, store), partitions=1000, megabytes=28)


def test_a_move_by_time_over_many_cold_partitions_succeeds_on_a_slow_store(new_subject):
    subject = new_subject(restarts.SETTINGS)
    subject.start()
    server = subject.owner()
    first_second = restarts.fill(subject.client(), partitions=1000, records=4)
    assert server.stop() == 0

    with contextlib.closing(Proxy(lambda: ("127.0.0.1", subject.database.port))) as proxy:
        server.flags = [flag.replace(f":{subject.database.port}/", f":{proxy.port}/") for flag in server.flags]
        subject.start()
        proxy.delay_seconds = 0.05
        moment = datetime.datetime.fromtimestamp(first_second + 2, datetime.UTC).strftime("@%Y-%m-%dT%H:%M:%SZ")
        began = time.monotonic()
        Cli(server.launch[0], server).run("group", "create", "late", moment, "--topic", restarts.TOPIC, "--yes").ok()
        print(f"the move took {time.monotonic() - began:.1f} s")
        _, found = subject.client().insist(lambda line: wire.fetch_offsets(line, "late", None)[::-1])
        assert [offset for offset, _ in found.values()] == [2] * 1000

        # Without its downloads, the search fails in each partition for the same reason.
        proxy.delay_seconds = 0
        subject.restart_cold()
        subject.client().insist(lambda line: wire.fetch_offsets(line, "later", None)[::-1])
        proxy.lost = b"segment/"
        failed = Cli(server.launch[0], server).run("group", "create", "later", moment, "--topic", restarts.TOPIC, "--yes", "--timeout=3s")
        assert failed.code != 0 and failed.err.count(f"milepost: {server.bootstrap} did not answer") == 1, failed


def test_a_quiet_topic_does_not_keep_the_expired_records_of_a_busy_one(new_subject):
    subject = new_subject(garbage.SETTINGS, 2)
    garbage.run(subject, megabytes=120)
    cli = Cli(subject.owner().launch[0], subject)
    background = cli.run("cluster", "status", "--format", "json").json()["background"]
    assert 0 < background["live_bytes"] <= background["stored_bytes"] < 60e6
    assert "of live data take" in cli.run("cluster", "status").ok()


def test_a_commit_pays_little_for_idle_producers(new_subject):
    subject = new_subject({})
    subject.start()
    filled = pairs.Pairs("pairs", sizes.PARTITIONS)
    filled.add_producers(subject.client(), 20)
    # A commit alone takes about 570 bytes.
    assert sizes.bytes_per_commit(subject) < 3 * 570
    subject.restart_cold()
    filled.check(subject.client(), every=100)
