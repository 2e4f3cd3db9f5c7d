"""The `meshlab availability` command: the exact availability of a spec's services, or of fault trees in files.

A fault tree expresses an outage (its "top" event) as a logical function of component failures; Open-PSA is an
XML format for such trees. A "cut set" is a set of failures that together cause the outage. A "mission" is a
fixed period that starts with all components healthy. A "crew" repairs one component at a time.
"""

from __future__ import annotations

import json
import time
from collections.abc import Callable
from decimal import Decimal
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from meshlab.commands.capacity import sampling
from meshlab.commands.capacity.crews import CrewOptions, format_crew_table, solve_with_crews
from meshlab.commands.output import (
    Json,
    Seed,
    ensure_writable,
    errors_as_options,
    load_topology,
    parse_duration_option,
    print_notice,
    print_result,
    print_unwrapped,
    show_activity,
    table,
    write_output,
)
from meshlab.model.errors import InputError
from meshlab.model.sanitize import join_truncated

if TYPE_CHECKING:
    from meshlab.availability import ServiceAvailability
    from meshlab.availability.exact.solve import FaultTreeResult

_PROGRESS_INTERVAL_S = 10.0
_MAX_INDENTED_SERVICES = 100
"""Larger results are printed as compact JSON, because indenting takes several times as long."""


def availability(
    spec: Annotated[
        Path | None, typer.Argument(metavar="SPEC", help="a spec file, or `reference` for the example")
    ] = None,
    files: Annotated[
        list[Path] | None, typer.Argument(metavar="FILE", help="further files for --open-psa")
    ] = None,
    service: Annotated[str | None, typer.Option("--service", help="analyse one service in detail")] = None,
    mission: Annotated[
        str | None,
        typer.Option(
            "--mission",
            metavar="PERIOD",
            help="also compute outage risk over this period (30d), starting healthy",
        ),
    ] = None,
    export: Annotated[
        Path | None, typer.Option("--export-open-psa", help="write the service's fault tree to this file")
    ] = None,
    open_psa: Annotated[
        list[Path] | None, typer.Option("--open-psa", help="solve Open-PSA fault trees instead of a spec")
    ] = None,
    top: Annotated[
        str | None,
        typer.Option("--top", metavar="GATE", help="with --open-psa: the fault tree gate to solve"),
    ] = None,
    no_cut_sets: Annotated[
        bool, typer.Option("--no-cut-sets", help="with --open-psa: do not count minimal cut sets")
    ] = False,
    timeout: Annotated[
        float, typer.Option(min=0.1, help="with --open-psa: seconds allowed for parsing and per fault tree")
    ] = 60.0,
    samples: Annotated[
        int | None, typer.Option(min=1, help="cross-check the result with this many Monte Carlo samples")
    ] = None,
    half_width: Annotated[
        str | None,
        typer.Option(
            "--half-width",
            help="sample until unavailability is known to within this margin (95 % confidence): "
            "absolute (1e-6) or a share of the estimate (10%)",
        ),
    ] = None,
    seed: Seed = 0,
    workers: Annotated[int, typer.Option(min=1, help="number of threads; does not affect the result")] = 1,
    crews: Annotated[
        int, typer.Option(min=0, help="limit simultaneous repairs to this many (0: unlimited)")
    ] = 0,
    repair_order: Annotated[
        str,
        typer.Option(
            help="repair order for --crews: first (FIFO), random, or a priority list such as site,zone,NAME"
        ),
    ] = "first",
    inspection: Annotated[
        str | None, typer.Option(help="with --crews: inspection time before each repair, such as 30m")
    ] = None,
    scheduler: Annotated[str, typer.Option(help="sample on this Dask scheduler: tcp://HOST:8786")] = "",
    as_json: Json = False,
) -> None:
    """Compute each service's availability and what limits it. Example: `meshlab availability cluster.yaml`"""
    if open_psa:
        # Options that take several values stop at the first one: `--open-psa a.xml b.xml` puts b.xml into SPEC.
        extra_files = [path for path in (spec, *(files or [])) if path]
        _solve_fault_trees([*open_psa, *extra_files], top, mission, not no_cut_sets, timeout, as_json)
        return
    if spec is None:
        raise InputError.single("availability", "no input given", "specify SPEC or --open-psa FILE")
    if files:
        raise InputError.single(str(files[0]), "expected only one SPEC", "only --open-psa takes several")
    if export:
        _export_fault_tree(spec, service, export, as_json)
        return
    sampling_options = sampling.SamplingOptions(samples, half_width, seed, workers, scheduler)
    sampling_options.check()
    _analyse_services(
        spec, service, mission, sampling_options, CrewOptions(crews, repair_order, inspection), as_json
    )


