"""Moves, skips and pauses of groups whose consumers run, judged by the records that these get."""

import html
import json
import pathlib
import re
import shlex
import signal
import subprocess
import sys

import pytest

from harness import capabilities, wire, wire_admin
from harness.cli import Cli
from harness.live import MODES, PATIENT, QUICK_SERVER, LiveGroup, wait_for_note
from harness.member import Refused
from harness.patience import sleep_at_least, wait_until
from harness.programs import PROGRAMS
from harness.proxy import Proxy
from harness.record_check import UpTo, said
from harness.server import NO_STARTS
from harness.streams import Counted, WordCount
from harness.web import Web

PROTOCOLS = ["eager", "consumer"]


@pytest.fixture(scope="module")
def quick(new_server):
    server = new_server(settings=QUICK_SERVER | NO_STARTS).start()
    yield server
    server.end()


@pytest.fixture
def group(quick, pytestconfig, name, request):
    one = LiveGroup(quick, Cli(pytestconfig.getoption("--cli"), quick), name, getattr(request, "param", 1))
    yield one
    one.cli.end()
    one.stop()


def stuck(group, mode="eager", **options):
    """A consumer has read 10 of 30 records in each partition."""
    group.blocked |= group.numbers([10])
    group.write(30)
    group.consume(mode, **options)
    group.reach(10)


def rules(group):
    return {one["rule"] for one in json.loads(group.cli.run("doctor", group.name, "--format", "json").out)["findings"]}


@pytest.mark.parametrize("group", [3], indirect=True)
@pytest.mark.parametrize("mode", [*PROTOCOLS, "cooperative", "static"])
def test_a_live_move_is_a_reset_that_can_be_undone(group, mode):
    stuck(group, mode)
    group.consume(mode)
    # A cooperative librdkafka that is removed within a rebalance abandons a member id, for which the group waits 45 s.
    wait_until(lambda: [bool(member["assigned"]) for member in group.members()] == [True, True])
    refused = group.run("reset", "20", "--all-topics", "--yes")
    assert refused.code == 1 and "--yes --live" in refused.err, refused

    moved = group.run("reset", "20", "--all-topics", "--live", "--watch", PATIENT, "--yes")
    assert "past the target" in moved.ok() and "repeats in all partitions" in moved.err, moved
    group.judge(skips=group.numbers(range(10, 20)))
    assert said("skips", moved.out) == 30 and "reset" in group.run("history").ok()

    group.blocked.clear()
    group.move("undo").ok()
    group.judge(replays=group.numbers(range(20, 31)))
    assert not rules(group) & {"member-rewind", "foreign-commit", "skipped-records", "paused"}


def client_modes():
    for client in PROGRAMS:
        lacks = {
            "cooperative": capabilities.reason(client, capabilities.COOPERATIVE),
            "static": capabilities.reason(client, capabilities.STATIC_MEMBERS),
            "consumer": client not in ("java", "librdkafka", "franz-go"),
        }
        for mode in MODES:
            if not lacks.get(mode):
                yield client, mode


@pytest.mark.parametrize("group", [2], indirect=True)
@pytest.mark.parametrize(("program", "mode"), list(client_modes()))
def test_each_client_follows_a_move_and_a_pause(group, clients, program, mode):
    def poll(member):
        while not group.stopped.is_set():
            try:
                group.check.processed(int(value) for _, _, value in member.poll(1, seconds=0.3))
            except Refused as error:
                print(error)

    def let_old_fetches_end():
        # Platformatic delivers the answer to a fetch from before a rebalance. Such a fetch waits for records for 100 ms.
        if program == "platformatic":
            sleep_at_least(2, "old fetches must end")

    def judge_replay():
        planned = group.numbers(range(15, 21))
        if program != "krafka":
            group.judge(replays=planned)
            return
        # A heartbeat of krafka can overtake the answer to its own join. The client takes the ILLEGAL_GENERATION for the loss
        # of its partitions, and repeats its uncommitted records.
        from_target = group.numbers(range(15, group.ends[0] + 1))
        group.judge(replays=UpTo(4 * len(from_target)))
        assert planned <= set(group.check.replayed()) <= from_target

    for number in range(2):
        settings = {
            "cooperative": {"partition_assignment_strategy": "cooperative-sticky"},
            "static": {"group_instance_id": f"instance-{number}"},
            "consumer": {"group_protocol": "consumer"},
        }.get(mode, {}) | {"auto_offset_reset": "earliest", "enable_auto_commit": "true", "auto_commit_interval_ms": 200}
        member = clients.start(program, group.server, group=group.name, **settings)
        member.subscribe(group.name)
        group.loops.append(group.pool.submit(poll, member))
    try:
        wait_until(lambda: [len(one["assigned"]) for one in group.members()] == [1, 1], pause_seconds=0.5)
        let_old_fetches_end()
        group.write(20)
        group.judge()
        group.move("reset", "15", "--all-topics").ok()
        let_old_fetches_end()
        judge_replay()
        pause = group.pause()
        let_old_fetches_end()
        group.write(5)
        sleep_at_least(1, "the consumers get time to read, which they must not do")
        assert set(group.check.skipped()) == group.numbers(range(22, 27))
        pause.stop().ok()
        judge_replay()
    finally:
        group.stop()


