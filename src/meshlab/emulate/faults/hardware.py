"""Swap an emulated bare-metal server for another one, as an operator does after a hardware failure."""

import asyncio
import shutil

from meshlab.emulate.cluster import EmulatedCluster
from meshlab.emulate.faults.interface import FaultRequest, InjectedFault, require_name
from meshlab.emulate.faults.machines import set_power
from meshlab.emulate.talos.machine import Machine
from meshlab.model import MeshlabError

_BOOT_POLLS, _POLL_S = 200, 0.2
"""Together shorter than the timeout of a call to the supervisor."""


async def replace_hardware(cluster: EmulatedCluster, request: FaultRequest) -> InjectedFault:
    """Put a new server with empty disks at the address of one that is powered off, and wait until it has booted."""
    name = require_name(request, "component")
    old = cluster.site.machines.get(cluster.topology.machine(name).name)
    if old is None or old.hardware.instance_id:
        raise MeshlabError(f"{name} is an EC2 instance: `meshlab apply` replaces one that was terminated")
    if old.powered:
        raise MeshlabError(f"{name} is running: only a machine that is powered off can be replaced")
    hardware = old.hardware.with_identity(old.hardware.uuid)
    shutil.rmtree(old.directory, ignore_errors=True)
    machine = Machine(hardware, cluster.site, old.directory)  # It takes the old one's place in the site.
    await set_power(cluster, name, powered=True)
    joins_omni = any(argument.startswith("siderolink.api=") for argument in hardware.kernel_arguments)
    for _ in range(_BOOT_POLLS):
        if machine.stage == "maintenance" and (hardware.uuid in cluster.omni.machines or not joins_omni):
            return InjectedFault((name,), f"{name} is a new server with empty disks")
        await asyncio.sleep(_POLL_S)
    raise MeshlabError(f"the new {name} has not booted yet; `meshlab emulate status` shows it")
