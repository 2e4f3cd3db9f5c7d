"""Detect KubeSpan tunnels that are down and WireGuard handshakes that time out."""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace

from meshlab.incident.detect.bursts import bursts, concurrent, finding, grouped, merged, split
from meshlab.incident.detect.formatting import first, joined, times
from meshlab.incident.detect.interface import (
    UNKNOWN,
    UNNAMED,
    Evidence,
    Finding,
    Moment,
    distinct,
    machine_of,
    places,
)
from meshlab.incident.detect.values import number
from meshlab.incident.store.rows import Row
from meshlab.model.states import State
from meshlab.model.units import duration

RETRIES_S = 30.0
"""Handshake failures further apart than this are isolated losses."""
PORT = "51820"
"""A peer that appears at any other port is behind a NAT."""
ROTATES_S = 60.0
"""An endpoint change this long after peer discovery is a rotation, not the first attempt."""
EXPIRED_S = 180.0
"""WireGuard stops using a session this long after its handshake (REJECT_AFTER_TIME)."""

Pair = tuple[str, str]


def pair_down(evidence: Evidence) -> Iterator[Finding]:
    """Detect pairs of machines, single machines and sites without working tunnels.

    Each end reports its own status (adapters/kubespan/peer_status.go). The status is ``unknown`` for 15 s after
    each new endpoint is tried, so it does not show that a handshake ever completed. A pair can be down only if
    neither end reports it up. A machine with no working tunnel is reported once instead of once per pair.
    """
    statuses = _statuses(evidence)
    latest = _seen(statuses)
    pair_by_row = {replace(row, kind=row.keys["state"]): pair for pair, row in statuses if row.dated}
    definite = (row for row in pair_by_row if row.kind in ("up", "down"))
    outages = bursts(definite, lambda row: _pair(*pair_by_row[row]), math.inf, ("up",))
    working = {pair: rows for pair, rows in latest.items() if any(row.keys["state"] == "up" for row in rows)}
    for group in concurrent(burst for _, burst in outages if burst.recovery and not burst.transient):
        past = merged(group)
        assert past.recovery is not None
        for outage in _down(evidence, {**working, **_seen((pair_by_row[row], row) for row in past)}):
            yield replace(outage, end=past.open_end, recovery=past.recovery.evidence)
    yield from _down(evidence, latest)


def _down(evidence: Evidence, seen: Mapping[Pair, Sequence[Row]]) -> Iterator[Finding]:
    """Yield the sites, machines and pairs that are disconnected according to one set of statuses."""
    up = {pair for pair, rows in seen.items() if any(row.keys["state"] == "up" for row in rows)}
    down = {pair: rows for pair, rows in seen.items() if pair not in up and _is_down(rows)}
    for (left, right), pairs in _sites_apart(evidence, down, up):
        rows = [row for pair in pairs for row in down.pop(pair)]
        text = f"{len(pairs)} KubeSpan tunnels between {left} and {right} are down, and none is reported up"
        yield finding("cut-apart", f"{left}--{right}", text, rows, start=_since(rows), state=State.DOWN)
    isolated: dict[str, list[Pair]] = defaultdict(list)
    for pair in down:
        for machine in pair:
            if not any(machine in ends for ends in up) and sum(machine in ends for ends in down) > 1:
                isolated[machine].append(pair)
    for machine, pairs in sorted(isolated.items()):
        others = sorted({name for pair in pairs for name in pair} - {machine})
        rows = [row for pair in pairs for row in down[pair]]
        text = f"the KubeSpan tunnels from {machine} to {joined(others)} are down"
        yield Finding("mesh-down", machine, text, _since(rows), None, State.DEGRADED, places(rows))
    for pair, statuses in sorted(down.items()):
        rows = list(statuses)
        if isolated.keys() & set(pair):
            continue
        text = f"{joined(pair)} have no working KubeSpan tunnel"
        text += _shaken(rows)
        if all(row.keys.get("received") == 0 for row in rows):
            text += ", and neither end received anything" * (len(rows) > 1) + " (receiveBytes 0)"
        if any(_rotates(row) for row in rows):
            text += "; their endpoints rotate"
        still_up = sorted(f"{left} to {right}" for left, right in up if {left, right} & set(pair))
        if still_up:
            text += f"; still up: {first(still_up)}"
        nat = _translated(seen, up, pair)
        if nat:
            text += f"; {nat}"
        yield Finding("mesh-pair-down", "--".join(pair), text, _since(rows), None, State.DOWN, places(rows))


def _sites_apart(
    evidence: Evidence, down: Iterable[Pair], up: Iterable[Pair]
) -> list[tuple[Pair, list[Pair]]]:
    """Return the pairs of sites that have no tunnel between them, with the affected machine pairs.

    Each site must have a working internal tunnel and several affected machines.
    """
    site = {machine.name: machine.site for machine in evidence.topology.machines if evidence.designed}

    def group_by_sites(pairs: Iterable[Pair]) -> dict[Pair, list[Pair]]:
        known = (pair for pair in sorted(pairs) if site.keys() >= set(pair))
        return grouped(known, lambda pair: _pair(site[pair[0]], site[pair[1]]))

    connected = group_by_sites(up)
    return [
        (sites, pairs)
        for sites, pairs in group_by_sites(down).items()
        if sites[0] != sites[1]
        and sites not in connected
        and all((side, side) in connected for side in sites)
        if all(len({name for pair in pairs for name in pair if site[name] == side}) > 1 for side in sites)
    ]


