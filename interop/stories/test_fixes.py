"""Every fix of `doctor` that changes a position, a reader or records, judged by what the reader gets.

A row stages the trouble, runs the fix as printed, lets the reader go on, and runs the fix again. It then writes one more record, and
compares the source with what the reader got. Kafka's consumers start at the end wherever they have no valid offset.
"""

import contextlib
import json
import pathlib
import re
import shlex
import subprocess
import uuid
from functools import partial

import pytest
from confluent_kafka import Consumer

from harness import batches, wire, wire_admin
from harness.cli import Cli
from harness.patience import sleep_at_least, wait_until
from harness.service import Service
from stories import system_fixes
from stories.test_expiry import NO_CHECKS, RETENTION_SECONDS, SETTINGS, wait_for_expiry
from stories.test_renewals import proxy, renew, stepping  # noqa: F401

pytestmark = pytest.mark.own_binary

LASTING = SETTINGS | {"offsets.retention.minutes": "10080"}


def new_service(request, kind="classic", settings=LASTING, server=None):
    server = server or request.getfixturevalue("shared_kafka")(settings)
    cli = Cli(request.config.getoption("--cli"), server)
    request.addfinalizer(cli.end)
    service = Service(server, cli, f"fix-{uuid.uuid4().hex[:8]}", kind)
    service.ask(wire.find_coordinator)
    return service


def stopped(request, kind="classic", settings=LASTING, server=None):
    """Both partitions are at 5, and end at 15."""
    service = new_service(request, kind, settings, server)
    service.stop_with_backlog()
    return service


def commit(service, offset, epoch=-1):
    """Another tool moves partition 0."""
    place = (service.name, 0)
    assert service.ask(wire.commit, {place: (offset, "")}, "", -1, None, epoch) == {place: wire.NO_ERROR}


def findings(service, rule):
    document = json.loads(service.cli.run("doctor", service.name, "--format", "json").out)
    return [finding for finding in document["findings"] if finding["rule"] == rule]


def fix_of(service, rule):
    [fix] = {finding["fix"] for finding in wait_until(lambda: findings(service, rule), f"doctor does not find {rule}", 1)}
    return fix


def apply_twice(service, fix, **claims):
    service.apply(fix)
    service.run()
    service.write(2)
    service.apply(fix)
    service.check.judge(service.run, **claims)


def plain_undo(service):
    return f"milepost group undo {service.name}"


@contextlib.contextmanager
def member(service, topic, policy="latest"):
    """A consumer of the group that commits only when it is told to."""
    settings = {"bootstrap.servers": service.server.bootstrap, "group.id": service.name, "auto.offset.reset": policy}
    with contextlib.closing(Consumer(settings | {"enable.auto.commit": False})) as consumer:
        consumer.subscribe([topic])
        yield consumer


def staggered_expiry(request, follows_guide):
    service = new_service(request, "kip-848", SETTINGS)
    with service.running() as step:
        service.read_on(step)
        sleep_at_least(8, "the two partitions must expire one after the other")
        service.read_on(step, (0,))
    service.write(10)
    wait_for_expiry(service)
    apply_twice(service, plain_undo(service) if follows_guide else fix_of(service, "lost-offsets"))


def needless_replay(request):
    service = stopped(request, settings=SETTINGS)
    wait_for_expiry(service)
    with member(service, service.name, "earliest") as consumer:
        message = wait_until(lambda: consumer.poll(0.1))
        service.check.processed([int(message.value())])
        consumer.commit(message, asynchronous=False)
    [finding] = findings(service, "lost-offsets")
    assert "has yet to repeat up to 4 records" in finding["says"]
    apply_twice(service, finding["fix"], replays=1)


def stopped_listener(request):
    other = new_service(request, settings=SETTINGS)
    service = stopped(request, settings=SETTINGS)
    with member(service, other.name) as consumer, stepping(lambda: consumer.poll(0.1)):
        assert fix_of(service, "unread-topic").startswith("start the consumer")
        wait_for_expiry(service)
        fix = fix_of(service, "lost-offsets")
        service.apply(fix)
    apply_twice(service, fix)


