"""Handlers for the machine, storage and time services of the Talos API."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Iterable
from pathlib import Path
from typing import Any

from meshlab.emulate.processes import log_file
from meshlab.emulate.talos.api.config_calls import ConfigCalls
from meshlab.emulate.talos.api.errors import TalosRpcError
from meshlab.emulate.talos.api.etcd_calls import EtcdCalls
from meshlab.emulate.talos.api.file_calls import FileCalls
from meshlab.emulate.talos.api.process_calls import KUBERNETES_NAMESPACE, ProcessCalls
from meshlab.emulate.talos.api.tls import TalosCaller
from meshlab.emulate.talos.api.upgrade import parse_installer_version, parse_schematic_id
from meshlab.emulate.talos.environment import MachineProtocol
from meshlab.emulate.talos.log import generate_actor_id
from meshlab.emulate.talos.request import LifecycleRequest
from meshlab.emulate.talos.status_resources import get_time_servers
from meshlab.emulate.talos.volumes import ROOT_IMAGE
from meshlab.live._generated import common_pb2, machine_pb2, storage_pb2, time_pb2
from meshlab.live.talos.resources import VOLUME_STATUS

pb: Any = machine_pb2
common: Any = common_pb2
storage: Any = storage_pb2
time_pb: Any = time_pb2

DISK_TYPES = {"nvme": 3, "sata": 1, "virtio": 1}
"""Transport to ``storage.Disk`` type: 3 is NVME and 1 is SSD."""


class MachineCalls(ConfigCalls, ProcessCalls, FileCalls, EtcdCalls):
    """``machine.MachineService`` of one machine."""

    # --- lifecycle

    def _require_idle(self) -> None:
        machine = self._machine
        if machine.busy is not None or machine.stage not in ("maintenance", "booting", "running"):
            raise TalosRpcError(
                "FAILED_PRECONDITION", f"the machine is busy: {machine.busy or machine.stage}"
            )

    def _submit(self, request: LifecycleRequest) -> str:
        self._require_idle()
        self._machine.request(request)
        return request.actor_id

    async def Reboot(self, request: Any, caller: TalosCaller) -> Any:
        return pb.RebootResponse(
            messages=[pb.Reboot(actor_id=self._submit(LifecycleRequest("reboot", generate_actor_id())))]
        )

    async def Shutdown(self, request: Any, caller: TalosCaller) -> Any:
        return pb.ShutdownResponse(
            messages=[pb.Shutdown(actor_id=self._submit(LifecycleRequest("shutdown", generate_actor_id())))]
        )

    async def Reset(self, request: Any, caller: TalosCaller) -> Any:
        """Leave etcd (if graceful), wipe, and reboot or halt."""
        statuses = self._machine.store.specs(VOLUME_STATUS)
        for label in (part.label for part in request.system_partitions_to_wipe):
            if label not in statuses:
                raise TalosRpcError(
                    "UNKNOWN", f'failed to get volume status with label "{label}": resource doesn\'t exist'
                )
            if not statuses[label].location:
                raise TalosRpcError("UNKNOWN", f'failed to reset: volume "{label}" is not located')
        actor = self._submit(
            LifecycleRequest(
                "reset",
                generate_actor_id(),
                graceful=request.graceful,
                then="reboot" if request.reboot else "halt",
                wipe=frozenset(part.label for part in request.system_partitions_to_wipe if part.wipe),
            )
        )
        return pb.ResetResponse(messages=[pb.Reset(actor_id=actor)])

    async def Upgrade(self, request: Any, caller: TalosCaller) -> Any:
        """Install and reboot in one call (legacy API). A staged upgrade also reboots (v1.14 SequenceStageUpgrade)."""
        version = parse_installer_version(request.image)
        if not self._machine.disk.installed:
            raise TalosRpcError("FAILED_PRECONDITION", "the machine is not installed")
        self._require_idle()
        self._machine.disk.stage(version, parse_schematic_id(request.image))
        actor = self._submit(LifecycleRequest("reboot", generate_actor_id()))
        return pb.UpgradeResponse(messages=[pb.Upgrade(ack="Upgrade request received", actor_id=actor)])

    async def Rollback(self, request: Any, caller: TalosCaller) -> Any:
        """Reboot into the image that ran before the last upgrade."""
        self._require_idle()
        if not self._machine.disk.revert():
            raise TalosRpcError("UNKNOWN", "previous UKI not found")
        self._submit(LifecycleRequest("reboot", generate_actor_id()))
        return pb.RollbackResponse(messages=[pb.Rollback()])

    # --- information and logs

    async def Version(self, request: Any, caller: TalosCaller) -> Any:
        machine = self._machine
        version = pb.VersionInfo(
            tag=machine.talos_version, sha="emulated", os="linux", arch="amd64", go_version="go1.26.6"
        )
        platform = pb.PlatformInfo(
            name=machine.hardware.platform, mode="metal" if machine.hardware.platform == "metal" else "cloud"
        )
        reply = pb.Version(version=version, platform=platform, features=pb.FeaturesInfo(rbac=True))
        return pb.VersionResponse(messages=[reply])

    async def Hostname(self, request: Any, caller: TalosCaller) -> Any:
        return pb.HostnameResponse(messages=[pb.Hostname(hostname=self._machine.hostname)])

    async def Memory(self, request: Any, caller: TalosCaller) -> Any:
        """Return memory statistics in KiB."""
        total = self._machine.hardware.memory_bytes // 1024
        info = pb.MemInfo(memtotal=total, memfree=total // 2, memavailable=total * 3 // 4)
        return pb.MemoryResponse(messages=[pb.Memory(meminfo=info)])

    async def Events(self, request: Any, caller: TalosCaller) -> AsyncIterator[Any]:
        """Stream an empty initial event, the requested backlog, then new events."""
        log = self._machine.events
        with log.subscribe() as queue:
            yield pb.Event()
            for event in log.get_backlog(request):
                if request.with_actor_id in ("", event.actor_id):
                    yield event
            while (event := await queue.get()) is not None:
                if request.with_actor_id in ("", event.actor_id):
                    yield event

    async def Dmesg(self, request: Any, caller: TalosCaller) -> AsyncIterator[Any]:
        """Stream the kernel log since boot. With ``follow``, also stream new lines."""
        lines = self._machine.kernel.lines
        sent_line_count = 0
        while True:
            for line in lines[sent_line_count:]:
                yield common.Data(bytes=line.encode())
            sent_line_count = len(lines)
            if not request.follow:
                return
            await asyncio.sleep(0.2)

    async def LogsContainers(self, request: Any, caller: TalosCaller) -> Any:
        """List the services that have a log."""
        machine = self._machine
        files = {
            name: machine.site.hooks.get_service_log_path(machine, name)
            for name in self._get_in_memory_logs()
        }
        names = sorted(name for name, file in files.items() if file is None or file.exists())
        return pb.LogsContainersResponse(messages=[pb.LogsContainer(ids=names)])

    def _get_in_memory_logs(self) -> dict[str, Iterable[str]]:
        kernel = self._machine.kernel
        system_logs = {
            "kernel": [line.rstrip("\n") for line in kernel.lines],
            "controller-runtime": kernel.controllers,
        }
        return {**self._machine.services.logs, **system_logs}

    def _find_log_file(self, request: Any) -> Path | None:
        """Return the log file of the requested container or service, or None for an in-memory log."""
        machine = self._machine
        if request.namespace != KUBERNETES_NAMESPACE:
            return machine.site.hooks.get_service_log_path(machine, request.id)
        path = self.get_container_log_paths().get(request.id)
        if path is None:
            raise TalosRpcError("UNKNOWN", f'container "{request.id}" not found')
        return path

    async def Logs(self, request: Any, caller: TalosCaller) -> AsyncIterator[Any]:
        """Stream a container or service log, from its file if it has one and otherwise from memory."""
        machine = self._machine
        file = self._find_log_file(request)
        if file is not None and file.exists():
            boot_id = machine.boot_id

            def follow() -> bool:
                return bool(request.follow) and machine.powered and machine.boot_id == boot_id

            async with contextlib.aclosing(
                log_file.stream_chunks(file, request.tail_lines, follow)
            ) as chunks:
                async for chunk in chunks:
                    yield common.Data(bytes=chunk)
            if request.follow:  # a followed stream stops only when the machine goes down
                raise TalosRpcError("UNAVAILABLE", "error reading from server: EOF")
            return
        log = self._get_in_memory_logs().get(request.id) if file is None else None
        if log is None:
            raise TalosRpcError("UNKNOWN", f'log "{request.id}" was not registered')
        lines = list(log)
        if request.tail_lines >= 0:
            lines = lines[-request.tail_lines :] if request.tail_lines else []
        for line in lines:
            yield common.Data(bytes=f"{line}\n".encode())


class StorageCalls:
    """``storage.StorageService`` of one machine."""

    def __init__(self, machine: MachineProtocol) -> None:
        self._machine = machine

    async def Disks(self, request: Any, caller: TalosCaller) -> Any:
        machine = self._machine
        disks = [
            storage.Disk(
                size=disk.size,
                model=disk.model,
                device_name=f"/dev/{disk.name}",
                serial=disk.serial,
                readonly=disk.readonly,
                type="HDD" if disk.rotational else DISK_TYPES.get(disk.transport, 0),
                system_disk=disk.name == machine.disk.device,
            )
            for disk in (ROOT_IMAGE, *machine.hardware.disks)
        ]
        return storage.DisksResponse(messages=[storage.Disks(disks=disks)])


class TimeCalls:
    """``time.TimeService``. Machines use the host clock; clock skew appears only in these replies."""

    def __init__(self, machine: MachineProtocol) -> None:
        self._machine = machine

    async def Time(self, request: Any, caller: TalosCaller) -> Any:
        reply = time_pb.Time(server=get_time_servers(self._machine)[0])
        reply.remotetime.GetCurrentTime()
        reply.localtime.FromNanoseconds(
            reply.remotetime.ToNanoseconds() + int(self._machine.clock_ahead_s * 1e9)
        )
        return time_pb.TimeResponse(messages=[reply])
