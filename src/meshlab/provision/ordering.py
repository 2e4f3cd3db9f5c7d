"""Order a bring-up so that nothing is billed until the on-premises machines have passed inspection."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace

from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.plan.phases import AWS_NETWORK, prepares_machines
from meshlab.provision.plan.step import Step


def order_free_steps_first(draft: PlanBuilder, settled: Collection[str]) -> list[Step]:
    """Return the draft's steps, with AWS waiting for Omni's account and billed steps for the inspections.

    Every AWS step other than the network is treated as billed.

    Parameters
    ----------
    settled
        The steps that have completed since the cluster was last destroyed. A machine that is already a member is not
        awaited: an outage on premises must not block the replacement of a control-plane instance.
    """
    omni = draft.mode == "omni"
    inspected, added = (
        ("omni/{}-inspected", "omni/{}-joined") if omni else ("talos/{}-waits", "talos/{}-config")
    )
    inspections = tuple(
        inspected.format(machine.name)
        for machine in draft.topology.machines
        if machine not in draft.cloud_machines
        and not ("talos/etcd-voters" in settled and added.format(machine.name) in settled)
    )
    account = ("omni/account",) if omni else ()
    clients = draft.target.clients
    # With only an AWS client bound, the free network can still be created step by step.
    network_gates = (
        () if clients is not None and clients.aws is not None and clients.omni is None else account
    )

    def add_gates(step: Step) -> Step:
        if step.system != "aws" or step.operation == "aws.preflight":
            return step
        # Direct edges: a step that is found in place completes early, and so holds nothing back.
        gates = network_gates if step.operation in AWS_NETWORK else (*account, *inspections)
        return replace(step, needs=tuple(dict.fromkeys((*step.needs, *gates))))

    def rank_step(step: Step) -> int:
        """The listed order is the one in which a run is stepped through."""
        if step.operation in AWS_NETWORK or step.id in network_gates:
            return 0
        return 1 if prepares_machines(step) else 2

    return sorted(map(add_gates, draft.steps), key=rank_step)
