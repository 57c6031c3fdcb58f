"""Real clients on a server whose sockets belong to network threads."""

import os
import urllib.request
from collections.abc import Callable

import pytest

from harness import batches, wire
from harness.member import Clients
from harness.patience import PATIENCE_SECONDS, wait_until
from harness.server import THREADS_VARIABLE, Milepost

pytestmark = [pytest.mark.own_binary, pytest.mark.usefixtures("network_threads")]

CODECS = ("none", "gzip", "snappy", "lz4", "zstd")


@pytest.mark.parametrize("end", [Milepost.stop, Milepost.kill], ids=["stop", "kill"])
def test_records_of_each_codec_and_commits_outlast_the_server(
    own_server: Milepost, clients: Clients, name: str, end: Callable[[Milepost], int]
) -> None:
    with own_server.connect() as connection:
        assert wire.create_topic(connection, name, partitions=len(CODECS)) == wire.NO_ERROR
    member = clients.start("librdkafka", own_server, group=name, auto_offset_reset="earliest", enable_auto_commit="false")
    for partition, codec in enumerate(CODECS):
        assert member.produce(name, partition, first=0, count=300, compression=codec) == list(range(300))
    member.subscribe(name)
    expected = [(partition, offset, f"value-{offset}") for partition in range(len(CODECS)) for offset in range(300)]
    assert sorted(member.poll(len(expected))) == expected
    member.commit()
    assert end(own_server) == (0 if end is Milepost.stop else -9)
    own_server.start()
    assert member.committed(name, *range(len(CODECS))) == dict.fromkeys(range(len(CODECS)), (300, ""))
    with own_server.connect() as connection:
        for partition, codec in enumerate(CODECS):
            _, _, stored = wire.fetch(connection, name, partition, 0)
            assert {found for _, found, count, _ in batches.headers(stored) if count >= 50} <= {codec}


def test_the_metrics_have_the_processor_time_of_each_thread(new_server: Callable[..., Milepost]) -> None:
    server = new_server(flags=["--metrics", "0"]).start()
    address = server.ready_line.split("metrics=")[1].strip()
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    def busy_threads() -> set[str]:
        with opener.open(f"http://{address}/metrics", timeout=PATIENCE_SECONDS) as answer:
            lines = [line for line in answer.read().decode().splitlines() if line.startswith("milepost_thread_cpu_seconds_total")]
        return {line.split('"')[1] for line in lines if float(line.split()[1]) > 0}

    expected = {"node", *(f"network-{number + 1}" for number in range(int(os.environ[THREADS_VARIABLE])))}
    wait_until(lambda: busy_threads() == expected)
    assert server.stop() == 0
