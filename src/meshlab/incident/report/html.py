"""The report as one page that needs nothing else: no request leaves it, it fits a phone and prints."""

from __future__ import annotations

import base64
import hashlib
import html as escaping
from collections.abc import Iterable, Mapping

from meshlab.incident.report.blocks import Fact, Figure, Page, Section, Statement, Table
from meshlab.model.plain_text import plain

STYLE = """
:root {
  color-scheme: light dark;
  --ink: #1d2733; --soft: #4d5965; --paper: #fff; --line: #d5dce3; --head: #f2f5f8; --link: #0b5cad; --mark: #fff7d6;
}
@media (prefers-color-scheme: dark) {
  :root {
    --ink: #e6ebf0; --soft: #aab5c0; --paper: #12171d; --line: #35404b; --head: #1b232c; --link: #7db8f0;
    --mark: #3a3413;
  }
}
* { box-sizing: border-box; }
body {
  margin: 0 auto; padding: 1.2rem; max-width: 68rem; color: var(--ink); background: var(--paper);
  font: 16px/1.55 system-ui, -apple-system, "Segoe UI", Roboto, sans-serif;
}
h1 { font-size: 1.7rem; line-height: 1.2; margin: .4rem 0; }
h2 { font-size: 1.2rem; margin: 2.2rem 0 .6rem; border-bottom: 1px solid var(--line); padding-bottom: .25rem; }
.sub { color: var(--soft); margin: 0 0 .4rem; }
nav ul { display: flex; flex-wrap: wrap; gap: .2rem .9rem; padding: 0; margin: .4rem 0; list-style: none; }
nav { font-size: .9rem; margin-top: 1rem; }
a { color: var(--link); }
a:focus-visible { outline: 2px solid var(--link); outline-offset: 2px; }
.scroll { overflow-x: auto; }
table { border-collapse: collapse; width: 100%; font-size: .9rem; }
caption { text-align: left; color: var(--soft); padding: .2rem 0 .4rem; }
th, td { border-bottom: 1px solid var(--line); padding: .35rem .5rem; text-align: left; vertical-align: top; }
thead th { background: var(--head); }
td, li { overflow-wrap: break-word; }
td.short { white-space: nowrap; }
td.long { min-width: 10rem; overflow-wrap: anywhere; }
td:first-child { font-weight: 600; }
summary { cursor: pointer; color: var(--link); }
ul.facts { padding-left: 1.1rem; }
ul.facts li { margin: .35rem 0; }
.ev { font-size: .8rem; }
.fact { border-left: 3px solid var(--line); padding-left: .8rem; margin: 1.1rem 0; scroll-margin-top: 1rem; }
.fact:target { border-color: var(--link); }
.fact h3 { font-size: .9rem; margin: 0; color: var(--soft); }
.fact h3 b { color: var(--ink); margin-right: .35rem; }
.fact p { margin: .2rem 0 .4rem; }
.fact pre { background: var(--head); padding: .3rem .5rem; border-radius: 4px; }
.lanes { display: block; overflow: visible; font-size: 12px; }
.lanes text:not([fill]) { fill: var(--ink); }
.lanes .name { font-weight: 600; }
.lanes :is(.name, .none) { paint-order: stroke; stroke: var(--paper); stroke-width: 4px; }
.lanes text:is(.time, .none) { fill: var(--soft); }
.lanes line.time, .lanes .edge { stroke: var(--line); }
.lanes .heard { stroke: var(--soft); stroke-width: 2; opacity: .45; }
.lanes .gap { fill: var(--head); }
.lanes a { text-decoration: none; }
.lanes a :is(rect, circle, line) { stroke: var(--ink); }
.lanes a:focus-visible :is(rect, circle, line) { stroke: var(--link); stroke-width: 3; }
figure { margin: 1rem 0; }
figure img { max-width: 100%; height: auto; background: #fff; border: 1px solid var(--line); border-radius: 4px; }
figcaption { color: var(--soft); font-size: .9rem; }
pre { white-space: pre-wrap; overflow-wrap: anywhere; font-size: .78rem; margin: .1rem 0; }
dt { font-size: .8rem; font-weight: 600; margin-top: .5rem; }
dt:target { background: var(--mark); }
dd { margin: 0; }
.first table, .first :is(caption, tbody, tr) { display: block; }
.first thead { position: absolute; width: 1px; height: 1px; overflow: hidden; clip-path: inset(50%); }
.first tr { border-bottom: 1px solid var(--line); padding: .3rem 0; }
.first td { display: inline; border: 0; padding: 0 .4rem 0 0; }
.first td:nth-child(3) { color: var(--soft); }
.first td:nth-child(3)::before { content: "\\2014  "; }
.first h2 { margin-top: .6rem; }
.first ul.facts { margin: .4rem 0; }
@media screen and (min-width: 64rem) {
  body { max-width: 78rem; }
  .first { display: grid; grid-template-columns: minmax(0, 5fr) minmax(0, 4fr); gap: 2rem; line-height: 1.4; }
  .first ul.facts { font-size: .95rem; }
}
@media screen and (max-width: 40rem) {
  body { padding: .7rem; font-size: 15px; }
  table, caption, tbody, tr, td { display: block; }
  thead { position: absolute; width: 1px; height: 1px; overflow: hidden; clip-path: inset(50%); }
  tr { border-bottom: 1px solid var(--line); padding: .4rem 0; }
  td { border: 0; padding: .05rem 0; }
  td:empty { display: none; }
  td:is(.long, .short) { min-width: 0; white-space: normal; }
  td:not(:first-child)::before { content: attr(data-name) ": "; color: var(--soft); }
}
@page {
  margin: 14mm 14mm 16mm;
  @bottom-right { content: counter(page) " / " counter(pages); font: 8pt system-ui, sans-serif; }
}
@media print {
  :root { --ink: #000; --soft: #333; --paper: #fff; --line: #999; --head: #eee; --link: #000; font-size: 9.5pt; }
  nav, summary, .screen { display: none; }
  details::details-content { content-visibility: visible; }
  body { max-width: none; padding: 0; font-size: 1rem; line-height: 1.35; }
  a { text-decoration: none; }
  h2 { margin-top: 1.3rem; }
  h2, caption, thead, dt { break-after: avoid; }
  tr, li, caption, figure, .fact, dl > div { break-inside: avoid; }
  th, td { padding: .2rem .35rem; }
  table { font-size: .82rem; }
  .first table { font-size: 1rem; }
  details table { font-size: .72rem; line-height: 1.25; }
  details td[data-name="what"] { width: 48%; }
  details td.long { min-width: 7rem; }
  details .ev { font-size: .62rem; }
  .ev { font-size: .72rem; color: var(--soft); }
  .scroll { overflow: visible; }
  figure img { max-height: 205mm; }
  figure.outages img { max-height: 72mm; }
  .lines { break-before: page; }
  .lines dl { columns: 2; column-gap: 1.2rem; }
  .lines pre { font-size: .66rem; line-height: 1.25; }
}
"""
SHORT_CELL, LONG_WORD = 13, 26
"""Characters: no shorter cell is broken, one with a longer word is anywhere; in all others words stay whole."""
ON_SCREEN = ("lines",)
"""Figures that are worked with, and are nothing on paper."""


