"""The sweep's output tells releases of clients with a public bug from their fixes, and names no mistake that the program does not make.

The old releases of confluent-kafka need `python3.10`.
"""

import dataclasses
import re
import subprocess
import sys

import pytest

from harness import recipes

pytestmark = [pytest.mark.own_binary, pytest.mark.timeout(3600)]

STARTS = 200
START = """
import os, sys, time
from kafka import KafkaConsumer, KafkaProducer
address = {"bootstrap_servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]}
KafkaProducer(**address).send("orders", b"an order").get()
hung = 0
for number in range(int(sys.argv[1])):
    consumer = KafkaConsumer("orders", group_id=f"billing-{number}", client_id="billing", auto_offset_reset="earliest", **address)
    deadline = time.monotonic() + 20
    while not consumer.poll(100):
        if time.monotonic() > deadline:
            hung += 1
            break
    consumer.close()
print(hung, "starts got no record")
"""


@dataclasses.dataclass
class Bug:
    title: str
    faulty: str
    fixed: str
    #: A pattern that only the output for the faulty release has.
    evidence: str
    changes: tuple[tuple[str, str], ...] = ()
    mistakes: tuple[str, ...] = ()
    exit_code: int = 5


OLD_FASTSTREAM = (
    ("0.7.9'", "RELEASE' pydantic==2.8.2 anyio==4.4.0"),
    ("AckPolicy, ", ""),
    ("ack_policy=AckPolicy.NACK_ON_ERROR", "auto_commit=False, retry=True"),
)
BUGS = {
    "nack": Bug("FastStream", "0.5.17", "0.5.18", r"last reports: .*failed", OLD_FASTSTREAM, mistakes=("12",)),
    "seek": Bug("confluent-kafka", "1.9.2", "2.0.2", r"client: confluent-kafka-python 1\.9\.2", (("USE", "seek"),)),
    "eof": Bug("confluent-kafka", "2.13.0", "2.13.2", r"client: confluent-kafka-python 2\.13\.0", (("USE", "eof"),)),
    "resume": Bug("confluent-kafka", "2.3.0", "2.4.0", r"after processing these records again", (("USE", "resume"),)),
    "stop": Bug("KafkaJS 1", "1.13.0", "1.14.0", r"shutdown repeated \d+ records after an orderly stop", exit_code=0),
    "leader": Bug("kafka-python", "3.0.5", "3.0.6", r"new-leader failed:\n.*\n +client: kafka-python 3\.0\.5", (("2.2.9", "RELEASE"),)),
}
FLAGS = "--each-fault --jobs 4 --also second-member,gaps,new-leader,truncated-log"


@pytest.mark.parametrize("is_fixed", [False, True], ids=["faulty", "fixed"])
@pytest.mark.parametrize("name", BUGS)
def test_the_output_tells_a_release_from_its_fix(name, is_fixed, pytestconfig, tmp_path):
    bug = BUGS[name]
    release = ("RELEASE", bug.fixed if is_fixed else bug.faulty)
    ran = recipes.install(pytestconfig, tmp_path, bug.title, *bug.changes, release, ("--each-fault", FLAGS)).sweep()

    found = tuple(re.findall(r"^(\d+) .*  FOUND", ran.stdout, re.MULTILINE))
    has_evidence = re.search(bug.evidence, ran.stdout) is not None
    assert (ran.returncode, found, has_evidence) == ((0, (), False) if is_fixed else (bug.exit_code, bug.mistakes, True))


def test_each_start_of_kafka_python_gets_its_record(pytestconfig):
    command = [pytestconfig.getoption("--cli"), "test", "--", sys.executable, "-c", START, str(STARTS)]
    assert subprocess.check_output(command, text=True) == "0 starts got no record\n"
