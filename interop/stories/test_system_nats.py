"""The consumers of NATS JetStream, with real servers and nats-py."""

import contextlib
import datetime
import json
import pathlib
import shlex
import subprocess
import sys
import time
import uuid
from collections.abc import Iterator
from typing import Any

import nkeys
import pytest

from harness.cli import Cli
from harness.patience import sleep_at_least, wait_until
from harness.secured import AUTHORITY, FIXTURES
from harness.server import free_port
from harness.systems.conformance import Suite, conform
from harness.systems.nats import OLD, SECOND_NS, Client, Consumer, Key, Server, cluster, current, operator_mode

pytestmark = pytest.mark.own_binary

SECRET = "correct-horse"
# Open messages count as a sign of a client for this long.
BRIEF_WAIT_NS = SECOND_NS // 2
READING = [f"$JS.API.{call}" for call in ("STREAM.LIST", "STREAM.INFO.*", "CONSUMER.LIST.*", "CONSUMER.INFO.*.*")]


@pytest.fixture
def js(tmp_path: pathlib.Path) -> Iterator[Client]:
    with Server(current(), tmp_path) as server, Client(server) as client:
        yield client


def filled(client: Client, count: int, stream: dict[str, Any] | None = None, name: str = "ORDERS", **config: Any) -> Consumer:
    client.stream(name, **(stream or {}))
    consumer = Consumer(client, name, **config)
    consumer.produce(count)
    return consumer


def move(cli: Cli, consumer: Consumer, *arguments: str) -> dict[str, Any]:
    """The plan of the one reader, with the command that undoes it."""
    moved = cli.run("group", "reset", consumer.address, *arguments, "--yes", "--accept=keeper", "--format", "json").json()
    return {**moved["readers"][0], "undo_command": shlex.split(moved["undo"] or "")[1:]}


def refusal(cli: Cli, consumer: Consumer, *arguments: str) -> str:
    ran = cli.run("group", "reset", consumer.address, *arguments, "--yes")
    assert ran.code == 1, ran
    return str(ran.err)


def findings(cli: Cli, address: str) -> set[tuple[str, str, str]]:
    found = json.loads(cli.run("doctor", address, "--format", "json").out)["findings"]
    return {(one["group"].split("/", 3)[3], one["rule"], one["severity"]) for one in found}


@pytest.mark.parametrize("retention", ["limits", "interest"])
def test_the_adapter_conforms(cli: Cli, js: Client, retention: str) -> None:
    js.stream("ORDERS", retention=retention)
    consumer = Consumer(js, "ORDERS", filter_subject="ORDERS.*")
    consumer.has_keeper = consumer.keeper_stays = retention == "interest"
    conform(cli, consumer)


def test_a_move_says_what_becomes_of_holes(cli: Cli, js: Client) -> None:
    consumer = filled(js, 20)
    consumer.consume(10, leave_open=(4, 7))
    consumer.declare(ack_wait=BRIEF_WAIT_NS)
    suite = Suite(cli, consumer)
    wait_until(lambda: suite.reader()["activity"] == "seems-idle", "the open messages stayed a sign of a client")
    [lane] = suite.reader()["lanes"]
    assert (lane["position"]["text"], lane["lag"][0]["amount"]) == ("3", 12), lane
    moved = move(cli, consumer, "15")
    consumer.declare()
    assert moved["undo"] == "partial" and "5 messages that the consumer has acknowledged" in json.dumps(moved), moved
    assert consumer.consume(6) == list(range(15, 21))
    cli.run(*moved["undo_command"]).ok()
    assert consumer.consume(17) == list(range(4, 21))


def test_targets_count_the_messages_of_a_filter(cli: Cli, js: Client) -> None:
    js.stream("ORDERS")
    consumer = Consumer(js, "ORDERS", filter_subjects=["ORDERS.a", "ORDERS.b"])
    consumer.produce(8, "axbx")
    sleep_at_least(0.01, "the time must be later than the first messages")
    between = datetime.datetime.now(datetime.UTC).isoformat(timespec="milliseconds")
    consumer.produce(8, "axbx")
    # The consumer has the odd numbers.
    for target, floor in [("+3", 5), ("-2", 2), (f"@{between}", 8), ("latest", 16), ("earliest", 0), ("+1", 1)]:
        move(cli, consumer, target, "--accept", "skips-records")
        assert consumer.info()["ack_floor"]["stream_seq"] == floor, target
    assert consumer.consume(2) == [3, 5]


