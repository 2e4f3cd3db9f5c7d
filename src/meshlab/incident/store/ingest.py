"""Ingest saved logs: parse them, store the records, resolve machine names and align the clocks."""

import math
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import Any

from meshlab.base.errors import Problem
from meshlab.base.parsing.archives.walker import StreamedFile
from meshlab.base.parsing.streams import ByteStream
from meshlab.incident.clocks import ClockAligner
from meshlab.incident.clocks.file_zones import FileZones, is_container_log
from meshlab.incident.collect.files import EvidenceFile, UnreadFile, open_evidence
from meshlab.incident.collect.files.earlier import EarlierEvidence
from meshlab.incident.collect.files.layouts import find_node_folders, infer_node_file_origin
from meshlab.incident.collect.files.masking.copies import iter_chunks
from meshlab.incident.parse.located import OBJECT, SECTION, UNPARSED, LineCounts, LineRun, LocatedRecord
from meshlab.incident.parse.names import NameResolver
from meshlab.incident.parse.parallel import ParsedFile, parse_files
from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.parse.parsers.snapshot import SnapshotParser
from meshlab.incident.store.chats import ChatExports, Period, choose_period
from meshlab.incident.store.documents import DocumentReader, parse_notes_file
from meshlab.incident.store.events import format_rfc3339
from meshlab.incident.store.origin import infer_file_origin, infer_section_origin
from meshlab.incident.store.overlaps import RepeatedEntries, count_repeated_lines
from meshlab.incident.store.resolution import read_extent, resolve_entries
from meshlab.incident.store.rows import UNBOUNDED_WINDOW
from meshlab.incident.store.snapshot import FileObjects
from meshlab.incident.store.spans import RING_BUFFER_BYTES, estimate_capture_time
from meshlab.incident.store.store import (
    ENTRIES_FILE,
    ParquetRowWriter,
    StoredEntry,
    make_entry,
    make_entry_columns,
    read_batches,
)
from meshlab.model import InputError, Topology

_MAX_PROBLEMS = 20
Progress = Callable[[str], None]
"""Called with the name of each file before it is read."""


@dataclass(frozen=True)
class IngestResult:
    """The result of `ingest`.

    Attributes
    ----------
    tallies
        The line counts of each file.
    not_read
        The skipped files, with reasons.
    clocks
        A summary of each clock.
    names
        The machine aliases.
    sources
        The copied files.
    contradictions
        Lines whose timestamps conflict.
    objects
        The snapshot records in each file.
    assumed_zones
        The timestamp streams whose time zone is a guess.
    zones, zone_warnings
        The zones that the user gave, and the warnings about them.
    input_count, skipped_inputs
        How many of the inputs are stored, and why others are not. Earlier evidence does not count.
    """

    folder: Path
    tallies: Mapping[str, LineCounts]
    not_read: Sequence[UnreadFile]
    clocks: Sequence[Mapping[str, Any]]
    names: NameResolver = field(repr=False)
    sources: Sequence[EvidenceFile] = field(default=(), repr=False)
    contradictions: Sequence[str] = ()
    objects: Sequence[FileObjects] = field(default=(), repr=False)
    assumed_zones: frozenset[str] = field(default=frozenset(), repr=False)
    zones: FileZones = field(default_factory=FileZones, repr=False)
    zone_warnings: Sequence[str] = ()
    input_count: int = 0
    skipped_inputs: Sequence[UnreadFile] = field(default=(), repr=False)

    @cached_property
    def captured_at(self) -> float:
        """When the evidence ends in Unix seconds, or NaN if it has no timestamp."""
        return estimate_capture_time(self.folder, self.assumed_zones) or math.nan


