"""The consumers in `examples/parallel` pass the sweep with the commands of their guide, and their faulty twins get the right name."""

import contextlib
import http.server
import json
import pathlib
import re
import shlex
import shutil
import subprocess
import threading
from collections.abc import Callable, Iterator
from typing import BinaryIO

import pytest

from harness import batches, recipes, wire
from harness.page import BLOCK, DOCS
from harness.patience import PATIENCE_SECONDS, sleep_at_least, wait_until
from harness.proxy import Proxy
from harness.server import Server
from harness.tested import ControlledServer
from stories.test_sweep_frameworks import rows

# A sweep starts its JVM about twenty times, which takes long on a busy machine.
pytestmark = [pytest.mark.own_binary, pytest.mark.timeout(3600)]

GUIDE = (DOCS / "testing/parallel.md").read_text()
ROW = re.compile(r"^\| `examples/parallel/(\w+)` \| .+ \| `(.+)` \| `(.+)` \|$", re.MULTILINE)
COMMANDS = {language: (build, consumer) for language, build, consumer in ROW.findall(GUIDE)}
[(_, SWEEP)] = BLOCK.findall(GUIDE)
PENDING_MAX = 100
SMALL_ANSWER_BYTES = 200

# The file, the text and the replacement that make an example commit its highest finished offset.
TWINS = {
    "java": ("src/main/resources/application.properties", "async-acks=true", "async-acks=false"),
    "python": ("billing.py", "(billed.done() and billed.result())", "any(later.done() for _, later in self.pending)"),
    "go": ("billing.go", "next.billed <- billed", 'if billed { session.MarkMessage(next.order, "") }; next.billed <- billed'),
    "node": ("billing.mjs", "orders[resolved].isBilled", "orders.slice(resolved).some((later) => later.isBilled)"),
}

Install = Callable[..., recipes.Recipe]


@pytest.fixture(params=TWINS)
def language(request: pytest.FixtureRequest) -> str:
    return request.param


@pytest.fixture
def install(language: str, pytestconfig: pytest.Config, tmp_path: pathlib.Path) -> Install:
    build, consumer = COMMANDS[language]
    tool = build.split()[0]
    if not shutil.which(tool):
        pytest.skip(f"no {tool} on this machine")
    shutil.copytree(DOCS.parent / "examples/parallel", tmp_path, dirs_exist_ok=True, ignore=shutil.ignore_patterns(".venv", "target"))
    folder = tmp_path / language

    def run(*changes: tuple[str, str, str]) -> recipes.Recipe:
        for file, old, new in changes:
            text = (folder / file).read_text()
            assert text.count(old) == 1
            (folder / file).write_text(text.replace(old, new))
        return recipes.build(pytestconfig, folder, f"{build}\n{SWEEP.replace('COMMAND', consumer)}")

    return run


def test_an_example_passes(install: Install) -> None:
    recipe = install()
    recipe.sweep_command = recipe.sweep_command.replace("--each-fault", "--each-fault --format json")
    ran = recipe.sweep()
    report = json.loads(ran.stdout)
    not_found = {number for number, row in enumerate(report["mistakes"], 1) if row["status"] == "not_found"}
    # The occasions for the others depend on the assignor, or on the speed of the machine.
    assert ran.returncode == 0 and not_found >= {1, 2, 3, 7, 8, 9, 10, 11, 12, 14}
    obstacles = {run["scenario"]: run["obstacle"] for run in report["runs"]}
    assert (obstacles["rebalance"], obstacles["second-member"]) == (None, None)


def test_a_twin_commits_the_highest_finished_offset(language: str, install: Install) -> None:
    ran = install(TWINS[language]).sweep("slow-record")
    assert (ran.returncode, rows(ran, "FOUND")) == (5, {3})


class Bills(http.server.ThreadingHTTPServer):
    """Takes the reports of an example. Unlike a sweep, it can fail a record again and again."""

    request_queue_size = PENDING_MAX

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Report)
        self.failing: set[int] = set()
        self.held: set[int] = set()
        self.attempts: list[int] = []

    def wait_for_attempts(self, offset: int, count: int) -> None:
        wait_until(lambda: self.attempts.count(offset) >= count, f"record {offset} did not get {count} attempts")


class Report(http.server.BaseHTTPRequestHandler):
    server: Bills

    def do_POST(self) -> None:
        offset = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["offset"]
        self.server.attempts.append(offset)
        wait_until(lambda: offset not in self.server.held)
        self.send_response(500 if offset in self.server.failing else 200)
        self.end_headers()


@pytest.fixture
def bills() -> Iterator[Bills]:
    with Bills() as server:
        threading.Thread(target=server.serve_forever).start()
        yield server
        server.shutdown()


