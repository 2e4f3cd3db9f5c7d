"""Talos upgrades by Omni: one machine at a time, control-plane nodes first.

Based on v1.10.4 ``omni/controllers/omni/talosupgrade/status.go`` (ordering), ``machineconfig/status.go``
(per-machine state) and ``talos/lifecycle/manager.go`` (install, transfer leadership, drain, reboot). The
upgrade does not check Vault's health.
"""

import asyncio
import time
from collections.abc import Mapping
from typing import Any

from meshlab.emulate.cosi.store import ResourceStore
from meshlab.emulate.omni.clusters.nodes import NodeOperationError, OmniNodeClient
from meshlab.emulate.omni.validation import is_machine_locked
from meshlab.emulate.processes.tasks import cancel_and_wait
from meshlab.emulate.talos.api import roles
from meshlab.emulate.talos.api.errors import TalosRpcError
from meshlab.emulate.talos.api.server import RpcMethod
from meshlab.emulate.talos.api.tls import TalosCaller
from meshlab.emulate.talos.api.upgrade import parse_schematic_id
from meshlab.emulate.talos.environment import MachineProtocol
from meshlab.live._generated import lifecycle_pb2, machine_pb2, omni_specs_pb2
from meshlab.live.omni import resources as types
from meshlab.live.talos.config_schema.minors import get_minor
from meshlab.live.talos.extensions import get_short_names
from meshlab.live.talos.image_factory import compute_schematic_id, format_installer

pb: Any = omni_specs_pb2
lifecycle_pb: Any = lifecycle_pb2
talos: Any = machine_pb2

CONTAINERD_INSTANCE = {"driver": "CRI", "namespace": "NS_SYSTEM"}
ADMIN_CALLER = TalosCaller(frozenset({roles.ADMIN}))
PHASE_UPGRADING = 1
PHASE_DONE = 2
PHASE_REVERTING = 4
WAITING_STEP = "waiting for the cluster to be ready"


