"""PostgreSQL with logical decoding, and `pg_recvlogical` as the reader of its slots."""

import contextlib
import os
import pathlib
import re
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Iterator

from harness.database import Database, programs
from harness.patience import PATIENCE_SECONDS, wait_until
from harness.record_check import RecordCheck
from harness.systems.conformance import MovableRig


class Postgres(Database):
    """A server in a folder of its own, with the superuser `milepost`."""

    def __init__(self, folder: str) -> None:
        super().__init__(folder)
        self.server = f"postgres://milepost@127.0.0.1:{self.port}"
        # Without fsync, the store of a cluster would refuse this server.
        self.append("postgresql.conf", "wal_level=logical", "max_replication_slots=20", "fsync=off", "autovacuum=off")
        self.append("postgresql.conf", "max_prepared_transactions=1")

    def append(self, file: str, *lines: str) -> None:
        with open(os.path.join(self.folder, file), "a") as out:
            out.writelines(f"{line}\n" for line in lines)

    def install(self, file: str, content: bytes) -> None:
        """Writes a file that only the server may read."""
        path = pathlib.Path(self.folder, file)
        path.write_bytes(content)
        path.chmod(0o600)
        os.chown(path, self.user or -1, -1)

    def command(self, program: str, database: str) -> list[str]:
        return [os.path.join(programs(), program), "-h", "127.0.0.1", "-p", str(self.port), "-U", "milepost", "-d", database]

    def sql(self, *statements: str, database: str = "postgres") -> str:
        """Runs each statement in a transaction of its own, and returns their rows."""
        command = [*self.command("psql", database), "-XAtq", "-v", "ON_ERROR_STOP=1", *(f"--command={one}" for one in statements)]
        return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True, timeout=PATIENCE_SECONDS).stdout.strip()

    def open_hole(self, number: int, database: str = "postgres") -> None:
        """Writes a record whose transaction stays open, so that readers get later records first."""
        self.sql(f"begin; insert into records values ({number}); prepare transaction 'hole'", database=database)

    def fill_hole(self, database: str = "postgres") -> str:
        """Commits that record, and returns the LSN after it."""
        return self.sql("commit prepared 'hole'", "select pg_current_wal_flush_lsn()", database=database)

    def set(self, name: str, value: str) -> None:
        self.sql(f"alter system set {name} = '{value}'", "select pg_reload_conf()")
        wait_until(lambda: self.sql(f"show {name}") == value, f"{name} did not change")

    def slot(self, name: str, column: str) -> str:
        return self.sql(f"select {column} from pg_replication_slots where slot_name = '{name}'")

    def version(self) -> int:
        return int(self.sql("show server_version_num")) // 10_000


@contextlib.contextmanager
def postgres() -> Iterator[Postgres]:
    """A server that is not started yet."""
    with tempfile.TemporaryDirectory(prefix="story-") as folder:
        os.chmod(folder, 0o755)
        server = Postgres(folder)
        try:
            yield server
        finally:
            server.end()


@contextlib.contextmanager
def standby_of(primary: Postgres) -> Iterator[Postgres]:
    with postgres() as standby:
        shutil.rmtree(standby.folder)
        os.mkdir(standby.folder, 0o700)
        os.chown(standby.folder, standby.user or -1, -1)
        source = f"host=127.0.0.1 port={primary.port} user=milepost dbname=postgres"
        flags = ("-d", source, "--write-recovery-conf", "--checkpoint=fast", "--no-sync", "-D", standby.folder)
        assert standby.spawn("pg_basebackup", *flags).wait() == 0, pathlib.Path(standby.log_path).read_text()
        yield standby.start()


