"""The shipped alerts about groups and their history fire when they should, and only then. Prometheus' own tool plays the series."""

import json
import os
import pathlib
import re
import shutil
import subprocess

import pytest

pytestmark = pytest.mark.skipif(shutil.which("promtool") is None, reason="no promtool on this machine")

ALERTS = pathlib.Path(__file__).parents[2] / "docs" / "monitoring" / "alerts.yml"
RECORD = pathlib.Path(__file__).parents[2] / "tests" / "interfaces" / "alerts.txt"
# The alert for each rule of a finding about a group.
ALERTS_OF_RULES = {
    "stuck": "GroupStandsStill",
    "stopped": "GroupHasNoMembers",
    "near-expiry": "GroupOffsetsExpireSoon",
    "skipped-records": "GroupSkippedRecords",
    "near-loss": "ReaderLosesRecordsSoon",
    "below-log-start": "ReaderLosesRecordsSoon",
    "too-slow": "GroupLagGrows",
    "held-back": "MilepostFinding",
    "far-behind": "GroupLagGrows",
    "moved-back": "MilepostFinding",
    "behind-limit": "GroupLagGrows",
    "blind-history": "HistoryBlind",
    "truncated-log": "MilepostFinding",
}


def run_promtool(test: dict[str, object], tmp_path: pathlib.Path) -> subprocess.CompletedProcess[str]:
    # JSON is YAML, too.
    (tmp_path / "test.yml").write_text(json.dumps({"rule_files": [str(ALERTS)], "tests": [{"interval": "1m", **test}]}))
    command = ["promtool", "test", "rules", str(tmp_path / "test.yml")]
    return subprocess.run(command, capture_output=True, text=True, check=False)


def play(test: dict[str, object], tmp_path: pathlib.Path) -> None:
    ran = run_promtool(test, tmp_path)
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
        (
            'milepost_finding{rule="offsets-topic-under-replicated",severity="warning"}',
            "_x49 1x3 stale _x3 1x3",
            "_x48 1x12",
            "MilepostFinding",
        ),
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


def finding(rule: str, severity: str = "warning", reader: str = "g", system: str = "kafka") -> str:
    reader_label = f'reader="{reader}",' if reader else ""
    return f'milepost_finding{{system="{system}",{reader_label}rule="{rule}",severity="{severity}"}}'


def in_partition(rule: str, topic: str, partition: int, severity: str = "warning") -> str:
    labels = f'system="kafka",reader="g",rule="{rule}",severity="{severity}",topic="{topic}",partition="{partition}"'
    return f"milepost_partition_finding{{{labels}}}"


def expiry(topic: str, group: str = "g") -> str:
    return f'milepost_consumergroup_expiry_timestamp_seconds{{consumergroup="{group}",topic="{topic}"}}'


def scraped(values: dict[str, str], cluster: str) -> list[dict[str, str]]:
    """Adds the labels of Prometheus to each series, and the name of the cluster, as `ui --metrics` does."""
    labels = f'{{job="milepost",instance="i",cluster_name="{cluster}",'
    return [{"series": name.replace("{", labels), "values": text} for name, text in values.items()]


# For each case: a finding, the series with its details, and the labels of the alerts.
DETAILS = {
    "stuck partitions": (
        finding("stuck", "critical"),
        {
            in_partition("stuck", "a", 0, "critical"): "1x30",
            in_partition("stuck", "a", 1): "1x30",
            in_partition("stuck", "acknowledged", 0): "0x30",
        },
        ['topic="a",partition="0",severity="critical"', 'topic="a",partition="1",severity="warning"'],
    ),
    "skips": (
        finding("skipped-records", "critical"),
        {
            in_partition("skipped-records", "a", 0, "critical"): "1x30",
            in_partition("skipped-records", "a", 1, "critical"): "1x30",
            in_partition("skipped-records", "b", 0): "1x30",
        },
        ['topic="a",evidence="certain",severity="critical"', 'topic="b",evidence="possible",severity="warning"'],
    ),
    "a skip in another system": (finding("skipped-records", system="nats"), {}, ['severity="warning"']),
    "topics that take turns in lagging": (
        finding("behind-limit"),
        {
            in_partition("behind-limit", "recovered", 0): "1x5 stale",
            in_partition("behind-limit", "a", 0): "_x6 1x20 stale",
            in_partition("behind-limit", "b", 0): "_x27 1x3",
        },
        ['topic="a",severity="warning"', 'topic="b",severity="warning"'],
    ),
    "expiries": (
        finding("near-expiry", "critical"),
        {expiry("a"): "9000x30", expiry("b"): "9000x30", expiry("later"): "600000x30", expiry("c", "other"): "9000x30"},
        ['topic="a",severity="critical"', 'topic="b",severity="critical"'],
    ),
    "causes": (
        finding("blind-history", reader=""),
        {'milepost_exporter_history_blind{cause="gap"}': "1x30", 'milepost_exporter_history_blind{cause="stale"}': "0x30"},
        ['cause="gap",severity="warning"'],
    ),
}


