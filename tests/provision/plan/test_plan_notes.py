"""A design that cannot work gets a note or a refusal, with advice that can be followed."""

from __future__ import annotations

from dataclasses import replace

import pytest

from meshlab.api.provisioning.options import flags_to_keywords
from meshlab.live.target import Clients
from meshlab.model.spec import data_file, load
from meshlab.model.spec.inline_patch import InlinePatch
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.notices import format_approval_notices
from meshlab.provision.plan.builder import CannotPlan


def read_notes(topology, target, mode="direct"):
    return "\n".join(
        format_approval_notices(plan_bringup(topology, target, mode, compare_live=False), topology)
    )


@pytest.mark.parametrize(
    ("image", "is_unknown"),
    [
        ("openbao/openbao:stable", True),
        ("mirror.example/secrets:2.7.2", True),
        (f"openbao/openbao@sha256:{'b' * 64}", True),
        (f"openbao/openbao:2.7.2@sha256:{'b' * 64}", False),
    ],
)
def test_an_image_that_may_lack_the_kms_seal_has_a_note(cluster, target, image, is_unknown):
    vault = next(workload for workload in cluster.workloads if workload.role == "vault")
    topology = cluster.with_component(replace(vault, image=image, seal="awskms"))
    assert (image in read_notes(topology, target)) == is_unknown


@pytest.mark.long
@pytest.mark.parametrize("mode", ["direct", "omni"])
@pytest.mark.parametrize("value", [65530, 1000000])
def test_a_sysctl_that_stops_a_chain_node_has_a_note(cluster, target, mode, value):
    cluster = replace(cluster, versions=replace(cluster.versions, talos="v1.14.1"))
    machine = cluster.machine(cluster["solana"].machines[0])
    setting = f"{{vm.max_map_count: '{value}'}}"
    for change in (
        {"sysctls": (f"vm/max_map_count={value}",)},
        {"patches": (InlinePatch(f"machine: {{sysctls: {setting}}}"),)},
        {"patches": (InlinePatch(f"{{apiVersion: v1alpha1, kind: SysctlConfig, params: {setting}}}"),)},
    ):
        notes = read_notes(cluster.with_component(replace(machine, **change)), target, mode)
        assert ("vm.max_map_count=1000000" in notes) == (value < 1000000)


def test_a_tiny_pod_mtu_is_refused(cluster, target):
    cluster = replace(cluster, versions=replace(cluster.versions, talos="v1.14.1"))
    with pytest.raises(CannotPlan, match="at least 576"):
        read_notes(replace(cluster, networks=replace(cluster.networks, pod_mtu=137)), target)
    assert "pod-mtu" not in read_notes(
        replace(cluster, networks=replace(cluster.networks, pod_mtu=576)), target
    )


def test_omni_mode_without_omni_has_a_note_offline_and_is_refused_when_bound(target):
    rack = load(data_file("examples/colocation.yaml"))
    assert "Omni's URL" in read_notes(rack, target, "omni")
    with pytest.raises(CannotPlan, match="Omni's URL"):
        plan_bringup(rack, replace(target, clients=Clients()), "omni")


@pytest.mark.parametrize(
    ("text", "translated"),
    [
        ("run `meshlab apply SPEC --snapshot etcd --no-drain`", None),
        ("run `talosctl reset --reboot`", None),
        ("use --reboot-mode", None),
        ("set `a`, or add --upgrade talos and `--reboot`", "set `a`, or add upgrade='talos' and `reboot=`"),
        ("use --leave-out vault-1 --leave-out w-2", "use leave_out=['vault-1', 'w-2']"),
    ],
)
def test_only_flags_outside_commands_become_keywords(text, translated):
    assert flags_to_keywords(text) == (translated or text)
