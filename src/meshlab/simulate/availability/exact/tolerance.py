"""Failure tolerance: how many more machines each service can lose in the worst case."""

import math
from collections import Counter
from collections.abc import Iterable, Mapping
from itertools import accumulate

from meshlab.model import Topology
from meshlab.model.dependencies.edges import list_required_services
from meshlab.model.failover import list_unready_members
from meshlab.model.health.serving import BooleanConditions, list_dependency_edges
from meshlab.model.platform.platform import ServingGroup
from meshlab.simulate.availability.exact.structure import structure
from meshlab.simulate.availability.trees.formula import (
    AllOf,
    AnyOf,
    Formula,
    Works,
    at_least,
    get_threshold,
    list_events,
)
from meshlab.simulate.run.steady_state import PermanentFailures, compute_workload_states

_ALWAYS = AllOf(())
_NEVER = AnyOf(())


def tolerance(topology: Topology, down: Iterable[str] = ()) -> dict[str, int | None]:
    """Return how many further machine failures each service survives, whichever machines fail.

    Parameters
    ----------
    down
        Names of components that have already failed, as for `compute_steady_state`.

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
    failed_components = {topology[name].name for name in ([down] if isinstance(down, str) else down)}
    stopped_machines = {machine.name for name in failed_components for machine in topology.machines_in(name)}
    running_machines = {machine.name for machine in topology.machines} - stopped_machines
    known_states = {
        c.name: c.name not in failed_components for c in topology if c.name not in running_machines
    }
    application_statuses = {
        status.name: status
        for status in compute_workload_states(topology, failed_components)
        if not topology.workload(status.name).is_managed  # Pinned pods have exact formulas below.
    }
    formulas = structure(
        topology, complete=True, only=(s for s in topology.service_names if s not in application_statuses)
    )
    known_states |= {
        name: True for formula in formulas.values() for name in list_events(formula) if name not in topology
    }
    cache: dict[Formula, float] = {_ALWAYS: math.inf, _NEVER: 0}
    direct_cut_sizes = {}
    for name, formula in formulas.items():
        members = topology.platform.list_service_members(name)
        unready = {
            machine: False for service, machine in list_unready_members(topology) if service in members
        }
        direct_cut_sizes[name] = _find_min_cut_size(_restrict(formula, known_states | unready), cache)
    failures = PermanentFailures(topology, failed_components, [])
    group_cut_sizes: dict[str, int] = {}
    for name, status in application_statuses.items():
        group = topology.platform.get_group(name)
        if group.name not in group_cut_sizes:
            nodes = [
                node
                for member in group.members
                if member.name in application_statuses
                for node in application_statuses[member.name].nodes
            ]
            group_cut_sizes[group.name] = _find_group_cut_size(topology, group, nodes, stopped_machines)
        direct_cut_sizes[name] = group_cut_sizes[group.name] if status.state.serving else 0
        if not failures.network_is_intact:
            direct_cut_sizes[name] = min(direct_cut_sizes[name], _find_path_cut_size(failures, name))
    cut_sizes = {name: direct_cut_sizes[name] for name in topology.service_names}
    for name in application_statuses:
        dependency_cut_sizes = (
            direct_cut_sizes.get(dependency, 0)
            for _, dependency in list_dependency_edges(topology, topology.workload(name))
        )
        cut_sizes[name] = min([direct_cut_sizes[name], *dependency_cut_sizes])
    return {
        name: int(min(cut_size - 1, len(running_machines))) if cut_size else None
        for name, cut_size in cut_sizes.items()
    }


def _find_path_cut_size(conditions: BooleanConditions, name: str) -> int:
    """Return a lower bound on the further machine failures that leave a workload too few pods with working paths."""
    topology, paths = conditions.topology, conditions.pod_paths
    nodes = [pod.node for pod in paths.get_instances(name) if pod.ready and paths.needs_met(name, pod.node)]
    cut_sizes = [_find_group_cut_size(topology, topology.platform.get_group(name), nodes, set())]
    for service in list_required_services(topology, topology.workload(name)):
        if paths.get_instances(service):
            cut_sizes += [len(set(paths.list_usable_nodes(node, service))) for node in set(nodes)]
    return min(cut_sizes)


def _find_group_cut_size(topology: Topology, group: ServingGroup, nodes: list[str], stopped: set[str]) -> int:
    """Return the fewest further machine failures that interrupt a group whose ready pods are on `nodes`."""
    if group.needs_promotion:
        return 1  # The primary's machine.
    spare_pods = len(nodes) - group.min_ready
    cumulative_lost_pods = accumulate(sorted(Counter(nodes).values(), reverse=True))
    cut_sizes = [1 + sum(count <= spare_pods for count in cumulative_lost_pods)]
    for member in group.members:
        for storage in topology.platform.list_storage(member):
            lost_count = sum(node.name in stopped for node in storage.nodes)
            cut_sizes.append(max(1, storage.tolerated_nodes + 1 - lost_count))
    return min(cut_sizes)


def _restrict(formula: Formula, known_states: Mapping[str, bool]) -> Formula:
    """Substitute known component states and simplify."""
    if isinstance(formula, Works):
        if formula.name not in known_states:
            return formula
        return _ALWAYS if known_states[formula.name] else _NEVER
    operands = [_restrict(operand, known_states) for operand in formula.parts]
    undecided = [operand for operand in operands if operand not in (_ALWAYS, _NEVER)]
    return at_least(get_threshold(formula) - operands.count(_ALWAYS), undecided)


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
