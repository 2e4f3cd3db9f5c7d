"""Plans for only the workloads, Vault's rollout, and the generated probes. `tests/cluster` applies them."""

from __future__ import annotations

from contextlib import nullcontext
from dataclasses import dataclass, replace
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch
from urllib.parse import parse_qsl, urlsplit

import pytest
from kubernetes.client import ApiClient, Configuration

import meshlab
from meshlab.live.target import Target
from meshlab.model import InputError, Topology
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.notices import format_approval_notices
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.outcome import MissingPrerequisiteError
from meshlab.provision.plan.plan import Plan, sort_topologically
from meshlab.provision.request import PlanRequest
from meshlab.provision.systems.operations import create_operation
from meshlab.provision.systems.session import open_context
from meshlab.provision.systems.vault import tokens
from meshlab.provision.systems.vault.keys import ROOT_REVOKED
from meshlab.provision.systems.vault.rollout import (
    SNAPSHOT_STEP,
    add_vault_rollout,
    describe_deferred_rollout,
)
from meshlab.provision.systems.vault.steps import PODS_STEP, STATEFUL_SET_STEP
from meshlab.provision.workloads import index_objects, plan_workload_removal, plan_workloads

# Vault 1.19, `sys/health`: each state's default status, and the parameter that replaces it.
VAULT_STATES = {
    "uninitcode": 501,
    "sealedcode": 503,
    "drsecondarycode": 472,
    "haunhealthycode": 474,
    "removedcode": 530,
}


@dataclass(frozen=True)
class VaultPod:
    """The state of a Vault pod. By default it is a Ready standby with the StatefulSet's current revision."""

    is_active: bool = False
    is_outdated: bool = False
    is_ready: bool = True
    is_running: bool = True
    has_run_before: bool = False

    def to_object(self, number: int, pod_spec: dict[str, Any]) -> dict[str, Any]:
        labels = {
            "controller-revision-hash": "old" if self.is_outdated else "new",
            "vault-active": str(self.is_active).lower(),
        }
        container = {
            "state": {"running" if self.is_running else "waiting": {}},
            "lastState": {"terminated": {}} if self.has_run_before else {},
        }
        return {
            "metadata": {"name": f"vault-{number}", "labels": labels},
            "spec": pod_spec | {"nodeName": f"master-{number + 1}"},
            "status": {
                "conditions": [{"type": "Ready", "status": str(self.is_ready)}],
                "containerStatuses": [container],
            },
        }


ACTIVE = VaultPod(is_active=True)
STANDBY = VaultPod()
SEALED = VaultPod(is_ready=False)
NEVER_STARTED = VaultPod(is_ready=False, is_running=False)
CRASHED = VaultPod(is_ready=False, is_running=False, has_run_before=True)
OLD_ACTIVE = replace(ACTIVE, is_outdated=True)
OLD_STANDBY = replace(STANDBY, is_outdated=True)
OLD_NEVER_STARTED = replace(NEVER_STARTED, is_outdated=True)
HEALTHY_PODS = [ACTIVE, STANDBY, STANDBY]


def preview(cluster: Topology, target: Target, **changes: Any) -> Plan:
    for workload in cluster.workloads:
        cluster = cluster.with_component(replace(workload, **changes))
    return plan_workloads(cluster, target, compare_live=False)


def plan_rollout(
    cluster: Topology,
    target: Target,
    pods: list[VaultPod],
    image: str = "",
    secrets: tuple[str, ...] = (),
    *,
    is_token_valid: bool = True,
) -> tuple[Plan, list[str]]:
    """Return a plan and its rollout steps. The pods run the cluster's image, and the spec has `image`."""
    plan = preview(cluster, target)
    live = plan[STATEFUL_SET_STEP].settings["manifest"] | {
        "metadata": {"generation": 2},
        "status": {"observedGeneration": 2, "updateRevision": "new"},
    }

    pod_spec = live["spec"]["template"]["spec"]
    objects = [pod.to_object(number, pod_spec) for number, pod in enumerate(pods)]
    api = SimpleNamespace(ready=lambda: True, get=lambda *_: live, list=lambda *_: objects)
    context: Any = SimpleNamespace(
        target=target, secret_store=secrets, connections=SimpleNamespace(kubernetes=api)
    )
    if image:
        cluster = cluster.with_component(replace(cluster["vault-server"], image=image))
        plan = preview(cluster, target)
    builder = PlanBuilder(cluster, target, list(plan), completed_steps=frozenset({STATEFUL_SET_STEP}))
    client = SimpleNamespace(has_valid_token=lambda: is_token_valid)
    with patch.object(tokens, "connect_to_active", lambda *_: nullcontext(client)):
        add_vault_rollout(builder, context)
    added = [step.id for step in builder.steps[len(plan) :]]
    return replace(plan, steps=sort_topologically(tuple(builder.steps))), added


