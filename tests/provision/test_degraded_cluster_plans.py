"""Break each resource, machine and tunnel of a healthy cluster, and check that the plan identifies it."""

from __future__ import annotations

import random
import re
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from datetime import timedelta
from itertools import combinations

import pytest

from fakes.fake_operations import make_kubeconfig
from fakes.healthy_cluster import ClusterFaults, HealthyCluster, get_shared_ca, patch_aws
from meshlab.capacity.advise import advise
from meshlab.commands.bringup.plan_text import format_steps
from meshlab.live import kubernetes_streams
from meshlab.live.kubernetes import KubernetesError
from meshlab.live.secret import Secret
from meshlab.live.talos import pki
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.model.worker_replacement import APPLY
from meshlab.provision import partial_update
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.compare import compare
from meshlab.provision.guard.guard import Guard
from meshlab.provision.guard.plan_evaluation import find_bootstrapped_groups
from meshlab.provision.observed_state import ObservedState
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.plan.outcome import Absent, Found, Probe
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.plan.preview import build_step_rows
from meshlab.provision.run.stops import irreversible_steps
from meshlab.provision.state.connections import KUBECONFIG, TALOS_SECRETS, TALOSCONFIG, VAULT_AUTHORITY
from meshlab.provision.state.records import RecordKind
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.aws.calls import AwsOperation
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import WaitOperation
from meshlab.provision.systems.kubernetes.secrets import VAULT_CERTIFICATE, SecretObject
from meshlab.provision.systems.operations import create_operation
from meshlab.provision.systems.talos import configuration
from meshlab.provision.systems.vault.keys import INIT_REPLY
from support.message_values import extract_values
from support.provision.operation_context import make_context, open_journal

DegradedPlanner = Callable[[ClusterFaults], Plan]
IRREVERSIBLE_STEPS = ("talos/bootstrap", "vault/init")
PER_POD_STEPS = ("unseal", "certificate")


@pytest.fixture
def plan_with(cluster: Topology, target: Target, monkeypatch: pytest.MonkeyPatch) -> DegradedPlanner:
    """A function that plans against a fully provisioned cluster with the given faults."""
    plan = plan_bringup(cluster, target, compare_live=False)
    fake_cluster = HealthyCluster(plan, cluster)
    patch_aws(fake_cluster, monkeypatch)
    monkeypatch.setattr(configuration.ApplyConfiguration, "read_config_diffs", lambda *_: ())

    def probe_secret(operation: SecretObject, context: OperationContext) -> Probe:
        return Absent() if operation.step.id in fake_cluster.broken.gone else Found()

    monkeypatch.setattr(SecretObject, "probe", probe_secret)
    base_context = make_context(target)
    reply = b'{"keys_base64": ["a2V5"], "root_token": "root"}'
    for name in (TALOS_SECRETS, TALOSCONFIG, INIT_REPLY):
        base_context.secret_store.put(name, Secret(reply, name=name))
    served = pki.issue(
        pki.create_ca("ecdsa"), usage="server", common_name="vault", lifetime=timedelta(days=9)
    )
    base_context.secret_store.put(VAULT_CERTIFICATE, Secret(f"{served.certificate}\0{served.key.reveal()}"))

    def read_certificate(api: object, namespace: str, pod: str, port: int) -> str:
        if fake_cluster.is_unreachable(fake_cluster.pods[pod]):
            raise KubernetesError("no answer")
        return served.certificate

    def read_latest_snapshot(api: object, namespace: str, pod: str, *_: object) -> bytes:
        read_certificate(api, namespace, pod, 0)
        return f"{time.time():.0f} vault.snap".encode()

    monkeypatch.setattr(kubernetes_streams, "fetch_pod_certificate", read_certificate)
    monkeypatch.setattr(kubernetes_streams, "run", read_latest_snapshot)
    base_context.secret_store.put(VAULT_AUTHORITY, Secret(f"{get_shared_ca().certificate}\0"))
    base_context.secret_store.put(KUBECONFIG, make_kubeconfig(pki.create_ca("ecdsa")))
    with open_journal(target) as journal:
        journal.begin("earlier", "hash", "bring-up", 0)
        for step in plan:
            journal.add("earlier", step.id, RecordKind.RESULT)

    def compare_degraded(broken: ClusterFaults) -> Plan:
        fake_cluster.broken = broken
        with open_journal(target) as journal:
            return compare(plan, base_context.with_changes(connections=fake_cluster), journal)

    @contextmanager
    def observe_cluster(topology: Topology, target: Target) -> Iterator[ObservedState]:
        with open_journal(target) as journal:
            yield ObservedState(
                topology, base_context.with_changes(connections=fake_cluster, journal=journal)
            )

    monkeypatch.setattr(partial_update, "observe_cluster", observe_cluster)
    return compare_degraded


