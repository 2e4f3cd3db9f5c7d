"""Recommend each container's requests from its use, and withhold the changes that Kubernetes would not run.

The percentile, the margin and the minimums are the defaults of the simple strategy of Robusta's KRR.

A `Container` of type ``pod`` stands for the pod-level `resources` of a pod spec.
"""

import math
from collections import Counter
from collections.abc import Iterator, Sequence
from copy import deepcopy
from dataclasses import dataclass, field, replace
from datetime import date
from typing import Any

from meshlab.capacity.explore.workers import with_workloads
from meshlab.capacity.forecast.demand import RESOURCES
from meshlab.capacity.forecast.requirements import RequirementCalculator
from meshlab.capacity.purchasing.admission import Quotas, find_lowest_request, iter_violations
from meshlab.capacity.purchasing.patches import (
    KUBERNETES_NAMES,
    MIB,
    apply_pod_patch,
    build_pod_patch,
    explain_missing_patch,
    get_controller,
    sum_requests,
)
from meshlab.model import Topology, Workload
from meshlab.model.chains.load import build_chain_load
from meshlab.model.constraints import Container, RequestRule
from meshlab.model.inputs import ContainerUse, Measurement
from meshlab.model.resolved_design import resolve
from meshlab.model.scheduling.placement import place_on_ready_nodes
from meshlab.simulate.verdict.table import get_loss_table

MEMORY_MARGIN = 0.15
MIN_HISTORY_HOURS = 3
_MINIMUMS = {"cores": 0.01, "memory": 100 * MIB}
_STEPS = {"cores": 0.001, "memory": MIB}
_LABELS = {"cores": "CPU", "memory": "memory"}
_MAX_SCHEDULING_TRIALS = 32
_MIN_CHANGE = 0.05
"""If no request changes by this share, a rollout is not worth it."""


@dataclass(frozen=True)
class RequestAdvice:
    """A workload with its present requests, and with those that result from `pod_patch`.

    `reasons` say why a request is left alone. Those in `withheld` are checks that a change failed.
    """

    current: Workload
    recommended: Workload
    measurements: dict[str, Measurement]
    reasons: tuple[str, ...]
    withheld: tuple[str, ...] = ()
    caveats: tuple[str, ...] = ()
    pod_patch: dict[str, Any] = field(default_factory=dict)

    @property
    def changed_resources(self) -> list[str]:
        def list_amounts(workload: Workload, resource: str) -> list[float]:
            return [getattr(part, resource) for part in (workload, *workload.containers)]

        return [r for r in RESOURCES if list_amounts(self.current, r) != list_amounts(self.recommended, r)]

    @property
    def counted(self) -> Workload:
        """The workload that the nodes must hold. Without a patch, an imported one may keep its larger requests."""
        if not (self.current.object and explain_missing_patch(self.current)):
            return self.recommended
        larger = {r: max(getattr(self.current, r), getattr(self.recommended, r)) for r in RESOURCES}
        return replace(self.current, **larger)


def iter_recommendations(topology: Topology, day: date) -> Iterator[RequestAdvice]:
    """Yield each workload's requests: the 95th percentile of CPU, and peak memory with a margin."""
    all_measurements = {(m.subject, m.resource): m for m in topology.inputs.measurements}
    requirements = RequirementCalculator(topology, day)
    quotas = Quotas(topology)
    split_names = {name for w in topology.all_workloads if w.part_of for name in (w.name, w.part_of)}
    advice = []
    for workload in topology.all_workloads:
        measurements = {
            r: all_measurements[workload.name, r] for r in RESOURCES if (workload.name, r) in all_measurements
        }
        if not measurements:
            advice.append(RequestAdvice(workload, workload, measurements, reasons=("no usage series",)))
        elif reason := _explain_unchanged(workload, has_variants=workload.name in split_names):
            advice.append(
                RequestAdvice(workload, workload, measurements, reasons=(reason,), withheld=(reason,))
            )
        else:
            min_cores = _get_peak_cores(topology, workload, day)
            advice.append(_Proposal(workload, measurements, requirements, min_cores).check(quotas))
    unschedulable = _find_unschedulable(topology, advice)
    for item in advice:
        if item.current.name in unschedulable:
            reason = "higher requests would leave pods Pending; add capacity first"
            reasons, withheld = (*item.reasons, reason), (*item.withheld, reason)
            item = RequestAdvice(item.current, item.current, item.measurements, reasons, withheld)
        yield item


def _get_peak_cores(topology: Topology, workload: Workload, day: date) -> float:
    """Return the cores that a chain's replica needs after a loss, or today's if its highest rate is stated."""
    load = build_chain_load(topology, workload, day)
    if load.limit:
        return workload.cores
    design = resolve(topology, day).upgraded
    if not load.serving_cores.level or workload.name not in design.topology:
        return 0.0
    table = get_loss_table(design)
    rows = table.list_rows(workload.name, table.find_kept_level(workload.name))
    return load.get_needed_cores(max(min((len(row.survivors) for row in rows), default=load.replicas - 1), 1))


