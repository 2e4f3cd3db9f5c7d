"""The list prices of instances and their root volumes, and of changes to them."""

from __future__ import annotations

from meshlab.live.aws.volumes import GP3_BASELINE, Volume
from meshlab.model.tables.loading import DEFAULT_PRICE_REGION, load_prices, make_price_key
from meshlab.provision.plan.step import Cost


def estimate_instance_cost(
    instance_type: str, region: str, volume: Volume | None = None, *, has_public_ip: bool = False
) -> Cost:
    """Return the cost of an instance, its public IP and its root volume, at regional prices where available."""
    table = load_prices()
    hourly = table["public-ipv4"].mid if has_public_ip else 0.0
    monthly_storage = compute_monthly_cost(volume, region) if volume else 0.0
    row = table.get(make_price_key(instance_type, region), table.get(instance_type))
    if row is None:
        missing = f"{instance_type}: add its price to data/prices.csv"
        return Cost(hourly, monthly_storage, "storage and IP only", missing)
    uses_fallback_region = make_price_key(instance_type, region) not in table
    source = (
        f"{row.source}; {DEFAULT_PRICE_REGION} price used for {region}"
        if uses_fallback_region
        else row.source
    )
    return Cost(hourly + row.mid, monthly_storage, source)


def estimate_type_change(current: str, desired: str, region: str) -> Cost:
    """Return the difference in cost between two instance types. It is unknown if either has no price."""
    before, after = (estimate_instance_cost(name, region) for name in (current, desired))
    if missing := after.missing or before.missing:
        return Cost(missing=missing)
    return Cost(after.per_hour - before.per_hour, source=after.source)


def compute_monthly_cost(volume: Volume, region: str) -> float:
    """Return the monthly cost of a volume in US dollars."""
    table = load_prices()
    storage_cost = table.get(make_price_key(volume.type, region), table[volume.type]).mid * volume.gib
    if volume.type == "io2":
        return float(storage_cost + table["io2-iops"].mid * volume.iops)
    extras = {key: max(0, getattr(volume, key) - included) for key, included in GP3_BASELINE.items()}
    return float(storage_cost + sum(table[f"gp3-{key}"].mid * amount for key, amount in extras.items()))