def test_a_keeper_holds_what_an_interest_stream_would_delete(cli: Cli, js: Client) -> None:
    consumer = filled(js, 10, {"retention": "interest"})
    moved = move(cli, consumer, "latest")
    assert (moved["undo"], consumer.state()["messages"]) == ("exact", 10), moved
    cli.run(*moved["undo_command"]).ok()
    assert (consumer.state()["messages"], consumer.state()["consumer_count"]) == (10, 2)
    consumer = filled(js, 10, {"retention": "interest"}, "OTHER")
    moved = move(cli, consumer, "8")
    [keeper] = Suite(cli, consumer).keepers()
    cli.run("group", "delete", keeper, "--yes", "--accept=last-copy").ok()
    wait_until(lambda: consumer.state()["messages"] == 3, "the skipped messages stayed")
    ran = cli.run("group", "reset", consumer.address, "1", "--yes")
    assert ran.code == 1 and "the messages before 8 are gone" in ran.out + ran.err, ran
    assert consumer.consume(3) == [8, 9, 10]


def test_a_work_queue_keeps_skipped_messages_and_a_deleted_consumer_comes_back(cli: Cli, js: Client) -> None:
    consumer = filled(js, 10, {"retention": "workqueue"}, max_ack_pending=77)
    config = consumer.info()["config"]
    moved = move(cli, consumer, "6")
    assert (moved["undo"], moved["keeper"]) == ("exact", None), moved
    cli.run("group", "snapshot", "create", consumer.address, "--name", "at-6").ok()
    js.api("CONSUMER.DELETE.ORDERS.billing")
    cli.run("group", "snapshot", "restore", "at-6", "--yes", "--irreversible").ok()
    assert (consumer.info()["config"], consumer.info()["num_pending"]) == (config, 5)
    cli.run(*moved["undo_command"]).ok()
    assert consumer.consume(10) == list(range(1, 11))


def recreates(cli: Cli, consumer: Consumer) -> None:
    """The consumer has ten messages to read, and the server does not reset it."""
    config = consumer.info()["config"]
    assert "--recreate" in refusal(cli, consumer, "8")
    assert consumer.consume(2) == [1, 2]
    moved = move(cli, consumer, "8", "--recreate")
    assert consumer.info()["config"] == config | {"deliver_policy": "by_start_sequence", "opt_start_seq": 8}
    assert moved["undo"] == "partial" and consumer.consume(3) == [8, 9, 10], moved
    cli.run(*moved["undo_command"]).ok()
    assert consumer.state()["consumer_count"] == 1
    assert consumer.consume(8) == list(range(3, 11))


def test_a_consumer_of_new_messages_is_created_again(cli: Cli, js: Client) -> None:
    recreates(cli, filled(js, 10, deliver_policy="new", description="bills", metadata={"team": "a"}))


@pytest.mark.skipif(OLD is None, reason="no nats-server on this machine")
def test_an_old_server_is_read_and_its_consumers_are_created_again(cli: Cli, tmp_path: pathlib.Path) -> None:
    with Server(str(OLD), tmp_path) as server, Client(server) as js:
        recreates(cli, filled(js, 10, {"retention": "interest", "max_age": 3600 * SECOND_NS}))
        late = Consumer(js, filled(js, 10, name="OTHER").stream, "late", deliver_policy="by_start_sequence", opt_start_seq=8)
        assert Suite(cli, late).reader()["lanes"][0]["position"]["text"] == "7"
        move(cli, late, "@-1h", "--recreate")
        assert late.consume(1) == [1]
        # A move that ends between the deletion and the creation leaves only its snapshot.
        undo = move(cli, late, "latest", "--recreate")["undo_command"]
        js.api("CONSUMER.DELETE.OTHER.late")
        cli.run(*undo, "--irreversible").ok()
        assert late.consume(1) == [2]
        assert "work queue" in refusal(cli, filled(js, 3, {"retention": "workqueue"}, "QUEUE"), "2", "--recreate")
        assert findings(cli, server.address) == set()


