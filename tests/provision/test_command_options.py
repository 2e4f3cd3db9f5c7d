"""Options of the provisioning commands reach the plan, or select the state of a bound cluster."""

from __future__ import annotations

import json

import pytest

from meshlab.commands import cli
from meshlab.commands.bringup.options import select_target
from meshlab.live.secret import Secret
from meshlab.model import InputError, Topology
from meshlab.provision.observed_state import ObservedState
from meshlab.provision.request import PlanRequest
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.session import open_context
from meshlab.provision.systems.vault.keys import INIT_REPLY


def run(command, *arguments):
    cli._build_root_command(command)([command, "reference", *map(str, arguments)], standalone_mode=False)


class Planned(Exception):
    """Ends a command once it has its plan."""


@pytest.mark.parametrize("command", ["plan", "apply"])
@pytest.mark.parametrize("flags", [[], ["--no-drain"]], ids=["default", "no-drain"])
def test_reboot_drains_unless_told_not_to(command, flags, cluster, target, tmp_path, monkeypatch):
    make_plan = PlanRequest.plan

    def plan_and_stop(*arguments, **options):
        raise Planned(make_plan(*arguments, **options))

    monkeypatch.setattr(ObservedState, "drain_blockers", {})
    monkeypatch.setattr(PlanRequest, "plan", plan_and_stop)
    target.save(tmp_path / "target.json")
    with pytest.raises(Planned) as stop:
        run(command, "--target", tmp_path / "target.json", "--reboot", "worker-1", *flags)
    (plan,) = stop.value.args
    assert any(step.operation == "kubernetes.drain" for step in plan) == (not flags)
    assert PlanRequest.from_plan(plan, cluster).format_command("spec").split()[5:] == flags


def test_upgrade_refuses_no_drain():
    with pytest.raises(InputError, match="always drain"):
        run("plan", "--upgrade", "talos", "--no-drain")


@pytest.fixture
def kubeconfig(tmp_path, monkeypatch):
    """A kubeconfig whose server is never contacted."""
    monkeypatch.setenv("MESHLAB_STATE", str(tmp_path / "state"))
    config = {
        "current-context": "lab",
        "contexts": [{"name": "lab", "context": {"cluster": "lab", "user": "admin"}}],
        "clusters": [{"name": "lab", "cluster": {"server": "https://127.0.0.1:1"}}],
        "users": [{"name": "admin", "user": {"token": "unused"}}],
    }
    (tmp_path / "kubeconfig").write_text(json.dumps(config))
    return tmp_path / "kubeconfig"


@pytest.mark.long
def test_keys_of_a_bound_cluster_are_backed_up_restored_and_written(kubeconfig, tmp_path):
    target = select_target(Topology("hybrid", ()), "embedded", kubeconfig, None)
    with open_context(target, "hybrid") as context:
        context.secret_store.put(INIT_REPLY, Secret("the shares"))
    (tmp_path / "passphrase").write_text("correct horse battery staple")
    options = ["--kubeconfig", kubeconfig, "--passphrase-file", tmp_path / "passphrase"]
    run("backup", "-o", tmp_path / "backup", *options)
    Workspace.ensure(target, "hybrid").secret_store.unlink()
    run("restore", tmp_path / "backup", *options)
    run(
        "credentials",
        "--kubeconfig",
        kubeconfig,
        "--shares",
        "--approve",
        "credentials hybrid",
        "-o",
        tmp_path,
    )
    assert (tmp_path / "vault-shares.json").read_text() == "the shares"


def test_run_on_a_bound_cluster_is_paused_and_resumed(kubeconfig):
    with open_context(
        select_target(Topology("hybrid", ()), "embedded", kubeconfig, None), "hybrid"
    ) as context:
        context.journal.begin("bring-up-0-1-a", "a", "bring-up", 1)
        run("pause", "--kubeconfig", kubeconfig)
        assert context.journal.held
        run("pause", "--kubeconfig", kubeconfig, "--resume")
        assert not context.journal.held
