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
from fakes.talos_site import Cluster, call, shared_bundle, until
from meshlab.live.kubernetes import KubernetesError
from meshlab.live.talos.config_text import with_entries
from meshlab.live.talos.extensions import Extensions, read_extensions
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.maintenance.upgrade import plan_upgrade
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.state.connections import TALOSCONFIG
from meshlab.provision.state.records import Kind
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.kubernetes.upgrading import proxy_runs
from meshlab.provision.systems.operations import operation_for
from meshlab.provision.systems.outcome import Absent, Found, StepFailed
from meshlab.provision.systems.session import opened
from meshlab.provision.systems.talos.configuration import wanted_config
from meshlab.provision.systems.talos.images import INSTALLER, retagged, text_at
from meshlab.provision.systems.talos.rebooting import Reboot
from support.clock import PATIENCE_S
from support.message_values import absent, values
from support.single_control_plane import SUBNET, looked, moved, told


@pytest.fixture
def configure(cluster: Topology, target: Target) -> Step:
    return plan_bringup(cluster, target, looked=False)["talos/master-2-config"]


@pytest.fixture
def upgrade(cluster: Topology, target: Target) -> Plan:
    return plan_upgrade(cluster, target, "talos", looked=False)


def noted(context: Context, plan: Plan, step: Step) -> Context:
    """Return a context that writes progress messages to the journal, as a run does."""
    journal = context.journal
    assert journal is not None
    journal.begin(plan.run, plan.hash, plan.purpose, plan.serial)
    return context.within(say=lambda text: journal.add(plan.run, step.id, Kind.PROGRESS, text) and None)


def test_a_talos_is_installed_beside_the_running_one_and_booted_after(
    tmp_path: Path, target: Target, configure: Step, upgrade: Plan
) -> None:
    async def scenario(site: Cluster, context: Context, step: Step) -> None:
        await looked(step, context, Found)
        machine = site.site.machines["master-2"]
        install, boot, name = (
            moved(upgrade[f"talos/{kind}-master-2"], site.address(21))
            for kind in ("install", "upgrade", "installer")
        )
        assert absent(await call(operation_for(install).probe, context)) == ["v1.13.7"]
        await call(operation_for(install).perform, context)
        assert machine.talos_version == "v1.13.7" and machine.boots == 1
        result = await call(operation_for(boot).perform, noted(context, upgrade, boot))
        assert result["version"] == machine.talos_version == "v1.13.9" and machine.boots == 2
        await call(operation_for(name).perform, context)
        assert (await call(text_at, site.client(21), INSTALLER)).endswith("installer:v1.13.9")

    told(tmp_path, target, configure, scenario, talos="v1.13.7")


def test_a_machine_keeps_the_extensions_of_its_disk_image(
    tmp_path: Path, target: Target, configure: Step, upgrade: Plan
) -> None:
    extensions = Extensions(("iscsi-tools",), "a1" * 32)

    async def scenario(site: Cluster, context: Context, step: Step) -> None:
        await looked(step, context, Found)
        machine = site.site.machines["master-2"]
        for kind in ("install", "upgrade"):
            unchecked = moved(upgrade[f"talos/{kind}-master-2"], site.address(21))
            with pytest.raises(StepFailed, match="iscsi-tools"):
                await call(operation_for(unchecked).perform, context)
            assert machine.boots == 1
            image = f"factory.talos.dev/installer/{extensions.schematic}:v1.13.9"
            explicit = replace(unchecked, settings={**unchecked.settings, "image": image})
            await call(operation_for(explicit).perform, context)
        assert machine.talos_version == "v1.13.9"
        assert await call(read_extensions, site.client(21)) == extensions

    told(tmp_path, target, configure, scenario, talos="v1.13.7", extensions=extensions)


def test_apply_stages_a_change_that_would_reboot_a_worker(
    tmp_path: Path, target: Target, cluster: Topology
) -> None:
    plan = plan_bringup(cluster, target, looked=False)

    async def scenario(site: Cluster, context: Context, step: Step) -> None:
        await looked(step, context, Found)
        configure = moved(plan["talos/worker-1-config"], site.address(22))
        configure.settings["node"]["user_volumes"] = []
        configure.settings["cluster"]["endpoint"] = f"https://{site.address(21)}:6443"
        edited = with_entries(
            wanted_config(context, configure.settings), "machine", {"env": {"no_proxy": "a"}}
        )
        worker = site.machine("worker-1", 22, user_data=edited, installed=True, platform="aws")
        await worker.power_on()
        await looked(configure, context, Found, lambda probe: probe.differs)
        result = await call(operation_for(configure).perform, context)
        assert result["staged"] and worker.boots == 1

    told(tmp_path, target, plan["talos/master-2-config"], scenario)