def _explain_unchanged(workload: Workload, has_variants: bool) -> str:
    """Return why a workload keeps its requests whatever it uses; empty if they may change."""
    if workload.controller == "static":
        return "static pod"
    if workload.is_expendable:
        return "negative priority, so it may only reserve room"
    if has_variants:
        return "its pods have different requests"
    if workload.not_ready:
        return "some pods are not Ready, so their use may not be typical"
    return next((rule.source for rule in workload.request_rules if rule.type == "keep"), "")


class _Proposal:
    """The new requests of one workload's containers."""

    def __init__(
        self,
        workload: Workload,
        measurements: dict[str, Measurement],
        requirements: RequirementCalculator,
        min_cores: float,
    ) -> None:
        self._current = workload
        self._measurements = measurements
        if not workload.containers:  # Treat the pod as one container.
            names = {use.name for measurement in measurements.values() for use in measurement.containers}
            _, controller_name = get_controller(workload)
            name = next(iter(names)) if len(names) == 1 else controller_name
            if len(names) > 1:
                rule = RequestRule("no-patch", "the spec does not list its `containers`")
                self._current = replace(workload, request_rules=(*workload.request_rules, rule))
            workload = replace(workload, containers=(Container(name, workload.cores, workload.memory),))
        self._workload = workload
        self._left_alone: list[str] = []
        self._withheld: list[str] = []
        self._caveats: list[str] = []
        minimums = {resource: requirements.for_workload(workload, resource).least for resource in RESOURCES}
        minimums["cores"] = max(minimums["cores"], min_cores)
        self._requests = {
            resource: self._size_containers(resource, minimums[resource]) for resource in RESOURCES
        }

    def check(self, quotas: Quotas) -> RequestAdvice:
        """Apply the patch and check the result. If it fails, try memory alone and then CPU alone."""
        workload = self._workload
        changed = [resource for resource in RESOURCES if self._requests[resource]]
        if changed and all(map(self._is_minor_change, changed)):
            self._left_alone.append(f"within {100 * _MIN_CHANGE:.0f} % of the recommendation")
            changed = []
        attempts = [changed, ["memory"], ["cores"]] if len(changed) > 1 else [[r] for r in changed]
        for resources in attempts:
            patch = self._build_patch(resources)
            patched = apply_pod_patch(workload, patch)
            violations = [*iter_violations(workload, patched), *quotas.iter_violations(workload, patched)]
            if not violations:
                quotas.reserve(workload, patched)
                return self._build_advice(patched, patch)
            if resources == changed:
                self._withheld += violations
        return self._build_advice(workload, {})

    def _is_minor_change(self, resource: str) -> bool:
        return all(
            math.isclose(amount, getattr(container, resource), rel_tol=_MIN_CHANGE)
            for container, amount in self._requests[resource].items()
        )

    def _build_patch(self, resources: Sequence[str]) -> dict[str, Any]:
        requests: dict[Container, dict[str, float]] = {
            container: {} for container in self._workload.containers
        }
        for resource in resources:
            for container, amount in self._requests[resource].items():
                requests[container][resource] = amount
        return build_pod_patch(requests)

    def _build_advice(self, patched: Workload, patch: dict[str, Any]) -> RequestAdvice:
        without_init = [container for container in patched.containers if container.type != "init"]
        if (
            patch
            and len(without_init) < len(patched.containers)
            and sum_requests(without_init) != sum_requests(patched.containers)
        ):
            self._caveats.append("An init container, which is not resized, sets the pod's request")
        return RequestAdvice(
            current=self._current,
            recommended=patched if self._current.containers else replace(patched, containers=()),
            measurements=self._measurements,
            reasons=tuple(dict.fromkeys(self._withheld + self._left_alone)),
            withheld=tuple(dict.fromkeys(self._withheld)),
            caveats=tuple(dict.fromkeys(self._caveats)),
            pod_patch=patch,
        )

    def _size_containers(self, resource: str, vendor_minimum: float) -> dict[Container, float]:
        """Return the requests that should change. Init containers run too briefly to be measured."""
        if resource not in self._measurements:
            self._left_alone.append(f"no {_LABELS[resource]} series")
            return {}
        containers = [container for container in self._workload.containers if container.type != "pod"]
        pod_level = (c for c in self._workload.containers if c.type == "pod")
        pod = next((c for c in pod_level if getattr(c, resource) or c.get_limit(resource)), None)
        resizable = [
            container for container in containers if container.type != "init" and not container.injected
        ]
        if pod:
            resizable = [container for container in resizable if getattr(container, resource)]
        main = max(resizable, key=lambda container: getattr(container, resource), default=None)
        amounts = {
            c: self._size_container(c, resource, vendor_minimum if c is main else 0.0) for c in resizable
        }
        if pod:
            resized = []
            for container in containers:
                request: dict[str, Any] = {resource: amounts.get(container, getattr(container, resource))}
                resized.append(replace(container, **request))
            amounts[pod] = self._size_container(
                pod, resource, max(sum_requests(resized)[resource], vendor_minimum)
            )
        return {
            container: amount
            for container, amount in amounts.items()
            if amount != getattr(container, resource)
        }

    def _size_container(self, container: Container, resource: str, minimum: float) -> float:
        current: float = getattr(container, resource)
        use = self._find_use(container, self._measurements[resource])
        if use is None or use.history_days * 24 < MIN_HISTORY_HOURS:
            self._left_alone.append(
                f"under {MIN_HISTORY_HOURS} hours of history"
                if use
                else "a container has no series of its own"
            )
            return current
        if not use.maximum:
            self._withheld.append("a series is always 0, which is implausible")
            return current
        if reason := self._explain_autoscaler(container, resource):
            self._withheld.append(reason)
            return current
        need = use.p95 if resource == "cores" else use.maximum * (1 + MEMORY_MARGIN)
        # The general minimum is no reason to raise a request that already covers the use.
        general_minimum = min(_MINIMUMS[resource], current or math.inf)
        amount = max(need, general_minimum, minimum, find_lowest_request(self._workload, container, resource))
        amount = amount if amount == current else _round_up(amount, resource)
        limit = container.get_limit(resource) or math.inf
        if need > limit:
            self._caveats.append(
                f"The {_LABELS[resource]} limit of container {container.name} is below the recommendation"
            )
        members = self._workload.containers if container.type == "pod" else (container,)
        if resource == "memory" and amount < (current or math.inf) and any(c.oom_killed for c in members):
            self._withheld.append("a container was OOMKilled, so the samples miss its peak memory")
            return current
        return min(amount, limit)

    def _find_use(self, container: Container, measurement: Measurement) -> ContainerUse | None:
        is_alone = sum(c.type in ("app", "sidecar") for c in self._workload.containers) == 1
        is_whole_pod = container.type == "pod" or not self._current.containers
        if is_whole_pod or (is_alone and not measurement.containers):
            return ContainerUse(
                "", measurement.pod_maximum, measurement.pod_p95, measurement.trend.history_days
            )
        return next((use for use in measurement.containers if use.name == container.name), None)

    def _explain_autoscaler(self, container: Container, resource: str) -> str:
        """Return why an autoscaler rules out a change of this request; empty if it does not."""
        workload = self._workload
        rules = [rule for rule in workload.request_rules if rule.type == "autoscaler"]
        if any(
            r.resource == KUBERNETES_NAMES[resource] and r.container in ("", container.name) for r in rules
        ):
            return f"its autoscaler may scale on the {_LABELS[resource]} request"
        if not workload.max_replicas or workload.controller == "job":
            return ""
        if not rules:
            return "the metrics of its autoscaler are unknown"
        if not self._measurements[resource].pod_count:
            return "it is autoscaled, and only its total use is known"
        return ""


