"""A spec without versions gets current ones for a new cluster, and a running cluster keeps its own."""

from __future__ import annotations

import tarfile
from datetime import UTC, datetime
from pathlib import Path

import pytest
from typer.testing import CliRunner

import meshlab
from fakes.chain_objects import deploy, plan_chains
from fakes.deployed_cluster import DeployedCluster, record_run
from meshlab.api.provisioning import plans
from meshlab.commands.cli import app
from meshlab.importers.snapshot import Snapshot
from meshlab.importers.snapshot.records import kubernetes_record
from meshlab.live.clients import Clients
from meshlab.live.secret import Secret
from meshlab.live.target import Target
from meshlab.model import InputError
from meshlab.model.components import Versions
from meshlab.model.spec import dump, load_stored, parse
from meshlab.provision.doctor.checklist import _check_spec
from meshlab.provision.export import folder as export_folder
from meshlab.provision.export.base_spec import BASE_FILE
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.request import PlanRequest
from meshlab.provision.run import kept_versions
from meshlab.provision.run.kept_versions import with_running_versions
from meshlab.provision.state.connections import KUBECONFIG
from meshlab.provision.state.records import Outcome
from meshlab.provision.state.secret_store import SecretStore
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.session import open_context
from support.backup_jobs import NO_BACKUPS
from support.exports import RELEASED, unpack_released, write_export

STARTER = meshlab.load("starter")
DEFAULTS = Versions()
EARLIER = {"talos": "v1.13.9", "kubernetes": "v1.36.3"}
"""The defaults of every release up to 0.7.0."""


def without_versions(cluster: meshlab.Cluster) -> meshlab.Cluster:
    design = cluster.to_dict()
    design["versions"] = {key: value for key, value in design["versions"].items() if key not in EARLIER}
    return meshlab.load(design)


def get_versions(topology: meshlab.model.Topology) -> dict[str, str]:
    return {key: getattr(topology.versions, key) for key in EARLIER}


UNSTATED = without_versions(STARTER)
OLD = STARTER.update("versions", **EARLIER)


@pytest.fixture
def target(tmp_path: Path) -> Target:
    return Target("fake", tmp_path / "state", mode="direct", clients=Clients())


def record_bring_up(cluster: meshlab.Cluster, target: Target, outcome: Outcome = Outcome.DONE) -> None:
    record_run(cluster.plan(mode="direct").plan, cluster.topology, target, outcome)


@pytest.mark.parametrize("options", [[], ["--from", "hardened"]])
def test_a_new_project_follows_its_chains_after_the_fork(tmp_path, monkeypatch, options):
    monkeypatch.setenv("SOURCE_DATE_EPOCH", str(int(datetime(2027, 3, 1, tzinfo=UTC).timestamp())))
    result = CliRunner().invoke(app, ["init", str(tmp_path / "new"), *options])
    assert result.exit_code == 0, result.output
    cluster = meshlab.load(tmp_path / "new/cluster.yaml")
    assert [item.rule for item in cluster.review() if item.severity == "error"] == []
    if not options:
        cluster = cluster.add_workload(
            "ethereum", role="ethereum", machines=["worker-1"], cores=4, memory="24GiB", storage="1TiB"
        )

    states = cluster.fail().states
    assert all(states[chain.name].serving for chain in cluster.topology.workloads if chain.is_blockchain)
    assert "ethereum" in states


@pytest.mark.parametrize("client", ["lighthouse", "lodestar"])
def test_a_default_client_is_upgraded_and_a_named_image_is_kept(client):
    def plan_images(cluster, running):
        plan = plan_chains(cluster.topology, deploy(running.topology))
        manifest = plan["kubernetes/ethereum-0-statefulset"].settings["manifest"]
        assert not plan.losses
        return [item["image"] for item in manifest["spec"]["template"]["spec"]["containers"]]

    default = meshlab.load("hardened").update("ethereum", consensus_client=client, consensus_image="")
    old_image = {"lighthouse": "sigp/lighthouse:v8.3.3", "lodestar": "chainsafe/lodestar:v1.51.0"}[client]
    named = default.update("ethereum", consensus_image=old_image)

    def list_lacking(cluster):
        return [
            item for item in cluster.review() if item.rule.startswith("chain-") and client in item.message
        ]

    assert old_image in plan_images(named, named)
    assert old_image not in plan_images(default, named)
    assert [item.rule for item in list_lacking(named)] == ["chain-client-too-old"]
    assert list_lacking(default) == []


def test_a_new_cluster_gets_a_talos_whose_pod_mtu_fits(target):
    topology = with_running_versions(UNSTATED.topology, target)

    assert topology.versions.applies_pod_mtu
    assert tuple(map(int, topology.versions.talos[1:].split("."))) >= (1, 14, 9)
    assert not target.directory.exists()


@pytest.mark.parametrize("outcome", [Outcome.DONE, Outcome.HELD])
def test_a_cluster_keeps_only_the_versions_that_its_spec_omits(target, outcome):
    record_bring_up(OLD, target, outcome)
    upgraded = UNSTATED.update("versions", talos=DEFAULTS.talos)

    assert get_versions(with_running_versions(UNSTATED.topology, target)) == EARLIER
    assert get_versions(with_running_versions(upgraded.topology, target)) == EARLIER | {
        "talos": DEFAULTS.talos
    }


