"""Maintenance steps against an emulated Omni: upgrades, machine removal and CA rotation."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from fakes.omni_site import OmniSite, start_omni_site, wait_for_cleanup
from fakes.talos_site import call, until
from meshlab.live.omni import clusters, machine_labels
from meshlab.live.omni import resources as types
from meshlab.live.omni.client import OmniError
from meshlab.live.omni.template import build_extensions
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.maintenance.rotation.ca import get_rotated_component, plan_rotation
from meshlab.provision.maintenance.upgrade import plan_upgrade
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.plan.outcome import Absent, Found, StepFailed
from meshlab.provision.plan.settings import read_settings
from meshlab.provision.plan.step import Step
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.omni.checks import refuse_unavailable_releases
from meshlab.provision.systems.omni.clusters import OmniClusterReady
from meshlab.provision.systems.omni.locks import OmniLocks, read_locks
from meshlab.provision.systems.omni.ownership import find_template_resources
from meshlab.provision.systems.omni.rendering import ClusterTemplate
from meshlab.provision.systems.omni.upgrading import UpgradeTracker
from meshlab.provision.systems.operations import create_operation
from meshlab.provision.systems.results import MachineResult
from meshlab.provision.systems.session import open_context
from meshlab.provision.systems.vault import omni_upgrade
from support.message_values import extract_absent_values
from support.omni_templates import diff_template

SUBNET = 66
NEWER = {"talos": "v1.13.10", "kubernetes": "v1.36.4"}


def run_in_context(site: OmniSite, target: Target, work: Callable[[OperationContext], Any]) -> Any:
    """Call `work` with an operation context for the site's cluster."""
    with open_context(site.configure_target(target), "reference") as context:
        return work(context)


def adopt(context: OperationContext) -> None:
    """Record ownership of the site's cluster, which the test created directly from a template."""
    with context.connections.omni() as omni:
        resources = find_template_resources(context, omni, read_settings(ClusterTemplate, {}))
        context.ownership.record(item.uid for item in resources)


def plan_upgrade_steps(site: OmniSite, cluster: Topology, target: Target, software: Any) -> tuple[Step, Step]:
    """Return the step that requests an upgrade and the step that waits for it."""
    newer = replace(cluster, versions=replace(cluster.versions, **{software: NEWER[software]}))
    plan = plan_upgrade(newer, replace(target, mode="omni"), software, compare_live=False)
    machines = {item.name: item.hardware.address for item in (site.master, site.worker)}
    request_step, wait_step = (plan[f"omni/{software}-{part}"] for part in ("version", "upgraded"))
    return request_step, replace(wait_step, settings={**wait_step.settings, "machines": machines})


def test_a_worker_is_upgraded_only_in_its_turn(tmp_path: Path, target: Target, cluster: Topology) -> None:
    async def scenario() -> None:
        async with start_omni_site(tmp_path, SUBNET) as site:
            await site.bring_up()
            newer = replace(cluster, versions=replace(cluster.versions, talos=NEWER["talos"]))
            plan = plan_upgrade(newer, replace(target, mode="omni"), "talos", compare_live=False)
            address = site.worker.hardware.address

            def load(step: str, **settings: Any) -> Any:
                return create_operation(replace(plan[step], settings=plan[step].settings | settings))

            request = load("omni/talos-version", locked_addresses=[address])
            wait = load("omni/talos-upgraded", machines={"master-1": site.master.hardware.address})
            turn = load("omni/upgrade-worker-3", machines={"worker-1": address})
            for operation in (request, wait):
                await call(run_in_context, site, target, operation.perform)
            await until(
                lambda: "locked" in site.omni.store.spec(types.TALOS_UPGRADE_STATUS, "reference").step,
                "Omni waits for the lock",
            )
            assert (site.master.talos_version, site.worker.talos_version) == (NEWER["talos"], "v1.13.9")
            locks = await call(run_in_context, site, target, read_locks)
            assert locks.awaiting_upgrade == {site.worker.hardware.uuid}
            ready = OmniClusterReady(joined_by={"worker-1": "joined"})
            ready.step = plan["omni/account"]
            results = {"joined": MachineResult(uuid=site.worker.hardware.uuid)}
            result = await call(
                run_in_context,
                site,
                target,
                lambda context: ready.perform(context.with_changes(results=results)),
            )
            assert "worker-1 locked" in result.message
            await call(run_in_context, site, target, turn.perform)
            assert site.worker.talos_version == NEWER["talos"]
            assert await call(run_in_context, site, target, read_locks) == OmniLocks()

    asyncio.run(scenario())


