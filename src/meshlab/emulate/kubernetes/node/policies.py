"""Evaluate NetworkPolicies for a TCP connection.

Policies are additive. If none selects a pod for a direction, all traffic in that direction is allowed.
Otherwise at least one of the selecting policies must allow it.

Source: kubernetes.io, "Network Policies", and ``networking.k8s.io/v1`` of Kubernetes 1.36.
"""

import ipaddress
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Literal

from meshlab.emulate.kubernetes.objects import meta
from meshlab.emulate.kubernetes.objects.selectors import matches
from meshlab.emulate.kubernetes.objects.status import Object

Direction = Literal["Ingress", "Egress"]


@dataclass(frozen=True)
class PolicyEndpoint:
    """The source or target of a connection. ``pod`` is None if the address belongs to a machine."""

    address: str
    pod: Object | None = None
    namespace_labels: Mapping[str, str] = field(default_factory=dict)


def is_connection_allowed(
    policies: Iterable[Object],
    direction: Direction,
    source: PolicyEndpoint,
    target: PolicyEndpoint,
    port: int,
) -> bool:
    """Return whether the target's ``Ingress`` policies, or the source's ``Egress`` policies, allow a connection."""
    local, remote, peers_key = (target, source, "from") if direction == "Ingress" else (source, target, "to")
    applicable_policies = [
        policy for policy in policies if direction in _get_policy_types(policy) and _selects(policy, local)
    ]
    if not applicable_policies:
        return True
    for policy in applicable_policies:
        for rule in policy["spec"].get(direction.lower()) or ():
            peers = rule.get(peers_key) or ()
            if not _is_empty_or_matched(
                peers, [_matches_peer(peer, remote, meta.get_namespace(policy)) for peer in peers]
            ):
                continue
            ports = rule.get("ports") or ()
            if _is_empty_or_matched(ports, [_matches_port(port_rule, target, port) for port_rule in ports]):
                return True
    return False


def _is_empty_or_matched(entries: object, results: list[bool]) -> bool:
    """Return whether any entry matched. An empty list of peers or ports matches everything."""
    return not entries or any(results)


def _get_policy_types(policy: Object) -> list[str]:
    spec = policy["spec"]
    return list(spec.get("policyTypes") or ["Ingress", *(["Egress"] if spec.get("egress") else [])])


def _selects(policy: Object, endpoint: PolicyEndpoint) -> bool:
    return _matches_peer(
        {"podSelector": policy["spec"].get("podSelector") or {}}, endpoint, meta.get_namespace(policy)
    )


def _matches_peer(peer: Object, endpoint: PolicyEndpoint, namespace: str) -> bool:
    if "ipBlock" in peer:
        block = peer["ipBlock"]
        address = ipaddress.ip_address(endpoint.address)
        is_in_cidr = [
            address in ipaddress.ip_network(cidr) for cidr in (block["cidr"], *block.get("except", ()))
        ]
        # In Cilium an ipBlock never matches a pod (docs.cilium.io, "Network Policy"). Kubernetes leaves this
        # undefined.
        return endpoint.pod is None and is_in_cidr[0] and not any(is_in_cidr[1:])
    if endpoint.pod is None:
        return False
    if "namespaceSelector" in peer:
        in_namespace = matches(peer["namespaceSelector"], endpoint.namespace_labels)
    else:
        in_namespace = meta.get_namespace(endpoint.pod) == namespace
    return in_namespace and matches(peer.get("podSelector", {}), endpoint.pod["metadata"].get("labels") or {})


def _matches_port(rule: Object, target: PolicyEndpoint, port: int) -> bool:
    if rule.get("protocol", "TCP") != "TCP":
        return False
    rule_port = rule.get("port", port)
    if isinstance(rule_port, int):
        return bool(rule_port <= port <= rule.get("endPort", rule_port))
    containers = target.pod["spec"]["containers"] if target.pod else ()
    return any(
        (container_port.get("name"), container_port["containerPort"]) == (rule_port, port)
        for container in containers
        for container_port in container.get("ports") or ()
    )
