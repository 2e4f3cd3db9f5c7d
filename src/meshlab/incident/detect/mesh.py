"""Detect KubeSpan tunnels that are down and WireGuard handshakes that time out.

KubeSpan is the WireGuard mesh of Talos, with one tunnel between each pair of machines.
"""

import math
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace

from meshlab.base.units import humanize_duration
from meshlab.incident.detect.bursts import (
    build_finding,
    group_bursts,
    group_by,
    group_concurrent,
    merge_bursts,
    split_bursts,
)
from meshlab.incident.detect.formatting import format_occurrences, join_names, summarize_names
from meshlab.incident.detect.interface import (
    UNKNOWN_TIME,
    UNNAMED_MACHINE,
    Evidence,
    IncidentFinding,
    TimeBounds,
    cite_rows,
    deduplicate_rows,
    get_float,
    get_machine_name,
)
from meshlab.incident.store.rows import EvidenceRow
from meshlab.model.states import State

MAX_RETRY_GAP_S = 30.0
"""Handshake failures further apart than this are isolated losses."""
KUBESPAN_PORT = "51820"
"""A peer that appears at any other port is behind a NAT."""
ROTATION_DELAY_S = 60.0
"""An endpoint change this long after peer discovery is a rotation, not the first attempt."""
SESSION_EXPIRY_S = 180.0
"""WireGuard stops using a session this long after its handshake (REJECT_AFTER_TIME)."""

Pair = tuple[str, str]


