"""Run the detectors: the catalogue's signatures, and Python rules for logic that spans several lines."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

from meshlab.incident.detect import (
    certificates,
    changes,
    clocks,
    measures,
    mesh,
    metrics,
    outside,
    paths,
    ways,
)
from meshlab.incident.detect.chains import heights, limits, partners, refusals, rewinds
from meshlab.incident.detect.etcd import disk, leaders, learners, members, peers, storage
from meshlab.incident.detect.interface import UNNAMED, Evidence, Finding, Rule, distinct, fault_of, span
from meshlab.incident.detect.kubernetes import api, nodes, pods
from meshlab.incident.detect.machines import instances, kills, talos
from meshlab.incident.detect.signatures import Recoveries, detect
from meshlab.incident.detect.subjects import identify
from meshlab.incident.detect.vault import peers as peers_of_vault
from meshlab.incident.detect.vault import seals, servers, terms
from meshlab.incident.store.rows import Row

RULES: tuple[Rule, ...] = (
    # etcd
    leaders.changes,
    leaders.leaderless,
    disk.slow_disk,
    disk.slow_answers,
    members.removed_alive,
    members.returned,
    members.changed,
    members.compared,
    members.other_cluster,
    members.came_back_empty,
    members.in_maintenance,
    learners.stuck,
    peers.unreached,
    peers.by_metrics,
    storage.nospace,
    storage.corrupt,
    storage.damaged,
    # Vault
    terms.changes,
    terms.disruptive_rejoin,
    servers.removed,
    servers.one_way,
    seals.sealed,
    seals.empty,
    peers_of_vault.unreached,
    peers_of_vault.ended,
    peers_of_vault.in_vain,
    peers_of_vault.misaddressed,
    # clocks and certificates
    clocks.too_new,
    certificates.expired,
    certificates.shown,
    clocks.off,
    clocks.was_set,
    # machines and the mesh
    talos.killed,
    talos.restarted,
    talos.unwell,
    mesh.pair_down,
    mesh.handshakes,
    # Kubernetes
    nodes.node_deleted,
    api.client_fault,
    api.one_api_server,
    nodes.cut_off,
    pods.transient,
    # changes
    changes.lane,
    # EC2 instances
    instances.ended,
    instances.impaired,
    instances.refused,
    # metrics
    metrics.unmeasured,
    measures.troubles,
    measures.unread,
    # false alarms
    outside.probes,
    measures.false_alarms,
    # the network and external services
    outside.disconnected,
    outside.unconnected,
    outside.unanswered,
    outside.unresolved,
    paths.largest,
    paths.one_way,
    ways.slow,
    # killed processes and chain nodes
    kills.by_kernel,
    kills.without_memory,
    kills.by_others,
    rewinds.unclean,
    refusals.too_old,
    refusals.same_block,
    limits.full,
    heights.standing,
    limits.reached,
    partners.missing,
)

_GENERIC = (outside.unanswered, outside.unresolved)
"""Detectors that see only the lines that match no specific signature."""
_VAGUE = ("ended", "certificate-shown", "no-answer", "killed")
"""Faults that are reported only if no other finding rests on the same lines."""


def findings(evidence: Evidence, rules: Sequence[Rule] = RULES) -> tuple[Finding, ...]:
    """Return the findings of the signatures and of `rules` in time order, undated ones last."""
    matches = [match for match in evidence.matched if match.role in ("fault", "harmless")]
    visible = evidence.without(
        match for match in matches if match.role == "harmless" or not match.fault.group
    )
    unmatched = evidence.without(match for match in matches if not match.matcher.signature.fallback)
    rows = {row.evidence: row for row in evidence.rows}
    recoveries = Recoveries(evidence)
    detected = [
        recoveries.close(_with_evidence(finding, rows))
        for rule in rules
        for finding in rule(unmatched if rule in _GENERIC else visible)
    ]
    # A Python rule that reports the same kind from the same line has seen more context than a signature.
    covered = {
        (finding.kind, line) for finding in detected if _is_specific(finding) for line in finding.proof
    }
    excused = {line for finding in detected if finding.kind == measures.FALSE for line in finding.proof}
    detected += [
        finding
        for finding in detect(evidence, recoveries, excused)
        if (finding.kind, finding.proof[0]) not in covered
    ]
    explained = {line for finding in detected if finding.fault not in _VAGUE for line in finding.proof}
    return in_order(
        replace(finding, details={**identify(finding.component, evidence), **finding.details})
        if fault_of(finding)
        else finding
        for finding in detected
        if finding.fault not in _VAGUE or explained.isdisjoint(finding.proof)
    )


def _with_evidence(finding: Finding, rows: Mapping[str, Row]) -> Finding:
    """Fill in the time of a finding's latest line, and whether two programs or nodes corroborate it."""
    proof = [rows[line] for line in finding.proof if line in rows]
    source_by_reporter = {(row.component, row.actor): row.source for row in distinct(proof)}
    return replace(
        finding,
        component=finding.component or UNNAMED,
        last=finding.end or span(proof)[1] or finding.start,
        corroborated=finding.corroborated or len(set(source_by_reporter.values())) > 1,
    )


def _is_specific(finding: Finding) -> bool:
    """Return whether a finding supersedes signatures. ``sealed`` does not, since a signature may add the reason."""
    return (finding.fault or finding.kind) not in (*_VAGUE, "sealed")


def in_order(found: Iterable[Finding]) -> tuple[Finding, ...]:
    """Sort findings chronologically, with undated ones last."""
    return tuple(
        sorted(
            found,
            key=lambda finding: (
                finding.start[0] == float("-inf"),
                finding.start,
                finding.component,
                finding.kind,
            ),
        )
    )
