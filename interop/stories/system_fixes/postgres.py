"""The fixes for PostgreSQL, with a subscription between two servers and tables with primary keys."""

import functools
import pathlib
import re
import socket
import subprocess

from harness.cli import unwrapped
from harness.patience import wait_until
from harness.systems.postgres import Postgres, SlotRig, postgres, standby_of
from stories.system_fixes.doctor import Doctor, Request, Rows, commands, enter

DATABASE = "shop"
# This name needs quotes in each statement.
NAME = '"Shop copy"'
PUBLISH = "create publication everything for all tables"
PUBLISH_ONE = "create publication everything for table records"
UNPUBLISH = "alter publication everything drop table records"
REPUBLISH = "alter publication everything add table records"
RECREATE = "drop table records; create table records (number serial primary key, state text)"


def start(request: Request) -> Postgres:
    server = enter(request, postgres())
    server.append("postgresql.conf", "wal_retrieve_retry_interval=300ms", "wal_receiver_status_interval=1s")
    server.append("postgresql.conf", "max_prepared_transactions=2")
    server.start().sql(f"create database {DATABASE}", "create role watcher login")
    return server


class Replication:
    """A subscription that has copied row 1. `doctor` sees both databases, by default without any special right."""

    def __init__(self, request: Request, role: str = "watcher", publish: str = PUBLISH, two_phase: bool = False) -> None:
        self.two_phase = two_phase
        self.publisher = start(request)
        self.subscriber = start(request)
        self.at_source = functools.partial(self.publisher.sql, database=DATABASE)
        self.at_copy = functools.partial(self.subscriber.sql, database=DATABASE)
        self.servers = [server.server.replace("milepost@", f"{role}@") for server in (self.publisher, self.subscriber)]
        self.doctor = Doctor(request, *(f"{server}/{DATABASE}" for server in self.servers))
        self.create_table("records")
        self.at_source(publish)
        self.insert(1)
        self.subscribe()

    def create_table(self, name: str) -> None:
        for sql in (self.at_source, self.at_copy):
            sql(f"create table {name} (number serial primary key, state text)")

    def insert(self, count: int, table: str = "records") -> None:
        self.at_source(*[f"insert into {table} (state) values ('new')"] * count)

    def subscribe(self) -> None:
        options = "slot_name = 'copy', synchronous_commit = on"
        if self.two_phase:
            options += ", two_phase"
        self.at_copy(f"create subscription {NAME} {connection(self.publisher.port)} publication everything with ({options})")
        wait_until(lambda: self.at_copy("select distinct srsubstate from pg_subscription_rel") == "r", "the first copy did not end", 0.2)
        if self.two_phase:
            wait_until(lambda: self.at_copy("select subtwophasestate from pg_subscription") == "e", "two_phase did not begin", 0.2)

    def enable(self) -> None:
        self.at_copy(f"alter subscription {NAME} enable")

    def disable(self) -> None:
        self.at_copy(f"alter subscription {NAME} disable")
        wait_until(lambda: self.at_copy("select pid from pg_stat_subscription") == "" and self.publisher.slot("copy", "active") != "t")

    def copy_again(self, fix: str) -> None:
        [statements] = commands(fix)
        self.at_copy(statements)
        assert "Drop its slot" in fix and "only the rows that came from this publisher" in fix
        wait_until(lambda: self.publisher.slot("copy", "active") != "t")
        self.publisher.slot("copy", "pg_drop_replication_slot(slot_name)")
        for gid in self.at_copy("select gid from pg_prepared_xacts").split():
            assert gid.startswith("pg_gid_") and "roll them back before you delete rows" in fix
            self.at_copy(f"rollback prepared '{gid}'")
        self.at_copy("set session_replication_role = replica", "delete from records")
        self.subscribe()

    def judge(self, table: str = "records") -> None:
        self.insert(1, table)
        query = f"select * from {table} order by number"
        source = self.at_source(query).split()
        wait_until(lambda: source[-1] in self.at_copy(query).split(), "the last row did not arrive", 0.2)
        assert self.at_copy(query).split() == source
        assert self.doctor.warnings() == {}


