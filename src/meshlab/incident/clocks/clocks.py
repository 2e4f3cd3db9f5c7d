"""Gather clock evidence from log records in one pass, then solve for the clock corrections."""

from __future__ import annotations

import math
import re
import time
from collections import defaultdict
from collections.abc import Callable
from typing import TYPE_CHECKING

from meshlab.incident.clocks.constraints.interface import ConstraintExtractor
from meshlab.incident.clocks.constraints.table import EXTRACTORS
from meshlab.incident.clocks.corrected_time import ClockCorrections
from meshlab.incident.clocks.dates import DateHints, GivenZone
from meshlab.incident.clocks.observations import ClockObservations, ClockReading
from meshlab.incident.clocks.solve import ClockSolver
from meshlab.incident.clocks.streams import TimestampSection, TimestampStream
from meshlab.incident.clocks.zones import QUARTER_HOUR_S, parse_zone
from meshlab.incident.parse.located import LineRun, LocatedRecord
from meshlab.incident.parse.timestamps import parse_utc_offset

if TYPE_CHECKING:
    import numpy as np
    import pyarrow as pa

_TimestampFormat = tuple[int, str, float] | int
"""A timestamp's nesting depth. For an incomplete timestamp, also its missing field and resolution."""

_UNAMBIGUOUS_ZONE_PATTERN = re.compile(r"UTC|[+-]\d\d:?\d\d")
"""Excludes abbreviations such as ``CST``, which name several zones."""


