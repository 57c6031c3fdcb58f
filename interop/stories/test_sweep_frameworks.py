"""The recipes for frameworks pass the sweep as the page has them, and their known bugs and traps get the right names."""

import contextlib
import re
import sqlite3
import subprocess
from collections.abc import Callable

import pytest

from harness import recipes

# A sweep starts its JVM about twenty times, which takes long on a busy machine.
pytestmark = [pytest.mark.own_binary, pytest.mark.timeout(3600)]

Sweep = Callable[..., subprocess.CompletedProcess[str]]


@pytest.fixture
def sweep(pytestconfig: pytest.Config, tmp_path_factory: pytest.TempPathFactory) -> Sweep:
    def run(title: str, scenarios: str = "", *changes: tuple[str, str]) -> subprocess.CompletedProcess[str]:
        return recipes.install(pytestconfig, tmp_path_factory.mktemp("recipe"), title, *changes).sweep(scenarios)

    return run


def rows(ran: subprocess.CompletedProcess[str], status: str) -> set[int]:
    return {int(number) for number in re.findall(rf"^(\d+) .*?  {status}", ran.stdout, re.MULTILINE)}


@pytest.mark.parametrize("title", recipes.TITLES)
def test_a_recipe_passes(title: str, sweep: Sweep) -> None:
    ran = sweep(title)
    # The occasions for the others depend on the assignor, or on the speed of the machine.
    assert ran.returncode == 0 and rows(ran, "not found") >= {1, 2, 3, 7, 8, 10, 11, 12, 14}
    # Kafka Streams keeps partitions through a rebalance and commits in batches, so the server cannot tell what its buffer held.
    assert title == "Kafka Streams" or 13 in rows(ran, "not found")
    assert ("note unreported_topic" in ran.stdout) == (title == "Kafka Streams")
    assert "new-leader, truncated-log" in ran.stdout and not re.search("(new-leader|truncated-log) showed nothing", ran.stdout)
    assert ("truncated-log: the client checked no leader epoch" in ran.stdout) == (title in ("KafkaJS", "FastStream", "sarama"))


def test_a_spring_test_passes_without_its_embedded_broker(sweep: Sweep) -> None:
    ran = sweep("EmbeddedKafka")
    assert ran.returncode == 0 and "Tests run: 1, Failures: 0, Errors: 0, Skipped: 0" in ran.stdout


def test_faust_gets_no_assignment_that_its_leader_has_not_made(sweep: Sweep) -> None:
    ran = sweep("Faust")
    assert ran.returncode == 0 and "not judged: the consumer has an assignor of its own" in ran.stdout


@pytest.mark.parametrize(
    "title, scenario, mistake, fixed, faulty",
    [
        ("KafkaJS", "shutdown", 10, "eachBatchAutoResolve: false,", ""),
        ("Parallel consumer", "restart", 11, "core:0.3.0.1", "core:0.3.0.0"),
        ("FastStream", "failed-record", 12, "NACK_ON_ERROR", "ACK"),
        ("FastStream", "slow-record", 2, "ack_policy=AckPolicy.NACK_ON_ERROR,", ""),
        ("kafka-python", "restart", 11, "2.2.9", "2.2.7"),
        ("Platformatic", "no-fault", 1, "1.27.0", "1.22.0"),
    ],
)
def test_a_bug_is_named_and_its_fix_passes(title: str, scenario: str, mistake: int, fixed: str, faulty: str, sweep: Sweep) -> None:
    ran = sweep(title, scenario, (fixed, faulty))
    assert (ran.returncode, rows(ran, "FOUND")) == (5, {mistake})
    ran = sweep(title, scenario)
    assert ran.returncode == 0 and mistake in rows(ran, "not found")


@pytest.mark.parametrize("boot, code, found", [("3.2.4", 5, {4}), ("3.2.5", 0, set())], ids=["3.1.3", "3.1.4"])
def test_spring_kafka_sent_saved_offsets_after_newer_ones(boot: str, code: int, found: set[int], sweep: Sweep) -> None:
    cooperative = '"partition.assignment.strategy=org.apache.kafka.clients.consumer.CooperativeStickyAssignor",'
    # With a commit for each record, newer ones always come before the retry.
    each_record = ("java -cp", "java -Dspring.kafka.listener.ack-mode=record -cp")
    ran = sweep("Spring Kafka", "refused-commit", ("3.5.6", boot), each_record, ("properties = {", "properties = {" + cooperative))
    assert (ran.returncode, rows(ran, "FOUND")) == (code, found)


def test_the_sql_recipe_reads_a_log_that_was_cut_and_has_grown_while_it_was_away(pytestconfig, tmp_path) -> None:
    recipe = recipes.install(pytestconfig, tmp_path, "Offsets in the SQL transaction")
    script = f"""
        consume() ({recipe.consumer_command} & trap "kill $!" EXIT; milepost control verdict --wait 3m)
        milepost topic create orders
        seq 30 | milepost produce orders
        consume
        milepost control truncate-log orders 0 20
        seq 31 60 | milepost produce orders
        consume
    """
    subprocess.run(["milepost", "test", "--", "bash", "-ec", script], cwd=tmp_path, env=recipe.environment, check=True)
    with contextlib.closing(sqlite3.connect(tmp_path / "billing.db")) as database:
        assert [int(item) for (item,) in database.execute("SELECT item FROM bills")] == list(range(1, 61))
