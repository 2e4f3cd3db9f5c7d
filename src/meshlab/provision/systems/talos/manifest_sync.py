"""Report the config changes that reach Kubernetes only with a manifest sync.

meshlab leaves the full sync to the operator, because it also reverts manual edits to all those objects. A run updates
only flannel, and only to give it a feature that the spec needs (`kubernetes.flannel`).
"""

from meshlab.live.talos.setting_effects import SettingEffect, changes_manifests
from meshlab.model import Topology
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.plan.plan import Plan

FLANNEL_STEP = "kubernetes/flannel"
POLICIES_REASON = (
    "flannel then enforces every NetworkPolicy, also your own, so first read `kubectl get networkpolicies -A`"
)


def format_sync_command(topology: Topology, mode: str) -> str:
    """Return the vendor's command. An upgrade to the running Kubernetes version only syncs the manifests."""
    if mode == "omni":
        return f"omnictl cluster kubernetes manifest-sync {topology.name} --dry-run=false"
    node = next((machine.address for machine in topology.control_plane), "CONTROL-PLANE-NODE")
    return f"talosctl --nodes {node} upgrade-k8s --to {topology.versions.kubernetes.removeprefix('v')}"


def needs_manifest_sync(plan: Plan, topology: Topology) -> bool:
    """Return whether the plan changes manifests of a running cluster that it does not sync itself."""
    edits = [edit for step_edits in plan.edits.values() for edit in step_edits]
    if topology.versions.uses_flannel_policies:
        edits = [edit for edit in edits if "kubeNetworkPoliciesEnabled" not in edit.path]
    if FLANNEL_STEP in plan.actions:
        edits = [edit for edit in edits if not _concerns_only_flannel(edit)]
    return any(
        edit.effect == SettingEffect.MANIFEST_SYNC
        or (edit.effect and changes_manifests(edit.path, topology.versions.talos))
        for edit in edits
    )


def _concerns_only_flannel(edit: FieldDiff) -> bool:
    """A new patch in Omni is a single edit, whose value has one line for each label, annotation and setting."""
    if "flannel" in edit.path.lower():
        return True
    if edit.current is not None or not edit.path.startswith("ConfigPatches "):
        return False
    paths = (line.partition(": ")[0] for line in str(edit.desired).splitlines())
    return all("flannel" in path.lower() for path in paths if not path.startswith(("label ", "annotation ")))
