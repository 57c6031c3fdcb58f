"""Starts single Kafka brokers beside the server under test, and ends them together."""

import pathlib
import shutil
import subprocess
import tempfile

import pytest

from harness.server import Kafka
from harness.systems import install


class KafkaPool:
    def __init__(self, config: pytest.Config) -> None:
        xtask = config.getoption("--kafka-beside")
        if not xtask:
            pytest.skip("no JDK with Maven on this machine")
        self.launch = [xtask, "kafka"]
        self.folder = pathlib.Path(tempfile.mkdtemp(prefix="story-"))
        self.brokers: list[Kafka] = []
        self.shared_by_settings: dict[frozenset[tuple[str, str]], Kafka] = {}

    def start(self, settings: dict[str, str] | None = None) -> Kafka:
        broker = Kafka(self.launch, str(self.folder / f"kafka-{len(self.brokers)}"), settings)
        self.brokers.append(broker)
        shutil.copytree(self.formatted_folder(), broker.data)
        return broker.start()

    def shared(self, settings: dict[str, str]) -> Kafka:
        """The same broker for all callers with equal settings."""
        key = frozenset(settings.items())
        if key not in self.shared_by_settings:
            self.shared_by_settings[key] = self.start(settings)
        return self.shared_by_settings[key]

    def formatted_folder(self) -> pathlib.Path:
        """Formatting starts a JVM of its own, so all brokers copy one folder."""

        def format_below(folder: pathlib.Path) -> None:
            subprocess.run([*self.launch, "--data-dir", folder / "data", "--print-command"], stdout=subprocess.DEVNULL, check=True)

        recipe = (install.INTEROP / "kafka/pom.xml").read_text() + (install.INTEROP.parent / "xtask/src/kafka.rs").read_text()
        return install.once("kafka-formatted", recipe, format_below) / "data"

    def close(self) -> None:
        for broker in self.brokers:
            broker.end()
        shutil.rmtree(self.folder, ignore_errors=True)
