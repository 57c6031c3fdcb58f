"""The stores that releases wrote open whole, and their first owner raises them to the present format level."""

import contextlib
import gzip
import pathlib
import re
import struct
import subprocess
import tarfile

import pytest
from confluent_kafka.admin import AdminClient, ConfigResource, ResourceType

from harness import wire
from harness.database import programs
from harness.patience import PATIENCE_SECONDS, wait_until
from harness.systems.postgres import postgres
from stories.test_cluster_moving import Stores, asked, stores  # noqa: F401

pytestmark = pytest.mark.own_binary

RELEASED = pathlib.Path(__file__).parents[2] / "tests" / "released"
# With these settings, the age of a store does not matter.
NOTHING_EXPIRES = {
    "log.retention.ms": -1,
    "offsets.retention.minutes": 2**31 - 1,
    "milepost.history.retention.ms": 4 * 10**12,
    "milepost.history.fine.retention.ms": 4 * 10**12,
}


@pytest.mark.parametrize("level", [1, 2])
def test_a_store_of_34f7b88d_opens_whole(stores, level):  # noqa: F811
    address = stores.new()
    with tarfile.open(RELEASED / "34f7b88d" / f"store-level-{level}.tar.gz") as archive:
        for member in archive:
            path = pathlib.Path(stores.server.folder, address.removeprefix("s3://"), member.name)
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(archive.extractfile(member).read())
    opens_whole(stores, address)


@contextlib.contextmanager
def restored_dump(release, level):
    """Gives the address of a database with the store."""
    dump = gzip.decompress((RELEASED / release / f"store-level-{level}.sql.gz").read_bytes())
    with postgres() as database:
        database.append("postgresql.conf", "fsync=on")
        subprocess.run([*database.start().command("psql", "postgres"), "-Xq", "-v", "ON_ERROR_STOP=1"], input=dump, check=True)
        yield f"{database.server}/postgres"


@pytest.mark.skipif(programs() is None, reason="no PostgreSQL on this machine")
@pytest.mark.parametrize("level", [3, 4])
def test_a_store_of_66985419_opens_whole(stores, level):  # noqa: F811
    with restored_dump("66985419", level) as address:
        opens_whole(stores, address)


@pytest.mark.skipif(programs() is None, reason="no PostgreSQL on this machine")
@pytest.mark.parametrize("stores", ["postgres"], indirect=True)
def test_a_store_of_0_1_3_opens_whole(stores):  # noqa: F811
    with restored_dump("0.1.3", 5) as address:
        keeps_the_content_of_level_5(stores, address)
        opens_whole(stores, address)


def test_the_store_of_0_1_4_has_a_chain_of_manifests_and_pieces() -> None:
    dump = gzip.decompress((RELEASED / "0.1.4" / "store-level-6.sql.gz").read_bytes()).decode()
    objects = {key: bytes.fromhex(content) for key, content in re.findall(r"(?m)^(\S+)\t.*\\x([0-9a-f]+)", dump)}
    newest = max(key for key in objects if key.startswith("checkpoint/"))
    magic, version, _files, _size, earlier_manifests = struct.unpack_from("<4sBQQI", objects[newest])
    assert (magic, version) == (b"MPck", 3) and earlier_manifests > 0
    assert any(key.startswith("piece/") for key in objects)


@pytest.mark.skipif(programs() is None, reason="no PostgreSQL on this machine")
@pytest.mark.parametrize("stores", ["postgres"], indirect=True)
def test_a_store_of_0_1_4_opens_whole(stores: Stores, monkeypatch: pytest.MonkeyPatch) -> None:  # noqa: F811
    # `check` copies each of the 4,200 partitions to a temporary folder, which takes a minute on some disks.
    if pathlib.Path("/dev/shm").is_dir():
        monkeypatch.setenv("TMPDIR", "/dev/shm")
    with restored_dump("0.1.4", 6) as address:
        keeps_the_content_of_level_6(stores, address)
        keeps_the_content_of_level_5(stores, address)
        opens_whole(stores, address)


@pytest.mark.skipif(programs() is None, reason="no PostgreSQL on this machine")
@pytest.mark.parametrize("stores", ["postgres"], indirect=True)
@pytest.mark.parametrize("release", ["0.1.6", "0.1.7", "0.2.0"])
def test_a_store_of_level_7_opens_whole(stores, release):  # noqa: F811
    with restored_dump(release, 7) as address:
        keeps_the_content_of_level_7(stores, address)
        keeps_the_content_of_level_5(stores, address)
        opens_whole(stores, address)


@pytest.mark.skipif(programs() is None, reason="no PostgreSQL on this machine")
@pytest.mark.parametrize("stores", ["postgres"], indirect=True)
def test_a_store_of_level_8_opens_whole(stores):  # noqa: F811
    with restored_dump("0.2.0", 8) as address:
        keeps_the_content_of_level_8(stores, address)
        keeps_the_content_of_level_7(stores, address)
        keeps_the_content_of_level_5(stores, address)
        opens_whole(stores, address, level=8)


@pytest.mark.skipif(programs() is None, reason="no PostgreSQL on this machine")
@pytest.mark.parametrize("stores", ["postgres"], indirect=True)
@pytest.mark.parametrize(("level", "manifest_version"), [(1, "01"), (5, "02")])
def test_a_store_that_0_1_7_has_kept_at_a_low_level_opens_whole(stores, level, manifest_version):  # noqa: F811
    dump = gzip.decompress((RELEASED / "0.1.7" / f"store-level-{level}.sql.gz").read_bytes()).decode()
    assert re.findall(r"(?m)^checkpoint/.*\\x4d50636b(..)", dump)[-1] == manifest_version
    with restored_dump("0.1.7", level) as address:
        if level == 5:
            keeps_the_content_of_level_5(stores, address)
        opens_whole(stores, address)


