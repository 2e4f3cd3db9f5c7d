"""What another cloud than AWS takes: nothing is known of it but what somebody adds to the price table."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from typing import TYPE_CHECKING

from meshlab.model import Topology
from meshlab.planning.cost.line import TABLE, Line, hourly, list_priced, region_of, unpriced

if TYPE_CHECKING:
    from meshlab.planning.cost.price_sampling import Draws


def cloud_lines(topology: Topology, draws: Draws) -> Iterator[Line]:
    """Gives the lines of machines at other clouds, by provider and type, and what they pay for beside them.

    The price item ``<provider>-other`` covers volumes, addresses and traffic.
    """
    providers = {site.name: site.provider or site.name for site in topology.sites if site.place == "cloud"}
    machines = list_priced(topology, "cloud", draws)
    counts = Counter((providers[m.site], m.instance_type, region_of(m, topology)) for m in machines)
    several = len({region for _, _, region in counts}) > 1
    for (provider, kind, region), count in sorted(counts.items()):
        where = f", {region}" if several and region else ""
        if not kind:
            how = "set the machines' `monthly-cost` in the spec"
            yield unpriced(f"{provider}, machines without a type{where}", count, "piece", how, draws)
        elif draws.priced(kind, region):
            yield hourly(f"{provider} {kind}{where}", kind, count, draws, region)
        else:
            yield unpriced(f"{provider} {kind}{where}", count, "piece", f"add {kind} to {TABLE}", draws)
    for provider in sorted({provider for provider, _, _ in counts}):
        item = f"{provider.lower().replace(' ', '-')}-other"
        name = f"{provider}, volumes, addresses and traffic"
        if draws.priced(item):
            yield Line(name, 1, "month", draws.price(item), draws.price_source(item))
        else:
            yield unpriced(name, 1, "month", f"add {item} to {TABLE}", draws)
