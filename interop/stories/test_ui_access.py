"""Who sees records in the web UI, and who may change offsets: with roles, with the token, and with Kafka's own ACLs."""

import contextlib
import itertools
import json
import pathlib
import re
import threading
import urllib.parse
from collections.abc import Iterator
from typing import Any

import pytest
from confluent_kafka import Consumer
from confluent_kafka.admin import AclBindingFilter
from playwright.sync_api import expect

from harness import batches, team, wire
from harness.application import GuardedKafka, guarded_kafka
from harness.browser import CHROMIUM, barriers, chromium, tab
from harness.cli import Cli
from harness.patience import wait_until
from harness.server import Server
from harness.ways import visible
from harness.web import Web
from stories.test_ui import apply, committed, log_in, plan

pytestmark = [pytest.mark.skipif(not CHROMIUM, reason="no Chromium on this machine"), pytest.mark.own_binary]

ROUTER = pathlib.Path(__file__).parents[2] / "crates" / "tools" / "ui" / "src" / "routes" / "mod.rs"
MARK = "merger-with-acme"
# A trace shows no part of a record, but tells that the record, or its key, exists.
TRACED = 'traced"><header><h2>minutes:'
ROLES = """
[roles.payments]
users = ["ann"]
records = ["payments-*"]
move = ["payments-*"]
[roles.almost-all]
users = ["bob"]
records = ["*", "!board"]
move = ["*"]
[roles.only-moves]
users = ["max"]
move = ["*"]
[roles.all]
users = ["root"]
records = ["*"]
move = ["*"]
"""
# What a person can ask of the topic `minutes`, on any route.
QUESTIONS = [
    {},
    {"topic": "minutes"},
    {"lane": "minutes"},
    {"lane": "minutes:0"},
    {"lane": "minutes:0", "offset": "1"},
    {"lane": "minutes:0", "record": "1"},
    {"lane": "minutes", "record": "key"},
    {"lane": "minutes", "record": "ticket=17", "part": "header"},
    {"lane": "minutes", "record": "with-acme", "part": "value"},
    {"lane": "minutes:0", "skip": "1"},
    {"skip": "1"},
    {"lane": "minutes", "to": "earliest", "live": "true"},
    {"to": "group:board", "live": "true"},
    {"rule": "stuck"},
]


@pytest.fixture
def cli(pytestconfig: pytest.Config, own_server: Server) -> Iterator[Cli]:
    one = Cli(pytestconfig.getoption("--cli"), own_server)
    yield one
    one.end()


@pytest.fixture(scope="module")
def kafka(pytestconfig: pytest.Config, tmp_path_factory: pytest.TempPathFactory) -> Iterator[GuardedKafka]:
    with guarded_kafka(pytestconfig, tmp_path_factory.mktemp("kafka"), {}) as guarded:
        yield guarded


def routes() -> list[str]:
    """Returns the paths in the source of the router, so that no new one escapes the walk."""
    paths = sorted(set(re.findall(r'"(/[^"]*)" =>', ROUTER.read_text())))
    assert {"/", "/record", "/apply", "/api/peek"} <= set(paths)
    return paths


def routes_with_mark(web: Web) -> set[str]:
    """Asks each route each question about both groups, and follows the redirects of forms."""
    leaking = set()
    for path, group, question in itertools.product(routes(), ("payments-z", "board"), QUESTIONS):
        if path == "/login":
            continue
        url = f"{path}?{urllib.parse.urlencode({'name': group, **question})}"
        answers = [web.get(url)[1]]
        status, answer = web.post(url, **question)
        answers.append(web.get("/" + web.headers["Location"].removeprefix("./"))[1] if status == 303 else answer)
        if any(MARK in answer or TRACED in answer for answer in answers):
            leaking.add(path)
    return leaking


