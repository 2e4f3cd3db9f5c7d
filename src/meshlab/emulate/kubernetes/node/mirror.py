"""A kubelet's static pods as the API shows them: mirror pods, which come back when somebody deletes them.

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
"""An annotation: the hash of the static pod that a pod shows."""


def mirrored(pod: Object) -> str:
    """Gives the hash of the static pod that a pod shows; nothing for any other pod."""
    return str((pod["metadata"].get("annotations") or {}).get(MIRROR, ""))


async def show(client: KubeClient, node: str, static: Sequence[Object], bound: Iterable[Object]) -> None:
    """Makes the mirror pods that a node lacks, and deletes those that show what it runs no more.

    Raises
    ------
    KubeError
        The API did not do it.
    """
    pods = resource_named("pods")
    wanted = {_hash(pod): pod for pod in static}
    shown = {mirrored(pod): pod for pod in bound if mirrored(pod)}
    for pod in (pod for digest, pod in shown.items() if digest not in wanted):
        options = {"gracePeriodSeconds": 0, "preconditions": {"uid": pod["metadata"]["uid"]}}
        await client.delete(pods, meta.namespace_of(pod), meta.name_of(pod), options)
    for digest in sorted(wanted.keys() - shown.keys()):
        owner = await client.get(resource_named("nodes"), "", node, timeout_s=10.0)
        await client.create(pods, _mirror(wanted[digest], owner), timeout_s=10.0)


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
    stays = [{"operator": "Exists", "effect": "NoExecute"}]
    spec = {**pod["spec"], "nodeName": name, "tolerations": stays}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}
