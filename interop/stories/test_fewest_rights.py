"""Every client works over TLS with SCRAM and the fewest rights, and reports the right that its user lacks."""

import re
import shutil

import pytest

from harness import kcat, wire
from harness.member import Refused
from harness.patience import wait_until
from harness.secured import SCRAM, SCRAM_PASSWORD, Secured, login

# What docs/security.md tells users to give to an application. The names of topics and groups begin with the prefix.
PREFIX = ["--resource-pattern-type", "prefixed"]
RIGHTS = {
    "write to the topic": ["--operation", "Write", "--topic", "story-", *PREFIX],
    "read the topic": ["--operation", "Read", "--topic", "story-", *PREFIX],
    "read the group": ["--operation", "Read", "--group", "story-", *PREFIX],
}
# Kafka's codes for a missing right, by the kind of the resource.
CODES = {"topic": 29, "group": 30, "cluster": 31}
EARLIEST = {"auto_offset_reset": "earliest", "enable_auto_commit": "false"}


# For producers of transactions, beside the right to write to the topic.
TRANSACTIONS = ["--operation", "Write", "--transactional-id", "story-", *PREFIX]


def user_without(right):
    return f"may-not-{right.replace(' ', '-')}"


@pytest.fixture(scope="module")
def guarded(new_server, tools, tmp_path_factory):
    """A server that checks permissions, with a user who has all rights of the table and one for each right who lacks it."""
    settings = {
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS",
    }
    one = Secured(new_server, tmp_path_factory.mktemp("guarded"), more=settings)
    users = ["may-all", *map(user_without, RIGHTS)]
    one.create_users(tools, "may-write-in-transactions")
    shell = one.create_users(tools, *users)
    for right, rule in RIGHTS.items():
        principals = [word for user in users if user != user_without(right) for word in ("--allow-principal", f"User:{user}")]
        shell("kafka-acls", "--add", *rule, *principals)
    in_transactions = ["--allow-principal", "User:may-write-in-transactions"]
    shell("kafka-acls", "--add", *RIGHTS["write to the topic"], *in_transactions)
    shell("kafka-acls", "--add", *TRANSACTIONS, *in_transactions)
    wait_until(lambda: "resourceType=TRANSACTIONAL_ID" in shell("kafka-acls", "--list").out)
    yield one
    one.server.end()


@pytest.fixture
def topic(guarded, name):
    with guarded.server.connect() as connection:
        assert wire.create_topic(connection, name) == wire.NO_ERROR
        wire.find_coordinator(connection, name)
    return name


@pytest.mark.column("TLS and SCRAM")
def test_a_client_needs_no_more_than_these_rights(client, clients, guarded, topic):
    sha_256, sha_512 = (login(client, mechanism, SCRAM_PASSWORD, user="may-all") for mechanism in SCRAM)
    producer = clients.start(client, guarded, **sha_256)
    assert producer.produce(topic, partition=0, first=0, count=10) == list(range(10))
    producer.close()
    consumer = clients.start(client, guarded, group=topic, **EARLIEST, **sha_512)
    consumer.subscribe(topic)
    assert len(consumer.poll(10)) == 10
    consumer.commit()
    assert consumer.committed(topic) == {0: (10, "")}
    consumer.close()


@pytest.mark.parametrize("family", ["librdkafka", "java", "franz-go"])
def test_a_transaction_needs_one_more_right(clients, family, guarded, topic):
    settings = login(family, "SCRAM-SHA-512", SCRAM_PASSWORD, user="may-write-in-transactions")
    producer = clients.start(family, guarded, transactional_id=topic, **settings)
    producer.begin()
    assert producer.send(topic, partition=0, first=0, count=3) == [0, 1, 2]
    producer.end_transaction("commit")
    producer.close()


def is_told(member, act, *resources):
    """Whether the client reports that its user lacks a right on such a resource: by an error, or in its log while it tries again."""
    try:
        act()
    except Refused as refused:
        if refused.code in [CODES[resource] for resource in resources]:
            return True
    kinds = "|".join(resources)
    return re.search(rf"({kinds}).?authorization|not authorized to access (this )?({kinds})", member.log_tail(), re.IGNORECASE)


def test_a_client_reports_the_right_that_is_missing(client, clients, guarded, topic):
    def start(right):
        settings = login(client, "SCRAM-SHA-512", SCRAM_PASSWORD, user=user_without(right))
        return clients.start(client, guarded, group=topic, **EARLIEST, **settings)

    producer = start("write to the topic")
    # An idempotent producer needs a right to write somewhere, and may report the cluster.
    assert is_told(producer, lambda: producer.produce(topic, partition=0, first=0, count=1), "topic", "cluster")
    for resource in ("topic", "group"):
        consumer = start(f"read the {resource}")
        if not is_told(consumer, lambda: consumer.subscribe(topic), resource):
            wait_until(lambda: is_told(consumer, lambda: consumer.poll(1, seconds=1), resource))


@pytest.fixture
def flags(client):
    """How kcat logs in as a user."""
    if shutil.which("kcat") is None:
        pytest.skip("no kcat on this machine")

    def make(user):
        settings = login(client, "SCRAM-SHA-512", SCRAM_PASSWORD, user=user) | {"auto_offset_reset": "earliest"}
        return [word for key, value in settings.items() for word in ("-X", f"{key.replace('_', '.')}={value}")]

    return make


# Kafka 4.4 refuses the SCRAM of librdkafka before version 2.6.1, which the kcat of most distributions has.
@pytest.mark.own_binary
@pytest.mark.column("TLS and SCRAM")
@pytest.mark.parametrize("client", ["kcat"], indirect=True)
def test_kcat_needs_no_more_than_these_rights(client, flags, guarded, topic):
    kcat.produce(guarded, topic, 0, ["one", "two", "three"], *flags("may-all"))
    group = ["-G", topic, "-b", guarded.bootstrap, *flags("may-all"), *kcat.FORMAT]
    printed, _ = kcat.run(*group, "-c", "2", topic)
    assert kcat.records(printed) == [(0, 0, "one"), (0, 1, "two")]
    # It goes on at the committed offset.
    printed, _ = kcat.run(*group, "-c", "1", topic)
    assert kcat.records(printed) == [(0, 2, "three")]


@pytest.mark.own_binary
@pytest.mark.parametrize("client", ["kcat"], indirect=True)
def test_kcat_reports_the_right_that_is_missing(client, flags, guarded, topic):
    to = ["-b", guarded.bootstrap]
    _, said = kcat.run("-P", *to, "-t", topic, *flags(user_without("write to the topic")), given="one\n", code=1)
    assert "Topic authorization failed" in said
    _, said = kcat.run("-G", topic, *to, *flags(user_without("read the group")), topic, code=1)
    assert "GROUP_AUTHORIZATION_FAILED" in said
