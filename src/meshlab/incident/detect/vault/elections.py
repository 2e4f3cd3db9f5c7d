"""Detect Vault leader changes, their downtime, and needless elections caused by a returning follower.

The messages come from hashicorp/raft 1.1 to 1.7 (raft.go, replication.go) and Vault's core (ha.go).
"""

import math
from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import replace

from meshlab.base.units import humanize_duration
from meshlab.incident.catalogue.interface import BURST_GAP_S
from meshlab.incident.detect.bursts import build_finding, group_overlapping
from meshlab.incident.detect.formatting import format_duration_range
from meshlab.incident.detect.interface import (
    Evidence,
    IncidentFinding,
    cite_rows,
    get_time_bounds,
    measure_gap,
)
from meshlab.incident.detect.vault.pods import describe_server, get_peer, select_vault_rows
from meshlab.incident.store.rows import EvidenceRow
from meshlab.model.states import State

MAX_LISTED_ELECTIONS = 8
"""A burst with more elections is reported as one finding."""
FAILOVER_WINDOW_S = 300.0
"""A leader loss and an election further apart than this are unrelated."""
MAX_ELECTION_S = 10.0
"""Vote requests arrive immediately, so a server that campaigned for longer than this was partitioned."""
_STEP_DOWN_KINDS = ("deposed", "no-quorum", "stopped")
"""The order matters: ``[:2]`` leaves out shutdowns, and ``[1:]`` leaves out being deposed."""
_RESTART_KINDS = ("unsealed", "started")


