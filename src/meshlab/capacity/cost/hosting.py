"""Costs at hosted sites and at clouds other than AWS, whose prices the user supplies.

A server's rent covers its space, power and port, so only further traffic is billed.
"""

from collections.abc import Iterator

from meshlab.capacity.cost.line import (
    MONTHLY_COST_HINT,
    BillLine,
    find_list_priced_machines,
    is_spot,
    make_hourly_line,
    make_instance_line,
    make_optional_line,
    make_unpriced_line,
)
from meshlab.capacity.cost.offers import find_machine_offer, is_rented
from meshlab.capacity.cost.price_sampling import PriceSampler
from meshlab.capacity.cost.traffic import MONTH_S, sample_outgoing_traffic
from meshlab.model import Machine, Site, Topology
from meshlab.model.hardware.billing import get_price_region

_TRAFFIC_ITEM = "hosted-traffic"
_TB = 1e12


def price_hosting(topology: Topology, sampler: PriceSampler) -> Iterator[BillLine]:
    """Yield the lines for rented servers without an explicit price, and for the traffic of metered sites."""
    hosted = [site for site in topology.sites if site.place == "hosted"]
    if not hosted:
        return
    unpriced = []
    for machine in find_list_priced_machines(topology, "rack", sampler):
        if not is_rented(machine, topology):
            continue
        if line := _price_server(machine, topology, sampler):
            yield line.charge_to([machine])
        else:
            unpriced.append(machine)
    if unpriced:
        hint = "set the machines' `monthly-cost` or `offer` in the spec"
        yield make_unpriced_line("rented servers", len(unpriced), "piece", hint, sampler)
    for site in hosted:
        if line := _price_extra_traffic(site, topology, sampler):
            yield line


def _price_server(machine: Machine, topology: Topology, sampler: PriceSampler) -> BillLine | None:
    label = f"machine {machine.name}"
    offer = find_machine_offer(topology, machine)
    if offer and offer.monthly_cost is not None:
        return BillLine(label, 1, "piece", sampler.zeros() + offer.monthly_cost, f"the offer {offer.name}")
    if sampler.has_price(machine.instance_type):
        return make_hourly_line(label, machine.instance_type, 1, sampler)
    return None


def _price_extra_traffic(site: Site, topology: Topology, sampler: PriceSampler) -> BillLine | None:
    """Price what a site's chains send beyond the allowances of its servers, which are pooled."""
    if site.included_traffic is None:
        return None
    machines = topology.machines_in(site.name)
    traffic = sample_outgoing_traffic(topology, {machine.name for machine in machines}, sampler)
    server_count = len({machine.host or machine.name for machine in machines})
    sent_bytes = sum((part.mean_rate for part in traffic), start=sampler.zeros()) * MONTH_S
    extra_tb = (sent_bytes - server_count * site.included_traffic).clip(min=0.0) / _TB
    # The user's price can be for one site or one provider, in the column `region`.
    regions = (name for name in (site.name, site.provider) if sampler.has_regional_price(_TRAFFIC_ITEM, name))
    region = next(regions, "")
    # The price is sampled first, because that marks its row as used even if no sample exceeds the allowance.
    price = sampler.sample_price(_TRAFFIC_ITEM, region)
    if not extra_tb.any():
        return None
    sources = dict.fromkeys(source for part in traffic for source in part.sources)
    return BillLine(
        f"traffic of {site.name} beyond what is included",
        float(extra_tb.mean()),
        "TB",
        extra_tb * price,
        "; ".join([sampler.format_price_source(_TRAFFIC_ITEM, region), *sources]),
        shares={part.workload: float(part.mean_rate.mean()) for part in traffic},
    )


def price_other_clouds(topology: Topology, sampler: PriceSampler) -> Iterator[BillLine]:
    """Yield the bill lines for machines at other clouds, by provider and instance type.

    The price item ``<provider>-other`` covers volumes, addresses and traffic.
    """
    providers = {site.name: site.provider or site.name for site in topology.sites if site.place == "cloud"}
    groups: dict[tuple[str, str, str, bool], list[Machine]] = {}
    for m in find_list_priced_machines(topology, "cloud", sampler):
        has_spot_price = bool(m.instance_type) and is_spot(m)
        key = (providers[m.site], m.instance_type, get_price_region(m, topology), has_spot_price)
        groups.setdefault(key, []).append(m)
    is_multi_region = len({region for _, _, region, _ in groups}) > 1
    for (provider, instance_type, region, _), group in sorted(groups.items()):
        suffix = f", {region}" if is_multi_region and region else ""
        if instance_type:
            yield make_instance_line(f"{provider} {instance_type}{suffix}", group, region, sampler)
        else:
            name = f"{provider}, machines without a type{suffix}"
            yield make_unpriced_line(name, len(group), "piece", MONTHLY_COST_HINT, sampler)
    for provider in sorted({provider for provider, *_ in groups}):
        item = f"{provider.lower().replace(' ', '-')}-other"
        name = f"{provider}, volumes, addresses and traffic"
        yield make_optional_line(name, item, 1, "month", sampler)
