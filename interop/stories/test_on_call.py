"""Forty minutes on call beside three Kafka brokers. `trials/on_call/plan.py` has the groups and their incidents."""

import contextlib
import os
import resource

import pytest

from harness.beside import Brokers
from harness.cli import Cli
from harness.team import Receiver, Ui
from trials.on_call import judge, plan, readers, views, writers
from trials.on_call.world import World

# A shorter minute rehearses the actors. It misses the goals, because milepost keeps the real time.
SECONDS_PER_MINUTE = float(os.environ.get("ON_CALL_SECONDS_PER_MINUTE", "60"))

BROKER_SETTINGS = {
    "auto.create.topics.enable": "false",
    "min.insync.replicas": 2,
    "offsets.topic.replication.factor": 3,
    "transaction.state.log.replication.factor": 3,
    "transaction.max.timeout.ms": writers.TRANSACTION_TIMEOUT_MS,
    # Retention and the compaction of commits happen within the trial.
    "log.retention.check.interval.ms": 30_000,
    "offsets.topic.segment.bytes": 1 << 20,
    # The cluster needs little processor time, and stays healthy on a busy machine.
    "offsets.topic.num.partitions": 3,
    "transaction.state.log.num.partitions": 1,
    "replica.fetch.wait.max.ms": 5000,
    "broker.session.timeout.ms": 30_000,
    "metadata.max.idle.interval.ms": 5000,
    "log.cleaner.dedupe.buffer.size": 8 << 20,
    "num.network.threads": 1,
    "num.io.threads": 2,
}


def log_messages(world, receiver):
    logged_count = 0
    for _ in world.ticks():
        for message in receiver.messages[logged_count:]:
            world.log("webhook", **message.body)
            logged_count += 1


def attend(world, ui):
    for minute in range(1, plan.LAST_MINUTE + 1):
        world.sleep_until(minute)
        world.log_truth()
        world.attempt("findings", views.log_findings, world, ui)
        if minute in plan.MILEPOST_RESTART_MINUTES:
            world.log("events", event=f"milepost restarts, and exits with {ui.stop()}")
            ui.start()


def watch(world, cli, receiver):
    notify = world.folder / "notify.toml"
    notify.write_text(f'[webhooks.platform]\nurl = "{receiver.url}"\n')
    world.sleep_until(0)
    ui = Ui(cli, "--record", f"--notify={notify}", "--metrics=0", "--listen=127.0.0.1:0", *views.LIMIT_FLAGS)
    world.log("events", event="milepost starts", bootstrap=world.bootstrap, state=cli.folder.name)
    world.spawn("webhook", log_messages, world, receiver)
    world.spawn("milepost", attend, world, ui)

    world.sleep_until(plan.VIEWS_MINUTE)
    views.save_terminals(world, cli)
    world.attempt("pictures", views.save_pictures, world, ui)
    world.sleep_until(plan.LAST_MINUTE)
    (world.folder / "ui.log").write_text(ui.log())


@pytest.mark.timeout(3600)
def test_each_incident_is_announced_and_no_healthy_group_is_accused(pytestconfig, tmp_path):
    # The consumers need more than the usual 1,024 descriptors.
    _, most_descriptors = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_descriptors, most_descriptors))

    with contextlib.ExitStack() as ends:
        cluster = Brokers(pytestconfig, tmp_path)
        ends.callback(cluster.end)
        brokers = [cluster.start(BROKER_SETTINGS) for _ in range(3)]
        receiver = ends.enter_context(Receiver())
        world = World(",".join(broker.bootstrap for broker in brokers), tmp_path, SECONDS_PER_MINUTE)
        cli = Cli(pytestconfig.getoption("--cli"), world)
        ends.callback(cli.end)
        ends.callback(world.close)

        writers.start(world, brokers)
        readers.start(world)
        watch(world, cli, receiver)
        alerts = [
            judge.Alert(world.minute_at(message.time_ms / 1000), alert["reader"], alert["rule"])
            for message in receiver.messages
            for alert in message.body["alerts"]
            if alert["status"] == "begins"
        ]
        print(f"{judge.report(alerts)}\nlogs and pictures: {tmp_path}", flush=True)

    assert judge.missed_goals(alerts) == []
    assert world.failures == []
