"""Check whether workloads fit their machines today: CPU, memory, storage, disk I/O, bandwidth and pod count.

A `ResourceRequirement` has a workload's request (`asked`), and its software's minimum (`least`) and recommendation
(`advised`). It counts with the larger of the first two (`effective`).
"""

import math
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from datetime import date
from ipaddress import ip_network

from meshlab.base.units import humanize_bandwidth, humanize_bytes, humanize_size
from meshlab.capacity.forecast.requirements import RequirementCalculator, ResourceRequirement
from meshlab.capacity.forecast.volume_replicas import ReplicaSpace, compute_replica_space
from meshlab.model import Machine, Topology, Workload
from meshlab.model.assumptions.scope import NODES
from meshlab.model.chains.replicas import get_pod_limit, list_containers
from meshlab.model.hardware.disks import (
    DiskLoad,
    find_data_disk,
    find_volume_disk,
    list_disk_loads,
    name_disk_resource,
)
from meshlab.model.hardware.volume_layout import DATA_VOLUME, list_data_volumes
from meshlab.model.health.loads import Load, list_loads
from meshlab.model.profiles import PROFILES
from meshlab.model.resolved_design import resolve
from meshlab.model.scheduling import Placement
from meshlab.model.scheduling.compiled import IMPORT_GAP_DESCRIPTIONS
from meshlab.model.scheduling.placement import place_on_ready_nodes
from meshlab.model.scheduling.redundancy import first_few
from meshlab.review.chains import describe_second_disk, needs_second_disk
from meshlab.review.interface import is_specified

WorkloadCounts = Sequence[tuple[Workload, int]]
"""The workloads on one machine, each with its number of pods there."""
MAX_NODES = 5_000.0
NODE_CIDR_PREFIX_LENGTH = 24
_SIZE_LABELS = {"cores": "CPU core count", "memory": "memory size", "storage": "disk sizes"}
_SPEED_INPUTS = {
    "network": ("network speed", "network-rate"),
    "uplink": ("uplink bandwidth", "links[].bandwidth"),
    "backup uplink": ("bandwidth of the backup uplink", "bandwidth"),
}
"""The description and the spec key of each speed other than a disk's."""


@dataclass(frozen=True)
class Fit:
    """Whether a machine (or the cluster) has enough of one resource; `reason` describes any shortfall.

    ``unknown`` names missing inputs that prevented a full check; ``advice`` flags less than the recommended amount.
    """

    machine: str
    """The subject of the check: usually a machine, otherwise a workload, a site or the cluster."""
    resource: str
    used: float
    available: float
    fits: bool = field(init=False)
    reason: str = ""
    unknown: str = ""
    advice: str = ""

    def __post_init__(self) -> None:
        object.__setattr__(self, "fits", not self.reason)


def fits(topology: Topology, day: date | None = None) -> tuple[Fit, ...]:
    """Check that every pod has a node, and the CPU, memory, storage, bandwidth and pod count of every machine.

    Pods are placed by `meshlab.model.scheduling.place`. Each uses its request or its minimum in the requirements
    table, whichever is larger; `Fit.used` includes what the node reserves. Local volumes use a machine's disks,
    with data sizes projected to `day` (default: today), and so do the replicas of Longhorn and Ceph volumes.
    A cluster has at most 5,000 nodes, each with a /24 pod subnet.

    Examples
    --------
    >>> from meshlab.model.spec import reference
    >>> {fit.fits for fit in fits(reference()) if fit.resource == "memory"}
    {True}
    """
    results: list[Fit] = []
    calculator = RequirementCalculator(topology, day)
    placement = place_on_ready_nodes(topology)
    workloads_by_machine = {
        m.name: [(topology.workload(name), count) for name, count in placement.pods_on(m.name).items()]
        for m in topology.machines
    }
    loads = list_loads(topology, placement.count_pods())
    disk_loads: dict[str, list[Load]] = {}
    for load in (load for load in loads if load.disk):
        disk_loads.setdefault(load.subject, []).append(load)
    for machine in topology.machines:
        workload_counts = workloads_by_machine[machine.name]
        machine_fits = [
            *(_check_cpu_or_memory(machine, workload_counts, key, calculator) for key in ("cores", "memory")),
            *_check_storage(machine, workload_counts, topology, calculator),
            *map(_check_speed, disk_loads.get(machine.name, ())),
        ]
        results += [_flag_assumed_size(machine, fit) for fit in machine_fits]
        results += _check_other_requests(machine, placement)
    local_bytes = {
        machine: sum(workload.local_storage(count) for workload, count in workload_counts)
        for machine, workload_counts in workloads_by_machine.items()
    }
    return (
        *results,
        *map(_check_replica_space, compute_replica_space(topology, local_bytes)),
        *_check_hosts(topology),
        *_check_pending_pods(topology, placement),
        *_list_unknown_workloads(topology, placement),
        *(_check_speed(load) for load in loads if not load.disk and _is_reported(load)),
        *_check_node_count(topology),
    )


