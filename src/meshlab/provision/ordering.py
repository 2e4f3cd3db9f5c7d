"""Order a bring-up so that nothing is billed until the on-premises machines have passed inspection."""

from collections.abc import Collection
from dataclasses import replace

from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.plan.phases import prepares_machines
from meshlab.provision.plan.step import Step
from meshlab.provision.plan.traits import Trait


def order_free_steps_first(builder: PlanBuilder, completed_steps: Collection[str]) -> list[Step]:
    """Return the builder's steps with dependencies that delay AWS charges.

    AWS steps wait for the check of the Omni account. Billed steps also wait for the machine inspections. Every
    AWS step other than the network is treated as billed.

    Parameters
    ----------
    completed_steps
        The steps that have completed since the cluster was last destroyed. A machine that is already a member is
        not awaited: an outage on premises must not block the replacement of a control-plane instance.
    """
    uses_omni = builder.mode == "omni"
    inspections = _list_pending_inspections(builder, completed_steps)
    account_steps = ("omni/account",) if uses_omni else ()
    clients = builder.target.clients
    # With only an AWS client bound, the free network can still be created step by step.
    has_aws_without_omni = clients is not None and clients.aws is not None and clients.omni is None
    network_dependencies = () if has_aws_without_omni else account_steps

    def add_dependencies(step: Step) -> Step:
        if step.system != "aws" or Trait.CHECKS_ACCOUNT in step.declaration.traits:
            return step
        # Depend on each step directly. An intermediate step whose result already exists would complete early.
        is_free = Trait.FREE_ON_AWS in step.declaration.traits
        dependencies = network_dependencies if is_free else (*account_steps, *inspections)
        return replace(step, needs=tuple(dict.fromkeys((*step.needs, *dependencies))))

    def rank_step(step: Step) -> int:
        """Put the free steps first, and the inspections next. An interactive run executes the steps in list order."""
        if Trait.FREE_ON_AWS in step.declaration.traits or step.id in network_dependencies:
            return 0
        return 1 if prepares_machines(step) else 2

    return sorted(map(add_dependencies, builder.steps), key=rank_step)


def _list_pending_inspections(builder: PlanBuilder, completed_steps: Collection[str]) -> list[str]:
    """Return the ids of the steps that inspect the on-premises machines which are not members yet."""
    has_etcd = "talos/etcd-voters" in completed_steps
    inspections = []
    for machine in builder.topology.machines:
        if builder.mode == "omni":
            inspection, join = f"omni/{machine.name}-inspected", f"omni/{machine.name}-joined"
        else:
            inspection, join = f"talos/{machine.name}-waits", f"talos/{machine.name}-config"
        is_member = has_etcd and join in completed_steps
        if machine not in builder.cloud_machines and not is_member:
            inspections.append(inspection)
    return inspections
