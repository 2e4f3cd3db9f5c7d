"""Field accessors and converters shared by the Kubernetes parsers."""

import re
from collections.abc import Mapping
from typing import Any

from meshlab.base.parsing.coercion import as_mapping, as_mappings
from meshlab.incident.parse.timestamps import (
    ParsedTimestamp,
    make_zoneless_timestamp,
    parse_go_timestamp,
    parse_utc_offset,
)

_DESCRIBE_TIMESTAMP = re.compile(
    r"(?:[A-Z][a-z]{2}, )?(\d\d) ([A-Z][a-z]{2}) ([12]\d{3}) (\d\d):(\d\d):(\d\d) ([+-]\d{4}|UTC|GMT)"
)


def get_mapping(item: Mapping[str, Any], name: str) -> Mapping[str, Any]:
    """Return a nested object, or an empty mapping."""
    return as_mapping(item.get(name))


def get_objects(item: Mapping[str, Any], name: str) -> list[dict[str, Any]]:
    """Return the objects of a nested list."""
    return as_mappings(item.get(name))


def parse_kubernetes_time(value: object) -> ParsedTimestamp | None:
    """Parse an RFC 3339 time, or the ``Fri, 05 Jun 2026 11:27:58 +0000`` of ``kubectl describe``."""
    text = str(value or "")
    match = _DESCRIBE_TIMESTAMP.match(text)
    if match is None:
        return parse_go_timestamp(text)
    day, month, year, *time_of_day, zone = match.groups()
    local = make_zoneless_timestamp(year, month, day, *time_of_day)
    offset_s = 0.0 if zone == "GMT" else parse_utc_offset(zone)
    return local and ParsedTimestamp(local.seconds - offset_s, 1.0)


def parse_integer(value: object) -> int | None:
    """Convert an integer or a decimal string. Return None for anything else."""
    if isinstance(value, bool) or not isinstance(value, (int, str)):
        return None
    text = str(value)
    return int(text) if text.isascii() and text.removeprefix("-").isdigit() and len(text) < 19 else None


def format_subject(kind: str, name: str) -> str:
    """Return the bare name of a node, or ``kind/name`` for any other object."""
    return name if kind in ("Node", "node", "") or not name else f"{kind.lower()}/{name}"
