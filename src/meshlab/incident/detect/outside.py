"""What the cluster asks of others: names that nobody resolves, and services outside of it that are not reached."""

from __future__ import annotations

import re
from collections.abc import Iterator

from meshlab.incident.detect.bursts import bursts, finding, grouped, subject
from meshlab.incident.detect.formatting import first, times
from meshlab.incident.detect.interface import Evidence, Finding, distinct, machine_of
from meshlab.incident.detect.values import number, values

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
    failed = (row for row in distinct(evidence.of("timeout", "dns")) if _NO_WAY.search(row.text))
    for machine, rows in bursts(failed, machine_of, 2 * BOOTS_S):
        if max(rows.seconds, *(number(row, "uptime") for row in rows)) >= BOOTS_S:
            text = f"{machine} has no route: connections fail with 'network is unreachable'"
            yield finding("no-way-out", machine, f"{text} ({times(len(rows))})", rows)


def unanswered(evidence: Evidence) -> Iterator[Finding]:
    """Destinations to which connections repeatedly fail. etcd and Vault have their own rules."""
    failed = (row for row in distinct(evidence.of("timeout", "refused")) if row.severity in _WAITS)
    failed = (row for row in failed if row.actor not in ("etcd", "vault") and not _NO_WAY.search(row.text))
    for (address, kind), rows in bursts(failed, lambda row: (str(row.keys.get("peer") or ""), row.kind)):
        if not address or len(rows) < 2:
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
        yield finding("no-answer", target, text, rows, kind=kind, count=len(rows), details=details)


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
            start = said.t_lo - NOTICED_S, said.t_hi
            yield finding("omni-link", machine, text, [said, lives[-1]], start=start, end=None)


def unresolved(evidence: Evidence) -> Iterator[Finding]:
    """Names that are not resolved: whoever is asked for by name is then away, however well it is.

    A pod of a StatefulSet has its name only while it runs, and while it is ready unless its service publishes it
    earlier: one such name alone tells of its pod, not of the name server.
    """
    failed = distinct(row for row in evidence.rows if "dns" in (row.kind, row.keys.get("failure")))
    for who, rows in bursts((row for row in failed if not _NO_WAY.search(row.text)), subject):
        names = values(rows, "asked")
        asked = values(rows, "resolver")
        text = f"{who or 'a program'} cannot resolve {first(names) or 'names'}"
        text += f" (resolver {first(asked)}, {times(len(rows))})" if asked else f" ({times(len(rows))})"
        fault = "name-gone" if len(names) == 1 and not values(rows, "servfail") else "dns"
        yield finding(fault, who, text, rows)


def probes(evidence: Evidence) -> Iterator[Finding]:
    """Connections that somebody opened and closed without a word, which a program that wants TLS logs as refused.

    Load balancers and the kubelet look in this way whether a port is open, and clients with several endpoints keep one
    of the connections that they open (etcd-io/etcd#9285, #10391, #12779). A client that is really refused says why.
    """
    for component, rows in grouped(distinct(evidence.of("probe")), subject).items():
        text = f"{component} logged connections that closed before the TLS handshake {times(len(rows))}"
        text += f" (from {first(clients)})" if (clients := values(rows, "by")) else ""
        yield finding("probe", component, f"{text}; this is typical of TCP health checks and harmless", rows)
