"""Real clients that a real Kafka denies or throttles, and their twins. `doctor` blames an ACL or a quota only if it is the cause."""

import collections
import json
import os

import pytest
from confluent_kafka.admin import AclBinding, AclBindingFilter

from harness import wire
from harness.application import guarded_kafka
from harness.cli import Cli
from harness.incidents import Stage, limit_reads
from harness.patience import PATIENCE_SECONDS, sleep_at_least, wait_until

pytestmark = pytest.mark.own_binary

PERMISSION = "lack a permission"
QUOTA = "a quota holds"
SKIP = "group skip"
# Amazon MSK has this default. A resource is then open until it gets its first ACL.
OPEN = {"allow.everyone.if.no.acl.found": "true"}


def rule(kind, name, user, operation="READ", permission="ALLOW"):
    return (kind, name, "LITERAL", f"User:{user}", "*", operation, permission)


class Applications:
    """Each group reads the topic of its own name, unless it is a twin."""

    def __init__(self, kafka):
        self.kafka = kafka
        self.stage = Stage(kafka.server.bootstrap)
        self.topics = {}
        self.errors = collections.defaultdict(set)
        self.throttled = set()

    def create_acls(self, *rules):
        for created in self.kafka.admin.create_acls([AclBinding(*one) for one in rules]).values():
            created.result()
        wait_until(lambda: self.kafka.admin.describe_acls(AclBindingFilter(*rules[-1])).result())

    def start(self, group, user="application", topic=None, rates=(2,), size=20, **behaviour):
        """Without a user, the consumer is a super user."""
        self.topics[group] = topic or group
        if not topic:
            with self.kafka.server.connect() as connection:
                self.stage.add_load(connection, group, list(rates), size)
        settings = {"throttle_cb": lambda event: event.throttle_time and self.throttled.add(group), "max.poll.interval.ms": 1_800_000}
        if user:
            settings |= {"bootstrap.servers": self.kafka.address, "security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN"}
            settings |= {"sasl.username": user, "sasl.password": "secret"}
        self.stage.member(group, [self.topics[group]], settings=settings, on_error=self.errors[group].add, **behaviour)

    def hang(self, _):
        self.stage.ended.wait()

    def begin_trouble(self):
        self.stage.spawn(self.stage.produce)
        with self.kafka.server.connect() as connection:
            wire.find_coordinator(connection, "any")
            for group, topic in self.topics.items():
                wait_until(lambda group=group, topic=topic: (wire.committed(connection, group, topic) or 0) >= 10, group, 1)
        self.stage.trouble.set()

    def statements(self, group):
        self.kafka.machines.append(Cli(self.kafka.binary, self.kafka.server))
        return json.loads(self.kafka.machines[-1].run("doctor", group, "--format=json").out)["statements"]

    def statement(self, group):
        """The first statement about the group. It comes when a record has waited for a minute."""
        [statement] = wait_until(lambda: self.statements(group), f"doctor states nothing about {group}", 10)
        print(group, json.dumps(statement, indent=1))
        return statement

    def assert_blames(self, group, cause, fact):
        statement = self.statement(group)
        assert cause in statement["causes"][0] and fact in "\n".join(statement["facts"])
        assert len(statement["causes"]) > 1 and SKIP not in str(statement["causes"])

    def assert_only_states(self, group, fact):
        statement = self.statement(group)
        assert fact in "\n".join(statement["facts"])
        assert PERMISSION not in str(statement["causes"]) and QUOTA not in str(statement["causes"])
        assert "quota" not in statement["headline"] and "ACL" not in str(statement["checked"])
        return statement


@pytest.fixture
def applications(pytestconfig, tmp_path):
    with guarded_kafka(pytestconfig, tmp_path, OPEN) as kafka:
        staged = Applications(kafka)
        yield staged
        staged.stage.end()


