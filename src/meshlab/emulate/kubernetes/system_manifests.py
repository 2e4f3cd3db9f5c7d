"""The kube-system objects that Talos creates: kube-proxy, Flannel, CoreDNS and the control-plane static pods.

Their containers run no processes. They exist to be counted, scheduled, drained and rolled out like the real ones.

Source: siderolabs/talos v1.13.9, ``controllers/k8s/internal/k8stemplates``, ``control_plane_static_pod.go`` and
``manifest_apply.go``.
"""

import asyncio
from collections.abc import Sequence
from contextlib import suppress

from meshlab.emulate.kubernetes.client.client import KubeClient, KubeError
from meshlab.emulate.kubernetes.objects.resources import RESOURCES_BY_KIND, get_resource_by_kind
from meshlab.emulate.kubernetes.objects.status import Object
from meshlab.live import yaml_text
from meshlab.live.talos.config_schema.minors import NETWORK_POLICIES_KEY
from meshlab.live.talos.config_view import ConfigView

NAMESPACE = "kube-system"
CONTROL_PLANE_PODS = {
    "kube-apiserver": "cluster.apiServer.image",
    "kube-controller-manager": "cluster.controllerManager.image",
    "kube-scheduler": "cluster.scheduler.image",
}
"""The machine config path that sets the image of each static pod."""

_RESOURCE_REQUESTS = {
    "kube-apiserver": {"cpu": "200m", "memory": "512Mi"},
    "kube-controller-manager": {"cpu": "50m", "memory": "256Mi"},
    "kube-scheduler": {"cpu": "10m", "memory": "64Mi"},
    "kube-flannel": {"cpu": "100m", "memory": "50Mi"},
    "kube-network-policies": {"cpu": "100m", "memory": "50Mi"},
    "coredns": {"cpu": "100m", "memory": "70Mi"},
}
_FLANNEL_IMAGE = "ghcr.io/siderolabs/flannel:0.28.8"
_NETWORK_POLICIES_IMAGE = "registry.k8s.io/networking/kube-network-policies:v1.1.0"
_COREDNS_IMAGE = "registry.k8s.io/coredns/coredns:v1.14.6"
_DAEMON_POD_FIELDS = {
    "hostNetwork": True,
    "tolerations": [{"operator": "Exists", "effect": effect} for effect in ("NoSchedule", "NoExecute")],
}
_RETRY_INTERVAL_S = 1.0


def get_cni_name(config: ConfigView) -> str:
    """Return the configured CNI: ``flannel``, ``custom`` or ``none``."""
    return str(config.get_value("cluster.network.cni.name") or "flannel")


def build_static_pods(config: ConfigView) -> list[Object]:
    """Build the control-plane pods that the kubelet runs without an API server."""
    return [
        {
            "metadata": {
                "name": name,
                "namespace": NAMESPACE,
                "labels": {"tier": "control-plane", "k8s-app": name, "component": name},
            },
            "spec": _build_pod_spec(name, _resolve_image(config, config_path, name), hostNetwork=True),
        }
        for name, config_path in CONTROL_PLANE_PODS.items()
    ]


def build_bootstrap_manifests(config: ConfigView) -> list[Object]:
    """Build the objects that a control-plane node creates at startup if they are missing."""
    objects: list[Object] = []
    if not config.get_value("cluster.proxy.disabled"):
        pod = _build_pod_spec(
            "kube-proxy", _resolve_image(config, "cluster.proxy.image", "kube-proxy"), **_DAEMON_POD_FIELDS
        )
        objects += _build_workload("DaemonSet", "kube-proxy", pod)
    objects += build_flannel_objects(config)
    if not config.get_value("cluster.coreDNS.disabled"):
        control_plane_toleration = {
            "key": "node-role.kubernetes.io/control-plane",
            "operator": "Exists",
            "effect": "NoSchedule",
        }
        pod = _build_pod_spec(
            "coredns",
            str(config.get_value("cluster.coreDNS.image") or _COREDNS_IMAGE),
            tolerations=[control_plane_toleration],
        )
        objects += _build_workload("Deployment", "kube-dns", pod, replicas=2)
    return [*objects, *_read_inline_manifests(config)]


