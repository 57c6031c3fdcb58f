"""The fixtures and options of all stories. `cargo xtask stories` passes the options."""

import contextlib
import json
import os
import pathlib
import shutil
import signal
import tempfile
import uuid
from collections.abc import Callable, Iterator

import pytest

from harness import asked as requests
from harness import capabilities
from harness import packages as package_maker
from harness import server as servers
from harness import suites
from harness.cli import Cli
from harness.kafka_pool import KafkaPool
from harness.member import Clients
from harness.programs import NEEDED_OPTIONS, PROGRAMS
from harness.results import Results
from harness.tested import ControlledServer
from harness.tools import Shell, Tools


def pytest_addoption(parser):
    group = parser.getgroup("milepost")
    group.addoption("--milepost", help="the release binary of milepost, as the server under test")
    group.addoption("--kafka", help="the xtask binary, which starts a real Kafka broker as the server under test")
    group.addoption("--kafka-beside", help="the xtask binary, which starts a real Kafka broker to compare with")
    group.addoption("--cli", help="the release binary of milepost, as a client")
    group.addoption("--bench", help="the binary of the benchmarks")
    group.addoption("--packager", help="the xtask binary, which makes the packages")
    group.addoption("--packages", help="a folder with finished packages, to test instead of new ones")
    group.addoption("--brew", help="the program of a Homebrew in which a story may install and remove milepost")
    group.addoption("--java-class-path", help="the class path of the Java client programs")
    group.addoption("--old-java-class-path", help="the class path of the steady load with the Java client 3.6")
    group.addoption("--javascript", help="the folder of the JavaScript client programs")
    group.addoption("--go", help="the folder of the Go client programs")
    group.addoption("--rust", help="the folder of the Rust client programs")
    group.addoption("--tools-class-path", help="the class path of Kafka's command-line tools")
    group.addoption("--store-server", help="the program of a server compatible with S3, for clusters")
    group.addoption("--previous-release", help="the program of the last release, for a rolling upgrade")
    group.addoption("--suite", choices=list(suites.SUITES), help="run only the stories of this entry of suites.toml")
    group.addoption("--counts", help="the file for the numbers of passed, failed and skipped stories")
    group.addoption("--results", help="the file for the results of each client")


def pytest_configure(config):
    # Stories send these signals. Under nohup or in the background, their programs would inherit that they are ignored.
    # A handler, in contrast, is not inherited.
    for number in (signal.SIGHUP, signal.SIGINT):
        if signal.getsignal(number) == signal.SIG_IGN:
            signal.signal(number, lambda *_: None)
    # With several workers, only the process that started them receives all results.
    if config.getoption("--results") and not hasattr(config, "workerinput"):
        config.pluginmanager.register(Results(config.getoption("--results")))


def pytest_collection_modifyitems(config, items):
    suites.select(config, items)
    for item in items:
        # The first story of each worker also waits until the packages are made.
        if "packages" in item.fixturenames:
            item.add_marker(pytest.mark.timeout(3600))
    if config.getoption("--kafka"):
        skip = pytest.mark.skip(reason="only milepost guarantees this")
        for item in items:
            if item.get_closest_marker("own_binary"):
                item.add_marker(skip)


def pytest_terminal_summary(terminalreporter, config):
    path = config.getoption("--counts")
    # A worker knows only its own stories.
    if path and not hasattr(config, "workerinput"):
        stats = terminalreporter.stats
        count = lambda *kinds: sum(len(stats.get(kind, [])) for kind in kinds)
        counts = {"passed": count("passed"), "failed": count("failed", "error"), "skipped": count("skipped")}
        counts["unexpected_skips"] = suites.report_unexpected_skips(terminalreporter)
        with open(path, "w") as out:
            json.dump(counts, out)


@pytest.fixture(scope="session")
def long_run() -> bool:
    """Whether stories play several times as many cycles. `--length long` of `cargo xtask` sets the variable."""
    return os.environ.get("TEST_LENGTH") == "long"


@pytest.fixture(scope="session")
def against_kafka(pytestconfig):
    return pytestconfig.getoption("--kafka") is not None


@pytest.fixture(scope="session")
def new_server(pytestconfig):
    """Creates servers without starting them: `new_server(settings=…, flags=…, folder=…, wrapper=…)`."""
    made = []
    folders = []

    def make(settings=None, flags=(), folder=None, wrapper=()):
        if folder is None:
            folder = tempfile.mkdtemp(prefix="story-")
            folders.append(folder)
        kafka, milepost = pytestconfig.getoption("--kafka"), pytestconfig.getoption("--milepost")
        if kafka:
            one = servers.Kafka([kafka, "kafka"], folder, settings, flags, wrapper)
        else:
            # A trace of system calls must not include those of the log.
            if not wrapper and "--log" not in flags:
                flags = ["--log", requests.LOG_FILTER, *flags]
            one = servers.Milepost([milepost, "serve"], folder, settings, flags, wrapper)
        made.append(one)
        return one

    yield make
    for one in made:
        one.end()
    for folder in folders:
        shutil.rmtree(folder, ignore_errors=True)


@pytest.fixture
def kafka_server(pytestconfig):
    """Starts real Kafka brokers for this story only: `kafka_server(settings=…)`."""
    with contextlib.closing(KafkaPool(pytestconfig)) as pool:
        yield pool.start


