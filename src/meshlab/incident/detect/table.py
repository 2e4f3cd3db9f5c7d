"""Run the detectors: the catalogue's signatures, and Python rules for logic that spans several lines."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

from meshlab.incident.detect import (
    changes,
    clocks,
    connectivity,
    mesh,
    metric_gaps,
    metric_symptoms,
    paths,
    shifts,
)
from meshlab.incident.detect.chains import limits, rejected_blocks, rewinds
from meshlab.incident.detect.etcd import disk, leaders, learners, members, peers, storage
from meshlab.incident.detect.interface import (
    UNKNOWN_TIME,
    UNNAMED_MACHINE,
    Detector,
    Evidence,
    IncidentFinding,
    TimeBounds,
    deduplicate_rows,
    get_fault_definition,
    get_time_span,
)
from meshlab.incident.detect.kubernetes import api, nodes, pods
from meshlab.incident.detect.machines import instances, kills, talos
from meshlab.incident.detect.signatures import RecoveryIndex, detect_signature_findings
from meshlab.incident.detect.subjects import identify
from meshlab.incident.detect.vault import elections, seals, servers
from meshlab.incident.detect.vault import peers as peers_of_vault
from meshlab.incident.store.rows import EvidenceRow

DETECTORS: tuple[Detector, ...] = (
    # etcd
    leaders.detect_leader_changes,
    leaders.detect_leaderless_members,
    disk.detect_slow_disks,
    disk.detect_slow_requests,
    members.detect_removed_running_members,
    members.detect_zombie_voters,
    members.detect_membership_changes,
    members.detect_member_list_differences,
    members.detect_cluster_id_mismatches,
    members.detect_wiped_members,
    members.detect_voters_in_maintenance,
    learners.detect_stuck_learners,
    peers.detect_lost_peers,
    peers.detect_lost_peers_in_metrics,
    storage.detect_nospace_alarms,
    storage.detect_inconsistent_data,
    storage.detect_damaged_data,
    # Vault
    elections.detect_leader_changes,
    elections.detect_disruptive_rejoins,
    servers.detect_removed_servers,
    servers.detect_asymmetric_connectivity,
    seals.detect_sealed_servers,
    seals.detect_uninitialized_servers,
    peers_of_vault.detect_peer_timeouts,
    peers_of_vault.detect_stopped_servers,
    peers_of_vault.detect_missed_heartbeats,
    peers_of_vault.detect_failed_elections,
    peers_of_vault.detect_loopback_addresses,
    # clocks and certificates
    clocks.detect_not_yet_valid_certificates,
    clocks.detect_expired_certificates,
    clocks.detect_rejected_certificates,
    clocks.detect_clock_skew,
    clocks.detect_clock_steps,
    # machines and the mesh
    talos.detect_oom_controller_kills,
    talos.detect_restart_loops,
    talos.detect_unhealthy_services,
    mesh.detect_down_tunnels,
    mesh.detect_handshake_timeouts,
    # Kubernetes
    nodes.detect_deleted_nodes,
    api.detect_etcd_client_faults,
    api.detect_single_api_server_failures,
    nodes.detect_lease_failures,
    pods.detect_transient_waits,
    # changes
    changes.detect_changes,
    # EC2 instances
    instances.detect_shutdowns,
    instances.detect_impaired_instances,
    instances.detect_launch_failures,
    # metrics
    metric_gaps.detect_metric_gaps,
    metric_symptoms.detect_metric_symptoms,
    metric_symptoms.detect_full_volumes,
    metric_symptoms.detect_scrape_failures,
    shifts.detect_shifts,
    # false alarms
    connectivity.detect_tcp_health_checks,
    metric_symptoms.detect_false_alerts,
    # the network and external services
    connectivity.detect_lost_omni_links,
    connectivity.detect_missing_routes,
    connectivity.detect_unreachable_destinations,
    connectivity.detect_dns_failures,
    paths.detect_mtu_limits,
    paths.detect_one_way_paths,
    # killed processes and chain nodes
    kills.detect_oom_kills,
    kills.detect_oom_without_victim,
    kills.detect_unexplained_sigkills,
    rewinds.detect_rewinds,
    rejected_blocks.detect_missed_upgrades,
    rejected_blocks.detect_rejected_blocks,
    limits.detect_full_disks,
    limits.detect_system_limits,
)

_FALLBACK_DETECTORS = (connectivity.detect_unreachable_destinations, connectivity.detect_dns_failures)
"""Detectors that see only the lines that match no specific signature."""
_NONSPECIFIC_FAULTS = ("ended", "certificate-shown", "no-answer", "killed")
"""Faults that are reported only if no other finding rests on the same lines."""


def detect_findings(evidence: Evidence, rules: Sequence[Detector] = DETECTORS) -> tuple[IncidentFinding, ...]:
    """Return the findings of the signatures and of `rules` in time order, undated ones last."""
    matches = [match for match in evidence.signature_matches if match.role in ("fault", "harmless")]
    # Hide harmless lines from the detectors, and those that match a user's rule (which has no `group`).
    relevant_evidence = evidence.exclude_matches(
        match for match in matches if match.role == "harmless" or not match.fault.group
    )
    unmatched_evidence = evidence.exclude_matches(
        match for match in matches if not match.matcher.signature.fallback
    )
    rows = {row.evidence: row for row in evidence.rows}
    recoveries = RecoveryIndex(evidence)
    findings = [
        recoveries.close(_annotate_finding(finding, rows))
        for rule in rules
        for finding in rule(unmatched_evidence if rule in _FALLBACK_DETECTORS else relevant_evidence)
    ]
    # A Python rule that reports the same kind from the same line has seen more context than a signature.
    covered_lines = {
        (finding.kind, line) for finding in findings if _is_specific(finding) for line in finding.proof
    }
    false_alarms = (finding for finding in findings if finding.kind == metric_symptoms.FALSE_ALARM_KIND)
    false_alarm_lines = {line for finding in false_alarms for line in finding.proof}
    findings += [
        finding
        for finding in detect_signature_findings(evidence, recoveries, false_alarm_lines)
        if (finding.kind, finding.proof[0]) not in covered_lines
    ]
    explained_lines = {
        line for finding in findings if finding.fault not in _NONSPECIFIC_FAULTS for line in finding.proof
    }
    return sort_findings(
        replace(finding, details={**identify(finding.component, evidence), **finding.details})
        if get_fault_definition(finding)
        else finding
        for finding in findings
        if finding.fault not in _NONSPECIFIC_FAULTS or explained_lines.isdisjoint(finding.proof)
    )


def _annotate_finding(finding: IncidentFinding, rows: Mapping[str, EvidenceRow]) -> IncidentFinding:
    """Fill in the time of a finding's latest line, and whether two programs or nodes corroborate it."""
    proof = [rows[line] for line in finding.proof if line in rows]
    source_by_reporter = {(row.component, row.actor): row.source for row in deduplicate_rows(proof)}
    last = get_time_span(proof)[1] if finding.last == UNKNOWN_TIME else finding.last
    return replace(
        finding,
        component=finding.component or UNNAMED_MACHINE,
        last=finding.end or last or finding.start,
        corroborated=finding.corroborated or len(set(source_by_reporter.values())) > 1,
    )


def _is_specific(finding: IncidentFinding) -> bool:
    """Return whether a finding supersedes signatures. ``sealed`` does not, since a signature may add the reason."""
    return (finding.fault or finding.kind) not in (*_NONSPECIFIC_FAULTS, "sealed")


def sort_findings(findings: Iterable[IncidentFinding]) -> tuple[IncidentFinding, ...]:
    """Sort findings chronologically, with undated ones last."""
    return tuple(sorted(findings, key=_get_order))


def _get_order(finding: IncidentFinding) -> tuple[bool, TimeBounds, str, str]:
    return finding.start[0] == UNKNOWN_TIME[0], finding.start, finding.component, finding.kind
