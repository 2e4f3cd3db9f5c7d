"""What the cluster asks of others: names that nobody resolves, and services outside of it that are not reached."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator

from meshlab.incident.detect.interface import (
    Evidence,
    Finding,
    distinct,
    each_burst,
    machine_of,
    places,
    span,
    spells,
)
from meshlab.incident.detect.values import number
from meshlab.incident.detect.words import first, times
from meshlab.incident.store.rows import Row
from meshlab.model.states import State

_NO_WAY = re.compile(r"dial \w+ \d+\.[\d.]+:\d+: connect: network is unreachable")
BOOTS_S = 60.0
"""Seconds after which a machine that boots has its addresses, or will not get any by itself."""
NOTICED_S = 275.0
"""Omni calls a machine disconnected so long after its last handshake."""
_WAITS = ("warning", "error", "critical")


def unconnected(evidence: Evidence) -> Iterator[Finding]:
    """A machine that has no way into the network: its own kernel refuses, and no packet leaves it.

    For the first seconds of a boot that is so everywhere, and for addresses of IPv6 it stays so on many.
    """
    of: dict[str, list[Row]] = defaultdict(list)
    for row in distinct(evidence.of("timeout", "dns")):
        if _NO_WAY.search(row.text):
            of[machine_of(row)].append(row)
    # Two boots are two runs; of lines without a time the uptime tells.
    runs = [(name, run) for name in sorted(of) for run in spells(of[name], 2 * BOOTS_S) or [of[name]]]
    for machine, rows in runs:
        start, end = span(rows)
        lasted = end[0] - start[1] if end else 0.0
        if max(lasted, *(number(row, "uptime") for row in rows)) >= BOOTS_S:
            text = (
                f"{machine} has no route: connections fail with 'network is unreachable' ({times(len(rows))})"
            )
            yield Finding("timeout", machine, text, start, end, State.UNREACHABLE, places(rows), "no-way-out")


def unanswered(evidence: Evidence) -> Iterator[Finding]:
    """Destinations to which connections repeatedly fail. etcd and Vault have their own rules."""
    of: dict[tuple[str, str], list[Row]] = defaultdict(list)
    for row in distinct(evidence.of("timeout", "refused")):
        own = row.actor in ("etcd", "vault") or _NO_WAY.search(row.text)
        if row.severity in _WAITS and row.keys.get("peer") and not own:
            of[str(row.keys["peer"]), row.kind].append(row)
    for (address, kind), rows in each_burst(of):
        if len(rows) < 2:
            continue
        host, _, port = address.rpartition(":")
        local = address.startswith(("127.", "localhost", "[::1]", "/"))
        target = machine_of(rows[0]) if local else evidence.name(address)
        # A row's component may be the node that the line is about, so the program identifies the caller.
        callers = first(sorted({row.actor for row in rows} - {""}))
        text = f"connections{f' from {callers}' * bool(callers)} to {address}"
        text += "" if target in address else f" on {target}"
        text += f" {'were refused' if kind == 'refused' else 'got no response'} ({times(len(rows))})"
        details = {"host": host, "port": port} if port.isdecimal() and not local else {}
        yield Finding(
            kind,
            target,
            text,
            *span(rows),
            State.DEGRADED,
            places(rows),
            "no-answer",
            count=len(rows),
            details=details,
        )


def disconnected(evidence: Evidence) -> Iterator[Finding]:
    """Machines that Omni calls disconnected, and whose kubelet has renewed its lease since: they live.

    Omni's own log is not to be had of the hosted service. It goes by the age of the tunnel's last handshake
    (v1.10.4 ``internal/pkg/siderolink/manager.go``), so a machine without power is disconnected too.
    """
    states = [row for row in evidence.of("state") if row.dated]
    last = {
        row.component: row
        for row in states
        if row.actor == "omni" and row.keys.get("resource") == "MachineStatus" and "connected" in row.keys
    }
    for machine, said in sorted(last.items()):
        lives = [row for row in states if row.keys.get("holder") == machine and row.t_lo > said.t_hi]
        if lives and said.keys["connected"] is False:
            text = f"Omni reports {machine} as disconnected, but its kubelet has renewed its lease since"
            proof = places([said, lives[-1]])
            start = said.t_lo - NOTICED_S, said.t_hi
            yield Finding("peer-lost", machine, text, start, None, State.DEGRADED, proof, "omni-link")


def unresolved(evidence: Evidence) -> Iterator[Finding]:
    """Names that are not resolved: whoever is asked for by name is then away, however well it is.

    A pod of a StatefulSet has its name only while it runs, and while it is ready unless its service publishes it
    earlier: one such name alone tells of its pod, not of the name server.
    """
    of: dict[str, list[Row]] = defaultdict(list)
    for row in distinct(row for row in evidence.rows if "dns" in (row.kind, row.keys.get("failure"))):
        if not _NO_WAY.search(row.text):
            of[row.component or row.actor].append(row)
    for who, rows in each_burst(of):
        names = sorted({str(row.keys["asked"]) for row in rows if row.keys.get("asked")})
        asked = sorted({str(row.keys["resolver"]) for row in rows if row.keys.get("resolver")})
        text = f"{who or 'a program'} cannot resolve {first(names) or 'names'}"
        text += f" (resolver {first(asked)}, {times(len(rows))})" if asked else f" ({times(len(rows))})"
        start, end = span(rows)
        fault = "name-gone" if len(names) == 1 and not any(row.keys.get("servfail") for row in rows) else ""
        yield Finding("dns", who, text, start, end, State.DEGRADED, places(rows), fault)
