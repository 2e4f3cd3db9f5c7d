"""Summarize the last known cluster state: Raft members, leaders, seal status and log coverage."""

from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any

from meshlab.incident.detect.etcd.configuration import list_memberships, split_member_lists
from meshlab.incident.detect.etcd.leaders import list_leader_terms
from meshlab.incident.detect.interface import Evidence, cite_rows, sort_in_log_order
from meshlab.incident.detect.vault.pods import describe_server, select_vault_rows
from meshlab.incident.store.events import format_rfc3339
from meshlab.incident.store.rows import EvidenceRow
from meshlab.incident.store.store import RESOLUTIONS_FILE


def summarize_members(evidence: Evidence) -> list[dict[str, Any]]:
    """Return the last listed members and leader of etcd and Vault, for JSON."""
    return [*_summarize_etcd_members(evidence), *_summarize_vault_members(evidence)]


def list_leader_history(evidence: Evidence) -> list[tuple[float, str, str]]:
    """Return (Unix seconds, group, leader) for etcd and Vault. A later entry overrides an earlier one."""
    # Only a leader sends heartbeats or steps down, which shows who led before the first logged election.
    late_heartbeats = evidence.select("slow-disk", by="etcd", having="late")
    history = [
        (0.0, row.actor, row.component)
        for row in (*late_heartbeats[:1], *select_vault_rows(evidence, "deposed", "no-quorum")[:1])
    ]
    since = 0.0
    for term in list_leader_terms(evidence):
        if term.previous_leader:
            history.append((since, "etcd", term.previous_leader))
        since = term.start_row.time
        history.append((since, "etcd", term.leader))
    active = (row for row in select_vault_rows(evidence, "healthy") if row.keys.get("active"))
    return history + [(row.time, "vault", row.component) for row in active]


def _summarize_etcd_members(evidence: Evidence) -> Iterator[dict[str, Any]]:
    memberships = list_memberships(evidence)
    if memberships:
        latest_membership = memberships[-1]
        leader_terms = list_leader_terms(evidence)
        voters = {evidence.resolve_name(member) for member in latest_membership.voters}
        learners = {evidence.resolve_name(member) for member in latest_membership.learners}
        yield _serialize_group(
            "etcd", voters, learners, leader_terms[-1].leader if leader_terms else "", latest_membership.rows
        )


def _summarize_vault_members(evidence: Evidence) -> Iterator[dict[str, Any]]:
    listed = [row for row in evidence.select("membership") if row.actor == "vault" and "voter" in row.keys]
    for listing in split_member_lists(
        sort_in_log_order(listed), lambda row: describe_server(evidence, row.component)
    )[-1:]:
        voters = {name for name, row in listing.items() if row.keys["voter"]}
        leader = next((name for name, row in listing.items() if row.keys.get("state") == "leader"), "")
        yield _serialize_group("vault", voters, listing.keys() - voters, leader, listing.values())


def _serialize_group(
    name: str, voters: Iterable[str], learners: Iterable[str], leader: str, rows: Iterable[EvidenceRow]
) -> dict[str, Any]:
    return {
        "group": name,
        "voters": sorted(voters),
        "learners": sorted(learners),
        "led_last": leader,
        "proof": list(cite_rows(rows)),
    }


def summarize_seals(evidence: Evidence) -> list[dict[str, Any]]:
    """Return the last known seal status of each Vault server, and when that status was first logged."""
    status_by_server: dict[str, tuple[bool, EvidenceRow]] = {}
    for row in sort_in_log_order(evidence.select("sealed", "unsealed", "healthy", "state")):
        sealed = _get_seal_status(row)
        if sealed is not None and status_by_server.get(row.component, (None,))[0] is not sealed:
            status_by_server[row.component] = sealed, row
    return [
        {
            "server": describe_server(evidence, name),
            "sealed": sealed,
            "since": format_rfc3339(row.time) if row.dated else None,
            "proof": [row.evidence],
        }
        for name, (sealed, row) in sorted(status_by_server.items())
    ]


def _get_seal_status(row: EvidenceRow) -> bool | None:
    """Return whether a row reports its server as sealed, or None if it has no seal status.

    A new server logs that its barrier is not initialized. It has nothing to unseal yet, so it has no status.
    """
    if row.actor != "vault" or row.keys.get("empty"):
        return None
    if row.kind in ("sealed", "unsealed"):
        return row.kind == "sealed"
    return False if row.keys.get("active") or "sealed" in row.keys else None


def read_logged_periods(folder: Path) -> dict[str, list[str | None]]:
    """Return the timestamps of the first and last dated line about each component."""
    import pyarrow.compute as compute
    import pyarrow.parquet as parquet

    table = parquet.read_table(folder / RESOLUTIONS_FILE, columns=["component", "earliest", "latest"])
    dated = table.filter(
        compute.and_(compute.is_finite(table["earliest"]), compute.is_finite(table["latest"]))
    )
    spans = dated.group_by("component").aggregate([("earliest", "min"), ("latest", "max")]).to_pylist()
    periods = {
        span["component"]: [format_rfc3339(span["earliest_min"]), format_rfc3339(span["latest_max"])]
        for span in spans
    }
    return {name: periods[name] for name in sorted(periods) if name}


def find_machines_without_logs(
    machines: Iterable[str], members: Iterable[Mapping[str, Any]], mentioned: set[str]
) -> list[str]:
    """Return the machines and the etcd members of `summarize_members` that no dated line has `mentioned`."""
    expected = [*machines]
    for group in members:
        if group["group"] == "etcd":
            expected += [*group["voters"], *group["learners"]]
    return [name for name in dict.fromkeys(expected) if name not in mentioned]
