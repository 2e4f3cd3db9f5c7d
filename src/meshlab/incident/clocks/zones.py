"""Parse user-supplied time zones such as ``+02:00`` and ``Europe/Berlin``."""

from __future__ import annotations

import re
from collections.abc import Callable
from datetime import UTC, datetime
from zoneinfo import ZoneInfo

from meshlab.incident.parse.timestamps import offset
from meshlab.model import InputError

QUARTER_S = 900.0
"""Every UTC offset is a multiple of a quarter hour."""
EASTMOST_S = 14 * 3600.0
WESTMOST_S = -12 * 3600.0

Zone = Callable[[float, bool], float]
"""Maps a local time to its UTC offset in seconds. The flag selects the second occurrence of a repeated hour."""


def zone(name: str) -> Zone | None:
    """Parse a zone name or UTC offset. Return None for an empty string.

    Raises
    ------
    InputError
        There is no such zone.
    """
    if not name:
        return None
    if re.fullmatch(r"Z|UTC|[+-]\d\d:?\d\d", name):
        fixed = offset(name)
        if WESTMOST_S <= fixed <= EASTMOST_S and not fixed % QUARTER_S:
            return lambda local, fold: fixed
    else:
        try:
            return _named(ZoneInfo(name))
        except (KeyError, ValueError, OSError):
            pass
    raise InputError.single(
        "--zone",
        f"unknown time zone {name!r}",
        "use an offset such as +02:00 or a name such as Europe/Berlin",
    )


def _named(place: ZoneInfo) -> Zone:
    def get_utc_offset(local: float, second: bool) -> float:
        moment = datetime.fromtimestamp(local, UTC).replace(tzinfo=place, fold=int(second))
        utc_offset = moment.utcoffset()
        return utc_offset.total_seconds() if utc_offset else 0.0

    return get_utc_offset


def quarter(seconds: float) -> float:
    return round(seconds / QUARTER_S) * QUARTER_S
