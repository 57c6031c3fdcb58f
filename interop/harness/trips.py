"""Counts the round trips in a row that a command takes, without a clock.

A relay holds every answer back until the command can do nothing more without one. It then hands over all answers
together, which is one round trip. TCP's handshake takes one too. The relay learns from Linux's `/proc` that all threads
of the command sleep, so a slow machine gets the same count.
"""

import collections
import concurrent.futures
import dataclasses
import pathlib
import select
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable, Sequence
from typing import Any

from harness.cli import Cli, Ran
from harness.patience import PATIENCE_SECONDS

HOST = "127.0.0.1"
CHUNK_BYTES = 1 << 20
LOOK_SECONDS = 0.002
METADATA, FIND_COORDINATOR = 3, 10
API_NAMES = {
    0: "Produce", 1: "Fetch", 2: "ListOffsets", 3: "Metadata", 8: "OffsetCommit", 9: "OffsetFetch", 10: "FindCoordinator",
    15: "DescribeGroups", 16: "ListGroups", 18: "ApiVersions", 22: "InitProducerId", 23: "OffsetForLeaderEpoch",
    32: "DescribeConfigs", 42: "DeleteGroups", 47: "OffsetDelete", 69: "ConsumerGroupDescribe", 77: "ShareGroupDescribe",
    89: "StreamsGroupDescribe", 32002: "ReadHistory", 32005: "DescribeHolds",
}  # fmt: skip


@dataclasses.dataclass
class Counted:
    """A command that has ended, and its traffic."""

    ran: Ran
    # For each round trip, the number of requests by API.
    waves: list[collections.Counter[str]]
    # The bytes of the answers, by API.
    downloaded: collections.Counter[str]

    @property
    def trips(self) -> int:
        return len(self.waves)

    def __repr__(self) -> str:
        lines = [", ".join(f"{count} {api}" for api, count in wave.items()) for wave in self.waves]
        return "\n".join(f"{number:3} {line}" for number, line in enumerate(lines, start=1))


def take_frames(received: bytearray) -> list[bytes]:
    """Removes the complete frames from these bytes, and returns them."""
    frames = []
    while len(received) >= 4 and len(received) >= (size := 4 + int.from_bytes(received[:4])):
        frames.append(bytes(received[:size]))
        del received[:size]
    return frames


class Relayed:
    """One connection of the command."""

    def __init__(self, client: socket.socket, broker_port: int) -> None:
        self.client = client
        self.broker = socket.create_connection((HOST, broker_port))
        for end in (self.client, self.broker):
            end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            end.setblocking(False)
        self.has_shaken_hands = False
        self.received = {self.client: bytearray(), self.broker: bytearray()}
        self.unsent = {self.client: bytearray(), self.broker: bytearray()}
        self.unanswered_apis: collections.deque[int] = collections.deque()
        self.held = bytearray()

    def close(self) -> None:
        self.client.close()
        self.broker.close()


def sleeping_threads(pid: int) -> list[str] | None:
    """How often each thread has been switched, or None if one of them works."""
    switches = []
    try:
        for thread in sorted(pathlib.Path(f"/proc/{pid}/task").iterdir()):
            status = (thread / "status").read_text()
            if "State:\tS" not in status:
                return None
            switches.append(thread.name + status[status.index("voluntary_ctxt_switches") :])
    except FileNotFoundError, ProcessLookupError:
        # A thread has just ended.
        return None
    return switches


