"""Parse user-supplied time zones such as ``+02:00`` and ``Europe/Berlin``."""

from __future__ import annotations

import re
from collections.abc import Callable
from datetime import UTC, datetime
from zoneinfo import ZoneInfo

from meshlab.incident.parse.timestamps import parse_utc_offset
from meshlab.model import InputError

QUARTER_HOUR_S = 900.0
"""Every UTC offset is a multiple of a quarter hour."""
MAX_UTC_OFFSET_S = 14 * 3600.0
MIN_UTC_OFFSET_S = -12 * 3600.0

ZoneOffsetFunction = Callable[[float, bool], float]
"""Maps a local time to its UTC offset in seconds. The flag selects the second occurrence of a repeated hour."""


def parse_zone(name: str) -> ZoneOffsetFunction | None:
    """Parse a zone name or UTC offset. Return None for an empty string.

    Raises
    ------
    InputError
        There is no such zone.
    """
    if not name:
        return None
    if re.fullmatch(r"Z|UTC|[+-]\d\d:?\d\d", name):
        offset_s = parse_utc_offset(name)
        if MIN_UTC_OFFSET_S <= offset_s <= MAX_UTC_OFFSET_S and not offset_s % QUARTER_HOUR_S:
            return lambda local, fold: offset_s
    else:
        try:
            return _wrap_zone_info(ZoneInfo(name))
        except (KeyError, ValueError, OSError):
            pass
    raise InputError.single(
        "--zone",
        f"unknown time zone {name!r}",
        "use an offset such as +02:00 or a name such as Europe/Berlin",
    )


def _wrap_zone_info(zone_info: ZoneInfo) -> ZoneOffsetFunction:
    def get_utc_offset(local: float, fold: bool) -> float:
        moment = datetime.fromtimestamp(local, UTC).replace(tzinfo=zone_info, fold=int(fold))
        utc_offset = moment.utcoffset()
        return utc_offset.total_seconds() if utc_offset else 0.0

    return get_utc_offset


def round_to_quarter_hour(seconds: float) -> float:
    return round(seconds / QUARTER_HOUR_S) * QUARTER_HOUR_S
