"""Find the machines that a plan installs and the data disks that it formats, so that its approval covers no others.

Only machines on premises are listed. An EC2 instance is identified through its console or its instance ID. Talos
reports a disk as blank if it does not know its format. Only the operator can tell whether it is.
"""

from collections.abc import Collection
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

from meshlab.model import LiveError
from meshlab.provision.compare import read_completed_steps
from meshlab.provision.observed_state import ObservedState
from meshlab.provision.plan.key_recipient import KeyRecipient
from meshlab.provision.plan.machine_settings import DiskSettings
from meshlab.provision.plan.outcome import StepFailed
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.omni.inspection import InspectMachine, read_disks_at, read_uuid
from meshlab.provision.systems.talos import disks
from meshlab.provision.systems.talos.configuration import ApplyConfiguration
from meshlab.provision.systems.talos.identity import read_fingerprint

_THREADS = 16


def with_hardware(plan: Plan, observed: ObservedState) -> Plan:
    """Return the plan with the machines and the data disks that its approval names."""
    completed_steps = read_completed_steps(observed.journal)
    return replace(
        plan,
        key_recipients=read_key_recipients(plan, observed.context, completed_steps),
        formattable_disks=read_formattable_disks(plan, observed.context),
    )


def read_key_recipients(
    plan: Plan, context: OperationContext, completed_steps: Collection[str]
) -> tuple[KeyRecipient, ...] | None:
    """Return the unconfigured machines of a compared plan; None if it has no step that can install one on premises."""
    steps = [step for step in plan if _can_install(step)]
    if not steps or context.is_modelled:
        return None

    def is_new(step: Step) -> bool:
        if plan.actions[step.id] is Action.UNREACHABLE:
            return step.id not in completed_steps
        return plan.actions[step.id] in (Action.CREATE, Action.WAIT)

    def identify(step: Step) -> KeyRecipient:
        address = step.declaration.address
        read = read_uuid if plan.mode == "omni" else read_fingerprint
        return KeyRecipient(step.declaration.machine, address, read(context, address))

    with ThreadPoolExecutor(_THREADS, "identify") as pool:
        return tuple(pool.map(identify, filter(is_new, steps)))


def _can_install(step: Step) -> bool:
    has_operation = step.runs(ApplyConfiguration, InspectMachine)
    return has_operation and step.intent != "remove" and not step.declaration.launched_by


def read_formattable_disks(plan: Plan, context: OperationContext) -> dict[str, tuple[str, ...]]:
    """Return those disks by machine, for the machines on premises whose volumes a compared plan may configure.

    A real machine that cannot be read gets no disks, so the run stops if it finds one.
    """
    if context.is_modelled:
        return {}
    changes_omni = any(step.system == "omni" for step in plan.changes)
    machines: list[tuple[Step, DiskSettings]] = []
    for step in plan:
        if not _can_install(step):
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
