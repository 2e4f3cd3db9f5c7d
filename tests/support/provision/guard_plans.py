"""Steps, plans and clusters for quorum guard tests."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

from fakes.fake_operations import make_plan, make_step
from meshlab.model import Machine, State, Topology
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Effect, Step


def make_reboot_step(
    fake_cloud: Path, *machines: str, needs: tuple[str, ...] = (), **step_fields: object
) -> Step:
    effects = tuple(Effect(machine, during=State.BOOTING) for machine in machines)
    return make_step(
        fake_cloud, "reboot " + "+".join(machines), "named", *needs, effects=effects, **step_fields
    )


def make_maintenance_plan(*steps: Step) -> Plan:
    return make_plan(*steps, purpose="maintenance")


def with_five_voters(cluster: Topology) -> Topology:
    first = cluster.machine("master-1")
    names = [f"master-{n}" for n in range(1, 6)]
    for name in names[3:]:
        extra: Machine = replace(first, name=name)
        cluster = cluster.with_component(extra)
    for group in cluster.raft_groups:
        cluster = cluster.with_component(replace(group, voters=tuple(names)))
    return cluster
