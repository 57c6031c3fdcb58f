"""The replay of a window, the skip of several records and the wait for a group, judged by the records that consumers get.

All run on a real Kafka, and with a consumer's permissions unless a story says otherwise.
"""

import contextlib
import json
import pathlib
import re
import shlex
import signal
import time

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from harness import batches, wire, wire_admin
from harness.application import guarded_kafka
from harness.live import PER_PARTITION, LiveGroup, wait_for_note
from harness.member import Refused
from harness.patience import PATIENCE_SECONDS, sleep_at_least, wait_until
from harness.record_check import UpTo, said
from harness.trips import Distance

pytestmark = pytest.mark.own_binary

CLIENTS = ["java", "librdkafka"]
ACCEPT_REPEATS = "--accept=repeats-records"
BAD = [3, 4, 5, 9, 14, 15, 22, 27, 31, 32, 40, 44, 48]
# The limit of a wait that must run out. The story or a request must come within it, so it cannot be short.
EXPIRING = "20s"
SETTINGS = {
    "log.cleaner.backoff.ms": "500",
    "transaction.state.log.num.partitions": "1",
    "transaction.state.log.replication.factor": "1",
    "transaction.state.log.min.isr": "1",
}


@pytest.fixture(scope="module")
def kafka(pytestconfig, tmp_path_factory):
    with guarded_kafka(pytestconfig, tmp_path_factory.mktemp("kafka"), SETTINGS) as guarded:
        yield guarded


@pytest.fixture
def new_group(kafka, name):
    groups = []

    def new_group(partitions=1, user="application"):
        groups.append(LiveGroup(kafka.server, kafka.machine(user), f"app-{name}", partitions))
        return groups[-1]

    yield new_group
    kafka.end_machines()
    for group in groups:
        group.stop()


@pytest.fixture
def run_client(clients):
    """Starts a consumer of one partition, which commits after every `interval` offsets, and at the end of the log."""
    groups = []

    def loop(group, member, interval):
        while not group.stopped.is_set():
            # A removed member may neither commit nor seek.
            with contextlib.suppress(Refused):
                for _, offset, _ in member.poll(1, seconds=0.3):
                    if offset in group.blocked:
                        member.ask("seek", topic=group.name, partition=0, offset=offset)
                        sleep_at_least(0.1, "the consumer backs off before a retry")
                        continue
                    group.check.processed([offset])
                    if (offset + 1) % interval == 0 or offset + 1 >= group.ends[0]:
                        member.commit()

    def run_client(group, program, interval=1):
        settings = {"auto_offset_reset": "earliest", "enable_auto_commit": "false", "max_poll_records": 1}
        member = clients.start(program, group.server, group=group.name, **settings)
        member.subscribe(group.name)
        group.loops.append(group.pool.submit(loop, group, member, interval))
        groups.append(group)

    yield run_client
    for group in groups:
        group.stop()


def write_values(group, values, timestamp=None):
    assert group.ask(wire.produce, 0, batches.batch([value.encode() for value in values], timestamp=timestamp))[0] == wire.NO_ERROR
    group.check.wrote(range(group.ends[0], group.ends[0] + len(values)))
    group.ends[0] += len(values)


class Transactions:
    """Writes records whose values are their offsets. Each transaction ends with a marker."""

    def __init__(self, group):
        self.group = group
        self.producer = Producer({"bootstrap.servers": group.server.bootstrap, "transactional.id": group.name, "log_level": 2})
        self.producer.init_transactions(PATIENCE_SECONDS)

    def write(self, count, is_aborted=False):
        group = self.group
        offsets = range(group.ends[0], group.ends[0] + count)
        self.producer.begin_transaction()
        for offset in offsets:
            self.producer.produce(group.name, str(offset), partition=0)
        self.producer.flush(PATIENCE_SECONDS)
        if is_aborted:
            self.producer.abort_transaction(PATIENCE_SECONDS)
        else:
            self.producer.commit_transaction(PATIENCE_SECONDS)
            group.check.wrote(offsets)
        group.ends[0] += count + 1
        wait_until(lambda: group.ask(wire.end_offset) == group.ends[0])


def stopped_at(group, offset):
    """A consumer has read up to this offset, and has ended."""
    group.blocked = set(group.numbers([offset]))
    group.consume()
    group.reach(offset)
    group.stop()
    group.blocked = set()


