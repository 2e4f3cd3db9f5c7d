"""Upgrade steps: installing and booting Talos, failed boots, image tags and node drains."""

from __future__ import annotations

import asyncio
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from fakes import talos_site
from fakes.talos_site import TalosTestSite, call, shared_bundle, until
from meshlab.live.kubernetes import KubernetesError
from meshlab.live.talos.config_text import with_entries
from meshlab.live.talos.extensions import Extensions, read_extensions
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.maintenance.upgrade import plan_upgrade
from meshlab.provision.plan.outcome import Absent, Found, StepFailed
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.state.connections import TALOSCONFIG
from meshlab.provision.state.records import RecordKind
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.kubernetes.upgrading import UpgradeKubeProxy
from meshlab.provision.systems.operations import create_operation
from meshlab.provision.systems.session import open_context
from meshlab.provision.systems.talos.configuration import ApplyConfiguration
from meshlab.provision.systems.talos.images import INSTALLER_IMAGE_PATH, read_config_value, retag_image
from meshlab.provision.systems.talos.rebooting import BOOT_ID_PREFIX, RebootMachine
from support.clock import WAIT_TIMEOUT_S
from support.message_values import extract_absent_values, extract_values
from support.single_control_plane import SUBNET, readdress_step, run_on_control_plane, wait_for_probe


@pytest.fixture
def configure(cluster: Topology, target: Target) -> Step:
    return plan_bringup(cluster, target, compare_live=False)["talos/master-2-config"]


@pytest.fixture
def upgrade(cluster: Topology, target: Target) -> Plan:
    return plan_upgrade(cluster, target, "talos", compare_live=False)


def with_journaled_progress(context: OperationContext, plan: Plan, step: Step) -> OperationContext:
    """Return a context that writes progress messages to the journal, as a run does."""
    journal = context.journal
    assert journal is not None
    journal.begin(plan.run, plan.hash, plan.purpose, plan.serial)
    return context.with_changes(
        report_progress=lambda text: journal.add(plan.run, step.id, RecordKind.PROGRESS, text) and None
    )


def test_talos_is_installed_before_reboot(
    tmp_path: Path, target: Target, configure: Step, upgrade: Plan
) -> None:
    async def scenario(site: TalosTestSite, context: OperationContext, step: Step) -> None:
        await wait_for_probe(step, context, Found)
        machine = site.site.machines["master-2"]
        install, boot, name = (
            readdress_step(upgrade[f"talos/{kind}-master-2"], site.address(21))
            for kind in ("install", "upgrade", "installer")
        )
        assert extract_absent_values(await call(create_operation(install).probe, context)) == ["v1.13.7"]
        await call(create_operation(install).perform, context)
        assert machine.talos_version == "v1.13.7" and machine.boots == 1
        result = await call(create_operation(boot).perform, with_journaled_progress(context, upgrade, boot))
        assert result.details["version"] == machine.talos_version == "v1.13.9" and machine.boots == 2
        await call(create_operation(name).perform, context)
        assert (await call(read_config_value, site.client(21), INSTALLER_IMAGE_PATH)).endswith(
            "installer:v1.13.9"
        )

    run_on_control_plane(tmp_path, target, configure, scenario, talos="v1.13.7")


def test_upgrade_keeps_image_extensions(
    tmp_path: Path, target: Target, configure: Step, upgrade: Plan
) -> None:
    extensions = Extensions(("iscsi-tools",), "a1" * 32)

    async def scenario(site: TalosTestSite, context: OperationContext, step: Step) -> None:
        await wait_for_probe(step, context, Found)
        machine = site.site.machines["master-2"]
        for kind in ("install", "upgrade"):
            await call(
                create_operation(readdress_step(upgrade[f"talos/{kind}-master-2"], site.address(21))).perform,
                context,
            )
        assert machine.talos_version == "v1.13.9"
        assert await call(read_extensions, site.client(21)) == extensions

        image = f"factory.talos.dev/aws-installer/{'b2' * 32}:v1.13.9"
        for kind in ("install", "upgrade"):
            planned = readdress_step(upgrade[f"talos/{kind}-master-2"], site.address(21))
            settings = {**planned.settings, "image": image, "new_schematic": "b2" * 32}
            operation = create_operation(replace(planned, settings=settings))
            assert isinstance(await call(operation.probe, context), Absent)
            await call(operation.perform, context)
        assert await call(read_extensions, site.client(21)) == Extensions(schematic="b2" * 32)

    run_on_control_plane(tmp_path, target, configure, scenario, talos="v1.13.7", extensions=extensions)