def connection(port: int) -> str:
    return f"connection 'host=127.0.0.1 port={port} user=milepost dbname={DATABASE}'"


def new_table(request: Request) -> None:
    pair = Replication(request)
    assert pair.doctor.findings() == []
    pair.create_table("invoices")
    pair.insert(3, "invoices")
    for doctor in (pair.doctor, Doctor(request, *pair.servers)):
        assert "no rows of public.invoices, which" in doctor.warnings()["table-unsubscribed"]["says"]
    [refresh] = commands(pair.doctor.fix("table-unsubscribed"))
    for _ in range(2):
        pair.at_copy(refresh)
        pair.judge("invoices")


def unchecked_table(request: Request) -> None:
    """Another server has a slot of the same name. Before PostgreSQL 15, the version alone prevents the check."""
    pair = Replication(request)
    pair.create_table("invoices")
    pair.insert(3, "invoices")
    other = start(request)
    other.sql("select pg_create_logical_replication_slot('copy', 'pgoutput')", database=DATABASE)
    doctor = Doctor(request, *pair.servers, other.server)
    if pair.subscriber.version() < 15:
        ran = doctor.cli.run("doctor", *doctor.addresses)
        assert len(re.findall("not checked: .*subscriptions in shop, which needs PostgreSQL 15", unwrapped(ran.err))) == 1, ran
        return

    [found] = [finding for finding in doctor.findings() if finding["rule"] == "table-unsubscribed"]
    assert found["severity"] == "notice" and "not checked" in found["says"]
    assert "only this subscriber and its publisher" in found["fix"]
    pair.at_copy(*commands(pair.doctor.fix("table-unsubscribed")))
    pair.judge("invoices")


def new_partition(request: Request) -> None:
    """A partition needs its own place in the subscription, unless a publication sends its rows under its root's name."""
    pair = Replication(request)
    for sql in (pair.at_source, pair.at_copy):
        for root in ("events", "visits"):
            sql(f"create table {root} (number serial primary key, state text) partition by range (number)")
    pair.at_source("create publication roots for table visits with (publish_via_partition_root)")
    pair.at_copy(f"alter subscription {NAME} add publication roots")
    for sql in (pair.at_source, pair.at_copy):
        sql("create table events_1 partition of events default")
    pair.insert(2, "events")
    found = pair.doctor.warnings()["table-unsubscribed"]
    assert "no rows of public.events_1, which" in found["says"]
    pair.at_copy(*commands(found["fix"]))
    pair.judge("events")

    for sql in (pair.at_source, pair.at_copy):
        sql("create table visits_1 partition of visits default")
    pair.judge("visits")


def unpublished_table(request: Request, trouble: str) -> None:
    pair = Replication(request, publish=PUBLISH_ONE)
    pair.at_source(trouble)
    pair.insert(3)
    found = pair.doctor.warnings()["table-unsubscribed"]
    assert re.search("no rows of public.records, which .* no longer publishes", found["says"])
    [refresh] = commands(found["fix"])
    pair.at_copy(refresh)
    assert "Delete only its rows" in found["fix"] and "add it to the publication, and run the statement again" in found["fix"]
    pair.at_copy("set session_replication_role = replica", "delete from records")
    pair.at_source(REPUBLISH)
    for _ in range(2):
        pair.at_copy(refresh)
        pair.judge()


def connected_without_copy(request: Request, is_new: bool) -> None:
    """Somebody ends the cause, and ignores the steps of the finding."""
    pair = Replication(request, publish=PUBLISH_ONE)
    pair.at_source(UNPUBLISH)
    if is_new:
        pair.at_copy(f"alter subscription {NAME} refresh publication")
    pair.insert(3)
    if is_new:
        pair.at_source(REPUBLISH)
    assert "no rows of public.records" in pair.doctor.warnings()["table-unsubscribed"]["says"]

    if is_new:
        pair.at_copy(f"alter subscription {NAME} refresh publication with (copy_data = false)")
    else:
        pair.at_source(REPUBLISH)
    for _ in range(2):
        found = pair.doctor.warnings()["table-unsubscribed"]
        assert "may lack rows of public.records" in found["says"]
    pair.copy_again(found["fix"])
    pair.judge()


