"""A snapshot with a retention that a release wrote is restored on Kafka. `tests/released/make_deadline_data.py` has its content."""

import datetime
import json
import pathlib

from harness.cli import Cli
from harness.live import QUICK_SERVER
from harness.patience import PATIENCE_SECONDS

RELEASED = pathlib.Path(__file__).parents[2] / "tests" / "released"


def test_a_snapshot_of_0_1_5_brings_an_offset_back_with_its_deadline(kafka_server, pytestconfig, tmp_path):
    cli = Cli(pytestconfig.getoption("--cli"), kafka_server(QUICK_SERVER))
    cli.environment["MILEPOST_SNAPSHOTS"] = str(tmp_path)
    saved = (RELEASED / "0.1.5" / "snapshot-retention.jsonl").read_text()
    header, row = map(json.loads, saved.splitlines())
    assert header["version"] == 4

    # The topic of this story has another id than the one in the snapshot.
    cli.run("topic", "create", "ledger", "--partitions", "1").ok()
    cli.run("produce", "ledger", stdin="".join(f"{number}\n" for number in range(10))).ok()
    cli.run("group", "create", "other", "0", "--topic", "ledger", "--yes").ok()
    today_id = json.loads(cli.run("group", "export", "other").lines()[1])["topic_id"]
    (tmp_path / "released.jsonl").write_text(saved.replace(row["topic_id"], today_id))
    cli.run("group", "snapshot", "restore", "released", "--yes").ok()

    # A commit carries a duration, so the deadline moves by the time that the request takes.
    [expires] = cli.run("group", "describe", "yearly", "--commit-times", "--columns", "expires-at", "--no-headers").lines()
    assert abs(datetime.datetime.fromisoformat(expires).timestamp() - row["expire_time_ms"] / 1000) < PATIENCE_SECONDS
    assert cli.run("consume", "ledger", "--group", "yearly", "--until-end").lines() == [str(number) for number in range(4, 10)]