def saved_offsets(ran):
    return [json.loads(line)["offset"] for line in pathlib.Path(json.loads(ran.out)["records_file"]).read_text().splitlines()]


def row(ran):
    return json.loads(ran.out)["groups"][0]["partitions"][0]


@pytest.mark.parametrize("program", CLIENTS)
def test_a_window_repeats_at_most_one_commit_interval_beyond_it(new_group, run_client, program):
    group = new_group()
    now_ms = int(time.time() * 1000)
    for count, age_minutes in [(25, 50), (18, 30), (157, 10)]:
        write_values(group, ["0"] * count, now_ms - age_minutes * 60_000)
    run_client(group, program, interval=10)
    group.reach(200)
    # The consumer makes its first commit beyond the window at 50, and would never make a second one.
    group.blocked = {59}

    window = ["--from", "@-40m", "--until", "@-20m", "--watch", "1s", "--yes"]
    refused = group.run("replay", *window)
    assert refused.code == 1 and "replays 18 records and up to 157 more" in refused.out, refused
    assert "--accept repeats-records" in refused.err and group.offsets() == [200], refused

    replayed = group.run("replay", *window, ACCEPT_REPEATS)
    print(replayed)
    assert said("replays", replayed.ok()) == 18
    assert "is back at its position; its commits have also passed 7 other records" in replayed.err
    assert group.offsets() == [200]
    group.judge(replays=UpTo(59 - 25))
    assert set(range(25, 50)) <= set(group.check.replayed()) <= set(range(25, 59))


@pytest.mark.parametrize("user", ["application", "logreader"])
def test_a_window_in_several_partitions_leaves_no_finding(new_group, user):
    group = new_group(partitions=2, user=user)
    group.write(60)
    group.consume()
    group.reach(60)
    group.blocked = set(group.numbers([20]))

    replayed = group.run("replay", "--from", "-50", "--until", "20", "--watch", "1s", "--yes", ACCEPT_REPEATS, "--format", "json")
    assert (replayed.json()["groups"][0]["replayed"], row(replayed)["until_offset"]) == (20, 20)
    # A move interrupts the other partition too, between a record and its commit.
    group.judge(replays=UpTo(22))
    assert set(group.check.replayed()) == group.numbers(range(10, 20))
    findings = json.loads(group.cli.run("doctor", group.name, "--format", "json").out)["findings"]
    assert "skipped-records" not in {finding["rule"] for finding in findings}
    # The rewind and the return are one change, and the group is back where it was.
    undone = group.run("undo", "--live", "--yes")
    assert "nothing to undo" in undone.err and group.offsets() == [61, 61], undone


@pytest.mark.parametrize("ending", ["interrupted", "killed", "undone"])
def test_a_replay_that_ends_early_loses_nothing(new_group, ending):
    group = new_group()
    group.write(40)
    stopped_at(group, 30)
    replay = group.cli.start("group", "replay", group.name, "--from", "10", "--until", "20", "--yes")
    wait_for_note(replay, "start its consumers")
    if ending == "killed":
        replay.end()
    else:
        ended = replay.stop()
        assert ended.code != 0 and "ended early" in ended.err, ended
    if ending == "undone":
        group.cli.run(*shlex.split(re.search(r"undo: milepost (.*)", ended.out)[1]), "--yes").ok()
    group.consume()
    group.judge(replays=0 if ending == "undone" else frozenset(range(10, 30)))


def test_a_window_that_cannot_be_replayed_whole_is_no_success(new_group):
    group = new_group()
    group.write(40)
    stopped_at(group, 30)
    assert group.ask(wire_admin.delete_records, 0, 5)
    for words, code, message in [
        ("--from 10", 2, "--until"),
        ("--from 20 --until 10", 2, "must come after"),
        ("--from soon --until 10", 2, "invalid target"),
        ("--from @10:00 --until @10:20", 2, "T10:00Z for UTC"),
        ("--from 10 --until 20 --without-bad-record", 2, "cannot be used"),
        ("--from 10 --until 20 --topic app-other", 2, "does not subscribe"),
        ("--from 32 --until 35", 1, "has yet to read the window"),
        ("--from latest --until latest", 1, "no record in this window"),
        ("--from 2 --until 20", 1, "the log only at 5"),
        ("--from @-1h --until 20", 0, "retention may have deleted"),
    ]:
        ran = group.run("replay", *words.split(), "--dry-run")
        assert ran.code == code and message in ran.err, (words, ran)


