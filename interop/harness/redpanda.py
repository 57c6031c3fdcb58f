"""A small imitation of Redpanda, written from its source code: a proxy before our server. No real Redpanda is run.

It has Redpanda's cluster id, lacks milepost's own requests and Kafka's setting for the retention of offsets, and shows a
`__consumer_offsets` with Redpanda's placement of groups and its records of members.
"""

import collections
import contextlib
import re
import socket
import socketserver
import struct
import threading
from collections.abc import Callable
from typing import Any

from harness import batches, wire

PARTITIONS = 16
REAL_TOPIC, COPY_TOPIC = "__consumer_offsets", "redpanda-s-offsets"
SHOWN_ID = b"redpanda.0b5c1f0e-7d2a"
API_VERSIONS, DESCRIBE_CONFIGS = 18, 32
GROUP_RECORD = b"\x00\x02"
WORD = (1 << 64) - 1
PRIMES = (0x9E3779B185EBCA87, 0xC2B2AE3D27D4EB4F, 0x165667B19E3779F9, 0x85EBCA77C2B2AE63, 0x27D4EB2F165667C5)


def rotated(word: int, bits: int) -> int:
    word &= WORD
    return (word << bits | word >> (64 - bits)) & WORD


def xxh64(name: bytes) -> int:
    """For fewer than 32 bytes, with the seed 0."""
    assert len(name) < 32
    first, second, third, fourth, fifth = PRIMES
    state = fifth + len(name)
    while len(name) >= 8:
        lane = rotated(int.from_bytes(name[:8], "little") * second, 31) * first
        state, name = rotated(state ^ lane, 27) * first + fourth, name[8:]
    if len(name) >= 4:
        state, name = rotated(state ^ int.from_bytes(name[:4], "little") * first, 23) * second + third, name[4:]
    for byte in name:
        state = rotated(state ^ byte * fifth, 11) * first
    state &= WORD
    state = (state ^ state >> 33) * second & WORD
    state = (state ^ state >> 29) * third & WORD
    return state ^ state >> 32


def partition_of(group: bytes) -> int:
    key, bucket, following = xxh64(group), 0, 0
    while following < PARTITIONS:
        bucket = following
        key = (key * 2862933555777941757 + 1) & WORD
        following = int((bucket + 1) * (2**31 / ((key >> 33) + 1)))
    return bucket


def with_versions_of_members(value: bytes) -> bytes:
    """The value of a group's record in version 3, with that version before each member too."""
    reader = wire.Reader(value)
    assert reader.i16() == 3
    head = wire.i16(3) + wire.text(reader.text()) + reader.take(4) + wire.text(reader.text()) + wire.text(reader.text()) + reader.take(8)

    def member() -> bytes:
        names = b"".join(wire.text(reader.text()) for _ in range(4))
        return bytes(wire.i16(3) + names + reader.take(8) + wire.blob(reader.blob()) + wire.blob(reader.blob()))

    return bytes(head + wire.array(reader.array(member)))


def cluster_id(connection: Any) -> bytes:
    reader = connection.ask(wire.METADATA, 2, wire.array([]))
    reader.array(lambda: (reader.i32(), reader.text(), reader.i32(), reader.text()))
    found = bytes(reader.text().encode())
    assert len(found) == len(SHOWN_ID)
    return found


class Imitation(socketserver.ThreadingTCPServer):
    """`new_server` is the fixture. The log lacks the groups in `hidden`."""

    daemon_threads = True

    def __init__(self, new_server: Callable[..., Any]) -> None:
        super().__init__(("127.0.0.1", 0), Forwarding)
        self.bootstrap = f"127.0.0.1:{self.server_address[1]}"
        self.hidden: set[bytes] = set()
        self.copied_until = 0
        self.copying = threading.Lock()
        settings = {
            "advertised.listeners": f"PLAINTEXT://{self.bootstrap}",
            "milepost.history.enable": "false",
            "offsets.topic.num.partitions": "1",
            "group.initial.rebalance.delay.ms": "0",
        }
        self.real = new_server(settings=settings).start()
        with self.connect() as connection:
            wire.create_topic(connection, COPY_TOPIC, PARTITIONS)
            wire.find_coordinator(connection, "any")
            self.real_id = cluster_id(connection)
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def connect(self) -> Any:
        return self.real.connect()

    def server_close(self) -> None:
        self.shutdown()
        super().server_close()
        self.real.end()

    def copy_log(self) -> None:
        with self.copying, self.connect() as connection:
            for base_offset, _, count, whole in batches.headers(wire.fetch(connection, REAL_TOPIC, 0, self.copied_until, 0)[2]):
                self.copied_until = base_offset + count
                [time_ms] = struct.unpack(">q", whole[35:43])
                for partition, records in self.by_partition(whole).items():
                    batch = batches.batch([value for _, value in records], keys=[key for key, _ in records], timestamp=time_ms)
                    assert wire.produce(connection, COPY_TOPIC, partition, batch)[0] == wire.NO_ERROR

    def by_partition(self, batch: bytes) -> dict[int, list[tuple[bytes, bytes | None]]]:
        found = collections.defaultdict(list)
        for _, key, value in batches.records(batch):
            group = wire.Reader(key[2:]).text().encode()
            if group not in self.hidden:
                is_group = key.startswith(GROUP_RECORD) and value is not None
                found[partition_of(group)].append((key, with_versions_of_members(value) if is_group else value))
        return found

    def request(self, frame: bytes) -> bytes:
        if REAL_TOPIC.encode() in frame:
            self.copy_log()
        return frame.replace(REAL_TOPIC.encode(), COPY_TOPIC.encode())

    def answer(self, api: int, frame: bytes) -> bytes:
        if api == API_VERSIONS:
            # The keys from 32000 on become keys that nobody knows.
            return frame[:4] + re.sub(rb"\x7d([\x00-\x0f])", b"\x7e\\1", frame[4:])
        if api == DESCRIBE_CONFIGS:
            frame = frame.replace(b"milepost.", b"redpanda_").replace(b"offsets.retention.minutes", b"group_offset_retention_se")
        return frame.replace(COPY_TOPIC.encode(), REAL_TOPIC.encode()).replace(self.real_id, SHOWN_ID)


def forward(source: socket.socket, sink: socket.socket, change: Callable[[bytes], bytes]) -> None:
    """Passes frames on until either side closes."""
    with contextlib.suppress(OSError), source.makefile("rb") as frames:
        while length := frames.read(4):
            sink.sendall(wire.blob(change(frames.read(int.from_bytes(length, "big")))))
    with contextlib.suppress(OSError):
        sink.shutdown(socket.SHUT_RDWR)


class Forwarding(socketserver.BaseRequestHandler):
    server: Imitation

    def handle(self) -> None:
        apis: collections.deque[int] = collections.deque()

        def request(frame: bytes) -> bytes:
            apis.append(int.from_bytes(frame[:2], "big"))
            return self.server.request(frame)

        def answer(frame: bytes) -> bytes:
            return self.server.answer(apis.popleft(), frame)

        with socket.create_connection(("127.0.0.1", self.server.real.port)) as upstream:
            threading.Thread(target=forward, args=(upstream, self.request, answer), daemon=True).start()
            forward(self.request, upstream, request)
