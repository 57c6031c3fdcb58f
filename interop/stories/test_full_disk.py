"""A full disk: the server refuses writes with Kafka's error codes, does everything else, and recovers without a restart."""

import contextlib
import os
import shutil
import subprocess
import tempfile

import pytest

from harness import batches, database, wire
from harness.member import OUTLASTS_THE_STORY_MS
from harness.patience import sleep_at_least, wait_until

pytestmark = [
    pytest.mark.own_binary,
    pytest.mark.skipif(os.geteuid() != 0, reason="mounting needs root"),
]

MIB = 1 << 20
# What Kafka's coordinator and its log make of a disk that cannot be written.
COMMIT_REFUSED = (wire.COORDINATOR_NOT_AVAILABLE, wire.NOT_COORDINATOR)
PRODUCE_REFUSED = (wire.KAFKA_STORAGE_ERROR, wire.REQUEST_TIMED_OUT)

# Metadata that makes a commit big, and enough tries to fill the disk with commits alone.
LONG = "m" * 4000
TRIES = 20_000


@pytest.fixture
def small_disk():
    folder = tempfile.mkdtemp(prefix="small-disk-")
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=160m", "milepost-story", folder], check=True)
    yield folder
    subprocess.run(["umount", "--lazy", folder], check=True)
    shutil.rmtree(folder, ignore_errors=True)


def fill(folder, leave_bytes):
    """Somebody else's file takes what is free, all but `leave_bytes`."""
    path = os.path.join(folder, "somebody-elses")
    with open(path, "wb") as file:
        while True:
            free = shutil.disk_usage(folder).free - leave_bytes
            if free <= 0:
                return path
            try:
                file.write(b"\xff" * min(MIB, free))
                file.flush()
            except OSError:
                return path


@pytest.fixture
def server(new_server, small_disk):
    """Only its data lies on the small disk, not its log. All groups share one shard."""
    one = new_server(settings={"offsets.topic.num.partitions": "1"})
    one.data = os.path.join(small_disk, "data")
    yield one.start()
    one.end()


class Load:
    """Produces and commits through one connection, and remembers what was acknowledged."""

    def __init__(self, server, topic):
        self.connection = server.connect()
        self.topic = topic
        self.batch = batches.batch([os.urandom(200_000)])
        assert wire.create_topic(self.connection, topic) == wire.NO_ERROR
        wire.find_coordinator(self.connection, topic)
        self.membership = wire.joined_member(self.connection, topic, session_timeout_ms=OUTLASTS_THE_STORY_MS)
        self.records = 0
        # A request whose time ran out was not refused: it may be carried out when there is room again.
        self.timed_out = 0
        self.committed = None
        self.tried = 0

    def once(self):
        """One produce and one commit: both error codes."""
        produced, base_offset = wire.produce(self.connection, self.topic, 0, self.batch)
        if produced == wire.NO_ERROR:
            assert self.records <= base_offset <= self.records + self.timed_out
            self.records = base_offset + 1
        elif produced == wire.REQUEST_TIMED_OUT:
            self.timed_out += 1
        self.tried += 1
        codes = wire.commit(self.connection, self.topic, {(self.topic, 0): (self.tried, LONG)}, *self.membership)
        committed = codes[(self.topic, 0)]
        if committed == wire.NO_ERROR:
            self.committed = self.tried
        return produced, committed

    def until_refused(self):
        """One may still find room where the other does not; full is when neither does."""
        for _ in range(TRIES):
            codes = self.once()
            # The server loads a shard again if it cannot append the shard's open batch.
            if wire.NO_ERROR not in codes and wire.COORDINATOR_LOAD_IN_PROGRESS not in codes:
                return codes
        raise AssertionError("the disk is never full")

    def until_taken(self):
        wait_until(lambda: self.once() == (wire.NO_ERROR, wire.NO_ERROR), "it does not heal")


def check_nothing_is_lost(server, load):
    """A request without an answer, or whose time ran out, may have been carried out."""
    with server.connect() as connection:
        wire.find_coordinator(connection, load.topic)
        assert wire.committed(connection, load.topic, load.topic) in range(load.committed, load.tried + 1)
        assert load.records <= wire.end_offset(connection, load.topic) <= load.records + load.timed_out + 1


