"""The sweep fails the programs that lose or needlessly repeat records on a real Kafka, and passes the others."""

import json
import pathlib
import shlex
import subprocess
import sys

import pytest

from harness import batches, deployment, recipes, wire

pytestmark = [pytest.mark.own_binary, pytest.mark.timeout(3600)]

FOLDER = pathlib.Path(__file__).parents[1]
BILLING = [sys.executable, "-m", "mistakes.billing"]
FLAGS = ["--also=second-member,gaps,new-leader,truncated-log"]
LONG_RUN_SWEEPS = 5
FAULTY = {
    "faulty-13": "drops_kept_records",
    "faulty-13-consumer-protocol": "drops_kept_records",
    "remembering": "wrong_resume",
    "faulty-14": "expects_no_gaps",
    "timer": "commit_before_work",
    "storing-threads": "highest_finished",
    # The server cannot tell this mistake from a bug of the client.
    "seeking-back-one": None,
}
CORRECT = [
    "synchronous",
    *(f"repaired-{number}" for number in (3, 4, 5, 6, 9, 11, 13)),
    "repaired-13-consumer-protocol",
    "stored-offsets",
    "seeking-back-all",
]


def harm_on_kafka(kafka_server, command, folder, environment=None):
    """The numbers of lost and of needlessly repeated records."""
    kafka = kafka_server(settings=dict(deployment.SETTINGS))
    with deployment.deployed(kafka, command, folder, environment) as service:
        service.run()
    kafka.stop()
    lost, repeated = len(service.check.skipped()), len(service.needless)
    print(f"on Kafka: {lost} lost and {repeated} needlessly repeated of {len(service.check.written)}")
    return lost, repeated


def sweep(pytestconfig, command, flags=FLAGS):
    """Whether the sweep has passed, and the mistakes that it has found."""
    words = ["test", "--each-fault", *flags, "--set=num.partitions=3", "--jobs=5", "--format=json", "--consumer", command]
    words += ["--", *BILLING, "produce"]
    ran = subprocess.run([pytestconfig.getoption("--cli"), *words], cwd=FOLDER, stdout=subprocess.PIPE, check=False)
    report = json.loads(ran.stdout)
    print(report["text"])
    return report["passed"], {row["mistake"] for row in report["mistakes"] if row["status"] == "found"}


@pytest.mark.parametrize("name", FAULTY)
def test_a_program_that_does_harm_on_kafka_fails_each_sweep_with_its_name(name, kafka_server, pytestconfig, long_run):
    command = shlex.join([*BILLING, name, "--alone"])
    assert harm_on_kafka(kafka_server, command, FOLDER) != (0, 0)
    for _ in range(LONG_RUN_SWEEPS if long_run else 1):
        passed, found = sweep(pytestconfig, command)
        # Two of these programs also commit a record whose handler has failed.
        assert FAULTY[name] is None or FAULTY[name] in found
        assert not passed and found <= {FAULTY[name], "commit_after_failure"}


@pytest.mark.parametrize("name", CORRECT)
def test_a_program_that_does_no_harm_on_kafka_passes(name, kafka_server, pytestconfig):
    command = shlex.join([*BILLING, name, "--alone"])
    assert harm_on_kafka(kafka_server, command, FOLDER) == (0, 0)
    assert sweep(pytestconfig, command) == (True, set())


@pytest.mark.parametrize("title", recipes.TITLES)
def test_a_recipe_does_no_harm_on_kafka(title, kafka_server, pytestconfig, tmp_path):
    """`test_sweep_frameworks.py` sweeps the recipes."""
    recipe = recipes.install(pytestconfig, tmp_path, title)
    assert harm_on_kafka(kafka_server, recipe.consumer_command, tmp_path, recipe.environment) == (0, 0)


