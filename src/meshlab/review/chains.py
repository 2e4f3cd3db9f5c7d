"""Review rules for the replicas, volumes and settings of chain nodes."""

import math
import re
from bisect import bisect_left
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace

from meshlab.base.errors import InputError
from meshlab.model.chains.client_needs import (
    MEMORY_MARGIN,
    ClientNeed,
    find_least_pod_memory,
    get_pod_memory_mib,
    list_client_needs,
    read_cache_sizes,
    split_memory,
)
from meshlab.model.chains.files import require_deployable
from meshlab.model.chains.recovery import estimate_recovery
from meshlab.model.chains.replicas import get_pod_limit, list_replicas
from meshlab.model.chains.settings import UnsupportedChainSettings, UnsupportedClient, describe_other_mode
from meshlab.model.components import Workload
from meshlab.model.hardware.disks import find_volume_disk
from meshlab.model.hardware.volume_layout import DATA_VOLUME, list_client_volumes
from meshlab.model.platform.chain_data import get_network
from meshlab.model.profiles import CHAINS
from meshlab.model.profiles.clients import get_deployment
from meshlab.model.profiles.deployment import LOST_NODE_TAINTS, MAINNET, ChainClient
from meshlab.model.profiles.options import get_key
from meshlab.model.tables.loading import load_requirements_table
from meshlab.model.topology import Topology
from meshlab.review.edits import set_fields
from meshlab.review.interface import (
    Finding,
    is_specified,
    join_names,
    report,
    report_error,
    report_info,
    report_warning,
    review_rule,
)

MAX_USER_VOLUME_NAME_LENGTH = 34
"""Talos puts ``u-`` and the name into a partition label of 36 characters."""
_MIB, _GIB = 2**20, 2**30


@review_rule(
    "chain-volume-name",
    sources=["https://docs.siderolabs.com/talos/v1.13/reference/configuration/block/uservolumeconfig"],
)
def check_chain_volume_names(topology: Topology) -> Iterator[Finding]:
    """Flag extra volumes whose names cannot be those of a mount, a claim and a Talos user volume."""
    for workload in (w for w in topology.workloads if w.is_designed_chain):
        counts = Counter([DATA_VOLUME, *(volume.name for volume in workload.extra_volumes)])
        longest = MAX_USER_VOLUME_NAME_LENGTH - len(f"{workload.role}-")
        for name, count in counts.items():
            if count == 1 and len(name) <= longest and re.fullmatch(r"[a-z0-9]([a-z0-9-]*[a-z0-9])?", name):
                continue
            yield report_error(
                (workload.name,),
                f"{workload.name} has {count} volumes named {name}"
                if count > 1
                else f"the volume name {name} of {workload.name} is too long or has other characters than Talos allows",
                "Each volume needs its own claim and Talos user volume, which are named after it.",
                f"workloads {workload.name}: extra-volumes {name}",
                f"Use a unique name other than `{DATA_VOLUME}`, of at most {longest} lowercase letters, digits "
                "and hyphens.",
            )


@review_rule(
    "chain-machine-repeated",
    sources=["https://kubernetes.io/docs/concepts/configuration/overview/#services"],
)
def check_chain_machine_repeated(topology: Topology) -> Iterator[Finding]:
    """Flag a machine that is listed for several replicas of a chain."""
    for workload in (w for w in topology.workloads if w.is_designed_chain):
        if repeated := [name for name, count in Counter(workload.machines).items() if count > 1]:
            yield report_error(
                (workload.name, *repeated),
                f"{workload.name} lists {join_names(repeated)} more than once",
                "A replica uses its machine's peer ports and user volume, so a machine runs only one.",
                f"workloads {workload.name}: machines",
                "Give each replica its own machine, or lower `replicas` and list each machine once.",
            ).downgrade_if_assumed((workload, "machines"))