def test_filled_by_another_program(server, cli, small_disk, name):
    load = Load(server, name)
    assert load.once() == (wire.NO_ERROR, wire.NO_ERROR)
    idle = f"{name}-idle"
    wire.find_coordinator(load.connection, idle)
    assert wire.commit(load.connection, idle, {(name, 0): (7, "")}) == {(name, 0): wire.NO_ERROR}
    filler = fill(small_disk, leave_bytes=0)
    produced, committed = load.until_refused()
    assert produced in PRODUCE_REFUSED and committed in COMMIT_REFUSED

    # What needs no room goes on.
    connection, topic = load.connection, load.topic
    assert server.running()
    assert wire.heartbeat(connection, topic, *load.membership) == wire.NO_ERROR
    assert wire.committed(connection, idle, topic) == 7
    # If the server accepted a commit just before it found the disk full, the offsets of that group wait for space.
    found, error = wire.fetch_offsets(connection, topic, [(topic, 0)])
    assert error == wire.NOT_COORDINATOR or (error, found) == (wire.NO_ERROR, {(topic, 0): (load.committed, LONG)})
    assert wire.end_offset(connection, topic) == load.records
    error, _, data = wire.fetch(connection, topic, 0, load.records - 1)
    assert error == wire.NO_ERROR and [base for base, *_ in batches.headers(data)] == [load.records - 1]

    found = cli.run("doctor", idle)
    assert found.code == 12 and "commits-refused" in found.out, found

    os.remove(filler)
    load.until_taken()
    # And nothing acknowledged is missing after a crash right then.
    server.kill()
    server.start()
    check_nothing_is_lost(server, load)


def test_filled_by_the_server_itself(server, small_disk, name):
    """What it writes to the journal it writes to the segments too: it refuses before either finds no room."""
    load = Load(server, name)
    filler = fill(small_disk, leave_bytes=40 * MIB)
    produced, committed = load.until_refused()
    assert produced in PRODUCE_REFUSED and committed in COMMIT_REFUSED
    assert server.running()
    os.remove(filler)
    load.until_taken()
    check_nothing_is_lost(server, load)


def test_a_start_on_a_full_disk_says_so(server, small_disk):
    assert server.stop() == 0
    fill(small_disk, leave_bytes=4 * MIB)
    server.start()
    assert "the disk is full" in server.whole_log()


@pytest.fixture
def store():
    if not database.programs():
        pytest.skip("PostgreSQL is not installed")
    with tempfile.TemporaryDirectory(prefix="story-") as folder:
        os.chmod(folder, 0o755)
        one = database.Database(folder).start()
        yield f"postgres://milepost@127.0.0.1:{one.port}/postgres"
        one.end()


def test_an_owner_evicts_from_its_cache_and_then_hands_over(small_disk, store, new_server, name):
    settings = {"milepost.checkpoint.journal.bytes": str(MIB), "offsets.topic.num.partitions": "1"}
    owner, other = (new_server(settings=settings, flags=("--store", store, "--node", node)) for node in "ab")
    owner.data = os.path.join(small_disk, "cache")
    owner.join()
    acknowledged = {}

    def produce():
        batch = batches.batch([os.urandom(500_000)])
        try:
            with owner.connect() as connection:
                error, offset = wire.produce(connection, name, 0, batch)
        except (OSError, wire.Closed):
            return False
        if error == wire.NO_ERROR:
            acknowledged[offset] = batch[-100:]
        return error == wire.NO_ERROR

    with owner.connect() as connection:
        assert wire.create_topic(connection, name) == wire.NO_ERROR
    fill(small_disk, leave_bytes=8 * MIB)
    for _ in range(40):
        wait_until(produce, "the owner does not evict")

    def is_refused():
        with open(os.path.join(small_disk, "more"), "ab", buffering=0) as file, contextlib.suppress(OSError):
            while file.write(b"\xff" * MIB):
                pass
        # An accepted request might wait for space, so this one does not wait for its answer.
        with owner.connect() as connection:
            connection.send(wire.PRODUCE, 5, wire.produce_body(name, 0, batches.batch([os.urandom(500_000)])))
            sleep_at_least(0.2, "the server gets time to read the request; otherwise the next attempt follows")
        return "the disk is full" in owner.whole_log()

    wait_until(is_refused, "the owner does not say that its disk is full")
    other.join()
    wait_until(lambda: "this server owns the journal now" in other.whole_log(), "the owner does not hand over")

    def has(offset):
        with contextlib.suppress(OSError, wire.Closed), other.connect() as connection:
            return acknowledged[offset] in (wire.fetch(connection, name, 0, offset)[2] or b"")

    for offset in acknowledged:
        wait_until(lambda offset=offset: has(offset), f"the record {offset} is lost")
