"""The benchmarks of clusters run to their end and print every figure. No story judges a figure."""

import os
import re
import shlex
import shutil
import subprocess

import pytest

from harness.cluster import CREDENTIALS, Store
from harness.patience import PATIENCE_SECONDS

pytestmark = pytest.mark.own_binary

# On a busy machine, `bench` may rightly refuse to report a short measurement.
TOO_BUSY = re.compile("try a larger --seconds|requests of the load failed")


@pytest.fixture
def bench(pytestconfig, tmp_path):
    program, store_server = pytestconfig.getoption("--bench"), pytestconfig.getoption("--store-server")
    if not (program and store_server):
        pytest.skip("needs `bench` and a server compatible with S3, which the Rust tests build")
    # No server takes a busy machine for a failure.
    patient = tmp_path / "milepost"
    flags = f"--failover-ms 30000 --set offsets.commit.timeout.ms={PATIENCE_SECONDS * 1000}"
    binary = shlex.quote(pytestconfig.getoption("--milepost"))
    patient.write_text(f'#!/bin/sh\n[ "$1" = serve ] && set -- "$@" {flags}\nexec {binary} "$@"\n')
    patient.chmod(0o755)
    store = Store(store_server, str(tmp_path)).start()
    variables = {**os.environ, **CREDENTIALS, "AWS_ENDPOINT_URL": f"http://127.0.0.1:{store.port}"}

    def run(*arguments):
        command = [program, *arguments, "--delay-ms=2", f"--binary={patient}"]
        return subprocess.run(command, env=variables, capture_output=True, text=True, timeout=3 * PATIENCE_SECONDS)

    yield run
    store.end()
    shutil.rmtree(store.folder)


def medians(done):
    """The names of the lines with a median above 0."""
    assert done.returncode == 0, done.stdout + done.stderr
    return [name for name, ms in re.findall(r"^(.*?) *p50 +([\d.]+) ms", done.stdout, re.MULTILINE) if float(ms) > 0]


def test_failover(bench):
    done = bench("failover", "--store=s3://bucket/failover", "--groups=3", "--rounds=1")
    assert medians(done) == ["kill -9", "", "SIGTERM", ""]
    assert "in 0 answers" in done.stdout


def test_consumers_get_each_record_once_through_a_hand_over_and_a_kill(bench):
    flags = ["--consumers=20", "--requests-of=60", "--seconds=4", "--secure"]
    done = bench("consumers", "--store=s3://bucket/consumers", *flags)
    assert done.returncode == 0, done.stdout + done.stderr
    lost = dict(re.findall(r"^(hand-over|kill -9) .* (\d+) lost connections", done.stdout, re.MULTILINE))
    assert lost.keys() == {"hand-over", "kill -9"} and int(lost["kill -9"]) >= 40, done.stdout
    after_kill = done.stdout.partition("kill -9")[2]
    assert "0 expired sessions" in after_kill and "new connections served" in after_kill and "loaded its groups" in after_kill


def test_store(bench):
    for seconds in (1, 4, 16):
        done = bench("store", f"--store=s3://bucket/{seconds}", f"--seconds={seconds}")
        if not TOO_BUSY.search(done.stderr):
            break
    assert medians(done) == ["store", "lone commit", "steady load", "commits", "produce"]
