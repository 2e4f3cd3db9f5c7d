"""The effect of each config change decides how it reaches running machines, or that it must not."""

from __future__ import annotations

from contextlib import contextmanager
from dataclasses import replace
from types import SimpleNamespace

import pytest

from fakes.racks import HOSTS, start_bare_metal_site
from meshlab.live.omni import resources as types
from meshlab.live.secret import Secret
from meshlab.live.talos.apply_modes import IMMEDIATE_FEATURES, IMMEDIATE_MACHINE_KEYS
from meshlab.live.talos.config_schema import keys
from meshlab.live.talos.config_schema.minors import MINORS
from meshlab.live.talos.machine_config import build_node_config
from meshlab.live.talos.patch import apply_patches, parse_documents
from meshlab.live.talos.setting_effects import get_setting_effect
from meshlab.live.talos.volume_formats import read_volume_formats
from meshlab.model.spec import data_file, load
from meshlab.model.spec.inline_patch import InlinePatch
from meshlab.provision import planner
from meshlab.provision.bringup import destroy, plan_bringup
from meshlab.provision.compare import compare
from meshlab.provision.export.policies import collect_permissions
from meshlab.provision.guard.guard import Guard
from meshlab.provision.maintenance.config_rollout import find_rollout
from meshlab.provision.maintenance.reboot import plan_reboot
from meshlab.provision.observed_state import ObservedState
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.plan.outcome import StepFailed
from meshlab.provision.plan.plan import Action
from meshlab.provision.run.applied_spec import SpecEdits
from meshlab.provision.run.user_steps import list_user_steps
from meshlab.provision.state.ownership import Ownership
from meshlab.provision.state.records import Outcome, RecordKind
from meshlab.provision.systems.omni.interruptions import needs_turn
from meshlab.provision.systems.operations import create_operation
from meshlab.provision.systems.permissions import DATA_READ_PERMISSIONS, allow_kubernetes, allow_vault
from meshlab.provision.systems.session import open_context
from meshlab.provision.systems.talos.config_drift import (
    applies_in_place,
    changes_network,
    diff_machine_config,
    diff_patch,
)
from meshlab.provision.systems.talos.configuration import ApplyConfiguration
from meshlab.provision.systems.talos.volume_changes import find_impossible_changes
from support.clock import until

NODE_KEY = "{slot: 0, nodeID: {}}"
STATIC_KEY = "{slot: 1, static: {passphrase: hunter2}}"
FILE = "machine: {files: [{path: /var/a, op: create, content: a}]}"
ETCD_FLAG = "cluster: {etcd: {extraArgs: {snapshot-count: '5'}}}"
API_FLAG = "cluster: {apiServer: {extraArgs: {v: '2'}}}"
FLANNEL_POLICIES = "cluster: {network: {cni: {flannel: {kubeNetworkPoliciesEnabled: true}}}}"
RP_FILTER = "machine: {sysctls: {net.ipv4.conf.all.rp_filter: '1'}}"
MASTERS = ["master-1", "master-2", "master-3"]


def encrypt(*slots, legacy=False):
    encryption = f"{{provider: luks2, keys: [{', '.join(slots)}]}}"
    if legacy:
        return f"machine: {{systemDiskEncryption: {{ephemeral: {encryption}}}}}\n"
    return f"apiVersion: v1alpha1\nkind: VolumeConfig\nname: EPHEMERAL\nencryption: {encryption}\n"


@pytest.mark.parametrize("minor", MINORS)
def test_every_setting_in_the_schema_has_an_effect(minor):
    paths = [f"{section}.{key}" for section in ("machine", "cluster") for key in keys.V1ALPHA1[section]]
    paths += [*keys.KEYS_BY_DOCUMENT_KIND, *keys.UNCHECKED_DOCUMENT_KINDS]
    assert not [path for path in paths if get_setting_effect(path, f"v1.{minor[1]}.0") == "unknown"]


def test_what_talos_refuses_to_apply_at_once_needs_a_reboot():
    immediate = IMMEDIATE_MACHINE_KEYS | {f"features.{key}" for key in IMMEDIATE_FEATURES}
    for key in (*keys.MACHINE, *(f"features.{key}" for key in keys.MACHINE["features"])):
        assert (get_setting_effect(f"machine.{key}") in ("reboot", "volume-format")) == (key not in immediate)


