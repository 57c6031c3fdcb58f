"""Servers that share a store: any of them may fail at any moment, and groups go on where they were."""

import resource
import sys
import threading
import time

import pytest

from harness import wire
from harness.cluster import Cluster
from harness.member import Refused
from harness.patience import PATIENCE_SECONDS, sleep_at_least, wait_until

pytestmark = pytest.mark.own_binary

NO_AUTO = {"enable_auto_commit": "false", "auto_offset_reset": "earliest"}


@pytest.fixture
def cluster(pytestconfig, new_server, tmp_path):
    program = pytestconfig.getoption("--store-server")
    if not program:
        pytest.skip("no server compatible with S3 on this machine")
    made = Cluster(new_server, program, str(tmp_path))
    yield made
    made.end()


class Committer(threading.Thread):
    """Commits 1, 2, 3 … for a group through any server, and remembers the last offset that was acknowledged."""

    def __init__(self, cluster, group, topic):
        super().__init__(daemon=True)
        self.cluster, self.group, self.topic = cluster, group, topic
        self.acknowledged = 0
        self.longest_pause = 0
        self.stops = False
        self.faults = []
        self.start()

    def run(self):
        offset, since = 1, time.monotonic()
        while not self.stops:
            for server in list(self.cluster.servers.values()):
                try:
                    with server.connect(timeout=5) as connection:
                        while not self.stops:
                            key = (self.topic, 0)
                            if wire.commit(connection, self.group, {key: (offset, "")})[key] != wire.NO_ERROR:
                                break
                            now = time.monotonic()
                            self.longest_pause, since = max(self.longest_pause, now - since), now
                            self.acknowledged, offset = offset, offset + 1
                            offsets, error = wire.fetch_offsets(connection, self.group, [key])
                            # The owner can change between the commit and this question.
                            if error in wire.NOT_READY:
                                break
                            assert error == wire.NO_ERROR, f"OffsetFetch answered {error}"
                            found = offsets[key][0]
                            if found is None or found < self.acknowledged:
                                self.faults.append((found, self.acknowledged))
                except (OSError, wire.Closed):
                    sleep_at_least(0.01, "the client backs off before it connects again")

    def wait_for_more(self):
        before = self.acknowledged
        wait_until(lambda: self.acknowledged > before + 20 or not self.is_alive())
        assert self.is_alive(), "the program that commits has failed"

    def end(self):
        self.stops = True
        self.join(PATIENCE_SECONDS)
        assert not self.faults, f"committed offsets went back: {self.faults}"


def offset_through(server, name):
    """The committed offset; None while the server finds out that another one owns the journal."""
    try:
        with server.connect(timeout=5) as connection:
            found, error = wire.fetch_offsets(connection, name, [(name, 0)])
            return found[(name, 0)][0] if error == wire.NO_ERROR else None
    except (OSError, wire.Closed):
        return None


def test_offsets_survive_every_owner(cluster, name):
    """The owner is killed, stopped, frozen and thawed, while a program commits without a pause."""
    cluster.create_topic(name)
    committer = Committer(cluster, name, name)
    goes_on = committer.wait_for_more
    goes_on()
    killed = cluster.owner()
    cluster.servers[killed].kill()
    goes_on()
    cluster.servers[killed].join()
    stopped = cluster.owner()
    cluster.servers[stopped].stop()
    goes_on()
    cluster.servers[stopped].join()
    frozen = cluster.owner()
    cluster.freeze(frozen)
    goes_on()
    # The owner that slept finds out that it was replaced, and nobody gets an old offset from it.
    cluster.thaw(frozen)
    goes_on()
    committer.end()
    print(f"the longest pause of the commits was {committer.longest_pause:.2f} s")
    for server in cluster.servers.values():
        # The last commit may have been written without an answer.
        assert wait_until(lambda one=server: offset_through(one, name)) - committer.acknowledged in (0, 1)


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux stops a single thread")
def test_an_owner_whose_event_loop_hangs_is_replaced(cluster, name):
    cluster.create_topic(name)
    committer = Committer(cluster, name, name)
    committer.wait_for_more()
    committer.end()
    hung = cluster.owner()
    other = cluster.servers[min(cluster.servers.keys() - {hung})]
    with cluster.hanging(hung):
        assert wait_until(lambda: offset_through(other, name)) - committer.acknowledged in (0, 1)
    assert wait_until(lambda: offset_through(cluster.servers[hung], name)) - committer.acknowledged in (0, 1)


@pytest.mark.parametrize("client", ["java", "librdkafka", "franz-go", "kafka-python", "kafkajs"])
def test_a_group_goes_on_when_the_owner_is_killed(client, cluster, clients, name):
    cluster.create_topic(name, partitions=2)
    member = clients.start(client, cluster, group=name, **NO_AUTO)
    member.subscribe(name)
    member.produce(name, 0, first=0, count=50)
    assert len(member.poll(50)) == 50
    member.commit("sync")
    cluster.servers[cluster.owner()].kill()
    member.produce(name, 1, first=50, count=50)
    records = []
    deadline = time.monotonic() + PATIENCE_SECONDS
    while len(records) < 50 and time.monotonic() < deadline:
        records += [record for record in member.poll(50, seconds=2) if record[0] == 1]
    assert [value for _, _, value in records[:50]] == [f"value-{number}" for number in range(50, 100)]

    def committed():
        try:
            return member.committed(name, 0)[0][0]
        except Refused:
            # franz-go reports a connection that ended, and its user tries again.
            return None

    assert wait_until(committed) == 50


def test_a_server_of_a_cluster_raises_its_limit_of_open_files(cluster):
    server = cluster.new("d")
    server.wrapper = ["prlimit", "--nofile=256:1024", *server.wrapper]
    server.join()
    assert resource.prlimit(server.process.pid, resource.RLIMIT_NOFILE) == (1024, 1024)
