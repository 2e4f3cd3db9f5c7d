"""Changes to the number and size of the worker nodes, for the design explorer. Each returns a new topology.

A template is the machine that a new worker copies. A machine's `place` is its zone, or its site if it has no zone.
A size is an instance type, or a factor such as ``1.5x`` or ``2x-cpu``.
"""

import math
import re
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cache
from ipaddress import ip_address, ip_network
from itertools import count
from typing import Any

from meshlab.capacity.cost.hardware import carry_cost
from meshlab.capacity.cost.instance_choices import get_series
from meshlab.capacity.cost.offers import OfferSource, label_copy, list_candidates
from meshlab.capacity.cost.price_sampling import PriceSampler
from meshlab.model import Component, Firewall, InputError, Machine, MachineGroup, Topology, Workload
from meshlab.model.components import is_specified
from meshlab.model.constraints import Labels
from meshlab.model.hardware.instances import InstanceType, instance_type, instance_types
from meshlab.model.scheduling import place
from meshlab.model.scheduling.nodes import copy_as_worker
from meshlab.model.scheduling.placement import place_on_ready_nodes

MAX_WORKERS = 1_000
_FACTOR_PATTERN = re.compile(r"(?P<factor>\d{1,2}(\.\d{1,3})?)x(-(?P<only>cpu|memory))?")
_FACTORS = (1, 1.5, 2, 3, 4)
_KARPENTER_TYPE_PREFIX = "karpenter.k8s.aws/instance-"
_DEFAULT_MAX_PODS = 110
_MAX_LARGER_TYPES = 6
_MAX_FIXED_OVERHEAD_BYTES = 512 * 2**20
"""How much of the memory that a node does not report is assumed to be the same on a smaller type."""
# The kubeReserved of the EKS AMI grows by these amounts (bootstrap.sh in awslabs/amazon-eks-ami).
_EKS_RESERVED_BYTES_PER_POD = 11 * 2**20
_EKS_RESERVED_CORES_PER_CORE = 0.0025


def list_schedulable_machines(topology: Topology) -> tuple[Machine, ...]:
    """Return the machines that accept ordinary pods."""
    return topology.machines if topology.settings.allow_scheduling else topology.workers


def group_by_size(machines: Iterable[Machine]) -> list[list[Machine]]:
    """Group machines by size and taints, untainted and large pools first."""
    groups: dict[object, list[Machine]] = {}
    for machine in machines:
        key = (machine.instance_type, machine.cores, round(machine.memory / 2**30), machine.taints)
        groups.setdefault(key, []).append(machine)
    return sorted(groups.values(), key=lambda pool: (bool(pool[0].taints), -len(pool), -pool[0].memory))


def pick_least_crowded(topology: Topology, candidates: Iterable[Machine], worker_count: int) -> list[Machine]:
    """Choose a template for each new worker: that whose zone, and then whose host, has the fewest schedulable nodes."""
    node_counts = Counter(name for m in list_schedulable_machines(topology) for name in (m.place, m.host))
    by_location: dict[tuple[str, str], Machine] = {}
    for machine in candidates:
        by_location.setdefault((machine.place, machine.host), machine)

    def count_nodes(location: tuple[str, str]) -> tuple[int, int]:
        zone, host = location
        return node_counts[zone], node_counts[host]

    templates = []
    for _ in range(worker_count):
        location = min(by_location, key=count_nodes)
        node_counts.update(location)
        templates.append(by_location[location])
    return templates


def add_worker(topology: Topology, template: Machine) -> tuple[Topology, str]:
    """Add a copy of `template` as a worker, and return its name too. If the host is full, it is copied as well."""
    variant, [name] = add_workers(topology, [template])
    return variant, name


