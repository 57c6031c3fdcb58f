"""People follow plans and their advice on a Kafka whose offsets expire after two minutes. The records that consumers get judge."""

import contextlib
import functools
import json
import pathlib
import shlex
import time

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from harness import wire
from harness.cli import Cli
from harness.patience import sleep_at_least, wait_until
from harness.service import Service
from harness.streams import Counted, WordCount
from harness.team import Ui
from stories.test_expiry import SETTINGS, play, stopped
from stories.test_renewals import stepping

pytestmark = pytest.mark.own_binary

RETENTION_SECONDS = 120
BEYOND_EXPIRY_SECONDS = RETENTION_SECONDS + 15
RENEW = "group reset NAME +0 --all-topics --keep-metadata --renew"


def words(service, line):
    return shlex.split(line.replace("NAME", service.name))


def change(service, line):
    return service.cli.run(*words(service, line), "--yes", "--format", "json").json()


def refused(service, line):
    ran = service.cli.run(*words(service, line), "--yes", "--format", "json")
    assert ran.code == 1, ran
    return json.loads(ran.out)


def codes(plan):
    return [remark["code"] for remark in plan["warnings"]]


def keep(service):
    """Follows the guide to keeping offsets."""
    change(service, "topic config NAME --set retention.ms=-1")
    assert not codes(change(service, "group retention NAME 90d"))


def records_expire_with_offsets(kafka):
    service = stopped(kafka, "short-records")
    change(service, f"topic config NAME --set retention.ms={RETENTION_SECONDS * 1000}")
    keep(service)
    sleep_at_least(BEYOND_EXPIRY_SECONDS, "the offsets must outlast their retention")
    service.check.judge(service.run)


def partly_committed(kafka, name, line, wait_seconds=0, replays=0):
    service = Service(*kafka, name)
    service.write(10)
    service.check.processed(range(4))
    with service.server.connect() as connection:
        wire.commit(connection, "original" if "copy" in line else name, {(name, 0): (4, "")})

    if "retention" in line:
        assert "no-offset" in codes(change(service, line))
        change(service, "group reset NAME earliest --topic NAME --if-at invalid")
        keep(service)
    else:
        assert [refusal["code"] for refusal in refused(service, line)["refusals"]] == ["needs-begin"]
        change(service, f"{line} --begin-at earliest")
    sleep_at_least(wait_seconds, "some scenes outlast the retention")
    service.check.judge(service.run, replays=replays)


def kept_group_is_deleted(kafka, way_back):
    service = stopped(kafka, f"deleted-{way_back}")
    keep(service)
    backup = service.cli.run("group", "export", service.name).ok()
    wait_until(lambda: service.name in service.cli.run("group", "list", "--unused-for", "1s").out, "the group is in use", 1)
    assert change(service, "group delete --unused-for 1s --match ^NAME$")["groups"] == []
    assert codes(service.cli.run(*words(service, "group delete NAME --dry-run --format json")).json()) == ["expiring"]

    if way_back == "rename":
        change(service, "group copy NAME other-name")
    printed = change(service, "group delete NAME")["undo"].removeprefix("milepost ")
    line = {
        "printed": printed,
        "undo": "group undo NAME --yes",
        "import": "group import - --yes",
        "rename": "group copy other-name NAME --yes",
    }[way_back]
    restored = service.cli.run(*words(service, line), stdin=backup)
    assert restored.code == 0 and "check its name" not in restored.err, restored
    sleep_at_least(BEYOND_EXPIRY_SECONDS, "the offsets must outlast their retention")
    service.check.judge(service.run)


def resend(kafka, policy):
    service = Service(*kafka, f"resend-{policy}")
    change(service, f"topic config NAME --set cleanup.policy={policy}")
    producer = Producer({"bootstrap.servers": service.server.bootstrap})
    for number in range(21):
        producer.produce(service.name, str(number), f"key-{number % 11}", partition=1)
    assert producer.flush(30) == 0
    service.ask(wire.commit, {(service.name, 0): (0, ""), (service.name, 1): (0, "")})

    skipped = change(service, "group skip NAME --topic NAME:1 --offset 10 --accept skips-records")
    if "resend" in skipped:
        *command, _, file = shlex.split(skipped["resend"].replace("TOPIC", service.name))
        service.cli.run(*command[1:], stdin=pathlib.Path(file).read_text()).ok()
    with service.running():
        resent = [] if policy == "compact" else list(range(10))
        assert list(service.check.deliveries.elements()) == [*range(11, 21), *resent]
    assert service.offsets()[0] == 0


def open_transaction(kafka):
    service = Service(*kafka, "held-back")
    service.run("earliest")
    producer = Producer({"bootstrap.servers": service.server.bootstrap, "transactional.id": "slow-writer"})
    producer.init_transactions()
    producer.begin_transaction()
    producer.produce(service.name, "1000", partition=0)
    assert producer.flush(30) == 0
    service.check.wrote([1000])

    ran = service.cli.run(*words(service, "group skip NAME --topic NAME:0 --offset 1 --yes"))
    assert ran.code == 1 and "slow-writer" in ran.err, ran
    producer.commit_transaction()
    service.check.judge(service.run)


def late_live_renewal(kafka):
    service = Service(*kafka, "busy")
    with service.running("earliest") as step:
        service.read_on(step)
        service.write(10)
        screen = service.cli.screen(*words(service, f"{RENEW} --live --watch 0s"), width=200, height=60)
        screen.until("Type yes")
        service.read_on(step)
        screen.type("yes\n")
        with stepping(step):
            screen.until("2 partitions written")
    service.check.judge(service.run)


