"""Whether the workloads fit on their machines as they are: cores, memory, storage, disk writes, pods."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import date
from ipaddress import ip_network

from meshlab.model import Disk, Machine, Topology, Workload
from meshlab.model.components import Application
from meshlab.model.review.interface import stated
from meshlab.model.units import size
from meshlab.planning.capacity.needs import Need, Needs, Pods
from meshlab.planning.tables import SCALE, Row, disks

Media = Mapping[tuple[str, str], Row]
SYSTEM_PODS = {"control-plane": 7, "worker": 3}
"""Static pods, flannel, kube-proxy and a CoreDNS pod, as Talos runs them; three for a worker [E]."""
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
    """Check the CPU, memory, storage, disk performance and pod count of every machine.

    A workload uses its request in the spec or its client's minimum (``data/needs.csv``, ``data/growth.csv``),
    whichever is larger. Data sizes are projected to `day` (default: today). Control-plane nodes also need the
    Talos minimum. Kubernetes' scalability thresholds apply: min(110, 10 x cores) pods per node and 5,000 nodes,
    each with a /24 from the pod CIDR.
    """
    found: list[Fit] = []
    needs, media = Needs(topology, day), disks()
    pods_of: tuple[Pods, ...] = (*topology.workloads, *topology.of(Application))
    for machine in topology.machines:
        begin = len(found)
        loads = [w for w in pods_of if machine.name in w.machines]
        found += [_of_machine(machine, loads, resource, needs) for resource in ("cores", "memory")]
        found += _storage(machine, loads, needs)
        if machine.cores:
            pods, most = float(len(loads) + SYSTEM_PODS[machine.role]), float(min(110, 10 * machine.cores))
            reason = "" if pods <= most else f"{machine.name} needs {pods:g} pods, its pod limit is {most:g}"
            found.append(Fit(machine.name, "pods", pods, most, pods <= most, reason))
        found += _writes(machine, loads, topology, needs, media)
        found[begin:] = [_as_stated(machine, fit) for fit in found[begin:]]
    return (*found, *_unsaid(topology), *_nodes(topology))


def _as_stated(machine: Machine, fit: Fit) -> Fit:
    """The same of a machine whose size an import had to assume: then nobody knows, and nothing is advised."""
    sizes = {"cores": "cores", "pods": "cores", "memory": "memory"}
    assumed = sizes.get(fit.resource, "disks")
    if stated(machine, assumed):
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
    return f"{', '.join(users)} {'needs' if len(users) == 1 else 'need'}"


def shown(resource: str, value: float) -> str:
    """Gives an amount of a resource without its name: ``48 GiB``, ``3,000``."""
    if resource in ("memory", "storage"):
        return size(value)
    return f"{size(value)}/s" if resource.startswith("throughput") else f"{value:,g}"


def amount(resource: str, value: float) -> str:
    """Gives an amount with the name of the resource: ``48 GiB of memory``, ``18.5 cores``, ``3,000 IOPS on xvda``."""
    joint = " " if resource == "cores" or resource.startswith("IOPS") else " of "
    return f"{shown(resource, value)}{joint}{resource.replace(' of ', ' on ')}"


def _of_machine(machine: Machine, loads: Sequence[Pods], resource: str, needs: Needs) -> Fit:
    taken = [needs.of(pods, resource) for pods in loads]
    available = float(getattr(machine, resource))
    if not available:
        return _unknown(machine.name, resource, _HOW_MUCH[resource], resource)
    silent = [one.name for one in taken if not one.known]
    system = needs.system(machine, resource)
    quiet = system if machine.role == "worker" and taken else None
    total = _judged(machine.name, resource, available, [system, *taken], quiet)
    least = needs.least(machine, resource)
    reasons = [total.reason] if total.reason else []
    if not reasons and available < least:
        reasons.append(
            f"Talos needs {amount(resource, least)}, {machine.name} has {shown(resource, available)}"
        )
    reasons += [
        f"{one.name} requests {amount(resource, one.asked)} but needs {shown(resource, one.least)}"
        for one in taken
        if 0 < one.asked < one.least and not total.reason
    ]
    unknown = f"{resource} used by {', '.join(silent)}; set `{resource}` in the spec" if silent else ""
    used = max(total.used, least)
    return Fit(
        machine.name, resource, used, available, not reasons, "; ".join(reasons), unknown, total.advice
    )


def _judged(
    where: str, resource: str, available: float, taken: Sequence[Need], quiet: Need | None = None
) -> Fit:
    """Holds the sum of what is taken against what there is; who takes next to nothing (`quiet`) is not named."""
    used = sum(one.takes for one in taken)
    users = [one.name for one in taken if one.takes and one is not quiet]
    short = f"{need(users)} {amount(resource, used)}, {where} has {shown(resource, available)}"
    reason = "" if used <= available else short
    advised = sum(max(one.advised, one.takes) for one in taken)
    scarce = [one for one in taken if 0 < one.least <= one.asked < one.advised]
    advice = [
        f"{one.name} requests {amount(resource, one.asked)}, recommended: {shown(resource, one.advised)}"
        for one in scarce
    ]
    if not advice and advised > available:
        there, wanted = shown(resource, available), amount(resource, advised)
        advice = [f"{wanted} recommended for {' and '.join(users)}, {there} available"]
    return Fit(where, resource, used, available, not reason, reason, "", "" if reason else "; ".join(advice))


def _storage(machine: Machine, loads: Sequence[Pods], needs: Needs) -> Iterator[Fit]:
    taken = [needs.storage(pods) for pods in loads]
    disk, system = disk_of_data(machine), next((d for d in machine.disks if d.system), None)
    least = needs.system(machine, "disk")
    if disk is None:
        yield _unknown(machine.name, "storage", _HOW_MUCH["storage"], "disks")
        return
    shared = [least] if disk.system or system is None else []
    found = _judged(machine.name, "storage", disk.size, [*shared, *taken])
    reasons = [found.reason] if found.reason else []
    if system is not None and system is not disk and system.size < least.least:
        reasons.append(
            f"Talos needs {size(least.least)}, {machine.name}'s {system.name} has {size(system.size)}"
        )
    given = [
        f"{one.name} requests {size(one.asked)} of storage but already needs {size(one.least)}"
        for one in taken
        if 0 < one.asked < one.least
    ]
    silent = [
        one.name
        for one, pods in zip(taken, loads, strict=True)
        if isinstance(pods, Workload) and not one.sources
    ]
    unknown = f"data size of {', '.join(silent)}; add it to data/growth.csv" if silent else ""
    advice = "" if reasons else "; ".join(given)
    yield Fit(
        machine.name, "storage", found.used, disk.size, not reasons, "; ".join(reasons), unknown, advice
    )


def _writes(
    machine: Machine, loads: Sequence[Pods], topology: Topology, needs: Needs, media: Media
) -> Iterator[Fit]:
    """What is written on each disk against what it does: etcd writes on the system's, workloads on that for data."""
    system, data = next((d for d in machine.disks if d.system), None), disk_of_data(machine)
    members = any(g.engine == "etcd" and machine.name in g.voters for g in topology.raft_groups)
    for disk in dict.fromkeys(d for d in (system, data) if d):
        for resource in ("iops", "throughput"):
            taken = [needs.etcd(resource)] if members and disk is (system or data) else []
            taken += [needs.of(pods, resource) for pods in loads if disk is data]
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


