"""Publish the resources that describe an emulated Talos machine's hardware, network, configuration and status.

They go into the machine's COSI resource store, which ``talosctl get`` reads.
"""

from __future__ import annotations

import ipaddress
import uuid
from collections.abc import Sequence
from dataclasses import replace
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

from meshlab.emulate.cosi.store import ResourceStore
from meshlab.emulate.kubernetes.system_manifests import CONTROL_PLANE_PODS, get_cni_name
from meshlab.emulate.kubespan.discovery import Affiliate
from meshlab.emulate.kubespan.identity import KubeSpanIdentity
from meshlab.emulate.kubespan.service import mesh_endpoint, prefix_message
from meshlab.emulate.talos.components import publish_definitions
from meshlab.emulate.talos.hardware import Hardware
from meshlab.emulate.talos.log import ServiceTable
from meshlab.emulate.talos.volumes import ROOT_IMAGE, Volume, list_volumes
from meshlab.live._generated import (
    talos_block_pb2,
    talos_cluster_pb2,
    talos_config_pb2,
    talos_hardware_pb2,
    talos_k8s_pb2,
    talos_kubespan_pb2,
    talos_network_pb2,
    talos_runtime_pb2,
    talos_v1alpha1_pb2,
)
from meshlab.live.talos import resources as types
from meshlab.live.talos.config_view import ConfigView
from meshlab.live.talos.extensions import SCHEMATIC_ENTRY, Extensions

if TYPE_CHECKING:
    from meshlab.emulate.talos.environment import MachineProtocol

block_pb: Any = talos_block_pb2
cluster_pb: Any = talos_cluster_pb2
config_pb: Any = talos_config_pb2
hardware_pb: Any = talos_hardware_pb2
k8s_pb: Any = talos_k8s_pb2
kubespan_pb: Any = talos_kubespan_pb2
network_pb: Any = talos_network_pb2
runtime_pb: Any = talos_runtime_pb2
v1alpha1_pb: Any = talos_v1alpha1_pb2

VOLUME_FAILED = 1
VOLUME_READY = 6
RESOLVERS = ("1.1.1.1", "8.8.8.8")
"""The default DNS resolvers of Talos."""


def publish_config(store: ResourceStore, id: str, text: str) -> None:
    """Publish a machine configuration verbatim. As in Talos, an annotation marks the spec as a YAML string."""
    spec = config_pb.MachineConfigSpec(yaml_marshalled=text.encode())
    store.put(types.MACHINE_CONFIG, id, spec, annotations={"talos.dev/yaml-spec": "1"})


def publish(machine: MachineProtocol) -> None:
    """Publish the resources derived from the machine's hardware and configuration."""
    store = machine.store
    hardware = machine.hardware
    config = machine.config
    store.put(types.VERSION, "version", runtime_pb.VersionSpec(name="Talos", version=machine.talos_version))
    store.put(types.HOSTNAME_STATUS, "hostname", network_pb.HostnameStatusSpec(hostname=machine.hostname))
    store.put(
        types.SYSTEM_INFORMATION,
        "systeminformation",
        hardware_pb.SystemInformationSpec(
            manufacturer="meshlab", product_name="emulated", uuid=hardware.uuid
        ),
    )
    store.put(
        types.PLATFORM_METADATA,
        "platformmetadata",
        runtime_pb.PlatformMetadataSpec(
            platform=hardware.platform,
            hostname=machine.hostname,
            region=hardware.region,
            zone=hardware.zone,
            instance_type=hardware.instance_type,
            instance_id=hardware.instance_id,
            provider_id=hardware.provider_id,
        ),
    )
    publish_addresses(store, hardware, None)
    resolvers = [{"ip": ipaddress.ip_address(server).packed} for server in RESOLVERS]
    store.put(types.RESOLVER_STATUS, "resolvers", network_pb.ResolverStatusSpec(dns_servers=resolvers))
    servers = network_pb.TimeServerStatusSpec(ntp_servers=get_time_servers(machine))
    store.put(types.TIME_SERVER_STATUS, "timeservers", servers)
    publish_disks(machine)
    _publish_extensions(store, machine.disk.extensions)
    store.put(types.SECURITY_STATE, "securitystate", runtime_pb.SecurityStateSpec())
    if config is None:
        return
    store.put(types.NODENAME, "nodename", k8s_pb.NodenameSpec(nodename=machine.hostname))
    publish_definitions(store, config, has_etcd=bool(store.specs(types.STATIC_POD)))
    store.put(types.IDENTITY, "local", cluster_pb.IdentitySpec(node_id=machine.node_id))
    info = cluster_pb.InfoSpec(cluster_id=config.cluster_id, cluster_name=config.cluster_name)
    store.put(types.INFO, "current", info)


