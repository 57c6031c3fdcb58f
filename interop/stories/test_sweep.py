"""One test names each mistake in Python, and the first seven in Java, and passes every correct consumer."""

import json
import pathlib
import re
import shlex
import subprocess
import sys
from collections.abc import Callable
from typing import Any

import pytest

from harness.packages import SOURCES, run

pytestmark = pytest.mark.own_binary

FOLDER = pathlib.Path(__file__).parents[1]
BILLING = [sys.executable, "-m", "mistakes.billing"]
ROW = re.compile(r"^(\d+) .*?  (FOUND|not found|not judged)", re.MULTILINE)
STYLES = ["synchronous", "asynchronous", "automatic", "stored-offsets", "cooperative", "consumer-protocol"]
EVIDENCE = {
    1: r"its last commit is 59, the offset of that record\. That is mistake 1, commits one too low",
    2: r"committed offset 1, .* before it processed .* mistake 2",
    3: r"before it processed .* mistake 3",
    4: r"member \S+ repeated a commit that had failed with REBALANCE_IN_PROGRESS, after a newer one\. That is mistake 4",
    5: r"member \S+ committed for a partition that member milepost-rival owns .* mistake 5",
    6: r"left its group \d+ times, because it exceeded max.poll.interval.ms \(2000\)\. That is mistake 6",
    7: r"began at the end of the log.* mistake 7",
}

Sweep = Callable[..., subprocess.CompletedProcess[str]]


def finished(*command: Any) -> subprocess.CompletedProcess[str]:
    ran = subprocess.run([str(word) for word in command], cwd=FOLDER, stdout=subprocess.PIPE, text=True, check=False)
    print(ran.stdout)
    return ran


@pytest.fixture
def command(pytestconfig: pytest.Config) -> Sweep:
    return lambda *words: finished(pytestconfig.getoption("--cli"), "test", "--each-fault", *words)


@pytest.fixture
def python(command: Sweep) -> Sweep:
    return lambda name, partitions=1: command("--jobs=7", f"--set=num.partitions={partitions}", "--", *BILLING, name)


@pytest.fixture
def alone(command: Sweep) -> Sweep:
    """With the consumer as a process of its own."""
    return lambda name, *flags: command(*flags, "--consumer", shlex.join([*BILLING, name, "--alone"]), "--", *BILLING, "produce")


@pytest.fixture(scope="session")
def java(pytestconfig: pytest.Config, tmp_path_factory: pytest.TempPathFactory) -> Sweep:
    """Through the extension for JUnit, with the binary under test in it."""
    jars = pytestconfig.getoption("--java-class-path")
    if not jars:
        pytest.skip("no JDK with Maven on this machine")
    classes = tmp_path_factory.mktemp("mistakes")
    run("javac", "-proc:none", "-cp", jars, "-d", classes, *SOURCES.glob("java/*.java"), *FOLDER.glob("mistakes/*.java"))
    (classes / "milepost/program").symlink_to(pathlib.Path(pytestconfig.getoption("--cli")).resolve())
    jvm = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xshare:auto", "-cp", f"{classes}:{jars}"]
    return lambda name, partitions=1: finished(*jvm, "Billing", name, partitions)


def numbers(ran: subprocess.CompletedProcess[str], status: str) -> set[int]:
    return {int(number) for number, found in ROW.findall(ran.stdout) if found == status}


def in_both_languages(values: list[Any]) -> list[tuple[str, Any]]:
    return [(language, value) for language in ("python", "java") for value in values]


@pytest.mark.parametrize("language, mistake", in_both_languages(list(EVIDENCE)))
def test_the_sweep_names_the_mistake(language: str, mistake: int, request: pytest.FixtureRequest) -> None:
    ran = request.getfixturevalue(language)(f"faulty-{mistake}")
    # The highest finished offset also passes a record that has failed.
    assert (ran.returncode, numbers(ran, "FOUND")) == (5, {3, 12} if mistake == 3 else {mistake})
    assert re.search(EVIDENCE[mistake], ran.stdout)


@pytest.mark.parametrize("language, mistake", in_both_languages(list(EVIDENCE)))
def test_the_repair_passes(language: str, mistake: int, request: pytest.FixtureRequest) -> None:
    ran = request.getfixturevalue(language)(f"repaired-{mistake}")
    assert ran.returncode == 0 and mistake in numbers(ran, "not found")


