"""Say in plain words why a replica's pod restarts. A new release of meshlab can be the cause, and not the spec."""

from collections.abc import Mapping
from typing import Any

from meshlab.base.messages.sanitize import join_names
from meshlab.base.parsing.coercion import dig
from meshlab.provision.manifests.chains import SETTINGS_ANNOTATION

_CONTAINER_FIELDS = {
    ("image",): "a new image",
    ("lifecycle", "preStop"): "a new delay before a client stops (so that a restart fails no request)",
    ("readinessProbe", "exec"): "a new readiness probe (which keeps a busy replica in its Service)",
}


def describe_restart(workload: str, old: Mapping[str, Any], new: Mapping[str, Any]) -> str:
    """Return what the pod gains if one StatefulSet replaces another; empty if only its field differences show that."""
    reasons = [
        reason
        for path, reason in _CONTAINER_FIELDS.items()
        if _list_values(old, path) != _list_values(new, path)
    ]
    if _get_settings_digest(old) != _get_settings_digest(new):
        reasons.append("new options or files for its clients")
    return f"Each replica of {workload} restarts to get {join_names(reasons)}" if reasons else ""


def _list_values(stateful_set: Mapping[str, Any], path: tuple[str, ...]) -> list[Any]:
    return [dig(container, *path) for container in stateful_set["spec"]["template"]["spec"]["containers"]]


def _get_settings_digest(stateful_set: Mapping[str, Any]) -> object:
    metadata = dig(stateful_set, "spec", "template", "metadata")
    return dig(metadata, "annotations", SETTINGS_ANNOTATION)
