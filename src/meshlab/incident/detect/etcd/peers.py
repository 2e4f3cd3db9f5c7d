"""Members of etcd that the others do not reach any more, and whether etcd goes on without them."""

from __future__ import annotations

import math
from collections.abc import Iterator

from meshlab.incident.detect.bursts import bursts, concurrent, finding, merged, subject
from meshlab.incident.detect.etcd.configuration import margin, voters
from meshlab.incident.detect.etcd.leaders import terms
from meshlab.incident.detect.formatting import at, joined
from meshlab.incident.detect.interface import Evidence, Finding, as_said, places
from meshlab.incident.store.rows import Row
from meshlab.model.states import State

SCRAPES_S = 60.0
"""Targets are read at moments of their own, by default once a minute."""
_DISCONNECTED = "etcd_network_disconnected_peers_total"


def unreached(evidence: Evidence) -> Iterator[Finding]:
    """Members that the others lost, for minutes or until the logs end, with what is left.

    That etcd goes on is said only where a leader was elected after the loss: that takes more than half of the votes.
    How many are left is not known from one member that may itself be cut off.
    Why they are away this does not tell: their machines may be down, stopped, or only not reached from there.
    """
    logged = [
        row for row in evidence.of("peer-lost", "peer-back", by="etcd") if row.dated and row.keys.get("peer")
    ]

    def peer(row: Row) -> str:
        return evidence.name(row.keys["peer"])

    latest = {(peer(row), row.component): row.kind for row in logged}
    reached = {name for (name, _), kind in latest.items() if kind == "peer-back"}
    # The last change counts: who was removed may be back.
    changed = {
        evidence.name(row.keys["member"]): row.keys["change"]
        for row in as_said(evidence.of("membership"))
        if row.keys.get("change") and row.keys.get("member")
    }
    strangers = {name for name, change in changed.items() if change in ("returned", "removed", "refused")}
    lost = (
        rows
        for name, rows in bursts(logged, peer, math.inf, ("peer-back",))
        if not rows.transient and name not in strangers
        if rows.recovery or not (name in reached or _speaks(evidence, name, rows[0]))
    )
    count = voters(evidence)
    elections = terms(evidence)
    for periods in concurrent(lost):
        rows = merged(periods)
        onsets = [one[0] for one in periods]
        names = sorted(set(map(peer, onsets)))
        reporters = sorted(set(map(subject, rows)))
        text = f"{joined(reporters)} lost contact with etcd on {joined(names)}"
        led = [term for term in elections if onsets[-1].time < term.since.time and not rows.recovery]
        text += f"; {led[-1].leader} has been leader since (term {led[-1].number})" if led else ""
        if rows.recovery:
            text += at(rows.recovery, "until")
        elif count and (led or len(reporters) > count // 2):
            text += f"; {margin(count, len(names))}"
        proof = places([*onsets, *(term.since for term in led[-1:])])
        yield finding("peer-lost", names[0] if len(names) == 1 else "etcd", text, rows, proof=proof)


def by_metrics(evidence: Evidence) -> Iterator[Finding]:
    """Members that Prometheus ceased to read at the time at which others lost a peer, or saw another leader.

    That it reads none alone may be its own trouble. Where logs of etcd tell of lost peers, they say it better.
    """
    measured = [row for row in evidence.rows if row.actor == "prometheus" and row.dated]
    members = {row.keys["target"] for row in measured if str(row.keys.get("metric")).startswith("etcd_")}
    up = [row for row in measured if row.keys.get("metric") == "up" and row.keys["target"] in members]
    noticed = [row for row in measured if row.kind in ("peer-lost", "leader-known")]
    counters = (row for row in reversed(measured) if row.keys.get("metric") == _DISCONNECTED)
    born = {row.keys["series"]: row for row in counters}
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
        if not others or evidence.around([lost], "peer-lost", by="etcd"):
            continue
        back = any(row.keys["target"] == target and row.time >= lost.time for row in read)
        text = f"scrapes of etcd on {lost.component} began to fail when"
        text += f" {joined(sorted({row.component for row in others}))} lost a peer or saw a leader change"
        start = (lost.t_lo - SCRAPES_S, lost.t_hi)
        last = lost.time + lost.took
        end = (last - SCRAPES_S, last + SCRAPES_S) if back else None
        yield Finding("peer-lost", lost.component, text, start, end, State.DEGRADED, places([lost, *others]))


def _speaks(evidence: Evidence, machine: str, lost: Row) -> bool:
    """Tells whether the log of a member's own etcd goes on after the others lost it."""
    return any(row.actor == "etcd" and row.dated and row.t_lo > lost.t_hi for row in evidence.about(machine))
