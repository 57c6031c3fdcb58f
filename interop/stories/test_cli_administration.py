"""Users, ACLs, settings and brokers with milepost's own commands."""

import json
import pathlib
import shlex
import signal
import subprocess
import types
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from harness.cli import Cli
from harness.page import BLOCK, DOCS, Reader, shows
from harness.patience import PATIENCE_SECONDS, wait_until
from harness.secured import AUTHORITY, SCRAM, Secured
from harness.server import free_port
from harness.tools import Shell

SETTINGS = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
    "broker.rack": "east",
}


@pytest.fixture(scope="module")
def secured(new_server: Callable[..., Any], tmp_path_factory: pytest.TempPathFactory) -> Iterator[Secured]:
    one = Secured(new_server, tmp_path_factory.mktemp("administered"), more=SETTINGS)
    yield one
    one.server.end()


@pytest.fixture
def admin(pytestconfig: pytest.Config, secured: Secured) -> Iterator[Cli]:
    """The command line of a superuser."""
    one = Cli(pytestconfig.getoption("--cli"), secured.server)
    yield one
    one.end()


def run(cli: Cli, line: str, stdin: str = "") -> Any:
    return cli.run(*shlex.split(line), stdin=stdin)


def change(cli: Cli, line: str, stdin: str = "") -> Any:
    return run(cli, f"{line} --yes --format json", stdin).json()


def undo(cli: Cli, changed: Any) -> None:
    for line in changed["undo"].split(" && "):
        assert change(cli, line.removeprefix("milepost "))["written"]


def login(secured: Secured, folder: pathlib.Path, user: str, password: str, mechanism: str = SCRAM[0]) -> str:
    """The flags with which a command logs in."""
    file = folder / "client.properties"
    file.write_text(
        f"security.protocol=SASL_SSL\nssl.ca.location={AUTHORITY}\n"
        f"sasl.mechanism={mechanism}\nsasl.username={user}\nsasl.password={password}\n"
    )
    return f"--bootstrap {secured.bootstrap} --client-config {file}"


def test_a_user_is_created_changed_and_deleted(admin: Cli, secured: Secured, name: str, tmp_path: pathlib.Path) -> None:
    def logs_in(password: str, mechanism: str) -> bool:
        return bool(run(admin, f"topic list {login(secured, tmp_path, name, password, mechanism)}").code == 0)

    def mechanisms() -> list[str]:
        listed = run(admin, "user list --format json").json()["credentials"]
        return [one["mechanism"] for one in listed if one["user"] == name]

    run(admin, f"user create {name} --dry-run").ok()
    assert "--yes" in run(admin, f"user create {name}", "pencil").err
    for wrong, why in [("", "empty"), ("pencil\npen\n", "several lines")]:
        refused = run(admin, f"user create {name} --yes", wrong)
        assert refused.code and why in refused.err and "pencil" not in refused.err, refused
    assert mechanisms() == []

    created = run(admin, f"user create {name} --yes", "pencil\n")
    assert f"undo: milepost user delete {name}\n" in created.ok() and "pencil" not in created.out + created.err
    assert mechanisms() == SCRAM
    wait_until(lambda: all(logs_in("pencil", mechanism) for mechanism in SCRAM))
    completion = [admin.binary, "--", "milepost", "user", "delete", name[:-1]]
    assert subprocess.check_output(completion, env={**admin.environment, "_MILEPOST_COMPLETE": "fish"}, text=True).split() == [name]
    assert "already exists" in run(admin, f"user create {name} --yes", "other").err

    (tmp_path / "password").write_text("two words\r\n")
    assert change(admin, f"user alter {name} --password-file {tmp_path / 'password'}")["undo"] is None
    wait_until(lambda: all(logs_in("two words", mechanism) for mechanism in SCRAM))
    assert not logs_in("pencil", SCRAM[0])

    change(admin, f"acl create --allow {name} --operation Alter --cluster")
    assert "lock yourself out" in run(admin, f"user delete {name} --yes {login(secured, tmp_path, name, 'two words')}").err
    change(admin, f"user delete {name} --mechanism {SCRAM[0]}")
    assert mechanisms() == SCRAM[1:]
    change(admin, f"user delete {name}")
    assert mechanisms() == []
    assert "does not exist" in run(admin, f"user delete {name} --yes").err


