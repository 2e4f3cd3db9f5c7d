"""The emulated Talos API's ``machine.MachineService`` handlers for services, containers, processes and sockets."""

import hashlib
import os
from collections.abc import Iterator
from pathlib import Path
from socket import SOCK_STREAM
from typing import Any

from meshlab.emulate.network.addresses import cluster_address, loopback
from meshlab.emulate.network.ports import RESERVATION_PORT
from meshlab.emulate.talos.api.errors import TalosRpcError
from meshlab.emulate.talos.api.tls import TalosCaller
from meshlab.emulate.talos.environment import MachineProcess, MachineProtocol
from meshlab.live._generated import machine_pb2

pb: Any = machine_pb2

SYSTEM_NAMESPACE = "system"
KUBERNETES_NAMESPACE = "k8s.io"
CONTAINERD_DRIVER = 0
CONTAINERIZED_SERVICES = ("apid", "etcd", "kubelet", "trustd")
"""Services that Talos runs as containers (v1.13.9 internal/app/machined/pkg/system/services)."""

SOCKET_STATES = {"CLOSE_WAIT": 8, "LAST_ACK": 9, "NONE": 7, **dict(pb.ConnectRecord.State.items())}
"""Protobuf enum value by kernel socket state name."""


class ProcessCalls:
    """Handlers that inspect running processes and restart the kubelet."""

    _machine: MachineProtocol

    async def ServiceList(self, request: Any, caller: TalosCaller) -> Any:
        """List every service with its state, history and health."""
        services = [service.to_proto() for service in self._machine.services]
        return pb.ServiceListResponse(messages=[pb.ServiceList(services=services)])

    def _require_service(self, name: str) -> Any:
        service = self._machine.services.get(name)
        if service is None:
            raise TalosRpcError("UNKNOWN", f'service "{name}" not defined')
        return service

    async def ServiceStart(self, request: Any, caller: TalosCaller) -> Any:
        """Report success without doing anything, because services start automatically."""
        self._require_service(request.id)
        reply = pb.ServiceStart(resp=f'Service "{request.id}" started')
        return pb.ServiceStartResponse(messages=[reply])

    async def ServiceStop(self, request: Any, caller: TalosCaller) -> Any:
        """Reject the call: built-in Talos services cannot be stopped."""
        self._require_service(request.id)
        raise TalosRpcError("UNKNOWN", f'service "{request.id}" doesn\'t support stop operation via API')

    async def ServiceRestart(self, request: Any, caller: TalosCaller) -> Any:
        """Restart the kubelet. Reject the call for any other service."""
        service = self._require_service(request.id)
        if request.id != "kubelet" or service.state != "Running":
            raise TalosRpcError(
                "UNKNOWN", f'service "{request.id}" doesn\'t support restart operation via API'
            )
        await self._machine.restart_kubelet()
        reply = pb.ServiceRestart(resp='Service "kubelet" restarted')
        return pb.ServiceRestartResponse(messages=[reply])

    def _iter_containers(self, request: Any) -> Iterator[Any]:
        """Yield the requested system containers, or the pod sandboxes followed by their containers."""
        machine = self._machine
        if machine.config is None and (request.namespace, request.driver) != (
            SYSTEM_NAMESPACE,
            CONTAINERD_DRIVER,
        ):
            raise TalosRpcError("UNAVAILABLE", "connection error: the CRI is not running")
        processes = machine.site.hooks.list_processes(machine)
        if request.namespace == SYSTEM_NAMESPACE and request.driver == CONTAINERD_DRIVER:
            service_pids = {process.name: process.pid for process in processes if not process.pod}
            for service in machine.services:
                if service.id in CONTAINERIZED_SERVICES and service.state == "Running":
                    pid = service_pids.get(service.id, os.getpid())
                    yield self._build_container_info(
                        request.namespace, service.id, service.id, service.id, pid
                    )
        elif request.namespace == KUBERNETES_NAMESPACE:
            yield from self._iter_pod_containers([process for process in processes if process.pod])
        elif request.driver != CONTAINERD_DRIVER:
            raise TalosRpcError("UNKNOWN", "CRI inspector is supported only for K8s namespace")

    def _iter_pod_containers(self, processes: list[MachineProcess]) -> Iterator[Any]:
        for pod in dict.fromkeys(process.pod for process in processes):
            yield self._build_container_info(KUBERNETES_NAMESPACE, pod, pod, pod, 0, status="SANDBOX_READY")
        for process in processes:
            yield self._build_container_info(
                KUBERNETES_NAMESPACE,
                _format_container_id(process),
                process.pod,
                process.name,
                process.pid,
                image=process.image,
                status="CONTAINER_EXITED" if process.exited else "CONTAINER_RUNNING",
            )

    def get_container_log_paths(self) -> dict[str, Path]:
        """Return the log files of pod containers by container ID."""
        processes = self._machine.site.hooks.list_processes(self._machine)
        return {
            _format_container_id(process): process.log for process in processes if process.pod and process.log
        }

    @staticmethod
    def _build_container_info(
        namespace: str, id: str, pod: str, name: str, pid: int, *, image: str = "", status: str = "RUNNING"
    ) -> Any:
        return pb.ContainerInfo(
            namespace=namespace, id=id, pod_id=pod, name=name, pid=pid, image=image, status=status
        )

    async def Containers(self, request: Any, caller: TalosCaller) -> Any:
        """List the containers in a containerd namespace."""
        return pb.ContainersResponse(messages=[pb.Container(containers=list(self._iter_containers(request)))])

    async def Stats(self, request: Any, caller: TalosCaller) -> Any:
        """Return each container's memory (bytes) and CPU time (microseconds)."""
        stats = []
        for container in self._iter_containers(request):
            usage = _read_process_info(container.pid)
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

    async def Processes(self, request: Any, caller: TalosCaller) -> Any:
        """List the emulator's supervisor process and the machine's child processes."""
        machine = self._machine
        pids = [os.getpid(), *(process.pid for process in machine.site.hooks.list_processes(machine))]
        processes = [info for pid in dict.fromkeys(pids) if (info := _read_process_info(pid)) is not None]
        return pb.ProcessesResponse(messages=[pb.Process(processes=processes)])

    async def Netstat(self, request: Any, caller: TalosCaller) -> Any:
        """List the sockets bound to the machine's address, excluding those on pod networks."""
        records = _iter_sockets(
            loopback(self._machine.hardware.address), request, self._machine.site.addresses
        )
        return pb.NetstatResponse(messages=[pb.Netstat(connectrecord=records)])


