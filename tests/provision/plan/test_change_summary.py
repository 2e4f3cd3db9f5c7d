"""A plan's summary names the edit of the spec, and what it restarts, erases, creates and costs."""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from dataclasses import dataclass, replace
from html import escape
from pathlib import Path

import pytest

import meshlab
from fakes.chain_objects import deploy, plan_resync
from fakes.deployed_cluster import DeployedCluster, record_run
from meshlab.api.provisioning.plans import ClusterPlan
from meshlab.model.spec import parse
from meshlab.provision.plan.changes import Change, list_lost
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.plan.plan import Action
from meshlab.provision.plan.preview import preview
from meshlab.provision.request import PlanRequest
from meshlab.provision.run.applied_spec import find_spec_edits
from meshlab.provision.run.approval_summary import format_changes
from meshlab.provision.run.change_summary import format_effects, format_spec_edits
from meshlab.provision.run.spec_edits import compare_specs
from meshlab.provision.run.stops import StopPoints
from meshlab.provision.state.records import Outcome
from meshlab.provision.state.workspace import Workspace
from meshlab.views.panels.components.approval import render_plan_changes
from meshlab.views.panels.components.run_status import describe_next_step
from meshlab.views.panels.components.step_preview import StepImpacts, render_step_preview
from support.doc_snippets import find_block
from support.fixed_versions import read_with_fixed_versions

HARDENED = read_with_fixed_versions("hardened.yaml")
BASE = meshlab.load(parse(HARDENED))
CANARY = "canary41c6mustneverbeseen"
ARCHIVE = {"url": "https://files.example/tron.tgz", "checksum": "sha256:" + "ab12" * 16}
TRON_IMAGE = BASE["tron"].image
OTHER_TRON_IMAGE = f"{TRON_IMAGE}-patched"
EFFECTS = ("restart", "stop", "reboot", "reconfigure", "erase")
Planner = Callable[[DeployedCluster], ClusterPlan]


@pytest.fixture
def deployed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> DeployedCluster:
    return DeployedCluster.create(BASE, tmp_path / "state", "omni", monkeypatch)


def edit_text(old: str, new: str) -> meshlab.Cluster:
    assert old in HARDENED
    return meshlab.load(parse(HARDENED.replace(old, new, 1)))


def update(name: str, **fields: object) -> Planner:
    return lambda deployed: deployed.plan(BASE.update(name, **fields))


def add_worker(deployed: DeployedCluster) -> ClusterPlan:
    return deployed.plan(BASE.add_machine("worker-7", like="worker-6", address="10.42.0.17"))


def upgrade_talos(deployed: DeployedCluster) -> ClusterPlan:
    edited = edit_text("talos: v1.14.7", "talos: v1.14.8")
    return ClusterPlan(replace(edited.plan(upgrade="talos").plan, serial=1), edited.topology, deployed.target)


def resync_on_another_network(deployed: DeployedCluster) -> ClusterPlan:
    edited = BASE.update("ethereum", chain_network="hoodi")
    plan = plan_resync(edited, deploy(BASE.topology), "worker-2")
    plan = replace(plan, serial=1, actions={step.id: Action.CHANGE for step in plan})
    return ClusterPlan(plan, edited.topology, deployed.target)


@dataclass
class Case:
    """An edit, one row that states it, all of its effects, and one row about a live resource."""

    make_plan: Planner
    edit: Change
    effects: set[tuple[str, str]]
    resource: Change | None = None


def restart(workload: str) -> set[tuple[str, str]]:
    return {("restart", f"{workload}-{number}") for number in (0, 1)}


