"""Interpret the probe samples of a recorded cluster, with one function per probe kind.

Each sample becomes a mark: the component state that it shows, with the time span of its request. `segments`
then merges marks into periods. "Chain" means a blockchain node, and "management" means Omni.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise
from typing import Literal

from meshlab.base.units import humanize_duration
from meshlab.incident.collect.observe.samples import ProbeSample
from meshlab.incident.collect.observe.segments import ProbeMark, build_marks
from meshlab.model import State, Topology, Workload

SLOW_WRITE_S = 1.0
"""A write that takes longer counts as slow. A shorter probe interval lowers this threshold."""

BUSY_WINDOW_S = 10.0
"""The observer counts as overloaded this long before and after it has reported that."""

ETCD_STALL_S = 3.0
"""An etcd member is stalled if only its peers' logs grow for this long."""

_BOOTING_STAGES = frozenset({"booting", "installing", "maintenance", "rebooting", "upgrading", "resetting"})


def build_machine_marks(samples: Sequence[ProbeSample]) -> list[ProbeMark[State]]:
    """Derive machine states from Talos stages. Without a response, an observer can only report `unreachable`."""
    return build_marks(samples, _classify_machine)


def _classify_machine(sample: ProbeSample) -> tuple[State | None, str]:
    if sample.outcome == "silent":
        return State.UNREACHABLE, f"its Talos API is silent ({sample.error or 'no answer'})"
    if sample.outcome == "refused":
        return State.DEGRADED, f"its Talos API answers with an error: {sample.error}"
    stage = str(sample.answer.get("stage", ""))
    if stage in _BOOTING_STAGES:
        return State.BOOTING, f"Talos stage {stage}"
    if stage == "shutting down":
        return State.DOWN, "Talos stage shutting down"
    if sample.answer.get("ready", True):
        return State.UP, "running and ready"
    return State.DEGRADED, "running, not ready: " + (
        ", ".join(sample.answer.get("unmet", ())) or "unmet conditions"
    )


def find_down_services(sample: ProbeSample) -> frozenset[str]:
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
class EtcdMemberReport:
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
    advancing: bool
    learner: bool = False
    stalled: bool = False
    full: bool = False
    unknown_voters: int = 0


NO_RESPONSE = EtcdMemberReport("", "", 0, False)


def has_nospace_alarm(sample: ProbeSample) -> bool:
    """Return whether a member reports NOSPACE, which etcd formats as ``memberID:1 alarm:NOSPACE``."""
    return any("alarm:NOSPACE" in str(error).split() for error in sample.answer.get("errors", ()))


def find_log_growth_times(samples: Sequence[ProbeSample]) -> list[float]:
    """Return the times, in seconds, at which a member reported a higher Raft index than before."""
    indices = [
        (sample.received_at, int(sample.answer.get("index", 0))) for sample in samples if sample.answered
    ]
    return [time for (_, previous), (time, current) in pairwise(indices) if current > previous]


def detect_stalls(samples: Sequence[ProbeSample], peer_growth_times: Sequence[float]) -> list[bool]:
    """Return for each sample whether only the peers' logs have grown for `ETCD_STALL_S`.

    `peer_growth_times` must be sorted and in seconds.
    """
    growth_times = [0.0, *find_log_growth_times(samples)]
    stalled = []
    for sample in samples:
        since = growth_times[bisect_right(growth_times, sample.received_at) - 1]
        first = bisect_right(peer_growth_times, since)
        last = bisect_right(peer_growth_times, sample.received_at) - 1
        stalled.append(
            sample.answered
            and first <= last
            and peer_growth_times[last] - peer_growth_times[first] >= ETCD_STALL_S
        )
    return stalled


