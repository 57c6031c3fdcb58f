"""`milepost record` on a Kafka broker, with and without the right to read `__consumer_offsets`, and on a server that goes away."""

import json
import pathlib
import subprocess
from collections.abc import Iterator
from typing import Any

import pytest

from harness.beside import Brokers, asks_for_passwords
from harness.cli import Cli, Running
from harness.patience import PATIENCE_SECONDS
from harness.server import Server, free_port
from harness.tools import Shell, Tools

Change = tuple[str, int | None, int | None, bool]


def change(recorder: Running) -> Change:
    """The next event, which has one partition."""
    line = recorder.line()
    assert line, recorder.rest()
    event: dict[str, Any] = json.loads(line)
    [moved] = event["partitions"]
    return event["kind"], moved["old_offset"], moved["new_offset"], event["exact"]


def record(cli: Cli, *flags: str) -> Running:
    recorder: Running = cli.start("record", "--format", "json", *flags)
    return recorder


def reset(shell: Shell, offset: int) -> None:
    shell("kafka-consumer-groups", "--reset-offsets", "--group", "billing", "--topic", "t", "--to-offset", offset, "--execute")


@pytest.fixture
def kafka(pytestconfig: pytest.Config, tools: Tools, tmp_path: pathlib.Path) -> Iterator[tuple[Cli, Shell, str]]:
    """A broker without groups, and the flag that logs in as a user who may only describe groups and topics."""
    brokers, port = Brokers(pytestconfig, str(tmp_path)), free_port()
    server = brokers.start(asks_for_passwords(["alice"]), f",USERS://localhost:{port}")
    cli, shell = Cli(pytestconfig.getoption("--cli"), server), Shell(tools, server)
    shell("kafka-acls", "--add", "--allow-principal", "User:alice", "--operation", "Describe", "--group", "*", "--topic", "*")
    shell.create("t", 1)
    cli.run("produce", "t", stdin="record\n" * 9).ok()
    login = tmp_path / "alice.properties"
    login.write_text(
        f"bootstrap.servers=localhost:{port}\nsecurity.protocol=SASL_PLAINTEXT\n"
        "sasl.mechanism=PLAIN\nsasl.username=alice\nsasl.password=secret\n"
    )
    yield cli, shell, f"--client-config={login}"
    cli.end()
    brokers.end()


def test_record_follows_and_polls_kafka(kafka: tuple[Cli, Shell, str], tmp_path: pathlib.Path) -> None:
    """One broker for both, because it takes longer to start than the rest."""
    cli, shell, as_alice = kafka
    follows_into_a_folder_and_a_topic(cli, shell)
    polls_until_it_may_follow(cli, shell, as_alice, f"--recorded={tmp_path / 'polled'}")


def follows_into_a_folder_and_a_topic(cli: Cli, shell: Shell) -> None:
    places = [(), ("--recorded", "topic:")]
    recorders = [record(cli, *place) for place in places]
    reset(shell, 7)
    reset(shell, 3)
    for recorder in recorders:
        assert [change(recorder), change(recorder)] == [("start", None, 7, True), ("reset", 7, 3, True)]
        recorder.end()
    shell("kafka-consumer-groups", "--delete", "--group", "billing")
    for place in places:
        recorder = record(cli, *place)
        assert change(recorder) == ("deletion", 3, None, True)
        assert recorder.stop().ok() == ""
    for place in places:
        found = cli.run("group", "history", "billing", "--format", "json", *place)
        assert [event["kind"] for event in found.json()["events"]] == ["start", "reset", "deletion"], found
        assert "the topic __milepost_history" in found.out


def polls_until_it_may_follow(cli: Cli, shell: Shell, as_alice: str, place: str) -> None:
    reset(shell, 8)
    recorder = record(cli, as_alice, place, "--poll-interval", "0.2")
    assert change(recorder) == ("start", None, 8, False)
    reset(shell, 4)
    assert change(recorder) == ("reset", 8, 4, False)
    recorder.end()
    recorder = record(cli, as_alice, place, "--poll-interval", "0.2")
    reset(shell, 2)
    assert change(recorder) == ("reset", 4, 2, False)
    ended = recorder.stop()
    assert ended.ok() == "" and "so the recorder polls every 0.2s" in ended.err, ended
    reset(shell, 1)
    recorder = record(cli, place)
    first = change(recorder)
    # The recorder follows from the start of its last whole poll, so a move during that poll comes again.
    assert (change(recorder) if first == ("reset", 4, 2, True) else first) == ("reset", 2, 1, True)
    assert recorder.stop().ok() == ""


def test_record_outlives_its_server(pytestconfig: pytest.Config, own_server: Server) -> None:
    cli = Cli(pytestconfig.getoption("--cli"), own_server)
    try:
        cli.run("topic", "create", "t", "--partitions", "1").ok()
        cli.run("produce", "t", stdin="record\n" * 9).ok()
        recorder = record(cli, "--recorded", "topic:", "--timeout", "20", "--sample-interval", "0.1")
        cli.run("group", "create", "billing", "7", "--topic", "t", "--yes").ok()
        assert change(recorder) == ("start", None, 7, True)
        own_server.kill()
        assert any("the recording waits" in line for line in recorder.process.stderr)
        own_server.start()
        cli.run("group", "reset", "billing", "3", "--all", "--yes").ok()
        assert change(recorder) == ("reset", 7, 3, True)
        assert recorder.stop().ok() == ""
    finally:
        cli.end()


@pytest.mark.own_binary
def test_bench_measures_the_history(pytestconfig: pytest.Config, own_server: Server, tmp_path: pathlib.Path) -> None:
    program = pytestconfig.getoption("--bench")
    if not program:
        pytest.skip("needs `bench`, which the Rust tests build")

    def bench(*arguments: str) -> str:
        command = [program, "history", *arguments, "--groups=20", f"--folder={tmp_path}"]
        return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True, timeout=3 * PATIENCE_SECONDS).stdout

    day = bench("day", "--hours=1", "--topics=3")
    assert "in each partition 60 positions and 60 ends of the log" in day, day
    server = [f"--bootstrap={own_server.bootstrap}", f"--binary={pytestconfig.getoption('--cli')}"]
    followed = bench("follow", *server, "--rate=100", "--connections=4", "--seconds=3")
    assert "caught up" in followed and "MB at most" in followed, followed
    assert not list(tmp_path.iterdir())
