"""Detect Vault servers that stay sealed or uninitialized."""

import math
import re
from collections.abc import Iterator
from dataclasses import replace

from meshlab.incident.detect.bursts import NORMAL_RESTART_S, build_finding, get_subject, group_bursts
from meshlab.incident.detect.formatting import format_time_suffix, summarize_names
from meshlab.incident.detect.interface import (
    Evidence,
    IncidentFinding,
    cite_rows,
    deduplicate_rows,
    measure_gap,
    sort_in_log_order,
)
from meshlab.incident.detect.vault.pods import describe_server
from meshlab.incident.store.rows import sort_rows

_JOIN_PATTERN = re.compile(r"\bjoin\b")
"""Matches any attempt to join a cluster, successful or not."""


def detect_uninitialized_servers(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect servers without Vault data, if no other server is seen to have any. They are new or have lost it.

    A joining server is also empty until it receives a snapshot from an unsealed one, so joins are excluded.
    """
    # "empty" marks a server that is not initialized.
    rows = deduplicate_rows(evidence.select("sealed", by="vault", having="empty"))
    other_rows = [row for row in evidence.rows if row.actor == "vault" and not row.keys.get("empty")]
    # A server that was unsealed before it became empty has lost its data, so its history proves nothing.
    unseal_rows = [row for row in other_rows if row.kind == "unsealed" and row.dated]
    for name, burst in group_bursts(sort_rows([*rows, *unseal_rows]), get_subject, math.inf, ("unsealed",)):
        if burst[0].dated and not burst.recovery and name in map(get_subject, unseal_rows):
            rows = [row for row in rows if get_subject(row) != name] + burst
            other_rows = [
                row
                for row in other_rows
                if not (get_subject(row) == name and measure_gap(row, burst[0])[0] > NORMAL_RESTART_S)
            ]
    is_joining = any(
        row.keys.get("leader_addr") or row.kind == "snapshot" or _JOIN_PATTERN.search(row.text)
        for row in other_rows
    )
    if not rows or is_joining or any(row.kind in ("unsealed", "healthy", "election") for row in other_rows):
        return
    names = sorted({row.component for row in rows})
    text = summarize_names([describe_server(evidence, name) for name in names])
    text += (
        f" {'holds' if len(names) == 1 else 'hold'} no Vault data: it was never initialized or has been lost"
    )
    yield build_finding("uninitialized", names[0] if len(names) == 1 else "vault", text, rows)


def detect_sealed_servers(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect servers that are sealed for minutes, or until the logs end. They run but serve no requests.

    Sealing during shutdown is ignored, and so is a new server with nothing to unseal.
    """
    end_kinds = ("unsealed", "healthy", "started", "stopped", "state")
    events = []
    previous_kind: dict[str, str] = {}
    for row in sort_in_log_order(evidence.select("sealed", *end_kinds, by="vault")):
        ignored = row.keys.get("empty") or (row.kind == "state" and "sealed" not in row.keys)
        if not ignored and (previous_kind.get(row.component), row.kind) != ("stopped", "sealed"):
            previous_kind[row.component] = row.kind
            events.append(row)
    for name, rows in group_bursts(events, get_subject, math.inf, end_kinds):
        if not rows.transient:
            text = f"{describe_server(evidence, name)} is sealed, and the logs show no later unseal"
            if rows.recovery:
                text = f"{describe_server(evidence, name)} was sealed{format_time_suffix(rows.recovery, 'until')}"
            finding = build_finding("sealed", name, text, rows, proof=cite_rows(rows[:1]))
            restarted = rows.recovery and rows.recovery.kind in ("started", "stopped")
            yield replace(finding, recovery="") if restarted else finding
