"""Clients that log in with the tokens of an identity provider (OAUTHBEARER)."""

import json
import pathlib
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from types import SimpleNamespace

import pytest

from harness.member import Refused
from harness.patience import sleep_at_least
from harness.server import free_port

FIXTURES = pathlib.Path(__file__).parents[2] / "crates" / "common" / "login" / "tests" / "fixtures"
CLASSES = "org.apache.kafka.common.security.oauthbearer"
MODULE = f"{CLASSES}.OAuthBearerLoginModule"
# How long a login lasts before the client must renew it.
SESSION_SECONDS = 3


def tokens():
    """A token for `alice` for each algorithm."""
    return dict(line.split(" ") for line in (FIXTURES / "tokens.txt").read_text().splitlines())


class Provider(BaseHTTPRequestHandler):
    """Has its public keys at /keys, a token for `alice` at /token, and one with another signature at /forged."""

    def do_GET(self):
        self.reply((FIXTURES / "identity-provider.json").read_text())

    def do_POST(self):
        self.rfile.read(int(self.headers["content-length"]))
        token = tokens()["RS256"]
        if self.path == "/forged":
            token = token.rpartition(".")[0] + "." + tokens()["RS512"].rpartition(".")[2]
        self.reply(json.dumps({"access_token": token, "token_type": "Bearer", "expires_in": 3600}))

    def reply(self, text):
        self.send_response(200)
        self.send_header("content-type", "application/json")
        self.send_header("content-length", str(len(text)))
        self.end_headers()
        self.wfile.write(text.encode())

    def log_message(self, *_):
        pass


@pytest.fixture
def provider(monkeypatch):
    server = ThreadingHTTPServer(("127.0.0.1", 0), Provider)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    url = f"http://127.0.0.1:{server.server_port}"
    # Java connects only to addresses that this property allows.
    allowed = ",".join(f"{url}/{path}" for path in ["keys", "token", "forged"])
    monkeypatch.setenv("JAVA_TOOL_OPTIONS", f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={allowed}")
    yield url
    server.shutdown()
    server.server_close()


@pytest.fixture
def with_tokens(new_server, provider, against_kafka):
    """The address of a listener for tokens, on a server that also has a plain one."""
    plain, secured = free_port(), free_port()
    prefix = "listener.name.tokens.oauthbearer"
    settings = {
        "listeners": f"PLAINTEXT://127.0.0.1:{plain},TOKENS://127.0.0.1:{secured}",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,TOKENS:SASL_PLAINTEXT",
        "inter.broker.listener.name": "PLAINTEXT",
        "sasl.enabled.mechanisms": "OAUTHBEARER",
        f"{prefix}.sasl.server.callback.handler.class": f"{CLASSES}.OAuthBearerValidatorCallbackHandler",
        f"{prefix}.sasl.jaas.config": f"{MODULE} required;",
        f"{prefix}.connections.max.reauth.ms": str(SESSION_SECONDS * 1000),
        "sasl.oauthbearer.jwks.endpoint.url": f"{provider}/keys",
        "sasl.oauthbearer.expected.issuer": "https://id.test",
        "sasl.oauthbearer.expected.audience": "kafka",
    }
    server = new_server(settings=settings, flags=[] if against_kafka else ["--log", "trace"])
    server.port = plain
    server.start()
    yield SimpleNamespace(bootstrap=f"127.0.0.1:{secured}", server=server)
    server.end()


def login(client, url):
    """The settings with which this client gets its tokens, with underscores instead of dots."""
    common = {
        "security_protocol": "SASL_PLAINTEXT",
        "sasl_mechanism": "OAUTHBEARER",
        "sasl_oauthbearer_token_endpoint_url": url,
    }
    match client:
        case "librdkafka":
            me = {"sasl_oauthbearer_client_id": "me", "sasl_oauthbearer_client_secret": "pencil"}
            return {**common, "sasl_oauthbearer_method": "oidc", **me}
        case "java":
            handler = {"sasl_login_callback_handler_class": f"{CLASSES}.OAuthBearerLoginCallbackHandler"}
            jaas = f'{MODULE} required clientId="me" clientSecret="pencil";'
            return {**common, **handler, "sasl_jaas_config": jaas}


@pytest.mark.parametrize("family", ["librdkafka", "java"])
def test_a_client_logs_in_with_a_token(with_tokens, provider, clients, family, name):
    settings = {"auto_offset_reset": "earliest", "enable_auto_commit": "false"}
    member = clients.start(family, with_tokens, group=name, **settings, **login(family, f"{provider}/token"))
    assert member.produce(name, partition=0, first=0, count=10) == list(range(10))
    member.subscribe(name)
    assert len(member.poll(10)) == 10
    member.commit()
    assert member.committed(name) == {0: (10, "")}
    member.close()


def test_a_forged_token_is_refused(with_tokens, provider, clients, name):
    member = clients.start("java", with_tokens, group=name, **login("java", f"{provider}/forged"))
    member.subscribe(name)
    with pytest.raises(Refused) as refused:
        member.poll(1)
    assert refused.value.name == "SaslAuthenticationException"


@pytest.mark.own_binary
@pytest.mark.parametrize("family", ["librdkafka", "java"])
def test_a_login_is_renewed_on_its_connection(with_tokens, provider, clients, family, name):
    start = {"auto_offset_reset": "earliest", "enable_auto_commit": "false"}
    member = clients.start(family, with_tokens, group=name, **start, **login(family, f"{provider}/token"))
    member.produce(name, partition=0, first=0, count=1)
    member.subscribe(name)
    assert len(member.poll(1)) == 1
    end = time.monotonic() + 2 * SESSION_SECONDS
    while time.monotonic() < end:
        member.commit()
        assert member.committed(name) == {0: (1, "")}
        sleep_at_least(0.1, "the requests must leave processor time to the server")
    log = with_tokens.server.whole_log()
    assert "renewed the login" in log
    assert "the SASL session has expired" not in log, "the server closes such a connection"


@pytest.mark.own_binary
def test_no_token_is_logged(with_tokens, provider, clients, name):
    member = clients.start("librdkafka", with_tokens, group=name, **login("librdkafka", f"{provider}/token"))
    member.produce(name, partition=0, first=0, count=1)
    log = with_tokens.server.whole_log()
    assert "alice" in log, "the log has the names of users"
    assert tokens()["RS256"].rpartition(".")[2] not in log
