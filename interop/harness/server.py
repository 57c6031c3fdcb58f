"""Starts, stops, kills and restarts the server of a story, always with the same port and folder."""

import os
import random
import re
import signal
import socket
import subprocess

from harness import asked, wire
from harness.patience import PATIENCE_SECONDS, wait_until

# Groups settle at once, and a session may be short: a story waits for neither longer than it must.
SETTINGS = {
    "group.initial.rebalance.delay.ms": "0",
    "group.min.session.timeout.ms": "500",
}
# Our server then leaves a new partition without offsets, as Kafka does.
NO_STARTS = {"milepost.init.offsets.enable": "false"}


# This variable sets the number of network threads for every server of the stories and the faults, unless a story sets its own.
THREADS_VARIABLE = "INTEROP_NETWORK_THREADS"
THREADS_SETTING = "milepost.network.threads"


class DidNotStart(Exception):
    """The server ended, or said nothing, before it was ready. Carries its exit code and what it said."""

    def __init__(self, code, said):
        super().__init__(f"exit code {code}: {said}")
        self.code = code
        self.said = said


# Below the ports that Linux gives to clients by itself: a client could take one of those before the server binds it.
# `xtask kafka` takes the port of a controller below this range.
PORTS = range(20_000, 32_000)


def free_port():
    """A port that is free now, and that this process has not been given before."""
    while True:
        port = random.choice(PORTS)
        with socket.socket() as probe:
            try:
                probe.bind(("127.0.0.1", port))
            except OSError:
                continue
        if port not in given:
            given.add(port)
            return port


given = set()


class Server:
    """A server process with its folder. `launch` is the command up to the flags."""

    def __init__(self, launch, folder, settings=None, flags=(), wrapper=()):
        self.launch = list(launch)
        self.folder = folder
        self.data = os.path.join(folder, "data")
        self.settings = {**SETTINGS, **(settings or {})}
        self.flags = list(flags)
        self.wrapper = list(wrapper)
        self.port = 0
        self.process = None
        self.log_path = os.path.join(folder, "server.log")
        os.makedirs(folder, exist_ok=True)

    @property
    def bootstrap(self):
        return f"127.0.0.1:{self.port}"

    def listen(self):
        """The flags that say where to listen."""
        return ["--listen", self.bootstrap]

    def command(self):
        command = [*self.wrapper, *self.launch, "--data-dir", self.data, *self.listen(), *self.flags]
        for key, value in self.settings.items():
            command += ["--set", f"{key}={value}"]
        return command

    def spawn(self):
        with open(self.log_path, "ab") as log:
            self.process = subprocess.Popen(
                self.command(), stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=log, start_new_session=True
            )

    def start(self):
        """Starts and waits until clients may connect. Returns self."""
        raise NotImplementedError

    def stop(self):
        """Asks for a graceful stop and waits for it. Returns the exit code."""
        self.process.send_signal(signal.SIGTERM)
        return self.wait()

    def kill(self):
        """kill -9, at once."""
        self.process.kill()
        return self.wait()

    def wait(self):
        try:
            code = self.process.wait(PATIENCE_SECONDS)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()
            raise AssertionError(f"the server did not stop within {PATIENCE_SECONDS} s\n{self.log_tail()}") from None
        finally:
            self.process.stdout.close()
        self.process = None
        return code

    def running(self):
        return self.process is not None and self.process.poll() is None

    def end(self):
        """At the end of a story, however it went."""
        if self.process is not None:
            if self.process.poll() is None:
                self.process.kill()
            self.wait()

    def whole_log(self):
        """All that it has logged, requests included."""
        with open(self.log_path, errors="replace") as log:
            return log.read()

    def log_tail(self, lines=40):
        with open(self.log_path, errors="replace") as log:
            return "".join([line for line in log if not asked.is_request(line)][-lines:])

    def connect(self, **options):
        return wire.Connection(self.bootstrap, **options)


class Milepost(Server):
    """Our own binary."""

    READY = re.compile(r"milepost ready listen=(\S+):(\d+) (?:data=.+ durability=\w+|store=\S+ node=\S+)(?: metrics=\S+)?(?: ui=\S+)?\n")

    def command(self) -> list[str]:
        threads = os.environ.get(THREADS_VARIABLE)
        is_added = threads and THREADS_SETTING not in self.settings
        return [*super().command(), *(["--set", f"{THREADS_SETTING}={threads}"] if is_added else [])]

    def listen(self):
        # With several listeners, the story chooses their ports.
        return [] if "listeners" in self.settings else super().listen()

    def start(self):
        self.spawn()
        # The first line on standard output is the promise that clients may connect; it is exactly this line.
        line = self.process.stdout.readline().decode()
        ready = self.READY.fullmatch(line)
        if ready is None:
            code = self.process.wait(PATIENCE_SECONDS)
            self.process.stdout.close()
            self.process = None
            raise DidNotStart(code, line + self.log_tail())
        if self.listen():
            self.port = int(ready.group(2))
        self.ready_line = line
        return self

    def join(self):
        """Starts a server of a cluster. It refuses a store that is slow at that moment, and a supervisor would start it again."""

        def has_started():
            try:
                return self.start()
            except DidNotStart as refusal:
                if "cannot join the cluster" not in self.log_tail(1):
                    raise
                print(refusal.said.splitlines()[-1], flush=True)
                return None

        return wait_until(has_started, "the server did not join its cluster")


class Kafka(Server):
    """A real Kafka broker, started by `xtask kafka`."""

    def start(self):
        if self.port == 0:
            self.port = free_port()
        self.spawn()
        try:
            wait_until(self.is_ready, "Kafka did not start", 0.1)
        except AssertionError as error:
            raise DidNotStart(self.process.poll(), self.log_tail()) from error
        return self

    def is_ready(self) -> bool:
        assert self.running(), "Kafka has ended"
        try:
            with self.connect(timeout=5) as connection:
                error, _ = wire.api_versions(connection)
                return error == wire.NO_ERROR and self.knows_itself(connection)
        except (OSError, wire.Closed):
            return False

    @staticmethod
    def knows_itself(connection):
        """A Kafka broker answers before it has registered; until then it lists no broker."""
        reader = connection.ask(wire.METADATA, 1, wire.array([]))
        return reader.i32() > 0
