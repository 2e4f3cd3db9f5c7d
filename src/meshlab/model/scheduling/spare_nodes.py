"""Prove that the pods of some lost nodes all run again, without scheduling them.

Each rescheduled pod changes one node. So a pod that suits more nodes than the loss and the other pods can take away
still finds one as it was, whatever the scheduler chose before. That settles most losses of one node in a large cluster.
"""

from collections.abc import Sequence
from functools import reduce

import numpy as np

from meshlab.model.scheduling.compiled import Array, PodTemplate
from meshlab.model.scheduling.scheduler import Scheduler


class SpareNodes:
    """Counts, for each workload, the nodes that are sure to accept one more of its pods. It only reads `state`."""

    def __init__(self, state: Scheduler) -> None:
        self._state = state
        self._counts: dict[int, int] = {}

    def absorbs(self, lost_nodes: Sequence[int]) -> bool:
        """Return True if the loss is sure to leave no pod unscheduled. After False, only scheduling can tell."""
        templates = self._state.cluster.templates
        displaced = [
            workload_index
            for node in lost_nodes
            for workload_index, _ in self._state.pods[node]
            if templates[workload_index].mobility != "none"
        ]
        needed_nodes = len(lost_nodes) + len(displaced)
        return all(self._count_nodes(workload_index) >= needed_nodes for workload_index in displaced)

    def _count_nodes(self, workload_index: int) -> int:
        if workload_index not in self._counts:
            self._counts[workload_index] = self._count_in_smallest_domain(workload_index)
        return self._counts[workload_index]

    def _count_in_smallest_domain(self, workload_index: int) -> int:
        """Return the fewest suitable nodes in any zone or domain that a pod may be confined to."""
        state = self._state
        template = state.cluster.templates[workload_index]
        if _has_remote_dependencies(template):
            return 0
        new_pod = (workload_index, len(state.where[workload_index]))
        masks = (passed for cause, passed in state.filters(new_pod) if cause != "topology-spread")
        suitable = reduce(np.logical_and, masks)
        if template.spread:
            # The constraint always allows the domain that has the fewest pods.
            [spread] = template.spread
            return _count_in_smallest(suitable, spread.domains.ids, spread.counted_nodes)
        if template.mobility == "zone":
            return _count_in_smallest(suitable, state.cluster.zones, state.where[workload_index])
        return int(np.count_nonzero(suitable))


def _has_remote_dependencies(template: PodTemplate) -> bool:
    """Return whether pods on other nodes can rule out a node, other than by one plain spread constraint."""
    confinements = len(template.spread) + (template.mobility == "zone")
    return (
        confinements > 1
        or bool(template.affinity)
        or template.shared_mobility != "any"
        or any(spread.min_domains > 1 for spread in template.spread)
        or not all(domains.per_node for domains in template.exclusions.values())
    )


def _count_in_smallest(suitable: Array, domain_ids: Array, members: Array | list[int]) -> int:
    """Return the fewest suitable nodes in any domain that has one of the nodes `members`, a mask or indices."""
    counts = np.bincount(domain_ids, suitable)[domain_ids[members]]
    return int(counts.min()) if len(counts) else 0
