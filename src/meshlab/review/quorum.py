"""Review rules for the number and placement of Raft voters."""

import math
import re
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import partial
from itertools import combinations

from meshlab.base.units import UNITS, humanize_duration
from meshlab.model.components import DrawnEdge, MachineGroup, RaftGroup
from meshlab.model.topology import Topology
from meshlab.review.edits import set_fields
from meshlab.review.interface import (
    Finding,
    is_specified,
    join_names,
    list_location_fields,
    report,
    report_error,
    report_warning,
    review_rule,
)
from meshlab.review.raft_groups import find_etcd_groups, list_voters

MAX_VOTERS = 7

_WORKER_EDGE_LABEL = "Kubernetes API, kubelet"

_YEAR_S = UNITS["duration"]["y"]
_DAY_S = UNITS["duration"]["d"]


@review_rule(
    "asg-around-etcd",
    sources=[
        "https://github.com/quentin-m/etcd-cloud-operator/issues/45",
        "https://docs.aws.amazon.com/autoscaling/ec2/userguide/ec2-auto-scaling-benefits.html",
    ],
)
def check_etcd_in_scaling_group(topology: Topology) -> Iterator[Finding]:
    """Flag etcd voters in an Auto Scaling group, which replaces instances without regard to quorum."""
    for group in topology.get_components(MachineGroup):
        voters = [v for raft in find_etcd_groups(topology) for v in raft.voters if v in group.machines]
        if group.technology != "autoscaling-group" or not voters:
            continue
        if group.provision:
            yield report_warning(
                (group.name, *voters),
                f"the suspended Auto Scaling groups of {group.name} do not replace or recover {join_names(voters)}",
                "With scaling and health checks suspended, a group cannot terminate a voter, but it repairs nothing "
                "either, and EC2's simplified automatic recovery does not apply to members of a group. Availability "
                "estimates use only each machine's `repair` time.",
                f"groups {group.name}: provision true; raft-groups etcd: voters {join_names(voters)}",
                "Alert on failed status checks, and set `repair` to the time it takes an operator to restart the "
                "instance or replace it with `meshlab apply`. Then list this rule in `accepted-risks`.",
            )
            continue
        etcd = next(raft for raft in find_etcd_groups(topology) if voters[0] in raft.voters)
        yield report_error(
            (group.name, *voters),
            f"the Auto Scaling group {group.name} can terminate the etcd voters {join_names(voters)} at any time",
            "An ASG terminates before it replaces, and volumes and addresses are not carried over. AZRebalance can "
            "terminate healthy voters, scale-in protection does not stop health-check replacement, and instance "
            "refresh ignores etcd health. Dead members stay registered and count towards quorum. "
            + describe_replacement_risk(topology, etcd, voters),
            f"groups {group.name}: technology autoscaling-group; raft-groups etcd: voters {join_names(voters)}",
            "Use three standalone instances from a launch template, with termination protection and fixed private "
            "addresses. If you need ASGs, use one per voter and suspend AZRebalance, ReplaceUnhealthy and Terminate; "
            "`provision: true` on the group makes meshlab create them that way. They then repair nothing, which "
            "remains a warning until you list this rule in `accepted-risks`.",
            edit=set_fields(group, technology="pool"),
        )


