"""Solve for true time: resolve dates and zones, find steps and offsets, then correct each stretch."""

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
    """Compute clock corrections from an incident's streams and observations.

    Parameters
    ----------
    resolve_name
        Maps a machine's name, address or ID to its component name.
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
        """Return the correction for every stretch, with clock summaries and warnings."""
        links = list(self._ledger.links())
        all_streams = [*(stretch.stream for stretch in self._ledger.clocks.values()), *self._streams]
        self._dials = Dates(all_streams, self._ledger, links, self._clock).find(given)
        stretches: dict[str, list[Stretch]] = defaultdict(list)
        for stream in all_streams:
            stretches[self._dials[stream].clock] += stream.stretches
        self._readings = {name: Readings(clock_stretches) for name, clock_stretches in stretches.items()}
        constraints = agreements(Notes(self._dials, self._readings).of(self._ledger, links))
        placement = explained(constraints)
        era_offsets, widened = offsets(placement, constraints)
        unzoned = {time_base.key for time_base in self._dials.values() if time_base.unknown}
        closed = {
            era: close_open_bound(offset) for era, offset in era_offsets.items() if era[0] not in unzoned
        }
        assumed = [
            f"{era[0][0]}: the logs bound the clock offset on one side only; assuming {low:+.0f} s to {high:+.0f} s"
            for era, (low, high) in sorted(closed.items())
            if (low, high) != era_offsets[era]
        ]
        era_offsets |= closed
        profiles = self._profiles(placement, era_offsets, constraints)
        evidence = proofs(constraints)
        possible_steps = {
            key: with_its_doubts(key, profiles, self._readings, constraints) for key in profiles if not key[1]
        }
        widened_profiles = profiles | {
            key: clock_profile for key, (clock_profile, _) in possible_steps.items()
        }
        shifts = {}
        clocks = []
        for stream in self._streams:
            time_base = self._dials[stream]
            clock_profile = profile(time_base, widened_profiles)
            if self._follows_uptime(stream):
                clock_profile = Profile(clock_profile.intervals[-1:])
            shifts.update({stretch.name: self._shift(stretch, clock_profile) for stretch in stream.stretches})
            clocks.append(told(stream, time_base, profile(time_base, profiles), evidence))
        warnings = (
            *contradictions(placement, constraints, widened),
            *(reason for _, reason in possible_steps.values() if reason),
        )
        return Settled(shifts, clocks, (*warnings, *assumed))

    def _follows_uptime(self, stream: Stream) -> bool:
        """Return whether a Talos log reports a clock step that its own timestamps do not show.

        ``talosctl dmesg`` derives them from the uptime and the current time, so earlier steps are already corrected.
        """
        if stream.program not in ("talos", "kernel") or stream.resolution != 1.0 or len(stream.stretches) > 1:
            return False
        (stretch,) = stream.stretches
        return any(
            not any(
                abs(gap.after - reading.seconds) <= LEAP_S and gap.after - gap.before >= step_s - 1
                for gap in stretch.silences
            )
            for reading, step_s in self._ledger.steps
            if reading.stretch is stretch and abs(step_s) > LEAP_S
        )

    def _clock(self, stream: Stream) -> str:
        """Name a stream's clock after its machine, or after its source if the machine is unknown."""
        stream = self._ledger.members.get(stream.machine, stream)
        if stream.machine == UTC:
            return UTC
        return self._called(stream.machine) if stream.machine else f"the clock of {stream.source}"

    def _profiles(
        self, placed: Placed, found: Mapping[Era, Interval], seen: Sequence[Agreement]
    ) -> dict[Key, Profile]:
        """Build the offset profile of each clock that is linked to others."""
        profiles = {}
        for key in sorted({key for key, _ in found if key != TRUE[0]}):
            cuts = placed.cuts.get(key, ())
            intervals = tuple(found.get((key, number), RIGHT.intervals[0]) for number in range(len(cuts) + 1))
            middles = [(low + high) / 2 for low, high in intervals]
            narrowed = [
                Cut(*self._readings[key[0]].narrowed(cut.before, cut.after, middles[n] - middles[n + 1]))
                for n, cut in enumerate(cuts)
            ]
            profiles[key] = clock_profile = Profile(intervals, tuple(narrowed))
            if not key[1]:  # with an assumed zone, the offset may just be the zone error
                profiles[key] = with_its_ends(
                    key, clock_profile, self._readings[key[0]], seen, placed.cuts, found
                )
        return profiles

    def _shift(self, stretch: Stretch, own: Profile) -> Shift:
        """Restrict a clock's profile to one stretch and express it in that stretch's raw timestamps."""
        base = self._readings[self._dials[stretch.stream].clock].place(stretch, 0.0)
        first = sum(cut.after <= stretch.low + base for cut in own.cuts)
        last = max(first, sum(cut.before < stretch.high + base for cut in own.cuts))
        intervals = tuple(
            (low + stretch.shift, high + stretch.shift) for low, high in own.intervals[first : last + 1]
        )
        return Shift(intervals, tuple((cut.before - base, cut.after - base) for cut in own.cuts[first:last]))
