"""The capacity plan as HTML or Markdown, with an appendix of the methods and sources that its numbers link to."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from dataclasses import replace

from meshlab.planning.report.document import Report, Source
from meshlab.reporting import blocks
from meshlab.reporting.blocks import Block, Definitions, Heading, Link, Number, Table, Text
from meshlab.reporting.html import html_report
from meshlab.reporting.markdown import markdown_report


def html(report: Report, figures: Mapping[str, bytes] | None = None) -> str:
    """Return the plan as a self-contained HTML page. `figures` holds PNG images by name."""
    document = _document(report)

    def cited(block: Block) -> Block:
        """List each row's references in a column, because links are lost in print."""
        if not isinstance(block, Table):
            return block
        numbers = ([one for cell in row for one in cell if isinstance(one, Number)] for row in block.rows)
        labels = (dict.fromkeys(document.bases[one.basis].text for one in row) for row in numbers)
        return replace(block, evidence=tuple(tuple(row) for row in labels))

    sections = tuple(replace(one, blocks=tuple(map(cited, one.blocks))) for one in document.sections)
    return html_report(replace(document, sections=sections), figures or {}, "plan")


def markdown(report: Report, figures: Mapping[str, str] | None = None) -> str:
    """Return the plan as Markdown. `figures` holds the image files by name."""
    return markdown_report(_document(report), figures or {})


def _document(report: Report) -> blocks.Document:
    sources: dict[str, int] = {}
    bases: dict[blocks.Basis, Link] = {}
    entries: list[tuple[str, str, Text]] = []
    for n, basis in enumerate(report.bases(), 1):
        title = report.methods[basis.method].title
        line: list[str | Link] = [Link(title, f"#method-{basis.method}")]
        for key in basis.sources:
            number = sources.setdefault(key, len(sources) + 1)
            line += [", " if line[1:] else ", from ", Link(f"S{number}", f"#source{number}", key)]
        bases[basis] = Link(str(n), f"#basis{n}", f"{title}; sources: {len(basis.sources)}")
        entries.append((f"basis{n}", str(n), tuple(line)))
    tags = Counter(sorted(report.sources[key].tag or "unrated" for key in sources))
    counts = ", ".join(f"{tag} {count}" for tag, count in tags.most_common())
    appendix = (
        blocks.Sentence(f"{len(sources)} sources, by quality: {counts}."),
        Heading("Methods"),
        Definitions(tuple((f"method-{key}", one.title, one.text) for key, one in report.methods.items())),
        Heading("Evidence for each number"),
        Definitions(tuple(entries)),
        Heading("Sources"),
        Table(
            "Input values used in this plan",
            ("no.", "input", "value", "quality", "source"),
            tuple(_source_row(n, report.sources[key]) for key, n in sources.items()),
        ),
    )
    sections = (
        *report.sections,
        blocks.Section("Sources and methods", appendix, anchor="sources-and-methods"),
    )
    subtitles = (report.signed, report.subtitle)
    return blocks.Document(report.title, subtitles, sections, lambda n: Link(n, f"#basis{n}"), bases)


def _source_row(n: int, source: Source) -> tuple[Text, ...]:
    origin = tuple(
        one if isinstance(one, str) else Link(", ".join(filter(None, (one.title, one.date))), one.url)
        for one in source.told or (source.text,)
    )
    return (Link(f"S{n}", anchor=f"source{n}"),), source.place, source.value, source.tag, origin