def test_upgrade_is_serial_and_waits_for_blocked_drain(
    tmp_path: Path, target: Target, cluster: Topology
) -> None:
    async def scenario() -> None:
        async with start_omni_site(tmp_path, SUBNET) as site:
            await site.bring_up()
            request_step, wait_step = plan_upgrade_steps(site, cluster, target, "talos")
            request_operation = create_operation(request_step)
            wait_operation = create_operation(wait_step)
            assert extract_absent_values(
                await call(run_in_context, site, target, request_operation.probe)
            ) == ["v1.13.9"]
            assert await call(run_in_context, site, target, request_operation.find_unmet_preconditions) == ()
            machine_set = site.omni.store.spec(types.MACHINE_SET, "reference-control-planes")
            machine_set.upgrade_strategy = 1
            machine_set.upgrade_strategy_config.rolling.max_parallelism = 2
            site.omni.store.put(types.MACHINE_SET, "reference-control-planes", machine_set)
            (reason,) = await call(run_in_context, site, target, request_operation.find_unmet_preconditions)
            assert reason.startswith("Omni may upgrade 2 control-plane")
            site.nodes.undrainable.add("worker-1")
            await call(run_in_context, site, target, request_operation.perform)
            assert isinstance(await call(run_in_context, site, target, request_operation.probe), Found)
            run = asyncio.create_task(call(run_in_context, site, target, wait_operation.perform))
            await until(lambda: site.nodes.calls.count(("drain", "worker-1")) > 1, "Omni tries again")
            assert (site.master.talos_version, site.worker.talos_version) == ("v1.13.10", "v1.13.9")
            probe = await call(run_in_context, site, target, wait_operation.probe)
            assert (
                isinstance(probe, Absent)
                and 'worker-1: upgrade failed: failed to drain node "worker-1"' in probe.reason
            )
            site.nodes.undrainable.clear()
            assert (await run).details["machines"] == 2
            assert site.worker.talos_version == "v1.13.10"
            assert site.nodes.calls[:4] == [
                ("cordon", "master-1"),
                ("drain", "master-1"),
                ("uncordon", "master-1"),
                ("cordon", "worker-1"),
            ]

    asyncio.run(scenario())


def test_an_upgrade_sets_the_extensions_of_each_machine(
    tmp_path: Path, target: Target, cluster: Topology
) -> None:
    async def scenario() -> None:
        async with start_omni_site(tmp_path, SUBNET) as site:
            await site.bring_up()
            worker = replace(cluster.machine("worker-1"), extensions=("siderolabs/zfs",))
            spec = replace(cluster.with_component(worker), extensions=("siderolabs/iscsi-tools",))
            plan = plan_upgrade(spec, replace(target, mode="omni"), "talos", compare_live=False)
            machines = {item.name: item.hardware.address for item in (site.master, site.worker)}
            request, wait = (
                create_operation(replace(plan[step], settings={**plan[step].settings, "machines": machines}))
                for step in ("omni/talos-version", "omni/talos-upgraded")
            )
            for operation in (request, wait):  # the version alone is already right
                assert isinstance(await call(run_in_context, site, target, operation.probe), Absent)
            for operation in (request, wait):
                await call(run_in_context, site, target, operation.perform)
            assert isinstance(await call(run_in_context, site, target, request.probe), Found)
            assert site.master.disk.extensions.names == ("iscsi-tools",)
            assert site.worker.disk.extensions.names == ("iscsi-tools", "zfs")

            # Someone else's list, without meshlab's owner id, is not overwritten.
            site.omni.store.remove(types.EXTENSIONS, "schematic-reference")
            foreign = build_extensions("reference", ["siderolabs/zfs"])
            await call(
                clusters.sync,
                site.client,
                [clusters.TemplateChange(foreign.kind, foreign.id, foreign, None)],
                wait_for_cleanup,
            )
            (resource,) = await call(run_in_context, site, target, request.find_resources)
            assert not resource.owned

            unknown = replace(spec, versions=replace(spec.versions, talos="v1.13.99"))
            with pytest.raises(CannotPlan, match=r"v1\.13\.99"):
                await call(
                    run_in_context,
                    site,
                    target,
                    lambda context: refuse_unavailable_releases(context, unknown),
                )

    asyncio.run(scenario())


