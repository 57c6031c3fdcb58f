"""The Helm chart and the manifests on a real API server at the level `restricted`, and the command of the chart's pod."""

import json
import os
import re
import shlex
import shutil
import tomllib

import pytest
import yaml

from harness import team, wire
from harness.beside import Brokers
from harness.cli import Cli
from harness.kubernetes import PROGRAMS, Container, Kubernetes, control_plane
from harness.packages import SOURCES, run
from harness.page import BLOCK, DOCS
from harness.patience import wait_until
from harness.secured import FIXTURES, SCRAM_MODULE
from harness.server import free_port

pytestmark = pytest.mark.own_binary

SECTION = (DOCS / "team.md").read_text().split("## The Helm chart\n")[1].split("\n## ")[0]
EXAMPLES = dict(BLOCK.findall(SECTION))
SMALLEST = {"image": "milepost", "clusters": {"eu": {"bootstrap": "127.0.0.1:1"}}}


@pytest.fixture(scope="module")
def plane(tmp_path_factory):
    if missing := [program for program in PROGRAMS if not shutil.which(program)]:
        pytest.skip(f"no {', '.join(missing)} on this machine")
    with control_plane(tmp_path_factory.mktemp("kubernetes")) as kubernetes:
        # These stand in for the definitions of the Prometheus Operator, and accept any fields.
        for kind in ("ServiceMonitor", "PrometheusRule"):
            plural = f"{kind.lower()}s"
            schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
            versions = [{"name": "v1", "served": True, "storage": True, "schema": schema}]
            spec = {"group": "monitoring.coreos.com", "scope": "Namespaced", "names": {"kind": kind, "plural": plural}}
            header = {"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition"}
            kubernetes.apply({**header, "metadata": {"name": f"{plural}.{spec['group']}"}, "spec": {**spec, "versions": versions}})
        yield kubernetes


@pytest.fixture
def kubernetes(plane):
    namespace = f"story-{os.urandom(4).hex()}"
    labels = {"pod-security.kubernetes.io/enforce": "restricted"}
    plane.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace, "labels": labels}})
    return Kubernetes(plane.folder, namespace)


@pytest.fixture(scope="module")
def chart(pytestconfig, tmp_path_factory):
    folder = tmp_path_factory.mktemp("chart")
    run(pytestconfig.getoption("--packager"), "package", "--only=chart", "--folder", folder)
    [archive] = folder.glob("milepost-*-chart.tar.gz")
    assert archive.name in (folder / "SHA256SUMS").read_text()
    return str(archive)


@pytest.fixture
def deploy(kubernetes, chart):
    def with_values(verb, values, replaces=None):
        kubernetes.run("helm", verb, "team", chart, "--values=-", stdin=json.dumps(values))
        [pod] = kubernetes.admitted_pods(1, without=replaces)
        return pod

    return with_values


@pytest.fixture
def container(kubernetes, pytestconfig, tmp_path):
    if os.geteuid() != 0:
        pytest.skip("only root can change the root folder and the user")
    made = Container(kubernetes, pytestconfig.getoption("--cli"), tmp_path / "root")
    yield made
    made.stop()


def test_the_smallest_installation_and_its_upgrades(kubernetes, chart, deploy, container, own_server):
    install = EXAMPLES[""].splitlines()[0].replace("kafka:9092", own_server.bootstrap).replace("packages/", f"{SOURCES}/")
    assert "port-forward deployment/milepost-team 9645" in kubernetes.run(*shlex.split(install))
    [pod] = kubernetes.admitted_pods(1)
    [milepost] = pod["spec"]["containers"]
    assert "--listen=127.0.0.1:9645" in milepost["args"] and "--allow-changes" not in milepost["args"]
    assert "runAsUser" not in json.dumps(pod["spec"]) and milepost["resources"]["limits"]["memory"]
    assert [port["name"] for port in kubernetes.get("service", "milepost-team")["spec"]["ports"]] == ["metrics"]

    with own_server.connect() as connection:
        team.fill(connection, "orders", 1, 100)
        team.commit(connection, "billing", {("orders", 0): 10})
    container.start(pod)
    wait_until(lambda: "billing" in container.get("ui", "/api/list")[1])
    wait_until(lambda: re.search(r'kafka_consumergroup_lag\{.*cluster_name="eu".* 90\n', container.get("metrics", "/metrics")[1]))

    values = {"image": milepost["image"], "clusters": {"eu": {"bootstrap": own_server.bootstrap}}}
    claim = kubernetes.get("pvc", "milepost-team")["metadata"]["uid"]
    deploy("upgrade", values)
    assert kubernetes.get("deployment", "milepost-team")["metadata"]["generation"] == 1
    values["clusters"]["eu"]["settings"] = {"lag_limits": ["*=5m"]}
    pod = deploy("upgrade", values, replaces=pod)
    container.stop()
    container.start(pod)

    pod = deploy("upgrade", {**values, "podSecurityContext": {"fsGroup": None}}, replaces=pod)
    assert "fsGroup" not in pod["spec"]["securityContext"]
    kubernetes.run("helm", "uninstall", "team")
    kubernetes.run("helm", "install", "team", chart, "--values=-", stdin=json.dumps(values))
    kept = kubernetes.get("pvc", "milepost-team")["metadata"]
    assert kept["uid"] == claim and "deletionTimestamp" not in kept
    assert kept["annotations"]["argocd.argoproj.io/sync-options"] == "Prune=false,Delete=false"