def _analyse_services(
    spec: Path,
    service: str | None,
    mission: str | None,
    sampling_options: sampling.SamplingOptions,
    crew_options: CrewOptions,
    as_json: bool,
) -> None:
    from meshlab.api.analysis.availability import Availability
    from meshlab.model.scope import PARTIAL_RESULT
    from meshlab.planning.assumptions import describe_assumed_fields
    from meshlab.views.shortlist import describe_omitted, most_affected

    topology = load_topology(spec)
    repair_crews = crew_options.resolve(topology)
    mission_s = (
        parse_duration_option("--mission", mission, "for example 30d, 12h") if mission is not None else None
    )
    start = time.perf_counter()
    with errors_as_options(), show_activity("solving the fault trees"):
        result = Availability(topology, service, sampling_options.seed, mission_s=mission_s)
    for note in (*describe_assumed_fields(topology, "the failure rates", "fails"), *result.warnings):
        print_notice(note)
    results = result.services
    service_documents = {name: service_result.to_dict() for name, service_result in results.items()}
    scope = result.coverage
    notes = list(result.model_notes)
    if result.includes_applications and (repair_crews.count or (sampling_options and mission_s is not None)):
        notes.append("Figures for repair crews and sampled missions exclude the eviction delay.")
    if not as_json:
        displayed_services = most_affected(
            topology, {name: service_result.unavailability for name, service_result in results.items()}
        )
        notes[:0] = describe_omitted(len(results) - len(displayed_services), "--json or --service NAME")
        results = {name: results[name] for name in displayed_services}
    text = "" if as_json else _format_services(topology.name, results, notes)
    if scope.missing:
        text = f"{PARTIAL_RESULT}\n{text}"
    if repair_crews.count:
        crew_results = solve_with_crews(
            topology,
            list(results),
            repair_crews,
            mission_s,
            sampling_options.to_sampler_arguments(),
            make_progress_printer,
        )
        for name, crew_result in crew_results.items():
            service_documents[name]["crews"] = crew_result.to_dict()
        text += "" if as_json else "\n" + format_crew_table(results, crew_results)
    if sampling_options:
        estimates = sampling.sample_services(topology, list(results), sampling_options)
        for name, estimate in estimates.items():
            service_documents[name]["sampled"] = estimate.to_dict()
        text += "" if as_json else "\n" + sampling.format_comparison(results, estimates)
        if mission_s is not None:
            missions = sampling.sample_missions(
                topology, list(results), sampling_options, mission_s, repair_crews
            )
            for name, mission_estimate in missions.items():
                service_documents[name]["mission"]["sampled"] = mission_estimate.to_dict()
            text += "" if as_json else "\n" + sampling.format_missions(missions)
    document = {"services": service_documents, "elapsed_s": time.perf_counter() - start, **scope.json_entry()}
    if notes:
        document["notes"] = notes
    if as_json and len(service_documents) > _MAX_INDENTED_SERVICES:
        print_unwrapped(json.dumps(document))
    else:
        print_result(document, as_json, text)


