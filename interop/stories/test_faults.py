"""Real clusters keep their promises under every kind of fault, and the checker would notice if they did not."""

import pytest

from faults.__main__ import missing, play, store_of
from faults.history import NEVER, Committed, EndRead, History, OffsetRead, Produced, Record, Transaction, check
from faults.plan import KINDS, plan

pytestmark = pytest.mark.own_binary


@pytest.mark.parametrize("seed", [1, 2], ids=store_of)
def test_a_cluster_survives_each_kind_of_fault(pytestconfig, request, seed):
    if store_of(seed) == "postgres":
        request.getfixturevalue("network_threads")
    store_server = pytestconfig.getoption("--store-server")
    if reason := missing() if store_server else "no server compatible with S3 on this machine":
        pytest.skip(reason)
    result = play(pytestconfig.getoption("--milepost"), store_server, seed, len(KINDS))
    assert result["faults"] == dict.fromkeys(KINDS, 1)
    assert result["counts"]["owners that wrote records"] > 1
    assert result["counts"]["transactions committed"] > 0


def test_a_seed_decides_the_plan():
    assert list(plan(7, 100)) == list(plan(7, 100)) != list(plan(8, 100))
    assert all(sum(map(len, plan(7, count))) == count for count in range(1, 100))


def sound():
    """A takeover at time 5. A record, a commit and two transactions have no answer; the commit takes effect late."""
    return History(
        produced=[Produced(1, 2, "a", 0), Produced(3, NEVER, "gone", None), Produced(6, 7, "b", 1)],
        committed=[Committed(1, 2, 0, 10), Committed(3, NEVER, 0, 11), Committed(6, 7, 0, 12)],
        offsets_read=[OffsetRead(0, 3, 0, None), OffsetRead(5, 8, 0, 10), OffsetRead(8, 9, 0, 12), OffsetRead(10, 11, 0, 11)],
        ends_read=[EndRead(3, 9, 1, 1), EndRead(8, 9, 2, 2)],
        fetched=[Record(0, "a", 1)],
        transactions=[
            Transaction("p", 1, "committed", 1),
            Transaction("p", 2, "aborted", 1),
            Transaction("p", 3, "unknown", 3),
            Transaction("p", 4, "unknown", 3),
        ],
        log=[Record(0, "a", 1), Record(1, "b", 2)],
        visible={"left": [("p", 1), ("p", 3)], "right": [("p", 1), ("p", 3)]},
    )


def test_the_checker_accepts_what_the_protocol_allows():
    assert check(sound()) == []


@pytest.mark.parametrize(
    "rule, damage",
    [
        ("record lost", lambda history: history.log.pop()),
        ("record lost", lambda history: history.produced.append(Produced(3, 4, "replaced", 1))),
        ("record changed", lambda history: history.fetched.append(Record(1, "gone", 1))),
        ("record doubled", lambda history: history.log.append(Record(2, "b", 2))),
        ("record doubled", lambda history: history.visible["left"].append(("p", 1))),
        ("log went back", lambda history: history.ends_read.append(EndRead(8, 9, 1, 2))),
        ("two owners", lambda history: history.produced.append(Produced(6, 8, "of the sleeper", 1))),
        ("two owners", lambda history: history.log.append(Record(2, "gone", 1))),
        ("two owners", lambda history: history.ends_read.append(EndRead(8, 9, 2, 1))),
        ("offset went back", lambda history: history.offsets_read.append(OffsetRead(7.5, 7.6, 0, 10))),
        ("offset went back", lambda history: history.offsets_read.append(OffsetRead(3, 4, 0, None))),
        ("offset went back", lambda history: history.offsets_read.append(OffsetRead(12, 13, 0, 12))),
        ("offset went back", lambda history: history.committed.append(Committed(3, 4, 0, 13))),
        ("offset invented", lambda history: history.offsets_read.append(OffsetRead(12, 13, 1, 12))),
        ("offset invented", lambda history: history.offsets_read.append(OffsetRead(4, 5, 0, 12))),
        ("transaction torn", lambda history: history.visible["left"].pop()),
        ("transaction torn", lambda history: history.transactions.append(Transaction("p", 5, "aborted", 5))),
        ("transaction torn", lambda history: [topic.append(("p", 4)) for topic in history.visible.values()]),
        ("transaction lost", lambda history: [topic.pop(0) for topic in history.visible.values()]),
        ("abort ignored", lambda history: [topic.append(("p", 2)) for topic in history.visible.values()]),
    ],
)
def test_the_checker_finds(rule, damage):
    history = sound()
    damage(history)
    assert rule in dict(check(history))
