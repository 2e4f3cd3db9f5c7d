"""The report as Markdown."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from os.path import relpath
from pathlib import Path
from urllib.parse import quote

from meshlab.incident.report.blocks import SIMULATIONS, Fact, Figure, Page, Statement, Table
from meshlab.model.plain_text import plain

_SPECIAL = re.compile(r"([\\`*_{}\[\]<>|#!&~])")


def markdown(
    report: Page, figures: Mapping[str, str] | None = None, at: Path | None = None, *, links: bool = True
) -> str:
    """Gives the report as Markdown; every text is escaped, evidence is linked to its line.

    Parameters
    ----------
    figures
        The files of its pictures, by name.
    at
        The folder that the report will stand in: links lead from there. None: beside the evidence.
    links
        False cites ``file:line`` as plain text, for evidence in a temporary folder.
    """
    way = Path(relpath(report.evidence, at)).as_posix() if report.evidence and at else "."
    way = way if links else ""
    parts = [f"# {escape(report.title)}", escape(report.subtitle)]
    for section in report.sections:
        parts.append(f"## {escape(section.title)}")
        bullets: list[str] = []
        for block in section.blocks:
            if isinstance(block, Statement | Fact):
                bullets.append(_fact(block, report, way) if isinstance(block, Fact) else _said(block, way))
                continue
            if bullets:
                parts.append("\n".join(bullets))
                bullets = []
            parts.append(_table(block, way) if isinstance(block, Table) else _figure(block, figures or {}))
        if bullets:
            parts.append("\n".join(bullets))
    if cited := [name for name in SIMULATIONS if name in report.quotes]:
        parts += [
            "## The simulations cited",
            *(f"### {name}\n\n{escape(report.quotes[name])}" for name in cited),
        ]
    return "\n\n".join(part for part in parts if part) + "\n"


def escape(text: str) -> str:
    """Gives text that Markdown shows as it is, on one line."""
    return _SPECIAL.sub(r"\\\1", plain(text, line=True))


def _said(statement: Statement, way: str) -> str:
    links = _links(statement.evidence, way)
    return f"- {escape(statement.text)}" + (f" ({links})" if links else "")


def _fact(fact: Fact, report: Page, way: str) -> str:
    links = _links(fact.evidence, way)
    lines = [
        f"- **{fact.number}** {escape(fact.head)}: {escape(fact.text)}" + (f" ({links})" if links else "")
    ]
    return "\n".join([*lines, *(f"  > {escape(text)}\n" for _, text in report.beside(fact))])


def _table(table: Table, way: str) -> str:
    if not table.rows:
        return f"*{escape(table.caption)}* (none)"
    headings = [*table.headings, "evidence"] if any(table.evidence) else list(table.headings)
    lines = [
        "| " + " | ".join(escape(heading) for heading in headings) + " |",
        "|" + " --- |" * len(headings),
    ]
    for number, row in enumerate(table.rows):
        cells = [escape(cell) for cell in row]
        if any(table.evidence):
            cells.append(_links(table.evidence[number], way))
        lines.append("| " + " | ".join(cells) + " |")
    source = f" ({_links(table.source, way)})" if table.source else ""
    return f"*{escape(table.caption)}*{source}\n\n" + "\n".join(lines)


def _figure(figure: Figure, files: Mapping[str, str]) -> str:
    if figure.name not in files:
        return f"*{escape(figure.caption)}*: {escape(figure.description)}"
    return f"![{escape(figure.caption)}]({files[figure.name]})\n\n*{escape(figure.description)}*"


def _links(places: Iterable[str], way: str) -> str:
    found = []
    for place in places:
        name, _, line = place.rpartition(":")
        if way and line.isdigit():
            # Everything but letters, digits and the marks of a path is encoded: no scheme, no end of the link.
            path = name if way == "." else f"{way}/{name}"
            found.append(f"[{escape(place)}]({quote(plain(path, line=True), safe='/._-')}#L{line})")
        else:
            found.append(f"[{place}](#{place})" if place in SIMULATIONS else escape(place))
    return ", ".join(found)
