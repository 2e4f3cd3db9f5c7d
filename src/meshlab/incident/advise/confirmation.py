"""Decide whether the state at capture confirms a fault, which advice that can lose data requires.

Log lines never suffice, because they can be old, replayed or about another system.
"""

from collections.abc import Callable, Sequence
from typing import NamedTuple

from meshlab.incident.catalogue.interface import FaultDefinition
from meshlab.incident.detect.capture import Capture, StatusCheck
from meshlab.incident.detect.etcd.configuration import is_from_before_incident, list_memberships
from meshlab.incident.detect.interface import Evidence, IncidentFinding
from meshlab.incident.detect.kubernetes.pods import get_pod_workload
from meshlab.incident.detect.vault.pods import find_vault_pod, is_vault_pod

_MACHINE_KINDS = ("node", "machine", "instance")
_VAULT_KINDS = ("seal", "autopilot")


class StateTest(NamedTuple):
    """A test of the status checks, and templates of read-only commands that show the same state."""

    holds: Callable[[IncidentFinding, Evidence, Sequence[StatusCheck]], bool]
    commands: tuple[str, ...]


def is_confirmed(
    fault: FaultDefinition, finding: IncidentFinding, evidence: Evidence, capture: Capture
) -> bool:
    """Return whether a finding has the state, and any second log line, that its destructive advice requires."""
    if finding.recovery or (fault.confirmation and not finding.corroborated):
        return False
    return STATE_TESTS[fault.advice.confirmed_by].holds(finding, evidence, capture.checks)


def _is_subject_failing(finding: IncidentFinding, evidence: Evidence, checks: Sequence[StatusCheck]) -> bool:
    """Return whether the finding's node or pod, or a pod of its workload, fails its check."""
    return any(
        finding.component in (check.name, get_pod_workload(check.name, evidence.topology))
        if check.kind == "pod"
        else check.kind in _MACHINE_KINDS and check.name == finding.component
        for check in checks
        if not check.healthy
    )


def _is_etcd_member_down(finding: IncidentFinding, evidence: Evidence, checks: Sequence[StatusCheck]) -> bool:
    """Return whether the finding's etcd member or its machine fails, while a majority of members is healthy."""
    health = _read_etcd_health(checks)
    node = finding.component
    if node not in health and _is_subject_failing(finding, evidence, checks):
        health[node] = False
    return health.get(node) is False and _has_healthy_majority(health)


def _is_vault_server_down(
    finding: IncidentFinding, evidence: Evidence, checks: Sequence[StatusCheck]
) -> bool:
    """Return whether the finding's Vault server fails, while a majority of servers is healthy."""
    health: dict[str, bool] = {}
    for check in checks:
        if check.kind in _VAULT_KINDS or (check.kind == "pod" and is_vault_pod(check.name)):
            server = _name_vault_server(check.name, evidence)
            health[server] = health.get(server, True) and check.healthy
    is_down = health.get(_name_vault_server(finding.component, evidence)) is False
    return is_down and _has_healthy_majority(health)


def _has_dead_voter(finding: IncidentFinding, evidence: Evidence, checks: Sequence[StatusCheck]) -> bool:
    """Return whether a current member list has the finding's dead voters, and no check shows one of them running."""
    memberships = list_memberships(evidence)
    if not (finding.dead_voters and memberships):
        return False
    latest = memberships[-1]
    is_current_list = "status" in latest.rows[0].keys and not is_from_before_incident(latest)
    running = {check.node for check in checks if check.healthy}
    return (
        is_current_list
        and latest.voters.issuperset(finding.dead_voters)
        and running.isdisjoint(map(evidence.resolve_name, finding.dead_voters))
    )


def _is_any_node_down(finding: IncidentFinding, evidence: Evidence, checks: Sequence[StatusCheck]) -> bool:
    return any(check.kind in _MACHINE_KINDS and not check.healthy for check in checks)


def _read_etcd_health(checks: Sequence[StatusCheck]) -> dict[str, bool]:
    """Return whether all etcd checks of each node pass."""
    health: dict[str, bool] = {}
    for check in checks:
        if check.kind == "etcd" or (check.kind, check.name) == ("service", "etcd"):
            node = check.node or check.name
            health[node] = health.get(node, True) and check.healthy
    return health


def _name_vault_server(name: str, evidence: Evidence) -> str:
    """Return the pod of a Vault server that may be known by its machine."""
    return name if is_vault_pod(name) else find_vault_pod(evidence, name) or name


def _has_healthy_majority(health: dict[str, bool]) -> bool:
    return 2 * sum(health.values()) > len(health)


STATE_TESTS = {
    "subject-failing": StateTest(
        _is_subject_failing,
        ("kubectl -n {namespace} get pod {pod} -o wide", "kubectl get nodes,pods -A -o wide"),
    ),
    "etcd-member-down": StateTest(_is_etcd_member_down, ("talosctl etcd status",)),
    "vault-server-down": StateTest(_is_vault_server_down, ("vault operator raft autopilot state",)),
    "dead-voter": StateTest(_has_dead_voter, ("talosctl etcd members",)),
    "any-node-down": StateTest(_is_any_node_down, ("kubectl get nodes",)),
    # No status shows this state. Only the operator can state it.
    "operator": StateTest(lambda *_: False, ()),
}
"""The test for each of `CONFIRMING_STATES`."""
