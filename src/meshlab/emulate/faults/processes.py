"""Faults of single processes on machines that live: they end, hang, or meet a bad disk."""

from __future__ import annotations

import asyncio
import contextlib
import shutil
import signal
from functools import partial
from typing import Any

from meshlab.emulate.cluster import World
from meshlab.emulate.faults.interface import Asked, Struck, named, powered, refuse
from meshlab.emulate.pods.pod_spec import Kind
from meshlab.emulate.processes.processes import Child
from meshlab.emulate.processes.tasks import again_and_again, end
from meshlab.model import MeshlabError, RaftGroup
from meshlab.model.components import Service, Workload
from meshlab.simulate.scenario.kinds.interface import KUBELET, process_name
from meshlab.simulate.scenario.kinds.processes import no_process
from meshlab.simulate.scenario.kinds.table import KINDS

NO_ROOM = "error=ENOSPC"
ATTACHED_S = 0.5
"""A tracer that may not attach has ended by then."""
PERIOD_S, QUOTA_S = 0.1, 0.002
"""The period of Linux' ``cpu.max``, and how long a throttled process runs in each: a limit of 20m."""


async def ends(world: World, asked: Asked) -> Struck:
    """Ends one process; one that fails is ended again whenever it is started."""
    key = component, machine = named(asked, "component"), named(asked, "machine")
    text = f"{process_name(*key)} was killed"
    for_good = asked["fault"] == "fail"
    if component == KUBELET:
        host = powered(world, machine)
        if host.services.get(KUBELET) is None:
            raise MeshlabError(f"no kubelet runs on {machine}: Talos has no configuration yet")
        kill = partial(_end_kubelet, world, host)
        start = partial(_start_kubelet, host)
    elif _within_the_supervisor(world, component, machine):
        host = powered(world, machine)
        kill = partial(end_api_server, world, host)
        start = partial(start_api_server, world, host)
    else:
        kill = partial(world.processes.kill, child_of(world, *key).name)
        start = partial(asyncio.sleep, 0)
    await kill()
    if not for_good:
        await start()
        return Struck(key, text)
    text += " and is crash-looping"
    ending = asyncio.create_task(again_and_again(kill), name=text)

    async def undo() -> None:
        await end(ending)
        await start()

    return Struck(key, text, undo)


async def all_end(world: World, asked: Asked) -> Struck:
    """Ends the processes of a component wherever they run, and again whenever they are started."""
    name = named(asked, "component")
    struck = []
    refusals = []
    for machine in world.topology.machines:
        if no_process(name, machine.name, world.topology) is None:
            try:
                struck.append(await ends(world, {**asked, "machine": machine.name}))
            except MeshlabError as error:
                refusals.append(str(error))
    if not struck:
        raise MeshlabError("; ".join(refusals) or f"{name} has no process to kill")

    async def undo() -> None:
        await asyncio.gather(*(one.undo() for one in struck if one.undo))

    where = ", ".join(one.components[1] for one in struck)
    return Struck((name,), f"{name} was killed on {where} and is crash-looping", undo)


async def throttled(world: World, asked: Asked) -> Struck:
    """Lets one process stand still for most of each period, as the kernel does to one at its limit of processor."""
    key = named(asked, "component"), named(asked, "machine")
    child = child_of(world, *key)

    async def one_period() -> None:
        await tell(world, [child], signal.SIGSTOP)
        await asyncio.sleep(PERIOD_S - QUOTA_S)
        await tell(world, [child], signal.SIGCONT)

    text = f"{process_name(*key)} is CPU-throttled"
    throttling = asyncio.create_task(again_and_again(one_period, QUOTA_S), name=text)

    async def undo() -> None:
        await end(throttling)
        await tell(world, [child], signal.SIGCONT)

    return Struck(key, text, undo)


async def hangs(world: World, asked: Asked) -> Struck:
    """Stops one process where it stands: its connections stay open, and silent."""
    key = named(asked, "component"), named(asked, "machine")
    child = child_of(world, *key)
    await world.processes.pause(child.name)
    return Struck(key, f"{process_name(*key)} hangs", partial(tell, world, [child], signal.SIGCONT))


async def is_no_peer(world: World, asked: Asked) -> Struck:
    """Notes a Vault that was taken out of its group. Healed, it starts without its data: it joins, and is sealed."""
    name = named(asked, "component")
    server = next((one for _, one in world.pods.containers(name) if one.kind is Kind.VAULT), None)
    if server is None:
        raise MeshlabError(f"no Vault runs on {name}")

    async def undo() -> None:
        for _, place in server.mounted():
            if (place / "vault.db").exists():
                shutil.rmtree(place / "raft", ignore_errors=True)
                (place / "vault.db").unlink()
        await world.processes.kill(server.process_name)

    return Struck((name,), f"Vault on {name} was removed from its Raft peers", undo)


async def stalls(world: World, asked: Asked) -> Struck:
    """Lets every sync of a machine's etcd wait, and all else of it go on."""
    name = named(asked, "component")
    await _trace(world, name, "delay_enter=1000s")
    return Struck((name,), f"the etcd disk on {name} is stalled", partial(_untrace, world, name))


