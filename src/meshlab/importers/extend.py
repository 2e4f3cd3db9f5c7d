"""Update an existing topology with workloads and node properties imported from Kubernetes objects.

Assumed or unread values are recorded as gaps: "field: reason" notes on the affected component.
"""

from collections.abc import Collection, Iterable, Iterator
from dataclasses import replace
from itertools import chain, count
from typing import Any

from meshlab.base.errors import InputError
from meshlab.base.messages.sanitize import join_truncated
from meshlab.importers.defaults.machines import drop_implied_labels
from meshlab.importers.defaults.services import PROFILE_FIELDS, map_nodes_to_machines, rename_inferred_needs
from meshlab.importers.partial_spec import PartialComponent, PartialSpec, match_machines, merge_node_metadata
from meshlab.model.assumptions.gaps import record_assumed_values
from meshlab.model.assumptions.observed import HARDWARE, without_observed_values
from meshlab.model.assumptions.scope import ASSUMED, GAP_KEYS, NODE_STATES, NODES
from meshlab.model.components import Application, Component, Machine, Workload, is_specified
from meshlab.model.imported_chains import describe_lost_role
from meshlab.model.platform.profiles import UNKNOWN_STATEFUL
from meshlab.model.spec.validation.topology_checks import find_spec_violations
from meshlab.model.topology import Topology

_USER_FIELDS = ("optional_needs", "min_ready", "startup", "starts", "reliability", "source")
"""Workload fields that no Kubernetes object states."""
_NODE_FIELDS = ("not_ready", "unschedulable", "max_pods", "ephemeral_storage", "extended_resources")
_HARDWARE = ("cores", "memory", "disks", "instance_type", "monthly_cost")


def extend_topology(base: Topology, partial_spec: PartialSpec) -> Topology:
    """Return `base` with the stated workloads; an application of the same name and namespace is replaced.

    Machines gain their labels, taints and allocatable amounts, and sizes that were unknown. Nothing is removed, and
    workloads with a profile stay as designed. Values from Node objects are marked as observed, so plans ignore them.

    Raises
    ------
    InputError
        The result is not a valid spec.
    """
    return record_assumed_values(extend_and_map_names(base, partial_spec)[0])


def extend_and_map_names(base: Topology, partial_spec: PartialSpec) -> tuple[Topology, dict[str, str]]:
    """Return the result of `extend_topology`, and the name in it of each workload of `partial_spec`."""
    base_machines = tuple(
        PartialComponent(
            Machine,
            machine.name,
            {
                "address": machine.address if is_specified(machine, "address") else "",
                "other_addresses": machine.other_addresses,
            },
        )
        for machine in base.machines
    )
    pairs = match_machines(base_machines, partial_spec.find_all(Machine))
    names = {machine.name: machine.name for machine in base.machines} | {
        node.name: part.name for part, node in pairs
    }
    components: dict[str, Component] = {component.name: component for component in base}
    for part, node in pairs:
        components[part.name] = _update_machine(base.machine(part.name), node)
    notes = [
        f"{node.location}: {node.name} is not a machine of the spec"
        for node in partial_spec.find_all(Machine)
        if node.name not in names
    ]
    updated_names: set[str] = set()
    applications: list[Workload] = []
    new_names: dict[str, str] = {}
    kept_names: dict[str, str] = {}
    for part in (*partial_spec.find_all(Workload), *partial_spec.find_all(Application)):
        part = map_nodes_to_machines(part, names)
        if existing_workload := next(_find_existing_workloads(base, part), None):
            notes.append(f"{part.location}: already in the spec as {existing_workload.name}, which was kept")
            kept_names[part.name] = existing_workload.name
            continue
        application = _build_application(part, components, updated_names)
        application = replace(application, part_of=new_names.get(application.part_of, ""))
        new_names[part.name] = application.name
        components[application.name] = application
        updated_names.add(application.name)
        applications.append(application)
    final_names = kept_names | new_names
    for application in applications:
        application = rename_inferred_needs(application, final_names)
        if application.name in base:
            application = _with_earlier_needs(application, base.workload(application.name))
        components[application.name] = application
    left_out = tuple(dict.fromkeys((*base.left_out, *partial_spec.left_out, *notes)))
    topology = replace(base, components=tuple(components.values()), left_out=left_out)
    if errors := find_spec_violations(topology):
        message = f"the imported workloads are inconsistent with the spec: {errors[0].message}"
        raise InputError.single(base.origin or base.name, message, "correct the source file")
    if partial_spec.running:
        # This read replaces the coverage of earlier ones. It adds no machine, so missing nodes can stay missing.
        has_unread_nodes = any(gap.startswith((f"{NODES}:", f"{NODE_STATES}:")) for gap in partial_spec.gaps)
        all_matched = not has_unread_nodes and len(pairs) == len(partial_spec.find_all(Machine))
        topology = without_gaps(topology, GAP_KEYS if all_matched else set(GAP_KEYS) - {NODES})
    gaps = _coverage_gaps(base, partial_spec, {part.name for part, _ in pairs})
    return with_workload_gaps(topology, gaps), final_names


