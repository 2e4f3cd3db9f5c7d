"""Find the chains whose client lacks a past fork. Their replicas cannot follow the network, so they are down.

This is the only rule of availability that depends on the date, which is today unless the topology has another.
Whatever asks for the effect of a step or of a design, and not for the cluster's state, must use `assume_upgraded`.
Otherwise a chain that is down anyway hides every difference.

A `ForkReadiness` assesses one client's image. Its `missed` rows are the forks that the image lacks, earliest first.
"""

import math
from dataclasses import replace
from datetime import UTC, date, datetime

from meshlab.base.environment.clock import today
from meshlab.base.errors import InputError
from meshlab.model.tables.fork_readiness import ForkReadiness, assess_workloads
from meshlab.model.tables.forks import Fork
from meshlab.model.timeline import Timeline
from meshlab.model.topology import Topology
from meshlab.model.topology_cache import cache_per_topology

_DAY_S = 86_400


def _get_first_missed_fork(readiness: ForkReadiness) -> Fork:
    return readiness.missed[0].fork


@cache_per_topology
def _list_outdated_clients(topology: Topology) -> list[tuple[str, ForkReadiness]]:
    try:
        return [(workload.name, item) for workload, item in assess_workloads(topology) if item.missed]
    except InputError:  # A stored design may have lost its tables. Each headline reports the error.
        return []


def _is_missed(readiness: ForkReadiness, day: date) -> bool:
    return readiness.get_severity(day) == "error"


def find_missed_forks(topology: Topology) -> dict[str, ForkReadiness]:
    """Return the assessment of a client that lacks a past fork, for each workload that has one."""
    return {
        name: readiness
        for name, readiness in _list_outdated_clients(topology)
        if _is_missed(readiness, topology.inputs.day or today())
    }


def find_coming_forks(topology: Topology, day: date, period_s: float) -> dict[str, ForkReadiness]:
    """Return the assessment of the client that a fork stops first, for each workload that it stops within a period."""
    coming: dict[str, ForkReadiness] = {}
    seen = set()
    clients = sorted(_list_outdated_clients(topology), key=lambda pair: _get_first_missed_fork(pair[1]))
    for name, readiness in clients:
        days_left = _get_first_missed_fork(readiness).count_days_left(day)
        if name not in seen and 0 < days_left <= math.ceil(period_s / _DAY_S):
            coming[name] = readiness
        seen.add(name)
    return coming


def describe_missed_fork(readiness: ForkReadiness) -> str:
    """Return the client's release and the first fork that it lacks."""
    return f"{readiness.client} {readiness.release} lacks the fork {_get_first_missed_fork(readiness).describe()}"


def apply_forks_on(topology: Topology, day: date) -> Topology:
    """Return the topology as it is on `day`, unless it already has a date."""
    clients = [readiness for _, readiness in _list_outdated_clients(topology)]
    if topology.inputs.day or all(_is_missed(item, day) == _is_missed(item, today()) for item in clients):
        return topology  # A copy would lose the cached results.
    return replace(topology, inputs=replace(topology.inputs, day=day))


def assume_upgraded(topology: Topology) -> Topology:
    """Return the topology as if its clients had every fork."""
    if not find_missed_forks(topology):
        return topology
    return replace(topology, inputs=replace(topology.inputs, day=date.min))


def apply_observed_forks(topology: Topology, observed: Timeline) -> Topology:
    """Return the topology as it was at the start of an incident.

    A chain that was seen to serve had its forks, whatever image the spec states. Without a date, that is assumed.
    """
    day = datetime.fromtimestamp(observed.epoch, UTC).date() if observed.epoch else date.min
    intervals = (
        interval
        for name, readiness in _list_outdated_clients(topology)
        if _is_missed(readiness, day)
        for interval in observed.get_intervals(name)
    )
    was_serving = any(interval.state.serving for interval in intervals)
    return apply_forks_on(topology, date.min if was_serving else day)
