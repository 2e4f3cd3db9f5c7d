"""Detect connectivity failures: missing routes, unreachable destinations, lost Omni links and DNS errors."""

import re
from collections.abc import Iterator

from meshlab.incident.detect.bursts import build_finding, get_subject, group_bursts, group_by
from meshlab.incident.detect.formatting import format_occurrences, summarize_names
from meshlab.incident.detect.interface import (
    Evidence,
    IncidentFinding,
    collect_values,
    deduplicate_rows,
    get_float,
    get_machine_name,
)
from meshlab.incident.store.rows import EvidenceRow

_NO_ROUTE_PATTERN = re.compile(r"dial \w+ \d+\.[\d.]+:\d+: connect: network is unreachable")
_NO_IPV6_ROUTE_PATTERN = re.compile(
    r"dial (?P<protocol>tcp|udp)6? \[\S+\]:\d+: connect: network is unreachable"
)
BOOT_GRACE_S = 60.0
"""A machine that has no address this long after booting will not get one without intervention."""
OMNI_DISCONNECT_DELAY_S = 275.0
"""Omni marks a machine as disconnected this long after its last handshake."""
_PROBLEM_SEVERITIES = ("warning", "error", "critical")


def detect_missing_routes(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect machines whose kernel rejects IPv4 connections with ``network is unreachable``.

    The error is normal during the first seconds of a boot, and is permanent for IPv6 on many machines.
    """
    errors = deduplicate_rows(evidence.select("timeout", "dns"))
    failure_rows = (row for row in errors if _NO_ROUTE_PATTERN.search(row.text))
    for machine, rows in group_bursts(failure_rows, get_machine_name, 2 * BOOT_GRACE_S):
        if max(rows.seconds, *(get_float(row, "uptime") for row in rows)) >= BOOT_GRACE_S:
            text = f"{machine} has no route: connections fail with 'network is unreachable'"
            yield build_finding("no-way-out", machine, f"{text} ({format_occurrences(len(rows))})", rows)


def detect_unreachable_destinations(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Destinations to which connections repeatedly fail. etcd and Vault have their own rules.

    A missing IPv6 route is ignored for UDP, because DNS and NTP clients log each server that they try, even if
    another one responds. For TCP, Go reports it only after every address has failed.
    """
    failure_rows = (
        row
        for row in deduplicate_rows(evidence.select("timeout", "refused"))
        if row.severity in _PROBLEM_SEVERITIES
        if row.actor not in ("etcd", "vault") and not _NO_ROUTE_PATTERN.search(row.text)
        if _get_unrouted_ipv6_protocol(row.text) != "udp"
    )
    for (address, kind), rows in group_bursts(
        failure_rows, lambda row: (str(row.keys.get("peer") or ""), row.kind)
    ):
        if not address or len(rows) < 2:
            continue
        host, _, port = address.rpartition(":")
        is_local = address.startswith(("127.", "localhost", "[::1]", "/"))
        target = get_machine_name(rows[0]) if is_local else evidence.resolve_name(address)
        # A row's component may be the node that the line is about, so the program identifies the caller.
        callers = summarize_names(sorted({row.actor for row in rows} - {""}))
        text = f"connections{f' from {callers}' * bool(callers)} to {address}"
        text += "" if target in address else f" on {target}"
        if all(_get_unrouted_ipv6_protocol(row.text) for row in rows):
            outcome = "failed because the caller has no IPv6 route"
        else:
            outcome = "were refused" if kind == "refused" else "got no response"
        text += f" {outcome} ({format_occurrences(len(rows))})"
        details = {"host": host, "port": port} if port.isdecimal() and not is_local else {}
        yield build_finding("no-answer", target, text, rows, kind=kind, count=len(rows), details=details)


def _get_unrouted_ipv6_protocol(text: str) -> str:
    """Return ``tcp`` or ``udp`` if a line reports a missing IPv6 route, and "" otherwise."""
    match = _NO_IPV6_ROUTE_PATTERN.search(text)
    return match["protocol"] if match else ""


def detect_lost_omni_links(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect machines that Omni reports as disconnected, but whose kubelet has since renewed its lease.

    The hosted Omni service does not expose its log. Omni uses the age of the last tunnel handshake (v1.10.4
    ``internal/pkg/siderolink/manager.go``), so it also reports a powered-off machine as disconnected.
    """
    states = [row for row in evidence.select("state") if row.dated]
    latest_statuses = {
        row.component: row
        for row in states
        if row.actor == "omni" and row.keys.get("resource") == "MachineStatus" and "connected" in row.keys
    }
    for machine, status in sorted(latest_statuses.items()):
        renewals = [row for row in states if row.keys.get("holder") == machine and row.t_lo > status.t_hi]
        if renewals and status.keys["connected"] is False:
            text = f"Omni reports {machine} as disconnected, but its kubelet has renewed its lease since"
            start = status.t_lo - OMNI_DISCONNECT_DELAY_S, status.t_hi
            yield build_finding("omni-link", machine, text, [status, renewals[-1]], start=start, end=None)


def detect_dns_failures(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect failed DNS lookups, which make even a healthy destination unreachable.

    A StatefulSet pod has a DNS record only while it is running and ready, unless its Service publishes
    not-ready addresses. A single failing name therefore points to that pod, not to the DNS server.
    """
    failure_rows = deduplicate_rows(
        row for row in evidence.rows if "dns" in (row.kind, row.keys.get("failure"))
    )
    for client, rows in group_bursts(
        (row for row in failure_rows if not _NO_ROUTE_PATTERN.search(row.text)), _get_dns_client
    ):
        # "asked" is the DNS name that was looked up.
        names = collect_values(rows, "asked")
        resolvers = collect_values(rows, "resolver")
        text = f"{client or 'a program'} cannot resolve {summarize_names(names) or 'names'}"
        resolver_note = f"resolver {summarize_names(resolvers)}, " if resolvers else ""
        text += f" ({resolver_note}{format_occurrences(len(rows))})"
        fault = "name-gone" if len(names) == 1 and not collect_values(rows, "servfail") else "dns"
        yield build_finding(fault, client, text, rows)


def _get_dns_client(row: EvidenceRow) -> str:
    """A line of curl is about the host that it looked up, which is not the client."""
    return row.actor if row.actor == "curl" else get_subject(row)


def detect_tcp_health_checks(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect connections that closed before the TLS handshake, which servers log as rejected.

    Load balancers and the kubelet check ports like this, and clients with several endpoints keep only one of
    the connections that they open (etcd-io/etcd#9285, #10391, #12779). A real rejection includes a reason.
    """
    for component, rows in group_by(deduplicate_rows(evidence.select("probe")), get_subject).items():
        text = f"{component} logged connections that closed before the TLS handshake {format_occurrences(len(rows))}"
        text += f" (from {summarize_names(clients)})" if (clients := collect_values(rows, "by")) else ""
        yield build_finding(
            "probe", component, f"{text}; this is typical of TCP health checks and harmless", rows
        )
