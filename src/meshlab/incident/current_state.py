"""Determine the cluster state that advice is based on, from an incident folder or by probing the live cluster."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING

from meshlab.incident.advise.condition import (
    ETCD,
    ClusterCondition,
    infer_condition_from_findings,
    infer_condition_from_recording,
    list_finding_caveats,
)
from meshlab.incident.catalogue.table import FAULTS
from meshlab.incident.collect.observe.cross_check import cross_check_samples
from meshlab.incident.collect.observe.samples import WatchSamples, read_samples
from meshlab.incident.collect.observe.timeline_builder import (
    find_unresolved,
    get_overload_notes,
    samples_to_timeline,
)
from meshlab.incident.detect.capture import Capture
from meshlab.incident.detect.chains.outages import FAULT_BY_STATE
from meshlab.incident.detect.chains.readings import ReadingCollector
from meshlab.incident.detect.chains.replicas import build_histories
from meshlab.incident.detect.interface import Evidence
from meshlab.incident.record import SAMPLES_FILE
from meshlab.incident.store.rows import UNBOUNDED_WINDOW
from meshlab.model import State, Timeline, Topology
from meshlab.model.chains.states import ReplicaState, StateInterval
from meshlab.model.hardware.missing_disks import describe_missing_disks, find_missing_disks

if TYPE_CHECKING:
    from meshlab.live.target import Target

TIMEOUT_FACTOR = 3
"""Probing lasts up to this many times longer while a machine is unresponsive.

On a busy host, the first responses take seconds.
"""


def read_final_state(folder: Path, topology: Topology) -> tuple[ClusterCondition, tuple[str, ...]]:
    """Return the cluster state at the end of an incident's evidence, and caveats about it."""
    from meshlab.incident.pipeline import load_summary, read_incident
    from meshlab.incident.remasking import mask_again

    with TemporaryDirectory(prefix="meshlab-") as scratch:
        folder = mask_again(folder, Path(scratch))
        incident = read_incident(folder)
        summary = load_summary(folder)
    replicas = _describe_replicas(summary.intervals if summary else [])
    if (timeline := incident.recorded_timeline) is not None:
        caveats = _list_caveats(timeline, incident.topology)
        return infer_condition_from_recording(timeline, incident.topology), (*replicas, *caveats)
    caveats = list_finding_caveats(incident.findings, topology)
    return infer_condition_from_findings(incident.findings, topology), (*replicas, *caveats)


def _describe_replicas(intervals: Iterable[StateInterval]) -> Iterator[str]:
    """Yield the state and the next step of each chain replica that ends out of order."""
    for last in {(one.workload, one.replica): one for one in intervals}.values():
        if last.state in FAULT_BY_STATE:
            yield f"{last.replica} is {last.state}: {FAULTS[FAULT_BY_STATE[last.state]].advice.do}"


def _describe_unknown_chains(replicas: Iterable[StateInterval], topology: Topology) -> Iterator[str]:
    """Name the chains with a replica whose state the probes did not establish."""
    known = Counter(replica.workload for replica in replicas if replica.state is not ReplicaState.UNKNOWN)
    chains = (workload for workload in topology.workloads if workload.is_blockchain)
    if names := ", ".join(chain.name for chain in chains if known[chain.name] < chain.replicas):
        yield f"the state of some replicas of {names} is unknown"


def probe_state(
    topology: Topology, target: Target, seconds: float, *, omni: Callable[[], object] | None = None
) -> tuple[ClusterCondition, tuple[str, ...]]:
    """Record the live cluster in a temporary folder, and return its state and caveats about it."""
    from meshlab.incident.watch import watch

    with TemporaryDirectory(prefix="meshlab-look-") as scratch:
        folder = Path(scratch) / "look"
        until = partial(is_probing_complete, topology, seconds)
        watch(
            topology,
            target,
            folder,
            seconds=TIMEOUT_FACTOR * seconds,
            until=until,
            gather=False,
            omni=omni,
            allow_unreachable=True,
        )
        return infer_state_from_samples(read_samples(folder / SAMPLES_FILE), topology)


def is_probing_complete(topology: Topology, seconds: float, timeline: Timeline) -> bool:
    """Return whether `seconds` have passed and every machine responded to its latest probe."""
    histories = (timeline.get_intervals(machine.name) for machine in topology.machines)
    return timeline.horizon >= seconds and all(
        history and history[-1].state is not State.UNREACHABLE for history in histories
    )


def infer_state_from_samples(
    samples: WatchSamples, topology: Topology
) -> tuple[ClusterCondition, tuple[str, ...]]:
    """Return the cluster state at the end of the samples, and caveats about it."""
    timeline = samples_to_timeline(samples, topology)
    removed = ClusterCondition.from_states(
        (),
        (
            (name, "removed")
            for name in _find_removed_members(cross_check_samples(samples, topology), topology)
        ),
    )
    collector = ReadingCollector(Evidence((), topology))
    collector.add_probes(samples)
    histories = build_histories(collector.replicas.values(), Capture(), UNBOUNDED_WINDOW)
    replicas = [history.intervals[-1] for history in histories]
    return removed.merge(infer_condition_from_recording(timeline, topology)), (
        *_describe_missing_disks(samples, topology),
        *_describe_replicas(replicas),
        *_list_caveats(timeline, topology),
        *_describe_unknown_chains(replicas, topology),
        *get_overload_notes(timeline),
    )


def _describe_missing_disks(samples: WatchSamples, topology: Topology) -> Iterator[str]:
    for name, history in samples.group_by_component("disks").items():
        answers = [sample.answer["disks"] for sample in history if sample.answered]
        if answers and (disks := find_missing_disks(topology.machine(name), answers[-1])):
            yield describe_missing_disks(name, disks)


def _find_removed_members(samples: WatchSamples, topology: Topology) -> list[str]:
    """Return the machines that were removed from etcd before probing began.

    A removed member never reports its id, so this works only if every listed id belongs to another machine.
    """
    responses = [
        sample
        for machine_samples in samples.group_by_component("etcd").values()
        for sample in machine_samples
        if sample.answered
    ]
    names = {sample.answer.get("member_id"): sample.component for sample in responses}
    member_lists = [
        sample
        for sample in responses
        if "voters" in sample.answer and sample.answer.get("leader") == sample.answer.get("member_id")
    ]
    if not member_lists:
        return []
    latest = max(member_lists, key=lambda sample: sample.received_at).answer
    members = {names.get(member_id) for member_id in (*latest["voters"], *latest.get("learners", ()))}
    voters = (voter for group in topology.raft_groups if group.engine == ETCD for voter in group.voters)
    return [] if None in members else [voter for voter in voters if voter not in members]


def _list_caveats(timeline: Timeline, topology: Topology) -> Iterator[str]:
    end = timeline.horizon - 1e-6  # just inside the last interval
    if all(
        timeline.state_at(machine.name, end) in (None, State.UNREACHABLE) for machine in topology.machines
    ):
        yield "no machine responded; this advice applies only if this host's connection to the cluster works"
    talos_unresponsive = find_unresolved(timeline, "talos-away", "talos-back")
    unprobed = (machine.name for machine in topology.machines if timeline.state_at(machine.name, end) is None)
    if names := ", ".join(name for name in unprobed if name not in talos_unresponsive):
        yield f"{names} could not be probed; assumed to be up"
    for name in talos_unresponsive:
        yield f"the Talos API of {name} is unresponsive but its pods respond; assumed to be up, etcd not probed"
    for group in topology.raft_groups:
        if timeline.state_at(group.name, end) is None:
            yield f"{group.name} could not be probed; its state is inferred from its machines"
