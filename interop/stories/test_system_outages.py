"""Everyday outages of NATS and PostgreSQL. Each gets its finding, and the fix is judged by the records that the reader then gets."""

import contextlib
import json
import re
import shlex
import threading
import uuid
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest

from harness.cli import unwrapped
from harness.database import programs
from harness.patience import wait_until
from harness.record_check import RecordCheck
from harness.server import free_port
from harness.systems.nats import Client, Consumer, Server, current
from harness.systems.postgres import Postgres, SlotRig, Subscription, postgres

needs_postgres = pytest.mark.skipif(programs() is None, reason="no PostgreSQL on this machine")


def findings(cli, *arguments):
    """The warnings and critical findings, by rule."""
    found = json.loads(cli.run("doctor", *arguments, "--format", "json").out)["findings"]
    return {finding["rule"]: finding for finding in found if finding["severity"] != "notice"}


def wait_for_a_poll(cli, add_reader):
    """A poll that finds a new reader has also seen all that happened before. `add_reader` takes a name, and gives an address."""
    witness = add_reader(f"witness_{uuid.uuid4().hex[:8]}")
    wait_until(lambda: '"progress"' in cli.run("group", "history", witness, "--format", "json").out, "no poll came", 0.2)


def add_consumer(js, name):
    js.stream(name)
    return Consumer(js, name).address


def recorded_polls(cli, address, add_reader, act):
    """Lets a recorder poll before and after `act`."""
    recorder = cli.start("record", address, "--poll-interval", "1", "--sample-interval", "1")
    wait_for_a_poll(cli, add_reader)
    act()
    wait_for_a_poll(cli, add_reader)
    assert recorder.stop().code == 0


@pytest.fixture
def js(tmp_path):
    with Server(current(), tmp_path) as server, Client(server) as client:
        yield client


def fill(js, subject):
    """Publishes until the server refuses, and returns the sequences."""
    stored = []
    while "error" not in (answer := js.ask(subject, "x" * 10_000)):
        stored.append(answer["seq"])
    return stored


@contextlib.contextmanager
def small_storage(tmp_path, level):
    """Yields a client and milepost's address for a server on which the account or the server itself may store 500 kB."""
    monitor = f"127.0.0.1:{free_port()}"
    account = {"accounts": {"A": {"jetstream": {"max_file": 500_000}, "users": [{"user": "a", "password": "a"}]}}, "no_auth_user": "a"}
    server_limit = {"http": monitor, "jetstream": {"store_dir": str(tmp_path / "store"), "max_file_store": 500_000}}
    settings = {"stream": {}, "account": account, "server": server_limit}[level]
    with Server(current(), tmp_path, **settings) as server, Client(server) as js:
        yield js, js.address + (f"?monitor={monitor}" if level == "server" else "")


@pytest.mark.parametrize("level", ["stream", "account", "server"])
def test_an_abandoned_consumer_that_stops_the_producers(cli, tmp_path, level):
    with small_storage(tmp_path, level) as (js, address):
        js.stream("ORDERS", retention="interest", **({"max_bytes": 500_000, "discard": "new"} if level == "stream" else {}))
        healthy, abandoned, check = Consumer(js, "ORDERS"), Consumer(js, "ORDERS", "audit"), RecordCheck()
        check.wrote(healthy.publish(1))
        assert findings(cli, address) == {}
        check.wrote(fill(js, "ORDERS.a"))
        healthy.consume(len(check.written) - 1)
        found = findings(cli, address)
        assert list(found) == ["blocks-producers"] and "/audit" in found["blocks-producers"]["group"]
        assert found["blocks-producers"]["severity"] == "critical" and "catch up" in str(found["blocks-producers"]["fix"])

        def read_on():
            check.processed(abandoned.consume(len(check.written)))
            wait_until(lambda: healthy.state()["messages"] == 1)
            check.wrote(healthy.publish(1))
            check.processed(abandoned.consume(1))

        check.judge(read_on)
        assert findings(cli, address) == {}


def test_a_work_queue_that_is_full_of_given_up_jobs(cli, js):
    js.stream("JOBS", retention="workqueue", max_msgs=3, discard="new")
    worker = Consumer(js, "JOBS", max_deliver=1, ack_wait=10**8)
    jobs = worker.publish(3)
    worker.consume(3, leave_open=jobs)
    with worker.reading():
        wait_until(lambda: worker.info()["num_ack_pending"] == 0)
    assert findings(cli, js.address)["blocks-producers"]["group"] == worker.parent
    js.update_stream("JOBS", max_msgs=100)
    assert worker.publish(1) == worker.consume(1) and "blocks-producers" not in findings(cli, js.address)


