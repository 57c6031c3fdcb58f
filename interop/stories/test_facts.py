"""A milepost without any state is asked about incidents on a real Kafka, and its first cause is the right one."""

import contextlib
import html
import json
import pathlib
import re
import signal
import time
from collections.abc import Iterator
from typing import Any

import pytest
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

from harness import answers, batches, team, wire, wire_admin
from harness.application import GuardedKafka
from harness.beside import Brokers
from harness.cli import Cli, unwrapped
from harness.incidents import Crash, Retry, Stage
from harness.patience import PATIENCE_SECONDS, sleep_at_least, wait_until
from harness.team import Receiver, Ui

pytestmark = pytest.mark.own_binary

MINUTE_MS = 60_000
RANGE_TOPICS = [f"app-region-{number}" for number in range(4)]
SKIP = "group skip"


class Incidents:
    """All incidents share one broker, because each takes minutes to show."""

    def __init__(self, brokers: Brokers, binary: str) -> None:
        self.binary = binary
        settings = {"log.retention.check.interval.ms": "1000", "log.initial.task.delay.ms": "0", "auto.create.topics.enable": "false"}
        self.kafka = GuardedKafka(brokers, binary, settings)
        self.server = self.kafka.server
        self.stage = Stage(self.server.bootstrap)
        self.admin = Cli(binary, self.server)

    def fresh(self) -> Cli:
        """An administrator's machine that has never seen the cluster."""
        self.kafka.machines.append(Cli(self.binary, self.server))
        return self.kafka.machines[-1]

    def start(self) -> None:
        stage = self.stage
        with self.server.connect() as connection:
            for topic in (*RANGE_TOPICS, "app-slow", "locked", "doomed", "app-sink", "app-batches", "app-crashes"):
                stage.add_load(connection, topic, [5])
            for topic in ("app-static", "app-invoices", "app-keys"):
                stage.add_load(connection, topic, [2, 2, 2])
            wire.create_topic(connection, "app-cdc", 1)
            for minutes in range(20, 9, -1):
                records = batches.batch([b"row"] * 60, timestamp=int(time.time() * 1000) - minutes * MINUTE_MS)
                assert wire.produce(connection, "app-cdc", 0, records)[0] == wire.NO_ERROR
        self.admin.run("acl", "create", "--allow=application", "--operation=Read", "--topic=locked", "--yes").ok()
        self.admin.run("acl", "create", "--allow=shop", "--operation=Write", "--topic=locked", "--yes").ok()
        stage.spawn(stage.produce)
        self.start_members()

    def start_members(self) -> None:
        stage = self.stage

        def takes(seconds: float) -> Any:
            return lambda _: sleep_at_least(seconds, "the handler is slow", unless=stage.ended)

        def fail(error: type[Exception]) -> Any:
            def handle(_: Any) -> None:
                raise error

            return handle

        def overrun(_: Any) -> None:
            sleep_at_least(13, "the handler exceeds max.poll.interval.ms", unless=stage.ended)

        for number in range(3):
            stage.member("app-range", RANGE_TOPICS, takes(0.25), {"partition.assignment.strategy": "range"})
            static = {"group.instance.id": f"pod-{number}", "session.timeout.ms": 1_800_000, "max.poll.interval.ms": 1_800_000}
            stage.member("app-static", ["app-static"], settings=static, ends_in_trouble=number == 1)
            stage.member("app-hot", ["app-keys"], takes(0.2))
        stage.member("app-slow", ["app-slow"], takes(1))
        login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN"}
        login |= {"sasl.username": "application", "sasl.password": "secret"}
        stage.member("app-locked", ["locked"], settings={"bootstrap.servers": self.kafka.address, **login})
        stage.member("app-poisoned", ["app-invoices"], fail(Retry))
        stage.member("app-healthy", ["app-invoices"])
        stage.member("app-batches", ["app-batches"], overrun, {"max.poll.interval.ms": 10_000, "session.timeout.ms": 10_000})
        stage.member("app-crashes", ["app-crashes"], fail(Crash))
        stage.member("app-doomed", ["doomed"])
        stage.member("app-cdc", ["app-cdc"])
        stage.member("connect-warehouse", ["app-sink"], fail(Retry), {"client.id": "connector-consumer-warehouse-0"})

    def begin_trouble(self) -> None:
        def have_all_committed() -> bool:
            groups = json.loads(self.admin.run("group", "describe", "--all", "--format=json").out)["groups"]
            offsets = [partition["offset"] or 0 for group in groups for partition in group["partitions"]]
            return len(groups) == 12 and min(offsets) >= 60

        wait_until(have_all_committed, "the groups do not run", 2)
        self.stage.trouble.set()
        self.stage.loads["app-keys"].rates = [2, 30, 2]
        del self.stage.loads["doomed"]
        self.admin.run("acl", "delete", "--allow=application", "--operation=Read", "--topic=locked", "--yes").ok()
        with self.server.connect() as connection:
            assert wire_admin.delete_topic(connection, "doomed") == wire.NO_ERROR

    def doctor(self, group: str, cli: Cli | None = None, holds: str = "") -> dict[str, Any]:
        """The statement about a group, once it has one with the text `holds`."""

        def stated() -> Any:
            ran = (cli or self.fresh()).run("doctor", group, "--format=json")
            statements = json.loads(ran.out)["statements"]
            print(group, json.dumps(statements, indent=1))
            return statements[0] if statements and holds in json.dumps(statements) else None

        statement = dict(wait_until(stated, f"doctor does not state {holds!r} about {group}", 10))
        answer = (cli or self.fresh()).run("doctor", group)
        print(answer.out)
        answers.check_is_short(answer.out, answer.err)
        return statement


