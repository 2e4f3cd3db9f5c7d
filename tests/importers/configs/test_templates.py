"""Import of Omni cluster templates and talhelper configurations."""

from __future__ import annotations

from pathlib import Path

import pytest

from fakes.amber import TALCONFIG, TEMPLATE
from meshlab.importers.configs.omni_template import OmniTemplate
from meshlab.importers.configs.talconfig import Talconfig
from meshlab.importers.partial_spec import PartialSpec
from meshlab.model import InputError
from meshlab.model import components as c


def omni(text: str, folder: Path = Path()) -> PartialSpec:
    assert OmniTemplate().recognises("t.yaml", text)
    return OmniTemplate().read(text, str(folder / "t.yaml"), {})


def talhelper(folder: Path, text: str = TALCONFIG) -> PartialSpec:
    assert Talconfig().recognises("talconfig.yaml", text)
    return Talconfig().read(text, str(folder / "talconfig.yaml"), {})


def test_omni_machines_by_uuid_or_count() -> None:
    machines = omni(TEMPLATE).find_all(c.Machine)

    assert [(m.name, m.get("role"), m.has_explicit_name) for m in machines] == [
        ("control-plane-1", "control-plane", False),
        ("control-plane-2", "control-plane", False),
        ("control-plane-3", "control-plane", False),
        ("chains-1", "worker", False),
        ("chains-2", "worker", False),
    ]
    assert machines[1].ids == {"uuid": "0e0f52a8-0000-4000-8000-000000000002"}
    assert machines[1].gaps == (
        "name: the template identifies this machine only as 0e0f52a8-0000-4000-8000-000000000002",
    )


def test_machine_class_becomes_group() -> None:
    group = omni(TEMPLATE).find_first(c.MachineGroup)

    assert group
    assert (group.name, group.get("technology"), group.get("machines")) == (
        "big-iron",
        "machine-class",
        ("chains-1", "chains-2"),
    )


def test_omni_versions_features_and_patches() -> None:
    spec = omni(TEMPLATE)

    overlay = spec.find_first(c.Overlay)
    manager = spec.find_first(c.Orchestrator)
    assert overlay and manager
    assert spec.versions == {"kubernetes": "v1.36.1", "talos": "v1.13.2"}
    assert overlay.fields == {"mtu": 1380, "endpoint_filters": ("0.0.0.0/0", "!10.0.0.0/8")}
    assert manager.fields == {"disk_encryption": True}
    assert spec.left_out[0] == "t.yaml:7: Cluster.features.enableWorkloadProxy"
    assert len(spec.left_out) == 2 and "TALOS_PASSWORD" in spec.left_out[1]
    assert spec.find_all(c.Machine)[-1].get("sysctls") == ("vm.max_map_count=1000000",)


def test_machine_patch_overrides_cluster_patch(tmp_path: Path) -> None:
    (tmp_path / "all.yaml").write_text("machine: {network: {hostname: same}}\n")
    text = """kind: Cluster
name: small
patches: [{file: all.yaml}]
---
{kind: ControlPlane, machines: [a, b]}
---
{kind: Machine, name: b, patches: [{name: own, inline: {machine: {network: {hostname: other}}}}]}
"""
    assert [m.name for m in omni(text, tmp_path).find_all(c.Machine)] == ["same", "other"]


def test_missing_patch_leaves_kubespan_unspecified() -> None:
    text = "kind: Cluster\nname: x\npatches: [{file: gone.yaml}]\n---\n{kind: ControlPlane, machines: [a]}\n"
    spec = omni(text)

    assert spec.left_out == ("t.yaml:3: the patch gone.yaml, which cannot be read",)
    assert not spec.absent
    assert omni(text.replace("patches: [{file: gone.yaml}]\n", "")).absent == {c.Overlay, c.Discovery}
    assert omni(text.replace("gone.yaml", "kubespan.yaml")).find_first(c.Overlay)
    assert not omni(text.replace("gone.yaml", "no-kubespan.yaml")).find_first(c.Overlay)


def test_a_template_without_machines_is_refused() -> None:
    with pytest.raises(InputError, match="no machines found"):
        omni("kind: Cluster\nname: x\n")


def test_talhelpers_nodes_have_names_addresses_and_places(tmp_path: Path) -> None:
    (tmp_path / "talenv.yaml").write_text("talosVersion: v1.13.2\n")
    (tmp_path / "env.yaml").write_text(
        "- op: add\n  path: /cluster/allowSchedulingOnControlPlanes\n  value: true\n"
    )
    spec = talhelper(tmp_path)

    labels = (("topology.kubernetes.io/region", "hall"),)
    talos_options = ("patches", "extensions")
    fields = {
        m.name: {k: v for k, v in m.fields.items() if k not in talos_options}
        for m in spec.find_all(c.Machine)
    }
    assert fields == {
        "hall-1": {"labels": labels, "role": "worker", "address": "10.50.0.11", "site": "hall"},
        "hall-2": {
            "role": "worker",
            "address": "10.50.0.12",
            "other_addresses": ("10.51.0.12",),
            "labels": labels,
            "site": "hall",
        },
    }
    assert spec.versions == {"talos": "v1.13.2", "kubernetes": "v1.36.1", "cni": "none"}
    assert spec.settings == {"allow_scheduling": True}
    assert spec.find_first(c.Overlay)
    assert [note.split(": ")[0] for note in spec.left_out] == ["talconfig.yaml:16", "talconfig.yaml:31"]


def test_unresolved_variable_is_skipped(tmp_path: Path) -> None:
    spec = talhelper(tmp_path)

    assert "talos" not in spec.versions
    assert "talconfig.yaml:2: talosVersion is filled in by another tool" in spec.left_out


def test_the_group_of_a_node_gives_it_a_firewall(tmp_path: Path) -> None:
    firewall = talhelper(tmp_path).find_first(c.Firewall)

    assert firewall
    assert firewall.get("machines") == ("hall-1", "hall-2")
    assert firewall.get("rules") == (c.FirewallRule("udp", (51820, 51820), ("0.0.0.0/0",), "kubespan"),)


def test_legacy_talhelper_patch_keys(tmp_path: Path) -> None:
    text = """clusterName: old
nodes:
  - hostname: a
    controlPlane: true
    configPatches:
      - {op: add, path: /cluster/allowSchedulingOnControlPlanes, value: true}
controlPlane:
  inlinePatch: {machine: {network: {kubespan: {enabled: true, mtu: 1300}}}}
"""
    file = tmp_path / "talconfig.yaml"
    file.write_text(text)
    spec = Talconfig().read(text, str(file), {})

    assert spec.settings == {"allow_scheduling": True}
    assert [part.fields for part in spec.find_all(c.Overlay)] == [{"mtu": 1300}]
    assert spec.left_out == ()


def test_import_respects_time_limit(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("MESHLAB_LIMITS", "time=0.000001s")  # a tiny limit avoids the need for a large file
    with pytest.raises(InputError, match="takes longer than"):
        talhelper(tmp_path, "clusterName: reef\nnodes:\n  - hostname: coral\n    ipAddress: 10.7.0.11\n")
