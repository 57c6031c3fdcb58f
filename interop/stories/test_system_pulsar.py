"""Subscriptions of a real Pulsar, which wants a login. Its ledgers have four entries, and its retention is 0."""

import json
import os
import pathlib
import random
import re
import shlex
import signal
import subprocess
import time
import urllib.parse
from collections.abc import Iterator
from typing import Any

import pytest

from harness.cli import Cli, Running
from harness.patience import wait_until
from harness.record_check import RecordCheck, UpTo, said
from harness.systems.conformance import Suite, conform
from harness.systems.pulsar import CERTIFICATES, Client, Pulsar, Subscription, install_command_line, relay, started, token
from harness.systems.sequences import ROUNDS, cases

# One in this many random sequences restarts the broker, which is slow. The others unload the topic.
SEEDS_PER_RESTART = 25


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


def the_adapter_conforms(cli: Cli, server: Pulsar, client: Client) -> None:
    rig = Subscription(server, client, "conformance")
    conform(cli, rig)
    rig.judge(replays=frozenset({8, 9, 10}))


def after_an_undo_the_cursor_holds_its_entries(cli: Cli, server: Pulsar, client: Client, is_killed: bool = False) -> None:
    """That is why the undo may release the keeper."""
    rig = Subscription(server, client, "undone", partitions=2)
    rig.produce(7)
    rig.consume(6)
    rig.produce(12)
    rig.produce(9, lane=1)
    moved = run_json(cli, "group", "reset", rig.address, "latest", "--yes", "--accept=keeper")
    rig.clean_up()
    run_printed(cli, moved["undo"])
    assert moved["readers"][0]["undo_detail"] == "a partly acknowledged batch comes again in full" and not Suite(cli, rig).keepers(), moved
    rig.clean_up()
    if is_killed:
        server.restart(signal.SIGKILL)
    else:
        rig.unload()
    rig.judge()


def an_undo_that_goes_forward_gets_a_keeper(cli: Cli, server: Pulsar, client: Client) -> None:
    rig = Subscription(server, client, "back")
    rig.produce(3)
    rig.consume(2)
    moved = run_json(cli, "group", "reset", rig.address, "@-1h", "--yes", "--accept=keeper,unchecked-rewind")
    assert effects(moved) == [("replays", 2)] and "older than that time" in moved["readers"][0]["notes"][0], moved
    [undone] = run_printed(cli, moved["undo"])["readers"]
    run_printed(cli, undone["keeper"]["release"] + " --yes --accept last-copy")
    # The subscription has passed these entries before, but has never read them.
    rig.produce(9)
    skipped = run_json(cli, "group", "reset", rig.address, "latest", "--yes", "--accept=keeper")
    back = run_json(cli, "group", "reset", rig.address, "-10", "--yes", "--accept=keeper")
    run_printed(cli, skipped["readers"][0]["keeper"]["release"] + " --yes --accept last-copy")
    undone = run_printed(cli, back["undo"] + " --accept skips-records")
    rig.clean_up()
    run_printed(cli, undone["undo"])
    # The undo of an undo skips unread entries again, and their first keeper is gone.
    rig.produce(9)
    undone = run_printed(cli, run_json(cli, "group", "reset", rig.address, "latest", "--yes", "--accept=keeper")["undo"])
    redone = run_printed(cli, undone["undo"] + " --accept skips-records")
    rig.clean_up()
    run_printed(cli, redone["undo"])
    rig.judge()


def holes_come_again_and_a_keeper_holds_the_skipped_entries(cli: Cli, server: Pulsar, client: Client) -> None:
    rig = Subscription(server, client, "holes")
    rig.produce(14)
    rig.consume(12, leave=[3, 6, 10])
    [lane] = described(cli, rig.address)["lanes"]
    assert (lane["position"]["text"], len(lane["done"]), lane["lag"][0]["amount"]) == (rig.places[2], 5, 5), lane
    assert findings(cli, rig.parent) == {"too-many-holes": "warning"}
    moved = run_json(cli, "group", "reset", rig.address, rig.places[10], "--yes", "--accept=keeper")
    [plan] = moved["readers"]
    assert effects(moved) == [("skips", 2)] and plan["notes"][0].endswith("2 entries come again"), moved
    assert plan["undo"] == "partial" and plan["undo_detail"].endswith("7 entries come again"), moved
    assert rig.consume(5) == [10, 11, 12, 13, 14]
    rig.trim()
    assert effects(run_printed(cli, moved["undo"])) == [("replays", 12)]
    assert rig.consume(12) == list(range(3, 15))
    # The move has repeated 2 entries, and the undo 12, of which 2 had been skipped.
    rig.judge(replays=2 + 12 - 2)


