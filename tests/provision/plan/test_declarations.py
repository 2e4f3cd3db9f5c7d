"""A step declares what it needs and does, and guards read nothing else of its settings."""

from __future__ import annotations

import ast
import json
import tarfile
from dataclasses import replace
from pathlib import Path

import pytest

import meshlab
from fakes.talos_site import shared_bundle
from meshlab.live.target import Target
from meshlab.model import State
from meshlab.provision import planner
from meshlab.provision.bringup import destroy, plan_bringup
from meshlab.provision.maintenance.reboot import plan_reboot
from meshlab.provision.maintenance.rotation import ca
from meshlab.provision.plan.changes import Change, iter_interruptions, list_lost
from meshlab.provision.plan.declaration import ServiceOutage
from meshlab.provision.plan.destruction import Destroys
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.plan.preview import IRREVERSIBLE_WARNING, format_irreversible_warning
from meshlab.provision.plan.step import Effect, Step
from meshlab.provision.run.stops import StopPoints, irreversible_steps
from meshlab.provision.state.connections import TALOS_SECRETS
from meshlab.provision.systems.operations import OPERATIONS
from meshlab.provision.systems.session import open_context
from meshlab.views.panels.components.step_preview import StepImpacts, render_step_preview
from support.blank_steps import make_blank_step

PROVISION = Path(meshlab.__file__).parent / "provision"
RELEASED_STATES = sorted((Path(__file__).parents[2] / "compat/data").glob("*/state.tar.xz"))
GUARDS_AND_SUMMARIES = (
    "guard/*.py",
    "protection/*.py",
    "run/*.py",
    "drain_preview.py",
    "ownership.py",
    "state/client_requirements.py",
    "plan/preview.py",
)


@pytest.fixture(scope="module")
def hardened():
    return meshlab.load("hardened").topology


@pytest.fixture(scope="module")
def target(tmp_path_factory):
    return Target.for_loopback(tmp_path_factory.mktemp("state"))


@pytest.fixture(scope="module")
def bring_up(hardened, target):
    return plan_bringup(hardened, target, mode="omni", compare_live=False)


def test_no_guard_reads_the_settings_of_a_step():
    paths = [path for pattern in GUARDS_AND_SUMMARIES for path in PROVISION.glob(pattern)]
    reads = [
        f"{path.relative_to(PROVISION)}:{node.lineno}"
        for path in paths
        for node in ast.walk(ast.parse(path.read_text(encoding="utf-8")))
        if isinstance(node, ast.Attribute) and node.attr == "settings" and "topology" not in ast.unparse(node)
    ]
    assert PROVISION / "guard/data.py" in paths
    assert reads == []


def test_creating_the_cluster_erases_the_install_disk_of_every_machine(bring_up, hardened):
    declaration = bring_up["omni/cluster"].declaration
    assert set(declaration.config.install_disks) == {machine.name for machine in hardened.machines}
    assert "/dev/sda on worker-1" in declaration.erases
    assert [step.id for step in bring_up if step.declaration.erases] == ["omni/cluster"]


def test_a_replica_needs_only_kubernetes_and_its_machine(bring_up):
    declaration = bring_up["kubernetes/solana-0-statefulset"].declaration
    assert (declaration.systems, declaration.machines) == (("kubernetes",), ("worker-1",))
    assert declaration.creates == ("StatefulSet chains/solana-0",)
    assert declaration.restarts == ()


def test_declared_machines_are_machines_of_the_spec(bring_up, hardened, target):
    direct = plan_bringup(hardened, target, mode="direct", compare_live=False)
    teardown = destroy(hardened, target, mode="omni", compare_live=False)
    declared = {name for step in (*bring_up, *direct, *teardown) for name in step.declaration.machines}
    assert declared == {machine.name for machine in hardened.machines}


def test_everything_that_is_billed_has_a_name(bring_up):
    billed = [step for step in bring_up if step.cost.monthly]
    assert billed and all(step.declaration.creates for step in billed)


def test_a_destroy_deletes_and_creates_nothing(hardened, target):
    teardown = destroy(hardened, target, mode="omni", compare_live=False)
    assert not any(step.declaration.creates or step.declaration.changes for step in teardown)
    assert teardown["remove/aws/master-1"].declaration.erases == ("all data on master-1",)


def test_a_reboot_restarts_only_its_machine(hardened, target):
    plan = plan_reboot(hardened, target, ["worker-2"])
    assert [name for step in plan for name in step.declaration.restarts] == ["worker-2"]


def read_declaration(operation, intent, settings, affected):
    effects = tuple(map(Effect, affected))
    step = Step(id="a", system="a", title="", why="", operation=operation, settings=settings, intent=intent)
    return replace(step, effects=effects).declaration


@pytest.mark.parametrize(
    ("operation", "settings"),
    [
        ("aws.preflight", {"machines": 3}),
        ("omni.rotated", {"of": "talos", "machines": 3}),
        ("talos.kubeconfig", {"node": "10.42.0.11"}),
        ("later.operation", {"machines": 3, "nodes": 3, "disks": 3, "pods": {"a": 3}, "node": {}}),
    ],
)
def test_a_familiar_key_is_not_enough_to_name_a_machine(operation, settings):
    assert read_declaration(operation, "ensure", settings, []).machines == ()