def build_etcd_marks(
    samples: Sequence[ProbeSample],
    leader_times: Sequence[float] = (),
    peer_growth_times: Sequence[float] = (),
    count_unknown: Callable[[Sequence[str]], int] = lambda _: 0,
) -> list[ProbeMark[EtcdMemberReport]]:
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
    reports: list[EtcdMemberReport | None] = []
    unknown_voters = 0
    previous_index: int | None = None
    second_last_sent = 0.0
    last_sent = 0.0
    # For each sample: whether the Raft index grew, and whether a leader responded recently.
    progress: list[tuple[bool, bool]] = []
    for sample in samples:
        answer = sample.answer
        if not sample.answered:
            reports.append(None if sample.outcome == "no-path" else NO_RESPONSE)
            progress.append((False, False))
            continue
        leader = str(answer.get("leader") or "")
        unknown_voters = count_unknown(answer["voters"]) if "voters" in answer else unknown_voters
        reports.append(
            EtcdMemberReport(
                str(answer.get("member_id", "")),
                "" if leader == "0" else leader,
                int(answer.get("term", 0)),
                False,
                bool(answer.get("learner", False)),
                full=has_nospace_alarm(sample),
                unknown_voters=unknown_voters,
            )
        )
        raft_index = int(answer.get("index", 0))
        leader_responded = bisect_right(leader_times, sample.received_at) > bisect_left(
            leader_times, second_last_sent
        )
        progress.append((previous_index is not None and raft_index > previous_index, leader_responded))
        previous_index, second_last_sent, last_sent = raft_index, last_sent, sample.sent_at
    stalled = detect_stalls(samples, peer_growth_times)
    next_report: EtcdMemberReport | None = None
    for number in range(len(reports) - 1, -1, -1):
        report = reports[number]
        if report is None or report == NO_RESPONSE:
            continue
        advanced, leader_responded = progress[number]
        if leader_responded and next_report:
            advanced = advanced and next_report.advancing and next_report.term == report.term
        next_report = reports[number] = replace(report, advancing=advanced, stalled=stalled[number])
    return [
        replace(mark, value=value)
        for mark, value in zip(build_marks(samples, lambda s: (NO_RESPONSE, s.error)), reports, strict=True)
    ]


def build_write_marks(
    samples: Sequence[ProbeSample],
    *,
    slow_write_s: float = SLOW_WRITE_S,
    overload_samples: Sequence[ProbeSample] = (),
) -> list[ProbeMark[State]]:
    """Derive Kubernetes API states from write probes: `down` if a write fails, `degraded` if it is slow.

    Parameters
    ----------
    slow_write_s
        The latency above which a write is slow.
    overload_samples
        Reports that the observing machine was overloaded. Its delays and its load raise a write's threshold.
    """
    marks: list[ProbeMark[State]] = []
    for sample in samples:
        sent, received = sample.sent_at, sample.received_at
        if not sample.answered:
            marks += build_marks([sample], _classify_failed_write)
        elif sample.latency > _find_slow_threshold_s(sample, slow_write_s, overload_samples):
            reason = f"a write waited {humanize_duration(sample.latency)} for its answer"
            marks.append(ProbeMark(sent, received, State.DEGRADED, sample, reason))
            marks.append(ProbeMark(received, received, State.UP, sample, "writes are answered again"))
        else:
            marks.append(ProbeMark(sent, received, State.UP, sample, "writes are answered"))
    return marks


def _classify_failed_write(sample: ProbeSample) -> tuple[State, str]:
    error = sample.error or "no answer"
    return State.DOWN, f"a write failed after {humanize_duration(sample.latency)}: {error}"


def _find_slow_threshold_s(
    sample: ProbeSample, slow_write_s: float, overload_samples: Sequence[ProbeSample]
) -> float:
    """Return the latency from which a write is slow. With five tasks a CPU, it takes five times as long."""
    loads_per_cpu = (
        overload.answer.get("load", 0.0) / overload.answer.get("cores", 1)
        for overload in overload_samples
        if abs(overload.received_at - sample.sent_at) <= BUSY_WINDOW_S
    )
    return slow_write_s * max([1.0, *loads_per_cpu]) + sum(
        get_observer_delay(overload)
        for overload in overload_samples
        if overload.sent_at < sample.received_at and sample.sent_at < overload.received_at
    )


def get_observer_delay(sample: ProbeSample) -> float:
    """Return the delay recorded in an overload sample, in seconds."""
    return float(sample.answer.get("late_s", 0.0))


VaultPodStatus = Literal["active", "standby", "sealed", "fresh", "silent", "gone"]
"""The state of a Vault pod.

``fresh`` means uninitialized, ``silent`` means unresponsive, and ``gone`` means missing or not listening.
"""


