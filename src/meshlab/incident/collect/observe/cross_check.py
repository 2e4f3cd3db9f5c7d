"""Cross-check probe samples and reclassify those that would misrepresent the cluster's state.

The outcome ``silent`` means that the target did not respond. ``no-path`` means that the observer had no route
to it, so its state is unknown. The ``management`` probe checks Omni.
"""

from bisect import bisect_left
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import chain, groupby
from statistics import median
from typing import Any, NamedTuple

from meshlab.incident.collect.observe.parts import TIMEOUT_THRESHOLD_S
from meshlab.incident.collect.observe.readings import (
    BUSY_WINDOW_S,
    SLOW_WRITE_S,
    TOO_SLOW_KEY,
    list_probed_replicas,
)
from meshlab.incident.collect.observe.samples import ProbeSample, WatchSamples
from meshlab.model import Topology

PODS_RESPOND_KEY = "lives"
"""Marks a Talos probe that got no response while the machine's pods responded."""
FOREIGN_CLUSTER_KEY = "foreign"
"""Marks a response from a member of a different etcd cluster."""
TALOS_PROBES = ("machine", "etcd", "mesh", "disks")
MIN_CONSECUTIVE_SAMPLES = 3
"""Shorter runs of failures happen by chance and reflect the observer's own connection."""
SLOW_OMNI_LATENCY_S = 1.0
"""Half the probe timeout (an estimate). Above this median latency, some probes will time out."""
OMNI_WINDOW_S = 5.0
"""The window around a request in which Omni's latency is measured (an estimate)."""
STALL_S, BUSY_STALL_S = 8.0, 20.0
"""The longest stall of the observer or its network, and of one whose computer is overloaded (estimates)."""


def cross_check_samples(samples: WatchSamples, topology: Topology) -> WatchSamples:
    """Return the samples with misleading results removed or reclassified."""
    samples = _drop_startup_timeouts(samples)
    samples = _reclassify_omni_failures(samples, topology)
    samples = _drop_own_timeouts(samples)
    samples = _reclassify_talos_only_outages(samples, topology)
    return _reclassify_foreign_etcd(samples)


def _timed_out(sample: ProbeSample) -> bool:
    return sample.outcome == "silent" and sample.latency > TIMEOUT_THRESHOLD_S


def _drop_samples(samples: WatchSamples, dropped: Iterable[ProbeSample]) -> WatchSamples:
    ids = set(map(id, dropped))
    return replace(samples, items=tuple(sample for sample in samples.items if id(sample) not in ids))


def _change_samples(samples: WatchSamples, changed: Iterable[ProbeSample], **changes: Any) -> WatchSamples:
    ids = set(map(id, changed))
    items = (replace(sample, **changes) if id(sample) in ids else sample for sample in samples.items)
    return replace(samples, items=tuple(items))


def _drop_startup_timeouts(samples: WatchSamples) -> WatchSamples:
    """Drop a probe's first sample if it timed out and the second succeeded.

    First requests are slow because all probes connect at the same time.
    """
    first_samples: dict[tuple[str, str], list[ProbeSample]] = {}
    for sample in samples.items:
        pair = first_samples.setdefault((sample.probe, sample.component), [])
        if len(pair) < 2:
            pair.append(sample)
    pairs = (pair for pair in first_samples.values() if len(pair) == 2)
    return _drop_samples(samples, (first for first, second in pairs if _timed_out(first) and second.answered))


class _Timeouts(NamedTuple):
    """The consecutive timeouts of one probe, which was then answered again."""

    probe: str
    samples: list[ProbeSample]
    start: float
    end: float

    def overlaps(self, other: _Timeouts) -> bool:
        return other is not self and self.start < other.end and other.start < self.end


def _drop_own_timeouts(samples: WatchSamples) -> WatchSamples:
    """Drop the brief timeouts that the observer or its network explains.

    Single probes get lost. Several machines do not fail together and recover within seconds, but they appear to if
    the observer stalls. On an overloaded computer, Omni's probe is the first to time out. A single write or etcd
    request that times out is kept, because an election does that too.
    """
    busy_times = _list_busy_times(samples)
    brief = [
        run
        for run in _iter_timeouts(samples)
        if run.end - run.start <= (BUSY_STALL_S if _was_busy(busy_times, run.start, run.end) else STALL_S)
    ]
    of_machines = [run for run in brief if run.probe == "machine"]
    stalls = [run for run in of_machines if any(map(run.overlaps, of_machines))]

    def is_own(run: _Timeouts) -> bool:
        if len(run.samples) < MIN_CONSECUTIVE_SAMPLES and run.probe not in ("kubernetes-api", "etcd"):
            return True
        if run.probe == "management" and _was_busy(busy_times, run.start, run.end):
            return True
        return any(map(run.overlaps, stalls))

    return _drop_samples(samples, (sample for run in filter(is_own, brief) for sample in run.samples))


