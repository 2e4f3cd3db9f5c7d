"""Time stamps as programs write them, with what each leaves out: the zone, the year, the date."""

from __future__ import annotations

import re
from datetime import UTC, date, datetime
from functools import lru_cache
from typing import NamedTuple

from meshlab.model.units import DURATION_TERM, GO_UNITS, sum_duration

LEAP_YEAR = 2000
"""Stamps without a year are reckoned in this one, which has a 29 February, until the year is known."""

DAY_S = 86400.0
EARLIEST, LATEST = -70 * 365 * DAY_S, 1000 * 365 * DAY_S
"""Unix seconds between which a clock may stand, however wrong it is: about 1900 and 2970."""
LONGEST_S = 100 * 365 * DAY_S
"""Nothing took longer."""


class Stamp(NamedTuple):
    """An instant as it was written.

    `seconds` are Unix seconds as if the missing parts were UTC, `LEAP_YEAR` and 1 January of it; `resolution` is
    the last place that was written, in seconds (stamps are cut, not rounded); `lacks` says what is missing:
    nothing, ``zone``, ``year`` (and zone) or ``date`` (and year and zone).
    """

    seconds: float
    resolution: float
    lacks: str = ""


_FULL = re.compile(
    r"(\d{4}-\d\d-\d\d[T ]\d\d):([0-5]\d):([0-5]\d|60)(?:[.,](\d{1,9}))?\s?(Z|UTC|[+-]\d\d:?\d\d)?", re.ASCII
)
_MONTH_NAMES = (
    "Jan/Ene/Gen Feb/Fev Mar/Mär Apr/Abr/Avr May/Mai/Mag Jun/Giu "
    "Jul/Lug Aug/Ago Sep/Set Oct/Okt/Ott/Out Nov Dec/Dic/Dez"
)
_MONTHS = {name: month for month, names in enumerate(_MONTH_NAMES.split(), 1) for name in names.split("/")}
"""journalctl writes months in the language of who asks: German, Spanish, Italian and Portuguese are short in three."""
_REMEMBERED = 5_000


def slashed(text: str) -> Stamp | None:
    """Parse a timestamp like `full`, also accepting the ``2026/03/04`` of Go's log package."""
    return full(text.replace("/", "-"))


def unix(text: str) -> Stamp:
    """Parse Unix seconds with a fraction."""
    return Stamp(float(text), _place(text.partition(".")[2]))


def full(text: str, at: int = 0) -> Stamp | None:
    """Gives the stamp that begins at a place of a text: ``2026-02-11T10:33:14.302Z``, ``… 10:33:14.302038``,
    ``…+0800``, ``… +0000 UTC``; None where none begins there, or where no such day or time exists."""
    match = _FULL.match(text, at)
    if match is None:
        return None
    hour, minute, second, fraction, zone = match.groups()
    begun = _hour(hour)
    if begun is None:
        return None
    seconds = begun + int(minute) * 60 + int(second)
    resolution = 1.0
    if fraction:
        seconds = seconds + float("." + fraction)
        resolution = _PLACES[len(fraction)]
    if zone is None:
        return Stamp(seconds, resolution, "zone")
    return Stamp(seconds if zone == "Z" else seconds - offset(zone), resolution)


@lru_cache(_REMEMBERED)
def _hour(text: str) -> float | None:
    day = midnight(text[:10])
    hour = int(text[11:])
    return None if day is None or hour > 23 else day + hour * 3600


def rfc3339(text: str) -> Stamp | None:
    """Gives the stamp that a text begins with, of any date; None where it is the year 1, which means never."""
    return None if text.startswith("0001-") else full(text)


@lru_cache(_REMEMBERED)
def midnight(day: str) -> float | None:
    """Gives the Unix seconds at which a day begins in UTC (``2026-02-11``); None where there is no such day."""
    try:
        return (date.fromisoformat(day) - date(1970, 1, 1)).days * DAY_S
    except ValueError:
        return None


def time_of_day(hours: str, minutes: str, seconds: str, fraction: str | None = None) -> float | None:
    """Gives the seconds since midnight; None where there is no such time. A leap second is the one after :59."""
    hour = int(hours)
    minute = int(minutes)
    second = int(seconds)
    if hour > 23 or minute > 59 or second > 60:
        return None
    whole = hour * 3600 + minute * 60 + second
    return whole + float("0." + fraction) if fraction else float(whole)


