"""The sections on the design review, the plan's limitations, and missing input."""

from collections.abc import Sequence

from meshlab.base.messages.sanitize import format_count
from meshlab.base.reporting.blocks import Block, ItemList, Number, Section, Sentence, Table
from meshlab.capacity.cost.price_notes import list_bill_notes
from meshlab.capacity.forecast import summarise_capacity
from meshlab.capacity.inputs import describe_unused_inputs
from meshlab.capacity.report import formatting
from meshlab.capacity.report.answers import Answers
from meshlab.capacity.report.chapters.sources import Sources
from meshlab.capacity.report.chapters.tables import to_row
from meshlab.capacity.report.document import numbered
from meshlab.model.failover import failover_assumptions
from meshlab.model.omissions import list_omissions
from meshlab.review import Finding
from meshlab.review.summary import summarise_findings

MISSING_INPUT_TITLE = "Not described in the input"
_MAX_UNKNOWNS = 10
_SEVERITY_LABELS = {"error": "✖ error", "warning": "▲ warning", "info": "● info"}


def build_review_section(results: Answers, sources: Sources) -> Section:
    """Return the findings about what the input describes."""
    findings = [finding for finding in results.findings if not finding.lacks_input]
    if not findings:
        return Section(
            "Design review", (Sentence(("The review has no findings about what the input describes.",)),)
        )
    caption = f"{format_count(len(findings), 'finding')}, most severe first"
    return Section("Design review", (_build_findings_table(caption, findings, sources),))


def _build_findings_table(caption: str, findings: Sequence[Finding], sources: Sources) -> Table:
    rows = []
    for finding in summarise_findings(findings):
        basis = sources.get_finding_basis(finding)
        texts = (numbered(finding.message, basis), numbered(finding.fix, basis))
        label = "● accepted" if finding.accepted else _SEVERITY_LABELS[finding.severity]
        rows.append(to_row(label, Number(finding.rule, basis), *texts))
    return Table(
        numbered(caption, sources.get_count_basis()), ("severity", "rule", "finding", "fix"), tuple(rows)
    )


def build_limitations_section(results: Answers, sources: Sources) -> Section:
    """Return the omissions and assumptions of the models."""
    topology = results.topology
    growth_changes = (
        "A chain fork, fee change or pruning option" if results.has_chain_nodes else "A new workload"
    )
    notes = (
        "Availability excludes elections, restarts and maintenance. Use `meshlab simulate` for those",
        "Components fail independently unless the spec defines a shared failure domain. Other common causes, such as "
        "a bad release or operator error, are not modelled",
        f"Growth is assumed to be linear. {growth_changes} can alter it abruptly",
        "Estimates are marked under Sources. Replace those that affect a decision with your own figures, in the spec "
        "or the data tables, and regenerate the plan",
        *failover_assumptions(topology),
        *list_omissions(topology, "availability"),
        *describe_unused_inputs(topology),
        *list_bill_notes(topology),
    )
    items = tuple(numbered(formatting.to_sentence(note), sources.get_count_basis()) for note in notes)
    return Section("Limitations", (ItemList(items),))


def build_missing_input_section(results: Answers, sources: Sources) -> Section | None:
    """Return the sizes and prices that are unknown, and the findings that only report a missing description."""
    unknowns = list(summarise_capacity(results.fits, ()).unknown)
    if len(unknowns) > _MAX_UNKNOWNS:
        unknowns[_MAX_UNKNOWNS:] = [f"{len(unknowns) - _MAX_UNKNOWNS:,} more; see `meshlab capacity --json`"]
    notes = [
        *(f"Unknown for {text}" for text in unknowns),
        *(f"No price for {text}" for text in results.total.missing),
    ]
    if any(link.gaps for link in results.topology.links):
        notes.append("The network links are assumed; set their measured `latency` in the spec")
    blocks: list[Block] = []
    if notes:
        basis = sources.get_count_basis()
        blocks.append(ItemList(tuple(numbered(formatting.to_sentence(note), basis) for note in notes)))
    if findings := [finding for finding in results.findings if finding.lacks_input]:
        blocks.append(_build_findings_table("Checks that need more input", findings, sources))
    if not blocks:
        return None
    introduction = (
        "The input says nothing about these, so they may be in order. Add them to the spec to check them."
    )
    return Section(MISSING_INPUT_TITLE, (Sentence((introduction,)), *blocks))
