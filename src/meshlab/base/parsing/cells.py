"""Numbers, units and dates in table cells. An ambiguous cell raises `ValueError` instead of being guessed."""

import math
import re
from collections.abc import Iterable
from contextlib import suppress
from datetime import UTC, datetime, timedelta

from meshlab.base.units import UNITS

NO_SAMPLE = frozenset({"", "nan", "null", "undefined"})
"""How Prometheus and Grafana export a time without a sample, in lower case."""
MISSING = NO_SAMPLE | {"-", "\u2013", "\u2014", "n/a", "#n/a", "na", "none"}
"""Lower-case spellings of an empty cell."""
MISTYPED_YEAR = timedelta(days=300)
"""A date in evidence that is this far from the dates around it has a wrong year."""

_AMOUNT_PATTERN = re.compile(
    r"(?P<currency>[$€£]|USD|EUR|GBP)?\s*"
    r"(?P<digits>[+-]?(?:\d|[.,]\d)(?:[\d.,]|[\s'\u2019_](?=\d{3}))*)"
    r"(?P<exponent>[eE][+-]?\d+)?\s*(?P<unit>\D.*)?"
)
_THOUSANDS_PATTERNS = {
    mark: re.compile(rf"[+-]?[1-9]\d{{0,2}}(?:[{mark}]\d{{2,3}})*[{mark}]\d{{3}}") for mark in ".,"
}
_NUMERIC_DATE_PATTERN = re.compile(
    r"(?P<first>\d{1,2})(?P<separator>[/.-])(?P<second>\d{1,2})(?P=separator)(\d{4}|\d{2})(?!\d)"
)
_UNIX_TIME_PATTERN = re.compile(r"\d{9,19}([.,]\d+)?|\d[.,]\d+[eE]\+?\d\d?|\d{1,3}([,. ]\d{3}){3,}")
"""Plain digits, scientific notation, or digits with thousands separators."""


def _index_size_units() -> dict[str, float]:
    """Return the bytes in each lower-case spelling of a unit, such as gib, gi, gibyte and gibibytes."""
    scales = {unit.lower(): scale for unit, scale in UNITS["size"].items()}
    scales |= {unit[:-1]: scale for unit, scale in scales.items() if unit != "b"}
    scales |= {"byte": 1.0, "bytes": 1.0}
    symbols = {"kilo": "k", "mega": "m", "giga": "g", "tera": "t"}
    symbols |= {"kibi": "ki", "mebi": "mi", "gibi": "gi", "tebi": "ti"}
    for prefix, symbol in symbols.items():
        for spelling in (prefix, symbol):
            scales[f"{spelling}byte"] = scales[f"{spelling}bytes"] = scales[symbol]
    return scales


_BYTES_PER_UNIT = _index_size_units()


def parse_amount(text: str, decimal: str = ".") -> tuple[float, str]:
    """Split a cell into its number and its unit. `decimal` decides cells such as ``1,234``.

    Examples
    --------
    >>> parse_amount("1.234,5 GB"), parse_amount("$12/month"), parse_amount("1,234", ",")
    ((1234.5, 'GB'), (12.0, '$/month'), (1.234, ''))
    """
    match = _AMOUNT_PATTERN.fullmatch(text.strip().lstrip("'").replace("\u2212", "-")[:200])
    if not match:
        raise ValueError(f"{text[:60]!r} is not a number")
    parts = match.groupdict("")
    digits = re.sub(r"[\s'\u2019_]", "", parts["digits"])
    mark = _infer_decimal_mark(digits) or decimal
    if not mark and not digits.lstrip("+-").isdigit():
        raise ValueError(f"{text!r} is ambiguous; remove the thousands separator or add a trailing zero")
    integer_part, _, fraction = digits.partition(mark or ".")
    thousands_mark = "." if mark == "," else ","
    if _THOUSANDS_PATTERNS[thousands_mark].fullmatch(integer_part):
        integer_part = integer_part.replace(thousands_mark, "")
    with suppress(ValueError):
        value = float(f"{integer_part}.{fraction}{parts['exponent']}")
        if math.isfinite(value):
            return value, parts["currency"] + parts["unit"]
    raise ValueError(f"{text[:60]!r} is not a number")


