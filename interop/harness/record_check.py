"""Judges a move, an undo or a restore by the records that a consumer got, in any system.

A story notes which numbered records a producer wrote and which a real consumer processed. At its end, `judge` compares both with
what milepost said. This file must never ask milepost for a position, a lag or a record.
"""

import collections
import dataclasses
import re
from collections.abc import Callable, Iterable


@dataclasses.dataclass(frozen=True)
class UpTo:
    """An upper bound, as in "skips up to 3 messages"."""

    count: int


# A number of records, a bound for it, or the records themselves.
Claim = int | UpTo | frozenset[int]


def said(verb: str, output: str) -> int | UpTo:
    """The number after a verb such as "skips" or "replays". The output must have exactly one such number."""
    found = set(re.findall(rf"\b{verb} (up to )?(\d[\d,]*) (?:record|message|entr|row|offset)", output))
    assert len(found) == 1, f"expected one number after {verb!r}, found {sorted(found)} in:\n{output}"
    [(bound, digits)] = found
    count = int(digits.replace(",", ""))
    return UpTo(count) if bound else count


@dataclasses.dataclass
class RecordCheck:
    """The records of one reader."""

    written: list[int] = dataclasses.field(default_factory=list)
    deliveries: collections.Counter[int] = dataclasses.field(default_factory=collections.Counter)

    def wrote(self, records: Iterable[int]) -> None:
        """Notes records that the system has acknowledged to their producer."""
        self.written.extend(records)

    def processed(self, records: Iterable[int]) -> list[int]:
        """Notes records that the consumer has processed, and returns them."""
        noted = list(records)
        self.deliveries.update(noted)
        return noted

    def skipped(self) -> list[int]:
        return [record for record in self.written if not self.deliveries[record]]

    def replayed(self) -> list[int]:
        """A record that came three times is listed twice."""
        return sorted((self.deliveries - collections.Counter(set(self.deliveries))).elements())

    def judge(self, read_on: Callable[[], object], skips: Claim = 0, replays: Claim = 0) -> None:
        """Fails unless the claims are true. The defaults are what "exact" and "no findings" mean for a reader that never moved back.

        `read_on` waits until the system has cleaned up, writes at least one more record, and lets the consumer read to the end.
        Without that record, a consumer that has stopped early would look like one that has skipped.
        """
        before = len(self.written)
        read_on()
        assert len(self.written) > before, "read_on wrote no record"
        assert len(set(self.written)) == len(self.written), "two records have the same number"
        assert self.deliveries[self.written[-1]], f"the consumer never got the last record, {self.written[-1]}"
        unwritten = sorted(set(self.deliveries) - set(self.written))
        assert not unwritten, f"the consumer got records that were never acknowledged: {excerpt(unwritten)}"
        for verb, claim, records in (("skipped", skips, self.skipped()), ("replayed", replays, self.replayed())):
            assert holds(claim, records), f"the claim was {claim}, but the consumer {verb} {len(records)}: {excerpt(records)}"


def holds(claim: Claim, records: list[int]) -> bool:
    if isinstance(claim, UpTo):
        return len(records) <= claim.count
    if isinstance(claim, frozenset):
        return sorted(records) == sorted(claim)
    return len(records) == claim


def excerpt(records: list[int]) -> str:
    return str(records) if len(records) <= 40 else f"{records[:20]} … {records[-20:]}"
