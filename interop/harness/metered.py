"""A proxy that counts what a hosted service would bill. It hides milepost's own requests."""

import collections
import socket
import socketserver
import threading
from collections.abc import Callable
from typing import Any

from harness import wire
from harness.redpanda import forward

FETCH, LIST_OFFSETS, LIST_GROUPS, API_VERSIONS = 1, 2, 16, 18
OWN_APIS_FROM = 32000
# The proxy decodes only these versions.
VERSIONS = {FETCH: 4, LIST_OFFSETS: 3}


class Metered(socketserver.ThreadingTCPServer):
    """`new_server` is the fixture. Requests to `real` are not counted."""

    daemon_threads = True

    def __init__(self, new_server: Callable[..., Any], settings: dict[str, str]) -> None:
        super().__init__(("127.0.0.1", 0), Forwarding)
        self.bootstrap = f"127.0.0.1:{self.server_address[1]}"
        self.counting = threading.Lock()
        self.bytes = 0
        self.listings = 0
        # By topic: the partitions for which a Fetch or a search by time has had to read records.
        self.reads: collections.Counter[str] = collections.Counter()
        # By topic, partition and offset: how often a batch was fetched.
        self.fetched: collections.Counter[tuple[str, int, int]] = collections.Counter()
        # By topic: the offset from which no Fetch returns anything.
        self.hidden_from: dict[str, int] = {}
        own = {"advertised.listeners": f"PLAINTEXT://{self.bootstrap}", "milepost.history.enable": "false"}
        self.real = new_server(settings=own | settings).start()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def server_close(self) -> None:
        self.shutdown()
        super().server_close()
        self.real.end()

    def answer(self, api: int, frame: bytes) -> bytes:
        with self.counting:
            self.bytes += 4 + len(frame)
            if api == API_VERSIONS:
                return limited_versions(wire.Reader(frame))
            if api == FETCH:
                return self.pass_fetch(wire.Reader(frame))
            if api == LIST_OFFSETS:
                self.count_searches(wire.Reader(frame[8:]))
            if api == LIST_GROUPS:
                self.listings += 1
            return frame

    def count_searches(self, reader: Any) -> None:
        for _ in range(reader.i32()):
            topic = reader.text()
            results = reader.array(lambda: (reader.take(6), reader.i64(), reader.i64()))
            self.reads[topic] += sum(timestamp >= 0 for _, timestamp, _ in results)

    def pass_fetch(self, reader: Any) -> bytes:
        def partition(name: str) -> bytes:
            index = reader.i32()
            head = wire.i32(index) + reader.take(18) + wire.array(reader.array(lambda: reader.take(16)))
            found = split_batches(reader.blob() or b"")
            if found:
                self.reads[name] += 1
            self.fetched.update((name, index, offset) for offset in found)
            shown = [whole for offset, whole in found.items() if name not in self.hidden_from or offset < self.hidden_from[name]]
            return bytes(head + wire.blob(b"".join(shown)))

        def topic() -> bytes:
            name = reader.text()
            return bytes(wire.text(name) + wire.array(reader.array(lambda: partition(name))))

        return bytes(reader.take(8) + wire.array(reader.array(topic)))


def split_batches(data: bytes) -> dict[int, bytes]:
    """The whole batches, by their first offsets."""
    found = {}
    while (size := 12 + int.from_bytes(data[8:12], "big")) <= len(data):
        found[int.from_bytes(data[:8], "big")] = data[:size]
        data = data[size:]
    return found


def limited_versions(reader: Any) -> bytes:
    head = reader.take(6)
    apis = reader.array(lambda: (reader.i16(), reader.i16(), reader.i16()))
    shown = [wire.i16(api) + wire.i16(low) + wire.i16(VERSIONS.get(api, high)) for api, low, high in apis if api < OWN_APIS_FROM]
    return bytes(head + wire.array(shown))


class Forwarding(socketserver.BaseRequestHandler):
    server: Metered

    def handle(self) -> None:
        apis: collections.deque[int] = collections.deque()

        def request(frame: bytes) -> bytes:
            apis.append(int.from_bytes(frame[:2], "big"))
            with self.server.counting:
                self.server.bytes += 4 + len(frame)
            return frame

        def answer(frame: bytes) -> bytes:
            return self.server.answer(apis.popleft(), frame)

        with socket.create_connection(("127.0.0.1", self.server.real.port)) as upstream:
            threading.Thread(target=forward, args=(upstream, self.request, answer), daemon=True).start()
            forward(self.request, upstream, request)