@pytest.mark.parametrize("number", range(1, 6))
@pytest.mark.parametrize("language, style", in_both_languages(STYLES))
def test_a_correct_consumer_passes(language: str, style: str, number: int, request: pytest.FixtureRequest) -> None:
    ran = request.getfixturevalue(language)(style, partitions=1 if number % 2 else 3)
    # Whether a newer commit follows the refused one depends on the speed of the machine.
    assert ran.returncode == 0 and numbers(ran, "not found") >= {1, 2, 3, 5, 6, 7}


def test_a_consumer_that_never_commits_fails(python: Sweep) -> None:
    ran = python("never-commits")
    assert ran.returncode == 5 and "it has never committed" in ran.stdout


def test_the_sweep_ends_a_consumer_that_repeats_a_record_for_ever(alone: Sweep) -> None:
    ran = alone("circling")
    assert ran.returncode == 5 and re.search(r"last reports: 0 \(\d+ times", ran.stdout)


def test_a_consumer_of_its_own_is_killed_and_the_printed_command_repeats_a_failure(alone: Sweep) -> None:
    (only,) = json.loads(alone("synchronous", "--scenario=kill", "--format=json").stdout)["runs"]
    assert (only["scenario"], only["passed"], only["obstacle"]) == ("kill", True, None), only
    assert only["verdict"]["groups"] == [{"group": "billing", "delivered": 60, "processed": 60}]
    assert "delivered_again" in only["verdict"]["text"]

    ran = alone("faulty-2", "--scenario=kill,expired-offsets", "--jobs=2")
    repeated = finished("sh", "-c", re.findall(r"repeat: (.*)", ran.stdout)[-1])
    assert (repeated.returncode, numbers(repeated, "FOUND")) == (5, {2}) and "scenarios: expired-offsets\n" in repeated.stdout
    assert ran.stdout.count("FAIL committed_early") == 1 and "the same in kill" in ran.stdout


@pytest.mark.parametrize(
    "name, scenario, mistake, evidence",
    [
        ("impatient", "slow-record", 2, "before it processed"),
        ("faulty-8", "no-fault", 8, "committed offset 61, but the log ends at 60"),
        ("faulty-9", "rebalance", 9, "committed but never processed"),
        ("gathering", "no-fault,rebalance", 9, "committed but never processed"),
        ("faulty-10", "shutdown", 10, "committed but never processed"),
        ("faulty-11", "restart", 11, "skipped 1 record"),
        ("replaying", "restart", 11, "FAIL replayed"),
        ("faulty-12", "failed-record", 12, "never processed 1 record (offset 2)"),
    ],
)
def test_one_scenario_shows_the_mistake(name: str, scenario: str, mistake: int, evidence: str, alone: Sweep) -> None:
    ran = alone(name, f"--scenario={scenario}")
    assert (ran.returncode, numbers(ran, "FOUND")) == (5, {mistake}) and evidence in ran.stdout


@pytest.mark.parametrize(
    "name, scenario, mistake, evidence",
    [
        ("faulty-13", "second-member", 13, "committed but never processed"),
        ("remembering", "second-member", 11, "FAIL replayed"),
        ("faulty-13", "rebalance", 13, "has not consumed"),
        ("faulty-13-consumer-protocol", "rebalance", 13, "has not consumed"),
        ("counting", "gaps", 14, "counts the records"),
        ("faulty-14", "gaps", 14, "its commits stop at offset 3"),
        ("sink-clearing-of-3", "second-member", 13, "committed but never processed"),
    ],
)
def test_a_mistake_that_needs_several_partitions(name: str, scenario: str, mistake: int, evidence: str, alone: Sweep) -> None:
    ran = alone(name, f"--scenario={scenario}", "--set=num.partitions=3")
    assert (ran.returncode, numbers(ran, "FOUND")) == (5, {mistake}) and evidence in ran.stdout


def test_a_loss_beside_a_failed_record_is_found_with_its_own_advice(alone: Sweep) -> None:
    ran = alone("seeking-back-one-of-15", "--scenario=failed-record", "--set=num.partitions=3")
    assert (ran.returncode, numbers(ran, "FOUND")) == (5, {12}) and "a record of another partition failed" in ran.stdout
    assert "seek back in each partition of the poll" in ran.stdout