@pytest.mark.parametrize("operation", ["talos.empty", "talos.empty-etcd", "talos.rejoin"])
def test_a_wipe_of_ephemeral_is_shown_as_a_reboot(bring_up, operation):
    effects = (Effect("master-1", during=State.BOOTING),)
    step = replace(
        bring_up.steps[0], operation=operation, settings={"address": "10.42.0.11"}, effects=effects
    )
    assert list(iter_interruptions(bring_up, step)) == [Change("master-1", "reboot")]


@pytest.mark.parametrize("mode", ["direct", "omni"])
@pytest.mark.parametrize("component", ["talos", "kubernetes"])
def test_only_a_rotation_of_the_kubernetes_ca_restarts_the_kubelets(tmp_path, monkeypatch, mode, component):
    monkeypatch.setattr(ca, "_require_known_cas", lambda *_: None)
    monkeypatch.setattr(ca, "read_last_request_version", lambda *_: 0)
    monkeypatch.setattr(ca, "read_published_ca_fingerprints", lambda *_: [])
    monkeypatch.setattr(planner, "check_plan", lambda *_: None)
    topology, target = meshlab.reference().topology, replace(Target.for_loopback(tmp_path), mode=mode)
    with open_context(target, topology.name) as context:
        context.secret_store.put(TALOS_SECRETS, shared_bundle().to_yaml())
    plan = ca.plan_rotation(topology, target, component)
    restarted = {change.component for step in plan for change in iter_interruptions(plan, step)}
    assert ("the kubelets" in restarted) == (component == "kubernetes")
    declared = {name for step in plan for name in step.declaration.machines}
    assert declared == ({machine.name for machine in topology.machines} if mode == "direct" else set())


@pytest.mark.parametrize(("lost", "erased"), [(False, ("all data on worker-6",)), (True, ())])
def test_a_lost_machine_is_not_wiped(lost, erased):
    settings = {"address": "10.42.0.16", "lost": lost}
    assert read_declaration("omni.member", "remove", settings, ["worker-6"]).erases == erased


def test_a_stored_outage_without_a_required_count_needs_one_replica():
    outage = {"workload": "tron", "replicas": 1, "seconds": 60.0, "lasting": False}
    manifest = {"kind": "StatefulSet", "metadata": {"name": "tron-0"}}
    settings = {"manifest": manifest, "replica": "tron-0", "machine": "worker-3", "outage": outage}
    declaration = read_declaration("chains.replica", "ensure", settings, ["tron"])
    assert declaration.replica.outage == ServiceOutage("tron", 1, 1, 60.0, False)
    assert (declaration.restarts, declaration.machine) == (("tron-0",), "worker-3")


@pytest.mark.parametrize("state", RELEASED_STATES, ids=lambda path: path.parent.name)
def test_stored_plans_have_declarations_and_keep_their_hashes(state):
    with tarfile.open(state) as tar:
        documents = [json.load(tar.extractfile(file)) for file in tar if file.name.endswith("/plan.json")]
    assert documents
    for document in documents:
        plan = Plan.from_dict(document)
        assert "kubernetes" in {system for step in plan for system in step.declaration.systems}
        assert plan.hash == document["hash"]


@pytest.mark.parametrize("name", sorted(name for name in OPERATIONS if not name.startswith("fake.")))
def test_every_operation_that_can_erase_data_is_irreversible(bring_up, name):
    harmless = {None, Destroys.NOTHING, Destroys.POD_SCRATCH, Destroys.KEYS, Destroys.OBJECTS}
    settings = {"manifest": {"kind": "Namespace", "metadata": {"name": "a"}}}
    settings |= bring_up["omni/cluster"].settings if name == "omni.cluster" else {}
    settings |= {"machines": {"worker-1": "10.42.0.11"}} if name == "omni.worker" else {}
    for intent in ("ensure", "remove"):
        step = make_blank_step(name, intent=intent, settings=settings, effects=(Effect("worker-1"),))
        plan = replace(bring_up, purpose="maintenance", steps=(step,), actions={step.id: Action.CHANGE})
        if step.declaration.erases or step.declaration.destroys not in harmless:
            assert StopPoints(before_irreversible=True).allowed_steps(plan, ()) == set()
            warning = format_irreversible_warning(plan, step).removeprefix(IRREVERSIBLE_WARNING)
            assert warning and "erases no data" not in warning


@pytest.mark.parametrize(
    ("operation", "loss"),
    [
        ("omni.member", "The cluster loses the machine at {} and any data that is still on it."),
        ("talos.member", "It removes the machine at {} from etcd, which loses that member"),
    ],
)
def test_the_removal_of_a_lost_machine_says_what_is_lost(bring_up, hardened, operation, loss):
    address = hardened.machine("master-2").address
    settings = {"address": address} | ({"lost": True} if operation == "omni.member" else {})
    step = make_blank_step(operation, intent="remove", settings=settings)
    plan = replace(bring_up, purpose="maintenance", steps=(step,), actions={step.id: Action.DELETE})
    details = render_step_preview(plan, step, StepImpacts(plan, hardened), hardened)
    assert loss.format(address) in details
    assert "<dt>Components affected</dt><dd>master-2</dd>" in details


@pytest.mark.parametrize("mode", ["omni", "direct"])
def test_a_bring_up_pauses_before_it_erases_each_install_disk(hardened, target, mode):
    plan = plan_bringup(hardened, target, mode=mode, compare_live=False)
    guarded = [name for step_id in irreversible_steps(plan) for name in list_lost(plan, plan[step_id])]
    assert {f"/dev/sda on {worker.name}" for worker in hardened.workers} <= set(guarded)
