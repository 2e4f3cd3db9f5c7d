"""Faults of individual processes on running machines: crashes, hangs, CPU throttling and disk errors."""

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
"""strace exits within this time if it is not permitted to attach."""
PERIOD_S, QUOTA_S = 0.1, 0.002
"""The period and quota of Linux's ``cpu.max`` for a CPU limit of 20m."""


async def ends(world: World, asked: Asked) -> Struck:
    """Kill a process once for ``restart``, or after every restart for ``fail``."""
    component = named(asked, "component")
    machine = named(asked, "machine")
    key = (component, machine)
    text = f"{process_name(*key)} was killed"
    crash_loop = asked["fault"] == "fail"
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
    if not crash_loop:
        await start()
        return Struck(key, text)
    text += " and is crash-looping"
    kill_task = asyncio.create_task(again_and_again(kill), name=text)

    async def undo() -> None:
        await end(kill_task)
        await start()

    return Struck(key, text, undo)


async def all_end(world: World, asked: Asked) -> Struck:
    """Keep killing a component's processes on all machines."""
    name = named(asked, "component")
    injected = []
    errors = []
    for machine in world.topology.machines:
        if no_process(name, machine.name, world.topology) is None:
            try:
                injected.append(await ends(world, {**asked, "machine": machine.name}))
            except MeshlabError as error:
                errors.append(str(error))
    if not injected:
        raise MeshlabError("; ".join(errors) or f"{name} has no process to kill")

    async def undo() -> None:
        await asyncio.gather(*(fault.undo() for fault in injected if fault.undo))

    machine_names = ", ".join(fault.components[1] for fault in injected)
    return Struck((name,), f"{name} was killed on {machine_names} and is crash-looping", undo)


async def throttled(world: World, asked: Asked) -> Struck:
    """Suspend a process for most of each period, as the kernel does to enforce a CPU limit."""
    key = named(asked, "component"), named(asked, "machine")
    child = child_of(world, *key)

    async def throttle_one_period() -> None:
        await tell(world, [child], signal.SIGSTOP)
        await asyncio.sleep(PERIOD_S - QUOTA_S)
        await tell(world, [child], signal.SIGCONT)

    text = f"{process_name(*key)} is CPU-throttled"
    throttling = asyncio.create_task(again_and_again(throttle_one_period, QUOTA_S), name=text)

    async def undo() -> None:
        await end(throttling)
        await tell(world, [child], signal.SIGCONT)

    return Struck(key, text, undo)


async def hangs(world: World, asked: Asked) -> Struck:
    """Suspend a process. Its connections stay open but unresponsive."""
    key = named(asked, "component"), named(asked, "machine")
    child = child_of(world, *key)
    await world.processes.pause(child.name)
    return Struck(key, f"{process_name(*key)} hangs", partial(tell, world, [child], signal.SIGCONT))


async def is_no_peer(world: World, asked: Asked) -> Struck:
    """Record that a Vault server was removed from Raft. Healing wipes its data, so that it rejoins sealed."""
    name = named(asked, "component")
    server = next(
        (container for _, container in world.pods.containers(name) if container.kind is Kind.VAULT), None
    )
    if server is None:
        raise MeshlabError(f"no Vault runs on {name}")

    async def undo() -> None:
        for _, volume_dir in server.mounted():
            if (volume_dir / "vault.db").exists():
                shutil.rmtree(volume_dir / "raft", ignore_errors=True)
                (volume_dir / "vault.db").unlink()
        await world.processes.kill(server.process_name)

    return Struck((name,), f"Vault on {name} was removed from its Raft peers", undo)


async def stalls(world: World, asked: Asked) -> Struck:
    """Block the fsync calls of a machine's etcd, leaving the rest of the process running."""
    name = named(asked, "component")
    await _trace(world, name, "delay_enter=1000s")
    return Struck((name,), f"the etcd disk on {name} is stalled", partial(_untrace, world, name))


async def has_no_room(world: World, asked: Asked) -> Struck:
    """Fail etcd's fsync calls with ENOSPC, so that it crashes after every restart."""
    name = named(asked, "component")
    await _trace(world, name, NO_ROOM)

    async def reattach() -> None:
        with contextlib.suppress(MeshlabError):  # strace is still attached, or etcd is not running.
            await _trace(world, name, NO_ROOM)

    tracing = asyncio.create_task(again_and_again(reattach), name=f"full disk of {name}")

    async def undo() -> None:
        await end(tracing)
        await _untrace(world, name)

    return Struck((name,), f"the etcd disk on {name} is full", undo)


