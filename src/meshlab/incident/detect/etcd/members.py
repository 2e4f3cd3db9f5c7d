"""Detect etcd membership faults: removed members that still run, dead voters, split clusters and lost data."""

import math
from collections import defaultdict
from collections.abc import Iterator, Sequence

from meshlab.incident.detect.bursts import build_finding, get_subject, group_bursts, group_by, split_bursts
from meshlab.incident.detect.etcd.configuration import (
    describe_quorum,
    is_from_before_incident,
    list_memberships,
    select_membership_changes,
)
from meshlab.incident.detect.formatting import format_occurrences, join_names, summarize_names
from meshlab.incident.detect.interface import (
    Evidence,
    IncidentFinding,
    cite_rows,
    collect_values,
    get_time_bounds,
    get_time_span,
    sort_in_log_order,
)
from meshlab.incident.store.rows import EvidenceRow
from meshlab.model.states import State

_VERSION_FIELDS = ("local-server-version", "version")
_REPLAY_WINDOW_S = 60.0
"""A starting member replays old membership entries and logs them as if they were new."""
_READD_WINDOW_S = 5.0
"""The estimated maximum time between the remove and add calls of one program."""
_MIN_DOWNTIME_S = 1.0
"""A peer lost less than this before its removal was disconnected by the removal itself (an estimate)."""
_MAX_REBOOT_S = 600.0
"""The estimated maximum duration of a reboot."""


