"""The build with Kerberos logs in to Kafka with the files of Kafka's own tools, from a keytab or a ticket cache."""

import socket
import subprocess
import time

import pytest

from harness import kerberos
from harness.cli import Cli
from harness.kerberos import REALM, Kdc
from harness.live import QUICK_SERVER, LiveGroup
from harness.patience import PATIENCE_SECONDS, sleep_at_least, wait_until
from harness.secured import AUTHORITY, FIXTURES
from harness.server import Kafka, free_port
from harness.tools import JAVA, PACKAGE, TOOLS
from stories.test_exporter import Page

# The first story also waits for the build.
pytestmark = [pytest.mark.own_binary, pytest.mark.timeout(3600)]

MODULE = "com.sun.security.auth.module.Krb5LoginModule required"
LIFETIME_SECONDS = 24


@pytest.fixture(scope="module")
def program():
    return kerberos.build_program()


@pytest.fixture(scope="module")
def kdc(tmp_path_factory):
    """`bob` has no rights in Kafka, and the broker lacks the key of `other/localhost`."""
    made = Kdc(tmp_path_factory.mktemp("realm"))
    try:
        for principal in ("kafka/localhost", "other/localhost", "ops", "bob"):
            made.add(principal)
        for principal in ("exporter", "person"):
            made.add(principal, LIFETIME_SECONDS)
        yield made
    finally:
        made.end()


@pytest.fixture(scope="module")
def kafka(program, kdc, pytestconfig, tmp_path_factory):
    """A broker with Kerberos at two listeners. The one with TLS ends each session after five seconds."""
    xtask = pytestconfig.getoption("--kafka-beside")
    if not xtask:
        pytest.skip("no JDK with Maven on this machine")
    folder = tmp_path_factory.mktemp("kafka")
    store = folder / "keystore.pem"
    store.write_bytes((FIXTURES / "server-key.pem").read_bytes() + (FIXTURES / "server.pem").read_bytes())

    plain = free_port()
    ports = {"SASL_PLAINTEXT": free_port(), "SASL_SSL": free_port()}
    listeners = f"PLAINTEXT://127.0.0.1:{plain}," + ",".join(f"{name}://localhost:{port}" for name, port in ports.items())
    jaas = f'{MODULE} useKeyTab=true storeKey=true keyTab="{kdc.keytab("kafka/localhost")}" principal="kafka/localhost@{REALM}";'
    settings = {
        **QUICK_SERVER,
        "listeners": listeners,
        "listener.security.protocol.map": ",".join(["CONTROLLER:PLAINTEXT", *(f"{name}:{name}" for name in ["PLAINTEXT", *ports])]),
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": str(store),
        "sasl.kerberos.service.name": "kafka",
        "listener.name.sasl_plaintext.gssapi.sasl.jaas.config": jaas,
        "listener.name.sasl_ssl.gssapi.sasl.jaas.config": jaas,
        "listener.name.sasl_ssl.gssapi.connections.max.reauth.ms": "5000",
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS;User:ops;User:exporter;User:person",
    }
    wrapper = ["env", f"JAVA_TOOL_OPTIONS=-Djava.security.krb5.conf={kdc.krb5_conf}", f"KRB5CCNAME={kdc.environment['KRB5CCNAME']}"]
    broker = Kafka([xtask, "kafka"], str(folder), settings, wrapper=wrapper)
    broker.port = plain
    broker.kerberos_ports = ports
    try:
        yield broker.start()
    finally:
        broker.end()


