"""Bring the flannel of a running cluster up to its machine config, so that it enforces NetworkPolicies.

Talos renders its manifests again after a config change, but creates only the objects that are missing. The vendors'
manifest syncs also replace kube-proxy, CoreDNS and the user's manifests, and delete what is no longer rendered. This
step applies only flannel's objects, as Talos has rendered them and under its field manager.

Source: siderolabs/talos v1.14.9, ``controllers/k8s/manifest.go`` and ``manifest_apply.go``.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from meshlab.live.kubernetes import KubernetesError
from meshlab.live.talos.resources import MANIFEST
from meshlab.model import MeshlabError
from meshlab.model.components.settings import FLANNEL_SOURCE_PORTS_FLAG
from meshlab.model.firewall.rules import has_peers_behind_flannel
from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.plan.destruction import Destroys
from meshlab.provision.plan.durations import StepDuration
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.plan.outcome import Absent, Found, Probe, Result, StepFailed
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.kubernetes.calls import (
    is_condition_true,
    is_rolled_out,
    translate_kubernetes_errors,
)
from meshlab.provision.systems.kubernetes.pod_failures import SYSTEM_NAMESPACE, Pod, PodWatchingOperation
from meshlab.provision.systems.permissions import Permission, allow_kubernetes
from meshlab.provision.systems.talos.calls import translate_talos_errors
from meshlab.provision.systems.talos.manifest_sync import FLANNEL_STEP, POLICIES_REASON, format_sync_command

POLICY_CONTAINER = "kube-network-policies"
_DAEMON_SET = "kube-flannel"
_MANIFEST_ID = "05-flannel"
_FIELD_MANAGER = "talos"
_INVENTORY_ANNOTATION = "config.k8s.io/owning-inventory"
_NODE_DURATION_S = 30.0

Object = dict[str, Any]


def list_features(daemon_set: Mapping[str, Any]) -> set[str]:
    """Return the names and the arguments of a DaemonSet's containers."""
    containers = daemon_set["spec"]["template"]["spec"]["containers"]
    return {word for item in containers for word in (item["name"], *(item.get("args") or ()))}


@dataclass(kw_only=True)
class SyncFlannel(PodWatchingOperation):
    """Apply flannel's objects from the control-plane node at `address`, and wait until every node runs them.

    Attributes
    ----------
    features
        The containers and arguments that flannel must get.
    command
        The vendor's sync, for an operator whose credentials for meshlab may not change these objects.
    """

    name = "kubernetes.flannel"
    always_restarts = (_DAEMON_SET,)
    repeatable = True
    systems = ("kubernetes", "talos")
    changed_systems = ("kubernetes",)
    destroys = Destroys.POD_SCRATCH

    address: str
    features: list[str]
    command: str

    def permissions(self) -> set[Permission]:
        """Leave out the writes. The right to change flannel's role is the right to do anything in the cluster."""
        return super().permissions() | allow_kubernetes("list", "daemonsets.apps", SYSTEM_NAMESPACE)

    def watches(self, pod: Pod) -> bool:
        return str(pod["metadata"]["name"]).startswith(f"{_DAEMON_SET}-")

    def probe(self, context: OperationContext) -> Probe:
        with translate_kubernetes_errors(self.step.title):
            daemon_set = _read_daemon_set(context)
        if daemon_set is None:
            return Absent(f"there is no DaemonSet {_DAEMON_SET}")
        if missing := self._list_missing(daemon_set):
            return Found(differs=tuple(FieldDiff(feature, "off", "on") for feature in missing))
        return Found() if is_rolled_out(daemon_set) else Absent("flannel is still rolling out")

    def perform(self, context: OperationContext) -> Result:
        timeout_s = context.target.timeouts.kubernetes_api
        rendered = context.wait_until(lambda: self._read_rendered(context), timeout_s, self.step.title)
        # Talos lists the role and the ConfigMap before the DaemonSet that needs them.
        for item in rendered.details["objects"]:
            self._apply(context, item)
        with translate_kubernetes_errors(self.step.title):
            node_count = len(context.connections.kubernetes.list("v1", "Node"))
        return self.wait_for_probe(context, timeout_s + node_count * _NODE_DURATION_S)

    def _list_missing(self, daemon_set: Mapping[str, Any]) -> list[str]:
        return sorted(set(self.features) - list_features(daemon_set))

    def _read_rendered(self, context: OperationContext) -> Probe:
        """Return flannel's objects once Talos has rendered them from the new config."""
        with translate_talos_errors(self.step.title), context.connections.talos(self.address) as client:
            objects: list[Object] = client.get(MANIFEST, _MANIFEST_ID).data
        daemon_set = _find_daemon_set(objects)
        if daemon_set is None or self._list_missing(daemon_set):
            return Absent(f"Talos on {self.address} has not rendered the new settings of flannel")
        return Found.with_details(objects=objects)

    def _apply(self, context: OperationContext, item: Object) -> None:
        api = context.connections.kubernetes
        with translate_kubernetes_errors(self.step.title):
            try:
                api.server_side_apply(_keep_inventory(item, api.read(item)), field_manager=_FIELD_MANAGER)
            except KubernetesError as error:
                if error.status != 403:
                    raise
                raise StepFailed(
                    f"{self.step.title}: these credentials may not change flannel. Have an administrator run"
                    f" `{self.command}`, and then repeat the command",
                    "needs-you",
                ) from None


