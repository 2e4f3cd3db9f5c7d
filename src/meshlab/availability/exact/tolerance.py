"""Failure tolerance: how many more machines each service can lose in the worst case."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterable, Mapping
from itertools import accumulate

from meshlab.availability.exact.structure import structure
from meshlab.availability.trees.formula import (
    AllOf,
    AnyOf,
    Formula,
    Works,
    at_least,
    get_threshold,
    list_events,
)
from meshlab.model import Topology
from meshlab.model.serving import list_dependency_edges

_ALWAYS = AllOf(())
_NEVER = AnyOf(())


def tolerance(topology: Topology, down: Iterable[str] = ()) -> dict[str, int | None]:
    """Return how many further machine failures each service survives, whichever machines fail.

    Parameters
    ----------
    down
        Names of components that have already failed, as for `meshlab.simulate.compute_steady_state`.

    Returns
    -------
    dict
        A count per service, or None if the service is already down. A service that depends on no machine, such as
        hosted Omni, tolerates the loss of all running machines. Further link, zone and site failures are not
        counted; see the minimal cut sets of `availability` for those. For an ordinary workload, the count is of
        failures that cause no interruption, so it does not rely on further rescheduling.

    Raises
    ------
    UnknownComponent
        A name is not in the topology.

    Examples
    --------
    >>> from meshlab.model.spec import reference
    >>> [tolerance(reference(), down)["etcd"] for down in ([], ["us-east-1a"], ["us-east-1"])]
    [1, 0, None]
    """
    from meshlab.simulate.run.steady_state import compute_workload_states

    failed = {topology[name].name for name in ([down] if isinstance(down, str) else down)}
    stopped = {machine.name for name in failed for machine in topology.machines_in(name)}
    running = {machine.name for machine in topology.machines} - stopped
    fixed = {c.name: c.name not in failed for c in topology if c.name not in running}
    pods = {
        status.name: status
        for status in compute_workload_states(topology, failed)
        if not topology.workload(status.name).is_managed
    }
    formulas = structure(topology, complete=True, only=(s for s in topology.service_names if s not in pods))
    fixed |= {
        name: True for formula in formulas.values() for name in list_events(formula) if name not in topology
    }
    cache: dict[Formula, float] = {_ALWAYS: math.inf, _NEVER: 0}
    direct_cuts = {
        name: _find_min_cut_size(_restrict(formula, fixed), cache) for name, formula in formulas.items()
    }
    for name, status in pods.items():
        spare = len(status.nodes) - topology.workload(name).min_ready
        lost = accumulate(sorted(Counter(status.nodes).values(), reverse=True))
        direct_cuts[name] = 1 + sum(count <= spare for count in lost) if status.state.serving else 0
    cuts = {name: direct_cuts[name] for name in topology.service_names}
    for name in pods:
        needs = (
            direct_cuts.get(need, 0) for _, need in list_dependency_edges(topology, topology.workload(name))
        )
        cuts[name] = min([direct_cuts[name], *needs])
    return {name: int(min(cut - 1, len(running))) if cut else None for name, cut in cuts.items()}


def _restrict(formula: Formula, works: Mapping[str, bool]) -> Formula:
    """Substitute known component states and simplify."""
    if isinstance(formula, Works):
        if formula.name not in works:
            return formula
        return _ALWAYS if works[formula.name] else _NEVER
    parts = [_restrict(part, works) for part in formula.parts]
    undecided = [part for part in parts if part not in (_ALWAYS, _NEVER)]
    return at_least(get_threshold(formula) - parts.count(_ALWAYS), undecided)


def _find_min_cut_size(formula: Formula, cache: dict[Formula, float]) -> float:
    """Return the fewest failures that make a formula false, by Shannon expansion.

    Interchangeable machines leave equal subformulas, so the cache keeps a large quorum polynomial.
    """
    if isinstance(formula, Works):
        return 1
    if formula not in cache:
        names = list_events(formula)
        if formula.parts == tuple(map(Works, names)):
            cache[formula] = len(names) - get_threshold(formula) + 1
        else:
            if_failed, if_working = (_restrict(formula, {min(names): works}) for works in (False, True))
            cache[formula] = min(
                1 + _find_min_cut_size(if_failed, cache), _find_min_cut_size(if_working, cache)
            )
    return cache[formula]