def test_the_limit_of_a_server_is_not_checked_without_its_monitor(cli, tmp_path):
    with small_storage(tmp_path, "server") as (js, address):
        js.stream("ORDERS")
        fill(js, "ORDERS.a")
        ran = cli.run("doctor", js.address, "--fail-on=notice")
        assert ran.code == 0 and re.search(r"not checked: .*\?monitor=", unwrapped(ran.err)), ran
        assert "not checked" not in cli.run("doctor", address).err


def test_a_busy_work_queue_has_no_untaken_jobs(cli, js):
    js.stream("JOBS", retention="workqueue")
    worker = Consumer(js, "JOBS")
    worker.publish(20)
    for _ in range(5):
        doctor = cli.start("doctor", "-v", "--fail-on=notice", js.address)
        while doctor.process.poll() is None:
            worker.publish(5)
            worker.consume(5)
        assert "jobs-untaken" not in doctor.rest().ok()


@pytest.mark.parametrize("level", ["account", "server"])
def test_a_stream_with_the_retention_limits_that_fills_the_storage(cli, tmp_path, level):
    with small_storage(tmp_path, level) as (js, address):
        js.stream("ORDERS")
        consumer = Consumer(js, "ORDERS")
        stored = fill(js, "ORDERS.a")
        assert consumer.consume(len(stored)) == stored
        found = findings(cli, address)["blocks-producers"]
        assert found["severity"] == "critical" and f"the {level}'s max_file" in found["says"]
        js.api("STREAM.PURGE.ORDERS")
        assert consumer.publish(1) == consumer.consume(1) and findings(cli, address) == {}


@pytest.mark.parametrize(("level", "max_bytes"), [("account", 480_000), ("server", 500_000)])
def test_a_stream_that_discards_old_messages_blocks_nobody(cli, tmp_path, level, max_bytes):
    with small_storage(tmp_path, level) as (js, address):
        js.stream("ORDERS", max_bytes=max_bytes)
        consumer = Consumer(js, "ORDERS")
        for sequence in range(1, 61):
            assert js.ask("ORDERS.a", "x" * 10_000)["seq"] == sequence and consumer.consume(1) == [sequence]
        assert findings(cli, address) == {}


def test_a_stream_with_room_for_small_messages_is_not_said_to_refuse_all(cli, js):
    js.stream("FILES", max_bytes=100_000, discard="new")
    consumer = Consumer(js, "FILES")
    js.ask("FILES.a", "x" * 94_000)
    says = findings(cli, js.address)["blocks-producers"]["says"]
    assert "a message of average size does not fit" in says and "is reached" not in says
    assert consumer.publish(1) == [2] and consumer.consume(2) == [1, 2]


def test_a_schedule_and_a_sealed_stream_are_no_outages(cli, js):
    js.stream("JOBS", retention="workqueue", allow_msg_schedules=True)
    worker = Consumer(js, "JOBS", filter_subject="JOBS.a")
    schedule = {"Nats-Schedule": "@at 2200-01-01T00:00:00Z", "Nats-Schedule-Target": "JOBS.a"}
    js.run(js.connection.request("JOBS.later", b"invoice", headers=schedule))
    js.stream("ARCHIVE", max_msgs=2, discard="new")
    fill(js, "ARCHIVE.a")
    js.api("STREAM.UPDATE.ARCHIVE", js.api("STREAM.INFO.ARCHIVE")["config"] | {"sealed": True})
    assert worker.state()["messages"] == 1 and findings(cli, js.address) == {}
    worker.publish(2, "b")
    assert "2 messages" in findings(cli, js.address)["jobs-untaken"]["says"]


def test_a_skip_without_a_keeper_saves_the_message_to_publish(cli, js):
    js.stream("ORDERS", retention="interest")
    consumer = Consumer(js, "ORDERS")
    js.run(js.connection.publish("ORDERS.a", b"\xff order", headers={"Trace": "a {{b}}", "Nats-Msg-Id": "1"}))
    consumer.publish(1)
    cli.run("group", "skip", consumer.address, "--offset", "1", "--yes").ok()
    wait_until(lambda: consumer.state()["messages"] == 1, "the stream kept the message")
    ran = cli.run("group", "undo", consumer.address, "--yes")
    [command] = re.findall(r"its subject or topic: (.*)", ran.err)
    *words, subject, _, file = shlex.split(command)
    assert (ran.code, subject) == (1, "ORDERS.a") and "--jetstream" in words
    assert [word for word in words if "header" in word] == ['--header=Trace:a {{"{{"}}b}}']
    with open(file, "rb") as payload:
        assert payload.read() == b"\xff order"
    assert js.api("STREAM.INFO.ORDERS")["state"]["consumer_count"] == 1 and consumer.consume(1) == [2]


