"""`doctor`, the page, a webhook and the exporter have the same findings, and a skip frees a stuck consumer."""

import json
import pathlib
import re
import shlex
import time
import urllib.request

import pytest
from confluent_kafka import Consumer, Producer

from harness import answers, batches, team, wire
from harness.asked import BESIDE
from harness.cli import Cli
from harness.groups import member_at, move_from_outside, stop_at
from harness.patience import PATIENCE_SECONDS, sleep_at_least, wait_until
from harness.team import Receiver, Ui

pytestmark = pytest.mark.own_binary

FAST = ("--listen=0", "--metrics=0", "--interval=0.2", "--allow-changes")
MINUTE_MS = 60_000


@pytest.fixture
def cli(pytestconfig, own_server):
    one = Cli(pytestconfig.getoption("--cli"), own_server)
    yield one
    one.end()


@pytest.fixture
def receiver():
    with Receiver() as one:
        yield one


def notify(cli, receiver, more=""):
    path = pathlib.Path(cli.folder.name, "notify.toml")
    path.write_text(f'begin_after_seconds = 1\nend_after_seconds = 2\n[webhooks.all]\nurl = "{receiver.url}/all"\n{more}')
    return f"--notify={path}"


def serious(findings, reader_field):
    return {(one[reader_field], one["rule"], one["severity"]) for one in findings if one["severity"] != "notice"}


def heard(receiver, path):
    return serious([alert for body in receiver.bodies(path) for alert in body["alerts"]], "reader")


def open_series(ui, port):
    labels = r'(?m)^milepost_finding\{.*reader="([^"]*)",rule="([^"]*)",severity="(warning|critical)"\} 1$'
    return set(re.findall(labels, ui.request("GET /metrics", port=port)[1]))


def test_all_views_agree_on_rule_and_severity_and_a_silence_ends_the_alert(cli, own_server, receiver):
    with own_server.connect() as connection:
        for group, age_minutes in (("urgent", 50), ("soon", 40), ("payments", 10), ("calm", 10)):
            team.fill(connection, group, 1, 100, age_ms=age_minutes * MINUTE_MS, retention_ms=60 * MINUTE_MS)
            team.commit(connection, group, {(group, 0): 10})
    expected = {("urgent", "near-loss", "critical"), ("soon", "near-loss", "warning"), ("payments", "behind-limit", "warning")}
    limit = "--lag-limit=pay*=5m"
    some = f'[webhooks.some]\nurl = "{receiver.url}/some"\ngroups = ["!urg*"]\nrules = ["!behind-limit"]\n'

    assert serious(json.loads(cli.run("doctor", limit, "--format=json").out)["findings"], "group") == expected
    ui = Ui(cli, *FAST, limit, notify(cli, receiver, some))
    ui.addresses["exporter"] = cli.start("exporter", "--listen=0", "--interval=0.2", limit).line().split("listen=")[1]
    wait_until(lambda: heard(receiver, "/all") == expected and heard(receiver, "/some"))
    assert heard(receiver, "/some") == {("soon", "near-loss", "warning")}
    assert serious(json.loads(ui.request("GET /api/findings")[1])["findings"], "reader") == expected
    assert open_series(ui, "metrics") == expected
    wait_until(lambda: open_series(ui, "exporter") == expected)

    form = b"readers=pay*&rule=&duration=1h&reason=planned+work"
    request = urllib.request.Request(f"{ui.addresses['ui']}/silence", form, {"Origin": ui.addresses["ui"]})
    with urllib.request.urlopen(request, timeout=PATIENCE_SECONDS) as answer:
        assert "planned work" in answer.read().decode()
    wait_until(lambda: [alert["status"] for alert in receiver.alerts("/all", "behind-limit")] == ["begins", "acknowledged"])
    ui.end()
    ui.start()
    wait_until(lambda: ("urgent", "near-loss", "critical") in open_series(ui, "metrics"))
    assert {reader for reader, _, _ in open_series(ui, "metrics")} == {"urgent", "soon"}


