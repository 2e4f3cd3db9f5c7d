"""Patches are judged by the config that the machine gets: meshlab's, or Omni's in either layout."""

from __future__ import annotations

import re
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from fakes.talos_site import shared_bundle
from meshlab.emulate.omni.clusters.cluster import _render_config
from meshlab.live import yaml_text
from meshlab.live.talos.config_schema.validation import ConfigError, validate
from meshlab.live.talos.config_view import ConfigView
from meshlab.live.talos.patch import apply_patches
from meshlab.live.target import Target
from meshlab.model import InputError, Topology
from meshlab.model.spec import load
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.plan.machine_settings import (
    PlannedCluster,
    PlannedNode,
)
from meshlab.provision.plan.outcome import StepFailed
from meshlab.provision.plan.settings import read_settings
from meshlab.provision.systems.omni import steps
from meshlab.provision.systems.omni.exporting import OMNI_TEMPLATE_FILE
from meshlab.provision.systems.talos.patches.references import read_patch_texts
from support.doc_snippets import find_block
from support.exports import export_files
from support.provision.sent_configs import render_config

OLD, NEW = "v1.13.9", "v1.14.1"
SPEC = """\
meshlab: v1
name: lab
versions: {talos: v1.14.1, kubernetes: v1.36.3, cni: CNI}
sites: [{name: rack}]
machines:
  - {name: cp, role: control-plane, site: rack, address: 10.0.0.11, patches: [PATCH]}
  - {name: wk, role: worker, site: rack, address: 10.0.0.21}
raft-groups: [{name: etcd, engine: etcd, voters: [cp]}]
orchestrator: {name: omni, endpoint: "https://omni.invalid", disk-encryption: true}
"""
EQUIVALENTS = [
    (
        "cluster: {controllerManager: {extraArgs: {bind-address: 0.0.0.0}}}",
        "KubeControllerManagerConfig, extraArgs: {bind-address: 0.0.0.0}",
    ),
    ("cluster: {proxy: {disabled: true}}", "KubeProxyConfig, enabled: false"),
    ("cluster: {coreDNS: {disabled: false}}", "KubeCoreDNSConfig, enabled: true"),
    ("cluster: {apiServer: {certSANs: [api.example]}}", "KubeAPIServerConfig, certExtraSANs: [api.example]"),
    (
        "cluster: {apiServer: {admissionControl: [{name: PodSecurity, configuration: {exemptions: "
        "{namespaces: [a]}}}]}}",
        "KubeAdmissionControlConfig, name: PodSecurity, configuration: {exemptions: {namespaces: [a]}}",
    ),
    (
        "cluster: {apiServer: {admissionControl: {$patch: delete}}}",
        "KubeAdmissionControlConfig, name: PodSecurity, $patch: delete",
    ),
    (
        "machine: {kubelet: {extraConfig: {maxPods: 200}, disableManifestsDirectory: true}}",
        "KubeletConfig, config: {maxPods: 200}",
    ),
    (
        "machine: {nodeLabels: {node.kubernetes.io/exclude-from-external-load-balancers: {$patch: delete}}}",
        "KubeNodeConfig, labels: {node.kubernetes.io/exclude-from-external-load-balancers: {$patch: delete}}",
    ),
    ("machine: {features: {kubePrism: {enabled: true, port: 7446}}}", "KubePrismConfig, port: 7446"),
    ("machine: {features: {kubePrism: {enabled: false}}}", "KubePrismConfig, $patch: delete"),
    ("cluster: {discovery: {enabled: false}}", "DiscoveryServiceConfig, name: default, $patch: delete"),
    (
        "machine: {features: {hostDNS: {resolveMemberNames: true}}, network: {nameservers: [192.0.2.1]}}",
        "ResolverConfig, nameservers: [{address: 192.0.2.1}], hostDNS: {resolveMemberNames: true}",
    ),
    (
        "cluster: {network: {dnsDomain: lab.example, cni: {name: flannel}}}",
        "KubeNetworkConfig, dnsDomain: lab.example",
    ),
]
"""A v1alpha1 patch, and the kind and keys of the document that says the same."""
EXTRA_MOUNT = "machine: {kubelet: {extraMounts: [{source: /var/a, destination: /var/a, type: bind}]}}"


def to_document(text: str) -> str:
    return f"{{apiVersion: v1alpha1, kind: {text}}}"


def write_spec(folder: Path, patch: str, cni: str = "flannel") -> Topology:
    (folder / "cp.yaml").write_text(patch)
    (folder / "lab.yaml").write_text(SPEC.replace("CNI", cni).replace("PATCH", "cp.yaml"))
    return load(folder / "lab.yaml")


