"""Detect path MTU limits and one-way packet loss from pings and packet captures."""

import math
from collections import defaultdict
from collections.abc import Iterator, Sequence
from itertools import pairwise

from meshlab.base.units import humanize_duration
from meshlab.incident.detect.bursts import build_finding, group_by, split_bursts
from meshlab.incident.detect.formatting import format_occurrences, join_names
from meshlab.incident.detect.interface import Evidence, IncidentFinding, get_float
from meshlab.incident.store.rows import EvidenceRow

PING_HEADER_BYTES = 28
"""The size of the IP and ICMP headers, which ping adds to the payload."""
MAX_RTT_RATIO = 4.0
"""A round-trip time matches a link if it is within this factor of the value in the spec."""
MIN_ATTEMPTS = 3
MAX_RETRY_GAP_S = 30.0
"""WireGuard retries after 5 s, while a completed handshake lasts 2 minutes (WireGuard paper, 6.1 and 6.4)."""


def detect_mtu_limits(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect a path MTU limit from pings of different sizes.

    On such a path, handshakes, short responses and default pings work, but long responses hang
    (siderolabs/talos#13457, cilium/cilium#37919). A failed ping that is smaller than a successful one is random
    loss.
    """
    pings = (row for row in evidence.select("mtu", "healthy", having="target") if row.keys.get("size"))
    for target, rows in group_by(pings, lambda row: str(row.keys["target"])).items():
        passed_pings = [row for row in rows if row.keys["passed"]]
        failed_pings = [row for row in rows if not row.keys["passed"]]
        if not passed_pings or not failed_pings:
            continue
        largest_passed = max(passed_pings, key=lambda row: int(row.keys["size"]))
        smallest_failed = min(failed_pings, key=lambda row: int(row.keys["size"]))
        if largest_passed.keys["size"] >= smallest_failed.keys["size"]:
            continue
        packet_bytes = int(largest_passed.keys.get("packet", largest_passed.keys["size"] + PING_HEADER_BYTES))
        reported_mtu = next((int(row.keys["mtu"]) for row in failed_pings if row.keys.get("mtu")), 0)
        text = f"the path to {evidence.resolve_name(target)} carries packets of {packet_bytes} bytes"
        is_exact = smallest_failed.keys["size"] == largest_passed.keys["size"] + 1
        text += " and no larger ones" if is_exact else " at least"
        text += f": ping size {largest_passed.keys['size']} passes, {smallest_failed.keys['size']} does not"
        if reported_mtu:
            text += f"; senders receive an error (mtu {reported_mtu})"
        else:
            text += ", and senders receive no error"
        rtts_s = [rtt / 1000 for row in passed_pings if (rtt := get_float(row, "rtt_ms")) > 0]
        text += "; small requests work" + (f", within {humanize_duration(max(rtts_s))}" if rtts_s else "")
        text += _describe_interface_mtus(evidence, packet_bytes)
        timeouts = _find_related_timeouts(evidence, target, rows)
        link = _find_link_by_rtt(evidence, rtts_s) or evidence.resolve_name(target)
        yield build_finding(
            "mtu", link, text, timeouts or rows, smallest_failed, largest_passed, *timeouts, *rows
        )


def _describe_interface_mtus(evidence: Evidence, packet_bytes: int) -> str:
    """Describe which interfaces match the path MTU and which exceed it."""
    sizes: dict[str, int] = {}
    for row in evidence.select("mtu"):
        if row.keys.get("interface"):
            sizes[str(row.keys["interface"])] = int(row.keys["mtu"])
        sizes |= row.keys.get("interfaces") or {}
    matching = sorted(name for name, size in sizes.items() if size == packet_bytes)
    larger = sorted(name for name, size in sizes.items() if size > packet_bytes)
    if not matching or not larger:
        return ""
    return (
        f"; {join_names(matching)} has MTU {packet_bytes}, {join_names(larger)} up to {max(sizes.values())}"
    )


def _find_related_timeouts(evidence: Evidence, target: str, rows: Sequence[EvidenceRow]) -> list[EvidenceRow]:
    """Return the timeouts in the same files as the pings, which probably prompted them.

    A pending image pull counts if its registry is the pinged host.
    """
    files = {row.source for row in rows}
    return [
        row
        for row in evidence.select("timeout", "pending")
        if row.dated
        and row.source in files
        and (row.kind == "timeout" or str(row.keys.get("image", "")).partition(":")[0] == target)
    ]


def _find_link_by_rtt(evidence: Evidence, rtts_s: Sequence[float]) -> str:
    """Return the only link in the spec whose latency matches the round-trip times, or "".

    Pod and Service addresses do not reveal a location. Round-trip times do: sites are milliseconds apart, and
    machines within a site far less.
    """
    latencies = {link.name: link.latency.quantile(0.5) for link in evidence.topology.links if rtts_s}
    log_ratios = {
        link: abs(math.log(2 * latency / min(rtts_s))) for link, latency in latencies.items() if latency > 0
    }
    matching = [link for link, log_ratio in log_ratios.items() if log_ratio <= math.log(MAX_RTT_RATIO)]
    return matching[0] if len(matching) == 1 else ""


def detect_one_way_paths(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect paths that drop packets in only one direction.

    In a single capture, a retry after a response shows that the response was lost. With captures from both
    ends, a packet was lost if it left one end and never arrived at the other.
    """
    exchanges: dict[tuple[str, str], list[EvidenceRow]] = defaultdict(list)
    for row in evidence.select("packet"):
        ends = evidence.resolve_name(row.keys["source"]), evidence.resolve_name(row.keys["target"])
        # Key by (client, server). "asks" is true for a request and false for a response.
        exchanges[ends if row.keys["asks"] else ends[::-1]].append(row)
    captured_hosts = {row.component for row in evidence.select("packet")}
    for (client, server), rows in (
        (ends, burst) for ends in exchanges for burst in split_bursts(exchanges[ends])
    ):
        pair = "--".join(sorted((client, server)))
        if loss := _find_loss_direction(client, server, rows, captured_hosts):
            source, target, reason = loss
            text = (
                f"packets from {source} to {target} are lost, those from {target} to {source} pass: {reason}"
            )
            yield build_finding("one-way-path", pair, text, rows)
        elif len(rows) >= MIN_ATTEMPTS and all(row.keys["asks"] for row in rows):
            text = f"{server} does not respond to {client}, which tried {format_occurrences(len(rows))}"
            if server in {row.component for row in rows}:
                text += f"; the requests arrive at {server}"
            else:
                text += "; the capture does not show which direction is dropped"
            yield build_finding("timeout", pair, text, rows, end=None)


def _find_loss_direction(
    client: str, server: str, rows: Sequence[EvidenceRow], captured_hosts: set[str]
) -> tuple[str, str, str] | None:
    """Return the source and destination of the lost packets and the reason for that conclusion, or None."""
    # The (requests, responses) captured on each host.
    packets_by_host: dict[str, tuple[list[EvidenceRow], list[EvidenceRow]]] = defaultdict(lambda: ([], []))
    for row in rows:
        packets_by_host[row.component][not row.keys["asks"]].append(row)
    for host, (requests, responses) in packets_by_host.items():
        retries = [after for before, after in pairwise(requests) if _is_retry(before, after)]
        if host != client and len(retries) >= MIN_ATTEMPTS - 1 and len(responses) >= len(requests) - 1:
            reason = f"{server} responds each time, but {client} retries ({len(requests)} times)"
            return server, client, reason
    if {client, server} <= captured_hosts and len(packets_by_host[client][0]) >= MIN_ATTEMPTS:
        sent, answers_received = packets_by_host[client]
        received, answers_sent = packets_by_host[server]
        if len(answers_sent) >= MIN_ATTEMPTS and not answers_received:
            return server, client, f"{len(answers_sent)} responses left {server}, none arrived at {client}"
        if not received and answers_received:
            return client, server, f"{len(sent)} left {client}, none arrived at {server}"
    return None


def _is_retry(before: EvidenceRow, after: EvidenceRow) -> bool:
    """Return whether a WireGuard request was repeated so soon that the response cannot have arrived."""
    if before.keys["protocol"] != "wireguard" or "second" not in before.keys or "second" not in after.keys:
        return False
    return 0 < float(after.keys["second"]) - float(before.keys["second"]) <= MAX_RETRY_GAP_S