def build_flannel_objects(config: ConfigView) -> list[Object]:
    """Build the objects of the manifest ``05-flannel``; none with another CNI."""
    if get_cni_name(config) != "flannel":
        return []
    pod = _build_pod_spec(
        "kube-flannel", _FLANNEL_IMAGE, **_DAEMON_POD_FIELDS, priorityClassName="system-node-critical"
    )
    extra_args = config.get_value("cluster.network.cni.flannel.extraArgs") or ()
    pod["containers"][0]["args"] = ["--ip-masq", "--kube-subnet-mgr", *extra_args]
    if config.get_value(NETWORK_POLICIES_KEY):
        pod["containers"] += _build_pod_spec("kube-network-policies", _NETWORK_POLICIES_IMAGE)["containers"]
    return _build_workload("DaemonSet", "flannel", pod)


def _read_inline_manifests(config: ConfigView) -> list[Object]:
    """Return the user's inline manifests, namespaces first. Kinds that the emulator does not serve are skipped."""
    texts = [entry.get("contents") for entry in config.get_value("cluster.inlineManifests") or ()]
    texts += [document.get("manifest") for document in config.get_documents("KubeInlineManifestConfig")]
    objects: list[Object] = []
    for text in texts:
        with suppress(ValueError):  # Talos reports the manifest in its log, and boots.
            objects += [item for item in yaml_text.load_all(str(text or "")) if isinstance(item, dict)]
    served = [item for item in objects if (item.get("apiVersion"), item.get("kind")) in RESOURCES_BY_KIND]
    return sorted(served, key=lambda item: item["kind"] != "Namespace")


def build_cni_placeholder(cni: str) -> list[Object]:
    """Build a DaemonSet that replaces the user's CNI so that nodes become Ready.

    For Cilium and Calico it also enables network policy enforcement.
    """
    image = {"cilium": "cilium/cilium", "calico": "calico/node"}.get(cni, "meshlab/cni")
    pod = _build_pod_spec("cni-placeholder", f"{image}:placeholder", **_DAEMON_POD_FIELDS)
    return _build_workload("DaemonSet", "cni-placeholder", pod)


async def create_missing_objects(client: KubeClient, objects: Sequence[Object]) -> None:
    """Create the objects, retrying until the API accepts them, then close the client. Skip existing objects."""
    try:
        for manifest in objects:
            while not await _try_create(client, manifest):  # noqa: ASYNC110 (polls the API server)
                await asyncio.sleep(_RETRY_INTERVAL_S)
    finally:
        await client.close()


async def _try_create(client: KubeClient, manifest: Object) -> bool:
    """Try to create the object and return whether it now exists or is invalid."""
    try:
        await client.create(
            get_resource_by_kind(manifest["apiVersion"], manifest["kind"]), manifest, timeout_s=10.0
        )
    except KubeError as error:
        return error.code in (400, 409, 422)
    return True


def _resolve_image(config: ConfigView, config_path: str, name: str) -> str:
    return str(config.get_value(config_path) or f"registry.k8s.io/{name}:{config.kubernetes_version}")


def _build_pod_spec(name: str, image: str, **spec_fields: object) -> Object:
    container: Object = {"name": name, "image": image}
    if name in _RESOURCE_REQUESTS:
        container["resources"] = {"requests": _RESOURCE_REQUESTS[name]}
    return {"containers": [container], "priorityClassName": "system-cluster-critical", **spec_fields}


def _build_workload(kind: str, app: str, pod: Object, **spec_fields: object) -> list[Object]:
    name = pod["containers"][0]["name"]
    labels = {"k8s-app": app}
    account = name.removeprefix("kube-") if app == "flannel" else name
    template = {"metadata": {"labels": labels}, "spec": {**pod, "serviceAccountName": account}}
    return [
        {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": account, "namespace": NAMESPACE}},
        {
            "apiVersion": "apps/v1",
            "kind": kind,
            "metadata": {"name": name, "namespace": NAMESPACE, "labels": labels},
            "spec": {"selector": {"matchLabels": labels}, "template": template, **spec_fields},
        },
    ]
