"""What somebody else does on a cluster, as the cluster knows it or else its account. Nothing is written."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.run.lease_backends import to_ask
from meshlab.provision.run.turn import followed, other_at_work
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.session import opened


def at_work(topology: Topology, target: Target) -> str:
    """Says who works on the cluster from another workspace; nothing where nobody is known to."""
    with opened(target, topology.name) as context:
        return other_at_work(to_ask(topology, context.connections), Workspace.locate(target, topology.name))


def following(topology: Topology, target: Target) -> Iterator[str]:
    """Says how the work stands whenever that changes, until nobody is at work; raises what `followed` does."""
    with opened(target, topology.name) as context:
        yield from followed(to_ask(topology, context.connections))
