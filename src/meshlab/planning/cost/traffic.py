"""Estimate billable traffic: Raft replication, API watches, idle KubeSpan tunnels and chain peering."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING

from meshlab.model import Machine, RaftGroup, Topology, Workload
from meshlab.planning.clients import Kind, kind_of
from meshlab.planning.cost.line import paid_at
from meshlab.planning.tables import SCALE, growth

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    from meshlab.planning.cost.price_sampling import Draws

MONTH = 2_629_800.0
"""Seconds in a month: a twelfth of a Julian year."""


@dataclass(frozen=True)
class Flow:
    """One kind of traffic across one billing boundary. ``bytes`` holds samples of the monthly volume.

    ``crosses`` is ``zones`` (within a region; both sides pay), ``regions`` (between cloud regions) or
    ``internet`` (egress; ingress is free).
    """

    name: str
    crosses: str
    bytes: NDArray[np.float64]
    source: str


def flows(topology: Topology, draws: Draws) -> tuple[Flow, ...]:
    """Return every flow that is billed by volume: control plane, mesh and chain nodes in the cloud.

    Notes
    -----
    A leader sends each entry and heartbeat to every follower and receives a heartbeat-sized reply. Inter-zone
    traffic is the traffic to followers outside the leader's zone, averaged over all possible leaders. An API
    server uses the etcd member on the same machine, so that traffic is free.
    """
    billable = []
    for group in topology.raft_groups:
        billable += list(_consensus(topology, group, draws))
        billable += list(_member_sync(topology, group, draws))
    billable += list(_watches(topology, draws))
    billable += list(_idle_tunnels(topology, draws))
    billable += list(_chains_in_the_cloud(topology, draws))
    return tuple(billable)


def _consensus(topology: Topology, group: RaftGroup, draws: Draws) -> Iterator[Flow]:
    prefix = "etcd" if group.engine == "etcd" else "vault"
    per_follower = _to_a_follower(topology, group, draws)
    for boundary in ("zones", "regions", "internet"):
        follower_count = _apart(topology, group, boundary)
        if follower_count:
            rows = (f"{prefix}-entry", f"{prefix}-heartbeat", "packet-overhead")
            yield Flow(
                f"{group.name} consensus",
                boundary,
                follower_count * per_follower * MONTH,
                draws.sources("traffic", *rows),
            )


def _member_sync(topology: Topology, group: RaftGroup, draws: Draws) -> Iterator[Flow]:
    """Yield the traffic of full database copies from the leader to recreated voters."""
    table = growth(topology)
    selectors = (
        [Kind("etcd")]
        if group.engine == "etcd"
        else [kind_of(w, topology) for w in topology.workloads if w.group == group.name]
    )
    rows = [row for selector in selectors for _, row in selector.rows(table, "size")]
    if not rows:
        return
    size = sum(draws.triangle(f"{group.name}/size", row) * SCALE[row.unit] for row in rows)
    for boundary in ("zones", "regions", "internet"):
        follower_count = _apart(topology, group, boundary)
        if follower_count:
            monthly = follower_count * size * draws.traffic("member-sync") / 12
            source = f"{draws.sources('traffic', 'member-sync')}; {rows[0].source}"
            yield Flow(f"{group.name} members made anew", boundary, monthly, source)


def _idle_tunnels(topology: Topology, draws: Draws) -> Iterator[Flow]:
    """Yield the idle traffic of a full mesh, which grows quadratically: every pair sends in both directions."""
    if topology.overlay is None:
        return
    machine_counts = Counter((machine.site, machine.zone) for machine in topology.machines)
    aws_site_names = aws_sites(topology)
    billable_pairs: Counter[str] = Counter()
    for origin, origin_count in machine_counts.items():
        for target, target_count in machine_counts.items():
            if origin != target and (boundary := _border_of(origin, target, aws_site_names)):
                billable_pairs[boundary] += origin_count * target_count
    for boundary, directions in sorted(billable_pairs.items()):
        monthly = directions * draws.traffic("tunnel-idle") * MONTH
        yield Flow("KubeSpan at rest", boundary, monthly, draws.sources("traffic", "tunnel-idle"))


def _chains_in_the_cloud(topology: Topology, draws: Draws) -> Iterator[Flow]:
    """Yield the traffic from chain nodes on AWS to their peers. Ingress is free."""
    for workload in topology.workloads:
        placed = [topology.machine(name) for name in workload.machines[: workload.replicas]]
        count = sum(paid_at(machine, topology) == "aws" for machine in placed)
        rate, sources = sent_by(workload, topology, draws)
        if count and sources and not workload.group:
            source = "; ".join(sources)
            yield Flow(f"{workload.name} to its peers", "internet", count * rate * MONTH, source)


def sent_by(
    workload: Workload, topology: Topology, draws: Draws
) -> tuple[NDArray[np.float64], tuple[str, ...]]:
    """Return the bytes per second that one chain node sends, and the sources (empty if the rate is unknown)."""
    rows = kind_of(workload, topology).rows(growth(topology), "traffic")
    part_rates = (draws.triangle(f"{key.workload}/traffic", row) * 1e6 / 8 for key, row in rows)
    return sum(part_rates, start=draws.zeros()), tuple(row.source for _, row in rows)


def aws_sites(topology: Topology) -> frozenset[str]:
    """Return the names of the sites that are AWS regions."""
    return frozenset(site.name for site in topology.sites if site.place == "aws-region")


def _to_a_follower(topology: Topology, group: RaftGroup, draws: Draws) -> NDArray[np.float64]:
    """Return the bytes per second between a leader and one follower, summed over both directions."""
    prefix = "etcd" if group.engine == "etcd" else "vault"
    overhead = draws.traffic("packet-overhead")
    if group.engine == "etcd":
        leases = len(topology.machines) * draws.traffic("lease-write")
        writes_per_s = leases + 2 * draws.traffic("controller-write") + draws.traffic("other-write")
        heartbeats_per_s = 1 / group.heartbeat
    else:
        writes_per_s = draws.traffic("vault-write")
        # hashicorp/raft sends a heartbeat each T/10 and, when idle, an append each 50-100 ms (commit timeout).
        heartbeats_per_s = 10 / group.heartbeat + 1 / 0.075
    heartbeat_bytes = draws.traffic(f"{prefix}-heartbeat") + overhead
    return (
        writes_per_s * (draws.traffic(f"{prefix}-entry") + overhead + heartbeat_bytes)
        + heartbeats_per_s * 2 * heartbeat_bytes
    )


def led(topology: Topology, group: RaftGroup, draws: Draws) -> NDArray[np.float64]:
    """Return the bytes per second that a leader exchanges with all its followers."""
    return _to_a_follower(topology, group, draws) * (len(group.voters) - 1)


def watched(topology: Topology, draws: Draws) -> NDArray[np.float64]:
    """Return the bytes per second of all workers' API watches."""
    return len(topology.workers) * (draws.traffic("watch-stream") + draws.traffic("packet-overhead"))


