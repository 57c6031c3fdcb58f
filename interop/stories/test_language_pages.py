"""The page of each language leads from an empty folder to a test that passes, and that fails if the consumer skips a record.

A block whose first line is a comment with a file name is that file. The `sh` blocks run in order, and the last one runs the test.
"""

import os
import re
import shutil
import subprocess

import pytest

from harness.packages import run
from harness.page import BLOCK, DOCS

pytestmark = pytest.mark.own_binary

FILE_NAME = re.compile(r"(?:#|//|<!--) ([\w/.]+)(?: -->)?\n")

# For each page: its tool, the file of its consumer, a line in it, and that line with a bug.
PAGES = {
    "python": ("python3", "billing.py", "bill(order)", "if order.offset() != 17: bill(order)"),
    "node": ("npm", "billing.mjs", "await bill(order)", "if (order.message.offset !== '17') await bill(order)"),
    "java": ("mvn", "src/main/java/Billing.java", "bill.accept(order)", "if (order.offset() != 17) bill.accept(order)"),
    "go": ("go", "billing.go", "if err := bill(order)", "if order.Offset == 17 { continue }; if err := bill(order)"),
}


@pytest.mark.parametrize("language", PAGES)
def test_the_page_leads_to_a_test_that_finds_a_lost_record(language, packages, pytestconfig, long_run, tmp_path):
    tool, consumer, line, bug = PAGES[language]
    if not shutil.which(tool):
        pytest.skip(f"no {tool} on this machine")
    environment = {
        **os.environ,
        "PACKAGES": str(packages),
        # A new release of a client must not break a story.
        "PIP_CONSTRAINT": str(pytestconfig.rootpath / "requirements.txt"),
        "GOTOOLCHAIN": "local",
        "MILEPOST_SCENARIO": "" if long_run else "lost-partition,failed-record",
    }
    for kind, block in BLOCK.findall((DOCS / "testing" / f"{language}.md").read_text()):
        if kind == "sh":
            command = ["bash", "-ec", block]
            output = run(*command, cwd=tmp_path, env=environment)
        elif name := FILE_NAME.match(block):
            (tmp_path / name[1]).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / name[1]).write_text(block)
    assert re.search(r"\b12 .*  not found", output), output

    (tmp_path / consumer).write_text((tmp_path / consumer).read_text().replace(line, bug))
    environment["MILEPOST_SCENARIO"] = "no-fault"
    failed = subprocess.run(command, cwd=tmp_path, env=environment, stdout=subprocess.PIPE, text=True)
    assert failed.returncode != 0 and re.search(r"never_processed.*\b17\b", failed.stdout), failed.stdout
    assert "repeat: MILEPOST_SCENARIO=no-fault " in failed.stdout, failed.stdout

    if language == "go":
        # The page also runs its test without a sweep, where a consumer that bills nothing must fail too.
        (tmp_path / consumer).write_text((tmp_path / consumer).read_text().replace("== 17", ">= 0"))
        # Without reports the verdict is never finished, so the test waits for its whole time.
        test = tmp_path / "billing_test.go"
        test.write_text(test.read_text().replace("180_000", "30_000"))
        command = ["bin/milepost", "test", "--", "go", "test"]
        failed = subprocess.run(command, cwd=tmp_path, env=environment, stdout=subprocess.PIPE, text=True)
        assert failed.returncode != 0 and "FAIL no_reports" in failed.stdout, failed.stdout
