"""One `milepost ui` for a team: notifications, metrics, the recorder, and the files of docs/team.md."""

import json
import pathlib
import re
import shlex
import socket
import time

import pytest
import yaml

from harness import team, wire, wire_admin
from harness.cli import Cli
from harness.packages import SOURCES
from harness.page import DOCS
from harness.patience import wait_until
from harness.secured import AUTHORITY, PLAIN_PASSWORD, Secured
from harness.server import free_port
from harness.team import Receiver, Ui

pytestmark = pytest.mark.own_binary

FAST = ("--listen=0", "--metrics=0", "--interval=0.2")


@pytest.fixture
def cli(pytestconfig, own_server):
    one = Cli(pytestconfig.getoption("--cli"), own_server)
    yield one
    one.end()


@pytest.fixture
def receiver():
    with Receiver() as one:
        yield one


def notify(cli, text):
    path = pathlib.Path(cli.folder.name, "notify.toml")
    path.write_text(f"begin_after_seconds = 1\nend_after_seconds = 2\n{text}")
    return f"--notify={path}"


def log_start(server, topic):
    with server.connect() as connection:
        return wire_admin.list_offset(connection, topic, 0, -2)[2]


@pytest.mark.parametrize(
    "own_server", [{"settings": {"log.retention.check.interval.ms": "500", "log.initial.task.delay.ms": "0"}}], indirect=True
)
def test_a_staged_loss_reaches_the_webhook_before_it_happens_and_once(cli, own_server, receiver):
    def stage(group):
        with own_server.connect() as connection:
            team.fill(connection, group, 1, 100, age_ms=2_700_000, retention_ms=3_600_000)
            team.commit(connection, group, {(group, 0): 10})
        wait_until(lambda: any(alert["reader"] == group for alert in receiver.alerts("/all", "near-loss")))

    with socket.create_server(("127.0.0.1", 0)) as dead:
        cli.environment["HOOK"] = f"{receiver.url}/all"
        routes = f"""
            [webhooks.a-dead-one]
            url = "http://127.0.0.1:{dead.getsockname()[1]}/SECRET"
            [webhooks.all]
            url = "${{env:HOOK}}"
            [webhooks.payments]
            url = "{receiver.url}/payments"
            format = "slack"
            groups = ["payments.*"]
            severity = "critical"
        """
        ui = Ui(cli, *FAST, notify(cli, routes), f"eu=kafka://{own_server.bootstrap}")
        stage("payments.billing")
        [alert] = receiver.alerts("/all", "near-loss")
        assert log_start(own_server, "payments.billing") == 0, "nothing is lost yet"
        assert (alert["status"], alert["severity"], alert["cluster"]) == ("begins", "critical", "eu")
        cost = r"unread records of payments.billing:0 in 1\dm(\d+s)?, as 7\d% of retention.ms is used; its lag is 90 records"
        assert re.search(cost, alert["cost"])
        assert "raise the retention" in alert["fix"] and alert["loss_ms"] > time.time() * 1000
        assert "payments.billing" in ui.request(f"GET {alert['link'].removeprefix(ui.addresses['ui'])}")[1]
        wait_until(lambda: len(re.findall(r'message sent webhook="(all|payments)" summary="[^"]*near-loss', ui.log())) == 2)
        ui.end()
        ui.start()
        stage("audit")
    # Had the restart repeated the first alert, it would have come with this one or before.
    assert [alert["reader"] for alert in receiver.alerts("/all", "near-loss")] == ["payments.billing", "audit"]
    [slack] = receiver.bodies("/payments")
    assert "CRITICAL: Near loss, payments.billing in eu" in json.dumps(slack["blocks"])
    wait_until(lambda: ui.metrics()['milepost_webhook_failing{webhook="a-dead-one"}'] == 1)
    assert "The webhook a-dead-one did not get" in ui.request("GET /")[1] and "SECRET" not in ui.request("GET /")[1] + ui.log()

    # One group reads in time. For the other, time passes.
    assert len(cli.run("consume", "audit", "--group", "audit", "-n", "90").lines()) == 90
    with own_server.connect() as connection:
        assert wire_admin.change_topic(connection, "payments.billing", ("retention.ms", 0, "1000")) == wire.NO_ERROR
    wait_until(lambda: log_start(own_server, "payments.billing") == 100)
    [lost] = wait_until(lambda: receiver.alerts("/all", "below-log-start"))
    assert lost["reader"] == "payments.billing" and "90" in lost["cost"] and lost["fix"]
    wait_until(lambda: len(receiver.alerts("/all", "near-loss")) == 4)
    assert {alert["reader"]: alert["outcome"] for alert in receiver.alerts("/all", "near-loss")[2:]} == {
        "audit": "cleared",
        "payments.billing": "lost",
    }
    assert ui.stop() == 0


