"""The NodeRestriction admission plugin, which Talos enables.

A kubelet may not create objects for another node, change its taints after registration, or set reserved labels
that influence scheduling.

Source: kubernetes, ``plugin/pkg/admission/noderestriction/admission.go``.
"""

from __future__ import annotations

from meshlab.emulate.kubernetes.objects import meta, status
from meshlab.emulate.kubernetes.objects.status import Object

_NODE = "system:node:"
_MIRROR = "kubernetes.io/config.mirror"
_RESTRICTED = "node-restriction.kubernetes.io"
_KUBERNETES = ("kubernetes.io", "k8s.io")
_KUBELETS = ("kubelet.kubernetes.io", "node.kubernetes.io")
_ALLOWED = frozenset(
    [
        *(f"{stem}kubernetes.io/{name}" for stem in ("", "beta.") for name in ("os", "arch")),
        *(
            f"{stem}.kubernetes.io/{name}"
            for stem in ("topology", "failure-domain.beta")
            for name in ("zone", "region")
        ),
        "kubernetes.io/hostname",
        "beta.kubernetes.io/instance-type",
    ]
)


def check(user: str, new: Object, old: Object | None = None) -> None:
    """Raise a 403 ``ApiError`` if a kubelet changes taints or restricted labels. Other users are not checked."""
    if not user.startswith(_NODE):
        return
    node = user.removeprefix(_NODE)
    if old is not None and _taints(new) != _taints(old):
        raise status.forbidden(
            "nodes", "", meta.name_of(new), f'node "{node}" is not allowed to modify taints'
        )
    labels = _labels(new)
    old_labels = _labels(old) if old is not None else {}
    changed = (label for label in labels | old_labels if labels.get(label) != old_labels.get(label))
    if restricted := sorted(label for label in changed if _is_others(label)):
        message = "is not allowed to modify labels"
        if old is None:
            message = f'node "{node}" is not allowed to set the following labels'
        raise status.forbidden("nodes", "", meta.name_of(new), f"{message}: {', '.join(restricted)}")


def check_made(user: str, plural: str, new: Object) -> None:
    """Raise a 403 ``ApiError`` if a kubelet creates an object for another node, or a pod that is not a mirror pod."""
    if not user.startswith(_NODE) or plural not in ("nodes", "leases", "pods"):
        return
    node = user.removeprefix(_NODE)
    name = meta.name_of(new)
    if plural == "pods" and _MIRROR not in (new["metadata"].get("annotations") or {}):
        raise status.forbidden(plural, "", name, f'node "{node}" can only create mirror pods')
    if node != (new["spec"].get("nodeName") if plural == "pods" else name):
        raise status.forbidden(
            plural, "", name, f'node "{node}" is not allowed to create it for another node'
        )


def _taints(node: Object) -> list[Object]:
    return (node.get("spec") or {}).get("taints") or []


def _labels(node: Object) -> dict[str, str]:
    return node["metadata"].get("labels") or {}


def _is_others(label: str) -> bool:
    """Return whether only an administrator may set this label."""
    domain = "." + label.rpartition("/")[0]
    if domain.endswith("." + _RESTRICTED):
        return True
    is_reserved = any(domain.endswith("." + suffix) for suffix in _KUBERNETES)
    return (
        is_reserved
        and label not in _ALLOWED
        and not any(domain.endswith("." + suffix) for suffix in _KUBELETS)
    )
