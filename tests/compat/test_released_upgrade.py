"""`hardened`, as a release built it, upgrades with no chain down and no resync."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from contextlib import ExitStack, closing
from functools import cache
from pathlib import Path

import pytest

import meshlab
from fakes.chain_objects import own, plan_chains
from meshlab.emulate import lifecycle
from support.chain_edits import Lab, Watcher
from support.clock import until
from support.e2e_cluster import plan_completely, write_isolated_hardened
from support.releases import unpack_release

DATA = Path(__file__).parent / "data"
RELEASES = sorted(path.parent.name for path in DATA.glob("*/objects.json"))
ROLES = ("solana", "ethereum", "tron")
BRING_UP = """
import sys
import meshlab

source, spec, target = sys.argv[1:]
assert meshlab.__file__.startswith(source)
plan = meshlab.load(spec).bind(target).plan()
assert plan.apply(plan.approval, progress=False).state == "done"
"""


@cache
def plan_upgrade(release):
    """Return the plan for a release's deployed chains, and the replicas whose pod template it changes."""
    objects = json.loads((DATA / release / "objects.json").read_text())
    cluster = meshlab.load(DATA / release / "hardened.yaml")
    plan = plan_chains(cluster.topology, own(objects))
    restarted = set()
    for deployed in (item for item in objects if item["kind"] == "StatefulSet"):
        name = deployed["metadata"]["name"]
        planned = plan[f"kubernetes/{name}-statefulset"].settings["manifest"]
        if planned["spec"]["template"] != deployed["spec"]["template"]:
            restarted.add(name)
    return plan, restarted


@pytest.mark.parametrize("release", RELEASES)
def test_the_plan_erases_nothing_and_stops_no_chain(release):
    plan, _ = plan_upgrade(release)
    assert not plan.losses and {step.intent for step in plan} <= {"ensure", "check"}
    assert "chains.erase" not in {step.operation for step in plan}
    assert {step.settings["outage"]["seconds"] for step in plan if "outage" in step.settings} <= {0}


@pytest.mark.parametrize("release", RELEASES)
@pytest.mark.parametrize("role", ROLES)
def test_the_replicas_restart_one_at_a_time_and_the_plan_says_why(release, role):
    plan, restarted = plan_upgrade(release)
    assert restarted >= {f"{role}-0", f"{role}-1"}
    second = plan[f"kubernetes/{role}-1-statefulset"]
    assert f"chains/head-{role}-0" in plan.ancestors(second.id)
    assert "delay before a client stops" in second.caution and "readiness probe" in second.caution


def wait_for_both_replicas(watchers):
    for watcher in watchers:
        until(
            lambda w=watcher: len(w.ready) == 2 and w.is_current(),
            f"two Ready replicas of {watcher.role}",
            pause_s=0.5,
        )


def list_pod_ids(watcher):
    return {pod.metadata.uid for pod in watcher.list_pods().values()}


@pytest.mark.long
@pytest.mark.nightly
@pytest.mark.embedded
@pytest.mark.timeout(2400)
@pytest.mark.parametrize("release", RELEASES)
def test_a_running_cluster_keeps_each_chain_up_and_all_data(release, tmp_path):
    source = unpack_release(release, tmp_path / "release")
    spec = write_isolated_hardened(tmp_path / "cluster.yaml", DATA / release / "hardened.yaml")
    state, kubeconfig = tmp_path / "emulator", tmp_path / "kubeconfig"
    with ExitStack() as stack:
        target = lifecycle.up(spec, state=state, mode="omni")
        stack.callback(lifecycle.down, state)
        command = [sys.executable, "-c", BRING_UP, source, spec, target.directory / "target.json"]
        subprocess.run(command, env=os.environ | {"PYTHONPATH": str(source)}, cwd=tmp_path, check=True)

        live = meshlab.load(spec).bind(target)
        Lab(live, target.directory).emulate("kubeconfig", "--output", kubeconfig)
        watchers = [
            stack.enter_context(closing(Watcher(kubeconfig, target.directory, role))) for role in ROLES
        ]
        wait_for_both_replicas(watchers)
        old_pods = {watcher.role: list_pod_ids(watcher) for watcher in watchers}
        for watcher in watchers:
            watcher.begin()

        update = plan_completely(live)
        assert not update.plan.losses
        assert update.apply(update.approval, progress=False).state == "done"

        wait_for_both_replicas(watchers)
        for watcher in watchers:
            assert watcher.error is None
            assert all(services[watcher.role] for services in watcher.history), watcher.role
            assert not watcher.list_erased()
        new_pods = {watcher.role: list_pod_ids(watcher) for watcher in watchers}
        assert all(old_pods[role].isdisjoint(new_pods[role]) for role in ROLES)
        assert plan_completely(live).empty
