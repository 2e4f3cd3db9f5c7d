"""Divide the measured use of the nodes into a part that moves after a loss and a part that ends with its node.

Measured pods explain part of a node's use. The other pods and Talos' system pods explain up to their requests. The
rest is unexplained, and is assumed to move with the node's pods.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from datetime import date
from functools import reduce
from typing import NamedTuple

from meshlab.capacity.forecast.demand import RESOURCES, Demand
from meshlab.capacity.usage.sampling import evaluate_trend, quantile_to_score
from meshlab.model import Machine, Topology
from meshlab.model.chains.load import Ramp
from meshlab.model.inputs import Measurement
from meshlab.model.scheduling import Placement
from meshlab.model.scheduling.compiled import CompiledCluster, PodTemplate
from meshlab.model.scheduling.excepted_pods import ExceptionRules

_DEFAULT_REQUESTS = {"cores": 0.1, "memory": 200 * 2.0**20}
"""The weight of a pod without a request when use is divided; kube-scheduler scores such pods with these amounts."""


class Destination(NamedTuple):
    """Where use can move: to the nodes that `workload` may use, within `zone` if that is given.

    Use without a known pod has no workload. It moves to the nodes that have the same `taints` as its own.
    """

    workload: str = ""
    zone: str = ""
    taints: tuple[str, ...] = ()


@dataclass
class NodeUse:
    """The use of one resource on every node, at one quantile of its growth.

    Attributes
    ----------
    measurements, measured
        The series and the whole use of each measured node.
    fixed
        The use that stays on each node, or ends with it. Nodes that were added after the measurements are absent.
    movable
        The use that moves when its node is lost, by destination.
    unexplained
        The movable use that neither pod series nor requests explain.
    pod_shares
        The use of the pods that have no series of their own, by workload. Only nodes with a history count.
    """

    resource: str
    measured: dict[str, Ramp] = field(default_factory=dict)
    measurements: dict[str, Measurement] = field(default_factory=dict)
    fixed: dict[str, Ramp] = field(default_factory=dict)
    movable: dict[Destination, Ramp] = field(default_factory=lambda: defaultdict(Ramp))
    unexplained: float = 0.0
    pod_shares: dict[str, list[Ramp]] = field(default_factory=lambda: defaultdict(list))

    def iter_pod_demands(self) -> Iterator[Demand]:
        """Yield the mean use per pod of the workloads that were only measured through their nodes."""
        for workload, shares in self.pod_shares.items():
            level, daily_growth = (sum(column) / len(shares) for column in zip(*shares, strict=True))
            yield Demand(workload, self.resource, level, daily_growth, basis="")


class _Pod(NamedTuple):
    """A pod on a node. `destination` is None if it ends with the node."""

    template: PodTemplate
    destination: Destination | None


class NodeUseModel:
    """Attributes the measurements of a topology's nodes to the pods that run on them."""

    def __init__(self, topology: Topology, placement: Placement, rules: ExceptionRules, day: date) -> None:
        self._topology = topology
        self._cluster = cluster = placement.cluster
        self._day = day
        self._measurements = {
            (m.subject, m.resource): m
            for m in topology.inputs.measurements
            if m.resource in RESOURCES and (m.subject in cluster.node_index or m.subject in m.spec_machines)
        }
        measured_resources = {resource for _, resource in self._measurements}
        self.resources = tuple(resource for resource in RESOURCES if resource in measured_resources)
        self._pods: dict[str, list[_Pod]] = defaultdict(list)
        representatives: dict[object, str] = {}
        for template in cluster.templates if self.resources else ():
            workload = template.workload
            if workload.name in rules.expendable:
                continue
            can_move = workload.name not in rules.tied_nodes and _can_move(template, placement)
            # Workloads with the same node rules share one destination.
            node_rules = (
                id(template.tolerated_nodes),
                template.selected_nodes.tobytes(),
                workload.extended_resources,
            )
            representative = representatives.setdefault(node_rules, workload.name)
            for node in filter(None, placement.nodes[workload.name]):
                zone = topology.machine(node).place if template.mobility == "zone" else ""
                self._pods[node].append(
                    _Pod(template, Destination(representative, zone) if can_move else None)
                )

    def attribute(
        self,
        resource: str,
        quantile: float,
        pod_use: Iterable[Demand],
        get_stated_growth: Callable[[str], float],
    ) -> NodeUse:
        """Return the use of a resource.

        `pod_use` holds the measured workloads. `get_stated_growth` gives a workload's relative growth per day, for
        nodes whose own growth was not measured.
        """
        use = NodeUse(resource)
        measurements = {name: m for (name, kind), m in self._measurements.items() if kind == resource}
        known_machines = frozenset().union(*{m.spec_machines for m in measurements.values()})
        measured_pods = {d.workload: Ramp(d.level, d.daily_growth) for d in pod_use if d.resource == resource}
        for name, measurement in measurements.items():
            if name not in self._topology:  # the pods of a removed node still run somewhere
                load = self._evaluate(measurement, quantile)
                use.movable[Destination()] = use.movable[Destination()].plus(load)
            elif not self._topology.machine(name).not_ready:
                use.measured[name] = self._evaluate(measurement, quantile)
                use.measurements[name] = measurement
        for machine in self._topology.machines:
            if not machine.not_ready and (not known_machines or machine.name in known_machines):
                self._attribute_node(use, machine, measured_pods, get_stated_growth)
        return use

    def _evaluate(self, measurement: Measurement, quantile: float) -> Ramp:
        level, daily_growth = evaluate_trend(measurement.trend, self._day, quantile_to_score(quantile))
        return Ramp(max(level, 0.0), daily_growth)

    def _attribute_node(
        self,
        use: NodeUse,
        machine: Machine,
        measured_pods: dict[str, Ramp],
        get_stated_growth: Callable[[str], float],
    ) -> None:
        pods = self._pods[machine.name]
        names = [pod.template.workload.name for pod in pods]
        requests = [float(getattr(pod.template.workload, use.resource)) for pod in pods]
        # `loads`, `is_measured` and `destinations` have an entry for each pod, and a last one for Talos' system pods.
        loads = [
            measured_pods.get(name) or Ramp(request, request * get_stated_growth(name))
            for name, request in zip(names, requests, strict=True)
        ]
        loads.append(Ramp(get_system_use(self._cluster, machine.name, use.resource)))
        unexplained = Ramp()
        if total := use.measured.get(machine.name):
            is_measured = [*(name in measured_pods for name in names), False]
            is_fitted = use.measurements[machine.name].trend.fitted
            loads, unexplained = _fit_to_total(loads, is_measured, total, is_fitted)
            if not is_fitted:
                rate = max(map(get_stated_growth, set(names) - set(measured_pods)), default=0.0)
                unexplained = Ramp(unexplained.level, unexplained.level * rate)
                use.measured[machine.name] = reduce(Ramp.plus, loads, unexplained)
            for name, load in zip(names, loads, strict=False):
                if is_fitted and name not in measured_pods:
                    use.pod_shares[name].append(load)
        destinations = [*(pod.destination for pod in pods), None]
        shares = self._share_unexplained(machine, pods, use.resource)
        use.unexplained += unexplained.level * sum(share for target, share in shares if target is not None)
        parts = [*zip(destinations, loads, strict=True)]
        parts += [(destination, Ramp().plus(unexplained, share)) for destination, share in shares]
        use.fixed[machine.name] = Ramp()
        for destination, load in parts:
            if destination is None:
                use.fixed[machine.name] = use.fixed[machine.name].plus(load)
            else:
                use.movable[destination] = use.movable[destination].plus(load)

    def _share_unexplained(
        self, machine: Machine, pods: list[_Pod], resource: str
    ) -> list[tuple[Destination | None, float]]:
        """Return where a node's unexplained use goes, as fractions by destination. None means nowhere."""
        if machine.role == "control-plane" and not self._topology.settings.allow_scheduling:
            return [(None, 1.0)]  # etcd and the API server
        weights: dict[Destination | None, float] = defaultdict(float)
        for pod in pods:
            if pod.destination is not None:
                weights[pod.destination] += (
                    getattr(pod.template.workload, resource) or _DEFAULT_REQUESTS[resource]
                )
        if weights:
            total_weight = sum(weights.values())
            return [(destination, weight / total_weight) for destination, weight in weights.items()]
        if any(pod.template.workload.controller not in ("daemonset", "static") for pod in pods):
            return [(None, 1.0)]
        return [(Destination(taints=machine.taints), 1.0)]  # the spec lacks the pods of this node


