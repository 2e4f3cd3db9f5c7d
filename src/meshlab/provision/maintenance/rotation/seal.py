"""The plan that gives Vault the seal of the spec, while it serves: from shares to a key of AWS KMS, or back."""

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
    """One pod as it is now; `seal` is None where it does not say."""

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
        """Whether its data is known to have another seal: one that migrates names the seal that is to come."""
        return self.seal is not None and (self.seal.kind == wanted) == self.seal.migrating


def plan_reseal(topology: Topology, target: Target) -> Plan:
    """Gives the plan that migrates Vault to the seal that the spec names.

    A run that was interrupted goes on with its plan. After one that failed, or where the spec names the former seal
    again, a new plan leads from where the pods are.

    Raises
    ------
    CannotPlan
        Vault has that seal, or cannot get it now; says why, and what to do.
    """
    workload = Draft(topology, target).vault()
    wanted = (workload and workload.seal) or "shamir"

    def same(plan: Plan) -> bool:
        return reseals(plan) == wanted and attach(target, topology.name, plan.run).outcome in _GOES_ON

    def write(draft: Draft, situation: Situation) -> None:
        names = insist_on_token(draft, situation, half_way=True)
        box = situation.context.strongbox
        assert workload is not None
        if keys.INIT_REPLY not in box:
            raise CannotPlan(
                f"{topology.name} has no Vault yet: `meshlab apply` initialises it with the {wanted} seal"
            )
        if keys.TO_COME in box:
            raise CannotPlan("a Vault rekey is unfinished: complete it with `meshlab apply --rekey` first")
        pods = [_looked_at(situation, name) for name in names]
        steps(draft, workload, pods, half_way=keys.SEAL_TO_COME in box)

    return planned(topology, target, f"Migrate Vault in {topology.name} to {wanted}", write, same=same)


def reseals(plan: Plan) -> str:
    """Gives the seal that a plan leads to; nothing where it leads to none."""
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
    """Adds the steps from where the pods are to the workload's seal.

    Raises
    ------
    CannotPlan
        There is no such way.
    """
    wanted = workload.seal or "shamir"
    names = [pod.name for pod in pods]
    _insist(draft, workload, pods, half_way=half_way)
    last = [] if half_way else [save_vault(draft, names)]
    mark = draft.add(
        "vault/under-way",
        "vault.under-way",
        "Record the start of the seal migration",
        "Blocks other plans from changing Vault's configuration or keys during the migration.",
        CALL,
        *last,
    )
    last = access_steps(draft, mark) if wanted == "awskms" else [mark]
    # Who does not serve costs no vote; who leads migrates nothing, and goes last.
    order = sorted(pods, key=lambda pod: (pod.serves, pod.leads))
    if any(pod.lacks(wanted) for pod in pods):
        through = _round(draft, workload, order, wanted, last)
        last = [
            draft.add(
                "vault/migrated",
                "vault.migrated",
                f"Verify that every Vault pod uses the {wanted} seal",
                "The old seal configuration can be removed only after every pod has migrated.",
                CALL,
                through,
                settings={"pods": names, "seal": wanted},
            )
        ]
    end = draft.add(
        "vault/shares",
        "vault.shares",
        f"Store the key shares as {'unseal' if wanted == 'shamir' else 'recovery'} keys",
        "The key shares themselves do not change and need no redistribution.",
        CALL,
        _round(draft, workload, order, "", last),
        settings={"seal": wanted},
        natural_key="secret store",
    )
    end = save_vault(draft, names, end, name="vault/save-after")
    end = access_removal(draft, end) if wanted == "shamir" and draft.cloud else end
    draft.add(
        "vault/arrived",
        "vault.under-way",
        "Record the end of the seal migration",
        "Allows other plans to change Vault again, now that the seal migration is complete.",
        CALL,
        end,
        intent="remove",
    )


def _insist(draft: Draft, workload: Workload, pods: Sequence[Pod], *, half_way: bool) -> None:
    wanted = workload.seal or "shamir"
    if other := sorted({pod.image for pod in pods} - {workload.image}):
        raise CannotPlan(
            f"Vault pods run {', '.join(other)}, but the spec has {workload.image}: change the image and seal"
            " separately"
        )
    if wanted == "awskms" and (why := lacks_kms(workload)):
        raise CannotPlan(why)
    racked = sorted({pod.machine for pod in pods} - {machine.name for machine in draft.cloud})
    if wanted == "awskms" and racked:
        raise CannotPlan(f"{', '.join(racked)}: the awskms seal needs an EC2 instance with an IAM role")
    if all(pod.seal is None for pod in pods):
        raise CannotPlan(f"no Vault pod reports its seal type: check `kubectl -n {vault.NAMESPACE} logs`")
    if half_way:
        return
    if not any(pod.lacks(wanted) for pod in pods):
        raise CannotPlan(f"Vault already uses the {wanted} seal: to migrate, change `seal:` in the spec")
    if away := [pod.name for pod in pods if not pod.serves]:
        raise CannotPlan(
            f"{', '.join(away)}: sealed or unreachable. Before migrating, unseal all pods by running `meshlab apply`"
            " with the current seal in the spec"
        )
    if len(pods) < 3:
        raise CannotPlan(
            f"seal migration needs 3 Vault pods to keep quorum during restarts, found {len(pods)}"
        )


def _round(
    draft: Draft, workload: Workload, order: Sequence[Pod], migrates: str, needs: Sequence[str]
) -> str:
    """Adds one start of every pod: to take the seal that it `migrates` to, or, without one, as pods usually run."""
    usual = pod_set(draft, workload)
    when = "migrating" if migrates else "usual"
    how = f"for migration to the {migrates} seal" if migrates else "for normal operation"
    last = list(needs)
    # In this order: a pod that says that it migrates has the configuration for it.
    for manifest, why in (
        (
            configured(draft, workload, leaves_kms=migrates == "shamir"),
            "Vault reads its seal configuration only at startup.",
        ),
        (
            vault.migrating(usual, migrates) if migrates else usual,
            "Vault pods keep running; later steps restart them one at a time.",
        ),
    ):
        kind = manifest["kind"]
        name = manifest["metadata"]["name"]
        last = [
            draft.add(
                f"kubernetes/vault-{kind.lower()}-{when}",
                "kubernetes.apply",
                f"Apply Vault's {kind} {how}",
                why,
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
                f"vault/{when}-{pod.name}",
                "vault.start-anew",
                f"Restart {pod.name} {how}",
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