def test_doctor_names_losses_and_the_recorder_keeps_them(cli: Cli, js: Client) -> None:
    overtaken = filled(js, 5, {"max_msgs": 10})
    overtaken.consume(2)
    overtaken.produce(25)
    filled(js, 9, {"max_msgs": 10}, "TIGHT")
    filled(js, 1, name="AHEAD")
    js.api("CONSUMER.RESET.AHEAD.billing", {"seq": 100})
    js.stream("UNREAD", retention="interest")
    filled(js, 3, name="STUCK", max_ack_pending=2, ack_wait=BRIEF_WAIT_NS).consume(2, leave_open=(1, 2))
    failing = filled(js, 2, name="FAILING", max_deliver=2, ack_wait=BRIEF_WAIT_NS)
    assert failing.consume(2, leave_open=(1,)) + failing.consume(1, leave_open=(1,)) == [1, 2, 1]
    filled(js, 3, name="HEALTHY").consume(1)
    expected = {
        ("ORDERS/billing", "below-log-start", "critical"),
        ("TIGHT/billing", "near-loss", "critical"),
        ("TIGHT/billing", "shrinking-margin", "notice"),
        ("AHEAD/billing", "beyond-log-end", "critical"),
        ("UNREAD", "nobody-keeps-records", "warning"),
        ("STUCK/billing", "too-many-open", "notice"),
        ("FAILING/billing", "gives-up-on-records", "warning"),
    }

    def has_given_up() -> bool:
        """The server gives up when it looks for the next message to deliver."""
        failing.produce(1)
        failing.consume(1)
        return failing.info()["num_ack_pending"] == 0

    wait_until(has_given_up, "the server did not give up")
    assert findings(cli, js.address) == expected
    recorder = cli.start("record", overtaken.address, "--poll-interval", "1", "--sample-interval", "1")
    history = ("group", "history", overtaken.address, "--format", "json")
    wait_until(lambda: "below-log-start" in cli.run(*history).out, "the recorder kept no loss", 0.2)
    assert recorder.stop().code == 0
    assert overtaken.consume(10) == list(range(21, 31))
    assert Suite(cli, overtaken).reader()["lanes"][0]["status"] == "ok"
    assert "deleted 18 messages" in cli.run(*history).ok()


def test_gaps_of_healthy_streams_are_no_losses(cli: Cli, js: Client) -> None:
    bucket = filled(js, 5, {"max_msgs_per_subject": 1}, "KV_prices")
    for retention in ("workqueue", "interest"):
        js.stream(retention, retention=retention, max_age=86_400 * SECOND_NS, subjects=[f"{retention}.a", f"{retention}.b"])
        quiet, busy = (Consumer(js, retention, name, filter_subject=f"{retention}.{name}") for name in "ab")
        busy.produce(10, "b")
        busy.consume(5)
        waiting = quiet.publish(2)
        assert findings(cli, js.address) == set()
        undo = move(cli, quiet, "latest")["undo_command"]
        busy.consume(5)
        cli.run(*undo).ok()
        assert quiet.consume(2) == waiting
    assert bucket.consume(1) == [5]


def test_doctor_names_what_holds_messages_back_or_drops_them(cli: Cli, js: Client) -> None:
    for name, hours in (("PAUSED", 0), ("EXPIRING", 1)):
        filled(js, 1, {"max_age": hours * 3600 * SECOND_NS}, name, pause_until="2200-01-01T00:00:00Z")
    filled(js, 0, name="MEMORY", mem_storage=True)
    filled(js, 0, {"retention": "interest"}, "NARROW", filter_subject="NARROW.a")
    thinned = filled(js, 1, {"max_msgs_per_subject": 5}, "THINNED")
    thinned.produce(50, "b")
    overtaken = filled(js, 0, {"max_msgs": 10}, "FULL", filter_subject="FULL.a")
    overtaken.produce(20, "ab")
    assert findings(cli, js.address) == {
        ("PAUSED/billing", "reader-paused", "notice"),
        ("EXPIRING/billing", "reader-paused", "warning"),
        ("MEMORY/billing", "store-unprotected", "notice"),
        ("NARROW", "subjects-unread", "notice"),
        ("THINNED/billing", "unread-gap", "notice"),
        ("FULL/billing", "below-log-start", "warning"),
    }
    assert "up to 45 messages" in cli.run("doctor", "-v", thinned.address).out
    assert (thinned.consume(2), overtaken.consume(1)) == ([1, 47], [11])