def detect_removed_running_members(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect members that were removed while running. Their etcd exits at every start until they rejoin.

    Either the member logs ``permanently removed`` (etcdserver/server.go), or its peers reject its messages. Its
    data is intact but unusable.
    """
    reports: dict[str, list[EvidenceRow]] = defaultdict(list)
    for row in evidence.select("membership"):
        # "expelled" is the member's own report. "refused" is a peer rejecting its messages.
        if row.keys.get("expelled"):
            reports[row.component].append(row)
        elif row.keys.get("change") == "refused":
            reports[evidence.resolve_name(row.keys["member"])].append(row)
    if len(reports) > 1:
        reports.pop("etcd", None)  # rows without a machine name do not indicate another member
    removals_by_machine = group_by(
        select_membership_changes(evidence, "removed"), lambda row: evidence.resolve_name(row.keys["member"])
    )
    memberships = list_memberships(evidence)
    for machine, rows in ((name, burst) for name in reports for burst in split_bursts(reports[name])):
        earlier_removals = [
            removal
            for removal in split_bursts(removals_by_machine[machine])
            if removal[0].t_lo <= rows[-1].t_hi + _REPLAY_WINDOW_S
        ]
        removals = earlier_removals[-1] if earlier_removals else removals_by_machine[machine]
        label = "a member" if machine == "etcd" else machine
        text = f"{label} was removed from etcd's members while it was running"
        text += f",{initiator}" if (initiator := _describe_initiator(removals)) else ""
        if any(row.keys.get("expelled") for row in rows):
            text += ': it logs "the member has been permanently removed from the cluster"'
        start, _ = get_time_span(removals or rows)
        starts = evidence.select_component(machine, "started")
        starts = [row for row in starts if row.keys.get("service") == "etcd" and row.t_hi > start[0]]
        if len(starts) > 1:
            text += f"; its etcd was started {format_occurrences(len(starts))} since and exits each time"
        rejoined = bool(memberships) and machine in map(evidence.resolve_name, memberships[-1].voters)
        if memberships:
            text += (
                "; it is a member again" if rejoined else f"; {describe_quorum(len(memberships[-1].voters))}"
            )
        cited_rows = [*rows[:2], *removals[:1], memberships[-1].rows[0]] if memberships else []
        state = None if rejoined else State.DEGRADED
        yield build_finding("removed-alive", machine, text, rows, *cited_rows, start=start, state=state)


def detect_zombie_voters(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect long-removed members that count as voters again after an etcd upgrade.

    etcd 3.6 reads its members from the v3 store, where versions before 3.5.26 left removed members
    (etcd-io/etcd#20967). No machine exists at their addresses, but they count towards quorum.
    """
    memberships = list_memberships(evidence)
    for machine, rows in group_bursts(select_membership_changes(evidence, "returned"), get_subject):
        ids = {str(row.keys["member"]) for row in rows}
        new_membership = next(
            (membership for membership in reversed(memberships) if ids & membership.voters), None
        )
        if memberships and new_membership is None:
            continue  # they are in the store, but in no known membership
        # Configurations logged after a start may be replayed history.
        earlier_memberships = [
            membership
            for membership in memberships
            if is_from_before_incident(membership) or membership.rows[0].t_hi < rows[0].t_lo
        ]
        old_membership = next(
            (membership for membership in reversed(earlier_memberships) if not ids & membership.voters), None
        )
        start_rows = evidence.select_component(machine, "started")
        version = next(
            (row.keys[key] for row in start_rows for key in _VERSION_FIELDS if row.keys.get(key)), ""
        )
        names = join_names(sorted({_describe_member(evidence, row) for row in rows}))
        text = f"since {machine} started{f' etcd {version}' * bool(version)}, {names} count as voters again"
        if not any(_is_machine(evidence, evidence.resolve_name(member)) for member in ids):
            text += ": they had been removed, and are in no list of machines"
            text += " among these files" * (not evidence.has_spec)
        if new_membership and old_membership:
            text += (
                f"; voters known before: {len(old_membership.voters)}, after: {len(new_membership.voters)}"
            )
        if new_membership:
            text += f"; {describe_quorum(len(new_membership.voters), len(ids & new_membership.voters))}"
        lists = (membership.rows[0] for membership in (new_membership, old_membership) if membership)
        dead_voters = tuple(sorted(ids & memberships[-1].voters if memberships else ids))
        yield build_finding("zombie-voters", machine, text, rows, *rows, *lists, dead_voters=dead_voters)


def detect_member_list_differences(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect differences between member lists that no log explains, and voters that never started."""
    explained_ids = {str(row.keys["member"]) for row in select_membership_changes(evidence)}
    memberships = list_memberships(evidence)
    if not memberships:
        return
    latest_membership = memberships[-1]
    old_membership = next(filter(is_from_before_incident, memberships), None)
    if old_membership and old_membership is not latest_membership:
        new_voters = sorted(latest_membership.voters - old_membership.voters - explained_ids)
        old_voters = old_membership.voters - latest_membership.voters - explained_ids
        added = sorted(map(evidence.resolve_name, new_voters))
        removed = sorted(map(evidence.resolve_name, old_voters))
        if added or removed:
            text = f"etcd's voters known before: {len(old_membership.voters)}, after: {len(latest_membership.voters)}"
            text += f"; {join_names(added)} joined" if added else ""
            text += f"; {join_names(removed)} left" if removed else ""
            proof = cite_rows([latest_membership.rows[0], old_membership.rows[0]])
            text += f"; {describe_quorum(len(latest_membership.voters))}"
            # For each removed voter, one unknown new voter may be its replacement.
            dead_voters = tuple(
                member for member in new_voters if evidence.resolve_name(member) not in evidence.topology
            )[len(removed) :]
            yield IncidentFinding(
                "membership", "etcd", text, proof=proof, fault="members-differ", dead_voters=dead_voters
            )
    unstarted = [row for row in latest_membership.rows if row.keys.get("status") == "unstarted"]
    unstarted = [row for row in unstarted if not (row.keys["learner"] or row.keys["member"] in explained_ids)]
    if unstarted:
        names = join_names(sorted(evidence.resolve_name(row.keys["member"]) for row in unstarted))
        text = f"{names} never started as a member of etcd but still counts as a voter"
        text += f"; {describe_quorum(len(latest_membership.voters), len(unstarted))}"
        yield build_finding(
            "members-differ", "etcd", text, unstarted, dead_voters=tuple(collect_values(unstarted, "member"))
        )


def detect_membership_changes(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect added and removed members. Every member logs each change, so the earliest report dates it."""
    still_running = {removal.component for removal in detect_removed_running_members(evidence)}
    for change in ("added", "removed"):
        live_changes = (
            row for row in select_membership_changes(evidence, change) if not _is_replayed(evidence, row)
        )
        for machine, rows in group_bursts(
            live_changes, lambda row: evidence.resolve_name(row.keys["member"])
        ):
            if change == "removed" and machine in still_running:
                continue
            role = " as a learner" if change == "added" and rows[0].keys.get("learner") else ""
            text = f"{machine} was {change} {'to' if change == 'added' else 'from'} etcd's members{role}"
            yield build_finding(
                "membership", machine, text + _describe_initiator(rows), rows, end=get_time_span(rows)[0]
            )


def detect_cluster_id_mismatches(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect peers from different clusters, caused by a second bootstrap or by restoring another cluster's data."""
    for rows in split_bursts(
        row for row in evidence.select("membership", by="etcd") if any(map(row.keys.get, _REMOTE_ID_FIELDS))
    ):
        machines = sorted({row.component for row in rows})
        text = f"{summarize_names(machines)} and a peer reject each other: they belong to different etcd clusters"
        text += f" ({join_names(collect_values(rows, *_REMOTE_ID_FIELDS, *_LOCAL_ID_FIELDS))})"
        yield build_finding("second-cluster", "etcd", text, rows)


# Cluster id fields in etcd's JSON and text log formats.
_REMOTE_ID_FIELDS = ("remote-peer-cluster-id", "theirs")
_LOCAL_ID_FIELDS = ("local-member-cluster-id", "ours")


def detect_wiped_members(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect machines that restarted with an empty data directory and rejoined under a new member id.

    Only in that case does Talos remove the member with its own name and add itself in the next call (Talos
    1.12, services/etcd.go, ``addMember``). A member that leaves gracefully or is removed while running stays
    reachable until its removal.
    """
    replacements: dict[str, tuple[EvidenceRow, EvidenceRow, EvidenceRow]] = {}
    for removal in select_membership_changes(evidence, "removed"):
        if removal.dated and not _is_replayed(evidence, removal):
            addition = _find_readdition(evidence, removal)
            peer_loss = _find_loss_before_removal(evidence, removal)
            if addition and peer_loss:
                replacements.setdefault(str(removal.keys["member"]), (peer_loss, removal, addition))
    for member, (peer_loss, removal, addition) in replacements.items():
        machine = evidence.resolve_name(member)
        text = f"{machine} restarted with an empty data directory without leaving etcd"
        text += f", and its old member {member} was replaced by a new one"
        # After a long outage, wiping the disk was the repair, not the cause.
        start = get_time_bounds(peer_loss if removal.time - peer_loss.time <= _MAX_REBOOT_S else removal)
        proof = cite_rows([removal, addition, peer_loss])
        yield IncidentFinding(
            "diskless", machine, text, start, get_time_bounds(addition), State.DEGRADED, proof
        )


def detect_voters_in_maintenance(evidence: Evidence) -> Iterator[IncidentFinding]:
    """A voter whose machine is in maintenance mode: it was reset, or lost its disk, without leaving etcd."""
    statuses = sort_in_log_order(
        row for row in evidence.rows if row.keys.get("capture") == "machine" and "stage" in row.keys
    )
    for machine, row in {row.component: row for row in statuses}.items():
        memberships = list_memberships(evidence) if row.keys.get("stage") == "maintenance" else ()
        if memberships and machine in map(evidence.resolve_name, memberships[-1].voters):
            text = f"{machine} is in maintenance mode, without its configuration, but is still an etcd voter"
            yield build_finding("diskless", machine, text, [row], row, memberships[-1].rows[0])


def _find_readdition(evidence: Evidence, removal: EvidenceRow) -> EvidenceRow | None:
    """Return the row in the same log that adds the machine again right after its removal, if any."""
    machine = evidence.resolve_name(removal.keys["member"])
    for row in evidence.select_near(removal.time, 0.0, _READD_WINDOW_S, "membership"):
        is_later = row.source == removal.source and row.line > removal.line
        is_addition = is_later and row.keys.get("change") == "added"
        if is_addition and evidence.resolve_name(row.keys.get("member")) == machine:
            return row
    return None


def _find_loss_before_removal(evidence: Evidence, removal: EvidenceRow) -> EvidenceRow | None:
    """Return the row since which a removed member had been unreachable, or None if it was reachable."""
    first_loss = None
    for row in evidence.select_near(removal.time, math.inf, 0.0, "peer-lost", "peer-back"):
        if row.source == removal.source and row.keys.get("peer") == removal.keys["member"]:
            first_loss = (first_loss or row) if row.kind == "peer-lost" else None
    return first_loss if first_loss and removal.time - first_loss.time >= _MIN_DOWNTIME_S else None


def _is_machine(evidence: Evidence, name: str) -> bool:
    """Return whether a name is a real machine, and not only an entry in etcd's member list.

    An inferred topology cannot answer this, because it includes every listed member.
    """
    if evidence.has_spec:
        return name in evidence.topology
    return any(row.actor != "etcd" or row.kind != "membership" for row in evidence.select_component(name))


def _describe_initiator(rows: Sequence[EvidenceRow]) -> str:
    """Return a phrase such as `` by Omni`` if the rows show who changed the membership, else ""."""
    if any(row.actor == "omni" for row in rows):
        return " by Omni"
    return next((f" by the controller {name}" for name in collect_values(rows, "controller")), "")


def _is_replayed(evidence: Evidence, row: EvidenceRow) -> bool:
    start_rows = evidence.select_near(row.time, _REPLAY_WINDOW_S, 0.0, "started", by="etcd")
    return row.dated and any(start.source == row.source for start in start_rows)


def _describe_member(evidence: Evidence, row: EvidenceRow) -> str:
    """Return a member's name and address. For a long-removed member, only one of them may be known."""
    name = evidence.resolve_name(row.keys["member"])
    address = evidence.names.find_address(name)
    return f"{name} ({address})" if address and address != name else name