def _check_hosts(topology: Topology) -> Iterator[Fit]:
    """Compare each hypervisor's size with its machines'. Overcommitting is usual, up to the size of one machine."""
    for host in topology.hosts:
        machines = topology.machines_in(host.name)
        for resource in ("cores", "memory"):
            available = float(getattr(host, resource))
            sizes = [float(getattr(machine, resource)) for machine in machines]
            if not available or sum(sizes) <= available:
                continue
            message = (
                f"the machines on {host.name} have {format_resource_amount(resource, sum(sizes))}, "
                f"but it has {format_resource_value(resource, available)}"
            )
            fit = Fit(host.name, resource, used=sum(sizes), available=available)
            if max(sizes) > available:
                yield replace(fit, reason=message)
            else:
                yield replace(fit, advice=message)


def _check_replica_space(space: ReplicaSpace) -> Fit:
    subject = f"{space.profile.name} volumes"
    demand = (
        f"the volumes of {first_few(space.users)} need {humanize_bytes(space.needed)} with their replicas"
    )
    if space.unsized:
        missing_input = f"data disks of {first_few(space.unsized)}, where {demand}; set `disks` in the spec"
        return _make_unchecked_fit(subject, "storage", missing_input)
    fit = Fit(subject, "storage", used=space.needed, available=space.available)
    supply = f"{humanize_bytes(space.available)} on {space.nodes} storage nodes"
    if space.unplaced:
        reason = f"{demand}, but there is only {supply}"
        if space.needed <= space.available:
            reason = f"{demand}, which do not fit on separate nodes, although there is {supply}"
        assumed = " (size assumed during import)" if space.assumed else ""
        return replace(fit, reason=reason + assumed)
    advice = []
    if space.needed > space.available * space.profile.usable_share:
        advice.append(
            f"{demand}, more than the `usable-share` of {100 * space.profile.usable_share:.0f} % of {supply}"
        )
    if space.missing_replicas:
        advice.append(f"volumes stay degraded: each replica needs its own node, and there are {space.nodes}")
    missing_input = "disk sizes (assumed); set `disks` in the spec" if space.assumed else ""
    return replace(fit, unknown=missing_input, advice="; ".join(advice))


def _check_other_requests(machine: Machine, placement: Placement) -> Iterator[Fit]:
    """Check the pod limit, ephemeral storage and extended resources."""
    limits = placement.allocatable(machine.name)
    for resource, used in placement.requested(machine.name).items():
        limit = limits[resource]
        if resource in ("cores", "memory") or not (used or resource == "pods"):
            continue
        if math.isinf(limit):
            key = resource if resource == "ephemeral-storage" else "extended-resources"
            yield _make_unknown_fit(machine.name, resource, f"allocatable {resource}", key)
        else:
            reason = (
                f"{machine.name} needs {format_resource_amount(resource, used)}, "
                f"its limit is {format_resource_value(resource, limit)}"
            )
            yield Fit(machine.name, resource, used, limit, reason if used > limit else "")


def _check_pending_pods(topology: Topology, placement: Placement) -> Iterator[Fit]:
    """Report each workload with unschedulable pods, comparing its total requests with those of its placed pods."""
    scope = resolve(topology).coverage
    for pending in placement.pending:
        # pods tied to a lost node, or an incomplete node list, prove no shortage
        if pending.pinned or scope.reasons(NODES):
            continue
        workload = topology.workload(pending.workload)
        if workload.is_expendable:
            continue  # a placeholder is meant to stay Pending when its capacity is needed
        desired_pods, running_pods = len(placement.nodes[workload.name]), placement.running(workload.name)
        for resource in pending.insufficient or ("pods",):
            needed, placed = (workload.requests[resource] * pods for pods in (desired_pods, running_pods))
            yield Fit(workload.name, resource, needed, placed, f"cannot schedule {pending}")