def _format_services(title: str, results: dict[str, ServiceAvailability], notes: list[str]) -> str:
    rows = [
        [
            name,
            *_format_figures(result),
            _format_count(result.cut_set_count),
            _describe_limiting_factor(result),
        ]
        for name, result in results.items()
    ]
    columns = [
        "service",
        "available",
        "nines",
        "minutes down per year (90 %)",
        "outages/y",
        "cut sets",
        "limited by",
    ]
    if known_results := [
        result for result in results.values() if result.unavailability and not result.unknown
    ]:
        worst = max(known_results, key=lambda result: result.unavailability)
        title += f": {worst.service} has the most downtime, {_format_figures(worst)[2]} minutes per year"
    lines = [table(title, columns, rows), *notes]
    single_points = [
        [name, ", ".join(result.single_points_of_failure) or "none"]
        for name, result in results.items()
        if result.unavailability < 1
    ]
    if single_points:
        lines.append("\n" + table("", ["service", "single points of failure"], single_points))
    if len(results) > 1:
        lines.append(
            "use --service NAME for the failure combinations (cut sets) and most critical components"
        )
    for name, result in results.items():
        if result.mission and not result.unknown:
            low, high = result.mission.unreliability
            days = result.mission.seconds / 86400
            lines.append(
                f"{name}: probability of an outage within {days:g} days, starting healthy: {low:.2g} to {high:.2g}"
            )
        if len(results) == 1 and result.unavailability:
            lines.append(_format_details(result))
    return "\n".join(lines)


def _format_count(number: int) -> str:
    return str(number) if number < 10**9 else f"{Decimal(number):.1e}"


def _format_figures(result: ServiceAvailability) -> list[str]:
    """Format availability, nines, downtime and outage rate, as bounds where failure rates are missing."""
    if result.unknown:
        return ["unknown", "-", "-", "-"]
    at_least, at_most = ("≥", "≤") if result.unrated and result.unavailability < 1 else ("", "")
    return [
        at_most + _format_percent(result),
        f"{at_most}{result.nines:.1f}" if result.unavailability else "-",
        at_least + _format_downtime(result),
        f"{result.outages_per_year:.2g}",
    ]


def _format_downtime(result: ServiceAvailability) -> str:
    """Format yearly downtime in minutes, with its interval if the spec gives a range (`fails-between`)."""
    low, high = (_format_minutes(end) for end in result.interval)
    return (
        _format_minutes(result.unavailability)
        if low == high
        else f"{_format_minutes(result.unavailability)} ({low} to {high})"
    )


def _format_minutes(unavailability: float) -> str:
    from meshlab.availability.exact.services import MINUTES_PER_YEAR

    minutes = unavailability * MINUTES_PER_YEAR
    return f"{minutes:,.0f}" if minutes >= 100 else f"{minutes:.2g}"


def _format_percent(result: ServiceAvailability) -> str:
    """Format availability as a percentage, with two digits after the leading nines."""
    digits = min(13, max(0, int(min(result.nines, 13)))) if result.unavailability else 0
    return f"{100 * (1 - result.unavailability):.{digits}f} %"


def _describe_limiting_factor(result: ServiceAvailability) -> str:
    if result.unknown:
        return "missing failure rates"
    if not result.cut_sets or not result.unavailability:
        return "nothing that can fail"
    if not result.cut_sets[0].events:
        return "the design (never available)"
    share = min(1.0, result.cut_sets[0].probability / result.unavailability)
    return f"{' + '.join(result.cut_sets[0].events)} ({share:.0%})"


def _format_details(result: ServiceAvailability) -> str:
    """Tabulate cut sets and component importance. RAW and RRW are risk achievement and risk reduction worth."""
    cut_set_rows = [[" + ".join(cut_set.events), f"{cut_set.probability:.3g}"] for cut_set in result.cut_sets]
    importance_rows = [
        [
            measure.component,
            *(
                f"{value:.3g}"
                for value in (
                    measure.criticality,
                    measure.birnbaum,
                    measure.raw,
                    measure.rrw,
                    measure.shapley,
                )
            ),
        ]
        for measure in result.importance[:10]
    ]
    title = f"the {len(cut_set_rows)} most probable of {_format_count(result.cut_set_count)} minimal cut sets"
    return "\n".join(
        [
            table(title, ["down together", "probability"], cut_set_rows),
            table(
                "component importance (criticality equals the exact Fussell-Vesely measure)",
                ["component", "criticality", "birnbaum", "raw", "rrw", "shapley"],
                importance_rows,
            ),
        ]
    )


