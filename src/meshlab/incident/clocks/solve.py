"""Solve for the true time of log timestamps: resolve dates and zones, then find clock offsets and steps.

A clock's key is (name, zone group), where a nonzero group means that its time zone was assumed. An `Era` is
(key, era number).

A step is a sudden clock adjustment, a cut is the window that contains it, and an era is the period between two
steps. The result is one correction per stretch, a section of a log without a backward jump or date rollover.
"""

from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence

from meshlab.incident.clocks.boundary_steps import add_boundary_steps
from meshlab.incident.clocks.corrected_time import ClockCorrections, Interval, StretchCorrection
from meshlab.incident.clocks.dates import DateHints, DateResolver, TimeBase
from meshlab.incident.clocks.observations import UTC, ClockObservations
from meshlab.incident.clocks.offset_bounds import OffsetBoundBuilder
from meshlab.incident.clocks.readings import ClockHistory
from meshlab.incident.clocks.solver.agreements import ClockAgreement, build_agreements
from meshlab.incident.clocks.solver.offsets import close_open_bound, solve_offsets
from meshlab.incident.clocks.solver.profiles import SYNCHRONIZED_PROFILE, OffsetProfile, resolve_profile
from meshlab.incident.clocks.solver.reference_clocks import TRUE_TIME, ClockKey, Era
from meshlab.incident.clocks.solver.steps import ClockPlacement, StepWindow, find_best_placement
from meshlab.incident.clocks.streams import MIN_GAP_S, TimestampStream, TimestampStretch
from meshlab.incident.clocks.summary import describe_contradictions, select_best_evidence, summarize_clock
from meshlab.incident.clocks.uncertainty import add_possible_steps


