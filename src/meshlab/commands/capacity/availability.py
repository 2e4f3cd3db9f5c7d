"""The `availability` command: exact results for a spec's services or for Open-PSA fault trees."""

from __future__ import annotations

import json
import time
from collections.abc import Callable
from decimal import Decimal
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from meshlab.commands.capacity import sampling
from meshlab.commands.capacity.crews import AskedCrews, told_crews, with_crews
from meshlab.commands.output import (
    Json,
    Seed,
    answer,
    errors_as_options,
    hand_over,
    ready,
    say,
    span,
    table,
    topology_of,
    working,
    write,
)
from meshlab.model.errors import InputError
from meshlab.model.sanitize import listed

if TYPE_CHECKING:
    from meshlab.availability import ServiceAvailability
    from meshlab.availability.exact.solve import ModelAnswer

_SAY_EVERY_S = 10.0
_INDENT_UP_TO = 100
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
        _fault_trees([*open_psa, *extra_files], top, mission, not no_cut_sets, timeout, as_json)
        return
    if spec is None:
        raise InputError.single("availability", "no input given", "specify SPEC or --open-psa FILE")
    if files:
        raise InputError.single(str(files[0]), "expected only one SPEC", "only --open-psa takes several")
    if export:
        _export(spec, service, export, as_json)
        return
    sampling_options = sampling.Asked(samples, half_width, seed, workers, scheduler)
    sampling_options.check()
    _services(spec, service, mission, sampling_options, AskedCrews(crews, repair_order, inspection), as_json)


def _services(
    spec: Path,
    service: str | None,
    mission: str | None,
    asked: sampling.Asked,
    crews: AskedCrews,
    as_json: bool,
) -> None:
    from meshlab.api.analysis.availability import Availability
    from meshlab.model.scope import PARTIAL_RESULT
    from meshlab.planning.assumed import assumed
    from meshlab.views.shortlist import most_affected, omitted

    topology = topology_of(spec)
    repair_crews = crews.of(topology)
    mission_s = span("--mission", mission, "for example 30d, 12h") if mission is not None else None
    start = time.perf_counter()
    with errors_as_options(), working("solving the fault trees"):
        result = Availability(topology, service, asked.seed, mission_s=mission_s)
    for note in (*assumed(topology, "the failure rates", "fails"), *result.warnings):
        say(note)
    results = result.services
    services = {name: exact.to_dict() for name, exact in results.items()}
    scope = result.coverage
    notes = list(result.model_notes)
    if result.includes_applications and (repair_crews.count or (asked and mission_s is not None)):
        notes.append("Figures for repair crews and sampled missions exclude the eviction delay.")
    if not as_json:
        shown = most_affected(topology, {name: exact.unavailability for name, exact in results.items()})
        notes[:0] = omitted(len(results) - len(shown), "--json or --service NAME")
        results = {name: results[name] for name in shown}
    text = "" if as_json else _told(topology.name, results, notes)
    if scope.missing:
        text = f"{PARTIAL_RESULT}\n{text}"
    if repair_crews.count:
        crew_results = with_crews(topology, list(results), repair_crews, mission_s, asked.how(), now_and_then)
        for name, repaired in crew_results.items():
            services[name]["crews"] = repaired.to_dict()
        text += "" if as_json else "\n" + told_crews(results, crew_results)
    if asked:
        estimates = sampling.sampled(topology, list(results), asked)
        for name, estimate in estimates.items():
            services[name]["sampled"] = estimate.to_dict()
        text += "" if as_json else "\n" + sampling.beside(results, estimates)
        if mission_s is not None:
            missions = sampling.missions(topology, list(results), asked, mission_s, repair_crews)
            for name, mission_estimate in missions.items():
                services[name]["mission"]["sampled"] = mission_estimate.to_dict()
            text += "" if as_json else "\n" + sampling.in_time(missions)
    document = {"services": services, "elapsed_s": time.perf_counter() - start, **scope.json_entry()}
    if notes:
        document["notes"] = notes
    if as_json and len(services) > _INDENT_UP_TO:
        hand_over(json.dumps(document))
    else:
        answer(document, as_json, text)


