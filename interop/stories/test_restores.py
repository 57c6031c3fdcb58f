"""Clients live on while the data goes back. No number that they hold may be given out again (docs/backup.md)."""

import datetime
import os
import pathlib
import shutil
import subprocess
import tarfile
import time
from collections.abc import Iterable

import pytest
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

from harness import batches, database, wire, wire_consumer
from harness import wire_transactions as txn
from harness.cli import Cli
from harness.member import Refused
from harness.patience import PATIENCE_SECONDS, wait_until
from harness.record_check import RecordCheck, UpTo
from harness.server import Server
from stories.test_cluster_moving import Stores, asked, stores  # noqa: F401

pytestmark = pytest.mark.own_binary

TOPIC = "restored"
RELEASED = pathlib.Path(__file__).parents[2] / "tests" / "released"
# The leader epoch of a restore is the number of seconds since then.
EPOCH_ZERO = datetime.datetime(2025, 1, 1, tzinfo=datetime.UTC).timestamp()
# A store shows that it has lost rounds only if enough later ones exist.
LATER_ROUNDS = 8


class Restore:
    """A single server, which goes back to a backup at the same address."""

    def __init__(self, server: Server, binary: str) -> None:
        self.server, self.binary = server, binary
        self.backup = os.path.join(server.folder, "backup")

    def keep(self) -> None:
        """The data will go back to this moment."""
        subprocess.run([self.binary, "backup", "--data-dir", self.server.data, self.backup], check=True, timeout=PATIENCE_SECONDS)

    def start(self) -> None:
        self.server.start()

    def leader_epoch(self) -> int:
        with self.server.connect() as connection:
            wire.wait_for_leaders(connection, TOPIC, 1)
            return int(wire.leader_epoch(connection, TOPIC))

    def go_back(self) -> None:
        seen = self.leader_epoch()
        self.lose_data(seen)
        self.start()
        assert self.leader_epoch() > seen, "clients ignore an older epoch, and notice no truncation in the same one"

    def lose_data(self, seen_epoch: int) -> None:
        self.server.kill()
        # This story starts servers more often than once a second.
        wait_until(lambda: time.time() - EPOCH_ZERO > seen_epoch + 1)
        self.put_back()

    def put_back(self) -> None:
        shutil.rmtree(self.server.data)
        shutil.copytree(self.backup, self.server.data)


class Import(Restore):
    """A cluster, whose backup is imported into a new database."""

    def __init__(self, new_stores: Stores) -> None:
        self.stores, self.address = new_stores, new_stores.new()
        super().__init__(new_stores.serve(self.address), new_stores.binary)

    def keep(self) -> None:
        self.stores.run("backup", "--store", self.address, self.backup).ok()

    def start(self) -> None:
        self.server.join()

    def put_back(self) -> None:
        restored = self.stores.new()
        self.stores.run("import", "--from", self.backup, "--store", restored).ok()
        self.server.flags[self.server.flags.index("--store") + 1] = restored


class AcceptLoss(Import):
    """A cluster whose database loses a run of rounds."""

    def sql(self, statement: str) -> str:
        port, name = self.stores.server.port, self.address.rpartition("/")[2]
        psql = os.path.join(database.programs(), "psql")
        command = [psql, "-h", "127.0.0.1", "-p", str(port), "-U", "milepost", "-XAtc", statement, name]
        return subprocess.run(command, check=True, capture_output=True, text=True, timeout=PATIENCE_SECONDS).stdout.strip()

    def last_round(self) -> str:
        return self.sql("select max(key) from milepost_objects where key like 'journal/%'")

    def keep(self) -> None:
        self.kept = self.last_round()

    def lose_data(self, seen_epoch: int) -> None:
        lost = self.last_round()
        with self.server.connect() as connection:
            wire.create_topic(connection, "later")
        for _ in range(LATER_ROUNDS):
            asked(self.server, lambda line: wire.produce(line, "later", 0, batches.batch([b"later"])))
        self.server.kill()
        self.sql(f"delete from milepost_objects where key > '{self.kept}' and key <= '{lost}'")
        self.stores.run("cluster", "accept-loss", "--store", self.address, "--yes").ok()


