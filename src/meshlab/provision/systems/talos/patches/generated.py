"""Express meshlab's own settings as config patches, for Omni and for ``talosctl gen config``."""

from meshlab.live.talos.config_schema.images import set_images
from meshlab.live.talos.config_schema.minors import get_minor
from meshlab.live.talos.machine_config import (
    build_etcd_config,
    build_kubespan_config,
    build_node_config,
    build_node_documents,
    build_shared_documents,
)
from meshlab.live.talos.patch import Document
from meshlab.live.talos.settings import ClusterSettings, NodeSettings


def build_cluster_patch(cluster: ClusterSettings) -> list[Document]:
    """Return the config documents that apply to every machine."""
    service = {"endpoint": cluster.discovery_endpoint} if cluster.discovery_endpoint else {}
    machine: Document = {}
    if cluster.kubespan is not None and not get_minor(cluster.talos_version).has_kubespan_document:
        machine["network"] = {"kubespan": build_kubespan_config(cluster.kubespan)}
    if cluster.time_servers:
        machine["time"] = {"servers": list(cluster.time_servers)}
    main_document = ({"machine": machine} if machine else {}) | {
        "cluster": {
            "network": {
                "cni": cluster.pod_network,
                "podSubnets": list(cluster.pod_subnets),
                "serviceSubnets": list(cluster.service_subnets),
            },
            "discovery": {"enabled": cluster.discovery, "registries": {"service": service}},
        }
    }
    return [main_document, *build_shared_documents(cluster)]


def build_control_plane_patch(cluster: ClusterSettings) -> list[Document]:
    """Return the user's control-plane settings, if any. Workers would reject them."""
    content: Document = {}
    if etcd := build_etcd_config(cluster):
        content["etcd"] = etcd
    if cluster.api_cert_sans:
        content["apiServer"] = {"certSANs": list(cluster.api_cert_sans)}
    if cluster.allow_scheduling_on_control_planes:
        content["allowSchedulingOnControlPlanes"] = True
    main_document: Document = {"cluster": content} if content else {}
    set_images(main_document, cluster.images, cluster.kubernetes_version, control_plane=True)
    return [main_document] if main_document else []


def build_machine_patch(node: NodeSettings) -> list[Document]:
    """Return the config documents that are specific to one machine."""
    machine: Document = {"nodeLabels": dict(node.labels), **build_node_config(node)}
    if node.sysctls:
        machine["sysctls"] = dict(node.sysctls)
    etcd = {"cluster": {"etcd": {"extraArgs": dict(node.etcd_extra_args)}}} if node.etcd_extra_args else {}
    return [{"machine": machine} | etcd, *build_node_documents(node)]