class User:
    """A person's shell, with a default ticket cache, a folder for temporary files, and a properties file."""

    def __init__(self, program, kdc, kafka, folder):
        self.kdc = kdc
        self.kafka = kafka
        folder.mkdir(exist_ok=True)
        self.file = folder / "client.properties"
        self.cache = folder / "cache"
        self.temporary = folder / "tmp"
        self.temporary.mkdir()
        self.cli = Cli(program, kafka)
        self.environment = self.cli.environment
        self.environment |= {"KRB5_CONFIG": str(kdc.krb5_conf), "KRB5CCNAME": f"FILE:{self.cache}", "TMPDIR": str(self.temporary)}
        self.environment["KAFKA_OPTS"] = f"-Djava.security.krb5.conf={kdc.krb5_conf}"

    def kinit(self, principal):
        self.kdc.kinit(principal, self.environment["KRB5CCNAME"])

    def keytab_options(self, principal):
        return f'useKeyTab=true storeKey=true keyTab="{self.kdc.keytab(principal)}" principal="{principal}@{REALM}"'

    def configure(self, options, *lines, protocol="SASL_PLAINTEXT", host="localhost", service="kafka"):
        """Writes the properties file. Like most such files, it leaves the mechanism at Kafka's default."""
        self.bootstrap = f"{host}:{self.kafka.kerberos_ports[protocol]}"
        lines = [f"bootstrap.servers={self.bootstrap}", f"security.protocol={protocol}", f"sasl.kerberos.service.name={service}", *lines]
        if options is not None:
            lines.append(f"sasl.jaas.config={MODULE} {options};")
        if protocol == "SASL_SSL":
            lines += ["ssl.truststore.type=PEM", f"ssl.truststore.location={AUTHORITY}"]
        self.file.write_text("\n".join(lines))

    def run(self, *words):
        return self.cli.run(*words, "--client-config", self.file)

    def start(self, *words):
        return self.cli.start(*words, "--client-config", self.file)

    def groups(self):
        return {group["group"] for group in self.run("group", "list", "--format", "json").json()["groups"]}

    def refusal(self, *flags):
        ran = self.run("group", "list", *flags)
        assert ran.code == 1 and not ran.out and not list(self.temporary.iterdir()), ran
        print(ran.err)
        return ran.err

    def kafkas_tool(self, class_path, *words):
        """Runs kafka-consumer-groups as its script does."""
        java = [*JAVA, *self.environment["KAFKA_OPTS"].split(), "-cp", class_path, f"{PACKAGE}.{TOOLS['kafka-consumer-groups']}"]
        command = [*java, "--bootstrap-server", self.bootstrap, "--command-config", self.file, *words]
        ran = subprocess.run(command, env=self.environment, capture_output=True, text=True, timeout=PATIENCE_SECONDS, check=False)
        assert ran.returncode == 0, ran.stdout + ran.stderr
        return ran.stdout


@pytest.fixture
def user(program, kdc, kafka, tmp_path):
    made = User(program, kdc, kafka, tmp_path)
    yield made
    made.cli.end()


@pytest.fixture
def group(user, kafka, name):
    """A group with 30 records. Its consumers use the plain listener, and its commands the user's file."""
    made = LiveGroup(kafka, user, name)
    made.write(30)
    yield made
    made.stop()


@pytest.fixture
def stopped_group(group, pytestconfig):
    """The name of a group at offset 0, which `bob` cannot see."""
    anonymous = Cli(pytestconfig.getoption("--cli"), group.server)
    anonymous.run("group", "create", group.name, "earliest", "--topic", group.name, "--yes").ok()
    anonymous.end()
    return group.name


@pytest.fixture
def class_path(pytestconfig):
    return pytestconfig.getoption("--tools-class-path")


@pytest.mark.parametrize("protocol", ["SASL_PLAINTEXT", "SASL_SSL"])
@pytest.mark.parametrize("source", ["keytab", "cache"])
def test_one_file_serves_kafkas_tool_and_milepost(user, group, class_path, source, protocol):
    user.configure(user.keytab_options("ops") if source == "keytab" else "useTicketCache=true", protocol=protocol)
    # With a keytab, the person's own ticket must be neither used nor replaced.
    user.kinit("bob" if source == "keytab" else "ops")
    own_tickets = user.cache.read_bytes()

    user.kafkas_tool(class_path, "--reset-offsets", "--group", group.name, "--topic", group.name, "--to-offset", "3", "--execute")
    assert group.name in user.groups()
    assert user.groups() == set(user.kafkas_tool(class_path, "--list").split())

    group.blocked.add(10)
    group.consume()
    group.reach(10)
    group.move("reset", "20", "--all-topics").ok()
    skipped = group.numbers([*range(3), *range(10, 20)])
    group.judge(skips=skipped)

    group.stop()
    group.run("reset", "28", "--all-topics", "--yes").ok()
    group.consume()
    group.judge(skips=skipped, replays=group.numbers(range(28, 31)))

    assert not list(user.temporary.iterdir())
    # The library adds the ticket for the broker to a cache that it uses.
    assert user.cache.read_bytes() == own_tickets if source == "keytab" else user.cache.read_bytes().startswith(own_tickets)


def test_the_jaas_file_and_the_realm_in_kafka_opts_serve_both(user, stopped_group, class_path, tmp_path):
    jaas = tmp_path / "jaas.conf"
    jaas.write_text(f"KafkaClient {{\n  {MODULE}\n  {user.keytab_options('ops')};\n}};\n")
    user.configure(None)
    user.kinit("bob")
    user.environment["KAFKA_OPTS"] += f" -Djava.security.auth.login.config={jaas}"
    del user.environment["KRB5_CONFIG"]

    assert stopped_group in user.kafkas_tool(class_path, "--list").split()
    assert stopped_group in user.groups()


