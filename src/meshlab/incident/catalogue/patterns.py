"""Signature patterns. RE2 matches in time linear in the text, so no pattern can backtrack."""

import random
import time
from collections.abc import Iterable
from functools import lru_cache
from typing import Any

import re2

from meshlab.incident.catalogue.interface import Signature

MAX_INSTRUCTIONS = 1_000
"""The largest compiled pattern; it bounds the cost per byte of log."""
_PROBE_BYTES = 100_000
_PROBE_CPU_S = 0.05
"""An ordinary pattern scans the probe in under a millisecond."""


def _build_options(*, capture: bool) -> Any:
    options = re2.Options()
    options.encoding = re2.Options.Encoding.LATIN1  # logs need not be valid UTF-8
    options.case_sensitive = options.log_errors = False
    options.never_nl = True
    options.never_capture = not capture
    options.max_mem = (1 if capture else 64) << 20
    return options


def encode_text(text: str) -> bytes:
    """Return a text as the bytes that patterns match."""
    return text.encode("utf-8", "replace")


@lru_cache(4_096)
def compile_pattern(pattern: str) -> Any:
    """Compile a pattern. Raises ValueError if it is invalid, too large, or matches every line."""
    try:
        result = re2.compile(encode_text(f"(?m){pattern}"), _build_options(capture=True))
        compile_alternation(
            [pattern]
        )  # an unclosed \Q is valid alone, but would swallow the patterns after it
    except re2.error as error:
        reason = error.args[0]
        reason = reason.decode("utf-8", "replace") if isinstance(reason, bytes) else str(reason)
        raise ValueError(reason.replace("(?m)", "")[:200]) from None
    if result.programsize > MAX_INSTRUCTIONS:
        raise ValueError(f"it compiles to {result.programsize} instructions, the limit is {MAX_INSTRUCTIONS}")
    if result.search(b""):
        raise ValueError("it matches an empty line")
    return result


def check_cost(pattern: str) -> None:
    """Raise ValueError for a pattern like ``[a-m].{300}x``: linear, but at seconds per megabyte."""
    probe = _generate_probe_text()
    for _ in range(2):  # one slow measurement may be noise
        expression = compile_set([pattern])
        start = time.thread_time()
        expression.Match(probe)
        if time.thread_time() - start < _PROBE_CPU_S:
            return
    raise ValueError("it is too slow for large logs; start it with literal text and use .* instead of .{n}")


@lru_cache(1)
def _generate_probe_text() -> bytes:
    return bytes(random.Random(0).choices(b'abcdefghijklmnopqrstuvwxyz0123456789  ":./=-', k=_PROBE_BYTES))


def compile_alternation(patterns: Iterable[str]) -> Any:
    """Compile one expression that matches wherever any of the patterns does."""
    return re2.compile(
        encode_text("|".join(f"(?m:{pattern})" for pattern in patterns)), _build_options(capture=False)
    )


def compile_set(patterns: Iterable[str]) -> Any:
    """Compile a set whose ``Match`` returns the indexes of all matching patterns in one pass."""
    result = re2.Set.SearchSet(_build_options(capture=False))
    for pattern in patterns:
        result.Add(encode_text(f"(?m){pattern}"))
    result.Compile()
    return result


def get_required_patterns(signature: Signature) -> list[str]:
    """Return the patterns that a record must contain."""
    return [pattern for pattern in (signature.operation, signature.error) if pattern]


def matches_text(signature: Signature, text: bytes) -> bool:
    """Return whether a text satisfies the patterns of a signature."""
    return all(
        compile_pattern(pattern).search(text) for pattern in get_required_patterns(signature)
    ) and not (signature.unless and compile_pattern(signature.unless).search(text))


def get_group_names(signature: Signature) -> set[str]:
    """Return the names of a signature's capture groups."""
    return {
        _decode(name)
        for pattern in get_required_patterns(signature)
        for name in compile_pattern(pattern).groupindex
    }


def extract_captures(signature: Signature, text: bytes) -> dict[str, str]:
    """Return the named groups that a signature captures in a text."""
    matches = (
        compile_pattern(pattern).search(text)
        for pattern in get_required_patterns(signature)
        if compile_pattern(pattern).groupindex
    )
    return {
        _decode(name): _decode(value)
        for match in matches
        if match
        for name, value in match.groupdict().items()
        if value
    }


def _decode(value: bytes | str) -> str:
    return value.decode("utf-8", "replace") if isinstance(value, bytes) else value
