"""`bench compare` runs its workloads on the bare server and on milepost, and `bench instructions` counts. No story judges a time."""

import json
import re
import shutil
import subprocess

import pytest

from harness.patience import PATIENCE_SECONDS

pytestmark = pytest.mark.own_binary


@pytest.mark.parametrize(
    ("server", "workloads"),
    [
        ("bare", "commits-1,offset-fetch,consumers,rebalance-classic,tail-1"),
        ("bare-appending", "tail-1"),
        ("large", "commits-1"),
        ("milepost", "stall-produce,stall-produce-wide,stall-fetch,stall-list-offsets"),
        ("milepost", "stall-list-groups,stall-describe-groups,stall-offset-fetch,stall-regex"),
        ("milepost", "steady"),
        ("milepost", "deployment"),
        ("milepost", "consumers,consumers-doubled"),
        ("milepost", "consumers-patient,consumers-fetching,consumers-franz-go"),
        ("threaded", "commits-64-tls,tail-16-tls,produce-zstd"),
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
    if workloads == "steady":
        assert figures["steady"]["commit_p99_9_ms"]["median"] > 0
    if server == "threaded":
        assert all(one["node_thread_cpu_us_per_request"]["median"] < one["server_cpu_us_per_request"]["median"] for one in figures.values())
    assert not list(tmp_path.iterdir())


def test_tools(pytestconfig, tmp_path):
    program = pytestconfig.getoption("--bench")
    if not program:
        pytest.skip("needs `bench`, which the Rust tests build")
    command = [program, "tools", "--rounds=1", "--scale=0.002", "--format=json", f"--folder={tmp_path}"]
    command.append(f"--binary={pytestconfig.getoption('--milepost')}")
    command.append("--only=describe-1000,doctor-1000,describe-10000,doctor-10000,reset")
    done = subprocess.run(command, capture_output=True, text=True, timeout=5 * PATIENCE_SECONDS)
    assert done.returncode == 0, done.stderr
    tasks = {task["name"]: task["servers"] for task in json.loads(done.stdout)["workloads"]}
    assert [len(tools) for tools in tasks.values()] == [2, 1, 2, 1, 2], tasks
    for tools in tasks.values():
        assert all(tool["figures"]["time_ms"]["median"] and tool["figures"]["memory_mb"]["median"] for tool in tools.values())
    assert not list(tmp_path.iterdir())


def test_tools_at_a_distance(pytestconfig, tmp_path):
    program = pytestconfig.getoption("--bench")
    if not program:
        pytest.skip("needs `bench`, which the Rust tests build")
    command = [program, "tools", "--rounds=1", "--delay-ms=200", "--format=json", f"--folder={tmp_path}"]
    command += [f"--binary={pytestconfig.getoption('--milepost')}", "--only=everyday-describe,everyday-reset,everyday-delete"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=5 * PATIENCE_SECONDS)
    assert done.returncode == 0, done.stderr
    tasks = json.loads(done.stdout)["workloads"]
    assert [list(task["ratios"]) for task in tasks] == [["kafka"]] * 3
    # No machine is fast enough to save the round trips for the connection, the versions, the coordinator and the offsets.
    assert all(tool["figures"]["time_ms"]["median"] > 4 * 200 for task in tasks for tool in task["servers"].values())


def test_tools_beside_a_baseline(pytestconfig, tmp_path):
    program, milepost = pytestconfig.getoption("--bench"), pytestconfig.getoption("--milepost")
    if not program:
        pytest.skip("needs `bench`, which the Rust tests build")
    command = [program, "tools", "--rounds=1", "--scale=0.002", "--format=json", f"--folder={tmp_path}"]
    command += [f"--binary={milepost}", f"--baseline={milepost}"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=5 * PATIENCE_SECONDS)
    assert done.returncode == 0, done.stderr
    ratios = {task["name"]: task["ratios"] for task in json.loads(done.stdout)["workloads"]}
    others = ["first-run", "first-run", "smaller-log", "group-history", "group-history"]
    assert [column for columns in ratios.values() for column in columns] == ["baseline"] * 19 + others
    assert ratios["first-doctor"]["baseline"].keys() == {"time_ms", "memory_mb", "traffic_mb"}
    assert ratios["exporter-traffic"]["baseline"]["traffic_mb"]["median"] > 0
    assert not list(tmp_path.iterdir())


@pytest.mark.skipif(shutil.which("valgrind") is None, reason="no valgrind on this machine")
def test_instructions(pytestconfig, tmp_path):
    program, milepost = pytestconfig.getoption("--bench"), pytestconfig.getoption("--milepost")
    if not program:
        pytest.skip("needs `bench`, which the Rust tests build")

    def count(*flags: str) -> dict[str, float]:
        command = [program, "instructions", f"--binary={milepost}", *flags]
        done = subprocess.run(command, capture_output=True, text=True, timeout=10 * PATIENCE_SECONDS)
        assert done.returncode == 0, done.stderr
        return {name: float(figure) for name, figure in re.findall(r"^(\w+) +([\d.]+)", done.stdout, re.MULTILINE)}

    # The history works by the clock, so its count is less exact.
    without_history = "--set=milepost.history.enable=false"
    short = count("--rounds=20", without_history, f"--baseline={milepost}", f"--profiles={tmp_path}")
    assert short["commits"] == 20 * 64 and short["ratio"] == pytest.approx(1, abs=0.03)
    assert sorted(path.name for path in tmp_path.iterdir()) == ["baseline.callgrind", "milepost.callgrind"]
    long = count("--rounds=60", "--baseline-without-history")
    assert long["baseline"] == pytest.approx(short["milepost"], rel=0.05), "the start and the warm-up do not count"
    assert long["ratio"] > 1.05 and long["ratio"] == pytest.approx(long["milepost"] / long["baseline"], abs=0.001)
