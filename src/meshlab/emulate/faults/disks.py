"""A data disk that falls off its bus: the machine lives, and its pods have nowhere to write."""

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
    """Takes the data disks of a machine away; when that is healed, empty ones are in their place."""
    name = named(asked, "component")
    machine = powered(world, name)
    whole = machine.hardware
    if len(whole.disks) < 2:
        raise MeshlabError(
            f"{name} has no data disk; `meshlab emulate lose-disk {name}` wipes the data of its pods"
        )
    users = [one.name for one in world.topology.workloads if one.volume == "local" and name in one.machines]

    async def kill() -> None:
        for workload in users:
            with suppress(MeshlabError):  # none runs just now
                await world.processes.kill(child_of(world, workload, name).name)

    machine.hardware = replace(whole, disks=whole.disks[:1])
    for disk in whole.disks[1:]:
        machine.store.remove(resources.DISK, disk.name)
    await kill()
    ending = asyncio.create_task(again_and_again(kill), name=f"no data disk in {name}")

    async def undo() -> None:
        await end(ending)
        await kill()
        wipe_volumes(machine)
        machine.hardware = whole
        if machine.powered:
            publish_disks(machine)

    return Struck((name,), f"{name} has lost its data disk", undo)
