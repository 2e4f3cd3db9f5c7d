"""Sample the current usage and daily growth of each limited resource."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, NamedTuple

from meshlab.model import Disk, Machine, RaftGroup, Topology, Workload
from meshlab.model.inputs import Measurement
from meshlab.planning.capacity.fits import data_disk, disk_of_data
from meshlab.planning.capacity.needs import ETCD, Needs
from meshlab.planning.clients import Kind, kind_of
from meshlab.planning.sampling import Worlds
from meshlab.planning.tables import traffic
from meshlab.planning.usage.limits import (
    ETCD_QUOTA,
    SHARED,
    component_of,
    limit_of,
    measurements,
    resource_name,
)
from meshlab.planning.usage.sampling import line_at, sampled
from meshlab.review.interface import stated

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    from meshlab.planning.cost.price_sampling import Draws

    Samples = NDArray[np.float64]

DAY = 86_400.0
_NOSPACE = "etcd raises NOSPACE and allows only reads and deletes until you compact, defragment and disarm it"
_VOLUME_FULL = "writes to the volume fail"
_NODE_FULL = {
    "cores": "pods compete for CPU",
    "memory": "pods are evicted or OOM-killed",
    "storage": "writes fail; on the system disk, evictions start at 90 %",
}
WIREGUARD_RATE = 3e9
"""Bits per second of one kernel WireGuard tunnel on one core (estimate; range 1.5 to 5 Gbit/s)."""


@dataclass(frozen=True)
class Claim:
    """Samples of the current usage (`used`) and `daily` growth of one limited resource, in `unit`.

    ``source`` cites the usage, and ``growth_sources`` cites each row that `daily` is sampled from.
    """

    subject: str
    resource: str
    unit: str
    used: Samples
    daily: Samples
    limit: float
    consequence: str
    users: tuple[str, ...]
    source: str
    growth_sources: tuple[str, ...]
    measured: bool = False


class _Use(NamedTuple):
    """Samples of an amount and its daily growth, with their sources."""

    used: Samples
    daily: Samples
    source: str
    growth_sources: tuple[str, ...]
    measured: bool = False

    def claim(
        self, subject: str, resource: str, limit: float, consequence: str, users: Sequence[str] = ()
    ) -> Claim:
        unit = "cores" if resource == "cores" else "B"
        user_names = tuple(users) or (subject,)
        return Claim(
            subject, resource, unit, self.used, self.daily, limit, consequence, user_names, *self[2:]
        )


@dataclass(frozen=True)
class Runs:
    """A workload's name and the selector for its table rows."""

    name: str
    kind: Kind


def claims(topology: Topology, worlds: Worlds, sent: Draws) -> Iterator[Claim]:
    """Yield the consumption of every resource for which the topology or the growth table has data.

    `traffic_sampler` samples control-plane traffic, with the same sample count and seed as `sampler`.
    """
    from meshlab.model.scheduling import place

    needs = Needs(topology, worlds.day)
    placement = place(topology)
    consumers_by_name = {w.name: Runs(w.name, kind_of(w, topology)) for w in topology.all_workloads}
    measured: dict[tuple[str, str], list[Measurement]] = {}
    for measurement in measurements(topology):
        measured.setdefault((measurement.subject, measurement.resource), []).append(measurement)
        yield from _measured(topology, measurement, worlds)
    for machine in topology.machines:
        pods = [
            topology.workload(name) for name, n in placement.pods_on(machine.name).items() for _ in range(n)
        ]
        consumers = [consumers_by_name[w.name] for w in pods if not w.group]
        local = [consumers_by_name[w.name] for w in pods if not w.group and w.volume == "local"]
        yield from _disk(machine, local, worlds, measured)
        writers = [w for w in consumers if worlds.knows(w.kind, "writes")]
        disk = disk_of_data(machine)
        if writers and disk is not None and disk.endurance:
            yield _endurance(machine, disk, writers, worlds)
        senders = [w for w in consumers if worlds.knows(w.kind, "traffic")]
        if senders and machine.network_rate:
            yield _traffic(machine.name, "network", machine.network_rate, senders, worlds)
        for resource in ("cores", "memory"):
            if not any(
                measurement.trend.fitted for measurement in measured.get((machine.name, resource), ())
            ):
                growing = [
                    w for w in pods if not any(m.trend.fitted for m in measured.get((w.name, resource), ()))
                ]
                yield from _requests(
                    machine,
                    resource,
                    pods,
                    {w.name: consumers_by_name[w.name] for w in growing},
                    worlds,
                    needs,
                )
    yield from _uplinks(topology, worlds, consumers_by_name)
    yield from _tunnels(topology, worlds, sent)
    for claim in _databases(topology, worlds, consumers_by_name):
        if not any(
            measurement.part in ("", "data") for measurement in measured.get((claim.subject, "storage"), ())
        ):
            yield claim


