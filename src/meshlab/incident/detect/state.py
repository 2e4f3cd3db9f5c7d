"""Summarize the last known cluster state: Raft members, leaders, seal status and log coverage."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any

from meshlab.incident.detect.etcd.configuration import configurations, member_lists
from meshlab.incident.detect.etcd.leaders import terms
from meshlab.incident.detect.interface import Evidence, as_said, places
from meshlab.incident.detect.vault.pods import called, said
from meshlab.incident.store.events import rfc3339
from meshlab.incident.store.rows import Row
from meshlab.incident.store.store import CONCLUDED


def members(evidence: Evidence) -> list[dict[str, Any]]:
    """Return the last listed members and leader of etcd and Vault, for JSON."""
    return [*_of_etcd(evidence), *_of_vault(evidence)]


def leaders(evidence: Evidence) -> list[tuple[float, str, str]]:
    """Return (Unix seconds, group, leader) for etcd and Vault. A later entry overrides an earlier one."""
    # Only a leader sends heartbeats or steps down, which shows who led before the first logged election.
    late_heartbeats = [row for row in evidence.of("slow-disk", by="etcd") if row.keys.get("late")]
    history = [
        (0.0, row.actor, row.component)
        for row in (*late_heartbeats[:1], *said(evidence, "deposed", "no-quorum")[:1])
    ]
    since = 0.0
    for term in terms(evidence):
        if term.before:
            history.append((since, "etcd", term.before))
        since = term.since.time
        history.append((since, "etcd", term.leader))
    active = (row for row in said(evidence, "healthy") if row.keys.get("active"))
    return history + [(row.time, "vault", row.component) for row in active]


def _of_etcd(evidence: Evidence) -> Iterator[dict[str, Any]]:
    memberships = configurations(evidence)
    if memberships:
        last = memberships[-1]
        leader_terms = terms(evidence)
        voters = {evidence.name(member) for member in last.voters}
        learners = {evidence.name(member) for member in last.learners}
        yield _group("etcd", voters, learners, leader_terms[-1].leader if leader_terms else "", last.rows)


def _of_vault(evidence: Evidence) -> Iterator[dict[str, Any]]:
    listed = [row for row in evidence.of("membership") if row.actor == "vault" and "voter" in row.keys]
    for listing in member_lists(as_said(listed), lambda row: called(evidence, row.component))[-1:]:
        voters = {name for name, row in listing.items() if row.keys["voter"]}
        leader = next((name for name, row in listing.items() if row.keys.get("state") == "leader"), "")
        yield _group("vault", voters, listing.keys() - voters, leader, listing.values())


def _group(
    name: str, voters: Iterable[str], learners: Iterable[str], led: str, rows: Iterable[Row]
) -> dict[str, Any]:
    return {
        "group": name,
        "voters": sorted(voters),
        "learners": sorted(learners),
        "led_last": led,
        "proof": list(places(rows)),
    }


def seals(evidence: Evidence) -> list[dict[str, Any]]:
    """Return the last known seal status of each Vault server, and when that status was first logged."""
    last: dict[str, tuple[bool, Row]] = {}
    for row in as_said(evidence.of("sealed", "unsealed", "healthy", "state")):
        sealed = _sealed(row)
        if sealed is not None and last.get(row.component, (None,))[0] is not sealed:
            last[row.component] = sealed, row
    return [
        {
            "server": called(evidence, name),
            "sealed": sealed,
            "since": rfc3339(row.time) if row.dated else None,
            "proof": [row.evidence],
        }
        for name, (sealed, row) in sorted(last.items())
    ]


def _sealed(row: Row) -> bool | None:
    """Return whether a row reports its server as sealed, or None if it has no seal status.

    A new server logs that its barrier is not initialized. It has nothing to unseal yet, so it has no status.
    """
    if row.actor != "vault" or row.keys.get("empty"):
        return None
    if row.kind in ("sealed", "unsealed"):
        return row.kind == "sealed"
    return False if row.keys.get("active") or "sealed" in row.keys else None


def heard(folder: Path) -> dict[str, list[str | None]]:
    """Return the timestamps of the first and last dated line about each component."""
    import pyarrow.compute as compute
    import pyarrow.parquet as parquet

    table = parquet.read_table(folder / CONCLUDED, columns=["component", "earliest", "latest"])
    dated = table.filter(
        compute.and_(compute.is_finite(table["earliest"]), compute.is_finite(table["latest"]))
    )
    spans = dated.group_by("component").aggregate([("earliest", "min"), ("latest", "max")]).to_pylist()
    periods = {
        span["component"]: [rfc3339(span["earliest_min"]), rfc3339(span["latest_max"])] for span in spans
    }
    return {name: periods[name] for name in sorted(periods) if name}


def silent(known: Mapping[str, Any], machines: Iterable[str]) -> list[str]:
    """Return the machines and etcd members that no dated line mentions.

    Parameters
    ----------
    summary
        The incident summary, with the keys ``heard``, ``findings`` and ``members``.
    machines
        The machines in the spec; empty if there is no spec.
    """
    mentioned = {*known["heard"]}
    mentioned |= {finding["component"] for finding in known["findings"] if finding["began"]}
    expected = [*machines]
    for group in known["members"]:
        if group["group"] == "etcd":
            expected += [*group["voters"], *group["learners"]]
    return [name for name in dict.fromkeys(expected) if name not in mentioned]
