"""`--by-record` behind a real MirrorMaker 2, from Kafka to milepost. One test has all topics, because the mirror starts slowly."""

import contextlib
import functools
import pathlib
import random
import uuid
from collections.abc import Iterator

import pytest
from confluent_kafka import Producer

from harness import wire_admin
from harness.asked import BESIDE
from harness.cli import Cli
from harness.mirrored import Record, read, run_mirror_maker, write
from harness.patience import PATIENCE_SECONDS, wait_until
from harness.record_check import RecordCheck
from harness.server import Server

pytestmark = pytest.mark.own_binary

COUNT, DOUBLED, DELETED, FINAL = 10_000, 4_000, 300, 99_999
LAGS = (0, 1, 37, 250, 500, 1_234, 4_321, 7_000)
# The number of records that the record check ignores: deleted, aborted and overwritten ones.
IGNORED = -1
TOPICS = ("rising", "one-time", "two-values", "disorder", "ahead", "aborted", "committed", "compacted", "stamped", "restamped", "doubled")
APPEND_TIME = ["--config=message.timestamp.type=LogAppendTime"]
COMPACT = [f"--config={one}" for one in ("cleanup.policy=compact", "segment.ms=100", "min.cleanable.dirty.ratio=0")]
TARGET_FLAGS = {"compacted": COMPACT, "restamped": APPEND_TIME}


def records(topic: str) -> Iterator[Record]:
    chance = random.Random(topic)
    for number in range(COUNT):
        after_ms = number // 500 if topic in ("one-time", "two-values") else number * 10
        after_ms += chance.randrange(5_000) if topic in ("disorder", "compacted") else 0
        after_ms += 1_800_000 if (topic, number) == ("ahead", 500) else 0
        if topic == "compacted":
            yield Record(IGNORED, after_ms, str(number))
        yield Record(number, after_ms, "key", chance.choice("ab")) if topic == "two-values" else Record(number, after_ms)


def mirrored(topic: str) -> str:
    return f"{'strict' if topic == 'committed' else 'old'}.{topic}"


def fill(old: Server, topic: str) -> None:
    write(old, topic, [Record(IGNORED)] * DELETED)
    with old.connect() as connection:
        wire_admin.delete_records(connection, topic, 0, DELETED)
    all_records = list(records(topic))
    if topic not in ("aborted", "committed"):
        # With LogAppendTime, all records of a batch have one timestamp.
        producer = Producer({"bootstrap.servers": old.bootstrap, "batch.num.messages": 100, "max.in.flight": 1, **BESIDE})
        write(old, topic, all_records[:DOUBLED] if topic == "doubled" else all_records, producer)
        return
    producer = Producer({"bootstrap.servers": old.bootstrap, "transactional.id": topic, **BESIDE})
    producer.init_transactions(PATIENCE_SECONDS)
    # Some positions follow an aborted transaction so closely that it lies inside their mark.
    for first in range(-3, COUNT, 500):
        aborted, committed = [Record(IGNORED, first * 10)] * 125, all_records[max(first, 0) : first + 500]
        for part, end in ((aborted, producer.abort_transaction), (committed, producer.commit_transaction)):
            producer.begin_transaction()
            write(old, topic, part, producer)
            end(PATIENCE_SECONDS)


@contextlib.contextmanager
def mirror_maker(folder: pathlib.Path, old: Server, new: Server, flows: dict[str, list[str]]) -> Iterator[None]:
    """It is killed before it stores its offsets, so the next one copies everything again."""
    lines = [f"clusters={','.join(flows)},new", f"new.bootstrap.servers={new.bootstrap}", "strict.consumer.isolation.level=read_committed"]
    for alias, topics in flows.items():
        lines += [f"{alias}.bootstrap.servers={old.bootstrap}", f"{alias}->new.enabled=true", f"{alias}->new.topics={','.join(topics)}"]
    lines += [f"{kind}.replication.factor=1" for kind in ("offset.storage", "config.storage", "status.storage", "offset-syncs.topic")]
    lines += [f"{task}.enabled=false" for task in ("emit.heartbeats", "emit.checkpoints", "sync.topic.configs", "sync.topic.acls")]
    lines += ["new.offset.flush.interval.ms=3600000", "new.scheduled.rebalance.max.delay.ms=0", "new.plugin.discovery=service_load"]
    with run_mirror_maker(folder, lines):
        yield


