"""Whether network policies let a TCP connection be opened.

Source: kubernetes.io, "Network Policies", and ``networking.k8s.io/v1`` of Kubernetes 1.36. Policies only add to each
other: a pod that none selects for a direction is open in it, one that any selects is open as far as one of them says.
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
    """One end of a connection: a cluster address, and the pod that has it, unless that is a machine's own.

    `namespace` are the labels of the pod's namespace.
    """

    address: str
    pod: Object | None = None
    namespace: Mapping[str, str] = field(default_factory=dict)


def allowed(policies: Iterable[Object], direction: Direction, source: End, target: End, port: int) -> bool:
    """Whether the target lets a connection in (``Ingress``), or the source lets it out (``Egress``)."""
    own, other, peers = (target, source, "from") if direction == "Ingress" else (source, target, "to")
    selecting = [one for one in policies if direction in _types(one) and _selects(one, own)]
    return not selecting or any(
        _any(rule.get(peers), [_is(peer, other, meta.namespace_of(policy)) for peer in rule.get(peers) or ()])
        and _any(rule.get("ports"), [_at(one, target, port) for one in rule.get("ports") or ()])
        for policy in selecting
        for rule in policy["spec"].get(direction.lower()) or ()
    )


def _any(named: object, fitting: list[bool]) -> bool:
    """A rule that names no peer, or no port, is for all."""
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
        within = [address in ipaddress.ip_network(one) for one in (block["cidr"], *block.get("except", ()))]
        # Cilium takes no block for a pod (docs.cilium.io, "Network Policy"); the standard leaves that open.
        return end.pod is None and within[0] and not any(within[1:])
    if end.pod is None:
        return False
    if "namespaceSelector" in peer:
        there = matches(peer["namespaceSelector"], end.namespace)
    else:
        there = meta.namespace_of(end.pod) == namespace
    return there and matches(peer.get("podSelector", {}), end.pod["metadata"].get("labels") or {})


def _at(rule: Object, target: End, port: int) -> bool:
    if rule.get("protocol", "TCP") != "TCP":
        return False
    first = rule.get("port", port)
    if isinstance(first, int):
        return bool(first <= port <= rule.get("endPort", first))
    containers = target.pod["spec"]["containers"] if target.pod else ()
    return any(
        (one.get("name"), one["containerPort"]) == (first, port)
        for container in containers
        for one in container.get("ports") or ()
    )
