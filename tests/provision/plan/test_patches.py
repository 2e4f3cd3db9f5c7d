"""Patches in a plan: order, conflicts with the spec, secrets, diffs and the order of a rollout."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from fakes.talos_site import shared_bundle
from meshlab.live import yaml_text
from meshlab.live.secret import Secret
from meshlab.live.talos.config_view import ConfigView
from meshlab.live.talos.disks import BlockDevice, Partition
from meshlab.live.target import Target
from meshlab.model import InputError, Topology
from meshlab.model.spec import data_file, load
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.notices import format_approval_notices
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.machine_settings import (
    DiskSettings,
)
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.preview import format_diff
from meshlab.provision.plan.settings import read_settings
from meshlab.provision.state.connections import TALOS_SECRETS
from meshlab.provision.systems.omni.clusters import SyncOmniCluster
from meshlab.provision.systems.omni.user_patches import build_patches
from meshlab.provision.systems.session import open_context
from meshlab.provision.systems.talos.config_drift import changes_network, diff_machine_config
from meshlab.provision.systems.talos.configuration import ApplyConfiguration
from meshlab.provision.systems.talos.disks import OccupiedDisk, check_disks
from meshlab.provision.systems.talos.patches.references import hide_patch_secrets, store_patches
from meshlab.provision.systems.talos.settings import uses_kubespan
from support.doc_snippets import find_block
from support.exports import export_files

SPEC = """\
meshlab: v1
name: lab
versions: {talos: TALOS, kubernetes: v1.36.3}
sites: [{name: rack}]
machines:
  - {name: cp, role: control-plane, site: rack, address: 10.0.0.11, disks: [{name: sda, size: 1TB, system: true}]}
  - {name: wk, role: worker, site: rack, address: 10.0.0.21, labels: {tier: db}}
raft-groups: [{name: etcd, engine: etcd, voters: [cp]}]
"""
SECRETS = """\
machine:
  env: {HTTPS_PROXY: hunter2}
  files: [{path: /var/a, op: create, content: hunter2}]
  registries: {config: {r.example: {auth: {username: u, password: hunter2}}}}
  network: {interfaces: [{interface: wg0, wireguard: {privateKey: hunter2}}]}
  kubelet: {extraArgs: {some-token: hunter2}}
