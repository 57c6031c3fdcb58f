"""The requests of the load that `harness.wire` lacks. Each returns the error code first."""

import struct

from faults.history import Record
from harness import batches, wire, wire_consumer
from harness.wire import array, i8, i32, i64, text
from harness.wire_consumer import NO_TAGS

FETCH_BYTES = 1 << 20
READ_UNCOMMITTED, READ_COMMITTED = 0, 1


def first_partition(reader):
    """Skips to the error code of the one partition of the one topic."""
    reader.i32(), reader.i32(), reader.text(), reader.i32(), reader.i32()
    return reader


def log_end(connection, topic):
    """The high watermark and the leader epoch."""
    asked = array([text(topic) + array([i32(0) + i32(-1) + i64(-1)])])
    reader = first_partition(connection.ask(wire.LIST_OFFSETS, 4, i32(-1) + i8(READ_UNCOMMITTED) + asked))
    error, _timestamp = reader.i16(), reader.i64()
    return error, reader.i64(), reader.i32()


def fetch(connection, topic, offset):
    """The offset of the next fetch, and the records without those of aborted transactions."""
    asked = array([text(topic) + array([i32(0) + i64(offset) + i32(FETCH_BYTES)])])
    body = i32(-1) + i32(0) + i32(0) + i32(FETCH_BYTES) + i8(READ_COMMITTED) + asked
    reader = first_partition(connection.ask(wire.FETCH, 4, body))
    error, _high_watermark, _last_stable = reader.i16(), reader.i64(), reader.i64()
    aborted = set(reader.array(lambda: (reader.i64(), reader.i64())))
    records = []
    for base_offset, _, _, whole in batches.headers(reader.blob() or b""):
        epoch, producer = struct.unpack_from(">i27xq", whole, 12)
        begun = {(one, first) for one, first in aborted if one == producer and first <= base_offset}
        if batches.is_control(whole):
            aborted -= begun
        elif not begun:
            records += [Record(at, value.decode(), epoch) for at, _, value in batches.records(whole)]
        offset = base_offset + batches.last_offset_delta(whole) + 1
    return error, offset, records


def stable_offsets(connection, group, topic, partitions):
    """{partition: committed offset or None}. It is an error if a transaction may still change one."""
    asked = wire_consumer.text(topic) + wire_consumer.array([i32(one) for one in partitions]) + NO_TAGS
    body = wire_consumer.text(group) + wire_consumer.array([asked]) + i8(1) + NO_TAGS
    reader = wire_consumer.ask(connection, wire.OFFSET_FETCH, 7, body)
    partition = lambda: reader.ended((reader.i32(), reader.i64(), reader.i32(), reader.text(), reader.i16()))
    found = sum(reader.array(lambda: reader.ended((reader.text(), reader.array(partition)))[1]), [])
    error = reader.i16() or next((error for *_, error in found if error), wire.NO_ERROR)
    assert error or len(found) == len(partitions), f"OffsetFetch left partitions out: {found}"
    return error, {partition: None if offset == -1 else offset for partition, offset, *_ in found}


def coordinator(connection, key, kind=0):
    """The host of the coordinator of a group, or with kind 1 of a transactional id."""
    reader = connection.ask(wire.FIND_COORDINATOR, 1, text(key) + i8(kind))
    _throttle, error, _message, _node = reader.i32(), reader.i16(), reader.text(), reader.i32()
    return error, reader.text()
