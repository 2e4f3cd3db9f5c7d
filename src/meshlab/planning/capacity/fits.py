"""Check whether workloads fit their machines today: CPU, memory, storage, disk I/O, bandwidth and pod count."""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import date
from ipaddress import ip_network

from meshlab.model import Disk, Machine, Topology, Workload
from meshlab.model.profiles import CHAINS, PROFILES
from meshlab.model.scheduling import Placement
from meshlab.model.scheduling.compiled import UNREAD
from meshlab.model.scheduling.placement import place_on_ready_nodes
from meshlab.model.scheduling.redundancy import first_few
from meshlab.model.scope import NODES, scope_of
from meshlab.model.units import rate, size
from meshlab.planning.capacity.needs import Need, Needs
from meshlab.planning.tables import SCALE, Row, disks
from meshlab.review.interface import stated
from meshlab.review.storage.disks import data_disks

Media = Mapping[tuple[str, str], Row]
Loads = Sequence[tuple[Workload, int]]
"""The workloads on one machine, each with its number of pods there."""
MOST_NODES = 5_000.0
NODE_MASK = 24
_HOW_MUCH = {"cores": "CPU core count", "memory": "memory size", "storage": "disk sizes"}


@dataclass(frozen=True)
class Fit:
    """Whether a machine (or the cluster) has enough of one resource; `reason` describes any shortfall.

    ``unknown`` names missing inputs that prevented a full check; ``advice`` flags less than the recommended amount.
    """

    machine: str
    resource: str
    used: float
    available: float
    fits: bool
    reason: str
    unknown: str = ""
    advice: str = ""


def fits(topology: Topology, day: date | None = None) -> tuple[Fit, ...]:
    """Check that every pod has a node, and the CPU, memory, storage, bandwidth and pod count of every machine.

    Pods are placed by `meshlab.model.scheduling.place`. Each uses its request or its minimum in the requirements
    table, whichever is larger; `Fit.used` includes what the node reserves. Only local volumes use a machine's disks,
    with data sizes projected to `day` (default: today). A cluster has at most 5,000 nodes, each with a /24 pod subnet.

    Examples
    --------
    >>> from meshlab.model.spec import reference
    >>> {fit.fits for fit in fits(reference()) if fit.resource == "memory"}
    {True}
    """
    results: list[Fit] = []
    needs = Needs(topology, day)
    media = disks()
    placement = place_on_ready_nodes(topology)
    loads = {
        m.name: [(topology.workload(name), count) for name, count in placement.pods_on(m.name).items()]
        for m in topology.machines
    }
    for machine in topology.machines:
        local_loads = loads[machine.name]
        machine_fits = [
            _of_machine(machine, local_loads, resource, needs) for resource in ("cores", "memory")
        ]
        machine_fits += [
            *_storage(machine, local_loads, needs),
            *_writes(machine, local_loads, topology, needs, media),
        ]
        results += [_as_stated(machine, fit) for fit in machine_fits]
        results += _other_requests(machine, placement)
    return (*results, *_pending(topology, placement), *_network(topology, loads, needs), *_nodes(topology))


def _other_requests(machine: Machine, placement: Placement) -> Iterator[Fit]:
    """Check the pod limit, ephemeral storage and extended resources."""
    limits = placement.allocatable(machine.name)
    for resource, used in placement.requested(machine.name).items():
        limit = limits[resource]
        if resource in ("cores", "memory") or not (used or resource == "pods"):
            continue
        if math.isinf(limit):
            yield _unknown(
                machine.name,
                resource,
                f"allocatable {resource}",
                resource if resource == "ephemeral-storage" else "extended-resources",
            )
        else:
            reason = f"{machine.name} needs {amount(resource, used)}, its limit is {shown(resource, limit)}"
            yield Fit(machine.name, resource, used, limit, used <= limit, reason if used > limit else "")


