"""Each command that writes several files is killed, or meets a full disk, over earlier content and a user's edits.

By default, a seeded sample of the writes is interrupted. The nightly run interrupts every one.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from contextlib import nullcontext
from datetime import UTC, datetime
from pathlib import Path
from types import SimpleNamespace

import pytest

import meshlab
from meshlab.api.analysis import report as capacity_report
from meshlab.commands import cli, demo
from meshlab.commands.bringup import credentials
from meshlab.commands.incidents import collecting
from meshlab.incident.collect import collection, systems
from meshlab.incident.collect.collectors.interface import Artifact, ArtifactSource, LiveSources
from meshlab.model import MeshlabError
from meshlab.provision import media
from meshlab.views.plots import plan_figures, report_figures
from support.exports import save_without_backups
from support.interrupted_writes import Command, check_interrupted_writes, read_tree

DISK_FULL = (
    'CRIT [12-04|09:{:02}:01.000] Failed to store last block err="write 1.log: no space left on device"\n'
)
EDIT = "# my own edit\n"

Prepare = Callable[[Path, pytest.MonkeyPatch], Command]
"""Fills an empty folder with earlier content, and returns the command to interrupt."""
CASES: dict[str, Prepare] = {}


def case(prepare: Prepare) -> Prepare:
    CASES[prepare.__name__] = prepare
    return prepare


def run(*arguments: str | Path) -> None:
    with pytest.MonkeyPatch.context() as patch, pytest.raises(SystemExit) as exit_info:
        patch.setattr(sys, "argv", ["meshlab", *map(str, arguments)])
        cli.main()
    if exit_info.value.code:
        raise MeshlabError(f"exit code {exit_info.value.code}")


def edit(path: Path) -> None:
    with path.open("a") as file:
        file.write(EDIT)


def write_log(folder: Path, name: str, *minutes: int) -> Path:
    (folder.parent / name).write_text("".join(map(DISK_FULL.format, minutes)))
    return folder.parent / name


def store_incident(folder: Path) -> Path:
    night = folder / "night"
    run("incident", "ingest", write_log(folder, "ethereum-0-0-geth.log", 1, 2), "--year", "2026", "-o", night)
    run(
        "incident", "edit", night, "--period", "2026-12-04T09:00Z", "2026-12-04T10:00Z", "--owner", "Platform"
    )
    edit(night / "notes.md")
    edit(night / "statement.yaml")
    return night


@case
def first_ingest(folder: Path, patch: pytest.MonkeyPatch) -> Command:
    log = write_log(folder, "ethereum-0-0-geth.log", 1, 2)
    return lambda: run("incident", "ingest", log, "--year", "2026", "-o", folder / "night")


@case
def second_ingest(folder: Path, patch: pytest.MonkeyPatch) -> Command:
    night = store_incident(folder)
    logs = write_log(folder, "ethereum-0-0-geth.log", 1, 2, 3), write_log(folder, "ethereum-1-0-geth.log", 4)
    return lambda: run("incident", "ingest", *logs, "-o", night)


@case
def incident_edit(folder: Path, patch: pytest.MonkeyPatch) -> Command:
    night = store_incident(folder)
    return lambda: run("incident", "edit", night, "--title", "A full disk")


@case
def incident_keep(folder: Path, patch: pytest.MonkeyPatch) -> Command:
    night = store_incident(folder)
    return lambda: run("incident", "keep", night, "--cause", "disk-offline")


@case
def incident_save(folder: Path, patch: pytest.MonkeyPatch) -> Command:
    incident = meshlab.load_incident(store_incident(folder))
    return lambda: incident.save(folder / "copy")


@case
def incident_report(folder: Path, patch: pytest.MonkeyPatch) -> Command:
    patch.setattr(
        report_figures, "render_report_figures", lambda _: {report_figures.OVERVIEW: b"slow to draw"}
    )
    night = store_incident(folder)
    run("incident", night, "--report", folder / "report.html")
    run("incident", "edit", night, "--title", "A full disk")
    edit(folder / "report.md")
    return lambda: run("incident", night, "--report", folder / "report.html", "--overwrite")


@case
def incident_collect(folder: Path, patch: pytest.MonkeyPatch) -> Command:
    artifacts = [Artifact(name, f"logs/{name}", lambda: [DISK_FULL.encode()]) for name in ("a.log", "b.log")]
    patch.setattr(collection, "COLLECTORS", [lambda _: [ArtifactSource("node", lambda: artifacts)]])
    patch.setattr(collection, "MAX_REQUESTS_PER_SOURCE", 1)
    patch.setattr(collection, "format_rfc3339", lambda _: "2026-12-04T09:00:00Z")
    patch.setattr(collecting, "resolve_target", lambda *_: None)
    patch.setattr(
        systems, "open_live_sources", lambda topology, *_, **__: nullcontext(LiveSources(topology, 0.0))
    )
    bundle = folder / "bundle"

    def collect() -> None:
        try:
            run("incident", "collect", "starter", "-o", bundle)
        except MeshlabError:
            if not (bundle / collection.MANIFEST).exists():  # A finished collection is rightly not replaced.
                raise

    return collect


@case
def capacity_plan(folder: Path, patch: pytest.MonkeyPatch) -> Command:
    answers = capacity_report.compute_answers(meshlab.load("starter"), samples=100)
    patch.setattr(capacity_report, "compute_answers", lambda *_, **__: answers)
    names = list(plan_figures.get_figure_factories(answers))[:2]
    patch.setattr(plan_figures, "get_figure_factories", lambda _: dict.fromkeys(names, lambda: None))
    patch.setattr("meshlab.views.plots.plan_files.render_png", lambda *_: b"slow to draw")
    run("report", "starter", "-o", folder / "plan.md")
    edit(folder / "plan.md")
    (folder / f"plan-{names[1]}.png").unlink()
    return lambda: run("report", "starter", "-o", folder / "plan.md", "--author", "Platform", "--overwrite")


@case
def init(folder: Path, patch: pytest.MonkeyPatch) -> Command:
    patch.setattr(
        "meshlab.api.scaffold.read_manual", lambda: {"docs/index.md": "The manual has many pages.\n"}
    )
    (folder / "notebooks").mkdir()
    edit(folder / "notebooks" / "mine.ipynb")
    edit(folder / "prod.json")
    return lambda: run("init", folder)


@case
def export(folder: Path, patch: pytest.MonkeyPatch) -> Command:
    spec = save_without_backups("starter", folder.parent / "cluster.yaml")
    run("export", spec, "-o", folder)
    edit(folder / "kustomization.yaml")
    edit(folder / "kubernetes.yaml")
    (folder / "README.md").unlink()
    return lambda: run("export", spec, "-o", folder, "--overwrite")


@case
def policies(folder: Path, patch: pytest.MonkeyPatch) -> Command:
    run("plan", "starter", "--policy", "-o", folder)
    for path in list(folder.glob("[!.]*")):
        edit(path)
    return lambda: run("plan", "starter", "--policy", "-o", folder, "--overwrite")


@case
def admin_credentials(folder: Path, patch: pytest.MonkeyPatch) -> Command:
    patch.setattr(credentials, "open_secret_store", lambda *_: SimpleNamespace(get=str))
    patch.setattr(credentials, "_point_kubeconfig_at", lambda *_: "kubeconfig\n" * 9)
    patch.setattr(credentials, "_point_talosconfig_at", lambda *_: "talosconfig\n" * 9)
    patch.setattr(credentials.options, "select_target", lambda *_: SimpleNamespace(real=False))
    edit(folder / "kubeconfig")
    return lambda: run("credentials", "starter", "-o", folder, "--overwrite")


@case
def boot_media(folder: Path, patch: pytest.MonkeyPatch) -> Command:
    arguments = SimpleNamespace(reveal=lambda: "siderolink.api=https://omni.example.com")
    patch.setattr(media, "_read_join_arguments", lambda *_: (arguments, datetime(2027, 1, 1, tzinfo=UTC)))
    patch.setattr("meshlab.commands.bringup.media.resolve_target", lambda *_: None)
    edit(folder / "schematic.yaml")
    return lambda: run("media", "starter", "-o", folder, "--overwrite")


@case
def demo_results(folder: Path, patch: pytest.MonkeyPatch) -> Command:
    demo._write_results(folder, dict.fromkeys(demo.REPORTED_FILES, b"first\n" * 20), overwrite=False)
    edit(folder / "summary.json")
    return lambda: demo._write_results(
        folder, dict.fromkeys(demo.REPORTED_FILES, b"second\n" * 20), overwrite=True
    )


@case
def save_spec(folder: Path, patch: pytest.MonkeyPatch) -> Command:
    cluster = meshlab.load("starter")
    edit(folder / "cluster.yaml")
    return lambda: cluster.save(folder / "cluster.yaml")


@pytest.mark.parametrize("sample", [2, pytest.param(None, marks=pytest.mark.nightly, id="all")])
@pytest.mark.parametrize("name", CASES)
@pytest.mark.usefixtures("few_replicates")
def test_nothing_is_lost_and_a_second_run_succeeds(
    name: str, sample: int | None, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("MESHLAB_STATE", str(tmp_path / "state"))
    folder = tmp_path / "folder"
    folder.mkdir()
    command = CASES[name](folder, monkeypatch)
    edit(folder / "mine.txt")
    edit_count = b"".join(read_tree(folder).values()).count(EDIT.encode())
    # A save keeps its backup even if it then fails.
    check_interrupted_writes(command, folder, sample=sample, seed=len(name), is_atomic=name != "save_spec")
    assert b"".join(read_tree(folder).values()).count(EDIT.encode()) >= edit_count
