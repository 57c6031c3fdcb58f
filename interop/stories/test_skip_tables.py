"""Counts which of 27 incidents `doctor` notices, and which of 17 healthy workloads alarm it. `-rP` prints all findings.

The tables have the present verdicts, with the misses and false alarms. The recorders have their default intervals, and no scene waits
for an event of its own group. In most scenes a group reads 100 records and stops, 200 more arrive, and after the incident it reads 10
new ones.
"""

import asyncio
import contextlib
import json
import os
import pathlib
import subprocess
import threading
import uuid
from concurrent.futures import ThreadPoolExecutor

import pytest
from aiokafka import AIOKafkaConsumer
from confluent_kafka import OFFSET_END, Consumer, ConsumerGroupTopicPartitions, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient

from harness import batches, wire, wire_admin
from harness.cli import Cli
from harness.member import OUTLASTS_THE_STORY_MS
from harness.patience import PATIENCE_SECONDS, sleep_at_least, wait_until
from harness.server import NO_STARTS
from harness.streams import Counted, WordCount
from harness.tools import ShareConsumer, Shell
from stories.test_skips import SETTINGS, Scene, recorder

pytestmark = pytest.mark.own_binary

OFFSETS = "__consumer_offsets"
CLEANING = dict.fromkeys(["log.cleaner.backoff.ms", "log.retention.check.interval.ms", "offsets.retention.check.interval.ms"], "1000")
AUTO_COMMIT = {"enable_auto_commit": True, "commit": lambda _: None}
WITNESS_TOPIC = "witnesses"
ONE_TOOL = threading.Lock()


def dotted(settings):
    return {key.replace("_", "."): value for key, value in settings.items()}


class Stage(contextlib.ExitStack):
    """What the scenes on one server share. `close` stops the recorders."""

    def __init__(self, server, option, tools, folder):
        super().__init__()
        self.server, self.option, self.shell, self.folder = server, option, Shell(tools, server), folder
        self.cli, self.views = Cli(option("--cli"), server), ((),)
        self.is_recording = False
        self.witnesses = []
        with server.connect() as connection:
            wire.find_coordinator(connection, "any")
            wire.create_topic(connection, WITNESS_TOPIC)
            wire.wait_for_leaders(connection, WITNESS_TOPIC, 1)

    def record(self):
        following = self.enter_context(recorder(self.cli, self.folder / "following"))
        # Where a recorder can follow `__consumer_offsets`, `doctor` can read it too.
        self.views = following[:2], self.enter_context(recorder(self.cli, self.folder / "polling", "--poll"))
        self.is_recording = True
        self.callback(setattr, self, "is_recording", False)
        self.pause()

    def commit_for(self, witness):
        with self.server.connect() as connection:
            wire.find_coordinator(connection, witness)
            assert wire.commit(connection, witness, {(WITNESS_TOPIC, 0): (0, "")}) == {(WITNESS_TOPIC, 0): wire.NO_ERROR}

    def pause(self):
        """Lasts for more than a poll interval, and until the recorders have seen the present state."""
        witness = f"witness-{uuid.uuid4().hex[:8]}"
        if self.is_recording:
            self.witnesses.append(witness)
            self.commit_for(witness)

        sleep_at_least(12, "the steps of a scene are further apart than two polls")
        if not self.is_recording:
            return
        # A poll that finds a new group has also seen all that happened before.
        for view in self.views:
            events = pathlib.Path(f"{view[1]}.events")
            wait_until(lambda events=events: f" {witness} start" in events.read_text(), f"a recorder did not see {witness}", 1)


