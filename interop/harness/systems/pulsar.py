"""Pulsar standalone, a real client, and the rig for the conformance suite."""

import base64
import contextlib
import hmac
import http.client
import http.server
import json
import pathlib
import shlex
import signal
import subprocess
import sys
import threading
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator, Sequence
from typing import Any

from harness.patience import PATIENCE_SECONDS, wait_until
from harness.record_check import Claim, RecordCheck
from harness.server import free_port
from harness.systems import install
from harness.systems.conformance import MovableRig

CLIENT = ("pulsar-client==3.13.0", "certifi==2026.10.19.post1")
CERTIFICATES = install.INTEROP.parent / "crates" / "tools" / "client" / "tests" / "fixtures"
SECRET = b"the tokens of the stories protect nothing"
OPENED = ("java.io", "java.nio", "sun.net", "jdk.internal.misc")
SETTINGS = {
    "clusterName": "standalone",
    "bindAddress": "127.0.0.1",
    "advertisedAddress": "127.0.0.1",
    "listeningInterface": "lo",
    "allowLoopback": "true",
    "allowEphemeralPorts": "true",
    "managedLedgerDefaultEnsembleSize": "1",
    "managedLedgerDefaultWriteQuorum": "1",
    "managedLedgerDefaultAckQuorum": "1",
    "diskUsageThreshold": "0.999",
    "diskUsageWarnThreshold": "0.99",
    "journalSyncData": "false",
    "journalMaxGroupWaitMSec": "1",
    "brokerDeleteInactiveTopicsEnabled": "false",
    "managedLedgerMaxUnackedRangesToPersist": "5",
    "maxMessageSize": "100000",
    # Each partition has many ledgers, whose ids have gaps, and a trim deletes soon.
    "managedLedgerMaxEntriesPerLedger": "4",
    "managedLedgerMinLedgerRolloverTimeMinutes": "0",
}


def token(role: str) -> str:
    def encoded(data: bytes) -> str:
        return base64.urlsafe_b64encode(data).decode().rstrip("=")

    signed = ".".join(encoded(json.dumps(part).encode()) for part in ({"alg": "HS256"}, {"sub": role}))
    return f"{signed}.{encoded(hmac.digest(SECRET, signed.encode(), 'sha256'))}"


def client_python() -> pathlib.Path:
    def make(folder: pathlib.Path) -> None:
        subprocess.run([sys.executable, "-m", "venv", str(folder)], check=True)
        subprocess.run([folder / "bin" / "python", "-m", "pip", "install", "--quiet", "--no-deps", *CLIENT], check=True)

    return install.once("pulsar-client", " ".join(CLIENT), make) / "bin" / "python"


def install_command_line(folder: pathlib.Path) -> None:
    """Puts the program `pulsar-client` into the folder. Like Pulsar's own script, it starts the tool with a file of settings."""
    settings = folder / "client.conf"
    settings.touch()
    tool = [*install.JAVA, "-cp", install.class_path("pulsar-tools"), "org.apache.pulsar.client.cli.PulsarClientTool", str(settings)]
    program = folder / "pulsar-client"
    program.write_text(f'#!/bin/sh\nexec {shlex.join(tool)} "$@"\n')
    program.chmod(0o755)


