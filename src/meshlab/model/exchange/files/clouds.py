"""Machines that Terraform makes anywhere but in AWS: other clouds, and hypervisors in a rack.

Attributes are those of the providers' own pages (registry.terraform.io): hetznercloud/hcloud, hashicorp/google,
hashicorp/azurerm, bpg/proxmox, Telmate/proxmox, …
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from meshlab.model.components import Machine, Site
from meshlab.model.exchange.complete.places import DATACENTRE
from meshlab.model.exchange.files.aws.machines import GIB, beside_the_cluster, role_by_names
from meshlab.model.exchange.files.aws.resources import Resource, Resources
from meshlab.model.exchange.files.places import place
from meshlab.model.exchange.files.shapes import number
from meshlab.model.exchange.files.texts import address_of, name_of
from meshlab.model.exchange.stated import Part, Stated

_MIB = 2.0**20


@dataclass(frozen=True)
class _Form:
    """Where a kind of resource has what a machine is: attributes by their names, those in blocks behind a dot.

    `provider` is as in a node's providerID; without one the machines are in somebody's rack.
    """

    provider: str = ""
    type: str = ""
    at: str = ""
    cores: str = ""
    memory: str = ""
    unit: float = _MIB
    address: str = ""


_FORMS = {
    "azurerm_linux_virtual_machine": _Form("azure", "size", "location"),
    "azurerm_virtual_machine": _Form("azure", "vm_size", "location"),
    "digitalocean_droplet": _Form("digitalocean", "size", "region"),
    "google_compute_instance": _Form("gce", "machine_type", "zone", address="network_interface.network_ip"),
    "hcloud_server": _Form("hcloud", "server_type", "location", address="network.ip"),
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
    ),
    "openstack_compute_instance_v2": _Form(
        "openstack", "flavor_name", "region", address="network.fixed_ip_v4"
    ),
    "proxmox_virtual_environment_vm": _Form(
        cores="cpu.cores", memory="memory.dedicated", address="initialization.ip_config.ipv4.address"
    ),
    "proxmox_vm_qemu": _Form(cores="cores cpu.cores", memory="memory", address="ipconfig0"),
    "scaleway_instance_server": _Form("scaleway", "type", "zone"),
    "vsphere_virtual_machine": _Form(
        cores="num_cpus", memory="memory", address="clone.customize.network_interface.ipv4_address"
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
    ),
}
_RACK = {"site": DATACENTRE}, (Part(Site, DATACENTRE, {"place": "datacentre"}),)
"""Where hypervisors are that somebody has: one place, as far as a configuration tells."""


def elsewhere(resources: Resources, file: str) -> Stated:
    """Gives the machines of a plan, a state or a configuration that are not in AWS."""
    parts: dict[tuple[Any, str], Part] = {}
    left_out = []
    for one in resources.of(*_FORMS):
        where = f"{file}: {one.address}"
        name = one.text("name") or one.text("display_name") or one.text("label") or one.called
        if one.data:
            continue
        if beside_the_cluster(name, one.base):
            left_out.append(f"{where}: the name suggests it is not a cluster node")
            continue
        name = name_of(one.path if (Machine, name_of(name)) in parts else name)
        for part in _machine(one, _FORMS[one.type], name, where):
            parts[part.kind, part.name] = part
    return Stated(tuple(parts.values()), left_out=tuple(left_out))


def _machine(one: Resource, form: _Form, name: str, where: str) -> Iterator[Part]:
    """The machine, and the places that it is in."""
    said, doubts = role_by_names(name, one.base.split(".")[-1], one.path)
    at = str(_value(one.values, form.at) or "")
    zoned = form.at == "zone" and at.count("-") > 1
    region = at.rpartition("-")[0] if zoned else at
    site, places = place(region, at if zoned else "", where, form.provider) if form.provider else _RACK
    yield from places
    said |= site
    if kind := _value(one.values, form.type):
        said["instance_type"] = str(kind)
    if cores := number(_value(one.values, form.cores)):
        said["cores"] = int(cores)
    if memory := number(_value(one.values, form.memory)):
        said["memory"] = memory * form.unit
    written = str(_value(one.values, form.address) or "").partition(",")[0].removeprefix("ip=")
    if address := address_of(written):
        said["address"] = address
    yield Part(Machine, name, said, where, doubts)


def _value(values: Any, paths: str) -> Any:
    """The first value at one of some paths; of blocks and lists the first that has one."""
    for path in paths.split():
        found = [values]
        for key in path.split("."):
            found = [one.get(key) for one in found if isinstance(one, dict)]
            found = [inner for one in found for inner in (one if isinstance(one, list) else [one])]
        if known := next((one for one in found if one not in (None, "") and not isinstance(one, dict)), None):
            return known
    return None
