"""Compare a cluster's spec with its live systems, for `Cluster.drift` and `meshlab drift`.

A "pod set" is the running pods of one controller. Its "variants" are the applications of the spec that describe
it: there are several if its pods have different resource requests.

Machines, Raft voters and applications are compared with a snapshot. Other "resources" are compared by building a plan:
each step that would change something is a difference. That needs the "state" that meshlab stored when it created the
cluster. Without it, only the Kubernetes objects of Vault and the blockchain workloads can be compared.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING, Any, NamedTuple

from meshlab.api.live.addresses import get_addresses
from meshlab.api.live.applications import CONTROLLER_KINDS, count_desired_pods, get_namespace_scope
from meshlab.api.live.assessment import Assessment
from meshlab.api.live.capture.parallel import BackgroundRead
from meshlab.api.live.inventory import Inventory, get_node_addresses
from meshlab.api.live.managed_state import is_managed
from meshlab.api.result import Table, build_frame, build_text_frame
from meshlab.base.messages.sanitize import format_count, join_truncated
from meshlab.base.parsing.coercion import as_mapping, as_mappings, as_string
from meshlab.importers.configs.kubernetes.controllers import PodSet
from meshlab.importers.snapshot import Snapshot
from meshlab.live.target import Target
from meshlab.model import Machine, Topology, Workload
from meshlab.provision.observed_state import observe_cluster
from meshlab.provision.plan.builder import Mode
from meshlab.review.interface import is_specified

if TYPE_CHECKING:
    import pandas as pd

    from meshlab.provision.bringup import Drift, DriftEntry

_CONTROL_PLANE_LABELS = {
    f"node-role.kubernetes.io/{role}" for role in ("control-plane", "controlplane", "master")
}
_SNAPSHOT_NOTE = "Only the replicas and images of {} are compared, and not their objects."
_NO_STATE_NOTE = (
    "Secrets, networks and machine configurations are not compared: that needs the state of a bring-up."
)


class FieldComparison(NamedTuple):
    """One property as specified and as found. `actual` is None if it could not be read."""

    component: str
    field: str
    expected: str
    actual: str | None
    source: str
    """The system that was read, such as ``aws``; ``plan`` for a resource that meshlab provisioned."""


class DriftReport(Table):
    """One row per difference: index ``component``; columns ``field``, ``expected``, ``actual`` and ``source``.

    Attributes
    ----------
    differences, unchecked
        The comparisons that differ, and those that could not be made. The report is false only if both are empty.
    """

    _max_unfolded_notes = None  # Show every note: they say what could not be read.

    def __init__(
        self,
        cluster: str,
        comparisons: list[FieldComparison],
        notes: Iterable[str],
        resources: Drift | None = None,
    ) -> None:
        """`resources` is the comparison of the resources that meshlab provisions, if it was made."""
        self._read_notes = tuple(notes)
        self._reasons: dict[FieldComparison, str] = {}  # why a step was not checked
        self._blocked: set[FieldComparison] = set()  # the steps that depend on a missing resource
        comparisons = [*(self._convert_resources(resources) if resources else ()), *comparisons]
        self.differences = tuple(
            comparison for comparison in comparisons if comparison.actual not in (None, comparison.expected)
        )
        self.unchecked = tuple(comparison for comparison in comparisons if comparison.actual is None)
        count = len(self.differences)
        notes = self._read_notes
        verdict = f"{count or 'no'} difference{'' if count == 1 else 's'} from the spec"
        if not self.unchecked:
            title = f"{cluster}: {verdict}"
        elif len(self.unchecked) == len(comparisons) and resources is None:
            title = f"{cluster}: nothing could be compared with the spec"
        elif count:
            title = f"{cluster}: {verdict}; {len(self.unchecked)} not checked"
        else:
            title = f"{cluster}: no differences in what was read; {len(self.unchecked)} not checked"
        if blocked_steps := [item.component for item in self.unchecked if item in self._blocked]:
            steps = format_count(len(blocked_steps), "dependent step")
            notes = (*notes, f"{steps} could not be checked: {join_truncated(blocked_steps, 4)}")
        super().__init__(
            title, build_frame(self.differences, dict.fromkeys(FieldComparison._fields, str)), notes
        )

    def __bool__(self) -> bool:
        return bool(self.differences or self.unchecked)

    def to_dict(self) -> dict[str, list[Any]]:
        """Return the document that `meshlab drift --json` prints.

        ``unseen`` could not be read. ``below`` was not checked because it depends on a missing resource.
        """
        document: dict[str, list[Any]] = {
            "drift": [],
            "unseen": [],
            "below": [],
            "notes": list(self._read_notes),
        }
        for comparison in self.differences:
            difference = comparison.actual
            if comparison.source != "plan":
                difference = f"{comparison.actual}; expected {comparison.expected}"
            document["drift"].append(
                {"step": comparison.component, "title": comparison.field, "difference": difference}
            )
        for comparison in self.unchecked:
            reason = self._reasons.get(comparison, "not observed")
            document["below" if comparison in self._blocked else "unseen"].append(
                {"step": comparison.component, "title": comparison.field, "reason": reason}
            )
        return document

    def _display_frame(self) -> pd.DataFrame:
        """The differences, followed by what could not be read."""
        document = self.to_dict()
        return _tabulate(document["drift"], document["unseen"])

    def _detail_frames(self) -> dict[str, pd.DataFrame]:
        return {"dependent steps": _tabulate([], self.to_dict()["below"])}

    def _convert_resources(self, resources: Drift) -> list[FieldComparison]:
        """Return one comparison per plan step, and record why the unchecked steps were skipped."""

        def convert(entry: DriftEntry, actual: str | None) -> FieldComparison:
            return FieldComparison(entry.step, entry.title, "as planned", actual, "plan")

        comparisons = [convert(entry, entry.text) for entry in resources.differences]
        for entry in (*resources.unreachable, *resources.missing_prerequisites):
            comparisons.append(convert(entry, None))
            self._reasons[comparisons[-1]] = entry.text
        self._blocked.update(convert(entry, None) for entry in resources.missing_prerequisites)
        return comparisons


def _tabulate(differences: list[dict[str, str]], unchecked: list[dict[str, str]]) -> pd.DataFrame:
    """Return entries of `DriftReport.to_dict` for display."""
    rows = [[entry["step"], entry["title"], entry["difference"]] for entry in differences]
    for entry in unchecked:
        prefix = "" if entry["reason"].startswith("not checked") else "not checked: "
        rows.append([entry["step"], entry["title"], prefix + entry["reason"]])
    return build_text_frame(["step or component", "description", "difference"], rows)


def detect_drift(
    topology: Topology,
    snapshot: Snapshot,
    target: Target | None = None,
    timeout_s: float = 0.0,
    mode: Mode | None = None,
    *,
    stateless_target: Target | None = None,
) -> DriftReport:
    """Compare a snapshot with the spec and, if meshlab manages the cluster on `target`, every provisioned resource.

    Otherwise the Kubernetes objects of Vault and the chains are compared, if `stateless_target` has a client for them.

    Raises
    ------
    CannotPlan
        The cluster was created in another `mode`.
    """
    assessment = Assessment(topology, snapshot)
    inventory = assessment.inventory
    comparisons = [
        comparison for machine in topology.machines for comparison in _compare_machine(inventory, machine)
    ]
    comparisons += _compare_cluster(assessment)
    comparisons += _compare_applications(inventory)
    notes = list(assessment.notes)
    if not topology.applications and assessment.other_applications:
        notes.append("The spec lists no applications, so none were compared. `import_workloads()` adds them.")
    if target is not None and mode is not None:
        with observe_cluster(topology, target) as observed:
            observed.resolve_mode(mode)  # raises CannotPlan

    if seal := _compare_seal(inventory, target or stateless_target, timeout_s):
        comparisons.append(seal)
    read = BackgroundRead(partial(_compare_resources, inventory, target, stateless_target, mode), timeout_s)
    resources = read.wait() or _Resources()
    if read.failure:
        comparisons.append(FieldComparison(topology.name, "resources", "as planned", None, "plan"))
        notes.insert(0, f"The resources that meshlab provisions could not be compared: {read.failure}")
    elif not resources.has_state:
        notes.append(_NO_STATE_NOTE)
    if others := [workload for workload in topology.workloads if workload not in resources.workloads]:
        comparisons += (
            comparison for workload in others for comparison in _compare_pods(inventory, workload)
        )
        notes.append(_SNAPSHOT_NOTE.format(join_truncated([workload.name for workload in others], 4)))
    return DriftReport(topology.name, comparisons, notes, resources.drift)


def _compare_seal(inventory: Inventory, target: Target | None, timeout_s: float) -> FieldComparison | None:
    """Compare the seal that Vault is configured with. Returns None unless meshlab's manifests may have deployed it."""
    topology = inventory.topology
    vault = next((workload for workload in topology.workloads if workload.role == "vault"), None)
    has_api = any(read.system == "kubernetes" and read.complete for read in inventory.snapshot.reads)
    if target is None or not has_api or vault is None or vault.object:
        return None
    from meshlab.provision.object_drift import read_configured_seal

    seal = BackgroundRead(partial(read_configured_seal, topology, target), timeout_s).wait()
    if seal == "":
        return None
    return FieldComparison(vault.name, "seal", vault.seal or "shamir", seal, "kubernetes")


