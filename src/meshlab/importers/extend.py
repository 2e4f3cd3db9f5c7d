"""Add imported workloads and node facts to an existing topology."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from dataclasses import replace
from itertools import chain, count
from typing import Any

from meshlab.importers.defaults.machines import explicit_labels
from meshlab.importers.defaults.services import on_known_machines
from meshlab.importers.partial_spec import PartialComponent, PartialSpec, match_machines, node_metadata
from meshlab.model.components import Application, Component, Machine, Workload, is_specified
from meshlab.model.errors import InputError
from meshlab.model.observed import HARDWARE, without_observed_values
from meshlab.model.sanitize import join_truncated
from meshlab.model.scope import ASSUMED, GAP_KEYS, NODE_STATES, NODES
from meshlab.model.spec.topology_checks import find_spec_violations
from meshlab.model.topology import Topology

_USER_FIELDS = ("needs", "min_ready", "startup", "reliability", "source")
"""Workload fields that no Kubernetes object states."""
_PROFILE_FIELDS = ("role", "audit_storage", "snapshot_storage", "snapshot_every")
_NODE_FIELDS = ("not_ready", "unschedulable", "max_pods", "ephemeral_storage", "extended_resources")
_HARDWARE = ("cores", "memory", "disks", "instance_type", "monthly_cost")


def extend_topology(base: Topology, stated: PartialSpec) -> Topology:
    """Return `base` with the stated workloads; an application of the same name and namespace is replaced.

    Machines gain their labels, taints and allocatable amounts, and sizes that were unknown. Nothing is removed, and
    workloads with a profile stay as designed. Values from Node objects are marked as observed, so plans ignore them.

    Raises
    ------
    InputError
        The result is not a valid spec.
    """
    base_machines = tuple(
        PartialComponent(
            Machine,
            m.name,
            {
                "address": m.address if is_specified(m, "address") else "",
                "other_addresses": m.other_addresses,
            },
        )
        for m in base.machines
    )
    pairs = match_machines(base_machines, stated.find_all(Machine))
    names = {m.name: m.name for m in base.machines} | {node.name: part.name for part, node in pairs}
    components: dict[str, Component] = {component.name: component for component in base}
    for part, node in pairs:
        components[part.name] = _update_machine(base.machine(part.name), node)
    notes = [
        f"{node.where}: {node.name} is not a machine of the spec"
        for node in stated.find_all(Machine)
        if node.name not in names
    ]
    updated: set[str] = set()
    for part in (*stated.find_all(Workload), *stated.find_all(Application)):
        part = on_known_machines(part, names)
        if designed := next(_find_existing_workloads(base, part), None):
            notes.append(f"{part.where}: already in the spec as {designed.name}, which was kept")
            continue
        application = _build_application(part, components, updated)
        components[application.name] = application
        updated.add(application.name)
    left_out = tuple(dict.fromkeys((*base.left_out, *stated.left_out, *notes)))
    topology = replace(base, components=tuple(components.values()), left_out=left_out)
    if errors := find_spec_violations(topology):
        message = f"the imported workloads are inconsistent with the spec: {errors[0].message}"
        raise InputError.single(base.origin or base.name, message, "correct the source file")
    if stated.running:
        # This read replaces the coverage of earlier ones. It adds no machine, so missing nodes can stay missing.
        unread = any(gap.startswith((f"{NODES}:", f"{NODE_STATES}:")) for gap in stated.doubts)
        all_matched = not unread and len(pairs) == len(stated.find_all(Machine))
        topology = without_gaps(topology, GAP_KEYS if all_matched else set(GAP_KEYS) - {NODES})
    return with_workload_gaps(topology, _coverage_gaps(base, stated, {part.name for part, _ in pairs}))


def _coverage_gaps(base: Topology, stated: PartialSpec, matched: set[str]) -> Iterator[str]:
    """The spec lists the machines, so only the state of an unread node is missing."""
    for gap in stated.doubts:
        key, _, reason = gap.partition(":")
        yield f"{NODE_STATES}:{reason}" if key == NODES else gap
    absent = [machine.name for machine in base.machines if machine.name not in matched]
    if stated.running and stated.find_all(Machine) and absent:
        yield f"{ASSUMED}: the spec adds machines that are not nodes of the cluster ({join_truncated(absent, 3)})"


def with_workload_gaps(topology: Topology, gaps: Iterable[str]) -> Topology:
    """Record on the API service what was not read; see `meshlab.model.scope`. Other gaps are ignored."""
    holder = next((service for service in topology.services if service.role == "api"), topology.components[0])
    all_gaps = (*holder.gaps, *(gap for gap in gaps if gap.partition(":")[0] in GAP_KEYS))
    return topology.with_component(replace(holder, gaps=tuple(dict.fromkeys(all_gaps))))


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
    fields = {key: value for key, value in part.said.items() if key not in _PROFILE_FIELDS}
    gaps = ("role: imported as an application, so that plans do not deploy it",) if part.get("role") else ()
    if part.get("role") == "vault":
        fields["min_ready"] = fields.get("replicas", 1) // 2 + 1
    namespace = part.get("namespace", "default")
    short = part.ids.get("controller", part.name)
    names = (part.name, f"{namespace}-{short}"[:63], f"{part.name[:51]}-application")
    for name in (*names, short):
        old = components.get(name)
        # A workload written by hand has neither a namespace nor labels.
        if (
            isinstance(old, Workload)
            and not old.role
            and name not in updated
            and (old.namespace == namespace or (old.namespace == "default" and not old.labels))
        ):
            user_fields = {key: getattr(old, key) for key in _USER_FIELDS}
            return type(old)(name=name, gaps=(*part.doubts, *gaps), **(user_fields | fields))
    name = next(
        candidate
        for candidate in chain(names, (f"{part.name[:56]}-{n}" for n in count(2)))
        if candidate not in components
    )
    return Application(name=name, gaps=(*part.doubts, *gaps), **fields)


def _update_machine(machine: Machine, node: PartialComponent) -> Machine:
    fields: dict[str, Any] = {key: node.get(key) for key in _NODE_FIELDS if key in node.said}
    from_node = "observed" in node.said
    unknown = [key for key in _HARDWARE if key in node.said and _may_override(machine, key, from_node)]
    fields |= {key: node.get(key) for key in unknown}
    fields |= _merge_metadata(machine, node)
    for marker in HARDWARE:
        key = marker.replace("-", "_")
        unspecified = not getattr(without_observed_values(machine), key)
        if unspecified and (from_node if key in unknown else marker in machine.observed):
            fields["observed"] += (marker,)
    for key in ("cores", "memory"):
        if (reserved := node.get(f"reserved_{key}")) is not None:
            # The kernel keeps a few percent of the installed memory. A larger difference is a planned resize.
            hidden = fields.get(key, getattr(machine, key)) - node.get(key, 0)
            fields[f"reserved_{key}"] = reserved + (hidden if 0 < hidden < 0.1 * node.get(key, 0) else 0)
    gaps = [gap for gap in machine.gaps if gap.partition(":")[0].replace("-", "_") not in unknown]
    gaps += [gap for gap in node.doubts if gap.partition(":")[0] in unknown]
    return replace(machine, **fields, gaps=tuple(gaps))


def _may_override(machine: Machine, key: str, from_node: bool) -> bool:
    """Return whether an import may set a size. A Node does not replace the assumed values that plans build on."""
    if not getattr(without_observed_values(machine), key):
        return True
    planned = key in ("disks", "instance_type")
    return not is_specified(machine, key.replace("_", "-")) and not (from_node and planned)


def _merge_metadata(machine: Machine, node: PartialComponent) -> dict[str, Any]:
    """Return the labels and taints of both sources. A Node replaces the values that were observed earlier."""
    imported: dict[str, Any] = {key: node.get(key, ()) for key in ("labels", "taints", "observed")}
    new = explicit_labels(replace(machine, **imported))
    if "observed" in node.said:
        order = without_observed_values(machine), new
    else:
        order = new, replace(machine, taints=()) if new.taints else machine
    first, second = (PartialComponent(Machine, source.name, vars(source)) for source in order)
    return node_metadata(first, second)