@pytest.mark.parametrize(("target", "by_address"), [("20", False), ("20", True), ("5", False)])
def test_a_move_fails_if_the_program_commits_its_own_offsets(group, target, by_address):
    stuck(group, keeps_offsets=True)
    group.blocked |= {5, 20}
    name = f"kafka://{group.server.bootstrap}/{group.name}" if by_address else group.name
    moved = group.cli.run("group", "reset", name, target, "--topic", group.name, "--live", "--yes")
    assert moved.code == 6 and "verified" not in moved.out, moved


def test_the_snapshot_has_the_offsets_of_the_pause(group):
    stuck(group)
    screen = group.cli.screen("group", "reset", group.name, "20", "--all-topics", "--live", "--watch", "0s", height=60)
    screen.until("Type yes")
    group.blocked = {15}
    group.reach(15)
    screen.type("yes\n")
    screen.until("20, written")
    group.judge(skips=frozenset(range(15, 20)))
    [operation] = group.run("operations", "--format", "json").json()["operations"]
    group.blocked.clear()
    address = f"kafka://{group.server.bootstrap}/{group.name}"
    group.cli.run("group", "snapshot", "restore", operation["snapshot"], address, "--live", "--watch", "1s", "--yes").ok()
    group.judge(replays=frozenset(range(20, 31)))


def test_the_page_offers_a_live_move(group):
    stuck(group)
    web = Web(group.cli, "--allow-changes")
    link = wait_until(lambda: re.search(r'href="([^"]+)">Plan a live reset', web.get(f"/plan?name={group.name}&to=20")[1]))
    assert "past the target" in web.apply(web.get("/" + html.unescape(link[1]))[1])
    group.judge(skips=frozenset(range(10, 20)))


@pytest.mark.parametrize(("kind", "assignor"), [("consumer", "custom"), ("sr", "v0"), ("consumer", "stream")])
@pytest.mark.parametrize("is_stable", [True, False])
def test_members_that_may_not_survive_a_guest_stay(group, kind, assignor, is_stable):
    speaks = (kind, assignor, wire.CONSUMER[2])
    _, _, member = group.ask(wire.join_group, "", 240_000, None, speaks)
    _, generation, _ = group.ask(wire.join_group, member, 240_000, None, speaks)
    if is_stable:
        assert group.ask(wire.sync_group, member, generation) == wire.NO_ERROR
    paused = group.run("pause", "--for", "1s", "--yes")
    assert paused.code == 1 and ("Kafka Streams" if assignor == "stream" else "may not survive") in paused.err, paused
    assert assignor == "stream" or group.move("reset", "0", "--topic", group.name).code == 1
    assert [one[0] for one in group.ask(wire.describe_group)[1]] == [member]


