"""Faults of machines, their Node objects and their cloud. `injector` handles outages and link faults."""

import shutil
from functools import partial
from typing import Any

from meshlab.emulate.cluster import EmulatedCluster
from meshlab.emulate.faults.interface import (
    FaultRequest,
    InjectedFault,
    require_name,
    require_powered_machine,
)
from meshlab.emulate.kubernetes.client.client import KubeError
from meshlab.emulate.talos.request import LifecycleRequest
from meshlab.model import MeshlabError, Zone


async def reboot_machine(cluster: EmulatedCluster, request: FaultRequest) -> InjectedFault:
    """Reboot a machine gracefully."""
    name = require_name(request, "component")
    require_powered_machine(cluster, name).request(LifecycleRequest("reboot"))
    return InjectedFault((name,), f"{name} is rebooting")


async def wipe_data_disks(cluster: EmulatedCluster, request: FaultRequest) -> InjectedFault:
    """Power-cycle a machine and erase its data disks."""
    name = require_name(request, "component")
    machine = require_powered_machine(cluster, name)
    await set_power(cluster, name, powered=False)
    wipe_volumes(machine)
    await set_power(cluster, name, powered=True)
    return InjectedFault((name,), f"{name} lost the data of its pods")


def wipe_volumes(machine: Any) -> None:
    """Erase the volumes of a machine's pods."""
    # Talos prefixes the names of user volumes with "u-".
    for volume in machine.directory.glob("u-*"):
        shutil.rmtree(volume, ignore_errors=True)
        volume.mkdir(mode=0o700)


async def skew_clock(cluster: EmulatedCluster, request: FaultRequest) -> InjectedFault:
    """Make a machine report a clock offset. Its processes still use the host's clock."""
    name = require_name(request, "component")
    seconds = request.get("seconds")
    if not isinstance(seconds, int | float) or not abs(seconds) < 1e9:
        raise MeshlabError(f"the clock offset must be a number of seconds, got {seconds!r}")
    machine = require_powered_machine(cluster, name)

    async def set_offset(offset_s: float) -> None:
        machine.clock_ahead_s = offset_s

    await set_offset(float(seconds))
    return InjectedFault((name,), f"{name} reports clock skew until its next boot", partial(set_offset, 0.0))


async def cut_siderolink(cluster: EmulatedCluster, request: FaultRequest) -> InjectedFault:
    """Drop only the traffic of a machine's SideroLink tunnel to Omni."""
    name = require_name(request, "component")
    machine = require_powered_machine(cluster, name)
    if machine.hardware.uuid not in cluster.omni.machines:
        raise MeshlabError(f"{name} has not joined Omni; this fault needs `meshlab emulate up --omni`")

    async def set_cut(is_cut: bool) -> None:
        machine.tunnel_cut = is_cut

    await set_cut(True)
    return InjectedFault((name,), f"{name} has no tunnel to Omni", partial(set_cut, False))


async def delete_node(cluster: EmulatedCluster, request: FaultRequest) -> InjectedFault:
    """Delete a running machine's Node object. The kubelet recreates it on restart."""
    name = require_name(request, "component")
    machine = require_powered_machine(cluster, name)
    try:
        await cluster.hooks.delete_node(machine)
    except KubeError as error:
        raise MeshlabError(f"could not delete the Node object of {name}: {error}") from None

    async def undo() -> None:
        if machine.powered:
            await machine.restart_kubelet()

    return InjectedFault((name,), f"the Node object of {name} is deleted", undo)


async def exhaust_zone_capacity(cluster: EmulatedCluster, request: FaultRequest) -> InjectedFault:
    """Make instance launches and starts fail in a zone."""
    name = require_name(request, "component")
    if not isinstance(cluster.topology[name], Zone):
        raise MeshlabError(f"{name} is not an availability zone; only a zone can run out of capacity")
    cluster.cloud.faults.exhaust_capacity(name)

    async def undo() -> None:
        cluster.cloud.faults.restore_capacity(name)

    return InjectedFault((name,), f"{name} is out of EC2 capacity", undo)


async def set_api_fault_seed(cluster: EmulatedCluster, request: FaultRequest) -> InjectedFault:
    """Enable random API faults with a seed, or disable them with None. Healing does not affect this setting."""
    seed = request.get("seed")
    if seed is not None and type(seed) is not int:
        raise MeshlabError(f"the seed must be an integer, got {seed!r}")
    cluster.api_faults.reseed(seed)
    return InjectedFault(
        (), "API faults are off" if seed is None else f"random API faults are on (seed {seed})"
    )


async def set_power(cluster: EmulatedCluster, name: str, *, powered: bool) -> None:
    """Power a machine and its network links on or off."""
    cluster.network.power(name, powered)
    machine = cluster.site.machines.get(name)
    if machine is not None:
        await (machine.power_on() if powered else machine.power_off())
