"""Build the observed Timeline from the probe samples of a watch (a recording of a live cluster).

Each sample becomes a mark, the state that it shows. Equal consecutive marks are merged into segments, which
become the timeline's intervals. There are no side effects, so a recording can be evaluated again.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from itertools import chain, pairwise, zip_longest
from typing import Any

from meshlab.base.units import humanize_duration
from meshlab.incident.collect.observe import readings
from meshlab.incident.collect.observe.changes import (
    SampleChangeDetector,
    count_unknown_voters,
    iter_voter_changes,
)
from meshlab.incident.collect.observe.cross_check import cross_check_samples
from meshlab.incident.collect.observe.groups import (
    EtcdReports,
    count_spare_etcd_voters,
    count_spare_vault_voters,
    evaluate_chain,
    evaluate_etcd,
    evaluate_mesh,
    evaluate_vault,
)
from meshlab.incident.collect.observe.parts import build_part_marks
from meshlab.incident.collect.observe.samples import ProbeSample, WatchSamples
from meshlab.incident.collect.observe.segments import (
    ObservedSegment,
    ProbeMark,
    build_segments,
    combine_segments,
    find_segment_at,
    merge_short_segments,
)
from meshlab.model import Interval, RaftGroup, Series, State, Timeline, Topology
from meshlab.model.platform.chain_service import ChainService

UNRESPONSIVE_SYMPTOM_S = 20.0
"""Seconds without a reply after which a running control-plane node counts as a symptom."""
LAG_SERIES, SPARE_VOTERS_SERIES = "lag", "spare voters"
"""Series names used by other modules: a blockchain node's lag, and the voters a Raft group can still lose."""


def samples_to_timeline(samples: WatchSamples, topology: Topology) -> Timeline:
    """Build a Timeline of states, events and measured series, with evidence and uncertainty.

    A state change is placed midway between the two samples around it. Its `uncertainty` is half their gap.
    Periods that could not be observed have no interval. For example, an unresponsive machine is `unreachable`,
    but a Vault pod behind an unavailable API has no state.
    """
    samples, end = cross_check_samples(samples, topology), samples.horizon
    max_gap_s = 4 * samples.interval + 2.5  # allows for a probe timing out before the next starts
    builder = _ObservedTimelineBuilder(samples, topology, end, max_gap_s)
    intervals = [
        *builder.build_component_intervals(),
        *builder.build_chain_intervals(),
        *builder.build_group_intervals(),
    ]
    detector = SampleChangeDetector(samples, topology, builder.member_names, builder.find_unresponsive_at)
    return Timeline(
        origin="observed",
        horizon=end,
        intervals=tuple(intervals),
        events=tuple(detector.detect_events()),
        series=(*builder.build_measured_series(), *builder.build_spare_voter_series()),
        epoch=samples.epoch,
        parts=tuple(builder.build_part_intervals()),
        notes=(
            f"probed every {humanize_duration(samples.interval)};"
            " a change is placed midway between the two probes around it",
            *describe_observer_overload(samples),
        ),
    )


def find_initial_leaders(timeline: Timeline) -> dict[str, str]:
    """Return the initial leader of each Raft group, such as {"etcd": "master-1", "vault": "master-2"}."""
    return {
        event.component: event.text.split()[0]
        for event in reversed(timeline.events)
        if event.kind == "leader"
    }


def find_still_sealed(timeline: Timeline) -> tuple[str, ...]:
    """Return the machines whose Vault pod was sealed at its last response."""
    return find_unresolved(timeline, "seal", "unseal")


def find_still_down(timeline: Timeline, service: str) -> tuple[str, ...]:
    """Return the machines that last reported `service` (etcd or kubelet) as down."""
    return find_unresolved(timeline, f"{service}-away", f"{service}-back")


def find_unresolved(timeline: Timeline, start_kind: str, end_kind: str) -> tuple[str, ...]:
    """Return the components with a `start_kind` event and no later `end_kind` event."""
    last_kind_by_component = {
        event.component: event.kind for event in timeline.events if event.kind in (start_kind, end_kind)
    }
    return tuple(sorted(name for name, kind in last_kind_by_component.items() if kind == start_kind))


_OVERLOAD_NOTE_PREFIX = "the observing machine was busy"


def get_overload_notes(timeline: Timeline) -> tuple[str, ...]:
    """Return the timeline's notes about overload of the observing machine."""
    return tuple(note for note in timeline.notes if note.startswith(_OVERLOAD_NOTE_PREFIX))


