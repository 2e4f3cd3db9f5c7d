"""The section on a design search, as `explore` displays it. The first page has the move to the design that it chose."""

from typing import NamedTuple

from meshlab.base.reporting.blocks import Basis, ItemList, Section
from meshlab.capacity.report.chapters.sources import Sources
from meshlab.capacity.report.chapters.tables import TextTable
from meshlab.capacity.report.document import numbered


class SearchText(NamedTuple):
    """A search in words. The caption of `designs` is its answer, and `recommended` names one of them, if any."""

    recommended: str | None
    designs: TextTable
    notes: tuple[str, ...]


def build_section(search: SearchText, sources: Sources) -> Section:
    """Return the answer of the search, its best designs and its notes."""
    basis = get_basis(search, sources)
    notes = ItemList(tuple(numbered(note, basis) for note in search.notes))
    return Section("Design search", (search.designs.cite(basis, sources, "explore"), notes))


def get_basis(search: SearchText, sources: Sources) -> Basis:
    """Cite the searched designs and the search's own table."""
    designs = sources.cite_setting("designs", "; ".join(row[0] for row in search.designs.rows))
    return sources.basis("explore", designs, *sources.cite_table("explore.csv"))
