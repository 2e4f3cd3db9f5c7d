"""What a report is made of: sentences, tables and places for pictures, in sections, each with its evidence."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

from meshlab.incident.evidence.rows import Row

QUOTED = 2
"""Lines that stand beside a fact; its others are a link away."""
LONGEST = 400
"""Characters of such a line."""
RANKING, REPLAY, OTHERWISE = SIMULATIONS = ("sim-ranking", "sim-replay", "sim-otherwise")
"""What is cited in the place of a line by that which was simulated."""
_AUDITS = ("cloudtrail", "kube-apiserver", "omni", "vault", "shell")
_NOBODY = ("", "somebody", "root", "admin", "token", "Omni itself")
"""Who writes down who acted; and what they write where that names no one person."""


@dataclass(frozen=True)
class Statement:
    """One sentence of the report and the lines it rests on (``file:line``)."""

    text: str
    evidence: tuple[str, ...] = ()


@dataclass(frozen=True)
class Fact:
    """Something that was found, by its number: when and where it was, what it is, and the lines that prove it."""

    number: int
    head: str
    text: str
    evidence: tuple[str, ...]


@dataclass(frozen=True)
class Table:
    """A table: headings, and rows of cells; the last column of `rows` may be evidence. `source` is that of all."""

    headings: tuple[str, ...]
    rows: tuple[tuple[str, ...], ...]
    caption: str = ""
    evidence: tuple[tuple[str, ...], ...] = ()
    source: tuple[str, ...] = ()


@dataclass(frozen=True)
class Figure:
    """A place for a picture: its name, what it shows, for those who cannot see it too."""

    name: str
    caption: str
    description: str


Block = Statement | Fact | Table | Figure


@dataclass(frozen=True)
class Section:
    """A heading with what stands under it, in order; a `folded` one is opened by those who want it."""

    title: str
    blocks: tuple[Block, ...]
    folded: bool = False


@dataclass(frozen=True)
class Page:
    """A report as data; `quotes` has the text of the lines that it cites, `evidence` is the folder that they lie in."""

    title: str
    subtitle: str
    sections: tuple[Section, ...]
    quotes: dict[str, str] = field(default_factory=dict, kw_only=True)
    evidence: Path | None = field(default=None, kw_only=True)

    def beside(self, fact: Fact) -> list[tuple[str, str]]:
        """Gives the lines that stand beside a fact, as one line each, long ones cut."""
        cited = [
            (place, " ".join(self.quotes[place].split())) for place in fact.evidence if place in self.quotes
        ]
        return [
            (place, text if len(text) <= LONGEST else f"{text[:LONGEST]} …") for place, text in cited[:QUOTED]
        ]

    def places(self) -> Iterator[str]:
        """Gives the places (``file:line``) that the report cites."""
        for section in self.sections:
            for block in section.blocks:
                if isinstance(block, Statement | Fact):
                    yield from block.evidence
                elif isinstance(block, Table):
                    for row in (*block.evidence, block.source):
                        yield from row


def blameless(sections: Iterable[Section], rows: Sequence[Row]) -> tuple[Section, ...]:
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
        if isinstance(block, Table):
            return replace(block, rows=tuple(tuple(map(without, row)) for row in block.rows))
        return block if isinstance(block, Figure) else replace(block, text=without(block.text))

    return tuple(replace(one, blocks=tuple(map(told, one.blocks))) for one in sections)