def new_producer(server: Server) -> Producer:
    settings = {"enable.idempotence": True, "reconnect.backoff.max.ms": 100, "linger.ms": 0}
    return Producer({"bootstrap.servers": server.bootstrap, **settings})


def send(producer: Producer, numbers: Iterable[int], check: RecordCheck) -> None:
    """One record after the other. Each must be acknowledged."""
    for number in numbers:
        errors: list[object] = []
        producer.produce(TOPIC, b"%d" % number, partition=0, on_delivery=lambda error, _, errors=errors: errors.append(error))
        producer.flush(PATIENCE_SECONDS)
        assert errors == [None]
        check.wrote([number])


def judge(server: Server, check: RecordCheck, lost: Iterable[int], group: str = "judge") -> None:
    """A new consumer of the group gets every record that was acknowledged, except those between the backup and its restore."""

    def read_on() -> None:
        last = max(check.written) + 1
        send(new_producer(server), [last], check)
        settings = {"group.id": group, "auto.offset.reset": "earliest", "enable.auto.commit": False, "isolation.level": "read_committed"}
        consumer = Consumer({"bootstrap.servers": server.bootstrap, **settings})
        consumer.assign([TopicPartition(TOPIC, 0)])
        while not check.deliveries[last]:
            message = consumer.poll(PATIENCE_SECONDS)
            assert message is not None, "the consumer gets no further record"
            if message.error():
                raise KafkaException(message.error())
            check.processed([int((message.value() or b"").removeprefix(b"value-"))])
        consumer.close()

    check.judge(read_on, skips=frozenset(lost))


def new_transactional_producer(server: Server) -> txn.Producer:
    with server.connect() as connection:
        txn.find_coordinator(connection, "payments")
    return txn.Producer(*asked(server, lambda line: txn.ask(line, txn.init("payments"))[0])[1])


def prepare(way: Restore, check: RecordCheck) -> None:
    with way.server.connect() as connection:
        assert wire.create_topic(connection, TOPIC) == wire.NO_ERROR
    send(new_producer(way.server), [0], check)
    new_transactional_producer(way.server)
    way.keep()


def outlive(way: Restore, check: RecordCheck, first: int) -> None:
    """Producers start, lose their records, and then write beside those that start afterwards."""
    survivor = new_producer(way.server)
    send(survivor, [first], check)
    zombie = new_transactional_producer(way.server)
    way.go_back()
    send(new_producer(way.server), range(first + 1, first + 5), check)
    send(survivor, range(first + 5, first + 8), check)
    assert new_transactional_producer(way.server) != zombie
    with way.server.connect() as connection:
        assert txn.ask(connection, txn.add_partition(zombie, TOPIC)) == [txn.INVALID_PRODUCER_ID_MAPPING]


def outlive_two_restores(way: Restore) -> None:
    check = RecordCheck()
    prepare(way, check)
    way.server.kill()
    way.start()
    outlive(way, check, 10)
    outlive(way, check, 20)
    judge(way.server, check, lost=[*range(10, 18), 20])


@pytest.fixture
def restore(new_server, pytestconfig):
    settings = dict.fromkeys(["group.consumer.session.timeout.ms", "group.consumer.max.session.timeout.ms"], 900_000)
    return Restore(new_server(settings=settings).start(), pytestconfig.getoption("--cli"))


def test_producers_outlive_two_restores_of_one_backup(restore):
    outlive_two_restores(restore)


@pytest.mark.parametrize("stores", ["postgres"], indirect=True)
def test_producers_outlive_two_imports_of_one_backup(stores):  # noqa: F811
    outlive_two_restores(Import(stores))


@pytest.mark.parametrize("stores", ["postgres"], indirect=True)
def test_producers_outlive_an_accepted_loss(stores):  # noqa: F811
    way, check = AcceptLoss(stores), RecordCheck()
    prepare(way, check)
    outlive(way, check, 10)
    judge(way.server, check, lost=[10])


