"""Read request rates as Grafana and people write them: ``2.6K req/s``, ``156k rpm``, ``requests per minute``."""

import math
import re
from typing import NamedTuple

from meshlab.base.parsing import cells

REQUEST_RATE = "requests/s"
"""The unit of a series whose values were converted to requests per second."""
REQUEST_COUNT = "requests"
"""The unit of a series whose prefixes were applied, but that states no period."""
_PREFIXES = {"k": 1e3, "M": 1e6, "m": 1e-3, "G": 1e9, "B": 1e9, "mil": 1e6, "bil": 1e9}
_PREFIXES |= {"thousand": 1e3, "thousands": 1e3, "million": 1e6, "millions": 1e6, "billion": 1e9}
_PERIODS_S = {
    **dict.fromkeys(("s", "sec", "second"), 1.0),
    **dict.fromkeys(("m", "min", "minute"), 60.0),
    **dict.fromkeys(("h", "hr", "hour"), 3600.0),
    **dict.fromkeys(("d", "day"), 86_400.0),
}
_NOUN = r"requests?|reqs?|calls?|queries"
_UNIT_PATTERN = re.compile(
    rf"(?i)(?P<prefix>{'|'.join(_PREFIXES)})??\s*(?:of )?"
    rf"(?:(?:{_NOUN}|ops?|[rqc])?\s*(?:/|per[ -])\s*(?P<period>[a-z]+)\.?|(?:req|[rq])p(?P<letter>[smh])|{_NOUN})?"
)
_REQUEST_WORD_PATTERN = re.compile(rf"(?i)\b({_NOUN}|k?(req|[rq])p[smh])\b")
_RATE_WORD_PATTERN = re.compile(rf"(?i)\b(k?(req|[rq])p[sm]|({_NOUN}) ?(/|per[ -]))")
_OTHER_QUANTITY_PATTERN = re.compile(
    r"(?i)\b(cpu|cores|mem(ory)?|storage|disk|resource|latency|duration|time|size|bytes|flight|pending|p\d+)\b|%"
)
"""Words that show that a header means resource requests, or a property of requests instead of their number."""
_LONGEST_UNIT_WORDS = 5


class RequestUnit(NamedTuple):
    """A factor such as a thousand, and the seconds in which requests are counted. Either is None if not stated."""

    scale: float | None = None
    period_s: float | None = None


def parse_request_unit(text: str) -> RequestUnit | None:
    """Return what a unit states; None if it is no unit of requests.

    Examples
    --------
    >>> parse_request_unit("K req/min"), parse_request_unit("Mil"), parse_request_unit("ms")
    (RequestUnit(scale=1000.0, period_s=60.0), RequestUnit(scale=1000000.0, period_s=None), None)
    """
    match = _UNIT_PATTERN.fullmatch(text.strip()[:60])
    if not match:
        return None
    prefix, period = match["prefix"], (match["period"] or match["letter"] or "").lower()
    if prefix == "m" and not period:  # A person means millions, and Grafana thousandths.
        return None
    period_s = _PERIODS_S.get(period) or _PERIODS_S.get(period.removesuffix("s"))
    scale = prefix and (_PREFIXES.get(prefix) or _PREFIXES.get(prefix.lower()))
    if (period and not period_s) or (prefix and not scale):
        return None
    return RequestUnit(scale or None, period_s)


def names_requests(text: str) -> bool:
    """Return whether a header or a legend speaks of the number of requests."""
    words = text.replace("_", " ")
    if _RATE_WORD_PATTERN.search(words):
        return True
    return bool(_REQUEST_WORD_PATTERN.search(words)) and not _OTHER_QUANTITY_PATTERN.search(words)


def find_header_unit(header: str) -> RequestUnit | None:
    """Return the unit that a header of requests states; None if its last brackets hold an unknown period."""
    words = re.sub(r"[-_()\[\],:]", " ", header[:200]).split()
    units = []  # of each run of words, the last and longest first
    for end in range(len(words), 0, -1):
        for start in range(max(end - _LONGEST_UNIT_WORDS, 0), end):
            if unit := parse_request_unit(" ".join(words[start:end])):
                units.append(unit)
    period_s = next((unit.period_s for unit in units if unit.period_s), None)
    if period_s is None and re.search(r"(?i)/|\bper\b", " ".join(words[-3:])):
        return None
    return RequestUnit(next((unit.scale for unit in units if unit.scale), None), period_s)


def _require_unit(text: str) -> RequestUnit:
    unit = parse_request_unit(text)
    if unit is None:
        raise ValueError(f"unknown unit {text[:60]!r}; write a rate such as 2600, 2.6K req/s or 156K req/min")
    return unit


def parse_requests(text: str, row_unit: str, header_unit: RequestUnit, decimal: str) -> tuple[float, str]:
    """Return a cell's number and `REQUEST_RATE`, or no unit if neither the cell, row nor header has a period."""
    value, unit_text = cells.parse_amount(text, decimal)
    unit = _require_unit(unit_text)
    default = _require_unit(row_unit) if row_unit else header_unit
    period_s = unit.period_s or default.period_s
    # A cell with its own prefix or period is complete, so the header's prefix does not apply again.
    scale = default.scale if unit == RequestUnit() else unit.scale
    rate = value * (scale or 1.0) / (period_s or 1.0)
    if rate < 0 or not math.isfinite(rate):
        raise ValueError(f"{text!r} is out of range")
    return rate, REQUEST_RATE if period_s else ""
