"""Build the observed Timeline from samples. This is pure, so a recorded watch can be re-evaluated."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from itertools import pairwise, zip_longest
from typing import Any, TypeVar

from meshlab.incident.collect.observe import readings
from meshlab.incident.collect.observe.changes import Changes, listed, strangers
from meshlab.incident.collect.observe.credible import credible
from meshlab.incident.collect.observe.groups import (
    EtcdSeen,
    judge_etcd,
    judge_mesh,
    judge_vault,
    spare_of_etcd,
    spare_of_vault,
)
from meshlab.incident.collect.observe.parts import part_marks
from meshlab.incident.collect.observe.pieces import Mark, Piece, at, fuse, pieces, without_blips
from meshlab.incident.collect.observe.samples import Sample, Samples
from meshlab.model import Interval, RaftGroup, Series, State, Timeline, Topology

V = TypeVar("V")
UNHEARD_S = 20.0
"""Seconds without a reply after which a running control-plane node counts as a symptom."""
LAG, SPARE = "lag", "spare voters"
"""Series names used by other modules: a blockchain node's lag, and the voters a Raft group can still lose."""


def observed(samples: Samples, topology: Topology) -> Timeline:
    """Build a Timeline of states, events and measured series, with evidence and uncertainty.

    A state change is placed midway between the two samples around it. Its `uncertainty` is half their gap.
    Periods that could not be observed have no interval. For example, an unresponsive machine is `unreachable`,
    but a Vault pod behind an unavailable API has no state.
    """
    samples, end = credible(samples, topology), samples.horizon
    max_gap_s = 4 * samples.interval + 2.5  # allows for a probe timing out before the next starts
    builder = _View(samples, topology, end, max_gap_s)
    intervals = [*builder.singles(), *builder.groups()]
    return Timeline(
        origin="observed",
        horizon=end,
        intervals=tuple(intervals),
        events=tuple(Changes(samples, topology, builder.member_names, builder.silent_at).events()),
        series=(*builder.series(), *builder.spare()),
        epoch=samples.epoch,
        parts=tuple(builder.parts()),
        notes=(
            f"probed every {samples.interval:g} s; a change is placed midway between the two probes around it",
            *busy(samples),
        ),
    )


def initial_leaders(timeline: Timeline) -> dict[str, str]:
    """Return the initial leader of each Raft group, such as {"etcd": "master-1", "vault": "master-2"}."""
    return {
        event.component: event.text.split()[0]
        for event in reversed(timeline.events)
        if event.kind == "leader"
    }


def sealed_at_the_end(timeline: Timeline) -> tuple[str, ...]:
    """Return the machines whose Vault pod was sealed at its last response."""
    return so_at_the_end(timeline, "seal", "unseal")


def away_at_the_end(timeline: Timeline, service: str) -> tuple[str, ...]:
    """Return the machines that last reported `service` (etcd or kubelet) as down."""
    return so_at_the_end(timeline, f"{service}-away", f"{service}-back")


def so_at_the_end(timeline: Timeline, begins: str, ends: str) -> tuple[str, ...]:
    """Return the components with a `start_kind` event and no later `end_kind` event."""
    last = {event.component: event.kind for event in timeline.events if event.kind in (begins, ends)}
    return tuple(sorted(name for name, kind in last.items() if kind == begins))


_BUSY = "the observing machine was busy"


def about_the_observer(timeline: Timeline) -> tuple[str, ...]:
    """Return the timeline's notes about overload of the observing machine."""
    return tuple(note for note in timeline.notes if note.startswith(_BUSY))


def busy(samples: Samples) -> tuple[str, ...]:
    """Return a note if the observing machine was overloaded during the watch."""
    overload_samples = [sample for history in samples.of("observer").values() for sample in history]
    if not overload_samples:
        return ()
    max_delay_s = max(map(readings.own_delay, overload_samples))
    load = max(float(sample.answer.get("load", 0.0)) for sample in overload_samples)
    cores = max(int(sample.answer.get("cores", 1)) for sample in overload_samples)
    delay_text = f", and it was up to {max_delay_s:.2g} s late itself" if max_delay_s else ""
    return (f"{_BUSY}: a load of {load:g} on {cores} CPUs{delay_text}; this may have delayed the probes",)


