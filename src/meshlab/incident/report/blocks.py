"""A post-mortem report as data, and the anonymisation of the accounts in it."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Any

from meshlab.incident.store.rows import EvidenceRow
from meshlab.reporting.blocks import Block, Code, Fact, Section, Sentence, Statement, Table, to_plain_text

RANKING, REPLAY, OTHERWISE = SIMULATIONS = ("sim-ranking", "sim-replay", "sim-otherwise")
"""What is cited in the place of a line by that which was simulated."""
MAX_ROWS = 200
_AUDITS = ("cloudtrail", "kube-apiserver", "omni", "vault", "shell")
_NOBODY = ("", "somebody", "root", "admin", "token", "Omni itself")
"""Who writes down who acted; and what they write where that names no one person."""


@dataclass(frozen=True)
class Page:
    """A report as data; `quotes` has the text of the lines that it cites, `evidence` is the folder that they lie in."""

    title: str
    subtitle: str
    sections: tuple[Section, ...]
    quotes: dict[str, str] = field(default_factory=dict, kw_only=True)
    evidence: Path | None = field(default=None, kw_only=True)

    def places(self) -> Iterator[str]:
        """Gives the places (``file:line``) that the report cites."""
        for section in self.sections:
            for block in section.blocks:
                if isinstance(block, Statement | Fact | Code):
                    yield from block.evidence
                elif isinstance(block, Table):
                    for row in (*block.evidence, block.source):
                        yield from row


def listing(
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


def blameless(sections: Iterable[Section], rows: Sequence[EvidenceRow]) -> tuple[Section, ...]:
    """Gives sections that call who acted ``account 1``, ``account 2``; the lines that they cite say who it is."""
    parts = {*_NOBODY, *(name for row in rows for name in (row.component, row.actor))}
    acted = (
        str(row.keys.get("actor") or row.keys.get("who") or "")
        for row in rows
        if row.actor in _AUDITS and not row.keys.get("service")
    )
    names = [name for name in dict.fromkeys(acted) if name not in parts and not name.startswith("system:")]
    if not names:
        return tuple(sections)
    either = "|".join(map(re.escape, sorted(names, key=len, reverse=True)))
    without = partial(
        re.compile(rf"(?<![\w./-])({either})(?![\w/-])").sub, lambda one: f"account {names.index(one[1]) + 1}"
    )

    def told(block: Block) -> Block:
        if isinstance(block, Sentence):
            return replace(block, line=without(to_plain_text(block.line)))
        if isinstance(block, Table):
            return replace(
                block, rows=tuple(tuple(without(to_plain_text(c)) for c in row) for row in block.rows)
            )
        return replace(block, text=without(block.text)) if isinstance(block, Statement | Fact) else block

    return tuple(replace(one, blocks=tuple(map(told, one.blocks))) for one in sections)