def test_a_talos_that_was_never_published_ends_the_upgrade_before_anything_stops(
    tmp_path: Path, target: Target, configure: Step, upgrade: Plan
) -> None:
    async def scenario(site: Cluster, context: Context, step: Step) -> None:
        await looked(step, context, Found)
        install = moved(upgrade["talos/install-master-2"], site.address(21))
        mistyped = replace(install, settings={**install.settings, "version": "v1.13.99"})
        with pytest.raises(StepFailed, match=r"installer:v1\.13\.99: not found") as failed:
            await call(operation_for(mistyped).perform, context)
        assert failed.value.reaction == "stop" and site.site.machines["master-2"].boots == 1

    told(tmp_path, target, configure, scenario, talos="v1.13.7")


def test_a_machine_that_is_silent_leaves_every_step_of_an_upgrade_open_in_words(
    tmp_path: Path, target: Target, configure: Step, upgrade: Plan
) -> None:
    async def scenario(site: Cluster, context: Context, step: Step) -> None:
        await looked(step, context, Found)
        boot = upgrade["talos/upgrade-master-2"]
        reboot = replace(boot, operation=Reboot.name)
        context = noted(context, upgrade, boot)
        context.say(f"{Reboot.NOTE}an earlier one")
        for upgrade_step in (
            boot,
            reboot,
            upgrade["talos/install-master-2"],
            upgrade["talos/installer-master-2"],
        ):
            with pytest.raises(StepFailed, match="no response from"):
                await call(operation_for(moved(upgrade_step, site.address(99))).probe, context)

    told(tmp_path, target, configure, scenario, talos="v1.13.7")


