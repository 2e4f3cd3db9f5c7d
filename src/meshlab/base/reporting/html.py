"""HTML output through Jinja2. Values are escaped unless a template marks them ``safe``."""

from __future__ import annotations

import re
from base64 import b64encode
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cache
from hashlib import sha256
from html import escape
from itertools import groupby
from pathlib import Path
from typing import TYPE_CHECKING

from meshlab.base.messages import sanitize
from meshlab.base.reporting.blocks import CODE_SPAN_PATTERN, Document, Text, get_fragments, to_plain_text

if TYPE_CHECKING:
    from jinja2 import Environment

_PACKAGE_DIR = Path(__file__).parents[2]
_CSS_CLASS_BY_SYMBOL = {"●": "good", "▲": "look", "✖": "bad"}
_DATE_PATTERN = re.compile(r"(?<![\w-])\d{4}-\d\d-\d\d(?![\w-]| \d\d:)")
_SHORT_CELL_CHARS = 13
_LONG_CELL_CHARS = 32
_LONG_WORD_CHARS = 26
_MAX_UNBROKEN_CHARS = 60


@dataclass(frozen=True)
class Cell:
    """A table cell with a CSS class (`kind`) or inline style. `markup` is trusted HTML and is not escaped."""

    text: str = ""
    kind: str = ""
    style: str = ""
    markup: str = ""


def render(template: str, **values: object) -> str:
    """Render a template, named by its path inside the meshlab package."""
    return _get_environment().get_template(template).render(values)


def read_asset(path: str) -> str:
    """Return a style sheet or script, named by its path inside the meshlab package."""
    return (_PACKAGE_DIR / path).read_text(encoding="utf-8")


def html_table(
    name: str,
    caption: str,
    headings: Sequence[str],
    rows: Iterable[Sequence[str | Cell]],
    *,
    header: int = 0,
    live: bool = True,
) -> str:
    """Return a table of CSS class `name`, styled inline for notebooks.

    Column `header` names the rows. Screen readers announce changes to a `live` table.
    """
    table = vars(_get_environment().get_template("base/reporting/table.html").module)["table"]
    cells = [[_make_text_cell(cell) if isinstance(cell, str) else cell for cell in row] for row in rows]
    return str(table(headings, cells, caption, name, header, live, inline=True))


def make_message_cell(text: str) -> Cell:
    """Return a cell for one of meshlab's messages, which shows its text in backticks as code."""
    return replace(_make_text_cell(text), markup=render_message(text))


def _make_text_cell(text: str) -> Cell:
    """Return a cell in which a long word, such as a URL, wraps instead of widening the table."""
    is_wide = any(len(word) > _MAX_UNBROKEN_CHARS for word in text.split())
    return Cell(text, style="overflow-wrap:anywhere" if is_wide else "")


def html_report(document: Document, figures: Mapping[str, bytes | str], kind: str, script: str = "") -> str:
    """Return a self-contained page in the layout `kind`: ``plan`` or ``post-mortem``.

    `figures` holds PNG bytes or trusted markup by name. `script` is the only script the page may run.
    """
    return render(
        "base/reporting/report.html",
        title=document.title,
        doc=document,
        figures=figures,
        kind=kind,
        script=script,
    )


def render_message(text: str) -> str:
    """Escape one of meshlab's messages, and show its text in backticks as code."""
    return CODE_SPAN_PATTERN.sub(r"<code>\1</code>", render_literal(text))


def render_literal(text: str) -> str:
    """Escape text, and keep a notebook's MathJax from typesetting its dollar signs and backslashes."""
    markup = escape(sanitize.sanitize_text(text))
    if "$" in text or "\\" in text:
        return f'<span class="tex2jax_ignore mathjax_ignore">{markup}</span>'
    return markup


def keep_dates_whole(markup: str) -> str:
    """Stop a browser from wrapping dates at their hyphens. No attribute in `markup` may contain a date."""
    return _DATE_PATTERN.sub(r'<span style="white-space:nowrap">\g<0></span>', markup)


def _choose_cell_class(cell: Text) -> str:
    """Choose a cell's colour and line wrapping from its text."""
    text = to_plain_text(cell)
    if text[:1] in _CSS_CLASS_BY_SYMBOL:
        return f"tone {_CSS_CLASS_BY_SYMBOL[text[0]]}"
    if any(len(word) > _LONG_WORD_CHARS for word in text.split()):
        return "long"
    if len(text) <= _SHORT_CELL_CHARS:
        return "short"
    return "text" if len(text) > _LONG_CELL_CHARS else ""


@cache
def _get_environment() -> Environment:
    from jinja2 import Environment, FileSystemLoader, StrictUndefined

    environment = Environment(
        loader=FileSystemLoader(_PACKAGE_DIR),
        autoescape=True,
        extensions=["jinja2.ext.do"],
        undefined=StrictUndefined,
        finalize=lambda value: value if hasattr(value, "__html__") else sanitize.sanitize_text(str(value)),
        trim_blocks=True,
        lstrip_blocks=True,
        auto_reload=False,
    )
    environment.policies["json.dumps_kwargs"] = {"separators": (",", ":")}
    environment.globals.update(asset=read_asset, Cell=Cell)
    environment.filters.update(
        plain=to_plain_text,
        cell=Cell,
        message=render_message,
        literal=render_literal,
        pieces=get_fragments,
        cell_class=_choose_cell_class,
        by_type=lambda blocks: groupby(blocks, lambda block: type(block).__name__),
        base64=lambda data: b64encode(data).decode(),
        sha256=lambda text: sha256(text.encode()).digest(),
    )
    return environment
