"""The linear constraints of the integer program that searches for N+1 capacity.

A move is one change of the workers, such as "add a node like w1" or "resize w1 and w2". A plan is a vector with the
number of times that each move is made. The constraints, called bounds, say that after each loss of a node, host, zone
or site, the remaining nodes have at least as much free capacity as the pods request in total.

1. `Columns` lists every node that some plan can have. Each is one column in the arrays of this module. A sum over the
   nodes of a plan is then linear in the plan.
2. `Totals` groups the movable pods by the columns that they may use, and yields a bound for each group, loss and
   resource.
3. Totals ignore fragmentation and affinity, so the scheduler may still leave pods Pending in a plan that meets the
   bounds. `Totals.tighten` then returns bounds that ask for more, and the caller solves again.

Arrays of requests are indexed by (workload, resource), and those of capacity by (resource, column). A mask has one
boolean per column. The indices `w` and `r` stand for a workload and a resource.
"""

import math
from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import NamedTuple

import numpy as np

from meshlab.capacity.explore.moves import Move
from meshlab.capacity.forecast.checks import ClusterDemand
from meshlab.capacity.forecast.demand import RESOURCES
from meshlab.capacity.forecast.shortfalls import Shortfall
from meshlab.capacity.forecast.trials import WorkloadSizes
from meshlab.model import Machine, Topology
from meshlab.model.constraints import TOPOLOGY_KEYS
from meshlab.model.scheduling.compiled import Array, CompiledCluster, PodTemplate
from meshlab.model.scheduling.excepted_pods import find_usable_nodes
from meshlab.model.scheduling.nodes import copy_as_worker
from meshlab.model.scheduling.redundancy import group_by_domain

_UNLIMITED = 2.0**50
_COUNTED_POD_SIZES = 4
"""For this many of the largest CPU and memory requests, a bound also counts how many whole pods fit on each node."""
_MIN_STEP = 0.03
"""The least share of capacity that a failed plan is asked to add. Few Pending pods can hide much fragmentation."""
_SOLVER_RESOLUTION = 1e-5
_SURVIVING_SHARE_IF_BLOCKED = 0.5
"""The share of a workload's pods that need capacity after a loss, if its rules may keep the others Pending anyway."""
_CPU, _MEMORY = 0, 1
"""The indices of these resources."""
_ADDED = -1
"""The origin of a column that stands for no existing node."""
_NO_NODE = -1
"""The node of a pod that is Pending, or that growth adds."""
_ANY_ZONE = -1
"""The zone of a pod that has no zonal volume yet."""


class Bound(NamedTuple):
    """The condition ``current + gains @ expand(plan) >= needed``.

    The first half of `gains` counts each time that a move is made, and the second half once if it is made at all.
    """

    gains: Array
    current: float
    needed: float

    def evaluate(self, plan: Array) -> float:
        """Return the left side for a plan."""
        return float(self.current + self.gains @ expand(plan))


def expand(plans: Array) -> Array:
    """Return the count of each move, followed by whether it is made at all."""
    return np.concatenate([plans, plans > 0], axis=-1)


