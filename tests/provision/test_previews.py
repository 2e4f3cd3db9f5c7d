"""Previews and exports create no state; the first write does."""

from __future__ import annotations

import os
import shutil
from collections.abc import Callable
from pathlib import Path

import pytest
from typer.testing import CliRunner

from fakes.fake_operations import FakeCloud, make_small_plan
from fakes.user_clients import state  # noqa: F401
from meshlab import Cluster
from meshlab.commands.cli import app
from meshlab.live.secret import Secret
from meshlab.live.target import Target
from meshlab.model import InputError, Topology
from meshlab.provision.run.attach import RunHandle
from meshlab.provision.state.approval import NotApproved
from meshlab.provision.state.hung_writer import protect_this_process
from meshlab.provision.state.journal import Journal, JournalError
from meshlab.provision.state.secret_store import SecretStore
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.session import open_context
from support.addresses import network
from support.exports import save_without_backups
from support.provision.doctor_lab import DoctorLab, lab  # noqa: F401

# ruff: noqa: F811


def start(lab: DoctorLab, omni: bool) -> Cluster:
    return lab.start(aws={}, omni=omni, edit=("10.20.", f"{network(6)}."))


@pytest.mark.parametrize("omni", [False, True], ids=["direct", "omni"])
def test_commands_create_no_state(lab: DoctorLab, state: Path, tmp_path: Path, omni: bool) -> None:
    start(lab, omni)
    for command in (
        ["plan"],
        ["plan", "--destroy"],
        ["plan", "--policy", "-o", str(tmp_path / "policies")],
        ["doctor"],
        ["status"],
        ["drift"],
    ):
        result = lab.command(*command, "--json")
        assert result.stdout.startswith("{"), (command, result.output, result.exception)
        assert not (lab.target.directory / "clusters").exists(), command
    assert not state.exists()


def test_python_previews_create_no_state(lab: DoctorLab, state: Path) -> None:
    cluster = start(lab, omni=False)
    plan = cluster.plan()
    previews: dict[str, Callable[[], object]] = {
        "plan": plan._repr_html_,
        "run": lambda: plan.run,
        "widget": lambda: plan.widget().status(),
        "destroy": lambda: cluster.plan(destroy=True),
        "doctor": cluster.doctor,
        "status": cluster.status,
        "drift": cluster.drift,
    }
    for name, preview in previews.items():
        preview()
        assert not (lab.target.directory / "clusters").exists(), name
    with pytest.raises(NotApproved):
        plan.apply("apply something else")
    assert not (lab.target.directory / "clusters").exists()
    assert not state.exists()


@pytest.mark.parametrize("mode", ["direct", "omni"])
def test_export_creates_no_state(state: Path, tmp_path: Path, mode: str) -> None:
    spec = save_without_backups("reference", tmp_path / "cluster.yaml")
    result = CliRunner().invoke(app, ["export", str(spec), "--mode", mode, "-o", str(tmp_path / "export")])
    assert result.exit_code == 0
    assert not state.exists()


def test_first_secret_creates_store_and_separate_key(state: Path) -> None:
    workspace = Workspace.locate(Target.live(), "shop")
    reader = SecretStore.for_workspace(workspace)
    with open_context(Target.live(), "shop") as context:
        assert context.secret_store.names() == ()
        assert not state.exists()
        context.secret_store.put("token", Secret(b"value"))
    assert reader.require("token") == Secret(b"value")
    assert list(state.rglob("*.key")) == [state / "keys" / workspace.secret_store_key.name]


def test_first_journal_write_reaches_open_readers(state: Path) -> None:
    workspace = Workspace.locate(Target.live(), "shop")
    protect_this_process(workspace.journal)
    with workspace.open_journal() as reader, workspace.open_journal() as writer:
        assert not reader.held
        assert not state.exists()
        writer.hold(True)
        assert reader.held
    with Journal(workspace.journal, read_only=True) as stored:
        assert stored.held
    assert (workspace.directory / f".user-process-{os.getpid()}").exists()


def test_a_run_does_not_recreate_deleted_state(
    fake_cloud: FakeCloud, cluster: Topology, target: Target
) -> None:
    run = RunHandle(make_small_plan(fake_cloud.path), cluster, target)
    run.hold()
    assert not run.started
    shutil.rmtree(target.directory)
    with pytest.raises(JournalError):
        run.hold()
    assert not target.directory.exists()


def test_an_unusable_state_directory_fails_the_first_write(state: Path) -> None:
    state.touch()
    with Workspace.locate(Target.live(), "shop").open_journal() as journal, pytest.raises(InputError):
        journal.hold(True)