@pytest.mark.parametrize(
    ("patch", "effect", "in_place"),
    [
        ("machine: {nodeLabels: {a.b/c: d}}", "immediate", True),
        ("machine: {nodeTaints: {a: 'b:NoExecute'}}", "disruptive", False),
        ("machine: {install: {extraKernelArgs: [a]}}", "next-install", True),
        ("machine: {kubelet: {extraConfig: {maxPods: 9}}}", "restarts-kubelet", True),
        ("{kind: UserVolumeConfig, name: a, encryption: {provider: luks2}}", "immediate", True),
        ("{kind: UserVolumeConfig, name: a, $patch: delete}", "disruptive", False),
        ("{version: v1alpha1, cluster: {}, machine: {sysctls: {a: b}}}", "immediate", True),
        ("machine: {kernel: {modules: [{name: a, parameters: [b]}]}}", "disruptive", False),
        ("{kind: FutureConfig, a: b}", "unknown", False),
        (encrypt(NODE_KEY), "volume-format", False),
        ("{kind: SysctlConfig, params: {vm.swappiness: '1'}}", "immediate", True),
        (FLANNEL_POLICIES, "manifest-sync", True),
        (ETCD_FLAG, "next-boot", True),
        (API_FLAG, "restarts", False),
        (FILE, "reboot", False),
    ],
)
def test_effect_of_a_patch(patch, effect, in_place):
    (edit,) = diff_patch(patch, "")
    assert (edit.masked().effect, applies_in_place([edit])) == (effect, in_place)


@pytest.mark.parametrize(
    ("new", "old"),
    [
        (RP_FILTER, ""),
        ("machine: {sysctls: {net/ipv4/conf/eth0.7/rp_filter: '1'}}", ""),
        ("machine: {sysctls: {$patch: delete}}", ""),
        ("machine: {sysfs: {class.net.eth0.mtu: '1200'}}", ""),
        ("{kind: SysctlConfig, params: {a: b, net.ipv4.ip_forward: '0'}}", ""),
        (
            "{kind: SysctlConfig, params: {a: b, net.ipv4.ip_forward: '0'}}",
            "{kind: SysctlConfig, params: {a: b}}",
        ),
        ("{kind: SysfsConfig, params: {class.net.eth0.mtu: '1200'}}", ""),
        ("{kind: KubeNodeConfig, nodeIP: {validSubnets: [10.0.0.0/8]}}", "{kind: KubeNodeConfig}"),
    ],
)
def test_network_settings_get_a_turn_a_trial_and_the_quorum_guard(new, old):
    for edits in (diff_patch(new, old), diff_patch(old, new)):
        assert needs_turn(edits) and all(map(changes_network, edits)) and not applies_in_place(edits)


def test_udev_rules_need_no_reboot_from_talos_1_14():
    configs = Secret("machine: {udev: {rules: [a]}}"), Secret("machine: {}")
    assert [diff_machine_config(*configs, version)[0].reboots for version in ("v1.13.9", "v1.14.1")] == [
        True,
        False,
    ]


@pytest.fixture
def roll(cluster, target, monkeypatch):
    """A function that plans the bring-up of a running cluster in which some machines lack a patch."""

    def build(patch, machines, nodes=Action.UNCHANGED, silent=(), **options):
        def compare_with_cluster(plan, observed):
            edits = {f"talos/{name}-config": diff_patch(patch, "") for name in machines}
            actions = {step.id: Action.CHANGE if step.id in edits else Action.UNCHANGED for step in plan}
            actions |= dict.fromkeys(silent, Action.UNREACHABLE)
            return replace(plan, edits=edits, actions=actions | {"kubernetes/nodes": nodes})

        monkeypatch.setattr(planner, "_compare_and_check", compare_with_cluster)
        monkeypatch.setattr(planner, "can_reach_aws", lambda _: False)
        return plan_bringup(cluster, target, "direct", **options)

    return build


def list_rebooted(plan):
    return [step.settings["node"]["hostname"] for step in plan if step.settings.get("may_reboot")]


def list_drained(plan):
    return [step.settings["node"] for step in plan.changes if step.operation == "kubernetes.drain"]


@pytest.mark.parametrize("nodes", [Action.UNCHANGED, Action.WAIT])
def test_boot_time_change_is_tested_on_one_node_first(roll, nodes):
    plan = roll(ETCD_FLAG, MASTERS, nodes)
    assert list_rebooted(plan) == list_drained(plan) == ["master-1"]
    assert "talos/etcd-after-master-1" in plan.ancestors("talos/master-2-config")
    assert plan.actions["kubernetes/uncordon-master-1"] is Action.CHANGE


