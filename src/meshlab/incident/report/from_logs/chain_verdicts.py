"""Judge from the states of its replicas whether a chain's Service was available. Triage and the report share this."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import groupby

from meshlab.incident.detect.bursts import group_by, group_overlapping
from meshlab.incident.detect.chains.nodes import identify_chain
from meshlab.incident.detect.chains.outages import FAULT_BY_STATE
from meshlab.incident.detect.interface import TimeBounds
from meshlab.incident.report.from_logs.replicas import (
    History,
    ReplicaOutage,
    iter_chain_states,
    list_chain_pods,
    list_histories,
    list_outages,
    map_services,
)
from meshlab.incident.report.from_logs.summary import Summary
from meshlab.model.chains.states import ReplicaState


@dataclass(frozen=True)
class OutagePeriod:
    """One outage of a service, which lasted `at_least_s`.

    `last` is its end if it `has_ended`, and otherwise its last line. If it `is_write_only`, reads may have
    succeeded.
    """

    start: TimeBounds
    last: TimeBounds
    at_least_s: float
    has_ended: bool
    proof: tuple[str, ...]
    is_write_only: bool = False


@dataclass(frozen=True)
class ServiceVerdict:
    """The outages of a Service. If it has none and `is_served` is false, the evidence does not decide."""

    workload: str
    replica_count: int
    needed: int
    periods: tuple[OutagePeriod, ...]
    is_served: bool


def judge_services(summary: Summary, sizes: Mapping[str, tuple[int, int]]) -> Iterator[ServiceVerdict]:
    """Yield a verdict on each Service that had an outage of a replica in the selected episode.

    `sizes` gives, by main workload, how many replicas a Service of the spec has and needs. Any other Service has
    the replicas in the evidence, and needs one.
    """
    names = map_services(summary)
    histories = group_by(list_histories(summary), lambda history: names[history[0].workload])
    pods = group_by(list_chain_pods(summary), identify_chain)
    for name, outages in group_by(list_outages(summary), lambda one: names[one.states[0].workload]).items():
        count, needed = sizes.get(name, (len(pods[name]), 1))
        yield _judge_service(name, outages, histories[name], max(count, len(histories[name])), needed)


def _judge_service(
    name: str, outages: Sequence[ReplicaOutage], histories: Sequence[History], count: int, needed: int
) -> ServiceVerdict:
    """A Service of `count` replicas is down while fewer than `needed` can be following."""
    known = [one for one in histories if one[0].is_dated == outages[0].states[0].is_dated]

    def is_down(part: tuple[float, float, list[ReplicaState]]) -> bool:
        return count - sum(state in FAULT_BY_STATE for state in part[2]) < needed

    periods, is_served = [], True
    # One outage of the Service can outlast that of each replica.
    for group in group_overlapping(outages, lambda one: (one.states[0].start, one.states[-1].end)):
        first = min((one.states[0] for one in group), key=lambda state: state.start)
        states, recovery = max(group, key=lambda one: one.states[-1].end)
        parts = list(iter_chain_states(known, first.start, states[-1].end))
        is_served &= all(part[2].count(ReplicaState.FOLLOWING) >= needed for part in parts)
        proof = (*first.evidence[:1], *(recovery or states[-1]).evidence[:1])
        for run in (list(run) for is_outage, run in groupby(parts, is_down) if is_outage):
            start, end = run[0][0], run[-1][1]
            has_ended = bool(recovery) or end < states[-1].end
            periods.append(OutagePeriod((start, start), (end, end), end - start, has_ended, proof))
    return ServiceVerdict(name, count, needed, tuple(periods), is_served)
