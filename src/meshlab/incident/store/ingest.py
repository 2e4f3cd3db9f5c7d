"""Ingest saved logs: parse them, store the records, resolve machine names and align the clocks."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any

from meshlab.incident.clocks import Clocks
from meshlab.incident.collect.files import NotRead, Source, opened
from meshlab.incident.collect.files.places import about_node_file, node_folders
from meshlab.incident.parse.names import Names
from meshlab.incident.parse.parallel import readings
from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.parse.parsers.snapshot import SavedSnapshot
from meshlab.incident.parse.records import OBJECT, SECTION, UNPARSED, LineCounts, Piece, Run
from meshlab.incident.store.conclusions import conclude, span
from meshlab.incident.store.events import rfc3339
from meshlab.incident.store.origin import file_origin, section_origin
from meshlab.incident.store.rows import ALWAYS
from meshlab.incident.store.snapshot import FileObjects
from meshlab.incident.store.spans import RING_BUFFER
from meshlab.incident.store.store import FILE, Entry, Writer, entries, entry
from meshlab.model import InputError

if TYPE_CHECKING:
    from meshlab.model import Topology

Progress = Callable[[str], None]
"""Called with the name of each file before it is read."""


@dataclass(frozen=True)
class Ingested:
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
    """

    folder: Path
    tallies: Mapping[str, LineCounts]
    not_read: Sequence[NotRead]
    clocks: Sequence[Mapping[str, Any]]
    names: Names = field(repr=False)
    sources: Sequence[Source] = field(default=(), repr=False)
    contradictions: Sequence[str] = ()
    objects: Sequence[FileObjects] = field(default=(), repr=False)


def ingest(
    paths: Sequence[str | Path],
    folder: Path,
    *,
    topology: Topology | None = None,
    given: Mapping[str, str] | None = None,
    zone: str = "",
    year: int | None = None,
    progress: Progress | None = None,
) -> Ingested:
    """Read files, folders, archives and standard input (``-``) into an incident folder.

    Parameters
    ----------
    topology
        The cluster design. Without it, machines are inferred from the evidence.
    aliases
        User-supplied aliases, such as ``{"i-0a1b9c3d4e5f60718": "master-2"}``.
    zone, year
        Defaults for timestamps that lack them, if they cannot be inferred.

    Raises
    ------
    InputError
        The folder is already used for something else.
    """
    names = Names(topology, given)
    clocks = Clocks(zone=zone, year=year)
    line_counts: dict[str, LineCounts] = {}
    objects: list[FileObjects] = []
    sources = opened(paths, folder)
    files = list(sources)
    nodes = node_folders(source.name for source in files)
    with Writer(folder / FILE, Entry) as writer, closing(readings(files, folder)) as parsed_files:
        for source, records, counts in parsed_files:
            if progress:
                progress(source.name)
            metadata = about_node_file(source.name, nodes) or source.about
            objects.append(FileObjects(source, counts))
            _store(records, objects[-1], metadata, writer, names, clocks)
            line_counts[source.name] = counts
    names.settle()
    aligned = clocks.settled(lambda name: names.meant(name).component)
    conclude(folder, names, aligned)
    skipped = tuple(sources.not_read)
    copied = tuple(sources.kept)
    return Ingested(
        folder, line_counts, skipped, aligned.told(), names, copied, aligned.contradictions, objects
    )


def _store(
    pieces: Iterable[Piece | Run],
    objects: FileObjects,
    about: Mapping[str, str],
    writer: Writer[Entry],
    names: Names,
    clocks: Clocks,
) -> None:
    """Store the records of one file, and pass them to `objects`, `names` and `clocks`."""
    source = objects.source
    file = source.name
    origin = file_origin(about)
    command = about.get("command", "")
    listing = command in ("talosctl processes", "talosctl mounts", "talosctl support")
    ring_buffer = source.size > RING_BUFFER and "program" in about
    for located in pieces:
        if isinstance(located, Run):
            writer.put(entries(located, file, clocks.follow(located, file, origin.clock), origin))
            continue
        if located.reader == SavedSnapshot.name:
            located = located._replace(form=OBJECT)
        elif located.form == SECTION:
            origin = section_origin(located.said.fields, names) if located.said.fields else file_origin(about)
        elif located.form == UNPARSED and (
            listing or (ring_buffer and located.line == 1 and not located.said.stamp)
        ):
            # Neither a script in a process list nor the remnant of an overwritten line reports a failure.
            located = located._replace(said=LogRecord(located.said.text, level="debug" if listing else ""))
        if located.said.state is not None:
            objects.add(located.said.state, located.line)
        machine = _machine(located) if located.outer else ""
        names.see(located.said, machine, origin.subject, file)
        clock = clocks.see(located, file, machine or origin.clock)
        writer.add(entry(located, file, clock, origin._replace(writer=machine) if machine else origin))


def _machine(piece: Piece) -> str:
    """Return the outermost wrapper's subject, which identifies the clock that wrote the line."""
    return next((layer.of for layer in piece.outer if layer.of), "")


def insist_on_lines(ingested: Ingested, within: tuple[float, float]) -> None:
    """Check that the logs overlap the period to analyze.

    Raises
    ------
    InputError
        All timestamps are before the period, or all are after it.
    """
    _, earliest, latest = span(ingested.folder)
    if math.isfinite(earliest) and (latest < within[0] or within[1] < earliest):
        hint = f"the logs cover {rfc3339(earliest)} to {rfc3339(latest)}"
        raise InputError.single("--since, --until", "no log line falls in that period", hint)


def told(ingested: Ingested, within: tuple[float, float] = ALWAYS) -> dict[str, Any]:
    """Return the document that `meshlab incident ingest --json` prints."""
    components, earliest, latest = span(ingested.folder)
    clipped = math.isfinite(earliest) and (earliest < within[0] or within[1] < latest)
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
            }
            for name, counts in ingested.tallies.items()
        ],
        "unread": [{"path": skipped.name, "why": skipped.why} for skipped in ingested.not_read],
        "clocks": ingested.clocks,
        "contradictions": list(ingested.contradictions),
        "components": components,
        "from": rfc3339(earliest),
        "to": rfc3339(latest),
        **({"cut": True} if clipped else {}),
    }