def handshakes(evidence: Evidence) -> Iterator[Finding]:
    """Detect repeated handshake timeouts in the kernel log (drivers/net/wireguard/timers.c).

    The kernel retries every 5 s. Its log does not show which direction is dropped, or whether the peer is listening.
    """
    retries = (
        row for row in evidence.of("mesh") if "did not complete after" in row.text and row.keys.get("peer")
    )
    for (machine, peer), burst in bursts(
        distinct(retries), lambda row: (machine_of(row), evidence.name(row.keys["peer"]))
    ):
        if len(rows := max(split(burst, RETRIES_S), key=len)) > 1:
            text = f"WireGuard handshakes from {machine} to {peer} time out ({times(len(rows))})"
            yield finding("timeout", f"{machine}--{peer}", text, rows)


def _pair(one: str, other: str) -> Pair:
    return min(one, other), max(one, other)


def _statuses(evidence: Evidence) -> list[tuple[Pair, Row]]:
    """Return each peer status with its reporting machine and peer, undated ones first and then by time."""
    rows = [row for row in evidence.of("mesh") if "state" in row.keys]
    peer_by_key = {
        str(row.keys["key"]): str(row.keys["peer"])
        for row in rows
        if row.keys.get("peer") and row.keys.get("key")
    }
    # Discovery keeps a replaced machine's key for up to 30 minutes; the new machine lists it under its own name.
    self_entries = (
        row for row in rows if row.keys.get("peer") == row.component and row.keys["state"] != "up"
    )
    replaced = {row.keys.get("key") for row in self_entries} - {None, ""}
    rows = [row for row in rows if row.keys.get("key") not in replaced]
    statuses: list[tuple[Pair, Row]] = []
    for row in sorted(rows, key=lambda row: (row.dated, row.time if row.dated else 0.0)):
        # ``wg show`` identifies a peer only by its key. Use the endpoint if the key's owner is unknown.
        peer = row.keys.get("peer") or peer_by_key.get(str(row.keys.get("key"))) or row.keys.get("endpoint")
        if peer:
            reporter = machine_of(row) if row.component not in ("talos", "wireguard") else UNNAMED
            statuses.append(((reporter, evidence.name(peer)), row))
    return [(pair, row) for pair, row in statuses if pair[0] != UNNAMED] or statuses


def _seen(statuses: Iterable[tuple[Pair, Row]]) -> Mapping[Pair, Sequence[Row]]:
    """Return the last status from each end of each pair."""
    last = dict(statuses)
    return {
        pair: [last[direction] for direction in directions]
        for pair, directions in grouped(last, lambda direction: _pair(*direction)).items()
    }


def _is_down(rows: Sequence[Row]) -> bool:
    """A peer whose endpoints rotate stays ``unknown``, so the age of its handshake decides too."""
    return any(
        row.keys["state"] == "down"
        or (not row.keys.get("handshake") and not row.keys.get("received"))
        or _handshake_age(row) > EXPIRED_S
        for row in rows
    )


def _handshake_age(row: Row) -> float:
    """Return the seconds from the last handshake to the status, or 0 if that is unknown."""
    if handshake := number(row, "handshake"):
        return max(row.time if row.dated else 0.0, number(row, "endpoint_since"), handshake) - handshake
    return number(row, "handshake_ago")


def _shaken(rows: Sequence[Row]) -> str:
    """Return a clause about the last handshake, or "" if the rows do not report on handshakes."""
    reported = [row.keys[name] for row in rows for name in ("handshake", "handshake_ago") if name in row.keys]
    if reported and not any(reported):
        return ": no handshake has ever completed"
    ages_s = [round(age) for row in rows if (age := _handshake_age(row))]
    return f": the last handshake was {duration(min(ages_s))} ago" if ages_s else ""


def _since(rows: Sequence[Row]) -> Moment:
    """Return the time of the last handshake, or of peer discovery if there was none."""
    reported = [row.keys.get("handshake") or row.keys.get("created") for row in rows]
    timestamps = [float(time) for time in reported if time]
    return (max(timestamps) - 1.0, max(timestamps) + 1.0) if timestamps else UNKNOWN


def _rotates(row: Row) -> bool:
    """Return whether the endpoint was changed after the first one failed to complete a handshake."""
    changed = row.keys.get("endpoint_since")
    created = row.keys.get("created")
    return bool(changed and created and changed - created > ROTATES_S and not row.keys.get("handshake"))


def _translated(seen: Mapping[Pair, Sequence[Row]], up: set[Pair], pair: Pair) -> str:
    """Describe a neighbour that the two ends reach at different addresses, which indicates a NAT; else ""."""
    for near, far in (pair, pair[::-1]):
        for far_pair in up:
            neighbour = next((name for name in far_pair if name != far), "") if far in far_pair else ""
            near_pair = _pair(neighbour, near)
            if not neighbour or neighbour == near or near_pair not in up:
                continue
            endpoints = {
                row.component: str(row.keys.get("endpoint", ""))
                for row in (*seen[near_pair], *seen[far_pair])
            }
            outside = endpoints.get(near, "")
            inside = endpoints.get(far, "")
            if outside and inside and outside != inside and not outside.endswith(f":{PORT}"):
                return f"{near} reaches {neighbour}, a neighbour of {far}, behind a NAT ({outside}, not {inside})"
    return ""
