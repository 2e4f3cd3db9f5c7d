"""What the cluster asks of others: names that nobody resolves, and services outside of it that are not reached."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator

from meshlab.incident.detect.interface import (
    UNNAMED,
    Evidence,
    Finding,
    distinct,
    machine_of,
    places,
    span,
    spells,
)
from meshlab.incident.detect.values import number
from meshlab.incident.detect.words import first, times
from meshlab.incident.store.rows import Row
from meshlab.model.states import State

_OUTSIDE = {
    "aws": (
        "the API of AWS",
        r"(?:ec2|sts|autoscaling|elasticloadbalancing)[\w.-]*\.amazonaws\.com|listing AWS instances"
        r"|from cloud provider|describing (?:instances|volumes)|api error (?:RequestLimitExceeded|Unavailable)",
    ),
    "kms": (
        "the service that keeps the keys of its disks",
        r"KMS endpoint|(?:un)?seal KMS passphrase",
    ),
    "discovery": (
        "the discovery service",
        r"DiscoveryServiceController|discovery service|discovery\.talos\.dev",
    ),
    "omni": ("Omni", r"siderolink\.\w+Controller|v1alpha1\.EventsSinkController|omni\.siderolabs"),
    "dhcp": ("a DHCP server", r"DHCP request/renew failed"),
    "time-server": (
        "its time server",
        r"NTP (?:server|quer)|time query error|time\.SyncController|pool\.ntp\.org",
    ),
}
"""Services outside of a cluster: what to call them, and the words by which programs name them in their errors.

Words of kubelet and the AWS SDK, of Talos 1.0 to 1.14 (controllers' names, internal/pkg/encryption).
"""
_SERVICE = re.compile(
    "|".join(f"(?P<{name.replace('-', '_')}>{words})" for name, (_, words) in _OUTSIDE.items())
)
_FAILED = (
    "timeout",
    "refused",
    "dns",
    "certificate",
    "clock",
    "lease",
    "unhealthy",
    "overload",
    "crash",
    "pending",
)
"""Kinds of lines in which a service may turn out to be away."""
_NO_WAY = re.compile(r"dial \w+ \d+\.[\d.]+:\d+: connect: network is unreachable")
BOOTS_S = 60.0
"""Seconds after which a machine that boots has its addresses, or will not get any by itself."""
NOTICED_S = 275.0
"""Omni calls a machine disconnected so long after its last handshake."""
MOST_TOLD = 6
_WAITS = ("warning", "error", "critical")


def away(evidence: Evidence) -> Iterator[Finding]:
    """A service outside of the cluster that is not reached: what runs goes on without it, and what asks it waits.

    Whether it is away or only not reached from here these lines do not tell: who else asks it in vain does.
    """
    of: dict[str, list[Row]] = defaultdict(list)
    for row in distinct(evidence.of(*_FAILED)):
        if row.severity not in _WAITS or row.actor == "vault" or _NO_WAY.search(row.text):
            continue
        if named := _SERVICE.search(row.text):
            of[str(named.lastgroup).replace("_", "-")].append(row)
    for name, rows in sorted(of.items()):
        who = sorted({row.component or row.actor for row in rows} - {""})
        start, end = span(rows)
        text = f"{first(who) or 'a program'} did not reach {_OUTSIDE[name][0]} ({times(len(rows))})"
        yield Finding(
            "provider-away", name, text, start, end, State.UNREACHABLE, places(rows), "outside-away"
        )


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
                f"{machine} has no way into the network: its own kernel refuses to send ({times(len(rows))})"
            )
            yield Finding("timeout", machine, text, start, end, State.UNREACHABLE, places(rows), "no-way-out")


def unanswered(evidence: Evidence) -> Iterator[Finding]:
    """Addresses that a program asks again and again without an answer, where no other rule knows whose they are.

    etcd, Vault and the lease of a kubelet have rules of their own.
    """
    of: dict[tuple[str, str], list[Row]] = defaultdict(list)
    for row in distinct(evidence.of("timeout", "refused")):
        own = row.actor in ("etcd", "vault") or _SERVICE.search(row.text)
        if row.severity in _WAITS and row.keys.get("peer") and not own:
            of[str(row.keys["peer"]), row.kind].append(row)
    for (address, kind), rows in sorted(of.items())[:MOST_TOLD]:
        who = sorted({row.component or row.actor for row in rows} - {""})
        if len(rows) > 1:
            how = "was refused a connection by" if kind == "refused" else "got no answer from"
            text = f"{first(who) or 'a program'} {how} {evidence.name(address)} ({times(len(rows))})"
            start, end = span(rows)
            component = who[0] if who else "a program"
            yield Finding(kind, component, text, start, end, State.DEGRADED, places(rows), "no-answer")


def omni_link(evidence: Evidence) -> Iterator[Finding]:
    """Machines that Omni has no tunnel to: they run, and cannot be seen or changed through it."""
    rows = [row for row in distinct(evidence.of("peer-lost")) if row.keys.get("component") == "siderolink"]
    if rows:
        peers = sorted({str(row.keys["peer"]) for row in rows if row.keys.get("peer")})
        text = f"Omni does not reach {first(peers, 2) or 'a machine'} through SideroLink ({times(len(rows))})"
        text += ": a machine that runs needs no Omni, and one that is off looks the same"
        start, end = span(rows)
        yield Finding("peer-lost", UNNAMED, text, start, end, State.DEGRADED, places(rows), "omni-link")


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
            text = f"Omni calls {machine} disconnected, and its kubelet renewed its lease after that: it runs"
            proof = places([said, lives[-1]])
            start = said.t_lo - NOTICED_S, said.t_hi
            yield Finding("peer-lost", machine, text, start, None, State.DEGRADED, proof, "omni-link")


def loop(evidence: Evidence) -> Iterator[Finding]:
    """A name server that ends itself because what it passes on comes back to it (CoreDNS' plugin ``loop``)."""
    rows = [row for row in distinct(evidence.of("dns")) if row.keys.get("loop")]
    if rows:
        text = f"CoreDNS ends itself ({times(len(rows))}): the name server that it asks asks it again, a loop"
        start, end = span(rows)
        yield Finding("dns", "coredns", text, start, end, State.DOWN, places(rows), "dns-loop")


def unresolved(evidence: Evidence) -> Iterator[Finding]:
    """Names that are not resolved: whoever is asked for by name is then away, however well it is.

    A pod of a StatefulSet has its name only while it runs, and while it is ready unless its service publishes it
    earlier: one such name alone tells of its pod, not of the name server.
    """
    of: dict[str, list[Row]] = defaultdict(list)
    for row in distinct(evidence.rows):
        asks = (row.kind == "dns" and not row.keys.get("loop")) or row.keys.get("failure") == "dns"
        if asks and not _NO_WAY.search(row.text):
            of[row.component or row.actor].append(row)
    for who, rows in sorted(of.items()):
        if all(_SERVICE.search(row.text) for row in rows):
            continue
        names = sorted({str(row.keys["asked"]) for row in rows if row.keys.get("asked")})
        asked = sorted({str(row.keys["resolver"]) for row in rows if row.keys.get("resolver")})
        text = f"{who or 'a program'} cannot resolve {first(names) or 'names'}"
        text += f" (asked {first(asked)}, {times(len(rows))})" if asked else f" ({times(len(rows))})"
        start, end = span(rows)
        fault = "name-gone" if len(names) == 1 and not any(row.keys.get("servfail") for row in rows) else ""
        yield Finding("dns", who, text, start, end, State.DEGRADED, places(rows), fault)
