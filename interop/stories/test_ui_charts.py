"""The charts of the web UI in a real Chromium. The tests measure what is drawn against the axes, and compare it with a known load."""

import contextlib
import datetime
import re
import time
import urllib.parse
import zoneinfo

import pytest
from confluent_kafka import Consumer
from playwright.sync_api import expect

from harness import batches, team, wire
from harness.browser import CHROMIUM, barriers, chromium, tab
from harness.cli import Cli
from harness.patience import sleep_at_least, wait_until
from stories.test_ui import HOSTILE, apply, committed, fill, link_back_to, serve

pytestmark = [pytest.mark.skipif(not CHROMIUM, reason="no Chromium on this machine"), pytest.mark.own_binary]

ZONE = "Asia/Kolkata"
# Records per second in each partition. The group falls behind in the last two.
WRITTEN = (20, 40, 140)
READ = (20, 20, 20)
LOAD_SECONDS = 30


@pytest.fixture
def page():
    with chromium() as browser, tab(browser, zone=ZONE) as one:
        one.set_viewport_size({"width": 1366, "height": 768})
        yield one


@pytest.fixture
def server(new_server):
    return new_server(settings={"milepost.history.sample.interval.ms": "1000"}).start()


@pytest.fixture
def cli(pytestconfig, server):
    one = Cli(pytestconfig.getoption("--cli"), server)
    yield one
    one.end()


def run_load(server, seconds, committed_partitions=None):
    """Writes and commits by the clock, as a consumer with assign(). Returns when the load began."""
    with server.connect() as connection:
        wire.create_topic(connection, "orders", len(WRITTEN))
        wire.find_coordinator(connection, "billing")
        ends = [0] * len(WRITTEN)
        began = time.time()
        while time.time() < began + seconds:
            sleep_at_least(0.2, "the load writes in rounds")
            now = time.time()
            for partition, rate in enumerate(WRITTEN):
                due = int(rate * (now - began))
                records = batches.batch([b"order"] * (due - ends[partition]), timestamp=int(now * 1000))
                assert wire.produce(connection, "orders", partition, records)[0] == wire.NO_ERROR
                ends[partition] = due
            rates = READ[:committed_partitions]
            offsets = {("orders", partition): (int(rate * (now - began)), "") for partition, rate in enumerate(rates)}
            assert set(wire.commit(connection, "billing", offsets, epoch=0).values()) == {wire.NO_ERROR}
    return began


def number(text):
    digits, suffix = re.match(r"([\d.]+)(k?)", text.replace(",", "")).groups()
    return float(digits) * (1000 if suffix else 1)


def labels(locator, coordinate):
    return locator.evaluate_all(f"(all) => all.map((one) => [one.textContent, Number(one.getAttribute('{coordinate}'))])")


def local(seconds):
    return datetime.datetime.fromtimestamp(seconds, zoneinfo.ZoneInfo(ZONE))


def x_of(page, seconds):
    """Where a time is, by the labels of the time axis."""
    near = {local(second).strftime("%H:%M:%S"): second for second in range(int(seconds) - 600, int(seconds) + 600)}
    (first, left), *_, (last, right) = [(near[text], x) for text, x in labels(page.locator("#plot .time"), "x") if text in near]
    return left + (seconds - first) / (last - first) * (right - left)


def drawn(page, name, seconds):
    """The height of a line at a time, by the labels of its axis. None if the line has a gap there."""
    x = x_of(page, seconds)
    (_, bottom), *_, (most, top) = labels(page.locator(f"#plot .chart:has(.{name}) .tick"), "y")
    for path in page.locator(f"#plot .{name} .line").evaluate_all("(all) => all.map((one) => one.getAttribute('d'))"):
        points = [tuple(map(float, point.split())) for point in path[1:-2].split("L")]
        if points[0][0] <= x <= points[-1][0]:
            _, y = min(points, key=lambda point: abs(point[0] - x))
            return number(most) * (bottom - y) / (bottom - top)
    return None


