"""The commit guard refuses an offset for a partition of another member, and no client stops because of it.

`GUARD_ERROR=22` makes the clients see that code instead of the server's; with `-s` the story prints what each of them does.
"""

import json
import os
import shlex

import pytest
from confluent_kafka import Consumer, KafkaError, KafkaException, TopicPartition

from harness import batches, misled, wire
from harness.patience import PATIENCE_SECONDS, wait_until
from harness.programs import PROGRAMS
from harness.server import free_port

pytestmark = pytest.mark.own_binary

INVALID_COMMIT_OFFSET_SIZE = 28
OTHER_ERROR = os.environ.get("GUARD_ERROR")


@pytest.fixture(scope="module")
def guarded(new_server):
    """A server with the guard, which clients reach through a proxy that misleads them."""
    port = free_port()
    proxy = misled.MisleadingProxy(port)
    settings = {
        "milepost.commit.guard.enable": "true",
        "listeners": f"PLAINTEXT://127.0.0.1:{port}",
        "advertised.listeners": f"PLAINTEXT://127.0.0.1:{proxy.port}",
    }
    server = new_server(settings=settings).start()
    server.port = port
    yield server, proxy
    proxy.close()


@pytest.mark.parametrize("commits", [True, False], ids=["manual", "automatic"])
@pytest.mark.parametrize("library", PROGRAMS)
def test_a_client_goes_on_after_a_foreign_commit_is_refused(library, commits, clients, guarded, name):
    server, proxy = guarded
    proxy.code, proxy.answers = OTHER_ERROR and int(OTHER_ERROR), []
    with server.connect() as connection:
        assert wire.create_topic(connection, name, partitions=misled.PARTITIONS) == wire.NO_ERROR
        wire.find_coordinator(connection, name)
        with misled.Leader(server.port, name) as leader:
            settings = {"auto_offset_reset": "earliest", "enable_auto_commit": str(not commits).lower(), "auto_commit_interval_ms": 200}
            member = clients.start(library, server, group=name, **settings)
            member.subscribe(name)
            reaction = misled.react(member, connection, proxy, leader, commits, 20 if OTHER_ERROR else PATIENCE_SECONDS)
        print(f"\n{library}: {reaction}, {len(proxy.answers)} commits refused with {set(proxy.answers)}")
        assert reaction.goes_on and not reaction.poll_errors
        assert set(proxy.answers) <= {wire.REBALANCE_IN_PROGRESS, INVALID_COMMIT_OFFSET_SIZE}
        assert wire.committed(connection, name, name, misled.FOREIGN) is None


def test_doctor_names_a_member_that_commits_a_lost_partition_and_the_guard_of_its_group_refuses_it(server, cli, name):
    def consumer(client_id):
        settings = {"group.id": name, "auto.offset.reset": "earliest", "enable.auto.commit": False, "heartbeat.interval.ms": 200}
        one = Consumer({"bootstrap.servers": server.bootstrap, **settings, "client.id": client_id})
        one.subscribe([name])
        return one

    def finding():
        findings = json.loads(cli.run("doctor", name, "--history", "0", "--format", "json").out)["findings"]
        return [one for one in findings if one["rule"] == "foreign-commit"][-1]

    with server.connect() as connection:
        assert wire.create_topic(connection, name) == wire.NO_ERROR
        wire.produce(connection, name, 0, batches.batch([b"record"] * 10))
        late = consumer("z")
        first = wait_until(lambda: late.poll(0.1))
        # The assignor gives the only partition to the member with the lowest id.
        owner = consumer("a")
        wait_until(lambda: (late.poll(0.05), owner.poll(0.05), owner.assignment() and not late.assignment())[2])
        owner.commit(offsets=[TopicPartition(name, 0, 10)], asynchronous=False)

        late.commit(first, asynchronous=False)
        assert wire.committed(connection, name, name) == 1
        found = finding()
        assert f"member {late.memberid()} committed 1 for {name}:0, which another member owned, and it replaced 10" in found["says"]

        cli.run(*shlex.split(found["fix"])[1:], "--yes").ok()
        owner.commit(offsets=[TopicPartition(name, 0, 10)], asynchronous=False)
        with pytest.raises(KafkaException) as refusal:
            late.commit(first, asynchronous=False)
        assert refusal.value.args[0].code() == KafkaError.INVALID_COMMIT_OFFSET_SIZE
        assert wire.committed(connection, name, name) == 10
        assert "the server refused it" in finding()["says"]
        for one in (late, owner):
            one.close()
