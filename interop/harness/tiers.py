"""Which stories each tier runs, and which skips the tiers expect. Called by `conftest.py`.

A story is in the default tier unless `is_slow` finds a reason. Stories outside a tier are deselected, not skipped.
"""

import pytest

from harness.capabilities import LACKS
from harness.programs import PROGRAMS

TIERS = ("default", "ci", "full")

# The clients of the default tier are written in these languages.
DEFAULT_LANGUAGES = ("python", "java")
SLOW_CLIENTS = {"kcat", *(name for name, program in PROGRAMS.items() if program.language not in DEFAULT_LANGUAGES)}

# Fixtures that need a Kafka broker, the packages or a store.
SLOW_FIXTURES = {"kafka_server", "packages", "stores"}
# The classes of the harness that start Kafka brokers or a store. All stories of a file that imports one are slow.
SLOW_IMPORTS = {"Brokers", "Cluster", "Database"}

# Files and single stories by the start of their ids, without "stories/test_". A new story can use the marker `slow` instead.
SLOW_STORIES = (
    # They need a store.
    "cluster",
    "default_clients.py",
    "faults.py",
    # They need other tools.
    "container_image.py",
    "packages.py",
    "verdict_pages.py",
    # They take long.
    "benchmarks.py",
    "fewest_rights.py",
    "kafka_load_tools.py",
    "kafka_streams.py",
    "protocol_migration.py",
    "token_logins.py",
    "transactions.py::test_every_record_comes_out_once_through_crashes",
    "verdict_clients.py",
)

# The reasons of the skips that no installed tool would prevent. `cargo xtask test` fails on any other.
EXPECTED_SKIPS = {
    *(f"{client} lacks {capability}" for client, lacks in LACKS.items() for capability in lacks),
    "it does not ask for the end of an epoch",
    "no --brew: this story needs Homebrew, and changes its installation",
    # Against a Kafka broker.
    "only milepost guarantees this",
    "Kafka cleans whole segments of a hundred megabytes",
}


def is_slow(item: pytest.Item) -> bool:
    """Whether a story takes long, or needs what the default tier lacks."""
    callspec = getattr(item, "callspec", None)
    parameters = callspec.params.values() if callspec else ()
    return (
        item.nodeid.removeprefix("stories/test_").startswith(SLOW_STORIES)
        # `skipif` asks for root or a system tool.
        or any(marker.name in ("slow", "skipif") for marker in item.iter_markers())
        or not SLOW_FIXTURES.isdisjoint(getattr(item, "fixturenames", ()))
        or not SLOW_IMPORTS.isdisjoint(dir(getattr(item, "module", None)))
        or any(isinstance(value, str) and value in SLOW_CLIENTS for value in parameters)
    )


def is_selected(item: pytest.Item, tier: str, only_slow: bool) -> bool:
    if item.get_closest_marker("full_tier_only"):
        return tier == "full"
    return tier != "default" if is_slow(item) else not only_slow


def select(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Removes the stories that the tier does not have."""
    selected: list[pytest.Item] = []
    others: list[pytest.Item] = []
    for item in items:
        (selected if is_selected(item, config.getoption("--tier"), config.getoption("--only-slow")) else others).append(item)
    config.hook.pytest_deselected(items=others)
    items[:] = selected


def report_unexpected_skips(reporter: pytest.TerminalReporter) -> int:
    """Prints the skips that no tier expects, and returns their number."""
    reasons = {report.nodeid: report.longrepr[2].removeprefix("Skipped: ") for report in reporter.stats.get("skipped", [])}
    unexpected = {story: reason for story, reason in reasons.items() if reason not in EXPECTED_SKIPS}
    if unexpected:
        reporter.section("unexpected skips")
    for story, reason in sorted(unexpected.items()):
        reporter.line(f"{story}: {reason}")
    return len(unexpected)
