"""Which answers and silences are not to be taken for what they seem, by what the others say."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import groupby
from statistics import median

from meshlab.incident.collect.observe.parts import WAITED_S
from meshlab.incident.collect.observe.readings import PATIENCE_S, TOO_SLOW
from meshlab.incident.collect.observe.samples import Sample, Samples
from meshlab.model import Topology

LIVES = "lives"
"""In the answer of a question that went unanswered while the pods of its machine answered."""
FOREIGN = "foreign"
"""In the answer of a member of another etcd."""
THROUGH_TALOS = ("machine", "etcd", "mesh", "disks")
IN_A_ROW = 3
"""Fewer questions go unanswered by chance, and tell how good the observer's way is."""
SLOW_S = 1.0
"""Half the time that a machine has: where most answers take longer, some come too late. An estimate, as the next."""
AROUND_S = 5.0
"""Answers so near to a question tell how quick Omni was then."""


def credible(samples: Samples, topology: Topology) -> Samples:
    """Gives the samples as they are to be judged."""
    return _of_one_etcd(_alive_by_pods(_in_omnis_time(_once_connected(samples), topology), topology))


def _once_connected(samples: Samples) -> Samples:
    """Gives the samples without each first question that ran out of time, where the next was answered.

    It had to make its connection, at the same moment as all others.
    """
    first: dict[tuple[str, str], list[Sample]] = {}
    for one in samples.items:
        if len(own := first.setdefault((one.probe, one.component), [])) < 2:
            own.append(one)
    pairs = (own for own in first.values() if len(own) == 2)
    late = {
        id(one) for one, then in pairs if one.outcome == "silent" and one.latency > WAITED_S and then.answered
    }
    return (
        replace(samples, items=tuple(one for one in samples.items if id(one) not in late))
        if late
        else samples
    )


def _in_omnis_time(samples: Samples, topology: Topology) -> Samples:
    """Gives the samples with what failed while Omni was away or slow itself as without a path.

    Omni is too slow where that befell as many questions as there are machines. A machine that is not heard at all,
    while most others are again and again, is silent all the same.
    """
    if not samples.through_omni:
        return samples
    omni = _Omni(samples)
    signs = _signs(samples, topology, (*THROUGH_TALOS, "vault"))
    heard = [sorted(one.got for one in own if one.answered) for own in samples.of("machine").values()]
    hosts = _hosts(topology)

    def alone(one: Sample) -> bool:
        own = signs.get(hosts.get(one.component, one.component))
        if own is None:
            return False
        n = bisect_left(own, one.sent)
        start = own[n - 1] if n else 0.0
        end = own[n] if n < len(own) else samples.horizon
        others = sum(bisect_left(times, end) - bisect_left(times, start) >= IN_A_ROW for times in heard)
        return 2 * others > len(heard)

    def omnis(one: Sample) -> bool:
        if one.answered:
            return one.probe == "kubernetes-api" and one.latency > PATIENCE_S and omni.slow(one)
        if one.outcome == "no-path" or one.probe == "management":
            return False
        return omni.away(one) or (one.outcome == "silent" and one.latency > WAITED_S and omni.slow(one))

    doubted = [one for one in samples.items if omnis(one) and not alone(one)]
    ours = set(map(id, doubted))
    missed = sorted(one.got for one in doubted if not one.answered)

    def judged(one: Sample) -> Sample:
        if id(one) in ours:
            return replace(one, outcome="no-path", answer={}, error="Omni was unreachable or too slow")
        if one.probe == "management" and one.answered and len(_near(missed, one)) >= len(heard):
            return replace(one, answer={**one.answer, TOO_SLOW: True})
        return one

    return replace(samples, items=tuple(map(judged, samples.items))) if doubted else samples


class _Omni:
    """How quickly Omni passed questions on."""

    def __init__(self, samples: Samples) -> None:
        answers = (one for one in samples.items if one.probe == "machine" and one.answered)
        passed = sorted((one.sent, one.latency) for one in answers)
        self._times = [time for time, _ in passed]
        self._waits = [wait for _, wait in passed]
        own = samples.of("management").get("management", ())
        self._unheard = sorted(one.got for one in own if not one.answered or one.latency > WAITED_S)

    def away(self, one: Sample) -> bool:
        """Says whether neither Omni answered in time nor any machine: what refused may stand in front of it."""
        first, last = (
            bisect_left(self._times, time) for time in (one.sent, max(one.got, one.sent + WAITED_S))
        )
        return first == last and bool(_near(self._unheard, one))

    def slow(self, one: Sample) -> bool:
        """Says whether machines answered late before or after a question."""
        near = _near(self._times, one)
        now = bisect_left(self._times, one.sent)
        sides = self._waits[near.start : now], self._waits[now : near.stop]
        return any(median(waits) > SLOW_S for waits in sides if waits)


