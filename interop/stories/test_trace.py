"""`milepost trace` on a real Kafka. The records that real consumers got judge its answers."""

import contextlib
import json
import pathlib
import shlex
import time
from collections.abc import Iterator
from typing import Any

import pytest
from confluent_kafka import Consumer, Producer
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

from harness import batches, registry, wire, wire_admin
from harness.beside import Brokers, asks_for_passwords
from harness.cli import Cli
from harness.page import DOCS, Reader
from harness.patience import PATIENCE_SECONDS, wait_until
from harness.record_check import UpTo
from harness.server import free_port
from harness.tools import Shell
from stories.test_skips import SETTINGS, Scene, recorder

pytestmark = pytest.mark.own_binary

# The user `alice` may read the groups and topics whose names begin with this, and nothing else.
PREFIX = "shop-"
SKIPPED, DOUBTED = "skipped", "may-have-been-skipped"


class Shop:
    """A Kafka with two recorders: one follows `__consumer_offsets`, and one polls with a consumer's permissions."""

    def __init__(
        self, stack: contextlib.ExitStack, config: pytest.Config, tools: Any, folder: pathlib.Path, settings: dict[str, str]
    ) -> None:
        port = free_port()
        brokers = Brokers(config, str(folder))
        stack.callback(brokers.end)
        self.server = brokers.start({**SETTINGS, **asks_for_passwords(["alice"]), **settings}, f",USERS://localhost:{port}")
        shell = Shell(tools, self.server)
        resources = ("--topic", PREFIX, "--group", PREFIX, "--resource-pattern-type", "prefixed")
        shell("kafka-acls", "--add", "--operation", "Read", *resources, "--allow-principal", "User:alice")
        wait_until(lambda: shell("kafka-acls", "--list").out.count("User:alice") == 2)
        with self.server.connect() as connection:
            wire.find_coordinator(connection, "any")

        login = folder / "alice.properties"
        login.write_text("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=alice\nsasl.password=secret\n")
        self.alice = ("--bootstrap", f"localhost:{port}", "--client-config", str(login))
        self.cli = Cli(config.getoption("--cli"), self.server)
        stack.callback(self.cli.end)
        self.following = stack.enter_context(recorder(self.cli, folder / "following", "--sample-interval", "1"))[:2]
        polls = recorder(self.cli, folder / "polling", "--poll", "--poll-interval", "0.2", "--sample-interval", "1", *self.alice)
        self.polling = (*stack.enter_context(polls)[:2], *self.alice)


class Service(Scene):
    """A group on a topic of its name, in which each record has the number of its offset."""

    def __init__(self, shop: Shop, name: str) -> None:
        super().__init__(shop.server, shop.cli, PREFIX + name, (shop.following, shop.polling))
        self.shop = shop
        self.polls = 0

    def let_recorders_look(self) -> None:
        self.polls += 1
        self.wait_for_a_poll(str(self.polls))

    def wait_for_samples(self) -> None:
        """Waits until each recorder has written samples three times, because the first ones may have been under way."""

        def sizes() -> list[int]:
            return [sum(path.stat().st_size for path in pathlib.Path(view[1]).glob("fine-*.mph")) for view in self.views]

        for _ in range(3):
            before = sizes()
            wait_until(lambda before=before: all(new > old for new, old in zip(sizes(), before, strict=True)))

    def read(self, policy: str = "latest") -> None:
        """A member reads to the end and one new record, and commits. The recorders see it before and after that."""
        settings = {"bootstrap.servers": self.server.bootstrap, "group.id": self.name, "fetch.wait.max.ms": 50}
        settings |= {"auto.offset.reset": policy, "enable.auto.commit": False, "enable.partition.eof": True}
        with contextlib.closing(Consumer(settings)) as consumer:

            def has_reached_end() -> bool:
                messages = consumer.consume(100, 0.05)
                self.check.processed(int(message.value()) for message in messages if not message.error())
                return any(message.error() and message.offset() == len(self.check.written) for message in messages)

            consumer.subscribe([self.name])
            wait_until(has_reached_end)
            self.write(1)
            wait_until(has_reached_end)
            self.let_recorders_look()
            consumer.commit(asynchronous=False)
            self.let_recorders_look()
        self.let_recorders_look()

    def read_and_fall_behind(self) -> None:
        """The first commit is at 5, and the second at 10. The records from 10 to 19 wait."""
        for _ in range(2):
            self.write(4)
            self.read("earliest")
        self.write(10)

    def trace(self, offset: int, *flags: str) -> Any:
        def recorded_row() -> Any:
            ran = self.cli.run("trace", f"{self.name}:0", str(offset), "--group", self.name, "--format", "json", *flags)
            [record] = ran.json()["records"]
            [group] = record["groups"]
            # The history of a recorder that polls ends with its last sample.
            return None if "the history ends at" in group["says"] else {**record, **group}

        return wait_until(recorded_row, "the history did not reach the commit", 0.5)

    def answers(self, offset: int) -> list[str]:
        """The answers with the recorder that follows, with the one that polls, and with only a consumer's permissions."""
        rows = [self.trace(offset, *flags) for flags in (self.shop.following, self.shop.polling, self.shop.alice)]
        for row in rows:
            if row["answer"] != "unknown":
                assert (row["answer"] == "committed") == bool(self.check.deliveries[offset]), row
        return [row["answer"] for row in rows]

    def follow(self, command: str, *flags: str) -> str:
        return str(self.cli.run(*shlex.split(command)[1:], *flags).ok())


