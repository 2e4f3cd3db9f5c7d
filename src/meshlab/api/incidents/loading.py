"""`load_incident`: validate its arguments, find and parse the evidence, and return an `Incident`."""

from __future__ import annotations

import os
import shutil
import weakref
from collections.abc import Iterable, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory, mkdtemp
from typing import Any, NamedTuple

from meshlab.api.arguments import check_integer, explain_call_errors
from meshlab.api.differences import resolve_snapshot
from meshlab.api.example_spec import add_example_inputs
from meshlab.api.incidents.incident import Incident
from meshlab.api.incidents.inputs import (
    PathArgument,
    TimeArgument,
    parse_time_range,
    parse_timestamp,
    resolve_source_paths,
)
from meshlab.api.scaffold import EVIDENCE_FILE, SNAPSHOT_FILE
from meshlab.base.parsing import read_text
from meshlab.importers.snapshot import Snapshot
from meshlab.importers.snapshot.storage import save_snapshot
from meshlab.incident.edits.storage import EditsRead, load_edits
from meshlab.incident.graph.alerts import read_alert
from meshlab.incident.loading import open_incident
from meshlab.incident.record import HEADER_FILE
from meshlab.model import InputError, Topology
from meshlab.model.spec import data_file, load
from meshlab.model.spec.load import parse
from meshlab.views.progress_bar import NotebookProgressBar

_ARGUMENT_BY_OPTION = {
    "--since, --until": "since, until",
    "--spec": "cluster",
    "--zone": "timezone",
    "--year": "year",
    "--map": "aliases",
    "--about": "about",
    "--rules": "rules",
}
"""The argument of `load_incident` for each command-line option that an error can name."""
_EXAMPLE_NOTE = (
    "This is a synthetic example, not your cluster: the project has no evidence."
    " Run a drill, or put logs in `logs/` beside the spec."
)


