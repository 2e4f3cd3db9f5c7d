"""Convert a machine for a site of another kind, such as an EC2 instance for a data centre.

It keeps its role, its pods and its sizes. What depends on the provider is copied from a machine at the new site, or
else from the reference cluster, and is recorded in its `gaps`: notes of the form ``field: what was assumed``.
A place is the name of a site or of a zone. A machine's neighbours are the machines at its new site.
"""

from collections.abc import Iterator
from dataclasses import replace
from string import ascii_lowercase

from meshlab.model import Firewall, Machine, MachineGroup, Site, Topology, Zone
from meshlab.model.assumptions.observed import build_observed_markers
from meshlab.model.components import Disk, LoadBalancer
from meshlab.model.hardware.instances import (
    InstanceType,
    find_smallest_aws_instance,
    get_instance_size,
    instance_type,
    instance_types,
)
from meshlab.model.spec import reference

_PROVIDER_LABEL_PREFIXES = (
    "topology.",
    "failure-domain.",
    "node.kubernetes.io/instance-type",
    "beta.kubernetes.io/instance-type",
    "karpenter.",
    "eks.amazonaws.com/",
)
_GAPS_THAT_MOVE = ("role", "machines", "cores", "memory", "sysctls")
"""The fields that do not depend on the site, so that their gaps still apply after a move."""


def find_site(topology: Topology, place: object) -> Site | None:
    """Return the site that has this name or this zone, or None."""
    component = topology[str(place)] if place in topology else None
    site = topology[component.site] if isinstance(component, Zone) else component
    return site if isinstance(site, Site) else None


def get_provider(site: Site) -> str:
    """Return a site's cloud provider, or an empty string for a data centre."""
    if site.place == "aws-region":
        return "aws"
    if site.place == "cloud":
        return site.provider or "cloud"
    return ""


def needs_conversion(topology: Topology, machine: Machine, place: object) -> bool:
    """Return whether a site or zone has another provider than the machine."""
    origin, destination = find_site(topology, machine.site), find_site(topology, place)
    if origin is None or destination is None:
        return False
    provider = get_provider(destination)
    instance = instance_type(machine.instance_type)
    # Such a move only corrects the site that an import had assumed.
    is_already_there = instance is not None and instance.provider == provider
    return get_provider(origin) != provider and not is_already_there


def move_machine(topology: Topology, name: str, place: str) -> Topology:
    """Move a machine to another site or one of its zones, converting it if need be. The caller assigns its address."""
    machine = topology.machine(name)
    moved = relocate(topology, machine, place)
    neighbours = _list_neighbours(topology, moved)
    peers = {neighbour.name for neighbour in neighbours if neighbour.role == moved.role}

    def exchange(members: tuple[str, ...], required: set[str]) -> tuple[str, ...]:
        """Return a group's members after the move. The machine joins if all of `required` are members, or leaves."""
        others = tuple(member for member in members if member != name)
        return (*others, name) if required and required.issubset(others) else others

    variant = topology.with_component(moved)
    for component in topology:
        match component:
            case LoadBalancer(technology="aws-nlb" | "vip"):
                # It keeps its last target, because it would otherwise no longer count as a service.
                targets = exchange(component.targets, peers) or component.targets
                variant = variant.with_component(replace(component, targets=targets))
            case Firewall() | MachineGroup(technology="autoscaling-group" | "switch") if component.machines:
                is_switch = isinstance(component, MachineGroup) and component.technology == "switch"
                required = {neighbour.name for neighbour in neighbours} if is_switch else peers
                if members := exchange(component.machines, required):
                    variant = variant.with_component(replace(component, machines=members))
                else:
                    variant = variant.without(component.name)
    return variant


def relocate(topology: Topology, machine: Machine, place: str) -> Machine:
    """Return the machine as it would be at another site or in one of its zones, without an address."""
    site = find_site(topology, place)
    assert site is not None
    zone = place if place != site.name else _choose_zone(topology, site, machine.role)
    moved = replace(machine, site=site.name, zone=zone, host="", address="", other_addresses=())
    neighbours = _list_neighbours(topology, moved)
    if needs_conversion(topology, machine, place):
        moved = _convert(moved, get_provider(site), neighbours[0] if neighbours else None)
    elif neighbours:
        moved = _copy_exposure(moved, neighbours[0])
    zone_gaps = [f"zone: not specified; assuming {zone}"] if zone and zone != place else []
    return replace(moved, gaps=(*moved.gaps, *zone_gaps))