class Columns:
    """The nodes that a plan can have, compiled as one cluster so that the scheduler's filters apply to all of them.

    The existing nodes come first. They are followed by a column for each node that a move adds, removes or changes.
    """

    def __init__(self, topology: Topology, moves: Sequence[Move], domains: Sequence[str]) -> None:
        index = {machine.name: n for n, machine in enumerate(topology.machines)}
        machines = list(topology.machines)
        self.sources = list(index)
        """The name of the machine that each column is, or copies."""
        origins = list(index.values())
        effects: dict[tuple[int, int], int] = {}
        for move_number, move in enumerate(moves):
            for machine in move.after or move.before:
                column = len(machines)
                name = f"{machine.name}+{column}"
                self.sources.append(machine.name)
                if not move.before:  # an addition
                    machines.append(copy_as_worker(machine, name, topology))
                    origins.append(_ADDED)
                    effects[column, move_number] = 1
                elif not move.after:  # a removal, which subtracts a copy because it can be repeated
                    machines.append(_rename(machine, name))
                    origins.append(_ADDED)
                    effects[column, move_number] = -1
                else:  # a resize or an uncordon, whose result replaces the existing node
                    machines.append(_rename(machine, name))
                    origins.append(index[machine.name])
                    effects[column, move_number] = 1
                    effects[index[machine.name], move_number] = -1
        with_all_nodes = replace(topology, components=(*topology.components, *machines[len(index) :]))
        self.cluster = CompiledCluster(with_all_nodes)
        self.origins = np.array(origins)
        """For each column, the existing node that it is or replaces, or `_ADDED`."""
        self.exists = np.arange(len(machines)) < len(index)
        self.is_ready = np.array([not machine.not_ready for machine in machines])
        self.effects = np.zeros((len(machines), len(moves)))
        """By (column, move): how many such nodes the cluster gains each time that the move is made."""
        for (column, move_number), effect in effects.items():
            self.effects[column, move_number] = effect
        self.survivors = {
            (domain, name): np.array([getattr(machine, domain) != name for machine in machines])
            for domain, name in group_by_domain(with_all_nodes, domains)
            if domain != "node"
        }
        """The mask that remains after the loss of each host, zone and site, by keys such as ``("zone", "a")``."""

    def sum(self, values: Array) -> Bound:
        """Return the sum of one value per column over the nodes of a plan, as a bound whose `needed` is still 0."""
        gains = values @ self.effects
        return Bound(np.append(gains, 0 * gains), float(values @ self.exists), 0.0)

    def iter_sums_without_a_node(self, values: Array, candidates: Array) -> Iterator[Bound]:
        """Yield the sums after the worst loss of one node: one for each of the `candidates` that can be the largest."""
        nodes = np.flatnonzero(candidates & self.exists)
        by_size = nodes[np.argsort(values[nodes], kind="stable")]
        # Of the nodes on which the changes have the same effects, the last one in this order is the largest.
        largest_by_effects = {self.effects[node].tobytes(): node for node in by_size}
        for node in largest_by_effects.values():
            yield self.sum(np.where(self.origins == node, 0, values))
        total = self.sum(values)
        is_larger_than_existing = values > values[nodes].max(initial=0)
        for column in np.flatnonzero(candidates & (self.origins == _ADDED) & is_larger_than_existing):
            # One such node is lost if its move is made at all, however often.
            lost = values[column] * self.effects[column].clip(min=0)
            yield total._replace(gains=total.gains - np.append(0 * lost, lost))

    def iter_exclusions(self) -> Iterator[Bound]:
        """Yield the bounds that let only one move change each node."""
        for row in np.unique(self.effects[self.exists], axis=0):
            # Each such move has the effect -1, so this says: 2 - (the number of moves that change the node) >= 1.
            yield Bound(np.append(row, 0 * row), current=2.0, needed=1.0)


def _rename(machine: Machine, name: str) -> Machine:
    """Return a machine under another name, which the selectors of its old name still match."""
    labels = dict.fromkeys(("metadata.name", TOPOLOGY_KEYS["node"]), machine.name) | dict(machine.labels)
    return replace(machine, name=name, labels=tuple(labels.items()))


def _has_zone_rule(template: PodTemplate) -> bool:
    """Return whether a pod has an anti-affinity or a spread rule over domains larger than a node."""
    spread_domains = [rule.domains for rule in template.spread]
    return any(not domains.per_node for domains in (*template.exclusions.values(), *spread_domains))


@dataclass
class _Destination:
    """A mask of columns, and the number of pods of each workload that may use exactly those.

    If the pods are tied to these nodes, for example by a zonal volume, they need no capacity once all of them are lost.
    """

    mask: Array
    is_tied: bool
    pods: Counter[int] = field(default_factory=Counter)


class _Gap(NamedTuple):
    """How a failed plan is measured: the columns that help, the `capacities` of all columns, and the amount lacking."""

    mask: Array
    capacities: Array
    missing: float


