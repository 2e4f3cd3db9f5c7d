"""What is proven of the chain nodes on the running cluster, claim by claim."""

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
        wrong = trouble(kube, {chain["pod"]: chain["machine"] for chain in subject.parts["chains"]})
        claims = {c["metadata"]["name"]: c for c in kube.list("v1", "PersistentVolumeClaim", CHAINS)}
        volumes = {v["metadata"]["name"]: v for v in kube.list("v1", "PersistentVolume")}
    stand = following(kube, {chain["pod"]: chain["role"] for chain in subject.parts["chains"]})
    for chain in subject.parts["chains"]:
        pod = chain["pod"]
        yield Claim(
            f"{chain['role']} is serving on {chain['machine']}",
            wrong[pod] or f"{pod} {stand[pod].told()}",
            not wrong[pod],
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
    return [str(v) for t in terms for e in t.get("matchExpressions", ()) for v in e.get("values", ())]


def rights(nodes: list[dict[str, str]]) -> set[Right]:
    """Gives what measuring takes."""
    if not nodes:
        return set()
    asking = (
        on_kubernetes(
            "get" if PROFILES[one["role"]].rpc_method == "GET" else "create",
            "pods/proxy",
            CHAINS,
            door(one["pod"], one["role"]),
        )
        for one in nodes
    )
    volumes = on_kubernetes("list", "persistentvolumeclaims", CHAINS) | on_kubernetes(
        "list", "persistentvolumes"
    )
    signing_in = on_kubernetes(
        "create", "serviceaccounts/token", CHAINS, "default"
    )  # at Vault, where there is one
    return volumes.union(SEEING_TROUBLE, signing_in, *asking)


CLAIMS = (chain_nodes,)
