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
_MONTHS = {"Jan": 1, "Feb": 2, "Mar": 3, "Apr": 4, "May": 5, "Jun": 6} | {
    "Jul": 7,
    "Aug": 8,
    "Sep": 9,
    "Oct": 10,
    "Nov": 11,
    "Dec": 12,
}
_MONTHS |= (
    dict.fromkeys(("Ene", "Gen"), 1)
    | {"Fev": 2, "Mär": 3}
    | dict.fromkeys(("Abr", "Avr"), 4)
    | dict.fromkeys(("Mai", "Mag"), 5)
    | {"Giu": 6, "Lug": 7, "Ago": 8}
    | {"Set": 9}
    | dict.fromkeys(("Okt", "Ott", "Out"), 10)
    | dict.fromkeys(("Dic", "Dez"), 12)
)
"""journalctl writes months in the language of who asks: German, Spanish, Italian and Portuguese are short in three."""
_days: dict[str, float] = {}
_minutes: dict[str, float] = {}
_REMEMBERED = 5_000
_PLACES = tuple(10.0**-n for n in range(10))


def utc(text: str) -> Stamp | None:
    """Gives what `full` does; quickly, where the text is one stamp in UTC and no more: ``2026-03-04T10:26:22.6Z``."""
    minute = _minutes.get(text[:17])
    if minute is not None and text[-1:] == "Z" and len(text) > 21:
        try:
            return Stamp(minute + float(text[17:-1]), _PLACES[len(text) - 21])
        except (ValueError, IndexError):
            return full(text)
    stamp = full(text)
    if stamp is not None and not stamp.lacks and text[-1:] == "Z" and text[17:19].isdigit():
        if len(_minutes) >= _REMEMBERED:
            _minutes.clear()
        _minutes[text[:17]] = (midnight(text[:10]) or 0.0) + int(text[11:13]) * 3600 + int(text[14:16]) * 60
    return stamp


def utc_seconds(text: str) -> float | None:
    """Gives the seconds of `utc`."""
    minute = _minutes.get(text[:17])
    if minute is not None and text[-1:] == "Z" and 21 < len(text) < 31:
        try:
            return minute + float(text[17:-1])
        except ValueError:
            pass
    stamp = utc(text)
    return None if stamp is None else stamp.seconds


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
    seconds, resolution = begun + int(minute) * 60 + int(second), 1.0
    if fraction:
        seconds, resolution = seconds + float("." + fraction), _PLACES[len(fraction)]
    if zone is None:
        return Stamp(seconds, resolution, "zone")
    return Stamp(seconds if zone == "Z" else seconds - offset(zone), resolution)


@lru_cache(_REMEMBERED)
def _hour(text: str) -> float | None:
    day, hour = midnight(text[:10]), int(text[11:])
    return None if day is None or hour > 23 else day + hour * 3600


def rfc3339(text: str) -> Stamp | None:
    """Gives the stamp that a text begins with, of any date; None where it is the year 1, which means never."""
    return None if text.startswith("0001-") else full(text)


def midnight(day: str) -> float | None:
    """Gives the Unix seconds at which a day begins in UTC (``2026-02-11``); None where there is no such day."""
    known = _days.get(day)
    if known is None:
        try:
            known = datetime.combine(date.fromisoformat(day), datetime.min.time(), UTC).timestamp()
        except ValueError:
            return None
        if len(_days) >= _REMEMBERED:
            _days.clear()
        _days[day] = known
    return known


def time_of_day(hours: str, minutes: str, seconds: str, fraction: str | None = None) -> float | None:
    """Gives the seconds since midnight; None where there is no such time. A leap second is the one after :59."""
    hour, minute, second = int(hours), int(minutes), int(seconds)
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


def unit(text: str) -> tuple[int, float] | None:
    """Gives of a length of time that has one part (``271.5ms``) how long its number is, and the seconds of its unit."""
    match = DURATION_TERM.fullmatch(text)
    return (match.end(1), _UNITS[match[2]]) if match and match[2] in _UNITS else None
