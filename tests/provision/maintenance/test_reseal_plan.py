"""Planning Vault seal migrations from the pods' current state, and planning for HashiCorp Vault images."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest

from meshlab.live.secret import Secret
from meshlab.live.target import Target
from meshlab.live.vault import Seal
from meshlab.model import RaftGroup, Topology
from meshlab.provision import planner
from meshlab.provision.guard.guard import Guard
from meshlab.provision.guard.membership import RaftMembers
from meshlab.provision.maintenance.rotation.seal import PodSealState, add_migration_steps
from meshlab.provision.maintenance.rotation.shares import plan_rekey
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.plan import Plan
from meshlab.provision.request import PlanRequest
from meshlab.provision.systems.vault import keys
from meshlab.provision.systems.vault.steps import add_vault_steps
from support.provision.operation_context import make_context

pytestmark = pytest.mark.usefixtures("without_aws_backoff")

IMAGE = "hashicorp/vault:2.0.4"
SHAMIR = Seal("shamir", False, False)
KMS = Seal("awskms", False, False)
MIGRATING = Seal("awskms", True, True)


def make_builder(cluster: Topology, target: Target, **changes: str) -> PlanBuilder:
    workload = next(candidate for candidate in cluster.workloads if candidate.role == "vault")
    return PlanBuilder(cluster.with_component(replace(workload, **{"image": IMAGE, **changes})), target)


def plan_migration(draft: PlanBuilder, *seals: Seal | None, in_progress: bool = False) -> Plan:
    """Plan for pods with these seals. The first pod is the leader, and None means unreachable."""
    workload = draft.find_vault()
    assert workload is not None
    pods = [
        PodSealState(
            f"vault-{n}",
            f"master-{n + 1}",
            workload.image,
            seal,
            is_leader=n == 0,
            reachable=seal is not None,
        )
        for n, seal in enumerate(seals)
    ]
    return planner.build_plan(
        draft.topology,
        draft.target,
        "test",
        lambda builder, _: add_migration_steps(builder, workload, pods, in_progress=in_progress),
    )


def list_restarts(plan: Plan) -> list[str]:
    return [step.id.removeprefix("vault/") for step in plan if step.operation == "vault.start-anew"]


def get_vault_config(plan: Plan, phase: str) -> str:
    return str(plan[f"kubernetes/vault-configmap-{phase}"].settings["manifest"]["data"]["vault.hcl"])


def test_standbys_migrate_first_after_kms_access(cluster: Topology, target: Target) -> None:
    plan = plan_migration(make_builder(cluster, target, seal="awskms"), SHAMIR, SHAMIR, SHAMIR)
    assert list_restarts(plan)[:3] == ["migrating-vault-1", "migrating-vault-2", "migrating-vault-0"]
    before = plan.ancestors("kubernetes/vault-configmap-migrating")
    assert {"vault/save", "vault/under-way", *(f"aws/vault-access-master-{n}" for n in (1, 2, 3))} <= before
    assert (
        PlanRequest.from_plan(plan, cluster).format_command("a.yaml") == "meshlab apply a.yaml --migrate-seal"
    )


def test_kms_key_is_deleted_after_migration_and_snapshot(cluster: Topology, target: Target) -> None:
    plan = plan_migration(make_builder(cluster, target), KMS, KMS, KMS)
    assert 'disabled   = "true"' in get_vault_config(plan, "migrating")
    assert "awskms" not in get_vault_config(plan, "usual")
    assert "vault/migrated" in plan.ancestors("kubernetes/vault-configmap-usual")
    assert {"vault/usual-vault-0", "vault/save-after"} <= plan.ancestors("remove/aws/vault-key")
    assert "cancel-key-deletion" in plan["remove/aws/vault-key"].caution


@pytest.mark.parametrize("stuck", [None, MIGRATING])
def test_early_revert_needs_no_migration(cluster: Topology, target: Target, stuck: Seal | None) -> None:
    plan = plan_migration(make_builder(cluster, target), SHAMIR, SHAMIR, stuck, in_progress=True)
    assert list_restarts(plan) == ["usual-vault-2", "usual-vault-1", "usual-vault-0"]


def test_guard_counts_only_vault_and_earlier_unseals(cluster: Topology, target: Target) -> None:
    def make_guard_without(machine: str) -> Guard:
        def members(group: RaftGroup) -> RaftMembers:
            return RaftMembers(frozenset(group.voters), frozenset({machine}))

        return Guard(cluster, read_members=members)

    plan = plan_migration(
        make_builder(cluster, target, seal="awskms"), SHAMIR, SHAMIR, MIGRATING, in_progress=True
    )
    verdicts = [
        verdict for verdict in make_guard_without("master-3").verdicts(plan) if verdict.ruling != "untouched"
    ]
    assert [(verdict.ruling, verdict.group) for verdict in verdicts] == [("safe", "vault")] * 6
    assert make_guard_without("master-1").refusals(plan)[0].step == "vault/migrating-vault-2"


@pytest.mark.parametrize(
    ("changes", "seals", "message"),
    [
        ({}, (SHAMIR, SHAMIR, SHAMIR), "already uses the shamir"),
        (
            {"seal": "awskms"},
            (SHAMIR, None, replace(SHAMIR, sealed=True)),
            "vault-1, vault-2: sealed or unreachable",
        ),
        ({"seal": "awskms"}, (None, None, None), "no Vault pod reports"),
        ({"seal": "awskms"}, (SHAMIR,), "needs 3 .* found 1"),
    ],
)
def test_impossible_migration_is_refused(
    cluster: Topology, target: Target, changes: dict[str, str], seals: tuple[Seal, ...], message: str
) -> None:
    with pytest.raises(CannotPlan, match=message):
        plan_migration(make_builder(cluster, target, **changes), *seals)


@pytest.mark.parametrize(("current", "desired"), [(SHAMIR, "awskms"), (KMS, "shamir")])
def test_openbao_has_the_plugin_while_it_needs_the_key(
    cluster: Topology, target: Target, current: Seal, desired: str
) -> None:
    builder = make_builder(cluster, target, seal=desired, image="openbao/openbao:2.7.2")
    plan = plan_migration(builder, current, current, current)
    for phase, expected in (("migrating", True), ("usual", desired == "awskms")):
        pod = plan[f"kubernetes/vault-statefulset-{phase}"].settings["manifest"]["spec"]["template"]["spec"]
        assert ('plugin "kms"' in get_vault_config(plan, phase)) is expected
        assert (pod["initContainers"][-1]["name"] == "kms-plugin") is expected


def test_rekey_is_refused_during_migration(cluster: Topology, target: Target) -> None:
    make_context(target).secret_store.put(keys.SEAL_MIGRATION_FLAG, Secret("yes"))
    with pytest.raises(CannotPlan, match=r"unfinished.*--migrate-seal"):
        plan_rekey(cluster, target, "3/5")


def test_snapshot_keys_are_tied_to_their_seal(target: Target) -> None:
    store = make_context(target).secret_store
    store.put(keys.INIT_REPLY, Secret(json.dumps({"keys_base64": ["YQ=="], "root_token": "t"})))
    key_ids = []
    has_shares = []
    for _ in range(3):  # to KMS, back to Shamir, and to a new KMS key
        key_ids.append(keys.fingerprint_keys(keys.get_current_keys(store)))
        has_shares.append(bool(keys.list_unseal_shares(store)))
        restorable = [
            keys.is_seal_compatible(store, keys.find_by_fingerprint(store, mark)) for mark in key_ids
        ]
        keys.record_seal_migration(store)
    assert (has_shares, restorable) == ([True, False, True], [True, False, True])
    assert not any(keys.is_seal_compatible(store, keys.find_by_fingerprint(store, mark)) for mark in key_ids)


def test_image_selects_vault_or_openbao_config(cluster: Topology, target: Target) -> None:
    """The reference spec's `versions` names OpenBao, which needs an audit stanza. Vault ignores that stanza."""
    draft = make_builder(cluster, target)
    add_vault_steps(draft)
    (step,) = (step for step in draft.steps if step.id == "kubernetes/vault-config")
    assert "audit" not in step.settings["manifest"]["data"]["vault.hcl"]


def test_image_that_requires_mlock_is_refused(cluster: Topology, target: Target) -> None:
    with pytest.raises(CannotPlan, match="requires the IPC_LOCK"):
        add_vault_steps(make_builder(cluster, target, image="hashicorp/vault:2.0.1"))
