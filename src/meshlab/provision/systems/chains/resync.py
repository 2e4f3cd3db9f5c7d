"""Warn that a blockchain node may have to resync after its machine or disk is replaced, and estimate how long."""

from __future__ import annotations

from meshlab.live.chains import get_pinned_machine
from meshlab.model import Topology
from meshlab.model.profiles import CHAINS
from meshlab.model.profiles.deployment import ROLE_LABEL
from meshlab.model.units import humanize_duration
from meshlab.parameters import Parameters
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.systems.chains.rollout import applies_replica


def describe_resyncs(plan: Plan, topology: Topology) -> list[str]:
    """Return a resync warning for each chain node whose machine joins an existing cluster."""
    if not _has_existing_control_plane(plan, topology):
        return []
    parameters = Parameters.defaults()
    warnings = []
    for step in plan:
        if not applies_replica(step):
            continue
        stateful_set = step.settings["manifest"]
        machine = get_pinned_machine(stateful_set["spec"]["template"]["spec"])
        if not _is_joining(plan, machine):
            continue
        chain = CHAINS[stateful_set["metadata"]["labels"][ROLE_LABEL]]
        sync_time = parameters[chain.resync_parameter]
        median = humanize_duration(sync_time.value.quantile(0.5))
        estimate = f"{median} ({humanize_duration(sync_time.low)} to {humanize_duration(sync_time.high)})"
        warnings.append(
            f"{step.settings['replica']} keeps its data only if its old disk is now in {machine}; otherwise it resyncs"
            f" in about {estimate}, {chain.resync_method}"
        )
    return warnings


def _is_joining(plan: Plan, machine: str) -> bool:
    """Return whether the plan configures a machine for the first time, or waits for it to join Omni."""
    join_actions = {f"talos/{machine}-config": Action.CREATE, f"omni/{machine}-joined": Action.WAIT}
    return any(plan.actions.get(step) is action for step, action in join_actions.items())


def _has_existing_control_plane(plan: Plan, topology: Topology) -> bool:
    return any(
        plan.actions.get(step) in (Action.UNCHANGED, Action.ADOPT, Action.CHANGE)
        for node in topology.control_plane
        for step in (f"talos/{node.name}-config", f"omni/{node.name}-joined")
    )
