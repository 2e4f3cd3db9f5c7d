"""Solve for the true time of log timestamps: resolve dates and zones, then find clock offsets and steps."""

from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from itertools import pairwise

from meshlab.incident.clocks.boundary_steps import add_boundary_steps, find_skewed_period
from meshlab.incident.clocks.corrected_time import ClockCorrections, SectionCorrection
from meshlab.incident.clocks.dates import DateHints, DateResolver, TimeBase
from meshlab.incident.clocks.observations import UTC, ClockObservations
from meshlab.incident.clocks.offset_bounds import OffsetBoundBuilder
from meshlab.incident.clocks.readings import ClockHistory
from meshlab.incident.clocks.records import ClockKey, ClockSegment, Interval, StepWindow
from meshlab.incident.clocks.solver.agreements import ClockAgreement, build_agreements
from meshlab.incident.clocks.solver.offsets import close_open_bound, solve_offsets
from meshlab.incident.clocks.solver.profiles import SYNCHRONIZED, OffsetProfile, resolve_profile
from meshlab.incident.clocks.solver.reference_clocks import TRUE_TIME
from meshlab.incident.clocks.solver.steps import ClockPlacement, find_best_placement
from meshlab.incident.clocks.streams import MIN_GAP_S, TimestampSection, TimestampStream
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
        """Return the correction for every section, with clock summaries and warnings."""
        links = list(self._observations.build_links())
        all_streams = [*(section.stream for section in self._observations.clocks.values()), *self._streams]
        dates = DateResolver(all_streams, self._observations, links, self._get_clock_name)
        self._time_bases = dates.resolve(hints)
        sections: dict[str, list[TimestampSection]] = defaultdict(list)
        for stream in all_streams:
            sections[self._time_bases[stream].clock] += stream.sections
        self._histories = {name: ClockHistory(clock_sections) for name, clock_sections in sections.items()}
        agreements = build_agreements(
            OffsetBoundBuilder(self._time_bases, self._histories).build_bounds(self._observations, links)
        )
        placement = find_best_placement(agreements)
        offsets, widened_cycles = solve_offsets(placement, agreements)
        warnings = list(describe_contradictions(placement, agreements, widened_cycles))
        assumptions = self._close_open_bounds(offsets)
        profiles = self._build_profiles(placement, offsets, agreements)

        widened_profiles = dict(profiles)
        for key in (key for key in profiles if not key.zone_group):
            widened_profiles[key], warning = add_possible_steps(key, profiles, self._histories, agreements)
            if warning:
                warnings.append(warning)

        evidence = select_best_evidence(agreements)
        corrections = {}
        summaries = []
        for stream in self._streams:
            time_base = self._time_bases[stream]
            profile = resolve_profile(time_base, widened_profiles)
            if self._follows_uptime(stream):
                profile = OffsetProfile(profile.intervals[-1:])
            for section in stream.sections:
                corrections[section.name] = _add_clock_change(
                    self._build_correction(section, profile), section
                )
            summaries.append(
                summarize_clock(stream, time_base, resolve_profile(time_base, profiles), evidence)
            )
        assumed_zones = frozenset(
            section.name
            for stream in self._streams
            # Talos itself always logs in UTC.
            if self._time_bases[stream].zone_group and (stream.host_added or stream.program != "talos")
            for section in stream.sections
        )
        zone_warnings = tuple(dates.warnings.values())
        return ClockCorrections(
            corrections, summaries, (*warnings, *assumptions), assumed_zones, zone_warnings
        )

    def _close_open_bounds(self, offsets: dict[ClockSegment, Interval]) -> list[str]:
        """Limit the offsets that the logs bound on one side only, in place, and return a warning for each."""
        clocks_without_zone = {time_base.key for time_base in self._time_bases.values() if time_base.unknown}
        warnings = []
        for segment, offset in sorted(offsets.items()):
            if segment.clock not in clocks_without_zone and (closed := close_open_bound(offset)) != offset:
                offsets[segment] = closed
                warnings.append(
                    f"{segment.clock.name}: the logs bound the clock offset on one side only; "
                    f"assuming {closed.low:+.0f} s to {closed.high:+.0f} s"
                )
        return warnings

    def _follows_uptime(self, stream: TimestampStream) -> bool:
        """Return whether a Talos log reports a clock step that its own timestamps do not show.

        ``talosctl dmesg`` derives them from the uptime and the current time, so earlier steps are already corrected.
        """
        if stream.program not in ("talos", "kernel") or stream.resolution != 1.0 or len(stream.sections) > 1:
            return False
        (section,) = stream.sections
        return any(
            not any(
                abs(gap.after - reading.seconds) <= MIN_GAP_S and gap.after - gap.before >= step_s - 1
                for gap in section.gaps
            )
            for reading, step_s in self._observations.steps
            if reading.section is section and abs(step_s) > MIN_GAP_S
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
        offsets: Mapping[ClockSegment, Interval],
        agreements: Sequence[ClockAgreement],
    ) -> dict[ClockKey, OffsetProfile]:
        """Build the offset profile of each clock that is linked to others."""
        profiles = {}
        for key in sorted({segment.clock for segment in offsets} - {TRUE_TIME.clock}):
            history = self._histories[key.name]
            windows = placement.steps.get(key, ())
            intervals = tuple(
                offsets.get(ClockSegment(key, n), SYNCHRONIZED) for n in range(len(windows) + 1)
            )
            steps = tuple(
                history.narrow_step_window(window, earlier.midpoint - later.midpoint)
                for window, (earlier, later) in zip(windows, pairwise(intervals), strict=True)
            )
            profiles[key] = OffsetProfile(intervals, steps)
            # With an assumed zone, the offset may just be the zone error.
            if not key.zone_group and (
                skewed := find_skewed_period(key, agreements, placement.steps, offsets)
            ):
                profiles[key] = add_boundary_steps(profiles[key], history, skewed)
        return profiles

    def _build_correction(self, section: TimestampSection, profile: OffsetProfile) -> SectionCorrection:
        """Restrict a clock's profile to one section and express it in that section's raw timestamps."""
        base = self._histories[self._time_bases[section.stream].clock].locate(section, 0.0)
        first = sum(step.after <= section.low + base for step in profile.steps)
        last = max(first, sum(step.before < section.high + base for step in profile.steps))
        return SectionCorrection(
            tuple(offset.shift(section.shift) for offset in profile.intervals[first : last + 1]),
            tuple(StepWindow(step.before - base, step.after - base) for step in profile.steps[first:last]),
        )


def _add_clock_change(correction: SectionCorrection, section: TimestampSection) -> SectionCorrection:
    """Return a correction that also follows the end of daylight saving time within its section."""
    change = section.clock_change
    if change is None or correction.steps:
        return correction
    (offset,) = correction.intervals
    return SectionCorrection((offset, offset.shift(change.by_s)), (StepWindow(change.at, change.at),))
