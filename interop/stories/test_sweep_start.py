"""The start page works as it is written, and so do the lines with which a sweep asks for reports."""

import os
import pathlib
import re
import shutil
import subprocess
import sys
import textwrap
from collections.abc import Callable

import pytest

from harness.page import BLOCK, DOCS

pytestmark = pytest.mark.own_binary

ORDERS, _, CONSUMER, SWEEP, OUTPUT = (block for _, block in BLOCK.findall((DOCS / "start-tests.md").read_text()))
REPAIRED = CONSUMER.replace('"earliest",', '"earliest", "enable.auto.offset.store": False,') + "    consumer.store_offsets(order)\n"

Shell = Callable[[str], subprocess.CompletedProcess[str]]


@pytest.fixture
def shell(pytestconfig: pytest.Config, tmp_path: pathlib.Path) -> Shell:
    (tmp_path / "orders.sh").write_text(ORDERS)
    programs = pathlib.Path(pytestconfig.getoption("--cli")).resolve().parent
    environment = {**os.environ, "PATH": f"{programs}:{pathlib.Path(sys.executable).parent}:{os.environ['PATH']}", "GOTOOLCHAIN": "local"}

    def run(script: str) -> subprocess.CompletedProcess[str]:
        ran = subprocess.run(["bash", "-ec", script], cwd=tmp_path, env=environment, stdout=subprocess.PIPE, text=True, check=False)
        print(ran.stdout)
        return ran

    return run


def printed_code(ran: subprocess.CompletedProcess[str]) -> str:
    [code] = re.findall(r"if the report fails:\n\n(.*?\n)\n", ran.stdout, re.DOTALL)
    return textwrap.dedent(code)


def test_the_start_page_finds_its_bug_and_passes_the_repair(shell: Shell, tmp_path: pathlib.Path) -> None:
    (tmp_path / "billing.py").write_text(CONSUMER)
    ran = shell(SWEEP)
    assert ran.returncode == 5 and all(line.rstrip("…, ") in ran.stdout for line in OUTPUT.splitlines())

    (tmp_path / "billing.py").write_text(REPAIRED)
    ran = shell(SWEEP)
    assert ran.returncode == 0 and ran.stdout.startswith("sweep: passed") and "--jobs" not in ran.stdout


def test_a_slow_sweep_names_the_quick_way_in_its_last_line(shell: Shell, tmp_path: pathlib.Path) -> None:
    (tmp_path / "billing.py").write_text(REPAIRED)
    # The consumer sleeps for 3 s in each of twelve runs, so the sweep is slow on any machine.
    ran = shell(SWEEP.replace(" --jobs 10", ""))
    assert ran.returncode == 0 and ran.stdout.endswith("add --jobs 10.\n")


def test_the_printed_lines_make_a_consumer_pass(shell: Shell, tmp_path: pathlib.Path) -> None:
    silent = re.sub(r"    report = .*\n    urlopen.*\n", "    # HERE\n", REPAIRED)
    (tmp_path / "billing.py").write_text(silent)
    ran = shell(SWEEP)
    assert ran.returncode == 5 and ran.stdout.endswith("pass --allow no_reports.\n")

    code = "topic, partition, offset = order.topic(), order.partition(), order.offset()\n" + printed_code(ran)
    (tmp_path / "billing.py").write_text(silent.replace("    # HERE\n", textwrap.indent(code, "    ")))
    ran = shell(SWEEP)
    assert ran.returncode == 0 and re.search(r"^12 .*  not found", ran.stdout, re.MULTILINE)


# For each language: a file that reports the record 0 with the printed CODE, and the command that runs the file.
PROGRAMS = {
    "node": ("report.mjs", "const [topic, partition, offset] = ['orders', 0, '0']\nCODE", "node report.mjs"),
    "java": (
        "Report.java",
        'class Report { public static void main(String[] a) throws Exception { var topic = "orders"; int partition=0, offset=0;\nCODE}}',
        "java Report.java",
    ),
    "go": (
        "report.go",
        'package main\nimport ("errors"; "fmt"; "net/http"; "os"; "strings")\n'
        "func report(topic string, partition int32, offset int64) error {\nCODE return nil }\n"
        'func main() { if err := report("orders", 0, 0); err != nil { panic(err) } }',
        "go run report.go",
    ),
    "cargo": (
        "report.rs",
        'fn main() -> Result<(), Box<dyn std::error::Error>> { let (topic, partition, offset) = ("orders", 0, 0);\nCODE Ok(()) }',
        "rustc report.rs && ./report",
    ),
    "sh": ("report.sh", "topic=orders partition=0 offset=0\nCODE", "sh report.sh"),
}


@pytest.mark.parametrize("tool", PROGRAMS)
def test_the_printed_lines_report_a_record_and_fail_with_the_report(tool: str, shell: Shell, tmp_path: pathlib.Path) -> None:
    if not shutil.which(tool):
        pytest.skip(f"no {tool} on this machine")
    file, program, command = PROGRAMS[tool]
    produce = "milepost topic create orders; echo order | milepost produce orders"
    (tmp_path / "silent.sh").write_text(f"{produce}; milepost consume orders --group billing --from earliest --count 1")
    # The client tells no language, so the name of the tool in the command decides.
    ran = shell(f"milepost test --each-fault -- sh silent.sh {tool}")
    (tmp_path / file).write_text(program.replace("CODE", printed_code(ran)))

    # The server refuses the report of a record that does not exist yet.
    (tmp_path / "test.sh").write_text(f"if {command}; then exit 1; fi; {produce}; {command}; milepost control verdict || true")
    ran = shell("milepost test -- sh -e test.sh")
    assert ran.returncode == 0 and "1 processed" in ran.stdout