def list_manifests(plan: Plan, kind: str) -> list[dict[str, Any]]:
    return [
        step.settings["manifest"] for step in plan if step.settings.get("manifest", {}).get("kind") == kind
    ]


def test_it_creates_the_objects_of_a_bring_up_and_needs_no_machine(cluster: Topology, target: Target) -> None:
    plan = meshlab.reference().plan(only="workloads").plan
    assert {step.system for step in plan} == {"kubernetes", "vault", "chains", "verify"}
    assert index_objects(plan.steps) == index_objects(plan_bringup(cluster, target, compare_live=False).steps)
    assert PlanRequest.from_plan(plan, cluster) == PlanRequest(only="workloads")


def test_a_storage_class_replaces_all_local_volumes(cluster: Topology, target: Target) -> None:
    plan = preview(cluster, target, storage_class="fast")
    claims = [
        claim
        for item in list_manifests(plan, "StatefulSet")
        for claim in item["spec"]["volumeClaimTemplates"]
    ]
    assert [claim["spec"]["storageClassName"] for claim in claims] == ["fast"] * 6
    assert list_manifests(plan, "PersistentVolume") == list_manifests(plan, "StorageClass") == []


def test_local_volumes_are_below_the_storage_path(cluster: Topology, target: Target) -> None:
    volumes = list_manifests(preview(cluster, target, storage_path="/srv/"), "PersistentVolume")
    assert {item["spec"]["local"]["path"].rpartition("/")[0] for item in volumes} == {"/srv"}


@pytest.mark.parametrize(
    "changes",
    [
        {"machines": ()},
        {"storage": 0},
        {"image": ""},
        {"storage_class": "a", "storage_path": "/b"},
    ],
    ids=str,
)
def test_undeployable_workloads_are_refused(
    cluster: Topology, target: Target, changes: dict[str, Any]
) -> None:
    with pytest.raises(CannotPlan):
        preview(cluster, target, **changes)


def test_a_preview_has_the_shamir_seal_and_says_so(target: Target) -> None:
    starter = meshlab.starter()
    vault = next(workload for workload in starter.workloads if workload.seal == "awskms")
    plans, notices = [], []
    for cluster in (starter, starter.with_component(replace(vault, seal="shamir"))):
        plans.append(plan_workloads(cluster, target, compare_live=False))
        notices.append([line for line in format_approval_notices(plans[-1], cluster) if "Shamir" in line])
    assert plans[0].steps == plans[1].steps
    assert [len(lines) for lines in notices] == [1, 0]


def test_the_kms_seal_is_refused_before_a_foreign_cluster_is_called() -> None:
    client = ApiClient(Configuration(host="https://127.0.0.1:1"))
    with patch.object(client.rest_client.pool_manager, "request", side_effect=AssertionError("a call")):
        live = meshlab.starter().bind(kubernetes=client)
        with pytest.raises(CannotPlan, match="Set `seal: shamir`"):
            live.plan(only="workloads")


@pytest.mark.parametrize("plan", [plan_workloads, plan_workload_removal])
def test_a_target_without_a_cluster_is_refused(cluster: Topology, target: Target, plan: Any) -> None:
    with pytest.raises(CannotPlan):
        plan(cluster, target)


@pytest.mark.parametrize("options", [{"only": "vault"}, {"only": "workloads", "reboot": "worker-1"}])
def test_only_takes_no_other_value_or_operation(options: dict[str, Any]) -> None:
    with pytest.raises(InputError):
        meshlab.reference().plan(**options)


@pytest.mark.parametrize(("probe", "passes"), [("livenessProbe", True), ("readinessProbe", False)])
def test_a_vault_that_cannot_serve_is_alive_but_not_ready(
    cluster: Topology, target: Target, probe: str, passes: bool
) -> None:
    pod = preview(cluster, target)[STATEFUL_SET_STEP].settings["manifest"]["spec"]["template"]["spec"]
    path = pod["containers"][0][probe]["httpGet"]["path"]
    query = dict(parse_qsl(urlsplit(path).query))
    assert query["standbyok"] == query["perfstandbyok"] == "true"
    assert {int(query.get(name, status)) < 400 for name, status in VAULT_STATES.items()} == {passes}
    if passes:
        assert any(path in repr(finding) for finding in meshlab.review(cluster))