def without_its_keeper_a_move_forward_deletes(cli: Cli, server: Pulsar, client: Client) -> None:
    rig = Subscription(server, client, "released")
    rig.produce(10)
    moved = run_json(cli, "group", "reset", rig.address, "+8", "--yes", "--accept=keeper")
    run_printed(cli, moved["readers"][0]["keeper"]["release"] + " --yes --accept last-copy")
    rig.trim_to(9)
    for arguments in (shlex.split(moved["undo"])[1:], ["group", "reset", rig.address, rig.places[2], "--yes"]):
        ran = cli.run(*arguments)
        assert ran.code == 1 and "use earliest" in ran.err, ran
    assert effects(moved) == [("skips", 8)]
    rig.judge(skips=8)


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
    assert (ran.code, json.loads(ran.out)["readers"][0]["steps"][0]["result"]) == (6, "elsewhere"), ran
    rig.judge(replays=frozenset({9}))


def an_interrupted_move_is_finished_or_undone(cli: Cli, server: Pulsar, client: Client) -> None:
    rig = Subscription(server, client, "interrupted", partitions=3)
    for lane in range(3):
        rig.produce(6, lane)
    running: list[Running] = []

    def interrupt() -> None:
        if running:
            running.pop().process.send_signal(signal.SIGINT)

    def interrupted(address: str) -> Any:
        running.append(command := cli.start("group", "reset", address, "+5", "--yes", "--accept=keeper", "--format", "json"))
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
    rig.judge(replays=frozenset({6, 12, 18}))


def a_deleted_subscription_is_restored_and_moved_by_time(cli: Cli, server: Pulsar, client: Client) -> None:
    rig = Subscription(server, client, "deleted", partitions=3)
    server.admin("POST", f"namespaces/{rig.namespace}/retention", {"retentionTimeInMinutes": -1, "retentionSizeInMB": -1})
    server.admin("PUT", f"persistent/{rig.topic}/subscription/billing/properties", {"team": "a"})
    rig.produce(4, lane=0)
    rig.produce(2, lane=1)
    assert rig.consume(6) == [1, 2, 3, 4, 5, 6]
    cli.run("group", "snapshot", "create", rig.address, "--name", "before").ok()
    between = int(time.time()) + 1
    wait_until(lambda: time.time() > between)
    # New ledgers begin, so the same boundaries get other names.
    rig.unload()
    rig.produce(2, lane=0)
    rig.produce(1, lane=1)
    # Only a partition without entries has no ledger in common with its past.
    assert [one["lane"] for one in run_json(cli, "group", "snapshot", "diff", "before")["differences"]] == ["orders-partition-2"]
    server.admin("DELETE", f"persistent/{rig.topic}/subscription/billing")
    restored = cli.run("group", "snapshot", "restore", "before", "--yes")
    # Pulsar drops the empty ledger at a time of its choice. Afterwards nothing shows that it had no entries.
    assert restored.code == 0 or re.findall(r"(\S+) cannot go back", restored.err) == ["orders-partition-2"], restored
    assert [lane["subscriptionProperties"] for lane in rig.stats()] == [{"team": "a"}] * 3
    assert rig.consume(3) == [7, 8, 9]
    assert effects(run_json(cli, "group", "reset", rig.address, "earliest", "--yes")) == [("replays", 6), ("replays", 3), ("nothing", None)]
    target = time.strftime("@%Y-%m-%dT%H:%M:%SZ", time.gmtime(between))
    moved = run_json(cli, "group", "reset", rig.address, target, "--yes", "--accept=skips-records")
    assert effects(moved) == [("skips", 4), ("skips", 2), ("nothing", None)] and moved["readers"][0]["keeper"] is None, moved
    cli.run("group", "reset", rig.address, "latest", "--lane", "orders-partition-1", "--yes").ok()
    cli.run("group", "reset", rig.address, rig.places[4], "--lane", "orders-partition-0", "--yes").ok()
    rig.judge(replays=frozenset({4, 7, 8}), has_retention=True)