def test_a_terminal_does_not_show_the_password(admin: Cli, secured: Secured, name: str, tmp_path: pathlib.Path) -> None:
    interrupted = admin.screen("user", "create", name)
    interrupted.until("New password")
    interrupted.send_signal(signal.SIGINT)
    assert interrupted.ended() != 0 and interrupted.is_restored()

    screen = admin.screen("user", "create", name)
    for prompt, keys in [("New password", "pencil\n"), ("Repeat it", "pencil\n"), ("Type yes", "yes\n")]:
        screen.until(prompt)
        screen.type(keys)
    assert screen.ended() == 0 and screen.is_restored() and "pencil" not in screen.text(), screen.text()
    wait_until(lambda: run(admin, f"topic list {login(secured, tmp_path, name, 'pencil')}").code == 0)


def test_the_shortcuts_let_an_application_work(admin: Cli, secured: Secured, name: str, tmp_path: pathlib.Path) -> None:
    run(admin, f"topic create {name}").ok()
    change(admin, f"user create {name}", "pencil")
    flags = login(secured, tmp_path, name, "pencil")
    produce, consume = f"produce {name} {flags}", f"consume {name} --group {name} --from earliest --count 1 {flags}"
    wait_until(lambda: "AUTHORIZATION_FAILED" in run(admin, produce, "one\n").err)
    change(admin, f"acl create --allow {name} --producer --topic {name}")
    run(admin, produce, "one\n").ok()
    assert "AUTHORIZATION_FAILED" in run(admin, consume).err
    granted = change(admin, f"acl create --allow {name} --consumer --topic {name} --group {name}")
    assert run(admin, consume).lines() == ["one"]
    # The producer already had Describe, so the undo leaves it.
    undo(admin, granted)
    left = run(admin, f"acl list --user {name} --format json").json()["acls"]
    assert [rule["operation"] for rule in left] == ["Write", "Create", "Describe"]
    for command in ("acl list", "user list"):
        assert "CLUSTER_AUTHORIZATION_FAILED" in run(admin, f"{command} {flags}").err


def test_rules_are_those_of_kafkas_tool(admin: Cli, secured: Secured, tools: Any, name: str) -> None:
    def rules(flags: str = f"--user {name}") -> Any:
        return run(admin, f"acl list {flags} --format json").json()["acls"]

    named = f"--producer --consumer --topic {name} --group {name} --transactional-id {name}"
    theirs = f"--add --allow-principal User:{name} {named} --resource-pattern-type prefixed"
    Shell(tools, secured.server)("kafka-acls", *theirs.split())
    wait_until(lambda: len(rules()) == 7)
    assert change(admin, f"acl create --allow {name} {named} --prefixed")["changes"] == []
    assert {rule["resource_type"] for rule in rules(f"--topic {name}-eu")} == {"topic"}
    change(admin, f"acl create --allow {name} --operation describe-configs --cluster --host 127.0.0.1")
    denied = change(admin, f"acl create --deny {name} --operation All --topic {name}")["changes"]

    before = rules()
    assert len(run(admin, f"acl delete --allow {name} --all --dry-run --format json").json()["changes"]) == 8
    assert "no ACL matches" in run(admin, f"acl delete --allow {name} {named} --yes").err
    assert rules() == before
    deleted = change(admin, f"acl delete --allow {name} --all")
    assert rules() == denied
    undo(admin, deleted)
    assert rules() == before


@pytest.mark.parametrize(
    ("flags", "why"),
    [
        ("--producer --topic t", "no user"),
        ("--allow a --consumer --topic t", "needs a group"),
        ("--allow a --producer --topic t --group g", "applies to --group"),
        ("--allow a --operation Read", "no resource"),
        ("--allow a --producer --topic t*", "--prefixed"),
        ("--allow a --producer --topic t --host example.com", "IP address"),
        ("--allow user:a --producer --topic t", "capital letter"),
    ],
)
def test_a_rule_without_an_effect_is_refused(admin: Cli, flags: str, why: str) -> None:
    refused = run(admin, f"acl create {flags} --yes")
    assert refused.code and why in refused.err, refused


