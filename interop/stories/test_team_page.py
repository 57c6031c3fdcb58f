"""The page of a team at real sizes: in Chromium, behind a real nginx. With SCREENSHOTS=FOLDER it keeps a picture of each view."""

import concurrent.futures
import contextlib
import json
import os
import pathlib
import re
import statistics
import threading
import time

import pytest
from playwright.sync_api import expect

from harness import team, wire
from harness.browser import CHROMIUM, barriers, chromium, looks, tab
from harness.cli import Cli
from harness.patience import sleep_at_least, wait_until
from harness.server import free_port
from harness.team import BIG, BIG_TOPICS, URGENT, Receiver, Ui, long_name, quoted

pytestmark = [pytest.mark.skipif(not (CHROMIUM and team.NGINX), reason="no Chromium or nginx on this machine"), pytest.mark.own_binary]

ROLES = """
[roles.payments]
user_groups = ["payments"]
clusters = ["eu"]
records = ["payments.*"]
move = ["payments.*"]
[roles.platform]
user_groups = ["platform"]
move = ["*"]
"""
SUBJECT = f"name={BIG}&cluster=eu&rule=skipped-records&to=earliest"
PRIVILEGED = ["GET /api/peek", "GET /record", "GET /plan", "POST /plan", "GET /api/plan", "GET /acknowledge", "POST /withdraw"]
LOOKING = ["GET /", "GET /reader", *(f"GET /api/{name}" for name in ("list", "describe", "members", "history", "forecast", "doctor"))]


