"""The fixes for Pulsar. The rows share a server, because it starts slowly."""

import time

import pytest

from harness.patience import wait_until
from harness.systems.pulsar import Client, Pulsar, Subscription, started, token
from stories.system_fixes.doctor import Doctor, Request, Rows, commands, enter

SERVER = pytest.StashKey[tuple[Pulsar, Client]]()


def subscribe(request: Request, partitions: int = 0) -> tuple[Subscription, Doctor]:
    session = request.session
    if SERVER not in session.stash:
        session.stash[SERVER] = enter(session, started(request.getfixturevalue("tmp_path_factory").mktemp("pulsar")))
    server, client = session.stash[SERVER]
    rig = Subscription(server, client, request.getfixturevalue("name"), partitions)
    doctor = Doctor(request, rig.parent)
    doctor.cli.environment["PULSAR_TOKEN"] = token("admin")
    return rig, doctor


def expired(request: Request) -> None:
    rig, doctor = subscribe(request)
    rig.server.admin("POST", f"namespaces/{rig.namespace}/retention", {"retentionTimeInMinutes": -1, "retentionSizeInMB": -1})
    rig.produce(6)
    rig.consume(1)
    too_old = time.time() + 1.1
    wait_until(lambda: time.time() > too_old)
    rig.server.admin("POST", f"persistent/{rig.topic}/subscription/billing/expireMessages/1")
    wait_until(lambda: rig.stats()[0]["totalMsgExpired"] == 5, "nothing expired")
    [reset] = commands(doctor.fix("records-expired"))
    doctor.decide(reset)
    assert commands(doctor.fix("records-expired")) == []
    rig.judge(replays=frozenset({1}), has_retention=True)
    assert "end this finding with pulsar-admin topics unload" in doctor.fix("records-expired")
    rig.unload()
    rig.judge(replays=frozenset({1}), has_retention=True)
    assert doctor.warnings() == {}


def partition_without_cursor(request: Request) -> None:
    rig, doctor = subscribe(request, partitions=2)
    rig.server.admin("DELETE", f"persistent/{rig.lanes[1]}/subscription/billing")
    rig.produce(2, lane=0)
    rig.produce(3, lane=1)
    assert "start a consumer with the initial position Earliest" in doctor.fix("nobody-keeps-records")
    # The rig's consumer has that initial position.
    rig.consume(5)
    rig.judge()
    assert doctor.findings() == []


def keeper_after_skip(request: Request) -> None:
    rig, doctor = subscribe(request)
    rig.produce(10)
    doctor.cli.run("group", "reset", rig.address, "+2", "--yes", "--accept=keeper").ok()
    doctor.run(doctor.fix("forgotten-keeper"), "--accept=last-copy").ok()
    rig.judge(skips=frozenset({1, 2}))
    assert doctor.findings() == []


ROWS: Rows = {
    "pulsar/records-expired": expired,
    "pulsar/nobody-keeps-records": partition_without_cursor,
    "pulsar/forgotten-keeper": keeper_after_skip,
}
