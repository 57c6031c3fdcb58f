"""The shipped alerts about groups and their history fire when they should, and only then. Prometheus' own tool plays the series."""

import json
import pathlib
import shutil
import subprocess

import pytest

pytestmark = pytest.mark.skipif(shutil.which("promtool") is None, reason="no promtool on this machine")

ALERTS = pathlib.Path(__file__).parents[2] / "docs" / "monitoring" / "alerts.yml"
# The alert for each rule of a finding about a group.
ALERTS_OF_RULES = {
    "stuck": "GroupStandsStill",
    "stopped": "GroupHasNoMembers",
    "near-expiry": "GroupOffsetsExpireSoon",
    "skipped-records": "GroupSkippedRecords",
    "near-loss": "ReaderLosesRecordsSoon",
    "below-log-start": "ReaderLosesRecordsSoon",
    "behind-limit": "GroupLagGrows",
    "blind-history": "HistoryBlind",
    "truncated-log": "MilepostFinding",
}


def play(test: dict[str, object], tmp_path: pathlib.Path) -> None:
    # JSON is YAML, too.
    (tmp_path / "test.yml").write_text(json.dumps({"rule_files": [str(ALERTS)], "tests": [{"interval": "1m", **test}]}))
    command = ["promtool", "test", "rules", str(tmp_path / "test.yml")]
    ran = subprocess.run(command, capture_output=True, text=True, check=False)
    assert ran.returncode == 0, ran.stdout + ran.stderr


@pytest.mark.parametrize("rule", ALERTS_OF_RULES)
def test_each_open_warning_fires_one_alert_with_its_severity(rule: str, tmp_path: pathlib.Path) -> None:
    # One value for each minute. `1x9` is 1, and nine further times the same.
    readers = {
        "warned": ("warning", "1x20"),
        "urgent": ("critical", "1x20"),
        "advised": ("notice", "1x20"),
        "silenced": ("critical", "1x9 0x10"),
        "recovered": ("warning", "1x9 stale"),
    }
    series = [
        {"series": f'milepost_finding{{system="kafka",reader="{reader}",rule="{rule}",severity="{severity}"}}', "values": values}
        for reader, (severity, values) in readers.items()
    ]
    query = {
        "expr": 'count by (alertname, reader, severity) (ALERTS{alertstate="firing"})',
        "eval_time": "15m",
        "exp_samples": [
            {"labels": f'{{alertname="{ALERTS_OF_RULES[rule]}",reader="{reader}",severity="{readers[reader][0]}"}}', "value": 1}
            for reader in ("warned", "urgent")
        ],
    }
    play({"input_series": series, "promql_expr_test": [query]}, tmp_path)


@pytest.mark.parametrize("has_exporter", [True, False])
def test_lag_alone_is_no_alert_but_a_missing_exporter_is(has_exporter: bool, tmp_path: pathlib.Path) -> None:
    values = {
        'kafka_consumergroup_members{consumergroup="g"}': "2x59 0x60",
        'kafka_consumergroup_lag_sum{consumergroup="g",topic="t"}': "0+1000x120",
        'milepost_reader_loss_seconds{reader="g"}': "3000x120",
    }
    if has_exporter:
        values["milepost_exporter_up"] = "1x120"
    query = {
        "expr": 'count by (alertname) (ALERTS{alertstate="firing"})',
        "eval_time": "2h",
        "exp_samples": [] if has_exporter else [{"labels": '{alertname="ExporterMissing"}', "value": 1}],
    }
    series = [{"series": name, "values": text} for name, text in values.items()]
    play({"input_series": series, "promql_expr_test": [query]}, tmp_path)


@pytest.mark.parametrize("state", ["recording", "off", "damaged"])
def test_only_a_damaged_history_is_an_alert(state: str, tmp_path: pathlib.Path) -> None:
    series = [
        {"series": f'milepost_history_state{{state="{one}"}}', "values": f"{int(one == state)}x5"}
        for one in ("recording", "off", "damaged")
    ]
    query = {
        "expr": 'count(ALERTS{alertstate="firing",alertname="MilepostHistoryStopped"})',
        "eval_time": "5m",
        "exp_samples": [{"labels": "{}", "value": 1}] if state == "damaged" else [],
    }
    play({"input_series": series, "promql_expr_test": [query]}, tmp_path)


@pytest.mark.parametrize(
    ("series", "quiet", "alarming", "alert"),
    [
        ('milepost_finding{rule="behind-limit",system="nats",severity="warning"}', "0x60", "1x60", "ReaderFarBehind"),
        ('milepost_finding{rule="poll-failed",severity="critical"}', "0x59 1", "1x60", "ExporterLostCluster"),
        ('milepost_finding{rule="recorder-behind",severity="warning"}', "0x58 1 1", "1x60", "HistoryBehind"),
        ("milepost_history_behind_seconds{job='j'}", "1x60", "0+60x60", "HistoryBehind"),
        ("milepost_history_gaps_total{job='j'}", "2x60", "2x50 3x9", "MilepostHistoryGap"),
    ],
)
def test_a_lag_limit_and_a_blind_monitor_are_alerts(series: str, quiet: str, alarming: str, alert: str, tmp_path: pathlib.Path) -> None:
    instances = [("a", quiet), ("b", alarming)]
    inputs = [{"series": series.replace("{", f'{{instance="{name}",'), "values": values} for name, values in instances]
    query = {
        "expr": 'count by (alertname, instance) (ALERTS{alertstate="firing"})',
        "eval_time": "1h",
        "exp_samples": [{"labels": f'{{alertname="{alert}",instance="b"}}', "value": 1}],
    }
    play({"input_series": inputs, "promql_expr_test": [query]}, tmp_path)