@pytest.fixture
def omni(monkeypatch: pytest.MonkeyPatch) -> SimpleNamespace:
    """The status of the cluster in Omni. Without an `initial_talos_version`, Omni does not answer."""
    status = SimpleNamespace(initial_talos_version=NEW, config_version_contract="")

    @contextmanager
    def connect(*arguments: Any) -> Any:
        if not status.initial_talos_version:
            raise StepFailed("no answer", "retry")
        yield SimpleNamespace(find=lambda *key: SimpleNamespace(spec=status))

    monkeypatch.setattr(steps, "connect_to_omni", connect)
    return status


@pytest.fixture
def omni_target(target: Target) -> Target:
    return replace(target, omni_endpoint="https://127.0.0.1:1")


def plan_settings(cluster: Topology, target: Target) -> Any:
    return plan_bringup(cluster, target, "omni", compare_live=False, read_layout=True)[
        "omni/cluster"
    ].settings


def read_node(settings: Any, name: str) -> PlannedNode:
    return read_settings(PlannedNode, settings["nodes"][name])


def configure(
    settings: Any, created_with: str, patches: list[str] | None = None, name: str = "cp"
) -> ConfigView:
    """Return the config that the emulated Omni generates, if the emulated Talos accepts it."""
    cluster = read_settings(PlannedCluster, settings["cluster"])
    node = read_node(settings, name)
    texts = read_patch_texts(node) if patches is None else patches
    arguments = cluster.to_talos(), node.to_talos(), texts, created_with
    return validate(_render_config(shared_bundle(), *arguments), version=NEW)


@pytest.mark.parametrize(("fields", "document"), EQUIVALENTS)
def test_fields_become_documents_for_a_new_cluster(fields, document, tmp_path, target) -> None:
    settings = plan_settings(write_spec(tmp_path, fields), target)
    [sent] = read_patch_texts(read_node(settings, "cp"))
    assert yaml_text.load_all(sent) == yaml_text.load_all(to_document(document))
    configure(settings, NEW)


@pytest.mark.parametrize(("fields", "document"), EQUIVALENTS)
def test_documents_become_fields_for_an_upgraded_cluster(
    fields, document, tmp_path, omni_target, omni
) -> None:
    omni.initial_talos_version = OLD
    settings = plan_settings(write_spec(tmp_path, to_document(document)), omni_target)
    converted, expected = configure(settings, OLD), configure(settings, OLD, [fields])
    for view in (converted, expected):  # Either is the same setting.
        view.main["machine"]["network"].pop("nameservers", None)
        view.main["cluster"]["discovery"]["registries"]["service"].pop("disabled", None)
        view.main["cluster"]["apiServer"].setdefault("admissionControl", [])
    assert converted.main == expected.main


@pytest.mark.parametrize(
    ("created_with", "patch"), [(NEW, EQUIVALENTS[0][0]), (OLD, to_document(EQUIVALENTS[0][1]))]
)
def test_the_emulator_rejects_the_other_layout(created_with, patch, tmp_path, target) -> None:
    with pytest.raises(ConfigError, match="KubeControllerManagerConfig"):
        configure(plan_settings(write_spec(tmp_path, patch), target), created_with, [patch])


def test_an_upgraded_cluster_keeps_its_patches(tmp_path, omni_target, omni) -> None:
    omni.initial_talos_version = OLD
    [sent] = read_patch_texts(read_node(plan_settings(write_spec(tmp_path, EXTRA_MOUNT), omni_target), "cp"))
    assert yaml_text.load_all(sent) == yaml_text.load_all(EXTRA_MOUNT)


def test_a_preview_can_be_told_the_layout(tmp_path, target) -> None:
    plan = plan_bringup(
        write_spec(tmp_path, EXTRA_MOUNT), target, "omni", compare_live=False, created_with=OLD
    )
    configure(plan["omni/cluster"].settings, OLD)


def test_a_live_plan_is_refused_while_the_layout_is_unknown(tmp_path, omni_target, omni) -> None:
    omni.initial_talos_version = ""
    with pytest.raises(CannotPlan, match="layout"):
        plan_bringup(write_spec(tmp_path, EQUIVALENTS[0][0]), replace(omni_target, mode="omni"), "omni")


def test_a_worker_gets_no_document_of_the_control_plane(tmp_path, target) -> None:
    cluster = write_spec(tmp_path, "cluster: {proxy: {disabled: true}}\nmachine: {nodeLabels: {a: b}}")
    cluster = replace(cluster, patches=("cp.yaml",))
    assert (
        configure(plan_settings(cluster, target), NEW, name="wk").document("KubeNodeConfig")["labels"]["a"]
        == "b"
    )


