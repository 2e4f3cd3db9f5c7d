"""A machine whose pods answer lives, also where its Talos API is silent.

Talos is reached by a way of its own: a tunnel to Omni, or port 50000. Pods are asked through Kubernetes.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import groupby

from meshlab.incident.observe.samples import Sample, Samples
from meshlab.model import Topology

LIVES = "lives"
"""In the answer of a question that went unanswered while the pods of its machine answered."""
THROUGH_TALOS = ("machine", "etcd", "mesh", "disks")
IN_A_ROW = 3
"""Fewer questions go unanswered by chance, and tell how good the observer's way is."""


def alive_by_pods(samples: Samples, topology: Topology) -> Samples:
    """Gives the samples with each silence of Talos between two answers of its machine's pods as one without a path."""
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