def _pending(topology: Topology, placement: Placement) -> Iterator[Fit]:
    """Report each workload with unschedulable pods, comparing its total requests with those of its placed pods."""
    scope = scope_of(topology)
    for pending in placement.pending:
        if pending.pinned or scope.reasons(NODES):  # neither proves a shortage
            continue
        workload = topology.workload(pending.workload)
        wanted = len(placement.nodes[workload.name])
        running = placement.running(workload.name)
        for resource in pending.insufficient or ("pods",):
            per_pod = workload.requests[resource]
            yield Fit(
                workload.name,
                resource,
                per_pod * wanted,
                per_pod * running,
                False,
                f"cannot schedule {pending}",
            )
    sizes = [
        f"storage of {w.name}"
        for w in topology.applications
        if w.volume == "local" and not stated(w, "storage")
    ]
    if scope.missing:
        unread = "the part of the cluster that was not imported; read it with `meshlab init --from-cluster`"
        yield Fit(topology.name, "workloads", 0.0, 0.0, True, "", unread)
    if assumed := [text for text in (*placement.assumptions, *sizes) if text not in UNREAD.values()]:
        yield Fit(
            topology.name, "workloads", 0.0, 0.0, True, "", f"{first_few(assumed, 6)}; state them in the spec"
        )


def _as_stated(machine: Machine, fit: Fit) -> Fit:
    """Mark a result as uncertain if the machine's size was assumed during import."""
    sizes = {"cores": "cores", "memory": "memory"}
    assumed = sizes.get(fit.resource, "disks")
    if stated(machine, assumed) or not getattr(machine, assumed):
        return fit
    if fit.reason:
        return replace(fit, reason=f"{fit.reason} (size assumed during import)")
    unknown = (
        f"{_HOW_MUCH[fit.resource]} (assumed); set `{assumed}` in the spec"
        if fit.resource in _HOW_MUCH
        else ""
    )
    return replace(fit, unknown="; ".join(filter(None, (fit.unknown, unknown))), advice="")


def data_disk(machine: Machine) -> float:
    disk = disk_of_data(machine)
    return disk.size if disk else 0.0


def disk_of_data(machine: Machine) -> Disk | None:
    """Return the largest non-system disk, falling back to the system disk; None if there are no disks."""
    data = [disk for disk in machine.disks if not disk.system] or list(machine.disks)
    return max(data, key=lambda disk: disk.size, default=None)


def need(users: Sequence[str]) -> str:
    """Return the start of a sentence: ``tron needs`` or ``ethereum, tron need``."""
    return f"{first_few(users, 6)} {'needs' if len(users) == 1 else 'need'}"


def shown(resource: str, value: float) -> str:
    """Format an amount without the resource name: ``48 GiB``, ``3,000``."""
    if resource in ("memory", "storage", "ephemeral-storage") or resource.startswith("hugepages"):
        return size(value)
    if resource in ("network", "uplink"):
        return rate(value)
    return f"{size(value)}/s" if resource.startswith("throughput") else f"{value:,g}"


def amount(resource: str, value: float) -> str:
    """Format an amount with the resource name: ``48 GiB of memory``, ``18.5 cores``, ``3,000 IOPS on xvda``."""
    separator = " " if resource in ("cores", "pods") or resource.startswith("IOPS") else " of "
    return f"{shown(resource, value)}{separator}{resource.replace(' of ', ' on ')}"


def _of_machine(machine: Machine, loads: Loads, resource: str, needs: Needs) -> Fit:
    requirements = [needs.of(workload, resource, count) for workload, count in loads]
    available = float(getattr(machine, resource))
    if not available:
        return _unknown(machine.name, resource, _HOW_MUCH[resource], resource)
    unsized = [requirement.name for requirement in requirements if not requirement.known]
    system = needs.system(machine, resource)
    if machine.role == "control-plane":
        # Talos' recommendation allows for add-ons such as CoreDNS, but not for Vault or a blockchain.
        add_ons = sum(requirement.takes for requirement in requirements if not requirement.advised)
        system = replace(system, advised=needs.advised(machine, resource) - add_ons)
    unlisted = system if machine.role == "worker" and requirements else None
    total = _judged(machine.name, resource, available, [system, *requirements], unlisted)
    minimum = needs.least(machine, resource)
    reasons = [total.reason] if total.reason and total.used >= minimum else []
    if not reasons and available < minimum:
        reasons.append(
            f"Talos needs {amount(resource, minimum)}, {machine.name} has {shown(resource, available)}"
        )
    reasons += [
        f"{requirement.name} requests {amount(resource, requirement.asked)} "
        f"but needs {shown(resource, requirement.least)}"
        for requirement in requirements
        if 0 < requirement.asked < requirement.least and not total.reason
    ]
    unknown = f"{resource} used by {first_few(unsized, 6)}; set `{resource}` in the spec" if unsized else ""
    used = max(total.used, minimum) if available < minimum else total.used
    return Fit(
        machine.name, resource, used, available, not reasons, "; ".join(reasons), unknown, total.advice
    )


