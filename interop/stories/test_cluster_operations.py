"""Planned changes of a cluster, and a store that is down: clients keep their connections, their identities and their groups."""

import base64
import hashlib
import hmac
import itertools
import json
import os
import socket
import ssl
import threading
import time
import urllib.request
from types import SimpleNamespace

import pytest

from harness import batches, secured, wire
from harness.cluster import NAMES, Cluster, Operator
from harness.member import ANSWER_SECONDS, OUTLASTS_THE_STORY_MS, Refused
from harness.patience import PATIENCE_SECONDS, sleep_at_least, wait_until
from harness.proxy import Proxy
from harness.server import DidNotStart, free_port

pytestmark = pytest.mark.own_binary

FAMILIES = ["java", "librdkafka", "franz-go", "kafka-python", "kafkajs"]
NO_AUTO = {"enable_auto_commit": "false", "auto_offset_reset": "earliest"}
# No server takes a busy machine for a failure.
PATIENT = ("--failover-ms", "30000")
OUTAGE_SECONDS = int(os.environ.get("OUTAGE_SECONDS", 0))
SASL_HANDSHAKE, CREATE_ACLS, SASL_AUTHENTICATE, ALTER_USERS = 17, 30, 36, 51
# The first bytes of a seal in the store.
SEAL = b"MPob\x01\x03"
GROUP_AUTHORIZATION_FAILED = 30


@pytest.fixture
def start(pytestconfig, new_server, tmp_path, name):
    """Starts a cluster with one topic, whose owner is `a`. Returns it and its operator."""
    program = pytestconfig.getoption("--store-server")
    if not program:
        pytest.skip("no server compatible with S3 on this machine")
    made = []

    def make(flags=(), failover=PATIENT, **more):
        cluster = Cluster(new_server, program, str(tmp_path), (*failover, *flags), **more)
        operator = Operator(pytestconfig.getoption("--cli"), cluster)
        made.extend([cluster, operator.cli])
        operator.wait_for_warm()
        wait_until(lambda: operator.run("hand-over", "--to", "a").code == 0)
        cluster.create_topic(name, partitions=len(NAMES))
        operator.wait_for_warm()
        return cluster, operator

    yield make
    for one in made:
        one.end()


class Load(threading.Thread):
    """Calls `step(0)`, `step(1)` … and notes the longest call."""

    def __init__(self, step, pause_seconds=0):
        super().__init__(daemon=True)
        self.pause_seconds = pause_seconds
        self.step, self.done, self.longest, self.stops, self.error = step, 0, 0, False, None
        self.start()

    def run(self):
        try:
            while not self.stops:
                begun = time.monotonic()
                self.step(self.done)
                # The first step includes the start of the client.
                self.longest = max(self.longest, time.monotonic() - begun) if self.done else 0
                self.done += 1
                sleep_at_least(self.pause_seconds, "the load must leave processor time to the servers")
        except Exception as error:
            self.error = error

    def check(self):
        if self.error:
            raise self.error

    def end(self):
        self.stops = True
        self.join()
        self.check()


def go_on(loads):
    goals = {load: load.done + 2 for load in loads}
    wait_until(lambda: all([load.check() or load.done >= goal for load, goal in goals.items()]))


def commit(connection, group, topic, offset):
    """The error code, once the coordinator is ready."""

    def ready():
        code = wire.commit(connection, group, {(topic, 0): (offset, "")})[(topic, 0)]
        return code not in wire.NOT_READY and [code]

    return wait_until(ready, pause_seconds=0.005)[0]


def committed(connection, name):
    def ready():
        offsets, code = wire.fetch_offsets(connection, name, [(name, 0)])
        return code not in wire.NOT_READY and offsets[(name, 0)]

    return wait_until(ready)[0]


def is_refused(server, why):
    """A slow store is a reason too, so this starts the server until it gives the expected one."""
    wait_until(lambda: why in pytest.raises(DidNotStart, server.start).value.said)


def metrics(server):
    address = server.ready_line.split("metrics=")[1].strip()
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    return opener.open(f"http://{address}/metrics", timeout=PATIENCE_SECONDS).read().decode().splitlines()