@pytest.fixture
def update_with(plan_with: DegradedPlanner, cluster: Topology, target: Target) -> DegradedPlanner:
    """Like `plan_with`, without the steps that need what is unavailable."""
    return lambda broken: partial_update.limit_to_available(plan_with(broken), cluster, target)


def select_steps(plan: Plan, *actions: Action) -> set[str]:
    return {name for name, action in plan.actions.items() if action in actions}


def select_waits(plan: Plan) -> set[str]:
    return {
        step.id
        for step in plan
        if step.intent == "ensure" and isinstance(create_operation(step), WaitOperation)
    }


def list_removable_resources(plan: Plan) -> list[str]:
    """Return the steps that create a resource which can be deleted on its own."""
    excluded = {*IRREVERSIBLE_STEPS, *select_waits(plan), "talos/kubeconfig", "vault/autopilot"}
    excluded_prefixes = ("strongbox", "vault/unseal", "vault/certificate")
    return [
        step.id
        for step in plan
        if step.intent == "ensure" and step.id not in excluded and not step.id.startswith(excluded_prefixes)
    ]


def find_dependents(plan: Plan, resource: str) -> set[str]:
    """Return the steps that losing a resource also affects, such as a machine's configuration and Vault pod."""
    on_aws = {
        "aws/vpc": {"aws/vpc-dns", "aws/gateway", "aws/routes", "aws/endpoint"},
        "aws/gateway": {"aws/routes"},
    }
    if resource in on_aws or resource.startswith("aws/subnet"):
        return on_aws.get(resource, {"aws/routes"})
    if resource == "kubernetes/vault-statefulset":  # its new pods start sealed
        return {f"vault/unseal-vault-{n}" for n in range(3)}
    machine = resource.removeprefix("aws/").removeprefix("talos/").removesuffix("-config")
    pods = {f"master-{n + 1}": {f"vault/{action}-vault-{n}" for action in PER_POD_STEPS} for n in range(3)}
    machine_steps = (
        {f"talos/{machine}-config", f"aws/address-{machine}"} if resource == f"aws/{machine}" else set()
    )
    return machine_steps | pods.get(machine, set())


def assert_only_affected_steps_change(
    cluster: Topology, plan: Plan, missing: set[str], unreachable: set[str]
) -> None:
    """Assert that missing resources are recreated, and that only they and their dependents are affected."""
    dependants = set().union(
        *(find_dependents(plan, resource) for resource in missing),
        *(find_dependents(plan, f"aws/{machine}") for machine in unreachable),
    )
    if len({name for name in dependants if name.startswith("vault/unseal")}) > 1:  # no pod can be active
        dependants |= {step.id for step in plan if step.system == "vault"}
    touched = select_steps(plan, Action.CREATE, Action.CHANGE, Action.UNREACHABLE) - select_waits(plan)
    # Enabling DNS on an existing VPC is a change, not a creation.
    assert missing <= select_steps(plan, Action.CREATE) | (
        select_steps(plan, Action.CHANGE) & {"aws/vpc-dns"}
    )
    assert touched <= missing | dependants
    assert not {*IRREVERSIBLE_STEPS} & select_steps(plan, Action.CREATE, Action.WAIT, Action.CHANGE)
    assert find_bootstrapped_groups(plan, cluster) == {"etcd", "vault"}


