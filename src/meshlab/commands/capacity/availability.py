"""The `meshlab availability` command: the exact availability of a spec's services.

A "cut set" is a set of failures that together cause an outage.
"""

from __future__ import annotations

import json
import time
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from meshlab.base.errors import InputError
from meshlab.commands.options import Json, Seed, Spec, Verbose
from meshlab.commands.output import (
    errors_as_options,
    load_topology,
    parse_duration_option,
    print_json,
    print_notice,
    print_result,
    print_text,
    print_unwrapped,
    show_activity,
)
from meshlab.commands.screen import format_result
from meshlab.views.text_table import text_table

if TYPE_CHECKING:
    from meshlab.api.analysis.availability import Availability
    from meshlab.model import Topology

_MAX_CAUSES = 5
_MAX_INDENTED_SERVICES = 100
"""Larger results are printed as compact JSON, because indenting takes several times as long."""


def availability(
    spec: Spec,
    files: Annotated[
        list[Path] | None, typer.Argument(metavar="FILE", help="further specs to compare with --objective")
    ] = None,
    service: Annotated[str | None, typer.Option(help="analyse one service in detail")] = None,
    objective: Annotated[
        str | None,
        typer.Option(metavar="SHARE", help="compute the chance of missing this monthly availability (99.9%)"),
    ] = None,
    measured: Annotated[
        Path | None,
        typer.Option("--parameters", help="recovery rates of chain nodes, from `calibrate` or a CSV"),
    ] = None,
    period: Annotated[
        str | None,
        typer.Option(
            "--mission",
            metavar="PERIOD",
            help="also compute outage risk over this period (30d), starting healthy",
        ),
    ] = None,
    seed: Seed = 0,
    as_json: Json = False,
    verbose: Verbose = False,
) -> None:
    """Compute each service's availability and what limits it. Example: `meshlab availability cluster.yaml`"""
    from meshlab.api.analysis.availability import Availability, MonthlyAvailability
    from meshlab.api.arguments import parse_objective
    from meshlab.simulate.parameters.overrides import with_parameters

    if measured and files:
        raise InputError.single("--parameters", "applies only to the analysis of one SPEC", "remove it")
    if files and objective is None:
        raise InputError.single(str(files[0]), "expected only one SPEC", "only --objective takes several")
    with errors_as_options(objective="--objective"):
        share = parse_objective(objective)
    if files and share:
        if service or period:
            raise InputError.single(
                str(files[0]), "--service and --mission take only one SPEC", "remove those options"
            )
        _compare_specs([spec, *files], share, seed, as_json, verbose)
        return
    topology = with_parameters(load_topology(spec), measured)
    period_s = None if period is None else parse_duration_option("--mission", period, "for example 30d, 12h")
    start = time.perf_counter()
    with errors_as_options(), show_activity("solving the fault trees"):
        analyse = Availability if share is None else partial(MonthlyAvailability, objective=share)
        result = analyse(topology, service, seed, mission_s=period_s)
    if as_json:
        _print_json(topology, result, share, time.perf_counter() - start)
    else:
        closing = [] if verbose else [_show_causes(result)]
        print_text(format_result(result, verbose=verbose, closing=closing))


def _print_json(topology: Topology, result: Availability, objective: float | None, elapsed_s: float) -> None:
    from meshlab.capacity.assumptions import describe_assumed_fields

    # Text has these among its notes. With JSON, they go to stderr.
    for note in (*describe_assumed_fields(topology, "the failure rates", "fails"), *result.warnings):
        print_notice(note)
    services = {name: service.to_dict() for name, service in result.services.items()}
    for name, year in result.requests.items():
        services[name]["failed_request_fraction"] = (
            None if result.services[name].unknown else year.failed_fraction
        )
    document = {"services": services, "elapsed_s": elapsed_s, **result.coverage.json_entry()}
    if objective:
        document["objective"] = objective
    if result.model_notes:
        document["notes"] = list(result.model_notes)
    if len(services) > _MAX_INDENTED_SERVICES:
        print_unwrapped(json.dumps(document))
    else:
        print_json(document)


def _show_causes(result: Availability) -> str:
    """Return the table of the main causes of a single service, or else the option that shows it."""
    from meshlab.api.analysis.availability import MonthlyAvailability
    from meshlab.api.result import tabulate_frame

    if len(result.services) > 1:
        return f"Next: `--service {result.find_worst() or 'NAME'}` lists the causes for one service."
    causes = result.miss_causes() if isinstance(result, MonthlyAvailability) else result.cut_sets()
    shown = causes.droplevel("service").head(_MAX_CAUSES)
    return text_table("Main causes:", *tabulate_frame(shown)) if len(shown) else ""


def _compare_specs(specs: list[Path], objective: float, seed: int, as_json: bool, verbose: bool) -> None:
    """Print each design's chance of missing the objective, and its cost."""
    from meshlab.api.comparison import compare

    topologies = {str(spec): load_topology(spec) for spec in specs}
    if len(topologies) < len(specs):
        raise InputError.single("availability", "the same SPEC is given twice", "name each design once")
    with show_activity("comparing the designs"):
        comparison = compare(topologies, objective=objective, seed=seed)
    frame = comparison.promises().reset_index()
    records = frame.astype(object).where(frame.notna(), None).to_dict("records")
    document = {"objective": objective, "promises": records, "notes": list(comparison.notes)}
    print_result(document, as_json, format_result(comparison, verbose=verbose))
