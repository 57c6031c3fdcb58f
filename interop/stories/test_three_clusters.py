"""Follows the three clusters of docs/clusters.md. A machine is a set of processes here, and each port a free one of 127.0.0.1."""

import contextlib
import shlex
from types import SimpleNamespace

import pytest

from harness import batches, wire
from harness.cluster import CREDENTIALS, NAMES, Operator, Store
from harness.page import BLOCK, DOCS
from harness.patience import wait_until
from harness.server import free_port

pytestmark = [pytest.mark.own_binary, pytest.mark.timeout(900)]

SECTION = (DOCS / "clusters.md").read_text().split("## Three clusters on three machines\n")[1].split("\n## ")[0]
START, SPREAD = (block.replace("\\\n", "").splitlines() for language, block in BLOCK.findall(SECTION) if language == "sh")
# No server takes a busy machine for a failure. A killed one is noticed at once all the same.
PATIENT = ("--failover-ms", "30000")
SPREAD_OWNERS = {"orders": "a", "payments": "b", "clicks": "c"}


def take_flag(words, flag):
    """Removes a flag and its value from a command, and returns the value."""
    index = words.index(flag)
    del words[index]
    return words.pop(index)


class Site:
    """The servers of the page's first step, by cluster and by machine."""

    def __init__(self, stack, binary, new_server, store):
        variables = {**CREDENTIALS, "AWS_ENDPOINT_URL": f"http://127.0.0.1:{store.port}"}
        wrapper = ("env", *(f"{name}={value}" for name, value in variables.items()))
        self.addresses, self.clusters = {}, {}
        for machine in NAMES:
            for line in START:
                words = shlex.split(line.replace("$NODE", machine))[2:]
                cluster = take_flag(words, "--data-dir").rpartition("/")[2]
                address = take_flag(words, "--listen").replace("0.0.0.0", f"{machine}.example.com")
                port = free_port()
                self.addresses[address] = f"127.0.0.1:{port}"
                server = new_server(flags=(*self.here(words), *PATIENT), wrapper=wrapper)
                server.port = port
                stack.callback(server.end)
                self.clusters.setdefault(cluster, {})[machine] = server.join()
        self.operators = {cluster: Operator(binary, SimpleNamespace(servers=servers)) for cluster, servers in self.clusters.items()}
        for operator in self.operators.values():
            stack.callback(operator.cli.end)

    def here(self, words):
        for address, replacement in self.addresses.items():
            words = [word.replace(address, replacement) for word in words]
        return words

    def start(self, machine):
        for servers in self.clusters.values():
            servers[machine].join()
        self.wait_for_warm()

    def wait_for_warm(self):
        for operator in self.operators.values():
            operator.wait_for_warm()

    def spread(self):
        for line in SPREAD:
            self.operators["orders"].cli.run(*self.here(shlex.split(line)[1:])).ok()
        self.wait_for_warm()

    def each(self, field):
        return {cluster: operator.status()[field] for cluster, operator in self.operators.items()}


def produce(connection, topic, value):
    return wire.produce(connection, topic, 0, batches.batch([value.encode()]))[0]


def test_a_machine_that_dies_pauses_only_its_own_cluster_and_the_last_step_spreads_the_owners(pytestconfig, new_server, tmp_path, name):
    if not (program := pytestconfig.getoption("--store-server")):
        pytest.skip("no server compatible with S3 on this machine")
    with contextlib.ExitStack() as stack:
        store = Store(program, str(tmp_path)).start()
        stack.callback(store.end)
        site = Site(stack, pytestconfig.getoption("--cli"), new_server, store)
        site.wait_for_warm()
        site.spread()
        assert site.each("owner") == SPREAD_OWNERS
        assert len(set(site.each("cluster_id").values())) == len(SPREAD_OWNERS)
        for cluster, operator in site.operators.items():
            operator.cli.run("topic", "create", name, "--partitions", "1").ok()
            operator.cli.run("produce", name, stdin=f"{cluster} before\n").ok()

        # These clients never try again, so a takeover or a closed connection would fail them.
        other_owners = {cluster: site.clusters[cluster][SPREAD_OWNERS[cluster]] for cluster in ("payments", "clicks")}
        others = {cluster: stack.enter_context(owner.connect()) for cluster, owner in other_owners.items()}
        epochs = site.each("epoch")
        for servers in site.clusters.values():
            servers["a"].kill()
        for cluster, connection in others.items():
            assert produce(connection, name, f"{cluster} after") == wire.NO_ERROR
        wait_until(lambda: site.operators["orders"].run("status").code == 0, "no server took over")
        site.operators["orders"].cli.run("produce", name, stdin="orders after\n").ok()
        assert site.each("epoch") == {**epochs, "orders": epochs["orders"] + 1}
        site.start("a")

        for machine in NAMES:
            for servers in site.clusters.values():
                assert servers[machine].stop() == 0, servers[machine].log_tail()
            site.start(machine)
        assert NAMES[-1] not in site.each("owner").values()
        site.spread()
        assert site.each("owner") == SPREAD_OWNERS
        for cluster, operator in site.operators.items():
            assert operator.cli.run("consume", name, "--until-end").lines() == [f"{cluster} before", f"{cluster} after"]
