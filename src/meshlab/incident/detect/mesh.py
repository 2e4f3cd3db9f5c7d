"""KubeSpan's tunnels: which pair has none, since when, and what else its two ends reach."""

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
"""Handshakes that fail longer apart than this are single losses."""
PORT = "51820"
"""The port that KubeSpan listens on: who is seen at another one is behind something that changes it."""
ROTATES_S = 60.0
"""An endpoint that is changed this long after the peer became known is no first try."""
EXPIRED_S = 180.0
"""WireGuard stops using a session this long after its handshake (REJECT_AFTER_TIME)."""

Pair = tuple[str, str]


def pair_down(evidence: Evidence) -> Iterator[Finding]:
    """Pairs of machines without a tunnel, while both have others.

    Each end has an opinion of its own (adapters/kubespan/peer_status.go): ``unknown`` is said for 15 s after a new
    endpoint is tried, so it means as little as ``up`` where there never was a handshake. A pair is down where neither
    end says that it is up. Of a machine that has no tunnel at all no pair is to blame.
    """
    statuses = _statuses(evidence)
    seen = _seen(statuses)
    ends = {replace(row, kind=row.keys["state"]): one for one, row in statuses if row.dated}
    known = (row for row in ends if row.kind in ("up", "down"))
    outages = bursts(known, lambda row: _pair(*ends[row]), math.inf, ("up",))
    working = {pair: rows for pair, rows in seen.items() if any(row.keys["state"] == "up" for row in rows)}
    for group in concurrent(burst for _, burst in outages if burst.recovery and not burst.transient):
        past = merged(group)
        assert past.recovery is not None
        for one in _down(evidence, {**working, **_seen((ends[row], row) for row in past)}):
            yield replace(one, end=past.open_end, recovery=past.recovery.evidence)
    yield from _down(evidence, seen)


def _down(evidence: Evidence, seen: Mapping[Pair, Sequence[Row]]) -> Iterator[Finding]:
    """Yield the sites, machines and pairs that are disconnected according to one set of statuses."""
    up = {pair for pair, rows in seen.items() if any(row.keys["state"] == "up" for row in rows)}
    down = {pair: rows for pair, rows in seen.items() if pair not in up and _is_down(rows)}
    for (one, other), pairs in _sites_apart(evidence, down, up):
        rows = [row for pair in pairs for row in down.pop(pair)]
        text = f"{len(pairs)} KubeSpan tunnels between {one} and {other} are down, and none is reported up"
        yield finding("cut-apart", f"{one}--{other}", text, rows, start=_since(rows), state=State.DOWN)
    alone: dict[str, list[Pair]] = defaultdict(list)
    for pair in down:
        for machine in pair:
            if not any(machine in one for one in up) and sum(machine in one for one in down) > 1:
                alone[machine].append(pair)
    for machine, pairs in sorted(alone.items()):
        others = sorted({name for pair in pairs for name in pair} - {machine})
        rows = [row for pair in pairs for row in down[pair]]
        text = f"the KubeSpan tunnels from {machine} to {joined(others)} are down"
        yield Finding("mesh-down", machine, text, _since(rows), None, State.DEGRADED, places(rows))
    for pair, opinions in sorted(down.items()):
        rows = list(opinions)
        if alone.keys() & set(pair):
            continue
        text = f"{joined(pair)} have no working KubeSpan tunnel"
        text += _shaken(rows)
        if all(row.keys.get("received") == 0 for row in rows):
            text += ", and neither end received anything" * (len(rows) > 1) + " (receiveBytes 0)"
        if any(_rotates(row) for row in rows):
            text += "; their endpoints rotate"
        reached = sorted(f"{one} to {other}" for one, other in up if {one, other} & set(pair))
        if reached:
            text += f"; still up: {first(reached)}"
        nat = _translated(seen, up, pair)
        text += f"; {nat}" * bool(nat)
        yield Finding("mesh-pair-down", "--".join(pair), text, _since(rows), None, State.DOWN, places(rows))