@review_rule(
    "control-plane-without-vote",
    sources=[
        "https://github.com/siderolabs/talos/issues/9276",
        "https://docs.siderolabs.com/talos/v1.13/learn-more/control-plane",
    ],
)
def check_control_plane_without_vote(topology: Topology) -> Iterator[Finding]:
    """Flag control-plane nodes that are not listed as voters. Talos makes them etcd members anyway."""
    groups = find_etcd_groups(topology)
    voters = {voter for group in groups for voter in group.voters}
    control_plane = tuple(machine.name for machine in topology.control_plane)
    unlisted_nodes = [name for name in control_plane if name not in voters]
    if not unlisted_nodes or len(groups) != 1 or not is_specified(groups[0], "voters"):
        return
    (group,) = groups
    yield report_warning(
        (group.name, *unlisted_nodes),
        f"{join_names(unlisted_nodes)} will also join {group.name}, "
        f"giving it {len(control_plane)} voters, not {len(group.voters)}",
        f"Talos makes every control-plane node an etcd voter. With {len(control_plane)} voters, quorum is "
        f"{len(control_plane) // 2 + 1}, so results computed from the listed voters are wrong.",
        f"raft-groups {group.name}: voters {join_names(group.voters)}; "
        f"machines {join_names(unlisted_nodes)}: role control-plane",
        "List all control-plane nodes in etcd's `voters`, or make the unlisted nodes workers.",
    )


@review_rule(
    "etcd-edge-to-workers", sources=["https://docs.siderolabs.com/talos/v1.13/learn-more/control-plane"]
)
def check_etcd_edge_to_workers(topology: Topology) -> Iterator[Finding]:
    """Flag diagram arrows that wrongly suggest that workers are etcd members."""
    voters = {v for group in find_etcd_groups(topology) for v in group.voters}
    for edge in topology.drawn:
        if not re.search(r"etcd|quorum", edge.label, re.IGNORECASE):
            continue
        non_members = [
            machine.name
            for end in (edge.source, edge.target)
            if end in topology
            for machine in topology.machines_in(end)
            if machine.name not in voters
        ]
        if non_members:
            yield report_warning(
                (edge.source, edge.target, *non_members),
                f"the diagram's arrow {edge.label!r} points to {join_names(non_members)}, which are not etcd members",
                "Workers connect to the API server (6443, through KubePrism), never to etcd. Readers of the diagram "
                "may open 2379-2380 to workers, miscount voters, or put a voter behind the slow link.",
                f"drawn: {edge.source} -> {edge.target}; etcd voters: {join_names(sorted(voters)) or 'none'}",
                f"Label the arrow between {edge.source} and {edge.target} '{_WORKER_EDGE_LABEL}', and draw 'etcd "
                "quorum' inside the control plane.",
                edit=partial(_relabel_edge, edge),
            )


def _relabel_edge(wrong: DrawnEdge, topology: Topology) -> Topology:
    edges = (replace(edge, label=_WORKER_EDGE_LABEL) if edge == wrong else edge for edge in topology.drawn)
    return replace(topology, drawn=tuple(edges))


@review_rule("etcd-over-slow-link", sources=["https://etcd.io/docs/v3.6/tuning/"])
def check_etcd_over_slow_link(topology: Topology) -> Iterator[Finding]:
    """Flag a heartbeat below one round trip, or an election timeout below ten (etcd tuning guide)."""
    for group in topology.raft_groups:
        slow_links = []
        for first_voter, second_voter in combinations([v for v in group.voters if v in topology], 2):
            link = topology.link_between(first_voter, second_voter)
            if link is not None:
                round_trip = 2 * link.latency.quantile(0.99)
                if group.election < 10 * round_trip or group.heartbeat < round_trip:
                    slow_links.append((round_trip, link))
        if not slow_links:
            continue
        round_trip, link = max(slow_links, key=lambda pair: pair[0])
        election_too_short = group.election < 10 * round_trip
        note = "" if is_specified(link, "latency") else " (assumed)"
        # Vault's default heartbeat is longer than most round trips, and need not shrink.
        heartbeat_ms = math.ceil(1000 * max(group.heartbeat, round_trip))
        election_ms = math.ceil(1000 * max(group.election, 10 * round_trip))
        edit = set_fields(group, heartbeat=heartbeat_ms / 1000, election=election_ms / 1000)
        yield report(
            "error" if election_too_short else "warning",
            (group.name, link.name),
            f"{group.name} replicates over {link.name} with a round trip of {humanize_duration(round_trip)} "
            f"(p99){note}; its heartbeat is {group.heartbeat * 1000:.0f} ms and its election timeout "
            f"{group.election * 1000:.0f} ms",
            "Late heartbeats trigger needless elections, which pause writes. The heartbeat should be about one round "
            "trip, and the election timeout at least ten.",
            f"link {link.name}: latency; raft-groups {group.name}: heartbeat, election; etcd tuning guide",
            fix=f"Keep voters in one region, or set the heartbeat to {heartbeat_ms} ms and the election "
            f"timeout to at least {election_ms} ms.",
            edit=edit if is_specified(link, "latency") else None,
        )


