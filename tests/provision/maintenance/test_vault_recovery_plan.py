"""A Vault recovery is planned only if the pods cannot elect a leader without it."""

from __future__ import annotations

import pytest

from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.maintenance.recovery.vault import plan_vault_recovery
from meshlab.provision.observed_state import ObservedState
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.request import PlanRequest


def stub_pod_states(monkeypatch: pytest.MonkeyPatch, *states: str) -> None:
    monkeypatch.setattr(
        ObservedState, "read_vault_statuses", lambda _, pods: dict(zip(pods, states, strict=True))
    )


@pytest.mark.parametrize(
    ("states", "message"),
    [
        (("has data", "leads", "unreachable"), "has quorum .vault-1"),
        (("has data", "unreachable", "empty"), "vault-1: unreachable"),
        (("has data", "has data", "empty"), "2 of 3 .* unseal"),
        (("empty", "empty", "empty"), "no pod has Vault data"),
    ],
)
def test_refusal_names_the_alternative(
    states: tuple[str, ...], message: str, cluster: Topology, target: Target, monkeypatch: pytest.MonkeyPatch
) -> None:
    stub_pod_states(monkeypatch, *states)
    with pytest.raises(CannotPlan, match=message):
        plan_vault_recovery(cluster, target)


def test_peers_configmap_is_deleted_before_others_join(
    cluster: Topology, target: Target, monkeypatch: pytest.MonkeyPatch
) -> None:
    stub_pod_states(monkeypatch, "empty", "has data", "empty")
    plan = plan_vault_recovery(cluster, target)
    manifest = plan["kubernetes/vault-peers"].settings["manifest"]
    assert list(manifest["data"]) == ["vault-1.json"]
    assert plan["kubernetes/vault-peers-gone"].intent == "remove"
    for other in ("vault-0", "vault-2"):
        assert {"vault/leads", "kubernetes/vault-peers-gone"} <= plan.ancestors(f"vault/unseal-{other}")
    assert (
        PlanRequest.from_plan(plan, cluster).format_command("a.yaml")
        == "meshlab apply a.yaml --recover vault"
    )