@pytest.mark.own_binary
def test_nobody_is_removed_without_the_right_to_commit(new_server, pytestconfig, name):
    authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
    server = new_server(settings={**QUICK_SERVER, "authorizer.class.name": authorizer, "allow.everyone.if.no.acl.found": "true"}).start()
    group = LiveGroup(server, Cli(pytestconfig.getoption("--cli"), server), name)
    member, generation = group.ask(wire.joined_member, 240_000)
    group.cli.run("acl", "create", "--allow", "ANONYMOUS", "--operation", "Describe", "--topic", name, "--yes").ok()
    moved = group.move("reset", "latest", "--topic", name)
    assert moved.code == 1 and "a commit needs Read" in moved.err, moved
    assert group.ask(wire.heartbeat, member, generation) == wire.NO_ERROR
    server.end()


@pytest.mark.own_binary
def test_a_join_that_times_out_is_not_repeated(new_server, pytestconfig, name, request):
    server = new_server(settings=QUICK_SERVER)
    proxy = Proxy(lambda: ("127.0.0.1", server.port))
    request.addfinalizer(proxy.close)
    server.settings["advertised.listeners"] = f"PLAINTEXT://127.0.0.1:{proxy.port}"
    group = LiveGroup(server.start(), Cli(pytestconfig.getoption("--cli"), server), name)
    request.addfinalizer(group.stop)
    with_a_silent_member(group)

    proxy.lost = wire.i16(wire.SYNC_GROUP) + wire.i16(5)
    moved = group.move("reset", "20", "--all-topics", "--timeout", "10s")
    assert moved.code != 0 and "did not answer" in moved.err, moved
    assert proxy.sent.count(proxy.lost) == 1 and group.members() == []

    proxy.lost = None
    group.consume()
    group.judge()


def test_kafka_streams_is_evicted_and_goes_on(group, pytestconfig, tmp_path):
    sink = f"{group.name}-counts"
    group.cli.run("topic", "create", sink).ok()
    group.write(10)
    settings = {"consumer_session_timeout_ms": 30_000, "producer_transaction_timeout_ms": 60_000}
    application = WordCount(pytestconfig.getoption("--java-class-path"), group.server, group.name, group.name, sink, tmp_path, **settings)
    counted = Counted(group.server, sink, 1)
    try:
        counted.wait_for(10)
        moved = group.move("reset", "6", "--topic", group.name, "--accept=streams-state")
        assert moved.code == 0 and "state stores" in moved.err, moved
        counted.wait_for(14)
        assert counted.counts == {str(number): 1 if number < 6 else 2 for number in range(10)}
        application.close()
    finally:
        counted.close()
        application.end()


CRASHES = """
import os, sys
from confluent_kafka import Consumer
settings = {"auto.offset.reset": "earliest", "enable.auto.commit": False, "heartbeat.interval.ms": 300, "session.timeout.ms": 240_000}
consumer = Consumer({"bootstrap.servers": sys.argv[1], "group.id": sys.argv[2], **settings})
consumer.subscribe([sys.argv[2]])
while True:
    message = consumer.poll(0.1)
    if message is None or message.error():
        continue
    if message.offset() == 13:
        os._exit(1)
    print(message.value().decode(), flush=True)
    if message.offset() % 10 == 9:
        consumer.commit(message, asynchronous=False)
"""


def test_one_skip_ends_a_crash_loop(group):
    group.write(29)
    command = [sys.executable, "-c", CRASHES, group.server.bootstrap, group.name]
    group.check.processed(map(int, subprocess.run(command, capture_output=True, check=False).stdout.split()))
    with subprocess.Popen(command, stdout=subprocess.PIPE) as restarted:
        try:
            group.pool.submit(lambda: [group.check.processed([int(line)]) for line in restarted.stdout])
            wait_until(lambda: group.ask(wire.describe_group)[0] == "PreparingRebalance")
            words = ["--topic", f"{group.name}:0", "--offset", "13", "--yes", "--accept=skips-records", "--assume-dead"]
            skipped = group.run("skip", *words, "--watch", "1s", "--format", "json")
            assert "value 13" in skipped.err and "also passes 3 records" in skipped.err, skipped
            group.judge(skips=frozenset([13]))
        finally:
            restarted.kill()
    saved = pathlib.Path(skipped.json()["records_file"])
    assert [json.loads(line)["value"] for line in saved.read_text().splitlines()] == ["10", "11", "12", "13"]
    assert saved.stat().st_mode & 0o077 == 0


