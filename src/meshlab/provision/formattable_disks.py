"""Find the data disks that a plan lets Talos format, so that its approval names them and covers no others.

Talos reports a disk as blank if it does not know its format. Only the operator can tell whether it is.
"""

from concurrent.futures import ThreadPoolExecutor

from meshlab.model import LiveError
from meshlab.provision.plan.machine_settings import DiskSettings
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.omni.inspection import InspectMachine, read_disks_at
from meshlab.provision.systems.outcome import StepFailed
from meshlab.provision.systems.talos import disks
from meshlab.provision.systems.talos.configuration import ApplyConfiguration

_THREADS = 16


def read_formattable_disks(plan: Plan, context: OperationContext) -> dict[str, tuple[str, ...]]:
    """Return those disks by machine, for the machines on premises whose volumes a compared plan may configure.

    A real machine that cannot be read gets no disks, so the run stops if it finds one.
    """
    if context.is_modelled:
        return {}
    changes_omni = any(step.system == "omni" for step in plan.changes)
    machines: list[tuple[Step, DiskSettings]] = []
    for step in plan:
        if step.intent == "remove" or step.declaration.launched_by:
            continue
        if step.runs(InspectMachine) and changes_omni:
            machines.append((step, InspectMachine.from_step(step).disks))
        elif step.runs(ApplyConfiguration) and step in plan.changes:
            machines.append((step, ApplyConfiguration.from_step(step).node))
    with ThreadPoolExecutor(_THREADS, "disks") as pool:
        reads = {
            settings.hostname: pool.submit(_read_machine, plan, context, step, settings)
            for step, settings in machines
            if settings.has_volumes
        }
    found = {machine: read.result() for machine, read in reads.items()}
    return {
        machine: names or () for machine, names in found.items() if names is not None or context.target.real
    }


def _read_machine(
    plan: Plan, context: OperationContext, step: Step, settings: DiskSettings
) -> tuple[str, ...] | None:
    """Return the disks of one machine; None if they cannot be read."""
    action = plan.actions[step.id]
    if action is Action.UNREACHABLE:
        return None
    if plan.mode == "omni":
        read = read_disks_at
    elif action is Action.CREATE:
        read = disks.read_maintenance_disks
    else:
        read = disks.read_member_disks
    try:
        devices = read(context, step.declaration.address)
    except StepFailed, LiveError:  # The machine's own steps report it.
        return None
    return disks.list_formattable_disks(settings, devices) if devices else None
