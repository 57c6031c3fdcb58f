"""The web page in a real Chromium: on our server, on a real Kafka, on NATS and on PostgreSQL."""

import contextlib
import json
import os
import pathlib
import re
import shlex
import signal
import socket
import time
import urllib.parse
import urllib.request
from collections.abc import Iterator
from typing import Any

import pytest
from confluent_kafka import Consumer
from playwright.sync_api import Locator, Page, expect

from harness import batches, wire, wire_admin
from harness.beside import Brokers
from harness.browser import CHROMIUM, barriers, chromium, looks, tab
from harness.cli import Cli
from harness.patience import PATIENCE_SECONDS, sleep_at_least, wait_until
from harness.secured import AUTHORITY, FIXTURES, PLAIN_PASSWORD, Secured
from harness.server import Server, free_port
from harness.systems import nats
from harness.systems.postgres import SlotRig, postgres

pytestmark = [pytest.mark.skipif(not CHROMIUM, reason="no Chromium on this machine"), pytest.mark.own_binary]

HOSTILE = [
    "<script>alert(1)</script>",
    '"><img src=x onerror=alert(1)>',
    "javascript:alert(1)//&name=other#",
    "--yes",
    "nats://127.0.0.1:1/a/b",
    "line\nend ‮ turned",
]


@pytest.fixture
def page() -> Iterator[Page]:
    with chromium() as browser, tab(browser) as one:
        yield one


@pytest.fixture
def own(pytestconfig: pytest.Config, own_server: Server) -> Iterator[Cli]:
    cli = Cli(pytestconfig.getoption("--cli"), own_server)
    yield cli
    cli.end()


def serve(cli: Cli, *flags: str, interval: str = "0.5") -> str:
    running = cli.start("ui", "--listen", "0", "--interval", interval, *flags)
    line = running.line()
    assert line.startswith("milepost ready ui="), running.rest()
    return line.split("ui=")[1]


def get(url: str) -> Any:
    with urllib.request.urlopen(url, timeout=PATIENCE_SECONDS) as response:
        return json.load(response)


def fill(server: Server, topic: str, count: int, **groups: int) -> None:
    with server.connect() as connection:
        wire.create_topic(connection, topic)
        records = batches.batch([f"record {number}".encode() for number in range(count)], timestamp=int(time.time() * 1000))
        assert wire.produce(connection, topic, 0, records)[0] == wire.NO_ERROR
    for group, offset in groups.items():
        commit(server, group, topic, offset)


def commit(server: Server, group: str, topic: str, offset: int, metadata: str = "") -> None:
    """As another tool would. A new Kafka cluster first creates and loads its topic of offsets."""
    with server.connect() as connection:

        def is_stored() -> bool:
            wire.find_coordinator(connection, group)
            return set(wire.commit(connection, group, {(topic, 0): (offset, metadata)}, epoch=0).values()) == {wire.NO_ERROR}

        wait_until(is_stored)


def committed(server: Server, group: str, topic: str = "orders") -> int:
    with server.connect() as connection:
        return int(wire.committed(connection, group, topic))


def line(page: Page, name: str) -> Locator:
    return page.locator("tbody tr").filter(has=page.get_by_role("link", name=name, exact=True))


def plan(page: Page, target: str) -> None:
    page.get_by_label("Target").fill(target)
    page.get_by_role("button", name="Show the plan").click()
    page.wait_for_url("**/plan?*")


def apply(page: Page, result: str = "The plan was applied") -> None:
    for box in page.get_by_role("checkbox").all():
        box.check()
    page.get_by_role("button", name="Apply this plan").click()
    page.wait_for_url("**/operation?*")
    expect(page.locator("h1")).not_to_have_text("The change is running")
    assert page.locator("h1").inner_text() == result, page.locator("main").inner_text()


def link_back_to(page: Page, key: str) -> Locator:
    """Chooses the first (Home) or the last (End) time of the charts by keyboard, once the history has it."""
    link = page.get_by_role("link", name=re.compile("Go back to its (committed offsets|positions)"))

    def is_offered() -> bool:
        page.locator("#plot").press(key)
        sleep_at_least(1, "the chart gets time to take the key; otherwise the next attempt follows")
        page.keyboard.press("Enter")
        return link.is_visible()

    # The chart ignores keys until it is drawn.
    page.locator("#plot svg > *").first.wait_for(state="attached")
    wait_until(is_offered)
    return link


