"""Derive the state of etcd, Vault and the KubeSpan mesh from their members' responses.

Reports are keyed by machine, with None for a member that could not be probed. A state of None is unknown.
"""

from collections.abc import Collection, Mapping

from meshlab.incident.collect.observe.readings import NO_RESPONSE, EtcdMemberReport, VaultPodStatus
from meshlab.incident.collect.observe.segments import ObservedSegment
from meshlab.model import RaftGroup, State, Topology

EtcdReports = Mapping[str, ObservedSegment[EtcdMemberReport] | None]
VaultReports = Mapping[str, ObservedSegment[VaultPodStatus] | None]
PeerReports = Mapping[str, ObservedSegment[tuple[tuple[str, str], ...]] | None]


def evaluate_etcd(
    group: RaftGroup, reports: EtcdReports, member_names: Mapping[str, str]
) -> tuple[State | None, str]:
    """Return the state of etcd and the reason, based on the leader that members report.

    A leader is confirmed if it responds or its followers' Raft index still advances. Followers keep reporting a
    dead leader until the election timeout. CheckQuorum guarantees that an active leader has quorum, so
    responses from a minority are enough to report `degraded`.

    Parameters
    ----------
    member_names
        Machine names by hexadecimal member ID.
    """
    answers = {name: segment.value for name, segment in reports.items() if segment is not None}
    if not answers:
        return None, ""
    responding = {name: answer for name, answer in answers.items() if answer != NO_RESPONSE}
    if not responding:
        return State.UNREACHABLE, "no member of etcd answers"
    term = max(answer.term for answer in responding.values())
    followers = [answer for answer in responding.values() if answer.term == term and answer.leader]
    leaders = sorted({answer.leader for answer in followers})
    missing = sorted(name for name in group.voters if answers.get(name) == NO_RESPONSE)
    has_quorum = len(responding) >= group.quorum
    minority = f"only {', '.join(sorted(responding))} answers"
    if not leaders and has_quorum:
        return (
            State.NO_LEADER,
            f"{len(responding)} of {len(group.voters)} members answer, none knows a leader",
        )
    if not leaders:
        return State.NO_QUORUM, f"{minority}, and knows no leader"
    leader = member_names.get(leaders[0], leaders[0])
    confirmed = leader in responding or any(answer.advancing for answer in followers)
    if not confirmed and leader in reports and leader not in answers:
        return None, ""  # the leader could not be probed
    if not confirmed and has_quorum:
        reason = f"{leader} is the reported leader but is unresponsive, and nothing is committed"
        return State.NO_LEADER, reason
    if not confirmed:
        return State.NO_QUORUM, f"{minority}; its leader {leader} is unresponsive"
    if any(answer.full for answer in responding.values()):
        return State.DOWN, f"{leader} leads, and writes are refused: alarm NOSPACE"
    if missing:
        return State.DEGRADED, f"{leader} leads; {', '.join(missing)} does not answer"
    if leaderless := sorted(name for name, answer in responding.items() if not answer.leader):
        return State.DEGRADED, f"{leader} leads; {', '.join(leaderless)} knows no leader"
    if learners := sorted(name for name, answer in responding.items() if answer.learner):
        return State.DEGRADED, f"{leader} leads; {', '.join(learners)} is a learner, and has no vote"
    if stalled := sorted(name for name, answer in responding.items() if answer.stalled):
        return State.DEGRADED, f"{leader} leads; the log of {', '.join(stalled)} is stalled"
    # Followers' lists may be stale.
    if leader in responding and (surplus := responding[leader].unknown_voters):
        return State.DEGRADED, f"{leader} leads; it lists more voters than the design has, by {surplus}"
    return State.UP, f"{leader} leads in term {term}"


def count_spare_etcd_voters(
    voters: Collection[str], reports: EtcdReports, unresponsive: Collection[str]
) -> int:
    """Return how many more voters etcd can lose. A negative number means quorum is lost.

    Learners are excluded. A member cannot vote if it is unresponsive, stalled, or has no leader while others
    do. A member that could not be probed counts as voting unless its machine is `unresponsive`.
    """
    answers = {name: segment.value for name, segment in reports.items() if segment is not None}
    voters = [name for name in voters if name not in answers or not answers[name].learner]
    has_leader = any(answer.leader for answer in answers.values())
    can_vote = {
        name: status != NO_RESPONSE and not status.stalled and bool(status.leader or not has_leader)
        for name, status in answers.items()
    }
    return _count_above_quorum([can_vote.get(name, name not in unresponsive) for name in voters])


def count_spare_vault_voters(
    voters: Collection[str], reports: VaultReports, unresponsive: Collection[str]
) -> int:
    """Return how many more voters Vault can lose. Sealed pods do not vote."""
    can_vote = {
        name: segment.value in ("active", "standby")
        for name, segment in reports.items()
        if segment is not None
    }
    return _count_above_quorum([can_vote.get(name, name not in unresponsive) for name in voters])