def dropped_topic(request):
    """The group no longer needs one topic. Deleting those offsets must leave its place in the other one."""
    dropped = new_service(request)
    dropped.write(10)
    service = stopped(request)
    place = (dropped.name, 0)
    assert service.ask(wire.commit, {place: (1, "")}, "", -1, None, -1) == {place: wire.NO_ERROR}
    with service.running() as step, stepping(step):
        [delete] = re.findall(r"`milepost (.+?)`", fix_of(service, "unread-topic"))
        service.cli.run(*shlex.split(delete), "--yes").ok()
        assert findings(service, "unread-topic") == []
        colleague = Cli(request.config.getoption("--cli"), service.server)
        request.addfinalizer(colleague.end)
        assert "lost-offsets" not in colleague.run("doctor", service.name, "--format", "json").out
    service.write(2)
    service.check.judge(service.run)


def deletion(request, is_late):
    service = stopped(request)
    service.ask(wire_admin.delete_group)
    fix = fix_of(service, "lost-offsets")
    if is_late:
        service.run()
    apply_twice(service, fix, replays=2 if is_late else 0)


def recreated_topic(request):
    """The old offsets would skip records of the new topic, so the fix goes to its start."""
    service = new_service(request)
    service.run()
    service.ask(wire_admin.delete_topic)
    wait_until(lambda: service.offsets() == [None, None])
    wait_until(lambda: service.ask(wire.create_topic, 2) == wire.NO_ERROR)
    service.write(10)
    service.apply(fix_of(service, "lost-offsets"))
    assert service.offsets() == [0, 0]
    service.check.judge(service.run)


def reset_of_running_group(request):
    service = stopped(request)
    commit(service, 15)
    with service.running() as step, stepping(step):
        fix = fix_of(service, "skipped-records")
        service.apply(fix)
        wait_until(lambda: service.offsets() == [15, 15] and not service.check.skipped())
        service.apply(fix)
    service.check.judge(service.run)


def reset_of_stopped_group(request, kind):
    service = new_service(request, kind)
    with service.running() as step:
        for _ in range(5):
            service.read_on(step)
    service.write(10)
    commit(service, 15)
    if kind == "assign":
        sleep_at_least(2.5, "commits from outside within two seconds count as parts of the same reset")
    service.run()
    fix = fix_of(service, "skipped-records")
    if kind == "assign":
        # Nothing shows yet that the consumer has stopped, so the undo must wait.
        refused = service.cli.run("group", "undo", service.name, "--yes")
        assert refused.code == 1 and "seems to be committing" in refused.err, refused
        service.apply(f"milepost group undo {service.name}")
        assert service.offsets() == [5, 16]
        # Only steady commits show that such a consumer has read the records. After a short run, the fix would go back again.
        with service.running() as step:
            for _ in range(5):
                service.read_on(step)
    apply_twice(service, fix, replays=1)


def jump_after_loss(request):
    service = stopped(request)
    recorder = service.cli.start("record")
    service.ask(wire_admin.delete_records, 0, 8)
    wait_until(lambda: f" {service.name} overtaken" in recorder.line())
    service.ask(wire_admin.delete_records, 0, 10)
    assert "the log lost up to 5 unread records" in service.cli.run("group", "history", service.name, "--format=wide").ok()
    service.run()
    # Only the recorder links a commit to the loss before it.
    wait_until(lambda: "next commit at" in service.cli.run("group", "history", service.name, "--format=wide").ok())
    apply_twice(service, fix_of(service, "skipped-records"), skips=5, replays=1)


def below_log_start(request):
    service = stopped(request)
    service.ask(wire_admin.delete_records, 0, 8)
    apply_twice(service, fix_of(service, "below-log-start"), skips=3)


def impossible_offset(request, rule, offset):
    service = stopped(request)
    commit(service, offset)
    fix = fix_of(service, rule)
    # The log grows past the offset before anybody runs the fix.
    service.write(10)
    apply_twice(service, fix)


def partly_committed(request):
    service = new_service(request)
    with service.running() as step:
        service.read_on(step, (0,))
    service.write(10)
    apply_twice(service, fix_of(service, "partly-committed"))


def never_committed(request):
    service = new_service(request)
    service.run()
    service.ask(wire_admin.delete_offset, service.name, 0)
    with service.running() as step, stepping(step):
        fix = fix_of(service, "never-committed")
        service.apply(fix)
    service.write(10)
    apply_twice(service, fix)


def near_expiry(request):
    """This broker removes no offsets, so the fix cannot come too late. `test_expiry.py` shows that Kafka honours the fix."""

    def deadlines_ms():
        [group] = service.cli.run("group", "describe", service.name, "--commit-times", "--format", "json").json()["groups"]
        return [partition["expires_at_ms"] for partition in group["partitions"]]

    service = stopped(request, settings=SETTINGS | NO_CHECKS)
    fix = fix_of(service, "near-expiry")
    before_ms = max(deadlines_ms())
    service.apply(fix)
    assert min(deadlines_ms()) > before_ms + RETENTION_SECONDS * 1000 / 2
    apply_twice(service, fix)


