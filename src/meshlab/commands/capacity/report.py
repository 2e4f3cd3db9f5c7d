"""The `report` command: write the capacity plan as HTML or Markdown, optionally with a design comparison."""

from pathlib import Path
from typing import Annotated

import typer

from meshlab.base.environment.clock import today
from meshlab.base.errors import InputError, Problem
from meshlab.commands.capacity import inputs, search
from meshlab.commands.options import Json, Overwrite, Samples, Seed, Spec, Verbose
from meshlab.commands.output import (
    ensure_writable,
    errors_as_options,
    load_topology,
    print_result,
    progress_bar,
)
from meshlab.commands.screen import format_screen
from meshlab.views.terminal import MAX_NOTES


def report(
    spec: Spec,
    output: Annotated[
        Path, typer.Option("-o", "--output", help="plan.html (self-contained) or plan.md (with image files)")
    ],
    horizon: Annotated[str, typer.Option(help="planning period, such as 24mo or 3y")] = "24mo",
    growth: Annotated[float, typer.Option(min=0, help="multiplier for the default data growth rates")] = 1,
    load: search.Load = 0,
    against: Annotated[
        list[Path] | None, typer.Option(help="another spec to compare with (repeatable)")
    ] = None,
    vary: search.Vary = None,
    budget: search.Budget = None,
    least: search.MinAvailability = None,
    most: search.MaxLatency = None,
    service: search.Service = "",
    on: search.ReferenceDate = None,
    samples: Samples = 20_000,
    seed: Seed = 0,
    author: Annotated[str, typer.Option(help="author shown in the report's header")] = "",
    as_json: Json = False,
    prices: inputs.Prices = None,
    growth_table: Annotated[
        Path | None,
        typer.Option(metavar="FILE", help="CSV of your data sizes and growth rates"),
    ] = None,
    requirements: inputs.Requirements = None,
    usage: inputs.Usage = None,
    prometheus: inputs.Prometheus = None,
    headers: inputs.Headers = None,
    selector: inputs.Selector = "",
    verbose: Verbose = False,
    overwrite: Overwrite = False,
) -> None:
    """Write a capacity plan with its sources. Example: `meshlab report cluster.yaml -o plan.html`

    With `--vary`, it compares design variants as `explore` does, and opens with the move to the best one.
    """
    from meshlab.api import arguments
    from meshlab.api.analysis.report import CapacityReport
    from meshlab.capacity.report import Signature
    from meshlab.capacity.report.text import format_summary
    from meshlab.simulate.paths.hops import replace_infinities
    from meshlab.views.plots.plan_files import check_output

    check_output(output)
    ensure_writable(output)
    topology = load_topology(spec)
    horizon_s = search.parse_horizon(horizon)
    growth = arguments.check_number("--growth", growth)
    load = arguments.check_number("--load", load)
    _require_vary_for_limits(vary, {"--min-availability": least, "--max-latency": most, "--service": service})
    input_options = {
        "prices": prices,
        "growth": growth_table,
        "requirements": requirements,
        "usage": usage,
        "prometheus": inputs.build_prometheus_client(prometheus, headers),
        "selector": selector,
    }
    topology = search.attach_inputs(topology, on, **input_options)
    alternative_designs = {
        path.stem: search.attach_inputs(load_topology(path), on, **input_options) for path in against or []
    }
    variants = None
    if vary:
        variants = search.run_search(
            topology,
            vary,
            on,
            horizon_s=horizon_s,
            budget=budget,
            min_availability=least or [],
            max_latency=most or [],
            load=load,
            service=service,
            seed=seed,
            samples=samples,
            log_progress=verbose or as_json,
        )
    with errors_as_options(), progress_bar("planning") as progress:
        result = CapacityReport(
            topology,
            [output],
            horizon_s,
            alternative_designs,
            variants,
            samples=samples,
            seed=seed,
            growth=growth,
            load=load,
            budget=budget,
            day=on,
            spec_name=spec.name,
            overwrite=overwrite,
            signature=Signature(today(), author),
            progress=progress,
        )
    [written_plan] = result.pages
    document = {
        "files": [str(path) for path in written_plan.files],
        "numbers": written_plan.numbers,
        "sources": len(written_plan.report.sources),
        "answer": written_plan.answer,
        "risks": [risk.to_dict() for risk in written_plan.report.summary.risks],
        "promises": [replace_infinities(promise.to_dict()) for promise in result.group_promises],
        "n_plus_one": result.sizing.to_dict(),
        "schedule": result.schedule.to_dict(),
    }
    summary = written_plan.report.summary
    lines = format_summary(summary, brief=not verbose)
    answer = [*lines[: len(summary.headline)], ""]
    files = [f"wrote {path}" for path in written_plan.files[: None if verbose else 1]]
    body = lines[len(summary.headline) :]
    max_lines = len(body) - len(summary.details[MAX_NOTES:])  # the notes come last
    text = format_screen(answer, notes=body, closing=["", *files], verbose=verbose, max_notes=max_lines)
    print_result(document, as_json, text)


def _require_vary_for_limits(vary: list[str] | None, limits: dict[str, object]) -> None:
    """Reject design limits without ``--vary``, because they would have no effect."""
    passed_options = [option for option, value in limits.items() if value not in (None, [], "")]
    if passed_options and not vary:
        hint = "add --vary all, or --vary masters=3,5"
        raise InputError([Problem(name, 0, 0, "requires --vary", hint) for name in passed_options])
