"""Observe a run that another workspace started, by reading the cluster's distributed lease."""

from collections.abc import Iterator
from contextlib import contextmanager

from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.run.distributed_lease import describe_other_holder, follow_lease
from meshlab.provision.run.handover import open_shared_state
from meshlab.provision.run.lease_backends import BucketLeaseBackend, LeaseBackend, list_lease_backends
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.session import open_context


def describe_remote_run(topology: Topology, target: Target) -> str:
    """Describe the run of another workspace, or return "" if none is known."""
    with _open_backends(topology, target) as backends:
        return describe_other_holder(backends, Workspace.locate(target, topology.name))


def follow_remote_run(topology: Topology, target: Target) -> Iterator[str]:
    """Yield the run's status on each change until it ends. See `follow_lease` for errors."""
    with _open_backends(topology, target) as backends:
        yield from follow_lease(backends)


@contextmanager
def _open_backends(topology: Topology, target: Target) -> Iterator[list[LeaseBackend]]:
    with open_shared_state(target, topology.name) as shared, open_context(target, topology.name) as context:
        yield [BucketLeaseBackend(shared)] if shared else list_lease_backends(topology, context.connections)
