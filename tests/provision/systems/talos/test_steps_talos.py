"""Talos steps against emulated machines: reachability, credentials, config drift and idempotent reboots."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from datetime import timedelta
from pathlib import Path
from types import SimpleNamespace

import pytest

from fakes import talos_site
from fakes.fake_world import plan_of
from fakes.talos_site import Cluster, call, shared_bundle
from meshlab.live import yaml_text
from meshlab.live.secret import Secret
from meshlab.live.talos.fingerprint import on_console
from meshlab.live.talos.talosconfig import Talosconfig
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.maintenance.reboot import plan_reboot
from meshlab.provision.plan.draft import CannotPlan
from meshlab.provision.plan.step import Step
from meshlab.provision.state.connections import TALOS_SECRETS, TALOSCONFIG
from meshlab.provision.state.records import Kind
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.operations import operation_for
from meshlab.provision.systems.outcome import Absent, Found, StepFailed, Unreachable
from meshlab.provision.systems.session import opened
from meshlab.provision.systems.talos.calls import peer_hosts
from support.clock import PATIENCE_S
from support.message_values import values
from support.single_control_plane import SUBNET, looked, moved, told


@pytest.fixture
def configure(cluster: Topology, target: Target) -> Step:
    return plan_bringup(cluster, target, looked=False)["talos/master-2-config"]


def test_a_machine_without_power_is_unreachable_and_not_absent(
    tmp_path: Path, target: Target, configure: Step
) -> None:
    async def scenario(site: Cluster, context: Context, step: Step) -> None:
        await looked(step, context, Found)
        await site.site.machines["master-2"].power_off()
        probe = await call(operation_for(step).probe, context)
        assert probe == Unreachable(f"no response from {site.address(21)}")
        assert not isinstance(probe, Absent)

    told(tmp_path, target, configure, scenario)


def test_another_version_in_the_spec_upgrades_nobody_by_the_way(
    tmp_path: Path, target: Target, configure: Step
) -> None:
    async def scenario(site: Cluster, context: Context, step: Step) -> None:
        await call(operation_for(step).perform, context)
        assert await call(operation_for(step).unmet, context) == ()
        newer = {**step.settings["cluster"], "kubernetes_version": "v1.36.9"}
        changed = Step.from_dict(step.to_dict() | {"settings": {**step.settings, "cluster": newer}})
        (reason,) = await call(operation_for(changed).unmet, context)
        assert values(reason)[:2] == ["v1.36.3", "v1.36.9"]
        assert "--upgrade kubernetes" in reason

    told(tmp_path, target, configure, scenario)


def test_a_machine_that_does_not_take_our_credentials_is_not_called_silent(
    tmp_path: Path, target: Target, configure: Step
) -> None:
    async def scenario(site: Cluster, context: Context, step: Step) -> None:
        await looked(step, context, Found)
        expired = Talosconfig.issue(shared_bundle(), "test", lifetime=timedelta(microseconds=1))
        context.strongbox.put(TALOSCONFIG, expired.to_yaml(), replace=True)
        with opened(target, "hybrid") as later:
            probe = await call(operation_for(step).probe, later)
            assert isinstance(probe, Unreachable) and "certificate expired" in probe.reason
            with pytest.raises(StepFailed, match="rejects the cluster's credentials") as caught:
                await call(operation_for(step).perform, later)
            assert caught.value.reaction == "needs-you"

    told(tmp_path, target, configure, scenario)


def of_talos(cluster: Topology, version: str) -> Topology:
    return replace(cluster, versions=replace(cluster.versions, talos=version, kubernetes="v1.35.4"))


def test_a_kubernetes_that_this_talos_would_refuse_is_refused_before_anything_is_made(
    cluster: Topology, target: Target
) -> None:
    too_new = replace(cluster, versions=replace(cluster.versions, talos="v1.12.11", kubernetes="v1.36.3"))
    for mode in ("direct", "omni"):
        with pytest.raises(CannotPlan, match=r"runs Kubernetes 1\.30 to 1\.35, and not v1\.36\.3"):
            plan_bringup(too_new, target, mode, looked=False)


def test_a_machine_of_talos_1_12_is_awaited_and_takes_its_configuration(
    tmp_path: Path, cluster: Topology, target: Target
) -> None:
    plan = plan_bringup(of_talos(cluster, "v1.12.11"), target, looked=False)

    async def scenario() -> None:
        async with talos_site.cluster(tmp_path / "site", shared_bundle(), SUBNET + 2) as site:
            machine = site.machine("master-2", 21, installed=True, platform="aws", talos="v1.12.11")
            await machine.power_on()
            wait_step, config = (
                moved(plan[f"talos/master-2-{name}"], site.address(21)) for name in ("waits", "config")
            )
            with opened(target, "hybrid") as context:
                context.strongbox.put(TALOS_SECRETS, shared_bundle().to_yaml())
                context.strongbox.put(TALOSCONFIG, site.talosconfig.to_yaml())
                result = await looked(wait_step, context, Found)
                assert result == Found({"version": "v1.12.11", "configured": False})
                await call(operation_for(config).perform, context)
                assert await looked(config, context, Found) == Found({"configured": True})
            assert machine.config is not None and not machine.config.documents_of("KubeSpanConfig")

    asyncio.run(scenario())


def test_the_keys_go_only_to_the_machine_whose_fingerprint_was_named(
    tmp_path: Path, target: Target, configure: Step
) -> None:
    async def apply_config(site: Cluster, fingerprint: str) -> None:
        pinned = replace(target, fingerprints={site.address(21): fingerprint})
        with opened(pinned, "hybrid") as context:
            if not context.strongbox.get(TALOSCONFIG):
                context.strongbox.put(TALOS_SECRETS, shared_bundle().to_yaml())
                context.strongbox.put(TALOSCONFIG, site.talosconfig.to_yaml())
            await call(operation_for(moved(configure, site.address(21))).perform, context)

    async def scenario() -> None:
        async with talos_site.cluster(tmp_path / "site", shared_bundle(), SUBNET + 3) as site:
            machine = site.machine("master-2", 21, installed=True, platform="aws")
            await machine.power_on()
            await machine.wait_for("maintenance", PATIENCE_S)
            with pytest.raises(StepFailed, match=r"not the expected machine: .* fingerprint"):
                await apply_config(site, "A" * 43 + "=")
            assert machine.config is None
            await apply_config(site, on_console("".join(machine.kernel.lines)))
            assert machine.config is not None

    asyncio.run(scenario())


def test_a_talos_that_nobody_here_can_configure_is_refused_by_the_plan(
    cluster: Topology, target: Target
) -> None:
    with pytest.raises(
        CannotPlan, match=r"Talos v1\.14\.0 cannot be brought up: .* name a release of one of them"
    ):
        plan_bringup(of_talos(cluster, "v1.14.0"), target, looked=False)


def test_two_etcd_clusters_need_a_person(tmp_path: Path, cluster: Topology, target: Target) -> None:
    bootstrap = plan_bringup(cluster, target, looked=False)["talos/bootstrap"]

    async def scenario() -> None:
        async with talos_site.cluster(tmp_path / "site", shared_bundle(), SUBNET + 1) as site:
            await site.two_clusters()
            addresses = [site.address(11), site.address(12)]
            step = Step.from_dict(
                bootstrap.to_dict() | {"settings": {"node": addresses[0], "control_plane": addresses}}
            )
            with opened(target, "hybrid") as context:
                context.strongbox.put(TALOSCONFIG, site.talosconfig.to_yaml())
                with pytest.raises(StepFailed, match="two separate etcd") as caught:
                    await call(operation_for(step).probe, context)
                assert caught.value.reaction == "needs-you"

    asyncio.run(scenario())


def test_a_changed_configuration_differs_until_it_is_applied_again(
    tmp_path: Path, target: Target, configure: Step
) -> None:
    async def scenario(site: Cluster, context: Context, step: Step) -> None:
        assert (await looked(step, context, Found)).differs == ()
        client = site.client(21)
        documents = yaml_text.load_all((await call(client.machine_configuration)).reveal())
        documents[0]["machine"]["sysctls"] = {"vm.swappiness": "1"}
        documents[0]["cluster"]["etcd"]["extraArgs"] = {"heartbeat-interval": "200"}
        await call(client.apply_configuration, Secret(yaml_text.dump_all(documents), name="changed"))
        probe = await looked(step, context, Found, lambda result: result.differs)
        assert (probe.differs[-1].place, probe.differs[-1].wanted) == ("machine.sysctls", None)
        done = await call(operation_for(step).perform, context)
        assert "--reboot" in done["said"]
        assert (await looked(step, context, Found)).differs == ()

    told(tmp_path, target, configure, scenario)


def test_a_reboot_whose_end_nobody_recorded_is_found_by_the_boot_id(
    tmp_path: Path, cluster: Topology, target: Target, configure: Step
) -> None:
    reboot = plan_reboot(cluster, target, ["master-2"])["talos/reboot-master-2"]

    async def scenario(site: Cluster, context: Context, step: Step) -> None:
        await looked(step, context, Found)
        reboot_step = moved(replace(reboot, needs=()), site.address(21))
        plan = plan_of(reboot_step, purpose="maintenance")
        journal = context.journal
        assert journal is not None
        journal.begin(plan.run, plan.hash, plan.purpose, plan.serial)
        journaling = context.within(
            say=lambda text: journal.add(plan.run, reboot_step.id, Kind.PROGRESS, text) and None
        )
        assert isinstance(await call(operation_for(reboot_step).probe, context), Absent)
        result = await call(operation_for(reboot_step).perform, journaling)
        assert site.site.machines["master-2"].boots == 2
        probe = await call(operation_for(reboot_step).probe, context)
        assert probe == Found({"boot_id": result["boot_id"]})

    told(tmp_path, target, configure, scenario)


def test_our_own_credentials_are_renewed_before_they_end(cluster: Topology, target: Target) -> None:
    renewal = operation_for(plan_bringup(cluster, target, looked=False)["strongbox/talosconfig"])
    with opened(target, "hybrid") as context:
        context.strongbox.put(TALOS_SECRETS, shared_bundle().to_yaml())
        old = Talosconfig.issue(shared_bundle(), "hybrid", lifetime=timedelta(days=20))
        context.strongbox.put(TALOSCONFIG, old.to_yaml())
        result = renewal.probe(context)
        assert isinstance(result, Found) and result.reason.startswith("certificate expires on 2")
        assert result.differs[0].lines()[1] == "+ certificate: renewed"
        renewal.perform(context)
        assert renewal.probe(context) == Found({"kept": TALOSCONFIG})


def test_an_etcd_member_is_known_by_its_address_also_by_one_of_ipv6() -> None:
    member = SimpleNamespace(peer_urls=["https://[fd00:20::11]:2380", "https://10.20.1.11:2380"])
    assert peer_hosts(member) == {"fd00:20::11", "10.20.1.11"}
