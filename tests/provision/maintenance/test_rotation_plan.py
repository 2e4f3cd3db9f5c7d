"""Step order and preconditions of CA and JWT rotation plans."""

from __future__ import annotations

from dataclasses import replace

import pytest

import meshlab
from fakes.chain_objects import deploy
from fakes.talos_site import shared_bundle
from meshlab.live.secret import Secret
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.guard.guard import Guard
from meshlab.provision.maintenance.rotation import ca, jwt
from meshlab.provision.maintenance.rotation.ca import plan_rotation
from meshlab.provision.observed_state import ObservedState
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.plan.outcome import Absent, Found
from meshlab.provision.request import PlanRequest
from meshlab.provision.state.connections import TALOS_SECRETS
from meshlab.provision.systems.kubernetes.secrets import JWT
from meshlab.provision.systems.operations import create_operation
from meshlab.provision.systems.session import open_context
from meshlab.provision.systems.vault.keys import INIT_REPLY


def test_pods_trust_new_ca_before_old_is_removed(
    monkeypatch: pytest.MonkeyPatch, cluster: Topology, target: Target
) -> None:
    monkeypatch.setattr(ca, "_require_known_cas", lambda *_: None)
    monkeypatch.setattr(ObservedState, "read_vault_pod", lambda _, pod: (f"master-{int(pod[-1]) + 1}", ""))
    with open_context(target, cluster.name) as context:
        keys = {TALOS_SECRETS: shared_bundle().to_yaml(), INIT_REPLY: Secret("{}", name="keys")}
        context.secret_store.update(keys)
    plan = plan_rotation(cluster, target, "kubernetes")
    assert "strongbox/kubernetes-issuing" in plan.descendants("vault/sign-in-accepted")
    pod_updates = {"kubernetes/system-pods", *(f"vault/voters-after-vault-{number}" for number in range(3))}
    assert pod_updates <= plan.ancestors("strongbox/kubernetes-alone")
    assert "vault/restart-vault-1" in plan.descendants("vault/voters-after-vault-0")
    assert {verdict.ruling for verdict in Guard(cluster).verdicts(plan)} == {"untouched", "safe"}
    refused = Guard(cluster, lambda: ["master-3"]).refusals(plan)
    assert [(refusal.step, refusal.group) for refusal in refused] == [
        (f"vault/restart-vault-{n}", "vault") for n in (0, 1)
    ]
    assert (
        PlanRequest.from_plan(plan, cluster).format_command("a.yaml")
        == "meshlab apply a.yaml --rotate-ca kubernetes"
    )


def test_unreachable_omni_prevents_planning(cluster: Topology, target: Target) -> None:
    with pytest.raises(CannotPlan, match=r"current CA: .* omni_endpoint"):
        plan_rotation(cluster, replace(target, mode="omni"), "talos")


def test_rotation_with_external_kubeconfig_is_refused(cluster: Topology, target: Target) -> None:
    with pytest.raises(CannotPlan, match="narrow would stop working"):
        plan_rotation(cluster, replace(target, kubeconfig="narrow"), "kubernetes")


def test_jwt_is_generated_once_and_applied_before_restart(
    monkeypatch: pytest.MonkeyPatch, cluster: Topology, target: Target
) -> None:
    with pytest.raises(CannotPlan, match="no Ethereum node"):
        jwt.plan_jwt_rotation(cluster, target)
    monkeypatch.setattr(jwt, "require_deployed", lambda *_: deploy(cluster))
    with open_context(target, cluster.name) as context:
        context.secret_store.put(JWT, Secret("former", name="jwt"))
        plan = jwt.plan_jwt_rotation(cluster, target)
        generate = create_operation(plan["strongbox/jwt"])
        assert isinstance(generate.probe(context), Absent)
        generate.perform(context)
        assert generate.probe(context) == Found() and len(context.secret_store.require(JWT).reveal()) == 64
    assert [step.id for step in plan][1:] == [
        "kubernetes/ethereum-jwt",
        "chains/end-ethereum",
        "chains/ethereum",
    ]
    assert (
        PlanRequest.from_plan(plan, cluster).format_command("a.yaml") == "meshlab apply a.yaml --rotate-jwt"
    )


def test_jwt_rotation_restarts_the_unready_replica_first(monkeypatch, target):
    cluster = meshlab.load("hardened").topology
    monkeypatch.setattr(jwt, "require_deployed", lambda *_: deploy(cluster, unready=["worker-5"]))
    with open_context(target, cluster.name) as context:
        context.secret_store.put(JWT, Secret("former", name="jwt"))
    plan = jwt.plan_jwt_rotation(cluster, target)
    assert {"chains/end-ethereum-1", "chains/head-ethereum-1"} <= plan.ancestors("chains/end-ethereum-0")
