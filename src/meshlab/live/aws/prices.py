"""Today's list prices through the AWS Pricing API, in the form of the shipped price table."""

from __future__ import annotations

import json
from collections.abc import Iterable
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any

from meshlab.live.aws.session import AwsSession
from meshlab.live.target import Target
from meshlab.model.errors import LiveError
from meshlab.model.topology import Topology
from meshlab.planning.cost.line import EBS, paid_at, region_of
from meshlab.planning.tables import Row, priced_in

PRICING_REGION = "us-east-1"
"""The Pricing API answers in a few regions only; it knows the prices of all [AWS Price List Query API]."""


class NoPrice(LiveError):
    """The Pricing API has no single price for an item."""


def pricing_session(target: Target) -> AwsSession | None:
    """Return a session for the Pricing API, or None if the target has no real AWS account."""
    has_aws = "aws" in target.clients.systems if target.clients is not None else target.real
    return AwsSession.to(replace(target, region=PRICING_REGION), attempts=2) if has_aws else None


def design_prices(session: AwsSession, topology: Topology) -> tuple[dict[str, Row], tuple[str, ...]]:
    """Return the prices of a design's instance and volume types by region, and notes on those that AWS lacks."""
    machines = [m for m in topology.machines if paid_at(m, topology) == "aws"]
    items = {
        (region_of(m, topology), item)
        for m in machines
        for item in (m.instance_type, *(disk.medium for disk in m.disks if disk.medium in EBS))
    }
    found = {}
    notes = []
    for region, item in sorted(pair for pair in items if all(pair)):
        kinds, volumes = ([], [item]) if item in EBS else ([item], [])
        try:
            found[priced_in(item, region)] = live_prices(session, region, kinds, volumes)[item]
        except NoPrice:
            notes.append(f"the AWS Pricing API has no single price for {item} in {region}")
    return found, tuple(notes)


def live_prices(
    session: AwsSession, region: str, instance_types: Iterable[str], volumes: Iterable[str] = ("gp3",)
) -> dict[str, Row]:
    """Gives on-demand prices (Linux, shared tenancy) and those of EBS storage, keyed like ``data/prices.csv``.

    Parameters
    ----------
    session
        A session in `PRICING_REGION`; it needs pricing:GetProducts.
    region
        Whose prices.
    volumes
        Kinds of EBS volumes; what io2 takes for its IOPS has tiers and stays the table's.

    Raises
    ------
    AwsError
        The API refused or could not be reached.
    LiveError
        The API knows no price, or more than one, for what was asked.
    """
    today = datetime.now(UTC).date().isoformat()
    found: dict[str, Row] = {}
    for kind in sorted(set(instance_types)):
        filters = {
            "instanceType": kind,
            "regionCode": region,
            "operatingSystem": "Linux",
            "tenancy": "Shared",
            "preInstalledSw": "NA",
            "capacitystatus": "Used",
        }
        found[kind] = _one(session, "AmazonEC2", filters, "USD/h", f"AWS Pricing API, {region}, {today} [S]")
    for kind in sorted(set(volumes)):
        storage = {"regionCode": region, "productFamily": "Storage", "volumeApiName": kind}
        source = f"AWS Pricing API, {region}, {today} [S]"
        found[kind] = _one(session, "AmazonEC2", storage, "USD/GB-month", source)
    return found


def _one(session: AwsSession, service: str, filters: dict[str, str], unit: str, source: str) -> Row:
    rows = [{"Type": "TERM_MATCH", "Field": name, "Value": value} for name, value in filters.items()]
    listed = session.rows("pricing", "get_products", "PriceList", ServiceCode=service, Filters=rows)
    prices = {price for text in listed for price in _on_demand(json.loads(str(text))) if price > 0}
    if len(prices) != 1:
        asked = ", ".join(f"{name} {value}" for name, value in filters.items())
        known = "no price" if not prices else f"{len(prices)} different prices"
        raise NoPrice(f"the AWS Pricing API returned {known} for {asked}")
    price = prices.pop()
    return Row(price, price, price, unit, source)


def _on_demand(product: dict[str, Any]) -> list[float]:
    offers = product.get("terms", {}).get("OnDemand", {}).values()
    return [
        float(dimension["pricePerUnit"]["USD"])
        for offer in offers
        for dimension in offer.get("priceDimensions", {}).values()
        if "USD" in dimension.get("pricePerUnit", {})
    ]
