"""What every adapter must do, checked through the command line with a real server and a real client."""

import abc
import contextlib
import dataclasses
import html
import json
import re
import shlex
import time
import urllib.parse
import urllib.request
from typing import Any

from harness.cli import Cli
from harness.patience import PATIENCE_SECONDS, wait_until
from harness.server import free_port
from harness.web import ready_addresses

RECORDS = 10
READ = 4
SKIPPED_TO = 8
# An adapter may repeat an answer, to stay within the limits of its service.
ANSWER_AGE_MS_MAX = 60_000


class Rig(abc.ABC):
    """One reader with one lane, which has read nothing yet. Records are the numbers 1, 2, 3, and so on."""

    # The name of the system in JSON.
    system: str
    # The address of the reader, and a shorter one that lists it.
    address: str
    parent: str
    # An address of a reader that does not exist.
    absent: str
    # Whether the recorder polls the system. Kafka has a log of its commits.
    is_polled = True

    @abc.abstractmethod
    def produce(self, count: int) -> None:
        """Appends the next numbers."""

    @abc.abstractmethod
    def consume(self, count: int) -> list[int]:
        """A real client reads this many records, stores its position, and ends."""

    @abc.abstractmethod
    def unreachable(self, port: int) -> str | None:
        """The address, but with a server on this port of 127.0.0.1, where nothing listens. None if the system has no server."""

    def lag(self) -> tuple[int, str] | None:
        """The amount and the unit of the first lag when six records wait, if the system can count them."""
        return None


class MovableRig(Rig):
    """A reader that milepost can move."""

    # How a move forward can be undone: "exact", "partial" or "impossible".
    undo = "exact"
    # Whether it needs a keeper.
    has_keeper = False
    # Whether that keeper outlasts the undo, because the reader is not known to hold its records.
    keeper_stays = False

    def without_room(self) -> contextlib.AbstractContextManager[object] | None:
        """The server refuses each further reader. None if it has no such limit."""
        return None

    def clean_up(self) -> None:
        """The system deletes what no reader holds, if a story can make it do that."""
        return

    @abc.abstractmethod
    def target(self, record: int) -> str:
        """The target of `group reset` at which the client goes on with this record."""

    @abc.abstractmethod
    def beyond_end(self) -> str | None:
        """A target beyond the end; None if the system has no end."""

    @abc.abstractmethod
    def reading(self) -> contextlib.AbstractContextManager[object]:
        """A real client is connected, and does not change the position. Afterwards the server knows that it is gone."""


