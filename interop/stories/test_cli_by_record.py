"""`--by-record` between two clusters, judged by the records that a consumer gets. The stories play the mirror themselves."""

import json
import pathlib

import pytest
from confluent_kafka import Producer

from harness import wire
from harness.asked import BESIDE
from harness.cli import Cli, Ran
from harness.mirrored import Record, read, write
from harness.patience import PATIENCE_SECONDS
from harness.record_check import RecordCheck
from harness.server import Server

PLAIN = [Record(number) for number in range(200)]
ALIKE = [Record(number, number // 50, "key", str(number % 2)) for number in range(200)]
DISORDERED = [Record(number, number + number * 7 % 20) for number in range(200)]
COMPACT, APPEND_TIME = "--config=cleanup.policy=compact", "--config=message.timestamp.type=LogAppendTime"


class Move:
    """A group that goes from the old cluster to the new one. Group and topic have the same name."""

    def __init__(self, cli: Cli, old: Server, new: Server, name: str) -> None:
        self.cli, self.old, self.new, self.name, self.check = cli, old, new, name, RecordCheck()
        self.copy = ("group", "copy", f"kafka://{old.bootstrap}/{name}", f"kafka://{new.bootstrap}/{name}")
        cli.run("topic", "create", name, "-p", "1", "-b", old.bootstrap).ok()

    def prepare(self, records: list[Record], mirrored: list[Record], *flags: str, last_read: int = 139) -> None:
        self.cli.run("topic", "create", self.name, *flags, *([] if "-p" in flags else ["-p", "1"])).ok()
        self.check.wrote(write(self.old, self.name, records))
        write(self.new, self.name, mirrored)
        self.check.processed(read(self.old, self.name, self.name, last_read))

    def export(self, *flags: str) -> Ran:
        ran: Ran = self.cli.run("group", "export", self.name, "-b", self.old.bootstrap, *flags)
        return ran

    def run(self, way: str, *flags: str, text: str = "") -> Ran:
        words, text = (self.copy, "") if way == "copy" else (("group", "import", "-"), text or self.export("--fingerprints").ok())
        ran: Ran = self.cli.run(*words, "--by-record", "--yes", *flags, stdin=text)
        return ran

    def refused(self, way: str, why: str, *flags: str, text: str = "", match: str = "not proven") -> None:
        ran = self.run(way, "--format", "json", *flags, text=text)
        assert ran.code == 1 and why in ran.err, ran
        assert json.loads(ran.out)["groups"][0]["left_out"][0]["match"] == match
        with self.new.connect() as connection:
            assert wire.committed(connection, self.name, self.name) is None

    def judge(self, replays: int = 0) -> None:
        def read_on() -> None:
            self.check.wrote(write(self.new, self.name, [Record(9999)]))
            self.check.processed(read(self.new, self.name, self.name, 9999))

        self.check.judge(read_on, replays=replays)


@pytest.fixture(scope="module")
def old(new_server):
    one = new_server().start()
    yield one
    one.end()


@pytest.fixture
def move(cli, old, server, name):
    return Move(cli, old, server, name)


@pytest.mark.parametrize("way", ["copy", "import"])
@pytest.mark.parametrize(("records", "last_read"), [(PLAIN, 199), (ALIKE, 139), (DISORDERED, 139)])
def test_the_group_continues_at_the_same_record(move, way, records, last_read):
    move.prepare(records, records[30:], last_read=last_read)
    move.check.wrote(write(move.new, move.name, [Record(500)]))
    ran = move.run(way)
    assert " found" in ran.ok() and "verified" in ran.out and "the plan assumes that the mirror" in ran.err, ran
    move.judge()


@pytest.mark.parametrize(
    ("mirrored", "flags", "why"),
    [
        (DISORDERED[:130:3] + DISORDERED[140:], [COMPACT], "is compacted"),
        (DISORDERED[30:], [APPEND_TIME], "has LogAppendTime"),
        (DISORDERED[136:], [], "the first record of the target"),
    ],
)
def test_some_targets_need_the_source(move, mirrored, flags, why):
    move.prepare(DISORDERED, mirrored, *flags)
    move.refused("import", why)
    assert " found" in move.run("copy").ok()
    move.judge()


@pytest.mark.parametrize(
    ("mirrored", "flags", "why"),
    [
        (PLAIN, ["-p", "2"], "1 in the source and 2 in the target"),
        (PLAIN, [COMPACT, APPEND_TIME], "has LogAppendTime and is compacted"),
        ([*PLAIN, Record(500)], [APPEND_TIME], "another producer"),
        (PLAIN[150:], [], "begins after the next record"),
    ],
)
def test_a_position_without_a_proof_is_refused(move, mirrored, flags, why):
    move.prepare(PLAIN, mirrored, *flags)
    move.refused("copy", why)


@pytest.mark.parametrize("way", ["copy", "import"])
def test_a_group_that_has_read_nothing_and_an_empty_partition_begin_at_the_start(cli, server, name, way):
    check, mirror = RecordCheck(), f"{name}-mirror"
    for topic in (name, mirror):
        cli.run("topic", "create", topic, "-p", "2").ok()
        write(server, topic, PLAIN)
    check.wrote(range(200))
    cli.run("group", "create", name, "0", "--topic", name, "--yes").ok()
    words, export = ((name, name), "") if way == "copy" else (("-",), cli.run("group", "export", name, "--fingerprints").ok())
    assert cli.run("group", way, *words, f"--map-topic={name}={mirror}", "--by-record", "--yes", stdin=export).ok().count(" found") == 2
    check.judge(lambda: (check.wrote(write(server, mirror, [Record(9999)])), check.processed(read(server, name, mirror, 9999))))


def test_an_older_mark_serves_a_mirror_that_has_died(move):
    move.prepare(PLAIN[:140], PLAIN[30:135])
    move.check.wrote(write(move.new, move.name, [Record(500)]))
    move.refused("import", "--wait", "--wait", "1", match="not mirrored yet")
    ran = move.run("import")
    assert " earlier" in ran.ok() and "the mirror has not reached the position" in ran.err, ran
    move.judge(replays=5)


def test_one_address_does_not_name_two_clusters(move):
    ran = move.cli.run("group", "copy", f"kafka://{move.old.bootstrap}/{move.name}", move.name, "--by-record", "--yes")
    assert ran.code == 2 and "only one group has an address" in ran.err, ran


def test_a_copy_waits_for_the_mirror(move):
    move.prepare(PLAIN, PLAIN[10:20])
    move.refused("copy", "add --wait", match="not mirrored yet")
    running = move.cli.start(*move.copy, "--by-record", "--yes", "--wait", str(PATIENCE_SECONDS))
    assert "waiting for the mirror" in running.process.stderr.readline()
    write(move.new, move.name, PLAIN[20:])
    assert " found" in running.rest().ok()
    move.judge()


def test_aborted_records_are_in_no_mark(move):
    producer = Producer({"bootstrap.servers": move.old.bootstrap, "transactional.id": move.name, **BESIDE})
    producer.init_transactions(PATIENCE_SECONDS)
    move.check.wrote(write(move.old, move.name, PLAIN[:137]))
    producer.begin_transaction()
    write(move.old, move.name, PLAIN[137:160], producer)
    producer.abort_transaction(PATIENCE_SECONDS)
    move.prepare(PLAIN[137:], PLAIN[30:])
    assert " found" in move.run("import").ok()
    move.judge()


def test_a_search_ends_at_its_limit(move):
    records = [Record(number, value="x" * 20_000) for number in range(200)]
    move.prepare(records, records[30:], COMPACT)
    move.refused("copy", "more than 1 MiB", "--search-mib", "1")


def test_an_export_has_fingerprints_only_on_request(move):
    move.prepare(PLAIN, PLAIN[30:])
    (_, plain), (header, row) = move.export().json_lines(), move.export("--fingerprints").json_lines()
    prints = row.pop("fingerprints")
    assert row == plain and header["version"] == 1
    # Stored exports depend on this hash of the key and the value, both "139".
    assert prints["marks"][0][-1].endswith(":b9da0942fb22f968")
    assert move.export("--fingerprints", "--as", "csv").code == 2

    def edited(**fields: object) -> str:
        return f"{json.dumps(header)}\n{json.dumps({**row, **fields})}\n"

    for text in (edited(), edited(fingerprints=prints, offset=50), f"{move.name},{move.name},0,140\n"):
        move.refused("import", "the file has no fingerprints for this offset", text=text)
    for field, value, why in (("version", 2, "version 2"), ("marks", [[]], "a mark has no"), ("marks", [["x"]], "invalid fingerprint")):
        ran = move.run("import", text=edited(fingerprints={**prints, field: value}))
        assert ran.code != 0 and why in ran.err, ran
    ran = move.run("import", "--format", "json", text=edited(fingerprints=prints, metadata="141,143", leader_epoch=77))
    [written] = ran.json()["groups"][0]["partitions"]
    assert (written["match"], written["new_metadata"]) == ("found", "") and written["new_leader_epoch"] not in (77, None)
    move.judge()


def test_a_profile_names_the_source_and_its_numbers_are_not_trusted(move):
    move.prepare(PLAIN, PLAIN[30:])
    config = pathlib.Path(move.cli.folder.name, "milepost/config.toml")
    config.parent.mkdir(exist_ok=True)
    config.write_text(f'[profiles.old]\n"bootstrap.servers" = "{move.old.bootstrap}"\n')
    copy = ("group", "copy", move.name, move.name, "--from-profile", "old", "-b", move.new.bootstrap)
    for words in (copy, move.copy):
        assert move.cli.run(*words, "--dry-run", "--format", "json").json()["groups"][0]["may_skip"]
    for flag in ("--by-time", "--by-record"):
        plan = move.cli.run(*copy, flag, "--dry-run", "--format", "json").json()
        assert plan["groups"][0]["partitions"][0]["new_offset"] == 110
    move.cli.run(*copy, "--by-record", "--yes").ok()
    move.judge()