CONTAINERS = "spec.template.spec.containers"
CASES = {
    "option": Case(
        update("ethereum", args={"--cache": 8192}),
        Change("workload ethereum", "edit", "args.--cache", "", "8192"),
        restart("ethereum"),
        Change(
            "StatefulSet chains/ethereum-0", "update", f"{CONTAINERS}[ethereum].args[--cache]", "", "8192"
        ),
    ),
    "image": Case(
        update("tron", image=OTHER_TRON_IMAGE),
        Change("workload tron", "edit", "image", TRON_IMAGE, OTHER_TRON_IMAGE),
        restart("tron"),
        Change(
            "StatefulSet chains/tron-1",
            "update",
            f"{CONTAINERS}[tron].image",
            TRON_IMAGE,
            OTHER_TRON_IMAGE,
        ),
    ),
    "initial data": Case(
        update("tron", initial_data=ARCHIVE),
        Change("workload tron", "edit", "initial-data.checksum", "", ARCHIVE["checksum"]),
        restart("tron"),
    ),
    "expose": Case(
        update("ethereum", expose={"type": "NodePort", "sources": ["10.50.0.0/24"]}),
        Change("workload ethereum", "add", "expose.sources", "", "10.50.0.0/24"),
        set(),
        Change("Service chains/ethereum-external", "create"),
    ),
    "new worker": Case(
        add_worker,
        Change("group workers", "add", "machines", "", "worker-7"),
        {("erase", "/dev/sda on worker-7")},
    ),
    "removed replica": Case(
        update("tron", replicas=1, machines=["worker-3"]),
        Change("workload tron", "edit", "replicas", "2", "1"),
        {("stop", "tron-1"), ("erase", "chains/data-tron-1-0 on worker-6")},
        Change("StatefulSet chains/tron-1", "delete"),
    ),
    "volume size": Case(
        update("ethereum", storage="5TiB"),
        Change("workload ethereum", "edit", "storage", "4TiB", "5TiB"),
        set(),
        Change(
            "PersistentVolume ethereum-worker-2", "update", "spec.capacity.storage", "4194304Mi", "5242880Mi"
        ),
    ),
    "instance type": Case(
        update("master-1", instance_type="m6i.4xlarge"),
        Change("machine master-1", "edit", "instance-type", "m6i.2xlarge", "m6i.4xlarge"),
        {("reboot", "master-1")},
    ),
    "Talos version": Case(
        upgrade_talos,
        Change("cluster", "edit", "versions.talos", "v1.14.7", "v1.14.8"),
        {("reboot", machine.name) for machine in BASE.topology.machines},
    ),
    "chain network": Case(
        resync_on_another_network,
        Change("workload ethereum", "edit", "chain-network", "", "hoodi"),
        {
            ("restart", "ethereum-0"),
            ("stop", "ethereum-1"),
            ("erase", "chains/data-ethereum-0-0 on worker-2"),
            ("erase", "the last copy of the data of ethereum"),
        },
    ),
}


def list_rows(plan: ClusterPlan) -> list[Change]:
    return [Change(**row) for row in plan.changes().to_dict("records")]


def format_summary(plan: ClusterPlan) -> list[str]:
    return format_changes(plan.plan, find_spec_edits(plan.plan, plan.topology, plan.target))


@pytest.mark.parametrize("name", CASES)
def test_summary_states_the_edit_and_its_effects(deployed: DeployedCluster, name: str) -> None:
    case = CASES[name]
    plan = case.make_plan(deployed)
    rows = list_rows(plan)
    assert case.edit in rows
    effects = [row for row in rows if row.action in EFFECTS]
    assert {(row.action, row.component) for row in effects} == case.effects
    assert case.resource is None or case.resource in rows
    lines = [line.strip() for line in format_summary(plan)]
    expected = [*format_spec_edits([case.edit], None, ""), *format_effects(effects)]
    positions = [*map(lines.index, expected), next(n for n, line in enumerate(lines) if "Bill" in line)]
    assert positions == sorted(positions)
    assert ("+280.51 USD" in lines[positions[-1]]) == (name == "instance type")


def test_unchanged_spec_has_no_rows(deployed: DeployedCluster) -> None:
    frame = deployed.plan(BASE).changes()
    assert frame.empty and list(frame.columns) == ["component", "action", "field", "before", "after"]


def test_terminal_notebook_panel_and_check_share_their_text(deployed: DeployedCluster) -> None:
    edited = BASE.update("ethereum", args={"--cache": 8192})
    plan = deployed.plan(edited)
    lines = format_summary(plan)[1:]
    assert all(line in repr(plan) and escape(line) in plan._repr_html_() for line in lines)
    panel = render_plan_changes(plan.plan, plan.topology, plan._spec_edits)
    assert all(escape(line) in panel for line in lines)
    visible = panel.partition("<details>")[0]
    assert re.search(r"<table.*workload ethereum.*args.--cache.*8192.*</table>", visible, re.DOTALL)
    assert "Restarts ethereum-" in visible and "Takes about" in visible and "containers[" not in visible
    comment = edited.check(against=BASE).to_markdown()
    assert all(line.strip() in comment for line in lines[1:3])