def yearless(month: str, day: str, clock: float | None, fraction: str | None = None) -> Stamp | None:
    """Gives the stamp of a month (``Jan`` or ``01``), a day of it and a time of day."""
    begun = _day_of_year(month.strip(" 月"), day)
    return None if begun is None or clock is None else Stamp(begun + clock, _place(fraction), "year")


@lru_cache(1_000)
def _day_of_year(month: str, day: str) -> float | None:
    number = _MONTHS.get(month[:3].title()) if not month.isdigit() else int(month)
    return None if number is None else midnight(f"{LEAP_YEAR}-{number:02}-{int(day):02}")


def dateless(clock: float | None, fraction: str | None = None) -> Stamp | None:
    """Gives the stamp of a time of day alone."""
    begun = midnight(f"{LEAP_YEAR}-01-01")
    return None if clock is None or begun is None else Stamp(begun + clock, _place(fraction), "date")


def in_year(seconds: float, year: int) -> float:
    """Gives the instant of a stamp without a year, in that year (29 February is 1 March where there is none)."""
    moment = datetime.fromtimestamp(seconds, UTC)
    first = datetime(year, 1, 1, tzinfo=UTC).timestamp()
    try:
        begun = moment.replace(year=year, hour=0, minute=0, second=0, microsecond=0).timestamp()
    except ValueError:
        begun = first + 59 * DAY_S
    return begun + seconds % DAY_S


_CTIME = re.compile(
    r"[A-Z][a-z]{2},? ([A-Z][a-z]{2}) +(\d{1,2}) (\d\d):(\d\d):(\d\d)(?: ([A-Z]{2,5}))? (\d{4})(?: ([A-Z]{2,5}))?"
)


def ctime(text: str, at: int = 0) -> Stamp | None:
    """Gives a stamp as C writes it: ``Tue Jul 14 08:09:05 2026``, also ``… 08:09:05 UTC 2026`` and ``… 2026 UTC``."""
    match = _CTIME.match(text, at)
    if match is None:
        return None
    known = yearless(match[1], match[2], time_of_day(match[3], match[4], match[5]))
    lacks = "" if (match[6] or match[8]) in ("UTC", "GMT") else "zone"
    return None if known is None else Stamp(in_year(known.seconds, int(match[7])), 1.0, lacks)


def offset(zone: str) -> float:
    """Gives the seconds by which a zone (``Z``, ``+02:00``, ``-0500``) is ahead of UTC."""
    if zone in ("Z", "UTC"):
        return 0.0
    return (-1 if zone[0] == "-" else 1) * (int(zone[1:3]) * 3600.0 + int(zone[-2:]) * 60.0)


_PLACES = tuple(10.0**-digits for digits in range(20))


def _place(fraction: str | None) -> float:
    return _PLACES[min(len(fraction), 19)] if fraction else 1.0


_UNITS = GO_UNITS | {"d": DAY_S, "w": 7 * DAY_S, "mo": 30 * DAY_S, "y": 365 * DAY_S}


def span(text: str) -> float | None:
    """Gives the seconds of a length of time as Go and kubectl write it: ``2.903117442s``, ``1m8.5s``, ``4d4h41m``."""
    return sum_duration(text, _UNITS)


def signed_span(text: str) -> float | None:
    """Return the seconds of a Go duration that may be negative: ``-2m3.5s``."""
    seconds = span(text.lstrip("+-"))
    return -seconds if seconds and text[0] == "-" else seconds


def spelled_span(text: str) -> float | None:
    """Return the seconds of ``35 minutes, 12 seconds, 487 ms``, or None if the text has no duration."""
    parts = re.findall(r"(\d+(?:\.\d+)?) ?(days?|hours?|minutes?|seconds?|ms|s|m|h)\b", text)
    return sum(float(count) * _UNITS.get(name, _UNITS[name[0]]) for count, name in parts) if parts else None


def unit(text: str) -> tuple[int, float] | None:
    """Gives of a length of time that has one part (``271.5ms``) how long its number is, and the seconds of its unit."""
    match = DURATION_TERM.fullmatch(text)
    return (match.end(1), _UNITS[match[2]]) if match and match[2] in _UNITS else None
