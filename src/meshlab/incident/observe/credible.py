"""Which answers and silences are not to be taken for what they seem, by what the others say."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import groupby

from meshlab.incident.observe.parts import WAITED_S
from meshlab.incident.observe.samples import Sample, Samples
from meshlab.model import Topology

LIVES = "lives"
"""In the answer of a question that went unanswered while the pods of its machine answered."""
FOREIGN = "foreign"
"""In the answer of a member of another etcd."""
THROUGH_TALOS = ("machine", "etcd", "mesh", "disks")
IN_A_ROW = 3
"""Fewer questions go unanswered by chance, and tell how good the observer's way is."""


def credible(samples: Samples, topology: Topology) -> Samples:
    """Gives the samples as they are to be judged."""
    return _of_one_etcd(_alive_by_pods(_once_connected(samples), topology))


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


def _alive_by_pods(samples: Samples, topology: Topology) -> Samples:
    """Gives the samples with each silence of Talos between two answers of its machine's pods as one without a path.

    Talos is reached by a way of its own: a tunnel to Omni, or port 50000. Pods are asked through Kubernetes.
    """
    chains = samples.of("chain")
    own = {kind: samples.of(kind) for kind in ("vault", "api-server", *THROUGH_TALOS)}
    unheard: set[int] = set()
    for name, asked in own["machine"].items():
        pods = [*own["vault"].get(name, ()), *own["api-server"].get(name, ())]
        pods += (s for one in topology.workloads if one.machines == (name,) for s in chains.get(one.name, ()))
        signs = sorted(one.sent for one in pods if one.answered)
        for start, end in _alive(asked, signs, samples):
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
    begin, end = min(one.sent for one in first), max(one.got for one in first)
    meanwhile = (own for own in others if sum(begin < one.sent and one.got < end for one in own) >= IN_A_ROW)
    foreign = {id(one) for own in meanwhile for one in own}
    why = "it is a member of another cluster"
    items = (
        replace(one, outcome="refused", answer={FOREIGN: True}, error=why) if id(one) in foreign else one
        for one in samples.items
    )
    return replace(samples, items=tuple(items))