def shaded(page, seconds):
    """The lag in each row of the heat map at a time, by its legend."""
    script = """(rows, x) => rows.map((row) =>
        [...row.querySelectorAll('.cell')].findLast((cell) => cell.x.baseVal.value <= x).getAttribute('fill-opacity'))"""
    opacities = page.locator("#plot .row").evaluate_all(script, x_of(page, seconds))
    palest = float(page.locator("#plot .chart > .cell").first.get_attribute("fill-opacity"))
    most = number(page.locator("#plot .darkest").text_content())
    return [most * (float(opacity) - palest) / (1 - palest) for opacity in opacities]


def point(page, seconds):
    box = page.locator("#plot").bounding_box()
    return box["x"] + x_of(page, seconds), box["y"] + 260


def open_range(page, url, since, until):
    page.goto(f"{url}/reader?name=billing&from={int(since) * 1000}&until={int(until) * 1000}")
    expect(page.locator("#plot .lag .line").first).to_be_attached()


def parameters(page):
    return dict(urllib.parse.parse_qsl(urllib.parse.urlsplit(page.url).query))


@pytest.mark.parametrize("source", ["history", "polls"])
def test_the_charts_draw_a_known_load(page, cli, server, source):
    watching = serve(cli, "--metrics", "127.0.0.1:0").split()[0] if source == "polls" else None
    began = run_load(server, LOAD_SECONDS)
    open_range(page, watching or serve(cli), began, began + LOAD_SECONDS)

    # A sample can be about a second off.
    for second in (int(began) + 18, int(began) + 26):
        lags = [(written - read) * (second - began) for written, read in zip(WRITTEN, READ, strict=True)]
        assert drawn(page, "lag", second) == pytest.approx(sum(lags), abs=250)
        assert drawn(page, "written", second) == pytest.approx(sum(WRITTEN), rel=0.15)
        assert drawn(page, "read", second) == pytest.approx(sum(READ), rel=0.15)
        assert shaded(page, second) == pytest.approx(lags, abs=250)

        page.mouse.move(*point(page, second))
        expect(page.locator("#plot .moment")).to_contain_text(local(second).strftime("%H:%M:%S UTC+05:30"))
        values = [number(text) for text in page.locator("#plot .value").all_text_contents()]
        assert values == pytest.approx([drawn(page, name, second) for name in ("lag", "written", "read")], rel=0.02)
        worst = [number(text) for text in page.locator("#plot .row").last.locator(".figure").all_text_contents()]
        assert worst == pytest.approx([lags[-1], WRITTEN[-1], READ[-1]], rel=0.15)
    assert all(re.fullmatch(r"(\d|\d+0|\dk)(/s)?", text) for text in page.locator("#plot .tick").all_text_contents())

    page.get_by_role("link", name="time", exact=True).click()
    expect(page.locator("#plot")).to_contain_text("Lag in time")
    assert drawn(page, "lag", second) == pytest.approx((second - began) * (1 - READ[-1] / WRITTEN[-1]), abs=3)


def test_the_selected_span_is_that_of_the_axis_and_a_slow_rate_is_per_minute(page, cli, server):
    # The chart would draw fresh records as a high rate.
    with server.connect() as connection:
        team.fill(connection, "orders", 1, 10, age_ms=2 * 3_600_000)
        team.commit(connection, "billing", {("orders", 0): 4})
    page.goto(serve(cli) + "/reader?name=billing")
    selected = page.get_by_label("Time span").locator("[aria-current]")
    expect(selected).to_have_text(re.compile(r"^(\d+m)?1\ds$"))
    cli.run("produce", "orders", stdin="one\n").ok()
    expect(page.locator("#plot .written .value")).to_have_text("6/min")

    page.get_by_role("link", name="6h").click()
    expect(selected).to_have_text("6h")
    expect(page.locator("#plot .time").first).to_be_attached()
    first, *_, last = (datetime.datetime.strptime(text, "%H:%M") for text in page.locator("#plot .time").all_text_contents() if ":" in text)
    assert 4 * 3600 <= (last - first).seconds <= 6 * 3600