class Distance:
    """Stands between commands and the brokers on these ports, which need no setting for that."""

    def __init__(self, broker_ports: Sequence[int]) -> None:
        self.broker_ports = {socket.create_server((HOST, 0)): port for port in broker_ports}
        self.bootstrap = f"{HOST}:{next(iter(self.broker_ports)).getsockname()[1]}"
        self.connections: list[Relayed] = []
        self.wave: collections.Counter[str] = collections.Counter()
        self.downloaded: collections.Counter[str] = collections.Counter()

    def close(self) -> None:
        self.disconnect()
        for listener in self.broker_ports:
            listener.close()

    def run(self, cli: Cli, *arguments: str, stdin: bytes = b"") -> Counted:
        """Runs a command to its end. Its streams are files, so that it waits only for the brokers."""
        environment = cli.environment | {"MILEPOST_BOOTSTRAP": self.bootstrap}
        with tempfile.TemporaryFile() as source, tempfile.TemporaryFile("w+") as out, tempfile.TemporaryFile("w+") as err:
            source.write(stdin)
            source.seek(0)
            with subprocess.Popen([cli.binary, *arguments], env=environment, stdin=source, stdout=out, stderr=err) as process:
                try:
                    waves = self.relay(process, lambda: process.poll() is not None)
                finally:
                    process.kill()
            self.disconnect()
            out.seek(0)
            err.seek(0)
            return Counted(Ran(process.returncode, out.read(), err.read()), waves, self.downloaded)

    def during[T](self, process: subprocess.Popen[Any], request: Callable[[], T]) -> tuple[T, list[collections.Counter[str]]]:
        """Makes a request to a running program that connects to `bootstrap`, and relays until that program is idle again."""
        with concurrent.futures.ThreadPoolExecutor(1) as executor:
            answer = executor.submit(request)
            waves = self.relay(process, lambda: answer.done() and not self.wave and self.is_waiting(process.pid))
            return answer.result(), waves

    def disconnect(self) -> None:
        while self.connections:
            self.connections.pop().close()

    def relay(self, process: subprocess.Popen[Any], has_ended: Callable[[], bool]) -> list[collections.Counter[str]]:
        self.wave = collections.Counter()
        self.downloaded = collections.Counter()
        waves: list[collections.Counter[str]] = []
        deadline = time.monotonic() + PATIENCE_SECONDS
        while not has_ended():
            assert time.monotonic() < deadline, f"{process.args!r} has not ended after {len(waves)} round trips"
            if self.move_bytes(LOOK_SECONDS) or not self.wave or not self.is_waiting(process.pid):
                continue
            for connection in self.connections:
                connection.has_shaken_hands = True
                connection.unsent[connection.client] += connection.held
                connection.held.clear()
            waves.append(self.wave)
            self.wave = collections.Counter()
        return waves

    def is_waiting(self, pid: int) -> bool:
        """Whether the command waits, and the brokers have answered all that it has asked."""
        if any(connection.unanswered_apis for connection in self.connections):
            return False
        # One thread may wake another while the threads are being looked at, which a second look shows.
        threads = sleeping_threads(pid)
        return threads is not None and not self.move_bytes(0) and threads == sleeping_threads(pid)

    def move_bytes(self, wait_seconds: float) -> bool:
        """Returns whether a socket was ready."""
        owners = {end: connection for connection in self.connections if connection.has_shaken_hands for end in connection.unsent}
        unsent = [end for end, connection in owners.items() if connection.unsent[end]]
        readable, writable, _ = select.select([*self.broker_ports, *owners], unsent, [], wait_seconds)
        for end in [*writable, *readable]:
            if end in self.broker_ports:
                self.connections.append(Relayed(end.accept()[0], self.broker_ports[end]))
                self.wave["connect"] += 1
            elif owners[end] in self.connections and not self.serve(owners[end], end):
                self.connections.remove(owners[end])
                owners[end].close()
        return bool(readable or writable)

    def serve(self, connection: Relayed, end: socket.socket) -> bool:
        """Writes to and reads from one end of a connection. Returns whether it is still open."""
        try:
            if unsent := connection.unsent[end]:
                del unsent[: end.send(unsent[:CHUNK_BYTES])]
        except BlockingIOError:
            pass
        except ConnectionError:
            return False
        try:
            data = end.recv(CHUNK_BYTES)
        except BlockingIOError:
            return True
        except ConnectionError:
            return False

        connection.received[end] += data
        for frame in take_frames(connection.received[end]):
            if end is connection.client:
                self.pass_request(connection, frame)
            else:
                self.hold_answer(connection, frame)
        return bool(data)

    def pass_request(self, connection: Relayed, frame: bytes) -> None:
        api = int.from_bytes(frame[4:6])
        connection.unanswered_apis.append(api)
        connection.unsent[connection.broker] += frame
        self.wave[API_NAMES.get(api, str(api))] += 1

    def hold_answer(self, connection: Relayed, frame: bytes) -> None:
        api = connection.unanswered_apis.popleft()
        if api in (METADATA, FIND_COORDINATOR):
            # In every version, the port of a broker follows its host.
            for listener, port in self.broker_ports.items():
                frame = frame.replace(HOST.encode() + port.to_bytes(4), HOST.encode() + listener.getsockname()[1].to_bytes(4))
        connection.held += frame
        self.downloaded[API_NAMES.get(api, str(api))] += len(frame)
