"""Clients that produce, commit, read and run transactions, and write down what they see.

They send requests by hand, because a client library would hide retries and avoid a replaced owner. Here each server has a client
that never goes elsewhere.
"""

import itertools
import random
import threading
import time

from faults import requests
from faults.history import NEVER, Committed, EndRead, History, OffsetRead, Produced, Transaction
from harness import batches, wire
from harness import wire_transactions as txn
from harness.patience import PATIENCE_SECONDS, sleep_at_least, wait_until

GROUP = TOPIC = "load"
PARTITIONS = range(4)
TRANSACTION_TOPICS = ("left", "right")
# With large commits, the servers soon write checkpoints, compact, and delete rounds.
BALLAST = {(TRANSACTION_TOPICS[0], partition): (0, "m" * 4000) for partition in PARTITIONS}
PAUSE_SECONDS = 0.1

LEADER_NOT_AVAILABLE, NOT_LEADER_OR_FOLLOWER, TOPIC_ALREADY_EXISTS, NOT_CONTROLLER, UNSTABLE_OFFSET_COMMIT = 5, 6, 36, 41, 88
RETRIABLE = (
    *wire.NOT_READY,
    wire.REQUEST_TIMED_OUT,
    wire.NOT_ENOUGH_REPLICAS,
    wire.KAFKA_STORAGE_ERROR,
    txn.CONCURRENT_TRANSACTIONS,
    LEADER_NOT_AVAILABLE,
    NOT_LEADER_OR_FOLLOWER,
    NOT_CONTROLLER,
    UNSTABLE_OFFSET_COMMIT,
)
# A transaction has timed out, or an InitProducerId that was given up has arrived late.
FENCED = (txn.INVALID_PRODUCER_EPOCH, txn.PRODUCER_FENCED, txn.INVALID_TXN_STATE, txn.TRANSACTION_ABORTABLE)


class Client:
    """One connection at a time, to the next of its servers after each failure."""

    def __init__(self, servers):
        self.servers = itertools.cycle(servers)
        self.connection = None
        self.timeout_seconds = 1
        self.failures = 0
        self.last_failure = None

    def attempt(self, request, accepted=()):
        """The answer, which begins with its error code. None after a failure that a client would retry."""
        began = time.monotonic()
        try:
            self.connection = self.connection or next(self.servers).connect(timeout=self.timeout_seconds)
            self.connection.socket.settimeout(self.timeout_seconds)
            answer = request(self.connection)
            answer = answer if isinstance(answer, tuple) else (answer,)
            if answer[0] == wire.NO_ERROR or answer[0] in accepted:
                self.timeout_seconds = 1 + 2 * (time.monotonic() - began)
                return answer
            assert answer[0] in RETRIABLE, f"an answer that no client would retry: {answer}"
            self.last_failure = f"error code {answer[0]}"
        except (OSError, wire.Closed) as error:
            self.last_failure = repr(error)
            # The machine may be slow.
            self.timeout_seconds += isinstance(error, TimeoutError)
        self.failures += 1
        self.close()
        return None

    def insist(self, request, accepted=()):
        """The answer, after any number of failures. A fault may last as long as a story waits, so this waits longer."""
        try:
            return wait_until(lambda: self.attempt(request, accepted), "no server answered", PAUSE_SECONDS, 3 * PATIENCE_SECONDS)
        except AssertionError as error:
            error.add_note(f"the last failure: {self.last_failure}")
            raise

    def close(self):
        if self.connection:
            self.connection.socket.close()
        self.connection = None


