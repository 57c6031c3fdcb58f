"""A Kafka broker that has just started lists none of its groups, and gives no error."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from harness import wire
from harness.cli import Cli
from harness.groups import move_from_outside
from harness.patience import wait_until
from harness.service import Service

INCOMPLETE = 4

pytestmark = pytest.mark.own_binary


def test_no_doctor_is_clean_while_kafka_loads_its_groups(pytestconfig, kafka_server):
    kafka = kafka_server()
    cli = Cli(pytestconfig.getoption("cli"), kafka)
    service = Service(kafka, cli, "billing", "classic")
    service.ask(wire.wait_for_leaders, 2)
    service.stop_with_backlog()
    move_from_outside(kafka, "billing", "billing", 12)
    assert service.findings("skipped-records")

    def finds_skip():
        ran = cli.run("doctor", "--fail-on=warning")
        assert "skipped-records" in ran.out or ran.code == INCOMPLETE, ran
        return "skipped-records" in ran.out

    kafka.kill()
    with ThreadPoolExecutor() as pool:
        started = pool.submit(kafka.start)
        wait_until(finds_skip, "the skip was not found after the restart")
        started.result()
