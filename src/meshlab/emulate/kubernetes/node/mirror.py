"""Mirror pods, which represent a kubelet's static pods in the API and are recreated when deleted.

Source: kubernetes v1.36, ``pkg/kubelet/pod/mirror_client.go``.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterable, Sequence

from meshlab.emulate.kubernetes.client.client import KubeClient
from meshlab.emulate.kubernetes.objects import meta
from meshlab.emulate.kubernetes.objects.resources import resource_named
from meshlab.emulate.kubernetes.objects.status import Object

MIRROR = "kubernetes.io/config.mirror"
"""The annotation that holds the hash of the mirrored static pod."""


def mirrored(pod: Object) -> str:
    """Return the hash of the mirrored static pod, or an empty string if this is not a mirror pod."""
    return str((pod["metadata"].get("annotations") or {}).get(MIRROR, ""))


async def show(client: KubeClient, node: str, static: Sequence[Object], bound: Iterable[Object]) -> None:
    """Create a node's missing mirror pods and delete its outdated ones.

    Raises
    ------
    KubeError
        An API request failed.
    """
    pods = resource_named("pods")
    desired = {_hash(pod): pod for pod in static}
    existing = {mirrored(pod): pod for pod in bound if mirrored(pod)}
    for digest, pod in existing.items():
        if digest in desired:
            continue
        options = {"gracePeriodSeconds": 0, "preconditions": {"uid": pod["metadata"]["uid"]}}
        await client.delete(pods, meta.namespace_of(pod), meta.name_of(pod), options)
    for digest in sorted(desired.keys() - existing.keys()):
        owner = await client.get(resource_named("nodes"), "", node, timeout_s=10.0)
        await client.create(pods, _mirror(desired[digest], owner), timeout_s=10.0)


def _hash(pod: Object) -> str:
    return hashlib.sha256(json.dumps(pod, sort_keys=True).encode()).hexdigest()[:32]


def _mirror(pod: Object, node: Object) -> Object:
    name = meta.name_of(node)
    digest = _hash(pod)
    owner = {
        "apiVersion": "v1",
        "kind": "Node",
        "name": name,
        "uid": node["metadata"]["uid"],
        "controller": True,
    }
    metadata = {
        **pod["metadata"],
        "name": f"{meta.name_of(pod)}-{name}",
        "annotations": {
            MIRROR: digest,
            "kubernetes.io/config.hash": digest,
            "kubernetes.io/config.source": "http",
        },
        "ownerReferences": [owner],
    }
    tolerations = [{"operator": "Exists", "effect": "NoExecute"}]
    spec = {**pod["spec"], "nodeName": name, "tolerations": tolerations}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}
