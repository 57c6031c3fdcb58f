"""The three ways to change a Kafka group, behind one interface: by its name, by its address, and through the page."""

import abc
import dataclasses
import html
import json
import re
import urllib.parse
from collections.abc import Callable

from harness.cli import Cli
from harness.web import Web


@dataclasses.dataclass(frozen=True)
class Request:
    """A reset with `to`, a restore with `snapshot`, or else an undo."""

    to: str | None = None
    snapshot: str | None = None
    event: str | None = None
    lane: str | None = None
    reason: str | None = None
    # A person who confirms a plan needs no such code.
    accept: str | None = None


@dataclasses.dataclass(frozen=True)
class Outcome:
    is_ok: bool
    plan: str
    notes: str

    def said(self, verb: str) -> int:
        """The records that the plan "skips" or "replays" in all its partitions."""
        rows = re.sub(r"(?m)^(total|forecast):.*", "", self.plan)
        return sum(map(int, re.findall(rf"\b{verb} (\d+)", rows)))


class Way(abc.ABC):
    """`flags` go to each command that changes something."""

    origin = "command-line"

    def __init__(self, cli: Cli, group: str, address: str, *flags: str) -> None:
        self.cli, self.group, self.address, self.flags = cli, group, address, flags

    @property
    def operand(self) -> str:
        return self.group

    @abc.abstractmethod
    def attempt(self, request: Request, meanwhile: Callable[[], object] | None = None) -> Outcome:
        """Plans and confirms. `meanwhile` runs between the two."""

    def change(self, **request: str | None) -> Outcome:
        outcome = self.attempt(Request(**request))
        assert outcome.is_ok, outcome
        return outcome

    def events(self) -> list[str]:
        """The ids, oldest first."""
        return [event["id"] for event in self.cli.run("group", "history", self.operand, "--format", "json").json()["events"]]

    def findings(self) -> set[str]:
        return {one["rule"] for one in json.loads(self.doctor())["findings"]}

    def doctor(self) -> str:
        return str(self.cli.run("doctor", self.operand, "--format", "json").out)


class ByName(Way):
    def attempt(self, request: Request, meanwhile: Callable[[], object] | None = None) -> Outcome:
        if request.to:
            words = ["reset", self.operand, request.to, *(["--topic", request.lane] if request.lane else ["--all-topics"])]
        elif request.snapshot:
            words = ["snapshot", "restore", request.snapshot, self.operand]
        else:
            words = ["undo", self.operand, *(["--event", request.event] if request.event else [])]
        words = ["group", *words, *self.flags, *(["--reason", request.reason] if request.reason else [])]
        if not meanwhile:
            ran = self.cli.run(*words, "--yes", *(["--accept", request.accept] if request.accept else []))
            return Outcome(ran.code == 0, ran.out, ran.err)
        screen = self.cli.screen(*words, width=300, height=40)
        screen.until("Type yes to confirm:")
        meanwhile()
        screen.type("yes\r")
        is_ok = screen.ended() == 0
        plan, _, notes = screen.text().partition("Type yes to confirm:")
        return Outcome(is_ok, plan, notes)


class ByAddress(ByName):
    @property
    def operand(self) -> str:
        return self.address


class ByPage(Way):
    origin = "page"

    def __init__(self, cli: Cli, group: str, address: str, *flags: str) -> None:
        super().__init__(cli, group, address, *flags)
        self.web = Web(cli, "--allow-changes", *flags)

    def attempt(self, request: Request, meanwhile: Callable[[], object] | None = None) -> Outcome:
        # An undo on the page always names its event.
        event = None if request.to or request.snapshot else request.event or self.events()[-1]
        query = {"name": self.group, "to": request.to, "snapshot": request.snapshot, "event": event, "lane": request.lane}
        status, planned = self.web.get("/plan?" + urllib.parse.urlencode({key: value for key, value in query.items() if value}))
        assert status == 200, planned
        plan = visible("".join(re.findall(r"(?s)<tbody>.*?</tbody>", planned)))
        if 'name="plan"' not in planned:
            return Outcome('class="notice bad"' not in planned.partition("<h1")[2], plan, visible(planned))
        if meanwhile:
            meanwhile()
        applied = self.web.apply(planned, **({"reason": request.reason} if request.reason else {}))
        is_applied = "The plan was applied" in applied
        return Outcome(is_applied, plan, visible(planned + applied if is_applied else applied))

    def doctor(self) -> str:
        return self.web.get(f"/api/doctor?name={self.group}")[1]


def visible(markup: str) -> str:
    return " ".join(html.unescape(re.sub(r"<[^>]*>", " ", markup)).split())


WAYS = {"name": ByName, "address": ByAddress, "page": ByPage}