def unread_after_elections(kafka_server, command, folder, environment=None):
    """The numbers of records that a program leaves unread after a restart of Kafka, and, if it goes on, after a truncation."""
    kafka = kafka_server(settings=dict(deployment.SETTINGS))
    with deployment.deployed(kafka, command, folder, environment) as service:
        service.write()
        service.start()
        service.catch_up()
        service.restart_broker()
        unread = [len(service.check.skipped())]
        if unread == [0]:
            service.truncate()
            unread.append(len(service.check.skipped()))
    kafka.stop()
    print(f"unread on Kafka: {unread}")
    return unread


@pytest.mark.parametrize("name, unread", [("synchronous", [0, 0]), ("skipping-known", [0, deployment.BURST_RECORDS])])
def test_elections_harm_the_same_programs(name, unread, kafka_server, pytestconfig):
    command = shlex.join([*BILLING, name, "--alone"])
    assert unread_after_elections(kafka_server, command, FOLDER) == unread
    for scenario, count in zip(("new-leader", "truncated-log"), unread, strict=True):
        assert sweep(pytestconfig, command, [f"--scenario={scenario}"]) == (count == 0, set())


@pytest.mark.parametrize("release, stalls", [("3.0.5", True), ("3.0.6", False)])
def test_elections_stall_the_same_release(release, stalls, kafka_server, pytestconfig, tmp_path):
    recipe = recipes.install(pytestconfig, tmp_path, "kafka-python", ("2.2.9", release))
    assert any(unread_after_elections(kafka_server, recipe.consumer_command, tmp_path, recipe.environment)) == stalls
    assert recipe.sweep("new-leader" if stalls else "new-leader,truncated-log").returncode == (5 if stalls else 0)


@pytest.mark.parametrize("title", recipes.TITLES)
def test_elections_harm_no_recipe(title, kafka_server, pytestconfig, tmp_path):
    recipe = recipes.install(pytestconfig, tmp_path, title)
    assert unread_after_elections(kafka_server, recipe.consumer_command, tmp_path, recipe.environment) == [0, 0]


def end_of_epoch(connection, epoch, current=-1):
    """The answer to OffsetForLeaderEpoch: its error, whether it names that epoch, and the end offset."""
    asked = wire.i32(0) + wire.i32(current) + wire.i32(epoch)
    reader = connection.ask(23, 2, wire.array([wire.text("t") + wire.array([asked])]))
    reader.i32()
    [(_, [(error, _, answered, end)])] = reader.array(
        lambda: (reader.text(), reader.array(lambda: (reader.i16(), reader.i32(), reader.i32(), reader.i64())))
    )
    return error, answered == epoch, end


def answers_after(truncate, server):
    with server.connect() as connection:
        assert wire.create_topic(connection, "t") == wire.NO_ERROR
        for _ in range(3):
            assert wire.produce(connection, "t", 0, batches.batch([b"old"] * 10))[0] == wire.NO_ERROR
        old = wire.leader_epoch(connection, "t")
    truncate()

    answers = []
    with server.connect() as connection:
        wire.wait_for_leaders(connection, "t", 1)
        for _ in range(2):
            for offset in (10, 20, 30):
                error, end, data = wire.fetch(connection, "t", 0, offset)
                epochs = [(base, int.from_bytes(whole[12:16], "big") > old) for base, _, _, whole in batches.headers(data)]
                answers.append((error, end, epochs))
            answers += [end_of_epoch(connection, old), end_of_epoch(connection, old, current=old)]
            assert wire.produce(connection, "t", 0, batches.batch([b"new"] * 30))[0] == wire.NO_ERROR
    return answers


def test_a_truncated_log_answers_as_that_of_kafka(kafka_server, tested):
    kafka = kafka_server()

    def cut_kafka():
        kafka.stop()
        deployment.cut_log(kafka, "t", 20)
        kafka.start()

    ours = answers_after(lambda: tested.fault("truncate-log", topic="t", partition=0, offset=20), tested)
    assert ours == answers_after(cut_kafka, kafka) and (wire.NO_ERROR, True, 20) in ours