@pytest.fixture
def incidents(pytestconfig: pytest.Config, tmp_path: pathlib.Path) -> Iterator[Incidents]:
    with contextlib.ExitStack() as stack:
        brokers = Brokers(pytestconfig, tmp_path)
        stack.callback(brokers.end)
        staged = Incidents(brokers, pytestconfig.getoption("--cli"))
        for end in (staged.admin.end, staged.kafka.end_machines, staged.stage.end):
            stack.callback(end)
        staged.start()
        staged.begin_trouble()
        yield staged


def facts(statement: dict[str, Any]) -> str:
    return "\n".join(statement["facts"])


def a_silent_topic_is_only_a_fact(incidents):
    assert "check the producers" in incidents.doctor("app-cdc")["causes"][0]
    ran = incidents.fresh().run("doctor", "app-cdc", "-v")
    assert re.search(r"app-cdc has no record that is dated after \d\d:\d\d UTC", ran.ok()), ran


def a_deleted_topic_is_a_warning(incidents):
    assert incidents.doctor("app-doomed")["headline"] == "the topic doomed was deleted"
    for arguments in (["app-doomed"], []):
        found = json.loads(incidents.fresh().run("doctor", *arguments, "--format=json").out)["findings"]
        assert [(one["group"], one["severity"]) for one in found if one["rule"] == "topic-deleted"] == [("app-doomed", "warning")]


def a_group_that_has_ended_without_its_topic_is_a_warning_although_the_topic_is_back(incidents):
    with incidents.server.connect() as connection:
        team.fill(connection, "words", 1, 5)
        consumer = incidents.admin.start("consume", "words", "--group=counter", "--from=earliest")
        wait_until(lambda: wire.committed(connection, "counter", "words") == 5, pause_seconds=1)
        consumer.process.send_signal(signal.SIGSTOP)
        assert wire_admin.delete_topic(connection, "words") == wire.NO_ERROR
        wait_until(lambda: wire_admin.partition_count(connection, "words")[0] != wire.NO_ERROR)
        team.fill(connection, "words", 1, 2)
    assert "the topic has been created again" in facts(incidents.doctor("counter"))
    assert incidents.fresh().run("doctor", "counter").code == 11


