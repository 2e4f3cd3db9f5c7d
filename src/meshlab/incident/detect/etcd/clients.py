"""What clients of etcd are told by it, or by the API server before it: often all that a person has saved."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.incident.detect.interface import Evidence, Finding, distinct, places, span
from meshlab.incident.detect.values import number
from meshlab.incident.detect.words import times
from meshlab.model.states import State

REPEATED = 2
"""One request that etcd did not answer in time tells of a change of its leader at most."""


def unserved(evidence: Evidence) -> Iterator[Finding]:
    """Requests that etcd itself gave up, because too few members took them: it runs, and agrees on nothing.

    Its disk may be slow as well: what its members say tells that better, and then this is what came of it.
    """
    rows = [row for row in distinct(evidence.of("timeout", "no-leader")) if row.keys.get("mute")]
    if len(rows) < REPEATED:
        return
    text = f"etcd gave up requests ({times(len(rows))}: {rows[0].keys['mute']})"
    text += ": nobody leads it, or too few members answer in time"
    start, end = span(rows)
    yield Finding("no-leader", "etcd", text, start, end, State.DEGRADED, places(rows), "etcd-mute")


def ahead(evidence: Evidence) -> Iterator[Finding]:
    """Clients that ask the API for versions that it does not have yet.

    They have seen them before somebody restored etcd from a snapshot; or another API server is ahead of this one.
    """
    rows = [row for row in distinct(evidence.of("client-fault")) if row.keys.get("wanted")]
    if not rows:
        return
    last = max(rows, key=lambda row: number(row, "wanted"))
    text = (
        f"clients wait for version {number(last, 'wanted'):.0f}, and the API has {number(last, 'newest'):.0f}"
    )
    text += (
        f" at most ({times(len(rows))}): etcd was restored to an older state, or an API server lags behind"
    )
    start, end = span(rows)
    yield Finding(
        "client-fault", "kubernetes-api", text, start, end, State.DEGRADED, places(rows), "revision-back"
    )
