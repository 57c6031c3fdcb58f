"""Resets by other tools, and expiries, on Kafka with only Read on the groups and topics. The records of a consumer judge."""

import contextlib
import json
import signal
import time
from functools import partial

from confluent_kafka import Consumer
from confluent_kafka.admin import AclBinding, AclBindingFilter

from harness import wire, wire_admin
from harness.application import guarded_kafka
from harness.cli import Cli, unwrapped
from harness.groups import move_from_outside
from harness.patience import sleep_at_least, wait_until
from harness.service import KINDS, Service
from harness.team import Ui
from stories.test_expiry import RETENTION_SECONDS, SETTINGS, play, wait_for_expiry

STATED = f'offsets_retention = "{RETENTION_SECONDS}s"'
BACKLOG = 4100


def doctor(cli):
    return json.loads(cli.run("doctor", "--format", "json").out)


def read(service, slowly, quickly=0, then_slowly=0):
    """A consumer reads some records at one a second, then some as fast as it can, then slowly again, and stops."""
    settings = {"bootstrap.servers": service.server.bootstrap, "group.id": service.name, "auto.offset.reset": "earliest"}
    settings |= {"enable.auto.commit": False, "log_level": 2, "group.protocol": "consumer" if service.kind == "kip-848" else "classic"}
    with contextlib.closing(Consumer(settings)) as consumer:
        consumer.subscribe([service.name])
        for number in range(slowly + quickly + then_slowly):
            [message] = wait_until(lambda: consumer.consume(1, 1))
            service.check.processed([int(message.value())])
            if not slowly <= number < slowly + quickly:
                consumer.commit(message, asynchronous=False)
                sleep_at_least(1, "the consumer reads slowly")
        consumer.commit(message, asynchronous=False)


def with_backlog(kafka, cli, name, kind="classic"):
    service = Service(kafka.server, cli, name, kind)
    service.ask(wire.wait_for_leaders, 2)
    service.ask(wire.commit, {(name, 0): (0, ""), (name, 1): (0, "")})
    service.write(BACKLOG, (0,))
    return service


def reset_during_a_stop(service, stop_seconds):
    read(service, 20)
    sleep_at_least(stop_seconds, "the stop has its planned length")
    move_from_outside(service.server, service.name, service.name, 4000)
    sleep_at_least(8, "the stop goes on for half an ordinary poll interval")
    read(service, 15)


def catch_up_after_a_stop(service, slowly, then_slowly=0):
    read(service, 20)
    sleep_at_least(18, "the stop is longer than a poll interval")
    read(service, slowly, 4000, then_slowly)


def test_the_recorder_tells_resets_from_quick_reading(pytestconfig, tmp_path):
    # This is Kafka's default. Without it, a consumer can come and go between two polls, which looks exactly like a reset.
    with guarded_kafka(pytestconfig, tmp_path, {"group.initial.rebalance.delay.ms": "3000"}) as kafka:
        cli = kafka.machine()
        moved = [with_backlog(kafka, cli, f"app-moved-{number}", KINDS[number % 2]) for number in range(10)]
        quick = [with_backlog(kafka, cli, f"app-quick-{number}") for number in range(6)]
        recorder = cli.start("record")
        wait_until(lambda: "polls" in recorder.process.stderr.readline())

        # The resets fall into each second between two of the recorder's ordinary polls.
        scenes = {service.name: partial(reset_during_a_stop, service, 15 + number) for number, service in enumerate(moved)}
        scenes["at once"] = partial(catch_up_after_a_stop, quick[0], 0)
        scenes["after a slow start"] = partial(catch_up_after_a_stop, quick[1], 3)
        scenes["without a stop"] = partial(read, quick[2], 35, 4000)
        scenes["at once, and runs on"] = partial(catch_up_after_a_stop, quick[3], 0, 15)
        scenes["after a slow start, and runs on"] = partial(catch_up_after_a_stop, quick[4], 3, 15)
        scenes["without a stop, and runs on"] = partial(read, quick[5], 35, 4000, 15)
        play(scenes)

        warnings = [finding for finding in doctor(cli)["findings"] if finding["severity"] != "notice"]
        skipping = {finding["group"] for finding in warnings if finding["rule"] == "skipped-records"}
        noticed = [service for service in moved if service.name in skipping]
        print(f"the recorder noticed {len(noticed)} of {len(moved)} resets")
        assert len(noticed) >= 9, warnings
        for service in noticed:
            cli.run("group", "undo", service.name, "--yes").ok()
            service.check.judge(service.run, replays=frozenset(range(4000, 4015)))
        for service in quick:
            messages = [finding["says"] for finding in warnings if finding["group"] == service.name]
            # With all its commits between two polls, the first consumer looks like a reset.
            if service is quick[0]:
                assert all(message.startswith("may have skipped") for message in messages), messages
            else:
                assert messages == []
            service.check.judge(service.run)