def test_the_values_of_the_book(kubernetes, deploy, container, own_server):
    values = yaml.safe_load(EXAMPLES["yaml"]) | {"clusters": {"eu": {"bootstrap": own_server.bootstrap}}}
    values["notify"] = f"begin_after_seconds = 1\n{values['notify']}"
    pod = deploy("install", values)
    assert all(each["resources"]["limits"]["memory"] for each in pod["spec"]["containers"])

    service = kubernetes.get("service", "milepost-team")
    ports = {port["name"]: port["targetPort"] for port in service["spec"]["ports"]}
    assert ports == {port["name"]: port["containerPort"] for each in pod["spec"]["containers"] for port in each["ports"]}
    assert service["spec"]["selector"].items() <= pod["metadata"]["labels"].items()
    [rule] = kubernetes.get("ingress", "milepost-team")["spec"]["rules"]
    assert rule["http"]["paths"][0]["backend"]["service"] == {"name": "milepost-team", "port": {"name": "http"}}
    monitor = kubernetes.get("servicemonitor", "milepost-team")["spec"]
    assert monitor["selector"]["matchLabels"].items() <= service["metadata"]["labels"].items()
    *groups, own_group = kubernetes.get("prometheusrule", "milepost-team")["spec"]["groups"]
    assert groups == yaml.safe_load((DOCS / "monitoring/alerts.yml").read_text())["groups"]
    assert own_group["rules"][0]["expr"] == f'absent(up{{namespace="{kubernetes.namespace}",service="milepost-team"}})'

    with own_server.connect() as connection:
        team.fill(connection, "orders", 1, 100, age_ms=2_700_000, retention_ms=3_600_000)
        team.commit(connection, "billing", {("orders", 0): 10})
    with team.Receiver() as receiver:
        kubernetes.set_secret("milepost-webhooks", {"PLATFORM_WEBHOOK": f"{receiver.url}/platform"})
        container.start(pod)
        [alert] = wait_until(lambda: receiver.alerts("/platform", "near-loss"))
    assert alert["link"].startswith(f"https://{rule['host']}/")

    assert container.get("ui", "/api/list", {"Host": rule["host"]})[0] in (401, 403)
    ann = {"Host": rule["host"], "X-Forwarded-Email": "ann@example.com", "X-Forwarded-Groups": "platform"}
    assert "billing" in container.get("ui", "/api/list", ann)[1]
    assert 'roles="platform"' in container.log_path.read_text()
    deploy("upgrade", {**values, "roles": values["roles"].replace('"*"', '"payments.*"')}, replaces=pod)


def test_values_stay_text(kubernetes, deploy):
    text = 'a: "b" #\\ {{ .Release.Name }} $(HOME) <é>\n---\nkind: x'
    cluster = {"bootstrap": text, "caSecret": "123", "user": {"type": "scram-sha-512", "secret": "true", "name": text}}
    values = {"image": "1.0", "clusters": {"007": cluster | {"settings": {text: [text]}}}, "notify": text, "extraArgs": [text]}
    values |= {"envSecrets": ["null"], "imagePullSecrets": ["no"], "storage": {"existingClaim": "1e3"}}
    pod = deploy("install", values | {"podAnnotations": {"note": text}, "podLabels": {"on": "1"}})

    files = kubernetes.get("configmap", "milepost-team")["data"]
    profile = tomllib.loads(files["config.toml"])["profiles"]["007"]
    assert profile["bootstrap.servers"] == profile["sasl.username"] == profile[text][0] == text
    assert files["notify.toml"] == pod["metadata"]["annotations"]["note"] == text
    assert pod["spec"]["containers"][0]["args"][-1] == text.replace("$", "$$")


