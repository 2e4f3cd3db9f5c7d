"""Ask the cluster's bill what a step's resource costs. The prices and their rules are in `meshlab.capacity.cost`."""

from collections.abc import Sequence

from meshlab.capacity.cost.aws import price_public_addresses
from meshlab.capacity.cost.bill import price_instance
from meshlab.capacity.cost.line import HOURS_PER_MONTH, BillLine, make_monthly_line
from meshlab.capacity.cost.price_sampling import PriceSampler
from meshlab.model import Estimate, Machine, Topology
from meshlab.model.topology_cache import cache_per_topology
from meshlab.provision.plan.step import Cost
from meshlab.simulate.input_samples import DEFAULT_SAMPLE_COUNT

_DECIMALS = 9
"""A plan's hash covers its costs, so they are rounded to remove the noise of floating-point sums."""


def quote_instance(machine: Machine, topology: Topology) -> Cost:
    """Return the cost of a machine's instance, with its volume and public IP."""
    return _sum_lines(price_instance(machine, topology, _get_sampler(topology)))


def quote_public_address(topology: Topology) -> Cost:
    return _sum_lines([price_public_addresses(1, _get_sampler(topology))])


def quote_monthly_item(item: str, topology: Topology) -> Cost:
    """Return the cost of an item with a monthly price, such as a KMS key."""
    return _sum_lines([make_monthly_line(item, item, 1, _get_sampler(topology), topology.aws_region)])


def subtract_costs(after: Cost, before: Cost) -> Cost:
    """Return what a change adds. That is unknown if it concerns an item without a price."""
    if after.missing != before.missing:
        return Cost(missing=after.missing or before.missing)
    per_hour = round(after.per_hour - before.per_hour, _DECIMALS)
    per_month = round(after.per_month - before.per_month, _DECIMALS)
    return Cost(per_hour, per_month, after.source) if per_hour or per_month else Cost()


@cache_per_topology
def _get_sampler(topology: Topology) -> PriceSampler:
    """Return the samples that `cost()` draws by default, so that a price with a range has the same median."""
    return PriceSampler(DEFAULT_SAMPLE_COUNT, seed=0, topology=topology)


def _sum_lines(lines: Sequence[BillLine]) -> Cost:
    """Add up the medians. The source is that of the first line with a price, which is the resource itself."""
    per_hour = per_month = 0.0
    for line in lines:
        monthly = Estimate.from_samples(line.monthly).mid
        if line.is_hourly:
            per_hour += monthly / HOURS_PER_MONTH
        else:
            per_month += monthly
    source = next((line.source for line in lines if not line.missing), "")
    missing = "; ".join(line.missing for line in lines if line.missing)
    return Cost(round(per_hour, _DECIMALS), round(per_month, _DECIMALS), source, missing)
