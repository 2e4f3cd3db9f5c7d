"""Import of Talos machine configs, in single- and multi-document form, and of patches."""

from __future__ import annotations

import pytest

from fakes.amber import MULTI_DOCUMENT_CONFIG, SINGLE_DOCUMENT_CONFIG
from meshlab.importers.configs.talos_config import TalosConfig
from meshlab.importers.partial_spec import PartialSpec
from meshlab.model import InputError
from meshlab.model import components as c


def read(text: str) -> PartialSpec:
    assert TalosConfig().recognises("x.yaml", text)
    return TalosConfig().read(text, "x.yaml", {})


@pytest.mark.parametrize(
    "text", [SINGLE_DOCUMENT_CONFIG, MULTI_DOCUMENT_CONFIG], ids=["up to 1.13", "from 1.14 on"]
)
def test_both_config_forms_import_alike(text: str) -> None:
    spec = read(text)

    machine, balancer, overlay = (spec.find_first(kind) for kind in (c.Machine, c.LoadBalancer, c.Overlay))
    assert machine and balancer and overlay
    assert (machine.name, machine.fields) == (
        "amber-1",
        {"role": "control-plane", "address": "10.30.1.11", "other_addresses": ("192.168.9.4",)},
    )
    assert balancer.fields == {"technology": "vip", "address": "10.30.1.5", "targets": ("amber-1",)}
    assert overlay.fields == {"allow_down_peer_bypass": True}
    assert spec.name == "amber"
    assert spec.networks == {
        "endpoint": "https://10.30.1.5:6443",
        "pods": "10.80.0.0/16",
        "services": "10.81.0.0/20",
        "time_servers": ("time.example",),
    }
    assert spec.settings == {
        "allow_scheduling": True,
        "cert_sans": ("k8s.amber.example",),
        "advertised_subnets": ("10.30.0.0/16",),
    }
    assert spec.versions["kubernetes"] == "v1.35.4"


def test_versions_and_cni_come_from_images_and_manifests() -> None:
    assert read(SINGLE_DOCUMENT_CONFIG).versions == {
        "talos": "v1.12.4",
        "kubernetes": "v1.35.4",
        "cni": "cilium",
    }


def test_unsupported_keys_are_listed_with_line() -> None:
    assert read(SINGLE_DOCUMENT_CONFIG).left_out == ("x.yaml:20: machine.time.bootTimeout",)
    assert read(MULTI_DOCUMENT_CONFIG).left_out == ("x.yaml:33: WatchdogTimerConfig",)


def test_disks_without_size_get_gaps() -> None:
    old = read(SINGLE_DOCUMENT_CONFIG).find_first(c.Machine)
    new = read(MULTI_DOCUMENT_CONFIG).find_first(c.Machine)

    assert old and old.gaps == ("disks: x.yaml:19 installs Talos on /dev/nvme0n1 but gives no size",)
    assert new and new.gaps == ("disks: x.yaml:31 requests 2TiB to 4TiB of disk space for chain",)


def test_complete_config_disables_kubespan_by_default() -> None:
    text = "version: v1alpha1\nmachine: {type: worker}\n"

    assert read(text).absent == {c.Overlay, c.Discovery}
    assert not read("cluster:\n  allowSchedulingOnControlPlanes: true\n").absent


def test_a_patch_for_all_machines_gives_no_machine() -> None:
    spec = read("machine:\n  network:\n    kubespan: {enabled: true, mtu: 1300}\n")

    assert [(part.kind, part.fields) for part in spec.components] == [(c.Overlay, {"mtu": 1300})]


def test_missing_hostname_generates_name_and_gap() -> None:
    machine = read("version: v1alpha1\nmachine: {type: worker}\n").find_first(c.Machine)

    assert machine
    assert (machine.name, machine.has_explicit_name) == ("worker-1", False)
    assert machine.gaps == (
        "machines: several nodes may share this file; assuming one",
        "name: the file sets no hostname",
    )


def test_the_ingress_firewall_is_a_firewall() -> None:
    rule = "{apiVersion: v1alpha1, kind: NetworkRuleConfig, name: x, portSelector: {ports: [2379-2380], protocol: tcp}"
    text = f"""version: v1alpha1
machine: {{type: worker, network: {{hostname: w}}}}
---
{{apiVersion: v1alpha1, kind: NetworkDefaultActionConfig, ingress: block}}
---
{rule}, ingress: [{{subnet: 10.0.0.0/8}}]}}
"""
    firewall = read(text).find_first(c.Firewall)

    assert firewall
    assert firewall.fields == {
        "machines": ("w",),
        "rules": (c.FirewallRule("tcp", (2379, 2380), ("10.0.0.0/8",), "x"),),
    }


