"""Differences between the spec and the live systems."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from meshlab.api.live.addresses import addresses
from meshlab.api.live.applications import CONTROLLER_KINDS, desired_pods
from meshlab.api.live.assessment import Assessment
from meshlab.api.live.capture.parallel import ParallelReads
from meshlab.api.live.inventory import Inventory, node_addresses
from meshlab.api.result import Table, frame_of, listed
from meshlab.importers.configs.kubernetes.controllers import PodSet
from meshlab.live.target import Target
from meshlab.model import Machine, Topology, Workload
from meshlab.model.parsing.coercion import mapping, mappings, text
from meshlab.model.snapshot import Snapshot
from meshlab.provision.state.connections import KUBECONFIG, Connections
from meshlab.review.interface import stated

RESOURCES_TIMEOUT_FACTOR = 8
"""Comparing every resource of a bring-up takes many more calls than a snapshot."""
_CONTROL_PLANE_LABELS = {
    f"node-role.kubernetes.io/{role}" for role in ("control-plane", "controlplane", "master")
}
_WITHOUT_STATE = (
    "Only machines, versions, voters, and the replicas and images of workloads are compared. Networks, machine"
    " configurations and manifests are compared once meshlab has brought the cluster up."
)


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
        self.differences = tuple(
            comparison for comparison in comparisons if comparison.actual not in (None, comparison.expected)
        )
        self.unchecked = tuple(comparison for comparison in comparisons if comparison.actual is None)
        count = len(self.differences)
        title = f"{cluster}: {count or 'no'} difference{'' if count == 1 else 's'} from the spec"
        if self.unchecked:
            if not count:
                title = f"{cluster}: no differences in what was read"
            title += f"; {len(self.unchecked)} not checked"
            if len(self.unchecked) == len(comparisons):
                title = f"{cluster}: nothing could be compared with the spec"
            notes = (f"Not checked: {listed(f'{c.component} {c.field}' for c in self.unchecked)}.", *notes)
        super().__init__(title, frame_of(self.differences, dict.fromkeys(Comparison._fields, str)), notes)

    def __bool__(self) -> bool:
        return bool(self.differences or self.unchecked)


def drift(
    topology: Topology, snapshot: Snapshot, target: Target | None = None, timeout_s: float = 0.0
) -> DriftReport:
    """Compare a snapshot with the spec and, if meshlab manages the cluster on `target`, every provisioned resource."""
    assessment = Assessment(topology, snapshot)
    comparisons = [
        comparison for machine in topology.machines for comparison in _machine(assessment.inventory, machine)
    ]
    comparisons += _cluster(assessment)
    comparisons += compare_applications(assessment.inventory)
    notes = list(assessment.notes)
    if not topology.applications and assessment.other_applications:
        notes.append("The spec lists no applications, so none were compared. `import_workloads()` adds them.")
    resources, failure = _resources_in_time(topology, target, timeout_s) if target else (None, "")
    if failure:
        comparisons.append(Comparison(topology.name, "resources", "as planned", None, "plan"))
        notes.append(f"The resources that meshlab provisioned could not be compared: {failure}")
    elif resources is None:
        notes.append(_WITHOUT_STATE)
    return DriftReport(topology.name, comparisons + (resources or []), notes)


def _machine(inventory: Inventory, machine: Machine) -> Iterator[Comparison]:
    name = machine.name
    versions = inventory.topology.versions
    if name in inventory.regions:
        instances = inventory.instances(machine)
        if instances is None or len(instances) != 1:
            yield Comparison(name, "instance", "running", "missing" if instances == [] else None, "aws")
        else:
            instance = instances[0].status
            yield Comparison(name, "instance", "running", instance.get("phase"), "aws")
            if machine.instance_type and stated(machine, "instance-type"):
                yield Comparison(name, "instance type", machine.instance_type, instance.get("type"), "aws")
            if machine.zone and stated(machine, "zone"):
                yield Comparison(name, "zone", machine.zone, instance.get("zone"), "aws")
    node = inventory.nodes.get(name)
    info = mapping(node.status.get("nodeInfo")) if node else {}
    if node is None:
        read = inventory.snapshot.covers("Node")
        yield Comparison(name, "Node", "present", "missing" if read else None, "kubernetes")
    else:
        control_plane = _CONTROL_PLANE_LABELS & node.labels.keys()
        yield Comparison(
            name, "role", machine.role, "control-plane" if control_plane else "worker", "kubernetes"
        )
        if addresses(machine) and not addresses(machine) & node_addresses(node):
            actual = ", ".join(sorted(node_addresses(node))) or None
            yield Comparison(name, "address", machine.address, actual, "kubernetes")
        yield _version(name, "Kubernetes", versions.kubernetes, info.get("kubeletVersion"), "kubernetes")
    talos = inventory.talos.get(name)
    if talos is not None and talos.status.get("version"):
        yield _version(name, "Talos", versions.talos, talos.status["version"], "talos")
    else:
        image = re.sub(r"^Talos \((.*)\)$", r"\1", text(info.get("osImage")))
        # A node with another operating system has no Talos version to compare.
        yield _version(name, "Talos", versions.talos, image if image.startswith("v") else None, "kubernetes")


def _version(machine: str, software: str, expected: str, actual: str | None, source: str) -> Comparison:
    """A spec that names only a minor version accepts all of its patch releases."""
    release = re.sub(r"(?:\+|-eks|-gke).*", "", actual or "")  # without a distribution's build suffix
    same = actual == expected or f"{release}.".removeprefix("v").startswith(f"{expected.removeprefix('v')}.")
    return Comparison(machine, f"{software} version", expected, expected if same else actual or None, source)


def _cluster(states: Assessment) -> Iterator[Comparison]:
    inventory = states.inventory
    for node in inventory.extra_nodes:
        yield Comparison(node.name, "Node", "absent", "present", "kubernetes")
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


def compare_applications(inventory: Inventory) -> Iterator[Comparison]:
    """Compare the applications of the spec with the running ones. Jobs come and go, so they are skipped."""
    running = inventory.applications
    variants: dict[int, list[Workload]] = {}
    for application in (
        workload for workload in inventory.topology.applications if workload.controller != "job"
    ):
        if group := running.matches.get(application.name):
            variants.setdefault(id(group), []).append(application)
            continue
        # Without its controller, an application that has no pods may still exist.
        kind = CONTROLLER_KINDS.get(application.controller, "Pod")
        known = inventory.snapshot.covers(kind, application.namespace) and not running.why_unobserved(
            application
        )
        yield Comparison(
            application.name, "application", "present", "missing" if known else None, "kubernetes"
        )
    for applications in variants.values():
        yield from _application(inventory, applications, running.matches[applications[0].name])
    yield from _unlisted_applications(inventory)


def _application(inventory: Inventory, variants: list[Workload], group: PodSet) -> Iterator[Comparison]:
    first = variants[0]
    if inventory.applications.why_count_unknown(group):
        deleted = (
            inventory.snapshot.covers(group.kind, group.namespace) and group.kind in CONTROLLER_KINDS.values()
        )
        yield Comparison(first.name, "application", "present", "missing" if deleted else None, "kubernetes")
        return
    autoscaled = any(_is_autoscaled(variant) for variant in variants)
    desired = desired_pods(group)
    if group.controller != "daemonset" and not (autoscaled and desired):
        expected = sum(variant.replicas for variant in variants)
        # During a rollout the spec may have been imported with the surge pods.
        actual = expected if desired and desired < expected == len(group.pods) else desired
        yield Comparison(first.name, "replicas", str(expected), str(actual), "kubernetes")
    if first.image:
        images = _images(group) if inventory.snapshot.covers("Pod", group.namespace) else []
        image = first.image if first.image.partition("@")[0] in images else next(iter(images), None)
        yield Comparison(first.name, "image", first.image, image, "kubernetes")


def _is_autoscaled(application: Workload) -> bool:
    # Specs of earlier releases record an autoscaler only as a gap.
    return bool(application.max_replicas) or any(gap.startswith("autoscaling") for gap in application.gaps)


def _images(group: PodSet) -> list[str]:
    """Return the images of the pods, or without pods those of the template. Digests are removed, as on import."""
    specs = [pod.get("spec") for pod in group.pods] or [mapping(group.spec.get("template")).get("spec")]
    containers = (container for spec in specs for container in mappings(mapping(spec).get("containers")))
    return [text(container["image"]).partition("@")[0] for container in containers if container.get("image")]


def _unlisted_applications(inventory: Inventory) -> Iterator[Comparison]:
    """Report other applications in the spec's namespaces. A spec with kube-system describes all namespaces."""
    namespaces = {application.namespace for application in inventory.topology.applications}
    everywhere = "kube-system" in namespaces
    for group in inventory.extra_applications():
        if everywhere or group.namespace in namespaces:
            yield Comparison(
                f"{group.namespace}/{group.name}", "application", "absent", "present", "kubernetes"
            )
    scopes = {""} if everywhere else namespaces
    kinds = ("Pod", *CONTROLLER_KINDS.values())
    if not all(inventory.snapshot.covers(kind, scope) for kind in kinds for scope in scopes):
        yield Comparison(inventory.topology.name, "other applications", "absent", None, "kubernetes")


def _resources_in_time(
    topology: Topology, target: Target, timeout_s: float
) -> tuple[list[Comparison] | None, str]:
    """Return the result of `_compare_resources`, and the reason if it failed or timed out."""
    results = []

    def compare() -> tuple[()]:
        results.append(_resources(topology, target))
        return ()

    reads = ParallelReads(timeout_s * RESOURCES_TIMEOUT_FACTOR)
    reads.start("resources", "", compare)
    failure = reads.finish()[0].why_unread("resources")
    return (None, failure) if failure else (results[0], "")


def _resources(topology: Topology, target: Target) -> list[Comparison] | None:
    """Compare as `meshlab drift` does. Return None for a cluster without stored state, since planning would
    create it.
    """
    with Connections.read_only(target, topology.name) as connections:
        if KUBECONFIG not in connections.strongbox or connections.foreign:
            return None
    from meshlab.provision import bringup

    result = bringup.drift(topology, target)
    return [
        Comparison(
            difference.step,
            difference.title,
            "as planned",
            difference.text if difference in result.differences else None,
            "plan",
        )
        for difference in (*result.differences, *result.unseen, *result.below)
        if difference.action != "extra"  # the inventory has reported these
    ]