class TalosUpgradeController:
    """Upgrades a cluster's machines to the Talos version and extensions in its spec."""

    def __init__(self, name: str, store: ResourceStore, nodes: OmniNodeClient) -> None:
        self._name = name
        self._store = store
        self._nodes = nodes
        self.errors: dict[str, str] = {}
        """The last upgrade error by machine UUID."""
        self._last_completed_version = ""
        self._current_uuid = ""
        """The machine that is being upgraded, or an empty string."""
        self._previous_boot_id = ""
        """The boot ID of the upgrading machine before its reboot. Empty until the reboot is requested."""
        self._control_plane_count = 0
        self._retry_at = 0.0
        self._task: asyncio.Task[None] | None = None

    async def stop(self) -> None:
        """Cancel the running upgrade, as in an Omni outage. The next reconcile restarts it on the same machine."""
        await cancel_and_wait(self._task)
        self._task = None

    def needs_upgrade(self, machine: MachineProtocol) -> bool:
        """Return whether a machine must be upgraded before it receives configuration changes."""
        installed = machine.config is not None and machine.disk.installed
        booted_image = machine.talos_version, machine.disk.schematic
        return installed and booted_image != (
            self._target_version,
            parse_schematic_id(self.get_installer(machine)),
        )

    def get_installer(self, machine: MachineProtocol) -> str:
        """Return the Image Factory installer for a machine. A change of its extensions also triggers an upgrade.

        The machine's own list replaces the cluster's. Without either, it keeps the extensions that it joined with.
        """
        schematic = machine.hardware.extensions.schematic
        for owner in (machine.hardware.uuid, self._name):
            if (spec := self._store.spec(types.EXTENSIONS, f"schematic-{owner}")) is not None:
                schematic = compute_schematic_id(spec.extensions)
                machine.disk.extensions_by_schematic[schematic] = tuple(get_short_names(spec.extensions))
                break
        return format_installer(schematic, self._target_version, "metal")

    @property
    def _target_version(self) -> str:
        spec = self._store.spec(types.CLUSTER, self._name)
        return f"v{spec.talos_version}" if spec is not None else ""

    async def reconcile(
        self, machines: Mapping[str, MachineProtocol], control_planes: frozenset[str]
    ) -> None:
        """Advance the upgrade by one step and publish its status."""
        self._control_plane_count = len(control_planes)
        if self._current_uuid and self._current_uuid not in machines:
            self._current_uuid = self._previous_boot_id = ""
        if self._current_uuid:
            await self._check_progress(machines[self._current_uuid])
        outdated_uuids = [uuid for uuid, machine in machines.items() if self.needs_upgrade(machine)]
        if not outdated_uuids and not self._current_uuid:
            self._last_completed_version = self._target_version
            self._publish_status(PHASE_DONE)
            return
        reverting = self._target_version == self._last_completed_version and any(
            machine.talos_version != self._target_version for machine in machines.values()
        )
        all_ready = all(machine.stage == "running" and machine.ready for machine in machines.values())
        unlocked_uuids = [uuid for uuid in outdated_uuids if not is_machine_locked(self._store, uuid)]
        if not self._current_uuid and unlocked_uuids and (all_ready or reverting):
            self._current_uuid = min(unlocked_uuids, key=lambda uuid: (uuid not in control_planes, uuid))
            self._start_upgrade(machines[self._current_uuid])
        waiting_step = WAITING_STEP if unlocked_uuids else "all machines are locked"
        progress = f"{min(len(machines) - len(outdated_uuids) + 1, len(machines))}/{len(machines)}"
        self._publish_status(
            PHASE_REVERTING if reverting else PHASE_UPGRADING,
            f"reverting update {progress}" if reverting else f"updating machines {progress}",
            f"current machine: {self._current_uuid}" if self._current_uuid else waiting_step,
        )

    async def _check_progress(self, machine: MachineProtocol) -> None:
        """Uncordon the current machine once it has rebooted into the target image, or retry its upgrade."""
        uuid = machine.hardware.uuid
        if self._task is not None and not self._task.done():
            return
        reconnected = (
            machine.powered and bool(machine.siderolink_address) and machine.boot_id != self._previous_boot_id
        )
        if not reconnected:
            return
        if self.needs_upgrade(machine):
            if machine.stage == "running" and time.monotonic() >= self._retry_at:
                self._start_upgrade(machine)
            return
        try:
            await self._nodes.cordon(machine.hostname, on=False)
        except NodeOperationError:
            return  # retried at the next reconcile
        self.errors.pop(uuid, None)
        self._current_uuid = self._previous_boot_id = ""

    def _start_upgrade(self, machine: MachineProtocol) -> None:
        self._previous_boot_id = ""
        self._task = asyncio.create_task(self._upgrade(machine), name=f"omni-upgrades-{machine.name}")

    async def _upgrade(self, machine: MachineProtocol) -> None:
        """Install, drain and reboot one machine. After a failure, the whole sequence is retried."""
        timings = machine.site.timings
        uuid = machine.hardware.uuid
        try:
            use_lifecycle_api = all(
                "machine.LifecycleService" not in get_minor(version).unsupported_services
                for version in (machine.talos_version, self._target_version)
            )
            image = self.get_installer(machine)
            boot_id = machine.boot_id
            if use_lifecycle_api:
                await self._install(machine, image)
                if (
                    self._control_plane_count > 1
                    and machine.config is not None
                    and machine.config.is_control_plane
                ):
                    forfeit_request = talos.EtcdForfeitLeadershipRequest()
                    await _call(machine, "machine.MachineService", "EtcdForfeitLeadership", forfeit_request)
            await self._nodes.cordon(machine.hostname)
            try:
                await self._nodes.drain(machine.hostname, timings.omni_drain_s)
            except NodeOperationError:
                if use_lifecycle_api:
                    raise
                # With the legacy API, Talos drains the node and continues after 5 minutes (v1.13.9
                # pkg/kubernetes, Drain).
            if use_lifecycle_api:
                await _call(machine, "machine.MachineService", "Reboot", talos.RebootRequest())
            else:
                await _call(machine, "machine.MachineService", "Upgrade", talos.UpgradeRequest(image=image))
            self._previous_boot_id = boot_id
            self.errors.pop(uuid, None)
        except (NodeOperationError, TalosRpcError) as error:
            self.errors[uuid] = f"upgrade failed: {error}"
        self._retry_at = time.monotonic() + timings.omni_retry_s

    async def _install(self, machine: MachineProtocol, image: str) -> None:
        pull_request = lifecycle_pb.ImageServicePullRequest(containerd=CONTAINERD_INSTANCE, image_ref=image)
        upgrade_request = lifecycle_pb.LifecycleServiceUpgradeRequest(
            containerd=CONTAINERD_INSTANCE, source={"image_name": image}
        )
        for service, name, request in (
            ("ImageService", "Pull", pull_request),
            ("LifecycleService", "Upgrade", upgrade_request),
        ):
            call = RpcMethod(f"machine.{service}", name, None)
            async for _ in machine.api.perform_stream(call, request, ADMIN_CALLER):
                pass

    def _publish_status(self, phase: int, status: str = "", step: str = "") -> None:
        spec = pb.TalosUpgradeStatusSpec(
            phase=phase,
            status=status,
            step=step,
            last_upgrade_version=self._last_completed_version.removeprefix("v"),
            current_upgrade_version=self._target_version.removeprefix("v")
            if phase == PHASE_UPGRADING
            else "",
        )
        self._store.put(types.TALOS_UPGRADE_STATUS, self._name, spec)


async def _call(machine: MachineProtocol, service: str, name: str, request: Any) -> Any:
    return await machine.api.perform(RpcMethod(service, name, None), request, ADMIN_CALLER)