def _told(title: str, answers: dict[str, ServiceAvailability], notes: list[str]) -> str:
    rows = [
        [name, *_figures(result), _count(result.cut_set_count), _limit(result)]
        for name, result in answers.items()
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
    if known := [result for result in answers.values() if result.unavailability and not result.unknown]:
        worst = max(known, key=lambda result: result.unavailability)
        title += f": {worst.service} has the most downtime, {_figures(worst)[2]} minutes per year"
    lines = [table(title, columns, rows), *notes]
    single_points = [
        [name, ", ".join(result.single_points_of_failure) or "none"]
        for name, result in answers.items()
        if result.unavailability < 1
    ]
    if single_points:
        lines.append("\n" + table("", ["service", "single points of failure"], single_points))
    if len(answers) > 1:
        lines.append(
            "use --service NAME for the failure combinations (cut sets) and most critical components"
        )
    for name, result in answers.items():
        if result.mission and not result.unknown:
            low, high = result.mission.unreliability
            days = result.mission.seconds / 86400
            lines.append(
                f"{name}: probability of an outage within {days:g} days, starting healthy: {low:.2g} to {high:.2g}"
            )
        if len(answers) == 1 and result.unavailability:
            lines.append(_details(result))
    return "\n".join(lines)


def _count(number: int) -> str:
    return str(number) if number < 10**9 else f"{Decimal(number):.1e}"


def _figures(a: ServiceAvailability) -> list[str]:
    """Format availability, nines, downtime and outage rate, as bounds where failure rates are missing."""
    if a.unknown:
        return ["unknown", "-", "-", "-"]
    at_least, at_most = ("≥", "≤") if a.unrated and a.unavailability < 1 else ("", "")
    return [
        at_most + _percent(a),
        f"{at_most}{a.nines:.1f}" if a.unavailability else "-",
        at_least + _minutes_between(a),
        f"{a.outages_per_year:.2g}",
    ]


def _minutes_between(a: ServiceAvailability) -> str:
    """Format yearly downtime in minutes, with its interval if the spec gives a range (`fails-between`)."""
    low, high = (_minutes(end) for end in a.interval)
    return _minutes(a.unavailability) if low == high else f"{_minutes(a.unavailability)} ({low} to {high})"


def _minutes(unavailability: float) -> str:
    from meshlab.availability.exact.exact import MINUTES_PER_YEAR

    minutes = unavailability * MINUTES_PER_YEAR
    return f"{minutes:,.0f}" if minutes >= 100 else f"{minutes:.2g}"


def _percent(a: ServiceAvailability) -> str:
    """Format availability as a percentage, with two digits after the leading nines."""
    digits = min(13, max(0, int(min(a.nines, 13)))) if a.unavailability else 0
    return f"{100 * (1 - a.unavailability):.{digits}f} %"


def _limit(a: ServiceAvailability) -> str:
    if a.unknown:
        return "missing failure rates"
    if not a.cut_sets or not a.unavailability:
        return "nothing that can fail"
    if not a.cut_sets[0].events:
        return "the design (never available)"
    share = min(1.0, a.cut_sets[0].probability / a.unavailability)
    return f"{' + '.join(a.cut_sets[0].events)} ({share:.0%})"


def _details(a: ServiceAvailability) -> str:
    cuts = [[" + ".join(c.events), f"{c.probability:.3g}"] for c in a.cut_sets]
    importance_rows = [
        [i.component, *(f"{value:.3g}" for value in (i.criticality, i.birnbaum, i.raw, i.rrw, i.shapley))]
        for i in a.importance[:10]
    ]
    title = f"the {len(cuts)} most probable of {_count(a.cut_set_count)} minimal cut sets"
    return "\n".join(
        [
            table(title, ["down together", "probability"], cuts),
            table(
                "component importance (criticality equals the exact Fussell-Vesely measure)",
                ["component", "criticality", "birnbaum", "raw", "rrw", "shapley"],
                importance_rows,
            ),
        ]
    )


def _export(spec: Path, service: str | None, file: Path, as_json: bool) -> None:
    from meshlab.availability import structure
    from meshlab.availability.trees.open_psa.write import open_psa
    from meshlab.availability.trees.rates import rates, steady
    from meshlab.model import UnknownComponent

    ready(file)
    topology = topology_of(spec)
    formulas = structure(topology)
    if service is None:
        raise InputError.single(
            "--export-open-psa",
            "exports one service at a time",
            f"add --service with one of: {listed(formulas, 20)}",
        )
    if service not in formulas:
        raise UnknownComponent(service, formulas, "service")
    write(file, open_psa(formulas[service], steady(rates(topology)), service))
    answer(
        {"file": str(file), "service": service},
        as_json,
        f"wrote {file}; check it: scram --bdd --probability 1 {file}",
    )


def _fault_trees(
    files: list[Path], top: str | None, mission: str | None, cut_sets: bool, timeout: float, as_json: bool
) -> None:
    from meshlab.availability.exact.solve import solve
    from meshlab.availability.trees.open_psa.read import HOURS_OF_A_YEAR, fault_trees

    hours = span("--mission", mission, "for example 30d, 12h") / 3600 if mission else HOURS_OF_A_YEAR
    trees = fault_trees(files, top, hours, timeout)
    if mission is None and any(tree.mission_hours for tree in trees):
        say(f"system-mission-time defaults to one year ({hours:,.0f} hours); set it with --mission")
    results = []
    for tree in trees:
        if not as_json and len(trees) > 1:
            say(f"{tree.file}: {tree.top} …")
        results.append(solve(tree, tree.file, cut_sets, timeout, progress=now_and_then(tree.top)))
    document: dict[str, Any] = {"models": [result.to_dict() for result in results]}
    columns = ["file", "top", "probability", "minimal cut sets", "most critical", "seconds", "status"]
    text = table("fault trees", columns, [_row(result) for result in results])
    if any(result.coherent is False and result.cut_set_count is not None for result in results):
        text += "\n* non-coherent tree (has NOT logic): cut sets omit events that must not occur"
    text += "".join(f"\n{Path(result.file).name}: {result.note}" for result in results if result.note)
    answer(document, as_json, text)


def now_and_then(name: str) -> Callable[[str, int], None]:
    """Return a callback that prints the solver's progress at most every ten seconds."""
    last_printed = time.monotonic()

    def progress(what: str, nodes: int) -> None:
        nonlocal last_printed
        if time.monotonic() - last_printed >= _SAY_EVERY_S:
            last_printed = time.monotonic()
            say(f"{name}: {what}" + (f", {nodes:,} nodes" if nodes else ""))

    return progress


def _row(one: ModelAnswer) -> list[str]:
    low, high = one.bounds
    cut_sets = ""
    if one.cut_set_count is not None:
        cut_sets = f"{one.cut_set_count:,}" + ("*" if one.coherent is False else "")
    return [
        Path(one.file).name,
        one.top,
        f"{one.probability:.6g}" if one.probability is not None else f"{low:.6g} to {high:.6g}",
        cut_sets,
        one.importance[0].component if one.importance else "",
        f"{one.elapsed_s:.2f}",
        one.status,
    ]
