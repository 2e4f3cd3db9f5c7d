"""Adapt manifests for a GitOps controller, which applies them all at once and has none of a plan's guards.

- A StatefulSet replaces a pod only when that pod is deleted, so an apply stops nothing.
- The size of a claim template, or of a claim to a local volume, is immutable, so each requests `PLACEHOLDER_SIZE`.
  The real size is the volume's capacity, which can change. An export has only local volumes.
- Pruning leaves everything that runs a pod or holds its data.
- Flux substitutes no variables in an object that has a `$`, which belongs to a script or a client's configuration.
"""

import copy
import hashlib
import json
from collections.abc import Mapping, Sequence
from typing import Any

from meshlab.base.parsing.coercion import dig
from meshlab.model.profiles.deployment import PLACEHOLDER_SIZE
from meshlab.provision.manifests.vault import Manifest

EXPORT_ANNOTATION = "meshlab/export"
"""The digest of an exported StatefulSet's pod template. It shows which export a controller has applied."""
_KEPT_KINDS = (
    "Namespace",
    "StorageClass",
    "PersistentVolume",
    "PersistentVolumeClaim",
    "ConfigMap",
    "StatefulSet",
)
_NO_PRUNING = {
    "kustomize.toolkit.fluxcd.io/prune": "disabled",
    "argocd.argoproj.io/sync-options": "Prune=false,Delete=false",
}
_NO_SUBSTITUTION = {"kustomize.toolkit.fluxcd.io/substitute": "disabled"}


def adapt_for_controller(manifests: Sequence[Manifest]) -> list[Manifest]:
    """Return the objects of an export, given those that `meshlab apply` sends to a new cluster."""
    objects = [copy.deepcopy(manifest) for manifest in manifests]
    for item in objects:
        if item["kind"] == "StatefulSet":
            _adapt_stateful_set(item)
        if item["kind"] == "PersistentVolumeClaim":
            _request_placeholder(item)
        if item["kind"] in _KEPT_KINDS:
            _annotate(item, _NO_PRUNING)
        if "$" in json.dumps(item):
            _annotate(item, _NO_SUBSTITUTION)
    return objects


def _adapt_stateful_set(stateful_set: Manifest) -> None:
    spec = stateful_set["spec"]
    spec["updateStrategy"] = {"type": "OnDelete"}
    for template in spec["volumeClaimTemplates"]:
        _request_placeholder(template)
    digest = hashlib.sha256(json.dumps(spec["template"], sort_keys=True).encode()).hexdigest()
    _annotate(stateful_set, {EXPORT_ANNOTATION: f"sha256:{digest[:16]}"})


def _request_placeholder(claim: Manifest) -> None:
    claim["spec"]["resources"] = {"requests": {"storage": PLACEHOLDER_SIZE}}


def _annotate(manifest: Manifest, annotations: Mapping[str, str]) -> None:
    metadata = manifest["metadata"]
    metadata["annotations"] = {**metadata.get("annotations", {}), **annotations}


def get_safeguards(kind: str) -> dict[tuple[str, ...], str]:
    """Return the values, by path, that keep a controller from deleting an exported object or restarting its pods."""
    safeguards: dict[tuple[str, ...], str] = {}
    if kind in _KEPT_KINDS:
        safeguards |= {("metadata", "annotations", key): value for key, value in _NO_PRUNING.items()}
    if kind == "StatefulSet":
        safeguards["spec", "updateStrategy", "type"] = "OnDelete"
    return safeguards


def is_exported(item: Mapping[str, Any]) -> bool:
    """Return whether an object is a StatefulSet that came from an export."""
    return bool(dig(item, "metadata", "annotations", EXPORT_ANNOTATION))


def keep_template_sizes(stateful_set: Mapping[str, Any], existing: Mapping[str, Any]) -> Manifest:
    """Return a StatefulSet whose claim templates request what those of an existing one do."""
    templates = existing["spec"].get("volumeClaimTemplates", ())
    sizes = {template["metadata"]["name"]: template["spec"]["resources"] for template in templates}
    manifest = copy.deepcopy(dict(stateful_set))
    for template in manifest["spec"]["volumeClaimTemplates"]:
        if size := sizes.get(template["metadata"]["name"]):
            template["spec"]["resources"] = size
    return manifest