def test_upgrade_result_records_downtime(target: Target, cluster: Topology) -> None:
    step = plan_upgrade(cluster, replace(target, mode="omni"), "talos", compare_live=False)[
        "omni/talos-upgraded"
    ]
    step = replace(
        step, settings={**step.settings, "version": "v1.13.10", "machines": {"master-1": "10.1.1.1"}}
    )
    running = 4
    rebooting = 7

    def make_context(stage: int, version: str, phase: int) -> Any:
        network = SimpleNamespace(addresses=["10.1.1.1/24"])
        machine = SimpleNamespace(talos_version=version, network=network)
        state = SimpleNamespace(stage=stage, ready=stage == running, last_config_error="")
        upgrade = SimpleNamespace(phase=phase, status="", step="current machine: a1", error="")
        upgrade.last_upgrade_version = version.removeprefix("v")
        omni = SimpleNamespace(
            machines=lambda: [SimpleNamespace(id="a1", spec=machine)],
            resources=lambda *_: [SimpleNamespace(id="a1", spec=state)],
            find=lambda *_: SimpleNamespace(spec=upgrade),
        )
        return SimpleNamespace(
            cluster="reference", connections=SimpleNamespace(omni=lambda: nullcontext(omni))
        )

    now = iter((10.0, 20.0, 30.0))
    tracker = UpgradeTracker(create_operation(step).goal, step.title, clock=lambda: next(now))
    assert tracker.poll(make_context(running, "v1.13.9", 1)) == Absent(
        "0 of 1 run v1.13.10; Omni: current machine: master-1"
    )
    assert isinstance(tracker.poll(make_context(rebooting, "v1.13.9", 1)), Absent)
    done = tracker.poll(make_context(running, "v1.13.10", 2))
    assert done == Found.with_details(machines=1, away={"master-1": [20.0, 30.0]})


