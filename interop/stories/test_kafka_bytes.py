"""The scripts of tests/kafka_bytes leave the same records in `__consumer_offsets` as on a Kafka broker, byte for byte.

Against our server, the story compares them with the files and, if Java is installed, with a Kafka broker that gets the same
requests. Against Kafka, it shows that the files are still true; UPDATE_CAPTURED=4.4.0 (the version of Kafka) in the environment
rewrites them.
"""

import os

import pytest

from harness import wire
from harness.normalise import normalised
from harness.script import FOLDER, Script, Teller

SCRIPTS = sorted(FOLDER.glob("*.txt"))
# Whatever a script says besides.
SETTINGS = {"offsets.topic.num.partitions": "3"}


@pytest.fixture(params=SCRIPTS, ids=lambda path: path.stem)
def script(request):
    return Script(request.param)


def told(server, script):
    server.start()
    with server.connect() as connection:
        _, apis = wire.api_versions(connection)
    try:
        for api in script.needs:
            assert api in apis, f"the server does not offer API {api}"
        return Teller(server).tell(script)
    finally:
        server.end()


def test_the_records_are_those_of_kafka(new_server, against_kafka, script):
    found = told(new_server(settings={**SETTINGS, **script.settings}), script)
    version = os.environ.get("UPDATE_CAPTURED")
    if against_kafka and version:
        script.rewrite(version, found)
    else:
        compare(normalised(found), normalised(script.expected()))


def compare(found, expected):
    assert list(found) == list(expected), "groups"
    for group, records in expected.items():
        for number, (ours, kafkas) in enumerate(zip(found[group], records)):
            shown = lambda record: (record[0].hex(), None if record[1] is None else record[1].hex())
            assert shown(ours) == shown(kafkas), f"record {number} of {group}"
        assert len(found[group]) == len(records), f"the number of records of {group}"


@pytest.mark.own_binary
def test_a_broker_that_runs_beside_writes_the_same(new_server, kafka_server, script):
    settings = {**SETTINGS, **script.settings}
    ours = told(new_server(settings=settings), script)
    kafka = kafka_server(settings=settings)
    compare(normalised(ours), normalised(Teller(kafka).tell(script)))
