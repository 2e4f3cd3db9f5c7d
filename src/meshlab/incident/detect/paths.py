"""What the network between two ends lets through: packets up to which size, and in which direction."""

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
"""Bytes that a ping has more than it is told to send: the headers of IP and ICMP."""
ALIKE = 4.0
"""A round trip is that of a link where it is at most so many times as long or short as the design says."""
MANY = 3
AGAIN_S = 30.0
"""WireGuard asks again after 5 s, and a handshake that came about is good for two minutes (its paper, 6.1 and 6.4)."""


def largest(evidence: Evidence) -> Iterator[Finding]:
    """The largest packet that a path takes, found by pings of two sizes: what is larger vanishes without a word.

    Handshakes and short answers work then, long answers hang, and everything looks well to whoever only pings
    (siderolabs/talos#13457, cilium/cilium#37919). A ping that fails below the size of one that passes was lost by
    chance, and says nothing of sizes.
    """
    pings = (row for row in evidence.of("mtu", "healthy") if row.keys.get("target") and row.keys.get("size"))
    for target, rows in grouped(pings, lambda row: str(row.keys["target"])).items():
        passed = [row for row in rows if row.keys["passed"]]
        failed = [row for row in rows if not row.keys["passed"]]
        if not passed or not failed:
            continue
        most = max(passed, key=lambda row: int(row.keys["size"]))
        least = min(failed, key=lambda row: int(row.keys["size"]))
        if most.keys["size"] >= least.keys["size"]:
            continue
        packet = int(most.keys.get("packet", most.keys["size"] + HEADERS))
        told = next((int(row.keys["mtu"]) for row in failed if row.keys.get("mtu")), 0)
        text = f"the path to {evidence.name(target)} carries packets of {packet} bytes"
        text += " and no larger ones" if least.keys["size"] == most.keys["size"] + 1 else " at least"
        text += f": ping size {most.keys['size']} passes, {least.keys['size']} does not"
        text += f"; senders receive an error (mtu {told})" if told else ", and senders receive no error"
        trips = [rtt / 1000 for row in passed if (rtt := number(row, "rtt_ms")) > 0]
        text += "; small requests work" + (f", within {duration(max(trips))}" if trips else "")
        text += _interfaces(evidence, packet)
        late = _late(evidence, target, rows)
        link = _link(evidence, trips) or evidence.name(target)
        yield finding("mtu", link, text, late or rows, least, most, *late, *rows)


def _interfaces(evidence: Evidence, packet: int) -> str:
    """Says which interface takes no more than the path does, and which hand it more."""
    sizes: dict[str, int] = {}
    for row in evidence.of("mtu"):
        if row.keys.get("interface"):
            sizes[str(row.keys["interface"])] = int(row.keys["mtu"])
        sizes |= row.keys.get("interfaces") or {}
    narrow = sorted(name for name, size in sizes.items() if size == packet)
    wide = sorted(name for name, size in sizes.items() if size > packet)
    if not narrow or not wide:
        return ""
    return f"; {joined(narrow)} has MTU {packet}, {joined(wide)} up to {max(sizes.values())}"


def _late(evidence: Evidence, target: str, rows: Sequence[Row]) -> list[Row]:
    """Gives requests without an answer that stand in one file with the pings: that is why somebody pinged.

    An image that is not pulled in time is one where it comes from the end that was pinged.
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
    """Gives the link that a path takes, where the design draws one that is as long as the answers took.

    Pods and services have addresses that say nothing of a place, so the round trip has to tell: sites are milliseconds
    apart, the machines of a site far less.
    """
    lengths = {link.name: link.latency.quantile(0.5) for link in evidence.topology.links if trips}
    far = {link: abs(math.log(2 * length / min(trips))) for link, length in lengths.items() if length > 0}
    near = [link for link, distance in far.items() if distance <= math.log(ALIKE)]
    return near[0] if len(near) == 1 else ""


def one_way(evidence: Evidence) -> Iterator[Finding]:
    """Two ends between which packets pass in one direction only, seen by who asks, who answers, and who asks again.

    In a capture on the way an end that was answered and asks again did not get the answer. With captures of both ends,
    what left the one and never came in at the other was lost.
    """
    asked: dict[tuple[str, str], list[Row]] = defaultdict(list)
    for row in evidence.of("packet"):
        ends = evidence.name(row.keys["source"]), evidence.name(row.keys["target"])
        asked[ends if row.keys["asks"] else ends[::-1]].append(row)
    captured = {row.component for row in evidence.of("packet")}
    for (one, other), rows in ((ends, burst) for ends in asked for burst in split(asked[ends])):
        pair = "--".join(sorted((one, other)))
        if told := _lost(one, other, rows, captured):
            source, target, how = told
            text = f"packets from {source} to {target} are lost, those from {target} to {source} pass: {how}"
            yield finding("one-way-path", pair, text, rows)
        elif len(rows) >= MANY and all(row.keys["asks"] for row in rows):
            text = f"{other} does not respond to {one}, which tried {times(len(rows))}"
            heard = other in {row.component for row in rows}
            text += (
                f"; the requests arrive at {other}"
                if heard
                else "; the capture does not show which direction is dropped"
            )
            yield finding("timeout", pair, text, rows, end=None)


def _lost(one: str, other: str, rows: Sequence[Row], captured: set[str]) -> tuple[str, str, str] | None:
    """Gives from whom to whom packets are lost, and what shows it, of what one end asked the other."""
    at: dict[str, tuple[list[Row], list[Row]]] = defaultdict(lambda: ([], []))
    for row in rows:
        at[row.component][not row.keys["asks"]].append(row)
    for where, (asks, answers) in at.items():
        again = [after for before, after in pairwise(asks) if _soon(before, after)]
        if where != one and len(again) >= MANY - 1 and len(answers) >= len(asks) - 1:
            return other, one, f"{other} responds each time, but {one} retries ({len(asks)} times)"
    if {one, other} <= captured and len(at[one][0]) >= MANY:
        sent = len(at[one][0])
        heard = len(at[other][0])
        if len(at[other][1]) >= MANY and not at[one][1]:
            return other, one, f"{len(at[other][1])} responses left {other}, none arrived at {one}"
        if not heard and at[one][1]:
            return one, other, f"{sent} left {one}, none arrived at {other}"
    return None


def _soon(before: Row, after: Row) -> bool:
    """Tells whether an end asked again so soon that it cannot have got its answer."""
    if before.keys["protocol"] != "wireguard" or "second" not in before.keys or "second" not in after.keys:
        return False
    return 0 < float(after.keys["second"]) - float(before.keys["second"]) <= AGAIN_S
