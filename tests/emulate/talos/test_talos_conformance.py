"""Talos behaviours that a more lenient emulator would hide. Each is listed in VENDOR.md."""

from __future__ import annotations

import asyncio
import contextlib
from pathlib import Path
from typing import Any

import pytest

from fakes.talos_site import (
    TalosTestSite,
    call,
    fan_out,
    hold_shutdown,
    read_next,
    shared_bundle,
    start_talos_site,
    until,
)
from meshlab.emulate.network.addresses import loopback
from meshlab.emulate.talos.api.calls import MachineCalls
from meshlab.emulate.talos.api.errors import TalosRpcError
from meshlab.emulate.talos.api.tls import TalosCaller
from meshlab.emulate.talos.etcd import EtcdService
from meshlab.emulate.talos.machine import Machine
from meshlab.live import yaml_text
from meshlab.live._generated import machine_pb2
from meshlab.live.talos import resources as types
from meshlab.live.talos.client import TalosClient
from meshlab.live.talos.errors import TalosError
from meshlab.live.talos.resources import ACTIVE_CONFIG, MACHINE_CONFIG, PERSISTENT_CONFIG
from meshlab.live.talos.settings import UserVolume
from meshlab.live.talos.talosconfig import Talosconfig
from support.clock import WAIT_TIMEOUT_S
from support.talos_calls import list_disks, shut_down

pb: Any = machine_pb2
EPHEMERAL_CAP = {
    "apiVersion": "v1alpha1",
    "kind": "VolumeConfig",
    "name": "EPHEMERAL",
    "provisioning": {"maxSize": "50GB"},
}


async def start_worker(site: TalosTestSite, **settings: Any) -> Machine:
    """Start a worker and the control-plane node that signs its certificate."""
    await site.control_planes(1)
    return await site.worker(**settings)