def test_connections_outlast_hand_overs_and_each_request_is_handled_once(start, name):
    cluster, operator = start(("--metrics", "0"))
    batch, ahead = batches.batch([b"x" * 20_000]), 5

    def producer(partition, connection):
        unsent = b""

        def step(number):
            # Some requests are always on their way, and the last one is cut at another place each time.
            nonlocal unsent
            while len(connection.correlation_ids) < ahead:
                frame = connection.frame(wire.PRODUCE, 5, wire.produce_body(name, partition, batch))
                cut = (0, 2, 9_000)[number % 3]
                connection.send_bytes(unsent + frame[:cut])
                unsent = frame[cut:]
            assert wire.read_produce(connection.receive()) == (wire.NO_ERROR, number)

        return Load(step)

    connections = [server.connect() for server in cluster.servers.values()]
    loads = list(itertools.starmap(producer, enumerate(connections)))
    for successor in "bcab":
        go_on(loads)
        operator.hand_over(successor)
    go_on(loads)
    for load in loads:
        load.end()
    takeovers = operator.status()["takeovers"][-4:]
    assert [(one["server"], one["cause"]) for one in takeovers] == [(one, "hand-over") for one in "bcab"]
    assert 'milepost_cluster_takeovers_total{cause="hand-over"} 2' in metrics(cluster.servers["b"])
    requests = [line.split() for line in metrics(cluster.servers["c"]) if line.startswith("milepost_store_requests_total")]
    assert {name.split('"')[1] for name, count in requests if int(count) > 0} == {"create", "get", "list", "delete"}
    forwards = {"milepost_cluster_forwarded_connections 1", "milepost_ready 1"}
    wait_until(lambda: forwards <= set(metrics(cluster.servers["c"])))
    assert "choose one of b, " in operator.run("hand-over", "--to", "nobody").err
    is_refused(cluster.new("c"), "another process with the name c runs")
    for connection in connections:
        connection.socket.close()


def secure_settings(folder, ports):
    store = folder / "keystore.pem"
    store.write_bytes(b"".join((secured.FIXTURES / file).read_bytes() for file in ["server-key.pem", "server.pem"]))
    return lambda name, port: {
        "listeners": f"PLAINTEXT://127.0.0.1:{port},SECURE://127.0.0.1:{ports[name]}",
        "advertised.listeners": f"PLAINTEXT://127.0.0.1:{port},SECURE://localhost:{ports[name]}",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SECURE:SASL_SSL",
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": str(store),
        "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256",
        "listener.name.secure.plain.sasl.jaas.config": f'{secured.PLAIN_MODULE} required user_bob="word";',
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found": "true",
        "milepost.audit.file": str(folder / f"audit-{name}"),
        "milepost.audit.format": "json",
        "max.connections.per.ip.overrides": "127.0.0.7:1",
    }


def encrypted(port, source):
    connection = wire.Connection(f"127.0.0.1:{port}", source=source)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(secured.AUTHORITY)
    connection.socket = context.wrap_socket(connection.socket, server_hostname="localhost")
    return connection


def logged_in(port, source):
    connection = encrypted(port, source)
    assert connection.ask(SASL_HANDSHAKE, 1, wire.text("PLAIN")).i16() == wire.NO_ERROR
    assert connection.ask(SASL_AUTHENTICATE, 0, wire.blob(b"\0bob\0word")).i16() == wire.NO_ERROR
    return connection


def allow_reading(connection, group, principal, host):
    a_group, literal, read, allow = (wire.i8(3),) * 4
    acl = a_group + wire.text(group) + literal + wire.text(principal) + wire.text(host) + read + allow
    answer = connection.ask(CREATE_ACLS, 1, wire.array([acl]))
    assert (answer.i32(), answer.i32(), answer.i16()) == (0, 1, wire.NO_ERROR)