def test_a_loss_that_goes_on_is_reported_in_its_full_size(cli, js):
    js.stream("ORDERS", max_msgs=10)
    consumer, check = Consumer(js, "ORDERS"), RecordCheck()
    check.wrote(consumer.publish(12))

    def fall_behind():
        for _ in range(10):
            check.wrote(consumer.publish(20))
            check.processed(consumer.consume(1))
        check.wrote(consumer.publish(2))

    recorded_polls(cli, js.address, partial(add_consumer, js), fall_behind)
    check.processed(consumer.consume(10))
    amounts = re.findall(r"missed at least (\d+) messages in all", cli.run("doctor", js.address, "--format", "json").out)
    assert max(map(int, amounts)) == len(check.skipped())


@pytest.mark.parametrize("what", ["consumer", "stream"])
def test_a_recreation_over_unread_messages_is_a_skip(cli, js, what):
    js.stream("ORDERS")
    consumer = Consumer(js, "ORDERS", deliver_policy="new")
    consumer.publish(9 if what == "stream" else 2)
    consumer.consume(2)

    def recreate():
        if what == "stream":
            js.api("STREAM.DELETE.ORDERS")
            js.stream("ORDERS")
        else:
            js.api("CONSUMER.DELETE.ORDERS.billing")
            consumer.publish(7)
        consumer.declare(deliver_policy="new")

    if what == "stream":
        recorded_polls(cli, js.address, partial(add_consumer, js), recreate)
    else:
        with consumer.reading():
            recorded_polls(cli, js.address, partial(add_consumer, js), recreate)
    assert " 7 messages" in findings(cli, js.address)["skipped-records"]["says"]


@pytest.fixture
def database() -> Iterator[Postgres]:
    with postgres() as server:
        server.append("postgresql.conf", "wal_retrieve_retry_interval=200ms", "wal_receiver_status_interval=1s")
        yield server.start()


@needs_postgres
def test_a_subscription_that_an_error_has_disabled_and_the_move_past_its_row(cli, database):
    copy = Subscription(database)
    unique = ("create unique index on records (number)", "insert into records values (1)")
    database.sql(*unique, "alter subscription copy set (disable_on_error = true)", database="copy")
    copy.insert(2)
    database.sql("alter subscription copy enable", database="copy")
    wait_until(lambda: database.sql("select subenabled from pg_subscription") == "f" and database.slot("copy", "active") == "f")
    assert "disable_on_error" in findings(cli, database.server)["subscription-failing"]["says"]

    with open(database.log_path) as log:
        logged = re.findall(r"finished at (\w+/\w+)", log.read())[-1]
    plan = cli.run("group", "reset", copy.address, logged, "--dry-run")
    [past] = re.findall(r"does NOT pass .* move to (\w+/\w+)", plan.out + plan.err)
    assert "NO committed transaction" in plan.out + plan.err
    moved = cli.run("group", "reset", copy.address, past, "--yes", "--accept=keeper")
    assert moved.code == 0 and "passes 1 transaction with 1 row" in moved.out + moved.err
    assert sorted(copy.catch_up()) == [1, 2, 3]


@needs_postgres
def test_a_first_copy_that_fails_and_a_plan_over_a_truncation(cli, database):
    copy = Subscription(database)
    database.sql("create table more (number int primary key)", "insert into more values (1)")
    database.sql("create table more (number int primary key)", "insert into more values (1)", database="copy")
    database.sql("alter publication records add table more", "insert into records values (1)", "truncate records")
    plan = cli.run("group", "reset", copy.address, "latest", "--dry-run")
    assert "with 2 rows" in plan.out + plan.err and "passes a TRUNCATE" in plan.out + plan.err, plan
    database.sql("alter subscription copy enable", "alter subscription copy refresh publication", database="copy")
    wait_until(lambda: "subscription-failing" in findings(cli, f"{database.server}/copy"))


@needs_postgres
def test_a_first_copy_without_a_free_worker(cli, database):
    with postgres() as subscriber:
        subscriber.append("postgresql.conf", "max_logical_replication_workers=1")
        table = "create table records (number int)"
        source = f"host=127.0.0.1 port={database.port} user=milepost dbname=postgres"
        database.sql(table, "create publication records for table records", "insert into records values (1)")
        subscriber.start().sql(table, f"create subscription copy connection '{source}' publication records")
        wait_until(lambda: "copied none" in str(findings(cli, subscriber.server)))
        subscriber.end()
        subscriber.append("postgresql.conf", "max_logical_replication_workers=4")
        subscriber.start()
        wait_until(lambda: subscriber.sql("select number from records") == "1" and findings(cli, subscriber.server) == {})


