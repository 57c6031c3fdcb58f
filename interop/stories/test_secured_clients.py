"""Logins over TLS: users that Kafka's tool creates, wrong passwords, and what the server's log says about them."""

import pytest

from harness.member import Refused
from harness.secured import PLAIN_PASSWORD, SCRAM_PASSWORD, Secured, login
from harness.server import Milepost


@pytest.fixture
def secure(new_server, tools, tmp_path):
    one = Secured(new_server, tmp_path)
    one.create_users(tools)
    yield one
    one.server.end()


@pytest.mark.usefixtures("network_threads")
def test_a_wrong_password_is_refused(secure, clients, name):
    settings = login("java", "SCRAM-SHA-256", "wrong")
    member = clients.start("java", secure, group=name, **settings)
    member.subscribe(name)
    with pytest.raises(Refused) as refused:
        member.poll(1)
    assert refused.value.name == "SaslAuthenticationException"


def test_kafka_configs_manages_users(secure, tools):
    shell = secure.create_users(tools)
    users = ["--entity-type", "users"]
    described = shell("kafka-configs", "--describe", *users).lines
    expected = "SCRAM credential configs for user-principal 'alice' are SCRAM-SHA-256=iterations=4096, SCRAM-SHA-512=iterations=4096"
    assert described == [expected]
    alice = [*users, "--entity-name", "alice"]
    shell("kafka-configs", "--alter", *alice, "--delete-config", "SCRAM-SHA-256")
    assert shell("kafka-configs", "--describe", *alice).lines == [expected.replace("SCRAM-SHA-256=iterations=4096, ", "")]


@pytest.mark.own_binary
def test_no_password_is_logged(new_server, tools, clients, tmp_path, name):
    secure = Secured(new_server, tmp_path, flags=["--log", "trace"])
    secure.create_users(tools)
    for mechanism, password in [("SCRAM-SHA-256", SCRAM_PASSWORD), ("PLAIN", PLAIN_PASSWORD)]:
        member = clients.start("librdkafka", secure, group=name, **login("librdkafka", mechanism, password))
        member.produce(name, partition=0, first=0, count=1)
    assert isinstance(secure.server, Milepost)
    log = secure.server.whole_log()
    assert "alice" in log, "the log has the names of users"
    assert SCRAM_PASSWORD not in log and PLAIN_PASSWORD not in log
    secure.server.end()
