"""The examples of the crate `milepost-consumer`: under each scenario of the sweep, and killed and frozen on PostgreSQL."""

import http.server
import json
import os
import pathlib
import random
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from harness import database, wire
from harness.cli import Cli
from harness.page import BLOCK, DOCS
from harness.patience import PATIENCE_SECONDS, sleep_at_least, wait_until
from harness.record_check import RecordCheck
from harness.server import Server

ROOT = pathlib.Path(__file__).resolve().parents[2]
PARTITIONS = 4
BAD_OFFSET = 50
RECORDS_FOR_EACH_FAULT = 1000
SESSION_SECONDS = 2
SETTINGS = ("heartbeat.interval.ms=100", f"session.timeout.ms={SESSION_SECONDS * 1000}", "max.poll.interval.ms=3000")

# An argument is the pause in seconds after each ten records.
PRODUCER_PROGRAM = """
import os, sys, time, confluent_kafka
producer = confluent_kafka.Producer({"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]})
for number in range(60):
    producer.produce("orders", key=str(number % 7), value=str(number))
    if number % 10 == 9 and sys.argv[1:]:
        producer.flush(180)
        time.sleep(float(sys.argv[1]))
assert producer.flush(180) == 0
"""

# The table has no key, so that a duplicate shows. Each row takes a moment, so that faults hit open transactions.
SLOW_TABLE = """
CREATE TABLE orders (payload BYTEA);
CREATE FUNCTION slowly() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(0.0005); RETURN NEW; END';
CREATE TRIGGER slowly BEFORE INSERT ON orders FOR EACH ROW EXECUTE FUNCTION slowly();
"""


class Postgres:
    """One session of psql."""

    def __init__(self, port: int) -> None:
        self.address = f"postgresql://milepost@127.0.0.1:{port}"
        self.psql = os.path.join(database.programs(), "psql")
        command = [self.psql, "-XqAt", "-v", "ON_ERROR_STOP=1", f"{self.address}/postgres"]
        self.session = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def ask(self, query: str) -> str:
        """The one row of the query."""
        assert self.session.stdin and self.session.stdout
        print(f"{query};", file=self.session.stdin, flush=True)
        line = self.session.stdout.readline()
        assert line, f"psql failed at {query}"
        return line.strip()


@pytest.fixture
def postgres() -> Iterator[Postgres]:
    if not database.programs():
        pytest.skip("PostgreSQL is not installed")
    with tempfile.TemporaryDirectory(prefix="story-") as folder:
        os.chmod(folder, 0o755)
        server = database.Database(folder).start()
        one = Postgres(server.port)
        yield one
        one.session.communicate()
        server.end()


@pytest.mark.parametrize(
    "example",
    ["threads", "tasks", "sqlite", "postgres", "tokio_postgres"],
)
def test_the_sweep_finds_no_mistake_in_an_example(
    example: str, examples: pathlib.Path, cli: Cli, tmp_path: pathlib.Path, request: pytest.FixtureRequest
) -> None:
    # Each run has its own database, which a restarted consumer finds again.
    name = 'run_$(echo "$MILEPOST_CONTROL $KAFKA_BOOTSTRAP_SERVERS" | tr -cd 0-9)'
    prepare = f"export DATABASE={tmp_path}/{name}"
    if example.endswith("postgres"):
        server = request.getfixturevalue("postgres")
        create = f'{server.psql} -Xq {server.address}/postgres -c "CREATE DATABASE {name}" 2>/dev/null'
        prepare = f"{create}; export DATABASE={server.address}/{name}"
    script = f"{prepare}; exec {shlex.join([str(examples / f'consumer_{example}'), *SETTINGS])}"
    flags = ("--each-fault", "--jobs", "7", "--consumer", shlex.join(["sh", "-c", script]))
    # With pauses there are several commits, which the sweep needs to judge their order.
    said = cli.run("test", *flags, "--also=new-leader,truncated-log", "--", sys.executable, "-c", PRODUCER_PROGRAM, "0.8")
    print(said)
    said.ok()
    assert "truncated-log: the consumer stopped" in said.out