@explain_call_errors
def load_incident(
    source: PathArgument | Iterable[PathArgument] | Snapshot | None = None,
    cluster: Topology | PathArgument | None = None,
    *,
    at: TimeArgument = None,
    since: TimeArgument = None,
    until: TimeArgument = None,
    timezone: str | None = None,
    year: int | None = None,
    aliases: Mapping[str, str] | None = None,
    rules: PathArgument | Iterable[PathArgument] | None = None,
    store: PathArgument | None = None,
    seed: int = 0,
    baseline: PathArgument | Snapshot | None = None,
    about: str | None = None,
    alert: PathArgument | None = None,
) -> Incident:
    """Parse saved logs, or open a recorded incident. The input is never modified.

    Parameters
    ----------
    source
        A log file, folder, archive (such as a ``talosctl support`` bundle) or glob pattern, or a list of them;
        a snapshot, or the file that ``meshlab snapshot`` wrote;
        a folder written by ``meshlab observe``, ``meshlab incident ingest`` or `store`; or a bundled synthetic
        example: ``"slow-disk"``, or ``"lost-site"`` and ``"lost-replica"``, whose cluster is ``"hardened"``.
        If only the subfolders tell which machine wrote a file, pass their parent folder.
        Alert history, metrics (Prometheus's JSON, or CSV) and a team's notes are read too. With a `cluster`, an
        empty list gives an incident without evidence, for `Incident.with_faults`.
        A statement (see `Incident.statement`) is applied if it is in the list, or is a folder's ``statement.yaml``.
        By default, the newest evidence in the project of `cluster`: an incident folder up to two levels down,
        ``logs/`` or ``snapshot.zip``. If there is none, a synthetic example. The display says which.
    cluster
        The cluster that wrote the logs, or the path of its spec. By default it is derived from the evidence.
        An incident folder remembers its cluster.
    at
        Select the episode at or nearest to this time, instead of the ongoing or most severe one.
    since, until
        Diagnose only the log records in this period: a datetime or ISO 8601 text, UTC unless it has a zone.
        `Incident.logs` still returns all records.
    timezone, year
        For timestamps that have none, such as ``"Europe/Berlin"`` or ``"+02:00"``, and ``2026``.
    aliases
        Machine names that the logs do not reveal: ``{"i-0a1b2c3d4e5f60718": "master-2"}``.
    rules
        A folder or YAML file with your own fault rules, or a list of them.
    store
        A folder in which to keep the masked, parsed evidence; an incident that is stored there gains the new
        files. The default is a temporary folder that is deleted with the result.
    seed
        Random seed of the simulations.
    baseline
        An earlier snapshot of the cluster, or its path. Its differences from the capture become `Incident.changes`.
    about
        Diagnose only this namespace or object, such as ``"shop"`` or ``"shop/api"``, and what it depends on.
    alert
        A JSON file from Alertmanager or Prometheus. Its alert sets the subject and the onset, and counts as real
        even if every pod is Ready.

    Raises
    ------
    InputError
        A path does not exist, no file is readable, an argument is invalid, or `store` holds other files.

    Examples
    --------
    >>> incident = load_incident("slow-disk")
    >>> incident.causes().loc[1, "components"]
    'cp-1'
    >>> warnings = incident.logs(program="etcd", level="warning")
    """
    seed = check_integer("seed", seed, 0)
    if cluster is not None and not isinstance(cluster, Topology):
        cluster = load(Path(cluster).expanduser())
    source_note = ""
    if source is None:
        if cluster is None:
            hint = "pass the path of the logs, or cluster=meshlab.load() for the project's evidence"
            raise InputError.single("source", "is missing", hint)
        source, cluster, source_note = find_project_evidence(cluster)
    is_stated = cluster is not None and isinstance(source, list | tuple) and not source
    paths = [] if isinstance(source, Snapshot) or is_stated else resolve_source_paths(source)
    options: dict[str, Any] = {"topology": cluster, "zone": timezone, "aliases": aliases, "about": about}
    options["period"] = None if since is None and until is None else parse_time_range(since, until)
    options["year"] = None if year is None else check_integer("year", year, 1970, 9998)
    options["rules"] = None if rules is None else resolve_source_paths(rules, "rules")
    options["baseline"] = None if baseline is None else resolve_snapshot("baseline", baseline)
    options["alert"] = None if alert is None else read_alert(resolve_source_paths(alert, "alert")[0])
    options["at"] = None if at is None else parse_timestamp("at", at)
    with ExitStack() as cleanup, ExitStack() as inputs, NotebookProgressBar("Reading logs") as bar:
        if isinstance(source, Snapshot):
            # Findings cite a file and a line, so the snapshot is stored like any other evidence.
            folder = inputs.enter_context(TemporaryDirectory(prefix="meshlab-"))
            paths = [save_snapshot(source, Path(folder) / "snapshot.zip")]
        edits_read = _note_edits(paths, is_stored_elsewhere=store is not None)
        temporary_dir = Path(mkdtemp(prefix="meshlab-"))
        cleanup.callback(shutil.rmtree, temporary_dir, ignore_errors=True)
        try:
            stored_incident, summary = open_incident(
                paths,
                temporary_dir if store is None else Path(store).expanduser().absolute(),
                reuse=store is None,
                progress=lambda name: bar.update(0, 0, name),
                **{name: value for name, value in options.items() if value is not None},
            )
        except InputError as error:
            raise InputError(
                replace(problem, file=_ARGUMENT_BY_OPTION.get(problem.file, problem.file))
                for problem in error.problems
            ) from None
        assert stored_incident.folder is not None
        if store is not None:
            edits_read.add_folder(stored_incident.folder)
        incident = Incident(stored_incident, summary, temporary_dir, seed, load_edits(stored_incident.folder))
        incident._source_note = source_note
        incident._edits_read = edits_read
        weakref.finalize(incident, cleanup.pop_all().close)
    return incident


def _note_edits(paths: Sequence[Path], *, is_stored_elsewhere: bool) -> EditsRead:
    """Return the files of edits among the inputs. A folder that is the only input is the incident's own."""
    read = EditsRead()
    for path in paths:
        if len(paths) == 1 and not is_stored_elsewhere:
            read.add_folder(path)
        else:
            read.add_files(path)
    return read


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
