"""Inject a data disk failure into the emulated cluster: the machine keeps running, but its pods lose their
local volumes.
"""

import asyncio
from contextlib import suppress
from dataclasses import replace

from meshlab.emulate.cluster import EmulatedCluster
from meshlab.emulate.faults.interface import (
    FaultRequest,
    InjectedFault,
    require_name,
    require_powered_machine,
)
from meshlab.emulate.faults.machines import wipe_volumes
from meshlab.emulate.faults.processes import get_component_process
from meshlab.emulate.processes.tasks import cancel_and_wait, repeat_forever
from meshlab.emulate.talos.status_resources import publish_disks
from meshlab.live.talos import resources
from meshlab.model import MeshlabError


async def remove_data_disks(cluster: EmulatedCluster, request: FaultRequest) -> InjectedFault:
    """Remove a machine's data disks. Healing replaces them with empty ones."""
    name = require_name(request, "component")
    machine = require_powered_machine(cluster, name)
    original_hardware = machine.hardware
    # The first disk is the system disk.
    if len(original_hardware.disks) < 2:
        raise MeshlabError(
            f"{name} has no data disk; `meshlab emulate lose-disk {name}` wipes the data of its pods"
        )
    affected_workloads = [
        spec.name for spec in cluster.topology.workloads if spec.volume == "local" and name in spec.machines
    ]

    async def kill() -> None:
        for workload in affected_workloads:
            with suppress(MeshlabError):  # The workload may not be running.
                await cluster.processes.kill(get_component_process(cluster, workload, name).name)

    machine.hardware = replace(original_hardware, disks=original_hardware.disks[:1])
    for disk in original_hardware.disks[1:]:
        machine.store.remove(resources.DISK, disk.name)
    await kill()
    kill_task = asyncio.create_task(repeat_forever(kill), name=f"no data disk in {name}")

    async def undo() -> None:
        await cancel_and_wait(kill_task)
        await kill()
        wipe_volumes(machine)
        machine.hardware = original_hardware
        if machine.powered:
            publish_disks(machine)

    return InjectedFault((name,), f"{name} has lost its data disk", undo)