def add_workers(topology: Topology, templates: Sequence[Machine]) -> tuple[Topology, list[str]]:
    """Add a worker for each template, as `add_worker` does. The workers join their template's groups and firewalls."""
    if not templates:
        return topology, []
    allocator = NameAllocator(topology)
    host_memory = {
        host.name: sum(m.memory for m in topology.machines_in(host.name)) for host in topology.hosts
    }
    hosts = {host.name: host for host in topology.hosts}
    new_workers = []
    new_hosts = []
    copies: dict[str, list[Machine]] = {}
    for template in templates:
        stem = template.name.rstrip("0123456789") if template.role == "worker" else ""
        worker = copy_as_worker(template, allocator.take_name(stem or "worker-"), topology)
        worker = replace(worker, address=allocator.take_address(template))
        worker = label_copy(topology, worker, template.name)
        if (host := hosts.get(template.host)) and host.memory:
            if host_memory[host.name] + worker.memory > host.memory:
                new_hosts.append(replace(host, name=allocator.take_name(host.name.rstrip("0123456789"))))
                worker = replace(worker, host=new_hosts[-1].name)
            else:
                host_memory[host.name] += worker.memory
        new_workers.append(worker)
        if template.role == "worker":
            copies.setdefault(template.name, []).append(worker)
    last_machine = (topology.workers or topology.machines)[-1]
    components: list[Component] = []
    for component in topology:
        if isinstance(component, MachineGroup | Firewall):
            component = _with_copies(component, copies, topology)
        components.append(component)
        if component is last_machine:
            components += new_workers
    variant = replace(topology, components=(*components, *new_hosts))
    return raise_autoscaler_limits(variant), [worker.name for worker in new_workers]


def _with_copies(
    group: MachineGroup | Firewall, copies: Mapping[str, Sequence[Machine]], topology: Topology
) -> MachineGroup | Firewall:
    """Return a group that also has the `copies` of its members."""
    # Only firewalls and pools span sites. A switch or a scaling group gets just the copies in its own site.
    sites = {topology.machine(member).site for member in group.machines}
    spans_sites = isinstance(group, Firewall) or group.technology == "pool"
    members = list(group.machines)
    for member in group.machines:
        members += [copy.name for copy in copies.get(member, ()) if spans_sites or copy.site in sites]
    return replace(group, machines=tuple(members))


def raise_autoscaler_limits(topology: Topology) -> Topology:
    """Return the topology with the limits of each autoscaled group raised to its size, where they are below it.

    A limit of 0 is not set, and stays so.
    """
    for group in topology.get_components(MachineGroup):
        if group.max_nodes or group.max_cores or group.max_memory:
            machines = topology.machines_in(group.name)
            raised_group = replace(
                group,
                max_nodes=group.max_nodes and max(group.max_nodes, len(machines)),
                max_cores=group.max_cores and max(group.max_cores, sum(m.cores for m in machines)),
                max_memory=group.max_memory and max(group.max_memory, sum(m.memory for m in machines)),
            )
            if raised_group != group:
                topology = topology.with_component(raised_group)
    return topology


def uncordon(machine: Machine) -> Machine:
    """Return a machine that accepts pods again."""
    taints = tuple(
        taint for taint in machine.taints if not taint.startswith("node.kubernetes.io/unschedulable")
    )
    return replace(machine, unschedulable=False, taints=taints)


def with_workloads(topology: Topology, workloads: Iterable[Workload]) -> Topology:
    """Return the topology with new versions of some workloads."""
    changed = {workload.name: workload for workload in workloads if workload != topology[workload.name]}
    if not changed:
        return topology
    return replace(topology, components=tuple(changed.get(c.name, c) for c in topology))


def _move_pods(workload: Workload, old_nodes: Sequence[str], new_nodes: Sequence[str]) -> Workload:
    """Return a workload on other nodes. The fields that name its leader and its unready pods follow the move."""
    targets = {
        old: new for old, new in zip(old_nodes, new_nodes, strict=False) if old and old not in new_nodes
    }
    return replace(
        workload,
        machines=tuple(new_nodes),
        leader=targets.get(workload.leader, workload.leader),
        not_ready=tuple(targets.get(node, node) for node in workload.not_ready),
        not_started=tuple(targets.get(node, node) for node in workload.not_started),
    )


def remove_workers(topology: Topology, names: Collection[str]) -> Topology:
    """Remove workers and leave their pods to the scheduler. A pod with a zonal volume gets a node in the same zone."""
    removed = set(names)
    moved = []
    for workload in topology.applications:
        if workload.mobility != "zone" or removed.isdisjoint(workload.machines):
            continue
        nodes = list(filter(None, workload.bound))
        candidates = [
            topology.machine(n) for n in place(topology).eligible(workload.name) if n not in removed
        ]
        for replica, node in enumerate(nodes):
            if node in removed:
                neighbours = [m.name for m in candidates if m.place == topology.machine(node).place]
                if not neighbours:
                    raise InputError.single(node, f"no other node can attach the volume of {workload.name}")
                nodes[replica] = min(neighbours, key=nodes.count)
        moved.append(_move_pods(workload, workload.bound, nodes))
    return with_workloads(topology, moved).without(*names)


