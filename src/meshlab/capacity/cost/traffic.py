"""Estimate the traffic that is billed by volume.

It consists of Raft replication, Kubernetes API watches, idle tunnels of KubeSpan (Talos' WireGuard mesh) and
the traffic of blockchain nodes to their peers and users. A `PriceSampler` draws Monte Carlo samples from the rows
of the traffic and growth tables, so rates and volumes are arrays.
"""

from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import product

import numpy as np
from numpy.typing import NDArray

from meshlab.base.units import humanize_bytes
from meshlab.capacity.cost.offers import is_rented
from meshlab.capacity.cost.price_sampling import PriceSampler
from meshlab.model import RaftGroup, Topology, Workload
from meshlab.model.chains.load import build_chain_load
from meshlab.model.chains.request_settings import get_caller_settings
from meshlab.model.hardware.billing import get_billing_category
from meshlab.model.tables.clients import RowSelector, build_row_selector
from meshlab.model.tables.loading import UNIT_SCALE, load_growth_table

MONTH_S = 2_629_800.0
"""Seconds in a month: a twelfth of a Julian year."""
_EGRESS_TIERS = (
    (0.0, 10e12, 1.0),
    (10e12, 50e12, 85 / 90),
    (50e12, 150e12, 70 / 90),
    (150e12, float("inf"), 50 / 90),
)
"""AWS's ranges of bytes per month, each with its price as a share of the first; see ``egress`` in ``prices.csv``."""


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
    price_share: NDArray[np.float64] | float = 1.0
    """The mean price of these bytes after volume discounts, as a share of the listed price."""
    workload: str = ""
    """The chain that sends it; empty if the whole cluster does."""


def list_billable_flows(topology: Topology, sampler: PriceSampler) -> tuple[Flow, ...]:
    """Return every flow that is billed by volume: control plane, mesh and blockchain nodes in the cloud.

    Notes
    -----
    A leader sends each entry and heartbeat to every follower and receives a heartbeat-sized reply. Inter-zone
    traffic is the traffic to followers outside the leader's zone, averaged over all possible leaders. An API
    server uses the etcd member on the same machine, so that traffic is free.
    """
    flows = []
    for group in topology.raft_groups:
        flows += list(_estimate_consensus(topology, group, sampler))
        flows += list(_estimate_member_sync(topology, group, sampler))
    flows += list(_estimate_watches(topology, sampler))
    flows += list(_estimate_idle_tunnels(topology, sampler))
    flows += list(_estimate_blockchain_egress(topology, sampler))
    if sampler.has_user_price("egress"):
        return tuple(flows)
    egress = sum((flow.bytes for flow in flows if flow.crosses == "internet"), start=sampler.zeros())
    total = egress.clip(min=1.0)
    discounted = sum((total - start).clip(0.0, end - start) * price for start, end, price in _EGRESS_TIERS)
    share = discounted / total
    return tuple(replace(flow, price_share=share) if flow.crosses == "internet" else flow for flow in flows)


def _estimate_consensus(topology: Topology, group: RaftGroup, sampler: PriceSampler) -> Iterator[Flow]:
    prefix = "etcd" if group.engine == "etcd" else "vault"
    follower_rate = _sample_follower_rate(topology, group, sampler)
    rows = (f"{prefix}-entry", f"{prefix}-heartbeat", "packet-overhead")
    source = sampler.format_sources("traffic", *rows)
    for boundary, followers in _count_remote_followers(topology, group).items():
        yield Flow(f"{group.name} consensus", boundary, followers * follower_rate * MONTH_S, source)


def list_group_selectors(topology: Topology, group: RaftGroup) -> list[RowSelector]:
    """Return the selectors of the table rows that describe a Raft group's database."""
    if group.engine == "etcd":
        return [RowSelector("etcd")]
    return [build_row_selector(w, topology) for w in topology.workloads if w.group == group.name]


def _estimate_member_sync(topology: Topology, group: RaftGroup, sampler: PriceSampler) -> Iterator[Flow]:
    """Yield the traffic of full database copies from the leader to recreated voters."""
    table = load_growth_table(topology)
    selectors = list_group_selectors(topology, group)
    rows = [row for selector in selectors for _, row in selector.select_rows(table, "size")]
    if not rows:
        return
    size = sum(sampler.sample_row(f"{group.name}/size", row) * UNIT_SCALE[row.unit] for row in rows)
    source = f"{sampler.format_sources('traffic', 'member-sync')}; {rows[0].source}"
    for boundary, followers in _count_remote_followers(topology, group).items():
        # `member-sync` is a count per year.
        monthly_bytes = followers * size * sampler.sample_traffic("member-sync") / 12
        yield Flow(f"{group.name} members made anew", boundary, monthly_bytes, source)