def test_documented_summary_is_the_real_one(deployed: DeployedCluster) -> None:
    _, *documented = find_block("text", "Edits of the spec").text.splitlines()
    assert format_summary(deployed.plan(BASE.update("ethereum", args={"--cache": 2048})))[2:] == documented


def test_secrets_in_an_edit_are_masked() -> None:
    options = {"--ethstats": f"node:{CANARY}@stats.example", "--miner.password": CANARY}
    archive = ARCHIVE | {"url": f"https://ann:{CANARY}@files.example/tron.tgz?signature={CANARY}"}
    edited = BASE.update("ethereum", args=options).update("tron", initial_data=archive)
    views = [
        json.dumps(edited.check(against=BASE).to_dict()),
        repr(compare_specs(BASE.remove("ethereum").remove("tron").topology, edited.topology)),
    ]
    assert CANARY not in "".join(views) and "stats.example" in "".join(views)


def test_patches_are_compared_without_showing_their_text(deployed: DeployedCluster) -> None:
    def patch(value: str) -> meshlab.Cluster:
        return edit_text(
            "accepted-risks:", f"patches: [{{machine: {{env: {{A: {value}}}}}}}]\naccepted-risks:"
        )

    first, second = patch(CANARY), patch(f"{CANARY}2")
    [added] = list_rows(deployed.plan(first))
    assert (added.action, added.field) == ("add", "patches")
    record_run(deployed.plan(first).plan, first.topology, deployed.target)
    assert not list_rows(deployed.plan(first))
    assert [row.action for row in list_rows(deployed.plan(second))] == ["edit"]
    changes = compare_specs(first.topology, second.topology)
    assert changes and CANARY not in repr(changes)


def test_inserted_firewall_rule_is_one_added_entry() -> None:
    rule = "      - {protocol: tcp, ports: 9100, sources: [10.60.0.0/24]}\n"
    [change] = compare_specs(BASE.topology, edit_text("    rules:\n", f"    rules:\n{rule}").topology)
    assert (change.action, change.field) == ("add", "rules") and "9100" in change.after


def test_images_options_and_disks_precede_labels(deployed: DeployedCluster) -> None:
    plan = deployed.plan(BASE.update("ethereum", args={"--cache": 8192})).plan
    [step, *_] = plan.edits
    labels = [FieldDiff(f"metadata.labels.key{number}", None, "x") for number in range(30)]
    fields = [FieldDiff(path, "old", "new") for path in ("volumes[data].size", "args[--cache]", "image")]
    lines = format_changes(replace(plan, edits={step: (*labels, *fields)}))
    added = [line.split()[1] for line in lines if line.startswith("  +")]
    assert added == ["image:", "args[--cache]:", "volumes[data].size:"]


def test_failed_run_is_not_the_applied_spec(deployed: DeployedCluster) -> None:
    edited = BASE.update("tron", memory="48GiB")
    record_run(deployed.plan(edited).plan, edited.topology, deployed.target, Outcome.FAILED)
    later = edited.update("tron", cores=13)
    edits = find_spec_edits(deployed.plan(later).plan, later.topology, deployed.target)
    assert {change.field for change in edits.changes} == {"memory", "cores"} and edits.has_unfinished_run


def test_operation_applies_only_its_part_of_the_spec(deployed: DeployedCluster) -> None:
    edited = edit_text("talos: v1.14.7", "talos: v1.14.8").update("tron", memory="48GiB")
    upgrade = replace(edited.plan(upgrade="talos").plan, serial=1)
    edits = find_spec_edits(upgrade, edited.topology, deployed.target)
    assert [change.field for change in (*edits.changes, *edits.deferred)] == ["versions.talos", "memory"]
    assert len(edits.deferred) == 1
    record_run(upgrade, edited.topology, deployed.target)
    edits = find_spec_edits(deployed.plan(edited).plan, edited.topology, deployed.target)
    assert [change.field for change in edits.changes] == ["memory"]


