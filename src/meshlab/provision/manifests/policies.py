"""Ingress NetworkPolicies for Vault and the chain nodes.

The rules filter mostly by port. Sync status is queried through the API server proxy, and a standard policy
cannot select the API servers as a source (cilium/cilium#14724; with Calico they use pod network addresses). So
the ports that they need are open to all, and authorization is left to the service. Policies do not apply to
host-network pods such as Solana's.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from meshlab.provision.manifests import chains, vault
from meshlab.provision.manifests.vault import Manifest


def of_vault() -> Manifest:
    """Open Vault's API port to all, and its Raft port only to Vault pods."""
    vault_pods = {"podSelector": {"matchLabels": dict(vault.LABELS)}}
    raft_rule = {"from": [vault_pods], "ports": _ports([("TCP", vault.CLUSTER_PORT)])}
    return _policy(
        vault.SET, vault.NAMESPACE, vault.LABELS, {"ports": _ports([("TCP", vault.PORT)])}, raft_rule
    )


def of_chain(role: str) -> Manifest | None:
    """Open only a node's RPC and peer ports. Return None if it uses the host network."""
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