def _apart(topology: Topology, group: RaftGroup, border: str) -> float:
    """Return the number of followers across a boundary, averaged over all possible leaders."""
    machines = [topology.machine(name) for name in group.voters]
    aws_site_names = aws_sites(topology)
    count = sum(
        _border(leader, follower, aws_site_names) == border for leader in machines for follower in machines
    )
    return count / len(machines) if machines else 0.0


def _border(leader: Machine, follower: Machine, clouds: frozenset[str]) -> str:
    return _border_of((leader.site, leader.zone), (follower.site, follower.zone), clouds)


def _border_of(one: tuple[str, str], two: tuple[str, str], clouds: frozenset[str]) -> str:
    """Return the billing boundary between two (site, zone) pairs, or an empty string if traffic is free."""
    if one[0] == two[0]:
        return "zones" if one[0] in clouds and one[1] != two[1] else ""
    if one[0] in clouds:
        return "regions" if two[0] in clouds else "internet"
    return ""


def _watches(topology: Topology, draws: Draws) -> Iterator[Flow]:
    aws_site_names = aws_sites(topology)
    if not any(machine.site in aws_site_names for machine in topology.control_plane):
        return
    outside = [machine for machine in topology.workers if machine.site not in aws_site_names]
    if outside:
        per_worker = draws.traffic("watch-stream") + draws.traffic("packet-overhead")
        source = draws.sources("traffic", "watch-stream", "packet-overhead")
        yield Flow("API to the data centre", "internet", len(outside) * per_worker * MONTH, source)
