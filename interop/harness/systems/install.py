"""Downloads and builds the programs of other systems when a story first needs them."""

import contextlib
import fcntl
import hashlib
import os
import pathlib
import shutil
import subprocess
from collections.abc import Callable, Iterator

INTEROP = pathlib.Path(__file__).resolve().parents[2]
# These servers and clients run briefly, so a quick start counts more than fast code.
JAVA = ("java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xshare:auto")


def cache() -> pathlib.Path:
    """The folder for all of them. `cargo xtask` sets the variable."""
    return pathlib.Path(os.environ.get("INTEROP_CACHE", INTEROP.parent / "target" / "interop")) / "systems"


@contextlib.contextmanager
def locked(name: str) -> Iterator[None]:
    cache().mkdir(parents=True, exist_ok=True)
    with open(cache() / f"{name}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def once(name: str, recipe: str, make: Callable[[pathlib.Path], object]) -> pathlib.Path:
    """The folder `name`, which `make` fills whenever the recipe has changed."""
    folder, stamp = cache() / name, cache() / f"{name}.stamp"
    digest = hashlib.sha256(recipe.encode()).hexdigest()
    with locked(name):
        if not (stamp.exists() and stamp.read_text() == digest):
            stamp.unlink(missing_ok=True)
            shutil.rmtree(folder, ignore_errors=True)
            folder.mkdir()
            make(folder)
            stamp.write_text(digest)
    return folder


def jars(name: str) -> pathlib.Path:
    """The folder with the dependencies of `interop/systems/NAME/pom.xml`."""
    pom = INTEROP / "systems" / name / "pom.xml"
    command = ["mvn", "--quiet", "--batch-mode", "--file", str(pom), "dependency:copy-dependencies"]
    return once(name, pom.read_text(), lambda folder: subprocess.run([*command, f"-DoutputDirectory={folder}"], check=True))


def class_path(name: str) -> str:
    """These dependencies, and the compiled Java files beside the pom."""
    libraries = f"{jars(name)}/*"
    sources = sorted((INTEROP / "systems" / name).glob("*.java"))
    if not sources:
        return libraries
    command = ["javac", "-Xlint:all,-processing,-path,-classfile", "-Werror", "-proc:none", "-cp", libraries, *map(str, sources)]
    recipe = "".join(source.read_text() for source in sources)
    classes = once(f"{name}-classes", recipe, lambda folder: subprocess.run([*command, "-d", str(folder)], check=True))
    return f"{libraries}:{classes}"


def go_program(name: str, module: str, *flags: str) -> pathlib.Path:
    """The program `name` of a Go module with its version."""

    def make(folder: pathlib.Path) -> None:
        subprocess.run(["go", "install", *flags, module], env={**os.environ, "GOTOOLCHAIN": "local", "GOBIN": str(folder)}, check=True)

    return once(name, f"{module} {flags}", make) / name