@pytest.mark.parametrize("number", range(1, 6))
@pytest.mark.parametrize("name, mistake", [("sink-clearing", 13), ("sink-clearing-consumer-protocol", 13), ("sink-committing", 9)])
def test_a_second_member_hits_the_buffer_of_a_sink(name: str, mistake: int, number: int, alone: Sweep) -> None:
    ran = alone(name, "--scenario=second-member", "--set=num.partitions=3")
    assert (ran.returncode, numbers(ran, "FOUND")) == (5, {mistake}), f"sweep {number}"


@pytest.mark.parametrize("name, status", [("sink-dropping", "not found"), ("sink-flushing", "not found"), ("whole-polls", "not judged")])
def test_a_second_member_judges_only_with_pending_work(name: str, status: str, alone: Sweep) -> None:
    ran = alone(name, "--scenario=second-member", "--set=num.partitions=3")
    assert ran.returncode == 0 and 13 in numbers(ran, status)


def test_a_consumer_that_takes_new_records_for_known_ones_fails_with_its_trail(alone: Sweep) -> None:
    ran = alone("skipping-known", "--scenario=truncated-log")
    assert (ran.returncode, numbers(ran, "FOUND")) == (5, set())
    assert "never processed 15 records (offsets 15-29): a new leader wrote them" in ran.stdout
    assert "skip no record for its offset alone" in ran.stdout
    assert "client: confluent-kafka-python 2." in ran.stdout
    assert re.search(r"last reports: 0-29 \S+ s\), log cut at 15 \S+ s\), 30-44", ran.stdout)


@pytest.mark.parametrize(
    "name, scenario, flags, why",
    [
        ("by-hand", "new-leader", [], "no consumer joined a group"),
        ("by-hand", "truncated-log", [], "no consumer joined a group"),
        ("by-hand-beside-member", "new-leader", [], "the consumer got no new record"),
        ("leaving", "truncated-log", ["--allow=unfinished"], "the consumer got no new record"),
        ("leaving-with-error", "truncated-log", [], "the consumer stopped before any answer"),
    ],
)
def test_an_election_that_the_consumer_never_met_is_not_judged(
    name: str, scenario: str, flags: list[str], why: str, command: Sweep
) -> None:
    ran = command(f"--scenario={scenario}", *flags, "--", *BILLING, name)
    assert ran.returncode == 0 and f"{scenario} showed nothing, so it is not judged: {why}" in ran.stdout


def test_a_log_is_not_cut_beyond_the_position_of_the_consumer(command: Sweep, pytestconfig: pytest.Config) -> None:
    cli = pytestconfig.getoption("--cli")
    script = f"{cli} topic create orders; for batch in $(seq 12); do seq 5 | {cli} produce orders; done; "
    script += shlex.join([*BILLING, "leaving-early"])
    ran = command("--scenario=truncated-log", "--allow=unfinished", "--", "sh", "-ec", script)
    assert ran.returncode == 0 and "not judged: the consumer paused before it had fetched" in ran.stdout


def test_a_client_without_epochs_gets_its_note_even_if_it_stops(command: Sweep) -> None:
    ran = command("--scenario=truncated-log", "--", *BILLING, "stopping-without-epochs")
    assert ran.returncode == 0 and "showed nothing" not in ran.stdout
    assert re.search("truncated-log: the client checked no leader epoch.*It said: .*OutOfRange", ran.stdout)


def test_a_jump_to_the_end_of_a_truncated_log_fails(alone: Sweep) -> None:
    ran = alone("seeking-to-end", "--scenario=truncated-log")
    assert ran.returncode == 5 and "never_delivered" in ran.stdout and "(offsets 15-44)" in ran.stdout


@pytest.mark.parametrize("number", range(1, 4))
def test_kafka_python_keeps_its_epoch_while_records_are_hidden(number: int, alone: Sweep) -> None:
    ran = alone("seeking-to-cut", "--scenario=truncated-log")
    assert ran.returncode == 0 and not re.search("checked no leader epoch|showed nothing", ran.stdout), f"sweep {number}"
    assert "tests only a consumer that runs and has caught up" in ran.stdout