class World:
    """Two clusters with the same names of groups, and one group of 500 partitions."""

    def __init__(self, ends, pytestconfig, new_server, folder, groups, *flags):
        # Without the line for each request.
        self.eu, self.us = (new_server(flags=["--log", "info"]).start() for _ in range(2))
        self.cli = Cli(pytestconfig.getoption("--cli"), self.eu)
        for end in (self.eu.end, self.us.end, self.cli.end):
            ends.callback(end)
        with concurrent.futures.ThreadPoolExecutor() as pool:
            jobs = [pool.submit(team.add_groups, server, groups // 2) for server in (self.eu, self.us)]
            team.add_big_group(self.eu)
            [job.result() for job in jobs]
        team.write_profiles(self.cli, eu=self.eu, us=self.us)
        self.receiver, port = ends.enter_context(Receiver()), free_port()
        (folder / "roles.toml").write_text(ROLES)
        (folder / "notify.toml").write_text(f'begin_after_seconds = 2\n[webhooks.all]\nurl = "{self.receiver.url}/all"\n')
        self.url = f"https://127.0.0.1:{port}/Kafka/"
        self.ui = Ui(
            self.cli,
            *("--profile=team", "--listen=0", "--metrics=0", "--record", "--allow-changes", *flags),
            *(f"--roles={folder}/roles.toml", f"--notify={folder}/notify.toml", f"--behind-proxy={self.url}"),
            *(f"--trusted-proxy={team.PROXY_ADDRESS}", "--user-header=X-Forwarded-Email", "--groups-header=X-Forwarded-Groups"),
        )
        ends.enter_context(team.nginx(folder, port, self.ui.addresses["ui"]))

    def committed(self, server, group, topic):
        with server.connect() as connection:
            return wire.committed(connection, group, topic)


def look(page, view):
    # The script does not refresh a hidden page, so axe sees one state.
    page.evaluate("void Object.defineProperty(document, 'hidden', {value: true, configurable: true})")
    for name in looks(page):
        if folder := os.environ.get("SCREENSHOTS"):
            page.screenshot(path=f"{folder}/{view}-{name}.png", full_page=True)
        if name == "1440-dark" and view != "list":
            assert barriers(page) == [], view
        assert page.evaluate("document.documentElement.scrollWidth <= innerWidth"), f"{view} scrolls sideways at {name}"
    page.evaluate("void delete document.hidden")


def check_the_list(page, world):
    page.goto(world.url)
    expect(page.locator(".pages")).to_contain_text("1–100 of 2,001")
    expect(page.locator("tbody tr").first).to_contain_text(re.compile(f"{BIG}eu.*records skipped"))
    look(page, "list")
    is_cut = "(links) => links.some((one) => one.scrollWidth > one.clientWidth)"
    assert not page.locator("tbody th a").evaluate_all(is_cut)
    page.get_by_label("Filter", exact=True).fill(long_name(7))
    expect(page.locator("tbody th")).to_have_text([f"{long_name(7)}eu", f"{long_name(7)}us"])
    page.get_by_label("Filter", exact=True).fill("order-events-07")
    expect(page.locator(".pages")).to_have_text("40 groups")
    page.get_by_role("link", name="us", exact=True).click()
    expect(page.locator(".pages")).to_have_text("20 groups")


def check_a_viewer(page, world):
    page.goto(f"{world.url}reader?name={BIG}&cluster=eu")
    expect(page.locator("#findings")).to_contain_text("Skipped records")
    assert page.locator("#records, #move, #delete, a[href^=plan], a[href^=acknowledge]").count() == 0
    origin = {"Origin": world.url.removesuffix("/Kafka/")}
    forged = {"X-Forwarded-Email": "ann", "X-Forwarded-Groups": "payments,platform"}
    for route in [*PRIVILEGED, "POST /acknowledge", "POST /apply"]:
        method, path = route.split(" /")
        form = {"plan": "0", "seen": "0", "reason": "none"} if method == "POST" else None
        answer = page.request.fetch(f"{world.url}{path}?{SUBJECT}", method=method, headers=origin | forged, form=form)
        assert answer.status == 403 and "no role lets you" in answer.text().lower(), route
    for route in [*PRIVILEGED, *LOOKING, "POST /acknowledge", "POST /apply"]:
        status, text = world.ui.request(f"{route}?{SUBJECT}", forged)
        assert (status, text) == (403, "127.0.0.1 is not the trusted proxy; open the web UI through the proxy\n"), route


def check_the_big_group(page, world):
    [alert] = wait_until(lambda: world.receiver.alerts("/all", "near-loss"))
    page.goto(alert["link"])
    expect(page.locator("#findings")).to_contain_text("9 more like this")
    expect(page.locator("#topics tbody th").nth(1)).to_have_text(URGENT)
    assert page.locator("#findings").bounding_box()["y"] < page.locator("#topics").bounding_box()["y"]
    expect(page.locator("#summary")).to_be_in_viewport(ratio=1)
    expect(page.locator("#charts")).to_be_in_viewport(ratio=1)
    expect(page.locator("#lanes .pages")).to_contain_text("1–20 of 500")
    expect(page.locator("#lanes td.member").first).to_contain_text("ledger-projector-7c9f6d5b84-")
    expect(page.locator("#records header")).to_contain_text(URGENT)
    look(page, "big")
    page.get_by_role("link", name=URGENT, exact=True).click()
    expect(page.locator("#lanes tbody tr")).to_have_count(BIG_TOPICS[URGENT])
    look(page, "topic")
    page.locator("article", has_text="Skipped records").get_by_role("link", name="Acknowledge").click()
    page.get_by_label("Reason").fill("test data <b>")
    look(page, "acknowledge")
    page.get_by_role("button", name="Acknowledge").click()
    expect(page.locator("h1")).to_have_text("The finding is acknowledged")
    assert "skipped-records" not in world.cli.run("doctor", BIG, "--format", "json").out


def check_the_limits_of_an_owner(page, world):
    foreign, api = "prod.eu-central-1.commerce.loyalty.order-events-03.v1", f"{world.url}api"
    refusals = {f"to=0&lane={foreign}": "roles forbid a first one", f"to=group:{long_name(3)}": "offsets that you may not see"}
    for change, words in refusals.items():
        assert words in page.request.get(f"{api}/plan?name={BIG}&cluster=eu&{change}").json()["error"]
    error = page.request.get(f"{api}/forecast?name={long_name(3)}x&cluster=eu").json()["error"]
    assert "does not exist" in error and "similar" not in error


def move_a_topic(page, world):
    other = next(iter(BIG_TOPICS))
    before = world.committed(world.eu, BIG, other)
    page.goto(f"{world.url}reader?name={BIG}&cluster=eu&topic={URGENT}")
    page.get_by_label("Target").fill("5")
    page.get_by_role("button", name="Show the plan").click()
    expect(page.locator(".steps tbody tr")).to_have_count(BIG_TOPICS[URGENT])
    expect(page.locator(".clusters .tag")).to_have_text("eu")
    page.get_by_label("Reason").fill("INC-7")
    # Retention is about to delete the records of this topic.
    page.locator('input[name="accept"][value="retention"]').check()
    look(page, "plan")
    page.get_by_role("button", name="Apply this plan").click()
    expect(page.locator("h1")).to_have_text("The plan was applied")
    assert world.cli.run("consume", URGENT, "--group", BIG, "-n", "1").lines() == ["record 5"]
    assert world.committed(world.eu, BIG, other) == before
    page.get_by_role("link", name="Back to the group").click()
    expect(page.locator(".events")).to_contain_text("reason of ann: INC-7")
    assert f'change user="ann" cluster="eu" reader="{BIG}" result="applied" reason="INC-7"' in world.ui.log()


def delete_a_group_and_undo(page, world):
    """A role for some groups is enough for both, and deletes no other group."""
    name, topic = "payments.old", URGENT
    with world.eu.connect() as connection:
        team.commit(connection, name, {(topic, 0): 7})
    for forbidden in (f"name={long_name(3)}&cluster=eu", f"name={name}&cluster=us"):
        assert page.request.get(f"{world.url}plan?{forbidden}&delete=group").status == 403
    page.goto(f"{world.url}plan?name={name}&cluster=eu&delete=group")
    page.get_by_label("Reason").fill("retired")
    look(page, "deletion")
    page.get_by_role("button", name="Apply this plan").click()
    expect(page.get_by_role("status")).to_have_text("The cluster has deleted the group.")
    assert world.committed(world.eu, name, topic) is None
    assert f'change user="ann" cluster="eu" reader="{name}" result="applied" reason="retired"' in world.ui.log()
    page.get_by_role("link", name="Undo").click()
    page.get_by_role("button", name="Apply this plan").click()
    expect(page.locator("h1")).to_have_text("The plan was applied")
    assert world.committed(world.eu, name, topic) == 7


def acknowledge_a_warning(page, world):
    """It holds for the same group in one cluster only."""
    name, topic = long_name(3), "prod.eu-central-1.commerce.loyalty.order-events-03.v1"
    for server in (world.eu, world.us):
        with server.connect() as connection:
            team.commit(connection, name, {(topic, 0): 5_000})
    page.goto(f"{world.url}reader?name={name}&cluster=us")
    found = page.locator("article", has_text="Beyond log end")
    found.get_by_role("link", name="Acknowledge").click()
    page.get_by_label("Reason").fill("a restore is under way")
    page.get_by_role("button", name="Acknowledge").click()
    page.get_by_role("link", name="Back to the group").click()
    expect(found).to_contain_text(re.compile("Acknowledged by pat.*a restore is under way"))
    page.goto(f"{world.url}reader?name={name}&cluster=eu")
    expect(found.get_by_role("link", name="Acknowledge")).to_be_visible()
    page.goto(f"{world.url}reader?name={name}&cluster=us")
    found.get_by_role("button", name="Withdraw").click()
    expect(found.get_by_role("link", name="Acknowledge")).to_be_visible()


def test_two_clusters_with_real_sizes_behind_nginx(pytestconfig, new_server, tmp_path):
    with contextlib.ExitStack() as ends:
        world = World(ends, pytestconfig, new_server, tmp_path, 2_000)
        with world.eu.connect() as connection:
            skipping = list(BIG_TOPICS)[21]
            team.commit(connection, BIG, {(skipping, index): 0 for index in range(13)})
            assert len(world.cli.run("consume", skipping, "--group", BIG, "-n", "1").lines()) == 1
            team.commit(connection, BIG, {(skipping, index): 90 for index in range(13)})
        browser = ends.enter_context(chromium())
        ann, pat, vic = (ends.enter_context(tab(browser)) for _ in range(3))
        for page, user in ((ann, "ann"), (pat, "pat"), (vic, "vic")):
            page.context.set_extra_http_headers(team.basic(user))
        with team.stuck_members(world.eu, 3):
            check_the_list(vic, world)
            check_a_viewer(vic, world)
            vic.goto("about:blank")
            check_the_big_group(ann, world)
        check_the_limits_of_an_owner(ann, world)
        move_a_topic(ann, world)
        delete_a_group_and_undo(ann, world)
        ann.goto("about:blank")
        acknowledge_a_warning(pat, world)
        assert re.findall(r' login user="(\w+)" from="127.0.0.2" roles="(\w*)"', world.ui.log()) == [
            ("vic", ""),
            ("ann", "payments"),
            ("pat", "platform"),
        ]


def usage(process):
    """Seconds of processor time, and megabytes now and at most."""
    folder = pathlib.Path(f"/proc/{process.pid}")
    ticks = sum(map(int, (folder / "stat").read_text().rsplit(")", 1)[1].split()[11:13]))
    now, peak = (int(re.search(rf"{name}:\s+(\d+)", (folder / "status").read_text())[1]) * 1024 / 1e6 for name in ("VmRSS", "VmHWM"))
    return ticks / os.sysconf("SC_CLK_TCK"), now, peak


@pytest.mark.timeout(7200)
@pytest.mark.parametrize("minutes", [2, 90])
def test_fifty_viewers(pytestconfig, new_server, tmp_path, minutes):
    """The long run prints the figures of docs/team.md, and checks those of memory. The short one ends before the caches are full."""

    def view(number):
        """As the script of the page does. Of five people, three have a list open, one a filter, and one a reader."""
        person = {"X-Forwarded-Email": f"user-{number}", "X-Forwarded-Groups": ("staff", "payments", "platform")[number % 3]}
        reader = f"reader?name={BIG}&cluster=eu" if number == 4 else f"reader?name={long_name(number)}&cluster=us"
        path, pause = ("", "?show=at-risk", "?sort=lag", f"?q={quoted(team.DOMAINS[number // 10])}", reader)[number % 5], number / 50
        while sleep_at_least(pause, "the page refreshes at this interval", unless=done):
            status, text = world.ui.request(f"GET /{path}", person, source=team.PROXY_ADDRESS)
            assert status == 200, text
            pause = int(re.search(r'data-refresh-ms="(\d+)"', text)[1]) / 1000
            views.append(pause)

    def scrape():
        while sleep_at_least(15, "Prometheus scrapes at this interval", unless=done):
            assert world.ui.request("GET /metrics", port="metrics")[0] == 200

    def commit():
        """A hundred groups a second move."""
        with world.eu.connect() as connection:
            for step in range(10**9):
                for number in range(step * 100 % 5_000, step * 100 % 5_000 + 100):
                    topic = f"prod.eu-central-1.commerce.{team.DOMAINS[number % 5]}.order-events-{number % 50:02}.v1"
                    if number % 100 < 50:
                        wire.produce(connection, topic, 0, team.batches.batch([b"more"]))
                    team.commit(connection, long_name(number), {(topic, 0): 100 + step})
                if not sleep_at_least(1, "the commits keep their rate", unless=done):
                    return

    done, views = threading.Event(), []
    with contextlib.ExitStack() as ends:
        world = World(ends, pytestconfig, new_server, tmp_path, 10_000)
        pool = ends.enter_context(concurrent.futures.ThreadPoolExecutor(52))
        ends.callback(done.set)
        jobs = [pool.submit(scrape), pool.submit(commit), *(pool.submit(view, number) for number in range(50))]
        begun, sizes = time.monotonic(), []
        for minute in range(1, minutes + 1):
            for _ in range(12):
                sleep_at_least(5, "the memory is sampled at this interval")
                seconds, size, peak = usage(world.ui.process)
                sizes.append(size)
            share = seconds / (time.monotonic() - begun)
            print(
                f"minute {minute}: {statistics.mean(sizes[-12:]):.0f} MB, at most {peak:.0f} MB; "
                f"{share:.1%} of a core so far; {len(views)} views",
                flush=True,
            )
        done.set()
        [job.result() for job in jobs]
        listed = world.ui.request("GET /api/list", {"X-Forwarded-Email": "vic"}, source=team.PROXY_ADDRESS)[1]
        print(f"a poll every {2 * statistics.median(views):.1f} s; {len(world.receiver.messages)} messages")
        assert json.loads(listed)["matching"] == 10_001
        # The share of a core is a figure of speed, which no test judges.
        if minutes == 2:
            assert peak < 300
            return

        # The memory levels off at 440 MB within 50 minutes, and the chart requests 512 MiB.
        after_an_hour, at_the_end = statistics.mean(sizes[50 * 12 : 60 * 12]), statistics.mean(sizes[-10 * 12 :])
        assert at_the_end < 1.05 * min(after_an_hour, 440) and peak < 512
