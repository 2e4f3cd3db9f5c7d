"""Warn that a blockchain node may have to resync after its machine or disk is replaced, and estimate how long."""

from __future__ import annotations

from meshlab.model import Topology
from meshlab.model.profiles import CHAINS
from meshlab.model.units import humanize_duration
from meshlab.parameters import Parameters
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.systems.chains.pods import get_machines_by_stateful_set


def describe_resyncs(plan: Plan, topology: Topology) -> list[str]:
    """Return a resync warning for each chain node whose machine joins an existing cluster."""
    if not _has_existing_control_plane(plan, topology):
        return []
    parameters = Parameters.defaults()
    warnings = []
    for chain in topology.workloads:
        if chain.role not in CHAINS:
            continue
        method = CHAINS[chain.role].resync_method
        sync_time = parameters[CHAINS[chain.role].resync_parameter]
        for name, machine in get_machines_by_stateful_set(chain).items():
            if _is_joining(plan, machine):
                median = humanize_duration(sync_time.value.quantile(0.5))
                estimate = (
                    f"{median} ({humanize_duration(sync_time.low)} to {humanize_duration(sync_time.high)})"
                )
                warnings.append(
                    f"{name} keeps its data only if its old disk is now in {machine}; otherwise it resyncs in about"
                    f" {estimate}, {method}"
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
