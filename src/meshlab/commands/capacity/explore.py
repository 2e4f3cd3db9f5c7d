"""The `explore` command: compare design variants and recommend one."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

import typer

from meshlab.commands.capacity import inputs, search
from meshlab.commands.output import Json, Seed, Spec, answer, table, topology_of

if TYPE_CHECKING:
    from meshlab.planning.explore import Exploration


def explore(
    spec: Spec,
    vary: search.Vary = None,
    horizon: search.Horizon = "24mo",
    budget: search.Budget = None,
    least: search.Least = None,
    most: search.Most = None,
    load: search.Load = 0,
    service: search.Service = "",
    on: search.On = "",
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
) -> None:
    """Compare design variants and recommend one. Example: `meshlab explore reference --vary masters=3,5`

    Leads with the cheapest change of worker count or size that keeps N+1 capacity until the horizon.
    Without `--vary`, a default set of the applicable dimensions is varied.
    """
    import time

    topology = search.with_options(
        topology_of(spec),
        on,
        prices=prices,
        growth=growth,
        requirements=requirements,
        usage=usage,
        prometheus=inputs.server(prometheus, headers),
        selector=selector,
    )
    start = time.perf_counter()
    exploration = search.search(
        topology,
        vary,
        on,
        horizon_s=search.ahead(horizon),
        budget=budget,
        min_availability=least or [],
        max_latency=most or [],
        load=load,
        service=service,
        seed=seed,
        samples=samples,
    )
    document = (
        {**exploration.to_dict(), "seed": seed, "elapsed_s": time.perf_counter() - start} if as_json else None
    )
    answer(document, as_json, "" if as_json else _told(topology.name, exploration))


def _told(title: str, found: Exploration) -> str:
    from meshlab.planning.explore import words

    shortlist = words.shown(found)
    lines = [table(title, words.columns(found), [words.row(variant, found) for variant in shortlist])]
    if len(shortlist) < len(found.designs):
        optimal_count = sum(variant.front for variant in found.designs)
        lines.append(
            f"{len(found.designs)} designs, {optimal_count} Pareto-optimal. Shown: the current design, single"
            " changes to it, and those near the recommendation; --json lists all"
        )
    if found.load:
        lines.append(f"p99 latency at {found.load:g} requests per second, for each request type separately")
    lines += [*words.said_in_full(found), *words.rejections(found), *words.not_priced(found)]
    lines.append(f"first to run out in the current design: {found.today.measures.first_exhausted}")
    return "\n".join([*words.n_plus_one(found), "", *words.advice(found.recommendation), "", *lines])
