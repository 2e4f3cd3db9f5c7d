"""Verification checks for Vault."""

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
        ", ".join(f"{pod} {status.code}" for pod, status in states.items()),
        not any(status.sealed or not status.initialized for status in states.values())
        and sum(status.active for status in states.values()) == 1,
    )
    with kubernetes_errors("reading the Vault pods"):
        pods = context.connections.kubernetes.list("v1", "Pod", VAULT)
    placement = {
        item["metadata"]["name"]: item["spec"].get("nodeName", "")
        for item in pods
        if item["metadata"]["name"] in states
    }
    control_plane = {machine["name"] for machine in subject.masters}
    yield Claim(
        "each Vault pod is on a separate control-plane node",
        ", ".join(f"{pod} on {node}" for pod, node in sorted(placement.items())),
        len(placement) == len(states) == len(set(placement.values()))
        and set(placement.values()) <= control_plane,
    )
    if not keys.has_token(context.target, context.strongbox):
        reason = "the root token was revoked; set vault_token_file in the target"
        yield Claim.skipped("all Vault replicas vote", reason)
        yield Claim.skipped("Vault audit logging is enabled", reason)
        return
    state = autopilot(context, subject.parts["vault"])
    tolerance = (len(states) - 1) // 2
    yield Claim(
        f"all Vault replicas in the spec ({len(states)}) vote, with a failure tolerance of {tolerance}",
        f"voters {', '.join(state.voters)}; failure tolerance {state.failure_tolerance}",
        len(state.voters) == len(states) and state.failure_tolerance >= tolerance and state.healthy,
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
    endpoints = [endpoint for endpoint_slice in slices for endpoint in endpoint_slice.get("endpoints") or ()]
    pods = sorted(
        endpoint["targetRef"]["name"] for endpoint in endpoints if endpoint["conditions"].get("ready")
    )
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
    token_request = {
        "apiVersion": "authentication.k8s.io/v1",
        "kind": "TokenRequest",
        "spec": {"expirationSeconds": 600},
    }
    with kubernetes_errors("requesting a service account token"):
        issued = api.request(
            "POST", api.path("v1", "ServiceAccount", CHAINS, "default") + "/token", body=token_request
        )
    # Send no Vault token, so that only the service account's credentials are tested.
    with active(context, subject.parts["vault"], _NOBODYS) as client, vault_errors("Vault login"):
        response = client.answer(
            "POST", "auth/kubernetes/login", {"role": "chains", "jwt": issued["status"]["token"]}
        )
        auth = json.loads(response.reveal())["auth"]
        with client.with_token(Secret(auth["client_token"], name="Vault token")) as signed_in:
            signed_in.revoke_self()
    policies = sorted(auth["policies"])
    yield Claim(
        "a chain node's service account can log in to Vault and gets its policy",
        f"policies: {', '.join(policies)}",
        policies == ["chains", "default"],
    )


def rights(pods: list[str]) -> set[Right]:
    """Return the permissions that the checks need."""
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
