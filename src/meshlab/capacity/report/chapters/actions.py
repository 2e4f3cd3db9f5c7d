"""The section that lists the recommended changes, with their reasons and prices."""

from collections.abc import Iterator, Sequence

from meshlab.base.reporting.blocks import Number, Section, Sentence, Table
from meshlab.capacity.report import formatting
from meshlab.capacity.report.answers import Answers
from meshlab.capacity.report.chapters import redundancy
from meshlab.capacity.report.chapters.sources import Sources
from meshlab.capacity.report.chapters.tables import Row, to_row
from meshlab.capacity.report.document import Risk, numbered

TITLE = "Recommended changes"
MAX_ACTIONS = 8
NOT_PRICED = "not priced"
PLACE_ORDERS = "Place the orders of the purchase schedule"


def build_section(results: Answers, sources: Sources, risks: Sequence[Risk]) -> Section:
    """Return the N+1 fix, and then an action for each risk."""
    actions = [
        *_propose_n_plus_one_fix(results, sources),
        *(to_row(risk.action, risk.line, NOT_PRICED) for risk in risks),
    ]
    if not actions:
        return Section(TITLE, (Sentence(("No change is recommended.",)),))
    basis = sources.get_input_basis(sources.cite_spec("recommended changes", str(len(actions))))
    rows = tuple(to_row(Number(str(rank), basis), *row) for rank, row in enumerate(actions[:MAX_ACTIONS], 1))
    caption = "Highest priority first"
    if len(actions) > MAX_ACTIONS:
        caption += f"; {len(actions) - MAX_ACTIONS} more are in the sections below"
    table = Table(numbered(caption, basis), ("no.", "action", "reason", "USD per month"), rows)
    return Section(TITLE, (table,))


def _propose_n_plus_one_fix(results: Answers, sources: Sources) -> Iterator[Row]:
    if not (fix := results.sizing.fix):
        return
    basis = redundancy.get_basis(results, sources)
    price: str | Number = NOT_PRICED
    if fix.monthly is not None:
        price = Number(formatting.format_cost_change(fix.monthly, is_lower_bound=bool(fix.unpriced)), basis)
    yield to_row(PLACE_ORDERS, numbered(results.sizing.goal, basis), price)