@pytest.mark.parametrize("case", DETAILS)
def test_an_alert_names_the_details_that_its_own_cluster_knows(case: str, tmp_path: pathlib.Path) -> None:
    found, details, alerts = DETAILS[case]
    silenced = {name: "1x28 0 0" if "finding" in name else values for name, values in {found: "", **details}.items()}
    series = scraped({found: "1x30", **details}, "detailed") + scraped({found: "1x30"}, "bare") + scraped(silenced, "silenced")
    detailed = {
        "expr": 'count by (topic, partition, evidence, cause, severity) (ALERTS{alertstate="firing",cluster_name="detailed"})',
        "eval_time": "30m",
        "exp_samples": [{"labels": f"{{{labels}}}", "value": 1} for labels in alerts],
    }
    others = {
        "expr": 'count by (cluster_name, topic, partition, cause) (ALERTS{alertstate="firing",cluster_name!="detailed"})',
        "eval_time": "30m",
        "exp_samples": [{"labels": '{cluster_name="bare"}', "value": 1}],
    }
    play({"input_series": series, "promql_expr_test": [detailed, others]}, tmp_path)


# An hour in which every alert of every release fires.
EVERYTHING_FAILS = {
    "up{}": "0x60",
    "milepost_ready{}": "0x60",
    "milepost_disk_full{}": "1x60",
    "milepost_disk_free_bytes{}": "1x60",
    "milepost_disk_size_bytes{}": "100x60",
    "milepost_memory_full{}": "1x60",
    "milepost_journal_full{}": "1x60",
    'milepost_task_stalled{task="checkpoint"}': "1x60",
    "kafka_controller_kafkacontroller_offlinepartitionscount{}": "1x60",
    'milepost_coordinators{of="groups",state="failed"}': "1x60",
    'milepost_history_state{state="damaged"}': "1x60",
    "milepost_history_gaps_total{}": "0+1x60",
    'milepost_request_duration_seconds_bucket{api="OffsetCommit",le="1"}': "0+1x60",
    'milepost_request_duration_seconds_bucket{api="OffsetCommit",le="+Inf"}': "0+1x60",
    'milepost_logins_total{result="failed"}': "0+100x60",
    'milepost_certificate_remaining_seconds{listener="SSL"}': "1x60",
    "milepost_audit_dropped_events_total{}": "0+1x60",
    'milepost_metrics_omitted_series{about="groups"}': "1x60",
    'milepost_cluster_servers{state="warm"}': "0x60",
    "milepost_cluster_store_reachable{}": "0x60",
    'milepost_cluster_takeovers_total{cause="failure"}': "0+1x60",
    "milepost_fenced_commits_total{}": "0+10x60",
    "milepost_exporter_up{}": "0x10 stale",
    "milepost_exporter_recorder_current{}": "0x60",
    'milepost_exporter_history_blind{cause="gap"}': "1x60",
    'kafka_consumergroup_members{consumergroup="g"}': "1 0x59",
    'kafka_consumergroup_lag{consumergroup="g",topic="t",partition="0"}': "2000+1x60",
    'kafka_consumergroup_lag_sum{consumergroup="g",topic="t"}': "2000+1x60",
    'kafka_consumergroup_current_offset{consumergroup="g",topic="t",partition="0"}': "5x60",
    'kafka_consumergroup_current_offset_sum{consumergroup="g",topic="t"}': "5x60",
    'milepost_consumergroup_state{consumergroup="g",protocol="classic",state="PreparingRebalance"}': "1x60",
    'milepost_group_skipped_records{group="g",topic="t",evidence="possible"}': "1x60",
    'milepost_reader_loss_seconds{system="kafka",reader="g"}': "1x60",
    'milepost_reader_time_lag_seconds{system="nats",reader="g"}': "90000x60",
    expiry("t"): "9000x60",
    finding("behind-limit", system="nats"): "1x60",
    **{finding(rule): "1x60" for rule in ALERTS_OF_RULES if rule != "blind-history"},
    **{finding(rule, reader=""): "1x60" for rule in ("poll-failed", "recorder-behind", "blind-history")},
    **{in_partition(rule, "t", 0): "1x60" for rule in ("stuck", "skipped-records", "behind-limit")},
}


def labels_of_alerts(tmp_path: pathlib.Path) -> dict[str, set[str]]:
    """The names of the labels with which each alert fires."""
    # promtool prints the result of a query only if the test has expected another one.
    query = {"expr": 'count_over_time(ALERTS{alertstate="firing"}[1h])', "eval_time": "1h", "exp_samples": []}
    ran = run_promtool({"input_series": scraped(EVERYTHING_FAILS, "shop"), "promql_expr_test": [query]}, tmp_path)
    output = ran.stdout + ran.stderr

    labels: dict[str, set[str]] = {}
    for alert, others in re.findall(r'\{alertname="(\w+)", alertstate="firing"([^}]*)\}', output):
        labels.setdefault(alert, set()).update(re.findall(r'(\w+)="', others))
    assert set(labels) == set(re.findall(r"- alert: (\w+)", ALERTS.read_text())), f"EVERYTHING_FAILS must fire every alert: {output}"
    return labels


def test_alerts_match_the_record_of_interfaces(tmp_path: pathlib.Path) -> None:
    lines = [" | ".join([alert, *sorted(labels)]) for alert, labels in sorted(labels_of_alerts(tmp_path).items())]
    if "UPDATE_INTERFACES" in os.environ:
        RECORD.write_text("".join(f"{line}\n" for line in lines))
    assert RECORD.read_text().splitlines() == lines, "if you mean this change, run `cargo xtask interfaces`"
