"""The permissions that steps need: AWS IAM actions, Kubernetes RBAC verbs and Vault capabilities."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any, Literal


@dataclass(frozen=True, order=True)
class Permission:
    """One permission in AWS, Kubernetes or Vault.

    Parameters
    ----------
    verb
        The IAM action, RBAC verb or Vault capability.
    resource
        The resource in kubectl notation (``statefulsets.apps``, ``pods/exec``), or the Vault path.
    namespace, name
        Restrict a Kubernetes permission. Empty means any.
    """

    system: Literal["aws", "kubernetes", "vault"]
    verb: str
    resource: str = ""
    namespace: str = ""
    name: str = ""


def allow_kubernetes(verbs: str, resource: str, namespace: str = "", *names: str) -> set[Permission]:
    """Return permissions for space-separated `verbs` on the named objects, or on all objects if none is named."""
    return {
        Permission("kubernetes", verb, resource, namespace, name)
        for verb in verbs.split()
        for name in names or ("",)
    }


def allow_manifest(verbs: str, manifest: Mapping[str, Any]) -> set[Permission]:
    """Return permissions for `verbs` on a manifest's object, which must be of a built-in kind."""
    metadata = manifest["metadata"]
    resource = get_resource_name(manifest["kind"], manifest["apiVersion"].rpartition("/")[0])
    return allow_kubernetes(verbs, resource, metadata.get("namespace", ""), metadata["name"])


def get_resource_name(kind: str, group: str) -> str:
    """Return the resource name of a kind, such as ``networkpolicies.networking.k8s.io`` for ``NetworkPolicy``."""
    singular = kind.lower()
    if singular.endswith("y"):
        plural = f"{singular[:-1]}ies"
    elif singular.endswith("s"):
        plural = f"{singular}es"
    else:
        plural = f"{singular}s"
    return f"{plural}.{group}" if group else plural


def allow_pod_streams(
    subresource: Literal["exec", "portforward"], namespace: str, pods: Iterable[str]
) -> set[Permission]:
    """Return the permissions for a WebSocket to these pods: `get`, and since Kubernetes 1.35 also `create`."""
    return {
        permission
        for pod in pods
        for permission in allow_kubernetes("get create", f"pods/{subresource}", namespace, pod)
    }


def allow_vault(capabilities: str, *paths: str) -> set[Permission]:
    """Return permissions for space-separated `capabilities` (``"read sudo"``) on each path."""
    return {Permission("vault", capability, path) for capability in capabilities.split() for path in paths}


def format_permissions(permissions: Iterable[Permission]) -> list[str]:
    """Format permissions as grouped lines, such as ``kubernetes: get, patch on nodes worker-1``."""
    verbs: dict[tuple[str, str, str, str], list[str]] = {}
    for permission in sorted(set(permissions)):
        verbs.setdefault(
            (permission.system, permission.resource, permission.namespace, permission.name), []
        ).append(permission.verb)
    names: dict[tuple[str, str, str, str], list[str]] = {}
    for (system, resource, namespace, name), shared_verbs in sorted(verbs.items()):
        names.setdefault((system, resource, namespace, ", ".join(shared_verbs)), []).append(name)
    lines = []
    for (system, resource, namespace, verb_list), object_names in names.items():
        line = f"{system}: {verb_list}"
        if resource:
            line += f" on {resource}"
        if all(object_names):
            line += f" {', '.join(object_names)}"
        if namespace:
            line += f" in {namespace}"
        lines.append(line)
    return lines


DATA_READ_PERMISSIONS = {
    permission
    for resource in ("nodes", "pods", "persistentvolumes", "deployments.apps", "replicas.longhorn.io")
    for permission in allow_kubernetes("list", resource)
}
"""What the data guard reads before a wipe."""