@pytest.fixture(scope="module")
def shared_kafka(pytestconfig: pytest.Config) -> Iterator[Callable[[dict[str, str]], servers.Kafka]]:
    """A running Kafka broker that a worker shares among the stories of a file: `shared_kafka(settings)`."""
    with contextlib.closing(KafkaPool(pytestconfig)) as pool:
        yield pool.shared


@pytest.fixture
def examples(pytestconfig: pytest.Config) -> pathlib.Path:
    """The examples of `milepost-consumer`. The Rust tests build them, beside the program of the benchmarks."""
    bench = pytestconfig.getoption("--bench")
    folder = pathlib.Path(bench or ".").parent / "examples"
    if not (folder / "consumer_threads").exists():
        pytest.skip("the examples are not built; run cargo test --workspace --no-run")
    return folder


@pytest.fixture(scope="session")
def server(new_server, pytestconfig, against_kafka):
    """A running server that many stories share. A story that stops or breaks its server uses `own_server`."""
    # Every client runs in this suite, so each of them also tests the network threads.
    has_threads = pytestconfig.getoption("--suite") == "clients" and not against_kafka and servers.THREADS_VARIABLE not in os.environ
    return new_server({servers.THREADS_SETTING: "2"} if has_threads else None).start()


@pytest.fixture
def network_threads(monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest) -> None:
    """The servers that the story starts after this fixture have network threads, or as many as its parameter says."""
    monkeypatch.setenv(servers.THREADS_VARIABLE, getattr(request, "param", os.environ.get(servers.THREADS_VARIABLE, "2")))


@pytest.fixture
def own_server(new_server, request):
    """A running server for this story only."""
    one = new_server(**getattr(request, "param", {})).start()
    yield one
    one.end()


@pytest.fixture
def name():
    """A unique name for the topic and group of a story, because stories share a server."""
    return f"story-{uuid.uuid4().hex[:8]}"


@pytest.fixture
def clients(request, pytestconfig):
    """Starts client processes; ends them with the story."""
    made = Clients({language: pytestconfig.getoption(option) for language, (option, _) in NEEDED_OPTIONS.items()})
    yield made
    made.end()
    request.node.user_properties += [("version", pair) for pair in made.versions.items()]


@pytest.fixture
def cli(pytestconfig, server):
    """The command line of milepost, connected to the shared server."""
    one = Cli(pytestconfig.getoption("--cli"), server)
    yield one
    one.end()


@pytest.fixture(scope="session")
def tools(pytestconfig):
    """Kafka's command-line tools, in one JVM for all stories of a worker."""
    class_path = pytestconfig.getoption("--tools-class-path")
    if not class_path:
        pytest.skip("no JDK with Maven on this machine")
    made = Tools(class_path)
    yield made
    made.end()


@pytest.fixture
def shell(tools, server):
    """Runs Kafka's command-line tools against the shared server."""
    return Shell(tools, server)


@pytest.fixture(scope="session")
def packages(pytestconfig, tmp_path_factory):
    """The folder of the packages with the binary under test."""
    if finished := pytestconfig.getoption("--packages"):
        return pathlib.Path(finished).resolve()
    folder = tmp_path_factory.getbasetemp()
    if hasattr(pytestconfig, "workerinput"):
        # All workers have folders below this one.
        folder = folder.parent
    binary = pytestconfig.getoption("--cli")
    return package_maker.make(pytestconfig.getoption("--packager"), binary, folder / "packages")


@pytest.fixture(params=PROGRAMS)
def client(request, pytestconfig):
    """The name of a client: the story runs once with each client that has the needed capabilities."""
    told = request.node
    told.user_properties.append(("client", request.param))
    told.user_properties += [("column", marker.args[0]) for marker in told.iter_markers("column")]
    # kcat is a command line, so it has no client program.
    program = PROGRAMS.get(request.param)
    option, absent = NEEDED_OPTIONS.get(program and program.language, (None, None))
    if option and not pytestconfig.getoption(option):
        pytest.skip(absent)
    for marker in told.iter_markers("needs"):
        if not has(told, request.param, marker.args[0]):
            pytest.skip(f"{request.param} lacks {marker.args[0]}")
    return request.param


@pytest.fixture
def can(request, client):
    """Whether the client has a capability that only a part of the story needs. The results list those it lacks."""
    return lambda need: has(request.node, client, need)


def has(told, client, need):
    reason = capabilities.reason(client, need)
    if reason is not None:
        told.user_properties.append(("lacks", [need, reason]))
    return reason is None


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item, call):
    """Adds the ends of the logs of the server and the clients to the report of a failed story."""
    report = yield
    if report.failed:
        for fixture in ("own_server", "server"):
            one = item.funcargs.get(fixture)
            # A story may have a parameter of the same name.
            if isinstance(one, servers.Server) and os.path.exists(one.log_path):
                report.sections.append((f"log of the server ({one.bootstrap})", one.log_tail()))
        for number, member in enumerate(item.funcargs["clients"].members if "clients" in item.funcargs else []):
            report.sections.append((f"log of client {number}", member.log_tail()))
    return report


@pytest.fixture
def tested(pytestconfig):
    """A server in test mode for this story only."""
    with ControlledServer(pytestconfig.getoption("--cli")) as one:
        yield one
