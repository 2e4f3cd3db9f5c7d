"""Detect Vault servers that stay sealed or uninitialized."""

from __future__ import annotations

import math
import re
from collections.abc import Iterator
from dataclasses import replace

from meshlab.incident.detect.bursts import RESTART_S, bursts, finding, subject
from meshlab.incident.detect.formatting import at, first
from meshlab.incident.detect.interface import Evidence, Finding, as_said, distinct, gap, places
from meshlab.incident.detect.vault.pods import called
from meshlab.incident.store.rows import ordered

_JOINS = re.compile(r"\bjoin\b")
"""Matches any attempt to join a cluster, successful or not."""


def empty(evidence: Evidence) -> Iterator[Finding]:
    """Detect servers without Vault data, if no other server is seen to have any. They are new or have lost it.

    A joining server is also empty until it receives a snapshot from an unsealed one, so joins are excluded.
    """
    rows = distinct(row for row in evidence.of("sealed") if row.actor == "vault" and row.keys.get("empty"))
    other_rows = [row for row in evidence.rows if row.actor == "vault" and not row.keys.get("empty")]
    # A server that was unsealed before it became empty has lost its data, so its history does not excuse it.
    unsealed = [row for row in other_rows if row.kind == "unsealed" and row.dated]
    for name, burst in bursts(ordered([*rows, *unsealed]), subject, math.inf, ("unsealed",)):
        if burst[0].dated and not burst.recovery and name in map(subject, unsealed):
            rows = [row for row in rows if subject(row) != name] + burst
            other_rows = [
                row for row in other_rows if not (subject(row) == name and gap(row, burst[0])[0] > RESTART_S)
            ]
    is_joining = any(
        row.keys.get("leader_addr") or row.kind == "snapshot" or _JOINS.search(row.text) for row in other_rows
    )
    if not rows or is_joining or any(row.kind in ("unsealed", "healthy", "election") for row in other_rows):
        return
    names = sorted({row.component for row in rows})
    text = first([called(evidence, name) for name in names])
    text += (
        f" {'holds' if len(names) == 1 else 'hold'} no Vault data: it was never initialized or has been lost"
    )
    yield finding("uninitialized", names[0] if len(names) == 1 else "vault", text, rows)


def sealed(evidence: Evidence) -> Iterator[Finding]:
    """Detect servers that are sealed for minutes, or until the logs end. They run but serve no requests.

    Sealing during shutdown is ignored, and so is a new server with nothing to unseal.
    """
    end_kinds = ("unsealed", "healthy", "started", "stopped", "state")
    events = []
    previous_kind: dict[str, str] = {}
    for row in as_said(evidence.of("sealed", *end_kinds, by="vault")):
        ignored = row.keys.get("empty") or (row.kind == "state" and "sealed" not in row.keys)
        if not ignored and (previous_kind.get(row.component), row.kind) != ("stopped", "sealed"):
            previous_kind[row.component] = row.kind
            events.append(row)
    for name, rows in bursts(events, subject, math.inf, end_kinds):
        if not rows.transient:
            status = (
                f"was sealed{at(rows.recovery, 'until')}"
                if rows.recovery
                else "is sealed, and the logs show no later unseal"
            )
            detected = finding(
                "sealed", name, f"{called(evidence, name)} {status}", rows, proof=places(rows[:1])
            )
            restarted = rows.recovery and rows.recovery.kind in ("started", "stopped")
            yield replace(detected, recovery="") if restarted else detected
