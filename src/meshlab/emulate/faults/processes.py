"""Faults of individual processes on running machines: crashes, hangs, CPU throttling and disk errors."""

import asyncio
import contextlib
import shutil
import signal
from functools import partial
from typing import Any

from meshlab.emulate.cluster import EmulatedCluster
from meshlab.emulate.faults.interface import (
    FaultRequest,
    InjectedFault,
    raise_if_invalid,
    require_name,
    require_powered_machine,
)
from meshlab.emulate.pods.pod_spec import ContainerKind
from meshlab.emulate.processes.processes import ChildProcess
from meshlab.emulate.processes.tasks import cancel_and_wait, repeat_forever
from meshlab.model import MeshlabError, RaftGroup
from meshlab.model.components import Service, Workload
from meshlab.simulate.scenario.kinds.interface import KUBELET, format_process_name
from meshlab.simulate.scenario.kinds.processes import check_process
from meshlab.simulate.scenario.kinds.table import KINDS

INJECT_ENOSPC = "error=ENOSPC"
STRACE_ATTACH_WAIT_S = 0.5
"""strace exits within this time if it is not permitted to attach."""
CPU_PERIOD_S, CPU_QUOTA_S = 0.1, 0.002
"""The period and quota of Linux's ``cpu.max`` for a CPU limit of 20m."""


async def kill_process(cluster: EmulatedCluster, request: FaultRequest) -> InjectedFault:
    """Kill a process once for ``restart``, or after every restart for ``fail``."""
    component = require_name(request, "component")
    machine = require_name(request, "machine")
    key = (component, machine)
    text = f"{format_process_name(*key)} was killed"
    crash_loop = request["fault"] == "fail"
    if component == KUBELET:
        host = require_powered_machine(cluster, machine)
        if host.services.get(KUBELET) is None:
            raise MeshlabError(f"no kubelet runs on {machine}: Talos has no configuration yet")
        kill = partial(_kill_kubelet, cluster, host)
        start = partial(_start_kubelet, host)
    elif _runs_in_supervisor(cluster, component, machine):
        host = require_powered_machine(cluster, machine)
        kill = partial(stop_api_server, cluster, host)
        start = partial(start_api_server, cluster, host)
    else:
        kill = partial(cluster.processes.kill, get_component_process(cluster, *key).name)
        # Nothing to do: Talos or the kubelet restarts the process.
        start = partial(asyncio.sleep, 0)
    await kill()
    if not crash_loop:
        await start()
        return InjectedFault(key, text)
    text += " and is crash-looping"
    kill_task = asyncio.create_task(repeat_forever(kill), name=text)

    async def undo() -> None:
        await cancel_and_wait(kill_task)
        await start()

    return InjectedFault(key, text, undo)


async def kill_component(cluster: EmulatedCluster, request: FaultRequest) -> InjectedFault:
    """Keep killing a component's processes on all machines."""
    name = require_name(request, "component")
    injected_faults = []
    errors = []
    for machine in cluster.topology.machines:
        if check_process(name, machine.name, cluster.topology) is None:
            try:
                injected_faults.append(await kill_process(cluster, {**request, "machine": machine.name}))
            except MeshlabError as error:
                errors.append(str(error))
    if not injected_faults:
        raise MeshlabError("; ".join(errors) or f"{name} has no process to kill")

    async def undo() -> None:
        await asyncio.gather(*(fault.undo() for fault in injected_faults if fault.undo))

    machine_names = ", ".join(fault.components[1] for fault in injected_faults)
    return InjectedFault((name,), f"{name} was killed on {machine_names} and is crash-looping", undo)


async def throttle_process(cluster: EmulatedCluster, request: FaultRequest) -> InjectedFault:
    """Suspend a process for most of each period, as the kernel does to enforce a CPU limit."""
    key = require_name(request, "component"), require_name(request, "machine")
    child = get_component_process(cluster, *key)

    async def throttle_one_period() -> None:
        await send_signal(cluster, [child], signal.SIGSTOP)
        await asyncio.sleep(CPU_PERIOD_S - CPU_QUOTA_S)
        await send_signal(cluster, [child], signal.SIGCONT)

    text = f"{format_process_name(*key)} is CPU-throttled"
    throttle_task = asyncio.create_task(repeat_forever(throttle_one_period, CPU_QUOTA_S), name=text)

    async def undo() -> None:
        await cancel_and_wait(throttle_task)
        await send_signal(cluster, [child], signal.SIGCONT)

    return InjectedFault(key, text, undo)