def test_the_owner_knows_the_user_address_and_listener_of_each_client(start, clients, tmp_path, name):
    ports = {one: free_port() for one in NAMES}
    user = f"SCRAM-SHA-256=[name=alice,password={secured.SCRAM_PASSWORD}]"
    cluster, operator = start(("--add-scram", user), settings=secure_settings(tmp_path, ports))
    with cluster.servers["b"].connect(source="127.0.0.7") as first:
        allow_reading(first, name, "User:bob", "127.0.0.9")
        # The forwarding server and the owner both count it.
        for server in cluster.servers.values():
            with pytest.raises((wire.Closed, OSError)), server.connect(source="127.0.0.7") as second:
                wire.api_versions(second)
    login = secured.login("librdkafka", "SCRAM-SHA-256", secured.SCRAM_PASSWORD)
    real = clients.start("librdkafka", SimpleNamespace(bootstrap=f"localhost:{ports['b']}"), **login)
    with (
        logged_in(ports["b"], "127.0.0.9") as allowed,
        logged_in(ports["b"], "127.0.0.8") as elsewhere,
        encrypted(ports["b"], "127.0.0.9") as stranger,
    ):
        wire.api_versions(stranger)
        for offset, owner in enumerate("acba"):
            operator.hand_over(owner)
            assert commit(allowed, name, name, offset) == wire.NO_ERROR
            assert commit(elsewhere, name, name, offset) == GROUP_AUTHORIZATION_FAILED
            assert real.produce(name, 0, first=offset, count=1) == [offset]
        with pytest.raises((wire.Closed, OSError)):
            commit(stranger, "open", name, 1)
    assert cluster.servers["c"].stop() == 0
    events = [json.loads(line) for line in (tmp_path / "audit-c").read_text().splitlines()]
    commits = {(one["principal"], one["address"], one["listener"]) for one in events if one["api"] == "OffsetCommit"}
    assert commits == {("User:bob", "127.0.0.9", "SECURE"), ("User:bob", "127.0.0.8", "SECURE")}
    changes = [(one["principal"], *one["changes"][0].values()) for one in events if one["api"] == "AlterCluster"]
    assert changes[-3:] == [
        ("Server:c", "owner", "a", "c"),
        ("User:ANONYMOUS", "successor", None, "b"),
        ("Server:c", "owner", "c", "b"),
    ]


def logged_in_as_alice(port):
    connection = encrypted(port, "127.0.0.1")

    def authenticate(message):
        answer = connection.ask(SASL_AUTHENTICATE, 0, wire.blob(message))
        assert (answer.i16(), answer.text() or "") == (wire.NO_ERROR, "")
        return answer.blob()

    assert connection.ask(SASL_HANDSHAKE, 1, wire.text("SCRAM-SHA-256")).i16() == wire.NO_ERROR
    first = b"n=alice,r=story"
    challenge = authenticate(b"n,," + first)
    nonce, salt, iterations = (field[2:] for field in challenge.split(b","))
    salted = hashlib.pbkdf2_hmac("sha256", secured.SCRAM_PASSWORD.encode(), base64.b64decode(salt), int(iterations))
    key, last = hmac.digest(salted, b"Client Key", "sha256"), b"c=biws,r=" + nonce
    signature = hmac.digest(hashlib.sha256(key).digest(), b",".join([first, challenge, last]), "sha256")
    authenticate(last + b",p=" + base64.b64encode(bytes(a ^ b for a, b in zip(key, signature, strict=True))))
    return connection


def test_deleting_a_user_ends_its_connections_at_all_servers(start, tmp_path):
    ports = {one: free_port() for one in NAMES}
    user = f"SCRAM-SHA-256=[name=alice,password={secured.SCRAM_PASSWORD}]"
    cluster, operator = start(("--add-scram", user), settings=secure_settings(tmp_path, ports))
    # These wait at their servers, and the next owner has not seen them.
    silent = [logged_in_as_alice(port) for port in ports.values()]
    active = [logged_in_as_alice(port) for port in ports.values()]
    operator.hand_over("b")
    for connection in active:
        wire.api_versions(connection)
    with logged_in(ports["c"], "127.0.0.1") as bob:
        # No tags in the header, one deletion for SCRAM-SHA-256, no new password.
        bob.ask(ALTER_USERS, 0, b"\0\2\6alice\1\0\1\0")
        for connection in active:
            assert connection.closed_by_server()
        for connection in silent:
            with pytest.raises((wire.Closed, OSError)):
                wire.metadata_error(connection, "any")
        wire.api_versions(bob)
    for connection in active + silent:
        connection.socket.close()
    assert "deleted user" in cluster.servers["b"].whole_log()