@pytest.mark.parametrize("stores", ["postgres"], indirect=True)
@pytest.mark.parametrize("library", ["librdkafka", "java"])
def test_a_transactional_producer_cannot_commit_what_an_accepted_loss_has_cut(library, stores, clients):  # noqa: F811
    way, check = AcceptLoss(stores), RecordCheck()

    def commit(producer, number):
        producer.begin()
        producer.send(TOPIC, 0, number, 1)
        producer.end_transaction("commit")
        check.wrote([number])

    with way.server.connect() as connection:
        assert wire.create_topic(connection, TOPIC) == wire.NO_ERROR
    survivors = {name: clients.start(library, way.server, transactional_id=name) for name in ("cut", "ahead")}
    cut, ahead = survivors.values()
    commit(ahead, 0)
    commit(cut, 1)
    cut.begin()
    cut.send(TOPIC, 0, 2, 1)
    wait_until(lambda: asked(way.server, lambda line: txn.ask(line, txn.describe("ahead"))[0])[1] == "CompleteCommit")
    way.keep()
    # One producer loses the second half of its transaction, the other one a whole transaction and the start of the next.
    cut.send(TOPIC, 0, 3, 1)
    commit(ahead, 10)
    ahead.begin()
    ahead.send(TOPIC, 0, 11, 1)
    way.go_back()

    with pytest.raises(Refused):
        cut.end_transaction("commit")
    with pytest.raises(Refused):
        ahead.send(TOPIC, 0, 12, 1)
        ahead.end_transaction("commit")
    # An application then replaces its producer.
    for number, name in enumerate(survivors, 20):
        commit(clients.start(library, way.server, transactional_id=name), number)
    judge(way.server, check, lost=[10])


def test_the_library_opens_a_backup_before_a_server_does(restore):
    class Repaired(Restore):
        def put_back(self):
            super().put_back()
            command = [self.binary, "offsets", "folder", "set", self.server.data, "billing", "0", "--topic", "read", "--yes"]
            subprocess.run(command, check=True, timeout=PATIENCE_SECONDS)

    way = Repaired(restore.server, restore.binary)
    with way.server.connect() as connection:
        assert wire.create_topic(connection, "read") == wire.NO_ERROR
        wire.find_coordinator(connection, "billing")
        assert wire.commit(connection, "billing", {("read", 0): (1, "")})["read", 0] == wire.NO_ERROR
    outlive_two_restores(way)


def test_json_has_all_digits_of_a_producer_id(restore):
    with restore.server.connect() as connection:
        assert wire.create_topic(connection, TOPIC) == wire.NO_ERROR
        wire.find_coordinator(connection, "billing")
    restore.keep()
    restore.go_back()
    producer = new_transactional_producer(restore.server)
    assert producer.id > 1 << 53
    with restore.server.connect() as connection:
        wire.find_coordinator(connection, "billing")
        assert txn.ask(connection, txn.add_offsets(producer, "billing")) == [wire.NO_ERROR]
        assert txn.ask(connection, txn.commit_offset(producer, "billing", TOPIC, 0, 3)) == [wire.NO_ERROR]
        assert txn.ask(connection, txn.end(producer, "commit", 3))[0][0] == wire.NO_ERROR
    cli = Cli(restore.binary, restore.server)
    records = wait_until(lambda: cli.run("offsets", "dump", "--format", "json").json_lines())
    assert {record["producer"]["id"] for record in records} == {producer.id}
    cli.end()


def test_a_producer_that_missed_its_new_id_gets_it_again(restore):
    def init(known=None):
        with restore.server.connect() as connection:
            txn.find_coordinator(connection, "retried")
            [answer] = txn.ask(connection, txn.init("retried", known))
            return answer

    with restore.server.connect() as connection:
        assert wire.create_topic(connection, TOPIC) == wire.NO_ERROR
    init()
    _, old = init()
    restore.keep()
    restore.go_back()
    error, new = init(old)
    assert error == wire.NO_ERROR and new.id != old.id
    assert init(old) == (wire.NO_ERROR, new)
    init()
    assert init(old)[0] != wire.NO_ERROR


