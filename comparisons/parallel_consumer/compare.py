"""Measures `milepost-consumer` and Confluent's parallel consumer in turn, with 10 ms of waiting for each record.

It needs Linux, a JDK with Maven, confluent-kafka, and a broker without the topic `orders`. contributing/evidence.md has the
commands.
"""

import argparse
import collections
import os
import pathlib
import re
import statistics
import subprocess
import tempfile
import time
import uuid

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

HERE = pathlib.Path(__file__).resolve().parent
RECORDS, KEYS, PARTITIONS, THREADS, ROUNDS = 60_000, 10_000, 4, 32, 3
# The rate leaves out the first third, in which the JVM compiles, and the end, at which the work runs out.
MEASURED = range(RECORDS // 3, RECORDS - 5000)
LIMIT_SECONDS = 300


def fill(bootstrap: str) -> None:
    admin = AdminClient({"bootstrap.servers": bootstrap})
    admin.create_topics([NewTopic("orders", PARTITIONS)])["orders"].result()
    producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True})
    for number in range(RECORDS):
        producer.produce("orders", bytes(100), str(number % KEYS))
    if producer.flush(LIMIT_SECONDS):
        raise TimeoutError(f"{bootstrap} did not take the records")


def measure(command: list[str], bootstrap: str, order: str) -> tuple[float, float]:
    """Records a second, and the peak of resident memory in MiB."""
    environment = {**os.environ, "KAFKA_BOOTSTRAP_SERVERS": bootstrap}
    environment |= {"ORDER": order, "CONCURRENCY": str(THREADS), "MAX_BYTES": str(64 << 20)}
    seen: dict[bytes, float] = {}
    with subprocess.Popen([*command, f"group.id={uuid.uuid4()}"], env=environment, stdout=subprocess.PIPE) as process:
        assert process.stdout
        try:
            while len(seen) < RECORDS:
                if not (line := process.stdout.readline()):
                    raise EOFError(f"{command[0]} ended after {len(seen)} records")
                seen.setdefault(line, time.monotonic())
            [peak_kib] = re.findall(r"VmHWM:\s*(\d+)", pathlib.Path(f"/proc/{process.pid}/status").read_text())
        finally:
            process.kill()
    times = list(seen.values())
    return len(MEASURED) / (times[MEASURED.stop] - times[MEASURED.start]), int(peak_kib) / 1024


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("bootstrap", help="the address of the broker")
    parser.add_argument("example", help="the path of the example consumer_load")
    arguments = parser.parse_args()
    results = collections.defaultdict(list)
    with tempfile.TemporaryDirectory() as folder:
        subprocess.run(["mvn", "-q", "dependency:copy-dependencies", f"-DoutputDirectory={folder}"], cwd=HERE, check=True)
        subprocess.run(["javac", "-cp", f"{folder}/*", "-d", folder, "Load.java"], cwd=HERE, check=True)
        fill(arguments.bootstrap)
        java = ["-cp", f"{folder}:{folder}/*", "Load"]
        programs = {"milepost": [arguments.example], "Confluent": ["java", *java], "Confluent -Xmx64m": ["java", "-Xmx64m", *java]}
        for order in ("any", "key") * ROUNDS:
            for name, command in programs.items():
                rate, memory = measure(command, arguments.bootstrap, order)
                results[order, name].append((rate, memory))
                print(f"{order}, {name}: {rate:.0f} records a second, {memory:.0f} MiB, load {os.getloadavg()[0]:.1f}", flush=True)
    for (order, name), rounds in results.items():
        rate, memory = map(statistics.median, zip(*rounds, strict=True))
        print(f"median of {order}, {name}: {rate:.0f} records a second, {memory:.0f} MiB")


if __name__ == "__main__":
    main()
