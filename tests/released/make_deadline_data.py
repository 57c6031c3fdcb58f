"""Lets a released program write a snapshot of version 4, and operations of version 2.

    PYTHONPATH=interop python tests/released/make_deadline_data.py PROGRAM FOLDER

It needs the packages of interop/requirements.txt, and a JDK with Maven, because only on Kafka does a commit get a deadline.
"""

import shutil
import sys
import tempfile
from pathlib import Path

from make_data import pack
from make_team_data import USER

from harness.cli import Cli
from harness.live import QUICK_SERVER
from harness.older_kafka import older_kafka
from harness.patience import wait_until

WITH_ACLS = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "allow.everyone.if.no.acl.found": "true"}


def main(program: str, target: Path, work: Path) -> None:
    """`yearly` is kept for a hundred years at offset 4 of `ledger`. A reset of `partial` from 4 to 2 is refused in `locked`."""
    with older_kafka("3.9.1", work / "kafka", {**QUICK_SERVER, **WITH_ACLS}) as kafka:
        cli = Cli(program, kafka)
        operations = work / "operations-2"
        cli.environment.update(MILEPOST_SNAPSHOTS=str(operations), SUDO_USER=USER)
        for topic in ("ledger", "locked"):
            cli.run("topic", "create", topic, "--partitions", "1").ok()
            cli.run("produce", topic, stdin="entry\n" * 10).ok()

        cli.run("group", "create", "yearly", "4", "--topic", "ledger", "--yes").ok()
        cli.run("group", "retention", "yearly", "never", "--yes").ok()
        cli.run("group", "snapshot", "create", "yearly", "--name", "released").ok()
        shutil.move(operations / "released.jsonl", target / "snapshot-retention.jsonl")

        cli.run("group", "create", "partial", "4", "--topic", "ledger", "--topic", "locked", "--yes").ok()
        cli.run("acl", "create", "--allow", "ANONYMOUS", "--operation", "Describe", "--topic", "locked", "--yes").ok()
        wait_until(lambda: cli.run("consume", "locked", "--from", "0", "--until-end").code != 0)
        reset = cli.run("group", "reset", "partial", "2", "--all-topics", "--yes")
        assert reset.code != 0 and "verified" in reset.out, reset
        pack(operations, target)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder:
        main(sys.argv[1], Path(sys.argv[2]), Path(folder))