def _publish_extensions(store: ResourceStore, extensions: Extensions) -> None:
    versions = dict.fromkeys(extensions.names, "emulated")
    if extensions.schematic:
        versions[SCHEMATIC_ENTRY] = extensions.schematic
    specs = {
        str(number): runtime_pb.ExtensionStatusSpec(
            image=f"{number}.sqsh", metadata={"name": name, "version": version}
        )
        for number, (name, version) in enumerate(versions.items())
    }
    store.replace(types.EXTENSION_STATUS, specs)


def get_time_servers(machine: MachineProtocol) -> list[str]:
    """Return the configured NTP servers, else the Talos default."""
    config = machine.config
    servers = None
    if config is not None:
        ntp = (config.document("TimeSyncConfig") or {}).get("ntp") or {}
        servers = ntp.get("servers") or config.get_value("machine.time.servers")
    return [str(server) for server in servers or ["time.cloudflare.com"]]


def publish_control_plane_pods(machine: MachineProtocol, *, ready: bool, error: str = "") -> None:
    """Publish the status of the control-plane static pods. With an `error`, the API server keeps exiting."""
    assert machine.config is not None
    publish_definitions(machine.store, machine.config, has_etcd=True)
    manifests_spec = k8s_pb.BootstrapManifestsConfigSpec(cni_name=get_cni_name(machine.config))
    machine.store.put(types.BOOTSTRAP_MANIFESTS, "manifests", manifests_spec)
    for name, image_path in CONTROL_PLANE_PODS.items():
        spec = k8s_pb.StaticPodStatusSpec()
        image = str(machine.config.get_value(image_path) or "")
        container_id = f"containerd://{uuid.uuid4().hex}"
        container = {"name": name, "image": image, "ready": ready, "containerID": container_id}
        if ready:
            container["state"] = {"running": {"startedAt": f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%SZ}"}}
        elif error and name == "kube-apiserver":
            container["state"] = {"waiting": {"reason": "RunContainerError", "message": error}}
        condition = {"type": "Ready", "status": str(ready)}
        spec.pod_status.update(
            {"phase": "Running", "conditions": [condition], "containerStatuses": [container]}
        )
        machine.store.put(types.STATIC_POD_STATUS, f"kube-system/{name}-{machine.hostname}", spec)


def withdraw_control_plane_pods(machine: MachineProtocol) -> None:
    """Remove all static pod statuses."""
    for id in machine.store.specs(types.STATIC_POD_STATUS):
        machine.store.remove(types.STATIC_POD_STATUS, id)


def publish_disks(machine: MachineProtocol) -> None:
    """Publish the disks of a machine, and the volumes on them."""
    store = machine.store
    system_disk = machine.disk.device
    all_volumes = list_volumes(machine)
    if machine.config is not None:
        machine.disk.user_partitions = [
            volume for volume in all_volumes if volume.id.startswith("u-") and volume.disk
        ]
    discovered_volumes = {}
    statuses = {}
    devices = {}
    for disk in (ROOT_IMAGE, *machine.hardware.disks):
        shared_fields = {"dev_path": f"/dev/{disk.name}", **_build_size_fields(disk.size)}
        spec = block_pb.DiskSpec(
            io_size=512,
            sector_size=512,
            model=disk.model,
            serial=disk.serial,
            transport=disk.transport,
            rotational=disk.rotational,
            readonly=disk.readonly,
            **shared_fields,
        )
        store.put(types.DISK, disk.name, spec)
        signature = "gpt" if any(volume.disk == disk.name for volume in all_volumes) else disk.signature
        discovered_volumes[disk.name] = block_pb.DiscoveredVolumeSpec(
            type="disk", name=signature, **shared_fields
        )
        devices[disk.name] = block_pb.DeviceSpec(type="disk")
        # A new GPT replaces the MBR.
        children = [volume for volume in all_volumes if volume.disk == disk.name] or [
            Volume("", disk.name, number + 1) for number in range(disk.mbr_partitions)
        ]
        for child in children:
            name = child.partition.removeprefix("/dev/")
            devices[name] = block_pb.DeviceSpec(type="partition", parent=disk.name)
    for volume in all_volumes:
        if error := volume.error or machine.disk.volume_errors.get(volume.id):
            statuses[volume.id] = block_pb.VolumeStatusSpec(phase=VOLUME_FAILED, error_message=error)
            continue
        keys = machine.disk.formats[volume.id].keys if volume.id in machine.disk.formats else ()
        discovered_volumes[volume.partition.removeprefix("/dev/")] = block_pb.DiscoveredVolumeSpec(
            type="partition",
            name={"EFI": "vfat", "BIOS": "", "META": "talosmeta"}.get(volume.id, "luks" if keys else "xfs"),
            partition_label=volume.id,
            dev_path=volume.partition,
            parent_dev_path=f"/dev/{volume.disk}",
            offset=volume.offset,
            **_build_size_fields(volume.size),
        )
        if volume.mounted_at or (volume.disk == system_disk and volume.id in ("META", "STATE")):
            statuses[volume.id] = block_pb.VolumeStatusSpec(
                phase=VOLUME_READY,
                location=volume.partition,
                mount_location=volume.partition,
                parent_location=f"/dev/{volume.disk}",
                # 1 is XFS, and 0 means no filesystem.
                filesystem=int(volume.id != "META"),
                encryption_provider=int(bool(keys)),
                configured_encryption_keys=sorted({key.type for key in keys}),
                encryption_locked_to_state=any(key.locked_to_state for key in keys),
                **_build_size_fields(volume.size),
            )
    store.replace(types.BLOCK_DEVICE, devices)
    store.replace(types.DISCOVERED_VOLUME, discovered_volumes)
    store.replace(types.VOLUME_STATUS, statuses)
    if system_disk:
        spec = block_pb.SystemDiskSpec(disk_id=system_disk, dev_path=f"/dev/{system_disk}")
        store.put(types.SYSTEM_DISK, "system-disk", spec)


def _build_size_fields(size: int) -> dict[str, Any]:
    return {"size": size, "pretty_size": f"{size / 1e9:.0f} GB" if size >= 1e9 else f"{size / 1e6:.0f} MB"}


def publish_addresses(store: ResourceStore, hardware: Hardware, identity: KubeSpanIdentity | None) -> None:
    """Publish NodeAddress resources. ``routed`` includes the mesh address; ``current`` adds the external one."""
    prefix_length = ipaddress.ip_network(hardware.network).prefixlen
    primary_address = f"{hardware.address}/{prefix_length}"
    mesh_addresses = [f"{identity.address}/128"] if identity is not None else []
    external_addresses = [f"{address}/32" for address in hardware.platform_addresses]
    for name, addresses in (
        ("default", [primary_address]),
        ("current", [primary_address, *external_addresses, *mesh_addresses]),
        ("routed", [primary_address, *mesh_addresses]),
        ("accumulative", [primary_address, *external_addresses, *mesh_addresses]),
    ):
        spec = network_pb.NodeAddressSpec(addresses=[prefix_message(address) for address in addresses])
        store.put(types.NODE_ADDRESS, name, spec)
        if name != "default":
            store.put(types.NODE_ADDRESS, f"{name}-no-k8s", spec)
    _publish_link(
        store,
        2,
        "eth0",
        primary_address,
        hardware_addr=bytes.fromhex(hardware.mac.replace(":", "")),
        mtu=1500,
    )
    for address in mesh_addresses:
        _publish_link(store, 3, "kubespan", address, type="LINK_NONE", kind="wireguard", mtu=1420)


def _publish_link(
    store: ResourceStore, index: int, name: str, address: str, *, type: str = "LINK_ETHER", **fields: Any
) -> None:
    link_up_fields = {"operational_state": "OPER_STATE_UP", "link_state": True}
    store.put(
        types.LINK_STATUS, name, network_pb.LinkStatusSpec(index=index, type=type, **link_up_fields, **fields)
    )
    spec = network_pb.AddressStatusSpec(address=prefix_message(address), link_index=index, link_name=name)
    store.put(types.ADDRESS_STATUS, f"{name}/{address}", spec)


def publish_kubespan(store: ResourceStore, config: ConfigView, identity: KubeSpanIdentity) -> None:
    """Publish the KubeSpan configuration and this machine's KubeSpan identity."""
    settings = config.kubespan
    filters = settings.get("filters") or {}
    secret = config.secret("cluster.secret")
    store.put(
        types.KUBESPAN_CONFIG,
        "kubespan",
        kubespan_pb.ConfigSpec(
            enabled=True,
            cluster_id=config.cluster_id,
            shared_secret=secret.reveal() if secret else "",
            force_routing=not settings.get("allowDownPeerBypass", False),
            advertise_kubernetes_networks=bool(settings.get("advertiseKubernetesNetworks", False)),
            mtu=settings.get("mtu") or 1420,
            endpoint_filters=[str(entry) for entry in filters.get("endpoints") or []],
            harvest_extra_endpoints=bool(settings.get("harvestExtraEndpoints", False)),
        ),
    )
    store.put(
        types.KUBESPAN_IDENTITY,
        "local",
        kubespan_pb.IdentitySpec(
            address=prefix_message(f"{identity.address}/128"),
            subnet={"ip": identity.subnet.network_address.packed, "prefix_length": 64},
            private_key=identity.private_key.reveal(),
            public_key=identity.public_key,
        ),
    )


def filter_endpoints(endpoints: Sequence[str], filters: Sequence[str]) -> list[str]:
    """Return the endpoints that pass the CIDR filters. A filter with a leading ``!`` excludes."""
    if not filters:
        return list(endpoints)
    included_networks = [ipaddress.ip_network(entry) for entry in filters if not entry.startswith("!")]
    excluded_networks = [ipaddress.ip_network(entry[1:]) for entry in filters if entry.startswith("!")]
    accepted_endpoints = []
    for endpoint in endpoints:
        address = ipaddress.ip_address(endpoint.rpartition(":")[0].strip("[]"))
        if any(address in network for network in excluded_networks):
            continue
        if not included_networks or any(address in network for network in included_networks):
            accepted_endpoints.append(endpoint)
    return accepted_endpoints


def publish_services(store: ResourceStore, services: ServiceTable) -> None:
    """Publish the state and health of every service."""
    specs = {
        service.id: v1alpha1_pb.ServiceSpec(
            running=service.state == "Running", healthy=bool(service.healthy), unknown=service.healthy is None
        )
        for service in services
    }
    store.replace(types.SERVICE, specs)


def get_mesh_settings(config: ConfigView) -> tuple[object, ...]:
    """Return the configuration values that the mesh depends on."""
    kubespan = dict(config.kubespan)
    announced_endpoints = config.extra_announced_endpoints
    return (
        kubespan,
        config.cluster_id,
        config.discovery_enabled,
        config.role,
        config.hostname,
        announced_endpoints,
    )


def build_affiliate(
    machine: MachineProtocol, config: ConfigView, identity: KubeSpanIdentity | None
) -> Affiliate:
    """Build the record that a machine announces to the discovery service."""
    hardware = machine.hardware
    addresses = [hardware.address]
    endpoints = [mesh_endpoint(hardware.address)]
    if hardware.external_address is not None:
        endpoints.append(mesh_endpoint(hardware.external_address))
    filters = config.kubespan.get("filters") or {}
    endpoints = filter_endpoints(endpoints, [str(entry) for entry in filters.get("endpoints") or []])
    endpoints = list(dict.fromkeys([*endpoints, *config.extra_announced_endpoints]))
    affiliate = Affiliate(
        node_id=machine.node_id,
        hostname=machine.hostname,
        nodename=machine.hostname,
        machine_type=config.role,
        operating_system=f"Talos ({machine.talos_version})",
        addresses=tuple(addresses),
        api_server_port=6443 if config.is_control_plane else 0,
    )
    if identity is None:
        return affiliate
    return replace(
        affiliate,
        addresses=(*addresses, str(identity.address)),
        kubespan_public_key=identity.public_key,
        kubespan_address=str(identity.address),
        endpoints=tuple(endpoints),
        excluded_networks=tuple(filters.get("excludeAdvertisedNetworks") or ()),
    )
