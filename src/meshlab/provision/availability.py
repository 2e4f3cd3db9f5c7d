"""Find the machines and systems that are unavailable during an update, and the steps that need them.

An update is a bring-up of a cluster that has been up before. Its plan has been compared with the live systems: each
step was probed with a read-only call, and has an `Action`. UNREACHABLE means that the probe got no answer, and WAIT
that a condition is not met yet. Something that is down and that the plan does not repair is reported as `Unchecked`,
so that the update can go on without its steps.
"""

from collections.abc import Collection, Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import cached_property

from meshlab.model import MeshlabError
from meshlab.provision.compare import VAULT_TOKEN, is_wait_step, read_completed_steps
from meshlab.provision.observed_state import ObservedState
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.plan.traits import Trait
from meshlab.provision.plan.unchecked import Unchecked
from meshlab.provision.systems.kubernetes.reading import find_node, read_kinds
from meshlab.provision.systems.kubernetes.steps import API_READY_STEP
from meshlab.provision.systems.operations import create_operation
from meshlab.provision.systems.vault.steps import PODS_STEP
from meshlab.provision.systems.verify import VERIFY_STEP_ID

SATISFIED = (Action.UNCHANGED, Action.ADOPT)
_WRITES = (Action.CREATE, Action.CHANGE, Action.DELETE)
_MACHINE_SYSTEMS = frozenset({"aws", "omni", "talos"})
OMNI_ACCOUNT_STEP = "omni/account"
_OMNI_REMEDY = "Apply again when Omni is back"
_VAULT_REMEDY = "`meshlab status SPEC` shows the state of its pods. Apply again when they run"


def has_been_up(observed: ObservedState) -> bool:
    """Return whether a run has seen all nodes Ready, or has verified the workloads, since the last destroy."""
    return not read_completed_steps(observed.journal).isdisjoint((VERIFY_STEP_ID, "kubernetes/nodes"))


