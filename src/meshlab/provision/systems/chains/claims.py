"""Verification checks for the chain nodes."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from meshlab.model.profiles import PROFILES
from meshlab.provision.manifests.chains import NAMESPACE as CHAINS
from meshlab.provision.systems.chains.following import door, following
from meshlab.provision.systems.chains.pods import SEEING_TROUBLE, trouble
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.interface import Claim, Subject
from meshlab.provision.systems.kubernetes.calls import kubernetes_errors
from meshlab.provision.systems.permissions import Right, on_kubernetes


def chain_nodes(context: Context, subject: Subject) -> Iterator[Claim]:
    """Each chain node is serving on its worker, with its data on a local disk."""
    if not subject.parts["chains"]:
        return
    kube = context.connections.kubernetes
    with kubernetes_errors("reading the chain nodes"):
        problems = trouble(kube, {chain["pod"]: chain["machine"] for chain in subject.parts["chains"]})
        claims = {item["metadata"]["name"]: item for item in kube.list("v1", "PersistentVolumeClaim", CHAINS)}
        volumes = {item["metadata"]["name"]: item for item in kube.list("v1", "PersistentVolume")}
    sync_status = following(kube, {chain["pod"]: chain["role"] for chain in subject.parts["chains"]})
    for chain in subject.parts["chains"]:
        pod = chain["pod"]
        yield Claim(
            f"{chain['role']} is serving on {chain['machine']}",
            problems[pod] or f"{pod} {sync_status[pod].told()}",
            not problems[pod],
        )
        claim = claims.get(f"data-{pod}", {})
        volume = volumes.get(claim.get("spec", {}).get("volumeName", ""), {})
        path = volume.get("spec", {}).get("local", {}).get("path", "")
        yield Claim(
            f"{chain['role']} stores its data on a local disk of {chain['machine']}",
            f"{path or 'no local volume'} on {', '.join(_hosts(volume)) or '?'}",
            bool(path) and _hosts(volume) == [chain["machine"]],
        )


def _hosts(volume: dict[str, Any]) -> list[str]:
    terms = volume.get("spec", {}).get("nodeAffinity", {}).get("required", {}).get("nodeSelectorTerms") or ()
    hosts: list[str] = []
    for term in terms:
        for expression in term.get("matchExpressions", ()):
            hosts.extend(map(str, expression.get("values", ())))
    return hosts


def rights(nodes: list[dict[str, str]]) -> set[Right]:
    """Return the permissions that the checks need."""
    if not nodes:
        return set()
    proxy_access = (
        on_kubernetes(
            "get" if PROFILES[node["role"]].rpc_method == "GET" else "create",
            "pods/proxy",
            CHAINS,
            door(node["pod"], node["role"]),
        )
        for node in nodes
    )
    volumes = on_kubernetes("list", "persistentvolumeclaims", CHAINS) | on_kubernetes(
        "list", "persistentvolumes"
    )
    vault_login = on_kubernetes("create", "serviceaccounts/token", CHAINS, "default")
    return volumes.union(SEEING_TROUBLE, vault_login, *proxy_access)


CLAIMS = (chain_nodes,)
