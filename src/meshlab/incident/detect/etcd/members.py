"""Detect etcd membership faults: removed members that still run, dead voters, split clusters and lost data."""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Iterator, Sequence

from meshlab.incident.detect.bursts import bursts, finding, grouped, split, subject
from meshlab.incident.detect.etcd.configuration import configurations, is_early, margin
from meshlab.incident.detect.formatting import first, joined, times
from meshlab.incident.detect.interface import Evidence, Finding, as_said, moment, places, span
from meshlab.incident.detect.values import values
from meshlab.incident.store.rows import Row
from meshlab.model.states import State

_VERSION = ("local-server-version", "version")
_REPLAYED_S = 60.0
"""A starting member replays old membership entries and logs them as if they were new."""
_AT_ONCE_S = 5.0
"""The estimated maximum time between the remove and add calls of one program."""
_AWAY_S = 1.0
"""A peer lost less than this before its removal was disconnected by the removal itself (an estimate)."""
_BOOTS_S = 600.0
"""The estimated maximum duration of a reboot."""


def removed_alive(evidence: Evidence) -> Iterator[Finding]:
    """Detect members that were removed while running. Their etcd exits at every start until they rejoin.

    Either the member logs ``permanently removed`` (etcdserver/server.go), or its peers reject its messages. Its
    data is intact but unusable.
    """
    reports: dict[str, list[Row]] = defaultdict(list)
    for row in evidence.of("membership"):
        if row.keys.get("expelled"):
            reports[row.component].append(row)
        elif row.keys.get("change") == "refused":
            reports[evidence.name(row.keys["member"])].append(row)
    if len(reports) > 1:
        reports.pop("etcd", None)  # rows without a machine name do not indicate another member
    removed = grouped(_changes(evidence, "removed"), lambda row: evidence.name(row.keys["member"]))
    memberships = configurations(evidence)
    for machine, rows in ((name, burst) for name in reports for burst in split(reports[name])):
        earlier = [
            removal for removal in split(removed[machine]) if removal[0].t_lo <= rows[-1].t_hi + _REPLAYED_S
        ]
        removals = earlier[-1] if earlier else removed[machine]
        label = "a member" if machine == "etcd" else machine
        text = f"{label} was removed from etcd's members while it was running"
        text += f",{initiator}" if (initiator := _by(removals)) else ""
        if any(row.keys.get("expelled") for row in rows):
            text += ': it logs "the member has been permanently removed from the cluster"'
        start, _ = span(removals or rows)
        starts = [
            row
            for row in evidence.of("started")
            if row.component == machine and row.keys.get("service") == "etcd" and row.t_hi > start[0]
        ]
        if len(starts) > 1:
            text += f"; its etcd was started {times(len(starts))} since and exits each time"
        rejoined = bool(memberships) and machine in {evidence.name(voter) for voter in memberships[-1].voters}
        if memberships:
            text += "; it is a member again" if rejoined else f"; {margin(len(memberships[-1].voters))}"
        cited = [*rows[:2], *removals[:1], memberships[-1].rows[0]] if memberships else []
        state = None if rejoined else State.DEGRADED
        yield finding("removed-alive", machine, text, rows, *cited, start=start, state=state)


def returned(evidence: Evidence) -> Iterator[Finding]:
    """Detect long-removed members that count as voters again after an etcd upgrade.

    etcd 3.6 reads its members from the v3 store, where versions before 3.5.26 left removed members
    (etcd-io/etcd#20967). No machine exists at their addresses, but they count towards quorum.
    """
    memberships = configurations(evidence)
    for machine, rows in bursts(_changes(evidence, "returned"), subject):
        ids = {str(row.keys["member"]) for row in rows}
        after = next((membership for membership in reversed(memberships) if ids & membership.voters), None)
        if memberships and after is None:
            continue  # they are in the store, but in no known membership
        # Configurations logged after a start may be replayed history.
        earlier = [
            membership
            for membership in memberships
            if is_early(membership) or membership.rows[0].t_hi < rows[0].t_lo
        ]
        before = next((membership for membership in reversed(earlier) if not ids & membership.voters), None)
        started = [row for row in evidence.of("started") if row.component == machine]
        version = next((row.keys[key] for row in started for key in _VERSION if row.keys.get(key)), "")
        names = joined(sorted({_with_address(evidence, row) for row in rows}))
        text = f"since {machine} started{f' etcd {version}' * bool(version)}, {names} count as voters again"
        if not any(_is_machine(evidence, evidence.name(member)) for member in ids):
            text += ": they had been removed, and are in no list of machines"
            text += " among these files" * (not evidence.designed)
        if after and before:
            text += f"; voters known before: {len(before.voters)}, after: {len(after.voters)}"
        if after:
            text += f"; {margin(len(after.voters), len(ids & after.voters))}"
        lists = (membership.rows[0] for membership in (after, before) if membership)
        dead = tuple(sorted(ids & memberships[-1].voters if memberships else ids))
        yield finding("zombie-voters", machine, text, rows, *rows, *lists, dead_voters=dead)


