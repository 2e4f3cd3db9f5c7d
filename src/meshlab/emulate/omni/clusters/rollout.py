"""Another Talos for the machines of a cluster, as Omni rolls it out: masters first, one at a time.

After v1.10.4 ``omni/controllers/omni/talosupgrade/status.go`` (who may go when), ``machineconfig/status.go`` (one
machine) and ``talos/lifecycle/manager.go`` (installed, leadership handed on, drained, rebooted). It looks at no Vault.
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
    """Brings the machines of one cluster to its Talos.

    Parameters
    ----------
    nodes
        The same machines in Kubernetes.
    """

    def __init__(self, name: str, store: ResourceStore, nodes: Nodes) -> None:
        self._name = name
        self._store = store
        self._nodes = nodes
        self.errors: dict[str, str] = {}
        """By machine, why its upgrade did not go on."""
        self._last = ""
        self._holder = ""
        self._before = ""
        self._masters = 0
        self._again_at = 0.0
        self._work: asyncio.Task[None] | None = None

    async def stop(self) -> None:
        """Stop working, as an Omni that goes away does: who is being upgraded is known afterwards, and begun anew."""
        await end(self._work)
        self._work = None

    def pending(self, machine: Host) -> bool:
        """Whether a machine gets another Talos before it gets its configuration."""
        installed = machine.config is not None and machine.disk.installed
        booted = machine.talos_version, machine.disk.schematic
        return installed and booted != (self._wanted, schematic_of(self._installer_for(machine)))

    def _installer_for(self, machine: Host) -> str:
        """Unless the cluster lists extensions, a machine keeps those that it joined with."""
        return self.installer.replace(PLAIN, machine.hardware.extensions.schematic or PLAIN)

    @property
    def installer(self) -> str:
        """The Image Factory's installer with the cluster's extensions; others are an upgrade like another version."""
        named = self._store.spec(types.EXTENSIONS, f"schematic-{self._name}")
        listed = " ".join(sorted(named.extensions)) if named is not None else ""
        schematic = sha256(listed.encode()).hexdigest() if listed else PLAIN
        return f"factory.talos.dev/metal-installer/{schematic}:{self._wanted}"

    @property
    def _wanted(self) -> str:
        spec = self._store.spec(types.CLUSTER, self._name)
        return f"v{spec.talos_version}" if spec is not None else ""

    async def reconcile(self, machines: Mapping[str, Host], masters: frozenset[str]) -> None:
        """Take the next step, and say how far it is."""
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
        whole = all(machine.stage == "running" and machine.ready for machine in machines.values())
        if not self._holder and outdated and (whole or reverting):
            self._holder = min(outdated, key=lambda uuid: (uuid not in masters, uuid))
            self._begin(machines[self._holder])
        count = f"{min(len(machines) - len(outdated) + 1, len(machines))}/{len(machines)}"
        self._say(
            REVERTING if reverting else UPGRADING,
            f"reverting update {count}" if reverting else f"updating machines {count}",
            f"current machine: {self._holder}" if self._holder else WAITS,
        )

    async def _go_on(self, machine: Host) -> None:
        """Look at the machine that is being upgraded: let it go once it is back, or try again."""
        uuid = machine.hardware.uuid
        if self._work is not None and not self._work.done():
            return
        back = machine.powered and bool(machine.joined) and machine.boot_id != self._before
        if not back:
            return
        if self.pending(machine):
            if machine.stage == "running" and time.monotonic() >= self._again_at:
                self._begin(machine)
            return
        try:
            await self._nodes.cordon(machine.hostname, on=False)
        except NotDone:
            return  # the next look tries again
        self.errors.pop(uuid, None)
        self._holder = self._before = ""

    def _begin(self, machine: Host) -> None:
        self._before = ""
        self._work = asyncio.create_task(self._upgrade(machine), name=f"omni-upgrades-{machine.name}")

    async def _upgrade(self, machine: Host) -> None:
        """Install, drain and reboot one machine; what goes wrong is tried again from the beginning."""
        timings = machine.site.timings
        uuid = machine.hardware.uuid
        try:
            beside = all(
                "machine.LifecycleService" not in minor(version).lacking_services
                for version in (machine.talos_version, self._wanted)
            )
            image = self._installer_for(machine)
            boot = machine.boot_id
            if beside:
                await self._install(machine, image)
                if self._masters > 1 and machine.config is not None and machine.config.is_control_plane:
                    hand_on = talos.EtcdForfeitLeadershipRequest()
                    await _call(machine, "machine.MachineService", "EtcdForfeitLeadership", hand_on)
            await self._nodes.cordon(machine.hostname)
            try:
                await self._nodes.drain(machine.hostname, timings.omni_drain_s)
            except NotDone:
                if beside:
                    raise
                # Here the machine itself drains, and goes on after 5 minutes (v1.13.9 pkg/kubernetes, Drain).
            if beside:
                await _call(machine, "machine.MachineService", "Reboot", talos.RebootRequest())
            else:
                await _call(machine, "machine.MachineService", "Upgrade", talos.UpgradeRequest(image=image))
            self._before = boot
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