class ClockAligner:
    """Align the logs of many programs and machines on one time axis.

    Parameters
    ----------
    zone, year
        Defaults for timestamps whose zone or year cannot be inferred, such as ``Europe/Berlin`` and 2026.
    now
        The current Unix time. Without any other hint, the latest possible year is assumed.

    Raises
    ------
    InputError
        The time zone is unknown.
    """

    def __init__(self, zone: str = "", year: int | None = None, *, now: float | None = None) -> None:
        self._zone = parse_zone(zone)
        self._year = year
        self._now = time.time() if now is None else now
        self._observations = ClockObservations()
        self._streams: dict[tuple[str, str], dict[_TimestampFormat, TimestampStream]] = defaultdict(dict)
        # The section names in use, shared by all streams to keep them unique.
        self._names: set[str] = set()
        # The UTC offset in seconds that a journald header states, by source file.
        self._header_offsets: dict[str, float] = {}
        self._file_zones: dict[str, GivenZone] = {}
        self._containers: set[str] = set()
        self._has_local_table = False
        self._extractors_by_kind: dict[str, list[ConstraintExtractor]] = defaultdict(list)
        self._extractors_by_program: dict[str, list[ConstraintExtractor]] = defaultdict(list)
        for extractor in (kind() for kind in EXTRACTORS):
            for kind in extractor.kinds:
                self._extractors_by_kind[kind].append(extractor)
            if extractor.program:
                self._extractors_by_program[extractor.program].append(extractor)

    def describe_log(self, source: str, stated_zone: str, *, is_container: bool) -> None:
        """Give a log the zone that the statement has for it, if any. The default zone never moves a container's log."""
        if get_offset := parse_zone(stated_zone):
            self._file_zones[source] = GivenZone(get_offset, f"the statement gives it the zone {stated_zone}")
        if is_container:
            self._containers.add(source)

    def describe_table(self, source: str, zone: str, offset_s: float, *, is_default: bool) -> None:
        """Record that a table's times were converted from a zone, which may be the default one, to a fixed offset."""
        self._file_zones[source] = GivenZone(lambda local, fold: offset_s, f"read in the zone {zone}")
        self._has_local_table |= is_default

    def add_record(self, entry: LocatedRecord, source: str, machine: str = "") -> str:
        """Process a record and return the section name to pass to `ClockCorrections.correct`.

        The innermost timestamp is used. Records must be added in their order within the source.

        Parameters
        ----------
        source
            The file that contains the record.
        machine
            Any name of the machine that wrote the timestamp, or empty if unknown.
        """
        innermost = None
        for depth, layer in reversed(tuple(enumerate((*entry.wrappers, entry.record)))):
            if timestamp := layer.timestamp:
                section = self._get_stream(entry, depth, source, machine).read(
                    timestamp.seconds, entry.line, entry.lines
                )
                reading = ClockReading(section, timestamp.seconds, timestamp.resolution, entry.line)
                if innermost and innermost.section.stream.sample_pair(reading.seconds - innermost.seconds):
                    self._observations.add_simultaneous(innermost, reading)
                innermost = innermost or reading
        if innermost is None:
            self._extract_undated(entry, source, machine)
            return ""
        self._extract_constraints(entry, innermost)
        return innermost.section.name

    def add_batch(self, run: LineRun, source: str, machine: str = "") -> pa.Array:
        """Process a batch of records. This is the vectorized form of `add_record`."""
        import numpy as np
        import pyarrow as pa

        line_matches = run.matches
        line = run.block.number + run.begin
        shape_codes = line_matches.codes[run.indices]
        seconds = np.stack((line_matches.seconds[run.indices], line_matches.outer_seconds[run.indices]))
        # Layer 0 is the program's own timestamp, and layer 1 that of the container runtime.
        stream_masks: dict[TimestampStream, np.ndarray] = defaultdict(
            lambda: np.zeros((len(line_matches.shapes), 2), bool)
        )
        for first_row in sorted(np.unique(shape_codes, return_index=True)[1].tolist()):
            entry = run.build_record(run.begin + first_row)
            for layer, depth in enumerate(range(len(entry.wrappers), -1, -1)):
                stream_masks[self._get_stream(entry, depth, source, machine)][
                    shape_codes[first_row], layer
                ] = True
        sections: list[TimestampSection] = []
        section_indices = np.full(seconds.shape, -1, np.int32)
        for stream, mask in stream_masks.items():
            rows, layers = mask[shape_codes].nonzero()
            new_sections, counts = stream.read_many(seconds[layers, rows], rows + line)
            section_indices[layers, rows] = np.repeat(np.arange(len(new_sections)) + len(sections), counts)
            sections += new_sections

        def build_reading(row: int, layer: int) -> ClockReading:
            shape = line_matches.shapes[shape_codes[row]]
            resolution = (shape.outer if layer and shape.outer else shape).resolution
            return ClockReading(
                sections[section_indices[layer, row]], seconds.item(layer, row), resolution, line + row
            )

        layer_differences = seconds[1] - seconds[0]
        for row in np.flatnonzero(section_indices[1] >= 0).tolist():
            if sections[section_indices.item(row)].stream.sample_pair(layer_differences.item(row)):
                self._observations.add_simultaneous(build_reading(row, 0), build_reading(row, 1))
        for row in self._select_relevant_rows(run).tolist():
            self._extract_constraints(run.build_record(run.begin + row), build_reading(row, 0))
        return (
            pa.array([section.name for section in sections])
            .dictionary_encode()
            .take(pa.array(section_indices[0]))
        )

    def _select_relevant_rows(self, run: LineRun) -> np.ndarray:
        """Return the indices of the rows that `_extract_constraints` may use."""
        import numpy as np
        import pyarrow as pa
        import pyarrow.compute as compute

        shapes = run.matches.shapes
        codes = run.matches.codes[run.indices]
        observations = self._observations
        windows = []
        for shape in shapes:
            if shape.kind in self._extractors_by_kind:
                windows.append(math.inf)
            elif shape.kind:
                windows.append(observations.classified_lines.window)
            else:
                windows.append(0.0 if shape.level == "debug" else observations.unclassified_lines.window)
        is_relevant = run.matches.seconds[run.indices] % QUARTER_HOUR_S < np.array(windows)[codes]
        for program, extractors in self._extractors_by_program.items():
            from_program = np.array([shape.program == program and not shape.kind for shape in shapes])[codes]
            if from_program.any():
                lines = run.block.to_arrow(run.begin, run.end).filter(pa.array(from_program))
                matches = compute.match_substring_regex(
                    lines, "|".join(extractor.text_pattern for extractor in extractors)
                )
                is_relevant[from_program] |= matches.to_numpy(zero_copy_only=False)
        return np.flatnonzero(is_relevant)

    def _extract_constraints(self, entry: LocatedRecord, reading: ClockReading) -> None:
        """Pass a timestamped record to the matching extractors and to the duplicate line index."""
        record = entry.record
        observations = self._observations
        into_quarter_s = reading.seconds % QUARTER_HOUR_S
        if record.kind:
            extractors = self._extractors_by_kind.get(record.kind, ())
            if extractors or into_quarter_s < observations.classified_lines.window:
                record = entry.parse_fully()
                for extractor in extractors:
                    extractor.extract(record, reading, observations)
                observations.add_line(record.text, reading, observations.classified_lines)
            return
        for extractor in self._extractors_by_program.get(record.program, ()):
            if re.search(extractor.text_pattern, record.text):
                extractor.extract(record, reading, observations)
        if into_quarter_s < observations.unclassified_lines.window and record.level != "debug":
            observations.add_line(entry.parse_fully().text, reading, observations.unclassified_lines)

    def _extract_undated(self, entry: LocatedRecord, source: str, machine: str) -> None:
        """Extract time zone headers and clock measurements from a record without a timestamp."""
        zone = str(entry.record.fields.get("zone", "")) if entry.record.program == "journald" else ""
        if _UNAMBIGUOUS_ZONE_PATTERN.fullmatch(zone):
            self._header_offsets[source] = parse_utc_offset(zone)
        if machine:
            reading = ClockReading(self._observations.get_clock(machine, source), 0.0, 0.0, entry.line)
            for extractor in self._extractors_by_kind.get(entry.record.kind, ()):
                if extractor.accepts_undated:
                    extractor.extract(entry.record, reading, self._observations)

    def _get_stream(self, entry: LocatedRecord, depth: int, source: str, machine: str) -> TimestampStream:
        """Return the stream of the timestamp at this depth of a record, creating it if necessary."""
        record = entry.wrappers[depth] if depth < len(entry.wrappers) else entry.record
        assert record.timestamp is not None
        _, resolution, missing_field = record.timestamp
        streams = self._streams[source, machine]
        timestamp_format = (depth, missing_field, resolution) if missing_field else depth
        if (stream := streams.get(timestamp_format)) is None:
            # A wrapper's timestamp, or one in syslog format (no year, whole seconds), was added by the host.
            host_added = bool(record.wrapped_line) or (missing_field == "year" and resolution == 1.0)
            stream = TimestampStream(
                source, machine, self._names, missing_field, resolution, entry.record.program, host_added
            )
            streams[timestamp_format] = stream
        return stream

    def solve(self, resolve_name: Callable[[str], str] = str) -> ClockCorrections:
        """Compute the corrections for all records added so far.

        Parameters
        ----------
        resolve_name
            Maps a machine's name, address or ID to its component name.
        """
        streams = [stream for by_format in self._streams.values() for stream in by_format.values()]
        solver = ClockSolver(streams, self._observations, resolve_name)
        hints = DateHints(
            zone=self._zone,
            year=self._year,
            now=self._now,
            headers=self._header_offsets,
            files=self._file_zones,
            containers=self._containers,
            has_local_table=self._has_local_table,
        )
        return solver.solve(hints)
