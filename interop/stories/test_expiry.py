"""Services stay off for longer than Kafka keeps their offsets, which is minutes here. The records that they get afterwards judge.

Kafka removes offsets only when it checks their age. While it does not check, the tools cannot come too late on any machine.
"""

import contextlib
import json
import pathlib
import random
import re
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest
from confluent_kafka import Consumer

from harness import wire, wire_admin
from harness.cli import Cli
from harness.patience import PATIENCE_SECONDS, sleep_at_least, wait_until
from harness.service import KINDS, Service
from harness.team import Receiver, Ui

pytestmark = pytest.mark.own_binary

RETENTION_SECONDS = 60
SETTINGS = {
    "offsets.retention.minutes": "1",
    "offsets.retention.check.interval.ms": "1000",
    "offsets.topic.num.partitions": "3",
    "group.initial.rebalance.delay.ms": "0",
    "group.coordinator.rebalance.protocols": "classic,consumer",
}
CHECK_INTERVAL = "offsets.retention.check.interval.ms"
CHECKS = {CHECK_INTERVAL: SETTINGS[CHECK_INTERVAL]}
NO_CHECKS = {CHECK_INTERVAL: "86400000"}


@pytest.fixture
def kafka(kafka_server, pytestconfig, request):
    """Its parameter has further settings of the broker."""
    server = kafka_server(settings=SETTINGS | getattr(request, "param", {}))
    cli = Cli(pytestconfig.getoption("--cli"), server)
    with server.connect() as connection:
        wire.find_coordinator(connection, "any")
    yield server, cli
    cli.end()


def restart(server, settings):
    """Kills the broker, and starts it with these further settings."""
    server.kill()
    server.settings |= settings
    server.start()


def play(scenes):
    """Runs the scenes side by side, because each mostly waits."""
    with ThreadPoolExecutor(len(scenes)) as pool:
        futures = {name: pool.submit(scene) for name, scene in scenes.items()}
    failures = [(name, future.exception()) for name, future in futures.items() if future.exception()]
    if failures:
        raise AssertionError("\n".join(f"{name}: {error!r}" for name, error in failures)) from failures[0][1]


def stopped(kafka, name, kind="classic"):
    service = Service(*kafka, name, kind)
    service.stop_with_backlog()
    return service


def wait_for_expiry(service):
    wait_until(lambda: service.offsets() == [None, None], f"{service.name} did not expire", 1, RETENTION_SECONDS + PATIENCE_SECONDS)


def wait_for_renewals(ui, service, count=1):
    def is_renewed():
        return ui.log().count(f"{service.name}: renewed") >= count

    wait_until(is_renewed, f"{service.name} was not renewed", 1, RETENTION_SECONDS + PATIENCE_SECONDS)


def start_keeper(cli, receiver):
    """Starts a process that keeps the offsets of the groups `kept-*`, and sends its critical alerts to the receiver."""
    routes = pathlib.Path(cli.folder.name, "notify.toml")
    routes.write_text(f'[webhooks.pager]\nurl = "{receiver.url}/pager"\nseverity = "critical"\n')
    return Ui(cli, "--listen=0", "--metrics=0", "--record", f"--notify={routes}", "--keep-offsets=kept-*")


