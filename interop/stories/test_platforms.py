"""The product and its tests compile for macOS and for Linux on ARM, and a build for Windows stops with one message.

Nothing is linked or run for these platforms. The workflow `ci.yml` runs the tests on them.
"""

import os
import pathlib
import re
import signal
import subprocess

import pytest

from harness.patience import wait_until

# The first check of a target compiles every dependency.
pytestmark = [pytest.mark.own_binary, pytest.mark.timeout(3600)]

ROOT = pathlib.Path(__file__).parents[2]
WINDOWS = "x86_64-pc-windows-msvc"
# The values of `links` in the crates whose build scripts would need a C compiler for the target.
C_LIBRARIES = ["rdkafka", "ring_core_0_17_14_", "zstd"]
UNIX_INTERFACE = re.compile(r"std::os::(unix|fd)|rustix::|signal::unix|signal_hook::")
WATCHER = ROOT / "crates/cli/src/commands/test/end_with_parent.sh"


def cargo(target, *arguments):
    """Runs cargo for a target, without building C code."""
    flags = ["--locked", "--quiet", "--color=never", f"--target={target}"]
    flags += [f"--config=target.{target}.{library}.rustc-link-lib=[]" for library in C_LIBRARIES]
    # SQLite's build script must run, because it also writes the bindings. With this variable it compiles nothing.
    variables = {**os.environ, "LIBSQLITE3_SYS_USE_PKG_CONFIG": "1"}
    return subprocess.run(["cargo", *arguments, *flags], cwd=ROOT, env=variables, capture_output=True, text=True, check=False)


@pytest.mark.parametrize("target", ["aarch64-apple-darwin", "aarch64-unknown-linux-gnu"])
@pytest.mark.parametrize("selection", [[], ["--package=milepost-consumer"]], ids=["default", "consumer"])
def test_what_cargo_test_builds_compiles_without_warnings(target, selection):
    checked = cargo(target, "check", "--all-targets", "--keep-going", *selection)

    assert checked.returncode == 0 and "warning" not in checked.stderr, checked.stderr


def test_an_installation_on_windows_stops_with_one_message(tmp_path):
    installed = cargo(WINDOWS, "install", "--path", "crates/cli", "--debug", "--root", tmp_path)

    # Cargo adds lines of its own, which name the crate that has failed.
    errors = re.findall(r"^error(?!: could not compile|: failed to compile).*", installed.stderr, re.MULTILINE)
    assert installed.returncode != 0 and len(errors) == 1 and "WSL" in errors[0], installed.stderr


def test_on_windows_each_crate_with_unix_interfaces_waits_for_that_message():
    """Otherwise its errors could come first, depending on the order in which cargo builds."""

    def folders(*selection):
        listed = cargo(WINDOWS, "tree", "--edges=normal", "--prefix=none", "--package=milepost-cli", *selection)
        assert listed.returncode == 0, listed.stderr
        return {pathlib.Path(folder) for folder in re.findall(r"\((/[^)]*)\)", listed.stdout)}

    def uses_unix(crate):
        return any(UNIX_INTERFACE.search(file.read_text()) for file in (crate / "src").rglob("*.rs"))

    for_unix = set(filter(uses_unix, folders()))

    assert ROOT / "crates/broker/engine" in for_unix
    assert for_unix <= folders("--invert=milepost-unix-only")


def test_the_consumer_library_compiles_for_windows():
    checked = cargo(WINDOWS, "check", "--package=milepost-consumer")

    assert checked.returncode == 0 and "warning" not in checked.stderr, checked.stderr


def running(pattern):
    """The ids of the processes whose command line ends with this pattern."""
    return subprocess.run(["pgrep", "--full", f"{pattern}$"], capture_output=True, text=True, check=False).stdout.split()


@pytest.mark.parametrize("killed", ["parent", "command"])
def test_the_watcher_of_macos_ends_a_command_with_its_parent_and_then_itself(killed):
    """The parent stands for `milepost test`. Nobody waits for it until the command has ended, as in a test that first reads the output."""
    parent_program = 'sh -c \'trap "echo terminated; exit" TERM; echo $$; while :; do sleep 0.1; done\' & wait'
    with subprocess.Popen(["sh", "-c", parent_program], stdout=subprocess.PIPE, text=True) as parent:
        command = int(parent.stdout.readline())
        subprocess.run(["sh", WATCHER, str(command), str(parent.pid)], check=True)
        watcher = f"{WATCHER.name} {command} {parent.pid}"
        assert running(watcher)

        os.kill(parent.pid if killed == "parent" else command, signal.SIGKILL)

        assert parent.stdout.read() == ("terminated\n" if killed == "parent" else "")
    wait_until(lambda: not running(watcher), "the watcher did not end")
