"""The commands that `test_round_trips.py` leaves out do not take more round trips in a larger cluster either.

`-s` prints the counts. A failure shows the requests of each round trip.
"""

import contextlib

import pytest

from harness import shapes, wire
from harness.cli import Cli
from harness.shapes import Shape
from harness.trips import Distance

SHAPES = [Shape(), Shape(groups=100), Shape(topics=100), Shape(partitions=1000)]
# These ask the same questions as `group describe GROUP` and `group list --lag`, and have their goal.
LAG_COMMANDS = ["group describe group-0 --format json", "group describe --all", "group list --lag --topic topic-0"]
LAG_GOAL = 8
ACKNOWLEDGE = "group acknowledge group-0 --reason intended"
# They run in this order. Each has a word that it must print.
COMMANDS = {
    **dict.fromkeys(LAG_COMMANDS, "group-0"),
    "group describe group-0 --commit-times": "COMMITTED-AT",
    "group list": "group-0",
    "group list --topic topic-0": "group-0",
    "group list --unused-for 1h --format json": "groups",
    "group state --all": "group-0",
    "group members --all --format json": "groups",
    "group forecast group-0": "topic-0",
    "group forecast group-0 earliest": "topic-0",
    "group history group-0": "WHAT",
    "group history --format json": "events",
    "group snapshot create --name saved --all": "saved",
    "group snapshot diff saved --format json": "differences",
    "group retention group-0": "group-0",
    "group config group-0 --all": "consumer.session.timeout.ms",
    "offsets history group-0": "topic-0",
    "offsets dump --group group-0": "topic-0",
    "topic list --groups": "group-0",
    "topic describe {topics}": "topic-0",
    "topic config topic-0 --set retention.ms=300000000 --yes": "retention.ms",
    "topic alter topic-0 --partitions {one_more} --yes": "group-0",
    "topic alter topic-0 --partitions {two_more} --no-init-offsets --yes": "topic-0",
    ACKNOWLEDGE: "topic-0",
    "group protect group-0 --yes": "group-0",
    "topic delete {topics} --yes": "deleted topic-0",
}


def skip_to_end(server, shape):
    with server.connect() as connection:
        errors = wire.commit(connection, "group-0", dict.fromkeys(shape.all_partitions, (shapes.RECORDS, "")))
    assert set(errors.values()) == {wire.NO_ERROR}


def count(binary, server, shape, commands):
    cli = Cli(binary, server)
    values = {"topics": " ".join(shape.topic_names), "one_more": shape.partitions + 1, "two_more": shape.partitions + 2}
    counts = {}
    with contextlib.closing(Distance([server.port])) as distance, contextlib.ExitStack() as stack:
        stack.callback(server.end)
        stack.callback(cli.end)
        shapes.fill(cli, [server], shape)
        for command in commands:
            if command == ACKNOWLEDGE:
                skip_to_end(server, shape)
            counts[command] = distance.run(cli, *command.format(**values).split())
            assert COMMANDS[command] in counts[command].ran.ok(), command
    return counts


@pytest.mark.parametrize("kind", ["milepost", "kafka"])
def test_a_larger_cluster_takes_at_most_half_as_many_more(pytestconfig, new_server, request, kind):
    # Only our server protects groups.
    commands = [command for command in COMMANDS if kind == "milepost" or "protect" not in command]
    by_shape = []
    for shape in SHAPES:
        server = request.getfixturevalue("kafka_server")() if kind == "kafka" else new_server().start()
        by_shape.append(count(pytestconfig.getoption("--cli"), server, shape, commands))

    too_many = []
    for command in commands:
        small, *larger = (counts[command] for counts in by_shape)
        print(f"{command}:", small.trips, *(counted.trips for counted in larger))
        if command in LAG_COMMANDS and small.trips > LAG_GOAL:
            too_many.append(f"{command}\n{small!r}")
        for shape, counted in zip(SHAPES[1:], larger, strict=True):
            if counted.trips > 1.5 * small.trips:
                too_many.append(f"{command}: {small.trips} in the small case; with {shape}:\n{counted!r}")
    assert not too_many, "\n".join(too_many)