def html(report: Page, figures: Mapping[str, bytes | str], script: str = "") -> str:
    """Gives the report as one HTML page; every text is escaped.

    Parameters
    ----------
    figures
        The pictures by their names: PNG, or the markup of a drawing, which stands in the page as it is.
    script
        The only one that the page lets run, whatever the lines in it say.
    """
    quotes = report.quotes
    body = [f"<h1>{_text(report.title)}</h1>", f'<p class="sub">{_text(report.subtitle)}</p>']
    made = [_section(section, number, figures, report) for number, section in _in_order(report)]
    # What happened and what to do about it share the first screen; the contents come after them.
    first = 2 if len(made) > 2 else 0
    body += [f'<div class="first">{"".join(made[:first])}</div>'] if first else []
    body += [_contents(report), *made[first:]]
    if quotes:
        body.append(_evidence_section(quotes))
    policy = "default-src 'none'; img-src data:; style-src 'unsafe-inline'"
    if script:
        digest = base64.b64encode(hashlib.sha256(script.encode()).digest()).decode("ascii")
        policy += f"; script-src 'sha256-{digest}'"
        body.append(f"<script>{script}</script>")
    return (
        '<!DOCTYPE html>\n<html lang="en"><head><meta charset="utf-8">'
        '<meta name="viewport" content="width=device-width, initial-scale=1">'
        f'<meta http-equiv="Content-Security-Policy" content="{policy}">'
        f"<title>{_text(report.title)}</title><style>{STYLE}</style></head>\n<body>\n<main>\n"
        + "\n".join(body)
        + "\n</main>\n</body></html>\n"
    )


def _text(text: str) -> str:
    return escaping.escape(plain(text), quote=True)


def _in_order(report: Page) -> list[tuple[int, Section]]:
    """Gives the sections with their numbers, folded ones last: on paper they are open, and many pages long."""
    return sorted(enumerate(report.sections), key=lambda one: one[1].folded)


def _contents(report: Page) -> str:
    items = "".join(f'<li><a href="#s{n}">{_text(s.title)}</a></li>' for n, s in _in_order(report))
    items += '<li><a href="#evidence">Evidence</a></li>' if report.quotes else ""
    return f'<nav aria-label="Contents"><ul>{items}</ul></nav>'


