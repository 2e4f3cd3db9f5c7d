"""What claims a limited resource: how much of it is used in each world, how fast that grows, where it ends."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from meshlab.model import Disk, Machine, Topology
from meshlab.planning.capacity.fits import data_disk, disk_of_data
from meshlab.planning.capacity.needs import ETCD, Needs
from meshlab.planning.clients import Kind, kind_of
from meshlab.planning.tables import traffic
from meshlab.planning.worlds import Worlds

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    from meshlab.planning.cost.draws import Draws

    Samples = NDArray[np.float64]

DAY = 86_400.0
ETCD_QUOTA = 2_147_483_648.0
"""Bytes; etcd's default --quota-backend-bytes."""
WIREGUARD_RATE = 3e9
"""Bits per second of one kernel WireGuard tunnel on one core (estimate; range 1.5 to 5 Gbit/s)."""


@dataclass(frozen=True)
class Claim:
    """One limited resource of one machine or group, in every world: `used` now, `daily` growth, in `unit`.

    ``source`` is the provenance of what is used, ``growth_sources`` that of each row that `daily` is drawn from.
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


@dataclass(frozen=True)
class Runs:
    """A workload by its name, and whose rows of the tables are its own."""

    name: str
    kind: Kind


def claims(topology: Topology, worlds: Worlds, sent: Draws) -> Iterator[Claim]:
    """Gives every claim that the topology and the table of growth have numbers for.

    Parameters
    ----------
    sent
        What the control plane itself sends, in as many worlds of the same seed.
    """
    needs = Needs(topology, worlds.day)
    runs = {w.name: Runs(w.name, kind_of(w, topology)) for w in topology.workloads}
    for machine in topology.machines:
        here = [w for w in topology.workloads if machine.name in w.machines[: w.replicas] and not w.group]
        loads = [runs[w.name] for w in here]
        grown = [w for w in loads if worlds.knows(w.kind, "size")]
        if grown and machine.disks:
            yield _disk(machine, grown, worlds)
        worn = [w for w in loads if worlds.knows(w.kind, "writes")]
        disk = disk_of_data(machine)
        if worn and disk is not None and disk.endurance:
            yield _endurance(machine, disk, worn, worlds)
        busy = [w for w in loads if worlds.knows(w.kind, "traffic")]
        if busy and machine.network_rate:
            yield _traffic(machine.name, "network", machine.network_rate, busy, worlds)
        yield from _taken(topology, machine, worlds, runs, needs)
    yield from _uplinks(topology, worlds, runs)
    yield from _tunnels(topology, worlds, sent)
    yield from _databases(topology, worlds, runs)


def _disk(machine: Machine, loads: Sequence[Runs], worlds: Worlds) -> Claim:
    return Claim(
        machine.name,
        "disk space",
        "B",
        _sum(worlds, loads, "size"),
        _sum(worlds, loads, "growth"),
        data_disk(machine),
        "the chain node stops and must be resynced on a larger disk",
        tuple(w.name for w in loads),
        "; ".join(worlds.source(w.kind, "size") for w in loads),
        _sources(worlds, loads, "growth"),
    )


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
        tuple(w.name for w in loads),
        "; ".join(worlds.source(w.kind, "writes") for w in loads),
        _sources(worlds, loads, "writes"),
    )


def _taken(
    topology: Topology, machine: Machine, worlds: Worlds, runs: Mapping[str, Runs], needs: Needs
) -> Iterator[Claim]:
    """Cores and memory: what is asked for or needed, and the share by which that has to grow with the chains."""
    import numpy as np

    here = [w for w in topology.workloads if machine.name in w.machines[: w.replicas]]
    for resource, quantity, consequence in (
        ("cores", "cores-growth", "the chain node falls behind"),
        ("memory", "memory-growth", "the chain node is OOM-killed and must catch up"),
    ):
        limit = float(getattr(machine, resource))
        taken = {w.name: needs.of(w, resource) for w in here}
        grown = [runs[w.name] for w in here if not w.group and worlds.knows(runs[w.name].kind, quantity)]
        grown = [one for one in grown if taken[one.name].takes]
        if not grown or not limit:
            continue
        used = needs.system(machine, resource).takes + sum(one.takes for one in taken.values())
        daily = np.zeros(worlds.count)
        for one in grown:
            daily = daily + worlds(one.kind, quantity) * taken[one.name].takes
        needed = [text for one in taken.values() if one.least > one.asked for text in one.sources]
        growing = [worlds.source(one.kind, quantity) for one in grown]
        yield Claim(
            machine.name,
            resource,
            "B" if resource == "memory" else "cores",
            np.full(worlds.count, used),
            daily,
            limit,
            consequence,
            tuple(w.name for w in here),
            "; ".join(dict.fromkeys([*needed, *growing])),
            _sources(worlds, grown, quantity),
        )


def _traffic(subject: str, what: str, limit: float, loads: Sequence[Runs], worlds: Worlds) -> Claim:
    import numpy as np

    growing = [w for w in loads if worlds.knows(w.kind, "traffic-growth")]
    daily = np.zeros(worlds.count)
    for w in growing:
        daily = daily + worlds(w.kind, "traffic") * worlds(w.kind, "traffic-growth")
    return Claim(
        subject,
        what,
        "bps",
        _sum(worlds, loads, "traffic"),
        daily,
        limit,
        "the chain nodes fall behind",
        tuple(dict.fromkeys(w.name for w in loads)),
        "; ".join(worlds.source(w.kind, "traffic") for w in loads),
        # What is added in a year is a share of the traffic: both are in the date.
        _sources(worlds, growing, "traffic", "traffic-growth"),
    )


def _uplinks(topology: Topology, worlds: Worlds, runs: Mapping[str, Runs]) -> Iterator[Claim]:
    """A data centre's uplink: the largest link that leaves it carries its chain traffic too."""
    for site in topology.sites:
        if site.place != "datacentre":
            continue
        out = [
            link.bandwidth for link in topology.links if site.name in (link.a, link.b) and link.a != link.b
        ]
        inside = {m.name for m in topology.machines if m.site == site.name}
        # One entry for each replica there: each of them follows the chain by itself.
        loads = [
            runs[w.name]
            for w in topology.workloads
            for name in w.machines[: w.replicas]
            if name in inside and worlds.knows(runs[w.name].kind, "traffic")
        ]
        widest = max(out, default=0.0)
        if loads and widest:
            yield _traffic(site.name, "uplink", widest, loads, worlds)


