"""A post-mortem report as data, and the anonymisation of the accounts in it."""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from meshlab.base.reporting.blocks import (
    Block,
    Code,
    Definitions,
    Fact,
    Section,
    Sentence,
    Statement,
    Table,
    Text,
    to_plain_text,
)
from meshlab.incident.store.rows import EvidenceRow

REPLAY, COUNTERFACTUALS = SIMULATIONS = ("sim-replay", "sim-otherwise")
"""The citations that refer to a simulation instead of a log line."""
SIMULATION_LABELS = {REPLAY: "replay", COUNTERFACTUALS: "counterfactuals"}
MAX_ROWS = 200
_AUDITING_PROGRAMS = ("cloudtrail", "kube-apiserver", "omni", "vault", "shell")
_SHARED_ACCOUNTS = ("", "somebody", "root", "admin", "token", "Omni itself")
"""Account names that do not identify a person."""


@dataclass(frozen=True)
class Page:
    """A page as data. `quotes` has the text of each cited line, and `evidence` is the folder of the cited files.

    The first `main_count` sections are the two pages, and any others are the appendix.
    """

    title: str
    subtitle: str
    sections: tuple[Section, ...]
    quotes: dict[str, str] = field(default_factory=dict, kw_only=True)
    evidence: Path | None = field(default=None, kw_only=True)
    main_count: int = field(default=0, kw_only=True)

    def list_citations(self) -> Iterator[str]:
        """Yield each ``file:line`` and simulation that the page cites."""
        for section in self.sections:
            for block in section.blocks:
                if isinstance(block, Statement | Fact | Code):
                    yield from block.evidence
                elif isinstance(block, Table):
                    for row in (*block.evidence, block.source):
                        yield from row


def build_table(
    caption: str, headings: tuple[str, ...], rows: Iterable[Sequence[Any]], rest: str = ""
) -> tuple[Table, ...]:
    """Return a table of the first `MAX_ROWS` rows, or no table without rows. `rest` is the file that has them all.

    A row may end with one more item than there are headings: the places that it cites.
    """
    rows = list(rows)
    width = len(headings)
    if len(rows) > MAX_ROWS:
        caption += f" The first {MAX_ROWS} of {len(rows):,} rows{f'; the rest is in {rest}' * bool(rest)}."
    cells = tuple(tuple(row[:width]) for row in rows[:MAX_ROWS])
    evidence = tuple(tuple(row[width]) for row in rows[:MAX_ROWS] if row[width:])
    return (Table(caption, headings, cells, evidence),) if rows else ()


def make_anchor(location: str) -> str:
    """Return the id of a citation's quote."""
    return "e-" + "".join(c if c.isascii() and c.isalnum() else f"-{ord(c):x}-" for c in location)


def define_quotes(quotes: Mapping[str, str]) -> Section:
    """Return the section to which citations link."""

    def get_order(location: str) -> tuple[str, int]:
        name, _, line = location.rpartition(":")
        return name, int(line) if line.isdigit() else 0

    entries = tuple(
        (make_anchor(location), SIMULATION_LABELS.get(location, location), quotes[location])
        for location in sorted(quotes, key=get_order)
    )
    return Section("Cited evidence", (Definitions(entries),), anchor="evidence")


def anonymize_accounts[PageT: Page](page: PageT, rows: Sequence[EvidenceRow]) -> PageT:
    """Return the page with user names replaced by ``account 1``, ``account 2``. Quoted lines are unchanged."""
    ignored = {*_SHARED_ACCOUNTS, *(name for row in rows for name in (row.component, row.actor))}
    actors = (
        str(row.keys.get("actor") or row.keys.get("who") or "")
        for row in rows
        if row.actor in _AUDITING_PROGRAMS and not row.keys.get("service")
    )
    names = [name for name in dict.fromkeys(actors) if name not in ignored and not name.startswith("system:")]
    if not names:
        return page
    alternatives = "|".join(map(re.escape, sorted(names, key=len, reverse=True)))
    pattern = re.compile(rf"(?<![\w./-])({alternatives})(?![\w/-])")

    def anonymize(text: Text) -> str:
        return pattern.sub(lambda match: f"account {names.index(match[1]) + 1}", to_plain_text(text))

    def rewrite(block: Block) -> Block:
        if isinstance(block, Sentence):
            return replace(block, line=anonymize(block.line))
        if isinstance(block, Table):
            return replace(block, rows=tuple(tuple(map(anonymize, row)) for row in block.rows))
        return replace(block, text=anonymize(block.text)) if isinstance(block, Statement | Fact) else block

    sections = tuple(
        replace(section, blocks=tuple(map(rewrite, section.blocks))) for section in page.sections
    )
    return replace(page, title=anonymize(page.title), sections=sections)
