"""The refusals that precede a worker's replacement, and the plans of the commands that they print."""

from __future__ import annotations

import re
from dataclasses import dataclass, field, replace
from pathlib import Path

import pytest

import meshlab
from fakes.chain_objects import deploy
from fakes.deployed_cluster import record_run
from meshlab.api.provisioning.options import build_request
from meshlab.commands.bringup.plan_text import exact_refusals, fill_in_commands
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.model.spec import dump
from meshlab.model.topology import UnknownComponent
from meshlab.model.worker_replacement import list_replacement_commands
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.maintenance import replacement, running_workers
from meshlab.provision.maintenance.retire import plan_retirement
from meshlab.provision.maintenance.running_workers import Member, Members
from meshlab.provision.observed_state import observe_cluster
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.state.connections import Connections
from meshlab.provision.state.records import Outcome, RecordKind
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.chains import deployed
from meshlab.provision.systems.talos.calls import VersionReply
from support.doc_snippets import read_example

OLD_ADDRESS, NEW_ADDRESS = "10.40.0.12", "10.40.0.17"
"""The reference cluster's worker-2, which runs Ethereum, has the first."""


def find_commands(text: str) -> list[str]:
    return re.findall(r"`(meshlab apply[^`]*)`", text)


@dataclass
class RunningCluster:
    """A cluster that was brought up from `applied`. Only the machines at the `answering` addresses respond."""

    applied: Topology
    target: Target
    answering: set[str]
    workers: dict[str, str]
    booted: set[str] = field(default_factory=set)
    """The addresses of unconfigured machines."""

    def read(self, *, is_in_omni: bool) -> Members:
        workers = tuple(Member(name, (address,), is_in_omni) for name, address in self.workers.items())
        return Members(workers, frozenset(self.booted if is_in_omni else ()), is_complete=True)

    def record(self, spec: Topology, steps: list[str]) -> None:
        workspace = Workspace.ensure(self.target, spec.name)
        with workspace.open_journal() as journal:
            serial = journal.next_serial()
            plan = Plan(
                "Earlier", "bring-up", spec.name, self.target.name, self.target.mode, (), serial=serial
            )
            run = plan.run
            journal.begin(run, plan.hash, plan.purpose, serial)
            for step in steps:
                journal.add(run, step, RecordKind.RESULT)
            journal.set_outcome(run, Outcome.DONE)
        workspace.run(run).path.mkdir(parents=True)
        plan.save(workspace.run(run).plan)
        workspace.run(run).topology.write_text(dump(spec))

    def find_refusal(self, spec: Topology) -> str:
        with observe_cluster(spec, self.target) as observed:
            builder = PlanBuilder(spec, self.target, mode=observed.resolve_mode())
            builder.cache[deployed._CACHE_KEY] = deploy(self.applied)
            try:
                replacement.require_retired_predecessors(builder, observed)
            except CannotPlan as error:
                return str(error)
        return ""

    def retire(self, command: str, spec: Topology) -> Plan:
        """Plan a printed command, and record its effect."""
        options = {option: re.findall(rf"--{option} (\S+)", command) for option in ("retire", "lost")}
        request = build_request(spec, options)
        plan = plan_retirement(spec, self.target, request.retire, request.lost)
        self.record(spec, [step.id for step in plan])
        for name in request.retire:
            self.answering.discard(self.workers.pop(name))
        return plan

    def compare(self, spec: Topology, actions: dict[str, Action], **fields) -> list[str]:
        """Return the cautions about machines of a plan in which only these steps have work to do."""
        plan = plan_bringup(spec, self.target, compare_live=False)
        plan = replace(
            plan, actions={step.id: actions.get(step.id, Action.UNCHANGED) for step in plan}, **fields
        )
        described = replacement.with_machine_cautions(plan, spec, self.target)
        return [step.caution for step in described.changes if step.caution != plan[step.id].caution]


