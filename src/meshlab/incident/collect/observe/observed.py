"""From samples to the observed Timeline: a pure function, so that a watch can be judged again at any time."""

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
"""Quantities that others go by: how far a chain node is behind, how many more voters a group may lose."""


def observed(samples: Samples, topology: Topology) -> Timeline:
    """Gives what was seen as a Timeline: states with evidence and uncertainty, elections, measured series.

    Each change of state lies midway between the two answers that show it; the interval's `uncertainty` is half
    of the gap between them. Where nothing could be seen there is no interval: a machine that is silent is
    `unreachable`, but a Vault pod that is asked through an API that is away is simply not known.
    """
    samples, end = credible(samples, topology), samples.horizon
    stale = 4 * samples.interval + 2.5  # a question may wait its own time-out before the next is asked
    view = _View(samples, topology, end, stale)
    intervals = [*view.singles(), *view.groups()]
    return Timeline(
        origin="observed",
        horizon=end,
        intervals=tuple(intervals),
        events=tuple(Changes(samples, topology, view.member_names, view.silent_at).events()),
        series=(*view.series(), *view.spare()),
        epoch=samples.epoch,
        parts=tuple(view.parts()),
        notes=(
            f"probed every {samples.interval:g} s; a change is placed midway between the two probes around it",
            *busy(samples),
        ),
    )


def initial_leaders(timeline: Timeline) -> dict[str, str]:
    """Gives who led each raft group when the watch began: {"etcd": "master-1", "vault": "master-2"}."""
    return {e.component: e.text.split()[0] for e in reversed(timeline.events) if e.kind == "leader"}


def sealed_at_the_end(timeline: Timeline) -> tuple[str, ...]:
    """Gives the machines whose pod of Vault was sealed when it was last heard of."""
    return so_at_the_end(timeline, "seal", "unseal")


def away_at_the_end(timeline: Timeline, service: str) -> tuple[str, ...]:
    """Gives the machines that last said that their `service` (etcd, kubelet) is away."""
    return so_at_the_end(timeline, f"{service}-away", f"{service}-back")


def so_at_the_end(timeline: Timeline, begins: str, ends: str) -> tuple[str, ...]:
    """Gives the components whose last event of two kinds is of the first."""
    last = {e.component: e.kind for e in timeline.events if e.kind in (begins, ends)}
    return tuple(sorted(name for name, kind in last.items() if kind == begins))


_BUSY = "the observing machine was busy"


def about_the_observer(timeline: Timeline) -> tuple[str, ...]:
    """Gives the notes that say that the observing machine was too busy to be on time."""
    return tuple(note for note in timeline.notes if note.startswith(_BUSY))


def busy(samples: Samples) -> tuple[str, ...]:
    """Gives what to say where the observing machine was too busy to be on time."""
    own = [sample for found in samples.of("observer").values() for sample in found]
    if not own:
        return ()
    late = max(map(readings.own_delay, own))
    load = max(float(sample.answer.get("load", 0.0)) for sample in own)
    cores = max(int(sample.answer.get("cores", 1)) for sample in own)
    itself = f", and it was up to {late:.2g} s late itself" if late else ""
    return (f"{_BUSY}: a load of {load:g} on {cores} CPUs{itself}; this may have delayed the probes",)


