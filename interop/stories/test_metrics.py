"""A real Prometheus reads the metrics: it understands the page, and each query of the dashboard and each alert finds its series."""

import json
import pathlib
import shutil
import subprocess
import urllib.parse
import urllib.request

import pytest

from harness import batches, wire
from harness.cli import Cli
from harness.patience import wait_until
from harness.server import free_port
from stories.test_alerts import play

pytestmark = [
    pytest.mark.own_binary,
    pytest.mark.skipif(shutil.which("prometheus") is None, reason="no Prometheus on this machine"),
]

MONITORING = pathlib.Path(__file__).parents[2] / "docs" / "monitoring"
# Their series appear with the first event.
SELDOM = ["milepost_request_errors_total"]
# Only the exporter has these. The last test reads them from one.
OF_EXPORTER = ["milepost_finding", "milepost_reader_time_lag_seconds"]


class Prometheus:
    """Reads the metrics of one server every second."""

    def __init__(self, folder, target):
        self.url = f"http://127.0.0.1:{free_port()}"
        config = {
            "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
            "rule_files": [str(MONITORING / "alerts.yml")],
            "scrape_configs": [{"job_name": "milepost", "static_configs": [{"targets": [target]}]}],
        }
        # JSON is YAML, too.
        (folder / "prometheus.yml").write_text(json.dumps(config))
        self.log = open(folder / "prometheus.log", "wb")
        command = ["prometheus", f"--config.file={folder}/prometheus.yml", f"--storage.tsdb.path={folder}/data"]
        command.append(f"--web.listen-address={self.url.removeprefix('http://')}")
        self.process = subprocess.Popen(command, stdout=self.log, stderr=subprocess.STDOUT)

    def get(self, path, **parameters):
        with urllib.request.urlopen(f"{self.url}/api/v1/{path}?{urllib.parse.urlencode(parameters)}") as answer:
            return json.load(answer)["data"]

    def query(self, expression):
        return self.get("query", query=expression)["result"]

    def has_read(self, expression):
        try:
            return self.query(expression)
        except OSError:
            # It is still starting.
            return None

    def end(self):
        self.process.kill()
        self.process.wait()
        self.log.close()


@pytest.fixture
def watched(new_server, tmp_path):
    target = f"127.0.0.1:{free_port()}"
    server = new_server(flags=["--metrics", target]).start()
    prometheus = Prometheus(tmp_path, target)
    yield server, prometheus
    prometheus.end()


def test_no_panel_with_a_rate_has_steps_below_the_default_scrape_interval_of_prometheus():
    panels = json.loads((MONITORING / "dashboard.json").read_text())["panels"]
    targets = [target for panel in panels for target in panel.get("targets", [])]
    rates = [target for target in targets if "rate(" in target["expr"] or "offset $__interval" in target["expr"]]
    assert {target["interval"] for target in rates} == {"1m", "2m"}


def queries(title=None, step_seconds=2, group=".*"):
    """The queries of one panel or annotation, or else those of all panels, for all servers."""
    # Grafana computes the windows so, from the shortest steps that the dashboard sets for rates and for annotations.
    variables = {
        "$instance": ".*",
        "$group": group,
        "$__range": "1h",
        "$__rate_interval": f"{max(step_seconds + 60, 4 * 60)}s",
        "[$__interval]": f"[{max(step_seconds, 60)}s]",
        "$__interval_ms": str(1000 * step_seconds),
        "$__interval": f"{step_seconds}s",
    }
    dashboard = json.loads((MONITORING / "dashboard.json").read_text())
    targets = [target for panel in dashboard["panels"] if title in (None, panel["title"]) for target in panel.get("targets", [])]
    targets += [annotation for annotation in dashboard["annotations"]["list"] if annotation["name"] == title]
    for target in targets:
        query = target["expr"]
        for variable, value in variables.items():
            query = query.replace(variable, value)
        yield query


def test_prometheus_reads_the_lag_and_the_dashboard_and_alerts_find_their_series(watched, name):
    server, prometheus = watched
    with server.connect() as connection:
        assert wire.create_topic(connection, name) == wire.NO_ERROR
        for _ in range(3):
            assert wire.produce(connection, name, 0, batches.batch([b"value"]))[0] == wire.NO_ERROR
        wire.find_coordinator(connection, name)
        assert wire.commit(connection, name, {(name, 0): (1, "")}) == {(name, 0): wire.NO_ERROR}

    lag = f'kafka_consumergroup_lag{{consumergroup="{name}",topic="{name}",partition="0"}}'
    found = wait_until(lambda: prometheus.has_read(lag), "Prometheus does not have the lag")
    assert found[0]["value"][1] == "2"
    [target] = prometheus.get("targets")["activeTargets"]
    assert (target["health"], target["lastError"]) == ("up", "")

    for expression in queries():
        may_be_empty = any(seldom in expression for seldom in SELDOM + OF_EXPORTER)
        # A rate needs two scrapes.
        wait_until(lambda: prometheus.query(expression) or may_be_empty, f"{expression} had no result")

    def evaluated():
        rules = [rule for group in prometheus.get("rules")["groups"] for rule in group["rules"]]
        return rules if all(rule["health"] != "unknown" for rule in rules) else None

    rules = wait_until(evaluated, "the alerts are not evaluated")
    assert rules and all(rule["health"] == "ok" for rule in rules), rules
    assert [rule["name"] for rule in rules if rule["state"] == "firing"] == []


