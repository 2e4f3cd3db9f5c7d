"""What the price table does not have for the places of a design, in sentences."""

from __future__ import annotations

from collections.abc import Iterable

from meshlab.model import Topology
from meshlab.planning.assumed import assumed
from meshlab.planning.cost.line import paid_at, region_of
from meshlab.planning.tables import PRICED_REGION, priced_in, prices


def elsewhere(topology: Topology) -> tuple[str, ...]:
    """Return the design's AWS regions other than the price table's default region, sorted.

    `borrowed` reports which prices are actually missing for them.
    """
    regions = {site.region for site in topology.sites if site.place == "aws-region" and site.region}
    return tuple(sorted(regions - {PRICED_REGION}))


def borrowed(topology: Topology, known: Iterable[str] = ()) -> tuple[str, ...]:
    """Says whose prices stand for those of a region, and that nothing is known of another cloud.

    Parameters
    ----------
    known
        Names of prices beside those of the table (live ones).
    """
    table = {*prices(), *known}
    found: dict[str, set[str]] = {}
    for machine in topology.machines:
        region = region_of(machine, topology)
        if paid_at(machine, topology) != "aws" or not region:
            continue
        sold = [machine.instance_type, *(d.medium for d in machine.disks if d.medium in ("gp3", "io2"))]
        for item in sold:
            if item in table and priced_in(item, region) not in table:
                found.setdefault(region, set()).add(item)
    said = [
        f"no {region} prices for {', '.join(sorted(items))}; using {PRICED_REGION} list prices"
        for region, items in sorted(found.items())
    ]
    clouds = {site.provider or site.name for site in topology.sites if site.place == "cloud"}
    said += [
        f"no prices or failure rates are bundled for {name}; only those you supply are used"
        for name in sorted(clouds)
    ]
    return (*said, *assumed(topology, "sizes (and therefore prices)", "instance-type", "cores"))
