"""The fixes for a group that changes from ZooKeeper's offsets to Kafka's."""

import contextlib
from functools import partial

from harness.systems.zookeeper import OldKafka, ZooKeeperRig
from stories.system_fixes.doctor import Doctor, Request, Rows, enter


def migrate(request: Request, rules: list[str]) -> None:
    """Before each fix, the old consumer reads two more records. A newer consumer then reads the rest."""
    old = enter(request, contextlib.closing(OldKafka(request.getfixturevalue("tmp_path"))))
    rig = ZooKeeperRig(old, "billing")
    doctor = Doctor(request, rig.address)
    rig.produce(6)
    got = []
    fixes = []
    for rule in rules:
        got += rig.consume(2)
        fixes.append(doctor.fix(rule))
        doctor.run(fixes[-1]).ok()
        assert doctor.findings() == []
    rig.produce(1)
    got += old.ask("read", rig.name, rig.name, rig.produced - len(got))
    assert got == [1, 2, 3, 4, 5, 6, 7]
    for late in fixes:
        assert "--if-at does not hold" in doctor.run(late).err


ROWS: Rows = {
    "zookeeper/not-migrated": partial(migrate, rules=["not-migrated"]),
    "zookeeper/two-stores-differ": partial(migrate, rules=["not-migrated", "two-stores-differ"]),
}
