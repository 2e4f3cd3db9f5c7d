"""Sees every piece of evidence once, in its order, and knows afterwards what time it was."""

from __future__ import annotations

import math
import re
import time
from collections import defaultdict
from collections.abc import Callable
from typing import TYPE_CHECKING

from meshlab.incident.clocks.dates import ASIDE_S, Given
from meshlab.incident.clocks.ledger import Ledger, Moment
from meshlab.incident.clocks.settled import Settled
from meshlab.incident.clocks.solve import ClockSolver
from meshlab.incident.clocks.streams import Stream, Stretch
from meshlab.incident.clocks.witnesses.interface import Witness
from meshlab.incident.clocks.witnesses.table import WITNESSES
from meshlab.incident.clocks.zones import QUARTER_S
from meshlab.incident.clocks.zones import zone as zone_of
from meshlab.incident.parse.records import Piece, Run
from meshlab.incident.parse.timestamps import offset

if TYPE_CHECKING:
    import numpy as np
    import pyarrow as pa

_Form = tuple[int, str, float] | int
"""How many layers are around a stamp; where it lacks something also what, and its last place."""

_ZONE = re.compile(r"UTC|[+-]\d\d:?\d\d")
"""Zones that are the same everywhere; ``CST`` is several."""


class Clocks:
    """Lays what many programs wrote on many machines on one clock.

    Parameters
    ----------
    zone, year
        Those of stamps that have none, where the evidence itself does not tell: ``+02:00``, ``Europe/Berlin``; 2026.
    now
        When the evidence is read, in Unix seconds: where nothing at all says a year, it is the last that can be.

    Raises
    ------
    InputError
        There is no such zone.
    """

    def __init__(self, zone: str = "", year: int | None = None, *, now: float | None = None) -> None:
        self._zone, self._year = zone_of(zone), year
        self._now = time.time() if now is None else now
        self._ledger = Ledger()
        self._streams: dict[tuple[str, str], dict[_Form, Stream]] = {}
        self._names: set[str] = set()
        self._headers: dict[str, float] = {}
        self._kinds: dict[str, list[Witness]] = defaultdict(list)
        self._words: dict[str, list[Witness]] = defaultdict(list)
        for witness in (kind() for kind in WITNESSES):
            for kind in witness.kinds:
                self._kinds[kind].append(witness)
            if witness.program:
                self._words[witness.program].append(witness)

    def see(self, piece: Piece, source: str, machine: str = "") -> str:
        """Takes note of a piece; gives the name by which `Settled.interval` knows the clock of its stamp.

        The stamp that counts is the innermost. Pieces must come in the order in which they stand in their source.

        Parameters
        ----------
        source
            Where the piece stands: a file.
        machine
            Whose clock wrote it, by any of its names; empty where that is not known.
        """
        said, outer = piece.said, piece.outer
        stamp, depth = said.stamp, len(outer)
        if stamp is None:
            while depth and stamp is None:
                depth -= 1
                stamp = outer[depth].stamp
            if stamp is None:
                self._undated(piece, source, machine)
                return ""
        seconds, resolution, lacks = stamp
        streams = self._streams.get((source, machine))
        if streams is None:
            streams = self._streams[source, machine] = {}
        shape = (depth, lacks, resolution) if lacks else depth
        stream = streams.get(shape)
        if stream is None:
            stream = streams[shape] = self._stream(piece, depth, source, machine)
        if stream.last <= seconds < stream.edge:
            stream.last = seconds
            stretch = stream.now
        else:
            stretch = stream.read(seconds, piece.line, piece.lines)
        if depth:
            self._aside(piece, depth, stretch, streams)
        self._show(piece, Moment(stretch, seconds, resolution, piece.line))
        return stretch.name

    def follow(self, run: Run, source: str, machine: str = "") -> pa.Array:
        """Takes note of many pieces at once; gives what `see` does for each of them."""
        import numpy as np
        import pyarrow as pa

        codes, seconds = run.glances.codes[run.some], run.glances.seconds[run.some]
        known, firsts = np.unique(codes, return_index=True)
        of_stream: dict[Stream, list[int]] = defaultdict(list)
        for first, code in sorted(zip(firsts.tolist(), known.tolist(), strict=True)):
            of_stream[self._stream_of(run.piece(run.begin + first), source, machine)].append(code)
        stretches: list[Stretch] = []
        which, line = np.empty(len(codes), np.int32), run.block.number + run.begin
        for stream, own in of_stream.items():
            places = np.flatnonzero(np.isin(codes, own))
            found, counts = stream.read_many(seconds[places], places + line)
            which[places] = np.repeat(np.arange(len(found)) + len(stretches), counts)
            stretches += found
        for place in self._worth_a_look(run).tolist():
            piece = run.piece(run.begin + place)
            assert piece.said.stamp is not None
            self._show(piece, Moment(stretches[which[place]], *piece.said.stamp[:2], piece.line))
        return pa.array([one.name for one in stretches]).dictionary_encode().take(pa.array(which))

    def _stream_of(self, piece: Piece, source: str, machine: str) -> Stream:
        """Gives the stream of a piece that has nothing around it."""
        assert piece.said.stamp is not None
        _, resolution, lacks = piece.said.stamp
        streams, form = (
            self._streams.setdefault((source, machine), {}),
            (0, lacks, resolution) if lacks else 0,
        )
        if form not in streams:
            streams[form] = self._stream(piece, 0, source, machine)
        return streams[form]

    def _worth_a_look(self, run: Run) -> np.ndarray:
        """Gives the places in a run of the lines with which `_show` may do anything."""
        import numpy as np
        import pyarrow as pa
        import pyarrow.compute as compute

        shapes, codes, ledger = run.glances.shapes, run.glances.codes[run.some], self._ledger
        windows = [
            math.inf
            if shape.kind in self._kinds
            else ledger.of_note.window
            if shape.kind
            else ledger.others.window * (shape.level != "debug")
            for shape in shapes
        ]
        wanted = run.glances.seconds[run.some] % QUARTER_S < np.array(windows)[codes]
        for program, witnesses in self._words.items():
            its = np.array([shape.program == program and not shape.kind for shape in shapes])[codes]
            if its.any():
                lines = run.block.array(run.begin, run.end).filter(pa.array(its))
                found = compute.match_substring_regex(lines, "|".join(one.words for one in witnesses))
                wanted[its] |= found.to_numpy(zero_copy_only=False)
        return np.flatnonzero(wanted)

    def _show(self, piece: Piece, at: Moment) -> None:
        """Shows a piece with a stamp to those whom it may tell of a clock."""
        said, ledger = piece.said, self._ledger
        quarter = at.seconds % QUARTER_S
        if said.kind:
            witnesses = self._kinds.get(said.kind, ())
            if witnesses or quarter < ledger.of_note.window:
                said = piece.words()
                for witness in witnesses:
                    witness.look(said, at, ledger)
                ledger.stands(said.text, at, ledger.of_note)
            return
        for witness in self._words.get(said.program, ()):
            if re.search(witness.words, said.text):
                witness.look(said, at, ledger)
        if quarter < ledger.others.window and said.level != "debug":
            ledger.stands(piece.words().text, at, ledger.others)

    def _aside(self, piece: Piece, depth: int, inner: Stretch, streams: dict[_Form, Stream]) -> None:
        """Reads the stamps around the one that counts: all are of one moment."""
        innermost = (piece.outer[depth] if depth < len(piece.outer) else piece.said).stamp
        assert innermost is not None
        own = inner.stream
        for number in range(depth - 1, -1, -1):
            stamp = piece.outer[number].stamp
            if stamp is None:
                continue
            seconds, resolution, lacks = stamp
            shape = (number, lacks, resolution) if lacks else number
            stream = streams.get(shape)
            if stream is None:
                stream = streams[shape] = self._stream(piece, number, own.source, own.machine)
            if stream.last <= seconds < stream.edge:
                stream.last = seconds
                stretch = stream.now
            else:
                stretch = stream.read(seconds, piece.line, piece.lines)
            apart = seconds - innermost.seconds
            own.asides += 1
            if not own.asides & (own.asides - 1) or abs(apart - own.aside) > ASIDE_S:
                own.aside = apart
                here = Moment(inner, innermost.seconds, innermost.resolution, piece.line)
                self._ledger.same(here, Moment(stretch, seconds, resolution, piece.line))

    def _undated(self, piece: Piece, source: str, machine: str) -> None:
        """Shows what has no time of its own to those whom it may tell of a clock all the same."""
        zone = str(piece.said.fields.get("zone", "")) if piece.said.program == "journald" else ""
        if _ZONE.fullmatch(zone):
            self._headers[source] = offset(zone)
        if machine:
            at = Moment(self._ledger.clock(machine, source), 0.0, 0.0, piece.line)
            for witness in self._kinds.get(piece.said.kind, ()):
                if witness.undated:
                    witness.look(piece.said, at, self._ledger)

    def _stream(self, piece: Piece, depth: int, source: str, machine: str) -> Stream:
        """Begins the stream of a shape of stamps."""
        said = piece.outer[depth] if depth < len(piece.outer) else piece.said
        assert said.stamp is not None
        _, resolution, lacks = said.stamp
        stream = Stream(source, machine, self._names, lacks, resolution, piece.said.program)
        stream.printed = stream.printed or bool(said.inner)
        return stream

    def settled(self, called: Callable[[str], str] = str) -> Settled:
        """Gives what time it was whenever something that was seen was written.

        Parameters
        ----------
        called
            Gives the component that a machine's name, address or id means, where it has several.
        """
        streams = [stream for shapes in self._streams.values() for stream in shapes.values()]
        clockwork = ClockSolver(streams, self._ledger, called)
        return clockwork.settled(Given(self._zone, self._year, self._now, self._headers))