@review_rule("chain-data-on-one-disk", sources=["https://docs.anza.xyz/operations/requirements"])
def check_chain_data_on_one_disk(topology: Topology) -> Iterator[Finding]:
    """Flag chain nodes that have all their data on one disk, against their vendor's advice."""
    for workload in topology.workloads:
        if machines := [name for name in workload.machines if needs_second_disk(topology, workload, name)]:
            yield report_info(
                (workload.name, *machines),
                f"{workload.name} has all its data on one disk of {join_names(machines)}; "
                f"its vendor recommends {CHAINS[workload.role].disk_advice}",
                "Its databases compete for the disk's IOPS, so the node may fall behind under load.",
                f"workloads {workload.name}: extra-volumes; machines {join_names(machines)}: disks",
                f"To separate them, {describe_second_disk(workload)}.",
            )


def needs_second_disk(topology: Topology, workload: Workload, machine: str) -> bool:
    """Return whether a replica's busiest extra volume is missing, or is on the same disk as its data volume."""
    if not (workload.is_blockchain and CHAINS[workload.role].disk_advice and workload.volume == "local"):
        return False
    if machine not in topology or not (node := topology.machine(machine)).disks:
        return False
    name = _get_busiest_volume(workload)
    return is_specified(node, "disks") and (
        all(volume.name != name for volume in list_client_volumes(workload))
        or find_volume_disk(topology, node, workload, name) is find_volume_disk(topology, node, workload)
    )


def describe_second_disk(workload: Workload) -> str:
    """Return the edit that follows the vendor's advice on disks."""
    name = _get_busiest_volume(workload)
    return (
        f"give it 1 TiB named `{name}` in `extra-volumes`, and each machine a second data disk that holds it"
    )


def _get_busiest_volume(workload: Workload) -> str:
    return next(iter(CHAINS[workload.role].deployment.containers[0].volume_options))


@review_rule(
    "chain-pods-unprotected",
    sources=[
        "https://kubernetes.io/docs/tasks/run-application/configure-pdb/",
        "https://kubernetes.io/docs/concepts/scheduling-eviction/taint-and-toleration/#taint-based-evictions",
    ],
)
def check_chain_pods_unprotected(topology: Topology) -> Iterator[Finding]:
    """Flag imported chain replicas that lack the budget or the tolerations with which meshlab deploys a chain."""
    for workload in (w for w in topology.workloads if w.is_blockchain and w.replicas > 1):
        missing = {}
        if not topology.platform.get_budget(workload):
            missing["a disruption budget"] = (
                f"`disruption-budget: {{min-available: {workload.replicas - 1}}}`"
            )
        if workload.evictable and workload.mobility == "none":
            missing["tolerations for a lost node"] = f"`tolerations: [{', '.join(LOST_NODE_TAINTS)}]`"
        if missing and workload.object:
            yield report_warning(
                (workload.name,),
                f"the pods of {workload.name} lack {' and '.join(missing)}",
                "Drains, or a lost link to the control plane, can then restart all replicas at once.",
                f"workloads {workload.name}: disruption-budget, tolerations",
                f"Add to its manifests and to the spec: {' and '.join(missing.values())}.",
            )


@review_rule(
    "chain-first-sync",
    sources=["https://tronprotocol.github.io/documentation-en/using_javatron/backup_restore/"],
)
def check_chain_first_sync(topology: Topology) -> Iterator[Finding]:
    """Report how long a new or erased chain replica syncs if it has no archive to start from."""
    for workload in (w for w in topology.workloads if w.is_designed_chain and not w.initial_data):
        client = get_deployment(workload).client
        yield report_info(
            (workload.name,),
            f"the first sync of {workload.name} takes {estimate_recovery(topology, workload).describe_first_sync()}",
            "A replica serves nothing until it has synced, and it syncs again after a lost disk.",
            f"workloads {workload.name}: initial-data",
            _advise_on_first_sync(workload, client),
            lacks_input=bool(client.archive_marker),
        )


def _advise_on_first_sync(workload: Workload, client: ChainClient) -> str:
    if client.snapshots and get_network(workload) == MAINNET:
        return f"To start from its maker's latest snapshot, set `initial-data: {{url: {client.snapshots.latest_url}}}`."
    if client.archive_marker:
        return "To start from a database snapshot, set `initial-data: {url: URL, checksum: md5:HEX}`."
    return "Allow for this time. The client gets its snapshot from its peers."


