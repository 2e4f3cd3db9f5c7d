"""Generate a machine config as ``talosctl gen config`` does for the cluster's Talos minor version."""

from collections.abc import Sequence
from functools import reduce
from typing import Any
from urllib.parse import urlsplit

from meshlab.live import yaml_text
from meshlab.live.secret import Secret
from meshlab.live.talos.config_layout.folding import list_replacing_kinds
from meshlab.live.talos.config_schema.documents import split_v1alpha1
from meshlab.live.talos.config_schema.images import set_images
from meshlab.live.talos.config_schema.minors import get_default_installer, get_minor
from meshlab.live.talos.patch import apply_patch_document, parse_documents
from meshlab.live.talos.secrets_bundle import RotatableCA, SecretsBundle, encode, encode_pair
from meshlab.live.talos.settings import ClusterSettings, KubeSpanSettings, NodeSettings, UserVolume

EXCLUDE_FROM_LOAD_BALANCERS = "node.kubernetes.io/exclude-from-external-load-balancers"
KUBEPRISM_PORT = 7445
_CRITICAL_PODS_GRACE_S = 10
"""The part of the kubelet's ``shutdownGracePeriod`` that Talos reserves for critical pods."""

Document = dict[str, Any]


def generate_machine_config(
    bundle: SecretsBundle, cluster: ClusterSettings, node: NodeSettings, patches: Sequence[str] = ()
) -> Secret[str]:
    """Generate and validate the multi-document config of one machine, with `patches` applied in order.

    Only a control-plane node's config contains CA keys and etcd settings.

    Raises
    ------
    meshlab.live.talos.config_schema.validation.ConfigError
        A setting makes the config invalid.
    meshlab.live.talos.config_schema.minors.UnknownTalos
        The Talos version is unsupported.
    """
    patch_documents = [document for patch in patches for document in parse_documents(patch, "patch")]
    documents = build_patch_base(bundle, cluster, node, patch_documents)
    for document in patch_documents:
        documents = apply_patch_document(documents, document)
    validate_known_documents(documents, cluster.talos_version)
    return Secret(
        yaml_text.dump_all(documents), name=f"machine configuration of {node.hostname or node.role}"
    )


def build_patch_base(
    bundle: SecretsBundle, cluster: ClusterSettings, node: NodeSettings, patch_documents: Sequence[Document]
) -> list[Document]:
    """Return a machine's documents before patching. A setting has the Talos 1.14 layout if a patch uses it."""
    documents = build_documents(bundle, cluster, node)
    flannel = build_flannel_patch(cluster) if node.role == "controlplane" else []
    kinds = (
        list_replacing_kinds([*flannel, *patch_documents])
        - get_minor(cluster.talos_version).unsupported_documents
    )
    return reduce(apply_patch_document, flannel, split_v1alpha1(documents, kinds) if kinds else documents)


def build_flannel_patch(cluster: ClusterSettings) -> list[Document]:
    """Return the control plane's patch for flannel's MTU, which has no v1alpha1 field."""
    return (
        [_build_document("KubeFlannelCNIConfig", backendMTU=cluster.flannel_mtu)]
        if cluster.flannel_mtu
        else []
    )


def validate_known_documents(documents: Sequence[Document], version: str, *, installs: bool = True) -> None:
    """Raise `ConfigError` for an invalid config. Documents of a kind that meshlab does not know are left to Talos.

    Only a config that `installs` Talos needs an install disk.
    """
    from meshlab.live.talos.config_schema.validation import is_known_kind, validate

    known = [document for document in documents if "kind" not in document or is_known_kind(document["kind"])]
    validate(yaml_text.dump_all(known), mode="metal" if installs else "cloud", version=version)


def build_documents(bundle: SecretsBundle, cluster: ClusterSettings, node: NodeSettings) -> list[Document]:
    """Return a machine's config documents as plain data, with unmasked secrets."""
    v1alpha1_document: Document = {
        "version": "v1alpha1",
        "debug": False,
        "persist": True,
        "machine": _build_machine_section(bundle, cluster, node),
        "cluster": _build_cluster_section(bundle, cluster, node),
    }
    set_images(
        v1alpha1_document,
        cluster.images,
        cluster.kubernetes_version,
        control_plane=node.role == "controlplane",
    )
    if cluster.kubespan is not None and not get_minor(cluster.talos_version).has_kubespan_document:
        v1alpha1_document["machine"]["network"]["kubespan"] = build_kubespan_config(cluster.kubespan)
    return [v1alpha1_document, *build_shared_documents(cluster), *build_node_documents(node)]