def test_the_settings_choose_who_logs_in(user, kdc, stopped_group, tmp_path):
    user.kinit("bob")
    user.configure(None)
    assert stopped_group not in user.groups()

    user.configure(None, "sasl.mechanisms=GSSAPI", "sasl.kerberos.principal=ops", f"sasl.kerberos.keytab={kdc.keytab('ops')}")
    assert stopped_group in user.groups()

    kdc.kinit("ops", f"FILE:{tmp_path}/named")
    user.configure(f'useTicketCache=true ticketCache="{tmp_path}/named" principal="ops"')
    assert stopped_group in user.groups()

    # The default cache belongs to another principal, so the keytab steps in.
    user.configure(f"useTicketCache=true {user.keytab_options('ops')}")
    assert stopped_group in user.groups()

    # This kind of cache holds several principals, and the last one is its default.
    user.environment["KRB5CCNAME"] = f"DIR:{tmp_path}/collection"
    user.kinit("ops")
    user.kinit("bob")
    user.configure('useTicketCache=true principal="ops"')
    assert stopped_group in user.groups()


def test_a_trace_of_the_library_stays_out_of_the_output(user):
    user.configure(user.keytab_options("ops"))
    user.environment["KRB5_TRACE"] = "/dev/stdout"
    ran = user.run("group", "list", "--format", "json")
    assert "groups" in ran.json() and f"kafka/localhost@{REALM}" in ran.err, ran


def start_exporter(user):
    exporter = user.start("exporter", "--listen", "0", "--interval", "0.5")
    return exporter, f"http://{exporter.line().rpartition('=')[2]}/metrics"


def wait_for_new_record(group, url):
    group.write(1)
    wait_until(lambda: Page(url).lag().get((group.name, group.name, 0)) == group.ends[0], "the exporter shows no new lag", 0.5)


def test_the_exporter_outlives_three_tickets_from_its_keytab(user, kdc, group, stopped_group):
    user.configure(user.keytab_options("exporter"), protocol="SASL_SSL")
    begun = time.monotonic()
    exporter, url = start_exporter(user)
    wait_for_new_record(group, url)

    end = time.monotonic() + 3 * LIFETIME_SECONDS + 5
    while time.monotonic() < end:
        wait_for_new_record(group, url)
    ran = exporter.stop()
    assert ran.code == 0 and "Kerberos" not in ran.err, ran

    # The broker has demanded a login every five seconds, but all of them have shared the tickets.
    logins = kdc.issued("AS_REQ", "exporter")
    assert 4 <= logins <= 1 + (time.monotonic() - begun) / (LIFETIME_SECONDS / 2)
    assert kdc.issued("TGS_REQ", "exporter") <= 2 * logins
    assert not list(user.temporary.iterdir()) and not user.cache.exists()


def test_a_stale_keytab_is_tried_once_until_it_changes(user, kdc, group, stopped_group):
    user.configure(user.keytab_options("exporter"), protocol="SASL_SSL")
    exporter, url = start_exporter(user)
    wait_for_new_record(group, url)

    failures = kdc.log.read_text().count("PREAUTH_FAILED")
    kdc.run("kadmin.local", "cpw", "-randkey", "exporter")
    wait_until(lambda: Page(url).value("milepost_exporter_up") == 0, "the exporter works with an old key", 0.5)
    sleep_at_least(5, "the exporter gets time for a second login, which must not come")
    assert kdc.log.read_text().count("PREAUTH_FAILED") == failures + 1

    kdc.run("kadmin.local", "ktadd", "-k", kdc.keytab("exporter"), "exporter")
    wait_for_new_record(group, url)
    assert "Preauthentication failed" in exporter.stop().err


def test_without_a_keytab_the_exporter_waits_for_the_next_kinit(user, group, stopped_group):
    user.configure("useTicketCache=true", protocol="SASL_SSL")
    user.kinit("ops")
    exporter, url = start_exporter(user)
    wait_for_new_record(group, url)

    user.kinit("person")
    wait_until(lambda: "run `kinit`" in user.run("group", "list").err, "the ticket did not expire", 2)
    assert "expired" in user.refusal()
    wait_until(lambda: Page(url).value("milepost_exporter_up") == 0, "the exporter works without a ticket", 0.5)

    user.kinit("ops")
    wait_for_new_record(group, url)
    errors = exporter.stop().err
    assert f"it belongs to person@{REALM}" in errors and f"run `kinit ops@{REALM}`" in errors


