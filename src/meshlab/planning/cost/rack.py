"""On-premises costs: servers, colocation, remote hands, switches, uplinks and IP transit."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from meshlab.model import Machine, MachineGroup, Topology
from meshlab.planning.cost.line import GIB, TABLE, Line, hourly, list_priced, paid_at, unpriced
from meshlab.planning.cost.traffic import sent_by
from meshlab.review.interface import stated

if TYPE_CHECKING:
    from meshlab.planning.cost.price_sampling import Draws

INCLUDED_MEMORY = {"16-cores": 128 * GIB, "32-cores": 512 * GIB}
"""Memory included in the ``server-16-cores`` and ``server-32-cores`` prices of ``prices.csv``."""


def colocated(topology: Topology, draws: Draws) -> list[Machine]:
    """Return the machines whose cost is estimated as that of a colocated server.

    They have no price, at least 16 cores and 64 GiB, and a site with a stated uplink. The estimate would be far off
    for anything smaller.
    """
    uplinks = [x for x in topology.links if x.a != x.b and x.bandwidth and stated(x, "bandwidth")]
    sites = {end for link in uplinks for end in (link.a, link.b)}
    return [
        machine
        for machine in list_priced(topology, "rack", draws)
        if machine.cores >= 16
        and machine.memory >= 64e9
        and stated(machine, "cores")
        and machine.site in sites
        and not machine.instance_type
    ]


def rack_lines(topology: Topology, draws: Draws) -> Iterator[Line]:
    """Yield the lines for on-premises machines without an explicit price, switches, uplinks and transit."""
    racked = colocated(topology, draws)
    estimated = {machine.name for machine in racked}
    others = Counter(m.instance_type for m in list_priced(topology, "rack", draws) if m.name not in estimated)
    for instance_type, count in sorted(others.items()):
        name = f"on-premises {instance_type or 'machines'}"
        if draws.priced(instance_type):
            yield hourly(name, instance_type, count, draws)
        else:
            yield unpriced(name, count, "piece", "set the machines' `monthly-cost` in the spec", draws)
    for size, machines in _by_size(racked).items():
        yield from _servers(size, machines, draws)
    if racked:
        monthly = len(racked) * draws.price("remote-hands")
        yield Line("remote hands", len(racked), "server", monthly, draws.sources("price", "remote-hands"))
    if any(paid_at(m, topology) == "rack" for m in topology.machines):
        for item, line in (
            *_uplinks(topology, draws),
            *_transit(topology, draws),
            *_switches(topology, draws),
        ):
            is_priced = racked or draws.stated(item)
            yield (
                line
                if is_priced
                else unpriced(line.item, line.count, line.unit, f"add {item} to {TABLE}", draws)
            )


def _switches(topology: Topology, draws: Draws) -> Iterator[tuple[str, Line]]:
    switches = [group for group in topology.of(MachineGroup) if group.technology == "switch"]
    if switches:
        monthly = len(switches) * draws.price("tor-switch") / draws.price("server-life")
        sources = draws.sources("price", "tor-switch", "server-life")
        yield (
            "tor-switch",
            Line("top-of-rack switches, depreciation", len(switches), "piece", monthly, sources),
        )


def _by_size(racked: Sequence[Machine]) -> dict[str, list[Machine]]:
    """Group servers by the smallest priced size with enough cores, or by core count if there is none."""
    groups: dict[str, list[Machine]] = {}
    for machine in sorted(racked, key=lambda m: m.cores):
        size = next((cores for cores in (16, 32) if machine.cores <= cores), machine.cores)
        groups.setdefault(f"{size}-cores", []).append(machine)
    return groups


def _servers(size: str, machines: Sequence[Machine], draws: Draws) -> Iterator[Line]:
    name = f"servers of {size.replace('-', ' ')}"
    count = len(machines)
    purchase_item = f"server-{size}"
    power_item = f"server-power-{size}"
    if not (draws.priced(purchase_item) and draws.priced(power_item)):
        hint = "set the machines' `monthly-cost` in the spec"
        yield unpriced(name, count, "piece", hint, draws)
        return
    monthly = count * draws.price(purchase_item) / draws.price("server-life")
    yield Line(
        f"{name}, depreciation", count, "piece", monthly, draws.sources("price", purchase_item, "server-life")
    )
    monthly = count * draws.price(power_item) * draws.price("colocation")
    yield Line(
        f"{name}, colocation", count, "piece", monthly, draws.sources("price", power_item, "colocation")
    )
    included = INCLUDED_MEMORY.get(size, INCLUDED_MEMORY["32-cores"])
    extra_gib = sum(max(0.0, machine.memory - included) for machine in machines) / GIB
    if extra_gib:
        monthly = extra_gib * draws.price("server-memory") / draws.price("server-life")
        sources = draws.sources("price", "server-memory", "server-life")
        yield Line(f"more memory in {name}", extra_gib, "GiB", monthly, sources)


def _uplinks(topology: Topology, draws: Draws) -> Iterator[tuple[str, Line]]:
    """Price the port of each data centre's fastest uplink."""
    ports: Counter[str] = Counter()
    for site in topology.sites:
        if site.place == "datacentre":
            bandwidths = [
                link.bandwidth
                for link in topology.links
                if site.name in (link.a, link.b) and link.a != link.b
            ]
            if bandwidths:
                ports["uplink-10g" if max(bandwidths) > 1e9 else "uplink-1g"] += 1
    for item, count in sorted(ports.items()):
        qualifier = "more than" if item == "uplink-10g" else "up to"
        yield (
            item,
            Line(
                f"uplink of the data centre, port of {qualifier} 1 Gbps",
                count,
                "piece",
                count * draws.price(item),
                draws.sources("price", item),
            ),
        )


def _transit(topology: Topology, draws: Draws) -> Iterator[tuple[str, Line]]:
    """Price IP transit for the traffic of on-premises chain nodes."""
    racked = {m.name for m in topology.machines if paid_at(m, topology) == "rack"}
    replicas = [
        w for w in topology.workloads for name in w.machines[: w.replicas] if name in racked and not w.group
    ]
    egress = [sent_by(w, topology, draws) for w in replicas]
    if any(sources for _, sources in egress):
        rate = sum((rate for rate, _ in egress), start=draws.zeros()) * 8 / 1e6
        traffic_sources = dict.fromkeys(text for _, sources in egress for text in sources)
        source = "; ".join([draws.sources("price", "transit"), *traffic_sources])
        yield (
            "transit",
            Line(
                "IP transit of the chains", float(rate.mean()), "Mbps", rate * draws.price("transit"), source
            ),
        )