async def has_no_room(world: World, asked: Asked) -> Struck:
    """Lets every sync of a machine's etcd fail as on a full disk: it ends, and does whenever it is started."""
    name = named(asked, "component")
    await _trace(world, name, NO_ROOM)

    async def trace_anew() -> None:
        with contextlib.suppress(MeshlabError):  # it is traced still, or none runs just now
            await _trace(world, name, NO_ROOM)

    tracing = asyncio.create_task(again_and_again(trace_anew), name=f"full disk of {name}")

    async def undo() -> None:
        await end(tracing)
        await _untrace(world, name)

    return Struck((name,), f"the etcd disk on {name} is full", undo)


async def _trace(world: World, name: str, how: str) -> None:
    """Lets strace do something to every sync of a machine's etcd."""
    child = etcd_of(world, name)
    strace = shutil.which("strace")
    if strace is None:
        raise MeshlabError("disk faults need strace, which is not on PATH: install it")
    if (tracer := world.processes.get(f"disk-{name}")) is not None and tracer.running:
        raise MeshlabError(f"{name} already has a disk fault; clear it with `meshlab emulate heal`")
    calls = "fsync,fdatasync"
    log = world.state / f"disk-{name}.log"
    argv = [strace, "-f", "-qq", "-o", "/dev/null", f"--trace={calls}", f"--inject={calls}:{how}"]
    started = await world.processes.spawn(f"disk-{name}", [*argv, "-p", str(child.pid)], log=log)
    with contextlib.suppress(TimeoutError):
        if await asyncio.wait_for(started.wait(), ATTACHED_S):
            raise MeshlabError(
                f"strace cannot attach to etcd on this system: {log.read_text().strip()[-200:]}"
            )


async def _untrace(world: World, name: str) -> None:
    await world.processes.terminate(f"disk-{name}")


async def halts(world: World, asked: Asked) -> Struck:
    """Lets the network of a chain make no blocks; its nodes are well."""
    name = named(asked, "component")
    refuse(KINDS["halt"].objection(world.topology[name], world.topology))
    chain = world.topology.workload(name)
    nodes = [child_of(world, name, machine) for machine in chain.machines[: chain.replicas]]
    await tell(world, nodes, signal.SIGUSR1)
    return Struck((name,), f"the {name} blockchain is halted", partial(tell, world, nodes, signal.SIGUSR2))


async def tell(world: World, children: list[Child], signum: int) -> None:
    """Sends a signal to those of some processes that still run."""
    for child in children:
        if child.running:
            world.processes.send(child.name, signum)


def etcd_of(world: World, machine: str) -> Child:
    """The etcd process of a machine, whatever the spec calls the raft group."""
    names = (group.name for group in world.topology.raft_groups if group.engine == "etcd")
    return child_of(world, next(names, "etcd"), machine)


def child_of(world: World, component: str, machine: str) -> Child:
    """Gives what runs of a component on a machine."""
    topology = world.topology
    found = topology[component]
    _ = topology.machine(machine)
    refuse(no_process(component, machine, topology))
    if isinstance(found, RaftGroup) and found.engine == "etcd":
        name = f"etcd-{machine}"
    elif isinstance(found, Service):
        name = f"kube-apiserver-{machine}"
    else:
        kind = found.role if isinstance(found, Workload) else "vault"
        own = (one for _, one in world.pods.containers(machine) if one.kind.value == kind)
        name = next((one.process_name for one in own), "")
    child = world.processes.get(name)
    if child is None or not child.running:
        within = _within_the_supervisor(world, component, machine)
        why = f": it is emulated ({world.hooks.api_server}) inside the supervisor process" if within else ""
        raise MeshlabError(f"no process of {component} runs on {machine}{why}")
    return child


def _within_the_supervisor(world: World, component: str, machine: str) -> bool:
    found = world.topology[component]
    serves = isinstance(found, Service) and found.role == "api" and machine in world.hooks.api_servers()
    return serves and world.processes.get(f"kube-apiserver-{machine}") is None


async def _end_kubelet(world: World, machine: Any) -> None:
    await world.hooks.end_kubelet(machine)
    said = 'Error running Containerd(kubelet), going to restart forever: task "kubelet" failed'
    machine.services.set(KUBELET, "Waiting", said, healthy=False)


async def _start_kubelet(machine: Any) -> None:
    if machine.powered and machine.services.get(KUBELET):
        await machine.restart_kubelet()


async def end_api_server(world: World, machine: Any) -> None:
    """Stops the control plane of a machine."""
    machine.control_plane_is(ready=False)
    await world.hooks.stop_control_plane(machine)


async def start_api_server(world: World, machine: Any) -> None:
    """Starts the control plane of a machine, as soon as its etcd votes."""
    if machine.powered and machine.etcd is not None and machine.name not in world.hooks.api_servers():
        machine.start_control_plane(machine.etcd)
