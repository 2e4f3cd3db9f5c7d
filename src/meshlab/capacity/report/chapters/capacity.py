"""The section on whether the workloads fit today, and when each resource runs out.


A `Fit` compares today's demand for one resource with its size. A `Runout` forecasts when a resource is exhausted.
"""

from collections.abc import Iterator, Sequence

from meshlab.base.reporting.blocks import Basis, Block, Figure, Line, Number, Section, Table
from meshlab.capacity.forecast import Fit, Resource
from meshlab.capacity.forecast.fits import format_resource_amount, format_resource_value
from meshlab.capacity.forecast.requirements import WorkloadSize
from meshlab.capacity.report import formatting
from meshlab.capacity.report.answers import NOTABLE_RISK, Answers, Runout
from meshlab.capacity.report.chapters.sources import Sources
from meshlab.capacity.report.chapters.tables import Row, build_limited_table, to_row
from meshlab.capacity.report.document import numbered


def build_section(results: Answers, sources: Sources) -> Section:
    """Return the forecasts, today's demand per machine and disk, and the workloads' minimum requirements."""
    blocks: list[Block] = []
    if results.runouts:
        caption = ("Time until each resource runs out, soonest first",)
        headings = (
            "where",
            "resource",
            "used",
            "time left (p10 to p90)",
            "risk in horizon",
            "growth data",
            "impact",
        )
        forecasts = build_limited_table(
            caption, headings, results.runouts, lambda runout: _format_runout(runout, sources), sources
        )
        blocks += [Figure("runout", ("Time until each resource runs out",)), forecasts]
    blocks.append(_build_machine_table([fit for fit in results.fits if not _is_disk_metric(fit)], sources))
    blocks += _build_disk_table(
        [fit for fit in results.fits if _is_disk_metric(fit) and fit.available], sources
    )
    blocks += _build_requirements_table(results, sources)
    return Section("Capacity", tuple(blocks))


def describe_risk(resource: Resource, horizon_s: float) -> str:
    """Say how likely a resource is to run out within the horizon."""
    period, probability = formatting.span(horizon_s), formatting.share(resource.within_horizon)
    return (
        f"{resource.subject}'s {resource.noun} runs out within {period} with a probability of {probability}"
    )


def _is_disk_metric(fit: Fit) -> bool:
    """Return whether the resource is named like ``IOPS of nvme0``."""
    return " of " in fit.resource


def get_resource_kind(fit: Fit) -> str:
    """Return the name of a resource without that of its disk."""
    return fit.resource.partition(" of ")[0]


def _format_runout(runout: Runout, sources: Sources) -> Row:
    resource = runout.resource
    basis = get_resource_basis(resource, sources)
    used, limit = (
        formatting.used(resource.unit, value, resource.limit) for value in (resource.used.mid, resource.limit)
    )
    risk = f"✖ does not fit: {resource.reason}"
    if resource.fits:
        if resource.within_horizon <= NOTABLE_RISK:
            symbol = "●"
        elif resource.within_horizon <= 0.5:
            symbol = "▲"
        else:
            symbol = "✖"
        risk = f"{symbol} {formatting.share(resource.within_horizon)}"
    return to_row(
        resource.subject,
        resource.resource,
        Number(f"{used} of {limit}", basis),
        Number(formatting.years_between(runout.p10, runout.p50, runout.p90), basis),
        numbered(risk, basis),
        resource.rests_on,
        numbered(resource.consequence, basis),
    )


def _build_machine_table(fits: Sequence[Fit], sources: Sources) -> Table:
    """Return a row per machine and a column per resource. Shortfalls come first, then the fullest machines."""
    fits_by_machine: dict[str, dict[str, Fit]] = {}
    for fit in fits:
        if fit.resource != "workloads":  # not a resource; the last section lists these unknowns
            fits_by_machine.setdefault(fit.machine, {})[fit.resource] = fit
    resources = tuple(dict.fromkeys(name for by_name in fits_by_machine.values() for name in by_name))

    def rank(machine: str) -> tuple[bool, float]:
        machine_fits = fits_by_machine[machine].values()
        return all(fit.fits for fit in machine_fits), -max(map(get_utilisation, machine_fits))

    def format_row(machine: str) -> Row:
        basis = get_fit_basis(machine, sources)
        by_name = fits_by_machine[machine]
        cells = [
            Number(_format_demand(by_name[name]), basis) if name in by_name else "" for name in resources
        ]
        return to_row(machine, *cells, numbered(_assess_fits(list(by_name.values())), basis))

    caption = ("Current demand and capacity per machine, fullest first",)
    headings = ("machine", *resources, "verdict")
    return build_limited_table(caption, headings, sorted(fits_by_machine, key=rank), format_row, sources)


def get_utilisation(fit: Fit) -> float:
    """Return the used fraction of a resource, or 0 if its size is unknown."""
    return fit.used / fit.available if fit.available else 0.0


