"""The `meshlab explore` command, which compares variants of a cluster design and recommends one.

A cluster has "N+1" capacity while its workloads still fit after the loss of any one node, host or zone.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

import typer

from meshlab.commands.capacity import inputs, search
from meshlab.commands.output import Json, Seed, Spec, Verbose, load_topology, print_result, table
from meshlab.commands.screen import format_screen

if TYPE_CHECKING:
    from meshlab.planning.explore import Exploration


def explore(
    spec: Spec,
    vary: search.Vary = None,
    horizon: search.Horizon = "24mo",
    budget: search.Budget = None,
    least: search.MinAvailability = None,
    most: search.MaxLatency = None,
    load: search.Load = 0,
    service: search.Service = "",
    on: search.ReferenceDate = "",
    samples: Annotated[int, typer.Option(min=100, help="number of Monte Carlo samples per design")] = 4_000,
    seed: Seed = 0,
    as_json: Json = False,
    prices: inputs.Prices = None,
    growth: inputs.Growth = None,
    requirements: inputs.Requirements = None,
    usage: inputs.Usage = None,
    prometheus: inputs.Prometheus = None,
    headers: inputs.Headers = None,
    selector: inputs.Selector = "",
    verbose: Verbose = False,
) -> None:
    """Compare design variants and recommend one. Example: `meshlab explore reference --vary masters=3,5`

    Also gives the cheapest change of worker count or size that keeps N+1 capacity until the horizon.
    Without `--vary`, a default set of the applicable dimensions is varied.
    `--vary voters=all` compares the placements of the control plane across sites.
    """
    import time

    topology = search.attach_inputs(
        load_topology(spec),
        on,
        prices=prices,
        growth=growth,
        requirements=requirements,
        usage=usage,
        prometheus=inputs.build_prometheus_client(prometheus, headers),
        selector=selector,
    )
    start = time.perf_counter()
    exploration = search.run_search(
        topology,
        vary,
        on,
        horizon_s=search.parse_horizon(horizon),
        budget=budget,
        min_availability=least or [],
        max_latency=most or [],
        load=load,
        service=service,
        seed=seed,
        samples=samples,
        log_progress=verbose or as_json,
    )
    document = (
        {**exploration.to_dict(), "seed": seed, "elapsed_s": time.perf_counter() - start} if as_json else None
    )
    print_result(document, as_json, "" if as_json else _format_exploration(exploration, verbose))


def _format_exploration(exploration: Exploration, verbose: bool) -> str:
    from meshlab.api.analysis.designs import Comparison
    from meshlab.planning.explore import voter_table

    answer = f"{Comparison(exploration).title}."
    if not exploration.compares_voters:
        return _format_details(exploration, answer) if verbose else _format_summary(exploration, answer)
    return format_screen(
        [answer],
        voter_table.HEADINGS,
        voter_table.format_rows(exploration),
        voter_table.list_notes(exploration),
        verbose=verbose,
    )


def _format_summary(exploration: Exploration, answer: str) -> str:
    """Return the answer and its reason, then the recommended, the current and the cheapest acceptable designs."""
    from meshlab.planning.explore import formatting
    from meshlab.planning.report.formatting import to_sentence

    recommendation = exploration.recommendation
    closest = None if recommendation.design else recommendation.nearest
    reasons = closest.reasons if closest else [recommendation.why]
    variants = sorted(
        exploration.designs,
        key=lambda variant: (
            variant.design.name != (closest or recommendation).design,
            variant is not exploration.today,
            bool(variant.rejected),
            variant.measures.cost_mid,
        ),
    )
    rows = []
    for variant in variants:
        name, downtime, *_, cost, verdict = formatting.format_design_row(variant, exploration)
        rows.append(
            [name, downtime, cost, verdict if verdict == "recommended" or variant.rejected else "acceptable"]
        )
    n_plus_one = exploration.sizing.lines if exploration.sizing else []
    notes = [
        *n_plus_one[:2],  # the date and the fix
        *formatting.format_scope_notes(exploration),
        *formatting.format_baseline_notes(exploration),
        *formatting.format_price_notes(exploration),
        *n_plus_one[2:],
    ]
    return format_screen(
        [answer, *(f"Why: {reason}." for reason in reasons)],
        ["design", "minutes down per year", "USD per month (90 % range)", "verdict"],
        rows,
        list(map(to_sentence, notes)),
        verbose=False,
        more="latencies and why the alternatives lost",
    )


def _format_details(exploration: Exploration, answer: str) -> str:
    from meshlab.planning.explore import formatting

    shortlist = formatting.select_displayed_designs(exploration)
    lines = [
        table(
            "",
            formatting.format_headings(exploration),
            [formatting.format_design_row(variant, exploration) for variant in shortlist],
        )
    ]
    if len(shortlist) < len(exploration.designs):
        optimal_count = sum(variant.front for variant in exploration.designs)
        lines.append(
            f"{len(exploration.designs)} designs, {optimal_count} Pareto-optimal. Shown: the current design, single"
            " changes to it, and those near the recommendation; --json lists all"
        )
    if exploration.load:
        lines.append(
            f"p99 latency at {exploration.load:g} requests per second, for each request type separately"
        )
    lines += [
        *formatting.format_scope_notes(exploration),
        *formatting.format_baseline_notes(exploration),
        *formatting.format_rejections(exploration),
        *formatting.format_price_notes(exploration),
    ]
    lines.append(f"first to run out in the current design: {exploration.today.measures.first_exhausted}")
    return "\n".join(
        [
            answer,
            *formatting.format_n_plus_one(exploration),
            "",
            *formatting.format_recommendation(exploration.recommendation),
            "",
            *lines,
        ]
    )
