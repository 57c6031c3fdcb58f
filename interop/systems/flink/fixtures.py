"""Writes the files in `tests/flink/2.2` again. From `interop`: `python -m systems.flink.fixtures MILEPOST [CLASS_PATH FOLDER]`.

With a class path, it uses that Flink instead of the one in `pom.xml`, and writes into the folder.
"""

import pathlib
import shutil
import sys

from harness import wire
from harness.server import Milepost
from harness.systems import install
from harness.systems.flink import KINDS, Flink, append

# The files contain this path.
WORK = pathlib.Path("/tmp/flink")


def keep(checkpoint: pathlib.Path, to: pathlib.Path) -> None:
    """Copies the metadata, and the files with the state of a source."""
    for file in [*checkpoint.iterdir(), *(checkpoint.parent / "taskowned").rglob("*")]:
        if file.is_file() and (file.name == "_metadata" or b"SourceReaderState" in file.read_bytes()):
            copy = to / file.relative_to(checkpoint.parent if checkpoint.name.startswith("chk-") else checkpoint)
            copy.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(file, copy)


def main(milepost: str, class_path: str | None = None, folder: str | None = None) -> None:
    fixtures = pathlib.Path(folder or install.INTEROP.parent / "tests/flink/2.2")
    WORK.mkdir()
    server = Milepost([milepost, "serve"], str(WORK / "server")).start()
    flink = Flink(server, WORK, class_path)
    try:
        with server.connect() as connection:
            wire.create_topic(connection, "orders", 3)
            wire.create_topic(connection, "refunds")
        append(server, "orders", 0, range(1, 8))
        append(server, "orders", 1, range(8, 11))
        append(server, "refunds", 0, range(11, 13))
        for kind in KINDS:
            topics, count = ("orders,refunds", 12) if kind == "several-sources" else ("orders", 10)
            state = flink.run(kind, topics, kind, count)
            shutil.rmtree(fixtures / kind, ignore_errors=True)
            keep(state.folder, fixtures / kind)
    finally:
        flink.close()
        server.end()
        shutil.rmtree(WORK)


if __name__ == "__main__":
    main(*sys.argv[1:])
