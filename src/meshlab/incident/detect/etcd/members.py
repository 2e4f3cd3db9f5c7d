"""Who is no member of etcd any more though it runs, and who counts as one though it is long gone."""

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
"""A member that starts applies old entries again, and says so as if it were now."""
_AT_ONCE_S, _AWAY_S, _BOOTS_S = 5.0, 1.0, 600.0
"""Estimates: from one call of a program to its next; what is no closing of streams for the removal itself; a boot."""


def removed_alive(evidence: Evidence) -> Iterator[Finding]:
    """A member that was removed while it ran: its etcd ends at each start, and only a new join brings it back.

    It says so itself (etcdserver/server.go, ``permanently removed``), or the others refuse what it still sends. Its
    disk and its data are well, but of no use: the cluster has forgotten it.
    """
    said: dict[str, list[Row]] = defaultdict(list)
    for row in evidence.of("membership"):
        if row.keys.get("expelled"):
            said[row.component].append(row)
        elif row.keys.get("change") == "refused":
            said[evidence.name(row.keys["member"])].append(row)
    if len(said) > 1:
        said.pop("etcd", None)  # a line that does not say whose it is adds nobody
    removed = grouped(_changes(evidence, "removed"), lambda row: evidence.name(row.keys["member"]))
    known = configurations(evidence)
    for machine, rows in ((name, burst) for name in said for burst in split(said[name])):
        earlier = [one for one in split(removed[machine]) if one[0].t_lo <= rows[-1].t_hi + _REPLAYED_S]
        removals = earlier[-1] if earlier else removed[machine]
        who = "a member" if machine == "etcd" else machine
        text = f"{who} was removed from etcd's members while it was running"
        text += f",{who_did}" if (who_did := _by(removals)) else ""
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
        back = bool(known) and machine in {evidence.name(voter) for voter in known[-1].voters}
        if known:
            text += "; it is a member again" if back else f"; {margin(len(known[-1].voters))}"
        cited = [*rows[:2], *removals[:1], known[-1].rows[0]] if known else []
        state = None if back else State.DEGRADED
        yield finding("removed-alive", machine, text, rows, *cited, start=start, state=state)


def returned(evidence: Evidence) -> Iterator[Finding]:
    """Members that were removed long ago, and count as voters again since a member runs a newer etcd.

    etcd 3.6 reads its members from the v3 store, where versions before 3.5.26 left those that had been removed
    (etcd-io/etcd#20967). Nobody is down at their addresses: there is nobody. But they count for the quorum.
    """
    known = configurations(evidence)
    for machine, rows in bursts(_changes(evidence, "returned"), subject):
        ids = {str(row.keys["member"]) for row in rows}
        after = next((one for one in reversed(known) if ids & one.voters), None)
        if known and after is None:
            continue  # they stand in the store, and are no members all the same
        # What a member says after its start it may only replay: that was no state of the cluster.
        earlier = [one for one in known if is_early(one) or one.rows[0].t_hi < rows[0].t_lo]
        before = next((one for one in reversed(earlier) if not ids & one.voters), None)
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
        lists = (one.rows[0] for one in (after, before) if one)
        dead = tuple(sorted(ids & known[-1].voters if known else ids))
        yield finding("zombie-voters", machine, text, rows, *rows, *lists, dead_voters=dead)


def compared(evidence: Evidence) -> Iterator[Finding]:
    """Lists of members that differ where no log says why, and voters that never started."""
    explained = {str(row.keys["member"]) for row in _changes(evidence)}
    known = configurations(evidence)
    if not known:
        return
    last = known[-1]
    early = next((one for one in known if is_early(one)), None)
    if early and early is not last:
        came = sorted(evidence.name(one) for one in last.voters - early.voters - explained)
        went = sorted(evidence.name(one) for one in early.voters - last.voters - explained)
        if came or went:
            text = f"etcd's voters known before: {len(early.voters)}, after: {len(last.voters)}"
            text += f"; {joined(came)} joined" * bool(came) + f"; {joined(went)} left" * bool(went)
            proof = places([last.rows[0], early.rows[0]])
            text += f"; {margin(len(last.voters))}"
            # Who came in the place of one that went may be its successor, under a name that nobody knows.
            new = sorted(last.voters - early.voters - explained)
            dead = tuple(one for one in new if evidence.name(one) not in evidence.topology)[len(went) :]
            yield Finding("membership", "etcd", text, proof=proof, fault="members-differ", dead_voters=dead)
    idle = [row for row in last.rows if row.keys.get("status") == "unstarted" and not row.keys["learner"]]
    idle = [row for row in idle if row.keys["member"] not in explained]
    if idle:
        names = joined(sorted(evidence.name(row.keys["member"]) for row in idle))
        text = f"{names} never started as a member of etcd but still counts as a voter"
        text += f"; {margin(len(last.voters), len(idle))}"
        yield finding("members-differ", "etcd", text, idle, dead_voters=tuple(values(idle, "member")))


