"""The seeds of the random sequences of moves."""

import os
from collections.abc import Iterable

# The variable SEQUENCES sets the number of sequences for each set-up.
SEEDS = range(int(os.environ.get("SEQUENCES", "1")))
ROUNDS = 3


def cases(set_ups: Iterable[tuple[object, ...]]) -> list[tuple[object, ...]]:
    """Each set-up with each seed."""
    return [(*set_up, seed) for seed in SEEDS for set_up in set_ups]
