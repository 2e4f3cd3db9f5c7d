"""What is proven of Vault on the running cluster, claim by claim."""

from __future__ import annotations

import json
from collections.abc import Iterator

from meshlab.live.secret import Secret
from meshlab.provision.manifests.chains import NAMESPACE as CHAINS
from meshlab.provision.manifests.vault import NAMESPACE as VAULT
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.interface import Claim, Subject
from meshlab.provision.systems.kubernetes.calls import kubernetes_errors
from meshlab.provision.systems.permissions import Right, on_kubernetes
from meshlab.provision.systems.vault import keys
from meshlab.provision.systems.vault.operations import (
    SEEING_AUDIT,
    SEEING_VOTERS,
    active,
    asking,
    autopilot,
    health,
    vault_errors,
)

_NOBODYS = Secret("", name="no token")


def vault_group(context: Context, subject: Subject) -> Iterator[Claim]:
    """Every Vault replica is an unsealed voter on a separate control-plane node."""
    if not subject.parts["vault"]:
        return
    states = {pod: health(context, pod) for pod in subject.parts["vault"]}
    yield Claim(
        f"Vault: {len(states)} pods unsealed, one of them active",
        ", ".join(f"{pod} {h.code}" for pod, h in states.items()),
        not any(h.sealed or not h.initialized for h in states.values())
        and sum(h.active for h in states.values()) == 1,
    )
    with kubernetes_errors("reading the Vault pods"):
        pods = context.connections.kubernetes.list("v1", "Pod", VAULT)
    places = {
        p["metadata"]["name"]: p["spec"].get("nodeName", "") for p in pods if p["metadata"]["name"] in states
    }
    masters = {m["name"] for m in subject.masters}
    yield Claim(
        "each Vault pod is on a separate control-plane node",
        ", ".join(f"{pod} on {node}" for pod, node in sorted(places.items())),
        len(places) == len(states) == len(set(places.values())) and set(places.values()) <= masters,
    )
    if not keys.has_token(context.target, context.strongbox):
        reason = "the root token was revoked; set vault_token_file in the target"
        yield Claim.skipped("all Vault replicas vote", reason)
        yield Claim.skipped("Vault audit logging is enabled", reason)
        return
    state = autopilot(context, subject.parts["vault"])
    spare = (len(states) - 1) // 2
    yield Claim(
        f"all Vault replicas in the spec ({len(states)}) vote, with a failure tolerance of {spare}",
        f"voters {', '.join(state.voters)}; failure tolerance {state.failure_tolerance}",
        len(state.voters) == len(states) and state.failure_tolerance >= spare and state.healthy,
    )
    with active(context, subject.parts["vault"]) as client:
        devices = client.audit_devices()
    yield Claim("Vault audit logging is enabled", f"devices: {', '.join(devices) or 'none'}", bool(devices))


def vault_budget(context: Context, subject: Subject) -> Iterator[Claim]:
    """A drain evicts one Vault pod at a time."""
    if not subject.parts["vault"]:
        return
    with kubernetes_errors("reading the disruption budget"):
        budget = context.connections.kubernetes.find("policy/v1", "PodDisruptionBudget", "vault", VAULT)
    allowed = (budget or {}).get("spec", {}).get("maxUnavailable")
    yield Claim("a drain evicts one Vault pod at a time", f"maxUnavailable {allowed}", str(allowed) == "1")


def vault_service(context: Context, subject: Subject) -> Iterator[Claim]:
    """The Service vault-active points to the Vault leader."""
    if not subject.parts["vault"]:
        return
    with kubernetes_errors("reading the vault-active endpoints"):
        slices = context.connections.kubernetes.list(
            "discovery.k8s.io/v1", "EndpointSlice", VAULT, labels="kubernetes.io/service-name=vault-active"
        )
    ends = [one for part in slices for one in part.get("endpoints") or ()]
    pods = sorted(one["targetRef"]["name"] for one in ends if one["conditions"].get("ready"))
    yield Claim(
        "the Service vault-active points to the Vault leader",
        f"endpoints: {', '.join(pods) or 'no pod'}",
        len(pods) == 1 and health(context, pods[0]).active,
    )


def vault_sign_in(context: Context, subject: Subject) -> Iterator[Claim]:
    """A chain node's service account can log in to Vault."""
    if not subject.parts["vault"] or not subject.parts["chains"]:
        return
    api = context.connections.kubernetes
    asked = {
        "apiVersion": "authentication.k8s.io/v1",
        "kind": "TokenRequest",
        "spec": {"expirationSeconds": 600},
    }
    with kubernetes_errors("requesting a service account token"):
        made = api.request("POST", api.path("v1", "ServiceAccount", CHAINS, "default") + "/token", body=asked)
    # With no token of ours: it is the pod's own that is tried.
    with active(context, subject.parts["vault"], _NOBODYS) as client, vault_errors("Vault login"):
        told = client.answer(
            "POST", "auth/kubernetes/login", {"role": "chains", "jwt": made["status"]["token"]}
        )
        given = json.loads(told.reveal())["auth"]
        with client.with_token(Secret(given["client_token"], name="Vault token")) as signed_in:
            signed_in.revoke_self()
    policies = sorted(given["policies"])
    yield Claim(
        "a chain node's service account can log in to Vault and gets its policy",
        f"policies: {', '.join(policies)}",
        policies == ["chains", "default"],
    )


def rights(pods: list[str]) -> set[Right]:
    """Gives what measuring takes."""
    if not pods:
        return set()
    budget = on_kubernetes("get", "poddisruptionbudgets.policy", VAULT, "vault")
    listing = on_kubernetes("list", "pods", VAULT) | on_kubernetes(
        "list", "endpointslices.discovery.k8s.io", VAULT
    )
    return asking(pods) | listing | budget | SEEING_VOTERS | SEEING_AUDIT


CLAIMS = (
    vault_group,
    vault_budget,
    vault_service,
    vault_sign_in,
)
