"""Parse time options, which take a timestamp or a duration before now."""

from __future__ import annotations

import math
import time

from meshlab.model import InputError


def moment(option: str, text: str, *, logged: bool = False) -> float:
    """Return the Unix time of a timestamp or of a duration ago.

    A `logged` time is copied from meshlab's output: it is UTC by default, and a wrong clock can put it in the future.
    """
    from meshlab.incident.parse.timestamps import rfc3339
    from meshlab.model.units import UnitError, parse

    hint = "for example 2h, 90m, or 2026-11-28T03:00:00Z"
    now = time.time()
    try:
        ago_s = parse(text, "duration")
        if ago_s <= 0:
            raise InputError.single(option, f"must be a positive duration, got {text}", hint)
        return now - ago_s
    except UnitError:
        timestamp = rfc3339(text)
    if timestamp is None:
        raise InputError.single(option, f"{text!r} is not a duration or timestamp", hint)
    if timestamp.lacks and not logged:
        raise InputError.single(option, f"{text!r} has no time zone", hint)
    if timestamp.seconds > now and not logged:
        raise InputError.single(option, f"{text} is in the future", hint)
    return timestamp.seconds


def window(since: str, until: str) -> tuple[float, float]:
    """Return ``--since`` and ``--until`` as Unix times. An omitted bound is infinite."""
    begin = moment("--since", since) if since else -math.inf
    end = moment("--until", until) if until else math.inf
    if end <= begin:
        raise InputError.single("--until", f"{until} is not after {since}", "--since must be earlier")
    return begin, end