def ingest(
    paths: Sequence[str | Path],
    folder: Path,
    *,
    topology: Topology | None = None,
    aliases: Mapping[str, str] | None = None,
    zone: str = "",
    year: int | None = None,
    progress: Progress | None = None,
    requested: Period = UNBOUNDED_WINDOW,
    stated: Period | None = None,
    file_zones: Mapping[str, str] | None = None,
    destination: Path | None = None,
    earlier: EarlierEvidence | None = None,
) -> IngestResult:
    """Read files, folders, archives and standard input (``-``) into a scratch folder.

    Parameters
    ----------
    topology
        The cluster design. Without it, machines are inferred from the evidence.
    aliases
        User-supplied aliases, such as ``{"i-0a1b9c3d4e5f60718": "master-2"}``.
    zone, year
        Defaults for timestamps that lack them, if they cannot be inferred.
    requested, stated
        The period of the analysis and that of the statement, in Unix seconds. They select the messages of a chat.
    file_zones
        The zones of single files, by the names that the statement uses.
    destination, earlier
        See `open_evidence`.

    Raises
    ------
    InputError
        The disk has too little space.
    """
    names = NameResolver(topology, aliases)
    clocks = ClockAligner(zone=zone, year=year)
    line_counts: dict[str, LineCounts] = {}
    objects: list[FileObjects] = []
    zones = FileZones(zone, file_zones or {})
    chats = ChatExports(zones)
    sources = open_evidence(paths, folder, divert=chats.take, destination=destination, earlier=earlier)
    # Stored excerpts of chats are added last, as new ones are, because notes must not widen the period.
    stored_chats = find_chats(sources.copied)
    files = [source for source in sources if source.name not in stored_chats]
    nodes = find_node_folders(source.name for source in files)
    reader = DocumentReader(zones, clocks)
    repeats = RepeatedEntries()
    near = next(filter(math.isfinite, stated or requested), 0.0)
    documents = {
        source.name: repeats.remove(document, near, zones.find(source.name))
        for source in files
        if (document := reader.read(source))
    }
    logs = [source for source in files if source.name not in documents]
    repeated_counts = count_repeated_lines(logs)
    for log in logs:
        is_container = is_container_log(log.name, log.origin)
        clocks.describe_log(log.name, zones.find_stated(log.name), is_container=is_container)
    with (
        ParquetRowWriter(folder / ENTRIES_FILE, StoredEntry) as writer,
        closing(parse_files(logs, folder)) as parsed_logs,
    ):
        for source, records, counts in (documents.get(file.name) or next(parsed_logs) for file in files):
            if progress:
                progress(source.name)
            metadata = infer_node_file_origin(source.name, nodes) or source.origin
            objects.append(FileObjects(source, counts))
            _store_file(
                records,
                objects[-1],
                metadata,
                writer=writer,
                names=names,
                clocks=clocks,
                repeated_count=repeated_counts[source.name],
            )
            line_counts[source.name] = counts
    names.finalize()
    corrections = clocks.solve(lambda name: names.resolve(name).component)
    resolve_entries(folder, names, corrections)
    if chats.has_files or stored_chats:
        _, earliest, latest = read_extent(folder)
        period = choose_period(requested, stated, (earliest, latest))
        sources.add_excerpts(*chats.select(period))
        near = next(filter(math.isfinite, period), near)
        excerpts = [source for source in sources.copied if source.name not in line_counts]
        notes = (repeats.remove(parse_notes_file(one), near, zones.find(one.name)) for one in excerpts)
        line_counts |= _append_notes(folder, notes)
        resolve_entries(folder, names, corrections)
    skipped = (*sources.not_read, *reader.skipped)
    copied = tuple(sources.copied)
    unmatched = zones.list_unmatched([*line_counts, *(file.name for file in skipped)])
    return IngestResult(
        folder,
        line_counts,
        skipped,
        corrections.summarize(),
        names,
        copied,
        corrections.contradictions,
        objects,
        corrections.assumed_zones,
        zones,
        (*unmatched, *reader.warnings.values(), *corrections.zone_warnings),
        sources.input_count,
        tuple(sources.skipped),
    )


def find_chats(copies: Iterable[EvidenceFile]) -> set[str]:
    """Return the names of the copies that are chats, or excerpts of them."""
    files = (StreamedFile((copy.name,), ByteStream(iter_chunks(copy.path)), copy.size) for copy in copies)
    return {file.names[0] for file in files if ChatExports(FileZones()).take(file)}


