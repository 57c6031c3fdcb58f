"""Watchers record their polls by default, on Kafka and with a consumer's permissions.

No story runs `doctor` or `group describe` before a deletion, because those commands remember offsets too.
"""

import json
import os
import pathlib
import re
import signal
import urllib.error
import urllib.request

import pytest
from confluent_kafka.admin import AclBinding, AclBindingFilter

from harness.application import guarded_kafka
from harness.cli import Cli
from harness.patience import PATIENCE_SECONDS, sleep_at_least, wait_until
from harness.service import Service
from harness.team import Ui
from stories.test_expiry import play
from stories.test_plain_undo import delete, reset

pytestmark = pytest.mark.own_binary

FAST = "--interval=0.5"


@pytest.fixture(scope="module")
def guarded(pytestconfig, tmp_path_factory):
    with guarded_kafka(pytestconfig, tmp_path_factory.mktemp("kafka"), {}) as kafka:
        yield kafka


@pytest.fixture
def kafka(guarded):
    yield guarded
    guarded.clear()


class Exporter:
    def __init__(self, cli, *flags):
        self.running = cli.start("exporter", "--listen=0", *flags)
        self.address = self.running.line().removeprefix("milepost exporter ready listen=")

    def metrics(self):
        try:
            with urllib.request.urlopen(f"http://{self.address}/metrics", timeout=PATIENCE_SECONDS) as response:
                lines = response.read().decode().splitlines()
        except urllib.error.HTTPError as error:
            # The first poll has not ended yet.
            error.close()
            return {}
        return {series: float(value) for series, value in (line.rsplit(" ", 1) for line in lines if not line.startswith("#"))}


def values(watcher, metric, group):
    return [value for series, value in watcher.metrics().items() if series.startswith(metric + "{") and f'"{group}"' in series]


def rules(watcher, group):
    found = (re.match(rf'milepost_finding\{{.*reader="{group}".*rule="([\w-]+)"', series) for series in watcher.metrics())
    return {match[1] for match in found if match}


def wait_until_seen(watcher, service, offsets=(5, 5)):
    def is_seen():
        return values(watcher, "kafka_consumergroup_current_offset", service.name) == list(offsets)

    wait_until(lambda: is_seen() and values(watcher, "kafka_consumergroup_members", service.name) == [0], f"{service.name} was not polled")


def wait_for_rule(watcher, service, rule):
    wait_until(lambda: rule in rules(watcher, service.name), f"{service.name} did not get {rule}")


def stopped(kafka, cli, name):
    """A group that has stopped at 5 of 15 records in each partition."""
    service = Service(kafka.server, cli, name)
    service.stop_with_backlog()
    return service


def undo(service):
    return service.cli.run("group", "undo", service.name, "--yes")


def memory_files(cli):
    return sorted(pathlib.Path(cli.folder.name).glob("milepost/clusters/*/*.memory"))


def stored_bytes(cli):
    return [path.read_bytes() for path in memory_files(cli)]


def test_a_running_exporter_notices_a_deletion_and_undo_restores_the_group(kafka):
    cli = kafka.machine()
    exporter = Exporter(cli)

    def deleted(name):
        service = stopped(kafka, cli, name)
        wait_until_seen(exporter, service)
        delete(service)
        wait_for_rule(exporter, service, "lost-offsets")
        return service

    def stays_away():
        service = deleted("app-away")
        undo(service).ok()
        wait_until(lambda: "lost-offsets" not in rules(exporter, service.name), "the finding outlasts the undo")
        service.check.judge(service.run)

    def returns():
        service = deleted("app-back")
        service.run()
        assert len(service.check.skipped()) == 20
        wait_for_rule(exporter, service, "skipped-records")
        wait_until(lambda: values(exporter, "milepost_group_skipped_records", service.name) == [22])
        undo(service).ok()
        wait_until(lambda: "skipped-records" not in rules(exporter, service.name), "the finding outlasts the undo")
        service.check.judge(service.run, replays=frozenset(service.check.written[-2:]))

    def is_reset():
        service = stopped(kafka, cli, "app-reset")
        wait_until_seen(exporter, service)
        reset(service)
        wait_for_rule(exporter, service, "skipped-records")
        undo(service).ok()
        service.check.judge(service.run)

    play({"stays away": stays_away, "returns": returns, "is reset": is_reset})

    assert "record" not in exporter.running.stop().err
    assert set(kafka.admin.list_topics(timeout=PATIENCE_SECONDS).topics) == {"__consumer_offsets", "app-away", "app-back", "app-reset"}
    found = json.loads(cli.run("doctor", "--format", "json").out)["findings"]
    assert not [finding for finding in found if finding["rule"] in ("blind-history", "recorder-behind", "lost-offsets", "skipped-records")]


def test_the_page_shows_what_a_returned_group_has_missed_and_a_kill_loses_none_of_it(kafka):
    cli = kafka.machine()
    service = stopped(kafka, cli, "app-page")
    ui = Ui(cli, "--listen=0", "--metrics=0", FAST)
    wait_until_seen(ui, service)
    delete(service)
    wait_for_rule(ui, service, "lost-offsets")
    service.run()
    wait_for_rule(ui, service, "skipped-records")
    assert "skipped-records" in ui.request("GET /api/findings")[1]

    ui.end()
    undo(service).ok()
    service.check.judge(service.run, replays=frozenset(service.check.written[-2:]))


def wait_until_stored(cli, before):
    wait_until(lambda: stored_bytes(cli) != before, "the watcher has stored nothing")


