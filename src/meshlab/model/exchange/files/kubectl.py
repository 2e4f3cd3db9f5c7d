"""Import Kubernetes objects: manifests, rendered Helm and Kustomize output, and the output of kubectl."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from meshlab.model.errors import InputError
from meshlab.model.exchange.files.kubernetes.controllers import CONTROLLERS, OPERATORS
from meshlab.model.exchange.files.kubernetes.nodes import stated_nodes
from meshlab.model.exchange.files.kubernetes.objects import Index, location_of
from meshlab.model.exchange.files.kubernetes.parse import has_objects, parse_objects
from meshlab.model.exchange.files.kubernetes.software import cni_of, ranges_of
from meshlab.model.exchange.files.kubernetes.workloads import workloads
from meshlab.model.exchange.files.texts import name_of
from meshlab.model.exchange.looks import HELM_HINT
from meshlab.model.exchange.stated import Stated
from meshlab.model.reading.shapes import mapping, mappings, texts
from meshlab.model.snapshot import Record, Snapshot
from meshlab.model.snapshot.kinds import WORKLOAD_KINDS

_ARGO_HINT = "render it with `argocd app manifests NAME` and import the output"
_UNRENDERED = {
    "HelmRelease": HELM_HINT,
    "HelmChart": HELM_HINT,
    "Kustomization": "render it with `kubectl kustomize --enable-helm DIR` and import the output",
    "Application": _ARGO_HINT,
    "ApplicationSet": _ARGO_HINT,
}


class Kubectl:
    """Nodes, and the workloads that run on them."""

    name = "Kubernetes manifests or kubectl output"

    def recognises(self, file: str, text: str) -> bool:
        """Return whether the text contains Kubernetes objects."""
        return has_objects(text)

    def read(self, text: str, file: str, said_as: Mapping[str, str]) -> Stated:
        """Return what one file states; see `stated_objects`."""
        return stated_objects(parse_objects(text, file))


def stated_objects(objects: Sequence[Record]) -> Stated:
    """Return what `stated_snapshot` does for a list of records."""
    return stated_snapshot(Snapshot(objects))


def stated_snapshot(snapshot: Snapshot) -> Stated:
    """Return the machines and workloads of Kubernetes objects, which may refer to each other across files.

    Raises
    ------
    InputError
        An object is malformed, or all workloads still have to be rendered.
    """
    objects = list(snapshot)
    known = [one for one in objects if _supported(one)]
    index = Index(snapshot)
    nodes, parts = stated_nodes(index), workloads(index)
    notes = [
        *nodes.left_out,
        *index.notes,
        *(f"{location_of(one)}: has no name" for one in known if not name_of(one.name)),
    ]
    running = [pod for pod in index.of("Pod") if pod.get("spec", "nodeName")]
    if running and not index.of("Pod", "kube-system"):
        notes.append(
            f"{Path(running[0].file).name}: kube-system pods are missing; export with `kubectl get pods -A`"
        )
    unrendered = [one for one in objects if one.kind in _UNRENDERED and not (running and one.live)]
    if unrendered and not parts:
        first = unrendered[0]
        message = f"this {first.kind} has not been rendered, so its pods are unknown"
        raise InputError.single(first.file, message, _UNRENDERED[first.kind], first.line)
    for kind, count in Counter(one.kind for one in unrendered).items():
        where = next(location_of(one) for one in unrendered if one.kind == kind)
        notes.append(f"{where}{f' and {count - 1} more' * (count > 1)}: {_UNRENDERED[kind]}")
    if others := Counter(
        name_of(one.kind) for one in objects if not _supported(one) and one.kind not in _UNRENDERED
    ):
        listed = ", ".join(f"{kind} ({count})" for kind, count in sorted(others.items()))
        notes.append(f"unsupported kinds{' and any pods that they create' * (not running)}: {listed}")
    gap = f"workloads: {len(unrendered)} releases or overlays were not rendered, so pods may be missing"
    return replace(
        nodes,
        parts=(*nodes.parts, *parts),
        versions={**nodes.versions, **({"cni": cni} if (cni := cni_of(index)) else {})},
        networks=ranges_of(index),
        left_out=tuple(notes),
        doubts=(*nodes.doubts, gap) if unrendered else nodes.doubts,
        places={**nodes.places, **dict.fromkeys(("cni", "pods", "services"), "Kubernetes")},
    )


def _supported(one: Record) -> bool:
    if one.kind == "Node":  # Longhorn and others reuse this kind
        return not one.api_group
    return (
        one.kind in (*WORKLOAD_KINDS, *CONTROLLERS, "ScaledObject") or (one.api_group, one.kind) in OPERATORS
    )


def nodes_of(spec: Mapping[str, Any]) -> set[str]:
    """Return the nodes that a PersistentVolume's affinity names."""
    terms = mappings(mapping(mapping(spec.get("nodeAffinity")).get("required")).get("nodeSelectorTerms"))
    wanted = (one for term in terms for one in mappings(term.get("matchExpressions")))
    return {
        value
        for one in wanted
        if one.get("key") == "kubernetes.io/hostname"
        for value in texts(one.get("values"))
    }