class Worker:
    """An example that is started again whenever it has ended, as a service manager does."""

    def __init__(
        self, program: pathlib.Path, server: Server, postgres: Postgres, log: pathlib.Path, settings: tuple[str, ...] = SETTINGS
    ) -> None:
        self.name, self.command, self.log = program.name, [str(program), *settings], log
        url = f"{postgres.address}/postgres?application_name={self.name}"
        self.environment = {**os.environ, "KAFKA_BOOTSTRAP_SERVERS": server.bootstrap, "DATABASE": url}
        self.process = self.spawn()

    def spawn(self) -> subprocess.Popen[bytes]:
        with open(self.log, "ab") as log:
            return subprocess.Popen(self.command, env=self.environment, stderr=log)

    def revive(self) -> None:
        if self.process.poll() is not None:
            self.process = self.spawn()

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()


def cause_faults(faults: int, workers: list[Worker], server: Server, postgres: Postgres) -> int:
    """Returns how many of the faults began while their victim was seen in a transaction."""
    producer = Producer({"bootstrap.servers": server.bootstrap, "enable.idempotence": True})
    choices, in_transaction = random.Random(faults), 0
    writing = "SELECT string_agg(application_name, ' ') FROM pg_stat_activity WHERE backend_xid IS NOT NULL AND query LIKE 'INSERT INTO o%'"

    for fault in range(faults):
        produced = (fault + 1) * RECORDS_FOR_EACH_FAULT
        for number in range(produced - RECORDS_FOR_EACH_FAULT, produced):
            producer.produce("orders", value=str(number), partition=number % PARTITIONS)
        assert producer.flush(PATIENCE_SECONDS) == 0

        def has_work(produced: int = produced) -> list[str]:
            for worker in workers:
                worker.revive()
            return postgres.ask(writing).split() or ["none"] * (int(postgres.ask("SELECT count(*) FROM orders")) >= produced)

        names = wait_until(has_work, "no worker wrote", pause_seconds=0.02)
        in_transaction += names != ["none"]
        victim = choices.choice([worker for worker in workers if worker.name in names] or workers)
        if fault % 2:
            victim.kill()
            continue
        # The victim may get to the end of its transaction first. Most freezes outlast its session, and make it a zombie.
        sleep_at_least(choices.choice([0, 0.2, 0.4]), "the freeze strikes at a random moment")
        victim.process.send_signal(signal.SIGSTOP)
        sleep_at_least(SESSION_SECONDS * choices.choice([0.5, 1.5, 2]), "the freeze has a random length")
        victim.process.send_signal(signal.SIGCONT)
    return in_transaction


