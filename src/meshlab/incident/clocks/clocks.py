"""Sees every piece of evidence once, in its order, and knows afterwards what time it was."""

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
        self._zone = zone_of(zone)
        self._year = year
        self._now = time.time() if now is None else now
        self._ledger = Ledger()
        self._streams: dict[tuple[str, str], dict[_Form, Stream]] = defaultdict(dict)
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
        moment = None
        for depth, layer in reversed(tuple(enumerate((*piece.outer, piece.said)))):
            if stamp := layer.stamp:
                stretch = self._stream(piece, depth, source, machine).read(
                    stamp.seconds, piece.line, piece.lines
                )
                at = Moment(stretch, stamp.seconds, stamp.resolution, piece.line)
                if moment and moment.stretch.stream.samples(at.seconds - moment.seconds):
                    self._ledger.same(moment, at)
                moment = moment or at
        if moment is None:
            self._undated(piece, source, machine)
            return ""
        self._show(piece, moment)
        return moment.stretch.name

    def follow(self, run: Run, source: str, machine: str = "") -> pa.Array:
        """Takes note of many pieces at once; gives what `see` does for each of them."""
        import numpy as np
        import pyarrow as pa

        glances = run.glances
        line = run.block.number + run.begin
        codes = glances.codes[run.some]
        seconds = np.stack((glances.seconds[run.some], glances.outer_seconds[run.some]))
        # Layer 0 is the program's own timestamp, and layer 1 that of the container runtime.
        members: dict[Stream, np.ndarray] = defaultdict(lambda: np.zeros((len(glances.shapes), 2), bool))
        for first in sorted(np.unique(codes, return_index=True)[1].tolist()):
            piece = run.piece(run.begin + first)
            for layer, depth in enumerate(range(len(piece.outer), -1, -1)):
                members[self._stream(piece, depth, source, machine)][codes[first], layer] = True
        stretches: list[Stretch] = []
        which = np.full(seconds.shape, -1, np.int32)
        for stream, own in members.items():
            places, layers = own[codes].nonzero()
            found, counts = stream.read_many(seconds[layers, places], places + line)
            which[layers, places] = np.repeat(np.arange(len(found)) + len(stretches), counts)
            stretches += found

        def moment(place: int, layer: int) -> Moment:
            shape = glances.shapes[codes[place]]
            resolution = (shape.outer if layer and shape.outer else shape).resolution
            return Moment(
                stretches[which[layer, place]], seconds.item(layer, place), resolution, line + place
            )

        apart = seconds[1] - seconds[0]
        for place in np.flatnonzero(which[1] >= 0).tolist():
            if stretches[which.item(place)].stream.samples(apart.item(place)):
                self._ledger.same(moment(place, 0), moment(place, 1))
        for place in self._worth_a_look(run).tolist():
            self._show(run.piece(run.begin + place), moment(place, 0))
        return pa.array([one.name for one in stretches]).dictionary_encode().take(pa.array(which[0]))

    def _worth_a_look(self, run: Run) -> np.ndarray:
        """Gives the places in a run of the lines with which `_show` may do anything."""
        import numpy as np
        import pyarrow as pa
        import pyarrow.compute as compute

        shapes = run.glances.shapes
        codes = run.glances.codes[run.some]
        ledger = self._ledger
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
        said = piece.said
        ledger = self._ledger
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
        """Return the stream of the timestamp at this depth of a record, creating it if necessary."""
        said = piece.outer[depth] if depth < len(piece.outer) else piece.said
        assert said.stamp is not None
        _, resolution, lacks = said.stamp
        streams = self._streams[source, machine]
        form = (depth, lacks, resolution) if lacks else depth
        if (stream := streams.get(form)) is None:
            printed = bool(said.inner) or (lacks == "year" and resolution == 1.0)
            stream = Stream(source, machine, self._names, lacks, resolution, piece.said.program, printed)
            streams[form] = stream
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
