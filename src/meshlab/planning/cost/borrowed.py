"""Notes on a bill's assumptions, such as fallback prices for regions that the price table lacks."""

from __future__ import annotations

from collections.abc import Iterable

from meshlab.model import Topology
from meshlab.planning.assumed import assumed
from meshlab.planning.cost.bill import monthly_total
from meshlab.planning.cost.line import EBS, has_own_price, paid_at, region_of
from meshlab.planning.cost.price_sampling import Draws
from meshlab.planning.cost.rack import colocated
from meshlab.planning.inputs import table_notes
from meshlab.planning.tables import PRICED_REGION, priced_in, prices


def elsewhere(topology: Topology) -> tuple[str, ...]:
    """Return the design's AWS regions other than the price table's default region, sorted.

    `describe_price_fallbacks` reports which prices are actually missing for them.
    """
    regions = {site.region for site in topology.sites if site.place == "aws-region" and site.region}
    return tuple(sorted(regions - {PRICED_REGION}))


def bill_notes(topology: Topology, known: Iterable[str] = ()) -> tuple[str, ...]:
    """Return notes on the user's unused price rows and on all assumptions of the bill, including fallback prices."""
    sampler = Draws(2, 0, topology=topology)
    monthly_total(topology, sampler)
    notes = [*table_notes(topology, "prices", sampler.used_origins()), *borrowed(topology, known)]
    if servers := colocated(topology, sampler):
        notes.append(
            f"on-premises servers ({len(servers)}) are estimated at colocation prices; set their `monthly-cost`"
        )
    if any(paid_at(m, topology) == "aws" and not m.public_address for m in topology.machines):
        notes.append("instances without a public address are assumed to use one NAT gateway per zone")
    return tuple(notes)


def borrowed(topology: Topology, known: Iterable[str] = ()) -> tuple[str, ...]:
    """Return notes on prices taken from another region, clouds without bundled data, and assumed sizes.

    `live_price_keys` names prices that are available in addition to the table.
    """
    price_keys = {*prices(topology), *known}
    sampler = Draws(1, 0, topology=topology)
    missing_by_region: dict[str, set[str]] = {}
    for machine in topology.machines:
        region = region_of(machine, topology)
        if paid_at(machine, topology) != "aws" or not region or has_own_price(machine, sampler):
            continue
        billed_items = [machine.instance_type, *(d.medium for d in machine.disks if d.medium in EBS)]
        for item in billed_items:
            if item in price_keys and priced_in(item, region) not in price_keys and not sampler.stated(item):
                missing_by_region.setdefault(region, set()).add(item)
    notes = [
        f"no {region} prices for {', '.join(sorted(items))}; using {PRICED_REGION} list prices"
        for region, items in sorted(missing_by_region.items())
    ]
    clouds = {site.provider or site.name for site in topology.sites if site.place == "cloud"}
    if "aws" in clouds:
        clouds.remove("aws")
        notes.append(f"the AWS region is not stated; using {PRICED_REGION} list prices")
    notes += [
        f"no prices or failure rates are bundled for {name}; only those you supply are used"
        for name in sorted(clouds)
    ]
    return (*notes, *assumed(topology, "sizes", "instance-type", "cores"))
