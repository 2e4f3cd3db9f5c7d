"""Gather clock evidence from log records in one pass, then solve for the clock corrections."""

from __future__ import annotations

import math
import re
import time
from collections import defaultdict
from collections.abc import Callable
from typing import TYPE_CHECKING

from meshlab.incident.clocks.constraints.interface import Witness
from meshlab.incident.clocks.constraints.table import WITNESSES
from meshlab.incident.clocks.corrected_time import Settled
from meshlab.incident.clocks.dates import Given
from meshlab.incident.clocks.observations import Ledger, Moment
from meshlab.incident.clocks.solve import ClockSolver
from meshlab.incident.clocks.streams import Stream, Stretch
from meshlab.incident.clocks.zones import QUARTER_S
from meshlab.incident.clocks.zones import zone as zone_of
from meshlab.incident.parse.records import Piece, Run
from meshlab.incident.parse.timestamps import offset

if TYPE_CHECKING:
    import numpy as np
    import pyarrow as pa

_Form = tuple[int, str, float] | int
"""A timestamp's nesting depth. For an incomplete timestamp, also its missing field and resolution."""

_ZONE = re.compile(r"UTC|[+-]\d\d:?\d\d")
"""Excludes abbreviations such as ``CST``, which name several zones."""


class Clocks:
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
        self._zone = zone_of(zone)
        self._year = year
        self._now = time.time() if now is None else now
        self._ledger = Ledger()
        self._streams: dict[tuple[str, str], dict[_Form, Stream]] = defaultdict(dict)
        self._names: set[str] = set()
        self._headers: dict[str, float] = {}
        self._kinds: dict[str, list[Witness]] = defaultdict(list)
        self._words: dict[str, list[Witness]] = defaultdict(list)
        for extractor in (kind() for kind in WITNESSES):
            for kind in extractor.kinds:
                self._kinds[kind].append(extractor)
            if extractor.program:
                self._words[extractor.program].append(extractor)

    def see(self, piece: Piece, source: str, machine: str = "") -> str:
        """Process a record and return the stretch name to pass to `ClockCorrections.correct`.

        The innermost timestamp is used. Records must be added in their order within the source.

        Parameters
        ----------
        source
            The file that contains the record.
        machine
            Any name of the machine that wrote the timestamp, or empty if unknown.
        """
        innermost = None
        for depth, layer in reversed(tuple(enumerate((*piece.outer, piece.said)))):
            if timestamp := layer.stamp:
                stretch = self._stream(piece, depth, source, machine).read(
                    timestamp.seconds, piece.line, piece.lines
                )
                reading = Moment(stretch, timestamp.seconds, timestamp.resolution, piece.line)
                if innermost and innermost.stretch.stream.samples(reading.seconds - innermost.seconds):
                    self._ledger.same(innermost, reading)
                innermost = innermost or reading
        if innermost is None:
            self._undated(piece, source, machine)
            return ""
        self._show(piece, innermost)
        return innermost.stretch.name

    def follow(self, run: Run, source: str, machine: str = "") -> pa.Array:
        """Process a batch of records. This is the vectorized form of `add_record`."""
        import numpy as np
        import pyarrow as pa

        scan = run.glances
        line = run.block.number + run.begin
        codes = scan.codes[run.some]
        seconds = np.stack((scan.seconds[run.some], scan.outer_seconds[run.some]))
        # Layer 0 is the program's own timestamp, and layer 1 that of the container runtime.
        stream_masks: dict[Stream, np.ndarray] = defaultdict(lambda: np.zeros((len(scan.shapes), 2), bool))
        for first in sorted(np.unique(codes, return_index=True)[1].tolist()):
            entry = run.piece(run.begin + first)
            for layer, depth in enumerate(range(len(entry.outer), -1, -1)):
                stream_masks[self._stream(entry, depth, source, machine)][codes[first], layer] = True
        stretches: list[Stretch] = []
        stretch_indices = np.full(seconds.shape, -1, np.int32)
        for stream, mask in stream_masks.items():
            rows, layers = mask[codes].nonzero()
            new_stretches, counts = stream.read_many(seconds[layers, rows], rows + line)
            stretch_indices[layers, rows] = np.repeat(np.arange(len(new_stretches)) + len(stretches), counts)
            stretches += new_stretches

        def build_reading(place: int, layer: int) -> Moment:
            shape = scan.shapes[codes[place]]
            resolution = (shape.outer if layer and shape.outer else shape).resolution
            return Moment(
                stretches[stretch_indices[layer, place]], seconds.item(layer, place), resolution, line + place
            )

        layer_differences = seconds[1] - seconds[0]
        for row in np.flatnonzero(stretch_indices[1] >= 0).tolist():
            if stretches[stretch_indices.item(row)].stream.samples(layer_differences.item(row)):
                self._ledger.same(build_reading(row, 0), build_reading(row, 1))
        for row in self._worth_a_look(run).tolist():
            self._show(run.piece(run.begin + row), build_reading(row, 0))
        return (
            pa.array([stretch.name for stretch in stretches])
            .dictionary_encode()
            .take(pa.array(stretch_indices[0]))
        )

    def _worth_a_look(self, run: Run) -> np.ndarray:
        """Return the indices of the rows that `_extract_constraints` may use."""
        import numpy as np
        import pyarrow as pa
        import pyarrow.compute as compute

        shapes = run.glances.shapes
        codes = run.glances.codes[run.some]
        observations = self._ledger
        windows = []
        for shape in shapes:
            if shape.kind in self._kinds:
                windows.append(math.inf)
            elif shape.kind:
                windows.append(observations.of_note.window)
            else:
                windows.append(0.0 if shape.level == "debug" else observations.others.window)
        wanted = run.glances.seconds[run.some] % QUARTER_S < np.array(windows)[codes]
        for program, extractors in self._words.items():
            from_program = np.array([shape.program == program and not shape.kind for shape in shapes])[codes]
            if from_program.any():
                lines = run.block.array(run.begin, run.end).filter(pa.array(from_program))
                matches = compute.match_substring_regex(
                    lines, "|".join(extractor.words for extractor in extractors)
                )
                wanted[from_program] |= matches.to_numpy(zero_copy_only=False)
        return np.flatnonzero(wanted)

    def _show(self, piece: Piece, at: Moment) -> None:
        """Pass a timestamped record to the matching extractors and to the duplicate line index."""
        record = piece.said
        observations = self._ledger
        into_quarter_s = at.seconds % QUARTER_S
        if record.kind:
            extractors = self._kinds.get(record.kind, ())
            if extractors or into_quarter_s < observations.of_note.window:
                record = piece.words()
                for extractor in extractors:
                    extractor.look(record, at, observations)
                observations.stands(record.text, at, observations.of_note)
            return
        for extractor in self._words.get(record.program, ()):
            if re.search(extractor.words, record.text):
                extractor.look(record, at, observations)
        if into_quarter_s < observations.others.window and record.level != "debug":
            observations.stands(piece.words().text, at, observations.others)

    def _undated(self, piece: Piece, source: str, machine: str) -> None:
        """Extract time zone headers and clock measurements from a record without a timestamp."""
        zone = str(piece.said.fields.get("zone", "")) if piece.said.program == "journald" else ""
        if _ZONE.fullmatch(zone):
            self._headers[source] = offset(zone)
        if machine:
            reading = Moment(self._ledger.clock(machine, source), 0.0, 0.0, piece.line)
            for extractor in self._kinds.get(piece.said.kind, ()):
                if extractor.undated:
                    extractor.look(piece.said, reading, self._ledger)

    def _stream(self, piece: Piece, depth: int, source: str, machine: str) -> Stream:
        """Return the stream of the timestamp at this depth of a record, creating it if necessary."""
        record = piece.outer[depth] if depth < len(piece.outer) else piece.said
        assert record.stamp is not None
        _, resolution, missing = record.stamp
        streams = self._streams[source, machine]
        form = (depth, missing, resolution) if missing else depth
        if (stream := streams.get(form)) is None:
            host_added = bool(record.inner) or (missing == "year" and resolution == 1.0)
            stream = Stream(source, machine, self._names, missing, resolution, piece.said.program, host_added)
            streams[form] = stream
        return stream

    def settled(self, called: Callable[[str], str] = str) -> Settled:
        """Compute the corrections for all records added so far.

        Parameters
        ----------
        resolve_name
            Maps a machine's name, address or ID to its component name.
        """
        streams = [stream for shapes in self._streams.values() for stream in shapes.values()]
        solver = ClockSolver(streams, self._ledger, called)
        return solver.settled(Given(self._zone, self._year, self._now, self._headers))