def _list_unknown_workloads(topology: Topology, placement: Placement) -> Iterator[Fit]:
    """Report an incomplete import, and what was assumed about the workloads."""
    if resolve(topology).coverage.missing:
        missing_input = (
            "the part of the cluster that was not imported; read it with `meshlab init --from-cluster`"
        )
        yield _make_unchecked_fit(topology.name, "workloads", missing_input)
    assumptions = list(placement.assumptions)
    for workload in topology.applications:
        if workload.volume == "local" and not is_specified(workload, "storage"):
            assumptions.append(f"storage of {workload.name}")
    if others := [text for text in assumptions if text not in IMPORT_GAP_DESCRIPTIONS.values()]:
        yield _make_unchecked_fit(
            topology.name, "workloads", f"{first_few(others, 6)}; state them in the spec"
        )


def _flag_assumed_size(machine: Machine, fit: Fit) -> Fit:
    """Mark a result as uncertain if the machine's size was assumed during import."""
    size_field = fit.resource if fit.resource in ("cores", "memory") else "disks"
    if is_specified(machine, size_field) or not getattr(machine, size_field):
        return fit
    if fit.reason:
        return replace(fit, reason=f"{fit.reason} (size assumed during import)")
    unknown = [fit.unknown] if fit.unknown else []
    if fit.resource in _SIZE_LABELS:
        unknown.append(f"{_SIZE_LABELS[fit.resource]} (assumed); set `{size_field}` in the spec")
    return replace(fit, unknown="; ".join(unknown), advice="")


def get_data_disk_bytes(machine: Machine) -> float:
    disk = find_data_disk(machine)
    return disk.size if disk else 0.0


def format_users_need(users: Sequence[str]) -> str:
    """Return the start of a sentence: ``tron needs`` or ``ethereum, tron need``."""
    return f"{first_few(users, 6)} {'needs' if len(users) == 1 else 'need'}"


def format_resource_value(resource: str, value: float, available: float = 0.0) -> str:
    """Format an amount without the resource name: ``48 GiB``, ``3,000``. Storage is in the unit of `available`."""
    if resource.startswith("storage"):
        return humanize_size(value, available)
    if resource in ("memory", "ephemeral-storage") or resource.startswith("hugepages"):
        return humanize_bytes(value)
    if resource in ("network", "uplink", "backup uplink"):
        return humanize_bandwidth(value)
    return f"{humanize_bytes(value)}/s" if resource.startswith("throughput") else f"{value:,g}"


def format_resource_amount(resource: str, value: float, available: float = 0.0) -> str:
    """Format an amount with the resource name: ``48 GiB of memory``, ``18.5 cores``, ``3,000 IOPS on xvda``."""
    separator = " " if resource in ("cores", "pods") or resource.startswith("IOPS") else " of "
    return f"{format_resource_value(resource, value, available)}{separator}{resource.replace(' of ', ' on ')}"


def _describe_low_request(
    workload: Workload, requirement: ResourceRequirement, resource: str, calculator: RequirementCalculator
) -> str:
    """Describe a request below the minimum. For a chain with two clients, name those that lack memory."""
    text = (
        f"{requirement.name} requests {format_resource_amount(resource, requirement.asked)} "
        f"but needs {format_resource_value(resource, requirement.least)}"
    )
    if get_pod_limit(workload, resource):
        text += ", and cannot exceed its limit"
    if workload.is_blockchain and resource == "memory":
        needs = calculator.for_clients(workload, resource)
        short = [
            need.describe_memory(workload.memory) for need in needs if workload.memory < need.least_for_pod
        ]
        if short and len(needs) > 1:
            text += f" ({'; '.join(short)})"
    return text


