"""A live move, a skip and a pause on a real Kafka, judged by the records that its consumers get."""

import pytest

from harness.live import QUICK_SERVER
from stories.test_live import (  # noqa: F401
    group,
    test_a_live_move_is_a_reset_that_can_be_undone,
    test_a_pause_shows_and_loses_nothing_where_no_offset_is_committed,
    test_one_skip_ends_a_crash_loop,
)


@pytest.fixture
def quick(shared_kafka):
    """Replaces the server of `group`."""
    return shared_kafka(QUICK_SERVER)