def test_a_skip_passes_only_the_record_that_it_has_shown(group):
    stuck(group)
    for words, code in [((), 2), (("--offset", "x"), 2), (("--offset", "9"), 1), (("--offset", "30"), 1)]:
        assert group.run("skip", "--topic", group.name, "--yes", *words).code == code
    for shown, blocked, result in [(10, 15, "passed the target"), (15, 15, "past the target")]:
        screen = group.cli.screen("group", "skip", group.name, "--topic", group.name, "--watch", PATIENT, width=250, height=60)
        screen.until("Type yes")
        assert f"value {shown}" in screen.text()
        group.blocked = {blocked}
        group.reach(blocked)
        screen.type("yes\n")
        screen.until(result)
    group.judge(skips=frozenset([15]))


@pytest.mark.parametrize("mode", PROTOCOLS)
@pytest.mark.parametrize("is_killed", [False, True])
def test_a_pause_shows_and_loses_nothing_where_no_offset_is_committed(group, mode, is_killed):
    group.consume(mode, policy="latest")
    wait_until(lambda: any(one["assigned"] for one in group.members()))
    pause = group.pause()
    group.write(5)
    assert "paused" in rules(group) and "paused by" in group.run("describe").err
    assert "another command" in group.move("reset", "latest", "--all-topics").err
    assert not group.check.deliveries
    if is_killed:
        pause.end()
    else:
        pause.stop().ok()
        assert "paused" not in rules(group)
    group.judge()


@pytest.mark.parametrize("is_recreated", [False, True])
def test_a_partition_that_is_added_in_a_pause_is_read_from_its_start(group, is_recreated):
    group.consume(policy="latest")
    wait_until(lambda: any(one["assigned"] for one in group.members()))
    pause = group.pause()
    if is_recreated:
        group.ask(wire_admin.delete_topic)
        wait_until(lambda: group.offsets() == [None])
    group.ask(wire.create_topic if is_recreated else wire_admin.create_partitions, 2)
    group.ask(wire.wait_for_leaders, 2)
    group.ends.append(0)
    group.write(5)
    pause.stop().ok()
    group.stop()
    group.consume(policy="latest")
    group.judge()


def test_a_topic_that_a_deployment_adds_in_a_pause_is_read_from_its_start(group):
    group.ask(wire.joined_member, 240_000)
    pause = group.cli.start("group", "pause", group.name, "--for", "1h", "--assume-dead", "--yes")
    wait_until(lambda: "paused by" in group.run("describe").err)
    group.consume(policy="latest")
    group.reach(0)
    wait_for_note(pause, "paused for")
    group.write(5)
    pause.stop().ok()
    group.judge()


def test_held_needs_a_commit(group):
    stuck(group)
    group.blocked.add(11)
    skipped = group.run("skip", "--topic", group.name, "--offset", "10", "--watch", "1s", "--yes")
    assert "11, written and assigned, no commit yet: still at 11" in skipped.ok()
    group.blocked = {15}
    group.reach(15)
    group.blocked.add(12)
    result = group.run("reset", "11", "--all-topics", "--live", "--yes").ok()
    assert "11, verified, and the group has committed 1 record past the target" in result
    group.blocked.clear()
    group.judge(skips=frozenset([10]), replays=frozenset(range(11, 15)))


def with_a_silent_member(group):
    """The group is at 10 of 30 records. Its only member never notices a removal."""
    group.write(30)
    group.check.processed(range(10))
    group.ask(wire.commit, {(group.name, 0): (10, "")})
    group.ask(wire.joined_member, 240_000)


def test_a_move_leaves_without_writing_if_a_member_stays_away(group):
    with_a_silent_member(group)
    refused = group.move("reset", "20", "--all-topics", "--wait-for-members", "1s")
    assert refused.code == 1 and "has not come back after 1s" in refused.err and "--assume-dead" in refused.err, refused
    assert [one["state"] for one in group.run("operations", "--format", "json").json()["operations"]] == ["unchanged"]
    group.consume()
    group.judge()


