"""The fault `truncate-log` on unusual logs, and its refusals. `test_sweep_against_kafka.py` compares its answers with Kafka's."""

import os

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient

from harness import wire
from harness.patience import PATIENCE_SECONDS
from harness.tested import ControlledServer, Refusal

pytestmark = pytest.mark.own_binary


def truncate(tested, offset):
    """Returns the new end of the log."""
    tested.fault("truncate-log", topic="t", partition=0, offset=offset)
    with tested.connect() as connection:
        return wire.end_offset(connection, "t")


@pytest.mark.parametrize("flags", [[], ["--keep"]], ids=["memory", "folder"])
def test_a_log_is_cut_at_any_offset_and_keeps_its_start(flags, pytestconfig, tmp_path):
    with ControlledServer(pytestconfig.getoption("--cli"), *flags, environment={**os.environ, "TMPDIR": str(tmp_path)}) as tested:
        tested.create_topic(2)
        tested.produce(4, partition=1)
        tested.produce(10)
        assert [truncate(tested, offset) for offset in (7, 0)] == [7, 0]

        tested.produce(5)
        tested.produce(5)
        admin = AdminClient({"bootstrap.servers": tested.bootstrap})
        for deleted in admin.delete_records([TopicPartition("t", 0, 5)]).values():
            deleted.result()
        assert truncate(tested, 5) == 5
        tested.produce(2)
        tested.fault("crash")
        with tested.connect() as connection:
            assert wire.end_offset(connection, "t", 1) == 4

        for topic, partition, offset, why in [
            ("t", 0, 4, "no offset 4; use 5 to 6"),
            ("t", 0, 7, "no offset 7"),
            ("t", 2, 0, "no partition 2"),
            ("typo", 0, 0, "does not exist"),
            ("__consumer_offsets", 0, 0, "internal"),
        ]:
            with pytest.raises(Refusal, match=why):
                tested.fault("truncate-log", topic=topic, partition=partition, offset=offset)


@pytest.mark.parametrize("ending, expected", [("commit_transaction", [0, 1, 3]), ("abort_transaction", [3])])
def test_a_transaction_that_is_cut_keeps_its_outcome(ending, expected, tested):
    tested.create_topic()
    producer = Producer({"bootstrap.servers": tested.bootstrap, "transactional.id": "orders"})
    producer.init_transactions(PATIENCE_SECONDS)
    producer.begin_transaction()
    for _ in range(5):
        producer.produce("t", "an order")
    assert producer.flush(PATIENCE_SECONDS) == 0
    getattr(producer, ending)(PATIENCE_SECONDS)

    assert truncate(tested, 2) == 3
    tested.produce(1)
    consumer = Consumer({"bootstrap.servers": tested.bootstrap, "group.id": "g"})
    consumer.assign([TopicPartition("t", 0, 0)])
    assert [record.offset() for record in consumer.consume(len(expected), PATIENCE_SECONDS)] == expected
    consumer.close()
