"""Applications of the Kinesis Client Library, with moto as Kinesis and DynamoDB."""

import json
import pathlib
import re
import shlex
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from harness.cli import Cli
from harness.patience import sleep_at_least, wait_until
from harness.systems.conformance import conform
from harness.systems.kinesis import CERTIFICATES, REGION, Application, Moto, running_moto, shard

pytestmark = pytest.mark.own_binary

HOUR_MS = 3_600_000
LAST_HASH_KEY = 2**128 - 2
READ_RIGHTS = [
    *(f"dynamodb:{action}" for action in ("Scan", "DescribeTable", "DescribeContinuousBackups")),
    *(f"kinesis:{action}" for action in ("DescribeStreamSummary", "ListShards", "GetShardIterator", "GetRecords")),
]


def lanes(cli: Cli, address: str) -> list[dict[str, Any]]:
    return list(cli.run("group", "describe", address, "--format", "json").json()["readers"][0]["lanes"])


def findings(cli: Cli, address: str) -> dict[str, str]:
    return {one["rule"]: one["severity"] for one in json.loads(cli.run("doctor", address, "--format", "json").out)["findings"]}


def checkpoints(app: Application) -> list[tuple[str, str]]:
    return [(row["checkpoint"]["S"], row["checkpointSubSequenceNumber"]["N"]) for _, row in sorted(app.rows().items())]


