"""``machine.MachineService`` handlers for services, containers, processes and sockets."""

from __future__ import annotations

import hashlib
import os
from collections.abc import Iterator
from pathlib import Path
from socket import SOCK_STREAM
from typing import TYPE_CHECKING, Any

from meshlab.emulate.network.addresses import cluster_address, loopback
from meshlab.emulate.network.ports import RESERVATION_PORT
from meshlab.emulate.talos.api.errors import Fault
from meshlab.emulate.talos.api.tls import Caller
from meshlab.live._generated import machine_pb2

if TYPE_CHECKING:
    from meshlab.emulate.talos.environment import Host, Running

pb: Any = machine_pb2

SYSTEM = "system"
KUBERNETES = "k8s.io"
CONTAINERD = 0
IN_CONTAINERS = ("apid", "etcd", "kubelet", "trustd")
"""Services that Talos runs as containers (v1.13.9 internal/app/machined/pkg/system/services)."""

STATES = {"CLOSE_WAIT": 8, "LAST_ACK": 9, "NONE": 7, **dict(pb.ConnectRecord.State.items())}
"""Protobuf enum value by kernel socket state name."""


class ProcessCalls:
    """Handlers that inspect running processes and restart the kubelet."""

    _machine: Host

    async def ServiceList(self, request: Any, caller: Caller) -> Any:
        """List every service with its state, history and health."""
        services = [service.info() for service in self._machine.services]
        return pb.ServiceListResponse(messages=[pb.ServiceList(services=services)])

    def _service(self, name: str) -> Any:
        service = self._machine.services.get(name)
        if service is None:
            raise Fault("UNKNOWN", f'service "{name}" not defined')
        return service

    async def ServiceStart(self, request: Any, caller: Caller) -> Any:
        """Report success without doing anything, because services start automatically."""
        self._service(request.id)
        reply = pb.ServiceStart(resp=f'Service "{request.id}" started')
        return pb.ServiceStartResponse(messages=[reply])

    async def ServiceStop(self, request: Any, caller: Caller) -> Any:
        """Reject the call: built-in Talos services cannot be stopped."""
        self._service(request.id)
        raise Fault("UNKNOWN", f'service "{request.id}" doesn\'t support stop operation via API')

    async def ServiceRestart(self, request: Any, caller: Caller) -> Any:
        """Restart the kubelet. Reject the call for any other service."""
        service = self._service(request.id)
        if request.id != "kubelet" or service.state != "Running":
            raise Fault("UNKNOWN", f'service "{request.id}" doesn\'t support restart operation via API')
        await self._machine.restart_kubelet()
        reply = pb.ServiceRestart(resp='Service "kubelet" restarted')
        return pb.ServiceRestartResponse(messages=[reply])

    def _containers(self, request: Any) -> Iterator[Any]:
        """Yield the requested system containers, or the pod sandboxes followed by their containers."""
        machine = self._machine
        if machine.config is None and (request.namespace, request.driver) != (SYSTEM, CONTAINERD):
            raise Fault("UNAVAILABLE", "connection error: the CRI is not running")
        running = machine.site.hooks.running(machine)
        if request.namespace == SYSTEM and request.driver == CONTAINERD:
            service_pids = {process.name: process.pid for process in running if not process.pod}
            for service in machine.services:
                if service.id in IN_CONTAINERS and service.state == "Running":
                    pid = service_pids.get(service.id, os.getpid())
                    yield self._container(request.namespace, service.id, service.id, service.id, pid)
        elif request.namespace == KUBERNETES:
            yield from self._of_pods([process for process in running if process.pod])
        elif request.driver != CONTAINERD:
            raise Fault("UNKNOWN", "CRI inspector is supported only for K8s namespace")

    def _of_pods(self, running: list[Running]) -> Iterator[Any]:
        for pod in dict.fromkeys(process.pod for process in running):
            yield self._container(KUBERNETES, pod, pod, pod, 0, status="SANDBOX_READY")
        for process in running:
            yield self._container(
                KUBERNETES,
                _id(process),
                process.pod,
                process.name,
                process.pid,
                image=process.image,
                status="CONTAINER_EXITED" if process.exited else "CONTAINER_RUNNING",
            )

    def container_logs(self) -> dict[str, Path]:
        """Return the log files of pod containers by container ID."""
        running = self._machine.site.hooks.running(self._machine)
        return {_id(process): process.log for process in running if process.pod and process.log}

    @staticmethod
    def _container(
        namespace: str, id: str, pod: str, name: str, pid: int, *, image: str = "", status: str = "RUNNING"
    ) -> Any:
        return pb.ContainerInfo(
            namespace=namespace, id=id, pod_id=pod, name=name, pid=pid, image=image, status=status
        )

    async def Containers(self, request: Any, caller: Caller) -> Any:
        """List the containers in a containerd namespace."""
        return pb.ContainersResponse(messages=[pb.Container(containers=list(self._containers(request)))])

    async def Stats(self, request: Any, caller: Caller) -> Any:
        """Return each container's memory (bytes) and CPU time (microseconds)."""
        stats = []
        for container in self._containers(request):
            usage = _process(container.pid)
            stats.append(
                pb.Stat(
                    namespace=container.namespace,
                    id=container.id,
                    pod_id=container.pod_id,
                    name=container.name,
                    memory_usage=usage.resident_memory if usage else 0,
                    cpu_usage=round(usage.cpu_time * 1e6) if usage else 0,
                )
            )
        return pb.StatsResponse(messages=[pb.Stats(stats=stats)])

    async def Processes(self, request: Any, caller: Caller) -> Any:
        """List the emulator's supervisor process and the machine's child processes."""
        machine = self._machine
        pids = [os.getpid(), *(process.pid for process in machine.site.hooks.running(machine))]
        processes = [info for pid in dict.fromkeys(pids) if (info := _process(pid)) is not None]
        return pb.ProcessesResponse(messages=[pb.Process(processes=processes)])

    async def Netstat(self, request: Any, caller: Caller) -> Any:
        """List the sockets bound to the machine's address, excluding those on pod networks."""
        records = _sockets(loopback(self._machine.hardware.address), request, self._machine.site.addresses)
        return pb.NetstatResponse(messages=[pb.Netstat(connectrecord=records)])