@review_rule(
    "etcd-voter-on-worker", sources=["https://docs.siderolabs.com/talos/v1.13/learn-more/control-plane"]
)
def check_etcd_voter_on_worker(topology: Topology) -> Iterator[Finding]:
    """Flag workers listed as etcd voters. Talos runs etcd only on control-plane nodes."""
    for group in find_etcd_groups(topology):
        workers = [v for v in group.voters if v in topology and topology.machine(v).role == "worker"]
        if workers:
            yield report_error(
                (group.name, *workers),
                f"workers are listed as {group.name} voters: {join_names(workers)}",
                "Talos runs etcd only on control-plane nodes, so these voters never start or help form a quorum.",
                f"raft-groups {group.name}: voters; machines {join_names(workers)}: role worker",
                "Make these machines control-plane nodes, or remove them from `voters`.",
            ).downgrade_if_assumed(*((topology.machine(name), "role") for name in workers))


@review_rule("even-voters", sources=["https://etcd.io/docs/v3.6/faq/#why-an-odd-number-of-cluster-members"])
def check_even_voters(topology: Topology) -> Iterator[Finding]:
    """Flag an even number of voters: the last one adds a point of failure but no fault tolerance."""
    for group in topology.raft_groups:
        count = len(group.voters)
        if count and count % 2 == 0:
            odd_counts = [odd for odd in (count + 1, count - 1) if 3 <= odd <= MAX_VOTERS] or [5]
            yield report_warning(
                (group.name, *group.voters),
                f"{group.name} has {count} voters and tolerates losing {group.tolerance}, the same as with {count - 1}",
                f"{count} voters need {group.quorum} for quorum. The extra voter adds a point of failure, and an even "
                "split leaves neither side with quorum.",
                f"raft-groups {group.name}: voters {join_names(group.voters)}",
                f"Use {' or '.join(map(str, odd_counts))} voters, so that the count is odd."
                + (" On Talos, they are exactly the control-plane nodes." if group.engine == "etcd" else ""),
            )


@review_rule(
    "quorum-in-one-site",
    sources=[
        "https://github.com/etcd-io/etcd/issues/11836",
        "https://etcd.io/docs/v3.6/faq/#does-etcd-work-in-cross-region-or-cross-data-center-deployments",
    ],
)
def check_quorum_in_one_site(topology: Topology) -> Iterator[Finding]:
    """Flag multi-site Raft groups that lose quorum when a single site fails."""
    for group in topology.raft_groups:
        voters = list_voters(topology, group)
        sites = Counter(machine.site for machine in voters)
        places = Counter(machine.place for machine in voters)
        # Using one site is a deliberate choice, and quorum-in-one-zone reports dependence on one zone.
        if len(sites) < 2 or max(places.values()) > group.tolerance:
            continue
        critical_sites = sorted(site for site, count in sites.items() if count > group.tolerance)
        if not critical_sites:
            continue
        critical_voters = [machine for machine in voters if machine.site in critical_sites]
        sites_by_size = sorted(sites.items(), key=lambda item: (-item[1], item[0]))
        (largest_site, largest_count), *other_sites = sites_by_size
        spread = join_names(
            [f"{largest_count} are in {largest_site}", *(f"{count} in {site}" for site, count in other_sites)]
        )
        yield report_warning(
            (group.name, *critical_sites),
            f"of the {len(voters)} voters of {group.name}, {spread}: losing {' or '.join(critical_sites)} loses quorum",
            "With two sites, quorum always depends on at least one of them. Voters in the other site add write latency "
            "without protecting against the loss of the first.",
            f"raft-groups {group.name}: voters {join_names(group.voters)}, quorum {group.quorum}",
            "Move voters to a third site so that no site has a majority, or keep all voters in one site's zones and "
            "store snapshots in the other.",
        ).downgrade_if_assumed(*list_location_fields(topology, *critical_voters))


