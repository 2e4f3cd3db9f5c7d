"""The itemised monthly cost of a cluster, in the cloud and on premises."""

from collections import defaultdict
from collections.abc import Iterator
from dataclasses import asdict, dataclass, replace
from typing import Any

import numpy as np
from numpy.typing import NDArray

from meshlab.capacity.cost.aws import price_aws, price_aws_machines
from meshlab.capacity.cost.hardware import OLD_PRICE_GAP
from meshlab.capacity.cost.hosting import price_hosting, price_other_clouds
from meshlab.capacity.cost.line import (
    GIB,
    USER_PRICES_LABEL,
    BillLine,
    has_explicit_price,
    make_hourly_line,
    make_monthly_line,
    make_unpriced_line,
    sum_lines,
)
from meshlab.capacity.cost.price_sampling import PriceSampler
from meshlab.capacity.cost.rack import price_on_premises, price_purchases, price_rent
from meshlab.capacity.examples import EXAMPLE_OFFER_NAMES, EXAMPLE_SOURCE
from meshlab.model import Estimate, Machine, Topology
from meshlab.model.chains.request_settings import get_caller_settings
from meshlab.model.components import Host
from meshlab.model.hardware.billing import EBS_TYPES
from meshlab.model.network.internet import list_chain_sites
from meshlab.model.tables.loading import RangeRow
from meshlab.review.interface import join_names
from meshlab.simulate.input_samples import DEFAULT_SAMPLE_COUNT


@dataclass(frozen=True)
class CostItem:
    """One cost item: quantity, unit, and USD per month with a 90 % interval.

    ``missing`` lists unknown prices and how to supply them. If it is set on the total, that is a lower bound.
    """

    item: str
    count: float
    unit: str
    monthly: Estimate
    source: str
    missing: tuple[str, ...] = ()

    def to_dict(self) -> dict[str, Any]:
        """Return JSON-compatible data; an unknown price becomes None."""
        is_price_unknown = self.missing and not self.monthly.high
        return {
            **asdict(self),
            "monthly": None if is_price_unknown else asdict(self.monthly),
            "missing": list(self.missing),
        }


def monthly_cost(
    topology: Topology,
    *,
    samples: int = DEFAULT_SAMPLE_COUNT,
    seed: int = 0,
    live_prices: dict[str, RangeRow] | None = None,
) -> tuple[CostItem, ...]:
    """Return the monthly cost items in USD, followed by their total.

    Prices come from the spec, the user's tables and ``data/prices.csv``, in that order. Items without a price are
    listed too, and make the total a lower bound.

    Parameters
    ----------
    live_prices
        Overrides for rows of the price table, with the same keys (see `meshlab.live.aws.prices`).
    """
    sampler = PriceSampler(samples, seed, live_prices, topology=topology)
    lines = list(iter_bill_lines(topology, sampler))
    items = [_build_item(line, (line.missing,) if line.missing else (), sampler) for line in lines]
    return (*items, _build_total_item(lines, sampler))


def compute_monthly_total(topology: Topology, sampler: PriceSampler) -> CostItem:
    """Return only the bill's total, using an existing sampler."""
    return _build_total_item(list(iter_bill_lines(topology, sampler)), sampler)


def sample_monthly_total(
    topology: Topology, sampler: PriceSampler
) -> tuple[NDArray[np.float64], dict[str, float]]:
    """Return samples of the total in USD per month, and the quantity of each unpriced item.

    Use one sampler to compare two designs. Their cost difference is complete if their unpriced items are equal.
    """
    lines = list(iter_bill_lines(topology, sampler))
    return sum_lines(lines, sampler), {line.missing: line.count for line in lines if line.missing}


def _build_total_item(lines: list[BillLine], sampler: PriceSampler) -> CostItem:
    total = BillLine("total", 1, "", sum_lines(lines, sampler), source="")
    return _build_item(total, tuple(line.missing for line in lines if line.missing), sampler)


def _build_item(line: BillLine, missing: tuple[str, ...], sampler: PriceSampler) -> CostItem:
    monthly = Estimate.from_samples(line.monthly, method=f"{sampler.count} samples, seed {sampler.seed}")
    return CostItem(line.item, line.count, line.unit, monthly, line.source, missing=missing)


def _price_explicit_costs(topology: Topology, sampler: PriceSampler) -> Iterator[BillLine]:
    """Yield hosts, and machines with their own price. That price includes disks; a host's includes its machines."""
    names_by_price: dict[tuple[str, float, str], list[str]] = {}
    components: tuple[Host | Machine, ...] = (*topology.hosts, *topology.machines)
    for component in components:
        if sampler.has_user_price(component.name):
            line = make_hourly_line(f"{component.kind} {component.name}", component.name, 1, sampler)
            yield line.charge_to(topology.machines_in(component.name))
        elif component.monthly_cost is not None:
            is_example = isinstance(component, Machine) and component.offer in EXAMPLE_OFFER_NAMES
            key = (component.kind, component.monthly_cost, EXAMPLE_SOURCE if is_example else "the spec")
            names_by_price.setdefault(key, []).append(component.name)
        elif isinstance(component, Host):
            guests = topology.machines_in(component.name)
            if not guests or not all(has_explicit_price(machine, sampler) for machine in guests):
                yield make_unpriced_line(
                    f"host {component.name}", 1, "piece", "set its `monthly-cost` in the spec", sampler
                )
    if count := sum(OLD_PRICE_GAP in machine.gaps for machine in topology.machines):
        hint = "set their new `monthly-cost` in the spec"
        yield make_unpriced_line("the new size of resized machines", count, "piece", hint, sampler)
    for (kind, price, source), members in names_by_price.items():
        member_names = join_names(members if len(members) < 5 else [*members[:3], f"{len(members) - 3} more"])
        label = f"{kind}{'s' if len(members) > 1 else ''} {member_names}"
        line = BillLine(label, len(members), "piece", sampler.zeros() + price * len(members), source)
        yield line.charge_to(machine for name in members for machine in topology.machines_in(name))


