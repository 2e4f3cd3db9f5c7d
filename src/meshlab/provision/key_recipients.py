"""Identify the machines that a plan would install, so that its approval covers them and no others.

Only machines on premises are listed. An EC2 instance is identified through its console or its instance ID.
"""

from collections.abc import Collection
from concurrent.futures import ThreadPoolExecutor

from meshlab.provision.plan.key_recipient import KeyRecipient
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.omni.inspection import InspectMachine, read_uuid
from meshlab.provision.systems.talos.configuration import ApplyConfiguration
from meshlab.provision.systems.talos.identity import read_fingerprint

_THREADS = 16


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
