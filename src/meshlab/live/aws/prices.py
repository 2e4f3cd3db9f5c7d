"""Fetch current list prices from the AWS Pricing API, in the format of the bundled ``data/prices.csv``.

The provenance tag ``[S]`` marks a price that comes from a cited source.
"""

import json
from collections.abc import Iterable
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any

from meshlab.base.errors import LiveError
from meshlab.live.aws.session import AwsSession
from meshlab.live.target import Target
from meshlab.model.hardware.billing import EBS_TYPES, get_billing_category, get_price_region
from meshlab.model.tables.loading import RangeRow, make_price_key
from meshlab.model.topology import Topology

PRICING_REGION = "us-east-1"
"""One of the few regions with a Pricing API endpoint. It serves all regions' prices [AWS Price List Query API]."""


class NoPrice(LiveError):
    """The Pricing API has no single price for an item."""


def create_pricing_session(target: Target) -> AwsSession | None:
    """Return a session for the Pricing API, or None if the target has no real AWS account."""
    has_aws = "aws" in target.clients.systems if target.clients is not None else target.real
    return AwsSession.for_target(replace(target, region=PRICING_REGION), attempts=2) if has_aws else None


def fetch_topology_prices(
    session: AwsSession, topology: Topology
) -> tuple[dict[str, RangeRow], tuple[str, ...]]:
    """Return the regional prices of a topology's instance and volume types, and a note for each missing price."""
    machines = [machine for machine in topology.machines if get_billing_category(machine, topology) == "aws"]
    items = {
        (get_price_region(machine, topology), item)
        for machine in machines
        for item in (
            machine.instance_type,
            *(disk.medium for disk in machine.disks if disk.medium in EBS_TYPES),
        )
    }
    prices = {}
    notes = []
    for region, item in sorted(pair for pair in items if all(pair)):
        instance_types, volume_types = ([], [item]) if item in EBS_TYPES else ([item], [])
        try:
            prices[make_price_key(item, region)] = fetch_prices(
                session, region, instance_types, volume_types
            )[item]
        except NoPrice:
            notes.append(f"the AWS Pricing API has no single price for {item} in {region}")
    return prices, tuple(notes)


def fetch_prices(
    session: AwsSession, region: str, instance_types: Iterable[str], volumes: Iterable[str] = ("gp3",)
) -> dict[str, RangeRow]:
    """Fetch On-Demand (Linux, shared tenancy) and EBS storage prices, keyed like ``data/prices.csv``.

    Parameters
    ----------
    session
        A session in `PRICING_REGION` with the pricing:GetProducts permission.
    region
        The region to price.
    volumes
        EBS volume types. The tiered IOPS price of io2 is not fetched.

    Raises
    ------
    AwsError
        The API call failed.
    LiveError
        An item does not have exactly one price.
    """
    today = datetime.now(UTC).date().isoformat()
    prices: dict[str, RangeRow] = {}
    for type_name in sorted(set(instance_types)):
        filters = {
            "instanceType": type_name,
            "regionCode": region,
            "operatingSystem": "Linux",
            "tenancy": "Shared",
            "preInstalledSw": "NA",
            "capacitystatus": "Used",
        }
        prices[type_name] = _fetch_price(
            session, "AmazonEC2", filters, "USD/h", f"AWS Pricing API, {region}, {today} [S]"
        )
    for type_name in sorted(set(volumes)):
        storage_filters = {"regionCode": region, "productFamily": "Storage", "volumeApiName": type_name}
        source = f"AWS Pricing API, {region}, {today} [S]"
        prices[type_name] = _fetch_price(session, "AmazonEC2", storage_filters, "USD/GB-month", source)
    return prices


def _fetch_price(
    session: AwsSession, service: str, filters: dict[str, str], unit: str, source: str
) -> RangeRow:
    api_filters = [{"Type": "TERM_MATCH", "Field": name, "Value": value} for name, value in filters.items()]
    products = session.rows("pricing", "get_products", "PriceList", ServiceCode=service, Filters=api_filters)
    prices = {
        price for text in products for price in _parse_on_demand_prices(json.loads(str(text))) if price > 0
    }
    if len(prices) != 1:
        query = ", ".join(f"{name} {value}" for name, value in filters.items())
        result = "no price" if not prices else f"{len(prices)} different prices"
        raise NoPrice(f"the AWS Pricing API returned {result} for {query}")
    price = prices.pop()
    return RangeRow(price, price, price, unit, source)


def _parse_on_demand_prices(product: dict[str, Any]) -> list[float]:
    offers = product.get("terms", {}).get("OnDemand", {}).values()
    return [
        float(dimension["pricePerUnit"]["USD"])
        for offer in offers
        for dimension in offer.get("priceDimensions", {}).values()
        if "USD" in dimension.get("pricePerUnit", {})
    ]