def test_values_as_people_write_them(kubernetes, chart, container, own_server):
    flags = [
        "--set=image=milepost",
        f"--set=clusters.Prod_EU.bootstrap={{127.0.0.1:1,{own_server.bootstrap}}}",
        "--set=clusters.Prod_EU.settings.client.id=7",
        "--set=podLabels=null,podAnnotations=null,resources=null,serviceMonitor.enabled=true,serviceMonitor.labels=null",
        # A parent chart passes its condition on.
        "--set=enabled=true",
        "--set=ipv6=true",
    ]
    # Helm allows no longer name.
    release = "team.eu-".ljust(53, "x")
    assert kubernetes.run("helm", "template", release, chart, *flags) == kubernetes.run("helm", "template", release, chart, *flags)
    name = re.search(r"deployment/(\S+)", kubernetes.run("helm", "install", release, chart, *flags))[1]
    [pod] = kubernetes.admitted_pods(1)
    assert "--metrics=[::]:9308" in pod["spec"]["containers"][0]["args"]
    assert tomllib.loads(kubernetes.get("configmap", name)["data"]["config.toml"])["profiles"]["Prod_EU"]["client.id"] == 7

    with own_server.connect() as connection:
        team.fill(connection, "orders", 1, 100)
        team.commit(connection, "billing", {("orders", 0): 10})
    container.start(pod)
    wait_until(lambda: re.search(r'kafka_consumergroup_lag\{.*cluster_name="Prod_EU"', container.get("metrics", "/metrics")[1]))

    kubernetes.run("helm", "install", "other", chart, *flags, "--set=clusters.Prod_EU.caSecret=ca")
    kubernetes.admitted_pods(2)
    selector = ",".join(f"{label}={value}" for label, value in kubernetes.get("service", name)["spec"]["selector"].items())
    [selected] = kubernetes.get("pods", f"--selector={selector}")["items"]
    assert selected["metadata"]["uid"] == pod["metadata"]["uid"]


def test_the_proxy_can_suit_the_identity_provider(deploy):
    mount = {"name": "provider", "mountPath": "/provider"}
    sign_on = yaml.safe_load(EXAMPLES["yaml"])["signOn"] | {"scope": "openid email", "extraVolumeMounts": [mount]}
    pod = deploy("install", SMALLEST | {"signOn": sign_on, "extraVolumes": [{"name": "provider", "configMap": {"name": "ca"}}]})
    _, proxy = pod["spec"]["containers"]
    assert {"--scope=openid email", "--session-cookie-minimal", "--http-address=:4180"} <= set(proxy["args"])
    assert proxy["volumeMounts"] == [mount]


@pytest.mark.parametrize(
    "values, words",
    [
        ({"image": ""}, "image"),
        ({"clusters": {}}, "clusters"),
        ({"clusters": {"eu": {"bootstrap": "a:1", "caSecrets": "a"}}}, "caSecrets"),
        ({"clusters": {"eu": {"bootstrap": []}}}, "bootstrap"),
        ({"clusters": {"all_clusters": {"bootstrap": "a:1"}}}, "all_clusters"),
        ({"storage": None}, "missing property 'storage'"),
        ({"ingress": {"enabled": True}}, "need authentication"),
        ({"allowChanges": True}, "need authentication"),
        ({"signOn": {"enabled": True}}, "set signOn.host"),
    ],
)
def test_wrong_values_are_refused(plane, chart, values, words):
    ran = plane.attempt("helm", "install", "team", chart, "--values=-", stdin=json.dumps(SMALLEST | values))
    assert ran.returncode == 1 and words in ran.stderr, ran


def test_the_manifests_of_the_servers_are_admitted(kubernetes):
    kubernetes.run("kubectl", "apply", "--validate=strict", f"--filename={SOURCES}/cluster/kubernetes")
    for pod in kubernetes.admitted_pods(4):
        assert pod["spec"]["containers"][0]["resources"]["limits"]["memory"]
    selector = "--selector=app.kubernetes.io/name=milepost,app.kubernetes.io/component=servers"
    [service] = kubernetes.get("services", selector)["items"]
    assert [port["name"] for port in service["spec"]["ports"]] == ["metrics"]