@contextlib.contextmanager
def running(recipe: recipes.Recipe, bootstrap: str, bills: Bills, log: BinaryIO | None = None) -> Iterator[subprocess.Popen[bytes]]:
    addresses = {"KAFKA_BOOTSTRAP_SERVERS": bootstrap, "MILEPOST_CONTROL": f"http://127.0.0.1:{bills.server_port}"}
    command = shlex.split(recipe.consumer_command)
    with subprocess.Popen(command, cwd=recipe.folder, env=recipe.environment | addresses, stdout=log, stderr=log) as process:
        try:
            yield process
        finally:
            process.kill()


def test_a_failing_record_bounds_the_work_and_the_final_commit(install: Install, tested: ControlledServer, bills: Bills) -> None:
    recipe = install()
    with tested.connect() as connection:
        assert wire.create_topic(connection, "orders") == wire.NO_ERROR
        assert wire.produce(connection, "orders", 0, batches.batch([b"order"] * 300))[0] == wire.NO_ERROR
    bills.failing = {0, 251}
    bills.held = {250}

    with running(recipe, tested.bootstrap, bills) as consumer:
        bills.wait_for_attempts(PENDING_MAX - 1, 1)
        # The further retries give a consumer without a bound the time to go on.
        bills.wait_for_attempts(0, bills.attempts.count(0) + 3)
        assert max(bills.attempts) == PENDING_MAX - 1

        bills.failing.remove(0)
        bills.wait_for_attempts(251, 3)

        # Record 250 finishes during the shutdown, so only the final commit can cover it.
        consumer.terminate()
        sleep_at_least(1, "the consumer gets time to end, which it must not do with work in hand")
        assert consumer.poll() is None
        bills.held.clear()
        consumer.wait(PATIENCE_SECONDS)

    assert set(bills.attempts) >= set(range(252))
    with tested.connect() as connection:
        assert wire.committed(connection, "billing", "orders") == 251


def test_a_refused_commit_is_logged(install: Install, tested: ControlledServer, bills: Bills, tmp_path: pathlib.Path) -> None:
    recipe = install()
    with tested.connect() as connection:
        assert wire.create_topic(connection, "orders") == wire.NO_ERROR
        assert wire.produce(connection, "orders", 0, batches.batch([b"order"] * 300))[0] == wire.NO_ERROR
    tested.fault("refuse-commits", group="billing", count=100_000, error="GROUP_AUTHORIZATION_FAILED")

    path = tmp_path / "consumer.log"
    with path.open("wb") as log, running(recipe, tested.bootstrap, bills, log):
        wait_until(lambda: re.search("not authorized|authorization failed", path.read_text(), re.IGNORECASE), "no line names the refusal")


@pytest.mark.parametrize("value_bytes", [20, 1000])
def test_a_backlog_is_downloaded_at_most_twice(value_bytes: int, install: Install, new_server: Callable[..., Server], bills: Bills) -> None:
    recipe = install()
    records = 2700
    # A broker returns whole batches, so their size decides how much a client discards. Each partition has another.
    batch_sizes = [10, 100, 900]
    server = new_server(flags=["--log", "warn"])
    with contextlib.closing(Proxy(lambda: ("127.0.0.1", server.port))) as proxy:
        server.settings["advertised.listeners"] = f"PLAINTEXT://127.0.0.1:{proxy.port}"
        server.start()
        stored_bytes = 0
        with server.connect() as connection:
            assert wire.create_topic(connection, "orders", len(batch_sizes)) == wire.NO_ERROR
            for partition, size in enumerate(batch_sizes):
                batch = batches.batch([b"o" * value_bytes] * size)
                for _ in range(records // size):
                    assert wire.produce(connection, "orders", partition, batch)[0] == wire.NO_ERROR
                    stored_bytes += len(batch)

        def count_committed() -> int:
            with server.connect() as connection:
                return sum(wire.committed(connection, "billing", "orders", partition) or 0 for partition in range(len(batch_sizes)))

        # Each step has its own time, because the whole backlog takes long on a busy machine.
        with running(recipe, f"127.0.0.1:{proxy.port}", bills):
            for due in range(records // 3, records * len(batch_sizes) + 1, records // 3):
                wait_until(lambda due=due: count_committed() >= due, pause_seconds=0.5)
        server.end()

    # The answers to heartbeats and commits grow with the time that the run takes, so only larger pieces count.
    factor = sum(size for size in proxy.answer_sizes if size > SMALL_ANSWER_BYTES) / stored_bytes
    print(f"downloads of each record: {factor:.2f}")
    assert 0.9 < factor <= 2