def stopped(kafka, cli, name, kind="classic"):
    service = Service(kafka.server, cli, f"app-{name}", kind)
    service.ask(wire.wait_for_leaders, 2)
    service.stop_with_backlog()
    return service


def outlast_retention(kafka, service):
    """Waits until Kafka has removed the offsets of a group that stopped later."""
    wait_for_expiry(stopped(kafka, service.cli, f"twin-of-{service.name}"))


def days_left(kafka, service):
    """The deadlines of the group's offsets in `__consumer_offsets`."""
    shown = Cli(kafka.binary, kafka.server).run("group", "describe", service.name, "--commit-times", "--format", "json").json()
    return [round((partition["expires_at_ms"] / 1000 - time.time()) / 86_400) for partition in shown["groups"][0]["partitions"]]


def move_after_retention(kafka, name, owner, mover):
    service = stopped(kafka, owner, name)
    owner.run("group", "retention", service.name, "90d", "--yes").ok()
    outlast_retention(kafka, service)
    moved = mover.run("group", "reset", service.name, "3", "--all-topics", "--yes")
    announcement = "keeps the offsets for" if mover is owner else "asked for a year's offset retention"
    assert announcement in moved.ok() + moved.err, moved
    for days in days_left(kafka, service):
        assert days == 90 if mover is owner else days >= 365, (days, moved)
    wait_for_expiry(stopped(kafka, owner, f"after-{name}"))
    service.check.judge(service.run, replays=4)


def announced_expiry(kafka, cli, kind):
    service = stopped(kafka, cli, f"expiring-{kind}", kind)
    wait_for_expiry(service)
    [lost] = wait_until(lambda: service.findings("lost-offsets"), "the expiry was not reported", 3)
    assert lost["severity"] == "critical", lost
    service.apply(lost["fix"])
    service.check.judge(service.run)


def move_before_an_expiry(service):
    [near] = wait_until(lambda: service.findings("near-expiry"), "no warning came", 2)
    assert near["severity"] == "critical", near
    # Only in a classic group does a move leave the time of the expiry as it is.
    if service.kind == "classic":
        planned = service.cli.run("group", "reset", service.name, "3", "--all-topics", "--dry-run", "--format", "json")
        assert planned.json()["groups"][0]["expires_ms"] / 1000 > time.time() + 300 * 86_400, planned


def test_doctor_and_a_move_see_an_expiry_whether_or_not_a_poll_has_seen_the_stop(pytestconfig, tmp_path):
    # Kafka itself keeps the offsets for a week, so the story cannot come too late.
    with guarded_kafka(pytestconfig, tmp_path, {}) as kafka:
        cli = kafka.machine(more=STATED)
        services = [stopped(kafka, cli, "unseen-stop")]
        recorder = cli.start("record", "--poll-interval=1")
        wait_until(lambda: "polls" in recorder.process.stderr.readline())
        services += [stopped(kafka, cli, f"stop-{kind}", kind) for kind in KINDS]

        scenes = {service.name: partial(move_before_an_expiry, service) for service in services}
        scenes["unseen changes"] = partial(undo_after_unseen_changes, kafka)
        scenes["checks off"] = partial(checks_that_are_off, kafka)
        play(scenes)


def test_a_retention_right_after_the_last_commit_is_no_skip(pytestconfig, tmp_path):
    with guarded_kafka(pytestconfig, tmp_path, {}) as kafka:
        cli = kafka.machine()
        renewed = stopped(kafka, cli, "renewed")
        moved = stopped(kafka, cli, "moved")
        recorder = cli.start("record", "--poll-interval=1")
        wait_until(lambda: "polls" in recorder.process.stderr.readline())

        with renewed.running() as step:
            for _ in range(6):
                renewed.read_on(step)
                sleep_at_least(1, "the consumer reads slowly")
            # One poll must see the last commits, the stop and the retention together.
            recorder.process.send_signal(signal.SIGSTOP)
            renewed.read_on(step)
        cli.run("group", "retention", renewed.name, "90d", "--yes").ok()
        move_from_outside(kafka.server, moved.name, moved.name, 12)
        recorder.process.send_signal(signal.SIGCONT)

        wait_until(lambda: moved.findings("skipped-records"))
        assert renewed.findings("skipped-records") == []
        renewed.check.judge(renewed.run)