def unpublished_partitions(request: Request) -> None:
    """The subscription still lists a partition that was dropped, and one that now comes with its root. It misses nothing."""
    pair = Replication(request, publish=PUBLISH_ONE)
    for sql in (pair.at_source, pair.at_copy):
        sql("create table events (number serial primary key, state text) partition by range (number)")
        sql("create table events_0 partition of events for values from (-9) to (0)", "create table events_1 partition of events default")
    pair.at_source("alter publication everything add table events")
    pair.at_source("create publication roots for table events with (publish_via_partition_root)")
    pair.at_copy(f"alter subscription {NAME} add publication roots with (copy_data = false)")
    for change in ("drop table events_0", "alter publication everything drop table events"):
        pair.at_source(change)
        pair.judge("events")


def new_table_with_two_phase(request: Request) -> None:
    """The subscription is dropped between the two phases of a transaction."""
    pair = Replication(request, two_phase=True)
    pair.create_table("invoices")
    pair.insert(3, "invoices")
    fix = pair.doctor.fix("table-unsubscribed")
    assert "Do not follow its hint of copy_data = false:" in fix
    pair.at_source("begin; update records set state = 'paid'; prepare transaction 'payment'")
    wait_until(lambda: pair.at_copy("select gid from pg_prepared_xacts"), "the transaction did not arrive", 0.2)
    pair.disable()
    pair.at_source("commit prepared 'payment'")
    pair.copy_again(fix)
    pair.judge("invoices")
    pair.judge()


def unpublished_table_with_two_phase(request: Request) -> None:
    pair = Replication(request, publish=PUBLISH_ONE, two_phase=True)
    pair.at_source(UNPUBLISH)
    pair.insert(3)
    fix = pair.doctor.fix("table-unsubscribed")
    assert "See that the publication and the subscriber have each table" in fix
    pair.at_source(REPUBLISH)
    pair.copy_again(fix)
    pair.judge()


def missing_slot(request: Request) -> None:
    pair = Replication(request)
    pair.disable()
    pair.at_source("select pg_drop_replication_slot('copy')")
    pair.insert(2)
    pair.enable()
    only_subscriber = Doctor(request, pair.doctor.addresses[1])
    assert "do not just create it again" in only_subscriber.wait_for_warning("subscription-failing")["fix"]
    assert "slot-missing" in Doctor(request, *pair.servers).warnings()
    pair.copy_again(pair.doctor.fix("slot-missing"))
    pair.judge()


def invalid_slot(request: Request) -> None:
    pair = Replication(request)
    pair.disable()
    pair.publisher.set("max_slot_wal_keep_size", "1MB")
    for _ in range(4):
        pair.insert(1)
        pair.at_source("select pg_switch_wal()")
    pair.at_source("checkpoint")
    pair.publisher.set("max_slot_wal_keep_size", "-1")
    pair.enable()
    pair.copy_again(pair.doctor.fix("position-invalid"))
    pair.judge()


def dropped_publication(request: Request) -> None:
    pair = Replication(request)
    pair.at_source("drop publication everything")
    pair.insert(1)
    fix = pair.doctor.wait_for_warning("subscription-failing")["fix"]
    assert "do not just create it again" in fix and "DROP SUBSCRIPTION" not in fix
    fix = pair.doctor.fix("table-unsubscribed")
    assert "If it was dropped, create it again" in fix
    pair.at_source(PUBLISH)
    pair.copy_again(fix)
    pair.judge()


def old_row_in_first_copy(request: Request) -> None:
    pair = Replication(request)
    pair.create_table("invoices")
    pair.insert(3, "invoices")
    pair.at_copy("insert into invoices values (2, 'old')")
    pair.at_copy(f"alter subscription {NAME} refresh publication")
    finding = Doctor(request, *pair.doctor.addresses, "--for=2").wait_for_warning("subscription-failing")
    assert "still to copy include invoices" in finding["says"]
    assert finding["fix"] == "read the error in the subscriber's log, and remove its cause"
    pair.at_copy("delete from invoices")
    pair.judge("invoices")


