"""Parse JSON, rejecting excessive nesting, duplicate keys and non-finite numbers."""

import json
import math
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from meshlab.base.errors import InputError, Problem
from meshlab.base.parsing.files import read_bytes, read_text
from meshlab.base.parsing.limits import JSON_LIMITS, Limits, make_limit_error

_STRING_OR_BRACKET_PATTERN = re.compile(r'"(?:[^"\\]|\\.)*"|[\[{]|[\]}]', re.DOTALL)
_TOP_LEVEL_OBJECT_PATTERN = re.compile(r"^\{[ \t]*\n(?:[^}\n][^\n]*\n|\n)*\}[ \t]*$", re.MULTILINE)
# Skips strings. The group `strange` captures NaN, Infinity and numbers that may overflow a float.
_NON_FINITE_PATTERN = re.compile(
    r'"(?:[^"\\]|\\.)*"|(?P<strange>NaN|-?Infinity|-?\d[\d.]*[eE]\+?\d{3,}|-?\d{309,})', re.DOTALL
)


def read_json(path: str | Path, hint: str = "") -> Any:
    """Read and parse a JSON file; see `parse_json`."""
    return parse_json(read_text(path, JSON_LIMITS, hint), str(path), hint)


def parse_json(text: str, file: str, hint: str = "") -> Any:
    """Parse one JSON document.

    Raises
    ------
    InputError
        The text is invalid, has a duplicate key or a non-finite number, or exceeds the limits.
    """
    return _parse_within_limits(text, file, hint, JSON_LIMITS.with_env_overrides(), unique=True)


def parse_json_documents(text: str, file: str) -> list[Any]:
    """Parse one JSON document, or several consecutive objects whose outer braces are not indented.

    kubectl prints multiple lists in this form, with other lines between them.
    """
    matches = list(_TOP_LEVEL_OBJECT_PATTERN.finditer(text))
    if len(matches) < 2 or text[: matches[0].start()].strip():
        return [parse_json(text, file)]
    try:
        return [parse_json(text, file)]
    except InputError:
        limits = JSON_LIMITS.with_env_overrides()
        return [
            _parse_within_limits(
                match[0], file, "", limits, unique=True, first_line=text.count("\n", 0, match.start()) + 1
            )
            for match in matches
        ]


def read_json_lines(
    path: str | Path, hint: str = "", *, allow_truncated: bool = False
) -> Iterator[tuple[int, dict[str, Any]]]:
    """Yield the line number and object of each line in a JSON Lines file.

    Parameters
    ----------
    allow_truncated
        Skip an incomplete last line, as left by a writer that crashed.
    """
    limits = JSON_LIMITS.with_env_overrides()
    file = str(path)
    # Logs often have invalid UTF-8.
    lines = read_bytes(path, JSON_LIMITS, hint).decode(errors="replace").split("\n")
    for number, line in enumerate(lines, 1):
        if not line.strip():
            continue
        try:
            row = _parse_within_limits(line, file, hint, limits, unique=False, first_line=number)
            if not isinstance(row, dict):
                raise InputError.single(file, "not a JSON object", hint, number)
        except InputError:
            if allow_truncated and number == len(lines):
                return
            raise
        yield number, row


def _parse_within_limits(
    text: str, file: str, hint: str, limits: Limits, *, unique: bool, first_line: int = 1
) -> Any:
    """Parse JSON text that starts at `first_line` of its file. With `unique`, reject duplicate keys."""
    container_count = text.count("[") + text.count("{")
    if container_count + text.count(",") > limits.values:
        raise make_limit_error(file, f"contains more than {limits.values} values", "values", first_line)
    try:
        data = json.loads(
            text,
            parse_constant=_reject_constant,
            object_pairs_hook=_reject_duplicate_keys if unique else None,
        )
    except RecursionError:
        raise _make_depth_error(text, file, limits, first_line) from None
    except json.JSONDecodeError as error:
        # With a raised recursion limit, the parser can reach the end of the text before RecursionError.
        if container_count > limits.depth and _find_excess_nesting(text, limits.depth) is not None:
            raise _make_depth_error(text, file, limits, first_line) from None
        message = f"not JSON: {error.msg[:1].lower()}{error.msg[1:]}"
        problem = Problem(file, error.lineno - 1 + first_line, error.colno, message, hint)
        raise InputError([problem]) from None
    except _DuplicateKeyError as error:
        key = json.dumps(str(error))
        offset = text.rfind(key)
        line = (text.count("\n", 0, offset) if offset >= 0 else 0) + first_line
        raise InputError.single(file, f"duplicate key {key[:60]}", "keep one of them", line) from None
    except ValueError:
        raise _make_non_finite_error(text, file, hint, first_line) from None
    may_have_exponent = "e" in text or "E" in text
    if container_count > limits.depth or may_have_exponent:
        _check_depth_and_numbers(data, text, file, hint, limits, first_line)
    return data


class _DuplicateKeyError(ValueError):
    """Its message is the key."""


def _reject_duplicate_keys(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    result = dict(pairs)
    if len(result) < len(pairs):
        seen: set[str] = set()
        for key, _ in pairs:
            if key in seen:
                raise _DuplicateKeyError(key)
            seen.add(key)
    return result


def _reject_constant(text: str) -> Any:
    raise ValueError(text)


def _check_depth_and_numbers(
    data: Any, text: str, file: str, hint: str, limits: Limits, first_line: int
) -> None:
    """Reject excessive nesting, and numbers that overflow to infinity (1e999)."""
    level = [data]
    for _ in range(limits.depth + 1):
        if any(isinstance(value, float) and not math.isfinite(value) for value in level):
            raise _make_non_finite_error(text, file, hint, first_line)
        level = [
            child
            for value in level
            if isinstance(value, (dict, list))
            for child in (value.values() if isinstance(value, dict) else value)
        ]
        if not level:
            return
    if any(isinstance(value, (dict, list)) for value in level):
        raise _make_depth_error(text, file, limits, first_line)


def _find_excess_nesting(text: str, max_depth: int) -> int | None:
    """Return the offset of the first bracket that is nested more than `max_depth` levels deep, if any."""
    depth = 0
    for token in _STRING_OR_BRACKET_PATTERN.finditer(text):
        if token[0] in ("[", "{"):
            depth += 1
        elif token[0] in ("]", "}"):
            depth -= 1
        if depth > max_depth:
            return token.start()
    return None


def _make_depth_error(text: str, file: str, limits: Limits, first_line: int) -> InputError:
    offset = _find_excess_nesting(text, limits.depth) or 0
    line = first_line + text.count("\n", 0, offset)
    return make_limit_error(file, f"nests deeper than {limits.depth} lists and objects", "depth", line)


def _make_non_finite_error(text: str, file: str, hint: str, first_line: int) -> InputError:
    match = next((m for m in _NON_FINITE_PATTERN.finditer(text) if m["strange"]), None)
    line = first_line + (text.count("\n", 0, match.start()) if match else 0)
    literal = match["strange"][:40] if match else "a value"
    return InputError.single(file, f"not JSON: {literal} is not a finite number", hint, line)
