"""Talos steps against emulated machines: reachability, credentials, config drift and idempotent reboots."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from datetime import timedelta
from pathlib import Path
from types import SimpleNamespace

import pytest

from fakes import talos_site
from fakes.fake_operations import make_plan
from fakes.talos_site import TalosTestSite, call, shared_bundle
from meshlab.live import yaml_text
from meshlab.live.secret import Secret
from meshlab.live.talos.fingerprint import parse_console_fingerprint
from meshlab.live.talos.talosconfig import Talosconfig
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.maintenance.reboot import plan_reboot
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.plan.outcome import Absent, Found, Result, StepFailed, Unreachable
from meshlab.provision.plan.step import Step
from meshlab.provision.state.connections import TALOS_SECRETS, TALOSCONFIG
from meshlab.provision.state.records import RecordKind
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.operations import create_operation
from meshlab.provision.systems.results import MachineResult
from meshlab.provision.systems.session import open_context
from meshlab.provision.systems.talos.calls import get_peer_hosts
from support.clock import WAIT_TIMEOUT_S
from support.message_values import extract_values
from support.single_control_plane import SUBNET, readdress_step, run_on_control_plane, wait_for_probe


@pytest.fixture
def config_step(cluster: Topology, target: Target) -> Step:
    return plan_bringup(cluster, target, compare_live=False)["talos/master-2-config"]


def test_powered_off_machine_is_unreachable_not_absent(
    tmp_path: Path, target: Target, config_step: Step
) -> None:
    async def scenario(site: TalosTestSite, context: OperationContext, step: Step) -> None:
        await wait_for_probe(step, context, Found)
        await site.site.machines["master-2"].power_off()
        probe = await call(create_operation(step).probe, context)
        assert probe == Unreachable(f"no response from {site.address(21)}")
        assert not isinstance(probe, Absent)

    run_on_control_plane(tmp_path, target, config_step, scenario)


def test_version_change_does_not_upgrade_implicitly(
    tmp_path: Path, target: Target, config_step: Step
) -> None:
    async def scenario(site: TalosTestSite, context: OperationContext, step: Step) -> None:
        await call(create_operation(step).perform, context)
        assert await call(create_operation(step).find_unmet_preconditions, context) == ()
        newer = {**step.settings["cluster"], "kubernetes_version": "v1.36.9"}
        changed = Step.from_dict(step.to_dict() | {"settings": {**step.settings, "cluster": newer}})
        (reason,) = await call(create_operation(changed).find_unmet_preconditions, context)
        assert extract_values(reason)[:2] == ["v1.36.3", "v1.36.9"]
        assert "--upgrade kubernetes" in reason

    run_on_control_plane(tmp_path, target, config_step, scenario)


def test_rejected_credentials_are_reported(tmp_path: Path, target: Target, config_step: Step) -> None:
    async def scenario(site: TalosTestSite, context: OperationContext, step: Step) -> None:
        await wait_for_probe(step, context, Found)
        expired = Talosconfig.issue(shared_bundle(), "test", lifetime=timedelta(microseconds=1))
        context.secret_store.put(TALOSCONFIG, expired.to_yaml(), replace=True)
        with open_context(target, "hybrid") as later:
            probe = await call(create_operation(step).probe, later)
            assert isinstance(probe, Unreachable) and "certificate expired" in probe.reason
            with pytest.raises(StepFailed, match="rejects the cluster's credentials") as caught:
                await call(create_operation(step).perform, later)
            assert caught.value.reaction == "needs-you"

    run_on_control_plane(tmp_path, target, config_step, scenario)


def with_talos_version(cluster: Topology, version: str) -> Topology:
    return replace(cluster, versions=replace(cluster.versions, talos=version, kubernetes="v1.35.4"))


def test_incompatible_kubernetes_is_refused_at_planning(cluster: Topology, target: Target) -> None:
    too_new = replace(cluster, versions=replace(cluster.versions, talos="v1.12.11", kubernetes="v1.36.3"))
    for mode in ("direct", "omni"):
        with pytest.raises(CannotPlan, match=r"runs Kubernetes 1\.30 to 1\.35, and not v1\.36\.3"):
            plan_bringup(too_new, target, mode, compare_live=False)


def test_talos_1_12_accepts_its_config(tmp_path: Path, cluster: Topology, target: Target) -> None:
    plan = plan_bringup(with_talos_version(cluster, "v1.12.11"), target, compare_live=False)

    async def scenario() -> None:
        async with talos_site.start_talos_site(tmp_path / "site", shared_bundle(), SUBNET + 2) as site:
            machine = site.machine("master-2", 21, installed=True, platform="aws", talos="v1.12.11")
            await machine.power_on()
            wait_step, config = (
                readdress_step(plan[f"talos/master-2-{name}"], site.address(21))
                for name in ("waits", "config")
            )
            with open_context(target, "hybrid") as context:
                context.secret_store.put(TALOS_SECRETS, shared_bundle().to_yaml())
                context.secret_store.put(TALOSCONFIG, site.talosconfig.to_yaml())
                result = await wait_for_probe(wait_step, context, Found)
                assert result == Found(MachineResult(configured=False, details={"version": "v1.12.11"}))
                await call(create_operation(config).perform, context)
                assert await wait_for_probe(config, context, Found) == Found(MachineResult(configured=True))
            assert machine.config is not None and not machine.config.get_documents("KubeSpanConfig")

    asyncio.run(scenario())


def test_config_requires_matching_fingerprint(tmp_path: Path, target: Target, config_step: Step) -> None:
    async def apply_config(site: TalosTestSite, fingerprint: str) -> None:
        pinned = replace(target, fingerprints={site.address(21): fingerprint})
        with open_context(pinned, "hybrid") as context:
            if not context.secret_store.get(TALOSCONFIG):
                context.secret_store.put(TALOS_SECRETS, shared_bundle().to_yaml())
                context.secret_store.put(TALOSCONFIG, site.talosconfig.to_yaml())
            await call(create_operation(readdress_step(config_step, site.address(21))).perform, context)

    async def scenario() -> None:
        async with talos_site.start_talos_site(tmp_path / "site", shared_bundle(), SUBNET + 3) as site:
            machine = site.machine("master-2", 21, installed=True, platform="aws")
            await machine.power_on()
            await machine.wait_for("maintenance", WAIT_TIMEOUT_S)
            with pytest.raises(StepFailed, match=r"not the expected machine: .* fingerprint"):
                await apply_config(site, "A" * 43 + "=")
            assert machine.config is None
            await apply_config(site, parse_console_fingerprint("".join(machine.kernel.lines)))
            assert machine.config is not None

    asyncio.run(scenario())


def test_unsupported_talos_is_refused_at_planning(cluster: Topology, target: Target) -> None:
    with pytest.raises(
        CannotPlan, match=r"Talos v1\.11\.6 cannot be brought up\. .* name a release of one of them"
    ):
        plan_bringup(with_talos_version(cluster, "v1.11.6"), target, compare_live=False)


def test_two_etcd_clusters_require_manual_action(tmp_path: Path, cluster: Topology, target: Target) -> None:
    bootstrap = plan_bringup(cluster, target, compare_live=False)["talos/bootstrap"]

    async def scenario() -> None:
        async with talos_site.start_talos_site(tmp_path / "site", shared_bundle(), SUBNET + 1) as site:
            await site.bootstrap_split_brain()
            addresses = [site.address(11), site.address(12)]
            step = Step.from_dict(
                bootstrap.to_dict() | {"settings": {"node": addresses[0], "control_plane": addresses}}
            )
            with open_context(target, "hybrid") as context:
                context.secret_store.put(TALOSCONFIG, site.talosconfig.to_yaml())
                with pytest.raises(StepFailed, match="two separate etcd") as caught:
                    await call(create_operation(step).probe, context)
                assert caught.value.reaction == "needs-you"

    asyncio.run(scenario())


def test_config_drift_is_fixed_by_reapplying(tmp_path: Path, target: Target, config_step: Step) -> None:
    async def scenario(site: TalosTestSite, context: OperationContext, step: Step) -> None:
        assert (await wait_for_probe(step, context, Found)).differs == ()
        client = site.client(21)
        documents = yaml_text.load_all((await call(client.machine_configuration)).reveal())
        documents[0]["machine"]["sysctls"] = {"vm.swappiness": "1"}
        documents[0]["cluster"]["etcd"]["extraArgs"] = {"heartbeat-interval": "200"}
        await call(client.apply_configuration, Secret(yaml_text.dump_all(documents), name="changed"))
        probe = await wait_for_probe(step, context, Found, lambda result: result.differs)
        assert (probe.differs[-1].path, probe.differs[-1].desired) == ("machine.sysctls.vm.swappiness", None)
        done = await call(create_operation(step).perform, context)
        assert "--reboot" in done.message
        assert (await wait_for_probe(step, context, Found)).differs == ()

    run_on_control_plane(tmp_path, target, config_step, scenario)


def test_unrecorded_reboot_is_detected_by_boot_id(
    tmp_path: Path, cluster: Topology, target: Target, config_step: Step
) -> None:
    reboot = plan_reboot(cluster, target, ["master-2"])["talos/reboot-master-2"]

    async def scenario(site: TalosTestSite, context: OperationContext, step: Step) -> None:
        await wait_for_probe(step, context, Found)
        reboot_step = readdress_step(replace(reboot, needs=()), site.address(21))
        plan = make_plan(reboot_step, purpose="maintenance")
        journal = context.journal
        assert journal is not None
        journal.begin(plan.run, plan.hash, plan.purpose, plan.serial)
        journaling = context.with_changes(
            report_progress=lambda text: (
                journal.add(plan.run, reboot_step.id, RecordKind.PROGRESS, text) and None
            )
        )
        assert isinstance(await call(create_operation(reboot_step).probe, context), Absent)
        result = await call(create_operation(reboot_step).perform, journaling)
        assert site.site.machines["master-2"].boots == 2
        probe = await call(create_operation(reboot_step).probe, context)
        assert probe == Found.with_details(boot_id=result.details["boot_id"])

    run_on_control_plane(tmp_path, target, config_step, scenario)


def test_talosconfig_is_renewed_before_expiry(cluster: Topology, target: Target) -> None:
    renewal = create_operation(plan_bringup(cluster, target, compare_live=False)["strongbox/talosconfig"])
    with open_context(target, "hybrid") as context:
        context.secret_store.put(TALOS_SECRETS, shared_bundle().to_yaml())
        old = Talosconfig.issue(shared_bundle(), "hybrid", lifetime=timedelta(days=20))
        context.secret_store.put(TALOSCONFIG, old.to_yaml())
        result = renewal.probe(context)
        assert isinstance(result, Found) and result.reason.startswith("certificate expires on 2")
        assert result.differs[0].lines()[1] == "+ certificate: renewed"
        renewal.perform(context)
        assert renewal.probe(context) == Found(Result(stored_secret=TALOSCONFIG))


def test_peer_hosts_include_ipv6() -> None:
    member = SimpleNamespace(peer_urls=["https://[fd00:20::11]:2380", "https://10.20.1.11:2380"])
    assert get_peer_hosts(member) == {"fd00:20::11", "10.20.1.11"}