def test_a_script_waits_for_a_missing_member_and_can_then_declare_it_dead(group):
    with_a_silent_member(group)
    refused = group.move("reset", "5", "--all-topics")
    assert refused.code == 1 and group.offsets() == [10], refused
    assert re.search(r"nothing was changed: \S+ member \S+ on 127.0.0.1 has not come back after 30s", refused.err), refused
    assert refused.err.index("--wait-for-members 5m") < refused.err.index("if it is dead, run"), refused

    group.ask(wire.joined_member, 240_000)
    group.cli.run(*shlex.split(refused.err.split("if it is dead, run: milepost ")[1])).ok()
    group.consume()
    group.judge(replays=frozenset(range(5, 10)))


def test_the_page_waits_for_a_missing_member_and_can_then_declare_it_dead(group):
    def apply(link):
        return web.apply(web.get("/" + html.unescape(link[1]))[1])

    with_a_silent_member(group)
    web = Web(group.cli, "--allow-changes")
    refused = apply(wait_until(lambda: re.search(r'href="([^"]+)">Plan a live reset', web.get(f"/plan?name={group.name}&to=5")[1])))
    assert "has not come back after 30s" in refused and "wait longer for it" in refused and group.offsets() == [10], refused

    group.ask(wire.joined_member, 240_000)
    apply(re.search(r'href="([^"]+)">The member is dead', refused))
    group.consume()
    group.judge(replays=frozenset(range(5, 10)))


def test_a_terminal_offers_the_live_move(group):
    group.write(10)
    group.consume()
    group.reach(10)
    screen = group.cli.screen("group", "reset", group.name, "5", "--all-topics", width=200, height=60)
    screen.until("while its consumers run?")
    screen.type("y\n")
    screen.type("yes\n")
    assert screen.ended() == 0, screen.text()
    group.judge(replays=frozenset(range(5, 10)))


def test_a_person_can_say_that_a_member_is_dead(group):
    with_a_silent_member(group)
    screen = group.cli.screen("group", "skip", group.name, width=200, height=60)
    screen.until("Type yes")
    screen.type("yes\n")
    screen.until("type dead")
    screen.type("dead\n")
    screen.until("its programs may have ended")
    group.consume()
    group.judge(skips=frozenset([10]))


def test_a_hangup_frees_the_group_and_the_operation_was_logged_before(group):
    with_a_silent_member(group)
    running = group.cli.start("group", "reset", group.name, "20", "--all-topics", "--live", "--yes")
    wait_until(lambda: "paused by" in group.run("describe").err)
    assert [one["state"] for one in group.run("operations", "--format", "json").json()["operations"]] == ["started"]
    running.process.send_signal(signal.SIGHUP)
    assert "not moved" in running.rest().err
    assert group.members() == [] and group.offsets() == [10]


def test_a_colleague_is_not_taken_for_the_program(group):
    stuck(group)
    group.blocked |= {5, 20}
    first = group.cli.start("group", "reset", group.name, "20", "--all-topics", "--live", "--yes")
    wait_for_note(first, "watching for a commit")
    group.move("reset", "5", "--all-topics").ok()
    ended = first.rest()
    assert ended.code == 0 and "another command" in ended.err, ended


@pytest.mark.own_binary
def test_a_pause_says_when_it_has_lost_its_connection(group):
    stuck(group)
    pause = group.pause()
    group.server.process.send_signal(signal.SIGSTOP)
    try:
        wait_for_note(pause, "the consumers may be reading since")
    finally:
        group.server.process.send_signal(signal.SIGCONT)
    pause.stop()


@pytest.mark.parametrize("group", [8], indirect=True)
@pytest.mark.parametrize("begin", ["earliest", "latest"])
def test_records_that_arrive_where_a_group_has_no_offset_are_not_lost(group, begin):
    group.write(3)
    group.check.processed(group.numbers(range(3)))
    group.consume(policy="latest")
    wait_until(lambda: any(one["assigned"] for one in group.members()))
    pause = group.cli.start("group", "pause", group.name, "--for", "1h", "--yes", "--begin-at", begin)
    wait_for_note(pause, "paused for")
    group.write(2)
    pause.stop().ok()
    group.judge(replays=group.numbers(range(3)) if begin == "earliest" else 0)