def an_entry_can_be_many_messages_and_a_name_can_be_odd(cli: Cli, server: Pulsar, client: Client) -> None:
    rig = Subscription(server, client, "batches")
    name = urllib.parse.quote("a/b c+d%41ü", safe="")
    server.admin("PUT", f"persistent/{rig.topic}/subscription/{urllib.parse.quote(name)}", {"ledgerId": -1, "entryId": -1})
    client.call("produce", rig.topic, list(range(50)), 10)
    address = server.address(f"{rig.topic}/{name}")
    assert [(lag["amount"], lag["unit"]) for lag in described(cli, address)["lag"][:2]] == [(5, "entries"), (50, "messages")]
    assert effects(run_json(cli, "group", "reset", address, "latest", "--yes", "--accept=keeper")) == [("skips", 5)]
    check = RecordCheck(list(range(50)))

    def read_on() -> None:
        client.call("produce", rig.topic, [50])
        check.wrote([50])
        client.call("subscribe", rig.topic, urllib.parse.unquote(name))
        check.processed(client.call("receive", 1, []))
        client.call("close")

    check.judge(read_on, skips=50)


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
    rig.unload()
    rig.produce(1)
    assert rig.consume(1) == [6]
    assert findings(cli, rig.address) == {"skipped-records": "critical"}


def a_delayed_message_is_no_sign_of_a_stuck_consumer(cli: Cli, server: Pulsar, client: Client) -> None:
    rig = Subscription(server, client, "delayed")
    with rig.reading():
        client.call("delay", rig.topic, 5)
        wait_until(lambda: rig.stats()[0]["msgDelayed"] == 1, "the broker did not hold the message back")
        assert run_json(cli, "doctor", rig.address, "--for", "1s")["findings"] == []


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
        assert ran.code == 1 and "check the credentials" in ran.err and not (secret and secret in ran.err), ran
    del cli.environment["PULSAR_TOKEN"]
    assert described(cli, f"{trusting}&cert={CERTIFICATES}/client.pem&key={CERTIFICATES}/client-key.pem")["lag"][0]["amount"] == 2

    profiles = pathlib.Path(cli.folder.name, "milepost", "config.toml")
    profiles.write_text(f'[profiles.app]\npulsar.token = "{token("app")}"\n')
    assert cli.run("group", "describe", encrypted, "--profile", "app").code == 4
    seen = run_json(cli, "group", "describe", trusting, "--profile", "app")
    assert "retention" in seen["unseen"][0]["error"] and not seen["errors"], seen
    moved = run_json(cli, "group", "reset", trusting, "latest", "--profile", "app", "--yes", "--accept=keeper")
    # This role cannot read the TTL or the quotas, so only the user can know that the undo does no harm.
    ran = cli.run(*shlex.split(moved["undo"])[1:])
    assert ran.code == 1 and "stop the producers" in ran.err and "--accept unchecked-rewind" in ran.err and rig.backlog() == 0, ran
    undone = run_printed(cli, ran.err.split("run: ")[-1])
    assert moved["readers"][0]["keeper"] and moved["readers"][0]["undo"] == "partial", moved
    rig.judge()
    stored = b"".join(path.read_bytes() for path in profiles.parent.rglob("*") if path.is_file() and path != profiles)
    everything = stored + json.dumps([seen, moved, undone]).encode()
    assert rig.topic.encode() in stored and not any(token(role).encode() in everything for role in ("app", "admin"))
    ran = cli.run("group", "list", f"pulsar://127.0.0.1:{server.binary_port}")
    assert ran.code == 2 and "pulsar+http://HOST:8080" in ran.err, ran


