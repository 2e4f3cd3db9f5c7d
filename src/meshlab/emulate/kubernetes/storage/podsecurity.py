"""Pod Security admission for the baseline and restricted levels, with kube-apiserver's messages.

References
----------
Kubernetes documentation, "Pod Security Standards"; Talos enforces ``baseline`` in every namespace but
``kube-system``.
"""

from collections.abc import Callable, Iterable

from meshlab.emulate.kubernetes.objects.defaults import iter_containers
from meshlab.emulate.kubernetes.objects.status import Object

ENFORCE_LABEL = "pod-security.kubernetes.io/enforce"
_BASELINE_CAPABILITIES = {
    "AUDIT_WRITE",
    "CHOWN",
    "DAC_OVERRIDE",
    "FOWNER",
    "FSETID",
    "KILL",
    "MKNOD",
    "NET_BIND_SERVICE",
    "SETFCAP",
    "SETGID",
    "SETPCAP",
    "SETUID",
    "SYS_CHROOT",
}
_RESTRICTED_VOLUMES = {
    "configMap",
    "csi",
    "downwardAPI",
    "emptyDir",
    "ephemeral",
    "persistentVolumeClaim",
    "projected",
    "secret",
}


def get_enforced_level(namespace: Object | None, name: str) -> str:
    """Return the level in the namespace's label. Talos defaults to baseline, except in kube-system."""
    labels = (namespace or {}).get("metadata", {}).get("labels") or {}
    return str(labels.get(ENFORCE_LABEL, "privileged" if name == "kube-system" else "baseline"))


def _quote_names(names: Iterable[str]) -> str:
    return ", ".join(f'"{n}"' for n in names)


def _format_containers(names: list[str]) -> str:
    return f"container{'s' if len(names) > 1 else ''} {_quote_names(names)}"


def find_violations(spec: Object, level: str) -> list[str]:
    """Return a message for each rule of the level that the pod spec violates."""
    if level == "privileged":
        return []
    messages = _check_baseline(spec)
    return messages + _check_restricted(spec) if level == "restricted" else messages


def _check_baseline(spec: Object) -> list[str]:
    messages = []
    namespaces = [f"{f}=true" for f in ("hostNetwork", "hostPID", "hostIPC") if spec.get(f)]
    if namespaces:
        messages.append(f"host namespaces ({', '.join(namespaces)})")
    host_paths = [v["name"] for v in spec.get("volumes") or () if "hostPath" in v]
    if host_paths:
        messages.append(
            f"hostPath volumes (volume{'s' if len(host_paths) > 1 else ''} {_quote_names(host_paths)})"
        )
    ports: list[str] = []
    users = []
    for container in iter_containers(spec):
        host_ports = [str(p["hostPort"]) for p in container.get("ports") or () if p.get("hostPort")]
        if host_ports:
            users.append(container["name"])
            ports += host_ports
    if ports:
        messages.append(
            f"hostPort ({_format_containers(users)} use{'s' if len(users) == 1 else ''} hostPort {', '.join(ports)})"
        )
    privileged = [
        c["name"] for c in iter_containers(spec) if (c.get("securityContext") or {}).get("privileged")
    ]
    if privileged:
        messages.append(
            f"privileged ({_format_containers(privileged)} must not set securityContext.privileged=true)"
        )
    added_capabilities: dict[str, list[str]] = {}
    for container in iter_containers(spec):
        capabilities = (container.get("securityContext") or {}).get("capabilities") or {}
        extra_capabilities = [c for c in capabilities.get("add") or () if c not in _BASELINE_CAPABILITIES]
        if extra_capabilities:
            added_capabilities[container["name"]] = extra_capabilities
    if added_capabilities:
        names = _quote_names(
            sorted({c for extra_capabilities in added_capabilities.values() for c in extra_capabilities})
        )
        messages.append(
            f"non-default capabilities ({_format_containers(list(added_capabilities))} must not include {names} in "
            "securityContext.capabilities.add)"
        )
    return messages


def _check_restricted(spec: Object) -> list[str]:
    messages = []
    pod_context = spec.get("securityContext") or {}

    def find_offenders(violates: Callable[[Object], bool]) -> list[str]:
        return [c["name"] for c in iter_containers(spec) if violates(c.get("securityContext") or {})]

    escalating_containers = find_offenders(lambda c: c.get("allowPrivilegeEscalation") is not False)
    if escalating_containers:
        messages.append(
            f"allowPrivilegeEscalation != false ({_format_containers(escalating_containers)} must set "
            "securityContext.allowPrivilegeEscalation=false)"
        )
    with_capabilities = find_offenders(
        lambda c: "ALL" not in ((c.get("capabilities") or {}).get("drop") or ())
    )
    if with_capabilities:
        messages.append(
            f"unrestricted capabilities ({_format_containers(with_capabilities)} must set "
            'securityContext.capabilities.drop=["ALL"])'
        )
    volumes = [v["name"] for v in spec.get("volumes") or () if not (set(v) - {"name"}) <= _RESTRICTED_VOLUMES]
    if volumes:
        messages.append(
            f"restricted volume types (volumes {_quote_names(volumes)} use restricted volume types)"
        )
    as_root = find_offenders(lambda c: not c.get("runAsNonRoot", pod_context.get("runAsNonRoot")))
    if as_root:
        messages.append(
            f"runAsNonRoot != true (pod or {_format_containers(as_root)} must set securityContext.runAsNonRoot=true)"
        )
    unconfined = find_offenders(
        lambda c: (
            (c.get("seccompProfile") or pod_context.get("seccompProfile") or {}).get("type")
            not in ("RuntimeDefault", "Localhost")
        )
    )
    if unconfined:
        messages.append(
            f"seccompProfile (pod or {_format_containers(unconfined)} must set securityContext.seccompProfile.type to "
            '"RuntimeDefault" or "Localhost")'
        )
    return messages
