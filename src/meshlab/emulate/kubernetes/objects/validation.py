"""Validate built-in Kubernetes objects for the emulated API server, with the field paths and messages of
kube-apiserver.

In the validators, `item` is the submitted object and `old` is the stored one, which is absent on creation.
"""

import json
import re
from collections.abc import Callable
from typing import Any

from meshlab.emulate.kubernetes.objects import selectors
from meshlab.emulate.kubernetes.objects.status import Object

StatusCause = tuple[str, str, str]
"""One validation error: (field, reason, message)."""

_DNS_LABEL_PATTERN = re.compile(r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$")
_SUBDOMAIN_PATTERN = re.compile(r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$")
_QUALIFIED_NAME_PATTERN = re.compile(
    r"^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$"
)
_LABEL_VALUE_PATTERN = re.compile(r"^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$")
_QUANTITY_PATTERN = re.compile(r"^[+-]?(\d+\.?\d*|\.\d+)([eE][+-]?\d+|[numkMGTPE]|[KMGTPE]i)?$")

_SUBDOMAIN_MESSAGE = (
    "a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or '.', and must start and "
    "end with an alphanumeric character (e.g. 'example.com', regex used for validation is "
    r"'[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')"
)
_DNS_LABEL_MESSAGE = (
    "a lowercase RFC 1123 label must consist of lower case alphanumeric characters or '-', and must start and end with "
    "an alphanumeric character (e.g. 'my-name',  or '123-abc', regex used for validation is "
    "'[a-z0-9]([-a-z0-9]*[a-z0-9])?')"
)
_KINDS_WITH_ANY_NAME = {"ClusterRole", "Role", "RoleBinding", "ClusterRoleBinding"}
_KINDS_WITH_DNS_LABEL_NAME = {"Namespace", "Service"}


def required_error(field: str, detail: str = "") -> StatusCause:
    """Build the error for a missing field."""
    return (field, "FieldValueRequired", f"Required value: {detail}" if detail else "Required value")


def forbidden_error(field: str, detail: str) -> StatusCause:
    """Build the error for a field that may not be set or changed."""
    return (field, "FieldValueForbidden", f"Forbidden: {detail}")


def invalid_error(field: str, value: Any, detail: str) -> StatusCause:
    """Build the error for an invalid value."""
    formatted = json.dumps(value, separators=(",", ":"), ensure_ascii=False)
    return (field, "FieldValueInvalid", f"Invalid value: {formatted}: {detail}")


def validate_choice(field: str, value: str, supported: list[str]) -> list[StatusCause]:
    """Validate a value of an enumeration."""
    if value in supported:
        return []
    choices = ", ".join(f'"{option}"' for option in supported)
    return [(field, "FieldValueNotSupported", f'Unsupported value: "{value}": supported values: {choices}')]


def validate_metadata(kind: str, item: Object) -> list[StatusCause]:
    """Validate the name, labels and annotations."""
    causes: list[StatusCause] = []
    meta = item["metadata"]
    name = meta.get("name", "")
    if not name:
        causes.append(required_error("metadata.name", "name or generateName is required"))
    elif kind in _KINDS_WITH_DNS_LABEL_NAME:
        if not _DNS_LABEL_PATTERN.match(name) or len(name) > 63:
            causes.append(invalid_error("metadata.name", name, _DNS_LABEL_MESSAGE))
    elif kind not in _KINDS_WITH_ANY_NAME and (not _SUBDOMAIN_PATTERN.match(name) or len(name) > 253):
        causes.append(invalid_error("metadata.name", name, _SUBDOMAIN_MESSAGE))
    causes += validate_labels(meta.get("labels") or {}, "metadata.labels")
    for key in meta.get("annotations") or {}:
        if not _QUALIFIED_NAME_PATTERN.match(key.lower()):
            causes.append(
                invalid_error(
                    "metadata.annotations",
                    key,
                    "name part must consist of alphanumeric characters, '-', '_' or '.'",
                )
            )
    return causes


def validate_labels(label_map: dict[str, str], field: str) -> list[StatusCause]:
    causes = []
    for key, value in label_map.items():
        if not _QUALIFIED_NAME_PATTERN.match(key):
            causes.append(
                invalid_error(
                    field,
                    key,
                    "name part must consist of alphanumeric characters, '-', '_' or '.', and must start and end with an"
                    " alphanumeric character (e.g. 'MyName',  or 'my.name',  or '123-abc', regex used for validation"
                    " is '([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]')",
                )
            )
        if not _LABEL_VALUE_PATTERN.match(value) or len(value) > 63:
            causes.append(
                invalid_error(
                    field,
                    value,
                    "a valid label must be an empty string or consist of alphanumeric characters, '-', '_' or '.', "
                    "and must start and end with an alphanumeric character (e.g. 'MyValue',  or 'my_value',  or "
                    "'12345', regex used for validation is '(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?')",
                )
            )
    return causes


def validate_quantities(amounts: Object | None, field: str) -> list[StatusCause]:
    causes = []
    for name, value in (amounts or {}).items():
        text = str(value)
        if not _QUANTITY_PATTERN.match(text):
            rule = (
                "quantities must match the regular expression '^([+-]?[0-9.]+)([eEinumkKMGTP]*[-+]?[0-9]*)$'"
            )
            causes.append(invalid_error(f"{field}[{name}]", text, rule))
        elif text.startswith("-"):
            causes.append(invalid_error(f"{field}[{name}]", text, "must be greater than or equal to 0"))
    return causes


def validate_pod_spec(spec: Object, spec_path: str) -> list[StatusCause]:
    """Validate a pod spec, reporting field paths under ``spec_path``."""
    causes: list[StatusCause] = []
    if not spec.get("containers"):
        causes.append(required_error(f"{spec_path}.containers"))
    causes += _validate_resources(spec, spec_path)
    causes += validate_quantities(spec.get("overhead"), f"{spec_path}.overhead")
    policy = spec.get("restartPolicy", "Always")
    causes += validate_choice(f"{spec_path}.restartPolicy", policy, ["Always", "Never", "OnFailure"])
    volumes: set[str] = set()
    for index, volume in enumerate(spec.get("volumes") or ()):
        causes += _validate_unique_name(volume, f"{spec_path}.volumes[{index}]", volumes)
    names: set[str] = set()
    for field in ("initContainers", "containers"):
        for index, container in enumerate(spec.get(field) or ()):
            causes += _validate_container(container, f"{spec_path}.{field}[{index}]", volumes, names)
    for index, spread in enumerate(spec.get("topologySpreadConstraints") or ()):
        path = f"{spec_path}.topologySpreadConstraints[{index}]"
        action = spread.get("whenUnsatisfiable", "")
        causes += validate_choice(f"{path}.whenUnsatisfiable", action, ["DoNotSchedule", "ScheduleAnyway"])
        if spread.get("maxSkew", 0) <= 0:
            causes.append(
                invalid_error(f"{path}.maxSkew", spread.get("maxSkew", 0), "must be greater than 0")
            )
    anti_affinity = (spec.get("affinity") or {}).get("podAntiAffinity") or {}
    terms = anti_affinity.get("requiredDuringSchedulingIgnoredDuringExecution")
    for index, term in enumerate(terms or ()):
        if not term.get("topologyKey"):
            causes.append(
                required_error(
                    f"{spec_path}.affinity.podAntiAffinity.requiredDuringSchedulingIgnoredDuringExecution[{index}].topologyKey",
                    "can not be empty",
                )
            )
    return causes


def _validate_unique_name(entry: Object, path: str, names: set[str]) -> list[StatusCause]:
    """Validate the name of a volume or container, and add it to the `names` seen so far."""
    name = entry.get("name", "")
    is_duplicate = name in names
    names.add(name)
    if not name:
        return [required_error(f"{path}.name")]
    if not _DNS_LABEL_PATTERN.match(name) or len(name) > 63:
        return [invalid_error(f"{path}.name", name, _DNS_LABEL_MESSAGE)]
    return [(f"{path}.name", "FieldValueDuplicate", f'Duplicate value: "{name}"')] if is_duplicate else []


def _validate_container(
    container: Object, path: str, volumes: set[str], names: set[str]
) -> list[StatusCause]:
    causes = _validate_unique_name(container, path, names)
    if not container.get("image"):
        causes.append(required_error(f"{path}.image"))
    for index, port in enumerate(container.get("ports") or ()):
        number = port.get("containerPort", 0)
        if not number:
            causes.append(required_error(f"{path}.ports[{index}].containerPort"))
        elif not 0 < number < 65536:
            causes.append(
                invalid_error(
                    f"{path}.ports[{index}].containerPort", number, "must be between 1 and 65535, inclusive"
                )
            )
    for index, mount in enumerate(container.get("volumeMounts") or ()):
        if mount.get("name", "") not in volumes:
            causes.append(
                (
                    f"{path}.volumeMounts[{index}].name",
                    "FieldValueNotFound",
                    f'Not found: "{mount.get("name", "")}"',
                )
            )
        if not mount.get("mountPath"):
            causes.append(required_error(f"{path}.volumeMounts[{index}].mountPath"))
    for name in ("livenessProbe", "readinessProbe", "startupProbe"):
        if name in container:
            causes += _validate_probe(container[name], f"{path}.{name}")
    return causes + _validate_resources(container, path)


def _validate_resources(pod_or_container: Object, path: str) -> list[StatusCause]:
    resources = pod_or_container.get("resources") or {}
    causes = validate_quantities(resources.get("requests"), f"{path}.resources.requests")
    return causes + validate_quantities(resources.get("limits"), f"{path}.resources.limits")


def _validate_probe(probe: Object, path: str) -> list[StatusCause]:
    handlers = [name for name in ("exec", "httpGet", "tcpSocket", "grpc") if name in probe]
    if not handlers:
        return [required_error(path, "must specify a handler type")]
    message = "may not specify more than 1 handler type"
    return [forbidden_error(f"{path}.{name}", message) for name in handlers[1:]]


def _validate_pod(item: Object, old: Object | None) -> list[StatusCause]:
    causes = validate_pod_spec(item.get("spec") or {}, "spec")
    return causes if old is None else causes + _validate_pod_update(item, old)


def _validate_workload(item: Object, old: Object | None) -> list[StatusCause]:
    spec = item.get("spec") or {}
    causes: list[StatusCause] = []
    template_labels = (spec.get("template", {}).get("metadata") or {}).get("labels") or {}
    selector = spec.get("selector")
    if not selector:
        causes.append(required_error("spec.selector"))
    if not selectors.matches(selector or None, template_labels):
        message = "`selector` does not match template `labels`"
        causes.append(invalid_error("spec.template.metadata.labels", template_labels, message))
    claims = [claim.get("metadata", {}).get("name", "") for claim in spec.get("volumeClaimTemplates") or ()]
    template_spec = dict(spec.get("template", {}).get("spec") or {})
    template_spec["volumes"] = [
        *(volume for volume in template_spec.get("volumes") or () if volume.get("name") not in claims),
        *({"name": claim, "emptyDir": {}} for claim in claims),
    ]
    causes += validate_pod_spec(template_spec, "spec.template.spec")
    if template_spec.get("restartPolicy") in ("Never", "OnFailure"):
        causes += validate_choice(
            "spec.template.spec.restartPolicy", template_spec["restartPolicy"], ["Always"]
        )
    if spec.get("replicas", 1) < 0:
        causes.append(invalid_error("spec.replicas", spec["replicas"], "must be greater than or equal to 0"))
    return causes


_STATEFUL_SET_MUTABLE_FIELDS = {
    "replicas",
    "ordinals",
    "template",
    "updateStrategy",
    "revisionHistoryLimit",
    "persistentVolumeClaimRetentionPolicy",
    "minReadySeconds",
}


def _validate_stateful_set(item: Object, old: Object | None) -> list[StatusCause]:
    causes = _validate_workload(item, old)
    if old is not None:
        immutable_fields = {k: v for k, v in item["spec"].items() if k not in _STATEFUL_SET_MUTABLE_FIELDS}
        if immutable_fields != {
            k: v for k, v in old["spec"].items() if k not in _STATEFUL_SET_MUTABLE_FIELDS
        }:
            causes.append(
                forbidden_error(
                    "spec",
                    "updates to statefulset spec for fields other than 'replicas', 'ordinals', 'template', "
                    "'updateStrategy', 'revisionHistoryLimit', 'persistentVolumeClaimRetentionPolicy' and "
                    "'minReadySeconds' are forbidden",
                )
            )
    return causes


def _validate_stateless_workload(item: Object, old: Object | None) -> list[StatusCause]:
    causes = _validate_workload(item, old)
    if old is not None and item["spec"].get("selector") != old["spec"].get("selector"):
        causes.append(invalid_error("spec.selector", str(item["spec"].get("selector")), "field is immutable"))
    return causes


def _validate_service(item: Object, old: Object | None) -> list[StatusCause]:
    spec = item.get("spec") or {}
    kinds = ["ClusterIP", "ExternalName", "LoadBalancer", "NodePort"]
    causes = validate_choice("spec.type", spec.get("type", ""), kinds)
    ports = spec.get("ports") or []
    if not ports and spec.get("clusterIP") != "None" and spec.get("type") != "ExternalName":
        causes.append(required_error("spec.ports"))
    for index, port in enumerate(ports):
        if len(ports) > 1 and not port.get("name"):
            causes.append(required_error(f"spec.ports[{index}].name"))
        if not 0 < port.get("port", 0) < 65536:
            causes.append(
                invalid_error(
                    f"spec.ports[{index}].port", port.get("port", 0), "must be between 1 and 65535, inclusive"
                )
            )
    if old is not None and old["spec"].get("clusterIP") and spec.get("clusterIP") != old["spec"]["clusterIP"]:
        causes.append(
            invalid_error("spec.clusterIPs[0]", [spec.get("clusterIP", "")], "may not change once set")
        )
    return causes


def _validate_claim(item: Object, old: Object | None) -> list[StatusCause]:
    spec = item.get("spec") or {}
    causes: list[StatusCause] = []
    if not spec.get("accessModes"):
        causes.append(required_error("spec.accessModes", "at least 1 access mode is required"))
    requests = (spec.get("resources") or {}).get("requests") or {}
    if "storage" not in requests:
        causes.append(required_error("spec.resources[storage]"))
    causes += validate_quantities(requests, "spec.resources")
    if old is not None:
        mutable_fields = ("resources", "volumeName", "volumeAttributesClassName")
        new_immutable = {key: value for key, value in spec.items() if key not in mutable_fields}
        old_immutable = {key: value for key, value in old["spec"].items() if key not in mutable_fields}
        bound_volume = old["spec"].get("volumeName")
        if new_immutable != old_immutable or (bound_volume and spec.get("volumeName") != bound_volume):
            causes.append(
                forbidden_error(
                    "spec",
                    "spec is immutable after creation except resources.requests and "
                    "volumeAttributesClassName for bound claims",
                )
            )
    return causes


_VOLUME_SOURCES = {"local", "hostPath", "nfs", "csi", "iscsi", "fc", "awsElasticBlockStore"}


def _validate_volume(item: Object, old: Object | None) -> list[StatusCause]:
    spec = item.get("spec") or {}
    causes: list[StatusCause] = []
    if not spec.get("accessModes"):
        causes.append(required_error("spec.accessModes"))
    if not (spec.get("capacity") or {}).get("storage"):
        causes.append(required_error("spec.capacity"))
    causes += validate_quantities(spec.get("capacity"), "spec.capacity")
    if not _VOLUME_SOURCES & spec.keys():
        causes.append(required_error("spec", "must specify a volume type"))
    if "local" in spec:
        if not spec["local"].get("path"):
            causes.append(required_error("spec.local.path"))
        if not (spec.get("nodeAffinity") or {}).get("required"):
            causes.append(required_error("spec.nodeAffinity", "Local volume requires node affinity"))
    if old is not None and any(old["spec"].get(s) != spec.get(s) for s in _VOLUME_SOURCES):
        causes.append(
            forbidden_error(
                "spec.persistentvolumesource", "spec.persistentvolumesource is immutable after creation"
            )
        )
    return causes


def _validate_storage_class(item: Object, old: Object | None) -> list[StatusCause]:
    causes: list[StatusCause] = []
    if not item.get("provisioner"):
        causes.append(required_error("provisioner"))
    modes = ["Immediate", "WaitForFirstConsumer"]
    causes += validate_choice("volumeBindingMode", item.get("volumeBindingMode", ""), modes)
    if old is not None:
        for field in ("parameters", "provisioner", "reclaimPolicy", "volumeBindingMode"):
            if old.get(field) != item.get(field):
                causes.append(forbidden_error(field, f"updates to {field} are forbidden."))
    return causes


def _validate_config_map(item: Object, old: Object | None) -> list[StatusCause]:
    causes: list[StatusCause] = []
    for key in (*(item.get("data") or {}), *(item.get("binaryData") or {})):
        if not re.match(r"^[-._a-zA-Z0-9]+$", key):
            causes.append(
                invalid_error(
                    f"data[{key}]",
                    key,
                    "a valid config key must consist of alphanumeric characters, '-', '_' or '.'",
                )
            )
    if (
        old is not None
        and old.get("immutable")
        and (old.get("data"), old.get("binaryData")) != (item.get("data"), item.get("binaryData"))
    ):
        causes.append(forbidden_error("data", "field is immutable when `immutable` is set"))
    return causes


def _validate_secret(item: Object, old: Object | None) -> list[StatusCause]:
    causes = _validate_config_map(item, old)
    if old is not None and old.get("type") != item.get("type"):
        causes.append(invalid_error("type", item.get("type", ""), "field is immutable"))
    return causes


def _validate_budget(item: Object, old: Object | None) -> list[StatusCause]:
    spec = item.get("spec") or {}
    if spec.get("minAvailable") is not None and spec.get("maxUnavailable") is not None:
        return [invalid_error("spec", "", "minAvailable and maxUnavailable cannot be both set")]
    return []


def _validate_role_binding(item: Object, old: Object | None) -> list[StatusCause]:
    if old is not None and old.get("roleRef") != item.get("roleRef"):
        return [invalid_error("roleRef", str(item.get("roleRef")), "cannot change roleRef")]
    return []


_VALIDATORS_BY_KIND: dict[str, Callable[[Object, Object | None], list[StatusCause]]] = {
    "Pod": _validate_pod,
    "StatefulSet": _validate_stateful_set,
    "Deployment": _validate_stateless_workload,
    "ReplicaSet": _validate_stateless_workload,
    "DaemonSet": _validate_stateless_workload,
    "Service": _validate_service,
    "PersistentVolumeClaim": _validate_claim,
    "PersistentVolume": _validate_volume,
    "StorageClass": _validate_storage_class,
    "ConfigMap": _validate_config_map,
    "Secret": _validate_secret,
    "PodDisruptionBudget": _validate_budget,
    "RoleBinding": _validate_role_binding,
    "ClusterRoleBinding": _validate_role_binding,
}


def validate_object(kind: str, item: Object, old: Object | None = None) -> list[StatusCause]:
    """Return all validation errors of an object. If ``old`` is given, also check immutable fields."""
    errors = validate_metadata(kind, item)
    validator = _VALIDATORS_BY_KIND.get(kind)
    if validator is not None:
        errors += validator(item, old)
    return errors


def _validate_pod_update(item: Object, old: Object) -> list[StatusCause]:
    def get_immutable_fields(pod: Object) -> Object:
        spec = {
            k: v
            for k, v in pod["spec"].items()
            if k not in ("tolerations", "activeDeadlineSeconds", "terminationGracePeriodSeconds")
        }
        for field in ("containers", "initContainers"):
            spec[field] = [
                {k: v for k, v in c.items() if k not in ("image", "imagePullPolicy", "resources")}
                for c in spec.get(field) or ()
            ]
        return spec

    if get_immutable_fields(item) == get_immutable_fields(old):
        return []
    text = (
        "pod updates may not change fields other than `spec.containers[*].image`,"
        "`spec.initContainers[*].image`,`spec.activeDeadlineSeconds`,`spec.tolerations` (only additions to existing "
        "tolerations),`spec.terminationGracePeriodSeconds` (allow it to be set to 1 if it was previously negative)"
    )
    return [forbidden_error("spec", text)]
