"""Steps, plans and clusters for quorum guard tests."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

from fakes.fake_world import plan_of, step
from meshlab.model import Machine, State, Topology
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Effect, Step


def reboot(world: Path, *machines: str, needs: tuple[str, ...] = (), **more: object) -> Step:
    effects = tuple(Effect(machine, during=State.BOOTING) for machine in machines)
    return step(world, "reboot " + "+".join(machines), "named", *needs, effects=effects, **more)


def maintenance(*steps: Step) -> Plan:
    return plan_of(*steps, purpose="maintenance")


def five_masters(cluster: Topology) -> Topology:
    first = cluster.machine("master-1")
    names = [f"master-{n}" for n in range(1, 6)]
    for name in names[3:]:
        extra: Machine = replace(first, name=name)
        cluster = cluster.with_component(extra)
    for group in cluster.raft_groups:
        cluster = cluster.with_component(replace(group, voters=tuple(names)))
    return cluster