class Totals:
    """The total requests of the movable pods in some `pools`, and the capacity that each column has free for them.

    `demand` holds the unchanged cluster with today's placement, and `sizes` the requests and replicas after growth.
    """

    def __init__(
        self, columns: Columns, demand: ClusterDemand, pools: Collection[str], sizes: WorkloadSizes
    ) -> None:
        self._columns = columns
        self._cluster = cluster = columns.cluster
        self._demand = demand
        # Columns share hostnames, so only the original templates tell rules per node from rules per zone.
        self._rules = demand.placement.cluster.templates
        self._requests = np.array([t.request for t in cluster.templates]).reshape(-1, len(cluster.resources))
        self._requests[:, _CPU] = np.ceil(np.round(sizes.cores * 1000, 6))  # millicores
        self._requests[:, _MEMORY] = np.ceil(sizes.memory)
        self._in_pools = np.array([demand.pool_by_machine.get(name) in pools for name in columns.sources])
        self._destinations: dict[object, _Destination] = {}
        self._pinned = np.zeros_like(cluster.system)
        """The requests of the pods that cannot leave their node."""
        self._staying = np.zeros_like(cluster.system)
        """The requests of the other pods that are left in place: on a node outside the pools, or an unusable one."""
        self._is_deselected = np.zeros(len(cluster.names), bool)
        """The changed nodes that lose a label which their pods select."""
        self._surviving_shares = np.ones(len(cluster.templates))
        """The share of each workload's pods that need capacity after a loss."""
        daemons = np.zeros_like(cluster.system)
        for w, template in enumerate(cluster.templates):
            if template.workload.name in demand.rules.stuck or template.workload.is_expendable:
                continue
            if template.workload.controller == "daemonset":
                daemons += self._requests[w, :, None] * (template.selected_nodes & template.tolerated_nodes)
            else:
                self._add_pods(w, template, int(sizes.added_replicas[w]))
        # A changed node keeps the pods of the node that it replaces.
        owners = np.where(columns.origins == _ADDED, np.arange(len(columns.origins)), columns.origins)
        self._fixed = (cluster.system + self._pinned)[:, owners] + daemons
        spare = np.minimum(cluster.allocatable, _UNLIMITED) - self._fixed
        self._overflows = (spare < 0).any(axis=0) & columns.is_ready & self._in_pools
        """The columns that are too small for the system, pinned and DaemonSet pods alone."""
        self._spare = (spare - self._staying[:, owners]).clip(min=0)

    def _add_pods(self, w: int, template: PodTemplate, added_replicas: int) -> None:
        """Count each pod of a workload as pinned, as staying, or as movable within a destination."""
        columns, cluster = self._columns, self._cluster
        workload = template.workload
        usable = find_usable_nodes(cluster, template) & columns.is_ready
        nodes = self._list_pod_nodes(template)
        if not template.selected_nodes.all():
            selected_homes = [node for node in nodes if node != _NO_NODE and template.selected_nodes[node]]
            self._is_deselected |= np.isin(columns.origins, selected_homes) & ~template.selected_nodes

        movable_by_zone: dict[int, int] = defaultdict(int)
        for node, count in (Counter(nodes) + Counter({_NO_NODE: added_replicas})).items():
            if node == _NO_NODE:
                can_run_in_pools = (usable & self._in_pools).any()
                movable_by_zone[_ANY_ZONE] += count if can_run_in_pools else 0
            elif template.mobility == "none":
                self._pinned[:, node] += count * self._requests[w]
            elif usable[node] and self._in_pools[node]:
                zone = cluster.zones[node] if template.mobility == "zone" else _ANY_ZONE
                movable_by_zone[zone] += count
            else:
                self._staying[:, node] += count * self._requests[w]

        for zone, count in movable_by_zone.items():
            mask = usable if zone == _ANY_ZONE else usable & (cluster.zones == zone)
            is_tied = zone != _ANY_ZONE or workload.name in self._demand.rules.tied_nodes
            if template.exclusions and not added_replicas:  # anti-affinity may keep surplus replicas Pending
                count = min(count, max(self._demand.placement.running(workload.name), 1))
            destination = self._destinations.setdefault(
                (mask.tobytes(), is_tied), _Destination(mask, is_tied)
            )
            destination.pods[w] += count

        # A loss can leave some pods Pending without counting as a shortfall. The scheduler finds out how many.
        uses_most_nodes = 2 * len(nodes) > np.count_nonzero(usable & columns.exists)
        has_tight_anti_affinity = any(
            not domains.per_node or uses_most_nodes for domains in self._rules[w].exclusions.values()
        )
        has_unbound_volume = template.mobility != "any" and _ANY_ZONE in movable_by_zone
        if template.spread or has_tight_anti_affinity or not workload.evictable or has_unbound_volume:
            self._surviving_shares[w] = _SURVIVING_SHARE_IF_BLOCKED

    def _list_pod_nodes(self, template: PodTemplate) -> list[int]:
        """Return the column of each pod of a workload, or `_NO_NODE`."""
        if template.mobility == "any":
            names = self._demand.placement.nodes[template.workload.name]
        else:  # a volume exists only where the spec puts the pod, not where the scheduler model would
            names = template.workload.bound
        return [self._cluster.node_index.get(name, _NO_NODE) for name in names]

    def iter_bounds(self) -> Iterator[Bound]:
        """Yield the conditions that a plan has to meet before it is worth scheduling."""
        columns = self._columns
        # No node may be too small for the pods that cannot leave it, or lose a label that its pods select.
        # The solver divides by `needed`, so this is written as: 1 - (the number of such nodes) >= 1.
        invalid = columns.sum(-1.0 * (self._overflows | self._is_deselected))
        yield Bound(invalid.gains, current=invalid.current + 1, needed=1.0)
        for destination in self._destinations.values():
            # The same nodes also have to hold the pods that may use only some of them.
            subsets = [
                other for other in self._destinations.values() if not (other.mask & ~destination.mask).any()
            ]
            yield from self._iter_destination_bounds(destination.mask, subsets)

    def _count_pods(self, destinations: Sequence[_Destination]) -> Array:
        counts = np.zeros(len(self._requests))
        for destination in destinations:
            counts[list(destination.pods)] += list(destination.pods.values())
        return counts

    def _count_pods_after_loss(
        self, destinations: Sequence[_Destination], mask: Array, min_nodes: int
    ) -> Array:
        """Count the pods to place after a loss. Tied pods count only with `min_nodes` of theirs in `mask`."""
        counted = []
        for destination in destinations:
            node_count = (destination.mask & mask & self._columns.exists).sum()
            if not destination.is_tied or node_count >= min_nodes:
                counted.append(destination)
        return np.asarray(np.floor(self._count_pods(counted) * self._surviving_shares))

    def _iter_destination_bounds(self, mask: Array, destinations: Sequence[_Destination]) -> Iterator[Bound]:
        """Yield the bounds that the columns in `mask` hold the pods of `destinations`, before and after each loss."""
        columns = self._columns
        all_pods = self._count_pods(destinations)
        cases = [(mask, all_pods)]
        uncovered = mask.copy()  # the nodes whose loss is not part of a larger one
        for survivors in columns.survivors.values():
            if not (mask & ~survivors).any():
                continue
            pods = self._count_pods_after_loss(destinations, survivors, min_nodes=1)
            if pods.any():
                cases.append((mask & survivors, pods))
                uncovered &= survivors
        node_loss_pods = self._count_pods_after_loss(destinations, mask, min_nodes=2)
        for pod_amounts, capacities in self._iter_measures(all_pods > 0):
            values = np.minimum(capacities, pod_amounts @ all_pods) * mask
            for survivors, pods in cases:
                yield columns.sum(values * survivors)._replace(needed=float(pod_amounts @ pods))
            for bound in columns.iter_sums_without_a_node(values, uncovered):
                yield bound._replace(needed=float(pod_amounts @ node_loss_pods))

    def _iter_measures(self, has_pods: Array) -> Iterator[tuple[Array, Array]]:
        """Yield ways to count capacity, as the amount that a pod of each workload takes and that each column has.

        Every resource is counted in its own unit. CPU and memory are also counted in slots of the largest requests.
        """
        for r, spare in enumerate(self._spare):
            requests = self._requests[:, r]
            sizes = np.unique(requests[has_pods & (requests > 0)])
            if len(sizes):
                usable_spare = np.where(spare >= sizes.min(), spare, 0)
                yield requests, usable_spare
            if r in (_CPU, _MEMORY):
                for size in sizes[-_COUNTED_POD_SIZES:]:
                    yield requests // size, spare // size

    def tighten(self, shortfall: Shortfall, plan: Array, factor: float) -> list[Bound]:
        """Return bounds that ask for more than a plan gave: `factor` times what its shortfall lacks."""
        columns = self._columns
        gap = self._measure_pending(shortfall) if shortfall.pods else self._measure_use(shortfall)
        values = gap.capacities * gap.mask
        lost = (shortfall.domain, shortfall.name)
        if lost in columns.survivors:
            # The loss of any other domain of this kind has to leave the same amount.
            failed = [columns.sum(values * columns.survivors[lost])]
            bounds = list(failed)
            for (domain, name), survivors in columns.survivors.items():
                if domain == shortfall.domain and name != shortfall.name and (gap.mask & survivors).any():
                    bounds.append(columns.sum(values * survivors))
        else:  # one node is lost, or none
            failed = list(columns.iter_sums_without_a_node(values, gap.mask)) if shortfall.domain else []
            bounds = failed = failed or [columns.sum(values)]
        achieved = min(bound.evaluate(plan) for bound in failed)
        min_step = math.floor(_MIN_STEP * achieved) if shortfall.pods else _SOLVER_RESOLUTION * achieved
        needed = achieved + factor * max(gap.missing, min_step)
        return [bound._replace(needed=needed) for bound in bounds]

    def _measure_use(self, shortfall: Shortfall) -> _Gap:
        """Measure a shortfall without Pending pods, in which the measured use of one resource exceeds the nodes."""
        columns = self._columns
        [(resource, amount)] = shortfall.missing.items()
        r = RESOURCES.index(resource)
        if shortfall.exhausted_machine:
            mask = columns.origins == self._cluster.node_index[shortfall.exhausted_machine]
        else:
            is_changed_node = ~columns.exists & (columns.origins != _ADDED)
            mask = np.isin(columns.sources, shortfall.usable_machines) | (self._in_pools & is_changed_node)
        return _Gap(mask, self._spare[r], missing=amount * self._cluster.units[r])

    def _measure_pending(self, shortfall: Shortfall) -> _Gap:
        """Measure a shortfall in slots for its largest Pending pod."""
        cluster = self._cluster
        lacking = [cluster.resources.index(resource) for resource in shortfall.resources]
        pods = {cluster.workload_index[name]: count for name, count in shortfall.pods.items()}
        # A pod's size is the largest share that it takes of an average column's lacking resources.
        mean_spare = self._spare[lacking].mean(axis=1).clip(min=1)
        sizes = (self._requests[:, lacking] / mean_spare).max(axis=1, initial=1e-9)
        largest = max(pods, key=sizes.__getitem__)
        template, request = cluster.templates[largest], self._requests[largest]

        mask = find_usable_nodes(cluster, template) & self._columns.is_ready
        home = cluster.node_index.get(shortfall.homes.get(template.workload.name, ""))
        is_zone_intact = shortfall.domain in ("", "node")
        stays_in_zone = template.mobility == "zone" or (
            is_zone_intact and _has_zone_rule(self._rules[largest])
        )
        if home is not None and stays_in_zone:
            mask &= cluster.zones == cluster.zones[home]

        slots_by_resource = [self._spare[r] // request[r] for r in lacking if request[r]]
        slots = np.min(slots_by_resource or [np.ones(len(mask))], axis=0)
        free_pods = self._spare[cluster.resources.index("pods")]
        fits = (self._spare >= request[:, None]).all(axis=0)
        missing_slots = float(sum(count * sizes[w] for w, count in pods.items()) // sizes[largest])
        return _Gap(mask, np.minimum(slots, free_pods) * fits, missing=missing_slots or 1.0)

    def find_needed_size(self) -> tuple[str, Mapping[str, float]] | None:
        """Return a node or a workload for which no column is large enough, with the amounts that it needs."""
        columns = self._columns
        for node in np.flatnonzero(self._overflows & columns.exists):
            if self._overflows[columns.origins == node].all():
                return self._cluster.names[node], self._to_amounts(self._fixed[:, node])
        for destination in self._destinations.values():
            spare = self._spare[: len(RESOURCES), destination.mask]
            for w, count in destination.pods.items():
                fits = (spare >= self._requests[w, : len(RESOURCES), None]).all(axis=0)
                if count > 0 and spare.size and not fits.any():
                    needed = self._requests[w] + self._fixed[:, destination.mask].min(axis=1)
                    return self._cluster.workloads[w].name, self._to_amounts(needed)
        return None

    def _to_amounts(self, values: Array) -> dict[str, float]:
        return dict(zip(self._cluster.resources, (values / self._cluster.units).tolist(), strict=True))

    def iter_redundancy_bounds(self) -> Iterator[Bound]:
        """Yield the bounds that keep a removal from emptying a zone, or from leaving a pod without a second node."""
        columns = self._columns
        minimums = []  # pairs of a mask and the number of nodes that it has to keep
        for (domain, _), survivors in columns.survivors.items():
            if domain != "host":
                minimums.append((self._in_pools & ~survivors, 1))
        minimums.append((self._in_pools, 2))
        for destination in self._destinations.values():
            counts = (count for w, count in destination.pods.items() if self._rules[w].is_one_per_node)
            minimums.append((destination.mask, max(counts, default=1) + 1))
        for mask, count in minimums:
            bound = columns.sum(1.0 * mask)
            yield bound._replace(needed=min(count, bound.current))
