"""Plays faults on several clusters side by side, and prints the sum. `cargo xtask faults` runs this."""

import argparse
import json
import os
import pathlib
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from collections import Counter, defaultdict
from concurrent.futures import ThreadPoolExecutor

from faults.plan import KINDS
from harness import database

FAULTS_PER_SEED = 50
NAMESPACES = ("unshare", "--net", "--mount", "--pid", "--mount-proc", "--kill-child")
LINES_SHOWN = 50


class Failed(Exception):
    """A cluster broke a rule, or did not recover."""


def missing():
    """Why this machine cannot play faults, or None."""
    if os.geteuid() != 0 or not os.path.exists("/dev/net/tun"):
        return "the faults need network namespaces: run them as root on Linux, with /dev/net/tun"
    absent = [name for name in ("ip", "unshare", "setpriv") if shutil.which(name) is None]
    absent += [] if database.programs() else ["PostgreSQL"]
    return f"not installed: {', '.join(absent)}" if absent else None


def store_of(seed):
    return "s3" if seed % 2 else "postgres"


def play(binary, store_server, seed, count, only=None):
    """The result of one seed. After a failure, its folder stays."""
    folder = pathlib.Path(tempfile.mkdtemp(prefix=f"faults-{seed}-"))
    # PostgreSQL runs as another user.
    folder.chmod(0o755)
    arguments = map(str, (binary, store_server, store_of(seed), folder, seed, count, only or ""))
    # Everything ends with this process, even if it is killed.
    command = ["setpriv", "--pdeathsig", "KILL", *NAMESPACES, sys.executable, "-m", "faults.play", *arguments]
    with open(folder / "play.log", "w") as log:
        code = subprocess.run(command, cwd=pathlib.Path(__file__).parents[1], stdout=log, stderr=log).returncode
    if code != 0:
        last = (folder / "play.log").read_text().splitlines()[-LINES_SHOWN:]
        raise Failed("\n".join([*last, f"seed {seed} on {store_of(seed)} failed; {folder} has the logs"]))
    result = json.loads((folder / "result.json").read_text())
    shutil.rmtree(folder)
    return result


def report(results):
    """Prints the sums of {seed: result}."""
    for part in ("faults", "counts"):
        print()
        for name, count in sorted(sum((Counter(result[part]) for result in results.values()), Counter()).items()):
            print(f"{count:9}  {name}")
    pauses = defaultdict(list)
    for seed, result in results.items():
        for kind, seconds in result["pauses"].items():
            pauses[kind, store_of(seed)] += seconds
    print("\nseconds from a fault of the owner until groups answer a new connection")
    for (kind, store), seconds in sorted(pauses.items()):
        print(f"{kind:16}{store:10}{len(seconds):4} times, median {statistics.median(seconds):.2f}, longest {max(seconds):.2f}")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    for flag in ("--milepost", "--store-server"):
        parser.add_argument(flag, type=os.path.abspath, required=True)
    for flag in ("--faults", "--seed", "--clusters"):
        parser.add_argument(flag, type=int, required=True)
    parser.add_argument("--only", choices=KINDS)
    options = parser.parse_args()
    if reason := missing():
        sys.exit(reason)
    counts = [min(FAULTS_PER_SEED, rest) for rest in range(options.faults, 0, -FAULTS_PER_SEED)]
    results, began = {}, time.monotonic()

    def run(seed, count):
        try:
            results[seed] = play(options.milepost, options.store_server, seed, count, options.only)
            print(f"seed {seed} on {store_of(seed)}: {count} faults, no violation", flush=True)
        except Failed as failure:
            print(failure, flush=True)

    with ThreadPoolExecutor(options.clusters) as pool:
        list(pool.map(run, range(options.seed, options.seed + len(counts)), counts))
    report(results)
    print(f"\n{len(results)} of {len(counts)} seeds passed in {(time.monotonic() - began) / 60:.1f} minutes")
    sys.exit(len(results) < len(counts))


if __name__ == "__main__":
    main()