def log_in(page: Page, user: str, password: str) -> None:
    page.get_by_label("User name").fill(user)
    page.get_by_label("Password").fill(password)
    page.get_by_role("button", name="Log in").click()


def find_a_skip_go_back_and_undo(page: Page, cli: Cli, server: Server, band: str) -> None:
    fill(server, "orders", 100, audit=100)
    cli.run("consume", "orders", "--group", "billing", "-n", "40").ok()
    commit(server, "billing", "orders", 90)
    page.goto(serve(cli, "--allow-changes"))
    expect(page.locator("tbody tr").first).to_contain_text(re.compile("billing.*records skipped"))
    page.get_by_role("link", name="billing").click()
    expect(page.locator(".lanes")).to_contain_text("skipped 40–89")
    expect(page.locator(f".lanes rect.{band}")).to_have_count(1)
    expect(page.locator("#records .next")).to_contain_text("record 90")
    expect(page.locator("#summary")).to_contain_text("Skipped records")
    expect(page.locator("#plot .event")).to_contain_text("reset, skip")
    page.get_by_role("link", name="Plan this fix").click()
    expect(page.locator("main")).to_contain_text(re.compile("replays 50.*Forecast: reads 60 records.*milepost group undo billing"))
    assert committed(server, "billing") == 90
    apply(page)
    assert committed(server, "billing") == 40
    page.get_by_role("link", name="Undo").click()
    expect(page.locator(".steps")).to_contain_text("skips 50")
    apply(page)
    assert committed(server, "billing") == 90


def test_a_skip_on_our_server(page: Page, own: Cli, own_server: Server) -> None:
    find_a_skip_go_back_and_undo(page, own, own_server, "skipped")


def test_a_skip_on_kafka(page: Page, pytestconfig: pytest.Config, kafka_server: Any) -> None:
    kafka = kafka_server({"offsets.topic.num.partitions": "1"})
    cli = Cli(pytestconfig.getoption("--cli"), kafka)
    try:
        # This reset keeps the leader epoch, so without the fetches it only may be a skip.
        find_a_skip_go_back_and_undo(page, cli, kafka, "doubtful")
    finally:
        cli.end()


def test_the_records_that_a_reset_has_passed_are_skipped_and_not_read(page: Page, own: Cli, own_server: Server) -> None:
    orders = [f"order-{number}".encode() for number in range(100)]
    with own_server.connect() as connection:
        wire.create_topic(connection, "orders")
        records = batches.batch(orders, keys=orders, timestamp=int(time.time() * 1000))
        assert wire.produce(connection, "orders", 0, records)[0] == wire.NO_ERROR
    settings = {"bootstrap.servers": own_server.bootstrap, "group.id": "billing", "client.id": "billing", "auto.offset.reset": "earliest"}
    with contextlib.closing(Consumer(settings)) as consumer:
        consumer.subscribe(["orders"])
        assert len(consumer.consume(40, PATIENCE_SECONDS)) == 40
    own.run("group", "reset", "billing", "latest", "--all-topics", "--yes").ok()

    reader = serve(own) + "/reader?name=billing"
    page.goto(reader)
    expect(page.locator("#records tbody tr").last.locator("td").nth(1)).to_have_text("skipped")
    assert set(page.locator("#records tbody td:nth-child(2)").all_inner_texts()) == {"skipped"}
    read, skipped = (float(page.locator(f".lanes rect.{kind}").get_attribute("width").rstrip("%")) for kind in ("committed", "skipped"))
    assert read / skipped == pytest.approx(40 / 60, abs=0.01)

    def trace(kind: str, record: str) -> Locator:
        page.goto(reader)
        page.get_by_label("Look for").select_option(label=kind)
        page.get_by_label("Text or offset").fill(record)
        page.get_by_role("button", name="Trace").click()
        return page.locator(".traced")

    expect(trace("an offset in orders:0", "39").locator(".chip")).to_have_text("committed")
    expect(page.locator("main")).to_contain_text("does not prove that the application has processed the record")
    expect(trace("an offset in orders:0", "40").locator(".chip")).to_have_text("skipped")
    expect(trace("a text in orders", "order-42")).to_contain_text(re.compile("offset 42.*skipped.*milepost group undo billing --event"))
    assert barriers(page) == []