def _with_earlier_needs(imported: Workload, earlier: Workload) -> Workload:
    """Add new dependencies to those of the spec. One that the user has deleted from `needs` stays deleted."""
    known = {*earlier.needs, *dict(earlier.inferred_from)}
    added = {name: source for name, source in imported.inferred_from if name not in known}
    sources = tuple(sorted((*earlier.inferred_from, *added.items())))
    return replace(imported, needs=(*earlier.needs, *added), inferred_from=sources)


def _coverage_gaps(base: Topology, partial_spec: PartialSpec, matched: set[str]) -> Iterator[str]:
    """The spec lists the machines, so only the state of an unread node is missing."""
    for gap in partial_spec.gaps:
        key, _, reason = gap.partition(":")
        yield f"{NODE_STATES}:{reason}" if key == NODES else gap
    extra_names = [machine.name for machine in base.machines if machine.name not in matched]
    if partial_spec.running and partial_spec.find_all(Machine) and extra_names:
        yield f"{ASSUMED}: the spec adds machines that are not nodes of the cluster ({join_truncated(extra_names, 3)})"


def with_workload_gaps(topology: Topology, gaps: Iterable[str]) -> Topology:
    """Record on the API service what was not read; see `meshlab.model.assumptions.scope`. Other gaps are ignored."""
    gap_owner = next(
        (service for service in topology.services if service.role == "api"), topology.components[0]
    )
    all_gaps = (*gap_owner.gaps, *(gap for gap in gaps if gap.partition(":")[0] in GAP_KEYS))
    return topology.with_component(replace(gap_owner, gaps=tuple(dict.fromkeys(all_gaps))))


def without_gaps(topology: Topology, keys: Collection[str]) -> Topology:
    """Return the topology without the gaps that have these keys."""
    for component in topology.components:
        remaining = tuple(gap for gap in component.gaps if gap.partition(":")[0] not in keys)
        if remaining != component.gaps:
            topology = topology.with_component(replace(component, gaps=remaining))
    return topology


def _find_existing_workloads(base: Topology, part: PartialComponent) -> Iterator[Workload]:
    for workload in base.workloads:
        if workload.role == part.ids.get("profile") and (
            workload.role == "vault"
            or workload.name == part.name
            or set(workload.machines) & set(part.get("machines", ()))
        ):
            yield workload


