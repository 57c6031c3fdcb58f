"""Live moves, skips and pauses on Kafka before 4, which has only classic groups."""

import pytest

from harness.live import QUICK_SERVER
from harness.older_kafka import VERSIONS, older_kafka
from stories import test_live as live
from stories.test_live import (  # noqa: F401
    group,
    test_a_hangup_frees_the_group_and_the_operation_was_logged_before,
    test_a_static_member_that_is_gone_is_removed,
    test_members_that_may_not_survive_a_guest_stay,
    test_one_skip_ends_a_crash_loop,
)


@pytest.fixture(scope="module", params=VERSIONS)
def quick(request, tmp_path_factory):
    """Replaces the server of `group`. With Kafka's default delay, the answer to the guest's first join can list the consumers."""
    settings = {**QUICK_SERVER, "group.initial.rebalance.delay.ms": "3000"}
    with older_kafka(request.param, tmp_path_factory.mktemp("kafka"), settings) as broker:
        yield broker


@pytest.mark.parametrize("group", [3], indirect=True)
@pytest.mark.parametrize("mode", ["eager", "cooperative", "static"])
def test_a_live_move_and_its_undo(group, mode):  # noqa: F811
    live.test_a_live_move_is_a_reset_that_can_be_undone(group, mode)


@pytest.mark.parametrize("mode", ["eager", "static"])
@pytest.mark.parametrize("is_killed", [False, True])
def test_a_pause(group, mode, is_killed):  # noqa: F811
    live.test_a_pause_shows_and_loses_nothing_where_no_offset_is_committed(group, mode, is_killed)


@pytest.mark.parametrize("group", [2], indirect=True)
def test_static_members_of_java_follow_a_move_and_a_pause(group, clients):  # noqa: F811
    live.test_each_client_follows_a_move_and_a_pause(group, clients, "java", "static")
