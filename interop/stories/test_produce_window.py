"""`produce` keeps several batches in flight, and a consumer still gets each record once and in order.

The relay that counts the round trips also causes the faults, each at a fixed request, so they fall into a full window.
"""

import contextlib
import json
import signal
import subprocess
import threading

import pytest

from harness import wire
from harness.beside import Brokers
from harness.cli import Cli
from harness.patience import PATIENCE_SECONDS, sleep_at_least, wait_until
from harness.trips import Distance

PRODUCE, INIT_PRODUCER_ID = 0, 22
CLUSTER_AUTHORIZATION_FAILED = 31
TRIPS_MAX = 10
# The first batch goes alone, so this one is the third of a window of five.
IN_WINDOW = 4


class Trouble(Distance):
    """Calls `at[n](self)` when a broker has answered the n-th Produce, before the command gets that answer."""

    def __init__(self, brokers, at=None, refuses_producer_id=False):
        super().__init__([broker.port for broker in brokers])
        self.at = dict(at or {})
        self.refuses_producer_id = refuses_producer_id
        self.answers = 0
        self.broken = []
        self.is_cut_off = False

    def relay(self, process, has_ended):
        self.process = process
        return super().relay(process, has_ended)

    def hold_answer(self, connection, frame):
        api = connection.unanswered_apis[0]
        if api == INIT_PRODUCER_ID and self.refuses_producer_id:
            # The code follows the length, the correlation id, the tags and the throttle time.
            frame = frame[:13] + CLUSTER_AUTHORIZATION_FAILED.to_bytes(2) + frame[15:]
        super().hold_answer(connection, frame)
        if api == PRODUCE:
            self.answers += 1
            if fault := self.at.pop(self.answers, None):
                fault(self)

    def serve(self, connection, end):
        return not self.is_cut_off and connection not in self.broken and super().serve(connection, end)

    def lose_answers(self):
        self.broken = list(self.connections)

    def cut_off(self):
        self.is_cut_off = True

    def press_ctrl_c(self):
        self.process.send_signal(signal.SIGINT)


class Topic:
    def __init__(self, pytestconfig, brokers, name):
        self.cli = Cli(pytestconfig.getoption("--cli"), brokers[0])
        self.brokers = brokers
        self.name = name

    def create(self, *flags):
        self.cli.run("topic", "create", self.name, *flags).ok()
        # A leader that does not know the new topic yet would cost further round trips.
        assert self.read() == []

    def produce(self, lines, *flags, **trouble):
        with contextlib.closing(Trouble(self.brokers, **trouble)) as relay:
            counted = relay.run(self.cli, "produce", self.name, *flags, stdin="\n".join(lines).encode())
            assert not relay.at, f"a fault has not happened: {counted.ran}"
        return counted

    def read(self, *flags):
        return self.cli.run("consume", self.name, "--until-end", *flags).lines()

    def assert_has(self, lines, *flags):
        found = self.read(*flags)
        assert [line[:12] for line in found] == [line[:12] for line in lines]
        assert found == lines