def _use(kind: Kind, worlds: Worlds, found: Measurement | None = None) -> _Use | None:
    """Return a measured or tabulated data size and its growth.

    A history that is too short is only extended with a growth rate that the user has stated.
    """
    import numpy as np

    if found and found.trend.fitted:
        return _Use(*sampled(found, worlds), found.source, (found.source,), measured=True)
    rows = worlds.rows(kind, "growth")
    sources = worlds.sources(kind, "growth")
    if found:
        if found.resource != "storage" or not any(row.origin for _, row in rows):
            return None
        level = found.trend.level
        return _Use(np.full(worlds.count, level), worlds.daily(kind, "growth", level), found.source, sources)
    if not worlds.knows(kind, "size"):
        return None
    daily = worlds(kind, "growth") if rows else np.zeros(worlds.count)
    return _Use(worlds(kind, "size"), daily, worlds.source(kind, "size"), sources)


def _measured(topology: Topology, found: Measurement, worlds: Worlds) -> Iterator[Claim]:
    limit = limit_of(topology, found)
    component = component_of(topology, found.subject)
    use = _use(Kind(found.subject), worlds, found) if limit else None
    if use is None:
        return
    if line_at(found.trend, worlds.day)[0] <= limit:  # a wide interval is not a present shortage
        use = use._replace(used=use.used.clip(max=limit))
    effect = _NOSPACE if isinstance(component, RaftGroup) else _VOLUME_FULL
    effect = _NODE_FULL[found.resource] if isinstance(component, Machine) else effect
    yield use.claim(found.subject, resource_name(topology, found), limit, effect)


def _disk(
    machine: Machine,
    loads: Sequence[Runs],
    worlds: Worlds,
    measured: Mapping[tuple[str, str], list[Measurement]],
) -> Iterator[Claim]:
    """Yield the data disk unless it is measured: from the machine's own rows, or as the sum of its local volumes."""
    disk = disk_of_data(machine)
    if disk is None or not disk.size or not stated(machine, "disks"):
        return
    if any(disk.system or m.part not in ("/", "/var") for m in measured.get((machine.name, "storage"), ())):
        return
    uses = []
    for consumer in loads:
        volumes = (m for m in measured.get((consumer.name, "storage"), ()) if m.part != SHARED)
        largest = max(volumes, key=lambda m: m.trend.level, default=None)
        if use := _use(consumer.kind, worlds, largest):
            uses.append((consumer.name, use))
    if machine_use := _use(Kind(machine.name, user_rows_only=True), worlds):
        uses = [(machine.name, machine_use)]
    if uses:
        first, *rest = parts = [use for _, use in uses]
        total = _Use(
            sum((use.used for use in rest), start=first.used),
            sum((use.daily for use in rest), start=first.daily),
            "; ".join(use.source for use in parts),
            tuple(dict.fromkeys(text for use in parts for text in use.growth_sources)),
            all(use.measured for use in parts),
        )
        has_chain_node = any(consumer.kind.role for consumer in loads)
        effect = (
            "the chain node stops and must be resynced on a larger disk"
            if has_chain_node
            else _NODE_FULL["storage"]
        )
        yield total.claim(machine.name, "disk space", data_disk(machine), effect, list(dict(uses)))


def _endurance(machine: Machine, disk: Disk, loads: Sequence[Runs], worlds: Worlds) -> Claim:
    import numpy as np

    return Claim(
        machine.name,
        f"endurance of {disk.name}",
        "B",
        np.zeros(worlds.count),
        _sum(worlds, loads, "writes"),
        disk.endurance,
        "the disk exceeds its rated write endurance and must be replaced",
        tuple(consumer.name for consumer in loads),
        "; ".join(worlds.source(consumer.kind, "writes") for consumer in loads),
        _sources(worlds, loads, "writes"),
    )


def _requests(
    machine: Machine,
    resource: str,
    pods: Sequence[Workload],
    runs: Mapping[str, Runs],
    worlds: Worlds,
    needs: Needs,
) -> Iterator[Claim]:
    """Yield the CPU or memory that a machine's pods request or need, if any consumer has a growth row."""
    import numpy as np

    quantity = f"{resource}-growth"
    limit = float(getattr(machine, resource))
    growing = [runs[w.name] for w in pods if w.name in runs and worlds.knows(runs[w.name].kind, quantity)]
    if not growing or not limit or not stated(machine, resource):
        return
    requirements = {w.name: needs.of(w, resource) for w in pods}
    used = needs.system(machine, resource).takes + sum(requirements[w.name].takes for w in pods)
    rates = (worlds.daily(entry.kind, quantity, requirements[entry.name].takes) for entry in growing)
    minimum_sources = [
        text for entry in requirements.values() if entry.least > entry.asked for text in entry.sources
    ]
    sources = _sources(worlds, growing, quantity)
    chain_effects = {
        "cores": "the chain node falls behind",
        "memory": "the chain node is OOM-killed and must catch up",
    }
    is_chain = any(w.role and not w.group for w in pods)
    effect = chain_effects[resource] if is_chain else "pods move to another node or stay Pending"
    daily = sum(rates, start=np.zeros(worlds.count))
    source = "; ".join(dict.fromkeys([*minimum_sources, *sources]))
    yield _Use(np.full(worlds.count, used), daily, source, sources).claim(
        machine.name, resource, limit, effect, list(requirements)
    )


