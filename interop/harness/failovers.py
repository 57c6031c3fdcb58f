"""Three servers on PostgreSQL with a synchronous standby, and the faults that clients must survive there."""

import contextlib
import itertools
import os
import pathlib
import random
import shutil
import subprocess
from collections.abc import Callable, Iterator

from harness.cluster import NAMES, Operator
from harness.database import Database, programs
from harness.patience import sleep_at_least, wait_until
from harness.server import Milepost

# Methods of `Failovers`. In this order, the two kills leave only the server that was absent before.
KINDS = ("kill", "two_kills", "terminate", "hand_over", "database")


def plan(dice: random.Random, count: int) -> list[str]:
    """The kinds of this many faults: each once in order, then each once in every shuffled turn."""
    turns = (dice.sample(KINDS, len(KINDS)) for _ in itertools.count())
    return list(itertools.islice(itertools.chain(KINDS, itertools.chain.from_iterable(turns)), count))


def connection_flags(database: Database) -> list[str]:
    return ["-h", "127.0.0.1", "-p", str(database.port), "-U", "milepost"]


def query(database: Database, *statements: str) -> str:
    command = [os.path.join(programs(), "psql"), *connection_flags(database), "-d", "postgres", "-XAt", "-v", "ON_ERROR_STOP=1"]
    command += [f"--command={statement}" for statement in statements]
    return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True).stdout.strip()


class Databases:
    """A primary and its standby. Every user must be able to enter `folder`."""

    def __init__(self, folder: pathlib.Path) -> None:
        self.primary, self.standby = Database(str(folder / "first")), Database(str(folder / "second"))
        self.address = f"postgres://milepost@127.0.0.1:{self.primary.port},127.0.0.1:{self.standby.port}/postgres"

    def start(self) -> None:
        query(self.primary.start(), "alter system set wal_keep_size = '256MB'", "select pg_reload_conf()")
        self.attach_standby()

    def require_standby(self, names: str) -> None:
        query(self.primary, f"alter system set synchronous_standby_names = '{names}'", "select pg_reload_conf()")

    def attach_standby(self) -> None:
        """Copies the primary, and waits until the copy has all commits and confirms each new one."""
        shutil.rmtree(self.standby.folder)
        os.mkdir(self.standby.folder, 0o700)
        os.chown(self.standby.folder, self.standby.user or -1, -1)
        flags = ["--write-recovery-conf", "--checkpoint=fast", "--no-sync", "--no-manifest", "-D", self.standby.folder]
        copy = self.standby.spawn("pg_basebackup", *connection_flags(self.primary), *flags)
        assert copy.wait() == 0, f"pg_basebackup failed; see {self.standby.log_path}"
        self.standby.start()
        self.require_standby("*")
        end = query(self.primary, "select pg_current_wal_flush_lsn()")
        state = f"select sync_state from pg_stat_replication where flush_lsn >= '{end}'"
        wait_until(lambda: query(self.primary, state) == "sync", "the standby did not catch up")

    def fail_over(self) -> None:
        """The primary crashes. The standby, which was copied before a standby was required, goes on alone."""
        self.primary.end()
        self.primary, self.standby = self.standby, self.primary
        wait_until(lambda: query(self.primary, "select not pg_is_in_recovery() or pg_promote()") == "t", "no promotion")

    def end(self) -> None:
        self.primary.end()
        self.standby.end()


class Failovers:
    """A cluster with default settings. Each fault is a context: what has failed stays away until the context ends."""

    def __init__(self, new_server: Callable[..., Milepost], binary: str, databases: Databases, dice: random.Random) -> None:
        self.databases, self.dice = databases, dice
        wrapper = ("env", "PGSSLMODE=disable")
        self.servers = {name: new_server(flags=("--store", databases.address, "--node", name), wrapper=wrapper) for name in NAMES}
        for server in self.servers.values():
            server.join()
        self.operator = Operator(binary, self)
        self.operator.wait_for_warm()

    def line(self) -> list[Milepost]:
        """The owner, and the others in the order in which they take over."""
        return [self.servers[server["name"]] for server in self.operator.status()["servers"]]

    def restore(self) -> None:
        for server in self.servers.values():
            if not server.running():
                server.join()
        self.operator.wait_for_warm()

    @contextlib.contextmanager
    def kill(self) -> Iterator[None]:
        self.line()[0].kill()
        yield
        self.restore()

    @contextlib.contextmanager
    def two_kills(self) -> Iterator[None]:
        owner, successor, _ = self.line()
        owner.kill()
        sleep_at_least(self.dice.uniform(0, 1), "the second kill strikes at a random moment of the takeover")
        successor.kill()
        yield
        self.restore()

    @contextlib.contextmanager
    def terminate(self) -> Iterator[None]:
        owner = self.line()[0]
        assert owner.stop() == 0, owner.log_tail()
        yield
        self.restore()

    @contextlib.contextmanager
    def hand_over(self) -> Iterator[None]:
        # A busy machine may make the owner give a hand-over up.
        wait_until(lambda: self.operator.run("hand-over").code == 0, "no hand-over succeeded")
        yield
        self.restore()

    @contextlib.contextmanager
    def database(self) -> Iterator[None]:
        self.databases.fail_over()
        yield
        self.databases.attach_standby()
        self.restore()

    def end(self) -> None:
        self.operator.cli.end()
        for server in self.servers.values():
            server.end()
