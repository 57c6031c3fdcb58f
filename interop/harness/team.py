"""What surrounds the page of a team: a real nginx, receivers of webhooks, and clusters with real names and sizes."""

import base64
import contextlib
import dataclasses
import http.client
import http.server
import json
import os
import pathlib
import shutil
import signal
import socket
import subprocess
import threading
import time
import urllib.parse
from collections.abc import Iterator, Mapping
from typing import Any

from confluent_kafka import Consumer

from harness import batches, wire, wire_admin
from harness.cli import Cli
from harness.patience import PATIENCE_SECONDS, wait_until
from harness.secured import FIXTURES
from harness.server import Server
from harness.web import ready_addresses

NGINX = shutil.which("nginx", path=os.environ["PATH"] + ":/usr/sbin")
# nginx connects from here, so that other requests of this machine are not the proxy's.
PROXY_ADDRESS = "127.0.0.2"
PEOPLE = {"ann": "staff,payments", "pat": "platform", "vic": "staff"}

DOMAINS = ("checkout", "catalogue", "fulfilment", "loyalty", "pricing")
BIG = "payments.prod.eu-central-1.settlement.ledger-projector.read-model-rebuilder-v12"
BIG_TOPICS = {f"prod.eu-central-1.payments.settlement.ledger-entries-{number:02}.events.v3": 12 + number % 2 for number in range(40)}
# Its records are 45 minutes old, of 60.
URGENT = list(BIG_TOPICS)[37]


class Ui:
    """A running `milepost ui`. Its log is a file, because a pipe that nobody reads would fill."""

    def __init__(self, cli: Cli, *flags: str) -> None:
        self.command = [cli.binary, "ui", *flags]
        # As in the files of packages/team.
        self.environment = {**cli.environment, "MALLOC_ARENA_MAX": "2"}
        self.log_path = pathlib.Path(cli.folder.name, "ui.log")
        cli.running.append(self)
        self.start()

    def start(self) -> None:
        with self.log_path.open("a") as log:
            self.process = subprocess.Popen(self.command, env=self.environment, stdout=subprocess.PIPE, stderr=log, text=True)
        assert self.process.stdout
        with self.process.stdout as out:
            line = out.readline()
        assert line.startswith("milepost ready ui="), self.log()
        self.addresses, self.token = ready_addresses(line)

    def log(self) -> str:
        return self.log_path.read_text()

    def request(self, route: str, headers: Mapping[str, str] | None = None, port: str = "ui", source: str = "127.0.0.1") -> tuple[int, str]:
        host = self.addresses[port].removeprefix("http://")
        connection = http.client.HTTPConnection(host, timeout=PATIENCE_SECONDS, source_address=(source, 0))
        with contextlib.closing(connection):
            method, path = route.split(" ")
            connection.request(method, path, headers={"Origin": f"http://{host}", **(headers or {})})
            response = connection.getresponse()
            return response.status, response.read().decode()

    def metrics(self) -> dict[str, float]:
        lines = self.request("GET /metrics", port="metrics")[1].splitlines()
        return {series: float(value) for series, value in (line.rsplit(" ", 1) for line in lines if not line.startswith("#"))}

    def stop(self) -> int:
        self.process.send_signal(signal.SIGTERM)
        return self.process.wait(PATIENCE_SECONDS)

    def end(self) -> None:
        self.process.kill()
        self.process.wait()


@dataclasses.dataclass
class Message:
    path: str
    body: dict[str, Any]
    time_ms: int


