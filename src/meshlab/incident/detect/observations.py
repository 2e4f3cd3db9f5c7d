"""Convert the events and unhealthy intervals of a recording into findings."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from meshlab.incident.collect.observe.observed import LAG, UNHEARD_S
from meshlab.incident.detect.interface import Finding, Moment
from meshlab.model import Event, Interval, State, Timeline, Topology
from meshlab.model.timeline import Span
from meshlab.model.units import duration

LASTING_S = 2.0
"""A shorter interval may be just one or two lost probes."""
STUCK_S = 30.0
"""Within this time, a learner is normally promoted and a syncing chain node makes progress."""


class _Said(NamedTuple):
    """The finding that an event produces if `end_event` does not follow within `min_duration_s`."""

    ends: str
    kind: str
    fault: str
    state: State | None = None
    lasted: float = 0.0


_SAID = {
    "seal": _Said("unseal", "sealed", "sealed", State.SEALED),
    "etcd-away": _Said("etcd-back", "crash", "ended"),
    "kubelet-away": _Said("kubelet-back", "unhealthy", "kubelet-away"),
    "talos-away": _Said("talos-back", "timeout", "talos-away", lasted=UNHEARD_S),
    "learner": _Said("voter", "learner-stuck", "learner-stuck", lasted=STUCK_S),
    "removed": _Said("member", "membership", "removed-alive"),
    "founded": _Said("rejoined", "membership", "second-cluster"),
    "alarm": _Said("disarm", "nospace", "nospace"),
    "tunnel-down": _Said("tunnel-up", "mesh-pair-down", "mesh-pair-down"),
    "disk-gone": _Said("disk-back", "hardware", "disk-lost"),
    "narrow": _Said("wide", "mtu", "mtu"),
}
"""Rules by the kind of the starting event (see `collect.observe.changes`)."""


def facts(watch: Timeline, topology: Topology) -> tuple[Finding, ...]:
    """Return the findings of a recording, with its epoch added to their times."""
    return (*_said(watch), *_signs(watch, topology))


def _said(watch: Timeline) -> Iterator[Finding]:
    down_pairs = [set(event.component.split("--")) for event in watch.events if event.kind == "tunnel-down"]
    for index, event in enumerate(watch.events):
        if event.kind == "restart":
            began = _moment(watch, event.span)
            yield Finding(
                "booted", event.component, event.text, began, began, None, event.evidence, "machine-restarted"
            )
        if (rule := _SAID.get(event.kind)) is None:
            continue
        later = watch.events[index + 1 :]
        end = next(
            (other for other in later if (other.kind, other.component) == (rule.ends, event.component)), None
        )
        if (end.time if end else watch.horizon) - event.time >= rule.lasted and _by_itself(
            event, watch, down_pairs
        ):
            ended = _moment(watch, end.span) if end else None
            began = _moment(watch, event.span)
            proof = (*event.evidence, *(end.evidence if end else ()))
            yield Finding(rule.kind, event.component, event.text, began, ended, rule.state, proof, rule.fault)


def _by_itself(one: Event, watch: Timeline, pairs: list[set[str]]) -> bool:
    """Return whether an event is a fault in itself.

    A removal counts only if the machine is running. A down tunnel counts only if it shares no machine with another.
    """
    if one.kind == "removed":
        return watch.state_at(one.component, one.time) in (State.UP, State.DEGRADED)
    ends = set(one.component.split("--"))
    return one.kind != "tunnel-down" or all(other == ends or other.isdisjoint(ends) for other in pairs)


def _signs(watch: Timeline, topology: Topology) -> Iterator[Finding]:
    machines = {machine.name for machine in topology.machines}
    chains = {workload.name for workload in topology.workloads if workload.is_blockchain}
    for interval in watch.intervals:
        if interval.state is State.UP or interval.length <= LASTING_S:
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
        elif interval.state is State.DEGRADED and interval.component in chains:
            kind = "chain-stands"
        elif _stands(interval, watch):
            kind = "chain-stands"
            text = f"{interval.component} responds but falls behind for {duration(round(interval.length))}"
        elif interval.state is State.SYNCING:
            kind = "chain-behind"
        ended = _moment(watch, interval.ended) if interval.end < watch.horizon else None
        yield Finding(
            kind,
            interval.component,
            text,
            _moment(watch, interval.began),
            ended,
            interval.state,
            interval.evidence,
            fault,
        )


def _stands(one: Interval, watch: Timeline) -> bool:
    """Return whether the lag of a syncing chain node grows without ever shrinking."""
    if one.state is not State.SYNCING or one.length < STUCK_S:
        return False
    lag_series = (
        series for series in watch.series if (series.component, series.quantity) == (one.component, LAG)
    )
    lags = [
        lag
        for series in lag_series
        for time, lag in zip(series.times, series.values, strict=True)
        if one.start <= time < one.end
    ]
    return len(lags) > 1 and lags == sorted(lags) and lags[-1] > lags[0]


def _moment(watch: Timeline, span: Span) -> Moment:
    epoch = watch.epoch or 0.0
    return epoch + span[0], epoch + span[1]
