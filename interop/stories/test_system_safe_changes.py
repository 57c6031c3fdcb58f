"""In NATS and PostgreSQL, exit code 0 means that the reader gets its records, and that nobody else is harmed."""

import json
import pathlib
import re
import shlex
import signal
import time
from collections.abc import Iterator

import pytest

from harness.cli import Cli, Ran
from harness.database import programs
from harness.patience import PATIENCE_SECONDS, wait_until
from harness.systems.nats import SECOND_NS, Client, Consumer, Server, current
from harness.systems.postgres import Postgres, SlotRig, Subscription, postgres, standby_of

pytestmark = [pytest.mark.own_binary]
needs_postgres = pytest.mark.skipif(programs() is None, reason="no PostgreSQL on this machine")

WITHOUT_UNDO = ("--no-snapshot", "--irreversible")


@pytest.fixture
def js(tmp_path: pathlib.Path) -> Iterator[Client]:
    with Server(current(), tmp_path) as server, Client(server) as client:
        yield client


@pytest.fixture
def database() -> Iterator[Postgres]:
    with postgres() as server:
        server.append("postgresql.conf", "wal_retrieve_retry_interval=50ms", "wal_receiver_status_interval=1s")
        yield server


def change(cli: Cli, *arguments: str) -> Ran:
    ran: Ran = cli.run("group", *arguments, "--yes")
    return ran


def assert_needs(ran: Ran, code: str) -> None:
    assert ran.code == 1 and f"--accept {code}" in ran.err, ran


def offered(refused: Ran) -> list[str]:
    """The arguments of the command that a refusal for consent prints."""
    [command] = re.findall(r"to go on anyway, run: milepost (.*)", refused.err)
    return shlex.split(command)


@pytest.mark.parametrize("discard", ["old", "new"])
@pytest.mark.parametrize("way", ["skip", "reset"])
def test_passing_one_message_harms_no_consumer_and_no_producer(cli: Cli, js: Client, way: str, discard: str) -> None:
    js.stream("ORDERS", retention="interest", max_msgs=100, discard=discard)
    billing, audit = (Consumer(js, "ORDERS", name, filter_subject=f"ORDERS.{name[0]}") for name in ("billing", "audit"))
    waiting = audit.publish(10, "a")
    [bad] = billing.publish(1, "b")
    if way == "skip":
        change(cli, "skip", billing.address, "--offset", str(bad)).ok()
    else:
        refused = change(cli, "reset", billing.address, "+1")
        assert_needs(refused, "keeper")
        assert all(words in refused.out for words in ("KEEPER-HOLDS", "max_msgs", "nothing is freed")), refused
        assert "DELETES" not in refused.out and " ".join(WITHOUT_UNDO) in refused.err, refused
        change(cli, "reset", billing.address, "+1", *WITHOUT_UNDO).ok()

    for _ in range(15):
        assert billing.publish(10, "b") == billing.consume(10)
    assert audit.consume(10) == waiting


def test_a_rewind_on_an_interest_stream_is_not_made_without_its_keeper(cli: Cli, js: Client) -> None:
    js.stream("ORDERS", retention="interest")
    billing, audit = Consumer(js, "ORDERS"), Consumer(js, "ORDERS", "audit")
    assert billing.publish(3) == billing.consume(3)
    refused = change(cli, "reset", billing.address, "earliest", *WITHOUT_UNDO)
    assert refused.code == 1 and "leave out --no-snapshot" in refused.err, refused
    change(cli, "reset", billing.address, "earliest", "--accept=keeper").ok()
    assert audit.consume(3) == billing.consume(3) == [1, 2, 3]


def test_the_last_copy_of_skipped_messages_goes_only_with_consent(cli: Cli, js: Client) -> None:
    js.stream("ORDERS", retention="interest")
    billing = Consumer(js, "ORDERS")
    skipped = billing.publish(5)
    change(cli, "reset", billing.address, "latest", "--accept=keeper").ok()
    assert_needs(change(cli, "delete", billing.parent, "--all"), "last-copy")
    change(cli, "undo", billing.address).ok()
    assert billing.consume(5) == skipped
    change(cli, "delete", billing.parent, "--all").ok()