@pytest.mark.parametrize("own_server", [{"settings": {"milepost.history.enable": "false"}}], indirect=True)
def test_it_outlasts_a_cluster_and_records_and_exports_both(cli, own_server, new_server, receiver):
    other = new_server().start()
    for server, offset in ((own_server, 4), (other, 7)):
        with server.connect() as connection:
            team.fill(connection, "orders", 1, 10)
            team.commit(connection, "billing", {("orders", 0): offset})
    team.write_profiles(cli, eu=own_server, us=other)
    own_server.kill()
    receiver.status = 503
    ui = Ui(cli, *FAST, "--profile=team", "--record", notify(cli, f'[webhooks.all]\nurl = "{receiver.url}/all"'))
    lag = 'kafka_consumergroup_lag{{cluster_name="{}",consumergroup="billing",topic="orders",partition="0"}}'.format
    wait_until(lambda: ui.metrics().get('milepost_exporter_up{cluster_name="eu"}') == 0 and ui.metrics().get(lag("us")) == 3)
    assert [ui.request(f"GET {path}", port=port)[0] for path in ("/livez", "/readyz") for port in ("ui", "metrics")] == [200] * 4
    wait_until(lambda: ui.metrics()['milepost_webhook_failures_total{webhook="all"}'] > 0)
    receiver.status = 200
    [away] = wait_until(lambda: receiver.alerts("/all", "poll-failed"))
    assert (away["cluster"], away["reader"], away["severity"]) == ("eu", None, "critical")

    own_server.start()
    wait_until(
        lambda: [ui.metrics().get(f'milepost_exporter_recorder_current{{cluster_name="{name}"}}') for name in ("eu", "us")] == [1, 1]
    )
    wait_until(lambda: [alert["status"] for alert in receiver.alerts("/all", "poll-failed")] == ["begins", "ends"])
    assert ui.log().count("recording into") == 1, "the other server has its own history"
    assert len(cli.run("consume", "orders", "--group", "billing", "-n", "1").lines()) == 1
    with own_server.connect() as connection:
        team.commit(connection, "billing", {("orders", 0): 9})
    [skip] = wait_until(lambda: receiver.alerts("/all", "skipped-records"))
    assert skip["cluster"] == "eu" and "--profile eu" in skip["fix"]

    # The exporter has the same series.
    exporter = cli.start("exporter", "--listen=0", "--interval=0.2", "--profile=eu")
    ui.addresses["exporter"] = exporter.line().split("listen=")[1]

    def agree():
        lines = ui.request("GET /metrics", port="exporter")[1].splitlines()
        wanted = {line for line in lines if re.match("kafka_|milepost_(consumergroup|group)_(?!expiry)", line) and "__" not in line}
        own = ui.request("GET /metrics", port="metrics")[1].replace('{cluster_name="eu"}', "").replace('cluster_name="eu",', "")
        return any("skipped_records" in line for line in wanted) and wanted <= set(own.splitlines())

    wait_until(agree, pause_seconds=0.2)
    cli.run(*shlex.split(skip["fix"])[1:], "--yes").ok()
    assert cli.run("consume", "orders", "--group", "billing", "-n", "1").lines() == ["record 5"]
    assert ui.stop() == 0


