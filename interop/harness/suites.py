"""Selects the stories of a suite by `suites.toml`, and knows which skips to expect. Called by `conftest.py`."""

import pathlib
import re
import tomllib

import pytest

from harness.capabilities import LACKS

FILE = pathlib.Path(__file__).parents[1] / "suites.toml"
SUITES = {suite["name"]: suite for suite in tomllib.loads(FILE.read_text())["suite"]}

# The reasons of the skips that no installed tool would prevent. `cargo xtask test` fails on any other.
EXPECTED_SKIPS = {
    *(f"{client} lacks {capability}" for client, lacks in LACKS.items() for capability in lacks),
    "it does not ask for the end of an epoch",
    "no --brew: this story needs Homebrew, and changes its installation",
    # Against a Kafka broker.
    "only milepost guarantees this",
    "Kafka cleans whole segments of a hundred megabytes",
}


def matches(pattern: str, story_id: str) -> bool:
    """Whether a pattern of `suites.toml` names the story with this id of pytest."""
    stem, _, name = pattern.partition("::")
    file, _, story_name = story_id.partition("::")
    if file != f"stories/test_{stem}.py":
        return False
    # The ids of cases have brackets, which `fnmatch` would take for sets.
    expression = re.escape(name or "*").replace(r"\*", ".*")
    return re.fullmatch(expression, story_name) is not None


def places(story_id: str) -> set[str]:
    """The suites that name the story itself, or else its file. There should be exactly one."""
    by_name, by_file = set(), set()
    for name, suite in SUITES.items():
        for pattern in suite["stories"]:
            if not matches(pattern, story_id):
                continue
            if "::" in pattern:
                by_name.add(name)
            else:
                by_file.add(name)
    return by_name or by_file


def select(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Removes the stories that the chosen suite does not run."""
    name = config.getoption("--suite")
    if name is None:
        return

    repeats = SUITES[name].get("repeats", [])
    selected, others = [], []
    for item in items:
        if name in places(item.nodeid) or any(matches(pattern, item.nodeid) for pattern in repeats):
            selected.append(item)
        else:
            others.append(item)
    config.hook.pytest_deselected(items=others)
    items[:] = selected


def report_unexpected_skips(reporter: pytest.TerminalReporter) -> int:
    """Prints the unexpected skips, and returns their number."""
    reasons = {report.nodeid: report.longrepr[2].removeprefix("Skipped: ") for report in reporter.stats.get("skipped", [])}
    unexpected = {story: reason for story, reason in reasons.items() if reason not in EXPECTED_SKIPS}
    if unexpected:
        reporter.section("unexpected skips")
    for story, reason in sorted(unexpected.items()):
        reporter.line(f"{story}: {reason}")
    return len(unexpected)