@dataclass(frozen=True)
class _Resources:
    """The plan's comparison, the `workloads` that it covers, and whether it had meshlab's state of the cluster."""

    drift: Drift | None = None
    workloads: tuple[Workload, ...] = ()
    has_state: bool = False


def _compare_resources(
    inventory: Inventory, target: Target | None, stateless_target: Target | None, mode: Mode | None
) -> _Resources:
    """Compare the steps of a plan with the live systems: all of them with state, and else those of the objects."""
    topology = inventory.topology
    if target is not None:
        from meshlab.provision import bringup
        from meshlab.provision.adopt import is_adopted
        from meshlab.provision.object_drift import discount_unread_replicas
        from meshlab.provision.run.kept_versions import with_running_versions
        from meshlab.provision.workloads import has_only_workloads

        has_workloads = has_only_workloads(topology, target)
        if has_workloads or is_managed(topology, target):
            # The plan of an imported cluster only checks its machines.
            covered = topology.workloads if has_workloads or not is_adopted(topology, target) else ()
            drift = bringup.detect_drift(with_running_versions(topology, target), target, mode)
            if covered:
                drift = discount_unread_replicas(drift, topology, target)
            return _Resources(drift, covered, has_state=True)
    if stateless_target and stateless_target.clients and stateless_target.clients.kubernetes:
        return _compare_objects(inventory, stateless_target)
    return _Resources()


