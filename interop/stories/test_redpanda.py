"""History, undo and the recorder on an imitation of Redpanda. No real Redpanda is run."""

import json

import pytest

from harness import redpanda, wire_admin
from harness.cli import Cli
from stories.test_skips import READ, WAITING, Scene


@pytest.fixture
def imitation(new_server, pytestconfig, against_kafka):
    if against_kafka:
        pytest.skip("only milepost guarantees this")
    with redpanda.Imitation(new_server) as server:
        cli = Cli(pytestconfig.getoption("--cli"), server)
        yield server, cli
        cli.end()


def test_the_imitation_has_the_published_hashes():
    assert [redpanda.xxh64(name) for name in (b"", b"abc")] == [0xEF46DB3751D8E999, 0x44BC2CF5AD770999]


@pytest.mark.parametrize("group", ["billing", "search-indexer"])
def test_a_foreign_reset_is_found_and_undone(imitation, group):
    scene = Scene(*imitation, group)
    scene.fall_behind()
    scene.reset(READ + WAITING)
    assert len(scene.skips()) == 1
    assert "cannot check" not in scene.cli.run("group", "undo", group, "--yes").err
    scene.check.judge(scene.run)


def test_the_recorder_tells_the_commits_of_members_from_a_reset(imitation):
    scene = Scene(*imitation, "billing")
    recorder = scene.cli.start("record")
    scene.fall_behind()
    scene.run()
    scene.write(WAITING)
    scene.ask(wire_admin.delete_group)
    kinds = [recorder.line().split()[2] for _ in range(2)]
    assert kinds == ["start:", "removal:"]
    rules = [finding["rule"] for finding in json.loads(scene.cli.run("doctor", "--format", "json").out)["findings"]]
    assert "blind-history" not in rules
    scene.cli.run("group", "undo", "billing", "--yes").ok()
    scene.check.judge(scene.run)


def test_a_group_without_records_has_no_history_and_commands_say_so(imitation):
    imitation[0].hidden.add(b"billing")
    scene = Scene(*imitation, "billing")
    scene.fall_behind()
    for command in [("group", "history", "billing"), ("group", "undo", "billing", "--yes"), ("doctor",)]:
        ran = scene.cli.run(*command)
        assert "the history of billing cannot be seen" in ran.err and "has no reset" not in ran.err, ran
