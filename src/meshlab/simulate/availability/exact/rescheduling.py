"""Build the Boolean formula for "an application has enough ready pods", counting pods that Kubernetes reschedules.

Bin packing has no compact formula. Instead, the scheduler is run for the failures that dominate downtime: each
single failure domain (machine, host, zone, site or group), and selected pairs of domains. Any other combination
requires only that spare nodes, which had capacity before the failure, are running.
"""

from collections import Counter
from collections.abc import Iterable, Sequence
from functools import cached_property
from itertools import combinations
from typing import NamedTuple

import numpy as np

from meshlab.model import Workload
from meshlab.model.failover import Failover
from meshlab.model.health.serving import Conditions, control_plane_available, node_ready
from meshlab.model.platform.pod_replacement import find_failover_blocker
from meshlab.simulate.availability.trees.delays import delay_event, replacement_seconds
from meshlab.simulate.availability.trees.formula import (
    Formula,
    Works,
    all_of,
    any_of,
    at_least,
    holds,
    list_events,
)

_SPARE_NODES = 3
_MAX_PAIRED_DOMAINS = 10

Failure = tuple[str, ...]
"""Failure domains that are down together."""


class _FailoverOutcome(NamedTuple):
    running_counts: dict[str, int]
    """How many pods each affected workload has in the end."""
    targets: dict[str, list[str]]
    """The nodes that receive replacement pods, by workload."""


