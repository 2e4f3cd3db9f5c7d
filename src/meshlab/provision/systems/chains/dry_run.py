"""Ask the API server whether it accepts what replaces a replica, before that replica's data is erased.

A dry run passes through validation and admission, and stores nothing. Acceptance of a StatefulSet is not enough,
because most admission policies evaluate only its pod. So that pod is submitted too, as the controller would create it.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from meshlab.live.kubernetes import KubernetesApi, KubernetesError
from meshlab.model.chains.replicas import NAMESPACE
from meshlab.model.platform.chain_names import get_pod_name
from meshlab.provision.plan.outcome import StepFailed
from meshlab.provision.plan.step import Step
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.kubernetes.calls import is_transient_status, translate_kubernetes_errors
from meshlab.provision.systems.kubernetes.objects import APPLY_VERBS
from meshlab.provision.systems.permissions import Permission, allow_kubernetes, allow_manifest

Manifest = Mapping[str, Any]


def list_permissions(manifests: tuple[Manifest, ...]) -> set[Permission]:
    """Return the permissions that `require_accepted` needs. A dry run needs the same as the real request."""
    permissions = allow_kubernetes("create", "pods", NAMESPACE)
    for manifest in manifests:
        permissions |= allow_manifest(APPLY_VERBS, manifest)
    return permissions


def require_accepted(
    step: Step, context: OperationContext, manifests: tuple[Manifest, ...], stateful_set: Manifest
) -> None:
    """Raise `StepFailed` unless the API server accepts these objects, and the replica's next pod.

    Parameters
    ----------
    stateful_set
        The replica's live StatefulSet. One among the `manifests` replaces it.
    """
    api = context.connections.kubernetes
    subject = ""
    with translate_kubernetes_errors(step.title):
        try:
            for manifest in manifests:
                subject = f"{manifest['kind']} {manifest['metadata']['name']}"
                if manifest["kind"] == "Pod":
                    _submit_pod(api, manifest)
                    continue
                accepted = api.server_side_apply(manifest, dry_run=True)
                if manifest["kind"] == "StatefulSet":
                    stateful_set = accepted
            pod = build_pod(stateful_set)
            subject = f"Pod {pod['metadata']['name']}"
            _submit_pod(api, pod)
        except KubernetesError as error:
            if is_transient_status(error.status) or error.status == 401:
                raise
            raise StepFailed(
                f"{step.title}: no data was erased, because the API server rejects {subject} in a dry run: {error}."
                " Correct the spec or the cluster's policy, and repeat the command",
                "needs-you",
            ) from None


def _submit_pod(api: KubernetesApi, pod: Manifest) -> None:
    try:
        api.request("POST", api.path("v1", "Pod", NAMESPACE), query={"dryRun": "All"}, body=dict(pod))
    except KubernetesError as error:
        if error.reason == "AlreadyExists":  # The name is checked only after admission has passed.
            return
        # A quota still counts the pod that this one replaces. The dry run is repeated once that pod is gone.
        if "exceeded quota" in str(error) and api.read(pod):
            return
        raise


def build_pod(stateful_set: Manifest) -> dict[str, Any]:
    """Return the pod that the StatefulSet controller creates from a live StatefulSet, without its revision label."""
    metadata, spec = stateful_set["metadata"], stateful_set["spec"]
    name, template = get_pod_name(metadata["name"]), spec["template"]
    identity = {"statefulset.kubernetes.io/pod-name": name, "apps.kubernetes.io/pod-index": "0"}
    owner = {"apiVersion": "apps/v1", "kind": "StatefulSet", "name": metadata["name"], "uid": metadata["uid"]}
    volumes = []
    for claim in spec["volumeClaimTemplates"]:
        volume = claim["metadata"]["name"]
        volumes.append({"name": volume, "persistentVolumeClaim": {"claimName": f"{volume}-{name}"}})
    volumes += template["spec"].get("volumes") or ()
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {
            "name": name,
            "namespace": NAMESPACE,
            "labels": template["metadata"]["labels"] | identity,
            "annotations": template["metadata"].get("annotations") or {},
            "ownerReferences": [owner | {"controller": True}],
        },
        "spec": template["spec"] | {"hostname": name, "subdomain": spec["serviceName"], "volumes": volumes},
    }