def test_a_consumer_may_stop_with_an_error_about_the_truncation(alone: Sweep, command: Sweep) -> None:
    flag = "--scenario=truncated-log"
    for ran in (alone("refusing-known", flag), command(flag, "--", *BILLING, "refusing-known")):
        assert ran.returncode == 0 and "It said: the log was truncated at offset" in ran.stdout
    silent = command(flag, "--", "sh", "-c", shlex.join([*BILLING, "refusing-known"]) + " 2>/dev/null")
    assert silent.returncode == 5
    went_on = command(flag, "--", "sh", "-c", shlex.join([*BILLING, "synchronous"]) + "; echo the log was truncated; exit 1")
    assert went_on.returncode == 5
    banner = "echo log.truncate=true; exec " + shlex.join([*BILLING, "refusing-known", "--alone"]) + " 2>/dev/null"
    assert "It said" not in command(flag, "--consumer", banner, "--", *BILLING, "produce").stdout


def test_a_second_copy_that_cannot_run_is_not_judged(command: Sweep) -> None:
    consumer = '[ "$MILEPOST_CONSUMER_COPY" = 1 ] && exec ' + shlex.join([*BILLING, "synchronous", "--alone"])
    ran = command("--scenario=second-member", "--set=num.partitions=3", "--consumer", consumer, "--", *BILLING, "produce")
    assert ran.returncode == 0 and "not judged: the second copy ended by itself with exit status: 1" in ran.stdout


@pytest.mark.parametrize(
    "name, found, evidence",
    [
        ("failing-always", set(), "FAIL no_reports: billing: the group has reported no record"),
        ("faulty-12", {12}, "FOUND in failed-record\n"),
        ("writer-ignoring", {12}, "FOUND in refused-produce\n"),
        ("writer-reporting-at-once", {12}, "FAIL missing_output: after a refused write, the consumer's output has 0 records, but 60"),
    ],
)
def test_a_sweep_without_flags_fails_a_consumer_that_loses_records(name: str, found: set[int], evidence: str, alone: Sweep) -> None:
    ran = alone(name)
    assert (ran.returncode, numbers(ran, "FOUND")) == (5, found) and evidence in ran.stdout


@pytest.mark.parametrize(
    "name, evidence",
    [("silent", '\n    server.processed("billing", topic, partition, offset);\n'), ("faulty-12", "FOUND in failed-record\n")],
    ids=["silent", "faulty-12"],
)
def test_the_package_for_java_has_the_same_defaults(name: str, evidence: str, java: Sweep) -> None:
    ran = java(name)
    assert ran.returncode == 5 and evidence in ran.stdout


@pytest.mark.parametrize("name, writes", [("synchronous", False), ("writer-retrying", True)])
def test_only_a_writer_gets_a_refused_write(name: str, writes: bool, alone: Sweep) -> None:
    ran = alone(name, "--jobs=7")
    assert ran.returncode == 0 and 12 in numbers(ran, "not found") and ", failed-record" in ran.stdout
    assert ("refused-produce" in ran.stdout) == writes


def test_flags_that_name_the_defaults_change_nothing(alone: Sweep) -> None:
    ran = alone("writer-retrying", "--jobs=7", "--also=failed-record,refused-produce", "--forbid=no_reports")
    assert ran.returncode == 0 and ", restart, failed-record, refused-produce\n" in ran.stdout


ONE_BATCH = """
import os, sys
from confluent_kafka import Consumer
from mistakes.billing import control
settings = {"group.id": "billing", "auto.offset.reset": "earliest", "enable.auto.commit": False}
consumer = Consumer({"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"], **settings})
consumer.subscribe(["orders"])
reports = [{"group": "billing", "topic": "orders", "partition": 0, "offset": order.offset()} for order in consumer.consume(60, 180)]
try:
    control("/processed", reports)
except AssertionError:
    if sys.argv[1] == "stop":
        raise
consumer.commit(asynchronous=False)
consumer.close()
"""


@pytest.mark.parametrize("reaction, code, found", [("stop", 0, set()), ("commit", 5, {12})])
def test_a_failed_first_report_is_no_lack_of_reports(reaction: str, code: int, found: set[int], command: Sweep) -> None:
    script = f"{shlex.join([*BILLING, 'produce'])}; {shlex.join([sys.executable, '-c', ONE_BATCH, reaction])}"
    ran = command("--scenario=failed-record", "--", "sh", "-ec", script)
    assert (ran.returncode, numbers(ran, "FOUND")) == (code, found) and "no_reports" not in ran.stdout


