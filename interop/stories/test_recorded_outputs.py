"""Commands and the page print and save what they did when `transcripts/` was recorded. JSON may gain fields.

After an intended change, run these stories with RECORD_TRANSCRIPTS=1, and read the diff of the transcripts.

Each scene has a reader of its name. Keep scenes short: four commits forward in a row look like a consumer for a minute, and changes of
different partitions within two seconds are one event, so both would make the output depend on the speed of the machine.
"""

import pathlib
import re
from collections.abc import Iterator

import pytest

from harness import answers, batches, wire
from harness.cli import Cli
from harness.groups import member_at, move_from_outside, stop_at
from harness.patience import sleep_at_least, wait_until
from harness.server import Server
from harness.systems import nats
from harness.transcript import FIRST_RECORD_MS, FOLDER, Transcript, diff, read
from harness.web import Web

pytestmark = pytest.mark.own_binary

# No record expires, and the history takes no sample during a story.
STEADY = {"settings": {"log.retention.ms": "-1", "milepost.history.sample.interval.ms": "600000"}}
steady_server = pytest.mark.parametrize("own_server", [STEADY], indirect=True, ids=["kafka"])

# `orders` has two partitions of 10 records, a minute apart. The group of a scene is at 4 and 6. `busy` has a member, and is at 2 and 3.
# Another tool has moved `skipper` from 4 to 8.
CHANGES = {
    "targets": """
        group reset targets earliest --all-topics --dry-run
        group reset targets latest -t orders --dry-run --format wide
        group reset targets 5 -t orders --dry-run --format json
        group reset targets +2 -t orders:1 --dry-run
        group reset targets -2 -t orders --dry-run --format csv
        group reset targets 500 -t orders:0 --dry-run
        group reset targets @2020-01-01T00:02:30Z -t orders:0 --dry-run
        group reset targets group:busy --all-topics --dry-run
        group reset targets position:skipper@now -t orders:0 --dry-run
        group reset --match ^(targets|skipper)$ 1 -t orders:0 --dry-run
        group reset $A/targets group:busy --all-topics --dry-run --format json
    """,
    "refused": """
        group reset refused 1 -t orders
        group reset refused 1 --yes
        group reset refused soon -t orders --yes
        group reset refused 1 -t absent --yes
        group reset refused 1 -t orders:7 --yes
        group reset refused snapshot:absent --all-topics --yes
        group reset absent 1 --all-topics --yes
        group reset busy 1 -t orders --yes
        group reset busy 1 -t orders:0 --yes --format json
        group reset busy 1 -t orders:0 --dry-run
        group reset $A/refused 1 --yes
        group reset $A/refused 1 --lane orders:0 --yes
        group create refused 1 -t orders --yes
        group copy refused busy --yes
        group copy absent refused --yes
        group delete refused
        group delete busy --yes
        group delete absent --yes
        group delete-offsets busy -t orders --yes
        group undo refused --yes
        group undo refused --event 00000000 --yes
        group undelete refused --yes
        group export refused --as csv
    """,
    "named": """
        group reset named 5 -t orders --yes
        group reset named 5 -t orders --yes
        group reset named 5 -t orders:0 --yes --format json
        group reset named 1 -t orders:0 --yes --format json
        group snapshot restore $LAST --yes
        group snapshot restore $LAST --yes --accept skips-records
    """,
    "unsaved": """
        group reset unsaved 1 -t orders --yes --no-snapshot --keep-metadata --format csv
        group export unsaved
    """,
    "addressed": """
        group reset $A/addressed 5 -t orders --yes
        group snapshot restore $LAST --yes
    """,
    "copied": """
        group create made earliest -t orders --dry-run
        group create made 3 -t orders --yes
        group create $A/made-too latest -t orders:0 --yes --format json
        group copy copied copy --dry-run --format json
        group copy copied copy --yes
        group copy $A/copied $A/copy --yes
    """,
    "deleted": """
        group delete deleted --dry-run
        group delete deleted --yes
        group undelete deleted --dry-run --format json
        group undelete deleted --yes
        group delete $A/deleted --yes --format json
    """,
    "trimmed": """
        group delete-offsets trimmed -t orders --dry-run --format json
        group delete-offsets trimmed -t orders:1 --yes
        group undo $A/trimmed --yes --format json
    """,
    "undone": """
        group reset undone 9 -t orders:0 --yes
        group undo undone
        group undo undone --dry-run --format json
        group undo undone --yes
        group history undone
    """,
    "filed": """
        group export filed > $DIR/offsets
        group export $A/filed --as csv > $DIR/offsets.csv
        group export filed --as rpk
        group import $DIR/offsets --yes
        group import $DIR/offsets --map-group filed=imported --yes
        group reset filed 0 -t orders:0 --yes --no-snapshot
        group reset filed file:$DIR/offsets --dry-run
        group import $DIR/offsets.csv --group filed --yes --format json
        group import $DIR/absent --yes
    """,
    "saved": """
        group snapshot create saved --name by-name --label incident
        group snapshot create $A/saved --name by-address
        group snapshot create saved --name by-name
        group snapshot show by-name
        group snapshot show by-name --format json
        group snapshot show by-address
        group snapshot diff by-name
        group reset saved 1 -t orders:0 --yes --no-snapshot
        group snapshot diff by-name
        group snapshot diff by-name --format json
        group snapshot diff by-address
        group snapshot diff by-address --format json
        group reset saved snapshot:by-name --all-topics --dry-run
        group reset $A/saved snapshot:by-address --all-topics --dry-run
        group snapshot restore by-address --dry-run --format json
        group snapshot restore by-name saved --yes --format json
        group snapshot restore by-name absent --yes
    """,
}

