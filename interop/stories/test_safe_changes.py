"""With only `--yes`, a change on a real Kafka does the safe thing or refuses. The records that consumers get judge."""

import html
import json
import pathlib
import re
import shlex
import time

import pytest
from confluent_kafka import Consumer, Producer

from harness import batches, team, wire, wire_admin
from harness.application import guarded_kafka
from harness.cli import Cli
from harness.groups import move_from_outside, stop_at
from harness.live import QUICK_SERVER, LiveGroup, wait_for_note
from harness.patience import PATIENCE_SECONDS, sleep_at_least, wait_until
from harness.service import Service
from harness.ways import visible
from harness.web import Web

pytestmark = pytest.mark.own_binary

HOUR_MS = 3_600_000
FLINK_STATES = pathlib.Path(__file__).parents[2] / "tests" / "flink" / "2.2"


@pytest.fixture
def kafka(shared_kafka):
    return shared_kafka(QUICK_SERVER | {"log.retention.check.interval.ms": "500", "log.initial.task.delay.ms": "0"})


@pytest.fixture
def cli(kafka, pytestconfig):
    one = Cli(pytestconfig.getoption("--cli"), kafka)
    yield one
    one.end()


@pytest.fixture
def service(kafka, cli, name):
    made = Service(kafka, cli, name)
    made.ask(wire.find_coordinator)
    return made


def run(service, line, stdin=""):
    return service.cli.run(*shlex.split(line.replace("NAME", service.name)), stdin=stdin)


def accepting(ran, code):
    """Returns the command that a refusal for lack of consent has printed."""
    assert ran.code == 1 and "nothing was changed" in ran.err, ran
    command = shlex.split(ran.err.split("to go on anyway, run: milepost ")[1])
    assert command[command.index("--accept") + 1] == code, ran
    return command


def safe_command(ran):
    """Returns the first command that a refusal has printed."""
    assert ran.code == 1 and "nothing was changed: " in ran.err, ran
    command = shlex.split(re.search(r", run: milepost (.*)", ran.err)[1])
    assert "--accept" not in command, ran
    return command


def stop_after(service, offsets, group=None):
    """The group has read up to these offsets of the first partitions, which have ten records each."""
    stop_at(service.server, group or service.name, service.name, offsets)
    for partition, offset in enumerate(offsets):
        service.check.processed(range(partition * 10, partition * 10 + offset))


def read_all(server, group, topic):
    """Returns the values that a consumer gets that starts at the end wherever its group has no offset."""
    settings = {"bootstrap.servers": server.bootstrap, "group.id": group, "enable.partition.eof": True, "auto.offset.reset": "latest"}
    consumer = Consumer(settings | {"enable.auto.commit": False, "fetch.wait.max.ms": 100})
    consumer.subscribe([topic])
    values, ended = [], set()

    def has_reached_ends():
        for message in consumer.consume(1000, 0.1):
            if message.error():
                ended.add(message.partition())
            else:
                values.append(message.value().decode())
        return ended and len(ended) == len(consumer.assignment())

    wait_until(has_reached_ends)
    consumer.close()
    return values


@pytest.mark.parametrize("way", ["copy", "import", "restore"])
def test_a_partition_with_records_and_no_offset_needs_a_start(service, way):
    service.write(10)
    stop_after(service, [4], f"{service.name}-old" if way != "restore" else None)
    backup = ""
    line = "group copy NAME-old NAME --yes"
    if way == "import":
        backup = run(service, "group export NAME-old").ok()
        line = "group import - --map-group NAME-old=NAME --yes"
    elif way == "restore":
        run(service, "group snapshot create NAME --name backup").ok()
        stop_at(service.server, service.name, service.name, [6, 2])
        line = "group snapshot restore backup --yes"

    before = service.offsets()
    refused = run(service, line, backup)
    assert "--begin-at earliest" in refused.err and service.offsets() == before, refused
    service.cli.run(*safe_command(refused), stdin=backup).ok()
    service.check.judge(service.run)


def test_an_empty_partition_gets_its_start_without_a_word(service):
    service.write(10, (0,))
    stop_after(service, [4], f"{service.name}-old")
    copied = run(service, "group copy NAME-old NAME --yes")
    assert copied.code == 0 and f"{service.name}:1" not in copied.err, copied
    service.write(10)
    service.check.judge(service.run)


