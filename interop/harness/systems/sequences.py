"""The seeds of the random sequences of moves."""

import os
from collections.abc import Collection, Iterable

import pytest

# The variable SEQUENCES sets the number of sequences for each set-up in the full tier.
SEEDS = range(int(os.environ.get("SEQUENCES", "1")))
ROUNDS = 3


def cases(set_ups: Iterable[tuple[object, ...]], in_ci: Collection[tuple[object, ...]] = ()) -> list[object]:
    """Each set-up with each seed. Only the first seed of the set-ups `in_ci` runs outside the full tier."""
    return [
        pytest.param(*set_up, seed, marks=() if seed == 0 and set_up in in_ci else pytest.mark.full_tier_only)
        for seed in SEEDS
        for set_up in set_ups
    ]
