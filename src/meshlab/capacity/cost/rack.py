"""On-premises costs: servers, colocation, remote hands, switches, uplinks and IP transit.

A `PriceSampler` draws Monte Carlo samples from the rows of the price table, so each amount in USD is an array.
A purchase is depreciated over the months of the row ``server-life``.
"""

import math
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace

from meshlab.capacity.cost.line import (
    GIB,
    MONTHLY_COST_HINT,
    USER_PRICES_LABEL,
    BillLine,
    find_list_priced_machines,
    has_explicit_price,
    make_depreciation_line,
    make_hourly_line,
    make_monthly_line,
    make_unpriced_line,
)
from meshlab.capacity.cost.offers import find_purchase_cost, is_rented
from meshlab.capacity.cost.price_sampling import PriceSampler
from meshlab.capacity.cost.traffic import sample_outgoing_traffic
from meshlab.model import Machine, MachineGroup, Topology
from meshlab.model.hardware.billing import get_billing_category
from meshlab.model.network.internet import get_internet_routes
from meshlab.review.interface import is_specified

INCLUDED_MEMORY_BYTES = {"16-cores": 128 * GIB, "32-cores": 512 * GIB}
"""Memory included in the ``server-16-cores`` and ``server-32-cores`` prices of ``prices.csv``."""
INCLUDED_DISK_BYTES = 0.96e12
"""The size of the data disk that those prices include."""


def is_server_sized(machine: Machine) -> bool:
    """Return whether the bundled server prices suit a machine. They would be far off for a smaller one."""
    return (
        machine.cores >= 16
        and machine.memory >= 64e9
        and is_specified(machine, "cores")
        and not machine.instance_type
    )


def _is_on_premises(machine: Machine, topology: Topology) -> bool:
    """Return whether the owner pays for a machine's space, power and network."""
    return get_billing_category(machine, topology) == "rack" and not is_rented(machine, topology)


def _list_colocated_servers(topology: Topology) -> list[Machine]:
    """Return the on-premises machines with at least 16 cores and 64 GiB, in a site with a stated uplink."""
    sites = {
        site
        for site, uplinks in get_internet_routes(topology).uplinks.items()
        if any(uplink.bandwidth and is_specified(uplink, "bandwidth") for uplink in uplinks)
    }
    return [
        machine
        for machine in topology.machines
        if machine.site in sites
        and not machine.host
        and is_server_sized(machine)
        and _is_on_premises(machine, topology)
    ]


def find_colocated_machines(topology: Topology, sampler: PriceSampler) -> list[Machine]:
    """Return the machines whose cost is estimated as that of a colocated server, because they have no price."""
    return [m for m in _list_colocated_servers(topology) if not has_explicit_price(m, sampler)]


def price_on_premises(topology: Topology, sampler: PriceSampler) -> Iterator[BillLine]:
    """Yield the lines for on-premises machines without an explicit price, switches, uplinks and transit."""
    sites_with_rent = {site.name for site in topology.sites if has_explicit_price(site, sampler)}
    colocated_machines = find_colocated_machines(topology, sampler)
    colocated_names = {machine.name for machine in colocated_machines}
    others = [
        m
        for m in find_list_priced_machines(topology, "rack", sampler)
        if m.name not in colocated_names and not is_rented(m, topology)
    ]
    for instance_type, count in sorted(Counter(m.instance_type for m in others).items()):
        name = f"on-premises {instance_type or 'machines'}"
        if sampler.has_price(instance_type):
            line = make_hourly_line(name, instance_type, count, sampler)
            yield line.charge_to(m for m in others if m.instance_type == instance_type)
        else:
            yield make_unpriced_line(name, count, "piece", MONTHLY_COST_HINT, sampler)
    for size, machines in _group_by_size(colocated_machines).items():
        yield from _price_servers(size, machines, sites_with_rent, sampler)
    yield from _price_disks(colocated_machines, sampler)
    if colocated_machines:
        line = make_monthly_line(
            "remote hands", "remote-hands", len(colocated_machines), sampler, unit="server"
        )
        yield line.charge_to(colocated_machines)
    if any(_is_on_premises(m, topology) for m in topology.machines):
        yield from _price_network(topology, sampler)


def _price_network(topology: Topology, sampler: PriceSampler) -> Iterator[BillLine]:
    # The bundled network prices apply only to a colocation site, whether or not its servers have a price.
    is_colocation = bool(_list_colocated_servers(topology))
    lines = (
        *_price_uplinks(topology, sampler),
        *_price_transit(topology, sampler),
        *_price_switches(topology, sampler),
    )
    for price_row, line in lines:
        if is_colocation or sampler.has_user_price(price_row):
            yield line
        else:
            hint = f"add {price_row} to {USER_PRICES_LABEL}"
            yield make_unpriced_line(line.item, line.count, line.unit, hint, sampler)


def price_purchases(topology: Topology, sampler: PriceSampler) -> Iterator[BillLine]:
    """Yield the depreciation of the servers whose purchase price is stated."""
    prices = {m.name: usd for m in topology.machines if (usd := find_purchase_cost(topology, m))}
    if prices:
        monthly_usd = sum(prices.values()) / sampler.sample_price("server-life")
        source = f"the spec; {sampler.format_sources('price', 'server-life')}"
        name = "bought servers, depreciation"
        yield BillLine(name, len(prices), "piece", monthly_usd, source, shares=prices, is_depreciation=True)