@pytest.mark.parametrize("faults", [6, 100])
def test_killed_and_frozen_workers_store_each_record_once(
    faults: int, examples: pathlib.Path, postgres: Postgres, tmp_path: pathlib.Path, request: pytest.FixtureRequest
) -> None:
    server = request.getfixturevalue("kafka_server")() if faults == 100 else request.getfixturevalue("own_server")
    with server.connect() as connection:
        assert wire.create_topic(connection, "orders", PARTITIONS) == wire.NO_ERROR
    postgres.ask(f"{SLOW_TABLE} SELECT 1")
    total, log = faults * RECORDS_FOR_EACH_FAULT, tmp_path / "workers.log"
    workers = [Worker(examples / name, server, postgres, log) for name in ("consumer_postgres", "consumer_tokio_postgres")]
    ends = {partition: total // PARTITIONS for partition in range(PARTITIONS)}

    def is_done() -> bool:
        for worker in workers:
            worker.revive()
        with server.connect() as connection:
            return all(wire.committed(connection, "billing", "orders", partition) == end for partition, end in ends.items())

    try:
        in_transaction = cause_faults(faults, workers, server, postgres)
        wait_until(is_done, "the copy in the group did not reach the end", pause_seconds=0.5)
    finally:
        for worker in workers:
            worker.kill()

    numbers = "SELECT convert_from(payload, 'UTF8')::int AS n FROM orders"
    assert postgres.ask(f"SELECT count(*), count(DISTINCT n), min(n), max(n) FROM ({numbers}) AS o") == f"{total}|{total}|0|{total - 1}"
    assert postgres.ask("SELECT sum(next_offset) FROM milepost_offsets") == str(total)
    fenced, claims = log.read_text().count("drops a batch"), postgres.ask("SELECT sum(claim) FROM milepost_offsets")
    print(f"{faults} faults, {in_transaction} at a writing worker; {claims} claims, {fenced} fenced batches")

    cli = Cli(request.config.getoption("--cli"), server)
    assert "the real position is in the table milepost_offsets" in cli.run("group", "describe", "billing").err


@pytest.mark.parametrize("example", ["consumer_postgres", "consumer_tokio_postgres"])
def test_postgres_fences_a_worker_whose_row_has_changed(
    example: str, examples: pathlib.Path, own_server: Server, postgres: Postgres, tmp_path: pathlib.Path
) -> None:
    postgres.ask("CREATE TABLE orders (payload BYTEA); SELECT 1")
    with own_server.connect() as connection:
        assert wire.create_topic(connection, "orders") == wire.NO_ERROR
    worker = Worker(examples / example, own_server, postgres, tmp_path / "worker.log", settings=())

    def produce_and_expect(rows: int) -> None:
        subprocess.run([sys.executable, "-c", PRODUCER_PROGRAM], env=worker.environment, check=True)
        wait_until(lambda: postgres.ask("SELECT count(*) FROM orders") == str(rows))

    try:
        produce_and_expect(60)
        # As if another worker had claimed the row, and then as if an operator had moved it back by 10.
        postgres.ask("UPDATE milepost_offsets SET claim = claim + 1 RETURNING 1")
        produce_and_expect(120)
        postgres.ask("UPDATE milepost_offsets SET next_offset = 110 RETURNING 1")
        produce_and_expect(190)
        # The second warning waits for the next summary.
        wait_until(lambda: worker.log.read_text().count("drops a batch") >= 2)
    finally:
        worker.kill()
    assert worker.log.read_text().count("drops a batch") == 2


@pytest.mark.parametrize("example", ["consumer_postgres", "consumer_tokio_postgres"])
def test_postgres_gets_the_last_record_and_works_without_its_table(
    example: str, examples: pathlib.Path, own_server: Server, postgres: Postgres, tmp_path: pathlib.Path
) -> None:
    postgres.ask("CREATE TABLE orders (payload BYTEA); SELECT 1")
    with own_server.connect() as connection:
        assert wire.create_topic(connection, "orders") == wire.NO_ERROR
    worker = Worker(examples / example, own_server, postgres, tmp_path / "worker.log", settings=())

    try:
        subprocess.run([sys.executable, "-c", PRODUCER_PROGRAM], env=worker.environment, check=True)
        wait_until(lambda: postgres.ask("SELECT count(*) FROM orders") == "60")
        assert postgres.ask("SELECT max(record_offset) FROM milepost_last_records") == "59"

        # The example has created both tables. Without the second, the database is that of 0.1.7 at the worker's next claim.
        postgres.ask("DROP TABLE milepost_last_records; UPDATE milepost_offsets SET claim = claim + 1 RETURNING 1")
        subprocess.run([sys.executable, "-c", PRODUCER_PROGRAM], env=worker.environment, check=True)
        wait_until(lambda: postgres.ask("SELECT count(*) FROM orders") == "120")
    finally:
        worker.kill()
    assert worker.log.read_text().count("milepost_last_records is missing") == 1


def test_a_consumer_at_the_end_of_its_log_commits_the_leader_epoch(
    examples: pathlib.Path, own_server: Server, pytestconfig: pytest.Config
) -> None:
    environment = {**os.environ, "KAFKA_BOOTSTRAP_SERVERS": own_server.bootstrap}
    subprocess.run([sys.executable, "-c", PRODUCER_PROGRAM], env=environment, check=True)
    consumer = subprocess.Popen([examples / "consumer_threads"], env=environment, stdout=subprocess.DEVNULL)
    with consumer, own_server.connect() as connection:
        try:
            wait_until(lambda: wire.committed(connection, "billing", "orders") == 60)
        finally:
            consumer.terminate()
        assert consumer.wait() == 0
        epoch = wire.leader_epoch(connection, "orders")
    cli = Cli(pytestconfig.getoption("--cli"), own_server)
    [partition] = cli.run("group", "describe", "billing", "--format", "json").json()["groups"][0]["partitions"]
    assert (partition["offset"], partition["leader_epoch"]) == (60, epoch)


USES = """
fn main() -> Result<(), Box<dyn std::error::Error>> {
    BODY
    Ok(())
}
"""

BODIES = {
    "milepost-consumer": """
        let (mut tracker, orders) = (milepost_consumer::Tracker::new(1), milepost_consumer::Partition::new("orders", 0));
        tracker.assign(&orders, None);
        tracker.deliver(&orders, 41, None, std::time::Instant::now())?.finish();
        assert_eq!(tracker.status(&orders).and_then(|status| status.position), Some(42));
    """,
    "milepost": """
        milepost::OffsetStore::open("offsets")?;
        assert!(std::path::Path::new("offsets").is_dir());
    """,
    "milepost-testing": """
        std::net::TcpStream::connect(milepost_testing::Server::start()?.bootstrap_servers())?;
    """,
}


# The three builds wait for each other.
@pytest.mark.timeout(3600)
@pytest.mark.parametrize("crate", BODIES)
def test_a_fresh_project_uses_a_crate_from_a_git_url(crate: str, tmp_path: pathlib.Path) -> None:
    """It uses the last commit of this clone."""
    environment = {**os.environ, "CARGO_TARGET_DIR": str(ROOT / "target/from-git"), "CARGO_PROFILE_DEV_DEBUG": "false"}

    def run(*command: str) -> str:
        return subprocess.run(command, cwd=tmp_path, env=environment, check=True, stdout=subprocess.PIPE, text=True).stdout

    run("cargo", "init", "--name", "fresh", "--vcs", "none")
    # New releases of our dependencies must not break a story.
    shutil.copy(ROOT / "Cargo.lock", tmp_path)
    run("cargo", "add", crate, "--git", ROOT.as_uri(), "--rev", run("git", "-C", str(ROOT), "rev-parse", "HEAD").strip())
    (tmp_path / "src/main.rs").write_text(USES.replace("BODY", BODIES[crate]))
    run("cargo", "run", "--quiet")


def send_letters_back_twice(server, pytestconfig, tmp_path):
    """Runs the manual's script. Its second run must send nothing."""
    (script,) = [block for _, block in BLOCK.findall((DOCS / "consumer-library.md").read_text()) if "orders.resend" in block]
    program = pathlib.Path(pytestconfig.getoption("--cli")).resolve()
    environment = {**os.environ, "MILEPOST_BOOTSTRAP": server.bootstrap, "PATH": f"{program.parent}:{os.environ['PATH']}"}
    for _ in range(2):
        subprocess.run(["bash", "-c", script], cwd=tmp_path, env=environment, check=True)


def test_dead_letters_return_to_their_own_partitions(new_server, pytestconfig, tmp_path):
    server = new_server().start()

    def milepost(*arguments):
        command = [pytestconfig.getoption("--cli"), *arguments, "--bootstrap", server.bootstrap]
        return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout

    milepost("topic", "create", "orders", "--partitions", "3")
    milepost("topic", "create", "orders.dead", "--partitions", "6")
    producer = Producer({"bootstrap.servers": server.bootstrap})
    for partition in "012":
        # A record that has failed twice has the header twice.
        headers = [("milepost.partition", "9"), ("binary", b"\xff"), ("milepost.partition", partition)]
        producer.produce("orders.dead", f"from {partition}", partition=5, headers=headers)
    assert producer.flush(PATIENCE_SECONDS) == 0

    send_letters_back_twice(server, pytestconfig, tmp_path)

    records = milepost("consume", "orders", "--until-end", "--format", "%v to %p")
    assert sorted(records.splitlines()) == ["from 0 to 0", "from 1 to 1", "from 2 to 2"]

    # A record without the header must stop the script, also if a good one follows.
    producer.produce("orders.dead", "foreign", partition=5)
    producer.produce("orders.dead", "good", partition=5, headers=headers)
    assert producer.flush(PATIENCE_SECONDS) == 0
    with pytest.raises(subprocess.CalledProcessError):
        send_letters_back_twice(server, pytestconfig, tmp_path)
    assert len((tmp_path / "letters.json").read_text().splitlines()) == 2
    assert len(milepost("consume", "orders", "--until-end").splitlines()) == 3


def test_an_outage_makes_no_dead_letter_and_the_letter_of_a_bad_record_can_be_sent_back(
    examples: pathlib.Path, new_server, pytestconfig: pytest.Config, tmp_path: pathlib.Path, long_run: bool
) -> None:
    """The example with the manual's settings. Its reports stand for writes to a database, which is down for a while."""
    server = new_server().start()
    cli = Cli(pytestconfig.getoption("--cli"), server)
    for topic in ("orders", "orders.dead"):
        cli.run("topic", "create", topic).ok()
    outage_ends = time.monotonic() + (40 if long_run else 2)
    check = RecordCheck()

    class Database(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_POST(self) -> None:
            reports = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            is_up = time.monotonic() > outage_ends
            check.processed(report["offset"] for report in reports if is_up)
            self.send_response(200 if is_up else 503)
            self.send_header("Connection", "close")
            self.end_headers()

        def log_message(self, *_: object) -> None:
            pass

    class Listener(http.server.HTTPServer):
        request_queue_size = 512

    producer = Producer({"bootstrap.servers": server.bootstrap})
    with Listener(("127.0.0.1", 0), Database) as store, open(tmp_path / "log", "w+") as log:
        threading.Thread(target=store.serve_forever, daemon=True).start()
        addresses = {"KAFKA_BOOTSTRAP_SERVERS": server.bootstrap, "MILEPOST_CONTROL": f"http://127.0.0.1:{store.server_port}"}
        worker = subprocess.Popen([examples / "consumer_tasks"], env={**os.environ, **addresses}, stderr=log)
        try:
            while time.monotonic() < outage_ends + 1 or len(check.written) <= BAD_OFFSET:
                producer.produce("orders", b"\xff" if len(check.written) == BAD_OFFSET else b"an order", key=b"a customer")
                check.wrote([len(check.written)])
                sleep_at_least(0.01, "the producer writes throughout the outage, at a modest rate")
            assert producer.flush(PATIENCE_SECONDS) == 0
            wait_until(lambda: check.skipped() == [BAD_OFFSET] or worker.poll() is not None)
        finally:
            worker.terminate()
            assert worker.wait() == 0
            store.shutdown()
        log.seek(0)
        lines = log.readlines()
    print(f"{len(check.written)} records, and {len(lines)} lines in the log:", *lines)
    assert check.skipped() == [BAD_OFFSET] and not check.replayed() and len(lines) < 30

    send_letters_back_twice(server, pytestconfig, tmp_path)
    reader = Consumer({"bootstrap.servers": server.bootstrap, "group.id": "reader"})
    assert reader.get_watermark_offsets(TopicPartition("orders", 0), PATIENCE_SECONDS)[1] == len(check.written) + 1
    reader.assign([TopicPartition("orders", 0, len(check.written))])
    letter = reader.poll(PATIENCE_SECONDS)
    reader.close()
    assert (letter.key(), letter.value(), dict(letter.headers())["milepost.attempts"]) == (b"a customer", b"\xff", b"1")
    cli.end()