def test_a_sweep_without_reports_fails_unless_that_is_allowed(command: Sweep, pytestconfig: pytest.Config) -> None:
    consumer = shlex.join([pytestconfig.getoption("--cli"), "consume", "orders", "--group", "billing"])
    test = ["--consumer", consumer, "--", *BILLING, "produce"]
    ran = command("--allow=no_reports", "--scenario=no-fault,slow-record,failed-record", *test)
    assert ran.returncode == 0 and ran.stdout.startswith("sweep: passed, 2 of 14 mistakes judged\nThe consumer reported no record")
    ran = command(*test)
    assert ran.returncode == 5 and "scenarios: no-fault\n" in ran.stdout and "FAIL no_reports" in ran.stdout


@pytest.mark.parametrize("name", [*STYLES, "repaired-3", "repaired-9", "repaired-11"])
def test_a_correct_process_passes_all_scenarios(name: str, alone: Sweep) -> None:
    ran = alone(name, "--jobs=6", "--set=num.partitions=3", "--also=second-member,gaps,new-leader,truncated-log")
    assert ran.returncode == 0 and numbers(ran, "not found") >= {1, 2, 3, 5, 7, 8, 9, 10, 11, 12, 13, 14}
    assert not re.search("(new-leader|truncated-log) showed nothing", ran.stdout)


def test_a_consumer_within_the_test_may_stop_at_a_failed_record(command: Sweep) -> None:
    ran = command("--scenario=failed-record", "--", *BILLING, "synchronous")
    assert ran.returncode == 0 and "not judged: the consumer stopped at the failed record" in ran.stdout


def test_the_table_says_what_the_test_lacks(command: Sweep, pytestconfig: pytest.Config) -> None:
    program = shlex.quote(pytestconfig.getoption("--cli"))
    without_keys = f"{program} topic create orders && seq 5 | {program} produce orders"
    consumer = shlex.join([*BILLING, "repaired-6", "--alone"])
    ran = command("--scenario=no-fault,slow-record", "--consumer", consumer, "--", "sh", "-c", without_keys)
    assert ran.returncode == 0
    for lack in ("several keys in a partition", "only one partition", "failed-record was not selected", "it needs --also second-member"):
        assert lack in ran.stdout


def test_the_report_has_the_output_of_a_consumer_that_hangs(command: Sweep) -> None:
    consumer = "echo waiting for a lock; " + shlex.join([*BILLING, "never-commits", "--alone"])
    ran = command("--consumer", consumer, "--", *BILLING, "produce")
    assert ran.returncode == 5 and "| waiting for a lock" in ran.stdout
    hanging_program = "echo compiling; sleep 1000"
    ran = command("--consumer", hanging_program, "--", *BILLING, "produce")
    assert "did not reach a group" in ran.stdout and "| compiling" in ran.stdout and "group id" not in ran.stdout


def test_a_server_for_tests_takes_the_topics_of_a_suite_for_three_brokers(pytestconfig: pytest.Config) -> None:
    script = """
import os
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic
address = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]}
admin = AdminClient(address)
admin.create_topics([NewTopic("orders", 2, 3, config={"min.insync.replicas": "2"})])["orders"].result()
producer, errors = Producer({**address, "acks": "all"}), []
producer.produce("orders", "an order", on_delivery=lambda error, _: errors.append(error))
assert producer.flush(180) == 0 and errors == [None], errors
"""
    ran = finished(pytestconfig.getoption("--cli"), "test", "--set=default.replication.factor=3", "--", sys.executable, "-c", script)
    assert ran.returncode == 0


