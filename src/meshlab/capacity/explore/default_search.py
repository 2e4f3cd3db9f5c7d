"""Choose what to vary when the user names no dimension.

A dimension is one design choice, such as the number of workers. `fixes` are the changes that give N+1 capacity, best
first.
"""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from math import prod

from meshlab.capacity.explore.designs import (
    FIX_DIMENSION,
    FIX_VALUES,
    WORKER_DIMENSIONS,
    apply_worker_choices,
)
from meshlab.capacity.explore.dimensions import (
    DIMENSIONS,
    list_default_values,
    select_dimensions,
    supports_values,
)
from meshlab.capacity.explore.limits import Limits, suggest_dimension
from meshlab.capacity.explore.measures import TimeLeft
from meshlab.capacity.explore.worker_change import WorkerChange
from meshlab.capacity.explore.workers import add_workers
from meshlab.model import InputError, Topology

MAX_SEARCHED_PODS = 12_000
"""The limit on pods, summed over the designs of a default search. The time to measure a design grows with its pods."""

Choices = dict[str, tuple[str, ...]]


@dataclass(frozen=True)
class DefaultSearch:
    """The values to try by dimension, and the dimensions that are `omitted` because the cluster is large."""

    choices: Choices
    omitted: tuple[str, ...]


def plan_default_search(
    topology: Topology,
    time_left: TimeLeft,
    constraints: Limits,
    fixes: Sequence[WorkerChange],
) -> DefaultSearch:
    """Return the N+1 fix, a dimension for a resource that runs out, and as many default dimensions as time allows."""
    choices = _describe_fix(topology, fixes)
    candidates = list_default_values(topology)
    if suggestion := suggest_dimension(topology, time_left, constraints):
        suggested = select_dimensions(topology, [suggestion])
        candidates = suggested | candidates | suggested  # it comes first, and its values win
    if list(choices) == [FIX_DIMENSION]:
        candidates = {name: values for name, values in candidates.items() if name not in WORKER_DIMENSIONS}
    max_designs = MAX_SEARCHED_PODS // max(1, count_pods(topology))
    omitted = []
    for name, values in candidates.items():
        if name in choices:
            continue
        if len(values) * prod(map(len, choices.values())) > max_designs:
            omitted.append(name)
        elif supports_values(DIMENSIONS[name], values, topology):
            choices[name] = values
    ordered_choices = {name: choices[name] for name in (FIX_DIMENSION, *DIMENSIONS) if name in choices}
    return DefaultSearch(ordered_choices, tuple(omitted))


def count_pods(topology: Topology) -> int:
    """Return the number of pods that the workloads ask for."""
    return sum(
        len(topology.machines) if workload.controller == "daemonset" else workload.replicas
        for workload in topology.all_workloads
    )


def _describe_fix(topology: Topology, fixes: Sequence[WorkerChange]) -> Choices:
    """Return dimensions of which one combination is the best fix.

    If the fix orders an offer, another combination adds as many copies of today's workers instead.
    """
    if not fixes:
        return {}
    best = fixes[0]
    only_resizes = not (best.added or best.replicas or best.has_larger_parts)
    if only_resizes and not topology.applications:
        return {}  # the `worker-memory` dimension resizes the workers of such a cluster
    fixed_topology = best.apply_to_machines(topology)
    current = {"worker-size": "1x", "workers": str(len(topology.workers))}
    fixed = {"worker-size": best.size, "workers": str(len(fixed_topology.workers))}
    changes = {name: value for name, value in fixed.items() if value != current[name]}
    with_copies, _ = add_workers(replace(best, added=()).apply_to_machines(topology), best.added)
    with suppress(InputError):  # the size may not exist for the workers of other pools
        if changes and apply_worker_choices(topology, changes, fixes) == with_copies:
            choices: Choices = {name: (current[name], value) for name, value in changes.items()}
            return choices if with_copies == fixed_topology else choices | {FIX_DIMENSION: FIX_VALUES}
    return {FIX_DIMENSION: FIX_VALUES}