def test_no_route_shows_a_record_that_the_roles_hide(cli: Cli, own_server: Server, tmp_path: pathlib.Path) -> None:
    with own_server.connect() as connection:
        team.fill(connection, "payments-in", 1, 10)
        wire.create_topic(connection, "minutes")
        mark = MARK.encode()
        # A view repeats the key that a person searches for, so that key has no mark.
        marked = batches.batch([mark] * 5, keys=[mark] * 4 + [b"key"], headers=[(mark, mark), (b"ticket", b"17")])
        assert wire.produce(connection, "minutes", 0, marked)[0] == wire.NO_ERROR
        team.commit(connection, "payments-z", {("payments-in", 0): 4})
        team.commit(connection, "board", {("minutes", 0): 1})
    (tmp_path / "roles.toml").write_text(ROLES)
    (tmp_path / "users").write_text("".join(f"{user}=secret\n" for user in ("ann", "bob", "max", "eve", "root")))
    web = Web(cli, "--allow-changes", f"--roles={tmp_path}/roles.toml", f"--users={tmp_path}/users")
    # Each refusal is logged, and a pipe that nobody reads would fill.
    threading.Thread(target=web.running.process.stderr.read, daemon=True).start()

    # A subscription needs no right in the cluster.
    settings = {"bootstrap.servers": own_server.bootstrap, "group.id": "payments-z", "enable.auto.commit": False}
    with contextlib.closing(Consumer(settings)) as member:
        member.subscribe(["payments-in", "minutes"])
        wait_until(lambda: member.poll(0.2))

        # The first walk also fills each cache with the records.
        web.log_in("root", "secret")
        wait_until(lambda: MARK in web.get("/reader?name=payments-z&lane=minutes:0")[1])
        assert routes_with_mark(web) >= {"/reader", "/record", "/trace", "/plan", "/api/peek", "/api/plan"}
        for search in ("record=ticket%3D17&part=header", "record=with-acme&part=value"):
            assert web.get(f"/trace?name=board&lane=minutes&{search}")[1].count(TRACED) == 5
        for user in ("ann", "bob", "max", "eve"):
            web.log_in(user, "secret")
            assert routes_with_mark(web) == set(), user

        web.log_in("ann", "secret")
        assert "record 4" in web.get("/api/peek?name=payments-z")[1]
        # A pause would commit an offset in each topic of the subscription, and so open its records to Ann.
        for user in ("ann", "max", "root"):
            web.log_in(user, "secret")
            for change in ("to=0&lane=payments-in&live=true&begin=earliest", "to=0&lane=minutes&live=true"):
                refused = web.get(f"/plan?name=payments-z&{change}")[1]
                assert "roles forbid" in refused and "Apply this plan" not in refused, (user, visible(refused))

    # The result of a skip is open to people who may not see its record.
    web.log_in("root", "secret")
    assert "The plan was applied" in web.apply(skip := web.get("/plan?name=board&lane=minutes:0&skip=1")[1])
    operation = re.findall(r'name="plan" value="(\w+)"', skip)[0]
    web.log_in("max", "secret")
    status, result = web.get(f"/operation?id={operation}")
    assert status == 200 and MARK not in result


def test_the_api_tells_a_wrong_request_from_a_failure(cli: Cli, own_server: Server) -> None:
    with own_server.connect() as connection:
        team.fill(connection, "orders", 1, 10)
        team.commit(connection, "billing", {("orders", 0): 4})
    web = Web(cli)
    assert web.token == "", "anybody may read this cluster"
    for path, status in (
        ("peek?name=billing&lane=orders:0", 200),
        ("peek?name=billing&lane=orders:x", 400),
        ("peek?name=billing&lane=orders:7", 404),
        ("peek?name=billing&lane=other", 404),
        ("peek?name=nobody", 404),
        ("forecast?name=nobody", 404),
    ):
        assert web.get(f"/api/{path}")[0] == status, path