def test_an_acl_comes_first_only_if_it_keeps_every_user_of_the_group_out(applications):
    own = [rule(kind, name, "application") for name in ("revoked", "denied", "hung") for kind in ("GROUP", "TOPIC")]
    applications.create_acls(
        *own,
        rule("TOPIC", "revoked", "shop", "WRITE"),
        rule("GROUP", "twin", "logreader"),
        rule("TOPIC", "denied", "logreader"),
        *(rule("GROUP", "shared", user) for user in ("application", "logreader", "cleaner")),
        rule("TOPIC", "shared", "application"),
        rule("TOPIC", "open-group", "application"),
        rule("TOPIC", "super", "shop", "WRITE"),
    )
    for group in ("revoked", "denied", "first-acl"):
        applications.start(group)
    applications.start("twin", "logreader", topic="denied")
    applications.start("hung", in_trouble=applications.hang)
    applications.start("super", user=None, in_trouble=applications.hang)
    for group in ("shared", "open-group"):
        applications.start(group, ends_in_trouble=True)
    applications.begin_trouble()
    for deleted in applications.kafka.admin.delete_acls([AclBindingFilter(*rule("TOPIC", "revoked", "application"))]).values():
        deleted.result()
    applications.create_acls(rule("TOPIC", "denied", "application", "ALL", "DENY"), rule("TOPIC", "first-acl", "shop", "WRITE"))

    applications.assert_blames("revoked", PERMISSION, "ACLs allow Read on the topic revoked for nobody")
    applications.assert_blames("denied", PERMISSION, "and deny it to User:application")
    assert applications.statements("twin") == []

    # Kafka shows the same for the consumer that is denied, and for the super user that hangs.
    for group in ("first-acl", "super"):
        applications.assert_only_states(group, f"ACLs allow Read on the topic {group} for nobody")
    assert "blocked" in applications.assert_only_states("hung", "on the topic hung for User:application")["causes"][0]
    assert "stopped" in applications.assert_only_states("shared", "on the topic shared for User:application")["causes"][0]
    assert "stopped" in applications.assert_only_states("open-group", "the group has no ACL")["causes"][0]

    denied = {group for group, errors in applications.errors.items() if "TOPIC_AUTHORIZATION_FAILED" in errors}
    assert denied == {"revoked", "denied", "first-acl"}


def test_a_quota_comes_first_only_if_it_holds_the_members_back(applications):
    stage = applications.stage
    with applications.kafka.server.connect() as connection:
        for client_id, limit in (("throttled", 2048), ("large", 10_240), ("hung", 8192), ("hung-twin", 8192)):
            limit_reads(connection, {"client-id": client_id}, limit)
    applications.start("throttled", rates=(2, 2, 2, 2), size=1000)
    applications.start("large")
    applications.start("large-twin", topic="large")
    applications.start("hung", rates=(2, 2, 2), size=1000, in_trouble=applications.hang)
    applications.start("hung-twin", topic="hung")
    applications.begin_trouble()
    stage.producer.produce("large", os.urandom(300_000), partition=0)
    stage.producer.flush(PATIENCE_SECONDS)

    applications.assert_blames("large", QUOTA, "the next batch of large:0 has 29")
    applications.assert_blames("throttled", QUOTA, "a quota allows 2.0 KiB")
    assert "blocked" in applications.assert_only_states("hung", "the client id hung read 8.0 KiB")["causes"][0]
    assert applications.statements("large-twin") == applications.statements("hung-twin") == []
    assert applications.throttled == {"throttled", "large"}


def test_the_quota_of_a_user_is_not_blamed_because_the_members_may_be_another_user(applications):
    with applications.kafka.server.connect() as connection:
        limit_reads(connection, {"user": None, "client-id": "slow"}, 512)
        limit_reads(connection, {"user": "application"}, 50 << 20)
        limit_reads(connection, {"user": "logreader"}, 2048)
    applications.create_acls(rule("GROUP", "limited", "logreader"), rule("TOPIC", "limited", "logreader"))

    def work_slowly(_):
        sleep_at_least(0.25, "the handler is slower than the producer", unless=applications.stage.ended)

    applications.start("slow", rates=(16,), size=1000, in_trouble=work_slowly)
    applications.start("limited", "logreader", rates=(8,), size=1000)
    applications.begin_trouble()

    slow = applications.assert_only_states("slow", "each user with the client id slow read 512 bytes")
    limited = applications.assert_only_states("limited", "the user logreader read 2.0 KiB")
    assert "fetch-throttle-time" in limited["causes"][0] and "fetch-throttle-time" not in str(slow["causes"])
    assert applications.throttled == {"limited"}

    # With the consumer's login, milepost shares the quota that the consumer uses up, and gets no records.
    ran = applications.kafka.machine("logreader").run("doctor", "limited", "--format=json")
    assert json.loads(ran.out)["statements"], ran
