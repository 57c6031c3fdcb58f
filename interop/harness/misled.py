"""Makes any client commit for a partition that another member owns.

The leader of the group is written by hand, and owns the partition `FOREIGN`. A proxy changes the assignment of the client on its way, so
that the client reads that partition too.
"""

import contextlib
import re
import socket
import struct
import threading
import time
from dataclasses import dataclass, field

from harness import batches, wire
from harness.member import Member, Refused
from harness.patience import sleep_at_least, wait_until
from harness.proxy import Proxy
from harness.wire import array, blob, i16, i32, text

# The partition that the client owns, the one in its recorded assignment only, and the one that the leader owns.
OWN, DECOY, FOREIGN = 0, 6, 7
PARTITIONS = 8
# The assignors that the clients offer by default.
ASSIGNORS = ("range", "roundrobin", "RoundRobinAssigner", "cooperative-sticky", "sticky")
SESSION_MS = 60_000


class MisleadingProxy(Proxy):
    """Names `FOREIGN` instead of `DECOY` in assignments, until the client has committed for it.

    `code` replaces the answer to such commits.
    """

    def __init__(self, port: int) -> None:
        self.code: int | None = None
        # What the server has answered to commits for `FOREIGN`.
        self.answers: list[int] = []
        self.apis: dict[tuple[socket.socket, bytes], int] = {}
        super().__init__(lambda: ("127.0.0.1", port))

    def _forward(self, source: socket.socket, sink: socket.socket, record: bytearray | None) -> None:
        with contextlib.suppress(OSError), source.makefile("rb") as frames:
            while len(length := frames.read(4)) == 4:
                frame = frames.read(struct.unpack(">i", length)[0])
                if record is None:
                    frame = self._changed(self.apis.pop((sink, frame[:4])), frame)
                else:
                    self.apis[source, frame[4:8]] = int.from_bytes(frame[:2])
                sink.sendall(length + frame)
        for end in (source, sink):
            with contextlib.suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)

    def _changed(self, api: int, frame: bytes) -> bytes:
        if api == wire.SYNC_GROUP and not self.answers:
            return frame.replace(array([i32(OWN), i32(DECOY)]), array([i32(OWN), i32(FOREIGN)]))
        # The search begins behind the correlation id, which may look like the partition.
        found = re.compile(i32(FOREIGN) + b"(..)", re.DOTALL).search(frame, 4)
        if api != wire.OFFSET_COMMIT or found is None:
            return frame
        self.answers.append(int.from_bytes(found[1]))
        return frame if self.code is None else frame[: found.start(1)] + i16(self.code) + frame[found.end(1) :]


class Leader:
    """The first member of a group, whose topic has the same name. It follows each rebalance on a thread of its own."""

    def __init__(self, port: int, name: str) -> None:
        self.connection = wire.Connection(f"127.0.0.1:{port}")
        self.name = name
        self.id = ""
        self.generation, self.members = -1, 0
        self.stopping = threading.Event()
        self._join()
        self.thread = threading.Thread(target=self._stay, daemon=True)
        self.thread.start()

    def __enter__(self) -> Leader:
        return self

    def __exit__(self, *_: object) -> None:
        self.stopping.set()

    def _partitions(self, *partitions: int) -> bytes:
        return i16(0) + array([text(self.name) + array([i32(one) for one in partitions])]) + blob(b"")

    def _join(self) -> None:
        subscription = i16(0) + array([text(self.name)]) + blob(b"")
        protocols = array([text(assignor) + blob(subscription) for assignor in ASSIGNORS])
        body = text(self.name) + i32(SESSION_MS) + i32(SESSION_MS) + text(self.id) + text("consumer") + protocols
        reader = self.connection.ask(wire.JOIN_GROUP, 1, body)
        error, generation, _, _, self.id = reader.i16(), reader.i32(), reader.text(), reader.text(), reader.text()
        assert error == wire.NO_ERROR, f"JoinGroup answered {error}"
        members = reader.array(lambda: (reader.text(), reader.blob())[0])
        shares = [(one, (FOREIGN,) if one == self.id else (OWN, DECOY)) for one in members]
        assignments = array([text(one) + blob(self._partitions(*share)) for one, share in shares])
        self.connection.ask(wire.SYNC_GROUP, 0, text(self.name) + i32(generation) + text(self.id) + assignments)
        self.generation, self.members = generation, len(members)

    def _stay(self) -> None:
        with self.connection:
            while sleep_at_least(0.05, "this is the heartbeat interval", unless=self.stopping):
                if wire.heartbeat(self.connection, self.name, self.id, self.generation) != wire.NO_ERROR:
                    self._join()


@dataclass
class Reaction:
    """What a client did after its commit was refused."""

    # The names of the errors that its commits and its polls reported.
    commit_errors: set[str] = field(default_factory=set)
    poll_errors: set[str] = field(default_factory=set)
    rebalances: int = 0
    # Whether it went on to read and commit its own partition.
    goes_on: bool = False


def react(member: Member, connection: wire.Connection, proxy: MisleadingProxy, leader: Leader, commits: bool, seconds: float) -> Reaction:
    """Lets a subscribed member commit for `FOREIGN`, and then gives it `seconds` to commit a record of its own partition.

    `commits`: the member does not commit automatically.
    """
    name, reaction = leader.name, Reaction()

    def step() -> bool:
        """Polls, and commits what it got."""
        try:
            has_records = bool(member.poll(1, seconds=0.3))
        except Refused as error:
            reaction.poll_errors.add(error.name)
            return False
        try:
            if commits and has_records:
                member.commit()
        except Refused as error:
            reaction.commit_errors.add(error.name)
        return has_records

    wait_until(lambda: step() or leader.members == 2, "the client does not join")
    before = leader.generation
    wire.produce(connection, name, FOREIGN, batches.batch([b"foreign"]))
    wait_until(lambda: (step(), proxy.answers)[1], "the client does not commit for the partition of the leader")
    wire.produce(connection, name, OWN, batches.batch([b"own"]))
    deadline = time.monotonic() + seconds
    while not reaction.goes_on and time.monotonic() < deadline:
        step()
        reaction.goes_on = wire.committed(connection, name, name, OWN) == 1
    reaction.rebalances = leader.generation - before
    return reaction
