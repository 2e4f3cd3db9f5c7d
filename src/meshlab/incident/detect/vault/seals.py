"""Servers of Vault that stay sealed: because nobody unsealed them, or because what should do so is not reached."""

from __future__ import annotations

import re
from collections import defaultdict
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
from meshlab.incident.detect.words import first, short, times
from meshlab.incident.store.rows import Row
from meshlab.model.states import State

_JOINS = re.compile(r"\bjoin\b")
"""What a server says of its way into the cluster, whether it gets there or not."""


def keeper_away(evidence: Evidence) -> Iterator[Finding]:
    """Servers that unseal themselves with a key of another service (a KMS, another Vault), and do not get it.

    They do not open when they start; one that is open goes on, as it needs the service only for new keys. Shares of the
    key are of no use to them: what people hold are recovery keys.
    """
    of: dict[str, list[Row]] = defaultdict(list)
    for row in distinct(
        evidence.of("crash", "sealed", "unhealthy", "timeout", "dns", "refused", "certificate")
    ):
        if row.actor == "vault" and row.keys.get("keeper"):
            of[row.component].append(row)
    if not of:
        return
    rows = [row for some in of.values() for row in some]
    names = [called(evidence, name) for name in sorted(of)]
    text = f"{first(names)} {'does' if len(of) == 1 else 'do'} not get the key that unseals"
    text += f" {'it' if len(of) == 1 else 'them'}: the service that keeps it refuses, or is not reached"
    text += f" ({times(len(rows))}): {short(str(rows[-1].keys.get('error') or rows[-1].text))}"
    start, _ = span(rows)
    component = next(iter(of)) if len(of) == 1 else "vault"
    yield Finding("sealed", component, text, start, None, State.SEALED, places(rows), "keeper-away")


def foreign(evidence: Evidence) -> Iterator[Finding]:
    """Servers whose data the keys do not fit: they are those of another initialization, or a share was a wrong one.

    So ends who initializes a second server where it should have joined the first, or gives Vault the storage of another
    one (hashicorp/vault#3140, #16542).
    """
    of: dict[str, list[Row]] = defaultdict(list)
    for row in distinct(evidence.of("sealed")):
        if row.keys.get("foreign") or row.keys.get("foreign_"):
            of[row.component].append(row)
    for name, rows in sorted(of.items()):
        text = f"the keys that {called(evidence, name)} was given do not fit the data that it holds"
        text += f" ({times(len(rows))}): {short(rows[-1].text)}"
        start, _ = span(rows)
        yield Finding("sealed", name, text, start, None, State.SEALED, places(rows), "other-keys")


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
    text += f" {'holds' if len(names) == 1 else 'hold'} no data of Vault: never initialized, or lost"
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
        text = f"{called(evidence, name)} is sealed, and is not seen to be opened again"
        yield Finding("sealed", name, text, moment(row), None, State.SEALED, places([row]))
