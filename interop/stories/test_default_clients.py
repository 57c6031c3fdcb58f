"""Clients with their default settings survive the failovers of a cluster and of its database.

Only the transactional producer of librdkafka needs a setting; see harness/steady.py.

FAILOVER_FAULTS sets the number of faults, and FAILOVER_SEED their order. With `-s`, the story prints the pauses.
"""

import contextlib
import os
import pathlib
import random
import statistics
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable, Iterator

import pytest

from harness import database
from harness.failovers import KINDS, Databases, Failovers, plan
from harness.patience import sleep_at_least, wait_until
from harness.server import Milepost
from harness.steady import Steady

pytestmark = pytest.mark.own_binary

FAULTS = int(os.environ.get("FAILOVER_FAULTS", "0"))
SEED = int(os.environ.get("FAILOVER_SEED", "1"))
STALL_SECONDS_MAX = 30
# What has failed stays away at least this long, so that clients get Metadata without it.
AWAY_SECONDS = 2
JAVA = ("java", "-Xmx128m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp")
LIBRDKAFKA = pathlib.Path(__file__).parent.parent / "python" / "librdkafka_steady.py"

# The pauses in seconds, by client and success, and by the kind of fault.
Pauses = defaultdict[str, defaultdict[str, list[float]]]


@pytest.fixture
def commands(pytestconfig: pytest.Config) -> dict[str, list[str]]:
    old, new, go = (pytestconfig.getoption(one) for one in ("--old-java-class-path", "--java-class-path", "--go"))
    if not (old and new and go and database.programs()):
        pytest.skip("no JDK with Maven, no Go or no PostgreSQL on this machine")
    return {
        "java-3.6": [*JAVA, old, "Steady"],
        "java-4.4": [*JAVA, new, "Steady"],
        "librdkafka": [sys.executable, str(LIBRDKAFKA)],
        "franz-go": [os.path.join(go, "steady")],
    }


@pytest.fixture
def trial(
    commands: dict[str, list[str]], pytestconfig: pytest.Config, new_server: Callable[..., Milepost], tmp_path: pathlib.Path
) -> Iterator[tuple[Failovers, list[Steady]]]:
    with contextlib.ExitStack() as stack:
        folder = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="story-")))
        folder.chmod(0o755)
        databases = Databases(folder)
        stack.callback(databases.end)
        databases.start()
        cluster = Failovers(new_server, pytestconfig.getoption("--cli"), databases, random.Random(SEED))
        stack.callback(cluster.end)
        for topic in (*commands, "librdkafka-copy"):
            wait_until(lambda topic=topic: has_topic(cluster, topic), "the topic was not created")
        programs = []
        for name, command in commands.items():
            successes = ["produced", "consumed", *["copied"] * (name == "librdkafka")]
            programs.append(Steady(name, command, successes, cluster.operator.everywhere.bootstrap, tmp_path))
            stack.callback(programs[-1].end)
        yield cluster, programs


def has_topic(cluster: Failovers, topic: str) -> bool:
    """A busy machine may cause a takeover at any time, after which the topic may exist already."""
    # Only a topic with a replication factor keeps an absent server among its replicas.
    cluster.operator.cli.run("topic", "create", topic, "--partitions", "1", "--replicas", "3")
    return bool(cluster.operator.cli.run("topic", "describe", topic).code == 0)


def go_on(programs: list[Steady], after: str) -> None:
    """Waits until every client has handled a record that is not written yet."""
    since = time.time()

    def behind() -> list[str]:
        return [client for program in programs for client in program.behind(since)]

    try:
        wait_until(lambda: not behind(), f"the clients did not go on after {after}", limit_seconds=STALL_SECONDS_MAX)
    except AssertionError as error:
        error.add_note(f"stalled: {behind()}")
        raise


def play(cluster: Failovers, programs: list[Steady], kinds: list[str], pauses: Pauses) -> None:
    for number, kind in enumerate(kinds, 1):
        fault, begin = f"fault {number} ({kind})", time.monotonic()
        with getattr(cluster, kind)():
            back = time.monotonic() + AWAY_SECONDS
            go_on(programs, fault)
            sleep_at_least(back - time.monotonic(), "the fault lasts as long as planned")
        go_on(programs, f"the end of {fault}")
        end = time.monotonic()
        found = {f"{one.name} {event}": one.pause(event, begin, end) for one in programs for event in one.successes}
        for client, seconds in found.items():
            pauses[client][kind].append(seconds)
        slowest = max(found, key=found.__getitem__)
        print(f"{fault} took {end - begin:.1f} s; the longest pause was {found[slowest]:.1f} s: {slowest}", flush=True)
        assert found[slowest] <= STALL_SECONDS_MAX, f"{slowest} stalled in {fault}"


def report(programs: list[Steady], pauses: Pauses) -> None:
    print(f"\n{'pause in s: median / longest':30}" + "".join(f"{kind:>14}" for kind in KINDS))
    for client, by_kind in pauses.items():
        cells = (f"{statistics.median(by_kind[kind]):.1f} / {max(by_kind[kind]):.1f}" if by_kind[kind] else "-" for kind in KINDS)
        print(f"{client:30}" + "".join(f"{cell:>14}" for cell in cells))
    for program in programs:
        counts = (f"{len(program.events[event])} {event}" for event in ("produced", "failed", "revoked", "aborted"))
        print(f"{program.name}: {', '.join(counts)}")


def stored(cluster: Failovers, topic: str) -> list[str]:
    return list(cluster.operator.cli.run("consume", topic, "--until-end", "--isolation", "read-committed").lines())


def check_records(cluster: Failovers, program: Steady, acknowledged: set[str]) -> None:
    assert not program.details("failed"), f"records of {program.name} failed"
    records = stored(cluster, program.name)
    assert not acknowledged - set(records), f"acknowledged records of {program.name} are lost"
    assert not acknowledged - set(program.details("consumed")), f"the consumer of {program.name} skipped records"
    if "copied" in program.successes:
        committed, copy = program.details("copied"), stored(cluster, f"{program.name}-copy")
        assert copy[: len(committed)] == committed, "committed transactions are lost"
        assert copy == stored(cluster, program.name)[: len(copy)], "the copy is not exact"
    else:
        # Only the producer of librdkafka is not idempotent by default.
        assert len(records) == len(set(records)), f"records of {program.name} were written twice"


@pytest.mark.timeout(900 + FAULTS * STALL_SECONDS_MAX)
def test_clients_with_default_settings_survive_failovers(trial: tuple[Failovers, list[Steady]], long_run: bool) -> None:
    cluster, programs = trial
    started = time.time()
    wait_until(lambda: not any(program.behind(started) for program in programs), "the clients did not start")
    pauses: Pauses = defaultdict(lambda: defaultdict(list))
    try:
        play(cluster, programs, plan(random.Random(SEED), FAULTS or len(KINDS) * (4 if long_run else 1)), pauses)
    finally:
        report(programs, pauses)
    acknowledged = [set(program.details("produced")) for program in programs]
    go_on(programs, "the last fault")
    for program, values in zip(programs, acknowledged, strict=True):
        check_records(cluster, program, values)
