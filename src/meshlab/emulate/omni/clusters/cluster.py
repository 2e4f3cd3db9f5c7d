"""What Omni does with a cluster that was asked for: configurations, one bootstrap, status (facts: §6.8)."""

from __future__ import annotations

import asyncio
import time
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from meshlab.emulate.omni.classes import allocate
from meshlab.emulate.omni.clusters.authorities import Authorities
from meshlab.emulate.omni.clusters.etcd_audit import EtcdAudit
from meshlab.emulate.omni.clusters.programs import Programs
from meshlab.emulate.omni.clusters.rollout import Rollout
from meshlab.emulate.omni.kubernetes_proxy import Behind
from meshlab.emulate.omni.machines import HOLDER, Machines
from meshlab.emulate.talos.request import Request
from meshlab.live._generated import omni_specs_pb2
from meshlab.live.omni import resources as types
from meshlab.live.talos.config_schema.validation import ConfigError
from meshlab.live.talos.machine_config import machine_config
from meshlab.live.talos.patch import patched
from meshlab.live.talos.secrets_bundle import SecretsBundle
from meshlab.live.talos.settings import ClusterSettings, NodeSettings

if TYPE_CHECKING:
    from meshlab.emulate.cosi.store import ResourceStore
    from meshlab.emulate.omni.clusters.nodes import Nodes
    from meshlab.emulate.talos.environment import Host
    from meshlab.live.talos.resources import ResourceType

pb: Any = omni_specs_pb2

STAGES = {
    "booting": 1,
    "installing": 2,
    "maintenance": 3,
    "running": 4,
    "rebooting": 7,
    "shutting down": 8,
    "resetting": 5,
    "upgrading": 6,
    "off": 11,
}
SCALING_UP = 1
RUNNING = 3
DESTROYING = 4
SET_SCALING_UP = 1
SET_RUNNING = 3
FORGETS_S = 1.0
"""How long Omni still tries to reach a machine that it is to forget; a real one does for ten seconds."""


