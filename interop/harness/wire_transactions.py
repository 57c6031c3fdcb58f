"""Encodes requests of transactional producers by hand, in the flexible versions that current clients send.

A request is a value. `ask` sends several at once, so that the server has the next one before a client could have read the
previous answer.
"""

from collections import namedtuple

from harness import batches, wire, wire_consumer
from harness.patience import wait_until
from harness.wire import i8, i16, i32, i64
from harness.wire_consumer import NO_TAGS, array, number, text

ADD_PARTITIONS, ADD_OFFSETS, END_TXN, TXN_OFFSET_COMMIT = 24, 25, 26, 28
DESCRIBE_TRANSACTIONS, LIST_TRANSACTIONS = 65, 66

INVALID_PRODUCER_EPOCH = 47
INVALID_TXN_STATE = 48
INVALID_PRODUCER_ID_MAPPING = 49
CONCURRENT_TRANSACTIONS = 51
PRODUCER_FENCED = 90
TRANSACTION_ABORTABLE = 120

# A producer as it names itself.
Producer = namedtuple("Producer", "transactional_id id epoch")
# `read` gets the answer behind the correlation id.
Request = namedtuple("Request", "api version body read")


def ask(connection, *requests):
    """Sends the requests in one piece; what each answer says, in their order."""
    frames = [connection.frame(one.api, one.version, NO_TAGS + one.body + NO_TAGS) for one in requests]
    connection.send_bytes(b"".join(frames))
    return [one.read(_past_header(connection.receive())) for one in requests]


def _past_header(plain):
    reader = wire_consumer.Reader(plain)
    reader.tags()
    return reader


def _identity(producer):
    return i64(producer.id) + i16(producer.epoch)


def _code(reader):
    reader.i32()
    return reader.i16()


def _only(entries):
    assert len(entries) == 1, f"one was asked for: {entries}"
    return entries[0]


def init(transactional_id, known=None, version=4):
    """The code and the new producer. `known`: whom the producer takes itself for."""

    def read(reader):
        error = _code(reader)
        return error, Producer(transactional_id, reader.i64(), reader.i16())

    identity = _identity(known or Producer(None, -1, -1))
    return Request(wire.INIT_PRODUCER_ID, version, text(transactional_id) + i32(60_000) + identity, read)


def end(producer, mode, version):
    """The code and, from version 5 on, the producer of the next transaction. `mode` is `commit` or `abort`."""

    def read(reader):
        error = _code(reader)
        is_told = error == wire.NO_ERROR and version >= 5
        return error, Producer(producer.transactional_id, reader.i64(), reader.i16()) if is_told else producer

    body = text(producer.transactional_id) + _identity(producer) + i8(mode == "commit")
    return Request(END_TXN, version, body, read)


def find_coordinator(connection, transactional_id):
    """Waits for the coordinator: a server has none before the first transactional id is asked for."""

    def is_there():
        reader = connection.ask(wire.FIND_COORDINATOR, 1, wire.text(transactional_id) + i8(1))
        return _code(reader) == wire.NO_ERROR

    wait_until(is_there)
    wait_until(lambda: ask(connection, describe(transactional_id))[0][0] != wire.COORDINATOR_LOAD_IN_PROGRESS)


def _partition_codes(reader):
    """The code of the one partition of the one topic."""
    partition = lambda: reader.ended((reader.i32(), reader.i16()))
    topic = lambda: reader.ended((reader.text(), _only(reader.array(partition))[1]))
    return _only(reader.array(topic))[1]


def add_partition(producer, topic, partition=0):
    def read(reader):
        reader.i32()
        return _partition_codes(reader)

    listed = array([text(topic) + array([i32(partition)]) + NO_TAGS])
    return Request(ADD_PARTITIONS, 3, text(producer.transactional_id) + _identity(producer) + listed, read)


def add_offsets(producer, group):
    return Request(ADD_OFFSETS, 3, text(producer.transactional_id) + _identity(producer) + text(group), _code)


def commit_offset(producer, group, topic, offset, version):
    """The code of an offset of the topic's first partition."""

    def read(reader):
        reader.i32()
        return _partition_codes(reader)

    entry = i32(0) + i64(offset) + i32(-1) + text("") + NO_TAGS
    listed = array([text(topic) + array([entry]) + NO_TAGS])
    body = text(producer.transactional_id) + text(group) + _identity(producer)
    return Request(TXN_OFFSET_COMMIT, version, body + i32(-1) + text("") + text(None) + listed, read)


def produce(producer, topic, value, version, sequence=0):
    """The code of one record for the topic's first partition."""

    def read(reader):
        assert reader.number() == 2 and reader.text() == topic and reader.number() == 2 and reader.i32() == 0
        return reader.i16()

    identity = (producer.id, producer.epoch)
    batch = batches.batch([value], identity, sequence, attributes=batches.TRANSACTIONAL)
    entry = i32(0) + number(len(batch) + 1) + batch + NO_TAGS
    listed = array([text(topic) + array([entry]) + NO_TAGS])
    return Request(wire.PRODUCE, version, text(producer.transactional_id) + i16(-1) + i32(wire.DISK_WAIT_MS) + listed, read)


def describe(transactional_id):
    """The code and the name of the state."""

    def read(reader):
        reader.i32()
        assert reader.number() == 2, "one was asked for"
        error, _ = reader.i16(), reader.text()
        return error, reader.text()

    return Request(DESCRIBE_TRANSACTIONS, 0, array([text(transactional_id)]), read)


def listed(transactional_id):
    """The code and the name of the state, as the list of all transactions has it."""

    def read(reader):
        error = _code(reader)
        assert reader.array(reader.text) == []
        entries = reader.array(lambda: reader.ended((reader.text(), reader.i64(), reader.text())))
        return error, dict((name, state) for name, _, state in entries).get(transactional_id)

    return Request(LIST_TRANSACTIONS, 0, array([]) + array([]), read)