@pytest.mark.own_binary
def test_a_skip_passes_a_corrupt_batch(own_server, pytestconfig, name):
    group = LiveGroup(own_server, Cli(pytestconfig.getoption("--cli"), own_server), name)
    for _ in range(3):
        group.write(10)
    group.check.processed(range(10))
    group.ask(wire.commit, {(name, 0): (10, "")})
    own_server.stop()
    [log] = pathlib.Path(own_server.data).glob(f"**/{name}-*/*.log")
    content = bytearray(log.read_bytes())
    content[len(content) // 2 + 20] ^= 1
    log.write_bytes(content)
    own_server.start()

    skipped = group.run("skip", "--topic", name, "--offset", "10", "--yes")
    assert skipped.code == 0 and "offsets 10 to 19" in skipped.err, skipped
    assert pathlib.Path(re.search(r"corrupt batch in (.*)", skipped.err)[1]).read_bytes() in content
    assert "only the bad record" in group.cli.run("consume", "--skipped", name, "--without-bad-record").err
    group.consume()
    group.judge(skips=frozenset(range(10, 20)))
    group.stop()


def test_the_skips_of_a_group_without_members_can_be_read(group):
    group.write(5)
    group.ask(wire.commit, {(group.name, 0): (-1, "")})
    assert said("skips", group.run("skip", "--topic", group.name, "--offset", "2", "--dry-run").ok()) == UpTo(3)
    group.ask(wire.commit, {(group.name, 0): (2, "")})
    for offset in "23":
        group.run("skip", "--topic", group.name, "--offset", offset, "--yes").ok()
    last = group.cli.run("consume", "--skipped", group.name)
    assert last.lines() == ["3"]
    assert group.cli.run("consume", "--skipped", group.name, "--event", re.search(r"--event (\w+)", last.err)[1]).lines() == ["2"]


def test_a_static_member_that_is_gone_is_removed(group):
    stuck(group, "static")
    group.stop()
    assert group.run("remove-members", "mistyped", "--yes").code == 1
    assert "removed 1 member" in group.run("remove-members", "instance-0", "--yes").ok()
    assert group.members() == []
    group.blocked.clear()
    group.consume()
    group.judge()


def skip_twice(group):
    """Another tool skips 10 to 19 and 40 to 49 of 80 records. Afterwards the consumer would stop right behind each of these ranges."""
    group.write(80)
    group.blocked = set(group.numbers([10, 40]))
    for offset in (10, 40):
        group.consume()
        group.reach(offset)
        group.stop()
        assert set(group.ask(wire.commit, {(group.name, one): (offset + 10, "") for one in range(len(group.ends))}).values()) == {0}
    group.consume()
    group.reach(80)
    group.blocked = set(group.numbers([20, 50]))


@pytest.mark.parametrize("group", [2], indirect=True)
def test_a_replay_reads_only_the_skipped_records(group):
    skip_twice(group)
    assert sorted(map(int, group.cli.run("consume", "--skipped", group.name).lines())) == sorted(group.check.skipped())
    assert set(map(int, group.cli.run("consume", group.name, "--from", "3", "--until", "-74").lines())) == group.numbers(range(3, 6))
    replayed = group.run("replay", "--watch", "1s", "--yes", "--accept=repeats-records")
    assert replayed.code == 0 and "same key" in replayed.err and "is back at its position" in replayed.err, replayed
    # A move interrupts the other partition too, between a record and its commit.
    group.judge(replays=UpTo(4))
    assert "skipped-records" not in rules(group)
    assert "no skipped records" in group.run("replay", "--watch", "1s", "--yes").err


@pytest.mark.parametrize("is_interrupted", [True, False])
def test_a_replay_that_is_disturbed_does_not_move_forward(group, is_interrupted):
    skip_twice(group)
    group.stop()
    replay = group.cli.start("group", "replay", group.name, "--yes", "--accept=repeats-records")
    wait_for_note(replay, "start its consumers")
    if not is_interrupted:
        group.ask(wire.commit, {(group.name, 0): (20, "")})
    ended = replay.stop() if is_interrupted else replay.rest()
    assert ended.code != 0 and "ended early" in ended.err, ended
    assert group.run("operations", "--format", "json").json()["operations"][-1]["state"] == "incomplete"
    group.blocked.clear()
    group.consume()
    group.judge(skips=0 if is_interrupted else frozenset(range(10, 20)), replays=50)