def detect_down_tunnels(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect pairs of machines, single machines and sites without working tunnels.

    Each end reports its own status (adapters/kubespan/peer_status.go). The status is ``unknown`` for 15 s after
    each new endpoint is tried, so it does not show that a handshake ever completed. A pair can be down only if
    neither end reports it up. A machine with no working tunnel is reported once instead of once per pair.
    """
    statuses = _collect_peer_statuses(evidence)
    latest_statuses = _get_latest_statuses(statuses)
    pair_by_row = {replace(row, kind=row.keys["state"]): pair for pair, row in statuses if row.dated}
    definite_rows = (row for row in pair_by_row if row.kind in ("up", "down"))
    outages = group_bursts(definite_rows, lambda row: _sort_pair(*pair_by_row[row]), math.inf, ("up",))
    working_pairs = {
        pair: rows for pair, rows in latest_statuses.items() if any(row.keys["state"] == "up" for row in rows)
    }
    for group in group_concurrent(burst for _, burst in outages if burst.recovery and not burst.transient):
        past_outage = merge_bursts(group)
        assert past_outage.recovery is not None
        past_statuses = _get_latest_statuses((pair_by_row[row], row) for row in past_outage)
        for outage in _report_disconnections(evidence, {**working_pairs, **past_statuses}):
            yield replace(outage, end=past_outage.open_end, recovery=past_outage.recovery.evidence)
    yield from _report_disconnections(evidence, latest_statuses)


def _report_disconnections(
    evidence: Evidence, latest_statuses: Mapping[Pair, Sequence[EvidenceRow]]
) -> Iterator[IncidentFinding]:
    """Yield the sites, machines and pairs that are disconnected according to one set of statuses."""
    up_pairs = {
        pair for pair, rows in latest_statuses.items() if any(row.keys["state"] == "up" for row in rows)
    }
    down_pairs = {
        pair: rows for pair, rows in latest_statuses.items() if pair not in up_pairs and _is_down(rows)
    }
    for (left, right), pairs in _find_partitioned_sites(evidence, down_pairs, up_pairs):
        rows = [row for pair in pairs for row in down_pairs.pop(pair)]
        text = f"{len(pairs)} KubeSpan tunnels between {left} and {right} are down, and none is reported up"
        yield build_finding(
            "cut-apart", f"{left}--{right}", text, rows, start=_estimate_outage_start(rows), state=State.DOWN
        )
    pairs_by_isolated_machine: dict[str, list[Pair]] = defaultdict(list)
    connected_machines = {machine for pair in up_pairs for machine in pair}
    for pair in down_pairs:
        for machine in pair:
            if machine not in connected_machines and sum(machine in ends for ends in down_pairs) > 1:
                pairs_by_isolated_machine[machine].append(pair)
    for machine, pairs in sorted(pairs_by_isolated_machine.items()):
        others = sorted({name for pair in pairs for name in pair} - {machine})
        rows = [row for pair in pairs for row in down_pairs[pair]]
        text = f"the KubeSpan tunnels from {machine} to {join_names(others)} are down"
        yield IncidentFinding(
            "mesh-down", machine, text, _estimate_outage_start(rows), None, State.DEGRADED, cite_rows(rows)
        )
    for pair, statuses in sorted(down_pairs.items()):
        rows = list(statuses)
        if pairs_by_isolated_machine.keys() & set(pair):
            continue
        text = f"{join_names(pair)} have no working KubeSpan tunnel"
        text += _describe_last_handshake(rows)
        if all(row.keys.get("received") == 0 for row in rows):
            text += ", and neither end received anything" * (len(rows) > 1) + " (receiveBytes 0)"
        if any(_is_rotating_endpoints(row) for row in rows):
            text += "; their endpoints rotate"
        still_up = sorted(f"{left} to {right}" for left, right in up_pairs if {left, right} & set(pair))
        if still_up:
            text += f"; still up: {summarize_names(still_up)}"
        if nat := _describe_nat(latest_statuses, up_pairs, pair):
            text += f"; {nat}"
        start = _estimate_outage_start(rows)
        yield IncidentFinding(
            "mesh-pair-down", "--".join(pair), text, start, None, State.DOWN, cite_rows(rows)
        )


def _find_partitioned_sites(
    evidence: Evidence, down_pairs: Iterable[Pair], up_pairs: Iterable[Pair]
) -> list[tuple[Pair, list[Pair]]]:
    """Return the pairs of sites that have no tunnel between them, with the affected machine pairs.

    Each site must have a working internal tunnel and several affected machines.
    """
    site_by_machine = {
        machine.name: machine.site for machine in evidence.topology.machines if evidence.has_spec
    }

    def group_by_sites(pairs: Iterable[Pair]) -> dict[Pair, list[Pair]]:
        known_pairs = (pair for pair in sorted(pairs) if site_by_machine.keys() >= set(pair))
        return group_by(
            known_pairs, lambda pair: _sort_pair(site_by_machine[pair[0]], site_by_machine[pair[1]])
        )

    connected_sites = group_by_sites(up_pairs)
    return [
        (sites, pairs)
        for sites, pairs in group_by_sites(down_pairs).items()
        if sites[0] != sites[1]
        and sites not in connected_sites
        and all((side, side) in connected_sites for side in sites)
        if all(
            len({name for pair in pairs for name in pair if site_by_machine[name] == side}) > 1
            for side in sites
        )
    ]


def detect_handshake_timeouts(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect repeated handshake timeouts in the kernel log (drivers/net/wireguard/timers.c).

    The kernel retries every 5 s. Its log does not show which direction is dropped, or whether the peer is listening.
    """
    retries = (row for row in evidence.select("mesh", having="peer") if "did not complete after" in row.text)
    for (machine, peer), burst in group_bursts(
        deduplicate_rows(retries),
        lambda row: (get_machine_name(row), evidence.resolve_name(row.keys["peer"])),
    ):
        if len(rows := max(split_bursts(burst, MAX_RETRY_GAP_S), key=len)) > 1:
            text = f"WireGuard handshakes from {machine} to {peer} time out ({format_occurrences(len(rows))})"
            yield build_finding("timeout", f"{machine}--{peer}", text, rows)


def _sort_pair(left: str, right: str) -> Pair:
    return min(left, right), max(left, right)


def _collect_peer_statuses(evidence: Evidence) -> list[tuple[Pair, EvidenceRow]]:
    """Return each peer status with its reporting machine and peer, undated ones first and then by time."""
    rows = [row for row in evidence.select("mesh") if "state" in row.keys]
    peer_by_key = {
        str(row.keys["key"]): str(row.keys["peer"])
        for row in rows
        if row.keys.get("peer") and row.keys.get("key")
    }
    # Discovery keeps a replaced machine's key for up to 30 minutes; the new machine lists it under its own name.
    self_entries = (
        row for row in rows if row.keys.get("peer") == row.component and row.keys["state"] != "up"
    )
    replaced_keys = {row.keys.get("key") for row in self_entries} - {None, ""}
    rows = [row for row in rows if row.keys.get("key") not in replaced_keys]
    statuses: list[tuple[Pair, EvidenceRow]] = []
    for row in sorted(rows, key=lambda row: (row.dated, row.time if row.dated else 0.0)):
        # ``wg show`` identifies a peer only by its key. Use the endpoint if the key's owner is unknown.
        peer = row.keys.get("peer") or peer_by_key.get(str(row.keys.get("key"))) or row.keys.get("endpoint")
        if peer:
            reporter = (
                get_machine_name(row) if row.component not in ("talos", "wireguard") else UNNAMED_MACHINE
            )
            statuses.append(((reporter, evidence.resolve_name(peer)), row))
    return [(pair, row) for pair, row in statuses if pair[0] != UNNAMED_MACHINE] or statuses


def _get_latest_statuses(
    statuses: Iterable[tuple[Pair, EvidenceRow]],
) -> Mapping[Pair, Sequence[EvidenceRow]]:
    """Return the last status from each end of each pair."""
    last_by_direction = dict(statuses)
    return {
        pair: [last_by_direction[direction] for direction in directions]
        for pair, directions in group_by(last_by_direction, lambda direction: _sort_pair(*direction)).items()
    }


def _is_down(rows: Sequence[EvidenceRow]) -> bool:
    """A peer whose endpoints rotate stays ``unknown``, so the age of its handshake decides too."""
    return any(
        row.keys["state"] == "down"
        or (not row.keys.get("handshake") and not row.keys.get("received"))
        or _get_handshake_age_s(row) > SESSION_EXPIRY_S
        for row in rows
    )


def _get_handshake_age_s(row: EvidenceRow) -> float:
    """Return the seconds from the last handshake to the status, or 0 if that is unknown."""
    if handshake := get_float(row, "handshake"):
        return max(row.time if row.dated else 0.0, get_float(row, "endpoint_since"), handshake) - handshake
    return get_float(row, "handshake_ago")


def _describe_last_handshake(rows: Sequence[EvidenceRow]) -> str:
    """Return a clause about the last handshake, or "" if the rows do not report on handshakes."""
    reported = [row.keys[name] for row in rows for name in ("handshake", "handshake_ago") if name in row.keys]
    if reported and not any(reported):
        return ": no handshake has ever completed"
    ages_s = [round(age) for row in rows if (age := _get_handshake_age_s(row))]
    return f": the last handshake was {humanize_duration(min(ages_s))} ago" if ages_s else ""


def _estimate_outage_start(rows: Sequence[EvidenceRow]) -> TimeBounds:
    """Return the time of the last handshake, or of peer discovery if there was none."""
    reported = [row.keys.get("handshake") or row.keys.get("created") for row in rows]
    timestamps = [float(time) for time in reported if time]
    return (max(timestamps) - 1.0, max(timestamps) + 1.0) if timestamps else UNKNOWN_TIME


def _is_rotating_endpoints(row: EvidenceRow) -> bool:
    """Return whether the endpoint was changed after the first one failed to complete a handshake."""
    changed_at = row.keys.get("endpoint_since")
    created_at = row.keys.get("created")
    if not (changed_at and created_at):
        return False
    return changed_at - created_at > ROTATION_DELAY_S and not row.keys.get("handshake")


def _describe_nat(
    latest_statuses: Mapping[Pair, Sequence[EvidenceRow]], up_pairs: set[Pair], pair: Pair
) -> str:
    """Describe a neighbour that the two ends reach at different addresses, which indicates a NAT; else ""."""
    for near_machine, far_machine in (pair, pair[::-1]):
        for far_pair in (ends for ends in up_pairs if far_machine in ends):
            neighbour = next((name for name in far_pair if name != far_machine), "")
            near_pair = _sort_pair(neighbour, near_machine)
            if not neighbour or neighbour == near_machine or near_pair not in up_pairs:
                continue
            endpoints = {
                row.component: str(row.keys.get("endpoint", ""))
                for row in (*latest_statuses[near_pair], *latest_statuses[far_pair])
            }
            outside, inside = endpoints.get(near_machine), endpoints.get(far_machine)
            if outside and inside and outside != inside and not outside.endswith(f":{KUBESPAN_PORT}"):
                text = f"{near_machine} reaches {neighbour}, a neighbour of {far_machine}"
                return f"{text}, behind a NAT ({outside}, not {inside})"
    return ""