def _tunnels(topology: Topology, worlds: Worlds, sent: Draws) -> Iterator[Claim]:
    """The busiest master's WireGuard: it leads every raft group and serves every watch; chain traffic goes outside."""
    import numpy as np

    masters = topology.control_plane
    if topology.overlay is None or not masters or not topology.raft_groups:
        return
    from meshlab.planning.cost.traffic import led, watched

    groups = [g for g in topology.raft_groups if masters[0].name in g.voters]
    bits = 8 * sum((led(topology, g, sent) for g in groups), start=watched(topology, sent))
    yield Claim(
        masters[0].name,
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
    for group in topology.raft_groups:
        if group.engine == "etcd" and worlds.knows(ETCD, "size"):
            yield Claim(
                group.name,
                "database quota",
                "B",
                worlds(ETCD, "size"),
                worlds(ETCD, "growth"),
                group.quota or ETCD_QUOTA,
                "etcd raises NOSPACE and allows only reads and deletes until you compact, defragment and disarm it",
                (group.name,),
                f"{worlds.source(ETCD, 'size')}; "
                + ("configured quota [T]" if group.quota else "A.etcd quota_backend_bytes_default [S]"),
                worlds.sources(ETCD, "growth"),
            )
    for workload in topology.workloads:
        name = runs[workload.name].kind
        if workload.group and workload.storage and worlds.knows(name, "size"):
            yield Claim(
                workload.name,
                "volume",
                "B",
                worlds(name, "size"),
                worlds(name, "growth"),
                workload.storage,
                "writes fail because Raft cannot append to its log",
                (workload.name,),
                worlds.source(name, "size"),
                worlds.sources(name, "growth"),
            )


def _sum(worlds: Worlds, loads: Sequence[Runs], quantity: str) -> Samples:
    import numpy as np

    known = (worlds(w.kind, quantity) for w in loads if worlds.knows(w.kind, quantity))
    return sum(known, start=np.zeros(worlds.count))


def _sources(worlds: Worlds, loads: Sequence[Runs], *quantities: str) -> tuple[str, ...]:
    """Gives the provenances of these quantities of these workloads, each once."""
    found = (text for w in loads for quantity in quantities for text in worlds.sources(w.kind, quantity))
    return tuple(dict.fromkeys(found))
