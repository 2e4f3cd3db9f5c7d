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

from fakes.omni_site import Joined, joined, patiently
from fakes.talos_site import call, until
from meshlab.live.omni import clusters, labelled
from meshlab.live.omni import resources as types
from meshlab.live.omni.client import OmniError
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.maintenance.rotation.authority import plan_rotation, rotated
from meshlab.provision.maintenance.upgrade import plan_upgrade
from meshlab.provision.plan.step import Step
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.omni.ownership import template_resources
from meshlab.provision.systems.omni.upgrading import Following
from meshlab.provision.systems.operations import operation_for
from meshlab.provision.systems.outcome import Absent, Found, StepFailed
from meshlab.provision.systems.session import opened
from meshlab.provision.systems.vault import meanwhile
from support.message_values import absent

SUBNET = 66
NEWER = {"talos": "v1.13.10", "kubernetes": "v1.36.4"}


def through(here: Joined, target: Target, work: Callable[[Context], Any]) -> Any:
    """Call `work` with an operation context for the site's cluster."""
    with opened(here.led_to(target), "reference") as context:
        return work(context)


def adopt(context: Context) -> None:
    """Record ownership of the site's cluster, which the test created directly from a template."""
    with context.connections.omni() as omni:
        context.ownership.record(item.uid for item in template_resources(context, omni, {}))


def asked_and_followed(here: Joined, cluster: Topology, target: Target, software: Any) -> tuple[Step, Step]:
    """Return the step that requests an upgrade and the step that waits for it."""
    newer = replace(cluster, versions=replace(cluster.versions, **{software: NEWER[software]}))
    plan = plan_upgrade(newer, replace(target, mode="omni"), software, looked=False)
    machines = {item.name: item.hardware.address for item in (here.master, here.worker)}
    request_step, wait_step = (plan[f"omni/{software}-{part}"] for part in ("version", "upgraded"))
    return request_step, replace(wait_step, settings={**wait_step.settings, "machines": machines})


def test_omni_upgrades_machine_after_machine_and_waits_for_pods_that_may_not_leave(
    tmp_path: Path, target: Target, cluster: Topology
) -> None:
    async def scenario() -> None:
        async with joined(tmp_path, SUBNET) as site:
            await site.bring_up()
            request_step, wait_step = asked_and_followed(site, cluster, target, "talos")
            request_operation = operation_for(request_step)
            wait_operation = operation_for(wait_step)
            assert absent(await call(through, site, target, request_operation.probe)) == ["v1.13.9"]
            assert await call(through, site, target, request_operation.unmet) == ()
            machine_set = site.omni.store.spec(types.MACHINE_SET, "reference-control-planes")
            machine_set.upgrade_strategy = 1
            machine_set.upgrade_strategy_config.rolling.max_parallelism = 2
            site.omni.store.put(types.MACHINE_SET, "reference-control-planes", machine_set)
            (reason,) = await call(through, site, target, request_operation.unmet)
            assert reason.startswith("Omni may upgrade 2 control-plane")
            site.nodes.held.add("worker-1")
            await call(through, site, target, request_operation.perform)
            assert isinstance(await call(through, site, target, request_operation.probe), Found)
            run = asyncio.create_task(call(through, site, target, wait_operation.perform))
            await until(lambda: site.nodes.asked.count(("drain", "worker-1")) > 1, "Omni tries again")
            assert (site.master.talos_version, site.worker.talos_version) == ("v1.13.10", "v1.13.9")
            probe = await call(through, site, target, wait_operation.probe)
            assert (
                isinstance(probe, Absent)
                and 'worker-1: upgrade failed: failed to drain node "worker-1"' in probe.reason
            )
            site.nodes.held.clear()
            assert (await run)["machines"] == 2
            assert site.worker.talos_version == "v1.13.10"
            assert site.nodes.asked[:4] == [
                ("cordon", "master-1"),
                ("drain", "master-1"),
                ("uncordon", "master-1"),
                ("cordon", "worker-1"),
            ]

    asyncio.run(scenario())


