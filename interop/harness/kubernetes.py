"""A real control plane of Kubernetes on loopback, and a stand-in for the node that it lacks."""

import base64
import contextlib
import json
import os
import pathlib
import re
import secrets
import shutil
import subprocess
import tempfile
import urllib.error
import urllib.request
from collections.abc import Iterator, Mapping
from typing import Any

from harness.packages import run
from harness.patience import PATIENCE_SECONDS, wait_until
from harness.server import free_port
from harness.web import ready_addresses

PROGRAMS = ("etcd", "helm", "kube-apiserver", "kube-controller-manager", "kubectl")
# OpenShift gives a pod such a user, which the image does not know.
ARBITRARY_USER = 1_000_650_000

Object = dict[str, Any]


class Kubernetes:
    """Runs Helm and kubectl in one namespace. They read nothing of the person who runs the stories."""

    def __init__(self, folder: pathlib.Path, namespace: str = "default") -> None:
        self.folder = folder
        self.namespace = namespace
        self.environment = {"PATH": os.environ["PATH"], "HOME": str(folder), "KUBECONFIG": str(folder / "kubeconfig")}

    def attempt(self, *command: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
        words = [*command, f"--namespace={self.namespace}"]
        return subprocess.run(words, env=self.environment, input=stdin, capture_output=True, text=True, timeout=PATIENCE_SECONDS)

    def run(self, *command: str, stdin: str = "") -> str:
        ran = self.attempt(*command, stdin=stdin)
        assert ran.returncode == 0, ran.stderr
        return ran.stdout

    def get(self, *what: str) -> Object:
        return json.loads(self.run("kubectl", "get", *what, "--output=json"))

    def apply(self, manifest: Object) -> None:
        self.run("kubectl", "apply", "--filename=-", stdin=json.dumps(manifest))

    def set_secret(self, name: str, keys: Mapping[str, str]) -> None:
        self.apply({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": keys})

    def secret(self, name: str) -> dict[str, str]:
        return {key: base64.b64decode(value).decode() for key, value in self.get("secret", name)["data"].items()}

    def admitted_pods(self, count: int, without: Object | None = None) -> list[Object]:
        """Waits until the controllers have made that many pods, and have deleted the pod `without`."""

        def found() -> list[Object]:
            pods = self.get("pods")["items"]
            if without and any(pod["metadata"]["uid"] == without["metadata"]["uid"] for pod in pods):
                return []
            return pods if len(pods) == count else []

        return wait_until(found, f"the API server did not admit {count} pods", pause_seconds=0.5)


@contextlib.contextmanager
def control_plane(folder: pathlib.Path) -> Iterator[Kubernetes]:
    """etcd, the API server, and the controllers that make pods. The pods stay pending."""
    store = f"http://127.0.0.1:{free_port()}"
    peer = f"http://127.0.0.1:{free_port()}"
    port = free_port()
    token = secrets.token_hex(16)
    (folder / "tokens.csv").write_text(f"{token},admin,admin,system:masters\n")
    run("openssl", "genrsa", "-out", folder / "accounts.key", "2048")

    cluster = {"server": f"https://127.0.0.1:{port}", "certificate-authority": str(folder / "apiserver.crt")}
    config = {
        "clusters": [{"name": "story", "cluster": cluster}],
        "users": [{"name": "admin", "user": {"token": token}}],
        "contexts": [{"name": "story", "context": {"cluster": "story", "user": "admin"}}],
        "current-context": "story",
    }
    (folder / "kubeconfig").touch(0o600)
    (folder / "kubeconfig").write_text(json.dumps(config))
    kubernetes = Kubernetes(folder)

    with contextlib.ExitStack() as stack:

        def start(program: str, *flags: str) -> subprocess.Popen[bytes]:
            with (folder / f"{program}.log").open("w") as log:
                process = subprocess.Popen([program, *flags], cwd=folder, env=kubernetes.environment, stdout=log, stderr=log)
            stack.enter_context(process)
            stack.callback(process.kill)
            return process

        start("etcd", f"--listen-client-urls={store}", f"--advertise-client-urls={store}", f"--listen-peer-urls={peer}")
        server = start(
            "kube-apiserver",
            f"--etcd-servers={store}",
            "--bind-address=127.0.0.1",
            "--advertise-address=127.0.0.1",
            f"--secure-port={port}",
            "--endpoint-reconciler-type=none",
            "--service-cluster-ip-range=10.0.0.0/24",
            "--cert-dir=.",
            "--token-auth-file=tokens.csv",
            "--authorization-mode=RBAC",
            "--service-account-key-file=accounts.key",
            "--service-account-signing-key-file=accounts.key",
            "--service-account-issuer=https://127.0.0.1",
        )

        def is_ready() -> bool:
            assert server.poll() is None, (folder / "kube-apiserver.log").read_text()
            return kubernetes.attempt("kubectl", "get", "--raw=/readyz").returncode == 0

        wait_until(is_ready, "the API server did not get ready", pause_seconds=1)
        controllers = "--controllers=deployment,replicaset,statefulset,serviceaccount"
        start("kube-controller-manager", "--kubeconfig=kubeconfig", "--secure-port=0", "--leader-elect=false", controllers)
        yield kubernetes


class Container:
    """The first container of an admitted pod, in a root folder that has only the program and the pod's volumes.

    It runs as an arbitrary user, who can write only to the volumes. It shares the machine's network, so its ports become free
    ports on loopback.
    """

    def __init__(self, kubernetes: Kubernetes, program: str, root: pathlib.Path) -> None:
        self.kubernetes = kubernetes
        self.root = root
        self.log_path = root.with_suffix(".log")
        self.user = ARBITRARY_USER
        self.process: subprocess.Popen[str] | None = None

        loaded = run("ldd", program)
        # Without a cache of libraries, the loader finds them only in the standard folders.
        files = {f"/usr/lib/{name}": path for name, path in re.findall(r"(\S+) => (/\S+)", loaded)}
        files |= {loader: loader for loader in re.findall(r"^\s*(/\S+)", loaded, re.MULTILINE)}
        for place, source in {"/usr/bin/milepost": program, **files}.items():
            self.inside(place).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(source, self.inside(place))
        self.inside("/etc").mkdir()
        self.inside("/etc/hosts").write_text("127.0.0.1 localhost\n")

    def inside(self, path: str) -> pathlib.Path:
        return self.root / path.lstrip("/")

    def mount(self, pod: Object) -> None:
        """Fills the volumes. While the container runs, it brings only settings and secrets up to date."""
        volumes = {volume["name"]: volume for volume in pod["spec"]["volumes"]}
        for mount in pod["spec"]["containers"][0]["volumeMounts"]:
            volume = volumes[mount["name"]]
            folder = self.inside(mount["mountPath"])
            folder.mkdir(parents=True, exist_ok=True)
            if "configMap" in volume:
                project(folder, self.kubernetes.get("configmap", volume["configMap"]["name"])["data"])
            elif "secret" in volume:
                keys = self.kubernetes.secret(volume["secret"]["secretName"])
                project(folder, {item["path"]: keys[item["key"]] for item in volume["secret"]["items"]})
            elif not self.process or self.process.poll() is not None:
                give_to_group(folder, pod["spec"]["securityContext"])

    def start(self, pod: Object) -> None:
        self.mount(pod)
        container = pod["spec"]["containers"][0]
        variables = {"PATH": "/usr/bin"}
        for source in container.get("envFrom", []):
            variables |= self.kubernetes.secret(source["secretRef"]["name"])
        variables |= {variable["name"]: variable["value"] for variable in container["env"]}

        arguments = [re.sub(r"^(--listen|--metrics)=.*", r"\1=127.0.0.1:0", argument) for argument in container["args"]]
        user = [f"--userspec={self.user}:0", f"--groups={pod['spec']['securityContext']['fsGroup']}"]
        command = [shutil.which("chroot") or "/usr/sbin/chroot", *user, str(self.root), *container["command"], *arguments]
        with self.log_path.open("a") as log:
            self.process = subprocess.Popen(command, env=variables, stdout=subprocess.PIPE, stderr=log, text=True)
        assert self.process.stdout
        with self.process.stdout as out:
            line = out.readline()
        assert line.startswith("milepost ready ui="), self.log_path.read_text()
        self.addresses, _ = ready_addresses(line.replace("http://", ""))

        for probe in (container["livenessProbe"]["httpGet"], container["readinessProbe"]["httpGet"]):
            wait_until(lambda probe=probe: self.get(probe["port"], probe["path"])[0] == 200, f"{probe} did not succeed")

    def get(self, port: str, path: str, headers: Mapping[str, str] | None = None) -> tuple[int, str]:
        request = urllib.request.Request(f"http://{self.addresses[port]}{path}", headers=dict(headers or {}))
        without_proxy = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        try:
            with without_proxy.open(request, timeout=PATIENCE_SECONDS) as response:
                return response.status, response.read().decode()
        except urllib.error.HTTPError as refusal:
            return refusal.code, refusal.read().decode()

    def stop(self) -> None:
        if self.process:
            self.process.terminate()
            self.process.wait(PATIENCE_SECONDS)


def give_to_group(folder: pathlib.Path, security: Object) -> None:
    """Lets the pod's `fsGroup` use everything in a volume, as a kubelet does."""
    group = security["fsGroup"]
    if security.get("fsGroupChangePolicy") == "OnRootMismatch" and folder.stat().st_gid == group:
        return
    run("chgrp", "--recursive", group, folder)
    run("chmod", "--recursive", "g+rwX", folder)
    run("find", folder, "-type", "d", "-exec", "chmod", "g+s", "{}", "+")


def project(folder: pathlib.Path, files: Mapping[str, str]) -> None:
    """Writes the files as a kubelet does: each is a link through `..data`, which one rename points at a new folder."""
    version = pathlib.Path(tempfile.mkdtemp(prefix="..", dir=folder))
    version.chmod(0o755)
    for name, text in files.items():
        (version / name).write_text(text)
        if not (folder / name).is_symlink():
            (folder / name).symlink_to(f"..data/{name}")
    (folder / "..data_tmp").symlink_to(version.name)
    (folder / "..data_tmp").rename(folder / "..data")
