"""Add imported workloads and node facts to an existing topology."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import replace
from itertools import chain, count
from typing import Any

from meshlab.model.components import Application, Component, Machine, Workload
from meshlab.model.components import stated as is_stated
from meshlab.model.errors import InputError
from meshlab.model.exchange.complete.machines import explicit_labels
from meshlab.model.exchange.complete.services import on_known_machines
from meshlab.model.exchange.stated import Part, Stated, same_machines
from meshlab.model.spec.sound import objections
from meshlab.model.topology import Topology

_USER_FIELDS = ("needs", "min_ready", "startup", "reliability", "source")
"""Workload fields that no Kubernetes object states."""
_PROFILE_FIELDS = ("role", "audit_storage", "snapshot_storage", "snapshot_every")
_NODE_FIELDS = ("labels", "taints", "unschedulable", "max_pods", "ephemeral_storage", "extended_resources")
_HARDWARE = ("cores", "memory", "disks", "instance_type", "monthly_cost")


def extended(base: Topology, stated: Stated) -> Topology:
    """Return `base` with the stated workloads; an application of the same name and namespace is replaced.

    Machines gain their labels, taints and allocatable amounts, and sizes that were unknown. Nothing is removed, and
    workloads with a profile stay as designed.

    Raises
    ------
    InputError
        The result is not a valid spec.
    """
    own = tuple(
        Part(
            Machine,
            m.name,
            {"address": m.address if is_stated(m, "address") else "", "other_addresses": m.other_addresses},
        )
        for m in base.machines
    )
    pairs = same_machines(own, stated.of(Machine))
    names = {m.name: m.name for m in base.machines} | {node.name: part.name for part, node in pairs}
    components: dict[str, Component] = {one.name: one for one in base}
    for part, node in pairs:
        components[part.name] = _machine(base.machine(part.name), node)
    notes = [
        f"{node.where}: {node.name} is not a machine of the spec"
        for node in stated.of(Machine)
        if node.name not in names
    ]
    updated: set[str] = set()
    for part in (*stated.of(Workload), *stated.of(Application)):
        part = on_known_machines(part, names)
        if designed := next(_designed(base, part), None):
            notes.append(f"{part.where}: already in the spec as {designed.name}, which was kept")
            continue
        application = _application(part, components, updated)
        components[application.name] = application
        updated.add(application.name)
    left_out = tuple(dict.fromkeys((*base.left_out, *stated.left_out, *notes)))
    topology = replace(base, components=tuple(components.values()), left_out=left_out)
    if found := objections(topology):
        message = f"the imported workloads are inconsistent with the spec: {found[0].message}"
        raise InputError.single(base.origin or base.name, message, "correct the source file")
    return with_workload_gaps(topology, stated.doubts)


def with_workload_gaps(topology: Topology, gaps: Iterable[str]) -> Topology:
    """Record on the API service that workloads may be missing. Other gaps are ignored."""
    holder = next((one for one in topology.services if one.role == "api"), topology.components[0])
    own = (*holder.gaps, *(gap for gap in gaps if gap.startswith("workloads:")))
    return topology.with_component(replace(holder, gaps=tuple(dict.fromkeys(own))))


def _designed(base: Topology, part: Part) -> Iterator[Workload]:
    for one in base.workloads:
        if one.role == part.ids.get("profile") and (
            one.role == "vault" or one.name == part.name or set(one.machines) & set(part.get("machines", ()))
        ):
            yield one


def _application(part: Part, components: dict[str, Component], updated: set[str]) -> Workload:
    fields = {key: value for key, value in part.said.items() if key not in _PROFILE_FIELDS}
    gaps = ("role: imported as an application, so that plans do not deploy it",) if part.get("role") else ()
    if part.get("role") == "vault":
        fields["min_ready"] = fields.get("replicas", 1) // 2 + 1
    namespace, short = part.get("namespace", "default"), part.ids.get("controller", part.name)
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
            kept = {key: getattr(old, key) for key in _USER_FIELDS}
            return type(old)(name=name, gaps=(*part.doubts, *gaps), **(kept | fields))
    name = next(
        one for one in chain(names, (f"{part.name[:56]}-{n}" for n in count(2))) if one not in components
    )
    return Application(name=name, gaps=(*part.doubts, *gaps), **fields)


def _machine(machine: Machine, node: Part) -> Machine:
    fields: dict[str, Any] = {key: node.get(key) for key in _NODE_FIELDS if key in node.said}
    unknown = [
        key
        for key in _HARDWARE
        if key in node.said and (not getattr(machine, key) or not is_stated(machine, key.replace("_", "-")))
    ]
    fields |= {key: node.get(key) for key in unknown}
    fields["labels"] = tuple(sorted(dict((*machine.labels, *node.get("labels", ()))).items()))
    for key in ("cores", "memory"):
        if (reserved := node.get(f"reserved_{key}")) is not None:
            # The kernel keeps a few percent of the installed memory. A larger difference is a planned resize.
            hidden = fields.get(key, getattr(machine, key)) - node.get(key, 0)
            fields[f"reserved_{key}"] = reserved + (hidden if 0 < hidden < 0.1 * node.get(key, 0) else 0)
    gaps = [gap for gap in machine.gaps if gap.partition(":")[0].replace("-", "_") not in unknown]
    gaps += [gap for gap in node.doubts if gap.partition(":")[0] in unknown]
    return explicit_labels(replace(machine, **fields, gaps=tuple(gaps)))