def compared(evidence: Evidence) -> Iterator[Finding]:
    """Detect differences between member lists that no log explains, and voters that never started."""
    explained = {str(row.keys["member"]) for row in _changes(evidence)}
    memberships = configurations(evidence)
    if not memberships:
        return
    last = memberships[-1]
    early = next(filter(is_early, memberships), None)
    if early and early is not last:
        added = sorted(evidence.name(member) for member in last.voters - early.voters - explained)
        removed = sorted(evidence.name(member) for member in early.voters - last.voters - explained)
        if added or removed:
            text = f"etcd's voters known before: {len(early.voters)}, after: {len(last.voters)}"
            text += f"; {joined(added)} joined" * bool(added) + f"; {joined(removed)} left" * bool(removed)
            proof = places([last.rows[0], early.rows[0]])
            text += f"; {margin(len(last.voters))}"
            # For each removed voter, one unknown new voter may be its replacement.
            new = sorted(last.voters - early.voters - explained)
            dead = tuple(member for member in new if evidence.name(member) not in evidence.topology)[
                len(removed) :
            ]
            yield Finding("membership", "etcd", text, proof=proof, fault="members-differ", dead_voters=dead)
    unstarted = [
        row for row in last.rows if row.keys.get("status") == "unstarted" and not row.keys["learner"]
    ]
    unstarted = [row for row in unstarted if row.keys["member"] not in explained]
    if unstarted:
        names = joined(sorted(evidence.name(row.keys["member"]) for row in unstarted))
        text = f"{names} never started as a member of etcd but still counts as a voter"
        text += f"; {margin(len(last.voters), len(unstarted))}"
        yield finding(
            "members-differ", "etcd", text, unstarted, dead_voters=tuple(values(unstarted, "member"))
        )


def changed(evidence: Evidence) -> Iterator[Finding]:
    """Detect added and removed members. Every member logs each change, so the earliest report dates it."""
    still_running = {removal.component for removal in removed_alive(evidence)}
    for change in ("added", "removed"):
        fresh = (row for row in _changes(evidence, change) if not _replayed(evidence, row))
        for machine, rows in bursts(fresh, lambda row: evidence.name(row.keys["member"])):
            if change == "removed" and machine in still_running:
                continue
            role = " as a learner" if change == "added" and rows[0].keys.get("learner") else ""
            text = f"{machine} was {change} {'to' if change == 'added' else 'from'} etcd's members{role}"
            yield finding("membership", machine, text + _by(rows), rows, end=span(rows)[0])


def other_cluster(evidence: Evidence) -> Iterator[Finding]:
    """Detect peers from different clusters, caused by a second bootstrap or by restoring another cluster's data."""
    for rows in split(row for row in evidence.of("membership", by="etcd") if any(map(row.keys.get, _THEIRS))):
        machines = sorted({row.component for row in rows})
        text = f"{first(machines)} and a peer reject each other: they belong to different etcd clusters"
        yield finding("second-cluster", "etcd", f"{text} ({joined(values(rows, *_THEIRS, *_OURS))})", rows)


# Cluster id fields in etcd's JSON and text log formats.
_THEIRS = ("remote-peer-cluster-id", "theirs")
_OURS = ("local-member-cluster-id", "ours")


