"""The server or the cluster of a trial, and its figures. Needs Linux."""

import os
import pathlib
import re
import statistics
import subprocess
import tempfile
import threading
import time
import urllib.request

from faults.load import Client
from harness import wire
from harness.cluster import CREDENTIALS, Store
from harness.database import Database
from harness.failovers import query
from harness.patience import sleep_at_least
from harness.server import Milepost, free_port

MB = 1e6
COMMIT_PAUSE_SECONDS = 0.02


def scrape(server: Milepost) -> dict[str, float]:
    """The metrics of a server, by their names with labels."""
    address = server.ready_line.split("metrics=")[1].split()[0]
    with urllib.request.urlopen(f"http://{address}/metrics", timeout=60) as page:
        lines = [line.rsplit(" ", 1) for line in page.read().decode().splitlines() if line and not line.startswith("#")]
    return {name: float(value) for name, value in lines}


class Subject:
    """A single server, or with `nodes` a cluster on PostgreSQL or on `s3_program`. Every user must be able to enter `folder`."""

    def __init__(self, binary: str, folder: pathlib.Path, settings: dict[str, int], nodes: int = 0, s3_program: str | None = None) -> None:
        self.database = Database(str(folder)).start() if nodes and not s3_program else None
        self.address = f"postgres://milepost@127.0.0.1:{self.database.port}/postgres" if self.database else ""
        self.s3 = Store(s3_program, str(folder)).start() if s3_program else None
        wrapper = []
        if self.s3:
            self.address = "s3://bucket/trial"
            wrapper = ["env", *map("=".join, CREDENTIALS.items()), f"AWS_ENDPOINT_URL=http://127.0.0.1:{self.s3.port}"]
        self.servers = []
        for number in range(nodes or 1):
            flags = ["--metrics", "127.0.0.1:0", *(["--store", self.address, "--node", f"node-{number}"] if nodes else [])]
            self.servers.append(Milepost([binary, "serve"], str(folder / f"server-{number}"), settings, flags, wrapper))
            self.servers[-1].port = free_port()
        self.bootstrap = ",".join(server.bootstrap for server in self.servers)

    def __enter__(self) -> Subject:
        return self

    def __exit__(self, *_: object) -> None:
        for server in self.servers:
            server.end()
        if self.database:
            self.database.end()
        if self.s3:
            self.s3.end()

    def client(self) -> Client:
        return Client(self.servers)

    def start(self) -> float:
        """Starts the servers. Returns the seconds until the first one has accepted a commit."""
        seconds = seconds_to_start(self.servers[0])
        for server in self.servers[1:]:
            server.join()
        return seconds

    def restart_cold(self) -> float:
        """Kills all servers, so that no copy helps the next start."""
        for server in reversed(self.servers):
            server.kill()
        return self.start()

    def start_copy(self) -> float:
        """The seconds until a single server on a backup has accepted a commit. The subject itself keeps running."""
        first = self.servers[0]
        with tempfile.TemporaryDirectory(dir=first.folder) as folder:
            copy = Milepost(first.launch, folder, first.settings)
            source = ["--store", self.address] if self.database else ["--data-dir", first.data]
            subprocess.run([first.launch[0], "backup", *source, copy.data], check=True, stdout=subprocess.DEVNULL)
            try:
                return seconds_to_start(copy)
            finally:
                copy.end()

    def owner(self) -> Milepost:
        def epoch(server: Milepost) -> int:
            return max(map(int, re.findall(r"took the journal over, with epoch (\d+)", server.whole_log())), default=0)

        return max(self.servers, key=epoch)

    def store_size(self) -> tuple[int, int]:
        """The number of objects, and their bytes."""
        if self.database is None:
            return 0, 0
        count, size = query(self.database, "select count(*), sum(octet_length(content)) from milepost_objects").split("|")
        return int(count), int(size)


def seconds_to_start(server: Milepost) -> float:
    began = time.monotonic()
    client = Client([server.join()])
    commit(client, "starts", 0)
    client.close()
    return time.monotonic() - began


def process_figure(server: Milepost, file: str, name: str) -> int:
    text = pathlib.Path(f"/proc/{server.process.pid}/{file}").read_text()
    return int(text.split(f"\n{name}:")[1].split()[0])


def memory_mb(server: Milepost, name: str = "VmRSS") -> float:
    return process_figure(server, "status", name) * 1024 / MB


def node_seconds(server: Milepost) -> float:
    """The processor time of the first thread, which runs the node."""
    pid = server.process.pid
    return int(pathlib.Path(f"/proc/{pid}/task/{pid}/schedstat").read_text().split()[0]) / 1e9


def folder_size(folder: str) -> tuple[int, int]:
    """The number of files, and the bytes that they take on the disk."""
    count = size = 0
    for parent, _, names in os.walk(folder):
        for name in names:
            try:
                size += os.stat(os.path.join(parent, name)).st_blocks * 512
            except FileNotFoundError:
                # The server has removed it meanwhile.
                continue
            count += 1
    return count, size


def commit(client: Client, group: str, offset: int) -> None:
    """Commits an offset of the topic `positions`, which it creates if necessary."""

    def ask(line: wire.Connection) -> int:
        error = wire.commit(line, group, {("positions", 0): (offset, "")})["positions", 0]
        if error == wire.UNKNOWN_TOPIC_OR_PARTITION:
            wire.ask_for_topic(line, "positions")
            return wire.REQUEST_TIMED_OUT
        return error

    client.insist(ask)


class Commits:
    """Commits one offset after the other during a `with` block, and measures each."""

    def __init__(self, subject: Subject, pause_seconds: float = COMMIT_PAUSE_SECONDS) -> None:
        self.client = subject.client()
        self.pause_seconds = pause_seconds
        self.latencies_ms: list[float] = []
        self.is_over = threading.Event()
        self.thread = threading.Thread(target=self.run)

    def __enter__(self) -> Commits:
        # The search for a running server is not measured.
        commit(self.client, "measured", 0)
        self.thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        assert self.thread.is_alive(), "the commits have failed"
        self.is_over.set()
        self.thread.join()
        self.client.close()

    def run(self) -> None:
        while sleep_at_least(self.pause_seconds, "the measured commits must be no load", unless=self.is_over):
            began = time.monotonic()
            commit(self.client, "measured", len(self.latencies_ms))
            self.latencies_ms.append((time.monotonic() - began) * 1000)

    def figures(self) -> dict[str, float]:
        percentiles = statistics.quantiles(self.latencies_ms, n=100, method="inclusive")
        return {"commit_p50_ms": percentiles[49], "commit_p99_ms": percentiles[98], "commit_max_ms": max(self.latencies_ms)}


def show(figures: dict[str, float]) -> None:
    print(*(f"{name}={round(value, 2)}" for name, value in figures.items()), flush=True)
