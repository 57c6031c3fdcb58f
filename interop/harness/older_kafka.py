"""Single brokers of Kafka's releases before 4. `interop/systems/kafka-VERSION/pom.xml` names their jars."""

import contextlib
import pathlib
import socket
import subprocess
from collections.abc import Iterator

from harness.patience import PATIENCE_SECONDS, wait_until
from harness.server import Kafka, free_port
from harness.systems import install

WITH_ZOOKEEPER = "2.8.2"
VERSIONS = (WITH_ZOOKEEPER, "3.9.1")
CLUSTER_ID = "bWlsZXBvc3Qtc3Rvcmllcw"
SINGLE_BROKER = {
    "offsets.topic.replication.factor": "1",
    "transaction.state.log.replication.factor": "1",
    "transaction.state.log.min.isr": "1",
    # The default of 128 MiB slows down each start.
    "log.cleaner.dedupe.buffer.size": str(4 << 20),
}


def java(version: str) -> list[str]:
    logging = ["-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-Dzookeeper.jmx.log4j.disable=true"]
    return [*install.JAVA, "-Xmx512m", *logging, "-cp", install.class_path(f"kafka-{version}")]


def write_properties(path: pathlib.Path, settings: dict[str, str]) -> str:
    path.write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
    return str(path)


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@contextlib.contextmanager
def zookeeper(folder: pathlib.Path) -> Iterator[str]:
    """Runs the ZooKeeper among Kafka's jars, and gives its address."""
    port = free_port()
    settings = {"dataDir": str(folder / "zookeeper"), "clientPort": str(port), "clientPortAddress": "127.0.0.1"}
    file = write_properties(folder / "zookeeper.properties", {**settings, "admin.enableServer": "false"})
    with subprocess.Popen([*java(WITH_ZOOKEEPER), "org.apache.zookeeper.server.ZooKeeperServerMain", file]) as process:
        try:
            wait_until(lambda: is_listening(port), "ZooKeeper did not start")
            yield f"127.0.0.1:{port}"
        finally:
            process.kill()


class OlderKafka(Kafka):
    def __init__(self, version: str, folder: pathlib.Path, settings: dict[str, str]) -> None:
        super().__init__(java(version), str(folder), {**SINGLE_BROKER, **settings})
        self.port = free_port()
        self.settings |= {"broker.id": "1", "listeners": f"PLAINTEXT://{self.bootstrap}", "log.dirs": self.data}

    def settings_file(self) -> str:
        return write_properties(pathlib.Path(self.folder, "kafka.properties"), self.settings)

    def command(self) -> list[str]:
        return [*self.launch, "kafka.Kafka", self.settings_file()]

    def run_tool(self, *words: str) -> None:
        subprocess.run([*self.launch, *words], stdout=subprocess.DEVNULL, timeout=PATIENCE_SECONDS, check=True)

    def format_as_controller(self) -> None:
        controller = f"127.0.0.1:{free_port()}"
        self.settings["listeners"] += f",CONTROLLER://{controller}"
        self.settings |= {"process.roles": "broker,controller", "controller.listener.names": "CONTROLLER"}
        self.settings["controller.quorum.voters"] = f"1@{controller}"
        self.run_tool("kafka.tools.StorageTool", "format", "--cluster-id", CLUSTER_ID, "--config", self.settings_file())

    def tell_zookeeper(self, *words: str) -> None:
        self.run_tool("org.apache.zookeeper.ZooKeeperMain", "-server", self.settings["zookeeper.connect"], *words)


@contextlib.contextmanager
def older_kafka(version: str, folder: pathlib.Path, settings: dict[str, str]) -> Iterator[OlderKafka]:
    """A running broker with an empty cluster."""
    broker = OlderKafka(version, folder, settings)
    with contextlib.ExitStack() as stack:
        if version == WITH_ZOOKEEPER:
            broker.settings["zookeeper.connect"] = stack.enter_context(zookeeper(folder))
        else:
            broker.format_as_controller()
        stack.callback(broker.end)
        yield broker.start()
