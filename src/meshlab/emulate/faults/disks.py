"""Data disk failure: the machine keeps running, but its pods lose their local volumes."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from dataclasses import replace

from meshlab.emulate.cluster import World
from meshlab.emulate.faults.interface import Asked, Struck, named, powered
from meshlab.emulate.faults.machines import wipe_volumes
from meshlab.emulate.faults.processes import child_of
from meshlab.emulate.processes.tasks import again_and_again, end
from meshlab.emulate.talos.facts import publish_disks
from meshlab.live.talos import resources
from meshlab.model import MeshlabError


async def pulled(world: World, asked: Asked) -> Struck:
    """Remove a machine's data disks. Healing replaces them with empty ones."""
    name = named(asked, "component")
    machine = powered(world, name)
    original_hardware = machine.hardware
    if len(original_hardware.disks) < 2:
        raise MeshlabError(
            f"{name} has no data disk; `meshlab emulate lose-disk {name}` wipes the data of its pods"
        )
    affected_workloads = [
        spec.name for spec in world.topology.workloads if spec.volume == "local" and name in spec.machines
    ]

    async def kill() -> None:
        for workload in affected_workloads:
            with suppress(MeshlabError):  # The workload may not be running.
                await world.processes.kill(child_of(world, workload, name).name)

    machine.hardware = replace(original_hardware, disks=original_hardware.disks[:1])
    for disk in original_hardware.disks[1:]:
        machine.store.remove(resources.DISK, disk.name)
    await kill()
    kill_task = asyncio.create_task(again_and_again(kill), name=f"no data disk in {name}")

    async def undo() -> None:
        await end(kill_task)
        await kill()
        wipe_volumes(machine)
        machine.hardware = original_hardware
        if machine.powered:
            publish_disks(machine)

    return Struck((name,), f"{name} has lost its data disk", undo)
