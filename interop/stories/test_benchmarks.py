"""`bench compare` runs its workloads on the bare server and on milepost. No story judges a figure."""

import json
import subprocess

import pytest

from harness.patience import PATIENCE_SECONDS

pytestmark = pytest.mark.own_binary


@pytest.mark.parametrize(
    ("server", "workloads"),
    [
        ("bare", "commits-1,offset-fetch,members,rebalance-classic,tail-1"),
        ("bare-appending", "tail-1"),
        ("large", "commits-1"),
        ("milepost", "stall-produce,stall-produce-wide,stall-fetch,stall-list-offsets"),
        ("milepost", "stall-list-groups,stall-describe-groups,stall-offset-fetch,stall-regex"),
        ("unsynced", "tail-1"),
    ],
)
def test_compare(pytestconfig, tmp_path, server, workloads):
    program = pytestconfig.getoption("--bench")
    if not program:
        pytest.skip("needs `bench`, which the Rust tests build")
    command = [program, "compare", f"--servers={server}", f"--only={workloads}", f"--folder={tmp_path}", "--format=json"]
    command += ["--rounds=1", "--warm-up-seconds=0", "--scale=0.001", f"--binary={pytestconfig.getoption('--milepost')}"]
    # On a busy machine, `bench` may rightly refuse to report a short measurement.
    for seconds in (1, 4, 16):
        done = subprocess.run([*command, f"--seconds={seconds}"], capture_output=True, text=True, timeout=3 * PATIENCE_SECONDS)
        if "try a larger --seconds" not in done.stderr:
            break
    assert done.returncode == 0, done.stderr
    figures = {one["name"]: one["servers"][server]["figures"] for one in json.loads(done.stdout)["workloads"]}
    times = {name: one.get("p50_ms") or one["time_ms"] for name, one in figures.items()}
    assert list(times) == workloads.split(",") and all(time["median"] for time in times.values())
    assert not list(tmp_path.iterdir())
