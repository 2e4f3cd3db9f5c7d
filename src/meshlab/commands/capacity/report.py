"""The report command: the capacity plan as a page, with a search over designs where it is asked for."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from meshlab.commands.capacity import inputs, search
from meshlab.commands.output import (
    Json,
    Samples,
    Seed,
    Spec,
    answer,
    errors_as_options,
    progress_bar,
    ready,
    topology_of,
)


def report(
    spec: Spec,
    output: Annotated[
        Path, typer.Option("-o", "--output", help="plan.html (self-contained) or plan.md (with image files)")
    ],
    horizon: Annotated[str, typer.Option("--horizon", help="planning period, such as 24mo or 3y")] = "24mo",
    growth: Annotated[
        float, typer.Option("--growth", min=0, help="multiplier for the default data growth rates")
    ] = 1,
    load: search.Load = 0,
    against: Annotated[
        list[Path] | None, typer.Option("--against", help="another spec to compare with (repeatable)")
    ] = None,
    vary: search.Vary = None,
    budget: search.Budget = None,
    least: search.Least = None,
    most: search.Most = None,
    service: search.Service = "",
    on: search.On = "",
    samples: Samples = 20_000,
    seed: Seed = 0,
    author: Annotated[str, typer.Option("--author", help="author shown in the report's header")] = "",
    as_json: Json = False,
    prices: inputs.Prices = None,
    growth_table: Annotated[
        Path | None,
        typer.Option("--growth-table", metavar="FILE", help="CSV of your data sizes and growth rates"),
    ] = None,
    requirements: inputs.Requirements = None,
    usage: inputs.Usage = None,
    prometheus: inputs.Prometheus = None,
    headers: inputs.Headers = None,
    selector: inputs.Selector = "",
) -> None:
    """Write a capacity plan with its sources. Example: `meshlab report cluster.yaml -o plan.html`

    With `--vary`, it also compares design variants, as `explore` does.
    """
    from datetime import date

    from meshlab.api import arguments
    from meshlab.api.analysis.report import CapacityReport
    from meshlab.planning.reference_date import day_of
    from meshlab.planning.report import Signed
    from meshlab.views.plots.plan_files import check_output

    check_output(output)
    ready(output)
    topology = topology_of(spec)
    seconds = search.ahead(horizon)
    growth = arguments.number("--growth", growth)
    load = arguments.number("--load", load)
    _need_a_search(
        vary, {"--budget": budget, "--min-availability": least, "--max-latency": most, "--service": service}
    )
    given = {
        "prices": prices,
        "growth": growth_table,
        "requirements": requirements,
        "usage": usage,
        "prometheus": inputs.server(prometheus, headers),
        "selector": selector,
    }
    topology = search.with_options(topology, on, **given)
    others = {path.stem: search.with_options(topology_of(path), on, **given) for path in against or []}
    found = None
    if vary:
        found = search.search(
            topology,
            vary,
            on,
            horizon_s=seconds,
            budget=budget,
            min_availability=least or [],
            max_latency=most or [],
            load=load,
            service=service,
            seed=seed,
            baseline_samples=samples,
        )
    with errors_as_options(), progress_bar("planning") as progress:
        result = CapacityReport(
            topology,
            [output],
            seconds,
            others,
            found,
            samples=samples,
            seed=seed,
            growth=growth,
            load=load,
            day=day_of("--on", on),
            spec_name=spec.name,
            signature=Signed(date.today(), author),
            progress=progress,
        )
    [written] = result.pages
    document = {
        "files": [str(path) for path in written.files],
        "numbers": written.numbers,
        "sources": len(written.report.sources),
        "answer": written.answer,
        "n_plus_one": result.sizing and result.sizing.to_dict(),
    }
    told = [*result.sizing.lines, ""] if result.sizing else []
    told += [f"{question} {verdict}: {line}" for question, verdict, line in written.answer]
    answer(document, as_json, "\n".join([*told, "", *(f"wrote {path}" for path in written.files)]))


def _need_a_search(vary: list[str] | None, given: dict[str, object]) -> None:
    """Refuses limits on designs where none are searched: they would be without effect."""
    from meshlab.model.errors import InputError, Problem

    alone = [option for option, value in given.items() if value not in (None, [], "")]
    if alone and not vary:
        hint = "add --vary all, or --vary masters=3,5"
        raise InputError([Problem(name, 0, 0, "requires --vary", hint) for name in alone])
