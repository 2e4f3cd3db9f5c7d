"""Observe a run that another workspace started, by reading the cluster's distributed lease."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.run.lease_backends import to_ask
from meshlab.provision.run.turn import followed, other_at_work
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.session import opened


def at_work(topology: Topology, target: Target) -> str:
    """Describe the run of another workspace, or return "" if none is known."""
    with opened(target, topology.name) as context:
        return other_at_work(to_ask(topology, context.connections), Workspace.locate(target, topology.name))


def following(topology: Topology, target: Target) -> Iterator[str]:
    """Yield the run's status on each change until it ends. See `follow_lease` for errors."""
    with opened(target, topology.name) as context:
        yield from followed(to_ask(topology, context.connections))
