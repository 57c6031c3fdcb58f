"""A store that loses objects is refused, `cluster accept-loss` keeps the rest, and deleted topics leave the store."""

import pathlib
import shutil

import pytest

from harness import batches, wire
from harness.patience import sleep_at_least, wait_until
from stories.test_cluster_moving import stores  # noqa: F401

pytestmark = pytest.mark.own_binary


class Scene:
    """A cluster of one server on object storage, whose objects are files."""

    def __init__(self, new_stores):
        self.stores, self.address = new_stores, new_stores.new()
        self.root = pathlib.Path(new_stores.server.folder, self.address.removeprefix("s3://"))
        self.server = new_stores.serve(self.address)

    def run(self, *arguments):
        return self.stores.run(*arguments, "--bootstrap", self.server.bootstrap, "--timeout", "60s")

    def produce(self, topic, values):
        with self.server.connect() as connection:
            wire.create_topic(connection, topic)
            for value in values:
                assert wire.produce(connection, topic, 0, one_record(value))[0] == wire.NO_ERROR

    def values(self, topic):
        return self.run("consume", topic, "--until-end").lines()

    def objects(self, folder, content=b""):
        paths = sorted(path for path in (self.root / folder).rglob("*") if path.is_file())
        return [path for path in paths if content in read_if_exists(path)]

    def accept_loss(self, *flags):
        return self.stores.run("cluster", "accept-loss", "--store", self.address, *flags)

    def refusal(self):
        """The last words of a server that starts."""
        shutil.rmtree(self.server.data)
        self.server.spawn()
        assert self.server.wait() == 1
        return self.server.log_tail(1)


def read_if_exists(path):
    try:
        return path.read_bytes()
    except FileNotFoundError:
        return b""


def one_record(value):
    return batches.batch([value.encode()])


@pytest.fixture
def scene(stores):  # noqa: F811
    return Scene(stores)


def test_one_lost_round_is_refused_and_costs_only_its_own_record(scene, tmp_path):
    values = [f"value-{number:02}" for number in range(40)]
    scene.produce("orders", values)
    with scene.server.connect() as connection:
        wire.commit(connection, "billing", {("orders", 0): (30, "")})
    # The command waits until the history is stored.
    scene.stores.run("group", "history", "billing", "-b", scene.server.bootstrap).ok()
    assert scene.accept_loss("--format", "json").json()["missing"] is None
    scene.server.kill()
    (lost,) = scene.objects("journal", b"value-10")
    lost.unlink()
    key = str(lost.relative_to(scene.root))

    for command in (["backup", str(tmp_path / "copy")], ["check"]):
        ran = scene.stores.run(*command, "--store", scene.address)
        assert ran.code == 1 and key in ran.err, ran
    assert key in scene.refusal()
    before = scene.objects("")
    assert "lost: offset 10 of orders:0\n" in scene.accept_loss("--dry-run").ok()
    assert scene.accept_loss().code == 2, "it needs a confirmation"
    assert scene.objects("") == before

    report = scene.accept_loss("--yes", "--format", "json").json()
    assert report["lost_offsets"] == [{"topic": "orders", "partition": 0, "first": 10, "last": 10}]
    assert scene.stores.run("check", "--store", scene.address).code == 0
    scene.server.join()
    scene.produce("orders", ["later"])
    assert scene.values("orders") == [*values[:10], *values[11:], "later"]
    with scene.server.connect() as connection:
        assert wire.committed(connection, "billing", "orders") == 30
    history = scene.stores.run("group", "history", "billing", "-b", scene.server.bootstrap, "--format", "json").json()
    assert (len(history["events"]), [gap["reason"] for gap in history["gaps"]]) == (1, ["replaced"])


def test_no_loss_is_accepted_while_an_owner_can_still_save_the_data(scene):
    values = [f"value-{number:02}" for number in range(20)]
    scene.produce("orders", values)
    sleep_at_least(5, "the owner verifies every 2 s, and does not look at an object twice")
    scene.objects("journal", b"value-05")[0].unlink()
    refused = scene.accept_loss("--yes")
    if "has all acknowledged data again" not in scene.server.whole_log():
        assert refused.code == 1 and "the server a still runs" in refused.err, refused
    assert scene.server.stop() == 0
    assert scene.accept_loss("--yes", "--format", "json").json()["lost_offsets"] == []
    scene.server.join()
    assert scene.values("orders") == values


def test_a_lost_part_of_a_segment_costs_only_the_batches_in_it(scene):
    values = [f"value-{number:02}-" + "x" * 100_000 for number in range(50)]
    scene.produce("orders", values)
    wait_until(lambda: scene.objects("segment", b"value-30-"), "no checkpoint has the records")
    assert scene.server.stop() == 0
    (lost,) = scene.objects("segment", b"value-15-")
    content = lost.read_bytes()
    lost.unlink()
    assert str(lost.relative_to(scene.root)) in scene.refusal()

    report = scene.accept_loss("--yes", "--format", "json").json()
    gone = [number for number in range(50) if f"value-{number:02}-".encode() in content]
    assert report["lost_offsets"] == [{"topic": "orders", "partition": 0, "first": gone[0], "last": gone[-1]}]
    scene.server.join()
    assert scene.values("orders") == [value for number, value in enumerate(values) if number not in gone]


def test_a_topic_whose_record_is_lost_keeps_its_records(scene):
    values = [f"value-{number}" for number in range(10)]
    scene.produce("orders", values)
    scene.server.kill()
    scene.objects("journal", b"orders")[0].unlink()
    (topic,) = scene.accept_loss("--yes", "--format", "json").json()["recreated_topics"]
    scene.server.join()
    assert scene.values(topic) == values


def test_an_owner_writes_again_what_its_store_loses_under_it(scene):
    scene.produce("orders", ["first", "second"])
    newest = scene.objects("journal")[-1]
    newest.unlink()
    wait_until(lambda: "has all acknowledged data again" in scene.server.whole_log(), "the owner did not repair the store")
    scene.server.kill()
    scene.server.join()
    assert scene.values("orders") == ["first", "second"]


def test_the_data_of_a_deleted_topic_leaves_an_idle_store(scene):
    for number in range(8):
        scene.produce("secrets", ["secret-value" + "x" * 200_000])
        scene.produce("orders", [f"order-{number}"])
    wait_until(lambda: scene.objects("segment", b"secret-value"), "no checkpoint has the records")
    scene.run("topic", "delete", "secrets", "--yes").ok()
    wait_until(lambda: not scene.objects("", b"secret-value"), "the store keeps the records", pause_seconds=1)
    scene.server.kill()
    scene.server.join()
    assert scene.values("orders") == [f"order-{number}" for number in range(8)]
