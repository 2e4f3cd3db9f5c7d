"""A post-mortem report as data, and the anonymisation of the accounts in it."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, TypeVar

from meshlab.incident.store.rows import EvidenceRow
from meshlab.reporting.blocks import (
    Block,
    Code,
    Fact,
    Section,
    Sentence,
    Statement,
    Table,
    Text,
    to_plain_text,
)

RANKING, REPLAY, COUNTERFACTUALS = SIMULATIONS = ("sim-ranking", "sim-replay", "sim-otherwise")
"""The citations that refer to a simulation instead of a log line."""
MAX_ROWS = 200
_AUDITING_PROGRAMS = ("cloudtrail", "kube-apiserver", "omni", "vault", "shell")
_SHARED_ACCOUNTS = ("", "somebody", "root", "admin", "token", "Omni itself")
"""Account names that do not identify a person."""


@dataclass(frozen=True)
class Page:
    """A page as data. `quotes` has the text of each cited line, and `evidence` is the folder of the cited files."""

    title: str
    subtitle: str
    sections: tuple[Section, ...]
    quotes: dict[str, str] = field(default_factory=dict, kw_only=True)
    evidence: Path | None = field(default=None, kw_only=True)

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


PageT = TypeVar("PageT", bound=Page)


def anonymize_accounts(page: PageT, rows: Sequence[EvidenceRow]) -> PageT:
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