def _iter_timeouts(samples: WatchSamples) -> Iterator[_Timeouts]:
    pending: dict[tuple[str, str], list[ProbeSample]] = {}
    for sample in samples.items:
        key = sample.probe, sample.component
        if _timed_out(sample):
            pending.setdefault(key, []).append(sample)
        elif sample.outcome != "no-path" and (run := pending.pop(key, None)) and sample.answered:
            yield _Timeouts(sample.probe, run, run[0].sent_at, run[-1].received_at)


def _list_busy_times(samples: WatchSamples) -> list[float]:
    return [sample.received_at for sample in samples.items if sample.probe == "observer"]


def _was_busy(busy_times: Sequence[float], start: float, end: float) -> bool:
    return bisect_left(busy_times, start - BUSY_WINDOW_S) < bisect_left(busy_times, end + BUSY_WINDOW_S)


def _reclassify_omni_failures(samples: WatchSamples, topology: Topology) -> WatchSamples:
    """Mark probes that failed while Omni was down or slow as "no-path".

    Omni counts as too slow once as many probes are affected as there are machines. A machine still counts as
    unresponsive if most others respond repeatedly in the meantime.
    """
    if not samples.through_omni:
        return samples
    omni = _OmniLatencyHistory(samples)
    liveness_times = _collect_liveness_times(samples, topology, (*TALOS_PROBES, "vault"))
    response_times = [
        sorted(sample.received_at for sample in history if sample.answered)
        for history in samples.group_by_component("machine").values()
    ]
    hosts = _map_workload_hosts(topology)

    def is_isolated_failure(sample: ProbeSample) -> bool:
        history = liveness_times.get(hosts.get(sample.component, sample.component))
        if history is None:
            return False
        index = bisect_left(history, sample.sent_at)
        start = history[index - 1] if index else 0.0
        end = history[index] if index < len(history) else samples.horizon
        responsive_count = sum(
            bisect_left(times, end) - bisect_left(times, start) >= MIN_CONSECUTIVE_SAMPLES
            for times in response_times
        )
        return 2 * responsive_count > len(response_times)

    def is_explained_by_omni(sample: ProbeSample) -> bool:
        if sample.answered:
            return (
                sample.probe == "kubernetes-api" and sample.latency > SLOW_WRITE_S and omni.was_slow(sample)
            )
        if sample.outcome == "no-path" or sample.probe == "management":
            return False
        return omni.was_down(sample) or (_timed_out(sample) and omni.was_slow(sample))

    affected_samples = [
        sample for sample in samples.items if is_explained_by_omni(sample) and not is_isolated_failure(sample)
    ]
    affected_ids = set(map(id, affected_samples))
    failure_times = sorted(sample.received_at for sample in affected_samples if not sample.answered)

    busy_times = _list_busy_times(samples)

    def reclassify(sample: ProbeSample) -> ProbeSample:
        if id(sample) in affected_ids:
            return replace(sample, outcome="no-path", answer={}, error="Omni was unreachable or too slow")
        if (
            sample.probe == "management"
            and sample.answered
            and len(_find_nearby_indices(failure_times, sample)) >= len(response_times)
            and not _was_busy(busy_times, sample.sent_at, sample.received_at)
        ):
            return replace(sample, answer={**sample.answer, TOO_SLOW_KEY: True})
        return sample

    return replace(samples, items=tuple(map(reclassify, samples.items))) if affected_samples else samples


class _OmniLatencyHistory:
    """Omni's availability and proxy latency during a watch."""

    def __init__(self, samples: WatchSamples) -> None:
        answers = (sample for sample in samples.items if sample.probe == "machine" and sample.answered)
        proxied = sorted((sample.sent_at, sample.latency) for sample in answers)
        self._times = [time for time, _ in proxied]
        self._latencies = [latency for _, latency in proxied]
        omni_samples = samples.group_by_component("management").get("management", ())
        self._failure_times = sorted(
            sample.received_at
            for sample in omni_samples
            if not sample.answered or sample.latency > TIMEOUT_THRESHOLD_S
        )

    def was_down(self, sample: ProbeSample) -> bool:
        """Return whether neither Omni nor any machine responded in time. An error may come from a proxy before Omni."""
        first = bisect_left(self._times, sample.sent_at)
        last = bisect_left(self._times, max(sample.received_at, sample.sent_at + TIMEOUT_THRESHOLD_S))
        return first == last and bool(_find_nearby_indices(self._failure_times, sample))

    def was_slow(self, sample: ProbeSample) -> bool:
        """Return whether machines responded slowly just before or after the sample."""
        nearby_indices = _find_nearby_indices(self._times, sample)
        sample_index = bisect_left(self._times, sample.sent_at)
        sides = (
            self._latencies[nearby_indices.start : sample_index],
            self._latencies[sample_index : nearby_indices.stop],
        )
        return any(median(latencies) > SLOW_OMNI_LATENCY_S for latencies in sides if latencies)


def _find_nearby_indices(times: Sequence[float], sample: ProbeSample) -> range:
    """Return the indices of the sorted times within `OMNI_WINDOW_S` of a sample."""
    return range(
        bisect_left(times, sample.sent_at - OMNI_WINDOW_S),
        bisect_left(times, sample.received_at + OMNI_WINDOW_S),
    )


