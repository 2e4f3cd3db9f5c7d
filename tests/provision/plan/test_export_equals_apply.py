"""An export has everything that an apply would send, or its README names the difference."""

from __future__ import annotations

import shlex
import subprocess
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import fields, replace
from html import escape
from pathlib import Path
from typing import Any

import pytest

from fakes.talos_site import shared_bundle
from meshlab.api.provisioning.plans import ClusterPlan
from meshlab.live import yaml_text
from meshlab.live.secret import Secret
from meshlab.live.talos.patch import apply_patches
from meshlab.live.target import Target
from meshlab.model import MeshlabError, Topology
from meshlab.model.components.settings import Monitoring
from meshlab.model.spec import dump, reference
from meshlab.model.spec.load import parse
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.export.files import README_FILE
from meshlab.provision.plan.plan import Plan
from meshlab.provision.run.approval_summary import format_change_count
from meshlab.provision.run.change_summary import list_writes
from meshlab.provision.systems.chains.running import DeployedChains
from meshlab.provision.systems.talos.config_drift import diff_machine_config
from meshlab.views.panels.components.step_preview import StepImpacts, render_step_preview
from support import needs
from support.exports import export_files
from support.provision.sent_configs import render_config

INSTALLER = "registry.example/installer:v1.12.6"
UNVARIED_FIELDS = ("name", "components", "candidates", "reliability", "gaps", "assumed", "source")
OTHER_VALUES = {
    "labels": (("more", "1"),),
    "taints": ("db:PreferNoSchedule",),
    "images": (("etcd", "mirror.example/etcd:v3.6.12"),),
    "talos": "v1.13.8",
    "kubernetes": "v1.35.1",
    "endpoint": "https://other.example:6443",
    "pods": "10.200.0.0/16",
    "services": "10.112.0.0/12",
    "network": "10.0.0.0/8",
    "cni": "cilium",
    "instance_type": "m6i.2xlarge",
    "installer_image": INSTALLER,
    "extensions": ("siderolabs/iscsi-tools",),
}
"""Valid values for the fields that a generic change would make invalid."""


def edit_reference(**keys: Any) -> Topology:
    (document,) = yaml_text.load_all(dump(reference()))
    return parse(yaml_text.dump(document | keys))


def vary(part: Any) -> Iterator[tuple[str, Any]]:
    """Yield copies of a dataclass that each differ in one field, at any depth."""
    for field in fields(part):
        value = getattr(part, field.name)
        if field.name in UNVARIED_FIELDS or not field.init:
            continue
        if hasattr(value, "__dataclass_fields__"):
            others = [(f".{name}", other) for name, other in vary(value)]
        elif field.name in OTHER_VALUES:
            others = [("", OTHER_VALUES[field.name])]
        elif isinstance(value, tuple) and value and hasattr(value[0], "__dataclass_fields__"):
            others = [(f".{name}", (other, *value[1:])) for name, other in vary(value[0])]
        elif isinstance(value, bool):
            others = [("", not value)]
        elif isinstance(value, int | float):
            others = [("", 2 * value or 600)]
        elif isinstance(value, str):
            others = [("", f"{value}1")]
        else:
            others = [("", (*value, "more=1"))] if isinstance(value, tuple) else []
        for suffix, other in others:
            with suppress(ValueError):
                yield field.name + suffix, replace(part, **{field.name: other})


def vary_spec(cluster: Topology) -> Iterator[tuple[str, Topology]]:
    yield from vary(cluster)
    samples = {
        (
            item.kind,
            getattr(item, "role", ""),
            getattr(item, "engine", ""),
            getattr(item, "place", "") == "aws-region",
        ): item
        for item in cluster
    }
    for component in samples.values():
        for name, other in vary(component):
            yield f"{component.name}.{name}", cluster.with_component(other)


@pytest.mark.long
@pytest.mark.parametrize("mode", ["direct", "omni"])
def test_every_field_that_changes_an_apply_changes_the_export(mode: Any) -> None:
    def list_settings(topology: Topology) -> dict[str, Any]:
        plan = plan_bringup(topology, Target.live(), mode, compare_live=False, exported=DeployedChains())
        return {step.id: step.settings for step in list_writes(plan)}

    applied = list_settings(reference())
    exported = export_files(reference(), Target.live(), mode)
    used = {}
    for name, topology in vary_spec(reference()):
        # Validation is bypassed, so an impossible value can fail in any way.
        with suppress(MeshlabError, LookupError, StopIteration, ValueError, AttributeError, TypeError):
            if list_settings(topology) != applied:
                used[name] = export_files(topology, Target.live(), mode)
    assert len(used) > 60
    assert [name for name, files in used.items() if files == exported] == []