def whole(new: Server, topic: str, last: int = COUNT - 1) -> list[int]:
    return read(new, f"look-{uuid.uuid4()}", mirrored(topic), last)


def move_and_judge(cli: Cli, old: Server, new: Server, topic: str) -> None:
    """The import is refused where only the source can prove the position."""
    flags = ("--by-record", "--map-topic", f"{topic}={mirrored(topic)}", "--yes", "--format", "json")
    moved, processed = {}, []
    for lag in sorted(LAGS, reverse=True):
        processed += [number for number in read(old, topic, topic, COUNT - 1 - lag) if number != IGNORED]
        copied, imported = f"{topic}-copy-{lag}", f"{topic}-import-{lag}"
        export = cli.run("group", "export", topic, "--fingerprints", "-b", old.bootstrap).ok()
        runs = {
            copied: cli.run("group", "copy", f"kafka://{old.bootstrap}/{topic}", f"kafka://{new.bootstrap}/{copied}", *flags),
            imported: cli.run("group", "import", "-", "--map-group", f"{topic}={imported}", *flags, stdin=export),
        }
        if topic in TARGET_FLAGS:
            ran = runs.pop(imported)
            assert ran.code == 1 and "not proven" in ran.err, ran
        for group, ran in runs.items():
            assert ran.json()["groups"][0]["partitions"][0]["match"] == "found", ran
            moved[group] = list(processed)
    write(old, topic, [Record(FINAL)])

    def read_on(check: RecordCheck, group: str) -> None:
        check.wrote([FINAL])
        check.processed(number for number in read(new, group, mirrored(topic), FINAL) if number != IGNORED)

    for group, numbers in moved.items():
        check = RecordCheck(list(range(COUNT)))
        check.processed(numbers)
        replays = DOUBLED if topic == "doubled" and len(numbers) <= DOUBLED else 0
        check.judge(functools.partial(read_on, check, group), replays=replays)


def test_groups_follow_their_records(kafka_server, new_server, pytestconfig, tmp_path):
    old, new = kafka_server(), new_server(settings={"log.cleaner.backoff.ms": "100"}).start()
    cli = Cli(pytestconfig.getoption("--cli"), new)
    for topic in TOPICS:
        cli.run("topic", "create", topic, "-p", "1", "-b", old.bootstrap, *(APPEND_TIME if topic == "stamped" else [])).ok()
        cli.run("topic", "create", mirrored(topic), "-p", "1", *TARGET_FLAGS.get(topic, [])).ok()
        fill(old, topic)
    with mirror_maker(tmp_path, old, new, {"old": ["doubled"]}):
        whole(new, "doubled", DOUBLED - 1)
    write(old, "doubled", list(records("doubled"))[DOUBLED:])

    def is_compacted() -> bool:
        # A later record closes the active segment.
        write(old, "compacted", [Record(IGNORED, 3_600_000)])
        return IGNORED not in whole(new, "compacted")

    with mirror_maker(tmp_path, old, new, {"old": [topic for topic in TOPICS if topic != "committed"], "strict": ["committed"]}):
        copies = {topic: whole(new, topic) for topic in TOPICS}
        assert IGNORED in copies["aborted"] and IGNORED not in copies["committed"]
        assert (len(copies["rising"]), len(copies["doubled"])) == (COUNT, COUNT + DOUBLED)
        wait_until(is_compacted, "the target was not compacted", 1)
        for topic in TOPICS:
            move_and_judge(cli, old, new, topic)
    cli.end()
    new.end()