def _count_above_quorum(voting: list[bool]) -> int:
    return sum(voting) - (len(voting) // 2 + 1)


def evaluate_vault(group: RaftGroup, reports: VaultReports) -> tuple[State | None, str]:
    """Return Vault's state as clients see it, and the reason, based on pod health checks."""
    roles = {name: segment.value for name, segment in reports.items() if segment is not None}
    if not roles:
        return None, ""
    by_role: dict[str, list[str]] = {}
    for name, role in sorted(roles.items()):
        by_role.setdefault(role, []).append(name)
    unsealed_pods = by_role.get("active", []) + by_role.get("standby", [])
    # "fresh" is uninitialized, "silent" is unresponsive, and "gone" is not running.
    sealed_pods = by_role.get("sealed", []) + by_role.get("fresh", [])
    unresponsive = by_role.get("silent", []) + by_role.get("gone", [])
    unprobed_count = len(group.voters) - len(roles)
    active_pods = by_role.get("active", [])
    if active_pods:
        if len(unsealed_pods) + unprobed_count >= len(group.voters):
            return State.UP, f"{active_pods[0]} is active"
        not_serving = ", ".join(sealed_pods + unresponsive)
        return State.DEGRADED, f"{active_pods[0]} is active; not serving: {not_serving}"
    if len(unsealed_pods) >= group.quorum:
        return State.NO_LEADER, "unsealed pods answer, none is active"
    if sealed_pods and len(unsealed_pods) + len(sealed_pods) >= group.quorum:
        return State.SEALED, f"sealed: {', '.join(sealed_pods)}"
    if len(unsealed_pods) + len(sealed_pods) + unprobed_count >= group.quorum:
        return None, ""  # pods that could not be probed may complete the quorum
    if not unsealed_pods and not sealed_pods:
        if by_role.get("gone"):
            return State.DOWN, f"no Vault pod answers; nothing runs as {', '.join(by_role['gone'])}"
        return State.UNREACHABLE, "no Vault pod answers"
    return State.NO_QUORUM, f"only {', '.join(unsealed_pods + sealed_pods)} answers"


def evaluate_mesh(
    topology: Topology, reports: PeerReports, unresponsive: frozenset[str]
) -> tuple[State | None, str]:
    """Return the state of the mesh and the reason, based on each machine's peer status.

    Unresponsive machines are ignored because they are reported separately. The mesh is `down` if two sites have
    lost every tunnel between them.
    """
    peer_states = {
        name: dict(segment.value)
        for name, segment in reports.items()
        if segment is not None and name not in unresponsive
    }
    if not peer_states:
        return None, ""
    down_tunnels: list[tuple[str, str]] = []
    tunnels_by_sites: dict[frozenset[str], list[bool]] = {}
    for name, peers in sorted(peer_states.items()):
        for peer, state in peers.items():
            if peer == name or peer in unresponsive or peer not in topology:
                continue
            if state == "down":
                down_tunnels.append((name, peer))
            sites = frozenset((topology.machine(name).site, topology.machine(peer).site))
            if len(sites) == 2:
                tunnels_by_sites.setdefault(sites, []).append(state != "down")
    if not down_tunnels:
        return State.UP, "every tunnel between answering machines is up"
    partitioned_sites = [
        " and ".join(sorted(sites))
        for sites, tunnels_up in sorted(tunnels_by_sites.items(), key=str)
        if not any(tunnels_up)
    ]
    pairs = ", ".join(f"{name} to {peer}" for name, peer in down_tunnels[:4])
    if len(down_tunnels) > 4:
        pairs += f" and {len(down_tunnels) - 4} more"
    if partitioned_sites:
        return State.DOWN, f"every tunnel between {'; '.join(partitioned_sites)} is down"
    return State.DEGRADED, f"tunnels down: {pairs}"


def evaluate_chain(
    replicas: Mapping[str, ObservedSegment[State] | None], min_ready: int
) -> tuple[State | None, str]:
    """Return a chain's state from those of its replicas, as the simulator does; None if unobserved ones decide it."""
    known = {name: segment for name, segment in replicas.items() if segment}
    problems = {name: segment for name, segment in known.items() if segment.value is not State.UP}
    serving_count = sum(segment.value.serving for segment in known.values())
    if len(known) < len(replicas) and not (problems and serving_count >= min_ready):
        return None, ""
    if not problems:
        return State.UP, "every replica is at the head"
    reason = "; ".join(f"{name}: {segment.reason}" for name, segment in problems.items())
    if serving_count >= min_ready:
        return State.DEGRADED, reason
    failures = (segment.value for segment in problems.values() if not segment.value.serving)
    return min(failures, key=lambda state: state.severity, default=State.DEGRADED), reason
