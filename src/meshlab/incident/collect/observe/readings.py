"""What one answer says of one thing: from samples to marks, one function per kind of probe."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise
from typing import Literal

from meshlab.incident.collect.observe.pieces import Mark, answered_marks
from meshlab.incident.collect.observe.samples import Sample
from meshlab.model import State

PATIENCE_S = 1.0
"""A write that waits longer than this was answered late; shorter where asked more often."""

STILL_S = 3.0
"""A member of etcd whose log does not grow for so long while others' does stands still."""

_BOOTING = frozenset({"booting", "installing", "maintenance", "rebooting", "upgrading", "resetting"})


def machine_marks(samples: Sequence[Sample]) -> list[Mark[State]]:
    """A machine by its Talos stage; a silent one is `unreachable`, which is all that an observer can say."""
    return answered_marks(samples, _machine)


def _machine(sample: Sample) -> tuple[State | None, str]:
    if sample.outcome == "silent":
        return State.UNREACHABLE, f"its Talos API is silent ({sample.error or 'no answer'})"
    if sample.outcome == "refused":
        return State.DEGRADED, f"its Talos API answers with an error: {sample.error}"
    stage = str(sample.answer.get("stage", ""))
    if stage in _BOOTING:
        return State.BOOTING, f"Talos stage {stage}"
    if stage == "shutting down":
        return State.DOWN, "Talos stage shutting down"
    if sample.answer.get("ready", True):
        return State.UP, "running and ready"
    return State.DEGRADED, "running, not ready: " + (
        ", ".join(sample.answer.get("unmet", ())) or "unmet conditions"
    )


def services_away(sample: Sample) -> frozenset[str]:
    """Gives which of etcd and the kubelet a machine that runs names as away.

    An etcd that is only "not healthy" may miss the others; a kubelet is asked by itself.
    """
    if sample.answer.get("stage") != "running":
        return frozenset()
    unmet = " ".join(map(str, sample.answer.get("unmet", ())))
    signs = {"etcd": ("etcd not running",), "kubelet": ("kubelet not running", "kubelet not healthy")}
    return frozenset(name for name, words in signs.items() if any(word in unmet for word in words))


@dataclass(frozen=True)
class EtcdAnswer:
    """What one member says of its group: ids are hex; `moving` where something was committed since its last answer.

    `stands` where its log does not grow and that of others does: it waits for its disk, say. `full` where it tells of
    the alarm NOSPACE, with which all members refuse writes. `strangers` are the voters that it last listed and
    that no machine of the design can be.
    """

    member: str
    leader: str
    term: int
    moving: bool
    learner: bool = False
    stands: bool = False
    full: bool = False
    strangers: int = 0


SILENT = EtcdAnswer("", "", 0, False)


def is_full(sample: Sample) -> bool:
    """Says whether a member names the alarm NOSPACE; etcd writes each as ``memberID:1 alarm:NOSPACE``."""
    return any("alarm:NOSPACE" in str(error).split() for error in sample.answer.get("errors", ()))


def growth(samples: Sequence[Sample]) -> list[float]:
    """Gives when a member's answers showed a longer log than the ones before, in seconds."""
    heights = [(one.got, int(one.answer.get("index", 0))) for one in samples if one.answered]
    return [got for (_, before), (got, now) in pairwise(heights) if now > before]


def standing(samples: Sequence[Sample], others: Sequence[float]) -> list[bool]:
    """Gives for each answer of a member whether it stands still: others' logs have grown for `STILL_S`, its own not.

    Parameters
    ----------
    others
        When the others' logs grew, in seconds, sorted.
    """
    own = [0.0, *growth(samples)]
    found = []
    for sample in samples:
        since = own[bisect_right(own, sample.got) - 1]
        first = bisect_right(others, since)
        last = bisect_right(others, sample.got) - 1
        found.append(sample.answered and first <= last and others[last] - others[first] >= STILL_S)
    return found


def etcd_marks(
    samples: Sequence[Sample],
    heard: Sequence[float] = (),
    others: Sequence[float] = (),
    count_strangers: Callable[[Sequence[str]], int] = lambda _: 0,
) -> list[Mark[EtcdAnswer]]:
    """One member's answers; silence and errors are the answer `SILENT`.

    Parameters
    ----------
    heard
        When a member answered that it leads itself, in seconds, sorted. A raft index that rose since the last
        answer may have risen before a leader fell silent that was heard shortly before, so there the next answer
        of the same term decides whether it `moves`.
    others
        When the logs of the others grew, in seconds, sorted.
    count_strangers
        Says how many of some voters, by their ids, are no machine of the design.
    """
    told: list[EtcdAnswer | None] = []
    strangers = 0
    index: int | None = None
    asked_before = 0.0
    asked_last = 0.0
    rose: list[tuple[bool, bool]] = []
    for sample in samples:
        answer = sample.answer
        if not sample.answered:
            told.append(None if sample.outcome == "no-path" else SILENT)
            rose.append((False, False))
            continue
        leader = str(answer.get("leader") or "")
        strangers = count_strangers(answer["voters"]) if "voters" in answer else strangers
        told.append(
            EtcdAnswer(
                str(answer.get("member_id", "")),
                "" if leader == "0" else leader,
                int(answer.get("term", 0)),
                False,
                bool(answer.get("learner", False)),
                full=is_full(sample),
                strangers=strangers,
            )
        )
        height = int(answer.get("index", 0))
        spoke = bisect_right(heard, sample.got) > bisect_left(heard, asked_before)
        rose.append((index is not None and height > index, spoke))
        index, asked_before, asked_last = height, asked_last, sample.sent
    stands = standing(samples, others)
    following: EtcdAnswer | None = None
    for number in range(len(told) - 1, -1, -1):
        this = told[number]
        if this is None or this == SILENT:
            continue
        higher, spoke = rose[number]
        if spoke and following:
            higher = higher and following.moving and following.term == this.term
        following = told[number] = replace(this, moving=higher, stands=stands[number])
    return [
        replace(mark, value=value)
        for mark, value in zip(answered_marks(samples, lambda s: (SILENT, s.error)), told, strict=True)
    ]


