"""A real consumer with `auto.offset.reset=latest` loses records to retention and to a new partition, unless its group is protected."""

import json
from collections.abc import Iterator
from typing import Any

import pytest

from harness import wire, wire_admin
from harness.cli import Cli
from harness.patience import wait_until
from harness.server import NO_STARTS
from stories.test_skips import READ, SETTINGS, WAITING, Scene


@pytest.fixture
def own(new_server: Any, pytestconfig: pytest.Config, against_kafka: bool) -> Iterator[tuple[Any, Cli]]:
    if against_kafka:
        pytest.skip("only our server protects groups")
    server = new_server(settings=SETTINGS | NO_STARTS | {"log.retention.check.interval.ms": "50"}).start()
    cli = Cli(pytestconfig.getoption("--cli"), server)
    yield server, cli
    cli.end()
    server.end()


def keep(scene: Scene, size: int) -> None:
    scene.cli.run("topic", "config", scene.name, "--set", f"retention.bytes={size}", "--yes", "--accept", "retention").ok()


def wait_for_deletion(scene: Scene) -> None:
    wait_until(lambda: "below start" in scene.cli.run("group", "describe", scene.name).ok(), "retention has deleted nothing")
    keep(scene, -1)


def test_only_the_protected_group_gets_every_record(own: tuple[Any, Cli]) -> None:
    server, cli = own
    safe, other = Scene(*own, "safe"), Scene(*own, "other")
    safe.fall_behind()
    other.fall_behind()
    cli.run("group", "protect", "safe").ok()
    keep(safe, 0)
    server.kill()
    server.start()
    keep(other, 0)
    wait_for_deletion(other)
    assert f"holds up to {WAITING} unread records" in cli.run("group", "describe", "safe").err
    assert [one["rule"] for one in safe.doctor()["findings"] if one["severity"] != "notice"] == []
    for scene, skips in [(safe, 0), (other, 2 * WAITING)]:
        warning = cli.run("topic", "alter", scene.name, "--partitions", "2", "--no-init-offsets", "--yes").err
        assert (f"notice it: {scene.name}" in warning) == bool(skips)
        scene.write(WAITING, 1)
        scene.check.judge(lambda scene=scene: scene.run(partitions=2), skips=skips)


def test_the_limit_has_a_warning_and_the_end_says_what_goes(own: tuple[Any, Cli]) -> None:
    scene, cli = Scene(*own, "g"), own[1]
    scene.fall_behind()
    cli.run("group", "retention", "g", "30d").ok()
    cli.run("group", "protect", "g").ok()
    keep(scene, 0)
    [hold] = cli.run("group", "protect", "--format", "json").json()["groups"]
    cli.run("group", "protect", "g", "--max-bytes", str(hold["held_bytes"] + 1)).ok()
    assert "hold-near-limit" in json.dumps(scene.doctor()) and "never" in cli.run("group", "retention", "g").ok()
    scene.ask(wire_admin.delete_records, 0, READ + 5)
    unconfirmed = cli.run("group", "protect", "g", "--off")
    assert unconfirmed.code != 0 and f"deletes up to {WAITING - 5} unread records" in unconfirmed.err
    cli.run("group", "protect", "g", "--off", "--yes", "--accept", "retention").ok()
    wait_until(lambda: cli.run("consume", "g", "--from", "earliest", "--until-end").out == "", "retention still waits")
    assert cli.run("group", "retention", "g", "--format", "json").json()["retention_minutes"] == 30 * 24 * 60


def test_a_loss_in_a_partition_without_an_offset_is_announced_and_reported(own: tuple[Any, Cli]) -> None:
    scene, cli = Scene(*own, "g"), own[1]
    scene.run()
    cli.run("group", "protect", "g", "--max-bytes", "1").ok()
    cli.run("topic", "alter", "g", "--partitions", "2", "--no-init-offsets", "--yes").ok()
    scene.write(WAITING, 1)
    assert f"skips up to {WAITING} records" in cli.run("group", "reset", "g", "latest", "--topic", "g", "--dry-run").ok()
    assert f"skips up to {WAITING} records" in cli.run("group", "protect", "g", "--off", "--dry-run").err
    assert cli.run("group", "config", "g", "--unset", "milepost.protected.topics", "--yes").code == 2
    keep(scene, 0)
    wait_until(lambda: f"as many as {WAITING} records" in json.dumps(scene.doctor()), "doctor has missed the loss")
    assert scene.doctor()["readers"][0]["status"]["has_lost"]
    keep(scene, -1)
    scene.check.judge(lambda: scene.run(partitions=2), skips=WAITING)


def test_without_a_history_an_acknowledgement_holds_and_a_fix_undoes_no_undo(own: tuple[Any, Cli], tmp_path: Any) -> None:
    scene, flags = Scene(*own, "g"), ("--recorded", str(tmp_path / "none"))
    scene.ask(wire_admin.create_partitions, 2)
    scene.write(READ)
    scene.run(policy="earliest", partitions=2)
    scene.write(WAITING)
    scene.write(WAITING, 1)
    for partition, offset in [(0, 20), (0, READ), (1, 20)]:
        scene.ask(wire.commit, {("g", partition): (offset, "")})
    [found] = scene.skips(*flags)
    scene.cli.run("group", "acknowledge", "g", "--reason", "known", *flags).ok()
    assert scene.skips(*flags) == []
    scene.cli.run(*found["fix"].split()[1:], "--yes").ok()
    scene.check.judge(lambda: scene.run(partitions=2))


def test_a_hold_keeps_the_records_of_a_foreign_reset_until_its_undo(own: tuple[Any, Cli]) -> None:
    scene, other = Scene(*own, "g"), Scene(*own, "other")
    scene.fall_behind()
    other.fall_behind()
    scene.cli.run("group", "protect", "g").ok()
    keep(scene, 0)
    scene.reset(READ + WAITING)
    keep(other, 0)
    wait_for_deletion(other)
    scene.cli.run("group", "undo", "g", "--yes").ok()
    scene.check.judge(scene.run)


def test_a_protected_group_whose_next_record_is_gone_gets_all_that_are_left(own: tuple[Any, Cli]) -> None:
    scene = Scene(*own, "g")
    scene.fall_behind()
    scene.cli.run("group", "protect", "g").ok()
    scene.ask(wire_admin.delete_records, 0, READ + 5)
    scene.check.judge(scene.run, skips=5)
    assert scene.verdict() == "critical"