def get_system_use(cluster: CompiledCluster, machine: str, resource: str) -> float:
    """Return the requests of Talos' system pods on a machine, in cores or bytes."""
    index = RESOURCES.index(resource)
    return float(cluster.system[index, cluster.node_index[machine]] / cluster.units[index])


def _can_move(template: PodTemplate, placement: Placement) -> bool:
    """Return whether a pod would be replaced on another node with free capacity."""
    if template.mobility == "none" or not template.workload.evictable:
        return False
    return (
        not template.is_one_per_node
        or placement.running(template.workload.name) < template.eligible_node_count
    )


def _fit_to_total(
    loads: list[Ramp], is_measured: list[bool], total: Ramp, is_fitted: bool
) -> tuple[list[Ramp], Ramp]:
    """Scale a node's loads down to its measured total, measured pods last. Also return the unexplained rest.

    If the node's growth is fitted, the part that measured pods do not explain is shared out in proportion to use.
    """
    explained = Ramp()  # by the measured pods
    requested = 0.0  # by the others
    for load, measured in zip(loads, is_measured, strict=True):
        if measured:
            explained = explained.plus(load)
        else:
            requested += load.level
    # The peaks of pods need not coincide, so they can add up to more than the node's.
    measured_factor = min(1.0, total.level / explained.level) if explained.level else 1.0
    rest = total.plus(explained, -measured_factor)
    requested_factor = min(1.0, max(rest.level, 0.0) / requested) if requested else 0.0
    rate = rest.daily_growth / rest.level if rest.level > 1e-9 * total.level else 0.0
    scaled_loads = []
    for load, measured in zip(loads, is_measured, strict=True):
        scaled = Ramp().plus(load, measured_factor if measured else requested_factor)
        scaled_loads.append(Ramp(scaled.level, scaled.level * rate) if is_fitted and not measured else scaled)
    requested *= requested_factor
    return scaled_loads, Ramp(max(rest.level - requested, 0.0), rest.daily_growth - requested * rate)
