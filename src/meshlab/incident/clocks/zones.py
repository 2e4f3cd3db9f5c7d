"""The zone that a user gives, ``+02:00`` or ``Europe/Berlin``, and by how much local time is ahead of UTC in it."""

from __future__ import annotations

import re
from collections.abc import Callable
from datetime import UTC, datetime
from zoneinfo import ZoneInfo

from meshlab.incident.parse.timestamps import offset
from meshlab.model import InputError

QUARTER_S = 900.0
"""All zones are ahead of UTC by a multiple of this."""
EASTMOST_S = 14 * 3600.0
WESTMOST_S = -12 * 3600.0

Zone = Callable[[float, bool], float]
"""Gives by how many seconds a local time is ahead of UTC; for an hour that comes twice, the first or the `second`."""


def zone(name: str) -> Zone | None:
    """Gives the zone of a name; None for no name.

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
            return lambda local, second: fixed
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
    def ahead(local: float, second: bool) -> float:
        moment = datetime.fromtimestamp(local, UTC).replace(tzinfo=place, fold=int(second))
        found = moment.utcoffset()
        return found.total_seconds() if found else 0.0

    return ahead


def quarter(seconds: float) -> float:
    """Gives the nearest multiple of a quarter of an hour."""
    return round(seconds / QUARTER_S) * QUARTER_S
