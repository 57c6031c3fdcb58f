"""The checkpoints and savepoints of real Flink jobs that read from our server."""

import itertools
import json
import pathlib
import time
from collections.abc import Iterator
from typing import Any

import pytest

from harness import wire, wire_admin
from harness.cli import Cli
from harness.member import Clients
from harness.patience import wait_until
from harness.server import Server
from harness.systems.conformance import conform
from harness.systems.flink import KINDS, Flink, FlinkRig, State, append

pytestmark = pytest.mark.own_binary

WARNING = "keeps the position of its checkpoint"
DAY_MS = 86_400_000


@pytest.fixture
def flink(server: Server, tmp_path: pathlib.Path) -> Iterator[Flink]:
    one = Flink(server, tmp_path)
    yield one
    one.close()


def findings(cli: Cli, *addresses: str) -> list[dict[str, Any]]:
    return list(json.loads(cli.run("doctor", *addresses, "--format", "json").out)["findings"])


def rules(cli: Cli, *addresses: str) -> set[str]:
    return {one["rule"] for one in findings(cli, *addresses)}


def positions(cli: Cli, address: str) -> list[str]:
    [reader] = cli.run("group", "describe", address, "--format", "json").json()["readers"]
    return [lane["position"]["text"] for lane in reader["lanes"]]


def follow_a_running_job(cli: Cli, flink: Flink, name: str) -> tuple[State, int]:
    """The folder of the job follows it. Returns its savepoint, and the number of records that it has read."""
    append(flink.server, name, 0, range(1, 4))
    job, numbers = flink.start(name, name, 3), itertools.count(4)

    def is_warned() -> bool:
        # Flink commits only when its consumer returns from a poll.
        number = next(numbers)
        append(flink.server, name, 0, range(number, number + 1))
        return WARNING in cli.run("group", "reset", name, "earliest", "--all-topics", "--dry-run").err

    wait_until(is_warned, "a reset did not warn", 0.2)
    count = next(numbers) - 1
    wait_until(lambda: positions(cli, job)[0] == str(count), "the folder of the job did not show its newest checkpoint")
    cluster = f"kafka://{flink.server.bootstrap}/{name}"
    assert [one["group"] for one in findings(cli, cluster, job) if one["rule"] == "group-is-copy"] == [cluster]
    assert WARNING in cli.run("group", "reset", cluster, "earliest", "--all-topics", "--dry-run").err
    return flink.stop(), count


def copy_into_a_group(cli: Cli, clients: Clients, server: Server, name: str, savepoint: State, count: int) -> None:
    group = f"{name}-copy"
    copy = ["group", "copy", savepoint.address, f"kafka://{server.bootstrap}/{group}", "--yes"]
    ran = cli.run(*copy)
    assert ran.code == 1 and f"{name}:1: the position is group-offset" in ran.err, ran
    assert cli.run("group", "describe", group).code == 1
    cli.run(*copy, "--topic", f"{name}:0").ok()
    assert WARNING not in cli.run("group", "reset", group, "earliest", "--all-topics", "--dry-run").err
    member = clients.start("librdkafka", server, group=group, auto_offset_reset="earliest")
    member.subscribe(name)
    assert [offset for _, offset, _ in member.poll(5)] == list(range(count, count + 5))


def lose_records(cli: Cli, flink: Flink, name: str, savepoint: State, count: int) -> None:
    """Retention overtakes the savepoint. The restored job says nothing, and ignores a reset of its group."""
    named = f"{savepoint.address}?group={name}"
    assert rules(cli, savepoint.address) == {"marker-in-savepoint", "near-loss", "shrinking-margin"}
    with flink.server.connect() as connection:
        assert wire_admin.delete_records(connection, name, 0, count + 2)[0] == wire.NO_ERROR
    [loss] = [one for one in findings(cli, savepoint.address) if one["severity"] == "critical"]
    assert loss["rule"] == "below-log-start" and "2 offsets" in json.dumps(loss), loss
    current = State(flink.folder / "current", [])
    current.folder.symlink_to(savepoint.folder)
    recorder = cli.start("record", current.address, "--poll-interval", "1")
    wait_until(lambda: "below-log-start" in cli.run("group", "history", current.address).out, "the recorder kept no loss", 0.3)
    recorder.stop()
    # The job has committed at each checkpoint, and has only just stopped.
    cli.run("group", "reset", name, "latest", "--topic", f"{name}:0", "--yes", "--accept", "may-be-overwritten").ok()
    assert "two-stores-differ" in rules(cli, named)
    later = flink.run("savepoint", name, name, 3, restore=savepoint)
    assert later.records == [1003, 1004, 1005]
    current.folder.unlink()
    current.folder.symlink_to(later.folder)
    assert rules(cli, current.address) == {"marker-in-savepoint", "skipped-records"}


def add_partitions(cli: Cli, server: Server, name: str, savepoint: State) -> None:
    with server.connect() as connection:
        wire_admin.create_partitions(connection, name, 4)
    append(server, name, 2, range(2001, 2004))
    [reader] = cli.run("group", "describe", savepoint.address, "--format", "json").json()["readers"]
    assert [lane["lag"][0]["amount"] for lane in reader["lanes"][2:]] == [3]
    assert "partly-committed" in rules(cli, savepoint.address)
    ran = cli.run("group", "copy", savepoint.address, f"kafka://{server.bootstrap}/{name}-wider", "--yes")
    assert ran.code == 1 and f"{name}:2: the position is none" in ran.err, ran


def test_the_state_of_a_real_job_is_read_checked_and_copied(cli: Cli, clients: Clients, flink: Flink, server: Server, name: str) -> None:
    conform(cli, FlinkRig(flink, f"{name}-rig"))
    with server.connect() as connection:
        wire.create_topic(connection, name, 2)
    savepoint, count = follow_a_running_job(cli, flink, name)
    assert positions(cli, savepoint.address) == [str(count), "group-offset"]
    append(server, name, 0, range(1001, 1006), timestamp=int(time.time() * 1000) - 6 * DAY_MS)
    copy_into_a_group(cli, clients, server, name, savepoint, count)
    lose_records(cli, flink, name, savepoint, count)
    add_partitions(cli, server, name, savepoint)


def test_every_kind_of_state_is_read_where_flink_wrote_it(cli: Cli, flink: Flink, server: Server, name: str) -> None:
    with server.connect() as connection:
        wire.create_topic(connection, name, 3)
    for partition, numbers in enumerate([range(1, 7), range(7, 10), range(10, 11)]):
        append(server, name, partition, numbers)
    for kind in KINDS:
        assert positions(cli, flink.run(kind, name, f"{name}-{kind}", 10).address) == ["6", "3", "1"], kind