def test_the_recorder_notices_consumers_that_were_created_again(cli: Cli, js: Client) -> None:
    quick, again, own = (filled(js, 30, name=name, deliver_policy="new") for name in ("QUICK", "AGAIN", "OWN"))
    slow = filled(js, 30, name="SLOW", filter_subject="SLOW.a")
    for consumer in (quick, slow, again):
        consumer.consume(5)
    recorder = cli.start("record", js.address, "--poll-interval", "1", "--sample-interval", "1")

    def wait_for(consumer: Consumer, kind: str) -> None:
        wait_until(lambda: f'"{kind}"' in cli.run("group", "history", consumer.address, "--format", "json").out, f"no {kind}", 0.2)

    wait_for(slow, "progress")
    js.api("CONSUMER.DELETE.SLOW.billing")
    wait_for(slow, "removal")
    for consumer, policy in ((quick, "new"), (again, "all")):
        js.api(f"CONSUMER.DELETE.{consumer.stream}.billing")
        consumer.declare(deliver_policy=policy)
    assert again.consume(30) == list(range(1, 31))
    move(cli, own, "latest", "--recreate")
    slow.declare(deliver_policy="new", filter_subject="SLOW.a")
    wait_for(slow, "recreation")
    assert recorder.stop().code == 0
    assert findings(cli, own.address) == set() and findings(cli, again.address) <= {("AGAIN/billing", "reader-replaced", "notice")}
    for consumer in (quick, slow):
        assert consumer.publish(1) == consumer.consume(1) == [31]
        assert findings(cli, consumer.address) == {(f"{consumer.stream}/billing", "skipped-records", "warning")}
        assert "skipped at least 25 messages" in cli.run("doctor", "-v", consumer.address).out
        cli.run("group", "undo", consumer.address, "--yes", "--recreate").ok()
        assert consumer.consume(26) == list(range(6, 32)) and findings(cli, consumer.address) == set()


@contextlib.contextmanager
def variables(cli: Cli, **values: str) -> Iterator[None]:
    before = cli.environment
    cli.environment = before | values
    yield
    cli.environment = before


def logs_in(cli: Cli, address: str, secret: str, **login: str) -> None:
    """The server refuses a client without the login. With it, neither the output nor the snapshot has the secret."""
    refused = cli.run("group", "list", address)
    assert refused.code != 0 and ("refused the credentials" in refused.err or "certificate" in refused.err), refused
    with variables(cli, **login):
        shown = cli.run("group", "describe", address, "--format", "json").ok()
        cli.run("group", "snapshot", "create", address, "--name", uuid.uuid4().hex).ok()
    stored = [file.read_text() for file in pathlib.Path(cli.folder.name).rglob("*") if file.is_file()]
    assert "billing" in shown and stored and not any(secret in text for text in [shown, *stored])


def test_each_login_works(cli: Cli, tmp_path: pathlib.Path) -> None:
    key, seed, creds = Key(nkeys.PREFIX_BYTE_USER), tmp_path / "user.nk", tmp_path / "user.creds"
    seed.write_text(key.seed + "\n")
    logins: list[tuple[dict[str, Any], dict[str, str], dict[str, str]]] = [
        (
            {"authorization": {"user": "ops", "password": SECRET}},
            {"user": "ops", "password": SECRET},
            {"NATS_USER": "ops", "NATS_PASSWORD": SECRET},
        ),
        ({"authorization": {"token": SECRET}}, {"token": SECRET}, {"NATS_TOKEN": SECRET}),
        ({"authorization": {"users": [{"nkey": key.public}]}}, {"nkeys_seed_str": key.seed}, {"NATS_NKEY": str(seed)}),
        (operator_mode(creds), {"user_credentials": str(creds)}, {"NATS_CREDS": str(creds)}),
    ]
    secrets = [SECRET, SECRET, key.seed, creds.read_text().splitlines()[-2]]
    for (settings, of_client, of_milepost), secret in zip(logins, secrets, strict=True):
        with Server(current(), tmp_path, **settings) as server, Client(server, **of_client) as js:
            logs_in(cli, filled(js, 1).address, secret, **of_milepost)


