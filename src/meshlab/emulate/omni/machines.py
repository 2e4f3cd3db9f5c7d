"""The emulated Omni's registry of joined machines and their status resources.

A machine first authenticates with a shared join token, and afterwards with a unique token of its own. A Link
resource represents its SideroLink tunnel to Omni.
"""

import hashlib
import time
from collections.abc import Mapping
from datetime import UTC, datetime
from functools import lru_cache
from typing import Any

from meshlab.emulate.cosi.store import ResourceStore
from meshlab.emulate.omni.audit import encode_kernel_line
from meshlab.emulate.talos.environment import MachineProtocol
from meshlab.emulate.talos.request import LifecycleRequest
from meshlab.live import yaml_text
from meshlab.live._generated import omni_specs_pb2
from meshlab.live.omni import resources as types

specs: Any = omni_specs_pb2
ROLES = {"controlplane": 1, "worker": 2}
FINALIZER = "MeshlabController"
"""The finalizer on resources that need cleanup before they are destroyed."""


TOKEN_STATE_ACTIVE = 1
TOKEN_STATE_REVOKED = 2
_MACHINE_RESOURCE_TYPES = (
    types.MACHINE_STATUS,
    types.MACHINE,
    types.MACHINE_LABELS,
    types.NODE_TOKEN_STATUS,
    types.INSTALL_DISK,
)


def _is_token_valid(token: Any) -> bool:
    expiration = token.expiration_time if token.HasField("expiration_time") else None
    return not token.revoked and (expiration is None or expiration.ToDatetime(tzinfo=UTC) > datetime.now(UTC))


def _is_reachable(machine: MachineProtocol) -> bool:
    return machine.powered and bool(machine.siderolink_address)


@lru_cache(maxsize=256)
def _parse_hostname(patch: str) -> str:
    for document in yaml_text.load_all(patch):
        if isinstance(document, Mapping) and document.get("kind") == "HostnameConfig":
            return str(document.get("hostname", ""))
    return ""


