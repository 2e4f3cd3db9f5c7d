"""From what was seen to what time it was: dates and zones, then steps and offsets, then a shift for every stretch."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence

from meshlab.incident.clocks.corrected_time import Interval, Settled, Shift
from meshlab.incident.clocks.dates import Dates, Given, TimeBase
from meshlab.incident.clocks.ends import with_its_ends
from meshlab.incident.clocks.notes import Notes
from meshlab.incident.clocks.observations import UTC, Ledger
from meshlab.incident.clocks.readings import Readings
from meshlab.incident.clocks.solver.agreements import Agreement, agreements
from meshlab.incident.clocks.solver.offsets import close_open_bound, offsets
from meshlab.incident.clocks.solver.profiles import RIGHT, Profile, profile
from meshlab.incident.clocks.solver.reference_clocks import TRUE, Era, Key
from meshlab.incident.clocks.solver.steps import Cut, Placed, explained
from meshlab.incident.clocks.streams import LEAP_S, Stream, Stretch
from meshlab.incident.clocks.summary import contradictions, proofs, told
from meshlab.incident.clocks.uncertainty import with_its_doubts


class ClockSolver:
    """The streams of an incident with the clocks that made their stamps.

    Parameters
    ----------
    called
        Gives the component that a machine's name, address or id means.
    """

    def __init__(self, streams: Sequence[Stream], ledger: Ledger, called: Callable[[str], str]) -> None:
        for stream in streams:
            stream.close()
            stream.afresh()
        self._streams = streams
        self._ledger = ledger
        self._called = called
        self._dials: dict[Stream, TimeBase] = {}
        self._readings: dict[str, Readings] = {}

    def settled(self, given: Given) -> Settled:
        """Gives what time it was whenever something was written."""
        links = list(self._ledger.links())
        known = [*(stretch.stream for stretch in self._ledger.clocks.values()), *self._streams]
        self._dials = Dates(known, self._ledger, links, self._clock).find(given)
        stretches: dict[str, list[Stretch]] = defaultdict(list)
        for stream in known:
            stretches[self._dials[stream].clock] += stream.stretches
        self._readings = {name: Readings(found) for name, found in stretches.items()}
        seen = agreements(Notes(self._dials, self._readings).of(self._ledger, links))
        placed = explained(seen)
        found, widened = offsets(placed, seen)
        unzoned = {dial.key for dial in self._dials.values() if dial.unknown}
        closed = {era: close_open_bound(offset) for era, offset in found.items() if era[0] not in unzoned}
        assumed = [
            f"{era[0][0]}: the logs bound the clock offset on one side only; assuming {low:+.0f} s to {high:+.0f} s"
            for era, (low, high) in sorted(closed.items())
            if (low, high) != found[era]
        ]
        found |= closed
        profiles = self._profiles(placed, found, seen)
        known_by = proofs(seen)
        doubts = {key: with_its_doubts(key, profiles, self._readings, seen) for key in profiles if not key[1]}
        doubted = profiles | {key: own for key, (own, _) in doubts.items()}
        shifts = {}
        clocks = []
        for stream in self._streams:
            dial = self._dials[stream]
            own = profile(dial, doubted)
            if self._follows_uptime(stream):
                own = Profile(own.intervals[-1:])
            shifts.update({stretch.name: self._shift(stretch, own) for stretch in stream.stretches})
            clocks.append(told(stream, dial, profile(dial, profiles), known_by))
        said = *contradictions(placed, seen, widened), *(why for _, why in doubts.values() if why)
        return Settled(shifts, clocks, (*said, *assumed))

    def _follows_uptime(self, stream: Stream) -> bool:
        """Return whether a Talos log reports a clock step that its own timestamps do not show.

        ``talosctl dmesg`` derives them from the uptime and the current time, so earlier steps are already corrected.
        """
        if stream.program not in ("talos", "kernel") or stream.resolution != 1.0 or len(stream.stretches) > 1:
            return False
        (stretch,) = stream.stretches
        return any(
            not any(
                abs(gap.after - at.seconds) <= LEAP_S and gap.after - gap.before >= by - 1
                for gap in stretch.silences
            )
            for at, by in self._ledger.steps
            if at.stretch is stretch and abs(by) > LEAP_S
        )

    def _clock(self, stream: Stream) -> str:
        """Gives the clock that made a stream's stamps: that of its machine; where that is not known, its source's."""
        stream = self._ledger.members.get(stream.machine, stream)
        if stream.machine == UTC:
            return UTC
        return self._called(stream.machine) if stream.machine else f"the clock of {stream.source}"

    def _profiles(
        self, placed: Placed, found: Mapping[Era, Interval], seen: Sequence[Agreement]
    ) -> dict[Key, Profile]:
        """Gives how far each clock is off that others tell something of."""
        profiles = {}
        for key in sorted({key for key, _ in found if key != TRUE[0]}):
            cuts = placed.cuts.get(key, ())
            intervals = tuple(found.get((key, number), RIGHT.intervals[0]) for number in range(len(cuts) + 1))
            middles = [(low + high) / 2 for low, high in intervals]
            narrowed = [
                Cut(*self._readings[key[0]].narrowed(cut.before, cut.after, middles[n] - middles[n + 1]))
                for n, cut in enumerate(cuts)
            ]
            profiles[key] = own = Profile(intervals, tuple(narrowed))
            if not key[1]:  # where the zone is not sure, an offset may be one
                profiles[key] = with_its_ends(key, own, self._readings[key[0]], seen, placed.cuts, found)
        return profiles

    def _shift(self, stretch: Stretch, own: Profile) -> Shift:
        """Gives what turns the stamps of a stretch into true time."""
        base = self._readings[self._dials[stretch.stream].clock].place(stretch, 0.0)
        first = sum(cut.after <= stretch.low + base for cut in own.cuts)
        last = max(first, sum(cut.before < stretch.high + base for cut in own.cuts))
        intervals = tuple((a + stretch.shift, b + stretch.shift) for a, b in own.intervals[first : last + 1])
        return Shift(intervals, tuple((cut.before - base, cut.after - base) for cut in own.cuts[first:last]))