def test_a_skip_in_nats_beside_kafka_and_a_system_that_stops(own: Cli, own_server: Server, tmp_path: pathlib.Path) -> None:
    def floor() -> int:
        [reader] = own.run("group", "describe", consumer.address, "--format", "json").json()["readers"]
        return int(reader["lanes"][0]["position"]["text"])

    fill(own_server, "orders", 10, audit=10)
    with nats.Server(nats.current(), tmp_path) as server:
        # The client and the browser each need the event loop of this thread.
        with nats.Client(server) as client:
            client.stream("ORDERS", max_msgs=20)
            consumer, _ = nats.Consumer(client, "ORDERS"), nats.Consumer(client, "ORDERS", "forgotten")
            consumer.produce(15)
            consumer.consume(12)
            consumer.produce(10)
        own.run("group", "reset", consumer.address, "latest", "--yes").ok()
        with chromium() as browser, tab(browser) as page:
            url = serve(own, "--allow-changes", "--bootstrap", own_server.bootstrap, server.address)
            page.goto(url)
            expect(line(page, "audit")).to_contain_text(own_server.bootstrap)
            page.get_by_role("link", name="ORDERS/billing").click()
            expect(page.locator(".events")).to_contain_text("from ORDERS after 12")
            expect(page.locator(".lanes circle.position")).to_have_count(1)
            page.get_by_role("link", name="Go back to before").click()
            expect(page.locator(".steps")).to_contain_text("replays 13 messages")
            apply(page)
            assert floor() == 12
            page.get_by_role("link", name="Undo").click()
            apply(page)
            assert floor() == 25
            page.goto(url)
            expect(line(page, "ORDERS/billing")).to_be_visible()
            server.process.kill()
            expect(line(page, "ORDERS/billing")).to_have_class("grey")
            expect(line(page, "ORDERS/billing")).to_contain_text("no answer for")
            expect(line(page, "audit")).not_to_have_class("grey")


def test_it_applies_the_plan_that_it_showed_or_nothing(page: Page, own: Cli, own_server: Server) -> None:
    fill(own_server, "orders", 10, billing=4)
    reader = serve(own, "--allow-changes") + "/reader?name=billing"
    began_ms = int(time.time() * 1000)
    page.goto(reader)
    plan(page, "latest")
    own.run("produce", "orders", stdin="a record after the plan\n").ok()
    apply(page)
    assert committed(own_server, "billing") == 10, "the end that the plan showed"
    page.goto(reader)
    plan(page, "-5")
    commit(own_server, "billing", "orders", 11)
    apply(page, "The plan was not applied")
    expect(page.get_by_role("alert")).to_contain_text("has moved since the plan")
    assert committed(own_server, "billing") == 11
    # A point of the chart leads to the position at that time.
    page.goto(f"{reader}&from={began_ms}&until={began_ms + 60_000}")
    link_back_to(page, "Home").press("Enter")
    apply(page)
    assert committed(own_server, "billing") == 4
    with own_server.connect() as connection:
        assert wire_admin.delete_group(connection, "billing") == wire.NO_ERROR
    page.goto(reader.replace("reader?name", "?q"))
    # The link to its history gives way to a row, once the finding of its lost offsets has come.
    page.locator('main a[href^="reader?name=billing"]').first.click()
    expect(page.locator("main")).to_contain_text("records wait, and it has no offset")
    page.locator(".events li", has_text="deletion").get_by_role("link").click()
    apply(page)
    assert committed(own_server, "billing") == 4