def import_beside_a_running_group(kafka):
    healthy, deleted = stopped(kafka, "healthy"), stopped(kafka, "neighbour")
    backup = pathlib.Path(healthy.cli.folder.name, "backup.jsonl")
    backup.write_text(healthy.cli.run("group", "export", healthy.name, deleted.name).ok())
    change(deleted, "group delete NAME")
    with healthy.running():
        [refusal] = json.loads(healthy.cli.run("group", "import", str(backup), "--dry-run", "--format", "json").out)["refusals"]
        change(healthy, f"group import {backup} --{refusal['remedy']}")
    for service in (healthy, deleted):
        service.check.judge(service.run)


def stopped_listener(kafka):
    service, other = stopped(kafka, "listeners"), Service(*kafka, "other-listener")
    with contextlib.closing(Consumer({"bootstrap.servers": service.server.bootstrap, "group.id": service.name})) as consumer:
        consumer.subscribe([other.name])
        wait_until(lambda: consumer.poll(0.2) or TopicPartition(other.name, 0) in consumer.assignment())
        assert "waiting records" in service.cli.run(*words(service, "group delete-offsets NAME --topic NAME --dry-run")).err
        assert "--keep-offsets" not in service.cli.run(*words(service, "group retention NAME 90d --yes")).err
    service.check.judge(service.run)


def short_stop_after_a_renewal(kafka, name):
    service = Service(*kafka, name)
    service.run("earliest")
    if name == "renewed":
        change(service, f"{RENEW}")
    else:
        sleep_at_least(RETENTION_SECONDS * 2 / 3, "no renewal is due earlier")
        wait_until(lambda: "--keep-offsets" in service.cli.run("group", "operations", name).out, "no renewal came", 2)

    with service.running() as step:
        until = time.monotonic() + BEYOND_EXPIRY_SECONDS
        while time.monotonic() < until:
            service.read_on(step, (0,))
            sleep_at_least(5, "the consumer reads seldom")
    service.write(10)
    sleep_at_least(8, "Kafka gets time to remove offsets, which must stay")
    assert "expiry" not in service.cli.run("group", "history", name).ok()
    service.check.judge(service.run)


def stopped_streams(kafka, class_path, folder):
    service, sink = Service(*kafka, "counter"), Service(*kafka, "counts")
    service.write(5)
    settings = {"consumer_session_timeout_ms": 10_000, "producer_transaction_timeout_ms": 60_000}
    application = WordCount(class_path, service.server, service.name, service.name, sink.name, folder, **settings)
    with contextlib.ExitStack() as stack:
        stack.callback(application.end)
        stack.enter_context(contextlib.closing(Counted(service.server, sink.name, 2))).wait_for(10)
        application.close()
    wait_until(lambda: service.ask(wire.describe_group)[0] == "Empty", "the application did not leave", 1)

    assert "streams-state" in codes(refused(service, "group copy NAME renamed"))
    rewind = refused(service, "group reset NAME earliest --all-topics")
    assert "streams-state" in codes(rewind)
    assert {row["topic"] for row in rewind["groups"][0]["partitions"] if row["change"] == "replays"} == {service.name}

    line = "group reset NAME earliest --topic NAME --yes --accept streams-state --format json"
    rewound = json.loads(service.cli.run(*words(service, line)).ok())
    assert {row["new_metadata"] for row in rewound["groups"][0]["partitions"]} == {"Af//////////"}
    application = WordCount(class_path, service.server, service.name, service.name, sink.name, folder, **settings)
    with contextlib.ExitStack() as stack:
        stack.callback(application.end)
        stack.enter_context(contextlib.closing(Counted(service.server, sink.name, 2))).wait_for(20)
        application.close()


def test_people_who_follow_a_plan_lose_no_record(kafka_server, pytestconfig, tmp_path):
    server = kafka_server(settings=SETTINGS | {"offsets.retention.minutes": "2", "log.retention.check.interval.ms": "2000"})
    cli = Cli(pytestconfig.getoption("--cli"), server)
    with server.connect() as connection:
        wire.find_coordinator(connection, "any")

    def later(kafka, scene, *arguments):
        """The short scenes play while the long ones wait."""
        sleep_at_least(RETENTION_SECONDS / 2, "the long scenes start alone")
        scene(kafka, *arguments)

    scenes = {
        "records expire": (records_expire_with_offsets,),
        "partly kept": (partly_committed, "partly-kept", "group retention NAME 90d", BEYOND_EXPIRY_SECONDS),
        "printed undo": (kept_group_is_deleted, "printed"),
        "undo": (kept_group_is_deleted, "undo"),
        "backup": (kept_group_is_deleted, "import"),
        "rename": (kept_group_is_deleted, "rename"),
        "renewal": (short_stop_after_a_renewal, "renewed"),
        "automatic renewal": (short_stop_after_a_renewal, "automatic"),
        "partly copied": (later, partly_committed, "partly-copied", "group copy original NAME"),
        "partly rewound": (later, partly_committed, "partly-rewound", "group reset NAME 2 --topic NAME --only-back", 0, 2),
        "resend": (later, resend, "delete"),
        "compacted": (later, resend, "compact"),
        "transaction": (later, open_transaction),
        "live renewal": (later, late_live_renewal),
        "import": (later, import_beside_a_running_group),
        "listener": (later, stopped_listener),
        "streams": (later, later, stopped_streams, pytestconfig.getoption("--java-class-path"), tmp_path),
    }
    try:
        Ui(cli, "--listen=0", "--keep-offsets=automatic")
        play({name: functools.partial(scene, (server, cli), *arguments) for name, (scene, *arguments) in scenes.items()})
    finally:
        cli.end()
