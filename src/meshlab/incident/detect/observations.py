"""What a watch saw, as the same facts that lines give: what answers say by themselves, and trouble that lasted."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from meshlab.incident.collect.observe.observed import LAG, UNHEARD_S
from meshlab.incident.detect.interface import Finding, Moment
from meshlab.model import Event, Interval, State, Timeline, Topology
from meshlab.model.timeline import Span
from meshlab.model.units import duration

LASTING_S = 2.0
"""What is over sooner may be a question or two that went unanswered."""
STUCK_S = 30.0
"""A learner is promoted sooner as a rule, and a chain node that follows has got on by then."""


class _Said(NamedTuple):
    """What answers say by themselves: the event that ends it, and the fact that it is once it has `lasted` seconds."""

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
"""By the kind of the event with which it begins (`changes`)."""


def facts(watch: Timeline, topology: Topology) -> tuple[Finding, ...]:
    """Gives the facts of what was watched, on the clock of its epoch."""
    return (*_said(watch), *_signs(watch, topology))


def _said(watch: Timeline) -> Iterator[Finding]:
    pairs = [set(one.component.split("--")) for one in watch.events if one.kind == "tunnel-down"]
    for number, one in enumerate(watch.events):
        if one.kind == "restart":
            began = _moment(watch, one.span)
            yield Finding(
                "booted", one.component, one.text, began, began, None, one.evidence, "machine-restarted"
            )
        if (said := _SAID.get(one.kind)) is None:
            continue
        later = watch.events[number + 1 :]
        end = next((e for e in later if (e.kind, e.component) == (said.ends, one.component)), None)
        if (end.time if end else watch.horizon) - one.time >= said.lasted and _by_itself(one, watch, pairs):
            over = _moment(watch, end.span) if end else None
            began = _moment(watch, one.span)
            proof = (*one.evidence, *(end.evidence if end else ()))
            yield Finding(said.kind, one.component, one.text, began, over, said.state, proof, said.fault)


def _by_itself(one: Event, watch: Timeline, pairs: list[set[str]]) -> bool:
    """Says whether the fault's name is true of it: only a machine that runs is removed alive, only one pair a pair."""
    if one.kind == "removed":
        return watch.state_at(one.component, one.time) in (State.UP, State.DEGRADED)
    ends = set(one.component.split("--"))
    return one.kind != "tunnel-down" or all(other == ends or other.isdisjoint(ends) for other in pairs)


def _signs(watch: Timeline, topology: Topology) -> Iterator[Finding]:
    machines = {machine.name for machine in topology.machines}
    chains = {one.name for one in topology.workloads if one.is_blockchain}
    for one in watch.intervals:
        if one.state is State.UP or one.length <= LASTING_S:
            continue
        kind = "unhealthy"
        fault = ""
        text = f"{one.component} is {one.state}" + (f": {one.cause}" if one.cause else "")
        if one.component in machines and not one.state.serving:
            kind = "stopped"
            fault = "machine-lost"
        elif one.state in (State.NO_LEADER, State.NO_QUORUM):
            kind = "no-leader"
        elif one.state is State.SEALED:
            kind = "sealed"
        elif one.state is State.DEGRADED and one.component in chains:
            kind = "chain-stands"
        elif _stands(one, watch):
            kind = "chain-stands"
            text = f"{one.component} responds but falls behind for {duration(round(one.length))}"
        elif one.state is State.SYNCING:
            kind = "chain-behind"
        over = _moment(watch, one.ended) if one.end < watch.horizon else None
        yield Finding(
            kind, one.component, text, _moment(watch, one.began), over, one.state, one.evidence, fault
        )


def _stands(one: Interval, watch: Timeline) -> bool:
    """Says whether a chain node that syncs is further behind with each answer."""
    if one.state is not State.SYNCING or one.length < STUCK_S:
        return False
    own = (s for s in watch.series if (s.component, s.quantity) == (one.component, LAG))
    lags = [
        lag for s in own for time, lag in zip(s.times, s.values, strict=True) if one.start <= time < one.end
    ]
    return len(lags) > 1 and lags == sorted(lags) and lags[-1] > lags[0]


def _moment(watch: Timeline, span: Span) -> Moment:
    epoch = watch.epoch or 0.0
    return epoch + span[0], epoch + span[1]
