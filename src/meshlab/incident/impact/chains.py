"""The states of each chain's Service, from those of its replicas."""

from collections.abc import Iterator, Mapping, Sequence
from itertools import groupby, pairwise
from typing import NamedTuple

from meshlab.incident.detect.bursts import group_by
from meshlab.incident.detect.chains.nodes import POD_PATTERN, identify_chain
from meshlab.incident.detect.chains.outages import FAULT_BY_STATE
from meshlab.incident.impact.spans import Source, Span
from meshlab.incident.summary.evidence import CheckResult
from meshlab.incident.summary.records import Summary
from meshlab.model import State
from meshlab.model.chains.states import MIN_LIMIT_S, ReplicaState, StateInterval

History = Sequence[StateInterval]
SLACK_S = MIN_LIMIT_S / 2
"""A replica's first and last state extend this far, because two logs never begin and end in the same second."""
_BEHIND = (ReplicaState.STALLED, ReplicaState.FALLING_BEHIND, ReplicaState.CATCHING_UP)


class ServiceStates(NamedTuple):
    """The known states of a Service that needs `needed` of its `replica_count` replicas."""

    replica_count: int
    needed: int
    spans: list[Span]


def list_histories(summary: Summary) -> list[History]:
    """Return the states of each replica."""
    return list(group_by(summary.intervals, lambda interval: (interval.workload, interval.replica)).values())


def map_services(summary: Summary) -> dict[str, str]:
    """Return the main workload of each workload's Service. In a summary of 0.5.0, each workload is its own."""
    return {replica.workload: replica.service or replica.workload for replica in summary.replicas}


def list_chain_pods(summary: Summary) -> dict[str, CheckResult]:
    """Return the check of each pod that is named like a chain replica."""
    pods = (check for check in summary.capture.checks if check.kind == "pod")
    return {pod.name: pod for pod in pods if POD_PATTERN.fullmatch(pod.name)}


def derive_service_states(
    summary: Summary, sizes: Mapping[str, tuple[int, int]] | None = None
) -> dict[str, ServiceStates]:
    """Return the states of each Service that has a replica in the evidence, by its main workload.

    `sizes` gives how many replicas a Service of the spec has and needs, which a summary of 0.5.0 does not record. A
    Service outside the spec has the replicas in the evidence, and needs one.
    """
    names = map_services(summary)
    specs = {names[replica.workload]: replica.service_spec for replica in summary.replicas}
    sizes = sizes or {name: (spec.replicas, spec.needed) for name, spec in specs.items() if spec}
    pods = group_by(list_chain_pods(summary), identify_chain)
    services = {}
    for name, histories in group_by(
        list_histories(summary), lambda history: names[history[0].workload]
    ).items():
        count, needed = sizes.get(name, (len(pods[name]), 1))
        count = max(count, len(histories))
        entries = (replica for replica in summary.replicas if names[replica.workload] == name)
        resolution_s = max(max(replica.block_s, replica.step_s) for replica in entries)
        # Logs with and without dates share no time axis. The kind with the longest fault decides.
        longest = max(
            (interval for history in histories for interval in history),
            key=lambda interval: (interval.state in FAULT_BY_STATE, interval.duration_s),
        )
        comparable = [history for history in histories if history[0].is_dated == longest.is_dated]
        services[name] = ServiceStates(
            count, needed, list(_iter_spans(comparable, count, needed, resolution_s))
        )
    return services


def _iter_spans(histories: Sequence[History], count: int, needed: int, resolution_s: float) -> Iterator[Span]:
    """A Service is down while fewer than `needed` replicas can be following, and serves while that many are."""

    def classify(replicas: Sequence[StateInterval]) -> State | None:
        failed = sum(interval.state in FAULT_BY_STATE for interval in replicas)
        if count - failed < needed:
            return State.DOWN
        if sum(interval.state is ReplicaState.FOLLOWING for interval in replicas) >= needed:
            return State.DEGRADED if failed else State.UP
        return None

    times = sorted(
        {time for history in histories for interval in history for time in (interval.start, interval.end)}
    )
    periods = list(pairwise(times))
    if any(history[-1].start == times[-1] for history in histories):
        periods.append((times[-1], times[-1]))
    parts = [(start, end, list(_iter_states_at(histories, (start + end) / 2))) for start, end in periods]
    runs = [(state, list(run)) for state, run in groupby(parts, lambda part: classify(part[2]))]
    for (state, run), (next_state, next_run) in zip(runs, [*runs[1:], (None, [])], strict=True):
        if state is None:
            continue
        first = max(run[0][2], key=lambda interval: (interval.state in FAULT_BY_STATE, interval.start))
        last = max((next_run if next_state else run)[0][2], key=lambda interval: interval.start)
        yield Span(
            state,
            run[0][0],
            run[-1][1],
            Source.HEIGHTS,
            (*first.evidence[:1], *last.evidence[:1]),
            resolution_s=resolution_s,
            has_ended=next_state is not None,
            is_dated=first.is_dated,
            is_behind=state is State.DOWN and any(one.state in _BEHIND for part in run for one in part[2]),
        )


def _iter_states_at(histories: Sequence[History], time: float) -> Iterator[StateInterval]:
    for history in histories:
        if history[0].start - SLACK_S <= time <= history[-1].end + SLACK_S:
            yield next((interval for interval in history if time < interval.end), history[-1])
