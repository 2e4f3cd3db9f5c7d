"""Pack the state that a release wrote, with that release's summary of it. See data/README.md.

PYTHONPATH=TREE/src python tests/compat/record_state.py FOLDER tests/compat/data/RELEASE
"""

from __future__ import annotations

import hashlib
import json
import sys
import tarfile
from pathlib import Path
from typing import Any


def summarize_state(folder: Path) -> dict[str, Any]:
    """Read a state folder with the meshlab on ``sys.path`` and summarize it."""
    from meshlab.incident.record import Incident
    from meshlab.live.target import Target
    from meshlab.provision.plan.plan import Plan
    from meshlab.provision.state.journal import Journal
    from meshlab.provision.state.secret_store import SecretStore

    workspace = folder / "clusters" / "hybrid"
    plan = Plan.load(next(workspace.glob("runs/*/plan.json")))
    store = SecretStore(workspace / "strongbox.bin", workspace / "strongbox.key")
    with Journal(workspace / "journal.sqlite", read_only=True) as journal:
        runs = {run.run: str(run.outcome) for run in journal.runs()}
        records = [(row.step, str(row.kind), row.text, row.data) for row in journal.records()]
    target = Target.embedded(folder)
    incident = Incident.load(folder / "incident")
    later_additions = _summarize_captures(folder) | _summarize_statement(folder / "stated")
    return later_additions | {
        "plan": {"hash": plan.hash, "run": plan.run, "steps": len(plan)},
        "journal": {"runs": runs, "records": len(records), "digest": _digest(records)},
        "secrets": {name: _digest(store.require(name).reveal_bytes().hex()) for name in store.names()},
        "target": {"real": target.real, "aws": target.aws_endpoint, "dial": target.dial("10.20.1.11")},
        "incident": {
            "machines": len(incident.topology.machines),
            "events": len(incident.timeline.events),
            "rows": len(incident.rows),
            "digest": _digest([(row.component, row.text) for row in incident.rows]),
        },
    }


def _summarize_captures(folder: Path) -> dict[str, Any]:
    """Summarize the cluster snapshot and the corrected incident, which releases store from 31ea663e on."""
    import meshlab

    if not (folder / "snapshot.zip").exists():
        return {}
    snapshot = meshlab.load_snapshot(folder / "snapshot.zip")
    objects = sorted((record.kind, record.namespace, record.name) for record in snapshot)
    corrected = meshlab.load_incident(folder / "corrected")
    return {
        "snapshot": {"objects": len(objects), "digest": _digest(objects), "reads": len(snapshot.reads)},
        "edits": {
            "cause": corrected.causes().iloc[0]["cause"],
            "rejected": list(corrected.rejected_causes),
            "actions": list(corrected.written_actions),
        },
    }


def _summarize_statement(folder: Path) -> dict[str, Any]:
    """Summarize the incident with a statement, which releases store from e29c6d0a on."""
    import meshlab

    if not folder.exists():
        return {}
    incident = meshlab.load_incident(folder)
    statement = incident.statement()
    return {
        "statement": {
            "period": list(statement.period),
            "faults": statement.faults,
            "targets": [list(fault.targets) for fault in incident.scenario.faults],
            "details": incident.details,
            "actions": list(incident.written_actions),
        }
    }


def _digest(value: object) -> str:
    return hashlib.sha256(json.dumps(value, sort_keys=True).encode()).hexdigest()[:16]


def _anonymize(member: tarfile.TarInfo) -> tarfile.TarInfo | None:
    if Path(member.name).name.startswith("runner."):
        return None
    member.uid = member.gid = member.mtime = 0
    member.uname = member.gname = ""
    return member


if __name__ == "__main__":
    source, destination = map(Path, sys.argv[1:])
    for path in source.rglob("target.json"):
        path.write_text(json.dumps(json.loads(path.read_text()) | {"directory": ""}, indent=2))
    (destination / "contents.json").write_text(json.dumps(summarize_state(source), indent=2) + "\n")
    with tarfile.open(destination / "state.tar.xz", "w:xz") as archive:
        archive.add(source, ".", filter=_anonymize)
