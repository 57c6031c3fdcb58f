"""Starts a cluster: servers of milepost that share a store, and the store, which is compatible with S3."""

import contextlib
import ctypes
import os
import re
import signal
import socket
import subprocess
from types import SimpleNamespace

from harness import wire
from harness.cli import Cli
from harness.patience import PATIENCE_SECONDS, wait_until
from harness.server import free_port

TOPIC_ALREADY_EXISTS = 36
PTRACE_DETACH, PTRACE_SEIZE, PTRACE_INTERRUPT = 17, 0x4206, 0x4207
NAMES = ("a", "b", "c")
CREDENTIALS = {"AWS_ACCESS_KEY_ID": "story", "AWS_SECRET_ACCESS_KEY": "secret", "AWS_REGION": "us-east-1"}


class Store:
    """A server compatible with S3, over a folder."""

    def __init__(self, program, folder):
        self.program = program
        self.folder = os.path.join(folder, "store")
        os.makedirs(os.path.join(self.folder, "bucket"))
        self.port = free_port()
        self.log_path = os.path.join(folder, "store.log")
        self.process = None

    def start(self):
        access, secret = CREDENTIALS["AWS_ACCESS_KEY_ID"], CREDENTIALS["AWS_SECRET_ACCESS_KEY"]
        flags = ["--quiet", "--port", f"127.0.0.1:{self.port}", "--access", access, "--secret", secret]
        with open(self.log_path, "ab") as log:
            command = [self.program, *flags, "posix", self.folder]
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

        def is_listening():
            with socket.socket() as probe:
                return probe.connect_ex(("127.0.0.1", self.port)) == 0

        wait_until(is_listening, "the store did not start", 0.02)
        return self

    def end(self):
        if self.process is not None:
            self.process.kill()
            self.process.wait()
            self.process = None


class Cluster:
    """Three servers over one store. A client may use the address of any of them."""

    def __init__(self, new_server, program, folder, flags=(), settings=lambda _name, _port: {}, route=lambda port: port):
        """`settings` gives those of a server from its name and the port of its plain listener. `route` gives the port at which
        the servers reach the store, from the store's own."""
        self.store = Store(program, folder).start()
        variables = {**CREDENTIALS, "AWS_ENDPOINT_URL": f"http://127.0.0.1:{route(self.store.port)}"}
        wrapper = ("env", *(f"{name}={value}" for name, value in variables.items()))

        def new(name):
            port = free_port()
            own = ("--store", "s3://bucket/story", "--node", name, *flags)
            server = new_server(settings=settings(name, port), flags=own, wrapper=wrapper)
            server.port = port
            return server

        self.new = new
        self.servers = {name: new(name) for name in NAMES}
        try:
            for server in self.servers.values():
                server.join()
        except BaseException:
            self.end()
            raise

    @property
    def bootstrap(self):
        """A server that does not own the journal at first. Clients learn the addresses of the others from it."""
        return self.servers["b"].bootstrap

    def create_topic(self, topic, partitions=1):
        """Tries again, because a busy machine may cause a takeover at any time."""

        def exists():
            try:
                with self.servers["b"].connect() as connection:
                    return wire.create_topic(connection, topic, partitions) in (wire.NO_ERROR, TOPIC_ALREADY_EXISTS)
            except (OSError, wire.Closed):
                return False

        wait_until(exists, "the topic was not created")

    def owner(self):
        """The name of the server that took the journal over last."""
        epochs = {}
        for name, server in self.servers.items():
            with open(server.log_path, errors="replace") as log:
                epochs[name] = max(map(int, re.findall(r"took the journal over, with epoch (\d+)", log.read())), default=0)
        return max(epochs, key=epochs.get)

    def freeze(self, name):
        """The process stops, as if its machine slept."""
        self.servers[name].process.send_signal(signal.SIGSTOP)

    @contextlib.contextmanager
    def hanging(self, name):
        """Only the first thread of the process stops, which runs the event loop. Needs Linux."""
        pid = self.servers[name].process.pid

        def ptrace(request):
            assert ctypes.CDLL(None, use_errno=True).ptrace(request, pid, None, None) == 0, os.strerror(ctypes.get_errno())

        ptrace(PTRACE_SEIZE)
        ptrace(PTRACE_INTERRUPT)
        os.waitpid(pid, 0)
        try:
            yield
        finally:
            ptrace(PTRACE_DETACH)

    def thaw(self, name):
        self.servers[name].process.send_signal(signal.SIGCONT)

    def end(self):
        for server in self.servers.values():
            server.end()
        self.store.end()


class Operator:
    """The command line of a person who runs a cluster."""

    def __init__(self, binary, cluster):
        self.cluster = cluster
        self.everywhere = SimpleNamespace(bootstrap=",".join(one.bootstrap for one in cluster.servers.values()))
        self.cli = Cli(binary, self.everywhere)

    def run(self, *arguments):
        return self.cli.run("cluster", *arguments, "--timeout", f"{PATIENCE_SECONDS}s")

    def status(self):
        return self.run("status", "--format", "json").json()

    def wait_for_warm(self, count=len(NAMES) - 1):
        def states():
            return sorted(server["state"] for server in self.status()["servers"] if server["state"] != "absent")

        wait_until(lambda: states() == ["owner", *["warm"] * count], "the servers did not become warm")

    def hand_over(self, name):
        assert self.run("hand-over", "--to", name, "--format", "json").json()["new_owner"] == name
        self.wait_for_warm()

    def restart(self, name):
        server = self.cluster.servers[name]
        assert server.stop() == 0, server.log_tail()
        server.join()
        self.wait_for_warm()
