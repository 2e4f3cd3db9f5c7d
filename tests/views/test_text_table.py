"""Tests for terminal table layout, wrapping, colouring and sanitisation."""

from __future__ import annotations

import io

import pytest
from rich.cells import cell_len

from meshlab.base.messages.sanitize import sanitize_text
from meshlab.views.terminal import format_for_terminal, get_terminal_width
from meshlab.views.text_table import text_table

COLUMNS = ["service", "available", "minutes down a year (90 %)", "source", "limited by"]
ROWS = [
    ["etcd", "99.9987 %", "6.6 (0.7 to 33)", "", "us-east-1 (100%)"],
    ["kubernetes-api", "99.97 %", "1,123 (61 to 2,257)", "", "master-1 + us-east-1 (52%)"],
    ["mesh", "99.99999985 %", "never", "", "dc-1 + us-east-1 (95%)"],
]


class FakeTerminal(io.StringIO):
    def isatty(self) -> bool:
        return True


@pytest.fixture
def columns(monkeypatch: pytest.MonkeyPatch):
    return lambda count: monkeypatch.setenv("COLUMNS", str(count))


@pytest.mark.parametrize("wide", [30, 40, 60, 80, 100, 140, 200])
def test_table_fits_width_without_splitting_units(columns, wide):
    columns(wide)
    lines = text_table("a table", COLUMNS, ROWS).splitlines()
    assert all(len(line) <= wide for line in lines)
    assert any("99.9987 %" in line for line in lines)
    assert all("us-east-" not in line.replace("us-east-1", "") for line in lines)


def test_numbers_align_right_and_text_left(columns):
    columns(140)
    _, rule, *rows = text_table("", COLUMNS, ROWS).splitlines()
    assert set(rule) == {"─"}
    unit_columns = {row.index("%") for row in rows}
    assert len(unit_columns) == 1
    assert (
        len({row.index(word) for row, word in zip(rows, ("us-east", "master-1", "dc-1"), strict=True)}) == 1
    )


@pytest.mark.parametrize(
    "other",
    [
        "-",
        "unknown",
        "none",
        "∞",
        "at least 7,134",
        "1 min 14 s",
        "✖ 130 %, uplink",
        "✖ no replica left",
        "◆ unknown",
    ],
)
def test_numbers_align_right_beside_a_placeholder(other: str) -> None:
    lines = text_table(
        "", ["order", "price of the hardware"], [["a", "9,509"], ["b", other]], 80
    ).splitlines()
    assert len(set(map(len, lines))) == 1


def test_a_column_of_dashes_aligns_like_the_numbers_that_it_lacks() -> None:
    lines = text_table("", ["service", "losses survived"], [["solana", "-"]], 80).splitlines()
    assert len(set(map(len, lines))) == 1


def test_empty_column_is_omitted(columns):
    columns(140)
    assert "source" not in text_table("", COLUMNS, ROWS)


def test_long_words_break_at_punctuation(columns):
    columns(80)
    step = "kubernetes/vault-clusterrolebinding-vault-token-review"
    rows = [[f"Apply {step}", "create", "0.2 s", "+151.81", "guard: not-founded", step, "because " * 9]]
    lines = text_table("", ["what", "will", "takes", "USD", "mind", "step", "why"], rows).splitlines()
    assert all(len(line) <= 80 for line in lines)
    pieces = [word for line in lines[2:] for word in line.split() if word.startswith(("kube", "token"))]
    assert pieces and all(word.endswith(("-", "/", "review")) for word in pieces)


def test_narrow_terminal_shows_rows_as_blocks(columns):
    columns(40)
    lines = text_table("", COLUMNS, ROWS).splitlines()
    assert lines[:2] == ["etcd", "  available: 99.9987 %"]


def test_columns_env_applies_to_redirected_output(columns, monkeypatch):
    columns(90)
    assert get_terminal_width() == 90
    monkeypatch.delenv("COLUMNS")
    assert get_terminal_width() == 140