def test_a_terminal_asks_where_to_begin(service):
    service.write(10)
    stop_after(service, [4], f"{service.name}-old")
    screen = service.cli.screen("group", "copy", f"{service.name}-old", service.name, width=250, height=40)
    screen.until("Type earliest")
    screen.type("earliest\r")
    screen.until("Type yes")
    screen.type("yes\r")
    assert screen.ended() == 0, screen.text()
    service.check.judge(service.run)


def test_a_pause_loses_no_record_in_a_partition_without_an_offset(kafka, cli, name):
    group = LiveGroup(kafka, cli, name, partitions=2)
    group.write(3)
    move_from_outside(kafka, name, name, 0)
    group.consume(policy="latest")
    wait_until(lambda: group.offsets() == [3, None])

    refused = group.run("pause", "--for", "1h", "--yes")
    assert refused.code == 1 and "--begin-at earliest" in refused.err, refused
    pause = cli.start("group", "pause", name, "--for", "1h", "--begin-at", "earliest", "--yes")
    wait_for_note(pause, "paused for")
    group.write(25)
    pause.stop()
    group.judge()
    group.stop()


def test_a_stopped_group_reads_all_records_of_a_new_partition(service):
    stop_after(service, [0, 0])
    run(service, "topic alter NAME --partitions 3 --yes").ok()
    service.ask(wire.wait_for_leaders, 3)
    service.write(50, (2,))
    assert read_all(service.server, service.name, service.name) == [str(number) for number in range(50)]


def test_no_partition_is_added_under_a_running_group_without_live(service):
    with service.running() as step:
        service.read_on(step)
        refused = run(service, "topic alter NAME --partitions 3 --yes")
    assert "--live" in safe_command(refused), refused
    assert service.ask(wire_admin.partition_count)[1] == 2


@pytest.mark.parametrize("target", ["@-1h", "group:NAME-ahead", "snapshot:ahead", "file:FOLDER/ahead.jsonl"])
def test_a_target_that_passes_unread_records_needs_consent(service, target, tmp_path):
    now_ms = int(time.time() * 1000)
    for numbers, age_ms in ((range(60), 3 * HOUR_MS), (range(60, 100), 0)):
        service.ask(wire.produce, 0, batches.batch([str(number).encode() for number in numbers], timestamp=now_ms - age_ms))
        service.check.wrote(numbers)
    stop_at(service.server, service.name, service.name, [0, 0])
    stop_at(service.server, f"{service.name}-ahead", service.name, [60, 0])
    (tmp_path / "ahead.jsonl").write_text(run(service, "group export NAME-ahead").ok().replace(f"{service.name}-ahead", service.name))

    line = f"group reset NAME {target.replace('FOLDER', str(tmp_path))} --topic NAME --snapshots {tmp_path} --yes"
    plan = json.loads(run(service, f"{line} --format json").out)
    assert [warning["code"] for warning in plan["warnings"] if warning["needs_consent"]] == ["skips-records"]
    command = accepting(run(service, line), "skips-records")
    assert service.offsets() == [0, 0]
    service.cli.run(*command).ok()
    service.check.judge(service.run, skips=frozenset(range(60)))


@pytest.mark.parametrize("offsets", [[4, 10], [4]])
def test_the_safe_command_of_a_time_skips_nothing(service, offsets):
    service.write(10)
    stop_after(service, offsets)
    refused = run(service, f"group reset NAME @{int(time.time() * 1000)} --topic NAME --yes")
    accepting(refused, "skips-records")
    service.cli.run(*safe_command(refused)).ok()
    service.check.judge(service.run)


def test_the_safe_command_creates_a_missing_group(service):
    service.write(10)
    service.cli.run(*safe_command(run(service, "group reset NAME earliest --topic NAME --yes"))).ok()
    service.check.judge(service.run)


def test_the_safe_command_for_a_running_group_has_each_flag_that_it_needs(kafka, cli, name):
    group = LiveGroup(kafka, cli, name, partitions=2)
    group.write(3)
    move_from_outside(kafka, name, name, 0)
    group.consume(policy="latest")
    wait_until(lambda: group.offsets() == [3, None])

    command = safe_command(group.run("reset", "1", "--topic", f"{name}:0", "--yes"))
    assert command[-3:] == ["--live", "--begin-at", "earliest"]
    cli.run(*command).ok()
    group.judge(replays=frozenset([1, 2]))
    group.stop()