@review_rule(
    "chain-archive-mode",
    sources=["https://tronprotocol.github.io/documentation-en/using_javatron/backup_restore/"],
)
def check_chain_archive_mode(topology: Topology) -> Iterator[Finding]:
    """Flag an `initial-data` archive whose file name is that of another mode."""
    for workload in topology.workloads:
        if not (workload.is_designed_chain and workload.initial_data):
            continue
        mode = workload.mode or get_deployment(workload).mode
        if mismatch := describe_other_mode(workload.role, mode, workload.initial_data.url):
            problem, _, remedy = mismatch.partition(". ")
            yield report_warning(
                (workload.name,),
                f"the `initial-data` of {workload.name} {problem}",
                "A plan refuses this archive for a new replica and for a resync.",
                f"workloads {workload.name}: initial-data, mode",
                f"{remedy}.",
            ).downgrade_if_assumed((workload, "mode"))


@review_rule(
    "chain-client-memory",
    sources=["https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/"],
)
def check_chain_client_memory(topology: Topology) -> Iterator[Finding]:
    """Flag a chain's clients whose container has a lower memory limit than they need."""
    limits = {
        workload: get_pod_limit(workload, "memory")
        for workload in topology.workloads
        if workload.is_blockchain
    }
    try:
        table = load_requirements_table(topology) if limits else {}
    except InputError:
        return  # `requirements-unreadable` reports this.
    # Workloads of one Service with the same shortage get one finding, as they would if they were one workload.
    alike: dict[tuple[frozenset[str], bool, str, str], list[Workload]] = {}
    for workload, limit in limits.items():
        needs = list_client_needs(workload, table, "memory")
        if short := [need.describe_memory(limit) for need in needs if 0 < limit < need.least_for_pod]:
            members = frozenset(topology.platform.list_service_members(workload.name))
            advice = _advise_on_memory(topology, workload, limit, needs)
            key = (members, is_specified(workload, "memory"), "; ".join(short), advice)
            alike.setdefault(key, []).append(workload)
    for (_, _, shortage, advice), workloads in alike.items():
        names = [workload.name for workload in workloads]
        yield report_warning(
            tuple(names),
            f"{join_names(names)} {'has' if len(names) == 1 else 'have'} too little memory: {shortage}",
            "A container that reaches its limit is killed. All replicas see the same blocks, so they can be"
            " killed together.",
            f"workloads {join_names(names)}: memory",
            f"{advice}. If you have measured a lower need, state it in the `requirements` table.",
        ).downgrade_if_assumed(*((workload, "memory") for workload in workloads))


def _advise_on_memory(
    topology: Topology, workload: Workload, limit: float, needs: Sequence[ClientNeed]
) -> str:
    if not workload.is_designed_chain:
        return "Raise the limit of that container in its manifest"
    factor = 1 + MEMORY_MARGIN
    opening = f"To leave {MEMORY_MARGIN:.0%} for growth"
    share = _find_consensus_share(needs, limit)
    least = max(need.least_for_pod for need in needs)
    if math.isfinite(least):
        advice = f"{opening}, {_advise_pod_size(topology, workload, factor * least)}"
        return f"{advice}, or set `consensus-memory-share` to {share}%" if share else advice
    # The consensus client's default size does not grow with the pod, so only a stated share gives it more.
    if share:
        return f"{opening}, set `consensus-memory-share` to {share}%"
    total = sum(need.least for need in needs)
    share = round(100 * needs[-1].least / total)
    resize = _advise_pod_size(topology, workload, factor * total)
    return f"{opening}, {resize}, and set `consensus-memory-share` to {share}%"


def _advise_pod_size(topology: Topology, workload: Workload, least: float) -> str:
    size_gib = math.ceil(least / _GIB)
    advice = f"set `memory` to {size_gib}GiB"
    if any(0 < topology.machine(name).memory <= size_gib * _GIB for name in workload.machines):
        advice += " and add memory to its machines"
    return advice