@pytest.mark.parametrize("nodes", [Action.UNCHANGED, Action.WAIT])
def test_next_machine_waits_for_restarted_components(roll, nodes):
    plan = roll(API_FLAG, MASTERS, nodes)
    assert "talos/components-master-1" in plan.ancestors("talos/master-2-config") and not list_rebooted(plan)


def test_every_member_reboots_for_a_new_peer_address(roll):
    assert list_rebooted(roll("cluster: {etcd: {advertisedSubnets: [10.20.0.0/16]}}", MASTERS)) == MASTERS


@pytest.mark.parametrize(
    ("patch", "talos", "reported"),
    [
        (FLANNEL_POLICIES, "v1.13.9", False),  # The run itself updates flannel.
        ("cluster: {proxy: {mode: nftables}}", "v1.13.9", True),
        ("cluster: {coreDNS: {disabled: true}}", "v1.13.9", True),
        ("cluster: {inlineManifests: [{name: a, contents: b}]}", "v1.13.9", True),
        ("machine: {features: {kubePrism: {port: 7446}}}", "v1.13.9", True),
        ("{kind: KubeFlannelCNIConfig, backendMTU: 1400}", "v1.14.1", True),
        ("{kind: KubeSpanConfig, mtu: 1400}", "v1.14.1", True),
        ("{kind: KubeSpanConfig, mtu: 1400}", "v1.13.9", False),
        (API_FLAG, "v1.13.9", False),
    ],
)
def test_a_needed_manifest_sync_is_reported(roll, cluster, patch, talos, reported):
    topology = replace(cluster, versions=replace(cluster.versions, talos=talos))
    steps = list_user_steps(roll(patch, MASTERS), topology, SpecEdits())
    assert ["upgrade-k8s --to 1.36.3" in step.command for step in steps] == [True] * reported


@pytest.mark.parametrize(("booted", "requested"), [("direct", "omni"), ("omni", "direct")])
def test_a_mode_that_the_emulator_was_not_started_for_is_refused(cluster, target, booted, requested):
    with pytest.raises(CannotPlan, match="emulate up"):
        plan_bringup(cluster, replace(target, mode=booted), requested)


def test_omni_mode_without_an_omni_is_refused(target):
    with pytest.raises(CannotPlan, match="Omni's URL"):
        plan_bringup(load(data_file("examples/colocation.yaml")), target, "omni")


def test_machine_that_did_not_answer_is_not_changed_out_of_turn(roll, monkeypatch):
    silent = frozenset({"talos/master-3-config"})
    monkeypatch.setattr(planner, "read_completed_steps", lambda _: silent)
    operation = create_operation(roll(API_FLAG, MASTERS[:2], silent=silent)["talos/master-3-config"])
    with pytest.raises(StepFailed, match="plan again"):
        operation._reconfigure(None, diff_patch(API_FLAG, ""))


@pytest.mark.parametrize(
    ("history", "waits"),
    [
        ("master-1-config", True),
        ("master-1-config master-1-config!", True),
        ("master-1-config master-1-config! components-master-1", True),
        ("master-1-config master-1-config! components-master-1 components-master-1!", False),
        ("", False),
    ],
)
def test_new_plan_waits_for_a_machine_whose_restart_was_never_seen(history, waits, roll, monkeypatch):
    """`history` lists the steps that began after the installation. An exclamation mark is a result."""
    rows = [
        SimpleNamespace(
            run="bring-up-0",
            step=f"talos/{name.rstrip('!')}",
            kind=RecordKind.RESULT if "!" in name else RecordKind.INTENT,
        )
        for name in f"master-1-config master-1-config! {history}".split()
    ]
    monkeypatch.setattr(Ownership, "current_rows", rows)
    plan = roll(API_FLAG, MASTERS[1:])
    assert ("talos/components-master-1" in plan.ancestors("talos/master-2-config")) == waits


@pytest.mark.long
def test_policies_cover_what_only_the_live_state_calls_for(roll, cluster, target):
    granted = collect_permissions(plan_bringup(cluster, target, "direct", compare_live=False), cluster)
    rollout = roll(FILE, ["master-1", "worker-1"])
    assert all(create_operation(step).permissions() <= granted for step in rollout)
    assert (
        allow_vault("update sudo", "sys/step-down") | allow_kubernetes("delete", "pods", "vault", "vault-2")
        <= granted
    )
    assert collect_permissions(destroy(cluster, target, compare_live=False), cluster) >= DATA_READ_PERMISSIONS