def _price_persistent_volumes(topology: Topology, sampler: PriceSampler) -> Iterator[BillLine]:
    """Yield the persistent volumes that are not on the machines' disks."""
    sizes_gib: dict[str, dict[str, float]] = defaultdict(lambda: defaultdict(float))  # By item and workload
    for workload in topology.all_workloads:
        for volume in workload.claims:
            size = volume.size * (1 if volume.shared else len(workload.bound))
            if size and volume.type != "local" and topology.platform.find_storage(volume) is None:
                item = "zonal-volume" if volume.type == "zonal" else "network-volume"
                if volume.medium in EBS_TYPES and not sampler.has_user_price(item):
                    item = volume.medium
                sizes_gib[item][workload.name] += size / GIB
    region = topology.aws_region
    for item, shares in sorted(sizes_gib.items(), reverse=True):
        kind = f"EBS {item}" if item in EBS_TYPES else item.removesuffix("-volume")
        name = f"{kind} persistent volumes"
        size_gib = sum(shares.values())
        if sampler.has_price(item, region):
            line = make_monthly_line(name, item, size_gib, sampler, region, unit="GiB")
            yield replace(line, shares=shares, is_volume=True, billed_by="aws" if item in EBS_TYPES else "")
        else:
            yield make_unpriced_line(
                name, size_gib, "GiB", f"add {item} to {USER_PRICES_LABEL}, in USD/GB-month", sampler
            )
        if item in ("io1", "io2"):
            yield make_unpriced_line(
                f"{name}, IOPS", size_gib, "GiB", "the provisioned IOPS of claims are unknown", sampler
            )


def _list_unpriced_forwarding(topology: Topology, sampler: PriceSampler) -> Iterator[BillLine]:
    """Yield the peer traffic that a cloud forwards to another site. That is egress too, but its volume is unknown."""
    clouds = {site.name: site.place for site in topology.sites if site.is_cloud}
    for site in topology.sites:
        if site.internet_via in clouds and site.name in list_chain_sites(topology):
            direction = "from" if clouds[site.internet_via] == "aws-region" else "to and from"
            name = f"traffic {direction} the peers of {site.name} through {site.internet_via}"
            item = f"{site.name}-forwarding"
            if sampler.has_price(item):
                yield make_hourly_line(name, item, 1, sampler)
            else:
                yield make_unpriced_line(
                    name, 1, "month", f"add {item} to {USER_PRICES_LABEL}, in USD/month", sampler
                )


def _price_proxies(topology: Topology, sampler: PriceSampler) -> Iterator[BillLine]:
    """Yield the owner's proxy in front of each chain's Service."""
    for service in topology.platform.chain_services:
        proxy = get_caller_settings(service).proxy
        if proxy is None:
            continue
        if proxy.monthly_cost is None:
            monthly_usd, source = sampler.sample_price("proxy"), sampler.format_price_source("proxy")
        else:
            monthly_usd, source = sampler.zeros() + proxy.monthly_cost, "the spec"
        name = service.main.name
        yield BillLine(f"proxy of {name}", 1, "month", monthly_usd, source, shares={name: 1.0})


def price_instance(machine: Machine, topology: Topology, sampler: PriceSampler) -> list[BillLine]:
    """Return the lines that the bill would have for one machine on AWS, apart from its traffic."""
    alone = Topology(topology.name, (*topology.sites, machine))
    return [*_price_explicit_costs(alone, sampler), *price_aws_machines(alone, sampler)]


def iter_bill_lines(topology: Topology, sampler: PriceSampler) -> Iterator[BillLine]:
    """Yield every line of the bill."""
    yield from _price_explicit_costs(topology, sampler)
    yield from price_purchases(topology, sampler)
    yield from price_rent(topology, sampler)
    yield from _price_persistent_volumes(topology, sampler)
    yield from (replace(line, billed_by="aws") for line in price_aws(topology, sampler))
    yield from _list_unpriced_forwarding(topology, sampler)
    yield from price_other_clouds(topology, sampler)
    yield from (replace(line, billed_by="rack") for line in price_on_premises(topology, sampler))
    yield from price_hosting(topology, sampler)
    yield from _price_proxies(topology, sampler)
    if topology.backups:
        yield make_monthly_line("storage of the backups", "backup-storage", 1, sampler)
    if topology.orchestrator:
        price = topology.orchestrator.monthly_cost
        if price:
            yield BillLine("Omni subscription", 1, "month", sampler.zeros() + price, "the spec")
        elif sampler.has_user_price("omni"):
            yield make_monthly_line("Omni subscription", "omni", 1, sampler, unit="month")
        else:
            hint = "set `orchestrator.monthly-cost` in the spec"
            yield make_unpriced_line("Omni subscription", 1, "month", hint, sampler)
