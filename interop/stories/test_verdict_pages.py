"""The pages about faults and about Rust work as they are written."""

import os
import pathlib
import re
import shutil
import subprocess

import confluent_kafka
import pytest

from harness.packages import run
from harness.page import DOCS, Reader
from harness.tested import Refusal

pytestmark = pytest.mark.own_binary

FILE = re.compile(r"^```[\w,]+\n(?:#|//) ([\w/.]+)\n(.*?)^```$", re.DOTALL | re.MULTILINE)
COMMANDS = re.compile(r"^```sh\n(.*?)^```$", re.DOTALL | re.MULTILINE)


def write_files(page, folder):
    for name, content in FILE.findall(page):
        (folder / name).parent.mkdir(exist_ok=True)
        (folder / name).write_text(content)


def test_the_page_about_faults_has_the_real_output_and_all_names(tested, pytestconfig, tmp_path):
    page = (DOCS / "testing/sweep.md").read_text()
    write_files(page, tmp_path)
    assert Reader(pytestconfig.getoption("--cli"), tested, tmp_path).follow(DOCS / "testing/sweep.md") == 1
    # The refusal of an unknown name lists all names.
    for path, body in (("/faults/0", {}), ("/verdict", {"allow": ["0"]})):
        with pytest.raises(Refusal) as refused:
            tested.post(path, body)
        names = re.findall(r"`[a-z_-]+`", str(refused.value))
        assert names and [name for name in names if f"\n| {name} |" not in page] == []
    verdict = tested.verdict()
    assert [field for field in [*verdict, *verdict["findings"][0]] if f"`{field}" not in page] == []


def test_the_page_about_mistakes_quotes_the_tested_consumers():
    page = (DOCS / "mistakes.md").read_text()
    sources = (DOCS.parent / "interop/mistakes").glob("[Cc]onsumers.*")
    lines = {line.strip() for source in sources for line in source.read_text().splitlines()}
    quoted = [line[1:].strip() for block in re.findall(r"^```diff\n(.*?)^```$", page, re.DOTALL | re.MULTILINE) for line in block.splitlines()]
    assert len(quoted) > 28 and [line for line in quoted if line not in lines] == []


# It compiles the server, which takes long on a busy machine.
@pytest.mark.timeout(3600)
def test_the_page_for_rust_needs_no_c_compiler_for_the_server(long_run, tmp_path):
    """The client is linked with the librdkafka of the Python package. That saves minutes, and leaves no C to compile."""
    library = next(pathlib.Path(confluent_kafka.__file__).parents[1].glob("confluent_kafka.libs/librdkafka*"), None)
    if library is None:
        pytest.skip("the Python package has no librdkafka for Linux")
    host = run("rustc", "--print", "host-tuple").strip()
    (tmp_path / ".cargo").mkdir()
    (tmp_path / ".cargo/config.toml").write_text(f"""
        profile.dev = {{ debug = false, incremental = false }}
        [target.{host}]
        z = {{ rustc-link-lib = [] }}
        rdkafka = {{ rustc-link-lib = ["dylib:+verbatim={library.name}"], rustc-link-search = ["{library.parent}"] }}
    """)
    # New releases of our dependencies must not break a story.
    shutil.copy(DOCS.parent / "Cargo.lock", tmp_path)
    environment = {
        **os.environ,
        "MILEPOST": str(DOCS.parent),
        "CC": "false",
        "MILEPOST_SCENARIO": "" if long_run else "lost-partition,failed-record",
        "CARGO_TARGET_DIR": str(DOCS.parent / "target/rust-page"),
        "LD_LIBRARY_PATH": str(library.parent),
    }
    page = (DOCS / "testing/rust.md").read_text()
    prepare, test = COMMANDS.findall(page)
    run("bash", "-ec", prepare, cwd=tmp_path, env=environment)
    write_files(page, tmp_path)
    output = run("bash", "-ec", test, cwd=tmp_path, env=environment)
    assert "billing_survives_each_fault ... ok" in output and re.search(r"\n12 .*  not found", output), output

    # A consumer that skips a record, and batches that only the decoder in Rust can open here.
    for line, other in [
        ("bill(&order)?;", "if rdkafka::Message::offset(&order) != 17 { bill(&order)? }"),
        ("config.create()", 'config.set("compression.type", "zstd").create()'),
        ('"an order"', '&"an order".repeat(100)'),
    ]:
        assert line in page
        page = page.replace(line, other)
    write_files(page, tmp_path)
    environment["MILEPOST_SCENARIO"] = "no-fault"
    failed = subprocess.run(["bash", "-ec", test], cwd=tmp_path, env=environment, stdout=subprocess.PIPE, text=True)
    assert failed.returncode != 0 and "never processed 1 record (offset 17)" in failed.stdout, failed.stdout
