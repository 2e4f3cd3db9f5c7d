"""The documents of Talos 1.14 that replace v1alpha1 fields: conversion, validation, reading and editing."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from fakes.talos_site import shared_bundle
from meshlab.live import yaml_text
from meshlab.live.secret import Secret
from meshlab.live.talos.config_layout.folding import CONTROL_PLANE_ROLE, REPLACED_FIELDS, list_replacing_kinds
from meshlab.live.talos.config_schema.documents import (
    OMNI_KINDS,
    adapt_cluster_patches,
    adapt_patch,
    split_kubernetes_cas,
    split_v1alpha1,
)
from meshlab.live.talos.config_schema.images import KUBERNETES_IMAGES
from meshlab.live.talos.config_schema.minors import MINORS, get_bundled_tags, get_default_installer
from meshlab.live.talos.config_schema.validation import ConfigError, validate
from meshlab.live.talos.config_text import with_entries, with_scalar
from meshlab.live.talos.config_view import ConfigView
from meshlab.live.talos.machine_config import build_documents
from meshlab.live.talos.patch import apply_patches
from meshlab.live.talos.secrets_bundle import SecretsBundle, UnsupportedConfiguration, advance_rotation
from meshlab.live.talos.settings import ClusterSettings, NodeSettings
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.systems.secret_store.ca_rotation import build_ca_config, extract_cas
from meshlab.provision.systems.talos.versions import describe_implicit_upgrades
from meshlab.review.compatibility import find_compatibility_range, load_compatibility_ranges

VERSION = "v1.14.1"
CLUSTER = ClusterSettings(
    "lab",
    "https://10.0.0.11:6443",
    talos_version=VERSION,
    kubernetes_version="v1.36.3",
    flannel_policies=True,
)
ROLES = ("controlplane", "worker")
SETTINGS = (
    *(image.path for image in KUBERNETES_IMAGES.values()),
    "cluster.aggregatorCA",
    "cluster.allowSchedulingOnControlPlanes",
    "cluster.apiServer.certSANs",
    "cluster.ca",
    "cluster.clusterName",
    "cluster.controlPlane.endpoint",
    "cluster.discovery.enabled",
    "cluster.id",
    "cluster.network.podSubnets",
    "cluster.secret",
    "cluster.secretboxEncryptionSecret",
    "cluster.serviceAccount",
    "machine.features.hostDNS",
    "machine.features.kubePrism",
    "machine.install.disk",
    "machine.install.image",
    "machine.kubelet.extraConfig",
    "machine.nodeLabels",
)


def build_v1alpha1(role: Any, cluster: ClusterSettings = CLUSTER) -> list[Any]:
    node = NodeSettings(role, "node-1", "/dev/sda", labels={"disk": "ssd"}, taints=("gpu=yes:NoSchedule",))
    return build_documents(shared_bundle(), cluster, node)


def build_native(role: str, kinds: Any = REPLACED_FIELDS) -> Secret[str]:
    """Return a config in the layout that talosctl 1.14 generates."""
    return Secret(yaml_text.dump_all(split_v1alpha1(build_v1alpha1(role), kinds)), name="config")


def add_document(documents: list[Any], kind: str, **content: Any) -> str:
    return yaml_text.dump_all([*documents, {"apiVersion": "v1alpha1", "kind": kind, **content}])


def test_every_supported_minor_is_in_the_version_table() -> None:
    supported = find_compatibility_range("meshlab", "talos")
    assert supported and (supported.lowest, supported.highest) == (min(MINORS), max(MINORS))
    rows = {(row.subject, row.version, row.dependency) for row in load_compatibility_ranges()}
    for number, minor in MINORS.items():
        assert {
            ("talos", number, "kubernetes"),
            ("talos", number, "own etcd"),
            ("published", number, "talos"),
        } <= rows
        assert minor.bundled_tags


def test_the_installer_comes_from_image_factory_since_1_14() -> None:
    assert get_default_installer("v1.13.9") == "ghcr.io/siderolabs/installer:v1.13.9"
    assert get_default_installer(VERSION).startswith("factory.talos.dev/metal-installer/")


@pytest.mark.parametrize("version", ["v1.14.0", "v1.15.1", "v1.14", ""])
def test_bundled_tags_are_not_guessed(version: str) -> None:
    assert not get_bundled_tags(version)


@pytest.mark.parametrize("role", ROLES)
@pytest.mark.parametrize(
    "kinds", [*([kind] for kind in REPLACED_FIELDS), list(REPLACED_FIELDS)], ids="+".join
)
def test_settings_are_the_same_in_both_layouts(role: str, kinds: list[str]) -> None:
    before = ConfigView(build_v1alpha1(role))
    after = validate(build_native(role, kinds), version=VERSION)
    assert [path for path in SETTINGS if after.get_value(path) != before.get_value(path)] == []


def test_a_control_plane_gets_what_v1alpha1_implies() -> None:
    view = validate(build_native("controlplane"), version=VERSION)
    node = view.document("KubeNodeConfig")
    assert (
        node and CONTROL_PLANE_ROLE in node["labels"] and node["taints"][CONTROL_PLANE_ROLE] == "NoSchedule"
    )
    assert [document["type"] for document in view.get_documents("KubeAuthorizerConfig")] == ["Node", "RBAC"]
    assert view.document("KubeAuthenticationConfig")
    assert view.get_value("cluster.network.cni") == CLUSTER.pod_network


@pytest.mark.parametrize(
    ("role", "kind", "content", "problem"),
    [
        ("controlplane", "KubeProxyConfig", {"enabled": False}, "cluster.proxy is there too"),
        ("controlplane", "KubeClusterConfig", {"clusterName": "lab"}, "cluster.serviceAccount is there too"),
        ("worker", "KubeNodeConfig", {}, "machine.nodeLabels is there too"),
        ("worker", "KubeProxyConfig", {"enabled": False}, "only on a control plane"),
        ("worker", "ResolverConfig", {"hostDNS": {"enabled": True}}, "hostDNS is there too"),
        ("worker", "SecurityProfileConfig", {"isolation": True}, "unknown key"),
    ],
)
def test_documents_that_talos_rejects(role: str, kind: str, content: dict[str, Any], problem: str) -> None:
    with pytest.raises(ConfigError, match=problem):
        validate(add_document(build_v1alpha1(role), kind, **content), version=VERSION)


@pytest.mark.parametrize(
    ("kind", "content"),
    [
        ("SecurityProfileConfig", {"workloadIsolation": True}),
        ("VolumeConfig", {"name": "KUBELET", "provisioning": {"maxSize": "20GB"}}),
        ("VolumeConfig", {"name": "EPHEMERAL", "trim": {"enabled": True}}),
    ],
)
def test_additions_of_1_14_are_rejected_by_1_13(kind: str, content: dict[str, Any]) -> None:
    text = add_document(build_v1alpha1("worker"), kind, **content)
    validate(text, version=VERSION)
    with pytest.raises(ConfigError):
        validate(text, version="v1.13.9")


def test_a_resolver_patch_moves_host_dns_only_if_it_sets_it() -> None:
    assert not list_replacing_kinds([{"kind": "ResolverConfig", "nameservers": []}, {"machine": {}}, None])
    assert list_replacing_kinds([{"kind": "ResolverConfig", "hostDNS": {"enabled": True}}])


def test_secrets_are_imported_from_the_documents() -> None:
    assert (
        SecretsBundle.from_configuration(build_native("controlplane")).to_yaml() == shared_bundle().to_yaml()
    )


def test_another_encryption_provider_is_not_blamed_on_the_role() -> None:
    text = build_native("controlplane").reveal().replace("secretbox:", "kms:")
    with pytest.raises(UnsupportedConfiguration, match="secretbox"):
        SecretsBundle.from_configuration(Secret(text, name="config"))


@pytest.mark.parametrize(
    "path", ["machine.install.image", *(image.path for image in KUBERNETES_IMAGES.values())]
)
def test_an_upgrade_edits_the_image_in_its_document(path: str) -> None:
    edited = with_scalar(build_native("controlplane"), path, "mirror.example/image:v1.37.3")
    assert validate(edited, version=VERSION).get_value(path) == "mirror.example/image:v1.37.3"


@pytest.mark.parametrize("role", ROLES)
def test_a_rotation_edits_the_ca_document(role: str) -> None:
    bundle = advance_rotation(shared_bundle(), "kubernetes", "accepted")
    desired = build_ca_config(bundle, "kubernetes", with_key=role == "controlplane")
    edited = with_entries(build_native(role), "", split_kubernetes_cas(desired), kind="KubeAPIServerCAConfig")
    assert extract_cas(validate(edited, version=VERSION).main["cluster"]) == extract_cas(desired)


def test_apply_does_not_upgrade_kubernetes_through_a_document() -> None:
    assert list(describe_implicit_upgrades([FieldDiff("KubeletConfig:image", "k:v1.36.3", "k:v1.37.3")]))


@pytest.mark.parametrize("role", ROLES)
def test_omni_patches_follow_the_initial_version(role: str) -> None:
    network = {"cni": {"name": "none"}, "podSubnets": ["10.128.0.0/16"]}
    shared = [{"cluster": {"network": network, "proxy": {"disabled": True}}}]
    control_plane = [
        {"cluster": {"allowSchedulingOnControlPlanes": True, "apiServer": {"certSANs": ["api"]}}}
    ]
    machine = [{"machine": {"nodeLabels": {"rack": "a"}}}]
    assert adapt_cluster_patches(shared, control_plane, "1.13.9") == (shared, control_plane)

    for_all, for_control_plane = adapt_cluster_patches(shared, control_plane, "1.14.1")
    patches = [
        for_all,
        *([for_control_plane] if role == "controlplane" else []),
        adapt_patch(machine, "1.14.1"),
    ]
    base = split_v1alpha1(build_v1alpha1(role, replace(CLUSTER, flannel_policies=False)), OMNI_KINDS)
    patched = apply_patches(yaml_text.dump_all(base), [yaml_text.dump_all(patch) for patch in patches])

    view = validate(patched, version=VERSION)
    assert view.get_value("cluster.network.podSubnets") == ["10.128.0.0/16"]
    assert view.get_value("cluster.network.cni.name") == "none"
    assert view.get_value("machine.nodeLabels")["rack"] == "a"
    if role == "controlplane":
        assert view.get_value("cluster.proxy.disabled") and view.get_value(
            "cluster.allowSchedulingOnControlPlanes"
        )
        assert "api" in view.get_value("cluster.apiServer.certSANs")