def parse_number_cell(text: str, decimal: str = ".") -> float:
    """Parse a cell that holds a number without a unit."""
    value, unit = parse_amount(text, decimal)
    if unit:
        raise ValueError(f"{text[:60]!r} is not a number")
    return value


def parse_size_unit(unit: str) -> float | None:
    """Return the bytes in a unit (``GiB``, ``gb``, ``Gi``, ``Mi B``, ``kilobytes``), or None if it is not a size."""
    return _BYTES_PER_UNIT.get("".join(unit.lower().split()))


def detect_decimal_mark(cells: Iterable[str]) -> str:
    """Return the decimal mark of the first number that shows it, or an empty string."""
    for cell in cells:
        match = _AMOUNT_PATTERN.fullmatch(cell[:200]) if "," in cell or "." in cell else None
        if match and (mark := _infer_decimal_mark(match["digits"])):
            with suppress(ValueError):  # Ignore addresses, versions and dates.
                parse_amount(cell, mark)
                return mark
    return ""


def _infer_decimal_mark(digits: str) -> str:
    """Return the decimal mark that a number shows; empty if it has no mark, or is ambiguous like ``1,234``."""
    marks = [char for char in digits if char in ".,"]
    if not marks or (len(marks) == 1 and _THOUSANDS_PATTERNS[marks[0]].fullmatch(digits)):
        return ""
    if len(marks) > 1 and len(set(marks)) == 1:  # A repeated mark separates thousands.
        return "." if marks[0] == "," else ","
    return marks[-1]


def detect_day_first(cells: Iterable[str]) -> bool | None:
    """Return whether a column's dates put the day before the month, or None if no date shows it."""
    for cell in cells:
        if match := _NUMERIC_DATE_PATTERN.match(cell):
            if int(match["first"]) > 12:
                return True
            if int(match["second"]) > 12:
                return False
            if match["separator"] == ".":
                return True
    return None


def parse_date_cell(text: str, dayfirst: bool | None = None) -> datetime:
    """Parse a date or time, a Unix time or a spreadsheet serial date. UTC is assumed; a month means its 15th.

    Examples
    --------
    >>> {str(parse_date_cell(text).date()) for text in ("2026-03-25", "25.03.2026", "Mar 25, 2026", "1774396800000")}
    {'2026-03-25'}
    """
    parsed = parse_written_date(text, dayfirst)
    return parsed if parsed.tzinfo else parsed.replace(tzinfo=UTC)


def parse_written_date(text: str, dayfirst: bool | None = None) -> datetime:
    """Parse like `parse_date_cell`, but return a naive time if the cell has no zone, as a serial date never has."""
    dayfirst = detect_day_first([text]) if dayfirst is None else dayfirst
    date_match = _NUMERIC_DATE_PATTERN.match(text)
    if date_match and dayfirst is None and int(date_match["first"]) != int(date_match["second"]):
        raise ValueError(f"the order of day and month in {text!r} is ambiguous; use YYYY-MM-DD")
    try:
        parsed = _parse_datetime(text[:80], bool(date_match and dayfirst))
        return parsed.astimezone(UTC) if parsed.tzinfo else parsed
    except ValueError, OverflowError, OSError:
        raise ValueError(f"{text[:60]!r} is not a date; use YYYY-MM-DD") from None


def _parse_datetime(text: str, dayfirst: bool) -> datetime:
    if re.fullmatch(r"\d{5}([.,]\d+)?", text):  # A spreadsheet serial date, in days.
        return datetime(1899, 12, 30) + timedelta(seconds=round(parse_number_cell(text) * 86_400))
    if _UNIX_TIME_PATTERN.fullmatch(text):
        seconds = parse_number_cell(text)
        while seconds > 1e11:  # milliseconds, microseconds or nanoseconds
            seconds /= 1_000
        return datetime.fromtimestamp(seconds, UTC)
    with suppress(ValueError):
        return datetime.fromisoformat(f"{text}-15" if re.fullmatch(r"\d{4}-\d\d", text) else text)
    if not re.search(r"(?:19|2\d)\d\d|\d[/. -]\w+[/. -]\d\d", text):  # pandas would assume the current year
        raise ValueError(text)
    import pandas as pd

    return pd.to_datetime(text, dayfirst=dayfirst, format="mixed").to_pydatetime(warn=False)
