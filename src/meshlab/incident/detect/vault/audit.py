"""Vault answers nothing that it cannot write down: a full or broken audit device stops it while it stays leader."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator

from meshlab.incident.detect.interface import Evidence, Finding, moment, places, span
from meshlab.incident.detect.vault.pods import called
from meshlab.incident.detect.words import joined
from meshlab.incident.store.rows import Row
from meshlab.model.states import State


def blocked(evidence: Evidence) -> Iterator[Finding]:
    """A server that refuses every request, as no audit device takes the entry.

    It runs, leads and has its keys, and probes may find it well (vault/audit_broker.go). It goes on by itself as soon
    as one device can be written to. Stepping down is a request too, and is refused for the same reason.
    """
    of: dict[str, list[Row]] = defaultdict(list)
    for row in evidence.of("audit-blocked"):
        of[row.component].append(row)
    for server, rows in sorted(of.items()):
        reasons = sorted({str(row.keys["reason"]).strip() for row in rows if row.keys.get("reason")})
        devices = sorted({str(row.keys["device"]) for row in rows if row.keys.get("device")})
        text = f"{called(evidence, server)} refuses all requests: it cannot write its audit log"
        text += f" {joined(devices)}" * bool(devices) + f" ({joined(reasons)})" * bool(reasons)
        if any("step-down" in str(row.keys.get("path", row.keys.get("request_path"))) for row in rows):
            text += "; it could not even step down"
        start, last = span(rows)
        well = [
            row
            for row in evidence.of("healthy")
            if row.component == server and row.keys.get("audit") and row.dated
        ]
        well = [row for row in well if last is None or row.time >= last[0]]
        end = moment(well[0]) if well else None
        yield Finding("audit-blocked", server, text, start, end, State.DOWN, places([*rows, *well[:1]]))
