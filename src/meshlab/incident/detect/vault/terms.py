"""Who led Vault, for how long it served nobody, and elections that nothing made necessary.

The messages are those of hashicorp/raft 1.1 to 1.7 (raft.go, replication.go) and of Vault's core (ha.go).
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
"""Changes of the leader that are told one by one; more of them are one fact."""
SAME_S = 300.0
"""A loss and an election further apart than this are told apart."""
IN_VAIN_S = 10.0
"""A server that reaches the others is heard at once: who asked for votes so long before was cut off."""
_LOST = ("deposed", "no-quorum", "stopped")
_BACK = ("unsealed", "started")


def changes(evidence: Evidence) -> Iterator[Finding]:
    """Each change of Vault's active server, with the time in which it answered nobody.

    Who wins the election must still take the lock and set itself up (``post-unseal setup complete``) before it answers.
    """
    active = [row for row in said(evidence, "healthy") if row.keys.get("active")]
    found = []
    leader = ""
    since = -math.inf
    for row in active:
        lost = _first(evidence.near(row.time, min(SAME_S, row.time - since), 0.0, *_LOST[:2], by="vault"))
        before = lost.component if lost else leader
        if lost is None and (missed := _missed(evidence, row, since)):
            lost = missed
            before = _missing(evidence, missed)
        leader = row.component
        since = row.time
        if lost or (before and before != leader):
            found.append(_changed(evidence, before, lost, row))
    yield from _folded(found, "Vault's leader changed {count} times; last, {last}", State.DEGRADED)
    last = _first(one for one in said(evidence, *_LOST[:2]) if one.time > since)
    if last is not None:
        why = " after losing quorum" if last.kind == "no-quorum" else ""
        text = f"{called(evidence, last.component)} stepped down as Vault leader{why}, and the logs show no successor"
        yield Finding("no-leader", "vault", text, moment(last), None, None, places([last]))


def _missed(evidence: Evidence, active: Row, since: float) -> Row | None:
    """Gives the first line in which a follower missed the leader before this one: who is killed says nothing itself."""
    near = evidence.near(
        active.time, min(SAME_S, active.time - since), 0.0, "leader-lost", "election", by="vault"
    )
    won = max((one.time for one in near if one.kind == "election"), default=-math.inf)
    rows = [one for one in near if _missing(evidence, one) and one.time <= won]
    recent = (one for one in rows if rows[-1].time - one.time <= IN_VAIN_S)
    return _first(one for one in recent if _missing(evidence, one) == _missing(evidence, rows[-1]))


def _missing(evidence: Evidence, row: Row) -> str:
    """Gives the leader whose heartbeats a follower waited for in vain."""
    name = row.keys.get("last_leader_id") or row.keys.get("last_leader_addr") or row.keys.get("last_leader")
    return evidence.name(name) if name else ""


def _changed(evidence: Evidence, before: str, lost: Row | None, row: Row) -> Finding:
    """Gives one change of the active server: by the line that says its loss, where there is one."""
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
    """A follower that was away, came back, and deposed a leader that nothing was wrong with.

    While a follower is away the leader tries it ever less often. After its return it hears nothing for longer than its
    time-out, calls an election and so raises the term: the leader must step down. Pre-vote ends that (hashicorp/raft
    1.7). A leader that lost its majority, or a follower that was there all the time, is another matter.
    """
    found: dict[str, list[Finding]] = defaultdict(list)
    told: dict[tuple[str, str], float] = {}
    for deposed in said(evidence, "deposed"):
        pair = deposed.component, peer(evidence, deposed)
        if deposed.time - told.get(pair, -math.inf) > IN_VAIN_S and (
            one := _rejoined(evidence, deposed, *pair)
        ):
            found[one.component].append(one)
            told[pair] = deposed.time
    for findings in found.values():
        yield from _folded(findings, "{last}; this happened {count} times", None)


def _folded(found: Iterable[Finding], summary: str, state: State | None) -> Iterator[Finding]:
    """Yield findings, replacing each burst of more than `MOST_TOLD` by one summary."""
    for burst in overlapping(found, lambda one: (one.start[0], one.start[1] + BURST_GAP_S)):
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
    """Gives how a follower's return deposed a leader; nothing where the leader or the follower had other reasons."""
    other_reasons = evidence.near(deposed.time, SAME_S, SAME_S, *_LOST[1:], by="vault")
    if follower in ("", leader) or any(one.component == leader for one in other_reasons):
        return None
    later = deposed.uncertainty  # two clocks: what seems to be later may have been before
    before = evidence.near(deposed.time, SAME_S, later, "peer-lost", "leader-lost", *_BACK, "campaign")
    before = [one for one in before if one.actor == "vault"]
    away = [one for one in before if one.kind == "peer-lost" and peer(evidence, one) == follower]
    its = [one for one in before if one.component == follower]
    back = next((one for one in reversed(its) if one.kind in _BACK), None)
    asks = [one for one in its if one.kind in ("campaign", "leader-lost")]
    if back is None and not away and not any(deposed.time - one.time > IN_VAIN_S for one in asks):
        return None
    text = f"{called(evidence, follower)}, a follower, {'was restarted' if back else 'was unreachable'}"
    asked = _first(one for one in asks if back is None or one.time > back.time)
    if back and asked:
        silent = duration(round(asked.time - back.time, 1))
        text += f", received no heartbeat for {silent} afterwards,"
    text += f" and started an election: {called(evidence, leader)} found that its peer has a newer term"
    text += " and stepped down, although it was healthy"
    served = _first(
        one for one in evidence.near(deposed.time, 0.0, SAME_S, "healthy") if one.keys.get("active")
    )
    rows = [deposed, *filter(None, (back, asked, served)), *away[:1]]
    begun = min([*away, deposed], key=lambda one: one.time)
    end = moment(served) if served else None
    return Finding("disruptive-rejoin", follower, text, moment(begun), end, None, places(rows))


def _first(rows: Iterable[Row]) -> Row | None:
    return min(rows, key=lambda row: row.time, default=None)
