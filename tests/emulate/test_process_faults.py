"""Faults of individual processes, addressed by the component names that scenarios use."""

from __future__ import annotations

import asyncio
from pathlib import Path
from types import SimpleNamespace

import psutil
import pytest

from fakes.talos_site import until
from meshlab.emulate.cosi.store import ResourceStore
from meshlab.emulate.faults.injector import ClusterFaultInjector
from meshlab.emulate.network.links import LinkPolicy
from meshlab.emulate.processes.processes import ProcessTable
from meshlab.emulate.talos.hardware import DiskSpec, Hardware
from meshlab.emulate.talos.status_resources import publish_disks
from meshlab.live.talos.resources import DISK, TALOS_TYPES
from meshlab.model import MeshlabError
from meshlab.model.spec import reference


def build_fake_cluster(folder: Path) -> SimpleNamespace:
    """Build the parts of an `EmulatedCluster` that faults use, with an empty process table."""
    return SimpleNamespace(
        topology=reference(),
        state=folder,
        processes=ProcessTable(folder),
        pods=SimpleNamespace(containers=lambda machine: []),
        hooks=SimpleNamespace(api_servers=lambda: ("master-1",), api_server="stand-in"),
        site=SimpleNamespace(machines={}),
        base_policy=lambda a, b: LinkPolicy(),
        network=SimpleNamespace(link=lambda a, b: LinkPolicy()),
    )


def test_failed_process_crash_loops_until_healed(tmp_path: Path) -> None:
    async def scenario() -> None:
        cluster = build_fake_cluster(tmp_path)
        faults = ClusterFaultInjector(cluster)

        async def start():
            log = tmp_path / "etcd.log"
            return await cluster.processes.spawn(
                "etcd-master-1", ["/bin/sleep", "600"], log=log, machine="master-1"
            )

        first = await start()
        description = await faults.inject({"fault": "fail", "component": "etcd", "machine": "master-1"})
        assert description.startswith("etcd on master-1 was killed")
        assert not first.running
        second = await start()
        await until(lambda: not second.running, "it ends again")
        assert [fault["components"] for fault in faults.status()] == [("etcd", "master-1")]
        await faults.inject({"fault": "heal", "component": "master-1"})
        third = await start()
        assert third.running and not faults.active
        await faults.inject({"fault": "restart", "component": "etcd", "machine": "master-1"})
        assert not third.running and not faults.active
        await cluster.processes.close()

    asyncio.run(scenario())


def test_paused_process_resumes_when_healed(tmp_path: Path) -> None:
    async def scenario() -> None:
        cluster = build_fake_cluster(tmp_path)
        faults = ClusterFaultInjector(cluster)
        pause_request = {"fault": "pause", "component": "etcd", "machine": "master-1"}
        child = await cluster.processes.spawn("etcd-master-1", ["/bin/sleep", "600"], log=tmp_path / "log")
        process = psutil.Process(child.pid)
        await faults.inject(pause_request)
        await until(lambda: process.status() == psutil.STATUS_STOPPED, "it stands")
        with pytest.raises(MeshlabError, match="etcd on master-1 hangs; run `meshlab emulate heal`"):
            await faults.inject(pause_request | {"fault": "fail"})
        await faults.inject({"fault": "heal"})
        await until(lambda: process.status() != psutil.STATUS_STOPPED, "it goes on")
        await cluster.processes.close()

    asyncio.run(scenario())


def test_component_failure_kills_all_its_processes(tmp_path: Path) -> None:
    async def scenario() -> None:
        cluster = build_fake_cluster(tmp_path)
        faults = ClusterFaultInjector(cluster)
        with pytest.raises(MeshlabError, match="no process of etcd runs on master-1"):
            await faults.inject({"fault": "fail", "component": "etcd"})

        async def start(machine: str):
            return await cluster.processes.spawn(
                f"etcd-{machine}", ["/bin/sleep", "600"], log=tmp_path / "log"
            )

        members = [await start("master-1"), await start("master-3")]
        description = await faults.inject({"fault": "fail", "component": "etcd"})
        assert description.startswith("etcd was killed on master-1, master-3")
        assert not any(member.running for member in members)
        restarted = await start("master-3")
        await until(lambda: not restarted.running, "it ends again")
        await faults.inject({"fault": "heal", "component": "etcd"})
        assert (await start("master-3")).running and not faults.active
        await cluster.processes.close()

    asyncio.run(scenario())