async def pause_process(cluster: EmulatedCluster, request: FaultRequest) -> InjectedFault:
    """Suspend a process. Its connections stay open but unresponsive."""
    key = require_name(request, "component"), require_name(request, "machine")
    child = get_component_process(cluster, *key)
    await cluster.processes.pause(child.name)
    return InjectedFault(
        key, f"{format_process_name(*key)} hangs", partial(send_signal, cluster, [child], signal.SIGCONT)
    )


async def record_vault_peer_removal(cluster: EmulatedCluster, request: FaultRequest) -> InjectedFault:
    """Record that a Vault server was removed from Raft. Healing wipes its data, so that it rejoins sealed."""
    name = require_name(request, "component")
    server = next(
        (
            container
            for _, container in cluster.pods.containers(name)
            if container.kind is ContainerKind.VAULT
        ),
        None,
    )
    if server is None:
        raise MeshlabError(f"no Vault runs on {name}")

    async def undo() -> None:
        for _, volume_dir in server.prepare_mounts():
            if (volume_dir / "vault.db").exists():
                shutil.rmtree(volume_dir / "raft", ignore_errors=True)
                (volume_dir / "vault.db").unlink()
        await cluster.processes.kill(server.process_name)

    return InjectedFault((name,), f"Vault on {name} was removed from its Raft peers", undo)


async def stall_etcd_disk(cluster: EmulatedCluster, request: FaultRequest) -> InjectedFault:
    """Block the fsync calls of a machine's etcd, leaving the rest of the process running."""
    name = require_name(request, "component")
    await _attach_strace(cluster, name, "delay_enter=1000s")
    return InjectedFault(
        (name,), f"the etcd disk on {name} is stalled", partial(_detach_strace, cluster, name)
    )


async def fill_etcd_disk(cluster: EmulatedCluster, request: FaultRequest) -> InjectedFault:
    """Fail etcd's fsync calls with ENOSPC, so that it crashes after every restart."""
    name = require_name(request, "component")
    await _attach_strace(cluster, name, INJECT_ENOSPC)

    async def reattach() -> None:
        with contextlib.suppress(MeshlabError):  # strace is still attached, or etcd is not running.
            await _attach_strace(cluster, name, INJECT_ENOSPC)

    reattach_task = asyncio.create_task(repeat_forever(reattach), name=f"full disk of {name}")

    async def undo() -> None:
        await cancel_and_wait(reattach_task)
        await _detach_strace(cluster, name)

    return InjectedFault((name,), f"the etcd disk on {name} is full", undo)


async def _attach_strace(cluster: EmulatedCluster, name: str, injection: str) -> None:
    """Apply an strace ``--inject`` action to every fsync and fdatasync of a machine's etcd."""
    child = get_etcd_process(cluster, name)
    strace = shutil.which("strace")
    if strace is None:
        raise MeshlabError("disk faults need strace, which is not on PATH: install it")
    if (tracer := cluster.processes.get(f"disk-{name}")) is not None and tracer.running:
        raise MeshlabError(f"{name} already has a disk fault; clear it with `meshlab emulate heal`")
    syscalls = "fsync,fdatasync"
    log = cluster.state / f"disk-{name}.log"
    argv = [strace, "-f", "-qq", "-o", "/dev/null", f"--trace={syscalls}", f"--inject={syscalls}:{injection}"]
    strace_process = await cluster.processes.spawn(f"disk-{name}", [*argv, "-p", str(child.pid)], log=log)
    with contextlib.suppress(TimeoutError):
        if await asyncio.wait_for(strace_process.wait(), STRACE_ATTACH_WAIT_S):
            raise MeshlabError(
                f"strace cannot attach to etcd on this system: {log.read_text().strip()[-200:]}"
            )


