"""Our command line on a cluster with TLS and SASL."""

import pytest

from harness.cli import Cli
from harness.patience import PATIENCE_SECONDS
from harness.secured import AUTHORITY, FIXTURES, PLAIN_PASSWORD, SCRAM, SCRAM_PASSWORD, Secured


@pytest.fixture
def secure(new_server, tools, tmp_path):
    one = Secured(new_server, tmp_path)
    one.create_users(tools)
    yield one
    one.server.end()


def config(folder, bootstrap, mechanism, password, **more):
    """A properties file as librdkafka reads it."""
    settings = {
        "bootstrap.servers": bootstrap,
        "security.protocol": "SASL_SSL",
        "sasl.mechanism": mechanism,
        "sasl.username": "alice",
        "sasl.password": password,
        "ssl.ca.location": AUTHORITY,
        **more,
    }
    file = folder / f"{mechanism}.properties"
    file.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    return str(file)


def test_tls_to_a_plain_port_is_named(cli, server, tmp_path):
    ran = cli.run("topic", "list", "--client-config", config(tmp_path, server.bootstrap, "PLAIN", PLAIN_PASSWORD))
    assert ran.code == 4 and "check that this port uses TLS" in ran.err, ran


def test_every_mechanism_is_spoken_over_tls(secure, pytestconfig, tmp_path, name):
    bootstrap = secure.bootstrap
    cli = Cli(pytestconfig.getoption("--cli"), secure.server)
    del cli.environment["MILEPOST_BOOTSTRAP"]
    cli.environment["MILEPOST_SNAPSHOTS"] = str(tmp_path / "snapshots")
    for mechanism in ["PLAIN", *SCRAM]:
        password = PLAIN_PASSWORD if mechanism == "PLAIN" else SCRAM_PASSWORD
        reach = ["--client-config", config(tmp_path, bootstrap, mechanism, password)]
        topic = f"{name}-{mechanism}"
        cli.run("topic", "create", topic, *reach).ok()
        cli.run("produce", topic, *reach, stdin="one\ntwo\n").ok()
        undo = cli.run("group", "create", topic, "1", "--topic", topic, "--yes", *reach)
        assert f"--client-config {reach[1]}" in undo.ok(), "the undo line reaches the same cluster"
        [group] = cli.run("group", "describe", topic, "--format", "json", *reach).json()["groups"]
        assert group["totals"]["lag"] == 1
        wrong = config(tmp_path, bootstrap, mechanism, "wrong")
        refused = cli.run("topic", "list", "--client-config", wrong, "--timeout", str(PATIENCE_SECONDS))
        assert refused.code == 1 and "[SASL_AUTHENTICATION_FAILED]" in refused.err, refused
    # Nobody that is trusted has signed this certificate.
    stranger = config(tmp_path, bootstrap, "PLAIN", PLAIN_PASSWORD, **{"ssl.ca.location": str(FIXTURES / "server.pem")})
    refused = cli.run("topic", "list", "--client-config", stranger, "--timeout", str(PATIENCE_SECONDS))
    assert refused.code == 4 and "certificate" in refused.err, refused
