"""Large states: many pairs of producer and partition, and a store with many extents."""

import os
import subprocess
import time

from faults.load import Client
from harness import batches, pairs, wire
from harness.patience import sleep_at_least, wait_until
from trials.subject import MB, Commits, Subject, commit, memory_mb, node_seconds, process_figure, scrape, show

PARTITIONS = 1000
# So many partitions get each request of an even load, at this rate.
LOAD_PARTITIONS = 100
LOAD_MB_PER_SECOND = 8
# The length that `bench fragment-store` gives to extents.
EXTENT_BYTES = 64
OLD_SETTINGS = {"log.segment.bytes": 1 << 20}


def written_bytes(subject: Subject) -> float:
    owner = subject.owner()
    return scrape(owner)["milepost_store_written_bytes_total"] if subject.database else process_figure(owner, "io", "write_bytes")


def produce_evenly(client: Client, topic: str, megabytes: float, rate: float = LOAD_MB_PER_SECOND) -> float:
    """Returns the megabytes that it has produced."""
    pairs.create_topic(client, topic, LOAD_PARTITIONS)
    batch, produced, began = batches.batch([os.urandom(10_000)]), 0.0, time.monotonic()
    while produced < megabytes:
        client.insist(lambda line: pairs.produce_to_all(line, topic, LOAD_PARTITIONS, batch))
        produced += len(batch) * LOAD_PARTITIONS / MB
        sleep_at_least(began + produced / rate - time.monotonic(), "the load keeps its rate")
    return produced


def measure_load(subject: Subject, megabytes: float) -> dict[str, float]:
    """The costs of an even load beside the state that the server has."""
    owner, client = subject.owner(), subject.client()
    pairs.create_topic(client, "load", LOAD_PARTITIONS)
    bytes_before, seconds_before = written_bytes(subject), node_seconds(owner)
    with Commits(subject) as commits:
        produced = produce_evenly(client, "load", megabytes)
    return {
        "produced_mb": produced,
        "written_per_byte": (written_bytes(subject) - bytes_before) / MB / produced,
        "node_ms_per_mb": (node_seconds(owner) - seconds_before) * 1000 / produced,
        **commits.figures(),
        "memory_mb": memory_mb(owner),
        "peak_memory_mb": memory_mb(owner, "VmHWM"),
    }


def commit_until_checkpoint(subject: Subject) -> int:
    """Commits one offset again and again until the next checkpoint has ended. Returns how often."""
    owner, client = subject.owner(), subject.client()
    documents = "milepost_checkpoint_written_bytes_total"
    before = scrape(owner)[documents]
    commits = 0
    while scrape(owner)[documents] == before:
        for _ in range(100):
            commits += 1
            commit(client, "alone", commits)
    sleep_at_least(2, "the table of tasks is renewed once a second")
    wait_until(lambda: scrape(owner)['milepost_task_backlog{task="checkpoint"}'] == 0, "the checkpoint did not end")
    return commits


def bytes_per_commit(subject: Subject) -> float:
    """The average from the end of one checkpoint to the end of the next."""
    commit_until_checkpoint(subject)
    before = written_bytes(subject)
    commits = commit_until_checkpoint(subject)
    return (written_bytes(subject) - before) / commits


def run_idle(subject: Subject, count: int) -> None:
    subject.start()
    client = subject.client()
    for producers in (0, count // PARTITIONS):
        pairs.Pairs("pairs", PARTITIONS).add_producers(client, producers)
        commit_bytes = bytes_per_commit(subject)
        # A takeover is slowest just before a checkpoint.
        rounds = commit_until_checkpoint(subject)
        for offset in range(rounds - 200):
            commit(client, "alone", offset)
        show({"pairs": producers * PARTITIONS, "bytes_per_commit": commit_bytes, "rounds": rounds, "start_seconds": subject.restart_cold()})


def run_pairs(subject: Subject, count: int, megabytes: float) -> None:
    subject.start()
    filled, client, began = pairs.Pairs("pairs", PARTITIONS), subject.client(), time.monotonic()
    with Commits(subject) as commits:
        filled.add_producers(client, count // PARTITIONS)
    filling = {"produced_mb": filled.produced_bytes / MB, "written_per_byte": written_bytes(subject) / filled.produced_bytes}
    show({"pairs": count, "fill_seconds": time.monotonic() - began, **filling, **commits.figures()})
    show(measure_load(subject, megabytes))

    wait_until(lambda: scrape(subject.owner())['milepost_task_backlog{task="checkpoint"}'] == 0, "the checkpoint did not end")
    metrics = scrape(subject.owner())
    show({f"{name}_mb": metrics[f"milepost_{name}_size_bytes"] / MB for name in ("checkpoint", "journal")})
    seconds = subject.restart_cold()
    show({"start_seconds": seconds, "memory_mb": memory_mb(subject.owner()), "peak_memory_mb": memory_mb(subject.owner(), "VmHWM")})
    filled.check(client, every=100)


def run_extents(subject: Subject, count: int, megabytes: float, bench: str) -> None:
    server, client = subject.servers[0], subject.client()
    usual_settings = server.settings
    server.settings = {**usual_settings, **OLD_SETTINGS}
    subject.start()
    produce_evenly(client, "old", count * EXTENT_BYTES / MB, rate=float("inf"))
    end = client.insist(lambda line: wire.list_offsets(line, "old", 0))[1]
    before = pairs.read_values(client, "old", 0, 0, end)
    assert server.stop() == 0, server.log_tail()
    subprocess.run([bench, "fragment-store", "--store", subject.address, "--topic", "old"], check=True)

    server.settings = usual_settings
    show({"objects": subject.store_size()[0], "start_seconds": subject.start(), "memory_mb": memory_mb(server)})
    show(measure_load(subject, megabytes))
    show({"start_seconds": subject.restart_cold()})
    assert pairs.read_values(client, "old", 0, 0, end) == before