def test_a_page_with_credentials_shows_records_only_for_its_token(kafka: GuardedKafka) -> None:
    with kafka.server.connect() as connection:
        team.fill(connection, "app-mail", 1, 10)
        team.commit(connection, "app-mailer", {("app-mail", 0): 4})
    web = Web(kafka.machine(), "--allow-changes")
    assert "record 4" in web.get("/api/peek?name=app-mailer")[1]
    web.identity = {}
    assert web.get("/api/peek?name=app-mailer")[0] == 403
    assert json.loads(web.get("/api/describe?name=app-mailer")[1])["groups"][0]["totals"]["lag"] == 6

    with chromium() as browser, tab(browser) as page:
        page.goto(f"http://{web.host}/reader?name=app-mailer")
        expect(page.locator("main")).to_contain_text("Records and changes need the token")
        assert page.locator("#records, #move").count() == 0
        page.goto(f"http://{web.host}/plan?name=app-mailer&to=0")
        assert barriers(page) == []
        page.get_by_label("Token").fill(web.token)
        page.get_by_role("button", name="Use the token").click()
        page.get_by_role("link", name="app-mailer").click()
        expect(page.locator("#records")).to_contain_text("record 4")
        assert web.token not in page.url + page.content()
        plan(page, "1")
        apply(page)
    assert committed(kafka.server, "app-mailer", "app-mail") == 1


def revoke_read(kafka: GuardedKafka, user: str, prefix: str) -> None:
    rule: list[Any] = ["TOPIC", prefix, "PREFIXED", f"User:{user}", "*", "READ", "ALLOW"]
    for deleted in kafka.admin.delete_acls([AclBindingFilter(*rule)]).values():
        assert len(deleted.result()) == 1


def test_people_log_in_with_the_acls_of_kafka(kafka: GuardedKafka, tmp_path: pathlib.Path) -> None:
    with kafka.server.connect() as connection:
        for topic in ("orders", "payroll"):
            team.fill(connection, topic, 1, 10)
        team.commit(connection, "billing", {("orders", 0): 4, ("payroll", 0): 8})
        team.commit(connection, "audit", {("orders", 0): 99})
        team.commit(connection, "hr", {("payroll", 0): 2})
    (tmp_path / "client.properties").write_text("security.protocol=SASL_PLAINTEXT\n")
    cli = Cli(kafka.binary, kafka.server)
    kafka.machines.append(cli)
    web = Web(cli, "--allow-changes", "--login=PLAIN", f"--bootstrap={kafka.address}", f"--client-config={tmp_path}/client.properties")
    url = f"http://{web.host}"

    with chromium() as browser, tab(browser) as page:
        page.goto(f"{url}/reader?name=audit")
        log_in(page, "cleaner", "secret")
        # The cluster never hears of an acknowledgement or a silence, so only a role could allow one.
        expect(page.locator("#findings")).to_contain_text("Beyond log end")
        assert page.locator("a[href^=acknowledge], a[href^=silence]").count() == 0
        page.goto(f"{url}/findings")
        expect(page.locator("#open")).to_contain_text("audit")
        assert page.locator("a[href^=silence]").count() == 0
        for hidden in ("record?name=hr&lane=payroll:0", "record?name=billing&lane=payroll:0", "api/peek?name=hr"):
            assert "record 2" not in (text := page.request.get(f"{url}/{hidden}").text()) and "record 8" not in text

        page.goto(f"{url}/reader?name=billing")
        expect(page.locator("#records")).to_contain_text("record 4")
        expect(page.locator("#lanes tbody th")).to_have_text(["orders:0"])
        plan(page, "1")
        apply(page)
        assert committed(kafka.server, "billing") == 1
        web.log_in("application", "secret")
        assert web.get(page.url.removeprefix(url))[0] == 404, "the result is another person's"

        # This user may not delete the group, and the other one may not see all its offsets.
        refused = visible(web.apply(web.get("/plan?name=billing&delete=group")[1]))
        assert "The plan was not applied" in refused and "Undo" not in refused and "Plan again" in refused, refused
        page.goto(f"{url}/plan?name=billing&delete=group")
        page.get_by_role("button", name="Apply this plan").click()
        expect(page.get_by_role("checkbox", name="topics that you may not describe")).to_be_focused()
        assert barriers(page) == [] and committed(kafka.server, "billing", "payroll") == 8

        page.goto(f"{url}/reader?name=billing&lane=orders:0")
        expect(page.locator("#records")).to_contain_text("record 1")
        revoke_read(kafka, "cleaner", "orders")
        wait_until(lambda: "record 1" not in page.request.get(f"{url}/api/peek?name=billing").text())
        expect(page.locator("#records")).not_to_contain_text("record 1")