def _traffic(subject: str, what: str, limit: float, loads: Sequence[Runs], worlds: Worlds) -> Claim:
    import numpy as np

    growing = [consumer for consumer in loads if worlds.knows(consumer.kind, "traffic-growth")]
    daily = np.zeros(worlds.count)
    for consumer in growing:
        daily = daily + worlds(consumer.kind, "traffic") * worlds(consumer.kind, "traffic-growth")
    return Claim(
        subject,
        what,
        "bps",
        _sum(worlds, loads, "traffic"),
        daily,
        limit,
        "the chain nodes fall behind"
        if any(consumer.kind.role for consumer in loads)
        else "the link is saturated",
        tuple(dict.fromkeys(consumer.name for consumer in loads)),
        "; ".join(worlds.source(consumer.kind, "traffic") for consumer in loads),
        # Growth is a fraction of the traffic, so the forecast depends on both rows.
        _sources(worlds, growing, "traffic", "traffic-growth"),
    )


def _uplinks(topology: Topology, worlds: Worlds, runs: Mapping[str, Runs]) -> Iterator[Claim]:
    """Yield each data centre's uplink, assuming that its fastest external link also carries the chain traffic."""
    for site in topology.sites:
        if site.place != "datacentre":
            continue
        bandwidths = [
            link.bandwidth for link in topology.links if site.name in (link.a, link.b) and link.a != link.b
        ]
        site_machines = {m.name for m in topology.machines if m.site == site.name}
        # Count every replica at the site, since each one syncs the chain independently.
        consumers = [
            runs[w.name]
            for w in topology.workloads
            for name in w.machines[: w.replicas]
            if name in site_machines and worlds.knows(runs[w.name].kind, "traffic")
        ]
        fastest = max(bandwidths, default=0.0)
        if consumers and fastest:
            yield _traffic(site.name, "uplink", fastest, consumers, worlds)


def _tunnels(topology: Topology, worlds: Worlds, sent: Draws) -> Iterator[Claim]:
    """Yield the WireGuard load of a control-plane node that leads every Raft group and serves every watch.

    Chain traffic bypasses the tunnel.
    """
    import numpy as np

    control_plane = topology.control_plane
    if topology.overlay is None or not control_plane or not topology.raft_groups:
        return
    from meshlab.planning.cost.traffic import led, watched

    groups = [g for g in topology.raft_groups if control_plane[0].name in g.voters]
    bits = 8 * sum((led(topology, g, sent) for g in groups), start=watched(topology, sent))
    yield Claim(
        control_plane[0].name,
        "WireGuard, one core",
        "bps",
        bits,
        np.zeros(worlds.count),
        WIREGUARD_RATE,
        "encryption delays Raft and watch traffic",
        tuple(g.name for g in groups),
        f"E.wireguard kernel_throughput_per_core [E]: 3 Gbit/s; {traffic()['etcd-entry'].source}",
        (),
    )


def _databases(topology: Topology, worlds: Worlds, runs: Mapping[str, Runs]) -> Iterator[Claim]:
    import numpy as np

    for group in topology.raft_groups:
        if group.engine == "etcd" and (use := _use(ETCD, worlds)):
            if size := group.database_size:
                daily = worlds.daily(ETCD, "growth", size)
                use = _Use(np.full(worlds.count, size), daily, "`database-size` [T]", use.growth_sources)
            quota = "configured quota [T]" if group.quota else "A.etcd quota_backend_bytes_default [S]"
            use = use._replace(source=f"{use.source}; {quota}")
            yield use.claim(group.name, "database quota", group.quota or ETCD_QUOTA, _NOSPACE)
    for workload in topology.all_workloads:
        # A chain node's local volume can fill its whole disk, which `_sample_disk_space` covers.
        bounded = workload.group or not workload.role or workload.volume != "local"
        limit = workload.claims[0].size if workload.claims else 0.0
        if bounded and limit and (use := _use(runs[workload.name].kind, worlds)):
            effect = "writes fail because Raft cannot append to its log" if workload.group else _VOLUME_FULL
            yield use.claim(workload.name, "volume", limit, effect)


def _sum(worlds: Worlds, loads: Sequence[Runs], quantity: str) -> Samples:
    import numpy as np

    values = (worlds(w.kind, quantity) for w in loads if worlds.knows(w.kind, quantity))
    return sum(values, start=np.zeros(worlds.count))


def _sources(worlds: Worlds, loads: Sequence[Runs], *quantities: str) -> tuple[str, ...]:
    """Return the distinct sources of these quantities for these workloads."""
    sources = (text for w in loads for quantity in quantities for text in worlds.sources(w.kind, quantity))
    return tuple(dict.fromkeys(sources))