def test_a_zoom_and_a_repair_from_the_chart(page, cli, server):
    began = run_load(server, 20)
    before_skip = committed(server, "billing")
    cli.run("produce", "orders", "--partition", "0", stdin="late\n" * 500).ok()
    wait_until(lambda: cli.run("group", "reset", "billing", "latest", "--all-topics", "--yes").code == 0, pause_seconds=2)
    assert committed(server, "billing") == before_skip + 500
    open_range(page, serve(cli, "--allow-changes"), began, time.time() + 2)
    expect(page.locator("#plot .event").last).to_contain_text("reset")

    # A click on the mark, even on its right half, leads to before the skip.
    pin = page.locator("#plot .event .pin").last.bounding_box()
    page.mouse.click(pin["x"] + 6, pin["y"])
    page.get_by_role("link", name="its committed offsets just before this").click()
    expect(page.locator(".steps tbody tr").first).to_contain_text("replays 500")
    page.go_back()
    page.locator("#plot").press("End")

    second = int(began) + 10
    page.mouse.move(*point(page, second - 6))
    page.mouse.down()
    page.mouse.move(*point(page, second + 6))
    unzoomed = page.url
    page.mouse.up()
    page.wait_for_url(lambda url: url != unzoomed)
    assert [int(parameters(page)[name]) / 1000 - second for name in ("from", "until")] == pytest.approx([-6, 6], abs=0.3)
    expect(page.locator("#plot .event")).to_have_count(0)
    ticks = page.locator("#plot .time").all_text_contents()
    page.reload()
    expect(page.locator("#plot .time")).to_have_text(ticks)

    page.mouse.click(*point(page, second))
    assert barriers(page) == []
    page.get_by_role("link", name="Go back to its committed offsets").click()
    assert committed(server, "billing") == before_skip + 500
    apply(page)
    # The history has a sample each second, and the plan takes the last one before the time.
    offset = committed(server, "billing")
    assert READ[0] * (second - began - 3) <= offset <= READ[0] * (second - began)
    assert cli.run("consume", "orders", "--group", "billing", "--until-end").lines().count("late") == 500


def read_until(server, last, reset):
    """Runs a consumer until it has got the record `last`, and returns all that it got."""
    settings = {"bootstrap.servers": server.bootstrap, "group.id": "billing", "auto.offset.reset": reset}
    values = []
    with contextlib.closing(Consumer(settings)) as consumer:
        consumer.subscribe(["orders"])
        wait_until(lambda: values.extend(record.value().decode() for record in consumer.consume(100, 0.2)) or last in values)
    return values


@pytest.mark.parametrize("source", ["history", "offsets topic"])
def test_going_back_to_before_the_first_commit_of_a_partition_loses_nothing(page, pytestconfig, new_server, source):
    server = new_server(settings={"milepost.history.enable": str(source == "history").lower()}).start()
    with contextlib.ExitStack() as ends:
        cli = Cli(pytestconfig.getoption("--cli"), server)
        ends.callback(cli.end)
        cli.run("topic", "create", "orders", "--partitions", "2").ok()
        cli.run("produce", "orders", "--partition", "0", stdin="early\n").ok()
        read_until(server, "early", "earliest")
        second = int(time.time()) + 1
        wait_until(lambda: time.time() > second + 1)
        cli.run("produce", "orders", "--partition", "1", stdin="read\n").ok()
        read_until(server, "read", "earliest")
        cli.run("produce", "orders", "--partition", "1", stdin="unread\n").ok()

        planned = cli.run("group", "reset", "billing", f"position@{second}000", "--all-topics", "--dry-run")
        assert "total: replays 1 record, skips 0 records" in planned.ok()
        assert "no offset yet in orders:1" in planned.err
        page.goto(serve(cli, "--allow-changes") + f"/reader?name=billing&from={second}000&until={second + 20}000")
        link_back_to(page, "Home").click()
        expect(page.locator("h1")).to_contain_text(local(second).strftime("%H:%M:%S.000+05:30"))
        apply(page)
        assert read_until(server, "unread", "latest") == ["read", "unread"]