def _section(section: Section, number: int, figures: Mapping[str, bytes | str], report: Page) -> str:
    quotes = report.quotes
    unprinted = all(isinstance(one, Figure) and one.name in ON_SCREEN for one in section.blocks)
    parts = [f'<section{_screen(unprinted)}><h2 id="s{number}">{_text(section.title)}</h2>']
    facts: list[str] = []

    def flush() -> None:
        if facts:
            parts.append(f'<ul class="facts">{"".join(facts)}</ul>')
            facts.clear()

    for block in section.blocks:
        if isinstance(block, Statement):
            facts.append(f"<li>{_text(block.text)}{_evidence(block.evidence, quotes)}</li>")
            continue
        flush()
        if isinstance(block, Fact):
            parts.append(_fact(block, report))
        else:
            parts.append(_table(block, quotes) if isinstance(block, Table) else _figure(block, figures))
    flush()
    if section.folded:
        parts = [parts[0], "<details><summary>show</summary>", *parts[1:], "</details>"]
    parts.append("</section>")
    return "\n".join(parts)


def _screen(only: bool) -> str:
    return ' class="screen"' if only else ""


def _fact(fact: Fact, report: Page) -> str:
    """A fact with its first lines: whoever doubts it sees at once what it rests on."""
    beside = report.beside(fact)
    lines = "".join(
        f'<p class="ev"><a href="#{_anchor(place)}">{_text(place)}</a></p><pre>{_text(text)}</pre>'
        for place, text in beside
    )
    rest = [place for place in fact.evidence if place not in dict(beside)]
    return (
        f'<article class="fact" id="f{fact.number}"><h3><b>{fact.number}</b>{_text(fact.head)}</h3>'
        f"<p>{_text(fact.text)}{_evidence(rest, report.quotes)}</p>{lines}</article>"
    )


def _table(table: Table, quotes: Mapping[str, str]) -> str:
    cited = any(table.evidence)
    headings = [*table.headings, "evidence"] if cited else list(table.headings)
    head = "".join(f'<th scope="col">{_text(heading)}</th>' for heading in headings)
    rows = []
    for number, row in enumerate(table.rows):
        cells = [(_text(cell), cell) for cell in row]
        if cited:
            cells.append((_evidence(table.evidence[number], quotes), " ".join(table.evidence[number])))
        told = "".join(
            f'<td data-name="{_text(name)}"{_breaks(words)}>{cell}</td>'
            for name, (cell, words) in zip(headings, cells, strict=True)
        )
        rows.append(f"<tr>{told}</tr>")
    caption = _text(table.caption)
    return (
        f'<div class="scroll" tabindex="0" role="region" aria-label="{caption}"><table>'
        f"<caption>{caption}{_evidence(table.source, quotes)}</caption>"
        f"<thead><tr>{head}</tr></thead><tbody>{''.join(rows)}</tbody></table></div>"
    )


def _breaks(words: str) -> str:
    if len(words) <= SHORT_CELL:
        return ' class="short"'
    return ' class="long"' if any(len(word) > LONG_WORD for word in words.split()) else ""


def _figure(figure: Figure, figures: Mapping[str, bytes | str]) -> str:
    caption = f"<figcaption>{_text(figure.caption)}. {_text(figure.description)}</figcaption>"
    picture = figures.get(figure.name)
    if picture is None or isinstance(picture, str):
        return f"<figure{_screen(figure.name in ON_SCREEN)}>{picture or ''}{caption}</figure>"
    data = base64.b64encode(picture).decode("ascii")
    alt = _text(f"{figure.caption}. {figure.description}")
    image = f'<img alt="{alt}" src="data:image/png;base64,{data}">'
    return f'<figure class="{_text(figure.name)}">{image}{caption}</figure>'


def _evidence(places: Iterable[str], quotes: Mapping[str, str]) -> str:
    links = [
        f'<a href="#{_anchor(place)}">{_text(place)}</a>' if place in quotes else _text(place)
        for place in places
    ]
    return f' <span class="ev">[{", ".join(links)}]</span>' if links else ""


def _evidence_section(quotes: Mapping[str, str]) -> str:
    rows = "".join(
        f'<div><dt id="{_anchor(place)}">{_text(place)}</dt><dd><pre>{_text(text)}</pre></dd></div>'
        for place, text in sorted(quotes.items(), key=lambda item: _order(item[0]))
    )
    return f'<section class="lines"><h2 id="evidence">Evidence: the lines cited</h2><dl>{rows}</dl></section>'


def _order(place: str) -> tuple[str, int]:
    name, _, line = place.rpartition(":")
    return name, int(line) if line.isdigit() else 0


def _anchor(place: str) -> str:
    return "e-" + "".join(c if c.isascii() and c.isalnum() else f"-{ord(c):x}-" for c in place)