class Row(Scene):
    def __init__(self, stage, name):
        super().__init__(stage.server, stage.cli, name, stage.views)
        self.stage, self.group, self.topics = stage, name, [name]
        self.client = {"bootstrap.servers": stage.server.bootstrap, "log_level": 2}
        self.alarms = {view: set() for view in self.views}

    def doctor(self, *flags):
        """Also notes the warnings and critical findings of all rules."""
        ignored = ["--ignore", "offset-retention-below-topic-retention"] if self.name == "expiry" else []
        document = json.loads(self.cli.run("doctor", *{self.name, self.group}, "--format", "json", *ignored, *flags).out)
        found = [(one["rule"], one["severity"], one["says"]) for one in document["findings"] if one["severity"] != "notice"]
        self.alarms[flags] |= {severity if rule == "skipped-records" else rule for rule, severity, _ in found}
        print(f"{self.name} view {self.views.index(flags)}, {len(self.check.skipped())} unread: {found} {document['unseen']}\n", end="")
        return document

    def look(self):
        for view in self.views:
            self.doctor(*view)

    def pause(self):
        self.stage.pause()

    def verdicts(self):
        self.pause()
        last = {view: self.verdict(*view).split(":")[0] for view in self.views}
        return ["+".join(sorted((self.alarms[view] | {one}) - {"-"})) or "-" for view, one in last.items()]

    def tool(self, *arguments):
        with ONE_TOOL:
            return self.stage.shell(*arguments)

    def configure(self, topic, **settings):
        with self.server.connect() as connection:
            assert not wire_admin.change_topic(connection, topic, *[(key, wire_admin.SET, to) for key, to in dotted(settings).items()])

    def first_record(self, topic, offset):
        with self.server.connect() as connection:
            return next((one[0] for one in batches.records(wire.fetch(connection, topic, 0, offset)[2])), offset)

    @contextlib.contextmanager
    def transaction(self):
        producer = Producer(self.client | {"transactional.id": self.name})
        producer.init_transactions()
        producer.begin_transaction()
        yield producer
        producer.commit_transaction()

    def produce(self, producer, count):
        for number in range(len(self.check.written), len(self.check.written) + count):
            producer.produce(self.name, str(number), key=str(number % 5))
            self.check.wrote([number])
        assert producer.flush(PATIENCE_SECONDS) == 0

    def write_transaction(self, count):
        with self.transaction() as producer:
            self.produce(producer, count)

    def consumer(self, policy="latest", assigns=False, at=None, **settings):
        own = {"group.id": self.group, "client.id": self.name, "auto.offset.reset": policy, "enable.auto.commit": False}
        consumer = Consumer(self.client | own | {"enable.partition.eof": True} | dotted(settings))
        places = [TopicPartition(self.name, 0, *([] if at is None else [at]))]
        if assigns:
            consumer.assign(places)
        else:
            consumer.subscribe(self.topics, **({} if at is None else {"on_assign": lambda one, _: one.assign(places)}))
        return contextlib.closing(consumer)

    def read(self, consumer, ends=0, commit=None):
        """Reads the last record, or to the ends of so many partitions. Commits after every ten records."""
        ended = set()

        def poll():
            got = consumer.consume(10, 0.3)
            ended.update((one.topic(), one.partition()) for one in got if one.error() and one.error().code() == KafkaError._PARTITION_EOF)
            if self.check.processed(int(one.value()) for one in got if not one.error()):
                if commit:
                    commit(consumer)
                else:
                    consumer.commit(offsets=[one for one in consumer.position(consumer.assignment()) if one.offset > 0], asynchronous=False)
            return len(ended) >= ends if ends else self.check.deliveries[self.check.written[-1]]

        wait_until(poll, f"{self.name} did not reach the end")

    def serve(self, count=10, ends=1, write=None, commit=None, **settings):
        """A consumer reads to the end and then new records. It stays long enough for a poll to see it."""
        with self.consumer(**settings) as consumer:
            self.read(consumer, ends, commit)
            if count:
                (write or self.write)(count)
            self.read(consumer, commit=commit)
            self.pause()
            if self.name in HEALTHY:
                self.look()
        self.pause()


def base(*steps, back=None, **settings):
    def play(row):
        row.serve(100, **settings)
        row.write(200)
        for step in steps:
            step(row)
            row.pause()
        row.serve(**settings | (back or {}))

    return play


def expire(row):
    wait_until(lambda: row.ask(wire.committed, row.name) in (None, -1), pause_seconds=1)


def delete(row):
    row.ask(wire_admin.delete_group)


