"""Mirror pods, which represent a kubelet's static pods in the API and are recreated when deleted.

Source: kubernetes v1.36, ``pkg/kubelet/pod/mirror_client.go``.
"""

import hashlib
import json
from collections.abc import Iterable, Sequence

from meshlab.emulate.kubernetes.client.client import KubeClient
from meshlab.emulate.kubernetes.objects import meta
from meshlab.emulate.kubernetes.objects.resources import get_resource
from meshlab.emulate.kubernetes.objects.status import Object

MIRROR_ANNOTATION = "kubernetes.io/config.mirror"
"""The annotation that holds the hash of the mirrored static pod."""


def get_mirror_hash(pod: Object) -> str:
    """Return the hash of the mirrored static pod, or an empty string if this is not a mirror pod."""
    return str((pod["metadata"].get("annotations") or {}).get(MIRROR_ANNOTATION, ""))


async def sync_mirror_pods(
    client: KubeClient, node: str, static_pods: Sequence[Object], bound_pods: Iterable[Object]
) -> None:
    """Create a node's missing mirror pods and delete its outdated ones.

    Raises
    ------
    KubeError
        An API request failed.
    """
    pod_resource = get_resource("pods")
    desired_pods = {_hash_pod(pod): pod for pod in static_pods}
    mirror_pods = {get_mirror_hash(pod): pod for pod in bound_pods if get_mirror_hash(pod)}
    for digest, pod in mirror_pods.items():
        if digest in desired_pods:
            continue
        options = {"gracePeriodSeconds": 0, "preconditions": {"uid": pod["metadata"]["uid"]}}
        await client.delete(pod_resource, meta.get_namespace(pod), meta.get_name(pod), options)
    for digest in sorted(desired_pods.keys() - mirror_pods.keys()):
        owner = await client.get(get_resource("nodes"), "", node, timeout_s=10.0)
        await client.create(pod_resource, _build_mirror_pod(desired_pods[digest], owner), timeout_s=10.0)


def _hash_pod(pod: Object) -> str:
    return hashlib.sha256(json.dumps(pod, sort_keys=True).encode()).hexdigest()[:32]


def _build_mirror_pod(pod: Object, node: Object) -> Object:
    name = meta.get_name(node)
    digest = _hash_pod(pod)
    owner = {
        "apiVersion": "v1",
        "kind": "Node",
        "name": name,
        "uid": node["metadata"]["uid"],
        "controller": True,
    }
    metadata = {
        **pod["metadata"],
        "name": f"{meta.get_name(pod)}-{name}",
        "annotations": {
            MIRROR_ANNOTATION: digest,
            "kubernetes.io/config.hash": digest,
            "kubernetes.io/config.source": "http",
        },
        "ownerReferences": [owner],
    }
    tolerations = [{"operator": "Exists", "effect": "NoExecute"}]
    spec = {**pod["spec"], "nodeName": name, "tolerations": tolerations}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}
