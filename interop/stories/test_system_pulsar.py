"""Subscriptions of a real Pulsar, which wants a login. Its ledgers have four entries, and its retention is 0."""

import json
import pathlib
import re
import shlex
import signal
import time
import urllib.parse
from typing import Any

import pytest

from harness.cli import Cli, Running
from harness.patience import wait_until
from harness.systems.conformance import conform
from harness.systems.pulsar import CERTIFICATES, Client, Pulsar, Subscription, relay, started, token

pytestmark = pytest.mark.slow


def run_json(cli: Cli, *arguments: str) -> Any:
    return cli.run(*arguments, "--format", "json").json()


def run_printed(cli: Cli, command: str) -> Any:
    return run_json(cli, *shlex.split(command)[1:])


def described(cli: Cli, address: str) -> Any:
    [reader] = run_json(cli, "group", "describe", address)["readers"]
    return reader


def findings(cli: Cli, address: str) -> dict[str, str]:
    return {one["rule"]: one["severity"] for one in json.loads(cli.run("doctor", address, "--format", "json").out)["findings"]}


def effects(moves: Any) -> list[tuple[str, int | None]]:
    return [(step["effect"], step["amount"] and step["amount"]["amount"]) for step in moves["readers"][0]["steps"]]


def holes_come_again_and_a_keeper_holds_the_skipped_entries(cli: Cli, server: Pulsar, client: Client) -> None:
    rig = Subscription(server, client, "holes")
    rig.produce(14)
    rig.consume(12, leave=[3, 6, 10])
    [lane] = described(cli, rig.address)["lanes"]
    assert (lane["position"]["text"], len(lane["done"]), lane["lag"][0]["amount"]) == (rig.places[2], 5, 5), lane
    assert findings(cli, rig.parent) == {"too-many-holes": "warning"}
    moved = run_json(cli, "group", "reset", rig.address, rig.places[10], "--yes")
    [plan] = moved["readers"]
    assert effects(moved) == [("skips", 2)] and plan["notes"][0].endswith("2 entries come again"), moved
    assert plan["undo"] == "partial" and plan["undo_detail"].endswith("7 entries come again"), moved
    assert rig.consume(5) == [10, 11, 12, 13, 14]
    rig.trim()
    assert effects(run_printed(cli, moved["undo"])) == [("replays", 12)]
    assert rig.consume(12) == list(range(3, 15))


def without_its_keeper_a_move_forward_deletes(cli: Cli, server: Pulsar, client: Client) -> None:
    rig = Subscription(server, client, "released")
    rig.produce(10)
    moved = run_json(cli, "group", "reset", rig.address, "+8", "--yes")
    run_printed(cli, moved["readers"][0]["keeper"]["release"])
    rig.trim_to(9)
    for arguments in (shlex.split(moved["undo"])[1:], ["group", "reset", rig.address, rig.places[2], "--yes"]):
        ran = cli.run(*arguments)
        assert ran.code == 1 and "use earliest" in ran.err, ran
    assert rig.consume(2) == [9, 10]


def a_move_that_lands_elsewhere_fails(cli: Cli, server: Pulsar, client: Client) -> None:
    rig = Subscription(server, client, "elsewhere")
    other = f"persistent/{rig.topic}/subscription/other"
    server.admin("PUT", other, {"ledgerId": -1, "entryId": -1})
    rig.produce(10)
    rig.consume(9)

    def delete_the_target() -> None:
        server.admin("DELETE", other)
        rig.trim_to(9)

    with relay(server, delete_the_target) as port:
        ran = cli.run("group", "reset", rig.at_port(port), rig.places[2], "--yes", "--format", "json")
    assert (ran.code, json.loads(ran.out)["readers"][0]["steps"][0]["result"]) == (1, "elsewhere"), ran
    assert rig.consume(2) == [9, 10]


