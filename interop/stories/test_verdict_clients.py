"""Test mode with real clients: the verdict passes correct consumers under every fault, and catches broken ones."""

import contextlib
from concurrent.futures import ThreadPoolExecutor

import pytest
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

from harness import capabilities
from harness.member import OUTLASTS_THE_STORY_MS, Refused
from harness.patience import PATIENCE_SECONDS, wait_until
from harness.tested import ControlledServer, Refusal

pytestmark = pytest.mark.own_binary

CLASSIC = {"heartbeat.interval.ms": 100, "session.timeout.ms": OUTLASTS_THE_STORY_MS}
PROTOCOLS = {
    "eager": CLASSIC,
    "cooperative": {**CLASSIC, "partition.assignment.strategy": "cooperative-sticky"},
    "consumer": {"group.protocol": "consumer"},
}
QUICK = {"fetch.wait.max.ms": 20, "reconnect.backoff.max.ms": 100, "coordinator.query.interval.ms": 500}

FAULTS = [
    ("rebalance", {"group": "g"}),
    ("remove-member", {"group": "g"}),
    ("refuse-commits", {"count": 2, "error": "REBALANCE_IN_PROGRESS"}),
    ("delay-commits", {"ms": 50}),
    ("move-coordinator", {}),
    ("lose-answer", {}),
    ("crash", {"after": "commit", "down_ms": 100}),
    ("move-coordinator", {}),
    ("advance-clock", {"ms": 3_600_000}),
]


class Application:
    """A correct consumer of the topic `t`. It works only while the story calls it."""

    def __init__(self, server, settings):
        self.server, self.revoked, self.seen, self.uncommitted = server, [], [], {}
        usual = {"group.id": "g", "enable.auto.commit": False, "auto.offset.reset": "earliest"}
        self.consumer = Consumer({"bootstrap.servers": server.bootstrap, **usual, **QUICK, **settings})
        self.consumer.subscribe(["t"], on_revoke=self.on_revoke)

    def on_revoke(self, _, partitions):
        for one in partitions:
            self.revoked.append(one.partition)
            self.uncommitted.pop(one.partition, None)

    def poll(self):
        record = self.consumer.poll(0.01)
        if record is not None and not record.error():
            self.seen.append(record.offset())
            self.handle(record.partition(), record.offset())
        self.commit()

    def handle(self, partition, offset):
        self.server.processed(offset, partition=partition)
        self.uncommitted[partition] = offset + 1

    def commit(self):
        """After a failure, the next poll tries again."""
        offsets = [TopicPartition("t", *pair) for pair in self.uncommitted.items()]
        with contextlib.suppress(KafkaException):
            if offsets and not any(one.error for one in self.consumer.commit(offsets=offsets, asynchronous=False)):
                self.uncommitted.clear()


@pytest.fixture
def start(tested):
    started = []

    def one(kind, settings):
        started.append(kind(tested, settings))
        return started[-1]

    yield one
    with ThreadPoolExecutor() as at_once:
        list(at_once.map(lambda application: application.consumer.close(), started))


def run_until(holds, *applications):
    wait_until(lambda: [one.poll() for one in applications] and holds(), pause_seconds=0)


def finish(server, *applications, **question):
    run_until(lambda: server.verdict(**question)["finished"], *applications)
    return server.verdict(**question)


def failures(verdict):
    assert not verdict["passed"], verdict["text"]
    return {one["kind"]: one["offsets"] for one in verdict["findings"] if one["fails"]}


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_a_correct_consumer_passes_every_fault(protocol, tested, start):
    tested.create_topic()
    tested.produce(3)
    application = start(Application, PROTOCOLS[protocol])
    finish(tested, application)
    for name, fields in FAULTS:
        tested.produce(3)
        tested.fault(name, **fields)
        verdict = finish(tested, application, forbid=["fault_missed"])
        assert verdict["passed"], verdict["text"]
    # Without its offsets, the group begins again.
    tested.fault("expire-group", group="g")
    assert finish(tested, application)["groups"] == [{"group": "g", "delivered": 30, "processed": 30}]
    assert {"offset_lost", "delivered_again", "processed_twice"} == set(tested.found())
    assert set(failures(tested.verdict(forbid=["processed_twice"]))) == {"processed_twice"}


