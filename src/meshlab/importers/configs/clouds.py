"""Import Terraform machines from on-premises hypervisors and from clouds other than AWS.

Attributes are those of the providers' own pages (registry.terraform.io): hetznercloud/hcloud, hashicorp/google,
hashicorp/azurerm, bpg/proxmox, Telmate/proxmox, …
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from meshlab.importers.configs.aws.resources import Resource, Resources
from meshlab.importers.configs.normalize import address_of, name_of
from meshlab.importers.configs.places import place
from meshlab.importers.configs.roles import EACH, beside_the_cluster, role_by_names, role_by_tags
from meshlab.importers.defaults.places import DATACENTRE
from meshlab.importers.partial_spec import Part, Stated
from meshlab.model.components import Disk, Machine, Site
from meshlab.model.instances import GIB, instance_type
from meshlab.model.parsing.coercion import mapping, number, text

_MIB = 2.0**20
_ADDRESS_KEY = re.compile(
    r"(?:(?:node|vm|static|private|planned|reserved)_)?(?:ip(?:v4)?(?:_addr(?:ess)?)?|address)"
)
_TALOS_IMAGE = re.compile(
    r"(?:(?:talos|(?:metal|nocloud)-a[mr][dm]64)[-_]|talos\.dev/image/\w+/)v?(1\.\d+\.\d+)"
)


@dataclass(frozen=True)
class _Form:
    """The dotted attribute paths at which a resource type stores each machine field.

    `provider` is the scheme of a node's providerID. It is empty for on-premises machines.
    """

    provider: str = ""
    type: str = ""
    at: str = ""
    cores: str = ""
    memory: str = ""
    unit: float = _MIB
    address: str = ""
    sockets: str = ""
    host: str = ""
    disks: str = ""


_FORMS = {
    "azurerm_linux_virtual_machine": _Form("azure", "size", "location", disks="os_disk.disk_size_gb"),
    "azurerm_virtual_machine": _Form(
        "azure", "vm_size", "location", disks="storage_os_disk.disk_size_gb storage_data_disk.disk_size_gb"
    ),
    "digitalocean_droplet": _Form("digitalocean", "size", "region"),
    "google_compute_instance": _Form(
        "gce",
        "machine_type",
        "zone",
        address="network_interface.network_ip",
        disks="boot_disk.initialize_params.size",
    ),
    "hcloud_server": _Form("hcloud", "server_type", "location datacenter", address="network.ip"),
    "libvirt_domain": _Form(cores="vcpu", memory="memory", address="network_interface.addresses"),
    "linode_instance": _Form("linode", "type", "region"),
    "oci_core_instance": _Form(
        "oci",
        "shape",
        "region",
        "shape_config.ocpus",
        "shape_config.memory_in_gbs",
        GIB,
        "create_vnic_details.private_ip",
        disks="source_details.boot_volume_size_in_gbs",
    ),
    "openstack_compute_instance_v2": _Form(
        "openstack", "flavor_name", "region", address="network.fixed_ip_v4", disks="block_device.volume_size"
    ),
    "proxmox_virtual_environment_vm": _Form(
        cores="cpu.cores",
        memory="memory.dedicated",
        address="initialization.ip_config.ipv4.address",
        sockets="cpu.sockets",
        host="node_name",
        disks="disk.size",
    ),
    "proxmox_vm_qemu": _Form(
        cores="cores cpu.cores",
        memory="memory",
        address="ipconfig0",
        sockets="sockets cpu.sockets",
        host="target_node",
        disks="disk.size disks.*.*.disk.size",
    ),
    "scaleway_instance_server": _Form("scaleway", "type", "zone", disks="root_volume.size_in_gb"),
    "vsphere_virtual_machine": _Form(
        cores="num_cpus",
        memory="memory",
        address="clone.customize.network_interface.ipv4_address",
        host="host_system_id",
        disks="disk.size",
    ),
    "vultr_instance": _Form("vultr", "plan", "region"),
    "yandex_compute_instance": _Form(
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
_RACK = {"site": DATACENTRE}, (Part(Site, DATACENTRE, {"place": "datacentre"}),)
"""Configurations do not locate hypervisors, so all are placed in one site."""


def elsewhere(resources: Resources, file: str) -> Stated:
    """Return the non-AWS machines of a Terraform plan, state or configuration."""
    parts: dict[tuple[Any, str], Part] = {}
    left_out = []
    for resource in resources.of(*_FORMS):
        where = f"{file}: {resource.address}"
        name = (
            resource.text("name")
            or resource.text("display_name")
            or resource.text("label")
            or resource.called
        )
        if resource.data or resource.values.get("template") is True:
            continue
        if beside_the_cluster(name, resource.base) and not role_by_tags(resource.values):
            left_out.append(f"{where}: the name suggests it is not a cluster node")
            continue
        name = name_of(
            resource.address.replace(f"{resource.type}.", "") if (Machine, name_of(name)) in parts else name
        )
        for part in _machine(resources, resource, _FORMS[resource.type], name, where):
            parts[part.kind, part.name] = part
    return Stated(tuple(parts.values()), left_out=tuple(left_out))


def image_version(resources: Resources) -> dict[str, str]:
    """Return the Talos version in the names of the boot images, if they agree on one."""
    paths = "iso clone image cdrom.file_id disk.file_id disks.*.*.cdrom.iso file_name url"
    names = (text(name)[:300] for resource in resources.all for name in _values(resource.values, paths))
    versions = {match[1] for name in names if (match := _TALOS_IMAGE.search(name))}
    return {"talos": f"v{versions.pop()}"} if len(versions) == 1 else {}


def _machine(resources: Resources, one: Resource, form: _Form, name: str, where: str) -> Iterator[Part]:
    """Yield the machine's site and zone, then the machine."""
    fields, gaps = role_by_names(name, one.base.split(".")[-1], one.path)
    if role := role_by_tags(one.values):
        fields = {"role": role}
        gaps = ()
    location = re.sub(r"-dc\d+$", "", str(_value(one.values, form.at) or ""))
    zoned = form.at == "zone" and location.count("-") > 1
    region = location.rpartition("-")[0] if zoned else location
    site, places = place(region, location if zoned else "", where, form.provider) if form.provider else _RACK
    yield from places
    fields |= site
    if kind := _value(one.values, form.type):
        fields["instance_type"] = str(kind)
    if cores := number(_value(one.values, form.cores)):
        sockets = number(next(iter(_values(one.values, form.sockets)), 1)) or number(
            _value(one.values, form.sockets)
        )
        threads = 2 if form.provider == "oci" and ".A1." not in str(kind) else 1  # an OCPU is two vCPUs
        explicit_vcpus = number(_value(one.values, "vcpus cpu.vcores cpu.hotplugged"))
        total = explicit_vcpus or cores * sockets * threads
        if total:
            fields["cores"] = int(total)
    if memory := number(_value(one.values, form.memory)):
        fields["memory"] = memory * form.unit
    written = str(_value(one.values, form.address) or "").partition(",")[0].removeprefix("ip=")
    attached = (
        attachment.text("ip") for attachment in resources.tied(one, "server_id", "hcloud_server_network")
    )
    # With DHCP, the address is often only in the node list, for the Talos provider or a reservation.
    entry = mapping(one.values.get(EACH))
    listed = [text(value) for key, value in entry.items() if _ADDRESS_KEY.fullmatch(key)]
    if address := next(filter(None, map(address_of, (written, *attached, *listed))), ""):
        fields["address"] = address
    if host := name_of(text(_value(one.values, form.host))):
        fields["host"] = host
    elif not form.provider:
        gaps += ("host: the hypervisor cannot be determined from the files; machines may share one",)
    disks = list(_disks(resources, one, form))
    if sized := tuple(disk for disk in disks if disk.size):
        fields["disks"] = sized
    if len(sized) < len(disks):
        gaps += ("disks: the size of a disk cannot be determined from the files",)
    yield Part(Machine, name, fields, where, gaps)


