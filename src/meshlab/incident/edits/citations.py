"""Resolve the operator's ``file:line`` references against an incident's stored evidence."""

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from pathlib import Path, PurePosixPath

from meshlab.base.messages.sanitize import join_truncated
from meshlab.base.messages.suggestions import suggest_names
from meshlab.incident.collect.files.masking.copies import mask_bytes
from meshlab.incident.collect.files.masking.stream import MASK
from meshlab.incident.collect.files.store import SOURCES
from meshlab.incident.detect.formatting import shorten_text
from meshlab.incident.edits.model import CitedLine
from meshlab.incident.report.from_logs.summary import seconds
from meshlab.incident.store.events import format_rfc3339, iter_events_at, require_unchanged_sources
from meshlab.incident.store.lines import read_original_lines
from meshlab.incident.store.store import ENTRIES_FILE, is_in, read_columns
from meshlab.model import InputError

MAX_CITED_LINES = 200
_REFERENCE_PATTERN = re.compile(r"(?P<file>.+):(?P<first>[0-9]{1,12})(?:-(?P<last>[0-9]{1,12}))?")
_REFERENCE_HINT = "write FILE:LINE or FILE:FIRST-LAST, such as kube-apiserver.log:212"
_SEARCH_PREFIX_LENGTH = 120


def resolve_references(folder: Path, references: Iterable[str]) -> tuple[CitedLine, ...]:
    """Return the lines that ``file:line`` and ``file:first-last`` name. The end of a path suffices if it is unique.

    Raises
    ------
    InputError
        A reference is malformed or ambiguous, or names a line that does not exist or is blank.
    """
    require_unchanged_sources(folder)
    files = _list_files(folder)
    ranges = {reference: _expand_reference(reference, files) for reference in references}
    locations = list(dict.fromkeys(location for expanded in ranges.values() for location in expanded))
    if len(locations) > MAX_CITED_LINES:
        raise _make_limit_error(len(locations))
    lines = read_cited_lines(folder, locations)
    readable = {line.location for line in lines}
    for reference, expanded in ranges.items():
        if readable.isdisjoint(expanded):
            hint = "`meshlab incident events` and .logs() list the lines"
            raise InputError.single("evidence", f"{reference} is blank or beyond the end of the file", hint)
    return lines


def read_cited_lines(folder: Path, locations: Sequence[str]) -> tuple[CitedLine, ...]:
    """Return the text and time at exact locations, leaving out those that are blank or do not exist."""
    if not (folder / ENTRIES_FILE).exists():
        return ()
    texts = read_original_lines(folder, locations)
    lines = []
    for location in filter(texts.get, dict.fromkeys(locations)):
        file, _, number = location.rpartition(":")
        lines.append(CitedLine(file, int(number), texts[location]))
    return tuple(_add_parsed_fields(folder, lines)) if lines else ()


def relocate_lines(folder: Path, lines: Sequence[CitedLine]) -> tuple[CitedLine, ...]:
    """Return the lines at their current locations. Logs that were collected again have other paths and numbers."""
    texts = read_original_lines(folder, [line.location for line in lines]) if lines else {}
    found = (line if texts.get(line.location) == line.text else _search_line(folder, line) for line in lines)
    return tuple(_mask_alone(line) if line.line is None else line for line in found)


def mask_cited_line(folder: Path, line: CitedLine) -> CitedLine:
    """Return a line with the masks that its stored file has now. If it has moved, its text is masked alone."""
    for current in read_cited_lines(folder, [line.location]):
        pairs = zip(current.text, line.text, strict=False)
        if len(current.text) == len(line.text) and all(new in (old, MASK.decode()) for new, old in pairs):
            return line if current.text == line.text else current
    return _mask_alone(line)


def _mask_alone(line: CitedLine) -> CitedLine:
    return replace(line, text=mask_like_evidence(line.text), message=mask_like_evidence(line.message))


def mask_like_evidence(text: str) -> str:
    """Return a text with the masks that a stored copy of it would have."""
    return mask_bytes(text.encode(errors="replace")).decode(errors="replace")


def _list_files(folder: Path) -> list[str]:
    root = folder / SOURCES
    return sorted(path.relative_to(root).as_posix() for path in root.rglob("*") if path.is_file())


