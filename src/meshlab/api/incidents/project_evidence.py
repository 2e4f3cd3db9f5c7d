"""Choose the evidence that `load_incident` reads when it is given no source."""

from __future__ import annotations

import os
from pathlib import Path
from typing import NamedTuple

from meshlab.api.example_spec import add_example_inputs
from meshlab.api.scaffold import EVIDENCE_FILE, SNAPSHOT_FILE
from meshlab.base.parsing import read_text
from meshlab.incident.record import HEADER_FILE
from meshlab.model import InputError, Topology
from meshlab.model.spec import data_file
from meshlab.model.spec.load import parse

_EXAMPLE_NOTE = (
    "This is a synthetic example, not your cluster: the project has no evidence."
    " Run a drill, or put logs in `logs/` beside the spec."
)


class ProjectEvidence(NamedTuple):
    """What to read, and a note that tells the user. `cluster` is None if the evidence has its own."""

    path: Path
    cluster: Topology | None
    note: str


def find_project_evidence(cluster: Topology) -> ProjectEvidence:
    """Return the newest evidence in the folder of a cluster's spec, or else a bundled example."""
    spec = Path(cluster.origin)
    if not spec.is_file():
        message = f"is needed, because {cluster.name} was not loaded from a project"
        raise InputError.single("source", message, "pass the path of a file or folder")
    project = spec.absolute().parent
    headers = [*project.glob(f"*/{HEADER_FILE}"), *project.glob(f"*/*/{HEADER_FILE}")]
    stored = {header.parent: header.stat().st_mtime for header in headers}
    raw = {path: _find_last_change(path) for path in _list_raw_evidence(project)}
    changed_at = {path: time for path, time in (raw | stored).items() if time is not None}
    if not changed_at:
        return _choose_example(cluster)
    newest, *older = sorted(changed_at, key=lambda path: (changed_at[path], path), reverse=True)
    note = f"Evidence: `{_format_path(newest, project)}`."
    if older:
        note += f" Older, and not read: {', '.join(_format_path(path, project) for path in older)}."
    # A stored incident remembers the cluster as it was. The spec may have changed since.
    return ProjectEvidence(newest, None if newest in stored else cluster, note)


def _format_path(path: Path, project: Path) -> str:
    return Path(os.path.relpath(path, project)).as_posix()


def _list_raw_evidence(project: Path) -> list[Path]:
    names = ["logs", SNAPSHOT_FILE]
    if (project / EVIDENCE_FILE).is_file():
        names += filter(None, read_text(project / EVIDENCE_FILE).splitlines())
    return [project / name for name in names]


def _find_last_change(path: Path) -> float | None:
    """Return when a file or the contents of a folder last changed; None if there is no visible file."""
    entries = [entry for entry in (path, *path.rglob("[!.]*")) if entry.exists()]
    if not any(entry.is_file() for entry in entries):
        return None
    # Folders count too, because a file that is moved or unpacked into one keeps its old time.
    return max(entry.stat().st_mtime for entry in entries)


def _choose_example(cluster: Topology) -> ProjectEvidence:
    examples = data_file("examples")
    if any(workload.is_blockchain for workload in cluster.workloads):
        spec = data_file("hardened.yaml")
        with_rates = parse(add_example_inputs(spec.read_text(encoding="utf-8")), str(spec))
        return ProjectEvidence(examples / "lost-site", with_rates, _EXAMPLE_NOTE)
    return ProjectEvidence(examples / "slow-disk", None, _EXAMPLE_NOTE)
