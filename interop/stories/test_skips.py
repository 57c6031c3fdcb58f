"""Real consumers skip records or read them all. `doctor` says which, by our server's history and by recorders that follow and poll."""

import contextlib
import json
import pathlib
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from harness import batches, wire, wire_admin
from harness.cli import Cli
from harness.patience import wait_until
from harness.record_check import RecordCheck, UpTo, holds, said
from harness.server import NO_STARTS

READ, WAITING, LATER = 10, 20, 3
SETTINGS = {"group.initial.rebalance.delay.ms": "0", "offsets.topic.num.partitions": "1"}


class Scene:
    """A group on a topic of its name. Without an offset, its consumer starts at the end."""

    def __init__(self, server: Any, cli: Cli, name: str, views: tuple[tuple[str, ...], ...] = ((),)) -> None:
        self.server, self.cli, self.name, self.views = server, cli, name, views
        self.check = RecordCheck()
        self.ask(wire.create_topic)

    def ask(self, request: Callable[..., Any], *arguments: Any) -> Any:
        with self.server.connect() as connection:
            return request(connection, self.name, *arguments)

    def write(self, count: int, partition: int = 0) -> None:
        numbers = range(len(self.check.written), len(self.check.written) + count)
        assert self.ask(wire.produce, partition, batches.batch([str(one).encode() for one in numbers]))[0] == wire.NO_ERROR
        self.check.wrote(numbers)

    def run(self, *, assigns: bool = False, policy: str = "latest", at: int | None = None, partitions: int = 1) -> None:
        """A consumer reads to the end, then some new records, commits and stops."""
        settings = {"bootstrap.servers": self.server.bootstrap, "group.id": self.name, "client.id": self.name, "fetch.wait.max.ms": 50}
        settings |= {"auto.offset.reset": policy, "enable.auto.commit": False, "enable.partition.eof": True}
        places = [TopicPartition(self.name, index, *([] if at is None else [at])) for index in range(partitions)]
        with contextlib.closing(Consumer(settings)) as consumer:
            if assigns:
                consumer.assign(places)
            else:
                consumer.subscribe([self.name], on_assign=lambda one, _: one.assign(places))
            ended: set[int] = set()
            done: dict[int, TopicPartition] = {}

            def poll() -> None:
                for message in consumer.consume(100, 0.05):
                    if message.error():
                        ended.add(message.partition())
                    else:
                        self.check.processed([int(message.value())])
                        index, offset = message.partition(), message.offset() + 1
                        done[index] = TopicPartition(self.name, index, offset, leader_epoch=message.leader_epoch())

            wait_until(lambda: poll() or len(ended) == partitions)
            self.write(LATER, partitions - 1)
            wait_until(lambda: poll() or self.check.deliveries[self.check.written[-1]])
            consumer.commit(offsets=list(done.values()), asynchronous=False)

    def fall_behind(self, *, assigns: bool = False) -> None:
        if assigns:
            # From the fifth commit on, a recorder knows that a consumer writes the leader epochs.
            for _ in range(5):
                self.ask(wire.find_coordinator)
                self.ask(wire.commit, {(self.name, 0): (0, "")}, "", -1, None, 0)
        self.write(READ - LATER)
        self.run(assigns=assigns, policy="earliest")
        self.wait_for_a_poll("later")
        self.write(WAITING)

    def wait_for_a_poll(self, name: str) -> None:
        """A poll that finds a new group has also seen all that happened before."""
        if self.views != ((),):
            later = Scene(self.server, self.cli, f"{self.name}.{name}", self.views)
            later.reset(0)
            later.recorded("start")

    def reset(self, offset: int) -> None:
        self.ask(wire.find_coordinator)
        assert self.ask(wire.commit, {(self.name, 0): (offset, "")}) == {(self.name, 0): wire.NO_ERROR}

    def recorded(self, *kinds: str) -> None:
        """Waits until each recorder has stored such an event."""
        for view in self.views:
            if view:
                lines = pathlib.Path(view[1] + ".events")
                wait_until(lambda lines=lines: any(f" {self.name} {kind}" in lines.read_text() for kind in kinds), f"no {kinds}")

    def doctor(self, *flags: str) -> Any:
        return json.loads(self.cli.run("doctor", self.name, "--format", "json", *flags).out)

    def skips(self, *flags: str) -> list[Any]:
        return [one for one in self.doctor(*flags)["findings"] if one["rule"] == "skipped-records"]

    def verdict(self, *flags: str) -> str:
        """The severity, if the numbers are true."""
        document = self.doctor(*flags)
        found = [one for one in document["findings"] if one["rule"] == "skipped-records"]
        if not found:
            return "unverified" if f"whether {self.name} has read" in json.dumps(document["unseen"]) else "-"
        claims = [said("skipped", one["says"]) for one in found]
        total = sum(one.count if isinstance(one, UpTo) else one for one in claims)
        claim = UpTo(total) if any(isinstance(one, UpTo) for one in claims) else total
        return str(found[0]["severity"]) if holds(claim, self.check.skipped()) else f"untrue: {found}"


