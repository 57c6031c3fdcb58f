"""What the everyday commands print for a healthy group on Kafka. `transcripts/quiet.txt` has each command's four variants side by side.

After an intended change, run the story with RECORD_TRANSCRIPTS=1, and read the diff.
"""

import contextlib
import pathlib
import re
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest
from confluent_kafka import Consumer, KafkaException, TopicPartition

from harness import answers, batches, team, wire, wire_admin
from harness.beside import Brokers, asks_for_passwords
from harness.cli import Cli
from harness.groups import member_at
from harness.live import QUICK_SERVER
from harness.patience import wait_until
from harness.server import Server, free_port
from harness.transcript import Transcript

pytestmark = pytest.mark.own_binary

PARTITIONS = range(3)
VARIANTS = ["admin", "admin-without-epochs", "consumer", "consumer-without-epochs"]
LOGIN = 'security.protocol = "SASL_PLAINTEXT"\nsasl.mechanism = "PLAIN"\nsasl.username = "app"\nsasl.password = "secret"\n'
# The consumer runs, and has read all 20 records of each partition.
RUNNING = """
    doctor $G
    group state $G
    group reset $G -5 --topic $T --live --yes
"""
# The consumer has stopped, and 10 more records wait in each partition.
STOPPED = """
    group list --match ^$G$
    group describe $G --by topic
    group peek $G --topic $T:0
    group reset $G latest --topic $T --yes
    group undo $G --yes
    group reset $G earliest --all-topics --dry-run
    group reset $G -5 --topic $T --yes
    group snapshot restore $LAST --yes
    group copy $G $G-copy --yes
    group delete $G-copy --dry-run
    group skip $G --topic $T:0 --dry-run
    group snapshot create $G --name before
    group export $G --as csv
"""
# The first pattern that matches a command applies.
WORDS_MAX = {"--live": 110, "reset|undo|restore": 80, "copy": 90, "doctor": 30}


@pytest.fixture
def cluster(pytestconfig: pytest.Config, tmp_path: pathlib.Path) -> Iterator[tuple[Server, dict[str, Cli]]]:
    """A broker, and a command line for each variant. A consumer has only Read on groups and on its topics."""
    port = free_port()
    with contextlib.ExitStack() as stack:
        brokers = Brokers(pytestconfig, str(tmp_path))
        stack.callback(brokers.end)
        server = brokers.start(asks_for_passwords(["app"]) | QUICK_SERVER, f",USERS://127.0.0.1:{port}")
        profile = f'[profiles.prod]\nbootstrap.servers = "127.0.0.1:{port}"\n{LOGIN}'
        clis = {variant: Cli(pytestconfig.getoption("--cli"), server) for variant in VARIANTS}
        for variant, cli in clis.items():
            stack.callback(cli.end)
            if variant.startswith("consumer"):
                resources = ["--group", "*", "--topic", f"orders-{variant}"]
                cli.run("acl", "create", "--allow", "app", "--operation", "Read", *resources, "--yes").ok()
                config = pathlib.Path(cli.folder.name, "milepost", "config.toml")
                config.parent.mkdir(exist_ok=True)
                config.write_text(profile)
                del cli.environment["MILEPOST_BOOTSTRAP"]
                cli.environment["MILEPOST_PROFILE"] = "prod"
        yield server, clis


def write(server: Server, topic: str, count: int) -> None:
    with server.connect() as connection:
        for partition in PARTITIONS:
            assert wire.produce(connection, topic, partition, batches.batch([b"order"] * count))[0] == wire.NO_ERROR


@contextlib.contextmanager
def consuming(server: Server, group: str, topic: str, has_epochs: bool) -> Iterator[None]:
    """Runs a consumer that commits only at offset 20, so that no output depends on its speed."""
    settings = {"bootstrap.servers": server.bootstrap, "group.id": group, "heartbeat.interval.ms": 300, "log_level": 2}
    settings |= {"auto.offset.reset": "earliest", "enable.auto.commit": False}
    stopped = threading.Event()

    def consume() -> None:
        with contextlib.closing(Consumer(settings)) as consumer:
            consumer.subscribe([topic])
            while not stopped.is_set():
                message = consumer.poll(0.1)
                if message is None or message.error() or message.offset() != 19:
                    continue
                epoch = message.leader_epoch() if has_epochs else -1
                # A removed member may not commit.
                with contextlib.suppress(KafkaException):
                    consumer.commit(offsets=[TopicPartition(topic, message.partition(), 20, leader_epoch=epoch)], asynchronous=False)

    with ThreadPoolExecutor(1) as pool, server.connect() as connection:
        loop = pool.submit(consume)
        try:
            wait_until(lambda: all(wire.committed(connection, group, topic, partition) == 20 for partition in PARTITIONS))
            yield
        finally:
            stopped.set()
        loop.result()


