"""MIT's KDC on loopback, and the build of milepost with the feature `kerberos`. Nothing here reads the machine's own Kerberos files."""

import json
import os
import pathlib
import socket
import subprocess

from harness.patience import PATIENCE_SECONDS, wait_until
from harness.server import free_port

ROOT = pathlib.Path(__file__).parents[2]
REALM = "MILEPOST.TEST"
WITH_FEATURE = ["--locked", "--bin", "milepost", "--features", "milepost-cli/kerberos"]


def build_program() -> pathlib.Path:
    """Builds the program with Kerberos. It gets a folder of its own, so that it does not replace the program of other stories."""
    metadata = subprocess.run(["cargo", "metadata", "--no-deps", "--format-version=1"], cwd=ROOT, stdout=subprocess.PIPE, check=True)
    folders = json.loads(metadata.stdout)
    target = pathlib.Path(folders["target_directory"]) / "kerberos"
    environment = {**os.environ, "CARGO_BUILD_BUILD_DIR": folders["build_directory"]}
    subprocess.run(["cargo", "build", *WITH_FEATURE, "--target-dir", target], cwd=ROOT, env=environment, check=True)
    return target / "debug/milepost"


def krb5_conf(folder: pathlib.Path, port: int) -> pathlib.Path:
    """Writes the settings of clients whose KDC has this port. They look nothing up in DNS."""
    path = folder / "krb5.conf"
    path.write_text(f"""\
[libdefaults]
default_realm = {REALM}
dns_lookup_kdc = false
dns_lookup_realm = false
dns_uri_lookup = false
dns_canonicalize_hostname = false
rdns = false
qualify_shortname = ""
udp_preference_limit = 1
default_keytab_name = {folder}/no.keytab
default_client_keytab_name = {folder}/no.keytab

[realms]
{REALM} = {{
    kdc = 127.0.0.1:{port}
}}
""")
    return path


class Kdc:
    """A realm in a folder."""

    def __init__(self, folder: pathlib.Path) -> None:
        self.folder = folder
        self.port = free_port()
        self.krb5_conf = krb5_conf(folder, self.port)
        self.log = folder / "kdc.log"
        (folder / "kdc.conf").write_text(f"""\
[kdcdefaults]
kdc_listen = 127.0.0.1:{self.port}
kdc_tcp_listen = 127.0.0.1:{self.port}

[realms]
{REALM} = {{
    database_name = {folder}/principals
    key_stash_file = {folder}/stash
}}

[logging]
default = FILE:{self.log}
""")
        self.environment = {
            "PATH": f"{os.environ['PATH']}:/usr/sbin",
            "KRB5_CONFIG": str(self.krb5_conf),
            "KRB5_KDC_PROFILE": str(folder / "kdc.conf"),
            "KRB5CCNAME": f"FILE:{folder}/no.cache",
        }
        self.run("kdb5_util", "create", "-s", "-P", "master")
        self.process = subprocess.Popen(["krb5kdc", "-n"], env=self.environment, stdin=subprocess.DEVNULL)
        wait_until(self.is_listening, "the KDC did not start")

    def is_listening(self) -> bool:
        assert self.process.poll() is None, self.log.read_text()
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self.port)) == 0

    def run(self, *command: str | pathlib.Path, **variables: str) -> None:
        subprocess.run(command, env=self.environment | variables, stdin=subprocess.DEVNULL, timeout=PATIENCE_SECONDS, check=True)

    def keytab(self, principal: str) -> pathlib.Path:
        return self.folder / f"{principal.replace('/', '-')}.keytab"

    def add(self, principal: str, lifetime_seconds: int = 36_000) -> None:
        """Creates a principal, and its keytab."""
        self.run("kadmin.local", "addprinc", "-randkey", "+requires_preauth", "-maxlife", f"{lifetime_seconds}s", principal)
        self.run("kadmin.local", "ktadd", "-k", self.keytab(principal), principal)

    def kinit(self, principal: str, cache: str) -> None:
        self.run("kinit", "-k", "-t", self.keytab(principal), principal, KRB5CCNAME=cache)

    def issued(self, request: str, principal: str) -> int:
        """How many tickets the principal got for AS_REQ, which is a login, or for TGS_REQ, which asks for a service."""
        lines = self.log.read_text().splitlines()
        return len([line for line in lines if request in line and "ISSUE" in line and f" {principal}@{REALM} for " in line])

    def end(self) -> None:
        self.process.kill()
        self.process.wait()
