"""Markdown output. All text is escaped."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from itertools import groupby
from urllib.parse import quote

from meshlab.model import sanitize
from meshlab.reporting import blocks

_SPECIAL = re.compile(r"([\\`*_{}\[\]<>|#!&~])")


def markdown_report(document: blocks.Document, figures: Mapping[str, str]) -> str:
    """Return a report as Markdown. `figures` holds the image files by name."""
    writer = _Writer(document, figures)
    parts = [f"# {_escape(document.title)}", *map(writer.line, document.subtitles)]
    for section in document.sections:
        parts.append(f"## {_escape(section.title)}")
        groups = groupby(section.blocks, lambda block: isinstance(block, blocks.Statement | blocks.Fact))
        for is_list, group in groups:
            separator = "\n" if is_list else "\n\n"
            parts.append(separator.join(filter(None, map(writer.block, group))))
    return "\n\n".join(filter(None, parts)) + "\n"


def _escape(text: str) -> str:
    return _SPECIAL.sub(r"\\\1", sanitize.plain(re.sub(r"\s+", " ", text)))


@dataclass(frozen=True)
class _Writer:
    document: blocks.Document
    figures: Mapping[str, str]

    def block(self, block: blocks.Block) -> str:
        match block:
            case blocks.Sentence():
                return self.line(block.line)
            case blocks.Heading():
                return f"### {_escape(block.text)}"
            case blocks.Statement():
                return f"- {_escape(block.text)}{self.cite(block.evidence)}"
            case blocks.Fact():
                head = f"- **{block.number}** {_escape(block.head)}: {_escape(block.text)}{self.cite(block.evidence)}"
                excerpts = block.excerpts(self.document.quotes).values()
                return head + "".join(f"\n  > {_escape(text)}\n" for text in excerpts)
            case blocks.Code():
                text = sanitize.plain(block.content(self.document.quotes))
                fence = "```" + max(re.findall("`+", text), key=len, default="")
                return f"{fence}\n{text}\n{fence}" + self.cite(block.evidence, "\n{}")
            case blocks.Definitions():
                return "\n\n".join(
                    f'<a id="{quote(anchor)}"></a>**{_escape(term)}.** {self.line(text)}'
                    for anchor, term, text in block.entries
                )
            case blocks.Table():
                return self.table(block)
            case blocks.Figure():
                caption = _escape(blocks.plain(block.caption))
                description = _escape(block.description)
                if file := self.figures.get(block.name):
                    return f"![{caption}]({quote(file, safe='/:')})" + (
                        description and f"\n\n*{description}*"
                    )
                return description and f"*{caption}*: {description}"

    def table(self, table: blocks.Table) -> str:
        caption = f"*{self.line(table.caption)}*"
        if not table.rows:
            return f"{caption} (none)"
        head, *rows = ([self.line(cell) for cell in row] for row in (table.headings, *table.rows))
        if any(table.evidence):
            head.append("evidence")
            rows = [[*row, self.cite(places, "{}")] for row, places in zip(rows, table.evidence, strict=True)]
        lines = (f"| {' | '.join(row)} |" for row in (head, ["---"] * len(head), *rows))
        return "\n".join([caption + self.cite(table.source), "", *lines])

    def cite(self, places: Iterable[str], form: str = " ({})") -> str:
        links = ", ".join(self.piece(self.document.cite(place)) for place in places)
        return links and form.format(links)

    def line(self, text: blocks.Text) -> str:
        return "".join(map(self.piece, blocks.pieces(text)))

    def piece(self, piece: str | blocks.Number | blocks.Link) -> str:
        if isinstance(piece, str):
            return _escape(piece)
        link = self.document.bases[piece.basis] if isinstance(piece, blocks.Number) else piece
        if link.url:
            return f"[{_escape(piece.text)}]({link.url})"
        return (link.anchor and f'<a id="{quote(link.anchor)}"></a>') + _escape(piece.text)
