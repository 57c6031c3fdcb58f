"""Adds the program `milepost` to the wheel, which is then for one platform."""

import json
import os
import shutil
import subprocess
import sysconfig

from hatchling.builders.hooks.plugin.interface import BuildHookInterface


def build(root: str) -> str:
    """Builds the program for this machine, and returns its path."""
    cargo = shutil.which(os.environ.get("CARGO", "cargo"))
    if cargo is None:
        raise SystemExit("cargo is not on the PATH, and pip needs it to build milepost; install Rust from https://rustup.rs")
    profile = os.environ.get("HATCH_CARGO_PROFILE", "release")
    command = [cargo, "build", "--locked", "--package", "milepost-cli", "--profile", profile, "--message-format=json-render-diagnostics"]
    built = subprocess.run(command, cwd=root, stdout=subprocess.PIPE, encoding="utf-8")
    if built.returncode != 0:
        raise SystemExit("cargo could not build milepost; its messages are above")
    # Cargo names the path, which depends on the user's configuration.
    messages = [json.loads(line) for line in built.stdout.splitlines()]
    (program,) = (one["executable"] for one in messages if one.get("executable") and one["target"]["name"] == "milepost")
    return program


class Program(BuildHookInterface):
    def initialize(self, version, build_data):
        build_data["pure_python"] = False
        if program := os.environ.get("MILEPOST_PROGRAM"):
            platform = os.environ["MILEPOST_PLATFORM"]
            build_data["extra_metadata"][os.environ["MILEPOST_LICENCES"]] = "THIRD-PARTY.txt"
        else:
            program = build(self.root)
            platform = sysconfig.get_platform().replace("-", "_").replace(".", "_")
        build_data["tag"] = f"py3-none-{platform}"
        # pip puts it into the folder of programs, where it is found like any other command.
        build_data["shared_scripts"][program] = "milepost"
