"""Keep the first page of a report under its word limit. Shortened sections follow in full on later pages."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace

from meshlab.reporting.blocks import Block, Code, Section, Sentence, Statement, Table

MAX_WORDS = 400
_RESERVED_WORDS = 25
"""For the owner, the links and other words that a renderer adds."""
_STEPS = (
    ("actions", MAX_WORDS),  # Only the reasons go. An action can end with its condition.
    ("cause", 25),
    ("timeline", 14),
    ("impact", 20),
    ("cause", 14),
    ("timeline", 8),
    ("summary", 30),
    ("impact", 10),
    ("summary", 16),
    ("cause", 8),
    ("timeline", 5),
)
"""The sections in the order in which they are shortened, with the words that each entry may keep."""


def fit_first_page(sections: Sequence[Section], heading: str, written: Sequence[str]) -> list[Section]:
    """Return the first page's sections, and then the originals of those that had to be shortened.

    The operator's `written` texts, commands and the lead sentence are never shortened.
    """
    originals = {section.anchor: section for section in sections}
    page = dict(originals)
    allowed = MAX_WORDS - _RESERVED_WORDS - len(heading.split())
    for anchor, limit in _STEPS:
        if sum(len(text.split()) for section in page.values() for text in _iter_texts(section)) < allowed:
            break
        blocks = tuple(_shorten_block(block, limit, written) for block in originals[anchor].blocks)
        page[anchor] = replace(originals[anchor], blocks=blocks)
    in_full = (
        replace(section, title=f"{section.title}, unabridged", anchor=f"unabridged-{anchor}")
        for anchor, section in originals.items()
        if section != page[anchor]
    )
    return [*page.values(), *in_full]


def _iter_texts(section: Section) -> Iterator[str]:
    yield section.title
    for block in section.blocks:
        if isinstance(block, Sentence):
            yield str(block.line)
        elif isinstance(block, Statement | Code):
            yield from (block.text, *block.evidence)
        elif isinstance(block, Table):
            yield str(block.caption)
            yield from (str(cell) for row in (block.headings, *block.rows, *block.evidence) for cell in row)


def _shorten_block(block: Block, limit: int, written: Sequence[str]) -> Block:
    def shorten(text: str) -> str:
        words = text.split()
        if len(words) <= limit + 3 or any(own.rstrip(".") in text for own in written):
            return text
        return " ".join(words[:limit]).rstrip(",;:") + "…"

    if isinstance(block, Statement):
        return replace(block, text=shorten(block.text))
    if isinstance(block, Code) and block.evidence and len(words := block.text.split()) > 2 * limit:
        # A log line ends with its reason.
        return replace(block, text=" ".join((*words[:limit], "…", *words[-limit:])))
    if isinstance(block, Table):
        width = len(block.headings) - (block.headings[-1] == "reason")
        rows = tuple(tuple(shorten(str(cell)) for cell in row[:width]) for row in block.rows)
        return replace(block, headings=block.headings[:width], rows=rows)
    return block