def test_the_report_names_records_that_only_the_stop_has_committed(command: Sweep, pytestconfig: pytest.Config) -> None:
    script = """
import json, os, signal, sys, urllib.request
from confluent_kafka import Consumer
signal.signal(signal.SIGTERM, lambda *_: sys.exit())
settings = {"group.id": "billing", "auto.offset.reset": "earliest", "auto.commit.interval.ms": 3_600_000}
consumer = Consumer({"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"], **settings})
consumer.subscribe(["orders"])
try:
    while True:
        if order := consumer.poll(0.1):
            report = {"group": "billing", "topic": "orders", "partition": 0, "offset": order.offset()}
            urllib.request.urlopen(os.environ["MILEPOST_CONTROL"] + "/processed", json.dumps(report).encode())
            if order.offset() == 1:
                consumer.commit(order, asynchronous=False)
finally:
    consumer.close()
"""
    program = shlex.quote(pytestconfig.getoption("--cli"))
    produce = f"{program} topic create orders && seq 5 | {program} produce orders"
    ran = command("--scenario=no-fault", "--consumer", shlex.join([sys.executable, "-c", script]), "--", "sh", "-c", produce)
    assert ran.returncode == 0 and "no-fault: the last commit came only after the sweep had given up" in ran.stdout
    assert re.search(r"orders.*has not committed 3 records \(offsets 2\D+4\)", ran.stdout)


REFUSED_PRODUCE = ["--scenario=refused-produce"]


@pytest.mark.parametrize("variant", ["", "-idempotent", "-all", "-dead-letter", "-abort", "-kafka-python"])
def test_a_writer_that_commits_after_a_refused_write_fails(variant: str, alone: Sweep) -> None:
    ran = alone(f"writer-ignoring{variant}", *REFUSED_PRODUCE)
    assert (ran.returncode, numbers(ran, "FOUND")) == (5, {12}) and "FOUND in refused-produce\n" in ran.stdout
    assert "the server had refused a write of the consumer" in ran.stdout
    assert variant != "-all" or "never processed 60 records" in ran.stdout


@pytest.mark.parametrize(
    "name",
    [
        "retrying",
        "retrying-idempotent",
        "rewinding",
        "rewinding-transaction",
        "stopping",
        "stopping-kafka-python",
        "stopping-at-dead-letter",
    ],
)
def test_a_writer_may_retry_rewind_or_stop_after_a_refused_write(name: str, alone: Sweep) -> None:
    ran = alone(f"writer-{name}", *REFUSED_PRODUCE, "--set=num.partitions=3")
    assert ran.returncode == 0 and 12 in numbers(ran, "not found")
    topics = "invoices and dead-letters" if name.endswith("dead-letter") else "invoices"
    assert f"answered writes to {topics} with INVALID_RECORD" in ran.stdout


@pytest.mark.parametrize(
    "name, why",
    [
        ("writer-without-acks", "the consumer writes with acks=0"),
        ("writer-stopping", "the consumer stopped at the failed record"),
    ],
)
def test_a_writer_is_not_cleared_without_evidence(name: str, why: str, command: Sweep) -> None:
    ran = command(*REFUSED_PRODUCE, "--", *BILLING, name)
    assert ran.returncode == 0 and 12 in numbers(ran, "not judged")
    assert f"refused-produce showed nothing, so it is not judged: {why}" in ran.stdout


def test_a_writer_of_several_results_fails_if_one_is_missing(command: Sweep) -> None:
    ran = command(*REFUSED_PRODUCE, "--", *BILLING, "writer-reporting-two-at-once")
    assert (ran.returncode, numbers(ran, "FOUND")) == (5, {12})
    assert "FAIL missing_output: after a refused write, the consumer's output has 0 records, but 120" in ran.stdout


def test_a_test_that_misses_a_result_fails_the_sweep(command: Sweep, pytestconfig: pytest.Config) -> None:
    count = f"{pytestconfig.getoption('--cli')} consume invoices --from earliest --until-end | wc -l"
    script = f'{shlex.join([*BILLING, "writer-reporting-two-at-once"])}; [ "$({count})" -eq 120 ]'
    ran = command(*REFUSED_PRODUCE, "--allow=missing_output", "--", "sh", "-ec", script)
    assert ran.returncode == 5 and "MILEPOST_SCENARIO=refused-produce" in ran.stdout and "even without a fault" not in ran.stdout


FAILURES = ["--scenario=no-fault,failed-record", "--set=num.partitions=3"]