def _expand_reference(reference: str, files: Sequence[str]) -> list[str]:
    match = _REFERENCE_PATTERN.fullmatch(reference.strip())
    if match is None:
        # Not repeated in the error: it may be a pasted log line with a secret.
        raise InputError.single("evidence", "expected a file name and a line number", _REFERENCE_HINT)
    first = int(match["first"])
    last = int(match["last"] or first)
    if not 1 <= first <= last:
        raise InputError.single("evidence", f"{reference} is not a range of lines from 1", _REFERENCE_HINT)
    if last - first >= MAX_CITED_LINES:
        raise _make_limit_error(last - first + 1)
    file = _find_file(match["file"], files)
    return [f"{file}:{number}" for number in range(first, last + 1)]


def _make_limit_error(count: int) -> InputError:
    message = f"{count:,} lines were given; the limit is {MAX_CITED_LINES}"
    return InputError.single("evidence", message, "choose the lines that show the cause")


def _find_file(name: str, files: Sequence[str]) -> str:
    """Return the stored file that a name ends, or that ends the path under which the user has it."""
    name = name.replace("\\", "/")
    if name in files:
        return name
    matches = [file for file in files if file.endswith(f"/{name}")]
    matches = matches or sorted((file for file in files if name.endswith(f"/{file}")), key=len)[-1:]
    if len(matches) > 1:
        raise InputError.single("evidence", f"{name} is ambiguous", f"use one of {join_truncated(matches)}")
    if not matches:
        files_by_name = {PurePosixPath(file).name: file for file in files}
        suggestions = suggest_names(PurePosixPath(name).name, files_by_name)
        hint = (
            f"did you mean {files_by_name[suggestions[0]]}?"
            if suggestions
            else f"it has {join_truncated(files, 4)}"
        )
        raise InputError.single("evidence", f"this incident has no file {name[:200]}", hint)
    return matches[0]


def _add_parsed_fields(folder: Path, lines: Sequence[CitedLine]) -> Iterator[CitedLine]:
    """Yield the lines with the corrected time and the message of the record that contains each."""
    import numpy as np

    records = read_columns(folder / ENTRIES_FILE, ("file", "line", "lines"))
    first_lines = records["line"].to_numpy()
    last_lines = first_lines + records["lines"].to_numpy() - 1
    in_file = {file: is_in(records["file"].combine_chunks(), file) for file in {line.file for line in lines}}
    matches = [
        np.flatnonzero(in_file[line.file] & (first_lines <= line.line) & (line.line <= last_lines))[:1]
        for line in lines
    ]
    events = iter(list(iter_events_at(folder, np.concatenate(matches))))
    for line, match in zip(lines, matches, strict=True):
        if not len(match):
            yield line
            continue
        event = next(events)
        at = (
            format_rfc3339((seconds(event["from"]) + seconds(event["to"])) / 2)
            if event["from"] and event["to"]
            else None
        )
        yield replace(line, at=at, message=shorten_text(event["text"]) if event["line"] == line.line else "")


def _search_line(folder: Path, line: CitedLine) -> CitedLine:
    prefix = line.text[:_SEARCH_PREFIX_LENGTH].encode("utf-8", "replace")
    name = PurePosixPath(line.file).name
    same_name = (file for file in _list_files(folder) if PurePosixPath(file).name == name)
    for file in sorted(same_name, key=lambda file: file != line.file):
        with (folder / SOURCES / file).open("rb") as stream:
            numbers = [number for number, text in enumerate(stream, 1) if prefix in text]
        # The text of a JSON or YAML object is a summary, which only its former line number can find.
        numbers = [*filter(None, [line.line]), *numbers[:MAX_CITED_LINES]]
        texts = read_original_lines(folder, [f"{file}:{number}" for number in numbers])
        for number in numbers:
            if texts.get(f"{file}:{number}") == line.text:
                return replace(line, file=file, line=number)
    return replace(line, line=None)


def mask_conversation(texts: Iterable[str]) -> list[str]:
    """Mask the texts of consecutive notes together. They may come from a chat, in which a reply can be a password."""
    lines = [" ".join(text.split()) for text in texts]
    return mask_like_evidence("\n".join(lines)).split("\n") if lines else []