def random_moves_that_are_undone_skip_nothing(cli: Cli, server: Pulsar, client: Client, partitions: int, seed: int) -> None:
    dice, rig = random.Random(f"{partitions} {seed}"), Subscription(server, client, f"random-{partitions}-{seed}", partitions)
    replays = 0

    def write(most: int) -> None:
        for lane in range(len(rig.lanes)):
            rig.produce(dice.randint(1, most), lane)

    def read(holes: list[int]) -> None:
        if count := dice.randint(0, rig.backlog()):
            rig.consume(count, holes)

    def move(*arguments: str) -> tuple[Any, int]:
        """Checks the plan's numbers against the backlog. Returns the document, and how many entries come again."""
        backlog, ran = rig.backlog(), cli.run(*arguments, "--format", "json")
        document = json.loads(ran.out or "null")
        # Entries that the consumer has processed since a move without a keeper may be gone.
        assert ran.code == 0 or (not Suite(cli, rig).keepers() and re.search("cannot go back|use earliest", ran.err)), ran
        steps = effects(document) if document else []
        notes = " ".join(document["readers"][0]["notes"]) if document else ""
        again = sum(map(int, re.findall(r"after the target: (\d+) entr", notes)))
        again += sum(amount or 0 for effect, amount in steps if effect == "replays")
        assert rig.backlog() == backlog + again - sum(amount or 0 for effect, amount in steps if effect == "skips"), ran
        return document, again

    def unload_sometimes() -> None:
        # Pulsar forgets the ranges above its limit, and no plan speaks of that.
        if dice.random() < 0.3 and all(lane["nonContiguousDeletedMessagesRanges"] <= 2 for lane in rig.stats()):
            rig.unload()

    for round_number in range(ROUNDS):
        write(7)
        read(holes=dice.sample(rig.check.written, dice.randint(0, min(2, len(rig.check.written)))))
        target = dice.choice(["earliest", "latest", "+1", "+5", "-1", "-3"])
        moved, again = move("group", "reset", rig.address, target, "--yes", "--accept=keeper")
        write(3)
        read(holes=[])
        unload_sometimes()
        rig.clean_up()
        undone, undone_again = move(*shlex.split(moved["undo"])[1:]) if moved["undo"] else (None, 0)
        replays += again + undone_again
        if undone and (keeper := undone["readers"][0]["keeper"]):
            run_printed(cli, keeper["release"] + " --yes --accept last-copy")
        assert not Suite(cli, rig).keepers()
        if round_number == 0 and seed % SEEDS_PER_RESTART == SEEDS_PER_RESTART - 1:
            server.restart(signal.SIGTERM)
        unload_sometimes()
        rig.clean_up()
    rig.judge(replays=UpTo(replays))


def one_entry_is_skipped_and_the_finished_ones_stay_finished(cli: Cli, server: Pulsar, client: Client) -> None:
    rig = Subscription(server, client, "skipped", partitions=2)
    rig.produce(14)
    # 4 is the last entry of a ledger, and 9 the first.
    rig.consume(14, leave=[4, 9, 10, 13])
    rig.produce(2, lane=1)
    records = run_json(cli, "group", "peek", rig.address, "--topic", "orders:0", "--before", "1", "--after", "6")["records"]
    places = {3: "before", 4: "next", **dict.fromkeys(range(5, 9), "acknowledged"), 9: "ahead"}
    assert [(one["offset"], int(one["value"]), one["place"]) for one in records] == [(rig.places[n], n, places[n]) for n in places]
    assert cli.run("group", "peek", rig.absent).code == 1
    assert "choose one with --lane" in cli.run("group", "skip", rig.address, "--dry-run").err
    skip = ("group", "skip", rig.address, "--yes", "--offset")
    refusals = {rig.places[9]: "can skip no other", rig.places[5]: "acknowledged already", "999999:0": "no entry", "4": "LEDGER:ENTRY"}
    for place, words in refusals.items():
        assert words in cli.run(*skip, place).err
    with rig.reading():
        assert "stop it first" in cli.run(*skip, rig.places[4]).err
    for number in (4, 9, 15, 16):
        assert said("skips", cli.run(*skip, rig.places[number]).ok()) == 1
        assert cli.run(*skip, rig.places[number]).code == 1
    rig.unload()
    rig.judge(skips=frozenset({4, 9, 15, 16}))


def a_skip_is_undone(cli: Cli, server: Pulsar, client: Client) -> None:
    rig = Subscription(server, client, "unskipped", partitions=2)
    rig.produce(10)
    rig.produce(3, lane=1)
    # A skip makes no keeper, so Pulsar keeps the entry only for another subscription.
    server.admin("PUT", f"persistent/{rig.topic}/subscription/audit", {"ledgerId": -1, "entryId": -1})
    rig.consume(13, leave=[3, 11])
    assert "7 entries come again" in cli.run("group", "skip", rig.address, "--offset", rig.places[3], "--yes").ok()
    assert rig.consume(1) == [11]
    rig.clean_up()
    cli.run("group", "undo", rig.address, "--yes").ok()
    assert not Suite(cli, rig).keepers()
    rig.judge(replays=frozenset(range(4, 11)))