def test_it_deletes_the_offsets_of_a_topic_or_a_group_and_undoes_both(page: Page, own: Cli, own_server: Server) -> None:
    def offsets() -> list[int | None]:
        with own_server.connect() as connection:
            return [wire.committed(connection, "billing", topic) for topic in ("orders", "refunds")]

    def undo() -> None:
        page.get_by_role("link", name="Undo").click()
        apply(page)
        assert offsets() == [4, 6]

    fill(own_server, "orders", 10, billing=4, audit=1)
    fill(own_server, "refunds", 10, billing=6)
    url = serve(own, "--allow-changes")
    page.goto(f"{url}/reader?name=billing")
    page.locator("#delete select").select_option("refunds")
    page.get_by_role("button", name="Delete its offsets").click()
    expect(page.locator(".steps tbody tr")).to_have_text([re.compile("refunds:0.*deletes")])
    assert offsets() == [4, 6]
    apply(page)
    assert offsets() == [4, None]
    undo()

    page.goto(f"{url}/reader?name=billing")
    page.get_by_role("link", name="Delete the group").click()
    expect(page.locator("main")).to_contain_text("deletes billing with 2 committed offsets")
    page.get_by_label("Reason").fill("retired")
    apply(page)
    assert offsets() == [None, None] and committed(own_server, "audit") == 1
    assert "retired" in own.run("group", "operations").ok()
    undo()

    # A group that commits after the plan is in use.
    page.goto(f"{url}/plan?name=billing&delete=group")
    commit(own_server, "billing", "orders", 5)
    apply(page, "The plan was not applied")
    for unclear in ("delete=offsets", "delete=group&lane=orders", "delete=group&to=0"):
        assert "give" in get(f"{url}/api/plan?name=billing&{unclear}")["error"]
    settings = {"bootstrap.servers": own_server.bootstrap, "group.id": "billing", "enable.auto.commit": False}
    with contextlib.closing(Consumer(settings)) as member:
        member.subscribe(["orders"])
        wait_until(lambda: member.poll(0.2))
        for deletion, why in (("group", "still has 1 member"), ("offsets&lane=orders", "is subscribed to the topic")):
            page.goto(f"{url}/plan?name=billing&delete={deletion}")
            expect(page.locator("main")).to_contain_text(why)
            expect(page.get_by_role("button", name="Apply this plan")).to_have_count(0)
    assert offsets() == [5, 6]

    for deletion, left in (("offsets&lane=refunds", [5, None]), ("group", [None, None])):
        own.run(*shlex.split(get(f"{url}/api/plan?name=billing&delete={deletion}")["command"])[1:], "--yes").ok()
        assert offsets() == left


def test_a_read_only_page_gives_the_command_and_the_documents(page: Page, own: Cli, own_server: Server) -> None:
    fill(own_server, "orders", 10, billing=4)
    url = serve(own)
    for name in ("members", "peek", "doctor"):
        command = [name] if name == "doctor" else ["group", name]
        served, printed = get(f"{url}/api/{name}?name=billing"), json.loads(own.run(*command, "billing", "--format", "json").out)
        for reader in served.get("readers", []) + printed.get("readers", []):
            # Time passes between the two.
            assert reader["status"].pop("loss_ms") > 0
        assert served == printed
    dry_run = own.run("group", "reset", "billing", "1", "--all-topics", "--dry-run", "--format", "json").json()
    assert get(f"{url}/api/plan?name=billing&to=1")["document"] == dry_run
    assert "reads no files" in get(f"{url}/api/plan?name=billing&to=file:{own_server.log_path}")["error"]
    page.goto(f"{url}/plan?name=billing&to=1")
    expect(page.get_by_role("button", name="Apply this plan")).to_have_count(0)
    assert committed(own_server, "billing") == 4
    own.run(*shlex.split(page.locator(".command code").inner_text())[1:], "--yes").ok()
    assert committed(own_server, "billing") == 1


def test_the_list_is_live_honest_and_works_by_keyboard(page: Page, own: Cli, own_server: Server) -> None:
    fill(own_server, "orders", 10, billing=4, done=10, new=-1)
    page.goto(serve(own))
    expect(page.locator("h1")).to_contain_text("Consumer groups")
    expect(line(page, "done").locator(".lag")).to_have_text("0")
    expect(line(page, "new").locator(".lag")).to_have_text("no offset")
    commit(own_server, "billing", "orders", 3)
    expect(line(page, "billing").locator(".lag")).to_have_text("7")
    page.get_by_role("link", name="Lag", exact=True).click()
    page.wait_for_url("**/?sort=lag")
    page.keyboard.type("/n")
    expect(page).to_have_url(re.compile(r"\?sort=lag&q=n$"))
    page.keyboard.type("e")
    expect(page.locator("tbody th")).to_have_text(["done", "new"])
    page.reload()
    expect(page.locator("tbody th")).to_have_text(["done", "new"])
    for key in ("j", "j", "k", "Enter"):
        page.keyboard.press(key)
    expect(page.locator("h1")).to_contain_text("done")
    page.wait_for_load_state()
    page.keyboard.press("Escape")
    expect(page).to_have_url(re.compile(r"\?sort=lag&q=ne$"))
    page.get_by_role("link", name="milepost").click()
    expect(page.locator("tbody th")).to_have_count(3)
    own_server.kill()
    expect(page.locator("tr.grey")).to_have_count(3)
    expect(page.locator(".clusters")).to_contain_text(re.compile(r"values are \d+s old"))
    own_server.start()
    expect(page.locator("tr.grey")).to_have_count(0)
    assert own.running[0].stop().code == 0
    expect(page.locator("#offline")).to_contain_text(re.compile(r"milepost does not answer. This view is \d+s old"))