def _compare_objects(inventory: Inventory, target: Target) -> _Resources:
    """Compare the Kubernetes objects of the workloads that meshlab deployed, without any stored state."""
    topology = inventory.topology
    if not any(workload.machines for workload in topology.workloads):
        return _Resources()
    from meshlab.provision.object_drift import detect_object_drift, is_deployed_by_meshlab

    # Objects without meshlab's labels come from other manifests, such as a Helm chart.
    foreign = []
    has_own = has_unread = False
    for workload in topology.workloads:
        records = inventory.get_pods(workload)
        if not (records or _were_pods_read(inventory, workload)):
            has_unread = True
            records = inventory.find_stateful_sets(workload)
        if any(is_deployed_by_meshlab(record.data) for record in records):
            has_own = True
        elif records:
            foreign.append(workload)
    # If no workload is known to be meshlab's, one that seems to have no pod may only have other labels.
    if not has_own and (foreign or has_unread):
        return _Resources()
    own = replace(topology, components=tuple(item for item in topology if item not in foreign))
    # An imported workload names its controller, and lacks most of the settings from which that was rendered.
    if any(workload.object for workload in own.workloads):
        return _Resources()
    return _Resources(detect_object_drift(own, target), own.workloads)


def _were_pods_read(inventory: Inventory, workload: Workload) -> bool:
    """Return whether the pods of each namespace that a workload can be in were listed."""
    namespaces = {pod.namespace for pod in inventory.get_pods(workload)}
    namespaces = namespaces or {get_namespace_scope(workload)}
    return all(inventory.snapshot.covers("Pod", namespace) for namespace in namespaces)


def _compare_pods(inventory: Inventory, workload: Workload) -> Iterator[FieldComparison]:
    """Compare a workload whose objects are unknown with its pods. Having none may mean that they have other labels."""
    pods = inventory.get_pods(workload)
    count = str(len(pods)) if pods and _were_pods_read(inventory, workload) else None
    yield FieldComparison(workload.name, "replicas", str(workload.replicas), count, "kubernetes")
    images_by_pod = [_list_images([pod.get("spec")]) for pod in pods]
    for key, image in (("image", workload.image), ("consensus-image", workload.consensus_image)):
        if image and is_specified(workload, key) and any(images_by_pod):
            others = [images for images in images_by_pod if image.partition("@")[0] not in images]
            actual = ", ".join(others[0]) if others else image
            yield FieldComparison(workload.name, key, image, actual, "kubernetes")


