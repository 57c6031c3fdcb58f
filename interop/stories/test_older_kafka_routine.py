"""The guides for routine work on Kafka before 4."""

import datetime

import pytest

from harness.live import QUICK_SERVER
from harness.older_kafka import VERSIONS, older_kafka
from stories.test_guides_routine import (  # noqa: F401
    UNREAD,
    cli,
    gets,
    reader,
    test_add_partitions,
    test_alerts,
    test_backup,
    test_clean_up,
    test_copy,
    written_ms,
)


@pytest.fixture(params=VERSIONS)
def own_server(request, tmp_path):
    """Replaces the server of `reader`."""
    with older_kafka(request.param, tmp_path / "kafka", QUICK_SERVER) as broker:
        yield broker


def test_keep_offsets(reader):  # noqa: F811
    """The page shows the output of a milepost server, so this story only runs its commands."""
    assert "verified" in reader.shell("milepost group retention billing 90d --yes")

    times = reader.shell("milepost group describe billing --commit-times --columns expires-at --no-headers").split()
    left = [datetime.datetime.fromisoformat(time) - datetime.datetime.now(datetime.UTC) for time in times]
    assert [round(duration / datetime.timedelta(days=1)) for duration in left] == [90, 90]
    assert gets(reader.server, "billing") == UNREAD