def test_hostile_names_stay_text(page: Page, own: Cli, own_server: Server) -> None:
    with own_server.connect() as connection:
        wire.create_topic(connection, "orders")
        wire.produce(connection, "orders", 0, batches.batch([text.encode() for text in HOSTILE[:2]], keys=[HOSTILE[1].encode()] * 2))
    for name in HOSTILE:
        commit(own_server, name, "orders", 1, metadata=HOSTILE[1])
    url = serve(own, "--allow-changes")
    requested: list[str] = []
    page.on("request", lambda request: requested.append(request.url))
    for name in HOSTILE:
        page.goto(url)
        page.get_by_role("link", name=name.replace("\n", " ").replace("‮", "\\u{202e}"), exact=True).click()
        expect(page.locator("#records")).to_contain_text(HOSTILE[0])
        expect(page.locator(".lanes")).to_contain_text(HOSTILE[1])
        assert page.locator("main script, main img").count() == 0
        plan(page, "0")
        apply(page)
        assert committed(own_server, name) == 0
        assert get(f"{url}/api/plan?delete=group&name={urllib.parse.quote(name)}")["document"]["groups"][0]["offsets"] == 1
    page.goto(f"{url}/?q={urllib.parse.quote(HOSTILE[1])}")
    expect(page.locator("tbody th")).to_have_text([HOSTILE[1]])
    assert all(one.startswith(url) and not one.endswith("/x") for one in requested)


def test_each_view_of_the_demo_is_accessible(page: Page, own: Cli) -> None:
    def check() -> None:
        # The script does not refresh a hidden page, so axe sees one state.
        page.evaluate("void Object.defineProperty(document, 'hidden', {value: true})")
        for look in looks(page):
            # Widths change the structure, and themes the contrasts.
            if look in ("390-dark", "820-light", "1440-light", "1440-dark"):
                assert barriers(page) == [], look

    demo = own.start("demo", "--ui")
    url = demo.line().split("ui=")[1]
    page.goto(f"{url}/reader?name=invoices")
    expect(page.locator(".lanes rect.doubtful")).to_have_count(4)
    check()
    page.goto(url)
    expect(line(page, "warehouse-export").locator(".trouble")).to_have_text(re.compile("in .*|any time now|records lost"))
    check()
    page.goto(f"{url}/reader?name=checkout")
    expect(page.locator("#summary")).to_contain_text(re.compile("Behind limit.*carts:4"))
    page.goto(f"{url}/reader?name=image-resizer")
    expect(page.locator(".lanes rect.done")).to_have_count(12)
    plan(page, "latest")
    check()
    apply(page)
    check()
    assert demo.stop().code == 0


