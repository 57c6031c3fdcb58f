"""Runs one long trial of the server, and prints its figures. Start it in `interop/` with `python3 -m trials`."""

import argparse
import pathlib
import tempfile

from trials import sizes, year
from trials.subject import Subject


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python3 -m trials")
    parser.add_argument("trial", choices=["year", "pairs", "extents"])
    parser.add_argument("--milepost", required=True, help="the program to try")
    parser.add_argument("--cluster", action="store_true", help="use PostgreSQL as a store; extents always does")
    parser.add_argument("--minutes", type=float, default=60, help="the length of the year")
    parser.add_argument("--count", type=int, default=0, help="the number of pairs or extents")
    parser.add_argument("--megabytes", type=float, default=500, help="the size of the load that is measured beside them")
    parser.add_argument("--bench", help="the program bench, which makes the extents")
    arguments = parser.parse_args()
    if arguments.trial == "extents" and not arguments.bench:
        parser.error("extents needs --bench")
    if arguments.trial == "pairs" and arguments.count < sizes.PARTITIONS:
        parser.error(f"pairs needs a --count of at least {sizes.PARTITIONS}")
    return arguments


def main() -> None:
    arguments = parse()
    is_year = arguments.trial == "year"
    is_cluster = arguments.cluster or arguments.trial == "extents"
    nodes = (2 if is_year else 1) if is_cluster else 0
    with tempfile.TemporaryDirectory(prefix="trial-") as name:
        folder = pathlib.Path(name)
        folder.chmod(0o755)
        with Subject(arguments.milepost, folder, year.SETTINGS if is_year else {}, nodes) as subject:
            try:
                if is_year:
                    year.run(subject, arguments.minutes)
                elif arguments.trial == "pairs":
                    sizes.run_pairs(subject, arguments.count, arguments.megabytes)
                else:
                    sizes.run_extents(subject, arguments.count, arguments.megabytes, arguments.bench)
            finally:
                for log in sorted(folder.glob("server-*/server.log")):
                    print(*[line for line in log.read_text().splitlines() if " INFO " not in line][-10:], sep="\n")


if __name__ == "__main__":
    main()
