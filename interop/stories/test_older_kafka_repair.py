"""The guides to lag and repairs, and the recorder, on Kafka before 4. Each story has a new cluster, as the pages show one."""

import pytest

from harness.cli import Cli
from harness.groups import move_from_outside
from harness.live import QUICK_SERVER, wait_for_note
from harness.older_kafka import VERSIONS, WITH_ZOOKEEPER, is_listening, older_kafka
from harness.page import Reader
from harness.patience import wait_until
from stories import test_guides_repair as guides
from stories.test_guides_repair import (  # noqa: F401
    billing_has_read_ten_of_a_hundred,
    next_records,
    orders,
    test_the_guide_to_a_replay,
    test_the_guide_to_a_stuck_consumer,
    test_the_guide_to_lag,
    test_the_guide_to_the_recorder,
    test_the_start_on_kafka,
    test_the_undo_of_a_deletion,
    test_the_undo_of_a_reset,
)


@pytest.fixture
def settings():
    return QUICK_SERVER


@pytest.fixture(params=VERSIONS)
def reader(request, settings, pytestconfig, tmp_path):
    with older_kafka(request.param, tmp_path / "kafka", settings) as broker:
        yield Reader(pytestconfig.getoption("--cli"), broker, tmp_path)


@pytest.fixture
def cli(reader, pytestconfig):
    program = Cli(pytestconfig.getoption("--cli"), reader.server)
    yield program
    program.end()


@pytest.mark.parametrize("settings", [guides.LIKE_KAFKA], ids=["quick-expiry"])
def test_the_undo_of_an_expiry(reader):
    # Each check for expiry deletes a group without offsets, also between the two joins of its first member.
    guides.create(reader)
    move_from_outside(reader.server, "billing", "orders", 0)
    guides.test_the_undo_of_an_expiry(reader)


def start_recorder(cli, place):
    recorder = cli.start("record", "--recorded", place, "--timeout", "10s")
    assert "billing start" in recorder.line()
    return recorder


def test_a_recorded_deletion_logs_no_error_on_the_broker(reader, cli):
    billing_has_read_ten_of_a_hundred(reader)
    recorder = start_recorder(cli, "topic:")
    reader.shell("milepost group delete billing --yes")
    assert "billing deletion" in recorder.line()
    assert [line for line in reader.server.whole_log().splitlines() if " ERROR " in line] == []


@pytest.mark.parametrize("reader", [WITH_ZOOKEEPER], indirect=True)
def test_recorders_wait_for_a_broker_that_knows_no_topics_yet(reader, cli, tmp_path):
    broker = reader.server
    billing_has_read_ten_of_a_hundred(reader)
    recorders = [start_recorder(cli, place) for place in ("topic:", str(tmp_path / "recorded"))]

    # While an absent broker counts as the controller, nobody tells this one about the cluster.
    broker.stop()
    broker.tell_zookeeper("create", "/controller", '{"version":1,"brokerid":2,"timestamp":"0"}')
    broker.spawn()
    wait_until(lambda: is_listening(broker.port))
    listed = cli.run("group", "list")
    assert listed.code != 0 and "is starting" in listed.err, listed
    for recorder in recorders:
        wait_for_note(recorder, "is starting")

    broker.tell_zookeeper("delete", "/controller")
    wait_until(lambda: "billing" in cli.run("group", "list").out)
    move_from_outside(broker, "billing", "orders", 100)
    for recorder in recorders:
        assert "billing reset: orders:0 10 -> 100" in recorder.line()
        ended = recorder.stop()
        assert ended.code == 0 and "poll" not in ended.err, ended
    reader.shell("milepost group undo billing --yes")
    assert next_records(reader) == orders(10, 100)