@pytest.mark.parametrize(
    "hostile", ["[/x]", "[bold]b[/bold]", "[link=http://evil]x[/link]", "[red]", ":smile:", "\\[x]"]
)
def test_rich_markup_is_not_interpreted(columns, hostile):
    columns(140)
    assert hostile in text_table(hostile, ["a", hostile], [["x", hostile]]).splitlines()[-1]


def test_control_characters_are_replaced(columns):
    columns(140)
    evil = "a\x1b[31mRED\x1b]0;own\x07\x9b2J\r\n\u202eb"
    for text in (
        sanitize_text(evil),
        text_table("", ["x"], [[evil]]),
        format_for_terminal(evil, FakeTerminal()),
    ):
        assert not any((ord(c) < 32 and c != "\n") or 0x7F <= ord(c) < 0xA0 or c == "\u202e" for c in text)
    assert "a\ufffd[31mRED" in sanitize_text(evil)


def test_long_lines_get_hanging_indent(columns):
    columns(40)
    lines = format_for_terminal("  why: " + "a quorum of voters is lost " * 4).splitlines()
    assert len(lines) > 2 and all(len(line) <= 40 for line in lines)
    assert all(line.startswith("    a") or line.startswith("    ") for line in lines[1:])


def test_colour_requires_tty_and_respects_no_color(columns, monkeypatch):
    columns(100)
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.delenv("NO_COLOR", raising=False)
    text = "ERROR    etcd-in-asg\n" + text_table(
        "", ["machine", "state"], [["master-1", "down"], ["w", "up"]]
    )
    assert "\x1b[31mERROR\x1b[0m" in format_for_terminal(text, FakeTerminal())
    assert "\x1b[31mdown\x1b[0m" in format_for_terminal(
        text, FakeTerminal()
    ) and "\x1b[32mup\x1b[0m" in format_for_terminal(text, FakeTerminal())
    assert "\x1b" not in format_for_terminal(text, io.StringIO())
    monkeypatch.setenv("NO_COLOR", "1")
    assert "\x1b" not in format_for_terminal(text, FakeTerminal())


def test_keywords_in_prose_are_not_coloured(columns, monkeypatch):
    columns(100)
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.delenv("NO_COLOR", raising=False)
    assert "\x1b" not in format_for_terminal("the link is down for good, no error", FakeTerminal())


def test_wrapped_table_is_the_same_in_a_kernel(monkeypatch) -> None:
    table = ("Checks", ["check", "detail"], [["disk", "word " * 60]])
    expected = text_table(*table)
    monkeypatch.setattr("builtins.get_ipython", type("ZMQInteractiveShell", (), {}), raising=False)
    assert text_table(*table) == expected


@pytest.mark.parametrize("name", ["東京の拠点", "rack 🔥", "cafe\N{COMBINING ACUTE ACCENT}"])
def test_columns_align_after_wide_and_combining_characters(name: str) -> None:
    text = text_table("", ["site", "state"], [[name, "down"], ["dc-1", "down"]], 80)
    _, rule, *rows = text.splitlines()
    assert rows[0].startswith(name)
    assert [cell_len(row.removesuffix("down")) for row in rows] == [len(rule) - len("state")] * 2


@pytest.mark.parametrize("width", [12, 30, 45])
def test_wide_characters_wrap_within_the_width_and_none_is_lost(width: int) -> None:
    reason = "電源が落ちました 東京の拠点からの応答がありません 復旧を待っています"
    text = text_table("", ["site", "reason"], [["dc-1", reason]], width)
    assert max(map(cell_len, text.splitlines())) <= width
    assert "".join(text.split()).endswith(reason.replace(" ", ""))


@pytest.mark.parametrize("name", ["", "\N{COMBINING ACUTE ACCENT} \N{COMBINING ACUTE ACCENT}"])
def test_a_column_without_visible_text_does_not_prevent_wrapping(name: str) -> None:
    assert text_table("", ["", ""], [["", "word " * 10]], 20).count("word") == 10
    assert text_table("", ["", "", ""], [["a", name, "word " * 10]], 20).count("word") == 10
