"""Detect Kubernetes API servers that fail while etcd or the other API servers are healthy."""

from collections.abc import Iterator

from meshlab.incident.catalogue.interface import BURST_GAP_S
from meshlab.incident.detect.bursts import build_finding, get_subject, split_bursts
from meshlab.incident.detect.etcd.configuration import count_voters, describe_quorum
from meshlab.incident.detect.etcd.leaders import list_leader_terms
from meshlab.incident.detect.formatting import join_names
from meshlab.incident.detect.interface import (
    UNKNOWN_TIME,
    Evidence,
    IncidentFinding,
    deduplicate_rows,
    get_time_span,
)
from meshlab.incident.parse.names import is_address
from meshlab.incident.store.rows import EvidenceRow


def detect_etcd_client_faults(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect API servers that cannot connect to etcd although it has a leader.

    Before 3.4, the etcd client verified every member's certificate against the name of its first endpoint
    (kubernetes/kubernetes#72102). While that member is down, the client rejects all the others.
    """
    for crashes in split_bursts(evidence.select("crash", by="kube-apiserver", having="cause")):
        end = (get_time_span(crashes)[1] or UNKNOWN_TIME)[1]
        past_terms = [term for term in list_leader_terms(evidence) if term.start_row.t_lo < end]
        leader_losses = evidence.select("leader-lost", "no-leader", "no-quorum", by="etcd")
        if not past_terms or any(
            past_terms[-1].start_row.time < row.time < end + BURST_GAP_S for row in leader_losses
        ):
            continue
        machines = join_names(sorted(set(map(get_subject, crashes))))
        text = f"kube-apiserver on {machines} cannot connect to etcd,"
        text += f" although {past_terms[-1].leader} is its leader (term {past_terms[-1].number})"
        links = evidence.select("peer-lost", "peer-back", by="etcd", having="peer")
        peer_states = {evidence.resolve_name(row.keys["peer"]): row.kind for row in links if row.t_lo < end}
        if count := count_voters(evidence) or max(map(_count_endpoints, crashes)):
            text += f"; {describe_quorum(count, list(peer_states.values()).count('peer-lost'))}"
        rejections = (row for row in evidence.select_around(crashes, "certificate") if row.keys.get("remote"))
        name_mismatch = next((row for row in rejections if _is_server_name_mismatch(evidence, row)), None)
        if name_mismatch:
            expected = evidence.resolve_name(name_mismatch.keys["server-name"])
            text += f"; its client reaches {name_mismatch.component}"
            text += f" but expects the certificate of {expected}: bad certificate"
        cited_rows = (*crashes[:2], name_mismatch, past_terms[-1].start_row)
        yield build_finding("client-fault", "kubernetes-api", text, crashes, *cited_rows)


def _count_endpoints(row: EvidenceRow) -> int:
    """Return the number of etcd endpoints that an API server is configured with."""
    endpoints = row.keys.get("endpoints", ())
    return len(endpoints.strip("[]").replace(",", " ").split() if isinstance(endpoints, str) else endpoints)


def _is_server_name_mismatch(evidence: Evidence, row: EvidenceRow) -> bool:
    """Return whether a client connected to one member with the TLS server name of another."""
    if not row.keys.get("server-name"):
        return False
    expected = evidence.resolve_name(row.keys["server-name"])
    address = evidence.names.find_address(row.component)
    return expected != row.component and (not is_address(expected) or expected != address)


def detect_single_api_server_failures(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect one API server failing while others keep running. Clients with several endpoints barely notice.

    API servers without logs are not reported as running, because they may have failed too.
    """
    last_logged = {row.component: row.t_hi for row in evidence.rows if _is_api_server_row(row)}
    for rows in split_bursts(
        deduplicate_rows(filter(_is_api_server_row, evidence.select("unhealthy", "crash")))
    ):
        machine, *others = {row.component for row in rows}
        _, failure_end = get_time_span(rows)
        running_servers = sorted(
            name
            for name, time in last_logged.items()
            if failure_end and time > failure_end[0] and name != machine
        )
        if running_servers and not others:
            text = f"the API server on {machine} failed, but kept running on {join_names(running_servers)}"
            yield build_finding("unhealthy", "kubernetes-api", text, rows, end=rows.open_end)


def _is_api_server_row(row: EvidenceRow) -> bool:
    return row.actor == "kube-apiserver" or str(row.keys.get("name", "")).startswith("kube-apiserver-")
