"""How the cluster stood when it was last heard of: who is a member and who led, who is sealed, of whom nobody spoke."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any

from meshlab.incident.detect.etcd.configuration import configurations
from meshlab.incident.detect.etcd.leaders import terms
from meshlab.incident.detect.interface import Evidence, as_said, places
from meshlab.incident.detect.vault.pods import called
from meshlab.incident.store.events import rfc3339
from meshlab.incident.store.rows import Row
from meshlab.incident.store.store import CONCLUDED


def members(evidence: Evidence) -> list[dict[str, Any]]:
    """Gives the members of etcd and of Vault as they were last listed, with who led last."""
    return [*_of_etcd(evidence), *_of_vault(evidence)]


def _of_etcd(evidence: Evidence) -> Iterator[dict[str, Any]]:
    known = configurations(evidence)
    if known:
        last, led = known[-1], terms(evidence)
        voters, learners = ({evidence.name(one) for one in of} for of in (last.voters, last.learners))
        yield _group("etcd", voters, learners, led[-1].leader if led else "", last.rows)


def _of_vault(evidence: Evidence) -> Iterator[dict[str, Any]]:
    listed = [row for row in evidence.of("membership") if row.actor == "vault" and "voter" in row.keys]
    lists: list[dict[str, Row]] = []
    for row in as_said(listed):  # of lists without a time that of the last file counts
        name = called(evidence, row.component)
        if not lists or name in lists[-1] or row.source != next(iter(lists[-1].values())).source:
            lists.append({})
        lists[-1][name] = row
    if lists:
        of = lists[-1]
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

    said = parquet.read_table(folder / CONCLUDED, columns=["component", "earliest", "latest"])
    dated = said.filter(compute.and_(compute.is_finite(said["earliest"]), compute.is_finite(said["latest"])))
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