@pytest.mark.parametrize(
    "name, evidence",
    [
        ("skipping-after-3", "committed but never processed 1 record"),
        ("skipping-after-10", "committed but never processed 1 record"),
        ("dead-letters-unchecked", "the server had refused its dead letter"),
        ("dead-letters-unawaited", "the server had refused its dead letter"),
        ("dead-letters-unchecked-in-a-loop", "the server had refused its dead letter"),
    ],
)
def test_an_outage_shows_a_consumer_that_gives_a_record_up(name: str, evidence: str, alone: Sweep) -> None:
    ran = alone(name, *FAILURES)
    assert (ran.returncode, numbers(ran, "FOUND")) == (5, {12}) and evidence in ran.stdout
    assert ("MILEPOST_SCENARIO=no-fault,failed-record" in ran.stdout) == name.startswith("dead-letters")


@pytest.mark.parametrize(
    "name",
    ["retrying-for-ever", "stopping-after-3", "dead-letters-checked", "dead-letters-checked-after-3", "dead-letters-checked-in-a-loop"],
)
def test_in_an_outage_a_consumer_may_retry_stop_or_store_a_dead_letter(name: str, alone: Sweep) -> None:
    ran = alone(name, *FAILURES)
    assert ran.returncode == 0 and 12 in numbers(ran, "not found") and "refused-produce" not in ran.stdout
    assert ("answered writes to dead-letters" in ran.stdout) == name.startswith("dead-letters")


@pytest.mark.parametrize("name, why", [("skipping-slowly", "retry sooner in the test"), ("dead-letters-unchecked", "run no-fault too")])
def test_an_outage_that_shows_nothing_is_not_judged(name: str, why: str, alone: Sweep) -> None:
    ran = alone(name, "--scenario=failed-record")
    assert ran.returncode == 0 and 12 in numbers(ran, "not judged") and why in ran.stdout


def test_a_write_without_the_failed_record_is_no_dead_letter(alone: Sweep) -> None:
    ran = alone("dead-letters-without-the-order", *FAILURES)
    assert ran.returncode == 0 and 12 in numbers(ran, "not judged") and "did not visibly carry the value" in ran.stdout


@pytest.mark.parametrize("checked", ["one-topic", "last-write"])
def test_a_writer_must_check_each_write(checked: str, alone: Sweep) -> None:
    ran = alone(f"writer-checking-{checked}", *REFUSED_PRODUCE)
    assert (ran.returncode, numbers(ran, "FOUND")) == (5, {12}) and "FAIL missing_output" in ran.stdout


def test_one_dead_letter_may_stand_for_several_results(alone: Sweep) -> None:
    ran = alone("writer-of-two-topics-or-a-dead-letter", *REFUSED_PRODUCE)
    assert ran.returncode == 0 and "may be due to dead letters" in ran.stdout


def test_a_writer_of_summaries_fails_if_it_ignores_a_refused_write(alone: Sweep) -> None:
    ran = alone("summaries-ignoring", *REFUSED_PRODUCE, "--set=num.partitions=3")
    assert (ran.returncode, numbers(ran, "FOUND")) == (5, {12}) and "the consumer's output has 0 records" in ran.stdout


@pytest.mark.parametrize("reaction", ["retrying", "rewinding", "stopping"])
def test_a_writer_of_summaries_may_have_other_batches_after_a_refused_write(reaction: str, alone: Sweep) -> None:
    ran = alone(f"summaries-{reaction}", *REFUSED_PRODUCE, "--set=num.partitions=3")
    assert ran.returncode == 0 and "answered writes to summaries" in ran.stdout
    assert 12 in numbers(ran, "not judged" if "a loss or other batches" in ran.stdout else "not found")


def test_the_sweep_explains_a_producer_that_never_recovers(command: Sweep) -> None:
    ran = command(*REFUSED_PRODUCE, "--", *BILLING, "writer-stopping-kafka-python")
    assert "kafka-python's idempotent producer fails every send" in ran.stdout


def test_a_sweep_says_that_it_cannot_tell_who_writes(command: Sweep) -> None:
    ran = command("--jobs=7", "--", *BILLING, "writer-sharing-producer")
    assert ran.returncode == 0 and "refused-produce did not run: a write during the work looked like the test's" in ran.stdout


def test_a_writer_may_drop_a_result_on_purpose(alone: Sweep) -> None:
    ran = alone("writer-reporting-at-once", *REFUSED_PRODUCE, "--allow=missing_output")
    assert ran.returncode == 0 and 12 in numbers(ran, "not judged")