class Rescheduling:
    """Builds the readiness conditions of one topology. `domains` lists each machine's failure domains, itself first."""

    def __init__(self, conditions: Conditions[Formula], domains: dict[str, tuple[str, ...]]) -> None:
        self._conditions = conditions
        self._topology = conditions.topology
        self._domains = domains
        self._failover = Failover(conditions.topology)
        self._scheduler_state = self._failover.initial.scheduler()
        self._control_plane = control_plane_available(conditions)
        self._control_plane_events = set(list_events(self._control_plane))
        self._contended_node_counts: dict[Failure, float | None] = {}
        self._machines_by_failure: dict[Failure, frozenset[str]] = {}
        self._outcomes: dict[frozenset[str], _FailoverOutcome] = {}
        self._node_ready_conditions: dict[str, Formula] = {}
        self._delay_conditions: dict[tuple[str, int], Formula] = {}
        self._webhook_conditions: dict[tuple[str, frozenset[str]], Formula] = {}
        self.nodes = self._failover.initial.nodes
        """The node of each replica before any failure, by workload. Empty for a Pending pod."""

    def pods_ready(
        self, workload: Workload, required_count: int, waiting: frozenset[str] = frozenset()
    ) -> Formula:
        """Return the condition that `required_count` pods of a workload are ready.

        The workloads in `waiting` need this one's webhook to admit their new pods, so they cannot help to replace it.
        """
        pod_nodes = self._sort_by_domain(filter(None, self.nodes[workload.name]))
        ready = at_least(required_count, map(self._conditions.running, pod_nodes))
        can_move = not find_failover_blocker(workload) and workload.name not in waiting
        if can_move and 0 < required_count <= len(pod_nodes):
            seconds = replacement_seconds(workload)
            delay_elapsed = at_least(
                required_count, (self._build_delay_condition(pod_node, seconds) for pod_node in pod_nodes)
            )
            webhooks = (
                self._build_webhook_condition(server, waiting | {workload.name})
                for server in self._topology.admission_webhooks_of(workload)
            )
            replaced = all_of(
                [
                    self._control_plane,
                    delay_elapsed,
                    *webhooks,
                    *self._build_capacity_conditions(workload, pod_nodes, required_count),
                ]
            )
            ready = any_of([ready, replaced])
        preempting_failures = (
            failure
            for failure, surviving_count, running_count in self._preemptions.get(workload.name, ())
            if running_count < required_count <= surviving_count
        )
        return all_of([ready, *map(self._build_no_failure_condition, preempting_failures)])

    def pod_present(self, workload: Workload, node: str) -> Formula:
        """Return the condition that a pod runs on its node, or that there was time to replace it."""
        running = self._conditions.running(node)
        if find_failover_blocker(workload):
            return running
        delay_elapsed = self._build_delay_condition(node, replacement_seconds(workload))
        return any_of([running, all_of([self._control_plane, delay_elapsed])])

    def _build_webhook_condition(self, server: str, waiting: frozenset[str]) -> Formula:
        """Return the condition that a pod of a webhook's server is ready."""
        # Only the webhook servers among the waiting workloads can change the result.
        key = server, waiting & {workload.name for workload in self._topology.platform.webhook_servers}
        if key not in self._webhook_conditions:
            self._webhook_conditions[key] = any_of(
                all_of([self._conditions.works(member), self.pods_ready(member, 1, key[1])])
                for member in self._topology.platform.get_group(server).members
            )
        return self._webhook_conditions[key]

    def _sort_by_domain(self, machines: Iterable[str]) -> list[str]:
        return sorted(machines, key=lambda name: self._domains[name][::-1])

    def _build_delay_condition(self, machine: str, seconds: int) -> Formula:
        """Return the condition that each failure domain of a machine works, or failed over `seconds` ago."""
        if (machine, seconds) not in self._delay_conditions:
            fallible_domains = (name for name in self._domains[machine] if self._topology[name].reliability)
            self._delay_conditions[machine, seconds] = all_of(
                any_of([Works(name), Works(delay_event(name, seconds))]) for name in fallible_domains
            )
        return self._delay_conditions[machine, seconds]

    def _build_capacity_conditions(
        self, workload: Workload, pod_nodes: Sequence[str], required_count: int
    ) -> list[Formula]:
        """Return the conditions under which the replacement pods fit on the surviving nodes."""
        slots, feasible_count = self._count_slots(workload, pod_nodes, required_count)
        single_failures = dict.fromkeys((name,) for pod_node in pod_nodes for name in self._domains[pod_node])
        current_nodes = tuple(dict.fromkeys(pod_nodes))
        fatal_failures: list[Failure] = []
        for failure in (
            *single_failures,
            *self._domain_pairs,
            *([current_nodes] if len(current_nodes) == 2 else []),
        ):
            lost_machines = self._get_affected_machines(failure)
            survivors = [pod_node for pod_node in pod_nodes if pod_node not in lost_machines]
            if len(survivors) >= required_count or any(
                self._get_affected_machines(fatal_failure) <= lost_machines
                for fatal_failure in fatal_failures
            ):
                continue
            has_enough_slots = (
                sum(count for name, count in slots.items() if name not in lost_machines) >= required_count
            )
            contended_count = self._count_contended_nodes(failure)
            if contended_count is None or (has_enough_slots and feasible_count > contended_count):
                continue
            outcome = self._simulate_failover(lost_machines)
            if outcome.running_counts.get(workload.name, len(survivors)) < required_count:
                fatal_failures.append(failure)
            elif not has_enough_slots:
                slots |= Counter([*survivors, *outcome.targets[workload.name]][:required_count])
        for name in slots.keys() - self._node_ready_conditions.keys():
            self._node_ready_conditions[name] = node_ready(self._conditions, name)
        spare_nodes_ready = at_least(
            required_count,
            (self._node_ready_conditions[name] for name in self._sort_by_domain(slots.elements())),
        )
        return [spare_nodes_ready, *map(self._build_no_failure_condition, fatal_failures)]

    def _count_contended_nodes(self, failure: Failure) -> float | None:
        """Return an upper bound on the nodes that a failure removes or fills, or None if it stops the control plane."""
        if failure not in self._contended_node_counts:
            lost_machines = self._get_affected_machines(failure)
            state = self._scheduler_state
            nodes = sum(1 + len(state.pods[state.cluster.node_index[name]]) for name in lost_machines)
            control_plane_works = self._control_plane_events.isdisjoint(failure) or holds(
                self._control_plane, dict.fromkeys(failure, False)
            )
            if not control_plane_works:
                self._contended_node_counts[failure] = None
            elif self._failover.find_eviction_suspended_nodes(lost_machines):
                self._contended_node_counts[failure] = np.inf
            else:
                self._contended_node_counts[failure] = nodes
        return self._contended_node_counts[failure]

    def _build_no_failure_condition(self, failure: Failure) -> Formula:
        """Return the condition that one of these domains works, along with everything that contains it."""
        options = []
        for name in failure:
            machines = self._get_affected_machines((name,))
            domains = self._domains[self._topology.machines_in(name)[0].name]
            enclosing_domains = (
                d for d in domains if d == name or machines <= self._get_affected_machines((d,))
            )
            options.append(all_of(map(Works, enclosing_domains)))
        return any_of(options)

    def _count_slots(
        self, workload: Workload, pod_nodes: Sequence[str], required_count: int
    ) -> tuple[Counter[str], int]:
        """Return how many of a workload's pods fit on a few spare nodes and, if it needs several, on its
        current nodes.

        The second value counts all nodes with free capacity. It is 0 if a pod on one node can rule out another node.
        """
        state = self._scheduler_state
        cluster = self._scheduler_state.cluster
        workload_index = cluster.workload_index[workload.name]
        node_by_pod = {
            (workload_index, replica): node
            for replica, node in enumerate(state.where[workload_index])
            if node >= 0
        }
        pods = list(node_by_pod)
        current_nodes = sorted(set(node_by_pod.values()))
        for pod in pods:
            state.remove(pod)
        feasible = state.feasible(pods[0])
        feasible[current_nodes] = False
        spares = self._interleaved_nodes[feasible[self._interleaved_nodes]][
            : _SPARE_NODES + required_count - 1
        ].tolist()
        slots = Counter(cluster.names[node] for node in spares)
        for node in (*current_nodes, *spares) if required_count > 1 else ():
            count = 0
            while count < required_count and state.feasible(pods[count])[node]:
                state.bind(pods[count], node)
                count += 1
            for pod in pods[:count]:
                state.remove(pod)
            slots[cluster.names[node]] = max(count, pod_nodes.count(cluster.names[node]))
        for pod, node in node_by_pod.items():
            state.bind(pod, node)
        template = cluster.templates[workload_index]
        has_cross_node_constraints = (
            template.affinity or template.spread or not all(d.per_node for d in template.exclusions.values())
        )
        return slots, 0 if has_cross_node_constraints else int(np.count_nonzero(feasible))

    @cached_property
    def _interleaved_nodes(self) -> np.typing.NDArray[np.intp]:
        """Node indices in an order that alternates between hosts, zones and sites, workers first."""
        machines = self._topology.machines
        order = list(range(len(machines)))
        for level in ("host", "place", "site"):
            seen: Counter[tuple[str, str]] = Counter()
            sort_key = {}
            for i in order:
                key = machines[i].role, getattr(machines[i], level) or machines[i].name
                seen[key] += 1
                sort_key[i] = machines[i].role != "worker", seen[key]
            order.sort(key=sort_key.__getitem__)
        return np.array(order, np.intp)

    @cached_property
    def _domain_pairs(self) -> list[Failure]:
        """All pairs of failure domains in a small cluster; in a larger one, of hosts or zones if there are few."""
        topology = self._topology
        nodes = topology.machines if topology.settings.allow_scheduling else topology.workers
        for levels in (("name", "host", "place"), ("host", "place"), ("place",)):
            names = dict.fromkeys(filter(None, (getattr(m, level) for level in levels for m in nodes)))
            if len(names) <= _MAX_PAIRED_DOMAINS:
                return list(combinations(names, 2))
        return []

    @cached_property
    def _preemptions(self) -> dict[str, list[tuple[Failure, int, int]]]:
        """The failures after which rescheduled pods preempt a workload's, with its pod counts before and after."""
        preemptions: dict[str, list[tuple[Failure, int, int]]] = {}
        if len(self._scheduler_state.cluster.priorities) > 1:
            single_failures = dict.fromkeys((name,) for names in self._domains.values() for name in names)
            for failure in (*single_failures, *self._domain_pairs):
                if self._count_contended_nodes(failure) is None:
                    continue
                lost_machines = self._get_affected_machines(failure)
                for name, running_count in self._simulate_failover(lost_machines).running_counts.items():
                    surviving_count = self._count_surviving_pods(name, lost_machines)
                    if running_count < surviving_count:
                        preemptions.setdefault(name, []).append((failure, surviving_count, running_count))
        return preemptions

    def _get_affected_machines(self, failure: Failure) -> frozenset[str]:
        if failure not in self._machines_by_failure:
            self._machines_by_failure[failure] = frozenset(
                m.name for d in failure for m in self._topology.machines_in(d)
            )
        return self._machines_by_failure[failure]

    def _count_surviving_pods(self, workload: str, lost_machines: frozenset[str]) -> int:
        return sum(1 for node in self.nodes[workload] if node and node not in lost_machines)

    def _simulate_failover(self, lost_machines: frozenset[str]) -> _FailoverOutcome:
        if lost_machines not in self._outcomes:
            targets: dict[str, list[str]] = {}
            preempted_counts: Counter[str] = Counter()
            for move in self._failover.reschedule(lost_machines).moves:
                targets.setdefault(move.workload, []).extend([move.target] if move.target else [])
                preempted_counts[move.workload] += move.source not in lost_machines
            running_counts = {
                name: self._count_surviving_pods(name, lost_machines)
                - preempted_counts[name]
                + len(target_nodes)
                for name, target_nodes in targets.items()
            }
            self._outcomes[lost_machines] = _FailoverOutcome(running_counts, targets)
        return self._outcomes[lost_machines]