def test_etcd_settings_and_sysctls_are_imported() -> None:
    spec = read(
        "cluster:\n  etcd:\n"
        "    extraArgs: {heartbeat-interval: 200, election-timeout: '2000', quota-backend-bytes: 4294967296}\n"
        "machine:\n  type: controlplane\n  sysctls: {vm.max_map_count: 1000000}\n"
        "---\n{apiVersion: v1alpha1, kind: SysctlConfig, params: {net.core.rmem_max: '7'}}\n"
    )
    etcd = spec.find_first(c.RaftGroup)
    machine = spec.find_first(c.Machine)

    assert etcd and machine
    assert etcd.fields == {"heartbeat": 0.2, "election": 2.0, "quota": 2.0**32}
    assert machine.fields["sysctls"] == ("net.core.rmem_max=7", "vm.max_map_count=1000000")


def test_vip_on_worker_is_a_gap() -> None:
    interfaces = "{interfaces: [{interface: eth0, addresses: [10.9.0.7/24], vip: {ip: 10.9.0.5}}]}"
    spec = read(f"version: v1alpha1\nmachine:\n  type: worker\n  network: {interfaces}\n")
    machine = spec.find_first(c.Machine)

    assert machine and spec.find_first(c.LoadBalancer) is None
    assert any(gap.startswith("vip: x.yaml:4 ") for gap in machine.gaps)


def test_talosctl_output_is_imported() -> None:
    def format_resource(name: str, spec: str) -> str:
        return f"node: {name}\nmetadata:\n    type: MachineConfigs.config.talos.dev\n    id: v1alpha1\nspec: {spec}\n"

    text = "|\n    version: v1alpha1\n    machine:\n        type: worker\n        network: {hostname: NAME}\n"
    spec = read("---\n".join(format_resource(name, text.replace("NAME", name)) for name in ("a-1", "a-2")))
    old = read(
        format_resource("b", "{version: v1alpha1, machine: {type: controlplane, network: {hostname: b}}}")
    )

    assert [machine.name for machine in spec.find_all(c.Machine)] == ["a-1", "a-2"]
    assert [machine.get("role") for machine in old.find_all(c.Machine)] == ["control-plane"]


def test_sops_encryption_is_reported() -> None:
    secret = "ENC[AES256_GCM,data:aa,iv:bb,tag:cc,type:str]"
    with pytest.raises(InputError, match="SOPS"):
        read(f"version: {secret}\nmachine:\n  type: {secret}\nsops: {{mac: x}}\n")

    spec = read(f"machine:\n  type: worker\n  network:\n    hostname: {secret}\nsops: {{mac: x}}\n")
    assert [machine.name for machine in spec.find_all(c.Machine)] == ["worker-1"]
    assert "x.yaml:4: machine.network.hostname is encrypted" in spec.left_out


def test_delete_patches_remove_settings() -> None:
    spec = read(
        "machine: {type: controlplane}\n"
        "---\n{apiVersion: v1alpha1, kind: KubeNodeConfig, labels: {a: b}, taints: {x: NoSchedule}}\n"
        "---\n{apiVersion: v1alpha1, kind: Layer2VIPConfig, name: 10.7.0.5, link: eth0}\n"
        "---\n{apiVersion: v1alpha1, kind: KubeFlannelCNIConfig, $patch: delete}\n"
        "---\n{apiVersion: v1alpha1, kind: Layer2VIPConfig, name: 10.7.0.5, $patch: delete}\n"
        "---\napiVersion: v1alpha1\nkind: KubeNodeConfig\n"
        "taints:\n  node-role.kubernetes.io/control-plane: {$patch: delete}\n"
    )

    assert spec.versions["cni"] == "none"
    assert spec.settings["allow_scheduling"] is True
    assert spec.find_first(c.LoadBalancer) is None
    assert spec.left_out == ()


def test_cidr_patch_leaves_cni_unspecified() -> None:
    spec = read("apiVersion: v1alpha1\nkind: KubeNetworkConfig\npodSubnets: [10.90.0.0/16]\n")

    assert "cni" not in spec.versions