def _compare_machine(inventory: Inventory, machine: Machine) -> Iterator[FieldComparison]:
    if machine.name in inventory.regions:
        yield from _compare_instance(inventory, machine)
    yield from _compare_node(inventory, machine)
    yield from _compare_talos_version(inventory, machine.name)


def _compare_instance(inventory: Inventory, machine: Machine) -> Iterator[FieldComparison]:
    name = machine.name
    instances = inventory.find_instances(machine)
    if instances is None or len(instances) != 1:
        yield FieldComparison(name, "instance", "running", "missing" if instances == [] else None, "aws")
        return
    instance = instances[0].status
    yield FieldComparison(name, "instance", "running", instance.get("phase"), "aws")
    if machine.instance_type and is_specified(machine, "instance-type"):
        yield FieldComparison(name, "instance type", machine.instance_type, instance.get("type"), "aws")
    if machine.zone and is_specified(machine, "zone"):
        yield FieldComparison(name, "zone", machine.zone, instance.get("zone"), "aws")


def _compare_node(inventory: Inventory, machine: Machine) -> Iterator[FieldComparison]:
    name = machine.name
    node = inventory.nodes.get(name)
    if node is None:
        nodes_were_read = inventory.snapshot.covers("Node")
        yield FieldComparison(name, "Node", "present", "missing" if nodes_were_read else None, "kubernetes")
        return
    role = "control-plane" if _CONTROL_PLANE_LABELS & node.labels.keys() else "worker"
    yield FieldComparison(name, "role", machine.role, role, "kubernetes")
    if get_addresses(machine) and not get_addresses(machine) & get_node_addresses(node):
        actual = ", ".join(sorted(get_node_addresses(node))) or None
        yield FieldComparison(name, "address", machine.address, actual, "kubernetes")
    kubelet = as_mapping(node.status.get("nodeInfo")).get("kubeletVersion")
    versions = inventory.topology.versions
    if "kubernetes" not in versions.unstated:
        yield _compare_version(name, "Kubernetes", versions.kubernetes, kubelet, "kubernetes")


def _compare_talos_version(inventory: Inventory, name: str) -> Iterator[FieldComparison]:
    """Take the version from the Talos API, or else from the Node's OS image, such as ``Talos (v1.9.0)``."""
    if "talos" in inventory.topology.versions.unstated:  # The cluster keeps whichever version it has.
        return
    expected = inventory.topology.versions.talos
    talos = inventory.talos.get(name)
    if talos is not None and talos.status.get("version"):
        yield _compare_version(name, "Talos", expected, talos.status["version"], "talos")
        return
    node = inventory.nodes.get(name)
    node_info = as_mapping(node.status.get("nodeInfo")) if node else {}
    image = re.sub(r"^Talos \((.*)\)$", r"\1", as_string(node_info.get("osImage")))
    # A node with another operating system has no Talos version to compare.
    if not image or image.startswith(("v", "Talos")):
        yield _compare_version(
            name, "Talos", expected, image if image.startswith("v") else None, "kubernetes"
        )


def _compare_version(
    machine: str, software: str, expected: str, actual: str | None, source: str
) -> FieldComparison:
    """A spec that names only a minor version accepts all of its patch releases."""
    release = re.sub(r"(?:\+|-eks|-gke).*", "", actual or "")  # without a distribution's build suffix
    # The dots keep 1.3 from matching 1.31.
    if f"{release.removeprefix('v')}.".startswith(f"{expected.removeprefix('v')}.") or actual == expected:
        return FieldComparison(machine, f"{software} version", expected, expected, source)
    return FieldComparison(machine, f"{software} version", expected, actual or None, source)


def _compare_cluster(assessment: Assessment) -> Iterator[FieldComparison]:
    inventory = assessment.inventory
    for node in inventory.extra_nodes:
        yield FieldComparison(node.name, "Node", "absent", "present", "kubernetes")
    for group in inventory.topology.raft_groups:
        state = assessment.groups[group.name]
        actual = None if state.voters is None else ", ".join(state.voters)
        if (
            state.voters
            and len(state.voters) == len(group.voters)
            and not assessment.machines.keys() & state.voters
        ):
            actual = None  # the right number, under names that could not be matched to machines
        yield FieldComparison(
            group.name, "voters", ", ".join(sorted(group.voters)), actual, state.reading.source
        )


