"""The snapshot of a share group that a release wrote is restored on Kafka. `tests/released/make_share_group_data.py` has its content."""

import json
import pathlib

from stories.test_share_moves import kafka, new_queue  # noqa: F401

RELEASED = pathlib.Path(__file__).parents[2] / "tests" / "released"


def test_a_snapshot_of_0_1_3_brings_a_share_group_back(new_queue, tmp_path):  # noqa: F811
    queue = new_queue("workers")
    queue.read(queue.write(10), queue.write(5, partition=1))

    # The topic of this story has another id than the one in the snapshot.
    queue.cli.run("group", "snapshot", "create", "workers", "--name", "today").ok()
    today = (tmp_path / "today.jsonl").read_text()
    saved = (RELEASED / "0.1.3" / "snapshot-share.jsonl").read_text()
    saved_id, today_id = (json.loads(text.splitlines()[1])["topic_id"] for text in (saved, today))
    (tmp_path / "released.jsonl").write_text(saved.replace(saved_id, today_id))

    queue.run("delete").ok()
    queue.cli.run("group", "snapshot", "restore", "released", "--yes").ok()
    assert queue.state()["type"] == "share"
    queue.judge(replays=frozenset({*range(4, 10), *range(12, 15)}))
