"""Parse log timestamps and durations, tracking whether the time zone, year or date is missing."""

import re
from datetime import UTC, date, datetime
from functools import lru_cache
from typing import NamedTuple

from meshlab.base.units import DURATION_TERM, GO_UNITS, sum_duration

LEAP_YEAR = 2000
"""The placeholder for an unknown year. It is a leap year so that 29 February is valid."""

DAY_S = 86400.0
MIN_PLAUSIBLE_TIME, MAX_PLAUSIBLE_TIME = -70 * 365 * DAY_S, 1000 * 365 * DAY_S
"""The range of plausible Unix times, even for a wrong clock: about 1900 to 2970."""
MAX_DURATION_S = 100 * 365 * DAY_S


class ParsedTimestamp(NamedTuple):
    """A timestamp as written in a log.

    Attributes
    ----------
    seconds
        Unix time. Missing parts default to UTC, `LEAP_YEAR` and 1 January.
    resolution
        The value of the last digit in seconds. Loggers truncate rather than round.
    lacks
        What is missing: nothing, ``zone``, ``year`` (and zone) or ``date`` (and year and zone).
    """

    seconds: float
    resolution: float
    lacks: str = ""


_ISO_TIMESTAMP_PATTERN = re.compile(
    r"(\d{4}-\d\d-\d\d[T ]\d\d):([0-5]\d):([0-5]\d|60)(?:[.,](\d{1,9}))?\s?(Z|UTC|[+-]\d\d:?\d\d)?", re.ASCII
)
_MONTH_NAMES = (
    "Jan/Ene/Gen Feb/Fev Mar/Mär Apr/Abr/Avr May/Mai/Mag Jun/Giu "
    "Jul/Lug Aug/Ago Sep/Set Oct/Okt/Ott/Out Nov Dec/Dic/Dez"
)
_MONTHS = {name: month for month, names in enumerate(_MONTH_NAMES.split(), 1) for name in names.split("/")}
"""journalctl localizes month names. German, Spanish, Italian and Portuguese also use three letters."""
_CACHE_SIZE = 5_000


def parse_slashed_timestamp(text: str) -> ParsedTimestamp | None:
    """Like `parse_iso_timestamp`, but also accept the ``2026/03/04`` of Go's log package."""
    return parse_iso_timestamp(text.replace("/", "-"))


def parse_unix_timestamp(text: str) -> ParsedTimestamp:
    """Parse Unix seconds with a fraction."""
    return ParsedTimestamp(float(text), _get_resolution(text.partition(".")[2]))


def parse_iso_timestamp(text: str, position: int = 0) -> ParsedTimestamp | None:
    """Parse the timestamp at `position`, or return None if it is absent or invalid.

    Accepts ``2026-02-11T10:33:14.302Z``, ``… 10:33:14.302038``, ``…+0800`` and ``… +0000 UTC``.
    """
    match = _ISO_TIMESTAMP_PATTERN.match(text, position)
    if match is None:
        return None
    hour, minute, second, fraction, zone = match.groups()
    start_s = _parse_date_and_hour(hour)
    if start_s is None:
        return None
    seconds = start_s + int(minute) * 60 + int(second)
    resolution = 1.0
    if fraction:
        seconds = seconds + float("." + fraction)
        resolution = _RESOLUTION_BY_DIGITS[len(fraction)]
    if zone is None:
        return ParsedTimestamp(seconds, resolution, "zone")
    return ParsedTimestamp(seconds if zone == "Z" else seconds - parse_utc_offset(zone), resolution)


@lru_cache(_CACHE_SIZE)
def _parse_date_and_hour(text: str) -> float | None:
    day = parse_day_start(text[:10])
    hour = int(text[11:])
    return None if day is None or hour > 23 else day + hour * 3600


def parse_go_timestamp(text: str) -> ParsedTimestamp | None:
    """Parse a leading RFC 3339 timestamp. Return None for Go's zero time (year 1), which means "never"."""
    return None if text.startswith("0001-") else parse_iso_timestamp(text)


@lru_cache(_CACHE_SIZE)
def parse_day_start(day: str) -> float | None:
    """Return the Unix time of midnight UTC on a date such as ``2026-02-11``, or None if it is invalid."""
    try:
        return (date.fromisoformat(day) - date(1970, 1, 1)).days * DAY_S
    except ValueError:
        return None


def parse_time_of_day(hours: str, minutes: str, seconds: str, fraction: str | None = None) -> float | None:
    """Return the seconds since midnight, or None if the time is invalid. Leap seconds (:60) are accepted."""
    hour = int(hours)
    minute = int(minutes)
    second = int(seconds)
    if hour > 23 or minute > 59 or second > 60:
        return None
    whole_seconds = hour * 3600 + minute * 60 + second
    return whole_seconds + float("0." + fraction) if fraction else float(whole_seconds)


