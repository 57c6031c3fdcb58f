"""Tables on a terminal of 80 columns, with long names that differ only in the middle or at the end."""

import re

import pytest

from harness import batches, wire
from harness.cli import Cli

pytestmark = pytest.mark.own_binary

WIDTH = 80
NAME = "prod.eu-central-1.commerce.fulfilment-{}.order-events-enrichment-consumer-v{}"
GROUPS = [NAME.format("a", 1), NAME.format("a", 2), NAME.format("b", 1), NAME.format("a", 1) * 2]
TOPICS = [f"prod.eu-central-1.commerce.fulfilment.{part}.order-events.enriched.compacted.v1" for part in ("north", "south")]
BUSY, IDLE = GROUPS[:2]
TABLES = f"""
    group list
    group list --lag
    group list --format wide
    group describe {BUSY}
    group describe {BUSY} --format wide
    group describe {BUSY} --no-headers
    group describe --all --by topic
    group describe --all --by group
    group members {BUSY}
    group state {BUSY}
    group peek {IDLE}
    group forecast {IDLE}
    group reset {IDLE} earliest --all-topics --dry-run
    group delete {IDLE} --dry-run
    group operations
    group snapshot list
    topic list
    topic describe {TOPICS[0]}
    topic config {TOPICS[0]} --all
    doctor
"""


def on_terminal(cli, words, width):
    # A dumb terminal gets no progress bar.
    screen = cli.screen(*words, width=width, TERM="dumb")
    screen.ended()
    return screen.seen.splitlines()


def test_tables_fit_and_lose_nothing(pytestconfig, own_server, request):
    cli = Cli(pytestconfig.getoption("--cli"), own_server)
    request.addfinalizer(cli.end)
    with own_server.connect() as connection:
        for topic in TOPICS:
            cli.run("topic", "create", topic, "-p", "2", "-c", "retention.ms=-1").ok()
            wire.produce(connection, topic, 0, batches.batch([b"a value of some words " * 5] * 10))
        for number, group in enumerate(GROUPS):
            offsets = {(topic, partition): ((1 - partition) * number, "") for topic in TOPICS for partition in (0, 1)}
            wire.commit(connection, group, offsets)
    cli.run("group", "reset", IDLE, "2", "-t", f"{TOPICS[0]}:0", "--yes", "--reason", "a reason of many words " * 5).ok()
    assert cli.start("consume", TOPICS[0], "--group", BUSY).line()

    for command in TABLES.strip().splitlines():
        words = command.split()
        piped = cli.run(*words).out.splitlines()
        lines = on_terminal(cli, words, WIDTH)
        shown = "\n".join([command, *lines])
        assert piped, command
        # Sentences, commands and a word that no line can hold are left to the terminal.
        assert [line for line in lines if len(line) > WIDTH and " " in line and not re.match("milepost[: ]|forecast", line)] == [], shown
        assert [name for name in GROUPS + TOPICS if name in "".join(piped) and name not in shown.removeprefix(command)] == [], shown

    listed = on_terminal(cli, ["group", "list", "--lag"], WIDTH)
    assert all(name in listed for name in GROUPS[:3]), "each name is whole, on a line of its own"
    described = ["group", "describe", IDLE, "--columns", "group,topic,partition,committed"]
    assert "".join(on_terminal(cli, described, WIDTH)).count(IDLE) == 1
    piped = cli.run(*described).lines()
    assert [line.split()[0] for line in piped] == ["GROUP", *[IDLE] * 4] and on_terminal(cli, described, 250) == piped