def test_one_flag_sends_a_test_message(cli, receiver):
    routes = f'[webhooks.json]\nurl = "{receiver.url}/json"\n[webhooks.slack]\nformat = "slack"\nurl = "{receiver.url}/slack"\n'
    accepted = cli.run("ui", notify(cli, routes), "--notify-test")
    assert len(accepted.lines()) == 2 and "knows only the status" in accepted.err
    assert receiver.bodies("/json")[0]["is_test"] and "test message" in receiver.bodies("/slack")[0]["text"]
    receiver.status = 404
    refused = cli.run("ui", notify(cli, routes), "--notify-test")
    assert refused.code == 1 and "status 404" in refused.err and receiver.url not in refused.err


def test_the_test_of_webhooks_warns_of_patterns_without_a_group(cli, own_server, receiver):
    with own_server.connect() as connection:
        team.fill(connection, "orders", 1, 10, age_ms=0, retention_ms=3_600_000)
        team.commit(connection, "payments-api", {("orders", 0): 10})
    routes = f'[webhooks.pay]\nurl = "{receiver.url}/json"\ngroups = ["payments.*", "*-api", "!test-*"]\n'
    ran = cli.run("ui", notify(cli, routes), "--notify-test")
    assert ran.code == 0 and ran.err.count("matches no group") == 1
    assert "'payments.*' of the webhook pay matches no group; did you mean 'payments*'?" in ran.err


def test_a_receiver_gets_the_pause_for_which_it_asks(cli, own_server, receiver):
    receiver.status, receiver.headers = 429, {"Retry-After": "3"}
    with own_server.connect() as connection:
        team.fill(connection, "orders", 1, 100, age_ms=2_700_000, retention_ms=3_600_000)
        team.commit(connection, "billing", {("orders", 0): 10})
    Ui(cli, *FAST, notify(cli, f'[webhooks.all]\nurl = "{receiver.url}/all"'))
    wait_until(lambda: receiver.refusals_ms)
    receiver.status = 200
    wait_until(lambda: receiver.messages)
    assert receiver.messages[0].time_ms - receiver.refusals_ms[-1] >= 3_000


def test_two_processes_do_not_send_the_same(cli, receiver):
    flag = notify(cli, f'[webhooks.all]\nurl = "{receiver.url}/all"')
    Ui(cli, *FAST, flag)
    second = cli.run("ui", *FAST, flag)
    assert second.code == 1 and "another `milepost ui` uses it" in second.err


def test_invalid_names_and_profiles_are_refused(cli, own_server):
    team.write_profiles(cli, eu=own_server, us=own_server)
    with pathlib.Path(cli.folder.name, "milepost", "config.toml").open("a") as config:
        config.write(
            '[profiles.deep]\ninclude = ["team"]\n[profiles.none]\ninclude = []\n'
            '[profiles.empty]\n[profiles.lacking]\ninclude = ["empty"]\n'
        )
    for arguments, words in (
        (["ui", "a=kafka://127.0.0.1:1", "a=kafka://127.0.0.1:2"], 'two clusters have the name "a"'),
        (["ui", "a b=kafka://127.0.0.1:1"], 'invalid name "a b"'),
        (["ui", "--profile=deep"], "includes others"),
        (["ui", "--profile=none"], "includes nothing"),
        (["ui", "--profile=team", "--schema-registry=http://127.0.0.1:1"], "several clusters"),
        (["ui", "--profile=lacking"], 'profile "empty" does not set bootstrap.servers'),
        (["ui", "--record", "--recorded", cli.folder.name, "kafka://127.0.0.1:1", "kafka://127.0.0.1:2"], "only one Kafka cluster"),
        (["ui", "--behind-proxy=https://a.test", "--user-header=X-User"], "add --trusted-proxy"),
        (["group", "list", "--profile=team"], "use one of these: eu, us"),
    ):
        ran = cli.run(*arguments)
        assert ran.code == 2 and words in ran.err, ran


