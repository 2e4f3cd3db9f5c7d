"""What each client of a replica needs, and the split of the pod's CPU and memory that follows from it.

A pod runs one client, or an execution and a consensus client, in that order. A "designed" chain is one that meshlab
deploys and whose limits it sets. An imported one keeps the limits of its containers.
"""

import math
from bisect import bisect_left
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import lru_cache

from meshlab.base.units import humanize_bytes
from meshlab.model.components.workload import Workload
from meshlab.model.profiles.clients import get_deployment
from meshlab.model.profiles.deployment import MAINNET, ChainClient
from meshlab.model.profiles.options import get_key, list_values
from meshlab.model.tables.clients import build_row_selector
from meshlab.model.tables.loading import UNIT_SCALE, RangeRow, WorkloadRowKey, load_requirements_table

Requirements = Mapping[WorkloadRowKey, RangeRow]
MEMORY_MARGIN = 0.3
"""About two years of Ethereum's bundled growth at its 90th percentile. A limit at the minimum is outgrown at once."""
_MIB = 2**20
_DEFAULT_MEMORY_MIB = 256
_LARGEST_POD_MIB = 2**24


@dataclass(frozen=True)
class ClientNeed:
    """The `least` amount of a resource that a client needs, and the `share` of the pod's limit that it gets.

    `least_for_pod` is the pod's limit at which it gets that amount. It is infinite if no limit gives it that much,
    because the user's tables state a need above the consensus client's default size.
    """

    client: ChainClient
    least: float
    share: float
    least_for_pod: float

    def describe_memory(self, pod_limit: float) -> str:
        """Return a text such as ``lighthouse gets 12 GiB and needs 14 GiB``."""
        limit, least = (humanize_bytes(size) for size in (self.share * pod_limit, self.least))
        return f"{self.client.program} gets {limit} and needs {least}"


def list_client_needs(workload: Workload, table: Requirements, resource: str) -> list[ClientNeed]:
    """Return the needs of a chain's clients. An imported pod has only those whose containers have a known limit."""
    clients = get_deployment(workload).containers
    shares = _list_shares(workload, resource)
    minimums = _list_minimums(workload, table, resource)
    needs = []
    for index, (client, least, share) in enumerate(zip(clients, minimums, shares, strict=True)):
        if not (least and share):
            continue
        if resource == "memory" and workload.is_designed_chain:
            least_for_pod = find_least_pod_memory(workload, index, least)
        else:
            least_for_pod = round(least / share, 3)
        needs.append(ClientNeed(client, least, share, least_for_pod))
    return needs


def _list_shares(workload: Workload, resource: str) -> tuple[float, ...]:
    if not workload.is_designed_chain:
        limits = {item.name: item.get_limit(resource) for item in workload.containers if item.type == "app"}
        total = sum(limits.values()) if all(limits.values()) else 0.0
        clients = get_deployment(workload).containers
        return tuple(limits.get(client.name, 0.0) / total if total else 0.0 for client in clients)
    if resource == "cores":
        return list_core_shares(workload)
    sizes_mib = split_memory(workload, get_pod_memory_mib(workload))
    return tuple(size / sum(sizes_mib) for size in sizes_mib)


def _list_minimums(workload: Workload, table: Requirements, resource: str) -> tuple[float, ...]:
    """Return the least ``cores`` or ``memory`` of each client; 0 if the table has no row for that client alone."""
    clients = get_deployment(workload).containers
    selector = build_row_selector(workload)
    if len(clients) == 1:
        minimum, _, _ = selector.sum_requirements(table, resource)
        return (minimum,)
    least_by_part = {
        key.workload.partition("/")[2]: row.low * UNIT_SCALE[row.unit]
        for key, row in selector.select_rows(table, resource)
    }
    minimums = []
    for client in clients:
        least = least_by_part.get("consensus" if client.is_consensus else "execution", 0.0)
        if least and resource == "memory":
            least += _get_added_cache(workload, client)
        minimums.append(least)
    return tuple(minimums)


def read_cache_sizes(workload: Workload, client: ChainClient) -> dict[str, float]:
    """Return the MiB that the spec states for each of a client's `cache_options`."""
    stated = {
        get_key(option): value
        for option, value in (workload.consensus_args if client.is_consensus else workload.args)
    }
    sizes_mib = {}
    for option in client.cache_options:
        with suppress(ValueError, IndexError, OverflowError):  # The client reports a value that is no size.
            last_value = list_values(stated.get(get_key(option)))[-1]
            sizes_mib[option] = float(int(last_value))
    return sizes_mib


def _get_added_cache(workload: Workload, client: ChainClient) -> float:
    """Return the bytes by which the spec makes a client's caches larger than those of its tabulated minimum."""
    sizes_mib = read_cache_sizes(workload, client)
    return _MIB * sum(max(size - client.cache_options[option], 0.0) for option, size in sizes_mib.items())


@lru_cache(maxsize=1_000)
def _list_bundled_minimums(workload: Workload, resource: str) -> tuple[float, ...]:
    """Return the minimums for mainnet. The user's tables are not read: a measurement must not restart a replica."""
    on_mainnet = replace(workload, chain_network=MAINNET, object="")
    return _list_minimums(on_mainnet, load_requirements_table(), resource)


def list_core_shares(workload: Workload) -> tuple[float, ...]:
    """Return each client's share of the pod's cores, in proportion to their minimums."""
    if len(get_deployment(workload).containers) == 1:
        return (1.0,)
    minimums = _list_bundled_minimums(workload, "cores")
    weights = minimums if all(minimums) else (1.0, 1.0)
    return tuple(weight / sum(weights) for weight in weights)


def get_pod_memory_mib(workload: Workload) -> int:
    """Return the memory of all clients of a replica together."""
    return int(workload.memory / _MIB) or _DEFAULT_MEMORY_MIB


def split_memory(workload: Workload, pod_mib: int) -> tuple[int, ...]:
    """Return each client's memory limit in MiB, for a pod of this size.

    The consensus client gets its minimum and `MEMORY_MARGIN`. The execution client gets the rest, because its limit
    includes the page cache of a far larger database. A smaller pod first loses that margin, and then the consensus
    client's minimum, down to half of the pod.

    Examples
    --------
    >>> node = Workload(name="rpc", role="ethereum", image="ethereum/client-go:v1.17.12")
    >>> [[round(size / 1024, 1) for size in split_memory(node, gib * 1024)] for gib in (48, 22, 4)]
    [[29.8, 18.2], [8.0, 14.0], [2.0, 2.0]]
    """
    if len(get_deployment(workload).containers) == 1:
        return (pod_mib,)
    execution, consensus = (least / _MIB for least in _list_bundled_minimums(workload, "memory"))
    if workload.consensus_memory_share:
        size = pod_mib * workload.consensus_memory_share
    elif execution and consensus:
        lowest = min(consensus, pod_mib / 2)
        highest = consensus * (1 + MEMORY_MARGIN)
        size = min(max(pod_mib - execution, lowest), highest)
    else:  # A plug-in's client may state no minimum.
        size = pod_mib / 2
    return pod_mib - round(size), round(size)


@lru_cache(maxsize=1_000)
def find_least_pod_memory(workload: Workload, client_index: int, limit: float) -> float:
    """Return the least `memory` at which a client gets this limit, both in bytes; infinite if none does."""
    if len(get_deployment(workload).containers) == 1:
        return limit
    pod_mib = bisect_left(
        range(_LARGEST_POD_MIB), limit, key=lambda size: split_memory(workload, size)[client_index] * _MIB
    )
    return pod_mib * _MIB if pod_mib < _LARGEST_POD_MIB else math.inf
