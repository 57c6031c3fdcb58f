"""Plays the faults of one seed on one cluster. `__main__` starts it in new namespaces, whose processes all end with it.

It prints what it does, writes `history.txt` and `result.json`, and fails if a rule is broken or the cluster does not recover.
"""

import contextlib
import datetime
import itertools
import json
import os
import pathlib
import random
import shutil
import signal
import subprocess
import sys
import threading
import time
import traceback
from collections import Counter, defaultdict

from faults import requests
from faults.history import acknowledged, check
from faults.load import GROUP, Client, Load
from faults.network import ADDRESSES, Network, Rule
from faults.plan import LOSSES, plan
from faults.stores import STORES
from harness import wire
from harness.cluster import NAMES
from harness.patience import PATIENCE_SECONDS, sleep_at_least, wait_until
from harness.server import Milepost

# An owner verifies its store every two seconds.
VERIFICATION_SECONDS = 3
SETTINGS = {
    "milepost.checkpoint.journal.bytes": 1 << 20,
    "offsets.topic.segment.bytes": 1 << 20,
    "offsets.topic.num.partitions": 3,
    "transaction.state.log.num.partitions": 3,
    "log.cleaner.backoff.ms": 2000,
    "log.roll.ms": 20_000,
}
# The time between two new connections while no server answers, and so the precision of the measured pauses.
PROBE_SECONDS = 0.05
VIOLATIONS_SHOWN = 20
# Exit codes of commands.
REFUSED, UNREACHABLE = 1, 4


def say(text):
    print(f"{datetime.datetime.now(datetime.timezone.utc):%H:%M:%S.%f} {time.monotonic():.3f} {text}", flush=True)


def started(work, *arguments):
    thread = threading.Thread(target=work, args=arguments, daemon=True)
    thread.start()
    return thread


def both_ways(name, others):
    return [line for other in others if other != name for line in ((name, other), (other, name))]


class Machine(Milepost):
    """A server in its namespace."""

    def __init__(self, binary, folder, name, store):
        wrapper = ("ip", "netns", "exec", name, "env", *map("=".join, store.environment.items()))
        super().__init__([binary, "serve"], str(folder / name), SETTINGS, ("--store", store.address, "--node", name), wrapper)
        self.name = name

    @property
    def bootstrap(self):
        return f"{ADDRESSES[self.name]}:9092"