def _round_up(amount: float, resource: str) -> float:
    return round(math.ceil(round(amount / _STEPS[resource], 6)) * _STEPS[resource], 3)


def _find_unschedulable(topology: Topology, advice: Sequence[RequestAdvice]) -> set[str]:
    """Return the workloads whose higher requests leave more pods Pending. A group that fails is tried in halves."""
    rising = {
        item.current.name: item.counted
        for item in advice
        if any(getattr(item.recommended, r) > getattr(item.current, r) for r in RESOURCES)
    }
    if not rising:
        return set()
    topology = with_workloads(topology, (item.counted for item in advice if item.current.name not in rising))
    pending_before = _count_pending(topology)
    groups = [list(rising)]
    for _ in range(_MAX_SCHEDULING_TRIALS):
        if not groups:
            break
        names = groups.pop(0)
        trial = with_workloads(topology, (rising[name] for name in names))
        if _count_pending(trial) <= pending_before:
            topology = trial
            for name in names:
                del rising[name]
        elif half := len(names) // 2:
            groups += [names[:half], names[half:]]
    return set(rising)


def _count_pending(topology: Topology) -> Counter[str]:
    counts: Counter[str] = Counter()
    for pods in place_on_ready_nodes(topology, reschedule=True).pending:
        if not topology.workload(pods.workload).is_expendable:
            counts[pods.workload] += pods.pods
    return counts


def build_patch(recommendation: RequestAdvice) -> dict[str, Any] | None:
    """Return a strategic merge patch; None if nothing changes, or if a patch would not replace the pods."""
    workload = recommendation.current
    if not recommendation.pod_patch or explain_missing_patch(workload):
        return None
    kind, name = get_controller(workload)
    return {
        "apiVersion": "apps/v1",
        "kind": kind,
        "metadata": {"name": name, "namespace": workload.namespace},
        "spec": {"template": {"spec": deepcopy(recommendation.pod_patch)}},
    }
