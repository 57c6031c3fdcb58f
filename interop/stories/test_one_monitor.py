"""Every view gives the same time until a loss: the one that follows from the age of the next record and the retention of its topic."""

import json
import re
import time
import urllib.error
import urllib.request
from collections.abc import Iterator
from typing import Any

import pytest
from confluent_kafka import Producer, TopicPartition
from confluent_kafka.admin import AdminClient

from harness import batches, wire
from harness.asked import BESIDE
from harness.cli import Cli
from harness.groups import stop_at
from harness.patience import PATIENCE_SECONDS, wait_until
from harness.server import Server
from harness.web import Web

pytestmark = pytest.mark.own_binary

HOUR_MS = 3_600_000


@pytest.fixture
def own(pytestconfig: pytest.Config, own_server: Server) -> Iterator[Cli]:
    cli = Cli(pytestconfig.getoption("--cli"), own_server)
    yield cli
    cli.end()


def topic(cli: Cli, name: str, partitions: int = 1, *settings: str) -> None:
    """It keeps records for two hours."""
    flags = [word for setting in (f"retention.ms={2 * HOUR_MS}", *settings) for word in ("--config", setting)]
    cli.run("topic", "create", name, "--partitions", str(partitions), *flags).ok()


def behind(cli: Cli, server: Server, name: str, partitions: int = 1, *settings: str) -> int:
    """Stops a group before records that are an hour old. Returns when they may be deleted."""
    topic(cli, name, partitions, *settings)
    written_ms = int(time.time() * 1000) - HOUR_MS
    with server.connect() as connection:
        for partition in range(partitions):
            assert wire.produce(connection, name, partition, batches.batch([b"x"] * 3, timestamp=written_ms))[0] == wire.NO_ERROR
    stop_at(server, name, name, [1] * partitions)
    return written_ms + 2 * HOUR_MS


def document(cli: Cli, *words: str) -> Any:
    return json.loads(cli.run(*words, "--format", "json").out)


def exported_ms(cli: Cli, *addresses: str) -> float:
    url = f"http://{cli.start('exporter', *addresses, '--listen', '0', '--interval', '0.5').line().rpartition('=')[2]}/metrics"

    def series() -> list[str]:
        try:
            with urllib.request.urlopen(url, timeout=PATIENCE_SECONDS) as answer:
                return re.findall(r"(?m)^milepost_reader_loss_seconds\{.*\} (\S+)$", answer.read().decode())
        except urllib.error.HTTPError:
            # The first poll has not ended.
            return []

    [seconds] = wait_until(series, "the exporter shows no loss")
    return float(seconds) * 1000


def test_all_views_agree(own: Cli, own_server: Server) -> None:
    loss_ms, cluster = behind(own, own_server, "g"), f"kafka://{own_server.bootstrap}"
    most_ms = loss_ms - time.time() * 1000
    forecast, web = document(own, "group", "forecast", "g"), Web(own)
    statuses = [
        document(own, "group", "watch", "g", "--count", "1")["groups"][0]["status"],
        document(own, "group", "watch", cluster, "--count", "1")["readers"][0]["status"],
        document(own, "doctor")["readers"][0]["status"],
        document(own, "doctor", cluster)["readers"][0]["status"],
        forecast["status"],
    ]
    assert {(one["lag"], one["loss"]) for one in statuses} == {(2, "after")}
    [line] = wait_until(lambda: json.loads(web.get("/api/list")[1])["readers"], "the page shows no group")
    times = [one["loss_ms"] for one in statuses] + [exported_ms(own), exported_ms(own, f"{cluster}/g")]
    times += [line["loss"]["time_ms"] - line["read_ms"], forecast["partitions"][0]["loss_if_stopped"]["after_ms"]]
    assert all(loss_ms - time.time() * 1000 - 1000 <= ms <= most_ms + 1000 for ms in times), times
    assert not near_losses(own), "half of the retention is left"


def test_what_is_not_known_is_a_bound_or_has_a_reason(own: Cli, own_server: Server) -> None:
    behind(own, own_server, "sized", 1, "retention.bytes=1000000000")
    behind(own, own_server, "wide", 101)
    found = document(own, "doctor", "sized")
    status = found["readers"][0]["status"]
    assert (status["loss"], found["unknown_losses"]) == ("within", 1)
    assert {"field": "loss", "reason": "no-rates"} in status["unknown"]
    assert document(own, "doctor", "wide")["readers"][0]["status"]["loss"] == "after"
    topic(own, "table", 1, "cleanup.policy=compact")
    with own_server.connect() as connection:
        wire.produce(connection, "table", 0, batches.batch([b"x"] * 3, keys=[b"k"] * 3))
    stop_at(own_server, "table", "table", [1])
    status = document(own, "doctor", "table")["readers"][0]["status"]
    assert status["is_lag_bound"] and {"field": "loss", "reason": "tombstones"} in status["unknown"]
    assert document(own, "group", "watch", "absent", "--count", "1")["groups"][0]["status"]["loss"] == "unknown"