def expires_at_stop(request):
    service = new_service(request, settings=SETTINGS)
    service.run()
    service.cli.run("group", "retention", service.name, "2m", "--yes").ok()
    with service.running() as step, stepping(step):
        sleep_at_least(2 * RETENTION_SECONDS, "the commits must outlive their own retention")
        fix = fix_of(service, "expires-at-stop")
        service.apply(fix)
    service.write(10)
    sleep_at_least(5, "Kafka gets time to remove offsets, which must stay")
    apply_twice(service, fix)


def overwritten_move(request):
    """The proxy that times the move stands only before our server."""
    server = request.getfixturevalue("proxy")
    service = stopped(request, server=server)
    server.before_commit.append(lambda: commit(service, 2))
    assert renew(service).code == 6
    apply_twice(service, fix_of(service, "overwritten-move"), replays=3)


def truncated_log(request):
    """Our server begins a leader epoch at each start. The group commits what a lost leader had in the old one."""
    server = request.getfixturevalue("own_server")
    service = new_service(request, server=server)
    service.run()
    epoch = service.ask(wire.leader_epoch)
    server.stop()
    server.start()
    service.ask(wire.find_coordinator)
    service.write(10)
    commit(service, 5, epoch)
    apply_twice(service, fix_of(service, "truncated-log"))


def newer_epoch(request, target):
    service = stopped(request)
    is_new_topic = target == "earliest"
    commit(service, 9 if is_new_topic else 5, epoch=7)
    assert f"to {target}" in fix_of(service, "epoch-newer-than-log")
    service.apply(f"milepost group reset {service.name} {target} --keep-metadata --topic {service.name}:0")
    assert findings(service, "epoch-newer-than-log") == []
    service.check.judge(service.run, replays=5 if is_new_topic else 0)


def bad_record_in_batch(request):
    """The group stands at a good record in partition 0, and has no commit in partition 1."""
    service = new_service(request)
    with service.running() as step:
        service.read_on(step, (0,))
    service.write(5)
    service.ask(wire.produce, 0, batches.batch([b"\xff\xfe"]))
    service.write(5)
    peek = service.cli.run("group", "peek", service.name, "--format", "json").json()
    [standing], [uncommitted] = peek["partitions"], peek["uncommitted"]
    assert (standing["position"], standing["unusual_offset"]) == (1, 6)
    assert uncommitted["records"] and "unusual_offset" not in uncommitted
    shown = service.cli.run("group", "peek", service.name, "--topic", f"{service.name}:0", "--columns", "offset")
    assert f"{service.name}:0: offset 6 is unusual" in shown.err and shown.lines()[-1] == "6", shown
    assert f"milepost group skip {service.name} --topic {service.name}:0 --offset 6" in shown.err, shown

    skip = ["group", "skip", service.name, "--topic", f"{service.name}:0", "--offset", "6", "--yes", "--format", "json"]
    refused = service.cli.run(*skip)
    assert refused.code == 1 and "--accept skips-records" in refused.err and service.offsets() == [1, None], refused
    skip.append("--accept=skips-records")
    resend = service.cli.run(*skip).json()["resend"]
    line = resend.replace("milepost", shlex.quote(str(service.cli.binary)), 1).replace("TOPIC", service.name)
    subprocess.run(["bash", "-c", line], env=service.cli.environment, check=True)
    service.run("earliest")
    assert service.cli.run(*skip).code == 1
    service.check.judge(service.run)


def moved_back(request):
    service = new_service(request)
    with service.running() as step:
        service.read_on(step)
    service.write(200)
    service.run()
    service.cli.start("exporter", "--listen=0", "--interval=0.2").line()
    wait_until(lambda: list(pathlib.Path(service.cli.folder.name).rglob("*.behaviour")))
    service.write(3)
    commit(service, 0)
    [undo] = re.findall(r"`(.+?)`", fix_of(service, "moved-back"))
    service.apply(undo)
    service.check.judge(service.run)
    wait_until(lambda: not findings(service, "moved-back"))


