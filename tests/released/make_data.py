"""Lets a released program write the data that crates/cli/tests/commands/released_data.rs opens.

    PYTHONPATH=interop python tests/released/make_data.py PROGRAM FOLDER [--basic | --no-history]

It needs confluent-kafka. --basic leaves out what 28f9633 did not have: ACLs, users, quotas, changed settings of the server, and backups.
--no-history leaves out what 34f7b88d did not have either: the history, a recorder, and snapshots of addresses.
"""

import os
import shutil
import struct
import subprocess
import sys
import tarfile
import tempfile
import time
from collections.abc import Mapping
from concurrent.futures import Future
from pathlib import Path
from typing import Any

from confluent_kafka import Consumer, Producer, TopicPartition, admin

from harness import wire
from harness.patience import wait_until

CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
#: The timestamp of the first record of each topic.
TIME_MS = 1_700_000_000_000
SETTINGS = [
    "offsets.topic.num.partitions=2",
    "transaction.state.log.num.partitions=1",
    "group.initial.rebalance.delay.ms=0",
    "log.cleaner.backoff.ms=100",
    "log.retention.ms=-1",
]
AUTHORIZER = ["authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS"]


class Server:
    def __init__(self, program: str, data: Path, settings: list[str]) -> None:
        self.program = program
        flags = [f"--set={setting}" for setting in settings]
        command = [program, "serve", "--listen", "127.0.0.1:0", "--data-dir", str(data), "--log", "warn", *flags]
        self.process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
        assert self.process.stdout
        self.address = self.process.stdout.readline().split("listen=")[1].split()[0]
        self.client: dict[str, Any] = {"bootstrap.servers": self.address, "log_level": 0}
        self.admin = admin.AdminClient(self.client)

    def run(self, *words: str) -> str:
        return subprocess.run([self.program, *words, "--bootstrap", self.address], check=True, stdout=subprocess.PIPE, text=True).stdout

    def stop(self) -> None:
        self.process.terminate()
        assert self.process.wait() == 0


def done(futures: Mapping[Any, Future[Any]]) -> None:
    for future in futures.values():
        future.result()


def write(producer: Producer, topic: str, partition: int, records: list[tuple[str, str]], time_ms: int = TIME_MS) -> None:
    for key, value in records:
        producer.produce(topic, value, key, partition, timestamp=time_ms, headers={"h": key})
    assert producer.flush(60) == 0


def topics(server: Server) -> None:
    compacted = {"cleanup.policy": "compact", "segment.ms": "1000", "min.cleanable.dirty.ratio": "0.01"}
    configs = {"orders": {"retention.ms": "-1"}, "prices": compacted, "payments": {}, "deleted": {}}
    done(server.admin.create_topics([admin.NewTopic(name, 1, config=config) for name, config in configs.items()]))
    done(server.admin.create_partitions([admin.NewPartitions("orders", 2)]))
    for codec in CODECS:
        # Clients compress only what gets smaller.
        producer = Producer({**server.client, "compression.type": codec, "enable.idempotence": True})
        write(producer, "orders", 0, [(codec, codec * 50)])
    write(producer, "orders", 1, [("k", "trimmed"), ("k", "kept")])
    done(server.admin.delete_records([TopicPartition("orders", 1, 1)]))
    write(producer, "deleted", 0, [("k", "gone")])
    done(server.admin.delete_topics(["deleted"]))
    write(producer, "prices", 0, [("a", "1"), ("b", "2"), ("a", "3")])
    write(producer, "prices", 0, [("c", "4")], TIME_MS + 60_000)
    wait_until(lambda: server.run("consume", "prices", "--until-end").split() == ["2", "3", "4"], "the topic is compacted")


def transaction(server: Server, name: str, offset: int) -> Producer:
    producer = Producer({**server.client, "transactional.id": name, "transaction.timeout.ms": 900_000})
    producer.init_transactions()
    producer.begin_transaction()
    write(producer, "payments", 0, [("k", name)])
    group = Consumer({**server.client, "group.id": "ledger"}).consumer_group_metadata()
    producer.send_offsets_to_transaction([TopicPartition("orders", 0, offset, name)], group)
    return producer


def member(server: Server, protocol: str) -> Consumer:
    session = {"session.timeout.ms": 1_800_000, "max.poll.interval.ms": 1_800_000} if protocol == "classic" else {}
    names = {"group.id": protocol, "group.protocol": protocol, "client.id": f"{protocol}-client"}
    consumer = Consumer({**server.client, **session, **names, "enable.auto.commit": False, "auto.offset.reset": "earliest"})
    consumer.subscribe(["orders"])
    assert consumer.poll(60)
    consumer.commit(offsets=[TopicPartition("orders", 0, 3, protocol, 1)], asynchronous=False)
    return consumer


