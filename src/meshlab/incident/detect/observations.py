"""Convert the events and unhealthy intervals of a recording into findings."""

from collections.abc import Iterator
from typing import NamedTuple

from meshlab.base.units import humanize_duration
from meshlab.incident.collect.observe.timeline_builder import LAG_SERIES, UNRESPONSIVE_SYMPTOM_S
from meshlab.incident.detect.interface import IncidentFinding, TimeBounds
from meshlab.model import Event, Interval, State, Timeline, Topology
from meshlab.model.timeline import Span

MIN_SYMPTOM_S = 2.0
"""A shorter interval may be just one or two lost probes."""
BLIP_S = 3.0
"""A state that lasts up to this long at the end of a recording, or that a replay lacks, is not relied on."""
STUCK_AFTER_S = 30.0
"""Within this time, an etcd learner is normally promoted and a syncing blockchain node makes progress."""


class _EventRule(NamedTuple):
    """The finding that an event produces if `end_event` does not follow within `min_duration_s`."""

    end_event: str
    kind: str
    fault: str
    state: State | None = None
    min_duration_s: float = 0.0


_EVENT_RULES = {
    "seal": _EventRule("unseal", "sealed", "sealed", State.SEALED),
    "etcd-away": _EventRule("etcd-back", "crash", "ended"),
    "kubelet-away": _EventRule("kubelet-back", "unhealthy", "kubelet-away"),
    "talos-away": _EventRule("talos-back", "timeout", "talos-away", min_duration_s=UNRESPONSIVE_SYMPTOM_S),
    "learner": _EventRule("voter", "learner-stuck", "learner-stuck", min_duration_s=STUCK_AFTER_S),
    "removed": _EventRule("member", "membership", "removed-alive"),
    "founded": _EventRule("rejoined", "membership", "second-cluster"),
    "alarm": _EventRule("disarm", "nospace", "nospace"),
    "tunnel-down": _EventRule("tunnel-up", "mesh-pair-down", "mesh-pair-down"),
    "disk-gone": _EventRule("disk-back", "hardware", "disk-lost"),
    "narrow": _EventRule("wide", "mtu", "mtu"),
}
"""Rules by the kind of the starting event (see `collect.observe.changes`).

``-away`` means that a service is down, ``founded`` that a second etcd cluster was bootstrapped, and ``narrow``
that large packets are lost.
"""


def detect_recorded_findings(recording: Timeline, topology: Topology) -> tuple[IncidentFinding, ...]:
    """Return the findings of a recording, with its epoch added to their times."""
    return (*_convert_events(recording), *_convert_intervals(recording, topology))


def _convert_events(recording: Timeline) -> Iterator[IncidentFinding]:
    down_pairs = [
        set(event.component.split("--")) for event in recording.events if event.kind == "tunnel-down"
    ]
    for index, event in enumerate(recording.events):
        if event.kind == "restart":
            began = _to_unix_bounds(recording, event.span)
            yield IncidentFinding(
                "booted", event.component, event.text, began, began, None, event.evidence, "machine-restarted"
            )
        if (rule := _EVENT_RULES.get(event.kind)) is None:
            continue
        later = recording.events[index + 1 :]
        end = next(
            (other for other in later if (other.kind, other.component) == (rule.end_event, event.component)),
            None,
        )
        if (end.time if end else recording.horizon) - event.time >= rule.min_duration_s and _is_primary_fault(
            event, recording, down_pairs
        ):
            ended = _to_unix_bounds(recording, end.span) if end else None
            began = _to_unix_bounds(recording, event.span)
            proof = (*event.evidence, *(end.evidence if end else ()))
            yield IncidentFinding(
                rule.kind, event.component, event.text, began, ended, rule.state, proof, rule.fault
            )


def _is_primary_fault(event: Event, recording: Timeline, down_pairs: list[set[str]]) -> bool:
    """Return whether an event is a fault in itself.

    A removal counts only if the machine is running. A down tunnel counts only if it shares no machine with another.
    """
    if event.kind == "removed":
        return recording.state_at(event.component, event.time) in (State.UP, State.DEGRADED)
    ends = set(event.component.split("--"))
    return event.kind != "tunnel-down" or all(other == ends or other.isdisjoint(ends) for other in down_pairs)


def _convert_intervals(recording: Timeline, topology: Topology) -> Iterator[IncidentFinding]:
    machines = {machine.name for machine in topology.machines}
    blockchain_names = {workload.name for workload in topology.workloads if workload.is_blockchain}
    for interval in recording.intervals:
        if interval.state is State.UP or interval.length <= MIN_SYMPTOM_S:
            continue
        kind = "unhealthy"
        fault = ""
        text = f"{interval.component} is {interval.state}" + (f": {interval.cause}" if interval.cause else "")
        if interval.component in machines and not interval.state.serving:
            kind = "stopped"
            fault = "machine-lost"
        elif interval.state in (State.NO_LEADER, State.NO_QUORUM):
            kind = "no-leader"
        elif interval.state is State.SEALED:
            kind = "sealed"
        elif interval.state is State.DEGRADED and interval.component in blockchain_names:
            kind = "chain-stands"
        elif _is_falling_behind(interval, recording):
            kind = "chain-stands"
            text = f"{interval.component} responds but falls behind for {humanize_duration(round(interval.length))}"
        elif interval.state is State.SYNCING:
            kind = "chain-behind"
        ended = _to_unix_bounds(recording, interval.end_bounds) if interval.end < recording.horizon else None
        began = _to_unix_bounds(recording, interval.start_bounds)
        yield IncidentFinding(
            kind, interval.component, text, began, ended, interval.state, interval.evidence, fault
        )


def _is_falling_behind(interval: Interval, recording: Timeline) -> bool:
    """Return whether the lag of a syncing blockchain node grows without ever shrinking."""
    if interval.state is not State.SYNCING or interval.length < STUCK_AFTER_S:
        return False
    lags = [
        lag
        for series in recording.series
        if (series.component, series.quantity) == (interval.component, LAG_SERIES)
        for time, lag in zip(series.times, series.values, strict=True)
        if interval.start <= time < interval.end
    ]
    return len(lags) > 1 and lags == sorted(lags) and lags[-1] > lags[0]


def _to_unix_bounds(recording: Timeline, span: Span) -> TimeBounds:
    epoch = recording.epoch or 0.0
    return epoch + span[0], epoch + span[1]