def _check_cpu_or_memory(
    machine: Machine, workload_counts: WorkloadCounts, resource: str, calculator: RequirementCalculator
) -> Fit:
    requirements = [calculator.for_workload(workload, resource, count) for workload, count in workload_counts]
    available = float(getattr(machine, resource))
    if not available:
        return _make_unknown_fit(machine.name, resource, _SIZE_LABELS[resource], resource)
    unsized_workloads = [requirement.name for requirement in requirements if not requirement.known]
    system_requirement = calculator.for_system(machine, resource)
    if machine.role == "control-plane":
        # Talos' recommendation allows for add-ons such as CoreDNS, but not for Vault or a blockchain.
        add_ons = sum(requirement.effective for requirement in requirements if not requirement.advised)
        system_requirement = replace(
            system_requirement, advised=calculator.for_talos(machine, resource).advised - add_ons
        )
    # On a worker with pods, count Talos' overhead but name only the workloads in messages.
    unlisted_requirement = system_requirement if machine.role == "worker" and requirements else None
    total_fit = _compare_with_capacity(
        machine.name, resource, available, [system_requirement, *requirements], unlisted_requirement
    )
    minimum = calculator.for_talos(machine, resource).least
    reasons = [total_fit.reason] if total_fit.reason and total_fit.used >= minimum else []
    if not reasons and available < minimum:
        reasons.append(
            f"Talos needs {format_resource_amount(resource, minimum)}, "
            f"{machine.name} has {format_resource_value(resource, available)}"
        )
    advice = [total_fit.advice] if total_fit.advice else []
    for workload, _ in workload_counts:
        if workload.is_designed_chain and not getattr(workload, resource):
            limit = sum(container.get_limit(resource) for container in list_containers(workload))
            amount = format_resource_amount(resource, limit)
            advice.append(f"set `{resource}` of {workload.name}, or a plan limits it to {amount}")
    # With too little CPU a pod is slow, but with too little memory it is killed.
    low_request_messages = advice if resource == "cores" else reasons
    for (workload, _), requirement in zip(workload_counts, requirements, strict=True):
        if 0 < requirement.asked < requirement.least and not total_fit.reason:
            low_request_messages.append(_describe_low_request(workload, requirement, resource, calculator))
    missing_input = ""
    if unsized_workloads:
        missing_input = f"{resource} used by {first_few(unsized_workloads, 6)}; set `{resource}` in the spec"
    used = max(total_fit.used, minimum) if available < minimum else total_fit.used
    reason = "; ".join(reasons)
    return Fit(
        machine.name, resource, used, available, reason, unknown=missing_input, advice="; ".join(advice)
    )


def _compare_with_capacity(
    subject: str,
    resource: str,
    available: float,
    requirements: Sequence[ResourceRequirement],
    unlisted_requirement: ResourceRequirement | None = None,
) -> Fit:
    """Compare total requirements with capacity. `unlisted_requirement` is counted but left out of messages."""
    used = round(sum(requirement.effective for requirement in requirements), 6)
    listed = (need for need in requirements if need.effective and need is not unlisted_requirement)
    users = list(dict.fromkeys(need.name for need in listed))
    shortfall = (
        f"{format_users_need(users)} {format_resource_amount(resource, used, available)}, "
        f"{subject} has {format_resource_value(resource, available)}"
    )
    reason = "" if used <= available else shortfall
    recommended = round(
        sum(max(requirement.advised, requirement.effective) for requirement in requirements), 6
    )
    below_recommended = [need for need in requirements if 0 < need.least <= need.asked < need.advised]
    advice = [
        f"{requirement.name} requests {format_resource_amount(resource, requirement.asked)}, "
        f"recommended: {format_resource_value(resource, requirement.advised)}"
        for requirement in below_recommended
    ]
    if not advice and recommended > available:
        available_text = format_resource_value(resource, available)
        recommended_text = format_resource_amount(resource, recommended)
        user_names = " and ".join(users) if len(users) < 3 else first_few(users)
        advice = [f"{recommended_text} recommended for {user_names}, {available_text} available"]
    return Fit(subject, resource, used, available, reason, advice="" if reason else "; ".join(advice))


def _check_storage(
    machine: Machine, workload_counts: WorkloadCounts, topology: Topology, calculator: RequirementCalculator
) -> Iterator[Fit]:
    loads = list_disk_loads(topology, machine, workload_counts)
    if not loads:
        yield _make_unknown_fit(machine.name, "storage", _SIZE_LABELS["storage"], "disks")
    for load in loads:
        volumes = [
            (workload, count, volume)
            for workload, count in workload_counts
            for volume in list_data_volumes(workload)
            if find_volume_disk(topology, machine, workload, volume) is load.disk
        ]
        fit = _check_disk_space(machine, load, volumes, calculator)
        advice = [
            f"recommended for {workload.name}: {PROFILES[workload.role].disk_advice}; "
            + describe_second_disk(workload)
            for workload, _, volume in volumes
            if volume == DATA_VOLUME and fit.fits and needs_second_disk(topology, workload, machine.name)
        ]
        yield replace(fit, advice="; ".join(filter(None, (fit.advice, *advice))))
    system_disk = next((disk for disk in machine.disks if disk.system), None)
    if system_disk and all(load.disk is not system_disk for load in loads):
        minimum = calculator.for_system(machine, "disk").least
        if system_disk.size < minimum:
            reason = (
                f"Talos needs {humanize_size(minimum, system_disk.size)}, "
                f"{machine.name}'s {system_disk.name} has {humanize_size(system_disk.size)}"
            )
            resource = name_disk_resource("storage", machine, system_disk)
            yield Fit(machine.name, resource, minimum, system_disk.size, reason)


