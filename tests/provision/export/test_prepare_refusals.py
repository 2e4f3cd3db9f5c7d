"""`operate.sh prepare` stops before it writes anything: for an unsafe new cluster, and for renumbered replicas."""

from __future__ import annotations

import os
import subprocess
from functools import cache

import pytest

import meshlab
from meshlab.live.target import Target
from meshlab.provision.export.files import build_export

RULES = ("no-backups", "pods-reach-all-pods", "mtu-pod-overlay")
MACHINES = ("worker-2", "worker-5")
KUBECTL = """#!/bin/sh
case "$*" in
  "get statefulsets,pods --namespace=chains "*) echo "$WORKLOADS"; exit "${STATUS:-0}" ;;
  "get statefulsets --namespace=chains "*) echo "$STATEFUL_SETS" ;;
  *=ethereum,*custom-columns*) echo "$PODS" ;;
  *" secret/"*) echo found ;;
  get*) ;;
  *) echo "$*" >> writes ;;
esac
"""
"""A cluster that has its Secrets, but no namespaces."""


@cache
def export(risks, ethereum=MACHINES):
    """Export `hardened` without any of the safeguards, to an empty folder."""
    spec = meshlab.load("hardened").update("hardened", monitoring=None).to_dict()
    spec["versions"] |= {"talos": "v1.13.9", "flannel-policies": False}
    spec["accepted-risks"] = [{"rule": rule, "reason": "A test."} for rule in risks]
    [workload] = (item for item in spec["workloads"] if item["name"] == "ethereum")
    workload |= {"machines": list(ethereum), "replicas": len(ethereum)}
    return build_export(meshlab.load(spec).topology, Target.live())


def prepare(exported, folder, **cluster):
    """Return the error of `prepare`, and check that it has written to the cluster only if it has none."""
    (folder / "operate.sh").write_text(exported.files["operate.sh"])
    (folder / "kubectl").write_text(KUBECTL)
    (folder / "kubectl").chmod(0o755)
    variables = {"PATH": f"{folder}{os.pathsep}{os.environ['PATH']}", **cluster}
    result = subprocess.run(
        ["sh", "operate.sh", "prepare"],
        cwd=folder,
        env=variables,
        capture_output=True,
        text=True,
        check=False,
    )
    assert (result.returncode == 0) == (folder / "writes").exists()
    return result


@pytest.mark.parametrize("accepted", [(), RULES[1:], RULES])
def test_a_new_cluster_needs_each_safeguard_or_its_accepted_risk(accepted, tmp_path):
    result = prepare(export(accepted), tmp_path)
    assert (result.returncode == 0) == (accepted == RULES)
    first_commands = export(accepted).files["README.md"].partition("jointoken create")[0]
    for text in (result.stderr, first_commands):
        assert {rule for rule in RULES if rule in text} == set(RULES) - set(accepted)


def test_a_running_cluster_needs_none(tmp_path):
    assert prepare(export(()), tmp_path, WORKLOADS="pod/tron-0-0").returncode == 0


def test_a_failed_request_shows_no_running_cluster(tmp_path):
    assert prepare(export(()), tmp_path, WORKLOADS="pod/tron-0-0", STATUS="1").returncode == 1


@pytest.mark.parametrize("pods", ["ethereum-0-0 worker-2\nethereum-1-0 worker-5", "ethereum-0-0 <none>", ""])
@pytest.mark.parametrize("machines", [MACHINES[1:], MACHINES])
def test_renumbered_replicas_are_refused_also_without_their_pods(machines, pods, tmp_path):
    running = [item["metadata"] for item in export(RULES, MACHINES).objects if item["kind"] == "StatefulSet"]
    rows = " ".join(f"{item['name']}={item['annotations']['meshlab/export']}" for item in running)
    result = prepare(export(RULES, machines), tmp_path, WORKLOADS=rows, STATEFUL_SETS=rows, PODS=pods)
    assert (result.returncode == 0) == (machines == MACHINES)
    assert result.returncode == 0 or "--against" in result.stderr