def test_new_partitions_do_not_revive_an_abandoned_group(service):
    def is_unused():
        return service.name in run(service, "group list --unused-for 5s --no-headers").out.split()

    stop_after(service, [0, 0])
    wait_until(is_unused, "the group is in use", 1)
    run(service, "topic alter NAME --partitions 3 --yes").ok()
    assert service.ask(wire.committed, service.name, 2) == 0 and is_unused()


@pytest.mark.parametrize(("target", "skipped"), [("latest", 6), ("@now", 6), ("7", 3), ("+2", 2)])
def test_a_target_that_names_its_loss_needs_no_consent(service, target, skipped):
    service.write(10)
    stop_after(service, [4, 10])
    sleep_at_least(0.01, "@now must be later than the last record")
    run(service, f"group reset NAME {target} --topic NAME:0 --yes").ok()
    service.check.judge(service.run, skips=skipped)


@pytest.mark.parametrize("way", ["undo-line", "undo", "snapshot"])
def test_rewinds_are_taken_back_without_consent_however_often(service, way):
    service.write(10)
    service.run("earliest")
    run(service, "group snapshot create NAME --name before").ok()
    for _ in range(5):
        rewound = run(service, "group reset NAME earliest --all-topics --yes --format json").json()
        back = {"undo": "group undo NAME --yes", "snapshot": "group snapshot restore before --yes"}
        run(service, back.get(way, rewound["undo"].removeprefix("milepost "))).ok()
    service.check.judge(service.run)


def test_a_time_that_meets_the_offset_from_before_a_backfill_needs_consent(service):
    service.write(10)
    run(service, "group create NAME latest --topic NAME --yes").ok()
    run(service, "group reset NAME earliest --topic NAME --yes").ok()
    accepting(run(service, f"group reset NAME @{int(time.time() * 1000)} --topic NAME --yes"), "skips-records")
    service.check.judge(service.run)


def test_the_marker_of_a_transaction_is_no_unread_record(service):
    producer = Producer({"bootstrap.servers": service.server.bootstrap, "transactional.id": service.name})
    producer.init_transactions(PATIENCE_SECONDS)
    producer.begin_transaction()
    producer.produce(service.name, "read", partition=0)
    producer.commit_transaction(PATIENCE_SECONDS)
    wait_until(lambda: service.ask(wire.list_offsets, 0)[1] == 2)
    stop_at(service.server, service.name, service.name, [1, 0])

    moved = run(service, f"group reset NAME @{int(time.time() * 1000)} --topic NAME --yes")
    assert moved.code == 0 and "SKIPS" not in moved.err, moved
    service.check.judge(service.run)


def test_peek_finds_the_next_record_behind_offsets_without_one(service):
    producer = Producer({"bootstrap.servers": service.server.bootstrap, "transactional.id": service.name})
    producer.init_transactions(PATIENCE_SECONDS)
    for value in ("read", "stuck"):
        producer.begin_transaction()
        producer.produce(service.name, value, partition=0)
        producer.commit_transaction(PATIENCE_SECONDS)
    stop_at(service.server, service.name, service.name, [1, 0])

    shown = run(service, "group peek NAME --before 0 --after 1 --columns offset,place,value --no-headers").ok()
    assert shown.split() == ["2", "next", "stuck"]


def test_the_undo_of_a_creation_keeps_what_the_group_has_committed_since(service):
    created = run(service, "group create NAME earliest --topic NAME --yes --format json").json()
    service.stop_with_backlog()
    accepting(run(service, created["undo"].removeprefix("milepost ")), "unsafe-start,later-change")
    service.check.judge(service.run)


def undo_line(service, line):
    return run(service, f"{line} --yes --format json").json()["undo"].removeprefix("milepost ")


@pytest.mark.parametrize("line", ["group reset NAME latest --topic NAME", "group delete NAME"])
def test_an_undo_line_returns_to_the_start_if_retention_has_passed_the_offset(service, line):
    service.write(10, (0,))
    stop_after(service, [2, 0])
    undo = undo_line(service, line)
    service.ask(wire_admin.delete_records, 0, 5)
    run(service, undo).ok()
    service.check.judge(service.run, skips=frozenset(range(2, 5)))


def test_the_undo_line_of_a_deletion_keeps_later_offsets(service):
    service.write(10)
    stop_after(service, [4])
    undo = undo_line(service, "group delete NAME")
    service.ask(wire.commit, {(service.name, 1): (3, "")})
    service.check.processed(range(10, 13))
    run(service, undo).ok()
    service.check.judge(service.run)


