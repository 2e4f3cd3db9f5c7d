"""Convert samples to marks (timed component states), with one function per probe kind."""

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
"""A write that takes longer counts as slow. A shorter probe interval lowers this threshold."""

STILL_S = 3.0
"""An etcd member is stalled if only its peers' logs grow for this long."""

_BOOTING = frozenset({"booting", "installing", "maintenance", "rebooting", "upgrading", "resetting"})


def machine_marks(samples: Sequence[Sample]) -> list[Mark[State]]:
    """Derive machine states from Talos stages. Without a response, an observer can only report `unreachable`."""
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
    """Return which of etcd and the kubelet a running machine reports as down.

    An unhealthy etcd does not count, because it may only have lost its peers. The kubelet's health check is local.
    """
    if sample.answer.get("stage") != "running":
        return frozenset()
    unmet = " ".join(map(str, sample.answer.get("unmet", ())))
    indicators = {"etcd": ("etcd not running",), "kubelet": ("kubelet not running", "kubelet not healthy")}
    return frozenset(
        name for name, phrases in indicators.items() if any(phrase in unmet for phrase in phrases)
    )


@dataclass(frozen=True)
class EtcdAnswer:
    """The status reported by one etcd member. IDs are hexadecimal.

    Attributes
    ----------
    advancing
        Entries were committed since its previous response.
    stalled
        Only its peers' logs are growing, for example because its disk hangs.
    full
        It reports the NOSPACE alarm, which makes all members reject writes.
    unknown_voters
        The number of voters in its latest member list that match no machine.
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
    """Return whether a member reports NOSPACE, which etcd formats as ``memberID:1 alarm:NOSPACE``."""
    return any("alarm:NOSPACE" in str(error).split() for error in sample.answer.get("errors", ()))


def growth(samples: Sequence[Sample]) -> list[float]:
    """Return the times, in seconds, at which a member reported a higher Raft index than before."""
    indices = [(sample.got, int(sample.answer.get("index", 0))) for sample in samples if sample.answered]
    return [time for (_, previous), (time, current) in pairwise(indices) if current > previous]


def standing(samples: Sequence[Sample], others: Sequence[float]) -> list[bool]:
    """Return for each sample whether only the peers' logs have grown for `ETCD_STALL_S`.

    `peer_growth_times` must be sorted and in seconds.
    """
    growth_times = [0.0, *growth(samples)]
    stalled = []
    for sample in samples:
        since = growth_times[bisect_right(growth_times, sample.got) - 1]
        first = bisect_right(others, since)
        last = bisect_right(others, sample.got) - 1
        stalled.append(sample.answered and first <= last and others[last] - others[first] >= STILL_S)
    return stalled


def etcd_marks(
    samples: Sequence[Sample],
    heard: Sequence[float] = (),
    others: Sequence[float] = (),
    count_strangers: Callable[[Sequence[str]], int] = lambda _: 0,
) -> list[Mark[EtcdAnswer]]:
    """Convert one member's samples to marks. Timeouts and errors become `NO_RESPONSE`.

    Parameters
    ----------
    leader_times
        The sorted times, in seconds, at which a leader responded. If one responded recently, a higher Raft
        index may predate its failure. The next report of the same term then decides `advancing`.
    peer_growth_times
        The sorted times, in seconds, at which the other members' logs grew.
    count_unknown
        Returns how many of the given voter IDs match no machine.
    """
    reports: list[EtcdAnswer | None] = []
    unknown_voters = 0
    previous_index: int | None = None
    second_last_sent = 0.0
    last_sent = 0.0
    progress: list[tuple[bool, bool]] = []
    for sample in samples:
        answer = sample.answer
        if not sample.answered:
            reports.append(None if sample.outcome == "no-path" else SILENT)
            progress.append((False, False))
            continue
        leader = str(answer.get("leader") or "")
        unknown_voters = count_strangers(answer["voters"]) if "voters" in answer else unknown_voters
        reports.append(
            EtcdAnswer(
                str(answer.get("member_id", "")),
                "" if leader == "0" else leader,
                int(answer.get("term", 0)),
                False,
                bool(answer.get("learner", False)),
                full=is_full(sample),
                strangers=unknown_voters,
            )
        )
        raft_index = int(answer.get("index", 0))
        leader_responded = bisect_right(heard, sample.got) > bisect_left(heard, second_last_sent)
        progress.append((previous_index is not None and raft_index > previous_index, leader_responded))
        previous_index, second_last_sent, last_sent = raft_index, last_sent, sample.sent
    stalled = standing(samples, others)
    following: EtcdAnswer | None = None
    for number in range(len(reports) - 1, -1, -1):
        report = reports[number]
        if report is None or report == SILENT:
            continue
        advanced, leader_responded = progress[number]
        if leader_responded and following:
            advanced = advanced and following.moving and following.term == report.term
        following = reports[number] = replace(report, moving=advanced, stands=stalled[number])
    return [
        replace(mark, value=value)
        for mark, value in zip(answered_marks(samples, lambda s: (SILENT, s.error)), reports, strict=True)
    ]


def write_marks(
    samples: Sequence[Sample], *, patience_s: float = PATIENCE_S, busy: Sequence[Sample] = ()
) -> list[Mark[State]]:
    """Derive Kubernetes API states from write probes: `down` if a write fails, `degraded` if it is slow.

    Parameters
    ----------
    slow_write_s
        The latency above which a write is slow.
    overload_samples
        Delays of the observing machine. Those that overlap a write raise its threshold.
    """
    marks: list[Mark[State]] = []
    for sample in samples:
        if not sample.answered:
            marks += answered_marks([sample], _failed_write)
        elif sample.latency > patience_s + _own_delay(sample, busy):
            reason = f"a write waited {sample.latency:.2g} s for its answer"
            marks.append(Mark(sample.sent, sample.got, State.DEGRADED, sample, reason))
            marks.append(Mark(sample.got, sample.got, State.UP, sample, "writes are answered again"))
        else:
            marks.append(Mark(sample.sent, sample.got, State.UP, sample, "writes are answered"))
    return marks


def _failed_write(sample: Sample) -> tuple[State, str]:
    return State.DOWN, f"a write failed after {sample.latency:.2g} s: {sample.error or 'no answer'}"


def _own_delay(sample: Sample, busy: Sequence[Sample]) -> float:
    """Return the observing machine's total delay during a request, in seconds."""
    return sum(
        own_delay(overload) for overload in busy if overload.sent < sample.got and sample.sent < overload.got
    )


