"""The record check accepts true claims and refuses false ones."""

import pytest

from harness.record_check import RecordCheck, UpTo, said


def judge(processed, last=(6,), **claims):
    check = RecordCheck()
    check.wrote(range(1, 6))
    check.processed(processed)

    def read_on():
        check.wrote([6])
        check.processed(last)

    check.judge(read_on, **claims)


def test_true_claims_pass():
    judge([1, 2, 3, 4, 5])
    judge([1, 4, 5], skips=2)
    judge([1, 4, 5], skips=UpTo(3))
    judge([1, 4, 5], skips=frozenset({2, 3}))
    judge([1, 2, 2, 2, 3, 4, 5], replays=2)


@pytest.mark.parametrize(
    ("processed", "claims", "message"),
    [
        ([1, 4, 5], {}, "skipped 2"),
        ([1, 4, 5], {"skips": 3}, "skipped 2"),
        ([1, 4, 5], {"skips": UpTo(1)}, "skipped 2"),
        ([1, 4, 5], {"skips": frozenset({2, 4})}, "skipped 2"),
        ([1, 2, 2, 3, 4, 5], {}, "replayed 1"),
        ([1, 2, 3, 4, 5, 9], {}, "never acknowledged"),
        ([1, 2, 3, 4, 5], {"last": (), "skips": 1}, "never got the last record"),
    ],
)
def test_false_claims_fail(processed, claims, message):
    with pytest.raises(AssertionError, match=message):
        judge(processed, **claims)


def test_claims_are_read_from_the_output():
    assert said("skips", "it skips 1,200 records and replays up to 3 messages") == 1200
    assert said("replays", "it skips 1,200 records and replays up to 3 messages") == UpTo(3)
    with pytest.raises(AssertionError, match="expected one number"):
        said("skips", "nothing to change")