def test_when_each_machine_was_away_is_in_the_result(target: Target, cluster: Topology) -> None:
    step = plan_upgrade(cluster, replace(target, mode="omni"), "talos", looked=False)["omni/talos-upgraded"]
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
    tracker = Following(step, clock=lambda: next(now))
    assert tracker.look(make_context(running, "v1.13.9", 1)) == Absent(
        "0 of 1 run v1.13.10; Omni: current machine: master-1"
    )
    assert isinstance(tracker.look(make_context(rebooting, "v1.13.9", 1)), Absent)
    done = tracker.look(make_context(running, "v1.13.10", 2))
    assert done == Found({"machines": 1, "away": {"master-1": [20.0, 30.0]}})


@pytest.mark.long
def test_a_talos_that_does_not_boot_is_told_for_omni_would_try_it_for_ever(
    tmp_path: Path, target: Target, cluster: Topology, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def scenario() -> None:
        async with joined(tmp_path, SUBNET + 1) as site:
            await site.bring_up()
            monkeypatch.setattr(site.master.disk, "boot", lambda: None)
            # Slow the boot so that polling observes it. Omni keeps retrying meanwhile.
            site.site.site.timings = replace(site.site.site.timings, boot_s=1.0)
            request_step, wait_step = asked_and_followed(site, cluster, target, "talos")
            await call(through, site, target, operation_for(request_step).perform)
            with pytest.raises(
                StepFailed, match=r"master-1 rolled back to Talos v1\.13\.9 2 times"
            ) as caught:
                await call(through, site, target, operation_for(wait_step).perform)
            assert caught.value.reaction == "needs-you" and site.worker.boots == 2, "nobody else was touched"

    asyncio.run(scenario())


def test_omni_upgrades_kubernetes_without_a_reboot_and_lets_a_worker_go_wiped(
    tmp_path: Path, target: Target, cluster: Topology
) -> None:
    async def scenario() -> None:
        async with joined(tmp_path, SUBNET + 2) as site:
            await site.bring_up()
            boots = site.master.boots, site.worker.boots
            request_step, wait_step = asked_and_followed(site, cluster, target, "kubernetes")
            await call(through, site, target, operation_for(request_step).perform)
            await call(through, site, target, operation_for(wait_step).perform)
            images = [
                site.master.config.at(f"cluster.{part}.image") for part in ("apiServer", "scheduler", "proxy")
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
            await call(through, site, target, adopt)
            await call(through, site, target, operation_for(removal).undo)
            assert await call(through, site, target, operation_for(removal).probe) == Absent()
            await until(lambda: site.worker.stage == "maintenance", "it waits for another cluster")
            patches = site.omni.store.list("default", types.CONFIG_PATCH.name)
            remaining = [item.metadata.id for item in patches if uuid in item.metadata.labels.values()]
            assert remaining == [f"400-cm-{uuid}-labels"], "meshlab did not generate this patch"
            assert site.master.config is not None

    asyncio.run(scenario())


def test_a_vault_pod_that_comes_back_sealed_is_unsealed_before_omni_is_done(
    target: Target, cluster: Topology, monkeypatch: pytest.MonkeyPatch
) -> None:
    step = plan_upgrade(cluster, replace(target, mode="omni"), "talos", looked=False)["vault/kept-unsealed"]
    sealed = {"vault-1"}
    unsealed = []
    probes = iter((Absent("one"), Absent("two"), Found({"machines": 6})))

    class Client:
        def __init__(self, pod: str) -> None:
            self.pod = pod

        def __enter__(self) -> Client:
            return self

        def __exit__(self, *_: object) -> None: ...

        def health(self) -> Any:
            return SimpleNamespace(sealed=self.pod in sealed, initialized=True)

        def asks_for(self) -> tuple[int, int]:
            return 1, 1

        def forget_keys(self) -> None: ...

        def unseal(self, keys: Any) -> bool:
            unsealed.append(self.pod)
            sealed.discard(self.pod)
            return True

    def fake_poll(_: Following, context: Context) -> Any:
        probe = next(probes)
        if probe == Absent("two"):
            sealed.add("vault-2")
        return probe

    monkeypatch.setattr(Following, "look", fake_poll)
    monkeypatch.setattr(meanwhile.keys, "shares", lambda _: [["a key"]])
    with opened(target, "reference") as context:
        monkeypatch.setattr(type(context.connections), "vault", lambda _, pod, *more: Client(pod))
        assert operation_for(step).perform(context) == {"unsealed": ["vault-1", "vault-2"]}
    assert unsealed == ["vault-1", "vault-2"]


def test_a_machine_that_came_without_the_clusters_extensions_is_installed_anew_before_it_is_up_to_date(
    tmp_path: Path,
) -> None:
    async def scenario() -> None:
        async with joined(tmp_path, SUBNET) as site:
            extended = site.template.replace("talos:", "systemExtensions: [siderolabs/nvme-cli]\ntalos:", 1)
            await call(
                clusters.sync, site.client, await call(clusters.changes, site.client, extended), patiently
            )

            def is_up_to_date() -> bool:
                statuses = site.omni.store.specs(types.CLUSTER_MACHINE_STATUS).values()
                return len(statuses) == 2 and all(item.ready and item.config_up_to_date for item in statuses)

            await until(is_up_to_date, "both are up to date")
            assert site.master.disk.schematic == site.worker.disk.schematic != ""
            assert ("drain", "master-1") in site.nodes.asked and ("drain", "worker-1") not in site.nodes.asked

    asyncio.run(scenario())


def test_a_machine_has_its_own_patch_before_it_is_in_a_cluster(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with joined(tmp_path, SUBNET) as site:

            async def apply_patch(**document: Any) -> None:
                patch = labelled.patch(
                    "reference", site.worker.hardware.uuid, json.dumps({"apiVersion": "v1alpha1", **document})
                )
                await call(
                    clusters.sync,
                    site.client,
                    [clusters.Change(patch.kind, patch.id, patch, None)],
                    patiently,
                )

            any_disk = {"diskSelector": {"match": 'disk.transport == "nvme"'}}
            with pytest.raises(OmniError, match="before installation"):
                await apply_patch(kind="UserVolumeConfig", name="data", provisioning=any_disk)
            await apply_patch(kind="HostnameConfig", hostname="early")
            await until(lambda: site.worker.hostname == "early", "it has its name")
            assert site.worker.stage == "maintenance"

    asyncio.run(scenario())


@pytest.mark.parametrize(("of", "part"), [("talos", "machine"), ("kubernetes", "cluster")])
def test_omni_is_asked_once_for_each_new_authority_and_followed_until_no_machine_knows_the_former(
    tmp_path: Path, target: Target, cluster: Topology, of: Any, part: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    """These machines do not run Kubernetes. `test_ca_rotation` in tests/provision/e2e covers the pods."""
    monkeypatch.setattr(
        "meshlab.provision.maintenance.rotation.authority.told_to_pods", lambda *_: {"former"}
    )

    async def scenario() -> None:
        async with joined(tmp_path, SUBNET) as site:
            await site.bring_up()
            await call(through, site, target, adopt)
            previous_cas = [site.master.config.trusted(part)]
            for request in ("1", "2"):
                spec = replace(cluster, name="reference")
                omni_target = replace(site.led_to(target), mode="omni")
                plan = await call(plan_rotation, spec, omni_target, of)
                request_operation, wait_operation = (
                    operation_for(plan[f"omni/{of}-{name}"]) for name in ("authority", "rotated")
                )
                assert (
                    rotated(plan) == of and await call(through, site, target, request_operation.unmet) == ()
                )
                assert isinstance(await call(through, site, target, wait_operation.probe), Absent)
                for _ in range(2):  # simulates a retry after a lost response
                    await call(through, site, target, request_operation.perform)
                assert await call(through, site, target, wait_operation.perform) == {"request": request}
                (current_ca,) = {item.config.trusted(part) for item in (site.master, site.worker)}
                assert current_ca not in previous_cas and current_ca.count("BEGIN") == 1
                previous_cas.append(current_ca)
                await until(
                    lambda: site.omni.store.spec(types.CLUSTER_STATUS, "reference").ready, "it is ready"
                )

    asyncio.run(scenario())