def _compare_applications(inventory: Inventory) -> Iterator[FieldComparison]:
    """Compare the applications of the spec with the running ones. Jobs come and go, so they are skipped."""
    matcher = inventory.applications
    variants: dict[int, list[Workload]] = {}  # by the id of their pod set
    for application in inventory.topology.applications:
        if application.controller == "job":
            continue
        if pod_set := matcher.matches.get(application.name):
            variants.setdefault(id(pod_set), []).append(application)
            continue
        # Without its controller, an application that has no pods may still exist.
        kind = CONTROLLER_KINDS.get(application.controller, "Pod")
        was_read = inventory.snapshot.covers(kind, application.namespace)
        is_known_missing = was_read and not matcher.explain_unobserved(application)
        yield FieldComparison(
            application.name, "application", "present", "missing" if is_known_missing else None, "kubernetes"
        )
    for applications in variants.values():
        yield from _compare_application(inventory, applications, matcher.matches[applications[0].name])
    yield from _find_unlisted_applications(inventory)


def _compare_application(
    inventory: Inventory, variants: list[Workload], pod_set: PodSet
) -> Iterator[FieldComparison]:
    application = variants[0]
    if inventory.applications.explain_unknown_count(pod_set):
        is_deleted = (
            inventory.snapshot.covers(pod_set.kind, pod_set.namespace)
            and pod_set.kind in CONTROLLER_KINDS.values()
        )
        yield FieldComparison(
            application.name, "application", "present", "missing" if is_deleted else None, "kubernetes"
        )
        return
    autoscaled = any(_is_autoscaled(variant) for variant in variants)
    desired_count = count_desired_pods(pod_set)
    if pod_set.controller != "daemonset" and not (autoscaled and desired_count):
        expected = sum(variant.replicas for variant in variants)
        # During a rollout the spec may have been imported with the surge pods.
        includes_surge = desired_count and desired_count < expected and expected == len(pod_set.pods)
        actual = expected if includes_surge else desired_count
        yield FieldComparison(application.name, "replicas", str(expected), str(actual), "kubernetes")
    if application.image:
        template = as_mapping(pod_set.spec.get("template"))
        specs = [pod.get("spec") for pod in pod_set.pods] or [template.get("spec")]
        images = _list_images(specs) if inventory.snapshot.covers("Pod", pod_set.namespace) else []
        image = (
            application.image if application.image.partition("@")[0] in images else next(iter(images), None)
        )
        yield FieldComparison(application.name, "image", application.image, image, "kubernetes")


def _is_autoscaled(application: Workload) -> bool:
    # Specs of earlier releases record an autoscaler only in `gaps`, the importer's list of assumptions.
    return bool(application.max_replicas) or any(gap.startswith("autoscaling") for gap in application.gaps)


def _list_images(specs: Iterable[Any]) -> list[str]:
    """Return the images of some pod specs. Digests are removed, as on import."""
    containers = (
        container for spec in specs for container in as_mappings(as_mapping(spec).get("containers"))
    )
    return [
        as_string(container["image"]).partition("@")[0] for container in containers if container.get("image")
    ]


def _find_unlisted_applications(inventory: Inventory) -> Iterator[FieldComparison]:
    """Report other applications in the spec's namespaces. A spec with kube-system describes all namespaces."""
    namespaces = {application.namespace for application in inventory.topology.applications}
    covers_all_namespaces = "kube-system" in namespaces
    for pod_set in inventory.find_extra_applications():
        if covers_all_namespaces or pod_set.namespace in namespaces:
            yield FieldComparison(
                f"{pod_set.namespace}/{pod_set.name}", "application", "absent", "present", "kubernetes"
            )
    scopes = {""} if covers_all_namespaces else namespaces  # the empty scope is the whole cluster
    kinds = ("Pod", *CONTROLLER_KINDS.values())
    if not all(inventory.snapshot.covers(kind, scope) for kind in kinds for scope in scopes):
        yield FieldComparison(inventory.topology.name, "other applications", "absent", None, "kubernetes")