class SlotRig(MovableRig):
    """A slot in a database of the same name. Each record is a transaction with one row."""

    system = "postgres"
    undo = "partial"
    has_keeper = keeper_stays = True

    def __init__(self, server: Postgres, name: str) -> None:
        self.server, self.name = server, name
        self.parent = f"{server.server}/{name}"
        self.address, self.absent = f"{self.parent}/{name}", f"{self.parent}/absent"
        server.sql(f"create database {name}")
        create = f"select lsn from pg_create_logical_replication_slot('{name}', 'test_decoding')"
        # The LSN after each record, and before the first.
        self.after = [server.sql("create table records (number int)", create, database=name)]

    def produce(self, count: int) -> None:
        numbers = range(len(self.after), len(self.after) + count)
        statements = [one for number in numbers for one in (f"insert into records values ({number})", "select pg_current_wal_flush_lsn()")]
        self.after += self.server.sql(*statements, database=self.name).split()

    def receiver(self, *flags: str) -> list[str]:
        return [*self.server.command("pg_recvlogical", self.name), "--slot", self.name, "--start", "--no-loop", "--file=-", *flags]

    def wait_until_idle(self) -> None:
        wait_until(lambda: self.server.slot(self.name, "active") == "f", "the slot stayed active")

    def consume(self, count: int) -> list[int]:
        peek = f"select lsn from pg_logical_slot_peek_changes('{self.name}', null, null, 'skip-empty-xacts', '1') where data like 'COMMIT%'"
        end = self.server.sql(peek, database=self.name).split()[count - 1]
        ran = subprocess.run(self.receiver(f"--endpos={end}"), stdout=subprocess.PIPE, text=True, check=True, timeout=PATIENCE_SECONDS)
        self.wait_until_idle()
        return [int(number) for number in re.findall(r"INSERT: number\[integer\]:(\d+)", ran.stdout)]

    def clean_up(self) -> None:
        self.server.sql("checkpoint")

    def unreachable(self, port: int) -> str:
        return f"postgres://milepost@127.0.0.1:{port}/{self.name}/{self.name}"

    def target(self, record: int) -> str:
        return self.after[record - 1]

    def beyond_end(self) -> str:
        return "FF/0"

    @contextlib.contextmanager
    def without_room(self, free: int = 0) -> Iterator[None]:
        count = f"current_setting('max_replication_slots')::int - (select count(*) from pg_replication_slots) - {free}"
        self.server.sql(f"select pg_create_physical_replication_slot('filler' || n) from generate_series(1, {count}) n")
        yield
        self.server.sql("select pg_drop_replication_slot(slot_name) from pg_replication_slots where slot_name like 'filler%'")

    @contextlib.contextmanager
    def reading(self) -> Iterator[None]:
        # A client confirms what it has written, so this one is stopped by a full pipe before its first record.
        out, into = os.pipe()
        os.set_blocking(into, False)
        with contextlib.suppress(BlockingIOError):
            while True:
                os.write(into, bytes(4096))
        os.set_blocking(into, True)
        with subprocess.Popen(self.receiver(), stdout=into) as client:
            try:
                wait_until(lambda: self.server.slot(self.name, "active") == "t", "pg_recvlogical did not connect")
                yield
            finally:
                client.send_signal(signal.SIGKILL)
        os.close(out)
        os.close(into)
        self.wait_until_idle()


class Subscription:
    """It copies a table into another database of the same server, and runs only in `catch_up`."""

    def __init__(self, server: Postgres) -> None:
        self.server, self.check = server, RecordCheck()
        self.address = f"{server.server}/postgres/copy"
        table = "create table records (number int)"
        slot = "select pg_create_logical_replication_slot('copy', 'pgoutput')"
        server.sql("create database copy", table, "create publication records for table records", slot)
        source = f"host=127.0.0.1 port={server.port} user=milepost dbname=postgres"
        options = "create_slot = false, enabled = false, copy_data = false, synchronous_commit = on"
        server.sql(table, f"create subscription copy connection '{source}' publication records with ({options})", database="copy")

    def insert(self, count: int) -> None:
        numbers = range(len(self.check.written) + 1, len(self.check.written) + count + 1)
        self.server.sql(*(f"insert into records values ({number})" for number in numbers))
        self.check.wrote(numbers)

    def catch_up(self) -> list[int]:
        """Inserts one more row, and returns the rows that have arrived up to it."""
        server = self.server
        self.insert(1)
        end = server.sql("select pg_current_wal_flush_lsn()")
        server.sql("alter subscription copy enable", database="copy")
        wait_until(lambda: server.slot("copy", f"confirmed_flush_lsn >= '{end}'") == "t", "the subscription did not catch up")
        server.sql("alter subscription copy disable", database="copy")
        workers = "select count(*) from pg_stat_activity where backend_type ~ 'walsender|logical replication.*worker'"
        wait_until(lambda: server.sql(workers) == "0", "the subscription did not stop")
        return self.check.processed(map(int, server.sql("delete from records returning number", database="copy").split()))

    def go_back(self, refusal: str) -> None:
        """Runs the statement that the refused undo has printed."""
        [statement] = re.findall(r"`(select pg_replication_origin_advance.*?)`", refusal)
        self.server.sql(statement, database="copy")
