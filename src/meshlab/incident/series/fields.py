"""Extract the numeric fields of a log line, without knowing its format."""

import re

from meshlab.base.units import parse_go_duration
from meshlab.incident.parse.patterns import lazy_regex

_FIELD_PATTERN = lazy_regex(
    r"""(?<![\w./-])(?P<name>[A-Za-z_][\w.-]*+)["']?(?:[=:]\ *+|\ ++)["'(]?
    (?P<number>(?:\d{1,4}h)?(?:\d{1,2}m(?=\d))?\d{1,15}+(?>,\d{3})*+(?>\.\d++)?+)
    (?:\ ?(?P<unit>[nuµm]?s|(?:milli)?seconds|[kKMGT]i?B)|i)?(?![\w/-]|[:.]\d)""",
    re.VERBOSE,
)
_ACCESS_LOG_STATUS_PATTERN = lazy_regex(r' HTTP/[\d.]+" (?=\d{3} )')
_IGNORED_NAME_PATTERN = lazy_regex(
    r"(?:^|[_.-])(?:\w{0,3}id|port|line|ts|v|level|code|term|hash|timeout|interval|limit|ttl|back-?off"
    r"|timestamp|version|generation|offset)$|[a-z]I[dD]$"
)
"""Identifiers and settings, which are not measurements."""
_DURATION_UNITS = {"seconds": "s", "milliseconds": "ms"}


def extract_fields(line: str) -> dict[tuple[str, str], float]:
    """Return each number by the word before it and its base unit.

    Examples
    --------
    >>> extract_fields('10:02:11 flushed rows=1,200 in 250ms to 10.0.0.7:5432 {"heap": "2MB", "pid": 7}')
    {('rows', ''): 1200.0, ('in', 'seconds'): 0.25, ('heap', 'bytes'): 2000000.0}
    """
    fields: dict[tuple[str, str], float] = {}
    line = _ACCESS_LOG_STATUS_PATTERN.sub(" status=", line)
    for name, digits, written_unit in _FIELD_PATTERN.findall(line):
        if _IGNORED_NAME_PATTERN.search(name) and name != "status_code":
            continue
        number = digits.replace(",", "")
        unit = written_unit or ("ms" if name.endswith(("_ms", "Ms")) else "")
        if unit.endswith("s"):
            seconds = parse_go_duration(number + _DURATION_UNITS.get(unit, unit))
            fields.setdefault((name, "seconds"), seconds or 0.0)
        elif "h" in number or "m" in number:
            continue
        elif unit:
            scale = (1024 if "i" in unit else 1000) ** (1 + "KMGT".index(unit[0].upper()))
            fields.setdefault((name, "bytes"), float(number) * scale)
        else:
            fields.setdefault((name, ""), float(number))
    return fields
