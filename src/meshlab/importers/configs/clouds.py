"""Import Terraform machines from on-premises hypervisors and from clouds other than AWS.

Attributes are those of the providers' own pages (registry.terraform.io): hetznercloud/hcloud, hashicorp/google,
hashicorp/azurerm, bpg/proxmox, Telmate/proxmox, …
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from meshlab.base.parsing.coercion import as_mapping, as_number, as_string
from meshlab.importers.configs.aws.resources import Resource, Resources
from meshlab.importers.configs.normalize import normalize_address, normalize_name
from meshlab.importers.configs.places import resolve_placement
from meshlab.importers.configs.roles import EACH_VALUE_KEY, is_outside_cluster, role_by_names, role_by_tags
from meshlab.importers.defaults.places import DATACENTRE
from meshlab.importers.partial_spec import PartialComponent, PartialSpec
from meshlab.model.components import Disk, Machine, Site
from meshlab.model.hardware.instances import GIB, instance_type

_MIB = 2.0**20
_ADDRESS_KEY = re.compile(
    r"(?:(?:node|vm|static|private|planned|reserved)_)?(?:ip(?:v4)?(?:_addr(?:ess)?)?|address)"
)
_TALOS_IMAGE = re.compile(
    r"(?:(?:talos|(?:metal|nocloud)-a[mr][dm]64)[-_]|talos\.dev/image/\w+/)v?(1\.\d+\.\d+)"
)


@dataclass(frozen=True)
class _MachineSchema:
    """The dotted attribute paths at which a resource type stores each machine field. Spaces separate alternatives.

    `provider` is the scheme of a node's providerID. It is empty for on-premises machines.
    """

    provider: str = ""
    type: str = ""
    location: str = ""
    cores: str = ""
    memory: str = ""
    unit: float = _MIB  # Bytes per unit of `memory`
    address: str = ""
    sockets: str = ""
    host: str = ""
    disks: str = ""


_SCHEMAS = {
    "azurerm_linux_virtual_machine": _MachineSchema(
        "azure", "size", "location", disks="os_disk.disk_size_gb"
    ),
    "azurerm_virtual_machine": _MachineSchema(
        "azure", "vm_size", "location", disks="storage_os_disk.disk_size_gb storage_data_disk.disk_size_gb"
    ),
    "digitalocean_droplet": _MachineSchema("digitalocean", "size", "region"),
    "google_compute_instance": _MachineSchema(
        "gce",
        "machine_type",
        "zone",
        address="network_interface.network_ip",
        disks="boot_disk.initialize_params.size",
    ),
    "hcloud_server": _MachineSchema("hcloud", "server_type", "location datacenter", address="network.ip"),
    "libvirt_domain": _MachineSchema(cores="vcpu", memory="memory", address="network_interface.addresses"),
    "linode_instance": _MachineSchema("linode", "type", "region"),
    "oci_core_instance": _MachineSchema(
        "oci",
        "shape",
        "region",
        "shape_config.ocpus",
        "shape_config.memory_in_gbs",
        GIB,
        "create_vnic_details.private_ip",
        disks="source_details.boot_volume_size_in_gbs",
    ),
    "openstack_compute_instance_v2": _MachineSchema(
        "openstack", "flavor_name", "region", address="network.fixed_ip_v4", disks="block_device.volume_size"
    ),
    "proxmox_virtual_environment_vm": _MachineSchema(
        cores="cpu.cores",
        memory="memory.dedicated",
        address="initialization.ip_config.ipv4.address",
        sockets="cpu.sockets",
        host="node_name",
        disks="disk.size",
    ),
    "proxmox_vm_qemu": _MachineSchema(
        cores="cores cpu.cores",
        memory="memory",
        address="ipconfig0",
        sockets="sockets cpu.sockets",
        host="target_node",
        disks="disk.size disks.*.*.disk.size",
    ),
    "scaleway_instance_server": _MachineSchema("scaleway", "type", "zone", disks="root_volume.size_in_gb"),
    "vsphere_virtual_machine": _MachineSchema(
        cores="num_cpus",
        memory="memory",
        address="clone.customize.network_interface.ipv4_address",
        host="host_system_id",
        disks="disk.size",
    ),
    "vultr_instance": _MachineSchema("vultr", "plan", "region"),
    "yandex_compute_instance": _MachineSchema(
        "yandex",
        "platform_id",
        "zone",
        "resources.cores",
        "resources.memory",
        GIB,
        "network_interface.ip_address",
        disks="boot_disk.initialize_params.size",
    ),
}
_ON_PREMISES = {"site": DATACENTRE}, (PartialComponent(Site, DATACENTRE, {"place": "datacentre"}),)
"""Configurations do not locate hypervisors, so all are placed in one site."""


def import_non_aws_machines(resources: Resources, file: str) -> PartialSpec:
    """Return the non-AWS machines of a Terraform plan, state or configuration."""
    components: dict[tuple[Any, str], PartialComponent] = {}
    left_out = []
    for resource in resources.find_by_type(*_SCHEMAS):
        location = f"{file}: {resource.address}"
        name = next(
            filter(None, map(resource.text, ("name", "display_name", "label"))), resource.display_name
        )
        if resource.data or resource.values.get("template") is True:
            continue
        if is_outside_cluster(name, resource.base) and not role_by_tags(resource.values):
            left_out.append(f"{location}: the name suggests it is not a cluster node")
            continue
        name = normalize_name(
            resource.address.replace(f"{resource.type}.", "")
            if (Machine, normalize_name(name)) in components
            else name
        )
        for component in _import_machine(resources, resource, _SCHEMAS[resource.type], name, location):
            components[component.kind, component.name] = component
    return PartialSpec(tuple(components.values()), left_out=tuple(left_out))


def image_version(resources: Resources) -> dict[str, str]:
    """Return the Talos version in the names of the boot images, if they agree on one."""
    paths = "iso clone image cdrom.file_id disk.file_id disks.*.*.cdrom.iso file_name url"
    names = (
        as_string(name)[:300]
        for resource in resources.all
        for name in _iter_values_at(resource.values, paths)
    )
    versions = {match[1] for name in names if (match := _TALOS_IMAGE.search(name))}
    return {"talos": f"v{versions.pop()}"} if len(versions) == 1 else {}


def _import_machine(
    resources: Resources, resource: Resource, schema: _MachineSchema, name: str, where: str
) -> Iterator[PartialComponent]:
    """Yield the machine's site and zone, then the machine."""
    fields, gaps = role_by_names(name, resource.label, resource.path)
    if role := role_by_tags(resource.values):
        fields = {"role": role}
        gaps = ()
    location = re.sub(r"-dc\d+$", "", str(_first_value(resource.values, schema.location) or ""))
    is_zone = schema.location == "zone" and location.count("-") > 1
    region = location.rpartition("-")[0] if is_zone else location
    site, places = (
        resolve_placement(region, location if is_zone else "", where, schema.provider)
        if schema.provider
        else _ON_PREMISES
    )
    yield from places
    fields |= site
    if type_name := _first_value(resource.values, schema.type):
        fields["instance_type"] = str(type_name)
    if cores := as_number(_first_value(resource.values, schema.cores)):
        sockets = as_number(next(iter(_iter_values_at(resource.values, schema.sockets)), 1)) or as_number(
            _first_value(resource.values, schema.sockets)
        )
        # An OCPU is two vCPUs, except on Arm.
        threads = 2 if schema.provider == "oci" and ".A1." not in str(type_name) else 1
        explicit_vcpus = as_number(_first_value(resource.values, "vcpus cpu.vcores cpu.hotplugged"))
        total = explicit_vcpus or cores * sockets * threads
        if total:
            fields["cores"] = int(total)
    if memory := as_number(_first_value(resource.values, schema.memory)):
        fields["memory"] = memory * schema.unit
    raw_address = (
        str(_first_value(resource.values, schema.address) or "").partition(",")[0].removeprefix("ip=")
    )
    attachment_addresses = (
        attachment.text("ip")
        for attachment in resources.find_referrers(resource, "server_id", "hcloud_server_network")
    )
    # With DHCP, the address is often only in the node list, for the Talos provider or a reservation.
    entry = as_mapping(resource.values.get(EACH_VALUE_KEY))
    entry_addresses = [as_string(value) for key, value in entry.items() if _ADDRESS_KEY.fullmatch(key)]
    if address := next(
        filter(None, map(normalize_address, (raw_address, *attachment_addresses, *entry_addresses))), ""
    ):
        fields["address"] = address
    if host := normalize_name(as_string(_first_value(resource.values, schema.host))):
        fields["host"] = host
    elif not schema.provider:
        gaps += ("host: the hypervisor cannot be determined from the files; machines may share one",)
    disks = list(_disks(resources, resource, schema))
    if sized_disks := tuple(disk for disk in disks if disk.size):
        fields["disks"] = sized_disks
    if len(sized_disks) < len(disks):
        gaps += ("disks: the size of a disk cannot be determined from the files",)
    yield PartialComponent(Machine, name, fields, where, gaps)