class Load:
    """Its requests take `ask`, which is `attempt` or `insist` of a client."""

    def __init__(self, servers, seed):
        self.history = History()
        self.numbers = itertools.count(1)
        self.stops = False
        self.client = Client(servers)
        for topic in (TOPIC, *TRANSACTION_TOPICS):
            self.client.insist(lambda line: wire.ask_for_topic(line, topic, len(PARTITIONS)), [TOPIC_ALREADY_EXISTS])
        self.client.insist(lambda line: requests.coordinator(line, "any", kind=1))
        self.workers = [Writer(self, [server], partition) for partition, server in enumerate(servers)]
        self.workers += [Transactor(self, servers, version, seed) for version in (4, 5)]
        for worker in self.workers:
            worker.start()

    def produce(self, ask, *identity):
        value, begin = str(next(self.numbers)), time.monotonic()
        batch = batches.batch([value.encode()], *identity)
        answer = ask(lambda line: wire.produce(line, TOPIC, 0, batch))
        self.history.produced.append(Produced(begin, time.monotonic() if answer else NEVER, value, answer and answer[1]))

    def commit(self, ask, partition=PARTITIONS[-1]):
        offset, begin, key = next(self.numbers), time.monotonic(), (TOPIC, partition)
        answer = ask(lambda line: wire.commit(line, GROUP, {key: (offset, ""), **BALLAST})[key])
        self.history.committed.append(Committed(begin, time.monotonic() if answer else NEVER, partition, offset))
        return answer

    def read_offsets(self, ask):
        def read(line):
            begin = time.monotonic()
            error, offsets = requests.stable_offsets(line, GROUP, TOPIC, PARTITIONS)
            if not error:
                self.history.offsets_read.extend([OffsetRead(begin, time.monotonic(), *one) for one in offsets.items()])
            return error

        return ask(read)

    def read_end(self, ask):
        def read(line):
            begin = time.monotonic()
            error, offset, epoch = requests.log_end(line, TOPIC)
            if not error and offset:
                self.history.ends_read.append(EndRead(begin, time.monotonic(), offset, epoch))
            return error, epoch

        return ask(read)

    def read_topic(self, topic):
        _, end, _ = self.client.insist(lambda line: requests.log_end(line, topic))
        records, position = [], 0

        def is_complete():
            nonlocal position
            _, position, more = self.client.insist(lambda line: requests.fetch(line, topic, position))
            records.extend(more)
            return position >= end

        wait_until(is_complete, f"a transaction in {topic} did not end")
        return records

    def stop(self):
        self.stops = True
        for worker in self.workers:
            worker.join()

    def read_everything(self):
        self.read_offsets(self.client.insist)
        self.history.log = self.read_topic(TOPIC)
        for topic in TRANSACTION_TOPICS:
            values = [record.value.split() for record in self.read_topic(topic)]
            self.history.visible[topic] = [(producer, int(number)) for producer, number in values]


class Worker(threading.Thread):
    """Repeats `step`, and counts its successes."""

    def __init__(self, load, servers, name):
        super().__init__(daemon=True, name=name)
        self.load, self.client = load, Client(servers)
        self.successes = 0

    def run(self):
        self.prepare()
        for number in itertools.takewhile(lambda _: not self.load.stops, itertools.count()):
            self.successes += bool(self.step(number))
            sleep_at_least(PAUSE_SECONDS, "the load must leave processor time to the servers")


class Writer(Worker):
    """An idempotent producer and a consumer."""

    def __init__(self, load, servers, partition):
        super().__init__(load, servers, f"the client of {servers[0].bootstrap}")
        self.partition, self.position = partition, 0

    def prepare(self):
        _, self.producer = self.client.insist(lambda line: txn.ask(line, txn.init(None))[0])

    def step(self, number):
        load, insist = self.load, self.client.insist
        load.produce(insist, (self.producer.id, self.producer.epoch), number)
        load.read_end(insist)
        _, self.position, records = insist(lambda line: requests.fetch(line, TOPIC, self.position))
        load.history.fetched.extend(records)
        # The next commit would hide the loss of the last one.
        load.read_offsets(insist)
        return load.commit(self.client.attempt, self.partition)


class Transactor(Worker):
    """A transactional producer, of the protocol with this version of EndTxn. Its transactions continue after a takeover."""

    def __init__(self, load, servers, version, seed):
        super().__init__(load, servers, f"transactions-{version}")
        self.version, self.dice = version, random.Random(f"{seed} {version}")

    def ask(self, request):
        return self.client.insist(lambda line: txn.ask(line, request)[0], FENCED)

    def prepare(self):
        """Ends an open transaction, and fences the requests that are still on their way."""
        _, self.producer = self.client.insist(lambda line: txn.ask(line, txn.init(self.name))[0])
        self.sequence = 0

    def writes(self, number):
        producer, value = self.producer, f"{self.name} {number}".encode()
        if self.version < 5:
            yield from (txn.add_partition(producer, topic) for topic in TRANSACTION_TOPICS)
            yield txn.add_offsets(producer, self.name)
        for topic in TRANSACTION_TOPICS:
            yield txn.produce(producer, topic, value, 11 if self.version < 5 else 12, self.sequence)
        yield txn.commit_offset(producer, self.name, TOPIC, number, self.version)

    def step(self, number):
        failures, outcome, has_ended = self.client.failures, "aborted", False
        if all(self.ask(request)[0] == wire.NO_ERROR for request in self.writes(number)):
            mode = self.dice.choice(["commit", "commit", "abort"])
            error, self.producer = self.ask(txn.end(self.producer, mode, self.version))
            has_ended = error == wire.NO_ERROR
            if mode == "commit":
                outcome = "committed" if has_ended else "unknown"
            self.sequence += self.version < 5
        # In the old protocol, a late copy of a request becomes part of the next transaction (KAFKA-17754).
        if not has_ended or (self.version < 5 and self.client.failures > failures):
            self.prepare()
        _, offsets = self.client.insist(lambda line: requests.stable_offsets(line, self.name, TOPIC, [0]))
        self.load.history.transactions.append(Transaction(self.name, number, outcome, offsets[0]))
        return has_ended