def misses_records_and_gets_them_back(service):
    """The group is deleted and returns, and no command sees it in between."""
    wait_until_stored(service.cli, [])
    before = stored_bytes(service.cli)
    delete(service)
    wait_until_stored(service.cli, before)
    service.run()
    assert len(service.check.skipped()) == 20

    undo(service).ok()
    service.check.judge(service.run, replays=frozenset(service.check.written[-2:]))


def test_a_page_without_visitors_records(kafka):
    cli = kafka.machine()
    service = stopped(kafka, cli, "app-unvisited")
    Ui(cli, "--listen=0", FAST)
    misses_records_and_gets_them_back(service)


def test_a_page_without_visitors_polls_only_once_if_the_server_keeps_the_history(own_server, pytestconfig):
    def polls():
        return len(re.findall(r'api=ListGroups .*client_id="milepost-ui"', own_server.whole_log()))

    cli = Cli(pytestconfig.getoption("--cli"), own_server)
    try:
        Ui(cli, "--listen=0", "--interval=0.1")
        wait_until(polls, "the page has not polled at its start")
        sleep_at_least(3, "a page that records would poll after every eight intervals")
        assert polls() == 1
    finally:
        cli.end()


def test_an_exporter_records_the_group_at_an_address(kafka):
    cli = kafka.machine()
    service = stopped(kafka, cli, "app-addressed")
    Exporter(cli, FAST, f"kafka://{kafka.server.bootstrap}/{service.name}")
    misses_records_and_gets_them_back(service)


def test_a_watcher_notices_a_deletion_from_before_its_start(kafka):
    cli = kafka.machine()
    service = stopped(kafka, cli, "app-watched")
    cli.run("group", "watch", service.name, "--format=json", "--count=1").ok()
    delete(service)

    wait_for_rule(Exporter(cli, FAST), service, "lost-offsets")
    undo(service).ok()
    service.check.judge(service.run)


def test_only_a_watcher_of_the_same_groups_leaves_the_folder_to_the_first(kafka):
    cli = kafka.machine()
    early = stopped(kafka, cli, "app-early")
    assert cli.start("group", "watch", "app-none", "--format=json", "--interval=60").line()
    first = Exporter(cli, "--interval=3600")
    wait_until_seen(first, early)
    assert memory_files(cli), "a watcher of one group has silenced one of all groups"

    late = stopped(kafka, cli, "app-late")
    # The first exporter does not poll again, and must not count as idle however slow this machine is.
    for claim in pathlib.Path(cli.folder.name).glob("milepost/clusters/*/watcher-*"):
        os.utime(claim, (2**32, 2**32))
    stored = stored_bytes(cli)
    second = Exporter(cli, FAST)
    wait_until_seen(second, late)
    assert stored_bytes(cli) == stored

    first.running.process.send_signal(signal.SIGKILL)
    wait_until_stored(cli, stored)
    delete(late)
    wait_for_rule(second, late, "lost-offsets")
    undo(late).ok()
    late.check.judge(late.run)


def test_a_lost_permission_and_a_filter_record_no_removal(kafka):
    cli = kafka.machine()
    hidden_group, hidden_topic, filtered, deleted = (
        stopped(kafka, cli, f"app-{name}") for name in ("group", "topic", "filtered", "deleted")
    )
    exporter = Exporter(cli, FAST)
    only_stable = Exporter(cli, FAST, "--state=Stable")
    wait_until_seen(exporter, deleted)
    with filtered.running():
        wait_until(lambda: values(only_stable, "kafka_consumergroup_members", filtered.name) == [1])
    wait_until(lambda: not values(only_stable, "kafka_consumergroup_members", filtered.name))

    denials = [
        (kind, name, "LITERAL", "User:application", "*", "ALL", "DENY") for kind, name in [("GROUP", "app-group"), ("TOPIC", "app-topic")]
    ]
    for created in kafka.admin.create_acls([AclBinding(*denial) for denial in denials]).values():
        created.result()
    for service in (hidden_group, hidden_topic):
        wait_until(lambda service=service: not values(exporter, "kafka_consumergroup_current_offset", service.name))
    for removed in kafka.admin.delete_acls([AclBindingFilter(*denial) for denial in denials]).values():
        removed.result()
    for service in (hidden_group, hidden_topic):
        wait_until_seen(exporter, service)

    delete(deleted)
    wait_for_rule(exporter, deleted, "lost-offsets")
    for service in (hidden_group, hidden_topic, filtered, deleted):
        history = cli.run("group", "history", service.name, "--format=json")
        assert bool(re.search('"(removal|deletion|expiry)"', history.out)) == (service is deleted), history


def test_nothing_is_recorded_with_no_record_or_beside_a_recorder(kafka):
    unwilling = kafka.machine()
    service = stopped(kafka, unwilling, "app-unrecorded")
    wait_until_seen(Exporter(unwilling, FAST, "--no-record"), service)
    wait_until_seen(Ui(unwilling, "--listen=0", "--metrics=0", FAST, "--no-record"), service)
    unwilling.run("group", "watch", "--format=json", "--count=1", "--no-record").ok()
    assert memory_files(unwilling) == []

    recorded = kafka.machine()
    assert "app-unrecorded start" in recorded.start("record", "--poll-interval=0.5").line()
    wait_until_seen(Exporter(recorded, FAST), service)
    assert memory_files(recorded) == []


def test_without_a_place_to_write_a_watcher_says_so_once_and_goes_on(kafka):
    cli = kafka.machine()
    service = stopped(kafka, cli, "app-homeless")
    pathlib.Path(cli.folder.name, "milepost", "clusters").write_text("a file in place of the folder")

    watched = cli.run("group", "watch", service.name, "--format=json", "--count=3", FAST)
    assert len(watched.lines()) == 3
    assert watched.err.count("cannot record the offsets") == 1 and "--no-record" in watched.err