async def _detach_strace(cluster: EmulatedCluster, name: str) -> None:
    await cluster.processes.terminate(f"disk-{name}")


async def halt_chain(cluster: EmulatedCluster, request: FaultRequest) -> InjectedFault:
    """Stop block production on a blockchain while its nodes stay healthy."""
    name = require_name(request, "component")
    raise_if_invalid(KINDS["halt"].check_target(cluster.topology[name], cluster.topology))
    chain = cluster.topology.workload(name)
    nodes = [get_component_process(cluster, name, machine) for machine in chain.machines[: chain.replicas]]
    # An emulated chain node halts on SIGUSR1 and resumes on SIGUSR2.
    await send_signal(cluster, nodes, signal.SIGUSR1)
    return InjectedFault(
        (name,), f"the {name} blockchain is halted", partial(send_signal, cluster, nodes, signal.SIGUSR2)
    )


async def send_signal(cluster: EmulatedCluster, children: list[ChildProcess], signum: int) -> None:
    """Send a signal to each child that is still running."""
    for child in children:
        if child.running:
            cluster.processes.send(child.name, signum)


def get_etcd_process(cluster: EmulatedCluster, machine: str) -> ChildProcess:
    """The etcd process of a machine, whatever the spec calls the raft group."""
    names = (group.name for group in cluster.topology.raft_groups if group.engine == "etcd")
    return get_component_process(cluster, next(names, "etcd"), machine)


def get_component_process(cluster: EmulatedCluster, component: str, machine: str) -> ChildProcess:
    """Return a component's running process on a machine, or raise `MeshlabError`."""
    topology = cluster.topology
    spec = topology[component]
    _ = topology.machine(machine)
    if not (isinstance(spec, Workload) and spec.is_blockchain):  # Its replicas can have moved since `up`.
        raise_if_invalid(check_process(component, machine, topology))
    if isinstance(spec, RaftGroup) and spec.engine == "etcd":
        name = f"etcd-{machine}"
    elif isinstance(spec, Service):
        name = f"kube-apiserver-{machine}"
    else:
        kind = spec.role if isinstance(spec, Workload) else "vault"
        containers = (
            container for _, container in cluster.pods.containers(machine) if container.kind == kind
        )
        name = next((container.process_name for container in containers), "")
    child = cluster.processes.get(name)
    if child is None or not child.running:
        in_supervisor = _runs_in_supervisor(cluster, component, machine)
        detail = (
            f": it is emulated ({cluster.hooks.api_server}) inside the supervisor process"
            if in_supervisor
            else ""
        )
        raise MeshlabError(f"no process of {component} runs on {machine}{detail}")
    return child


def _runs_in_supervisor(cluster: EmulatedCluster, component: str, machine: str) -> bool:
    spec = cluster.topology[component]
    is_api_server = (
        isinstance(spec, Service) and spec.role == "api" and machine in cluster.hooks.api_servers()
    )
    return is_api_server and cluster.processes.get(f"kube-apiserver-{machine}") is None


async def _kill_kubelet(cluster: EmulatedCluster, machine: Any) -> None:
    await cluster.hooks.stop_kubelet_only(machine)
    message = 'Error running Containerd(kubelet), going to restart forever: task "kubelet" failed'
    machine.services.set(KUBELET, "Waiting", message, healthy=False)


async def _start_kubelet(machine: Any) -> None:
    if machine.powered and machine.services.get(KUBELET):
        await machine.restart_kubelet()


async def stop_api_server(cluster: EmulatedCluster, machine: Any) -> None:
    """Stop a machine's control plane."""
    machine.set_control_plane_ready(ready=False)
    await cluster.hooks.stop_control_plane(machine)


async def start_api_server(cluster: EmulatedCluster, machine: Any) -> None:
    """Start a machine's control plane once its etcd member is a voter."""
    if machine.powered and machine.etcd is not None and machine.name not in cluster.hooks.api_servers():
        machine.start_control_plane(machine.etcd)