def _near(times: Sequence[float], one: Sample) -> range:
    """Gives which of some sorted times are about a question."""
    return range(bisect_left(times, one.sent - AROUND_S), bisect_left(times, one.got + AROUND_S))


def _hosts(topology: Topology) -> dict[str, str]:
    """Gives the machine of each workload that has only one."""
    return {one.name: one.machines[0] for one in topology.workloads if len(one.machines) == 1}


def _signs(samples: Samples, topology: Topology, probes: Sequence[str]) -> dict[str, list[float]]:
    """Gives by machine when it was asked what it answered: to some probes, or by a chain node. Sorted."""
    hosts = _hosts(topology)
    found: dict[str, list[float]] = {one.name: [] for one in topology.machines}
    for one in samples.items:
        name = hosts.get(one.component, one.component)
        if one.answered and one.probe in (*probes, "chain") and name in found:
            found[name].append(one.sent)
    return {name: sorted(times) for name, times in found.items()}


def _alive_by_pods(samples: Samples, topology: Topology) -> Samples:
    """Gives the samples with each silence of Talos between two answers of its machine's pods as one without a path.

    Talos is reached by a way of its own: a tunnel to Omni, or port 50000. Pods are asked through Kubernetes.
    """
    own = {kind: samples.of(kind) for kind in THROUGH_TALOS}
    signs = _signs(samples, topology, ("vault", "api-server"))
    unheard: set[int] = set()
    for name, asked in own["machine"].items():
        for start, end in _alive(asked, signs.get(name, ()), samples):
            questions = (one for kind in THROUGH_TALOS for one in own[kind].get(name, ()))
            unheard |= {
                id(one) for one in questions if one.outcome == "silent" and start < one.got and one.sent < end
            }
    if not unheard:
        return samples
    items = (
        replace(one, outcome="no-path", answer={LIVES: True}) if id(one) in unheard else one
        for one in samples.items
    )
    return replace(samples, items=tuple(items))


def _alive(
    asked: Sequence[Sample], signs: Sequence[float], samples: Samples
) -> Iterator[tuple[float, float]]:
    """Gives the stretches in which a machine was silent to each question, with signs of life soon before and after."""
    soon = 2 * samples.interval + 2.0

    def sign_in(start: float, end: float) -> bool:
        return bisect_left(signs, start) < bisect_left(signs, end)

    def lives(one: Sample) -> bool:
        before = one.sent < soon or sign_in(one.sent - soon, one.sent)
        after = one.got + soon > samples.horizon or sign_in(one.got, one.got + soon)
        return one.outcome == "silent" and before and after and sign_in(one.sent - soon, one.got + soon)

    for alive, some in groupby(asked, key=lives):
        if alive and len(run := list(some)) >= IN_A_ROW:
            yield run[0].sent - samples.interval, run[-1].got + samples.interval


def _of_one_etcd(samples: Samples) -> Samples:
    """Gives the samples with the answers of a second etcd as refusals: whom its leader lists says nothing of the first.

    A machine that is bootstrapped again founds one. Members are of one cluster where they name each other; the first
    is that of most machines. One that is restored from a snapshot has other ids too, but not at the same time.
    """
    clusters: list[tuple[set[object], list[Sample]]] = []
    for one in (one for one in samples.items if one.probe == "etcd" and one.answered):
        said = one.answer
        if said.get("leader") not in (None, "", "0"):
            ids = {said.get("member_id"), said["leader"], *said.get("voters", ()), *said.get("learners", ())}
            same = [cluster for cluster in clusters if cluster[0] & ids] or [(set(), [])]
            for more, answers in same[1:]:
                same[0][0].update(more)
                same[0][1].extend(answers)
            same[0][0].update(ids)
            same[0][1].append(one)
            clusters = [same[0], *(cluster for cluster in clusters if cluster[0].isdisjoint(same[0][0]))]
    if len(clusters) < 2:
        return samples
    first, *others = sorted(
        (answers for _, answers in clusters),
        key=lambda own: (-len({one.component for one in own}), min(one.got for one in own)),
    )
    begin = min(one.sent for one in first)
    end = max(one.got for one in first)
    meanwhile = (own for own in others if sum(begin < one.sent and one.got < end for one in own) >= IN_A_ROW)
    foreign = {id(one) for own in meanwhile for one in own}
    why = "it is a member of another cluster"
    items = (
        replace(one, outcome="refused", answer={FOREIGN: True}, error=why) if id(one) in foreign else one
        for one in samples.items
    )
    return replace(samples, items=tuple(items))