def a_batch_is_shown_saved_and_skipped_whole(cli: Cli, server: Pulsar, client: Client) -> None:
    rig = Subscription(server, client, "batched")
    for numbers in ([101, 102, 103], [104]):
        client.call("produce_labelled", rig.topic, numbers)
        rig.check.wrote(numbers)
    records = run_json(cli, "group", "peek", rig.address)["records"]
    for number, one in zip(rig.check.written, records, strict=True):
        assert (one["value"], one["key"]) == (str(number), f"ü{number}") and one["timestamp"], one
        assert {"key": "Trace", "value": f"é{number}"} in one["headers"], one
    skipped = run_json(cli, "group", "skip", rig.address, "--offset", records[0]["offset"], "--yes")
    assert [json.loads(line) for line in pathlib.Path(skipped["records_file"]).read_text().splitlines()] == records[:3]
    assert effects(skipped) == [("skips", 3)]
    rig.judge(skips=frozenset({101, 102, 103}))


def test_subscriptions_are_seen_checked_and_moved(cli: Cli, tmp_path: pathlib.Path) -> None:
    cli.environment["PULSAR_TOKEN"] = token("admin")
    with started(tmp_path) as (server, client):
        the_adapter_conforms(cli, server, client)
        after_an_undo_the_cursor_holds_its_entries(cli, server, client)
        an_undo_that_goes_forward_gets_a_keeper(cli, server, client)
        random_moves_that_are_undone_skip_nothing(cli, server, client, partitions=2, seed=0)
        holes_come_again_and_a_keeper_holds_the_skipped_entries(cli, server, client)
        without_its_keeper_a_move_forward_deletes(cli, server, client)
        a_move_that_lands_elsewhere_fails(cli, server, client)
        an_interrupted_move_is_finished_or_undone(cli, server, client)
        a_deleted_subscription_is_restored_and_moved_by_time(cli, server, client)
        an_entry_can_be_many_messages_and_a_name_can_be_odd(cli, server, client)
        expired_messages_stay_visible(cli, server, client)
        a_delayed_message_is_no_sign_of_a_stuck_consumer(cli, server, client)
        policies_are_checked(cli, server, client)
        one_entry_is_skipped_and_the_finished_ones_stay_finished(cli, server, client)
        a_skip_is_undone(cli, server, client)
        a_batch_is_shown_saved_and_skipped_whole(cli, server, client)
        logins_work_and_stay_secret(cli, server, client)


@pytest.fixture(scope="module")
def shared(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Pulsar, Client]]:
    with started(tmp_path_factory.mktemp("pulsar")) as both:
        yield both


def test_an_undo_survives_a_crash_of_the_broker(cli: Cli, shared: tuple[Pulsar, Client]) -> None:
    cli.environment["PULSAR_TOKEN"] = token("admin")
    after_an_undo_the_cursor_holds_its_entries(cli, *shared, is_killed=True)


@pytest.mark.parametrize(("partitions", "seed"), cases([(0,), (3,)]))
def test_random_moves_that_are_undone_skip_nothing(cli: Cli, shared: tuple[Pulsar, Client], partitions: int, seed: int) -> None:
    cli.environment["PULSAR_TOKEN"] = token("admin")
    random_moves_that_are_undone_skip_nothing(cli, *shared, partitions, seed)