@needs_postgres
def test_a_plan_names_messages_and_prepared_transactions(cli, database):
    database.sql("create table records (number int)", "select pg_create_logical_replication_slot('outbox', 'test_decoding', false, true)")
    database.sql(*["select pg_logical_emit_message(true, 'outbox', 'order')"] * 3)
    database.open_hole(1)
    plan = cli.run("group", "reset", f"{database.server}/postgres/outbox", "latest", "--dry-run")
    assert "passes 3 messages" in plan.out + plan.err and "prepared transactions" in plan.out + plan.err, plan


@needs_postgres
def test_a_keeper_stays_while_any_slot_beside_it_has_an_unknown_reader(cli, database):
    copy = Subscription(database)
    copy.catch_up()
    copy.insert(2)
    database.sql("select pg_create_logical_replication_slot('elsewhere', 'pgoutput')")
    copy.insert(1)
    cli.run("group", "reset", f"{database.server}/postgres/elsewhere", "latest", "--yes", "--accept=keeper").ok()
    ran = cli.run("doctor", "-v", database.server)
    assert "last copy" in ran.out and "group delete" not in ran.out, ran


@needs_postgres
def test_an_undo_leaves_a_subscription_that_has_applied_more_than_it_confirmed(cli, database):
    copy = Subscription(database)
    unique = ("create unique index on records (number)", "insert into records values (4)")
    database.sql(*unique, "alter subscription copy set (disable_on_error = true)", database="copy")
    copy.insert(5)
    # The subscription may confirm the rows 1 to 3 before it fails on row 4, so a copy keeps the slot's position before them.
    database.sql("select pg_copy_logical_replication_slot('copy', 'unconfirmed')")
    database.sql("alter subscription copy enable", database="copy")
    wait_until(lambda: database.sql("select subenabled from pg_subscription") == "f" and database.slot("copy", "active") == "f")
    database.sql("select pg_drop_replication_slot('copy')", "select pg_copy_logical_replication_slot('unconfirmed', 'copy')")
    database.sql("select pg_drop_replication_slot('unconfirmed')")

    peeked = cli.run("group", "peek", copy.address)
    moved = cli.run("group", "reset", copy.address, "latest", "--yes", "--accept=keeper")
    assert all(ran.code == 0 and "may have applied the first" in ran.out + ran.err for ran in (peeked, moved)), (peeked, moved)
    cli.run("group", "undo", copy.address, "--yes").ok()
    found = findings(cli, database.server)["reader-ahead-of-slot"]
    assert "if it has run since the move" in found["says"] and "if it has not run since the move, leave it" in found["fix"]
    database.sql("delete from records where number = 4", database="copy")
    assert sorted(copy.catch_up()) == [1, 2, 3, 4, 5, 6]


@needs_postgres
def test_a_move_to_the_end_of_a_busy_server(cli, database):
    copy = Subscription(database)
    copy.insert(2)
    done = threading.Event()
    writes = "do $$ begin for i in 1..200 loop insert into noise values (i); commit; perform pg_sleep(0.001); end loop; end $$"
    database.sql("create table noise (number int)")

    def write():
        while not done.is_set():
            database.sql(writes)

    writer = ThreadPoolExecutor(1).submit(write)
    try:
        wait_until(lambda: database.sql("select count(*) from noise") != "0")
        for flag in ["--dry-run"] * 5 + ["--yes"]:
            cli.run("group", "reset", copy.address, "latest", flag, "--accept=keeper").ok()
        assert "beyond the end" in cli.run("group", "reset", copy.address, "FF/0", "--yes").err
    finally:
        done.set()
        writer.result()
    assert copy.catch_up() == [3]


@needs_postgres
def test_a_physical_slot_that_is_lost(cli, database):
    database.set("max_slot_wal_keep_size", "1MB")
    database.sql("select pg_create_physical_replication_slot('standby', true)")
    database.sql(*["select pg_logical_emit_message(false, '', '')", "select pg_switch_wal()"] * 3, "checkpoint")
    assert "the slot standby" in findings(cli, database.server)["position-invalid"]["says"]


@needs_postgres
def test_a_slot_that_is_created_again_over_unread_rows(cli, database):
    rig = SlotRig(database, "billing")

    def add_slot(name):
        database.sql(f"select pg_create_logical_replication_slot('{name}', 'test_decoding')", database="billing")
        return f"{rig.parent}/{name}"

    def recreate():
        database.sql("select pg_drop_replication_slot('billing')")
        rig.produce(2)
        wait_for_a_poll(cli, add_slot)
        database.sql("select pg_create_logical_replication_slot('billing', 'test_decoding')", database="billing")

    recorded_polls(cli, rig.parent, add_slot, recreate)
    says = findings(cli, rig.parent)["skipped-records"]["says"]
    assert "skipped up to" in says and "this finding stays until 2" in says
