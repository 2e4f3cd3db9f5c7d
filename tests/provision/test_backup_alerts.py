"""promtool evaluates the exported alerts on the scheduled backups."""

from __future__ import annotations

import re
import subprocess
from functools import cache

import pytest

import meshlab
from meshlab.live import yaml_text
from meshlab.live.target import Target
from support import needs
from support.exports import export_files

HOUR = 3600
TIMES = range(0, 6 * HOUR + 1, 60)
SUCCEEDED, CREATED = "kube_cronjob_status_last_successful_time", "kube_cronjob_created"


@cache
def export():
    backups = {"url": "s3://bucket/prefix", "region": "us-east-1"}
    return export_files(meshlab.load("hardened").update("hardened", backups=backups).topology, Target.live())


def hourly(now):
    return {CREATED: 0, SUCCEEDED: now // HOUR * HOUR}


def failing(now):
    return hourly(min(now, HOUR))


def never_successful(now):
    return {CREATED: 0}


def deleted(now):
    return hourly(now) if now <= HOUR else {}


def unscraped(now):
    return {}


@pytest.mark.parametrize(
    ("read_metrics", "expected"),
    [
        (hourly, []),
        (failing, ["BackupOverdue"]),
        (never_successful, ["BackupOverdue"]),
        (deleted, ["BackupOverdue", "MetricMissing"]),
        (unscraped, ["MetricMissing"]),
    ],
)
def test_an_alert_fires_unless_the_backups_succeed(tmp_path, read_metrics, expected):
    program = needs.find_program("promtool") or needs.skip("promtool")
    groups = yaml_text.load(export()["prometheus/rules.yaml"])["groups"]
    rules = {"groups": [group for group in groups if group["name"].endswith("-backups")]}
    series = [
        {
            "series": f'{name}{{namespace="vault",cronjob="vault-backup"}}',
            "values": " ".join(str(read_metrics(now).get(name, "_")) for now in TIMES),
        }
        for name in (SUCCEEDED, CREATED)
    ]
    check = {
        "expr": 'max by (alertname) (max_over_time(ALERTS{alertstate="firing"}[6h]))',
        "eval_time": "6h",
        "exp_samples": [{"labels": f'{{alertname="Meshlab{name}"}}', "value": 1} for name in expected],
    }
    test = {"interval": "1m", "input_series": series, "promql_expr_test": [check]}
    (tmp_path / "rules.yaml").write_text(yaml_text.dump(rules))
    (tmp_path / "test.yaml").write_text(yaml_text.dump({"rule_files": ["rules.yaml"], "tests": [test]}))
    command = [program, "test", "rules", "test.yaml"]
    result = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stdout + result.stderr


def test_the_exported_job_keeps_the_metrics_of_these_alerts():
    jobs = yaml_text.load(export()["prometheus/scrape.yaml"])["scrape_configs"]
    (job,) = (job for job in jobs if job["job_name"] == "meshlab-kube-state-metrics")
    (keep,) = job["metric_relabel_configs"]
    assert re.fullmatch(keep["regex"], SUCCEEDED) and re.fullmatch(keep["regex"], CREATED)
    assert "namespace" not in job["static_configs"][0]["labels"]  # It would replace that of the CronJob.