def a_skip_stops_no_producer_and_its_undo_prints_the_copy(cli: Cli, server: Pulsar, client: Client, folder: pathlib.Path) -> None:
    rig = Subscription(server, client, "quota")
    server.admin("POST", f"namespaces/{rig.namespace}/backlogQuota", {"limitSize": 1000, "policy": "producer_exception"})
    client.call("produce_labelled", rig.topic, [101, 102])
    rig.check.wrote([101, 102])
    [first, _] = run_json(cli, "group", "peek", rig.address)["records"]
    cli.run("group", "skip", rig.address, "--offset", first["offset"], "--yes").ok()
    for _ in range(6):
        rig.produce(10)
        rig.consume(10)
    rig.clean_up()
    ran = cli.run("group", "undo", rig.address, "--yes")
    assert ran.code == 1 and findings(cli, rig.parent) == {}, ran

    install_command_line(folder)
    [command] = re.findall(r"its subject or topic: (.*)", ran.err)
    login = ["--auth-plugin=org.apache.pulsar.client.impl.auth.AuthenticationToken", f"--auth-params=token:{token('admin')}"]
    rig.consume(rig.backlog())
    subprocess.run([*shlex.split(command), *login], env={"PATH": f"{folder}:{os.environ['PATH']}", "LC_ALL": "C.UTF-8"}, check=True)
    with rig.reading():
        assert client.call("receive_labelled", 2) == [[number, f"ü{number}", {"Trace": f"é{number}"}] for number in (101, 102)]
        wait_until(lambda: rig.backlog() == 0, "the acknowledgements did not arrive")
    rig.judge(skips=frozenset({101, 102}))


def a_full_keeper_is_named(cli: Cli, server: Pulsar, client: Client) -> None:
    rig = Subscription(server, client, "full")
    rig.produce(6)
    server.admin("POST", f"namespaces/{rig.namespace}/backlogQuota", {"limitSize": 50, "policy": "producer_exception"})
    ran = cli.run("group", "reset", rig.address, "latest", "--yes")
    assert ran.code == 1 and "producer_exception stops the producers" in ran.out and rig.backlog() == 6, ran
    cli.run("group", "reset", rig.address, "latest", "--yes", "--accept=keeper").ok()
    found = json.loads(cli.run("doctor", rig.parent, "--format", "json").out)["findings"]
    [full] = [one for one in found if one["rule"] == "backlog-quota"]
    assert "the keeper milepost_undo_" in full["says"], full
    release = [*shlex.split(full["fix"])[1:], "--yes"]
    assert "--accept last-copy" in cli.run(*release).err and Suite(cli, rig).keepers()
    cli.run(*release, "--accept=last-copy").ok()
    rig.judge(skips=6)


def a_restore_covers_newer_partitions(cli: Cli, server: Pulsar, client: Client) -> None:
    rig = Subscription(server, client, "grown", partitions=2)
    server.admin("POST", f"namespaces/{rig.namespace}/retention", {"retentionTimeInMinutes": -1, "retentionSizeInMB": -1})
    for lane in range(2):
        rig.produce(2, lane)
    cli.run("group", "snapshot", "create", rig.address, "--name", "two").ok()
    server.admin("DELETE", f"persistent/{rig.topic}/subscription/billing")
    server.admin("POST", f"persistent/{rig.topic}/partitions", 4)
    rig.lanes += [f"{rig.topic}-partition-{index}" for index in (2, 3)]
    for lane in range(4):
        rig.produce(5, lane)
    cli.run("group", "snapshot", "restore", "two", "--yes").ok()
    # The cursors exist before any consumer, so its initial position does not count.
    assert [lane["msgBacklog"] for lane in rig.stats()] == [7, 7, 5, 5]
    rig.judge(has_retention=True)


def a_rewind_beyond_the_ttl_is_refused(cli: Cli, server: Pulsar, client: Client) -> None:
    rig = Subscription(server, client, "ttl")
    server.admin("POST", f"namespaces/{rig.namespace}/retention", {"retentionTimeInMinutes": -1, "retentionSizeInMB": -1})
    rig.produce(3)
    cli.run("group", "snapshot", "create", rig.address, "--name", "unread").ok()
    rig.consume(3)
    too_old = time.time() + 1.1
    server.admin("POST", f"namespaces/{rig.namespace}/messageTTL", 1)
    wait_until(lambda: time.time() > too_old)
    for command in (["reset", rig.address, "earliest", "--yes"], ["snapshot", "restore", "unread", "--dry-run"]):
        ran = cli.run("group", *command)
        assert ran.code == 1 and "3 entries older than messageTTL" in ran.err and rig.backlog() == 0, ran
    server.admin("POST", f"namespaces/{rig.namespace}/messageTTL", 3600)
    cli.run("group", "reset", rig.address, "earliest", "--yes").ok()
    rig.judge(replays=frozenset({1, 2, 3}), has_retention=True)