def cut(offset):
    return lambda row: row.ask(wire_admin.delete_records, 0, offset)


def to_latest(row, tool="kafka-consumer-groups", topic="--topic"):
    row.tool(tool, "--reset-offsets", "--group", row.name, topic, row.name, "--to-latest", "--execute")


def alter(*offsets):
    def step(row):
        admin = AdminClient(row.client)
        for offset in offsets:
            asked = ConsumerGroupTopicPartitions(row.name, [TopicPartition(row.name, 0, offset)])
            assert not admin.alter_consumer_group_offsets([asked])[row.name].result().topic_partitions[0].error

    return step


def kafkajs(call):
    def step(row):
        script = f"""const admin = new (require('kafkajs').Kafka)({{brokers: ['{row.server.bootstrap}'], logLevel: 0}}).admin();
            const groupId = '{row.name}', topic = groupId;
            admin.connect().then(() => admin.{call}).then(() => admin.disconnect())"""
        subprocess.run(["node", "-e", script], cwd=row.stage.option("--javascript"), check=True, timeout=PATIENCE_SECONDS)

    return step


def console(row, count=200):
    return row.tool("kafka-console-consumer", "--topic", row.name, "--group", row.name, "--from-beginning", "--max-messages", count).lines


def console_session(row):
    """Somebody leaves it running for two polls. Whether a poll sees a shorter visit is chance."""
    flags = ("--topic", row.name, "--group", row.name, "--from-beginning", "--timeout-ms", 24_000)
    assert len(row.tool("kafka-console-consumer", *flags).lines) == 200


def transactional_commits(row):
    def commit(consumer):
        with row.transaction() as producer:
            producer.send_offsets_to_transaction(consumer.position(consumer.assignment()), consumer.consumer_group_metadata())

    base(to_latest, commit=commit)(row)


def recorder_down(row):
    base(lambda row: row.stage.close(), to_latest)(row)
    if row.name.endswith("compaction"):
        row.configure(OFFSETS, segment_ms="1000", min_cleanable_dirty_ratio="0.01")
        # The first records of the log are the commits of the witnesses, which compaction keeps unless they have later ones.
        for witness in row.stage.witnesses:
            row.stage.commit_for(witness)
        other = Row(row.stage, "other")
        wait_until(lambda: other.reset(0) or row.first_record(OFFSETS, 0) > 10, pause_seconds=1)
    row.stage.record()


def overtaken_while_running(row):
    for _ in range(300):
        row.write(1)
    row.reset(0)
    small = {"queued_min_messages": 10, "max_partition_fetch_bytes": 500, "fetch_queue_backoff_ms": 100}
    with row.consumer(enable_auto_commit=True, **small) as consumer:
        while not (message := consumer.poll(PATIENCE_SECONDS)).error():
            if row.check.processed([int(message.value())]) == [70]:
                cut(200)(row)
            sleep_at_least(0.2, "retention must overtake a slow consumer")
        row.write(10)
        row.read(consumer, commit=lambda _: None)
        row.pause()


def add_partition(row):
    row.ask(wire_admin.create_partitions, 2)
    row.ask(wire.wait_for_leaders, 2)


def discovered(row):
    """A running consumer learns of a partition or topic at its next refresh of the metadata."""
    if row.name == "new-topic":
        row.topics = ["^new-topic.*"]
    with row.consumer(topic_metadata_refresh_interval_ms=45_000) as consumer:
        row.read(consumer, 1)
        row.write(100)
        row.read(consumer)
        row.pause()
        place, partition = (Row(row.stage, "new-topic.b"), 0) if row.name == "new-topic" else (add_partition(row) or row, 1)
        place.check = row.check
        place.write(200, partition)
        row.read(consumer, 2)
        place.write(10, partition)
        row.read(consumer)
        row.pause()


def never_committed(row):
    add_partition(row)
    row.serve(100, ends=2)
    row.write(200, 1)
    row.pause()
    row.serve(ends=2, write=lambda count: row.write(count, 1))


