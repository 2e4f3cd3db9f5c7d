"""Import of Talos machine configs, in single- and multi-document form, and of patches."""

from __future__ import annotations

import pytest

from fakes.amber import NEW_FORM, OLD_FORM
from meshlab.importers.configs.talos_config import TalosConfig
from meshlab.importers.partial_spec import Stated
from meshlab.model import InputError
from meshlab.model import components as c


def read(text: str) -> Stated:
    assert TalosConfig().recognises("x.yaml", text)
    return TalosConfig().read(text, "x.yaml", {})


@pytest.mark.parametrize("text", [OLD_FORM, NEW_FORM], ids=["up to 1.13", "from 1.14 on"])
def test_both_forms_give_the_machine_its_address_and_what_the_cluster_shares(text: str) -> None:
    spec = read(text)

    machine, balancer, overlay = (spec.one(kind) for kind in (c.Machine, c.LoadBalancer, c.Overlay))
    assert machine and balancer and overlay
    assert (machine.name, machine.said) == (
        "amber-1",
        {"role": "control-plane", "address": "10.30.1.11", "other_addresses": ("192.168.9.4",)},
    )
    assert balancer.said == {"technology": "vip", "address": "10.30.1.5", "targets": ("amber-1",)}
    assert overlay.said == {"allow_down_peer_bypass": True}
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
    assert read(OLD_FORM).versions == {"talos": "v1.12.4", "kubernetes": "v1.35.4", "cni": "cilium"}


def test_what_a_spec_cannot_say_is_listed_with_its_line() -> None:
    assert read(OLD_FORM).left_out == ("x.yaml:20: machine.time.bootTimeout",)
    assert read(NEW_FORM).left_out == ("x.yaml:33: WatchdogTimerConfig",)


def test_disks_without_a_size_are_doubts() -> None:
    old = read(OLD_FORM).one(c.Machine)
    new = read(NEW_FORM).one(c.Machine)

    assert old and old.doubts == ("disks: x.yaml:19 installs Talos on /dev/nvme0n1 but gives no size",)
    assert new and new.doubts == ("disks: x.yaml:31 requests 2TiB to 4TiB of disk space for chain",)


def test_kubespan_is_off_where_a_whole_configuration_does_not_turn_it_on() -> None:
    text = "version: v1alpha1\nmachine: {type: worker}\n"

    assert read(text).absent == {c.Overlay, c.Discovery}
    assert not read("cluster:\n  allowSchedulingOnControlPlanes: true\n").absent


def test_a_patch_for_all_machines_gives_no_machine() -> None:
    spec = read("machine:\n  network:\n    kubespan: {enabled: true, mtu: 1300}\n")

    assert [(part.kind, part.said) for part in spec.parts] == [(c.Overlay, {"mtu": 1300})]


def test_a_file_without_a_hostname_says_that_the_name_is_made_up() -> None:
    machine = read("version: v1alpha1\nmachine: {type: worker}\n").one(c.Machine)

    assert machine
    assert (machine.name, machine.named) == ("worker-1", False)
    assert machine.doubts == (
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
    firewall = read(text).one(c.Firewall)

    assert firewall
    assert firewall.said == {
        "machines": ("w",),
        "rules": (c.FirewallRule("tcp", (2379, 2380), ("10.0.0.0/8",), "x"),),
    }


def test_times_of_etcd_and_settings_of_the_kernel_are_taken_from_either_form() -> None:
    spec = read(
        "cluster:\n  etcd:\n"
        "    extraArgs: {heartbeat-interval: 200, election-timeout: '2000', quota-backend-bytes: 4294967296}\n"
        "machine:\n  type: controlplane\n  sysctls: {vm.max_map_count: 1000000}\n"
        "---\n{apiVersion: v1alpha1, kind: SysctlConfig, params: {net.core.rmem_max: '7'}}\n"
    )
    etcd = spec.one(c.RaftGroup)
    machine = spec.one(c.Machine)

    assert etcd and machine
    assert etcd.said == {"heartbeat": 0.2, "election": 2.0, "quota": 2.0**32}
    assert machine.said["sysctls"] == ("net.core.rmem_max=7", "vm.max_map_count=1000000")


def test_a_worker_holds_no_virtual_address() -> None:
    interfaces = "{interfaces: [{interface: eth0, addresses: [10.9.0.7/24], vip: {ip: 10.9.0.5}}]}"
    spec = read(f"version: v1alpha1\nmachine:\n  type: worker\n  network: {interfaces}\n")
    machine = spec.one(c.Machine)

    assert machine and spec.one(c.LoadBalancer) is None
    assert any(gap.startswith("vip: x.yaml:4 ") for gap in machine.doubts)


def test_what_talosctl_prints_of_running_machines_is_read() -> None:
    def format_resource(name: str, spec: str) -> str:
        return f"node: {name}\nmetadata:\n    type: MachineConfigs.config.talos.dev\n    id: v1alpha1\nspec: {spec}\n"

    text = "|\n    version: v1alpha1\n    machine:\n        type: worker\n        network: {hostname: NAME}\n"
    spec = read("---\n".join(format_resource(name, text.replace("NAME", name)) for name in ("a-1", "a-2")))
    old = read(
        format_resource("b", "{version: v1alpha1, machine: {type: controlplane, network: {hostname: b}}}")
    )

    assert [machine.name for machine in spec.of(c.Machine)] == ["a-1", "a-2"]
    assert [machine.get("role") for machine in old.of(c.Machine)] == ["control-plane"]


def test_an_encrypted_file_is_called_so_and_single_encrypted_values_are_open() -> None:
    secret = "ENC[AES256_GCM,data:aa,iv:bb,tag:cc,type:str]"
    with pytest.raises(InputError, match="SOPS"):
        read(f"version: {secret}\nmachine:\n  type: {secret}\nsops: {{mac: x}}\n")

    spec = read(f"machine:\n  type: worker\n  network:\n    hostname: {secret}\nsops: {{mac: x}}\n")
    assert [machine.name for machine in spec.of(c.Machine)] == ["worker-1"]
    assert "x.yaml:4: machine.network.hostname is encrypted" in spec.left_out


def test_what_a_patch_deletes_is_not_taken_as_said() -> None:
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
    assert spec.one(c.LoadBalancer) is None
    assert spec.left_out == ()


def test_a_patch_of_ranges_says_nothing_of_the_cni() -> None:
    spec = read("apiVersion: v1alpha1\nkind: KubeNetworkConfig\npodSubnets: [10.90.0.0/16]\n")

    assert "cni" not in spec.versions
