"""Format names, counts and times for the text of findings."""

import math
import re
from collections.abc import Sequence
from datetime import UTC, datetime

from meshlab.base.messages.sanitize import format_count as format_count
from meshlab.base.messages.sanitize import join_names as join_names
from meshlab.base.messages.sanitize import join_truncated
from meshlab.base.units import humanize_duration
from meshlab.incident.detect.interface import get_float
from meshlab.incident.store.rows import EvidenceRow

MAX_UNCERTAINTY_S = 30.0
"""A timestamp with a larger uncertainty is left out of the text."""
_REASON_PATTERN = re.compile(
    r"\b(?:err(?:or)?|fail(?:ed|ure)|fatal|panic|cannot|not|no|unable|denied|refused|invalid|unknown|exceeded"
    r"|timeout|timed out|caused by|too many|missing|corrupt\w*)\b",
    re.IGNORECASE,
)
_MAX_WORD_LENGTH = 40


def format_occurrences(count: int) -> str:
    return {1: "once", 2: "twice"}.get(count, f"{count} times")


def format_time_of_day(seconds: float) -> str:
    """Format Unix seconds as ``HH:MM:SS`` in UTC."""
    return f"{datetime.fromtimestamp(math.floor(seconds), UTC):%H:%M:%S}"


def format_dateless_time(row: EvidenceRow) -> str:
    """Return ``HH:MM:SS`` in the log's own time zone if a row has a time but no date; else an empty string."""
    if row.dated or "time_of_day_s" not in row.keys:
        return ""
    return format_time_of_day(get_float(row, "time_of_day_s") % 86_400)


def format_time_suffix(row: EvidenceRow, preposition: str = "at") -> str:
    """Return a phrase such as `` at 03:04:05Z``, or "" if the time of the row is too uncertain."""
    if time_of_day := format_dateless_time(row):
        return f" {preposition} {time_of_day} log time"
    if row.dated and row.uncertainty <= MAX_UNCERTAINTY_S:
        return f" {preposition} {format_time_of_day(row.time)}Z"
    return ""


def format_date(seconds: float) -> str:
    return f"{datetime.fromtimestamp(seconds, UTC):%Y-%m-%d}"


def format_duration_range(low_s: float, high_s: float) -> str:
    """Format the bounds of a duration, as a single value if they are within 10 %."""
    low_s = max(low_s, 0.0)
    if high_s - low_s <= 0.1 * max(high_s, 0.1):
        return humanize_duration(round((low_s + high_s) / 2, 2))
    return f"{humanize_duration(round(low_s, 1))} to {humanize_duration(round(high_s, 1))}"


def shorten_text(text: str, max_length: int = 300) -> str:
    """Return a text on one printable line. A long one keeps its start and the words around its last reason."""
    line = "".join(filter(str.isprintable, " ".join(text.split())))
    if len(line) <= max_length:
        return line
    head_length = max_length // 3
    tail_length = max_length - head_length - 2
    start = len(line) - tail_length
    # Wrapped errors end with their reason, but fields or a stack trace can follow it.
    reasons = [match.start() for match in _REASON_PATTERN.finditer(line, head_length)]
    if reasons and reasons[-1] < start + tail_length // 4:
        start = reasons[-1] - tail_length // 2
    if start <= head_length:
        return f"{_cut_at_spaces(line, 0, max_length)} …"
    start = min(start, len(line) - tail_length)
    rest = " …" if start + tail_length < len(line) else ""
    return (
        f"{_cut_at_spaces(line, 0, head_length)} … {_cut_at_spaces(line, start, start + tail_length)}{rest}"
    )


def _cut_at_spaces(line: str, start: int, end: int) -> str:
    """Return a slice without the partial words at its ends, unless they are long."""
    slack = min(_MAX_WORD_LENGTH, (end - start) // 2)
    if start and (space := line.find(" ", start - 1, start + slack)) >= 0:
        start = space + 1
    if end < len(line) and (space := line.rfind(" ", end - slack, end + 1)) >= 0:
        end = space
    return line[start:end]


def summarize_names(names: Sequence[str], limit: int = 4) -> str:
    """Join up to `limit` names and count the rest."""
    return join_names(names) if len(names) <= limit else join_truncated(names, limit)


def get_first_clause(text: str) -> str:
    """Return a finding's text without the details after a colon or semicolon."""
    return re.split("[;:] ", text, maxsplit=1)[0]