def recreated(row):
    row.serve(100)
    row.ask(wire_admin.delete_topic)
    wait_until(lambda: row.ask(wire.create_topic) == wire.NO_ERROR)
    # A busy broker can still have the old log, and would append to that.
    wait_until(lambda: row.ask(wire_admin.list_offset, 0, wire_admin.LATEST)[2] == 0)
    row.write(200)
    row.pause()
    row.serve(policy="earliest" if row.name in HEALTHY else "latest")


def truncated(row):
    row.serve(50)
    [segment] = pathlib.Path(row.server.data).glob(f"**/{row.name}-0/*.log")
    size = segment.stat().st_size
    row.serve(50)
    row.server.kill()
    os.truncate(segment, size)
    row.server.start()
    row.ask(wire.wait_for_leaders, 1)
    row.write(200)
    row.pause()
    # `truncated-log` ends with the consumer's next commit.
    row.look()
    row.serve()


def count_words(row, count, **settings):
    sink = Row(row.stage, f"{row.name}.counts").name
    row.write(count)
    with contextlib.closing(Counted(row.server, sink, 1)) as counted, contextlib.ExitStack() as stack:
        settings |= dict.fromkeys(["consumer_session_timeout_ms", "consumer_heartbeat_interval_ms"])
        # With the 10 s of Kafka Streams, a busy machine can abort each transaction, and so begin the same work again and again.
        settings["producer_transaction_timeout_ms"] = PATIENCE_SECONDS * 1000
        one = WordCount(row.stage.option("--java-class-path"), row.server, row.name, row.name, sink, str(row.stage.folder), **settings)
        stack.callback(one.end)
        wait_until(lambda: counted.read() or str(row.check.written[-1]) in counted.counts)
        row.check.processed(map(int, counted.counts))
        row.pause()
        if row.name in HEALTHY:
            row.look()
        one.close()


def streams_reset(row):
    settings = {"group_protocol": "streams", "num_stream_threads": 1, "processing_guarantee": "at_least_once"}
    count_words(row, 100, **settings)
    row.write(200)
    wait_until(lambda: "Empty" in row.cli.run("group", "state", row.name).out, pause_seconds=2)
    row.pause()
    to_latest(row, "kafka-streams-groups", "--input-topic")
    row.pause()
    count_words(row, 10, **settings)


def share_reset(row):
    def read(count):
        row.write(count)
        with contextlib.closing(ShareConsumer(row.stage.option("--tools-class-path"), row.server, row.name, row.name)) as member:
            row.check.processed(int(member.line()) for _ in range(count))
        row.pause()

    row.tool("kafka-configs", "--alter", "--group", row.name, "--add-config", "share.auto.offset.reset=earliest")
    read(100)
    row.write(200)
    to_latest(row, "kafka-share-groups")
    read(10)


def compacted(row):
    row.configure(row.name, cleanup_policy="compact", segment_ms="1000", min_cleanable_dirty_ratio="0.01")
    producer = Producer(row.client)
    row.serve(100, write=lambda count: row.produce(producer, count))
    wait_until(lambda: row.produce(producer, 50) or row.first_record(row.name, 100) > 100, pause_seconds=2)
    row.serve(write=lambda count: row.produce(producer, count))
    # Only the last record of each key is due.
    del row.check.written[:-5]


def transactions(row):
    row.serve(100, write=row.write_transaction)
    if row.name == "emptied-transactions":
        row.configure(row.name, retention_ms="1000")
        wait_until(lambda: row.ask(wire_admin.list_offset, 0, wire_admin.EARLIEST)[2] == 101, pause_seconds=1)
        row.configure(row.name, retention_ms="604800000")
        row.pause()
    row.look()
    row.serve(100, write=row.write_transaction)


def rebalances(row):
    with row.consumer("earliest", enable_auto_commit=True, enable_partition_eof=False) as first:
        for _ in range(6):
            with row.consumer("earliest", enable_auto_commit=True, enable_partition_eof=False) as second:
                for _ in range(12):
                    row.write(2)
                    row.check.processed(int(one.value()) for member in (first, second) for one in member.consume(10, 0.3))
        row.read(first, commit=lambda _: None)
        row.look()