@pytest.mark.long
def test_direct_export_has_the_settings_that_need_talos_1_14() -> None:
    cluster = edit_reference(
        patches=[{"apiVersion": "v1alpha1", "kind": "KubeNodeConfig", "labels": {"a": "b"}}]
    )
    versions = replace(cluster.versions, talos="v1.14.1", flannel_policies=True)
    files = export_files(replace(cluster, versions=versions), Target.live(), "direct")
    assert "KubeNodeConfig" in files["talos/master-1-layout.yaml"]
    assert "@talos/master-1-layout.yaml --config-patch=@talos/master-1-patch-01.yaml" in files[README_FILE]

    default = replace(reference(), versions=versions)
    cluster = replace(default, networks=replace(default.networks, pod_mtu=1310))
    before, after = (
        plan_bringup(item, Target.live(), "direct", compare_live=False) for item in (default, cluster)
    )
    step, file = "talos/master-1-config", "talos/controlplane.network.yaml"
    files = export_files(cluster, Target.live(), "direct")
    exported = apply_patches(render_config(before[step].settings), [files[file]])
    assert yaml_text.load_all(exported) == yaml_text.load_all(render_config(after[step].settings))
    assert files[README_FILE].count(f"@{file}") == len(cluster.control_plane)
    assert "backendMTU: 1360" in ClusterPlan(after, cluster, None).preview(step).content


def test_direct_export_installs_the_image_of_the_spec() -> None:
    files = export_files(edit_reference(**{"installer-image": INSTALLER}), Target.live(), "direct")
    assert yaml_text.load_all(files["talos/worker-1.yaml"])[0]["machine"]["install"]["image"].startswith(
        "registry.example/"
    )


@pytest.mark.long
@pytest.mark.parametrize("keys", [{"installer-image": INSTALLER}, {"extensions": ["siderolabs/iscsi-tools"]}])
def test_talosctl_generates_the_applied_config_from_the_export(keys: dict[str, Any], tmp_path: Path) -> None:
    talosctl = needs.require_program("talosctl")
    cluster = edit_reference(patches=[{"machine": {"sysctls": {"vm.swappiness": "7"}}}], **keys)
    cluster = replace(
        cluster,
        versions=replace(
            cluster.versions,
            talos="v1.12.6",
            kubernetes="v1.34.3",
            images=(*OTHER_VALUES["images"], ("kubelet", "mirror.example/kubelet")),
        ),
        networks=replace(cluster.networks, time_servers=("time.example",)),
        settings=replace(cluster.settings, allow_scheduling=True, cert_sans=("api.example",)),
    )
    files = export_files(cluster, Target.live(), "direct")
    (tmp_path / "talos" / "schematics").mkdir(parents=True)
    for name, text in (files | {"secrets.yaml": shared_bundle().to_yaml().reveal()}).items():
        (tmp_path / name).write_text(text)
    plan = plan_bringup(cluster, Target.live(), "direct", compare_live=False)
    for machine in ("master-1", "worker-1"):
        (command,) = (line for line in files[README_FILE].splitlines() if f"--output={machine}." in line)
        subprocess.run([talosctl, *shlex.split(command)[1:]], cwd=tmp_path, check=True)
        generated = Secret((tmp_path / f"{machine}.config.yaml").read_text(), name="config")
        settings = plan[f"talos/{machine}-config"].settings
        applied = Secret(render_config(settings), name="config")
        assert list(map(str, diff_machine_config(applied, generated))) == []


@pytest.mark.parametrize(("mode", "step"), [("direct", "talos/worker-1-config"), ("omni", "omni/cluster")])
def test_previews_show_what_is_sent_without_secrets(mode: Any, step: str, tmp_path: Path) -> None:
    cluster = edit_reference(patches=[{"machine": {"env": {"TOKEN": "planted-secret"}}}])
    fresh = plan_bringup(cluster, Target.live(), mode, compare_live=False)
    fresh.save(tmp_path / "plan.json")
    for plan in (Plan.load(tmp_path / "plan.json"), fresh):
        previews = {item.id: ClusterPlan(plan, cluster, None).preview(item.id) for item in plan}
        assert not any("planted-secret" in preview.text for preview in previews.values())
        assert all(len(repr(preview).splitlines()) <= 25 for preview in previews.values())
        assert "vm.max_map_count" in previews[step].content
    assert "TOKEN: REDACTED" in previews[step].content
    assert escape(previews[step].content) in render_step_preview(
        plan, plan[step], StepImpacts(plan, cluster), cluster
    )
    servers = "kubernetes/vault-statefulset"
    assert yaml_text.load_all(previews[servers].content) == [plan[servers].settings["manifest"]]


def test_checks_and_waits_are_not_counted_as_changes() -> None:
    plan = plan_bringup(reference(), Target.live(), "omni", compare_live=False)
    writes = {step.id for step in list_writes(plan)}
    assert {"aws/vpc", "vault/init"} <= writes
    assert writes.isdisjoint({"aws/preflight", "omni/account", "kubernetes/nodes", "verify/claims"})
    assert int(format_change_count(plan).split()[0]) == len(writes)


@pytest.mark.parametrize("labels", [(), (("release", "ours"),)])
def test_an_export_without_labels_names_the_one_that_prometheus_needs(labels) -> None:
    cluster = replace(reference(), monitoring=Monitoring(namespace="monitoring", labels=labels))
    readme = export_files(cluster, Target.live(), "direct")[README_FILE]
    assert ("`monitoring.labels`" in readme) is not bool(labels)