def moved_to(*offsets: int, assigns: bool = False) -> Callable[[Scene], None]:
    def play(scene: Scene) -> None:
        scene.fall_behind(assigns=assigns)
        for offset in offsets:
            scene.reset(offset)
        scene.recorded("reset", "rewind")
        scene.wait_for_a_poll("moved")
        scene.run(assigns=assigns)

    return play


def deleted(policy: str) -> Callable[[Scene], None]:
    def play(scene: Scene) -> None:
        scene.fall_behind()
        scene.ask(wire_admin.delete_group)
        scene.recorded("deletion", "removal")
        scene.run(policy=policy)

    return play


def seek(scene: Scene) -> None:
    scene.fall_behind()
    scene.run(at=READ + WAITING)


def job_at_the_end(scene: Scene) -> None:
    scene.fall_behind(assigns=True)
    scene.run(assigns=True, at=READ + WAITING)


def overtaken(scene: Scene) -> None:
    scene.fall_behind()
    scene.ask(wire_admin.delete_records, 0, READ + 5)
    scene.recorded("overtaken")
    scene.run()


def new_partition(policy: str) -> Callable[[Scene], None]:
    def play(scene: Scene) -> None:
        scene.fall_behind()
        scene.ask(wire_admin.create_partitions, 2)
        scene.ask(wire.wait_for_leaders, 2)
        scene.write(WAITING, 1)
        scene.run(policy=policy, partitions=2)

    return play


def job_after_members(scene: Scene) -> None:
    scene.fall_behind()
    for _ in range(3):
        scene.run(assigns=True)


def mirror(scene: Scene) -> None:
    for step in range(1, 8):
        scene.write(2)
        scene.check.processed(scene.check.written[-2:])
        scene.reset(2 * step)
    scene.recorded("start")
    scene.run()


# What our server and a recorder that follows say. A recorder that polls may take any short run of a consumer for a reset.
CASES: dict[str, tuple[Callable[[Scene], None], str, str]] = {
    "reset": (moved_to(30), "critical", "critical"),
    "reset-of-a-job": (moved_to(30, assigns=True), "critical", "warning"),
    "seven-resets": (moved_to(*range(12, 26, 2)), "critical", "critical"),
    "beyond-the-end": (moved_to(5000), "warning", "warning"),
    "negative": (moved_to(-1), "critical", "warning"),
    "deletion": (deleted("latest"), "critical", "warning"),
    "overtaken": (overtaken, "critical", "critical"),
    "new-partition": (new_partition("latest"), "critical", "unverified"),
    "seek": (seek, "critical", "-"),
    "job-at-the-end": (job_at_the_end, "critical", "-"),
    "healthy-deletion": (deleted("earliest"), "-", "warning"),
    "healthy-new-partition": (new_partition("earliest"), "-", "unverified"),
    "healthy-job": (job_after_members, "-", "warning"),
    "healthy-mirror": (mirror, "-", "-"),
}


@contextlib.contextmanager
def recorder(cli: Cli, folder: pathlib.Path, *flags: str) -> Iterator[tuple[str, ...]]:
    """The flags with which `doctor` reads only this recorder's history."""
    running = cli.start("record", "--recorded", str(folder), *flags)
    with open(f"{folder}.events", "w", buffering=1) as events, ThreadPoolExecutor() as pool:
        pool.submit(lambda: [print(line, file=events) for line in iter(running.line, "")])
        try:
            yield "--recorded", str(folder), "--history", "0"
        finally:
            running.process.terminate()


@pytest.fixture
def own(new_server: Any, pytestconfig: pytest.Config, against_kafka: bool) -> Iterator[tuple[Any, Cli]]:
    if against_kafka:
        pytest.skip("only our server keeps a history")
    server = new_server(settings=SETTINGS | NO_STARTS).start()
    cli = Cli(pytestconfig.getoption("--cli"), server)
    yield server, cli
    cli.end()
    server.end()


def play_all(server: Any, cli: Cli, views: tuple[tuple[str, ...], ...]) -> list[Scene]:
    scenes = [Scene(server, cli, name, views) for name in CASES]
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda scene: CASES[scene.name][0](scene), scenes))
    assert all(bool(scene.check.skipped()) != scene.name.startswith("healthy") for scene in scenes)
    return scenes


