"""Compose a replica of the clients that its workload selects, from the bundled ones and those of plug-ins."""

from functools import cache, lru_cache
from typing import Protocol

from meshlab.model.image_names import identify_program
from meshlab.model.profiles.client_plugins import load_plugin_clients
from meshlab.model.profiles.deployment import ChainClient, ChainDeployment
from meshlab.model.profiles.snapshots import SnapshotSource
from meshlab.model.profiles.table import CHAINS


class _ChainWorkload(Protocol):
    """The fields of a `Workload` that select its clients. That class cannot be imported: it depends on the profiles."""

    @property
    def role(self) -> str: ...
    @property
    def client(self) -> str: ...
    @property
    def image(self) -> str: ...
    @property
    def consensus_client(self) -> str: ...
    @property
    def consensus_image(self) -> str: ...


@cache
def list_deployable_clients(role: str) -> tuple[ChainClient, ...]:
    """Return all clients that meshlab can run for a chain. The default ones are first."""
    deployment = CHAINS[role].deployment
    added = (client for client in load_plugin_clients() if client.role == role)
    return *deployment.containers, *deployment.other_clients, *added


def find_snapshot_source(url: str) -> SnapshotSource | None:
    """Return the snapshots of a bundled client to which an `initial-data` URL belongs; None for a tar archive."""
    deployments = (chain.deployment for chain in CHAINS.values())
    clients = (client for item in deployments for client in (*item.containers, *item.other_clients))
    sources = (client.snapshots for client in clients if client.snapshots)
    return next((source for source in sources if source.recognizes(url)), None)


def get_deployment(workload: _ChainWorkload) -> ChainDeployment:
    """Return how a chain workload's replicas run. A client's name takes precedence over its image.

    The default stands in for a client that meshlab can only analyse. `configure_node` refuses to deploy that one.

    Examples
    --------
    >>> from meshlab.model import Workload
    >>> get_deployment(Workload(name="rpc", role="ethereum", image="example/node:v1")).programs
    ('geth', 'lighthouse')
    """
    return compose(
        workload.role,
        (workload.client, workload.consensus_client),
        (workload.image, workload.consensus_image),
    )


@lru_cache(maxsize=1_000)
def compose(role: str, programs: tuple[str, ...], images: tuple[str, ...] = ()) -> ChainDeployment:
    """Return a chain's deployment with the clients that these names, or else these images, select in turn."""
    deployment = CHAINS[role].deployment
    containers = []
    for index, default in enumerate(deployment.containers):
        candidates = [client for client in list_deployable_clients(role) if client.name == default.name]
        if index < len(programs) and programs[index]:
            selected = next((client for client in candidates if client.program == programs[index]), None)
        else:
            selected = identify_program(images[index], candidates) if index < len(images) else None
        containers.append(selected or default)
    return deployment._replace(containers=tuple(containers))
