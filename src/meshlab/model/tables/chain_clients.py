"""The clients that a chain's replicas run. A fault of a client stops all its replicas, whatever their version."""

from functools import lru_cache

from meshlab.model.components import Workload
from meshlab.model.image_names import identify_program
from meshlab.model.profiles import CHAINS
from meshlab.model.tables.loading import ClientSoftware, load_clients
from meshlab.model.topology import Topology

_CONSENSUS_PART = "/consensus"


def list_known_clients(role: str, *, is_consensus: bool) -> list[ClientSoftware]:
    """Return the clients that a chain's key ``client``, or else ``consensus-client``, can name."""
    return [
        client
        for client in load_clients()
        if client.part.partition("/")[0] == role and client.part.endswith(_CONSENSUS_PART) == is_consensus
    ]


@lru_cache(maxsize=1_000)
def infer_client(role: str, image: str, *, is_consensus: bool) -> str:
    """Return the client that an image's path names, or else the one that meshlab would run in that image."""
    known = list_known_clients(role, is_consensus=is_consensus)
    found = identify_program(image, known)
    if found:
        return found.name
    default_programs = CHAINS[role].deployment.programs
    return default_programs[-1] if is_consensus else default_programs[0]


def list_clients(chain: Workload) -> tuple[str, ...]:
    """Return a replica's client, and then its consensus client if it has one. A stated name overrides the image.

    Examples
    --------
    >>> list_clients(Workload(name="rpc", role="ethereum", image="ghcr.io/paradigmxyz/reth:v2.1.0"))
    ('reth', 'lighthouse')
    """
    client = chain.client or infer_client(chain.role, chain.image, is_consensus=False)
    if not CHAINS[chain.role].deployment.consensus_image:
        return (client,)
    consensus = chain.consensus_client or infer_client(chain.role, chain.consensus_image, is_consensus=True)
    return client, consensus


def list_client_workloads(topology: Topology, name: str) -> list[str]:
    """Return the chains that run a client. A component of the same name takes precedence, so there are none then."""
    if name in topology:
        return []
    chains = (workload for workload in topology.workloads if workload.is_blockchain)
    return [chain.name for chain in chains if name in list_clients(chain)]


def list_running_clients(topology: Topology) -> list[str]:
    """Return the clients of all chains."""
    chains = (workload for workload in topology.workloads if workload.is_blockchain)
    return list(dict.fromkeys(client for chain in chains for client in list_clients(chain)))
