"""Our command line asks before it changes something, and every answer except yes means no."""

import pytest

from harness.cli import Cli
from harness.screen import CONTROL_C, TERM


@pytest.fixture
def group(cli, name):
    """A group at 1 in the one partition of a topic of the same name."""
    cli.run("topic", "create", name, "-p", "1").ok()
    cli.run("produce", name, stdin="0\n1\n2\n").ok()
    cli.run("group", "create", name, "1", "--topic", name, "--yes").ok()
    return name


@pytest.mark.parametrize("verb", [["reset", "latest", "--all"], ["delete"]], ids=["reset", "delete"])
def test_a_signal_at_the_question_ends_it_and_changes_nothing(cli, group, verb):
    verb, *rest = verb
    for end in [lambda screen: screen.type(CONTROL_C), lambda screen: screen.send_signal(TERM)]:
        screen = cli.screen("group", verb, group, *rest)
        screen.until("Type yes to confirm:")
        end(screen)
        assert screen.ended() == 130
    screen = cli.screen("group", verb, group, *rest)
    screen.until("Type yes to confirm:")
    screen.type("no\r")
    assert screen.ended() == 1
    screen = cli.screen("group", verb, group, *rest)
    screen.until("Type yes to confirm:")
    screen.type("y\r")
    screen.until("y does not confirm")
    screen.type("no\r")
    assert screen.ended() == 1
    [partition] = cli.run("group", "describe", group, "--format", "json").json()["groups"][0]["partitions"]
    assert partition["offset"] == 1
    screen = cli.screen("group", verb, group, *rest)
    screen.until("Type yes to confirm:")
    screen.type("yes\r")
    assert screen.ended() == 0


def test_yes_does_not_apply_to_an_offset_that_has_moved_since_the_plan(cli, group):
    screen = cli.screen("group", "reset", group, "latest", "--all-topics")
    screen.until("Type yes to confirm:")
    cli.run("group", "reset", group, "2", "--all-topics", "--yes").ok()
    screen.type("yes\r")
    assert screen.ended() == 1
    [partition] = cli.run("group", "describe", group, "--format", "json").json()["groups"][0]["partitions"]
    assert partition["offset"] == 2


def test_the_questions_before_deleting_acls_and_users_name_the_cluster(new_server, pytestconfig, request, tmp_path):
    authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
    server = new_server({"authorizer.class.name": authorizer, "super.users": "User:ANONYMOUS"}).start()
    cli = Cli(pytestconfig.getoption("--cli"), server)
    request.addfinalizer(cli.end)
    password = tmp_path / "password"
    password.write_text("a long secret")
    rule = ["--allow", "alice", "--operation", "Read", "--topic", "orders"]
    cli.run("user", "create", "alice", "--password-file", str(password), "--yes").ok()
    cli.run("acl", "create", *rule, "--yes").ok()

    for command in (["acl", "delete", *rule], ["user", "delete", "alice"]):
        screen = cli.screen(*command)
        screen.until(f"on {server.bootstrap}?")
        screen.until("confirm:")
        screen.type("no\r")
        assert screen.ended() == 1