def set_config(server: Server, kind: admin.ResourceType, name: str, setting: str, value: str) -> None:
    entry = admin.ConfigEntry(setting, value, incremental_operation=admin.AlterConfigOpType.SET)
    done(server.admin.incremental_alter_configs([admin.ConfigResource(kind, name, incremental_configs=[entry])]))


def protect(server: Server) -> None:
    acl = admin.AclBinding(
        admin.ResourceType.TOPIC, "ord", admin.ResourcePatternType.PREFIXED, "User:alice", "*",
        admin.AclOperation.READ, admin.AclPermissionType.ALLOW,
    )
    done(server.admin.create_acls([acl]))
    credential = admin.ScramCredentialInfo(admin.ScramMechanism.SCRAM_SHA_256, 4096)
    done(server.admin.alter_user_scram_credentials([admin.UserScramCredentialUpsertion("alice", credential, b"secret")]))
    entity = wire.array([wire.text("user") + wire.text("alice")])
    change = wire.array([wire.text("producer_byte_rate") + struct.pack(">d?", 1_000_000, False)])
    with wire.Connection(server.address) as connection:
        # AlterClientQuotas: the throttle time, one entry, and its error code.
        answer = connection.ask(49, 0, wire.array([entity + change]) + wire.i8(0))
        assert (answer.i32(), answer.i32(), answer.i16()) == (0, 1, 0)
    set_config(server, admin.ResourceType.BROKER, "1", "message.max.bytes", "2000000")


def history(server: Server, target: Path, work: Path) -> None:
    """The group `retired` starts at 1, moves to 4 and is deleted. The server and a recorder both see that."""
    folder = work / "recorded"
    command = [server.program, "record", "--bootstrap", server.address, "--recorded", str(folder), "--sample-interval", "1s"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as recorder:
        assert recorder.stdout
        for kind, words in [
            ("start", ["create", "retired", "1", "--topic", "orders:0"]),
            ("reset", ["reset", "retired", "4", "--topic", "orders:0"]),
            ("deletion", ["delete", "retired"]),
        ]:
            server.run("group", *words, "--yes", "--snapshots", str(work / "snapshots"))
            next(line for line in recorder.stdout if f"retired {kind}" in line)
            # Each position gets into a sample, and each event has a time of its own.
            time.sleep(3)
        recorder.terminate()
    pack(folder, target)
    address = f"kafka://{server.address}/billing"
    snapshot = ["group", "snapshot", "create", address, "--name", "address", "--snapshots", str(work / "snapshots")]
    subprocess.run([server.program, *snapshot], check=True)
    shutil.copyfile(work / "snapshots" / "address.jsonl", target / "snapshot-kafka.jsonl")


def pack(folder: Path, target: Path) -> None:
    with tarfile.open(target / f"{folder.name}.tar.gz", "w:gz", format=tarfile.GNU_FORMAT) as archive:
        archive.add(folder, ".")


def main(program: str, target: Path, work: Path, is_basic: bool, has_history: bool) -> None:
    settings = SETTINGS if is_basic else SETTINGS + AUTHORIZER
    if has_history:
        settings = [*settings, "milepost.history.sample.interval.ms=1000"]
    killed, stopped, backup = work / "folder-killed", work / "folder", work / "backup"
    server = Server(program, killed, settings)
    topics(server)
    transaction(server, "committed", 1).commit_transaction()
    server.stop()

    # From here on, the data is in the journal only.
    server = Server(program, killed, settings)
    write(Producer(server.client), "orders", 1, [("k", "last")])
    offsets = [TopicPartition("orders", 0, 4, "für später", 1), TopicPartition("orders", 1, 2)]
    Consumer({**server.client, "group.id": "billing"}).commit(offsets=offsets, asynchronous=False)
    transaction(server, "aborted", 2).abort_transaction()
    clients = [transaction(server, "open", 3), member(server, "classic"), member(server, "consumer")]
    set_config(server, admin.ResourceType.TOPIC, "orders", "max.message.bytes", "500000")
    set_config(server, admin.ResourceType.GROUP, "billing", "consumer.session.timeout.ms", "50000")
    server.run("group", "snapshot", "create", "billing", "--name", "released", "--snapshots", str(work / "snapshots"))
    shutil.copyfile(work / "snapshots" / "released.jsonl", target / "snapshot.jsonl")
    (target / "export.jsonl").write_text(server.run("group", "export", "billing"))
    if has_history:
        history(server, target, work)
    if not is_basic:
        protect(server)
        subprocess.run([program, "backup", "--data-dir", str(killed), str(backup)], check=True)
        pack(backup, target)
    server.process.kill()
    server.process.wait()
    pack(killed, target)

    shutil.copytree(killed, stopped)
    Server(program, stopped, settings).stop()
    pack(stopped, target)
    shutil.rmtree(work)
    print(f"{len(clients)} clients were still at work; the data is in {target}", flush=True)
    # The clients would wait for the server in order to leave.
    os._exit(0)


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]), Path(tempfile.mkdtemp()), "--basic" in sys.argv[3:], not sys.argv[3:])