def _disks(resources: Resources, one: Resource, form: _Form) -> Iterator[Disk]:
    """Yield a machine's disks, the system disk first. An unresolved size is 0."""
    drives = [block for block in one.blocks("disk") if block.get("type") not in ("cloudinit", "cdrom")]
    sizes = [
        _bytes(size)
        for size in _values({**one.values, "disk": [{"size": b.get("size")} for b in drives]}, form.disks)
    ]
    if one.type == "libvirt_domain":
        sizes = [
            v.number("size") if (v := resources.by_id(b.get("volume_id"))) else 0.0
            for b in drives
            if "volume_id" in b
        ]
    yield from (Disk(f"disk{i}", size, "unknown", system=i == 0) for i, size in enumerate(sizes))
    volumes = [*resources.tied(one, "server_id", "hcloud_volume")]
    for attachment in resources.tied(one, "server_id", "hcloud_volume_attachment"):
        volumes += resources.linked(attachment, "volume_id", "hcloud_volume")
    if volumes:
        listed = instance_type(one.text("server_type"))
        yield Disk("sda", listed.disk if listed else 0.0, system=True)
        for i, volume in enumerate({volume.address: volume for volume in volumes}.values(), 1):
            yield Disk(f"volume{i}", volume.number("size") * GIB, "ssd")


def _bytes(size: Any) -> float:
    """Parse a disk size: a number of GiB, or Proxmox's ``40G``."""
    match = re.fullmatch(r"(\d{1,12}(?:\.\d+)?) ?(?:([KMGT])I?B?)?", str(size).upper())
    return float(match[1]) * 1024.0 ** " KMGT".index(match[2] or "G") if match else 0.0


def _values(values: Any, paths: str) -> Iterator[Any]:
    """Yield the values at dotted paths, in which ``*`` matches any block. An unresolved value is None."""
    for path in paths.split():
        matches = [values]
        for key in path.split("."):
            matches = [
                v for item in matches if isinstance(item, dict) for k, v in item.items() if key in (k, "*")
            ]
            matches = [inner for item in matches for inner in (item if isinstance(item, list) else [item])]
        yield from matches


def _value(values: Any, paths: str) -> Any:
    """Return the first known value at one of the paths."""
    return next((value for value in _values(values, paths) if value and not isinstance(value, dict)), None)