@pytest.fixture(scope="module")
def shop(pytestconfig: pytest.Config, tools: Any, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Shop]:
    settings = {"log.retention.check.interval.ms": "500", "log.initial.task.delay.ms": "0"}
    with contextlib.ExitStack() as stack:
        yield Shop(stack, pytestconfig, tools, tmp_path_factory.mktemp("shop"), settings)


def now_ms() -> int:
    return int(time.time() * 1000)


def test_a_record_waits_and_is_then_committed(shop: Shop) -> None:
    service = Service(shop, "reading")
    service.read_and_fall_behind()
    assert service.answers(13) == ["waiting"] * 3
    assert service.trace(13, *shop.alice)["ahead"] == 3

    began_ms = now_ms()
    service.read()
    ended_ms = now_ms()
    assert service.answers(13) == ["committed", "committed", "unknown"]
    for flags in (shop.following, shop.polling):
        row = service.trace(13, *flags)
        assert row["after_ms"] <= ended_ms and began_ms <= row["by_ms"], row
    assert service.trace(13, *shop.following)["member"] == "rdkafka on 127.0.0.1"
    assert service.trace(13, *shop.polling)["member"] is None
    assert service.trace(13, *shop.alice)["reason"] == "no-history"
    assert service.trace(2, *shop.following)["reason"] == "before-first-commit"


@pytest.mark.parametrize("view", ["following", "polling"])
def test_a_reset_skips_a_record_and_the_printed_commands_bring_it_back(shop: Shop, tools: Any, view: str) -> None:
    service = Service(shop, f"reset-{view}")
    service.read_and_fall_behind()
    reset = ("--reset-offsets", "--group", service.name, "--topic", service.name, "--to-latest", "--execute")
    Shell(tools, shop.server)("kafka-consumer-groups", *reset)
    service.recorded("reset")
    service.read()
    for offset in (10, 19):
        assert service.answers(offset) == [SKIPPED, DOUBTED, "unknown"]
    for offset in (9, 20):
        assert service.answers(offset) == ["committed", "committed", "unknown"]

    row = service.trace(13, *getattr(shop, view))
    assert json.loads(service.follow(row["print"], "--format", "json"))["value"] == "13"
    service.follow(row["undo"], "--yes")
    service.let_recorders_look()
    assert service.answers(13) == ["waiting"] * 3
    service.check.judge(service.read, replays=1)
    assert service.answers(13)[:2] == ["committed", "committed"]


def test_a_record_stays_committed_during_a_replay(shop: Shop) -> None:
    service = Service(shop, "replay")
    service.read_and_fall_behind()
    first = service.trace(7, *shop.following)
    service.reset(6)
    service.recorded("reset")
    service.wait_for_samples()
    for flags in (shop.following, shop.polling):
        row = service.trace(7, *flags)
        assert row["answer"] == "committed" and "has gone back since" in row["says"], row
    assert service.trace(7, *shop.alice)["answer"] == "waiting"

    service.check.judge(service.read, replays=4)
    assert service.answers(7) == ["committed", "committed", "unknown"]
    assert service.trace(7, *shop.following)["after_ms"] <= first["by_ms"]


