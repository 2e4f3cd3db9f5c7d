"""What the probes of a recording add to a report: state changes, quorum margins and limits."""

import math
from collections.abc import Iterable, Iterator
from datetime import UTC, datetime

from meshlab.base.reporting.blocks import Section, Statement
from meshlab.base.units import humanize_duration
from meshlab.incident.collect.observe.margin import QuorumMargin, compute_quorum_margins
from meshlab.incident.collect.observe.timeline_builder import SPARE_VOTERS_SERIES, get_overload_notes
from meshlab.incident.detect.formatting import format_count
from meshlab.incident.detect.observations import BLIP_S
from meshlab.incident.report.blocks import build_table
from meshlab.incident.report.formatting import to_sentence
from meshlab.model import Interval, State, Timeline, Topology

ALL_SILENT = (
    "No machine responded, which also happens when the observer is disconnected. Check from elsewhere."
)
BEHIND_OMNI = "The machines could not be probed while Omni failed, so a machine fault is not ruled out."
MIN_UNCERTAINTY_S = 0.001
"""A probe over a network cannot date an event more precisely."""


def list_probe_sections(topology: Topology, recording: Timeline) -> tuple[Section, ...]:
    return _tabulate_state_changes(recording), _tabulate_margins(topology, recording)


def list_observer_caveats(topology: Topology, recording: Timeline) -> Iterator[Statement]:
    """Yield whatever may have misled the observer, or kept it from seeing a fault."""

    def get_machine_states(interval: Interval) -> set[State | None]:
        middle = (interval.start + interval.end) / 2
        return {recording.state_at(machine.name, middle) for machine in topology.machines}

    lasting = [one for one in recording.intervals if one.state is not State.UP and one.length > BLIP_S]
    if silent := [one for one in lasting if get_machine_states(one) == {State.UNREACHABLE}]:
        yield Statement(ALL_SILENT, cite_first_samples(silent[:1]))
    if hidden := [
        one for one in lasting if one.component == "management" and None in get_machine_states(one)
    ]:
        yield Statement(BEHIND_OMNI, cite_first_samples(hidden[:1]))
    yield from (Statement(to_sentence(note)) for note in get_overload_notes(recording))


def cite_first_samples(intervals: Iterable[Interval]) -> tuple[str, ...]:
    return tuple(line for interval in intervals for line in interval.evidence[:1])


def _cite_last_failure(recording: Timeline, name: str) -> tuple[str, ...]:
    """Return the first sample of a component's last unhealthy interval."""
    failures = [interval for interval in recording.get_intervals(name) if interval.state is not State.UP]
    return cite_first_samples(failures[-1:])


def _tabulate_state_changes(recording: Timeline) -> Section:
    """Tabulate every observed state change and election."""
    entries = [
        (item.start, item.uncertainty, item.component, str(item.state), item.cause, item.evidence)
        for item in recording.intervals
        if item.start > 0
    ]
    entries += [
        (event.time, 0.0, event.component, event.kind, event.text, event.evidence)
        for event in recording.events
    ]
    rows = (
        (format_recording_time(recording, time), format_uncertainty(error) if error else "", *cells)
        for time, error, *cells in sorted(entries, key=lambda entry: entry[0])
    )
    caption = "The order of rows is unknown where their times overlap within the uncertainty."
    headings = ("time", "uncertainty", "component", "state or event", "description")
    return Section(
        "State changes", build_table(caption, headings, rows, "timeline.json"), anchor="state-changes"
    )


def _tabulate_margins(topology: Topology, recording: Timeline) -> Section:
    """Tabulate how long each Raft group was at each distance from losing its quorum."""
    rows = (
        (
            margin.group,
            _describe_margin(margin.spare),
            humanize_duration(margin.seconds),
            _cite_margin(recording, margin),
        )
        for margin in compute_quorum_margins(topology, recording)
    )
    caption = "Time that each Raft group spent at each margin. Learners and sealed pods do not vote."
    return Section(
        "Quorum margin", build_table(caption, ("Raft group", "margin", "duration"), rows), anchor="margin"
    )


def _describe_margin(spare: int) -> str:
    if spare > 0:
        return f"tolerates {format_count(spare, 'more failure')}"
    return (
        f"{format_count(-spare, 'voter')} short of quorum" if spare else "one failure from losing its quorum"
    )


def _cite_margin(recording: Timeline, margin: QuorumMargin) -> tuple[str, ...]:
    samples = (
        pair
        for series in recording.series
        if (series.component, series.quantity) == (margin.group, SPARE_VOTERS_SERIES)
        for pair in zip(series.evidence, series.values, strict=False)
    )
    cited = tuple(location for location, spare in samples if location and spare == margin.spare)
    return cited[:1] or _cite_last_failure(recording, margin.group)


def format_recording_time(observed: Timeline, time: float) -> str:
    """Format a time in seconds of a recording, preceded by UTC if the recording has an epoch."""
    if observed.epoch is None:
        return f"{time:+.1f} s"
    at = datetime.fromtimestamp(observed.epoch + time, UTC)
    return f"{at:%H:%M:%S}.{int(at.microsecond / 1e5)} ({time:+.1f} s)"


def format_uncertainty(seconds: float) -> str:
    """Format the uncertainty of a time, to two digits and at least a millisecond."""
    seconds = max(seconds, MIN_UNCERTAINTY_S)
    digits = 1 - math.floor(math.log10(seconds))
    return f"±{humanize_duration(round(seconds, digits))}"


def find_indirect_outages(observed: Timeline, topology: Topology) -> list[str]:
    """Return the workloads that were only unreachable, while one of their machines responded.

    They are probed through the Kubernetes API, which their own clients may not need.
    """
    services = []
    for workload in topology.workloads:
        intervals = observed.get_intervals(workload.group or workload.name)
        outages = [interval for interval in intervals if not interval.state.serving]
        if outages and all(_is_indirect(outage, observed, workload.machines) for outage in outages):
            services.append(outages[0].component)
    return services


def _is_indirect(outage: Interval, observed: Timeline, machines: Iterable[str]) -> bool:
    states = (observed.state_at(name, (outage.start + outage.end) / 2) for name in machines)
    return outage.state is State.UNREACHABLE and State.UP in states