def test_a_window_reaches_a_partition_without_an_offset(new_group):
    group = new_group(partitions=2)
    group.write(30)
    group.ask(wire.commit, {(group.name, 0): (30, "")})
    group.consume(policy="latest")
    wait_until(lambda: [member for member in group.members() if member["assigned"]])
    group.blocked = set(group.numbers([20]))

    window = ["--from", "10", "--until", "20", "--watch", "1s", "--yes"]
    refused = group.run("replay", *window)
    assert refused.code == 1 and "--begin-at" in refused.err, refused
    group.run("replay", *window, "--begin-at", "latest").ok()
    group.judge(skips=group.numbers([*range(10), *range(20, 30)]), replays=UpTo(2))


def test_a_window_may_end_among_markers(new_group):
    group = new_group()
    transactions = Transactions(group)
    transactions.write(10)
    transactions.write(3, is_aborted=True)
    group.write(10)
    group.consume()
    group.reach(25)
    # Without a further record, the consumer's last commit is 10.
    group.blocked = {15}
    group.run("replay", "--from", "5", "--until", "14", "--watch", "1s", "--yes", ACCEPT_REPEATS).ok()
    group.judge(replays=frozenset(range(5, 10)))


def test_a_return_over_an_accidental_skip_needs_consent(new_group):
    group = new_group(user="logreader")
    group.write(40)
    stopped_at(group, 25)
    group.ask(wire.commit, {(group.name, 0): (35, "")})
    refused = group.run("replay", "--from", "10", "--until", "20", "--yes", ACCEPT_REPEATS)
    assert refused.code == 1 and "passes 10 offsets" in refused.err and "--accept skips-records" in refused.err, refused
    assert group.offsets() == [35]


@pytest.mark.parametrize("program", CLIENTS)
def test_thirteen_bad_records_among_fifty_take_the_one_command_of_peek(new_group, run_client, program):
    group = new_group()
    write_values(group, [str(offset) if offset in BAD else f"[{offset}]" for offset in range(50)])
    group.blocked = set(BAD)
    run_client(group, program)
    group.reach(BAD[0])

    command = shlex.split(re.search(r"milepost (group skip .*)", group.run("peek").err)[1])
    assert said("skips", group.cli.run(*command, "--dry-run").ok()) == 13
    begun = time.monotonic()
    skip = group.cli.start(*command, "--yes", "--format", "json")
    skip.process.wait(2 * PATIENCE_SECONDS)
    skipped = skip.rest()
    print(f"{time.monotonic() - begun:.1f} s", skipped)

    assert skipped.json()["groups"][0]["skipped"] == 13
    assert saved_offsets(skipped) == row(skipped)["skipped_offsets"] == BAD
    assert len(list(pathlib.Path(group.cli.folder.name).rglob("*.records"))) == 1
    group.judge(skips=frozenset(BAD))
    assert list(group.check.deliveries) == sorted(group.check.deliveries)

    group.blocked = set()
    group.cli.run(*shlex.split(skipped.json()["undo"])[1:], "--watch", "1s").ok()
    group.judge(replays=frozenset(range(BAD[0], 51)) - frozenset(BAD))


@pytest.mark.parametrize("ending", ["timeout", "interrupted", "killed"])
def test_a_skip_that_ends_early_passes_no_good_record_and_can_be_run_again(new_group, ending):
    group = new_group()
    group.write(30)
    group.blocked = {5, 8, 12, 20}
    group.consume()
    group.reach(5)
    words = ["--topic", group.name, "--offset", "20,5", "--offset", "12", "--yes", "--format", "json"]

    skip = group.cli.start("group", "skip", group.name, *words, "--watch", "2s" if ending == "timeout" else "10m")
    wait_for_note(skip, "next is 12")
    group.reach(8)
    if ending == "killed":
        skip.end()
    else:
        ended = skip.rest() if ending == "timeout" else skip.stop()
        assert ended.code == (6 if ending == "timeout" else 130) and "not skipped: offsets 12, 20" in ended.err, ended
        assert saved_offsets(ended) == row(ended)["skipped_offsets"] == [5]
    assert group.offsets() == [8]

    group.blocked.remove(8)
    again = group.run("skip", *words)
    assert again.code == 0 and saved_offsets(again) == [12, 20], again
    group.judge(skips=frozenset([5, 12, 20]))