def test_the_page_of_a_server_has_its_users_rights_and_audit_log(
    page: Page, pytestconfig: pytest.Config, new_server: Any, tmp_path: pathlib.Path
) -> None:
    trust, audit, port = tmp_path / "trust.properties", tmp_path / "audit.log", free_port()
    trust.write_text(f"security.protocol=SASL_SSL\nssl.ca.location={AUTHORITY}\n")
    flags = ["--ui", str(port), "--ui-allow-changes", "--ui-client-config", str(trust)]
    flags += ["--ui-tls-cert", str(FIXTURES / "server.pem"), "--ui-tls-key", str(FIXTURES / "server-key.pem")]
    flags += [f"--add-scram=SCRAM-SHA-256=[name={user},password=secret]" for user in ("ann", "bob")]
    settings = {
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS",
        "milepost.audit.file": str(audit),
    }
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("XDG_DATA_HOME", str(tmp_path))
        patch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
        server = Secured(new_server, tmp_path, flags, settings).server
    cli = Cli(pytestconfig.getoption("--cli"), server)
    try:
        fill(server, "orders", 10, billing=4, payroll=7)
        cli.run("acl", "create", "--allow", "ann", "--consumer", "--topic", "orders", "--group", "billing", "--yes").ok()
        cli.run("acl", "create", "--allow", "bob", "--operation", "Describe", "--topic", "orders", "--group", "payroll", "--yes").ok()
    finally:
        cli.end()
    url = f"https://127.0.0.1:{port}"
    assert server.ready_line.endswith(f" ui={url}\n")
    page.goto(f"{url}/reader?name=billing")
    log_in(page, "ann", "wrong")
    expect(page.get_by_role("alert")).to_have_text("The name or the password is wrong")
    assert barriers(page) == []
    log_in(page, "ann", "secret")
    plan(page, "1")
    apply(page)
    wait_until(lambda: re.search(r"User:ann .*OffsetCommit group billing: orders-0 4 -> 1", audit.read_text()))
    undo = page.get_by_role("link", name="Undo").get_attribute("href") or ""
    page.get_by_role("link", name="Undo").click()
    apply(page)
    assert committed(server, "billing") == 4
    page.goto(f"{url}/reader?name=payroll")
    expect(page.locator("#history")).to_contain_text("GROUP_AUTHORIZATION_FAILED")
    # A refresh during the logout shows the login of the present view, so that must be the list.
    page.goto(url)
    expect(page.locator("tbody th")).to_have_text(["billing"])
    page.get_by_role("button", name="Log out").click()
    log_in(page, "bob", "secret")
    expect(page.locator("tbody th")).to_have_text(["payroll"])
    page.get_by_role("link", name="payroll").click()
    expect(page.locator("#records")).to_contain_text("TOPIC_AUTHORIZATION_FAILED")
    plan(page, "1")
    apply(page, "The plan was not applied")
    assert committed(server, "payroll") == 7
    page.goto(f"{url}/{undo.replace('name=billing', 'name=payroll')}")
    expect(page.locator("main")).to_contain_text("offsets that you may not see")
    page.goto(f"{url}/plan?name=billing&event=1")
    expect(page.locator("main")).to_contain_text("GROUP_AUTHORIZATION_FAILED")
    server.kill()
    wait_until(lambda: is_closed(port), "the page outlived its server")


def test_a_login_gets_no_history_from_a_folder(page: Page, pytestconfig: pytest.Config, new_server: Any, tmp_path: pathlib.Path) -> None:
    secured, trust = Secured(new_server, tmp_path), tmp_path / "trust.properties"
    trust.write_text(f"security.protocol=SASL_SSL\nssl.ca.location={AUTHORITY}\n")
    fill(secured.server, "orders", 10, billing=4)
    cli = Cli(pytestconfig.getoption("--cli"), secured.server)
    try:
        flags = ["--bootstrap", secured.bootstrap, "--client-config", str(trust), "--recorded", str(tmp_path / "history")]
        page.goto(serve(cli, "--login=PLAIN", *flags) + "/reader?name=billing")
        log_in(page, "alice", PLAIN_PASSWORD)
        expect(page.locator("#history")).to_contain_text("reads no history from a folder")
    finally:
        cli.end()


def test_a_server_outlives_its_page_and_says_so(new_server: Any) -> None:
    server = new_server(flags=["--ui", "0"])
    server.start()
    tasks = pathlib.Path(f"/proc/{server.process.pid}/task")
    [child] = [pid for children in tasks.glob("*/children") for pid in children.read_text().split()]
    os.kill(int(child), signal.SIGKILL)
    wait_until(lambda: "the web UI has ended" in server.whole_log())
    fill(server, "orders", 10, billing=4)
    assert committed(server, "billing") == 4


def is_closed(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) != 0