def short_runs(assigns, after_member=False):
    def play(row):
        if after_member:
            row.serve(100)
        for _ in range(6):
            row.write(20)
            with row.consumer("earliest", assigns) as consumer:
                row.read(consumer, commit=lambda _: None)
                consumer.commit(asynchronous=False)
            row.pause()
            row.look()

    return play


def sync(row):
    """Imitates a mirror by its commits: the group processes the records on another cluster, and then moves here."""
    if row.name.endswith("member"):
        row.serve(100)
    for _ in range(6):
        row.write(20)
        row.check.processed(row.check.written[-20:])
        alter(len(row.check.written))(row)
        row.pause()
        row.look()
    row.serve()


def aiokafka(row):
    async def read():
        settings = {"bootstrap_servers": row.server.bootstrap, "group_id": row.name, "auto_offset_reset": "earliest"}
        # Its heartbeats share one interpreter with the threads of all scenes.
        settings["session_timeout_ms"] = OUTLASTS_THE_STORY_MS
        async with AIOKafkaConsumer(row.name, **settings) as consumer:
            while row.check.skipped():
                row.check.processed([int((await asyncio.wait_for(consumer.getone(), PATIENCE_SECONDS)).value)])
            await asyncio.to_thread(row.pause)

    for _ in range(3):
        row.write(100)
        asyncio.run(read())


def confirmed_plan(row):
    """A plan is noted in one history, so each history gets its own group."""

    def play(view):
        twin = Row(row.stage, f"{row.name}.{row.views.index(view)}")
        laptop = Cli(row.cli.binary, row.server)
        base(lambda _: laptop.run("group", "reset", twin.name, "latest", "--all-topics", "--yes", *view[:2]).ok())(twin)
        laptop.end()
        assert len(twin.check.skipped()) == 200
        twin.views = (view,)
        return twin.verdicts()[0]

    with ThreadPoolExecutor() as pool:
        verdicts = list(pool.map(play, row.views))
    row.verdicts = lambda: verdicts


def retired(row):
    row.serve(100)
    # These records are not meant for the group.
    Row(row.stage, row.name).write(200)
    cut(200)(row)
    for _ in range(6):
        row.pause()
    delete(row)