class NameAllocator:
    """Hands out unused names and addresses. Each search continues where the last one with the same start ended."""

    def __init__(self, topology: Topology) -> None:
        self._used = {component.name for component in topology} | {m.address for m in topology.machines}
        self._subnets = {zone.name: ip_network(zone.subnet) for zone in topology.zones if zone.subnet}
        self._candidates: dict[object, Iterator[str]] = {}

    def _take(self, start: object, candidates: Iterator[str]) -> str:
        free = next(text for text in self._candidates.setdefault(start, candidates) if text not in self._used)
        self._used.add(free)
        return free

    def take_name(self, stem: str) -> str:
        """Return the first unused one of stem1, stem2, ..."""
        return self._take(stem, (f"{stem}{number}" for number in count(1)))

    def take_address(self, machine: Machine) -> str:
        """Return the first free address, starting at the machine's, or at host 11 if that is outside its subnet."""
        if not machine.address:
            return ""
        start = ip_address(machine.address)
        if (subnet := self._subnets.get(machine.zone)) and start not in subnet:
            start = subnet[11]
        return self._take(start, (str(start + offset) for offset in count()))


def rebalance(topology: Topology) -> Topology:
    """Move the application pods that overflow their stated machine to where the scheduler puts them."""
    if not any(w.machines for w in topology.applications) or not place(topology).overcommitted:
        return topology
    nodes = place_on_ready_nodes(topology, reschedule=True).nodes
    moved = []
    for workload in topology.applications:
        if not workload.machines or workload.mobility == "none":
            continue
        new_nodes = nodes[workload.name]
        is_fully_scheduled = all(new_nodes)
        if is_fully_scheduled and new_nodes != workload.bound:
            scheduled = replace(workload, unscheduled=0)
            moved.append(_move_pods(scheduled, workload.bound, new_nodes))
    return with_workloads(topology, moved)


def is_valid_count(value: str) -> bool:
    """Return whether the text is a supported number of workers."""
    return bool(re.fullmatch(r"0|[1-9][0-9]{0,3}", value)) and int(value) <= MAX_WORKERS


def with_worker_count(topology: Topology, value: str, like: Sequence[Machine] = ()) -> Topology:
    """Return the topology with this many workers.

    New workers copy the machines in `like` at their present size, and then the main pool across its zones and hosts.
    Workers that hold local data or a Raft voter are never removed.
    """
    delta = int(value) - len(topology.workers)
    pool = group_by_size(list_schedulable_machines(topology))[0]
    templates = []
    for machine in like[: max(delta, 0)]:
        if machine.name in topology:
            machine = replace(topology.machine(machine.name), zone=machine.zone, host=machine.host)
        templates.append(machine)
    topology, _ = add_workers(topology, templates)
    topology, _ = add_workers(topology, pick_least_crowded(topology, pool, delta - len(like)))
    protected_names = _find_machines_with_data(topology)
    for _n in range(-delta):
        removable_workers = [m for m in reversed(topology.workers) if m.name not in protected_names]
        if not removable_workers:
            message = f"{len(topology.workers)} workers hold local data and cannot be removed"
            raise InputError.single(f"workers={value}", message, "use a higher count")
        node_counts = Counter(m.place for m in topology.workers)
        main_pool = group_by_size(removable_workers)[0]
        most_crowded = max(main_pool, key=lambda m: node_counts[m.place])
        topology = topology.without(most_crowded.name)
    return topology


def _find_machines_with_data(topology: Topology) -> set[str]:
    """Return the machines that hold a Raft voter, or a pod that cannot move."""
    names = {voter for group in topology.raft_groups for voter in group.voters}
    for workload in topology.all_workloads:
        # Managed pods (Vault and chains) are pinned to their machines, whatever their volumes.
        is_pinned = workload.is_managed or any(claim.type == "local" for claim in workload.claims)
        if is_pinned and workload.controller != "daemonset":
            names.update(workload.machines)
    return names