def test_retention_deletes_a_record_before_its_commit(shop: Shop) -> None:
    service = Service(shop, "retention")
    service.read_and_fall_behind()
    # Only a sample of the log shows later that retention had not passed the group at its commits.
    service.wait_for_samples()
    began_ms = now_ms()
    service.ask(wire_admin.change_topic, ("retention.ms", wire_admin.SET, "1"))
    service.recorded("overtaken")
    service.ask(wire_admin.change_topic, ("retention.ms", wire_admin.SET, "-1"))
    assert service.answers(13) == ["deleted"] * 3

    service.read()
    assert service.answers(13) == ["deleted", "deleted", "unknown"]
    row = service.trace(13, *shop.following)
    assert (row["state"], row["print"], row["undo"]) == ("deleted", None, None) and began_ms <= row["by_ms"], row
    assert service.answers(7)[:2] == ["committed", "committed"]


def test_an_expiry_may_have_skipped_a_record(pytestconfig: pytest.Config, tools: Any, tmp_path: pathlib.Path) -> None:
    settings = {"offsets.retention.minutes": "1", "offsets.retention.check.interval.ms": "1000"}
    with contextlib.ExitStack() as stack:
        shop = Shop(stack, pytestconfig, tools, tmp_path, settings)
        service = Service(shop, "expiry")
        service.read_and_fall_behind()
        service.recorded("expiry", "removal", "deletion")
        assert service.trace(13, *shop.following)["reason"] == "no-offset"

        service.read()
        assert service.answers(13) == [DOUBTED, DOUBTED, "unknown"]
        assert service.answers(7) == ["committed", "committed", "unknown"]
        service.follow(service.trace(13, *shop.polling)["undo"], "--yes")
        service.check.judge(service.read, replays=UpTo(1))
        assert service.answers(13)[:2] == ["committed", "committed"]


def test_an_aborted_record_and_a_marker_are_named(shop: Shop) -> None:
    service = Service(shop, "transactions")
    producer = Producer({"bootstrap.servers": shop.server.bootstrap, "transactional.id": service.name})
    producer.init_transactions(PATIENCE_SECONDS)
    for value, end in (("aborted", producer.abort_transaction), ("committed", producer.commit_transaction), ("open", None)):
        producer.begin_transaction()
        producer.produce(service.name, key="order", value=value)
        assert producer.flush(PATIENCE_SECONDS) == 0
        if end:
            end(PATIENCE_SECONDS)

    settings = {"bootstrap.servers": shop.server.bootstrap, "group.id": service.name, "auto.offset.reset": "earliest"}
    with contextlib.closing(Consumer(settings)) as consumer:
        consumer.subscribe([service.name])
        got = wait_until(lambda: consumer.poll(0.1))
    assert (got.offset(), got.value()) == (2, b"committed")

    assert [service.trace(offset, *shop.alice)["state"] for offset in range(5)] == ["aborted", "absent", "present", "absent", "open"]
    by_key = shop.cli.run("trace", service.name, "--key", "order", "--format", "json", *shop.alice).json()["records"]
    assert [(record["offset"], record["state"]) for record in by_key] == [(0, "aborted"), (2, "present"), (4, "open")]
    assert "its transaction was aborted" in shop.cli.run("trace", f"{service.name}:0", "0").err
    assert "the marker of a transaction" in shop.cli.run("trace", f"{service.name}:0", "1").err
    producer.abort_transaction(PATIENCE_SECONDS)


