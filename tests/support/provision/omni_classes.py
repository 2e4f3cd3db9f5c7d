"""Run Omni cluster steps against an emulated Omni with two joined machines."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

from fakes.omni_site import OmniSite, start_omni_site
from fakes.talos_site import call
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.plan.step import Step
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.results import MachineResult
from meshlab.provision.systems.session import open_context

SUBNET = 79


def make_omni_cluster_step(cluster: Topology, target: Target, *names: str) -> Step:
    """Return the step that creates the Omni cluster, reduced to the named machines."""
    step = plan_bringup(cluster, target, mode="omni", compare_live=False)["omni/cluster"]
    subset = {
        key: {name: value for name, value in step.settings[key].items() if name in names}
        for key in ("nodes", "joined_by", "classes")
        if key in step.settings
    }
    if "worker-1" in names:
        subset["nodes"]["worker-1"] |= {"install_disk": "/dev/nvme0n1"}
    return replace(step, settings={**step.settings, **subset})


def run_with_omni(
    folder: Path, target: Target, scenario: Callable[[OmniSite, OperationContext], None]
) -> None:
    """Call `scenario` with a context in which both machines have joined Omni."""

    def run_in_context(omni: OmniSite) -> None:
        join_results = {
            f"omni/{machine.name}-joined": MachineResult(uuid=machine.hardware.uuid)
            for machine in (omni.master, omni.worker)
        }
        with open_context(omni.configure_target(target), "hybrid") as context:
            scenario(omni, context.with_changes(results=join_results))

    async def run_emulator() -> None:
        async with start_omni_site(folder, SUBNET) as omni:
            await call(run_in_context, omni)

    asyncio.run(run_emulator())
