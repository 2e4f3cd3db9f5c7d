"""Whether the workloads fit on their machines as they are: cores, memory, storage, disk writes, pods."""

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
    found: list[Fit] = []
    needs = Needs(topology, day)
    media = disks()
    placement = place_on_ready_nodes(topology)
    loads = {
        m.name: [(topology.workload(name), count) for name, count in placement.pods_on(m.name).items()]
        for m in topology.machines
    }
    for machine in topology.machines:
        here = loads[machine.name]
        sized = [_of_machine(machine, here, resource, needs) for resource in ("cores", "memory")]
        sized += [*_storage(machine, here, needs), *_writes(machine, here, topology, needs, media)]
        found += [_as_stated(machine, fit) for fit in sized]
        found += _other_requests(machine, placement)
    return (*found, *_pending(topology, placement), *_network(topology, loads, needs), *_nodes(topology))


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
    """Report unschedulable pods under their workload's name: what all its pods request, and what the placed ones do."""
    scope = scope_of(topology)
    for pending in placement.pending:
        if pending.pinned or scope.reasons(NODES):  # neither proves a shortage
            continue
        workload = topology.workload(pending.workload)
        wanted = len(placement.nodes[workload.name])
        running = placement.running(workload.name)
        for resource in pending.insufficient or ("pods",):
            each = workload.requests[resource]
            yield Fit(
                workload.name, resource, each * wanted, each * running, False, f"cannot schedule {pending}"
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
    """The same of a machine whose size an import had to assume: then nobody knows, and nothing is advised."""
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
    """Gives the bytes of the disk that workloads use."""
    disk = disk_of_data(machine)
    return disk.size if disk else 0.0


def disk_of_data(machine: Machine) -> Disk | None:
    """Gives the disk that workloads use: the largest that is not the system's, else that; None without disks."""
    data = [disk for disk in machine.disks if not disk.system] or list(machine.disks)
    return max(data, key=lambda disk: disk.size, default=None)


def need(users: Sequence[str]) -> str:
    """Gives the beginning of what somebody needs: ``tron needs``, ``ethereum, tron need``."""
    return f"{first_few(users, 6)} {'needs' if len(users) == 1 else 'need'}"


def shown(resource: str, value: float) -> str:
    """Gives an amount of a resource without its name: ``48 GiB``, ``3,000``."""
    if resource in ("memory", "storage", "ephemeral-storage") or resource.startswith("hugepages"):
        return size(value)
    if resource in ("network", "uplink"):
        return rate(value)
    return f"{size(value)}/s" if resource.startswith("throughput") else f"{value:,g}"


def amount(resource: str, value: float) -> str:
    """Gives an amount with the name of the resource: ``48 GiB of memory``, ``18.5 cores``, ``3,000 IOPS on xvda``."""
    joint = " " if resource in ("cores", "pods") or resource.startswith("IOPS") else " of "
    return f"{shown(resource, value)}{joint}{resource.replace(' of ', ' on ')}"


def _of_machine(machine: Machine, loads: Loads, resource: str, needs: Needs) -> Fit:
    taken = [needs.of(pods, resource, count) for pods, count in loads]
    available = float(getattr(machine, resource))
    if not available:
        return _unknown(machine.name, resource, _HOW_MUCH[resource], resource)
    silent = [one.name for one in taken if not one.known]
    system = needs.system(machine, resource)
    if machine.role == "control-plane":
        # Talos' recommendation includes room for add-ons such as CoreDNS, but not for Vault or a blockchain.
        add_ons = sum(one.takes for one in taken if not one.advised)
        system = replace(system, advised=needs.advised(machine, resource) - add_ons)
    quiet = system if machine.role == "worker" and taken else None
    total = _judged(machine.name, resource, available, [system, *taken], quiet)
    least = needs.least(machine, resource)
    reasons = [total.reason] if total.reason and total.used >= least else []
    if not reasons and available < least:
        reasons.append(
            f"Talos needs {amount(resource, least)}, {machine.name} has {shown(resource, available)}"
        )
    reasons += [
        f"{one.name} requests {amount(resource, one.asked)} but needs {shown(resource, one.least)}"
        for one in taken
        if 0 < one.asked < one.least and not total.reason
    ]
    unknown = f"{resource} used by {first_few(silent, 6)}; set `{resource}` in the spec" if silent else ""
    used = max(total.used, least) if available < least else total.used
    return Fit(
        machine.name, resource, used, available, not reasons, "; ".join(reasons), unknown, total.advice
    )


def _judged(
    where: str, resource: str, available: float, taken: Sequence[Need], quiet: Need | None = None
) -> Fit:
    """Holds the sum of what is taken against what there is; who takes next to nothing (`quiet`) is not named."""
    used = round(sum(one.takes for one in taken), 6)
    users = [one.name for one in taken if one.takes and one is not quiet]
    short = f"{need(users)} {amount(resource, used)}, {where} has {shown(resource, available)}"
    reason = "" if used <= available else short
    advised = round(sum(max(one.advised, one.takes) for one in taken), 6)
    scarce = [one for one in taken if 0 < one.least <= one.asked < one.advised]
    advice = [
        f"{one.name} requests {amount(resource, one.asked)}, recommended: {shown(resource, one.advised)}"
        for one in scarce
    ]
    if not advice and advised > available:
        there = shown(resource, available)
        wanted = amount(resource, advised)
        advice = [
            f"{wanted} recommended for {' and '.join(users) if len(users) < 3 else first_few(users)}, {there} available"
        ]
    return Fit(where, resource, used, available, not reason, reason, "", "" if reason else "; ".join(advice))


def _storage(machine: Machine, loads: Loads, needs: Needs) -> Iterator[Fit]:
    data = [needs.storage(pods) for pods, _ in loads]
    taken = []
    for (pods, count), one in zip(loads, data, strict=True):
        unclaimed = (
            max(one.takes, needs.of(pods, "disk").least) - one.asked if pods.volume == "local" else 0.0
        )
        taken.append(Need(pods.name, pods.local_storage(count) + count * unclaimed, 0.0, 0.0))
    disk = disk_of_data(machine)
    system = next((d for d in machine.disks if d.system), None)
    least = needs.system(machine, "disk")
    if disk is None:
        yield _unknown(machine.name, "storage", _HOW_MUCH["storage"], "disks")
        return
    shared = [least] if disk.system or system is None else []
    # Provisioning puts a profile's volumes on one disk; other volumes can use any data disk.
    largest = max((c.size for pods, _ in loads for c in pods.claims if c.type == "local"), default=0.0)
    pooled = 0 < largest <= disk.size and not any(pods.role for pods, _ in loads)
    available = sum(one.size for one in data_disks(machine)) if pooled else disk.size
    found = _judged(machine.name, "storage", available, [*shared, *taken])
    reasons = [found.reason] if found.reason else []
    if system is not None and system is not disk and system.size < least.least:
        reasons.append(
            f"Talos needs {size(least.least)}, {machine.name}'s {system.name} has {size(system.size)}"
        )
    given = []
    silent = []
    for (pods, _), one in zip(loads, data, strict=True):
        if 0 < one.asked < one.least:
            given.append(
                f"{one.name} requests {size(one.asked)} of storage but already needs {size(one.least)}"
            )
        elif 0 < one.asked < one.advised:
            given.append(
                f"{one.name} requests {size(one.asked)} of storage, recommended: {size(one.advised)}"
            )
        if pods.role and PROFILES[pods.role].disk_advice and len(data_disks(machine)) == 1:
            given.append(f"recommended for {one.name}: {PROFILES[pods.role].disk_advice}")
        if pods.role and not one.sources:
            silent.append(one.name)
    unknown = f"data size of {', '.join(silent)}; add it to the growth table" if silent else ""
    advice = "" if reasons else "; ".join(given)
    yield Fit(
        machine.name, "storage", found.used, available, not reasons, "; ".join(reasons), unknown, advice
    )


def _writes(machine: Machine, loads: Loads, topology: Topology, needs: Needs, media: Media) -> Iterator[Fit]:
    """What is written on each disk against what it does: etcd writes on the system's, workloads on that for data."""
    system = next((d for d in machine.disks if d.system), None)
    data = disk_of_data(machine)
    members = any(g.engine == "etcd" and machine.name in g.voters for g in topology.raft_groups)
    for disk in dict.fromkeys(d for d in (system, data) if d):
        for resource in ("iops", "throughput"):
            taken = [needs.etcd(resource)] if members and disk is (system or data) else []
            taken += [
                needs.of(pods, resource, count)
                for pods, count in loads
                if disk is data and pods.volume == "local"
            ]
            taken = [one for one in taken if one.takes]
            if not taken:
                continue
            what = f"{'IOPS' if resource == 'iops' else resource} of {disk.name}"
            does = _does(disk, resource, media)
            if does:
                yield _judged(machine.name, what, does, taken)
            else:
                yield _unknown(machine.name, what, what, resource)


def _does(disk: Disk, resource: str, media: Media) -> float:
    """Gives what a disk does at the least: as provisioned, else as its medium comes; 0 where that is not known."""
    stated = float(getattr(disk, resource))
    row = media.get((disk.medium, resource))
    return stated or (row.low * SCALE[row.unit] if row else 0.0)


def _network(topology: Topology, loads: Mapping[str, Loads], needs: Needs) -> Iterator[Fit]:
    """Check required bandwidth against each machine's interface and each data centre's fastest uplink."""
    for machine in topology.machines:
        yield from _bandwidth(machine.name, "network", machine.network_rate, loads[machine.name], needs)
    for site in topology.sites:
        if site.place == "datacentre":
            inside = {site.name, *(zone.name for zone in topology.zones if zone.site == site.name)}
            uplinks = [x.bandwidth for x in topology.links if (x.a in inside) != (x.b in inside)]
            here = [load for machine in topology.machines_in(site.name) for load in loads[machine.name]]
            yield from _bandwidth(site.name, "uplink", max(uplinks, default=0.0), here, needs)


def _bandwidth(where: str, resource: str, available: float, loads: Loads, needs: Needs) -> Iterator[Fit]:
    # ``bandwidth`` is traffic to the internet; ``network`` stays inside the site.
    quantities = ("bandwidth", "network") if resource == "network" else ("bandwidth",)
    taken = [
        (pods, one) for pods, count in loads for q in quantities if (one := needs.of(pods, q, count)).known
    ]
    if not available and (taken or any(pods.role in CHAINS for pods, _ in loads)):
        what, key = (
            ("network speed", "network-rate")
            if resource == "network"
            else ("uplink bandwidth", "links[].bandwidth")
        )
        yield _unknown(where, resource, what, key)
    elif taken:
        fit = _judged(where, resource, available, [one for _, one in taken])
        modes = sorted({needs.assumed_mode(pods) for pods, _ in taken} - {""})
        if modes and not fit.fits:
            unknown = f"node mode: as a {' or '.join(modes)}, {fit.reason}; set `mode` in the spec"
            fit = replace(fit, fits=True, reason="", unknown=unknown)
        yield fit


def _unknown(where: str, resource: str, what: str, key: str) -> Fit:
    return Fit(where, resource, 0.0, 0.0, True, "", f"{what}; set `{key}` in the spec")


def _nodes(topology: Topology) -> tuple[Fit, ...]:
    """Whether the cluster may have so many nodes: Kubernetes' threshold, and pod networks left in the range."""
    if not topology.machines:
        return ()
    networks = 2.0 ** max(0, NODE_MASK - ip_network(topology.networks.pods).prefixlen)
    count = float(len(topology.machines))
    most = min(MOST_NODES, networks)
    what = (
        f"the pod CIDR {topology.networks.pods} has subnets for"
        if networks <= MOST_NODES
        else "Kubernetes allows"
    )
    reason = "" if count <= most else f"the cluster has {count:g} nodes, but {what} only {most:g}"
    return (Fit(topology.name, "nodes", count, most, count <= most, reason),)
