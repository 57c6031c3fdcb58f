"""Counts the instructions of a commit with and without the history, under callgrind.

    PYTHONPATH=interop python3 comparisons/history_instructions.py target/release/milepost

Each figure is the difference between a long and a short run, so the start and the stop of the server do not count.
"""

import pathlib
import re
import sys
import tempfile
from contextlib import ExitStack

from harness import wire
from harness.server import Milepost

CONNECTIONS = 64
SHORT_ROUNDS, LONG_ROUNDS = 50, 550


def instructions(program: str, has_history: bool, partitions: int, rounds: int) -> int:
    """All instructions of a server in which each connection commits for a group of its own in each round."""
    with tempfile.TemporaryDirectory() as folder, ExitStack() as stack:
        counts = pathlib.Path(folder, "callgrind.out")
        wrapper = ["valgrind", "--tool=callgrind", f"--callgrind-out-file={counts}"]
        server = Milepost([program, "serve"], folder, {"milepost.history.enable": str(has_history).lower()}, wrapper=wrapper).start()
        stack.callback(server.end)
        connections = {f"group-{number}": stack.enter_context(server.connect()) for number in range(CONNECTIONS)}
        wire.create_topic(connections["group-0"], "orders", partitions)
        for group, connection in connections.items():
            wire.find_coordinator(connection, group)
        for offset in range(rounds):
            offsets = {("orders", partition): (offset, "") for partition in range(partitions)}
            for group, connection in connections.items():
                connection.send(wire.OFFSET_COMMIT, 7, wire.commit_body(group, offsets))
            for connection in connections.values():
                if (codes := set(wire.read_commit(connection.receive()).values())) != {wire.NO_ERROR}:
                    sys.exit(f"a commit failed with {codes}")
        server.stop()
        return int(re.findall(r"^(?:summary|totals): (\d+)", counts.read_text(), re.MULTILINE)[0])


def per_commit(program: str, has_history: bool, partitions: int) -> float:
    short, long = (instructions(program, has_history, partitions, rounds) for rounds in (SHORT_ROUNDS, LONG_ROUNDS))
    return (long - short) / (LONG_ROUNDS - SHORT_ROUNDS) / CONNECTIONS


def main() -> None:
    for partitions in (1, 10):
        without, with_history = (per_commit(sys.argv[1], has_history, partitions) for has_history in (False, True))
        print(f"{partitions} partitions: {without:.0f} without, {with_history:.0f} with the history: {with_history / without:.2f} x")


if __name__ == "__main__":
    main()
