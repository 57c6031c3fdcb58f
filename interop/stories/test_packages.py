"""Each package is installed and used as a new user would, with the examples of its description."""

import hashlib
import os
import pathlib
import re
import shutil
import site
import subprocess
import sys
import tarfile
import tempfile
import zipfile
from contextlib import ExitStack

import pytest

from harness import packages as made
from harness.packages import run
from harness.page import BLOCK, DOCS

pytestmark = pytest.mark.own_binary

REPOSITORY = made.SOURCES.parent
CHECKS = REPOSITORY / "interop/packages"
LICENCES = {"LICENSE", "NOTICE", "THIRD-PARTY.txt"}


def one(packages, pattern):
    (found,) = packages.glob(pattern)
    return found


def check_test_mode(*program, **options):
    """The installed program is both the server and its client."""
    assert run(*program, "test", "--", *program, "topic", "create", "orders", **options) == "created orders\n"


def test_the_wheel_brings_a_server_for_pytest(packages, tmp_path):
    install_and_run_pytest(tmp_path, "--no-index", one(packages, "*.whl"))


@pytest.mark.timeout(3600)
def test_pip_builds_the_program_from_the_repository(tmp_path):
    """Its suite has made the same release build, so cargo has nothing left to compile."""
    install_and_run_pytest(tmp_path, REPOSITORY)


@pytest.mark.timeout(3600)
def test_pip_builds_the_program_from_a_git_url(tmp_path):
    # Cargo would compile all our crates again in pip's clone, so it runs in the working tree.
    cargo = tmp_path / "cargo"
    cargo.write_text('#!/bin/sh\ncd "$WORKING_TREE" && exec cargo "$@"\n')
    cargo.chmod(0o755)
    variables = {**os.environ, "CARGO": str(cargo), "WORKING_TREE": str(REPOSITORY)}
    install_and_run_pytest(tmp_path, f"git+{REPOSITORY.as_uri()}", env=variables)


def test_pip_says_that_it_needs_rust(tmp_path):
    command = [sys.executable, "-m", "pip", "wheel", "--wheel-dir", tmp_path, REPOSITORY]
    ran = subprocess.run(command, env={**os.environ, "CARGO": str(tmp_path / "cargo")}, capture_output=True, text=True)
    assert ran.returncode != 0 and "install Rust" in ran.stderr and "Traceback" not in ran.stderr, ran.stderr


def test_the_wheel_needs_no_tools_of_other_packages(pytestconfig, tmp_path):
    for tool in ("npm", "mvn", "javac", "jar", "dpkg-deb", "apt-get"):
        (tmp_path / tool).symlink_to(shutil.which("false"))
    folder = tmp_path / "packages"
    flags = ["--only", "wheel", "--program", pytestconfig.getoption("--cli"), "--folder", folder]
    run(pytestconfig.getoption("--packager"), "package", *flags, env={**os.environ, "PATH": f"{tmp_path}:{os.environ['PATH']}"})
    wheel = one(folder, "*.whl")
    assert {path.name for path in folder.iterdir()} == {wheel.name, "SHA256SUMS"}
    with zipfile.ZipFile(wheel) as package:
        assert LICENCES | {"milepost", "pytest_plugin.py"} <= set(map(os.path.basename, package.namelist()))


def install_and_run_pytest(tmp_path, *source, **options):
    environment = tmp_path / "venv"
    run(sys.executable, "-m", "venv", environment)
    python = environment / "bin/python"
    run(python, "-m", "pip", "install", "--quiet", *source, **options)
    # The user has pytest and a client already: those of the stories.
    folder = run(python, "-c", "import site; print(site.getsitepackages()[0])").strip()
    with open(os.path.join(folder, "stories.pth"), "w") as path:
        path.write(site.getsitepackages()[0])
    (tmp_path / "test_orders.py").write_text(made.example("python/README.md", "python"))
    shutil.copy(CHECKS / "fixture_checks.py", tmp_path / "test_fixture.py")
    (tmp_path / "pytest.ini").write_text("[pytest]\nmilepost_settings =\n    num.partitions=3\n")
    assert "8 passed" in run(python, "-m", "pytest", "-p", "no:cacheprovider", tmp_path, cwd=tmp_path)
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
    check_test_mode("npx", "milepost", cwd=tmp_path)


