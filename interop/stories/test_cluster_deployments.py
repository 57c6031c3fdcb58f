"""The compose file and the Kubernetes manifests start a cluster, whose data outlives each of its containers."""

import io
import os
import re
import shutil
import subprocess
import tarfile

import pytest
import yaml

from harness import engine as engines
from harness.packages import SOURCES, run
from harness.patience import wait_until
from harness.pods import Pods, output_of

pytestmark = pytest.mark.own_binary

COMPOSE_FILE = SOURCES / "cluster/compose.yaml"
SERVICES = yaml.safe_load(COMPOSE_FILE.read_text())["services"]
# Each can be repeated after a failure.
WRITE = "milepost topic create orders; echo first | milepost produce orders && milepost consume orders --group billing --count 1"
READ = "milepost group export billing && milepost consume orders --count 1"


def add_store_image(engine, program):
    """The image of the store would come from the internet. This one has the same program, with the libraries that it loads."""
    libraries = subprocess.run(["ldd", program], capture_output=True, text=True).stdout.split()
    files = io.BytesIO()
    with tarfile.open(fileobj=files, mode="w", dereference=True) as archive:
        archive.add(program, "versitygw")
        for library in filter(os.path.isabs, libraries):
            archive.add(library)
    image = SERVICES["store"]["image"]
    engine.client.api.import_image_from_data(files.getvalue(), image, changes=['ENTRYPOINT ["/versitygw"]'])


@pytest.fixture
def engine(pytestconfig, packages, tmp_path_factory):
    program = pytestconfig.getoption("--store-server")
    if reason := engines.missing() if program else "no server compatible with S3 on this machine":
        pytest.skip(reason)
    if not shutil.which("docker-compose"):
        pytest.skip("not installed: docker-compose")
    folder = tmp_path_factory.mktemp("engine")
    one = engines.Engine(folder, namespaces=["--net"])
    try:
        one.load(next(packages.glob("*-image-*.tar")))
        add_store_image(one, program)
        yield one
        for container in one.client.containers.list(all=True):
            print(container.name, container.logs(tail=30).decode())
    finally:
        one.end()


def assert_everything_is_there(output):
    assert re.search('"offset":[1-9]', output) and "first" in output.splitlines(), output


def test_the_compose_file(engine, pytestconfig, tmp_path):
    def compose(*arguments):
        environment = {**engine.environment(), "COMPOSE_HTTP_TIMEOUT": "600"}
        return run("docker-compose", "--file", COMPOSE_FILE, *arguments, env=environment)

    def container(service):
        return engine.client.containers.list(all=True, filters={"label": f"com.docker.compose.service={service}"})[0]

    def on_host(port, script):
        path = f"{os.path.dirname(pytestconfig.getoption('--cli'))}:{os.environ['PATH']}"
        environment = {"PATH": path, "HOME": str(tmp_path), "MILEPOST_BOOTSTRAP": f"localhost:{port}"}
        command = ["nsenter", "--net", f"--target={engine.process.pid}", "sh", "-c", script]

        def succeeded():
            ran = subprocess.run(command, env=environment, stdout=subprocess.PIPE, text=True)
            return ran.returncode == 0 and [ran.stdout]

        return wait_until(succeeded, f"{script} did not succeed", pause_seconds=0.5)[0]

    compose("up", "--detach")
    for service in "abc":
        output_of(container(service), SERVICES[service]["healthcheck"]["test"][1:])
    on_host(9092, WRITE)
    # One of them is the owner.
    for service, other_port in [("a", 9093), ("b", 9094), ("c", 9092)]:
        compose("stop", "--timeout=0", service)
        assert_everything_is_there(on_host(other_port, READ))
        compose("start", service)
    compose("down")
    compose("up", "--detach")
    assert_everything_is_there(output_of(container("b"), ["sh", "-c", READ]))


def test_the_kubernetes_manifests(engine):
    pods = Pods(engine.client, SOURCES / "cluster/kubernetes")
    servers = pods.selected(pods.of_kind("PodDisruptionBudget")["milepost"]["spec"]["selector"]["matchLabels"])
    assert servers == ["milepost-0", "milepost-1", "milepost-2"]
    (port,) = pods.of_kind("Service")["milepost"]["spec"]["ports"]

    def in_pod(pod, script):
        command = ["env", "HOME=/cache", f"MILEPOST_BOOTSTRAP=milepost:{port['port']}", "sh", "-c", script]
        return output_of(engine.client.containers.get(pod), command)

    for pod in reversed(pods.sets):
        pods.start(pod)
    for pod in servers:
        pods.wait_for_probes(pod)
    in_pod(servers[0], WRITE)
    # A rolling update: each pod comes back with another address and an empty cache.
    for pod in reversed(servers):
        pods.delete(pod)
        pods.start(pod)
        pods.wait_for_probes(pod)
        assert_everything_is_there(in_pod(pod, READ))