def test_the_undo_of_several_skips_comes_first_and_covers_only_them(new_group):
    group = new_group()
    group.write(30)
    stopped_at(group, 3)
    skipped = group.run("skip", "--topic", group.name, "--offset", "3,4", "--yes").ok()
    assert skipped.index("undo: ") < skipped.index("verified")
    undo = [*shlex.split(re.search(r"undo: milepost (.*)", skipped)[1]), "--yes"]
    assert "later change" not in group.cli.run(*undo[:-1], "--dry-run").err
    assert "includes offset 3, which `group skip` has named" in group.run("replay", "--from", "0", "--until", "5", "--dry-run").err

    group.run("reset", "25", "--all-topics", "--yes").ok()
    refused = group.cli.run(*undo)
    assert refused.code == 1 and "--accept later-change" in refused.err, refused
    assert group.offsets() == [25]


def test_an_overwritten_skip_of_a_series_is_no_success(new_group):
    group = new_group()
    group.write(30)
    stopped_at(group, 3)
    skip = group.cli.start("group", "skip", group.name, "--topic", group.name, "--offset", "3,9", "--watch", EXPIRING, "--yes")
    wait_for_note(skip, "next is 9")
    group.ask(wire.commit, {(group.name, 0): (3, "")})
    ended = skip.rest()
    assert ended.code == 6 and "the skip of offset 3 was overwritten" in ended.err and "verified" not in ended.out, ended


def test_a_named_record_that_the_consumer_has_processed_is_no_success(new_group):
    group = new_group()
    group.write(30)
    group.blocked = {5, 20}
    group.consume()
    group.reach(5)
    ended = group.run("skip", "--topic", group.name, "--offset", "2,5,10,20", "--yes")
    print(ended)
    assert ended.code == 1 and re.search("has passed (offset 2|offsets 2, 10) without this skip", ended.err), ended
    # The command may catch the consumer at offset 10 on its way.
    group.judge(skips=UpTo(3))
    assert {5, 20} <= set(group.check.skipped()) <= {5, 10, 20}


def test_a_skip_waits_for_a_stopped_group_and_steps_over_markers(new_group):
    group = new_group()
    transactions = Transactions(group)
    transactions.write(5)
    transactions.write(2, is_aborted=True)
    transactions.write(5)
    group.write(3)
    stopped_at(group, 2)
    refusals = [("2,5", 1, "no record at offset 5"), ("2,99", 1, "no record"), ("2,", 2, "invalid"), ("0,1", 1, "past all")]
    for offsets, code, message in [*refusals, ("2,000", 2, "no comma within one")]:
        refused = group.run("skip", "--topic", group.name, "--offset", offsets, "--yes")
        assert refused.code == code and message in refused.err, refused

    skip = group.cli.start("group", "skip", group.name, "--topic", group.name, "--offset", "2,3,9", "--yes")
    wait_for_note(skip, "start its consumers")
    assert group.offsets() == [4]
    group.blocked = {9}
    group.consume()
    skip.rest().ok()
    group.judge(skips=frozenset([2, 3, 9]))


def test_a_skip_of_several_waits_for_the_first_commit_of_a_partition(new_group):
    group = new_group()
    group.write(20)
    group.blocked = {0}
    group.consume()
    wait_until(lambda: [member for member in group.members() if member["assigned"]])
    words = ["--topic", group.name, "--offset", "4,9", "--yes"]
    stopped = group.run("skip", *words, "--watch", "1s")
    assert stopped.code == 1 and "has no offset, and has not reached offset 4" in stopped.err, stopped
    group.blocked = {4, 9}
    group.run("skip", *words).ok()
    group.judge(skips=frozenset([4, 9]))


@pytest.mark.parametrize("words", ["skip --offset 10", "reset 11 --live"])
def test_a_live_change_returns_at_the_commit_that_shows_its_result(new_group, words):
    group = new_group()
    group.write(30)
    # The consumer commits once after the move, and never again.
    group.blocked = {10, 12}
    group.consume()
    group.reach(10)
    assert "committed 1 record past the target" in group.run(*words.split(), "--topic", group.name, "--watch", "1h", "--yes").ok()
    group.blocked = set()
    group.judge(skips=frozenset([10]))


def admin_machine(kafka):
    """Uses the plain listener, whose requests the relay of `Distance` can read."""
    admin = kafka.machine()
    admin.environment.pop("MILEPOST_PROFILE")
    admin.environment["MILEPOST_BOOTSTRAP"] = kafka.server.bootstrap
    return admin