VIEWS = """
    group list
    group list $A
    group describe idle
    group describe busy --format json
    group describe idle --format csv
    group describe $A --match ^idle$
    group describe $A --match ^idle$ --format json
    group describe absent
    group members busy
    group members $A/busy --format json
    group peek idle -t orders:0
    group peek $A/idle -t orders:1 --before 0 --after 1 --format json
    group history skipper
    group history $A/skipper --format json
    group forecast idle
    group forecast $A/idle earliest --format json
    group watch idle --format json --count 1
    group watch $A --match ^idle$ --format json --count 1
    doctor idle
    doctor skipper
    doctor skipper -v
    doctor --match ^(idle|skipper)$
    doctor --match ^absent$
    doctor skipper --format json
    doctor $A --match ^skipper$ --format json
    doctor absent
"""

PAGE = """
    /api/describe?name=idle
    /api/members?name=busy
    /api/history?name=skipper
    /api/forecast?name=idle
    /api/peek?name=idle&lane=orders:0
    /api/doctor?name=skipper
    /api/describe?name=absent
    /api/describe
    /api/plan?name=idle&to=5
    /api/plan?name=idle&to=500&lane=orders:1
    /api/plan?name=idle&to=4&lane=orders:0
    /api/plan?name=skipper&event=$EVENT
    /api/plan?name=busy&to=earliest&lane=orders:0
    /api/plan?name=idle&to=soon
    /api/plan?name=idle&to=file:offsets
    /api/plan?name=absent&to=1
    /api/plan?name=idle
"""

# The stream `$S` has 10 messages, and the consumer of a scene has acknowledged 4. `$K` keeps only what `kept` has not acknowledged.
NATS = {
    "idle": """
        group list $S
        group describe $S/idle
        group describe $S/idle --format json
        group describe idle --bootstrap $S --format csv
        group describe $S/absent
        group members $S/idle
        group history $S/idle
        group watch $S/idle --format json --count 1
        group export $S/idle
        doctor $S/idle
        doctor $S/idle --format json
        group reset $S/idle earliest --dry-run
        group reset $S/idle latest --dry-run --format json
        group reset $S/idle +2 --dry-run --format csv
        group reset $S/idle @2020-01-01T00:00Z --dry-run
        group reset $S/idle 5 --yes
        group reset $S/idle 2
        group reset $S/idle 500 --yes
        group reset $S/idle soon --yes
        group reset $S/idle 2 --yes --no-snapshot
        group reset $S/absent 2 --yes
        group undo $S/idle --yes
    """,
    "moved": """
        group reset $S/moved 8 --yes
        group undo $S/moved --dry-run
        group undo $S/moved --yes
        group reset $S/moved 2 --yes --format json
        group snapshot restore $LAST --yes
    """,
    "saved": """
        group snapshot create $S/saved --name before
        group snapshot show before
        group reset $S/saved 2 --yes --no-snapshot --irreversible
        group reset $S/saved snapshot:before --dry-run
        group snapshot restore before $S/saved --yes --format json
        group delete $S/saved --yes
    """,
}

NATS_KEEPER = """
    group reset $K/kept latest --yes
    group reset $K/kept latest --yes --accept keeper
    group snapshot restore $LAST --yes
"""