def test_producers_outlive_two_restores_of_a_backup_without_a_list_of_files(new_server, pytestconfig):
    settings = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS"}
    way, check = Restore(new_server(settings=settings), pytestconfig.getoption("--cli")), RecordCheck()
    with tarfile.open(RELEASED / "34f7b88d" / "backup.tar.gz") as archive:
        archive.extractall(way.backup, filter="data")
    shutil.copytree(way.backup, way.server.data)
    with way.server.start().connect() as connection:
        assert wire.create_topic(connection, TOPIC) == wire.NO_ERROR
    survivor, seen = new_producer(way.server), way.leader_epoch()
    send(survivor, [0], check)
    way.lose_data(seen)
    with way.server.start().connect() as connection:
        assert wire.create_topic(connection, TOPIC) == wire.NO_ERROR
    send(new_producer(way.server), range(1, 5), check)
    send(survivor, range(5, 8), check)
    judge(way.server, check, lost=[0])
    assert way.leader_epoch() > seen


@pytest.mark.parametrize("library", ["librdkafka", "java"])
def test_a_consumer_skips_no_record_at_offsets_that_it_has_read_before(library, restore, clients):
    server, check = restore.server, RecordCheck()

    def write(numbers):
        send(new_producer(server), numbers, check)
        return numbers[-1]

    def read_up_to(number):
        while not check.deliveries[number]:
            assert check.processed(int(value) for _, _, value in member.poll(1)), "the consumer gets no further record"

    with server.connect() as connection:
        assert wire.create_topic(connection, TOPIC) == wire.NO_ERROR
    # The member stays in its group, so it keeps its position.
    settings = {"auto_offset_reset": "earliest", "enable_auto_commit": "false", "session_timeout_ms": 200_000}
    member = clients.start(library, server, group="billing", **settings)
    member.subscribe(TOPIC)
    read_up_to(write([0]))
    restore.keep()
    read_up_to(write(range(1, 4)))
    for numbers in (range(10, 15), range(20, 27)):
        member.freeze()
        restore.go_back()
        write(numbers)
        member.thaw()
        read_up_to(numbers[-1])
    check.judge(lambda: read_up_to(write([30])), replays=UpTo(2))


def commit_from_the_lost_time(way: Restore, is_producer_first: bool = True, is_transactional: bool = False) -> None:
    """A consumer has read up to 4, the data goes back to 1, and the consumer commits."""
    server, check = way.server, RecordCheck()
    prepare(way, check)
    send(new_producer(server), range(1, 4), check)
    settings = {"group.id": "billing", "enable.auto.commit": False, "reconnect.backoff.max.ms": 100}
    survivor = Consumer({"bootstrap.servers": server.bootstrap, **settings})
    survivor.assign([TopicPartition(TOPIC, 0, 0)])
    messages = survivor.consume(4, PATIENCE_SECONDS)
    check.processed(int(message.value()) for message in messages)
    position = [TopicPartition(TOPIC, 0, 4, leader_epoch=messages[-1].leader_epoch())]
    way.go_back()
    if is_producer_first:
        send(new_producer(server), range(10, 15), check)
    with server.connect() as connection:
        wire.find_coordinator(connection, "billing")
    if is_transactional:
        producer = Producer({"bootstrap.servers": server.bootstrap, "transactional.id": "billing"})
        producer.init_transactions(PATIENCE_SECONDS)
        producer.begin_transaction()
        producer.send_offsets_to_transaction(position, survivor.consumer_group_metadata(), PATIENCE_SECONDS)
        producer.commit_transaction(PATIENCE_SECONDS)
    else:
        survivor.commit(offsets=position, asynchronous=False)
    survivor.close()
    send(new_producer(server), range(20, 25), check)
    judge(server, check, lost=[], group="billing")


@pytest.mark.parametrize(("is_producer_first", "is_transactional"), [(True, False), (False, False), (True, True)])
def test_a_commit_from_the_lost_time_skips_no_new_record(restore, is_producer_first, is_transactional):
    commit_from_the_lost_time(restore, is_producer_first, is_transactional)
    assert f"{TOPIC}:0 from 4 to 1" in pathlib.Path(restore.server.log_path).read_text()


@pytest.mark.parametrize("stores", ["postgres"], indirect=True)
@pytest.mark.parametrize("way", [Import, AcceptLoss])
def test_a_commit_from_the_lost_time_of_a_cluster_skips_no_new_record(way, stores):  # noqa: F811
    commit_from_the_lost_time(way(stores))


