"""Costs at cloud providers other than AWS. No prices are bundled, so the user must supply them."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from meshlab.capacity.cost.line import (
    USER_PRICES_LABEL,
    BillLine,
    find_list_priced_machines,
    is_spot,
    make_instance_line,
    make_monthly_line,
    make_unpriced_line,
)
from meshlab.model import Machine, Topology
from meshlab.model.hardware.billing import get_price_region

if TYPE_CHECKING:
    from meshlab.capacity.cost.price_sampling import PriceSampler


def price_other_clouds(topology: Topology, sampler: PriceSampler) -> Iterator[BillLine]:
    """Yield the bill lines for machines at other clouds, by provider and instance type.

    The price item ``<provider>-other`` covers volumes, addresses and traffic.
    """
    providers = {site.name: site.provider or site.name for site in topology.sites if site.place == "cloud"}
    groups: dict[tuple[str, str, str, bool], list[Machine]] = {}
    for m in find_list_priced_machines(topology, "cloud", sampler):
        key = (
            providers[m.site],
            m.instance_type,
            get_price_region(m, topology),
            bool(m.instance_type) and is_spot(m),
        )
        groups.setdefault(key, []).append(m)
    is_multi_region = len({region for _, _, region, _ in groups}) > 1
    for (provider, instance_type, region, _), group in sorted(groups.items()):
        suffix = f", {region}" if is_multi_region and region else ""
        if instance_type:
            yield make_instance_line(f"{provider} {instance_type}{suffix}", group, region, sampler)
        else:
            hint = "set the machines' `monthly-cost` in the spec"
            yield make_unpriced_line(
                f"{provider}, machines without a type{suffix}", len(group), "piece", hint, sampler
            )
    for provider in sorted({provider for provider, *_ in groups}):
        item = f"{provider.lower().replace(' ', '-')}-other"
        name = f"{provider}, volumes, addresses and traffic"
        if sampler.has_price(item):
            yield make_monthly_line(name, item, 1, sampler, unit="month")
        else:
            yield make_unpriced_line(name, 1, "month", f"add {item} to {USER_PRICES_LABEL}", sampler)
