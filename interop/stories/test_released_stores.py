"""The stores that releases wrote open whole, also after a raise of their format level."""

import gzip
import pathlib
import subprocess
import tarfile

import pytest

from harness import wire
from harness.database import programs
from harness.systems.postgres import postgres
from stories.test_cluster_moving import asked, stores  # noqa: F401

pytestmark = pytest.mark.own_binary

RELEASED = pathlib.Path(__file__).parents[2] / "tests" / "released"


@pytest.mark.parametrize("level", [1, 2])
def test_a_store_of_34f7b88d_opens_whole(stores, level):  # noqa: F811
    address = stores.new()
    with tarfile.open(RELEASED / "34f7b88d" / f"store-level-{level}.tar.gz") as archive:
        for member in archive:
            path = pathlib.Path(stores.server.folder, address.removeprefix("s3://"), member.name)
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(archive.extractfile(member).read())
    opens_whole(stores, address, level)


@pytest.mark.skipif(programs() is None, reason="no PostgreSQL on this machine")
@pytest.mark.parametrize("level", [3, 4])
def test_a_store_of_66985419_opens_whole(stores, level):  # noqa: F811
    dump = gzip.decompress((RELEASED / "66985419" / f"store-level-{level}.sql.gz").read_bytes())
    with postgres() as database:
        database.append("postgresql.conf", "fsync=on")
        subprocess.run([*database.start().command("psql", "postgres"), "-Xq", "-v", "ON_ERROR_STOP=1"], input=dump, check=True)
        opens_whole(stores, f"{database.server}/postgres", level)


def opens_whole(stores, address, level):  # noqa: F811
    assert stores.run("check", "--store", address).code == 0
    server = stores.single("--store", address, "--node", "a")
    server.settings["offsets.topic.num.partitions"] = 1
    server.join()

    def run(*arguments):
        return stores.run(*arguments, "--bootstrap", server.bootstrap, "--timeout", "60s")

    def check(level, offset):
        assert run("consume", "orders", "--until-end").lines() == [f"order-{number}" for number in range(20)]
        assert run("group", "export", "billing", "--as", "csv").lines() == [f"orders,0,{offset}"]
        assert run("cluster", "status", "--format", "json").json()["format_level"] == level

    check(level, 17)
    run("cluster", "upgrade", "--yes").ok()
    asked(server, lambda line: wire.commit(line, "billing", {("orders", 0): (18, "")})["orders", 0])
    server.kill()
    server.join()
    check(5, 18)
    server.kill()