@pytest.mark.parametrize("way", ["undo-line", "undo"])
@pytest.mark.parametrize("first_offset", [2, 4])
def test_the_undo_of_a_copy_leaves_no_partition_without_an_offset(service, way, first_offset):
    service.write(10)
    stop_after(service, [4])
    stop_at(service.server, f"{service.name}-old", service.name, [first_offset, 5])
    accepting(run(service, "group copy NAME-old NAME --yes"), "skips-records")
    assert service.offsets() == [4, None]
    undo = undo_line(service, "group copy NAME-old NAME --accept skips-records")
    run(service, undo if way == "undo-line" else "group undo NAME --yes").ok()
    service.check.judge(service.run)


def test_a_restored_group_reads_all_records_of_a_new_partition(service):
    stop_after(service, [0])
    run(service, undo_line(service, "group delete NAME")).ok()
    service.write(3, (1,))
    run(service, "topic alter NAME --partitions 3 --yes").ok()
    service.ask(wire.wait_for_leaders, 3)
    service.write(9, (2,))
    assert read_all(service.server, service.name, service.name) == [str(number) for number in range(3, 12)]


@pytest.mark.parametrize("line", ["group import FILE", "group create NAME file:FILE"])
def test_a_saved_offset_beyond_the_end_needs_a_start(service, line, tmp_path):
    service.write(10)
    (tmp_path / "old.csv").write_text(f"{service.name},{service.name},0,100\n{service.name},{service.name},1,0\n")
    line = line.replace("FILE", str(tmp_path / "old.csv")) + " --yes"
    refused = run(service, line)
    assert refused.code == 1 and "--begin-at earliest" in refused.err, refused
    run(service, f"{line} --begin-at earliest").ok()
    service.check.judge(service.run)


def test_the_undo_line_of_a_deletion_starts_a_partition_that_was_added_since(service):
    stop_after(service, [0, 0])
    undo = undo_line(service, "group delete NAME")
    run(service, "topic alter NAME --partitions 3 --yes").ok()
    service.ask(wire.wait_for_leaders, 3)
    service.write(9, (2,))
    run(service, undo).ok()
    assert read_all(service.server, service.name, service.name) == [str(number) for number in range(9)]


def test_no_rewind_takes_an_offset_beyond_the_end_to_the_end(service):
    service.write(10)
    stop_at(service.server, service.name, service.name, [500, 0])
    run(service, "group reset NAME 5 --topic NAME:0 --only-back --yes").ok()
    for target in ("-10", f"@{int(time.time() * 1000)}"):
        accepting(run(service, f"group reset NAME {target} --topic NAME:0 --yes"), "from-beyond-end")
    service.check.judge(lambda: service.run("earliest"))


def test_a_topic_without_a_commit_counts_for_its_stopped_subscriber(service):
    other = Service(service.server, service.cli, f"{service.name}-other")
    other.write(1)
    consumer = Consumer({"bootstrap.servers": service.server.bootstrap, "group.id": service.name, "auto.offset.reset": "earliest"})
    consumer.subscribe([service.name, other.name])
    wait_until(lambda: consumer.poll(0.1))
    consumer.close()
    service.write(10)

    accepting(run(service, "topic config NAME --set retention.ms=1 --yes"), "retention")
    altered = run(service, "topic alter NAME --partitions 3 --yes")
    assert "verified for 1 group" in altered.ok(), altered
    service.ask(wire.wait_for_leaders, 3)
    service.write(5, (2,))
    assert read_all(service.server, service.name, service.name) == [str(number) for number in range(20, 25)]


def test_a_backup_comes_back_into_a_deleted_group_without_consent(service):
    service.stop_with_backlog()
    backup = run(service, "group export NAME").ok()
    run(service, "group delete NAME --yes").ok()

    cut_short = run(service, "group import - --yes", "".join(backup.splitlines(keepends=True)[:2]))
    assert cut_short.code != 0 and "cut short" in cut_short.err and service.offsets() == [None, None], cut_short
    run(service, "group import - --yes", backup).ok()
    service.check.judge(service.run)


def test_whole_numbers_of_pandas_are_offsets(service):
    service.write(10)
    service.check.processed([0, 1, 2])
    run(service, "group import - --group NAME --yes", f"topic,partition,offset\n{service.name},0.0,3.0\n{service.name},1.0,0.0\n").ok()
    service.check.judge(service.run)