def build_shared_documents(cluster: ClusterSettings) -> list[Document]:
    """Return the cluster-wide extra documents: ``KubeSpanConfig``, if this Talos version has it."""
    if cluster.kubespan is None or not get_minor(cluster.talos_version).has_kubespan_document:
        return []
    return [_build_document("KubeSpanConfig", **build_kubespan_config(cluster.kubespan))]


def build_node_documents(node: NodeSettings) -> list[Document]:
    """Return a node's extra documents, such as its hostname, volumes and endpoints."""
    hostname = {"auto": "stable"} if node.hostname is None else {"auto": "off", "hostname": node.hostname}
    documents = [_build_document("HostnameConfig", **hostname)]
    if node.extra_announced_endpoints:
        endpoints = list(node.extra_announced_endpoints)
        documents.append(_build_document("KubeSpanEndpointsConfig", extraAnnouncedEndpoints=endpoints))
    documents += [_build_user_volume(volume) for volume in node.user_volumes]
    return [*documents, *(dict(document) for document in (*node.extra_documents, *node.firewall))]


def _build_document(kind: str, **content: Any) -> Document:
    return {"apiVersion": "v1alpha1", "kind": kind, **content}


def _build_machine_section(bundle: SecretsBundle, cluster: ClusterSettings, node: NodeSettings) -> Document:
    is_control_plane = node.role == "controlplane"
    labels = {EXCLUDE_FROM_LOAD_BALANCERS: ""} if is_control_plane else {}
    machine: Document = {
        "type": node.role,
        "token": bundle.machine_token.reveal(),
        "ca": encode_pair(bundle.os) if is_control_plane else {"crt": encode(bundle.os.certificate)},
        "certSANs": list(node.cert_sans),
        "kubelet": {
            "image": f"ghcr.io/siderolabs/kubelet:{cluster.kubernetes_version}",
            "defaultRuntimeSeccompProfileEnabled": True,
            "disableManifestsDirectory": True,
        },
        "network": {},
        "install": {
            "disk": node.install_disk,
            "image": node.install_image or get_default_installer(cluster.talos_version),
            "wipe": False,
            "grubUseUKICmdline": True,
        },
        "features": {
            "rbac": True,
            "apidCheckExtKeyUsage": True,
            "diskQuotaSupport": True,
            "kubePrism": {"enabled": True, "port": KUBEPRISM_PORT},
            "hostDNS": {"enabled": True, "forwardKubeDNSToHost": True},
        },
    }
    machine |= build_accepted_cas(bundle, "os")
    if cluster.time_servers:
        machine["time"] = {"servers": list(cluster.time_servers)}
    if node.sysctls:
        machine["sysctls"] = dict(node.sysctls)
    if labels or node.labels:
        machine["nodeLabels"] = labels | dict(node.labels)
    if node.annotations:
        machine["nodeAnnotations"] = dict(node.annotations)
    node_config = build_node_config(node)
    return machine | node_config | {"kubelet": machine["kubelet"] | node_config.get("kubelet", {})}


def build_node_config(node: NodeSettings) -> Document:
    """Return the ``machine`` keys that set a node's taints and its shutdown grace period."""
    config = _build_taint_config(node)
    if node.shutdown_grace_s:
        kubelet = config.setdefault("kubelet", {}).setdefault("extraConfig", {})
        kubelet["shutdownGracePeriod"] = f"{node.shutdown_grace_s + _CRITICAL_PODS_GRACE_S}s"
    return config


def _build_taint_config(node: NodeSettings) -> Document:
    """Return the ``machine`` keys that set a node's taints.

    A worker can set its taints only when it registers, because of the NodeRestriction admission plugin.
    """
    taints = []
    for taint in node.taints:
        name, _, effect = taint.rpartition(":")
        key, _, value = name.partition("=")
        taints.append({"key": key, "value": value, "effect": effect})
    if not taints:
        return {}
    if node.role == "worker":
        return {"kubelet": {"extraConfig": {"registerWithTaints": taints}}}
    return {"nodeTaints": {entry["key"]: f"{entry['value']}:{entry['effect']}" for entry in taints}}