def test_an_avro_key_is_found_in_any_partition(shop: Shop) -> None:
    service = Service(shop, "avro")
    service.ask(wire_admin.create_partitions, 2)
    service.ask(wire.wait_for_leaders, 2)
    service.reset(0)
    schema = json.dumps({"type": "record", "name": "Key", "fields": [{"name": "id", "type": "long"}]})
    with registry.running() as schemas:
        serializer = AvroSerializer(SchemaRegistryClient({"url": schemas.url}), schema)
        producer = Producer({"bootstrap.servers": shop.server.bootstrap})
        for partition, number in ((0, 41), (0, 42), (1, 42), (1, 420)):
            key = serializer({"id": number}, SerializationContext(service.name, MessageField.KEY))
            producer.produce(service.name, key=key, value="order", partition=partition)
        assert producer.flush(PATIENCE_SECONDS) == 0

        search = ("trace", service.name, "--key", '{"id": 42}', "--format", "json", *shop.alice)
        document = shop.cli.run(*search, "--schema-registry", schemas.url).json()
    assert [(record["partition"], record["offset"]) for record in document["records"]] == [(0, 1), (1, 0)]
    assert document["records"][0]["groups"][0]["ahead"] == 1
    assert document["search"]["is_complete"]

    ran = shop.cli.run(*search)
    assert ran.code == 1 and "could not decode 4 keys" in ran.err, ran


def test_a_header_and_a_text_in_an_avro_value_are_found(shop: Shop) -> None:
    service = Service(shop, "ticket")
    service.reset(0)
    schema = {"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}, {"name": "mail", "type": "string"}]}
    with registry.running() as schemas:
        serializer = AvroSerializer(SchemaRegistryClient({"url": schemas.url}), json.dumps(schema))
        producer = Producer({"bootstrap.servers": shop.server.bootstrap})
        for number, mail in ((4710, "ada@example.com"), (4711, "bob@example.com"), (4712, "ada@example.com")):
            value = serializer({"id": number, "mail": mail}, SerializationContext(service.name, MessageField.VALUE))
            producer.produce(service.name, value=value, headers=[("span", b"first"), ("span", number.to_bytes(2))])
        assert producer.flush(PATIENCE_SECONDS) == 0
        search = ("trace", service.name, "--format", "json", *shop.alice)

        def offsets(*flags: str) -> list[int]:
            return [record["offset"] for record in shop.cli.run(*search, *flags, "--schema-registry", schemas.url).json()["records"]]

        # Only the decoded value has the digits of a number.
        assert offsets("--value", "4711") == [1]
        assert offsets("--value", "ada@") == [0, 2]
        assert offsets("--header", "span=first") == [0, 1, 2]
        assert offsets("--header", f"span={4712:#x}", "--value", "ada@") == [2]

    ran = shop.cli.run(*search, "--value", "bob@")
    assert ran.code == 1 and "could not decode 2 values" in ran.err, ran
    assert [record["offset"] for record in json.loads(ran.out)["records"]] == [1]


def test_the_guide(kafka_server: Any, pytestconfig: pytest.Config, tmp_path: pathlib.Path) -> None:
    server = kafka_server(dict(SETTINGS))
    reader = Reader(pytestconfig.getoption("--cli"), server, tmp_path)

    def write(numbers: range) -> None:
        orders = [f"order-{number}".encode() for number in numbers]
        with server.connect() as connection:
            assert wire.produce(connection, "orders", 0, batches.batch(orders, keys=orders, timestamp=now_ms()))[0] == wire.NO_ERROR

    def read(group: str, count: int) -> list[int]:
        settings = {"bootstrap.servers": server.bootstrap, "group.id": group, "auto.offset.reset": "earliest"}
        with contextlib.closing(Consumer(settings)) as consumer:
            consumer.subscribe(["orders"])
            return [message.offset() for message in consumer.consume(count, PATIENCE_SECONDS)]

    reader.shell("milepost topic create orders -p 1")
    write(range(40))
    assert read("billing", 40) == read("search", 40) == list(range(40))
    write(range(40, 50))
    assert 42 in read("search", 10)
    with server.connect() as connection:
        assert wire.commit(connection, "billing", {("orders", 0): (50, "")}) == {("orders", 0): wire.NO_ERROR}

    reader.follow(DOCS / "guides" / "trace.md")
    [undo] = [line.split(" back: ")[1] for line in reader.shell("milepost trace orders:0 42").splitlines() if " back: " in line]
    reader.shell(f"{undo} --yes")
    assert read("billing", 10) == list(range(40, 50))