def test_markers_are_no_waiting_records_and_old_records_get_a_line(cli, own_server):
    with own_server.connect() as connection:
        team.fill(connection, "orders", 3, 1, age_ms=20 * MINUTE_MS)
        producer = Producer({"bootstrap.servers": own_server.bootstrap, "transactional.id": "checkout"})
        producer.init_transactions(PATIENCE_SECONDS)
        producer.begin_transaction()
        for partition in range(3):
            producer.produce("orders", b"order", partition=partition)
        producer.commit_transaction(PATIENCE_SECONDS)
        for group, offset in (("done", 2), ("late", 0)):
            team.commit(connection, group, {("orders", partition): offset for partition in range(3)})

    wait_until(lambda: cli.run("group", "describe", "done").ok().count("only markers") == 3)
    assert cli.run("group", "describe", "late").ok().count(" behind") == 3
    assert cli.run("group", "describe", "late", "--format=csv", "--columns=status").lines() == ["STATUS", "ok", "ok", "ok"]
    ran = cli.run("doctor")
    assert "constant-lag-of-one" not in ran.out and "only markers of transactions remain for done" in ran.err, ran
    assert ran.out.startswith("late  LAGGING  ") and "2 groups: 1 lagging, 1 ok" in ran.err, ran
    assert "lag without a finding: late (" in cli.run("doctor", "-v").err


def test_doctor_says_what_it_knows_before_it_waits_and_waits_only_for_members(cli, own_server):
    with own_server.connect() as connection:
        team.fill(connection, "orders", 1, 100, age_ms=15 * MINUTE_MS)
        team.commit(connection, "parked", {("orders", 0): 10})
    stop_at(own_server, "skipper", "orders", [10])
    move_from_outside(own_server, "skipper", "orders", 100)

    parked = cli.run("doctor", "parked", "--history=0")
    assert "watching" not in parked.err and parked.out.startswith("parked  LAGGING  "), parked

    with member_at(own_server, "shipping", "orders", [10]):
        ran = cli.run("doctor", "shipping", "skipper", "--history=0")
    print(ran)
    assert re.search(r"found so far: skipped-records in skipper\n.*watching shipping \(lag 90\) for up to \d+s\n", ran.err), ran
    assert [problem.split()[:2] for problem in answers.problems(ran.out)] == [["skipper", "CRITICAL"], ["shipping", "LAGGING"]], ran
    assert ran.code == 12 and "2 groups: 1 critical, 1 lagging" in ran.err.splitlines()[-1], ran
    answers.check_is_short(ran.out, ran.err)


def write_order(server, values):
    with server.connect() as connection:
        assert wire.produce(connection, "orders", 0, batches.batch(values))[0] == wire.NO_ERROR


def run_until_poison(server, processed, count, after_commit=lambda: None):
    """One life of a consumer that commits each record, and dies at a poison record. It ends after `count` records in all."""
    settings = {"group.id": "billing", "auto.offset.reset": "earliest", "enable.auto.commit": False}
    consumer = Consumer({"bootstrap.servers": server.bootstrap, **settings, **BESIDE})
    consumer.subscribe(["orders"])
    while len(processed) < count:
        record = consumer.poll(PATIENCE_SECONDS)
        if record.value() == b"poison":
            sleep_at_least(2, "the consumer takes time to crash")
            break
        processed.append(record.offset())
        consumer.commit(record, asynchronous=False)
        sleep_at_least(1, "the consumer has a steady pace")
        after_commit()
    consumer.close()