def own_delay(sample: Sample) -> float:
    """Return the delay recorded in an overload sample, in seconds."""
    return float(sample.answer.get("late_s", 0.0))


VaultAnswer = Literal["active", "standby", "sealed", "fresh", "silent", "gone"]
"""The state of a Vault pod. ``gone``: the pod does not exist, or nothing listens in it."""


def vault_marks(samples: Sequence[Sample]) -> list[Mark[VaultAnswer]]:
    """Derive a Vault pod's status from its health checks. It is unknown while the Kubernetes API is down."""

    def classify(sample: Sample) -> tuple[VaultAnswer | None, str]:
        if not sample.answered:
            return "silent" if sample.outcome == "silent" else "gone", sample.error
        if not sample.answer.get("initialized", True):
            return "fresh", ""
        if sample.answer.get("sealed"):
            return "sealed", ""
        return "standby" if sample.answer.get("standby") else "active", ""

    return answered_marks(samples, classify)


def chain_marks(samples: Sequence[Sample]) -> list[Mark[State]]:
    """Derive a blockchain node's states from its health checks and block height."""
    marks: list[Mark[State]] = []
    height = None
    height_changed_at = 0.0
    stalled_s = 0.0
    for mark in answered_marks(samples, _chain):
        answer = mark.sample.answer
        if mark.value in (None, State.UNREACHABLE):  # the height is unknown without a response
            marks.append(mark)
            continue
        if mark.value is not State.UP:
            height = None
            stalled_s = 0.0
        elif "height" in answer:
            if answer["height"] != height:
                height_changed_at = mark.sample.got
            height = answer["height"]
            stalled_s = mark.sample.sent - height_changed_at
        if stalled_s > stands_after(float(answer.get("block_s", 0.0))):
            mark = replace(mark, value=State.DEGRADED, why="it reports healthy but has no new block")
        marks.append(mark)
    return marks


def stands_after(block_s: float) -> float:
    """Return the seconds without a block after which a chain is stalled: five block times, at least 8 s."""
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
"""Marks an Omni sample taken while requests proxied by Omni were timing out."""


def management_marks(samples: Sequence[Sample]) -> list[Mark[State]]:
    """Derive Omni's states as its clients see them."""

    def classify(sample: Sample) -> tuple[State | None, str]:
        if TOO_SLOW in sample.answer:
            return State.DEGRADED, "Omni is so slow that machines cannot answer in time"
        if sample.answered and sample.answer.get("reachable", True):
            return State.UP, "Omni answers"
        return State.DOWN, f"Omni does not answer: {sample.error or 'no answer'}"

    return answered_marks(samples, classify)


def mesh_marks(samples: Sequence[Sample]) -> list[Mark[tuple[tuple[str, str], ...]]]:
    """Convert one machine's KubeSpan samples to marks of sorted (peer, state) pairs."""

    def extract_peers(sample: Sample) -> tuple[tuple[tuple[str, str], ...] | None, str]:
        if not sample.answered:
            return None, ""
        peers = sample.answer.get("peers", {})
        return tuple(sorted((str(name), str(state)) for name, state in peers.items())), ""

    return answered_marks(samples, extract_peers)