def a_rewind_keeps_scheduled_messages(cli: Cli, server: Pulsar, client: Client) -> None:
    rig = Subscription(server, client, "scheduled")
    client.call("schedule", rig.topic, [101, 102], 3600)
    between = int(time.time()) + 1
    wait_until(lambda: time.time() > between)
    rig.produce(3)
    assert rig.consume(3, leave=[3]) == [1, 2, 3]

    records = run_json(cli, "group", "peek", rig.address, "--after", "5")["records"]
    assert [one["place"] for one in records] == ["scheduled"] * 2 + ["acknowledged"] * 2 + ["next"]
    assert records[0]["due_ms"] > time.time() * 1000 and "DUE" in cli.run("group", "peek", rig.address).ok()
    for flags in (["--offset", rig.places[3], "--yes"], ["--dry-run"]):
        ran = cli.run("group", "skip", rig.address, *flags)
        assert ran.code == 1 and "is scheduled for" in ran.err and "skip that" not in ran.err, ran

    for flags in ([], ["--only-back"]):
        cli.run("group", "reset", rig.address, time.strftime("@%Y-%m-%dT%H:%M:%SZ", time.gmtime(between)), "--yes", *flags).ok()
        assert rig.consume(3, leave=[3]) == [1, 2, 3]
    # Only a shared subscription holds messages back, so an exclusive consumer gets the scheduled ones at once.
    assert client.call("drain", rig.topic, "billing", 3) == [101, 102, 3]


def test_a_change_harms_nobody_and_brings_its_records_back(cli: Cli, shared: tuple[Pulsar, Client], tmp_path: pathlib.Path) -> None:
    cli.environment["PULSAR_TOKEN"] = token("admin")
    a_skip_stops_no_producer_and_its_undo_prints_the_copy(cli, *shared, tmp_path)
    a_full_keeper_is_named(cli, *shared)
    a_restore_covers_newer_partitions(cli, *shared)
    a_rewind_beyond_the_ttl_is_refused(cli, *shared)
    a_rewind_keeps_scheduled_messages(cli, *shared)


def a_rewind_stays_within_the_backlog_quota(cli: Cli, server: Pulsar, client: Client) -> None:
    rig = Subscription(server, client, "within")
    server.admin("POST", f"namespaces/{rig.namespace}/retention", {"retentionTimeInMinutes": 600, "retentionSizeInMB": -1})
    cli.run("group", "snapshot", "create", rig.address, "--name", "empty").ok()
    rig.produce(30)
    rig.consume(30)
    too_old = time.time() + 1.1
    wait_until(lambda: time.time() > too_old)
    for kind, limit in (("message_age", {"limitTime": 1}), ("destination_storage", {"limitSize": 500})):
        quota = f"namespaces/{rig.namespace}/backlogQuota?backlogQuotaType={kind}"
        for policy, harm in (("producer_exception", "stop the topic's producers"), ("consumer_backlog_eviction", "soon skip again")):
            server.admin("POST", quota, {**limit, "policy": policy})
            for command in (["reset", rig.address, "earliest", "--yes"], ["snapshot", "restore", "empty", "--dry-run"]):
                ran = cli.run("group", *command)
                assert ran.code == 1 and harm in ran.err and rig.backlog() == 0, ran
        if kind == "message_age":
            server.admin("DELETE", quota)
    cli.run("group", "reset", rig.address, "-2", "--yes").ok()
    rig.judge(replays=frozenset({29, 30}), has_retention=True)


def a_rewind_to_deleted_entries_needs_consent(cli: Cli, server: Pulsar, client: Client) -> None:
    rig = Subscription(server, client, "trimmed")
    rig.produce(10)
    rig.consume(10)
    rig.trim_to(9)
    for _ in range(2):
        ran = cli.run("group", "reset", rig.address, "@-1h", "--only-back", "--yes")
        assert ran.code == 1 and "--accept unchecked-rewind" in ran.err and rig.backlog() == 0, ran
        # The broker then no longer knows that it has deleted entries. A new one leaves something to rewind.
        rig.unload()
        rig.produce(1)
        rig.consume(1)