def test_apply_stages_a_change_that_would_reboot_a_worker(
    tmp_path: Path, target: Target, cluster: Topology
) -> None:
    plan = plan_bringup(cluster, target, compare_live=False)

    async def scenario(site: TalosTestSite, context: OperationContext, step: Step) -> None:
        await wait_for_probe(step, context, Found)
        configure = readdress_step(plan["talos/worker-1-config"], site.address(22))
        configure.settings["node"]["user_volumes"] = []
        configure.settings["cluster"]["endpoint"] = f"https://{site.address(21)}:6443"
        edited = with_entries(
            ApplyConfiguration.from_step(configure).generate_config(context),
            "machine",
            {"env": {"no_proxy": "a"}},
        )
        worker = site.machine("worker-1", 22, user_data=edited, installed=True, platform="aws")
        await worker.power_on()
        await wait_for_probe(configure, context, Found, lambda probe: probe.differs)
        result = await call(create_operation(configure).perform, context)
        assert result.details["staged"] and worker.boots == 1

    run_on_control_plane(tmp_path, target, plan["talos/master-2-config"], scenario)


def test_unpublished_version_fails_before_reboot(
    tmp_path: Path, target: Target, configure: Step, upgrade: Plan
) -> None:
    async def scenario(site: TalosTestSite, context: OperationContext, step: Step) -> None:
        await wait_for_probe(step, context, Found)
        install = readdress_step(upgrade["talos/install-master-2"], site.address(21))
        mistyped = replace(install, settings={**install.settings, "version": "v1.13.99"})
        with pytest.raises(StepFailed, match=r"installer:v1\.13\.99: not found") as failed:
            await call(create_operation(mistyped).perform, context)
        assert failed.value.reaction == "stop" and site.site.machines["master-2"].boots == 1

    run_on_control_plane(tmp_path, target, configure, scenario, talos="v1.13.7")


def test_probes_report_unreachable_machine(
    tmp_path: Path, target: Target, configure: Step, upgrade: Plan
) -> None:
    async def scenario(site: TalosTestSite, context: OperationContext, step: Step) -> None:
        await wait_for_probe(step, context, Found)
        boot = upgrade["talos/upgrade-master-2"]
        reboot = replace(boot, operation=RebootMachine.name)
        context = with_journaled_progress(context, upgrade, boot)
        context.report_progress(f"{BOOT_ID_PREFIX}an earlier one")
        for upgrade_step in (
            boot,
            reboot,
            upgrade["talos/install-master-2"],
            upgrade["talos/installer-master-2"],
        ):
            with pytest.raises(StepFailed, match="no response from"):
                await call(create_operation(readdress_step(upgrade_step, site.address(99))).probe, context)

    run_on_control_plane(tmp_path, target, configure, scenario, talos="v1.13.7")