def describe_observer_overload(samples: WatchSamples) -> tuple[str, ...]:
    """Return a note if the observing machine was overloaded during the watch."""
    overload_samples = [
        sample for history in samples.group_by_component("observer").values() for sample in history
    ]
    if not overload_samples:
        return ()
    max_delay_s = max(map(readings.get_observer_delay, overload_samples))
    load = max(float(sample.answer.get("load", 0.0)) for sample in overload_samples)
    cores = max(int(sample.answer.get("cores", 1)) for sample in overload_samples)
    delay_text = f", and it was up to {humanize_duration(max_delay_s)} late itself" if max_delay_s else ""
    return (
        f"{_OVERLOAD_NOTE_PREFIX}: a load of {load:g} on {cores} CPUs{delay_text}; this may have delayed the probes",
    )


class _ObservedTimelineBuilder:
    """Derive intervals and series from the samples of one watch."""

    def __init__(self, samples: WatchSamples, topology: Topology, end: float, max_gap_s: float) -> None:
        self.samples = samples
        self.topology = topology
        self.end = end
        self.max_gap_s = max_gap_s
        self.machine_segments = self._read_probe("machine", readings.build_machine_marks)
        self.vault_segments = self._read_probe("vault", readings.build_vault_marks)
        leader_times = [sample.received_at for sample in samples.select_etcd_leaders()]
        etcd_samples = samples.group_by_component("etcd")
        self.member_names = {
            str(sample.answer["member_id"]): name
            for name, history in etcd_samples.items()
            for sample in history
            if sample.answered and sample.answer.get("member_id")
        }
        count_unknown = partial(count_unknown_voters, member_names=self.member_names, topology=topology)
        growth_times = {
            name: readings.find_log_growth_times(history) for name, history in etcd_samples.items()
        }
        self.etcd_marks = {
            name: readings.build_etcd_marks(
                history, leader_times, _merge_other_times(growth_times, name), count_unknown
            )
            for name, history in etcd_samples.items()
        }
        self.etcd_segments = {name: self._build_segments(marks) for name, marks in self.etcd_marks.items()}

    def _read_probe[V](
        self, probe: str, build_marks: Callable[[Sequence[ProbeSample]], Sequence[ProbeMark[V]]]
    ) -> dict[str, list[ObservedSegment[V]]]:
        """Return the segments that one kind of probe shows for each component."""
        histories = self.samples.group_by_component(probe)
        return {name: self._build_segments(build_marks(history)) for name, history in histories.items()}

    def _build_segments[V](self, marks: Sequence[ProbeMark[V]]) -> list[ObservedSegment[V]]:
        return build_segments(marks, max_gap_s=self.max_gap_s, end=self.end)

    def build_component_intervals(self) -> Iterator[Interval]:
        """Yield the intervals of components whose state comes from a single probe."""
        slow_write_s = min(readings.SLOW_WRITE_S, self.samples.interval)
        overload_samples = self.samples.group_by_component("observer").get("observer", [])
        build_write_marks = partial(
            readings.build_write_marks, slow_write_s=slow_write_s, overload_samples=overload_samples
        )
        api = self._read_probe("kubernetes-api", build_write_marks)
        omni = self._read_probe("management", readings.build_management_marks)
        for name, segments in (*self.machine_segments.items(), *api.items(), *omni.items()):
            yield from self._build_intervals(name, segments)

    def build_chain_intervals(self) -> Iterator[Interval]:
        """Yield the intervals of each chain workload, which combine the probes of all replicas of its Service."""
        for name, histories in self._group_replica_samples().items():
            replicas = {
                replica: self._build_segments(readings.build_chain_marks(history))
                for replica, history in histories.items()
            }
            if list(replicas) == [name]:
                yield from self._build_intervals(name, replicas[name])
            else:
                yield from self._combine_replicas(name, replicas)

    def _combine_replicas(
        self, name: str, replicas: Mapping[str, Sequence[ObservedSegment[State]]]
    ) -> Iterator[Interval]:
        service = self._find_service(name)
        needed = service.needed if service else 1
        return self._combine(name, replicas, lambda _, states: evaluate_chain(states, needed))

    def _combine[V](
        self,
        component: str,
        members: Mapping[str, Sequence[ObservedSegment[V]]],
        evaluate: Callable[[float, Mapping[str, ObservedSegment[V] | None]], tuple[State | None, str]],
    ) -> Iterator[Interval]:
        """Return the intervals of a component whose state follows from those of its members."""
        segments = merge_short_segments(combine_segments(members, evaluate), self.samples.interval / 2)
        return self._build_intervals(component, segments)

    def _find_service(self, workload: str) -> ChainService | None:
        services = self.topology.platform.chain_services
        return next((service for service in services if workload in service.workload_names), None)

    def _group_replica_samples(self) -> dict[str, dict[str, list[ProbeSample]]]:
        """Return, for each chain workload, the samples of each replica of its Service."""
        groups: dict[str, dict[str, list[ProbeSample]]] = {}
        for replica, history in self.samples.group_by_component("chain").items():
            workload = replica.partition("@")[0]
            service = self._find_service(workload)
            for name in service.workload_names if service else (workload,):
                groups.setdefault(name, {})[replica] = history
        return groups

    def build_group_intervals(self) -> Iterator[Interval]:
        """Yield the intervals of etcd, Vault and the mesh, which combine several probes."""
        if etcd := self._find_group("etcd"):
            yield from self._combine(
                "etcd", self.etcd_segments, lambda _, reports: evaluate_etcd(etcd, reports, self.member_names)
            )
        if vault := self._find_group("vault"):
            yield from self._combine(
                "vault", self.vault_segments, lambda _, pods: evaluate_vault(vault, pods)
            )
        yield from self._combine(
            "mesh",
            self._read_probe("mesh", readings.build_mesh_marks),
            lambda time, peers: evaluate_mesh(
                self.topology, peers, frozenset(self.find_unresponsive_at(time))
            ),
        )

    def build_part_intervals(self) -> Iterator[Interval]:
        """Yield the intervals of individual etcd members and Vault servers."""
        outages = {
            name: [(segment.start, segment.end) for segment in segments if segment.value is State.UNREACHABLE]
            for name, segments in self.machine_segments.items()
        }

        def unresponsive(name: str, time: float) -> bool:
            return any(start <= time < end for start, end in outages.get(name, ()))

        for part, marks in build_part_marks(self.samples, self.etcd_marks, unresponsive):
            yield from self._build_intervals(part.name, self._build_segments(marks))

    def _find_group(self, name: str) -> RaftGroup | None:
        return next((group for group in self.topology.raft_groups if group.name == name), None)

    def find_unresponsive_at(self, time: float) -> Iterator[str]:
        """Yield the machines that are unreachable, booting, down or unobserved at a time."""
        for name, segments in self.machine_segments.items():
            segment = find_segment_at(segments, time)
            if segment is None or segment.value in (State.UNREACHABLE, State.BOOTING, State.DOWN):
                yield name

    def _build_intervals(
        self, component: str, segments: Iterable[ObservedSegment[State]]
    ) -> Iterator[Interval]:
        # Responses can arrive after the watch has ended.
        recorded_segments = [segment for segment in segments if segment.start < self.end]
        for segment, next_segment in zip_longest(recorded_segments, recorded_segments[1:]):
            yield Interval(
                component,
                segment.value,
                segment.start,
                min(segment.end, self.end),
                segment.reason,
                tuple(self.samples.cite(sample) for sample in segment.samples if sample.line),
                segment.uncertainty,
                next_segment.uncertainty
                if next_segment and next_segment.start == segment.end
                else self.estimate_end_uncertainty(segment),
            )

    def estimate_end_uncertainty(self, segment: ObservedSegment[State]) -> float:
        """Return the uncertainty of a segment's end when no segment follows. The end of the watch is exact."""
        return 0.0 if segment.end >= self.end else self.max_gap_s / 2

    def build_spare_voter_series(self) -> Iterator[Series]:
        """Yield a series of the voters that each Raft group can still lose."""
        etcd = self._find_group("etcd")
        vault = self._find_group("vault")
        if etcd and self.etcd_segments:
            voter_lists = [
                (sample.received_at, names)
                for sample, names in iter_voter_changes(self.samples, self.member_names)
            ]

            def get_voters(time: float) -> Collection[str]:
                return next(
                    (names for listed_at, names in reversed(voter_lists) if listed_at <= time), etcd.voters
                )

            def count_spare(time: float, reports: EtcdReports, unresponsive: Collection[str]) -> int:
                """Count spare voters. A voter without a machine raises the quorum and is assumed down."""
                unrecognized = (voter for voter in get_voters(time) if voter not in self.topology)
                unknown_count = count_unknown_voters(unrecognized, self.member_names, self.topology)
                return count_spare_etcd_voters(get_voters(time), reports, unresponsive) - unknown_count

            yield from self._build_group_spare_series("etcd", self.etcd_segments, count_spare, voter_lists)
        if vault and self.vault_segments:
            yield from self._build_group_spare_series(
                "vault",
                self.vault_segments,
                lambda _, reports, unresponsive: count_spare_vault_voters(
                    vault.voters, reports, unresponsive
                ),
            )

    def _build_group_spare_series[V](
        self,
        group: str,
        members: Mapping[str, Sequence[ObservedSegment[V]]],
        count: Callable[[float, Mapping[str, ObservedSegment[V] | None], Collection[str]], int],
        voter_lists: Iterable[tuple[float, object]] = (),
    ) -> Iterator[Series]:
        histories: tuple[Sequence[ObservedSegment[Any]], ...] = (
            *members.values(),
            *self.machine_segments.values(),
        )
        times = (time for segment in chain(*histories) for time in (segment.start, segment.end))
        boundaries = {0.0, self.end, *times}
        segments: list[ObservedSegment[int]] = []
        for start, end in pairwise(sorted(boundaries | {time for time, _ in voter_lists if time < self.end})):
            middle = (start + end) / 2
            reports = {name: find_segment_at(history, middle) for name, history in members.items()}
            unresponsive = [
                name
                for name in self.find_unresponsive_at(middle)
                if find_segment_at(self.machine_segments[name], middle)
            ]
            spare = count(middle, reports, unresponsive)
            if segments and segments[-1].value == spare:
                segments[-1] = replace(segments[-1], end=end)
            else:
                newest = sorted(filter(None, reports.values()), key=lambda segment: segment.start)[-1:]
                segments.append(
                    ObservedSegment(start, end, spare, 0.0, tuple(segment.samples[0] for segment in newest))
                )
        points = [
            (segment.start, segment.value, segment.samples)
            for segment in merge_short_segments(segments, self.samples.interval)
        ]
        yield from self._build_series(group, SPARE_VOTERS_SERIES, "", points)

    def build_measured_series(self) -> Iterator[Series]:
        for name, history in self.samples.group_by_component("kubernetes-api").items():
            waits = [(sample.sent_at, sample.latency, (sample,)) for sample in history if sample.answered]
            yield from self._build_series(name, "write latency", "s", waits)
        for name, histories in self._group_replica_samples().items():
            yield from self._build_series(
                name, LAG_SERIES, "blocks", list(_iter_least_lags(histories.values()))
            )
        for name, history in self.samples.group_by_component("etcd").items():
            terms = [
                (sample.received_at, sample.answer.get("term", 0), (sample,))
                for sample in history
                if sample.answered
            ]
            yield from self._build_series(name, "raft term", "", terms)

    def _build_series(
        self,
        component: str,
        quantity: str,
        unit: str,
        points: Sequence[tuple[float, float, Sequence[ProbeSample]]],
    ) -> Iterator[Series]:
        """Yield a series from (time, value, supporting samples) points, unless there are none."""
        if points:
            times, values, supporting_samples = zip(*points, strict=True)
            lines = tuple(self.samples.cite(samples[0]) if samples else "" for samples in supporting_samples)
            yield Series(component, quantity, unit, times, tuple(map(float, values)), lines)


def _iter_least_lags(
    histories: Iterable[Sequence[ProbeSample]],
) -> Iterator[tuple[float, float, Sequence[ProbeSample]]]:
    """Yield the lag of a chain's most advanced replica at each answer."""
    latest: dict[str, ProbeSample] = {}
    samples = (sample for history in histories for sample in history)
    for sample in sorted(samples, key=lambda sample: sample.received_at):
        latest.pop(sample.component, None)
        if sample.answered and sample.answer.get("lag") is not None:
            latest[sample.component] = sample
            best = min(latest.values(), key=lambda other: other.answer["lag"])
            yield sample.received_at, best.answer["lag"], (best,)


def _merge_other_times(times: Mapping[str, Sequence[float]], name: str) -> list[float]:
    """Return the sorted times of all members except `name`."""
    return sorted(time for other, member_times in times.items() if other != name for time in member_times)
