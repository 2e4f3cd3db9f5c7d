"""Observe a run that another workspace started, by reading the cluster's distributed lease."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.run.distributed_lease import describe_other_holder, follow_lease
from meshlab.provision.run.lease_backends import list_lease_backends
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.session import open_context


def describe_remote_run(topology: Topology, target: Target) -> str:
    """Describe the run of another workspace, or return "" if none is known."""
    with open_context(target, topology.name) as context:
        return describe_other_holder(
            list_lease_backends(topology, context.connections), Workspace.locate(target, topology.name)
        )


def follow_remote_run(topology: Topology, target: Target) -> Iterator[str]:
    """Yield the run's status on each change until it ends. See `follow_lease` for errors."""
    with open_context(target, topology.name) as context:
        yield from follow_lease(list_lease_backends(topology, context.connections))