def no_move_ends_within_a_chunked_message(cli: Cli, server: Pulsar, client: Client) -> None:
    rig = Subscription(server, client, "chunks")
    client.call("produce_with", rig.topic, 1, {}, 250_000)
    ran = cli.run("group", "reset", rig.address, "+1", "--yes", "--accept=keeper")
    assert ran.code == 1 and "within a chunked message" in ran.err, ran
    assert client.call("drain", rig.topic, "billing", 1) == [1]

    # The three chunks of this message begin with the last entry of the first ledger.
    rig = Subscription(server, client, "trimmed-chunks")
    rig.produce(3)
    client.call("produce_with", rig.topic, 4, {}, 250_000)
    assert client.call("drain", rig.topic, "billing", 4) == [1, 2, 3, 4]
    wait_until(lambda: rig.backlog() == 0, "the acknowledgements did not arrive")
    rig.clean_up()
    ran = cli.run("group", "reset", rig.address, "earliest", "--yes")
    assert ran.code == 1 and "its first chunk is deleted" in ran.err and rig.backlog() == 0, ran


def no_message_of_a_compacted_topic_is_skipped_unasked(cli: Cli, server: Pulsar, client: Client) -> None:
    rig = Subscription(server, client, "compacted")
    numbers = list(range(1, 11))
    for number in numbers:
        rig.places[number] = client.call("produce_with", rig.topic, number, {"partition_key": str(number)})
    server.admin("PUT", f"persistent/{rig.topic}/compaction")
    wait_until(lambda: server.admin("GET", f"persistent/{rig.topic}/compaction")["status"] == "SUCCESS", "the compaction did not end", 0.2)
    rig.consume(10)
    rig.trim_to(9)
    assert client.call("read_compacted", rig.topic, "table", 10) == numbers

    address = server.address(f"{rig.topic}/table")
    for command in (
        ["skip", address, "--offset", rig.places[9]], ["reset", address, "latest", "--accept=keeper"], ["reset", rig.address, "-1"],
    ):
        ran = cli.run("group", *command, "--yes")
        assert ran.code == 1 and "readCompacted" in ran.err, ran
    assert client.call("read_compacted", rig.topic, "table", 10) == numbers


def a_skip_before_the_compaction_horizon_needs_consent(cli: Cli, server: Pulsar, client: Client) -> None:
    rig = Subscription(server, client, "horizon")
    places = [client.call("produce_with", rig.topic, number, {"partition_key": "a"}) for number in (1, 2, 3)]
    server.admin("PUT", f"persistent/{rig.topic}/compaction")
    wait_until(lambda: server.admin("GET", f"persistent/{rig.topic}/compaction")["status"] == "SUCCESS", "the compaction did not end", 0.2)
    places += client.call("produce", rig.topic, [4, 5])
    for place in places[:3]:
        skip = ("group", "skip", rig.address, "--offset", place, "--yes")
        ran = cli.run(*skip)
        assert ran.code == 1 and "readCompacted" in ran.err and "--accept skips-records" in ran.err, ran
        cli.run(*skip, "--accept=skips-records").ok()
    cli.run("group", "skip", rig.address, "--offset", places[3], "--yes").ok()
    assert client.call("drain", rig.topic, "billing", 1) == [5]


def no_script_publishes_another_message(cli: Cli, server: Pulsar, client: Client) -> None:
    cases: list[dict[str, Any]] = [{"properties": {"signature": "YQ=="}}, {"event_timestamp": 1_700_000_000_000}, {"ordering_key": "a"}]
    cases.append({"partition_key": "k "})
    for index, options in enumerate(cases):
        rig = Subscription(server, client, f"unsendable-{index}")
        place = client.call("produce_with", rig.topic, 100, options)
        cli.run("group", "skip", rig.address, "--offset", place, "--yes").ok()
        rig.produce(5)
        rig.consume(5)
        rig.trim_to(4)
        ran = cli.run("group", "undo", rig.address, "--yes")
        assert ran.code == 1 and "with your own producer" in ran.err and "sh -e" not in ran.err, ran


def test_a_move_promises_no_message_that_it_cannot_bring(cli: Cli, shared: tuple[Pulsar, Client]) -> None:
    cli.environment["PULSAR_TOKEN"] = token("admin")
    a_rewind_stays_within_the_backlog_quota(cli, *shared)
    a_rewind_to_deleted_entries_needs_consent(cli, *shared)
    no_move_ends_within_a_chunked_message(cli, *shared)
    no_message_of_a_compacted_topic_is_skipped_unasked(cli, *shared)
    a_skip_before_the_compaction_horizon_needs_consent(cli, *shared)
    no_script_publishes_another_message(cli, *shared)