async def _trace(world: World, name: str, how: str) -> None:
    """Apply an strace ``--inject`` action to every fsync and fdatasync of a machine's etcd."""
    child = etcd_of(world, name)
    strace = shutil.which("strace")
    if strace is None:
        raise MeshlabError("disk faults need strace, which is not on PATH: install it")
    if (tracer := world.processes.get(f"disk-{name}")) is not None and tracer.running:
        raise MeshlabError(f"{name} already has a disk fault; clear it with `meshlab emulate heal`")
    syscalls = "fsync,fdatasync"
    log = world.state / f"disk-{name}.log"
    argv = [strace, "-f", "-qq", "-o", "/dev/null", f"--trace={syscalls}", f"--inject={syscalls}:{how}"]
    started = await world.processes.spawn(f"disk-{name}", [*argv, "-p", str(child.pid)], log=log)
    with contextlib.suppress(TimeoutError):
        if await asyncio.wait_for(started.wait(), ATTACHED_S):
            raise MeshlabError(
                f"strace cannot attach to etcd on this system: {log.read_text().strip()[-200:]}"
            )


async def _untrace(world: World, name: str) -> None:
    await world.processes.terminate(f"disk-{name}")


async def halts(world: World, asked: Asked) -> Struck:
    """Stop block production on a blockchain while its nodes stay healthy."""
    name = named(asked, "component")
    refuse(KINDS["halt"].objection(world.topology[name], world.topology))
    chain = world.topology.workload(name)
    nodes = [child_of(world, name, machine) for machine in chain.machines[: chain.replicas]]
    await tell(world, nodes, signal.SIGUSR1)
    return Struck((name,), f"the {name} blockchain is halted", partial(tell, world, nodes, signal.SIGUSR2))


async def tell(world: World, children: list[Child], signum: int) -> None:
    """Send a signal to each child that is still running."""
    for child in children:
        if child.running:
            world.processes.send(child.name, signum)


def etcd_of(world: World, machine: str) -> Child:
    """The etcd process of a machine, whatever the spec calls the raft group."""
    names = (group.name for group in world.topology.raft_groups if group.engine == "etcd")
    return child_of(world, next(names, "etcd"), machine)


def child_of(world: World, component: str, machine: str) -> Child:
    """Return a component's running process on a machine, or raise `MeshlabError`."""
    topology = world.topology
    spec = topology[component]
    _ = topology.machine(machine)
    refuse(no_process(component, machine, topology))
    if isinstance(spec, RaftGroup) and spec.engine == "etcd":
        name = f"etcd-{machine}"
    elif isinstance(spec, Service):
        name = f"kube-apiserver-{machine}"
    else:
        kind = spec.role if isinstance(spec, Workload) else "vault"
        containers = (
            container for _, container in world.pods.containers(machine) if container.kind.value == kind
        )
        name = next((container.process_name for container in containers), "")
    child = world.processes.get(name)
    if child is None or not child.running:
        in_supervisor = _within_the_supervisor(world, component, machine)
        detail = (
            f": it is emulated ({world.hooks.api_server}) inside the supervisor process"
            if in_supervisor
            else ""
        )
        raise MeshlabError(f"no process of {component} runs on {machine}{detail}")
    return child


def _within_the_supervisor(world: World, component: str, machine: str) -> bool:
    spec = world.topology[component]
    serves = isinstance(spec, Service) and spec.role == "api" and machine in world.hooks.api_servers()
    return serves and world.processes.get(f"kube-apiserver-{machine}") is None


async def _end_kubelet(world: World, machine: Any) -> None:
    await world.hooks.end_kubelet(machine)
    message = 'Error running Containerd(kubelet), going to restart forever: task "kubelet" failed'
    machine.services.set(KUBELET, "Waiting", message, healthy=False)


async def _start_kubelet(machine: Any) -> None:
    if machine.powered and machine.services.get(KUBELET):
        await machine.restart_kubelet()


async def end_api_server(world: World, machine: Any) -> None:
    """Stop a machine's control plane."""
    machine.control_plane_is(ready=False)
    await world.hooks.stop_control_plane(machine)


async def start_api_server(world: World, machine: Any) -> None:
    """Start a machine's control plane once its etcd member is a voter."""
    if machine.powered and machine.etcd is not None and machine.name not in world.hooks.api_servers():
        machine.start_control_plane(machine.etcd)