def _export_fault_tree(spec: Path, service: str | None, file: Path, as_json: bool) -> None:
    from meshlab.availability import structure
    from meshlab.availability.trees.open_psa.write import to_open_psa
    from meshlab.availability.trees.rates import collect_rates, to_unavailabilities
    from meshlab.model import UnknownComponent

    ensure_writable(file)
    topology = load_topology(spec)
    formulas = structure(topology)
    if service is None:
        raise InputError.single(
            "--export-open-psa",
            "exports one service at a time",
            f"add --service with one of: {join_truncated(formulas, 20)}",
        )
    if service not in formulas:
        raise UnknownComponent(service, formulas, "service")
    write_output(file, to_open_psa(formulas[service], to_unavailabilities(collect_rates(topology)), service))
    print_result(
        {"file": str(file), "service": service},
        as_json,
        f"wrote {file}; check it: scram --bdd --probability 1 {file}",
    )


def _solve_fault_trees(
    files: list[Path],
    top_gate: str | None,
    mission: str | None,
    count_cut_sets: bool,
    timeout_s: float,
    as_json: bool,
) -> None:
    from meshlab.availability.exact.solve import solve
    from meshlab.availability.trees.open_psa.read import HOURS_PER_YEAR, read_fault_trees

    hours = (
        parse_duration_option("--mission", mission, "for example 30d, 12h") / 3600
        if mission
        else HOURS_PER_YEAR
    )
    trees = read_fault_trees(files, top_gate, hours, timeout_s)
    if mission is None and any(tree.mission_hours for tree in trees):
        print_notice(f"system-mission-time defaults to one year ({hours:,.0f} hours); set it with --mission")
    results = []
    for tree in trees:
        if not as_json and len(trees) > 1:
            print_notice(f"{tree.file}: {tree.top} …")
        results.append(
            solve(tree, tree.file, count_cut_sets, timeout_s, progress=make_progress_printer(tree.top))
        )
    document: dict[str, Any] = {"models": [result.to_dict() for result in results]}
    columns = ["file", "top", "probability", "minimal cut sets", "most critical", "seconds", "status"]
    text = table("fault trees", columns, [_format_fault_tree_row(result) for result in results])
    if any(result.coherent is False and result.cut_set_count is not None for result in results):
        text += "\n* non-coherent tree (has NOT logic): cut sets omit events that must not occur"
    text += "".join(f"\n{Path(result.file).name}: {result.note}" for result in results if result.note)
    print_result(document, as_json, text)


def make_progress_printer(name: str) -> Callable[[str, int], None]:
    """Return a callback that prints the solver's phase and decision diagram size at most every ten seconds."""
    last_printed = time.monotonic()

    def progress(phase: str, nodes: int) -> None:
        nonlocal last_printed
        if time.monotonic() - last_printed >= _PROGRESS_INTERVAL_S:
            last_printed = time.monotonic()
            print_notice(f"{name}: {phase}" + (f", {nodes:,} nodes" if nodes else ""))

    return progress


def _format_fault_tree_row(result: FaultTreeResult) -> list[str]:
    low, high = result.bounds
    cut_sets = ""
    if result.cut_set_count is not None:
        cut_sets = f"{result.cut_set_count:,}" + ("*" if result.coherent is False else "")
    return [
        Path(result.file).name,
        result.top,
        f"{result.probability:.6g}" if result.probability is not None else f"{low:.6g} to {high:.6g}",
        cut_sets,
        result.importance[0].component if result.importance else "",
        f"{result.elapsed_s:.2f}",
        result.status,
    ]
