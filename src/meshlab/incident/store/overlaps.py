"""Find what several files of the evidence share, so that it is stored as records only once.

People save a log, a chat or a list of pages again later, and the copies overlap. The files stay whole.
"""

import re
from collections import Counter
from collections.abc import Hashable, Iterator, Sequence
from contextlib import suppress
from itertools import islice, permutations
from mmap import ACCESS_READ, mmap
from typing import BinaryIO

from meshlab.incident.collect.files import EvidenceFile
from meshlab.incident.collect.files.earlier import get_input_name
from meshlab.incident.collect.files.layouts import infer_pod_name
from meshlab.incident.parse.located import LocatedRecord
from meshlab.incident.parse.parallel import ParsedFile
from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.store.notes import Note, read_notes
from meshlab.model import InputError

_COPY_NUMBER_PATTERN = re.compile(r" ?\(\d+\)")
"""A browser numbers a second download, as in ``haproxy (1).log``."""
_TIME_PATTERN = re.compile(rb"\d\d:\d\d:\d\d|\b1\d{9}")
_MIN_DISTINCT_LINES = 3
"""Files with different names must share this many lines. A rotated log can end with the next one's first line."""
_MAX_COMPARED_FILES = 10
"""Each pair of files takes a search. Among more files of one origin, only those with the same name are compared."""
_MAX_STARTS = 100
_MAX_LINE_BYTES = 1 << 20
_SAMPLE_LINES = 50


def count_repeated_lines(logs: Sequence[EvidenceFile]) -> Counter[str]:
    """Return how many of each log's first lines another copy of that log has too.

    Two copies agree from the start of one to the end of either. Equal lines elsewhere are separate events.
    """
    by_writer: dict[Hashable, list[EvidenceFile]] = {}
    for log in logs:
        if log.size:
            by_writer.setdefault((frozenset(log.origin.items()), infer_pod_name(log.name)), []).append(log)
    groups: dict[Hashable, list[EvidenceFile]] = {}
    for writer, files in by_writer.items():
        for log in files:
            name = _get_log_name(log) if len(files) > _MAX_COMPARED_FILES else ""
            groups.setdefault((writer, name), []).append(log)
    counts: Counter[str] = Counter()
    for files in groups.values():
        for (index, log), (other_index, other) in permutations(enumerate(files), 2):
            # Of two copies with the same first line, the earlier file keeps the shared lines.
            shared_count = _count_shared_lines(log, other, first_offset=int(index < other_index))
            counts[log.name] = max(counts[log.name], shared_count)
    return counts


def _get_log_name(log: EvidenceFile) -> str:
    return _COPY_NUMBER_PATTERN.sub("", get_input_name(log.name))


def _count_shared_lines(log: EvidenceFile, other: EvidenceFile, first_offset: int) -> int:
    """Return the number of lines at the start of `log` that repeat `other`, from `first_offset` or later."""
    with (
        log.path.open("rb") as file,
        other.path.open("rb") as other_file,
        mmap(other_file.fileno(), 0, access=ACCESS_READ) as other_text,
    ):
        starts = _iter_offsets(other_text, file.readline(_MAX_LINE_BYTES), first_offset)
        counts = (_compare_lines(file, other_file, start) for start in islice(starts, _MAX_STARTS))
        count = next(filter(None, counts), 0)
        file.seek(0)
        dated_lines = set(filter(_TIME_PATTERN.search, islice(file, min(count, _SAMPLE_LINES))))
    needed = 1 if _get_log_name(log) == _get_log_name(other) else _MIN_DISTINCT_LINES
    return count if len(dated_lines) >= needed else 0


def _iter_offsets(text: mmap, part: bytes, start: int) -> Iterator[int]:
    while (start := text.find(part, start)) >= 0:
        yield start
        start += 1


def _compare_lines(file: BinaryIO, other: BinaryIO, other_offset: int) -> int:
    """Return the number of equal lines until either file ends, or 0 if they differ before that."""
    file.seek(0)
    other.seek(other_offset)
    count = 0
    for line, other_line in zip(file, other, strict=False):
        if line.rstrip(b"\n") != other_line.rstrip(b"\n"):
            is_cut = line.startswith(other_line) or other_line.startswith(line)  # It was saved in mid-line.
            return count if is_cut else 0
        count += 1
    return count


class RepeatedEntries:
    """Removes the notes and the events of pages that an earlier file has. Repetitions within a file stay."""

    def __init__(self) -> None:
        self._seen: set[Hashable] = set()

    def remove(self, parsed: ParsedFile, near: float | None, zone: str) -> ParsedFile:
        """Return a table or notes without such records. For `near` and `zone`, see `read_notes`."""
        source, records, counts = parsed
        entries = [entry for entry in records if isinstance(entry, LocatedRecord)]
        notes: list[Note] = []
        if any(entry.record.kind == "note" for entry in entries):
            with suppress(InputError):  # `add_entries` reports notes that cannot be dated.
                notes = read_notes(source.path, near=near, zone=zone)
        keys: list[Hashable] = [_identify_page_event(entry.record) for entry in entries]
        if len(notes) == len(entries):
            keys = [(note.time, note.text) for note in notes]
        kept = [entry for entry, key in zip(entries, keys, strict=True) if key not in self._seen]
        self._seen.update(filter(None, keys))
        return ParsedFile(source, iter(kept), counts)


def _identify_page_event(record: LogRecord) -> Hashable:
    if "page" in record.fields:
        return record.fields["page"], record.fields["state"], record.timestamp
    return None
