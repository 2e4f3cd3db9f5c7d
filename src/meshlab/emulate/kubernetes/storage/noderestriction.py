"""The NodeRestriction admission plugin, which Talos enables.

A kubelet may not create objects for another node, change its taints after registration, or set reserved labels
that influence scheduling.

Source: kubernetes, ``plugin/pkg/admission/noderestriction/admission.go``.
"""

from meshlab.emulate.kubernetes.objects import meta, selectors, status
from meshlab.emulate.kubernetes.objects.status import Object

_NODE_USER_PREFIX = "system:node:"
_MIRROR_ANNOTATION = "kubernetes.io/config.mirror"
_RESTRICTED_DOMAIN = "node-restriction.kubernetes.io"
_KUBERNETES_DOMAINS = ("kubernetes.io", "k8s.io")
_KUBELET_DOMAINS = ("kubelet.kubernetes.io", "node.kubernetes.io")
_ALLOWED_LABELS = frozenset(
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


def check_node_write(user: str, new: Object, old: Object | None = None) -> None:
    """Raise a 403 ``ApiError`` if a kubelet changes taints or restricted labels. Other users are not checked."""
    if not user.startswith(_NODE_USER_PREFIX):
        return
    node = user.removeprefix(_NODE_USER_PREFIX)
    if old is not None and _get_taints(new) != _get_taints(old):
        raise status.forbidden(
            "nodes", "", meta.get_name(new), f'node "{node}" is not allowed to modify taints'
        )
    labels = selectors.get_labels(new)
    old_labels = selectors.get_labels(old) if old is not None else {}
    changed_labels = (key for key in {*labels, *old_labels} if labels.get(key) != old_labels.get(key))
    if restricted_labels := sorted(label for label in changed_labels if _is_restricted_label(label)):
        message = "is not allowed to modify labels"
        if old is None:
            message = f'node "{node}" is not allowed to set the following labels'
        raise status.forbidden("nodes", "", meta.get_name(new), f"{message}: {', '.join(restricted_labels)}")


def check_create(user: str, plural: str, new: Object) -> None:
    """Raise a 403 ``ApiError`` if a kubelet creates an object for another node, or a pod that is not a mirror pod."""
    if not user.startswith(_NODE_USER_PREFIX) or plural not in ("nodes", "leases", "pods"):
        return
    node = user.removeprefix(_NODE_USER_PREFIX)
    name = meta.get_name(new)
    if plural == "pods" and _MIRROR_ANNOTATION not in (new["metadata"].get("annotations") or {}):
        raise status.forbidden(plural, "", name, f'node "{node}" can only create mirror pods')
    if node != (new["spec"].get("nodeName") if plural == "pods" else name):
        raise status.forbidden(
            plural, "", name, f'node "{node}" is not allowed to create it for another node'
        )


def _get_taints(node: Object) -> list[Object]:
    return (node.get("spec") or {}).get("taints") or []


def _is_restricted_label(label: str) -> bool:
    """Return whether only an administrator may set this label."""
    domain = "." + label.rpartition("/")[0]
    if domain.endswith("." + _RESTRICTED_DOMAIN):
        return True
    is_reserved = any(domain.endswith("." + suffix) for suffix in _KUBERNETES_DOMAINS)
    return (
        is_reserved
        and label not in _ALLOWED_LABELS
        and not any(domain.endswith("." + suffix) for suffix in _KUBELET_DOMAINS)
    )