def is_valid_size(value: str) -> bool:
    """Return whether the text is a factor such as ``1.5x``, ``2x-cpu`` or ``2x-cpu+3x-memory``, or an instance type."""
    return min(_parse_factors(value)) > 0 or instance_type(value) is not None


def _parse_factors(value: str) -> tuple[float, float]:
    """Return the factors for CPU and memory; zeros if the text is not a factor."""
    first, _, second = value.partition("+")
    if first.endswith("-cpu") and second.endswith("-memory") and "+" not in second:
        cpu_factor, _ = _parse_factors(first)
        _, memory_factor = _parse_factors(second)
        return cpu_factor, memory_factor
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


def with_worker_size(
    topology: Topology, value: str, only: Collection[str] = (), source: OfferSource = list_candidates
) -> Topology:
    """Resize the workers, or `only` these machines, by a factor or to an instance type.

    A resized machine keeps its own `monthly_cost`, plus the difference. A rented one becomes a server of `source`.
    """
    if value == "1x":
        return topology
    names = set(only) or {m.name for m in topology.workers or list_schedulable_machines(topology)}
    sampler = PriceSampler(1, 0, topology=topology)
    components = (
        carry_cost(component, resize_machine(component, value), topology, sampler, source)
        if isinstance(component, Machine) and component.name in names
        else component
        for component in topology
    )
    variant = replace(topology, components=tuple(components))
    grown_hosts = {m.host for m in variant.machines if m.memory > topology.machine(m.name).memory}
    for host in variant.hosts:
        if host.name in grown_hosts and 0 < host.memory < sum(
            m.memory for m in variant.machines_in(host.name)
        ):
            message = f"host {host.name} has too little memory"
            raise InputError.single(f"worker-size={value}", message, "use a smaller size")
    return raise_autoscaler_limits(variant)


def resize_machine(machine: Machine, value: str) -> Machine:
    """Return a machine resized by a factor or to an instance type; raise `InputError` if there is no such size."""
    current_type = instance_type(machine.instance_type)
    new_type = instance_type(value)
    if new_type is None:
        cpu_factor, memory_factor = _parse_factors(value)
        if current_type is None:
            cores = math.ceil(machine.cores * cpu_factor)
            return replace(machine, instance_type="", cores=cores, memory=machine.memory * memory_factor)
        new_type = _find_scaled_type(current_type, cpu_factor, memory_factor)
    if current_type is None or new_type is None or new_type.provider != current_type.provider:
        message = (
            f"{machine.name} ({machine.instance_type or 'no instance type'}) is not available in this size"
        )
        raise InputError.single(f"worker-size={value}", message, "use another factor or instance type")
    if new_type == current_type:
        return machine
    return replace(machine, **_derive_type_fields(machine, current_type, new_type))


def fit_instance(machine: Machine, cores: float, memory: float) -> Machine:
    """Return a machine as the smallest type of its series with these amounts; unchanged if its type is unknown."""
    current_type = instance_type(machine.instance_type)
    if current_type is None:
        return machine
    new_type = _find_scaled_type(current_type, cores / machine.cores, memory / machine.memory)
    return resize_machine(machine, new_type.name) if new_type else machine


def _derive_type_fields(
    machine: Machine, current_type: InstanceType, new_type: InstanceType
) -> dict[str, Any]:
    """Return the size, labels, pod limit and reservations that a machine has as another instance type."""
    # A node reports less memory than its instance type has.
    unreported = max(current_type.memory - machine.memory, 0.0)
    proportional_overhead = unreported * new_type.memory / current_type.memory
    fixed_overhead = min(unreported, _MAX_FIXED_OVERHEAD_BYTES, new_type.memory / 2)
    overhead = max(proportional_overhead, fixed_overhead)
    fields: dict[str, Any] = {
        "instance_type": new_type.name,
        "cores": new_type.cores,
        "memory": new_type.memory - overhead,
        "labels": _relabel_type(machine.labels, new_type),
    }
    is_eks = any(key.startswith(("eks.amazonaws.com/", "karpenter.k8s.aws/")) for key, _ in machine.labels)
    # With the VPC CNI, the network interfaces of an instance type limit its pods.
    interface_limit = current_type.vpc_cni_pods
    has_interface_limit = machine.max_pods == interface_limit
    has_configured_limit = is_eks and machine.max_pods < interface_limit
    if new_type.vpc_cni_pods and (has_interface_limit or has_configured_limit):
        # A configured limit also applies to the new type.
        ceiling = max(interface_limit, _DEFAULT_MAX_PODS) if has_interface_limit else machine.max_pods
        fields["max_pods"] = min(new_type.vpc_cni_pods, ceiling)
        if machine.reserved_memory:
            added_pods = max(fields["max_pods"] - machine.max_pods, 0)
            fields["reserved_memory"] = machine.reserved_memory + added_pods * _EKS_RESERVED_BYTES_PER_POD
        if machine.reserved_cores:
            added_cores = max(new_type.cores - machine.cores, 0)
            fields["reserved_cores"] = round(
                machine.reserved_cores + added_cores * _EKS_RESERVED_CORES_PER_CORE, 3
            )
    return fields


