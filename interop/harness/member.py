"""Starts client programs and sends them verbs.

Each member is a real consumer, producer and admin client in a process of its own, so a story can freeze, kill and restart it.
`programs.py` lists the programs, `verbs.py` the verbs.
"""

import os
import queue
import signal
import subprocess
import sys
import tempfile
import threading
import time
from urllib.parse import quote, unquote

from harness import patience
from harness.patience import PATIENCE_SECONDS
from harness.programs import PROGRAMS
from harness.verbs import VERBS

HERE = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
# The client has the same limit and reports by itself what it waited for.
ANSWER_SECONDS = 2 * PATIENCE_SECONDS

# Rebalances proceed with the heartbeats, so frequent ones make a story quick. The session is short, so that the group soon
# notices a killed member, but long enough for a member on a busy machine.
QUICK_GROUP = {"session_timeout_ms": 10_000, "heartbeat_interval_ms": 200}

# A session that outlasts every wait of a story, so that nothing happens because of its end.
OUTLASTS_THE_STORY_MS = 240_000
assert OUTLASTS_THE_STORY_MS > PATIENCE_SECONDS * 1000


class Refused(Exception):
    """The client reported an error: its own name for it, and Kafka's code if the client knows one."""

    def __init__(self, name, code, message):
        super().__init__(f"{name} ({code}): {message}")
        self.name = name
        self.code = code


class Member:
    """One client process."""

    def __init__(self, command, log_path):
        self.log_path = log_path
        with open(log_path, "wb") as log:
            self.process = subprocess.Popen(
                command,
                env=patience.environment(),
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                text=True,
                bufsize=1,
            )
        self.lines = queue.Queue()
        threading.Thread(target=self._read, daemon=True).start()

    def _read(self):
        for line in self.process.stdout:
            self.lines.put(line.rstrip("\n"))
        self.lines.put(None)

    # Separate calls for the request and its answer let a story keep two members busy at once.

    def tell(self, verb, **arguments):
        assert VERBS[verb].accepts(arguments), f"verbs.py allows other arguments of {verb} than {sorted(arguments)}"
        words = [verb] + [f"{key}={quote(str(value), safe='')}" for key, value in arguments.items()]
        self.process.stdin.write(" ".join(words) + "\n")
        self.process.stdin.flush()

    def answer(self, seconds=ANSWER_SECONDS):
        try:
            line = self.lines.get(timeout=seconds)
        except queue.Empty:
            raise AssertionError(f"a client did not answer within {seconds} s\n{self.log_tail()}") from None
        assert line is not None, f"a client ended instead of answering\n{self.log_tail()}"
        kind, *words = line.split(" ")
        values = {key: unquote(value) for key, value in (word.split("=", 1) for word in words)}
        if kind == "error":
            raise Refused(values["name"], int(values["code"]) if values["code"] else None, values["text"])
        assert kind == "ok", f"unexpected answer of a client: {line!r}"
        return values

    def ask(self, verb, **arguments):
        self.tell(verb, **arguments)
        return self.answer()

    def log_tail(self):
        with open(self.log_path, errors="replace") as log:
            return log.read()[-4000:]

    # --- Verbs of a consumer ---

    def subscribe(self, topic):
        self.ask("subscribe", topic=topic)

    def subscribe_pattern(self, pattern):
        """Subscribes to all topics that match; the server evaluates the pattern."""
        self.ask("subscribe-pattern", pattern=pattern)

    def poll(self, records, seconds=PATIENCE_SECONDS):
        """Polls until this many records have arrived or the time is up: [(partition, offset, value)]."""
        return self._records(self.ask("poll", records=records, seconds=seconds))

    @staticmethod
    def _records(answer):
        entries = [entry.split(":") for entry in answer["records"].split(",") if entry]
        return [(int(partition), int(offset), value) for partition, offset, value in entries]

    def commit(self, mode="sync", metadata="", epoch=None):
        """Commits the positions of the assigned partitions, with a leader epoch if one is given."""
        with_epoch = {} if epoch is None else {"epoch": epoch}
        self.ask("commit", mode=mode, metadata=metadata, **with_epoch)

    def rebalances(self):
        """The partitions revoked since the last call, sorted."""
        return [int(number) for number in self.ask("rebalances")["revoked"].split(",") if number]

    def committed(self, topic, *partitions):
        """{partition: (offset, metadata)}; the offset is None if none is committed."""
        answer = self.ask("committed", topic=topic, partitions=",".join(map(str, partitions or (0,))))
        found = {}
        for entry in answer["offsets"].split(","):
            partition, offset, metadata = entry.split(":")
            found[int(partition)] = (None if offset == "none" else int(offset), unquote(metadata))
        return found

    def close(self):
        """Closes the client properly and waits for the process to end."""
        self.ask("close")
        self.process.wait(PATIENCE_SECONDS)

    # --- Verbs of a producer ---

    def produce(self, topic, partition, first, count, compression="none"):
        """Produces `value-N` for N from `first` on, waits for all acknowledgements and returns the offsets."""
        answer = self.ask(
            "produce", topic=topic, partition=partition, first=first, count=count, compression=compression
        )
        return [int(offset) for offset in answer["offsets"].split(",")]

    # --- Verbs of a transactional producer, started with `transactional_id` ---

    def begin(self):
        """Begins a transaction. The first call starts the producer."""
        self.ask("begin")

    def send(self, topic, partition, first, count):
        """As `produce`, in the transaction."""
        answer = self.ask("send", topic=topic, partition=partition, first=first, count=count)
        return [int(offset) for offset in answer["offsets"].split(",")]

    def send_offsets(self):
        """Adds the positions of the assigned partitions to the transaction."""
        self.ask("send-offsets")

    def end_transaction(self, mode):
        """`commit` or `abort`."""
        self.ask("end", mode=mode)

    # --- Signals ---

    def freeze(self):
        self.process.send_signal(signal.SIGSTOP)

    def thaw(self):
        self.process.send_signal(signal.SIGCONT)

    def kill(self):
        self.process.kill()
        self.process.wait()

    def end(self):
        if self.process.poll() is None:
            self.process.kill()
            self.process.wait()
        self.process.stdin.close()