def _keep_inventory(item: Object, live: Object | None) -> Object:
    """Keep the annotation that marks an object as one of Talos's. An apply without it would remove it."""
    live_annotations = (live or {}).get("metadata", {}).get("annotations") or {}
    if _INVENTORY_ANNOTATION not in live_annotations:
        return item
    annotations = dict(item["metadata"].get("annotations") or {})
    annotations[_INVENTORY_ANNOTATION] = live_annotations[_INVENTORY_ANNOTATION]
    return item | {"metadata": item["metadata"] | {"annotations": annotations}}


def _find_daemon_set(objects: Iterable[Object]) -> Object | None:
    for item in objects:
        if (item["kind"], item["metadata"]["name"]) == ("DaemonSet", _DAEMON_SET):
            return item
    return None


def _read_daemon_set(context: OperationContext) -> Object | None:
    return _find_daemon_set(context.connections.kubernetes.list("apps/v1", "DaemonSet", SYSTEM_NAMESPACE))


def add_flannel_step(builder: PlanBuilder, context: OperationContext) -> None:
    """Add the sync after the machines' configs and the NetworkPolicies, if a running flannel lacks a feature."""
    topology = builder.topology
    wanted = {
        POLICY_CONTAINER: topology.versions.uses_flannel_policies,
        FLANNEL_SOURCE_PORTS_FLAG: has_peers_behind_flannel(topology),
    }
    features = _find_missing_features(context, [name for name in wanted if wanted[name]])
    if not features:
        return
    caution = "this reverts manual edits to flannel's objects"
    if POLICY_CONTAINER in features:
        caution += f"; {POLICIES_REASON}"
    command = format_sync_command(topology, builder.mode)
    configs = [step.id for step in builder.steps if step.system in ("talos", "omni")]
    policies = [step.id for step in builder.steps if step.natural_key.startswith("NetworkPolicy ")]
    builder.add(
        FLANNEL_STEP,
        SyncFlannel(address=builder.control_plane[0], features=features, command=command),
        title="Update flannel",
        why="Talos does not update flannel when its settings change. Its pods restart one node at a time.",
        duration=StepDuration(_NODE_DURATION_S * len(topology.machines), 0.5, 3.0),
        needs=[*configs, *policies, "kubernetes/nodes"],
        caution=caution,
    )


def _find_missing_features(context: OperationContext, wanted: list[str]) -> list[str]:
    """Return the missing features. The list is empty if a node is not Ready, because the rollout would stall."""
    if not wanted or "kubernetes" not in context.connections.systems:
        return []
    try:
        daemon_set = _read_daemon_set(context)
        nodes = context.connections.kubernetes.list("v1", "Node")
    except MeshlabError:  # The plan's other steps report it, and the verification checks flannel.
        return []
    if daemon_set is None or not all(is_condition_true(node, "Ready") for node in nodes):
        return []
    return sorted(set(wanted) - list_features(daemon_set))