def _unsaid(topology: Topology) -> Iterator[Fit]:
    """What a chain node's traffic cannot be held against, because the spec does not say it."""
    chains = [w for w in topology.workloads if not w.group and w.role != "vault"]
    placed = {name for w in chains for name in w.machines[: w.replicas]}
    for machine in topology.machines:
        if machine.name in placed and not machine.network_rate:
            yield _unknown(machine.name, "network", "network speed", "network-rate")
    for site in topology.sites:
        ways = [x.bandwidth for x in topology.links if site.name in (x.a, x.b) and x.a != x.b]
        inside = any(m.site == site.name and m.name in placed for m in topology.machines)
        if inside and site.place == "datacentre" and not max(ways, default=0.0):
            yield _unknown(site.name, "uplink", "uplink bandwidth", "links[].bandwidth")


def _unknown(where: str, resource: str, what: str, key: str) -> Fit:
    return Fit(where, resource, 0.0, 0.0, True, "", f"{what}; set `{key}` in the spec")


def _nodes(topology: Topology) -> tuple[Fit, ...]:
    """Whether the cluster may have so many nodes: Kubernetes' threshold, and pod networks left in the range."""
    if not topology.machines:
        return ()
    networks = 2.0 ** max(0, NODE_MASK - ip_network(topology.networks.pods).prefixlen)
    count, most = float(len(topology.machines)), min(MOST_NODES, networks)
    what = (
        f"the pod CIDR {topology.networks.pods} has subnets for"
        if networks <= MOST_NODES
        else "Kubernetes allows"
    )
    reason = "" if count <= most else f"the cluster has {count:g} nodes, but {what} only {most:g}"
    return (Fit(topology.name, "nodes", count, most, count <= most, reason),)
