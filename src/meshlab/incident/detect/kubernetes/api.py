"""API servers of Kubernetes that are away while etcd serves, or while others of them go on."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator

from meshlab.incident.detect.etcd.configuration import margin, voters
from meshlab.incident.detect.etcd.leaders import terms
from meshlab.incident.detect.interface import (
    Evidence,
    Finding,
    bursts,
    distinct,
    moment,
    places,
    span,
)
from meshlab.incident.detect.words import joined
from meshlab.incident.parse.names import is_address
from meshlab.incident.store.rows import Row
from meshlab.model.states import State


def client_fault(evidence: Evidence) -> Iterator[Finding]:
    """API servers that cannot use etcd although it serves: the fault is in how they connect, not in etcd's quorum.

    A client of etcd before 3.4 checked the certificate of whichever member it reached against the name of its first
    endpoint (kubernetes/kubernetes#72102): while that member is down, every other one is refused. Where etcd has no
    leader, API servers are away for that reason, and this says nothing.
    """
    crashes = [row for row in evidence.of("crash") if row.actor == "kube-apiserver" and row.keys.get("cause")]
    if not crashes:
        return
    start, end = span(crashes)
    led = [term for term in terms(evidence) if end is None or term.since.t_lo < end[1]]
    lost = [
        row
        for row in evidence.of("leader-lost", "no-leader", "no-quorum")
        if row.actor == "etcd" and row.dated
    ]
    if not led or any(row.time > led[-1].since.time for row in lost):
        return
    machines = sorted({row.component for row in crashes})
    text = f"kube-apiserver on {joined(machines)} cannot connect to etcd, although {led[-1].leader} is its leader"
    text += f" (term {led[-1].number})"
    heard = {
        evidence.name(row.keys["peer"]): row.kind
        for row in evidence.of("peer-lost", "peer-back")
        if row.actor == "etcd" and row.keys.get("peer")
    }
    away = {peer for peer, last in heard.items() if last == "peer-lost"}
    count = voters(evidence) or max(map(_endpoints, crashes), default=0)
    if count:
        text += f"; {margin(count, len(away))}"
    refused = [
        row for row in evidence.of("certificate") if row.keys.get("remote") and row.keys.get("server-name")
    ]
    misnamed = [row for row in refused if _is_other(evidence, row)]
    if misnamed:
        asked = evidence.name(misnamed[0].keys["server-name"])
        text += f"; its client reaches {misnamed[0].component} but expects the certificate of {asked}: bad certificate"
    proof = places([*crashes[:2], *misnamed[:1], led[-1].since, *crashes])
    component = "kubernetes-api"
    yield Finding("client-fault", component, text, start, None, State.DEGRADED, proof)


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
    failed: dict[str, list[Row]] = defaultdict(list)
    for row in distinct(evidence.of("unhealthy", "crash")):
        if _of_api_server(row):
            failed[row.component].append(row)
    if len(failed) != 1:
        return
    ((machine, rows),) = failed.items()
    rows = bursts(rows)[-1]
    _, last = span(rows)
    well = {one.component for one in evidence.rows if _of_api_server(one) and last and one.t_hi > last[0]} - {
        machine
    }
    if well:
        text = f"the API server on {machine} failed, but kept running on {joined(sorted(well))}"
        yield Finding(
            "unhealthy", "kubernetes-api", text, moment(rows[0]), None, State.DEGRADED, places(rows)
        )


def _of_api_server(row: Row) -> bool:
    return row.actor == "kube-apiserver" or str(row.keys.get("name", "")).startswith("kube-apiserver-")
