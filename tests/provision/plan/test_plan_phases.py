"""Grouping a plan's steps into phases."""

from __future__ import annotations

from dataclasses import replace
from itertools import groupby
from pathlib import Path

import pytest

from fakes.fake_operations import make_plan, make_step
from meshlab.live.target import Target
from meshlab.model.spec import reference
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.plan.builder import Mode
from meshlab.provision.plan.phases import phases


@pytest.mark.parametrize("mode", ["omni", "direct"])
def test_a_bring_up_passes_through_each_phase_once(mode: Mode, tmp_path: Path) -> None:
    plan = plan_bringup(reference(), Target.for_loopback(tmp_path), mode, compare_live=False)

    phase_by_step = phases(plan, reference())

    assert list(phase_by_step) == [planned_step.id for planned_step in plan]
    assert [name for name, _ in groupby(phase_by_step.values())] == [
        *(["Account checks"] if mode == "omni" else []),
        "AWS infrastructure",
        "Machines",
        "Talos and etcd",
        "Kubernetes",
        "Vault",
        "Workloads",
        "Verification",
    ]


def test_maintenance_phase_uses_longest_machine_name(tmp_path: Path) -> None:
    cluster = reference()
    cluster = cluster.with_component(
        replace(cluster.machine("worker-1"), name="big-worker-1", address="10.40.0.99")
    )
    ids = ("talos/reboot-worker-1", "talos/reboot-big-worker-1", "vault/voters")
    plan = make_plan(*(make_step(tmp_path, name, "named") for name in ids), purpose="maintenance")

    assert list(phases(plan, cluster).values()) == ["Machine worker-1", "Machine big-worker-1", "Vault"]
