"""Lets a released program write the data that interop/stories/test_released_stores.py and test_released_addresses.py open.

    PYTHONPATH=interop python tests/released/make_shared_data.py PROGRAM FOLDER LEVEL... [--only-stores]

It needs the packages of interop/requirements.txt, PostgreSQL and Go. --only-stores leaves out the addresses, and needs no Go.
"""

import contextlib
import gzip
import os
import shutil
import subprocess
import sys
import tarfile
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

import make_team_data

from harness import batches, pairs, wire
from harness.patience import wait_until
from harness.systems import nats
from harness.systems.postgres import SlotRig, postgres

#: With this many partitions, one manifest does not repeat all files, and its document does not fit into its root.
WIDE_PARTITIONS = 4_200


def run(program: str, *words: str, stdin: str = "") -> str:
    return subprocess.run([program, *words], input=stdin, stdout=subprocess.PIPE, text=True, check=True).stdout


def add_level_5(program: str, address: str) -> None:
    """Adds a protected group, a jump and an acknowledged skip."""

    def run_on_server(*words: str) -> str:
        return run(program, *words, "--bootstrap", address, "--timeout", "60s")

    make_team_data.protect(run_on_server, address)
    make_team_data.jump(run_on_server, address)
    make_team_data.skip(run_on_server, address)


@contextlib.contextmanager
def owner(program: str, store_address: str, level: str, is_killed: bool) -> Iterator[str]:
    """Gives the address of a server that owns the store. Unless the server is killed, it ends with a checkpoint."""
    with tempfile.TemporaryDirectory() as work:
        flags = ["--store", store_address, "--node", "a", "--max-format-level", level, "--data-dir", work]
        flags += ["--set", "offsets.topic.num.partitions=1", "--set", "log.retention.ms=-1"]
        flags += [f"--set={setting}" for setting in [*make_team_data.WITHOUT_RETENTION, "group.initial.rebalance.delay.ms=0"]]
        with subprocess.Popen([program, "serve", "--listen", "127.0.0.1:0", *flags], stdout=subprocess.PIPE, text=True) as server:
            assert server.stdout
            try:
                yield server.stdout.readline().split("listen=")[1].split()[0]
                if not is_killed:
                    server.terminate()
                    assert server.wait() == 0
            finally:
                server.kill()


def write_chain(program: str, store_address: str, level: str) -> None:
    """Two owners each write a manifest. The first has a record in each partition of `wide`. The second adds one to partition 0."""
    with owner(program, store_address, level, is_killed=False) as address:
        to = ["--bootstrap", address, "--timeout", "60s"]
        run(program, "topic", "create", "wide", "--partitions", str(WIDE_PARTITIONS), "--config", "retention.ms=-1", *to)
        with wire.Connection(address) as connection:
            assert pairs.produce_to_all(connection, "wide", WIDE_PARTITIONS, batches.batch([b"first"]))[0] == wire.NO_ERROR

    with owner(program, store_address, level, is_killed=False) as address:
        to = ["--bootstrap", address, "--timeout", "60s"]
        run(program, "produce", "wide", "--partition", "0", *to, stdin="second\n")


def jump_without_commit(program: str, address: str) -> None:
    """A consumer of `mailing` waits at offset 0 of `letters`, and starts again at offset 2. It never commits."""

    def start_at(offset: int) -> None:
        with wire.Connection(address) as connection:
            connection.client_id = "mailing"
            assert wire.committed(connection, "mailing", "letters") is None
            assert wire.fetch(connection, "letters", 0, offset)[0] == wire.NO_ERROR

    run(program, "topic", "create", "letters", "--partitions", "1", "--bootstrap", address)
    start_at(0)
    make_team_data.fill(address, "letters", 0, range(2))
    start_at(2)
    assert "jump" in run(program, "group", "history", "mailing", "--bootstrap", address)


def add_level_7(program: str, address: str) -> None:
    """The topic `single` asks for one replica, and `double` for two."""
    for topic, factor in [("single", "1"), ("double", "2")]:
        run(program, "topic", "create", topic, "--partitions", "1", "--replicas", factor, "--bootstrap", address)


