"""How the cluster stood when it was last heard of: who is a member and who led, who is sealed, of whom nobody spoke."""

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
    """Gives the members of etcd and of Vault as they were last listed, with who led last."""
    return [*_of_etcd(evidence), *_of_vault(evidence)]


def leaders(evidence: Evidence) -> list[tuple[float, str, str]]:
    """Return since when (Unix seconds) who led etcd and Vault. A later entry overrides an earlier one."""
    # Only a leader sends heartbeats or steps down, which shows who led before the first logged election.
    late = [row for row in evidence.of("slow-disk", by="etcd") if row.keys.get("late")]
    found = [
        (0.0, row.actor, row.component) for row in (*late[:1], *said(evidence, "deposed", "no-quorum")[:1])
    ]
    since = 0.0
    for term in terms(evidence):
        found += [(since, "etcd", term.before)] if term.before else []
        found.append((since := term.since.time, "etcd", term.leader))
    active = (row for row in said(evidence, "healthy") if row.keys.get("active"))
    return found + [(row.time, "vault", row.component) for row in active]


def _of_etcd(evidence: Evidence) -> Iterator[dict[str, Any]]:
    known = configurations(evidence)
    if known:
        last = known[-1]
        led = terms(evidence)
        voters, learners = ({evidence.name(one) for one in of} for of in (last.voters, last.learners))
        yield _group("etcd", voters, learners, led[-1].leader if led else "", last.rows)


def _of_vault(evidence: Evidence) -> Iterator[dict[str, Any]]:
    listed = [row for row in evidence.of("membership") if row.actor == "vault" and "voter" in row.keys]
    for of in member_lists(as_said(listed), lambda row: called(evidence, row.component))[-1:]:
        voters = {name for name, row in of.items() if row.keys["voter"]}
        led = next((name for name, row in of.items() if row.keys.get("state") == "leader"), "")
        yield _group("vault", voters, of.keys() - voters, led, of.values())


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
    """Gives whether each server of Vault was sealed when it was last heard of, and since when that is known."""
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
    """Tells whether a line says that its server is sealed; None where it says nothing of that.

    A server that is new says that its barrier is not initialized: there is nothing to unseal yet.
    """
    if row.actor != "vault" or row.keys.get("empty"):
        return None
    if row.kind in ("sealed", "unsealed"):
        return row.kind == "sealed"
    return False if row.keys.get("active") or "sealed" in row.keys else None


def heard(folder: Path) -> dict[str, list[str | None]]:
    """Gives when the first line was that tells of a part, and the last; only where such a line has a time."""
    import pyarrow.compute as compute
    import pyarrow.parquet as parquet

    table = parquet.read_table(folder / CONCLUDED, columns=["component", "earliest", "latest"])
    dated = table.filter(
        compute.and_(compute.is_finite(table["earliest"]), compute.is_finite(table["latest"]))
    )
    spans = dated.group_by("component").aggregate([("earliest", "min"), ("latest", "max")]).to_pylist()
    found = {one["component"]: [rfc3339(one["earliest_min"]), rfc3339(one["latest_max"])] for one in spans}
    return {name: found[name] for name in sorted(found) if name}


def silent(known: Mapping[str, Any], machines: Iterable[str]) -> list[str]:
    """Gives the machines of the design, and the members of etcd, of which no line with a time says anything.

    Parameters
    ----------
    known
        What is known of the incident: ``heard``, ``findings``, ``members``.
    machines
        Those of the design; nothing where there is none.
    """
    told_of = {*known["heard"]}
    told_of |= {finding["component"] for finding in known["findings"] if finding["began"]}
    asked = [*machines]
    for group in known["members"]:
        if group["group"] == "etcd":
            asked += [*group["voters"], *group["learners"]]
    return [name for name in dict.fromkeys(asked) if name not in told_of]