def keeps_the_content_of_level_8(stores, address):  # noqa: F811
    """The released owners had no retention by time, and the user `bob` was deleted."""
    new_users = [f"--add-scram=SCRAM-SHA-256=[name={name},password=secret]" for name in ("bob", "carol")]
    server = stores.single("--store", address, "--node", "a", *new_users)
    server.settings |= {"offsets.topic.num.partitions": 1, "log.retention.check.interval.ms": 86_400_000, **NOTHING_EXPIRES}
    del server.settings["log.retention.ms"]
    server.join()

    flags = ["--format", "csv", "--no-headers", "--columns", "USER", "--bootstrap", server.bootstrap, "--timeout", "60s"]
    assert set(stores.run("user", "list", *flags).lines()) == {"alice", "carol"}
    admin = AdminClient({"bootstrap.servers": server.bootstrap, "log_level": 2})
    [settings] = admin.describe_configs([ConfigResource(ResourceType.TOPIC, "single")]).values()
    assert settings.result(PATIENCE_SECONDS)["retention.ms"].value == "-1"
    assert server.stop() == 0


def keeps_the_content_of_level_7(stores, address):  # noqa: F811
    """With two servers, a topic that asked for one replica differs from a topic that asked for nothing."""
    servers = [stores.single("--store", address, "--node", name) for name in "ab"]
    for server in servers:
        server.settings |= {"offsets.topic.num.partitions": 1, "log.retention.check.interval.ms": 86_400_000, **NOTHING_EXPIRES}
        server.join()
    admin = AdminClient({"bootstrap.servers": servers[0].bootstrap, "log_level": 2})

    def replica_counts():
        topics = admin.list_topics(timeout=PATIENCE_SECONDS).topics
        return {name: len(topics[name].partitions[0].replicas) for name in ("single", "double", "orders")}

    wait_until(lambda: replica_counts()["orders"] == 2, "the second server has not joined")
    assert replica_counts() == {"single": 1, "double": 2, "orders": 2}
    for server in reversed(servers):
        assert server.stop() == 0


def keeps_the_content_of_level_6(stores: Stores, address: str) -> None:  # noqa: F811
    """`tests/released/make_shared_data.py` describes the chain of manifests and the jump without a commit."""
    server = stores.single("--store", address, "--node", "a")
    server.settings |= {"offsets.topic.num.partitions": 1, **NOTHING_EXPIRES}

    def run(*arguments: str) -> list[str]:
        return stores.run(*arguments, "--bootstrap", server.bootstrap, "--timeout", "60s").lines()

    # `check` reads all files. A consumer reads only some, because the server copies each to its disk.
    stores.run("check", "--store", address).ok()
    # The second start reads the manifest that this version has added to the chain at its stop.
    for _ in range(2):
        server.join()
        for partition in range(0, 4_200, 300):
            records = run("consume", "wide", "--until-end", "--partition", str(partition))
            assert records == (["first", "second"] if partition == 0 else ["first"])
        ends = run("topic", "describe", "wide", "--format", "csv", "--no-headers", "--columns", "START,END")
        assert ends == ["0,2"] + ["0,1"] * 4_199
        assert run("consume", "--skipped", "mailing") == ["letters-0-0", "letters-0-1"]
        assert server.stop() == 0


def keeps_the_content_of_level_5(stores, address):  # noqa: F811
    """`tests/released/make_team_data.py` describes the protected group, the jump and the acknowledged skip."""
    server = stores.single("--store", address, "--node", "a")
    server.settings |= {"offsets.topic.num.partitions": 1, "log.retention.check.interval.ms": 50, **NOTHING_EXPIRES}
    server.join()

    def consume(*arguments):
        return stores.run("consume", *arguments, "--bootstrap", server.bootstrap, "--timeout", "60s")

    wait_until(lambda: "held-0-0" not in consume("held", "--until-end").ok(), "retention has deleted nothing")
    assert consume("held", "--until-end").lines() == ["held-0-2", "held-0-3", "held-0-4"]
    assert consume("--skipped", "shipping").lines() == ["parcels-0-1", "parcels-0-2", "parcels-0-3"]
    assert consume("--skipped", "payroll").lines() == ["wages-2-1", "wages-2-2"]
    server.kill()


def opens_whole(stores, address, level=7):  # noqa: F811
    assert stores.run("check", "--store", address).code == 0
    server = stores.single("--store", address, "--node", "a")
    server.settings["offsets.topic.num.partitions"] = 1
    server.join()

    def run(*arguments):
        return stores.run(*arguments, "--bootstrap", server.bootstrap, "--timeout", "60s")

    def check(offset):
        assert run("consume", "orders", "--until-end").lines() == [f"order-{number}" for number in range(20)]
        assert run("group", "export", "billing", "--as", "csv").lines() == [f"orders,0,{offset}"]
        assert run("cluster", "status", "--format", "json").json()["format_level"] == level

    check(17)
    asked(server, lambda line: wire.commit(line, "billing", {("orders", 0): (18, "")})["orders", 0])
    server.kill()
    server.join()
    check(18)
    # The stop writes a manifest of today's version, which the next start reads.
    assert server.stop() == 0
    server.join()
    check(18)
    assert run("group", "history", "billing", "--format", "json").json()["sources"][0] == "the server"
    server.kill()
