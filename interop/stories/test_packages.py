"""Each package is installed and used as a new user would, with the examples of its description."""

import os
import shutil
import site
import subprocess
import sys
import tempfile

import pytest

from harness import packages as made
from harness.packages import run

pytestmark = pytest.mark.own_binary

CHECKS = made.SOURCES.parent / "interop/packages"


def one(packages, pattern):
    (found,) = packages.glob(pattern)
    return found


def test_the_wheel_brings_a_server_for_pytest(packages, tmp_path):
    environment = tmp_path / "venv"
    run(sys.executable, "-m", "venv", environment)
    python = environment / "bin/python"
    run(python, "-m", "pip", "install", "--quiet", "--no-index", one(packages, "*.whl"))
    # The user has pytest and a client already: those of the stories.
    folder = run(python, "-c", "import site; print(site.getsitepackages()[0])").strip()
    with open(os.path.join(folder, "stories.pth"), "w") as path:
        path.write(site.getsitepackages()[0])
    (tmp_path / "test_orders.py").write_text(made.example("python/README.md", "python"))
    shutil.copy(CHECKS / "fixture_checks.py", tmp_path / "test_fixture.py")
    (tmp_path / "pytest.ini").write_text("[pytest]\nmilepost_settings =\n    num.partitions=3\n")
    assert "6 passed" in run(python, "-m", "pytest", "-p", "no:cacheprovider", tmp_path, cwd=tmp_path)
    assert run(environment / "bin/milepost", "--version").startswith("milepost ")


def test_the_npm_packages_bring_a_server_for_nodes_tests(packages, pytestconfig, tmp_path):
    clients = pytestconfig.getoption("--javascript")
    if not clients:
        pytest.skip("no Node with npm on this machine")
    (tmp_path / "package.json").write_text('{ "private": true }')
    archives = packages.glob("*.tgz")
    run("npm", "install", "--loglevel=error", *archives, os.path.join(clients, "node_modules/kafkajs"), cwd=tmp_path)
    (tmp_path / "orders.test.mjs").write_text(made.example("node/README.md", "js"))
    shutil.copy(CHECKS / "function.test.mjs", tmp_path)
    run("node", "--test", "orders.test.mjs", "function.test.mjs", cwd=tmp_path)
    assert run("npx", "milepost", "test", "--", "echo", "works", cwd=tmp_path) == "works\n"


def test_the_jar_brings_a_server_for_junit(packages, pytestconfig, tmp_path):
    clients = pytestconfig.getoption("--java-class-path")
    if not clients:
        pytest.skip("no JDK with Maven on this machine")
    (tmp_path / "OrdersTest.java").write_text(made.example("java/README.md", "java"))
    class_path = f"{one(packages, '*.jar')}:{clients}:{tmp_path}"
    run("javac", "-proc:none", "-cp", class_path, "-d", tmp_path, tmp_path / "OrdersTest.java", CHECKS / "ExtensionTest.java")
    launcher = ["org.junit.platform.console.ConsoleLauncher", "execute", "--scan-class-path", tmp_path]
    assert "4 tests successful" in run("java", "-cp", class_path, *launcher)


def test_the_installer_checks_what_it_downloads(packages, tmp_path):
    run("sh", packages / "install.sh", "bin", cwd=tmp_path)
    assert run(tmp_path / "bin/milepost", "test", "--", "echo", "works") == "works\n"

    damaged = tmp_path / "damaged"
    damaged.mkdir()
    archive = one(packages, "*.tar.gz")
    (damaged / archive.name).write_bytes(archive.read_bytes() + b"!")
    (damaged / "SHA256SUMS").write_bytes((packages / "SHA256SUMS").read_bytes())
    installer = (packages / "install.sh").read_text().replace(str(packages), str(damaged))
    refused = subprocess.run(["sh", "-s", "--", tmp_path / "other"], input=installer, text=True, stderr=subprocess.PIPE)
    assert refused.returncode == 1 and "the checksum" in refused.stderr
    assert not (tmp_path / "other").exists()


@pytest.fixture
def keyring():
    """The environment of a gpg with a new key for release@example.org."""
    if not shutil.which("gpg-agent"):
        pytest.skip("no GnuPG on this machine")
    # The paths of pytest are too long for the socket of the agent.
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as home:
        environment = {**os.environ, "GNUPGHOME": home}
        run("gpg", "--batch", "--passphrase=", "--quick-generate-key", "release@example.org", "ed25519", env=environment)
        yield environment
        run("gpgconf", "--kill", "all", env=environment)


def test_the_signature_covers_every_file_of_a_release(packages, pytestconfig, keyring, tmp_path):
    release = shutil.copytree(packages, tmp_path / "release")
    finish = [pytestconfig.getoption("--packager"), "package", "--finish", "--folder", release]
    run(*finish, "--url", "https://example.org/v1", "--sign", "release@example.org", env=keyring)
    verify = ["gpg", "--verify", "SHA256SUMS.asc", "SHA256SUMS"]
    run(*verify, cwd=release, env=keyring)
    checked = {line.split(":")[0] for line in run("sha256sum", "--check", "SHA256SUMS", cwd=release).splitlines()}
    assert set(os.listdir(release)) - checked == {"SHA256SUMS", "SHA256SUMS.asc"}

    with open(release / "SHA256SUMS", "a") as checksums:
        checksums.write(f"{'0' * 64}  forged\n")
    assert subprocess.run(verify, cwd=release, env=keyring).returncode == 1


def test_the_debian_package_has_manual_pages_and_licences(packages, tmp_path):
    database = tmp_path / "var/lib/dpkg"
    for folder in ("info", "updates"):
        (database / folder).mkdir(parents=True)
    (database / "status").touch()
    run("dpkg", f"--root={tmp_path}", "--install", one(packages, "*.deb"))
    assert run(tmp_path / "usr/bin/milepost", "test", "--", "echo", "works") == "works\n"
    assert (tmp_path / "usr/share/man/man1/milepost-group-reset.1.gz").exists()
    assert "Apache License" in (tmp_path / "usr/share/doc/milepost/copyright").read_text()