def test_the_plan_of_a_skip_takes_few_round_trips(new_group, kafka):
    group = new_group()
    group.write(30)
    stopped_at(group, 10)
    admin = admin_machine(kafka)
    with contextlib.closing(Distance([kafka.server.port])) as distance:
        one, many = (
            distance.run(admin, "group", "skip", group.name, "--topic", f"{group.name}:0", "--offset", offsets, "--dry-run")
            for offsets in ["10", "10,12,14,16,18,20,22,24"]
        )
    print(one, many)
    assert said("skips", one.ran.ok()) == 1 and said("skips", many.ran.ok()) == 8
    assert many.trips <= one.trips


def test_a_wait_takes_no_more_round_trips_for_more_partitions(kafka, name):
    def count_trips(partitions):
        admin = admin_machine(kafka)
        group = LiveGroup(kafka.server, admin, f"app-{name}-{partitions}", partitions)
        group.write(3)
        group.ask(wire.commit, {(group.name, index): (3, "") for index in range(partitions)})
        with contextlib.closing(Distance([kafka.server.port])) as distance:
            return distance.run(admin, "group", "wait", group.name)

    one, many = count_trips(1), count_trips(200)
    kafka.end_machines()
    print(one, many, sep="\n")
    assert "has caught up in 1 partition" in one.ran.ok() and "has caught up in 200 partitions" in many.ran.ok()
    assert many.trips <= one.trips


@pytest.mark.parametrize("program", CLIENTS)
def test_a_wait_ends_at_the_ends_of_its_start_apart_from_markers(new_group, run_client, program):
    group = new_group()
    Transactions(group).write(20)
    group.blocked = {10, 21}
    run_client(group, program)
    group.reach(10)

    late = group.run("wait", "--timeout", EXPIRING, "--format", "json")
    assert late.code == 1 and json.loads(late.out)["result"] == "behind" and "is at 10 of 21" in late.err, late
    wait = group.cli.start("group", "wait", group.name)
    wait_for_note(wait, "waiting up to 10m for 10 records")
    group.write(5)
    wait_for_note(wait, "10 records of 10 left")
    group.blocked.remove(10)
    assert "has caught up in 1 partition" in wait.rest().ok()
    assert group.check.skipped() == list(range(21, 26))
    group.blocked.clear()
    group.judge()


@pytest.mark.parametrize("mover", ["tool", "colleague"])
def test_a_wait_fails_if_a_skip_takes_the_group_there(new_group, kafka, mover):
    group = new_group(user="logreader")
    group.write(30)
    stopped_at(group, 10)
    if mover == "colleague":
        group.blocked = {10}
        group.consume()
        wait_until(lambda: [member for member in group.members() if member["assigned"]])
    wait = group.cli.start("group", "wait", group.name, "--format", "json")
    wait_for_note(wait, "waiting up to")

    if mover == "tool":
        group.ask(wire.commit, {(group.name, 0): (20, "")})
        # The wait must see the reset before the consumer is back.
        wait_for_note(wait, "10 records of 20 left")
        group.consume()
    else:
        kafka.machine().run("group", "reset", group.name, "20", "--all-topics", "--live", "--watch", "0", "--yes").ok()
    ended = wait.rest()
    assert ended.code == 1 and json.loads(ended.out)["result"] == "skipped" and "skipped offsets 10 to" in ended.err, ended
    group.judge(skips=frozenset(range(10, 20)))


@pytest.mark.parametrize("taken_back_by", ["reset", "deletion"])
def test_a_wait_ends_well_if_a_first_offset_is_taken_back(new_group, taken_back_by):
    group = new_group(partitions=2, user="logreader")
    group.write(30)
    group.blocked = {5, PER_PARTITION}
    group.consume()
    wait_until(lambda: group.offsets()[0] == 5)
    group.stop()
    wait = group.cli.start("group", "wait", group.name)
    wait_for_note(wait, "for 55 records")

    group.ask(wire.commit, {(group.name, 1): (10, "")})
    if taken_back_by == "reset":
        group.ask(wire.commit, {(group.name, 1): (0, "")})
    else:
        group.ask(wire_admin.delete_offset, group.name, 1)
    group.blocked = set()
    group.consume()
    wait.rest().ok()
    group.judge()