def detect_leader_changes(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect each change of the active Vault server, with its downtime.

    The election winner serves requests only after it takes the lock and logs ``post-unseal setup complete``.
    """
    activations = [row for row in select_vault_rows(evidence, "healthy") if row.keys.get("active")]
    findings = []
    leader = ""
    since = -math.inf
    for row in activations:
        window_s = min(FAILOVER_WINDOW_S, row.time - since)
        step_downs = evidence.select_near(row.time, window_s, 0.0, *_STEP_DOWN_KINDS[:2], by="vault")
        leader_loss = _find_earliest(step_downs)
        previous_leader = leader_loss.component if leader_loss else leader
        if leader_loss is None and (heartbeat_timeout := _find_heartbeat_timeout(evidence, row, window_s)):
            leader_loss = heartbeat_timeout
            previous_leader = _get_lost_leader(evidence, heartbeat_timeout)
        leader = row.component
        since = row.time
        if leader_loss or (previous_leader and previous_leader != leader):
            findings.append(_report_leader_change(evidence, previous_leader, leader_loss, row))
    yield from _collapse_bursts(
        findings, "Vault's leader changed {count} times; last, {last}", State.DEGRADED
    )
    step_downs = select_vault_rows(evidence, *_STEP_DOWN_KINDS[:2])
    if final_step_down := _find_earliest(row for row in step_downs if row.time > since):
        reason = " after losing quorum" if final_step_down.kind == "no-quorum" else ""
        server = describe_server(evidence, final_step_down.component)
        text = f"{server} stepped down as Vault leader{reason}, and the logs show no successor"
        yield build_finding("no-leader", "vault", text, [final_step_down], end=None, state=None)


def _find_heartbeat_timeout(evidence: Evidence, active: EvidenceRow, window_s: float) -> EvidenceRow | None:
    """Return the first heartbeat timeout for the previous leader. A killed leader logs nothing itself."""
    nearby_rows = evidence.select_near(active.time, window_s, 0.0, "leader-lost", "election", by="vault")
    elected_at = max((row.time for row in nearby_rows if row.kind == "election"), default=-math.inf)
    rows = [row for row in nearby_rows if _get_lost_leader(evidence, row) and row.time <= elected_at]
    if not rows:
        return None
    leader = _get_lost_leader(evidence, rows[-1])
    recent_timeouts = (row for row in rows if rows[-1].time - row.time <= MAX_ELECTION_S)
    return _find_earliest(row for row in recent_timeouts if _get_lost_leader(evidence, row) == leader)


def _get_lost_leader(evidence: Evidence, row: EvidenceRow) -> str:
    """Return the leader that a heartbeat timeout names, or ""."""
    name = row.keys.get("last_leader_id") or row.keys.get("last_leader_addr") or row.keys.get("last_leader")
    return evidence.resolve_name(name) if name else ""


def _report_leader_change(
    evidence: Evidence, previous_leader: str, leader_loss: EvidenceRow | None, row: EvidenceRow
) -> IncidentFinding:
    """Return the finding for one leader change. It starts when the old leader was lost, if that is known."""
    text = f"{describe_server(evidence, row.component)} became Vault leader"
    previous = describe_server(evidence, previous_leader)
    text += " again" if previous_leader == row.component else f", replacing {previous}"
    if leader_loss is None:
        return build_finding("election", "vault", text, [row], end=get_time_bounds(row), state=None)
    text += f"; Vault was unavailable for {format_duration_range(*measure_gap(leader_loss, row))}"
    text += " after the heartbeat timeout" if leader_loss.kind == "leader-lost" else ""
    state = State.NO_LEADER
    if leader_loss.kind == "no-quorum":
        text += f": {previous} lost quorum and stepped down"
        state = State.NO_QUORUM
    return build_finding("election", "vault", text, [leader_loss, row], end=get_time_bounds(row), state=state)


def detect_disruptive_rejoins(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect a returning follower that forces a healthy leader to step down.

    The leader backs off while a follower is down. After its return, the follower gets no heartbeat within its
    timeout and starts an election with a higher term. Pre-vote prevents this (hashicorp/raft 1.7). Leaders that
    lost quorum and followers that were never down are excluded.
    """
    by_follower: dict[str, list[IncidentFinding]] = defaultdict(list)
    last_reported: dict[tuple[str, str], float] = {}
    for step_down in select_vault_rows(evidence, "deposed"):
        pair = step_down.component, get_peer(evidence, step_down)
        if step_down.time - last_reported.get(pair, -math.inf) > MAX_ELECTION_S and (
            finding := _report_rejoin(evidence, step_down, *pair)
        ):
            by_follower[finding.component].append(finding)
            last_reported[pair] = step_down.time
    for findings in by_follower.values():
        yield from _collapse_bursts(findings, "{last}; this happened {count} times", None)


def _collapse_bursts(
    findings: Iterable[IncidentFinding], summary: str, state: State | None
) -> Iterator[IncidentFinding]:
    """Yield findings, replacing each burst of more than `MAX_LISTED_ELECTIONS` by one summary."""
    for burst in group_overlapping(
        findings, lambda finding: (finding.start[0], finding.start[1] + BURST_GAP_S)
    ):
        if len(burst) <= MAX_LISTED_ELECTIONS:
            yield from burst
        else:
            first = burst[0]
            last = burst[-1]
            text = summary.format(count=len(burst), last=last.text)
            yield replace(
                first, text=text, end=last.end or last.start, state=state, proof=first.proof + last.proof
            )


def _report_rejoin(
    evidence: Evidence, step_down: EvidenceRow, leader: str, follower: str
) -> IncidentFinding | None:
    """Return the finding for a follower's return that deposed a leader, or None if there is another explanation."""
    other_reasons = evidence.select_near(
        step_down.time, FAILOVER_WINDOW_S, FAILOVER_WINDOW_S, *_STEP_DOWN_KINDS[1:], by="vault"
    )
    if follower in ("", leader) or any(row.component == leader for row in other_reasons):
        return None
    slack_s = step_down.uncertainty  # with clock skew, an earlier row can appear to be later
    kinds = ("peer-lost", "leader-lost", *_RESTART_KINDS, "campaign")
    earlier_rows = evidence.select_near(step_down.time, FAILOVER_WINDOW_S, slack_s, *kinds, by="vault")
    losses = [row for row in earlier_rows if row.kind == "peer-lost" and get_peer(evidence, row) == follower]
    follower_rows = [row for row in earlier_rows if row.component == follower]
    restart = next((row for row in reversed(follower_rows) if row.kind in _RESTART_KINDS), None)
    campaigns = [row for row in follower_rows if row.kind in ("campaign", "leader-lost")]
    was_partitioned = any(step_down.time - row.time > MAX_ELECTION_S for row in campaigns)
    if not (restart or losses or was_partitioned):
        return None
    text = f"{describe_server(evidence, follower)}, a follower, {'was restarted' if restart else 'was unreachable'}"
    campaign = _find_earliest(row for row in campaigns if restart is None or row.time > restart.time)
    if restart and campaign:
        wait = humanize_duration(round(campaign.time - restart.time, 1))
        text += f", received no heartbeat for {wait} afterwards,"
    text += f" and started an election: {describe_server(evidence, leader)} found that its peer"
    text += " has a newer term and stepped down, although it was healthy"
    later_rows = evidence.select_near(step_down.time, 0.0, FAILOVER_WINDOW_S, "healthy")
    recovery = _find_earliest(row for row in later_rows if row.keys.get("active"))
    proof = cite_rows([step_down, restart, campaign, recovery, *losses[:1]])
    onset = min([*losses, step_down], key=lambda row: row.time)
    end = get_time_bounds(recovery) if recovery else None
    return IncidentFinding("disruptive-rejoin", follower, text, get_time_bounds(onset), end, proof=proof)


def _find_earliest(rows: Iterable[EvidenceRow]) -> EvidenceRow | None:
    return min(rows, key=lambda row: row.time, default=None)
