"""Costs at cloud providers other than AWS. No prices are bundled, so the user must supply them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from typing import TYPE_CHECKING

from meshlab.model import Topology
from meshlab.planning.cost.line import TABLE, Line, hourly, list_priced, region_of, unpriced

if TYPE_CHECKING:
    from meshlab.planning.cost.price_sampling import Draws


def cloud_lines(topology: Topology, draws: Draws) -> Iterator[Line]:
    """Yield the bill lines for machines at other clouds, by provider and instance type.

    The price item ``<provider>-other`` covers volumes, addresses and traffic.
    """
    providers = {site.name: site.provider or site.name for site in topology.sites if site.place == "cloud"}
    machines = list_priced(topology, "cloud", draws)
    counts = Counter((providers[m.site], m.instance_type, region_of(m, topology)) for m in machines)
    is_multi_region = len({region for _, _, region in counts}) > 1
    for (provider, instance_type, region), count in sorted(counts.items()):
        suffix = f", {region}" if is_multi_region and region else ""
        if not instance_type:
            hint = "set the machines' `monthly-cost` in the spec"
            yield unpriced(f"{provider}, machines without a type{suffix}", count, "piece", hint, draws)
        elif draws.priced(instance_type, region):
            yield hourly(f"{provider} {instance_type}{suffix}", instance_type, count, draws, region)
        else:
            yield unpriced(
                f"{provider} {instance_type}{suffix}",
                count,
                "piece",
                f"add {instance_type} to {TABLE}",
                draws,
            )
    for provider in sorted({provider for provider, _, _ in counts}):
        item = f"{provider.lower().replace(' ', '-')}-other"
        name = f"{provider}, volumes, addresses and traffic"
        if draws.priced(item):
            yield Line(name, 1, "month", draws.price(item), draws.price_source(item))
        else:
            yield unpriced(name, 1, "month", f"add {item} to {TABLE}", draws)
