"""Detect Vault servers that were removed from the Raft cluster or are reachable in only one direction."""

import math
from collections.abc import Iterator
from dataclasses import replace
from functools import partial

from meshlab.base.units import humanize_bytes, humanize_duration
from meshlab.incident.detect.bursts import build_finding, group_bursts
from meshlab.incident.detect.formatting import format_occurrences
from meshlab.incident.detect.interface import (
    Evidence,
    IncidentFinding,
    cite_rows,
    collect_values,
    deduplicate_rows,
    get_time_bounds,
    get_time_span,
)
from meshlab.incident.detect.vault.pods import describe_server, get_peer, select_vault_rows
from meshlab.incident.store.rows import EvidenceRow

JOIN_WINDOW_S = 3600.0
"""A server that is removed within this time after it was added was still joining."""
AUDIT_WINDOW_S = 2.0
"""The response to a remove-peer request is logged as soon as Raft commits the removal."""


def detect_removed_servers(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect servers that were removed from the Raft cluster, and by whom if the logs show it.

    Only autopilot causes ``removing dead server`` (Vault 1.20.4, physical/raft/raft_autopilot.go) and
    ``Attempting removal of failed server node`` (raft-autopilot 0.1.6, reconcile.go; dropped in 0.2.0). Both
    mean that the server exceeded ``dead_server_last_contact_threshold``.

    ``removed server`` does not identify the initiator, because ``raft remove-peer`` also goes through autopilot
    (physical/raft/raft.go). That request appears in the audit log.
    """
    events = [
        replace(row, kind=row.keys["change"])
        for row in select_vault_rows(evidence, "membership", having="server")
        if row.keys.get("change") in ("added", "removed")
    ]
    for server, rows in group_bursts(events, partial(get_peer, evidence), math.inf, ("added",)):
        earlier_additions = (
            row for row in reversed(events) if row.kind == "added" and row.time <= rows[0].time
        )
        addition = next((row for row in earlier_additions if get_peer(evidence, row) == server), None)
        readdition = rows.recovery
        autopilot_rows = [row for row in rows if row.keys.get("dead")]
        removal = (autopilot_rows or rows)[0]
        machine = _resolve_removed_server(evidence, server, removal)
        text = f"{describe_server(evidence, machine)} was removed from the Vault cluster"
        if autopilot_rows:
            join_note, supporting_rows = _describe_interrupted_join(evidence, machine, addition, removal)
            text += f" by autopilot{join_note}"
        else:
            supporting_rows = _find_removal_requests(evidence, removal)
            text += " on request (raft remove-peer)" if supporting_rows else "; the logs do not show by whom"
        # "outside" marks a server's own report that it is not a member.
        outsiders = select_vault_rows(evidence, "membership", having="outside")
        non_member_rows = [row for row in outsiders if row.component == machine and not readdition]
        text += "; it reports that it is not a member and will not rejoin by itself" * bool(non_member_rows)
        text += "; it was added again" * bool(readdition)
        start = get_time_bounds(removal)
        if autopilot_rows and addition and removal.time - addition.time < JOIN_WINDOW_S:
            start = get_time_bounds(addition)
        proof = cite_rows([removal, *supporting_rows, *non_member_rows, readdition])
        fault = "removed-by-autopilot" if autopilot_rows else "vault-removed"
        yield build_finding(fault, machine, text, rows, start=start, proof=proof)


def _describe_interrupted_join(
    evidence: Evidence, machine: str, addition: EvidenceRow | None, removal: EvidenceRow
) -> tuple[str, list[EvidenceRow]]:
    """Return a clause and supporting rows if autopilot removed a server that was still joining.

    A server with an empty disk first receives a snapshot, and sends nothing meanwhile (hashicorp/vault#16919).
    If the transfer exceeds the threshold, the server is removed and does not rejoin.
    """
    if addition is None:
        return "", []
    elapsed_s = removal.time - addition.time
    if elapsed_s >= JOIN_WINDOW_S:
        return "", [addition]
    text = f" {humanize_duration(round(elapsed_s, 1))} after it was added"
    snapshots = select_vault_rows(evidence, "snapshot")
    snapshots = [row for row in snapshots if row.component == machine and row.time > addition.time]
    if snapshots:
        transfer_s = snapshots[-1].time - addition.time
        size_bytes = max(int(row.keys.get("bytes") or row.keys.get("read_bytes") or 0) for row in snapshots)
        text += f", while it received a snapshot{f' of {humanize_bytes(size_bytes)}' * bool(size_bytes)}"
        if transfer_s > elapsed_s:
            text += f": the transfer took {humanize_duration(round(transfer_s))}"
            text += ", longer than autopilot's last-contact threshold"
    return text, [addition, *snapshots[-1:]]


def _find_removal_requests(evidence: Evidence, removal: EvidenceRow) -> list[EvidenceRow]:
    """Return the remove-peer audit entries at the time of a removal. The audit log hashes the server id."""
    nearby_rows = evidence.select_near(removal.time, AUDIT_WINDOW_S, AUDIT_WINDOW_S, "change")
    return [row for row in nearby_rows if row.keys.get("path") == "sys/storage/raft/remove-peer"]


def _resolve_removed_server(evidence: Evidence, server: str, removal: EvidenceRow) -> str:
    """Return the machine or pod of a removed server.

    An unknown id resolves to the only server that later logs that it is not a member.
    """
    if evidence.names.is_name(server):
        return server
    reports = select_vault_rows(evidence, "membership", having="outside")
    non_members = {row.component for row in reports if row.time > removal.time} - {removal.component}
    return non_members.pop() if len(non_members) == 1 else server


def detect_asymmetric_connectivity(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect a server that can reach the leader while the leader cannot reach it.

    Its requests succeed, but connections to its cluster address time out. Either the advertised address is
    unreachable or port 8201 is blocked. Refused connections do not count, because they show that the path
    works.
    """
    timeouts = deduplicate_rows(
        row for row in select_vault_rows(evidence, "peer-lost") if row.keys.get("failure") == "timeout"
    )
    for (leader, server), rows in group_bursts(
        timeouts, lambda row: (row.component, get_peer(evidence, row))
    ):
        inbound_rows = [
            row
            for row in evidence.select_around(rows, "membership", "campaign", by="vault")
            if row.dated
            and (row.component, get_peer(evidence, row)) == (leader, server)
            and (row.keys.get("answered") or row.keys.get("reason"))
            and rows[0].t_lo < row.t_hi
            and row.t_lo < rows[-1].t_hi  # after a plain outage, the timeouts stop once the server is back
        ]
        if not (server and inbound_rows):
            continue
        dialled = next((str(row.keys["dialled"]) for row in rows if row.keys.get("dialled")), server)
        sealed_rows = [
            row for row in evidence.select_around(rows, "sealed", by="vault") if row.component == server
        ]
        leader_name = describe_server(evidence, _resolve_leader(evidence, leader, server))
        text = f"{leader_name} cannot reach {describe_server(evidence, server)}"
        text += f" (dial tcp {dialled}: i/o timeout, {format_occurrences(len(rows))})"
        text += f", while {server} reaches it: the way back works"
        if sealed_rows and not any(
            row.component == server for row in select_vault_rows(evidence, "unsealed")
        ):
            text += f"; {server} stays sealed"
        start, _ = get_time_span([*rows, *sealed_rows[:1]])
        yield build_finding(
            "one-way-path", server, text, rows, rows[0], inbound_rows[0], *sealed_rows[:1], start=start
        )


def _resolve_leader(evidence: Evidence, component: str, server: str) -> str:
    """Return the leader's name. If its own log has none, use the address that the joining server contacted."""
    if component != "vault":
        return component
    addresses = collect_values(
        (row for row in select_vault_rows(evidence, "membership") if row.component == server), "leader_addr"
    )
    return evidence.resolve_name(addresses.pop()) if len(addresses) == 1 else "the leader"