class Receiver(http.server.ThreadingHTTPServer):
    """Takes messages on any path, unless `status` refuses them."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Receiving)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.messages: list[Message] = []
        self.status = 200
        self.headers: dict[str, str] = {}
        self.refusals_ms: list[int] = []
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def server_close(self) -> None:
        self.shutdown()
        super().server_close()

    def bodies(self, path: str) -> list[dict[str, Any]]:
        return [one.body for one in self.messages if one.path == path]

    def alerts(self, path: str, rule: str) -> list[dict[str, Any]]:
        return [alert for body in self.bodies(path) for alert in body["alerts"] if alert["rule"] == rule]


class Receiving(http.server.BaseHTTPRequestHandler):
    server: Receiver

    def do_POST(self) -> None:
        body, status = json.loads(self.rfile.read(int(self.headers["Content-Length"]))), self.server.status
        if status == 200:
            self.server.messages.append(Message(self.path, body, int(time.time() * 1000)))
        else:
            self.server.refusals_ms.append(int(time.time() * 1000))
        self.send_response(status)
        for name, value in self.server.headers.items():
            self.send_header(name, value)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, format: str, *arguments: Any) -> None:
        pass


def basic(user: str) -> dict[str, str]:
    return {"Authorization": "Basic " + base64.b64encode(f"{user}:secret".encode()).decode()}


@contextlib.contextmanager
def nginx(folder: pathlib.Path, port: int, upstream: str) -> Iterator[None]:
    """Offers a page with TLS below /Kafka/. It logs people in, and names them in the headers of oauth2-proxy."""
    (folder / "passwords").write_text("".join(f"{user}:{{PLAIN}}secret\n" for user in PEOPLE))
    groups = " ".join(f'{user} "{groups}";' for user, groups in PEOPLE.items())
    temporary = " ".join(f"{kind}_temp_path {folder}/{kind};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    (folder / "nginx.conf").write_text(f"""
        daemon off; master_process off; pid {folder}/nginx.pid; events {{}}
        http {{
            access_log off; {temporary}
            map $remote_user $user_groups {{ {groups} }}
            server {{
                listen 127.0.0.1:{port} ssl;
                ssl_certificate {FIXTURES}/server.pem; ssl_certificate_key {FIXTURES}/server-key.pem;
                location /Kafka/ {{
                    auth_basic milepost; auth_basic_user_file {folder}/passwords;
                    proxy_pass {upstream}/; proxy_bind {PROXY_ADDRESS}; proxy_read_timeout {PATIENCE_SECONDS}s;
                    proxy_set_header Host $http_host;
                    proxy_set_header X-Forwarded-Email $remote_user;
                    proxy_set_header X-Forwarded-Groups $user_groups;
                }}
            }}
        }}""")
    assert NGINX
    with subprocess.Popen([NGINX, "-e", "stderr", "-p", str(folder), "-c", "nginx.conf"]) as process:
        try:
            wait_until(lambda: process.poll() is not None or is_open(port))
            assert process.poll() is None
            yield
        finally:
            process.kill()


def is_open(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def write_profiles(cli: Cli, **servers: Server) -> None:
    """The profile `team`, which includes one for each server."""
    config = pathlib.Path(cli.folder.name, "milepost", "config.toml")
    config.parent.mkdir(exist_ok=True)
    own = "".join(f'[profiles.{name}]\nbootstrap.servers = "{server.bootstrap}"\n' for name, server in servers.items())
    config.write_text(f"[profiles.team]\ninclude = {json.dumps(list(servers))}\n{own}")


def fill(connection: wire.Connection, topic: str, partitions: int, count: int, age_ms: int = 0, retention_ms: int | None = None) -> None:
    wire.create_topic(connection, topic, partitions)
    if retention_ms:
        assert wire_admin.change_topic(connection, topic, ("retention.ms", 0, str(retention_ms))) == wire.NO_ERROR
    records = batches.batch([f"record {number}".encode() for number in range(count)], timestamp=int(time.time() * 1000) - age_ms)
    for partition in range(partitions):
        assert wire.produce(connection, topic, partition, records)[0] == wire.NO_ERROR


def commit(connection: wire.Connection, group: str, offsets: Mapping[tuple[str, int], int]) -> None:
    """A new server first loads its coordinators."""
    wanted = {partition: (offset, "") for partition, offset in offsets.items()}
    wait_until(lambda: set(wire.commit(connection, group, wanted, epoch=0).values()) == {wire.NO_ERROR})


def long_name(number: int) -> str:
    """Names differ in the middle or at the end, never in their first 24 characters."""
    return (
        f"prod.eu-central-1.commerce.{DOMAINS[number % 5]}.order-lifecycle-{number // 10:04}.projector-{('blue', 'green')[number // 5 % 2]}"
    )


def add_groups(server: Server, count: int) -> None:
    """Each reads one of 50 topics with three partitions."""
    topics = [f"prod.eu-central-1.commerce.{DOMAINS[number % 5]}.order-events-{number:02}.v1" for number in range(50)]
    with server.connect() as connection:
        for topic in topics:
            fill(connection, topic, 3, 100)
        for number in range(count):
            commit(connection, long_name(number), {(topics[number % 50], partition): 100 - number % 7 * 9 for partition in range(3)})


def add_big_group(server: Server) -> None:
    """500 partitions on 40 topics."""
    with server.connect() as connection:
        for topic, partitions in BIG_TOPICS.items():
            fill(connection, topic, partitions, 100, *((2_700_000, 3_600_000) if topic == URGENT else ()))
        offsets = {
            (topic, index): 100 - (index * 7 + at) % 40 for at, (topic, count) in enumerate(BIG_TOPICS.items()) for index in range(count)
        }
        commit(connection, BIG, offsets)


@contextlib.contextmanager
def stuck_members(server: Server, count: int) -> Iterator[None]:
    """Members of the big group that commit nothing."""
    settings = {"bootstrap.servers": server.bootstrap, "group.id": BIG, "enable.auto.commit": False, "max.poll.interval.ms": 7_200_000}
    members = [Consumer({**settings, "client.id": f"ledger-projector-7c9f6d5b84-{name}"}) for name in ("x2k4p", "m8qzt", "h5wnd")[:count]]

    def are_assigned() -> bool:
        for member in members:
            member.poll(0.05)
        sizes = [len(member.assignment()) for member in members]
        return all(sizes) and sum(sizes) == sum(BIG_TOPICS.values())

    try:
        for member in members:
            member.subscribe(list(BIG_TOPICS))
        wait_until(are_assigned)
        for member in members:
            member.pause(member.assignment())
        yield
    finally:
        for member in members:
            member.close()


def quoted(text: str) -> str:
    return urllib.parse.quote(text, safe="")
