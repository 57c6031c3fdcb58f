"""The container image stands in for Kafka's images: for people's scripts, and for the classes of Testcontainers, unchanged."""

import os
import sys

import pytest

from harness import engine as engines
from harness.packages import run
from harness.patience import wait_until

pytestmark = pytest.mark.own_binary

IMAGE = "milepost-kafka:8.0.0"
READ = "first"


# Not for the session: an engine that nothing uses ends by itself.
@pytest.fixture(scope="module")
def engine(packages, tmp_path_factory):
    """A container engine that has the image."""
    reason = engines.missing()
    if reason:
        pytest.skip(reason)
    (archive,) = packages.glob("*-image-*.tar")
    one = engines.Engine(tmp_path_factory.mktemp("engine"))
    try:
        one.load(archive)
        yield one
    finally:
        one.end()


def test_scripts_and_health_checks_for_kafkas_images_work(engine):
    settings = {"KAFKA_NUM_PARTITIONS": "3", "KAFKA_HEAP_OPTS": "-Xmx1G"}
    container = engine.client.containers.run(IMAGE, environment=settings, detach=True)

    def shell(command):
        code, output = container.exec_run(["sh", "-c", command])
        return code, output.decode()

    wait_until(lambda: b"Kafka Server started" in container.logs(), "the server did not start")
    assert b"ignoring variables that name no setting: KAFKA_HEAP_OPTS" in container.logs()
    kafka = "/opt/kafka/bin/kafka-topics.sh --bootstrap-server localhost:9092"
    assert shell(f"{kafka} --create --if-not-exists --topic orders") == (0, "created orders\n")
    assert shell("kafka-topics --bootstrap-server localhost:9092 --list") == (0, "orders\n")
    assert shell("milepost topic list --no-headers") == (0, "orders  3\n")
    assert shell("nc -z localhost 9092")[0] == 0
    assert shell("nc -z localhost 9093")[0] != 0
    assert shell("kafka-broker-api-versions --bootstrap-server localhost:9092")[0] == 0
    assert shell("kafka-broker-api-versions --bootstrap-server localhost:9093")[0] != 0
    assert shell("grep -q 'BEGIN CERTIFICATE' /etc/ssl/certs/ca-certificates.crt")[0] == 0
    assert shell("cd /usr/share/doc/milepost && test -s LICENSE -a -s NOTICE -a -s THIRD-PARTY.txt")[0] == 0
    container.remove(force=True)


@pytest.mark.parametrize("mode", ["kraft", "zookeeper"])
def test_testcontainers_for_python(engine, mode):
    program = f"""
from confluent_kafka import Consumer, Producer
from testcontainers.community.kafka import KafkaContainer

container = KafkaContainer("{IMAGE}")
with container.with_kraft() if "{mode}" == "kraft" else container as kafka:
    address = {{"bootstrap.servers": kafka.get_bootstrap_server(), "log_level": 0}}
    producer = Producer(address)
    producer.produce("orders", b"{READ}")
    producer.flush()
    consumer = Consumer({{**address, "group.id": "billing", "auto.offset.reset": "earliest"}})
    consumer.subscribe(["orders"])
    print(consumer.poll(60).value().decode())
    consumer.close()
"""
    assert last_line([sys.executable, "-c", program], engine) == READ


def test_testcontainers_for_node(engine, pytestconfig):
    clients = pytestconfig.getoption("--javascript")
    if not clients:
        pytest.skip("no Node with npm on this machine")
    assert last_line(["node", os.path.join(clients, "testcontainers.js"), IMAGE], engine) == READ


@pytest.mark.parametrize("image", ["apache/kafka", "confluentinc/cp-kafka"])
def test_testcontainers_for_java(engine, pytestconfig, image):
    class_path = pytestconfig.getoption("--java-class-path")
    if not class_path:
        pytest.skip("no JDK with Maven on this machine")
    assert last_line(["java", "-cp", class_path, "Containers", IMAGE, image], engine) == READ


def test_testcontainers_for_go(engine, pytestconfig):
    programs = pytestconfig.getoption("--go")
    if not programs:
        pytest.skip("no Go on this machine")
    assert last_line([os.path.join(programs, "testcontainers"), IMAGE], engine) == READ


def last_line(command, engine):
    return run(*command, env=engine.environment()).splitlines()[-1]
