"""Day two through an emulated Omni: it goes from machine to machine, and a run follows; machines leave a cluster."""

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
    """Does something on the site's cluster, in a thread, as a run does."""
    with opened(here.led_to(target), "reference") as context:
        return work(context)


def adopt(context: Context) -> None:
    """The site's cluster is created from a template, not by this state."""
    with context.connections.omni() as omni:
        context.ownership.record(one.uid for one in template_resources(context, omni, {}))


def asked_and_followed(here: Joined, cluster: Topology, target: Target, software: Any) -> tuple[Step, Step]:
    """The two steps by which Omni upgrades the site's machines."""
    newer = replace(cluster, versions=replace(cluster.versions, **{software: NEWER[software]}))
    plan = plan_upgrade(newer, replace(target, mode="omni"), software, looked=False)
    machines = {one.name: one.hardware.address for one in (here.master, here.worker)}
    asked, followed = (plan[f"omni/{software}-{part}"] for part in ("version", "upgraded"))
    return asked, replace(followed, settings={**followed.settings, "machines": machines})


def test_omni_upgrades_machine_after_machine_and_waits_for_pods_that_may_not_leave(
    tmp_path: Path, target: Target, cluster: Topology
) -> None:
    async def story() -> None:
        async with joined(tmp_path, SUBNET) as here:
            await here.bring_up()
            asked, followed = asked_and_followed(here, cluster, target, "talos")
            ask = operation_for(asked)
            follow = operation_for(followed)
            assert absent(await call(through, here, target, ask.probe)) == ["v1.13.9"]
            assert await call(through, here, target, ask.unmet) == ()
            masters = here.omni.store.spec(types.MACHINE_SET, "reference-control-planes")
            masters.upgrade_strategy = 1
            masters.upgrade_strategy_config.rolling.max_parallelism = 2
            here.omni.store.put(types.MACHINE_SET, "reference-control-planes", masters)
            (reason,) = await call(through, here, target, ask.unmet)
            assert reason.startswith("Omni may upgrade 2 control-plane")
            here.nodes.held.add("worker-1")
            await call(through, here, target, ask.perform)
            assert isinstance(await call(through, here, target, ask.probe), Found)
            run = asyncio.create_task(call(through, here, target, follow.perform))
            await until(lambda: here.nodes.asked.count(("drain", "worker-1")) > 1, "Omni tries again")
            assert (here.master.talos_version, here.worker.talos_version) == ("v1.13.10", "v1.13.9")
            told = await call(through, here, target, follow.probe)
            assert (
                isinstance(told, Absent)
                and 'worker-1: upgrade failed: failed to drain node "worker-1"' in told.reason
            )
            here.nodes.held.clear()
            assert (await run)["machines"] == 2
            assert here.worker.talos_version == "v1.13.10"
            assert here.nodes.asked[:4] == [
                ("cordon", "master-1"),
                ("drain", "master-1"),
                ("uncordon", "master-1"),
                ("cordon", "worker-1"),
            ]

    asyncio.run(story())


def test_when_each_machine_was_away_is_in_the_result(target: Target, cluster: Topology) -> None:
    step = plan_upgrade(cluster, replace(target, mode="omni"), "talos", looked=False)["omni/talos-upgraded"]
    step = replace(
        step, settings={**step.settings, "version": "v1.13.10", "machines": {"master-1": "10.1.1.1"}}
    )
    running = 4
    rebooting = 7

    def told(stage: int, version: str, phase: int) -> Any:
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
    following = Following(step, clock=lambda: next(now))
    assert following.look(told(running, "v1.13.9", 1)) == Absent(
        "0 of 1 run v1.13.10; Omni: current machine: master-1"
    )
    assert isinstance(following.look(told(rebooting, "v1.13.9", 1)), Absent)
    done = following.look(told(running, "v1.13.10", 2))
    assert done == Found({"machines": 1, "away": {"master-1": [20.0, 30.0]}})