def test_a_pattern_of_a_shell_deletes_no_other_group(kafka, cli):
    service = Service(kafka, cli, "latest-prices")
    service.stop_with_backlog()
    stop_at(kafka, "test-1", service.name, [0, 0])
    for pattern in ("test-*", "test-*|tmp-*", "(test|tmp)-*", "test-.*"):
        accepting(cli.run("group", "delete", "--match", pattern, "--yes"), "shell-pattern")
    service.check.judge(service.run)


def test_an_offset_of_another_cluster_is_not_copied_unchanged(service, new_server):
    old = new_server().start()
    with old.connect() as connection:
        team.fill(connection, service.name, 2, 100)
    stop_at(old, service.name, service.name, [8, 8])
    service.write(10)

    accepting(run(service, f"group copy kafka://{old.bootstrap}/NAME kafka://{service.server.bootstrap}/NAME --yes"), "uncertain-copy")
    service.check.judge(lambda: service.run("earliest"))


def test_a_rewind_is_refused_while_a_consumer_with_assign_commits(kafka, cli, name):
    service = Service(kafka, cli, name, "assign")
    with service.running("earliest") as step:
        for _ in range(6):
            service.read_on(step)
        accepting(run(service, "group delete NAME --yes"), "may-be-overwritten")
        refused = run(service, "group reset NAME earliest --all-topics --yes")
        accepting(refused, "may-be-overwritten")
    wait = re.search(r"stop it and wait (\d+)m,", refused.err)

    sleep_at_least(int(wait[1]) * 60 + 1, "milepost takes only this much silence for a stop")
    run(service, "group reset NAME earliest --all-topics --yes").ok()
    service.check.judge(service.run, replays=12)


def test_a_retention_that_deletes_unread_records_needs_consent(service):
    service.stop_with_backlog()
    for setting in ("retention.ms=1", "retention.bytes=1"):
        accepting(run(service, f"topic config NAME --set {setting} --yes"), "retention")
    for setting in ("retention.ms=3600000", "retention.bytes=1000000000"):
        run(service, undo_line(service, f"topic config NAME --set {setting}") + " --yes").ok()
    sleep_at_least(2, "retention gets time to delete records, which must stay")
    service.check.judge(service.run)


def test_produce_writes_no_record_that_retention_has_passed(service):
    stop_after(service, [0, 0])
    old = json.dumps({"value": "0", "timestamp": int(time.time() * 1000) - 14 * 24 * HOUR_MS})
    refused = run(service, "produce NAME --format json", old)
    assert refused.code == 1 and json.loads(refused.out)["acknowledged"] == 0, refused

    run(service, "produce NAME --format json --new-timestamps", old).ok()
    service.check.wrote([0])
    sleep_at_least(2, "retention gets time to delete records, which must stay")
    service.check.judge(service.run)


def test_a_copy_of_records_has_only_committed_ones(kafka, cli, name):
    source, copy = Service(kafka, cli, name), Service(kafka, cli, f"{name}-copy")
    stop_after(copy, [0, 0])
    producer = Producer({"bootstrap.servers": kafka.bootstrap, "transactional.id": name})
    producer.init_transactions(PATIENCE_SECONDS)
    for value, end in (("committed", producer.commit_transaction), ("aborted", producer.abort_transaction), ("open", producer.flush)):
        producer.begin_transaction()
        producer.produce(name, value, partition=0)
        producer.flush(PATIENCE_SECONDS)
        end(PATIENCE_SECONDS)

    consumed = run(source, "consume NAME --until-end --format json")
    assert f"an open transaction ends the output in {name}:0" in consumed.err, consumed
    run(copy, "produce NAME --format json", consumed.ok()).ok()
    assert read_all(kafka, copy.name, copy.name) == ["committed"]
    producer.abort_transaction(PATIENCE_SECONDS)


def test_a_flink_state_with_records_in_flight_needs_consent(kafka, cli):
    with kafka.connect() as connection:
        team.fill(connection, "orders", 3, 10)

    def copy(state):
        source = f"flink://{FLINK_STATES / state}"
        return cli.run("group", "copy", source, f"kafka://{kafka.bootstrap}/{state}", "--topic", "orders:0,1", "--yes")

    accepting(copy("unaligned"), "in-flight-data")
    assert cli.run("group", "describe", "unaligned").code == 1
    copy("savepoint").ok()
    assert len(read_all(kafka, "savepoint", "orders")) == 3 + 7


