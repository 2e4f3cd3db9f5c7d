"""What machines of one's own take: servers, racks, hands, switches, and the way to the internet."""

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
"""What a server of the price table comes with, bytes (prices.csv, server-16-cores and server-32-cores)."""


def colocated(topology: Topology, draws: Draws) -> list[Machine]:
    """Return the machines whose cost is estimated as that of a colocated server.

    They have no price, at least 16 cores and 64 GiB, and a site with a stated uplink. The estimate would be far off
    for anything smaller.
    """
    uplinks = [x for x in topology.links if x.a != x.b and x.bandwidth and stated(x, "bandwidth")]
    sites = {end for link in uplinks for end in (link.a, link.b)}
    return [
        m
        for m in list_priced(topology, "rack", draws)
        if m.cores >= 16
        and m.memory >= 64e9
        and stated(m, "cores")
        and m.site in sites
        and not m.instance_type
    ]


def rack_lines(topology: Topology, draws: Draws) -> Iterator[Line]:
    """Yield the lines for on-premises machines without a price of their own, switches, uplinks and transit."""
    racked = colocated(topology, draws)
    estimated = {machine.name for machine in racked}
    others = Counter(m.instance_type for m in list_priced(topology, "rack", draws) if m.name not in estimated)
    for kind, count in sorted(others.items()):
        name = f"on-premises {kind or 'machines'}"
        if draws.priced(kind):
            yield hourly(name, kind, count, draws)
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
            known = racked or draws.stated(item)
            yield (
                line if known else unpriced(line.item, line.count, line.unit, f"add {item} to {TABLE}", draws)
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
    """Servers by the least size of the table that has their cores; larger ones by their own cores."""
    found: dict[str, list[Machine]] = {}
    for machine in sorted(racked, key=lambda m: m.cores):
        size = 16 if machine.cores <= 16 else 32 if machine.cores <= 32 else machine.cores
        found.setdefault(f"{size}-cores", []).append(machine)
    return found


def _servers(size: str, machines: Sequence[Machine], draws: Draws) -> Iterator[Line]:
    name = f"servers of {size.replace('-', ' ')}"
    count = len(machines)
    bought = f"server-{size}"
    power = f"server-power-{size}"
    if not (draws.priced(bought) and draws.priced(power)):
        how = "set the machines' `monthly-cost` in the spec"
        yield unpriced(name, count, "piece", how, draws)
        return
    monthly = count * draws.price(bought) / draws.price("server-life")
    yield Line(
        f"{name}, depreciation", count, "piece", monthly, draws.sources("price", bought, "server-life")
    )
    monthly = count * draws.price(power) * draws.price("colocation")
    yield Line(f"{name}, colocation", count, "piece", monthly, draws.sources("price", power, "colocation"))
    included = INCLUDED_MEMORY.get(size, INCLUDED_MEMORY["32-cores"])
    more = sum(max(0.0, machine.memory - included) for machine in machines) / GIB
    if more:
        monthly = more * draws.price("server-memory") / draws.price("server-life")
        sources = draws.sources("price", "server-memory", "server-life")
        yield Line(f"more memory in {name}", more, "GiB", monthly, sources)


def _uplinks(topology: Topology, draws: Draws) -> Iterator[tuple[str, Line]]:
    """The port of each data centre's widest uplink."""
    ports: Counter[str] = Counter()
    for site in topology.sites:
        if site.place == "datacentre":
            ways = [x.bandwidth for x in topology.links if site.name in (x.a, x.b) and x.a != x.b]
            if ways:
                ports["uplink-10g" if max(ways) > 1e9 else "uplink-1g"] += 1
    for item, count in sorted(ports.items()):
        what = "more than" if item == "uplink-10g" else "up to"
        yield (
            item,
            Line(
                f"uplink of the data centre, port of {what} 1 Gbps",
                count,
                "piece",
                count * draws.price(item),
                draws.sources("price", item),
            ),
        )


def _transit(topology: Topology, draws: Draws) -> Iterator[tuple[str, Line]]:
    """The data centre's way to the internet, by what the chains on its machines move at the median."""
    racked = {m.name for m in topology.machines if paid_at(m, topology) == "rack"}
    loads = [
        w for w in topology.workloads for name in w.machines[: w.replicas] if name in racked and not w.group
    ]
    sent = [sent_by(w, topology, draws) for w in loads]
    if any(sources for _, sources in sent):
        rate = sum((rate for rate, _ in sent), start=draws.zeros()) * 8 / 1e6
        moved = dict.fromkeys(text for _, sources in sent for text in sources)
        source = "; ".join([draws.sources("price", "transit"), *moved])
        yield (
            "transit",
            Line(
                "IP transit of the chains", float(rate.mean()), "Mbps", rate * draws.price("transit"), source
            ),
        )
