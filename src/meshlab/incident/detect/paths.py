"""Detect path MTU limits and one-way packet loss from pings and packet captures."""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Iterator, Sequence
from itertools import pairwise

from meshlab.incident.detect.bursts import finding, grouped, split
from meshlab.incident.detect.formatting import joined, times
from meshlab.incident.detect.interface import Evidence, Finding
from meshlab.incident.detect.values import number
from meshlab.incident.store.rows import Row
from meshlab.model.units import duration

HEADERS = 28
"""The size of the IP and ICMP headers, which ping adds to the payload."""
ALIKE = 4.0
"""A round-trip time matches a link if it is within this factor of the value in the spec."""
MANY = 3
AGAIN_S = 30.0
"""WireGuard retries after 5 s, while a completed handshake lasts 2 minutes (WireGuard paper, 6.1 and 6.4)."""


def largest(evidence: Evidence) -> Iterator[Finding]:
    """Detect a path MTU limit from pings of different sizes.

    On such a path, handshakes, short responses and default pings work, but long responses hang
    (siderolabs/talos#13457, cilium/cilium#37919). A failed ping that is smaller than a successful one is random
    loss.
    """
    pings = (row for row in evidence.of("mtu", "healthy") if row.keys.get("target") and row.keys.get("size"))
    for target, rows in grouped(pings, lambda row: str(row.keys["target"])).items():
        passed = [row for row in rows if row.keys["passed"]]
        failed = [row for row in rows if not row.keys["passed"]]
        if not passed or not failed:
            continue
        largest_passed = max(passed, key=lambda row: int(row.keys["size"]))
        smallest_failed = min(failed, key=lambda row: int(row.keys["size"]))
        if largest_passed.keys["size"] >= smallest_failed.keys["size"]:
            continue
        packet_bytes = int(largest_passed.keys.get("packet", largest_passed.keys["size"] + HEADERS))
        reported_mtu = next((int(row.keys["mtu"]) for row in failed if row.keys.get("mtu")), 0)
        text = f"the path to {evidence.name(target)} carries packets of {packet_bytes} bytes"
        text += (
            " and no larger ones"
            if smallest_failed.keys["size"] == largest_passed.keys["size"] + 1
            else " at least"
        )
        text += f": ping size {largest_passed.keys['size']} passes, {smallest_failed.keys['size']} does not"
        text += (
            f"; senders receive an error (mtu {reported_mtu})"
            if reported_mtu
            else ", and senders receive no error"
        )
        rtts_s = [rtt / 1000 for row in passed if (rtt := number(row, "rtt_ms")) > 0]
        text += "; small requests work" + (f", within {duration(max(rtts_s))}" if rtts_s else "")
        text += _interfaces(evidence, packet_bytes)
        timeouts = _late(evidence, target, rows)
        link = _link(evidence, rtts_s) or evidence.name(target)
        yield finding("mtu", link, text, timeouts or rows, smallest_failed, largest_passed, *timeouts, *rows)


def _interfaces(evidence: Evidence, packet: int) -> str:
    """Describe which interfaces match the path MTU and which exceed it."""
    sizes: dict[str, int] = {}
    for row in evidence.of("mtu"):
        if row.keys.get("interface"):
            sizes[str(row.keys["interface"])] = int(row.keys["mtu"])
        sizes |= row.keys.get("interfaces") or {}
    matching = sorted(name for name, size in sizes.items() if size == packet)
    larger = sorted(name for name, size in sizes.items() if size > packet)
    if not matching or not larger:
        return ""
    return f"; {joined(matching)} has MTU {packet}, {joined(larger)} up to {max(sizes.values())}"


def _late(evidence: Evidence, target: str, rows: Sequence[Row]) -> list[Row]:
    """Return the timeouts in the same files as the pings, which probably prompted them.

    A pending image pull counts if its registry is the pinged host.
    """
    files = {row.source for row in rows}
    return [
        row
        for row in evidence.of("timeout", "pending")
        if row.dated
        and row.source in files
        and (row.kind == "timeout" or str(row.keys.get("image", "")).partition(":")[0] == target)
    ]


