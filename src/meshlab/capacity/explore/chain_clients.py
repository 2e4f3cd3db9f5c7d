"""The clients with which a chain's further replicas can run.

A client is a blockchain program, such as Geth. The workloads (`members`) of one Service can run different clients, and
the first is its main workload. A workload's `gaps` are notes on what was assumed about it.
"""

import math
from collections.abc import Sequence
from dataclasses import replace
from itertools import product

from meshlab.capacity.cost.line import GIB
from meshlab.capacity.forecast.requirements import RequirementCalculator
from meshlab.model import InputError, Topology, Workload
from meshlab.model.chains.files import require_deployable
from meshlab.model.chains.replicas import list_replicas
from meshlab.model.chains.settings import UnsupportedChainSettings
from meshlab.model.image_names import OPEN_TAG, is_open_release
from meshlab.model.profiles import CHAINS
from meshlab.model.profiles.clients import list_deployable_clients
from meshlab.model.profiles.deployment import ChainClient
from meshlab.model.tables.chain_clients import list_clients
from meshlab.model.tables.fork_readiness import assess_image
from meshlab.model.tables.forks import find_latest_release, load_forks


def is_deployable(topology: Topology, workload: Workload) -> bool:
    """Return whether `plan` accepts a chain's clients and settings."""
    try:
        for replica in list_replicas(topology, workload)[:1]:
            require_deployable(replica)
    except UnsupportedChainSettings, InputError:
        return False
    return True


def find_other_clients(
    topology: Topology, members: Sequence[Workload], *, allows_open_release: bool = False
) -> Workload | None:
    """Return a new workload for a Service, with the deployable clients that differ most from its main workload's.

    It has no machines. Return None if the Service has such a workload, or if no other client can join it.
    A client of which no release has every known fork cannot be deployed today, so it needs `allows_open_release`.
    """
    main = members[0]
    current = list_clients(main)
    deployable = list_deployable_clients(main.role)
    # Each container of the pod, such as execution and consensus, needs one of its own clients.
    choices = (
        [client for client in deployable if client.name == container.name]
        for container in CHAINS[main.role].deployment.containers
    )
    by_difference = sorted(product(*choices), key=lambda clients: sum(c.program in current for c in clients))
    for clients in by_difference:
        programs = tuple(client.program for client in clients)
        if programs in map(list_clients, members):
            return None
        workload = _with_clients(topology, main, [c for c in clients if c.program not in current])
        if workload is None:
            continue
        new_images = {workload.image, workload.consensus_image} - {main.image, main.consensus_image}
        if any(map(is_open_release, new_images)) and not allows_open_release:
            continue
        variant = topology.with_component(workload)
        if not is_deployable(variant, workload):
            continue
        if main.name in variant.platform.list_service_members(workload.name):
            return replace(_with_enough_storage(variant, workload), machines=(), replicas=0)
    return None


def _with_clients(topology: Topology, main: Workload, clients: Sequence[ChainClient]) -> Workload | None:
    """Return a copy of a workload with other clients, and without the old ones' options. None if one has no image."""
    name = f"{main.name}-{clients[0].program}"
    while name in topology:
        name += "-2"
    gaps = []
    if main.max_requests_per_second:
        gaps.append(f"max-requests-per-second: not measured; that of {main.name} is assumed")
    # The rates of a Service's workloads add up, and one proxy serves them all.
    workload = replace(main, name=name, requests_per_second=0.0, proxy=None, replica_names=(), not_ready=())
    for client in clients:
        if not (image := _choose_image(topology, main, client)):
            return None
        if client.is_consensus:
            workload = replace(
                workload, consensus_client=client.program, consensus_image=image, consensus_args=()
            )
        else:
            workload = replace(workload, client=client.program, image=image, args=(), initial_data=None)
    if (workload.args, workload.consensus_args) != (main.args, main.consensus_args):
        gaps.append(f"args: those of {main.name} are for another client, so the defaults are assumed")
    return replace(workload, gaps=tuple(gaps))


def _choose_image(topology: Topology, main: Workload, client: ChainClient) -> str:
    """Return the latest known release if it supports every known hard fork; otherwise leave the tag open."""
    repository = client.repository or client.image.rpartition(":")[0]
    if not repository:
        return ""
    if latest := find_latest_release(main.role, client.program, topology):
        image = f"{repository}:v{latest}"
        if not assess_image(load_forks(topology), main.role, main.chain_network, client, image).missed:
            return image
    return f"{repository}:{OPEN_TAG}"


def _with_enough_storage(topology: Topology, workload: Workload) -> Workload:
    needed = RequirementCalculator(topology).for_storage(workload).least
    if not workload.storage or needed <= workload.storage:
        return workload
    return replace(workload, storage=math.ceil(needed / GIB) * GIB)