class _View:
    """Derive intervals and series from the samples of one watch."""

    def __init__(self, samples: Samples, topology: Topology, end: float, stale: float) -> None:
        self.samples = samples
        self.topology = topology
        self.end = end
        self.stale = stale
        self.machines = {
            name: self._pieces(readings.machine_marks(history))
            for name, history in samples.of("machine").items()
        }
        leader_times = [sample.got for sample in samples.of_etcd_leaders()]
        self.member_names = {
            str(sample.answer["member_id"]): name
            for name, history in samples.of("etcd").items()
            for sample in history
            if sample.answered and sample.answer.get("member_id")
        }
        count_unknown = partial(strangers, names=self.member_names, topology=topology)
        growth_times = {name: readings.growth(history) for name, history in samples.of("etcd").items()}
        self.answers = {
            name: readings.etcd_marks(history, leader_times, _others(growth_times, name), count_unknown)
            for name, history in samples.of("etcd").items()
        }
        self.members = {name: self._pieces(marks) for name, marks in self.answers.items()}
        self.pods = {
            name: self._pieces(readings.vault_marks(history)) for name, history in samples.of("vault").items()
        }

    def _pieces(self, marks: Sequence[Mark[V]]) -> list[Piece[V]]:
        return pieces(marks, stale=self.stale, end=self.end)

    def singles(self) -> Iterator[Interval]:
        """Yield the intervals of components whose state comes from a single probe."""
        slow_write_s = min(readings.PATIENCE_S, self.samples.interval)
        overload_samples = self.samples.of("observer").get("observer", [])
        for name, segments in self.machines.items():
            yield from self._intervals(name, segments)
        readers = (
            ("kubernetes-api", partial(readings.write_marks, patience_s=slow_write_s, busy=overload_samples)),
            ("chain", readings.chain_marks),
            ("management", readings.management_marks),
        )
        for kind, build_marks in readers:
            for name, history in self.samples.of(kind).items():
                yield from self._intervals(name, self._pieces(build_marks(history)))

    def groups(self) -> Iterator[Interval]:
        """Yield the intervals of etcd, Vault and the mesh, which combine several probes."""
        group = self._group("etcd")
        if self.members and group:
            segments = fuse(self.members, lambda _, reports: judge_etcd(group, reports, self.member_names))
            yield from self._intervals("etcd", without_blips(segments, self.samples.interval / 2))
        vault = self._group("vault")
        if self.pods and vault:
            segments = fuse(self.pods, lambda _, reports: judge_vault(vault, reports))
            yield from self._intervals("vault", without_blips(segments, self.samples.interval / 2))
        mesh_samples = self.samples.of("mesh")
        if mesh_samples:
            views = {
                name: self._pieces(readings.mesh_marks(history)) for name, history in mesh_samples.items()
            }
            segments = fuse(
                views,
                lambda time, reports: judge_mesh(self.topology, reports, frozenset(self.silent_at(time))),
            )
            yield from self._intervals("mesh", without_blips(segments, self.samples.interval / 2))

    def parts(self) -> Iterator[Interval]:
        """Yield the intervals of individual members, servers and tunnels."""
        outages = {
            name: [(segment.start, segment.end) for segment in segments if segment.value is State.UNREACHABLE]
            for name, segments in self.machines.items()
        }

        def unresponsive(name: str, time: float) -> bool:
            return any(start <= time < end for start, end in outages.get(name, ()))

        seen: set[str] = set()
        for part, marks in part_marks(
            self.samples, self.topology, self.answers, self.member_names, unresponsive
        ):
            if part.name not in seen:  # two chains on one machine measure the same network path
                seen.add(part.name)
                yield from self._intervals(part.name, self._pieces(marks))

    def _group(self, name: str) -> RaftGroup | None:
        return next((group for group in self.topology.raft_groups if group.name == name), None)

    def silent_at(self, time: float) -> Iterator[str]:
        for name, segments in self.machines.items():
            segment = at(segments, time)
            if segment is None or segment.value in (State.UNREACHABLE, State.BOOTING, State.DOWN):
                yield name

    def _intervals(self, component: str, found: Iterable[Piece[State]]) -> Iterator[Interval]:
        # Responses can arrive after the watch has ended.
        visible = [segment for segment in found if segment.start < self.end]
        for segment, following in zip_longest(visible, visible[1:]):
            yield Interval(
                component,
                segment.value,
                segment.start,
                min(segment.end, self.end),
                segment.why,
                tuple(self.samples.evidence(sample) for sample in segment.samples if sample.line),
                segment.uncertainty,
                following.uncertainty
                if following and following.start == segment.end
                else self.unheard(segment),
            )

    def unheard(self, piece: Piece[State]) -> float:
        """Return the uncertainty of a segment's end when no segment follows. The end of the watch is exact."""
        return 0.0 if piece.end >= self.end else self.stale / 2

    def spare(self) -> Iterator[Series]:
        """Yield a series of the voters that each Raft group can still lose."""
        etcd = self._group("etcd")
        vault = self._group("vault")
        if etcd and self.members:
            voter_lists = [(sample.got, names) for sample, names in listed(self.samples, self.member_names)]

            def get_voters(time: float) -> Collection[str]:
                return next(
                    (names for listed_at, names in reversed(voter_lists) if listed_at <= time), etcd.voters
                )

            def count_spare(time: float, seen: EtcdSeen, silent: Collection[str]) -> int:
                """Count spare voters. A voter without a machine raises the quorum and is assumed down."""
                unrecognized = (voter for voter in get_voters(time) if voter not in self.topology)
                unknown_count = strangers(unrecognized, self.member_names, self.topology)
                return spare_of_etcd(get_voters(time), seen, silent) - unknown_count

            yield from self._spare("etcd", self.members, count_spare, voter_lists)
        if vault and self.pods:
            yield from self._spare(
                "vault",
                self.pods,
                lambda _, reports, unresponsive: spare_of_vault(vault.voters, reports, unresponsive),
            )

    def _spare(
        self,
        group: str,
        members: Mapping[str, Sequence[Piece[V]]],
        count: Callable[[float, Mapping[str, Piece[V] | None], Collection[str]], int],
        lists: Iterable[tuple[float, object]] = (),
    ) -> Iterator[Series]:
        histories: tuple[Sequence[Piece[Any]], ...] = (*members.values(), *self.machines.values())
        boundaries = {
            0.0,
            self.end,
            *(
                time
                for segments in histories
                for segment in segments
                for time in (segment.start, segment.end)
            ),
        }
        segments: list[Piece[int]] = []
        for start, end in pairwise(sorted(boundaries | {time for time, _ in lists if time < self.end})):
            middle = (start + end) / 2
            reports = {name: at(history, middle) for name, history in members.items()}
            unresponsive = [name for name in self.silent_at(middle) if at(self.machines[name], middle)]
            spare = count(middle, reports, unresponsive)
            if segments and segments[-1].value == spare:
                segments[-1] = replace(segments[-1], end=end)
            else:
                newest = sorted(filter(None, reports.values()), key=lambda segment: segment.start)[-1:]
                segments.append(
                    Piece(start, end, spare, 0.0, tuple(segment.samples[0] for segment in newest))
                )
        points = [
            (segment.start, segment.value, segment.samples)
            for segment in without_blips(segments, self.samples.interval)
        ]
        yield from self._series(group, SPARE, "", points)

    def series(self) -> Iterator[Series]:
        for name, history in self.samples.of("kubernetes-api").items():
            waits = [(sample.sent, sample.latency, (sample,)) for sample in history if sample.answered]
            yield from self._series(name, "write latency", "s", waits)
        for name, history in self.samples.of("chain").items():
            lags = [
                (sample.got, sample.answer["lag"], (sample,))
                for sample in history
                if sample.answered and sample.answer.get("lag") is not None
            ]
            yield from self._series(name, LAG, "blocks", lags)
        for name, history in self.samples.of("etcd").items():
            terms = [
                (sample.got, sample.answer.get("term", 0), (sample,)) for sample in history if sample.answered
            ]
            yield from self._series(name, "raft term", "", terms)

    def _series(
        self,
        component: str,
        quantity: str,
        unit: str,
        points: Sequence[tuple[float, float, Sequence[Sample]]],
    ) -> Iterator[Series]:
        """Yield a series from (time, value, supporting samples) points, unless there are none."""
        if points:
            times, values, supporting_samples = zip(*points, strict=True)
            lines = tuple(
                self.samples.evidence(samples[0]) if samples else "" for samples in supporting_samples
            )
            yield Series(component, quantity, unit, times, tuple(map(float, values)), lines)


def _others(times: Mapping[str, Sequence[float]], name: str) -> list[float]:
    """Return the sorted times of all members except `name`."""
    return sorted(time for other, member_times in times.items() if other != name for time in member_times)
