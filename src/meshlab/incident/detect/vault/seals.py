"""Servers of Vault that stay sealed: because nobody unsealed them, or because what should do so is not reached."""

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
"""What a server says of its way into the cluster, whether it gets there or not."""


def empty(evidence: Evidence) -> Iterator[Finding]:
    """Servers that hold no data of Vault, where no other one is seen to hold any: new ones, or ones that lost theirs.

    A server that joins is empty too, until it has joined; then another one is open. It gets a snapshot of
    what the others hold first.
    """
    rows = distinct(row for row in evidence.of("sealed") if row.actor == "vault" and row.keys.get("empty"))
    told = [row for row in evidence.rows if row.actor == "vault" and not row.keys.get("empty")]
    # A server that was unsealed before it became empty has lost its data, so its history does not excuse it.
    unsealed = [row for row in told if row.kind == "unsealed" and row.dated]
    for name, burst in bursts(ordered([*rows, *unsealed]), subject, math.inf, ("unsealed",)):
        if burst[0].dated and not burst.recovery and name in map(subject, unsealed):
            rows = [row for row in rows if subject(row) != name] + burst
            told = [row for row in told if not (subject(row) == name and gap(row, burst[0])[0] > RESTART_S)]
    joins = any(
        row.keys.get("leader_addr") or row.kind == "snapshot" or _JOINS.search(row.text) for row in told
    )
    if not rows or joins or any(row.kind in ("unsealed", "healthy", "election") for row in told):
        return
    names = sorted({row.component for row in rows})
    text = first([called(evidence, name) for name in names])
    text += (
        f" {'holds' if len(names) == 1 else 'hold'} no Vault data: it was never initialized or has been lost"
    )
    yield finding("uninitialized", names[0] if len(names) == 1 else "vault", text, rows)


def sealed(evidence: Evidence) -> Iterator[Finding]:
    """Servers that are sealed for minutes, or until the logs end: they run, and answer nothing until they are unsealed.

    A server also seals itself when it is stopped, and one that is new has nothing to unseal: those are no findings.
    """
    ends = ("unsealed", "healthy", "started", "stopped", "state")
    events = []
    before: dict[str, str] = {}
    for row in as_said(evidence.of("sealed", *ends, by="vault")):
        ignored = row.keys.get("empty") or (row.kind == "state" and "sealed" not in row.keys)
        if not ignored and (before.get(row.component), row.kind) != ("stopped", "sealed"):
            before[row.component] = row.kind
            events.append(row)
    for name, rows in bursts(events, subject, math.inf, ends):
        if not rows.transient:
            how = (
                f"was sealed{at(rows.recovery, 'until')}"
                if rows.recovery
                else "is sealed, and the logs show no later unseal"
            )
            one = finding("sealed", name, f"{called(evidence, name)} {how}", rows, proof=places(rows[:1]))
            restarted = rows.recovery and rows.recovery.kind in ("started", "stopped")
            yield replace(one, recovery="") if restarted else one