def add_level_8(program: str, address: str) -> None:
    """Adds a user, and the name of a deleted one."""
    make_team_data.delete_user(lambda *words: run(program, *words, "--bootstrap", address))


def store(program: str, target: Path, level: str) -> None:
    """Two owners each write ten records and an offset, and the second is killed. At level 6, a chain of manifests comes first."""
    with postgres() as database:
        database.append("postgresql.conf", "fsync=on")
        database.start()
        store_address = f"{database.server}/postgres"
        if int(level) == 6:
            write_chain(program, store_address, level)
        for turn, offset in enumerate(["7", "17"]):
            with owner(program, store_address, level, is_killed=turn == 1) as address:
                to = ["--bootstrap", address, "--timeout", "60s"]
                if turn == 0:
                    run(program, "topic", "create", "orders", "--partitions", "1", "--config", "retention.ms=-1", *to)
                run(program, "produce", "orders", *to, stdin="".join(f"order-{10 * turn + number}\n" for number in range(10)))
                run(program, "group", "reset" if turn else "create", "billing", offset, "--topic", "orders", "--yes", *to)
                if turn == 1 and int(level) >= 5:
                    add_level_5(program, address)
                if turn == 1 and int(level) >= 6:
                    jump_without_commit(program, address)
                if turn == 1 and int(level) >= 7:
                    add_level_7(program, address)
                if turn == 1 and int(level) >= 8:
                    add_level_8(program, address)
        dump = subprocess.run([*database.command("pg_dump", "postgres"), "--no-owner"], stdout=subprocess.PIPE, check=True).stdout
    # Older versions of psql do not know these commands.
    lines = [line for line in dump.splitlines(keepends=True) if not line.startswith((b"\\restrict", b"\\unrestrict"))]
    (target / f"store-level-{level}.sql.gz").write_bytes(gzip.compress(b"".join(lines)))


def snapshot(program: str, target: Path, address: str, system: str) -> None:
    with tempfile.TemporaryDirectory() as folder:
        run(program, "group", "snapshot", "create", address, "--name", "released", "--snapshots", folder)
        shutil.copyfile(Path(folder, "released.jsonl"), target / f"snapshot-{system}.jsonl")


def addresses(program: str, target: Path, work: Path) -> None:
    """A consumer of NATS has finished four of ten messages. A recorder then sees it go back to the second, and be created again."""
    with nats.Server(nats.current(), work) as server, nats.Client(server) as client:
        client.stream("ORDERS")
        consumer = nats.Consumer(client, "ORDERS", filter_subject="ORDERS.*", max_deliver=7, description="bills", metadata={"team": "shop"})
        consumer.produce(10)
        consumer.consume(4)
        snapshot(program, target, consumer.address, "nats")
        flags = ["--recorded", str(work / "recorded"), "--poll-interval", "1s", "--sample-interval", "1s"]
        with subprocess.Popen([program, "record", server.address, *flags]) as recorder:
            time.sleep(5)
            run(program, "group", "reset", consumer.address, "2", "--yes")
            time.sleep(5)
            client.api("CONSUMER.DELETE.ORDERS.billing")
            consumer.declare(deliver_policy="new")
            wait_until(lambda: "recreation" in run(program, "group", "history", consumer.address, *flags[:2]), "no recreation", 0.5)
            recorder.terminate()
        with tarfile.open(target / "recorded-nats.tar.gz", "w:gz", format=tarfile.GNU_FORMAT) as archive:
            archive.add(work / "recorded", ".")
    with postgres() as database:
        slot = SlotRig(database.start(), "billing")
        slot.produce(3)
        snapshot(program, target, slot.address, "postgres")


def main(program: str, target: Path, levels: list[str], has_addresses: bool) -> None:
    with tempfile.TemporaryDirectory() as work:
        os.environ.update(XDG_DATA_HOME=work, SUDO_USER=make_team_data.USER)
        for level in levels:
            store(program, target, level)
        if has_addresses:
            addresses(program, target, Path(work))


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]), [word for word in sys.argv[3:] if word != "--only-stores"], "--only-stores" not in sys.argv)