class OmniCluster:
    """One cluster under Omni's hand.

    Parameters
    ----------
    store
        Omni's resources.
    machines
        Those that have joined.
    nodes
        Its machines in Kubernetes.
    """

    def __init__(self, name: str, store: ResourceStore, machines: Machines, nodes: Nodes) -> None:
        self.name = name
        self.rollout = Rollout(name, store, nodes)
        self.programs = Programs(name, store, nodes)
        self._audit = EtcdAudit()
        self._born_with: dict[str, str] = {}
        self._secrets: Authorities | None = None
        self._store = store
        self._machines = machines
        self._configured: dict[str, str] = {}
        self._texts: dict[str, tuple[tuple[object, ...], str]] = {}
        self._errors: dict[str, str] = {}
        self._ended: set[str] = set()
        self._leaving: dict[str, str] = {}
        """Machines that are still to be reset, with the machine set that they were in."""
        self._forgotten: dict[str, float] = {}
        """Of those whose link was removed, when the cluster lets go of them."""

    @property
    def bundle(self) -> SecretsBundle | None:
        """Its newest secrets; None until they are made."""
        return self._secrets.bundle if self._secrets else None

    def behind(self) -> Behind | None:
        """Give what its Kubernetes API is reached by; None while it has no control plane."""
        roles = self.nodes()
        masters = [
            self._machines[uuid]
            for uuid, role in roles.items()
            if role == "controlplane" and uuid in self._machines
        ]
        up = [machine.hardware.address for machine in masters if machine.powered and machine.joined]
        return Behind(up, self.bundle) if self.bundle is not None and up else None

    def nodes(self) -> dict[str, str]:
        """Give the UUIDs of its machines with their role; without those that are to go."""
        return {
            node.metadata.id: "controlplane"
            if types.LABEL_CONTROL_PLANE in node.metadata.labels
            else "worker"
            for node in self._of(types.MACHINE_SET_NODE)
            if node.metadata.phase == "running"
        }

    def _of(self, kind: ResourceType) -> list[Any]:
        """Give its resources of a type."""
        every = self._store.list("default", kind.name)
        return [one for one in every if one.metadata.labels.get(types.LABEL_CLUSTER) == self.name]

    @property
    def _going(self) -> bool:
        cluster = self._store.get(types.CLUSTER, self.name)
        return cluster is None or cluster.metadata.phase != "running"

    async def reconcile(self) -> None:
        """Bring the machines one step nearer to what is asked for, and say how things are."""
        if self._secrets is None:
            self._secrets = Authorities(
                self.name, self._store, await asyncio.to_thread(SecretsBundle.generate)
            )
        for machine_set in [] if self._going else self._of(types.MACHINE_SET):
            self._end(allocate(self._store, machine_set))
        nodes = self.nodes()
        for uuid, role in nodes.items():
            machine = self._machines.get(uuid) if uuid not in self._machines.leaving else None
            if machine is not None and machine.powered and machine.joined:
                await self._configure(machine, role, nodes)
        if not self._going:
            masters = frozenset(uuid for uuid, role in nodes.items() if role == "controlplane")
            present = {uuid: self._machines[uuid] for uuid in nodes if uuid in self._machines}
            await self.rollout.reconcile(present, masters)
            self._secrets.reconcile(present, masters)
            await self._audit.look([present[uuid] for uuid in masters if uuid in present])
            await self.programs.reconcile(present, masters, self._ready(nodes))
        self._let_go()
        self._bootstrap(nodes)
        self._publish(nodes)

    async def stop(self) -> None:
        """Stop what is under way; the machines go on."""
        await self.rollout.stop()

    def _ready(self, nodes: dict[str, str]) -> bool:
        machines = [self._machines.get(uuid) for uuid in nodes]
        return all(one is not None and one.stage == "running" and one.ready for one in machines)

    def _let_go(self) -> None:
        """Clean up after what is to go: its machines first, then their sets, then the cluster with its patches."""
        if self._going:
            self._end(self._of(types.MACHINE_SET))
        sets = self._of(types.MACHINE_SET)
        gone = {one.metadata.id for one in sets if one.metadata.phase != "running"}
        nodes = self._of(types.MACHINE_SET_NODE)
        self._end([node for node in nodes if node.metadata.labels.get(types.LABEL_MACHINE_SET) in gone])
        for node in self._of(types.MACHINE_SET_NODE):
            if node.metadata.phase != "running":  # it goes at once, its machine only when it is reset
                self._leaving[node.metadata.id] = node.metadata.labels[types.LABEL_MACHINE_SET]
                self._machines.leaving[node.metadata.id] = self.name
                self._finish(types.MACHINE_SET_NODE, node.metadata.id)
        for uuid in list(self._leaving):
            self._release(uuid)
        held = {one.metadata.labels.get(types.LABEL_MACHINE_SET) for one in self._of(types.MACHINE_SET_NODE)}
        held.update(self._leaving.values())
        for id in gone - held:
            self._store.remove(types.MACHINE_SET_STATUS, id)
            self._finish(types.MACHINE_SET, id)
        if self._going and not self._of(types.MACHINE_SET):
            for kind in (types.CONFIG_PATCH, types.EXTENSIONS):
                for one in self._of(kind):
                    self._store.remove(kind, one.metadata.id)
            self._finish(types.CLUSTER, self.name)

    def _end(self, resources: list[Any]) -> None:
        """Tear down what goes with something else: Omni itself destroys it once it is let go."""
        for one in resources:
            if one.metadata.phase == "running":
                self._ended.add(one.metadata.id)
                self._store.teardown(self._store.kinds[one.metadata.type], one.metadata.id)

    def _finish(self, kind: ResourceType, id: str) -> None:
        """Let go of a resource that is to go; whoever tore it down destroys it."""
        self._store.let_go(kind, id, HOLDER)
        if id in self._ended:
            self._ended.discard(id)
            self._store.remove(kind, id)

    def _release(self, uuid: str) -> None:
        """Reset a machine that the cluster no longer has; it is free once that is done, or once Omni forgot it."""
        machine = self._machines.get(uuid)
        if machine is None and time.monotonic() < self._forgotten.setdefault(
            uuid, time.monotonic() + FORGETS_S
        ):
            return
        if machine is not None and (machine.config is not None or not machine.joined):
            if machine.powered and machine.joined and machine.busy is None:
                whole = self._going or not self.nodes()
                wipe = frozenset({"STATE", "EPHEMERAL"})
                machine.request(Request("reset", "omni", graceful=not whole, wipe=wipe))
            return
        self._configured.pop(uuid, None)
        self._born_with.pop(uuid, None)
        self.programs.forget(uuid)
        self._store.remove(types.CLUSTER_MACHINE_STATUS, uuid)
        self._machines.leaving.pop(uuid, None)
        self._forgotten.pop(uuid, None)
        del self._leaving[uuid]

    def _settings(self, nodes: dict[str, str]) -> ClusterSettings | None:
        spec = self._store.spec(types.CLUSTER, self.name)
        first = self._first_control_plane(nodes)
        if spec is None or first is None:
            return None
        return ClusterSettings(
            self.name,
            f"https://{first.hardware.address}:6443",
            talos_version=f"v{spec.talos_version}",
            kubernetes_version=f"v{spec.kubernetes_version}",
            kubespan=None,
        )

    def _first_control_plane(self, nodes: dict[str, str]) -> Host | None:
        """The control plane that is bootstrapped: always the same one."""
        uuids = sorted(
            uuid for uuid, role in nodes.items() if role == "controlplane" and uuid in self._machines
        )
        return self._machines[uuids[0]] if uuids else None

    async def _configure(self, machine: Host, role: Any, nodes: dict[str, str]) -> None:
        settings = self._settings(nodes)
        if settings is None or not _takes_configuration(machine) or self.rollout.pending(machine):
            return
        uuid = machine.hardware.uuid
        # What a cluster had when a machine came; since then its programs are upgraded one by one.
        version = self._born_with.setdefault(uuid, settings.kubernetes_version)
        settings = replace(settings, kubernetes_version=version)
        selection = self._store.spec(types.INSTALL_DISK, uuid)
        if uuid in self._machines.schematics:  # the installed system boots with its schematic's arguments
            machine.hardware = replace(machine.hardware, kernel_arguments=self._machines.schematics[uuid])
        node = NodeSettings(
            role,
            hostname=machine.name,
            install_disk=selection.disk if selection else f"/dev/{machine.hardware.disks[0].name}",
            install_image=self.rollout.installer,
        )
        try:
            text = await self._text(uuid, settings, node)
            if not _takes_configuration(machine):
                return
            if self._configured.get(uuid) != text or machine.config is None:
                machine.configure(text)
                self._configured[uuid] = text
            self._errors.pop(uuid, None)
        except (ConfigError, ValueError) as error:
            self._errors[uuid] = str(error)

    async def _text(self, uuid: str, settings: ClusterSettings, node: NodeSettings) -> str:
        """Gives a machine's configuration. It is made when what it is made of changes, and beside everything else.

        All of the embedded world's traffic waits for whoever works in its event loop: writing six configurations there
        took longer than etcd waits for its leader.
        """
        patches = self._patches(uuid)
        assert self._secrets is not None
        of = (self._secrets.of(uuid), settings, node, patches)
        known = self._texts.get(uuid)
        if known is None or known[0] != of:
            known = of, await asyncio.to_thread(_written, *of)
            self._texts[uuid] = known
        return known[1]

    def _patches(self, uuid: str) -> list[str]:
        node = self._store.get(types.MACHINE_SET_NODE, uuid)
        set_id = node.metadata.labels.get(types.LABEL_MACHINE_SET) if node is not None else None
        every = self._store.list("default", types.CONFIG_PATCH.name)  # in order of id, as Omni applies them
        own = [one for one in every if one.metadata.labels.get(types.LABEL_OWN_MACHINE) == uuid]
        shared = [
            one
            for one in self._of(types.CONFIG_PATCH)
            if types.LABEL_OWN_MACHINE not in (labels := one.metadata.labels)
            and labels.get(types.LABEL_MACHINE_SET, set_id) == set_id
            and labels.get(types.LABEL_MACHINE, uuid) == uuid
        ]
        return [pb.ConfigPatchSpec.FromString(patch.spec.proto_spec).data for patch in (*shared, *own)]

    def _bootstrap(self, nodes: dict[str, str]) -> None:
        status = self._store.spec(types.CLUSTER_BOOTSTRAP_STATUS, self.name)
        first = self._first_control_plane(nodes)
        if first is None or self._going or (status is not None and status.bootstrapped):
            return
        etcd = first.etcd
        if (
            etcd is not None
            and first.stage in ("booting", "running")
            and not etcd.has_data
            and not etcd.running
        ):
            etcd.bootstrap()
            bootstrapped = pb.ClusterBootstrapStatusSpec(bootstrapped=True)
            self._store.put(types.CLUSTER_BOOTSTRAP_STATUS, self.name, bootstrapped)

    def _publish(self, nodes: dict[str, str]) -> None:
        present = {uuid: self._machines[uuid] for uuid in nodes if uuid in self._machines}
        returned = [machine for uuid, machine in present.items() if uuid in self._machines.persistent]
        healthy = [machine for machine in returned if machine.stage == "running" and machine.ready]
        for uuid, machine in present.items():
            spec = pb.ClusterMachineStatusSpec(
                ready=machine in healthy,
                stage=STAGES[machine.stage],
                config_up_to_date=uuid in self._configured
                and uuid not in self._errors
                and not self.rollout.pending(machine),
                last_config_error=self._errors.get(uuid, "") or self.rollout.errors.get(uuid, ""),
                management_address=machine.hardware.address,
            )
            self._store.put(types.CLUSTER_MACHINE_STATUS, uuid, spec, labels={types.LABEL_CLUSTER: self.name})
        # As Omni does: a cluster whose machines are not counted yet is ready for a moment.
        done = bool(self._of(types.MACHINE_SET)) and len(healthy) == len(nodes)
        control_planes = [uuid for uuid, role in nodes.items() if role == "controlplane"]
        status = pb.ClusterStatusSpec(
            available=any(present[uuid] in healthy for uuid in control_planes if uuid in present),
            machines={
                "total": len(nodes),
                "healthy": len(healthy),
                "connected": sum(self._machines.connected(uuid) for uuid in present),
                "requested": len(nodes),
            },
            phase=DESTROYING if self._going else RUNNING if done else SCALING_UP,
            ready=done,
            controlplaneReady=bool(control_planes)
            and all(present.get(uuid) in healthy for uuid in control_planes),
        )
        self._store.put(types.CLUSTER_STATUS, self.name, status)
        for one in self._of(types.MACHINE_SET):
            self._publish_set(one, healthy)

    def _publish_set(self, machine_set: Any, healthy: list[Host]) -> None:
        """Say how one set of machines is."""
        id = machine_set.metadata.id
        nodes = self._of(types.MACHINE_SET_NODE)
        mine = [n.metadata.id for n in nodes if n.metadata.labels.get(types.LABEL_MACHINE_SET) == id]
        well = [uuid for uuid in mine if self._machines.get(uuid) in healthy]
        connected = sum(uuid in self._machines and self._machines.connected(uuid) for uuid in mine)
        ready = len(well) == len(mine)
        spec = pb.MachineSetStatusSpec(
            phase=SET_RUNNING if ready else SET_SCALING_UP,
            ready=ready,
            machines={
                "total": len(mine),
                "healthy": len(well),
                "connected": connected,
                "requested": len(mine),
            },
        )
        self._store.put(types.MACHINE_SET_STATUS, id, spec, labels=dict(machine_set.metadata.labels))


def _written(bundle: SecretsBundle, settings: ClusterSettings, node: NodeSettings, patches: list[str]) -> str:
    return patched(machine_config(bundle, settings, node).reveal(), patches)


def _takes_configuration(machine: Host) -> bool:
    """Whether a machine is in a state in which it takes a configuration."""
    waits = machine.stage == "maintenance"
    runs = machine.config is not None and machine.stage in ("booting", "running")
    return (waits or runs) and machine.busy is None
