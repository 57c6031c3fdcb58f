"""A Kafka-compatible server for tests. The package also brings the program ``milepost``.

    with milepost.Server() as server:
        producer = Producer({"bootstrap.servers": server.bootstrap_servers})

``milepost.pytest_plugin`` has the fixtures for pytest.
"""

import http.client
import json
import shlex
import shutil
import subprocess
import sys
import traceback
from contextlib import closing
from dataclasses import dataclass, field, fields
from importlib import metadata
from pathlib import Path

__all__ = ["Refused", "Report", "Server", "Verdict", "each_fault", "program"]


def program():
    """The path of the program ``milepost`` that this package installed."""
    for file in metadata.files("milepost") or ():
        if file.name == "milepost" and file.parent.name == "bin":
            path = Path(file.locate()).resolve()
            if path.exists():
                return str(path)
    # `pip install --target` moves programs without changing the list of files.
    found = shutil.which("milepost") or shutil.which("milepost", path=str(Path(__file__).parents[1] / "bin"))
    if found is None:
        raise FileNotFoundError("the program milepost is missing; install it with: pip install --force-reinstall milepost")
    return found


class Refused(Exception):
    """The server has refused a call. The message says why."""


@dataclass(frozen=True)
class Verdict:
    """What the consumers did. It is true if they have passed: ``assert verdict, verdict.text``."""

    passed: bool
    #: Whether all records are consumed and committed, and all requested rebalances are over.
    finished: bool
    text: str = field(repr=False)
    findings: list = field(repr=False)
    groups: list = field(repr=False)
    faults: list = field(repr=False)

    def __bool__(self):
        return self.passed


@dataclass(frozen=True)
class Report:
    """The result of ``each_fault``. It is true if all runs have passed: ``assert report, report.text``."""

    passed: bool
    #: The table of the mistakes, and the failures.
    text: str = field(repr=False)
    mistakes: list = field(repr=False)
    runs: list = field(repr=False)

    def __bool__(self):
        return self.passed


class Server:
    """A running server with temporary data and a free port.

    ``settings`` are settings of the server by their Kafka names, such as ``{"num.partitions": 3}``. The server ends with
    ``stop()``, at the end of a ``with`` block, or with this process, even if that is killed.
    """

    def __init__(self, settings=None):
        process = _start(settings)
        self._read_ready(process, process.stdout.readline())

    def _read_ready(self, process, line):
        self._process = process
        ready = dict(word.split("=", 1) for word in line.split() if "=" in word)
        if not ready:
            self.stop()
            raise RuntimeError("the server did not start; standard error has the reason")
        #: The address for clients, HOST:PORT.
        self.bootstrap_servers = ready["listen"]
        #: The address for faults and verdicts, which other processes expect in MILEPOST_CONTROL.
        self.control_url = ready["control"]
        #: The id of the server's process.
        self.pid = self._process.pid

    def fault(self, name, **options):
        """Causes a fault, such as ``fault("rebalance", group="billing")``, and returns its description."""
        return self._post(f"/faults/{name}", options)["text"]

    def processed(self, group, topic, partition, offset):
        """Reports a processed record. Call it after the work and before the commit."""
        self._post("/processed", {"group": group, "topic": topic, "partition": partition, "offset": offset})

    def verdict(self, **options):
        """Judges the consumers. The options are ``group``, ``wait_ms``, ``allow`` and ``forbid``."""
        answer = self._post("/verdict", options)
        return Verdict(**{one.name: answer[one.name] for one in fields(Verdict)})

    def reset(self):
        """Removes all data, faults and observations. Close clients first: they would lose their connections."""
        self._post("/reset", {})

    def stop(self):
        """Ends the server and removes its data."""
        # Closing the pipe is not enough: a forked child of this process may have it open too.
        self._process.terminate()
        self._process.stdin.close()
        self._process.wait()
        self._process.stdout.close()

    def _post(self, path, body):
        # A connection for each call, so that any thread may call.
        with closing(http.client.HTTPConnection(self.control_url.removeprefix("http://"))) as connection:
            connection.request("POST", path, json.dumps(body))
            response = connection.getresponse()
            answer = json.load(response)
        if response.status != 200:
            raise Refused(answer["error"])
        return answer

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.stop()


class _ServerOfRun(Server):
    """The server of one run. The sweep ends it."""

    def __init__(self, process, line):
        self._read_ready(process, line)

    def stop(self):
        pass


def each_fault(test, settings=None, **options):
    """Calls ``test(server)`` once under each scenario, with a new ``Server`` each time, and returns a ``Report``.

    The test writes some dozens of records, reports each with ``server.processed``, and runs its consumer until
    ``server.verdict().finished``. An exception fails its run.

    The options are the flags of ``milepost test --each-fault``: ``consumer``, ``scenario``, ``also``, ``group``, ``allow`` and ``forbid``.
    """
    options.setdefault("repeat_with", shlex.join([sys.executable, *sys.argv]))
    flags = [f"--{name.replace('_', '-')}={_text(value)}" for name, value in options.items()]
    # The end of the block closes the input, which ends the sweep.
    with _start(settings, "--each-fault", *flags) as process:
        while (line := process.stdout.readline()).startswith("milepost ready"):
            failure = None
            try:
                test(_ServerOfRun(process, line))
            except Exception:
                failure = traceback.format_exc()
            print(json.dumps(failure), file=process.stdin, flush=True)
    if not line:
        raise RuntimeError("the sweep did not run; standard error has the reason")
    answer = json.loads(line)
    return Report(**{one.name: answer[one.name] for one in fields(Report)})


def _start(settings, *flags):
    sets = [f"--set={name}={_text(value)}" for name, value in (settings or {}).items()]
    return subprocess.Popen(
        [program(), "test", "--until-eof", *sets, *flags],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
        # Ctrl-C ends the tests first, and they may still need the server.
        start_new_session=True,
    )


def _text(value):
    if isinstance(value, (list, tuple)):
        return ",".join(map(_text, value))
    return str(value).lower() if isinstance(value, bool) else str(value)