@pytest.mark.parametrize("offer", ["its committed offsets", "records since"])
def test_a_repair_from_the_chart_covers_the_partitions_without_a_commit(page, cli, server, offer):
    cli.run("topic", "create", "orders", "--partitions", "40").ok()
    cli.run("produce", "orders", "--partition", "0", stdin="early\n").ok()
    read_until(server, "early", "earliest")
    second = int(time.time()) + 1
    wait_until(lambda: time.time() > second + 1)
    cli.run("produce", "orders", "--partition", "39", stdin="unread\n").ok()

    url = serve(cli, "--allow-changes")
    page.goto(f"{url}/reader?name=billing&from={second}000&until={second + 20}000")
    link_back_to(page, "Home")
    page.get_by_role("link", name=offer).click()
    expect(page.locator(".command code")).to_contain_text("--topic orders")
    assert page.get_by_label("Committed offsets").bounding_box()["height"] < 400
    apply(page)

    # A second repair keeps the offsets that the first one has added.
    page.goto(f"{url}/plan?name=billing&to=position@{second}000")
    expect(page.locator(".figures")).to_contain_text(re.compile(r"Never reads\s*0"))
    assert page.locator(".steps", has_text="deletes").count() == 0
    assert read_until(server, "unread", "latest") == ["unread"]


def test_a_stopped_group_whose_topic_was_recreated_is_not_green_and_can_be_repaired(page, cli, server):
    fill(server, "orders", 10)
    read_until(server, "record 9", "earliest")
    before_ms = int(time.time() * 1000)
    cli.run("topic", "delete", "orders", "--yes").ok()
    fill(server, "orders", 2)

    url = serve(cli, "--allow-changes")
    page.goto(f"{url}/reader?name=billing")
    expect(page.locator("#summary")).to_contain_text("no committed offset")
    expect(page.locator("h1 .mark")).to_have_attribute("aria-label", "unknown")
    expect(page.locator(".figures")).to_contain_text(re.compile(r"Loses records\s*unknown"))
    expect(page.locator("#move [name=lane] option")).to_have_text(["all", "orders"])
    page.goto(f"{url}/plan?name=billing&to=@{before_ms}")
    apply(page)
    assert read_until(server, "record 1", "latest") == ["record 0", "record 1"]


def test_a_fast_producer_clock_does_not_shorten_the_lag_in_time(page, cli, server):
    fill(server, "orders", 10, billing=10)
    url = serve(cli)
    page.goto(f"{url}/reader?name=billing")
    expect(page.locator("#summary")).to_contain_text("The lag is 0")
    written = time.time()
    with server.connect() as connection:
        wire.produce(connection, "orders", 0, batches.batch([b"order"] * 50, timestamp=int(written + 3600) * 1000))
    expect(page.locator("#summary")).to_contain_text(re.compile(r"has waited ≥ [34]\ds"), timeout=60_000)
    page.goto(f"{url}/reader?name=billing&lag=time&from={int(written)}000&until={int(written) + 30}000")
    expect(page.locator("#plot")).to_contain_text("Lag in time")
    assert drawn(page, "lag", written + 28) == pytest.approx(28, abs=6)


def test_one_skip_in_many_partitions_is_one_finding_in_the_sentence(page, cli, server):
    cli.run("topic", "create", "orders", "--partitions", "3").ok()
    cli.run("produce", "orders", "--partition", "0", stdin="early\n").ok()
    cli.run("group", "create", "billing", "earliest", "--topic", "orders", "--yes").ok()
    read_until(server, "early", "earliest")
    with server.connect() as connection:
        for partition in range(3):
            wire.produce(connection, "orders", partition, batches.batch([b"order"] * 9, timestamp=int(time.time() * 1000)))
        wire.commit(connection, "billing", {("orders", partition): (9, "") for partition in range(3)}, epoch=0)
    page.goto(serve(cli) + "/reader?name=billing")
    expect(page.locator("#summary")).to_contain_text(re.compile("Skipped records: .*skipped (up to )?26 records of orders"))
    expect(page.locator("#summary a")).to_have_text("What to do")


