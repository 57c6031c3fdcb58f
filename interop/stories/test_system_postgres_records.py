"""Moves of PostgreSQL's slots, judged by the rows that their readers get in the end."""

import contextlib
import json
import random
import re
import shlex
from collections.abc import Iterator

import pytest

from harness.database import programs
from harness.patience import wait_until
from harness.proxy import Proxy
from harness.record_check import RecordCheck
from harness.systems.postgres import Postgres, SlotRig, Subscription, postgres
from harness.systems.sequences import ROUNDS, cases

pytestmark = [pytest.mark.skipif(programs() is None, reason="no PostgreSQL on this machine")]

# When a transaction commits that is open during a move.
HOLES = (None, "after the move", "after the undo")


@pytest.fixture
def database() -> Iterator[Postgres]:
    with postgres() as one:
        one.append("postgresql.conf", "wal_retrieve_retry_interval=50ms", "wal_receiver_status_interval=1s")
        yield one.start()


def printed(command: str) -> list[str]:
    return shlex.split(command)[1:]


def test_the_keeper_has_the_rows_that_a_subscription_skips_again_after_the_undo(cli, database):
    copy = Subscription(database)
    assert copy.catch_up() == [1]
    copy.insert(2)
    moved = cli.run("group", "reset", copy.address, "latest", "--yes", "--accept=keeper", "--format", "json").json()
    assert copy.catch_up() == [4]
    assert cli.run(*printed(moved["undo"])).code == 1
    # The user has not followed the advice, and gets another chance.
    assert copy.catch_up() == [5]
    copy.go_back(cli.run(*printed(moved["undo"])).err)
    [undone] = cli.run(*printed(moved["undo"]), "--format", "json").json()["readers"]
    copy.check.judge(copy.catch_up, replays=frozenset({4, 5}))
    assert "subscription" in moved["readers"][0]["undo_detail"]
    cli.run(*printed(undone["staying_keeper"]["release"]), "--accept=last-copy").ok()


def test_doctor_names_a_subscription_that_fails_on_a_duplicate_key(cli, database):
    copy = Subscription(database)
    database.sql("create role watcher login", "create unique index on records (number)", "insert into records values (1)", database="copy")
    doctor = ("doctor", database.server.replace("milepost@", "watcher@"), "--format", "json")
    assert cli.run(*doctor).json()["findings"] == []
    copy.insert(1)
    database.sql("alter subscription copy enable", database="copy")

    def found():
        return {one["rule"]: one["severity"] for one in json.loads(cli.run(*doctor, "--for", "1s").out)["findings"]}

    wait_until(lambda: found() == {"subscription-failing": "warning", "unmoved-between-looks": "notice"}, "doctor missed the errors")


def test_a_killed_undo_can_run_again_and_a_finished_one_cannot(cli, database):
    rig, check = SlotRig(database, "billing"), RecordCheck([1, 2])
    rig.produce(2)
    with contextlib.closing(Proxy(lambda: ("127.0.0.1", database.port))) as proxy:
        cli.run("group", "reset", rig.unreachable(proxy.port), "latest", "--yes", "--accept=keeper").ok()
        undo = ("group", "undo", rig.unreachable(proxy.port), "--yes")
        for statement in (b"pg_drop_replication_slot", b"pg_copy_logical_replication_slot"):
            proxy.sent.clear()
            proxy.lost = statement
            killed = cli.start(*undo)
            wait_until(lambda: proxy.lost in proxy.sent, f"the undo did not reach {statement}")
            killed.end()
        proxy.lost = None
        cli.run(*undo).ok()
        ran = cli.run(*undo)
    assert ran.code == 1 and "takes back an undo" in ran.err, ran
    assert ".targets" not in cli.run("group", "snapshot", "list").ok()

    def read_on():
        rig.produce(1)
        check.wrote([3])
        check.processed(rig.consume(3))

    check.judge(read_on)


@pytest.mark.parametrize("limit", ["statement_timeout", "--timeout"])
def test_an_advance_that_times_out_leaves_no_keeper_in_silence(cli, database, limit):
    rig, check = SlotRig(database, "billing"), RecordCheck([1, 2])
    rig.produce(2)
    endless = "returns table (end_lsn pg_lsn) language sql as 'select $2 from pg_sleep(3600)'"
    database.sql(f"create function public.pg_replication_slot_advance(name, pg_lsn) {endless}", database="billing")
    database.sql("create role slow login replication", "alter role slow set search_path = public, pg_catalog")
    if limit == "statement_timeout":
        database.sql("alter role slow set statement_timeout = '5s'")
    flags = ("--timeout", "5" if limit == "--timeout" else "60")
    ran = cli.run("group", "reset", rig.address.replace("milepost@", "slow@"), "latest", "--yes", "--accept=keeper", *flags)
    assert ran.code != 0 and "nothing was moved" in ran.err, ran
    if limit == "--timeout":
        # Without an answer, milepost cannot know that the move has failed.
        [release] = re.findall(r"the keeper stays.*release it: (.*)", ran.err)
        cli.run(*printed(release), "--yes", "--accept=last-copy").ok()
    assert database.sql("select slot_name from pg_replication_slots") == "billing"

    def read_on():
        rig.produce(1)
        check.wrote([3])
        check.processed(rig.consume(3))

    check.judge(read_on)