def _iter_sockets(address: str, request: Any, cluster_addresses: list[str]) -> Iterator[Any]:
    import psutil

    filters = pb.NetstatRequest
    for socket in psutil.net_connections("inet4"):
        local, port = socket.laddr or ("", 0)
        remote, remote_port = socket.raddr or ("", 0)
        protocol = "tcp" if socket.type == SOCK_STREAM else "udp"
        excluding_filter = filters.LISTENING if remote else filters.CONNECTED
        if local != address or not getattr(request.l4proto, protocol) or request.filter == excluding_filter:
            continue
        # Hide the socket with which the emulator reserves this address.
        if port == RESERVATION_PORT:
            continue
        record = pb.ConnectRecord(
            l4proto=protocol,
            localip=cluster_address(local, cluster_addresses),
            localport=port,
            remoteip=_to_display_address(remote, cluster_addresses) if remote else "0.0.0.0",
            remoteport=remote_port,
            state=SOCKET_STATES.get(socket.status, pb.ConnectRecord.CLOSE),
        )
        if request.feature.pid and (process := _read_process_info(socket.pid or 0)):
            record.process.pid, record.process.name = process.pid, process.command
        yield record


def _to_display_address(address: str, cluster_addresses: list[str]) -> str:
    """Map a loopback address other than 127.0.0.1 to its cluster address."""
    return address if address == "127.0.0.1" else cluster_address(address, cluster_addresses)


def _format_container_id(process: MachineProcess) -> str:
    """Return a container ID in Talos's format: ``namespace/pod:container:0123456789ab``."""
    digest = hashlib.sha256(f"{process.pod}/{process.name}/{process.pid}".encode()).hexdigest()[:12]
    return f"{process.pod}:{process.name}:{digest}"


def _read_process_info(pid: int) -> Any | None:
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