def _relabel_type(labels: Labels, new_type: InstanceType) -> Labels:
    """Update the labels that describe the instance type, and drop those whose new value is unknown."""
    family, _, size = new_type.name.partition(".")
    category, generation, *_ = re.split(r"(\d+|$)", family)
    karpenter_values = {
        "family": family,
        "size": size,
        "category": category,
        "generation": generation,
        "cpu": str(new_type.cores),
        "memory": str(round(new_type.memory / 2**20)),
    }
    values = {
        "node.kubernetes.io/instance-type": new_type.name,
        "beta.kubernetes.io/instance-type": new_type.name,
        "cloud.google.com/machine-family": new_type.name.partition("-")[0],
        **{_KARPENTER_TYPE_PREFIX + key: value for key, value in karpenter_values.items()},
    }
    return tuple(
        (key, values.get(key, value))
        for key, value in labels
        if key in values or not key.startswith(_KARPENTER_TYPE_PREFIX)
    )


@cache
def _find_scaled_type(
    current_type: InstanceType, cpu_factor: float, memory_factor: float
) -> InstanceType | None:
    """Return the smallest type of the same series with at least these multiples of its CPU and memory."""
    series = get_series(current_type.name)
    cores, memory = cpu_factor * current_type.cores, memory_factor * current_type.memory
    for candidate in instance_types(current_type.provider):
        if get_series(candidate.name) == series and candidate.cores >= cores and candidate.memory >= memory:
            return candidate
    return None


def _format_factors(cpu: float, memory: float) -> str:
    if cpu == memory:
        return f"{cpu:g}x"
    return "+".join(
        f"{factor:g}x-{part}" for factor, part in ((cpu, "cpu"), (memory, "memory")) if factor != 1
    )


def list_smaller_factors(size: str) -> list[str]:
    """Return the factors with one step less CPU or one step less memory; none for an instance type."""
    cpu, memory = _parse_factors(size)
    pairs = []
    if lower_cpus := [factor for factor in _FACTORS if factor < cpu]:
        pairs.append((max(lower_cpus), memory))
    if lower_memories := [factor for factor in _FACTORS if factor < memory]:
        pairs.append((cpu, max(lower_memories)))
    return [_format_factors(*pair) for pair in pairs if pair != (1, 1)]


def list_cpu_sizes(machines: Sequence[Machine]) -> Sequence[str]:
    """Return the sizes with more CPU for these machines, smallest first."""
    if all(machine.instance_type for machine in machines):
        return list_larger_sizes(machines)
    return [_format_factors(factor, 1) for factor in _FACTORS[1:]]


def list_larger_sizes(machines: Sequence[Machine]) -> tuple[str, ...]:
    """Return the sizes worth trying for these machines: the next instance types if they share one, else factors."""
    current_type = instance_type(machines[0].instance_type)
    if current_type is None or any(m.instance_type != machines[0].instance_type for m in machines):
        return "1.5x-memory", "2x-memory", "2x-cpu", "1.5x", "2x", "4x"
    series = get_series(current_type.name)
    # EC2's compute, general and memory series of one generation differ only in memory per vCPU.
    related_series = (
        {letter + series[1:] for letter in "cmr"} if re.match(r"[cmr]\d.*\.", series) else {series}
    )
    larger_types = [
        candidate.name
        for candidate in instance_types(current_type.provider)
        if get_series(candidate.name) in related_series
        and candidate != current_type
        and candidate.cores >= current_type.cores
        and candidate.memory >= current_type.memory
    ]
    return tuple(larger_types[:_MAX_LARGER_TYPES])