def test_the_jar_brings_a_server_for_junit(packages, pytestconfig, tmp_path):
    clients = pytestconfig.getoption("--java-class-path")
    if not clients:
        pytest.skip("no JDK with Maven on this machine")
    (tmp_path / "OrdersTest.java").write_text(made.example("java/README.md", "java"))
    class_path = f"{one(packages, '*.jar')}:{clients}:{tmp_path}"
    run("javac", "-proc:none", "-cp", class_path, "-d", tmp_path, tmp_path / "OrdersTest.java", CHECKS / "ExtensionTest.java")
    launcher = ["org.junit.platform.console.ConsoleLauncher", "execute", "--scan-class-path", tmp_path]
    assert "5 tests successful" in run("java", "-cp", class_path, *launcher)


def test_the_packages_for_languages_have_the_licences(packages):
    for pattern in ("*.whl", "*.jar"):
        with zipfile.ZipFile(one(packages, pattern)) as package:
            assert LICENCES <= set(map(os.path.basename, package.namelist())), pattern
    with tarfile.open(one(packages, "milepost-*-*-*.tgz")) as package:
        assert LICENCES <= set(map(os.path.basename, package.getnames()))


def test_the_installer_checks_what_it_downloads(packages, tmp_path):
    run("sh", packages / "install.sh", "bin", cwd=tmp_path)
    check_test_mode(tmp_path / "bin/milepost")

    damaged = tmp_path / "damaged"
    damaged.mkdir()
    archive = one(packages, "milepost-*-*-*.tar.gz")
    (damaged / archive.name).write_bytes(archive.read_bytes() + b"!")
    (damaged / "SHA256SUMS").write_bytes((packages / "SHA256SUMS").read_bytes())
    installer = (packages / "install.sh").read_text().replace(str(packages), str(damaged))
    refused = subprocess.run(["sh", "-s", "--", tmp_path / "other"], input=installer, text=True, stderr=subprocess.PIPE)
    assert refused.returncode == 1 and "the checksum" in refused.stderr
    assert not (tmp_path / "other").exists()


def test_the_installer_succeeds_only_with_a_program_that_runs(packages, tmp_path):
    def install(folder, **options):
        return subprocess.run(["sh", packages / "install.sh", folder], cwd=tmp_path, capture_output=True, text=True, **options)

    assert install("--help").returncode == 2 and not list(tmp_path.iterdir())
    (tmp_path / "clones/milepost").mkdir(parents=True)
    assert install("clones").returncode == 1 and not list((tmp_path / "clones/milepost").iterdir())

    assert install("bin", umask=0o077).stdout.startswith("installed milepost ")
    assert [(tmp_path / name).stat().st_mode & 0o777 for name in ("bin", "bin/milepost")] == [0o755, 0o755]

    # This chmod has the effect of a file system that is mounted with noexec.
    chmod = tmp_path / "chmod"
    chmod.write_text(f'#!/bin/sh\nexec {shutil.which("chmod")} 644 "$2"\n')
    chmod.chmod(0o755)
    refused = install("bin", env={**os.environ, "PATH": f"{tmp_path}:{os.environ['PATH']}"})
    assert refused.returncode == 1 and "does not run" in refused.stderr
    assert os.listdir(tmp_path / "bin") == ["milepost"]
    run(tmp_path / "bin/milepost", "--version")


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
    check_test_mode(tmp_path / "usr/bin/milepost")
    assert (tmp_path / "usr/share/man/man1/milepost-group-reset.1.gz").exists()
    assert "Apache License" in (tmp_path / "usr/share/doc/milepost/copyright").read_text()


def follow_the_page(tool, packages, folder, environment):
    """Runs the commands for a tool in docs/install.md, in a folder that has the packages where a clone has them."""
    (block,) = [text for _, text in BLOCK.findall((DOCS / "install.md").read_text()) if text.startswith(f"{tool} ")]
    (folder / "target").mkdir()
    (folder / "target/packages").symlink_to(packages)
    return run("bash", "-ec", block, cwd=folder, env=environment)


def check_installation(prefix, bash_folder):
    check_test_mode(prefix / "bin/milepost")
    assert ".TH" in (prefix / "share/man/man1/milepost-group-reset.1").read_text()
    assert "milepost" in run("bash", "-ec", 'source "$0"; complete -p milepost', prefix / bash_folder / "milepost")
    for script in ("zsh/site-functions/_milepost", "fish/vendor_completions.d/milepost.fish"):
        assert "milepost" in (prefix / "share" / script).read_text()
    assert set(os.listdir(prefix / "share/doc/milepost")) == LICENCES