@pytest.mark.parametrize("earlier_runs", [1, 6])
def test_a_wait_follows_a_job_into_a_partition_without_an_offset(new_group, earlier_runs):
    group = new_group(partitions=2, user="logreader")
    settings = {"bootstrap.servers": group.server.bootstrap, "group.id": group.name, "auto.offset.reset": "earliest"}

    def run_job(count):
        with contextlib.closing(Consumer(settings)) as consumer:
            consumer.assign([TopicPartition(group.name, index) for index in range(2)])
            return [message.value() for message in consumer.consume(count, PATIENCE_SECONDS)]

    for _ in range(earlier_runs):
        group.ask(wire.produce, 0, batches.batch([b"early"] * 3))
        assert run_job(3) == [b"early"] * 3
    for index in range(2):
        group.ask(wire.produce, index, batches.batch([b"late"] * 3))
    wait = group.cli.start("group", "wait", group.name)
    assert "for 6 records" in wait.process.stderr.readline()
    assert "3 records left in 1 partition" in group.run("wait", "--topic", f"{group.name}:0", "--timeout", EXPIRING).err
    assert run_job(6) == [b"late"] * 6
    wait.rest().ok()


def test_a_wait_sees_its_own_machines_reset_of_a_group_without_members(new_group):
    group = new_group(partitions=2, user="logreader")
    group.write(20)
    group.ask(wire.commit, {(group.name, 0): (20, "")})
    wait = group.cli.start("group", "wait", group.name)
    wait_for_note(wait, "for 20 records")
    group.run("reset", "latest", "--topic", f"{group.name}:1", "--yes").ok()
    ended = wait.rest()
    assert ended.code == 1 and f"{group.name}:1: " in ended.err and "skipped offsets 0 to 19" in ended.err, ended


@pytest.mark.parametrize("user", ["application", "logreader"])
def test_a_wait_is_for_the_replay_of_a_group_that_began_at_the_end(new_group, user):
    group = new_group(user=user)
    group.write(20)
    group.run("create", "latest", "--topic", group.name, "--yes").ok()
    group.ask(wire.commit, {(group.name, 0): (0, "")})
    wait = group.cli.start("group", "wait", group.name)
    wait_for_note(wait, "for 20 records")
    group.consume()
    wait.rest().ok()
    group.judge()


def test_a_wait_takes_several_groups_and_can_wait_for_their_members_to_leave(new_group, kafka):
    group = new_group()
    other = LiveGroup(kafka.server, group.cli, f"{group.name}-other")
    for one in (group, other):
        one.write(10)
        one.blocked = {5}
        one.consume()
        one.reach(5)
    caught_up = group.cli.start("group", "wait", group.name, other.name)
    empty = group.cli.start("group", "wait", group.name, other.name, "--until", "empty")
    wait_for_note(empty, "for 2 members")

    group.blocked = set()
    wait_for_note(caught_up, "5 records of 10 left")
    group.stop()
    wait_for_note(empty, "1 member of 2 left")
    other.blocked = set()
    assert "have caught up in 2 partitions" in caught_up.rest().ok() and other.check.skipped() == []
    other.stop()
    assert "have no members" in empty.rest().ok()
    assert "does not exist" in group.cli.run("group", "wait", f"{group.name}-typo", "--until", "empty").err


def test_a_wait_ends_at_its_limit_if_the_cluster_does_not_answer(new_group, kafka):
    group = new_group()
    group.write(30)
    stopped_at(group, 10)
    wait = group.cli.start("group", "wait", group.name, "--timeout", EXPIRING)
    wait_for_note(wait, "waiting up to")
    kafka.server.process.send_signal(signal.SIGSTOP)
    try:
        ended = wait.rest()
    finally:
        kafka.server.process.send_signal(signal.SIGCONT)
    assert ended.code == 1 and "is at 10 of 30; the cluster does not answer" in ended.err, ended


def test_a_wait_covers_a_new_group_and_its_partitions_without_an_offset(new_group):
    group = new_group(partitions=2)
    group.write(10)
    assert "name its topics with --topic" in group.run("wait").err
    assert group.run("wait", "--topic", "app-missing").code == 1
    wait = group.cli.start("group", "wait", group.name, "--topic", group.name)
    wait_for_note(wait, "for 20 records")
    group.ask(wire.commit, {(group.name, 0): (0, "")})
    late = group.run("wait", "--timeout", EXPIRING)
    assert late.code == 1 and "20 records left in 2 partitions" in late.err, late
    interrupted = group.cli.start("group", "wait", group.name)
    wait_for_note(interrupted, "waiting up to")
    assert interrupted.stop().code == 130

    group.consume()
    ended = wait.rest()
    assert ended.code == 0 and group.check.skipped() == [], ended
    group.judge()


