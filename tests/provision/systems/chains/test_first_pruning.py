"""No plan or export lets a Reth begin to prune, or stops it before it has, if that could corrupt its data."""

from __future__ import annotations

import json
import os
import subprocess
from dataclasses import replace
from types import SimpleNamespace

import pytest

import meshlab
from fakes.chain_objects import deploy, make_builder, plan_chains, plan_resync
from meshlab.live.chains import ChainHead
from meshlab.live.target import Target
from meshlab.provision.export.files import ExportContent, build_export
from meshlab.provision.maintenance.rotation.jwt import add_restarts
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.systems.chains import first_pruning
from meshlab.provision.systems.chains.first_pruning import PRUNED_HEIGHT, require_safe_stops
from meshlab.provision.systems.kubernetes.draining import DrainNode
from meshlab.provision.systems.kubernetes.steps import APPLY_DURATION

OLD, FIXED = "ghcr.io/paradigmxyz/reth:v2.11.0", "ghcr.io/paradigmxyz/reth:v2.12.0"
UNKNOWN = "registry.example/reth:nightly"
GENESIS = {
    "config": {"chainId": 7, "terminalTotalDifficulty": 0},
    "gasLimit": 1,
    "difficulty": 0,
    "alloc": {},
}


def refused():
    return pytest.raises(CannotPlan, match=r"first pruning.*v2\.12\.0")


@pytest.fixture
def private(tmp_path):
    (tmp_path / "genesis.json").write_text(json.dumps(GENESIS))
    files = [str(tmp_path / "genesis.json")]
    return meshlab.load("hardened").update("ethereum", image=OLD, chain_network="private", files=files)


@pytest.mark.parametrize("image", [OLD, UNKNOWN])
@pytest.mark.parametrize("mode", ["full", "expiry"])
def test_a_new_replica_of_a_private_network_is_refused(private, image, mode):
    topology = private.update("ethereum", image=image, mode=mode).topology
    with refused():
        plan_chains(topology, is_live=True)
    with refused():
        build_export(topology, Target.live())


@pytest.mark.parametrize(
    "settings", [{"image": FIXED}, {"mode": "archive"}, {"chain_network": "sepolia", "files": []}], ids=str
)
def test_other_new_replicas_are_planned(private, settings):
    plan = plan_chains(private.update("ethereum", **settings).topology, is_live=True)
    assert "kubernetes/ethereum-0-statefulset" in [step.id for step in plan]


def test_a_running_replica_keeps_its_image_but_is_not_resynced_with_it(private):
    running = deploy(private.topology)
    assert not plan_chains(private.topology, running, is_live=True).losses
    with refused():
        plan_resync(private, running, "worker-2")
    assert plan_resync(private, running, "worker-2", "consensus").losses


def plan_rollout(cluster, running):
    return plan_chains(cluster.update("ethereum", memory="40GiB").topology, running)


def plan_consensus_resync(cluster, running):
    return plan_resync(cluster, running, "worker-2", "consensus")


def plan_new_jwt(cluster, running):
    builder = make_builder(cluster.topology, running)
    first = builder.add("new-jwt", "chains.new-jwt", "", "", APPLY_DURATION)
    add_restarts(builder, running, [running.get("ethereum-0")], first)
    return replace(plan_chains(cluster.topology, running), steps=tuple(builder.steps))


def plan_drain(cluster, running, machine="worker-2"):
    def drain(builder):
        builder.add("drain", DrainNode(node=machine), "", "", APPLY_DURATION)

    return plan_chains(cluster.topology, running, then=drain)


@pytest.fixture
def check_stops(private, monkeypatch):
    """Return a function that checks a plan for replicas that run the old release, and have a certain height."""

    def check(make_plan, height, cluster=private, phase="Running"):
        running = deploy(private.topology)
        for replica in running.replicas:
            replica.pod["status"]["phase"] = phase
        monkeypatch.setattr(first_pruning, "load_deployed", lambda *_: None)
        monkeypatch.setattr(first_pruning, "read_head", lambda *_: ChainHead(height=height))
        context = SimpleNamespace(is_modelled=False, connections=SimpleNamespace(kubernetes=None))
        require_safe_stops(make_plan(cluster, running), make_builder(cluster.topology, running), context)

    return check


@pytest.mark.parametrize("make_plan", [plan_rollout, plan_consensus_resync, plan_new_jwt, plan_drain])
def test_a_running_replica_is_stopped_only_once_it_has_pruned(check_stops, make_plan):
    for height in (None, PRUNED_HEIGHT - 1):
        with refused():
            check_stops(make_plan, height)
    check_stops(make_plan, PRUNED_HEIGHT)


def test_a_young_replica_allows_its_upgrade_and_what_does_not_stop_it(check_stops, private):
    check_stops(plan_rollout, 0, private.update("ethereum", image=FIXED))
    check_stops(plan_rollout, None, phase="Pending")
    check_stops(lambda *arguments: plan_drain(*arguments, "worker-1"), 0)


def test_an_exported_replica_keeps_its_image(private):
    earlier = build_export(private.update("ethereum", image=FIXED).topology, Target.live())
    assert isinstance(build_export(private.topology, Target.live(), earlier=earlier), ExportContent)


KUBECTL = """#!/bin/sh
case "$*" in
  *.status.phase*) echo Running ;;
  *controller-revision-hash*) echo old ;;
  exec*) echo "the head is 90 s old (block $HEIGHT); the limit is 36 s"; exit 1 ;;
  delete*) echo "$*" ;;
esac
"""
"""A cluster whose pods are outdated and not Ready."""


@pytest.mark.parametrize(
    ("image", "height", "is_stopped"),
    [(OLD, PRUNED_HEIGHT - 1, False), (OLD, PRUNED_HEIGHT, True), (FIXED, 1, True)],
)
def test_an_export_restarts_a_replica_only_once_it_has_pruned(private, tmp_path, image, height, is_stopped):
    earlier = build_export(private.update("ethereum", image=FIXED).topology, Target.live())
    export = build_export(private.update("ethereum", image=image).topology, Target.live(), earlier=earlier)
    script = export.files["operate.sh"].replace("each_stateful_set wait_for_export", ":")
    (tmp_path / "operate.sh").write_text(script)
    (tmp_path / "kubectl").write_text(KUBECTL)
    (tmp_path / "kubectl").chmod(0o755)
    environment = {"PATH": f"{tmp_path}{os.pathsep}{os.environ['PATH']}", "HEIGHT": str(height)}
    command = ["sh", "operate.sh", "restart", "ethereum"]
    result = subprocess.run(
        command, cwd=tmp_path, env=environment, capture_output=True, check=False, timeout=60
    )
    assert (b"pod/ethereum-0-0" in result.stdout, result.returncode == 0) == (is_stopped, is_stopped)


def test_an_archive_node_begins_to_prune_only_with_a_fixed_release():
    archive = meshlab.load("hardened").update("ethereum", image=OLD, mode="archive")
    running = deploy(archive.topology)
    with refused():
        plan_chains(archive.update("ethereum", mode="full").topology, running)
    assert plan_chains(archive.update("ethereum", mode="full", image=FIXED).topology, running).losses
