"""Changes to the number and size of the worker nodes, for the design explorer. Each returns a new topology."""

from __future__ import annotations

import math
import re
from collections import Counter
from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace
from typing import Any

from meshlab.model import Firewall, InputError, Machine, MachineGroup, Topology
from meshlab.model.components import is_specified
from meshlab.model.constraints import TOPOLOGY_KEYS
from meshlab.model.instances import InstanceType, instance_type, instance_types
from meshlab.model.scheduling import place
from meshlab.model.scheduling.placement import place_on_ready_nodes
from meshlab.planning.explore.control_plane import find_free_address, find_unused_name, insert_machine

MAX_WORKERS = 1_000
_FACTOR_PATTERN = re.compile(r"(?P<factor>\d{1,2}(\.\d{1,3})?)x(-(?P<only>cpu|memory))?")
_SERIES_PATTERN = re.compile(r"[^.]+\.|.+-|[a-z]+")
"""The part of an instance type's name that its sizes share: ``m6i.``, ``n2-standard-``, ``cx``."""


def list_schedulable_machines(topology: Topology) -> tuple[Machine, ...]:
    """Return the machines that accept ordinary pods."""
    return topology.machines if topology.settings.allow_scheduling else topology.workers


def group_into_pools(machines: Iterable[Machine]) -> list[list[Machine]]:
    """Group machines by size and taints, untainted and large pools first."""
    groups: dict[object, list[Machine]] = {}
    for machine in machines:
        groups.setdefault(
            (machine.instance_type, machine.cores, round(machine.memory / 2**30), machine.taints), []
        ).append(machine)
    return sorted(groups.values(), key=lambda pool: (bool(pool[0].taints), -len(pool), -pool[0].memory))


def pick_least_crowded(topology: Topology, candidates: Iterable[Machine]) -> Machine:
    """Return the candidate whose zone, and then whose host, has the fewest schedulable nodes."""
    count = Counter(name for m in list_schedulable_machines(topology) for name in (m.place, m.host))
    return min(candidates, key=lambda m: (count[m.place], count[m.host]))


def add_worker(topology: Topology, template: Machine) -> tuple[Topology, str]:
    """Add a copy of `template` as a worker, and return its name too. If the host is full, it is copied as well."""
    stem = template.name.rstrip("0123456789") if template.role == "worker" else ""
    name = find_unused_name(topology, stem or "worker-")
    subnet = next((zone.subnet for zone in topology.zones if zone.name == template.zone), "")
    new_worker = replace(
        template,
        name=name,
        role="worker",
        address=find_free_address(topology, template, subnet),
        other_addresses=(),
        unschedulable=False,
        not_ready=False,
        labels=tuple(pair for pair in template.labels if pair[0] != TOPOLOGY_KEYS["node"]),
    )
    variant = insert_machine(topology, new_worker, after=(topology.workers or topology.machines)[-1].name)
    if template.host in _find_overcommitted_hosts(variant):
        host = replace(
            topology[template.host], name=find_unused_name(topology, template.host.rstrip("0123456789"))
        )
        variant = variant.with_component(host).with_component(replace(new_worker, host=host.name))
    for group in topology if template.role == "worker" else ():
        if isinstance(group, MachineGroup | Firewall) and template.name in group.machines:
            variant = variant.with_component(replace(group, machines=(*group.machines, name)))
    return variant, name


def _find_overcommitted_hosts(topology: Topology) -> list[str]:
    return [
        host.name
        for host in topology.hosts
        if host.memory and sum(m.memory for m in topology.machines_in(host.name)) > host.memory
    ]


def rebalance(topology: Topology) -> Topology:
    """Move the application pods that overflow their stated machine to where the scheduler puts them."""
    if not topology.applications or not place(topology).overcommitted:
        return topology
    nodes = place_on_ready_nodes(topology, reschedule=True).nodes
    moved_workloads = {
        workload.name: replace(workload, machines=nodes[workload.name], unscheduled=0)
        for workload in topology.applications
        if workload.machines
        and workload.mobility != "none"
        and all(nodes[workload.name])
        and nodes[workload.name] != workload.bound
    }
    return replace(topology, components=tuple(moved_workloads.get(c.name, c) for c in topology))


def is_valid_count(value: str) -> bool:
    """Return whether the text is a supported number of workers."""
    return bool(re.fullmatch(r"0|[1-9][0-9]{0,3}", value)) and int(value) <= MAX_WORKERS


def with_worker_count(topology: Topology, value: str, like: Sequence[Machine] = ()) -> Topology:
    """Return the topology with this many workers.

    New workers follow `like`, and then copy the main pool across its zones and hosts. Workers that hold local data or
    a Raft voter are never removed.
    """
    delta = int(value) - len(topology.workers)
    pool = group_into_pools(list_schedulable_machines(topology))[0]
    for template in like[: max(delta, 0)]:
        current = topology.machine(template.name) if template.name in topology else template
        topology, _ = add_worker(topology, replace(current, zone=template.zone, host=template.host))
    for _n in range(delta - len(like)):
        topology, _ = add_worker(topology, pick_least_crowded(topology, pool))
    stateful_workloads = (
        w for w in topology.all_workloads if w.is_managed or any(c.type == "local" for c in w.claims)
    )
    protected_names = {n for w in stateful_workloads if w.controller != "daemonset" for n in w.machines}
    protected_names |= {voter for group in topology.raft_groups for voter in group.voters}
    for _n in range(-delta):
        removable_workers = [m for m in reversed(topology.workers) if m.name not in protected_names]
        if not removable_workers:
            message = f"{len(topology.workers)} workers hold local data and cannot be removed"
            raise InputError.single(f"workers={value}", message, "use a higher count")
        count = Counter(m.place for m in topology.workers)
        topology = topology.without(
            max(group_into_pools(removable_workers)[0], key=lambda m: count[m.place]).name
        )
    return topology