@pytest.mark.parametrize(
    ("pods", "expected", "is_deferred"),
    [
        pytest.param(HEALTHY_PODS, [], False, id="up to date"),
        pytest.param(
            [OLD_ACTIVE, OLD_STANDBY, OLD_STANDBY],
            ["update-vault-1", "update-vault-2", "update-vault-0"],
            False,
            id="standbys before the active pod",
        ),
        pytest.param([STANDBY, OLD_STANDBY, ACTIVE], ["update-vault-1"], False, id="one outdated pod"),
        pytest.param([OLD_ACTIVE, OLD_STANDBY, SEALED], [], True, id="a sealed pod defers it"),
        pytest.param([OLD_ACTIVE, OLD_STANDBY], [], True, id="a missing pod defers it"),
        pytest.param(
            [ACTIVE, OLD_NEVER_STARTED, STANDBY],
            ["replace-vault-1"],
            False,
            id="a pod that cannot start is replaced",
        ),
    ],
)
def test_rollout_follows_the_state_of_the_pods(
    cluster: Topology, target: Target, pods: list[VaultPod], expected: list[str], is_deferred: bool
) -> None:
    plan, added = plan_rollout(cluster, target, pods)

    assert added == [f"vault/{name}" for name in expected]
    assert bool(describe_deferred_rollout(plan)) == is_deferred
    for number, step in enumerate(added):
        assert {STATEFUL_SET_STEP, *added[:number]} <= plan.ancestors(step)
        assert (step in plan.ancestors(PODS_STEP)) == ("replace" in step)


@pytest.mark.parametrize("pods", [HEALTHY_PODS, [SEALED] * 3, [CRASHED] * 3, []])
@pytest.mark.parametrize(
    ("image", "reason"),
    [
        ("openbao/openbao:2.6", "downgrade"),
        ("mirror.example:5000/openbao:2.7.1", "downgrade"),
        ("hashicorp/vault:3.0.0", "product"),
    ],
)
def test_image_that_cannot_open_the_data_is_refused(
    cluster: Topology, target: Target, pods: list[VaultPod], image: str, reason: str
) -> None:
    with pytest.raises(CannotPlan, match=reason):
        plan_rollout(cluster, target, pods, image)


@pytest.mark.parametrize("pods", [HEALTHY_PODS, [ACTIVE, STANDBY, NEVER_STARTED]])
@pytest.mark.parametrize("tag", ["2.7", "2.10.0", "latest"])
def test_snapshot_precedes_a_change_of_image(
    cluster: Topology, target: Target, pods: list[VaultPod], tag: str
) -> None:
    plan, added = plan_rollout(cluster, target, pods, f"openbao/openbao:{tag}")

    for step in {STATEFUL_SET_STEP, *added} - {SNAPSHOT_STEP}:
        assert SNAPSHOT_STEP in plan.ancestors(step)
    assert bool(plan[SNAPSHOT_STEP].caution) == (tag == "latest")


def test_image_does_not_change_while_no_snapshot_can_be_taken(cluster: Topology, target: Target) -> None:
    with pytest.raises(CannotPlan, match="quorum"):
        plan_rollout(cluster, target, [STANDBY, SEALED, SEALED], "openbao/openbao:2.8.0")
    with pytest.raises(CannotPlan, match="vault_token_file"):
        plan_rollout(cluster, target, HEALTHY_PODS, "openbao/openbao:2.8.0", (ROOT_REVOKED,))
    with pytest.raises(CannotPlan, match="vault_token_file"):
        plan_rollout(cluster, target, HEALTHY_PODS, "openbao/openbao:2.8.0", is_token_valid=False)


def test_rollout_is_deferred_while_the_token_is_rejected(cluster: Topology, target: Target) -> None:
    plan, added = plan_rollout(cluster, target, [OLD_ACTIVE, OLD_STANDBY, OLD_STANDBY], is_token_valid=False)

    assert added == [] and "vault_token_file" in describe_deferred_rollout(plan)


def test_image_that_never_started_can_be_taken_back(cluster: Topology, target: Target) -> None:
    plan, added = plan_rollout(cluster, target, [NEVER_STARTED] * 3, "openbao/openbao:2.6.2")

    assert added == [f"vault/replace-vault-{number}" for number in range(3)]
    assert plan[added[0]].caution


@pytest.mark.parametrize("step", ["vault/listening", "vault/unseal-vault-0"])
def test_pods_that_do_not_exist_yet_are_not_called_unreachable(
    cluster: Topology, target: Target, step: str
) -> None:
    operation = create_operation(preview(cluster, target)[step])
    with open_context(target, cluster.name) as context, pytest.raises(MissingPrerequisiteError):
        operation.probe(context.with_changes(absent=frozenset({STATEFUL_SET_STEP})))