def _estimate_idle_tunnels(topology: Topology, sampler: PriceSampler) -> Iterator[Flow]:
    """Yield the idle traffic of a full mesh, which grows quadratically: every pair sends in both directions."""
    if topology.overlay is None:
        return
    machine_counts = Counter((machine.site, machine.zone) for machine in topology.machines)
    aws_site_names = list_aws_sites(topology)
    billable_pairs: Counter[str] = Counter()
    for origin, origin_count in machine_counts.items():
        for target, target_count in machine_counts.items():
            if origin != target and (boundary := _find_boundary(origin, target, aws_site_names)):
                billable_pairs[boundary] += origin_count * target_count
    for boundary, directions in sorted(billable_pairs.items()):
        monthly_bytes = directions * sampler.sample_traffic("tunnel-idle") * MONTH_S
        yield Flow(
            "KubeSpan at rest", boundary, monthly_bytes, sampler.format_sources("traffic", "tunnel-idle")
        )


def _estimate_blockchain_egress(topology: Topology, sampler: PriceSampler) -> Iterator[Flow]:
    """Yield the traffic from blockchain nodes to their peers and users, if it starts in AWS or passes through it."""
    aws_sites = list_aws_sites(topology)
    via_aws = {site.name for site in topology.sites if site.internet_via in aws_sites}
    machines = {
        machine.name
        for machine in topology.machines
        if get_billing_category(machine, topology) == "aws" or machine.site in via_aws
    }
    for part in sample_outgoing_traffic(topology, machines, sampler):
        name = f"{part.workload} to its {'peers and users' if part.has_responses else 'peers'}"
        yield Flow(
            name, "internet", part.mean_rate * MONTH_S, "; ".join(part.sources), workload=part.workload
        )


@dataclass(frozen=True)
class OutgoingTraffic:
    """Samples of the bytes per second that replicas of a workload send to their peers and users."""

    workload: str
    mean_rate: NDArray[np.float64]
    peak_rate: NDArray[np.float64]
    sources: tuple[str, ...]
    has_responses: bool


def sample_outgoing_traffic(
    topology: Topology, machines: Collection[str], sampler: PriceSampler
) -> list[OutgoingTraffic]:
    """Return what each chain's replicas on some machines send to the internet, where any of it is known."""
    traffic = []
    for workload in topology.workloads:
        hosts = [name for name in workload.machines[: workload.replicas] if name in machines]
        if not hosts or workload.group:
            continue
        peer_rate, sources = sample_blockchain_egress_rate(workload, topology, sampler)
        mean_rate = peak_rate = len(hosts) * peer_rate
        response_rate = _estimate_response_rate(topology, workload, hosts, sampler.traffic_days)
        if response_rate:
            callers = get_caller_settings(topology.platform.get_service(workload))
            peak_rate = peak_rate + response_rate
            mean_rate = mean_rate + response_rate * callers.mean_share
            origin = "the spec" if callers.response_size else "assumed; set `response-size`"
            sources += (f"responses of {humanize_bytes(callers.response_bytes)} ({origin})",)
        if sources:
            traffic.append(OutgoingTraffic(workload.name, mean_rate, peak_rate, sources, bool(response_rate)))
    return traffic


def _estimate_response_rate(
    topology: Topology, workload: Workload, hosts: Sequence[str], days: float
) -> float:
    """Return the peak bytes per second of the responses from some replicas, which all get an equal share.

    Without `users` or `expose`, the callers may be pods. Their responses then count only at a hosted site, where the
    owner has stated an allowance to compare them with.
    """
    if not workload.is_blockchain:
        return 0.0
    service = topology.platform.get_service(workload)
    if not (topology.users or service.expose):
        hosts = [name for name in hosts if is_rented(topology.machine(name), topology)]
    if not hosts:
        return 0.0
    load = build_chain_load(topology, workload)
    requests_per_s = load.get_rate(max(days, load.start_day)) * len(hosts) / load.replicas
    return requests_per_s * get_caller_settings(service).response_bytes


