"""The fixes for Debezium in Kafka Connect. The rows share a worker, because it starts slowly."""

import shlex
import uuid

import pytest

from harness.record_check import Claim, RecordCheck
from harness.systems.connect import PASSWORD, USER, Debezium, Worker
from harness.systems.postgres import postgres
from stories.system_fixes.doctor import Doctor, Request, Rows, commands, enter

WORKER = pytest.StashKey[Worker]()


def shared_worker(request: Request) -> Worker:
    session = request.session
    if WORKER not in session.stash:
        broker = request.getfixturevalue("new_server")().start()
        folder = request.getfixturevalue("tmp_path_factory").mktemp("connect")
        session.stash[WORKER] = enter(session, Worker(folder, broker.bootstrap).running())
    return session.stash[WORKER]


class Stopped:
    """A connector that has sent the rows 1 and 2. The rows 3 and 4 wait."""

    def __init__(self, request: Request) -> None:
        self.database = enter(request, postgres()).start()
        self.debezium = debezium = Debezium(shared_worker(request), self.database, f"shop_{uuid.uuid4().hex[:8]}")
        self.doctor = Doctor(request, f"{self.database.server}/{debezium.name}", debezium.address)
        self.doctor.cli.environment.update(CONNECT_USER=USER, CONNECT_PASSWORD=PASSWORD)
        self.check = RecordCheck([1, 2, 3, 4])
        debezium.resume()
        self.read_up_to(1)
        debezium.insert(2)
        self.read_up_to(2)
        debezium.stop()
        debezium.insert(3, 4)

    def read_up_to(self, row: int) -> None:
        while not self.check.deliveries[row]:
            self.check.processed(self.debezium.rows(1))

    def start_over(self, rule: str) -> None:
        self.doctor.decide(commands(self.doctor.fix(rule))[-1])
        self.judge(replays=frozenset({1, 2}))

    def judge(self, replays: Claim = 0) -> None:
        def read_on() -> None:
            self.debezium.resume()
            self.read_up_to(4)
            self.debezium.insert(5)
            self.check.wrote([5])
            self.read_up_to(5)
            self.debezium.stop()

        self.check.judge(read_on, replays=replays)
        assert self.doctor.warnings() == {}


def missing_slot(request: Request) -> None:
    stopped = Stopped(request)
    stopped.database.sql(f"select pg_drop_replication_slot('{stopped.debezium.name}')")
    stopped.start_over("slot-missing")


def advanced_slot(request: Request) -> None:
    stopped = Stopped(request)
    name = stopped.debezium.name
    stopped.database.sql(f"select pg_replication_slot_advance('{name}', pg_current_wal_lsn())", database=name)
    stopped.database.sql("insert into records values (99)", "delete from records where number = 99", database=name)
    [_, peek, _] = commands(stopped.doctor.fix("slot-ahead-of-reader"))
    assert "DELETE: number[integer]:99" in stopped.doctor.cli.run(*shlex.split(peek)[1:], "--format", "json").ok()
    stopped.start_over("slot-ahead-of-reader")


def slot_moved_by_milepost(request: Request) -> None:
    stopped = Stopped(request)
    doctor = stopped.doctor
    doctor.cli.run("group", "reset", stopped.debezium.slot, "latest", "--yes", "--accept=keeper").ok()
    doctor.run(commands(doctor.fix("slot-ahead-of-reader"))[0], "--accept=unchecked-rewind").ok()
    stopped.judge()


def offset_beyond_end(request: Request) -> None:
    stopped = Stopped(request)
    debezium = stopped.debezium
    [stored] = debezium.offsets()
    stored["offset"] |= dict.fromkeys(["lsn", "lsn_proc", "lsn_commit"], 2**40)
    debezium.worker.call("PATCH", f"{debezium.path}/offsets", {"offsets": [stored]})
    stopped.start_over("beyond-log-end")


def new_prefix(request: Request) -> None:
    stopped = Stopped(request)
    debezium = stopped.debezium
    debezium.worker.call("PUT", f"{debezium.path}/config", debezium.config | {"topic.prefix": "renamed"})
    assert f"set topic.prefix back to {debezium.name}" in stopped.doctor.wait_for_warning("partition-renamed")["fix"]
    debezium.worker.call("PUT", f"{debezium.path}/config", debezium.config)
    stopped.judge()


ROWS: Rows = {
    "connect/slot-missing": missing_slot,
    "connect/slot-ahead-of-reader": advanced_slot,
    "connect/slot-ahead-of-reader/undo": slot_moved_by_milepost,
    "connect/beyond-log-end": offset_beyond_end,
    "connect/partition-renamed": new_prefix,
}
