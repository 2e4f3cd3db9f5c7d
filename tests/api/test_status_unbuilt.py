"""What a bring-up has yet to create is not reported as down."""

from types import SimpleNamespace

import pytest

import meshlab
from meshlab.api.live.cluster_status import ClusterStatus
from meshlab.api.live.managed_state import ManagedState
from meshlab.importers.snapshot import Coverage, Outcome, Snapshot
from meshlab.importers.snapshot.records import Health, kubernetes_record, system_record
from meshlab.provision.state.records import Outcome as RunOutcome

TOPOLOGY = meshlab.load("hardened").topology
NAMES = [machine.name for machine in TOPOLOGY.machines]


def read_status(stages, conditions=None, run=None):
    """`stages` has Talos's stage by machine, and `conditions` the status of each Node's Ready condition."""
    records = []
    for name, stage in stages.items():
        health = Health("up" if stage == "running" else "down", stage)
        records.append(system_record("TalosMachine", name, health, "Talos", node=name, stage=stage))
    reads = [Coverage("TalosMachine", Outcome.READ, name) for name in stages]
    for name, condition in (conditions or {}).items():
        node = {
            "metadata": {"name": name},
            "status": {"conditions": [{"type": "Ready", "status": condition}]},
        }
        records.append(kubernetes_record("Node", node, "Kubernetes"))
    if conditions is not None:
        reads += [Coverage("Node", Outcome.READ), Coverage("Pod", Outcome.READ)]
    return ClusterStatus(TOPOLOGY, Snapshot(records, reads), ManagedState(run=run))


def bring_up(outcome, *, is_update=False, completed=()):
    plan = SimpleNamespace(purpose="bring-up")
    return SimpleNamespace(
        plan=plan,
        outcome=outcome,
        open=outcome is not RunOutcome.DONE,
        is_update=is_update,
        completed_steps=completed,
    )


def test_before_a_bring_up_nothing_is_down():
    status = read_status(dict.fromkeys(NAMES, "maintenance"))
    assert set(status.to_frame()["state"]) == {"not-built"}
    assert "down" not in repr(status) and "tron" in status.failing_services


def test_without_any_reading_the_state_stays_unknown():
    assert set(read_status({}).to_frame()["state"]) == {"unknown"}


@pytest.mark.parametrize(("run", "state"), [(None, "not-built"), (bring_up(RunOutcome.DONE), "unknown")])
def test_an_emulated_cluster_without_credentials_is_not_built_before_its_first_run(run, state):
    status = ClusterStatus(TOPOLOGY, Snapshot([], []), ManagedState(run=run, is_emulated=True))
    assert set(status.to_frame()["state"]) == {state}


@pytest.mark.parametrize(
    ("run", "state"),
    [
        (bring_up(RunOutcome.RUNNING), "booting"),
        (bring_up(RunOutcome.FAILED), "down"),
        (bring_up(RunOutcome.RUNNING, is_update=True), "down"),
        (bring_up(RunOutcome.DONE), "down"),
    ],
)
def test_a_node_that_is_not_ready_boots_only_while_the_first_bring_up_runs(run, state):
    status = read_status(dict.fromkeys(NAMES, "running"), dict.fromkeys(NAMES, "False"), run)
    assert status["master-1"].state == state
    assert (status["tron"].state == "not-built") == (state == "booting")


def test_what_a_bring_up_has_built_is_unknown_when_the_reads_fail():
    status = read_status({}, run=bring_up(RunOutcome.HELD, completed={"kubernetes/nodes"}))
    assert {status[name].state for name in (*NAMES, "etcd", "kubernetes-api", "mesh")} == {"unknown"}
    assert status["tron"].state == "not-built"


def test_a_machine_that_is_lost_during_a_bring_up_is_down():
    conditions = dict.fromkeys(NAMES, "True") | {"worker-1": "Unknown"}
    status = read_status(dict.fromkeys(NAMES, "running"), conditions, bring_up(RunOutcome.RUNNING))
    assert status["worker-1"].state == "down" and "not-built" not in set(status.to_frame()["state"])


@pytest.mark.parametrize(("has_node", "state"), [(False, "not-built"), (True, "down")])
def test_a_machine_in_maintenance_mode_is_down_only_if_it_had_joined(has_node, state):
    stages = dict.fromkeys(NAMES, "running") | {"worker-1": "maintenance"}
    conditions = {name: "True" for name in NAMES if has_node or name != "worker-1"}
    status = read_status(stages, conditions, bring_up(RunOutcome.DONE))
    shown = status._split_rows().shown
    assert shown.loc["worker-1", "state"] == state and "worker-2" not in shown.index