@dataclass(frozen=True)
class Availability:
    """What the actions of a compared bring-up show about the availability of machines, Omni and Vault."""

    plan: Plan
    observed: ObservedState

    @cached_property
    def completed(self) -> frozenset[str]:
        return read_completed_steps(self.observed.journal)

    @property
    def is_update(self) -> bool:
        """Whether the cluster has been up. An imported cluster's plan, which only has checks, is no update."""
        has_objects = API_READY_STEP in self.plan.actions and not all(map(is_wait_step, self.steps))
        return has_objects and has_been_up(self.observed)

    @cached_property
    def steps(self) -> list[Step]:
        """The plan's steps, without the verification."""
        return [step for step in self.plan if step.id != VERIFY_STEP_ID]

    @cached_property
    def writes(self) -> list[Step]:
        """The steps that are known to change something."""
        return [
            step
            for step in self.steps
            if self.get_action(step) in _WRITES
            and step.id not in self.plan.missing_prerequisites
            and not is_wait_step(step)
        ]

    @property
    def is_api_ready(self) -> bool:
        return self.plan.actions[API_READY_STEP] in SATISFIED

    @property
    def is_omni_down(self) -> bool:
        return self.plan.actions.get(OMNI_ACCOUNT_STEP) in (Action.UNREACHABLE, Action.WAIT)

    def get_action(self, step: Step) -> Action:
        return self.plan.actions[step.id]

    def get_error(self, step_id: str) -> str:
        """Return why a step's probe failed."""
        reason = self.plan.reasons.get(step_id, "")
        if reason.startswith("not checked ("):
            return reason.removeprefix("not checked (").removesuffix(")")
        return reason

    def _get_machines(self, step: Step) -> set[str]:
        """Return the machines that a step needs."""
        declared, topology = step.declaration, self.observed.topology
        if step.id == API_READY_STEP:  # One API server is enough.
            return set()
        if Trait.WAITS_FOR_CONTROL_PLANE in declared.traits:
            return {machine.name for machine in topology.control_plane}
        # The scheduler places Vault's pods, so any of its machines may run the pod of a step that got no answer.
        if _concerns_vault(step) and (is_wait_step(step) or self.get_action(step) is Action.UNREACHABLE):
            return {name for item in topology.workloads if item.role == "vault" for name in item.machines}
        if declared.machines:
            return set(declared.machines)
        return {machine.name for machine in topology.machines if machine.address == declared.address}

    @cached_property
    def down_machines(self) -> list[str]:
        """The cluster's machines that do not respond."""
        names: set[str] = set()
        if not self.is_omni_down:  # Otherwise no machine can be read, whether or not it is up.
            for step in self.steps:
                machines = self._get_machines(step)
                if len(machines) == 1 and self._has_lost_contact(step):
                    names |= machines
        with suppress(MeshlabError):  # The steps report an API that fails.
            names.update(self._iter_unresponsive_nodes())
        return sorted(names)

    def _has_lost_contact(self, step: Step) -> bool:
        """Return whether a step that an earlier run completed now gets no answer from its machine."""
        if step.id not in self.completed or step.id in self.plan.missing_prerequisites:
            return False
        action = self.get_action(step)
        has_no_answer = action is Action.UNREACHABLE and step.system == "talos"
        is_disconnected = action is Action.WAIT and Trait.WAITS_FOR_BOOT in step.declaration.traits
        return has_no_answer or is_disconnected

    def _iter_unresponsive_nodes(self) -> Iterator[str]:
        if not self.is_api_ready:
            return
        snapshot = read_kinds(self.observed.context, "reading the nodes", "Node")
        for machine in self.observed.topology.machines:
            node = find_node(snapshot, machine.name, machine.address)
            if node is not None and node.condition("Ready").get("status") == "Unknown":
                yield machine.name

    @cached_property
    def _machine_writes(self) -> list[Step]:
        return [step for step in self.writes if _MACHINE_SYSTEMS.intersection(step.declaration.systems)]

    @cached_property
    def awaited_machines(self) -> list[str]:
        """The machines that are down, and that the plan may repair."""
        repaired = {name for step in self._machine_writes for name in self._get_machines(step)}
        if any(step.system == "aws" for step in self._machine_writes):  # such as a security group's rule
            topology = self.observed.topology
            regions = {site.name for site in topology.sites if site.place == "aws-region"}
            repaired |= {machine.name for machine in topology.machines if machine.site in regions}
        return [name for name in self.down_machines if name in repaired or not self.is_api_ready]

    def list_unchecked(self) -> list[Unchecked]:
        """Return what is unavailable and not repaired by the plan, with the steps that need it."""
        if not self.is_api_ready:
            return []
        machines = [name for name in self.down_machines if name not in self.awaited_machines]
        found = [self._find_omni(), *map(self._describe_machine, machines), self._find_vault()]
        return [replace(item, steps=self.with_readers(item.steps)) for item in found if item and item.steps]

    def _find_omni(self) -> Unchecked | None:
        if not self.is_omni_down or self._machine_writes:
            return None
        steps = tuple(step.id for step in self.steps if step.system in ("omni", "talos"))
        reason = f"It does not respond, so the machines cannot be read: {self.get_error(OMNI_ACCOUNT_STEP)}"
        return Unchecked("omni", "Omni", reason, _OMNI_REMEDY, steps)

    def _describe_machine(self, name: str) -> Unchecked:
        steps = tuple(step.id for step in self.steps if self.waits_for(step, [name]))
        return Unchecked("machine", name, "It does not respond", steps=steps)

    def waits_for(self, step: Step, machines: Collection[str]) -> bool:
        """Return whether a step cannot finish while one of these machines is down.

        A Kubernetes object or an AWS resource can be read and changed while its machine is down.
        """
        calls_machine = step.system in ("talos", "omni") or self.get_action(step) is Action.UNREACHABLE
        return (
            (calls_machine or is_wait_step(step))
            and step.system != "aws"
            and not self._get_machines(step).isdisjoint(machines)
        )

    def _find_vault(self) -> Unchecked | None:
        steps = [step for step in self.steps if _concerns_vault(step)]
        missing = self.plan.missing_prerequisites
        if rejected := [step.id for step in steps if missing.get(step.id) == VAULT_TOKEN]:
            ids = tuple(step.id for step in steps if _needs_vault_token(step) or step.id in rejected)
            return Unchecked("vault", "Vault", self.get_error(rejected[0]), steps=ids)
        failed = [step.id for step in steps if self.get_action(step) is Action.UNREACHABLE]
        prerequisites = {name for step in steps for name in (step.id, *self.plan.ancestors(step.id))}
        may_be_repaired = any(step.id in prerequisites for step in self.writes)
        if not failed or may_be_repaired:
            return None
        if self.waits_for(self.plan[failed[0]], self.down_machines):  # The machine is the cause.
            return None
        reason = f"It is unavailable: {self.get_error(failed[0])}"
        return Unchecked("vault", "Vault", reason, _VAULT_REMEDY, tuple(step.id for step in steps))

    def with_readers(self, step_ids: Collection[str]) -> tuple[str, ...]:
        """Add the steps whose probes use the results of these."""
        found = dict.fromkeys(step_ids)
        for step in self.steps:
            if any(name in found for name in step.reads):
                found[step.id] = None
        return tuple(step.id for step in self.steps if step.id in found)


def _concerns_vault(step: Step) -> bool:
    return step.system == "vault" or step.id == PODS_STEP


def _needs_vault_token(step: Step) -> bool:
    return any(permission.system == "vault" for permission in create_operation(step).permissions())
