"""Evaluate NetworkPolicies for a TCP connection.

Policies are additive. If none selects a pod for a direction, all traffic in that direction is allowed.
Otherwise at least one of the selecting policies must allow it.

Source: kubernetes.io, "Network Policies", and ``networking.k8s.io/v1`` of Kubernetes 1.36.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Literal

from meshlab.emulate.kubernetes.objects import meta
from meshlab.emulate.kubernetes.objects.selectors import matches
from meshlab.emulate.kubernetes.objects.status import Object

Direction = Literal["Ingress", "Egress"]


@dataclass(frozen=True)
class End:
    """The source or target of a connection. ``pod`` is None if the address belongs to a machine."""

    address: str
    pod: Object | None = None
    namespace: Mapping[str, str] = field(default_factory=dict)


def allowed(policies: Iterable[Object], direction: Direction, source: End, target: End, port: int) -> bool:
    """Return whether the target's ``Ingress`` policies, or the source's ``Egress`` policies, allow a connection."""
    local, remote, peers_key = (target, source, "from") if direction == "Ingress" else (source, target, "to")
    applicable = [policy for policy in policies if direction in _types(policy) and _selects(policy, local)]
    if not applicable:
        return True
    for policy in applicable:
        for rule in policy["spec"].get(direction.lower()) or ():
            peers = rule.get(peers_key) or ()
            if not _any(peers, [_is(peer, remote, meta.namespace_of(policy)) for peer in peers]):
                continue
            ports = rule.get("ports") or ()
            if _any(ports, [_at(port_rule, target, port) for port_rule in ports]):
                return True
    return False


def _any(named: object, fitting: list[bool]) -> bool:
    """Return whether any entry matched. An empty list of peers or ports matches everything."""
    return not named or any(fitting)


def _types(policy: Object) -> list[str]:
    spec = policy["spec"]
    return list(spec.get("policyTypes") or ["Ingress", *(["Egress"] if spec.get("egress") else [])])


def _selects(policy: Object, end: End) -> bool:
    return _is({"podSelector": policy["spec"].get("podSelector") or {}}, end, meta.namespace_of(policy))


def _is(peer: Object, end: End, namespace: str) -> bool:
    if "ipBlock" in peer:
        block = peer["ipBlock"]
        address = ipaddress.ip_address(end.address)
        within = [address in ipaddress.ip_network(cidr) for cidr in (block["cidr"], *block.get("except", ()))]
        # In Cilium an ipBlock never matches a pod (docs.cilium.io, "Network Policy"). Kubernetes leaves this
        # undefined.
        return end.pod is None and within[0] and not any(within[1:])
    if end.pod is None:
        return False
    if "namespaceSelector" in peer:
        in_namespace = matches(peer["namespaceSelector"], end.namespace)
    else:
        in_namespace = meta.namespace_of(end.pod) == namespace
    return in_namespace and matches(peer.get("podSelector", {}), end.pod["metadata"].get("labels") or {})


def _at(rule: Object, target: End, port: int) -> bool:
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