def _build_disk_table(fits: Sequence[Fit], sources: Sources) -> Iterator[Table]:
    def format_row(fit: Fit) -> Row:
        metric, _, disk = fit.resource.partition(" of ")
        basis = get_fit_basis(fit.machine, sources)
        verdict = numbered(_assess_fits([fit]), basis)
        return to_row(f"{fit.machine}, {disk}", metric, Number(_format_demand(fit), basis), verdict)

    if fits:
        caption = ("Required and available disk performance",)
        headings = ("disk", "metric", "needed", "verdict")
        yield build_limited_table(
            caption, headings, sorted(fits, key=lambda fit: fit.fits), format_row, sources
        )


def _assess_fits(fits: Sequence[Fit]) -> str:
    if shortfalls := "; ".join(fit.reason for fit in fits if not fit.fits):
        return f"✖ {shortfalls}"
    if unknown_resources := ", ".join(get_resource_kind(fit) for fit in fits if fit.unknown):
        return f"▲ unknown: {unknown_resources}"
    advice = "; ".join(fit.advice for fit in fits if fit.advice)
    return f"▲ fits; {advice}" if advice else "● fits"


def _format_demand(fit: Fit) -> str:
    if not fit.available:
        return "unknown"
    used, available = (
        format_resource_value(fit.resource, value, fit.available) for value in (fit.used, fit.available)
    )
    return f"{used} of {available}, {100 * get_utilisation(fit):.0f} %"


def _build_requirements_table(results: Answers, sources: Sources) -> Iterator[Table]:
    def format_row(size: WorkloadSize) -> Row:
        basis = sources.basis("fit", *_cite_requirements(size, sources))
        if not basis.sources:
            basis = sources.get_count_basis()
        cells = (
            Number(format_resource_value(name, need.least), basis) if need.least else "unknown"
            for name, need in (("cores", size.cores), ("memory", size.memory), ("storage", size.storage))
        )
        return to_row(size.workload, numbered(size.runs, basis), *cells)

    if sources.workload_sizes:
        basis = sources.get_input_basis(sources.cite_setting("day", results.day.isoformat()))
        day = Number(f"{results.day.day} {results.day:%B %Y}", basis)
        caption: Line = ("Minimum workload requirements, and data size on ", day)
        headings = ("workload", "runs", "cores", "memory", "storage")
        yield build_limited_table(caption, headings, sources.workload_sizes, format_row, sources)


def _cite_requirements(size: WorkloadSize, sources: Sources) -> tuple[str, ...]:
    return sources.cite_workload_rows((size.workload,), "; ".join(size.sources), size.runs)


def get_shortfall_basis(shortfall: Fit | Resource, sources: Sources) -> Basis:
    """Cite the inputs of a check or forecast that does not fit."""
    if isinstance(shortfall, Fit):
        return get_fit_basis(shortfall.machine, sources)
    return get_resource_basis(shortfall, sources)


def get_fit_basis(name: str, sources: Sources) -> Basis:
    """Cite a machine's size and the Vault and chain workloads on it."""
    topology = sources.topology
    if name not in topology or topology[name].kind != "machine":
        return Basis("fit", sources.get_count_basis().sources)
    machine = topology.machine(name)
    workloads = {workload.name: workload for workload in topology.workloads if name in workload.machines}
    requests = "; ".join(
        f"{workload.name} {workload.cores:g} cores, {format_resource_amount('memory', workload.memory)}"
        for workload in workloads.values()
    )
    size = f"{machine.cores} cores, {format_resource_amount('memory', machine.memory)}"
    sizes = (item for item in sources.workload_sizes if item.workload in workloads)
    return sources.basis(
        "fit",
        sources.cite_spec(f"machines, {name}", size),
        sources.cite_spec(f"workloads on {name}", requests) if workloads else None,
        *(key for item in sizes for key in _cite_requirements(item, sources)),
    )


def get_resource_basis(resource: Resource, sources: Sources) -> Basis:
    """Cite the growth rows of a resource's users, and its limit."""
    provenance = f"{resource.source}; {resource.growth_source}"
    rows = [
        *sources.cite_workload_rows(resource.users, provenance, resource.resource),
        *sources.cite_matching_rows("traffic.csv", provenance, resource.resource),
    ]
    # After the cited rows are removed, the rest of the provenance describes the limit.
    limit_source = resource.source
    for key in rows:
        limit_source = limit_source.replace(sources.cited[key].text, "")
    subject = f"{resource.subject}, {resource.resource}"
    limit = formatting.used(resource.unit, resource.limit)
    if limit_source := limit_source.strip("; "):
        return sources.basis("forecast", *rows, sources.cite_spec(f"limit of {subject}", limit, limit_source))
    return sources.basis("forecast", *rows, sources.cite_spec(subject, limit))