def test_config_reboots_drain_unless_the_user_opts_out(roll):
    workers = ["worker-1", "worker-2"]
    plan = roll(FILE, workers)
    assert list_rebooted(plan) == list_drained(plan) == workers
    # An indirect dependency would not do: the runner completes satisfied steps out of order.
    assert "kubernetes/workloads-after-worker-2" in plan.steps[-1].needs
    plan = roll(FILE, workers, drain=False)
    assert list_rebooted(plan) == workers and not list_drained(plan) and plan["talos/worker-1-config"].caution


@pytest.mark.parametrize(("drain", "drained"), [(None, MASTERS[1:]), (True, MASTERS), (False, [])])
def test_reboot_drains_the_nodes_that_can_be_drained(drain, drained, cluster, target, monkeypatch):
    monkeypatch.setattr(ObservedState, "drain_blockers", {"master-1": "its Node is not Ready"})
    plan = plan_reboot(cluster, target, MASTERS, drain=drain)
    assert (
        list_drained(plan)
        == [name for name in MASTERS if not plan[f"talos/reboot-{name}"].caution]
        == drained
    )


def test_shutdown_leaves_chain_nodes_their_grace_period(cluster, target):
    plan = plan_bringup(cluster, target, "direct", compare_live=False)
    for chain, period in (("solana", "310s"), ("tron", "130s")):
        node = ApplyConfiguration.from_step(plan[f"talos/{cluster[chain].machines[0]}-config"]).node
        assert build_node_config(node)["kubelet"]["extraConfig"]["shutdownGracePeriod"] == period


@pytest.mark.parametrize(
    ("live", "desired", "enrolled", "refused"),
    [
        ("", encrypt(NODE_KEY, legacy=True), [], True),
        (encrypt(NODE_KEY), encrypt(NODE_KEY), [], True),
        (encrypt(NODE_KEY), "", [], False),
        (encrypt(NODE_KEY, legacy=True), encrypt(NODE_KEY), ["nodeID"], False),
        (encrypt(NODE_KEY), encrypt(NODE_KEY, STATIC_KEY), ["nodeID"], False),
        (encrypt(NODE_KEY, STATIC_KEY), encrypt(STATIC_KEY), ["nodeID", "static"], False),
        (encrypt(NODE_KEY, STATIC_KEY), encrypt(STATIC_KEY), ["nodeID"], True),
        (encrypt(STATIC_KEY), encrypt(STATIC_KEY.replace("hunter2", "other")), ["static"], True),
    ],
)
def test_a_volume_must_still_open_with_an_enrolled_key(live, desired, enrolled, refused):
    status = {"encryptionProvider": "luks2", "configuredEncryptionKeys": enrolled} if enrolled else {}
    client = SimpleNamespace(
        list=lambda _: [SimpleNamespace(id="EPHEMERAL", data={"phase": "ready", **status})]
    )
    formats = [read_volume_formats(parse_documents(text)) for text in (desired, live)]
    diffs = find_impossible_changes(client, "a", *formats)
    assert bool(diffs) == refused and "hunter2" not in repr((diffs, formats))


def set_patches(site, name, *patches):
    machine = replace(site.topology.machine(name), patches=tuple(map(InlinePatch, patches)))
    site.topology = site.topology.with_component(machine)


@contextmanager
def install(folder, mode, *worker_patches):
    with start_bare_metal_site(folder, mode) as site:
        set_patches(site, "worker-1", *worker_patches)
        machines = {name: site.boot(name) for name in HOSTS}
        plan = site.plan("omni/running") if mode == "omni" else site.plan_installation()
        assert site.run(plan) is Outcome.DONE, site.text
        yield site, machines


@pytest.mark.long
@pytest.mark.parametrize("mode", ["direct", "omni"])
def test_a_new_kubernetes_version_is_refused_before_approval(mode, tmp_path):
    with install(tmp_path, mode) as (site, _):
        site.topology = replace(site.topology, versions=replace(site.topology.versions, kubernetes="v1.36.4"))
        with open_context(site.target, "lab") as context:
            plan = compare(site.plan_installation(), context)
        with pytest.raises(CannotPlan, match="--upgrade kubernetes"):
            find_rollout(plan)


