"""Detect etcd members that their peers cannot reach, from logs and from metrics."""

import math
from collections.abc import Iterator

from meshlab.incident.detect.bursts import (
    build_finding,
    get_subject,
    group_bursts,
    group_concurrent,
    merge_bursts,
)
from meshlab.incident.detect.etcd.configuration import (
    count_voters,
    describe_quorum,
    select_membership_changes,
)
from meshlab.incident.detect.etcd.leaders import list_leader_terms
from meshlab.incident.detect.formatting import format_time_suffix, join_names
from meshlab.incident.detect.interface import Evidence, IncidentFinding, cite_rows, sort_in_log_order
from meshlab.incident.store.rows import EvidenceRow
from meshlab.model.states import State

SCRAPE_INTERVAL_S = 60.0
"""The Prometheus default. Each target is scraped at a different offset."""
_DISCONNECTED_METRIC = "etcd_network_disconnected_peers_total"


def detect_lost_peers(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect members that were unreachable for minutes, or until the logs end.

    The remaining quorum is reported only after a later election or if a majority reports the loss, because a
    single reporter may itself be partitioned. The finding does not distinguish a stopped machine from a network
    failure.
    """
    peer_rows = [
        row for row in evidence.select("peer-lost", "peer-back", by="etcd", having="peer") if row.dated
    ]

    def get_peer(row: EvidenceRow) -> str:
        return evidence.resolve_name(row.keys["peer"])

    latest_kinds = {(get_peer(row), row.component): row.kind for row in peer_rows}
    reconnected = {name for (name, _), kind in latest_kinds.items() if kind == "peer-back"}
    # Use the latest change, because a removed member may have rejoined.
    latest_changes = {
        evidence.resolve_name(row.keys["member"]): row.keys["change"]
        for row in sort_in_log_order(select_membership_changes(evidence))
    }
    former_members = {
        name for name, change in latest_changes.items() if change in ("returned", "removed", "refused")
    }
    outages = (
        rows
        for name, rows in group_bursts(peer_rows, get_peer, math.inf, ("peer-back",))
        if not rows.transient and name not in former_members
        if rows.recovery or not (name in reconnected or _has_logged_since(evidence, name, rows[0]))
    )
    voter_count = count_voters(evidence)
    elections = list_leader_terms(evidence)
    for periods in group_concurrent(outages):
        rows = merge_bursts(periods)
        onsets = [period[0] for period in periods]
        names = sorted(set(map(get_peer, onsets)))
        reporters = sorted(set(map(get_subject, rows)))
        text = f"{join_names(reporters)} lost contact with etcd on {join_names(names)}"
        later_terms = [
            term for term in elections if onsets[-1].time < term.start_row.time and not rows.recovery
        ]
        if later_terms:
            text += f"; {later_terms[-1].leader} has been leader since (term {later_terms[-1].number})"
        if rows.recovery:
            text += format_time_suffix(rows.recovery, "until")
        elif voter_count and (later_terms or len(reporters) > voter_count // 2):
            text += f"; {describe_quorum(voter_count, len(names))}"
        proof = cite_rows([*onsets, *(term.start_row for term in later_terms[-1:])])
        yield build_finding("peer-lost", names[0] if len(names) == 1 else "etcd", text, rows, proof=proof)


def detect_lost_peers_in_metrics(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect members whose scrapes began to fail when other members lost a peer or saw a leader change.

    A failed scrape alone may be a Prometheus problem. If etcd's logs report the loss, they take precedence.
    """
    metric_rows = [row for row in evidence.rows if row.actor == "prometheus" and row.dated]
    members = {row.keys["target"] for row in metric_rows if str(row.keys.get("metric")).startswith("etcd_")}
    scrapes = [row for row in metric_rows if row.keys.get("metric") == "up" and row.keys["target"] in members]
    peer_events = [row for row in metric_rows if row.kind in ("peer-lost", "leader-known")]
    counters = (row for row in reversed(metric_rows) if row.keys.get("metric") == _DISCONNECTED_METRIC)
    first_samples = {row.keys["series"]: row for row in counters}
    successful_scrapes = [row for row in scrapes if row.keys.get("value")]
    # A labelled counter first appears with the value 1, so it is never seen rising from 0.
    peer_events += [
        row
        for row in first_samples.values()
        if any(
            scrape.keys["target"] == row.keys["target"] and scrape.time < row.time
            for scrape in successful_scrapes
        )
    ]
    # Rows in which `up` fell from 1 to 0.
    for failed_scrape in (row for row in scrapes if row.keys.get("first") == 1 and row.keys.get("low") == 0):
        target = failed_scrape.keys["target"]
        nearby_events = [
            row
            for row in peer_events
            if row.keys["target"] != target and abs(row.time - failed_scrape.time) <= SCRAPE_INTERVAL_S
        ]
        if not nearby_events or evidence.select_around([failed_scrape], "peer-lost", by="etcd"):
            continue
        recovered = any(
            row.keys["target"] == target and row.time >= failed_scrape.time for row in successful_scrapes
        )
        text = f"scrapes of etcd on {failed_scrape.component} began to fail when"
        text += f" {join_names(sorted({row.component for row in nearby_events}))} lost a peer or saw a leader change"
        start = (failed_scrape.t_lo - SCRAPE_INTERVAL_S, failed_scrape.t_hi)
        last_failure_at = failed_scrape.time + failed_scrape.took
        end = (
            (last_failure_at - SCRAPE_INTERVAL_S, last_failure_at + SCRAPE_INTERVAL_S) if recovered else None
        )
        proof = cite_rows([failed_scrape, *nearby_events])
        yield IncidentFinding(
            "peer-lost", failed_scrape.component, text, start, end, state=State.DEGRADED, proof=proof
        )


def _has_logged_since(evidence: Evidence, machine: str, peer_loss: EvidenceRow) -> bool:
    """Return whether a member's etcd log continues after its peers lost it."""
    return any(
        row.actor == "etcd" and row.dated and row.t_lo > peer_loss.t_hi
        for row in evidence.select_component(machine)
    )