def numbered(megabytes, line_bytes=1000):
    return [f"{number:08}:".ljust(line_bytes - 1, "x") for number in range((megabytes << 20) // line_bytes)]


def most_in_flight(counted):
    return max(wave["Produce"] for wave in counted.waves)


@pytest.fixture(params=["milepost", "kafka"])
def topic(request, pytestconfig, new_server, shared_kafka):
    server = shared_kafka({}) if request.param == "kafka" else new_server().start()
    name = "".join(letter if letter.isalnum() else "-" for letter in request.node.name)
    topic = Topic(pytestconfig, [server], name)
    yield topic
    topic.cli.end()


@pytest.mark.parametrize("line_bytes", [100, 1024])
def test_20_mb_take_ten_round_trips(topic, line_bytes):
    topic.create()
    # A new Kafka broker must fetch its first producer ids, which would cost further round trips.
    with topic.brokers[0].connect() as connection:
        wire.init_producer_id(connection)
    lines = numbered(20, line_bytes)
    counted = topic.produce(lines)
    print(f"\n{counted!r}")
    assert counted.ran.ok() == f"acknowledged {len(lines)}\n"
    assert counted.trips <= TRIPS_MAX and most_in_flight(counted) == 5, counted
    topic.assert_has(lines)


def test_lost_answers_store_nothing_twice(topic):
    topic.create()
    lines = numbered(16)
    counted = topic.produce(lines, at=dict.fromkeys([1, IN_WINDOW + 1, 12], Trouble.lose_answers))
    assert counted.ran.ok() == f"acknowledged {len(lines)}\n"
    topic.assert_has(lines)


@pytest.mark.parametrize("codec", ["none", "gzip"])
def test_a_refused_batch_in_the_window_is_counted_and_those_behind_it_follow(topic, codec):
    topic.create("--config", "cleanup.policy=compact")
    lines = numbered(10)
    records = [{"key": line[:8], "value": line} for line in lines]
    # A compacted topic refuses the batch with this record.
    del records[3500]["key"]
    counted = topic.produce(map(json.dumps, records), "--format", "json", "--compression", codec)

    report = json.loads(counted.ran.out)
    assert counted.ran.code == 1 and report["unknown"] == 0, counted.ran
    stored = topic.read()
    first_refused = next(index for index, line in enumerate(stored) if line != lines[index])
    assert first_refused <= 3500 < first_refused + report["refused"] and len(stored) == report["acknowledged"]
    topic.assert_has(lines[:first_refused] + lines[first_refused + report["refused"] :])


@pytest.mark.parametrize("loses_answers", [False, True])
def test_a_record_that_is_too_large_in_the_window_costs_only_itself(topic, loses_answers):
    topic.create()
    lines = numbered(10)
    at = {IN_WINDOW + 2: Trouble.lose_answers} if loses_answers else {}
    counted = topic.produce([*lines[:2500], "large" * 400_000, *lines[2500:]], at=at)
    assert (counted.ran.code, counted.ran.out) == (1, f"acknowledged {len(lines)}, refused 1\n")
    topic.assert_has(lines)


def test_a_smaller_limit_of_the_topic_is_learned_once(topic):
    topic.create("--config", "max.message.bytes=100000")
    lines = numbered(4)
    counted = topic.produce(lines)
    assert counted.ran.ok() == f"acknowledged {len(lines)}\n"
    # Four refusals, and then about 80 batches.
    assert counted.trips <= 30, counted
    topic.assert_has(lines)


def test_without_a_producer_id_one_batch_is_in_flight_and_the_order_holds(topic):
    topic.create("--config", "max.message.bytes=600000")
    lines = numbered(6)
    counted = topic.produce([*lines[:2500], "large" * 400_000, *lines[2500:]], refuses_producer_id=True)
    assert (counted.ran.code, counted.ran.out) == (1, f"acknowledged {len(lines)}, refused 1\n")
    assert most_in_flight(counted) == 1, counted
    topic.assert_has(lines)


@pytest.mark.parametrize("has_id", [True, False])
def test_after_ctrl_c_the_topic_has_exactly_the_acknowledged_records(topic, has_id):
    topic.create()
    lines = numbered(30)
    counted = topic.produce(lines, at={IN_WINDOW: Trouble.press_ctrl_c}, refuses_producer_id=not has_id)
    assert counted.ran.code == 130, counted.ran
    acknowledged = int(counted.ran.out.removeprefix("acknowledged "))
    assert 0 < acknowledged < len(lines)
    topic.assert_has(lines[:acknowledged])


def test_after_a_lasting_failure_the_unanswered_records_are_unknown(topic):
    topic.create()
    lines = numbered(10)
    records = [json.dumps({"value": line}) for line in lines]
    counted = topic.produce(records, "--format", "json", "--timeout", "20", at={IN_WINDOW: Trouble.cut_off})
    report = json.loads(counted.ran.out)
    assert counted.ran.code == 4 and report["refused"] == 0, counted.ran
    stored = len(topic.read())
    assert 0 < report["acknowledged"] < stored <= report["acknowledged"] + report["unknown"]
    topic.assert_has(lines[:stored])


def test_a_steady_trickle_is_sent_before_a_batch_is_full(topic):
    topic.create("--partitions", "100")
    arguments = [topic.cli.binary, "produce", topic.name]
    has_arrived = threading.Event()

    def write(stdin):
        # The lines have no pause of 5 ms, and would need hours to fill a batch.
        while sleep_at_least(0.001, "the lines trickle in", unless=has_arrived):
            stdin.write(b"x\n")

    with subprocess.Popen(arguments, env=topic.cli.environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as process:
        writer = threading.Thread(target=write, args=[process.stdin])
        writer.start()
        try:
            wait_until(topic.read, "no record has arrived")
        finally:
            has_arrived.set()
            writer.join()
        out, _ = process.communicate(timeout=PATIENCE_SECONDS)
    assert out.decode() == f"acknowledged {len(topic.read())}\n"


@pytest.mark.parametrize("kind", ["milepost", "kafka"])
def test_a_crash_of_the_broker_in_the_window_stores_nothing_twice(pytestconfig, new_server, kafka_server, kind):
    server = kafka_server() if kind == "kafka" else new_server().start()

    def restart(relay):
        server.kill()
        server.start()
        relay.lose_answers()

    topic = Topic(pytestconfig, [server], "t")
    with contextlib.ExitStack() as stack:
        stack.callback(topic.cli.end)
        topic.create()
        lines = numbered(10)
        counted = topic.produce(lines, "--timeout", str(PATIENCE_SECONDS), at={IN_WINDOW: restart})
        assert counted.ran.ok() == f"acknowledged {len(lines)}\n"
        topic.assert_has(lines)


def test_a_new_leader_goes_on_where_the_old_one_has_ended(pytestconfig, tmp_path):
    with contextlib.ExitStack() as stack:
        brokers = Brokers(pytestconfig, str(tmp_path))
        stack.callback(brokers.end)
        topic = Topic(pytestconfig, [brokers.start(), brokers.start()], "t")
        stack.callback(topic.cli.end)
        # Each broker leads one partition.
        topic.create("--partitions", "2", "--replication-factor", "2")

        def stop_second(relay):
            topic.brokers[1].stop()
            relay.lose_answers()

        lines = numbered(20)
        counted = topic.produce(lines, "--timeout", str(PATIENCE_SECONDS), at={2 * IN_WINDOW: stop_second})
        assert counted.ran.ok() == f"acknowledged {len(lines)}\n"
        partitions = sorted(topic.read("--partition", partition) for partition in "01")
        assert partitions == [lines[0::2], lines[1::2]]
