"""`check` names the restarts and erasures of the live plan. One cluster serves all edits, and none is applied."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

import meshlab
from meshlab.commands.bringup.credentials import credentials
from meshlab.provision.modelled.change import predict_change
from meshlab.provision.modelled.predicted_change import PredictedChange
from meshlab.provision.request import PlanRequest
from support.addresses import network
from support.clock import retry_timeouts
from support.e2e_cluster import write_isolated_hardened
from support.spec_edits import MAINTENANCE_EDITS, PLAIN_EDITS, apply_edits, draw_edits

pytestmark = [pytest.mark.long, pytest.mark.embedded]
NIGHTLY = pytest.mark.nightly


def write_small_spec(path, mode):
    prefix = network(7)
    disks = [
        {"name": "sda", "size": "100GB", "medium": "ssd", "system": True},
        {"name": "nvme0n1", "size": "1TB"},
    ]
    roles = {"cp-1": "control-plane", "worker-1": "worker", "worker-2": "worker", "worker-3": "worker"}
    hardware = {"site": "rack", "cores": 8, "memory": "16GiB", "disks": disks}
    tron = {"name": "tron", "role": "tron", "replicas": 2, "machines": ["worker-1", "worker-2"]}
    spec = {
        "meshlab": "v1",
        "name": "pairs",
        "versions": {"talos": "v1.13.8", "kubernetes": "v1.35.3"},
        "networks": {"pods": f"{network(8)}.0.0/16"},
        "sites": [{"name": "rack", "network": f"{prefix}.0.0/24"}],
        "machines": [
            {"name": name, "role": roles[name], "address": f"{prefix}.0.{number}", **hardware}
            for number, name in enumerate(roles, 11)
        ],
        "raft-groups": [{"name": "etcd", "engine": "etcd", "voters": ["cp-1"]}],
        "workloads": [tron | {"image": "java-tron:1", "cores": 1, "memory": "1GiB", "storage": "100GiB"}],
    }
    if mode == "omni":
        spec["orchestrator"] = {
            "name": "omni",
            "endpoint": "https://omni.example.com",
            "disk-encryption": True,
        }
    path.write_text(json.dumps(spec))
    return path


@pytest.fixture(
    scope="module",
    params=["omni", pytest.param("direct", marks=NIGHTLY), pytest.param("hardened", marks=NIGHTLY)],
)
def live(request, tmp_path_factory):
    folder = tmp_path_factory.mktemp("pairs")
    mode = "direct" if request.param == "direct" else "omni"
    if request.param == "hardened":
        spec = write_isolated_hardened(folder / "cluster.yaml")
    else:
        spec = write_small_spec(folder / "cluster.yaml", mode)
    live = meshlab.load(spec).emulate(mode=mode, state_dir=folder / "state")
    try:
        plan = live.plan()
        plan.apply(plan.approval, progress=False)
        yield live
    finally:
        live.stop_emulator()


def summarize(plan):
    change = PredictedChange(plans=(plan,))
    return (
        set(change.effects),
        set(change.reconfigured),
        set(change.last_copies),
        round(change.monthly_cost, 2),
    )


def assert_same_first_plan(live, edited):
    """Only the first plan of a change starts from the cluster as it runs. Return the prediction."""
    spec = edited.topology
    predicted = predict_change(live.topology, spec)
    request = PlanRequest.from_plan(predicted.plans[0], spec)
    plan = retry_timeouts(
        lambda: request.plan(spec, live.binding.target), lambda plan: plan.unreachable_steps or plan.unchecked
    )
    assert summarize(predicted.plans[0]) == summarize(plan)
    return predicted


@pytest.mark.parametrize("seed", [1, 2, 3, *(pytest.param(seed, marks=NIGHTLY) for seed in range(4, 12))])
def test_seeded_edits(live, seed):
    assert not assert_same_first_plan(live, apply_edits(live, draw_edits(seed, 3))).refusals


@NIGHTLY
def test_each_plain_edit(live):
    edited = [apply_edits(live, [name]) for name in PLAIN_EDITS]
    if live.name == "hardened":  # Only it has Vault, Ethereum and EC2 instances.
        edited += [
            live.update("vault-server", image="hashicorp/vault:2.99.0"),
            live.update("ethereum", image="ethereum/client-go:v1.17.13"),
            live.update("master-2", instance_type="m7i.2xlarge"),
        ]
    for cluster in edited:
        assert assert_same_first_plan(live, cluster).operations == ()


def test_the_edits_that_need_an_option(live):
    # The emulated Omni offers no later release than that of `hardened`.
    names = ["address", "network"] if live.name == "hardened" else MAINTENANCE_EDITS
    for name in names:
        predicted = assert_same_first_plan(live, apply_edits(live, [name]))
        assert predicted.operations and predicted.effects, name


def test_drift_without_the_state_finds_the_objects_that_the_plan_changes(live, tmp_path):
    credentials(Path(live.origin), str(live.binding.target.directory / "target.json"), tmp_path)

    def list_changed_steps(cluster):
        report = cluster.bind(kubernetes=tmp_path / "kubeconfig", state_dir=tmp_path / "none").drift(
            timeout=60
        )
        return {item.component for item in (*report.differences, *report.unchecked) if item.source == "plan"}

    edited = apply_edits(live, ["image", "storage"])
    [plan] = predict_change(live.topology, edited.topology).plans
    assert list_changed_steps(meshlab.load(live.topology)) == set()
    assert list_changed_steps(meshlab.load(edited.topology)) == {
        step for step in plan.edits if "kubernetes/" in step
    }
