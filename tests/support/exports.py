"""Run `meshlab export` as a user does, and read its folder."""

from __future__ import annotations

import tarfile
from dataclasses import replace
from pathlib import Path

from typer.testing import CliRunner

import meshlab
from meshlab.commands.cli import app
from meshlab.live import yaml_text
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.model.components.settings import AcceptedRisk
from meshlab.provision.export import folder as export_folder
from meshlab.provision.export.files import build_export
from meshlab.provision.plan.builder import Mode
from support.backup_jobs import NO_BACKUPS

RELEASED = Path(__file__).parents[1] / "compat/data/2e8c3655/export.tar.gz"
"""The folders `omni` and `direct` that 0.7.0 wrote for `cluster.yaml`."""


def accept_no_backups(topology):
    """Return a design that is exported or brought up although it has no bucket, and may have Talos 1.13."""
    old_talos = AcceptedRisk(rule="mtu-pod-overlay", reason="The test is about this Talos version.")
    extra = () if topology.versions.applies_pod_mtu else (old_talos,)
    risks = dict.fromkeys([*topology.accepted_risks, AcceptedRisk(**NO_BACKUPS), *extra])
    return replace(topology, accepted_risks=tuple(risks))


def save_without_backups(name, path):
    """Save a bundled design that accepts that risk, and return its path."""
    meshlab.load(accept_no_backups(meshlab.load(name).topology)).save(path)
    return path


def write_export(topology, *arguments, **options):
    return export_folder.write_export(accept_no_backups(topology), *arguments, **options)


def export(cluster, folder, *options):
    """Save a design beside the folder, export it, and return the files' names and erased data. Errors are raised."""
    meshlab.load(accept_no_backups(cluster.topology)).save(spec := folder.with_suffix(".yaml"))
    words = ["export", str(spec), "-o", str(folder), "--json", *map(str, options)]
    result = CliRunner().invoke(app, words, catch_exceptions=False)
    assert result.exit_code == 0, result.output
    return yaml_text.load(result.stdout)


def unpack_released(folder):
    """Unpack the exports of 0.7.0, and return their design."""
    with tarfile.open(RELEASED) as archive:
        archive.extractall(folder)
    return meshlab.load(folder / "cluster.yaml")


def read_files(folder):
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def read_objects(folder):
    return list(yaml_text.load_all((folder / "kubernetes.yaml").read_text()))


def with_versions(cluster, **versions):
    design = cluster.to_dict()
    return meshlab.load(design | {"versions": design.get("versions", {}) | versions})


def export_files(topology: Topology, target: Target, mode: Mode | None = None) -> dict[str, str]:
    """Return the files of a new cluster's export; see `build_export`."""
    return build_export(topology, target, mode).files