def one_record_can_stop_all_partitions_and_the_skip_comes_last(incidents):
    statement = incidents.doctor("app-poisoned", holds="app-invoices:0,1,2")
    assert "one record in any of these partitions" in statement["causes"][0] and "--topic app-invoices:0,1,2" in statement["causes"][0]
    assert [SKIP in cause for cause in statement["causes"]][-2:] == [False, True]
    assert "1 other group is past this record" in facts(statement)
    assert not statement["unchecked"] and "lists no quota" in " ".join(statement["checked"])

    assert json.loads(incidents.fresh().run("doctor", "app-healthy", "--format=json").out)["statements"] == []


def a_missing_acl_gets_no_skip(incidents):
    statement = incidents.doctor("app-locked")
    assert "ACLs allow Read on the topic locked for nobody" in facts(statement)
    assert "lack a permission" in statement["causes"][0] and SKIP not in " ".join(statement["causes"])


def a_static_member_that_has_ended_is_named_with_its_removal(incidents):
    statement = incidents.doctor("app-static")
    assert "static, with group.instance.id pod-1" in facts(statement)
    assert "`milepost group remove-members app-static pod-1`" in statement["causes"][0]


def a_connector_is_named(incidents):
    assert "/connectors/warehouse/status" in incidents.doctor("connect-warehouse")["causes"][0]


def the_groups_own_poll_interval_tells_slow_batches_from_crashes(incidents):
    crashes = incidents.doctor("app-crashes", holds="keeps rebalancing")["causes"]
    assert "crashes after each start" in crashes[0] and "max.poll" not in " ".join(crashes)
    batches = incidents.doctor("app-batches", holds="keeps rebalancing")
    assert "session and rebalance timeouts are 10s" in facts(batches) and "lower max.poll.records" in batches["causes"][0]


def idle_members_and_the_assignor_are_named(incidents):
    statement = incidents.doctor("app-range")
    assert "2 of 3 members are idle, while the busiest has 4 partitions, and the assignor is range" in facts(statement)
    assert "partition.assignment.strategy" in statement["causes"][0]


def a_hot_partition_needs_no_more_consumers(incidents):
    statement = incidents.doctor("app-hot")
    assert "app-keys:1 gets" in statement["headline"] and "hot key" in statement["causes"][0]


def rates_need_no_watcher_and_change_no_exit_code(incidents):
    assert "too slow" in incidents.doctor("app-slow")["causes"][0]
    rates = r"app-slow gets (4\.[5-9]|5|5\.[1-5]) records a second, and the consumer group reads (0\.9\d?|1|1\.\d)\b"
    wait_until(lambda: re.search(rates, unwrapped(incidents.fresh().run("doctor", "app-slow", "-v").out)), pause_seconds=10)
    ran = incidents.fresh().run("doctor", "app-slow", "-v", "--ignore=too-slow")
    assert re.search(rates, unwrapped(ran.ok())) and "watched" not in ran.out, ran


def a_consumers_permissions_give_a_measurement_and_say_what_is_missing(incidents):
    machine = incidents.kafka.machine()
    statement = incidents.doctor("app-slow", machine)
    counts = re.search(r"in the (\d+)s that milepost watched app-slow, its end offsets advanced by (\d+), .* by (\d+)", facts(statement))
    seconds, written, committed = map(int, counts.groups())
    assert 4 * seconds <= written <= 6 * (seconds + 1) and seconds / 2 <= committed <= 2 * seconds
    assert "a quota looks the same" in statement["causes"][0]
    unchecked = {what.split(":")[0] for what in statement["unchecked"]}
    assert unchecked == {"past commits and members", "ACLs", "quotas", "the settings of app-slow"}

    assert "as long as milepost has watched it" in facts(incidents.doctor("app-poisoned", machine))
    described = machine.run("group", "describe", "app-slow")
    assert "; state: Stable, 1 member" in described.out and "causes" not in described.err, described


