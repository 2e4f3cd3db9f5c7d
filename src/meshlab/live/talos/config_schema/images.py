"""The container images that a machine config names."""

from collections.abc import Mapping
from typing import Any, NamedTuple

from meshlab.live.talos.config_layout.key_paths import write_path


class KubernetesImage(NamedTuple):
    """The machine config path of a Kubernetes component's image, and its default repository."""

    path: str
    repository: str


KUBERNETES_IMAGES: Mapping[str, KubernetesImage] = {
    "kubelet": KubernetesImage("machine.kubelet.image", "ghcr.io/siderolabs/kubelet"),
    "kube-apiserver": KubernetesImage("cluster.apiServer.image", "registry.k8s.io/kube-apiserver"),
    "kube-controller-manager": KubernetesImage(
        "cluster.controllerManager.image", "registry.k8s.io/kube-controller-manager"
    ),
    "kube-scheduler": KubernetesImage("cluster.scheduler.image", "registry.k8s.io/kube-scheduler"),
    "kube-proxy": KubernetesImage("cluster.proxy.image", "registry.k8s.io/kube-proxy"),
}
_ADDON_PATHS = {"etcd": "cluster.etcd.image", "coredns": "cluster.coreDNS.image"}
"""Images whose default is compiled into Talos."""


def get_kubernetes_image(name: str, version: str, overrides: Mapping[str, str]) -> str:
    """Return a component's image, from its repository in `overrides` (the spec's `versions.images`) or the default."""
    return f"{overrides.get(name, KUBERNETES_IMAGES[name].repository)}:{version}"


def set_images(
    document: dict[str, Any], overrides: Mapping[str, str], kubernetes_version: str, *, control_plane: bool
) -> None:
    """Write the spec's `versions.images` into a v1alpha1 document. A worker's config names only the kubelet."""
    for name, image in overrides.items():
        if name in KUBERNETES_IMAGES and (control_plane or name == "kubelet"):
            write_path(document, KUBERNETES_IMAGES[name].path, f"{image}:{kubernetes_version}")
        elif name in _ADDON_PATHS and control_plane:
            write_path(document, _ADDON_PATHS[name], image)
