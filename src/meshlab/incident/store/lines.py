"""The original text of a line, for quoting. Secrets were masked when the file was copied."""

import re
from collections import defaultdict
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from meshlab.incident.collect.files.names import sanitize_path
from meshlab.incident.collect.files.store import SOURCES
from meshlab.incident.parse.blocks import clean_line, read_blocks
from meshlab.incident.parse.located import OBJECT
from meshlab.incident.parse.parsers.fallback import EXCEPTION_PATTERN, strip_timestamp
from meshlab.incident.store.store import ENTRIES_FILE, is_in, read_batches

MAX_QUOTE_LENGTH = 4_000
SEVERITY_RANKS = {"warning": 1, "error": 2, "critical": 3}
_MAX_CONTINUATION_LINES = 3
_RESULT_LAST_COMMANDS = ("ping", "traceroute", "tracepath", "mtr")
"""Commands that print their result last."""
_JVM_ERROR_STARTS = ("# SIG", "Exception in thread ")
"""The JVM prints a fatal signal or an uncaught exception after any line of the log."""
_OPEN_END_PATTERN = re.compile(r"(?::|=<?|\]\(\w+\.java:\d+\)|\|[\d:.]{8,18}\])$")
"""The end of a line whose message or error is on the following lines."""
_CONTROL_CHARACTER_PATTERN = re.compile(r"[\x00-\x1f\x7f-\x9f\u2028\u2029\u202a-\u202e\u2066-\u2069]")


def shorten(text: str, width: int) -> str:
    """Cut the middle out of a long text. Two thirds of `width` go to its end, where a wrapped error has its reason.

    Examples
    --------
    >>> shorten("sync failed: get node: dial tcp: connection refused", 30)
    'sync fail … connection refused'
    """
    if len(text) <= width:
        return text
    head = max(1, (width - 3) // 3)
    return f"{text[:head]} … {text[-max(1, width - 3 - head) :]}"


def read_original_lines(folder: Path, locations: Iterable[str]) -> dict[str, str]:
    """Return the text at each ``file:line`` of an evidence store, without colours and control characters.

    For a JSON or YAML object, whose first line is not informative, this is the summary of its most severe
    conditions. Places that do not exist are left out.
    """
    line_numbers_by_file: dict[str, set[int]] = defaultdict(set)
    for location in locations:
        file, _, number = location.rpartition(":")
        if number.isdecimal() and file == sanitize_path(file) and (folder / SOURCES / file).is_file():
            line_numbers_by_file[file].add(int(number))
    quotes = {}
    for file, numbers in line_numbers_by_file.items():
        remaining = sorted(numbers - {0}, reverse=True)
        with (folder / SOURCES / file).open("rb") as stream:
            for block in read_blocks(stream):
                while remaining and remaining[-1] < block.number + block.count:
                    line = block.decode_line(remaining.pop() - block.number)
                    quotes[f"{file}:{line.number}"] = clean_line(line.text, line.number).strip()
                if not remaining:
                    break
    if quotes:
        quotes |= _summarize_records(folder, quotes)
    return {
        location: _CONTROL_CHARACTER_PATTERN.sub(" ", shorten(text, MAX_QUOTE_LENGTH))
        for location, text in quotes.items()
    }


def _summarize_records(folder: Path, lines: dict[str, str]) -> dict[str, str]:
    """Return the text of the records that span more than the given line, or only a part of it."""
    import numpy as np

    numbers = [int(location.rpartition(":")[2]) for location in lines]
    texts: dict[str, dict[int, list[str]]] = defaultdict(dict)
    columns = ("file", "line", "lines", "offset", "length", "program", "form", "level", "text")
    for batch in read_batches(folder / ENTRIES_FILE, columns):
        is_compound = (batch["lines"].to_numpy() > 1) | is_in(batch["form"], OBJECT)
        is_compound |= is_in(batch["program"], "prometheus")
        for row in batch.filter(is_compound & np.isin(batch["line"], numbers)).to_pylist():
            location = f"{row['file']}:{row['line']}"
            line = lines.get(location)
            if line is None:
                continue
            is_object = row["form"] == OBJECT and (row["lines"] > 1 or line.startswith(("{", "[{")))
            is_object |= row["program"] == "prometheus" and '"metric"' in line
            if is_object or line in ("{", "metadata:"):  # stores of earlier releases have no form
                texts[location].setdefault(SEVERITY_RANKS.get(row["level"], 0), []).append(row["text"])
            elif value := _join_multiline_value(_read_continuation(folder, row)):
                texts[location][0] = [f"{line} {value}"]
            elif _OPEN_END_PATTERN.search(line):
                rest = _read_continuation(folder, row)
                errors = [text for text in rest[_MAX_CONTINUATION_LINES:] if text.startswith("Error: ")]
                texts[location][0] = [" ".join((line, *rest[:_MAX_CONTINUATION_LINES], *errors[:1]))]
            elif row["program"] in _RESULT_LAST_COMMANDS:
                texts[location][0] = [" ".join((line, "…", *_read_continuation(folder, row)[-2:]))]
            elif exception := _find_last_exception(_read_continuation(folder, row)):
                texts[location][0] = [f"{line} … {exception}"]
    return {location: "; ".join(dict.fromkeys(levels[max(levels)])) for location, levels in texts.items()}


def _join_multiline_value(lines: list[str]) -> str:
    """Return the rest of a record in which hclog wrote a value as lines that start with a bar; else an empty string."""
    lines = [strip_timestamp(f"{line} ").strip() for line in lines]
    if not any(line.startswith("|") for line in lines):
        return ""
    return " ".join(filter(None, (line.lstrip("| ") for line in lines)))


def _find_last_exception(lines: list[str]) -> str:
    """Return the line of a stack trace that names its innermost cause or the JVM's fatal signal, or an empty string."""
    messages = map(strip_timestamp, reversed(lines))
    return next(
        (text for text in messages if EXCEPTION_PATTERN.match(text) or text.startswith(_JVM_ERROR_STARTS)), ""
    )


def _read_continuation(folder: Path, row: dict[str, Any]) -> list[str]:
    """Return the non-blank lines of a record after its first."""
    with (folder / SOURCES / row["file"]).open("rb") as stream:
        stream.seek(row["offset"])
        lines = stream.read(row["length"]).decode("utf-8", "replace").split("\n")[1:]
    return [" ".join(clean_line(line, 0).split()) for line in lines if line.strip()]