def build_vault_marks(samples: Sequence[ProbeSample]) -> list[ProbeMark[VaultPodStatus]]:
    """Derive a Vault pod's status from its health checks. It is unknown while the Kubernetes API is down."""

    def classify(sample: ProbeSample) -> tuple[VaultPodStatus | None, str]:
        if not sample.answered:
            return "silent" if sample.outcome == "silent" else "gone", sample.error
        if not sample.answer.get("initialized", True):
            return "fresh", ""
        if sample.answer.get("sealed"):
            return "sealed", ""
        return "standby" if sample.answer.get("standby") else "active", ""

    return build_marks(samples, classify)


def list_probed_replicas(topology: Topology) -> dict[str, tuple[Workload, str]]:
    """Return each chain replica's workload and machine, by the component of its samples.

    That is ``WORKLOAD@MACHINE``, or the workload's name if it has only one replica.
    """
    return {
        (f"{workload.name}@{machine}" if len(workload.machines) > 1 else workload.name): (workload, machine)
        for workload in topology.workloads
        if workload.is_blockchain
        for machine in workload.machines
    }


def build_chain_marks(samples: Sequence[ProbeSample]) -> list[ProbeMark[State]]:
    """Derive a blockchain node's states from its health checks and block height."""
    marks: list[ProbeMark[State]] = []
    height = None
    height_changed_at = 0.0
    stalled_s = 0.0
    for mark in build_marks(samples, _classify_chain):
        answer = mark.sample.answer
        if mark.value in (None, State.UNREACHABLE):  # the height is unknown without a response
            marks.append(mark)
            continue
        if mark.value is not State.UP:
            height = None
            stalled_s = 0.0
        elif "height" in answer:
            if answer["height"] != height:
                height_changed_at = mark.sample.received_at
            height = answer["height"]
            stalled_s = mark.sample.sent_at - height_changed_at
        if stalled_s > compute_stall_threshold(float(answer.get("block_s", 0.0))):
            mark = replace(mark, value=State.DEGRADED, reason="it reports healthy but has no new block")
        marks.append(mark)
    return marks


def compute_stall_threshold(block_s: float) -> float:
    """Return the seconds without a block after which a chain is stalled: five block times, at least 8 s."""
    return max(8.0, 5 * block_s)


def _classify_chain(sample: ProbeSample) -> tuple[State | None, str]:
    if sample.outcome == "silent":
        return State.UNREACHABLE, f"its pod is unresponsive ({sample.error or 'no answer'})"
    if sample.outcome == "refused":
        return State.DOWN, f"its health call fails: {sample.error}"
    lag = sample.answer.get("lag")
    if sample.answer.get("syncing"):
        return State.SYNCING, "it is not at the head" + (f", {lag:g} blocks behind" if lag else "")
    if sample.answer.get("healthy", True):
        return State.UP, "it reports healthy"
    return State.DEGRADED, "it reports unhealthy"


TOO_SLOW_KEY = "too_slow"
"""Marks an Omni sample taken while requests proxied by Omni were timing out."""


def build_management_marks(samples: Sequence[ProbeSample]) -> list[ProbeMark[State]]:
    """Derive Omni's states as its clients see them."""

    def classify(sample: ProbeSample) -> tuple[State | None, str]:
        if TOO_SLOW_KEY in sample.answer:
            return State.DEGRADED, "Omni is so slow that machines cannot answer in time"
        if sample.answered and sample.answer.get("reachable", True):
            return State.UP, "Omni answers"
        return State.DOWN, f"Omni does not answer: {sample.error or 'no answer'}"

    return build_marks(samples, classify)


def build_mesh_marks(samples: Sequence[ProbeSample]) -> list[ProbeMark[tuple[tuple[str, str], ...]]]:
    """Convert one machine's KubeSpan samples to marks of sorted (peer, state) pairs."""

    def extract_peers(sample: ProbeSample) -> tuple[tuple[tuple[str, str], ...] | None, str]:
        if not sample.answered:
            return None, ""
        peers = sample.answer.get("peers", {})
        return tuple(sorted((str(name), str(state)) for name, state in peers.items())), ""

    return build_marks(samples, extract_peers)