@pytest.mark.long
def test_repeated_rollback_stops_the_run(
    tmp_path: Path, target: Target, cluster: Topology, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def scenario() -> None:
        async with start_omni_site(tmp_path, SUBNET + 1) as site:
            await site.bring_up()
            monkeypatch.setattr(site.master.disk, "boot", lambda: None)
            # Slow the boot so that polling observes it. Omni keeps retrying meanwhile.
            site.site.site.timings = replace(site.site.site.timings, boot_s=1.0)
            request_step, wait_step = plan_upgrade_steps(site, cluster, target, "talos")
            await call(run_in_context, site, target, create_operation(request_step).perform)
            with pytest.raises(
                StepFailed, match=r"master-1 rolled back to Talos v1\.13\.9 2 times"
            ) as caught:
                await call(run_in_context, site, target, create_operation(wait_step).perform)
            assert caught.value.reaction == "needs-you" and site.worker.boots == 2, "nobody else was touched"

    asyncio.run(scenario())


def test_kubernetes_upgrade_and_worker_removal(tmp_path: Path, target: Target, cluster: Topology) -> None:
    async def scenario() -> None:
        async with start_omni_site(tmp_path, SUBNET + 2) as site:
            await site.bring_up()
            boots = site.master.boots, site.worker.boots
            request_step, wait_step = plan_upgrade_steps(site, cluster, target, "kubernetes")
            await call(run_in_context, site, target, create_operation(request_step).perform)
            await call(run_in_context, site, target, create_operation(wait_step).perform)
            images = [
                site.master.config.get_value(f"cluster.{part}.image")
                for part in ("apiServer", "scheduler", "proxy")
            ]
            assert all(str(image).endswith(":v1.36.4") for image in images)
            assert (site.master.boots, site.worker.boots) == boots

            uuid = site.worker.hardware.uuid
            address = site.worker.hardware.address
            removal = replace(
                request_step,
                operation="omni.member",
                intent="remove",
                settings={"address": address, "lost": False},
            )
            await call(run_in_context, site, target, adopt)
            await call(run_in_context, site, target, create_operation(removal).undo)
            assert await call(run_in_context, site, target, create_operation(removal).probe) == Absent()
            await until(lambda: site.worker.stage == "maintenance", "it waits for another cluster")
            patches = site.omni.store.list("default", types.CONFIG_PATCH.name)
            remaining = [item.metadata.id for item in patches if uuid in item.metadata.labels.values()]
            assert remaining == [f"400-cm-{uuid}-labels"], "meshlab did not generate this patch"
            assert site.master.config is not None

    asyncio.run(scenario())


def test_vault_pods_are_unsealed_during_upgrade(
    target: Target, cluster: Topology, monkeypatch: pytest.MonkeyPatch
) -> None:
    step = plan_upgrade(cluster, replace(target, mode="omni"), "talos", compare_live=False)[
        "vault/kept-unsealed"
    ]
    sealed = {"vault-1"}
    unsealed = []
    probes = iter((Absent("one"), Absent("two"), Found.with_details(machines=6)))

    class Client:
        def __init__(self, pod: str) -> None:
            self.pod = pod

        def __enter__(self) -> Client:
            return self

        def __exit__(self, *_: object) -> None: ...

        def health(self) -> Any:
            return SimpleNamespace(sealed=self.pod in sealed, initialized=True)

        def read_key_threshold(self) -> tuple[int, int]:
            return 1, 1

        def reset_unseal(self) -> None: ...

        def unseal(self, keys: Any) -> bool:
            unsealed.append(self.pod)
            sealed.discard(self.pod)
            return True

    def fake_poll(_: UpgradeTracker, context: OperationContext) -> Any:
        probe = next(probes)
        if probe == Absent("two"):
            sealed.add("vault-2")
        return probe

    monkeypatch.setattr(UpgradeTracker, "poll", fake_poll)
    monkeypatch.setattr(omni_upgrade.keys, "list_unseal_shares", lambda _: [["a key"]])
    with open_context(target, "reference") as context:
        monkeypatch.setattr(type(context.connections), "vault", lambda _, pod, *more: Client(pod))
        assert create_operation(step).perform(context).details == {"unsealed": ["vault-1", "vault-2"]}
    assert unsealed == ["vault-1", "vault-2"]


def test_machine_without_extensions_is_reinstalled(
    tmp_path: Path,
) -> None:
    async def scenario() -> None:
        async with start_omni_site(tmp_path, SUBNET) as site:
            extended = site.template.replace("talos:", "systemExtensions: [siderolabs/nvme-cli]\ntalos:", 1)
            await call(
                clusters.sync,
                site.client,
                await call(diff_template, site.client, extended),
                wait_for_cleanup,
            )

            def is_up_to_date() -> bool:
                statuses = site.omni.store.specs(types.CLUSTER_MACHINE_STATUS).values()
                return len(statuses) == 2 and all(item.ready and item.config_up_to_date for item in statuses)

            await until(is_up_to_date, "both are up to date")
            assert site.master.disk.schematic == site.worker.disk.schematic != ""
            assert ("drain", "master-1") in site.nodes.calls and ("drain", "worker-1") not in site.nodes.calls

    asyncio.run(scenario())


def test_machine_patch_applies_in_maintenance_mode(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with start_omni_site(tmp_path, SUBNET) as site:

            async def apply_patch(**document: Any) -> None:
                patch = machine_labels.build_patch(
                    "reference", site.worker.hardware.uuid, json.dumps({"apiVersion": "v1alpha1", **document})
                )
                await call(
                    clusters.sync,
                    site.client,
                    [clusters.TemplateChange(patch.kind, patch.id, patch, None)],
                    wait_for_cleanup,
                )

            any_disk = {"diskSelector": {"match": 'disk.transport == "nvme"'}}
            with pytest.raises(OmniError, match="before installation"):
                await apply_patch(kind="UserVolumeConfig", name="data", provisioning=any_disk)
            await apply_patch(kind="HostnameConfig", hostname="early")
            await until(lambda: site.worker.hostname == "early", "it has its name")
            assert site.worker.stage == "maintenance"

    asyncio.run(scenario())


@pytest.mark.parametrize(("of", "part"), [("talos", "machine"), ("kubernetes", "cluster")])
def test_ca_rotation_is_requested_once_and_completes(
    tmp_path: Path, target: Target, cluster: Topology, of: Any, part: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    """These machines do not run Kubernetes. `test_ca_rotation` in tests/provision/e2e covers the pods."""
    monkeypatch.setattr(
        "meshlab.provision.maintenance.rotation.ca.read_published_ca_fingerprints",
        lambda *_: {"former"},
    )

    async def scenario() -> None:
        async with start_omni_site(tmp_path, SUBNET) as site:
            await site.bring_up()
            await call(run_in_context, site, target, adopt)
            previous_cas = [site.master.config.get_trusted_cas(part)]
            for request in ("1", "2"):
                spec = replace(cluster, name="reference")
                omni_target = replace(site.configure_target(target), mode="omni")
                plan = await call(plan_rotation, spec, omni_target, of)
                request_operation, wait_operation = (
                    create_operation(plan[f"omni/{of}-{name}"]) for name in ("authority", "rotated")
                )
                assert (
                    get_rotated_component(plan) == of
                    and await call(run_in_context, site, target, request_operation.find_unmet_preconditions)
                    == ()
                )
                assert isinstance(await call(run_in_context, site, target, wait_operation.probe), Absent)
                for _ in range(2):  # simulates a retry after a lost response
                    await call(run_in_context, site, target, request_operation.perform)
                result = await call(run_in_context, site, target, wait_operation.perform)
                assert result.to_stored() == {"request": request}
                (current_ca,) = {item.config.get_trusted_cas(part) for item in (site.master, site.worker)}
                assert current_ca not in previous_cas and current_ca.count("BEGIN") == 1
                previous_cas.append(current_ca)
                await until(
                    lambda: site.omni.store.spec(types.CLUSTER_STATUS, "reference").ready, "it is ready"
                )

    asyncio.run(scenario())