def test_a_move_keeps_what_was_given_up_after_a_single_attempt(cli: Cli, js: Client) -> None:
    js.stream("ORDERS", retention="interest")
    billing = Consumer(js, "ORDERS", max_deliver=1)
    billing.publish(5)
    billing.consume(5, leave_open=(1, 2))
    billing.declare(max_deliver=1, ack_wait=SECOND_NS // 10)

    def has_given_up() -> bool:
        js.run(js.connection.request("$JS.API.CONSUMER.MSG.NEXT.ORDERS.billing", b'{"no_wait": true}', PATIENCE_SECONDS))
        return not billing.info()["num_ack_pending"]

    wait_until(has_given_up, "the server did not give up")
    billing.publish(1)
    assert_needs(change(cli, "skip", billing.address, "--offset", "6"), "last-copy")
    said = change(cli, "reset", billing.address, "+1", "--accept=keeper").ok()
    assert "the undo is partial" in said and "from 1 on" in said, said
    assert billing.state()["messages"] == 3

    [undo] = re.findall(r"^undo: milepost (.*)", said, re.MULTILINE)
    cli.run(*shlex.split(undo), "--yes").ok()
    assert billing.consume(1) == [6]
    assert_needs(change(cli, "delete", billing.parent, "--all"), "last-copy")
    assert billing.state()["first_seq"] == 1


def test_a_keeper_of_subjects_that_have_left_the_filter_goes_only_with_consent(cli: Cli, js: Client) -> None:
    js.stream("ORDERS", retention="interest")
    billing = Consumer(js, "ORDERS")
    billing.publish(2, "ab")
    change(cli, "reset", billing.address, "latest", "--accept=keeper").ok()
    change(cli, "undo", billing.address).ok()
    billing.declare(filter_subject="ORDERS.b")
    assert billing.consume(1) == [2]
    assert_needs(change(cli, "delete", billing.parent, "--all"), "last-copy")


def test_a_restore_fails_if_a_work_queue_has_deleted_the_jobs_of_a_filter(cli: Cli, js: Client) -> None:
    js.stream("ORDERS", retention="workqueue")
    billing = Consumer(js, "ORDERS", filter_subject="ORDERS.b")
    Consumer(js, "ORDERS", "audit", filter_subject="ORDERS.a").publish(1, "a")
    jobs = billing.publish(10, "b")
    cli.run("group", "snapshot", "create", billing.address, "--name", "before").ok()
    assert billing.consume(10) == jobs
    wait_until(lambda: billing.state()["messages"] == 1, "the jobs stayed")
    for command in (("snapshot", "restore", "before"), ("reset", billing.address, "snapshot:before")):
        ran = change(cli, *command)
        assert ran.code == 1 and "misses 10 messages" in ran.err, ran


@pytest.mark.parametrize("retention", ["workqueue", "interest"])
def test_an_undo_fails_after_the_purge_of_a_subject(cli: Cli, js: Client, retention: str) -> None:
    js.stream("ORDERS", retention=retention)
    billing = Consumer(js, "ORDERS")
    billing.publish(10, "azzzzzzzza")
    change(cli, "reset", billing.address, "latest", "--accept=keeper").ok()
    js.api("STREAM.PURGE.ORDERS", {"filter": "ORDERS.z"})
    ran = change(cli, "undo", billing.address)
    assert ran.code == 1 and "misses 8 messages" in ran.err, ran
    assert billing.consume(2) == [1, 10]


@pytest.mark.parametrize("retention", ["limits", "workqueue", "interest"])
def test_a_restore_notices_what_was_acknowledged_after_an_open_message(cli: Cli, js: Client, retention: str) -> None:
    js.stream("ORDERS", retention=retention)
    billing = Consumer(js, "ORDERS")
    unread = billing.publish(10)
    cli.run("group", "snapshot", "create", billing.address, "--name", "before").ok()
    billing.consume(10, leave_open=(1,))
    billing.declare(ack_wait=SECOND_NS // 10)
    wait_until(lambda: "seems-idle" in cli.run("group", "describe", billing.address, "--format", "json").out, "it stayed active")
    ran = change(cli, "snapshot", "restore", "before", "--accept=keeper")
    if retention == "limits":
        ran.ok()
        billing.declare(ack_wait=PATIENCE_SECONDS * SECOND_NS)
        assert billing.consume(10) == unread
    else:
        assert ran.code == 1 and "cannot go back" in ran.err and "9 messages" in ran.err, ran


def test_a_rewind_into_deleted_messages_does_not_succeed(cli: Cli, js: Client) -> None:
    js.stream("ORDERS", max_msgs=2)
    billing = Consumer(js, "ORDERS")
    assert billing.publish(2) == billing.consume(2)
    unread = billing.publish(2)
    for target in (("-5",), ("@-1h", "--only-back")):
        ran = change(cli, "reset", billing.address, *target)
        assert ran.code == 1 and "cannot go back" in ran.err, ran
    assert billing.consume(2) == unread
    assert_needs(change(cli, "reset", billing.address, "@-1h"), "unchecked-rewind")


def test_a_keeper_leaves_the_last_consumer_of_the_account(cli: Cli, tmp_path: pathlib.Path) -> None:
    accounts = {"A": {"jetstream": {"max_consumers": 3}, "users": [{"user": "a", "password": "a"}]}}
    with Server(current(), tmp_path, accounts=accounts, no_auth_user="a") as server, Client(server) as js:
        js.stream("ORDERS", retention="interest")
        billing, _ = Consumer(js, "ORDERS"), Consumer(js, "ORDERS", "audit")
        unread = billing.publish(2)
        refused = change(cli, "reset", billing.address, "latest", "--accept=keeper")
        assert refused.code == 1 and "the account's max_consumers (3)" in refused.err, refused
        assert Consumer(js, "ORDERS", "shipping").consume(2) == unread


def test_a_neighbour_with_one_open_message_is_no_second_copy(cli: Cli, js: Client) -> None:
    js.stream("ORDERS", retention="interest")
    billing, audit = Consumer(js, "ORDERS"), Consumer(js, "ORDERS", "audit")
    skipped = billing.publish(10)
    audit.consume(10, leave_open=(1,))
    change(cli, "reset", billing.address, "latest", "--accept=keeper").ok()
    assert_needs(change(cli, "delete", billing.parent, "--all"), "last-copy")
    change(cli, "undo", billing.address).ok()
    assert billing.consume(10) == skipped


def test_the_cost_of_a_keeper_names_the_limit_of_each_subject(cli: Cli, js: Client) -> None:
    js.stream("ORDERS", retention="interest", max_msgs_per_subject=5, discard="new", discard_new_per_subject=True)
    billing = Consumer(js, "ORDERS")
    billing.publish(2, "ab")
    for command in (("reset", billing.address, "latest", "--accept=keeper"), ("undo", billing.address)):
        assert "fail when it reaches max_msgs_per_subject (5)" in change(cli, *command).ok()


def test_an_undo_is_refused_while_the_filter_leaves_out_its_messages(cli: Cli, js: Client) -> None:
    js.stream("ORDERS")
    billing = Consumer(js, "ORDERS", filter_subject="ORDERS.a")
    skipped = billing.publish(10)
    change(cli, "reset", billing.address, "latest").ok()
    billing.declare(filter_subject="ORDERS.z")
    refused = change(cli, "undo", billing.address)
    assert refused.code == 1 and "from ORDERS.a to ORDERS.z" in refused.err, refused
    billing.declare(filter_subjects=["ORDERS.a", "ORDERS.z"])
    change(cli, "undo", billing.address).ok()
    assert billing.consume(10) == skipped


def test_an_undo_fails_if_a_ttl_has_removed_its_messages(cli: Cli, js: Client) -> None:
    js.stream("ORDERS", allow_msg_ttl=True)
    billing = Consumer(js, "ORDERS")
    billing.publish(1)
    for _ in range(9):
        js.run(js.connection.request("ORDERS.a", b"brief", PATIENCE_SECONDS, headers={"Nats-TTL": "10s"}))
    billing.publish(1)
    change(cli, "reset", billing.address, "latest").ok()
    wait_until(lambda: billing.state()["messages"] == 2, "the messages did not expire", 0.2)
    for flag in ("--dry-run", "--yes"):
        ran = cli.run("group", "undo", billing.address, flag)
        assert ran.code == 1 and "may miss up to 9 messages" in ran.err, ran
    assert billing.consume(2) == [1, 11]


@pytest.mark.parametrize("config", [{"retention": "interest"}, {"max_msgs_per_subject": 1}])
def test_a_rewind_over_gaps_needs_consent(cli: Cli, js: Client, config: dict[str, object]) -> None:
    js.stream("ORDERS", **config)
    billing, audit = Consumer(js, "ORDERS"), Consumer(js, "ORDERS", "audit", filter_subject="ORDERS.a")
    for subject in "abbc":
        assert audit.publish(1, subject) == billing.consume(1)
    wait_until(lambda: billing.state().get("num_deleted"), "the stream has no gap")
    assert_needs(change(cli, "reset", billing.address, "1", "--accept=keeper"), "unchecked-rewind")
    change(cli, "reset", billing.address, "1", "--accept=keeper,unchecked-rewind").ok()
    assert billing.consume(1) == [1]


def test_a_reset_to_the_snapshot_of_a_skip_is_checked_like_its_undo(cli: Cli, js: Client) -> None:
    js.stream("ORDERS", retention="interest")
    billing = Consumer(js, "ORDERS", filter_subject="ORDERS.b")
    Consumer(js, "ORDERS", "audit", filter_subject="ORDERS.a").publish(1, "a")
    [bad] = billing.publish(1, "b")
    skipped = change(cli, "skip", billing.address, "--offset", str(bad), "--format", "json").json()
    js.answers("STREAM.MSG.DELETE.ORDERS", {"seq": bad})
    back = ("reset", billing.address, f"snapshot:{skipped['snapshot']}", "--accept=keeper")
    refused = change(cli, *back)
    assert refused.code == 1 and "nats pub" in refused.err, refused
    [records] = pathlib.Path(cli.folder.name).rglob("*.records")
    records.unlink()
    assert_needs(change(cli, *back), "unchecked-rewind")


def test_the_printed_release_asks_and_a_failed_undo_releases_nothing(cli: Cli, js: Client) -> None:
    js.stream("ORDERS", retention="interest")
    billing = Consumer(js, "ORDERS")
    billing.publish(3)
    moved = change(cli, "reset", billing.address, "latest", "--accept=keeper", "--format", "json").json()
    release = shlex.split(moved["readers"][0]["keeper"]["release"])[1:]
    assert cli.run(*release).code != 0
    assert_needs(cli.run(*release, "--yes"), "last-copy")

    js.api("STREAM.PURGE.ORDERS")
    failed = cli.run(*shlex.split(moved["undo"])[1:])
    assert failed.code == 1 and "cannot go back" in failed.err, failed
    assert "milepost_undo_" in cli.run("group", "list", billing.parent).out


def test_the_undo_of_a_move_forward_accepts_no_keeper(cli: Cli, js: Client) -> None:
    js.stream("ORDERS", retention="interest")
    consumers = [Consumer(js, "ORDERS", name) for name in ("audit", "billing")]
    unread = consumers[0].publish(2)
    reset = ("reset", consumers[0].parent, "latest", "--all-groups", "--accept=keeper", "--format", "json")
    undo = change(cli, *reset).json()["undo"]
    assert "--accept" not in undo
    cli.run(*shlex.split(undo)[1:]).ok()
    assert [consumer.consume(2) for consumer in consumers] == [unread] * 2


def test_the_operations_of_an_earlier_release_show_no_password(cli: Cli, tmp_path: pathlib.Path) -> None:
    url, address, name = "mongodb://app:hunter2@db", "connect+http://127.0.0.1:1/shop", "reset-shop-20260131T120000000Z"
    subject = {"name": address, "address": address, "state": "done", "lanes": [{"lane": url, "from": url, "to": url}]}
    operation = {"id": name, "time_ms": 1769860800000, "kind": "reset", "state": "done", "subjects": [subject]}
    (tmp_path / f"{name}.operation").write_text(json.dumps({"version": 2, "operation": operation}))
    shown = cli.run("group", "operations", "--snapshots", str(tmp_path), "--format", "json").ok()
    assert "hunter2" not in shown and shown.count("mongodb://app:***@db") == 3, shown


def test_the_printed_undo_of_a_rewind_runs_after_a_skip_was_undone(cli: Cli, js: Client) -> None:
    js.stream("ORDERS")
    billing = Consumer(js, "ORDERS")
    unread = billing.publish(5)
    skipped = change(cli, "reset", billing.address, "latest", "--format", "json").json()
    undone = cli.run(*shlex.split(skipped["undo"])[1:], "--format", "json").json()
    assert_needs(cli.run(*shlex.split(undone["undo"])[1:]), "skips-records")
    assert billing.consume(5) == unread

    rewound = change(cli, "reset", billing.address, "-2", "--format", "json").json()
    cli.run(*shlex.split(rewound["undo"])[1:]).ok()
    assert billing.publish(1) == billing.consume(1)


def test_the_refusal_of_an_undo_that_would_skip_prints_a_command_that_runs(cli: Cli, js: Client) -> None:
    js.stream("ORDERS", retention="interest")
    billing = Consumer(js, "ORDERS")
    billing.publish(5)
    skipped = change(cli, "reset", billing.address, "latest", "--accept=keeper", "--format", "json").json()
    undone = cli.run(*shlex.split(skipped["undo"])[1:], "--format", "json").json()
    refused = cli.run(*shlex.split(undone["undo"])[1:])
    assert billing.info()["num_pending"] == 5, refused
    cli.run(*offered(refused)).ok()
    assert billing.publish(1) == billing.consume(1)


@pytest.mark.parametrize("config", [{"retention": "interest"}, {"max_msgs_per_subject": 1}])
def test_an_interrupted_rewind_over_gaps_is_finished_as_printed(cli: Cli, tmp_path: pathlib.Path, config: dict[str, object]) -> None:
    limited = {"user": "limited", "password": "x", "permissions": {"publish": {"deny": "$JS.API.CONSUMER.RESET.ORDERS.shipping"}}}
    users = [{"user": "ops", "password": "x"}, limited]
    with Server(current(), tmp_path, authorization={"users": users}) as server, Client(server, user="ops", password="x") as js:
        js.stream("ORDERS", **config)
        consumers = [Consumer(js, "ORDERS", name) for name in ("billing", "shipping")]
        audit = Consumer(js, "ORDERS", "audit", filter_subjects=["ORDERS.a", "ORDERS.c"])
        for subject in "abbc":
            published = audit.publish(1, subject)
            assert [consumer.consume(1) for consumer in consumers] == [published] * 2
        kept = [1, 4] if "retention" in config else [1, 3, 4]
        wait_until(lambda: audit.state()["messages"] == len(kept), "the stream has no gap")

        cli.environment.update(NATS_USER="limited", NATS_PASSWORD="x")
        addresses = [consumer.address for consumer in consumers]
        ran = change(cli, "reset", *addresses, "1", "--accept=keeper,unchecked-rewind", "--format", "json")
        assert ran.code != 0 and "the move is incomplete" in ran.err, ran
        cli.environment["NATS_USER"] = "ops"
        cli.run(*shlex.split(json.loads(ran.out)["finish"])[1:]).ok()
        assert [consumer.consume(len(kept)) for consumer in consumers] == [kept] * 2


def test_a_rewind_by_time_that_skips_needs_consent(cli: Cli, js: Client) -> None:
    js.stream("ORDERS")
    billing = Consumer(js, "ORDERS")
    unread = billing.publish(6)
    between = int(time.time()) + 1
    wait_until(lambda: time.time() > between)
    unread += billing.publish(4)
    assert_needs(change(cli, "reset", billing.address, time.strftime("@%Y-%m-%dT%H:%M:%SZ", time.gmtime(between))), "skips-records")
    assert billing.consume(10) == unread


def test_many_consumers_move_over_one_connection(cli: Cli, tmp_path: pathlib.Path) -> None:
    with Server(current(), tmp_path, max_connections=4) as server, Client(server) as js:
        js.stream("ORDERS")
        consumers = [Consumer(js, "ORDERS", f"c{index}") for index in range(20)]
        consumers[0].publish(2)
        change(cli, "reset", consumers[0].parent, "2", "--all-groups").ok()
        assert [consumer.consume(1) for consumer in consumers] == [[2]] * 20


def test_the_recorder_reports_what_a_consumer_has_passed_between_two_polls(cli: Cli, js: Client) -> None:
    streams: dict[str, dict[str, object]] = {
        "FULL": {"max_msgs": 5},
        "PURGED": {},
        "QUEUE": {"retention": "workqueue", "max_msgs_per_subject": 1},
        "HEALTHY": {"retention": "interest"},
        "MOVED": {"retention": "interest"},
    }
    for name, config in streams.items():
        js.stream(name, **config)
    full, purged, queue, healthy, moved = consumers = [Consumer(js, name) for name in streams]
    recorder = cli.start("record", js.address, "--poll-interval", "1", "--sample-interval", "1")

    def has_recorded(position: int, consumer: Consumer) -> bool:
        return f"after {position}" in cli.run("group", "history", consumer.address).out

    wait_until(lambda: has_recorded(0, moved), "the recorder stored no position", 0.2)
    recorder.process.send_signal(signal.SIGSTOP)
    full.publish(20)
    purged.publish(30)
    js.api("STREAM.PURGE.PURGED")
    purged.publish(1)
    queue.publish(10)
    healthy.publish(8)
    moved.publish(8)
    change(cli, "reset", moved.address, "latest", *WITHOUT_UNDO).ok()
    got = [full.consume(5), purged.consume(1), queue.consume(1), healthy.consume(8)]
    assert got == [[16, 17, 18, 19, 20], [31], [10], list(range(1, 9))]
    recorder.process.send_signal(signal.SIGCONT)
    for position, consumer in zip((20, 31, 10, 8, 8), consumers, strict=True):
        wait_until(lambda: has_recorded(position, consumer), "the recorder did not go on", 0.2)  # noqa: B023
    assert recorder.stop().code == 0

    found = json.loads(cli.run("doctor", js.address, "--format", "json").out)["findings"]
    losses = {finding["group"]: finding["says"] for finding in found if finding["rule"] == "skipped-records"}
    assert set(losses) == {full.address, purged.address, queue.address}, found
    for consumer, count in ((full, 15), (purged, 30), (queue, 9)):
        assert f"at least {count} messages" in losses[consumer.address], losses


def test_the_history_of_a_work_queue_tells_finished_jobs_from_lost_ones(cli: Cli, js: Client) -> None:
    streams: dict[str, dict[str, object]] = {
        "AGAIN": {"max_msgs": 12, "max_bytes": 10**6},
        "CREATED": {"max_msgs_per_subject": 100},
        "WIDENED": {},
        "LOST": {"max_msgs_per_subject": 1},
    }
    for name, config in streams.items():
        js.stream(name, retention="workqueue", **config)
    again, created, lost = (Consumer(js, name) for name in ("AGAIN", "CREATED", "LOST"))
    widened = Consumer(js, "WIDENED", filter_subject="WIDENED.z")
    other = Consumer(js, "WIDENED", "other", filter_subject="WIDENED.a")
    assert other.publish(10) == other.consume(10)
    js.api("CONSUMER.DELETE.WIDENED.other")
    widened.declare()
    for consumer in (again, created):
        assert consumer.publish(10) == consumer.consume(10, leave_open=(1,))
    js.api("CONSUMER.RESET.AGAIN.billing", {"seq": 1})
    js.api("CONSUMER.DELETE.CREATED.billing")
    created.declare()
    recorder = cli.start("record", js.address, "--poll-interval", "1", "--sample-interval", "1")

    def wait_for_poll(position: int, consumer: Consumer) -> None:
        wait_until(lambda: f"after {position}" in cli.run("group", "history", consumer.address).out, "the recorder did not go on", 0.2)

    wait_for_poll(0, lost)
    lost.publish(10)
    assert again.consume(1) == [1]
    wait_for_poll(1, again)
    consumers = (again, created, widened)
    assert [consumer.publish(1) for consumer in consumers] == [[11]] * 3
    assert [again.consume(1), created.consume(2), widened.consume(1), lost.consume(1)] == [[11], [1, 11], [11], [10]]
    for consumer in consumers:
        wait_for_poll(11, consumer)
    wait_for_poll(10, lost)
    assert recorder.stop().code == 0

    found = json.loads(cli.run("doctor", js.address, "--format", "json").out)["findings"]
    [loss] = [finding for finding in found if finding["rule"] == "skipped-records"]
    assert loss["group"] == lost.address and "at least 9 messages" in loss["says"], found


@needs_postgres
def test_a_keeper_leaves_the_last_slot_to_a_backup(cli: Cli, database: Postgres) -> None:
    rig = SlotRig(database.start(), "billing")
    rig.produce(2)
    with rig.without_room(free=1):
        refused = change(cli, "reset", rig.address, "latest", "--accept=keeper")
        assert refused.code == 1 and "the last one stays free" in refused.err, refused
        assert "no slot for a temporary copy" in cli.run("group", "peek", rig.address).err
        assert "no slot for a temporary copy" in change(cli, "reset", rig.address, rig.target(2), "--irreversible").ok()
        with standby_of(database) as standby:
            assert standby.sql("select count(*) from records", database="billing") == "2"
    assert rig.consume(1) == [2]


@needs_postgres
def test_an_unrelated_slot_at_the_position_of_a_keeper_is_no_second_copy(cli: Cli, database: Postgres) -> None:
    rig = SlotRig(database.start(), "billing")
    database.sql("select pg_copy_logical_replication_slot('billing', 'audit')", database="billing")
    rig.produce(2)
    change(cli, "reset", rig.address, "latest", "--accept=keeper").ok()
    assert_needs(change(cli, "delete", rig.parent, "--all"), "last-copy")
    change(cli, "undo", rig.address).ok()
    assert rig.consume(2) == [1, 2]


@needs_postgres
def test_an_undo_succeeds_only_if_the_subscription_gets_the_rows(cli: Cli, database: Postgres) -> None:
    copy = Subscription(database.start())
    copy.catch_up()
    copy.insert(10)
    change(cli, "reset", copy.address, "latest", "--accept=keeper").ok()
    assert copy.catch_up() == [12]
    refused = change(cli, "undo", copy.address)
    assert refused.code == 1 and "has run since the move" in refused.err, refused
    assert_needs(change(cli, "delete", database.server, "--all"), "last-copy")

    copy.go_back(refused.err)
    change(cli, "undo", copy.address).ok()
    copy.check.judge(copy.catch_up, replays=frozenset({12}))


@needs_postgres
@pytest.mark.parametrize("is_logged", [True, False])
def test_a_restore_notices_a_later_and_shorter_move(cli: Cli, database: Postgres, is_logged: bool) -> None:
    copy = Subscription(database.start())
    copy.catch_up()
    copy.insert(1)
    between = database.sql("select pg_current_wal_flush_lsn()")
    copy.insert(1)
    snapshot = change(cli, "reset", copy.address, "latest", "--accept=keeper", "--format", "json").json()["snapshot"]
    change(cli, "undo", copy.address).ok()
    if is_logged:
        change(cli, "reset", copy.address, between, "--accept=keeper").ok()
    else:
        database.sql(f"select pg_replication_slot_advance('copy', '{between}')")

    # A new row would take the subscription's position beyond the target of the first move.
    database.sql("create table unpublished ()")
    end = database.sql("select pg_current_wal_flush_lsn()")
    database.sql("alter subscription copy enable", database="copy")
    wait_until(lambda: database.slot("copy", f"confirmed_flush_lsn >= '{end}'") == "t", "the subscription did not catch up")
    database.sql("alter subscription copy disable", database="copy")
    workers = "select count(*) from pg_stat_activity where backend_type ~ 'walsender|logical replication.*worker'"
    wait_until(lambda: database.sql(workers) == "0", "the subscription did not stop")

    refused = change(cli, "snapshot", "restore", snapshot)
    assert refused.code == 1 and ("has run since the move" if is_logged else "--accept unchecked-rewind") in refused.err, refused
    copy.go_back(refused.err)
    change(cli, "snapshot", "restore", snapshot).ok()
    assert sorted(copy.catch_up()) == [2, 3, 3, 4]


@needs_postgres
def test_an_undo_needs_consent_if_it_cannot_see_the_subscription(cli: Cli, database: Postgres) -> None:
    copy = Subscription(database.start())
    database.sql("create role mover login replication")
    address = copy.address.replace("milepost@", "mover@")
    copy.catch_up()
    copy.insert(2)
    moved = change(cli, "reset", address, "latest", "--accept=keeper", "--format", "json").json()
    assert_needs(change(cli, "undo", address), "unchecked-rewind")
    refused = cli.run(*shlex.split(moved["undo"])[1:])
    assert_needs(refused, "unchecked-rewind")
    cli.run(*offered(refused)).ok()
    assert copy.catch_up() == [2, 3, 4]


@needs_postgres
@pytest.mark.parametrize(
    "source", ["host=localhost port={port} password='a host=x' user=milepost", "postgres://milepost:secret@127.0.0.1:{port}/postgres"]
)
def test_an_undo_trusts_only_a_subscription_that_connects_to_its_server(cli: Cli, database: Postgres, source: str) -> None:
    copy = Subscription(database.start())

    def connect_to(port: int) -> None:
        database.sql(f"alter subscription copy connection $${source.format(port=port)}$$", database="copy")

    copy.insert(1)
    change(cli, "reset", copy.address, "latest", "--accept=keeper").ok()
    copy.catch_up()
    # The subscription is disabled, so nothing connects to this port.
    connect_to(1)
    refused = change(cli, "undo", copy.address)
    assert_needs(refused, "unchecked-rewind")
    assert "pg_replication_origin_advance('pg_' || oid" not in refused.err, refused
    assert "has run since the move" in change(cli, "undo", f"{copy.address}?alias=localhost:1").err
    connect_to(database.port)
    assert "has run since the move" in change(cli, "undo", copy.address).err


@needs_postgres
def test_an_undo_checks_the_subscriber_that_its_profile_lists(cli: Cli, database: Postgres) -> None:
    table = "create table records (number int)"
    database.start().sql(table, "create publication records for table records")
    slot = f"{database.server}/postgres/copy"
    with postgres() as subscriber:
        source = f"host=127.0.0.1 port={database.port} user=milepost dbname=postgres"
        options = "enabled = false, copy_data = false, synchronous_commit = on"
        subscriber.start().sql(table, f"create subscription copy connection '{source}' publication records with ({options})")
        profiles = pathlib.Path(cli.folder.name, "milepost", "config.toml")
        profiles.parent.mkdir(exist_ok=True)
        profiles.write_text(f"[profiles.both]\naddresses = {json.dumps([database.server, subscriber.server])}\n")

        def run_until(rows: list[str]) -> None:
            subscriber.sql("alter subscription copy enable")
            wait_until(lambda: subscriber.sql("select number from records order by 1").split() == rows, "the rows did not arrive", 0.2)
            subscriber.sql("alter subscription copy disable")
            wait_until(lambda: database.slot("copy", "active") == "f", "the subscription did not stop")
            wait_until(lambda: subscriber.sql("select count(pid) from pg_stat_subscription") == "0", "the worker did not end")

        database.sql("insert into records values (1)")
        change(cli, "reset", slot, "latest", "--accept=keeper").ok()
        database.sql("insert into records values (2)")
        run_until(["2"])
        refused = change(cli, "undo", slot, "--profile", "both")
        assert refused.code == 1 and "has run since the move" in refused.err, refused
        subscriber.sql(refused.err.split("`")[1])
        change(cli, "undo", slot, "--profile", "both").ok()
        run_until(["1", "2", "2"])


@needs_postgres
def test_a_hundred_slots_move_with_a_role_that_may_open_three_connections(cli: Cli, database: Postgres) -> None:
    database.append("postgresql.conf", "max_replication_slots=210")
    rig = SlotRig(database.start(), "billing")
    database.sql("create role mover login replication connection limit 3")
    database.sql("select pg_copy_logical_replication_slot('billing', 'copy' || n) from generate_series(1, 99) n", database="billing")
    rig.produce(2)
    parent = rig.parent.replace("milepost@", "mover@")

    def first_rows() -> str:
        peek = "select data from pg_logical_slot_peek_changes(slot_name, null, null) where data like 'table%' limit 1"
        return database.sql(f"select distinct ({peek}) from pg_replication_slots where slot_name !~ 'milepost'", database="billing")

    moved = cli.run("group", "reset", parent, rig.target(2), "--all-groups", "--accept=keeper", "--yes", "--format", "json").json()
    assert len(moved["readers"]) == 100 and first_rows() == "table public.records: INSERT: number[integer]:2"
    cli.run(*shlex.split(moved["undo"])[1:]).ok()
    assert first_rows() == "table public.records: INSERT: number[integer]:1"
    change(cli, "delete", parent, "--all").ok()
    assert rig.consume(2) == [1, 2]