def _map_workload_hosts(topology: Topology) -> dict[str, str]:
    """Map the component of each chain replica's samples to its machine."""
    return {component: machine for component, (_, machine) in list_probed_replicas(topology).items()}


def _collect_liveness_times(
    samples: WatchSamples, topology: Topology, probes: Sequence[str]
) -> dict[str, list[float]]:
    """Return each machine's sorted send times of successful `probes` and blockchain probes."""
    hosts = _map_workload_hosts(topology)
    times_by_machine: dict[str, list[float]] = {machine.name: [] for machine in topology.machines}
    for sample in samples.items:
        name = hosts.get(sample.component, sample.component)
        if sample.answered and sample.probe in (*probes, "chain") and name in times_by_machine:
            times_by_machine[name].append(sample.sent_at)
    return {name: sorted(times) for name, times in times_by_machine.items()}


def _reclassify_talos_only_outages(samples: WatchSamples, topology: Topology) -> WatchSamples:
    """Mark unanswered Talos probes as "no-path" while the machine's pods keep responding.

    Talos has a separate network path: a tunnel to Omni, or port 50000. Pods are probed through Kubernetes.
    """
    samples_by_kind = {kind: samples.group_by_component(kind) for kind in TALOS_PROBES}
    liveness_times = _collect_liveness_times(samples, topology, ("vault", "api-server"))
    affected = (
        sample
        for name, history in samples_by_kind["machine"].items()
        for start, end in _find_talos_only_outages(history, liveness_times.get(name, ()), samples)
        for kind in TALOS_PROBES
        for sample in samples_by_kind[kind].get(name, ())
        if sample.outcome == "silent" and start < sample.received_at and sample.sent_at < end
    )
    return _change_samples(samples, affected, outcome="no-path", answer={PODS_RESPOND_KEY: True})


def _find_talos_only_outages(
    machine_samples: Sequence[ProbeSample], liveness_times: Sequence[float], samples: WatchSamples
) -> Iterator[tuple[float, float]]:
    """Yield the periods in which every Talos probe failed but pods responded shortly before and after."""
    window_s = 2 * samples.interval + 2.0

    def has_response_between(start: float, end: float) -> bool:
        return bisect_left(liveness_times, start) < bisect_left(liveness_times, end)

    def is_talos_only_failure(sample: ProbeSample) -> bool:
        start, end = sample.sent_at - window_s, sample.received_at + window_s
        responded_before = start < 0 or has_response_between(start, sample.sent_at)
        responded_after = end > samples.horizon or has_response_between(sample.received_at, end)
        responded_nearby = responded_before and responded_after and has_response_between(start, end)
        return sample.outcome == "silent" and responded_nearby

    for is_outage, group in groupby(machine_samples, key=is_talos_only_failure):
        if is_outage and len(run := list(group)) >= MIN_CONSECUTIVE_SAMPLES:
            yield run[0].sent_at - samples.interval, run[-1].received_at + samples.interval


def _reclassify_foreign_etcd(samples: WatchSamples) -> WatchSamples:
    """Mark responses from a second etcd cluster as refused, since they do not describe the main cluster.

    Bootstrapping a machine again creates a second cluster. Members that reference each other belong to one
    cluster, and the main cluster has the most machines. A cluster restored from a snapshot also has new IDs,
    but does not overlap the original in time.
    """
    clusters: list[tuple[set[object], list[ProbeSample]]] = []
    for sample in (sample for sample in samples.items if sample.probe == "etcd" and sample.answered):
        status = sample.answer
        if status.get("leader") not in (None, "", "0"):
            members = (*status.get("voters", ()), *status.get("learners", ()))
            ids = {status.get("member_id"), status["leader"], *members}
            overlapping = [cluster for cluster in clusters if cluster[0] & ids] or [(set(), [])]
            merged_ids, merged_samples = overlapping[0]
            for other_ids, answers in overlapping[1:]:
                merged_ids.update(other_ids)
                merged_samples.extend(answers)
            merged_ids.update(ids)
            merged_samples.append(sample)
            separate = [cluster for cluster in clusters if cluster[0].isdisjoint(merged_ids)]
            clusters = [overlapping[0], *separate]
    if len(clusters) < 2:
        return samples
    main_cluster, *other_clusters = sorted(
        (answers for _, answers in clusters),
        key=lambda cluster_samples: (
            -len({sample.component for sample in cluster_samples}),
            min(sample.received_at for sample in cluster_samples),
        ),
    )
    begin = min(sample.sent_at for sample in main_cluster)
    end = max(sample.received_at for sample in main_cluster)
    concurrent_clusters = (
        cluster_samples
        for cluster_samples in other_clusters
        if sum(begin < sample.sent_at and sample.received_at < end for sample in cluster_samples)
        >= MIN_CONSECUTIVE_SAMPLES
    )
    foreign = chain.from_iterable(concurrent_clusters)
    reason = "it is a member of another cluster"
    return _change_samples(
        samples, foreign, outcome="refused", answer={FOREIGN_CLUSTER_KEY: True}, error=reason
    )