def test_a_crash_loop_is_announced_across_a_restart_and_a_skip_passes_only_the_bad_record(cli, own_server, receiver):
    with own_server.connect() as connection:
        team.fill(connection, "orders", 1, 1)
    ui = Ui(cli, *FAST, notify(cli, receiver))
    processed = []

    # A baseline learns only from records that milepost has seen arrive.
    def write_next():
        write_order(own_server, [b"good"] if len(processed) < 20 else [b"poison", b"good", b"good"])

    for life in range(45):
        run_until_poison(own_server, processed, 22, write_next)
        if receiver.alerts("/all", "stuck"):
            break
        if life == 1:
            ui.end()
            ui.start()
        sleep_at_least(8, "a supervisor backs off before a restart")

    [alert] = receiver.alerts("/all", "stuck")
    assert "orders:0 has been stuck at offset 20" in alert["cost"] and "poison" in cli.run(*shlex.split(alert["read"])[1:]).ok()
    assert serious(json.loads(cli.run("doctor", "--format=json").out)["findings"], "group") == {("billing", "stuck", "warning")}
    assert "milepost group skip" in alert["fix"] and not alert["fix"].startswith("milepost")
    assert "stuck for" in cli.run("group", "describe", "billing").ok()
    assert "keeps rebalancing" in alert["cost"]
    assert "billing: stuck; see `milepost doctor billing" in cli.run("group", "describe", "billing").err
    assert cli.run("group", "watch", "--format=json", "--count=1").json()["groups"][0]["finding"] == "stuck"
    cli.run("group", "skip", "billing", "--topic=orders:0", "--offset=20", "--yes").ok()
    run_until_poison(own_server, processed, 22)
    assert processed == [*range(20), 21, 22]
    wait_until(lambda: [alert["status"] for alert in receiver.alerts("/all", "stuck")] == ["begins", "ends"])
    assert heard(receiver, "/all") == {("billing", "stuck", "warning")}


def test_all_views_tell_of_a_foreign_move_back_in_the_same_words(cli, own_server, receiver):
    with own_server.connect() as connection:
        team.fill(connection, "orders", 1, 500)
        for group in ("billing", "replayed"):
            team.commit(connection, group, {("orders", 0): 500})
        ui = Ui(cli, *FAST, notify(cli, receiver))
        wait_until(lambda: list(pathlib.Path(cli.folder.name).rglob("*.behaviour")))
        cli.run("group", "reset", "replayed", "earliest", "--topic=orders", "--yes").ok()
        team.commit(connection, "billing", {("orders", 0): 0})

    [alert] = wait_until(lambda: receiver.alerts("/all", "moved-back"))
    [finding] = [one for one in json.loads(cli.run("doctor", "--format=json").out)["findings"] if one["rule"] == "moved-back"]
    assert finding["group"] == "billing" and "orders:0 from 500 to 0" in finding["says"] and "to skip its 500 offsets" in finding["fix"]
    for view in (alert["cost"], ui.request("GET /api/findings")[1]):
        assert finding["says"] in view
    assert "billing: moved-back" in cli.run("group", "describe", "billing").err


def test_an_offset_that_jumped_beyond_the_end_goes_back_to_where_it_was(cli, own_server, receiver):
    with own_server.connect() as connection:
        team.fill(connection, "orders", 1, 50)
        team.commit(connection, "billing", {("orders", 0): 50})
        Ui(cli, *FAST, notify(cli, receiver))
        wait_until(lambda: list(pathlib.Path(cli.folder.name).rglob("*.behaviour")))
        team.commit(connection, "billing", {("orders", 0): 5000})

    [alert] = wait_until(lambda: receiver.alerts("/all", "beyond-log-end"))
    assert "has set it there" in alert["cost"] and "recreated" not in alert["cost"]
    assert "orders:0: 50, verified" in cli.run(*shlex.split(alert["fix"])[1:], "--yes").ok()


