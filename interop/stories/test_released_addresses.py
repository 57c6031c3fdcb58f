"""The snapshots and histories of addresses that releases wrote open whole. `tests/released/make_shared_data.py` has their content."""

import json
import pathlib
import tarfile

import pytest

from harness.database import programs
from harness.record_check import RecordCheck
from harness.systems import nats
from harness.systems.postgres import SlotRig, postgres

pytestmark = pytest.mark.own_binary

RELEASED = pathlib.Path(__file__).parents[2] / "tests" / "released"


@pytest.fixture(params=["66985419", "0.1.3"])
def released(request):
    """The folder of a release."""
    return RELEASED / request.param


def install(cli, released, system, address, folder):
    """Copies the snapshot, with the address and the source of this story's server. Returns its reader."""
    cli.run("group", "snapshot", "create", address, "--name", "today", "--snapshots", str(folder)).ok()
    today = json.loads((folder / "today.jsonl").read_text().splitlines()[1])
    text = (released / f"snapshot-{system}.jsonl").read_text()
    saved = json.loads(text.splitlines()[1])
    text = text.replace(saved["address"], address).replace(saved["lanes"][0]["source"], today["lanes"][0]["source"])
    (folder / "released.jsonl").write_text(text)
    return saved


def test_a_snapshot_brings_a_consumer_of_nats_back(cli, released, tmp_path):
    with nats.Server(nats.current(), tmp_path) as server, nats.Client(server) as client:
        client.stream("ORDERS")
        consumer, check = nats.Consumer(client, "ORDERS"), RecordCheck()
        consumer.produce(10)
        check.wrote(range(1, 11))
        check.processed(consumer.consume(4))
        install(cli, released, "nats", consumer.address, tmp_path)
        client.api("CONSUMER.DELETE.ORDERS.billing")
        cli.run("group", "snapshot", "restore", "released", "--snapshots", str(tmp_path), "--yes", "--irreversible").ok()
        config = consumer.info()["config"]
        assert (config["filter_subject"], config["max_deliver"]) == ("ORDERS.*", 7)
        if released.name != "66985419":
            assert (config["description"], config["metadata"]["team"]) == ("bills", "shop")

        def read_on():
            consumer.produce(1)
            check.wrote([11])
            check.processed(consumer.consume(7))

        check.judge(read_on)


@pytest.mark.skipif(programs() is None, reason="no PostgreSQL on this machine")
def test_a_snapshot_of_a_slot_is_compared(cli, released, tmp_path):
    with postgres() as database:
        slot = SlotRig(database.start(), "billing")
        slot.produce(3)
        slot.consume(3)
        saved = install(cli, released, "postgres", slot.address, tmp_path)
        shown = cli.run("group", "snapshot", "diff", "released", "--snapshots", str(tmp_path)).ok()
        assert saved["lanes"][0]["position"]["at"]["text"] in shown and database.slot("billing", "confirmed_flush_lsn") in shown, shown


def test_the_history_of_an_address_is_read_without_its_server(cli, released, tmp_path):
    with tarfile.open(released / "recorded-nats.tar.gz") as archive:
        archive.extractall(tmp_path, filter="data")
    address = json.loads((released / "snapshot-nats.jsonl").read_text().splitlines()[1])["address"]
    shown = cli.run("group", "history", address, "--recorded", str(tmp_path), "--since", "2020-01-01T00:00:00Z").ok()
    assert "rewind" in shown and "after 4 -> after 1" in shown, shown
    if released.name != "66985419":
        assert "recreation" in shown, shown
