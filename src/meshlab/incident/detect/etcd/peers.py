"""Members of etcd that the others do not reach any more, and whether etcd goes on without them."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator

from meshlab.incident.detect.etcd.configuration import margin, voters
from meshlab.incident.detect.etcd.leaders import terms
from meshlab.incident.detect.interface import Evidence, Finding, as_said, places, span
from meshlab.incident.detect.words import joined
from meshlab.incident.store.rows import Row
from meshlab.model.states import State

SCRAPES_S = 60.0
"""Targets are read at moments of their own, by default once a minute."""
_DISCONNECTED = "etcd_network_disconnected_peers_total"


def unreached(evidence: Evidence) -> Iterator[Finding]:
    """Members that every other member lost and that none found again, with what is left.

    That etcd goes on is said only where a leader was elected after the loss: that takes more than half of the votes.
    How many are left is not known from one member that may itself be cut off.
    Why they are away this does not tell: their machines may be down, stopped, or only not reached from there.
    """
    last: dict[str, dict[str, Row]] = defaultdict(dict)
    first: dict[str, Row] = {}
    for row in evidence.of("peer-lost", "peer-back"):
        if row.actor != "etcd" or not row.dated or not row.keys.get("peer"):
            continue
        peer = evidence.name(row.keys["peer"])
        if row.kind == "peer-lost":
            first.setdefault(peer, row)
        else:  # whoever reaches it proves that it was there: not all say so, and they may have restarted
            first.pop(peer, None)
        last[peer][row.component] = row
    # The last change counts: who was removed may be back.
    changed = {
        evidence.name(row.keys["member"]): row.keys["change"]
        for row in as_said(evidence.of("membership"))
        if row.keys.get("change") and row.keys.get("member")
    }
    strangers = {name for name, change in changed.items() if change in ("returned", "removed", "refused")}
    away = {
        peer: list(said.values())
        for peer, said in last.items()
        if peer not in strangers and all(row.kind == "peer-lost" for row in said.values())
    }
    away = {peer: rows for peer, rows in away.items() if not _speaks(evidence, peer, first[peer])}
    if not away:
        return
    names = sorted(away)
    rows = [first[name] for name in names]
    start, _ = span(rows)
    reporters = sorted({row.component for said in away.values() for row in said})
    text = f"{joined(reporters)} lost contact with etcd on {joined(names)}"
    led = [term for term in terms(evidence) if term.since.time > max(row.time for row in rows)]
    if led:
        leader = f"{led[-1].leader} has been leader since (term {led[-1].number})"
        text += f"; {leader}"
    count = voters(evidence)
    if count and (led or len(reporters) > count // 2):
        text += f"; {margin(count, len(names))}"
    proof = places([*rows, *(term.since for term in led[-1:])])
    yield Finding(
        "peer-lost", names[0] if len(names) == 1 else "etcd", text, start, None, State.DEGRADED, proof
    )


def by_metrics(evidence: Evidence) -> Iterator[Finding]:
    """Members that Prometheus ceased to read at the time at which others lost a peer, or saw another leader.

    That it reads none alone may be its own trouble. Where logs of etcd tell of lost peers, they say it better.
    """
    if any(row.actor == "etcd" for row in evidence.of("peer-lost")):
        return
    measured = [row for row in evidence.rows if row.actor == "prometheus" and row.dated]
    members = {row.keys["target"] for row in measured if str(row.keys.get("metric")).startswith("etcd_")}
    up = [row for row in measured if row.keys.get("metric") == "up" and row.keys["target"] in members]
    noticed = [row for row in measured if row.kind in ("peer-lost", "leader-known")]
    born: dict[str, Row] = {}
    for row in measured:
        if row.keys.get("metric") == _DISCONNECTED:
            born.setdefault(row.keys["series"], row)
    read = [row for row in up if row.keys.get("value")]
    # A counter with labels is not there until it counts one: it is never seen to rise from 0.
    noticed += [
        row
        for row in born.values()
        if any(one.keys["target"] == row.keys["target"] and one.time < row.time for one in read)
    ]
    for lost in (row for row in up if row.keys.get("first") == 1 and row.keys.get("low") == 0):
        target = lost.keys["target"]
        others = [
            row for row in noticed if row.keys["target"] != target and abs(row.time - lost.time) <= SCRAPES_S
        ]
        if not others:
            continue
        back = any(row.keys["target"] == target and row.time >= lost.time for row in read)
        text = f"scrapes of etcd on {lost.component} began to fail when"
        text += f" {joined(sorted({row.component for row in others}))} lost a peer or saw a leader change"
        start, last = (lost.t_lo - SCRAPES_S, lost.t_hi), lost.time + lost.took
        end = (last - SCRAPES_S, last + SCRAPES_S) if back else None
        yield Finding("peer-lost", lost.component, text, start, end, State.DEGRADED, places([lost, *others]))


def _speaks(evidence: Evidence, machine: str, lost: Row) -> bool:
    """Tells whether the log of a member's own etcd goes on after the others lost it."""
    return any(row.actor == "etcd" and row.dated and row.t_lo > lost.t_hi for row in evidence.about(machine))