def test_a_group_that_the_recorder_may_no_longer_see_is_not_checked(pytestconfig, tmp_path):
    with guarded_kafka(pytestconfig, tmp_path, {}) as kafka:
        watcher = kafka.machine()
        # This user keeps the rights, and reads the same folder.
        cli = kafka.machine("recorder")
        cli.environment["XDG_DATA_HOME"] = watcher.environment["XDG_DATA_HOME"]
        hidden = {"GROUP": stopped(kafka, cli, "lost-group"), "TOPIC": stopped(kafka, cli, "lost-topic")}
        visible = stopped(kafka, cli, "visible")
        recorder = watcher.start("record", "--poll-interval=1")
        wait_until(lambda: f"{visible.name} start" in recorder.line())

        def refused():
            return "".join(line for line in unwrapped(cli.run("doctor").err).splitlines() if "the recorder could not read" in line)

        assert refused() == ""
        rules = [(kind, service.name, "LITERAL", "User:application", "*", "ALL", "DENY") for kind, service in hidden.items()]
        for created in kafka.admin.create_acls([AclBinding(*rule) for rule in rules]).values():
            created.result()
        wait_until(lambda: all(service.name in refused() for service in hidden.values()))
        assert visible.name not in refused()

        for service in hidden.values():
            move_from_outside(kafka.server, service.name, service.name, 12)
        for deleted in kafka.admin.delete_acls([AclBindingFilter(*rule) for rule in rules]).values():
            deleted.result()
        for service in hidden.values():
            wait_until(partial(service.findings, "skipped-records"))
            cli.run("group", "undo", service.name, "--yes").ok()
            service.check.judge(service.run)


def undo_after_unseen_changes(kafka):
    cli = kafka.machine()
    service = stopped(kafka, cli, "unseen")
    cli.run("group", "reset", service.name, "latest", "--all-topics", "--yes").ok()
    [reset] = json.loads(cli.run("group", "history", service.name, "--format", "json").out)["events"]
    undo = ("group", "undo", service.name, "--event", reset["id"], "--yes")
    skipped_to = service.offsets()[0]
    cli.run(*undo).ok()

    move_from_outside(service.server, service.name, service.name, skipped_to)
    assert "no history shows how the group came" in cli.run(*undo).err
    refused = cli.run("group", "undo", service.name, "--yes")
    assert refused.code == 1 and f"--if-at {skipped_to}" in refused.err and "would skip 10 records again" in refused.err, refused
    service.ask(wire_admin.delete_group)
    cli.run(*undo, "--accept=uncertain-event").ok()
    service.check.judge(service.run)


def checks_that_are_off(kafka):
    cli = kafka.machine()
    stopped(kafka, cli, "unwatched")
    needs = {check["rule"]: check["needs"] for check in doctor(cli)["checks_off"]}
    assert needs["near-expiry"] and needs["near-loss"], needs


def kept(kafka, cli, kind):
    service = stopped(kafka, cli, f"kept-{kind}", kind)
    outlast_retention(kafka, service)
    service.check.judge(service.run)


def kept_beyond_the_process(kafka):
    """Nothing is stated here, so the first renewal would come too late with the real retention. A first retention bridges that."""
    cli = kafka.machine()
    service = stopped(kafka, cli, "assumed")
    cli.run("group", "retention", service.name, "8d", "--yes").ok()
    ui = Ui(cli, "--listen=0", "--record", f"--keep-offsets={service.name}", "--risk-overwriting-moves")
    wait_until(lambda: "renewed its offsets" in ui.log(), pause_seconds=1)
    assert ui.stop() == 0
    cli.run("group", "reset", service.name, "3", "--all-topics", "--yes").ok()
    assert min(days_left(kafka, service)) > 36_000
    service.check.judge(service.run, replays=4)


def deleted_while_kept(kafka, cli, ui):
    service = stopped(kafka, cli, "kept-deleted")
    wait_until(lambda: f"{service.name}: renewed" in ui.log(), pause_seconds=1)
    outlast_retention(kafka, service)
    service.ask(wire_admin.delete_group)
    wait_until(lambda: any(f'reader="{service.name}",rule="lost-offsets"' in series for series in ui.metrics()), pause_seconds=2)
    assert service.offsets() == [None, None]
    [lost] = service.findings("lost-offsets")
    assert lost["severity"] == "critical", lost
    cli.run("group", "undo", service.name, "--yes").ok()
    service.check.judge(service.run)


def test_offsets_are_kept_or_their_expiry_is_announced(pytestconfig, tmp_path):
    with guarded_kafka(pytestconfig, tmp_path, SETTINGS) as kafka:
        watcher = kafka.machine(more=STATED)
        recorder = watcher.start("record", "--poll-interval=1")
        wait_until(lambda: "polls" in recorder.process.stderr.readline())
        keeper = kafka.machine(more=STATED)
        ui = Ui(keeper, "--listen=0", "--metrics=0", "--record", "--keep-offsets=app-kept-*", "--risk-overwriting-moves")
        owner = kafka.machine()
        scenes = {
            "own move": partial(move_after_retention, kafka, "own", owner, owner),
            "colleague's move": partial(move_after_retention, kafka, "colleague", owner, kafka.machine()),
            "assumed retention": partial(kept_beyond_the_process, kafka),
            "deleted": partial(deleted_while_kept, kafka, keeper, ui),
        }
        for kind in KINDS:
            scenes[f"expiring {kind}"] = partial(announced_expiry, kafka, watcher, kind)
            scenes[f"kept {kind}"] = partial(kept, kafka, keeper, kind)
        play(scenes)
        assert "restored" not in ui.log() and "keeps no offsets" not in ui.log(), ui.log()
