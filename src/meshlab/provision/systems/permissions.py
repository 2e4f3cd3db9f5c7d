"""What a step's credentials must be allowed: an action of AWS, a verb on a resource of Kubernetes, a path of Vault."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any, Literal


@dataclass(frozen=True, order=True)
class Right:
    """One thing that may be done.

    Parameters
    ----------
    verb
        IAM's action, RBAC's verb, or Vault's capability.
    on
        The resource as kubectl writes it (``statefulsets.apps``, ``pods/exec``), or Vault's path.
    namespace, name
        Of Kubernetes' objects; empty: any.
    """

    system: Literal["aws", "kubernetes", "vault"]
    verb: str
    on: str = ""
    namespace: str = ""
    name: str = ""


def on_kubernetes(verbs: str, resource: str, namespace: str = "", *names: str) -> set[Right]:
    """Gives some verbs (``"get patch"``) on the objects of these names; on all where none is named."""
    return {
        Right("kubernetes", verb, resource, namespace, name)
        for verb in verbs.split()
        for name in names or ("",)
    }


def on_object(verbs: str, manifest: Mapping[str, Any]) -> set[Right]:
    """Gives some verbs on the object of a manifest, whose kind is one of Kubernetes' own."""
    own = manifest["metadata"]
    resource = resource_of(manifest["kind"], manifest["apiVersion"].rpartition("/")[0])
    return on_kubernetes(verbs, resource, own.get("namespace", ""), own["name"])


def resource_of(kind: str, group: str) -> str:
    """Gives a kind's resource: ``NetworkPolicy`` is ``networkpolicies.networking.k8s.io``."""
    one = kind.lower()
    plural = f"{one[:-1]}ies" if one.endswith("y") else f"{one}es" if one.endswith("s") else f"{one}s"
    return f"{plural}.{group}" if group else plural


def into_pods(how: Literal["exec", "portforward"], namespace: str, pods: Iterable[str]) -> set[Right]:
    """Gives what a websocket into pods takes: it is a GET, and since Kubernetes 1.35 takes `create` as well."""
    return {one for pod in pods for one in on_kubernetes("get create", f"pods/{how}", namespace, pod)}


def on_vault(capabilities: str, *paths: str) -> set[Right]:
    """Gives some capabilities (``"read sudo"``) on each of these paths."""
    return {Right("vault", one, path) for one in capabilities.split() for path in paths}


def told(rights: Iterable[Right]) -> list[str]:
    """Gives rights for people, a line for each kind of thing: ``kubernetes: get, patch on nodes worker-1``."""
    verbs: dict[tuple[str, str, str, str], list[str]] = {}
    for one in sorted(set(rights)):
        verbs.setdefault((one.system, one.on, one.namespace, one.name), []).append(one.verb)
    names: dict[tuple[str, str, str, str], list[str]] = {}
    for (system, on, namespace, name), same in sorted(verbs.items()):
        names.setdefault((system, on, namespace, ", ".join(same)), []).append(name)
    return [
        f"{system}: {same}"
        + (f" on {on}" if on else "")
        + (f" {', '.join(named)}" if all(named) else "")
        + (f" in {namespace}" if namespace else "")
        for (system, on, namespace, same), named in names.items()
    ]
