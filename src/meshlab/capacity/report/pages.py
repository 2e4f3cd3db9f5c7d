"""The capacity plan as HTML or Markdown, with an appendix of the methods and sources that its numbers link to.

A number links to its basis, which is an entry that names its method and its sources (S1, S2, ...).
"""

from collections import Counter
from collections.abc import Mapping
from dataclasses import replace

from meshlab.base.reporting import blocks
from meshlab.base.reporting.blocks import Block, Definitions, Heading, Link, Number, Table, Text
from meshlab.base.reporting.html import html_report
from meshlab.base.reporting.markdown import markdown_report
from meshlab.capacity.report.document import Report, Source


def html(report: Report, figures: Mapping[str, bytes | str] | None = None) -> str:
    """Return the plan as a self-contained HTML page. `figures` holds PNG images or trusted markup by name."""
    document = _build_document(report)

    def add_references(block: Block) -> Block:
        """List each row's references in a column, because links are lost in print."""
        if not isinstance(block, Table):
            return block
        references = []
        for row in block.rows:
            numbers = [part for cell in row for part in cell if isinstance(part, Number)]
            labels = dict.fromkeys(document.bases[number.basis].text for number in numbers)
            references.append(tuple(labels))
        return replace(block, evidence=tuple(references))

    first_page, *appendix = document.sections
    cited = (replace(section, blocks=tuple(map(add_references, section.blocks))) for section in appendix)
    return html_report(replace(document, sections=(first_page, *cited)), figures or {}, "plan")


def markdown(report: Report, figures: Mapping[str, str] | None = None) -> str:
    """Return the plan as Markdown. `figures` holds the image files by name."""
    return markdown_report(_build_document(report), figures or {})


def _build_document(report: Report) -> blocks.Document:
    sources: dict[str, int] = {}  # key -> number, in the order of first citation
    bases: dict[blocks.Basis, Link] = {}
    entries: list[tuple[str, str, Text]] = []  # anchor, term, definition
    for n, basis in enumerate(report.bases(), 1):
        title = report.methods[basis.method].title
        line: list[str | Link] = [Link(title, f"#method-{basis.method}")]
        for position, key in enumerate(basis.sources):
            number = sources.setdefault(key, len(sources) + 1)
            separator = ", " if position else ", from "
            line += [separator, Link(f"S{number}", f"#source{number}", key)]
        bases[basis] = Link(str(n), f"#basis{n}", f"{title}; sources: {len(basis.sources)}")
        entries.append((f"basis{n}", str(n), tuple(line)))
    tags = Counter(sorted(report.sources[key].tag or "unrated" for key in sources))
    counts = ", ".join(f"{tag} {count}" for tag, count in tags.most_common())
    appendix = (
        blocks.Sentence(f"{len(sources)} sources, by quality: {counts}."),
        Heading("Methods"),
        Definitions(
            tuple((f"method-{key}", method.title, method.text) for key, method in report.methods.items())
        ),
        Heading("Evidence for each number"),
        Definitions(tuple(entries)),
        Heading("Sources"),
        Table(
            "Input values used in this plan",
            ("no.", "input", "value", "quality", "source"),
            tuple(_format_source(n, report.sources[key]) for key, n in sources.items()),
        ),
    )
    sections = (
        *report.sections,
        blocks.Section("Sources and methods", appendix, anchor="sources-and-methods"),
    )
    subtitles = (report.signed, report.subtitle)
    return blocks.Document(
        report.title, subtitles, sections, lambda n: Link(n, f"#basis{n}"), bases, has_code_spans=True
    )


def _format_source(number: int, source: Source) -> tuple[Text, ...]:
    origin = tuple(
        part if isinstance(part, str) else Link(", ".join(filter(None, (part.title, part.date))), part.url)
        for part in source.resolved_text or (source.text,)
    )
    return (Link(f"S{number}", anchor=f"source{number}"),), source.place, source.value, source.tag, origin