def test_going_back_replays_nothing_from_before_the_offset_at_which_the_group_began(cli, server):
    fill(server, "orders", 10, other=5)
    settings = {"bootstrap.servers": server.bootstrap, "group.id": "billing", "enable.partition.eof": True}
    with contextlib.closing(Consumer(settings)) as consumer:
        consumer.subscribe(["orders"])
        wait_until(lambda: consumer.poll(0.2) is not None)
        before_ms = int(time.time() * 1000)
        cli.run("produce", "orders", stdin="read\n").ok()
        wait_until(lambda: consumer.poll(0.2))
    cli.run("produce", "orders", stdin="unread\n").ok()
    cli.run("group", "reset", "billing", f"position@{before_ms}", "--all-topics", "--yes").ok()
    assert read_until(server, "unread", "latest") == ["read", "unread"]


def test_a_plan_that_deletes_an_offset_does_not_promise_to_skip_nothing(page, cli, server):
    fill(server, "orders", 10)
    read_until(server, "record 9", "earliest")
    fill(server, "refunds", 10)
    plan = serve(cli, "--allow-changes") + "/plan?name=billing"
    before_ms = int(time.time() * 1000)
    page.goto(f"{plan}&to=earliest&lane=refunds")
    expect(page.locator(".figures")).to_contain_text(re.compile(r"Never reads\s*0"))
    apply(page)
    page.goto(f"{plan}&to=position@{before_ms}")
    expect(page.get_by_role("link", name="Begin there at the start")).to_be_visible()
    expect(page.get_by_role("link", name="Begin there at the end")).to_have_count(0)
    page.goto(f"{plan}&delete=offsets&lane=refunds")
    assert "deletes" in page.locator(".steps").inner_text()
    expect(page.locator(".figures")).to_contain_text(re.compile(r"Never reads\s*unknown"))


def test_a_tap_on_a_phone_only_offers_and_hides_no_chart(cli, server):
    began = run_load(server, 6)
    with chromium() as browser, tab(browser, has_touch=True) as phone:
        phone.set_viewport_size({"width": 375, "height": 667})
        open_range(phone, serve(cli, "--allow-changes"), began + 2, began + 6)
        charts = phone.locator("#plot svg")
        link = phone.get_by_role("link", name="Go back to its committed offsets")
        for y in range(60, 360, 20):
            charts.tap(position={"x": 190, "y": y})
            expect(link).to_be_in_viewport(ratio=1)
            expect(charts).to_be_in_viewport(ratio=1)
            box = charts.bounding_box()
            assert phone.locator(".popup").bounding_box()["y"] >= box["y"] + box["height"]
        link.tap()
        phone.wait_for_url(re.compile("to=position"))


def test_a_partition_without_a_commit_is_drawn_as_unknown_and_its_writes_count(page, cli, server):
    began = run_load(server, 18, committed_partitions=2)
    open_range(page, serve(cli), began, began + 18)
    second = int(began) + 16
    assert drawn(page, "written", second) == pytest.approx(sum(WRITTEN), rel=0.15)
    assert drawn(page, "read", second) == pytest.approx(sum(READ[:2]), rel=0.15)
    page.mouse.move(*point(page, second))
    expect(page.locator("#plot .lag .value")).to_contain_text("≥")
    expect(page.locator("#plot .row", has_text="unknown").locator(".name")).to_have_text(["orders:2"])


