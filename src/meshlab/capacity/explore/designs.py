"""Generate the cluster variants (designs) that the explorer compares, and choose what to vary by default.

A dimension is one design choice, such as the number of workers. There is one design for every combination of
the chosen dimension values.
"""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import product
from math import prod

from meshlab.capacity.explore.dimensions import (
    DIMENSIONS,
    list_default_values,
    select_dimensions,
    supports_values,
)
from meshlab.capacity.explore.limits import Limits, suggest_dimension
from meshlab.capacity.explore.measures import TimeLeft
from meshlab.capacity.explore.worker_change import WorkerChange
from meshlab.capacity.explore.workers import add_workers, rebalance, with_worker_count, with_worker_size
from meshlab.model import InputError, Topology

CURRENT_DESIGN_NAME = "today"
MAX_DESIGNS = 1_000
"""The limit for one exploration; a larger result would be unreadable."""
FIX_DIMENSION = "fix"
FIX_VALUES = ("none", "n+1")
"""The default search adds this dimension if no values of ``workers`` and ``worker-size`` describe the N+1 fix."""
WORKER_DIMENSIONS = ("worker-size", "workers")
MAX_SEARCHED_PODS = 12_000
"""The limit on pods, summed over the designs of a default search. The time to measure a design grows with its pods."""

Choices = dict[str, tuple[str, ...]]


@dataclass(frozen=True)
class Design:
    """One variant of the cluster: the chosen values and the resulting topology.

    ``refinement`` is set only on the refined baseline, which is the current design modelled in more detail than
    its spec. It describes that detail.
    """

    name: str
    choices: dict[str, str]
    topology: Topology
    refinement: str = ""


def generate_designs(
    topology: Topology,
    values_by_dimension: Mapping[str, tuple[str, ...]],
    *,
    explicit: bool = True,
    fixes: Sequence[WorkerChange] = (),
) -> tuple[Design, ...]:
    """Return the current design and every distinct combination of the values, in a fixed order.

    The current design is the unchanged spec, so its results match those of other commands. If a varied
    dimension adds detail that the spec lacks (``tor`` turns a link into a failure domain), a refined baseline
    such as ``tor=shared`` comes second, and the other designs are compared with it.

    An infeasible combination, such as regions without known latencies, is an error if the values are `explicit`
    and is skipped otherwise. `fixes` are the changes that keep N+1 capacity, best first; they place new workers.

    Only the choices in a design's name are applied, so a name means the same design in every search.
    """
    combination_count = prod(map(len, values_by_dimension.values()))
    if combination_count > MAX_DESIGNS:
        raise InputError.single(
            "--vary",
            f"{combination_count:,} combinations exceed the limit of {MAX_DESIGNS:,} designs per search",
            "pass fewer dimensions or values to --vary",
        )
    current_choices = {name: _get_current_value(name, topology) for name in values_by_dimension}
    refinements = {
        name: value for name, value in current_choices.items() if _refines_spec(name, value, topology)
    }
    designs_by_name = {CURRENT_DESIGN_NAME: Design(CURRENT_DESIGN_NAME, current_choices, topology)}
    if refinements:
        name = _format_name(refinements)
        note = "; ".join(DIMENSIONS[key].note for key in refinements)
        designs_by_name[name] = Design(name, current_choices, _apply_choices(topology, refinements), note)
    for combination in product(*values_by_dimension.values()):
        choices = dict(zip(values_by_dimension, combination, strict=True))
        changed_keys = {key for key, value in choices.items() if value != current_choices[key]}
        if _loses_zone_spread(topology, choices, changed_keys):
            changed_keys.add("zones")
        changes = {key: value for key, value in choices.items() if key in changed_keys or key in refinements}
        name = _format_name(changes)
        if choices == current_choices or name in designs_by_name:
            continue
        try:
            designs_by_name[name] = Design(name, choices, _apply_choices(topology, changes, fixes))
        except InputError:
            if explicit:
                raise
    return tuple(designs_by_name.values())


def _loses_zone_spread(topology: Topology, choices: Mapping[str, str], changed_keys: set[str]) -> bool:
    """Return whether a new control-plane count alone would undo the chosen spread, which today's design has."""
    if "masters" not in changed_keys or "zones" not in choices or "zones" in changed_keys:
        return False
    try:
        resized = DIMENSIONS["masters"].change(topology, choices["masters"])
    except InputError:
        return False  # Building the design reports it.
    return _get_current_value("zones", resized) != choices["zones"]


def _get_current_value(name: str, topology: Topology) -> str:
    if name == FIX_DIMENSION:
        return FIX_VALUES[0]
    return DIMENSIONS[name].today(topology) or DIMENSIONS[name].values[0]


def _format_name(choices: Mapping[str, str]) -> str:
    return ", ".join(f"{name}={value}" for name, value in choices.items())


def _refines_spec(name: str, value: str, topology: Topology) -> bool:
    dimension = DIMENSIONS.get(name)
    return dimension is not None and bool(dimension.note) and dimension.change(topology, value) != topology


def _apply_choices(
    topology: Topology, choices: Mapping[str, str], fixes: Sequence[WorkerChange] = ()
) -> Topology:
    """Return the topology with these values."""
    if FIX_DIMENSION in choices:
        topology = fixes[0].apply(topology)
    topology = apply_worker_choices(topology, choices, fixes)
    for name, dimension in DIMENSIONS.items():
        if name in choices and name not in WORKER_DIMENSIONS:
            topology = dimension.change(topology, choices[name])
    return rebalance(topology) if choices.keys() & WORKER_DIMENSIONS else topology


def apply_worker_choices(
    topology: Topology, choices: Mapping[str, str], fixes: Sequence[WorkerChange]
) -> Topology:
    """Resize, add or remove workers, without moving pods. New ones are placed as in the first fix of their size."""
    size = choices.get("worker-size", "1x")
    topology = with_worker_size(topology, size)
    if "workers" not in choices:
        return topology
    templates = next((fix.added for fix in fixes if fix.size == size), ())
    return with_worker_count(topology, choices["workers"], templates)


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
