"""Repairs in the web UI: the stuck record, two clicks, acknowledgements, the ways on, and small screens."""

import contextlib
import os
import pathlib
import re
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from playwright.sync_api import Locator, Page, expect

from harness import batches, team, wire, wire_admin
from harness.browser import CHROMIUM, barriers, chromium, tab
from harness.cli import Cli
from harness.groups import member_at, stop_at
from harness.live import QUICK_SERVER, LiveGroup
from harness.member import Clients, Member
from harness.patience import wait_until
from harness.server import Server
from harness.team import Receiver
from harness.ways import visible
from harness.web import Web
from stories.test_ui import apply, commit, committed, fill, line, plan, serve

pytestmark = [pytest.mark.skipif(not CHROMIUM, reason="no Chromium on this machine"), pytest.mark.own_binary]

LONG_VALUE = "<b>" + "0123456789" * 100 + "the end"


@pytest.fixture
def page() -> Iterator[Page]:
    with chromium() as browser, tab(browser, zone="Asia/Kolkata") as one:
        yield one


@pytest.fixture
def server(new_server: Any) -> Any:
    return new_server(settings=QUICK_SERVER).start()


@pytest.fixture
def cli(pytestconfig: pytest.Config, server: Server) -> Iterator[Cli]:
    one = Cli(pytestconfig.getoption("--cli"), server)
    yield one
    one.end()


def write(server: Server, topic: str, partition: int, values: list[str]) -> None:
    keys = [f"key-{number}".encode() for number in range(len(values))]
    records = batches.batch([value.encode() for value in values], keys=keys, timestamp=int(time.time() * 1000))
    with server.connect() as connection:
        assert wire.produce(connection, topic, partition, records)[0] == wire.NO_ERROR


def button(page: Page, name: str) -> Locator:
    return page.get_by_role("link", name=name, exact=True)


def consume_until_bad(member: Member, processed: list[int], stopped: threading.Event) -> None:
    """Commits after each ten records. From the bad record on, it processes nothing until it loses its partition."""
    is_blocked = False
    while not stopped.is_set():
        records = member.poll(1, seconds=0.3)
        if member.rebalances():
            is_blocked = False
        for _, offset, value in records:
            is_blocked |= value == "oops"
            if is_blocked:
                continue
            processed.append(offset)
            if offset % 10 == 9:
                member.commit()


def test_a_java_consumer_that_commits_in_batches_gets_past_its_bad_record(
    page: Page, pytestconfig: pytest.Config, kafka_server: Any, clients: Clients
) -> None:
    kafka = kafka_server(QUICK_SERVER)
    with contextlib.ExitStack() as ends:
        cli = Cli(pytestconfig.getoption("--cli"), kafka)
        ends.callback(cli.end)
        cli.run("topic", "create", "orders", "--partitions", "1").ok()
        cli.run("produce", "orders", stdin="".join("oops\n" if offset == 107 else f"[{offset}]\n" for offset in range(130))).ok()
        member = clients.start("java", kafka, "billing", auto_offset_reset="earliest", enable_auto_commit="false", max_poll_records=1)
        member.subscribe("orders")
        processed: list[int] = []
        stopped = threading.Event()
        loop = ends.enter_context(ThreadPoolExecutor()).submit(consume_until_bad, member, processed, stopped)
        ends.callback(stopped.set)
        wait_until(lambda: 106 in processed)

        page.goto(serve(cli, "--allow-changes") + "/reader?name=billing")
        expect(page.locator("#records")).to_contain_text("offset 107 does not decode like its neighbours")
        page.locator("#records tr", has_text="oops").get_by_role("link", name="Skip").click()
        page.get_by_role("checkbox", name="also passes 7 records").check()
        page.get_by_role("button", name="Apply this plan").dblclick()
        expect(page.locator("h1")).to_contain_text("applied")
        assert page.locator("h1").inner_text().strip() == "The plan was applied", page.locator("main").inner_text()
        wait_until(lambda: committed(kafka, "billing") == 130)
        stopped.set()
        loop.result()
        assert processed == [offset for offset in range(130) if offset != 107]

        page.reload()
        expect(button(page, "Undo")).to_have_attribute("href", re.compile("live=true"))
        assert len(cli.run("group", "operations", "--format", "json").json()["operations"]) == 1


