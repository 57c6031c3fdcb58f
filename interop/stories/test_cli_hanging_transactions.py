"""`cluster abort-hanging` ends the transactions that no coordinator will end, and no others."""

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from harness import batches, beside, wire
from harness import wire_transactions as txn
from harness.cli import Cli
from harness.patience import PATIENCE_SECONDS, wait_until
from harness.record_check import RecordCheck

pytestmark = pytest.mark.own_binary


@pytest.fixture(params=["milepost", "kafka"])
def lenient(request, new_server, pytestconfig, tmp_path):
    """A server that takes records of a transaction without asking its coordinator."""
    settings = {"transaction.partition.verification.enable": "false"}
    if request.param == "milepost":
        yield new_server(settings=settings).start()
        return
    brokers = beside.Brokers(pytestconfig, str(tmp_path))
    try:
        yield brokers.start(settings)
    finally:
        brokers.end()


def test_only_the_transaction_without_a_coordinator_is_aborted(lenient, pytestconfig):
    server, check = lenient, RecordCheck()
    cli = Cli(pytestconfig.getoption("--cli"), server)
    with server.connect() as connection:
        wire.create_topic(connection, "orders")
        assert txn.ask(connection, txn.produce(txn.Producer("lost", 7, 0), "orders", b"0", 11)) == [wire.NO_ERROR]
        assert wire.produce(connection, "orders", 0, batches.batch([b"1"]))[0] == wire.NO_ERROR
        txn.find_coordinator(connection, "running")
    producer = Producer({"bootstrap.servers": server.bootstrap, "transactional.id": "running"})
    producer.init_transactions(PATIENCE_SECONDS)
    producer.begin_transaction()
    producer.produce("orders", "2")
    assert producer.flush(PATIENCE_SECONDS) == 0

    check.wrote([0, 1])
    consumer = Consumer({"bootstrap.servers": server.bootstrap, "group.id": "judge", "isolation.level": "read_committed"})
    consumer.assign([TopicPartition("orders", 0, 0)])

    command = ("cluster", "abort-hanging", "--format", "json")
    recent = cli.run(*command, "--yes")
    assert recent.json()["changes"] == [] and "left out 1 transaction" in recent.err, recent
    [planned] = cli.run(*command, "--idle-for", "0s", "--dry-run").json()["changes"]
    assert (planned["topic"], planned["producer_id"], planned["first_offset"]) == ("orders", 7, 0)
    assert cli.run(*command, "--idle-for", "0s").code == 2, "it needs a confirmation"
    done = cli.run(*command, "--idle-for", "0s", "--topic", "orders", "--yes").json()
    assert (done["changes"], done["written"]) == ([planned], True)

    def read_on():
        producer.commit_transaction(PATIENCE_SECONDS)
        check.wrote([2])
        wait_until(lambda: 2 in check.processed(int(message.value()) for message in consumer.consume(10, 0.2)))

    check.judge(read_on, skips=frozenset([0]))
    consumer.close()
    cli.end()


def test_a_user_who_cannot_see_a_running_transaction_does_not_abort_it(new_server, pytestconfig):
    authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
    server = new_server(settings={"authorizer.class.name": authorizer, "allow.everyone.if.no.acl.found": "true"}).start()
    cli = Cli(pytestconfig.getoption("--cli"), server)
    cli.run("topic", "create", "orders", "-p", "1").ok()
    # A client library may ask for its coordinator at any time, and would fail while the ACL exists.
    with server.connect() as connection:
        txn.find_coordinator(connection, "running")
        [(_, producer)] = txn.ask(connection, txn.init("running"))
        for request in (txn.add_partition(producer, "orders"), txn.produce(producer, "orders", b"open", 11)):
            assert txn.ask(connection, request) == [wire.NO_ERROR]
    acl = ("--allow", "other", "--transactional-id", "*", "--operation", "All", "--yes")
    cli.run("acl", "create", *acl).ok()
    ran = cli.run("cluster", "abort-hanging", "--topic", "orders", "--idle-for", "0s", "--yes")
    assert ran.code == 1 and "Describe on all transactional ids" in ran.err, ran
    cli.run("acl", "delete", *acl).ok()
    with server.connect() as connection:
        assert txn.ask(connection, txn.end(producer, "commit", 3))[0][0] == wire.NO_ERROR
    assert cli.run("consume", "orders", "--isolation", "read-committed", "--count", "1").lines() == ["open"]
    cli.end()


def test_a_transaction_that_an_acl_hides_is_not_aborted(kafka_server, pytestconfig):
    authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
    server = kafka_server(settings={"authorizer.class.name": authorizer, "allow.everyone.if.no.acl.found": "true"})
    cli = Cli(pytestconfig.getoption("--cli"), server)
    cli.run("topic", "create", "orders", "-p", "1").ok()
    producer = Producer({"bootstrap.servers": server.bootstrap, "transactional.id": "ledger-1"})
    producer.init_transactions(PATIENCE_SECONDS)
    producer.begin_transaction()
    producer.produce("orders", "open")
    assert producer.flush(PATIENCE_SECONDS) == 0

    cli.run("acl", "create", "--allow", "ANONYMOUS", "--transactional-id", "*", "--operation", "All", "--yes").ok()
    cli.run("acl", "create", "--deny", "ANONYMOUS", "--transactional-id", "ledger-1", "--operation", "Describe", "--yes").ok()
    ran = cli.run("cluster", "abort-hanging", "--topic", "orders", "--idle-for", "0s", "--yes")
    assert ran.code == 1 and 'an ACL denies for "ledger-1"' in ran.err, ran
    producer.commit_transaction(PATIENCE_SECONDS)
    assert cli.run("consume", "orders", "--count", "1").lines() == ["open"]
    cli.end()