def test_a_healthy_cluster_needs_nothing(plan_with: DegradedPlanner) -> None:
    assert plan_with(ClusterFaults()).empty


def test_each_missing_resource_is_recreated(plan_with: DegradedPlanner, cluster: Topology) -> None:
    resources = list_removable_resources(plan_with(ClusterFaults()))
    assert len(resources) > 45
    for resource in resources:
        assert_only_affected_steps_change(
            cluster, plan_with(ClusterFaults(gone=frozenset({resource}))), {resource}, set()
        )


def test_powered_off_machine_is_not_recreated(plan_with: DegradedPlanner, cluster: Topology) -> None:
    for machine in cluster.machines:
        plan = plan_with(ClusterFaults(dark=frozenset({machine.name})))
        assert not select_steps(plan, Action.CREATE, Action.CHANGE)
        assert_only_affected_steps_change(cluster, plan, set(), {machine.name})


def test_cut_tunnel_only_waits_for_mesh(plan_with: DegradedPlanner, cluster: Topology) -> None:
    for pair in combinations([machine.name for machine in cluster.machines], 2):
        plan = plan_with(ClusterFaults(cut=frozenset({pair})))
        assert select_steps(plan, Action.WAIT) == {"talos/mesh"} and {step.id for step in plan.changes} == {
            "talos/mesh"
        }


def test_each_sealed_pod_is_unsealed(plan_with: DegradedPlanner) -> None:
    for number in range(3):
        plan = plan_with(ClusterFaults(sealed=frozenset({f"vault-{number}"})))
        assert select_steps(plan, Action.CREATE) == {f"vault/unseal-vault-{number}"}
        assert select_steps(plan, Action.WAIT, Action.UNREACHABLE) == {"vault/voters"}


