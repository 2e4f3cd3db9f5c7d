"""API servers of Kubernetes that are away while etcd serves, or while others of them go on."""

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
    """API servers that cannot use etcd although it serves: the fault is in how they connect, not in etcd's quorum.

    A client of etcd before 3.4 checked the certificate of whichever member it reached against the name of its first
    endpoint (kubernetes/kubernetes#72102): while that member is down, every other one is refused. Where etcd has no
    leader, API servers are away for that reason, and this says nothing.
    """
    for crashes in split(row for row in evidence.of("crash", by="kube-apiserver") if row.keys.get("cause")):
        end = (span(crashes)[1] or UNKNOWN)[1]
        led = [term for term in terms(evidence) if term.since.t_lo < end]
        lost = evidence.of("leader-lost", "no-leader", "no-quorum", by="etcd")
        if not led or any(led[-1].since.time < row.time < end + BURST_GAP_S for row in lost):
            continue
        text = f"kube-apiserver on {joined(sorted(set(map(subject, crashes))))} cannot connect to etcd,"
        text += f" although {led[-1].leader} is its leader (term {led[-1].number})"
        links = (row for row in evidence.of("peer-lost", "peer-back", by="etcd") if row.t_lo < end)
        heard = {evidence.name(row.keys["peer"]): row.kind for row in links if row.keys.get("peer")}
        if count := voters(evidence) or max(map(_endpoints, crashes)):
            text += f"; {margin(count, list(heard.values()).count('peer-lost'))}"
        refused = (row for row in evidence.around(crashes, "certificate") if row.keys.get("remote"))
        misnamed = next(
            (row for row in refused if row.keys.get("server-name") and _is_other(evidence, row)), None
        )
        if misnamed:
            asked = evidence.name(misnamed.keys["server-name"])
            text += f"; its client reaches {misnamed.component} but expects the certificate of {asked}: bad certificate"
        yield finding("client-fault", "kubernetes-api", text, crashes, *crashes[:2], misnamed, led[-1].since)


def _endpoints(row: Row) -> int:
    """Gives how many members of etcd an API server was told of."""
    told = row.keys.get("endpoints", ())
    return len(told.strip("[]").replace(",", " ").split() if isinstance(told, str) else told)


def _is_other(evidence: Evidence, row: Row) -> bool:
    """Tells whether a client that reached one member asked for the name of another."""
    asked = evidence.name(row.keys["server-name"])
    own = evidence.names.address(row.component)
    return asked != row.component and (not is_address(asked) or asked != own)


def one_api_server(evidence: Evidence) -> Iterator[Finding]:
    """One API server that failed while others went on: clients that know more than one notice little.

    An API server of which the evidence has no line may have failed as well: of that one nothing is said.
    """
    heard = {row.component: row.t_hi for row in evidence.rows if _of_api_server(row)}
    for rows in split(distinct(filter(_of_api_server, evidence.of("unhealthy", "crash")))):
        (machine, *others), (_, last) = {row.component for row in rows}, span(rows)
        well = sorted(name for name, time in heard.items() if last and time > last[0] and name != machine)
        if well and not others:
            text = f"the API server on {machine} failed, but kept running on {joined(well)}"
            yield finding("unhealthy", "kubernetes-api", text, rows, end=rows.open_end)


def _of_api_server(row: Row) -> bool:
    return row.actor == "kube-apiserver" or str(row.keys.get("name", "")).startswith("kube-apiserver-")