def _judged(
    where: str, resource: str, available: float, taken: Sequence[Need], quiet: Need | None = None
) -> Fit:
    """Compare total requirements with capacity. `unlisted` is a minor consumer that messages leave out."""
    used = round(sum(requirement.takes for requirement in taken), 6)
    users = [requirement.name for requirement in taken if requirement.takes and requirement is not quiet]
    shortfall = f"{need(users)} {amount(resource, used)}, {where} has {shown(resource, available)}"
    reason = "" if used <= available else shortfall
    recommended = round(sum(max(requirement.advised, requirement.takes) for requirement in taken), 6)
    below_recommended = [
        requirement
        for requirement in taken
        if 0 < requirement.least <= requirement.asked < requirement.advised
    ]
    advice = [
        f"{requirement.name} requests {amount(resource, requirement.asked)}, "
        f"recommended: {shown(resource, requirement.advised)}"
        for requirement in below_recommended
    ]
    if not advice and recommended > available:
        available_text = shown(resource, available)
        recommended_text = amount(resource, recommended)
        user_names = " and ".join(users) if len(users) < 3 else first_few(users)
        advice = [f"{recommended_text} recommended for {user_names}, {available_text} available"]
    return Fit(where, resource, used, available, not reason, reason, "", "" if reason else "; ".join(advice))


def _storage(machine: Machine, loads: Loads, needs: Needs) -> Iterator[Fit]:
    volumes = [needs.storage(workload) for workload, _ in loads]
    requirements = []
    for (workload, count), requirement in zip(loads, volumes, strict=True):
        unclaimed = (
            max(requirement.takes, needs.of(workload, "disk").least) - requirement.asked
            if workload.volume == "local"
            else 0.0
        )
        requirements.append(Need(workload.name, workload.local_storage(count) + count * unclaimed, 0.0, 0.0))
    disk = disk_of_data(machine)
    system = next((d for d in machine.disks if d.system), None)
    talos_requirement = needs.system(machine, "disk")
    if disk is None:
        yield _unknown(machine.name, "storage", _HOW_MUCH["storage"], "disks")
        return
    shared = [talos_requirement] if disk.system or system is None else []
    # Provisioning puts a profile's volumes on one disk; other volumes can use any data disk.
    largest = max(
        (c.size for workload, _ in loads for c in workload.claims if c.type == "local"), default=0.0
    )
    pooled = 0 < largest <= disk.size and not any(workload.role for workload, _ in loads)
    available = sum(member.size for member in data_disks(machine)) if pooled else disk.size
    fit = _judged(machine.name, "storage", available, [*shared, *requirements])
    reasons = [fit.reason] if fit.reason else []
    if system is not None and system is not disk and system.size < talos_requirement.least:
        reasons.append(
            f"Talos needs {size(talos_requirement.least)}, {machine.name}'s {system.name} has {size(system.size)}"
        )
    recommendations = []
    unsized = []
    for (workload, _), requirement in zip(loads, volumes, strict=True):
        if 0 < requirement.asked < requirement.least:
            recommendations.append(
                f"{requirement.name} requests {size(requirement.asked)} of storage "
                f"but already needs {size(requirement.least)}"
            )
        elif 0 < requirement.asked < requirement.advised:
            recommendations.append(
                f"{requirement.name} requests {size(requirement.asked)} of storage, "
                f"recommended: {size(requirement.advised)}"
            )
        if workload.role and PROFILES[workload.role].disk_advice and len(data_disks(machine)) == 1:
            recommendations.append(
                f"recommended for {requirement.name}: {PROFILES[workload.role].disk_advice}"
            )
        if workload.role and not requirement.sources:
            unsized.append(requirement.name)
    unknown = f"data size of {', '.join(unsized)}; add it to the growth table" if unsized else ""
    advice = "" if reasons else "; ".join(recommendations)
    yield Fit(machine.name, "storage", fit.used, available, not reasons, "; ".join(reasons), unknown, advice)


