"""Validation of the paths, example names and times that the incident API accepts."""

from __future__ import annotations

import io
import math
import os
from collections.abc import Iterable, Iterator
from datetime import UTC, datetime
from glob import glob
from pathlib import Path
from typing import cast

from meshlab.base.messages.suggestions import suggest_names
from meshlab.base.parsing import suggest_path
from meshlab.base.parsing.files import reject_content
from meshlab.model import InputError
from meshlab.model.spec import data_file

PathArgument = str | os.PathLike[str]
TimeArgument = str | datetime | None
_PATH_HINT = "pass the path of a file or folder, or a list of them"


def resolve_source_paths(
    source: PathArgument | Iterable[PathArgument], argument: str = "source"
) -> list[Path]:
    """Resolve paths, glob patterns and example names. Every one of them must exist."""
    is_collection = isinstance(source, Iterable) and not isinstance(source, str | bytes | io.IOBase)
    items = list(cast("Iterable[object]", source)) if is_collection else [source]
    if not items:
        raise InputError.single(argument, "the list of paths is empty", _PATH_HINT)
    return [path for item in items for path in _expand_source(item, argument)]


def _expand_source(item: object, argument: str) -> Iterator[Path]:
    if not isinstance(item, str | os.PathLike):
        raise InputError.single(argument, f"expected a path, got {type(item).__name__}", _PATH_HINT)
    text = os.path.expanduser(item)  # noqa: PTH111 - Path would turn an empty string into "."
    # Pasted log text may hold secrets, so it is not repeated in the error.
    if not text.strip() or "\n" in text:
        raise InputError.single(argument, "expected a path, got empty or multi-line text", _PATH_HINT)
    reject_content(text, argument)
    examples = {path.name: path for path in data_file("examples").iterdir()}
    if os.path.exists(text):  # noqa: PTH110 - Path.exists raises on an overlong name
        yield Path(text)
    elif text in examples:
        yield examples[text]
    elif matches := sorted(glob(text, recursive=True)):  # noqa: PTH207 - patterns may be absolute
        yield from map(Path, matches)
    else:
        suggestions = suggest_names(text, examples)
        hint = (
            f"did you mean the bundled example {suggestions[0]!r}?"
            if suggestions
            else suggest_path(Path(text))
        )
        raise InputError.single(text, "no such file or folder", hint)


def parse_time_range(since: TimeArgument, until: TimeArgument) -> tuple[float, float]:
    """Return a range in Unix seconds. A missing end is infinite, and a time without a zone is UTC."""
    start = -math.inf if since is None else parse_timestamp("since", since)
    end = math.inf if until is None else parse_timestamp("until", until)
    if end < start:
        raise InputError.single("until", f"{until} is earlier than since={since}", "swap them")
    return start, end


def parse_timestamp(argument: str, value: str | datetime) -> float:
    """Return the Unix time of an argument; a time without a zone is UTC."""
    try:
        time = value if isinstance(value, datetime) else datetime.fromisoformat(value)
        return (time if time.tzinfo else time.replace(tzinfo=UTC)).timestamp()
    except TypeError, ValueError:
        hint = "pass a datetime or ISO 8601 text, such as '2026-11-28 03:00'"
        raise InputError.single(argument, f"{value!r} is not a date and time", hint) from None