def test_a_recorded_slot_of_a_profile_moves_and_goes_back_with_its_keeper(page: Page, own: Cli, own_server: Server) -> None:
    fill(own_server, "orders", 10, audit=3)
    with postgres() as database:
        rig = SlotRig(database.start(), "billing")
        rig.produce(50)
        config = pathlib.Path(own.folder.name, "milepost", "config.toml")
        config.parent.mkdir()
        config.write_text(f'[profiles.shop]\nbootstrap.servers = "{own_server.bootstrap}"\naddresses = ["{rig.parent}"]\n')
        own.start("record", rig.parent, "--poll-interval", "1", "--sample-interval", "1")
        page.goto(serve(own, "--allow-changes", "--profile", "shop"))
        expect(page.locator("tbody th a")).to_have_count(2)
        expect(line(page, "billing/billing").locator(".lag")).to_contain_text("KiB")
        page.get_by_role("link", name="billing/billing").click()
        earlier, before = link_back_to(page, "End").get_attribute("href"), database.slot("billing", "confirmed_flush_lsn")
        plan(page, "latest")
        expect(page.locator("main")).to_contain_text("keeper")
        apply(page)
        assert database.slot("billing", "confirmed_flush_lsn") != before
        page.get_by_role("link", name="Undo").click()
        undo = page.url
        # A recorded position has no keeper, and PostgreSQL cannot move a slot back without one.
        page.goto(urllib.parse.urljoin(page.url, earlier))
        expect(page.get_by_role("alert")).to_contain_text("billing")
        page.goto(undo)
        apply(page)
        assert database.slot("billing", "confirmed_flush_lsn") == before


def test_a_move_that_recreates_a_reader_needs_its_own_consent(own: Cli, tmp_path: pathlib.Path) -> None:
    with nats.Server(nats.OLD, tmp_path) as server:
        with nats.Client(server) as client:
            client.stream("ORDERS")
            nats.Consumer(client, "ORDERS").produce(5)
        with chromium() as browser, tab(browser) as page:
            page.goto(serve(own, "--allow-changes", server.address) + "/plan?name=ORDERS/billing&to=latest")
            expect(page.get_by_role("alert")).to_contain_text("must delete the consumer and create it again")
            expect(page.get_by_role("button", name="Apply this plan")).to_have_count(0)
            page.get_by_role("link", name="Accept that, and plan again").click()
            apply(page)


def test_a_move_that_needs_a_keeper_can_go_without_an_undo(own: Cli, tmp_path: pathlib.Path) -> None:
    with nats.Server(nats.current(), tmp_path) as server, nats.Client(server) as client:
        client.stream("ORDERS", retention="interest")
        billing = nats.Consumer(client, "ORDERS")
        billing.produce(5)
        with chromium() as browser, tab(browser) as page:
            page.goto(serve(own, "--allow-changes", server.address) + "/plan?name=ORDERS/billing&to=latest")
            expect(page.get_by_role("checkbox")).to_have_count(1)
            page.get_by_role("link", name="Plan it without a keeper or an undo").click()
            expect(page.locator("main")).to_contain_text("nothing can take this change back")
            expect(page.locator("main")).to_contain_text("--no-snapshot --irreversible")
            apply(page)
            expect(page.get_by_role("link", name="Undo", exact=True)).to_have_count(0)
        assert billing.state()["consumer_count"] == 1
        assert billing.publish(1) == billing.consume(1)


def test_a_dead_broker_greys_only_its_own_groups(page: Page, pytestconfig: pytest.Config, tmp_path: pathlib.Path) -> None:
    with contextlib.ExitStack() as ends:
        brokers = Brokers(pytestconfig, str(tmp_path))
        ends.callback(brokers.end)
        first, second = (brokers.start({"offsets.topic.num.partitions": "6", "broker.session.timeout.ms": "600000"}) for _ in range(2))
        cli = Cli(pytestconfig.getoption("--cli"), first)
        ends.callback(cli.end)
        for number in range(12):
            cli.run("topic", "create", f"t{number}", "--partitions", "1").ok()
            cli.run("group", "create", f"g-{number}", "earliest", "--topic", f"t{number}", "--yes", "--no-snapshot").ok()
        page.goto(serve(cli, "--timeout", "2"))
        expect(page.locator("tbody tr")).to_have_count(12)
        second.kill()
        listed = json.loads(cli.run("group", "list", "--lag", "--format", "json", "--timeout", "2").out)["groups"]
        well = sorted(one["group"] for one in listed if one["totals"]["unknown"] == 0)
        assert len(well) < 12
        expect(page.locator("tr.grey")).to_have_count(12 - len(well))
        assert sorted(page.locator("tbody tr:not(.grey) th").all_inner_texts()) == well


