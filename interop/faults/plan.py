"""Which faults a seed plays. The same seed gives the same plan; real processes do not repeat their timing."""

import itertools
import random
from collections import namedtuple

# Methods of `Play`. After the first ones, the other servers must answer while the fault lasts.
LOSSES = ("kill", "terminate", "sleep", "vanish", "cut_from_store")
OF_A_SERVER = (*LOSSES, "hand_over", "cut_from_servers", "cut_outgoing", "cut_incoming", "delay")
OF_THE_STORE = ("store_hangs", "store_is_full", "store_is_down", "store_denies_writes")
# No other fault overlaps with these.
ALONE = ("kill_all", "store_goes_back", "store_loses_object")
KINDS = (*OF_A_SERVER, *OF_THE_STORE, *ALONE)

# `victim` counts from the owner, which is 0. `seed` decides the details.
Fault = namedtuple("Fault", "kind victim seconds seed")


def plan(seed, count, only=None):
    """Lists of one or two faults that overlap, `count` in all. At first, each kind hits the owner alone; so does `only`."""
    dice = random.Random(seed)

    def fault(kind, victim):
        # Some outlast the timeout of a commit.
        seconds = dice.uniform(5, 8) if dice.random() < 0.1 else dice.uniform(0.1, 3)
        return Fault(kind, victim, round(seconds, 2), dice.getrandbits(32))

    if only:
        yield from ([fault(only, 0)] for _ in range(count))
        return
    for turn in itertools.count():
        for kind in dice.sample(KINDS, len(KINDS)):
            faults = [fault(kind, dice.choice([0, 0, 0, 1, 2]) if turn else 0)]
            if turn and kind not in ALONE and dice.random() < 0.4:
                # Often the server that is taking over.
                victim = dice.choice([one for one in range(3) if one != faults[0].victim or kind in OF_THE_STORE])
                faults.append(fault(dice.choice(OF_A_SERVER + (() if kind in OF_THE_STORE else OF_THE_STORE)), victim))
            yield faults[:count]
            count -= len(faults)
            if count <= 0:
                return
