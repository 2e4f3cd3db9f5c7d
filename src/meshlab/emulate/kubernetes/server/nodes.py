"""What a kubelet may ask for: what is its own, and what the pods on its node name.

Source: kubernetes v1.36, ``plugin/pkg/auth/authorizer/node`` and ``plugin/pkg/admission/noderestriction``. Stricter: of
the kinds that they allow, only those are here that the stand-in's kubelet asks for.
"""

from __future__ import annotations

import json
from dataclasses import replace
from typing import TYPE_CHECKING

from meshlab.emulate.kubernetes.objects.resources import resource_named

if TYPE_CHECKING:
    from meshlab.emulate.kubernetes.server.identity import Attributes
    from meshlab.emulate.kubernetes.storage.registry import Registry

GROUP = "system:nodes"
_MADE = ("events", "pods", "nodes", "leases")
"""Whose they may be is seen as they are admitted."""
_OWN = {
    "nodes": ("get", "update", "patch"),
    "nodes/status": ("update", "patch"),
    "leases": ("get", "update", "patch"),
}
_OF_ITS_PODS = {
    "pods": ("get", "delete"),
    "pods/status": ("update", "patch"),
    "secrets": ("get",),
    "configmaps": ("get",),
    "persistentvolumeclaims": ("get",),
    "serviceaccounts/token": ("create",),
}


async def may(user: str, what: Attributes, registry: Registry) -> bool:
    """Whether a kubelet, ``system:node:NAME``, may do something."""
    node = user.removeprefix("system:node:")
    if what.resource == "leases" and what.namespace != "kube-node-lease":
        return False
    if what.resource in _MADE and what.verb == "create":
        return True
    if what.resource == "events":
        return what.verb in ("update", "patch")
    if what.resource == "pods" and what.verb in ("list", "watch"):
        return f"spec.nodeName={node}" in what.selector.split(",")
    if what.resource == "persistentvolumes" and what.verb == "get":
        claim = (await registry.get(resource_named(what.resource), "", what.name))["spec"].get("claimRef")
        if not claim:
            return False
        what = replace(
            what, resource="persistentvolumeclaims", namespace=claim["namespace"], name=claim["name"]
        )
    if what.verb in _OWN.get(what.resource, ()):
        return what.name == node
    if what.verb not in _OF_ITS_PODS.get(what.resource, ()):
        return False
    pods = (await registry.list(resource_named("pods"), what.namespace, lambda _: True))["items"]
    if what.resource.startswith("pods"):  # of a pod that is gone, that is said
        return all(
            one["spec"].get("nodeName") == node for one in pods if one["metadata"]["name"] == what.name
        )
    its = (json.dumps(one["spec"]) for one in pods if one["spec"].get("nodeName") == node)
    return any(json.dumps(what.name) in spec for spec in its)