cluster: {inlineManifests: [{name: a, contents: hunter2}], extraManifests: ["https://u:hunter2@example.com/a"]}
---
{apiVersion: v1alpha1, kind: ExtensionServiceConfig, name: t, environment: [KEY=hunter2]}
---
{apiVersion: v2, kind: FutureConfig, anything: hunter2}
"""


def write_spec(folder: Path, patch: str, more: str = "", talos: str = "v1.13.9") -> Topology:
    (folder / "all.yaml").write_text(patch)
    (folder / "lab.yaml").write_text(SPEC.replace("TALOS", talos) + (more or "patches: [all.yaml]\n"))
    return load(folder / "lab.yaml")


def preview(cluster: Topology, target: Target, mode: Any = "direct") -> Plan:
    return plan_bringup(cluster, target, mode, compare_live=False)


def render(plan: Plan, target: Target, machine: str) -> Secret[str]:
    with open_context(target, plan.cluster) as context:
        context.secret_store.put(TALOS_SECRETS, shared_bundle().to_yaml())
        return ApplyConfiguration.from_step(plan[f"talos/{machine}-config"]).generate_config(context)


def view(plan: Plan, target: Target, machine: str) -> ConfigView:
    return ConfigView(yaml_text.load_all(render(plan, target, machine).reveal()))


def test_group_patch_overrides_cluster_patch(tmp_path: Path, target: Target) -> None:
    more = "patches: [all.yaml]\ngroups: [{name: g, machines: [wk], patches: [{machine: {sysctls: {a.b: 1.10}}}]}]"
    plan = preview(write_spec(tmp_path, "machine: {sysctls: {a.b: 0644}}", more), target)
    assert "a.b: 0644\n" in render(plan, target, "cp").reveal()
    assert "a.b: 1.10\n" in render(plan, target, "wk").reveal()


@pytest.mark.parametrize(
    "patch",
    [
        "machine: {token: hunter2}",
        "machine: {type: worker}",
        "machine: {network: {hostname: other}}",
        "machine: {install: {image: example/installer:v1}}",
        "machine: {install: {disk: /dev/sdb}}",
        "machine: {install: {diskSelector: {name: sda}}}",
        "machine: {kubelet: {image: example/kubelet:v1.36.3}}",
        "machine: {kubelet: {$patch: delete}}",
        "machine: {nodeLabels: {tier: web}}",
        "machine: {network: {kubespan: {enabled: true}}}",
        "machine: {network: {interfaces: [{interface: eth0, addresses: [10.0.0.99/24]}]}}",
        "cluster: {network: {podSubnets: [10.42.0.0/16]}}",
        "cluster: {network: {cni: {name: none}}}",
        "cluster: {controlPlane: {endpoint: 'https://other:6443'}}",
        "cluster: {allowSchedulingOnControlPlanes: true}",
        "cluster: {etcd: {extraArgs: {election-timeout: 5000}}}",
        "{apiVersion: v1alpha1, kind: HostnameConfig, auto: stable}",
        "{apiVersion: v1alpha1, kind: KubeClusterConfig, clusterName: other}",
        "{apiVersion: v1alpha1, kind: KubeNetworkConfig, serviceSubnets: [10.43.0.0/16]}",
        "{apiVersion: v1alpha1, kind: KubeFlannelCNIConfig, $patch: delete}",
        "{apiVersion: v1alpha1, kind: KubeletConfig, image: example/kubelet:v1.35.0}",
        "{apiVersion: v1alpha1, kind: KubeAPIServerCAConfig, issuingCA: {key: hunter2}}",
        "{apiVersion: v1alpha1, kind: DiscoveryIdentityConfig, clusterSecret: hunter2}",
        "{apiVersion: v1alpha1, kind: KubeNodeConfig, taints: "
        "{node-role.kubernetes.io/control-plane: {$patch: delete}}}",
        "{apiVersion: v1alpha1, kind: UnattendedInstallConfig, provisioning: {diskSelector: {match: 'true'}}}",
        # Not conflicts, but mistakes.
        "machine: {kubelet: {extraArg: {v: hunter2}}}",
        "machine: {nodeLabels: {missing: {$patch: delete}}}",
        "machine: {env: {A: '${env:MESHLAB_TEST_UNSET}'}}",
        "machine: {env: {A: 'ENC[AES256_GCM,data:hunter2]'}}",
        "machine: {files: [{content: '@missing.txt'}]}",
        "[{op: add, path: /machine/token, value: hunter2}]",
        "machine: {env: {A: *hunter2}}",
        "network: {hostname: a}",
    ],
)
def test_refused_patch_is_cited_with_file_and_line(patch: str, tmp_path: Path, target: Target) -> None:
    cluster = write_spec(tmp_path, f"debug: false\n---\n{patch}\n", talos="v1.14.1")
    with pytest.raises(InputError) as caught:
        preview(cluster, target)
    assert [(Path(problem.file).name, problem.line) for problem in caught.value.problems] == [("all.yaml", 3)]
    assert "hunter2" not in str(caught.value)


@pytest.mark.parametrize("start", ["- machine:", "- |\n    machine:"])
def test_inline_conflict_cites_the_line_of_its_key(start: str, tmp_path: Path, target: Target) -> None:
    cluster = write_spec(tmp_path, "", f"patches:\n  {start}\n      sysctls: {{a.b: 1}}\n      type: init\n")
    with pytest.raises(InputError) as caught:
        preview(cluster, target)
    (problem,) = caught.value.problems
    assert Path(problem.file).read_text().splitlines()[problem.line - 1].strip() == "type: init"


def test_patch_may_repeat_the_spec(tmp_path: Path, target: Target) -> None:
    more = "overlay: {}\ngroups: [{name: g, machines: [cp], patches: [all.yaml]}]"
    patch = "machine: {network: {hostname: cp, kubespan: {enabled: true}}}\ncluster: {clusterName: lab}"
    cluster = write_spec(tmp_path, patch, more)
    assert "patches" not in preview(cluster, target)["talos/cp-config"].settings["node"]


def test_variables_and_included_files_are_expanded(
    tmp_path: Path, target: Target, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PASSWORD", "a: b #c")
    (tmp_path / "script.sh").write_text("echo ${env:HOME}\n")
    patch = "machine:\n  env:\n    A: ${env:PASSWORD}\n  files: [{path: /var/a, op: create, content: '@script.sh'}]"
    config = view(preview(write_spec(tmp_path, patch), target), target, "wk")
    assert config.get_value("machine.env.A") == "a: b #c"
    assert config.get_value("machine.files")[0]["content"] == "echo ${env:HOME}\n"


@pytest.mark.parametrize("mode", ["direct", "omni"])
def test_secrets_reach_no_plan_or_export(mode: Any, tmp_path: Path, target: Target) -> None:
    cluster = write_spec(tmp_path, SECRETS)
    plan = preview(cluster, target, mode)
    files = export_files(cluster, target, mode)
    assert "hunter2" not in json.dumps(
        [plan.to_dict(), files, repr(plan), format_approval_notices(plan, cluster)]
    )
    assert any("/var/a" in text for text in files.values())
    assert preview(write_spec(tmp_path, SECRETS.replace("hunter2", "other")), target, mode).hash != plan.hash


def test_saved_plan_gets_its_patches_from_the_secret_store(tmp_path: Path, target: Target) -> None:
    plan = preview(write_spec(tmp_path, SECRETS), target)
    saved = Plan.from_dict(json.loads(json.dumps(plan.to_dict())))
    with open_context(target, "lab") as context:
        with pytest.raises(CannotPlan):
            store_patches(saved, context.secret_store)
        store_patches(plan, context.secret_store)
    assert render(saved, target, "wk") == render(plan, target, "wk")


def test_secrets_are_masked_in_errors_from_talos(tmp_path: Path, target: Target) -> None:
    error = "/var/a: unknown keys:\n  anything: hunter2\ncannot unmarshal !!str `hunte...` into int"
    with open_context(target, "lab") as context:
        store_patches(preview(write_spec(tmp_path, SECRETS), target), context.secret_store)
        shown = hide_patch_secrets(error, context.secret_store)
    assert "hunte" not in shown and "/var/a" in shown


def test_omni_gets_patches_per_machine(tmp_path: Path, target: Target) -> None:
    more = "patches: [all.yaml]\ngroups: [{name: g, machines: [wk], patches: [{machine: {sysctls: {c.d: 1.10}}}]}]"
    step = preview(write_spec(tmp_path, "machine: {sysctls: {a.b: 0644}}", more), target, "omni")[
        "omni/cluster"
    ]
    template = SyncOmniCluster.from_step(step).template
    with open_context(target, "lab") as context:
        patches = build_patches(context, template, {"cp": "1", "wk": "2"})
    assert [(patch.id, patch.spec.data.split()[-1]) for patch in patches] == [
        ("500-cm-1-user-meshlab", "0644"),
        ("500-cm-2-user-meshlab", "0644"),
        ("501-cm-2-user-meshlab", "1.10"),
    ]


def diff(tmp_path: Path, target: Target, old: str, new: str) -> Any:
    live, desired = (
        render(preview(write_spec(tmp_path, patch), target), target, "wk") for patch in (old, new)
    )
    return diff_machine_config(desired, live)


@pytest.mark.parametrize(
    ("old", "new", "path", "reboots", "network"),
    [
        (
            "machine: {sysctls: {a.b: 1.1}}",
            "machine: {sysctls: {a.b: 1.10}}",
            "machine.sysctls.a.b",
            False,
            False,
        ),
        ("", "machine: {nodeLabels: {empty: ''}}", "machine.nodeLabels.empty", False, False),
        ("", "machine: {kubelet: {extraConfig: {a: false}}}", "machine.kubelet.extraConfig.a", False, False),
        (
            "machine: {files: [{path: /var/a, op: create}, {path: /var/b, op: create, permissions: 0644}]}",
            "machine: {files: [{path: /var/a, op: create}, {path: /var/b, op: create, permissions: 644}]}",
            "machine.files[1].permissions",
            True,
            False,
        ),
        (
            "",
            "{apiVersion: v1alpha1, kind: LinkConfig, name: e, mtu: 9000}",
            "document LinkConfig e",
            False,
            True,
        ),
    ],
)
def test_diff_names_only_the_changed_value(
    old: str, new: str, path: str, reboots: bool, network: bool, tmp_path: Path, target: Target
) -> None:
    (edit,) = diff(tmp_path, target, old, new)
    assert (edit.path, edit.reboots, changes_network(edit)) == (path, reboots, network)


def test_documented_diff(tmp_path: Path, target: Target) -> None:
    patch = "machine: {files: [{path: /var/a, op: create}, {path: /var/b, op: create, permissions: 0644}]}"
    edits = diff(tmp_path, target, patch, patch.replace("0644", "0600"))
    plan = replace(preview(write_spec(tmp_path, patch), target), edits={"talos/wk-config": tuple(edits)})
    sample = find_block("diff", "(planned)").text.replace("worker-1", "wk")
    assert format_diff(plan, plan["talos/wk-config"]) == sample.splitlines()


def test_diff_masks_secrets_on_both_sides(tmp_path: Path, target: Target) -> None:
    for old, new in (("", SECRETS), (SECRETS, ""), (SECRETS, SECRETS.replace("hunter2", "hunter22"))):
        edits = diff(tmp_path, target, old, new)
        assert len(edits) >= 9
        assert "hunter2" not in json.dumps([(edit.to_dict(), edit.lines()) for edit in edits])


def test_colocation_example(target: Target) -> None:
    cluster = load(data_file("examples/colocation.yaml"))
    plan = preview(cluster, target)
    config = view(plan, target, "node-2")
    (bond,), (vlan,), (vip,) = (
        config.get_documents(f"{kind}Config") for kind in ("Bond", "VLAN", "Layer2VIP")
    )
    assert (bond["links"], bond["addresses"]) == (["eno1", "eno2"], [{"address": "10.40.1.12/24"}])
    assert (vlan["vlanID"], vip["name"]) == (20, "10.40.1.10")
    assert not config.kubespan and "talos.mesh" not in {step.operation for step in plan}
    assert not any("load balancer" in line for line in format_approval_notices(plan, cluster))


@pytest.mark.parametrize("mode", ["direct", "omni"])
def test_disk_selector_is_under_the_wipe_guard(mode: str, target: Target) -> None:
    plan = preview(load(data_file("examples/colocation.yaml")), target, mode)
    settings = plan["talos/node-1-waits" if mode == "direct" else "omni/node-1-inspected"].settings["disks"]
    small = BlockDevice("/dev/sda", 480 * 10**9, transport="sata", signature="")
    large = replace(small, path="/dev/sdb", size=10**12)
    occupied = replace(small, signature="gpt", partitions=(Partition("data", 2**20, 10**9),))

    def fails(*disks: BlockDevice) -> list[Any]:
        return [
            result
            for result in check_disks(read_settings(DiskSettings, settings), disks)
            if result.status == "fail"
        ]

    assert not fails(small, large)
    assert fails(large) and fails(small, replace(small, path="/dev/sdc"))
    assert [type(result) for result in fails(occupied, large)] == [OccupiedDisk]
    # The kernel may name the disks in another order. Omni installs by name.
    assert bool(fails(replace(small, path="/dev/sdb"), replace(large, path="/dev/sda"))) == (mode == "omni")


def test_existing_cluster_keeps_kubespan_until_a_patch_disables_it(tmp_path: Path, target: Target) -> None:
    def is_on(patch: str, *completed: str) -> bool:
        return uses_kubespan(
            PlanBuilder(write_spec(tmp_path, patch), target, completed_steps=frozenset(completed))
        )

    assert not is_on("")
    assert is_on("", "talos/mesh")
    assert not is_on("{apiVersion: v1alpha1, kind: KubeSpanConfig, enabled: false}", "talos/mesh")