def test_any_record_of_any_partition_is_read_whole_and_skipped_without_a_finding(page: Page, cli: Cli, server: Server) -> None:
    cli.run("topic", "create", "orders", "--partitions", "3").ok()
    for partition in range(3):
        write(server, "orders", partition, [LONG_VALUE if offset == 20 else f"{partition}/{offset}" for offset in range(40)])
    stop_at(server, "billing", "orders", [38, 36])
    url = serve(cli, "--allow-changes")
    page.goto(url)
    expect(line(page, "billing").locator(".lag")).to_have_text("6 to 46")

    page.get_by_role("link", name="billing").click()
    page.locator("#lanes").get_by_role("link", name="orders:2").click()
    expect(page.locator("#records header")).to_contain_text("without a commit")
    expect(page.locator("#records .next")).to_contain_text("2/0")
    page.locator("#records .next").get_by_role("link", name="Skip").click()
    apply(page)
    assert "2/1" in cli.run("group", "peek", "billing", "--topic", "orders:2", "--before", "0", "--after", "1").ok()

    button(page, "Back to the group").click()
    page.get_by_label("Record in").fill("orders:2")
    page.get_by_label("At offset").fill("18")
    page.get_by_role("button", name="Open").click()
    button(page, "20").click()
    expect(page.locator("#record pre")).to_have_text(["key-20", LONG_VALUE])
    assert barriers(page) == []
    button(page, "Skip this record").click()
    apply(page)
    with server.connect() as connection:
        assert [wire.committed(connection, "billing", "orders", partition) for partition in range(3)] == [38, 36, 21]

    page.goto(f"{url}/record?name=billing&lane=orders:2&offset=20")
    expect(page.locator("#record")).to_contain_text("the end")
    assert button(page, "Skip this record").count() == 0
    page.goto(f"{url}/record?name=billing&lane=orders:2&offset=99")
    expect(page.locator("main")).to_contain_text("There is no record at offset 99")


def test_a_live_change_shows_its_progress_and_its_undo_outlasts_a_restart(
    page: Page, cli: Cli, server: Server, tmp_path: pathlib.Path
) -> None:
    def start() -> Web:
        web = Web(cli, "--allow-changes", f"--users={tmp_path}/users", f"--roles={tmp_path}/roles.toml")
        web.log_in("ann", "secret")
        name, value = web.identity["Cookie"].split("=")
        page.context.add_cookies([{"name": name, "value": value, "url": f"http://{web.host}"}])
        return web

    (tmp_path / "users").write_text("ann=secret\n")
    (tmp_path / "roles.toml").write_text('[roles.own]\nusers = ["ann"]\nmove = ["billing"]\n')
    group = LiveGroup(server, cli, "billing")
    group.blocked = {10, 20}
    group.write(30)
    group.consume()
    try:
        group.reach(10)
        first = start()
        page.goto(f"http://{first.host}/plan?name=billing&to=20")
        button(page, "Plan a live reset").click()
        page.get_by_role("button", name="Apply this plan").dblclick()
        # No commit follows, so milepost watches the group for its whole time.
        expect(page.locator("h1")).to_have_text("The change is running")
        expect(page.locator("h1")).to_have_text("The plan was applied")
        assert group.offsets() == [20]

        assert first.running.stop().code == 0
        page.goto(page.url.replace(first.host, start().host))
        expect(page.locator(".steps tbody tr")).to_contain_text("skips 10")
        button(page, "Undo").click()
        group.blocked = set()
        group.reach(30)
        apply(page)
        wait_until(lambda: group.check.deliveries[10])
    finally:
        group.stop()


def acknowledge(web: Web, rule: str, reason: str) -> str:
    """Returns the form that it has sent."""
    path = f"/acknowledge?name=billing&rule={rule}"
    form = web.get(path)[1]
    assert web.post(path, seen=re.findall(r'name="seen" value="(\d+)"', form)[0], reason=reason)[0] == 200
    return visible(form)


def test_an_acknowledgement_covers_only_its_form_and_says_that_it_is_final(cli: Cli, server: Server, tmp_path: pathlib.Path) -> None:
    fill(server, "orders", 100)
    fill(server, "refunds", 10)
    cli.run("consume", "orders", "--group", "billing", "-n", "40").ok()
    cli.run("consume", "refunds", "--group", "billing", "-n", "5").ok()
    commit(server, "billing", "orders", 80)
    cli.run("group", "delete-offsets", "billing", "--topic", "refunds", "--yes").ok()
    with server.connect() as connection:
        assert wire_admin.delete_group(connection, "billing") == wire.NO_ERROR

    with Receiver() as receiver:
        (tmp_path / "notify.toml").write_text(f'begin_after_seconds = 0\n[webhooks.all]\nurl = "{receiver.url}/all"\n')
        web = Web(cli, "--allow-changes", "--interval=0.2", f"--notify={tmp_path}/notify.toml")
        wait_until(lambda: receiver.alerts("/all", "lost-offsets"))
        form = acknowledge(web, "lost-offsets", "retired <b>")
        assert "This is final" in form and "seven days" not in form and "skipped" not in form, form
        [told] = wait_until(lambda: [alert for alert in receiver.alerts("/all", "lost-offsets") if alert["status"] != "begins"])
        assert told["acknowledged"]["reason"] == "retired <b>"
    wait_until(lambda: re.search("acknowledged</span> by [^<]*: retired &lt;b&gt;", web.get("/reader?name=billing")[1]), pause_seconds=0.2)

    commit(server, "billing", "orders", 80)
    found = cli.run("doctor", "billing", "--format", "json").out
    assert "skipped-records" in found and "lost-offsets" not in found, found