def test_a_server_without_the_authorizer_never_serves_a_cluster_with_acls(start, name):
    authorizer = {
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found": "true",
    }
    cluster, operator = start(settings=lambda server, _port: {} if server == "b" else authorizer)
    a, b, c = cluster.servers.values()

    def is_denied(server):
        with server.connect() as connection:
            return commit(connection, name, name, 1) == GROUP_AUTHORIZATION_FAILED

    with a.connect() as connection:
        allow_reading(connection, name, "User:bob", "*")
    assert b.wait() == 1
    assert "set authorizer.class.name" in b.log_tail(1)
    assert operator.run("hand-over", "--to", "b").code != 0
    with pytest.raises(DidNotStart):
        b.start()
    assert (operator.status()["owner"], is_denied(c)) == ("a", True)

    # It is the first server after a stop of all. Each now waits for --failover-ms, because the last owner might live.
    assert (c.stop(), a.stop()) == (0, 0)
    b.flags[-1] = c.flags[-1] = "1200"
    b.join()
    assert b.wait() == 1
    assert "the data has ACLs" in b.log_tail(1)
    assert is_denied(c.join())


def test_without_the_store_the_owner_stays_or_stops_and_abandoned_requests_are_dropped(start, name):
    cluster, operator = start(failover=("--failover-ms", "2000"))
    cluster.store.end()
    owner = operator.status()["owner"]
    other = cluster.servers[min(set(NAMES) - {owner})]
    assert operator.run("hand-over").code == 1
    assert operator.status()["owner"] == owner
    assert cluster.servers[owner].stop() == 0
    with other.connect() as connection:
        connection.send(wire.PRODUCE, 5, wire.produce_body(name, 0, batches.batch([b"abandoned"])))
        connection.socket.shutdown(socket.SHUT_WR)
        assert connection.closed_by_server()
    assert "no server that answers" not in other.whole_log(), "it kept the request until its own time was up"


@pytest.fixture
def proxied(start):
    """A cluster, its operator, and a proxy between its servers and its store."""
    proxy = Proxy(None)

    def route(port):
        proxy.target = lambda: ("127.0.0.1", port)
        return proxy.port

    yield *start(route=route, flags=("--set", f"offsets.commit.timeout.ms={PATIENCE_SECONDS * 1000}")), proxy
    proxy.close()


def test_commits_go_on_although_the_store_stays_slower_than_the_first_time_limit(proxied, name):
    cluster, _, proxy = proxied
    proxy.delay_seconds = 2.1
    with cluster.servers["b"].connect() as connection:
        assert commit(connection, name, name, 7) == wire.NO_ERROR


def test_connections_outlast_a_successor_that_ends_before_it_owns_the_journal(proxied, name):
    cluster, operator, proxy = proxied
    with cluster.servers["a"].connect() as direct, cluster.servers["c"].connect() as forwarded:
        loads = [Load(lambda offset, one=one: commit(one, name, name, offset)) for one in (direct, forwarded)]
        go_on(loads)
        proxy.sent.clear()
        proxy.lost = SEAL
        operator.cli.start("cluster", "hand-over", "--to", "b", "--timeout", f"{PATIENCE_SECONDS}s")
        wait_until(lambda: proxy.sent.count(SEAL) >= 2, "the successor did not repeat its seal")
        cluster.servers["b"].kill()
        proxy.lost = None
        go_on(loads)
        for load in loads:
            load.end()