def test_snapshots_that_have_stopped_are_drift(
    plan_with: DegradedPlanner, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(
        kubernetes_streams, "run", lambda *_: f"{time.time() - 86400:.0f} vault.snap".encode()
    )
    plan = plan_with(ClusterFaults())
    assert [step.id for step in plan.changes] == ["vault/saved"]
    assert extract_values(plan.reasons["vault/saved"])[:2] == ["vault-0", "24"]


def test_pairs_of_missing_resources_are_recreated(plan_with: DegradedPlanner, cluster: Topology) -> None:
    pairs = list(combinations(list_removable_resources(plan_with(ClusterFaults())), 2))
    for pair in random.Random(1).sample(pairs, 60):
        assert_only_affected_steps_change(
            cluster, plan_with(ClusterFaults(gone=frozenset(pair))), set(pair), set()
        )


def test_guard_stays_active_after_instance_loss(plan_with: DegradedPlanner, cluster: Topology) -> None:
    """A terminated instance must not disable the guard and let both surviving voters reboot."""
    plan = plan_with(ClusterFaults(gone=frozenset({"aws/master-2"})))
    changes = {f"talos/master-{n}-config": Action.CHANGE for n in (1, 3)}
    renamed = replace(plan, actions={**plan.actions, **changes})
    refused = Guard(cluster, lambda: ["master-2"]).refusals(renamed)
    assert {refusal.step for refusal in refused} == set(changes)


ETHEREUM = "kubernetes/ethereum-statefulset"


def list_unchecked(plan: Plan) -> list[str]:
    return [item.name for item in plan.unchecked]


def test_a_chain_is_repaired_while_any_other_machine_is_down(
    update_with: DegradedPlanner, cluster: Topology
) -> None:
    for name in {machine.name for machine in cluster.machines} - set(cluster["ethereum"].machines):
        plan = update_with(ClusterFaults(gone=frozenset({ETHEREUM}), dark=frozenset({name})))
        assert ([step.id for step in plan.changes], list_unchecked(plan)) == ([ETHEREUM], [name])
        assert plan.title == f"Update {cluster.name}"
        assert update_with(ClusterFaults(dark=frozenset({name}))).empty


def test_a_change_on_a_dead_machine_is_refused(update_with: DegradedPlanner, cluster: Topology) -> None:
    [name] = cluster["ethereum"].machines
    for resource in (ETHEREUM, "kubernetes/ethereum-volume"):
        with pytest.raises(CannotPlan, match=f"--retire {name} --lost {name}"):
            update_with(ClusterFaults(gone=frozenset({resource}), dark=frozenset({name})))


def test_a_chain_is_repaired_with_a_revoked_token(update_with: DegradedPlanner) -> None:
    plan = update_with(ClusterFaults(gone=frozenset({ETHEREUM}), revoked=True))
    [vault] = plan.unchecked
    assert [step.id for step in plan.changes] == [ETHEREUM]
    assert "vault/autopilot" in vault.steps and "vault_token_file" in str(vault)


def test_a_pod_is_unsealed_with_a_revoked_token(update_with: DegradedPlanner) -> None:
    plan = update_with(ClusterFaults(sealed=frozenset({"vault-2"}), revoked=True))
    assert [step.id for step in plan.changes] == ["vault/unseal-vault-2"]


def test_steps_keep_their_order_through_those_left_out(
    plan_with: DegradedPlanner, update_with: DegradedPlanner
) -> None:
    full, limited = plan_with(ClusterFaults()), update_with(ClusterFaults(dark=frozenset({"master-2"})))
    assert len(limited) < len(full)
    for step in limited:
        assert limited.ancestors(step.id) == full.ancestors(step.id) & limited.actions.keys()


def test_a_machine_that_the_plan_replaces_is_awaited(update_with: DegradedPlanner) -> None:
    plan = update_with(ClusterFaults(gone=frozenset({"aws/master-2"})))
    assert not plan.unchecked
    assert {"aws/master-2", "talos/etcd-voters", "vault/unseal-vault-1"} <= {step.id for step in plan.changes}


def test_the_advised_command_starts_a_stopped_instance(
    update_with: DegradedPlanner, cluster: Topology, monkeypatch: pytest.MonkeyPatch
) -> None:
    etcd, _ = advise(cluster, {"master-2"})
    assert re.findall("`(.*?)`", " ".join(etcd.actions[0].steps)) == [APPLY]
    find = AwsOperation.find

    def find_stopped(operation: AwsOperation, context: OperationContext) -> object:
        resource = find(operation, context)
        if operation.step.id == "aws/master-2":
            resource.state = "stopped"
        return resource

    monkeypatch.setattr(AwsOperation, "find", find_stopped)
    plan = update_with(ClusterFaults(dark=frozenset({"master-2"})))
    assert [(edit.current, edit.desired) for edit in plan.edits["aws/master-2"]] == [("stopped", "running")]
    assert not plan.unchecked and "vault/unseal-vault-1" in {step.id for step in plan.changes}


def test_an_unreadable_cluster_has_no_plan(update_with: DegradedPlanner, cluster: Topology) -> None:
    with pytest.raises(partial_update.ClusterUnreadable):
        update_with(ClusterFaults(dark=frozenset(machine.name for machine in cluster.machines)))


def test_the_repair_of_an_unreadable_cluster_is_no_bring_up(
    update_with: DegradedPlanner, cluster: Topology
) -> None:
    dark = frozenset(machine.name for machine in cluster.machines)
    plan = update_with(ClusterFaults(gone=frozenset({"aws/security-group"}), dark=dark))
    assert plan.title == f"Update {cluster.name}" and not irreversible_steps(plan)
    assert not any("Initialise" in step.title or "Bootstrap" in step.title for step in plan)


@pytest.mark.parametrize("gone", [ETHEREUM, "aws/address-master-2"])
def test_the_hash_does_not_depend_on_what_has_noticed_a_dead_machine(
    plan_with: DegradedPlanner, cluster: Topology, target: Target, gone: str
) -> None:
    late = plan_with(ClusterFaults(gone=frozenset({gone}), dark=frozenset({"master-2"})))
    reasons = {name: f"{text}, after 9.9 s" for name, text in late.reasons.items() if name != gone}
    early = replace(
        late, actions={**late.actions, "kubernetes/nodes": Action.UNCHANGED}, reasons=late.reasons | reasons
    )
    assert early.hash != late.hash
    assert len({partial_update.limit_to_available(plan, cluster, target).hash for plan in (early, late)}) == 1


def reword(plan: Plan, steps: Iterable[str]) -> Plan:
    return replace(plan, reasons={**plan.reasons, **dict.fromkeys(steps, "back-off 40s")})


@pytest.mark.parametrize(
    ("faults", "action"),
    [
        (ClusterFaults(cut=frozenset({("master-1", "worker-1")})), Action.WAIT),
        (ClusterFaults(dark=frozenset({"worker-1"})), Action.UNREACHABLE),
    ],
)
def test_the_hash_does_not_depend_on_the_status_of_a_step(plan_with, faults, action) -> None:
    plan = plan_with(replace(faults, gone=frozenset({ETHEREUM})))
    steps = select_steps(plan, action)
    later = reword(plan, steps)
    assert later.reasons != plan.reasons and later.hash == plan.hash
    assert replace(plan, actions={**plan.actions, min(steps): Action.UNCHANGED}).hash != plan.hash
    assert reword(plan, [ETHEREUM]).hash != plan.hash


def test_why_shows_the_status_of_a_step(plan_with: DegradedPlanner) -> None:
    plan = plan_with(ClusterFaults(cut=frozenset({("master-1", "worker-1")})))
    plan = reword(plan, select_steps(plan, Action.WAIT))
    for show_reasons in (False, True):
        text = format_steps(plan, build_step_rows(plan), show_all=False, show_reasons=show_reasons)
        assert ("back-off" in text) == show_reasons
    finished = build_step_rows(plan, states=dict.fromkeys(plan.actions, "done"))
    assert "back-off" not in format_steps(plan, finished, show_all=True, show_reasons=True)


def test_a_stored_plan_keeps_its_statuses_and_its_hash(plan_with: DegradedPlanner, tmp_path) -> None:
    plan = plan_with(ClusterFaults(dark=frozenset({"worker-1"})))
    earlier = replace(plan, hashes_statuses=True)
    assert plan.statuses and earlier.hash != plan.hash
    for original in (plan, earlier):
        original.save(tmp_path / "plan.json")
        for copy in (Plan.load(tmp_path / "plan.json"), Plan.from_dict(original.to_dict())):
            assert (copy.hash, copy.reasons) == (original.hash, plan.reasons)
        assert original.to_dict()["reasons"] == plan.reasons


def test_a_status_cannot_explain_a_change_without_changing_the_hash(plan_with: DegradedPlanner) -> None:
    plan = plan_with(ClusterFaults(gone=frozenset({ETHEREUM}), dark=frozenset({"worker-1"})))
    assert Plan.from_dict(plan.to_dict() | {"statuses": {ETHEREUM: "harmless"}}).hash != plan.hash


def test_an_edit_that_is_left_out_is_named(
    plan_with: DegradedPlanner, cluster: Topology, target: Target
) -> None:
    plan = plan_with(ClusterFaults(revoked=True))
    earlier = [
        replace(step, settings={**step.settings, "policy": ""}) if step.id == "vault/policy" else step
        for step in plan
    ]
    path = Workspace.locate(target, cluster.name).run("earlier").plan
    path.parent.mkdir(parents=True, exist_ok=True)
    replace(plan, steps=tuple(earlier)).save(path)
    [vault] = partial_update.limit_to_available(plan, cluster, target).unchecked
    assert vault.deferred == ("vault/policy",)


def test_a_saved_plan_says_what_was_not_checked(update_with: DegradedPlanner, tmp_path) -> None:
    plan = update_with(ClusterFaults(dark=frozenset({"worker-1"}), revoked=True))
    plan.save(tmp_path / "plan.json")
    loaded = Plan.load(tmp_path / "plan.json")
    assert (loaded.hash, loaded.unchecked, loaded.done_once) == (plan.hash, plan.unchecked, plan.done_once)
    assert list_unchecked(loaded) == ["worker-1", "Vault"]
