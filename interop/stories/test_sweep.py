"""One test names each of the seven mistakes, in Python and in Java, and passes every correct consumer."""

import json
import pathlib
import re
import shlex
import subprocess
import sys
from collections.abc import Callable
from typing import Any

import pytest

from harness.packages import SOURCES, run

pytestmark = [pytest.mark.own_binary, pytest.mark.slow]

FOLDER = pathlib.Path(__file__).parents[1]
BILLING = [sys.executable, "-m", "mistakes.billing"]
ROW = re.compile(r"^([1-7])  .*?  (FOUND|not found|not judged)", re.MULTILINE)
STYLES = ["synchronous", "asynchronous", "automatic", "stored-offsets", "cooperative", "consumer-protocol"]
EVIDENCE = {
    1: r"its last commit is 59, the offset of that record\. That is mistake 1, commits one too low",
    2: r"committed offset 1, .* before it processed .* mistake 2",
    3: r"before it processed .* mistake 3",
    4: r"member \S+ repeated a commit that had failed with REBALANCE_IN_PROGRESS, after a newer one\. That is mistake 4",
    5: r"member \S+ committed for a partition that member milepost-rival owns .* mistake 5",
    6: r"left its group \d+ times, because it exceeded max.poll.interval.ms \(2000\)\. That is mistake 6",
    7: r"began at the end of the log.* mistake 7",
}
FULL = pytest.mark.full_tier_only

Sweep = Callable[..., subprocess.CompletedProcess[str]]


def finished(*command: Any) -> subprocess.CompletedProcess[str]:
    ran = subprocess.run([str(word) for word in command], cwd=FOLDER, stdout=subprocess.PIPE, text=True, check=False)
    print(ran.stdout)
    return ran


@pytest.fixture
def command(pytestconfig: pytest.Config) -> Sweep:
    return lambda *words: finished(pytestconfig.getoption("--cli"), "test", "--each-fault", *words)


@pytest.fixture
def python(command: Sweep) -> Sweep:
    return lambda name, partitions=1: command("--jobs=6", f"--set=num.partitions={partitions}", "--", *BILLING, name)


@pytest.fixture(scope="session")
def java(pytestconfig: pytest.Config, tmp_path_factory: pytest.TempPathFactory) -> Sweep:
    """Through the extension for JUnit, with the binary under test in it."""
    jars = pytestconfig.getoption("--java-class-path")
    if not jars:
        pytest.skip("no JDK with Maven on this machine")
    classes = tmp_path_factory.mktemp("mistakes")
    run("javac", "-proc:none", "-cp", jars, "-d", classes, *SOURCES.glob("java/*.java"), *FOLDER.glob("mistakes/*.java"))
    (classes / "milepost/program").symlink_to(pathlib.Path(pytestconfig.getoption("--cli")).resolve())
    jvm = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xshare:auto", "-cp", f"{classes}:{jars}"]
    return lambda name, partitions=1: finished(*jvm, "Billing", name, partitions)


def numbers(ran: subprocess.CompletedProcess[str], status: str) -> set[int]:
    return {int(number) for number, found in ROW.findall(ran.stdout) if found == status}


def cases(values: list[Any], in_gate: dict[str, list[Any]]) -> list[Any]:
    return [pytest.param(one, value, marks=() if value in in_gate[one] else FULL) for one in in_gate for value in values]


@pytest.mark.parametrize("language, mistake", cases(list(EVIDENCE), {"python": list(EVIDENCE), "java": [4]}))
def test_the_sweep_names_the_mistake(language: str, mistake: int, request: pytest.FixtureRequest) -> None:
    ran = request.getfixturevalue(language)(f"faulty-{mistake}")
    assert (ran.returncode, numbers(ran, "FOUND")) == (5, {mistake})
    assert re.search(EVIDENCE[mistake], ran.stdout)


@pytest.mark.parametrize("language, mistake", cases(list(EVIDENCE), {"python": [], "java": [3]}))
def test_the_repair_passes(language: str, mistake: int, request: pytest.FixtureRequest) -> None:
    ran = request.getfixturevalue(language)(f"repaired-{mistake}")
    assert ran.returncode == 0 and mistake in numbers(ran, "not found")


@pytest.mark.parametrize("number", [1, *(pytest.param(number, marks=FULL) for number in range(2, 6))])
@pytest.mark.parametrize("language, style", cases(STYLES, {"python": STYLES, "java": ["consumer-protocol"]}))
def test_a_correct_consumer_passes(language: str, style: str, number: int, request: pytest.FixtureRequest) -> None:
    ran = request.getfixturevalue(language)(style, partitions=1 if number % 2 else 3)
    # Whether a newer commit follows the refused one depends on the speed of the machine.
    assert ran.returncode == 0 and numbers(ran, "not found") >= {1, 2, 3, 5, 6, 7}


def test_a_consumer_that_never_commits_fails(python: Sweep) -> None:
    ran = python("never-commits")
    assert ran.returncode == 5 and "it has never committed" in ran.stdout


def test_a_consumer_of_its_own_is_killed_and_the_printed_command_repeats_a_failure(command: Sweep) -> None:
    def killed(name: str, *flags: str) -> subprocess.CompletedProcess[str]:
        return command(*flags, "--consumer", shlex.join([*BILLING, name, "--alone"]), "--", *BILLING, "produce")

    (only,) = json.loads(killed("synchronous", "--scenario=kill", "--format=json").stdout)["runs"]
    assert (only["scenario"], only["passed"], only["obstacle"]) == ("kill", True, None), only
    assert only["verdict"]["groups"] == [{"group": "billing", "delivered": 60, "processed": 60}]
    assert "delivered_again" in only["verdict"]["text"]

    ran = killed("faulty-2", "--scenario=kill,expired-offsets", "--jobs=2")
    repeated = finished("sh", "-c", re.findall(r"repeat: (.*)", ran.stdout)[-1])
    assert (repeated.returncode, numbers(repeated, "FOUND")) == (5, {2}) and "scenarios: kill\n" in repeated.stdout
