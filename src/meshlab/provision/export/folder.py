"""Write an export into a folder that may have an earlier one, and files of its user."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from meshlab.live.target import Target
from meshlab.model import InputError, Topology
from meshlab.provision.export import earlier
from meshlab.provision.export.earlier_resources import describe_resource_changes
from meshlab.provision.export.files import (
    IGNORE_FILE,
    KUBERNETES_FILE,
    KUSTOMIZATION_FILE,
    README_FILE,
    TERRAFORM_FILE,
    export_files,
)
from meshlab.provision.export.readme import format_title
from meshlab.provision.export.script import SCRIPT_FILE, SCRIPT_START
from meshlab.provision.plan.builder import Mode
from meshlab.provision.systems.chains.running import parse_chains
from meshlab.provision.systems.talos.patches.references import describe_redacted_files

INDEX_FILE = ".meshlab-export.json"
"""The digest of each generated file, by name."""
_KUSTOMIZATION_NAMES = (KUSTOMIZATION_FILE, "kustomization.yml", "Kustomization")
_FILE_STARTS = {README_FILE: format_title(""), SCRIPT_FILE: SCRIPT_START}
"""How the generated files start whose names a user may also choose."""
_UNINDEXED_PATTERNS = ("aws.tf.json", "haproxy.cfg", "omni-*.yaml", "prometheus/*.yaml", "talos/*.yaml")
"""The optional files of releases before 0.7, which wrote no index."""


@dataclass(frozen=True)
class WrittenExport:
    """The names of the files that were written and removed, and what their user must know."""

    files: tuple[str, ...]
    removed: tuple[str, ...]
    warnings: tuple[str, ...]


def write_export(topology: Topology, mode: Mode | None, folder: Path) -> WrittenExport:
    """Export to an existing folder. A file is removed only if an export wrote it, and nobody has edited it since.

    Raises
    ------
    CannotPlan
        The design cannot be provisioned, or cannot follow the earlier export. Nothing is written.
    InputError
        The earlier export cannot be read, or a file of the user's has the name of a generated one.
    """
    _require_own_files(folder)
    old_objects = earlier.read_exported_objects(folder / KUBERNETES_FILE)
    old_chains = parse_chains(old_objects)
    title = _read(folder / README_FILE).partition("\n")[0]
    is_other_cluster = title not in ("", format_title(topology.name))
    if is_other_cluster:
        old_objects = []
    old_resources = "" if is_other_cluster else _read(folder / TERRAFORM_FILE)
    files = export_files(earlier.with_exported_names(topology, old_chains), Target.live(), mode, old_objects)
    if any((folder / name).exists() for name in _KUSTOMIZATION_NAMES):  # The user may have added to it.
        del files[KUSTOMIZATION_FILE]
    files[IGNORE_FILE] = _add_missing_lines(_read(folder / IGNORE_FILE), files[IGNORE_FILE])

    stale = _find_stale_files(folder, files)
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text, encoding="utf-8", newline="\n")
    removed = [name for name, digest in stale.items() if digest == _digest(_read(folder / name))]
    for name in removed:
        (folder / name).unlink()
        with suppress(OSError):  # Its folder has other files.
            (folder / name).parent.rmdir()
    index = {name: _digest(text) for name, text in sorted(files.items()) if name != KUSTOMIZATION_FILE}
    (folder / INDEX_FILE).write_text(json.dumps(index, indent=2) + "\n", encoding="utf-8", newline="\n")

    warnings = [
        *earlier.describe_name_risks(topology, old_chains),
        *earlier.describe_changes(earlier.read_exported_objects(folder / KUBERNETES_FILE), old_objects),
        *describe_resource_changes(files.get(TERRAFORM_FILE, ""), old_resources),
        *describe_redacted_files(files),
    ]
    if is_other_cluster:
        warnings.append("the folder had the export of another cluster. A running cluster cannot be renamed")
    if kept := [name for name in stale if name not in removed]:
        warnings.append(f"no longer exported, but kept because you may have edited them: {', '.join(kept)}")
    return WrittenExport(tuple(files), tuple(removed), tuple(warnings))


def _require_own_files(folder: Path) -> None:
    for name, start in _FILE_STARTS.items():
        text = _read(folder / name)
        if text and not text.startswith(start):
            hint = "rename it, or choose another directory"
            raise InputError.single(folder / name, "an export would overwrite this file of yours", hint)


def _add_missing_lines(text: str, wanted: str) -> str:
    lines = text.splitlines()
    missing = [line for line in wanted.splitlines() if line not in lines]
    return "\n".join([*lines, *missing]) + "\n"


def _find_stale_files(folder: Path, files: Mapping[str, str]) -> dict[str, str]:
    """Return the files that only the earlier export has, each with its digest from then; empty if that is unknown."""
    try:
        digests = dict(json.loads(_read(folder / INDEX_FILE)))
    except TypeError, ValueError:
        patterns = _UNINDEXED_PATTERNS if (folder / KUBERNETES_FILE).exists() else ()
        paths = (path for pattern in patterns for path in sorted(folder.glob(pattern)))
        digests = {path.relative_to(folder).as_posix(): "" for path in paths}
    stale = {}
    for name, digest in digests.items():
        path = folder / str(name)
        if name not in files and path.is_file() and path.resolve().is_relative_to(folder.resolve()):
            stale[name] = digest
    return stale


def _read(path: Path) -> str:
    """Return a file's text, whichever line ends Git gave it; empty if there is no such file."""
    return path.read_text(encoding="utf-8-sig", errors="replace") if path.is_file() else ""


def _digest(text: str) -> str:
    return "sha256:" + hashlib.sha256(text.encode()).hexdigest()