def an_interrupted_move_is_finished_or_undone(cli: Cli, server: Pulsar, client: Client) -> None:
    rig = Subscription(server, client, "interrupted", partitions=3)
    for lane in range(3):
        rig.produce(6, lane)
    running: list[Running] = []

    def interrupt() -> None:
        if running:
            running.pop().process.send_signal(signal.SIGINT)

    def interrupted(address: str) -> Any:
        running.append(command := cli.start("group", "reset", address, "+5", "--yes", "--format", "json"))
        ran = command.rest()
        moved = json.loads(ran.out)
        assert [step["result"] for step in moved["readers"][0]["steps"]] == ["ok", "unmoved", "unmoved"], ran
        assert ran.code == 130 and f"to finish it: {moved['finish']}" in ran.err and f"to undo it: {moved['undo']}" in ran.err, ran
        assert [lane["msgBacklog"] for lane in rig.stats()] == [1, 6, 6]
        rig.trim()
        return moved

    with relay(server, interrupt) as port:
        undone = run_printed(cli, interrupted(rig.at_port(port))["undo"])
        assert effects(undone) == [("replays", 5), ("nothing", None), ("nothing", None)] and findings(cli, rig.parent) == {}
        moved = interrupted(rig.at_port(port))
        run_printed(cli, moved["finish"])
        assert rig.consume(3) == [6, 12, 18]
        rig.trim()
        run_printed(cli, moved["undo"])
    assert rig.consume(18) == list(range(1, 19))


def a_deleted_subscription_is_restored_and_moved_by_time(cli: Cli, server: Pulsar, client: Client) -> None:
    rig = Subscription(server, client, "deleted", partitions=3)
    server.admin("POST", f"namespaces/{rig.namespace}/retention", {"retentionTimeInMinutes": -1, "retentionSizeInMB": -1})
    rig.produce(4, lane=0)
    rig.produce(2, lane=1)
    assert rig.consume(6) == [1, 2, 3, 4, 5, 6]
    cli.run("group", "snapshot", "create", rig.address, "--name", "before").ok()
    between = int(time.time()) + 1
    wait_until(lambda: time.time() > between)
    # New ledgers begin, so the same boundaries get other names.
    server.admin("PUT", f"persistent/{rig.topic}/unload")
    rig.produce(2, lane=0)
    rig.produce(1, lane=1)
    # Only a partition without entries has no ledger in common with its past.
    assert [one["lane"] for one in run_json(cli, "group", "snapshot", "diff", "before")["differences"]] == ["orders-partition-2"]
    server.admin("DELETE", f"persistent/{rig.topic}/subscription/billing")
    restored = cli.run("group", "snapshot", "restore", "before", "--yes")
    # Pulsar drops the empty ledger at a time of its choice. Afterwards nothing shows that it had no entries.
    assert restored.code == 0 or re.findall(r"(\S+) cannot go back", restored.err) == ["orders-partition-2"], restored
    assert rig.consume(3) == [7, 8, 9]
    assert effects(run_json(cli, "group", "reset", rig.address, "earliest", "--yes")) == [("replays", 6), ("replays", 3), ("nothing", None)]
    moved = run_json(cli, "group", "reset", rig.address, time.strftime("@%Y-%m-%dT%H:%M:%SZ", time.gmtime(between)), "--yes")
    assert effects(moved) == [("skips", 4), ("skips", 2), ("nothing", None)] and moved["readers"][0]["keeper"] is None, moved
    cli.run("group", "reset", rig.address, "latest", "--lane", "orders-partition-1", "--yes").ok()
    cli.run("group", "reset", rig.address, rig.places[4], "--lane", "orders-partition-0", "--yes").ok()
    assert rig.consume(3) == [4, 7, 8]


def an_entry_can_be_many_messages_and_a_name_can_be_odd(cli: Cli, server: Pulsar, client: Client) -> None:
    rig = Subscription(server, client, "batches")
    name = urllib.parse.quote("a/b c+d%41ü", safe="")
    server.admin("PUT", f"persistent/{rig.topic}/subscription/{urllib.parse.quote(name)}", {"ledgerId": -1, "entryId": -1})
    client.call("produce", rig.topic, list(range(50)), 10)
    address = server.address(f"{rig.topic}/{name}")
    assert [(lag["amount"], lag["unit"]) for lag in described(cli, address)["lag"][:2]] == [(5, "entries"), (50, "messages")]
    assert effects(run_json(cli, "group", "reset", address, "latest", "--yes")) == [("skips", 5)]