# The verdicts on our server, with a recorder that follows and with one that polls. A severity is that of `skipped-records`; other rules
# go by their names. "+" joins what `doctor` said in the course of a scene, and "|" separates outcomes that depend on timing.
# "unverified" is a line "not checked" at the end, and "untrue" a number that the record check refutes.
INCIDENTS = {
    "expiry": (base(expire), "critical warning warning"),
    "deletion": (base(delete), "critical warning warning"),
    "deletion-of-a-job": (base(delete, assigns=True), "critical warning warning"),
    "reset": (base(to_latest), "critical critical warning"),
    "reset-kip-848": (base(to_latest, group_protocol="consumer"), "critical critical warning"),
    "reset-after-transactions": (transactional_commits, "critical critical warning"),
    "overtaken": (base(cut(150)), "critical critical critical"),
    "recorder-down": (recorder_down, "n/a critical unverified"),
    "beyond-the-end": (base(alter(5000)), "warning warning warning"),
    "seven-resets": (base(alter(*range(120, 260, 20))), "critical critical+warning warning"),
    "overtaken-while-running": (overtaken_while_running, "critical warning|- warning|-"),
    "new-partition": (discovered, "critical unverified unverified"),
    "new-topic": (discovered, "unverified unverified unverified"),
    "never-committed": (never_committed, "critical unverified unverified"),
    "recreated": (recreated, "critical warning warning"),
    "reset-of-a-job": (base(to_latest, assigns=True), "critical warning warning"),
    "streams-reset": (streams_reset, "n/a critical warning"),
    "kafkajs-reset": (base(kafkajs("resetOffsets({groupId, topic})")), "critical warning warning"),
    "below-the-start": (base(cut(50), alter(0)), "critical warning warning"),
    "recorder-down-compaction": (recorder_down, "n/a blind-history unverified"),
    "seek": (base(back={"at": OFFSET_END}), "critical - -"),
    "job-at-the-end": (base(back={"at": OFFSET_END}, assigns=True), "critical - unverified"),
    "kafkajs-set": (
        base(kafkajs("setOffsets({groupId, topic, partitions: [{partition: 0, offset: '300'}]})")),
        "critical - -|unverified|warning",
    ),
    "console-in-the-group": (base(console_session), "- - -"),
    "renamed": (base(lambda row: setattr(row, "group", "new-name")), "- - -"),
    "truncated": (truncated, "n/a truncated-log truncated-log"),
    "share-reset": (share_reset, "n/a - -"),
}
HEALTHY = {
    "compacted": (compacted, "- - -"),
    "idle": (lambda row: [row.serve(count, **AUTO_COMMIT) for count in (100, 0, 0)], "- - -"),
    "markers": (transactions, "- - -"),
    "rebalances": (rebalances, "- - -"),
    "console": (lambda row: row.write(100) or row.check.processed(map(int, console(row, 100))), "- - -"),
    "job": (short_runs(assigns=True), "- - -"),
    "sync": (sync, "- - -|unverified"),
    "aiokafka": (aiokafka, "- - -|unverified"),
    "streams": (lambda row: count_words(row, 300), "- - -"),
    "emptied-transactions": (transactions, "- unverified unverified"),
    "job-after-member": (short_runs(assigns=True, after_member=True), "- warning warning"),
    # Our server knows a mirror only by MirrorMaker's client id. It has not delivered these records, so it calls them skipped.
    "sync-after-member": (sync, "critical+untrue critical+warning warning"),
    "scale-to-zero": (short_runs(assigns=False, after_member=True), "- - -|unverified|warning"),
    "recreated-earliest": (recreated, "- warning warning"),
    "deletion-earliest": (base(delete, policy="earliest", **AUTO_COMMIT), "- warning warning"),
    "confirmed-plan": (confirmed_plan, "- - -"),
    # A poll cannot tell this deletion from an expiry.
    "retired": (retired, "- - -|lost-offsets"),
}
ROWS = INCIDENTS | HEALTHY
# These would disturb the other scenes.
ALONE = ("expiry", "recorder-down", "recorder-down-compaction", "truncated")


@pytest.mark.parametrize("kind, part", [("milepost", "most"), ("milepost", "expiry"), *(("kafka", one) for one in ("most", *ALONE))])
def test_the_verdict_of_each_row(kind, part, new_server, kafka_server, tools, pytestconfig, tmp_path):
    if not pytestconfig.getoption("--javascript"):
        pytest.skip("no Node with npm on this machine")
    short = {"offsets.retention.minutes": "1"} if part == "expiry" else {}
    settings = SETTINGS | CLEANING | short
    server = kafka_server(settings) if kind == "kafka" else new_server(settings | NO_STARTS).start()
    expected = {name: row[1].split()[slice(1, 3) if kind == "kafka" else slice(1)] for name, row in ROWS.items()}
    names = [name for name in ROWS if (name if name in ALONE else "most") == part and expected[name] != ["n/a"]]
    stage = Stage(server, pytestconfig.getoption, tools, tmp_path)

    def play(name):
        row = Row(stage, name)
        ROWS[name][0](row)
        assert bool(row.check.skipped()) == (name in INCIDENTS), row.check.skipped()
        verdicts = row.verdicts()
        print(f"verdict {kind} {name} {' '.join(verdicts)}\n", end="")
        assert all(one in allowed.split("|") for one, allowed in zip(verdicts, expected[name], strict=True)), verdicts

    try:
        with stage, ThreadPoolExecutor(len(names)) as pool:
            if kind == "kafka":
                stage.record()
            plays = {name: pool.submit(play, name) for name in names}
        failed = [f"{name}: {one.exception()!r}" for name, one in plays.items() if one.exception()]
        assert not failed, "\n".join(failed)
    finally:
        stage.cli.end()
        server.end()