class Application:
    """A real client with a group and a topic of its own."""

    def __init__(self, clients, client, cluster, name, **settings):
        self.client, self.name, self.cluster, self.errors = client, f"{name}-{client}", cluster, []
        with cluster.servers["a"].connect() as connection:
            assert wire.create_topic(connection, self.name) == wire.NO_ERROR
        if client in ("java", "librdkafka", "kafka-python"):
            # These leave their groups if a commit keeps them from polling.
            settings["max_poll_interval_ms"] = 900_000
        self.member = clients.start(client, cluster, group=self.name, **NO_AUTO, **settings)
        self.member.subscribe(self.name)

    def insist(self, call):
        """Repeats a call whose error the library has passed on."""
        while True:
            try:
                return call()
            except Refused as refused:
                self.errors.append(refused.name)
                sleep_at_least(0.5, "the application backs off before a retry")

    def step(self, number):
        offset = self.insist(lambda: self.member.produce(self.name, 0, first=number, count=1))[0]
        while (0, offset, f"value-{number}") not in self.insist(lambda: self.member.poll(1)):
            pass
        self.position = offset + 1
        self.commit(number)

    def commit(self, _number):
        def once():
            self.member.tell("commit", mode="sync", metadata="")
            self.member.answer(ANSWER_SECONDS + OUTAGE_SECONDS)

        self.insist(once)

    def check(self):
        """Checks that nothing is lost. Returns whether the member is still in its generation."""
        with self.cluster.servers["a"].connect() as connection:
            assert committed(connection, self.name) == self.position
            _, members = wire.describe_group(connection, self.name)
            return [wire.heartbeat(connection, self.name, member, self.generation) for member, _, _ in members] == [0]

    def note_generation(self):
        with self.cluster.servers["a"].connect() as connection:
            _, [(member, _, _)] = wire.describe_group(connection, self.name)
            accepted = (one for one in range(1, 100) if wire.heartbeat(connection, self.name, member, one) == 0)
            self.generation = next(accepted)


def working(clients, cluster, name, **settings):
    """An application of each family, with its load."""
    if missing := [one for one in FAMILIES if not clients.has(one)]:
        pytest.skip(f"no toolchain for {missing} on this machine")
    applications = [Application(clients, client, cluster, name, **settings) for client in FAMILIES]
    loads = {one: Load(one.step, pause_seconds=0.1) for one in applications}
    go_on(loads.values())
    for application in applications:
        application.note_generation()
    return loads


def report(loads):
    for load in loads.values():
        load.end()
    kept = {application.client: application.check() for application in loads}
    for one, load in loads.items():
        errors = f"{len(one.errors)} errors {sorted(set(one.errors))}"
        print(f"{one.client}: longest step {load.longest:.2f} s, same generation: {kept[one.client]}, {errors}")
    # KafkaJS takes several errors of coordinators for a rebalance.
    assert all(is_kept or client == "kafkajs" for client, is_kept in kept.items()), kept


def test_a_rolling_restart_fails_no_request_and_rebalances_no_group(start, clients, name):
    cluster, operator = start(settings=lambda _name, _port: {"milepost.store.write.interval.ms": 0})
    loads = working(clients, cluster, name, session_timeout_ms=OUTLASTS_THE_STORY_MS)
    # Each server owns the journal when its turn comes.
    for server, successor in ["ab", "bc", "ca"]:
        with cluster.servers[successor].connect() as connection:
            probe = Load(lambda offset: commit(connection, name, name, offset), pause_seconds=0.01)
            go_on([probe])
            operator.restart(server)
            go_on([probe])
            probe.end()
        print(f"restart of {server}: the server paused for {probe.longest:.3f} s")
        go_on(loads.values())
    assert [one["cause"] for one in operator.status()["takeovers"][-3:]] == ["hand-over"] * 3
    report(loads)


def test_a_store_that_is_down_rebalances_no_group(start, clients, name):
    """OUTAGE_SECONDS=600 makes this the measurement of docs/stores.md, with the usual sessions of 45 s."""
    cluster, operator = start(failover=() if OUTAGE_SECONDS else PATIENT)
    loads = working(clients, cluster, name, session_timeout_ms=45_000 if OUTAGE_SECONDS else OUTLASTS_THE_STORY_MS)
    for application, load in loads.items():
        load.step = application.commit
    go_on(loads.values())
    epoch = operator.status()["epoch"]
    cluster.store.end()
    wait_until(lambda: not operator.status()["store_reachable"])
    with cluster.servers["b"].connect() as connection:
        assert wire.commit(connection, name, {(name, 0): (1, "")}) == {(name, 0): wire.COORDINATOR_LOAD_IN_PROGRESS}
    sleep_at_least(OUTAGE_SECONDS, "the clients must outlast an outage of this length")
    cluster.store.start()
    for application, load in loads.items():
        load.step = application.step
    go_on(loads.values())
    assert operator.status()["epoch"] == epoch
    report(loads)