def _disks(resources: Resources, resource: Resource, schema: _MachineSchema) -> Iterator[Disk]:
    """Yield a machine's disks, the system disk first. An unresolved size is 0."""
    drives = [block for block in resource.blocks("disk") if block.get("type") not in ("cloudinit", "cdrom")]
    sizes = [
        _parse_disk_size(size)
        for size in _iter_values_at(
            {**resource.values, "disk": [{"size": drive.get("size")} for drive in drives]}, schema.disks
        )
    ]
    if resource.type == "libvirt_domain":
        images = (resources.by_id(drive["volume_id"]) for drive in drives if "volume_id" in drive)
        sizes = [image.number("size") if image else 0.0 for image in images]
    yield from (Disk(f"disk{i}", size, "unknown", system=i == 0) for i, size in enumerate(sizes))
    volumes = [*resources.find_referrers(resource, "server_id", "hcloud_volume")]
    for attachment in resources.find_referrers(resource, "server_id", "hcloud_volume_attachment"):
        volumes += resources.find_referenced(attachment, "volume_id", "hcloud_volume")
    if volumes:
        server_type = instance_type(resource.text("server_type"))
        yield Disk("sda", server_type.disk if server_type else 0.0, system=True)
        for i, volume in enumerate({volume.address: volume for volume in volumes}.values(), 1):
            yield Disk(f"volume{i}", volume.number("size") * GIB, "ssd")


def _parse_disk_size(size: Any) -> float:
    """Parse a disk size: a number of GiB, or Proxmox's ``40G``."""
    match = re.fullmatch(r"(\d{1,12}(?:\.\d+)?) ?(?:([KMGT])I?B?)?", str(size).upper())
    return float(match[1]) * 1024.0 ** " KMGT".index(match[2] or "G") if match else 0.0


def _iter_values_at(values: Any, paths: str) -> Iterator[Any]:
    """Yield the values at dotted paths, in which ``*`` matches any block. An unresolved value is None."""
    for path in paths.split():
        matches = [values]
        for key in path.split("."):
            matches = [
                v for item in matches if isinstance(item, dict) for k, v in item.items() if key in (k, "*")
            ]
            matches = [inner for item in matches for inner in (item if isinstance(item, list) else [item])]
        yield from matches


def _first_value(values: Any, paths: str) -> Any:
    """Return the first known value at one of the paths."""
    return next(
        (value for value in _iter_values_at(values, paths) if value and not isinstance(value, dict)), None
    )