class MachineRegistry(Mapping[str, MachineProtocol]):
    """Joined machines by UUID. A machine stays registered until its Link resource is removed."""

    def __init__(self, store: ResourceStore) -> None:
        self._store = store
        self._machines_by_uuid: dict[str, MachineProtocol] = {}
        self._unique_tokens: dict[str, str] = {}
        self._logs: dict[str, list[bytes]] = {}
        self._log_positions: dict[str, tuple[str, int]] = {}
        """The (boot ID, number of kernel log lines collected) of each machine, by UUID."""
        self._last_seen: dict[str, float] = {}
        self.persistent_token_uuids: set[str] = set()
        """Machines that have connected since Talos was installed, so that their unique token is on disk."""
        self.schematics: dict[str, tuple[str, ...]] = {}
        """The kernel arguments built into each machine's image, by UUID. A machine is listed only if it booted
        with different arguments, entered at the boot menu.
        """
        self.former_clusters: dict[str, str] = {}
        """The former cluster of each machine that is waiting to be reset."""

    def __getitem__(self, uuid: str) -> MachineProtocol:
        return self._machines_by_uuid[uuid]

    def __iter__(self) -> Any:
        return iter(list(self._machines_by_uuid))

    def __len__(self) -> int:
        return len(self._machines_by_uuid)

    @property
    def clusters(self) -> dict[str, str]:
        """The cluster name of each allocated machine, by UUID."""
        nodes = self._store.list("default", types.MACHINE_SET_NODE.name)
        clusters_by_uuid = {
            node.metadata.id: node.metadata.labels.get(types.LABEL_CLUSTER, "") for node in nodes
        }
        return clusters_by_uuid | self.former_clusters

    def is_connected(self, uuid: str) -> bool:
        """Return whether Omni reports a machine as connected, which lasts for a while after it was last seen.

        The delay is the WireGuard peer timeout that KubeSpan also uses (v1.10.4
        ``internal/pkg/siderolink/manager.go``).
        """
        machine = self._machines_by_uuid[uuid]
        now = time.monotonic()
        if _is_reachable(machine):
            self._last_seen[uuid] = now
        return now - self._last_seen.get(uuid, float("-inf")) < machine.site.timings.kubespan.peer_down_s

    def may_join(self, uuid: str, unique_token: str, token: str) -> bool:
        """Return whether a machine authenticates with a valid join token or its unique token."""
        stored_token = self._unique_tokens.get(uuid)
        if unique_token == stored_token or uuid in self.persistent_token_uuids:
            return unique_token == stored_token
        token_spec = self._store.spec(types.JOIN_TOKEN, token)
        return token_spec is not None and _is_token_valid(token_spec)

    def add(self, machine: MachineProtocol, unique_token: str, subnet: str) -> None:
        """Register a machine."""
        uuid = machine.hardware.uuid
        self._unique_tokens[uuid] = unique_token
        self._machines_by_uuid[uuid] = machine
        if machine.disk.installed:
            self.persistent_token_uuids.add(uuid)
        state = "PERSISTENT" if uuid in self.persistent_token_uuids else "EPHEMERAL"
        self._store.put(types.NODE_TOKEN_STATUS, uuid, specs.NodeUniqueTokenStatusSpec(state=state))
        self._store.put(types.LINK, uuid, specs.SiderolinkSpec(node_subnet=subnet, connected=True))
        self._store.add_finalizer(types.LINK, uuid, FINALIZER)
        # v1.10.4 machine_status.go, reconcilePlatformTagLabels
        if self._store.get(types.MACHINE_LABELS, uuid) is None:
            initial_annotations = {f"{types.PREFIX}platform-tag-labels-initialized": ""}
            self._store.put(
                types.MACHINE_LABELS, uuid, specs.MachineLabelsSpec(), annotations=initial_annotations
            )
        self.publish(uuid)

    def refresh(self) -> None:
        """Publish the status of all machines and join tokens, and remove machines whose Link is being deleted."""
        for token, spec in self._store.specs(types.JOIN_TOKEN).items():
            status = specs.JoinTokenStatusSpec(
                state=TOKEN_STATE_ACTIVE if _is_token_valid(spec) else TOKEN_STATE_REVOKED, name=spec.name
            )
            self._store.put(types.JOIN_TOKEN_STATUS, token, status)
        for uuid in self:
            link = self._store.get(types.LINK, uuid)
            if link is not None and link.metadata.phase == "running":
                self.publish(uuid)
                continue
            machine = self._machines_by_uuid.pop(uuid)
            self._unique_tokens.pop(uuid, None)
            self.persistent_token_uuids.discard(uuid)
            for kind in _MACHINE_RESOURCE_TYPES:
                self._store.remove(kind, uuid)
            self._store.remove_finalizer(types.LINK, uuid, FINALIZER)
            if _is_reachable(machine) and machine.config is not None and machine.busy is None:
                machine.request(
                    LifecycleRequest("reset", "omni", wipe=frozenset({"STATE", "EPHEMERAL", "ETCD"}))
                )

    def get_log(self, uuid: str) -> list[bytes]:
        """Return the kernel log received from a machine across all boots, even if it is now unreachable."""
        return list(self._logs.get(uuid, ()))

    def _collect_kernel_log(self, uuid: str, machine: MachineProtocol) -> None:
        """Collect the kernel log lines written since the last call."""
        boot_id, position = self._log_positions.get(uuid, ("", 0))
        start = position if boot_id == machine.boot_id else 0
        lines = machine.kernel.lines[start:]
        log = self._logs.setdefault(uuid, [])
        log += [encode_kernel_line(start + number, line) for number, line in enumerate(lines)]
        self._log_positions[uuid] = machine.boot_id, start + len(lines)

    def _find_patched_hostname(self, uuid: str) -> str:
        """Return the hostname from a machine's own patches, which apply before it joins a cluster.

        Based on v1.10.4 ``maintenance_config_status.go``. Validation rejects other documents that take effect
        that early.
        """
        name = ""
        for patch in self._store.list("default", types.CONFIG_PATCH.name):
            if patch.metadata.labels.get(types.LABEL_OWN_MACHINE) == uuid:
                name = _parse_hostname(specs.ConfigPatchSpec.FromString(patch.spec.proto_spec).data) or name
        return name

    def publish(self, uuid: str) -> None:
        """Publish a machine's Machine and MachineStatus resources."""
        machine = self._machines_by_uuid[uuid]
        hardware = machine.hardware
        connected = self.is_connected(uuid)
        if _is_reachable(machine):
            self._collect_kernel_log(uuid, machine)
        if _is_reachable(machine) and machine.stage == "maintenance":
            machine.omni_hostname = self._find_patched_hostname(uuid)
        cluster = self.clusters.get(uuid, "")
        role = ROLES.get(machine.config.role, 0) if machine.config is not None else 0
        kernel_arguments = self.schematics.get(uuid, hardware.kernel_arguments)
        spec = specs.MachineStatusSpec(
            schematic={
                "invalid": bool(machine.disk.extensions.names) and not machine.disk.schematic,
                "extensions": [f"siderolabs/{name}" for name in machine.disk.extensions.names],
                "kernel_args": kernel_arguments,
                "full_id": hashlib.sha256(repr(kernel_arguments).encode()).hexdigest(),
            },
            talos_version=machine.talos_version,
            network={
                "hostname": machine.hostname,
                "addresses": [
                    f"{address}/{hardware.network.partition('/')[2]}"
                    for address in (hardware.address, *hardware.other_addresses)
                ],
                "network_links": [
                    {"linux_name": "eth0", "hardware_address": hardware.mac, "link_up": connected}
                ],
            },
            hardware={
                "arch": "amd64",
                "blockdevices": [
                    {"linux_name": f"/dev/{disk.name}", "size": disk.size} for disk in hardware.disks
                ],
            },
            management_address=hardware.address,
            connected=connected,
            maintenance=machine.stage == "maintenance" or uuid not in self.persistent_token_uuids,
            cluster=cluster,
            role=role if cluster else 0,
            platform_metadata={
                "platform": hardware.platform,
                "region": hardware.region,
                "zone": hardware.zone,
                "instance_type": hardware.instance_type,
                "instance_id": hardware.instance_id,
                "provider_id": hardware.provider_id,
            },
        )
        user_labels = self._store.get(types.MACHINE_LABELS, uuid)
        labels = {
            **(user_labels.metadata.labels if user_labels is not None else {}),
            f"{types.PREFIX}{'connected' if connected else 'disconnected'}": "",
            f"{types.PREFIX}platform": hardware.platform,
            f"{types.PREFIX}hostname": machine.hostname,
            f"{types.PREFIX}talos-version": machine.talos_version,
        }
        labels |= {f"{types.PREFIX}installed": ""} if machine.disk.installed else {}
        labels |= {types.LABEL_CLUSTER: cluster} if cluster else {f"{types.PREFIX}available": ""}
        self._store.put(types.MACHINE_STATUS, uuid, spec, labels=labels)
        self._store.put(
            types.MACHINE, uuid, specs.MachineSpec(management_address=hardware.address, connected=connected)
        )
