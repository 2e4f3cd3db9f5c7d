"""Model the planned restarts of blockchain nodes as basic events of a fault tree.

"X planned restart (C)" means that the replica of chain C on machine X is restarting or catching up afterwards.
Replicas restart one at a time, so a formula never lets two of these events add up to an outage.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from meshlab.availability.trees.chain_recovery import extend_repairs
from meshlab.availability.trees.formula import Formula, Works, all_of, any_of, at_least
from meshlab.model import Distribution, Reliability
from meshlab.parameters import Parameters

if TYPE_CHECKING:
    from meshlab.model import Topology, Workload

_LABEL = "planned restart"


def restart_event(machine: str, chain: Workload) -> str:
    """Return the name of the event. It contains spaces, so it is never the name of a component."""
    return f"{machine} {_LABEL} ({chain.name})"


def is_restart(event: str) -> bool:
    """Return whether an event is a planned restart."""
    return f" {_LABEL} (" in event


def list_restart_suffixes(topology: Topology) -> list[str]:
    """Return what follows a machine's name in the names of its restart events."""
    return [restart_event("", chain).strip() for chain in topology.workloads if chain.planned_restarts]


def collect_restarts(topology: Topology) -> dict[str, Reliability]:
    """Return how often each event occurs, and how long it takes until the replica is in sync again."""
    return {
        restart_event(machine, chain): Reliability(chain.planned_restarts, estimate_restart(topology, chain))
        for chain in topology.workloads
        if chain.planned_restarts
        for machine in chain.machines
    }


def estimate_restart(topology: Topology, chain: Workload) -> Distribution:
    """Return the seconds from the stop of a replica until it is in sync again."""
    restart = Reliability(chain.planned_restarts, Parameters.defaults().distribution("pod.restart"))
    extended = extend_repairs(topology.with_component(replace(chain, reliability=restart)), chain.name)
    return extended.get(chain.name, restart).repair


def ready_despite_restarts(chain: Workload, count: int, replicas: Sequence[tuple[str, Formula]]) -> Formula:
    """Return the condition that `count` replicas are ready. `replicas` pairs machines with their conditions.

    Either there is a spare replica, or none of those that are needed is restarting.
    """
    ready = (all_of([condition, Works(restart_event(machine, chain))]) for machine, condition in replicas)
    if count >= len(replicas):
        return at_least(count, ready)
    return any_of([at_least(count + 1, (condition for _, condition in replicas)), at_least(count, ready)])
