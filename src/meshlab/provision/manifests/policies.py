"""Who may open a connection to Vault's pods and to the chain nodes, as Kubernetes network policies.

They rule what comes in, and by port. Where a policy says from whom, no part of the standard can name the API servers,
by whose proxy a chain node is asked how far it is (cilium/cilium#14724; with Calico they come from
addresses of the pods' network): so a port that these need is open to all, and its service knows who may do what.
A pod on its machine's own network (Solana's) is beyond any policy.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from meshlab.provision.manifests import chains, vault
from meshlab.provision.manifests.vault import Manifest


def of_vault() -> Manifest:
    """Everybody may ask Vault; only its own pods speak raft with it."""
    own = {"podSelector": {"matchLabels": dict(vault.LABELS)}}
    among = {"from": [own], "ports": _ports([("TCP", vault.CLUSTER_PORT)])}
    return _policy(vault.SET, vault.NAMESPACE, vault.LABELS, {"ports": _ports([("TCP", vault.PORT)])}, among)


def of_chain(role: str) -> Manifest | None:
    """Everybody may call a node and be its peer, and nobody reaches what else it listens to; None on host networks."""
    chain = chains.CHAINS[role]
    if chain.host_network:
        return None
    open_to_all = [("TCP", chain.port), *(peer for program in chain.programs for peer in program.peers)]
    return _policy(role, chains.NAMESPACE, chains.labels(role), {"ports": _ports(open_to_all)})


def _ports(given: Iterable[tuple[str, int]]) -> list[Manifest]:
    return [{"protocol": protocol, "port": port} for protocol, port in given]


def _policy(name: str, namespace: str, of: dict[str, str], *ingress: dict[str, Any]) -> Manifest:
    return {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": {"name": name, "namespace": namespace, "labels": dict(of)},
        "spec": {
            "podSelector": {"matchLabels": dict(of)},
            "policyTypes": ["Ingress"],
            "ingress": list(ingress),
        },
    }