def test_the_date_picker_uses_the_time_zone_that_it_names(page, cli, server):
    noon = int(time.time()) // 60 * 60 - 3600
    with server.connect() as connection:
        wire.create_topic(connection, "orders")
        for minute in range(5):
            wire.produce(connection, "orders", 0, batches.batch([b"order"], timestamp=(noon + minute * 60) * 1000))
    cli.run("group", "create", "billing", "latest", "--topic", "orders", "--yes").ok()
    page.goto(serve(cli, "--allow-changes") + "/reader?name=billing")
    page.get_by_label(re.compile("pick a time .Asia.(Kolkata|Calcutta)")).fill(local(noon + 120).strftime("%Y-%m-%dT%H:%M"))
    page.get_by_label("And go to").select_option("@")
    page.get_by_role("button", name="Show the plan").click()
    apply(page)
    assert committed(server, "billing") == 2


def test_an_outage_is_a_gap_and_an_alert_is_marked(page, cli, server):
    fill(server, "orders", 100, billing=40)
    url = serve(cli, "--metrics", "127.0.0.1:0", "--lag-limit", "*=2s", "--timeout", "2").split()[0]
    page.goto(f"{url}/reader?name=billing")
    expect(page.locator("#summary")).to_contain_text("Behind limit")
    sleep_at_least(3, "the chart needs a stretch before the outage")
    killed = time.time()
    server.kill()
    expect(page.locator("main .grey").first).to_be_attached()
    sleep_at_least(6, "the outage must be long enough for a gap")
    server.start()
    expect(page.locator("main .grey")).to_have_count(0)
    back = time.time()
    sleep_at_least(4, "the chart needs a stretch after the outage")
    open_range(page, url, killed - 60, back + 4)
    assert [drawn(page, "lag", second) for second in (killed - 2, killed + 3, back + 1)] == [pytest.approx(60), None, pytest.approx(60)]
    expect(page.locator("#plot .warning")).to_have_text("warning")


def test_many_partitions_their_members_and_a_rebalance_fit_the_first_screen(page, cli, server):
    with server.connect() as connection:
        wire.create_topic(connection, "orders", 20)
        for partition in range(20):
            wire.produce(connection, "orders", partition, batches.batch([b"order"] * (partition + 1), timestamp=int(time.time() * 1000)))
    cli.run("group", "create", "billing", "earliest", "--topic", "orders", "--yes").ok()
    url = serve(cli)
    with contextlib.ExitStack() as ends:
        page.goto(f"{url}/reader?name=billing")
        expect(page.locator("#plot .name")).to_have_text([f"orders:{partition}" for partition in range(8, 20)])
        settings = {"bootstrap.servers": server.bootstrap, "group.id": "billing", "enable.auto.commit": False}
        members = [ends.enter_context(contextlib.closing(Consumer(settings | {"client.id": name}))) for name in HOSTILE[:2]]
        for member in members:
            member.subscribe(["orders"])

        def are_assigned():
            for member in members:
                member.poll(0.1)
            return all(len(member.assignment()) == 10 for member in members)

        wait_until(are_assigned)
        page.get_by_role("link", name="6h").click()
        expect(page.locator("#plot")).to_contain_text("the worst 12 of 20")
        expect(page.locator("#plot .rebalance")).to_contain_text("rebalance")
        expect(page.locator("#charts")).to_be_in_viewport(ratio=1)

        page.get_by_role("link", name="member", exact=True).click()
        for name, member in zip(HOSTILE, members, strict=False):
            lag = sum(assigned.partition + 1 for assigned in member.assignment())
            expect(page.locator("#plot .row", has_text=name).locator(".figure").first).to_have_text(str(lag))
        # The page replaces its chart at each refresh.
        pin = wait_until(page.locator("#plot .rebalance .pin").bounding_box)
        page.mouse.move(pin["x"] + 4, pin["y"])
        expect(page.locator(".popup")).to_contain_text(HOSTILE[0])
        assert page.locator("main script, main img").count() == 0

        page.locator("#plot").press("End")
        expect(page.locator(".spoken")).to_contain_text("lag 210")
        page.keyboard.press("+")
        page.wait_for_url(re.compile("from="))
