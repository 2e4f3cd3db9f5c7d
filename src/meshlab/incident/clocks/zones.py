"""Parse user-supplied time zones such as ``+02:00`` and ``Europe/Berlin``."""

import re
from collections.abc import Callable
from datetime import UTC, datetime, timedelta, timezone, tzinfo
from zoneinfo import ZoneInfo

from meshlab.incident.parse.timestamps import parse_utc_offset
from meshlab.model import InputError

QUARTER_HOUR_S = 900.0
"""Every UTC offset is a multiple of a quarter hour."""
MAX_UTC_OFFSET_S = 14 * 3600.0
MIN_UTC_OFFSET_S = -12 * 3600.0

_OFFSET_BY_ABBREVIATION = {
    **{"WET": 0, "WEST": 1, "BST": 1, "CET": 1, "CEST": 2, "EET": 2, "EEST": 3, "MSK": 3},
    **{"SGT": 8, "HKT": 8, "JST": 9, "KST": 9, "AEST": 10, "AEDT": 11, "NZST": 12, "NZDT": 13},
    **{"EST": -5, "EDT": -4, "CDT": -5, "MST": -7, "MDT": -6, "PST": -8, "PDT": -7},
}
"""In hours."""
_ZONE_BY_ABBREVIATION = {"ET": "America/New_York", "CT": "America/Chicago", "PT": "America/Los_Angeles"}
_AMBIGUOUS_ABBREVIATIONS = ("CST", "IST")
_ABBREVIATIONS = (*_OFFSET_BY_ABBREVIATION, *_ZONE_BY_ABBREVIATION, *_AMBIGUOUS_ABBREVIATIONS)
ZONE_PATTERN = (
    r"(?:(?:UTC|GMT|utc)(?:[+-]\d\d?(?::?\d\d)?)?|(?<=\d)Z|[+-](?:0\d|1[0-4]):?[0134][05]"
    rf"|(?:Africa|America|Asia|Australia|Europe|Pacific)/[\w/-]+|{'|'.join(_ABBREVIATIONS)})\b"
)
"""A zone as people write it."""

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
        except KeyError, ValueError, OSError:
            pass
    raise InputError.single(
        "--zone",
        f"unknown time zone {name!r}",
        "use an offset such as +02:00 or a name such as Europe/Berlin",
    )


def get_tzinfo(name: str) -> tzinfo:
    """Return a zone that `parse_zone` accepts, for showing times in it. An empty name is UTC."""
    if re.fullmatch(r"|Z|UTC|[+-]\d\d:?\d\d", name):
        return timezone(timedelta(seconds=parse_utc_offset(name or "Z")))
    return ZoneInfo(name)


def parse_written_zone(text: str, default: str) -> ZoneOffsetFunction | None:
    """Parse a match of `ZONE_PATTERN`. An abbreviation with several meanings stands for the zone `default`.

    Raises
    ------
    ValueError
        The zone is unknown, or ambiguous without a default.
    """
    if text in _OFFSET_BY_ABBREVIATION:
        return lambda local, fold: 3600.0 * _OFFSET_BY_ABBREVIATION[text]
    if text in _AMBIGUOUS_ABBREVIATIONS and not default:
        raise ValueError(f"several time zones are called {text}")
    name = default if text in _AMBIGUOUS_ABBREVIATIONS else _ZONE_BY_ABBREVIATION.get(text, text)
    if offset := re.fullmatch(r"(?:UTC|GMT|utc)(?:([+-])(\d\d?):?(\d\d)?)?", name):
        name = f"{offset[1] or '+'}{int(offset[2] or 0):02}:{offset[3] or '00'}"
    try:
        return parse_zone(name)
    except InputError:
        raise ValueError(f"unknown time zone {text!r}") from None


def _wrap_zone_info(zone_info: ZoneInfo) -> ZoneOffsetFunction:
    def get_utc_offset(local: float, fold: bool) -> float:
        moment = datetime.fromtimestamp(local, UTC).replace(tzinfo=zone_info, fold=int(fold))
        utc_offset = moment.utcoffset()
        return utc_offset.total_seconds() if utc_offset else 0.0

    return get_utc_offset


def round_to_quarter_hour(seconds: float) -> float:
    return round(seconds / QUARTER_HOUR_S) * QUARTER_HOUR_S