def test_neither_a_reset_nor_the_loss_itself_ends_the_warning(own: Cli, own_server: Server) -> None:
    behind(own, own_server, "g")
    watch = own.start("group", "watch", "g", "--interval", "0.2", "--format", "json")

    def status() -> Any:
        return json.loads(watch.line())["groups"][0]["status"]

    assert status()["lag"] == 2
    own.run("group", "reset", "g", "2", "--all-topics", "--yes").ok()
    assert next(one for one in iter(status, None) if one["lag"] == 1)["loss"] == "after"
    # A single deleted offset may be the marker of a transaction.
    with own_server.connect() as connection:
        assert wire.produce(connection, "g", 0, batches.batch([b"x"]))[0] == wire.NO_ERROR
    admin = AdminClient({"bootstrap.servers": own_server.bootstrap, **BESIDE})
    for deleted in admin.delete_records([TopicPartition("g", 0, 4)]).values():
        deleted.result(PATIENCE_SECONDS)
    assert next(one for one in iter(status, None) if one["has_lost"])["loss_ms"] == 0
    assert exported_ms(own) == 0


def test_the_marker_of_a_transaction_is_no_record_to_lose(own: Cli, own_server: Server) -> None:
    topic(own, "t")
    producer = Producer({"bootstrap.servers": own_server.bootstrap, "transactional.id": "writer", **BESIDE})
    producer.init_transactions(PATIENCE_SECONDS)
    producer.begin_transaction()
    producer.produce("t", b"x")
    producer.commit_transaction(PATIENCE_SECONDS)
    stop_at(own_server, "t", "t", [1])
    wait_until(lambda: document(own, "group", "describe", "t")["groups"][0]["totals"]["lag"] == 1, "there is no marker")
    last = own.run("group", "watch", "t", "--count", "2", "--interval", "0.1", "--format", "json").json_lines()[-1]
    assert last["groups"][0]["status"]["loss"] == "never"


def test_a_rule_is_explained_and_ignored(own: Cli, own_server: Server) -> None:
    topic(own, "t")
    stop_at(own_server, "t", "t", [50])
    findings = document(own, "doctor", "t")["findings"]
    [beyond] = [one for one in findings if one["rule"] == "beyond-log-end"]
    assert beyond["why"] in " ".join(own.run("doctor", "--explain", "beyond-log-end").ok().split())
    rest = own.run("doctor", "t", "--ignore", ",".join(one["rule"] for one in findings), "--format", "json").json()
    assert (rest["findings"], rest["worst"], rest["ignored"]) == ([], None, len(findings))
    mistyped = own.run("doctor", "--ignore", "beyond-log-ends")
    assert mistyped.code == 2 and "the most similar one is beyond-log-end" in mistyped.err


def near_losses(cli: Cli) -> dict[str, str]:
    return {one["group"]: one["says"] for one in document(cli, "doctor")["findings"] if one["rule"] == "near-loss"}


def test_the_most_endangered_of_ten_thousand_groups_leads_at_once(own: Cli, own_server: Server) -> None:
    own.run("topic", "create", "calm", "--partitions", "6").ok()
    topic(own, "short")
    now_ms = int(time.time() * 1000)
    with own_server.connect() as connection:
        for index in range(600):
            wire.produce(connection, "calm", index % 6, batches.batch([b"x"] * 40, timestamp=now_ms - (600 - index) * 600_000))
        wire.produce(connection, "short", 0, batches.batch([b"x"] * 1000, timestamp=now_ms - 106 * 60_000))
        wire.find_coordinator(connection, "z")
        for index in range(9_999):
            wire.commit(connection, f"g{index}", {("calm", index % 6): (index // 6, "")})
        wire.commit(connection, "z", {("short", 0): (900, "")})
    web = Web(own)
    assert wait_until(lambda: json.loads(web.get("/api/list")[1])["readers"], "the page shows no group")[0]["name"] == "z"
    assert list(near_losses(own)) == ["z"]


def test_each_log_has_its_own_sizes_and_a_late_event_stays_with_its_neighbours(own: Cli, own_server: Server) -> None:
    own.run("topic", "create", "sized", "--partitions", "2", "--config", "retention.ms=-1", "--config", "retention.bytes=200000").ok()
    topic(own, "late")
    with own_server.connect() as connection:
        for partition, size in enumerate([1, 10_000]):
            wire.produce(connection, "sized", partition, batches.batch([b"x" * size] * 30))
        for age_ms in (0, 720 * HOUR_MS, 0):
            wire.produce(connection, "late", 0, batches.batch([b"x"], timestamp=int(time.time() * 1000) - age_ms))
    stop_at(own_server, "sized", "sized", [0, 0])
    stop_at(own_server, "late", "late", [1])
    found = near_losses(own)
    assert list(found) == ["sized"] and "sized:1 any time now" in found["sized"]


def test_a_commit_beyond_the_end_of_its_leader_epoch_shows_a_truncation(own: Cli, own_server: Server) -> None:
    behind(own, own_server, "t")
    with own_server.connect() as connection:
        epoch = wire.leader_epoch(connection, "t")
    own_server.stop()
    with own_server.start().connect() as connection:
        wire.produce(connection, "t", 0, batches.batch([b"x"] * 3))
        for group, offset in [("well", 3), ("cut", 5)]:
            wire.find_coordinator(connection, group)
            assert wire.commit(connection, group, {("t", 0): (offset, "")}, epoch=epoch) == {("t", 0): wire.NO_ERROR}
    [found] = [one for one in document(own, "doctor")["findings"] if one["rule"] == "truncated-log"]
    assert found["fix"].startswith("milepost group reset cut 3 --topic t:0")