def test_describe_names_the_skip_of_another_tool(cli, own_server):
    with own_server.connect() as connection:
        team.fill(connection, "orders", 1, 50)
        run_until_poison(own_server, [], 2)
        assert "skipped-records" not in cli.run("group", "describe", "billing").err
        team.commit(connection, "billing", {("orders", 0): 40})
    wait_until(lambda: "skipped-records" in cli.run("doctor").out)
    assert "billing: skipped-records; see `milepost doctor billing" in cli.run("group", "describe", "billing").err


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_batches_that_exceed_the_poll_interval_are_named(pytestconfig, request, kafka_server, receiver, protocol):
    kafka = kafka_server()
    cli = Cli(pytestconfig.getoption("--cli"), kafka)
    request.addfinalizer(cli.end)
    with kafka.connect() as connection:
        team.fill(connection, "orders", 1, 1)
    Ui(cli, "--listen=0", notify(cli, receiver))
    settings = {"group.id": "billing", "group.protocol": protocol, "auto.offset.reset": "earliest", "enable.auto.commit": False}
    if protocol == "classic":
        settings |= {"max.poll.interval.ms": 10_000, "session.timeout.ms": 10_000}
    else:
        settings |= {"max.poll.interval.ms": 16_000}
    consumer = Consumer({"bootstrap.servers": kafka.bootstrap, **settings})
    request.addfinalizer(consumer.close)
    consumer.subscribe(["orders"])

    deadline = time.monotonic() + 480
    while not receiver.alerts("/all", "stuck") and time.monotonic() < deadline:
        record = consumer.poll(1)
        if record is None or record.error():
            continue
        if record.offset() < 30:
            consumer.commit(record, asynchronous=False)
            sleep_at_least(1, "the consumer has a steady pace")
            # A baseline learns only from records that milepost has seen arrive.
            write_order(kafka, [b"good", b"good"] if record.offset() == 29 else [b"good"])
        elif protocol == "classic":
            sleep_at_least(14, "the handler exceeds max.poll.interval.ms")
        else:
            # This plays a client that leaves when the interval ends. With KIP-848, this one would be away too briefly to be seen.
            sleep_at_least(14, "the handler exceeds max.poll.interval.ms")
            consumer.unsubscribe()
            assert consumer.poll(4.5) is None
            consumer.subscribe(["orders"])
    [alert] = receiver.alerts("/all", "stuck")
    assert "keeps rebalancing" in alert["cost"] and "longer than max.poll.interval.ms" in alert["fix"], alert


def test_the_list_names_a_partition_that_a_watcher_has_seen_stand(cli, own_server):
    with own_server.connect() as connection:
        for topic in ("orders", "refunds"):
            team.fill(connection, topic, 1, 5)
        team.commit(connection, "billing", {("orders", 0): 0, ("refunds", 0): 2})
    assert cli.start("consume", "orders", "--group", "billing").line() is not None

    def status():
        return cli.run("group", "list", "--lag", "--columns", "status", "--no-headers").ok().strip()

    assert status().endswith(" behind"), "one look cannot tell a standstill"
    Ui(cli, *FAST)
    wait_until(lambda: status() == "refunds:0 stands", "the list names no partition", 2)


def test_at_a_first_contact_a_group_that_falls_further_back_is_too_slow_and_one_that_catches_up_is_not(cli, own_server, request):
    writes_per_round = 8
    reads_per_round = {"slow": writes_per_round // 4, "catching-up": writes_per_round * 2}
    consumers = {}
    with own_server.connect() as connection:
        team.fill(connection, "orders", 1, 10_000, age_ms=6 * 60 * MINUTE_MS)
        for group in reads_per_round:
            team.commit(connection, group, {("orders", 0): 0})
            consumer = Consumer({"bootstrap.servers": own_server.bootstrap, "group.id": group, "enable.auto.commit": False, **BESIDE})
            request.addfinalizer(consumer.close)
            consumer.subscribe(["orders"])
            consumer.commit(consumer.poll(PATIENCE_SECONDS), asynchronous=False)
            consumers[group] = consumer

        doctors = {group: cli.start("doctor", group, "--for=8", "--format=json") for group in consumers}
        deadline = time.monotonic() + PATIENCE_SECONDS
        while any(doctor.process.poll() is None for doctor in doctors.values()):
            assert time.monotonic() < deadline, "doctor does not end"
            records = batches.batch([b"order"] * writes_per_round, timestamp=int(time.time() * 1000))
            assert wire.produce(connection, "orders", 0, records)[0] == wire.NO_ERROR
            for group, consumer in consumers.items():
                read = consumer.consume(reads_per_round[group], PATIENCE_SECONDS)
                consumer.commit(read[-1], asynchronous=False)
            sleep_at_least(0.25, "the rounds must leave processor time to doctor")

    def result(group):
        ran = doctors[group].rest()
        return ran.code, [finding["rule"] for finding in json.loads(ran.out)["findings"] if finding["severity"] != "notice"]

    assert result("slow") == (11, ["too-slow"])
    assert result("catching-up") == (0, [])