@pytest.mark.parametrize(("outcome", "talos"), [(Outcome.DONE, "v1.13.14"), (Outcome.FAILED, "v1.13.9")])
def test_a_finished_upgrade_is_kept(target, outcome, talos):
    record_bring_up(OLD, target)
    upgraded = OLD.update("versions", talos="v1.13.14").topology
    record_run(PlanRequest(upgrade="talos").preview(upgraded, "direct"), upgraded, target, outcome)

    assert get_versions(with_running_versions(UNSTATED.topology, target)) == EARLIER | {"talos": talos}


def test_the_plan_of_a_running_cluster_changes_nothing(tmp_path, monkeypatch):
    deployed = DeployedCluster.create(OLD, tmp_path / "state", "omni", monkeypatch)
    monkeypatch.setattr(plans, "evaluate_plan", lambda *_: {})

    result = plans.plan(UNSTATED.topology, deployed.target)

    assert [step.goal for step in result.plan] == [step.goal for step in deployed.plan(OLD).plan]


def test_without_stored_runs_the_nodes_decide(target, monkeypatch):
    workspace = Workspace.ensure(target, "starter")
    SecretStore.for_workspace(workspace).put(KUBECONFIG, Secret("{}"))
    with workspace.open_journal() as journal:
        journal.begin("bring-up-0-1-00000000", "0" * 64, "bring-up", 1)

    with pytest.raises(CannotPlan, match=r"versions\.talos"):
        with_running_versions(UNSTATED.topology, target)

    reports = {"a": ("Talos (v1.13.10)", "v1.36.3"), "b": ("Talos (v1.13.9)", "v1.36.4")}
    nodes = [
        {"metadata": {"name": name}, "status": {"nodeInfo": {"osImage": image, "kubeletVersion": kubelet}}}
        for name, (image, kubelet) in reports.items()
    ]
    snapshot = Snapshot(kubernetes_record("Node", node, "test") for node in nodes)
    monkeypatch.setattr(kept_versions, "read_kinds", lambda *_: snapshot)
    assert get_versions(with_running_versions(UNSTATED.topology, target)) == EARLIER


def test_the_state_of_0_7_0_has_the_defaults_of_that_release(tmp_path):
    with tarfile.open(RELEASED.with_name("state.tar.xz")) as archive:
        archive.extractall(tmp_path)
    stored = next(tmp_path.glob("clusters/hybrid/runs/bring-up-*/topology.yaml"))
    assert "v1.13.9" not in stored.read_text()
    reference = without_versions(meshlab.reference()).topology

    assert get_versions(load_stored(stored)) == EARLIER
    assert get_versions(with_running_versions(reference, Target("embedded", tmp_path))) == EARLIER


def test_a_stored_spec_states_the_defaults():
    assert UNSTATED.topology.versions.unstated == ("talos", "kubernetes")
    assert parse(dump(UNSTATED.topology)).versions.unstated == ()


def test_saving_an_edit_adds_only_the_version_that_it_states(tmp_path):
    path = tmp_path / "cluster.yaml"
    lines = meshlab.model.spec.data_file("starter.yaml").read_text().splitlines(keepends=True)
    path.write_text("".join(line for line in lines if not line.startswith("versions:")))

    meshlab.load(path).update("versions", talos=DEFAULTS.talos).save(path)

    assert meshlab.load(path).topology.versions.unstated == ("kubernetes",)


def test_an_export_folder_keeps_its_versions(tmp_path):
    write_export(OLD.topology, "direct", tmp_path)
    written = write_export(UNSTATED.topology, "direct", tmp_path)

    assert get_versions(meshlab.load(tmp_path / BASE_FILE).topology) == EARLIER
    assert not written.change.reboots


def test_an_export_of_0_7_0_keeps_the_defaults_of_that_release(tmp_path):
    unstated = without_versions(unpack_released(tmp_path)).topology
    write_export(unstated, "direct", tmp_path / "direct", base=unstated)

    assert get_versions(meshlab.load(tmp_path / "direct" / BASE_FILE).topology) == EARLIER


def test_an_empty_folder_needs_the_versions_of_the_running_cluster(tmp_path):
    with pytest.raises(InputError, match=r"versions\.talos"):
        write_export(UNSTATED.topology, "direct", tmp_path, base=UNSTATED.topology)


@pytest.mark.parametrize(("base", "spec"), [(OLD, UNSTATED), (UNSTATED, OLD)])
def test_check_sees_no_upgrade_or_downgrade_in_an_omitted_version(base, spec):
    [answer] = (
        item for item in spec.check(against=base).to_dict()["questions"] if item["question"] == "plan"
    )

    assert answer["after"].startswith("no restart")
    assert ("unknown" in answer["after"]) == (base is UNSTATED)


@pytest.mark.parametrize(
    ("cluster", "risks", "is_refused"),
    [
        (OLD, [], True),
        (OLD, [{"rule": "mtu-pod-overlay", "reason": "Measured."}], False),
        (UNSTATED, [], False),
    ],
)
def test_a_new_cluster_needs_a_pod_mtu_that_fits(tmp_path, target, cluster, risks, is_refused):
    topology = meshlab.load(cluster.to_dict() | {"accepted-risks": [NO_BACKUPS, *risks]}).topology
    with open_context(target, topology.name) as context:  # The other checks would ask the registries.
        failed = [
            item for item in _check_spec(context, PlanBuilder(topology, target)) if item.status == "fail"
        ]
    assert ("spec.pod-mtu" in {result.id for result in failed}) == is_refused

    warnings = export_folder.write_export(topology, "direct", tmp_path / "export").warnings
    assert any("pod MTU" in warning for warning in warnings) == is_refused