def play(server: Server, cli: Cli, variant: str) -> Transcript:
    group, topic = f"billing-{variant}", f"orders-{variant}"
    with server.connect() as connection:
        wire.create_topic(connection, topic, len(PARTITIONS))
        wire.wait_for_leaders(connection, topic, len(PARTITIONS))
        wire.find_coordinator(connection, group)
    transcript = Transcript(cli, G=group, T=topic)
    write(server, topic, 20)
    with consuming(server, group, topic, has_epochs="without" not in variant):
        transcript.play(variant, RUNNING)
    write(server, topic, 10)
    transcript.play(variant, STOPPED)
    return transcript


def test_a_healthy_group_gets_few_words_and_no_warning(cluster: tuple[Server, dict[str, Cli]]) -> None:
    server, clis = cluster
    with ThreadPoolExecutor() as pool:
        played = list(pool.map(lambda variant: play(server, clis[variant], variant).cases.items(), VARIANTS))
    merged = Transcript(clis["admin"])
    for variants in zip(*played, strict=True):
        for title, lines in variants:
            merged.cases[title] = [line for line in lines if not line.startswith(("file ", "row "))]
    merged.compare("quiet")

    for title, (code, *lines) in merged.cases.items():
        text = "\n".join(line.partition(" ")[2] for line in lines)
        assert code == "exit 0", title
        # Kafka does not tell a consumer whether its group has offsets in topics that it may not describe.
        if title.startswith("$ consumer") and "group delete" in title:
            text = re.sub(r".*WARNING: .* topics that you may not describe.*", "", text)
        assert not re.search(r"(?i:warning:)|\[[A-Z_]+\]", text), (title, text)
        limits = [limit for pattern, limit in WORDS_MAX.items() if re.search(pattern, title)]
        assert not limits or len(text.split()) <= limits[0], (title, len(text.split()))


def test_a_consumers_permissions_make_no_backlog_look_ok(cluster: tuple[Server, dict[str, Cli]]) -> None:
    server, clis = cluster
    cli = clis["consumer"]
    nothing = cli.run("doctor")
    assert nothing.code == 1 and "only those that you may describe" in nothing.err, nothing

    with server.connect() as connection:
        team.fill(connection, "orders-consumer", 1, 100, age_ms=900_000)
        wire.find_coordinator(connection, "shipping")
    with member_at(server, "shipping", "orders-consumer", [10]):
        for arguments in ([], ["shipping"]):
            ran = cli.run("doctor", *arguments)
            print(ran)
            assert ran.out.startswith("shipping  LAGGING  ") and "1 group: 1 lagging" in ran.err.splitlines()[-1], ran
            answers.check_is_short(ran.out, ran.err)


def test_an_undo_warns_once_of_deleted_records(new_server, pytestconfig):
    server = new_server().start()
    cli = Cli(pytestconfig.getoption("--cli"), server)
    cli.run("topic", "create", "orders", "-p", "3").ok()
    write(server, "orders", 20)
    with consuming(server, "billing", "orders", has_epochs=True):
        pass
    write(server, "orders", 10)
    cli.run("group", "reset", "billing", "latest", "--topic", "orders", "--yes").ok()
    with server.connect() as connection:
        wire_admin.delete_records(connection, "orders", 0, 25)

    ran = cli.run("group", "undo", "billing", "--dry-run")
    assert "no undo brings back 5 records" in ran.err and "outside the log" not in ran.err, ran
    plan = cli.run("group", "undo", "billing", "--dry-run", "--format", "json").json()
    assert [warning["code"] for warning in plan["warnings"]] == ["expiring"]
    cli.end()