def settle(members, partitions_each):
    """Lets all members poll until each has its number of partitions, twice in a row. Returns the partitions of each.

    All keep polling until the last one has settled, because a member that stops polling would delay a rebalance. A record that
    arrives is an error: the story is wrong, or the record was delivered twice.
    """
    deadline = time.monotonic() + PATIENCE_SECONDS
    before = None
    while True:
        for member in members:
            member.tell("settle", seconds=0.5)
        answers = [member.answer() for member in members]
        shares = [[int(number) for number in answer["partitions"].split(",") if number] for answer in answers]
        if shares == before and all(len(share) == partitions_each for share in shares):
            return shares
        before = shares
        assert time.monotonic() < deadline, f"the group did not settle: {shares}"


class Clients:
    """Starts members and ends them all with the story."""

    # The version of each client that has run in this process.
    versions = {}

    def __init__(self, places):
        """`places`: by language, the folder of its programs, or the class path."""
        self.places = places
        self.folder = tempfile.TemporaryDirectory(prefix="clients-")
        self.members = []

    def start(self, client, server, group=None, **settings):
        """Starts a client. Settings have Kafka's names, with underscores instead of dots."""
        command = [*self.program(client), "--bootstrap", server.bootstrap]
        if group is not None:
            command += ["--group", group]
            # In a consumer group (KIP-848) the server sets the interval of heartbeats.
            quick = {} if settings.get("group_protocol") == "consumer" else QUICK_GROUP
            settings = {**quick, **settings}
        for key, value in settings.items():
            command += ["--set", f"{key.replace('_', '.')}={value}"]
        member = Member(command, os.path.join(self.folder.name, f"{len(self.members)}.log"))
        self.members.append(member)
        if client not in self.versions:
            self.versions[client] = member.ask("version")["version"]
        return member

    def has(self, client):
        """Whether the toolchain of a client is on this machine."""
        language = PROGRAMS[client].language
        return language == "python" or bool(self.places.get(language))

    def program(self, client):
        program = PROGRAMS[client]
        place = self.places.get(program.language)
        match program.language:
            case "python":
                return [sys.executable, os.path.join(HERE, "python", program.name)]
            case "java":
                # Quick to start rather than quick to run.
                flags = ["-Xmx128m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"]
                return ["java", *flags, "-cp", place, program.name]
            case "js":
                return ["node", "--disable-warning=ExperimentalWarning", os.path.join(place, program.name)]
            case _:
                return [os.path.join(place, program.name)]

    def end(self):
        for member in self.members:
            member.end()
        self.folder.cleanup()