class _View:
    """One pass over the samples of a watch."""

    def __init__(self, samples: Samples, topology: Topology, end: float, stale: float) -> None:
        self.samples = samples
        self.topology = topology
        self.end = end
        self.stale = stale
        self.machines = {
            name: self._pieces(readings.machine_marks(asked)) for name, asked in samples.of("machine").items()
        }
        heard = [sample.got for sample in samples.of_etcd_leaders()]
        self.member_names = {
            str(sample.answer["member_id"]): name
            for name, asked in samples.of("etcd").items()
            for sample in asked
            if sample.answered and sample.answer.get("member_id")
        }
        count = partial(strangers, names=self.member_names, topology=topology)
        grown = {name: readings.growth(asked) for name, asked in samples.of("etcd").items()}
        self.answers = {
            name: readings.etcd_marks(asked, heard, _others(grown, name), count)
            for name, asked in samples.of("etcd").items()
        }
        self.members = {name: self._pieces(marks) for name, marks in self.answers.items()}
        self.pods = {
            name: self._pieces(readings.vault_marks(asked)) for name, asked in samples.of("vault").items()
        }

    def _pieces(self, marks: Sequence[Mark[V]]) -> list[Piece[V]]:
        return pieces(marks, stale=self.stale, end=self.end)

    def singles(self) -> Iterator[Interval]:
        """Things that one probe judges by itself."""
        patience = min(readings.PATIENCE_S, self.samples.interval)
        busy = self.samples.of("observer").get("observer", [])
        for name, found in self.machines.items():
            yield from self._intervals(name, found)
        readers = (
            ("kubernetes-api", partial(readings.write_marks, patience_s=patience, busy=busy)),
            ("chain", readings.chain_marks),
            ("management", readings.management_marks),
        )
        for kind, marks in readers:
            for name, asked in self.samples.of(kind).items():
                yield from self._intervals(name, self._pieces(marks(asked)))

    def groups(self) -> Iterator[Interval]:
        """Things that several probes judge together."""
        group = self._group("etcd")
        if self.members and group:
            found = fuse(self.members, lambda _, seen: judge_etcd(group, seen, self.member_names))
            yield from self._intervals("etcd", without_blips(found, self.samples.interval / 2))
        vault = self._group("vault")
        if self.pods and vault:
            found = fuse(self.pods, lambda _, seen: judge_vault(vault, seen))
            yield from self._intervals("vault", without_blips(found, self.samples.interval / 2))
        asked_mesh = self.samples.of("mesh")
        if asked_mesh:
            views = {name: self._pieces(readings.mesh_marks(asked)) for name, asked in asked_mesh.items()}
            found = fuse(
                views, lambda time, seen: judge_mesh(self.topology, seen, frozenset(self.silent_at(time)))
            )
            yield from self._intervals("mesh", without_blips(found, self.samples.interval / 2))

    def parts(self) -> Iterator[Interval]:
        """Single members, servers and tunnels."""
        silences = {
            name: [(one.start, one.end) for one in found if one.value is State.UNREACHABLE]
            for name, found in self.machines.items()
        }

        def silent(name: str, time: float) -> bool:
            return any(start <= time < end for start, end in silences.get(name, ()))

        seen: set[str] = set()
        for part, marks in part_marks(self.samples, self.topology, self.answers, self.member_names, silent):
            if part.name not in seen:  # two chains on one machine tell of the same way
                seen.add(part.name)
                yield from self._intervals(part.name, self._pieces(marks))

    def _group(self, name: str) -> RaftGroup | None:
        return next((group for group in self.topology.raft_groups if group.name == name), None)

    def silent_at(self, time: float) -> Iterator[str]:
        for name, found in self.machines.items():
            piece = at(found, time)
            if piece is None or piece.value in (State.UNREACHABLE, State.BOOTING, State.DOWN):
                yield name

    def _intervals(self, component: str, found: Iterable[Piece[State]]) -> Iterator[Interval]:
        kept = [
            piece for piece in found if piece.start < self.end
        ]  # answers may come after the watch has ended
        for piece, after in zip_longest(kept, kept[1:]):
            yield Interval(
                component,
                piece.value,
                piece.start,
                min(piece.end, self.end),
                piece.why,
                tuple(self.samples.evidence(sample) for sample in piece.samples if sample.line),
                piece.uncertainty,
                after.uncertainty if after and after.start == piece.end else self.unheard(piece),
            )

    def unheard(self, piece: Piece[State]) -> float:
        """Gives how little is known of an end after which nothing was seen; the watch's own is exact."""
        return 0.0 if piece.end >= self.end else self.stale / 2

    def spare(self) -> Iterator[Series]:
        """How many more voters each raft group may lose, from each instant on."""
        etcd = self._group("etcd")
        vault = self._group("vault")
        if etcd and self.members:
            lists = [(sample.got, names) for sample, names in listed(self.samples, self.member_names)]

            def voters(time: float) -> Collection[str]:
                return next((names for at, names in reversed(lists) if at <= time), etcd.voters)

            def spare(time: float, seen: EtcdSeen, silent: Collection[str]) -> int:
                """A voter without a machine counts for the quorum, and is taken to be away."""
                nameless = (one for one in voters(time) if one not in self.topology)
                dead = strangers(nameless, self.member_names, self.topology)
                return spare_of_etcd(voters(time), seen, silent) - dead

            yield from self._spare("etcd", self.members, spare, lists)
        if vault and self.pods:
            yield from self._spare(
                "vault", self.pods, lambda _, seen, silent: spare_of_vault(vault.voters, seen, silent)
            )

    def _spare(
        self,
        group: str,
        members: Mapping[str, Sequence[Piece[V]]],
        count: Callable[[float, Mapping[str, Piece[V] | None], Collection[str]], int],
        lists: Iterable[tuple[float, object]] = (),
    ) -> Iterator[Series]:
        everything: tuple[Sequence[Piece[Any]], ...] = (*members.values(), *self.machines.values())
        cuts = {
            0.0,
            self.end,
            *(time for found in everything for one in found for time in (one.start, one.end)),
        }
        found: list[Piece[int]] = []
        for start, end in pairwise(sorted(cuts | {time for time, _ in lists if time < self.end})):
            middle = (start + end) / 2
            seen = {name: at(own, middle) for name, own in members.items()}
            silent = [name for name in self.silent_at(middle) if at(self.machines[name], middle)]
            spare = count(middle, seen, silent)
            if found and found[-1].value == spare:
                found[-1] = replace(found[-1], end=end)
            else:
                newest = sorted(filter(None, seen.values()), key=lambda piece: piece.start)[-1:]
                found.append(Piece(start, end, spare, 0.0, tuple(piece.samples[0] for piece in newest)))
        points = [(one.start, one.value, one.samples) for one in without_blips(found, self.samples.interval)]
        yield from self._series(group, SPARE, "", points)

    def series(self) -> Iterator[Series]:
        for name, asked in self.samples.of("kubernetes-api").items():
            waits = [(s.sent, s.latency, (s,)) for s in asked if s.answered]
            yield from self._series(name, "write latency", "s", waits)
        for name, asked in self.samples.of("chain").items():
            lags = [
                (s.got, s.answer["lag"], (s,))
                for s in asked
                if s.answered and s.answer.get("lag") is not None
            ]
            yield from self._series(name, LAG, "blocks", lags)
        for name, asked in self.samples.of("etcd").items():
            terms = [(s.got, s.answer.get("term", 0), (s,)) for s in asked if s.answered]
            yield from self._series(name, "raft term", "", terms)

    def _series(
        self,
        component: str,
        quantity: str,
        unit: str,
        points: Sequence[tuple[float, float, Sequence[Sample]]],
    ) -> Iterator[Series]:
        """Gives a series of time, value and the sample that shows it, if there is one."""
        if points:
            times, values, shown = zip(*points, strict=True)
            lines = tuple(self.samples.evidence(one[0]) if one else "" for one in shown)
            yield Series(component, quantity, unit, times, tuple(map(float, values)), lines)


def _others(times: Mapping[str, Sequence[float]], name: str) -> list[float]:
    """Gives the times of all but one, sorted."""
    return sorted(time for other, own in times.items() if other != name for time in own)
