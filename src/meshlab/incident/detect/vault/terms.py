"""Detect Vault leader changes, their downtime, and needless elections caused by a returning follower.

The messages come from hashicorp/raft 1.1 to 1.7 (raft.go, replication.go) and Vault's core (ha.go).
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import replace

from meshlab.incident.catalogue.interface import BURST_GAP_S
from meshlab.incident.detect.bursts import overlapping
from meshlab.incident.detect.formatting import between
from meshlab.incident.detect.interface import Evidence, Finding, gap, moment, places
from meshlab.incident.detect.vault.pods import called, peer, said
from meshlab.incident.store.rows import Row
from meshlab.model.states import State
from meshlab.model.units import duration

MOST_TOLD = 8
"""A burst with more elections is reported as one finding."""
SAME_S = 300.0
"""A leader loss and an election further apart than this are unrelated."""
IN_VAIN_S = 10.0
"""Vote requests arrive immediately, so a server that campaigned for longer than this was partitioned."""
_LOST = ("deposed", "no-quorum", "stopped")
_BACK = ("unsealed", "started")


def changes(evidence: Evidence) -> Iterator[Finding]:
    """Detect each change of the active Vault server, with its downtime.

    The election winner serves requests only after it takes the lock and logs ``post-unseal setup complete``.
    """
    active = [row for row in said(evidence, "healthy") if row.keys.get("active")]
    findings = []
    leader = ""
    since = -math.inf
    for row in active:
        lost = _first(evidence.near(row.time, min(SAME_S, row.time - since), 0.0, *_LOST[:2], by="vault"))
        previous = lost.component if lost else leader
        if lost is None and (missed := _missed(evidence, row, since)):
            lost = missed
            previous = _missing(evidence, missed)
        leader = row.component
        since = row.time
        if lost or (previous and previous != leader):
            findings.append(_changed(evidence, previous, lost, row))
    yield from _folded(findings, "Vault's leader changed {count} times; last, {last}", State.DEGRADED)
    last = _first(step_down for step_down in said(evidence, *_LOST[:2]) if step_down.time > since)
    if last is not None:
        reason = " after losing quorum" if last.kind == "no-quorum" else ""
        text = (
            f"{called(evidence, last.component)} stepped down "
            f"as Vault leader{reason}, and the logs show no successor"
        )
        yield Finding("no-leader", "vault", text, moment(last), None, None, places([last]))


def _missed(evidence: Evidence, active: Row, since: float) -> Row | None:
    """Return the first heartbeat timeout for the previous leader. A killed leader logs nothing itself."""
    near = evidence.near(
        active.time, min(SAME_S, active.time - since), 0.0, "leader-lost", "election", by="vault"
    )
    elected_at = max((row.time for row in near if row.kind == "election"), default=-math.inf)
    rows = [row for row in near if _missing(evidence, row) and row.time <= elected_at]
    recent = (row for row in rows if rows[-1].time - row.time <= IN_VAIN_S)
    return _first(row for row in recent if _missing(evidence, row) == _missing(evidence, rows[-1]))


def _missing(evidence: Evidence, row: Row) -> str:
    """Return the leader that a heartbeat timeout names, or ""."""
    name = row.keys.get("last_leader_id") or row.keys.get("last_leader_addr") or row.keys.get("last_leader")
    return evidence.name(name) if name else ""


def _changed(evidence: Evidence, before: str, lost: Row | None, row: Row) -> Finding:
    """Return the finding for one leader change. It starts at `lost`, if that is known."""
    text = f"{called(evidence, row.component)} became Vault leader"
    text += " again" if before == row.component else f", replacing {called(evidence, before)}"
    if lost is None:
        return Finding("election", "vault", text, moment(row), moment(row), None, places([row]))
    text += f"; Vault was unavailable for {between(*gap(lost, row))}"
    text += " after the heartbeat timeout" if lost.kind == "leader-lost" else ""
    state = State.NO_LEADER
    if lost.kind == "no-quorum":
        text += f": {called(evidence, before)} lost quorum and stepped down"
        state = State.NO_QUORUM
    return Finding("election", "vault", text, moment(lost), moment(row), state, places([lost, row]))


def disruptive_rejoin(evidence: Evidence) -> Iterator[Finding]:
    """Detect a returning follower that forces a healthy leader to step down.

    The leader backs off while a follower is down. After its return, the follower gets no heartbeat within its
    timeout and starts an election with a higher term. Pre-vote prevents this (hashicorp/raft 1.7). Leaders that
    lost quorum and followers that were never down are excluded.
    """
    by_follower: dict[str, list[Finding]] = defaultdict(list)
    last_reported: dict[tuple[str, str], float] = {}
    for deposed in said(evidence, "deposed"):
        pair = deposed.component, peer(evidence, deposed)
        if deposed.time - last_reported.get(pair, -math.inf) > IN_VAIN_S and (
            finding := _rejoined(evidence, deposed, *pair)
        ):
            by_follower[finding.component].append(finding)
            last_reported[pair] = deposed.time
    for findings in by_follower.values():
        yield from _folded(findings, "{last}; this happened {count} times", None)


def _folded(found: Iterable[Finding], summary: str, state: State | None) -> Iterator[Finding]:
    """Yield findings, replacing each burst of more than `MAX_LISTED_ELECTIONS` by one summary."""
    for burst in overlapping(found, lambda finding: (finding.start[0], finding.start[1] + BURST_GAP_S)):
        if len(burst) <= MOST_TOLD:
            yield from burst
        else:
            first = burst[0]
            last = burst[-1]
            text = summary.format(count=len(burst), last=last.text)
            yield replace(
                first, text=text, end=last.end or last.start, state=state, proof=first.proof + last.proof
            )


def _rejoined(evidence: Evidence, deposed: Row, leader: str, follower: str) -> Finding | None:
    """Return the finding for a follower's return that deposed a leader, or None if there is another explanation."""
    other_reasons = evidence.near(deposed.time, SAME_S, SAME_S, *_LOST[1:], by="vault")
    if follower in ("", leader) or any(row.component == leader for row in other_reasons):
        return None
    slack_s = deposed.uncertainty  # with clock skew, an earlier row can appear to be later
    before = evidence.near(deposed.time, SAME_S, slack_s, "peer-lost", "leader-lost", *_BACK, "campaign")
    before = [row for row in before if row.actor == "vault"]
    losses = [row for row in before if row.kind == "peer-lost" and peer(evidence, row) == follower]
    follower_rows = [row for row in before if row.component == follower]
    restart = next((row for row in reversed(follower_rows) if row.kind in _BACK), None)
    campaigns = [row for row in follower_rows if row.kind in ("campaign", "leader-lost")]
    if restart is None and not losses and not any(deposed.time - row.time > IN_VAIN_S for row in campaigns):
        return None
    text = f"{called(evidence, follower)}, a follower, {'was restarted' if restart else 'was unreachable'}"
    campaign = _first(row for row in campaigns if restart is None or row.time > restart.time)
    if restart and campaign:
        wait = duration(round(campaign.time - restart.time, 1))
        text += f", received no heartbeat for {wait} afterwards,"
    text += f" and started an election: {called(evidence, leader)} found that its peer has a newer term"
    text += " and stepped down, although it was healthy"
    recovery = _first(
        row for row in evidence.near(deposed.time, 0.0, SAME_S, "healthy") if row.keys.get("active")
    )
    rows = [deposed, *filter(None, (restart, campaign, recovery)), *losses[:1]]
    onset = min([*losses, deposed], key=lambda row: row.time)
    end = moment(recovery) if recovery else None
    return Finding("disruptive-rejoin", follower, text, moment(onset), end, None, places(rows))


def _first(rows: Iterable[Row]) -> Row | None:
    return min(rows, key=lambda row: row.time, default=None)