def _sockets(own: str, request: Any, known: list[str]) -> Iterator[Any]:
    import psutil

    filters = pb.NetstatRequest
    for socket in psutil.net_connections("inet4"):
        local, port = socket.laddr or ("", 0)
        remote, remote_port = socket.raddr or ("", 0)
        protocol = "tcp" if socket.type == SOCK_STREAM else "udp"
        excluding_filter = filters.LISTENING if remote else filters.CONNECTED
        if local != own or not getattr(request.l4proto, protocol) or request.filter == excluding_filter:
            continue
        if port == RESERVATION_PORT:
            continue
        record = pb.ConnectRecord(
            l4proto=protocol,
            localip=cluster_address(local, known),
            localport=port,
            remoteip=_shown(remote, known) if remote else "0.0.0.0",
            remoteport=remote_port,
            state=STATES.get(socket.status, pb.ConnectRecord.CLOSE),
        )
        if request.feature.pid and (process := _process(socket.pid or 0)):
            record.process.pid, record.process.name = process.pid, process.command
        yield record


def _shown(address: str, known: list[str]) -> str:
    """Map a loopback address other than 127.0.0.1 to its cluster address."""
    return address if address == "127.0.0.1" else cluster_address(address, known)


def _id(process: Running) -> str:
    """Return a container ID in Talos's format: ``namespace/pod:container:0123456789ab``."""
    digest = hashlib.sha256(f"{process.pod}/{process.name}/{process.pid}".encode()).hexdigest()[:12]
    return f"{process.pod}:{process.name}:{digest}"


def _process(pid: int) -> Any | None:
    """Return a ``ProcessInfo`` message, or None if the process has exited."""
    import psutil

    if not pid:
        return None
    try:
        process = psutil.Process(pid)
        with process.oneshot():
            times, memory = process.cpu_times(), process.memory_info()
            return pb.ProcessInfo(
                pid=pid,
                ppid=process.ppid(),
                state=process.status()[:1].upper(),
                threads=process.num_threads(),
                cpu_time=times.user + times.system,
                virtual_memory=memory.vms,
                resident_memory=memory.rss,
                command=process.name(),
                executable=process.exe(),
                args=" ".join(process.cmdline()),
            )
    except psutil.Error:
        return None
