"""Resource limits for parsing a file: size, nesting depth, number of values and time."""

import os
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass, fields, replace
from functools import partial

from meshlab.base.errors import InputError
from meshlab.base.units import Dimension, UnitError, humanize_bytes, humanize_duration, parse_with_unit

LIMITS_ENV_VAR = "MESHLAB_LIMITS"
"""The variable that overrides the limits. ``meshlab --limits`` sets it so that runner processes inherit them."""

MAX_DEPTH_LIMIT = 1_000
_EXAMPLE = "for example size=200MB,depth=300,values=5000000,time=5min"


@dataclass(frozen=True)
class Limits:
    """The thresholds above which a parser rejects a file.

    Parameters
    ----------
    size
        File size in bytes.
    depth
        Nesting depth of lists and mappings.
    values
        Number of values after expanding aliases.
    time
        Seconds of CPU time for parsing, or of waiting when reading a pipe.
    """

    size: float = 64 * 2.0**20
    depth: int = 100
    values: int = 1_000_000
    time: float = 20.0

    def with_env_overrides(self) -> Limits:
        """Return a copy with the overrides in ``MESHLAB_LIMITS`` applied.

        Raises
        ------
        InputError
            The variable's value is invalid.
        """
        text = os.environ.get(LIMITS_ENV_VAR, "")
        if not text:
            return self
        limits = self.with_overrides(text)
        if limits.depth > self.depth:  # Parsers use several stack frames per level.
            sys.setrecursionlimit(max(sys.getrecursionlimit(), 1_000 + 20 * limits.depth))
        return limits

    def with_overrides(self, text: str) -> Limits:
        """Return a copy with overrides such as ``size=200MB,depth=300`` applied."""
        overrides: dict[str, float | int] = {}
        for assignment in filter(None, (assignment.strip() for assignment in text.split(","))):
            name, _, value = (word.strip() for word in assignment.partition("="))
            if name not in _LIMIT_PARSERS:
                limit_names = ", ".join(field.name for field in fields(self))
                raise InputError.single(
                    "--limits", f"invalid limit {assignment!r}; expected one of {limit_names}", _EXAMPLE
                )
            try:
                overrides[name] = _LIMIT_PARSERS[name](value)
            except ValueError as error:
                raise InputError.single("--limits", f"{name}: {error}", _EXAMPLE) from None
        return replace(self, **overrides)  # type: ignore[arg-type]

    def start_timer(self, file: str) -> ParseTimer:
        """Start measuring the CPU time spent on a file."""
        return ParseTimer(file, self.time)


class ParseTimer:
    """Measures the thread's CPU time. `check` raises `InputError` once the limit is exceeded."""

    def __init__(self, file: str, seconds: float) -> None:
        self._file = file
        self._limit_s = seconds
        self._started_s = time.thread_time()

    def check(self, line: int = 0) -> None:
        if time.thread_time() - self._started_s > self._limit_s:
            raise make_limit_error(
                self._file, f"takes longer than {humanize_duration(self._limit_s)} to read", "time", line
            )


def make_limit_error(file: str, message: str, limit: str, line: int = 0) -> InputError:
    """Build the error for an exceeded limit, with a hint on how to raise it."""
    return InputError.single(
        file, message, f"to raise the limit: meshlab --limits {_OVERRIDE_EXAMPLES[limit]} …", line
    )


def format_size_limit(count: float) -> str:
    """Format a byte count for a limit error."""
    return humanize_bytes(count)


_OVERRIDE_EXAMPLES = {
    "size": "size=200MB",
    "depth": "depth=300",
    "values": "values=5000000",
    "time": "time=5min",
}


def _parse_positive(dimension: Dimension, text: str) -> float:
    value = parse_with_unit(text, dimension)
    if value <= 0:
        raise UnitError(f"the --limits value {text} is too small")
    return value


def _parse_integer(maximum: int, text: str) -> int:
    if not (text.isascii() and text.isdigit() and 0 < int(text[:20]) <= maximum):
        raise UnitError(f"{text!r} is not an integer from 1 to {maximum}")
    return int(text[:20])


_LIMIT_PARSERS: dict[str, Callable[[str], float | int]] = {
    "size": partial(_parse_positive, "size"),
    "depth": partial(_parse_integer, MAX_DEPTH_LIMIT),
    "values": partial(_parse_integer, 10**12),
    "time": partial(_parse_positive, "duration"),
}

TEXT_LIMITS = Limits()
JSON_LIMITS = Limits(values=5_000_000)
YAML_LIMITS = Limits(size=8 * 2.0**20, values=250_000)
"""Lower than the others, because the YAML parser is slower and stores the position of every value."""