class Play:
    """Each fault is a method that returns a context, during which the fault lasts."""

    def __init__(self, binary, store, folder, seed, network):
        self.binary, self.store, self.network = binary, store, network
        self.servers = [Machine(binary, folder, name, store) for name in NAMES]
        self.start_servers()
        self.load = Load(self.servers, seed)
        self.played = Counter()
        self.pauses = defaultdict(list)
        self.handed_over = 0
        self.losses = Counter()
        self.witnesses = []

    @contextlib.contextmanager
    def kill(self, server, dice):
        server.kill()
        yield
        if dice.random() < 0.5:
            shutil.rmtree(server.data, ignore_errors=True)

    @contextlib.contextmanager
    def kill_all(self, _server, dice):
        with contextlib.ExitStack() as stack:
            for server in dice.sample(self.servers, len(self.servers)):
                stack.enter_context(self.kill(server, dice))
            yield

    @contextlib.contextmanager
    def terminate(self, server, _dice):
        server.process.terminate()
        yield
        say(f"{server.name} ended with {server.wait()}")

    @contextlib.contextmanager
    def hand_over(self, server, _dice):
        """The command may fail because of another fault."""
        command = [self.binary, "cluster", "hand-over", "--bootstrap", server.bootstrap]
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL)
        yield
        code = process.wait()
        assert code in (0, REFUSED, UNREACHABLE), f"{command} ended with {code}"
        self.handed_over += code == 0

    @contextlib.contextmanager
    def sleep(self, server, _dice):
        server.process.send_signal(signal.SIGSTOP)
        yield
        server.process.send_signal(signal.SIGCONT)

    @contextlib.contextmanager
    def rule(self, lines, delay_seconds=None):
        rule = Rule(lines, delay_seconds)
        say(f"  {f'{delay_seconds} s' if delay_seconds else 'cut'}: {' '.join(sorted(map('>'.join, lines)))}")
        self.network.rules.append(rule)
        yield
        self.network.rules.remove(rule)

    @staticmethod
    def some_others(server, dice):
        return dice.sample([name for name in ADDRESSES if name != server.name], dice.randint(1, len(ADDRESSES) - 1))

    def vanish(self, server, _dice):
        return self.rule(both_ways(server.name, ADDRESSES))

    def cut_from_store(self, server, _dice):
        return self.rule(both_ways(server.name, ["store"]))

    def cut_from_servers(self, server, _dice):
        return self.rule(both_ways(server.name, NAMES))

    def cut_outgoing(self, server, dice):
        return self.rule([(server.name, other) for other in self.some_others(server, dice)])

    def cut_incoming(self, server, dice):
        return self.rule([(other, server.name) for other in self.some_others(server, dice)])

    def delay(self, server, dice):
        # The longest delays outlast the fault and every timeout, so requests arrive after their repetitions.
        return self.rule(both_ways(server.name, self.some_others(server, dice)), dice.choice([0.05, 0.4, 1.2, 4]))

    def store_hangs(self, *_):
        return self.store.hanging()

    def store_is_full(self, *_):
        return self.store.full()

    def store_is_down(self, *_):
        return self.store.down()

    def store_denies_writes(self, *_):
        return self.store.denying_writes()

    def takeovers(self):
        return sum(server.whole_log().count("took the journal over, with epoch") for server in self.servers)

    @contextlib.contextmanager
    def store_goes_back(self, _server, _dice):
        """The owner must write again what the store forgets. With a takeover meanwhile that would be lost, so the others sleep."""
        takeovers = self.takeovers()
        owner, *others = self.owner_first()
        with contextlib.ExitStack() as stack:
            for other in others:
                stack.enter_context(self.sleep(other, None))
            self.store.snapshot()
            yield
            with contextlib.closing(Client([owner])) as client:
                if self.takeovers() == takeovers and self.load.commit(client.attempt):
                    self.store.go_back()
                    self.losses["steps back of the store"] += 1
                    # If no request has met the stopped store, only the owner's timer notices, and it commits until then.
                    sleep_at_least(VERIFICATION_SECONDS, "the owner verifies the store on a timer")
                    wait_until(lambda: self.load.commit(client.attempt), "the owner does not repair the store")

    @contextlib.contextmanager
    def store_loses_object(self, server, dice):
        """While no server runs. If the next one needs the object, it must refuse the store until the object is back."""
        with self.kill_all(server, dice):
            pass
        keys = self.store.keys()
        # Nothing may prove the loss of the last six rounds.
        rounds = [key for key in keys if key.startswith("journal/")][-30:-7]
        lost = dice.choice(rounds + [key for key in keys if key.startswith(("segment/", "checkpoint/", "piece/"))][-10:] or [f"journal/0/{1:020}/{0:020}"])
        self.store.rename(lost, f"lost/{lost}")
        takeovers = self.takeovers()
        server.spawn()
        wait_until(lambda: not server.running() or self.takeovers() > takeovers, "the server neither starts nor refuses")
        if not server.running():
            refusal = server.log_tail(1)
            assert server.wait() == REFUSED and (lost in refusal or "cannot join the cluster" in refusal), refusal
            self.losses["refusals of a store that lacks an object"] += lost in refusal
            self.store.rename(f"lost/{lost}", lost)
        yield

    def start_servers(self):
        stopped = [server for server in self.servers if server.process is None]
        for thread in [started(one.join) for one in stopped]:
            thread.join()

    def wait_for_recovery(self):
        """Every server runs, and every client has written something."""
        self.start_servers()
        before = [(worker, worker.successes) for worker in self.load.workers]

        def has_recovered():
            for server in self.servers:
                assert server.running(), f"{server.name} ended by itself:\n{server.log_tail()}"
            return all(worker.successes > successes for worker, successes in before)

        try:
            wait_until(has_recovered, "the cluster did not recover")
        except AssertionError:
            say([(worker.name, worker.client.last_failure) for worker, successes in before if worker.successes == successes])
            raise

    def owner_first(self):
        """The servers, beginning with the owner."""
        self.load.read_offsets(self.load.client.insist)
        _, host = self.load.client.insist(lambda line: requests.coordinator(line, GROUP))
        self.load.client.close()
        at = [ADDRESSES[name] for name in NAMES].index(host)
        return self.servers[at:] + self.servers[:at]

    def wait_for_groups(self, servers):
        """Opens new connections until one of them gets committed offsets. Returns the time of that answer."""
        answered, began = [], time.monotonic()

        def probe(server):
            with contextlib.closing(Client([server])) as client:
                client.timeout_seconds = PATIENCE_SECONDS
                if self.load.read_offsets(client.attempt):
                    answered.append(time.monotonic())

        for server in itertools.takewhile(lambda _: not answered, itertools.cycle(servers)):
            waited = time.monotonic() - began
            assert waited < PATIENCE_SECONDS, "no other server answers"
            started(probe, server)
            sleep_at_least(max(PROBE_SECONDS, waited / 50), "the probes overlap, and must not flood the servers")
        return min(answered)

    def witness(self, server, request, now):
        """Connects to the owner before a fault, and asks just before the fault ends. A replaced owner then finds requests that are newer
        than the answers of its successor."""
        client = Client([server])
        client.attempt(wire.api_versions)

        def ask():
            with contextlib.closing(client):
                now.wait()
                client.timeout_seconds = 5
                request(client.attempt)

        self.witnesses.append(started(ask))

    def play(self, faults):
        servers, ends, load = self.owner_first(), threading.Event(), self.load
        for request in (load.read_offsets, load.read_end, load.commit, load.produce):
            self.witness(servers[0], request, ends)
        with contextlib.ExitStack() as stack:
            for fault in faults:
                victim, began, denied = servers[fault.victim], time.monotonic(), self.store.denied
                say(f"{fault} on {victim.name}; {servers[0].name} is the owner")
                stack.enter_context(getattr(self, fault.kind)(victim, random.Random(fault.seed)))
                self.played[fault.kind] += 1
                if len(faults) == 1 and fault.kind in LOSSES:
                    others = [server for server in servers if server is not victim]
                    pause = self.wait_for_groups(others) - began
                    say(f"  groups answer after {pause:.2f} s")
                    # After SIGTERM, the answer may still be that of the old owner.
                    if fault.victim == 0 and fault.kind != "terminate":
                        self.pauses[fault.kind].append(pause)
                    with contextlib.closing(Client(others)) as client:
                        wait_until(lambda: load.commit(client.attempt), "no other server accepts commits")
                if len(faults) == 1 and fault.kind == "store_denies_writes":
                    wait_until(lambda: self.store.denied > denied, "no write reached the store")
                sleep_at_least(began + fault.seconds / len(faults) - time.monotonic(), "the fault lasts as long as planned")
            ends.set()
            sleep_at_least(PROBE_SECONDS, "the witnesses ask before the fault ends")
        say("  over")
        self.wait_for_recovery()

    def finish(self):
        """Reads everything from new processes without caches, so it comes from the store."""
        self.load.stop()
        for witness in self.witnesses:
            witness.join()
        for server in self.servers:
            server.kill()
            shutil.rmtree(server.data, ignore_errors=True)
            assert "panicked" not in server.whole_log(), f"a thread of {server.name} panicked"
        self.start_servers()
        self.load.read_everything()

    def result(self):
        history = self.load.history
        counts = {
            "owners that wrote records": len({record.epoch for record in history.log}),
            "acknowledged records": len(acknowledged(history.produced)),
            "acknowledged commits": len(acknowledged(history.committed)),
            "committed offsets read": len(history.offsets_read),
            **Counter(f"transactions {one.outcome}" for one in history.transactions),
            **self.losses,
            "successful hand-overs": self.handed_over,
            "packets dropped": self.network.dropped,
            "packets delayed": self.network.delayed,
            "writes answered with an error": self.store.denied,
        }
        return {"faults": self.played, "counts": counts, "pauses": self.pauses}


def end_at_once(failure):
    say(f"{failure.thread.name} failed")
    traceback.print_exception(failure.exc_value)
    os._exit(1)


def main(binary, store_server, store, folder, seed, count, only=None):
    # Linux shares processors between sessions. Each server has its own, and would starve the switches and stores of all plays.
    os.setsid()
    threading.excepthook = end_at_once
    folder, network = pathlib.Path(folder), Network()
    play = Play(binary, STORES[store](store_server, folder), folder, seed, network)
    play.wait_for_recovery()
    for faults in plan(int(seed), int(count), only):
        play.play(faults)
    play.finish()
    (folder / "history.txt").write_text(repr(play.load.history).replace("), ", "),\n"))
    violations = check(play.load.history)
    assert not violations, "\n".join([f"{len(violations)} violations", *map(": ".join, violations[:VIOLATIONS_SHOWN])])
    (folder / "result.json").write_text(json.dumps(play.result()))


if __name__ == "__main__":
    main(*sys.argv[1:])
