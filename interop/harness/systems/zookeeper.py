"""A real ZooKeeper with Kafka 1.1.1, and the Scala consumer that keeps its offsets there."""

import pathlib
import subprocess

from harness.server import free_port
from harness.systems import install
from harness.systems.conformance import Rig


class OldKafka:
    """One Java process with both servers and their clients; `systems/zookeeper/Old.java` has its verbs."""

    def __init__(self, folder: pathlib.Path) -> None:
        self.port, broker_port = free_port(), free_port()
        self.bootstrap = f"127.0.0.1:{broker_port}"
        self.log = folder / "old.log"
        options = ("-Xmx512m", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", install.class_path("zookeeper"))
        with open(self.log, "w") as log:
            command = [*install.JAVA, *options, "Old", str(folder), str(self.port), str(broker_port)]
            self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True)

    def ask(self, *words: object) -> list[int]:
        assert self.process.stdin and self.process.stdout
        print(*words, file=self.process.stdin, flush=True)
        answer = self.process.stdout.readline()
        assert answer, self.log.read_text()[-5000:]
        return [int(record) for record in answer.split()]

    def consume(self, topic: str, group: str, count: int) -> list[int]:
        """The Scala consumer reads, commits and ends."""
        records = self.ask("join", topic, group, count)
        self.ask("leave")
        return records

    def address(self, group: str = "", user: str = "", port: int | None = None) -> str:
        server = f"{user}{user and '@'}127.0.0.1:{port or self.port}"
        return f"zookeeper://{server}{group and '/'}{group}?bootstrap={self.bootstrap}&chroot=/kafka"

    def close(self) -> None:
        self.process.kill()
        self.process.communicate()


class ZooKeeperRig(Rig):
    system = "zookeeper"

    def __init__(self, old: OldKafka, name: str) -> None:
        self.old, self.name = old, name
        self.address, self.parent, self.absent = old.address(name), old.address(), old.address("absent")
        self.produced = 0

    def produce(self, count: int) -> None:
        self.old.ask("produce", self.name, self.produced + 1, self.produced + count)
        self.produced += count

    def consume(self, count: int) -> list[int]:
        return self.old.consume(self.name, self.name, count)

    def unreachable(self, port: int) -> str:
        return self.old.address(self.name, port=port)

    def lag(self) -> tuple[int, str]:
        return 6, "offsets"
