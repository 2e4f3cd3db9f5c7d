"""Step order and preconditions of CA and JWT rotation plans."""

from __future__ import annotations

from dataclasses import replace

import pytest

from fakes.talos_site import shared_bundle
from meshlab.commands.bringup.asked import Asked
from meshlab.live.secret import Secret
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.guard.guard import Guard
from meshlab.provision.maintenance.rotation import authority, jwt
from meshlab.provision.maintenance.rotation.authority import plan_rotation
from meshlab.provision.observed_state import Situation
from meshlab.provision.plan.draft import CannotPlan
from meshlab.provision.state.connections import TALOS_SECRETS
from meshlab.provision.systems.kubernetes.secrets import JWT
from meshlab.provision.systems.operations import operation_for
from meshlab.provision.systems.outcome import Absent, Found
from meshlab.provision.systems.session import opened
from meshlab.provision.systems.vault.keys import INIT_REPLY


def test_vault_and_the_systems_pods_know_the_new_authority_before_the_old_one_goes(
    monkeypatch: pytest.MonkeyPatch, cluster: Topology, target: Target
) -> None:
    monkeypatch.setattr(authority, "_insist", lambda *_: None)
    monkeypatch.setattr(Situation, "vault_pod", lambda _, pod: (f"master-{int(pod[-1]) + 1}", ""))
    with opened(target, cluster.name) as context:
        keys = {TALOS_SECRETS: shared_bundle().to_yaml(), INIT_REPLY: Secret("{}", name="keys")}
        context.strongbox.change(keys)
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
    assert Asked.of(plan, cluster).command("a.yaml") == "meshlab apply a.yaml --rotate-ca kubernetes"


def test_an_omni_that_cannot_be_asked_gives_no_plan(cluster: Topology, target: Target) -> None:
    with pytest.raises(CannotPlan, match=r"current CA: .* omni_endpoint"):
        plan_rotation(cluster, replace(target, mode="omni"), "talos")


def test_no_rotation_begins_with_a_kubeconfig_that_it_would_end(cluster: Topology, target: Target) -> None:
    with pytest.raises(CannotPlan, match="narrow would stop working"):
        plan_rotation(cluster, replace(target, kubeconfig="narrow"), "kubernetes")


def test_a_new_engine_secret_is_made_once_and_applied_before_the_node_starts_anew(
    monkeypatch: pytest.MonkeyPatch, cluster: Topology, target: Target
) -> None:
    with pytest.raises(CannotPlan, match="no Ethereum node"):
        jwt.plan_jwt(cluster, target)
    monkeypatch.setattr(jwt, "uid_of", lambda *_: "a")
    with opened(target, cluster.name) as context:
        context.strongbox.put(JWT, Secret("former", name="jwt"))
        plan = jwt.plan_jwt(cluster, target)
        generate = operation_for(plan["strongbox/jwt"])
        assert isinstance(generate.probe(context), Absent)
        generate.perform(context)
        assert generate.probe(context) == Found() and len(context.strongbox.need(JWT).reveal()) == 64
    assert [step.id for step in plan][1:] == [
        "kubernetes/ethereum-jwt",
        "chains/end-ethereum",
        "chains/ethereum",
    ]
    assert Asked.of(plan, cluster).command("a.yaml") == "meshlab apply a.yaml --rotate-jwt"