def test_missing_stored_spec_is_reported_as_unknown(deployed: DeployedCluster) -> None:
    Workspace.locate(deployed.target, BASE.name).run(deployed.first_plan.run).topology.unlink()
    plan = deployed.plan(BASE.update("tron", memory="48GiB"))
    assert find_spec_edits(plan.plan, plan.topology, plan.target).is_unknown
    assert "unknown" in format_summary(plan)[1]


def test_irreversible_prompts_name_the_disks_that_are_wiped() -> None:
    plan = BASE.plan().plan
    step = plan["omni/cluster"]
    completed = [other.id for other in plan.steps[: plan.steps.index(step)]]
    prompts = [
        preview(plan, step, irreversible=True),
        render_step_preview(plan, step, StepImpacts(plan, BASE.topology), BASE.topology),
        " ".join(describe_next_step(plan, completed)),
    ]
    workers = ", ".join(worker.name for worker in BASE.topology.workers)
    assert f"Erases /dev/sda on {workers}." in " ".join(" ".join(format_changes(plan)).split())
    for prompt in prompts:
        assert all(f"/dev/sda on {worker.name}" in prompt for worker in BASE.topology.workers)
        assert "disk on master-1" not in prompt  # An instance boots an installed image.


def test_first_deletion_of_a_destroy_names_all_losses(deployed: DeployedCluster) -> None:
    plan = PlanRequest(destroy=True).plan(BASE.topology, deployed.target, "omni", compare_live=False)
    first = next(step for step in plan if step.intent == "remove")
    prompt = " ".join(describe_next_step(plan, [step.id for step in plan.steps[: plan.steps.index(first)]]))
    assert all(machine.name in prompt for machine in BASE.topology.machines)


def test_kubernetes_upgrade_lists_its_restarts() -> None:
    rows = list_rows(BASE.plan(upgrade="kubernetes"))
    assert [row.component for row in rows if row.action == "restart"][-1] == "kube-proxy"


# The two edits that are left out restart a chain, as "option" does.
@pytest.mark.parametrize("name", [name for name in CASES if name not in ("image", "initial data")])
def test_a_run_pauses_before_exactly_the_steps_that_erase(deployed: DeployedCluster, name: str) -> None:
    cluster_plan = CASES[name].make_plan(deployed)
    plan = cluster_plan.plan
    erasing = {step.id for step in plan.changes if list_lost(plan, step)}
    assert bool(erasing) == any(action == "erase" for action, _ in CASES[name].effects)
    assert erasing <= set(cluster_plan.to_frame().query("irreversible").index)
    assert StopPoints(before_irreversible=True).unconfirmed_steps(plan) == erasing
    assert erasing.isdisjoint(StopPoints(before_irreversible=True).allowed_steps(plan, ()))


def test_a_replacement_that_has_booted_pauses_and_states_the_resync(deployed: DeployedCluster) -> None:
    plan = deployed.plan(BASE).plan
    pending = {"omni/worker-6-inspected": Action.WAIT, "omni/cluster": Action.CHANGE}
    replacement = ClusterPlan(replace(plan, actions=plan.actions | pending), BASE.topology, deployed.target)
    assert "Irreversible: omni/cluster." in replacement.notes
    assert any(re.search(r"tron-1 .* resync takes \d+ d.* to \d+ d", note) for note in replacement.notes)


def test_a_removed_replica_is_said_to_wait_for_another(deployed: DeployedCluster) -> None:
    plan = CASES["removed replica"].make_plan(deployed)
    assert "Stops tron-1, only once another replica has synced and serves." in format_summary(plan)


@pytest.mark.parametrize("disks", [["/dev/sda"], ["/dev/sda", "/dev/nvme0n1"]])
def test_every_erased_disk_is_named_although_other_lists_are_cut(disks: list[str]) -> None:
    machines = [f"worker-{number:02}" for number in range(12)]
    changes = [Change(machine, "reboot") for machine in machines]
    changes += [Change(f"{disk} on {machine}", "erase") for machine in machines for disk in disks]
    reboots, erased = format_effects(changes)
    assert reboots.endswith("and 3 more.")
    assert [erased.count(machine) for machine in machines] == [len(disks)] * len(machines)
