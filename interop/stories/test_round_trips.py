"""The everyday commands take few round trips in a row, whatever the number of groups, topics and partitions.

`-s` prints the counts. A failure shows the requests of each round trip.
"""

import contextlib
import pathlib

import pytest

from harness import shapes
from harness.beside import Brokers
from harness.cli import Cli
from harness.shapes import Shape
from harness.trips import Distance

GOALS = {
    "describe": 8,
    "export": 8,
    "list --lag": 8,
    "peek": 16,
    "trace": 16,
    "doctor": 16,
    "copy": 12,
    "reset back": 12,
    "undo": 16,
    "reset forward": 12,
    "import": 12,
    "delete": 12,
    "import anew": 12,
}
SMALL = Shape()
MEDIUM = {"100-groups": Shape(groups=100), "100-topics": Shape(topics=100), "1000-partitions": Shape(partitions=1000)}
LARGE = {"5000-groups": Shape(groups=5000), "10000-partitions": Shape(partitions=10_000)}


def count(binary, brokers, shape):
    """Runs each command of `GOALS` on a new cluster, for all groups where it can take many."""
    cli = Cli(binary, brokers[0])
    with contextlib.closing(Distance([broker.port for broker in brokers])) as distance, contextlib.ExitStack() as stack:
        stack.callback(cli.end)
        shapes.fill(cli, brokers, shape)
        first = shape.group_names[0]
        groups = shape.group_names
        topics = ["--topic", "topic-0"] if shape.topics == 1 else ["--all-topics"]
        exported = pathlib.Path(cli.folder.name) / "export.jsonl"
        counts = {}

        def run(name, *arguments):
            counts[name] = distance.run(cli, *arguments)
            return counts[name].ran.ok()

        def offsets(group):
            described = cli.run("group", "describe", group, "--format", "json").json()["groups"][0]
            assert len(described["partitions"]) == len(shape.all_partitions)
            return {partition["offset"] for partition in described["partitions"]}

        assert "total lag" in run("describe", "group", "describe", *groups)
        exported.write_text(run("export", "group", "export", *groups))
        assert groups[-1] in run("list --lag", "group", "list", "--lag")
        assert f"record {shapes.COMMITTED}" in run("peek", "group", "peek", first)
        assert first in run("trace", "trace", "topic-0:3", "15")
        # Its waits for a commit are no round trips.
        counts["doctor"] = distance.run(cli, "doctor", first)
        assert first in counts["doctor"].ran.out

        run("copy", "group", "copy", first, "copied", "--yes")
        assert offsets("copied") == {shapes.COMMITTED}
        run("reset back", "group", "reset", *groups, "5", *topics, "--yes")
        assert offsets(groups[-1]) == {5}
        run("undo", "group", "undo", first, "--yes")
        assert offsets(first) == {shapes.COMMITTED}
        run("reset forward", "group", "reset", *groups, "latest", *topics, "--yes")
        assert offsets(groups[-1]) == {shapes.RECORDS}
        run("import", "group", "import", str(exported), "--yes")
        assert offsets(first) == {shapes.COMMITTED}
        run("delete", "group", "delete", *groups, "--yes")
        assert [group["group"] for group in cli.run("group", "list", "--format", "json").json()["groups"]] == ["copied"]
        run("import anew", "group", "import", str(exported), "--yes")
        assert offsets(first) == {shapes.COMMITTED}
    print(f"\n{shape}:", ", ".join(f"{name} {counted.trips}" for name, counted in counts.items()))
    return counts


def check(counts, limits):
    over = [f"{name}: more than {limits[name]}\n{counted!r}" for name, counted in counts.items() if counted.trips > limits[name]]
    assert not over, "\n".join(over)


@pytest.fixture
def count_on(pytestconfig, new_server, request):
    """Counts on a new server of a kind: `count_on("kafka", shape)`."""

    def count_on(kind, shape):
        server = request.getfixturevalue("kafka_server")() if kind == "kafka" else new_server().start()
        try:
            return count(pytestconfig.getoption("--cli"), [server], shape)
        finally:
            server.end()

    return count_on


@pytest.mark.parametrize("kind", ["milepost", "kafka"])
def test_a_small_case_meets_the_goals(count_on, kind):
    check(count_on(kind, SMALL), GOALS)


@pytest.mark.parametrize("size", MEDIUM)
@pytest.mark.parametrize("kind", ["milepost", "kafka"])
def test_a_medium_case_takes_half_as_much_again(count_on, kind, size):
    small = count_on(kind, SMALL)
    check(count_on(kind, MEDIUM[size]), {name: 1.5 * counted.trips for name, counted in small.items()})


@pytest.mark.parametrize("size", LARGE)
def test_a_large_case_takes_three_times_as_many(count_on, size):
    small = count_on("milepost", SMALL)
    check(count_on("milepost", LARGE[size]), {name: 3 * counted.trips for name, counted in small.items()})


def test_three_brokers_take_two_more(pytestconfig, tmp_path):
    brokers = Brokers(pytestconfig, str(tmp_path))
    try:
        started = [brokers.start() for _ in range(3)]
        check(count(pytestconfig.getoption("--cli"), started, SMALL), {name: goal + 2 for name, goal in GOALS.items()})
    finally:
        brokers.end()
