"""Measures what a test waits for, with milepost and with Kafka in turn: the start, and the first record that a group reads.

It needs Linux, and a Python with the wheel of milepost, aiokafka and confluent-kafka. docs/testing.md has the command and the results.
"""

import argparse
import asyncio
import pathlib
import re
import shlex
import socket
import statistics
import subprocess
import tempfile
import time
from contextlib import ExitStack, closing, contextmanager
from types import SimpleNamespace

import milepost
from aiokafka import AIOKafkaConsumer, AIOKafkaProducer
from confluent_kafka import OFFSET_BEGINNING, OFFSET_INVALID, Consumer, Producer

LIMIT_SECONDS = 120
# An ApiVersions request of version 0.
API_VERSIONS = bytes.fromhex("0000000a 0012 0000 00000001 ffff")
# As in the Kafka modules of Testcontainers.
KAFKA_SETTINGS = ["--set=group.initial.rebalance.delay.ms=0", "--set=offsets.topic.num.partitions=1"]


def prepare_kafka(xtask, folder):
    """Formats a data folder, which is not measured, and returns the function that starts a broker on it."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        address = "%s:%d" % free.getsockname()
    flags = ["--print-command", f"--data-dir={folder}/data", f"--listen={address}", *KAFKA_SETTINGS]
    command = subprocess.check_output([*shlex.split(xtask), "kafka", *flags], text=True).splitlines()

    @contextmanager
    def start():
        with subprocess.Popen(command) as process:
            try:
                yield SimpleNamespace(bootstrap_servers=address, pid=process.pid)
            finally:
                process.kill()

    return start


def wait_for_an_answer(server):
    deadline = time.monotonic() + LIMIT_SECONDS
    while time.monotonic() < deadline:
        try:
            with socket.create_connection(server.bootstrap_servers.split(":"), LIMIT_SECONDS) as connection:
                connection.sendall(API_VERSIONS)
                if connection.recv(4096):
                    return
        except ConnectionError:
            time.sleep(0.005)
    raise TimeoutError(f"{server.bootstrap_servers} does not answer")


def with_aiokafka(server):
    async def run():
        address = {"bootstrap_servers": server.bootstrap_servers}
        async with AIOKafkaProducer(**address) as producer:
            await producer.send_and_wait("orders", b"first")
        async with AIOKafkaConsumer("orders", **address, group_id="billing", auto_offset_reset="earliest") as consumer:
            assert (await consumer.getone()).value == b"first"
            return time.monotonic()

    return asyncio.run(asyncio.wait_for(run(), LIMIT_SECONDS))


def with_confluent_kafka(server, settings=None, **callbacks):
    address = {"bootstrap.servers": server.bootstrap_servers, "log_level": 3, **(settings or {})}
    producer = Producer(address)
    producer.produce("orders", b"first")
    assert producer.flush(LIMIT_SECONDS) == 0
    with closing(Consumer({**address, "group.id": "billing", "auto.offset.reset": "earliest"})) as consumer:
        consumer.subscribe(["orders"], **callbacks)
        assert consumer.poll(LIMIT_SECONDS).value() == b"first"
        return time.monotonic()


def begin_at_once(consumer, partitions):
    partitions = consumer.committed(partitions)
    for partition in partitions:
        if partition.offset == OFFSET_INVALID:
            partition.offset = OFFSET_BEGINNING
    consumer.assign(partitions)


def with_tuned_confluent_kafka(server):
    """Avoids the timers of librdkafka that docs/testing.md describes."""
    return with_confluent_kafka(server, {"reconnect.backoff.ms": 20, "retry.backoff.ms": 20}, on_assign=begin_at_once)


# Each writes a record to a new topic, reads it in a new group, and returns the time of its arrival.
CLIENTS = {
    "aiokafka": with_aiokafka,
    "confluent-kafka": with_confluent_kafka,
    "confluent-kafka, tuned": with_tuned_confluent_kafka,
}


def memory_mb(server, kind):
    text = pathlib.Path(f"/proc/{server.pid}/smaps_rollup").read_text()
    return int(re.search(rf"^{kind}: +(\d+) kB", text, re.MULTILINE)[1]) * 1024 / 1e6


def measure(start, first_record):
    begin = time.monotonic()
    with start() as server:
        wait_for_an_answer(server)
        ready = time.monotonic()
        read = first_record(server)
        return (ready - begin) * 1000, (read - begin) * 1000, memory_mb(server, "Rss")


def measure_many(count):
    with ExitStack() as stack:
        begin = time.monotonic()
        servers = [stack.enter_context(milepost.Server()) for _ in range(count)]
        seconds = time.monotonic() - begin
        for server in servers:
            with_aiokafka(server)
        # The servers share the pages of the program, which Pss counts once.
        memory = sum(memory_mb(server, "Pss") for server in servers)
        print(f"\n{count} servers at once: started in {seconds:.2f} s; {memory:.0f} MB after a group has read from each")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5, help="how often each server starts for each client")
    parser.add_argument("--servers", type=int, default=100, help="how many servers of milepost run at once")
    parser.add_argument("--xtask", default="cargo xtask", help="the command that prepares Kafka")
    options = parser.parse_args()
    results = {f"{server}, {client}": [] for client in CLIENTS for server in ("milepost", "Kafka")}
    for _ in range(options.rounds):
        for client, first_record in CLIENTS.items():
            results[f"milepost, {client}"].append(measure(milepost.Server, first_record))
            with tempfile.TemporaryDirectory() as folder:
                results[f"Kafka, {client}"].append(measure(prepare_kafka(options.xtask, folder), first_record))
    print("| | first answer, ms | first record in a group, ms | memory, MB |\n| --- | --- | --- | --- |")
    for name, rounds in results.items():
        cells = [f"{statistics.median(one):,.0f} ({min(one):,.0f} to {max(one):,.0f})" for one in zip(*rounds)]
        print(f"| {name} | {' | '.join(cells)} |")
    measure_many(options.servers)


if __name__ == "__main__":
    main()