@review_rule(
    "quorum-in-one-zone", sources=["https://kubernetes.io/docs/setup/best-practices/multiple-zones/"]
)
def check_quorum_in_one_zone(topology: Topology) -> Iterator[Finding]:
    """Flag Raft groups that lose quorum when a single zone fails."""
    for group in topology.raft_groups:
        if len(group.voters) < 3:
            continue  # The rules single-voter and even-voters report these.
        voters = list_voters(topology, group)
        places = Counter(machine.place for machine in voters)
        for place, count in sorted(places.items()):
            if len(group.voters) - count < group.quorum:
                local_voters = [machine for machine in voters if machine.place == place]
                yield report_warning(
                    (group.name, place),
                    f"{place} hosts {count} of the {len(group.voters)} voters of {group.name}: losing it loses quorum",
                    "A power, cooling or network failure in this one location stops the whole Raft group.",
                    f"raft-groups {group.name}: {count} voters in {place}, quorum {group.quorum}",
                    "Spread the voters across three zones or three nearby sites.",
                ).downgrade_if_assumed(*list_location_fields(topology, *local_voters))


@review_rule("shared-fate-vault-etcd", sources=["https://etcd.io/docs/v3.6/op-guide/hardware/"])
def check_shared_fate_vault_etcd(topology: Topology) -> Iterator[Finding]:
    """Flag Vault and etcd voters on the same machines, where they fail together and compete for resources."""
    for etcd in find_etcd_groups(topology):
        for vault in (g for g in topology.raft_groups if g.engine == "hashicorp"):
            shared_voters = [v for v in etcd.voters if v in vault.voters]
            if not shared_voters:
                continue
            shares_quorum = len(shared_voters) >= vault.quorum and len(shared_voters) >= etcd.quorum
            machines = [topology.machine(v) for v in shared_voters if v in topology]
            single_disk = [m.name for m in machines if len(m.disks) == 1 and is_specified(m, "disks")]
            yield report_warning(
                (etcd.name, vault.name, *shared_voters),
                f"{vault.name} and {etcd.name} share {len(shared_voters)} machines, {join_names(shared_voters)}"
                + (", so they lose quorum together" if shares_quorum else ""),
                "Vault and the control plane fail together, when each is needed to repair the other. Every "
                "control-plane reboot takes a voter from both groups. On a shared disk, their fsyncs delay each other.",
                f"raft-groups {etcd.name} and {vault.name}: voters {join_names(shared_voters)}"
                + (f"; one disk each on {join_names(single_disk)}" if single_disk else ""),
                "Reboot one node at a time and wait until both Raft groups are healthy. Give "
                f"{vault.name} three dedicated nodes, or list this rule in `accepted-risks`.",
            )


@review_rule("single-voter", sources=["https://etcd.io/docs/v3.6/faq/#what-is-failure-tolerance"])
def check_single_voter(topology: Topology) -> Iterator[Finding]:
    """Flag Raft groups with one voter, for which a reboot is an outage and a disk failure loses data."""
    for group in topology.raft_groups:
        if len(group.voters) == 1:
            machine = next((m for m in topology.machines if m.name == group.voters[0]), None)
            finding = report_error(
                (group.name, *group.voters),
                f"{group.name} has only one voter, {group.voters[0]}, a single point of failure",
                "Without a replica, every reboot is an outage and a disk failure loses the data.",
                f"raft-groups {group.name}: voters {group.voters[0]}",
                "Use three voters in three zones, and store snapshots on another machine.",
            )
            # An import marks "machines" as assumed if it had to guess the number of machines.
            yield finding.downgrade_if_assumed((machine, "machines")) if machine else finding


