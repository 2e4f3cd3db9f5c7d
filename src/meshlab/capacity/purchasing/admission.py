"""Check changed requests as the API server does: against limits, LimitRanges, the QoS class and quotas.

A `RequestRule` is one entry of a LimitRange or ResourceQuota that applies to a workload. A `Container` of type
``pod`` stands for the pod-level `resources` of a pod spec.
"""

import math
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import replace

from meshlab.base.units import parse_kubernetes_quantity
from meshlab.capacity.purchasing.patches import KUBERNETES_NAMES, sum_requests
from meshlab.model import Topology, Workload
from meshlab.model.constraints import Container, RequestRule
from meshlab.model.scheduling import place

_RESOURCES = {name: resource for resource, name in KUBERNETES_NAMES.items()}


def _parse(quantity: str, default: float) -> float:
    amount = parse_kubernetes_quantity(quantity) if quantity else None
    return default if amount is None else round(amount, 3)


def _list_ranges(workload: Workload, container: Container, resource: str) -> list[RequestRule]:
    rule_type = "pod-range" if container.type == "pod" else "container-range"
    return [
        r for r in workload.request_rules if (r.type, r.resource) == (rule_type, KUBERNETES_NAMES[resource])
    ]


def _find_floor(rule: RequestRule, limit: float) -> float:
    """Return the lowest request that a LimitRange's `min` and `maxLimitRequestRatio` allow."""
    return max(_parse(rule.min, 0.0), limit / max(_parse(rule.max_ratio, math.inf), 1.0))


def find_lowest_request(workload: Workload, container: Container, resource: str) -> float:
    """Return the lowest request that the LimitRanges allow a container."""
    rules = _list_ranges(workload, container, resource)
    if len(workload.containers) == 1:
        rules += _list_ranges(workload, replace(container, type="pod"), resource)
    return max((_find_floor(rule, container.get_limit(resource)) for rule in rules), default=0.0)


def _sum_pod(containers: Sequence[Container]) -> Container:
    """Return the requests and limits of a whole pod."""
    limits = [Container(c.name, c.cpu_limit, c.memory_limit, type=c.type) for c in containers]
    requested, limited = sum_requests(containers), sum_requests(limits)
    return Container(
        name="(pod)",
        cores=requested["cores"],
        memory=requested["memory"],
        cpu_limit=limited["cores"],
        memory_limit=limited["memory"],
        type="pod",
    )


def _is_guaranteed(containers: Sequence[Container]) -> bool:
    if any(container.type == "pod" for container in containers):
        containers = [_sum_pod(containers)]
    return all(0 < c.cores == c.cpu_limit and 0 < c.memory == c.memory_limit for c in containers)


def iter_violations(current: Workload, patched: Workload) -> Iterator[str]:
    """Yield why the patched pods would be rejected, or would have another QoS class.

    Unchanged values count too: a LimitRange that is newer than a pod may forbid any replacement.
    """
    if (was_guaranteed := _is_guaranteed(current.containers)) != _is_guaranteed(patched.containers):
        yield f"the pods would {'lose' if was_guaranteed else 'get'} the QoS class Guaranteed"
    pod = _sum_pod(patched.containers)
    containers = [container for container in patched.containers if container.type != "pod"]
    for resource, amount in sum_requests(containers).items():
        if amount > getattr(pod, resource):
            yield "the containers would request more than the pod"
        for container in patched.containers:
            request = getattr(pod if container.type == "pod" else container, resource)
            if 0 < container.get_limit(resource) < request:
                yield "a request would exceed its limit"
        for container in (*containers, pod):
            for rule in _list_ranges(patched, container, resource):
                if not _is_in_range(rule, getattr(container, resource), container.get_limit(resource)):
                    yield f"{rule.source} would forbid the new pods"