def locked_table(request: Request) -> None:
    pair = Replication(request)
    psql = [*pair.subscriber.command("psql", DATABASE), "-XAtq"]
    with subprocess.Popen(psql, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as holder:
        assert holder.stdout
        print("begin; lock records in share mode; select pg_backend_pid();", file=holder.stdin, flush=True)
        pid = int(holder.stdout.readline())
        pair.insert(3)
        assert f"a lock of process {pid}" in pair.doctor.wait_for_warning("subscription-failing")["says"]
    pair.judge()


def silent_publisher(request: Request) -> None:
    pair = Replication(request)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        pair.at_copy(f"alter subscription {NAME} {connection(silent.getsockname()[1])}")
        with silent.accept()[0]:
            pair.insert(2)
            for doctor in (pair.doctor, Doctor(request, pair.doctor.addresses[1])):
                assert "its worker does not read the slot" in doctor.wait_for_warning("subscription-failing")["says"]
            # The slot exists, although the address of another database does not list it.
            assert "slot-missing" not in Doctor(request, f"{pair.servers[0]}/postgres", pair.servers[1]).warnings()
    pair.at_copy(f"alter subscription {NAME} {connection(pair.publisher.port)}")
    pair.judge()


def origin_ahead_of_slot(request: Request) -> None:
    pair = Replication(request, role="milepost")
    doctor = pair.doctor
    slot = f"{doctor.addresses[0]}/copy"
    pair.disable()
    pair.insert(2)
    doctor.cli.run("group", "reset", slot, "latest", "--yes", "--accept=keeper").ok()
    pair.insert(1)
    pair.at_source("update records set state = 'paid'")
    pair.enable()
    wait_until(lambda: pair.at_copy("select * from records order by 1").split() == ["1|paid", "4|paid"], pause_seconds=0.2)
    pair.disable()
    assert doctor.warnings() == {}
    undone = doctor.cli.run("group", "undo", slot, "--yes", "--accept=unchecked-rewind").ok()
    assert "datname = current_database()) and subname = 'NAME'" in undone and "duplicate primary key" in undone
    assert "last copy" in doctor.fix("forgotten-keeper")

    fix = doctor.warnings()["reader-ahead-of-slot"]["fix"]
    pair.at_copy(*commands(fix))
    pair.enable()
    assert "save the row that its log names" in fix
    log = pathlib.Path(pair.subscriber.log_path)
    duplicate = wait_until(lambda: re.search(r"\(number\)=\((\d+)\)", log.read_text()), "no row came twice")
    pair.at_copy("set session_replication_role = replica", f"delete from records where number = {duplicate[1]}")
    pair.judge()


def keeper_after_undo(request: Request) -> None:
    rig = SlotRig(start(request), "billing")
    rig.server.sql("alter table records add primary key (number)", database=rig.name)
    doctor = Doctor(request, rig.parent)
    rig.produce(3)
    doctor.cli.run("group", "reset", rig.address, "latest", "--yes", "--accept=keeper").ok()
    doctor.cli.run("group", "undo", rig.address, "--yes").ok()
    doctor.run(doctor.fix("forgotten-keeper")).ok()
    rig.clean_up()
    rig.produce(1)
    assert rig.consume(4) == [1, 2, 3, 4] and doctor.findings() == []


def forgotten_transaction(request: Request) -> None:
    """The subscription has no lag, while a prepared transaction uses up the limit of its slot."""
    pair = Replication(request)
    pair.publisher.set("max_slot_wal_keep_size", "32MB")
    pair.at_source("begin; insert into records (state) values ('late'); prepare transaction 'forgotten'")

    def write_segment() -> int:
        """Returns the bytes that the slot may still keep."""
        pair.at_source("select pg_switch_wal()")
        pair.insert(1)
        end = pair.at_source("select pg_current_wal_flush_lsn()")
        wait_until(lambda: pair.publisher.slot("copy", f"confirmed_flush_lsn >= '{end}'") == "t", "the subscription has lag")
        return int(pair.publisher.slot("copy", "safe_wal_size"))

    # A younger transaction has held nothing back yet.
    wait_until(lambda: pair.at_source("select now() - prepared > '15s' from pg_prepared_xacts") == "t", "the transaction is new", 1)
    wait_until(lambda: write_segment() < 7 << 20)
    fixes = {finding["rule"]: finding["fix"] for finding in pair.doctor.findings()}
    assert set(fixes) == {"near-loss", "shrinking-margin"}
    for fix in fixes.values():
        assert "the prepared transaction 'forgotten' in the database shop, open for" in fix and "catch up" not in fix

    assert "COMMIT PREPARED" in fixes["near-loss"]
    pair.at_source("commit prepared 'forgotten'")

    def has_freed_wal() -> bool:
        """That takes a later record of the running transactions, which the server writes every 15 seconds."""
        pair.insert(1)
        return int(pair.publisher.slot("copy", "pg_current_wal_lsn() - restart_lsn")) < 8 << 20

    wait_until(has_freed_wal, "the slot still keeps its WAL", 1)
    pair.at_source("checkpoint")
    pair.judge()


def slot_behind_transactions(request: Request) -> None:
    """A prepared transaction and a younger one of a client hold the creation of a slot up."""
    server = start(request)
    server.sql("create table records (number int)")
    server.open_hole(1)
    client = [*server.command("psql", "postgres"), "-XAtq"]
    holder = enter(request, subprocess.Popen(client, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))
    assert holder.stdout
    print("begin; insert into records values (2); select pg_backend_pid();", file=holder.stdin, flush=True)
    pid = int(holder.stdout.readline())
    doctor, unprivileged = Doctor(request, server.server), Doctor(request, server.server.replace("milepost@", "watcher@"))
    assert doctor.findings() == []

    create = "--command=select pg_create_logical_replication_slot('billing', 'pgoutput')"
    creator = enter(request, subprocess.Popen([*server.command("psql", DATABASE), create]))
    request.addfinalizer(creator.kill)
    [found] = wait_until(doctor.findings, "doctor did not see the slot", 0.5)
    assert found["rule"] == "waits-for-transaction" and "the prepared transaction 'hole' in the database postgres" in found["says"]
    assert "COMMIT PREPARED" in found["fix"]
    server.fill_hole()

    [found] = doctor.findings()
    assert f"process {pid} in the database postgres, open for" in found["says"] and "pg_terminate_backend" in found["fix"]
    assert f"process {pid} in the database postgres, whose age only" in unprivileged.findings()[0]["says"]
    server.sql(f"select pg_terminate_backend({pid})")
    wait_until(lambda: creator.poll() == 0, "the slot was not created")
    assert doctor.findings() == []


def stopped_standby(request: Request) -> None:
    """A failover manager advances the slot of a stopped standby, so the slot holds dead rows, but no WAL."""
    primary = start(request)
    primary.sql("create table records as select generate_series(1, 10000)", "select pg_create_physical_replication_slot('standby', true)")
    with standby_of(primary) as standby:
        standby.set("hot_standby_feedback", "on")
        standby.set("primary_slot_name", "standby")
        wait_until(lambda: primary.slot("standby", "xmin"), "the standby sent no feedback")
    wait_until(lambda: primary.slot("standby", "active") == "f")
    doctor = Doctor(request, primary.server)
    primary.sql("delete from records")
    assert doctor.findings() == []

    def size_after_vacuum() -> int:
        return int(primary.sql("vacuum records", "select pg_relation_size('records')"))

    transactions = "do $$ begin for n in 1..1000000 loop perform txid_current(); commit; end loop; end $$"
    primary.sql("set synchronous_commit = off", transactions, "checkpoint")
    primary.sql("select pg_replication_slot_advance('standby', pg_current_wal_flush_lsn())")
    assert size_after_vacuum() > 0
    [found] = doctor.findings()
    assert (found["rule"], found["severity"]) == ("blocks-vacuum", "warning") and "xmin of the physical slot standby" in found["says"]
    assert "pg_drop_replication_slot" in found["fix"]
    primary.sql("select pg_drop_replication_slot('standby')")
    assert size_after_vacuum() == 0 and doctor.findings() == []


def mirrored_transaction(request: Request) -> None:
    """The feedback of a standby only mirrors a transaction that is open on the primary."""
    primary = start(request)
    primary.sql("select pg_create_physical_replication_slot('standby', true)")
    doctor = Doctor(request, primary.server)
    with standby_of(primary) as standby:
        standby.set("wal_receiver_status_interval", "1s")
        standby.set("hot_standby_feedback", "on")
        standby.set("primary_slot_name", "standby")
        client = [*primary.command("psql", "postgres"), "-XAtq"]
        holder = enter(request, subprocess.Popen(client, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))
        assert holder.stdout
        print("begin; select pg_backend_pid(), txid_current();", file=holder.stdin, flush=True)
        pid, xid = holder.stdout.readline().strip().split("|")
        primary.sql("set synchronous_commit = off", "do $$ begin for n in 1..1000000 loop perform txid_current(); commit; end loop; end $$")
        wait_until(lambda: primary.slot("standby", "xmin") == xid, "the standby sent no feedback")

        assert f"the transaction of process {pid}" in doctor.fix("blocks-vacuum")
        assert "lists no groups" not in doctor.cli.run("doctor", primary.server).err
        primary.sql(f"select pg_terminate_backend({pid})", "checkpoint")
        wait_until(lambda: doctor.findings() == [], "the slot still holds VACUUM back", 1)


def demoted_primary(request: Request) -> None:
    old = start(request)
    old.sql("select pg_create_logical_replication_slot('billing', 'pgoutput')", database=DATABASE)
    with standby_of(old) as new:
        assert old.process
        old.process.terminate()
        old.process.wait()
        new.sql("select pg_promote()")
        new.set("wal_keep_size", "64MB")
        old.install("standby.signal", b"")
        old.append("postgresql.conf", f"primary_conninfo='host=127.0.0.1 port={new.port} user=milepost'")
        old.start()
        new.sql("select pg_logical_emit_message(true, '', repeat('x', 17 << 20))")

        doctor = Doctor(request, old.server)
        [found] = wait_until(doctor.findings, "doctor did not see the slot", 0.5)
        assert found["rule"] == "holds-storage" and "pg_drop_replication_slot" in found["fix"] and "start" not in found["fix"]
        old.sql("select pg_drop_replication_slot('billing')")
        assert doctor.findings() == []


ROWS: Rows = {
    "postgres/table-unsubscribed": new_table,
    "postgres/table-unsubscribed/partition": new_partition,
    "postgres/table-unsubscribed/unchecked": unchecked_table,
    "postgres/table-unsubscribed/recreated": functools.partial(unpublished_table, trouble=RECREATE),
    "postgres/table-unsubscribed/unpublished": functools.partial(unpublished_table, trouble=UNPUBLISH),
    "postgres/table-unsubscribed/republished": functools.partial(connected_without_copy, is_new=False),
    "postgres/table-unsubscribed/uncopied": functools.partial(connected_without_copy, is_new=True),
    "postgres/table-unsubscribed/unpublished-partitions": unpublished_partitions,
    "postgres/table-unsubscribed/two-phase": new_table_with_two_phase,
    "postgres/table-unsubscribed/two-phase-unpublished": unpublished_table_with_two_phase,
    "postgres/slot-missing": missing_slot,
    "postgres/position-invalid": invalid_slot,
    "postgres/subscription-failing/publication": dropped_publication,
    "postgres/subscription-failing/old-row": old_row_in_first_copy,
    "postgres/subscription-failing/lock": locked_table,
    "postgres/subscription-failing/silence": silent_publisher,
    "postgres/reader-ahead-of-slot": origin_ahead_of_slot,
    "postgres/forgotten-keeper": keeper_after_undo,
    "postgres/shrinking-margin/transaction": forgotten_transaction,
    "postgres/waits-for-transaction": slot_behind_transactions,
    "postgres/blocks-vacuum": stopped_standby,
    "postgres/blocks-vacuum/transaction": mirrored_transaction,
    "postgres/holds-storage/standby": demoted_primary,
}
