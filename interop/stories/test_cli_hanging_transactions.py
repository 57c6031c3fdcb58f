"""`cluster abort-hanging` ends the transactions that no coordinator will end, and no others."""

import pytest
from confluent_kafka import Producer

from harness import batches, wire
from harness import wire_transactions as txn
from harness.cli import Cli
from harness.patience import PATIENCE_SECONDS

pytestmark = pytest.mark.own_binary


def test_only_the_transaction_without_a_coordinator_is_aborted(new_server, pytestconfig):
    server = new_server(settings={"transaction.partition.verification.enable": "false"}).start()
    cli = Cli(pytestconfig.getoption("--cli"), server)
    with server.connect() as connection:
        wire.create_topic(connection, "orders")
        assert txn.ask(connection, txn.produce(txn.Producer("lost", 7, 0), "orders", b"hanging", 11)) == [wire.NO_ERROR]
        assert wire.produce(connection, "orders", 0, batches.batch([b"plain"]))[0] == wire.NO_ERROR
        txn.find_coordinator(connection, "running")
    producer = Producer({"bootstrap.servers": server.bootstrap, "transactional.id": "running"})
    producer.init_transactions(PATIENCE_SECONDS)
    producer.begin_transaction()
    producer.produce("orders", "running")
    assert producer.flush(PATIENCE_SECONDS) == 0

    command = ("cluster", "abort-hanging", "--format", "json")
    recent = cli.run(*command, "--yes")
    assert recent.json()["changes"] == [] and "left out 1 transaction" in recent.err, recent
    [planned] = cli.run(*command, "--idle-for", "0s", "--dry-run").json()["changes"]
    assert (planned["topic"], planned["producer_id"], planned["first_offset"]) == ("orders", 7, 0)
    assert cli.run(*command, "--idle-for", "0s").code == 2, "it needs a confirmation"
    done = cli.run(*command, "--idle-for", "0s", "--topic", "orders", "--yes").json()
    assert (done["changes"], done["written"]) == ([planned], True)

    producer.commit_transaction(PATIENCE_SECONDS)
    assert cli.run("consume", "orders", "--isolation", "read-committed", "--count", "2").lines() == ["plain", "running"]
    cli.end()


def test_a_user_who_cannot_see_a_running_transaction_does_not_abort_it(new_server, pytestconfig):
    authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
    server = new_server(settings={"authorizer.class.name": authorizer, "allow.everyone.if.no.acl.found": "true"}).start()
    cli = Cli(pytestconfig.getoption("--cli"), server)
    cli.run("topic", "create", "orders", "-p", "1").ok()
    producer = Producer({"bootstrap.servers": server.bootstrap, "transactional.id": "running"})
    producer.init_transactions(PATIENCE_SECONDS)
    producer.begin_transaction()
    producer.produce("orders", "reprocessed", timestamp=1_700_000_000_000)
    assert producer.flush(PATIENCE_SECONDS) == 0
    acl = ("--allow", "other", "--transactional-id", "*", "--operation", "All", "--yes")
    cli.run("acl", "create", *acl).ok()
    ran = cli.run("cluster", "abort-hanging", "--topic", "orders", "--yes")
    assert ran.code == 1 and "Describe on all transactional ids" in ran.err, ran
    cli.run("acl", "delete", *acl).ok()
    producer.commit_transaction(PATIENCE_SECONDS)
    assert cli.run("consume", "orders", "--isolation", "read-committed", "--count", "1").lines() == ["reprocessed"]
    cli.end()