def test_only_commits_from_the_lost_time_are_lowered(restore):
    def stored(offset, epoch, has_fetched_offsets=False):
        with restore.server.connect() as connection:
            wire.find_coordinator(connection, "billing")
        with restore.server.connect() as connection:
            if has_fetched_offsets:
                wire.fetch_offsets(connection, "billing", None)
            commit = {(TOPIC, 0): (offset, "done")}
            wait_until(lambda: wire.commit(connection, "billing", commit, epoch=epoch)[TOPIC, 0] == wire.NO_ERROR)
            return wire.fetch_offsets_with_epochs(connection, "billing", None)[0][TOPIC, 0]

    with restore.server.connect() as connection:
        assert wire.create_topic(connection, TOPIC) == wire.NO_ERROR
    epochs = []
    for number in range(2):
        restore.server.kill()
        restore.start()
        epochs.append(restore.leader_epoch())
        send(new_producer(restore.server), [number], RecordCheck())
    earlier, last = epochs
    assert stored(9, earlier) == (9, earlier, "done"), "an ordinary start loses no offsets"
    restore.keep()
    restore.go_back()
    for commit in [(2, last), (9, earlier), (9, -1), (9, 0), (9, restore.leader_epoch())]:
        assert stored(*commit) == (*commit, "done")
    assert stored(9, last, has_fetched_offsets=True) == (9, last, "done")
    assert stored(9, last) == (2, -1, "")


@pytest.mark.parametrize("client", ["sarama"], indirect=True)
def test_a_new_consumer_that_repeats_an_old_epoch_replays_nothing(client, restore, clients):
    server, check = restore.server, RecordCheck()
    prepare(restore, check)
    restore.go_back()
    cli = Cli(restore.binary, server)
    cli.run("group", "create", "billing", "earliest", "--topic", TOPIC, "--yes").ok()
    cli.end()
    send(new_producer(server), range(1, 4), check)
    member = clients.start(client, server, group="billing", enable_auto_commit="false")
    member.subscribe(TOPIC)
    check.processed(int(value) for _, _, value in member.poll(4))
    member.commit()
    member.close()
    judge(server, check, lost=[], group="billing")


def outlive_as_members(way: Restore) -> None:
    """Members get a generation and an epoch that the data then loses."""
    server, check = way.server, RecordCheck()

    def join_again():
        error, generation, _ = wire.join_group(connection, "classic", member, 300_000)
        assert (error, wire.sync_group(connection, "classic", member, generation)) == (wire.NO_ERROR, wire.NO_ERROR)
        return generation

    def later_member_epoch():
        _, epoch, _ = wire_consumer.heartbeat(connection, "consumer", "m", 0, topics=["other"])
        return epoch if epoch > kept_epoch else None

    def commit(generation):
        return wire.commit(connection, "classic", {(TOPIC, 0): (1, "")}, member, generation)[TOPIC, 0]

    with server.connect() as connection:
        assert wire.create_topic(connection, TOPIC) == wire.NO_ERROR
        send(new_producer(server), [0], check)
        for group in ("classic", "consumer"):
            wire.find_coordinator(connection, group)
        member, _ = wire.joined_member(connection, "classic", 300_000)
        _, kept_epoch, _ = wire_consumer.heartbeat(connection, "consumer", "m", 0, topics=["none"])
        way.keep()
        generation = join_again()
        epoch = wait_until(later_member_epoch)
    way.go_back()
    with server.connect() as connection:
        wait_until(lambda: commit(generation) == wire.ILLEGAL_GENERATION, "the commit is not refused")
        wait_until(lambda: wire_consumer.heartbeat(connection, "consumer", "m", epoch)[0] == wire_consumer.FENCED_MEMBER_EPOCH)
        assert wire_consumer.commit(connection, "consumer", "m", epoch, TOPIC, 0) != wire.NO_ERROR
        assert [wire.committed(connection, group, TOPIC) for group in ("classic", "consumer")] == [None, None]
    # The refused commit would have skipped the first record.
    judge(server, check, lost=[], group="classic")


def test_members_cannot_use_generations_and_epochs_from_after_the_backup(restore):
    outlive_as_members(restore)


@pytest.mark.parametrize("stores", ["postgres"], indirect=True)
@pytest.mark.parametrize("way", [Import, AcceptLoss])
def test_members_cannot_use_generations_and_epochs_that_a_cluster_has_lost(way, stores):  # noqa: F811
    outlive_as_members(way(stores))
