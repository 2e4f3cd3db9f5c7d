"""The `meshlab cost` command, which prints a cluster's estimated monthly bill, item by item."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated

import typer

from meshlab.commands.capacity.inputs import Growth, Prices
from meshlab.commands.output import (
    Json,
    Samples,
    Seed,
    Sources,
    Spec,
    errors_as_options,
    load_topology,
    print_notice,
    print_result,
    show_activity,
    table,
)
from meshlab.model.errors import InputError


def cost(
    spec: Spec,
    prices: Prices = None,
    growth: Growth = None,
    live: Annotated[
        bool, typer.Option("--live-prices", help="fetch instance and disk prices from the AWS Pricing API")
    ] = False,
    profile: Annotated[str, typer.Option("--profile", help="AWS profile for --live-prices")] = "",
    samples: Samples = 20_000,
    seed: Seed = 0,
    sources: Sources = False,
    as_json: Json = False,
) -> None:
    """Estimate the monthly cost, item by item. Example: `meshlab cost cluster.yaml`"""
    from meshlab.api.analysis.capacity import Cost
    from meshlab.planning.inputs import with_inputs
    from meshlab.planning.provenance import describe

    topology = with_inputs(load_topology(spec), prices=prices, growth=growth)
    session = None
    if live:
        from meshlab.live.aws.prices import PRICING_REGION
        from meshlab.live.aws.session import AwsSession

        if not topology.aws_region:
            raise InputError.single("--live-prices", "the spec has no AWS region", "omit this option")
        session = AwsSession(PRICING_REGION, profile=profile or None)
    with errors_as_options(), show_activity("estimating costs"):
        bill = Cost(topology, samples=samples, seed=seed, aws=session).to_dict()
    rows = [
        [
            item["item"],
            f"{item['count']:.4g} {item['unit']}",
            "unknown" if item["missing"] else _format_dollars(item["monthly"]),
            describe(item["source"], urls=sources) if sources or item["missing"] else "",
        ]
        for item in bill["items"]
    ]
    title = "the cost is unknown, because nothing in the spec has a price"
    if not all(item["missing"] for item in bill["items"]):
        prefix = "at least " if bill["total_is_at_least"] else ""
        rows.append(
            ["total", "", prefix + _format_dollars(bill["total"]), "sum per sample" if sources else ""]
        )
        title = f"{prefix}{bill['total']['mid']:,.0f} USD per month"
    print_result(
        bill,
        as_json,
        table(f"{topology.name}: {title}", ["item", "quantity", "USD per month (90 %)", "source"], rows),
    )
    for note in bill["notes"]:
        print_notice(note)
    if any("your prices" in text for text in bill["not_in_it"]):
        print_notice("supply prices with --prices FILE, a CSV with the columns item, price and unit")


def _format_dollars(monthly: Mapping[str, float]) -> str:
    """Format the median, with its interval unless that is narrower than half a cent."""
    low, mid, high = (monthly[key] for key in ("low", "mid", "high"))
    return f"{mid:,.2f}" if high - low < 0.005 else f"{mid:,.2f} ({low:,.2f} to {high:,.2f})"