def test_config_is_readable_as_resource_but_not_as_file(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with start_talos_site(tmp_path, shared_bundle(), 61) as site:
            await start_worker(site)
            client = site.client(21)
            with pytest.raises(TalosError, match="no such file or directory") as caught:
                await call(client.read, "/system/state/config.yaml")
            assert caught.value.code == "NOT_FOUND"
            sent = site.config("worker-1", "worker").reveal()
            assert (await call(client.machine_configuration)).reveal() == sent
            for resource in await call(client.list, MACHINE_CONFIG):
                assert resource.data == sent and resource.annotations == {"talos.dev/yaml-spec": "1"}
            reader = site.client(21, Talosconfig.issue(shared_bundle(), "test", roles=["os:reader"]))
            with pytest.raises(TalosError, match="not authorized"):
                await call(reader.machine_configuration)

    asyncio.run(scenario())


def test_staged_config_is_readable_before_and_after_reboot(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with start_talos_site(tmp_path, shared_bundle(), 62) as site:
            machine = await start_worker(site)
            client = site.client(21)
            staged = site.config("worker-1", "worker", labels={"a": "b"})
            await call(client.apply_configuration, staged, mode="staged")
            configs = {resource.id: resource.data for resource in await call(client.list, MACHINE_CONFIG)}
            assert "a: b" in configs[PERSISTENT_CONFIG] and "a: b" not in configs[ACTIVE_CONFIG]
            assert (await call(client.machine_configuration)).reveal() == staged.reveal()
            await call(client.reboot)
            await until(lambda: machine.boots == 2 and machine.stage == "running", "it is back")
            # A configuration loaded from disk is not persisted again, so there is no persistent resource.
            assert [resource.id for resource in await call(client.list, MACHINE_CONFIG)] == [ACTIVE_CONFIG]
            assert (await call(client.machine_configuration)).reveal() == staged.reveal()

    asyncio.run(scenario())


def test_member_list_is_remote_unless_query_local(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with start_talos_site(tmp_path, shared_bundle(), 63) as site:
            first, second = await site.bootstrap_split_brain()
            client = site.client(11)
            local_members = await call(client.etcd_member_list, query_local=True)
            remote_members = await call(client.etcd_member_list)
            assert [member.hostname for member in local_members] == [first.name]
            assert [member.hostname for member in remote_members] == [second.name]

    asyncio.run(scenario())


def test_member_list_is_not_served_by_learner(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A learner rejects MemberList, so the etcd client must fall back to a voting member."""

    async def skip_promotion(etcd: EtcdService, member_id: int) -> None:
        return

    monkeypatch.setattr(EtcdService, "_promote", skip_promotion)

    async def scenario() -> None:
        async with start_talos_site(tmp_path, shared_bundle(), 73) as site:
            first, second = await site.control_planes(2)
            await until(lambda: all(m.services.get("etcd") for m in (first, second)), "etcd prepares")
            await until(lambda: first.services.get("apid").state == "Running", "apid")
            await call(site.client(11).bootstrap)
            await until(lambda: second.etcd is not None and second.etcd.running, "the second has joined")
            for host in (11, 12):
                members = await call(site.client(host).etcd_member_list)
                assert sorted(member.is_learner for member in members) == [False, True]

    asyncio.run(scenario())


def test_talos_1_12_maintenance_api_is_restricted(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with start_talos_site(tmp_path, shared_bundle(), 64) as site:
            older = site.machine("older", 21, talos="v1.12.11")
            newer = site.machine("newer", 22)
            for machine in (older, newer):
                await machine.power_on()
                await machine.wait_for("maintenance", WAIT_TIMEOUT_S)
            assert await call(site.insecure(21).talos_version) == "v1.12.11"
            assert await call(site.insecure(22).talos_version) == "v1.13.9"
            assert (await call(site.insecure(22).version)).version.tag == "v1.13.9"
            for method in (
                site.insecure(21).version,
                site.insecure(21).service_list,
                site.insecure(21).reset,
            ):
                with pytest.raises(TalosError) as caught:
                    await call(method)
                assert caught.value.code == "UNIMPLEMENTED"
            assert [disk.device_name for disk in await call(list_disks, site.insecure(21))] == [
                "/dev/loop0",
                "/dev/nvme0n1",
            ]
            newer_config = site.config("older", "worker")
            with pytest.raises(TalosError, match="KubeSpanConfig"):
                await call(site.insecure(21).apply_configuration, newer_config)

    asyncio.run(scenario())


def test_maintenance_mode_ignores_node_routing(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with start_talos_site(tmp_path, shared_bundle(), 65) as site:
            machine = site.machine("worker-1", 21)
            await machine.power_on()
            await machine.wait_for("maintenance", WAIT_TIMEOUT_S)
            # talosctl sends an empty node name here.
            client = TalosClient(site.address(21), None, node="10.9.9.9", dial=loopback)
            with contextlib.closing(client):
                assert await call(client.talos_version) == "v1.13.9"

    asyncio.run(scenario())


def test_try_mode_expires_on_timeout_or_reboot(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with start_talos_site(tmp_path, shared_bundle(), 71) as site:
            machine = await start_worker(site)
            trial_config = site.config("worker-1", "worker", labels={"tried": "yes"}).reveal()

            async def apply_in_try_mode(seconds: float) -> None:
                request = pb.ApplyConfigurationRequest(data=trial_config.encode(), mode="TRY")
                request.try_mode_timeout.FromMilliseconds(round(1000 * seconds))
                await MachineCalls(machine).ApplyConfiguration(request, TalosCaller(frozenset({"os:admin"})))
                assert machine.config is not None and machine.config.get_value("machine.nodeLabels")

            await apply_in_try_mode(0.05)
            await until(
                lambda: not machine.config.get_value("machine.nodeLabels"), "the old configuration is back"
            )
            await apply_in_try_mode(3.0)
            deadline = asyncio.get_running_loop().time() + 3.5
            machine.user_data = None
            await call(site.client(21).reset, wipe=["STATE", "EPHEMERAL"], graceful=False)
            await until(lambda: machine.boots == 2 and machine.stage == "maintenance", "it is wiped")
            await until(lambda: asyncio.get_running_loop().time() > deadline, "the trial's time is over")
            assert machine.stage == "maintenance" and machine.config is None

    asyncio.run(scenario())


@pytest.mark.parametrize("method", ["shutdown", "reset"])
def test_shutdown_and_reset_emit_stop_event(tmp_path: Path, method: str) -> None:
    async def scenario() -> None:
        async with start_talos_site(tmp_path, shared_bundle(), 66) as site:
            machine = await start_worker(site)
            client = site.client(21)
            events = client.events(tail=0, timeout_s=WAIT_TIMEOUT_S)
            await read_next(events)
            with hold_shutdown(machine):
                actor = await (call(shut_down, client) if method == "shutdown" else call(client.reset))
                while (event := await read_next(events)).kind != "TaskEvent":
                    pass
            assert (event.payload.task, event.actor_id) == ("stopAllServices", actor)
            await until(lambda: machine.stage == "off" or machine.boots == 2, "it is gone, or boots anew")

    asyncio.run(scenario())


def test_only_kubelet_can_be_restarted(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with start_talos_site(tmp_path, shared_bundle(), 67) as site:
            node = (await start_worker(site)).hardware.address

            async def restart(service: str) -> Any:
                request = pb.ServiceRestartRequest(id=service)
                return (await call(fan_out, site.client(11), "ServiceRestart", [node], request))[node]

            assert (await restart("kubelet")).resp == 'Service "kubelet" restarted'
            assert "doesn't support restart operation via API" in str(await restart("apid"))
            assert 'service "nothing" not defined' in str(await restart("nothing"))

    asyncio.run(scenario())


def test_machine_lists_volumes_files_and_processes(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with start_talos_site(tmp_path, shared_bundle(), 68) as site:
            volume = UserVolume("chain", disk_match="system_disk", min_size="10GB", max_size="10GB")
            machine = await start_worker(site, user_volumes=(volume,), extra_documents=(EPHEMERAL_CAP,))
            calls = MachineCalls(machine)
            reader = TalosCaller(frozenset({"os:reader"}))

            async def list_files(root: str) -> list[str]:
                return [file.relative_name async for file in calls.List(pb.ListRequest(root=root), reader)]

            (machine.disk.user_volume("chain") / "ledger").touch()
            assert await list_files("/var/mnt/chain") == [".", "ledger"]
            assert "mnt" in await list_files("/var") and {"etc", "proc", "var"} < set(await list_files("/"))
            with pytest.raises(TalosRpcError, match="no such file"):
                await list_files("/system/state")
            [mounts] = (await calls.Mounts(None, reader)).messages
            sizes = {mount.mounted_on: mount.size for mount in mounts.stats}
            assert sizes["/var/mnt/chain"] == 10 * 10**9 and sum(sizes.values()) < 100 * 10**9
            [system] = (await calls.Containers(pb.ContainersRequest(namespace="system"), reader)).messages
            assert [container.id for container in system.containers] == ["apid", "kubelet"]
            [processes] = (await calls.Processes(None, reader)).messages
            assert processes.processes[0].resident_memory > 0

    asyncio.run(scenario())


def test_rollback_boots_previous_version(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with start_talos_site(tmp_path, shared_bundle(), 69) as site:
            machine = await start_worker(site)
            node = machine.hardware.address
            client = site.client(21)

            async def rollback() -> Any:
                return (await call(fan_out, site.client(11), "Rollback", [node], pb.RollbackRequest()))[node]

            assert "previous UKI not found" in str(await rollback())
            await call(client.upgrade, "ghcr.io/siderolabs/installer:v1.13.10")
            await call(client.reboot)
            await until(lambda: machine.boots == 2 and machine.stage == "running", "it is back")
            assert machine.talos_version == "v1.13.10"
            await rollback()
            await until(lambda: machine.boots == 3 and machine.stage == "running", "it is back")
            assert machine.talos_version == "v1.13.9"

    asyncio.run(scenario())


def test_first_config_publishes_hostname_and_volumes(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with start_talos_site(tmp_path, shared_bundle(), 70) as site:
            machine = site.machine("master-1", 11, installed=True, platform="aws")
            await machine.power_on()
            await machine.wait_for("maintenance", WAIT_TIMEOUT_S)
            volume = UserVolume("vault", disk_match="system_disk", min_size="10GB", max_size="10GB")
            config = site.config("master-1", user_volumes=(volume,), extra_documents=(EPHEMERAL_CAP,))
            await call(site.insecure(11).apply_configuration, config)
            await until(lambda: machine.services.get("etcd"), "it goes on with its configuration")
            assert machine.boots == 1
            store = machine.store
            assert store.spec(types.HOSTNAME_STATUS, "hostname").hostname == "master-1"
            assert store.spec(types.NODENAME, "nodename").nodename == "master-1"
            assert store.spec(types.VOLUME_STATUS, "u-vault").size == 10 * 10**9

    asyncio.run(scenario())


def test_literal_block_round_trips() -> None:
    from meshlab.emulate.cosi.yaml import render_literal_block

    for text in ("a: 1\n", "a: 1", "# x\n\na:\n  b: |\n    c\n---\nd: 2\n\n\n", "  a: 1\n"):
        assert yaml_text.load(render_literal_block(text)) == text