def test_the_dashboard_explains_a_rewind_from_the_metrics_of_the_exporter(pytestconfig, own_server, tmp_path):
    def values(title):
        return [float(series["value"][1]) for query in queries(title) for series in prometheus.has_read(query) or []]

    target = f"127.0.0.1:{free_port()}"
    cli = Cli(pytestconfig.getoption("--cli"), own_server)
    prometheus = Prometheus(tmp_path, target)
    try:
        cli.run("topic", "create", "orders", "--partitions", "1").ok()
        cli.run("produce", "orders", stdin="order\n" * 50).ok()
        cli.run("group", "create", "billing", "40", "--topic", "orders", "--yes").ok()
        cli.start("exporter", "--listen", target, "--interval", "0.5", "--lag-limit", "*=2s")
        wait_until(lambda: values("Lag in records") == [10] and values("What is wrong") == [1])
        assert (values("Warnings"), values("Critical findings"), values("Moves back")) == ([1], [], [])
        wait_until(lambda: sum(values("Lag in time")) >= 2)

        cli.run("group", "reset", "billing", "30", "--all-topics", "--yes").ok()
        cli.run("produce", "orders", stdin="order\n" * 50).ok()
        wait_until(lambda: values("Lag by partition") == [70])
        written, read = values("Written and read per second")
        assert written > 0 and read == 0, "a move back is no reading"
        assert (values("Moves back"), values("Members")) == ([1], [0])
    finally:
        prometheus.end()
        cli.end()


@pytest.mark.parametrize("scrapes_a_minute", [1, 4])
@pytest.mark.parametrize("step_minutes", [2, 5, 10, 60])
def test_the_dashboard_is_right_at_each_step_of_a_time_range(step_minutes, scrapes_a_minute, tmp_path):
    def series(name, labels, value_at_minute):
        values = " ".join(str(value_at_minute(sample // scrapes_a_minute)) for sample in range(scrapes_a_minute * 500))
        return {"series": f'{name}{{instance="exporter",{labels}}}', "values": values}

    def offsets(group, value_at_minute):
        return series("kafka_consumergroup_current_offset", f'consumergroup="{group}",topic="t",partition="0"', value_at_minute)

    def expect(expression, value):
        return {"expr": expression, "eval_time": "480m", "exp_samples": [{"labels": "{}", "value": value}]}

    def over_range(function, title, group):
        *_, query = queries(title, 60 * step_minutes, group)
        return f"{function}_over_time(({query})[6h:{step_minutes}m])"

    input_series = [
        # Both groups read 10 records a second, and commit every ten minutes.
        offsets("early", lambda minute: (minute + 1) // 10 * 6000),
        offsets("late", lambda minute: (minute + 5) // 10 * 6000),
        series("kafka_topic_partition_current_offset", 'topic="t",partition="0"', lambda minute: minute * 600),
        offsets("rewound", lambda minute: 1000 if minute < 303 else 500),
        series("milepost_finding", 'reader="g",rule="stuck",severity="warning"', lambda minute: int(minute == 303)),
        *(series("kafka_consumergroup_lag_sum", f'consumergroup="g",topic="t",pod="{pod}"', lambda _: 7) for pod in "ab"),
    ]
    written, _ = queries("Written and read per second", 60, "early")
    expectations = [
        expect(f"abs(sum({written}) - 10) < bool 0.5", 1),
        *(expect(f"abs(sum({over_range('avg', 'Written and read per second', group)}) - 10) < bool 0.5", 1) for group in ("early", "late")),
        expect(f"sum({over_range('max', 'Written and read per second', 'rewound')})", 0),
        expect(f"sum({over_range('max', 'Moves back', 'rewound')})", 1),
        expect(f"sum({over_range('max', 'Warnings', 'g')})", 1),
        expect(f"sum({over_range('max', 'Lag in records', 'g')})", 7),
    ]
    play({"interval": f"{60 // scrapes_a_minute}s", "input_series": input_series, "promql_expr_test": expectations}, tmp_path)
