"""`doctor`, the polls of a watcher and the routes of the web UI take few round trips in a row, whatever the number of
groups and partitions, and the web UI compresses its answers. `-s` prints the counts.
"""

import contextlib
import functools
import gzip
import html
import json
import re
import urllib.request

import pytest

from harness import shapes
from harness.cli import Cli
from harness.patience import PATIENCE_SECONDS
from harness.shapes import Shape
from harness.team import Ui
from harness.trips import Distance

KINDS = ["milepost", "kafka"]
# A view also reads the card of records after its story, and a trace first checks that the group reads the topic.
ROUTE_GOALS = {
    "reader": 24,
    "api/describe": 10,
    "api/members": 8,
    "api/history": 16,
    "api/forecast": 24,
    "api/peek": 16,
    "api/doctor": 16,
    "record": 16,
    "trace": 24,
    "plan": 16,
    "apply": 12,
    "plan of the undo": 20,
    "apply of the undo": 12,
}


@pytest.fixture
def far_away(pytestconfig, new_server, request):
    """Fills a new server of a kind, and gives its command line with a `Distance`."""

    @contextlib.contextmanager
    def far_away(kind, shape):
        server = request.getfixturevalue("kafka_server")() if kind == "kafka" else new_server().start()
        cli = Cli(pytestconfig.getoption("--cli"), server)
        with contextlib.ExitStack() as stack:
            stack.callback(server.end)
            distance = stack.enter_context(contextlib.closing(Distance([server.port])))
            stack.callback(cli.end)
            shapes.fill(cli, [server], shape)
            yield cli, distance

    return far_away


def count_poll(cli, distance, groups):
    watch = distance.run(cli, "group", "watch", "--all", "--format", "json", "--count", "1")
    assert f"group-{groups - 1}" in watch.ran.ok()
    return watch


def count_check_and_poll(far_away, kind, groups):
    with far_away(kind, Shape(groups=groups)) as (cli, distance):
        doctor = distance.run(cli, "doctor", "--format", "json")
        assert json.loads(doctor.ran.out)["checked"] == groups
        poll = count_poll(cli, distance, groups)
    print(f"\n{kind}, {groups} groups: doctor {doctor.trips}, first poll {poll.trips}")
    return doctor, poll


@pytest.mark.parametrize(("kind", "groups"), [("milepost", 500), ("kafka", 100)])
def test_a_check_and_a_poll_of_all_groups_do_not_grow_with_them(far_away, kind, groups):
    small_doctor, small_poll = count_check_and_poll(far_away, kind, 1)
    doctor, poll = count_check_and_poll(far_away, kind, groups)
    assert small_doctor.trips <= 20, str(small_doctor)
    assert small_poll.trips <= 16, str(small_poll)
    assert doctor.trips <= 1.5 * small_doctor.trips, str(doctor)
    assert poll.trips <= 1.5 * small_poll.trips, str(poll)


def test_a_poll_takes_three_round_trips_for_each_further_two_thousand_groups(far_away):
    with far_away("milepost", Shape(groups=2500, partitions=1)) as (cli, distance):
        poll = count_poll(cli, distance, 2500)
    assert poll.trips <= 16, str(poll)


@pytest.mark.parametrize("kind", KINDS)
def test_doctor_looks_around_several_groups_together_and_waits_for_none_without_members(far_away, kind):
    shape = Shape(groups=5)
    with far_away(kind, shape) as (cli, distance):
        # Without the commits, each group may have stopped long ago, and gets a second look.
        one = distance.run(cli, "doctor", shape.group_names[0], "--history", "0")
        five = distance.run(cli, "doctor", *shape.group_names, "--history", "0")
    print(f"\n{kind}: one group {one.trips}, five groups {five.trips}")
    assert all(name in five.ran.out for name in shape.group_names)
    # A wait would be announced, and would have a look every half second.
    assert "watching" not in one.ran.err
    assert one.trips <= 16, str(one)
    assert five.trips <= one.trips + 1, str(five)