def _choose_zone(topology: Topology, site: Site, role: str) -> str:
    """Return the site's zone with the fewest machines of a role, if it has zones."""
    zones = (zone.name for zone in topology.zones if zone.site == site.name)
    return min(zones, key=lambda zone: sum(m.role == role for m in topology.machines_in(zone)), default="")


def _list_neighbours(topology: Topology, machine: Machine) -> list[Machine]:
    """Return the machines at a machine's new site, starting with those of its role."""
    return sorted(topology.machines_in(machine.site), key=lambda other: other.role != machine.role)


def _copy_exposure(machine: Machine, template: Machine) -> Machine:
    return replace(
        machine, nat=template.nat, public_address=template.public_address, elastic_ip=template.elastic_ip
    )


def _convert(machine: Machine, provider: str, neighbour: Machine | None) -> Machine:
    # The reference cluster has its control plane in a cloud, and its workers in a data centre.
    template = neighbour or (reference().control_plane[0] if provider else reference().workers[-1])
    type_cores, type_memory = get_instance_size(machine.instance_type) or (0, 0.0)
    cores, memory = machine.cores or type_cores, machine.memory or type_memory
    instance = _choose_instance(provider, cores, memory)
    labels = tuple(
        (key, value) for key, value in machine.labels if not key.startswith(_PROVIDER_LABEL_PREFIXES)
    )
    observable = build_observed_markers(labels, machine.taints)
    if instance:
        cores, memory = instance.cores, instance.memory
    converted = replace(
        _copy_exposure(machine, template),
        elastic_ip=template.elastic_ip and provider == "aws",
        instance_type=instance.name if instance else "",
        cores=cores,
        memory=memory,
        disks=_convert_disks(machine, provider, neighbour),
        spot=False,
        network_rate=0.0,
        monthly_cost=None,
        purchase_cost=None,
        offer="",
        boot=template.boot,
        reliability=template.reliability,
        source=template.source,
        labels=labels,
        observed=tuple(marker for marker in machine.observed if marker in observable),
        not_ready=False,
    )
    return replace(converted, gaps=tuple(_list_gaps(converted, provider, neighbour)))


def _choose_instance(provider: str, cores: int, memory: float) -> InstanceType | None:
    """Return the provider's smallest instance type of at least this size, or None if there is none or no size."""
    if not (cores and memory):
        return None
    if provider == "aws":
        return instance_type(find_smallest_aws_instance(cores, memory))
    return next((i for i in instance_types(provider) if i.cores >= cores and i.memory >= memory), None)


def _convert_disks(machine: Machine, provider: str, neighbour: Machine | None) -> tuple[Disk, ...]:
    """Return disks of the same sizes. The system disk is of the same kind as the neighbour's."""
    prefix = "xvd" if provider == "aws" else "sd"
    plain_disk = Disk(name="", size=0.0, medium="gp3" if provider == "aws" else "ssd")
    neighbour_disks = neighbour.disks if neighbour else ()
    system_disk = next((disk for disk in neighbour_disks if disk.system), plain_disk)
    disks = []
    for index, disk in enumerate(sorted(machine.disks, key=lambda disk: not disk.system)):
        laps, letter = divmod(index, len(ascii_lowercase))
        name = prefix + "a" * laps + ascii_lowercase[letter]  # sda, ..., sdz, sdaa, ...
        template = system_disk if disk.system else plain_disk
        disks.append(replace(template, name=name, size=disk.size, system=disk.system))
    return tuple(disks)


def _list_gaps(machine: Machine, provider: str, neighbour: Machine | None) -> Iterator[str]:
    yield from (gap for gap in machine.gaps if gap.partition(":")[0] in _GAPS_THAT_MOVE)
    copied = f"copied from {neighbour.name if neighbour else 'the reference cluster'}"
    assumptions = {
        "disks": "the former sizes, with assumed names and media" if machine.disks else "left unknown",
        "fails": copied,
        "boot": copied,
    }
    if provider:
        assumptions["public-address"] = f"assuming {str(machine.public_address).lower()}, {copied}"
        assumptions["instance-type"] = (
            f"assuming {machine.instance_type}" if machine.instance_type else "left unknown"
        )
    else:
        assumptions["nat"] = f"assuming {str(machine.nat).lower()}, {copied}"
        assumptions["monthly-cost"] = "left unknown"
    yield from (f"{field}: not specified for {machine.site}; {text}" for field, text in assumptions.items())