def _store_file(
    records: Iterable[LocatedRecord | LineRun],
    objects: FileObjects,
    metadata: Mapping[str, str],
    *,
    writer: ParquetRowWriter[StoredEntry],
    names: NameResolver,
    clocks: ClockAligner,
    repeated_count: int,
) -> None:
    """Store the records of one file, and pass them to `objects`, `names` and `clocks`.

    The events in its first `repeated_count` lines are not stored, because another file has them.
    """
    source = objects.source
    file = source.name
    origin = infer_file_origin(metadata)
    command = metadata.get("command", "")
    is_listing = command in ("talosctl processes", "talosctl mounts", "talosctl support")
    is_ring_buffer = source.size > RING_BUFFER_BYTES and "program" in metadata
    for entry in records:
        if isinstance(entry, LineRun):
            columns = make_entry_columns(entry, file, clocks.add_batch(entry, file, origin.clock), origin)
            first_line = entry.block.number + entry.begin
            writer.add_columns([column[max(repeated_count + 1 - first_line, 0) :] for column in columns])
            continue
        if entry.reader == SnapshotParser.name:
            entry = entry._replace(form=OBJECT)
        elif entry.form == SECTION:
            marker = entry.record.fields
            origin = infer_section_origin(marker, names) if marker else infer_file_origin(metadata)
        elif entry.form == UNPARSED and (
            is_listing or (is_ring_buffer and entry.line == 1 and not entry.record.timestamp)
        ):
            # Neither a script in a process list nor the remnant of an overwritten line reports a failure.
            entry = entry._replace(record=LogRecord(entry.record.text, level="debug" if is_listing else ""))
        if entry.record.state is not None:
            objects.add(entry.record.state, entry.line)
        machine = _get_wrapper_host(entry) if entry.wrappers else ""
        names.observe(entry.record, machine, origin.subject, file)
        clock = clocks.add_record(entry, file, machine or origin.clock)
        if entry.line <= repeated_count and entry.form not in (OBJECT, SECTION):
            continue
        writer.add(make_entry(entry, file, clock, origin._replace(writer=machine) if machine else origin))


def _append_notes(folder: Path, notes: Iterable[ParsedFile]) -> dict[str, LineCounts]:
    """Rewrite a finished store with the entries of these notes added, and return their line counts."""
    line_counts = {}
    with ParquetRowWriter(folder / ENTRIES_FILE, StoredEntry) as writer:
        for batch in read_batches(folder / ENTRIES_FILE, StoredEntry._fields):
            writer.add_columns(batch.columns)
        for source, records, counts in notes:
            line_counts[source.name] = counts
            for record in records:
                assert isinstance(record, LocatedRecord)
                writer.add(make_entry(record, source.name, "", infer_file_origin({})))
    return line_counts


def _get_wrapper_host(entry: LocatedRecord) -> str:
    """Return the outermost wrapper's subject, which identifies the clock that wrote the line."""
    return next((layer.subject for layer in entry.wrappers if layer.subject), "")


def require_stored_input(ingested: IngestResult, paths: Sequence[Path]) -> None:
    """Raise `InputError`, with the reasons, if no file of `paths` could be read."""
    if not ingested.input_count:
        problems = [Problem(file.name, 0, 0, file.reason) for file in ingested.skipped_inputs[:_MAX_PROBLEMS]]
        raise InputError(problems or [Problem(str(path), 0, 0, "contains nothing to read") for path in paths])


def require_lines_in_window(ingested: IngestResult, within: tuple[float, float]) -> None:
    """Check that the logs overlap the period to analyze.

    Raises
    ------
    InputError
        All timestamps are before the period, or all are after it.
    """
    _, earliest, latest = read_extent(ingested.folder)
    if math.isfinite(earliest) and (latest < within[0] or within[1] < earliest):
        hint = f"the logs cover {format_rfc3339(earliest)} to {format_rfc3339(latest)}"
        raise InputError.single("--since, --until", "no log line falls in that period", hint)


def summarize_ingest(
    ingested: IngestResult, within: tuple[float, float] = UNBOUNDED_WINDOW
) -> dict[str, Any]:
    """Return the document that `meshlab incident ingest --json` prints.

    ``cut`` is present if the logs extend beyond the requested period.
    """
    components, earliest, latest = read_extent(ingested.folder)
    is_clipped = math.isfinite(earliest) and (earliest < within[0] or within[1] < latest)
    earliest = max(earliest, within[0])
    latest = min(latest, within[1])
    if latest < earliest:
        earliest = math.inf
        latest = -math.inf
    return {
        "files": [
            {
                "path": name,
                "formats": sorted(counts.formats),
                "lines": counts.lines,
                "rows": counts.rows,
                "blank": counts.blank,
                "not_understood": counts.not_understood,
                "parser_errors": dict(sorted(counts.parser_errors.items())),
            }
            for name, counts in ingested.tallies.items()
        ],
        "unread": [{"path": skipped.name, "why": skipped.reason} for skipped in ingested.not_read],
        "clocks": ingested.clocks,
        "contradictions": list(ingested.contradictions),
        "components": components,
        "from": format_rfc3339(earliest),
        "to": format_rfc3339(latest),
        **({"cut": True} if is_clipped else {}),
    }
