"""Talos upgrades by Omni: one machine at a time, control-plane nodes first.

Based on v1.10.4 ``omni/controllers/omni/talosupgrade/status.go`` (ordering), ``machineconfig/status.go``
(per-machine state) and ``talos/lifecycle/manager.go`` (install, transfer leadership, drain, reboot). The
upgrade does not check Vault's health.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Mapping
from hashlib import sha256
from typing import TYPE_CHECKING, Any

from meshlab.emulate.omni.clusters.nodes import Nodes, NotDone
from meshlab.emulate.processes.tasks import end
from meshlab.emulate.talos.api import roles
from meshlab.emulate.talos.api.errors import Fault
from meshlab.emulate.talos.api.server import Call
from meshlab.emulate.talos.api.tls import Caller
from meshlab.emulate.talos.api.upgrade import PLAIN, schematic_of
from meshlab.live._generated import lifecycle_pb2, machine_pb2, omni_specs_pb2
from meshlab.live.omni import resources as types
from meshlab.live.talos.config_schema.minors import minor

if TYPE_CHECKING:
    from meshlab.emulate.cosi.store import ResourceStore
    from meshlab.emulate.talos.environment import Host

pb: Any = omni_specs_pb2
life: Any = lifecycle_pb2
talos: Any = machine_pb2

WHERE = {"driver": "CRI", "namespace": "NS_SYSTEM"}
ADMIN = Caller(frozenset({roles.ADMIN}))
UPGRADING = 1
DONE = 2
REVERTING = 4
WAITS = "waiting for the cluster to be ready"


class Rollout:
    """Upgrades a cluster's machines to the Talos version and extensions in its spec."""

    def __init__(self, name: str, store: ResourceStore, nodes: Nodes) -> None:
        self._name = name
        self._store = store
        self._nodes = nodes
        self.errors: dict[str, str] = {}
        """The last upgrade error by machine UUID."""
        self._last = ""
        self._holder = ""
        self._before = ""
        self._masters = 0
        self._again_at = 0.0
        self._work: asyncio.Task[None] | None = None

    async def stop(self) -> None:
        """Cancel the running upgrade, as in an Omni outage. The next reconcile restarts it on the same machine."""
        await end(self._work)
        self._work = None

    def pending(self, machine: Host) -> bool:
        """Return whether a machine must be upgraded before it receives configuration changes."""
        installed = machine.config is not None and machine.disk.installed
        booted = machine.talos_version, machine.disk.schematic
        return installed and booted != (self._wanted, schematic_of(self._installer_for(machine)))

    def _installer_for(self, machine: Host) -> str:
        """Unless the cluster lists extensions, a machine keeps those that it joined with."""
        return self.installer.replace(PLAIN, machine.hardware.extensions.schematic or PLAIN)

    @property
    def installer(self) -> str:
        """The Image Factory installer with the cluster's extensions. Changing them also triggers an upgrade."""
        extensions_spec = self._store.spec(types.EXTENSIONS, f"schematic-{self._name}")
        names = " ".join(sorted(extensions_spec.extensions)) if extensions_spec is not None else ""
        schematic = sha256(names.encode()).hexdigest() if names else PLAIN
        return f"factory.talos.dev/metal-installer/{schematic}:{self._wanted}"

    @property
    def _wanted(self) -> str:
        spec = self._store.spec(types.CLUSTER, self._name)
        return f"v{spec.talos_version}" if spec is not None else ""

    async def reconcile(self, machines: Mapping[str, Host], masters: frozenset[str]) -> None:
        """Advance the upgrade by one step and publish its status."""
        self._masters = len(masters)
        if self._holder and self._holder not in machines:
            self._holder = self._before = ""
        if self._holder:
            await self._go_on(machines[self._holder])
        outdated = [uuid for uuid, machine in machines.items() if self.pending(machine)]
        if not outdated and not self._holder:
            self._last = self._wanted
            self._say(DONE)
            return
        reverting = self._wanted == self._last and any(
            machine.talos_version != self._wanted for machine in machines.values()
        )
        all_ready = all(machine.stage == "running" and machine.ready for machine in machines.values())
        if not self._holder and outdated and (all_ready or reverting):
            self._holder = min(outdated, key=lambda uuid: (uuid not in masters, uuid))
            self._begin(machines[self._holder])
        progress = f"{min(len(machines) - len(outdated) + 1, len(machines))}/{len(machines)}"
        self._say(
            REVERTING if reverting else UPGRADING,
            f"reverting update {progress}" if reverting else f"updating machines {progress}",
            f"current machine: {self._holder}" if self._holder else WAITS,
        )

    async def _go_on(self, machine: Host) -> None:
        """Uncordon the current machine once it has rebooted into the target image, or retry its upgrade."""
        uuid = machine.hardware.uuid
        if self._work is not None and not self._work.done():
            return
        reconnected = machine.powered and bool(machine.joined) and machine.boot_id != self._before
        if not reconnected:
            return
        if self.pending(machine):
            if machine.stage == "running" and time.monotonic() >= self._again_at:
                self._begin(machine)
            return
        try:
            await self._nodes.cordon(machine.hostname, on=False)
        except NotDone:
            return  # retried at the next reconcile
        self.errors.pop(uuid, None)
        self._holder = self._before = ""

    def _begin(self, machine: Host) -> None:
        self._before = ""
        self._work = asyncio.create_task(self._upgrade(machine), name=f"omni-upgrades-{machine.name}")

    async def _upgrade(self, machine: Host) -> None:
        """Install, drain and reboot one machine. After a failure, the whole sequence is retried."""
        timings = machine.site.timings
        uuid = machine.hardware.uuid
        try:
            use_lifecycle_api = all(
                "machine.LifecycleService" not in minor(version).lacking_services
                for version in (machine.talos_version, self._wanted)
            )
            image = self._installer_for(machine)
            boot_id = machine.boot_id
            if use_lifecycle_api:
                await self._install(machine, image)
                if self._masters > 1 and machine.config is not None and machine.config.is_control_plane:
                    forfeit = talos.EtcdForfeitLeadershipRequest()
                    await _call(machine, "machine.MachineService", "EtcdForfeitLeadership", forfeit)
            await self._nodes.cordon(machine.hostname)
            try:
                await self._nodes.drain(machine.hostname, timings.omni_drain_s)
            except NotDone:
                if use_lifecycle_api:
                    raise
                # With the legacy API, Talos drains the node and continues after 5 minutes (v1.13.9
                # pkg/kubernetes, Drain).
            if use_lifecycle_api:
                await _call(machine, "machine.MachineService", "Reboot", talos.RebootRequest())
            else:
                await _call(machine, "machine.MachineService", "Upgrade", talos.UpgradeRequest(image=image))
            self._before = boot_id
            self.errors.pop(uuid, None)
        except (NotDone, Fault) as error:
            self.errors[uuid] = f"upgrade failed: {error}"
        self._again_at = time.monotonic() + timings.omni_retry_s

    async def _install(self, machine: Host, image: str) -> None:
        pull = life.ImageServicePullRequest(containerd=WHERE, image_ref=image)
        install = life.LifecycleServiceUpgradeRequest(containerd=WHERE, source={"image_name": image})
        for service, name, request in (
            ("ImageService", "Pull", pull),
            ("LifecycleService", "Upgrade", install),
        ):
            call = Call(f"machine.{service}", name, None)
            async for _ in machine.api.perform_stream(call, request, ADMIN):
                pass

    def _say(self, phase: int, status: str = "", step: str = "") -> None:
        spec = pb.TalosUpgradeStatusSpec(
            phase=phase,
            status=status,
            step=step,
            last_upgrade_version=self._last.removeprefix("v"),
            current_upgrade_version=self._wanted.removeprefix("v") if phase == UPGRADING else "",
        )
        self._store.put(types.TALOS_UPGRADE_STATUS, self._name, spec)


async def _call(machine: Host, service: str, name: str, request: Any) -> Any:
    return await machine.api.perform(Call(service, name, None), request, ADMIN)
