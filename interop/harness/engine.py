"""A container engine for one worker: Podman, with folders of its own, and the API of Docker.

It also runs inside a sandbox without systemd, where root may not set limits of resources.
"""

import os
import pathlib
import shutil
import subprocess

import docker

from harness.patience import PATIENCE_SECONDS, wait_until

# Podman supports version 2 of cgroups best, and a machine may have version 1. Only this process and its children see the mount.
WITH_CGROUPS = 'umount --lazy /sys/fs/cgroup; mount -t cgroup2 none /sys/fs/cgroup && ip link set lo up && exec "$@"'

STORAGE = """[storage]
driver = "vfs"
runroot = "{folder}/run"
graphroot = "{folder}/graph"
"""
CONTAINERS = """[containers]
cgroups = "disabled"
[engine]
runtime = "crun"
cgroup_manager = "cgroupfs"
events_logger = "file"
[engine.runtimes]
crun = ["{runtime}"]
[network]
network_config_dir = "{folder}/networks"
"""


def missing():
    """Why there can be no engine, or None."""
    if os.geteuid() != 0:
        return "only root can start the stories' container engine"
    absent = [name for name in ("podman", "crun", "unshare", "ip") if shutil.which(name) is None]
    return f"not installed: {', '.join(absent)}" if absent else None


class Engine:
    def __init__(self, folder, namespaces=()):
        """`namespaces` are further flags of unshare. With `--net`, published ports are the engine's own."""
        self.socket = f"unix://{folder}/podman.sock"
        (folder / "storage.conf").write_text(STORAGE.format(folder=folder))
        runtime = pathlib.Path(__file__).parent / "crun"
        (folder / "containers.conf").write_text(CONTAINERS.format(runtime=runtime, folder=folder))
        settings = {
            "CONTAINERS_STORAGE_CONF": str(folder / "storage.conf"),
            "CONTAINERS_CONF": str(folder / "containers.conf"),
        }
        command = ["unshare", "--mount", *namespaces, "sh", "-c", WITH_CGROUPS, "sh"]
        # It also ends if nothing uses it, because these stories have been killed.
        command += ["podman", "system", "service", f"--time={PATIENCE_SECONDS}", self.socket]
        with open(folder / "podman.log", "w") as log:
            self.process = subprocess.Popen(command, env={**os.environ, **settings}, stdout=log, stderr=log)
        wait_until(lambda: (folder / "podman.sock").exists(), "the container engine did not start")
        self.client = docker.DockerClient(base_url=self.socket, timeout=PATIENCE_SECONDS)

    def load(self, archive):
        with open(archive, "rb") as file:
            # `images.load` does not understand Podman's answer for an image with two names.
            for answer in self.client.api.load_image(file):
                assert "error" not in answer, answer

    def environment(self):
        """What Testcontainers needs to find the engine. Its own helper container would come from the internet."""
        return {
            **os.environ,
            "DOCKER_HOST": self.socket,
            "TESTCONTAINERS_RYUK_DISABLED": "true",
            "TESTCONTAINERS_HOST_OVERRIDE": "localhost",
            "TESTCONTAINERS_CONNECTION_MODE": "docker_host",
        }

    def end(self):
        for container in self.client.containers.list(all=True):
            container.remove(force=True)
        self.client.close()
        self.process.terminate()
        self.process.wait()