@pytest.mark.parametrize("protocols", [[name] * 3 for name in PROTOCOLS] + [["consumer", "cooperative"]], ids="-".join)
def test_a_rebalance_takes_all_partitions_from_all_members(protocols, tested, start):
    """One of three members has no partition."""
    tested.create_topic(partitions=2)
    tested.produce(1)
    # The only commit comes first. Later it could wait behind a join, while this thread does not poll the others.
    members = [start(Application, PROTOCOLS[protocols[0]])]
    finish(tested, *members)
    members += [start(Application, PROTOCOLS[name]) for name in protocols[1:]]
    is_shared = lambda: [len(one.consumer.assignment()) for one in members].count(1) == 2
    for _ in range(2):
        run_until(is_shared, *members)
        for one in members:
            one.revoked.clear()
        tested.fault("rebalance", group="g")
        assert finish(tested, *members)["passed"]
        assert {partition for one in members for partition in one.revoked} == {0, 1}
    run_until(is_shared, *members)


class CommitsAsynchronously(Application):
    def handle(self, partition, offset):
        self.server.processed(offset)
        self.consumer.commit(offsets=[TopicPartition("t", partition, offset + 1)], asynchronous=True)


def test_the_retry_of_a_client_library_is_only_a_note(tested, start):
    tested.create_topic()
    application = start(CommitsAsynchronously, CLASSIC)

    def has_gone_back():
        """Whether the retry comes after a newer commit depends on the speed of the machine."""
        tested.fault("refuse-commits", error="COORDINATOR_LOAD_IN_PROGRESS")
        tested.produce(20)
        finish(tested, application)
        return {"rewound", "went_back"} & set(tested.found())

    assert wait_until(has_gone_back) == {"rewound"}
    assert finish(tested, application)["passed"]


class CommitsFirst(Application):
    def handle(self, partition, offset):
        self.uncommitted[partition] = offset + 1
        wait_until(lambda: self.commit() or not self.uncommitted)
        self.server.processed(offset)


class CommitsOneTooMany(Application):
    def handle(self, partition, offset):
        self.uncommitted[partition] = offset + 2


class DropsItsBuffer(Application):
    """Processes records in pairs. When it loses a partition, it commits its position and forgets the half pair."""

    buffer = ()

    def handle(self, partition, offset):
        self.buffer += (offset,)
        if len(self.buffer) == 2:
            self.server.processed(*self.buffer)
            self.buffer, self.uncommitted[partition] = (), offset + 1

    def on_revoke(self, _, partitions):
        self.buffer, self.uncommitted[0] = (), self.seen[-1] + 1
        self.commit()


class CommitsAnOldOffset(Application):
    def on_revoke(self, _, partitions):
        self.uncommitted[0] = 1
        self.commit()


@pytest.mark.parametrize("protocol", PROTOCOLS)
@pytest.mark.parametrize(
    "kind, expected",
    [
        (CommitsFirst, {"committed_early": [[0, 4]]}),
        (DropsItsBuffer, {"never_processed": [[2, 2]]}),
        (CommitsAnOldOffset, {"went_back": [[1, 2]]}),
    ],
)
def test_a_rebalance_shows_the_bug_of_a_consumer(kind, expected, protocol, tested, start):
    tested.create_topic()
    tested.produce(3)
    application = start(kind, PROTOCOLS[protocol])
    run_until(lambda: 2 in application.seen and not application.uncommitted, application)
    tested.fault("rebalance", group="g")
    finish(tested, application)
    tested.produce(2)
    assert failures(finish(tested, application)) == expected


def test_a_commit_that_is_too_high_shows_without_reports(tested, start):
    tested.create_topic()
    tested.produce(3)
    first = CommitsOneTooMany(tested, CLASSIC)
    run_until(lambda: 2 in first.seen and not first.uncommitted, first)
    first.consumer.close()
    with contextlib.suppress(Refusal):
        # A client that closes does not wait long for its LeaveGroup.
        tested.fault("remove-member", group="g")
    # A fetch of the first consumer must not get the next records.
    tested.fault("crash")
    tested.produce(2)
    assert failures(finish(tested, start(CommitsOneTooMany, CLASSIC))) == {"never_delivered": [[3, 3]]}


