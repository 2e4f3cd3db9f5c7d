"""Name the values of a spec that would matter to a failure analysis, but that it does not model.

Each `Omission` has a threshold, so that a note appears only where the value could change the answer. In the spec, a
size or speed of 0 is unknown, so it never triggers a note.
``tests/api/test_no_ignored_input.py`` checks that every other number changes the results that it bears on.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from itertools import combinations
from typing import Literal

from meshlab.base.messages.sanitize import join_truncated
from meshlab.model.components import Firewall, Link, Uplink
from meshlab.model.components.settings import VXLAN_OVERHEAD_BYTES
from meshlab.model.health.shortages import get_chain_shortages
from meshlab.model.network.heartbeats import (
    NODE_LEASE,
    describe_link,
    get_raft_heartbeat,
    get_stalled_share,
    is_broken,
)
from meshlab.model.network.reachability import assumes_private_route, find_pairs
from meshlab.model.providers import list_uncounted_providers
from meshlab.model.topology import Topology

Analysis = Literal["fail", "simulate", "availability"]
_STEADY: tuple[Analysis, ...] = ("fail", "availability")

_HIGH_LOSS = 0.01
_LOW_BANDWIDTH_BPS = 10e6
_SLOW_LINK_S = 0.25
_DEFAULT_ETCD_QUOTA = 2 * 2**30
_MIN_CONTROL_PLANE_MEMORY = 2 * 2**30
_MIN_CONTROL_PLANE_CORES = 2


@dataclass(frozen=True)
class Omission:
    """A spec key that some analyses ignore. `find` yields the components in which its value is suspect."""

    key: str
    find: Callable[[Topology], Iterable[str]]
    consequence: str
    analyses: tuple[Analysis, ...] = ("fail", "simulate", "availability")


def _find_lossy_links(topology: Topology) -> Iterable[str]:
    return (link.name for link in topology.links if link.loss >= _HIGH_LOSS and not is_broken(link))


def _find_slow_links(topology: Topology) -> Iterable[str]:
    return (link.name for link in topology.links if link.latency.mean >= _SLOW_LINK_S and not is_broken(link))


def _list_heartbeat_links(topology: Topology) -> Iterable[tuple[Link, str, float]]:
    """Yield each link on which heartbeats stall, with their name and the stalled share."""
    for link in topology.links:
        if share := get_stalled_share(link, NODE_LEASE):
            yield link, "all traffic", share
    for group in topology.raft_groups:
        links = (topology.link_between(a, b) for a, b in combinations(group.voters, 2))
        for link in dict.fromkeys(filter(None, links)):
            if not is_broken(link) and (share := get_stalled_share(link, get_raft_heartbeat(group))):
                yield link, f"the heartbeats of {group.name}", share


def _find_stalling_links(topology: Topology) -> Iterable[str]:
    for link, traffic, share in _list_heartbeat_links(topology):
        if share < 1:
            yield f"{link.name} ({traffic}, {100 * share:.0f} % of the time)"


def _find_narrow_links(topology: Topology) -> Iterable[str]:
    links: list[Link | Uplink] = [*topology.links, *topology.get_components(Uplink)]
    return (link.name for link in links if 0 < link.bandwidth < _LOW_BANDWIDTH_BPS)


def _find_unknown_backups(topology: Topology) -> Iterable[str]:
    loads = get_chain_shortages(topology).loads
    return (load.subject for load in loads if load.quantity == "backup uplink" and load.is_unknown)


def _find_unknown_disk_speeds(topology: Topology) -> Iterable[str]:
    return (load.subject for load in get_chain_shortages(topology).loads if load.disk and load.is_unknown)


def _find_assumed_shortages(topology: Topology) -> Iterable[str]:
    loads = (load for load in get_chain_shortages(topology).loads if load.quantity != "backup uplink")
    return (load.subject for load in loads if load.is_short and load.is_assumed)


def _find_chain_egress_rules(topology: Topology) -> Iterable[str]:
    machines = {
        name for workload in topology.workloads if workload.is_blockchain for name in workload.machines
    }
    return (
        f.name for f in topology.get_components(Firewall) if f.egress and machines.intersection(f.machines)
    )


def _find_narrow_interfaces(topology: Topology) -> Iterable[str]:
    return (machine.name for machine in topology.machines if 0 < machine.network_rate < _LOW_BANDWIDTH_BPS)


def _find_small_mtus(topology: Topology) -> Iterable[str]:
    """With an overlay, a link that is too narrow already counts as down."""
    return (link.name for link in topology.links if link.mtu < 1500 and topology.overlay is None)


def _find_assumed_routes(topology: Topology) -> Iterable[str]:
    pairs = find_pairs(topology, assumes_private_route) if len(topology.sites) > 1 else ()
    return (machine.name for pair in pairs for machine in pair if not machine.nat)


def _find_oversized_pod_mtu(topology: Topology) -> Iterable[str]:
    path_mtu = (
        topology.overlay.mtu if topology.overlay else min((link.mtu for link in topology.links), default=1500)
    )
    return ["networks"] if topology.networks.pod_mtu > path_mtu - VXLAN_OVERHEAD_BYTES else []


def _find_slow_voter_disks(topology: Topology) -> Iterable[str]:
    for group in topology.raft_groups:
        yield from (voter for voter in group.voters if topology.machine(voter).fsync.mean > group.heartbeat)


def _find_short_election_timeouts(topology: Topology) -> Iterable[str]:
    for group in topology.raft_groups:
        links = (topology.link_between(a, b) for a in group.voters for b in group.voters if a != b)
        round_trip_s = 2 * max((link.latency.mean for link in links if link), default=0.0)
        is_election_short = group.election < max(group.heartbeat, 2 * round_trip_s)
        is_lease_short = 0 < group.lease < 2 * round_trip_s
        if is_election_short or is_lease_short:
            yield group.name


def _find_full_databases(topology: Topology) -> Iterable[str]:
    etcd_groups = (group for group in topology.raft_groups if group.engine == "etcd")
    return (
        group.name for group in etcd_groups if group.database_size >= (group.quota or _DEFAULT_ETCD_QUOTA)
    )


def _find_small_control_plane_nodes(topology: Topology) -> Iterable[str]:
    for node in topology.control_plane:
        if 0 < node.memory < 0.9 * _MIN_CONTROL_PLANE_MEMORY or 0 < node.cores < _MIN_CONTROL_PLANE_CORES:
            yield node.name


def _find_overcommitted_nodes(topology: Topology) -> Iterable[str]:
    from meshlab.model.scheduling import place

    return (machine for machine, _ in place(topology).overcommitted) if topology.all_workloads else ()


def _find_overfull_disks(topology: Topology) -> Iterable[str]:
    claimed: dict[str, float] = {}
    for workload in topology.all_workloads:
        for machine in workload.machines:
            claimed[machine] = claimed.get(machine, 0.0) + workload.local_storage()
    for name, size in claimed.items():
        if 0 < sum(disk.size for disk in topology.machine(name).disks) < size:
            yield name


def _find_overcommitted_hosts(topology: Topology) -> Iterable[str]:
    for host in topology.hosts:
        if 0 < host.memory < sum(machine.memory for machine in topology.machines_in(host.name)):
            yield host.name


def _find_autoscaled_workloads(topology: Topology) -> Iterable[str]:
    return (workload.name for workload in topology.all_workloads if workload.max_replicas > workload.replicas)


def _find_removing_autopilots(topology: Topology) -> Iterable[str]:
    return (group.name for group in topology.raft_groups if group.dead_server_after)


_SEE_LATENCY = "traffic is assumed to get through; see `latency`"
_SEE_SLOW_REQUESTS = "no request is assumed to time out; see `latency`"
_SEE_CAPACITY = "see `capacity`"
OMISSIONS = (
    Omission("`loss`", _find_lossy_links, _SEE_SLOW_REQUESTS),
    Omission("timeouts from the `latency`", _find_slow_links, _SEE_SLOW_REQUESTS),
    Omission("intermittent stalls", _find_stalling_links, "they add downtime; see `simulate`", _STEADY),
    Omission(
        "outages",
        list_uncounted_providers,
        "they only delay pods that restart; see `simulate`",
        ("availability",),
    ),
    Omission("`bandwidth`", _find_narrow_links, _SEE_LATENCY),
    Omission(
        "the backup uplink",
        _find_unknown_backups,
        "whether it carries the chains alone is unknown; set its `bandwidth` and their `mode`",
    ),
    Omission(
        "`iops` and `throughput`",
        _find_unknown_disk_speeds,
        "whether the disk is fast enough for its chain is unknown; set them",
    ),
    Omission(
        "an assumed disk, interface or uplink",
        _find_assumed_shortages,
        "it would be too slow for the chains; state the real one",
    ),
    Omission("`egress`", _find_chain_egress_rules, "blockchain nodes are assumed to reach their peers"),
    Omission("`network-rate`", _find_narrow_interfaces, _SEE_LATENCY),
    Omission(
        "`public-address`",
        _find_assumed_routes,
        "a private route to other sites is assumed; set `routed` or `nat`",
    ),
    Omission("`mtu`", _find_small_mtus, "path MTU discovery is assumed to work"),
    Omission("`pod-mtu`", _find_oversized_pod_mtu, "large packets are assumed to get through; see `review`"),
    Omission(
        "`fsync`", _find_slow_voter_disks, "the Raft leader is assumed to be stable; see `simulate`", _STEADY
    ),
    Omission(
        "`election`, `heartbeat` and `lease`",
        _find_short_election_timeouts,
        "the Raft leader is assumed to be stable; see `simulate`",
        _STEADY,
    ),
    Omission("`dead-server-after`", _find_removing_autopilots, "failed voters count towards the quorum"),
    Omission("`quota` and `database-size`", _find_full_databases, "etcd is assumed to accept writes"),
    Omission(
        "`cores` and `memory`",
        _find_small_control_plane_nodes,
        f"the control plane is assumed to run below the Talos minimum; {_SEE_CAPACITY}",
    ),
    Omission(
        "`cores`, `memory`, `max-pods` and other allocatable amounts",
        _find_overcommitted_nodes,
        f"pods run on their stated machine although they do not fit; {_SEE_CAPACITY}",
    ),
    Omission("`memory`", _find_overcommitted_hosts, "its machines are assumed to get all of theirs"),
    Omission(
        "`storage` and disk `size`", _find_overfull_disks, f"the volumes are assumed to fit; {_SEE_CAPACITY}"
    ),
    Omission("`max-replicas`", _find_autoscaled_workloads, f"autoscalers add no pods; {_SEE_CAPACITY}"),
)


def list_omissions(topology: Topology, analysis: Analysis) -> tuple[str, ...]:
    """Return a note for each suspect value that an analysis ignores, after those on slow hardware and links.

    Examples
    --------
    >>> from meshlab.model.spec import reference
    >>> list_omissions(reference(), "fail")
    ()
    """
    notes = list(get_chain_shortages(topology).notes)
    notes += [
        f"{describe_link(link)}, so it counts as down for {traffic}."
        for link, traffic, share in _list_heartbeat_links(topology)
        if share == 1
    ]
    for omission in OMISSIONS:
        if analysis in omission.analyses and (names := dict.fromkeys(omission.find(topology))):
            notes.append(f"Not modelled: {omission.key} of {join_truncated(names)}; {omission.consequence}.")
    return tuple(notes)
