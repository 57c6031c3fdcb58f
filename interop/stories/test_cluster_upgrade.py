"""A cluster of the previous release is upgraded server by server, while real clients produce, consume and commit."""

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from harness import wire
from harness.cluster import Cluster, Operator
from harness.patience import PATIENCE_SECONDS, wait_until
from stories.test_cluster_operations import PATIENT, Load, go_on

pytestmark = pytest.mark.own_binary


class Orders:
    """An idempotent producer and a consumer that commits each record."""

    def __init__(self, bootstrap, name):
        self.name = name
        self.settings = {"bootstrap.servers": bootstrap, "log_level": 0}
        self.producer = Producer({**self.settings, "enable.idempotence": True})
        self.consumer = self.member(name)
        self.acknowledged = []
        self.consumed = []
        self.loads = [Load(self.produce, pause_seconds=0.005), Load(self.consume)]

    def member(self, group):
        consumer = Consumer({**self.settings, "group.id": group, "auto.offset.reset": "earliest", "auto.commit.interval.ms": 100})
        consumer.subscribe([self.name])
        return consumer

    def produce(self, number):
        errors = []
        self.producer.produce(self.name, str(number), on_delivery=lambda error, _: errors.append(error))
        assert self.producer.flush(PATIENCE_SECONDS) == 0 and errors == [None], errors
        self.acknowledged.append(number)

    def consume(self, _):
        self.consumed += self.poll(self.consumer)

    @staticmethod
    def poll(consumer):
        return [int(message.value()) for message in consumer.consume(100, 0.05) if not message.error()]

    def go_on(self):
        go_on(self.loads)
        wanted = len(self.acknowledged)
        wait_until(lambda: self.loads[1].check() or len(set(self.consumed)) >= wanted, "the consumer stands still")

    def check(self):
        """The consumer has got every acknowledged record and committed it, and the log has each once."""
        self.loads[0].end()
        wait_until(lambda: set(self.consumed) == set(self.acknowledged), "the consumer has missed records")
        self.loads[1].end()
        self.consumer.close()

        stored = []
        reader = self.member(f"{self.name}-audit")
        wait_until(lambda: stored.extend(self.poll(reader)) or len(stored) >= len(self.acknowledged), "the log has lost records")
        reader.close()
        assert stored == self.acknowledged

        asker = Consumer({**self.settings, "group.id": self.name})
        assert asker.committed([TopicPartition(self.name, 0)], PATIENCE_SECONDS)[0].offset == len(stored)
        asker.close()


@pytest.fixture
def previous(pytestconfig):
    if not (pytestconfig.getoption("--previous-release") and pytestconfig.getoption("--store-server")):
        pytest.skip("no program of the previous release, or no server compatible with S3")
    return pytestconfig.getoption("--previous-release")


@pytest.mark.parametrize("level", [7, 8])
def test_a_rolling_upgrade_and_a_way_back_lose_no_record(pytestconfig, new_server, previous, tmp_path, name, level):
    today = pytestconfig.getoption("--milepost")

    def previous_server(**options):
        server = new_server(**options)
        server.launch[0] = previous
        return server

    def restart(server, program):
        cluster.servers[server].launch[0] = program
        operator.restart(server)
        orders.go_on()

    def hand_over(server):
        operator.hand_over(server)
        orders.go_on()

    def versions_and_level():
        status = operator.status()
        return len({server["program_version"] for server in status["servers"]}), status["format_level"]

    flags = (*PATIENT, "--max-format-level", str(level))
    cluster = Cluster(previous_server, pytestconfig.getoption("--store-server"), str(tmp_path), flags)
    operator = Operator(pytestconfig.getoption("--cli"), cluster)
    try:
        operator.wait_for_warm()
        cluster.create_topic(name)
        orders = Orders(operator.everywhere.bootstrap, name)
        # Each stop of an owner writes a checkpoint in the format of the level.
        for server in "abc":
            del cluster.servers[server].flags[-2:]
            restart(server, previous)
        hand_over("a")

        restart("b", today)
        assert versions_and_level() == (2, level)
        hand_over("b")
        assert versions_and_level() == (2, level)

        # The previous release takes over from a checkpoint of this one, and this one from a killed owner.
        restart("b", today)
        hand_over("a")
        restart("c", today)
        cluster.servers["a"].kill()
        orders.go_on()
        cluster.servers["a"].launch[0] = today
        cluster.servers["a"].join()
        operator.wait_for_warm()
        orders.go_on()
        assert versions_and_level() == (1, level)
        if level < 8:
            operator.run("upgrade", "--yes").ok()
        assert versions_and_level() == (1, 8)
        hand_over("b")

        orders.check()
        with cluster.servers["a"].connect() as connection:
            assert wire.describe_group(connection, name) == ("Empty", [])
        history = operator.cli.run("group", "history", name, "--format", "json").json()
        assert history["sources"][0] == "the server" and history["is_current"]
    finally:
        operator.cli.end()
        cluster.end()
