"""What `__consumer_offsets` alone tells a machine without a recorder or state, on Kafka. The records of a consumer judge."""

import contextlib
import json
import time
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

import pytest

from harness import batches, wire, wire_admin
from harness.cli import Cli
from harness.live import QUICK_SERVER, LiveGroup
from harness.patience import sleep_at_least, wait_until
from harness.service import PARTITIONS, Service
from stories.test_expiry import play

pytestmark = pytest.mark.own_binary

RETENTION_SECONDS = 20
# milepost takes a stop of less than a minute for a restart.
LONG_STOP_SECONDS = 65


class Machine:
    """Makes command lines for one server that share no files."""

    def __init__(self, binary: str, server: Any, stack: contextlib.ExitStack) -> None:
        self.binary, self.server, self.stack = binary, server, stack

    def __call__(self) -> Cli:
        cli = Cli(self.binary, self.server)
        cli.environment["HOME"] = cli.folder.name
        self.stack.callback(cli.end)
        return cli


@pytest.fixture
def machine(kafka_server: Any, pytestconfig: pytest.Config) -> Iterator[Machine]:
    server = kafka_server(settings=QUICK_SERVER | {"log.retention.check.interval.ms": "1000", "log.initial.task.delay.ms": "1000"})
    with server.connect() as connection:
        wire.find_coordinator(connection, "any")
    with contextlib.ExitStack() as stack:
        yield Machine(pytestconfig.getoption("--cli"), server, stack)


def losses(cli: Cli, group: str) -> list[dict[str, Any]]:
    findings = json.loads(cli.run("doctor", "--format", "json").out)["findings"]
    found = [one for one in findings if one["group"] == group and one["rule"] in ("skipped-records", "lost-offsets")]
    print(group, [(one["severity"], one["says"], one["fix"]) for one in found], flush=True)
    return found


def answer(cli: Cli, name: str, offset: int) -> Any:
    return cli.run("trace", f"{name}:0", str(offset), "--group", name, "--format", "json").json()["records"][0]["groups"][0]


def live_move(machine: Machine, verb: str, mode: str) -> None:
    """A consumer is stuck at 5 of 20 records, and a colleague moves it on."""
    name = f"{verb}-{mode}"
    colleague = machine()
    group = LiveGroup(machine.server, colleague, name)
    group.write(20)
    group.blocked.add(5)
    group.consume(mode)
    try:
        group.reach(5)
        if verb == "reset":
            group.move("reset", "latest", "--topic", name).ok()
        elif verb == "skip":
            group.run("skip", "--topic", f"{name}:0", "--offset", "5", "--watch", "1s", "--yes").ok()
        else:
            colleague.run("group", "create", f"{name}-ahead", "latest", "--topic", name, "--yes").ok()
            colleague.run("group", "copy", f"{name}-ahead", name, "--live", "--watch=1s", "--accept=skips-records", "--yes").ok()
        group.write(1)
        group.reach(21)
        assert 5 in group.check.skipped()
        assert losses(colleague, name) == []

        group.cli = machine()
        traced = answer(group.cli, name, 5)
        assert traced["answer"] == "may-have-been-skipped" and "live move" in json.dumps(traced), traced
        assert answer(group.cli, name, 20)["answer"] == "committed"
        assert [one["severity"] for one in losses(group.cli, name)] == ["warning"]

        read_since = frozenset(record for record in group.check.deliveries if record > 5)
        group.blocked.clear()
        group.move("undo").ok()
        group.judge(replays=read_since)
        assert losses(group.cli, name) == []
    finally:
        group.stop()


def stopped_service(machine: Machine, name: str, kind: str) -> Service:
    """The group commits 5 in each partition of a topic with a short retention, and stops."""
    service = Service(machine.server, machine(), name, kind)
    service.write(4)
    service.run("earliest")
    assert not service.ask(wire_admin.change_topic, ("retention.ms", wire_admin.SET, str(RETENTION_SECONDS * 1000)))
    return service


def wait_for_log_starts(service: Service, offset: int) -> None:
    def starts() -> set[int]:
        return {service.ask(wire_admin.list_offset, partition, wire_admin.EARLIEST)[2] for partition in PARTITIONS}

    wait_until(lambda: starts() == {offset}, f"the logs did not start at {offset}", 1)


def keep_present_records(service: Service) -> None:
    """Kafka keeps a segment as long as its newest record, which stands for a producer that goes on."""
    for partition in PARTITIONS:
        number = len(service.check.written)
        batch = batches.batch([str(number).encode()], timestamp=int(time.time() + 1800) * 1000)
        assert service.ask(wire.produce, partition, batch)[0] == wire.NO_ERROR
        service.check.wrote([number])


def outlasted_retention(machine: Machine, kind: str) -> None:
    service = stopped_service(machine, f"lake-{kind}", kind)
    service.write(10)
    deleted = frozenset(service.check.written[10:])
    sleep_at_least(LONG_STOP_SECONDS, "the stop must not count as a restart")
    wait_for_log_starts(service, 15)
    service.write(10)
    keep_present_records(service)
    service.run("latest")
    assert len(service.check.skipped()) == 42

    found = losses(service.cli, service.name)
    assert [(one["severity"], "may have skipped" in one["says"]) for one in found] == [("warning", True)] * 2, found
    assert answer(service.cli, service.name, 20)["answer"] == "may-have-been-skipped"
    [fix] = {one["fix"] for one in found}
    # Now only the memory of this machine shows the loss.
    assert not service.ask(wire_admin.change_topic, ("retention.ms", wire_admin.SET, "604800000"))
    wait_until(lambda: losses(machine(), service.name) == [], "the new retention did not show", 1)
    assert [one["fix"] for one in losses(service.cli, service.name)] == [fix] * 2
    read_since = frozenset(service.check.written[-2:])
    service.apply(fix)
    assert service.offsets() == [15, 15]
    service.check.judge(service.run, skips=deleted, replays=read_since)