def test_a_talos_that_does_not_boot_ends_the_upgrade_until_somebody_asks_again(
    tmp_path: Path, target: Target, configure: Step, upgrade: Plan, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def scenario(site: Cluster, context: Context, step: Step) -> None:
        await looked(step, context, Found)
        boot = moved(upgrade["talos/upgrade-master-2"], site.address(21))
        journaled = noted(context, upgrade, boot)  # nothing was installed, so the old version boots
        with pytest.raises(StepFailed, match=r"v1\.13\.9 failed to boot .* v1\.13\.7") as caught:
            await call(operation_for(boot).perform, journaled)
        assert caught.value.reaction == "stop"
        assert absent(await call(operation_for(boot).probe, journaled)) == ["v1.13.7"]

    told(tmp_path, target, configure, scenario, talos="v1.13.7")


def test_a_talos_of_1_12_installs_another_one_as_it_reboots(
    tmp_path: Path, cluster: Topology, target: Target, upgrade: Plan
) -> None:
    from dataclasses import replace

    older = replace(cluster, versions=replace(cluster.versions, talos="v1.12.11", kubernetes="v1.35.4"))
    configure = plan_bringup(older, target, looked=False)["talos/master-2-config"]

    async def scenario(site: Cluster, context: Context, step: Step) -> None:
        await looked(step, context, Found)
        install, boot = (
            moved(upgrade[f"talos/{kind}-master-2"], site.address(21)) for kind in ("install", "upgrade")
        )
        outcome = await call(operation_for(install).probe, context)
        assert isinstance(outcome, Found) and "during the reboot" in outcome.result["said"]
        await call(operation_for(boot).perform, noted(context, upgrade, boot))
        assert site.site.machines["master-2"].talos_version == "v1.13.9"

    told(tmp_path, target, configure, scenario, talos="v1.12.11")


@pytest.mark.parametrize(("members", "expected"), [(1, Found), (3, Absent)])
def test_a_sole_etcd_member_keeps_its_leadership(upgrade: Plan, members: int, expected: type) -> None:
    leader = SimpleNamespace(leader=1, member_id=1)
    client = SimpleNamespace(etcd_status=lambda: leader, etcd_member_list=lambda **_: range(members))
    context: Any = SimpleNamespace(connections=SimpleNamespace(talos=lambda *_, **__: nullcontext(client)))
    assert isinstance(operation_for(upgrade["talos/forfeit-master-2"]).probe(context), expected)


def test_a_dead_master_is_taken_out_of_etcd_by_the_others(tmp_path: Path, target: Target) -> None:
    async def scenario() -> None:
        async with talos_site.cluster(tmp_path / "site", shared_bundle(), SUBNET + 5) as site:
            masters = await site.control_planes(3)
            await until(
                lambda: (s := masters[0].services.get("etcd")) and s.state == "Preparing", "etcd waits"
            )
            await call(site.client(11).bootstrap)
            for machine in masters:
                await machine.wait_for("running", PATIENCE_S)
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
            with opened(target, "hybrid") as context:
                context.strongbox.put(TALOSCONFIG, site.talosconfig.to_yaml())
                assert isinstance(await call(operation_for(step).probe, context), Found)
                await call(operation_for(step).undo, context)
                assert await call(operation_for(step).probe, context) == Absent("not an etcd member")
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
def test_an_image_keeps_its_registry_and_variant_with_another_version(image: str, wanted: str) -> None:
    assert retagged(image, "v2") == wanted


class Api:
    """A Kubernetes API with one node. A disruption budget rejects the first eviction of the `protected` pod."""

    def __init__(self, *pods: dict[str, Any], held: str = "") -> None:
        self.pods = {pod["metadata"]["name"]: pod for pod in pods}
        self.held = held
        self.node: dict[str, Any] = {"spec": {}}

    def find(self, *_: str) -> dict[str, Any]:
        return self.node

    def cordon(self, node: str, on: bool = True) -> None:
        self.node["spec"]["unschedulable"] = on

    def pages(self, path: str, selectors: Any = None) -> list[dict[str, Any]]:
        assert selectors == {"fieldSelector": "spec.nodeName=master-2"}
        return [{"items": list(self.pods.values())}]

    def evict(self, namespace: str, pod: str) -> None:
        if pod == self.held:
            self.held = ""
            raise KubernetesError("Cannot evict pod as it would violate the pod's disruption budget.", 429)
        del self.pods[pod]


def pod(name: str, **metadata: Any) -> dict[str, Any]:
    return {
        "metadata": {"name": name, "namespace": "vault", **metadata},
        "spec": {"nodeName": "master-2"},
        "status": {"phase": "Running"},
    }


def test_pods_leave_within_their_budgets_and_what_belongs_to_the_machine_stays(
    target: Target, upgrade: Plan
) -> None:
    api = Api(
        pod("vault-1", ownerReferences=[{"kind": "StatefulSet"}]),
        pod("flannel-x", ownerReferences=[{"kind": "DaemonSet"}]),
        pod("kube-apiserver-master-2", annotations={"kubernetes.io/config.mirror": "1"}),
        held="vault-1",
    )
    drain = operation_for(upgrade["kubernetes/drain-master-2"])
    messages = list[str]()
    with opened(target, "hybrid", say=messages.append) as context:
        live = context.within(connections=SimpleNamespace(kubernetes=api))  # type: ignore[arg-type]
        assert drain.probe(live) == Absent("the node is not cordoned")
        drain.perform(live)
        assert drain.probe(live) == Found()
    assert sorted(api.pods) == ["flannel-x", "kube-apiserver-master-2"]
    assert values(messages[0]) == ["vault-1"] and "PodDisruptionBudget" in messages[0]


def test_a_pod_that_nothing_would_make_anew_is_not_evicted(target: Target, upgrade: Plan) -> None:
    """`kubectl drain` refuses it too, unless it is forced."""
    api = Api(pod("debug"), pod("vault-1", ownerReferences=[{"kind": "StatefulSet"}]))
    with opened(target, "hybrid") as context:
        live = context.within(connections=SimpleNamespace(kubernetes=api))  # type: ignore[arg-type]
        with pytest.raises(StepFailed, match="recreate these pods: debug") as caught:
            operation_for(upgrade["kubernetes/drain-master-2"]).perform(live)
    assert caught.value.reaction == "needs-you"
    assert sorted(api.pods) == ["debug", "vault-1"] and not api.node["spec"]


@pytest.mark.parametrize(
    ("seen", "updated", "serving", "done"),
    [(1, 6, 6, False), (2, 5, 6, False), (2, 6, 5, False), (2, 6, 6, True)],
    ids=["stale status", "one pod outdated", "one pod unavailable", "all available"],
)
def test_kube_proxy_is_upgraded_when_every_node_serves_with_it(
    seen: int, updated: int, serving: int, done: bool
) -> None:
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
    assert isinstance(proxy_runs(step, live), Found) is done