def _find_consensus_share(needs: Sequence[ClientNeed], limit: float) -> int:
    """Return a whole percentage that leaves both clients their minimums and the margin; 0 if there is none."""
    consensus = sum(need.least for need in needs if need.client.is_consensus)
    execution = sum(need.least for need in needs) - consensus
    factor = 1 + MEMORY_MARGIN
    lowest = math.ceil(100 * factor * consensus / limit)
    highest = math.floor(100 - 100 * factor * execution / limit)
    return (lowest + highest) // 2 if 0 < lowest <= highest else 0


@review_rule(
    "chain-cache-cut", sources=["https://github.com/ethereum/go-ethereum/blob/v1.17.12/cmd/utils/flags.go"]
)
def check_chain_cache_cut(topology: Topology) -> Iterator[Finding]:
    """Flag a cache option in `args` that the client would lower to fit its memory limit."""
    for workload in (w for w in topology.workloads if w.is_designed_chain):
        client = get_deployment(workload).client
        if not client.max_cache_share:
            continue
        for option, size_mib in read_cache_sizes(workload, client).items():
            allowed_mib = _get_allowed_cache_mib(workload, client)
            if size_mib <= allowed_mib:
                continue
            largest_mib = _find_largest_cache_mib(workload, client, option, allowed_mib)
            advice = f"Set {option} to {largest_mib}"
            args = tuple(
                (name, str(largest_mib) if get_key(name) == get_key(option) else value)
                for name, value in workload.args
            )
            least = find_least_pod_memory(workload, 0, _MIB * size_mib / client.max_cache_share)
            if math.isfinite(least):
                advice += f", or {_advise_pod_size(topology, workload, least)}"
            yield report_warning(
                (workload.name,),
                message=f"{client.program} of {workload.name} would cut {option} from {size_mib:.0f} to {allowed_mib}",
                why=f"It allows {client.max_cache_share:.0%} of its container's memory limit for that cache.",
                evidence=f"workloads {workload.name}: args, memory",
                fix=f"{advice}.",
                edit=set_fields(workload, args=args),
            ).downgrade_if_assumed((workload, "memory"))


def _get_allowed_cache_mib(workload: Workload, client: ChainClient) -> int:
    limit_mib = split_memory(workload, get_pod_memory_mib(workload))[0]
    return int(limit_mib * client.max_cache_share)


def _find_largest_cache_mib(workload: Workload, client: ChainClient, option: str, allowed_mib: int) -> int:
    """Return the largest value that is not cut. A smaller cache also lowers the client's part of a small pod."""

    def is_cut(size_mib: int) -> bool:
        resized = replace(workload, args=(*workload.args, (option, str(size_mib))))
        return size_mib > _get_allowed_cache_mib(resized, client)

    return bisect_left(range(allowed_mib + 1), True, key=is_cut) - 1


@review_rule(
    "chain-not-deployable",
    sources=["https://geth.ethereum.org/docs/fundamentals/command-line-options"],
)
def check_chain_deployable(topology: Topology) -> Iterator[Finding]:
    """Flag chain settings that `plan` refuses. Another client or mode is only noted, because analyses support it."""
    for workload in (w for w in topology.workloads if w.is_designed_chain):
        replicas = list_replicas(topology, workload)[:1]
        evidence = f"workloads {workload.name}: chain-network, mode, image, args, files"
        try:
            for replica in replicas:
                require_deployable(replica)
        except (UnsupportedChainSettings, InputError) as error:
            yield report(
                "info" if isinstance(error, UnsupportedClient) else "error",
                (workload.name,),
                f"meshlab cannot deploy {workload.name} with its settings",
                "The analyses can use them, but `plan` and `export` refuse them.",
                evidence,
                fix=f"{str(error).removeprefix(f'{workload.name}: ').rstrip('.')}.",
            )
            continue
        if notes := [note for replica in replicas for note in replica.configuration.notes]:
            yield report_info(
                (workload.name,),
                f"{workload.name} may not work with its settings",
                "A plan deploys them, but the clients may not start, sync or answer.",
                evidence,
                f"{'. '.join(notes)}.",
                lacks_input=True,
            )