ROWS = system_fixes.ROWS | {
    "kafka/lost-offsets/staggered": partial(staggered_expiry, follows_guide=False),
    "kafka/lost-offsets/staggered-by-guide": partial(staggered_expiry, follows_guide=True),
    "kafka/lost-offsets/replay": needless_replay,
    "kafka/lost-offsets/listener": stopped_listener,
    "kafka/lost-offsets/deletion": partial(deletion, is_late=False),
    "kafka/lost-offsets/late": partial(deletion, is_late=True),
    "kafka/lost-offsets/new-topic": recreated_topic,
    "kafka/skipped-records/running": reset_of_running_group,
    "kafka/skipped-records/stopped": partial(reset_of_stopped_group, kind="classic"),
    "kafka/skipped-records/assign": partial(reset_of_stopped_group, kind="assign"),
    "kafka/skipped-records/after-loss": jump_after_loss,
    "kafka/unread-topic": dropped_topic,
    "kafka/below-log-start": below_log_start,
    "kafka/beyond-log-end": partial(impossible_offset, rule="beyond-log-end", offset=20),
    "kafka/negative-offset": partial(impossible_offset, rule="negative-offset", offset=-2),
    "kafka/partly-committed": partly_committed,
    "kafka/never-committed": never_committed,
    "kafka/near-expiry": near_expiry,
    "kafka/expires-at-stop": expires_at_stop,
    "kafka/overwritten-move": overwritten_move,
    "kafka/truncated-log": truncated_log,
    "kafka/epoch-newer-than-log/same-records": partial(newer_epoch, target="+0"),
    "kafka/epoch-newer-than-log/new-topic": partial(newer_epoch, target="earliest"),
    "kafka/stuck": bad_record_in_batch,
    "kafka/moved-back": moved_back,
}

# These fixes say what to look at, to start or to configure.
KAFKA_RULES_WITHOUT_ROW = """
    stopped too-slow held-back near-loss behind-limit uncertain-start poll-failed poll-incomplete check-failed check-refused loss-unknown
    far-behind nothing-watched check-incomplete recorder-behind renewal-failed
    offsets-topic-one-replica store-without-standby commits-refused records-refused write-too-large server-memory-full
    stalled-task offsets-topic-below-min-in-sync offsets-topic-under-replicated offsets-topic-not-compacted
    server-absent offsets-topic-partitions-changed offsets-topic-not-cleaned undecodable-records hot-offsets-partition
    offset-retention-below-topic-retention explicit-expiry partition-offline blind-history hold-near-limit shrinking-margin topic-gone
    topic-deleted
    commit-without-epoch paused stuck-rebalance member-behind connector-not-running rewinds foreign-commit member-rewind
    commits-without-progress rebalances-without-progress rare-commits unmoved-between-looks commit-storm reader-without-membership
    position-elsewhere pending-transaction metadata-near-limit more-members-than-partitions constant-lag-of-one ephemeral-groups
"""
ONLY_WORDS = system_fixes.ONLY_WORDS | {f"kafka/{rule}" for rule in KAFKA_RULES_WITHOUT_ROW.split()}
CHANGE = re.compile(r"group (reset|undo|undelete|delete|skip|replay|copy|import|remove-members)|command in the finding")


@pytest.mark.parametrize("row", ROWS)
def test_a_fix_does_no_harm(row, request):
    ROWS[row](request)


def test_each_rule_has_a_row_or_changes_nothing(pytestconfig):
    # A Rust test keeps the tables of this page equal to the rules of the program.
    page = (pytestconfig.rootpath.parent / "docs/cli/doctor.md").read_text()
    rules = set()
    for links, rule in re.findall(r"^\| (?:(\[[^|]+) \| )?`([a-z-]+)`[^|]*\| (?:notice|warning|critical)", page, re.MULTILINE):
        rules |= {f"{system}/{rule}" for system in re.findall(r"\[(\w+)\]", links) or ["kafka"]}
    with_row = {"/".join(row.split("/")[:2]) for row in ROWS}
    assert "kafka/stuck" in rules and "nats/jobs-untaken" in rules
    assert rules - with_row - ONLY_WORDS == set(), "give each of these rules a row"

    changing = []
    for name in sorted(rules - with_row):
        system, rule = name.split("/")
        explained = subprocess.check_output([pytestconfig.getoption("--cli"), "doctor", "--explain", rule], text=True)
        paragraphs = [text for text in explained.split("\n\n") if re.match(rf"\S+ \(.*({system}|all systems)", text)]
        assert paragraphs, explained
        changing += [name for text in paragraphs if CHANGE.search(text.partition("  fix:")[2])]
    assert changing == [], "the fixes of these rules name a change, so each needs a row"