# A renewal lasts for one retention, in which the broker must restart and the consumers return. So that is as long as any wait.
LONG_RETENTION = {"offsets.retention.minutes": str(PATIENCE_SECONDS // 60), "offsets.topic.num.partitions": "1"}


@pytest.mark.parametrize("kafka", [LONG_RETENTION | NO_CHECKS], indirect=True, ids=["kafka"])
def test_an_expiry_is_prevented(kafka):
    server, cli = kafka
    kept = [stopped(kafka, f"kept-{kind}", kind) for kind in KINDS]
    retained = [stopped(kafka, f"retained-{kind}", kind) for kind in KINDS]
    renewed = [stopped(kafka, f"renewed-{kind}", kind) for kind in KINDS]
    unprotected = [stopped(kafka, f"unprotected-{kind}", kind) for kind in KINDS]
    deleted = stopped(kafka, "kept-deleted")

    for service in retained:
        # The consumer has only just stopped, which nothing proves yet.
        consent = ["--yes", "--accept=may-be-overwritten"] if service.kind == "assign" else ["--yes"]
        assert cli.run("group", "retention", service.name, "30d", *consent, "--format", "json").json()["is_expiry_verified"]
        # A later move must not end the retention.
        cli.run("group", "reset", service.name, "-1", "--all-topics", *consent).ok()
    sleep_at_least(PATIENCE_SECONDS, "all commits so far must be older than the retention")

    fixes = {}
    for service in renewed:
        [finding] = service.findings("near-expiry")
        assert finding["severity"] == "critical"
        fixes[service.name] = finding["fix"]
    planned = cli.run("group", "reset", "renewed-classic", "0", "--all-topics", "--dry-run", "--format", "json")
    assert planned.json()["groups"][0]["expires_ms"] / 1000 > time.time() + 300 * 86_400, planned

    with Receiver() as receiver:
        ui = start_keeper(cli, receiver)
        for service in (*kept, deleted):
            wait_for_renewals(ui, service)
        assert deleted.ask(wire_admin.delete_group) == wire.NO_ERROR
        for service in renewed:
            service.apply(fixes[service.name])

        restart(server, CHECKS)
        # The check that removes these offsets has seen all others too.
        for service in unprotected:
            wait_for_expiry(service)
        for service in retained:
            assert cli.run("group", "retention", service.name, "--format", "json").json()["is_own"]
        scenes = {service.name: partial(service.check.judge, service.run) for service in kept + renewed}
        scenes |= {service.name: partial(service.check.judge, service.run, replays=2) for service in retained}
        play(scenes)

        # These alerts show that the keeper has caught up after the restart.
        wait_until(lambda: receiver.alerts("/pager", "lost-offsets"), "no alert came", 1)
        assert not [alert for alert in receiver.alerts("/pager", "lost-offsets") if alert["reader"].startswith("kept-")]

    for service in kept:
        assert "expiry" not in cli.run("group", "history", service.name).ok()
    assert "--keep-offsets" in json.dumps(cli.run("group", "operations", "kept-classic", "--format", "json").json())
    assert deleted.offsets() == [None, None]
    assert [finding["severity"] for finding in deleted.findings("lost-offsets")] == ["warning"]


def test_an_expiry_is_announced(kafka):
    server, cli = kafka
    with Receiver() as receiver:
        ui = start_keeper(cli, receiver)

        def alerts(service):
            return [alert for alert in receiver.alerts("/pager", "lost-offsets") if alert["reader"] == service.name]

        def unprotected(kind):
            service = stopped(kafka, f"unprotected-{kind}", kind)
            wait_for_expiry(service)
            [alert, *_] = wait_until(lambda: alerts(service), "no alert came", 1)
            [expiry] = [event for event in cli.run("group", "history", service.name, "--format", "json").json()["events"]
                        if event["kind"] == "expiry"][-1:]
            arrived_ms = min(message.time_ms for message in receiver.messages if alert in message.body["alerts"])
            print(f"{service.name}: the alert came {(arrived_ms - expiry['time_ms']) / 1000:.0f} s after the expiry")
            assert alert["severity"] == "critical" and service.findings("lost-offsets")
            assert service.name in ui.request("GET /api/list?show=losing")[1]
            assert any(f'reader="{service.name}",rule="lost-offsets"' in series for series in ui.metrics())
            assert cli.run("doctor", service.name).code == 12
            service.apply(alert["fix"])
            assert service.findings("lost-offsets") == []
            service.check.judge(service.run)

        def retired():
            service = stopped(kafka, "retired")
            wait_for_expiry(service)
            wait_until(lambda: service.findings("lost-offsets"))
            cli.run("group", "acknowledge", service.name, "--reason", "retired").ok()
            assert service.findings("lost-offsets") == []

        def throw_away():
            service = stopped(kafka, "console-consumer-4711")
            wait_for_expiry(service)
            sleep_at_least(RETENTION_SECONDS / 2, "the keeper gets time for an alert, which must not come")
            assert not alerts(service) and service.findings("lost-offsets") == []

        def quiet_partition():
            service = Service(*kafka, "kept-quiet", "kip-848")
            with service.running("earliest") as step:
                service.read_on(step)
                until = time.monotonic() + RETENTION_SECONDS * 1.1
                while time.monotonic() < until:
                    service.read_on(step, (0,))
                    sleep_at_least(1, "the consumer reads seldom")
                assert len(service.findings("expires-at-stop")) == 1
            service.write(2)
            # The keeper comes either just before Kafka's next check, or just after it.
            wait_until(lambda: re.search(f"{service.name}: (renewed|restored)", ui.log()), "the quiet partition was not kept", 1)
            service.check.judge(service.run)

        def left_topic():
            service = stopped(kafka, "kept-shared")
            other = Service(*kafka, "other-topic")
            consumer = Consumer({"bootstrap.servers": server.bootstrap, "group.id": service.name})
            consumer.subscribe([other.name])
            series = f'reader="{service.name}",rule="lost-offsets",severity="warning"'
            with contextlib.closing(consumer):
                wait_until(lambda: consumer.poll(1) or service.offsets() == [None, None], "the offsets did not expire")
                wait_until(lambda: consumer.poll(1) or any(series in line for line in ui.metrics()), "no warning came", 1)

        scenes = {f"unprotected {kind}": partial(unprotected, kind) for kind in KINDS}
        play(scenes | {"console": throw_away, "retired": retired, "left topic": left_topic, "quiet": quiet_partition})
        assert not [alert for body in receiver.bodies("/pager") for alert in body["alerts"] if alert["reader"].startswith("kept-")]


@pytest.mark.parametrize("kafka", [NO_CHECKS], indirect=True, ids=["kafka"])
def test_kept_offsets_survive_kills_and_consumers_and_resets_at_any_moment(kafka):
    server, cli = kafka
    ui = Ui(cli, "--listen=0", "--record", "--keep-offsets=*")
    services = [stopped(kafka, f"off-{kind}", kind) for kind in KINDS]
    # A classic group does not expire after its first renewal.
    expiring = [service for service in services if service.kind != "classic"]
    recreated, deleted = stopped(kafka, "recreated", "kip-848"), stopped(kafka, "deleted")
    for service in (*services, recreated, deleted):
        wait_for_renewals(ui, service)

    # The keeper stays away for longer than the retention, so it comes too late.
    ui.end()
    deleted.ask(wire_admin.delete_group)
    restart(server, CHECKS)
    for service in (*expiring, recreated):
        wait_for_expiry(service)
    recreated.ask(wire_admin.delete_topic)
    wait_until(lambda: recreated.ask(wire.create_topic, 2) == wire.NO_ERROR)
    recreated.write(20)
    restart(server, NO_CHECKS)
    ui.start()
    for service in services:
        wait_until(lambda service=service: service.offsets() == [5, 5], f"{service.name} was not restored", 1)

    def wait_for_renewal(seed):
        sleep_at_least(RETENTION_SECONDS * 2 / 3 + random.Random(seed).uniform(-1, 3), "the next step may meet a renewal")

    def restarting(name, kind):
        service = stopped(kafka, name, kind)
        wait_for_renewals(ui, service)
        for turn in range(3):
            wait_for_renewal(f"{name} {turn}")
            service.run()
            service.write(3)
        service.check.judge(service.run)

    def rewinding(name, kind):
        service = stopped(kafka, name, kind)
        wait_for_renewals(ui, service)
        wait_for_renewal(name)
        assert service.ask(wire.commit, {(name, 0): (2, "")}) == {(name, 0): wire.NO_ERROR}
        sleep_at_least(RETENTION_SECONDS * 1.5, "renewals get time to overwrite the rewind")
        for finding in service.findings("overwritten-move"):
            service.apply(finding["fix"])
        service.check.judge(service.run, replays=3)

    scenes = {}
    for scene in (restarting, rewinding):
        for kind in KINDS:
            for number in range(4):
                name = f"{scene.__name__}-{kind}-{number}"
                scenes[name] = lambda scene=scene, name=name, kind=kind: scene(name, kind)
    play(scenes)
    for service in expiring:
        wait_for_renewals(ui, service, 3)
    for service in services:
        service.check.judge(service.run)
    assert recreated.offsets() == deleted.offsets() == [None, None]