@pytest.fixture(params=["omni", "direct"])
def running(request, cluster: Topology, target: Target, monkeypatch: pytest.MonkeyPatch) -> RunningCluster:
    running = RunningCluster(
        cluster,
        replace(target, mode=request.param),
        {machine.address for machine in cluster.machines},
        {worker.name: worker.address for worker in cluster.workers},
    )
    running.record(
        cluster, ["aws/master-2", "omni/worker-2-joined", "talos/worker-2-config", "kubernetes/nodes"]
    )
    monkeypatch.setattr(running_workers, "_read_nodes", lambda _: running.read(is_in_omni=False))
    monkeypatch.setattr(running_workers, "_read_omni", lambda _: running.read(is_in_omni=True))
    monkeypatch.setattr(
        replacement,
        "query_version",
        lambda _, address, maintenance: VersionReply("v1.13.9" if address in running.booted else ""),
    )
    monkeypatch.setattr(
        Connections,
        "find_unreachable_machines",
        lambda _, spec: [
            machine.name for machine in spec.machines if machine.address not in running.answering
        ],
    )
    return running


def readdress(spec: Topology) -> Topology:
    return spec.with_component(replace(spec.machine("worker-2"), address=NEW_ADDRESS))


def add_successor(spec: Topology) -> Topology:
    spec = spec.with_component(replace(spec.machine("worker-2"), name="worker-7", address=NEW_ADDRESS))
    return spec.with_component(replace(spec.workload("ethereum"), machines=("worker-7",)))


def swap_for_successor(spec: Topology) -> Topology:
    return add_successor(spec).without("worker-2")


@pytest.mark.parametrize("edit", [readdress, add_successor, swap_for_successor])
def test_a_dead_worker_is_retired_with_the_edited_spec(running: RunningCluster, edit) -> None:
    running.answering.remove(OLD_ADDRESS)
    running.booted.add(NEW_ADDRESS)
    spec = edit(running.applied)
    commands = find_commands(running.find_refusal(spec))
    assert commands == list(list_replacement_commands(["worker-2"]))
    assert "describe it in the spec" not in running.find_refusal(spec)
    plan = running.retire(commands[0], spec)
    assert plan["kubernetes/node-worker-2"].intent == "remove"
    if plan.mode == "omni":
        assert plan["omni/member-worker-2"].settings == {"address": OLD_ADDRESS, "lost": True}
    if edit is add_successor:
        assert "Delete worker-2 from the spec" in running.find_refusal(spec)
        spec = spec.without("worker-2")
    assert running.find_refusal(spec) == ""


def test_a_lost_worker_is_retired_again_only_if_its_replacement_is_lost(running: RunningCluster) -> None:
    spec, target = running.applied, running.target

    def plan() -> Plan:
        return plan_retirement(spec, target, ["worker-2"], ["worker-2"])

    running.answering.remove(OLD_ADDRESS)
    first = plan()
    record_run(first, spec, target)
    assert plan().run == first.run
    running.record(spec, ["omni/worker-2-joined", "talos/worker-2-config"])
    running.answering.add(OLD_ADDRESS)
    assert plan().run == first.run
    running.answering.remove(OLD_ADDRESS)
    assert plan().serial > first.serial


def test_a_running_worker_is_wiped_at_its_old_address_before_it_is_renumbered(
    running: RunningCluster,
) -> None:
    spec = readdress(running.applied)
    commands = find_commands(running.find_refusal(spec))
    assert commands == list(list_replacement_commands(["worker-2"], lost=False))
    plan = running.retire(commands[0], spec)
    assert {step.settings["address"] for step in plan if "address" in step.settings} == {OLD_ADDRESS}
    assert running.find_refusal(spec) == ""


def test_a_worker_that_already_answers_at_its_new_address_is_kept(running: RunningCluster) -> None:
    running.answering ^= {OLD_ADDRESS, NEW_ADDRESS}
    assert running.find_refusal(readdress(running.applied)) == ""


