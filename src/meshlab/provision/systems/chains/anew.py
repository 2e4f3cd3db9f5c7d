"""Which chain nodes a plan lets begin anew, on a machine that is another one or has another disk, and for how long."""

from __future__ import annotations

from meshlab.model import Topology
from meshlab.model.profiles import PROFILES
from meshlab.model.units import duration
from meshlab.parameters import Parameters
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.systems.chains.pods import names

_WAYS = {
    name: (profile.resync_parameter, profile.resync_method)
    for name, profile in PROFILES.items()
    if profile.block_interval
}
"""By role: how long it takes from an empty disk to the tip, and the way that it takes."""


def begun_anew(plan: Plan, topology: Topology) -> list[str]:
    """Says of each chain node whose machine comes into a cluster that stands when it will be in step again."""
    if not _stands(plan, topology):
        return []
    known = Parameters.defaults()
    told = []
    for chain in topology.workloads:
        if chain.role not in _WAYS:
            continue
        quantity, way = _WAYS[chain.role]
        found = known[quantity]
        for name, machine in names(chain).items():
            if _comes(plan, machine):
                took = (
                    f"{duration(found.value.quantile(0.5))} ({duration(found.low)} to {duration(found.high)})"
                )
                told.append(
                    f"{name} keeps its data only if its old disk is now in {machine}; otherwise it resyncs in about"
                    f" {took}, {way}"
                )
    return told


def _comes(plan: Plan, machine: str) -> bool:
    """Whether a machine gets its configuration first now, or joins Omni."""
    news = {f"talos/{machine}-config": Action.CREATE, f"omni/{machine}-joined": Action.WAIT}
    return any(plan.actions.get(step) is action for step, action in news.items())


def _stands(plan: Plan, topology: Topology) -> bool:
    return any(
        plan.actions.get(step) in (Action.UNCHANGED, Action.ADOPT, Action.CHANGE)
        for master in topology.control_plane
        for step in (f"talos/{master.name}-config", f"omni/{master.name}-joined")
    )