def price_rent(topology: Topology, sampler: PriceSampler) -> Iterator[BillLine]:
    """Yield the rent of each site that has one. It is a shared cost, which no machine's removal saves."""
    for site in topology.sites:
        label = f"rent of {site.name}"
        if not topology.machines_in(site.name):
            label += ", which has no machines"
        if sampler.has_user_price(site.name):
            yield make_hourly_line(label, site.name, 1, sampler)
        elif site.monthly_cost is not None:
            yield BillLine(label, 1, "piece", sampler.zeros() + site.monthly_cost, "the spec")


def _price_switches(topology: Topology, sampler: PriceSampler) -> Iterator[tuple[str, BillLine]]:
    switches = [group for group in topology.get_components(MachineGroup) if group.technology == "switch"]
    # A provider's switch can fail too, but its price is part of the rent.
    rented = {machine.name for machine in topology.machines if is_rented(machine, topology)}
    switches = [group for group in switches if not (group.machines and rented.issuperset(group.machines))]
    if switches:
        name = "top-of-rack switches, depreciation"
        yield "tor-switch", make_depreciation_line(name, "tor-switch", len(switches), "piece", sampler)


def _group_by_size(colocated_machines: Sequence[Machine]) -> dict[str, list[Machine]]:
    """Group servers by the smallest priced size with enough cores, or by core count if there is none."""
    groups: dict[str, list[Machine]] = {}
    for machine in sorted(colocated_machines, key=lambda m: m.cores):
        size = next((cores for cores in (16, 32) if machine.cores <= cores), machine.cores)
        groups.setdefault(f"{size}-cores", []).append(machine)
    return groups


def _price_servers(
    size: str, machines: Sequence[Machine], sites_with_rent: set[str], sampler: PriceSampler
) -> Iterator[BillLine]:
    name = f"servers of {size.replace('-', ' ')}"
    purchase_item = f"server-{size}"
    power_item = f"server-power-{size}"
    if not (sampler.has_price(purchase_item) and sampler.has_price(power_item)):
        yield make_unpriced_line(name, len(machines), "piece", MONTHLY_COST_HINT, sampler).charge_to(machines)
        # A larger server costs at least as much as the largest with a price.
        name, purchase_item, power_item = f"{name}, first 32", "server-32-cores", "server-power-32-cores"
    estimated = [machine for machine in machines if machine.purchase_cost is None]
    if estimated:
        line = make_depreciation_line(
            f"{name}, depreciation", purchase_item, len(estimated), "piece", sampler
        )
        yield line.charge_to(estimated)
    if housed := [machine for machine in machines if machine.site not in sites_with_rent]:  # a rent covers it
        monthly_usd = len(housed) * sampler.sample_price(power_item) * sampler.sample_price("colocation")
        sources = sampler.format_sources("price", power_item, "colocation")
        yield BillLine(f"{name}, colocation", len(housed), "piece", monthly_usd, sources).charge_to(housed)
    included_bytes = INCLUDED_MEMORY_BYTES.get(size, INCLUDED_MEMORY_BYTES["32-cores"])
    extra_gib = sum(max(0.0, machine.memory - included_bytes) for machine in estimated) / GIB
    if extra_gib:
        line = make_depreciation_line(f"more memory in {name}", "server-memory", extra_gib, "GiB", sampler)
        yield line.charge_to(estimated)


def _price_disks(machines: Sequence[Machine], sampler: PriceSampler) -> Iterator[BillLine]:
    shares = {
        machine.name: max(
            sum(disk.size for disk in machine.disks if not disk.system) - INCLUDED_DISK_BYTES, 0.0
        )
        for machine in machines
        if machine.purchase_cost is None
    }
    if extra_tb := sum(shares.values()) / 1e12:
        line = make_depreciation_line(
            "larger data disks, depreciation", "server-disk", extra_tb, "TB", sampler
        )
        yield replace(line, shares=shares)


def _price_uplinks(topology: Topology, sampler: PriceSampler) -> Iterator[tuple[str, BillLine]]:
    """Price a port for each uplink of a data centre."""
    routes = get_internet_routes(topology)
    ports: Counter[str] = Counter()
    for site in topology.sites:
        if site.place == "datacentre":
            for bandwidth in (uplink.bandwidth for uplink in routes.uplinks[site.name]):
                item = "uplink-10g" if bandwidth > 1e9 else "uplink-1g"
                ports[item] += max(math.ceil(bandwidth / 10e9), 1)
    for item, count in sorted(ports.items()):
        qualifier = "more than" if item == "uplink-10g" else "up to"
        name = f"uplink of the data centre, port of {qualifier} 1 Gbps"
        yield item, make_monthly_line(name, item, count, sampler)


def _price_transit(topology: Topology, sampler: PriceSampler) -> Iterator[tuple[str, BillLine]]:
    """Price IP transit for the traffic of on-premises blockchain nodes. It is billed at about its peak."""
    on_premises_names = {m.name for m in topology.machines if _is_on_premises(m, topology)}
    if traffic := sample_outgoing_traffic(topology, on_premises_names, sampler):
        # Bytes per second to Mbps.
        rate = sum((part.peak_rate for part in traffic), start=sampler.zeros()) * 8 / 1e6
        traffic_sources = dict.fromkeys(text for part in traffic for text in part.sources)
        source = "; ".join([sampler.format_sources("price", "transit"), *traffic_sources])
        monthly_usd = rate * sampler.sample_price("transit")
        shares = {part.workload: float(part.peak_rate.mean()) for part in traffic}
        line = BillLine(
            "IP transit of the chains", float(rate.mean()), "Mbps", monthly_usd, source, shares=shares
        )
        yield "transit", line