def _sites_apart(
    evidence: Evidence, down: Iterable[Pair], up: Iterable[Pair]
) -> list[tuple[Pair, list[Pair]]]:
    """Gives sites with no tunnel between them, in each of which several machines lack one and have one to others."""
    site = {one.name: one.site for one in evidence.topology.machines if evidence.designed}

    def by_sites(pairs: Iterable[Pair]) -> dict[Pair, list[Pair]]:
        known = (pair for pair in sorted(pairs) if site.keys() >= set(pair))
        return grouped(known, lambda pair: _pair(site[pair[0]], site[pair[1]]))

    joined_up = by_sites(up)
    return [
        (sites, pairs)
        for sites, pairs in by_sites(down).items()
        if sites[0] != sites[1] and sites not in joined_up and all((one, one) in joined_up for one in sites)
        if all(len({name for pair in pairs for name in pair if site[name] == one}) > 1 for one in sites)
    ]


def handshakes(evidence: Evidence) -> Iterator[Finding]:
    """Ends of tunnels that do not answer, as the kernel of the other one tells it (drivers/net/wireguard/timers.c).

    It tries again every five seconds. Which way is lost, and whether anybody listens there, it cannot know.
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
    labels = {
        str(row.keys["key"]): str(row.keys["peer"])
        for row in rows
        if row.keys.get("peer") and row.keys.get("key")
    }
    # Discovery keeps a replaced machine's key for up to 30 minutes; the new machine lists it under its own name.
    own = (row for row in rows if row.keys.get("peer") == row.component and row.keys["state"] != "up")
    replaced = {row.keys.get("key") for row in own} - {None, ""}
    rows = [row for row in rows if row.keys.get("key") not in replaced]
    found: list[tuple[Pair, Row]] = []
    for row in sorted(rows, key=lambda row: (row.dated, row.time if row.dated else 0.0)):
        # ``wg show`` knows a peer by its key alone; where nobody says whose that is, its endpoint does.
        peer = row.keys.get("peer") or labels.get(str(row.keys.get("key"))) or row.keys.get("endpoint")
        if peer:
            asked = machine_of(row) if row.component not in ("talos", "wireguard") else UNNAMED
            found.append(((asked, evidence.name(peer)), row))
    return [(pair, row) for pair, row in found if pair[0] != UNNAMED] or found


def _seen(statuses: Iterable[tuple[Pair, Row]]) -> Mapping[Pair, Sequence[Row]]:
    """Return the last status from each end of each pair."""
    last = dict(statuses)
    return {
        pair: [last[one] for one in ends] for pair, ends in grouped(last, lambda one: _pair(*one)).items()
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
    """Says that there never was a handshake, or how old the last one was; nothing where the evidence tells of none."""
    told = [row.keys[name] for row in rows for name in ("handshake", "handshake_ago") if name in row.keys]
    if told and not any(told):
        return ": no handshake has ever completed"
    ago = [round(age) for row in rows if (age := _handshake_age(row))]
    return f": the last handshake was {duration(min(ago))} ago" if ago else ""


def _since(rows: Sequence[Row]) -> Moment:
    """Gives since when there is no tunnel: from the last handshake on, else since the ends know of each other."""
    known = [row.keys.get("handshake") or row.keys.get("created") for row in rows]
    times = [float(time) for time in known if time]
    return (max(times) - 1.0, max(times) + 1.0) if times else UNKNOWN


def _rotates(row: Row) -> bool:
    """Tells an endpoint that was changed again after the first one had been tried in vain."""
    changed = row.keys.get("endpoint_since")
    created = row.keys.get("created")
    return bool(changed and created and changed - created > ROTATES_S and not row.keys.get("handshake"))


def _translated(seen: Mapping[Pair, Sequence[Row]], up: set[Pair], pair: Pair) -> str:
    """Gives a neighbour of one end that the other end reaches at an address that is not its own: there is a NAT."""
    for near, far in (pair, pair[::-1]):
        for one in up:
            neighbour = next((name for name in one if name != far), "") if far in one else ""
            way = _pair(neighbour, near)
            if not neighbour or neighbour == near or way not in up:
                continue
            at = {row.component: str(row.keys.get("endpoint", "")) for row in (*seen[way], *seen[one])}
            outside = at.get(near, "")
            inside = at.get(far, "")
            if outside and inside and outside != inside and not outside.endswith(f":{PORT}"):
                return f"{near} reaches {neighbour}, a neighbour of {far}, behind a NAT ({outside}, not {inside})"
    return ""