def is_valid_size(value: str) -> bool:
    """Return whether the text is a factor such as ``1.5x``, ``2x-memory`` or ``2x-cpu``, or a known instance type."""
    return min(_parse_factors(value)) > 0 or instance_type(value) is not None


def _parse_factors(value: str) -> tuple[float, float]:
    """Return the factors for CPU and memory; zeros if the text is not a factor."""
    match = _FACTOR_PATTERN.fullmatch(value)
    if not match:
        return 0.0, 0.0
    factor = float(match["factor"])
    cpu_factor = 1.0 if match["only"] == "memory" else factor
    memory_factor = 1.0 if match["only"] == "cpu" else factor
    return cpu_factor, memory_factor


def has_known_size(machine: Machine) -> bool:
    """Return whether a machine's CPU and memory are known."""
    return all(getattr(machine, key) and is_specified(machine, key) for key in ("cores", "memory"))


def with_worker_size(topology: Topology, value: str, only: Collection[str] = ()) -> Topology:
    """Resize the workers, or `only` these machines, by a factor or to an instance type.

    A resized machine loses its own `monthly_cost`, which was the price of the old size.
    """
    if value == "1x":
        return topology
    names = set(only) or {m.name for m in topology.workers or list_schedulable_machines(topology)}
    components = (
        _resize_machine(component, value)
        if isinstance(component, Machine) and component.name in names
        else component
        for component in topology
    )
    variant = replace(topology, components=tuple(components))
    affected_hosts = {m.host for m in variant.machines if m.memory > topology.machine(m.name).memory}
    if overcommitted_hosts := [host for host in _find_overcommitted_hosts(variant) if host in affected_hosts]:
        raise InputError.single(
            f"worker-size={value}",
            f"host {overcommitted_hosts[0]} has too little memory",
            "use a smaller size",
        )
    return variant


def _resize_machine(machine: Machine, value: str) -> Machine:
    current_type = instance_type(machine.instance_type)
    new_type = instance_type(value)
    fields: dict[str, Any]
    if new_type is None and current_type is None:
        cpu_factor, memory_factor = _parse_factors(value)
        fields = {
            "instance_type": "",
            "cores": math.ceil(machine.cores * cpu_factor),
            "memory": machine.memory * memory_factor,
        }
    else:
        new_type = new_type or (current_type and _find_scaled_type(current_type, *_parse_factors(value)))
        if current_type is None or new_type is None or new_type.provider != current_type.provider:
            message = f"{machine.name} ({machine.instance_type or 'no instance type'}) is not available in this size"
            raise InputError.single(f"worker-size={value}", message, "use another factor or instance type")
        if new_type == current_type:
            return machine
        # A node reports less memory than its instance type has; keep that ratio.
        memory = new_type.memory * min(1.0, machine.memory / current_type.memory)
        fields = {"instance_type": new_type.name, "cores": new_type.cores, "memory": memory}
    return replace(machine, monthly_cost=None, **fields)


def _get_series(name: str) -> str:
    return match[0] if (match := _SERIES_PATTERN.match(name)) else name


def _find_scaled_type(
    current_type: InstanceType, cpu_factor: float, memory_factor: float
) -> InstanceType | None:
    series = (
        candidate
        for candidate in instance_types(current_type.provider)
        if _get_series(candidate.name) == _get_series(current_type.name)
    )
    return next(
        (
            t
            for t in series
            if t.cores >= cpu_factor * current_type.cores and t.memory >= memory_factor * current_type.memory
        ),
        None,
    )


def list_larger_sizes(machines: Sequence[Machine]) -> tuple[str, ...]:
    """Return the sizes worth trying for these machines: the next instance types if they share one, else factors."""
    current_type = instance_type(machines[0].instance_type)
    if current_type is None or any(m.instance_type != machines[0].instance_type for m in machines):
        return "1.5x-memory", "2x-memory", "2x-cpu", "1.5x", "2x", "4x"
    series = _get_series(current_type.name)
    # EC2's compute, general and memory series of one generation differ only in memory per vCPU.
    related_series = (
        {letter + series[1:] for letter in "cmr"} if re.match(r"[cmr]\d.*\.", series) else {series}
    )
    larger_types = [
        candidate.name
        for candidate in instance_types(current_type.provider)
        if _get_series(candidate.name) in related_series
        and candidate != current_type
        and candidate.cores >= current_type.cores
        and candidate.memory >= current_type.memory
    ]
    return tuple(larger_types[:6])
