"""Faults of machines, their Node objects and their cloud. `injector` handles outages and link faults."""

from __future__ import annotations

import shutil
from functools import partial
from typing import Any

from meshlab.emulate.cluster import World
from meshlab.emulate.faults.interface import Asked, Struck, named, powered
from meshlab.emulate.kubernetes.client.client import KubeError
from meshlab.emulate.talos.request import Request
from meshlab.model import MeshlabError, Zone


async def restarts(world: World, asked: Asked) -> Struck:
    """Reboot a machine gracefully."""
    name = named(asked, "component")
    powered(world, name).request(Request("reboot"))
    return Struck((name,), f"{name} is rebooting")


async def loses_disk(world: World, asked: Asked) -> Struck:
    """Power-cycle a machine and erase its data disks."""
    name = named(asked, "component")
    machine = powered(world, name)
    await power(world, name, on=False)
    wipe_volumes(machine)
    await power(world, name, on=True)
    return Struck((name,), f"{name} lost the data of its pods")


def wipe_volumes(machine: Any) -> None:
    """Erase the volumes of a machine's pods."""
    for volume in machine.directory.glob("u-*"):
        shutil.rmtree(volume, ignore_errors=True)
        volume.mkdir(mode=0o700)


async def skewed(world: World, asked: Asked) -> Struck:
    """Make a machine report a clock offset. Its processes still use the host's clock."""
    name = named(asked, "component")
    seconds = asked.get("seconds")
    if not isinstance(seconds, int | float) or not abs(seconds) < 1e9:
        raise MeshlabError(f"the clock offset must be a number of seconds, got {seconds!r}")
    machine = powered(world, name)

    async def set_offset(by: float) -> None:
        machine.clock_ahead_s = by

    await set_offset(float(seconds))
    return Struck((name,), f"{name} reports clock skew until its next boot", partial(set_offset, 0.0))


async def loses_omni(world: World, asked: Asked) -> Struck:
    """Drop only the traffic of a machine's SideroLink tunnel to Omni."""
    name = named(asked, "component")
    machine = powered(world, name)
    if machine.hardware.uuid not in world.omni.machines:
        raise MeshlabError(f"{name} has not joined Omni; this fault needs `meshlab emulate up --omni`")

    async def set_cut(now: bool) -> None:
        machine.tunnel_cut = now

    await set_cut(True)
    return Struck((name,), f"{name} has no tunnel to Omni", partial(set_cut, False))


async def loses_node(world: World, asked: Asked) -> Struck:
    """Delete a running machine's Node object. The kubelet recreates it on restart."""
    name = named(asked, "component")
    machine = powered(world, name)
    try:
        await world.hooks.delete_node(machine)
    except KubeError as error:
        raise MeshlabError(f"could not delete the Node object of {name}: {error}") from None

    async def undo() -> None:
        if machine.powered:
            await machine.restart_kubelet()

    return Struck((name,), f"the Node object of {name} is deleted", undo)


async def no_capacity(world: World, asked: Asked) -> Struck:
    """Make instance launches and starts fail in a zone."""
    name = named(asked, "component")
    if not isinstance(world.topology[name], Zone):
        raise MeshlabError(f"{name} is not an availability zone; only a zone can run out of capacity")
    world.cloud.faults.insufficient_capacity(name)

    async def undo() -> None:
        world.cloud.faults.enough_capacity(name)

    return Struck((name,), f"{name} is out of EC2 capacity", undo)


async def weather(world: World, asked: Asked) -> Struck:
    """Enable random API faults with a seed, or disable them with None. Healing does not affect this setting."""
    seed = asked.get("seed")
    if seed is not None and type(seed) is not int:
        raise MeshlabError(f"the seed must be an integer, got {seed!r}")
    world.weather.change(seed)
    return Struck((), "API faults are off" if seed is None else f"random API faults are on (seed {seed})")


async def power(world: World, name: str, *, on: bool) -> None:
    """Power a machine and its network links on or off."""
    world.fabric.power(name, on)
    machine = world.site.machines.get(name)
    if machine is not None:
        await (machine.power_on() if on else machine.power_off())
