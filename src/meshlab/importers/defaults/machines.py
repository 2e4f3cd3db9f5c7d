"""Build the machines and hypervisors of a design. A size that no file or catalogue gives stays unknown."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from meshlab.importers.defaults.components import FROM_REFERENCE, NO_RATES, FieldDefault, build_component
from meshlab.importers.defaults.places import MachineLocation, SiteAssignments
from meshlab.importers.partial_spec import PartialComponent, PartialSpec, merge_duplicates
from meshlab.model.components import Disk, Host, Machine, MachineGroup, Workload, Zone
from meshlab.model.constraints import TOPOLOGY_KEYS
from meshlab.model.instances import find_smallest_aws_instance, instance_type
from meshlab.model.observed import build_observed_markers
from meshlab.model.profiles import CHAINS
from meshlab.model.topology import Topology

UNKNOWN = "not specified or not resolvable; left unknown"
_CLOUD_PEER = "not specified; assuming true, so that peers behind NAT can reach UDP 51820"
_HOME_PEER = "not specified; assuming the machine is behind NAT"


def with_classes(stated: PartialSpec) -> PartialSpec:
    """Give the machines of each Omni machine class the fields of that class."""
    members = {group.name: group.get("machines", ()) for group in stated.find_all(MachineGroup)}
    sized = (
        replace(machine_class, kind=Machine, name=name, named=False)
        for machine_class in stated.classes
        for name in members.get(machine_class.name, ())
    )
    unused = (
        f"{machine_class.where}: no imported template uses machine class {machine_class.name}"
        for machine_class in stated.classes
        if machine_class.name not in members and machine_class.said
    )
    return replace(
        stated, parts=merge_duplicates((*stated.parts, *sized)), left_out=(*stated.left_out, *unused)
    )


def without_host_zones(stated: PartialSpec) -> PartialSpec:
    """Drop zones that only repeat a hypervisor's name, so that one failure domain is not counted twice."""
    zoned = [part for part in stated.find_all(Machine) if part.get("zone")]
    if not zoned or any(part.get("zone") != f"{part.get('site')}-{part.get('host')}" for part in zoned):
        return stated
    remaining = (part for part in stated.parts if part.kind is not Zone)
    return replace(
        stated,
        parts=tuple(replace(p, said={k: v for k, v in p.said.items() if k != "zone"}) for p in remaining),
    )


def build_machines(stated: PartialSpec, places: SiteAssignments, reference: Topology) -> list[Machine]:
    """Return every machine with its location and size."""
    kinds = {site.name: site.place for site in places.sites}
    taken = {part.name for part in stated.parts} | {
        component.name for component in (*places.components, *reference.services, *reference.raft_groups)
    }
    chains = (
        component
        for component in stated.find_all(Workload)
        if component.get("role") in CHAINS and "controller" not in component.ids
    )
    needs_disks = {name for component in chains for name in component.get("machines", ())}
    built = []
    for part in stated.find_all(Machine):
        placement = places.machines[part.name]
        if part.name in needs_disks and not part.get("disks") and kinds[placement.site] == "datacentre":
            # A plan for a drawn blockchain node must put its volume somewhere. The gap keeps verdicts unknown.
            gap = f"disks: the design gives no sizes; {FROM_REFERENCE}"
            part = replace(
                part, said={**part.said, "disks": reference.workers[-1].disks}, doubts=(*part.doubts, gap)
            )
        machine = explicit_labels(_machine(part, placement, kinds[placement.site], reference, stated.sketch))
        built.append(replace(machine, host=f"{machine.host[:58]}-host") if machine.host in taken else machine)
    return built


def build_hosts(built: list[Machine], reference: Topology) -> list[Host]:
    """Return the hypervisors that the machines name, with the failure rate of a physical server."""
    server = reference.workers[-1]
    return [
        Host(name=name, reliability=server.reliability, source=server.source, gaps=(NO_RATES,))
        for name in dict.fromkeys(machine.host for machine in built if machine.host)
    ]


def explicit_labels(machine: Machine) -> Machine:
    """Drop the labels that follow from other fields, so that they stay correct when the machine is edited."""
    implied = {
        TOPOLOGY_KEYS["node"]: machine.name,
        TOPOLOGY_KEYS["zone"]: machine.zone,
        TOPOLOGY_KEYS["site"]: machine.site,
        "kubernetes.io/os": "linux",
        "node.kubernetes.io/instance-type": machine.instance_type,
        "node-role.kubernetes.io/control-plane": "",
    }
    labels = tuple(pair for pair in machine.labels if pair not in implied.items())
    dropped = set(build_observed_markers(machine.labels, ())) - set(build_observed_markers(labels, ()))
    observed = tuple(marker for marker in machine.observed if marker not in dropped)
    return replace(machine, labels=labels, observed=observed)


def _machine(
    part: PartialComponent, placement: MachineLocation, place: str, reference: Topology, sketch: bool
) -> Machine:
    cloud = place != "datacentre"
    similar = reference.control_plane[0] if cloud or part.get("host") else reference.workers[-1]
    template = Machine(
        name=part.name,
        role="worker",
        site="",
        boot=similar.boot,
        reliability=similar.reliability,
        source=similar.source,
    )
    missing = [
        FieldDefault("role", "worker", "not specified; assuming worker"),
        FieldDefault("public_address", True, _CLOUD_PEER) if cloud else FieldDefault("nat", True, _HOME_PEER),
        *_sizes(part),
        FieldDefault("boot", None, f"not specified; {FROM_REFERENCE}"),
    ]
    if sketch and place == "aws-region":  # a drawn cluster has yet to be launched, which needs a type
        cores = part.get("cores", 0)
        memory = part.get("memory", 0.0)
        chosen = find_smallest_aws_instance(cores, memory) if cores or memory else similar.instance_type
        missing.append(
            FieldDefault("instance_type", chosen, f"not specified; a plan would launch {chosen or 'none'}")
        )
    elif cloud:
        missing.append(FieldDefault("instance_type", None, UNKNOWN))
    if any(default.field == "disks" and default.value for default in missing):
        part = replace(
            part,
            doubts=tuple(gap for gap in part.doubts if part.get("disks") or not gap.startswith("disks:")),
        )
    known: dict[str, Any] = {"site": placement.site, "zone": placement.zone, "address": placement.address}
    return build_component(template, part, missing, (*placement.gaps, NO_RATES), **known)


def _sizes(part: PartialComponent) -> list[FieldDefault]:
    name = part.get("instance_type", "")
    listed = instance_type(name)
    no_disks = FieldDefault("disks", None, UNKNOWN)
    if listed is None:
        gap = f"instance type {name} is not in the catalogue; left unknown" if name else UNKNOWN
        return [FieldDefault("cores", None, gap), FieldDefault("memory", None, gap), no_disks]
    uncertain = any(gap.startswith("instance-type:") for gap in part.doubts)
    gap = f"inferred from instance type {name}" if uncertain else ""
    included = FieldDefault("disks", (Disk("sda", listed.disk, system=True),), "")
    return [
        FieldDefault("cores", listed.cores, gap),
        FieldDefault("memory", listed.memory, gap),
        included if listed.disk else no_disks,
    ]
