"""What the clients saw, and the rules that it must keep. The checker knows nothing of servers and faults.

Times are of one monotonic clock, and only their order counts. A request without a success has the end `NEVER`: it may take effect
at any later time, or not at all.
"""

import bisect
import itertools
import math
from collections import Counter, defaultdict, namedtuple
from dataclasses import dataclass, field

NEVER = math.inf

# Each value is sent in one record. Each offset is sent in one commit.
Produced = namedtuple("Produced", "begin end value offset")
Committed = namedtuple("Committed", "begin end partition offset")
# The committed offset of a partition; None if there is none.
OffsetRead = namedtuple("OffsetRead", "begin end partition offset")
# The end of the log, and the leader epoch of the owner that answered.
EndRead = namedtuple("EndRead", "begin end offset epoch")
Record = namedtuple("Record", "offset value epoch")
# It writes its number into each topic of transactions, and commits it as an offset. `outcome` is `committed` if that was acknowledged,
# `unknown` if it was only requested, otherwise `aborted`. `offset` is the stable offset between this transaction and the next.
Transaction = namedtuple("Transaction", "producer number outcome offset")


@dataclass
class History:
    produced: list = field(default_factory=list)
    committed: list = field(default_factory=list)
    offsets_read: list = field(default_factory=list)
    ends_read: list = field(default_factory=list)
    fetched: list = field(default_factory=list)
    transactions: list = field(default_factory=list)
    # Read after the last fault: all records, and for each topic of transactions the (producer, number) of its committed records.
    log: list = field(default_factory=list)
    visible: dict = field(default_factory=dict)


def check(history):
    """The violations, each as (rule, what was seen)."""
    return [found for rules in (check_log, check_owners, check_offsets, check_transactions) for found in rules(history)]


class Highest:
    """Finds the highest of the things that were known before a time."""

    def __init__(self, timed):
        timed = sorted(timed)
        self.times = [time for time, _ in timed]
        self.highest = [-1, *itertools.accumulate((thing for _, thing in timed), max)]

    def before(self, time):
        return self.highest[bisect.bisect_left(self.times, time)]


def acknowledged(requests):
    return [one for one in requests if one.end != NEVER]


def check_log(history):
    at = {record.offset: record for record in history.log}
    for one in acknowledged(history.produced):
        if one.offset not in at or at[one.offset].value != one.value:
            yield "record lost", f"{one}, but the log has {at.get(one.offset)}"
    for record in set(history.fetched) - set(history.log):
        yield "record changed", f"{record} was read, but the log has {at.get(record.offset)}"
    for value in Counter(record.value for record in history.log) - Counter(one.value for one in history.produced):
        yield "record doubled", f"the log has {value} more often than it was sent"
    ends = [(one.end, one.offset + 1) for one in acknowledged(history.produced)]
    ends = Highest(ends + [(one.end, one.offset) for one in history.ends_read])
    for one in acknowledged(history.produced) + history.ends_read:
        if one.offset < ends.before(one.begin):
            yield "log went back", f"{one}, but the log had reached {ends.before(one.begin)}"


def check_owners(history):
    """Once an owner has answered, no earlier owner accepts a new request. And no two of them give out the same offset."""
    produced = acknowledged(history.produced)
    for offset, count in Counter(one.offset for one in produced).items():
        if count > 1:
            yield "two owners", f"{count} records were acknowledged at offset {offset}"
    for before, record in zip(history.log, history.log[1:]):
        if record.epoch < before.epoch:
            yield "two owners", f"{record} follows {before}"
    written_in = {record.value: record.epoch for record in history.log}
    answers = [(one, written_in[one.value]) for one in produced if one.value in written_in]
    answers += [(one, one.epoch) for one in history.ends_read]
    epochs = Highest((one.end, epoch) for one, epoch in answers)
    for one, epoch in answers:
        if epoch < epochs.before(one.begin):
            yield "two owners", f"epoch {epoch} answered {one} after epoch {epochs.before(one.begin)} had answered"


def check_offsets(history):
    """The offset of each partition must be a linearizable register.

    An offset was set by the first end of a request that wrote or read it, and was not replaced before the last begin of one. With unique
    values, there is an order unless this puts each of two offsets before the other (Gibbons and Korach, "Testing shared memories").
    """
    sent = {(one.partition, one.offset): one.begin for one in history.committed}
    for one in history.offsets_read:
        if one.offset is not None and one.end < sent.get((one.partition, one.offset), NEVER):
            yield "offset invented", f"{one}, which nobody had sent"
    partitions = defaultdict(lambda: {None: (-NEVER, -NEVER)})
    for one in history.committed + history.offsets_read:
        set_by, kept_until = partitions[one.partition].get(one.offset, (NEVER, -NEVER))
        partitions[one.partition][one.offset] = min(set_by, one.end), max(kept_until, one.begin)
    for partition, spans in partitions.items():
        earlier = []
        for offset, (set_by, kept_until) in sorted(spans.items(), key=lambda entry: entry[1]):
            earlier = [other for other in earlier if set_by < spans[other][1]]
            for other in earlier:
                if spans[other][0] < kept_until:
                    yield "offset went back", f"partition {partition} had {other} {spans[other]} around {offset} {spans[offset]}"
            earlier.append(offset)


def check_transactions(history):
    topics = [Counter(records) for records in history.visible.values()]
    begun = Counter((one.producer, one.number) for one in history.transactions)
    for record in itertools.chain.from_iterable(topic - begun for topic in topics):
        yield "record doubled", f"a topic has {record} more often than it was sent"
    last_visible = {}
    for one in history.transactions:
        found = [(one.producer, one.number) in topic for topic in topics]
        if any(found):
            last_visible[one.producer] = one.number
        if any(found) != all(found):
            yield "transaction torn", f"only some topics have {one}"
        elif one.outcome == "committed" and not any(found):
            yield "transaction lost", f"no topic has {one}"
        elif one.outcome == "aborted" and any(found):
            yield "abort ignored", f"the topics have {one}"
        elif one.offset != last_visible.get(one.producer):
            yield "transaction torn", f"{one}, but its last committed records are those of {last_visible.get(one.producer)}"
