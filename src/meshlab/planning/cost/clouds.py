"""What another cloud than AWS takes: nothing is known of it but what somebody adds to the price table."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from typing import TYPE_CHECKING

from meshlab.model import Topology
from meshlab.planning.cost.line import TABLE, Line, hourly, paid_at, unpriced

if TYPE_CHECKING:
    from meshlab.planning.cost.draws import Draws


def cloud_lines(topology: Topology, draws: Draws) -> Iterator[Line]:
    """Gives the lines of machines at other clouds, by provider and type, and what they pay for beside them.

    A type's row of the table is in USD/h; ``<provider>-other`` is what volumes, addresses and traffic take, in
    USD/month.
    """
    providers = {site.name: site.provider or site.name for site in topology.sites if site.place == "cloud"}
    counts = Counter(
        (providers[m.site], m.instance_type) for m in topology.machines if paid_at(m, topology) == "cloud"
    )
    for (provider, kind), count in sorted(counts.items()):
        if not kind:
            how = f"set the machines' `instance-type` in the spec and add its price to {TABLE}"
            yield unpriced(f"{provider}, machines without a type", count, "piece", how, draws)
        elif draws.priced(kind):
            yield hourly(f"{provider} {kind}", kind, count, draws)
        else:
            yield unpriced(f"{provider} {kind}", count, "piece", f"add {kind} to {TABLE}, in USD/h", draws)
    for provider in sorted({provider for provider, _ in counts}):
        item = f"{provider.lower().replace(' ', '-')}-other"
        name = f"{provider}, volumes, addresses and traffic"
        if draws.priced(item):
            yield Line(name, 1, "month", draws.price(item), draws.price_source(item))
        else:
            yield unpriced(name, 1, "month", f"add {item} to {TABLE}, in USD/month", draws)
