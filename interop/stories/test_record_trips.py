"""The commands that read records take few round trips, and download little more than they need."""

import contextlib
import json
import pathlib
import time

import pytest

from harness import batches, shapes, wire
from harness.cli import Cli
from harness.shapes import Shape
from harness.trips import Distance

KINDS = ["milepost", "kafka"]


@pytest.fixture
def start(pytestconfig, new_server, request):
    """Starts a new server of a kind. Returns it, the program for it, and a function that counts a command."""
    with contextlib.ExitStack() as stack:

        def start(kind):
            server = request.getfixturevalue("kafka_server")() if kind == "kafka" else new_server().start()
            stack.callback(server.end)
            cli = Cli(pytestconfig.getoption("--cli"), server)
            stack.callback(cli.end)
            distance = stack.enter_context(contextlib.closing(Distance([server.port])))
            return server, cli, lambda *arguments: distance.run(cli, *arguments)

        yield start


def connections(counted):
    return sum(wave["connect"] for wave in counted.waves)


@pytest.mark.parametrize("kind", KINDS)
def test_consume_needs_one_connection_and_five_round_trips(start, kind):
    server, cli, count = start(kind)
    shapes.fill(cli, [server], Shape())
    for flags, lines in ((["-n", "1"], 1), (["-e"], 10 * shapes.RECORDS)):
        counted = count("consume", "topic-0", *flags)
        assert len(counted.ran.lines()) == lines
        assert (counted.trips, connections(counted)) == (5, 1), counted


@pytest.mark.parametrize("batch_count", [1, 45])
@pytest.mark.parametrize("kind", KINDS)
def test_peek_downloads_each_needed_batch_once(start, kind, batch_count):
    server, cli, count = start(kind)
    shape = Shape(partitions=200)
    values = [json.dumps({"text": "x" * 988}).encode()] * 450
    values[100] = b"unusual"
    size = len(values) // batch_count
    shapes.fill(cli, [server], shape, values[:size])
    for first in range(size, len(values), size):
        shapes.produce([server], "topic-0", set(range(shape.partitions)), batches.batch(values[first : first + size]))

    counted = count("group", "peek", "group-0")
    assert counted.ran.ok().count("unusual") == shape.partitions
    # In 200 partitions, it compares the values from 10 offsets before the position to 250 after it.
    needed = [values[first : first + size] for first in range(0, shapes.COMMITTED + 250, size)]
    needed_bytes = shape.partitions * sum(len(batches.batch(batch)) for batch in needed)
    print(f"\n{counted.downloaded['Fetch']} bytes for {needed_bytes}, in {counted.trips} round trips")
    assert needed_bytes <= counted.downloaded["Fetch"] <= 1.05 * needed_bytes, counted
    assert counted.trips <= 16 and connections(counted) == 1, counted


def count_searches(start, kind, shape):
    """Counts the commands that search in each partition. Every group ends where it was."""
    server, cli, count = start(kind)
    shapes.fill(cli, [server], shape)
    # A mark is proof only if the log begins with an older record.
    now_ms = int(time.time() * 1000)
    for age_ms in (2, 1):
        batch = batches.batch([f"new {number}".encode() for number in range(10)], timestamp=now_ms - age_ms)
        shapes.produce([server], "topic-0", set(range(shape.partitions)), batch)
    with server.connect() as connection:
        last = batches.batch([b"last"], keys=[b"sought"], timestamp=now_ms, headers=[(b"ticket", b"17")])
        assert wire.produce(connection, "topic-0", 3, last)[0] == wire.NO_ERROR
    first = shape.group_names[0]
    exported = pathlib.Path(cli.folder.name) / "export.jsonl"
    counts = {}

    def run(name, *arguments):
        counts[name] = count(*arguments)
        return counts[name].ran

    def planned(name, *arguments):
        groups = run(name, "group", *arguments, "--dry-run", "--format", "json").json()["groups"]
        return {row["new_offset"] for group in groups for row in group["partitions"]}, sum(len(group["partitions"]) for group in groups)

    for flag, text in (("--key", "sought"), ("--header", "ticket=17"), ("--value", "ast")):
        traced = run(f"trace {flag}", "trace", "topic-0", flag, text, "--format", "json").json()["records"]
        assert [(record["partition"], len(record["groups"])) for record in traced] == [(3, shape.groups)]

    position = shapes.RECORDS + 10
    cli.run("group", "reset", *shape.group_names, str(position), "--topic", "topic-0", "--yes").ok()
    exported.write_text(run("export", "group", "export", *shape.group_names, "--fingerprints").ok())
    assert planned("copy", "copy", first, "copied", "--by-record") == ({position}, shape.partitions)
    cli.run("group", "delete", *shape.group_names, "--yes").ok()
    for way in ("--by-record", "--by-time"):
        assert planned(f"import {way}", "import", str(exported), way) == ({position}, shape.groups * shape.partitions)
    print(f"\n{shape}:", ", ".join(f"{name} {counted.trips}" for name, counted in counts.items()))
    return counts


@pytest.mark.parametrize("kind", KINDS)
def test_searches_advance_together(start, kind):
    small = count_searches(start, kind, Shape())
    for name, counted in small.items():
        assert counted.trips <= (16 if name.startswith("trace") else 24), f"{name}\n{counted!r}"
    for shape in (Shape(partitions=1000), Shape(groups=100)):
        for name, counted in count_searches(start, kind, shape).items():
            assert counted.trips <= 1.5 * small[name].trips, f"{name} with {shape}\n{counted!r}"