def changed(evidence: Evidence) -> Iterator[Finding]:
    """Who was added to etcd's members or removed from them, with what is left then.

    Each member says every change: it is one fact, from when the first said it.
    """
    alive = {one.component for one in removed_alive(evidence)}
    for change in ("added", "removed"):
        fresh = (row for row in _changes(evidence, change) if not _replayed(evidence, row))
        for machine, rows in bursts(fresh, lambda row: evidence.name(row.keys["member"])):
            if change == "removed" and machine in alive:
                continue
            role = " as a learner" if change == "added" and rows[0].keys.get("learner") else ""
            text = f"{machine} was {change} {'to' if change == 'added' else 'from'} etcd's members{role}"
            yield finding("membership", machine, text + _by(rows), rows, end=span(rows)[0])


def other_cluster(evidence: Evidence) -> Iterator[Finding]:
    """Members of different clusters: somebody bootstrapped a second one, or restored the data of another."""
    for rows in split(row for row in evidence.of("membership", by="etcd") if any(map(row.keys.get, _THEIRS))):
        machines = sorted({row.component for row in rows})
        text = f"{first(machines)} and a peer reject each other: they belong to different etcd clusters"
        yield finding("second-cluster", "etcd", f"{text} ({joined(values(rows, *_THEIRS, *_OURS))})", rows)


_THEIRS, _OURS = ("remote-peer-cluster-id", "theirs"), ("local-member-cluster-id", "ours")
"""Fields with the ids of two clusters that meet: those of etcd's JSON, and those of its text."""


def came_back_empty(evidence: Evidence) -> Iterator[Finding]:
    """A machine that went away as one member, and came back as another: its data directory was empty.

    Only then Talos removes the member of its own name, and adds itself in the next call (Talos 1.12, services/etcd.go,
    ``addMember``). One that leaves in order, or is removed while it runs, was not away before it was removed.
    """
    of: dict[str, tuple[Row, Row, Row]] = {}
    for removed in _changes(evidence, "removed"):
        if removed.dated and not _replayed(evidence, removed):
            added = _successor(evidence, removed)
            away = _away_since(evidence, removed)
            if added and away:
                of.setdefault(str(removed.keys["member"]), (away, removed, added))
    for member, (away, removed, added) in of.items():
        machine = evidence.name(member)
        text = f"{machine} restarted with an empty data directory without leaving etcd"
        text += f", and its old member {member} was replaced by a new one"
        # After a long time away, the empty disk is how it was mended.
        start = moment(away if removed.time - away.time <= _BOOTS_S else removed)
        proof = places([removed, added, away])
        yield Finding("diskless", machine, text, start, moment(added), State.DEGRADED, proof)


def in_maintenance(evidence: Evidence) -> Iterator[Finding]:
    """A voter whose machine is in maintenance mode: it was reset, or lost its disk, without leaving etcd."""
    statuses = as_said(
        row for row in evidence.rows if row.keys.get("capture") == "machine" and "stage" in row.keys
    )
    for machine, row in {row.component: row for row in statuses}.items():
        known = configurations(evidence) if row.keys.get("stage") == "maintenance" else ()
        if known and machine in map(evidence.name, known[-1].voters):
            text = f"{machine} is in maintenance mode, without its configuration, but is still an etcd voter"
            yield finding("diskless", machine, text, [row], row, known[-1].rows[0])


def _successor(evidence: Evidence, removed: Row) -> Row | None:
    """Gives the line of the same log that adds a member for the same machine, right after one was removed."""
    machine = evidence.name(removed.keys["member"])
    for row in evidence.near(removed.time, 0.0, _AT_ONCE_S, "membership"):
        added = row.source == removed.source and row.keys.get("change") == "added"
        if added and row.line > removed.line and evidence.name(row.keys.get("member")) == machine:
            return row
    return None


def _away_since(evidence: Evidence, removed: Row) -> Row | None:
    """Gives the line from which on a log had missed a member that it then removed; None where it had not."""
    since = None
    for row in evidence.near(removed.time, math.inf, 0.0, "peer-lost", "peer-back"):
        if row.source == removed.source and row.keys.get("peer") == removed.keys["member"]:
            since = (since or row) if row.kind == "peer-lost" else None
    return since if since and removed.time - since.time >= _AWAY_S else None


def _changes(evidence: Evidence, change: str = "") -> list[Row]:
    """Gives the lines that say what became of a member of etcd: of one kind, or all."""
    return [
        row
        for row in evidence.of("membership")
        if row.keys.get("member") and row.keys.get("change") and change in ("", row.keys["change"])
    ]


def _is_machine(evidence: Evidence, name: str) -> bool:
    """Tells whether more is known of a name than that etcd lists it: a cluster drawn from evidence has all members."""
    if evidence.designed:
        return name in evidence.topology
    return any(row.actor != "etcd" or row.kind != "membership" for row in evidence.about(name))


def _by(rows: Sequence[Row]) -> str:
    """Gives who changed the members, where another than etcd says that it did."""
    if any(row.actor == "omni" for row in rows):
        return " by Omni"
    return next((f" by the controller {name}" for name in values(rows, "controller")), "")


def _replayed(evidence: Evidence, row: Row) -> bool:
    started = evidence.near(row.time, _REPLAYED_S, 0.0, "started", by="etcd")
    return row.dated and any(one.source == row.source for one in started)


def _with_address(evidence: Evidence, row: Row) -> str:
    """Gives a member by name and address: of who is long gone only one may be known."""
    name = evidence.name(row.keys["member"])
    address = evidence.names.address(name)
    return f"{name} ({address})" if address and address != name else name