def test_transactions_that_abort_or_lose_their_answer_are_still_exactly_once(tested, start):
    tested.create_topic()
    producer = Producer({"bootstrap.servers": tested.bootstrap, "transactional.id": "x", "client.id": "writer"})
    producer.init_transactions(PATIENCE_SECONDS)
    for end in (producer.commit_transaction, producer.abort_transaction, producer.commit_transaction):
        producer.begin_transaction()
        producer.produce("t", b"one")
        producer.produce("t", b"two")
        assert producer.flush(PATIENCE_SECONDS) == 0
        end(PATIENCE_SECONDS)

    class Transactional(Application):
        def handle(self, _, offset):
            # If the aborted offset counted, the next one would go back.
            for position, end in ((100, producer.abort_transaction), (offset + 1, producer.commit_transaction)):
                producer.begin_transaction()
                group = self.consumer.consumer_group_metadata()
                producer.send_offsets_to_transaction([TopicPartition("t", 0, position)], group, PATIENCE_SECONDS)
                end(PATIENCE_SECONDS)
            tested.processed(offset)

    tested.fault("refuse-commits", group="g")
    tested.fault("lose-answer", request="end-transaction", count=2)
    application = start(Transactional, CLASSIC)
    verdict = finish(tested, application)
    # The class would keep the producer alive beyond its server.
    producer = None
    assert application.seen == [0, 1, 6, 7]
    assert verdict["groups"] == [{"group": "g", "delivered": 4, "processed": 4}]
    assert set(tested.found()) <= {"delivered_again"}, verdict["text"]


def survives(member, server, faults):
    """Lets a client program poll and commit through some faults."""
    server.create_topic()
    member.subscribe("t")
    seen = []

    def is_finished(end):
        offsets = [offset for _, offset, _ in member.poll(5, seconds=0.2)]
        server.processed(*offsets)
        seen.extend(offsets)
        if end - 1 in seen and "uncommitted" in server.found():
            with contextlib.suppress(Refused):
                member.commit()
        return server.verdict()["finished"]

    for number, fault in enumerate([None, *faults], start=1):
        if fault:
            server.fault(fault[0], **fault[1])
            wait_until(lambda: is_finished(0))
        server.produce(5)
        wait_until(lambda: is_finished(5 * number))
    verdict = server.verdict()
    assert verdict["passed"] and verdict["groups"][0]["delivered"] == 5 * number, verdict["text"]


REBALANCE, MOVE = ("rebalance", {"group": "g"}), ("move-coordinator", {})
BY_HAND = {"auto_offset_reset": "earliest", "enable_auto_commit": "false"}


def test_each_client_passes(client, clients, tested):
    faults = [REBALANCE] if capabilities.reason(client, capabilities.NEW_COORDINATOR) else [REBALANCE, MOVE]
    survives(clients.start(client, tested, group="g", **BY_HAND), tested, faults)


@pytest.mark.parametrize("client", ["java", "franz-go"], indirect=True)
@pytest.mark.parametrize("setting", [{"group_protocol": "consumer"}, {"partition_assignment_strategy": "cooperative-sticky"}])
def test_incremental_protocols_of_other_clients_give_up_their_partition(client, setting, clients, tested):
    member = clients.start(client, tested, group="g", **BY_HAND, **setting)
    survives(member, tested, [REBALANCE, MOVE])
    assert 0 in member.rebalances()


def test_logins_and_permissions_do_not_hinder_the_verdict(pytestconfig):
    module = 'org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="secret";'
    settings = {
        "listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT",
        "sasl.enabled.mechanisms": "PLAIN",
        "listener.name.plaintext.plain.sasl.jaas.config": module,
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:alice",
    }
    login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN"}
    login |= {"sasl.username": "alice", "sasl.password": "secret"}
    with ControlledServer(pytestconfig.getoption("--cli"), *(f"--set={k}={v}" for k, v in settings.items())) as server:
        producer = Producer({"bootstrap.servers": server.bootstrap, "acks": 0, "compression.type": "gzip", **login})
        for _ in range(2):
            # A large batch is opened outside the step, and gets no answer here.
            producer.produce("t", bytes(900_000))
            assert producer.flush(PATIENCE_SECONDS) == 0
        application = Application(server, {**CLASSIC, **login})
        run_until(lambda: 1 in application.seen, application)
        server.fault("rebalance", group="g")
        assert finish(server, application, forbid=["fault_missed"])["passed"]
        application.consumer.close()
