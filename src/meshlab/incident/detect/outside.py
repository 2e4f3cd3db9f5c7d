"""Detect connectivity failures: missing routes, unreachable destinations, lost Omni links and DNS errors."""

from __future__ import annotations

import re
from collections.abc import Iterator

from meshlab.incident.detect.bursts import bursts, finding, grouped, subject
from meshlab.incident.detect.formatting import first, times
from meshlab.incident.detect.interface import Evidence, Finding, distinct, machine_of
from meshlab.incident.detect.values import number, values

_NO_WAY = re.compile(r"dial \w+ \d+\.[\d.]+:\d+: connect: network is unreachable")
BOOTS_S = 60.0
"""A machine that has no address this long after booting will not get one without intervention."""
NOTICED_S = 275.0
"""Omni marks a machine as disconnected this long after its last handshake."""
_WAITS = ("warning", "error", "critical")


def unconnected(evidence: Evidence) -> Iterator[Finding]:
    """Detect machines whose kernel rejects IPv4 connections with ``network is unreachable``.

    The error is normal during the first seconds of a boot, and is permanent for IPv6 on many machines.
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
    """Detect machines that Omni reports as disconnected, but whose kubelet has since renewed its lease.

    The hosted Omni service does not expose its log. Omni uses the age of the last tunnel handshake (v1.10.4
    ``internal/pkg/siderolink/manager.go``), so it also reports a powered-off machine as disconnected.
    """
    states = [row for row in evidence.of("state") if row.dated]
    latest_statuses = {
        row.component: row
        for row in states
        if row.actor == "omni" and row.keys.get("resource") == "MachineStatus" and "connected" in row.keys
    }
    for machine, status in sorted(latest_statuses.items()):
        renewals = [row for row in states if row.keys.get("holder") == machine and row.t_lo > status.t_hi]
        if renewals and status.keys["connected"] is False:
            text = f"Omni reports {machine} as disconnected, but its kubelet has renewed its lease since"
            start = status.t_lo - NOTICED_S, status.t_hi
            yield finding("omni-link", machine, text, [status, renewals[-1]], start=start, end=None)


def unresolved(evidence: Evidence) -> Iterator[Finding]:
    """Detect failed DNS lookups, which make even a healthy destination unreachable.

    A StatefulSet pod has a DNS record only while it is running and ready, unless its Service publishes
    not-ready addresses. A single failing name therefore points to that pod, not to the DNS server.
    """
    failed = distinct(row for row in evidence.rows if "dns" in (row.kind, row.keys.get("failure")))
    for client, rows in bursts((row for row in failed if not _NO_WAY.search(row.text)), subject):
        names = values(rows, "asked")
        resolvers = values(rows, "resolver")
        text = f"{client or 'a program'} cannot resolve {first(names) or 'names'}"
        text += (
            f" (resolver {first(resolvers)}, {times(len(rows))})" if resolvers else f" ({times(len(rows))})"
        )
        fault = "name-gone" if len(names) == 1 and not values(rows, "servfail") else "dns"
        yield finding(fault, client, text, rows)


def probes(evidence: Evidence) -> Iterator[Finding]:
    """Detect connections that closed before the TLS handshake, which servers log as rejected.

    Load balancers and the kubelet check ports like this, and clients with several endpoints keep only one of
    the connections that they open (etcd-io/etcd#9285, #10391, #12779). A real rejection includes a reason.
    """
    for component, rows in grouped(distinct(evidence.of("probe")), subject).items():
        text = f"{component} logged connections that closed before the TLS handshake {times(len(rows))}"
        text += f" (from {first(clients)})" if (clients := values(rows, "by")) else ""
        yield finding("probe", component, f"{text}; this is typical of TCP health checks and harmless", rows)