def test_both_forms_in_one_patch_become_one_document(tmp_path, target) -> None:
    patch = f"machine: {{kubelet: {{extraArgs: {{a: b}}}}}}\n---\n{to_document('KubeletConfig, extraArgs: {c: d}')}"
    [sent] = read_patch_texts(read_node(plan_settings(write_spec(tmp_path, patch), target), "cp"))
    assert [document["extraArgs"] for document in yaml_text.load_all(sent)] == [{"a": "b", "c": "d"}]


@pytest.mark.parametrize(
    ("created_with", "patch", "has_example"),
    [
        (NEW, EXTRA_MOUNT, True),
        (NEW, "cluster: {apiServer: {extraArgs: {oidc-client-id: hunter2}}}", True),
        (NEW, "cluster: {apiServer: {extraArgs: {authorization-mode: hunter2}}}", True),
        (NEW, "cluster: {apiServer: {authorizationConfig: [{name: hunter2}]}}", True),
        (NEW, "cluster: {scheduler: {extraVolumes: [{hostPath: /hunter2}]}}", False),
        (NEW, "machine: {install: {wipe: true}}", False),
        (NEW, "machine: {kubelet: {extraArg: {v: hunter2}}}", False),
        (NEW, "cluster: {apiServer: {admissionControl: hunter2}}", False),
        (
            NEW,
            to_document("VolumeConfig, name: STATE, encryption: {provider: luks2, keys: [{nodeID: {}}]}"),
            False,
        ),
        (OLD, to_document("KubeProxyConfig, config: {mode: hunter2}"), False),
        (
            OLD,
            f"machine: {{network: {{nameservers: [192.0.2.1]}}}}\n---\n{to_document('ResolverConfig')}",
            True,
        ),
        (OLD, f"machine: {{time: {{servers: [192.0.2.1]}}}}\n---\n{to_document('TimeSyncConfig')}", True),
    ],
)
def test_a_refusal_cites_the_patch_and_its_example_works(
    created_with, patch, has_example, tmp_path, omni_target, omni
) -> None:
    omni.initial_talos_version = created_with
    with pytest.raises(InputError) as caught:
        plan_settings(write_spec(tmp_path, patch), omni_target)
    assert Path(caught.value.problems[0].file).name == "cp.yaml" and "hunter2" not in str(caught.value)
    examples = re.findall(r"`(\{apiVersion.*?)`", str(caught.value))
    assert len(examples) == has_example
    for example in examples:
        configure(plan_settings(write_spec(tmp_path, example), omni_target), created_with)


def test_an_omni_export_converts_and_refuses_as_a_plan_does(tmp_path, target) -> None:
    cluster = write_spec(tmp_path, "cluster: {apiServer: {env: {A: hunter2}, extraArgs: {event-ttl: 2h}}}")
    documents = yaml_text.load_all(export_files(cluster, target, "omni")[OMNI_TEMPLATE_FILE])
    [patch] = (
        item for document in documents for item in document.get("patches", ()) if item["name"] != "meshlab"
    )
    expected = to_document("KubeAPIServerConfig, extraArgs: {event-ttl: 2h}, env: {A: REDACTED}")
    assert yaml_text.load_all(patch["inline"]) == yaml_text.load_all(expected)
    with pytest.raises(InputError):
        export_files(write_spec(tmp_path, EXTRA_MOUNT), target, "omni")


def test_a_direct_export_moves_the_settings_that_a_document_replaces(tmp_path, target) -> None:
    cluster = write_spec(tmp_path, "\n---\n".join(to_document(document) for _, document in EQUIVALENTS[:8]))
    cluster = cluster.with_component(replace(cluster.orchestrator, disk_encryption=False))
    settings = plan_bringup(cluster, target, "direct", compare_live=False)["talos/cp-config"].settings
    unpatched = render_config({**settings, "node": {**settings["node"], "patches": []}})
    files = export_files(cluster, target, "direct")
    exported = apply_patches(unpatched, [files["talos/cp-layout.yaml"], files["talos/cp-patch-01.yaml"]])
    assert yaml_text.load_all(exported) == yaml_text.load_all(render_config(settings))


@pytest.mark.parametrize("created_with", [OLD, NEW])
def test_the_documented_cilium_patch_disables_kube_proxy(created_with, tmp_path, omni_target, omni) -> None:
    omni.initial_talos_version = created_with
    (tmp_path / "cilium-manifests.yaml").write_text(
        "{apiVersion: v1, kind: Namespace, metadata: {name: cilium}}"
    )
    cluster = write_spec(tmp_path, find_block("yaml", "cilium-manifests.yaml").text, cni="cilium")
    config = configure(plan_settings(cluster, omni_target), created_with)
    assert config.get_value("cluster.proxy.disabled") is True
    assert [manifest["name"] for manifest in config.get_value("cluster.inlineManifests")] == ["cilium"]
