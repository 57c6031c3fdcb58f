"""The shipped alerts about groups and their history fire when they should, and only then. Prometheus' own tool plays the series."""

import json
import pathlib
import shutil
import subprocess

import pytest

pytestmark = pytest.mark.skipif(shutil.which("promtool") is None, reason="no promtool on this machine")

ALERTS = pathlib.Path(__file__).parents[2] / "docs" / "monitoring" / "alerts.yml"
OF_TOPIC = '{instance="i",consumergroup="g",topic="t"}'
SERIES = {
    "members": 'kafka_consumergroup_members{instance="i",consumergroup="g"}',
    "offset": f"kafka_consumergroup_current_offset_sum{OF_TOPIC}",
    "lag": f"kafka_consumergroup_lag_sum{OF_TOPIC}",
    "expiry": f"milepost_consumergroup_expiry_timestamp_seconds{OF_TOPIC}",
}
NO_MEMBERS = "GroupHasNoMembers"
EXPIRES = "GroupOffsetsExpireSoon"
# One value for each minute of two hours. `5+1x9` is 5 and nine further values, each greater by 1.
STOPS = "0+10x59 590x60"
CASES: dict[str, tuple[dict[str, str], list[str]]] = {
    "running": ({"members": "2x120", "offset": "0+10x120", "lag": "5x120"}, []),
    "stopped": ({"members": "2x59 0x60", "offset": STOPS, "lag": "0x59 0+10x60"}, [NO_MEMBERS]),
    "stopped on a quiet topic": ({"members": "2x59 0x60", "offset": "7x120", "lag": "0x120"}, [NO_MEMBERS]),
    "restarting": ({"members": "2x112 0x7", "offset": "7x120", "lag": "0x120"}, []),
    "without offsets": ({"members": "2x59 0x60"}, []),
    "assign": ({"members": "0x120", "offset": "0+10x120", "lag": "5x120", "expiry": "3600+60x120"}, []),
    "assign after subscribe": ({"members": "2x59 0x60", "offset": "0+10x120", "lag": "5x120"}, []),
    "assign on a quiet topic": ({"members": "0x120", "offset": STOPS, "lag": "0x120"}, []),
    "assign stopped": ({"members": "0x120", "offset": STOPS, "lag": "0x59 0+10x60"}, [NO_MEMBERS]),
    "long stopped": ({"members": "0x120", "offset": "7x120", "lag": "9x120", "expiry": "200000x120"}, []),
    "about to expire": ({"members": "0x120", "offset": "7x120", "lag": "9x120", "expiry": "80000x120"}, [EXPIRES]),
}


def play(test: dict[str, object], tmp_path: pathlib.Path) -> None:
    # JSON is YAML, too.
    (tmp_path / "test.yml").write_text(json.dumps({"rule_files": [str(ALERTS)], "tests": [{"interval": "1m", **test}]}))
    command = ["promtool", "test", "rules", str(tmp_path / "test.yml")]
    ran = subprocess.run(command, capture_output=True, text=True, check=False)
    assert ran.returncode == 0, ran.stdout + ran.stderr


@pytest.mark.parametrize("case", CASES)
def test_an_alert_about_a_group_fires_only_for_its_case(case: str, tmp_path: pathlib.Path) -> None:
    values, firing = CASES[case]
    query = {
        "expr": 'count by (alertname) (ALERTS{alertstate="firing",consumergroup="g"})',
        "eval_time": "2h",
        "exp_samples": [{"labels": f'{{alertname="{alert}"}}', "value": 1} for alert in firing],
    }
    series = [{"series": SERIES[name], "values": text} for name, text in values.items()]
    play({"input_series": series, "promql_expr_test": [query]}, tmp_path)


@pytest.mark.parametrize(
    ("evidence", "severity", "verb"),
    [("certain", "critical", "skipped"), ("possible", "warning", "may have skipped up to")],
)
def test_the_alert_about_skips_claims_what_the_evidence_shows_and_ends_with_the_undo(
    evidence: str, severity: str, verb: str, tmp_path: pathlib.Path
) -> None:
    name = f'milepost_group_skipped_records{{group="g",topic="t",evidence="{evidence}"}}'
    alert = {
        "exp_labels": {"group": "g", "topic": "t", "evidence": evidence, "severity": severity},
        "exp_annotations": {"summary": f"g {verb} 1234567 records of t"},
    }
    moments = [
        {"alertname": "GroupSkippedRecords", "eval_time": time, "exp_alerts": alerts}
        for time, alerts in [("5m", [alert]), ("12m", [])]
    ]
    play({"input_series": [{"series": name, "values": "1234567x9 stale"}], "alert_rule_test": moments}, tmp_path)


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
        ("milepost_reader_time_lag_seconds", "3000x60", "90000x60", "ReaderFarBehind"),
        ("milepost_reader_loss_seconds", "90000x60", "3000x60", "ReaderLosesRecordsSoon"),
        ("milepost_exporter_history_blind", "0x60", "1x60", "HistoryBlind"),
        ("milepost_exporter_recorder_current", "1x58 0 0", "0x60", "HistoryBehind"),
        ("milepost_history_behind_seconds", "1x60", "0+60x60", "HistoryBehind"),
        ("milepost_history_gaps_total", "2x60", "2x50 3x9", "MilepostHistoryGap"),
    ],
)
def test_a_near_loss_and_a_blind_history_are_alerts(series: str, quiet: str, alarming: str, alert: str, tmp_path: pathlib.Path) -> None:
    inputs = [{"series": f'{series}{{instance="{name}"}}', "values": values} for name, values in [("a", quiet), ("b", alarming)]]
    query = {
        "expr": 'count by (alertname, instance) (ALERTS{alertstate="firing"})',
        "eval_time": "1h",
        "exp_samples": [{"labels": f'{{alertname="{alert}",instance="b"}}', "value": 1}],
    }
    play({"input_series": inputs, "promql_expr_test": [query]}, tmp_path)
