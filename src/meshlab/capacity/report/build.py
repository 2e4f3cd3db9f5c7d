"""Assemble a capacity plan from the results of the analyses."""

from dataclasses import dataclass, replace
from datetime import date

from meshlab.base.messages.sanitize import format_count
from meshlab.base.reporting.blocks import Figure, Line, Number, Section, Sentence, Table
from meshlab.base.version import __version__
from meshlab.capacity.report import formatting
from meshlab.capacity.report.answers import Answers
from meshlab.capacity.report.chapters import (
    actions,
    availability,
    capacity,
    cost,
    findings,
    latency,
    move,
    redundancy,
    search,
    summary,
)
from meshlab.capacity.report.chapters.methods import METHODS
from meshlab.capacity.report.chapters.risks import rank_risks
from meshlab.capacity.report.chapters.sources import Sources
from meshlab.capacity.report.chapters.tables import TextTable, build_row
from meshlab.capacity.report.document import Report, numbered


@dataclass(frozen=True)
class Signature:
    """The date of a plan and, optionally, its author."""

    day: date
    author: str = ""

    def line(self) -> str:
        """Return the line for the plan's header."""
        author = f" by {self.author}" if self.author else ""
        return f"{self.day.day} {self.day:%B %Y}, prepared{author} with meshlab {__version__}"


def capacity_plan(
    results: Answers,
    *,
    design: str = "",
    note: str = "",
    searched: search.SearchText | None = None,
    comparison: TextTable | None = None,
    decision: move.Decision | None = None,
    signed: Signature | None = None,
) -> Report:
    """Return the capacity plan of a design.

    Parameters
    ----------
    results
        The results of the analyses, from `compute_answers`.
    design
        The name under which the spec is cited, usually its file name. By default, the topology's name.
    note
        A description of how the design differs from that file.
    searched
        A design search to include.
    comparison
        The table of `meshlab.compare` for this design and others, with its headline as the caption.
    decision
        A design to move to. The first page is then about that move, if there is any, and the rest about the design
        as it is.
    signed
        The date and author for the header.
    """
    sources = Sources(results.topology, design or results.topology.name, results.day)
    risks = rank_risks(results, sources)
    opening = summary.summarise(results, sources, searched, risks)
    if decision and not decision.move.stages:
        no_move = ("The chosen design is the current one, so there is no move to decide.",)
        opening = replace(opening, headline=(*opening.headline, no_move))
        decision = None
    first_page, appendix = summary.build_sections(opening, results, sources)
    front: tuple[Section | None, ...] = (first_page,)
    if decision:
        front = (*move.build_sections(decision, sources), replace(first_page, title="Without the move"))
        lines = (*opening.headline, opening.context[-1])
        alternative = ("Without the move:", *(part for line in lines for part in (" ", *line)))
        opening = replace(
            opening,
            headline=move.build_headline(decision, sources),
            context=(alternative,),
            risks_heading="Main risks without the move",
        )
    candidates = (
        *front,
        appendix,
        actions.build_section(results, sources, risks),
        redundancy.build_section(results, sources),
        capacity.build_section(results, sources),
        cost.build_section(results, sources),
        _build_comparison_section(comparison, sources) if comparison else None,
        search.build_section(searched, sources) if searched else None,
        availability.build_section(results, sources),
        availability.build_quorum_section(results, sources),
        latency.build_section(results, sources),
        availability.build_recovery_section(results, sources),
        _build_design_section(results, sources),
        findings.build_review_section(results, sources),
        findings.build_limitations_section(results, sources),
        findings.build_missing_input_section(results, sources),
    )
    sections = tuple(section for section in candidates if section)
    subtitle = _describe_settings(results, sources, note)
    used_methods = {basis.method for basis in Report("", subtitle, sections, {}, {}).bases()}
    return Report(
        title=f"Capacity plan: {results.topology.name}",
        subtitle=subtitle,
        sections=sections,
        methods={key: method for key, method in METHODS.items() if key in used_methods},
        sources=sources.cited,
        signed=signed.line() if signed else f"Prepared with meshlab {__version__}",
        summary=opening,
    )


def _describe_settings(results: Answers, sources: Sources, note: str) -> Line:
    horizon = formatting.span(results.horizon)
    setting = sources.cite_setting("samples and seed", f"{results.samples:,} samples, seed {results.seed}")
    changes: Line = ()
    if note:
        changes = numbered(
            f", changed: {note}", sources.get_input_basis(sources.cite_setting("changes", note))
        )
    for step in results.topology.demand:
        scope = f" for {formatting.join_names(list(step.workloads))}" if step.workloads else ""
        text = f"demand{scope} x {step.scale:g} from {step.at}"
        basis = sources.get_input_basis(sources.cite_spec(f"demand, {step.at}", text))
        changes += numbered(f", {text}", basis)
    omission = (
        " Figures are left out for a cluster of this size; in Python, each result's `plot()` draws its own."
    )
    return (
        sources.design,
        *changes,
        ", horizon ",
        Number(horizon, sources.basis("asked", sources.cite_setting("horizon", horizon))),
        *numbered(f", {results.samples:,} samples (seed {results.seed}).", sources.get_input_basis(setting)),
        "" if results.has_figures else omission,
    )


def _build_comparison_section(comparison: TextTable, sources: Sources) -> Section:
    _legend, *designs = comparison.headings
    basis = sources.basis("compare", sources.cite_setting("compared designs", ", ".join(designs)))
    table = Table(
        ("Results by design",), comparison.headings, tuple(build_row(row, basis) for row in comparison.rows)
    )
    return Section("Design comparison", (Sentence(numbered(comparison.caption, basis)), table))


def _build_design_section(results: Answers, sources: Sources) -> Section:
    topology = results.topology
    text = (
        f"{format_count(len(topology.control_plane), 'control-plane node')} and "
        f"{format_count(len(topology.workers), 'worker')} "
        f"in {formatting.join_names([site.name for site in topology.sites])}, "
        f"running {format_count(len(topology.all_workloads), 'workload')}."
    )
    description = Sentence(numbered(text, sources.get_count_basis()))
    return Section("Cluster design", (description, Figure("design", ("Machines and network links",))))
