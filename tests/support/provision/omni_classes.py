"""Helpers that test_omni_classes.py shares with other tests."""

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
    """The step that asks Omni for a cluster of some of its machines."""
    step = plan_bringup(cluster, target, mode="omni", looked=False)["omni/cluster"]
    kept = {
        key: {name: value for name, value in step.settings[key].items() if name in names}
        for key in ("nodes", "joined_by", "classes")
        if key in step.settings
    }
    if "worker-1" in names:
        kept["nodes"]["worker-1"] |= {"install_disk": "/dev/nvme0n1"}
    return replace(step, settings={**step.settings, **kept})


def told(folder: Path, target: Target, story: Callable[[Joined, Context], None]) -> None:
    def knowing(here: Joined) -> None:
        found = {f"omni/{one.name}-joined": {"uuid": one.hardware.uuid} for one in (here.master, here.worker)}
        with opened(here.led_to(target), "hybrid") as context:
            story(here, context.within(results=found))

    async def around() -> None:
        async with joined(folder, SUBNET) as here:
            await call(knowing, here)

    asyncio.run(around())