def test_our_server_notices_skips_and_its_fixes_bring_the_records_back(own: tuple[Any, Cli]) -> None:
    scenes = play_all(*own, ((),))
    assert {one.name: one.verdict() for one in scenes} == {name: case[1] for name, case in CASES.items()}

    def repair(scene: Scene) -> None:
        for found in scene.skips()[-1:]:
            scene.cli.run_after_outside_commits(*found["fix"].split()[1:], "--yes").ok()
        gone = 5 if scene.name == "overtaken" else 0
        scene.check.judge(lambda: scene.run(partitions=1 + ("partition" in scene.name)), skips=gone, replays=UpTo(READ))
        assert gone or scene.skips() == []

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(repair, scenes))


def test_recorders_on_kafka_claim_only_what_they_see(kafka_server: Any, pytestconfig: pytest.Config, tmp_path: pathlib.Path) -> None:
    server = kafka_server(settings=dict(SETTINGS))
    cli = Cli(pytestconfig.getoption("--cli"), server)
    try:
        with recorder(cli, tmp_path / "a") as following, recorder(cli, tmp_path / "b", "--poll", "--poll-interval", "0.2") as polling:
            scenes = play_all(server, cli, (following, polling))
            Scene(server, cli, "last", (following, polling)).fall_behind()
            assert {one.name: one.verdict(*following) for one in scenes} == {name: case[2] for name, case in CASES.items()}
            for scene in scenes:
                verdict = scene.verdict(*polling)
                if scene.name.startswith("healthy"):
                    assert verdict in ("-", "unverified", "warning"), scene.name
                elif CASES[scene.name][2] in ("critical", "warning"):
                    # Polls prove only a loss to retention.
                    assert verdict in (("critical", "warning") if scene.name == "overtaken" else ("warning",)), scene.name
    finally:
        cli.end()
        server.end()


def test_markers_and_aborted_records_are_not_counted_or_read(own: tuple[Any, Cli]) -> None:
    scene = Scene(*own, "g")
    scene.run()
    producer = Producer({"bootstrap.servers": scene.server.bootstrap, "transactional.id": "t"})
    producer.init_transactions()
    for value, end in [("a", producer.commit_transaction), ("b", producer.abort_transaction), ("c", producer.commit_transaction)]:
        producer.begin_transaction()
        producer.produce("g", value)
        producer.flush()
        end()
    wait_until(lambda: scene.ask(wire.end_offset) == LATER + 6)
    scene.reset(LATER + 6)
    scene.run()
    [found] = scene.skips()
    assert said("skipped", found["says"]) == 2 and scene.cli.run(*found["read"].split()[1:]).lines() == ["a", "c"]


@pytest.mark.parametrize("place", ["server", "topic", "folder"])
def test_a_decision_holds_for_everybody_who_reads_the_history(own: tuple[Any, Cli], place: str, tmp_path: pathlib.Path) -> None:
    server, cli = own
    scene = Scene(server, cli, "g")
    flags = {"server": (), "topic": ("--recorded", "topic:"), "folder": ("--recorded", str(tmp_path / "history"))}[place]
    scene.fall_behind()
    if flags:
        running = cli.start("record", *flags)
        assert "start" in running.line()
    elsewhere = (*flags, "--snapshots", str(tmp_path / "elsewhere"))
    scene.reset(15)
    assert len(scene.skips(*elsewhere)) == 1
    assert "offsets 10 to 14 of g:0" in cli.run("group", "acknowledge", "g", "--reason", "test data", *flags).ok()
    server.kill()
    server.start()
    scene.ask(wire.find_coordinator)
    cli.run("group", "reset", "g", "20", "--all-topics", "--yes", *flags).ok()
    assert scene.verdict(*elsewhere) == "-" and "test data" in cli.run("group", "history", "g", *elsewhere).ok()
    scene.reset(25)
    [found] = scene.skips(*elsewhere)
    assert "offsets 20 to 24" in found["says"]


def test_an_undo_names_the_open_skip_and_offers_it(own: tuple[Any, Cli]) -> None:
    scene = Scene(*own, "g")
    moved_to(30)(scene)
    scene.reset(31)
    [found] = scene.skips()
    assert found["fix"] in scene.cli.run("group", "undo", "g", "--yes").err and len(scene.skips()) == 1
    screen = scene.cli.screen("group", "undo", "g", width=250, height=60)
    for question in ("instead?", "Change the committed offsets"):
        screen.until(question)
        screen.type("yes\r")
    assert screen.ended() == 0
    scene.check.judge(scene.run, replays=LATER)