def count_routes(far_away, kind, partitions):
    counts = {}
    with far_away(kind, Shape(partitions=partitions)) as (cli, distance):
        # The long interval keeps polls away from the requests.
        ui = Ui(cli, "--bootstrap", distance.bootstrap, "--listen", "127.0.0.1:0", "--allow-changes", "--interval", "30", "--no-record")
        address = ui.addresses["ui"]

        def fetch(path, form):
            headers = {"Authorization": f"Bearer {ui.token}", "Origin": address}
            with urllib.request.urlopen(urllib.request.Request(f"{address}/{path}", form, headers), timeout=PATIENCE_SECONDS) as response:
                return response.read().decode()

        def visit(name, path, form=None):
            body, counts[name] = distance.during(ui.process, functools.partial(fetch, path, form))
            return body

        def apply(name, plan):
            plan_id = re.search(r'name="plan" value="(\w+)', plan)[1]
            fields = [f"plan={plan_id}"]
            fields += [f"accept={code}" for code in re.findall(r'name="accept" value="([^"]+)', plan)]
            visit(name, "apply?name=group-0", "&".join(fields).encode())
            described = cli.run("group", "describe", "group-0", "--format", "json").json()["groups"][0]
            return {partition["offset"] for partition in described["partitions"]}, fetch(f"operation?id={plan_id}", None)

        distance.during(ui.process, functools.partial(fetch, "api/list", None))
        for route in ("reader", "api/describe", "api/members", "api/history", "api/forecast", "api/peek", "api/doctor"):
            assert "group-0" in visit(route, f"{route}?name=group-0")
        assert "record 15" in visit("record", "record?name=group-0&lane=topic-0:3&offset=15")
        assert "group-0" in visit("trace", "trace?name=group-0&lane=topic-0:3&record=15")

        offsets, result = apply("apply", visit("plan", "plan?name=group-0&to=5"))
        assert offsets == {5}
        undo_link = html.unescape(re.search(r'href="(plan\?[^"]*snapshot=[^"]*)"', result)[1])
        offsets, _ = apply("apply of the undo", visit("plan of the undo", undo_link))
        assert offsets == {shapes.COMMITTED}
    print(f"\n{kind}, {partitions} partitions:", ", ".join(f"{name} {len(waves)}" for name, waves in counts.items()))
    return counts


@pytest.mark.parametrize("kind", KINDS)
def test_the_routes_do_not_grow_with_partitions(far_away, kind):
    small = count_routes(far_away, kind, 10)
    large = count_routes(far_away, kind, 1000)
    assert not {name: waves for name, waves in small.items() if len(waves) > ROUTE_GOALS[name]}
    assert not {name: waves for name, waves in large.items() if len(waves) > 1.5 * max(len(small[name]), 8)}


def test_the_page_compresses_answers_unless_their_size_could_reveal_a_secret(far_away):
    with far_away("milepost", Shape(partitions=100)) as (cli, _):
        ui = Ui(cli, "--listen", "127.0.0.1:0", "--allow-changes")

        def get(path, headers):
            request = urllib.request.Request(f"{ui.addresses['ui']}/{path}", headers={"Authorization": f"Bearer {ui.token}", **headers})
            with urllib.request.urlopen(request, timeout=PATIENCE_SECONDS) as response:
                return response.headers["Content-Encoding"], response.read()

        accepting = {"Accept-Encoding": "br, gzip"}
        encoding, body = get("api/describe?name=group-0", accepting)
        assert encoding == "gzip"
        assert len(json.loads(gzip.decompress(body))["groups"][0]["partitions"]) == 100
        assert len(body) < len(gzip.decompress(body)) / 5
        assert gzip.decompress(get("page.css", accepting)[1]) == get("page.css", {})[1]

        assert get("", {**accepting, "Sec-Fetch-Site": "same-origin"})[0] == "gzip"
        assert get("", {"Accept-Encoding": "gzip;q=0"})[0] is None
        assert get("", {**accepting, "Sec-Fetch-Site": "cross-site", "Sec-Fetch-Dest": "document"})[0] is None
        encoding, plan = get("plan?name=group-0&to=5", accepting)
        assert encoding is None
        assert b'name="plan"' in plan