def test_failed_boot_stops_upgrade(
    tmp_path: Path, target: Target, configure: Step, upgrade: Plan, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def scenario(site: TalosTestSite, context: OperationContext, step: Step) -> None:
        await wait_for_probe(step, context, Found)
        boot = readdress_step(upgrade["talos/upgrade-master-2"], site.address(21))
        journaled = with_journaled_progress(
            context, upgrade, boot
        )  # nothing was installed, so the old version boots
        with pytest.raises(StepFailed, match=r"v1\.13\.9 failed to boot .* v1\.13\.7") as caught:
            await call(create_operation(boot).perform, journaled)
        assert caught.value.reaction == "stop"
        assert extract_absent_values(await call(create_operation(boot).probe, journaled)) == ["v1.13.7"]

    run_on_control_plane(tmp_path, target, configure, scenario, talos="v1.13.7")


def test_talos_1_12_installs_during_reboot(
    tmp_path: Path, cluster: Topology, target: Target, upgrade: Plan
) -> None:
    from dataclasses import replace

    older = replace(cluster, versions=replace(cluster.versions, talos="v1.12.11", kubernetes="v1.35.4"))
    configure = plan_bringup(older, target, compare_live=False)["talos/master-2-config"]

    async def scenario(site: TalosTestSite, context: OperationContext, step: Step) -> None:
        await wait_for_probe(step, context, Found)
        install, boot = (
            readdress_step(upgrade[f"talos/{kind}-master-2"], site.address(21))
            for kind in ("install", "upgrade")
        )
        outcome = await call(create_operation(install).probe, context)
        assert isinstance(outcome, Found) and "during the reboot" in outcome.result.message
        await call(create_operation(boot).perform, with_journaled_progress(context, upgrade, boot))
        assert site.site.machines["master-2"].talos_version == "v1.13.9"

    run_on_control_plane(tmp_path, target, configure, scenario, talos="v1.12.11")


@pytest.mark.parametrize(("members", "expected"), [(1, Found), (3, Absent)])
def test_a_sole_etcd_member_keeps_its_leadership(upgrade: Plan, members: int, expected: type) -> None:
    leader = SimpleNamespace(leader=1, member_id=1)
    client = SimpleNamespace(etcd_status=lambda: leader, etcd_member_list=lambda **_: range(members))
    context: Any = SimpleNamespace(connections=SimpleNamespace(talos=lambda *_, **__: nullcontext(client)))
    assert isinstance(create_operation(upgrade["talos/forfeit-master-2"]).probe(context), expected)


def test_dead_member_is_removed_from_etcd(tmp_path: Path, target: Target) -> None:
    async def scenario() -> None:
        async with talos_site.start_talos_site(tmp_path / "site", shared_bundle(), SUBNET + 5) as site:
            masters = await site.control_planes(3)
            await until(
                lambda: (s := masters[0].services.get("etcd")) and s.state == "Preparing", "etcd waits"
            )
            await call(site.client(11).bootstrap)
            for machine in masters:
                await machine.wait_for("running", WAIT_TIMEOUT_S)
            await masters[2].power_off()
            settings = {"address": site.address(13), "control_plane": [site.address(12), site.address(11)]}
            step = Step(
                id="talos/member-m3",
                system="talos",
                title="Take it out",
                why="",
                operation="talos.member",
                settings=settings,
                intent="remove",
            )
            with open_context(target, "hybrid") as context:
                context.secret_store.put(TALOSCONFIG, site.talosconfig.to_yaml())
                assert isinstance(await call(create_operation(step).probe, context), Found)
                await call(create_operation(step).undo, context)
                assert await call(create_operation(step).probe, context) == Absent("not an etcd member")
            assert len(await call(site.client(11).etcd_member_list, query_local=True)) == 2

    asyncio.run(scenario())


@pytest.mark.parametrize(
    ("image", "wanted"),
    [
        ("ghcr.io/siderolabs/installer:v1.13.8", "ghcr.io/siderolabs/installer:v2"),
        ("factory.talos.dev/installer/abc:v1.13.8@sha256:0f", "factory.talos.dev/installer/abc:v2"),
        ("own:5000/siderolabs/kubelet:v1.36.2-slim", "own:5000/siderolabs/kubelet:v2-slim"),
        ("own:5000/siderolabs/kubelet", "own:5000/siderolabs/kubelet:v2"),
        ("own:5000/kubelet@sha256:0f", "own:5000/kubelet:v2"),
    ],
)
def test_retagging_keeps_registry_and_variant(image: str, wanted: str) -> None:
    assert retag_image(image, "v2") == wanted


class FakeDrainApi:
    """A Kubernetes API with one node. A disruption budget rejects the first eviction of the `protected` pod."""

    def __init__(self, *pods: dict[str, Any], protected: str = "") -> None:
        self.pods = {pod["metadata"]["name"]: pod for pod in pods}
        self.protected = protected
        self.node: dict[str, Any] = {"metadata": {"name": "master-2"}, "spec": {}}

    def find(self, *_: str) -> dict[str, Any]:
        return self.node

    def cordon(self, node: str, on: bool = True) -> None:
        self.node["spec"]["unschedulable"] = on

    def pages(self, path: str, selectors: Any = None) -> list[dict[str, Any]]:
        assert selectors == {"fieldSelector": "spec.nodeName=master-2"}
        return [{"items": list(self.pods.values())}]

    def evict(self, namespace: str, pod: str) -> None:
        if pod == self.protected:
            self.protected = ""
            raise KubernetesError("Cannot evict pod as it would violate the pod's disruption budget.", 429)
        del self.pods[pod]


def make_pod(name: str, **metadata: Any) -> dict[str, Any]:
    return {
        "metadata": {"name": name, "namespace": "vault", **metadata},
        "spec": {"nodeName": "master-2"},
        "status": {"phase": "Running"},
    }


def test_drain_respects_budgets_and_skips_node_pods(target: Target, upgrade: Plan) -> None:
    api = FakeDrainApi(
        make_pod("vault-1", ownerReferences=[{"kind": "StatefulSet"}]),
        make_pod("flannel-x", ownerReferences=[{"kind": "DaemonSet"}]),
        make_pod("kube-apiserver-master-2", annotations={"kubernetes.io/config.mirror": "1"}),
        protected="vault-1",
    )
    drain = create_operation(upgrade["kubernetes/drain-master-2"])
    messages = list[str]()
    with open_context(target, "hybrid", report_progress=messages.append) as context:
        live = context.with_changes(connections=SimpleNamespace(kubernetes=api))  # type: ignore[arg-type]
        assert drain.probe(live) == Absent("the node is not cordoned")
        drain.perform(live)
        assert drain.probe(live) == Found()
    assert sorted(api.pods) == ["flannel-x", "kube-apiserver-master-2"]
    assert extract_values(messages[0]) == ["vault-1"] and "PodDisruptionBudget" in messages[0]


def test_drain_refuses_unmanaged_pod(target: Target, upgrade: Plan) -> None:
    """`kubectl drain` refuses it too, unless it is forced."""
    api = FakeDrainApi(make_pod("debug"), make_pod("vault-1", ownerReferences=[{"kind": "StatefulSet"}]))
    with open_context(target, "hybrid") as context:
        live = context.with_changes(connections=SimpleNamespace(kubernetes=api))  # type: ignore[arg-type]
        with pytest.raises(StepFailed, match="recreate these pods: debug") as caught:
            create_operation(upgrade["kubernetes/drain-master-2"]).perform(live)
    assert caught.value.reaction == "needs-you"
    assert sorted(api.pods) == ["debug", "vault-1"] and not api.node["spec"]


@pytest.mark.parametrize(
    ("seen", "updated", "serving", "done"),
    [(1, 6, 6, False), (2, 5, 6, False), (2, 6, 5, False), (2, 6, 6, True)],
    ids=["stale status", "one pod outdated", "one pod unavailable", "all available"],
)
def test_kube_proxy_upgrade_waits_for_rollout(seen: int, updated: int, serving: int, done: bool) -> None:
    counts = {"desiredNumberScheduled": 6, "updatedNumberScheduled": updated, "numberAvailable": serving}
    daemon_set = {
        "kind": "DaemonSet",
        "metadata": {"generation": 2},
        "spec": {
            "template": {"spec": {"containers": [{"name": "kube-proxy", "image": "kube-proxy:v1.36.4"}]}}
        },
        "status": {"observedGeneration": seen, **counts},
    }
    live: Any = SimpleNamespace(
        connections=SimpleNamespace(kubernetes=SimpleNamespace(find=lambda *_: daemon_set))
    )
    step: Any = SimpleNamespace(title="Upgrade kube-proxy", settings={"version": "v1.36.4"})
    assert isinstance(UpgradeKubeProxy.from_step(step).probe(live), Found) is done
