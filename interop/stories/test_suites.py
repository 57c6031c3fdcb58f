"""Each story has exactly one place in `suites.toml`, and a run counts its unexpected skips."""

import json
import pathlib
import subprocess
import sys

import pytest

from harness.patience import PATIENCE_SECONDS
from harness.suites import SUITES, matches, places

pytestmark = pytest.mark.own_binary


def run_pytest(config: pytest.Config, *arguments: str) -> str:
    command = [sys.executable, "-m", "pytest", "-n0", "--quiet", *arguments]
    ran = subprocess.run(command, cwd=config.rootpath, capture_output=True, text=True, timeout=PATIENCE_SECONDS)
    assert ran.returncode == 0, ran.stdout + ran.stderr
    return ran.stdout


def collected(config: pytest.Config, *arguments: str) -> list[str]:
    return [line for line in run_pytest(config, "--collect-only", *arguments).splitlines() if line.startswith("stories/")]


def test_each_story_has_one_place_and_each_pattern_names_a_story(pytestconfig: pytest.Config) -> None:
    stories = collected(pytestconfig)
    misplaced = {story: places(story) for story in stories if len(places(story)) != 1}
    assert not misplaced, "give each of these stories one place in interop/suites.toml"

    files = {str(path.relative_to(pytestconfig.rootpath)) for path in pytestconfig.rootpath.glob("stories/**/*.py")}
    files = {file for file in files if not file.startswith("stories/system_fixes/")}
    assert files - {story.partition("::")[0] for story in stories} == {"stories/__init__.py"}, "these files have no story"

    patterns = [pattern for suite in SUITES.values() for pattern in suite["stories"] + suite.get("repeats", [])]
    assert [pattern for pattern in patterns if not any(matches(pattern, story) for story in stories)] == []


def test_a_story_that_the_gate_names_leaves_the_suite_of_its_file(pytestconfig: pytest.Config) -> None:
    file = "stories/test_live_on_kafka.py"
    in_gate = collected(pytestconfig, file, "--suite=gate")
    in_suite = collected(pytestconfig, file, "--suite=live")
    assert in_gate and in_suite
    assert sorted(in_gate + in_suite) == sorted(collected(pytestconfig, file))
    assert places("stories/test_new.py::test_new") == set()


def test_a_missing_toolchain_is_unexpected_and_a_missing_capability_is_not(pytestconfig: pytest.Config, tmp_path: pathlib.Path) -> None:
    counts = tmp_path / "counts.json"
    chosen = ["stories/test_commit_epoch.py", "-k", "java or aiokafka", f"--milepost={pytestconfig.getoption('--cli')}"]
    output = run_pytest(pytestconfig, *chosen, f"--counts={counts}")
    assert json.loads(counts.read_text()) == {"passed": 0, "failed": 0, "skipped": 2, "unexpected_skips": 1}
    assert "[java]: no JDK with Maven on this machine" in output
