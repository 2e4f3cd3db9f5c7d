"""Verify after a bring-up that Vault is unsealed, replicated and audited, and that pods can log in to it."""

import json
from collections.abc import Iterator

from meshlab.live.secret import Secret
from meshlab.model.chains.replicas import NAMESPACE as CHAINS_NAMESPACE
from meshlab.provision.manifests.vault import NAMESPACE as VAULT_NAMESPACE
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import VerificationResult, VerificationSubject
from meshlab.provision.systems.kubernetes.calls import translate_kubernetes_errors
from meshlab.provision.systems.permissions import Permission, allow_kubernetes
from meshlab.provision.systems.vault.operations import (
    READ_AUDIT_PERMISSIONS,
    READ_AUTOPILOT_PERMISSIONS,
    allow_port_forward,
    connect_to_active,
    fetch_autopilot_state,
    fetch_health,
    translate_vault_errors,
)
from meshlab.provision.systems.vault.tokens import find_token_problem

_NO_TOKEN = Secret("", name="no token")


def check_raft_group(context: OperationContext, subject: VerificationSubject) -> Iterator[VerificationResult]:
    """Every Vault replica is an unsealed voter on a separate node."""
    # The expectation is the list of Vault pods, which is empty if the spec has no Vault.
    if not subject.expectations["vault"]:
        return
    states = {pod: fetch_health(context, pod) for pod in subject.expectations["vault"]}
    all_unsealed = all(status.initialized and not status.sealed for status in states.values())
    active_count = sum(status.active for status in states.values())
    yield VerificationResult(
        f"Vault: {len(states)} pods unsealed, one of them active",
        ", ".join(f"{pod} {status.code}" for pod, status in states.items()),
        all_unsealed and active_count == 1,
    )
    with translate_kubernetes_errors("reading the Vault pods"):
        pods = context.connections.kubernetes.list("v1", "Pod", VAULT_NAMESPACE)
    placement = {
        item["metadata"]["name"]: item["spec"].get("nodeName", "")
        for item in pods
        if item["metadata"]["name"] in states
    }
    pinned_nodes = subject.expectations.get("vault_nodes")
    nodes = pinned_nodes or [machine["name"] for machine in subject.control_plane_nodes]
    used_nodes = set(placement.values())
    has_one_pod_per_node = len(placement) == len(states) == len(used_nodes)
    yield VerificationResult(
        f"each Vault pod is on a separate {'node from the spec' if pinned_nodes else 'control-plane node'}",
        ", ".join(f"{pod} on {node}" for pod, node in sorted(placement.items())),
        has_one_pod_per_node and used_nodes <= set(nodes),
    )
    if reason := find_token_problem(context, subject.expectations["vault"]):
        yield VerificationResult.skipped("all Vault replicas vote", reason)
        yield VerificationResult.skipped("Vault audit logging is enabled", reason)
        return
    state = fetch_autopilot_state(context, subject.expectations["vault"])
    tolerance = (len(states) - 1) // 2
    yield VerificationResult(
        f"all Vault replicas in the spec ({len(states)}) vote, with a failure tolerance of {tolerance}",
        f"voters {', '.join(state.voters)}; failure tolerance {state.failure_tolerance}",
        len(state.voters) == len(states) and state.failure_tolerance >= tolerance and state.healthy,
    )
    with connect_to_active(context, subject.expectations["vault"]) as client:
        devices = client.audit_devices()
    yield VerificationResult(
        "Vault audit logging is enabled", f"devices: {', '.join(devices) or 'none'}", bool(devices)
    )


def check_disruption_budget(
    context: OperationContext, subject: VerificationSubject
) -> Iterator[VerificationResult]:
    """A drain evicts one Vault pod at a time."""
    if not subject.expectations["vault"]:
        return
    with translate_kubernetes_errors("reading the disruption budget"):
        budget = context.connections.kubernetes.find(
            "policy/v1", "PodDisruptionBudget", "vault", VAULT_NAMESPACE
        )
    max_unavailable = (budget or {}).get("spec", {}).get("maxUnavailable")
    yield VerificationResult(
        "a drain evicts one Vault pod at a time",
        f"maxUnavailable {max_unavailable}",
        str(max_unavailable) == "1",
    )


def check_active_service(
    context: OperationContext, subject: VerificationSubject
) -> Iterator[VerificationResult]:
    """The Service vault-active points to the Vault leader."""
    if not subject.expectations["vault"]:
        return
    with translate_kubernetes_errors("reading the vault-active endpoints"):
        slices = context.connections.kubernetes.list(
            "discovery.k8s.io/v1",
            "EndpointSlice",
            VAULT_NAMESPACE,
            labels="kubernetes.io/service-name=vault-active",
        )
    endpoints = [endpoint for endpoint_slice in slices for endpoint in endpoint_slice.get("endpoints") or ()]
    pods = sorted(
        endpoint["targetRef"]["name"] for endpoint in endpoints if endpoint["conditions"].get("ready")
    )
    yield VerificationResult(
        "the Service vault-active points to the Vault leader",
        f"endpoints: {', '.join(pods) or 'no pod'}",
        len(pods) == 1 and fetch_health(context, pods[0]).active,
    )


def check_kubernetes_login(
    context: OperationContext, subject: VerificationSubject
) -> Iterator[VerificationResult]:
    """A chain node's service account can log in to Vault."""
    if not subject.expectations["vault"] or not subject.expectations["chains"]:
        return
    api = context.connections.kubernetes
    token_request = {
        "apiVersion": "authentication.k8s.io/v1",
        "kind": "TokenRequest",
        # The shortest lifetime that Kubernetes accepts.
        "spec": {"expirationSeconds": 600},
    }
    with translate_kubernetes_errors("requesting a service account token"):
        token_response = api.request(
            "POST",
            api.path("v1", "ServiceAccount", CHAINS_NAMESPACE, "default") + "/token",
            body=token_request,
        )
    # Send no Vault token, so that only the service account's credentials are tested.
    with (
        connect_to_active(context, subject.expectations["vault"], _NO_TOKEN) as client,
        translate_vault_errors("Vault login"),
    ):
        response = client.request_secret(
            "POST", "auth/kubernetes/login", {"role": "chains", "jwt": token_response["status"]["token"]}
        )
        auth = json.loads(response.reveal())["auth"]
        with client.with_token(Secret(auth["client_token"], name="Vault token")) as authenticated_client:
            authenticated_client.revoke_self()
    policies = sorted(auth["policies"])
    yield VerificationResult(
        "a chain node's service account can log in to Vault and gets its policy",
        f"policies: {', '.join(policies)}",
        policies == ["chains", "default"],
    )


def get_check_permissions(pods: list[str]) -> set[Permission]:
    """Return the permissions that the checks need."""
    if not pods:
        return set()
    budget = allow_kubernetes("get", "poddisruptionbudgets.policy", VAULT_NAMESPACE, "vault")
    listing = allow_kubernetes("list", "pods", VAULT_NAMESPACE) | allow_kubernetes(
        "list", "endpointslices.discovery.k8s.io", VAULT_NAMESPACE
    )
    return allow_port_forward(pods) | listing | budget | READ_AUTOPILOT_PERMISSIONS | READ_AUDIT_PERMISSIONS


CHECKS = (
    check_raft_group,
    check_disruption_budget,
    check_active_service,
    check_kubernetes_login,
)