def outlasted_retention_without_offset(machine: Machine) -> None:
    """The second partition gets its first records during the stop."""
    service = Service(machine.server, machine(), "lake-quiet")
    service.write(4, (0,))
    with service.running("earliest") as step:
        service.read_on(step, (0,))
    assert not service.ask(wire_admin.change_topic, ("retention.ms", wire_admin.SET, str(RETENTION_SECONDS * 1000)))
    service.write(10, (0,))
    deleted = frozenset(service.check.written[5:])
    sleep_at_least(LONG_STOP_SECONDS, "the stop must not count as a restart")
    wait_until(lambda: service.ask(wire_admin.list_offset, 0, wire_admin.EARLIEST)[2] == 15, "retention deleted nothing", 1)
    service.write(10)
    keep_present_records(service)
    with service.running("latest") as step:
        service.read_on(step, (0,))

    [fix] = {one["fix"] for one in losses(service.cli, service.name)}
    read_since = frozenset(service.check.written[-1:])
    service.apply(fix)
    assert service.offsets() == [15, 0]
    service.check.judge(service.run, skips=deleted, replays=read_since)


def quiet_weekend(machine: Machine) -> None:
    """Nothing arrives during the stop. Retention deletes what the group reads after its return."""
    service = stopped_service(machine, "weekend", "classic")
    sleep_at_least(LONG_STOP_SECONDS, "the stop must not count as a restart")
    service.run("latest")
    wait_for_log_starts(service, 6)
    assert losses(machine(), service.name) == []
    service.write(1)
    keep_present_records(service)
    assert losses(machine(), service.name) == []
    service.check.judge(service.run)


def restart(machine: Machine) -> None:
    """The stop is shorter than the retention. Later the log starts with a record that the group has read at its return."""
    service = Service(machine.server, machine(), "restart")
    service.stop_with_backlog()
    sleep_at_least(LONG_STOP_SECONDS, "the stop must not count as a restart")
    service.run("latest")
    for partition in PARTITIONS:
        assert service.ask(wire_admin.delete_records, partition, 10)[0] == wire.NO_ERROR
    assert losses(service.cli, service.name) == []
    service.check.judge(service.run)


def recreated_topic(machine: Machine, name: str, committing: tuple[int, ...], had_more: bool = False) -> None:
    """After its return, the group commits only in some partitions. Without any, it has not returned."""
    service = Service(machine.server, machine(), name)
    service.run()
    if had_more:
        service.cli.run("topic", "alter", name, "--partitions", str(len(PARTITIONS) + 1), "--yes").ok()
    service.ask(wire_admin.delete_topic)
    wait_until(lambda: service.offsets() == [None, None])
    wait_until(lambda: service.ask(wire.create_topic, len(PARTITIONS)) == wire.NO_ERROR)
    # A busy broker can still have the old log, and would append to that.
    wait_until(lambda: all(service.ask(wire_admin.list_offset, one, wire_admin.LATEST)[2] == 0 for one in PARTITIONS))
    service.write(20)
    if not committing:
        [lost] = losses(machine(), name)
        assert lost["rule"] == "lost-offsets" and "recreation of a topic" in lost["says"], lost
        assert "the topic was recreated" in machine().run("group", "history", name, "--format=wide").ok()
        service.apply(lost["fix"])
        service.check.judge(service.run)
        assert losses(service.cli, name) == []
        return

    with service.running("latest") as step:
        service.read_on(step, committing)
    assert len(service.check.skipped()) == 40

    found = losses(service.cli, name)
    assert all(any(f"{name}:{partition}" in one["says"] for one in found) for partition in PARTITIONS), found
    assert all("recreation of a topic" in one["says"] for one in found), found
    [fix] = {one["fix"] for one in found}
    read_since = frozenset(service.check.written[-len(committing) :])
    service.apply(fix)
    service.check.judge(service.run, replays=read_since)
    assert losses(service.cli, name) == []


def test_a_machine_without_state_finds_and_repairs_what_the_log_shows(machine: Machine) -> None:
    scenes: dict[str, Callable[[], None]] = {
        "quiet weekend": partial(quiet_weekend, machine),
        "restart": partial(restart, machine),
        "recreated": partial(recreated_topic, machine, "recreated", PARTITIONS),
        "recreated, with a quiet partition": partial(recreated_topic, machine, "recreated-quiet", (0,)),
        "recreated, before the return": partial(recreated_topic, machine, "recreated-stopped", ()),
        "retention, with a quiet partition": partial(outlasted_retention_without_offset, machine),
        "recreated with fewer partitions": partial(recreated_topic, machine, "recreated-fewer", PARTITIONS, had_more=True),
    }
    for kind in ("classic", "kip-848"):
        scenes[f"retention {kind}"] = partial(outlasted_retention, machine, kind)
    for verb in ("reset", "skip", "copy"):
        for mode in ("eager", "consumer"):
            scenes[f"{verb} {mode}"] = partial(live_move, machine, verb, mode)
    play(scenes)