def test_the_manifest_for_a_team_is_admitted(kubernetes):
    kubernetes.run("kubectl", "apply", "--validate=strict", f"--filename={SOURCES}/team/kubernetes.yaml")
    [pod] = kubernetes.admitted_pods(1)
    assert "runAsUser" not in json.dumps(pod["spec"])
    assert all(each["resources"]["limits"]["memory"] for each in pod["spec"]["containers"])
    assert "/tmp" in [mount["mountPath"] for mount in pod["spec"]["containers"][0]["volumeMounts"]]
    assert "--session-cookie-minimal" in pod["spec"]["containers"][1]["args"]
    assert kubernetes.get("services", "--selector=app.kubernetes.io/name=milepost-ui")["items"]


@pytest.fixture
def kafka(pytestconfig, tmp_path):
    """A broker with a listener `scram` for passwords over TLS, and a listener `mutual` for certificates."""
    store = tmp_path / "keystore.pem"
    store.write_bytes((FIXTURES / "server-key.pem").read_bytes() + (FIXTURES / "server.pem").read_bytes())
    settings = {
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SCRAM:SASL_SSL,MUTUAL:SSL",
        "inter.broker.listener.name": "PLAINTEXT",
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": str(store),
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": str(FIXTURES / "client-ca.pem"),
        "listener.name.mutual.ssl.client.auth": "required",
        "sasl.enabled.mechanisms": "SCRAM-SHA-512",
        "listener.name.scram.scram-sha-512.sasl.jaas.config": f"{SCRAM_MODULE} required;",
    }
    scram = f"localhost:{free_port()}"
    mutual = f"localhost:{free_port()}"
    brokers = Brokers(pytestconfig, tmp_path)
    try:
        broker = brokers.start(settings, f",SCRAM://{scram},MUTUAL://{mutual}")
        broker.scram = scram
        broker.mutual = mutual
        yield broker
    finally:
        brokers.end()


def test_the_pod_uses_strimzis_secrets_through_a_renewal(pytestconfig, kubernetes, deploy, container, kafka, tmp_path):
    cli = Cli(pytestconfig.getoption("--cli"), kafka)

    def set_password(verb, password):
        file = tmp_path / "password"
        file.write_text(password)
        cli.run("user", verb, "milepost", "--mechanism=SCRAM-SHA-512", f"--password-file={file}", "--yes").ok()
        kubernetes.set_secret("milepost", {"password": password})

    def commit_and_see_it_everywhere(offset):
        with kafka.connect() as connection:
            wire.find_coordinator(connection, "billing")
            team.commit(connection, "billing", {("orders", 0): offset})
        series = rf'kafka_consumergroup_current_offset\{{.*"billing".* {offset}\n'
        wait_until(lambda: re.search(series, container.get("metrics", "/metrics")[1]), "the metrics lack the commit", 1)
        wait_until(lambda: is_recorded(offset), "the history lacks the commit", 1)

    def is_recorded(offset):
        status, body = container.get("ui", "/api/history?name=billing")
        events = json.loads(body)["events"] if status == 200 else []
        return offset in [partition["new_offset"] for event in events for partition in event["partitions"]]

    with kafka.connect() as connection:
        team.fill(connection, "orders", 1, 100)
    kubernetes.set_secret("eu-cluster-ca-cert", {"ca.crt": (FIXTURES / "ca.pem").read_text(), "ca.password": "unused"})
    set_password("create", 'first "secret"')
    cluster = yaml.safe_load(EXAMPLES["yaml"])["clusters"]["eu"] | {"bootstrap": kafka.scram}
    pod = deploy("install", SMALLEST | {"clusters": {"eu": cluster}})
    container.start(pod)
    commit_and_see_it_everywhere(70)

    set_password("alter", "second ${secret}")
    container.mount(pod)
    # Kafka checks a password only when a client connects.
    kafka.stop()
    kafka.start()
    commit_and_see_it_everywhere(40)

    certificate = {"user.crt": (FIXTURES / "client.pem").read_text(), "user.key": (FIXTURES / "client-key.pem").read_text()}
    kubernetes.set_secret("certified", certificate)
    cluster |= {"bootstrap": kafka.mutual, "user": {"type": "tls", "secret": "certified"}}
    pod = deploy("upgrade", SMALLEST | {"clusters": {"eu": cluster}}, replaces=pod)
    container.stop()
    # OpenShift chooses another user for a restored namespace, and the files of a history are private.
    container.user += 1
    container.start(pod)
    commit_and_see_it_everywhere(20)
    assert is_recorded(70) and is_recorded(40)