def _build_application(
    part: PartialComponent, components: dict[str, Component], updated: set[str]
) -> Workload:
    """Build an imported workload, replacing the one of its name in `components` unless that name is in `updated`.

    Generated names are truncated so that they stay within 63 characters with their suffix.
    """
    fields = {key: value for key, value in part.fields.items() if key not in PROFILE_FIELDS}
    gaps = (
        describe_lost_role("plans must not deploy it", part.get("chain_network", ""))
        if part.get("role")
        else ()
    )
    if part.get("role") == "vault":
        fields["min_ready"] = fields.get("replicas", 1) // 2 + 1
    namespace = part.get("namespace", "default")
    short_name = part.ids.get("controller", part.name)
    names = (
        part.name,
        f"{namespace}-{short_name}"[:63],
        f"{part.name[:51]}-application",
    )
    for name in (*names, short_name):
        existing = components.get(name)
        # A workload written by hand has neither a namespace nor labels.
        if (
            isinstance(existing, Workload)
            and not existing.role
            and name not in updated
            and (existing.namespace == namespace or (existing.namespace == "default" and not existing.labels))
        ):
            user_fields = {key: getattr(existing, key) for key in _USER_FIELDS}
            all_gaps = (*part.gaps, *gaps)
            if existing.software not in ("", UNKNOWN_STATEFUL) or existing.min_ready > 1:
                fields["software"] = existing.software
                all_gaps = tuple(gap for gap in all_gaps if not gap.startswith("software:"))
            return type(existing)(name=name, gaps=all_gaps, **(user_fields | fields))
    name = next(
        candidate
        for candidate in chain(names, (f"{part.name[:56]}-{n}" for n in count(2)))
        if candidate not in components
    )
    return Application(name=name, gaps=(*part.gaps, *gaps), **fields)


def _update_machine(machine: Machine, node: PartialComponent) -> Machine:
    fields: dict[str, Any] = {key: node.get(key) for key in _NODE_FIELDS if key in node.fields}
    from_node = "observed" in node.fields
    overridden_keys = [
        key for key in _HARDWARE if key in node.fields and _may_override(machine, key, from_node)
    ]
    fields |= {key: node.get(key) for key in overridden_keys}
    fields |= _merge_metadata(machine, node)
    for marker in HARDWARE:
        key = marker.replace("-", "_")
        unspecified = not getattr(without_observed_values(machine), key)
        if unspecified and (from_node if key in overridden_keys else marker in machine.observed):
            fields["observed"] += (marker,)
    for key in ("cores", "memory"):
        if (reserved := node.get(f"reserved_{key}")) is not None:
            # The kernel keeps a few percent of the installed memory. A larger difference is a planned resize.
            kernel_overhead = fields.get(key, getattr(machine, key)) - node.get(key, 0)
            fields[f"reserved_{key}"] = reserved + (
                kernel_overhead if 0 < kernel_overhead < 0.1 * node.get(key, 0) else 0
            )
    gaps = [gap for gap in machine.gaps if gap.partition(":")[0].replace("-", "_") not in overridden_keys]
    gaps += [gap for gap in node.gaps if gap.partition(":")[0] in overridden_keys]
    return replace(machine, **fields, gaps=tuple(gaps))


def _may_override(machine: Machine, key: str, from_node: bool) -> bool:
    """Return whether an import may set a size. A Node does not replace the assumed values that plans build on."""
    if not getattr(without_observed_values(machine), key):
        return True
    affects_plans = key in ("disks", "instance_type")
    return not is_specified(machine, key.replace("_", "-")) and not (from_node and affects_plans)


def _merge_metadata(machine: Machine, node: PartialComponent) -> dict[str, Any]:
    """Return the labels and taints of both sources. A Node replaces the values that were observed earlier."""
    imported: dict[str, Any] = {key: node.get(key, ()) for key in ("labels", "taints", "observed")}
    imported_machine = drop_implied_labels(replace(machine, **imported))
    if "observed" in node.fields:
        precedence = without_observed_values(machine), imported_machine
    else:
        precedence = imported_machine, replace(machine, taints=()) if imported_machine.taints else machine
    primary, secondary = (PartialComponent(Machine, source.name, vars(source)) for source in precedence)
    return merge_node_metadata(primary, secondary)
