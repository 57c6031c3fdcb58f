"""After `cluster accept-loss` the logs agree: groups skip no new record, topics load, and transactions keep their outcome."""

import json
import os
import subprocess

import pytest
from confluent_kafka import Consumer, Producer

from harness import batches, database, wire
from harness import wire_transactions as txn
from harness.patience import PATIENCE_SECONDS, wait_until
from harness.record_check import RecordCheck
from stories.test_cluster_moving import Stores, stores  # noqa: F401

pytestmark = [pytest.mark.own_binary, pytest.mark.parametrize("stores", ["postgres"], indirect=True)]


class Scene:
    """A cluster of one server on PostgreSQL."""

    def __init__(self, new_stores: Stores) -> None:
        self.stores, self.address = new_stores, new_stores.new()
        self.server = new_stores.serve(self.address)

    def sql(self, statement: str) -> list[str]:
        command = [os.path.join(database.programs(), "psql"), self.address, "-XAtqc", statement]
        return subprocess.run(command, check=True, capture_output=True, text=True).stdout.split()

    def rounds(self) -> set[str]:
        return set(self.sql("select key from milepost_objects where key like 'journal/%'"))

    def rounds_with(self, text: str) -> list[str]:
        has_text = f"position('{text}'::bytea in content) > 0"
        return self.sql(f"select key from milepost_objects where key like 'journal/%' and {has_text} order by key")

    def run(self, *arguments: str) -> str:
        return str(self.stores.run(*arguments, "--bootstrap", self.server.bootstrap, "--timeout", "60s").ok())

    def produce(self, topic: str, numbers: range) -> range:
        """One round for each record."""
        with self.server.connect() as connection:
            for number in numbers:
                assert wire.produce(connection, topic, 0, batches.batch([b"%d" % number]))[0] == wire.NO_ERROR
        return numbers

    def consume(self, check: RecordCheck, *, commits: bool = True) -> None:
        """The group reads up to the last record that was written, and commits."""
        settings = {"group.id": "billing", "auto.offset.reset": "earliest", "enable.auto.commit": False}
        consumer = Consumer({"bootstrap.servers": self.server.bootstrap, **settings})
        consumer.subscribe(["orders"])

        def has_all() -> bool:
            check.processed(int(message.value() or b"") for message in consumer.consume(100, 0.2) if not message.error())
            return bool(check.deliveries[check.written[-1]])

        wait_until(has_all, "the consumer did not get the last record")
        if commits:
            consumer.commit(asynchronous=False)
        consumer.close()


@pytest.fixture
def scene(stores):  # noqa: F811
    return Scene(stores)


def test_the_logs_agree_after_rounds_of_every_kind_are_lost(scene):
    check, lost = RecordCheck(), set()
    for topic in ("orders", "drafts", "ledger"):
        scene.run("topic", "create", topic, "--partitions", "1")
    check.wrote(scene.produce("orders", range(10)))
    with scene.server.connect() as connection:
        txn.find_coordinator(connection, "writer")
    producer = Producer({"bootstrap.servers": scene.server.bootstrap, "transactional.id": "writer"})
    producer.init_transactions(PATIENCE_SECONDS)

    def begin(value):
        producer.begin_transaction()
        producer.produce("ledger", value)
        assert producer.flush(PATIENCE_SECONDS) == 0

    before = scene.rounds()
    check.wrote(scene.produce("orders", range(10, 15)))
    lost |= scene.rounds() - before
    scene.consume(check)
    begin("aborted")
    before = scene.rounds()
    producer.abort_transaction(PATIENCE_SECONDS)
    with scene.server.connect() as connection:
        wait_until(lambda: txn.ask(connection, txn.describe("writer"))[0][1] == "CompleteAbort")
    lost |= scene.rounds() - before
    begin("committed")
    producer.commit_transaction(PATIENCE_SECONDS)
    begin("open")
    # A checkpoint follows 10 s after a deletion, so this comes last.
    before = scene.rounds()
    scene.run("topic", "delete", "drafts", "--yes")
    lost |= scene.rounds() - before
    with scene.server.connect() as connection:
        wire.create_topic(connection, "drafts")
    scene.produce("drafts", range(8))
    scene.server.kill()
    scene.sql(f"delete from milepost_objects where key in ({', '.join(map(repr, lost))})")

    said = scene.stores.run("cluster", "accept-loss", "--store", scene.address, "--dry-run").ok()
    assert "lost: offsets 10 to 14 of orders:0\n" in said and "the transaction of writer at offset 0 of ledger:0" in said, said
    report = scene.stores.run("cluster", "accept-loss", "--store", scene.address, "--yes", "--format", "json").json()
    assert report["deleted_topics"] == ["drafts"]
    assert [(one["transactional_id"], one["first"]) for one in report["aborted_transactions"]] == [("writer", 0), ("writer", 4)]
    scene.server.join()

    assert scene.run("consume", "drafts", "--until-end").split() == list("01234567")
    scene.produce("ledger", range(1))
    assert scene.run("consume", "ledger", "--until-end", "--isolation", "read-committed").split() == ["committed", "0"]
    with pytest.raises(Exception, match="(?i)fenced"):
        producer.commit_transaction(PATIENCE_SECONDS)

    def read_on():
        check.wrote(scene.produce("orders", range(15, 25)))
        scene.consume(check)

    check.judge(read_on)


