"""`topic alter --init-offsets` under Kafka's quota for changes of topics, which also counts a mere check."""

import contextlib
import signal
import time
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import Consumer

from harness import batches, wire, wire_admin
from harness.cli import Cli
from harness.live import wait_for_note
from harness.patience import wait_until
from harness.tools import Shell

# The quota allows a burst of 11 partitions, so 31 throttle for 20 seconds.
QUOTA = "controller_mutation_rate=1"
PARTITIONS = 32
# This is shorter than the throttle time, so no single request can wait for the quota.
TIMEOUT = ("--timeout", "12")


def test_the_quota_is_awaited_before_the_group_is_paused(kafka_server, pytestconfig, tools, name):
    kafka = kafka_server(settings={"offsets.topic.num.partitions": "1"})
    Shell(tools, kafka)("kafka-configs", "--alter", "--entity-type", "clients", "--entity-name", "milepost", "--add-config", QUOTA)
    settings = {"group.id": name, "auto.offset.reset": "earliest", "auto.commit.interval.ms": 200, "heartbeat.interval.ms": 300}
    alter = ("topic", "alter", name, "--init-offsets", "--live", "--yes", *TIMEOUT, "--partitions")

    with contextlib.ExitStack() as stack:
        cli = Cli(pytestconfig.getoption("--cli"), kafka)
        stack.callback(cli.end)
        connection = stack.enter_context(kafka.connect())
        wire.create_topic(connection, name)
        wire.wait_for_leaders(connection, name, 1)
        wire.find_coordinator(connection, name)
        consumer = stack.enter_context(contextlib.closing(Consumer({"bootstrap.servers": kafka.bootstrap, **settings})))
        consumer.subscribe([name])

        def gets_a_record():
            wire.produce(connection, name, 0, batches.batch([b"value"]))
            return consumer.poll(0.2) is not None

        wait_until(lambda: gets_a_record() and (wire.committed(connection, name, name) or 0) > 0)
        started_at = last_record_at = time.monotonic()
        running = stack.enter_context(ThreadPoolExecutor(1)).submit(cli.run, *alter, str(PARTITIONS))

        def has_ended():
            nonlocal last_record_at
            if gets_a_record() and wire_admin.partition_count(connection, name)[1] == 1:
                last_record_at = time.monotonic()
            return running.done()

        wait_until(has_ended, "the command did not end", 0.1)

        ran = running.result()
        assert ran.code == 0 and "controller_mutation_rate" in ran.err and "offsets verified" in ran.out, ran
        # This is half of the throttle time. A busy machine makes the whole longer, but may also delay the last record.
        assert last_record_at - started_at > 10, "the consumer has read on while milepost waited"
        assert wire.committed(connection, name, name, PARTITIONS - 1) == 0

        refused = cli.run("topic", "alter", name, "--partitions", "99", "--yes", "--timeout", "5")
        assert refused.code == 1 and "controller_mutation_rate is used up" in refused.err, refused


def test_a_topic_that_grows_during_the_wait_outdates_the_plan(kafka_server, pytestconfig, tools, name):
    kafka = kafka_server(settings={"offsets.topic.num.partitions": "1"})
    Shell(tools, kafka)("kafka-configs", "--alter", "--entity-type", "clients", "--entity-name", "milepost", "--add-config", QUOTA)

    with contextlib.ExitStack() as stack:
        cli = Cli(pytestconfig.getoption("--cli"), kafka)
        stack.callback(cli.end)
        connection = stack.enter_context(kafka.connect())
        wire.create_topic(connection, name)
        wire.wait_for_leaders(connection, name, 1)

        alter = ("topic", "alter", name, "--init-offsets", "--yes", *TIMEOUT, "--partitions", str(PARTITIONS))
        running = cli.start(*alter)
        wait_for_note(running, "controller_mutation_rate")
        # The command's wait cannot end while it is frozen.
        running.process.send_signal(signal.SIGSTOP)
        assert wire_admin.create_partitions(connection, name, 2) == wire.NO_ERROR
        wire.wait_for_leaders(connection, name, 2)
        running.process.send_signal(signal.SIGCONT)

        ran = running.rest()
        assert ran.code == 1 and "has changed since the plan" in ran.err, ran
        assert wire_admin.partition_count(connection, name)[1] == 2
