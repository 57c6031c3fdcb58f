"""The sweep fails the programs that lose or needlessly repeat records on a real Kafka, and passes the others."""

import json
import pathlib
import shlex
import subprocess
import sys

import pytest

from harness import deployment, recipes

pytestmark = [pytest.mark.own_binary, pytest.mark.timeout(3600)]

FOLDER = pathlib.Path(__file__).parents[1]
BILLING = [sys.executable, "-m", "mistakes.billing"]
FLAGS = ["--also=failed-record,second-member,gaps", "--forbid=no_reports"]
LONG_RUN_SWEEPS = 5
FAULTY = {
    "faulty-13": "drops_kept_records",
    "faulty-13-consumer-protocol": "drops_kept_records",
    "remembering": "wrong_resume",
    "faulty-14": "expects_no_gaps",
    "timer": "commit_before_work",
    "storing-threads": "highest_finished",
    "seeking-back-one": "commit_after_failure",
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


def sweep(pytestconfig, command):
    """Whether the sweep has passed, and the mistakes that it has found."""
    words = ["test", "--each-fault", *FLAGS, "--set=num.partitions=3", "--jobs=5", "--format=json", "--consumer", command]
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
        assert not passed and FAULTY[name] in found and found <= {FAULTY[name], "commit_after_failure"}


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
