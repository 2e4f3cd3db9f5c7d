"""Every series that an exported rule reads is scraped by an exported job, or recorded by an exported rule."""

from __future__ import annotations

import csv
import json
import os
import re
import subprocess
from datetime import timedelta
from functools import cache

import pytest

import meshlab
from meshlab.live import yaml_text
from meshlab.live.talos import pki
from meshlab.live.target import Target
from meshlab.model.alerts import CERTIFICATE_SERIES
from meshlab.model.data_files import read_bundled_csv
from support.exports import export_files

SELECTOR = re.compile(r'([a-zA-Z_][\w:]*)\{((?:\w+(?:=|=~|!=)"[^"]*",?)*)\}')
SERVED_LABELS = {"kubelet": {"namespace"}, "lighthouse": {"status"}}
"""The labels that rules match and that a program sets itself."""
CLIENTS = {
    "geth": {},
    "reth": {"image": "ghcr.io/paradigmxyz/reth:v2.0.0"},
    "lodestar": {"consensus_client": "lodestar", "consensus_image": "chainsafe/lodestar:v1.40.0"},
}
KUBECTL = """#!/bin/sh
case $* in
  *secret/vault-tls*) cat tls.crt ;;
  apply*) cat > applied.json ;;
  *) echo "$HAS_OPERATOR" ;;
esac
"""


@cache
def export(client="geth"):
    cluster = meshlab.load("hardened")
    if client != "geth":
        cluster = cluster.update(
            "ethereum", **CLIENTS[client], **({"client": "reth"} if client == "reth" else {})
        )
    cluster = cluster.update("hardened", monitoring={"namespace": "monitoring", "exporters": ["solana"]})
    return export_files(cluster.topology, Target.live())


def list_rules(groups):
    return [rule for group in groups for rule in group["rules"]]


def find_unscraped(rules, jobs):
    """Return the selectors that no rule records and no job keeps. `jobs` has each one's filters and targets."""
    rows = csv.DictReader(line for line in read_bundled_csv("metrics.csv").splitlines() if line[:1] != "#")
    served = {(row["program"], row["name"]) for row in rows}
    recorded = {rule["record"] for rule in rules if "record" in rule} | {CERTIFICATE_SERIES}

    def is_scraped(name, matchers, job):
        program = job.removeprefix("meshlab-").partition("-solana-")[0]
        filters, targets = jobs[job]
        equal = {
            label: value
            for label, value in re.findall(r'(\w+)="([^"]*)"', matchers)
            if label not in SERVED_LABELS.get(program, ())
        }
        is_kept = (program, name) in served and all(re.fullmatch(item["regex"], name) for item in filters)
        return (name == "up" or is_kept) and any(equal.items() <= target.items() for target in targets)

    selectors = {selector for rule in rules for selector in SELECTOR.findall(rule["expr"])}
    assert len(selectors) > 20
    return {
        name
        for name, matchers in selectors
        if name not in recorded and not any(is_scraped(name, matchers, job) for job in jobs)
    }


def read_plain_jobs(files):
    return {
        job["job_name"]: (
            job.get("metric_relabel_configs", []),
            [target["labels"] for target in job["static_configs"]],
        )
        for job in yaml_text.load(files["prometheus/scrape.yaml"])["scrape_configs"]
    }


@pytest.mark.parametrize("client", CLIENTS)
def test_the_plain_jobs_scrape_every_metric_of_the_rules(client):
    rules = list_rules(yaml_text.load(export(client)["prometheus/rules.yaml"])["groups"])
    jobs = read_plain_jobs(export(client))
    assert not find_unscraped(rules, jobs)
    del jobs["meshlab-kubelet"]
    assert find_unscraped(rules, jobs) == {
        f"kubelet_volume_stats_{name}_bytes" for name in ("available", "capacity")
    }


@pytest.mark.parametrize("client", CLIENTS)
def test_the_operators_monitors_scrape_every_metric_of_the_rules(client):
    """`test_monitoring.py` shows that a monitor gives a target the labels that the plain job has."""
    objects = list(yaml_text.load_all(export(client)["prometheus/operator.yaml"]))
    plain = read_plain_jobs(export(client))
    endpoints = {
        item["metadata"]["name"]: item["spec"]["podMetricsEndpoints"][0]
        for item in objects
        if item["kind"] == "PodMonitor"
    }
    jobs = {
        name: (endpoint.get("metricRelabelings", []), plain[name][1]) for name, endpoint in endpoints.items()
    }
    assert not find_unscraped(list_rules(objects[-1]["spec"]["groups"]), jobs)
    [token] = (item["metadata"]["name"] for item in objects if item["kind"] == "Secret")
    assert endpoints["meshlab-kubelet"]["authorization"]["credentials"]["name"] == token


@pytest.mark.parametrize("has_operator", [True, False])
def test_the_script_records_the_expiry_of_the_clusters_certificate(tmp_path, has_operator):
    authority = pki.create_ca("ecdsa", organization="vault", common_name="vault")
    certificate = pki.issue(
        authority, usage="both", common_name="vault", lifetime=timedelta(days=77)
    ).certificate
    (tmp_path / "prometheus").mkdir()
    for name, text in {
        "operate.sh": export()["operate.sh"],
        "tls.crt": certificate,
        "kubectl": KUBECTL,
    }.items():
        (tmp_path / name).write_text(text)
    (tmp_path / "kubectl").chmod(0o755)
    variables = {"PATH": f"{tmp_path}{os.pathsep}{os.environ['PATH']}", "HAS_OPERATOR": "yes" * has_operator}

    subprocess.run(["sh", "operate.sh", "record-certificate"], cwd=tmp_path, env=variables, check=True)

    written = yaml_text.load((tmp_path / "prometheus/certificate.yaml").read_text())
    [rule] = list_rules(written["groups"])
    assert (rule["record"], rule["expr"]) == (
        CERTIFICATE_SERIES,
        f"vector({pki.expiry(certificate).timestamp():.0f})",
    )
    applied = [json.loads(path.read_text())["spec"] for path in tmp_path.glob("applied.json")]
    assert applied == [written] * has_operator