class Pulsar:
    """A server that wants a token or a client certificate, with a plain and an encrypted admin port. The role `admin` may do all."""

    def __init__(self, folder: pathlib.Path) -> None:
        self.port, self.tls_port, self.binary_port = free_port(), free_port(), free_port()
        providers = "org.apache.pulsar.broker.authentication.AuthenticationProvider"
        settings = {
            **SETTINGS,
            "webServicePort": self.port,
            "webServicePortTls": self.tls_port,
            "brokerServicePort": self.binary_port,
            "tlsCertificateFilePath": CERTIFICATES / "server.pem",
            "tlsKeyFilePath": CERTIFICATES / "server-key.pem",
            "tlsTrustCertsFilePath": CERTIFICATES / "client-ca.pem",
            "authenticationEnabled": "true",
            "authorizationEnabled": "true",
            "authenticationProviders": f"{providers}Token,{providers}Tls",
            "tokenSecretKey": f"data:;base64,{base64.b64encode(SECRET).decode()}",
            "superUserRoles": "admin",
            "brokerClientAuthenticationPlugin": "org.apache.pulsar.client.impl.auth.AuthenticationToken",
            "brokerClientAuthenticationParameters": f"token:{token('admin')}",
        }
        (folder / "standalone.conf").write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
        opens = [f"--add-opens=java.base/{package}=ALL-UNNAMED" for package in OPENED]
        java = [*install.JAVA, "-Xmx512m", *opens, "-cp", f"{install.jars('pulsar')}/*", "org.apache.pulsar.PulsarStandaloneStarter"]
        self.command = [*java, "-c", "standalone.conf", "-nfw", "-nss", "--bookkeeper-port", str(free_port())]
        self.log = folder / "log"
        self.process = self.spawn()

    def spawn(self) -> subprocess.Popen[bytes]:
        with self.log.open("a") as log:
            return subprocess.Popen(self.command, cwd=self.log.parent, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def restart(self, by: signal.Signals) -> None:
        self.process.send_signal(by)
        self.process.wait(PATIENCE_SECONDS)
        self.process = self.spawn()
        wait_until(self.is_ready, "Pulsar did not start again", 0.5)

    def is_ready(self) -> bool:
        assert self.process.poll() is None, self.log.read_text()[-4000:]
        with contextlib.suppress(OSError):
            return "public/default" in self.admin("GET", "namespaces/public")
        return False

    def admin(self, method: str, path: str, body: object = None) -> Any:
        request = urllib.request.Request(
            f"http://127.0.0.1:{self.port}/admin/v2/{path}",
            data=None if body is None else json.dumps(body).encode(),
            headers={"content-type": "application/json", "authorization": f"Bearer {token('admin')}"},
            method=method,
        )
        try:
            with urllib.request.urlopen(request, timeout=PATIENCE_SECONDS) as answer:
                return json.loads(answer.read() or "null")
        except urllib.error.HTTPError as error:
            raise OSError(f"{method} {path}: {error.code} {error.read()!r}") from error

    def namespace(self, name: str) -> str:
        self.admin("PUT", f"namespaces/public/{name}", {"replication_clusters": ["standalone"], "bundles": {"numBundles": 1}})
        return f"public/{name}"

    def address(self, path: str) -> str:
        return f"pulsar+http://127.0.0.1:{self.port}/{path}"


class Client:
    """See `interop/systems/pulsar/client.py`."""

    def __init__(self, server: Pulsar) -> None:
        program = install.INTEROP / "systems" / "pulsar" / "client.py"
        command = [str(client_python()), str(program), f"pulsar://127.0.0.1:{server.binary_port}", token("admin")]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def call(self, name: str, *arguments: object) -> Any:
        assert self.process.stdin and self.process.stdout
        print(json.dumps([name, arguments]), file=self.process.stdin, flush=True)
        return json.loads(self.process.stdout.readline())


@contextlib.contextmanager
def started(folder: pathlib.Path) -> Iterator[tuple[Pulsar, Client]]:
    with contextlib.ExitStack() as stack:

        def end(process: subprocess.Popen[Any]) -> None:
            process.kill()
            process.communicate()

        server = Pulsar(folder)
        stack.callback(lambda: end(server.process))
        client = Client(server)
        stack.callback(end, client.process)
        wait_until(server.is_ready, "Pulsar did not start", 0.5)
        yield server, client


@contextlib.contextmanager
def relay(server: Pulsar, before_reset: Callable[[], object]) -> Iterator[int]:
    """A port that passes requests on to the server, and calls a function before each reset of a cursor."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def pass_on(self) -> None:
            if self.path.endswith("/resetcursor"):
                before_reset()
            with contextlib.closing(http.client.HTTPConnection("127.0.0.1", server.port)) as connection:
                body = self.rfile.read(int(self.headers.get("content-length", 0)))
                connection.request(self.command, self.path, body, {name: self.headers[name] for name in ("authorization", "content-type")})
                answer = connection.getresponse()
                content = answer.read()
            self.send_response_only(answer.status)
            self.send_header("content-length", str(len(content)))
            self.send_header("connection", "close")
            self.end_headers()
            self.wfile.write(content)

        do_GET = do_POST = do_PUT = do_DELETE = pass_on

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as listener:
        threading.Thread(target=listener.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield listener.server_port
        finally:
            listener.shutdown()


class Subscription(MovableRig):
    """The subscription `billing` of the topic `orders`, in a new namespace."""

    system = "pulsar"
    has_keeper = True
    undo = "partial"

    def __init__(self, server: Pulsar, client: Client, namespace: str, partitions: int = 0) -> None:
        self.server, self.client = server, client
        self.namespace = server.namespace(namespace)
        self.topic = topic = f"{self.namespace}/orders"
        self.lanes = [f"{topic}-partition-{index}" for index in range(partitions)] or [topic]
        self.parent = server.address(self.namespace)
        self.address, self.absent = server.address(f"{topic}/billing"), server.address(f"{topic}/nobody")
        # The place of each number.
        self.places: dict[int, str] = {}
        self.check = RecordCheck()
        server.admin("PUT", f"persistent/{topic}/partitions" if partitions else f"persistent/{topic}", partitions or None)
        server.admin("PUT", f"persistent/{topic}/subscription/billing", {"ledgerId": -1, "entryId": -1})

    def produce(self, count: int, lane: int = 0) -> None:
        numbers = list(range(len(self.places) + 1, len(self.places) + count + 1))
        self.places.update(zip(numbers, self.client.call("produce", self.lanes[lane], numbers), strict=True))
        self.check.wrote(numbers)

    def stats(self) -> list[dict[str, Any]]:
        precise = "stats?getPreciseBacklog=true"
        return [self.server.admin("GET", f"persistent/{lane}/{precise}")["subscriptions"]["billing"] for lane in self.lanes]

    def backlog(self) -> int:
        return sum(lane["msgBacklog"] for lane in self.stats())

    def consume(self, count: int, leave: Sequence[int] = ()) -> list[int]:
        """Acknowledges all but the numbers in `leave`."""
        with self.reading():
            backlog = self.backlog()
            numbers = sorted(self.client.call("receive", count, list(leave)))
            left = backlog - len(self.check.processed(number for number in numbers if number not in leave))
            wait_until(lambda: self.backlog() == left, "the acknowledgements did not arrive")
        return numbers

    @contextlib.contextmanager
    def reading(self) -> Iterator[None]:
        self.client.call("subscribe", self.topic, "billing")
        yield
        self.client.call("close")
        wait_until(lambda: not any(lane["consumers"] for lane in self.stats()), "the consumer did not leave")

    def trim(self) -> None:
        """Deletes the ledgers that no subscription needs, as Pulsar does every two minutes."""
        for lane in self.lanes:
            self.server.admin("POST", f"persistent/{lane}/trim")

    def clean_up(self) -> None:
        """Waits until Pulsar has deleted the ledgers before the slowest cursor. The namespace must have no retention."""

        def is_trimmed(lane: str) -> bool:
            stats = self.server.admin("GET", f"persistent/{lane}/internalStats")
            slowest = min(int(cursor["markDeletePosition"].split(":")[0]) for cursor in stats["cursors"].values())
            # Pulsar always keeps the ledger with the last entry.
            return int(stats["ledgers"][0]["ledgerId"]) >= min(slowest, int(stats["lastConfirmedEntry"].split(":")[0]))

        def are_trimmed() -> bool:
            self.trim()
            return all(map(is_trimmed, self.lanes))

        wait_until(are_trimmed, "Pulsar did not clean up", 0.2)

    def unload(self) -> None:
        """The broker forgets the topic, and later loads its ledgers and cursors from the storage, as after a restart."""
        self.server.admin("PUT", f"persistent/{self.topic}/unload")

    def judge(self, skips: Claim = 0, replays: Claim = 0, has_retention: bool = False) -> None:
        """The record check, after Pulsar has cleaned up."""

        def read_on() -> None:
            (self.trim if has_retention else self.clean_up)()
            self.produce(1)
            self.consume(self.backlog())

        self.check.judge(read_on, skips, replays)

    @contextlib.contextmanager
    def without_room(self) -> Iterator[None]:
        limit = f"namespaces/{self.namespace}/maxSubscriptionsPerTopic"
        self.server.admin("POST", limit, 1)
        yield
        self.server.admin("DELETE", limit)

    def trim_to(self, record: int) -> None:
        def is_trimmed() -> bool:
            self.trim()
            return self.oldest() == self.places[record]

        wait_until(is_trimmed, "Pulsar deleted no ledger", 0.2)

    def oldest(self) -> str:
        """The place of the oldest entry in the first lane."""
        return f"{self.server.admin('GET', f'persistent/{self.lanes[0]}/internalStats')['ledgers'][0]['ledgerId']}:0"

    def at_port(self, port: int) -> str:
        return self.address.replace(f":{self.server.port}/", f":{port}/")

    def unreachable(self, port: int) -> str:
        return self.at_port(port)

    def lag(self) -> tuple[int, str]:
        return 6, "entries"

    def target(self, record: int) -> str:
        return self.places[record]

    def beyond_end(self) -> str:
        return "999999:0"