NATS_PAGE = """
    /api/describe?name=ORDERS/idle
    /api/doctor?name=ORDERS/idle
    /api/plan?name=ORDERS/idle&to=8
    /api/plan?name=ORDERS/idle&to=500
"""


@pytest.fixture
def transcript(pytestconfig: pytest.Config, own_server: Server) -> Iterator[Transcript]:
    with own_server.connect() as connection:
        wire.create_topic(connection, "orders", 2)
        for partition in range(2):
            for offset in range(10):
                batch = batches.batch([f"record {offset}".encode()], timestamp=FIRST_RECORD_MS + offset * 60_000)
                assert wire.produce(connection, "orders", partition, batch)[0] == wire.NO_ERROR
    stop_at(own_server, "skipper", "orders", [4, 6])
    move_from_outside(own_server, "skipper", "orders", 8)
    cli = Cli(pytestconfig.getoption("--cli"), own_server)
    with member_at(own_server, "busy", "orders", [2, 3]):
        yield Transcript(cli, A=f"kafka://{own_server.bootstrap}")
        cli.end()


@steady_server
def test_changes_are_as_recorded(transcript: Transcript, own_server: Server) -> None:
    for scene, commands in CHANGES.items():
        stop_at(own_server, scene, "orders", [4, 6], "note")
        transcript.play(scene, commands)
    transcript.compare("changes")


@steady_server
def test_views_are_as_recorded(transcript: Transcript, own_server: Server) -> None:
    stop_at(own_server, "idle", "orders", [4, 6], "note")
    events = transcript.cli.run("group", "history", "skipper", "--format", "json").json()["events"]
    [transcript.names["EVENT"]] = [event["id"] for event in events if event["kind"] == "reset"]
    sleep_at_least(70, "`doctor` describes a group differently during the first minute after its last commit")
    transcript.play("views", VIEWS)
    web = Web(transcript.cli)
    transcript.play("page", PAGE, web)
    wait_until(lambda: "skipped-records" in web.get("/api/list")[1], "the list did not get its findings")
    transcript.play("page", "/api/list?q=skipper", web)
    transcript.compare("views")


def test_nats_is_as_recorded(cli: Cli, tmp_path: pathlib.Path) -> None:
    with nats.Server(nats.current(), tmp_path) as server, nats.Client(server) as js:
        js.stream("ORDERS")
        js.stream("KEPT", retention="interest")
        busy, kept = nats.Consumer(js, "ORDERS", "busy"), nats.Consumer(js, "KEPT", "kept")
        busy.produce(10)
        kept.produce(10)
        wait_until(lambda: busy.info()["num_pending"] == kept.info()["num_pending"] == 10)
        transcript = Transcript(cli, S=busy.parent, K=kept.parent)
        for scene, commands in NATS.items():
            consumer = nats.Consumer(js, "ORDERS", scene)
            assert consumer.consume(4) == [1, 2, 3, 4]
            wait_until(lambda consumer=consumer: consumer.info()["ack_floor"]["stream_seq"] == 4)
            transcript.play(scene, commands)
        transcript.play("kept", NATS_KEEPER)
        with busy.reading():
            transcript.play("busy", "group reset $S/busy 3 --yes")
        transcript.play("page", NATS_PAGE, Web(cli, busy.parent))
    transcript.compare("nats")


def test_only_new_fields_are_no_difference() -> None:
    recorded = ['json {"rows": [{"offset": 1}]}']
    assert not diff(recorded, ['json {"new": 1, "rows": [{"offset": 1, "new": 2}]}'])
    for rows in ("[]", "[{}]", '[{"offset": "1"}]', '[{"offset": 1}, {"offset": 1}]', "null"):
        assert diff(recorded, [f'json {{"rows": {rows}}}'])
    assert diff(recorded, [*recorded, "err a new note"])


def stream(lines: list[str], prefix: str) -> str:
    return "".join(line.removeprefix(prefix) + "\n" for line in lines if line.startswith(prefix))


def test_each_recorded_answer_of_doctor_has_at_most_sixty_words() -> None:
    outputs = []
    for path in FOLDER.glob("*.txt"):
        for title, lines in read(path.read_text()).items():
            if re.search(r": doctor\b", title) and not re.search(r" (-v|--format)\b", title):
                outputs.append((stream(lines, "out "), stream(lines, "err ")))
    assert any(answers.problems(output) for output, _ in outputs)
    for output, errors in outputs:
        answers.check_is_short(output, errors)