def expired_messages_stay_visible(cli: Cli, server: Pulsar, client: Client) -> None:
    rig = Subscription(server, client, "expired")
    rig.produce(5)
    recorder = cli.start("record", rig.address, "--poll-interval", "1")
    too_old = time.time() + 1.1
    wait_until(lambda: time.time() > too_old)
    # Pulsar does this every five minutes for a TTL of one second.
    server.admin("POST", f"persistent/{rig.topic}/subscription/billing/expireMessages/1")
    wait_until(lambda: rig.stats()[0]["totalMsgExpired"] == 5, "nothing expired")
    assert findings(cli, rig.address) == {"records-expired": "critical"}
    wait_until(lambda: "records-expired" in cli.run("group", "history", rig.address).out, "the recorder saw no loss", 0.5)
    assert recorder.stop().code == 0
    server.admin("PUT", f"persistent/{rig.topic}/unload")
    rig.produce(1)
    assert rig.consume(1) == [6]
    assert findings(cli, rig.address) == {"skipped-records": "critical"}


def policies_are_checked(cli: Cli, server: Pulsar, client: Client) -> None:
    rig = Subscription(server, client, "policies")
    client.call("produce", f"{rig.namespace}/unread", [1])
    rig.produce(3)
    server.admin("POST", f"namespaces/{rig.namespace}/subscriptionExpirationTime", 60)
    server.admin("POST", f"namespaces/{rig.namespace}/backlogQuota", {"limitSize": 50, "policy": "producer_exception"})
    assert findings(cli, rig.parent) == {"nobody-keeps-records": "warning", "backlog-quota": "critical", "near-expiry": "notice"}
    assert rig.address in [one["address"] for one in run_json(cli, "group", "list", server.address(""))["readers"]]


def logins_work_and_stay_secret(cli: Cli, server: Pulsar, client: Client) -> None:
    rig = Subscription(server, client, "logins")
    rig.produce(2)
    for role in ("app", "client"):
        server.admin("POST", f"namespaces/{rig.namespace}/permissions/{role}", ["consume"])
    encrypted = f"pulsar+https://localhost:{server.tls_port}/{rig.topic}/billing"
    trusting = f"{encrypted}?ca={CERTIFICATES}/ca.pem"
    for secret in ("", token("stranger"), "not-a-token"):
        cli.environment["PULSAR_TOKEN"] = secret
        ran = cli.run("group", "describe", trusting)
        assert ran.code == 1 and "check the login" in ran.err and not (secret and secret in ran.err), ran
    del cli.environment["PULSAR_TOKEN"]
    assert described(cli, f"{trusting}&cert={CERTIFICATES}/client.pem&key={CERTIFICATES}/client-key.pem")["lag"][0]["amount"] == 2

    profiles = pathlib.Path(cli.folder.name, "milepost", "config.toml")
    profiles.write_text(f'[profiles.app]\npulsar.token = "{token("app")}"\n')
    assert cli.run("group", "describe", encrypted, "--profile", "app").code == 4
    seen = run_json(cli, "group", "describe", trusting, "--profile", "app")
    assert "retention" in seen["unseen"][0]["error"] and not seen["errors"], seen
    moved = run_json(cli, "group", "reset", trusting, "latest", "--profile", "app", "--yes")
    undone = run_printed(cli, moved["undo"])
    assert moved["readers"][0]["keeper"] and rig.consume(2) == [1, 2]
    stored = b"".join(path.read_bytes() for path in profiles.parent.rglob("*") if path.is_file() and path != profiles)
    everything = stored + json.dumps([seen, moved, undone]).encode()
    assert rig.topic.encode() in stored and not any(token(role).encode() in everything for role in ("app", "admin"))
    ran = cli.run("group", "list", f"pulsar://127.0.0.1:{server.binary_port}")
    assert ran.code == 2 and "pulsar+http://HOST:8080" in ran.err, ran


def test_subscriptions_are_seen_checked_and_moved(cli: Cli, tmp_path: pathlib.Path) -> None:
    cli.environment["PULSAR_TOKEN"] = token("admin")
    with started(tmp_path) as (server, client):
        conform(cli, Subscription(server, client, "conformance"))
        holes_come_again_and_a_keeper_holds_the_skipped_entries(cli, server, client)
        without_its_keeper_a_move_forward_deletes(cli, server, client)
        a_move_that_lands_elsewhere_fails(cli, server, client)
        an_interrupted_move_is_finished_or_undone(cli, server, client)
        a_deleted_subscription_is_restored_and_moved_by_time(cli, server, client)
        an_entry_can_be_many_messages_and_a_name_can_be_odd(cli, server, client)
        expired_messages_stay_visible(cli, server, client)
        policies_are_checked(cli, server, client)
        logins_work_and_stay_secret(cli, server, client)
