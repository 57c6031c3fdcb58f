"""The quick start and the guides on Kafka, with only Read on the groups and topics, or with the further rights that a page names.

Exit codes and the records of a consumer judge. The outputs are not compared, because the pages show those with all rights.
"""

import time

import pytest

from harness import page, wire
from harness.application import guarded_kafka
from harness.groups import move_from_outside, stop_at
from harness.patience import wait_until
from stories import test_guides_repair as repair
from stories import test_guides_routine as routine
from stories.test_readme import NOT_RUN, README

GUIDES = page.DOCS / "guides"
# These commands only stage a situation, so the cluster's owner runs them.
STAGING = ("milepost topic create ", "milepost produce ", "milepost group delete billing shipping ")


class Application(page.Reader):
    def here(self, text):
        if any(command in text for command in STAGING):
            return f"(export MILEPOST_BOOTSTRAP={self.server.bootstrap}; {text})"
        return text


@pytest.fixture(scope="module")
def kafka(pytestconfig, tmp_path_factory):
    with guarded_kafka(pytestconfig, tmp_path_factory.mktemp("guarded"), {}) as kafka:
        yield kafka


@pytest.fixture
def reader(kafka, tmp_path, monkeypatch):
    monkeypatch.setattr(page, "shows", lambda _block, _output: True)
    reader = Application(kafka.binary, kafka.server, tmp_path)
    kafka.log_in(reader.environment)
    yield reader
    kafka.clear()


@pytest.fixture
def written_ms(reader):
    """Stages the situation of the routine guides, and gives the time of its records."""
    written_ms = int(time.time() * 1000) - routine.HOUR_MS
    repair.create(reader, 2)
    routine.write(reader.server, routine.ORDERS, written_ms)
    stop_at(reader.server, "billing", "orders", routine.READ)
    return written_ms


def refusal(reader, command):
    return repair.exits_with(reader, 1, command)[command]()


def start_recorder(kafka, reader, *flags):
    cli = kafka.machine()
    cli.environment = reader.environment
    cli.start("record", *flags)
    wait_until(lambda: "progress" in cli.run("group", "history", "billing").out, "the recorder stored no position", 1)


def test_the_quick_start(reader):
    reader.follow(README, NOT_RUN)
    # The page's last command has read order 10.
    assert repair.next_records(reader) == repair.orders(11, 100)
    assert "TOPIC_AUTHORIZATION_FAILED" in refusal(reader, "milepost offsets dump")


@pytest.mark.parametrize(
    "story",
    [
        repair.test_the_start_on_kafka,
        repair.test_the_guide_to_lag,
        repair.test_the_guide_to_a_stuck_consumer,
        repair.test_the_guide_to_a_replay,
    ],
)
def test_a_repair(reader, story):
    story(reader)


@pytest.mark.parametrize("story", [routine.test_copy, routine.test_backup, routine.test_scripts])
def test_routine_work(reader, written_ms, story):
    story(reader)


def test_alerts(kafka, reader, written_ms):
    routine.test_alerts(reader, kafka.machine())


def test_a_move_to_another_cluster(kafka, reader, written_ms, own_server):
    with own_server.connect() as connection:
        wire.create_topic(connection, "orders", 2)
    routine.write(own_server, [numbers[5:] for numbers in routine.ORDERS], written_ms)
    kafka.log_in(reader.environment, profile="old", more=f'[profiles.new]\nbootstrap.servers = "{own_server.bootstrap}"')
    reader.follow(GUIDES / "move-cluster.md")
    assert routine.gets(own_server, "billing") == routine.UNREAD


def test_the_undo_of_a_live_move_needs_no_recorder(reader):
    repair.create(reader)
    repair.write(reader, [*repair.orders(0, 10), "not an order", *repair.orders(11, 100)])
    stop_at(reader.server, "billing", "orders", [0])
    with repair.running_consumer(reader):
        wait_until(lambda: repair.committed(reader) == 10)
        reader.shell("milepost group reset billing 95 --topic orders --live --yes")
        wait_until(lambda: repair.committed(reader) == 100)
    reader.shell("milepost group undo billing --yes")
    assert repair.next_records(reader) == ["not an order", *repair.orders(11, 100)]


def test_the_undo_of_what_another_tool_did_needs_only_a_recorder(kafka, reader):
    repair.billing_has_read_ten_of_a_hundred(reader)
    start_recorder(kafka, reader, "--poll-interval=1", "--sample-interval=1")
    move_from_outside(reader.server, "billing", "orders", 100)
    wait_until(lambda: "from 10 to 100" in reader.shell("milepost group history billing"), pause_seconds=1)
    reader.follow(repair.section(reader, GUIDES / "undo.md", "Undo a reset"))
    wait_until(lambda: "from 100 to 10" in reader.shell("milepost group history billing"), pause_seconds=1)

    kafka.admin.delete_consumer_groups(["billing"])["billing"].result()
    wait_until(lambda: "lost-offsets" in reader.shell("milepost doctor || true"), pause_seconds=1)
    check = repair.exits_with(reader, 1, "milepost group describe billing")
    reader.follow(repair.section(reader, GUIDES / "undo.md", "Bring back a deleted group"), check)
    assert repair.next_records(reader) == repair.orders(10, 100)


def test_a_shared_history_needs_rights_on_its_topic(kafka, reader):
    repair.billing_has_read_ten_of_a_hundred(reader)
    record = "milepost record --recorded topic:"
    assert "__milepost_history" in refusal(reader, record)
    kafka.log_in(reader.environment, "recorder")
    start_recorder(kafka, reader, "--recorded=topic:", "--poll-interval=1", "--sample-interval=1")
    reader.follow(GUIDES / "recorder.md", {record: str})
    move_from_outside(reader.server, "billing", "orders", 100)
    wait_until(lambda: "from 10 to 100" in reader.shell("milepost group history billing"), pause_seconds=1)
    kafka.machine("recorder").run("group", "undo", "billing", "--yes").ok()
    assert repair.next_records(reader) == repair.orders(10, 100)


def test_only_the_check_of_kept_offsets_needs_the_log(kafka, reader, written_ms):
    reader.follow(repair.section(reader, GUIDES / "keep-offsets.md", "Keep them for 90 days"))
    assert "needs [permission](../rights.md) to read the topic `__consumer_offsets`" in (GUIDES / "keep-offsets.md").read_text()
    kafka.log_in(reader.environment, "logreader")
    routine.test_keep_offsets(reader, kafka.machine("logreader"))


def test_a_clean_up_needs_the_log_and_the_right_to_delete(kafka, reader, written_ms):
    text = (GUIDES / "clean-up.md").read_text()
    assert "to read `__consumer_offsets`" in text and "*Delete* on the group" in text
    assert "__consumer_offsets" in refusal(reader, "milepost group list --unused-for 1s")
    assert "GROUP_AUTHORIZATION_FAILED" in refusal(reader, "milepost group delete billing --yes --accept hidden-offsets")
    kafka.log_in(reader.environment, "cleaner")
    routine.test_clean_up(reader)