def test_each_refusal_has_a_way_on(page: Page, cli: Cli, server: Server) -> None:
    fill(server, "orders", 10, billing=4)
    url = serve(cli, "--allow-changes")
    page.goto(f"{url}/plan?name=billing&to=position@2020-01-01T00:00Z")
    expect(page.get_by_role("alert").first).to_be_visible()
    assert page.locator(".steps").count() == 0
    plan(page, "2")
    expect(page.locator("h1")).to_have_text("Reset to 2")

    commit(server, "billing", "orders", 6)
    apply(page, "The plan was not applied")
    assert "command again" not in page.get_by_role("alert").inner_text()
    button(page, "Plan again").click()
    expect(page.locator(".steps")).to_contain_text("replays 4")
    apply(page)

    page.goto(f"{url}/acknowledge?name=billing&rule=stuck")
    button(page, "Back to billing").click()
    expect(page.locator("#summary")).to_contain_text("The lag is 8")


def test_a_trace_asks_whether_it_is_a_key_or_an_offset_and_has_a_span(page: Page, cli: Cli, server: Server) -> None:
    with server.connect() as connection:
        wire.create_topic(connection, "orders")
        old = batches.batch([b"old"] * 3, keys=[b"2", b"b", b"c"], timestamp=int(time.time() * 1000) - 3 * 86_400_000)
        assert wire.produce(connection, "orders", 0, old)[0] == wire.NO_ERROR
    commit(server, "billing", "orders", 1)
    page.goto(serve(cli) + "/reader?name=billing")
    page.get_by_label("Text or offset").fill("2")
    trace = page.get_by_role("button", name="Trace")
    trace.click()
    expect(page.get_by_label("Look for")).to_be_focused()

    page.get_by_label("Look for").select_option(label="an offset in orders:0")
    trace.click()
    expect(page.locator(".traced h2")).to_have_text("orders:0 offset 2")
    page.get_by_label("Look for").select_option(label="a text in orders")
    trace.click()
    expect(page.locator("main")).to_contain_text("has read 0 records")
    page.get_by_label("Span for texts").select_option("7d")
    trace.click()
    expect(page.locator(".traced h2")).to_have_text("orders:0 offset 0")
    expect(page.locator(".traced time")).to_contain_text("GMT+5:30")


def test_the_way_back_keeps_the_filter_the_order_and_the_scroll_position(page: Page, cli: Cli, server: Server) -> None:
    fill(server, "orders", 100, other=1, **{f"app-{number:02}": number for number in range(60)})
    page.goto(serve(cli) + "/?sort=name")
    page.get_by_label("Filter", exact=True).fill("app")
    expect(page.locator("tbody tr")).to_have_count(60)
    for go_back in (lambda: page.keyboard.press("Escape"), page.locator("#up").click):
        button(page, "app-50").scroll_into_view_if_needed()
        position = page.evaluate("scrollY")
        button(page, "app-50").click()
        expect(page.locator("#plot .chart").first).to_be_attached()
        go_back()
        expect(page).to_have_url(re.compile(r"\?sort=name&q=app$"))
        page.wait_for_load_state()
        assert page.evaluate("scrollY") == position > 0


def test_small_screens_lose_nothing(page: Page, cli: Cli, server: Server) -> None:
    """With SCREENSHOTS=FOLDER it keeps a picture of each view."""

    def at_each_width(view: str, *parts: str) -> None:
        for width in (360, 768, 1400):
            page.set_viewport_size({"width": width, "height": 900})
            for part in parts:
                expect(page.locator(part).first).to_be_visible()
            # The charts follow a new width in the next frames.
            wait_until(lambda: page.evaluate("document.documentElement.scrollWidth <= innerWidth"), f"{view} does not fit")
            if folder := os.environ.get("SCREENSHOTS"):
                page.screenshot(path=f"{folder}/{view}-{width}.png", full_page=True)
            labels = page.locator("#plot .row .name").all_text_contents()
            assert len({label.split(":")[0] for label in labels}) * 2 == len(labels), labels

    topics = [f"prod_eu_central_commerce_{domain}_order_lifecycle_events_for_the_projector_v1" for domain in ("checkout", "pricing")]
    with server.connect() as connection:
        for topic in topics:
            team.fill(connection, topic, 2, 20_000, age_ms=600_000)
            write(server, topic, 0, [LONG_VALUE] * 3)
        team.commit(connection, "billing", {(topics[1], 0): 20_001, (topics[1], 1): 7})
        team.commit(connection, "audit", {(topics[1], 0): 12})
    with member_at(server, "billing", topics[0], [20_001, 20_000]):
        url = serve(cli, "--allow-changes", "--lag-limit", "billing=1m")
        page.goto(url)
        expect(line(page, "billing").locator(".trouble")).to_contain_text("prod_eu_central")
        at_each_width("list", ".mode")
        page.goto(f"{url}/reader?name=billing&lane={topics[0]}:0")
        at_each_width("group", "#plot .row .name", ".lanes td.at", "#records time", "#records :text('key-1')")
        page.locator("#records .next").get_by_role("link").first.click()
        at_each_width("record", "#record pre")
        page.goto(f"{url}/plan?name=audit&to=@-1m")
        at_each_width("plan", ".consent")