@review_rule("too-many-voters", sources=["https://etcd.io/docs/v3.6/faq/#what-is-maximum-cluster-size"])
def check_too_many_voters(topology: Topology) -> Iterator[Finding]:
    """Flag more than seven voters, which slow writes for no practical gain in fault tolerance."""
    for group in topology.raft_groups:
        if len(group.voters) <= MAX_VOTERS:
            continue
        yield report_warning(
            (group.name,),
            f"{group.name} has {len(group.voters)} voters; each write waits for {group.quorum} of them",
            "More voters mean more replication traffic and slower writes. The etcd FAQ recommends at most seven; five "
            "already tolerate two failures.",
            f"raft-groups {group.name}: {len(group.voters)} voters",
            "Use five voters, and "
            + ("make the other machines workers." if group.engine == "etcd" else "remove the other pods."),
        )


@review_rule("quorum-on-one-host", sources=["https://etcd.io/docs/v3.6/faq/#what-is-failure-tolerance"])
def check_quorum_on_one_host(topology: Topology) -> Iterator[Finding]:
    """Flag Raft groups that lose quorum because several voters share a node or hypervisor."""
    for group in topology.raft_groups:
        voters = list_voters(topology, group)
        for host, count in sorted(Counter(machine.host or machine.name for machine in voters).items()):
            if count > max(1, group.tolerance):
                yield report_warning(
                    (group.name, host),
                    f"{host} runs {count} of the {len(group.voters)} voters of {group.name}: losing it loses quorum",
                    "One reboot or hardware failure stops the whole Raft group.",
                    f"raft-groups {group.name}: {count} voters on {host}, quorum {group.quorum}",
                    "Run each voter on its own physical machine; for pods, use required anti-affinity.",
                ).downgrade_if_assumed((group, "voters"), *((machine, "host") for machine in voters))


def describe_replacement_risk(topology: Topology, group: RaftGroup, members: Sequence[str]) -> str:
    """Return the yearly chance of losing quorum, taking each failure of one of the `members` as a replacement."""
    reliabilities = [topology.machine(name).reliability for name in group.voters if name in members]
    if len(reliabilities) <= group.tolerance:
        return "These replacements alone cannot lose quorum, but each uses up a spare vote until an operator acts."
    rates = [reliability.rate for reliability in reliabilities if reliability]
    if len(rates) < len(reliabilities):
        return "The chance of losing quorum is unknown: set `fails` on the voters."
    unattended = _compute_at_least(group.tolerance + 1, rates, _YEAR_S)
    # A replacement is fatal if enough others preceded it by less than a day.
    fatal_rate = sum(
        rate * _compute_at_least(group.tolerance, [*rates[:i], *rates[i + 1 :]], _DAY_S)
        for i, rate in enumerate(rates)
    )
    return (
        f"At {sum(rates) * _YEAR_S:.3g} instance failures a year, the chance of losing quorum within a year is "
        f"{_format_percent(unattended)} if nobody replaces dead members, and "
        f"{_format_percent(-math.expm1(-fatal_rate * _YEAR_S))} if that takes a day."
        + (" Simulate `asg-replaces-master` to see two replacements." if len(rates) > 1 else "")
    )


def _format_percent(probability: float) -> str:
    return f"{probability:.0%}" if probability >= 0.1 else f"{100 * probability:.2g}%"


def _compute_at_least(count: int, rates: Sequence[float], seconds: float) -> float:
    """Return the probability that at least `count` machines fail within a period."""
    exactly = [1.0]
    for rate in rates:
        p_fails = -math.expm1(-rate * seconds)
        pairs = zip([*exactly, 0.0], [0.0, *exactly], strict=True)
        exactly = [same * (1 - p_fails) + one_fewer * p_fails for same, one_fewer in pairs]
    return sum(exactly[count:])
