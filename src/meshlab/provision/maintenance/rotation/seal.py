"""Plan an online migration of Vault's seal between Shamir key shares and AWS KMS."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from meshlab.live.target import Target
from meshlab.model import State, Topology, Workload
from meshlab.provision.maintenance.snapshots import insist_on_token, save_vault
from meshlab.provision.manifests import vault
from meshlab.provision.observed_state import Situation, insisted
from meshlab.provision.plan.draft import CannotPlan, Draft
from meshlab.provision.plan.durations import Takes
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Effect
from meshlab.provision.planner import planned
from meshlab.provision.run.attach import attach
from meshlab.provision.state.records import Outcome
from meshlab.provision.systems.aws.access.sealing import access_removal, access_steps
from meshlab.provision.systems.kubernetes.steps import APPLY
from meshlab.provision.systems.outcome import StepFailed
from meshlab.provision.systems.vault import keys
from meshlab.provision.systems.vault.operations import health
from meshlab.provision.systems.vault.resealing import seal_of
from meshlab.provision.systems.vault.steps import CALL, configured, lacks_kms, pod_set

if TYPE_CHECKING:
    from meshlab.live.vault import Seal

ANEW = Takes(40.0, 0.4, 8.0)
_GOES_ON = (Outcome.PENDING, Outcome.RUNNING, Outcome.HELD)
_PAUSE = "The leader steps down first: Vault is unavailable for a few seconds until another pod takes over"


@dataclass(frozen=True)
class Pod:
    """The current state of a Vault pod. `seal` is None if its seal status could not be read."""

    name: str
    machine: str
    image: str
    seal: Seal | None
    leads: bool = False
    answers: bool = True

    @property
    def serves(self) -> bool:
        return self.answers and not (self.seal and self.seal.sealed)

    def lacks(self, wanted: str) -> bool:
        """Return whether the pod's data is known to use a different seal. A migrating pod reports its target seal."""
        return self.seal is not None and (self.seal.kind == wanted) == self.seal.migrating


def plan_reseal(topology: Topology, target: Target) -> Plan:
    """Plan migrating Vault to the seal in the spec.

    An interrupted run resumes its plan. After a failed run, or if the spec is reverted, a new plan starts from
    the current state of the pods.

    Raises
    ------
    CannotPlan
        Vault already uses that seal, or cannot be migrated now.
    """
    workload = Draft(topology, target).vault()
    desired = (workload and workload.seal) or "shamir"

    def matches_request(plan: Plan) -> bool:
        return reseals(plan) == desired and attach(target, topology.name, plan.run).outcome in _GOES_ON

    def add_steps(draft: Draft, situation: Situation) -> None:
        names = insist_on_token(draft, situation, half_way=True)
        store = situation.context.strongbox
        assert workload is not None
        if keys.INIT_REPLY not in store:
            raise CannotPlan(
                f"{topology.name} has no Vault yet: `meshlab apply` initialises it with the {desired} seal"
            )
        if keys.TO_COME in store:
            raise CannotPlan("a Vault rekey is unfinished: complete it with `meshlab apply --rekey` first")
        pods = [_looked_at(situation, name) for name in names]
        steps(draft, workload, pods, half_way=keys.SEAL_TO_COME in store)

    return planned(
        topology, target, f"Migrate Vault in {topology.name} to {desired}", add_steps, same=matches_request
    )


def reseals(plan: Plan) -> str:
    """Return the seal that a plan migrates to; empty for other plans."""
    return next((str(step.settings["seal"]) for step in plan if step.operation == "vault.shares"), "")


def _looked_at(situation: Situation, name: str) -> Pod:
    context = situation.context
    pod = Pod(name, *situation.vault_pod(name), None, answers=False)
    try:
        return insisted(
            lambda: replace(
                pod, seal=seal_of(context, name), leads=health(context, name).active, answers=True
            )
        )
    except StepFailed as error:
        return replace(pod, answers=not error.silent)


