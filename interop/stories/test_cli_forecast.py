"""Our command line looks ahead on any cluster: lag in time, and what a group will read."""

import time

import pytest

from harness import batches, wire
from harness.cli import Cli
from harness.patience import wait_until
from harness.tools import Shell

HOUR_MS = 3_600_000
WEEK_MS = 7 * 24 * HOUR_MS


@pytest.fixture
def topic(shell: Shell, name: str) -> str:
    """A topic with ten records of 1,000 bytes, two hours apart; the last one is two hours old."""
    shell.create(name, 1)
    now = int(time.time() * 1000)
    with shell.server.connect() as connection:
        for hours in range(20, 0, -2):
            batch = batches.batch([b"x" * 1000], timestamp=now - hours * HOUR_MS)
            assert wire.produce(connection, name, 0, batch)[0] == wire.NO_ERROR
    return name


def test_the_forecast_follows_a_group_from_before_its_start_until_after_its_deletion(cli: Cli, topic: str) -> None:
    def forecast(*words: str) -> tuple[int, str]:
        found = cli.run("group", "forecast", topic, *words, "--format", "json").json()
        [one] = found["partitions"]
        assert 1000 < found["bytes"] / found["records"] < 1100
        assert (found["pace"], found["reading_ms"], found["produced_per_second"]) == (None, None, 0)
        assert abs(WEEK_MS - 2 * found["records"] * HOUR_MS - one["loss_if_stopped"]["after_ms"]) < HOUR_MS
        return found["records"], one["origin"]

    assert forecast("--topic", topic) == (10, "earliest")
    plan = cli.run("group", "create", topic, "4", "--topic", topic, "--dry-run").ok()
    assert "forecast: reads 6 records (about 6.4 kB)\n" in plan
    cli.run("group", "create", topic, "4", "--topic", topic, "--yes").ok()
    assert forecast() == (6, "committed")
    assert forecast("@-5h") == (2, "target")

    [listed] = cli.run("group", "list", "--lag", "--match", f"^{topic}$", "--format", "json").json()["groups"]
    assert listed["totals"]["time_lag_ms"] // HOUR_MS == 12
    assert "TIME-LAG" in cli.run("group", "describe", topic).ok()

    cli.run("group", "delete", topic, "--yes").ok()
    wait_until(lambda: cli.run("group", "forecast", topic).code == 0)
    assert forecast() == (6, "history")
    assert "latest skips 6 records, and earliest reads 4 again" in cli.run("group", "forecast", topic).ok()


def test_a_group_has_its_own_retention_or_the_command_says_that_the_cluster_lacks_it(cli: Cli, shell: Shell, name: str) -> None:
    of_group = ["--entity-type", "groups", "--entity-name", name]
    configs = "kafka-configs"
    if "offsets.retention.minutes" not in shell(configs, "--describe", "--all", *of_group).out:
        refused = cli.run("group", "retention", name, "never")
        assert refused.code == 1 and "this cluster has no retention for single groups" in refused.err
        return
    shell(configs, "--alter", "--add-config", "offsets.retention.minutes=-1", *of_group)
    assert cli.run("group", "retention", name, "--format", "json").json()["retention_minutes"] == -1
