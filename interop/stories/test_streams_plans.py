"""More partitions and an undo for a real Kafka Streams application with a repartition topic, on Kafka."""

import contextlib

import pytest

from harness import batches, wire, wire_admin
from harness.cli import Cli
from harness.patience import wait_until
from harness.streams import WordCount

SETTINGS = {
    "processing_guarantee": "at_least_once",
    "num_stream_threads": 1,
    # A purge would hide a rewind of the repartition topic.
    "repartition_purge_interval_ms": 3_600_000,
    "consumer_session_timeout_ms": 6000,
}


class Application:
    """A word count whose topics have one partition. Each input record is one word, and gives one count."""

    def __init__(self, class_path, kafka, cli, name, folder):
        self.class_path, self.kafka, self.cli, self.name, self.folder = class_path, kafka, cli, name, folder
        self.input, self.output, self.repartition = f"{name}.in", f"{name}.out", f"{name}-words-repartition"
        for topic in (self.input, self.output):
            self.ask(wire.create_topic, topic)
            self.ask(wire.wait_for_leaders, topic, 1)
        self.ask(wire.find_coordinator, name)

    def ask(self, request, *arguments):
        with self.kafka.connect() as connection:
            return request(connection, *arguments)

    def write(self, count):
        assert self.ask(wire.produce, self.input, 0, batches.batch([b"word"] * count))[0] == wire.NO_ERROR

    def start(self, policy):
        settings = SETTINGS | {"consumer_auto_offset_reset": policy}
        return WordCount(self.class_path, self.kafka, self.name, self.input, self.output, str(self.folder), **settings)

    def has_read(self, topic):
        return self.ask(wire.committed, self.name, topic) == self.ask(wire.end_offset, topic)

    @contextlib.contextmanager
    def running(self, policy):
        """Stops the application when it has committed everything."""
        instance = self.start(policy)
        try:
            instance.wait_until_running()
            yield
            wait_until(lambda: self.has_read(self.input) and self.has_read(self.repartition))
            instance.close()
        finally:
            instance.end()
        wait_until(lambda: self.ask(wire.describe_group, self.name)[0] == "Empty", pause_seconds=0.5)


@pytest.fixture
def application(pytestconfig, shared_kafka, name, tmp_path):
    class_path = pytestconfig.getoption("--java-class-path")
    if not class_path:
        pytest.skip("no JDK with Maven on this machine")
    kafka = shared_kafka({"offsets.topic.num.partitions": "1"})
    cli = Cli(pytestconfig.getoption("--cli"), kafka)
    made = Application(class_path, kafka, cli, name, tmp_path)
    with made.running("earliest"):
        made.write(10)
    yield made
    cli.end()


def test_the_plan_for_more_partitions_says_that_the_application_will_fail(application):
    def alter(*flags):
        return application.cli.run("topic", "alter", application.input, "--partitions", "4", *flags)

    warning = "it will fail until it is reset"
    plain = alter("--no-init-offsets", "--dry-run")
    assert plain.code == 0 and warning in plain.err, plain
    refused = alter("--live", "--yes")
    assert refused.code == 1 and warning in refused.err and f"--exclude-group {application.name}" in refused.err, refused
    assert application.ask(wire_admin.partition_count, application.input)[1] == 1
    assert warning not in application.cli.run("topic", "alter", application.output, "--partitions", "4", "--dry-run").err

    accepted = alter("--yes", "--exclude-group", application.name)
    assert accepted.code == 0 and warning in accepted.err, accepted
    instance = application.start("earliest")
    try:
        assert "invalid partitions" in " ".join(instance.failure())
    finally:
        instance.end()


def test_the_rewind_of_an_application_with_state_needs_consent(application):
    refused = application.cli.run("group", "reset", application.name, "earliest", "--topic", application.input, "--yes")
    assert refused.code == 1 and "kafka-streams-application-reset" in refused.err and "--accept streams-state" in refused.err, refused
    counts_before = application.ask(wire.end_offset, application.output)
    with application.running("earliest"):
        pass
    assert application.ask(wire.end_offset, application.output) == counts_before


def test_the_undo_of_a_deletion_leaves_the_repartition_topic_alone(application):
    def has_begun():
        application.write(1)
        return (application.ask(wire.committed, name, application.input) or 0) > 0

    cli, name = application.cli, application.name
    assert application.ask(wire_admin.delete_group, name) == wire.NO_ERROR
    application.write(20)
    with application.running("latest"):
        wait_until(has_begun, pause_seconds=0.5)
        application.write(10)
    found = cli.run("doctor", "-v", name).out
    assert application.input in found and application.repartition not in found, found

    counts_before = application.ask(wire.end_offset, application.output)
    cli.run("group", "undo", name, "--yes", "--accept=streams-state").ok()
    with application.running("latest"):
        pass
    replayed = application.ask(wire.end_offset, application.input) - 10
    assert application.ask(wire.end_offset, application.output) == counts_before + replayed
    assert "skipped-records" not in cli.run("doctor", "-v", name).out


def test_the_undo_of_a_reset_brings_back_what_that_skipped_in_the_repartition_topic(application):
    cli, name = application.cli, application.name
    for target in ("4", "latest"):
        cli.run("group", "reset", name, target, "--topic", application.repartition, "--yes", "--accept=streams-state").ok()
    cli.run("group", "undo", name, "--yes").ok()
    assert application.ask(wire.committed, name, application.repartition) == 4