def steps(draft: Draft, workload: Workload, pods: Sequence[Pod], *, half_way: bool) -> None:
    """Add the steps from the pods' current state to the workload's seal, or raise `CannotPlan`."""
    desired = workload.seal or "shamir"
    names = [pod.name for pod in pods]
    _insist(draft, workload, pods, half_way=half_way)
    last = [] if half_way else [save_vault(draft, names)]
    started = draft.add(
        "vault/under-way",
        "vault.under-way",
        "Record the start of the seal migration",
        "Blocks other plans from changing Vault's configuration or keys during the migration.",
        CALL,
        *last,
    )
    last = access_steps(draft, started) if desired == "awskms" else [started]
    # Unavailable pods go first, as restarting them costs no vote. The current leader cannot migrate, so it is last.
    order = sorted(pods, key=lambda pod: (pod.serves, pod.leads))
    if any(pod.lacks(desired) for pod in pods):
        restarted = _round(draft, workload, order, desired, last)
        last = [
            draft.add(
                "vault/migrated",
                "vault.migrated",
                f"Verify that every Vault pod uses the {desired} seal",
                "The old seal configuration can be removed only after every pod has migrated.",
                CALL,
                restarted,
                settings={"pods": names, "seal": desired},
            )
        ]
    last_step = draft.add(
        "vault/shares",
        "vault.shares",
        f"Store the key shares as {'unseal' if desired == 'shamir' else 'recovery'} keys",
        "The key shares themselves do not change and need no redistribution.",
        CALL,
        _round(draft, workload, order, "", last),
        settings={"seal": desired},
        natural_key="secret store",
    )
    last_step = save_vault(draft, names, last_step, name="vault/save-after")
    last_step = access_removal(draft, last_step) if desired == "shamir" and draft.cloud else last_step
    draft.add(
        "vault/arrived",
        "vault.under-way",
        "Record the end of the seal migration",
        "Allows other plans to change Vault again, now that the seal migration is complete.",
        CALL,
        last_step,
        intent="remove",
    )


def _insist(draft: Draft, workload: Workload, pods: Sequence[Pod], *, half_way: bool) -> None:
    desired = workload.seal or "shamir"
    if other_images := sorted({pod.image for pod in pods} - {workload.image}):
        raise CannotPlan(
            f"Vault pods run {', '.join(other_images)}, but the spec has {workload.image}: change the image and seal"
            " separately"
        )
    if desired == "awskms" and (reason := lacks_kms(workload)):
        raise CannotPlan(reason)
    on_premises = sorted({pod.machine for pod in pods} - {machine.name for machine in draft.cloud})
    if desired == "awskms" and on_premises:
        raise CannotPlan(f"{', '.join(on_premises)}: the awskms seal needs an EC2 instance with an IAM role")
    if all(pod.seal is None for pod in pods):
        raise CannotPlan(f"no Vault pod reports its seal type: check `kubectl -n {vault.NAMESPACE} logs`")
    if half_way:
        return
    if not any(pod.lacks(desired) for pod in pods):
        raise CannotPlan(f"Vault already uses the {desired} seal: to migrate, change `seal:` in the spec")
    if unavailable := [pod.name for pod in pods if not pod.serves]:
        raise CannotPlan(
            f"{', '.join(unavailable)}: sealed or unreachable. Before migrating, unseal all pods by running `meshlab"
            " apply` with the current seal in the spec"
        )
    if len(pods) < 3:
        raise CannotPlan(
            f"seal migration needs 3 Vault pods to keep quorum during restarts, found {len(pods)}"
        )


def _round(
    draft: Draft, workload: Workload, order: Sequence[Pod], migrates: str, needs: Sequence[str]
) -> str:
    """Add a restart of every pod: to migrate to `target_seal`, or for normal operation if that is empty."""
    stateful_set = pod_set(draft, workload)
    phase = "migrating" if migrates else "usual"
    purpose = f"for migration to the {migrates} seal" if migrates else "for normal operation"
    last = list(needs)
    # The ConfigMap goes first, so that any pod that is marked as migrating has the matching configuration.
    for manifest, reason in (
        (
            configured(draft, workload, leaves_kms=migrates == "shamir"),
            "Vault reads its seal configuration only at startup.",
        ),
        (
            vault.migrating(stateful_set, migrates) if migrates else stateful_set,
            "Vault pods keep running; later steps restart them one at a time.",
        ),
    ):
        kind = manifest["kind"]
        name = manifest["metadata"]["name"]
        last = [
            draft.add(
                f"kubernetes/vault-{kind.lower()}-{phase}",
                "kubernetes.apply",
                f"Apply Vault's {kind} {purpose}",
                reason,
                APPLY,
                *last,
                settings={"manifest": manifest},
                natural_key=f"{kind} {vault.NAMESPACE}/{name}",
            )
        ]
    names = sorted(pod.name for pod in order)
    for pod in order:
        last = [
            draft.add(
                f"vault/{phase}-{pod.name}",
                "vault.start-anew",
                f"Restart {pod.name} {purpose}",
                "Unseals the pod with -migrate; the first such pod to become leader migrates the seal."
                if migrates
                else "Confirms that the pod unseals with the new seal, and restores its Kubernetes health probes.",
                ANEW,
                *last,
                settings={"pods": names, "pod": pod.name, "migrates": migrates},
                preconditions=("all other Vault pods are voters and caught up with the leader",),
                effects=(Effect(pod.machine, during=State.SEALED, after=State.UP),),
                only="hashicorp",
                caution=_PAUSE if pod.leads and migrates else "",
            )
        ]
    return last[0]