def test_keepers_are_counted_for_the_whole_command_and_a_new_plugin_stays(cli, database):
    rig, check = SlotRig(database, "billing"), RecordCheck()
    database.sql("select pg_create_logical_replication_slot('other', 'pgoutput')", database="billing")
    rig.produce(2)
    other = f"{rig.parent}/other"
    with rig.without_room(free=2):
        ran = cli.run("group", "reset", rig.address, other, "latest", "--yes", "--accept=keeper")
        assert ran.code == 1 and "need 2 keepers" in ran.err and database.slot("billing", "confirmed_flush_lsn") == rig.target(1), ran
    undo = cli.run("group", "reset", other, "latest", "--yes", "--accept=keeper", "--format", "json").json()["undo"]
    again = "select pg_create_logical_replication_slot('other', 'test_decoding')"
    database.sql("select pg_drop_replication_slot('other')", again, database="billing")
    said = cli.run(*printed(undo), "--accept=unchecked-rewind").ok()
    assert "keeps its plugin test_decoding" in said and "the undo of this restore is exact" in said, said
    assert database.slot("other", "plugin") == "test_decoding"
    check.wrote([1, 2])

    def read_on():
        rig.produce(1)
        check.wrote([3])
        changes = database.sql("select data from pg_logical_slot_get_changes('other', null, null)", database="billing")
        check.processed(map(int, re.findall(r"number\[integer\]:(\d+)", changes)))

    check.judge(read_on)


@pytest.mark.parametrize(("seed",), cases([()]))
def test_random_moves_of_a_subscription_that_are_undone_skip_nothing(cli, database, seed):
    dice, copy, replays = random.Random(seed), Subscription(database), 0
    for _ in range(ROUNDS):
        filled = dice.choice(HOLES)
        if filled:
            copy.check.wrote([len(copy.check.written) + 1])
            database.open_hole(copy.check.written[-1])
            copy.catch_up()
        copy.insert(dice.randint(1, 4))
        moved = cli.run("group", "reset", copy.address, "latest", "--yes", "--accept=keeper", "--format", "json").json()
        if filled == "after the move":
            database.fill_hole()
        read_meanwhile = copy.catch_up() if dice.random() < 0.6 else []
        if dice.random() < 0.3:
            database.sql("checkpoint")
            database.end()
            database.start()
        if read_meanwhile:
            copy.go_back(cli.run(*printed(moved["undo"])).err)
        [undone] = cli.run(*printed(moved["undo"]), "--format", "json").json()["readers"]
        replays += len(read_meanwhile)
        if filled == "after the undo":
            database.fill_hole()
        copy.catch_up()
        cli.run(*printed(undone["staying_keeper"]["release"]), "--accept=last-copy").ok()
    copy.check.judge(copy.catch_up, replays=replays)


@pytest.mark.parametrize(("seed",), cases([()]))
def test_random_moves_of_pg_recvlogical_that_are_undone_skip_nothing(cli, database, seed):
    dice, rig, check, replays = random.Random(seed), SlotRig(database, "billing"), RecordCheck(), 0
    position = 0

    def write(count):
        rig.produce(count)
        check.wrote(range(len(check.written) + 1, len(check.written) + count + 1))

    def read(count):
        return len(check.processed(rig.consume(count))) if count else 0

    def fill_hole():
        rig.after.append(database.fill_hole("billing"))
        check.wrote([len(check.written) + 1])

    for _ in range(ROUNDS):
        filled, count = dice.choice(HOLES), dice.randint(2, 5)
        if filled:
            database.open_hole(len(check.written) + count + 1, "billing")
        write(count)
        position += read(dice.randrange(len(check.written) - position))
        to = dice.randint(position + 1, len(check.written))
        undo = cli.run("group", "reset", rig.address, rig.target(to + 1), "--yes", "--accept=keeper", "--format", "json").json()["undo"]
        if filled == "after the move":
            fill_hole()
        replays += read(dice.randint(0, len(check.written) - to))
        if dice.random() < 0.3:
            database.sql("checkpoint")
            database.end()
            database.start()
        keeper = cli.run(*printed(undo), "--format", "json").json()["readers"][0]["staying_keeper"]
        cli.run(*printed(keeper["release"])).ok()
        if filled == "after the undo":
            fill_hole()

    def read_on():
        write(1)
        read(len(check.written) - position)

    check.judge(read_on, replays=replays)


def test_a_peek_moves_nothing_and_finds_the_end_of_a_transaction(cli, database):
    rig, check = SlotRig(database, "peeked"), RecordCheck()
    database.sql("select pg_create_logical_replication_slot('binary', 'pgoutput')", database=rig.name)

    def peek(address, *flags):
        return cli.run("group", "peek", address, *flags, "--format", "json").json()["records"]

    assert peek(rig.address) == []
    database.sql("insert into records values (101), (102), (103), (104)", database=rig.name)
    rig.produce(2)
    check.wrote([101, 102, 103, 104, 1, 2])
    slots = "select slot_name, confirmed_flush_lsn from pg_replication_slots order by 1"
    before = database.sql(slots)
    *changes, commit = records = peek(rig.address)
    assert [one["value"][-3:] for one in changes] == ["101", "102", "103"] and commit["value"] == f"COMMIT {commit['key']}"
    assert peek(f"{rig.parent}/binary") == records and len(peek(rig.address, "--after", "100")) == 9
    with rig.without_room():
        assert "temporary copy" in cli.run("group", "peek", rig.address).err
    assert database.sql(slots) == before
    with rig.reading():
        assert peek(rig.address) == records
    assert "only whole transactions" in cli.run("group", "skip", rig.address, "--dry-run").err
    cli.run("group", "reset", rig.address, commit["offset"], "--yes", "--accept=keeper").ok()

    def read_on():
        rig.produce(1)
        check.wrote([3])
        check.processed(rig.consume(3))

    check.judge(read_on, skips=frozenset({101, 102, 103, 104}))