def write_marks(
    samples: Sequence[Sample], *, patience_s: float = PATIENCE_S, busy: Sequence[Sample] = ()
) -> list[Mark[State]]:
    """The Kubernetes API by a small write: one that fails is an outage, one that is answered late a degradation.

    Parameters
    ----------
    patience_s
        A write that waited longer was late.
    busy
        When the observing machine was late itself; by so much more a write may wait then.
    """
    marks: list[Mark[State]] = []
    for sample in samples:
        if not sample.answered:
            marks += answered_marks([sample], _failed_write)
        elif sample.latency > patience_s + _own_delay(sample, busy):
            why = f"a write waited {sample.latency:.2g} s for its answer"
            marks.append(Mark(sample.sent, sample.got, State.DEGRADED, sample, why))
            marks.append(Mark(sample.got, sample.got, State.UP, sample, "writes are answered again"))
        else:
            marks.append(Mark(sample.sent, sample.got, State.UP, sample, "writes are answered"))
    return marks


def _failed_write(sample: Sample) -> tuple[State, str]:
    return State.DOWN, f"a write failed after {sample.latency:.2g} s: {sample.error or 'no answer'}"


def _own_delay(sample: Sample, busy: Sequence[Sample]) -> float:
    """Gives the seconds by which the observing machine itself was late while a question was open."""
    return sum(own_delay(one) for one in busy if one.sent < sample.got and sample.sent < one.got)


def own_delay(sample: Sample) -> float:
    """Gives the seconds that a sample of the observing machine says it was late."""
    return float(sample.answer.get("late_s", 0.0))


VaultAnswer = Literal["active", "standby", "sealed", "fresh", "silent", "gone"]
"""The state of a Vault pod. ``gone``: the pod does not exist, or nothing listens in it."""


def vault_marks(samples: Sequence[Sample]) -> list[Mark[VaultAnswer]]:
    """One pod by its health call; where the API through which it is asked is away, nothing is known of it."""

    def value(sample: Sample) -> tuple[VaultAnswer | None, str]:
        if not sample.answered:
            return "silent" if sample.outcome == "silent" else "gone", sample.error
        if not sample.answer.get("initialized", True):
            return "fresh", ""
        if sample.answer.get("sealed"):
            return "sealed", ""
        return "standby" if sample.answer.get("standby") else "active", ""

    return answered_marks(samples, value)


def chain_marks(samples: Sequence[Sample]) -> list[Mark[State]]:
    """A chain node by its own health call through the API's pod proxy."""
    marks: list[Mark[State]] = []
    height = None
    since = 0.0
    still = 0.0
    for mark in answered_marks(samples, _chain):
        answer = mark.sample.answer
        if mark.value in (None, State.UNREACHABLE):  # no answer says nothing of its height
            marks.append(mark)
            continue
        if mark.value is not State.UP:
            height = None
            still = 0.0
        elif "height" in answer:
            height, since = answer["height"], since if answer["height"] == height else mark.sample.got
            still = mark.sample.sent - since
        if still > stands_after(float(answer.get("block_s", 0.0))):
            mark = replace(mark, value=State.DEGRADED, why="it reports healthy but has no new block")
        marks.append(mark)
    return marks


def stands_after(block_s: float) -> float:
    """Gives the seconds without a new block after which a chain stands: five blocks, and no less than eight."""
    return max(8.0, 5 * block_s)


def _chain(sample: Sample) -> tuple[State | None, str]:
    if sample.outcome == "silent":
        return State.UNREACHABLE, f"its pod is unresponsive ({sample.error or 'no answer'})"
    if sample.outcome == "refused":
        return State.DOWN, f"its health call fails: {sample.error}"
    lag = sample.answer.get("lag")
    if sample.answer.get("syncing"):
        return State.SYNCING, "it reports that it is syncing" + (f", {lag:g} blocks behind" if lag else "")
    if sample.answer.get("healthy", True):
        return State.UP, "it reports healthy"
    return State.DEGRADED, "it reports unhealthy"


TOO_SLOW = "too_slow"
"""In an answer of Omni about which questions that it was to pass on ran out of time."""


def management_marks(samples: Sequence[Sample]) -> list[Mark[State]]:
    """Omni, as its users reach it."""

    def value(sample: Sample) -> tuple[State | None, str]:
        if TOO_SLOW in sample.answer:
            return State.DEGRADED, "Omni is so slow that machines cannot answer in time"
        if sample.answered and sample.answer.get("reachable", True):
            return State.UP, "Omni answers"
        return State.DOWN, f"Omni does not answer: {sample.error or 'no answer'}"

    return answered_marks(samples, value)


def mesh_marks(samples: Sequence[Sample]) -> list[Mark[tuple[tuple[str, str], ...]]]:
    """One machine's view of its KubeSpan peers: (peer, state) pairs, sorted."""

    def value(sample: Sample) -> tuple[tuple[tuple[str, str], ...] | None, str]:
        if not sample.answered:
            return None, ""
        peers = sample.answer.get("peers", {})
        return tuple(sorted((str(name), str(state)) for name, state in peers.items())), ""

    return answered_marks(samples, value)
