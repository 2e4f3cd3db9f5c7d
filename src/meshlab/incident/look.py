"""Where advice learns by itself how parts stand: from an incident's folder, or by a short look at the live cluster."""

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
"""So many times as long a look goes on while a machine is silent: on a busy host the first answers take seconds."""


def at_the_end(folder: Path, topology: Topology) -> tuple[Condition, tuple[str, ...]]:
    """Gives how the parts of a design stood when an incident's evidence ended, and what is to be doubted of that."""
    from meshlab.incident.pipeline import read_incident

    incident = read_incident(folder)
    if (seen := incident.watched) is not None:
        return watched(seen, incident.topology), tuple(_doubts(seen, incident.topology))
    return found(incident.findings, topology), tuple(doubts_of(incident.findings, topology))


def look(
    topology: Topology, target: Target, seconds: float, *, omni: Callable[[], object] | None = None
) -> tuple[Condition, tuple[str, ...]]:
    """Asks the cluster on a target what a watch asks, keeps nothing, and gives what `looked` makes of it."""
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
    """Says whether a look has lasted its time, and every machine has answered last."""
    lanes = (seen.of(one.name) for one in topology.machines)
    return seen.horizon >= seconds and all(lane and lane[-1].state is not State.UNREACHABLE for lane in lanes)


def looked(samples: Samples, topology: Topology) -> tuple[Condition, tuple[str, ...]]:
    """Gives how the parts stood at the end of some samples, and what is to be doubted of that."""
    seen = observed(samples, topology)
    unlisted = Condition.of(
        (), ((name, "removed") for name in _unlisted(credible(samples, topology), topology))
    )
    return unlisted.joined(watched(seen, topology)), (*_doubts(seen, topology), *about_the_observer(seen))


def _unlisted(samples: Samples, topology: Topology) -> list[str]:
    """Gives who was removed from etcd before the look: it never says its id, but all that are listed are others."""
    answers = [one for own in samples.of("etcd").values() for one in own if one.answered]
    names = {one.answer.get("member_id"): one.component for one in answers}
    lists = [
        one
        for one in answers
        if "voters" in one.answer and one.answer.get("leader") == one.answer.get("member_id")
    ]
    if not lists:
        return []
    last = max(lists, key=lambda one: one.got).answer
    members = {names.get(one) for one in (*last["voters"], *last.get("learners", ()))}
    own = (one for group in topology.raft_groups if group.engine == ETCD for one in group.voters)
    return [] if None in members else [one for one in own if one not in members]


def _doubts(seen: Timeline, topology: Topology) -> Iterator[str]:
    end = seen.horizon - 1e-6
    if all(seen.state_at(one.name, end) in (None, State.UNREACHABLE) for one in topology.machines):
        yield "no machine responded; this advice applies only if this host's connection to the cluster works"
    living = so_at_the_end(seen, "talos-away", "talos-back")
    unasked = (one.name for one in topology.machines if seen.state_at(one.name, end) is None)
    if names := ", ".join(name for name in unasked if name not in living):
        yield f"{names} could not be probed; assumed to be up"
    for name in living:
        yield f"the Talos API of {name} is unresponsive but its pods respond; assumed to be up, etcd not probed"
    for group in topology.raft_groups:
        if seen.state_at(group.name, end) is None:
            yield f"{group.name} could not be probed; its state is inferred from its machines"
