"""The `meshlab cost` command, which prints a cluster's estimated monthly bill, item by item."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated

import typer

from meshlab.commands.capacity.inputs import Growth, Prices, Usage
from meshlab.commands.output import (
    Json,
    Samples,
    Seed,
    Sources,
    Spec,
    Verbose,
    errors_as_options,
    load_topology,
    print_result,
    show_activity,
)
from meshlab.commands.screen import format_screen
from meshlab.model.errors import InputError


def cost(
    spec: Spec,
    by: Annotated[str, typer.Option("--by", help="item, namespace or workload")] = "item",
    usage: Usage = None,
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
    verbose: Verbose = False,
) -> None:
    """Estimate the monthly cost, by item or namespace. Example: `meshlab cost cluster.yaml`"""
    from meshlab.api.analysis.cost import Cost
    from meshlab.planning.inputs import with_inputs
    from meshlab.planning.provenance import describe
    from meshlab.planning.report.formatting import cost_item, to_sentence

    topology = with_inputs(load_topology(spec), prices=prices, growth=growth, usage=usage)
    session = None
    if live:
        from meshlab.live.aws.prices import PRICING_REGION
        from meshlab.live.aws.session import AwsSession

        if not topology.aws_region:
            raise InputError.single("--live-prices", "the spec has no AWS region", "omit this option")
        session = AwsSession(PRICING_REGION, profile=profile or None)
    with errors_as_options(), show_activity("estimating costs"):
        bill = Cost(topology, samples=samples, seed=seed, aws=session, by=by).to_dict()
    verbose = verbose or sources
    items = [item for item in bill["items"] if verbose or item["missing"] or item["monthly"]["high"] >= 1]
    more = "the items under 1 USD" if len(items) < len(bill["items"]) and not bill["shares"] else ""
    columns = ["item", "quantity", "USD per month (90 % range)", *(["source"] if sources else [])]
    rows = [
        [
            cost_item(item["item"]),
            f"{round(item['count'], 1):,g} {item['unit']}".removesuffix(" piece").removesuffix(" server"),
            "unknown" if item["missing"] else _format_dollars(item["monthly"]),
            *([describe(item["source"], urls=True)] if sources else []),
        ]
        for item in sorted(items, key=lambda item: -item["monthly"]["mid"] if item["monthly"] else 0)
    ]
    if bill["shares"]:
        columns = [by, "USD per month", "of which volumes"]
        shares = sorted(bill["shares"], key=lambda share: -(share["usd_per_month"] or 0.0))
        rows = [
            [
                s["name"],
                *(
                    "unknown" if s[key] is None else f"{s[key]:,.2f}"
                    for key in ("usd_per_month", "volumes_usd_per_month")
                ),
            ]
            for s in shares
        ]
    notes = [*(f"No price for {text}" for text in bill["not_in_it"]), *bill["notes"]]
    if any("your prices" in text for text in notes):
        notes.append("supply prices with --prices FILE, a CSV with the columns item, price and unit")
    text = format_screen(
        [f"{bill['answer']}."], columns, rows, list(map(to_sentence, notes)), verbose=verbose, more=more
    )
    print_result(bill, as_json, text)


def _format_dollars(monthly: Mapping[str, float]) -> str:
    """Format the median, with its interval unless that is narrower than half a cent."""
    low, mid, high = (monthly[key] for key in ("low", "mid", "high"))
    return f"{mid:,.2f}" if high - low < 0.005 else f"{mid:,.2f} ({low:,.2f} to {high:,.2f})"