@pytest.fixture
def nix(tmp_path):
    """The environment of a new user of Nix, with an empty store and no binary cache."""
    if not shutil.which("nix"):
        pytest.skip("no Nix on this machine")
    (tmp_path / "home").mkdir()
    settings = ["experimental-features = nix-command flakes", "substituters =", "build-users-group ="]
    # The builders get nothing from this machine, not even a shell.
    settings += ["sandbox = true", "sandbox-paths ="]
    return {
        "PATH": os.environ["PATH"],
        "HOME": str(tmp_path / "home"),
        "NIX_CONFIG": "\n".join(settings),
        **{f"NIX_{kind.upper()}_DIR": str(tmp_path / "nix" / kind) for kind in ("store", "state", "log", "conf")},
    }


def test_nix_runs_and_installs_the_flake(packages, nix, tmp_path):
    assert re.search(r"^milepost \d", follow_the_page("nix", packages, tmp_path, nix), re.MULTILINE)
    run("nix", "flake", "check", (packages / "milepost-flake.tar").as_uri(), env=nix)
    profile = tmp_path / "home/.nix-profile"
    check_installation(profile, "share/bash-completion/completions")
    # Otherwise the garbage collector would remove the program.
    assert "milepost-unpacked" in run("nix", "path-info", "--recursive", profile.resolve(), env=nix)


def test_homebrew_installs_tests_and_removes_the_formula(packages, pytestconfig, tmp_path):
    brew = pytestconfig.getoption("--brew")
    if not brew:
        pytest.skip("no --brew: this story needs Homebrew, and changes its installation")
    environment = {**os.environ, "PATH": f"{os.path.dirname(brew)}{os.pathsep}{os.environ['PATH']}"}
    prefix = pathlib.Path(run(brew, "--prefix").strip())
    tap = pathlib.Path(run(brew, "--repository", "local/milepost").strip())
    assert not tap.exists() and not (prefix / "opt/milepost").exists(), "this Homebrew has milepost already"
    with ExitStack() as afterwards:
        afterwards.callback(run, brew, "untap", "local/milepost")
        afterwards.callback(run, brew, "uninstall", "--force", "local/milepost/milepost")
        follow_the_page("brew", packages, tmp_path, environment)
        check_installation(prefix, "etc/bash_completion.d")
        assert "milepost test -- echo ok" in run(brew, "test", "local/milepost/milepost")
    assert not os.path.lexists(prefix / "bin/milepost")


# The name of each platform in its archive, in Nix, and in Homebrew.
PLATFORMS = [
    ("linux-x86_64", "x86_64-linux", ("linux", "intel")),
    ("linux-aarch64", "aarch64-linux", ("linux", "arm")),
    ("darwin-x86_64", "x86_64-darwin", ("macos", "intel")),
    ("darwin-arm64", "aarch64-darwin", ("macos", "arm")),
]


@pytest.fixture
def archives(pytestconfig, tmp_path):
    """The archives of a finished release by their platforms. Each contains only a file with the name of its platform."""
    version = run(pytestconfig.getoption("--cli"), "--version").split()[1]
    release = tmp_path / "release"
    release.mkdir()
    paths = {platform: release / f"milepost-{version}-{platform}.tar.gz" for platform, _, _ in PLATFORMS}
    for platform, path in paths.items():
        with tarfile.open(path, "w:gz") as archive:
            archive.addfile(tarfile.TarInfo(f"milepost/{platform}"))
    run(pytestconfig.getoption("--packager"), "package", "--finish", "--folder", release)
    return paths


def test_the_formula_has_the_address_and_checksum_of_each_platform(archives):
    for platform, _, (system, processor) in PLATFORMS:
        archive = archives[platform]
        formula = archive.with_name("milepost.rb").read_text()
        found = re.search(rf'on_{system} do.*?on_{processor} do\s+url "(.*?)"\s+sha256 "(.*?)"', formula, re.DOTALL)
        assert found.groups() == (archive.as_uri(), hashlib.sha256(archive.read_bytes()).hexdigest())


def test_the_flake_takes_the_archive_of_each_platform_unless_it_is_damaged(archives, nix, tmp_path):
    for platform, system, _ in PLATFORMS:
        archive = archives[platform]
        build = ["nix", "build", f"{archive.with_name('milepost-flake.tar').as_uri()}#packages.{system}.default"]
        intact = archive.read_bytes()
        archive.write_bytes(intact + b"!")
        # Nix remembers a download by its address, even a damaged one.
        other_cache = {**nix, "XDG_CACHE_HOME": str(tmp_path / "cache")}
        refused = subprocess.run(build, cwd=tmp_path, env=other_cache, stderr=subprocess.PIPE, text=True)
        assert refused.returncode != 0 and "hash mismatch" in refused.stderr, refused.stderr
        archive.write_bytes(intact)
        run(*build, cwd=tmp_path, env=nix)
        assert (tmp_path / "result" / platform).exists()