def test_a_wait_fails_for_an_offset_before_the_log(new_group):
    group = new_group()
    group.write(30)
    stopped_at(group, 10)
    group.ask(wire_admin.delete_records, 0, 20)
    refused = group.run("wait")
    assert refused.code == 1 and "is outside the log" in refused.err, refused


def test_a_wait_takes_no_deleted_marker_for_a_record(new_group):
    group = new_group(partitions=2)
    Transactions(group).write(10)
    group.ask(wire.produce, 1, batches.batch([b"0", b"1", b"2"]))
    group.ask(wire.commit, {(group.name, 0): (10, ""), (group.name, 1): (0, "")})
    wait = group.cli.start("group", "wait", group.name)
    wait_for_note(wait, "for 3 records")
    group.ask(wire_admin.delete_records, 0, 11)
    group.ask(wire.commit, {(group.name, 1): (3, "")})
    wait.rest().ok()


def test_a_wait_follows_a_group_from_a_deleted_marker(new_group):
    group = new_group()
    transactions = Transactions(group)
    transactions.write(10)
    transactions.write(20)
    group.blocked = {11}
    group.consume()
    group.reach(10)
    group.stop()
    group.ask(wire_admin.delete_records, 0, 11)
    wait = group.cli.start("group", "wait", group.name)
    wait_for_note(wait, "for 20 records")
    group.blocked = {15}
    group.consume()
    wait_for_note(wait, "16 records of 20 left")
    group.blocked = set()
    wait.rest().ok()
    group.judge()


def wait_beside_a_pending_commit(group, topic):
    """The log starts at 20 of 30. The group has committed 10, and an open transaction commits 30."""
    topic.write(30)
    group.ask(wire.commit, {(topic.name, 0): (10, "")})
    producer = Transactions(group).producer
    producer.begin_transaction()
    with contextlib.closing(Consumer({"bootstrap.servers": group.server.bootstrap, "group.id": group.name})) as consumer:
        producer.send_offsets_to_transaction([TopicPartition(topic.name, 0, 30)], consumer.consumer_group_metadata(), PATIENCE_SECONDS)
    topic.ask(wire_admin.delete_records, 0, 20)
    wait = group.cli.start("group", "wait", group.name)
    wait_for_note(wait, "for 10 records")
    return wait, producer


def test_a_wait_follows_kafka_streams_through_a_purged_repartition_topic(new_group):
    group = new_group()
    repartition = LiveGroup(group.server, group.cli, f"{group.name}-words-repartition")
    wait, producer = wait_beside_a_pending_commit(group, repartition)
    producer.commit_transaction(PATIENCE_SECONDS)
    wait.rest().ok()


def test_a_wait_goes_on_if_compaction_removes_its_last_records(new_group):
    group = new_group()
    settings = {"cleanup.policy": "compact", "segment.ms": "100", "min.cleanable.dirty.ratio": "0.01"}
    assert group.ask(wire_admin.change_topic, *((name, wire_admin.SET, value) for name, value in settings.items())) == wire.NO_ERROR

    def write(*keys):
        assert group.ask(wire.produce, 0, batches.batch([b"0"] * len(keys), keys=keys))[0] == wire.NO_ERROR

    def is_compacted():
        # The cleaner leaves the newest segment alone.
        write(b"filler")
        return "old" not in group.cli.run("consume", group.name, "--until-end").ok()

    write(b"first", b"second")
    assert group.ask(wire.produce, 0, batches.batch([b"old"], keys=[b"third"]))[0] == wire.NO_ERROR
    group.ask(wire.commit, {(group.name, 0): (0, "")})
    wait = group.cli.start("group", "wait", group.name)
    wait_for_note(wait, "for 3 records")
    write(b"third")
    wait_until(is_compacted)

    group.ask(wire.commit, {(group.name, 0): (2, "")})
    wait_for_note(wait, "1 record of 3 left")
    group.ask(wire.commit, {(group.name, 0): (4, "")})
    wait.rest().ok()
