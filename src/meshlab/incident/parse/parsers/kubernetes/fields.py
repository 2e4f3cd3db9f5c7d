"""Field accessors and converters shared by the Kubernetes parsers."""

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
    """Return a nested object, or an empty mapping."""
    return within(item.get(name))


def parts(item: Mapping[str, Any], name: str) -> list[dict[str, Any]]:
    """Return the objects of a nested list."""
    return objects(item.get(name))


def when(value: object) -> Stamp | None:
    """Parse an RFC 3339 time, or the ``Fri, 05 Jun 2026 11:27:58 +0000`` of ``kubectl describe``."""
    text = str(value or "")
    match = _SPELLED.match(text)
    if match is None:
        return rfc3339(text)
    day = yearless(match[2], match[1], time_of_day(match[4], match[5], match[6]))
    zone = 0.0 if match[7] == "GMT" else offset(match[7])
    return day and Stamp(in_year(day.seconds, int(match[3])) - zone, 1.0)


def number(value: object) -> int | None:
    """Convert an integer or a decimal string. Return None for anything else."""
    if isinstance(value, bool) or not isinstance(value, (int, str)):
        return None
    text = str(value)
    return int(text) if text.isascii() and text.removeprefix("-").isdigit() and len(text) < 19 else None


def about(kind: str, name: str) -> str:
    """Return the bare name of a node, or ``kind/name`` for any other object."""
    return name if kind in ("Node", "node", "") or not name else f"{kind.lower()}/{name}"
