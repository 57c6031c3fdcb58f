"""Configurations in the manner of common images, charts and guides start at the first attempt, or at the second after one message.

They are in `configurations/`. Their comments say how clients connect (`login`), whether the server is in a cluster (`cluster`), and which
settings the message must name (`change`). All set `num.partitions` to 4.
"""

import contextlib
import pathlib
import re
from collections.abc import Callable

import pytest

from harness.cli import Cli
from harness.cluster import CREDENTIALS, Store
from harness.patience import wait_until
from harness.secured import AUTHORITY, FIXTURES
from harness.server import DidNotStart, Milepost, free_port

pytestmark = pytest.mark.own_binary

FOLDER = pathlib.Path(__file__).parents[1] / "configurations"
FILES = sorted(path.name for path in FOLDER.iterdir() if path.name != "server-jaas.conf")
STORES = FIXTURES.parents[3] / "common" / "keys" / "tests" / "fixtures"
SECRETS = {"APP_PASSWORD": "tulip", "ZONE": "north"}


class Configured(Milepost):
    """A server that has no settings but those of its file or its variables."""

    READY = re.compile(r"milepost ready .*\n")

    def command(self) -> list[str]:
        return [*self.wrapper, *self.launch, "--data-dir", self.data, *self.flags]

    def listen(self) -> list[str]:
        return []


def noted(text: str, key: str) -> list[str]:
    return " ".join(re.findall(rf"^# {key}: (.*)$", text, re.MULTILINE)).split()


def client_settings(login: list[str], password: str) -> str:
    protocol, *mechanism = login or ["PLAINTEXT"]
    lines = [f"security.protocol={protocol}"]
    if protocol.endswith("SSL"):
        # The configurations with SASL_SSL have the key stores of Java, and those with SSL have PEM.
        lines += [f"ssl.ca.location={STORES / 'ca.pem' if mechanism else AUTHORITY}"]
    if protocol == "SSL":
        lines += [f"ssl.certificate.location={FIXTURES}/client.pem", f"ssl.key.location={FIXTURES}/client-key.pem"]
    if mechanism:
        lines += [f"sasl.mechanism={mechanism[0]}", "sasl.username=app", f"sasl.password={password}"]
    return "\n".join(lines)


@pytest.fixture
def configure(pytestconfig: pytest.Config, tmp_path: pathlib.Path, request: pytest.FixtureRequest) -> Callable[[str, str], Configured]:
    """Makes the server for the name and the text of a configuration."""
    stack = contextlib.ExitStack()
    request.addfinalizer(stack.close)

    def make(name: str, text: str) -> Configured:
        variables = [f"{key}={value}" for key, value in SECRETS.items()]
        if name.endswith(".env"):
            variables += [line for line in text.splitlines() if not line.startswith("#")]
            flags = ["--kafka-environment"]
        else:
            (tmp_path / name).write_text(text)
            flags = ["--config", str(tmp_path / name)]
        if noted(text, "cluster"):
            program = pytestconfig.getoption("--store-server")
            if not program:
                pytest.skip("no server compatible with S3 on this machine")
            store = Store(program, str(tmp_path))
            stack.callback(store.end)
            variables += [f"AWS_ENDPOINT_URL=http://127.0.0.1:{store.start().port}"]
            variables += [f"{key}={value}" for key, value in CREDENTIALS.items()]
            flags += ["--store", "s3://bucket/story", "--node", "a"]
        launch = [pytestconfig.getoption("--milepost"), "serve"]
        server = Configured(launch, str(tmp_path), flags=flags, wrapper=["env", *variables])
        stack.callback(server.end)
        return server

    return make


@pytest.mark.parametrize("file", FILES)
def test_a_configuration_starts_and_serves(
    file: str, configure: Callable[[str, str], Configured], pytestconfig: pytest.Config, tmp_path: pathlib.Path
) -> None:
    keystore, port = tmp_path / "keystore.pem", free_port()
    keystore.write_bytes((FIXTURES / "server-key.pem").read_bytes() + (FIXTURES / "server.pem").read_bytes())
    places = {"CLIENTS": port, "BROKERS": free_port(), "CONTROLLERS": free_port()}
    paths = {"HERE": FOLDER, "FIXTURES": FIXTURES, "KEYSTORE": keystore, "STORES": STORES}
    text = re.sub("@([A-Z]+)@", lambda found: str({**places, **paths}[found[1]]), (FOLDER / file).read_text())
    if changes := noted(text, "change"):
        with pytest.raises(DidNotStart) as refusal:
            configure(file, text).start()
        named = re.findall(r"^  - (?:invalid value|cannot set) ([a-z.]+)", refusal.value.said, re.MULTILINE)
        assert refusal.value.code == 2 and sorted(named) == sorted(changes), refusal.value.said
        text = "\n".join(line for line in text.splitlines() if line.split("=")[0] not in named)
    server = configure(file, text)
    server.port = port
    server.join()

    cli, client, login = Cli(pytestconfig.getoption("--milepost"), server), tmp_path / "client.properties", noted(text, "login")
    reach = ["--bootstrap", f"localhost:{port}", "--client-config", str(client)]
    client.write_text(client_settings(login, "tulip"))
    # A server of a cluster is ready before it owns the journal.
    wait_until(lambda: cli.run("topic", "list", *reach).code == 0, "the server does not answer")
    cli.run("topic", "create", "orders", *reach).ok()
    assert cli.run("topic", "list", "--no-headers", "--columns", "partitions", *reach).lines() == ["4"]
    if "PLAIN" in login:
        client.write_text(client_settings(login, "'tulip'"))
        assert "password" in cli.run("topic", "list", *reach).err
    assert "tulip" not in server.whole_log()
    cli.folder.cleanup()