@dataclasses.dataclass
class Suite:
    cli: Cli
    rig: Rig

    def reader(self) -> dict[str, Any]:
        [reader] = self.cli.run("group", "describe", self.rig.address, "--format", "json").json()["readers"]
        return dict(reader)

    def position(self) -> object:
        [lane] = self.reader()["lanes"]
        return lane["position"]

    def listed(self) -> list[dict[str, Any]]:
        return list(self.cli.run("group", "list", self.rig.parent, "--format", "json").json()["readers"])

    def findings(self) -> list[dict[str, Any]]:
        ran = self.cli.run("doctor", self.rig.parent, "--format", "json")
        assert ran.code in (0, 10, 11, 12), ran
        return list(json.loads(ran.out)["findings"])

    def looks(self) -> None:
        """All commands that read show the same reader, and none moves it."""
        reader = self.reader()
        [lane] = reader["lanes"]
        assert (reader["system"], lane["position"]["kind"]) == (self.rig.system, "place"), reader
        assert lane["status"] in ("ok", "unchecked"), lane
        if lag := self.rig.lag():
            assert (lane["lag"][0]["amount"], lane["lag"][0]["unit"]) == lag, lane
        assert reader["address"] in [one["address"] for one in self.listed()]
        assert lane["position"]["text"] in self.cli.run("group", "describe", self.rig.address).ok()
        watched = self.cli.run("group", "watch", self.rig.address, "--format", "json", "-n", "2", "-i", "0.3").json_lines()
        assert [one["readers"][0]["lanes"][0]["position"] for one in watched] == [lane["position"]] * 2
        assert not [one for one in self.findings() if one["severity"] == "critical" and one["group"] == reader["address"]]
        exporter = self.cli.start("exporter", self.rig.address, "--listen", "127.0.0.1:0")
        url = f"http://{exporter.line().split('listen=')[1]}/metrics"
        page = wait_until(lambda: scraped(url), "the exporter did not look")
        assert re.search(f'^milepost_reader_lanes{{system="{self.rig.system}",.*}} 1$', page, re.MULTILINE), page
        exporter.stop()
        assert self.position() == lane["position"]

    def page(self) -> None:
        """The web page lists the reader, shows its position, and offers a move if the system has one."""
        [lane] = self.reader()["lanes"]
        page = self.cli.start("ui", self.rig.address, "--listen", "0", "--interval", "0.5")
        addresses, token = ready_addresses(page.line())
        url = addresses["ui"]

        def checked_rows() -> list[dict[str, Any]]:
            return [one for one in json.loads(scraped(f"{url}/api/list") or "")["readers"] if one["findings"] is not None]

        [row] = wait_until(checked_rows, "the page lists no checked reader", 0.2)
        view = f"{url}/reader?{urllib.parse.urlencode({'name': row['name']})}"
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(urllib.request.Request(view, headers={"Authorization": f"Bearer {token}"}), timeout=PATIENCE_SECONDS) as answer:
            text = html.unescape(answer.read().decode())
        assert lane["position"]["text"] in text and ("Show the plan" in text) == isinstance(self.rig, MovableRig), text
        # A reader that stands still meets a limit of time when the clock says so.
        lefts = [one["left"] for one in lane["margins"] if one["loses"] == "records"]
        if lefts_ms := [left["amount"] for left in lefts if left["unit"] == "milliseconds"]:
            loss_ms = wait_until(lambda: checked_rows()[0]["loss"].get("time_ms"), "the page foresees no loss", 0.2)
            assert loss_ms < time.time() * 1000 + min(lefts_ms) + ANSWER_AGE_MS_MAX
        assert page.stop().code == 0

    def errors(self) -> None:
        """An absent reader and an unreachable server are errors with their own codes, and hide nothing else."""
        assert self.cli.run("group", "describe", self.rig.absent).code == 1
        down = self.rig.unreachable(free_port())
        if down is None:
            return
        ran = self.cli.run("group", "list", down, self.rig.address, "--format", "json", "--timeout", "20")
        document = json.loads(ran.out)
        assert (ran.code, len(document["readers"]), len(document["errors"])) == (4, 1, 1), ran

    def refusals(self, rig: MovableRig) -> None:
        before = self.position()
        if beyond := rig.beyond_end():
            ran = self.cli.run("group", "reset", rig.address, beyond, "--yes", "--irreversible")
            assert ran.code == 1 and "beyond the end" in ran.err, ran
        assert self.cli.run("group", "reset", rig.address, "nonsense", "--yes").code == 2
        with rig.reading():
            ran = self.cli.run("group", "reset", rig.address, rig.target(SKIPPED_TO), "--yes", "--irreversible")
            assert ran.code == 1 and "stop it first" in ran.err, ran
        if rig.has_keeper and (full := rig.without_room()):
            with full:
                ran = self.cli.run("group", "reset", rig.address, rig.target(SKIPPED_TO), "--yes")
                assert ran.code == 1 and "the undo is impossible" in ran.out, f"it must know that it can build before it destroys: {ran}"
        assert self.position() == before

    def moves(self, rig: MovableRig) -> None:
        """The client finds each record as the plan said, after a move and after its undo."""
        before = self.position()
        reset = ["group", "reset", rig.address, rig.target(SKIPPED_TO), "--format", "json"]
        if rig.undo == "impossible":
            ran = self.cli.run(*reset, "--yes")
            assert ran.code == 1 and "--irreversible" in ran.err, ran
            reset.append("--irreversible")
        if rig.has_keeper:
            ran = self.cli.run(*reset, "--yes")
            assert ran.code == 1 and "--accept keeper" in ran.err and not self.keepers(), ran
            reset.append("--accept=keeper")
        [plan] = self.cli.run(*reset, "--dry-run").json()["readers"]
        assert (plan["undo"], plan["keeper"] is not None) == (rig.undo, rig.has_keeper), plan
        assert plan["steps"][0]["effect"] in ("skips", "changes") and self.position() == before, plan
        assert plan["steps"][0]["held"] or not rig.has_keeper, f"the plan must name what goes: {plan}"
        moved = self.cli.run(*reset, "--yes").json()
        [step] = moved["readers"][0]["steps"]
        assert (step["result"], step["to"]) == ("ok", self.position()), moved
        assert len(self.cli.run("group", "snapshot", "diff", moved["snapshot"], "--format", "json").json()["differences"]) == 1
        assert any(one["rule"] == "forgotten-keeper" for one in self.findings()) == rig.has_keeper
        assert rig.consume(RECORDS - SKIPPED_TO + 1) == list(range(SKIPPED_TO, RECORDS + 1))
        if rig.undo != "impossible":
            rig.clean_up()
            self.undoes(rig, shlex.split(moved["undo"])[1:], before)

    def undoes(self, rig: MovableRig, undo: list[str], before: object) -> None:
        """The last copy stays until the reader has the records, and the undo tells how to release it."""
        said = self.cli.run(*undo).ok()
        assert self.position() == before
        assert len(self.keepers()) == rig.keeper_stays, said
        rig.clean_up()
        assert rig.consume(RECORDS - READ) == list(range(READ + 1, RECORDS + 1))
        if rig.keeper_stays:
            [release] = re.findall(r"to release it: milepost (.*)", said)
            self.cli.run(*shlex.split(release)).ok()
            assert not self.keepers()

    def keepers(self) -> list[str]:
        return [one["address"] for one in self.listed() if one["is_keeper"]]

    def records(self) -> None:
        recorder = self.cli.start("record", self.rig.address, "--poll-interval", "1", "--sample-interval", "1")
        history = ("group", "history", self.rig.address, "--format", "json")
        wait_until(lambda: '"progress"' in self.cli.run(*history).out, "the recorder stored no position", 0.5)
        assert recorder.stop().code == 0
        assert self.cli.run(*history).json()["events"][-1]["lanes"][0]["new"] == self.position()

    def run(self) -> None:
        rig = self.rig
        rig.produce(RECORDS)
        assert rig.consume(READ) == list(range(1, READ + 1))
        self.looks()
        self.page()
        self.errors()
        self.cli.run("group", "snapshot", "create", rig.address, "--name", "conformance").ok()
        assert self.cli.run("group", "snapshot", "diff", "conformance", "--format", "json").json()["differences"] == []
        if rig.is_polled:
            self.records()
        if isinstance(rig, MovableRig):
            self.refusals(rig)
            self.moves(rig)
        else:
            ran = self.cli.run("group", "reset", rig.address, "earliest", "--yes")
            assert ran.code == 1 and "only reads" in ran.err, ran


def scraped(url: str) -> str | None:
    with contextlib.suppress(OSError), urllib.request.urlopen(url) as answer:
        return str(answer.read().decode())
    return None


def conform(cli: Cli, rig: Rig) -> None:
    """Runs the suite. Afterwards a movable reader has read all ten records, and any other one the first four."""
    Suite(cli, rig).run()
