"""Ingress NetworkPolicies for Vault and the blockchain nodes.

The rules filter by port. Those of an exposed chain also filter by source, and must then admit the API servers, through
whose proxy meshlab reads a replica's head. Policies do not apply to host-network pods such as Solana's.
"""

from collections.abc import Iterable, Sequence
from copy import deepcopy
from typing import Any

from meshlab.model.chains import replicas as chain_replicas
from meshlab.model.components.settings import Monitoring
from meshlab.model.platform.chain_service import list_sources, select_exposed_apis
from meshlab.provision.manifests import chains, endpoints, vault
from meshlab.provision.manifests.vault import Manifest

CILIUM_POLICY = ("cilium.io/v2", "CiliumNetworkPolicy")


def build_vault_policy(monitoring: Monitoring | None = None) -> Manifest:
    """Open Vault's API port to all, its Raft port only to Vault pods, and its metrics only to Prometheus."""
    vault_pods = {"podSelector": {"matchLabels": dict(vault.LABELS)}}
    raft_rule = {"from": [vault_pods], "ports": _build_ports([("TCP", vault.CLUSTER_PORT)])}
    api_rule = {"ports": _build_ports([("TCP", vault.PORT)])}
    rules = [api_rule, raft_rule, *_build_metrics_rules(monitoring, [vault.METRICS.port])]
    return _build_policy(vault.STATEFUL_SET, vault.NAMESPACE, vault.LABELS, *rules)


def build_service_policy(
    selection: endpoints.ServiceSelection, cluster_sources: Sequence[str]
) -> Manifest | None:
    """Extend a chain's policy to all the APIs of one of its Services.

    If it is exposed, they admit only pods and the `cluster_sources`, which must include the API servers. The exposed
    APIs also admit its sources.
    """
    service = selection.service
    if chains.CHAINS[service.role].host_network:
        return None
    clients = [client for replica in selection.replicas for client in replica.deployment.containers]
    peers = _build_ports(dict.fromkeys(peer for client in clients for peer in client.peer_ports))
    apis = _build_ports(("TCP", api.port) for api in selection.apis)
    rules: list[Manifest] = [{"ports": [*apis, *peers]}]
    if exposure := service.expose:
        exposed_apis = select_exposed_apis(service.role, exposure, selection.apis)
        exposed = _build_ports(("TCP", api.port) for api in exposed_apis)
        internal = [port for port in apis if port not in exposed]
        rules = [
            {"ports": peers},
            {"from": _build_callers((*list_sources(exposure), *cluster_sources)), "ports": exposed},
            {"from": _build_callers(cluster_sources), "ports": internal},
        ]
    metrics_ports = list(dict.fromkeys(client.metrics.port for client in clients if client.metrics))
    rules += _build_metrics_rules(selection.replicas[0].monitoring, metrics_ports)
    # A replica that still runs on another network stays isolated.
    labels = {key: value for key, value in selection.selector.items() if key != chains.NETWORK_LABEL}
    # A rule without ports would allow them all.
    return _build_policy(
        service.name, chain_replicas.NAMESPACE, labels, *(rule for rule in rules if rule["ports"])
    )


def build_cilium_policy(selection: endpoints.ServiceSelection, policy: Manifest) -> Manifest:
    """Open a Service's APIs to the nodes and the API servers, in addition to what its standard `policy` allows.

    Cilium never matches a node by its address, so a standard policy cannot select one (cilium/cilium#14724).
    """
    api_version, kind = CILIUM_POLICY
    ports = [{"protocol": "TCP", "port": str(api.port)} for api in selection.apis]
    rule = {"fromEntities": ["host", "remote-node", "kube-apiserver"], "toPorts": [{"ports": ports}]}
    return {
        "apiVersion": api_version,
        "kind": kind,
        "metadata": deepcopy(policy["metadata"]),
        "spec": {"endpointSelector": deepcopy(policy["spec"]["podSelector"]), "ingress": [rule]},
    }


def _build_callers(ranges: Iterable[str]) -> list[Manifest]:
    """Return the peers of a rule that admits all pods and these address ranges."""
    return [{"namespaceSelector": {}}, *({"ipBlock": {"cidr": cidr}} for cidr in ranges)]


def _build_metrics_rules(monitoring: Monitoring | None, ports: Iterable[int]) -> list[Manifest]:
    if monitoring is None:
        return []
    namespace = {"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": monitoring.namespace}}}
    return [{"from": [namespace], "ports": _build_ports(("TCP", port) for port in ports)}]


def _build_ports(ports: Iterable[tuple[str, int]]) -> list[Manifest]:
    return [{"protocol": protocol, "port": port} for protocol, port in ports]


def _build_policy(name: str, namespace: str, labels: dict[str, str], *ingress: dict[str, Any]) -> Manifest:
    return {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": {"name": name, "namespace": namespace, "labels": dict(labels)},
        "spec": {
            "podSelector": {"matchLabels": dict(labels)},
            "policyTypes": ["Ingress"],
            "ingress": list(ingress),
        },
    }