def _is_in_range(rule: RequestRule, request: float, limit: float) -> bool:
    if (rule.max or rule.max_ratio) and not (limit and request):
        return False
    amounts = (request, limit or request)
    if not _parse(rule.min, 0.0) <= min(amounts) <= max(amounts) <= _parse(rule.max, math.inf):
        return False
    if not rule.max_ratio:
        return True
    # The API server divides thousandths in floating point, which can reject a request exactly at the ratio.
    ratio = round(limit * 1000) / round(request * 1000)
    return ratio * 1000 <= round(_parse(rule.max_ratio, 0.0) * 1000)


class Quotas:
    """The unused part of each ResourceQuota. Patches can be applied in any order, so what they free is not counted."""

    def __init__(self, topology: Topology) -> None:
        self._topology = topology
        # By quota: the usage of today's pods, the additions of autoscalers and of accepted patches, and the
        # largest extra pod of their rollouts.
        self._used: dict[tuple[str, ...], float] = defaultdict(float)
        self._scale_up: dict[tuple[str, ...], float] = defaultdict(float)
        self._granted: dict[tuple[str, ...], float] = defaultdict(float)
        self._surge: dict[tuple[str, ...], float] = defaultdict(float)
        for workload in topology.all_workloads:
            for key, rule in _iter_quotas(workload):
                charge = _get_charge(workload, rule)
                self._used[key] += charge * self._count_pods(workload)
                self._scale_up[key] += charge * max(workload.max_replicas - workload.replicas, 0)

    def _count_pods(self, workload: Workload) -> int:
        is_daemonset = workload.controller == "daemonset"
        return len(place(self._topology).nodes[workload.name]) if is_daemonset else workload.replicas

    def _get_rise(self, current: Workload, patched: Workload, rule: RequestRule) -> float:
        rise = max(_get_charge(patched, rule) - _get_charge(current, rule), 0.0)
        return rise * max(self._count_pods(current), current.max_replicas)

    def iter_violations(self, current: Workload, patched: Workload) -> Iterator[str]:
        """Yield the quotas that would stop the rollout, or an autoscaler after it."""
        for key, rule in _iter_quotas(patched):
            if _lacks_value(patched, rule):
                yield f"{rule.source} requires {rule.resource} of every container"
            charge = _get_charge(patched, rule)
            needed = max(self._used[key], _parse(rule.used, 0.0)) + self._granted[key]
            surge = charge if rule.surge else 0.0
            if rise := self._get_rise(current, patched, rule):
                needed += rise + self._scale_up[key]
                surge = max(surge, self._surge[key])
            if charge and round(needed + surge, 3) > _parse(rule.max, math.inf):
                yield f"{rule.source} has no room for the new pods in {rule.resource}"

    def reserve(self, current: Workload, patched: Workload) -> None:
        """Record an accepted patch."""
        for key, rule in _iter_quotas(patched):
            self._granted[key] += self._get_rise(current, patched, rule)
            if rule.surge:
                self._surge[key] = max(self._surge[key], _get_charge(patched, rule))


def _iter_quotas(workload: Workload) -> Iterator[tuple[tuple[str, ...], RequestRule]]:
    for rule in workload.request_rules:
        if rule.type == "quota":
            yield (workload.namespace, rule.source, rule.resource, rule.max), rule


def _get_charge(workload: Workload, rule: RequestRule) -> float:
    """Return the amount that one pod counts against a quota."""
    side, _, name = rule.resource.partition(".")
    if side == "limits" and name in _RESOURCES:
        return _sum_pod(workload.containers).get_limit(_RESOURCES[name])
    return workload.requests.get(_RESOURCES.get(name, name or side), 0.0)


def _lacks_value(workload: Workload, rule: RequestRule) -> bool:
    """A quota on CPU or memory rejects a container without that value, unless the pod has its own resources."""
    side, _, name = rule.resource.partition(".")
    if name not in _RESOURCES or any(container.type == "pod" for container in workload.containers):
        return False
    resource = _RESOURCES[name]
    return not all(
        c.get_limit(resource) if side == "limits" else getattr(c, resource) for c in workload.containers
    )
