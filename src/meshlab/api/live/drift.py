"""Differences between the spec and the live systems."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from meshlab.api.live.inventory import Inventory, node_addresses
from meshlab.api.live.status import Assessment
from meshlab.api.live.survey import Reads, Survey, addresses
from meshlab.api.result import Table, frame_of, listed
from meshlab.live.target import Target
from meshlab.model import Machine, Topology
from meshlab.model.review.interface import stated
from meshlab.provision.cluster.connections import KUBECONFIG, Connections

RESOURCES_TIMEOUT_FACTOR = 8
"""Comparing every resource of a bring-up takes many more calls than a survey."""


class Comparison(NamedTuple):
    """One property as specified and as found. `actual` is None if it could not be read."""

    component: str
    field: str
    expected: str
    actual: str | None
    source: str


class DriftReport(Table):
    """One row per difference: index ``component``; columns ``field``, ``expected``, ``actual`` and ``source``.

    Attributes
    ----------
    differences, unchecked
        The comparisons that differ, and those that could not be made. The report is false only if both are empty.
    """

    def __init__(self, cluster: str, comparisons: list[Comparison], notes: Iterable[str]) -> None:
        self.differences = tuple(one for one in comparisons if one.actual not in (None, one.expected))
        self.unchecked = tuple(one for one in comparisons if one.actual is None)
        count = len(self.differences)
        title = f"{cluster}: {count or 'no'} difference{'' if count == 1 else 's'} from the spec"
        if self.unchecked:
            title += f"; {len(self.unchecked)} not checked"
            if len(self.unchecked) == len(comparisons):
                title = f"{cluster}: nothing could be compared with the spec"
            notes = (f"Not checked: {listed(f'{c.component} {c.field}' for c in self.unchecked)}.", *notes)
        super().__init__(title, frame_of(self.differences, dict.fromkeys(Comparison._fields, str)), notes)

    def __bool__(self) -> bool:
        return bool(self.differences or self.unchecked)


def drift(survey: Survey, target: Target, timeout_s: float) -> DriftReport:
    """Compare the inventory with the spec and, if meshlab manages the cluster, every resource of its bring-up."""
    topology, states = survey.topology, Assessment(survey)
    found = [one for machine in topology.machines for one in _machine(states.inventory, machine)]
    found += _cluster(states)
    notes, key = list(survey.notes), ("resources",)
    reads = Reads(timeout_s * RESOURCES_TIMEOUT_FACTOR)
    reads.start(key, lambda: _resources(topology, target))
    answers, errors = reads.finish()
    if errors:
        found.append(Comparison(topology.name, "resources", "as planned", None, "plan"))
        notes.append(f"The resources that meshlab provisioned could not be compared: {errors[key]}")
    elif answers[key] is None:
        notes.append(
            "Only machines, versions, voters and replicas are compared. Networks, machine configurations and manifests"
            " are compared once meshlab has brought the cluster up."
        )
    return DriftReport(topology.name, found + (answers.get(key) or []), notes)


def _machine(inventory: Inventory, machine: Machine) -> Iterator[Comparison]:
    name, survey, versions = machine.name, inventory.survey, inventory.topology.versions
    if name in inventory.regions:
        instances = inventory.instances(machine)
        if instances is None or len(instances) != 1:
            yield Comparison(name, "instance", "running", "missing" if instances == [] else None, "aws")
        else:
            (one,) = instances
            yield Comparison(name, "instance", "running", one["State"]["Name"], "aws")
            if machine.instance_type and stated(machine, "instance-type"):
                yield Comparison(name, "instance type", machine.instance_type, one["InstanceType"], "aws")
            if machine.zone and stated(machine, "zone"):
                yield Comparison(name, "zone", machine.zone, one["Placement"]["AvailabilityZone"], "aws")
    node = inventory.nodes.get(name)
    info = (node or {}).get("status", {}).get("nodeInfo", {})
    if node is None:
        read = survey.get("kubernetes", "nodes") is not None
        yield Comparison(name, "Node", "present", "missing" if read else None, "kubernetes")
    else:
        control_plane = "node-role.kubernetes.io/control-plane" in node["metadata"].get("labels", {})
        yield Comparison(
            name, "role", machine.role, "control-plane" if control_plane else "worker", "kubernetes"
        )
        if addresses(machine) and not addresses(machine) & node_addresses(node):
            actual = ", ".join(sorted(node_addresses(node))) or None
            yield Comparison(name, "address", machine.address, actual, "kubernetes")
        yield _version(name, "Kubernetes", versions.kubernetes, info.get("kubeletVersion"), "kubernetes")
    talos = survey.get("talos", "machine status", name)
    if talos is not None and talos.version:
        yield _version(name, "Talos", versions.talos, talos.version, "talos")
    else:
        image = re.sub(r"^Talos \((.*)\)$", r"\1", info.get("osImage", ""))
        yield _version(name, "Talos", versions.talos, image, "kubernetes")


def _version(machine: str, software: str, expected: str, actual: str | None, source: str) -> Comparison:
    """A spec that names only a minor version accepts all of its patch releases."""
    same = f"{actual}.".removeprefix("v").startswith(f"{expected.removeprefix('v')}.")
    return Comparison(machine, f"{software} version", expected, expected if same else actual or None, source)


def _cluster(states: Assessment) -> Iterator[Comparison]:
    inventory = states.inventory
    for node in inventory.extra_nodes:
        yield Comparison(node["metadata"]["name"], "Node", "absent", "present", "kubernetes")
    for group in inventory.topology.raft_groups:
        state = states.groups[group.name]
        actual = None if state.voters is None else ", ".join(state.voters)
        if (
            state.voters
            and len(state.voters) == len(group.voters)
            and not states.machines.keys() & state.voters
        ):
            actual = None  # the right number, under names that could not be matched to machines
        yield Comparison(group.name, "voters", ", ".join(sorted(group.voters)), actual, state.reading.source)
    for workload in inventory.topology.workloads:
        pods = len(inventory.pods(workload))  # none may also mean that they are labelled differently
        yield Comparison(
            workload.name, "replicas", str(workload.replicas), str(pods) if pods else None, "kubernetes"
        )


def _resources(topology: Topology, target: Target) -> list[Comparison] | None:
    """Return what `meshlab drift` finds; None for a cluster without state, for which that would create some."""
    with Connections.read_only(target, topology.name) as connections:
        if KUBECONFIG not in connections.strongbox or connections.foreign:
            return None
    from meshlab.provision import bringup

    found = bringup.drift(topology, target)
    return [
        Comparison(one.step, one.title, "as planned", one.text if one in found.differences else None, "plan")
        for one in (*found.differences, *found.unseen, *found.below)
        if one.action != "extra"  # the inventory has reported these
    ]
