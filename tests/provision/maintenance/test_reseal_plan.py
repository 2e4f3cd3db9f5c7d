"""Planning Vault seal migrations from the pods' current state, and planning for HashiCorp Vault images."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest

from meshlab.commands.bringup.asked import Asked
from meshlab.live.secret import Secret
from meshlab.live.target import Target
from meshlab.live.vault import Seal
from meshlab.model import RaftGroup, Topology
from meshlab.provision import planner
from meshlab.provision.guard.guard import Guard
from meshlab.provision.guard.membership import Members
from meshlab.provision.maintenance.rotation.seal import Pod, steps
from meshlab.provision.maintenance.rotation.shares import plan_rekey
from meshlab.provision.plan.draft import CannotPlan, Draft
from meshlab.provision.plan.plan import Plan
from meshlab.provision.systems.vault import keys
from meshlab.provision.systems.vault.steps import vault_steps
from support.provision.operation_context import context

IMAGE = "hashicorp/vault:2.0.4"
OPEN = Seal("shamir", False, False)
KMS = Seal("awskms", False, False)
ON_ITS_WAY = Seal("awskms", True, True)


def drafted(cluster: Topology, target: Target, **changes: str) -> Draft:
    workload = next(candidate for candidate in cluster.workloads if candidate.role == "vault")
    return Draft(cluster.with_component(replace(workload, **{"image": IMAGE, **changes})), target)


def planned(draft: Draft, *seals: Seal | None, half_way: bool = False) -> Plan:
    """Plan for pods with these seals. The first pod is the leader, and None means unreachable."""
    workload = draft.vault()
    assert workload is not None
    pods = [
        Pod(f"vault-{n}", f"master-{n + 1}", workload.image, seal, leads=n == 0, answers=seal is not None)
        for n, seal in enumerate(seals)
    ]
    return planner.planned(
        draft.topology,
        draft.target,
        "test",
        lambda builder, _: steps(builder, workload, pods, half_way=half_way),
    )


def starts(plan: Plan) -> list[str]:
    return [step.id.removeprefix("vault/") for step in plan if step.operation == "vault.start-anew"]


def configuration(plan: Plan, when: str) -> str:
    return str(plan[f"kubernetes/vault-configmap-{when}"].settings["manifest"]["data"]["vault.hcl"])


def test_standbys_go_first_and_none_before_it_may_use_the_key(cluster: Topology, target: Target) -> None:
    plan = planned(drafted(cluster, target, seal="awskms"), OPEN, OPEN, OPEN)
    assert starts(plan)[:3] == ["migrating-vault-1", "migrating-vault-2", "migrating-vault-0"]
    before = plan.ancestors("kubernetes/vault-configmap-migrating")
    assert {"vault/save", "vault/under-way", *(f"aws/vault-access-master-{n}" for n in (1, 2, 3))} <= before
    assert Asked.of(plan, cluster).command("a.yaml") == "meshlab apply a.yaml --migrate-seal"


def test_the_key_is_known_until_all_have_left_it_and_goes_after_a_new_copy(
    cluster: Topology, target: Target
) -> None:
    plan = planned(drafted(cluster, target), KMS, KMS, KMS)
    assert 'disabled   = "true"' in configuration(plan, "migrating")
    assert "awskms" not in configuration(plan, "usual")
    assert "vault/migrated" in plan.ancestors("kubernetes/vault-configmap-usual")
    assert {"vault/usual-vault-0", "vault/save-after"} <= plan.ancestors("remove/aws/vault-key")
    assert "cancel-key-deletion" in plan["remove/aws/vault-key"].caution


@pytest.mark.parametrize("stuck", [None, ON_ITS_WAY])
def test_a_migration_that_got_no_further_than_a_standby_is_taken_back_without_one(
    cluster: Topology, target: Target, stuck: Seal | None
) -> None:
    plan = planned(drafted(cluster, target), OPEN, OPEN, stuck, half_way=True)
    assert starts(plan) == ["usual-vault-2", "usual-vault-1", "usual-vault-0"]


def test_the_guard_counts_vault_alone_and_with_the_pod_that_the_plan_opens_first(
    cluster: Topology, target: Target
) -> None:
    def make_guard_without(machine: str) -> Guard:
        def members(group: RaftGroup) -> Members:
            return Members(frozenset(group.voters), frozenset({machine}))

        return Guard(cluster, members=members)

    plan = planned(drafted(cluster, target, seal="awskms"), OPEN, OPEN, ON_ITS_WAY, half_way=True)
    verdicts = [
        verdict for verdict in make_guard_without("master-3").verdicts(plan) if verdict.ruling != "untouched"
    ]
    assert [(verdict.ruling, verdict.group) for verdict in verdicts] == [("safe", "vault")] * 6
    assert make_guard_without("master-1").refusals(plan)[0].step == "vault/migrating-vault-2"


@pytest.mark.parametrize(
    ("changes", "seals", "message"),
    [
        ({}, (OPEN, OPEN, OPEN), "already uses the shamir"),
        (
            {"seal": "awskms"},
            (OPEN, None, replace(OPEN, sealed=True)),
            "vault-1, vault-2: sealed or unreachable",
        ),
        ({"seal": "awskms"}, (None, None, None), "no Vault pod reports"),
        ({"seal": "awskms"}, (OPEN,), "needs 3 .* found 1"),
        (
            {"seal": "awskms", "image": "openbao/openbao:2.7.2"},
            (OPEN, OPEN, OPEN),
            "a plugin since OpenBao 2.7",
        ),
    ],
)
def test_where_there_is_no_way_it_is_said_why(
    cluster: Topology, target: Target, changes: dict[str, str], seals: tuple[Seal, ...], message: str
) -> None:
    with pytest.raises(CannotPlan, match=message):
        planned(drafted(cluster, target, **changes), *seals)


def test_no_keys_are_changed_between_two_seals(cluster: Topology, target: Target) -> None:
    context(target).strongbox.put(keys.SEAL_TO_COME, Secret("yes"))
    with pytest.raises(CannotPlan, match=r"unfinished.*--migrate-seal"):
        plan_rekey(cluster, target, "3/5")


def test_a_copy_is_known_by_its_seal_although_the_shares_stay_the_same(target: Target) -> None:
    store = context(target).strongbox
    store.put(keys.INIT_REPLY, Secret(json.dumps({"keys_base64": ["YQ=="], "root_token": "t"})))
    key_ids = []
    has_shares = []
    for _ in range(3):  # to KMS, back to Shamir, and to a new KMS key
        key_ids.append(keys.mark(keys.good(store)))
        has_shares.append(bool(keys.shares(store)))
        restorable = [keys.same_seal(store, keys.find(store, mark)) for mark in key_ids]
        keys.migrated(store)
    assert (has_shares, restorable) == ([True, False, True], [True, False, True])
    assert not any(keys.same_seal(store, keys.find(store, mark)) for mark in key_ids)


def test_the_image_says_which_server_a_configuration_is_for(cluster: Topology, target: Target) -> None:
    """The reference spec's `versions` names OpenBao, which needs an audit stanza. Vault ignores that stanza."""
    draft = drafted(cluster, target)
    vault_steps(draft)
    (step,) = (step for step in draft.steps if step.id == "kubernetes/vault-config")
    assert "audit" not in step.settings["manifest"]["data"]["vault.hcl"]


def test_an_image_that_cannot_start_without_locking_memory_is_refused(
    cluster: Topology, target: Target
) -> None:
    with pytest.raises(CannotPlan, match="requires the IPC_LOCK"):
        vault_steps(drafted(cluster, target, image="hashicorp/vault:2.0.1"))