def sample_blockchain_egress_rate(
    workload: Workload, topology: Topology, sampler: PriceSampler
) -> tuple[NDArray[np.float64], tuple[str, ...]]:
    """Return the bytes per second that one blockchain node sends, and the sources (empty if the rate is unknown)."""
    selector, table = build_row_selector(workload, topology), load_growth_table(topology)
    rows = selector.select_rows(table, "traffic")
    # The rows are in Mbps.
    part_rates = (sampler.sample_row(f"{key.workload}/traffic", row) * 1e6 / 8 for key, row in rows)
    growth = sampler.zeros()
    if sampler.traffic_days:
        for key, row in selector.select_rows(table, "traffic-growth"):
            relative_rate = sampler.sample_row(f"{key.workload}/traffic-growth", row).clip(min=0.0)
            growth = growth + relative_rate * UNIT_SCALE[row.unit] * sampler.traffic_days
    return sum(part_rates, start=sampler.zeros()) * (1 + growth), tuple(row.source for _, row in rows)


def list_aws_sites(topology: Topology) -> frozenset[str]:
    """Return the names of the sites that are AWS regions."""
    return frozenset(site.name for site in topology.sites if site.place == "aws-region")


def _sample_follower_rate(topology: Topology, group: RaftGroup, sampler: PriceSampler) -> NDArray[np.float64]:
    """Return the bytes per second between a leader and one follower, summed over both directions."""
    prefix = "etcd" if group.engine == "etcd" else "vault"
    overhead = sampler.sample_traffic("packet-overhead")
    if group.engine == "etcd":
        leases = len(topology.machines) * sampler.sample_traffic("lease-write")
        # kube-controller-manager and kube-scheduler each renew a leader lease, hence the 2.
        writes_per_s = (
            leases + 2 * sampler.sample_traffic("controller-write") + sampler.sample_traffic("other-write")
        )
        heartbeats_per_s = 1 / group.heartbeat
    else:
        writes_per_s = sampler.sample_traffic("vault-write")
        # hashicorp/raft sends a heartbeat each T/10 and, when idle, an append each 50-100 ms (commit timeout).
        heartbeats_per_s = 10 / group.heartbeat + 1 / 0.075
    heartbeat_bytes = sampler.sample_traffic(f"{prefix}-heartbeat") + overhead
    return (
        writes_per_s * (sampler.sample_traffic(f"{prefix}-entry") + overhead + heartbeat_bytes)
        + heartbeats_per_s * 2 * heartbeat_bytes
    )


def sample_leader_rate(topology: Topology, group: RaftGroup, sampler: PriceSampler) -> NDArray[np.float64]:
    """Return the bytes per second that a leader exchanges with all its followers."""
    return _sample_follower_rate(topology, group, sampler) * (len(group.voters) - 1)


def sample_watch_rate(topology: Topology, sampler: PriceSampler) -> NDArray[np.float64]:
    """Return the bytes per second of all workers' API watches."""
    return len(topology.workers) * (
        sampler.sample_traffic("watch-stream") + sampler.sample_traffic("packet-overhead")
    )


def _count_remote_followers(topology: Topology, group: RaftGroup) -> dict[str, float]:
    """Return the number of followers across each boundary that has any, averaged over all possible leaders."""
    places = [(machine.site, machine.zone) for machine in map(topology.machine, group.voters)]
    aws_site_names = list_aws_sites(topology)
    boundaries = [_find_boundary(leader, other, aws_site_names) for leader, other in product(places, places)]
    billed = (kind for kind in ("zones", "regions", "internet") if kind in boundaries)
    return {kind: boundaries.count(kind) / len(places) for kind in billed}


def _find_boundary(origin: tuple[str, str], target: tuple[str, str], aws_site_names: frozenset[str]) -> str:
    """Return the billing boundary between two (site, zone) pairs, or an empty string if traffic is free."""
    origin_site, origin_zone = origin
    target_site, target_zone = target
    if origin_site not in aws_site_names:
        return ""
    if origin_site == target_site:
        return "zones" if origin_zone != target_zone else ""
    return "regions" if target_site in aws_site_names else "internet"


def _estimate_watches(topology: Topology, sampler: PriceSampler) -> Iterator[Flow]:
    aws_site_names = list_aws_sites(topology)
    if not any(machine.site in aws_site_names for machine in topology.control_plane):
        return
    workers_outside_aws = [machine for machine in topology.workers if machine.site not in aws_site_names]
    if workers_outside_aws:
        worker_rate = sampler.sample_traffic("watch-stream") + sampler.sample_traffic("packet-overhead")
        source = sampler.format_sources("traffic", "watch-stream", "packet-overhead")
        yield Flow(
            "API to the data centre", "internet", len(workers_outside_aws) * worker_rate * MONTH_S, source
        )