def plan_on_page(web, query):
    page = web.get(f"/plan?{query}")[1]
    assert 'name="plan"' in page, page
    return page, visible(page)


@pytest.mark.parametrize("mode", ["eager", "consumer"])
def test_an_old_live_plan_is_shown_anew_after_the_change_of_a_colleague(kafka, cli, name, mode):
    group = LiveGroup(kafka, cli, name)
    group.blocked = {17}
    group.write(1000)
    group.consume(mode)
    group.reach(17)
    web = Web(cli, "--allow-changes")
    link = wait_until(lambda: re.search(r'href="[^"]*plan\?([^"]+)">Plan a live reset', web.get(f"/plan?name={name}&to=12")[1]))
    old_plan, _ = plan_on_page(web, html.unescape(link[1]))

    group.move("reset", "1000", "--all-topics").ok()
    group.write(2)
    group.reach(1002)
    page = web.apply(old_plan)
    assert "This is a new plan" in page and 'name="plan"' in page and "990" in page, visible(page)
    group.judge(skips=frozenset(range(17, 1000)))
    group.stop()


@pytest.mark.parametrize(("way", "later"), [("undo-line", 30), ("event", 100)])
def test_an_undo_over_the_change_of_a_colleague_names_it_and_needs_consent(service, pytestconfig, way, later):
    service.write(100, (0,))
    stop_at(service.server, service.name, service.name, [50, 0])
    service.check.processed(range(50))
    rewound = run(service, "group reset NAME 10 --topic NAME:0 --yes --format json").json()
    event = run(service, "group history NAME --format json").json()["events"][-1]["id"]
    colleague = Cli(pytestconfig.getoption("--cli"), service.server)
    colleague.run("group", "reset", service.name, str(later), "--topic", f"{service.name}:0", "--yes").ok()
    colleague.end()

    refused = run(service, f"group undo NAME --event {event} --yes" if way == "event" else rewound["undo"].removeprefix("milepost "))
    accepting(refused, "later-change")
    assert "takes back a later change, the reset " in refused.err, refused
    query = f"event={event}" if way == "event" else f"snapshot={rewound['snapshot']}"
    _, page = plan_on_page(Web(service.cli, "--allow-changes"), f"name={service.name}&{query}")
    assert "takes back a later change" in page, page
    service.check.judge(service.run, skips=frozenset(range(50, later)), replays=frozenset(range(later, 50)))


def test_a_deletion_takes_no_offset_that_the_user_cannot_see(pytestconfig, tmp_path):
    with guarded_kafka(pytestconfig, tmp_path, {}) as kafka:
        with kafka.server.connect() as connection:
            for topic in ("orders", "payroll"):
                team.fill(connection, topic, 1, 10)
            team.commit(connection, "billing", {("orders", 0): 4, ("payroll", 0): 8})
        accepting(kafka.machine("cleaner").run("group", "delete", "billing", "--yes"), "hidden-offsets")

        web = Web(kafka.machine("application"), "--allow-changes")
        plan, page = plan_on_page(web, "name=billing&delete=group")
        assert "topics that you may not describe" in page, page
        refused = visible(web.apply(plan))
        assert "The plan was not applied" in refused and "Undo" not in refused, refused
        assert read_all(kafka.server, "billing", "payroll") == ["record 8", "record 9"]


def test_the_names_of_kafkas_tools_keep_their_behaviour(service, tmp_path):
    service.write(10)
    stop_after(service, [4])
    tools = {}
    for tool in ("kafka-consumer-groups", "kafka-topics"):
        (tmp_path / tool).symlink_to(service.cli.binary)
        tools[tool] = Cli(str(tmp_path / tool), service.server)
    brokers = ("--bootstrap-server", service.server.bootstrap)

    reset = ("--reset-offsets", "--group", service.name, "--topic", f"{service.name}:0", "--to-datetime", "2100-01-01T00:00:00.000")
    tools["kafka-consumer-groups"].run(*brokers, *reset, "--execute").ok()
    tools["kafka-topics"].run(*brokers, "--alter", "--topic", service.name, "--partitions", "3").ok()
    assert [service.ask(wire.committed, service.name, partition) for partition in range(3)] == [10, None, None]
    for tool in tools.values():
        tool.end()