def _build_cluster_section(bundle: SecretsBundle, cluster: ClusterSettings, node: NodeSettings) -> Document:
    is_control_plane = node.role == "controlplane"
    service: Document = {"endpoint": cluster.discovery_endpoint} if cluster.discovery_endpoint else {}
    common_settings: Document = {
        "id": bundle.cluster_id,
        "secret": bundle.cluster_secret.reveal(),
        "controlPlane": {"endpoint": cluster.endpoint},
        "clusterName": cluster.name,
        "network": {
            "cni": cluster.pod_network,
            "dnsDomain": cluster.dns_domain,
            "podSubnets": list(cluster.pod_subnets),
            "serviceSubnets": list(cluster.service_subnets),
        },
        "token": bundle.bootstrap_token.reveal(),
        "ca": encode_pair(bundle.kubernetes)
        if is_control_plane
        else {"crt": encode(bundle.kubernetes.certificate)},
        "discovery": {
            "enabled": cluster.discovery,
            "registries": {"kubernetes": {"disabled": True}, "service": service},
        },
        **build_accepted_cas(bundle, "kubernetes"),
    }
    if not is_control_plane:
        return common_settings
    host = urlsplit(cluster.endpoint).hostname
    version = cluster.kubernetes_version
    return common_settings | {
        "secretboxEncryptionSecret": bundle.secretbox_secret.reveal(),
        "aggregatorCA": encode_pair(bundle.aggregator),
        "serviceAccount": {"key": encode(bundle.service_account_key)},
        "apiServer": {
            "image": f"registry.k8s.io/kube-apiserver:{version}",
            "certSANs": list(dict.fromkeys([*([host] if host else []), *cluster.api_cert_sans])),
            "disablePodSecurityPolicy": True,
            "admissionControl": [_build_pod_security_config()],
            "auditPolicy": {
                "apiVersion": "audit.k8s.io/v1",
                "kind": "Policy",
                "rules": [{"level": "Metadata"}],
            },
        },
        "controllerManager": {"image": f"registry.k8s.io/kube-controller-manager:{version}"},
        "proxy": {"image": f"registry.k8s.io/kube-proxy:{version}"},
        "scheduler": {"image": f"registry.k8s.io/kube-scheduler:{version}"},
        "etcd": {"ca": encode_pair(bundle.etcd), **build_etcd_config(cluster, node)},
        "allowSchedulingOnControlPlanes": cluster.allow_scheduling_on_control_planes,
    }


def build_accepted_cas(bundle: SecretsBundle, ca_name: RotatableCA) -> Document:
    """Return the ``acceptedCAs`` entry during a CA rotation, and otherwise an empty dict."""
    secondary = bundle.secondary_cas.get(ca_name)
    return {"acceptedCAs": [{"crt": encode(secondary.authority.certificate)}]} if secondary else {}


def build_etcd_config(cluster: ClusterSettings, node: NodeSettings | None = None) -> Document:
    """Return the user's etcd flags, with those of a node, and the advertised subnets."""
    content: Document = {}
    if flags := {**cluster.etcd_extra_args, **(node.etcd_extra_args if node else {})}:
        content["extraArgs"] = flags
    if cluster.etcd_advertised_subnets:
        content["advertisedSubnets"] = list(cluster.etcd_advertised_subnets)
    return content


def _build_pod_security_config() -> Document:
    return {
        "name": "PodSecurity",
        "configuration": {
            "apiVersion": "pod-security.admission.config.k8s.io/v1alpha1",
            "kind": "PodSecurityConfiguration",
            "defaults": {
                "enforce": "baseline",
                "enforce-version": "latest",
                "audit": "restricted",
                "audit-version": "latest",
                "warn": "restricted",
                "warn-version": "latest",
            },
            "exemptions": {"namespaces": ["kube-system"], "runtimeClasses": [], "usernames": []},
        },
    }


def build_kubespan_config(settings: KubeSpanSettings) -> Document:
    """Convert KubeSpan settings to machine config keys."""
    content: Document = {"enabled": True}
    if settings.advertise_kubernetes_networks:
        content["advertiseKubernetesNetworks"] = True
    if settings.allow_down_peer_bypass:
        content["allowDownPeerBypass"] = True
    if settings.harvest_extra_endpoints:
        content["harvestExtraEndpoints"] = True
    if settings.mtu is not None:
        content["mtu"] = settings.mtu
    filters: Document = {}
    if settings.endpoint_filters:
        filters["endpoints"] = list(settings.endpoint_filters)
    if settings.exclude_advertised_networks:
        filters["excludeAdvertisedNetworks"] = list(settings.exclude_advertised_networks)
    if filters:
        content["filters"] = filters
    return content


def _build_user_volume(volume: UserVolume) -> Document:
    provisioning: Document = {"diskSelector": {"match": volume.disk_match}}
    for key, value in (("grow", volume.grow), ("minSize", volume.min_size), ("maxSize", volume.max_size)):
        if value is not None:
            provisioning[key] = value
    document = _build_document(
        "UserVolumeConfig",
        name=volume.name,
        provisioning=provisioning,
        filesystem={"type": volume.filesystem},
    )
    if volume.kms_endpoint:
        kms_key = {"slot": 0, "kms": {"endpoint": volume.kms_endpoint}}
        document["encryption"] = {"provider": "luks2", "keys": [kms_key]}
    return document