def _writes(machine: Machine, loads: Loads, topology: Topology, needs: Needs, media: Media) -> Iterator[Fit]:
    """Check IOPS and throughput. etcd writes to the system disk, and workloads to the data disk."""
    system = next((d for d in machine.disks if d.system), None)
    data = disk_of_data(machine)
    runs_etcd = any(g.engine == "etcd" and machine.name in g.voters for g in topology.raft_groups)
    for disk in dict.fromkeys(d for d in (system, data) if d):
        for resource in ("iops", "throughput"):
            requirements = [needs.etcd(resource)] if runs_etcd and disk is (system or data) else []
            requirements += [
                needs.of(workload, resource, count)
                for workload, count in loads
                if disk is data and workload.volume == "local"
            ]
            requirements = [requirement for requirement in requirements if requirement.takes]
            if not requirements:
                continue
            description = f"{'IOPS' if resource == 'iops' else resource} of {disk.name}"
            capacity = _does(disk, resource, media)
            if capacity:
                yield _judged(machine.name, description, capacity, requirements)
            else:
                yield _unknown(machine.name, description, description, resource)


def _does(disk: Disk, resource: str, media: Media) -> float:
    """Return a disk's provisioned performance, else the minimum for its medium, else 0."""
    provisioned = float(getattr(disk, resource))
    row = media.get((disk.medium, resource))
    return provisioned or (row.low * SCALE[row.unit] if row else 0.0)


def _network(topology: Topology, loads: Mapping[str, Loads], needs: Needs) -> Iterator[Fit]:
    """Check required bandwidth against each machine's interface and each data centre's fastest uplink."""
    for machine in topology.machines:
        yield from _bandwidth(machine.name, "network", machine.network_rate, loads[machine.name], needs)
    for site in topology.sites:
        if site.place == "datacentre":
            inside = {site.name, *(zone.name for zone in topology.zones if zone.site == site.name)}
            uplinks = [link.bandwidth for link in topology.links if (link.a in inside) != (link.b in inside)]
            local_loads = [
                load for machine in topology.machines_in(site.name) for load in loads[machine.name]
            ]
            yield from _bandwidth(site.name, "uplink", max(uplinks, default=0.0), local_loads, needs)


def _bandwidth(where: str, resource: str, available: float, loads: Loads, needs: Needs) -> Iterator[Fit]:
    # ``bandwidth`` is traffic to the internet; ``network`` stays inside the site.
    quantities = ("bandwidth", "network") if resource == "network" else ("bandwidth",)
    requirements = [
        (workload, requirement)
        for workload, count in loads
        for q in quantities
        if (requirement := needs.of(workload, q, count)).known
    ]
    if not available and (requirements or any(workload.role in CHAINS for workload, _ in loads)):
        description, key = (
            ("network speed", "network-rate")
            if resource == "network"
            else ("uplink bandwidth", "links[].bandwidth")
        )
        yield _unknown(where, resource, description, key)
    elif requirements:
        fit = _judged(where, resource, available, [requirement for _, requirement in requirements])
        modes = sorted({needs.assumed_mode(workload) for workload, _ in requirements} - {""})
        if modes and not fit.fits:
            unknown = f"node mode: as a {' or '.join(modes)}, {fit.reason}; set `mode` in the spec"
            fit = replace(fit, fits=True, reason="", unknown=unknown)
        yield fit


def _unknown(where: str, resource: str, what: str, key: str) -> Fit:
    return Fit(where, resource, 0.0, 0.0, True, "", f"{what}; set `{key}` in the spec")


def _nodes(topology: Topology) -> tuple[Fit, ...]:
    """Check the node count against the Kubernetes limit and the number of subnets in the pod CIDR."""
    if not topology.machines:
        return ()
    subnet_count = 2.0 ** max(0, NODE_MASK - ip_network(topology.networks.pods).prefixlen)
    count = float(len(topology.machines))
    limit = min(MOST_NODES, subnet_count)
    description = (
        f"the pod CIDR {topology.networks.pods} has subnets for"
        if subnet_count <= MOST_NODES
        else "Kubernetes allows"
    )
    reason = "" if count <= limit else f"the cluster has {count:g} nodes, but {description} only {limit:g}"
    return (Fit(topology.name, "nodes", count, limit, count <= limit, reason),)
