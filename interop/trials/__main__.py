"""Runs one long trial of the server, and prints its figures. Start it in `interop/` with `python3 -m trials`."""

import argparse
import pathlib
import tempfile

from trials import garbage, producers, restarts, sizes, year
from trials.subject import Subject

# The number of servers of each trial in a cluster, and their settings.
TRIALS = {
    "year": (2, year.SETTINGS),
    "pairs": (1, {}),
    "extents": (1, {}),
    "idle": (1, {}),
    "garbage": (2, garbage.SETTINGS),
    "restarts": (3, restarts.SETTINGS),
    "producers": (1, {}),
}


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python3 -m trials")
    parser.add_argument("trial", choices=TRIALS)
    parser.add_argument("--milepost", required=True, help="the program to try")
    parser.add_argument("--cluster", action="store_true", help="run year or pairs on PostgreSQL; the others always use a store")
    parser.add_argument("--s3", help="the program versitygw, as the store of restarts or producers")
    parser.add_argument("--old", help="an earlier release, which restarts or garbage update from")
    parser.add_argument("--minutes", type=float, default=60, help="the length of the year")
    parser.add_argument("--count", type=int, default=0, help="the number of pairs, extents or partitions")
    parser.add_argument("--megabytes", type=float, default=500, help="the size of the load that is measured beside them")
    parser.add_argument("--bench", help="the program bench, which makes the extents")
    arguments = parser.parse_args()
    if arguments.trial == "extents" and not arguments.bench:
        parser.error("extents needs --bench")
    if arguments.trial in ("pairs", "idle", "restarts") and arguments.count < sizes.PARTITIONS:
        parser.error(f"{arguments.trial} needs a --count of at least {sizes.PARTITIONS}")
    return arguments


def main() -> None:
    arguments = parse()
    nodes, settings = TRIALS[arguments.trial]
    if arguments.trial in ("year", "pairs") and not arguments.cluster:
        nodes = 0
    with tempfile.TemporaryDirectory(prefix="trial-") as name:
        folder = pathlib.Path(name)
        folder.chmod(0o755)
        with Subject(arguments.milepost, folder, settings, nodes, arguments.s3) as subject:
            try:
                if arguments.trial == "year":
                    year.run(subject, arguments.minutes)
                elif arguments.trial == "pairs":
                    sizes.run_pairs(subject, arguments.count, arguments.megabytes)
                elif arguments.trial == "idle":
                    sizes.run_idle(subject, arguments.count)
                elif arguments.trial == "garbage":
                    garbage.run(subject, int(arguments.megabytes), arguments.old)
                elif arguments.trial == "restarts":
                    restarts.run(subject, arguments.count, arguments.megabytes, arguments.old)
                elif arguments.trial == "producers":
                    producers.run(subject)
                else:
                    sizes.run_extents(subject, arguments.count, arguments.megabytes, arguments.bench)
            finally:
                for log in sorted(folder.glob("server-*/server.log")):
                    print(*[line for line in log.read_text().splitlines() if " INFO " not in line][-10:], sep="\n")


if __name__ == "__main__":
    main()