def test_throttled_process_resumes_when_healed(tmp_path: Path) -> None:
    async def scenario() -> None:
        cluster = build_fake_cluster(tmp_path)
        faults = ClusterFaultInjector(cluster)
        child = await cluster.processes.spawn("etcd-master-1", ["/bin/sleep", "600"], log=tmp_path / "log")
        process = psutil.Process(child.pid)
        await faults.inject({"fault": "throttle", "component": "etcd", "machine": "master-1"})
        await until(lambda: process.status() == psutil.STATUS_STOPPED, "it stands")
        await faults.inject({"fault": "heal"})
        await until(lambda: process.status() != psutil.STATUS_STOPPED, "it goes on")
        await cluster.processes.close()

    asyncio.run(scenario())


def test_failed_kubelet_restarts_when_healed(tmp_path: Path) -> None:
    async def scenario() -> None:
        cluster = build_fake_cluster(tmp_path)
        running_services = ["kubelet"]

        async def end_kubelet(machine: object) -> None:
            running_services.clear()

        async def restart_kubelet() -> None:
            running_services.append("kubelet")

        services = SimpleNamespace(get=lambda name: name, set=lambda *args, healthy: None)
        cluster.hooks.stop_kubelet_only = end_kubelet
        cluster.site.machines["worker-1"] = SimpleNamespace(
            powered=True, services=services, restart_kubelet=restart_kubelet
        )
        faults = ClusterFaultInjector(cluster)
        await faults.inject({"fault": "fail", "component": "kubelet", "machine": "worker-1"})
        assert not running_services
        running_services.append("started anew")
        await until(lambda: not running_services, "it ends again")
        await faults.inject({"fault": "heal", "component": "worker-1"})
        assert running_services and not faults.active

    asyncio.run(scenario())


@pytest.mark.parametrize(
    ("component", "machine", "message"),
    [
        ("etcd", "worker-1", "etcd does not run on worker-1"),
        ("omni", "master-1", "no process to target"),
        ("etcd", "master-1", "no process of etcd runs on master-1"),
        ("kubernetes-api", "master-1", "inside the supervisor"),
    ],
)
def test_invalid_process_target_is_rejected(
    tmp_path: Path, component: str, machine: str, message: str
) -> None:
    faults = ClusterFaultInjector(build_fake_cluster(tmp_path))
    with pytest.raises(MeshlabError, match=message):
        asyncio.run(faults.inject({"fault": "pause", "component": component, "machine": machine}))


def test_pulled_disk_is_replaced_empty_when_healed(tmp_path: Path) -> None:
    async def scenario() -> None:
        cluster = build_fake_cluster(tmp_path)
        store = ResourceStore(TALOS_TYPES)
        data = tmp_path / "u-chain" / "head.json"
        data.parent.mkdir()
        data.touch()
        disks = (DiskSpec("sda", 10**11), DiskSpec("nvme0n1", 10**12))
        cluster.site.machines["worker-1"] = SimpleNamespace(
            powered=True,
            directory=tmp_path,
            hardware=Hardware("worker-1", "10.0.0.9", "uuid", "mac", disks=disks),
            disk=SimpleNamespace(device=""),
            config=None,
            store=store,
        )
        publish_disks(cluster.site.machines["worker-1"])
        faults = ClusterFaultInjector(cluster)
        await faults.inject({"fault": "pull-disk", "component": "worker-1"})
        assert set(store.specs(DISK)) == {"loop0", "sda"}
        await faults.inject({"fault": "heal"})
        assert set(store.specs(DISK)) == {"loop0", "sda", "nvme0n1"} and not data.exists()

    asyncio.run(scenario())