@pytest.mark.long
def test_a_talos_that_does_not_boot_is_told_for_omni_would_try_it_for_ever(
    tmp_path: Path, target: Target, cluster: Topology, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def story() -> None:
        async with joined(tmp_path, SUBNET + 1) as here:
            await here.bring_up()
            monkeypatch.setattr(here.master.disk, "boot", lambda: None)
            # Long enough to be seen; Omni goes on until it was.
            here.site.site.timings = replace(here.site.site.timings, boot_s=1.0)
            asked, followed = asked_and_followed(here, cluster, target, "talos")
            await call(through, here, target, operation_for(asked).perform)
            with pytest.raises(
                StepFailed, match=r"master-1 rolled back to Talos v1\.13\.9 2 times"
            ) as caught:
                await call(through, here, target, operation_for(followed).perform)
            assert caught.value.reaction == "needs-you" and here.worker.boots == 2, "nobody else was touched"

    asyncio.run(story())


def test_omni_upgrades_kubernetes_without_a_reboot_and_lets_a_worker_go_wiped(
    tmp_path: Path, target: Target, cluster: Topology
) -> None:
    async def story() -> None:
        async with joined(tmp_path, SUBNET + 2) as here:
            await here.bring_up()
            boots = here.master.boots, here.worker.boots
            asked, followed = asked_and_followed(here, cluster, target, "kubernetes")
            await call(through, here, target, operation_for(asked).perform)
            await call(through, here, target, operation_for(followed).perform)
            images = [
                here.master.config.at(f"cluster.{part}.image") for part in ("apiServer", "scheduler", "proxy")
            ]
            assert all(str(image).endswith(":v1.36.4") for image in images)
            assert (here.master.boots, here.worker.boots) == boots

            uuid = here.worker.hardware.uuid
            address = here.worker.hardware.address
            leaves = replace(
                asked, operation="omni.member", intent="remove", settings={"address": address, "lost": False}
            )
            await call(through, here, target, adopt)
            await call(through, here, target, operation_for(leaves).undo)
            assert await call(through, here, target, operation_for(leaves).probe) == Absent()
            await until(lambda: here.worker.stage == "maintenance", "it waits for another cluster")
            patches = here.omni.store.list("default", types.CONFIG_PATCH.name)
            left = [one.metadata.id for one in patches if uuid in one.metadata.labels.values()]
            assert left == [f"400-cm-{uuid}-labels"], "meshlab did not generate this patch"
            assert here.master.config is not None

    asyncio.run(story())


def test_a_vault_pod_that_comes_back_sealed_is_unsealed_before_omni_is_done(
    target: Target, cluster: Topology, monkeypatch: pytest.MonkeyPatch
) -> None:
    step = plan_upgrade(cluster, replace(target, mode="omni"), "talos", looked=False)["vault/kept-unsealed"]
    sealed = {"vault-1"}
    offered = []
    looks = iter((Absent("one"), Absent("two"), Found({"machines": 6})))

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
            offered.append(self.pod)
            sealed.discard(self.pod)
            return True

    def look(_: Following, context: Context) -> Any:
        found = next(looks)
        if found == Absent("two"):
            sealed.add("vault-2")
        return found

    monkeypatch.setattr(Following, "look", look)
    monkeypatch.setattr(meanwhile.keys, "shares", lambda _: [["a key"]])
    with opened(target, "reference") as context:
        monkeypatch.setattr(type(context.connections), "vault", lambda _, pod, *more: Client(pod))
        assert operation_for(step).perform(context) == {"unsealed": ["vault-1", "vault-2"]}
    assert offered == ["vault-1", "vault-2"]


def test_a_machine_that_came_without_the_clusters_extensions_is_installed_anew_before_it_is_up_to_date(
    tmp_path: Path,
) -> None:
    async def story() -> None:
        async with joined(tmp_path, SUBNET) as here:
            extended = here.template.replace("talos:", "systemExtensions: [siderolabs/nvme-cli]\ntalos:", 1)
            await call(
                clusters.sync, here.client, await call(clusters.changes, here.client, extended), patiently
            )

            def done() -> bool:
                every = here.omni.store.specs(types.CLUSTER_MACHINE_STATUS).values()
                return len(every) == 2 and all(one.ready and one.config_up_to_date for one in every)

            await until(done, "both are up to date")
            assert here.master.disk.schematic == here.worker.disk.schematic != ""
            assert ("drain", "master-1") in here.nodes.asked and ("drain", "worker-1") not in here.nodes.asked

    asyncio.run(story())


def test_a_machine_has_its_own_patch_before_it_is_in_a_cluster(tmp_path: Path) -> None:
    async def story() -> None:
        async with joined(tmp_path, SUBNET) as here:

            async def give(**document: Any) -> None:
                own = labelled.patch(
                    "reference", here.worker.hardware.uuid, json.dumps({"apiVersion": "v1alpha1", **document})
                )
                await call(
                    clusters.sync,
                    here.client,
                    [clusters.Change(own.kind, own.id, own, None)],
                    patiently,
                )

            any_disk = {"diskSelector": {"match": 'disk.transport == "nvme"'}}
            with pytest.raises(OmniError, match="before installation"):
                await give(kind="UserVolumeConfig", name="data", provisioning=any_disk)
            await give(kind="HostnameConfig", hostname="early")
            await until(lambda: here.worker.hostname == "early", "it has its name")
            assert here.worker.stage == "maintenance"

    asyncio.run(story())


@pytest.mark.parametrize(("of", "part"), [("talos", "machine"), ("kubernetes", "cluster")])
def test_omni_is_asked_once_for_each_new_authority_and_followed_until_no_machine_knows_the_former(
    tmp_path: Path, target: Target, cluster: Topology, of: Any, part: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    """These machines run no Kubernetes; what follows for pods is in `test_credentials_got_into_wrong_hands`."""
    monkeypatch.setattr(
        "meshlab.provision.maintenance.rotation.authority.told_to_pods", lambda *_: {"former"}
    )

    async def story() -> None:
        async with joined(tmp_path, SUBNET) as here:
            await here.bring_up()
            await call(through, here, target, adopt)
            known = [here.master.config.trusted(part)]
            for request in ("1", "2"):
                spec = replace(cluster, name="reference")
                at = replace(here.led_to(target), mode="omni")
                plan = await call(plan_rotation, spec, at, of)
                ask, follow = (operation_for(plan[f"omni/{of}-{name}"]) for name in ("authority", "rotated"))
                assert rotated(plan) == of and await call(through, here, target, ask.unmet) == ()
                assert isinstance(await call(through, here, target, follow.probe), Absent)
                for _ in range(2):  # as after an answer that was lost
                    await call(through, here, target, ask.perform)
                assert await call(through, here, target, follow.perform) == {"request": request}
                (now,) = {one.config.trusted(part) for one in (here.master, here.worker)}
                assert now not in known and now.count("BEGIN") == 1
                known.append(now)
                await until(
                    lambda: here.omni.store.spec(types.CLUSTER_STATUS, "reference").ready, "it is ready"
                )

    asyncio.run(story())