@pytest.mark.parametrize("is_tls_first", [False, True])
def test_tls_with_a_client_certificate(cli: Cli, js: Client, tmp_path: pathlib.Path, is_tls_first: bool) -> None:
    files = {"cert_file": "server.pem", "key_file": "server-key.pem", "ca_file": "client-ca.pem"}
    tls = {name: str(FIXTURES / file) for name, file in files.items()} | {"verify": True, "handshake_first": is_tls_first}
    identity = {"NATS_CERT": str(FIXTURES / "client.pem"), "NATS_KEY": str(FIXTURES / "client-key.pem")}
    with Server(current(), tmp_path, tls=tls) as server:
        address = f"nats+tls://localhost:{server.port}?tls_first={str(is_tls_first).lower()}"
        for login in (identity, {"NATS_CA": AUTHORITY}):
            with variables(cli, **login):
                ran = cli.run("group", "list", address)
            assert ran.code != 0 and "certificate" in ran.err.lower(), ran
        with variables(cli, NATS_CA=AUTHORITY, **identity):
            assert cli.run("group", "list", address, "--format", "json").json()["readers"] == []
    ran = cli.run("group", "list", js.address.replace("nats:", "nats+tls:"))
    assert ran.code != 0 and "does not offer" in ran.err, ran


def test_a_missing_right_is_named_instead_of_a_timeout(cli: Cli, tmp_path: pathlib.Path) -> None:
    viewer = {"user": "viewer", "password": SECRET, "permissions": {"publish": READING, "subscribe": "mine.>"}}
    users = [{"user": "ops", "password": SECRET}, viewer]
    profile = pathlib.Path(cli.folder.name) / "milepost" / "config.toml"
    profile.parent.mkdir(exist_ok=True)
    profile.write_text(f'[profiles.viewer]\nnats.user = "viewer"\nnats.password = "{SECRET}"\n')
    with Server(current(), tmp_path, authorization={"users": users}) as server, Client(server, user="ops", password=SECRET) as js:
        consumer = filled(js, 3)
        # The variable is for another server, and the profile goes first.
        with variables(cli, NATS_CREDS=str(tmp_path / "absent")):
            ran = cli.run("group", "list", server.address, "--profile", "viewer")
        assert ran.code != 0 and "set inbox_prefix" in ran.err, ran
        assert "billing" in cli.run("group", "list", f"{server.address}?inbox_prefix=mine", "--profile", "viewer").ok()
        ran = cli.run("group", "reset", f"{consumer.address}?inbox_prefix=mine", "latest", "--yes", "--profile", "viewer")
        assert ran.code != 0 and "$JS.API.CONSUMER.RESET.ORDERS.billing" in ran.out + ran.err, ran
        assert consumer.info()["num_pending"] == 3


def test_a_domain_is_reached_through_a_leaf_node(cli: Cli, tmp_path: pathlib.Path) -> None:
    link = f"127.0.0.1:{free_port()}"
    with (
        Server(current(), tmp_path, "hub", leafnodes={"listen": link}) as hub,
        Server(current(), tmp_path, "edge", leafnodes={"remotes": [{"url": f"nats-leaf://{link}"}]}) as leaf,
        Client(hub) as js,
    ):
        consumer = filled(js, 5)
        consumer.address = f"{leaf.address}/ORDERS/billing?domain=hub"
        wait_until(lambda: cli.run("group", "describe", consumer.address).code == 0, "the leaf did not reach the hub", 0.2)
        move(cli, consumer, "4")
        assert consumer.consume(2) == [4, 5]
        assert cli.run("group", "list", leaf.address, "--format", "json").json()["readers"] == []
        assert "the option domain" in cli.run("group", "list", f"{leaf.address}?domain=other").err


def test_a_push_consumer_moves_only_without_its_subscriber(cli: Cli, js: Client) -> None:
    consumer = filled(js, 3, deliver_subject="pushed", ack_policy="none")
    subscription = js.run(js.connection.subscribe("pushed"))
    wait_until(lambda: consumer.info()["num_pending"] == 0, "the server pushed nothing")
    assert "a client subscribes to pushed" in refusal(cli, consumer, "2")
    js.run(subscription.unsubscribe())
    wait_until(lambda: not consumer.info().get("push_bound"), "the subscription stayed")
    move(cli, consumer, "2")
    assert consumer.info()["num_pending"] == 2


