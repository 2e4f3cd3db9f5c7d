"""Parse time options, which take a timestamp or a duration before now."""

import math
import time

from meshlab.base.errors import InputError


def parse_time_option(option: str, text: str, *, from_logs: bool = False) -> float:
    """Return the Unix time of a timestamp, or of a duration before now.

    Set `from_logs` for a time that the user copies from meshlab's output. It may then omit the zone, which
    means UTC, and may lie in the future, because a machine's clock can be wrong.
    """
    from meshlab.base.units import UnitError, parse_with_unit
    from meshlab.incident.parse.timestamps import parse_go_timestamp

    hint = "for example 2h, 90m, or 2026-11-28T03:00:00Z"
    now = time.time()
    try:
        ago_s = parse_with_unit(text, "duration")
        if ago_s <= 0:
            raise InputError.single(option, f"must be a positive duration, got {text}", hint)
        return now - ago_s
    except UnitError:
        timestamp = parse_go_timestamp(text)
    if timestamp is None:
        raise InputError.single(option, f"{text!r} is not a duration or timestamp", hint)
    if timestamp.lacks and not from_logs:
        raise InputError.single(option, f"{text!r} has no time zone", hint)
    if timestamp.seconds > now and not from_logs:
        raise InputError.single(option, f"{text} is in the future", hint)
    return timestamp.seconds


def parse_time_window(since: str, until: str) -> tuple[float, float]:
    """Return ``--since`` and ``--until`` as Unix times. An omitted bound is infinite."""
    begin = parse_time_option("--since", since) if since else -math.inf
    end = parse_time_option("--until", until) if until else math.inf
    if end <= begin:
        raise InputError.single("--until", f"{until} is not after {since}", "--since must be earlier")
    return begin, end
