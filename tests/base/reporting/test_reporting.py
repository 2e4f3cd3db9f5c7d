"""Tests that the HTML and Markdown writers escape every block's text."""

import base64
import hashlib
from html import unescape

import pytest
from markdown_it import MarkdownIt

from meshlab.base.reporting import blocks as b
from meshlab.base.reporting.html import Cell, html_report, html_table
from meshlab.base.reporting.markdown import markdown_report

TEXT = '"><i>a|b & *c* [d](e) {{ 1 }}\x1b'
SHOWN = TEXT.replace("\x1b", "\ufffd")


def make_document(text):
    basis = b.Basis("method", ())
    line = (text, b.Number(text, basis), b.Link(text, "#x", text), b.Link(text, anchor="y"))
    blocks = (
        b.Sentence(line),
        b.Statement(text, (text,)),
        b.Fact(1, text, text, (text,)),
        b.Table(line, (text, text), ((text, line),), ((text,),), (text,)),
        b.Figure("plot", text, text),
        b.Heading(text),
        b.Definitions((("x", text, line),)),
    )
    bases = {basis: b.Link("1", "#x", text)}
    return b.Document(text, (line,), (b.Section(text, blocks),), bases=bases, quotes={text: text})


WRITERS = {
    "page": lambda text: html_report(make_document(text), {"plot": b"png"}, "plan"),
    "markdown": lambda text: MarkdownIt().enable("table").render(markdown_report(make_document(text), {})),
    "table": lambda text: html_table("t", text, [text, text], [(text, Cell(text, text, text))]),
}


@pytest.mark.parametrize("write", WRITERS.values(), ids=WRITERS)
def test_text_is_escaped_exactly_once(write):
    harmless = write('"WORD"')
    written = write(TEXT)
    assert unescape(written).count(SHOWN) == harmless.count("WORD") > 5
    assert written.count("<") == harmless.count("<") and "\x1b" not in written


def test_table_is_plain_string_with_headers():
    table = html_table("t", "", ["", "b"], [("row", Cell(markup="<svg></svg>"))])
    assert type(table) is str  # Markup would escape the HTML that callers append to it
    assert table.count('scope="col"') == table.count('scope="row"') == table.count("<svg>") == 1


def test_only_a_very_long_word_may_break():
    table = html_table(
        "t", "", ["step", "url"], [("kubernetes/chains/ethereum-0/ready", "/health?" + "x" * 80)]
    )
    assert ["overflow-wrap" in cell for cell in table.split("<tbody")[1].split("</th>")] == [False, True]


def test_csp_allows_only_embedded_script():
    script = "1 < 2 && 3;\n"
    digest = base64.b64encode(hashlib.sha256(script.encode()).digest()).decode()
    page = html_report(make_document("a"), {}, "post-mortem", script)
    assert f"script-src 'sha256-{digest}'" in page and f"<script>{script}</script>" in page
    assert "script" not in html_report(make_document("a"), {}, "post-mortem")
