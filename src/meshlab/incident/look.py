"""Determine the cluster state that advice is based on, from an incident folder or by probing the live cluster."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING

from meshlab.incident.advise.condition import ETCD, Condition, doubts_of, found, watched
from meshlab.incident.collect.observe.credible import credible
from meshlab.incident.collect.observe.observed import about_the_observer, observed, so_at_the_end
from meshlab.incident.collect.observe.samples import Samples, read_samples
from meshlab.incident.record import SAMPLES
from meshlab.model import State, Timeline, Topology

if TYPE_CHECKING:
    from meshlab.live.target import Target

PATIENCE = 3
"""Probing lasts up to this many times longer while a machine is unresponsive.

On a busy host, the first responses take seconds.
"""


def at_the_end(folder: Path, topology: Topology) -> tuple[Condition, tuple[str, ...]]:
    """Return the cluster state at the end of an incident's evidence, and caveats about it."""
    from meshlab.incident.pipeline import read_incident

    incident = read_incident(folder)
    if (timeline := incident.watched) is not None:
        return watched(timeline, incident.topology), tuple(_doubts(timeline, incident.topology))
    return found(incident.findings, topology), tuple(doubts_of(incident.findings, topology))


def look(
    topology: Topology, target: Target, seconds: float, *, omni: Callable[[], object] | None = None
) -> tuple[Condition, tuple[str, ...]]:
    """Record the live cluster in a temporary folder, and return its state and caveats about it."""
    from meshlab.incident.watch import watch

    with TemporaryDirectory(prefix="meshlab-look-") as scratch:
        folder = Path(scratch) / "look"
        until = partial(enough, topology, seconds)
        watch(
            topology,
            target,
            folder,
            seconds=PATIENCE * seconds,
            until=until,
            gather=False,
            omni=omni,
            anyway=True,
        )
        return looked(read_samples(folder / SAMPLES), topology)


def enough(topology: Topology, seconds: float, seen: Timeline) -> bool:
    """Return whether `seconds` have passed and every machine responded to its latest probe."""
    histories = (seen.of(machine.name) for machine in topology.machines)
    return seen.horizon >= seconds and all(
        history and history[-1].state is not State.UNREACHABLE for history in histories
    )


def looked(samples: Samples, topology: Topology) -> tuple[Condition, tuple[str, ...]]:
    """Return the cluster state at the end of the samples, and caveats about it."""
    timeline = observed(samples, topology)
    removed = Condition.of(
        (), ((name, "removed") for name in _unlisted(credible(samples, topology), topology))
    )
    return removed.joined(watched(timeline, topology)), (
        *_doubts(timeline, topology),
        *about_the_observer(timeline),
    )


def _unlisted(samples: Samples, topology: Topology) -> list[str]:
    """Return the machines that were removed from etcd before probing began.

    A removed member never reports its id, so this works only if every listed id belongs to another machine.
    """
    responses = [
        sample
        for machine_samples in samples.of("etcd").values()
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
    latest = max(member_lists, key=lambda sample: sample.got).answer
    members = {names.get(member_id) for member_id in (*latest["voters"], *latest.get("learners", ()))}
    voters = (voter for group in topology.raft_groups if group.engine == ETCD for voter in group.voters)
    return [] if None in members else [voter for voter in voters if voter not in members]


def _doubts(seen: Timeline, topology: Topology) -> Iterator[str]:
    end = seen.horizon - 1e-6
    if all(seen.state_at(machine.name, end) in (None, State.UNREACHABLE) for machine in topology.machines):
        yield "no machine responded; this advice applies only if this host's connection to the cluster works"
    talos_unresponsive = so_at_the_end(seen, "talos-away", "talos-back")
    unprobed = (machine.name for machine in topology.machines if seen.state_at(machine.name, end) is None)
    if names := ", ".join(name for name in unprobed if name not in talos_unresponsive):
        yield f"{names} could not be probed; assumed to be up"
    for name in talos_unresponsive:
        yield f"the Talos API of {name} is unresponsive but its pods respond; assumed to be up, etcd not probed"
    for group in topology.raft_groups:
        if seen.state_at(group.name, end) is None:
            yield f"{group.name} could not be probed; its state is inferred from its machines"