def _check_disk_space(
    machine: Machine,
    load: DiskLoad,
    volumes: Sequence[tuple[Workload, int, str]],
    calculator: RequirementCalculator,
) -> Fit:
    """Check one disk. `volumes` are those on it that hold a workload's data, each with the number of pods."""
    needed = dict(load.claimed)
    recommendations = []
    unsized_workloads = []
    for workload, count, volume in volumes:
        if workload.volume == "local":
            unclaimed_bytes = count * calculator.get_unclaimed_bytes(workload, volume)
            needed[workload.name] = needed.get(workload.name, 0.0) + unclaimed_bytes
        storage = calculator.for_storage(workload, volume)
        request = f"{workload.name} requests {humanize_size(storage.asked)} of storage"
        request += "" if volume == DATA_VOLUME else f" for {volume}"
        if 0 < storage.asked < storage.least:
            recommendations.append(
                f"{request} but already needs {humanize_size(storage.least, storage.asked)}"
            )
        elif 0 < storage.asked < storage.advised:
            recommendations.append(f"{request}, recommended: {humanize_size(storage.advised, storage.asked)}")
        if workload.role and not storage.sources:
            unsized_workloads.append(workload.name)
    requirements = [
        ResourceRequirement(name, asked=size, least=0.0, advised=0.0) for name, size in needed.items()
    ]
    system_disk = next((d for d in machine.disks if d.system), None)
    talos = calculator.for_system(machine, "disk")
    is_largest = load.disk is find_data_disk(machine)
    if load.disk.system or (system_disk is None and is_largest):
        requirements.insert(0, talos)
    resource = name_disk_resource("storage", machine, load.disk)
    fit = _compare_with_capacity(machine.name, resource, load.size, requirements)
    missing_input = (
        f"data size of {', '.join(dict.fromkeys(unsized_workloads))}; add it to the growth table"
        if unsized_workloads
        else ""
    )
    return replace(fit, unknown=missing_input, advice="" if fit.reason else "; ".join(recommendations))


def _is_reported(load: Load) -> bool:
    """Return False for traffic that fits and has no minimum, since the forecast covers it."""
    return bool(load.minimum) or load.is_short or load.is_unknown


def _check_speed(load: Load) -> Fit:
    """Check the IOPS or throughput of a disk, a network interface, or a site's route to the internet."""
    if load.is_short:
        return Fit(load.subject, load.resource, load.needed, load.high, load.describe())
    if load.needed > load.low or not load.low:
        description, key = _SPEED_INPUTS.get(load.quantity, (load.resource, load.quantity))
        return _make_unknown_fit(load.subject, load.resource, description, key)
    requirements = [
        ResourceRequirement(need.name, asked=0.0, least=need.least, advised=need.advised)
        for need in load.needs
    ]
    return _compare_with_capacity(load.subject, load.resource, load.low, requirements)


def _make_unchecked_fit(subject: str, resource: str, missing_input: str) -> Fit:
    return Fit(subject, resource, used=0.0, available=0.0, unknown=missing_input)


def _make_unknown_fit(subject: str, resource: str, description: str, key: str) -> Fit:
    return _make_unchecked_fit(subject, resource, f"{description}; set `{key}` in the spec")


def _check_node_count(topology: Topology) -> Iterator[Fit]:
    """Check the node count against the Kubernetes limit and the number of subnets in the pod CIDR."""
    if not topology.machines:
        return
    subnet_count = 2.0 ** max(0, NODE_CIDR_PREFIX_LENGTH - ip_network(topology.networks.pods).prefixlen)
    count = float(len(topology.machines))
    limit = min(MAX_NODES, subnet_count)
    if subnet_count < count <= MAX_NODES and not all(is_specified(s, "pods") for s in topology.services):
        yield _make_unknown_fit(
            topology.name, "nodes", "pod CIDR (the assumed one is too small)", "networks.pods"
        )
        return
    description = (
        f"the pod CIDR {topology.networks.pods} has subnets for"
        if subnet_count <= MAX_NODES
        else "Kubernetes allows"
    )
    reason = "" if count <= limit else f"the cluster has {count:g} nodes, but {description} only {limit:g}"
    yield Fit(topology.name, "nodes", count, limit, reason)