def two_shards_move_and_come_back(cli: Cli, moto: Moto) -> None:
    app = Application(moto, "two", shards=2).with_table()
    for hours in (2, 1, 1):
        app.put(b"a")
        app.put(b"b", LAST_HASH_KEY)
        moto.age(app.name, hours)
    app.write(shard(0), "1", leaseOwner="stopped", checkpointOwner="other", pendingCheckpoint="2")
    assert [lane["lag"][0]["amount"] // HOUR_MS for lane in lanes(cli, app.address)] == [2, 4]
    table = cli.run("group", "describe", app.address, "--columns", "lane,position,lag,margin").lines()
    assert table[1].split()[:3] == [shard(0), "after", "1"]
    before = checkpoints(app)
    reset = ("group", "reset", app.address, "--yes", "--format", "json")
    moved = cli.run(*reset, "latest").json()
    assert (moved["readers"][0]["undo"], checkpoints(app)) == ("partial", [("3", "0")] * 2)
    assert not {"leaseOwner", "checkpointOwner", "pendingCheckpoint"} & set(app.rows()[shard(0)])
    cli.run(*reset, "@-90m").ok()
    assert checkpoints(app) == [("3", "-1")] * 2
    assert cli.run(*reset, "2").code == 2
    cli.run(*reset, "2", "--lane", shard(1)).ok()
    assert checkpoints(app) == [("3", "-1"), ("2", "-1")]
    cli.run(*shlex.split(moved["undo"])[1:]).ok()
    assert checkpoints(app) == before

    moto.call("dynamodb", "UpdateTable", TableName=app.name, DeletionProtectionEnabled=True)
    # The records have waited for hours, and no worker was ever seen.
    assert findings(cli, app.address) == {"never-committed": "notice", "stopped": "notice"}


def a_region_lists_its_applications_and_keys_name_streams(cli: Cli, moto: Moto) -> None:
    app = Application(moto, "many").with_table()
    moto.call("dynamodb", "DeleteItem", TableName=app.name, Key={"leaseKey": {"S": shard(0)}})
    app.write(f"123456789012:two:1:{shard(1)}", "2")
    readers = cli.run("group", "list", f"kcl://{REGION}", "--format", "json").json()["readers"]
    assert {f"kcl://{REGION}/many", f"kcl://{REGION}/two"} <= {reader["address"] for reader in readers}
    assert [lane["lag"][0]["amount"] // HOUR_MS for lane in lanes(cli, f"kcl://{REGION}/many")] == [4, 1]
    assert findings(cli, f"kcl://{REGION}/many")["partly-committed"] == "notice"


def a_parent_that_is_not_finished_holds_its_children_back(cli: Cli, moto: Moto) -> None:
    app = Application(moto, "split").with_table()
    moto.call("kinesis", "SplitShard", StreamName=app.name, ShardToSplit=shard(0), NewStartingHashKey="1000")
    app.put(b"a", LAST_HASH_KEY)
    moto.age(app.name, 1)
    assert len(lanes(cli, app.address)) == 3 and findings(cli, app.address)["parent-unfinished"] == "warning"
    assert "partly-committed" not in findings(cli, app.address)
    app.write(shard(0), "SHARD_END")
    assert findings(cli, app.address)["partly-committed"] == "notice"


def a_worker_renews_its_lease_and_never_checkpoints(cli: Cli, moto: Moto) -> None:
    app = Application(moto, "stuck").with_table()
    app.produce(2)
    app.write(shard(0), "1", leaseOwner="worker")
    renewal = {"UpdateExpression": "ADD leaseCounter :one", "ExpressionAttributeValues": {":one": {"N": "1"}}}
    with ThreadPoolExecutor() as pool:
        doctor = pool.submit(cli.run, "doctor", app.address, "--for", "2s")
        while not doctor.done():
            sleep_at_least(0.1, "the worker renews its lease at this interval")
            moto.call("dynamodb", "UpdateItem", TableName=app.name, Key={"leaseKey": {"S": shard(0)}}, **renewal)
    assert "unmoved-between-looks" in doctor.result().out


def a_loss_stays_visible(cli: Cli, moto: Moto) -> None:
    app = Application(moto, "late").with_table()
    moto.age(app.name, 100)
    app.produce(2)
    app.write(shard(0), "1")
    moto.age(app.name, 20)
    notices = dict.fromkeys(("shrinking-margin", "stopped", "store-unprotected"), "notice")
    assert findings(cli, app.address) == {"near-loss": "warning", **notices}
    app.produce(1)
    recorder = cli.start("record", app.address, "--poll-interval", "1", "--sample-interval", "1")
    history = ("group", "history", app.address, "--format", "json")
    wait_until(lambda: '"progress"' in cli.run(*history).out, "the recorder stored no position", 0.5)
    moto.age(app.name, 23.85)
    assert findings(cli, app.address)["below-log-start"] == "critical"
    wait_until(lambda: "below-log-start" in cli.run(*history).out, "the recorder missed the loss", 0.5)
    app.write(shard(0), "3")
    assert recorder.stop().code == 0
    assert lanes(cli, app.address)[0]["status"] == "ok" and "below-log-start" in cli.run(*history).out


def logins_are_checked(cli: Cli, moto: Moto) -> None:
    app = Application(moto, "guarded").with_table()
    app.produce(1)
    users = {"viewer": moto.user("viewer", READ_RIGHTS), "mover": moto.user("mover", [*READ_RIGHTS, "dynamodb:UpdateItem"])}
    moto.check_logins()
    folder = pathlib.Path(cli.folder.name)
    file = folder / "aws"
    file.write_text("[mover]\naws_access_key_id={}\naws_secret_access_key={}\n".format(*users["mover"]))
    cli.environment.update(AWS_SHARED_CREDENTIALS_FILE=str(file), AWS_ACCESS_KEY_ID=users["viewer"][0], AWS_SECRET_ACCESS_KEY="wrong")
    address = f"{app.address}&endpoint={moto.tls_url}"
    ran = [cli.run("group", "describe", address)]
    assert ran[-1].code == 4 and "certificate" in ran[-1].err, ran
    cli.environment["AWS_CA_BUNDLE"] = str(CERTIFICATES / "ca.pem")
    ran.append(cli.run("group", "describe", address))
    assert ran[-1].code != 0 and "check the keys" in ran[-1].err, ran
    cli.environment["AWS_SECRET_ACCESS_KEY"] = users["viewer"][1]
    assert lanes(cli, address)[0]["lag"][0]["amount"] > 0
    ran.append(cli.run("group", "reset", address, "latest", "--yes"))
    assert ran[-1].code != 0 and "UpdateItem" in ran[-1].out + ran[-1].err, ran
    ran.append(cli.run("group", "reset", f"{address}&profile=mover", "latest", "--yes"))
    assert ran[-1].code == 0 and lanes(cli, address)[0]["lag"][0]["amount"] == 0, ran
    stored = b"".join(path.read_bytes() for path in folder.rglob("*") if path.is_file() and path != file)
    assert not [name for name, (_, secret) in users.items() if secret in repr(ran) or secret.encode() in stored]


def a_rewind_covers_a_lease_at_latest(cli: Cli, moto: Moto) -> None:
    app = Application(moto, "latest").with_table()
    app.produce(2)
    app.write(shard(0), "LATEST")
    cli.run("group", "reset", app.address, "@-1h", "--only-back", "--yes").ok()
    assert app.consume(2) == [1, 2]


def a_move_creates_a_missing_lease(cli: Cli, moto: Moto) -> None:
    """The worker's initial position is the oldest record, so only the lease can make it begin at the second."""
    app = Application(moto, "unleased", shards=2).with_table()
    lease = app.rows()[shard(0)]
    delete = {"TableName": app.name, "Key": {"leaseKey": {"S": shard(0)}}}
    app.produce(2)
    for target in (["earliest"], ["@-1h", "--only-back"]):
        moto.call("dynamodb", "DeleteItem", **delete)
        cli.run("group", "reset", app.address, *target, "--yes").ok()
        assert set(app.rows()[shard(0)]) == set(lease)
    moto.call("dynamodb", "DeleteItem", **delete)
    cli.run("group", "reset", app.address, app.places[2], "--lane", shard(0), "--yes").ok()
    assert app.consume(1) == [2]
    cli.run("group", "undo", app.address, "--yes").ok()
    assert app.consume(2) == [1, 2]


def a_first_lease_skips_older_records_only_with_consent(cli: Cli, moto: Moto) -> None:
    app = Application(moto, "older", shards=2).with_table()
    app.produce(2)
    between = int(time.time()) + 1
    wait_until(lambda: time.time() > between)
    moto.call("dynamodb", "DeleteItem", TableName=app.name, Key={"leaseKey": {"S": shard(0)}})
    reset = ("group", "reset", app.address, time.strftime("@%Y-%m-%dT%H:%M:%SZ", time.gmtime(between)), "--lane", shard(0), "--yes")
    refused = cli.run(*reset)
    assert refused.code == 1 and "--accept skips-records" in refused.err and shard(0) not in app.rows(), refused
    cli.run(*reset, "--only-back").ok()
    assert app.rows()[shard(0)]["checkpoint"]["S"] == "TRIM_HORIZON"


def the_wrong_stream_needs_consent(cli: Cli, moto: Moto) -> None:
    app, other = Application(moto, "right").with_table(), Application(moto, "wrong")
    other.produce(1)
    app.produce(2)
    app.write(shard(0), app.places[2])
    ran = cli.run("group", "reset", app.address.replace("stream=right", "stream=wrong"), "earliest", "--yes")
    assert ran.code == 1 and "--accept other-source" in ran.err, ran
    app.produce(1)
    assert app.consume(1) == [3]


def assert_needs(cli: Cli, code: str, app: Application, *arguments: str) -> None:
    before = app.rows()
    ran = cli.run(*arguments)
    assert ran.code == 1 and f"--accept {code}" in ran.err and app.rows() == before, ran


def a_lease_at_a_policy_loses_no_record_unasked(cli: Cli, moto: Moto) -> None:
    app = Application(moto, "policy").with_table()
    moto.age(app.name, 30)
    app.produce(1)
    moto.age(app.name, 3)
    app.produce(1)
    reset = ("group", "reset", app.address, "--yes", "--format", "json")
    app.write(shard(0), "AT_TIMESTAMP")
    assert_needs(cli, "skips-records", app, *reset, "@-1h")
    assert_needs(cli, "unchecked-rewind", app, *shlex.split(cli.run(*reset, "latest").json()["undo"])[1:])
    assert_needs(cli, "unchecked-rewind", app, *reset, "@-48h", "--only-back")

    app.write(shard(0), "LATEST")
    assert_needs(cli, "skips-records", app, *shlex.split(cli.run(*reset, "@-5h", "--only-back").json()["undo"])[1:])


def an_undo_fails_if_the_records_of_a_shard_without_a_lease_have_expired(cli: Cli, moto: Moto) -> None:
    app = Application(moto, "expired", shards=2).with_table()
    moto.age(app.name, 100)
    app.produce(1)
    moto.age(app.name, 20)
    app.produce(1)
    moto.call("dynamodb", "DeleteItem", TableName=app.name, Key={"leaseKey": {"S": shard(0)}})
    moved = cli.run("group", "reset", app.address, "latest", "--yes", "--format", "json").json()
    moto.age(app.name, 5)
    ran = cli.run(*shlex.split(moved["undo"])[1:])
    assert ran.code == 1 and "has expired" in ran.err and checkpoints(app)[0][0] == "TRIM_HORIZON", ran


def a_rewind_during_a_merge_names_the_finished_parent(cli: Cli, moto: Moto) -> None:
    app = Application(moto, "merged", shards=2).with_table()
    app.put(b"a")
    last = app.put(b"b", LAST_HASH_KEY)
    moto.call("kinesis", "MergeShards", StreamName=app.name, ShardToMerge=shard(0), AdjacentShardToMerge=shard(1))
    app.write(shard(0), "SHARD_END")
    app.write(shard(1), last)
    ran = cli.run("group", "reset", app.address, "@-1h", "--only-back", "--yes")
    assert ran.code == 1 and f"{shard(0)} has records since that time" in ran.err, ran


def a_lease_without_a_checkpoint_shows_the_wrong_stream(cli: Cli, moto: Moto) -> None:
    app, other = Application(moto, "narrow").with_table(), Application(moto, "wide", shards=3)
    other.produce(1)
    assert_needs(cli, "other-source", app, "group", "reset", app.address.replace("stream=narrow", "stream=wide"), "latest", "--yes")
    # This move leaves the existing lease as it is, and only creates others.
    assert_needs(cli, "other-source", app, "group", "reset", app.address.replace("stream=narrow", "stream=wide"), "earliest", "--yes")


def an_old_snapshot_of_an_empty_shard_needs_consent(cli: Cli, moto: Moto) -> None:
    app = Application(moto, "empty", shards=2).with_table()
    moto.age(app.name, 100)
    moto.call("dynamodb", "DeleteItem", TableName=app.name, Key={"leaseKey": {"S": shard(1)}})
    cli.run("group", "snapshot", "create", app.address, "--name", "empty").ok()
    app.write(shard(0), app.put(b"a"))
    app.write(shard(1), app.put(b"b", LAST_HASH_KEY))
    cli.run("group", "snapshot", "restore", "empty", "--dry-run").ok()

    [path] = pathlib.Path(cli.folder.name).rglob("snapshots/empty.jsonl")
    path.write_text(re.sub(r'(?<="created_ms":)\d+', lambda created: str(int(created[0]) - 25 * HOUR_MS), path.read_text()))
    assert_needs(cli, "unchecked-rewind", app, "group", "snapshot", "restore", "empty", "--yes")
    for index in range(2):
        assert_needs(cli, "unchecked-rewind", app, "group", "reset", app.address, "snapshot:empty", "--lane", shard(index), "--yes")


def an_undo_fails_if_a_shard_without_a_lease_is_finished(cli: Cli, moto: Moto) -> None:
    app = Application(moto, "finished", shards=2).with_table()
    app.put(b"a")
    app.put(b"b", LAST_HASH_KEY)
    moto.call("dynamodb", "DeleteItem", TableName=app.name, Key={"leaseKey": {"S": shard(1)}})
    moved = cli.run("group", "reset", app.address, "latest", "--yes", "--format", "json").json()
    moto.call("kinesis", "SplitShard", StreamName=app.name, ShardToSplit=shard(1), NewStartingHashKey=str(LAST_HASH_KEY - 5))
    app.write(shard(1), "SHARD_END")
    ran = cli.run(*shlex.split(moved["undo"])[1:])
    assert ran.code == 1 and f"KCL has finished {shard(1)}" in ran.err, ran


def test_a_move_promises_no_record_that_it_cannot_bring(cli: Cli) -> None:
    with running_moto(cli) as moto:
        a_lease_at_a_policy_loses_no_record_unasked(cli, moto)
        an_undo_fails_if_the_records_of_a_shard_without_a_lease_have_expired(cli, moto)
        a_rewind_during_a_merge_names_the_finished_parent(cli, moto)
        a_lease_without_a_checkpoint_shows_the_wrong_stream(cli, moto)
        an_old_snapshot_of_an_empty_shard_needs_consent(cli, moto)
        an_undo_fails_if_a_shard_without_a_lease_is_finished(cli, moto)


def test_a_move_covers_every_shard_of_the_right_stream(cli: Cli) -> None:
    with running_moto(cli) as moto:
        a_rewind_covers_a_lease_at_latest(cli, moto)
        a_move_creates_a_missing_lease(cli, moto)
        the_wrong_stream_needs_consent(cli, moto)


def test_a_shard_without_a_lease_loses_no_record_unasked(cli: Cli) -> None:
    with running_moto(cli) as moto:
        a_first_lease_skips_older_records_only_with_consent(cli, moto)


def test_kcl_3_and_written_leases(cli: Cli) -> None:
    with running_moto(cli) as moto:
        conform(cli, Application(moto, "billing").with_table())
        two_shards_move_and_come_back(cli, moto)
        a_region_lists_its_applications_and_keys_name_streams(cli, moto)
        a_parent_that_is_not_finished_holds_its_children_back(cli, moto)
        a_worker_renews_its_lease_and_never_checkpoints(cli, moto)
        a_loss_stays_visible(cli, moto)
        logins_are_checked(cli, moto)


@pytest.mark.parametrize("version", [2, 3])
def test_kcl_with_a_table_of_its_own(cli: Cli, version: int) -> None:
    with running_moto(cli) as moto:
        app = Application(moto, "billing", version=version)
        conform(cli, app)
        cli.run("group", "reset", app.address, "--yes", "--", "-7").ok()
        assert app.consume(2) == [4, 5]
        cli.run("group", "reset", app.address, "latest", "--yes").ok()
        app.produce(1)
        assert app.consume(1) == [11]
        cli.run("group", "reset", app.address, "earliest", "--yes").ok()
        assert app.consume(1) == [1]