def test_a_cache_without_the_principal_is_refused(user):
    user.configure(f'useTicketCache=true principal="ops@{REALM}"')
    assert f"run `kinit ops@{REALM}`" in user.refusal()

    user.kinit("bob")
    refusal = user.refusal()
    assert f"ticket of ops@{REALM}" in refusal and f"it belongs to bob@{REALM}" in refusal


def test_a_keytab_that_does_not_work_is_named_with_its_principal(user, kdc, tmp_path):
    kdc.add("changed")
    kdc.run("kadmin.local", "cpw", "-randkey", "changed")
    # A good ticket of somebody else is no way out.
    user.kinit("ops")
    for keytab, reason in [
        (kdc.keytab("changed"), "Preauthentication failed"),
        (kdc.keytab("ops"), "no suitable keys"),
        (tmp_path / "absent", "not found"),
    ]:
        user.configure(f'useKeyTab=true keyTab="{keytab}" principal="changed@{REALM}"')
        refusal = user.refusal()
        assert f"changed@{REALM} got no Kerberos ticket" in refusal and f"`klist -k {keytab}`" in refusal and reason in refusal

    user.environment["PATH"] = str(tmp_path)
    assert "cannot run kinit" in user.refusal()


def test_a_wrong_broker_principal_is_named(user):
    user.configure(user.keytab_options("ops"), host="127.0.0.1")
    refusal = user.refusal()
    assert f"ops@{REALM} got no Kerberos ticket for kafka/127.0.0.1" in refusal and "not found in Kerberos database" in refusal

    user.configure(user.keytab_options("ops"), service="other")
    assert f"the Kerberos login of ops@{REALM} to other/localhost failed" in user.refusal()


def test_a_kdc_that_is_down_or_silent_ends_the_command(user, tmp_path):
    user.kinit("ops")
    with socket.socket() as stream, socket.socket(type=socket.SOCK_DGRAM) as datagrams:
        port = free_port()
        stream.bind(("127.0.0.1", port))
        user.environment["KRB5_CONFIG"] = str(kerberos.krb5_conf(tmp_path, port))
        user.configure(user.keytab_options("ops"))
        assert "Cannot contact any KDC" in user.refusal()

        stream.listen()
        datagrams.bind(("127.0.0.1", port))
        for options in (user.keytab_options("ops"), "useTicketCache=true"):
            user.configure(options)
            refusal = user.refusal()
            assert f"ops@{REALM} got no Kerberos ticket" in refusal and "the KDC did not answer in time" in refusal


def test_a_command_that_is_killed_in_a_login_leaves_no_cache(user, tmp_path):
    user.configure(user.keytab_options("ops"))
    with socket.create_server(("127.0.0.1", 0)) as silent_kdc:
        user.environment["KRB5_CONFIG"] = str(kerberos.krb5_conf(tmp_path, silent_kdc.getsockname()[1]))
        command = user.start("group", "list")
        silent_kdc.settimeout(PATIENCE_SECONDS)
        with silent_kdc.accept()[0]:
            assert list(user.temporary.iterdir())
            command.process.kill()
            wait_until(lambda: not list(user.temporary.iterdir()), "the private cache stays")
    command.rest()


def test_the_default_build_names_the_command_that_installs_kerberos(user, pytestconfig):
    user.configure("useTicketCache=true")
    user.cli.binary = pytestconfig.getoption("--cli")
    ran = user.run("group", "list")
    assert ran.code == 2 and "`cargo install --locked --path crates/cli --features kerberos`" in ran.err, ran
    assert "gssapi" not in subprocess.run(["ldd", user.cli.binary], capture_output=True, text=True, check=False).stdout


def test_the_server_gets_no_kerberos(program, tmp_path):
    settings = ["--set", "listeners=SASL_PLAINTEXT://127.0.0.1:0", "--set", "sasl.enabled.mechanisms=GSSAPI"]
    command = [program, "serve", "--data-dir", tmp_path, *settings]
    ran = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_SECONDS, check=False)
    assert ran.returncode == 2 and "a mechanism other than GSSAPI" in ran.stderr, ran.stderr


def test_clippy_accepts_the_code_of_the_feature():
    subprocess.run(["cargo", "clippy", *kerberos.WITH_FEATURE, "--", "-D", "warnings"], cwd=kerberos.ROOT, check=True)