def test_a_cluster_moves_consumers_and_deletes_what_a_work_queue_skips(cli: Cli, tmp_path: pathlib.Path) -> None:
    with cluster(tmp_path, 3) as (servers, js):
        js.stream("ORDERS", retention="interest", num_replicas=3)
        consumer = Consumer(js, "ORDERS")
        consumer.has_keeper = consumer.keeper_stays = True
        conform(cli, consumer)
        queue = filled(js, 10, {"retention": "workqueue", "num_replicas": 3}, "QUEUE")
        assert "--irreversible" in refusal(cli, queue, "6")
        move(cli, queue, "6", "--irreversible")
        js.api("CONSUMER.LEADER.STEPDOWN.QUEUE.billing")
        wait_until(lambda: queue.state()["messages"] == 5, "the skipped messages stayed", 0.5)
        single = Consumer(js, "READY", num_replicas=1)
        assert findings(cli, single.address) == {("READY/billing", "store-unprotected", "notice")}
        servers[2].process.terminate()
        wait_until(lambda: "replica-offline" in cli.run("doctor", "-v", queue.address, "--timeout", "2").out, "no replica was missed", 0.5)


# A process starts with the peak memory of its parent, so a small parent measures.
MEASURE = """
import resource, subprocess, sys
subprocess.run(sys.argv[1:], check=True)
print(resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss, file=sys.stderr)
"""


@pytest.mark.parametrize("count", [1000, 10_000])
def test_benchmark_of_many_consumers(cli: Cli, js: Client, count: int) -> None:
    """Each consumer has its own position and lag in a stream with max_age, so each would like a request for its margin."""
    js.stream("ORDERS", storage="memory", max_consumers=count, max_age=3600 * SECOND_NS)
    Consumer(js, "ORDERS", "c0").produce(count)
    for index in range(1, count):
        Consumer(js, "ORDERS", f"c{index}", deliver_policy="by_start_sequence", opt_start_seq=index + 1)
    requests = js.run(js.connection.subscribe("$JS.API.>"))
    for form in ("table", "json"):
        js.run(js.connection.flush())
        before, started = requests.pending_msgs, time.monotonic()
        command = [sys.executable, "-c", MEASURE, cli.binary, "group", "list", js.address, "--format", form]
        ran = subprocess.run(command, env=cli.environment, capture_output=True, text=True, check=True)
        seconds, megabytes = time.monotonic() - started, int(ran.stderr.split()[-1]) * 1024 / 1e6
        js.run(js.connection.flush())
        asked = requests.pending_msgs - before
        print(f"{count} consumers as {form}: {asked} requests, {megabytes:.0f} MB, {seconds:.1f} s")
        assert (len(json.loads(ran.stdout)["readers"]) if form == "json" else ran.stdout.count("/ORDERS/c")) == count
        assert 0 < asked <= 20 + count / 200 and megabytes < 100


def test_an_undo_fails_if_the_messages_are_gone(cli: Cli, js: Client) -> None:
    consumer = filled(js, 10, {"retention": "interest"})
    moved = move(cli, consumer, "latest")
    cli.run(*shlex.split(moved["keeper"]["release"])[1:], "--yes", "--accept=last-copy").ok()
    wait_until(lambda: consumer.state()["messages"] == 0, "the stream kept the messages")
    ran = cli.run("group", "undo", consumer.address, "--yes")
    assert ran.code == 1 and "cannot go back to the saved position" in ran.err, ran


def test_readers_that_cannot_move_do_not_stop_a_restore(cli: Cli, js: Client) -> None:
    consumer = filled(js, 10)
    savepoint = pathlib.Path(__file__).parents[2] / "tests/flink/2.2/savepoint"
    cli.run("group", "snapshot", "create", consumer.address, f"flink://{savepoint}", "--name", "all").ok()
    move(cli, consumer, "latest")
    ran = cli.run("group", "snapshot", "restore", "all", "--yes")
    assert ran.code == 0 and "skipped flink://" in ran.err and consumer.consume(1) == [1], ran


def test_doctor_for_finds_a_client_that_finishes_nothing_unless_it_is_paused(cli: Cli, js: Client) -> None:
    def rules(consumer: Consumer) -> set[str]:
        found = json.loads(cli.run("doctor", consumer.address, "--for", "1s", "--format", "json").out)["findings"]
        return {finding["rule"] for finding in found}

    hung = filled(js, 3, name="HUNG", deliver_subject="deliveries")
    js.run(js.connection.subscribe("deliveries"))
    wait_until(lambda: hung.info()["num_ack_pending"] == 3, "the client got no messages")
    assert rules(hung) == {"unmoved-between-looks"}

    paused = filled(js, 3, name="PAUSED")
    with paused.reading():
        assert rules(paused) == {"reader-paused"}
