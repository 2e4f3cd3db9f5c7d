"""Build the machines and hypervisors of a design. A size that no file or catalogue gives stays unknown.

A gap is a "field: reason" note about an assumed value, and "drawn" means imported from a diagram. Virtual
machines take their defaults from the reference cluster's EC2 control plane, and physical ones from its workers.
"""

from dataclasses import replace

from meshlab.importers.defaults.components import FROM_REFERENCE, NO_RATES, FieldDefault, build_component
from meshlab.importers.defaults.places import MachineLocation, SiteAssignments
from meshlab.importers.partial_spec import PartialComponent, PartialSpec, merge_duplicates
from meshlab.model.assumptions.observed import build_observed_markers
from meshlab.model.components import Disk, Host, Machine, MachineGroup, Workload, Zone
from meshlab.model.constraints import TOPOLOGY_KEYS
from meshlab.model.hardware.instances import find_smallest_aws_instance, instance_type
from meshlab.model.profiles import CHAINS
from meshlab.model.topology import Topology

UNKNOWN = "not specified or not resolvable; left unknown"
_PUBLIC_ADDRESS_GAP = "not specified; assuming true, so that peers behind NAT can reach UDP 51820"
_NAT_GAP = "not specified; assuming the machine is behind NAT"


def with_classes(partial_spec: PartialSpec) -> PartialSpec:
    """Apply the fields of each Omni machine class to its machines."""
    members = {group.name: group.get("machines", ()) for group in partial_spec.find_all(MachineGroup)}
    class_members = (
        replace(machine_class, kind=Machine, name=name, has_explicit_name=False)
        for machine_class in partial_spec.classes
        for name in members.get(machine_class.name, ())
    )
    unused_class_notes = (
        f"{machine_class.location}: no imported template uses machine class {machine_class.name}"
        for machine_class in partial_spec.classes
        if machine_class.name not in members and machine_class.fields
    )
    return replace(
        partial_spec,
        components=merge_duplicates((*partial_spec.components, *class_members)),
        left_out=(*partial_spec.left_out, *unused_class_notes),
    )


def without_host_zones(partial_spec: PartialSpec) -> PartialSpec:
    """Drop zones that only repeat a hypervisor's name, so that one failure domain is not counted twice."""
    zoned_machines = [partial for partial in partial_spec.find_all(Machine) if partial.get("zone")]
    if not zoned_machines or any(
        partial.get("zone") != f"{partial.get('site')}-{partial.get('host')}" for partial in zoned_machines
    ):
        return partial_spec
    remaining = (partial for partial in partial_spec.components if partial.kind is not Zone)
    return replace(partial_spec, components=tuple(partial.without_fields("zone") for partial in remaining))


def build_machines(partial_spec: PartialSpec, places: SiteAssignments, reference: Topology) -> list[Machine]:
    """Return every machine with its location and size."""
    kinds = {site.name: site.place for site in places.sites}
    used_names = {partial.name for partial in partial_spec.components} | {
        component.name for component in (*places.components, *reference.services, *reference.raft_groups)
    }
    blockchain_workloads = (
        component
        for component in partial_spec.find_all(Workload)
        if component.get("role") in CHAINS and "controller" not in component.ids
    )
    needs_disks = {name for component in blockchain_workloads for name in component.get("machines", ())}
    machines = []
    for partial in partial_spec.find_all(Machine):
        placement = places.machines[partial.name]
        if partial.name in needs_disks and not partial.get("disks") and kinds[placement.site] == "datacentre":
            # A plan for a drawn blockchain node must put its volume somewhere. The gap keeps verdicts unknown.
            gap = f"disks: the design gives no sizes; {FROM_REFERENCE}"
            partial = replace(partial, fields={**partial.fields, "disks": reference.workers[-1].disks})
            partial = partial.with_gaps(gap)
        machine = drop_implied_labels(
            _build_machine(partial, placement, kinds[placement.site], reference, partial_spec.is_sketch)
        )
        machines.append(
            replace(machine, host=f"{machine.host[:58]}-host") if machine.host in used_names else machine
        )
    return machines


def build_hosts(machines: list[Machine], reference: Topology) -> list[Host]:
    """Return the hypervisors that the machines name, with the failure rate of a physical server."""
    server = reference.workers[-1]
    return [
        Host(name=name, reliability=server.reliability, source=server.source, gaps=(NO_RATES,))
        for name in dict.fromkeys(machine.host for machine in machines if machine.host)
    ]


def drop_implied_labels(machine: Machine) -> Machine:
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


def _build_machine(
    partial: PartialComponent, placement: MachineLocation, place: str, reference: Topology, from_diagram: bool
) -> Machine:
    is_cloud = place != "datacentre"
    reference_machine = (
        reference.control_plane[0] if is_cloud or partial.get("host") else reference.workers[-1]
    )
    template = Machine(
        name=partial.name,
        role="worker",
        site="",
        boot=reference_machine.boot,
        reliability=reference_machine.reliability,
        source=reference_machine.source,
    )
    defaults = [
        FieldDefault("role", "worker", "not specified; assuming worker"),
        FieldDefault("public_address", True, _PUBLIC_ADDRESS_GAP)
        if is_cloud
        else FieldDefault("nat", True, _NAT_GAP),
        *_get_size_defaults(partial),
        FieldDefault("boot", None, f"not specified; {FROM_REFERENCE}"),
    ]
    if from_diagram and place == "aws-region":  # a drawn cluster has yet to be launched, which needs a type
        cores = partial.get("cores", 0)
        memory = partial.get("memory", 0.0)
        chosen_type = (
            find_smallest_aws_instance(cores, memory) if cores or memory else reference_machine.instance_type
        )
        gap = f"not specified; a plan would launch {chosen_type or 'none'}"
        defaults.append(FieldDefault("instance_type", chosen_type, gap))
    elif is_cloud:
        defaults.append(FieldDefault("instance_type", None, UNKNOWN))
    if not partial.get("disks") and any(default.field == "disks" and default.value for default in defaults):
        partial = replace(partial, gaps=tuple(gap for gap in partial.gaps if not gap.startswith("disks:")))
    site, zone, address, gaps = placement
    return build_component(
        template, partial, defaults, (*gaps, NO_RATES), site=site, zone=zone, address=address
    )


def _get_size_defaults(partial: PartialComponent) -> list[FieldDefault]:
    name = partial.get("instance_type", "")
    catalogue_entry = instance_type(name)
    no_disks = FieldDefault("disks", None, UNKNOWN)
    if catalogue_entry is None:
        gap = f"instance type {name} is not in the catalogue; left unknown" if name else UNKNOWN
        return [FieldDefault("cores", None, gap), FieldDefault("memory", None, gap), no_disks]
    uncertain = any(gap.startswith("instance-type:") for gap in partial.gaps)
    gap = f"inferred from instance type {name}" if uncertain else ""
    included_disk = FieldDefault("disks", (Disk("sda", catalogue_entry.disk, system=True),), "")
    return [
        FieldDefault("cores", catalogue_entry.cores, gap),
        FieldDefault("memory", catalogue_entry.memory, gap),
        included_disk if catalogue_entry.disk else no_disks,
    ]
