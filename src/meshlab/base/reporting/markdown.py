"""Render a report (a `blocks.Document`) as Markdown. All text is escaped."""

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from itertools import count, groupby
from urllib.parse import quote

from meshlab.base.messages import sanitize
from meshlab.base.reporting import blocks

_SPECIAL_CHAR_PATTERN = re.compile(r"([\\`*_{}\[\]<>|#!&~])")


def markdown_report(document: blocks.Document, figures: Mapping[str, str]) -> str:
    """Return a report as Markdown. `figures` holds the image files by name."""
    writer = _MarkdownWriter(document, figures)
    paragraphs = [f"# {_escape(document.title)}", *map(writer.render_text, document.subtitles)]
    for section in document.sections:
        paragraphs.append(f"## {_escape(section.title)}")
        groups = groupby(section.blocks, lambda block: isinstance(block, blocks.Statement | blocks.Fact))
        for is_list, group in groups:
            separator = "\n" if is_list else "\n\n"
            paragraphs.append(separator.join(filter(None, map(writer.render_block, group))))
    return "\n\n".join(filter(None, paragraphs)) + "\n"


def _escape(text: str) -> str:
    return _SPECIAL_CHAR_PATTERN.sub(r"\\\1", sanitize.sanitize_text(re.sub(r"\s+", " ", text)))


def escape_around_code(text: str) -> str:
    """Escape text but keep its code spans. A span that could end a table cell or look like HTML becomes text."""
    parts = blocks.CODE_SPAN_PATTERN.split(sanitize.sanitize_text(re.sub(r"\s+", " ", text)))
    return "".join(
        f"`{part}`" if index % 2 and not re.search("[|<>]", part) else _escape(part)
        for index, part in enumerate(parts)
    )


@dataclass(frozen=True)
class _MarkdownWriter:
    document: blocks.Document
    figures: Mapping[str, str]

    def render_block(self, block: blocks.Block) -> str:
        match block:
            case blocks.Sentence():
                return self.render_text(block.line)
            case blocks.ItemList():
                markers = (f"{number}." if block.is_ordered else "-" for number in count(1))
                return "\n".join(f"{next(markers)} {self.render_text(item)}" for item in block.items)
            case blocks.Heading():
                return f"### {_escape(block.text)}"
            case blocks.Statement():
                return f"- {_escape(block.text)}{self.render_citations(block.evidence)}"
            case blocks.Fact():
                citations = self.render_citations(block.evidence)
                head = f"- **{block.number}** {_escape(block.head)}: {_escape(block.text)}{citations}"
                excerpts = block.excerpts(self.document.quotes).values()
                return head + "".join(f"\n  > {_escape(text)}\n" for text in excerpts)
            case blocks.Code():
                text = sanitize.sanitize_text(block.content(self.document.quotes))
                # Longer than any run of backticks in the text, which therefore cannot close the block.
                fence = "```" + max(re.findall("`+", text), key=len, default="")
                return f"{fence}\n{text}\n{fence}" + self.render_citations(block.evidence, "\n{}")
            case blocks.Definitions():
                return "\n\n".join(
                    f'<a id="{quote(anchor)}"></a>**{_escape(term)}.** {self.render_text(text)}'
                    for anchor, term, text in block.entries
                )
            case blocks.Table():
                return self.render_table(block)
            case blocks.Figure():
                caption = _escape(blocks.to_plain_text(block.caption))
                description = _escape(block.description)
                if file := self.figures.get(block.name):
                    return f"![{caption}]({quote(file, safe='/:')})" + (
                        description and f"\n\n*{description}*"
                    )
                return description and f"*{caption}*: {description}"

    def render_table(self, table: blocks.Table) -> str:
        caption = f"*{self.render_text(table.caption)}*" if table.caption else ""
        if not table.rows:
            return f"{caption} (none)"
        header_row, *rows = (
            [self.render_text(cell) for cell in row] for row in (table.headings, *table.rows)
        )
        if any(table.evidence):
            header_row.append("evidence")
            rows = [
                [*row, self.render_citations(locations, "{}")]
                for row, locations in zip(rows, table.evidence, strict=True)
            ]
        lines = (f"| {' | '.join(row)} |" for row in (header_row, ["---"] * len(header_row), *rows))
        return "\n".join([caption + self.render_citations(table.source), "", *lines])

    def render_citations(self, locations: Iterable[str], template: str = " ({})") -> str:
        links = ", ".join(self.render_fragment(self.document.cite(location)) for location in locations)
        return links and template.format(links)

    def render_text(self, text: blocks.Text) -> str:
        return "".join(map(self.render_fragment, blocks.get_fragments(text)))

    def render_fragment(self, fragment: str | blocks.Number | blocks.Link) -> str:
        if isinstance(fragment, str):
            return escape_around_code(fragment) if self.document.has_code_spans else _escape(fragment)
        link = self.document.bases[fragment.basis] if isinstance(fragment, blocks.Number) else fragment
        if link.url:
            return f"[{_escape(fragment.text)}]({link.url})"
        return (link.anchor and f'<a id="{quote(link.anchor)}"></a>') + _escape(fragment.text)