def the_web_ui_states_the_facts_and_draws_the_past_at_once(incidents):
    incidents.doctor("app-slow")
    started_ms = time.time() * 1000
    ui = Ui(incidents.fresh(), "--listen=0")

    def page(route: str, holds: str) -> str:
        return str(wait_until(lambda: re.search(holds, text := html.unescape(ui.request(f"GET {route}")[1])) and text, holds, 1))

    slow = page("/reader?name=app-slow", r"[Tt]he group reads [\d.]+ records a second, and [\d.]+ arrive \(\w+ average\)")
    assert "Causes that fit" in slow
    times, written = (re.findall(f'data-{name}="([^"]*)"', slow)[0].split(",") for name in ("times", "written"))
    earlier = [float(rate) for time_ms, rate in zip(times, written, strict=True) if rate and int(time_ms) < started_ms]
    assert len(earlier) > 20 and 4 < sorted(earlier)[len(earlier) // 2] < 6, earlier

    page("/", r"reads [\d.]+ of [\d.]+ a second")
    page("/", r"app-static:\d stands")


def a_lowered_retention_is_one_alert_whose_fix_restores_it(incidents):
    cli = incidents.fresh()
    with incidents.server.connect() as connection, Receiver() as receiver:
        team.fill(connection, "telemetry", 1, 50, age_ms=3 * MINUTE_MS, retention_ms=7 * 24 * 60 * MINUTE_MS)
        team.commit(connection, "archive", {("telemetry", 0): 10})
        notify = pathlib.Path(cli.folder.name, "notify.toml")
        notify.write_text(f'begin_after_seconds = 1\n[webhooks.all]\nurl = "{receiver.url}/all"\ngroups = ["archive"]\n')
        ui = Ui(cli, "--listen=0", "--record", f"--notify={notify}")
        wait_until(lambda: "archive" in ui.request("GET /api/list")[1], pause_seconds=1)
        assert wire_admin.change_topic(connection, "telemetry", ("retention.ms", 0, "60000")) == wire.NO_ERROR

        [alert] = wait_until(lambda: receiver.alerts("/all", "below-log-start"), pause_seconds=1)
        assert "retention.ms of telemetry went from 7d to 1m at about" in alert["cost"], alert
        assert alert["fix"].startswith("milepost topic config telemetry --set retention.ms=604800000"), alert

    statement = incidents.doctor("archive")
    assert "retention.ms of telemetry is 1m" in facts(statement) and "raise it first" in statement["causes"][0]


def test_each_incident_gets_its_own_first_cause(incidents):
    a_silent_topic_is_only_a_fact(incidents)
    a_deleted_topic_is_a_warning(incidents)
    a_group_that_has_ended_without_its_topic_is_a_warning_although_the_topic_is_back(incidents)
    one_record_can_stop_all_partitions_and_the_skip_comes_last(incidents)
    a_missing_acl_gets_no_skip(incidents)
    a_static_member_that_has_ended_is_named_with_its_removal(incidents)
    a_connector_is_named(incidents)
    the_groups_own_poll_interval_tells_slow_batches_from_crashes(incidents)
    idle_members_and_the_assignor_are_named(incidents)
    a_hot_partition_needs_no_more_consumers(incidents)
    rates_need_no_watcher_and_change_no_exit_code(incidents)
    a_consumers_permissions_give_a_measurement_and_say_what_is_missing(incidents)
    the_web_ui_states_the_facts_and_draws_the_past_at_once(incidents)
    a_lowered_retention_is_one_alert_whose_fix_restores_it(incidents)


def test_incidents_that_look_like_others_are_told_apart(pytestconfig, request, tmp_path):
    brokers = Brokers(pytestconfig, tmp_path)
    request.addfinalizer(brokers.end)
    staged = Incidents(brokers, pytestconfig.getoption("--cli"))
    stage = staged.stage
    for end in (staged.admin.end, staged.kafka.end_machines, stage.end):
        request.addfinalizer(end)
    with staged.server.connect() as connection:
        for topic, rates in (("ledger", [2]), ("stock", [5]), ("positions", [2, 2]), ("baskets", [2, 2])):
            stage.add_load(connection, topic, rates)
        wire.create_topic(connection, "totals-store-changelog", 1)
    stage.spawn(stage.produce)
    stage.member("export", ["ledger"])

    def consumer(group, **settings):
        common = {"bootstrap.servers": stage.bootstrap, "group.id": group, "auto.offset.reset": "earliest", "log_level": 0}
        return Consumer(common | settings)

    def read_by_hand():
        with contextlib.closing(consumer("eta")) as reader:
            reader.assign([TopicPartition("positions", 0)])
            while not stage.ended.is_set():
                reader.poll(0.2)

    def fence_each_other():
        replicas = []
        while not stage.ended.is_set():
            replicas.append(consumer("sync", **{"group.instance.id": "pod", "enable.auto.commit": False}))
            replicas[-1].subscribe(["stock"])
            if (record := replicas[-1].poll(10)) and not record.error():
                replicas[-1].commit(record, asynchronous=False)
            sleep_at_least(8, "each replica lives until the next one fences it", unless=stage.ended)
        for replica in replicas:
            with contextlib.suppress(KafkaException):
                replica.close()

    stage.spawn(read_by_hand)
    stage.spawn(fence_each_other)
    with staged.server.connect() as connection:
        wait_until(lambda: "export" in staged.admin.run("group", "list").out, pause_seconds=1)
        wait_until(lambda: (wire.committed(connection, "export", "ledger") or 0) >= 10, pause_seconds=1)
        # Kafka Streams keeps its stream time in the metadata of a commit.
        assert wire.commit(connection, "totals", {("baskets", 0): (1, "AgAAAaLgQmQu")}) == {("baskets", 0): wire.NO_ERROR}
    writer = Producer({"bootstrap.servers": stage.bootstrap, "transactional.id": "backfill", "transaction.timeout.ms": 900_000})
    writer.init_transactions(PATIENCE_SECONDS)
    writer.begin_transaction()
    writer.produce("ledger", b"entry")
    writer.flush(PATIENCE_SECONDS)

    assert staged.doctor("export")["headline"] == "an open transaction blocks ledger:0"
    statement = staged.doctor("eta")
    assert "in positions:1, where the group has no committed offset" in facts(statement) and "assign these too" in statement["causes"][0]
    statement = staged.doctor("sync", holds="static members keep being replaced")
    assert "group.instance.id pod" in facts(statement) and "two processes use the same" in statement["causes"][0]
    assert "rebalanc" not in json.dumps(statement)
    statement = staged.doctor("totals")
    assert "baskets has 2 partitions, but totals-store-changelog has 1" in facts(statement)
    assert "kafka-streams-application-reset" in statement["causes"][0]

    ui = Ui(staged.fresh(), "--listen=0")
    for group, holds in (("export", "n open transaction blocks ledger:0"), ("eta", "if nothing commits until")):
        page = wait_until(lambda group=group, holds=holds: holds in (text := ui.request(f"GET /reader?name={group}")[1]) and text, holds, 1)
    assert "No members." in page and "at the present rates" not in page


def test_a_broker_that_is_down_is_named(pytestconfig, request, tmp_path):
    brokers = Brokers(pytestconfig, tmp_path)
    request.addfinalizer(brokers.end)
    first = brokers.start()
    cli = Cli(pytestconfig.getoption("--cli"), first)
    request.addfinalizer(cli.end)
    with first.connect() as connection:
        wire.find_coordinator(connection, "billing")
        second = brokers.start()
        wait_until(lambda: cli.run("topic", "create", "both", "--replicas=2").code == 0, pause_seconds=1)
        cli.run("topic", "create", "orders", "--partitions=2").ok()
        team.commit(connection, "billing", {("orders", 0): 0, ("orders", 1): 0})
    second.stop()

    [statement] = wait_until(lambda: json.loads(cli.run("doctor", "billing", "--format=json").out)["statements"], pause_seconds=2)
    assert "is offline: its only replica is on broker 2, which is down" in facts(statement)
    assert "start it" in statement["causes"][0] and SKIP not in " ".join(statement["causes"])