def test_only_a_writer_is_told_of_refused_produce_and_the_test_is_never_refused(
    alone: Sweep, command: Sweep, pytestconfig: pytest.Config
) -> None:
    ran = alone("writer-ignoring", "--scenario=no-fault")
    assert ran.returncode == 0 and "the consumer writes to Kafka, so add it to the scenarios that you have named" in ran.stdout

    # Each round has a new producer, and the later ones write while the consumer works.
    cli = pytestconfig.getoption("--cli")
    test_program = f"{cli} topic create orders; for round in 1 2 3 4; do seq 30 | {cli} produce orders; sleep 1; done"
    test = with_script("synchronous", test_program)
    ran = command(*REFUSED_PRODUCE, *test)
    assert ran.returncode == 0 and "not judged: the server saw no write of the consumer" in ran.stdout
    ran = command("--scenario=no-fault", *test)
    assert ran.returncode == 0 and "refused-produce" not in ran.stdout


def with_script(name: str, script: str) -> list[str]:
    return ["--consumer", shlex.join([*BILLING, name, "--alone"]), "--", "sh", "-ec", script]


@pytest.mark.parametrize("scenario", ["refused-produce", "failed-record"])
def test_a_record_is_reported_once_it_is_in_a_retry_topic(scenario: str, command: Sweep, pytestconfig: pytest.Config) -> None:
    cli = pytestconfig.getoption("--cli")
    script = f"{cli} topic create orders-retry; {cli} topic create orders; seq 30 | {cli} produce orders"
    ran = command(f"--scenario=no-fault,{scenario}", *with_script("writer-with-retry-topic", script))
    assert ran.returncode == 0 and 12 in numbers(ran, "not found")


@pytest.mark.parametrize(
    "name, why",
    [
        ("reader-by-pattern", "the server saw no write of the consumer"),
        ("writer-retrying", "the test failed after the refused write, which may have been the test's own"),
    ],
)
def test_a_late_write_of_the_test_fails_no_consumer(name: str, why: str, command: Sweep, pytestconfig: pytest.Config) -> None:
    cli = pytestconfig.getoption("--cli")
    test_program = f"""{cli} topic create orders; seq 100 | {cli} produce orders
        until {cli} control verdict 2>&1 | grep -q 'delivered, .* processed'; do sleep 0.2; done
        {cli} topic create orders-late; echo late | {cli} produce orders-late"""
    ran = command("--scenario=refused-produce", "--allow=unreported_topic", *with_script(name, test_program))
    assert ran.returncode == 0 and f"not judged: {why}" in ran.stdout


def test_an_exactly_once_consumer_passes_forced_repeats_and_a_refused_write_judges_it(alone: Sweep) -> None:
    scenarios = "--scenario=expired-offsets,truncated-log,failed-record,refused-produce"
    ran = alone("writer-rewinding-transaction", scenarios, "--forbid=processed_twice")
    assert ran.returncode == 0 and numbers(ran, "not found") >= {7, 12}


@pytest.mark.parametrize("name, has_note", [("forgetting-refusal", True), ("repeating-refusal", False)])
def test_the_report_names_a_refused_commit_that_nothing_made_up_for(name: str, has_note: bool, alone: Sweep) -> None:
    ran = alone(name, "--scenario=refused-commit", "--set=num.partitions=3")
    note = r"refused-commit: no commit made up for .*\n.*has not committed \d+ records .* refused their commit with REBALANCE_IN_PROGRESS"
    assert (ran.returncode, re.search(note, ran.stdout) is not None) == (0, has_note)


@pytest.mark.parametrize(
    "name, partitions, evidence",
    [
        ("timer-too-low", 1, "its last commit is 59, the offset of that record; check that a commit follows the last record"),
        ("last-of-batch", 3, "it committed only other partitions; commit each partition of a batch"),
    ],
)
def test_a_failure_without_a_fault_comes_first_and_has_its_cause(name: str, partitions: int, evidence: str, alone: Sweep) -> None:
    flags = ["--scenario=no-fault", f"--set=num.partitions={partitions}"]
    ran = alone(name, *flags)
    assert (ran.returncode, numbers(ran, "FOUND")) == (5, set()) and evidence in ran.stdout
    assert ran.stdout.startswith("sweep: FAILED, even without a fault\nscenarios: no-fault\n\nno-fault failed:\n")
    assert "not judged" not in ran.stdout
    assert alone(f"{name}-repaired", *flags).returncode == 0
