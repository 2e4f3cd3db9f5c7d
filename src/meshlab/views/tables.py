"""Tables and lists of text that notebooks display."""

from collections.abc import Iterable

import pandas as pd

from meshlab.base.reporting.html import html_table, render_message


class Sheet(pd.DataFrame):
    """A left-aligned DataFrame that notebooks display without truncation."""

    @property
    def _constructor(self) -> type[Sheet]:
        return Sheet

    def _repr_html_(self) -> str:
        headings = [str(heading) for heading in (self.index.name or "", *self.columns)]
        rows = ([str(value) for value in row] for row in self.itertuples(name=None))
        return html_table("dataframe", "", headings, rows, live=False)


class Paragraph(str):
    """A string that a notebook shows as text, without quotes."""

    __slots__ = ()

    def _repr_html_(self) -> str:
        return f"<p>{render_message(self)}</p>"


class Prose:
    """Text shown as a bullet list in notebooks and as plain lines elsewhere. Indented lines are nested items."""

    def __init__(self, lines: Iterable[str]) -> None:
        self.lines = tuple(line for line in lines if line.strip())

    def __repr__(self) -> str:
        return "\n".join(self.lines)

    def _repr_html_(self) -> str:
        bullets: list[tuple[str, list[str]]] = []
        for line in self.lines:
            if line.startswith(" ") and bullets:
                bullets[-1][1].append(render_message(line.strip()))
            else:
                bullets.append((render_message(line), []))
        items = "".join(f"<li>{text}{_render_sublist(subitems)}</li>" for text, subitems in bullets)
        return f'<ul style="max-width:60em">{items}</ul>'


def _render_sublist(lines: list[str]) -> str:
    return "<ul>" + "".join(f"<li>{line}</li>" for line in lines) + "</ul>" if lines else ""
