"""`doctor` still knows the tables that a release saw a subscription miss. With `RECORD_RELEASE`, the story first writes that file."""

import json
import os
import pathlib
import re
import shutil
import time

import pytest

from harness.database import programs
from stories.system_fixes.postgres import PUBLISH_ONE, REPUBLISH, UNPUBLISH, Replication

pytestmark = [pytest.mark.own_binary, pytest.mark.skipif(programs() is None, reason="no PostgreSQL on this machine")]

RELEASED = pathlib.Path(__file__).parents[2] / "tests" / "released"


def test_a_table_that_0_1_5_saw_missed_is_reported_until_it_is_copied(request, cli, tmp_path):
    cli.environment["MILEPOST_SNAPSHOTS"] = str(tmp_path)
    file = tmp_path / "page" / "readers.gaps"
    pair = Replication(request, publish=PUBLISH_ONE)
    pair.at_source(UNPUBLISH)
    pair.insert(3)
    if release := os.environ.get("RECORD_RELEASE"):
        assert "table-unsubscribed" in pair.doctor.warnings()
        shutil.move(file, RELEASED / release / "missed-tables.json")
    pair.at_source(REPUBLISH)
    assert pair.doctor.warnings() == {}

    # The file names the subscriber's port, and counts for a week. The subscriber gets the position of the recorded copy.
    saved = (RELEASED / "0.1.5" / "missed-tables.json").read_text()
    [gap] = json.loads(saved)["content"].values()
    saved = re.sub(r":\d+/", f":{pair.subscriber.port}/", saved)
    file.parent.mkdir(exist_ok=True)
    file.write_text(saved.replace(str(gap["seen_ms"]), str(int(time.time() * 1000))))
    pair.at_copy(f"update pg_subscription_rel set srsublsn = '{gap['copied_at']}'")

    found = pair.doctor.warnings()["table-unsubscribed"]
    assert "may lack rows of public.records" in found["says"]
    pair.copy_again(found["fix"])
    pair.judge()