@pytest.mark.parametrize("is_last", [True, False], ids=["at the end of its log", "before another commit"])
def test_a_group_that_loses_a_commit_gets_an_event_that_can_be_undone(scene, is_last, tmp_path):
    check = RecordCheck()
    for topic in ("orders", "other"):
        scene.run("topic", "create", topic, "--partitions", "1")
    check.wrote(scene.produce("orders", range(3)))
    scene.consume(check)
    scene.server.settings["milepost.history.sample.interval.ms"] = "100"
    assert scene.server.stop() == 0
    scene.server.join()
    check.wrote(scene.produce("orders", range(3, 10)))
    scene.consume(check, commits=False)
    with scene.server.connect() as connection:
        # A member that stays writes nothing behind its commit.
        member = wire.joined_member(connection, "billing", 300_000)
        assert wire.commit(connection, "billing", {("orders", 0): (10, "to be lost")}, *member)["orders", 0] == wire.NO_ERROR
        if not is_last:
            assert wire.commit(connection, "billing", {("other", 0): (0, "")}, *member)["other", 0] == wire.NO_ERROR
    wait_until(lambda: len(scene.rounds_with("to be lost")) > 1, "no sample has the commit")
    scene.produce("other", range(8))
    scene.server.kill()
    scene.sql(f"delete from milepost_objects where key = '{scene.rounds_with('to be lost')[0]}'")
    scene.stores.run("cluster", "accept-loss", "--store", scene.address, "--yes").ok()
    scene.server.join()

    history = json.loads(scene.run("group", "history", "billing", "--format", "json"))
    [event] = [event for event in history["events"] if "accept-loss" in json.dumps(event["actor"])]
    assert event["says"] == "orders:0: from 10 to 3, 7 records back; not exact"
    with scene.server.connect() as connection:
        assert wire.leave_group(connection, "billing", member[0]) == wire.NO_ERROR
    scene.run("group", "undo", "billing", "--event", event["id"], "--yes", "--snapshots", str(tmp_path))

    def read_on():
        check.wrote(scene.produce("orders", range(10, 11)))
        scene.consume(check)

    check.judge(read_on)


def test_a_flipped_byte_in_a_segment_costs_only_its_batch(scene):
    scene.run("topic", "create", "orders", "--partitions", "1")
    scene.produce("orders", range(770_000, 770_005))
    assert scene.server.stop() == 0
    at = "position('770002'::bytea in content)"
    flip = f"update milepost_objects set content = set_byte(content, {at}, 0) where key like 'segment/%' and {at} > 0 returning key"
    assert len(scene.sql(flip)) == 1

    assert "lost: offset 2 of orders:0\n" in scene.stores.run("cluster", "accept-loss", "--store", scene.address, "--yes").ok()
    assert scene.stores.run("check", "--store", scene.address).code == 0
    scene.server.join()
    assert scene.run("consume", "orders", "--until-end").split() == ["770000", "770001", "770003", "770004"]
