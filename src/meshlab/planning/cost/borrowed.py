"""What the price table does not have for the places of a design, in sentences."""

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

    `borrowed` reports which prices are actually missing for them.
    """
    regions = {site.region for site in topology.sites if site.place == "aws-region" and site.region}
    return tuple(sorted(regions - {PRICED_REGION}))


def bill_notes(topology: Topology, known: Iterable[str] = ()) -> tuple[str, ...]:
    """Return the unused rows of the user's prices and all assumptions of the bill, including `borrowed` prices."""
    draws = Draws(2, 0, topology=topology)
    monthly_total(topology, draws)
    notes = [*table_notes(topology, "prices", draws.used_origins()), *borrowed(topology, known)]
    if servers := colocated(topology, draws):
        notes.append(
            f"on-premises servers ({len(servers)}) are estimated at colocation prices; set their `monthly-cost`"
        )
    if any(paid_at(m, topology) == "aws" and not m.public_address for m in topology.machines):
        notes.append("instances without a public address are assumed to use one NAT gateway per zone")
    return tuple(notes)


def borrowed(topology: Topology, known: Iterable[str] = ()) -> tuple[str, ...]:
    """Says whose prices stand for those of a region, and that nothing is known of another cloud.

    Parameters
    ----------
    known
        Names of prices beside those of the table (live ones).
    """
    table = {*prices(topology), *known}
    draws = Draws(1, 0, topology=topology)
    found: dict[str, set[str]] = {}
    for machine in topology.machines:
        region = region_of(machine, topology)
        if paid_at(machine, topology) != "aws" or not region or has_own_price(machine, draws):
            continue
        sold = [machine.instance_type, *(d.medium for d in machine.disks if d.medium in EBS)]
        for item in sold:
            if item in table and priced_in(item, region) not in table and not draws.stated(item):
                found.setdefault(region, set()).add(item)
    said = [
        f"no {region} prices for {', '.join(sorted(items))}; using {PRICED_REGION} list prices"
        for region, items in sorted(found.items())
    ]
    clouds = {site.provider or site.name for site in topology.sites if site.place == "cloud"}
    if "aws" in clouds:
        clouds.remove("aws")
        said.append(f"the AWS region is not stated; using {PRICED_REGION} list prices")
    said += [
        f"no prices or failure rates are bundled for {name}; only those you supply are used"
        for name in sorted(clouds)
    ]
    return (*said, *assumed(topology, "sizes", "instance-type", "cores"))
