"""Detect Kubernetes API servers that fail while etcd or the other API servers are healthy."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.incident.catalogue.interface import BURST_GAP_S
from meshlab.incident.detect.bursts import finding, split, subject
from meshlab.incident.detect.etcd.configuration import margin, voters
from meshlab.incident.detect.etcd.leaders import terms
from meshlab.incident.detect.formatting import joined
from meshlab.incident.detect.interface import UNKNOWN, Evidence, Finding, distinct, span
from meshlab.incident.parse.names import is_address
from meshlab.incident.store.rows import Row


def client_fault(evidence: Evidence) -> Iterator[Finding]:
    """Detect API servers that cannot connect to etcd although it has a leader.

    Before 3.4, the etcd client verified every member's certificate against the name of its first endpoint
    (kubernetes/kubernetes#72102). While that member is down, the client rejects all the others.
    """
    for crashes in split(row for row in evidence.of("crash", by="kube-apiserver") if row.keys.get("cause")):
        end = (span(crashes)[1] or UNKNOWN)[1]
        past_terms = [term for term in terms(evidence) if term.since.t_lo < end]
        lost = evidence.of("leader-lost", "no-leader", "no-quorum", by="etcd")
        if not past_terms or any(past_terms[-1].since.time < row.time < end + BURST_GAP_S for row in lost):
            continue
        text = f"kube-apiserver on {joined(sorted(set(map(subject, crashes))))} cannot connect to etcd,"
        text += f" although {past_terms[-1].leader} is its leader (term {past_terms[-1].number})"
        links = (row for row in evidence.of("peer-lost", "peer-back", by="etcd") if row.t_lo < end)
        peer_states = {evidence.name(row.keys["peer"]): row.kind for row in links if row.keys.get("peer")}
        if count := voters(evidence) or max(map(_endpoints, crashes)):
            text += f"; {margin(count, list(peer_states.values()).count('peer-lost'))}"
        refused = (row for row in evidence.around(crashes, "certificate") if row.keys.get("remote"))
        misnamed = next(
            (row for row in refused if row.keys.get("server-name") and _is_other(evidence, row)), None
        )
        if misnamed:
            expected = evidence.name(misnamed.keys["server-name"])
            text += (
                f"; its client reaches {misnamed.component} but "
                f"expects the certificate of {expected}: bad certificate"
            )
        yield finding(
            "client-fault", "kubernetes-api", text, crashes, *crashes[:2], misnamed, past_terms[-1].since
        )


def _endpoints(row: Row) -> int:
    """Return the number of etcd endpoints that an API server is configured with."""
    endpoints = row.keys.get("endpoints", ())
    return len(endpoints.strip("[]").replace(",", " ").split() if isinstance(endpoints, str) else endpoints)


def _is_other(evidence: Evidence, row: Row) -> bool:
    """Return whether a client connected to one member with the TLS server name of another."""
    expected = evidence.name(row.keys["server-name"])
    address = evidence.names.address(row.component)
    return expected != row.component and (not is_address(expected) or expected != address)


def one_api_server(evidence: Evidence) -> Iterator[Finding]:
    """Detect one API server failing while others keep running. Clients with several endpoints barely notice.

    API servers without logs are not reported as running, because they may have failed too.
    """
    last_logged = {row.component: row.t_hi for row in evidence.rows if _of_api_server(row)}
    for rows in split(distinct(filter(_of_api_server, evidence.of("unhealthy", "crash")))):
        machine, *others = {row.component for row in rows}
        _, last = span(rows)
        running = sorted(
            name for name, time in last_logged.items() if last and time > last[0] and name != machine
        )
        if running and not others:
            text = f"the API server on {machine} failed, but kept running on {joined(running)}"
            yield finding("unhealthy", "kubernetes-api", text, rows, end=rows.open_end)


def _of_api_server(row: Row) -> bool:
    return row.actor == "kube-apiserver" or str(row.keys.get("name", "")).startswith("kube-apiserver-")