def test_a_dead_worker_alone_blocks_no_plan(running: RunningCluster) -> None:
    running.answering.remove(OLD_ADDRESS)
    assert running.find_refusal(running.applied) == ""


def test_only_omni_refuses_a_running_worker_that_the_spec_has_dropped(running: RunningCluster) -> None:
    spec = swap_for_successor(running.applied)
    commands = find_commands(running.find_refusal(spec))
    assert bool(commands) == (running.target.mode == "omni")
    if commands:
        assert "kubernetes/drain-worker-2" in running.retire(commands[0], spec).actions


def test_only_omni_needs_a_retirement_for_new_hardware_at_the_same_address(running: RunningCluster) -> None:
    running.answering.remove(OLD_ADDRESS)
    running.booted.add(OLD_ADDRESS)
    expected = list_replacement_commands(["worker-2"]) if running.target.mode == "omni" else ()
    assert tuple(find_commands(running.find_refusal(running.applied))) == expected


def test_a_node_that_no_run_added_is_never_retired(running: RunningCluster) -> None:
    running.workers["stranger"] = "10.40.0.99"
    assert ("Omni would wipe stranger" in running.find_refusal(running.applied)) == (
        running.target.mode == "omni"
    )
    with pytest.raises(UnknownComponent):
        running.retire("--retire stranger --lost stranger", running.applied)


def test_a_plan_says_whether_a_machine_is_kept_replaced_or_added(running: RunningCluster) -> None:
    def summarize(spec: Topology, name: str, *, is_booted: bool) -> list[str]:
        actions = {
            f"omni/{name}-joined": Action.UNCHANGED if is_booted else Action.WAIT,
            f"omni/{name}-inspected": Action.WAIT,
            f"talos/{name}-config": Action.CREATE if is_booted else Action.UNREACHABLE,
        }
        missing = {} if is_booted else {f"omni/{name}-inspected": f"omni/{name}-joined"}
        return [
            text.partition(":")[0] for text in running.compare(spec, actions, missing_prerequisites=missing)
        ]

    def explain() -> tuple[str, str]:
        with observe_cluster(spec, running.target) as observed:
            return replacement.explain_absence(observed, "worker-2")

    spec = running.applied
    assert running.compare(spec, {}) == summarize(spec, "worker-2", is_booted=False) == []
    reason, remedy = explain()
    assert "is kept" in reason and tuple(find_commands(remedy)) == list_replacement_commands(["worker-2"])
    for is_booted in (False, True):
        assert summarize(add_successor(spec), "worker-7", is_booted=is_booted) == ["worker-7 is added"]
    running.record(spec, ["kubernetes/node-worker-2"])
    assert "--retire" not in explain()[1]
    assert summarize(spec, "worker-2", is_booted=True) == ["worker-2 is replaced"]
    [instance] = running.compare(spec, {"aws/master-2": Action.CREATE})
    assert instance.startswith("master-2 is replaced")


def test_advice_and_the_manual_give_the_same_commands() -> None:
    commands = list_replacement_commands(["worker-5"])
    [advice] = meshlab.load("hardened").advise("worker-5").workloads
    assert tuple(find_commands(advice.remedy)) == commands
    assert [" ".join(words) for words in read_example("--lost worker-5")] == [
        fill_in_commands(command, Path("cluster.yaml"), "prod.json") for command in commands
    ]


def test_workers_in_a_failed_site_are_not_declared_lost() -> None:
    assert not any("--lost" in advice.remedy for advice in meshlab.load("hardened").advise("dc-1").workloads)


def test_a_refusal_names_the_spec_and_the_target() -> None:
    with (
        pytest.raises(CannotPlan) as refusal,
        exact_refusals(lambda text: fill_in_commands(text, Path("my spec.yaml"), "prod.json")),
    ):
        raise CannotPlan("run `meshlab apply SPEC --retire a`")
    assert find_commands(str(refusal.value)) == ["meshlab apply 'my spec.yaml' --target prod.json --retire a"]