def make_yearless_timestamp(
    month: str, day: str, hours: str, minutes: str, seconds: str, fraction: str | None = None
) -> ParsedTimestamp | None:
    """Build a timestamp from a month (``Jan`` or ``01``), a day and a time of day."""
    start_s = _parse_month_and_day(month.strip(" 月"), day)
    time_of_day_s = parse_time_of_day(hours, minutes, seconds, fraction)
    if start_s is None or time_of_day_s is None:
        return None
    return ParsedTimestamp(start_s + time_of_day_s, _get_resolution(fraction), "year")


@lru_cache(1_000)
def _parse_month_and_day(month: str, day: str) -> float | None:
    number = _MONTHS.get(month[:3].title()) if not month.isdigit() else int(month)
    return None if number is None else parse_day_start(f"{LEAP_YEAR}-{number:02}-{int(day):02}")


def make_dateless_timestamp(*time_of_day: str) -> ParsedTimestamp | None:
    """Build a timestamp from hours, minutes, seconds and an optional fraction."""
    timestamp = make_yearless_timestamp("01", "01", *time_of_day)
    return timestamp and timestamp._replace(lacks="date")


def make_zoneless_timestamp(year: str, month: str, day: str, *time_of_day: str) -> ParsedTimestamp | None:
    """Build a timestamp from a date, hours, minutes, seconds and an optional fraction."""
    time = make_yearless_timestamp(month, day, *time_of_day)
    return time and ParsedTimestamp(move_to_year(time.seconds, int(year)), time.resolution, "zone")


def parse_zap_timestamp(value: object) -> ParsedTimestamp | None:
    """Parse the ``ts`` field of Go's zap logger: Unix seconds or an RFC 3339 time."""
    if isinstance(value, (int, float)):
        return ParsedTimestamp(float(value), 1e-6)
    return parse_iso_timestamp(str(value))


def move_to_year(seconds: float, year: int) -> float:
    """Move a yearless timestamp into `year`. 29 February becomes 1 March outside leap years."""
    moment = datetime.fromtimestamp(seconds, UTC)
    year_start_s = datetime(year, 1, 1, tzinfo=UTC).timestamp()
    try:
        start_s = moment.replace(year=year, hour=0, minute=0, second=0, microsecond=0).timestamp()
    except ValueError:
        start_s = year_start_s + 59 * DAY_S
    return start_s + seconds % DAY_S


_CTIME_PATTERN = re.compile(
    r"[A-Z][a-z]{2},? ([A-Z][a-z]{2}) +(\d{1,2}) (\d\d):(\d\d):(\d\d)(?: ([A-Z]{2,5}))? (\d{4})(?: ([A-Z]{2,5}))?"
)


def parse_ctime(text: str) -> ParsedTimestamp | None:
    """Parse ``Tue Jul 14 08:09:05 2026``, with an optional time zone before or after the year."""
    match = _CTIME_PATTERN.match(text)
    if match is None:
        return None
    month, day, *time_of_day, zone, year, late_zone = match.groups()
    timestamp = make_zoneless_timestamp(year, month, day, *time_of_day)
    if timestamp and (zone or late_zone) in ("UTC", "GMT"):
        return timestamp._replace(lacks="")
    return timestamp


def parse_utc_offset(zone: str) -> float:
    """Return the UTC offset in seconds of ``Z``, ``+02:00`` or ``-0500``."""
    if zone in ("Z", "UTC"):
        return 0.0
    return (-1 if zone[0] == "-" else 1) * (int(zone[1:3]) * 3600.0 + int(zone[-2:]) * 60.0)


_RESOLUTION_BY_DIGITS = tuple(10.0**-digits for digits in range(20))


def _get_resolution(fraction: str | None) -> float:
    return _RESOLUTION_BY_DIGITS[min(len(fraction), 19)] if fraction else 1.0


_SECONDS_PER_UNIT = GO_UNITS | {"d": DAY_S, "w": 7 * DAY_S, "mo": 30 * DAY_S, "y": 365 * DAY_S}


def parse_log_duration(text: str) -> float | None:
    """Return the seconds of a Go or kubectl duration: ``2.903117442s``, ``1m8.5s``, ``4d4h41m``."""
    return sum_duration(text, _SECONDS_PER_UNIT)


def parse_signed_duration(text: str) -> float | None:
    """Return the seconds of a Go duration that may be negative: ``-2m3.5s``."""
    seconds = parse_log_duration(text.lstrip("+-"))
    return -seconds if seconds and text[0] == "-" else seconds


def parse_spelled_duration(text: str) -> float | None:
    """Return the seconds of ``35 minutes, 12 seconds, 487 ms``, or None if the text has no duration."""
    terms = re.findall(r"(\d+(?:\.\d+)?) ?(days?|hours?|minutes?|seconds?|ms|s|m|h)\b", text)
    return (
        sum(float(count) * _SECONDS_PER_UNIT.get(name, _SECONDS_PER_UNIT[name[0]]) for count, name in terms)
        if terms
        else None
    )


def split_duration_unit(text: str) -> tuple[int, float] | None:
    """For a single-term duration such as ``271.5ms``, return the length of the number and the unit in seconds."""
    match = DURATION_TERM.fullmatch(text)
    return (match.end(1), _SECONDS_PER_UNIT[match[2]]) if match and match[2] in _SECONDS_PER_UNIT else None
