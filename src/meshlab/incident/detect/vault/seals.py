"""Servers of Vault that stay sealed: because nobody unsealed them, or because what should do so is not reached."""

from __future__ import annotations

import re
from collections.abc import Iterator

from meshlab.incident.detect.interface import (
    Evidence,
    Finding,
    as_said,
    distinct,
    moment,
    places,
    span,
)
from meshlab.incident.detect.vault.pods import called
from meshlab.incident.detect.words import first
from meshlab.incident.store.rows import Row
from meshlab.model.states import State

_JOINS = re.compile(r"\bjoin\b")
"""What a server says of its way into the cluster, whether it gets there or not."""


def empty(evidence: Evidence) -> Iterator[Finding]:
    """Servers that hold no data of Vault, where no other one is seen to hold any: new ones, or ones that lost theirs.

    A server that joins is empty too, until it has joined; then another one is open. It gets a snapshot of
    what the others hold first.
    """
    rows = distinct(row for row in evidence.of("sealed") if row.actor == "vault" and row.keys.get("empty"))
    told = [row for row in evidence.rows if row.actor == "vault" and not row.keys.get("empty")]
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
    start, _ = span(rows)
    component = names[0] if len(names) == 1 else "vault"
    yield Finding("sealed", component, text, start, None, State.SEALED, places(rows), "uninitialized")


def sealed(evidence: Evidence) -> Iterator[Finding]:
    """Servers that are sealed when they are last heard of: they run, and answer nothing until people unseal them.

    A server also seals itself when it is stopped, and one that is new has nothing to unseal: those are no findings.
    """
    last: dict[str, Row] = {}
    for row in as_said(evidence.of("sealed", "unsealed", "healthy", "started", "stopped", "state")):
        if (
            row.actor != "vault"
            or row.keys.get("empty")
            or (row.kind == "state" and "sealed" not in row.keys)
        ):
            continue
        before = last.get(row.component)
        if row.kind != "sealed" or before is None or before.kind not in ("sealed", "stopped"):
            last[row.component] = row
    rows = {name: row for name, row in sorted(last.items()) if row.kind == "sealed"}
    for name, row in rows.items():
        text = f"{called(evidence, name)} is sealed, and the logs show no later unseal"
        yield Finding("sealed", name, text, moment(row), None, State.SEALED, places([row]))
