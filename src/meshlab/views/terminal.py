"""Terminal output: neutralise control characters, wrap long lines and colour by severity."""

import os
import re
import shutil
import sys
from textwrap import wrap
from typing import IO

from meshlab.base.environment.manual import resolve_references
from meshlab.base.messages.sanitize import sanitize_text

PIPED_WIDTH = 140
"""Line width when output is redirected and COLUMNS is unset."""
MIN_WIDTH = 20
MAX_NOTES = 3
"""How many notes an answer shows before it folds the rest."""
SCREEN_LINES = 25
SCREEN_WIDTH = 120
"""The size of the screen on which the default output of a command or a result must fit."""
UNIT_PATTERN = r"(?:%|[a-zA-Zµ°][\w/·]{0,5})"
NO_BREAK_MARKER = "\ufdd0"
"""Placeholder for a non-breaking space. It is a Unicode noncharacter, so it does not occur in normal text."""
_QUANTITY_SPACE_PATTERN = re.compile(rf"(?<=\d) (?={UNIT_PATTERN}(?:[\s,;)]|$))|(?<=[±<>~]) (?=\d)")
# ANSI SGR codes.
_RED = "31"
_YELLOW = "33"
_GREEN = "32"
_BOLD = "1"
_KEYWORDS_BY_COLOUR = {
    _RED: "error|down|unreachable|no-quorum|sealed|failed|refused|needs-you|delete|irreversible|no",
    _YELLOW: "warning|degraded|no-leader|booting|syncing|change|held|unknown|starting",
    _GREEN: "up|done|yes|verified|ok|recommended",
}
_COLOUR_RULES = [
    (re.compile(r"^[^\n]+(?=\n─[─ ]*$)", re.MULTILINE), _BOLD),
    (re.compile(r"^ERROR\b|✖", re.MULTILINE), _RED),
    (re.compile(r"^WARNING\b|▲", re.MULTILINE), _YELLOW),
    (re.compile(r"●"), _GREEN),
    *(
        (re.compile(rf"(?<=  )(?:{words})(?=  |$)", re.MULTILINE), colour)
        for colour, words in _KEYWORDS_BY_COLOUR.items()
    ),
]


def get_terminal_width(stream: IO[str] | None = None) -> int:
    """Return COLUMNS if set, otherwise the terminal's width, or `PIPED_WIDTH` if output is redirected."""
    if (stream or sys.stdout).isatty() or _read_columns_env():
        return max(MIN_WIDTH, _read_columns_env() or shutil.get_terminal_size((80, 24)).columns)
    return PIPED_WIDTH


def format_for_terminal(text: str, stream: IO[str] | None = None) -> str:
    """Sanitise text, then wrap and colour it if the stream supports that."""
    output = stream or sys.stdout
    text = sanitize_text(resolve_references(text))
    if output.isatty() or _read_columns_env():
        text = "\n".join(_wrap_line(line, get_terminal_width(output)) for line in text.split("\n"))
    return _colourise(text) if _supports_colour(output) else text


def count_screen_lines(text: str) -> int:
    """Return the number of lines that text takes once it is wrapped at `SCREEN_WIDTH`."""
    return sum(_wrap_line(line, SCREEN_WIDTH).count("\n") + 1 for line in text.splitlines())


def protect_quantities(text: str) -> str:
    """Mark the space between a number and its unit as non-breaking."""
    return _QUANTITY_SPACE_PATTERN.sub(NO_BREAK_MARKER, text)


def _read_columns_env() -> int:
    value = os.environ.get("COLUMNS", "")
    return int(value) if value.isascii() and value.isdigit() else 0


def _supports_colour(stream: IO[str]) -> bool:
    return stream.isatty() and not os.environ.get("NO_COLOR") and os.environ.get("TERM") != "dumb"


def _colourise(text: str) -> str:
    for pattern, colour in _COLOUR_RULES:
        text = pattern.sub(rf"\x1b[{colour}m\g<0>\x1b[0m".replace(r"\x1b", "\x1b"), text)
    return text


def _wrap_line(line: str, max_width: int) -> str:
    """Wrap a long line with a hanging indent."""
    # An install command must survive copy and paste.
    if len(line) <= max_width or line.startswith(("  pip install ", "  uv pip install ")):
        return line
    body = line.lstrip(" ")
    indent = line[: len(line) - len(body)]
    hanging_indent = indent + ("  " if len(indent) + 12 < max_width else "")
    wrapped_lines = wrap(
        protect_quantities(body),
        max_width,
        initial_indent=indent,
        subsequent_indent=hanging_indent,
        break_long_words=False,
        break_on_hyphens=False,
    )
    return "\n".join(wrapped_lines).replace(NO_BREAK_MARKER, " ")