@pytest.mark.long
@pytest.mark.parametrize("mode", ["direct", "omni"])
def test_adding_and_removing_encryption_are_refused_and_would_not_boot(mode, tmp_path):
    with install(tmp_path, mode, encrypt(NODE_KEY)) as (site, machines):
        installed = site.topology
        configs = {name: machine.config_text for name, machine in machines.items()}
        for name, patches in (
            ("master-1", [encrypt(NODE_KEY)]),
            ("master-1", [encrypt(NODE_KEY, legacy=True)]),
            ("worker-1", []),
        ):
            site.topology = installed
            set_patches(site, name, *patches)
            plan = site.plan_installation()
            with (
                open_context(site.target, "lab") as context,
                pytest.raises(CannotPlan, match=f"EPHEMERAL on {name}"),
            ):
                find_rollout(compare(plan, context))
            assert site.run(plan) is Outcome.FAILED and "EPHEMERAL" in site.text
            assert machines[name].config_text == configs[name]

        removal = "{apiVersion: v1alpha1, kind: VolumeConfig, name: EPHEMERAL, $patch: delete}"
        for name, patch in (("worker-1", removal), ("master-1", encrypt(NODE_KEY))):
            machine = machines[name]
            site.wait(machine.power_off())
            machine.save_config(apply_patches(configs[name].reveal(), [patch]))
            site.wait(machine.power_on())
            until(
                lambda machine=machine: "volumes failed" in "".join(machine.kernel.lines), "the boot to fail"
            )
            assert machine.stage == "booting" and machine.services.get("kubelet") is None


@pytest.mark.long
def test_inserting_a_patch_in_omni_leaves_the_others_alone(tmp_path):
    bond = "apiVersion: v1alpha1\nkind: BondConfig\nname: bond0\nlinks: [eno1]\nbondMode: 802.3ad\n"
    with install(tmp_path, "omni", bond) as (site, machines):
        before = site.client.resources(types.CONFIG_PATCH)
        set_patches(site, "worker-1", FILE, bond)
        assert site.run(site.plan_installation()) is Outcome.DONE, site.text
        after = site.client.resources(types.CONFIG_PATCH)
        assert len(after) == len(before) + 1 and all(patch in after for patch in before)
        worker = machines["worker-1"]
        until(
            lambda: (config := worker.config) and config.get_value("machine.files"), "Omni to apply the patch"
        )


@pytest.mark.long
def test_omni_sync_that_was_planned_blindly_leaves_running_machines_alone(tmp_path):
    with install(tmp_path, "omni") as (site, _):
        worker = site.topology.machine("worker-1")
        set_patches(site, "worker-1", FILE)
        set_patches(site, "master-1", "machine: {sysctls: {harmless: '1'}}")
        unjoined = replace(worker, name="worker-2", address=f"{worker.address}1")
        assert plan_bringup(site.topology.with_component(unjoined), site.target)["omni/cluster"].settings[
            "unchecked"
        ]
        plan = site.plan_installation()
        sync = replace(plan.steps[-1], settings={**plan.steps[-1].settings, "unchecked": True})
        assert site.run(replace(plan, steps=(*plan.steps[:-1], sync))) is Outcome.DONE, site.text
        written = "".join(patch.spec.data for patch in site.client.resources(types.CONFIG_PATCH))
        assert "harmless" in written and "/var/a" not in written


@pytest.mark.long
def test_cluster_wide_changes_in_omni_take_turns(tmp_path):
    with install(tmp_path, "omni") as (site, _):
        original = site.topology
        policies = replace(original, versions=replace(original.versions, flannel_policies=False))
        [sync] = list_user_steps(plan_bringup(policies, site.target), policies, SpecEdits())
        assert "manifest-sync" in sync.command
        plan = plan_bringup(replace(original, patches=(InlinePatch(RP_FILTER),)), site.target)
        assert "omni/master-1-config" in plan.ancestors("omni/worker-1-config")
        assert [verdict.step for verdict in Guard(original).refusals(plan)] == ["omni/master-1-config"]


@pytest.mark.long
def test_config_that_talos_rejects_stops_its_omni_turn_also_on_resuming(tmp_path, monkeypatch):
    def reject(text):
        raise ValueError("not on this hardware")

    with install(tmp_path, "omni") as (site, machines):
        set_patches(site, "master-1", API_FLAG)
        plan = plan_bringup(site.topology, site.target)
        turn = plan["omni/master-1-config"]
        assert {"omni/talosconfig", "omni/kubeconfig"} <= plan.ancestors(turn.id)
        assert [verdict.step for verdict in Guard(site.topology).refusals(plan)] == [turn.id], (
            "the only voter"
        )
        plan = replace(plan, steps=(*(step for step in plan if step.id in plan.ancestors(turn.id)), turn))
        monkeypatch.setattr(machines["master-1"], "validate_config", reject)
        for _ in range(2):
            assert site.run(plan) is Outcome.FAILED and "not on this hardware" in site.text