def came_back_empty(evidence: Evidence) -> Iterator[Finding]:
    """Detect machines that restarted with an empty data directory and rejoined under a new member id.

    Only in that case does Talos remove the member with its own name and add itself in the next call (Talos
    1.12, services/etcd.go, ``addMember``). A member that leaves gracefully or is removed while running stays
    reachable until its removal.
    """
    replacements: dict[str, tuple[Row, Row, Row]] = {}
    for removed in _changes(evidence, "removed"):
        if removed.dated and not _replayed(evidence, removed):
            added = _successor(evidence, removed)
            lost = _away_since(evidence, removed)
            if added and lost:
                replacements.setdefault(str(removed.keys["member"]), (lost, removed, added))
    for member, (lost, removed, added) in replacements.items():
        machine = evidence.name(member)
        text = f"{machine} restarted with an empty data directory without leaving etcd"
        text += f", and its old member {member} was replaced by a new one"
        # After a long outage, wiping the disk was the repair, not the cause.
        start = moment(lost if removed.time - lost.time <= _BOOTS_S else removed)
        proof = places([removed, added, lost])
        yield Finding("diskless", machine, text, start, moment(added), State.DEGRADED, proof)


def in_maintenance(evidence: Evidence) -> Iterator[Finding]:
    """A voter whose machine is in maintenance mode: it was reset, or lost its disk, without leaving etcd."""
    statuses = as_said(
        row for row in evidence.rows if row.keys.get("capture") == "machine" and "stage" in row.keys
    )
    for machine, row in {row.component: row for row in statuses}.items():
        memberships = configurations(evidence) if row.keys.get("stage") == "maintenance" else ()
        if memberships and machine in map(evidence.name, memberships[-1].voters):
            text = f"{machine} is in maintenance mode, without its configuration, but is still an etcd voter"
            yield finding("diskless", machine, text, [row], row, memberships[-1].rows[0])


def _successor(evidence: Evidence, removed: Row) -> Row | None:
    """Return the row in the same log that adds the machine again right after its removal, if any."""
    machine = evidence.name(removed.keys["member"])
    for row in evidence.near(removed.time, 0.0, _AT_ONCE_S, "membership"):
        added = row.source == removed.source and row.keys.get("change") == "added"
        if added and row.line > removed.line and evidence.name(row.keys.get("member")) == machine:
            return row
    return None


def _away_since(evidence: Evidence, removed: Row) -> Row | None:
    """Return the row since which a removed member had been unreachable, or None if it was reachable."""
    since = None
    for row in evidence.near(removed.time, math.inf, 0.0, "peer-lost", "peer-back"):
        if row.source == removed.source and row.keys.get("peer") == removed.keys["member"]:
            since = (since or row) if row.kind == "peer-lost" else None
    return since if since and removed.time - since.time >= _AWAY_S else None


def _changes(evidence: Evidence, change: str = "") -> list[Row]:
    """Return the rows that report membership changes, optionally of only one kind."""
    return [
        row
        for row in evidence.of("membership")
        if row.keys.get("member") and row.keys.get("change") and change in ("", row.keys["change"])
    ]


def _is_machine(evidence: Evidence, name: str) -> bool:
    """Return whether a name is a real machine, and not only an entry in etcd's member list.

    An inferred topology cannot answer this, because it includes every listed member.
    """
    if evidence.designed:
        return name in evidence.topology
    return any(row.actor != "etcd" or row.kind != "membership" for row in evidence.about(name))


def _by(rows: Sequence[Row]) -> str:
    """Return a phrase such as `` by Omni`` if the rows show who changed the membership, else ""."""
    if any(row.actor == "omni" for row in rows):
        return " by Omni"
    return next((f" by the controller {name}" for name in values(rows, "controller")), "")


def _replayed(evidence: Evidence, row: Row) -> bool:
    started = evidence.near(row.time, _REPLAYED_S, 0.0, "started", by="etcd")
    return row.dated and any(start.source == row.source for start in started)


def _with_address(evidence: Evidence, row: Row) -> str:
    """Return a member's name and address. For a long-removed member, only one of them may be known."""
    name = evidence.name(row.keys["member"])
    address = evidence.names.address(name)
    return f"{name} ({address})" if address and address != name else name
