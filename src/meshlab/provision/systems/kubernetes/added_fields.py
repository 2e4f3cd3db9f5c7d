"""Decide whether a field that only a manual writer owns is a hand edit.

Ownership alone does not show that. Whoever creates an object without server-side apply owns its defaults too, and
whoever undoes an edit by hand still owns the field.
"""

from collections.abc import Mapping
from typing import Any

from meshlab.model.image_names import is_always_pulled

KINDS_WITH_ADDITIONS = ("Secret", "PersistentVolumeClaim")
"""These keep every added field. A key of a Secret may have no other copy, and the spec of a claim is immutable."""
_IGNORED_PATHS = (
    # Other tools and teams mark an object in these ways.
    "metadata",
    "spec.template.metadata.annotations.kubectl.kubernetes.io/restartedAt",
    # No apply can unset these.
    "immutable",
    "parameters",
    "spec.clusterIPs",
    "spec.ipFamilies",
    "spec.loadBalancerClass",
    "spec.podManagementPolicy",
    # Another claim could take a volume without it.
    "spec.claimRef",
)
_DEFAULTS: dict[str, tuple[Any, ...]] = {
    "allocateLoadBalancerNodePorts": (True,),
    "defaultMode": (0o644,),
    "dnsPolicy": ("ClusterFirst",),
    "externalTrafficPolicy": ("Cluster",),
    "failureThreshold": (3,),
    "internalTrafficPolicy": ("Cluster",),
    "ipFamilyPolicy": ("SingleStack",),
    "periodSeconds": (10,),
    "protocol": ("TCP",),
    "restartPolicy": ("Always",),
    "revisionHistoryLimit": (10,),
    "schedulerName": ("default-scheduler",),
    "scheme": ("HTTP",),
    "sessionAffinity": ("None",),
    "successThreshold": (1,),
    "terminationGracePeriodSeconds": (30,),
    "terminationMessagePath": ("/dev/termination-log",),
    "terminationMessagePolicy": ("File",),
    "timeoutSeconds": (1,),
    "type": ("ClusterIP", "RollingUpdate"),
    "volumeMode": ("Filesystem",),
    "whenDeleted": ("Retain",),
    "whenScaled": ("Retain",),
}
"""What the server fills in for the fields that meshlab's manifests omit."""
_ROLLING_UPDATE_DEFAULTS = ({"partition": 0}, {"partition": 0, "maxUnavailable": 1})
"""Without and with the feature gate MaxUnavailableStatefulSet."""


def is_within(path: str, parent: str) -> bool:
    """Return whether a path is that of a field, or of something in it."""
    return path == parent or path.startswith((f"{parent}.", f"{parent}["))


def may_be_added(path: str) -> bool:
    """Return whether a field stays if someone adds it by hand."""
    return any(is_within(path, ignored) for ignored in _IGNORED_PATHS)


def is_default(key: str, desired: Mapping[str, Any], live: Mapping[str, Any]) -> bool:
    """Return whether the server would give a key of the `live` struct the same value if `desired` were applied."""
    value = live[key]
    if key == "imagePullPolicy":
        return bool(value == ("Always" if is_always_pulled(live.get("image", "")) else "IfNotPresent"))
    if key == "path":
        return value == "/" and "port" in live  # of a probe
    if key == "serviceAccount":  # a deprecated alias
        return bool(value == desired.get("serviceAccountName"))
    if key == "rollingUpdate":
        return desired.get("type") != "OnDelete" and value in _ROLLING_UPDATE_DEFAULTS
    return value in _DEFAULTS.get(key, ())