def _link(evidence: Evidence, trips: Sequence[float]) -> str:
    """Return the only link in the spec whose latency matches the round-trip times, or "".

    Pod and Service addresses do not reveal a location. Round-trip times do: sites are milliseconds apart, and
    machines within a site far less.
    """
    latencies = {link.name: link.latency.quantile(0.5) for link in evidence.topology.links if trips}
    log_ratios = {
        link: abs(math.log(2 * latency / min(trips))) for link, latency in latencies.items() if latency > 0
    }
    matching = [link for link, log_ratio in log_ratios.items() if log_ratio <= math.log(ALIKE)]
    return matching[0] if len(matching) == 1 else ""


def one_way(evidence: Evidence) -> Iterator[Finding]:
    """Detect paths that drop packets in only one direction.

    In a single capture, a retry after a response shows that the response was lost. With captures from both
    ends, a packet was lost if it left one end and never arrived at the other.
    """
    exchanges: dict[tuple[str, str], list[Row]] = defaultdict(list)
    for row in evidence.of("packet"):
        ends = evidence.name(row.keys["source"]), evidence.name(row.keys["target"])
        exchanges[ends if row.keys["asks"] else ends[::-1]].append(row)
    captured = {row.component for row in evidence.of("packet")}
    for (client, server), rows in ((ends, burst) for ends in exchanges for burst in split(exchanges[ends])):
        pair = "--".join(sorted((client, server)))
        if loss := _lost(client, server, rows, captured):
            source, target, reason = loss
            text = (
                f"packets from {source} to {target} are lost, those from {target} to {source} pass: {reason}"
            )
            yield finding("one-way-path", pair, text, rows)
        elif len(rows) >= MANY and all(row.keys["asks"] for row in rows):
            text = f"{server} does not respond to {client}, which tried {times(len(rows))}"
            requests_arrive = server in {row.component for row in rows}
            text += (
                f"; the requests arrive at {server}"
                if requests_arrive
                else "; the capture does not show which direction is dropped"
            )
            yield finding("timeout", pair, text, rows, end=None)


def _lost(one: str, other: str, rows: Sequence[Row], captured: set[str]) -> tuple[str, str, str] | None:
    """Return the source and destination of the lost packets and the reason for that conclusion, or None."""
    packets_by_host: dict[str, tuple[list[Row], list[Row]]] = defaultdict(lambda: ([], []))
    for row in rows:
        packets_by_host[row.component][not row.keys["asks"]].append(row)
    for host, (requests, responses) in packets_by_host.items():
        retries = [after for before, after in pairwise(requests) if _soon(before, after)]
        if host != one and len(retries) >= MANY - 1 and len(responses) >= len(requests) - 1:
            return other, one, f"{other} responds each time, but {one} retries ({len(requests)} times)"
    if {one, other} <= captured and len(packets_by_host[one][0]) >= MANY:
        sent = len(packets_by_host[one][0])
        received = len(packets_by_host[other][0])
        if len(packets_by_host[other][1]) >= MANY and not packets_by_host[one][1]:
            return (
                other,
                one,
                f"{len(packets_by_host[other][1])} responses left {other}, none arrived at {one}",
            )
        if not received and packets_by_host[one][1]:
            return one, other, f"{sent} left {one}, none arrived at {other}"
    return None


def _soon(before: Row, after: Row) -> bool:
    """Return whether a WireGuard request was repeated so soon that the response cannot have arrived."""
    if before.keys["protocol"] != "wireguard" or "second" not in before.keys or "second" not in after.keys:
        return False
    return 0 < float(after.keys["second"]) - float(before.keys["second"]) <= AGAIN_S
