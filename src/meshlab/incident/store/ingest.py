"""Whatever a person saved of an incident becomes rows on one clock, of the cluster's own parts."""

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
    """What was made of a person's files.

    `tallies` says per file what became of its lines, `not_read` which files were not read and why, `clocks` what is
    known of each clock, `contradictions` which lines cannot both be right about time,
    `names` which machine goes by which names; `sources` are the copies, and `objects` the snapshot records in them.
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
    """Reads files, folders, archives and standard input (``-``) into an incident's folder.

    Parameters
    ----------
    topology
        The design; without one, machines are those that the evidence names.
    given
        What the user says of names: ``{"i-0a1b9c3d4e5f60718": "master-2"}``.
    zone, year
        Those of stamps that have none, where the evidence itself does not tell.

    Raises
    ------
    InputError
        The folder is another's.
    """
    names = Names(topology, given)
    clocks = Clocks(zone=zone, year=year)
    tallies: dict[str, LineCounts] = {}
    objects: list[FileObjects] = []
    sources = opened(paths, folder)
    files = list(sources)
    nodes = node_folders(source.name for source in files)
    with Writer(folder / FILE, Entry) as writer, closing(readings(files, folder)) as each:
        for source, pieces, tally in each:
            if progress:
                progress(source.name)
            about = about_node_file(source.name, nodes) or source.about
            objects.append(FileObjects(source, tally))
            _store(pieces, objects[-1], about, writer, names, clocks)
            tallies[source.name] = tally
    names.settle()
    settled = clocks.settled(lambda name: names.meant(name).component)
    conclude(folder, names, settled)
    left = tuple(sources.not_read)
    kept = tuple(sources.kept)
    return Ingested(folder, tallies, left, settled.told(), names, kept, settled.contradictions, objects)


def _store(
    pieces: Iterable[Piece | Run],
    objects: FileObjects,
    about: Mapping[str, str],
    writer: Writer[Entry],
    names: Names,
    clocks: Clocks,
) -> None:
    """Store the records of one file, and show them to `objects`, `names` and `clocks`."""
    source = objects.source
    file = source.name
    origin = file_origin(about)
    command = about.get("command", "")
    listing = command in ("talosctl processes", "talosctl mounts", "talosctl support")
    ring_buffer = source.size > RING_BUFFER and "program" in about
    for piece in pieces:
        if isinstance(piece, Run):
            writer.put(entries(piece, file, clocks.follow(piece, file, origin.clock), origin))
            continue
        if piece.reader == SavedSnapshot.name:
            piece = piece._replace(form=OBJECT)
        elif piece.form == SECTION:
            origin = section_origin(piece.said.fields, names) if piece.said.fields else file_origin(about)
        elif piece.form == UNPARSED and (
            listing or (ring_buffer and piece.line == 1 and not piece.said.stamp)
        ):
            # Neither a script in a process list nor the remnant of an overwritten line reports a failure.
            piece = piece._replace(said=LogRecord(piece.said.text, level="debug" if listing else ""))
        if piece.said.state is not None:
            objects.add(piece.said.state, piece.line)
        machine = _machine(piece) if piece.outer else ""
        names.see(piece.said, machine, origin.subject, file)
        clock = clocks.see(piece, file, machine or origin.clock)
        writer.add(entry(piece, file, clock, origin._replace(writer=machine) if machine else origin))


def _machine(piece: Piece) -> str:
    """Gives whose clock wrote a piece, as far as its own words say: the host around it comes before what it is of."""
    return next((layer.of for layer in piece.outer if layer.of), "")


def insist_on_lines(ingested: Ingested, within: tuple[float, float]) -> None:
    """Refuses a time to be judged of which no line tells.

    Raises
    ------
    InputError
        All lines with a time are from before or after it.
    """
    _, earliest, latest = span(ingested.folder)
    if math.isfinite(earliest) and (latest < within[0] or within[1] < earliest):
        there = f"the logs cover {rfc3339(earliest)} to {rfc3339(latest)}"
        raise InputError.single("--since, --until", "no log line falls in that period", there)


def told(ingested: Ingested, within: tuple[float, float] = ALWAYS) -> dict[str, Any]:
    """Gives what `meshlab incident ingest --json` says."""
    components, earliest, latest = span(ingested.folder)
    cut = math.isfinite(earliest) and (earliest < within[0] or within[1] < latest)
    earliest = max(earliest, within[0])
    latest = min(latest, within[1])
    if latest < earliest:
        earliest = math.inf
        latest = -math.inf
    return {
        "files": [
            {
                "path": name,
                "formats": sorted(tally.formats),
                "lines": tally.lines,
                "rows": tally.rows,
                "blank": tally.blank,
                "not_understood": tally.not_understood,
            }
            for name, tally in ingested.tallies.items()
        ],
        "unread": [{"path": one.name, "why": one.why} for one in ingested.not_read],
        "clocks": ingested.clocks,
        "contradictions": list(ingested.contradictions),
        "components": components,
        "from": rfc3339(earliest),
        "to": rfc3339(latest),
        **({"cut": True} if cut else {}),
    }
