"""Detect unreachable Vault peers, wrong cluster addresses and elections without a winner."""

import re
from collections import defaultdict
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial

from meshlab.base.parsing.coercion import as_mappings
from meshlab.incident.catalogue.interface import BURST_GAP_S
from meshlab.incident.detect.bursts import (
    RowBurst,
    build_finding,
    get_subject,
    group_bursts,
    group_by,
    group_concurrent,
    group_overlapping,
    merge_bursts,
    split_bursts,
)
from meshlab.incident.detect.formatting import format_occurrences, format_time_suffix, summarize_names
from meshlab.incident.detect.interface import Evidence, IncidentFinding, deduplicate_rows
from meshlab.incident.detect.vault.pods import describe_server, get_peer, select_vault_rows
from meshlab.incident.store.rows import EvidenceRow
from meshlab.model.states import State

_LOOPBACK_PATTERN = re.compile(r"127\.|localhost|\[::1\]")
_RECOVERY_KINDS = ("peer-back",)
_SUCCESS_KINDS = ("election", "leader-known", "healthy")
MIN_OUTAGE_S = 300.0
"""A server that has been out of contact this long is not just restarting."""
MIN_REFUSED_S = 10.0
"""A container that restarts immediately is listening again within this time."""
MIN_FAILURES = 2
"""A single lost peer or failed request may be just a restart."""


def detect_peer_timeouts(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect servers whose requests to peers time out for minutes, or until the logs end.

    A timeout points to the network path. A refused connection or a failed DNS lookup points to the peer.
    """
    events = _select_peer_events(
        evidence, lambda row: row.keys.get("failure") == "timeout" or row.took >= MIN_OUTAGE_S
    )
    for server, server_rows in group_by(events, get_subject).items():
        outages = (
            burst
            for _, burst in group_bursts(server_rows, partial(get_peer, evidence), until=_RECOVERY_KINDS)
            if not burst.transient
        )
        name = describe_server(evidence, server)
        periods = group_overlapping(outages, lambda burst: (burst[0].time, burst[-1].time + BURST_GAP_S))
        for rows in map(merge_bursts, periods):
            peers = sorted({get_peer(evidence, row) for row in rows})
            count = format_occurrences(len(rows))
            if len(peers) >= MIN_FAILURES:
                text = f"requests from {name} to {summarize_names(peers)} time out ({count})"
                yield build_finding("peers-unreached", server, text, rows)
            elif len(rows) >= MIN_FAILURES or rows[0].took >= MIN_OUTAGE_S:
                text = f"{name} cannot reach {describe_server(evidence, peers[0])} ({count})"
                text += _describe_recovery(rows)
                yield build_finding("vault-peer", peers[0], text, rows, end=rows.open_end)


def detect_stopped_servers(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect servers that refuse connections on their Raft port for minutes, or until the logs end.

    A sealed server closes that port too. A server is skipped if its own log shows that it is sealed or still
    running.
    """
    events = _select_peer_events(evidence, lambda row: row.keys.get("failure") == "refused")
    aliases = _find_address_aliases(evidence)
    outages = (
        rows
        for server, rows in group_bursts(events, partial(get_peer, evidence), until=_RECOVERY_KINDS)
        if server not in aliases and rows.seconds >= MIN_REFUSED_S and not rows.transient
        if not any(row.component == server for row in evidence.select_around(rows, "sealed"))
        if rows.open_end or not any(row.time > rows[0].time for row in evidence.select_component(server))
    )
    for rows in map(merge_bursts, group_concurrent(outages)):
        servers = sorted({get_peer(evidence, row) for row in rows})
        names = summarize_names([describe_server(evidence, name) for name in servers])
        text = f"nothing listens on the Raft port of {names}"
        text += f" (connection refused, {format_occurrences(len(rows))}){_describe_recovery(rows)}"
        fault, component = ("vault-ended", servers[0]) if len(servers) == 1 else ("vaults-ended", "vault")
        yield build_finding(fault, component, text, rows)


def _select_peer_events(evidence: Evidence, is_failure: Callable[[EvidenceRow], bool]) -> list[EvidenceRow]:
    rows = deduplicate_rows(select_vault_rows(evidence, "peer-lost", *_RECOVERY_KINDS))
    return [
        row for row in rows if get_peer(evidence, row) and (row.kind in _RECOVERY_KINDS or is_failure(row))
    ]


def _describe_recovery(rows: RowBurst) -> str:
    if rows.recovery:
        return f"; it recovered{format_time_suffix(rows.recovery, 'by')}"
    return ", and the logs show no recovery"


def _find_address_aliases(evidence: Evidence) -> set[str]:
    """Return the addresses that other rows map to a server name. Heartbeat errors contain only the address."""
    rows = select_vault_rows(evidence, "peer-lost", "peer-back", having="address")
    pairs = {(evidence.resolve_name(row.keys["address"]), get_peer(evidence, row)) for row in rows}
    return {address for address, server in pairs if address != server}


def detect_loopback_addresses(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect a server that advertises a loopback ``cluster_addr`` while others do not.

    Its peers connect to themselves at that address, so they can neither follow it nor get its vote.
    """
    loopback_rows: dict[str, list[EvidenceRow]] = defaultdict(list)
    has_routable = False
    for row in evidence.select("membership", by="vault"):
        for entry in (row.keys, *as_mappings(row.keys.get("servers"))):
            address = str(entry.get("address", ""))
            server = str(entry.get("server") or entry.get("id") or "")
            if not _LOOPBACK_PATTERN.match(address):
                has_routable |= address[:1] not in ("", "[")
            elif server:
                loopback_rows[server].append(row)
    if not has_routable:
        return
    for server, rows in sorted(loopback_rows.items()):
        text = f"{server} advertises a loopback address, so its Vault peers connect to themselves instead"
        yield from (build_finding("vault-loopback", server, text, burst) for burst in split_bursts(rows))


def _names_leader(row: EvidenceRow) -> bool:
    """Return whether a server follows a leader, or refuses a vote because it has one."""
    if row.kind == "follower":
        return bool(row.keys.get("leader_address") or row.keys.get("leader_id"))
    return row.keys.get("reason") == "we have a leader"


def detect_missed_heartbeats(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect a follower that keeps starting elections while the group keeps its leader."""
    for server, rows in group_bursts(select_vault_rows(evidence, "leader-lost"), get_subject):
        around = evidence.select_around(rows, "follower", "campaign", "election", by="vault")
        has_election = any(row.kind == "election" for row in around)
        if len(rows) > MIN_FAILURES and any(map(_names_leader, around)) and not has_election:
            text = f"{describe_server(evidence, server)} misses heartbeats ({format_occurrences(len(rows))})"
            yield build_finding("vault-peer", server, text, rows, count=len(rows))


def detect_failed_elections(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect repeated elections without a winner, during which Vault is unavailable."""
    rows_of_votes = deduplicate_rows(select_vault_rows(evidence, "campaign", "follower", *_SUCCESS_KINDS))
    rows_of_votes = [
        replace(row, kind="leader-known") if _names_leader(row) else row for row in rows_of_votes
    ]
    for rows in split_bursts((row for row in rows_of_votes if row.kind != "follower"), until=_SUCCESS_KINDS):
        if len(rows) > MIN_FAILURES and not rows.transient:
            servers = [describe_server(evidence, name) for name in sorted(set(map(get_subject, rows)))]
            text = f"{summarize_names(servers)} started elections without a winner"
            text += f" ({format_occurrences(len(rows))}){_describe_recovery(rows)}"
            yield build_finding("no-leader", "vault", text, rows, end=rows.open_end, state=State.NO_LEADER)
