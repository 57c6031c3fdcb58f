"""A real store on a disk that can fill up, behind a proxy that can turn its successes into errors."""

import contextlib
import os
import pathlib
import shutil
import signal
import socket
import struct
import subprocess
import threading

from faults.network import ADDRESSES
from harness.cluster import CREDENTIALS, Store
from harness.database import Database, programs
from harness.patience import wait_until

PORT = 7000
HOST = f"{ADDRESSES['store']}:{PORT}"
DISK_BYTES = 2 << 30
CHUNK_BYTES = 1 << 16


class FaultyStore:
    """Subclasses have `address` and `environment` for servers, `error` for an answer, `create`, `has_written`, `keys` and `rename`."""

    def __init__(self, program, folder):
        self.disk = os.path.join(folder, "store")
        self.earlier = os.path.join(folder, "earlier")
        os.mkdir(self.disk)
        subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={DISK_BYTES}", "store", self.disk], check=True)
        self.server = self.create(program, folder).start()
        self.denies_writes = False
        self.denied = 0
        self.listener = socket.create_server((ADDRESSES["store"], PORT))
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            threading.Thread(target=self.serve, args=(self.listener.accept()[0],), daemon=True).start()

    def serve(self, client):
        methods = []

        def request(data):
            methods.append(data[:4])
            return data

        def answer(data):
            has_written = self.has_written(methods, data)
            methods.clear()
            if self.denies_writes and has_written:
                self.denied += 1
                client.sendall(self.error)
                return None
            return data

        # While the store is down, its clients find their connections closed.
        with client, contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", self.server.port)) as server:
            requests = threading.Thread(target=forward, args=(client, server, request), daemon=True)
            requests.start()
            forward(server, client, answer)
            requests.join()

    @contextlib.contextmanager
    def hanging(self):
        stopped = freeze(self.server.process.pid)
        yield
        for process in reversed(stopped):
            os.kill(process, signal.SIGCONT)

    @contextlib.contextmanager
    def full(self):
        def resize(size):
            return subprocess.run(["mount", "-o", f"remount,size={size}", self.disk], capture_output=True).returncode == 0

        with self.hanging():
            # A write may still be on its way.
            assert any(resize(shutil.disk_usage(self.disk).used) for _ in range(100)), "the disk does not shrink"
        yield
        assert resize(DISK_BYTES), "the disk does not grow"
        self.recover()

    @contextlib.contextmanager
    def down(self):
        self.server.end()
        yield
        self.server.start()

    @contextlib.contextmanager
    def denying_writes(self):
        self.denies_writes = True
        yield
        self.denies_writes = False

    def snapshot(self):
        """The files as a crash at this moment would leave them."""
        with self.hanging():
            shutil.rmtree(self.earlier, ignore_errors=True)
            subprocess.run(["cp", "-a", self.disk, self.earlier], check=True)

    def go_back(self):
        with self.down():
            # The processes of a database may still write while they end.
            wait_until(lambda: subprocess.run(["find", self.disk, "-mindepth", "1", "-delete"]).returncode == 0, "the disk stays in use")
            subprocess.run(["cp", "-a", f"{self.earlier}/.", self.disk], check=True)
        shutil.rmtree(self.earlier)

    def recover(self):
        """What an operator does after the disk was full."""


class Objects(FaultyStore):
    address = "s3://bucket/faults"
    environment = {**CREDENTIALS, "AWS_ENDPOINT_URL": f"http://{HOST}"}
    error = b"HTTP/1.1 500 Internal Server Error\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
    create = Store

    @staticmethod
    def has_written(methods, answer):
        return b"PUT " in methods and answer.startswith(b"HTTP/1.1 200")

    def keys(self):
        root = pathlib.Path(self.disk, "bucket/faults")
        return sorted(str(path.relative_to(root)) for path in root.rglob("*") if path.is_file())

    def rename(self, key, new):
        os.renames(*(os.path.join(self.disk, "bucket/faults", name) for name in (key, new)))


class Rows(FaultyStore):
    address = f"postgres://milepost@{HOST}/postgres"
    environment = {"PGSSLMODE": "disable"}
    FIELDS = b"SFATAL\0CXX000\0Minternal error\0\0"
    error = b"E" + struct.pack(">i", 4 + len(FIELDS)) + FIELDS

    @staticmethod
    def create(_program, folder):
        return Database(folder)

    @staticmethod
    def has_written(_methods, answer):
        return b"INSERT 0 1\0" in answer

    def sql(self, statement):
        psql = [os.path.join(programs(), "psql"), "-h", "127.0.0.1", "-p", str(self.server.port), "-U", "milepost", "postgres"]
        return subprocess.run([*psql, "-Atc", statement], check=True, capture_output=True, text=True).stdout.split()

    def keys(self):
        return self.sql("select key from milepost_objects order by key")

    def rename(self, key, new):
        self.sql(f"update milepost_objects set key = '{new}' where key = '{key}'")

    def recover(self):
        # PostgreSQL ends if its log has no space, perhaps only in a moment.
        self.server.end()
        self.server.start()


STORES = {"s3": Objects, "postgres": Rows}


def forward(source, sink, through):
    """Copies until one side closes, or `through` returns nothing."""
    with contextlib.suppress(OSError):
        sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while data := through(source.recv(CHUNK_BYTES)):
            sink.sendall(data)
    for end in (source, sink):
        with contextlib.suppress(OSError):
            end.shutdown(socket.SHUT_RDWR)


def freeze(parent):
    """Stops a child of this process, and its children. Returns their ids."""
    os.kill(parent, signal.SIGSTOP)
    os.waitid(os.P_PID, parent, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
    stopped = [parent]
    for status in pathlib.Path("/proc").glob("[0-9]*/status"):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            if f"\nPPid:\t{parent}\n" in status.read_text():
                os.kill(int(status.parent.name), signal.SIGSTOP)
                stopped.append(int(status.parent.name))
    return stopped
