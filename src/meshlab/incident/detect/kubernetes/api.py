"""API servers of Kubernetes that are away while etcd serves, or while others of them go on."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator

from meshlab.incident.detect.etcd.configuration import margin, voters
from meshlab.incident.detect.etcd.leaders import terms
from meshlab.incident.detect.interface import (
    Evidence,
    Finding,
    distinct,
    moment,
    places,
    span,
)
from meshlab.incident.detect.words import first, joined, short, times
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
    text = f"kube-apiserver on {joined(machines)} cannot use etcd, though etcd serves: {led[-1].leader} leads"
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
        text += f"; its client reaches {misnamed[0].component} and wants the certificate of {asked}: bad certificate"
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
    _, last = span(rows)
    well = {one.component for one in evidence.rows if _of_api_server(one) and last and one.t_hi > last[0]} - {
        machine
    }
    if well:
        text = f"the API server of {machine} failed, and that of {joined(sorted(well))} went on"
        yield Finding(
            "unhealthy", "kubernetes-api", text, moment(rows[0]), None, State.DEGRADED, places(rows)
        )


def _of_api_server(row: Row) -> bool:
    return row.actor == "kube-apiserver" or str(row.keys.get("name", "")).startswith("kube-apiserver-")


def webhooks(evidence: Evidence) -> Iterator[Finding]:
    """Webhooks that do not answer the API server, which asks them before it writes.

    What they are asked for waits for up to 30 s each time, or is refused. One that is asked for leases too holds up the
    controllers that would start its own pods anew: a circle that only people end (kubernetes/kubernetes#107678).
    """
    rows = [row for row in distinct(evidence.rows) if row.keys.get("webhook")]
    if not rows:
        return
    names = sorted({str(row.keys["webhook"]) for row in rows})
    why = sorted({str(row.keys["why"]) for row in rows if row.keys.get("why")})
    text = f"{first(names)} {'does' if len(names) == 1 else 'do'} not answer the API server as"
    text += f" {'a webhook' if len(names) == 1 else 'webhooks'} ({times(len(rows))}{f': {first(why)}' * bool(why)})"
    start, end = span(rows)
    yield Finding("webhook", "kubernetes-api", text, start, end, State.DEGRADED, places(rows))


def overloaded(evidence: Evidence) -> Iterator[Finding]:
    """An API that turns requests away with 429, as when all its clients try again at once; a single one is usual."""
    rows = [row for row in distinct(evidence.rows) if row.keys.get("busy")]
    if len(rows) > 2:
        who = sorted({row.component or row.actor or "a client" for row in rows})
        text = f"the API has too many requests, and turns those of {first(who)} away ({times(len(rows))})"
        start, end = span(rows)
        yield Finding(
            "unhealthy", "kubernetes-api", text, start, end, State.DEGRADED, places(rows), "overload"
        )


def unanswered(evidence: Evidence) -> Iterator[Finding]:
    """An address of the API where nobody listens or answers: the server is down, or who passes requests on to it."""
    of: dict[tuple[str, str], list[Row]] = defaultdict(list)
    for row in distinct(evidence.of("lease")):
        if row.keys.get("failure") in ("refused", "timeout") and row.keys.get("dialled"):
            of[str(row.keys["dialled"]), str(row.keys["failure"])].append(row)
    for (address, how), rows in sorted(of.items()):
        who = sorted({row.component or row.actor for row in rows})
        text = f"the API at {address} {'refuses connections' if how == 'refused' else 'does not answer'}:"
        text += f" {first(who)} cannot renew {'its lease' if len(who) == 1 else 'their leases'} ({times(len(rows))})"
        start, end = span(rows)
        yield Finding(how, "kubernetes-api", text, start, end, State.DEGRADED, places(rows), "api-away")


def without_lease(evidence: Evidence) -> Iterator[Finding]:
    """Controllers of the control plane that could not renew the lease by which they lead: they end, and begin anew."""
    of: dict[str, list[Row]] = defaultdict(list)
    for row in distinct(evidence.of("lease")):
        if row.severity in ("error", "critical") and row.actor != "kubelet":
            of[row.component or row.actor or "a controller"].append(row)
    for name, rows in sorted(of.items()):
        ended = any(row.severity == "critical" for row in rows)
        text = f"{name} could not renew its lease{' and ended' * ended} ({times(len(rows))})"
        start, end = span(rows)
        yield Finding("lease", name, text, start, end, State.DEGRADED, places(rows), "leads-no-more")


def strangers(evidence: Evidence) -> Iterator[Finding]:
    """Programs that the API does not know: they show no certificate or token, or one that it does not take any more.

    So it is after its authority was replaced, and for a node whose certificate was not renewed in time. The log of the
    API server says which it is.
    """
    of: dict[str, list[Row]] = defaultdict(list)
    for row in distinct(evidence.of("unhealthy", "lease")):
        if row.keys.get("stranger"):
            of[row.component or row.actor or "a client"].append(row)
    for name, rows in sorted(of.items()):
        text = f"the API does not know who {name} is ({times(len(rows))}): {short(rows[0].text, 160)}"
        start, end = span(rows)
        yield Finding("unhealthy", name, text, start, end, State.DEGRADED, places(rows), "unknown-client")