@pytest.mark.parametrize(("kind", "setting"), [("topic", "retention.ms"), ("group", "consumer.session.timeout.ms")])
def test_settings_are_changed_and_restored(admin: Cli, name: str, kind: str, setting: str) -> None:
    def values(flags: str = "") -> dict[str, str]:
        listed = run(admin, f"{kind} config {name} {flags} --format json").json()["settings"]
        return {one["name"]: one["value"] for one in listed}

    run(admin, f"topic create {name}").ok()
    command = f"{kind} config {name}"
    planned = run(admin, f"{command} --set {setting}=50000 --dry-run")
    assert "50000" in planned.ok() and ("may delete records" in planned.err) == (kind == "topic")
    for wrong in (f"--set {setting}=soon --dry-run", "--set no.such=1 --yes", "--unset no.such --yes", f"--set {setting}=50000"):
        assert run(admin, f"{command} {wrong}").code, wrong
    assert values() == {} and setting in values("--all")

    first = change(admin, f"{command} --set {setting}=50000")
    assert values() == {setting: "50000"}
    assert not change(admin, f"{command} --set {setting}=50000")["written"]
    second = change(admin, f"{command} --unset {setting}")
    assert values() == {}
    undo(admin, second)
    assert values() == {setting: "50000"}
    undo(admin, first)
    assert values() == {}


def test_the_read_back_knows_the_spelling_of_brokers(admin: Cli, name: str) -> None:
    run(admin, f"topic create {name}").ok()
    flags = "--set 'cleanup.policy=compact, delete' --set min.cleanable.dirty.ratio=0.250"
    assert len(change(admin, f"topic config {name} {flags}")["changes"]) == 2
    assert "group retention" in run(admin, f"group config {name} --set offsets.retention.minutes=1 --yes").err


def test_doctor_fixes_a_setting_with_milepost(pytestconfig: pytest.Config, kafka_server: Callable[..., Any], name: str) -> None:
    # Only Kafka accepts the wrong setting.
    admin = Cli(pytestconfig.getoption("--cli"), kafka_server())

    def fixes() -> list[str]:
        findings = json.loads(run(admin, "doctor --format json").out)["findings"]
        return [one["fix"] for one in findings if one["rule"] == "offsets-topic-not-compacted"]

    run(admin, f"topic create {name}").ok()
    change(admin, f"group create {name} earliest --topic {name}")
    change(admin, "topic config __consumer_offsets --set cleanup.policy=compact,delete --accept retention")
    [fix] = fixes()
    assert fix == "milepost topic config __consumer_offsets --set cleanup.policy=compact"
    change(admin, fix.removeprefix("milepost "))
    assert fixes() == []
    admin.end()


def test_brokers_are_listed(admin: Cli, secured: Secured, against_kafka: bool) -> None:
    [broker] = run(admin, "cluster brokers --format json").json()["brokers"]
    assert broker["address"] == f"127.0.0.1:{secured.server.port}"
    # broker.rack has no effect on milepost's server.
    assert broker["rack"] == ("east" if against_kafka else None)


def test_the_readers_of_a_topic_are_listed(admin: Cli, name: str) -> None:
    for topic in (name, f"{name}-other"):
        run(admin, f"topic create {topic}").ok()
        run(admin, f"produce {topic}", "one\ntwo\n").ok()
    change(admin, f"group create {name}-both earliest --topic {name} --topic {name}-other")
    change(admin, f"group create {name}-other earliest --topic {name}-other")
    [group] = run(admin, f"group list --topic {name} --lag --format json").json()["groups"]
    assert (group["group"], group["totals"]["lag"]) == (f"{name}-both", 2)
    assert "does not exist" in run(admin, f"group list --topic {name}-none").err


@pytest.mark.own_binary
def test_the_page_on_security_works(pytestconfig: pytest.Config, tmp_path: pathlib.Path) -> None:
    address = f"localhost:{free_port()}"
    reader = Reader(pytestconfig.getoption("--cli"), types.SimpleNamespace(bootstrap=address), tmp_path)
    del reader.environment["MILEPOST_BOOTSTRAP"]
    servers: list[subprocess.Popen[str]] = []
    output = ""
    try:
        for language, block in BLOCK.findall((DOCS / "security.md").read_text().replace("localhost:9093", address)):
            if language == "sh" and block.startswith("milepost serve"):
                command = ["bash", "-c", f"exec {block}"]
                server = subprocess.Popen(command, env=reader.environment, cwd=tmp_path, stdout=subprocess.PIPE, text=True)
                servers.append(server)
                assert server.stdout and "listen=" in server.stdout.readline()
            elif language == "sh":
                output = reader.shell(block)
            elif language == "text":
                assert shows(block, output), output
        # The page ends with the user locked out.
        assert "AUTHENTICATION_FAILED" in reader.shell("! milepost topic list --client-config billing.properties")
    finally:
        for server in servers:
            server.kill()
            server.communicate(timeout=PATIENCE_SECONDS)
