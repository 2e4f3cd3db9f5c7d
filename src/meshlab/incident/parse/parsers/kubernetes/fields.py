"""Small things that all of Kubernetes' formats share: parts of objects, stamps, names."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

from meshlab.incident.parse.parsers.interface import objects, within
from meshlab.incident.parse.timestamps import Stamp, in_year, offset, rfc3339, time_of_day, yearless

_SPELLED = re.compile(
    r"(?:[A-Z][a-z]{2}, )?(\d\d) ([A-Z][a-z]{2}) ([12]\d{3}) (\d\d):(\d\d):(\d\d) ([+-]\d{4}|UTC|GMT)"
)


def part(item: Mapping[str, Any], name: str) -> Mapping[str, Any]:
    """Gives an object within an object; an empty one where there is none."""
    return within(item.get(name))


def parts(item: Mapping[str, Any], name: str) -> list[dict[str, Any]]:
    """Gives the objects of a list within an object."""
    return objects(item.get(name))


def when(value: object) -> Stamp | None:
    """Gives a stamp as the API writes it, or as kubectl describes it (``Fri, 05 Jun 2026 11:27:58 +0000``)."""
    text = str(value or "")
    match = _SPELLED.match(text)
    if match is None:
        return rfc3339(text)
    day = yearless(match[2], match[1], time_of_day(match[4], match[5], match[6]))
    zone = 0.0 if match[7] == "GMT" else offset(match[7])
    return day and Stamp(in_year(day.seconds, int(match[3])) - zone, 1.0)


def number(value: object) -> int | None:
    """Gives a whole number, however it was written; None where it is none."""
    if isinstance(value, bool) or not isinstance(value, (int, str)):
        return None
    text = str(value)
    return int(text) if text.isascii() and text.removeprefix("-").isdigit() and len(text) < 19 else None


def about(kind: str, name: str) -> str:
    """Gives what an object is called: a node by its name alone, anything else by kind and name."""
    return name if kind in ("Node", "node", "") or not name else f"{kind.lower()}/{name}"