def test_a_dead_broker_is_named_and_leaves_the_last_charts_and_tables(
    page: Page, pytestconfig: pytest.Config, tmp_path: pathlib.Path
) -> None:
    with contextlib.ExitStack() as ends:
        brokers = Brokers(pytestconfig, str(tmp_path))
        ends.callback(brokers.end)
        first, second = (brokers.start({"offsets.topic.num.partitions": "2"}) for _ in range(2))
        cli = Cli(pytestconfig.getoption("--cli"), first)
        ends.callback(cli.end)
        # Each broker gets one partition, and coordinates one group.
        cli.run("topic", "create", "orders", "--partitions", "2").ok()
        for group in ("a", "b"):
            cli.run("group", "create", group, "earliest", "--topic", "orders", "--yes", "--no-snapshot").ok()
        url = serve(cli, "--timeout", "2")
        page.goto(url)
        wait_until(lambda: [len(one["lags"]) > 5 for one in get(f"{url}/api/list")["readers"]] == [True, True])
        second.kill()

        def name_with_state(is_known: bool) -> str | None:
            return next((one["name"] for one in get(f"{url}/api/list")["readers"] if (one["state"] is not None) == is_known), None)

        page.goto(f"{url}/reader?name={wait_until(lambda: name_with_state(False))}")
        expect(page.locator("#plot .lag .line").first).to_be_attached()
        expect(page.locator("#lanes tbody th")).to_have_text(["orders:0", "orders:1"])
        expect(page.locator("main")).to_contain_text("the last values that could be read")

        page.goto(f"{url}/reader?name={wait_until(lambda: name_with_state(True))}")
        expect(page.locator("#plot .row.is-offline")).to_have_text([re.compile("orders:.*offline")])
        expect(page.locator("#findings")).to_contain_text("its only replica is on broker 2, which is down")


def test_ten_thousand_groups(own: Cli, own_server: Server) -> None:
    """Prints the figures of docs/ui.md."""

    def polls_in(seconds: int) -> int:
        count = lambda: len(re.findall(r'api=ListGroups .*client_id="milepost-ui"', own_server.whole_log()))  # noqa: E731
        before = count()
        sleep_at_least(seconds, "the polls are counted over this time")
        return count() - before

    fill(own_server, "orders", 100)
    with own_server.connect() as connection:
        for number in range(10_000):
            wire.commit(connection, f"group-{number}", {("orders", 0): (number % 100, "")}, epoch=0)
    url = serve(own, interval="2")
    wait_until(lambda: get(f"{url}/api/list")["readers"] and get(f"{url}/api/list")["readers"][0]["findings"] is not None, pause_seconds=1)
    with chromium() as browser, contextlib.ExitStack() as tabs:
        pages = [tabs.enter_context(tab(browser)) for _ in range(10)]
        views = []
        for _ in range(5):
            pages[0].goto("about:blank")
            sleep_at_least(5, "each first view meets an idle server")
            pages[0].goto(url)
            expect(pages[0].locator("tbody tr")).to_have_count(100)
            size = "(sum, one) => sum + (one.initiatorType === 'fetch' ? 0 : one.transferSize)"
            entries = "[...performance.getEntriesByType('navigation'), ...performance.getEntriesByType('resource')]"
            views.append(pages[0].evaluate(f"[Math.round({entries}[0].loadEventEnd), {entries}.reduce({size}, 0)]"))
        of_one = polls_in(30)
        for other in pages[1:]:
            other.goto(url)
        of_ten = polls_in(30)
        for one in pages:
            one.goto("about:blank")
        sleep_at_least(10, "the server polls on for a while after the last visit")
        of_none = polls_in(10)
    print(f"first views (ms, bytes): {views}; polls in 30 s: one page {of_one}, ten pages {of_ten}; without a page {of_none}")
    assert max(size for _, size in views) < 500_000
    assert of_one > 0 and of_ten <= 30 // 2 + 3 and of_none == 0
