"""The `meshlab cost` command, which prints a cluster's estimated monthly bill, item by item."""

from typing import Annotated

import typer

from meshlab.base.errors import InputError
from meshlab.commands.capacity.inputs import Growth, Prices, Usage
from meshlab.commands.options import Json, Samples, Seed, Sources, Spec, Verbose
from meshlab.commands.output import errors_as_options, load_topology, print_result, show_activity
from meshlab.commands.screen import format_result
from meshlab.views.text_table import text_table


def cost(
    spec: Spec,
    by: Annotated[str, typer.Option(help="item, namespace or workload")] = "item",
    usage: Usage = None,
    prices: Prices = None,
    growth: Growth = None,
    live: Annotated[
        bool, typer.Option("--live-prices", help="fetch instance and disk prices from the AWS Pricing API")
    ] = False,
    profile: Annotated[str, typer.Option(help="AWS profile for --live-prices")] = "",
    samples: Samples = 20_000,
    seed: Seed = 0,
    sources: Sources = False,
    as_json: Json = False,
    verbose: Verbose = False,
) -> None:
    """Estimate the monthly cost, by item or namespace. Example: `meshlab cost cluster.yaml`"""
    from meshlab.api.analysis.cost import Cost
    from meshlab.capacity.inputs import with_inputs
    from meshlab.capacity.provenance import describe
    from meshlab.capacity.report.formatting import cost_item

    topology = with_inputs(load_topology(spec), prices=prices, growth=growth, usage=usage)
    session = None
    if live:
        from meshlab.live.aws.prices import PRICING_REGION
        from meshlab.live.aws.session import AwsSession

        if not topology.aws_region:
            raise InputError.single("--live-prices", "the spec has no AWS region", "omit this option")
        session = AwsSession(PRICING_REGION, profile=profile or None)
    with errors_as_options(), show_activity("estimating costs"):
        result = Cost(topology, samples=samples, seed=seed, aws=session, by=by)
    bill = result.to_dict()
    closing = []
    if any("your prices" in note for note in result.notes):
        closing.append("Supply prices with --prices FILE, a CSV with the columns item, price and unit.")
    if sources:
        rows = [[cost_item(item["item"]), describe(item["source"], urls=True)] for item in bill["items"]]
        closing += ["", text_table("", ["item", "source"], rows)]
    print_result(bill, as_json, format_result(result, verbose=verbose or sources, closing=closing))
