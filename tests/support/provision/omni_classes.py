"""Run Omni cluster steps against an emulated Omni with two joined machines."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

from fakes.omni_site import Joined, joined
from fakes.talos_site import call
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.plan.step import Step
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.session import opened

SUBNET = 79


def asking_for(cluster: Topology, target: Target, *names: str) -> Step:
    """Return the step that creates the Omni cluster, reduced to the named machines."""
    step = plan_bringup(cluster, target, mode="omni", looked=False)["omni/cluster"]
    subset = {
        key: {name: value for name, value in step.settings[key].items() if name in names}
        for key in ("nodes", "joined_by", "classes")
        if key in step.settings
    }
    if "worker-1" in names:
        subset["nodes"]["worker-1"] |= {"install_disk": "/dev/nvme0n1"}
    return replace(step, settings={**step.settings, **subset})


def told(folder: Path, target: Target, story: Callable[[Joined, Context], None]) -> None:
    """Call `scenario` with a context in which both machines have joined Omni."""

    def run_in_context(here: Joined) -> None:
        join_results = {
            f"omni/{machine.name}-joined": {"uuid": machine.hardware.uuid}
            for machine in (here.master, here.worker)
        }
        with opened(here.led_to(target), "hybrid") as context:
            story(here, context.within(results=join_results))

    async def run_emulator() -> None:
        async with joined(folder, SUBNET) as omni:
            await call(run_in_context, omni)

    asyncio.run(run_emulator())