class ClockSolver:
    """Compute clock corrections from an incident's streams and observations.

    Parameters
    ----------
    resolve_name
        Maps a machine's name, address or ID to its component name.
    """

    def __init__(
        self,
        streams: Sequence[TimestampStream],
        observations: ClockObservations,
        resolve_name: Callable[[str], str],
    ) -> None:
        for stream in streams:
            stream.close()
            stream.reset_dates()
        self._streams = streams
        self._observations = observations
        self._resolve_name = resolve_name
        self._time_bases: dict[TimestampStream, TimeBase] = {}
        self._histories: dict[str, ClockHistory] = {}

    def solve(self, hints: DateHints) -> ClockCorrections:
        """Return the correction for every stretch, with clock summaries and warnings."""
        links = list(self._observations.build_links())
        all_streams = [*(stretch.stream for stretch in self._observations.clocks.values()), *self._streams]
        dates = DateResolver(all_streams, self._observations, links, self._get_clock_name)
        self._time_bases = dates.resolve(hints)
        stretches: dict[str, list[TimestampStretch]] = defaultdict(list)
        for stream in all_streams:
            stretches[self._time_bases[stream].clock] += stream.stretches
        self._histories = {name: ClockHistory(clock_stretches) for name, clock_stretches in stretches.items()}
        constraints = build_agreements(
            OffsetBoundBuilder(self._time_bases, self._histories).build_bounds(self._observations, links)
        )
        placement = find_best_placement(constraints)
        era_offsets, widened_cycles = solve_offsets(placement, constraints)
        clocks_without_zone = {time_base.key for time_base in self._time_bases.values() if time_base.unknown}
        bounded_offsets = {
            era: close_open_bound(offset)
            for era, offset in era_offsets.items()
            if era[0] not in clocks_without_zone
        }
        assumption_warnings = [
            f"{era[0][0]}: the logs bound the clock offset on one side only; assuming {low:+.0f} s to {high:+.0f} s"
            for era, (low, high) in sorted(bounded_offsets.items())
            if (low, high) != era_offsets[era]
        ]
        era_offsets |= bounded_offsets
        profiles = self._build_profiles(placement, era_offsets, constraints)
        evidence = select_best_evidence(constraints)
        possible_steps = {
            key: add_possible_steps(key, profiles, self._histories, constraints)
            for key in profiles
            if not key[1]
        }
        widened_profiles = profiles | {
            key: clock_profile for key, (clock_profile, _) in possible_steps.items()
        }
        corrections = {}
        summaries = []
        for stream in self._streams:
            time_base = self._time_bases[stream]
            clock_profile = resolve_profile(time_base, widened_profiles)
            if self._follows_uptime(stream):
                clock_profile = OffsetProfile(clock_profile.intervals[-1:])
            corrections.update(
                {
                    stretch.name: _add_clock_change(self._build_correction(stretch, clock_profile), stretch)
                    for stretch in stream.stretches
                }
            )
            summaries.append(
                summarize_clock(stream, time_base, resolve_profile(time_base, profiles), evidence)
            )
        warnings = (
            *describe_contradictions(placement, constraints, widened_cycles),
            *(reason for _, reason in possible_steps.values() if reason),
        )
        assumed_zones = frozenset(
            stretch.name
            for stream in self._streams
            # Talos itself always logs in UTC.
            if self._time_bases[stream].zone_group and (stream.host_added or stream.program != "talos")
            for stretch in stream.stretches
        )
        return ClockCorrections(
            corrections,
            summaries,
            (*warnings, *assumption_warnings),
            assumed_zones,
            tuple(dates.warnings.values()),
        )

    def _follows_uptime(self, stream: TimestampStream) -> bool:
        """Return whether a Talos log reports a clock step that its own timestamps do not show.

        ``talosctl dmesg`` derives them from the uptime and the current time, so earlier steps are already corrected.
        """
        if stream.program not in ("talos", "kernel") or stream.resolution != 1.0 or len(stream.stretches) > 1:
            return False
        (stretch,) = stream.stretches
        return any(
            not any(
                abs(gap.after - reading.seconds) <= MIN_GAP_S and gap.after - gap.before >= step_s - 1
                for gap in stretch.gaps
            )
            for reading, step_s in self._observations.steps
            if reading.stretch is stretch and abs(step_s) > MIN_GAP_S
        )

    def _get_clock_name(self, stream: TimestampStream) -> str:
        """Name a stream's clock after its machine, or after its source if the machine is unknown."""
        stream = self._observations.members.get(stream.machine, stream)
        if stream.machine == UTC:
            return UTC
        return self._resolve_name(stream.machine) if stream.machine else f"the clock of {stream.source}"

    def _build_profiles(
        self,
        placement: ClockPlacement,
        era_offsets: Mapping[Era, Interval],
        constraints: Sequence[ClockAgreement],
    ) -> dict[ClockKey, OffsetProfile]:
        """Build the offset profile of each clock that is linked to others."""
        profiles = {}
        for key in sorted({key for key, _ in era_offsets if key != TRUE_TIME[0]}):
            cuts = placement.cuts.get(key, ())
            intervals = tuple(
                era_offsets.get((key, number), SYNCHRONIZED_PROFILE.intervals[0])
                for number in range(len(cuts) + 1)
            )
            midpoints = [(low + high) / 2 for low, high in intervals]
            narrowed_cuts = [
                StepWindow(
                    *self._histories[key[0]].narrow_step_window(
                        cut.before, cut.after, midpoints[index] - midpoints[index + 1]
                    )
                )
                for index, cut in enumerate(cuts)
            ]
            profiles[key] = clock_profile = OffsetProfile(intervals, tuple(narrowed_cuts))
            if not key[1]:  # with an assumed zone, the offset may just be the zone error
                profiles[key] = add_boundary_steps(
                    key, clock_profile, self._histories[key[0]], constraints, placement.cuts, era_offsets
                )
        return profiles

    def _build_correction(self, stretch: TimestampStretch, clock_profile: OffsetProfile) -> StretchCorrection:
        """Restrict a clock's profile to one stretch and express it in that stretch's raw timestamps."""
        base = self._histories[self._time_bases[stretch.stream].clock].locate(stretch, 0.0)
        first_era = sum(cut.after <= stretch.low + base for cut in clock_profile.cuts)
        last_era = max(first_era, sum(cut.before < stretch.high + base for cut in clock_profile.cuts))
        intervals = tuple(
            (low + stretch.shift, high + stretch.shift)
            for low, high in clock_profile.intervals[first_era : last_era + 1]
        )
        return StretchCorrection(
            intervals,
            tuple((cut.before - base, cut.after - base) for cut in clock_profile.cuts[first_era:last_era]),
        )


def _add_clock_change(correction: StretchCorrection, stretch: TimestampStretch) -> StretchCorrection:
    """Return a correction that also follows the end of daylight saving time within its stretch."""
    change = stretch.clock_change
    if change is None or correction.cuts:
        return correction
    low, high = correction.intervals[0]
    later = (low + change.by_s, high + change.by_s)
    return StretchCorrection(((low, high), later), ((change.at, change.at),))
