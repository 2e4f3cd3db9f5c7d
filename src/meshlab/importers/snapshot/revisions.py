"""Keep what shows how an object changed, before its values are masked and its managed fields are dropped."""

import hashlib
from collections.abc import Iterator, Mapping
from typing import Any

from meshlab.base.masking.text import MASK
from meshlab.base.parsing.coercion import as_mapping, as_mappings, as_string, dig

Fingerprint = bytes | int
"""Tells whether two masked values of one field differ.

In memory it is a 16-bit digest. A digest would help to guess a password, so a saved snapshot numbers the values of
each field instead. Those numbers can be compared only within that snapshot.
"""
_TEMPLATE_PATHS = {
    **dict.fromkeys(("Deployment", "ReplicaSet", "StatefulSet", "DaemonSet"), ("spec", "template")),
    "ControllerRevision": ("data", "spec", "template"),
    "CronJob": ("spec", "jobTemplate", "spec", "template"),
}


def get_pod_template(kind: str, data: dict[str, Any]) -> dict[str, Any]:
    """Return the pod template of a workload or revision; empty for other kinds."""
    return as_mapping(dig(data, *_TEMPLATE_PATHS[kind])) if kind in _TEMPLATE_PATHS else {}


def iter_containers(pod_spec: Mapping[str, Any]) -> Iterator[dict[str, Any]]:
    """Yield the containers of a pod, and then its init containers."""
    for group in ("containers", "initContainers"):
        yield from as_mappings(pod_spec.get(group))


def fingerprint_template(template: dict[str, Any]) -> dict[str, Fingerprint]:
    """Return the fingerprints of the fields that masking hides. A value that is already masked has none."""
    return {
        field: hashlib.blake2b(value.encode(errors="replace"), digest_size=2).digest()
        for field, value in _iter_hidden_values(template)
        if MASK not in value and "xxxx" not in value  # Stored evidence is masked with "x".
    }


def _iter_hidden_values(template: dict[str, Any]) -> Iterator[tuple[str, str]]:
    for name, value in as_mapping(dig(template, "metadata", "annotations")).items():
        yield f"annotations[{name}]", str(value)
    for group in ("initContainers", "containers"):
        for container in as_mappings(dig(template, "spec", group)):
            path = f"{group}[{container.get('name')}]"
            for variable in as_mappings(container.get("env")):
                if variable.get("value"):
                    yield f"{path}.env[{variable.get('name')}]", str(variable["value"])
            for key in ("command", "args"):
                if container.get(key):
                    yield f"{path}.{key}", str(container[key])


def keep_history(kind: str, data: dict[str, Any]) -> None:
    """Reduce a ControllerRevision to its pod template, and managed fields to ``metadata.specWrites``, in place.

    Each write has a ``manager``, the ``time`` of its last change, and the top-level spec ``fields`` that it owns.
    The fields of a ConfigMap are its keys.
    """
    if kind == "ControllerRevision":
        # Operators store any document in a ControllerRevision, such as a virtual machine with its cloud-init data.
        template = get_pod_template(kind, data)
        data["data"] = {"spec": {"template": template}} if dig(template, "spec", "containers") else {}
    if kind in ("Pod", "Lease"):
        return
    metadata = as_mapping(data.get("metadata"))
    writes = []
    for entry in as_mappings(metadata.get("managedFields")):
        owned = as_mapping(dig(entry, "fieldsV1", "f:data" if kind == "ConfigMap" else "f:spec"))
        fields = [key[2:] for key in map(str, owned) if key.startswith("f:")]
        time = as_string(entry.get("time"))
        if fields and time > as_string(metadata.get("creationTimestamp")):
            writes.append({"manager": as_string(entry.get("manager")), "time": time, "fields": fields})
    if writes:
        metadata["specWrites"] = writes
