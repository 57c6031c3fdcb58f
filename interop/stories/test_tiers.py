"""The tiers divide the stories without a gap or an overlap, and a run counts the skips that no tier expects."""

import json
import pathlib
import subprocess
import sys

import pytest

from harness.patience import PATIENCE_SECONDS
from harness.tiers import SLOW_STORIES

pytestmark = pytest.mark.own_binary


def run_pytest(config: pytest.Config, *arguments: str) -> str:
    command = [sys.executable, "-m", "pytest", "-n0", "--quiet", *arguments]
    ran = subprocess.run(command, cwd=config.rootpath, capture_output=True, text=True, timeout=PATIENCE_SECONDS)
    assert ran.returncode == 0, ran.stdout + ran.stderr
    return ran.stdout


def test_the_default_tier_and_the_slow_stories_are_the_tier_ci(pytestconfig: pytest.Config) -> None:
    def stories(*arguments: str) -> set[str]:
        return {line for line in run_pytest(pytestconfig, "--collect-only", *arguments).splitlines() if line.startswith("stories/")}

    default, slow, ci = stories("--tier=default"), stories("--tier=ci", "--only-slow"), stories("--tier=ci")
    assert default and slow and not default & slow and default | slow == ci
    assert [start for start in SLOW_STORIES if not any(story.startswith(f"stories/test_{start}") for story in slow)] == []


def test_a_missing_toolchain_is_unexpected_and_a_missing_capability_is_not(pytestconfig: pytest.Config, tmp_path: pathlib.Path) -> None:
    counts = tmp_path / "counts.json"
    chosen = ["stories/test_commit_epoch.py", "-k", "java or aiokafka", f"--milepost={pytestconfig.getoption('--cli')}"]
    output = run_pytest(pytestconfig, *chosen, "--tier=default", f"--counts={counts}")
    assert json.loads(counts.read_text()) == {"passed": 0, "failed": 0, "skipped": 2, "unexpected_skips": 1}
    assert "[java]: no JDK with Maven on this machine" in output