def command_lines():
    folder = SOURCES / "team"
    unit = (folder / "milepost-ui.service").read_text().replace("\\\n", "")
    service = yaml.safe_load((folder / "compose.yaml").read_text())["services"]["milepost"]
    [pod] = [
        one["spec"]["template"]["spec"]
        for one in yaml.safe_load_all((folder / "kubernetes.yaml").read_text())
        if one["kind"] == "Deployment"
    ]
    return {
        "systemd": (re.search("ExecStart=(.*)", unit)[1].split()[2:], "127.0.0.1"),
        "compose": (service["command"], None),
        "kubernetes": (pod["containers"][0]["args"], "127.0.0.1"),
    }


@pytest.mark.parametrize("deployment", command_lines())
def test_the_command_of_each_deployment_runs_with_the_example_files(cli, own_server, receiver, deployment):
    settings, away = pathlib.Path(cli.folder.name, "milepost"), f"127.0.0.1:{free_port()}"
    settings.mkdir()
    for path in (SOURCES / "team").glob("*.toml"):
        (settings / path.name).write_text(re.sub(r"kafka\.\w+\.example\.com:9093", away, path.read_text()))
    cli.environment |= {"EU_PASSWORD": "a", "US_PASSWORD": "b", "PLATFORM_WEBHOOK": receiver.url, "PAYMENTS_WEBHOOK": receiver.url}
    flags, proxy = command_lines()[deployment]
    flags = [re.sub(r"=[\d.]+:\d+$", "=0", flag).replace("/etc/milepost", str(settings)) for flag in flags]
    ui = Ui(cli, *flags, "--timeout=1")
    wait_until(lambda: ui.request("GET /readyz")[0] == 200)
    status, body = ui.request("GET /api/list", {"Host": "milepost.example.com", "X-Forwarded-Email": "ann@example.com", "Origin": "https://milepost.example.com"})
    assert [one["name"] for one in json.loads(body)["sources"]] == ["eu", "us"] if proxy else status == 403
    assert ui.stop() == 0


def test_the_rights_of_the_manual_are_enough(pytestconfig, new_server, tmp_path, receiver):
    settings = {
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS",
        "milepost.history.enable": "false",
    }
    secured = Secured(new_server, tmp_path, more=settings)
    cli = Cli(pytestconfig.getoption("--cli"), secured.server)
    try:
        watching, _ = re.findall(r"```\n((?:milepost acl create .*\n)+)```", (DOCS / "team.md").read_text())
        for line in watching.splitlines():
            cli.run(*shlex.split(line.replace("--allow milepost", "--allow alice"))[1:], "--yes").ok()
        with secured.server.connect() as connection:
            team.fill(connection, "orders", 1, 100, age_ms=2_700_000, retention_ms=3_600_000)
            team.commit(connection, "billing", {("orders", 0): 10})
        login = tmp_path / "login.properties"
        login.write_text(
            f"security.protocol=SASL_SSL\nssl.ca.location={AUTHORITY}\nsasl.mechanism=PLAIN\nsasl.username=alice\nsasl.password={PLAIN_PASSWORD}\n"
        )
        flag = notify(cli, f'[webhooks.all]\nurl = "{receiver.url}/all"')
        ui = Ui(cli, *FAST, "--record", flag, f"--bootstrap={secured.bootstrap}", f"--client-config={login}")
        wait_until(lambda: receiver.alerts("/all", "near-loss"))
        wait_until(lambda: ui.metrics().get(f'milepost_exporter_recorder_current{{cluster_name="{secured.bootstrap}"}}') == 1)

        def lacks_no_permission():
            # The group never had members, so no permission would tell its resets from its commits.
            unseen = json.loads(ui.request("GET /api/doctor?name=billing")[1])["unseen"]
            return ["a consumer with assign()" in one["error"] for one in unseen] == [True]

        wait_until(lacks_no_permission, pause_seconds=0.5)
        assert "polls" not in ui.log() and "TOPIC_AUTHORIZATION_FAILED" in ui.request(f"GET /api/peek?name=billing&token={ui.token}")[1]
    finally:
        cli.end()
