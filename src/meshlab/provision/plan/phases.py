"""Group a plan's steps into phases for display. Phases are derived, so they are not part of the plan's hash."""

from meshlab.model import Topology
from meshlab.provision.plan import step_ids
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.plan.traits import Trait

_PHASE_BY_SYSTEM = {
    "aws": "AWS infrastructure",
    "omni": "Omni",
    "strongbox": "Secret store",
    "talos": "Talos and etcd",
    "kubernetes": "Kubernetes",
    "vault": "Vault",
    "chains": "Workloads",
    "verify": "Verification",
}


def prepares_machines(step: Step) -> bool:
    """Return whether a step finds or inspects on-premises machines, or lets them join Omni."""
    return Trait.PREPARES_MACHINES in step.declaration.traits and not step.declaration.launched_by


def phases(plan: Plan, topology: Topology) -> dict[str, str]:
    """Return the name of each step's phase, keyed by step id, in plan order.

    A bring-up is grouped by layer, maintenance by the machine being worked on, and anything else by system.
    A phase appears more than once if the plan returns to it.

    Parameters
    ----------
    plan, topology
        The plan and the cluster it was made for.

    Examples
    --------
    >>> from meshlab.model.spec import reference
    >>> drain = Step(id="kubernetes/drain-worker-1", system="kubernetes", title="", why="", operation="")
    >>> phases(Plan("Drain", "maintenance", "hybrid", "embedded", "direct", (drain,)), reference())
    {'kubernetes/drain-worker-1': 'Machine worker-1'}
    """
    if plan.purpose == "bring-up":
        return {step.id: _get_layer_phase(step, topology, plan.mode) for step in plan}
    if plan.purpose == "destroy":
        return {step.id: _get_system_phase(step) for step in plan}
    return {step.id: _get_machine_phase(step, topology) or _get_system_phase(step) for step in plan}


def _get_system_phase(step: Step) -> str:
    fallback = _PHASE_BY_SYSTEM.get(step.system, step.system)
    return _PHASE_BY_SYSTEM.get(step_ids.get_system(step.id), fallback)


def _get_layer_phase(step: Step, topology: Topology, mode: str) -> str:
    traits = step.declaration.traits
    if mode == "omni" and Trait.CHECKS_ACCOUNT in traits:
        return "Account checks"
    launches = step.system == "aws" and Trait.FREE_ON_AWS not in traits
    if launches or prepares_machines(step) or Trait.WAITS_FOR_BOOT in traits:
        return "Machines"
    if step.system in ("omni", "strongbox"):
        return _PHASE_BY_SYSTEM["talos"]
    if step_ids.VAULT_OBJECT.matches(step.id):
        return _PHASE_BY_SYSTEM["vault"]
    owners = ("chains", *(workload.name for workload in topology.workloads))
    if any(step_ids.is_object_of(step.id, owner) for owner in owners):
        return _PHASE_BY_SYSTEM["chains"]
    return _get_system_phase(step)


def _get_machine_phase(step: Step, topology: Topology) -> str:
    name = step_ids.find_machine(step.id, (machine.name for machine in topology.machines))
    return f"Machine {name}" if name else ""
